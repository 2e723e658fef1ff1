//! The health rules, grouped by what they examine. [`super::evaluate_health`] applies them.

pub mod classes;
pub mod corruption;
pub mod failover;
pub mod group_commit;
pub mod identity;
pub mod local;
pub mod members;
pub mod moosefs;
pub mod nodes;
pub mod pair;
pub mod scheduler;
mod shared;
pub mod versions;
pub mod warm_standby;

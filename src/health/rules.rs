//! The health rules, grouped by what they examine. [`super::evaluate_health`] applies them.

pub mod boot;
pub mod chunk_commit;
pub mod chunks;
pub mod chunkservers;
pub mod classes;
pub mod corruption;
pub mod disks;
pub mod failover;
pub mod group_commit;
pub mod identity;
pub mod master;
pub mod memory_commit;
pub mod metaloggers;
pub mod mounts;
pub mod nodes;
pub mod pair;
pub mod resources;
pub mod scheduler;
pub mod security_fixes;
pub mod settings;
mod shared;
pub mod stale_mounts;
pub mod storage;
pub mod versions;
pub mod volume_space;
pub mod warm_standby;
pub mod witnesses;

//! The rules, by what they look at.

pub mod classes;
pub mod corruption;
pub mod identity;
pub mod local;
pub mod members;
pub mod moosefs;
pub mod nodes;
pub mod pair;
pub mod takeover;
pub mod versions;

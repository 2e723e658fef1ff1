//! What commands have in common: observe, judge, confirm, act, verify.
//! A command calls this; no command calls another.
//!
//! Every change passes through four of these: [`operation`] has connections, lock and journal, [`observe`] looks, [`change`] refuses and
//! asks, [`outcome`] ends. Each of the others has one subject that several commands work on.

pub mod backup;
pub mod change;
pub mod copies;
pub mod daemons;
pub mod file_settings;
pub mod files;
pub mod inventory_file;
pub mod maintenance;
pub mod master;
pub mod mounts;
pub mod new_inventory;
pub mod newest;
pub mod nodes;
pub mod observe;
pub mod operation;
pub mod outcome;
pub mod saved_copy;
pub mod screen;
pub mod switchover;
pub mod takeover;
#[cfg(test)]
pub mod testing;
pub mod usage;
pub mod vip_probe;

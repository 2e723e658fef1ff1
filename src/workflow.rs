//! The logic that commands share: observe, evaluate, confirm, act and verify. Commands call this
//! module, never each other. Start with [`operation::Operation`].
//!
//! Every change passes through four submodules. [`operation`] holds the connections, the operator
//! lock and the journal; [`observe`] collects the cluster's state; [`change`] refuses unsafe plans
//! and obtains confirmation; [`outcome`] reports the result. Each of the other submodules covers
//! one subject that several commands work on.

pub mod access;
pub mod backup;
pub mod change;
pub mod chunk_commit;
pub mod commit_speed;
pub mod copies;
pub mod daemons;
pub mod discard;
pub mod file_settings;
pub mod files;
pub mod ha_agent;
pub mod inventory_copy;
pub mod inventory_entry;
pub mod inventory_file;
pub mod job_states;
pub mod maintenance;
pub mod master;
pub mod mounts;
pub mod new_inventory;
pub mod nodes;
pub mod observe;
pub mod open_files;
pub mod operation;
pub mod outcome;
pub mod package_offers;
pub mod prompt;
pub mod rebuild;
pub mod requirements;
pub mod restore_transfer;
pub mod resync_source;
pub mod rewind;
pub mod rolling_restart;
pub mod saved_copy;
pub mod screen;
pub mod shared_chunks;
pub mod single_action;
pub mod switchover;
pub mod test_restore;
#[cfg(test)]
pub mod testing;
pub mod usage;
pub mod vip_probe;
pub mod witnesses;

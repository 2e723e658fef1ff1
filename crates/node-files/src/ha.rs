//! The HA agent's state files. Each is a [`StateFile`](crate::StateFile).
//!
//! A file has one line, unless its description says otherwise. `UNTIL` and `UPTIME` are seconds
//! since the boot, and `TIME` is seconds since 1970.

mod master;
mod reports;
mod safety;

pub use master::*;
pub use reports::*;
pub use safety::*;

use crate::NodeFile;

/// The name of the HA agent's directory on the metadata volume.
pub const VOLUME_DIRECTORY_NAME: &str = ".mfs-ha";

/// Returns the declarations of all state files, beginning with those on which the failover core
/// decides.
pub fn state_files() -> impl Iterator<Item = &'static NodeFile> {
    [
        safety::WITH_FALLBACK,
        safety::FALLBACKS,
        safety::PERSISTENT,
        safety::RUNTIME,
        master::PERSISTENT,
        master::VOLUME,
        master::RUNTIME,
        reports::PERSISTENT,
        reports::RUNTIME,
    ]
    .into_iter()
    .flatten()
}

/// The name of an empty file in a view of the data directory, whose changelog may lack changes that
/// were acknowledged from memory.
pub const LOST_TAIL_FILE: &str = "changelog.lost-tail";

//! The interface between the libraries and the node program: the control file, and the mark on the
//! changelog.
//!
//! A running daemon keeps its library when the node program is replaced, so fields may be
//! appended, but never changed.

use core::ffi::CStr;

/// The environment variable with the path of the control file. Without that file, mfsmaster's
/// library postpones no flush.
///
/// The library maps the file, and holds a POSIX lock on it for as long as the daemon runs.
pub const CONTROL_FILE_VARIABLE: &CStr = c"MFS_GROUP_COMMIT";
/// The environment variable with the path of the node program, which the chunkserver's library runs.
pub const PROGRAM_VARIABLE: &CStr = c"MFS_NODE_PROGRAM";
/// The environment variable with the master's port for clients, which a recovery needs.
pub const CLIENT_PORT_VARIABLE: &CStr = c"MFS_CLIENT_PORT";

/// The environment variable with the directory of the next two. Without it, mfsmaster's library
/// refuses no mount.
pub const MOUNTS_DIRECTORY_VARIABLE: &CStr = c"MFS_MOUNTS";
/// The file with the metadata ID and the mount token, each as 8 bytes in big-endian order.
pub const MOUNT_TOKEN_FILE: &CStr = c"token";
/// The directory with an empty file for each address from which a mount was refused. Its
/// modification time is that of the last refusal.
pub const STALE_MOUNTS_DIRECTORY: &str = "stale";
/// The type of the packet that refuses a mount. mfsmount logs it, and `mfs-mount-guard` looks for
/// that line.
pub const STALE_MOUNT_REPLY: u32 = u32::from_be_bytes(*b"STAL");

/// The number of 64-bit words in the control file, including spare ones. They are in the machine's
/// byte order.
pub const CONTROL_WORDS: usize = 32;

/// The words of the control file, in their order. The node program writes the first two, those of
/// background flushes and the library's ID. In mfsmaster's file, a
/// [`SharedTail`](crate::tail::SharedTail) follows them.
#[derive(Clone, Copy)]
pub enum ControlField {
    /// 1 if this mfsmaster never calls `fsync`, so that `fflush` completes a change.
    LacksFsync,
    /// The uptime in milliseconds until which changes may be batched. After that, each change is
    /// flushed at once.
    BatchUntil,
    /// The number of changes that were committed, or of the chunkserver's acknowledgements.
    Changes,
    Flushes,
    /// The number of flushes that were made because mfsmaster was about to send.
    FlushesBeforeSend,
    /// The duration of all flushes together.
    FlushMicroseconds,
    /// The `errno` of the flush after which mfsmaster was ended, or 0. The background flush of
    /// memory commit writes it too.
    FlushError,
    BackgroundFlushes,
    BackgroundFlushMicroseconds,
    /// The number of the chunkserver's flushes that have failed.
    FailedFlushes,
    /// The number of the chunkserver's disks whose scan waits for their recovery.
    RecoveringDisks,
    /// The first bytes of the checksum of the chunkserver's library.
    LibraryId,
}

/// The extended attribute of a changelog that holds its length at the last flush, as 8 bytes in
/// big-endian order.
pub const FLUSHED_LENGTH_ATTRIBUTE: &CStr = c"user.mfs-ha.flushed";

/// The most changes that wait for one flush.
pub const MAX_BATCH_CHANGES: u64 = 4096;

//! The directory in which the node program publishes the mount token, and the library records the
//! mounts that it refuses. Start with [`read_token`].

use core::ffi::{CStr, c_char, c_int, c_uint};
use core::fmt::{self, Write};
use core::net::Ipv4Addr;
use core::sync::atomic::AtomicI32;
use core::sync::atomic::Ordering::Relaxed;

use super::file::{EIO, ENOENT, File, O_CLOEXEC, O_CREAT, O_RDONLY, O_RDWR};
use super::{Errno, check_result, environment_variable, read_at};
use crate::control::{MOUNT_TOKEN_FILE, MOUNTS_DIRECTORY_VARIABLE, STALE_MOUNTS_DIRECTORY};

const O_TRUNC: c_int = 0o1000;

// SAFETY: The signature is that of glibc on 64-bit Linux.
unsafe extern "C" {
    fn openat64(directory: c_int, path: *const c_char, flags: c_int, ...) -> c_int;
}

static DIRECTORY: AtomicI32 = AtomicI32::new(-1);

/// Opens the directory that the environment names, while mfsmaster still runs as root.
pub fn open() {
    let path = environment_variable(MOUNTS_DIRECTORY_VARIABLE);
    if let Some(directory) = path.and_then(|path| File::open(path, O_RDONLY).ok()) {
        DIRECTORY.store(directory.into_fd(), Relaxed);
    }
}

fn open_file(path: &CStr, flags: c_int) -> Result<File, Errno> {
    let directory = DIRECTORY.load(Relaxed);
    if directory < 0 {
        return Err(ENOENT);
    }

    let mode: c_uint = 0o644;
    // SAFETY: The path is terminated.
    check_result(unsafe { openat64(directory, path.as_ptr(), flags | O_CLOEXEC, mode) })
        .map(File::from_fd)
}

/// The metadata ID and the mount token, as they appear in packets.
pub type TokenPair = ([u8; 8], [u8; 8]);

/// Returns `None` if no token is published, as for a new file system.
pub fn read_token() -> Result<Option<TokenPair>, Errno> {
    let file = match open_file(MOUNT_TOKEN_FILE, O_RDONLY) {
        Err(ENOENT) => return Ok(None),
        file => file?,
    };

    let mut buffer = [0; 16];
    match read_at(file.fd(), &mut buffer, 0).map(<[u8]>::as_chunks) {
        Some((&[metadata_id, token], _)) => Ok(Some((metadata_id, token))),
        _ => Err(EIO),
    }
}

/// Creates the file that is named after `address`, or renews its modification time.
pub fn record_stale_mount(address: Ipv4Addr) {
    let mut path = PathBuffer { bytes: [0; 32], length: 0 };
    if write!(path, "{STALE_MOUNTS_DIRECTORY}/{address}").is_ok()
        && let Ok(path) = CStr::from_bytes_until_nul(&path.bytes)
    {
        let _ = open_file(path, O_RDWR | O_CREAT | O_TRUNC);
    }
}

/// A short path. mfsmaster's library has no allocator.
struct PathBuffer {
    bytes: [u8; 32],
    length: usize,
}

impl Write for PathBuffer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = self.length + text.len();
        self.bytes.get_mut(self.length..end).ok_or(fmt::Error)?.copy_from_slice(text.as_bytes());
        self.length = end;
        Ok(())
    }
}

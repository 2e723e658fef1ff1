//! Reads and sets the timeout of an open watchdog device. The entry point is [`WatchdogTimeout`].
//!
//! Only `ioctl` works with every driver, so this crate needs unsafe code. IPMI has no entry in
//! sysfs, and a `wdctl` that is killed leaves the device armed.

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

// From `linux/watchdog.h`.
const WDIOC_SETTIMEOUT: libc::Ioctl = libc::_IOWR::<c_int>(b'W' as u32, 6);
const WDIOC_GETTIMEOUT: libc::Ioctl = libc::_IOR::<c_int>(b'W' as u32, 7);

/// The timeout of a watchdog, in seconds.
pub trait WatchdogTimeout {
    fn timeout(&self) -> io::Result<i32>;

    /// Requests a timeout, and returns the one that the driver has chosen.
    fn set_timeout(&self, seconds: i32) -> io::Result<i32>;
}

impl WatchdogTimeout for File {
    fn timeout(&self) -> io::Result<i32> {
        exchange_seconds(self, WDIOC_GETTIMEOUT, 0)
    }

    fn set_timeout(&self, seconds: i32) -> io::Result<i32> {
        exchange_seconds(self, WDIOC_SETTIMEOUT, seconds)
    }
}

#[allow(unsafe_code)]
fn exchange_seconds(device: &File, request: libc::Ioctl, mut seconds: c_int) -> io::Result<i32> {
    // SAFETY: Both requests access one `int` through the pointer, which outlives the call. `device`
    // keeps the descriptor open.
    let status = unsafe { libc::ioctl(device.as_raw_fd(), request, &raw mut seconds) };
    if status < 0 { Err(io::Error::last_os_error()) } else { Ok(seconds) }
}

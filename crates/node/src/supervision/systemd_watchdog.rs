//! Pings systemd's service watchdog (`WatchdogSec=`), as sd_notify(3) describes. The main type is [`SystemdWatchdog`].

use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use failover_core::Millis;

use super::REPORT_INTERVAL_MS;
use crate::machine::uptime_ms;
use crate::subprocess::NOTIFY_SOCKET_VARIABLE;

/// The connection to the systemd that has started this process.
pub struct SystemdWatchdog {
    socket: UnixDatagram,
    address: SocketAddr,
    next_ping_at: Millis,
}

impl SystemdWatchdog {
    /// Returns `None` unless systemd has named a socket for notifications.
    pub fn from_environment() -> Option<Self> {
        let name = std::env::var_os(NOTIFY_SOCKET_VARIABLE)?;
        let address = name.as_bytes().strip_prefix(b"@").map_or_else(|| SocketAddr::from_pathname(&name), SocketAddr::from_abstract_name);
        let socket = UnixDatagram::unbound().ok()?;
        socket.set_nonblocking(true).ok()?;
        Some(Self { socket, address: address.ok()?, next_ping_at: 0 })
    }

    /// Sends a ping if one is due. It never blocks: if systemd's queue is full, the next call tries again.
    pub fn ping(&mut self) {
        let now = uptime_ms();
        if now >= self.next_ping_at && self.socket.send_to_addr(b"WATCHDOG=1", &self.address).is_ok() {
            self.next_ping_at = now + REPORT_INTERVAL_MS;
        }
    }
}

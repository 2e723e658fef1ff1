//! TCP connections: that of memory commit to the standby, and those of mfschunkserver. Start with
//! [`connect_from`].

use core::ffi::{c_int, c_uint, c_void};
use core::net::Ipv4Addr;

use super::{Errno, check_result, close_file, last_errno, original, uptime_ms};

const AF_INET: u16 = 2;
const EINTR: c_int = 4;
const IPPROTO_TCP: c_int = 6;
const MSG_NOSIGNAL: c_int = 0x4000;
const SOCK_STREAM_CLOEXEC: c_int = 0o2_000_001;
const SOL_SOCKET: c_int = 1;
const SO_RCVTIMEO: c_int = 20;
const SO_SNDTIMEO: c_int = 21;
const TCP_NODELAY: c_int = 1;

/// A `struct sockaddr_in`.
#[repr(C)]
struct SocketAddress {
    family: u16,
    port: [u8; 2],
    address: [u8; 4],
    padding: [u8; 8],
}

const ADDRESS_BYTES: c_uint = size_of::<SocketAddress>() as c_uint;

impl SocketAddress {
    fn new(address: u32, port: u16) -> Self {
        Self {
            family: AF_INET,
            port: port.to_be_bytes(),
            address: address.to_be_bytes(),
            padding: [0; 8],
        }
    }
}

// SAFETY: The signatures are those of glibc on 64-bit Linux.
unsafe extern "C" {
    safe fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int;
    fn bind(fd: c_int, address: *const SocketAddress, size: c_uint) -> c_int;
    fn connect(fd: c_int, address: *const SocketAddress, size: c_uint) -> c_int;
    fn getpeername(fd: c_int, address: *mut SocketAddress, size: *mut c_uint) -> c_int;
    fn recv(fd: c_int, data: *mut c_void, size: usize, flags: c_int) -> isize;
    fn setsockopt(
        fd: c_int,
        level: c_int,
        name: c_int,
        value: *const c_void,
        size: c_uint,
    ) -> c_int;
}

fn set_option<Value>(fd: c_int, level: c_int, name: c_int, value: &Value) -> bool {
    let size = size_of::<Value>() as c_uint;
    // SAFETY: The value has the given size, and is only read.
    unsafe { setsockopt(fd, level, name, core::ptr::from_ref(value).cast(), size) == 0 }
}

/// Connects from the IPv4 address `own` to `peer`. That, and each later call on the socket, blocks
/// for at most `timeout_ms`.
pub fn connect_from(own: u32, peer: u32, port: u16, timeout_ms: u64) -> Option<c_int> {
    let fd = socket(AF_INET.into(), SOCK_STREAM_CLOEXEC, 0);
    let timeval = [timeout_ms / 1000, timeout_ms % 1000 * 1000];
    let has_options = set_option(fd, SOL_SOCKET, SO_SNDTIMEO, &timeval)
        && set_option(fd, SOL_SOCKET, SO_RCVTIMEO, &timeval)
        && set_option::<c_int>(fd, IPPROTO_TCP, TCP_NODELAY, &1);

    // SAFETY: Both addresses have the given size.
    let is_connected = has_options
        && unsafe {
            bind(fd, &SocketAddress::new(own, 0), ADDRESS_BYTES) == 0
                && connect(fd, &SocketAddress::new(peer, port), ADDRESS_BYTES) == 0
        };
    if !is_connected {
        close_file(fd);
    }
    is_connected.then_some(fd)
}

/// Returns the positive result of `call`, which is repeated if a signal interrupts it before the
/// uptime `deadline_ms`.
fn transfer(deadline_ms: u64, mut call: impl FnMut() -> isize) -> Option<usize> {
    loop {
        match usize::try_from(call()) {
            Ok(count) => return (count > 0).then_some(count),
            Err(_) if last_errno() == EINTR && uptime_ms() < deadline_ms => {}
            Err(_) => return None,
        }
    }
}

fn original_send(fd: c_int, data: &[u8]) -> isize {
    // SAFETY: This is the signature of `send`, and the data have the given size.
    unsafe {
        let send = original!(send: fn(c_int, *const c_void, usize, c_int) -> isize);
        send(fd, data.as_ptr().cast(), data.len(), MSG_NOSIGNAL)
    }
}

/// Sends as much of `data` as the socket takes, and returns the number of bytes.
pub fn send_some(fd: c_int, data: &[u8]) -> Result<usize, Errno> {
    check_result(original_send(fd, data)).map(isize::cast_unsigned)
}

/// Returns the address of the other side.
pub fn peer_address(fd: c_int) -> Result<Ipv4Addr, Errno> {
    let mut peer = SocketAddress::new(0, 0);
    // SAFETY: The address has the given size.
    check_result(unsafe { getpeername(fd, &raw mut peer, &mut { ADDRESS_BYTES }) })?;
    Ok(peer.address.into())
}

/// Sends all of `data`. Returns `None` after an error, or when `deadline_ms` has passed.
pub fn send_all(fd: c_int, mut data: &[u8], deadline_ms: u64) -> Option<()> {
    loop {
        let sent = transfer(deadline_ms, || original_send(fd, data))?;
        data = data.get(sent..)?;

        if data.is_empty() {
            return Some(());
        }
        if uptime_ms() >= deadline_ms {
            return None;
        }
    }
}

/// Receives at least one byte into `buffer`. Returns `None` after an error, at the end of the
/// connection, or when `deadline_ms` has passed.
pub fn receive(fd: c_int, buffer: &mut [u8], deadline_ms: u64) -> Option<&[u8]> {
    if uptime_ms() >= deadline_ms {
        return None;
    }

    // SAFETY: The buffer has the given size.
    let count =
        transfer(deadline_ms, || unsafe { recv(fd, buffer.as_mut_ptr().cast(), buffer.len(), 0) })?;
    buffer.get(..count)
}

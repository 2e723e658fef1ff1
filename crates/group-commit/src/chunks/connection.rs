//! A socket on which both mfschunkserver and the library send packets. The main types are
//! [`Connection`] and [`HeldReply`].

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ffi::c_int;
use core::sync::atomic::AtomicBool;
use core::sync::atomic::Ordering::SeqCst;

use crate::control::ControlField;
use crate::system::thread::Mutex;
use crate::system::{self, Errno, socket};

/// MooseFS's status for a failed disk access.
pub const STATUS_IO_ERROR: u8 = 22;
const NOP_PACKET: [u8; 8] = [0; 8];
/// A client of MooseFS 3.0 gives up after two seconds of silence.
const MAX_SILENCE_MS: u64 = 700;

/// Who is on the other side of a [`Connection`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    Master,
    /// A client that writes to a chunk, or the chunkserver that forwards its writes.
    Writer {
        chunk: u64,
    },
}

/// Merges the packets of mfschunkserver and of the library into one non-blocking socket.
pub struct Connection {
    pub peer: Peer,
    /// Whether the writer's data must wait until all further chunkservers have stored their intents.
    pub awaits_chain: AtomicBool,
    stream: Mutex<Stream>,
}

struct Stream {
    /// `None` after the end, when the number may belong to another file.
    fd: Option<c_int>,
    /// Whether mfschunkserver has sent only a part of its current packet.
    is_within_packet: bool,
    /// The library's packets that the socket has not taken yet.
    unsent: Vec<u8>,
    last_sent_ms: u64,
}

impl Stream {
    /// Sends the library's packets, unless that would split one of mfschunkserver.
    fn send_unsent(&mut self) -> Result<(), Errno> {
        let Some(fd) = self.fd else { return Ok(()) };
        while !self.is_within_packet && !self.unsent.is_empty() {
            let count = socket::send_some(fd, &self.unsent)?;
            self.unsent.drain(..count);
            self.last_sent_ms = system::uptime_ms();
        }
        Ok(())
    }

    /// Queues a packet. If the socket is full, the next packet of either side sends it.
    fn send_own(&mut self, packet: &[u8]) {
        self.unsent.extend_from_slice(packet);
        let _ = self.send_unsent();
    }
}

impl Connection {
    pub fn new(fd: c_int, peer: Peer) -> Arc<Self> {
        let stream = Stream {
            fd: Some(fd),
            is_within_packet: false,
            unsent: Vec::new(),
            last_sent_ms: system::uptime_ms(),
        };
        Arc::new(Self { peer, awaits_chain: AtomicBool::new(false), stream: Mutex::new(stream) })
    }

    /// Returns whether mfschunkserver's next bytes continue a packet.
    pub fn is_within_packet(&self) -> bool {
        self.stream.lock().is_within_packet
    }

    /// Sends a packet of mfschunkserver, or the rest of one. Returns how much the socket has taken.
    pub fn pass(&self, fd: c_int, packet: &[u8]) -> Result<usize, Errno> {
        let mut stream = self.stream.lock();
        stream.send_unsent()?;

        let count = socket::send_some(fd, packet)?;
        stream.is_within_packet = count < packet.len();
        stream.last_sent_ms = system::uptime_ms();
        let _ = stream.send_unsent();
        Ok(count)
    }

    /// Tells a writer that this chunkserver is alive, while it waits for a slow disk.
    pub fn keep_alive(&self) {
        let mut stream = self.stream.lock();
        let is_silent = system::uptime_ms() >= stream.last_sent_ms + MAX_SILENCE_MS;
        if is_silent && self.peer != Peer::Master && stream.unsent.is_empty() {
            stream.send_own(&NOP_PACKET);
        }
    }

    /// Stops using the socket. Replies that are still held back are never sent.
    pub fn end(&self) {
        self.stream.lock().fd = None;
    }
}

/// A packet that ends with the status "OK". Each replica that it waits for owns it, and it is sent
/// when the last owner drops it.
pub struct HeldReply {
    connection: Arc<Connection>,
    packet: Vec<u8>,
    has_failed: AtomicBool,
}

impl HeldReply {
    pub fn new(connection: Arc<Connection>, packet: &[u8]) -> Arc<Self> {
        Arc::new(Self { connection, packet: packet.to_vec(), has_failed: AtomicBool::new(false) })
    }

    /// Turns the reply into an error.
    pub fn fail(&self) {
        self.has_failed.store(true, SeqCst);
    }
}

impl Drop for HeldReply {
    fn drop(&mut self) {
        if !self.has_failed.load(SeqCst) {
            system::increase_counter(ControlField::Changes, 1);
        } else if let Some(status) = self.packet.last_mut() {
            *status = STATUS_IO_ERROR;
        }
        self.connection.stream.lock().send_own(&self.packet);
    }
}

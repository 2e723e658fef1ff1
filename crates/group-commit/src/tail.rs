//! The memory in which a master keeps the tail of a session of memory commit. The main type is
//! [`SharedTail`].
//!
//! On the active master the library fills it, and on the standby the HA agent. Other processes of
//! the node program map it too, in order to seal the session and to copy the tail. A running
//! mfsmaster keeps its library when the node program is replaced, so the layout must not change.

use core::sync::atomic::Ordering::{Relaxed, SeqCst};
use core::sync::atomic::{AtomicU8, AtomicU64};

/// Where a [`SharedTail`] begins in its file. It is a multiple of every page size.
pub const TAIL_OFFSET: u64 = 64 << 10;
/// The most bytes of changes that may be acknowledged without being flushed.
pub const TAIL_CAPACITY: u64 = 1 << 20;
/// The most bytes that one confirmation covers. A larger batch is flushed.
pub const MAX_CONFIRMED_BYTES: usize = 256 << 10;
/// The size of the header in front of each batch: the flushed position, the position of the batch
/// and its length, each as 8 bytes in big-endian order.
pub const BATCH_HEADER_BYTES: usize = 24;
/// The byte with which the standby accepts a connection, and confirms a batch.
pub const CONFIRMATION: u8 = 0x06;
/// The size of the greeting, which is padded with zeros.
pub const GREETING_BYTES: usize = 128;

const PHASE_BITS: u32 = 3;
/// The highest ID of a session.
pub const MAX_SESSION_ID: u64 = u64::MAX >> PHASE_BITS;

/// How far a session has got. It only ever advances, and `Closed` comes last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionPhase {
    /// The volume does not name the session any more, or there has been none.
    Closed,
    /// The session is being recorded on the volume.
    Preparing,
    /// The library may connect to the standby.
    Offered,
    /// Changes are acknowledged from memory.
    Running,
    /// No further change is acknowledged from memory, so the tail is complete.
    Sealed,
}

/// The ID and the phase of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionState {
    pub id: u64,
    pub phase: SessionPhase,
}

impl SessionState {
    fn encode(self) -> u64 {
        self.id << PHASE_BITS | self.phase as u64
    }

    fn decode(word: u64) -> Self {
        let phase = match word & ((1 << PHASE_BITS) - 1) {
            0 => SessionPhase::Closed,
            1 => SessionPhase::Preparing,
            2 => SessionPhase::Offered,
            3 => SessionPhase::Running,
            _ => SessionPhase::Sealed,
        };
        Self { id: word >> PHASE_BITS, phase }
    }
}

/// The words of a [`SharedTail`] that take no part in sealing.
#[derive(Clone, Copy)]
pub enum TailField {
    /// 1 once a library with memory commit has mapped this memory.
    HasLibrary,
    /// The uptime in milliseconds until which the HA agent allows a session.
    AllowedUntil,
    /// The IPv4 address from which the library connects.
    OwnAddress,
    PeerAddress,
    PeerPort,
    /// The ID of the last session that the library has sealed because the standby failed it.
    FailedSession,
    /// The ID of the last session whose tail was saved on the system disk.
    SavedSession,
    /// The number of changes that the standby has confirmed.
    Changes,
    Confirmations,
    /// The time that mfsmaster has waited for all confirmations together.
    ConfirmationMicroseconds,
}

/// A session with its tail, in memory that several processes share.
///
/// Positions count the bytes that were appended. The writer appends and then checks the session,
/// while others seal the session and then copy the tail. So a copy has every acknowledged change.
#[repr(C)]
pub struct SharedTail {
    session: AtomicU64,
    flushed: AtomicU64,
    end: AtomicU64,
    fields: [AtomicU64; 29],
    /// The line with which the library opens its connection.
    greeting: [AtomicU8; GREETING_BYTES],
    ring: [AtomicU8; TAIL_CAPACITY as usize],
}

impl SharedTail {
    /// The size of a file that holds a [`SharedTail`].
    pub const FILE_BYTES: u64 = TAIL_OFFSET + size_of::<Self>() as u64;

    pub fn session(&self) -> SessionState {
        SessionState::decode(self.session.load(SeqCst))
    }

    /// Replaces a closed session with `session`.
    pub fn begin(&self, session: SessionState) {
        self.session.store(session.encode(), SeqCst);
    }

    /// Moves the session `id` from one phase to another. Returns false if it is not in the first.
    pub fn advance(&self, id: u64, from: SessionPhase, to: SessionPhase) -> bool {
        let [from, to] = [from, to].map(|phase| SessionState { id, phase }.encode());
        self.session.compare_exchange(from, to, SeqCst, SeqCst).is_ok()
    }

    /// Seals the session `id`, unless it has ended.
    pub fn seal(&self, id: u64) {
        for phase in [SessionPhase::Preparing, SessionPhase::Offered, SessionPhase::Running] {
            self.advance(id, phase, SessionPhase::Sealed);
        }
    }

    /// Returns whether the HA agent allows a session at the uptime `now_ms`.
    pub fn is_allowed(&self, now_ms: u64) -> bool {
        now_ms < self.get(TailField::AllowedUntil)
    }

    /// Returns whether a change of the session `id` may be acknowledged at the uptime `now_ms`.
    pub fn is_running(&self, id: u64, now_ms: u64) -> bool {
        self.session() == SessionState { id, phase: SessionPhase::Running }
            && self.is_allowed(now_ms)
    }

    /// Returns the position before which all changes are on the volume.
    pub fn flushed(&self) -> u64 {
        self.flushed.load(SeqCst)
    }

    pub fn end(&self) -> u64 {
        self.end.load(SeqCst)
    }

    /// Records that all changes before `position` are on the volume.
    pub fn mark_flushed(&self, position: u64) {
        self.flushed.fetch_max(position, SeqCst);
    }

    /// Stores `bytes` at `position`, which makes them the end of the tail. They must not reach
    /// further than [`TAIL_CAPACITY`] beyond the flushed position.
    pub fn append(&self, position: u64, bytes: &[u8]) {
        for (at, byte) in (position..).zip(bytes) {
            self.ring[(at % TAIL_CAPACITY) as usize].store(*byte, Relaxed);
        }
        self.end.store(position + bytes.len() as u64, SeqCst);
    }

    /// Returns the byte at `position`. It is valid only if that position is still not flushed
    /// afterwards.
    pub fn byte_at(&self, position: u64) -> u8 {
        self.ring[(position % TAIL_CAPACITY) as usize].load(SeqCst)
    }

    pub fn get(&self, field: TailField) -> u64 {
        self.fields[field as usize].load(SeqCst)
    }

    pub fn set(&self, field: TailField, value: u64) {
        self.fields[field as usize].store(value, SeqCst);
    }

    pub fn increase(&self, field: TailField, amount: u64) {
        self.fields[field as usize].fetch_add(amount, Relaxed);
    }

    /// Returns the greeting, padded with zeros.
    pub fn greeting(&self) -> [u8; GREETING_BYTES] {
        self.greeting.each_ref().map(|byte| byte.load(Relaxed))
    }

    pub fn set_greeting(&self, line: &[u8]) {
        for (stored, byte) in self.greeting.iter().zip(line.iter().chain(core::iter::repeat(&0))) {
            stored.store(*byte, Relaxed);
        }
    }
}

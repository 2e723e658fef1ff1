//! The standby's side of memory commit: it keeps the active master's changes in memory, and
//! confirms them. The main type is [`TailReceiver`].

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use failover_core::{TailBatch, TailWindow};
use group_commit::tail::{
    BATCH_HEADER_BYTES, CONFIRMATION, MAX_CONFIRMED_BYTES, SessionPhase, SessionState, SharedTail,
    TAIL_CAPACITY, TailField,
};
use node_files::ha;

use super::tails;
use crate::data::preload::control_file::ControlFile;
use crate::host::machine::uptime_ms;
use crate::host::{files, subprocess};
use crate::log_message;
use crate::quorum::peer_channel::tail::{SessionId, TailKeeper};
use crate::settings::HaSettings;

/// How often an idle connection checks whether its session has been sealed.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The uptime until which the failover core lets this master confirm changes. It is locked while a
/// session is opened, so that none is opened after the permission has been withdrawn.
#[derive(Clone, Default)]
pub struct ConfirmPermission(Arc<Mutex<u64>>);

impl ConfirmPermission {
    fn lock(&self) -> MutexGuard<'_, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Extends the permission, also for the running session.
    pub fn renew(&self, settings: &HaSettings, until_ms: u64) {
        let mut allowed_until = self.lock();
        *allowed_until = until_ms;
        if let Ok(Some(tail)) = tails::map_tail(&settings.path_of(ha::RECEIVED_TAIL)) {
            tail.set(TailField::AllowedUntil, until_ms);
        }
    }

    /// Refuses new sessions. The caller then seals the running one.
    pub fn withdraw(&self) {
        *self.lock() = 0;
    }
}

/// Answers the peer's requests about sessions and tails.
pub struct TailReceiver {
    pub settings: Arc<HaSettings>,
    pub permission: ConfirmPermission,
}

impl TailReceiver {
    /// Replaces the received tail with an empty one for the session `id`. The peer has closed its
    /// earlier sessions.
    fn begin_session(&self, id: SessionId, allowed_until: u64) -> io::Result<()> {
        let path = self.settings.path_of(ha::RECEIVED_TAIL);
        tails::seal_all(&self.settings);
        files::remove_if_exists(&path)?;

        let tail = ControlFile::create(&path, false)?.map_tail()?;
        let tail = tail.ok_or(io::ErrorKind::StorageFull)?;
        tail.set(TailField::AllowedUntil, allowed_until);
        tail.begin(SessionState { id: id.0, phase: SessionPhase::Offered });
        Ok(())
    }
}

impl TailKeeper for TailReceiver {
    fn open_session(&self, id: SessionId) -> bool {
        let allowed_until = self.permission.lock();
        uptime_ms() < *allowed_until
            && self
                .begin_session(id, *allowed_until)
                .inspect_err(|error| log_message(&format!("memory commit: no session: {error}")))
                .is_ok()
    }

    fn receive(&self, id: SessionId, stream: TcpStream) {
        let path = self.settings.path_of(ha::RECEIVED_TAIL);
        let Ok(Some(tail)) = tails::map_tail(&path) else { return };
        if !tail.advance(id.0, SessionPhase::Offered, SessionPhase::Running) {
            return;
        }

        let settings = Arc::clone(&self.settings);
        subprocess::spawn_detached(move || {
            let _ = confirm_batches(&tail, id, &stream);
            drop(stream);
            tail.seal(id.0);
            tails::save_sealed(&settings);
        });
    }

    fn find_tail(&self, id: SessionId) -> io::Result<Option<Vec<u8>>> {
        tails::find_tail(&self.settings, id)
    }
}

/// Reads from the active master for as long as the session runs.
struct SessionReader<'a> {
    tail: &'a SharedTail,
    id: SessionId,
    stream: &'a TcpStream,
}

impl Read for SessionReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.stream.read(buffer) {
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock
                        && self.tail.is_running(self.id.0, uptime_ms()) => {}
                result => return result,
            }
        }
    }
}

/// Stores and confirms batches until the session is sealed, or a batch must not be confirmed.
fn confirm_batches(tail: &SharedTail, id: SessionId, mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(IDLE_CHECK_INTERVAL))?;
    let mut reader = BufReader::new(SessionReader { tail, id, stream });
    let mut lines = Vec::new();

    // The first confirmation accepts the connection. Each later one follows the storing of its
    // batch, so whoever seals the session afterwards finds that batch.
    while tail.is_running(id.0, uptime_ms()) {
        stream.write_all(&[CONFIRMATION])?;

        let batch = read_batch(&mut reader, &mut lines)?;
        let window = TailWindow { start: tail.flushed(), end: tail.end() };
        let window = window.extend(batch, TAIL_CAPACITY).ok_or(io::ErrorKind::InvalidData)?;
        tail.mark_flushed(window.start);
        tail.append(batch.position, &lines);
    }
    Ok(())
}

/// Reads the next batch, and puts its content into `lines`.
fn read_batch(reader: &mut impl Read, lines: &mut Vec<u8>) -> io::Result<TailBatch> {
    let mut header = [[0; 8]; BATCH_HEADER_BYTES / 8];
    reader.read_exact(header.as_flattened_mut())?;
    let [flushed, position, length] = header.map(u64::from_be_bytes);

    let size = usize::try_from(length).ok().filter(|size| *size <= MAX_CONFIRMED_BYTES);
    lines.resize(size.ok_or(io::ErrorKind::InvalidData)?, 0);
    reader.read_exact(lines)?;
    Ok(TailBatch { flushed, position, length })
}

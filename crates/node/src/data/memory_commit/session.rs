//! Runs one session of memory commit on the active master: opens it, flushes the changelog in the
//! background, and closes it. The entry point is [`run_session`].
//!
//! It is a process of its own, because it blocks while DRBD suspends the volume. It keeps the
//! volume's directories open, so it can never mistake a later mount for the one that it has flushed.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use group_commit::MappedTail;
use group_commit::control::FLUSHED_LENGTH_ATTRIBUTE;
use group_commit::tail::{SessionPhase, SessionState, TAIL_CAPACITY, TailField};
use node_files::ha;
use rustix::fs::{XattrFlags, fsetxattr};
use rustix::process::{Pid, Signal, kill_process};

use super::tails;
use crate::data::metadata::changes::ChangelogFile;
use crate::data::preload::StartKind;
use crate::data::preload::control_file::ControlFile;
use crate::host::files;
use crate::host::machine::uptime_ms;
use crate::host::no_follow::{self, PinnedDirectory};
use crate::quorum::peer_channel::tail::{self, SessionId};
use crate::settings::HaSettings;

/// How often the session is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// The pause between two flushes. A change waits while the page to which it is appended is being
/// written, so flushing without a pause would slow mfsmaster down.
const FLUSH_INTERVAL: Duration = Duration::from_millis(200);
/// A tail of this size is flushed without the pause.
const URGENT_TAIL_BYTES: u64 = TAIL_CAPACITY / 8;
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an unmount waits for the session to be closed. After that, its process is killed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The mfsmaster whose session this process runs.
struct SessionRunner<'a> {
    settings: &'a HaSettings,
    master_pid: u32,
    control: ControlFile,
    tail: MappedTail,
    data_dir: PinnedDirectory,
    agent_dir: PinnedDirectory,
}

/// Runs `memory-session` for the mfsmaster `master_pid`. Closes the session that an interrupted
/// process has left, and runs a new one if the HA agent allows that. Returns why it has ended.
pub fn run_session(settings: &HaSettings, master_pid: u32) -> String {
    let lock_path = settings.path_of(ha::MEMORY_SESSION_LOCK);
    let Some(_lock) = files::acquire_lock_file(&lock_path, CLOSE_TIMEOUT) else {
        return "the previous session is still being closed".to_owned();
    };

    let run = || {
        let runner = SessionRunner::attach(settings, master_pid)?;
        runner.close()?;
        let outcome = runner.open_and_flush();
        runner.close().and(outcome)
    };
    run().unwrap_or_else(|error| format!("the session has failed: {error}"))
}

/// Waits briefly until no session keeps the volume busy.
pub fn wait_until_closed(settings: &HaSettings) {
    let lock_path = settings.path_of(ha::MEMORY_SESSION_LOCK);
    if lock_path.exists() {
        files::acquire_lock_file(&lock_path, CLOSE_TIMEOUT);
    }
}

/// Returns the control file of the running mfsmaster `pid`, if it has the library.
pub fn find_control_file(settings: &HaSettings, pid: u32) -> Option<ControlFile> {
    StartKind::ALL
        .into_iter()
        .flat_map(|kind| ControlFile::open(&kind.control_path(settings)))
        .find(|control| control.attached_pid() == Some(pid))
}

impl<'a> SessionRunner<'a> {
    fn attach(settings: &'a HaSettings, master_pid: u32) -> io::Result<Self> {
        // The directories come first. An mfsmaster that still runs afterwards uses the same mount.
        let data_dir = PinnedDirectory::open(&settings.data_path.canonicalize()?)?;
        let agent_dir = PinnedDirectory::open(&settings.agent_directory())?;

        let lacks_library = || io::Error::other("no mfsmaster with the library runs");
        let control = find_control_file(settings, master_pid).ok_or_else(lacks_library)?;
        let tail = control.map_tail()?.ok_or_else(lacks_library)?;
        Ok(Self { settings, master_pid, control, tail, data_dir, agent_dir })
    }

    fn marker_path(&self) -> PathBuf {
        self.agent_dir.path().join(ha::MEMORY_SESSION.name)
    }

    fn is_master_running(&self) -> bool {
        self.control.attached_pid() == Some(self.master_pid)
    }

    /// Opens a session, and flushes until it ends. Returns the reason for that.
    fn open_and_flush(&self) -> io::Result<String> {
        let peer = &self.settings.peer;
        if !self.tail.is_allowed(uptime_ms()) {
            return Ok(String::new());
        }

        let id = SessionId::random()?;
        match tail::request_session(self.settings, id, OPEN_TIMEOUT) {
            Some(true) => self.offer(id)?,
            Some(false) => return Ok(format!("{peer} does not confirm changes at present")),
            None => return Ok(format!("the HA agent on {peer} does not answer, or is older")),
        }
        self.flush_while_open(id)?;

        let has_peer_failed = self.tail.get(TailField::FailedSession) == id.0;
        Ok(if has_peer_failed {
            format!("{peer} has not confirmed in time")
        } else {
            String::new()
        })
    }

    /// Records the session on the volume, and only then lets the library join it.
    fn offer(&self, id: SessionId) -> io::Result<()> {
        let settings = self.settings;
        for (field, address) in [
            (TailField::OwnAddress, &settings.address),
            (TailField::PeerAddress, &settings.peer_address),
        ] {
            let address: Ipv4Addr = address.parse().map_err(io::Error::other)?;
            self.tail.set(field, address.to_bits().into());
        }
        self.tail.set(TailField::PeerPort, settings.witness_port.into());
        self.tail.set_greeting(tail::stream_greeting(settings, id).as_bytes());

        self.tail.begin(SessionState { id: id.0, phase: SessionPhase::Preparing });
        files::write_durably(&self.marker_path(), &id.to_string())?;
        self.tail.advance(id.0, SessionPhase::Preparing, SessionPhase::Offered);
        Ok(())
    }

    /// Flushes the changelog whenever it has a tail, until the session ends.
    fn flush_while_open(&self, id: SessionId) -> io::Result<()> {
        let tail = &self.tail;
        let mut flushed_at = Instant::now();
        while tail.session().phase != SessionPhase::Sealed
            && tail.is_allowed(uptime_ms())
            && self.is_master_running()
        {
            let end = tail.end();
            let tail_bytes = end.saturating_sub(tail.flushed());
            let is_due = tail_bytes >= URGENT_TAIL_BYTES
                || (tail_bytes > 0 && flushed_at.elapsed() >= FLUSH_INTERVAL);
            if !is_due {
                thread::sleep(POLL_INTERVAL);
                continue;
            }

            // A forced demotion seals the session, and DRBD then reports dropped writes as done.
            if self.flush_changelog()? && tail.is_running(id.0, uptime_ms()) {
                tail.mark_flushed(end);
            }
            flushed_at = Instant::now();
        }
        Ok(())
    }

    /// Flushes the current changelog, and marks its flushed length. mfsmaster has flushed the earlier
    /// ones itself. Returns false if there is no current one.
    ///
    /// # Errors
    /// It cannot be opened or flushed. After a failed flush, mfsmaster has been killed.
    fn flush_changelog(&self) -> io::Result<bool> {
        let changelog = match no_follow::open(&ChangelogFile::current(&self.data_dir.path()).path) {
            Err(error) if files::means_absent(&error) => return Ok(false),
            opened => opened?,
        };
        let length = changelog.metadata()?.len();

        let started_at = Instant::now();
        changelog.sync_all().inspect_err(|error| self.end_master_after(error))?;
        self.control.count_background_flush(started_at.elapsed());

        // That fails on a full volume, where mfsmaster must continue.
        let _ = fsetxattr(
            &changelog,
            FLUSHED_LENGTH_ATTRIBUTE,
            &length.to_be_bytes(),
            XattrFlags::empty(),
        );
        Ok(true)
    }

    /// Ends mfsmaster after a failed flush, as the library would. An older kernel reports the error
    /// only once, so mfsmaster's own flush might succeed without having written anything.
    fn end_master_after(&self, error: &io::Error) {
        let _ = self.control.record_flush_error(error);
        if let Some(pid) = Pid::from_raw(self.master_pid.cast_signed())
            && self.is_master_running()
        {
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    /// Seals the session, flushes its tail, and removes it from the volume.
    fn close(&self) -> io::Result<()> {
        let SessionState { id, phase } = self.tail.session();
        if phase == SessionPhase::Closed {
            return Ok(());
        }
        self.tail.seal(id);

        // The flush may wait for a quorum, while only this master's memory has the tail.
        thread::scope(|scope| {
            let _ =
                thread::Builder::new().spawn_scoped(scope, || tails::save_sealed(self.settings));
            self.flush_and_remove_marker(id)
        })
    }

    fn flush_and_remove_marker(&self, id: u64) -> io::Result<()> {
        if let Some(error) = self.control.flush_error() {
            return Err(error);
        }
        self.flush_changelog()?;

        let marker = self.marker_path();
        files::remove_if_exists(&marker)?;
        files::sync_parent_directory(&marker)?;
        self.tail.advance(id, SessionPhase::Sealed, SessionPhase::Closed);
        Ok(())
    }
}

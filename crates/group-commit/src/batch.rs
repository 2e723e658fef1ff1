//! Tracks the changes that mfsmaster has written but not committed, and commits them. The main
//! functions are [`commit`] and [`flush`].
//!
//! mfsmaster has one thread, and its signal handlers change nothing here. The state is atomic only
//! so that it can be static.

use core::ffi::c_int;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicI32, AtomicU64};

use crate::control::{ControlField, MAX_BATCH_CHANGES};
use crate::sender;
use crate::system::{self, increase_counter, read_control};

const NO_CHANGELOG: c_int = -1;

/// The file descriptor of the open changelog.
static CHANGELOG: AtomicI32 = AtomicI32::new(NO_CHANGELOG);
/// The number of changes that wait for a commit.
static PENDING_CHANGES: AtomicU64 = AtomicU64::new(0);
/// The uptime at the end of the last commit. It saves reading the clock for each change.
static LAST_COMMIT_MS: AtomicU64 = AtomicU64::new(0);

/// Returns whether `fd` is the tracked changelog.
pub fn is_changelog(fd: c_int) -> bool {
    fd != NO_CHANGELOG && fd == CHANGELOG.load(Relaxed)
}

/// Returns whether any change waits for a commit.
fn has_pending_changes() -> bool {
    PENDING_CHANGES.load(Relaxed) > 0
}

/// Begins to track the changelog that mfsmaster has opened, unless the library has no control file.
pub fn track_changelog(fd: c_int) {
    if system::control_word(ControlField::Changes).is_none() {
        return;
    }

    flush();
    CHANGELOG.store(fd, Relaxed);
    sender::open_changelog(system::mark_flushed_length(fd));
}

/// Flushes the changelog and stops tracking it.
pub fn release_changelog() {
    flush();
    CHANGELOG.store(NO_CHANGELOG, Relaxed);
    sender::close_changelog();
}

/// Handles an `fflush` of the changelog, with which mfsmaster has written a line.
pub fn on_line_written() {
    if read_control(ControlField::LacksFsync) != 0 {
        add_change();
    }
}

/// Adds the line that mfsmaster has just written to the batch. Flushes it if the batch is full, or
/// if batching is not allowed.
pub fn add_change() {
    let pending = PENDING_CHANGES.load(Relaxed) + 1;
    PENDING_CHANGES.store(pending, Relaxed);

    let may_batch = LAST_COMMIT_MS.load(Relaxed) < read_control(ControlField::BatchUntil);
    if !may_batch || pending >= MAX_BATCH_CHANGES {
        flush();
    }
}

/// Commits the pending changes because mfsmaster is about to send something.
pub fn commit_before_send() {
    if has_pending_changes() {
        commit();
        increase_counter(ControlField::FlushesBeforeSend, 1);
    }
}

/// Commits the pending changes because mfsmaster is about to wait, and follows the node program's
/// sessions of memory commit.
pub fn commit_before_wait() {
    commit();
    if sender::must_flush_tail() {
        flush();
    }
    sender::join_offered_session(flush);
}

/// Makes the pending changes safe: the standby confirms them, or else they are flushed.
fn commit() {
    if !has_pending_changes() {
        return;
    }

    let changes = PENDING_CHANGES.load(Relaxed);
    let Some(now_ms) = sender::try_confirm(changes) else { return flush() };
    increase_counter(ControlField::Changes, changes);
    LAST_COMMIT_MS.store(now_ms, Relaxed);
    PENDING_CHANGES.store(0, Relaxed);
}

/// Flushes the pending changes, and those that only the standby has confirmed. Ends mfsmaster if
/// that fails.
pub fn flush() {
    if !has_pending_changes() && !sender::has_tail() {
        return;
    }

    let changelog = CHANGELOG.load(Relaxed);
    let started_at = system::uptime_microseconds();
    if let Err(errno) = system::flush(changelog) {
        // The kernel has marked the pages as clean, so a second attempt would succeed without
        // writing them.
        increase_counter(ControlField::FlushError, errno.unsigned_abs().into());
        system::exit_with_message(
            c"group commit: the changelog cannot be flushed, so mfsmaster exits without replying",
        );
    }
    let finished_at = system::uptime_microseconds();
    sender::on_flushed(system::mark_flushed_length(changelog));

    increase_counter(ControlField::Changes, PENDING_CHANGES.load(Relaxed));
    increase_counter(ControlField::Flushes, 1);
    increase_counter(ControlField::FlushMicroseconds, finished_at.saturating_sub(started_at));
    LAST_COMMIT_MS.store(finished_at / 1000, Relaxed);
    PENDING_CHANGES.store(0, Relaxed);
}

//! The deadline of a demotion. The entry point is [`supervise`].
//!
//! Nobody serves while a demotion runs, and any of its calls can block: a lock, the start of a program, a write to the journal, a read on a
//! disk that hangs. So each step runs in its own thread, and another thread, which does nothing else, measures the time without progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use crate::program::in_thread;
use crate::settings::Settings;

/// Seconds by which the deadline exceeds `stop_wait`. An mfsmaster that hangs is killed first, because that spares the node a reboot.
const KILL_MARGIN: u64 = 30;

/// The link between a step and its supervisor.
#[derive(Clone, Default)]
pub struct ProgressDeadline {
    progressed: Arc<AtomicBool>,
    expired: Arc<AtomicBool>,
}

impl ProgressDeadline {
    /// Restarts the deadline, because the step has achieved something. Repeating an attempt that failed is no progress.
    pub fn record_progress(&self) {
        self.progressed.store(true, Ordering::Relaxed);
    }

    /// Whether the supervisor has given up on the step, which must not act any more then.
    pub fn has_expired(&self) -> bool {
        self.expired.load(Ordering::Relaxed)
    }
}

/// Runs one step of a demotion, and abandons it when it has made no progress for too long. The end of a step counts as progress.
///
/// # Errors
/// The step's own error, or the expiry of the deadline.
pub fn supervise(
    settings: &Settings,
    deadline: &ProgressDeadline,
    step: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> Result<(), String> {
    let (sender, result) = channel();
    // A machine that has no thread to spare still steps down, unsupervised.
    if let Err(unstarted) = in_thread(move || drop(sender.send(step()))) {
        unstarted();
    }
    // Counting waits, instead of reading a clock, leaves out the time in which the whole machine was suspended.
    let (limit, mut idle_seconds) = (settings.stop_wait + KILL_MARGIN, 0);
    while idle_seconds < limit {
        match result.recv_timeout(Duration::from_secs(1)) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Disconnected) => return Err("a step of the demotion ended without a result".to_owned()),
            Err(RecvTimeoutError::Timeout) if deadline.progressed.swap(false, Ordering::Relaxed) => idle_seconds = 0,
            Err(RecvTimeoutError::Timeout) => idle_seconds += 1,
        }
    }
    deadline.expired.store(true, Ordering::Relaxed);
    Err(format!("the demotion made no progress for {limit} s"))
}

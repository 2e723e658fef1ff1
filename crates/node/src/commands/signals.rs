//! A command that is interrupted first takes away what it has set up.

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

const ENDS: [Signal; 3] = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM];

/// While it lives these signals wait; then they end the process. For a command's only thread.
pub struct Deferred(());

impl Deferred {
    pub fn begin() -> Self {
        let _ = SigSet::from_iter(ENDS).thread_block();
        Self(())
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        let _ = SigSet::from_iter(ENDS).thread_unblock();
    }
}

/// Whether one waits that will end the process: under `nohup` a hang-up does not.
pub fn interrupted() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = |name: &str| status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix(name)?.trim(), 16).ok()).unwrap_or(0);
    let waiting = mask("ShdPnd:") & !mask("SigIgn:");
    ENDS.into_iter().any(|signal| waiting >> (signal as u32 - 1) & 1 == 1)
}

/// Starts a program that a person can interrupt: it would inherit what waits here.
pub fn unblocked<T>(start: impl FnOnce() -> std::io::Result<T>) -> std::io::Result<T> {
    if interrupted() {
        return Err(std::io::ErrorKind::Interrupted.into());
    }
    let before = SigSet::from_iter(ENDS).thread_swap_mask(SigmaskHow::SIG_UNBLOCK)?;
    let started = start();
    let _ = before.thread_set_mask();
    started
}

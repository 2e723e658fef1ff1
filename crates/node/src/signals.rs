//! Lets an interrupted command clean up before it exits. The entry points are [`DeferredSignals`] and [`clean_up_on_signal`].

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

use crate::subprocess::spawn_detached;

const TERMINATION_SIGNALS: [Signal; 3] = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM];

/// A guard that blocks SIGHUP, SIGINT and SIGTERM. A signal that arrives meanwhile ends the process when the guard is dropped. It works
/// only in a command's single thread.
pub struct DeferredSignals(());

impl DeferredSignals {
    /// Blocks the signals until the returned guard is dropped.
    pub fn begin() -> Self {
        let _ = SigSet::from_iter(TERMINATION_SIGNALS).thread_block();
        Self(())
    }
}

impl Drop for DeferredSignals {
    fn drop(&mut self) {
        let _ = SigSet::from_iter(TERMINATION_SIGNALS).thread_unblock();
    }
}

/// Returns whether a blocked signal is pending that will end the process. An ignored signal, such as SIGHUP under `nohup`, does not count.
pub fn is_termination_pending() -> bool {
    let [pending, ignored] = read_signal_masks(["ShdPnd:", "SigIgn:"]);
    TERMINATION_SIGNALS.into_iter().any(|signal| mask_contains(signal, pending & !ignored))
}

/// Returns the signal masks with these labels in `/proc/self/status`. One that cannot be read is 0.
fn read_signal_masks<const N: usize>(names: [&str; N]) -> [u64; N] {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    names.map(|name| status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix(name)?.trim(), 16).ok()).unwrap_or(0))
}

/// Returns whether the bit for `signal` is set in a signal mask of the kernel.
fn mask_contains(signal: Signal, mask: u64) -> bool {
    mask >> (signal as u32 - 1) & 1 == 1
}

/// Calls `start` with the termination signals unblocked, so that a program which it spawns does not inherit the block and can be
/// interrupted. Fails without calling it if such a signal is already pending.
pub fn with_signals_unblocked<T>(start: impl FnOnce() -> std::io::Result<T>) -> std::io::Result<T> {
    if is_termination_pending() {
        return Err(std::io::ErrorKind::Interrupted.into());
    }
    let before = SigSet::from_iter(TERMINATION_SIGNALS).thread_swap_mask(SigmaskHow::SIG_UNBLOCK)?;
    let started = start();
    let _ = before.thread_set_mask();
    started
}

/// Starts a thread that calls `cleanup` and exits with status 130 when a termination signal arrives. It must be called while the process
/// has no other thread.
pub fn clean_up_on_signal(cleanup: impl FnOnce() + Send + 'static) {
    // Leave out ignored signals, as under nohup, because waiting for a signal receives it even if it is ignored.
    let [ignored] = read_signal_masks(["SigIgn:"]);
    let signals: SigSet = TERMINATION_SIGNALS.into_iter().filter(|signal| !mask_contains(*signal, ignored)).collect();
    if signals.thread_block().is_ok() {
        spawn_detached(move || {
            if signals.wait().is_ok() {
                cleanup();
                std::process::exit(130);
            }
        });
    }
}

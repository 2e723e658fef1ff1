//! A command that is interrupted first takes away what it has set up.

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

use crate::program::background;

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
    let [waiting, ignored] = masks(["ShdPnd:", "SigIgn:"]);
    ENDS.into_iter().any(|signal| is_among(signal, waiting & !ignored))
}

/// This process's sets of signals, by the kernel's names.
fn masks<const N: usize>(names: [&str; N]) -> [u64; N] {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    names.map(|name| status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix(name)?.trim(), 16).ok()).unwrap_or(0))
}

fn is_among(signal: Signal, mask: u64) -> bool {
    mask >> (signal as u32 - 1) & 1 == 1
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

/// Where this command is interrupted, it tidies up and ends with 130. To be called while it has no other thread.
pub fn when_interrupted(tidy: impl FnOnce() + Send + 'static) {
    // A signal that is waited for arrives also where it is ignored, as under nohup.
    let [ignored] = masks(["SigIgn:"]);
    let signals: SigSet = ENDS.into_iter().filter(|signal| !is_among(*signal, ignored)).collect();
    if signals.thread_block().is_ok() {
        background(move || {
            if signals.wait().is_ok() {
                tidy();
                std::process::exit(130);
            }
        });
    }
}

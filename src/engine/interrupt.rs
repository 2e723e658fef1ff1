//! Handles Ctrl-C: the first signal requests an orderly stop between actions, and the second ends
//! the process at once. Start with [`InterruptFlag`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::error::{Error, ErrorKind, Result};

/// The exit status when a second signal ends the process.
const INTERRUPTED_STATUS: i32 = 130;
/// How long the end of the process is delayed after SIGINT. A password prompt raises the signal
/// itself, just before it restores the terminal.
const TERMINAL_RESTORE_DELAY: Duration = Duration::from_millis(30);

/// Whether the [`InterruptWatcher`] has received SIGINT.
static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
/// Whether the command listens for signals itself, and stops in an orderly way.
static HAS_LISTENER: AtomicBool = AtomicBool::new(false);
/// Whether the command's result stands even after SIGINT.
static KEEPS_OWN_RESULT: AtomicBool = AtomicBool::new(false);

/// Leaves the exit status after SIGINT to the command. One that has begun a change must report how
/// that has ended, and for a live view the signal is a normal way to quit.
pub fn keep_result_after_interrupt() {
    HAS_LISTENER.store(true, Ordering::SeqCst);
    KEEPS_OWN_RESULT.store(true, Ordering::SeqCst);
}

/// Gives every command the same response to SIGINT.
pub struct InterruptWatcher;

impl InterruptWatcher {
    /// Starts a thread that calls `end_process` on SIGINT, unless the command has an
    /// [`InterruptFlag`] by then. If the signal is ignored, as in a background job of a script, it
    /// stays ignored.
    pub fn start(end_process: impl FnOnce() + Send + 'static) -> std::io::Result<Self> {
        if process_ignores(SIGINT) {
            return Ok(Self);
        }

        install_stop_handlers(SIGINT, &IS_INTERRUPTED)?;
        let mut signals = signal_hook::iterator::Signals::new([SIGINT])?;
        std::thread::Builder::new().spawn(move || {
            let is_interrupted = signals.forever().next().is_some();
            if is_interrupted && !HAS_LISTENER.load(Ordering::SeqCst) {
                std::thread::sleep(TERMINAL_RESTORE_DELAY);
                end_process();
            }
        })?;
        Ok(Self)
    }

    /// Returns the result with which the command ends. After SIGINT, that is an interruption,
    /// unless the result describes a change.
    pub fn final_result(&self, result: Result<()>) -> Result<()> {
        let keeps_result = KEEPS_OWN_RESULT.load(Ordering::SeqCst);
        if !IS_INTERRUPTED.load(Ordering::SeqCst) {
            return result;
        }

        match result {
            Ok(()) if !keeps_result => {
                Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"))
            }
            Err(mut error)
                if !keeps_result
                    || matches!(error.kind, ErrorKind::Failed | ErrorKind::Refused) =>
            {
                error.kind = ErrorKind::Interrupted;
                Err(error)
            }
            _ => result,
        }
    }
}

/// A shared flag that is set when the operator asks to stop. The default value is not connected to
/// any signal.
#[derive(Debug, Clone, Default)]
pub struct InterruptFlag(Arc<AtomicBool>);

impl InterruptFlag {
    /// Installs handlers that set the flag on SIGINT, SIGTERM and SIGHUP. SIGHUP is left alone if
    /// it is ignored, as under `nohup`.
    pub fn listen() -> std::io::Result<Self> {
        let flag = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM] {
            install_stop_handlers(signal, &flag)?;
        }

        // Closing a terminal sends SIGHUP twice: once from its shell, and once from the kernel when
        // the shell has ended.
        if !process_ignores(SIGHUP) {
            signal_hook::flag::register(SIGHUP, Arc::clone(&flag))?;
        }

        // The watcher's thread may wake up only now. It then leaves an earlier signal to this flag.
        let is_first_listener = !HAS_LISTENER.swap(true, Ordering::SeqCst);
        if is_first_listener && IS_INTERRUPTED.load(Ordering::SeqCst) {
            flag.store(true, Ordering::SeqCst);
        }
        Ok(Self(flag))
    }

    /// Returns whether a stop has been requested.
    pub fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Requests a stop, as the first signal does.
    pub fn request(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Makes `signal` set `flag`, or end the process if the flag is already set.
fn install_stop_handlers(signal: i32, flag: &Arc<AtomicBool>) -> std::io::Result<()> {
    // Order matters: the second signal finds the flag set and ends the process.
    signal_hook::flag::register_conditional_shutdown(signal, INTERRUPTED_STATUS, Arc::clone(flag))?;
    signal_hook::flag::register(signal, Arc::clone(flag))?;
    Ok(())
}

/// Returns whether this process ignores `signal`.
fn process_ignores(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    is_signal_ignored(&status, signal)
}

/// Returns whether a process ignores `signal`, given the content of its `/proc/PID/status`.
fn is_signal_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| (mask >> (signal - 1)) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Signal handlers belong to the whole process, so this test starts itself again.
    #[test]
    fn sigint_just_before_the_first_listener_requests_a_stop() {
        const CHILD_VARIABLE: &str = "MFSCTL_TEST_SIGNAL_CHILD";
        if std::env::var_os(CHILD_VARIABLE).is_some() {
            InterruptWatcher::start(|| ()).unwrap();
            signal_hook::low_level::raise(SIGINT).unwrap();
            assert!(InterruptFlag::listen().unwrap().is_requested());
            return;
        }

        let child = std::process::Command::new("env")
            .arg("--default-signal=INT")
            .arg(std::env::current_exe().unwrap())
            .arg("sigint_just_before_the_first_listener")
            .env(CHILD_VARIABLE, "1")
            .output()
            .unwrap();

        let report = String::from_utf8_lossy(&child.stdout);
        assert!(child.status.success() && report.contains("1 passed"), "{report}");
    }

    #[test]
    fn ignored_sighup_is_detected() {
        let status =
            |mask: &str| format!("Name:\tmfsctl\nSigBlk:\t0000000000000001\nSigIgn:\t{mask}\n");
        assert!(is_signal_ignored(&status("0000000000001001"), SIGHUP));
        assert!(
            !is_signal_ignored(&status("0000000000001000"), SIGHUP)
                && !is_signal_ignored("", SIGHUP)
        );
    }
}

//! Runs the operator's command when this node gains or loses the virtual IP, for networks in which
//! ARP cannot move an address. The main type is [`VipCommandMonitor`].
//!
//! The command runs beside a promotion or demotion, so it can neither delay nor fail one. Only one
//! runs at a time.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use node_files::ha;

use crate::host::alert::{AlertSeverity, raise_alert};
use crate::host::files;
use crate::host::memory_protection::oom_score_prefix;
use crate::host::subprocess::run_cancellable;
use crate::log_message;
use crate::settings::HaSettings;
use crate::state::tick::TickContext;

/// The number of consecutive failures that raises the alert. `lose` is not tried more often,
/// because it may undo the peer's `gain`.
const ATTEMPTS_BEFORE_ALERT: u32 = 3;
const MAX_RETRY_DELAY_SECS: u64 = 15;
/// A successful `gain` is repeated after this time, in case a late request of the peer has
/// overtaken it. The interval then doubles.
const FIRST_REPEAT_SECS: u64 = 10;
const MAX_REPEAT_SECS: u64 = 600;
/// How much of the command's last line of output is reported.
const MAX_REASON_CHARS: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VipEvent {
    Gain,
    Lose,
}

impl VipEvent {
    fn as_str(self) -> &'static str {
        match self {
            Self::Gain => "gain",
            Self::Lose => "lose",
        }
    }
}

/// The runs of the command for the latest event.
struct RunSchedule {
    event: VipEvent,
    /// The uptime of the next run in seconds, or `None` if there is no further run.
    due_at: Option<u64>,
    consecutive_failures: u32,
    successes: u32,
}

impl RunSchedule {
    fn new(event: VipEvent) -> Self {
        Self { event, due_at: Some(0), consecutive_failures: 0, successes: 0 }
    }

    fn record_result(&mut self, now: u64, has_succeeded: bool) {
        let doubled = |seconds: u64, times: u32| seconds << times.min(16);
        let delay = if has_succeeded {
            self.consecutive_failures = 0;
            self.successes += 1;
            doubled(FIRST_REPEAT_SECS, self.successes - 1).min(MAX_REPEAT_SECS)
        } else {
            self.consecutive_failures += 1;
            doubled(1, self.consecutive_failures - 1).min(MAX_RETRY_DELAY_SECS)
        };
        let is_finished = self.event == VipEvent::Lose
            && (has_succeeded || self.consecutive_failures >= ATTEMPTS_BEFORE_ALERT);
        self.due_at = (!is_finished).then_some(now + delay);
    }
}

struct RunningCommand {
    is_cancelled: Arc<AtomicBool>,
    thread: JoinHandle<Result<(), String>>,
}

/// Follows the virtual IP, and runs the command for each change.
#[derive(Default)]
pub struct VipCommandMonitor {
    schedule: Option<RunSchedule>,
    running: Option<RunningCommand>,
}

impl VipCommandMonitor {
    /// Cancels a run that is outdated, reports a run that has ended, and starts a run that is due.
    /// Never waits.
    pub fn advance(&mut self, tick: &TickContext) {
        let Some(script) = &tick.settings.vip_command else { return };
        let event = if tick.observation.is_primary() && tick.observation.has_vip {
            VipEvent::Gain
        } else {
            VipEvent::Lose
        };
        if event == VipEvent::Lose && self.schedule.is_none() && !tick.files.exists(ha::VIP_GAINED)
        {
            return;
        }

        let schedule = self.schedule.get_or_insert(RunSchedule::new(event));
        if schedule.event != event {
            *schedule = RunSchedule::new(event);
            if let Some(running) = &self.running {
                running.is_cancelled.store(true, Ordering::Relaxed);
            }
        }

        if let Some(ended) = self.running.take_if(|running| running.thread.is_finished())
            && !ended.is_cancelled.load(Ordering::Relaxed)
        {
            let result = ended.thread.join().unwrap_or_else(|_| Err("internal error".to_owned()));
            schedule.record_result(tick.now, result.is_ok());
            report_result(tick, schedule, result);
        }

        if self.running.is_none() && schedule.due_at.is_some_and(|due_at| tick.now >= due_at) {
            tick.files.write_value(ha::VIP_GAINED, "yes");
            self.running = start_command(tick.settings, script, event);
        }
    }
}

/// Starts the command in the background. Returns `None` if there is no thread for it.
fn start_command(settings: &HaSettings, script: &Path, event: VipEvent) -> Option<RunningCommand> {
    // `timeout` ends a command that outlives this agent.
    let mut command = Command::new("timeout");
    command
        .args(["-k", "2", &(settings.vip_command_timeout + 1).to_string()])
        .args(oom_score_prefix(0))
        .args(["sh", "-e"])
        .arg(script)
        .envs([
            ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin"),
            ("HOME", "/root"),
            ("MFS_EVENT", event.as_str()),
            ("MFS_VIP", &settings.vip),
            ("MFS_NODE", &settings.node),
            ("MFS_NODE_ADDRESS", &settings.address),
        ]);

    let is_cancelled = Arc::new(AtomicBool::new(false));
    let timeout = Duration::from_secs(settings.vip_command_timeout);
    let flag = Arc::clone(&is_cancelled);
    let run = move || {
        run_cancellable(timeout, &mut command, || flag.load(Ordering::Relaxed))
            .map(drop)
            .map_err(|error| error.to_string())
    };
    Some(RunningCommand { is_cancelled, thread: thread::Builder::new().spawn(run).ok()? })
}

/// Logs the result of a run, and raises or resolves the alert. The command's output may hold
/// credentials, so it only goes to the journal.
fn report_result(tick: &TickContext, schedule: &RunSchedule, result: Result<(), String>) {
    let event = schedule.event.as_str();
    let vip = &tick.settings.vip;
    let Err(output) = result else {
        if schedule.successes == 1 {
            log_message(&format!("vip.command: {event} of {vip} succeeded"));
        }
        if schedule.event == VipEvent::Lose {
            tick.files.remove(ha::VIP_GAINED);
        }
        if tick.files.exists(ha::VIP_COMMAND_ERROR) {
            tick.files.remove(ha::VIP_COMMAND_ERROR);
            raise_alert(
                AlertSeverity::Notice,
                "vip-command-ok",
                &format!("vip.command has succeeded again ({event} of {vip})"),
            );
        }
        return;
    };

    let reason: String =
        output.lines().last().unwrap_or_default().chars().take(MAX_REASON_CHARS).collect();
    log_message(&format!(
        "vip.command: {event} of {vip} failed: {}",
        files::to_single_line(&reason)
    ));
    if schedule.consecutive_failures == ATTEMPTS_BEFORE_ALERT {
        tick.files.write_value(ha::VIP_COMMAND_ERROR, event);
        let (severity, consequence) = match schedule.event {
            VipEvent::Gain => (AlertSeverity::Critical, "clients may not reach this master"),
            VipEvent::Lose => {
                (AlertSeverity::Warning, "the network may still deliver the address to this master")
            }
        };
        let message = format!(
            "vip.command has failed ({event} of {vip}): {consequence}. See `journalctl -u mfs-ha` \
             there"
        );
        raise_alert(severity, "vip-command-failed", &message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays<const N: usize>(event: VipEvent, results: [bool; N]) -> [Option<u64>; N] {
        let mut schedule = RunSchedule::new(event);
        results.map(|has_succeeded| {
            schedule.record_result(0, has_succeeded);
            schedule.due_at
        })
    }

    #[test]
    fn gain_is_retried_and_repeated_for_ever_but_lose_is_not() {
        assert_eq!(
            delays(VipEvent::Gain, [false, false, false, true, true, false]),
            [1, 2, 4, 10, 20, 1].map(Some)
        );
        assert_eq!(
            (delays(VipEvent::Gain, [false; 99])[98], delays(VipEvent::Gain, [true; 99])[98]),
            (Some(15), Some(600))
        );
        assert_eq!(delays(VipEvent::Lose, [false; 3]), [Some(1), Some(2), None]);
        assert_eq!(delays(VipEvent::Lose, [true]), [None]);
    }

    #[test]
    fn a_command_that_hangs_is_ended_at_its_deadline_or_when_it_is_cancelled() {
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &script,
            "[ \"$MFS_EVENT $MFS_VIP $MFS_NODE\" = 'lose 10.0.0.1 a' ] || sleep 100",
        )
        .unwrap();

        let run = |timeout: u32, event, is_cancelled| {
            let settings = HaSettings::parse(&format!(
                "NODE=a PEER=b VIP=10.0.0.1 VIP_COMMAND_WAIT={timeout}"
            ))
            .unwrap();
            let running = start_command(&settings, script.path(), event).unwrap();
            running.is_cancelled.store(is_cancelled, Ordering::Relaxed);
            running.thread.join().unwrap().is_ok()
        };

        assert_eq!(
            [
                run(50, VipEvent::Lose, false),
                run(1, VipEvent::Gain, false),
                run(200, VipEvent::Gain, true)
            ],
            [true, false, false]
        );
    }

    #[test]
    fn the_command_does_not_inherit_the_oom_score_of_the_agent() {
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&script, "cat /proc/self/oom_score_adj; exit 1").unwrap();
        let settings = HaSettings::parse("NODE=a PEER=b VIP=10.0.0.1").unwrap();
        // The agent's score is negative, but only a higher one can be set without privileges.
        std::fs::write("/proc/self/oom_score_adj", "100").unwrap();

        let running = start_command(&settings, script.path(), VipEvent::Gain).unwrap();
        assert_eq!(running.thread.join().unwrap(), Err("0".to_owned()));
    }
}

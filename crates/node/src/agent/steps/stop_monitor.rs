//! Decides how long an mfsmaster that was asked to stop is waited for. The entry point is
//! [`StopMonitor`].
//!
//! mfsmaster saves its metadata before it exits. If that fails, it writes an emergency copy
//! elsewhere, sleeps for ten seconds and tries again, for ever (mfsmaster/metadata.c, `meta_term`).
//! Each attempt reads and writes, so activity alone is no sign of progress.

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, SystemTime};

use failover_core::Millis;
use node_files::ha;

use super::context::{StepContext, UptimeStopwatch};
use super::deadline::record_progress;
use super::{blocking_processes, volume};
use crate::data::start::emergency;
use crate::data::{metadata, space};
use crate::host::alert::{AlertSeverity, raise_alert};
use crate::host::machine::{self, ActivityMonitor, LocalMachine, config, uptime_ms};
use crate::host::{files, subprocess};
use crate::settings::HaSettings;

/// A process that sleeps for this long without being scheduled is in the pause between two
/// attempts: mfsmaster's main loop wakes many times a second, and a wait for a disk has another
/// state.
const RETRY_PAUSE_MIN_MS: Millis = 3_000;
/// The next attempt follows a pause within this time. A longer sleep is a hang.
const RETRY_PAUSE_MAX_MS: Millis = 15_000;
/// Seconds between two scans of the changelogs, which may be gigabytes.
const SCAN_INTERVAL_SECS: u64 = 60;
/// The time that freeing space on the volume may take.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a stopping mfsmaster is no longer waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopFailure {
    Idle { seconds: u64 },
    SaveFails { seconds: u64 },
    FileSystemShutDown,
}

impl fmt::Display for StopFailure {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Idle { seconds } => write!(f, "it did nothing for {seconds} s"),
            Self::SaveFails { seconds } => {
                write!(f, "saving its metadata has failed for {seconds} s")
            }
            Self::FileSystemShutDown => f.write_str("the metadata file system has shut down"),
        }
    }
}

/// The position of mfsmaster in its loop of attempts to save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SavePhase {
    /// No attempt has failed lately.
    NotRetrying,
    /// An attempt has failed, and the next one runs.
    Retrying,
    /// mfsmaster sleeps after a failed attempt. `failing_for` is the time since the first failure.
    Paused { failing_for: Millis },
}

/// Recognises the pauses between failed attempts from the scheduler's counters, without touching a
/// disk.
#[derive(Default)]
struct RetryDetector {
    /// The process state and its number of context switches, and since when they are the same.
    unchanged: Option<((char, u64), Millis)>,
    first_pause: Option<Millis>,
    last_pause: Millis,
}

impl RetryDetector {
    /// Takes one sample of mfsmaster's process state and context switches, and returns its current
    /// phase. `worked_at` is when any process of mfsmaster last did some work, because the main one
    /// may be waiting for a child that saves.
    fn observe(
        &mut self,
        now: Millis,
        scheduler_state: Option<(char, u64)>,
        worked_at: Millis,
    ) -> SavePhase {
        self.unchanged = scheduler_state.map(|sample| {
            self.unchanged.filter(|(before, _)| *before == sample).unwrap_or((sample, now))
        });
        let Some(((state, _), since)) = self.unchanged else { return SavePhase::NotRetrying };

        let still_for = now.saturating_sub(since.max(worked_at));
        if state == 'S' && (RETRY_PAUSE_MIN_MS..RETRY_PAUSE_MAX_MS).contains(&still_for) {
            self.last_pause = now;
            let first_pause = *self.first_pause.get_or_insert(now - still_for);
            return SavePhase::Paused { failing_for: now - first_pause };
        }

        let retrying = self.first_pause.is_some()
            && now < self.last_pause + RETRY_PAUSE_MAX_MS
            && still_for < RETRY_PAUSE_MAX_MS;
        if retrying { SavePhase::Retrying } else { SavePhase::NotRetrying }
    }
}

/// Watches one stop of mfsmaster, and reports its progress to the demotion's deadline.
pub struct StopMonitor<'a> {
    context: &'a StepContext,
    machine: LocalMachine,
    started_at: SystemTime,
    check_timer: UptimeStopwatch,
    /// Created at the first check, which a quick stop never needs.
    activity: Option<ActivityMonitor>,
    worked_at: Millis,
    retries: RetryDetector,
    phase: SavePhase,
    /// The version of the metadata in mfsmaster's memory, once an emergency copy has shown it.
    version_in_memory: Option<u64>,
    /// The latest scan for changes that are only in memory, and its age.
    scan: Option<(Receiver<bool>, UptimeStopwatch)>,
    waits_for_space: bool,
    pub failure: Option<StopFailure>,
}

impl<'a> StopMonitor<'a> {
    /// Starts to monitor a stop, which counts as progress of the demotion.
    pub fn start(context: &'a StepContext) -> Self {
        record_progress();
        Self {
            context,
            machine: context.machine(),
            started_at: files::current_file_time(),
            check_timer: UptimeStopwatch::start(),
            activity: None,
            worked_at: 0,
            retries: RetryDetector::default(),
            phase: SavePhase::NotRetrying,
            version_in_memory: None,
            scan: None,
            waits_for_space: false,
            failure: None,
        }
    }

    /// Returns whether mfsmaster should still be waited for. If not, [`Self::failure`] holds the
    /// reason. May be called at any rate: it checks once a second, and calls `each_second` then.
    pub fn should_keep_waiting(&mut self, each_second: impl FnOnce()) -> bool {
        if self.failure.is_none() && self.check_timer.restart_if_elapsed(1) {
            each_second();
            self.failure = self.find_failure();
        }
        self.failure.is_none()
    }

    /// Samples mfsmaster, records any progress for the demotion's deadline, and returns the reason
    /// to stop waiting if there is one.
    fn find_failure(&mut self) -> Option<StopFailure> {
        let context = self.context;
        let seconds = self.context.settings.stop_timeout;
        if volume::is_shut_down(context) {
            return Some(StopFailure::FileSystemShutDown);
        }

        let activity =
            self.activity.get_or_insert_with(|| ActivityMonitor::start(&context.settings, None));
        let now = uptime_ms();
        let worked_at = activity.sample_last_activity(now, seconds);
        let worked = worked_at != self.worked_at;
        self.worked_at = worked_at;

        // MooseFS 3.0 sleeps in the same loop while its hourly save is still running in a child
        // process.
        let master =
            self.find_master_pid().filter(|master| !is_saved_by_child(&context.settings, *master));
        let phase = self.retries.observe(
            now,
            master.and_then(|master| self.machine.scheduler_state(master)),
            worked_at,
        );
        let was_paused = matches!(self.phase, SavePhase::Paused { .. });
        self.phase = phase;

        // The retries have their own limit below, and their end must be a kill between two
        // attempts, not a reboot.
        if worked || phase != SavePhase::NotRetrying {
            record_progress();
        }

        match phase {
            SavePhase::NotRetrying => (now.saturating_sub(worked_at) >= seconds * 1000)
                .then_some(StopFailure::Idle { seconds }),
            // Somebody may have freed space, so that this attempt succeeds.
            SavePhase::Retrying => None,
            SavePhase::Paused { failing_for } => {
                if !was_paused {
                    self.prepare_next_attempt();
                }
                let gives_up = failing_for >= seconds * 1000 && !self.may_have_unsaved_changes();
                gives_up.then_some(StopFailure::SaveFails { seconds })
            }
        }
    }

    /// Returns the pid of the unit's mfsmaster, or else of one that was started by hand.
    fn find_master_pid(&mut self) -> Option<u32> {
        let settings = &self.context.settings;
        let is_master = |pid: &u32| {
            blocking_processes::is_master(settings, &settings.proc.join(pid.to_string()))
        };
        self.machine
            .find_master_pid()
            .or_else(|| machine::list_pids(&settings.proc).into_iter().filter(is_master).min())
    }

    /// Frees as much space as possible for the next attempt, and learns from the failed attempt's
    /// emergency copy which metadata version mfsmaster holds.
    fn prepare_next_attempt(&mut self) {
        if !self.waits_for_space {
            self.context.log_demotion("mfsmaster failed to save its metadata, and tries again");
        }
        self.activity.iter_mut().for_each(ActivityMonitor::renew_allowance);

        let settings = Arc::clone(&self.context.settings);
        let started_at = self.started_at;
        let version = subprocess::run_in_thread_with_timeout(VOLUME_TIMEOUT, move || {
            let version = read_emergency_version(&settings, started_at);
            // The first emergency copy goes to the volume, where its beginning takes all free
            // space.
            emergency::remove_truncated_emergency_file(&settings.data_path);
            space::release_reserve_after_failed_save(&settings);
            version
        });
        self.version_in_memory = self.version_in_memory.max(version.flatten());
    }

    /// Returns whether a kill could lose changes, and starts a background scan of the changelogs
    /// when one is due. On a full volume mfsmaster acknowledges changes that it cannot write to its
    /// changelog, so it is left alone until a scan has found them all on the volume.
    fn may_have_unsaved_changes(&mut self) -> bool {
        if !files::may_exist(&self.context.settings.path_of(ha::VOLUME_WAS_FULL)) {
            return false;
        }

        let last_scan = self
            .scan
            .as_ref()
            .map(|(result, age)| (result.try_recv(), age.has_elapsed(SCAN_INTERVAL_SECS)));
        match last_scan {
            Some((Ok(true), _)) => return false,
            Some((Err(TryRecvError::Empty), _)) => {}
            Some((_, false)) => self.report_wait_for_space(),
            Some((_, true)) | None => {
                let data = self.context.settings.data_path.clone();
                let in_memory = self.version_in_memory;
                let (sender, result) = channel();
                let has_all = move || {
                    in_memory.is_some_and(|version| {
                        metadata::reachable_version(&data).is_ok_and(|reached| reached >= version)
                    })
                };
                subprocess::spawn_detached(move || _ = sender.send(has_all()));
                self.scan = Some((result, UptimeStopwatch::start()));
            }
        }
        true
    }

    /// Logs and alerts, once, that the demotion is waiting for free space, and updates the report
    /// of the full volume.
    fn report_wait_for_space(&mut self) {
        let settings = Arc::clone(&self.context.settings);
        if !std::mem::replace(&mut self.waits_for_space, true) {
            let message = format!(
                "mfsmaster cannot save its metadata because {} is full, and may hold changes that \
                 are not on the volume. It is not killed, and nobody serves until it has saved \
                 them: delete other files from the volume on {}",
                settings.mount_point, settings.node
            );
            self.context.log_demotion(&message);
            raise_alert(AlertSeverity::Critical, "volume-full", &message);
        }
        subprocess::run_in_thread_with_timeout(VOLUME_TIMEOUT, move || {
            space::report_full(&settings)
        });
    }
}

impl Drop for StopMonitor<'_> {
    fn drop(&mut self) {
        if self.waits_for_space {
            self.context.remove_marker(ha::SPACE);
        }
    }
}

/// Returns whether a process of mfsmaster other than `master_pid` has the file open into which the
/// metadata are saved.
fn is_saved_by_child(settings: &HaSettings, master_pid: u32) -> bool {
    let name = blocking_processes::master_name(settings);
    let others =
        machine::list_pids(&settings.proc).into_iter().filter(|process| *process != master_pid);
    others
        .map(|process| settings.proc.join(process.to_string()))
        .filter(|process| {
            files::read_first_line(&process.join("comm"))
                .is_some_and(|command| command.starts_with(name))
        })
        .any(|process| {
            blocking_processes::list_open_files(&process)
                .any(|file| file == settings.data_path.join(volume::PARTIAL_METADATA_FILE))
        })
}

/// Returns the highest metadata version in the header of any emergency copy that mfsmaster has
/// written after `since`, complete or not.
fn read_emergency_version(settings: &HaSettings, since: SystemTime) -> Option<u64> {
    let home = config::resolve_master_account(&settings.master_cfg, &settings.passwd)
        .ok()
        .and_then(|(_, _, home)| home.map(PathBuf::from));
    let directories =
        settings.emergency_directories.iter().chain([&settings.data_path]).chain(&home);
    let is_new = |file: &PathBuf| {
        fs::metadata(file)
            .and_then(|attributes| attributes.modified())
            .is_ok_and(|written| written >= since)
    };
    let copies =
        directories.map(|directory| directory.join(emergency::EMERGENCY_FILE)).filter(is_new);
    copies.filter_map(|file| volume::read_header_version(&file).ok()).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the phase at each of 60 seconds. `process` gives the state, the context switches and
    /// the time of the last work for each second.
    fn simulate_phases(process: impl Fn(u64) -> (char, u64, u64)) -> Vec<SavePhase> {
        let mut detector = RetryDetector::default();
        let observe = |second| {
            let (state, switches, worked_at) = process(second);
            detector.observe(second * 1000, Some((state, switches)), worked_at * 1000)
        };
        (0..60).map(observe).collect()
    }

    #[test]
    fn pauses_between_attempts_count_from_the_first_failure() {
        let phases = simulate_phases(|second| ('S', second / 10, second / 10 * 10));
        assert_eq!(phases[2], SavePhase::NotRetrying);
        assert_eq!(phases[3], SavePhase::Paused { failing_for: 3_000 });
        assert_eq!(phases[11], SavePhase::Retrying);
        assert_eq!(phases[55], SavePhase::Paused { failing_for: 55_000 });
    }

    #[test]
    fn a_slow_disk_and_a_child_that_saves_are_no_retries() {
        let slow_disk = simulate_phases(|second| ('D', second / 10, second / 10 * 10));
        let child_saves = simulate_phases(|second| ('S', 1, second));
        assert!(slow_disk.iter().chain(&child_saves).all(|phase| *phase == SavePhase::NotRetrying));
    }

    #[test]
    fn a_sleep_that_never_ends_is_a_hang() {
        assert!(
            simulate_phases(|_| ('S', 1, 0))[15..]
                .iter()
                .all(|phase| *phase == SavePhase::NotRetrying)
        );
    }
}

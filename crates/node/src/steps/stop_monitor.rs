//! Decides how long an mfsmaster that was asked to stop is waited for. The entry point is [`StopMonitor`].
//!
//! mfsmaster saves its metadata before it exits. If that fails, it writes an emergency copy elsewhere, sleeps for ten seconds and tries again,
//! for ever (mfsmaster/metadata.c, `meta_term`). Each attempt reads and writes, so activity alone is no sign of progress.

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, SystemTime};

use takeover::Ms;

use super::deadline::record_progress;
use super::job::{Clock, Job};
use super::{holders, volume};
use crate::alert::{Severity, alert};
use crate::machine::{self, Machine, Work, config, uptime};
use crate::settings::Settings;
use crate::start::emergency;
use crate::{files, metadata, program, space};

/// A process that sleeps for this long without being scheduled is in the pause between two attempts: mfsmaster's main loop wakes many times
/// a second, and a wait for a disk has another state.
const PAUSE_RECOGNISED_AFTER: Ms = 3_000;
/// One attempt follows a pause within this time. A longer sleep is a hang.
const LONGEST_PAUSE: Ms = 15_000;
/// Seconds between two scans of the changelogs, which may be gigabytes.
const SCAN_INTERVAL: u64 = 60;
/// The time that freeing space on the volume may take.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(5);

/// Why waiting for mfsmaster is of no use any more.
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
            Self::SaveFails { seconds } => write!(f, "saving its metadata has failed for {seconds} s"),
            Self::FileSystemShutDown => f.write_str("the metadata file system has shut down"),
        }
    }
}

/// Where mfsmaster is in its loop of attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SavePhase {
    /// No attempt has failed lately.
    NotRetrying,
    /// An attempt has failed, and the next one runs.
    Retrying,
    /// It sleeps after a failed attempt. The first one failed so long ago.
    Paused { failing_for: Ms },
}

/// Recognises the pauses between failed attempts from the scheduler's counters, without touching a disk.
#[derive(Default)]
struct RetryDetector {
    /// The process state and its number of context switches, and since when they are the same.
    unchanged: Option<((char, u64), Ms)>,
    first_pause: Option<Ms>,
    last_pause: Ms,
}

impl RetryDetector {
    /// `worked_at` is when any process of mfsmaster last did some work: the main one may be waiting for a child that saves.
    fn observe(&mut self, now: Ms, life_signs: Option<(char, u64)>, worked_at: Ms) -> SavePhase {
        self.unchanged = life_signs.map(|signs| self.unchanged.filter(|(before, _)| *before == signs).unwrap_or((signs, now)));
        let Some(((state, _), since)) = self.unchanged else { return SavePhase::NotRetrying };
        let still_for = now.saturating_sub(since.max(worked_at));
        if state == 'S' && (PAUSE_RECOGNISED_AFTER..LONGEST_PAUSE).contains(&still_for) {
            self.last_pause = now;
            return SavePhase::Paused { failing_for: now - *self.first_pause.get_or_insert(now - still_for) };
        }
        let retrying = self.first_pause.is_some() && now < self.last_pause + LONGEST_PAUSE && still_for < LONGEST_PAUSE;
        if retrying { SavePhase::Retrying } else { SavePhase::NotRetrying }
    }
}

/// Watches one stop of mfsmaster, and reports its progress to the demotion's deadline.
pub struct StopMonitor<'a> {
    job: &'a Job,
    machine: Machine,
    began: SystemTime,
    second: Clock,
    /// Created at the first check, which a quick stop never needs.
    work: Option<Work>,
    worked_at: Ms,
    retries: RetryDetector,
    phase: SavePhase,
    /// The version of the metadata in mfsmaster's memory, once an emergency copy has shown it.
    version_in_memory: Option<u64>,
    /// The latest scan for changes that are only in memory, and its age.
    scan: Option<(Receiver<bool>, Clock)>,
    waits_for_space: bool,
    pub failure: Option<StopFailure>,
}

impl<'a> StopMonitor<'a> {
    pub fn start(job: &'a Job) -> Self {
        record_progress();
        Self {
            job,
            machine: job.machine(),
            began: SystemTime::now(),
            second: Clock::start(),
            work: None,
            worked_at: 0,
            retries: RetryDetector::default(),
            phase: SavePhase::NotRetrying,
            version_in_memory: None,
            scan: None,
            waits_for_space: false,
            failure: None,
        }
    }

    /// Whether mfsmaster is still waited for; otherwise [`Self::failure`] says why not. It may be called at any rate: it checks once a
    /// second, and calls `each_second` then.
    pub fn keeps_waiting(&mut self, each_second: impl FnOnce()) -> bool {
        if self.failure.is_none() && self.second.every(1) {
            each_second();
            self.failure = self.find_failure();
        }
        self.failure.is_none()
    }

    fn find_failure(&mut self) -> Option<StopFailure> {
        let (job, seconds) = (self.job, self.job.settings.stop_wait);
        if volume::is_shut_down(job) {
            return Some(StopFailure::FileSystemShutDown);
        }
        let work = self.work.get_or_insert_with(|| Work::begin(&job.settings, None));
        let now = uptime();
        let worked_at = work.last(now, seconds);
        let worked = std::mem::replace(&mut self.worked_at, worked_at) != worked_at;
        // MooseFS 3.0 sleeps in the same loop while its hourly save is still running in a child process.
        let master = self.master_process().filter(|master| !is_saved_by_child(&job.settings, *master));
        let phase = self.retries.observe(now, master.and_then(|master| self.machine.life_signs(master)), worked_at);
        let was_paused = matches!(std::mem::replace(&mut self.phase, phase), SavePhase::Paused { .. });
        // The retries have their own limit below, and their end must be a kill between two attempts, not a reboot.
        if worked || phase != SavePhase::NotRetrying {
            record_progress();
        }
        match phase {
            SavePhase::NotRetrying => (now.saturating_sub(worked_at) >= seconds * 1000).then_some(StopFailure::Idle { seconds }),
            // Somebody may have freed space, so that this attempt succeeds.
            SavePhase::Retrying => None,
            SavePhase::Paused { failing_for } => {
                if !was_paused {
                    self.prepare_next_attempt();
                }
                let gives_up = failing_for >= seconds * 1000 && !self.waits_for_unsaved_changes();
                gives_up.then_some(StopFailure::SaveFails { seconds })
            }
        }
    }

    /// The unit's mfsmaster, or one that was started by hand.
    fn master_process(&mut self) -> Option<u32> {
        let settings = &self.job.settings;
        let is_master = |process: &u32| holders::is_master(settings, &settings.proc.join(process.to_string()));
        self.machine.master().or_else(|| machine::processes(&settings.proc).into_iter().filter(is_master).min())
    }

    /// Frees what space there is for the next attempt, and learns from the failed one which version mfsmaster holds.
    fn prepare_next_attempt(&mut self) {
        if !self.waits_for_space {
            self.job.log_demotion("mfsmaster failed to save its metadata, and tries again");
        }
        self.work.iter_mut().for_each(Work::renew_allowance);
        let (settings, began) = (Arc::clone(&self.job.settings), self.began);
        let version = program::aside(VOLUME_TIMEOUT, move || {
            let version = read_emergency_version(&settings, began);
            // The first emergency copy goes to the volume, where its beginning takes all free space.
            emergency::drop_cut(&settings.data_path);
            space::make_room_for_save(&settings);
            version
        });
        self.version_in_memory = self.version_in_memory.max(version.flatten());
    }

    /// Whether a kill could lose changes. On a full volume mfsmaster acknowledges changes that it cannot write to its changelog, so it is left
    /// alone until a scan has found them all on the volume.
    fn waits_for_unsaved_changes(&mut self) -> bool {
        if !files::may_exist(&self.job.settings.run.join("was-full")) {
            return false;
        }
        match self.scan.as_ref().map(|(result, age)| (result.try_recv(), age.past(SCAN_INTERVAL))) {
            Some((Ok(true), _)) => return false,
            Some((Err(TryRecvError::Empty), _)) => {}
            Some((_, false)) => self.report_wait_for_space(),
            Some((_, true)) | None => {
                let (data, in_memory, (sender, result)) = (self.job.settings.data_path.clone(), self.version_in_memory, channel());
                let has_all = move || in_memory.is_some_and(|version| metadata::reach(&data).is_ok_and(|reached| reached >= version));
                program::background(move || _ = sender.send(has_all()));
                self.scan = Some((result, Clock::start()));
            }
        }
        true
    }

    fn report_wait_for_space(&mut self) {
        let settings = Arc::clone(&self.job.settings);
        if !std::mem::replace(&mut self.waits_for_space, true) {
            let message = format!(
                "mfsmaster cannot save its metadata because {} is full, and may hold changes that are not on the volume. It is not killed, \
                 and nobody serves until it has saved them: delete other files from the volume on {}",
                settings.mount_point, settings.node
            );
            self.job.log_demotion(&message);
            alert(Severity::Critical, "volume-full", &message);
        }
        program::aside(VOLUME_TIMEOUT, move || space::report_full(&settings));
    }
}

impl Drop for StopMonitor<'_> {
    fn drop(&mut self) {
        if self.waits_for_space {
            self.job.forget("space");
        }
    }
}

/// Whether a process of mfsmaster other than `master` has the file open into which the metadata are saved.
fn is_saved_by_child(settings: &Settings, master: u32) -> bool {
    let name = holders::master_name(settings);
    let others = machine::processes(&settings.proc).into_iter().filter(|process| *process != master);
    others
        .map(|process| settings.proc.join(process.to_string()))
        .filter(|process| files::first_line(&process.join("comm")).is_some_and(|command| command.starts_with(name)))
        .any(|process| holders::open_files(&process).any(|file| file == settings.data_path.join(volume::HALF)))
}

/// The version in the header of an emergency copy that mfsmaster wrote after `since`, complete or not.
fn read_emergency_version(settings: &Settings, since: SystemTime) -> Option<u64> {
    let home = config::account(&settings.master_cfg, &settings.passwd).ok().and_then(|(_, _, home)| home.map(PathBuf::from));
    let places = settings.emergency_places.iter().chain([&settings.data_path]).chain(&home);
    let is_new = |file: &PathBuf| fs::metadata(file).and_then(|about| about.modified()).is_ok_and(|written| written >= since);
    let copies = places.map(|place| place.join(emergency::NAME)).filter(is_new);
    copies.filter_map(|file| volume::read_header_version(&file).ok()).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The phase at each second of a process whose state, context switches and last work are given by the second.
    fn phases(process: impl Fn(u64) -> (char, u64, u64)) -> Vec<SavePhase> {
        let mut detector = RetryDetector::default();
        let observe = |second| {
            let (state, switches, worked_at) = process(second);
            detector.observe(second * 1000, Some((state, switches)), worked_at * 1000)
        };
        (0..60).map(observe).collect()
    }

    #[test]
    fn pauses_between_attempts_count_from_the_first_failure() {
        let seen = phases(|second| ('S', second / 10, second / 10 * 10));
        assert_eq!(seen[2], SavePhase::NotRetrying);
        assert_eq!(seen[3], SavePhase::Paused { failing_for: 3_000 });
        assert_eq!(seen[11], SavePhase::Retrying);
        assert_eq!(seen[55], SavePhase::Paused { failing_for: 55_000 });
    }

    #[test]
    fn a_slow_disk_and_a_child_that_saves_are_no_retries() {
        let slow_disk = phases(|second| ('D', second / 10, second / 10 * 10));
        let child_saves = phases(|second| ('S', 1, second));
        assert!(slow_disk.iter().chain(&child_saves).all(|phase| *phase == SavePhase::NotRetrying));
    }

    #[test]
    fn a_sleep_that_never_ends_is_a_hang() {
        assert!(phases(|_| ('S', 1, 0))[15..].iter().all(|phase| *phase == SavePhase::NotRetrying));
    }
}

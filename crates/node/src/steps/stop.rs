//! Stops mfsmaster. Saving its metadata may take any time; [`StopMonitor`] decides when it is killed instead.

use std::fs::File;
use std::process::Command;
use std::time::Duration;

use moosefs::metadata::Metadata;
use rustix::process::Signal;

use super::deadline::record_progress;
use super::job::{Clock, Job, call, within};
use super::stop_monitor::StopMonitor;
use super::{holders, unit, unstored, volume};
use crate::machine::uptime;
use crate::program::{self, Ran};
use crate::{files, space};

/// For a look at the volume.
const PATIENCE: Duration = Duration::from_secs(5);

pub fn stop(job: &Job) -> Result<(), String> {
    // Asked to stop it would go on like this.
    if job.noted("hung") {
        kill_hung(job).or_else(|why| job.cannot_demote(why))?;
        dies(job)?;
    }
    if job.mounted() {
        let settings = job.settings.clone();
        program::aside(PATIENCE, move || space::make_room(&settings));
    }
    if unit::runs(job) {
        note_stopping(job);
        // mfsmaster would try to save for ever.
        if volume::is_shut_down(job) {
            job.log_demotion(&format!("nothing can be written to {} any more: killing mfsmaster", job.settings.mount_point));
            let _ = unit::kill(job);
        }
        let watch = unstored::watch(job);
        let stopped = while_it_works(job, Command::new("systemctl").args(["stop", &job.settings.master_unit]), job.machine().master());
        drop(watch);
        if let Err(said) = stopped {
            job.log_demotion(&format!("mfsmaster did not stop ({said}): killing it"));
            record_progress();
            unit::kill(job).or_else(|why| job.cannot_demote(why))?;
            dies(job)?;
            let _ = unit::systemctl(job, 10, &["stop"]);
        }
        job.forget("stopping");
    }
    // One that stays has other metadata, and is no reason to keep the volume.
    let _ = end_stray(job);
    job.log_demotion("mfsmaster stopped");
    Ok(())
}

/// Its end is no fault of it while this holds.
fn note_stopping(job: &Job) {
    job.note_for("stopping", job.settings.stop_wait + 30, "stop");
    job.renew_pause(job.settings.stop_wait + 330);
}

/// Runs a command that stops mfsmaster, for as long as that makes progress. If the command itself fails, as `systemctl` does while systemd
/// is being updated, `process` is asked directly: it may be in the middle of its save.
fn while_it_works(job: &Job, command: &mut Command, process: Option<u32>) -> Result<(), String> {
    let mut monitor = StopMonitor::start(job);
    let said = match program::run_while(command, || monitor.keeps_waiting(|| note_stopping(job))) {
        Ok(Ran { status: Some(status), .. }) if status.success() => return Ok(()),
        Ok(Ran { said, .. }) => said,
        Err(error) => error.to_string(),
    };
    let asked_directly = monitor.failure.is_none() && process.is_some_and(|process| terminate(job, process, &mut monitor, note_stopping));
    match monitor.failure {
        Some(failure) => Err(failure.to_string()),
        None if asked_directly => Ok(()),
        None => Err(said),
    }
}

/// Asks a process to exit, and waits until it has or the monitor gives up. Returns false if there is no such process.
fn terminate(job: &Job, process: u32, monitor: &mut StopMonitor, each_second: fn(&Job)) -> bool {
    if !holders::signal(process, Signal::TERM) {
        return false;
    }
    // One that is only suspended sees it then.
    holders::signal(process, Signal::CONT);
    let clock = Clock::start();
    while job.settings.proc.join(process.to_string()).exists() && monitor.keeps_waiting(|| each_second(job)) {
        clock.nap();
    }
    true
}

/// Kills an mfsmaster that hangs; with `CHANGELOG_SAVE_MODE` 2 that loses nothing. The note `hung` stays until the kill has succeeded, so that
/// the next stop tries again.
pub fn kill_hung(job: &Job) -> Result<(), String> {
    job.log("mfsmaster hangs: killing it");
    unit::kill(job).map(|()| job.forget("hung"))
}

/// After a kill. A process that waits for a disk that never answers cannot be ended, nor its file system unmounted.
fn dies(job: &Job) -> Result<(), String> {
    let (Some(process), machine) = (unit::master(job), job.machine()) else { return Ok(()) };
    if within(10, || machine.life_signs(process).is_none_or(|(state, _)| state != 'D')) {
        return Ok(());
    }
    job.cannot_demote("mfsmaster waits for its disk, which does not answer, and cannot be ended".to_owned())
}

/// A mfsmaster that somebody started by hand, outside its unit, holds the lock and the ports. It stores its metadata and ends. It closes its port
/// first: where it hangs it is killed, as the unit's is, or the next start would work on the metadata beside it.
pub fn end_stray(job: &Job) -> Result<(), String> {
    if !job.listening() || unit::runs(job) {
        return Ok(());
    }
    job.log("mfsmaster was started by hand: stopping it");
    let (master, cfg) = (&job.settings.master_bin, job.settings.master_cfg.to_string_lossy());
    let stopped = while_it_works(job, Command::new(master).args(["-c", &cfg, "-t", "86400", "stop"]), None);
    job.forget("stopping");
    if let Err(said) = stopped {
        job.log(&format!("mfsmaster did not stop ({said}): killing it"));
        if let Err(said) = call(10, master, &["-c", &cfg, "-t", "10", "kill"]) {
            job.log(&format!("mfsmaster kill: {said}"));
        }
    }
    end_others(job)
}

/// Before the address comes. What runs without the volume has other metadata. Where somebody mounted that elsewhere it may be the right one, which
/// is stopped before the start.
pub fn end_others_without_volume(job: &Job) -> Result<(), String> {
    if job.mounted() || !volume::mounts(job).is_empty() { Ok(()) } else { end_others(job) }
}

/// Kills a mfsmaster that has the port, and other metadata than the volume's, such as an old copy: by the lock of ours it is not found. At the
/// virtual address chunkservers, metaloggers and clients would follow it.
fn end_others(job: &Job) -> Result<(), String> {
    // Where systemd does not answer, it may be the unit's own.
    let foreign = job.listening() && unit::state(job).is_some_and(|state| unit::is_over(&state));
    if foreign && holders::kill_listeners(job) && !within(10, || !job.listening()) {
        return Err(format!("port {} is still in use by a mfsmaster with other metadata", job.settings.master_port));
    }
    Ok(())
}

/// `ExecStop`: where systemd alone was asked to stop mfsmaster, as by a person or a shutdown, it may work as long as it needs, too. systemd asks it
/// to end itself, and waits without a limit.
pub fn end_master(job: &Job, process: u32) {
    // Whoever asked watches it.
    if job.files().in_force("stopping", uptime() / 1000).is_some() {
        return;
    }
    let mut monitor = StopMonitor::start(job);
    terminate(job, process, &mut monitor, |_| {});
    if let Some(failure) = monitor.failure {
        job.log(&format!("mfsmaster did not stop ({failure}): killing it"));
        holders::signal(process, Signal::KILL);
    }
}

/// After a stop on purpose: whether what mfsmaster stored is whole, and as new as what it reported before. `whole VERSION ID`, or `torn WHY`.
pub fn note_stored(job: &Job) {
    if job.in_place || !job.settings.var.join("down").exists() || !job.mounted() {
        return;
    }
    let job = job.clone();
    program::aside(Duration::from_secs(60), move || {
        let settings = &job.settings;
        let down = std::fs::read(settings.var.join("down")).unwrap_or_default();
        let reported: u64 = String::from_utf8_lossy(&down).lines().nth(2).and_then(|line| line.parse().ok()).unwrap_or(0);
        let metadata = File::open(settings.data_path.join("metadata.mfs")).and_then(Metadata::read).ok();
        let stored = match metadata.and_then(|metadata| Some((metadata.version()?, metadata.id()))) {
            None => "torn metadata.mfs is missing or incomplete".to_owned(),
            Some((version, _)) if version < reported => {
                format!("torn metadata.mfs has version {version}, mfsmaster had reported {reported}")
            }
            Some((version, id)) => format!("whole {version} {}", id.map(|id| format!("{id:016x}")).unwrap_or_default()),
        };
        let _ = files::put_durable(&settings.var.join("stored"), &stored);
        job.log(&format!("stay-down: metadata: {stored}"));
    });
}

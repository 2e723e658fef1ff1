//! The steps that a person, mfsctl or systemd asks for. They run in the caller's process, also where the service does not run.

use std::fs::File;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use takeover::Step;

use super::job::{Job, within};
use super::lock::{Lock, ROLE};
use super::{To, load, perform, repair, replication, run_step, stop, unit, volume};
use crate::keep::wake;
use crate::machine::{pulse, uptime};
use crate::settings::Settings;
use crate::start::trial;
use crate::{corruption, die, end, signals};

/// None for another command.
pub fn command(settings: &Settings, words: &[String]) -> Option<ExitCode> {
    let (name, argument) = (words.first()?.as_str(), words.get(1));
    let mut job = Job::new(Arc::new(settings.clone()), None);
    job.by_hand = true;
    let done = match name {
        "promote" => alone(job, promote),
        "demote" => alone(job, demote),
        "open-volume" => as_paused_primary(job, open_volume),
        "repair-volume" => as_paused_primary(job, repair::repair_file_system),
        "forget-corruption" => corruption::clear_own_record(settings),
        "restart-master" => accepted(&job).and_then(|()| alone(job, restart_master)),
        "reload-master" => accepted(&job).and_then(|()| reload_master(&job)),
        "bring-up" => bring_up(&job),
        "end-master" => {
            // systemd names none where it has ended already.
            if let Some(process) = argument.and_then(|number| number.parse().ok()).filter(|process| *process > 1) {
                stop::end_master(&job, process);
            }
            Ok(())
        }
        "wait-serving" => return Some(wait_serving(&job, argument.map_or("60", String::as_str))),
        _ => return None,
    };
    Some(end(done, name))
}

/// Beside no step of the service, which hears of the end, also after an interruption.
fn alone(job: Job, work: impl FnOnce(Job) -> Result<(), String>) -> Result<(), String> {
    // Its own directory must not keep the volume busy.
    let _ = std::env::set_current_dir("/");
    // The service has the lock for one step at a time, and its mark for all of them. It removes the mark of one that was killed.
    let idle = !job.noted("busy") || !wake(&job.settings) || within(60, || !job.noted("busy"));
    let lock = idle.then(|| Lock::within(&job.settings, ROLE, 60)).flatten().ok_or("the worker is busy")?;
    let (ends, interrupted) = (job.clone(), job.clone());
    signals::when_interrupted(move || {
        tidy(&interrupted);
        wake(&interrupted.settings);
    });
    let _ = File::create(job.settings.run.join("busy"));
    let done = work(job);
    tidy(&ends);
    drop(lock);
    wake(&ends.settings);
    done
}

const RESTART: &str = "restart of mfsmaster";

/// With the pause of a restart left, nobody would take over for six minutes.
fn tidy(job: &Job) {
    if job.files().said("restarting").is_some_and(|note| note.ends_with(RESTART)) {
        job.forget("restarting");
    }
    load::usual_pages(&job.settings);
    job.forget("busy");
}

/// Whoever asked may be gone by now. As a failure mfsctl would have it done once more.
fn tell(words: &str) {
    let _ = writeln!(std::io::stdout(), "{words}");
}

fn promote(mut job: Job) -> Result<(), String> {
    job.begin(uptime(), To::Active);
    replication::primary_by_hand(&job)?;
    [Step::Address, Step::Mount, Step::Start].into_iter().try_for_each(|step| perform(step, &job)).map_err(|error| error.to_string())
}

/// The address goes after the master: what is in flight to the chunkservers still needs it.
fn demote(mut job: Job) -> Result<(), String> {
    job.begin(uptime(), To::Passive);
    [Step::Stop, Step::DropAddress, Step::Unmount, Step::Secondary]
        .into_iter()
        .try_for_each(|step| run_step(step, &job, perform))
        .map_err(|error| error.to_string())
}

/// Makes this node Primary, by the same votes as ever but without the virtual IP and mfsmaster, and then works on the volume. That is allowed
/// only in a pause, so that neither node acts by itself; `demote` ends it.
fn as_paused_primary(job: Job, work: fn(&Job) -> Result<(), String>) -> Result<(), String> {
    job.files().paused(uptime() / 1000).ok_or("refused: only while the takeover is paused")?;
    alone(job, |job| {
        if unit::runs(&job) {
            return Err("refused: mfsmaster runs here".to_owned());
        }
        replication::primary_by_hand(&job)?;
        work(&job)
    })
}

/// Mounts the volume for a restore of the metadata.
fn open_volume(job: &Job) -> Result<(), String> {
    volume::mount(job)?;
    tell(&format!("mounted={}", job.settings.mount_point));
    Ok(())
}

/// One that runs with older settings is better than none, and than clients that lose their exports.
fn accepted(job: &Job) -> Result<(), String> {
    let refused = trial::tried(&job.settings, true).refused;
    if refused.is_empty() { Ok(()) } else { Err(format!("refused, mfsmaster goes on as it is: {}", refused.join(";"))) }
}

fn restart_master(mut job: Job) -> Result<(), String> {
    if !job.primary() {
        return Err("this node is not active".to_owned());
    }
    job.in_place = true;
    job.note_for("restarting", job.settings.stop_wait + 330, RESTART);
    stop::stop(&job)?;
    load::start(&job)?;
    tell("mfsmaster restarted");
    Ok(())
}

fn reload_master(job: &Job) -> Result<(), String> {
    if !unit::runs(job) {
        return Err("mfsmaster does not run here".to_owned());
    }
    unit::systemctl(job, 120, &["reload"]).map_err(|said| format!("systemctl reload failed: {said}"))
}

/// In place of the command of drbd@RESOURCE.service.
fn bring_up(job: &Job) -> Result<(), String> {
    replication::bring_up(job).map_err(|why| {
        job.log(&why);
        "failed; the agent tries again".to_owned()
    })
}

fn wait_serving(job: &Job, seconds: &str) -> ExitCode {
    let Ok(seconds) = seconds.parse::<u32>() else { return die("wait-serving: give a number of seconds", 64) };
    if within(seconds.into(), || job.master_address().is_some_and(pulse::answers)) {
        return ExitCode::SUCCESS;
    }
    let _ = writeln!(std::io::stderr(), "mfsmaster does not answer at {}:{}", job.settings.vip, job.settings.master_port);
    ExitCode::FAILURE
}

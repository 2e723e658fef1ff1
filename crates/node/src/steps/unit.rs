//! mfsmaster's unit, as systemd tells it.

use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::holders;
use super::job::{Clock, Job, call, pause};
use crate::program;

/// Seconds for which a kill that fails is tried again.
const KILL_TIMEOUT: u64 = 15;

pub fn systemctl(job: &Job, seconds: u64, words: &[&str]) -> Result<(), String> {
    call(seconds, "systemctl", &[words, &[&job.settings.master_unit]].concat()).map(drop)
}

/// None where systemd does not answer.
fn property(job: &Job, name: &str) -> Option<String> {
    let said = call(30, "systemctl", &["show", "-p", name, &job.settings.master_unit]).ok()?;
    let value = said.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
    (!value.is_empty()).then(|| value.to_owned())
}

pub fn state(job: &Job) -> Option<String> {
    property(job, "ActiveState")
}

/// Waits for a systemd that starts itself anew, as its update makes it do: meanwhile it answers nobody.
pub fn state_when_back(job: &Job) -> Option<String> {
    let clock = Clock::start();
    loop {
        let state = state(job);
        if state.is_some() || clock.past(10) {
            return state;
        }
        thread::sleep(Duration::from_millis(500));
    }
}

pub fn is_over(state: &str) -> bool {
    matches!(state, "inactive" | "failed")
}

/// Also while the metadata are checked, before mfsmaster is a process.
pub fn runs(job: &Job) -> bool {
    job.machine().master().is_some() || state(job).is_some_and(|state| !is_over(&state))
}

pub fn master(job: &Job) -> Option<u32> {
    job.machine().master().or_else(|| process(job, "MainPID"))
}

/// The check before the start, of which systemd makes a session.
pub fn check(job: &Job) -> Option<u32> {
    process(job, "ControlPID")
}

fn process(job: &Job, name: &str) -> Option<u32> {
    property(job, name)?.parse().ok().filter(|number| *number > 0)
}

/// Starts the unit, and waits for systemd for five minutes at most, or until a demotion begins.
pub fn start_while_wanted(job: &Job) -> Result<(), String> {
    let mut start = Command::new("systemctl");
    start.args(["start", &job.settings.master_unit]);
    program::run_unless(Duration::from_secs(300), &mut start, || job.withdrawn()).map(drop).map_err(|error| error.to_string())
}

/// Kills all processes of the unit. If systemd fails to, mfsmaster gets the signal directly; if that fails too, both are tried again.
pub fn kill(job: &Job) -> Result<(), String> {
    let (clock, process) = (Clock::start(), job.machine().master());
    loop {
        let Err(said) = systemctl(job, 5, &["kill", "-s", "KILL"]) else { return Ok(()) };
        // Another attempt must not hit an mfsmaster that was started since.
        let is_gone = |process: u32| holders::signal(process, Signal::KILL) || job.machine().master() != Some(process);
        if process.map_or_else(|| !runs(job), is_gone) {
            return Ok(());
        }
        if clock.past(KILL_TIMEOUT) {
            return Err(format!("systemctl kill {}: {said}", job.settings.master_unit));
        }
        pause();
    }
}

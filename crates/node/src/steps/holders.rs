//! Processes that stand in the way: they hold the volume, or mfsmaster's port.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::job::Job;
use crate::settings::Settings;
use crate::{files, machine, program};

const USES_VOLUME: &str = "which uses the volume";

/// Gives whether there was such a process.
pub fn signal(process: u32, signal: Signal) -> bool {
    i32::try_from(process).ok().and_then(Pid::from_raw).is_some_and(|process| kill_process(process, signal).is_ok())
}

/// Names and kills those whose directory in /proc shows that. Gives whether there were any.
fn kill_each(job: &Job, why: &str, is: impl Fn(&Path) -> bool) -> bool {
    let proc = &job.settings.proc;
    let processes = machine::processes(proc).into_iter().map(|process| (process, proc.join(process.to_string())));
    let found: Vec<_> = processes.filter(|(process, dir)| *process != 1 && *process != std::process::id() && is(dir)).collect();
    for (process, dir) in &found {
        // The command line of a process that waits for a disk may wait with it.
        let line = dir.join("cmdline");
        let line = program::aside(Duration::from_secs(1), move || fs::read(line).unwrap_or_default()).unwrap_or_default();
        let name: String = String::from_utf8_lossy(&line).replace(['\0', '\n'], " ").chars().take(80).collect();
        job.log_demotion(&format!("killing process {process} ({name}), {why}"));
        signal(*process, Signal::KILL);
    }
    !found.is_empty()
}

/// Only the links are read: nothing touches the files themselves.
pub fn open_files(process: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(process.join("fd")).into_iter().flatten().flatten().filter_map(|file| fs::read_link(file.path()).ok())
}

/// Whether the process with this directory in /proc has the name of mfsmaster's program.
pub fn is_master(settings: &Settings, process: &Path) -> bool {
    files::first_line(&process.join("comm")).as_deref() == Some(master_name(settings))
}

/// The file name of mfsmaster's program, which is also the name of its processes.
pub fn master_name(settings: &Settings) -> &str {
    settings.master_bin.rsplit('/').next().unwrap_or_default()
}

/// What keeps a mount busy.
pub fn kill_users(job: &Job, point: &Path) {
    // Everything is below "" and "/".
    if point.is_absolute() && point.parent().is_some() {
        kill_each(job, USES_VOLUME, |process| {
            let places = ["cwd", "root"].into_iter().filter_map(|link| fs::read_link(process.join(link)).ok());
            places.chain(open_files(process)).any(|file| file.starts_with(point))
        });
    }
}

/// A container that binds the host's files privately has a mount of its own, which holds the device when ours is gone.
pub fn kill_private_mounts(job: &Job) {
    let mounts_of = |process: &Path| fs::read_link(process.join("ns/mnt")).ok();
    // With ours it is no private one, and nearly everything runs there.
    let Some(own) = mounts_of(&job.settings.proc.join("self")) else { return };
    let device = format!(" 147:{} ", job.settings.minor);
    kill_each(job, USES_VOLUME, |process| {
        mounts_of(process).is_some_and(|mounts| mounts != own)
            && fs::read(process.join("mountinfo")).is_ok_and(|info| String::from_utf8_lossy(&info).contains(&device))
    });
}

/// Each mfsmaster that listens at its port. Gives whether there was one.
pub fn kill_listeners(job: &Job) -> bool {
    let settings = &job.settings;
    let port = format!(":{:04X}", settings.master_port);
    let socket = |line: String| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, here, _, "0A", _, _, _, _, _, number, ..] if here.ends_with(&port) => Some(PathBuf::from(format!("socket:[{number}]"))),
        _ => None,
    };
    let Ok(table) = File::open(settings.proc.join("net/tcp")) else { return false };
    let sockets: Vec<PathBuf> = BufReader::new(table).lines().map_while(Result::ok).filter_map(socket).collect();
    kill_each(job, "which has mfsmaster's port and other metadata", |process| {
        is_master(settings, process) && open_files(process).any(|file| sockets.contains(&file))
    })
}

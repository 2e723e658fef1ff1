//! The node around a restore: its programs, accounts and processes.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::Result;
use super::disk::{self, Failed};
use crate::program::run;
use crate::settings::EMERGENCY_PLACES;

/// For one that is not meant to take long, on a node that is in trouble.
const SHORT: Duration = Duration::from_secs(120);
/// systemd has limits of its own for each unit.
const OF_A_UNIT: Duration = Duration::from_secs(3600);
const EMERGENCY: &str = "metadata.mfs.emergency";

/// Where programs are looked for.
pub struct Programs {
    path: String,
}

impl Programs {
    pub fn of_system() -> Self {
        Self { path: std::env::var("MFS_RESTORE_PATH").unwrap_or_else(|_| "/usr/sbin:/usr/bin:/sbin:/bin".to_owned()) }
    }

    /// The caller's own come first: a backup may be tried on any machine, by any user.
    pub fn of_user() -> Self {
        Self { path: format!("{}:/usr/sbin:/usr/local/sbin", std::env::var("PATH").unwrap_or_else(|_| "/usr/bin:/bin".to_owned())) }
    }

    pub fn has(&self, program: &str) -> bool {
        std::env::split_paths(&self.path).any(|dir| dir.join(program).is_file())
    }

    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", &self.path).env("LC_ALL", "C");
        command
    }

    /// What it said, either way.
    pub fn ask(&self, program: &str, words: &[&str]) -> Result<String> {
        run(SHORT, self.command(program).args(words))
    }

    pub fn systemctl(&self, verb: &str, unit: &str) -> Result<()> {
        run(OF_A_UNIT, self.command("systemctl").args([verb, unit])).map(drop)
    }

    /// Gives a directory and all in it to `USER:GROUP`. Accounts may be those of a directory service, which a static program cannot ask.
    pub fn give(&self, dir: &Path, owner: &str) -> Result<()> {
        let given = run(SHORT, self.command("chown").args(["-R", "--", owner]).arg(dir));
        given.map(drop).map_err(|said| format!("the owner of {} cannot be changed to {owner} ({said})", dir.display()))
    }

    /// A master that serves here comes first: for this process, and all that it starts.
    pub fn give_way(&self) {
        let _ = rustix::process::setpriority_process(None, 19);
        let _ = self.ask("ionice", &["-c", "3", "-p", &std::process::id().to_string()]);
    }

    /// Where a mfsmaster of this account stores metadata outside its own directory, as on a full volume.
    fn emergency_places(&self, user: &str) -> Vec<PathBuf> {
        let places = std::env::var("MFS_RESTORE_EMERGENCY").unwrap_or_else(|_| EMERGENCY_PLACES.to_owned());
        let mut places: Vec<PathBuf> = places.split_whitespace().map(PathBuf::from).collect();
        let account = self.ask("getent", &["passwd", user]).unwrap_or_default();
        let home = account.split(':').nth(5).filter(|home| home.starts_with('/')).map(PathBuf::from);
        places.extend(home.filter(|home| !places.contains(home)));
        places
    }

    /// What lies there. `mfsmaster -a` and `mfsmaster restore` load one of these, wherever they are told to work, when its id fits and its
    /// version is higher (metadata.c, `meta_loadall`): one of an abandoned history would silently take the place of what is wanted.
    pub fn emergency_files(&self, user: &str) -> Vec<PathBuf> {
        self.emergency_places(user).iter().map(|place| place.join(EMERGENCY)).filter(|file| file.is_file()).collect()
    }

    /// Those that a takeover set aside.
    pub fn emergency_files_aside(&self, user: &str) -> Vec<PathBuf> {
        let aside = format!("{EMERGENCY}.aside-");
        let within = |place: &PathBuf| -> Vec<PathBuf> {
            // They are only offered as further sources, and nothing deletes them.
            disk::plain_files(place).iter().flatten().filter(|name| name.starts_with(&aside)).map(|name| place.join(name)).collect()
        };
        self.emergency_places(user).iter().flat_map(within).collect()
    }
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Only this process and those it starts see these files empty: they may be all that is left of the last changes.
pub fn hide(files: &[PathBuf]) -> Result<()> {
    let Some(first) = files.first() else { return Ok(()) };
    let hidden = || -> nix::Result<()> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        // What the node unmounts goes here too: a takeover must get the volume back.
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
        files.iter().try_for_each(|file| mount(Some("/dev/null"), file, None::<&str>, MsFlags::MS_BIND, None::<&str>))
    };
    hidden().map_err(io::Error::from).of(first, "cannot be hidden")
}

pub fn master_runs() -> Result<bool> {
    let proc = std::env::var_os("MFS_RESTORE_PROC").map_or_else(|| PathBuf::from("/proc"), PathBuf::from);
    let is_master = |process: &String| fs::read(proc.join(process).join("comm")).is_ok_and(|name| name == b"mfsmaster\n");
    Ok(disk::names(&proc)?.iter().filter(|name| name.bytes().all(|byte| byte.is_ascii_digit())).any(is_master))
}

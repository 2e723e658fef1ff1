//! Lets mfsmaster itself read metadata and changelogs and write them as a new `metadata.mfs`: for restores, and to prove backups.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use moosefs::protocol::Version;
use moosefs::release::version_of_package;
use rustix::process::{Resource, Rlimit, setrlimit};

use super::disk::{self, Failed, beside};
use super::system::{self, Programs};
use super::{Result, changelogs};
use crate::metadata::correct::refused_number;

/// `RESTORE_COMMAND` of mfsctl's `fact/capability.rs`. From 3.0.106 on there is one, which never ends once a change deletes a file (`dcm_modify`).
const RESTORE_COMMAND: Version = Version::new(3, 0, 116);
/// The exit status of `timeout`.
const TOO_LONG: i32 = 124;
/// Bytes at the end of the log that are looked at.
const SAID: u64 = 1 << 20;
const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// A directory with one metadata file and its changelogs.
pub struct Scratch {
    pub dir: PathBuf,
    /// Gets what mfsmaster says.
    pub log: PathBuf,
    /// As whom it works.
    pub user: String,
    pub group: String,
}

impl Scratch {
    /// The changes that mfsmaster refused, and did without.
    pub fn left_out(&self) -> PathBuf {
        beside(&self.dir, ".left-out")
    }

    /// The end of what mfsmaster said.
    pub fn said(&self) -> String {
        let mut end = Vec::new();
        if let Ok(mut log) = File::open(&self.log) {
            let _ = log.seek(SeekFrom::Start(disk::size(&self.log).saturating_sub(SAID))).and_then(|_| log.read_to_end(&mut end));
        }
        String::from_utf8_lossy(&end).into_owned()
    }

    pub fn refused(&self) -> Option<changelogs::Found> {
        changelogs::find(&self.dir, self.said().rsplit(['\r', '\n']).find_map(refused_number)?)
    }

    fn config(&self) -> PathBuf {
        beside(&self.dir, ".cfg")
    }
}

pub struct Master<'a> {
    programs: &'a Programs,
    /// What it says of its version.
    pub told: String,
    /// Whether its command `restore` works; else a start with `-a` does it.
    restores: bool,
}

impl<'a> Master<'a> {
    pub fn here(programs: &'a Programs) -> Result<Self> {
        let said = if programs.has("mfsmaster") { programs.ask("mfsmaster", &["-v"]).unwrap_or_else(|said| said) } else { String::new() };
        let told = said.lines().next().unwrap_or("not installed").to_owned();
        let digits =
            told.split_once("version:").and_then(|(_, rest)| rest.trim_start().split(|c: char| c != '.' && !c.is_ascii_digit()).next());
        let version = digits.and_then(version_of_package).ok_or_else(|| format!("mfsmaster does not report its version here ({told})"))?;
        Ok(Self { programs, told, restores: version >= RESTORE_COMMAND })
    }

    /// Gives mfsmaster's exit status, as a shell tells it.
    ///
    /// # Errors
    /// Why it could not be tried.
    pub fn restore(&self, scratch: &Scratch, seconds: u64) -> Result<i32> {
        self.programs.give_way();
        self.configure(scratch)?;
        let emergency = self.programs.emergency_files(&scratch.user);
        system::hide(&emergency).map_err(|why| format!("{why}; mfsmaster would load it: move it away first"))?;
        self.programs.give(&scratch.dir, &format!("{}:{}", scratch.user, scratch.group))?;
        changelogs::correct(&scratch.dir, &self.told)?;
        changelogs::past_zero(&scratch.dir)?;
        disk::remove(&scratch.left_out())?;
        let began = Instant::now();
        loop {
            let left = seconds.saturating_sub(began.elapsed().as_secs());
            let status = if left == 0 { return Ok(TOO_LONG) } else { self.once(scratch, left)? };
            let Some(refused) = (status != 0).then(|| scratch.refused()).flatten() else { return Ok(status) };
            if !changelogs::leave_out(&scratch.dir, &refused, &scratch.left_out())? {
                return Ok(status);
            }
        }
    }

    /// The configuration is its own, so that a master that runs here is not touched: `mfsmaster restore` ends the master of the `DATA_PATH` it is
    /// given.
    ///
    /// `mfsmaster -a` serves once it has loaded everything, and would change what it loaded. `MATOML_LISTEN_PORT` names no port: that module comes
    /// after the metadata (init.h), its failure ends the master, and on its way out it stores what it has (metadata.c, `meta_term`).
    fn configure(&self, scratch: &Scratch) -> Result<()> {
        let Scratch { dir, user, group, .. } = scratch;
        let exports = beside(dir, ".exports");
        let config = format!(
            "DATA_PATH = {}\nWORKING_USER = {user}\nWORKING_GROUP = {group}\nLOCK_MEMORY = 0\nNICE_LEVEL = 19\n\
             SYSLOG_IDENT = mfsmaster-restore\nEXPORTS_FILENAME = {}\nTOPOLOGY_FILENAME = /dev/null\n{}",
            dir.display(),
            exports.display(),
            if self.restores { "" } else { "MATOML_LISTEN_PORT = none\n" }
        );
        // One that serves wants a line; nobody is served.
        for (file, text) in [(exports, "127.0.0.1 / ro\n"), (scratch.config(), &config)] {
            fs::write(&file, text)
                .and_then(|()| fs::set_permissions(&file, Permissions::from_mode(0o644)))
                .of(&file, "cannot be written")?;
        }
        Ok(())
    }

    fn once(&self, scratch: &Scratch, seconds: u64) -> Result<i32> {
        let (flags, verb): (&[&str], _) = if self.restores { (&["-n"], "restore") } else { (&["-n", "-f", "-a"], "start") };
        let status = self.run(scratch, seconds, flags, verb).of(Path::new("mfsmaster"), "cannot be started")?;
        // 1 is the port's. One that was killed says nothing about the metadata.
        if self.restores || status > 1 {
            return Ok(status);
        }
        let said = scratch.said();
        let ended_by_port = said.lines().any(|line| line.split_once("can't resolve ").is_some_and(|(_, what)| what.contains(":none")));
        let stored =
            status == 1 && said.contains("metadata file has been loaded") && ended_by_port && scratch.dir.join("metadata.mfs").is_file();
        Ok(i32::from(!stored))
    }

    /// A master that serves here comes first. When memory is short this one goes, and alone, in a scope of its own: systemd stops a unit as a
    /// whole when the kernel kills one of its processes, and without a session manager this one's unit would be sshd's. `timeout` ends it also
    /// when this process is gone.
    fn run(&self, scratch: &Scratch, seconds: u64, flags: &[&str], verb: &str) -> io::Result<i32> {
        let scoped = system::is_root() && Path::new("/run/systemd/system").is_dir() && self.programs.has("systemd-run");
        let mut command = self.programs.command(if scoped { "systemd-run" } else { "timeout" });
        if scoped {
            command.args(["--quiet", "--scope", "--", "timeout"]);
        }
        command.args(["-k", "10", &seconds.to_string(), "mfsmaster"]).args(flags).arg("-c").arg(scratch.config()).arg(verb);
        let log = File::create(&scratch.log)?;
        command.current_dir(&scratch.dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
        // It inherits the score.
        let own = disk::text(Path::new(OOM_SCORE));
        let _ = fs::write(OOM_SCORE, "1000");
        let child = command.spawn();
        let _ = fs::write(OOM_SCORE, own);
        let status = child?.wait()?;
        Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()))
    }
}

//! mfsmaster tries its configuration. What a running one cannot use it ignores when it reads its settings again; the next start, here or on the peer,
//! fails by it, or leaves out exports. So it is started with them by another name, on an empty file system and in a network of its own.
//! `tried` in the run directory: the uptime with `starts`, `fails` or `untried WHY`, then a line for all that it refuses.

mod said;

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use agent_status::TrialOutcome;
use nix::sched::{CloneFlags, unshare};
use rustix::process::{Pid, Signal, kill_process};

use self::said::{judge, served};
use crate::keep::codes::{TRIAL_CODES, write_codes};
use crate::look::{Look, Task};
use crate::machine::{self, config, uptime};
use crate::program::run;
use crate::settings::Settings;
use crate::{files, neighbours};

/// Twice what it takes, beside a mfsmaster that serves.
const KIB: u64 = 430_000;
const DAY: u64 = 86_400;
const PATIENCE: u64 = 120_000;
/// Only what concerns the process, and where its data are, differs from the node's own settings.
const OWN: [&str; 5] = ["DATA_PATH", "SYSLOG_IDENT", "NICE_LEVEL", "LOCK_MEMORY", "DISABLE_OOM_KILLER"];
/// Seconds between two looks at its files.
const EVERY: u64 = 5;

#[derive(Default)]
pub struct Trial {
    at: Option<u64>,
    look_at: u64,
    task: Task,
}

impl Trial {
    pub fn look(&mut self, at: &Look) {
        if self.due(at.settings, at.now, at.busy) {
            let settings = Arc::clone(at.settings);
            self.task.run(move || drop(tried(&settings, false)));
        }
    }

    /// Tried when something changed, and once a day. Who changes one file may change another: it gets a moment.
    fn due(&mut self, settings: &Settings, now: u64, busy: bool) -> bool {
        let due = self.at.get_or_insert(now + DAY);
        if now >= *due {
            self.at = self.at.filter(|_| busy);
            return !busy;
        }
        if now >= self.look_at {
            self.look_at = now + EVERY;
            if changed(settings).is_some() {
                *due = (*due).min(now + EVERY);
            } else if settings.run.join("untried").exists() {
                *due = (*due).min(now + 120);
            }
        }
        false
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|meta| meta.modified()).ok()
}

/// When the newest of settings, accounts, the directory of the program and the list of libraries changed, where that was since the last trial began.
fn changed(settings: &Settings) -> Option<SystemTime> {
    let began = modified(&settings.run.join("trial-began"));
    let etc = settings.master_cfg.parent().unwrap_or(Path::new("/etc/mfs"));
    let accounts = settings.passwd.parent().unwrap_or(Path::new("/etc"));
    let configurations = fs::read_dir(etc).into_iter().flatten().flatten().map(|entry| entry.path());
    let program = Path::new(&settings.master_bin).parent().map(Path::to_path_buf);
    let others = [etc.to_path_buf(), settings.passwd.clone(), accounts.join("group"), accounts.join("ld.so.cache")];
    let sources = configurations.filter(|path| path.extension().is_some_and(|end| end == "cfg")).chain(program).chain(others);
    let newest = sources.filter_map(|path| modified(&path)).max()?;
    began.is_none_or(|began| newest > began).then_some(newest)
}

/// What mfsmaster made of its configuration.
#[derive(Debug, PartialEq, Eq)]
pub struct Tried {
    pub end: TrialOutcome,
    pub refused: Vec<String>,
    /// The lines of [`TRIAL_CODES`] for the messages that this trial has added to `refused`.
    codes: Vec<String>,
}

/// One at a time; a person's waits for the one under way.
pub fn tried(settings: &Settings, waits: bool) -> Tried {
    let untried = |why: &str| Tried { end: TrialOutcome::NotRun(why.to_owned()), refused: Vec::new(), codes: Vec::new() };
    let Ok(lock) = File::create(settings.run.join("trial.lock")) else { return untried("nothing can be written to the run directory") };
    if !files::locks(&lock, Duration::from_millis(if waits { PATIENCE + 10_000 } else { 0 })) {
        return untried("another trial is under way");
    }
    let run = |name: &str| settings.run.join(name);
    end(settings);
    let same = run("tried").exists() && changed(settings).is_none();
    let _ = fs::write(run("trial-began"), "");
    // What was written while the clock was wrong would be new for ever.
    if let (Some(newest), Ok(began)) = (changed(settings), File::options().write(true).open(run("trial-began"))) {
        let _ = began.set_modified(newest);
    }
    let busy = || run("busy").exists();
    let kib = available(settings).unwrap_or(KIB);
    let mut found = if busy() {
        untried("a takeover is under way")
    } else if kib < KIB {
        untried(&format!("{kib} KiB of memory are available, a trial needs {KIB}"))
    } else {
        match make(settings) {
            Ok(()) => start(settings, &busy).map_or_else(|why| untried(&why), |ended| judge(settings, &text(&home(settings)), ended)),
            Err(_) => untried(&format!("nothing can be written to {}", settings.run.display())),
        }
    };
    end(settings);
    if busy() {
        // It gets its turn after that.
        let _ = files::remove(&run("trial-began"));
    }
    if matches!(found.end, TrialOutcome::NotRun(_)) {
        let _ = fs::write(run("untried"), "");
        // What is known of the same configuration still counts.
        if same {
            found.refused = refused(settings);
            return found;
        }
    } else {
        let _ = files::remove(&run("untried"));
    }
    let lines = std::iter::once(format!("{} {}", uptime() / 1000, found.end)).chain(found.refused.iter().cloned());
    let _ = files::put(&run("tried"), &lines.collect::<Vec<_>>().join("\n"));
    write_codes(settings, TRIAL_CODES, &found.codes);
    found
}

/// What the last trial found.
pub fn refused(settings: &Settings) -> Vec<String> {
    let text = fs::read_to_string(settings.run.join("tried")).unwrap_or_default();
    text.lines().skip(1).map(str::to_owned).collect()
}

fn available(settings: &Settings) -> Option<u64> {
    let text = fs::read_to_string(settings.proc.join("meminfo")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?.split_whitespace().next()?.parse().ok()
}

fn home(settings: &Settings) -> PathBuf {
    settings.run.join("trial")
}

/// Whoever works in its directory belongs to it.
fn processes(home: &Path) -> impl Iterator<Item = Pid> {
    let ours = move |process: &u32| fs::read_link(format!("/proc/{process}/cwd")).is_ok_and(|cwd| cwd.starts_with(home));
    machine::processes(Path::new("/proc")).into_iter().filter(ours).filter_map(|process| Pid::from_raw(process.cast_signed()))
}

/// Also one that somebody killed half-way.
fn end(settings: &Settings) {
    let home = home(settings);
    if home.exists() {
        for process in processes(&home) {
            let _ = kill_process(process, Signal::KILL);
        }
        let _ = fs::remove_dir_all(&home);
    }
}

/// Both the configuration and what mfsmaster says of it may have secrets.
fn private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// As mfsmaster would find it: this program alone knows only the file of hosts and the name servers.
pub fn resolved(name: &str) -> Option<String> {
    let said = run(Duration::from_secs(30), Command::new("getent").args(["ahostsv4", name])).ok()?;
    said.split_whitespace().next().map(str::to_owned)
}

fn make(settings: &Settings) -> io::Result<()> {
    let (home, cfg) = (home(settings), &settings.master_cfg);
    let data = home.join("data");
    fs::create_dir_all(&data)?;
    let own = |line: &&str| {
        let key = line.split('=').next().unwrap_or_default().trim();
        line.contains('=') && OWN.contains(&key)
    };
    let text = String::from_utf8_lossy(&fs::read(cfg).unwrap_or_default()).into_owned();
    let mut lines: Vec<String> = text.lines().filter(|line| !own(line)).map(str::to_owned).collect();
    lines.push(format!("DATA_PATH = {}", data.display()));
    lines.extend(["SYSLOG_IDENT = mfs-trial", "NICE_LEVEL = 19", "LOCK_MEMORY = 0", "DISABLE_OOM_KILLER = 0"].map(str::to_owned));
    for key in ["MATOML_LISTEN_HOST", "MATOCS_LISTEN_HOST", "MATOCL_LISTEN_HOST"] {
        // It asks no name server there. What does not resolve here either it gets as it is.
        let name = config::value(cfg, key).filter(|host| host.contains(|sign: char| sign.is_ascii_alphabetic()));
        lines.extend(name.and_then(|name| resolved(&name)).map(|address| format!("{key} = {address}")));
    }
    private(&home.join("cfg"))?.write_all((lines.join("\n") + "\n").as_bytes())?;
    fs::write(data.join("metadata.mfs"), "MFSM NEW")?;
    if let Ok((user, group, _)) = config::account(cfg, &settings.passwd) {
        for path in [data.join("metadata.mfs"), data] {
            let _ = std::os::unix::fs::chown(path, Some(user), Some(group));
        }
    }
    // Its user has to get there, whoever made the directory above.
    for dir in [&settings.run, &home] {
        let mode = fs::metadata(dir)?.permissions().mode();
        fs::set_permissions(dir, PermissionsExt::from_mode(mode | 0o111))?;
    }
    symlink(&settings.master_bin, home.join("mfs-trial"))
}

/// The exit status, where it ended before it served.
///
/// # Errors
/// Why it was not started.
fn start(settings: &Settings, busy: &dyn Fn() -> bool) -> Result<Option<i32>, String> {
    let home = home(settings);
    // Those that it would have as the active master.
    let next = settings.next_vip.as_deref().and_then(|next| next.split('/').next()).map(str::to_owned);
    let addresses: Vec<String> =
        neighbours::own().into_iter().chain([settings.address.clone(), settings.vip.clone()]).chain(next).collect();
    // Only that thread leaves the node's network, with all that it starts.
    let started = thread::scope(|scope| thread::Builder::new().spawn_scoped(scope, || start_apart(&home, &addresses)).ok()?.join().ok());
    let mut child = started.ok_or("it was killed: too little memory, or no time for it")??;
    // Where memory is short it is ended before all others. What is forked from here on inherits that.
    let ends_first = |process: i64| drop(fs::write(format!("/proc/{process}/oom_score_adj"), "1000\n"));
    ends_first(child.id().into());
    processes(&home).for_each(|process| ends_first(process.as_raw_nonzero().get().into()));
    let until = uptime() + PATIENCE;
    let ended = loop {
        match child.try_wait() {
            Ok(Some(status)) => break Some(status.code().unwrap_or(128 + status.signal().unwrap_or(9))),
            _ if uptime() >= until || busy() || served(&text(&home)) => break None,
            _ => thread::sleep(Duration::from_millis(100)),
        }
    };
    if ended.is_none() {
        let _ = child.kill();
        let _ = child.wait();
    }
    Ok(ended)
}

fn start_apart(home: &Path, addresses: &[String]) -> Result<Child, String> {
    let ip = |words: &[&str]| run(Duration::from_secs(30), Command::new("ip").args(words));
    let apart = unshare(CloneFlags::CLONE_NEWNET).map_err(|why| format!("unshare: {why}"));
    let apart = apart.and_then(|()| ip(&["link", "set", "lo", "up"]));
    apart.map_err(|why| format!("a network of its own is not possible here: {}", why.replace('\n', " ")))?;
    for address in addresses.iter().filter(|address| *address != "127.0.0.1") {
        let _ = ip(&["address", "add", address, "dev", "lo"]);
    }
    let spawn = || {
        let said = private(&home.join("said"))?;
        // It ends also where this program does not live to end it.
        let mut master = Command::new("timeout");
        master.args(["-s", "KILL", "120", "nice", "-n", "19", "./mfs-trial", "-c"]).arg(home.join("cfg")).args(["-f", "start"]);
        master.current_dir(home).stdin(Stdio::null()).stdout(said.try_clone()?).stderr(said).spawn()
    };
    spawn().map_err(|why| format!("it could not be started: {why}"))
}

fn text(home: &Path) -> String {
    String::from_utf8_lossy(&fs::read(home.join("said")).unwrap_or_default()).into_owned()
}

/// For a person, and for mfsctl: what to print, and the exit status. 3: there is no answer.
pub fn command(settings: &Settings) -> (String, u8) {
    let tried = tried(settings, true);
    match &tried.end {
        TrialOutcome::NotRun(why) => (format!("not tried: {why}"), 3),
        _ if tried.refused.is_empty() => ("mfsmaster would start with its configuration, and use all of it".to_owned(), 0),
        _ => (tried.refused.join("\n"), 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_tried_when_something_changes_and_once_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let (etc, began) = (dir.path().join("etc"), dir.path().join("trial-began"));
        fs::create_dir(&etc).unwrap();
        let text =
            format!("NODE=m1 PEER=m2 VIP=127.0.0.9 RUN={0} MASTER_CFG={1}/m.cfg PASSWD={1}/passwd", dir.path().display(), etc.display());
        let (settings, mut trial) = (Settings::parse(&text).unwrap(), Trial::default());
        let hence =
            |file: &Path, seconds| File::create(file).unwrap().set_modified(SystemTime::now() + Duration::from_secs(seconds)).unwrap();
        let mut first = |from: u64| (from..from + 2 * DAY).find(|now| trial.due(&settings, *now, false));
        assert_eq!(first(1000), Some(1005));
        hence(&began, 10);
        hence(&etc.join("m.cfg"), 20);
        assert_eq!(first(2000), Some(2005));
        hence(&began, 30);
        fs::write(dir.path().join("untried"), "").unwrap();
        assert_eq!(first(3000), Some(3120));
        fs::remove_file(dir.path().join("untried")).unwrap();
        assert_eq!(first(3121), Some(3121 + DAY));
    }
}

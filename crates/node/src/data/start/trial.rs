//! Tests mfsmaster's configuration with a trial start. The entry point is [`run_config_trial`].
//!
//! A running mfsmaster ignores settings that it cannot use when it reloads them. The next start,
//! here or on the peer, then fails or leaves out exports. So mfsmaster is started with these
//! settings under another name, on an empty file system and in its own network namespace.
//!
//! The result is in the file `tried` in the run directory: the uptime with `starts`, `fails` or
//! `untried WHY`, then one line for each problem. A second start in the same isolation tests group
//! commit, if that has not passed with the installed mfsmaster.

mod group_commit;
mod output;

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use agent_status::{GroupCommitState, TrialOutcome};
use moosefs::config::SettingLine;
use node_files::ha;
use rustix::process::{Pid, Signal, kill_process};

use self::output::{evaluate_trial_output, has_initialised};
use crate::data::preload;
use crate::host::disk_worker::DiskWorker;
use crate::host::files;
use crate::host::isolation::enter_isolated_network;
use crate::host::machine::{self, config, uptime_ms};
use crate::host::memory_protection::{oom_score_prefix, unprotect_child};
use crate::host::subprocess::run_with_timeout;
use crate::log_message;
use crate::settings::HaSettings;
use crate::state::state_files::codes::write_codes;
use crate::state::tick::{BackgroundTask, TickContext};
use crate::vip::neighbours;

/// The memory that must be available. It is twice what a trial takes, because it runs next to a
/// serving mfsmaster.
const REQUIRED_MEMORY_KIB: u64 = 430_000;
const TRIAL_INTERVAL_SECONDS: u64 = 86_400;
/// The time until a trial that could not run is repeated.
const RETRY_INTERVAL_SECONDS: u64 = 120;
const TRIAL_TIMEOUT_MS: u64 = 120_000;
/// How long further starts may search for the setting that has made a trial fail.
const SETTING_SEARCH_TIMEOUT_MS: u64 = 30_000;
/// The exit status of a process that got SIGKILL.
const KILLED_STATUS: i32 = 137;
/// The only settings that differ from the node's own. They concern the process and the location of
/// its data.
const OVERRIDDEN_KEYS: [&str; 5] =
    ["DATA_PATH", "SYSLOG_IDENT", "NICE_LEVEL", "LOCK_MEMORY", "DISABLE_OOM_KILLER"];
/// The time between two checks whether the configuration has changed.
const CHANGE_CHECK_INTERVAL_SECONDS: u64 = 5;

static CONFIGURATION_READER: DiskWorker = DiskWorker::new();

/// Starts a trial of mfsmaster's configuration after each change, and once a day.
#[derive(Default)]
pub struct ConfigTrialScheduler {
    next_trial_at: Option<u64>,
    next_check_at: u64,
    task: BackgroundTask,
}

impl ConfigTrialScheduler {
    /// Starts a trial in the background if one is due.
    pub fn on_tick(&mut self, tick: &TickContext) {
        if self.poll_due(tick.settings, tick.now, tick.busy) {
            let settings = Arc::clone(tick.settings);
            self.task.spawn_if_idle(move || drop(run_config_trial(&settings, false)));
        }
    }

    /// Updates the schedule, and returns whether a trial should start now. None starts while the
    /// node is `busy`.
    ///
    /// A trial is due once a day, two minutes after one that could not run, and a few seconds after
    /// a change. That delay leaves time for changes to further files.
    fn poll_due(&mut self, settings: &Arc<HaSettings>, now: u64, busy: bool) -> bool {
        let due = self.next_trial_at.get_or_insert(now + TRIAL_INTERVAL_SECONDS);
        if now >= *due {
            if !busy {
                self.next_trial_at = None;
            }
            return !busy;
        }
        if now >= self.next_check_at {
            self.next_check_at = now + CHANGE_CHECK_INTERVAL_SECONDS;
            let shared_settings = Arc::clone(settings);
            if let Some(delay) = CONFIGURATION_READER
                .run(move || seconds_until_needed_trial(&shared_settings))
                .flatten()
            {
                *due = (*due).min(now + delay);
            }
        }
        false
    }
}

/// Returns how soon a trial should start, or `None` if the last results still hold.
fn seconds_until_needed_trial(settings: &HaSettings) -> Option<u64> {
    if newest_change_since_last_trial(settings).is_some() {
        return Some(CHANGE_CHECK_INTERVAL_SECONDS);
    }

    let is_group_commit_untested = preload::check_usable(settings)
        .is_err_and(|obstacle| obstacle.state == GroupCommitState::Untested);
    (is_group_commit_untested || settings.path_of(ha::TRIAL_PENDING).exists())
        .then_some(RETRY_INTERVAL_SECONDS)
}

/// Returns the modification time of `path`, or `None` if it cannot be read.
fn modification_time(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|meta| meta.modified()).ok()
}

/// Returns the time of the newest change to mfsmaster's configuration, the accounts, the directory
/// of its executable or the library cache. Returns `None` if nothing has changed since the last
/// trial began.
fn newest_change_since_last_trial(settings: &HaSettings) -> Option<SystemTime> {
    let began = modification_time(&settings.path_of(ha::TRIAL_BEGAN));
    let etc = settings.master_cfg.parent().unwrap_or(Path::new("/etc/mfs"));
    let accounts = settings.passwd.parent().unwrap_or(Path::new("/etc"));
    let configurations =
        fs::read_dir(etc).into_iter().flatten().flatten().map(|entry| entry.path());
    let program = Path::new(&settings.master_bin).parent().map(Path::to_path_buf);
    let others = [
        etc.to_path_buf(),
        settings.passwd.clone(),
        accounts.join("group"),
        accounts.join("ld.so.cache"),
    ];

    let sources = configurations
        .filter(|path| path.extension().is_some_and(|end| end == "cfg"))
        .chain(program)
        .chain(others);
    let newest = sources.filter_map(|path| modification_time(&path)).max()?;
    began.is_none_or(|began| newest > began).then_some(newest)
}

/// The result of a trial of mfsmaster's configuration.
#[derive(Debug, PartialEq, Eq)]
pub struct ConfigTrialResult {
    pub verdict: TrialOutcome,
    /// One message for each thing that mfsmaster refused.
    pub problems: Vec<String>,
    /// The lines of `tried.codes` for the messages that this trial has added to `refused`.
    codes: Vec<String>,
}

/// Starts mfsmaster in isolation with its current configuration, and records and returns the
/// result.
///
/// Only one trial runs at a time. With `wait_for_lock`, as for an operator, it waits for a running
/// one. The verdict is `untried` during a failover, or if memory is short.
pub fn run_config_trial(settings: &HaSettings, wait_for_lock: bool) -> ConfigTrialResult {
    let untried = |reason: &str| ConfigTrialResult {
        verdict: TrialOutcome::NotRun(reason.to_owned()),
        problems: Vec::new(),
        codes: Vec::new(),
    };
    let _lock = match lock_trial(settings, wait_for_lock) {
        Ok(lock) => lock,
        Err(reason) => return untried(reason),
    };

    let is_unchanged = settings.path_of(ha::TRIAL_RESULT).exists()
        && newest_change_since_last_trial(settings).is_none();
    let _ = fs::write(settings.path_of(ha::TRIAL_BEGAN), "");
    // A file that was written while the clock was wrong would otherwise count as changed forever.
    if let (Some(newest), Ok(began)) = (
        newest_change_since_last_trial(settings),
        File::options().write(true).open(settings.path_of(ha::TRIAL_BEGAN)),
    ) {
        let _ = began.set_modified(newest);
    }

    let mut result = test_configuration(settings).unwrap_or_else(|reason| untried(&reason));
    clean_up_trial(settings);
    if result.verdict == TrialOutcome::Starts
        && let Err(reason) = group_commit::test_if_needed(settings)
    {
        log_message(&format!("group commit could not be tested: {reason}"));
    }

    if is_failover_running(settings) {
        // Repeat the trial after the failover.
        let _ = files::remove_if_exists(&settings.path_of(ha::TRIAL_BEGAN));
    }
    if matches!(result.verdict, TrialOutcome::NotRun(_)) {
        let _ = fs::write(settings.path_of(ha::TRIAL_PENDING), "");
        // The earlier result for the same configuration remains valid.
        if is_unchanged {
            result.problems = read_last_trial_problems(settings);
            return result;
        }
    } else {
        let _ = files::remove_if_exists(&settings.path_of(ha::TRIAL_PENDING));
    }
    let lines = std::iter::once(format!("{} {}", uptime_ms() / 1000, result.verdict))
        .chain(result.problems.iter().cloned());
    let _ = files::write_atomically(
        &settings.path_of(ha::TRIAL_RESULT),
        &lines.collect::<Vec<_>>().join("\n"),
    );
    write_codes(settings, ha::TRIAL_CODES, &result.codes);
    result
}

/// Takes the lock that allows one trial at a time, and removes the remains of an earlier trial.
fn lock_trial(settings: &HaSettings, wait_for_lock: bool) -> Result<File, &'static str> {
    let lock = File::create(settings.path_of(ha::TRIAL_LOCK))
        .map_err(|_| "nothing can be written to the run directory")?;
    if !files::try_lock_within(
        &lock,
        Duration::from_millis(if wait_for_lock { TRIAL_TIMEOUT_MS + 10_000 } else { 0 }),
    ) {
        return Err("another trial is under way");
    }

    clean_up_trial(settings);
    Ok(lock)
}

fn is_failover_running(settings: &HaSettings) -> bool {
    settings.path_of(ha::BUSY).exists()
}

/// Fails during a failover, or if memory is short.
fn check_trial_possible(settings: &HaSettings) -> Result<(), String> {
    if is_failover_running(settings) {
        return Err("a failover is under way".to_owned());
    }

    match available_memory_kib(settings) {
        Some(kib) if kib < REQUIRED_MEMORY_KIB => {
            Err(format!("{kib} KiB of memory are available, a trial needs {REQUIRED_MEMORY_KIB}"))
        }
        _ => Ok(()),
    }
}

/// Starts mfsmaster with the node's configuration and evaluates its output. The error says why that
/// was not possible.
fn test_configuration(settings: &HaSettings) -> Result<ConfigTrialResult, String> {
    let config_text = render_trial_config(settings);
    let (output, exit_status) = start_with_config(settings, &config_text)?;

    let find_cause = || find_refused_setting(settings, &config_text);
    Ok(evaluate_trial_output(settings, &output, exit_status, find_cause))
}

/// Runs the trial's mfsmaster once with `config_text`. Returns its output, and its exit status if
/// it exited by itself.
fn start_with_config(
    settings: &HaSettings,
    config_text: &str,
) -> Result<(String, Option<i32>), String> {
    check_trial_possible(settings)?;
    clean_up_trial(settings);
    prepare_trial_directory(settings, config_text)
        .map_err(|_| format!("nothing can be written to {}", settings.run_dir.display()))?;

    let exit_status = run_trial_master(settings, &[], || ())?;
    Ok((read_trial_output(&trial_directory(settings)), exit_status))
}

/// Returns the name of a setting in `config_text` without which mfsmaster starts. Its own messages
/// rarely name the setting.
fn find_refused_setting(settings: &HaSettings, config_text: &str) -> Option<String> {
    let deadline = uptime_ms() + SETTING_SEARCH_TIMEOUT_MS;
    let lines = Vec::from_iter(config_text.split_inclusive('\n'));

    for (index, line) in lines.iter().enumerate().rev() {
        let Some(setting) = SettingLine::parse(line) else { continue };
        if uptime_ms() >= deadline {
            break;
        }

        let other_lines = [&lines[..index], &lines[index + 1..]].concat().concat();
        let (output, _) = start_with_config(settings, &other_lines).ok()?;
        if has_initialised(&output) {
            return Some(setting.key.to_owned());
        }
    }
    None
}

/// Returns the problems that the last recorded trial found in mfsmaster's configuration.
pub fn read_last_trial_problems(settings: &HaSettings) -> Vec<String> {
    let text = fs::read_to_string(settings.path_of(ha::TRIAL_RESULT)).unwrap_or_default();
    text.lines().skip(1).map(str::to_owned).collect()
}

/// Returns `MemAvailable` from `/proc/meminfo`.
fn available_memory_kib(settings: &HaSettings) -> Option<u64> {
    let text = fs::read_to_string(settings.proc.join("meminfo")).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix("MemAvailable:"))?
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

/// Returns the directory that holds the configuration, the data and the output of a trial.
fn trial_directory(settings: &HaSettings) -> PathBuf {
    settings.path_of(ha::TRIAL_DIRECTORY)
}

/// Returns the processes that belong to a trial, which are those whose working directory is in
/// `trial_dir`.
fn find_trial_processes(trial_dir: &Path) -> impl Iterator<Item = Pid> {
    let is_in_trial = move |process: &u32| {
        fs::read_link(format!("/proc/{process}/cwd")).is_ok_and(|cwd| cwd.starts_with(trial_dir))
    };
    machine::list_pids(Path::new("/proc"))
        .into_iter()
        .filter(is_in_trial)
        .filter_map(|process| Pid::from_raw(process.cast_signed()))
}

/// Kills the processes of a trial and removes its directory. This also clears the remains of a
/// trial that was killed halfway.
fn clean_up_trial(settings: &HaSettings) {
    let trial_dir = trial_directory(settings);
    if trial_dir.exists() {
        for process in find_trial_processes(&trial_dir) {
            let _ = kill_process(process, Signal::KILL);
        }
        let _ = fs::remove_dir_all(&trial_dir);
    }
}

/// Creates a new file that only its owner can read. Both the configuration and mfsmaster's output
/// about it may contain secrets.
fn create_private_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o600).open(path)
}

/// Resolves a host name to an IPv4 address with `getent`, as mfsmaster would resolve it. This
/// static program itself knows only the hosts file and DNS.
pub fn resolve_ipv4_address(name: &str) -> Option<String> {
    let output =
        run_with_timeout(Duration::from_secs(30), Command::new("getent").args(["ahostsv4", name]))
            .ok()?;
    output.split_whitespace().next().map(str::to_owned)
}

/// Returns mfsmaster's configuration without the [`OVERRIDDEN_KEYS`], and with addresses in place
/// of the names at which it listens.
pub fn render_trial_config(settings: &HaSettings) -> String {
    let cfg = &settings.master_cfg;
    let is_overridden = |line: &&str| {
        SettingLine::parse(line).is_some_and(|setting| OVERRIDDEN_KEYS.contains(&setting.key))
    };
    let text = String::from_utf8_lossy(&fs::read(cfg).unwrap_or_default()).into_owned();
    let mut lines: Vec<String> =
        text.lines().filter(|line| !is_overridden(line)).map(str::to_owned).collect();
    for key in ["MATOML_LISTEN_HOST", "MATOCS_LISTEN_HOST", "MATOCL_LISTEN_HOST"] {
        // No name server is reachable in the trial's network. A name that does not resolve here
        // either is passed on unchanged.
        let name = config::read_config_value(cfg, key)
            .filter(|host| host.contains(|character: char| character.is_ascii_alphabetic()));
        lines.extend(
            name.and_then(|name| resolve_ipv4_address(&name))
                .map(|address| format!("{key} = {address}")),
        );
    }
    lines.join("\n") + "\n"
}

/// Returns the addresses that mfsmaster would have on the active master.
pub fn trial_addresses(settings: &HaSettings) -> Vec<String> {
    let next =
        settings.next_vip.as_deref().and_then(|next| next.split('/').next()).map(str::to_owned);
    neighbours::local_address_strings()
        .into_iter()
        .chain([settings.address.clone(), settings.vip.clone()])
        .chain(next)
        .collect()
}

/// Creates the directory of a trial, with the configuration `config_text`, an empty file system,
/// and a link to mfsmaster named `mfs-trial`.
fn prepare_trial_directory(settings: &HaSettings, config_text: &str) -> io::Result<()> {
    let trial_dir = trial_directory(settings);
    let cfg = &settings.master_cfg;
    let data = trial_dir.join("data");
    fs::create_dir_all(&data)?;

    let overrides = "SYSLOG_IDENT = mfs-trial\n\
                     NICE_LEVEL = 19\n\
                     LOCK_MEMORY = 0\n\
                     DISABLE_OOM_KILLER = 0\n";
    let text = format!("{config_text}DATA_PATH = {}\n{overrides}", data.display());
    create_private_file(&trial_dir.join("cfg"))?.write_all(text.as_bytes())?;
    fs::write(data.join("metadata.mfs"), "MFSM NEW")?;
    if let Ok((user, group, _)) = config::resolve_master_account(cfg, &settings.passwd) {
        for path in [data.join("metadata.mfs"), data] {
            let _ = std::os::unix::fs::chown(path, Some(user), Some(group));
        }
    }

    // mfsmaster's user must be able to reach the directory, regardless of who created its parent.
    for dir in [&settings.run_dir, &trial_dir] {
        let mode = fs::metadata(dir)?.permissions().mode();
        fs::set_permissions(dir, PermissionsExt::from_mode(mode | 0o111))?;
    }
    symlink(&settings.master_bin, trial_dir.join("mfs-trial"))
}

/// Runs the trial's mfsmaster behind `command_prefix`, until it has initialised, exits or times
/// out, or until a failover begins. Returns its exit status if it exited by itself, and `None` if
/// it was stopped.
///
/// `when_initialised` is called in the trial's network, while mfsmaster still runs.
///
/// # Errors
/// Why it was not started.
fn run_trial_master(
    settings: &HaSettings,
    command_prefix: &[String],
    when_initialised: impl FnOnce() + Send,
) -> Result<Option<i32>, String> {
    let addresses = trial_addresses(settings);
    let run = || {
        enter_isolated_network(&addresses)?;
        let child = spawn_trial_master(&trial_directory(settings), command_prefix)?;
        Ok(supervise_trial_master(settings, child, when_initialised))
    };

    // Only the new thread, with the processes that it starts, leaves the node's network namespace.
    let result =
        thread::scope(|scope| thread::Builder::new().spawn_scoped(scope, run).ok()?.join().ok());
    result.ok_or("it was killed: too little memory, or no time for it")?
}

/// Waits for the trial's mfsmaster as [`run_trial_master`] describes, and then kills it.
fn supervise_trial_master(
    settings: &HaSettings,
    mut child: Child,
    when_initialised: impl FnOnce(),
) -> Option<i32> {
    let trial_dir = trial_directory(settings);
    let deadline = uptime_ms() + TRIAL_TIMEOUT_MS;
    let exit_status = loop {
        match child.try_wait() {
            Ok(Some(status)) => {
                break Some(status.code().unwrap_or(128 + status.signal().unwrap_or(9)));
            }
            _ if uptime_ms() >= deadline || is_failover_running(settings) => break None,
            _ if has_initialised(&read_trial_output(&trial_dir)) => {
                when_initialised();
                break None;
            }
            _ => thread::sleep(Duration::from_millis(100)),
        }
    };

    if exit_status.is_none() {
        let _ = child.kill();
        let _ = child.wait();
    }
    exit_status
}

/// Starts the trial's mfsmaster at the lowest priority, and as the first victim if memory runs
/// short.
fn spawn_trial_master(trial_dir: &Path, command_prefix: &[String]) -> Result<Child, String> {
    let spawn = || {
        let output_file = create_private_file(&trial_dir.join("said"))?;
        // `timeout` ends it even if this program dies first.
        let mut master = Command::new("timeout");
        master.args(["-s", "KILL", "120"]).args(oom_score_prefix(1000));
        master.args(["nice", "-n", "19"]).args(command_prefix);
        master.args(["./mfs-trial", "-c"]).arg(trial_dir.join("cfg")).args(["-f", "start"]);
        master
            .current_dir(trial_dir)
            .stdin(Stdio::null())
            .stdout(output_file.try_clone()?)
            .stderr(output_file)
            .spawn()
    };
    spawn().inspect(unprotect_child).map_err(|reason| format!("it could not be started: {reason}"))
}

/// Returns what the trial's mfsmaster has printed so far.
fn read_trial_output(trial_dir: &Path) -> String {
    String::from_utf8_lossy(&fs::read(trial_dir.join("said")).unwrap_or_default()).into_owned()
}

/// Runs `mfs-ha trial` for an operator or mfsctl, and returns the text to print and the exit
/// status: 0 if mfsmaster accepts its whole configuration, 1 if it refuses something, and 3 if the
/// trial gave no answer.
pub fn run_trial_command(settings: &HaSettings) -> (String, u8) {
    let result = run_config_trial(settings, true);
    match &result.verdict {
        TrialOutcome::NotRun(reason) => (format!("not tried: {reason}"), 3),
        _ if result.problems.is_empty() => {
            ("mfsmaster would start with its configuration, and use all of it".to_owned(), 0)
        }
        _ => (result.problems.join("\n"), 1),
    }
}

/// Runs `mfs-ha trial group-commit`, and returns the text to print and the exit status: 0 if the
/// next mfsmaster will get the library, 1 if it will not, and 3 if the trial gave no answer.
pub fn run_group_commit_trial_command(settings: &HaSettings) -> (String, u8) {
    let tested = lock_trial(settings, true)
        .map_err(str::to_owned)
        .and_then(|_lock| group_commit::test_if_needed(settings));
    if let Err(reason) = tested {
        return (format!("not tried: {reason}"), 3);
    }

    match preload::check_usable(settings) {
        Ok(_) => ("group commit works with the installed mfsmaster".to_owned(), 0),
        Err(obstacle) => (format!("group commit is not used: {}", obstacle.reason), 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trial_is_due_after_a_change_and_once_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let etc = dir.path().join("etc");
        let began = dir.path().join("trial-began");
        fs::create_dir(&etc).unwrap();

        let text = format!(
            "NODE=m1 PEER=m2 VIP=127.0.0.9 RUN={0} MASTER_CFG={1}/m.cfg PASSWD={1}/passwd",
            dir.path().display(),
            etc.display()
        );
        let settings = Arc::new(HaSettings::parse(&text).unwrap());
        let mut trial = ConfigTrialScheduler::default();
        let touch_in_future = |file: &Path, seconds| {
            File::create(file)
                .unwrap()
                .set_modified(SystemTime::now() + Duration::from_secs(seconds))
                .unwrap()
        };

        let mut first_due = |from: u64| {
            (from..from + 2 * TRIAL_INTERVAL_SECONDS)
                .find(|now| trial.poll_due(&settings, *now, false))
        };
        assert_eq!(first_due(1000), Some(1005));

        touch_in_future(&began, 10);
        touch_in_future(&etc.join("m.cfg"), 20);
        assert_eq!(first_due(2000), Some(2005));
        touch_in_future(&began, 30);
        fs::write(dir.path().join("untried"), "").unwrap();
        assert_eq!(first_due(3000), Some(3120));

        fs::remove_file(dir.path().join("untried")).unwrap();
        assert_eq!(first_due(3121), Some(3121 + TRIAL_INTERVAL_SECONDS));
    }
}

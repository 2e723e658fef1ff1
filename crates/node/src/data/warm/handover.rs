//! The feeder's part of a promotion: it checks the warm process against the volume, completes it,
//! and releases it. The entry point is [`hand_over`].
//!
//! mfsmaster's unit connects to the feeder's socket, and sends a line with the version that a cold
//! start would reach. The feeder answers with one [`HandoverReply`].

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use moosefs::metadata::MetadataSummary;
use moosefs::protocol::ReleaseVersion;
use node_files::ha;
use rustix::process::{Pid, setpriority_process};

use super::history::AppliedHistory;
use super::process::WarmProcess;
use super::requirements;
use crate::data::metadata::changes::{self, ChangeSequence, for_each_change_from};
use crate::data::metadata::{self, base, corrections, sessions};
use crate::data::start::apply_oom_setting;
use crate::host::files;
use crate::host::machine::{self, config};
use crate::settings::HaSettings;

/// The most bytes of changes that are read from the volume before the warm process must take them.
const MAX_BACKLOG_BYTES: usize = 1 << 20;
/// How long the feeder waits for the request on a new connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// mfsmaster's default for `NICE_LEVEL`.
const DEFAULT_NICE_LEVEL: i32 = -19;

type HandoverResult<T> = Result<T, Box<dyn std::error::Error>>;

/// The feeder's answer to a request for the warm process.
#[derive(Debug, PartialEq, Eq)]
pub enum HandoverReply {
    /// The process was released at this metadata version, and begins to serve.
    Released(u64),
    /// The process was not used, for this reason.
    Refused(String),
}

impl HandoverReply {
    pub fn to_line(&self) -> String {
        match self {
            Self::Released(version) => format!("released {version}\n"),
            Self::Refused(reason) => format!("refused {}\n", files::to_single_line(reason)),
        }
    }

    /// Parses a line. Anything unexpected counts as a refusal.
    pub fn parse(line: &str) -> Self {
        let version = line
            .strip_prefix("released ")
            .and_then(|version| version.strip_suffix('\n')?.parse().ok());
        if let Some(version) = version {
            return Self::Released(version);
        }

        let reason = line.strip_prefix("refused ").unwrap_or("the feeder has died");
        Self::Refused(reason.trim().to_owned())
    }
}

/// Returns the path of the socket on which the feeder listens while the standby is warm.
pub fn socket_path(settings: &HaSettings) -> PathBuf {
    settings.path_of(ha::WARM_SOCKET)
}

/// Returns the pid of the process at the other end of `connection`.
pub fn peer_pid(connection: &UnixStream) -> io::Result<u32> {
    let credentials = rustix::net::sockopt::socket_peercred(connection)?;
    Ok(credentials.pid.as_raw_nonzero().get().cast_unsigned())
}

/// Returns the path from which the warm process reads its configuration, at its start and at each
/// reload.
pub fn warm_config_path(settings: &HaSettings) -> PathBuf {
    settings.path_of(ha::WARM_MASTER_CFG)
}

/// A warm process with everything that identifies its metadata.
pub struct WarmMaster {
    pub process: WarmProcess,
    pub history: AppliedHistory,
    pub file_system_id: Option<u64>,
    pub release: ReleaseVersion,
}

impl WarmMaster {
    /// Queues a change that was added to the history.
    pub fn feed(&mut self, text: &[u8]) {
        let corrected = corrections::correct_silent_misreading(text, self.release);
        self.process.queue_change(corrected.as_ref().map_or(text, String::as_bytes));
    }
}

/// Returns whether a warm process of `release` would drop its sessions at once, because its grace
/// period for clients passes while it waits.
pub fn needs_session_grace(release: ReleaseVersion) -> bool {
    release.major < 4
}

/// Serves the request on `connection`. Returns the version at which the process was released, or
/// else why it must be killed.
pub fn hand_over(
    settings: &HaSettings,
    warm: &mut WarmMaster,
    connection: &UnixStream,
) -> HandoverResult<u64> {
    connection.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let mut request = String::new();
    BufReader::new(connection).read_line(&mut request)?;
    let target_version: u64 = request.trim().parse()?;
    let requester = peer_pid(connection)?;

    check_same_account(settings, warm.process.pid())?;
    let newest_base = check_same_file_system(settings, warm)?;

    apply_changes_from_volume(settings, warm, target_version)?;
    if needs_session_grace(warm.release) {
        grant_session_grace(settings, warm, &newest_base)?;
    }
    while !warm.process.poll_applied()? {}

    requirements::check_no_master_listens(settings).map_err(|reason| reason.text)?;
    move_into_unit(settings, warm.process.pid(), requester)?;
    link_regular_config(settings)?;
    warm.process.release(&settings.data_path)?;
    Ok(warm.history.next_id())
}

/// Fails unless the process runs with the user and group IDs that a cold start would have now. The
/// start check has given the files on the volume to those IDs, and an mfsmaster that cannot open
/// its changelog still acknowledges every change.
fn check_same_account(settings: &HaSettings, pid: u32) -> HandoverResult<()> {
    let (user, group, _) = config::resolve_master_account(&settings.master_cfg, &settings.passwd)?;
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;

    // The last of the four IDs decides on file access.
    let id_of = |key: &str| {
        let ids = status.lines().find_map(|line| line.strip_prefix(key))?;
        ids.split_whitespace().last()?.parse().ok()
    };
    let is_same_account = id_of("Uid:") == Some(user) && id_of("Gid:") == Some(group);
    if !is_same_account {
        return Err(
            format!("mfsmaster's account has changed to {user}:{group} since the load").into()
        );
    }
    Ok(())
}

/// Fails if the volume has another file system, or if a start has corrected changes that the warm
/// process has already applied. Returns the name of the newest metadata file.
fn check_same_file_system(settings: &HaSettings, warm: &WarmMaster) -> HandoverResult<String> {
    let (newest, _) = base::try_find_newest_base(&settings.data_path, None)?;
    let newest = newest.ok_or("the volume has no metadata")?;
    let newest_file = File::open(settings.data_path.join(&newest.name))?;
    let volume_id = MetadataSummary::read(newest_file)?.file_system_id();
    if volume_id != warm.file_system_id {
        return Err("the volume has another file system".into());
    }

    // A correction that preceded the download was made at a lower version, and the warm process has
    // the corrected changes.
    let corrected_at = files::read_optional(&settings.path_of(ha::LAST_CORRECTION))?;
    let has_all_corrections = corrected_at.is_none_or(|version| {
        version.trim().parse().is_ok_and(|version: u64| version < warm.history.next_id())
    });
    if !has_all_corrections {
        return Err("the changelogs on the volume were corrected".into());
    }
    Ok(newest.name)
}

/// Compares the last applied changes with the changelogs on the volume, and feeds all later ones.
/// Fails unless they lead to `target_version`.
fn apply_changes_from_volume(
    settings: &HaSettings,
    warm: &mut WarmMaster,
    target_version: u64,
) -> HandoverResult<()> {
    let first_id = warm.history.changes.begin_comparison();
    let mut needed = Vec::new();
    for log in changes::try_list_changelogs(&settings.data_path)? {
        let reaches_back = changes::first_change_id(&log.path).is_some_and(|id| id <= first_id);
        needed.push(log.path);
        if reaches_back {
            break;
        }
    }

    for path in needed.iter().rev() {
        let mut changelog = File::open(path)?;
        for_each_change_from(&mut changelog, first_id, |line, text| -> HandoverResult<()> {
            let is_new = warm.history.follow_volume(line, text)?;
            if is_new {
                warm.feed(text);
            }
            while warm.process.backlog() > MAX_BACKLOG_BYTES {
                warm.process.send_some()?;
            }
            Ok(())
        })?;
    }
    Ok(warm.history.changes.finish_comparison(target_version)?)
}

/// Gives each session the time to reconnect that a cold start would give it, by changes that set
/// its disconnection time. They are written to the volume first, like all changes.
fn grant_session_grace(
    settings: &HaSettings,
    warm: &mut WarmMaster,
    newest_base: &str,
) -> HandoverResult<()> {
    let configured = config::read_config_value(&settings.master_cfg, "SESSION_SUSTAIN_TIME");
    let sustain = sessions::parse_sustain_time(configured.as_deref());
    let now = jiff::Timestamp::now().as_second().cast_unsigned();
    let earliest = (now + sessions::RECONNECT_GRACE).saturating_sub(sustain);

    let endangered = warm.history.sessions_disconnected_before(earliest);
    if endangered.is_empty() {
        return Ok(());
    }

    let mut new: Vec<(u64, String)> = endangered
        .iter()
        .map(|session| (earliest, format!("SESDISCONNECTED({session})")))
        .collect();
    // A restore compares histories by the time of their last change, so that time must stay.
    new.push((warm.history.last_time(), corrections::NO_OP_CHANGE.to_owned()));

    let mut sequence =
        ChangeSequence { next_id: warm.history.next_id(), changelog_numbers: Vec::new() };
    metadata::append_changes(&settings.data_path, newest_base, &mut sequence, &new)?;
    apply_changes_from_volume(settings, warm, sequence.next_id)
}

/// Makes the warm process and its children part of the unit of process `requester`, with the
/// priority and the OOM score that a cold start would have.
fn move_into_unit(settings: &HaSettings, pid: u32, requester: u32) -> HandoverResult<()> {
    let cgroups = fs::read_to_string(proc_file(requester, "cgroup"))?;
    let cgroup = cgroups
        .lines()
        .find_map(|line| line.strip_prefix("0::/"))
        .ok_or("mfsmaster's unit has no cgroup of version 2")?;
    let cgroup_procs = settings.sys.join("fs/cgroup").join(cgroup).join("cgroup.procs");

    let unit_oom_score = fs::read(proc_file(requester, "oom_score_adj"))?;
    let nice = config::read_config_value(&settings.master_cfg, "NICE_LEVEL")
        .and_then(|level| level.parse().ok())
        .unwrap_or(DEFAULT_NICE_LEVEL);

    for member in children_of(pid).chain([pid]) {
        fs::write(&cgroup_procs, format!("{member}\n"))?;
        // mfsmaster, too, runs on without these where the system does not permit them.
        let _ = fs::write(proc_file(member, "oom_score_adj"), &unit_oom_score);
        apply_oom_setting(&settings.master_cfg, member);
        let _ = setpriority_process(Pid::from_raw(member.cast_signed()), nice);
    }
    Ok(())
}

/// Makes the next reload of the warm process read the configuration that a cold start would have.
fn link_regular_config(settings: &HaSettings) -> HandoverResult<()> {
    // mfsmaster reloads its configuration as its own user.
    let mode = fs::metadata(&settings.run_dir)?.permissions().mode();
    fs::set_permissions(&settings.run_dir, PermissionsExt::from_mode(mode | 0o111))?;

    files::remove_if_exists(&warm_config_path(settings))?;
    Ok(symlink(&settings.master_cfg, warm_config_path(settings))?)
}

fn children_of(parent: u32) -> impl Iterator<Item = u32> {
    let parent_line = format!("\nPPid:\t{parent}\n");
    machine::list_pids("/proc".as_ref()).into_iter().filter(move |pid| {
        fs::read_to_string(proc_file(*pid, "status")).is_ok_and(|text| text.contains(&parent_line))
    })
}

fn proc_file(pid: u32, name: &str) -> PathBuf {
    PathBuf::from(format!("/proc/{pid}/{name}"))
}

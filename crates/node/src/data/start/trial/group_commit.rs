//! The part of the trial that tests group commit with the installed mfsmaster. The entry point is
//! [`test_if_needed`].
//!
//! A client creates directories. The library must have counted every line of the changelog, and the
//! reply must have caused a flush.

use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;

use group_commit::LIBRARY;
use group_commit::control::{CONTROL_FILE_VARIABLE, ControlField};
use moosefs::protocol::files::{FileSystemSession, FilesError, SessionKind};
use node_files::ha;

use crate::data::preload::control_file::ControlFile;
use crate::data::preload::verdict::{self, TrialError, TrialVerdict};
use crate::data::preload::{self, imports};
use crate::data::start::release;
use crate::host::machine::config;
use crate::host::wait;
use crate::settings::HaSettings;

const CLIENT_PORT: u16 = 9421;
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
const DIRECTORY_COUNT: u64 = 32;
/// How long a step is repeated that may fail for a moment.
const RETRY_TIME: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether group commit is enabled, and has not passed a test since mfsmaster, the library
/// or the system's libraries changed.
fn needs_test(settings: &HaSettings) -> bool {
    let libraries_changed_at =
        super::modification_time(&settings.passwd.with_file_name("ld.so.cache"));
    let tested_at = super::modification_time(&settings.path_of(ha::GROUP_COMMIT_TESTED));

    preload::check_enabled(settings).is_ok()
        && (preload::check_usable(settings).is_err() || libraries_changed_at > tested_at)
}

/// Tests group commit if necessary, and stores the verdict. The caller must hold the lock of the
/// trial.
///
/// # Errors
/// Why there is no new verdict.
pub fn test_if_needed(settings: &HaSettings) -> Result<(), String> {
    if !needs_test(settings) {
        return Ok(());
    }
    let identity = verdict::read_identity(settings)
        .map_err(|error| format!("cannot read {}: {error}", settings.master_bin))?;

    let result = run_test(settings);
    super::clean_up_trial(settings);
    let verdict = match result {
        Ok(lacks_fsync) => TrialVerdict::Passed { lacks_fsync },
        Err(TrialError::Failed(reason)) => TrialVerdict::Failed(reason),
        Err(TrialError::NotRun(reason)) => return Err(reason),
    };

    verdict::store_verdict(settings, &identity, &verdict)
        .and_then(|()| fs::write(settings.path_of(ha::GROUP_COMMIT_TESTED), "\n"))
        .map_err(|error| format!("cannot write to {}: {error}", settings.var_dir.display()))
}

/// Checks the executable, installs the library, and runs mfsmaster with it. Returns whether this
/// mfsmaster lacks calls of `fsync`.
fn run_test(settings: &HaSettings) -> Result<bool, TrialError> {
    imports::check_imports(&fs::read(&settings.master_bin)?, imports::UNSAFE_IN_MASTER)
        .map_err(|problem| TrialError::Failed(format!("mfsmaster {problem}")))?;
    let release = release::query_release(&settings.master_bin)
        .ok_or("mfsmaster does not report its version")?;
    let lacks_fsync = release < release::FIRST_FLUSHING_RELEASE;

    preload::install_library(&settings.preload_library, LIBRARY).map_err(|error| {
        TrialError::Failed(format!("cannot write {}: {error}", settings.preload_library.display()))
    })?;
    super::check_trial_possible(settings)?;

    let directory = super::trial_directory(settings);
    let control_path = directory.join("control");
    prepare_directory(settings, &directory)?;
    let control = ControlFile::create(&control_path, lacks_fsync)?;
    control.allow_batching(true)?;

    let mut result = None;
    let prefix = preload::command_prefix(settings, &[(CONTROL_FILE_VARIABLE, &control_path)]);
    let exit_status = super::run_trial_master(settings, &prefix, || {
        result = Some(check_running_master(&control, &directory))
    })?;

    match (result, exit_status) {
        (Some(result), _) => result.map(|()| lacks_fsync),
        (None, None | Some(super::KILLED_STATUS)) => {
            Err(TrialError::NotRun("mfsmaster was killed, or did not start in time".to_owned()))
        }
        (None, Some(status)) => Err(TrialError::Failed(format!(
            "mfsmaster exits with status {status} when it is started with the library"
        ))),
    }
}

/// Creates the trial's directory with a minimal configuration, because the node's own exports may
/// refuse the client.
fn prepare_directory(settings: &HaSettings, directory: &Path) -> Result<(), TrialError> {
    let (user, group, _) = config::resolve_master_account(&settings.master_cfg, &settings.passwd)?;
    let exports = directory.join("exports");
    let config_text = format!(
        "WORKING_USER = #{user}\n\
         WORKING_GROUP = #{group}\n\
         CHANGELOG_SAVE_MODE = 2\n\
         MATOCL_LISTEN_PORT = {CLIENT_PORT}\n\
         EXPORTS_FILENAME = {}\n",
        exports.display()
    );

    super::prepare_trial_directory(settings, &config_text)?;
    fs::write(&exports, "* / rw,maproot=0:0\n")?;
    Ok(std::os::unix::fs::chown(exports, Some(user), Some(group))?)
}

/// Makes changes as a client of the trial's mfsmaster, and compares them with what the library has
/// seen.
fn check_running_master(control: &ControlFile, directory: &Path) -> Result<(), TrialError> {
    let failed = |reason: &str| Err(TrialError::Failed(reason.to_owned()));

    // Older releases refuse clients in their first seconds.
    let mut session = retry(open_session)?;
    let Some(pid) = control.attached_pid() else { return failed(preload::NOT_LOADED_REASON) };
    let flushes_before = control.read(ControlField::FlushesBeforeSend)?;
    create_directories(&mut session)?;

    // A timer of mfsmaster may be writing a line right now.
    retry(|| {
        let lines =
            fs::read_to_string(directory.join("data/changelog.0.mfs"))?.lines().count() as u64;
        let has_seen_all = control.counters()?.changes >= lines.max(DIRECTORY_COUNT);
        if has_seen_all {
            Ok(())
        } else {
            failed("mfsmaster writes its changelog in a way that the library does not see")
        }
    })?;
    if control.read(ControlField::FlushesBeforeSend)? == flushes_before {
        return failed("mfsmaster replies in a way that the library does not see");
    }
    if fs::read_dir(format!("/proc/{pid}/task"))?.count() > 1 {
        return failed("mfsmaster has more than one thread");
    }
    Ok(())
}

fn open_session() -> Result<FileSystemSession<'static>, TrialError> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, CLIENT_PORT))?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    Ok(FileSystemSession::open(stream, SessionKind::Root, "trial", None)?)
}

/// Creates [`DIRECTORY_COUNT`] directories with pipelined requests.
fn create_directories(session: &mut FileSystemSession) -> Result<(), FilesError> {
    let root = session.lookup_path(b"/")?;
    let names: Vec<String> = (0..DIRECTORY_COUNT).map(|number| number.to_string()).collect();
    let directories: Vec<_> =
        names.iter().map(|name| (root.inode, name.as_bytes(), root.attr)).collect();

    session.create_directories(&directories).map(drop)
}

/// Repeats `attempt` until it succeeds, for at most [`RETRY_TIME`].
fn retry<T>(attempt: impl Fn() -> Result<T, TrialError>) -> Result<T, TrialError> {
    wait::retry(RETRY_TIME, RETRY_INTERVAL, Result::is_ok, attempt)
}

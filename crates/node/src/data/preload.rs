//! Starts mfsmaster with the library for group commit, where that is allowed. The entry point is
//! [`prepare_start`].
//!
//! `docs/develop/group-commit.md` describes the design. The trial is in `start::trial`, and the
//! agent's part in `monitors::group_commit`.

pub mod control_file;
pub mod imports;
pub mod verdict;

use std::ffi::CStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_status::GroupCommitState;
use group_commit::LIBRARY;
use group_commit::control::{CONTROL_FILE_VARIABLE, MOUNTS_DIRECTORY_VARIABLE};
use node_files::ha;

use self::control_file::ControlFile;
use self::verdict::TrialVerdict;
use crate::data::rewind;
use crate::host::alert::{AlertSeverity, raise_alert};
use crate::host::files;
use crate::host::machine::config;
use crate::log_message;
use crate::settings::HaSettings;

/// The explanation for an mfsmaster that was started with the library, but does not use it.
pub const NOT_LOADED_REASON: &str = "mfsmaster has not loaded the library: a noexec mount or a \
                                     security policy may prevent that";

/// How an mfsmaster is started. Each kind has its own files, because a cold start may overlap with
/// a warm process.
#[derive(Clone, Copy)]
pub enum StartKind {
    Cold,
    Warm,
}

impl StartKind {
    pub const ALL: [Self; 2] = [Self::Cold, Self::Warm];

    /// Returns the path of the control file.
    pub fn control_path(self, settings: &HaSettings) -> PathBuf {
        settings.path_of(match self {
            Self::Cold => ha::COLD_CONTROL,
            Self::Warm => ha::WARM_CONTROL,
        })
    }

    /// Returns the path of the file with `PID REASON`, which explains why that process may lack the
    /// library despite a passed trial.
    fn note_path(self, settings: &HaSettings) -> PathBuf {
        settings.path_of(match self {
            Self::Cold => ha::COLD_PRELOAD_NOTE,
            Self::Warm => ha::WARM_PRELOAD_NOTE,
        })
    }
}

/// Why mfsmaster does not get the library.
pub struct PreloadObstacle {
    pub state: GroupCommitState,
    pub reason: String,
}

/// Fails if the operator's settings rule group commit out.
pub fn check_enabled(settings: &HaSettings) -> Result<(), PreloadObstacle> {
    let disabled = |reason: &str| {
        Err(PreloadObstacle { state: GroupCommitState::Disabled, reason: reason.to_owned() })
    };
    if !settings.group_commit {
        return disabled("ha.group_commit is no");
    }
    if config::read_config_value(&settings.master_cfg, "CHANGELOG_SAVE_MODE").as_deref()
        != Some("2")
    {
        return disabled("CHANGELOG_SAVE_MODE is not 2");
    }
    Ok(())
}

/// Fails unless the next mfsmaster may get the library. Returns whether that mfsmaster lacks calls
/// of `fsync`.
pub fn check_usable(settings: &HaSettings) -> Result<bool, PreloadObstacle> {
    check_enabled(settings)?;

    match verdict::read_verdict(settings) {
        Some(TrialVerdict::Passed { lacks_fsync })
            if is_installed(&settings.preload_library, LIBRARY) =>
        {
            Ok(lacks_fsync)
        }
        Some(TrialVerdict::Failed(reason)) => {
            Err(PreloadObstacle { state: GroupCommitState::Unsupported, reason })
        }
        _ => Err(PreloadObstacle {
            state: GroupCommitState::Untested,
            reason: "it has not been tested with the installed mfsmaster yet".to_owned(),
        }),
    }
}

/// Returns whether the peer can recover a torn batch, as far as this node knows.
pub fn has_peer_confirmed(settings: &HaSettings) -> bool {
    settings.path_of(ha::PEER_RECOVERS_BATCHES).exists()
}

fn is_installed(path: &Path, library: &[u8]) -> bool {
    fs::read(path).is_ok_and(|content| content == library)
}

/// Installs an embedded library unless it is there already. A running daemon keeps the file that it
/// has mapped.
pub fn install_library(path: &Path, library: &[u8]) -> io::Result<()> {
    if is_installed(path, library) {
        return Ok(());
    }
    files::write_bytes_durably(path, library)
}

/// Returns the command that runs its further arguments with the library, and with `paths` in the
/// library's variables.
///
/// mfsmaster must keep the process ID, because systemd and the HA agent send their signals to it.
/// That rules out `env`, which forks in older Rust coreutils.
pub fn command_prefix(settings: &HaSettings, paths: &[(&CStr, &Path)]) -> Vec<String> {
    let script = r#"while [ "$1" != -- ]; do export "$1" && shift; done && shift && exec "$@""#;
    // Before glibc 2.34, `dlsym` is in a library that mfsmaster does not load.
    let mut libraries = format!("LD_PRELOAD={}:libdl.so.2", settings.preload_library.display());
    libraries.extend(own_libraries().map(|own| format!(":{own}")));
    let variables =
        paths.iter().map(|(name, path)| format!("{}={}", name.to_string_lossy(), path.display()));

    let command = ["/bin/sh", "-c", script, "mfs-ha", &libraries].map(str::to_owned);
    command.into_iter().chain(variables).chain(["--".to_owned()]).collect()
}

/// Returns the `LD_PRELOAD` that the operator has set in mfsmaster's unit.
fn own_libraries() -> Option<String> {
    std::env::var("LD_PRELOAD").ok().filter(|libraries| !libraries.is_empty())
}

/// The decision on the library for one start of mfsmaster.
pub struct PreparedStart {
    /// The words in front of mfsmaster's command line. There are none if it runs without the
    /// library.
    pub command_prefix: Vec<String>,
    note_path: PathBuf,
    /// What `status` says if this process lacks the library. `None` if [`check_usable`] explains
    /// that.
    reason_if_missing: Option<String>,
}

impl PreparedStart {
    /// Records for the HA agent that this start has become the process `pid`.
    pub fn record_process(&self, pid: u32) {
        let _ = match &self.reason_if_missing {
            Some(reason) => files::write_atomically(&self.note_path, &format!("{pid} {reason}")),
            None => files::remove_if_exists(&self.note_path),
        };
    }
}

/// Decides whether mfsmaster gets group commit, and creates its control file. After any error,
/// mfsmaster runs without it.
pub fn prepare_start(settings: &HaSettings, kind: StartKind) -> PreparedStart {
    let mut start = PreparedStart {
        command_prefix: Vec::new(),
        note_path: kind.note_path(settings),
        reason_if_missing: None,
    };

    match check_usable(settings).map(|lacks_fsync| prepare_preload(settings, kind, lacks_fsync)) {
        Ok(Ok(prefix)) => {
            start.command_prefix = prefix;
            start.reason_if_missing = Some(NOT_LOADED_REASON.to_owned());
            return start;
        }
        Ok(Err(reason)) => {
            log_message(&format!("group commit is not used: {reason}"));
            start.reason_if_missing = Some(reason);
        }
        Err(_) => {}
    }

    if matches!(kind, StartKind::Cold) && rewind::has_mount_token(settings) {
        start.command_prefix = prepare_refusal_of_mounts(settings).unwrap_or_else(|reason| {
            let message = format!(
                "mfsmaster cannot refuse the mounts from before changes were given up ({reason}): \
                 mount every client again now"
            );
            log_message(&message);
            raise_alert(AlertSeverity::Critical, "stale-mounts", &message);
            Vec::new()
        });
    }
    start
}

/// Creates the control file and returns the command prefix, or the reason why this start cannot use
/// group commit.
fn prepare_preload(
    settings: &HaSettings,
    kind: StartKind,
    lacks_fsync: bool,
) -> Result<Vec<String>, String> {
    // Another library may have threads or its own way to send, and was not part of the trial.
    if own_libraries().is_some() {
        return Err("mfsmaster's unit sets its own LD_PRELOAD".to_owned());
    }

    let path = kind.control_path(settings);
    let mounts = ControlFile::create(&path, lacks_fsync)
        .and_then(|control| control.allow_batching(has_peer_confirmed(settings)))
        .and_then(|()| rewind::create_library_directory(settings))
        .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(command_prefix(
        settings,
        &[(CONTROL_FILE_VARIABLE, &path), (MOUNTS_DIRECTORY_VARIABLE, &mounts)],
    ))
}

/// Returns the command prefix with which the library only refuses stale mounts.
fn prepare_refusal_of_mounts(settings: &HaSettings) -> Result<Vec<String>, String> {
    if let Some(TrialVerdict::Failed(reason)) = verdict::read_verdict(settings) {
        return Err(reason);
    }

    let mounts = install_library(&settings.preload_library, LIBRARY)
        .and_then(|()| rewind::create_library_directory(settings))
        .map_err(|error| error.to_string())?;
    Ok(command_prefix(settings, &[(MOUNTS_DIRECTORY_VARIABLE, &mounts)]))
}

/// Returns whether the warm process `pid` has loaded the library.
pub fn has_warm_process_library(settings: &HaSettings, pid: u32) -> bool {
    ControlFile::open(&StartKind::Warm.control_path(settings))
        .is_ok_and(|control| control.attached_pid() == Some(pid))
}

/// Returns why the process `pid` lacks the library, if the trial had been passed at its start.
pub fn explain_missing_library(settings: &HaSettings, pid: u32) -> Option<String> {
    let notes = StartKind::ALL.map(|kind| files::read_first_line(&kind.note_path(settings)));
    notes.iter().flatten().find_map(|note| note.strip_prefix(&format!("{pid} "))).map(str::to_owned)
}

/// Returns the error of a flush that has failed since the volume was mounted.
///
/// The page cache may then hold changes that are on no disk, so no mfsmaster may start from it.
pub fn find_flush_error(settings: &HaSettings) -> Option<io::Error> {
    StartKind::ALL
        .into_iter()
        .find_map(|kind| ControlFile::open(&kind.control_path(settings)).ok()?.flush_error())
}

/// Forgets a failed flush. Call it only while the volume is not mounted.
pub fn clear_flush_error(settings: &HaSettings) {
    for path in StartKind::ALL.map(|kind| kind.control_path(settings)) {
        if ControlFile::open(&path).is_ok_and(|control| control.flush_error().is_some()) {
            let _ = ControlFile::retire(&path);
        }
    }
}

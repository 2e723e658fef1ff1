//! The commands with which mfsmaster's systemd unit starts it. [`run_before_master`] refuses a
//! start where mfsmaster must not run and prepares its metadata, and [`exec_master`] starts it with
//! the option that they need.

pub mod emergency;
mod open_session;
pub mod output;
pub mod refused;
pub mod release;
mod replicas;
pub mod trial;

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use agent_status::code_line;
use node_files::ha;

use crate::data::memory_commit::recovery;
use crate::data::metadata::MetadataError;
use crate::data::metadata::{self, MetadataEnvironment, QuarantineDirectory};
use crate::data::preload::{self, StartKind};
use crate::data::{rewind, space};
use crate::host::alert::{AlertSeverity, raise_alert};
use crate::host::machine::{LocalMachine, config, find_mount_source, uptime_ms};
use crate::host::{files, no_follow};
use crate::log_message;
use crate::settings::HaSettings;
use crate::state::state_files::codes::write_codes;
use crate::state::tick;

const REFUSAL_ALERT_INTERVAL_SECONDS: u64 = 3600;
const MIB: u64 = 1 << 20;

/// Runs `before-master`, the unit's `ExecStartPre`: checks that mfsmaster may start, repairs its
/// metadata, and records the start option for [`exec_master`].
///
/// # Errors
/// Why mfsmaster must not start. The reason is also written to the file `refused` and raised as an
/// alert.
pub fn run_before_master(settings: &HaSettings) -> Result<(), String> {
    for file in [
        ha::START_REFUSAL,
        ha::START_REFUSAL_CODES,
        ha::START_OPTION,
        ha::START_VERSION,
        ha::START_OPTION_FALLBACK,
    ] {
        let _ = files::remove_if_exists(&settings.path_of(file));
    }
    match check_and_prepare_start(settings) {
        Ok(needs_recovery) => {
            let option = if needs_recovery { "-a" } else { "" };
            // If /run is full, the name of an empty file records the option, which takes no space.
            let recorded = fs::write(settings.path_of(ha::START_OPTION), format!("{option}\n"))
                .or_else(|_| match needs_recovery {
                    true => fs::write(settings.path_of(ha::START_OPTION_FALLBACK), ""),
                    false => Ok(()),
                });
            recorded.map_err(|e| format!("cannot write to {}: {e}", settings.run_dir.display()))?;
            let _ = files::remove_if_exists(&settings.path_of(ha::START_ALERT));
            Ok(())
        }
        Err(MetadataError { message: reason, advice }) => {
            let _ = files::write_atomically(&settings.path_of(ha::START_REFUSAL), &reason);
            write_codes(settings, ha::START_REFUSAL_CODES, &[code_line(advice, &reason)]);
            // Limit the alerts, because both masters try again every few minutes until somebody
            // repairs the cause.
            if tick::claim_notification_slot(
                &settings.path_of(ha::START_ALERT),
                uptime_ms() / 1000,
                REFUSAL_ALERT_INTERVAL_SECONDS,
                reason.lines().next().unwrap_or_default(),
            ) {
                raise_alert(
                    AlertSeverity::Critical,
                    "start-refused",
                    &format!("mfsmaster not started: {reason}"),
                );
            }
            Err(reason)
        }
    }
}

/// Returns the metadata version that the start which [`run_before_master`] has prepared will reach.
/// Returns `None` if that is unknown, or if it does not follow from the volume alone.
pub fn read_start_version(settings: &HaSettings) -> Option<u64> {
    files::read_first_line(&settings.path_of(ha::START_VERSION))?.parse().ok()
}

/// Records the `version` that this start reaches, and whether it has corrected changes. A warm
/// standby is checked against both records.
fn record_start_version(settings: &HaSettings, version: u64) {
    let is_corrected = files::may_exist(&settings.path_of(ha::REFUSED_CHANGES));
    if is_corrected
        && let Err(error) =
            files::write_durably(&settings.path_of(ha::LAST_CORRECTION), &version.to_string())
    {
        return log_message(&format!(
            "metadata: the correction of the changelogs cannot be recorded: {error}"
        ));
    }
    // Without this file the start is cold.
    let _ = files::write_atomically(&settings.path_of(ha::START_VERSION), &version.to_string());
}

/// Checks the mount, the DRBD role and the configuration, and then prepares the files on the
/// volume. Returns whether mfsmaster needs `-a` to replay its changelogs.
fn check_and_prepare_start(settings: &HaSettings) -> Result<bool, MetadataError> {
    let chunkservers = replicas::ChunkserverQueries::new(settings);
    let mut machine = LocalMachine::new(&settings.proc);
    let data = &settings.data_path;
    let point = &settings.mount_point;
    let mounts = machine.read_mount_table();
    let mounted_device = find_mount_source(&mounts, point);
    if mounted_device != Some(&settings.device) {
        return Err(format!(
            "{} is mounted on {point}, not {}",
            mounted_device.unwrap_or("nothing"),
            settings.device
        )
        .into());
    }

    if let Some(error) = preload::find_flush_error(settings) {
        return Err(format!(
            "the changelog could not be flushed ({error}): this node must be demoted, so that the \
             volume is mounted again"
        )
        .into());
    }

    emergency::remove_truncated_emergency_file(data);
    let was_full = space::prepare_space_for_start(settings);
    let volume = machine.read_drbd_state(settings);
    if !volume.is_primary() {
        let role = volume.role.name_or("not configured");
        return Err(
            format!("this node is {role} in resource {}, not Primary", settings.resource).into()
        );
    }
    rewind::move_marker_to_volume(settings)?;
    if !data.is_dir() {
        return Err(MetadataError::needs_restore(format!(
            "there is no directory {}",
            data.display()
        )));
    }

    check_configured_data_path(settings)?;
    if find_mount_source(&mounts, &data.to_string_lossy()).is_some() {
        return Err(
            format!("{} is a separate mount, not on {}", data.display(), settings.device).into()
        );
    }

    let (user, group, home) =
        config::resolve_master_account(&settings.master_cfg, &settings.passwd)?;
    fix_data_ownership(data, user, group)?;
    let agent_dir = settings.agent_directory();
    let metalogger = config::read_config_value(&settings.metalogger_cfg, "DATA_PATH")
        .map_or_else(|| PathBuf::from("/var/lib/mfs"), PathBuf::from);
    let version_output = release::query_version_output(&settings.master_bin);
    let now = timestamp_name();
    let quarantine = if release::free_bytes(Path::new(point)) < MIB {
        QuarantineDirectory::new(&settings.path_of(ha::SET_ASIDE), &now)
    } else {
        QuarantineDirectory::new(&agent_dir, &now)
    };
    let session_sustain = metadata::sessions::parse_sustain_time(
        config::read_config_value(&settings.master_cfg, "SESSION_SUSTAIN_TIME").as_deref(),
    );

    let prepare = |memory_tail, skipped_changes| {
        let environment = MetadataEnvironment {
            data_dir: data.clone(),
            agent_dir: agent_dir.clone(),
            metalogger_dir: metalogger.clone(),
            was_full,
            was_full_marker: settings.path_of(ha::VOLUME_WAS_FULL),
            version_output: version_output.clone(),
            session_sustain,
            memory_tail,
            skipped_changes,
            is_rewound: rewind::is_pending(settings),
        };
        metadata::prepare_metadata_for_start(
            &environment,
            &quarantine,
            &chunkservers,
            &mut |start_files| {
                emergency::select_emergency_metadata(settings, user, home.as_deref(), start_files)
            },
        )
    };
    let start = match recovery::recover_tail(settings)? {
        Some(session) => open_session::prepare_after_session(settings, session, &prepare)?,
        None => prepare(Vec::new(), 0)?,
    };
    rewind::publish_mount_token(settings, start.metadata_id, user)?;

    release::handle_release_change(settings, &version_output, &start.files);
    if !start.uses_emergency_metadata {
        emergency::record_start(settings);
        record_start_version(settings, start.version);
    }

    log_message(&format!(
        "metadata: {}; start option: {}",
        start.description,
        if start.needs_recovery { "-a" } else { "none" }
    ));
    Ok(start.needs_recovery)
}

/// Fails unless `DATA_PATH` in mfsmaster's own configuration is the data directory on the volume.
///
/// With a configuration that lacks it, as packages ship it, mfsmaster would serve the packages' own
/// directory. That is an empty file system, for which metaloggers give up their copies.
pub fn check_configured_data_path(settings: &HaSettings) -> Result<(), String> {
    let cfg = &settings.master_cfg;
    let data = &settings.data_path;
    files::read_optional(cfg).map_err(|e| format!("cannot read {}: {e}", cfg.display()))?;
    let configured = config::read_config_value(cfg, "DATA_PATH");
    if configured
        .as_ref()
        .is_some_and(|configured| config::is_same_file(Path::new(configured), data))
    {
        return Ok(());
    }

    Err(format!(
        "{} has {} as DATA_PATH, not {}: mfsmaster would serve another file system (mfsctl \
         provision --only master-config corrects it)",
        cfg.display(),
        configured.as_deref().unwrap_or("no directory"),
        data.display()
    ))
}

/// Gives everything under `data` to `user` and `group`. mfsmaster's account may have other IDs on
/// each master, and the files must belong to the one that starts.
fn fix_data_ownership(data: &Path, user: u32, group: u32) -> Result<(), String> {
    let changed = chown_tree(data, user, group).map_err(|e| {
        format!("the owner of the files in {} cannot be changed: {e}", data.display())
    })?;
    if changed {
        log_message(&format!(
            "metadata: owner changed to {user}:{group}, which is another one here than on the \
             other master"
        ));
    }
    Ok(())
}

/// Changes the owner of `path` and everything below it, without following links. Returns whether
/// anything had another owner.
fn chown_tree(path: &Path, user: u32, group: u32) -> std::io::Result<bool> {
    let Ok(meta) = fs::symlink_metadata(path) else { return Ok(false) };
    let mut changed = (meta.uid(), meta.gid()) != (user, group);
    if changed {
        lchown(path, Some(user), Some(group))?;
    }

    if let Ok(directory) = no_follow::PinnedDirectory::open(path) {
        for entry in fs::read_dir(directory.path()).into_iter().flatten().flatten() {
            changed |= chown_tree(&entry.path(), user, group)?;
        }
    }
    Ok(changed)
}

/// Returns the current UTC time as `YYYYMMDDTHHMMSS`, a file name that sorts by time.
fn timestamp_name() -> String {
    jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S").to_string()
}

/// Runs `note-start`, which adds the records of the start and of the release for an mfsmaster that
/// an earlier version of the HA agent started. `program` is its executable.
///
/// Emergency metadata that this mfsmaster may leave must count too, and its packages may have been
/// replaced since it started.
pub fn record_running_master(settings: &HaSettings, program: &str) {
    if !files::may_exist(&settings.path_of(ha::START_TOKEN)) {
        emergency::record_start(settings);
    }
    if !files::may_exist(&release::release_record_path(settings))
        && let Some(release) = release::parse_release(&release::query_version_output(program))
    {
        release::record_release(settings, &release);
    }
}

/// Runs `exec-master`, the unit's `ExecStart`: replaces this process with mfsmaster, with `-a` if
/// [`run_before_master`] has recorded that. mfsmaster gets the library for group commit if that is
/// allowed. It returns only on failure, with the error message.
pub fn exec_master(settings: &HaSettings) -> String {
    let option_file = settings.path_of(ha::START_OPTION);
    // Without -a mfsmaster would ignore the changelogs.
    let needs_recovery = match files::read_optional(&option_file) {
        Ok(option) => {
            option.is_some_and(|option| option.trim() == "-a")
                || files::may_exist(&settings.path_of(ha::START_OPTION_FALLBACK))
        }
        Err(e) => return format!("cannot read {}: {e}", option_file.display()),
    };

    let start = preload::prepare_start(settings, StartKind::Cold);
    start.record_process(std::process::id());
    apply_oom_setting(&settings.master_cfg, std::process::id());

    let words = [&start.command_prefix[..], std::slice::from_ref(&settings.master_bin)].concat();
    let mut master = Command::new(&words[0]);
    master.args(&words[1..]);
    master
        .arg("-c")
        .arg(&settings.master_cfg)
        .args(needs_recovery.then_some("-a"))
        .args(["-f", "start"]);
    if let Some(pipe) = output::open_for_master(settings) {
        master.stderr(pipe);
    }
    master.exec().to_string()
}

/// Applies `DISABLE_OOM_KILLER` in `master_cfg` to process `pid`, as far as the machine permits.
///
/// mfsmaster cannot be relied on for that. MooseFS 3.0 tries only after it has dropped its
/// privileges, and a warm process has started with the setting turned off.
pub fn apply_oom_setting(master_cfg: &Path, pid: u32) {
    let setting = config::read_config_value(master_cfg, "DISABLE_OOM_KILLER");
    if setting.is_none_or(|value| value == "1") {
        let _ = fs::write(format!("/proc/{pid}/oom_score_adj"), "-1000\n");
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn timestamp_name_is_the_current_utc_time() {
        let name = super::timestamp_name();
        let output =
            std::process::Command::new("date").args(["-u", "+%Y%m%dT%H%M"]).output().unwrap();
        assert!(name.len() == 15, "{name}");
        assert!(name.starts_with(String::from_utf8(output.stdout).unwrap().trim()), "{name}");
    }
}

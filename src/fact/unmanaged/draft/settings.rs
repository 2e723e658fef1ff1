//! Reads a daemon's settings and selects those that go into the inventory. The entry points are
//! [`read_daemon_settings`] and [`select_inventory_settings`].

use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::{UnmanagedMachine, config};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{DaemonSettings, VersionLine};
use crate::plural::format_count;

/// Settings that failover requires to have these values. mfsctl writes them itself, or they are the
/// default.
const HA_SETTINGS: &[(MooseFsDaemon, &str, &str)] = &[
    (MooseFsDaemon::Master, "CHANGELOG_SAVE_MODE", "2"),
    (MooseFsDaemon::Master, "MATOCS_TIMEOUT", "10"),
    (MooseFsDaemon::Metalogger, "MASTER_RECONNECTION_DELAY", "1"),
    (MooseFsDaemon::Metalogger, "META_DOWNLOAD_FREQ", "1"),
    (MooseFsDaemon::Metalogger, "BACK_META_KEEP_PREVIOUS", "3"),
    (MooseFsDaemon::Chunkserver, "MASTER_RECONNECTION_DELAY", "1"),
    (MooseFsDaemon::Chunkserver, "MASTER_TIMEOUT", "10"),
    (MooseFsDaemon::Chunkserver, "HDD_FSYNC_BEFORE_CLOSE", "1"),
];

/// Returns the settings in the configuration file of `program`, and adds a remark if the file has
/// other lines.
pub fn read_daemon_settings(
    machine: &UnmanagedMachine,
    program: &str,
    default_path: &str,
    remarks: &mut AdoptionRemarks,
) -> Vec<(String, String)> {
    let text = machine.file_text(machine.config_path(program, default_path));
    let (settings, unparsed) = config::parse_daemon_settings(text);
    note_unknown_lines(remarks, machine, default_path, &unparsed);
    settings
}

/// Adds a remark that the file at `path` has lines that are not settings, unless `lines` is empty.
pub fn note_unknown_lines(
    remarks: &mut AdoptionRemarks,
    machine: &UnmanagedMachine,
    path: &str,
    lines: &[String],
) {
    // A line may contain a secret, so only the number of lines is reported.
    if !lines.is_empty() {
        let lines = if lines.len() == 1 {
            "1 line that is".to_owned()
        } else {
            format!("{} that are", format_count(lines.len(), "line"))
        };
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            format!("{path} has {lines} not in the form KEY = VALUE"),
            "the daemon ignores such lines, and so does mfsctl",
        );
    }
}

/// Returns the `configured` settings of a daemon that go into the inventory: all except those that
/// mfsctl writes itself and those that the daemon does not accept. Adds remarks about values that
/// change, are dropped or block the adoption.
pub fn select_inventory_settings(
    daemon: MooseFsDaemon,
    version: VersionLine,
    machine: &UnmanagedMachine,
    configured: &[(String, String)],
    remarks: &mut AdoptionRemarks,
) -> DaemonSettings {
    let program = daemon.program();
    let mut settings = DaemonSettings::new();
    for (key, value) in configured {
        let required = HA_SETTINGS.iter().find(|(of, name, _)| *of == daemon && name == key);
        if let Some((_, _, required)) = required {
            if required != value {
                remarks.add_for_machine(
                    RemarkSeverity::Change,
                    machine,
                    format!("{program}: {key} = {value}"),
                    format!("becomes {required}, for automatic failover"),
                );
            }
            continue;
        }

        let packaged = match key.as_str() {
            "WORKING_USER" | "WORKING_GROUP" => Some("mfs"),
            "DATA_PATH" if daemon != MooseFsDaemon::Master => Some(moosefs_layout::DATA_DIR),
            _ => None,
        };
        if let Some(packaged) = packaged {
            if value.trim_end_matches('/') != packaged {
                let advice = format!(
                    "stop {program}, change the owner or location of its files to {packaged}, and \
                     correct {key}"
                );
                remarks.add_for_machine(
                    RemarkSeverity::Blocker,
                    machine,
                    format!("{program}: {key} = {value}; mfsctl needs {packaged}"),
                    advice,
                );
            }
            continue;
        }

        if daemon.managed_setting_hint(key).is_some() {
            continue;
        }
        match daemon.check_setting(version, key, value) {
            Ok(()) => {
                settings.insert(key.clone(), value.clone());
            }
            Err(fault) => remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                fault.message,
                format!("the setting is dropped; {}", fault.fix),
            ),
        }
    }
    settings
}

//! Reads a daemon's settings and selects those that go into the inventory. The entry points are
//! [`read_daemon_settings`] and [`select_inventory_settings`].

use super::process::check_process;
use crate::fact::release::upstream_version;
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::{UnmanagedMachine, config};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::model::DaemonSettings;
use crate::inventory::{rule, setting};
use crate::plural::format_count;

/// Settings that failover and backups require to have these values. mfsctl writes them itself, or they
/// are the default.
const HA_SETTINGS: &[(MooseFsDaemon, &str, &str)] = &[
    (MooseFsDaemon::Master, "CHANGELOG_SAVE_MODE", "2"),
    (MooseFsDaemon::Master, "MATOCS_TIMEOUT", "10"),
    (MooseFsDaemon::Master, "METADATA_SAVE_FREQ", "1"),
    (MooseFsDaemon::Metalogger, "MASTER_RECONNECTION_DELAY", "1"),
    (MooseFsDaemon::Metalogger, "META_DOWNLOAD_FREQ", "1"),
    (MooseFsDaemon::Metalogger, "BACK_META_KEEP_PREVIOUS", "3"),
    (MooseFsDaemon::Chunkserver, "MASTER_RECONNECTION_DELAY", "1"),
    (MooseFsDaemon::Chunkserver, "MASTER_TIMEOUT", "10"),
    (MooseFsDaemon::Chunkserver, "HDD_FSYNC_BEFORE_CLOSE", "1"),
];

/// Returns the settings in the configuration file of `daemon`. Adds remarks about its other lines,
/// and about the way in which the daemon runs.
pub fn read_daemon_settings(
    machine: &UnmanagedMachine,
    daemon: MooseFsDaemon,
    remarks: &mut AdoptionRemarks,
) -> Vec<(String, String)> {
    check_process(machine, daemon, remarks);
    read_settings_file(machine, daemon, &machine.config_path(daemon.program()), remarks)
}

/// Returns the settings in the file at `path`, and adds remarks about its other lines.
pub fn read_settings_file(
    machine: &UnmanagedMachine,
    daemon: MooseFsDaemon,
    path: &str,
    remarks: &mut AdoptionRemarks,
) -> Vec<(String, String)> {
    let program = daemon.program();
    let text = machine.file_text(path);
    let (mut settings, unparsed) = config::parse_daemon_settings(text);
    note_unknown_lines(remarks, machine, path, &unparsed);

    // MooseFS 4 cannot parse a period that a comment follows, and uses the default instead.
    for key in config::keys_with_comment(text) {
        if setting::is_period_in_v4(key) && runs_moosefs_4(machine) {
            settings.retain(|(other, _)| other != key);
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("{program}: the value of {key} is followed by a comment"),
                "the daemon ignores that line, and so does mfsctl",
            );
        }
    }

    for key in config::keys_without_value(text) {
        remarks.add_difference(
            setting_difference_name(daemon, key),
            Some(machine.name()),
            format!("{program}: {key} has no value, which the daemon reads as 0 or as empty"),
            "it gets its default: write the value that you want, or remove the line",
        );
    }
    settings
}

fn runs_moosefs_4(machine: &UnmanagedMachine) -> bool {
    let mut versions = ["moosefs-master", "moosefs-chunkserver"]
        .into_iter()
        .filter_map(|package| machine.packages.version(package));
    versions.any(|version| upstream_version(version).starts_with("4."))
}

/// Returns the name under which a change of the setting `key` is accepted, on all nodes.
pub fn setting_difference_name(daemon: MooseFsDaemon, key: &str) -> String {
    format!("setting:{}:{key}", daemon.program())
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
/// mfsctl writes itself or cannot write. Adds remarks about values that change or are dropped.
pub fn select_inventory_settings(
    daemon: MooseFsDaemon,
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
                let is_for_backups = key == "METADATA_SAVE_FREQ";
                let purpose = if is_for_backups { "hourly backups" } else { "automatic failover" };
                remarks.add_for_machine(
                    RemarkSeverity::Change,
                    machine,
                    format!("{program}: {key} = {value}"),
                    format!("becomes {required}, for {purpose}"),
                );
            }
            continue;
        }

        if daemon.managed_setting_hint(key).is_some() {
            continue;
        }
        if rule::validate_setting_key(key).is_err() {
            let observation = format!("{program}: {key} is not the name of a setting");
            let advice = "the daemon ignores that line, and so does mfsctl";
            remarks.add_for_machine(RemarkSeverity::Change, machine, observation, advice);
            continue;
        }

        match daemon.check_setting_value(key, value) {
            Ok(()) => drop(settings.insert(key.clone(), value.clone())),
            Err(fault) => remarks.add_difference(
                setting_difference_name(daemon, key),
                Some(machine.name()),
                fault.message,
                format!("the setting is dropped; {}", fault.fix),
            ),
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::testing::*;

    #[test]
    fn unknown_settings_are_carried_over_and_lost_ones_are_named() {
        let text = "DATA_PATH = /data/drbd/mfs\nVENDOR_TUNING = 7\nNICE_LEVEL =\n\
                    MATOCL_LISTEN_PORT = 9421,9521\n";

        let (_, cluster, remarks) =
            draft_and_load(&runbook_cluster_with_file(5, "/etc/mfs/mfsmaster.cfg", text));

        assert_eq!(cluster.moosefs.master["VENDOR_TUNING"], "7");
        assert_eq!(cluster.moosefs.required_auth_code(), None);
        assert_eq!(
            difference_names(&remarks),
            ["setting:mfsmaster:MATOCL_LISTEN_PORT", "setting:mfsmaster:NICE_LEVEL"]
        );
    }

    #[test]
    fn an_adopted_cluster_has_backups_even_if_its_master_saved_once_a_day() {
        let text = "DATA_PATH = /data/drbd/mfs\nMETADATA_SAVE_FREQ = 24\n";

        let (_, cluster, remarks) =
            draft_and_load(&runbook_cluster_with_file(5, "/etc/mfs/mfsmaster.cfg", text));

        assert!(cluster.backup_schedule().is_some());
        assert!(remarks.0.iter().any(|remark| remark.advice == "becomes 1, for hourly backups"));
    }

    #[test]
    fn a_period_that_moosefs_4_cannot_parse_keeps_its_default() {
        for (version, line, is_kept) in [
            ("4.57.5-1", "60 # a minute", false),
            ("4.57.5-1", "60\t# a minute", true),
            ("3.0.117-1", "60 # a minute", true),
        ] {
            let mut machine = bare_machine("node1", 41);
            machine.packages.installed.insert("moosefs-master".into(), version.into());
            let text = format!("SESSION_SUSTAIN_TIME = {line}\nBACK_LOGS = 9 # few\n");
            put_file(&mut machine, "/etc/mfs/mfsmaster.cfg", &text);

            let settings = read_daemon_settings(
                &machine,
                MooseFsDaemon::Master,
                &mut AdoptionRemarks::default(),
            );

            let value = config::setting_value(&settings, "SESSION_SUSTAIN_TIME");
            assert_eq!(value, is_kept.then_some("60"), "{version}: {line}");
            assert_eq!(config::setting_value(&settings, "BACK_LOGS"), Some("9"));
        }
    }
}

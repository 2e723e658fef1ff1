//! Drafts the settings and data directories of a machine's chunkservers. The entry point is
//! [`draft_chunkservers`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::DraftNode;
use super::master::MasterConfig;
use super::process::{find_foreign_start, process_command};
use super::settings::{note_unknown_lines, read_settings_file, select_inventory_settings};
use crate::fact::hosts::DEFAULT_MASTER_HOST;
use crate::fact::unmanaged::config::{self, HddEntry, setting_value};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::{UnmanagedChunkserver, UnmanagedMachine};
use crate::inventory::daemon::{MooseFsDaemon, normalize_labels};
use crate::inventory::disk_line::is_relative_limit;
use crate::inventory::layout::chunkserver::{PACKAGE_ACCOUNT, default_data_dir};
use crate::inventory::model::{
    CHUNKSERVER_PORT_KEY, ChunkDisk, ChunkserverInstance, DaemonSettings, VersionLine,
};
use crate::inventory::rule;

/// Fills in the settings and data directories of the machine's chunkservers in `node`, and adds
/// remarks about their problems.
pub fn draft_chunkservers(
    machine: &UnmanagedMachine,
    vip: Ipv4Addr,
    old_master: Option<&UnmanagedMachine>,
    master: &MasterConfig,
    node: &mut DraftNode,
    remarks: &mut AdoptionRemarks,
) {
    let servers = select_own_chunkservers(machine, master, remarks);
    for server in &servers {
        let configured =
            read_settings_file(machine, MooseFsDaemon::Chunkserver, &server.config_path, remarks);
        check_start(machine, server, remarks);
        check_master_host(machine, &configured, vip, old_master, remarks);
        check_auth_code(machine, &configured, master, remarks);

        let settings = draft_settings(machine, server, &configured, remarks);
        let disks = draft_disks(machine, server, master, &settings, remarks);
        match server.instance.clone() {
            Some(name) => {
                let disks = disks.iter().map(|disk| disk.path.clone()).collect();
                node.instances.push(ChunkserverInstance { name, disks, settings });
            }
            None => node.chunkserver = settings,
        }
        node.disks.extend(disks);
    }

    let entries = servers.iter().filter_map(|server| server.find_entry(machine, master.report?));
    let registered =
        Vec::from_iter(BTreeSet::from_iter(entries.map(|entry| entry.registered_address)));
    if let [address] = registered[..] {
        node.storage_address =
            Some(address).filter(|address| ![node.address, vip].contains(address));
    }

    if servers.len() > 1 && !master.settings.contains_key("CHUNKS_UNIQUE_MODE") {
        let observation = "it has several chunkservers";
        let advice =
            "CHUNKS_UNIQUE_MODE becomes 1, so the master moves replicas that share a machine";
        remarks.add_for_machine(RemarkSeverity::Change, machine, observation, advice);
    }
}

/// Returns the machine's chunkservers that belong to this cluster, and adds a remark for each other
/// one. Those are the instances that the master does not list, unless it lists none of the machine.
fn select_own_chunkservers<'a>(
    machine: &'a UnmanagedMachine,
    master: &MasterConfig,
    remarks: &mut AdoptionRemarks,
) -> Vec<UnmanagedChunkserver<'a>> {
    let is_listed = |server: &UnmanagedChunkserver| {
        let mut entries = master.report.into_iter().flat_map(|report| &report.chunkservers);
        entries.any(|entry| {
            entry.port == server.port() && machine.network.has_address(entry.registered_address)
        })
    };
    let (mut own, mut others): (Vec<_>, Vec<_>) = machine
        .chunkservers()
        .into_iter()
        .partition(|server| server.instance.is_none() || is_listed(server));
    if own.is_empty() {
        own.append(&mut others);
    }

    for other in others {
        let found = format!("another mfschunkserver is running, with {}", other.config_path);
        let advice = "it is not connected to this cluster's master, and is left unchanged";
        remarks.add_for_machine(RemarkSeverity::Change, machine, found, advice);
    }
    own
}

/// Adds a remark if mfsctl will start the chunkserver in another way, and a blocker if something
/// would still start it with its old file.
fn check_start(
    machine: &UnmanagedMachine,
    server: &UnmanagedChunkserver,
    remarks: &mut AdoptionRemarks,
) {
    let Some(process) = server.process else { return };
    let files = server.files();
    let has_own_unit = process.launcher.as_ref() == Some(&files.unit());
    let reads_own_file = server.config_path == files.config();

    let is_packaged = machine.source_build(&process.name).is_none();
    if has_own_unit && server.instance.is_none() && is_packaged {
        if let Some((observation, advice)) = find_foreign_start(machine, MooseFsDaemon::Chunkserver)
        {
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
        }
        return;
    }

    if let Some(unit) = process.launcher.as_ref().filter(|_| !has_own_unit) {
        let advice = format!("that unit is disabled, and {} takes its place", files.unit_name());
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            format!("{unit} starts mfschunkserver"),
            advice,
        );
    }
    if reads_own_file {
        return;
    }

    let observation = format!("mfschunkserver reads {}", server.config_path);
    let advice = format!("its settings move to {}", files.config());
    remarks.add_for_machine(RemarkSeverity::Change, machine, observation, advice);

    let starts_it =
        |line: &str| !line.trim_start().starts_with('#') && line.contains(&server.config_path);
    for (script, _) in
        machine.files.iter().filter(|(path, _)| machine.file_text(path).lines().any(starts_it))
    {
        let observation = format!("{script} starts mfschunkserver with {}", server.config_path);
        let advice = format!("remove that line: {} will start it at boot", files.unit_name());
        remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
    }
}

/// Returns the settings for the inventory. The running process decides the user, the group and the
/// data directory, which are left out where they are the defaults.
fn draft_settings(
    machine: &UnmanagedMachine,
    server: &UnmanagedChunkserver,
    configured: &[(String, String)],
    remarks: &mut AdoptionRemarks,
) -> DaemonSettings {
    let daemon = MooseFsDaemon::Chunkserver;
    let process = server.process;
    let of_process = [
        ("WORKING_USER", process.and_then(|p| p.user.as_deref()), PACKAGE_ACCOUNT.to_owned()),
        ("WORKING_GROUP", process.and_then(|p| p.group.as_deref()), PACKAGE_ACCOUNT.to_owned()),
        (
            "DATA_PATH",
            process.map(|p| p.directory.as_str()).filter(|directory| !directory.is_empty()),
            default_data_dir(server.instance.as_deref()),
        ),
    ];

    let mut others = configured.to_vec();
    others.retain(|(key, _)| of_process.iter().all(|(own, ..)| own != key));
    let mut settings = select_inventory_settings(daemon, machine, &others, remarks);
    if server.instance.is_some() {
        settings.insert(CHUNKSERVER_PORT_KEY.to_owned(), server.port().to_string());
    }

    for (key, running, default) in of_process {
        let value =
            running.or(setting_value(configured, key)).map(|value| value.trim_end_matches('/'));
        let Some(value) = value.filter(|value| *value != default) else { continue };

        match daemon.check_setting_value(key, value) {
            Ok(()) => drop(settings.insert(key.to_owned(), value.to_owned())),
            Err(fault) => {
                let advice = format!(
                    "change it in {}, and restart the chunkserver: {}",
                    server.config_path, fault.fix
                );
                remarks.add_for_machine(RemarkSeverity::Blocker, machine, fault.message, advice);
            }
        }
    }
    settings
}

/// Returns the data directories of a chunkserver, and adds remarks about them.
fn draft_disks(
    machine: &UnmanagedMachine,
    server: &UnmanagedChunkserver,
    master: &MasterConfig,
    settings: &DaemonSettings,
    remarks: &mut AdoptionRemarks,
) -> Vec<ChunkDisk> {
    let path = config::hdd_config_path(&server.settings);
    let directories = read_hdd_config(machine, path, remarks);
    check_files_are_loaded(machine, server, &directories, master, remarks);
    let disks = Vec::from_iter(
        directories
            .into_iter()
            .filter_map(|directory| draft_disk(machine, path, directory, master.version, remarks)),
    );

    let key = "ALLOW_STARTING_WITH_INVALID_DISKS";
    if disks.len() > 1 && !settings.contains_key(key) {
        let observation = format!("mfschunkserver: {key} is not set");
        let advice = "becomes 1, so that one dead disk does not keep the others from serving";
        remarks.add_for_machine(RemarkSeverity::Change, machine, observation, advice);
    }
    disks
}

/// Adds a blocker unless the chunkserver connects to `vip`, or to the `old_master` that is being
/// converted.
fn check_master_host(
    machine: &UnmanagedMachine,
    configured: &[(String, String)],
    vip: Ipv4Addr,
    old_master: Option<&UnmanagedMachine>,
    remarks: &mut AdoptionRemarks,
) {
    let host = setting_value(configured, "MASTER_HOST").unwrap_or(DEFAULT_MASTER_HOST);
    let is_own = |address: Ipv4Addr| {
        address == vip || old_master.is_some_and(|old| old.network.has_address(address))
    };
    if let Some(other) = machine.discovery.names.get(host).filter(|address| !is_own(**address)) {
        let advice = "correct MASTER_HOST or /etc/hosts, and restart the chunkserver: after a \
                      failover or switchover, its chunks would be missing";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("its master {host} is {other}, not the virtual IP {vip}"),
            advice,
        );
    }
}

/// Adds a blocker if the master has an AUTH_CODE, and the chunkserver has another.
fn check_auth_code(
    machine: &UnmanagedMachine,
    configured: &[(String, String)],
    master: &MasterConfig,
    remarks: &mut AdoptionRemarks,
) {
    let required = master.auth_code.as_deref();
    if required.is_some() && setting_value(configured, "AUTH_CODE") != required {
        let advice = "correct it in mfschunkserver.cfg and restart the chunkserver: the master \
                      refuses it";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            "its AUTH_CODE differs from the master's",
            advice,
        );
    }
}

/// Adds a blocker if the running chunkserver does not answer, or has other directories or labels
/// than its files. A file that mfsctl has written is meant to be read later.
fn check_files_are_loaded(
    machine: &UnmanagedMachine,
    server: &UnmanagedChunkserver,
    directories: &[HddEntry],
    master: &MasterConfig,
    remarks: &mut AdoptionRemarks,
) {
    if machine.is_managed_file(&server.config_path) {
        return;
    }
    let configured = &server.settings;
    let restart = server.process.map_or_else(
        || "mfschunkserver restart".to_owned(),
        |process| process_command(process, "restart"),
    );
    let mut block = |observation: String| {
        let advice = format!("make its files say what you want, and run `{restart}`");
        remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice)
    };

    let describe = |is_marked: bool, path: &str| {
        format!("{}{}", if is_marked { "*" } else { "" }, path.trim_end_matches('/'))
    };
    match machine.chunkserver_disks.get(&server.port()) {
        Some(Ok(disks)) => {
            let in_use = disks.iter().map(|disk| describe(disk.marked_for_removal, &disk.path));
            let in_file = directories.iter().map(|d| describe(d.marks.is_for_removal, &d.path));
            let (in_use, in_file) = (BTreeSet::from_iter(in_use), BTreeSet::from_iter(in_file));
            let differing = Vec::from_iter(in_use.symmetric_difference(&in_file).cloned());
            if !differing.is_empty() {
                let (file, paths) = (config::hdd_config_path(configured), differing.join(", "));
                block(format!("{file} and the running mfschunkserver differ in {paths}"));
            }
        }
        Some(Err(reason)) => block(format!("mfschunkserver does not answer: {reason}")),
        None => {}
    }

    let labels = normalize_labels(setting_value(configured, "LABELS").unwrap_or_default());
    let listed = master.report.and_then(|report| server.find_entry(machine, report));
    if let Some(running) = listed.map(|server| normalize_labels(&server.labels))
        && running != labels
    {
        block(format!("mfschunkserver has the labels {running:?}, but its file has {labels:?}"));
    }
}

/// Returns the directories in the mfshdd.cfg at `path`. Adds remarks about its other lines, and a
/// blocker if it has no directory.
fn read_hdd_config(
    machine: &UnmanagedMachine,
    path: &str,
    remarks: &mut AdoptionRemarks,
) -> Vec<HddEntry> {
    let (directories, unparsed) = config::parse_hdd_config(machine.file_text(path));
    note_unknown_lines(remarks, machine, path, &unparsed);

    if directories.is_empty() {
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("{path} names no directory"),
            "add the chunk directories to that file",
        );
    }
    directories
}

/// Converts an entry of the mfshdd.cfg at `path`, and adds remarks about what an inventory of this
/// `version` cannot express. Returns `None`, with a blocker, if that is the directory itself.
fn draft_disk(
    machine: &UnmanagedMachine,
    path: &str,
    directory: HddEntry,
    version: VersionLine,
    remarks: &mut AdoptionRemarks,
) -> Option<ChunkDisk> {
    let HddEntry { marks: mark, path: directory, limit } = directory;
    if let Err(rule) = rule::validate_chunk_path(&directory) {
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("chunks are stored in {directory}"),
            format!("{rule}. {path} may name a symbolic link to the directory"),
        );
        return None;
    }

    let limit = limit.filter(|limit| {
        let rule = match rule::validate_disk_limit(limit) {
            Err(rule) => rule,
            Ok(()) if is_relative_limit(limit) && version != VersionLine::V4 => {
                "such a limit needs MooseFS 4"
            }
            Ok(()) => return true,
        };
        remarks.add_difference(
            format!("disk-options:{}:{directory}", machine.name()),
            Some(machine.name()),
            format!("{path}: the limit {limit} of {directory}"),
            format!("the limit is dropped; in `disks:`, {rule}"),
        );
        false
    });

    Some(ChunkDisk { path: directory, limit, mark, device: None, lvm: None, fs: "xfs".to_owned() })
}

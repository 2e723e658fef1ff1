//! Drafts a chunkserver's settings and data directories. The entry point is [`draft_chunkserver`].

use std::net::Ipv4Addr;

use super::DraftNode;
use super::master::MasterConfig;
use super::settings::{note_unknown_lines, read_daemon_settings, select_inventory_settings};
use crate::fact::hosts::DEFAULT_MASTER_HOST;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::config::{self, HddEntry, setting_value};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::ChunkDisk;
use crate::inventory::rule;

/// Fills in a chunkserver's settings and data directories in `node`, and adds remarks about its
/// problems.
pub fn draft_chunkserver(
    machine: &UnmanagedMachine,
    vip: Ipv4Addr,
    old_master: Option<&UnmanagedMachine>,
    master: &MasterConfig,
    node: &mut DraftNode,
    remarks: &mut AdoptionRemarks,
) {
    let configured =
        read_daemon_settings(machine, "mfschunkserver", moosefs_layout::CHUNKSERVER_CFG, remarks);
    note_other_instances(machine, remarks);
    check_master_connection(machine, &configured, vip, old_master, &master.auth_code, remarks);

    node.chunkserver = select_inventory_settings(
        MooseFsDaemon::Chunkserver,
        master.version,
        machine,
        &configured,
        remarks,
    );

    let path = setting_value(&configured, "HDD_CONF_FILENAME").unwrap_or(moosefs_layout::HDD_CFG);
    for directory in read_hdd_config(machine, path, remarks) {
        node.disks.push(draft_disk(machine, path, directory, remarks));
    }
}

/// Adds a remark for each further mfschunkserver that runs on the machine.
fn note_other_instances(machine: &UnmanagedMachine, remarks: &mut AdoptionRemarks) {
    let directory = machine.daemon("mfschunkserver").map(|daemon| &daemon.directory);
    // Instances are distinguished by their working directory, where each has its lock.
    let others = machine
        .discovery
        .daemons
        .iter()
        .filter(|other| other.name == "mfschunkserver" && Some(&other.directory) != directory);
    for other in others {
        let found = format!(
            "another mfschunkserver is running, with {}",
            other.config_path().unwrap_or(&other.directory)
        );
        let advice = "mfsctl manages one chunkserver per machine, and leaves this one unchanged. \
                      When all chunks are fully replicated, you can stop it and add its \
                      directories to mfshdd.cfg of the first chunkserver";
        remarks.add_for_machine(RemarkSeverity::Change, machine, found, advice);
    }
}

/// Adds blockers unless the chunkserver connects with the master's `auth_code` to `vip`, or to the
/// `old_master` that is being converted.
fn check_master_connection(
    machine: &UnmanagedMachine,
    configured: &[(String, String)],
    vip: Ipv4Addr,
    old_master: Option<&UnmanagedMachine>,
    auth_code: &str,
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

    if setting_value(configured, "AUTH_CODE").unwrap_or_default() != auth_code {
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

/// Returns the directories in the mfshdd.cfg at `path`. Adds remarks about its other lines, and a
/// blocker if it has no directory.
fn read_hdd_config(
    machine: &UnmanagedMachine,
    path: &str,
    remarks: &mut AdoptionRemarks,
) -> Vec<HddEntry> {
    let (directories, unparsed) = config::parse_hdd_config(machine.file_text(path));
    let (unwritable, unparsed): (Vec<_>, Vec<_>) = unparsed
        .into_iter()
        .partition(|line| line.trim_start_matches(config::HDD_MARKS).starts_with('/'));
    note_unknown_lines(remarks, machine, path, &unparsed);
    for line in unwritable {
        let advice = "write it as `PATH` or `PATH LIMIT`, with no space in the path: mfsctl would \
                      leave it out, and its chunks would be missing";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("{path} has the line {line:?}"),
            advice,
        );
    }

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

/// Converts an entry of the mfshdd.cfg at `path`, and adds remarks about what an inventory cannot
/// express.
fn draft_disk(
    machine: &UnmanagedMachine,
    path: &str,
    directory: HddEntry,
    remarks: &mut AdoptionRemarks,
) -> ChunkDisk {
    if let Err(rule) = rule::validate_chunk_path(&directory.path) {
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("chunks are stored in {}", directory.path),
            rule,
        );
    }

    let limit = directory.limit.filter(|limit| {
        let validation = rule::validate_disk_limit(limit);
        if let Err(rule) = validation {
            let found = format!("{path}: the limit {limit} of {}", directory.path);
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                found,
                format!("the limit is dropped; in `disks:`, {rule}"),
            );
        }
        validation.is_ok()
    });

    let mark = directory.mark.filter(|mark| *mark != '~');
    if directory.mark != mark {
        let advice = "the mark is dropped: if the size of that file system changes \
                      significantly, mfschunkserver treats the disk as damaged";
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            format!("{path}: the mark ~ of {}", directory.path),
            advice,
        );
    }

    ChunkDisk { path: directory.path, limit, mark, device: None, lvm: None, fs: "xfs".to_owned() }
}

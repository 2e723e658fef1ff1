//! The health rule for a node's memory and system disks: [`check_node_resources`].

use super::super::catalogue::node;
use super::super::local::NodeLocalState;
use super::super::{ClusterReport, Findings, NodeView};
use crate::inventory::model::NodeRole;

/// With less free space than this on a system disk, packages and logs no longer fit.
const SYSTEM_DISK_LOW_BYTES: u64 = 256 << 20;
/// With less free space than this on a system disk, writes fail.
const SYSTEM_DISK_FULL_BYTES: u64 = 16 << 20;
/// The warning threshold for `/run`, which is in memory and only holds small state files.
const RUN_LOW_BYTES: u64 = 4 << 20;
/// The critical threshold for `/run`. `mfs-ha prove` uses the same value.
const RUN_FULL_BYTES: u64 = 1 << 20;
/// The share of a master's memory that mfsmaster may use. Every hour a forked copy saves the
/// metadata, and pages that change meanwhile need additional memory.
pub const MAX_MASTER_MEMORY_PERCENT: u64 = 85;

/// Reports system disks that are read-only or nearly full, a nearly full `/run`, and masters on
/// which mfsmaster needs almost all memory.
pub fn check_node_resources(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states() {
        if view.has_role(NodeRole::Master) {
            check_master_memory(report, view, findings);
        }
        check_read_only_filesystems(view, local, findings);
        check_run_space(view, local, findings);
        check_system_disk_space(view, local, findings);
    }
}

/// Reports a master on which mfsmaster needs almost all memory.
fn check_master_memory(report: &ClusterReport, view: &NodeView, findings: &mut Findings) {
    let needed = report.master_report().map_or(0, |master_report| master_report.info.memory);
    let memory = view.facts.system.memory;

    // A standby with less memory than mfsmaster needs is reported by
    // `check_standby_matches_active`.
    let barely_fits = needed <= memory && needed * 100 > memory * MAX_MASTER_MEMORY_PERCENT;
    if barely_fits {
        let message = format!(
            "the node has {} MiB of memory, mfsmaster needs {} MiB",
            memory >> 20,
            needed >> 20
        );
        findings.add(
            &node::MEMORY_LOW,
            &view.name,
            message,
            format!("at most {MAX_MASTER_MEMORY_PERCENT} % of the memory"),
        );
    }
}

/// Reports system disks that have become read-only.
fn check_read_only_filesystems(view: &NodeView, local: &NodeLocalState, findings: &mut Findings) {
    for path in &local.read_only {
        let first =
            if view.is_primary() == Some(true) { "run `mfsctl switchover`, then " } else { "" };
        let fix = format!(
            "{first}reboot the node to check and repair the file system; `dmesg` on the node shows \
             why it became read-only"
        );
        findings.add_with_fix(
            &node::NODE_FULL,
            &view.name,
            format!("{path} is read-only"),
            "writable",
            fix,
        );
    }
}

/// Reports a nearly full `/run`.
fn check_run_space(view: &NodeView, local: &NodeLocalState, findings: &mut Findings) {
    if let Some(free) = local.free_bytes.get("/run").filter(|free| **free < RUN_LOW_BYTES) {
        let definition = if *free < RUN_FULL_BYTES { &node::NODE_FULL } else { &node::NODE_LOW };
        let fix = "free up space in /run on the node: `du -ax /run | sort -n | tail` shows the \
                   largest files";
        findings.add_with_fix(
            definition,
            &view.name,
            format!("/run has {} KiB free", free >> 10),
            format!("{} MiB or more", RUN_LOW_BYTES >> 20),
            fix,
        );
    }
}

/// Reports the free space of the system disk that has the least.
fn check_system_disk_space(view: &NodeView, local: &NodeLocalState, findings: &mut Findings) {
    let disks = local.free_bytes.iter().filter(|(path, _)| *path != "/run");
    let Some((path, free)) = disks.min_by_key(|(_, free)| **free) else { return };

    let name = &view.name;
    let mib = free >> 20;
    let message = format!("{path} has {mib} MiB free");
    let expected = format!("{} MiB or more", SYSTEM_DISK_LOW_BYTES >> 20);
    let fix = format!(
        "free up space under {path} on the node (`du -x --max-depth=3 {path} | sort -n`, \
         `journalctl --vacuum-size=100M`)"
    );

    match *free {
        free if free < SYSTEM_DISK_FULL_BYTES => {
            findings.add_with_fix(&node::NODE_FULL, name, message, expected, fix)
        }
        free if free < SYSTEM_DISK_LOW_BYTES => {
            findings.add_with_fix(&node::NODE_LOW, name, message, expected, fix)
        }
        _ => findings.add_ok_if_none(name, message, expected),
    }
}

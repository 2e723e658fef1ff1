//! Health rules for what the MooseFS master reports about itself, its chunkservers, their disks and
//! the chunks. Each public `check_` function is a rule, starting with [`check_master_answers`].

use ::moosefs::protocol::{
    ChunkLoop, ChunkserverDisk, ChunkserverInfo, ChunkserverLoad, MaintenanceMode, MasterReport,
};
use jobs::problems::{self, SPACE_CRITICAL_PERCENT, SPACE_WARNING_PERCENT};

use super::super::catalogue::moosefs;
use super::super::local::configured_disk_paths;
use super::super::{
    CLUSTER, ClusterReport, Findings, MasterQueryError, MasterQueryResult, NodeView,
};
use super::shared::definition_of;
use super::{failover, identity};
use crate::fact::capability::INVALID_DISKS;
use crate::fact::ha_agent::master_client_port;
use crate::inventory::model::{NodeRole, VersionLine};

/// The number of reads per hour that makes their average time meaningful. On a disk that was spun
/// down, a few reads take seconds.
const MIN_READS_FOR_AVERAGE: u32 = 1000;
/// An average read time that a healthy disk only reaches with about a hundred reads queued.
const SLOW_READ_MS: u64 = 1000;

/// Reports if the MooseFS master does not answer, or answers but does not serve.
pub fn check_master_answers(report: &ClusterReport, findings: &mut Findings) {
    let expected = &format!("an answer on port {}", master_client_port(&report.inventory));
    match &report.master {
        MasterQueryResult::Answered { address, report, .. } => {
            let message = format!(
                "the MooseFS master answers at {address}, metadata version {}",
                report.info.metadata_version
            );
            if report.info.serving {
                findings.add_ok(CLUSTER, message, expected);
            } else {
                findings.add(
                    &moosefs::MASTER_NOT_SERVING,
                    CLUSTER,
                    format!("{message}, but does not serve"),
                    "a serving master",
                );
            }
        }
        MasterQueryResult::Silent { reason } => {
            // The master may be healthy, but neither sshd's forwarding nor bash on the nodes can
            // connect mfsctl to it.
            let (problem, remedy) = if matches!(reason, MasterQueryError::ForwardingForbidden(_)) {
                let remedy = "install `bash` on the nodes; or allow forwarding in sshd_config \
                              (`AllowTcpForwarding yes`, no `DisableForwarding`), and reload sshd";
                ("mfsctl cannot query the MooseFS master", remedy.to_owned())
            } else {
                ("the MooseFS master does not answer", moosefs::MASTER_SILENT.fix_for_node(CLUSTER))
            };

            let fix = failover::outage_recovery_fix(report).unwrap_or(remedy);
            findings.add_with_fix(
                &moosefs::MASTER_SILENT,
                CLUSTER,
                format!("{problem}: {reason}"),
                expected,
                fix,
            );
        }
    }
}

/// Reports if the master runs another MooseFS release line than the inventory specifies.
pub fn check_master_release_line(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let (major, line) = match report.version_line {
        VersionLine::V2 => (2, "2.0"),
        VersionLine::V3 => (3, "3.0"),
        VersionLine::V4 => (4, "4"),
    };
    let message = format!("the master runs MooseFS {}", master_report.version);
    if master_report.version.major == major {
        findings.add_ok(CLUSTER, message, format!("line {line}"));
    } else {
        findings.add_with_fix(
            &moosefs::MASTER_LINE,
            CLUSTER,
            message,
            format!("line {line}, as the inventory says"),
            match master_report.version.major < major {
                true => format!(
                    "run `mfsctl upgrade all --to {line}`, or set moosefs.version to {} in the \
                     inventory",
                    master_report.version.major
                ),
                false => format!(
                    "set moosefs.version to {} in the inventory",
                    master_report.version.major
                ),
            },
        );
    }
}

/// Reports chunkservers of the inventory that are not connected, and chunkservers that the master
/// knows but the inventory does not.
pub fn check_chunkservers_connected(report: &ClusterReport, findings: &mut Findings) {
    if report.master_report().is_none() {
        return;
    }
    let expected = "connected to the master";
    for node in report.with_role(NodeRole::Chunkserver) {
        let (definition, message) = match report.chunkserver(node) {
            Some(s) if s.connected => {
                findings.add_ok(&node.name, format!("chunkserver {} is connected", s.id), expected);
                continue;
            }
            Some(s) => match problems::check_chunkserver(s) {
                Some(problem) => (definition_of(problem.kind), problem.message),
                None => (
                    &moosefs::CHUNKSERVER_AWAY_PLANNED,
                    format!("chunkserver {} is offline, in maintenance", s.id),
                ),
            },
            None => (&moosefs::CHUNKSERVER_NEVER_SEEN, problems::chunkserver_never_seen().message),
        };

        if let Some((definition, message)) = identity::diagnose_identity_conflict(report, node) {
            findings.add(definition, &node.name, message, expected);
            continue;
        }

        let remedy = match node.chunkserver_running {
            // The daemon runs, so the master must be rejecting it.
            Some(true) => &moosefs::CHUNKSERVER_NEVER_SEEN,
            _ if *definition == moosefs::CHUNKSERVER_AWAY_PLANNED => definition,
            _ => &moosefs::CHUNKSERVER_AWAY,
        };
        findings.add_with_fix(
            definition,
            &node.name,
            message,
            expected,
            remedy.fix_for_node(&node.name),
        );
    }

    for server in report.unknown_chunkservers() {
        let state = if server.connected { "connected" } else { "offline" };
        let name = report.name_of(server.address);
        if report.node(&name).is_some_and(|node| node.has_role(NodeRole::Chunkserver)) {
            let message = format!(
                "chunkserver {} ({state}) was removed, but the master still lists it",
                server.id
            );
            let fix = format!(
                "`mfsctl node remove {name}` removes it; or, to keep it: `mfsctl node add {name}`"
            );
            findings.add_with_fix(
                &moosefs::CHUNKSERVER_STRANGE,
                &name,
                message,
                "no chunkserver that was removed",
                fix,
            );
            continue;
        }

        let message = format!(
            "chunkserver {} ({}:{}, {state}) is not in the inventory",
            server.id, server.address, server.port
        );
        let fix = if server.connected {
            "add it to the inventory".to_owned()
        } else {
            moosefs::CHUNKSERVER_STRANGE
                .fix_for_node(&name)
                .replace("ADDRESS", &server.address.to_string())
        };

        findings.add_with_fix(
            &moosefs::CHUNKSERVER_STRANGE,
            &name,
            message,
            "every chunkserver in the inventory",
            fix,
        );
    }
}

/// Reports chunkservers that run an older or newer version than the master.
pub fn check_chunkserver_versions(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    for server in &master_report.chunkservers {
        let Some(version) = server.version else { continue };
        let name = report.name_of(server.address);
        let expected = format!("{}, the master's", master_report.version);
        let message = format!("its chunkserver runs {version}");
        if version == master_report.version {
            findings.add_ok(&name, message, expected);
        } else if version > master_report.version {
            let fix = format!("run `mfsctl upgrade masters --to {version}`");
            findings.add_with_fix(
                &moosefs::CHUNKSERVER_NEWER,
                &name,
                message + ", newer than the master",
                expected,
                fix,
            );
        } else {
            let fix = format!(
                "run `mfsctl upgrade chunkservers --to {}`: it upgrades one chunkserver at a time, \
                 and also restarts outdated processes",
                master_report.version
            );
            findings.add_with_fix(
                &moosefs::CHUNKSERVER_OLDER,
                &name,
                message + ", older than the master",
                expected,
                fix,
            );
        }
    }
}

/// Returns the commands that end the maintenance mode of these chunkservers. mfsctl only handles
/// those in the inventory; the others need `mfscli`.
fn end_maintenance_commands<'a>(
    report: &ClusterReport,
    servers: impl Iterator<Item = &'a ChunkserverInfo>,
) -> String {
    let mut managed = Vec::new();
    let mut unmanaged = Vec::new();
    for server in servers {
        let name = report.name_of(server.address);
        match report.node(&name) {
            Some(_) => managed.push(name),
            None => unmanaged.push(format!(
                "`mfscli -H {} -CM0/{}/{}` on a master",
                report.vip, server.registered_address, server.port
            )),
        }
    }
    let mfsctl_command =
        (!managed.is_empty()).then(|| format!("`mfsctl maintenance off {}`", managed.join(" ")));
    mfsctl_command.into_iter().chain(unmanaged).collect::<Vec<_>>().join("; ")
}

/// Returns advice on how to start these stopped chunkservers. mfsctl only starts those in the
/// inventory.
fn start_chunkservers_advice<'a>(
    report: &ClusterReport,
    servers: impl Iterator<Item = &'a ChunkserverInfo>,
) -> String {
    let (managed, unmanaged): (Vec<String>, Vec<String>) = servers
        .map(|server| report.name_of(server.address))
        .partition(|name| report.node(name).is_some());
    let mfsctl_command =
        (!managed.is_empty()).then(|| format!("`mfsctl start {}`", managed.join(" ")));
    let unmanaged = (!unmanaged.is_empty())
        .then(|| format!("start the chunkserver on {}", unmanaged.join(" and on ")));
    mfsctl_command.into_iter().chain(unmanaged).collect::<Vec<_>>().join("; ")
}

/// Reports chunkservers in maintenance mode, including the temporary mode that follows a clean
/// stop.
pub fn check_chunkserver_maintenance(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    for server in &master_report.chunkservers {
        let name = report.name_of(server.address);
        match server.maintenance {
            MaintenanceMode::Off => {}
            MaintenanceMode::On => {
                let expiry = report.maintenance_expiry(server);
                let until = expiry
                    .map(|l| {
                        format!(
                            "; ends {} (started by {}: {})",
                            l.format_remaining(),
                            l.started_by,
                            l.note
                        )
                    })
                    .unwrap_or_default();

                let message = format!(
                    "its chunkserver is in maintenance: its chunks are not replicated while it is \
                     offline{until}"
                );
                let ends = if expiry.is_some() {
                    "maintenance also ends automatically"
                } else {
                    "maintenance does not end automatically"
                };
                let fix = format!(
                    "when the work is done: {}; {ends}",
                    end_maintenance_commands(report, std::iter::once(server))
                );
                findings.add_with_fix(
                    &moosefs::CHUNKSERVER_MAINTENANCE,
                    &name,
                    message,
                    "maintenance off",
                    fix,
                );
            }
            MaintenanceMode::Temporary(remaining_secs) => {
                let time = remaining_secs.map_or_else(
                    || "some time".to_owned(),
                    |remaining_secs| format!("another {remaining_secs} s"),
                );
                let message = format!(
                    "its chunkserver was stopped cleanly: the master waits {time} before it \
                     creates new replicas"
                );
                let start = if report.node(&name).is_some() {
                    format!("run `mfsctl start {name}`")
                } else {
                    "start it again".to_owned()
                };
                let fix = format!(
                    "{start} in time; otherwise the master replicates its chunks to other \
                     chunkservers"
                );
                findings.add_with_fix(
                    &moosefs::CHUNKSERVER_STOPPED,
                    &name,
                    message,
                    "maintenance off",
                    fix,
                );
            }
        }
    }
}

/// Reports chunkservers that are overloaded, recovering from an overload or rebalancing their
/// disks.
pub fn check_chunkserver_load(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    for server in master_report.chunkservers.iter().filter(|s| s.connected) {
        let name = report.name_of(server.address);
        let expected = "normal load";
        match server.load {
            ChunkserverLoad::Normal => {
                findings.add_ok(&name, format!("queue of {} operations", server.queue), expected)
            }
            ChunkserverLoad::Overloaded => {
                let message =
                    format!("its chunkserver is overloaded, queue of {} operations", server.queue);
                findings.add(&moosefs::CHUNKSERVER_OVERLOADED, &name, message, expected);
            }
            ChunkserverLoad::Grace(remaining_secs) => {
                let message = format!(
                    "its chunkserver is recovering from an overload: no new chunks for another \
                     {remaining_secs} s"
                );
                findings.add(&moosefs::CHUNKSERVER_GRACE, &name, message, expected);
            }
            ChunkserverLoad::FastRebalance | ChunkserverLoad::Rebalance => {
                findings.add(
                    &moosefs::CHUNKSERVER_REBALANCING,
                    &name,
                    "its chunkserver is rebalancing its disks",
                    expected,
                );
            }
        }
    }
}

/// Returns the disk whose reads are far slower than those of all others although it is not busier,
/// together with the next slowest disk's average in milliseconds.
///
/// Only a single outlier counts, because several slow disks may just be busy or of another type
/// than the rest.
fn find_slow_disk(report: &ClusterReport) -> Option<(&ChunkserverDisk, u64)> {
    let all =
        report.with_role(NodeRole::Chunkserver).filter_map(|node| node.disks.as_ref()).flatten();
    let mut busy: Vec<&ChunkserverDisk> =
        all.filter(|disk| disk.earlier_reads.count >= MIN_READS_FOR_AVERAGE).collect();
    busy.sort_by_key(|disk| std::cmp::Reverse(disk.earlier_reads.average_ms()));
    let [slowest, next, _, ..] = busy[..] else { return None };
    let next_slowest_ms = next.earlier_reads.average_ms();
    let limit = SLOW_READ_MS.max(10 * next_slowest_ms);
    let sum: u64 = busy.iter().map(|disk| u64::from(disk.earlier_reads.count)).sum();
    let is_busier_than_average = u64::from(slowest.earlier_reads.count) > sum / busy.len() as u64;
    // A disk that stalled briefly is slow in only one of the two periods. The few reads of one
    // minute vary, so their limit is lower to keep the finding from flapping.
    let is_slow = slowest.earlier_reads.average_ms() >= limit
        && slowest.last_minute_reads.average_ms() >= limit / 4;
    (is_slow && !is_busier_than_average).then_some((slowest, next_slowest_ms))
}

/// Returns a warning to append to advice to restart a chunkserver while chunks are endangered,
/// because it may hold their last copy. Otherwise returns an empty string.
pub fn restart_caveat(report: &ClusterReport) -> &'static str {
    let endangered =
        report.master_report().is_some_and(|master_report| master_report.chunks.all.endangered > 0);
    if endangered {
        "; not while chunks are endangered: their last replicas may be on this node"
    } else {
        ""
    }
}

/// Returns whether a chunkserver has several disks and a version that does not start if one of them
/// is unusable.
pub fn needs_all_disks(report: &ClusterReport, node: &NodeView) -> bool {
    !node.facts.has_capability(&INVALID_DISKS)
        && report.inventory_node(node).is_some_and(|node| node.disks.len() > 1)
}

/// Reports chunkserver disks that are damaged, had I/O errors, are being scanned or emptied, are
/// very slow, are unused, or whose state is unknown.
pub fn check_chunkserver_disks(report: &ClusterReport, findings: &mut Findings) {
    let expected = "every disk ok";
    let slow = find_slow_disk(report);
    for node in report.with_role(NodeRole::Chunkserver) {
        let Some(disks) = &node.disks else {
            if let Some(reason) = &node.disks_unknown_reason {
                findings.add(
                    &moosefs::DISKS_UNKNOWN,
                    &node.name,
                    problems::disks_unknown(reason).message,
                    expected,
                );
            }
            continue;
        };

        for disk in disks {
            let message = format!("disk {} is {}", disk.path, disk.state_label());
            if let Some(problem) = problems::check_disk(disk) {
                let current_size = node
                    .facts
                    .moosefs
                    .disks
                    .get(disk.path.trim_end_matches('/'))
                    .and_then(|dir| Some(dir.space?.total));
                let fix = if identity::was_resized(disk.total, current_size) {
                    "only its size changed: run `systemctl restart moosefs-chunkserver` on the node"
                } else if needs_all_disks(report, node) {
                    "see the chunkserver's log; replace the disk, or repair it and restart the \
                     chunkserver: this version does not start while a disk cannot be used, unless \
                     that disk is commented out in mfshdd.cfg"
                } else {
                    "see the chunkserver's log; replace the disk, or repair it and restart the \
                     chunkserver"
                };

                findings.add_with_fix(
                    definition_of(problem.kind),
                    &node.name,
                    problem.message,
                    expected,
                    fix,
                );
            } else if let Some(error) = disk.last_error {
                let message = format!(
                    "disk {} had an I/O error at {} (seconds since 1970) on chunk {:016X}",
                    disk.path, error.time, error.chunk
                );
                let fix = moosefs::DISK_ERROR.fix_for_node(&node.name) + restart_caveat(report);
                findings.add_with_fix(&moosefs::DISK_ERROR, &node.name, message, expected, fix);
            } else if disk.marked_for_removal && !disk.scanning {
                // The removal mark stays if no mfsctl run waits for the removal to finish.
                let (what, which) = match disks.iter().all(|disk| disk.marked_for_removal) {
                    true => ("node", node.name.clone()),
                    false => ("disk", format!("{} {}", node.name, disk.path.trim_end_matches('/'))),
                };
                let fix = format!(
                    "`mfsctl {what} remove {which}` finishes its removal; `mfsctl {what} add \
                     {which}` cancels it"
                );
                findings.add_with_fix(&moosefs::DISK_BUSY, &node.name, message, expected, fix);
            } else if disk.scanning {
                findings.add(&moosefs::DISK_BUSY, &node.name, message, expected);
            } else if let Some((_, others)) = slow.filter(|(slow, _)| std::ptr::eq(*slow, disk)) {
                let average = disk.earlier_reads.average_ms();
                let path = disk.path.trim_end_matches('/');
                let message = format!(
                    "a read from disk {path} takes {average} ms on average, from every other disk \
                     {others} ms or less"
                );
                let first =
                    if disks.len() > 1 { "" } else { "add another disk to the node, then " };
                let fix = format!(
                    "check the disk (kernel log, SMART); if it is failing, {first}`mfsctl disk \
                     remove {} {path}` moves its chunks elsewhere",
                    node.name
                );
                findings.add_with_fix(&moosefs::DISK_SLOW, &node.name, message, expected, fix);
            }
        }

        for path in &node.expected_disks {
            if !disks.iter().any(|d| d.is_at(path)) {
                let is_configured = configured_disk_paths(&node.facts).any(|named| named == path)
                    && node.local.as_ref().is_some_and(|l| !l.unmounted_disks.contains(path));
                // Before 3.0.104 a reload would delete the chunks of such a disk
                // (`capability::RELOAD_KEEPS_CHUNKS`).
                let flagged = disks.iter().find(|d| d.damaged && d.chunks > 0);
                let fix = match (is_configured, flagged) {
                    (true, None) => {
                        "run `systemctl reload moosefs-chunkserver` on the node; if the problem \
                         persists, see the chunkserver's log"
                            .to_owned()
                    }
                    (true, Some(other)) => {
                        format!(
                            "repair {} first, and restart the chunkserver: a reload may delete the \
                             chunks of that disk",
                            other.path
                        )
                    }
                    (false, _) => {
                        format!("run `mfsctl provision --limit {} --only chunkservers`", node.name)
                    }
                };

                findings.add_with_fix(
                    &moosefs::DISK_UNUSED,
                    &node.name,
                    format!("disk {path} is not used by the chunkserver"),
                    "every disk of the inventory used",
                    fix,
                );
            }
        }
        findings.add_ok_if_none(&node.name, format!("{} disks ok", disks.len()), expected);
    }
}

/// Reports if the cluster's space is nearly used up, or if single chunkservers are full.
pub fn check_cluster_space(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let Some(used) = problems::used_space_percent(&master_report.info) else { return };
    if let Some(problem) = problems::check_space(used) {
        let limit =
            if problem.kind.is_critical() { SPACE_CRITICAL_PERCENT } else { SPACE_WARNING_PERCENT };
        findings.add(
            definition_of(problem.kind),
            CLUSTER,
            problem.message,
            format!("below {limit} %"),
        );
    } else {
        findings.add_ok(
            CLUSTER,
            format!("{used:.0} % of the space is used"),
            format!("below {SPACE_WARNING_PERCENT} %"),
        );
    }

    for server in &master_report.chunkservers {
        if let Some(problem) = problems::check_chunkserver_space(server, used) {
            findings.add(
                definition_of(problem.kind),
                &report.name_of(server.address),
                problem.message,
                "more than 1 % free",
            );
        }
    }
}

/// Explains whether the master is making the missing copies by itself, or what prevents that and
/// how to fix it.
fn explain_replication_progress(report: &ClusterReport, master_report: &MasterReport) -> String {
    let names = |predicate: &dyn Fn(&&ChunkserverInfo) -> bool| {
        master_report
            .chunkservers
            .iter()
            .filter(predicate)
            .map(|s| report.name_of(s.address))
            .collect::<Vec<_>>()
            .join(", ")
    };

    let disconnected = names(&|s| !s.connected);
    // mfsmaster treats a clean stop as a maintenance of half an hour.
    let was_stopped = |s: &&ChunkserverInfo| {
        !s.connected && matches!(s.maintenance, MaintenanceMode::Temporary(_))
    };
    let is_in_maintenance =
        |s: &&ChunkserverInfo| s.maintenance != MaintenanceMode::Off && !was_stopped(s);
    let stopped = names(&was_stopped);
    let in_maintenance = names(&is_in_maintenance);

    // mfsmaster only delays replication while every disconnected server is in maintenance (csdb.c).
    // A connected server in maintenance just gets no new copies.
    let waits = master_report
        .chunkservers
        .iter()
        .all(|s| s.connected || s.maintenance != MaintenanceMode::Off);

    // A copy needs a server that has none yet.
    let accepting = master_report.chunkservers.iter().filter(|s| s.accepts_copies()).count();
    // The highest goal among the chunks that lack copies.
    let highest_unmet_goal = master_report
        .chunks
        .table
        .iter()
        .enumerate()
        .rposition(|(goal, row)| row.iter().take(goal).skip(1).any(|n| *n > 0))
        .unwrap_or(0);

    let servers = master_report.chunkservers.len();
    if waits && !stopped.is_empty() {
        let start = start_chunkservers_advice(
            report,
            master_report.chunkservers.iter().filter(was_stopped),
        );
        format!("no replicas are created yet because {stopped} was stopped cleanly: {start}")
    } else if waits && !in_maintenance.is_empty() {
        let what = if disconnected.is_empty() {
            format!("created on {in_maintenance} while it")
        } else {
            format!("created while {in_maintenance}")
        };
        format!(
            "no replicas are {what} is in maintenance: {}",
            end_maintenance_commands(
                report,
                master_report.chunkservers.iter().filter(is_in_maintenance)
            )
        )
    } else if accepting < 2 {
        format!(
            "no replicas can be created: {accepting} connected chunkservers have free space, two \
             are needed; bring one back or add one"
        )
    } else if !disconnected.is_empty() {
        format!(
            "replicas are being created on the connected chunkservers; bring {disconnected} back"
        )
    } else if highest_unmet_goal > servers {
        format!(
            "some files need {highest_unmet_goal} replicas, each on a different chunkserver, but \
             the cluster has {servers}: add a chunkserver, or lower the goal (`mfsctl goal set \
             {servers} PATH --recursive`)"
        )
    } else {
        let done = match master_report.optional_stats.chunk_loop {
            Some(ChunkLoop { ended: Some(_), copied: 0, .. }) => {
                "but mfsmaster created no replica in its last check of all chunks; if the count is \
                 unchanged after the next check, see `mfsctl logs` and the chunkservers' disks"
                    .to_owned()
            }
            Some(ChunkLoop { ended: Some(_), copied, .. }) => {
                format!("mfsmaster creates the replicas, {copied} in its last check of all chunks")
            }
            _ => {
                "mfsmaster creates the replicas during its regular check of all chunks (every 300 \
                 s or more)"
                    .to_owned()
            }
        };
        format!("all chunkservers are connected and have free space: {done}")
    }
}

/// Reports chunks that are missing, endangered, below their goal or kept in one copy only, and
/// counters that have not settled.
pub fn check_chunks(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let totals = &master_report.chunks.all;
    if !master_report.chunks.progress.is_settled() {
        let message = "chunkservers are connecting or disconnecting: the master is still counting \
                       chunks";
        findings.add(&moosefs::CHUNKS_COUNTING, CLUSTER, message, "settled counters");
    }
    if let Some(problem) = problems::check_missing_chunks(totals) {
        let named = match master_report.optional_stats.missing_files.first() {
            Some(file) => format!(", among them {file}; `mfsctl file check` names all"),
            // Only files in the trash.
            None if master_report.optional_stats.missing.as_ref().is_some_and(|m| m.listed > 0) => {
                "; `mfsctl file check` names them".to_owned()
            }
            None => "; `mfsctl file check /` names them".to_owned(),
        };
        let message = problem.message + &named;
        let mut disks = report
            .with_role(NodeRole::Chunkserver)
            .filter_map(|node| node.disks.as_ref())
            .flatten();

        // As after each start of mfsmaster, and after a power cut.
        let counting =
            !master_report.chunks.progress.is_settled() || disks.any(|disk| disk.scanning);
        let fix = if master_report.chunkservers.iter().any(|s| !s.connected) {
            "bring the missing chunkservers back; do not repair or delete files before all of them \
             are connected"
        } else if counting {
            "all chunkservers are connected, but not all of their chunks are counted yet: check \
             again in a minute; do not repair or delete files until then"
        } else {
            "all chunkservers are connected: `mfsctl file repair --all` lists the damaged files, \
             and asks before it recovers or discards their chunks"
        };
        findings.add_with_fix(definition_of(problem.kind), CLUSTER, message, "0 missing", fix);
    }

    if let Some(problem) = problems::check_endangered_chunks(totals) {
        let fix = format!(
            "do not stop any chunkserver now; {}",
            explain_replication_progress(report, master_report)
        );
        findings.add_with_fix(
            definition_of(problem.kind),
            CLUSTER,
            problem.message,
            "0 endangered",
            fix,
        );
    }

    if totals.undergoal > 0 {
        let message = format!("{} chunks have fewer replicas than their goal", totals.undergoal);
        findings.add_with_fix(
            &moosefs::CHUNKS_UNDERGOAL,
            CLUSTER,
            message,
            "0 under goal",
            explain_replication_progress(report, master_report),
        );
    }

    if totals.single_copy > 0 {
        let message = format!(
            "{} chunks have goal 1: they cannot be read while their chunkserver is offline",
            totals.single_copy
        );
        findings.add(
            &moosefs::CHUNKS_SINGLE,
            CLUSTER,
            message,
            "2 or more replicas of every chunk",
        );
    }

    if totals.below_goal() == 0 {
        findings.add_ok(
            CLUSTER,
            format!("{} chunks, all fully replicated", totals.live_chunks()),
            "0 missing, endangered or under goal",
        );
    }
}

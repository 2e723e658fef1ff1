//! Health rules for the chunkservers as the master sees them: connection, version, maintenance mode
//! and load.

use ::moosefs::protocol::{ChunkserverInfo, ChunkserverLoad, MaintenanceMode};
use jobs::problems;

use super::super::catalogue::moosefs;
use super::super::replication::end_maintenance_commands;
use super::super::{ChunkserverView, ClusterReport, Findings};
use super::identity;
use super::shared::definition_of;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Reports chunkservers of the inventory that are not connected, and chunkservers that the master
/// knows but the inventory does not.
pub fn check_chunkservers_connected(report: &ClusterReport, findings: &mut Findings) {
    if report.master_report().is_none() {
        return;
    }

    for server in report.chunkservers() {
        check_chunkserver_connected(report, server, findings);
    }
    for server in report.unknown_chunkservers() {
        add_unknown_chunkserver_finding(report, server, findings);
    }
}

/// Reports whether a chunkserver of the inventory is connected, and if not, why.
fn check_chunkserver_connected(
    report: &ClusterReport,
    server: ChunkserverView,
    findings: &mut Findings,
) {
    let node = server.node;
    let instance = server.definition.files().instance;
    let prefix = instance.map(|name| format!("{name}: ")).unwrap_or_default();

    let expected = "connected to the master";
    let (definition, message) = match server.entry {
        Some(s) if s.connected => {
            findings.add_ok(
                &node.name,
                format!("{prefix}chunkserver {} is connected", s.id),
                expected,
            );
            return;
        }
        Some(s) => match problems::check_chunkserver(s) {
            Some(problem) => (definition_of(problem.kind), problem.message),
            // A daemon that exits because of a broken disk stops cleanly too.
            None if s.maintenance != MaintenanceMode::On => (
                &moosefs::CHUNKSERVER_AWAY_PLANNED,
                format!("chunkserver {} is offline, since its daemon has stopped", s.id),
            ),
            None => (
                &moosefs::CHUNKSERVER_AWAY_PLANNED,
                format!("chunkserver {} is offline, in maintenance", s.id),
            ),
        },
        None => (&moosefs::CHUNKSERVER_NEVER_SEEN, problems::chunkserver_never_seen().message),
    };

    if let Some((definition, message)) = identity::diagnose_identity_conflict(report, node) {
        findings.add(definition, &node.name, message, expected);
        return;
    }

    let (remedy, detail) = match server.is_running() {
        Some(true) => (&moosefs::CHUNKSERVER_NEVER_SEEN, ", although its daemon runs"),
        _ if *definition == moosefs::CHUNKSERVER_AWAY_PLANNED => (definition, ""),
        _ => (&moosefs::CHUNKSERVER_AWAY, ""),
    };
    findings.add_with_fix(
        definition,
        &node.name,
        prefix + &message + detail,
        expected,
        remedy.fix_for_node(&node.name),
    );
}

/// Adds the finding for a chunkserver that the master lists, but that was removed or is not in the
/// inventory.
fn add_unknown_chunkserver_finding(
    report: &ClusterReport,
    server: &ChunkserverInfo,
    findings: &mut Findings,
) {
    let state = if server.connected { "connected" } else { "offline" };
    let name = report.name_of(server.address);

    let node = report.node(&name).filter(|node| node.has_role(NodeRole::Chunkserver));
    if node.is_some_and(|node| node.removed) {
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
        return;
    }

    let message = format!(
        "chunkserver {} ({}:{}, {state}) is not in the inventory",
        server.id, server.address, server.port
    );
    let fix = match (server.connected, node) {
        (true, None) => "add it to the inventory".to_owned(),
        (true, Some(_)) => format!("add it to the `instances` of {name} in the inventory"),
        (false, _) => {
            let port = node.map(|_| format!(":{}", server.port)).unwrap_or_default();
            let address = format!("{}{port}", server.address);
            moosefs::CHUNKSERVER_STRANGE.fix_for_node(&name).replace("ADDRESS", &address)
        }
    };

    findings.add_with_fix(
        &moosefs::CHUNKSERVER_STRANGE,
        &name,
        message,
        "every chunkserver in the inventory",
        fix,
    );
}

/// Returns `chunkserver`, followed by the name of an instance.
fn noun(report: &ClusterReport, entry: &ChunkserverInfo) -> String {
    report
        .chunkserver_with_entry(entry)
        .map_or_else(|| "chunkserver".to_owned(), |server| server.definition.noun())
}

/// Reports chunkservers that run an older or newer version than the master.
pub fn check_chunkserver_versions(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    for server in &master_report.chunkservers {
        let Some(version) = server.version else { continue };
        let name = report.name_of(server.address);
        let expected = format!("{}, the master's", master_report.version);
        let message = format!("its {} runs {version}", noun(report, server));
        if version == master_report.version {
            findings.add_ok(&name, message, expected);
        } else if version > master_report.version {
            let fix = format!("run `mfsctl upgrade masters --to-version {version}`");
            findings.add_with_fix(
                &moosefs::CHUNKSERVER_NEWER,
                &name,
                message + ", newer than the master",
                expected,
                fix,
            );
        } else {
            let fix = format!(
                "run `mfsctl upgrade chunkservers --to-version {}`: it upgrades one chunkserver at \
                 a time, and also restarts outdated processes",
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

/// Reports chunkservers in maintenance mode, including the temporary mode that follows a clean
/// stop.
pub fn check_chunkserver_maintenance(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    for server in &master_report.chunkservers {
        match server.maintenance {
            MaintenanceMode::Off => {}
            MaintenanceMode::On => add_maintenance_finding(report, server, findings),
            MaintenanceMode::Temporary(remaining_secs) => {
                add_clean_stop_finding(report, server, remaining_secs, findings);
            }
        }
    }
}

/// Adds the finding for a chunkserver that an operator has put into maintenance mode.
fn add_maintenance_finding(
    report: &ClusterReport,
    server: &ChunkserverInfo,
    findings: &mut Findings,
) {
    let name = report.name_of(server.address);
    let expiry = report.maintenance_expiry(server);
    let until = expiry.map_or_else(String::new, |expiry| {
        let remaining = expiry.format_remaining();
        format!("; ends {remaining} (started by {}: {})", expiry.started_by, expiry.note)
    });
    let message = format!(
        "its {} is in maintenance: its chunks are not replicated while it is offline{until}",
        noun(report, server)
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

/// Adds the finding for a cleanly stopped chunkserver, for which the master still waits.
fn add_clean_stop_finding(
    report: &ClusterReport,
    server: &ChunkserverInfo,
    remaining_secs: Option<u32>,
    findings: &mut Findings,
) {
    let name = report.name_of(server.address);
    let time = remaining_secs.map_or_else(
        || "some time".to_owned(),
        |remaining_secs| format!("another {remaining_secs} s"),
    );
    let message = format!(
        "its {} was stopped cleanly: the master waits {time} before it creates new replicas",
        noun(report, server)
    );

    let start = if report.node(&name).is_some() {
        format!("run `mfsctl start {name}`")
    } else {
        "start it again".to_owned()
    };
    let fix = format!(
        "{start} in time; otherwise the master replicates its chunks to other chunkservers"
    );
    findings.add_with_fix(&moosefs::CHUNKSERVER_STOPPED, &name, message, "maintenance off", fix);
}

/// Reports chunkservers that are overloaded, recovering from an overload or rebalancing their
/// disks.
pub fn check_chunkserver_load(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    for server in master_report.chunkservers.iter().filter(|s| s.connected) {
        let name = report.name_of(server.address);
        let expected = "normal load";
        match server.load {
            ChunkserverLoad::Normal => findings.add_ok(
                &name,
                format!("queue of {}", format_count(server.queue, "operation")),
                expected,
            ),
            ChunkserverLoad::Overloaded => {
                let message = format!(
                    "its {} is overloaded, queue of {}",
                    noun(report, server),
                    format_count(server.queue, "operation")
                );
                findings.add(&moosefs::CHUNKSERVER_OVERLOADED, &name, message, expected);
            }
            ChunkserverLoad::Grace(remaining_secs) => {
                let message = format!(
                    "its {} is recovering from an overload: no new chunks for another \
                     {remaining_secs} s",
                    noun(report, server)
                );
                findings.add(&moosefs::CHUNKSERVER_GRACE, &name, message, expected);
            }
            ChunkserverLoad::FastRebalance | ChunkserverLoad::Rebalance => {
                findings.add(
                    &moosefs::CHUNKSERVER_REBALANCING,
                    &name,
                    format!("its {} is rebalancing its disks", noun(report, server)),
                    expected,
                );
            }
        }
    }
}

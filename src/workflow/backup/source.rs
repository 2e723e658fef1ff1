//! Determines the node and directory from which a backup is taken, and the version that it must
//! reach. The entry point is [`resolve_backup_source`].

use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use backup::DownloadSpec;
use moosefs::metadata::{self, MetadataDirectory};
use moosefs::protocol::MasterReport;
use remote::CommandRequest;

use super::download;
use crate::archive::BackupSourceRole;
use crate::error::{Error, Result, quote_if_needed};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::facts_of;
use crate::workflow::daemons::query_master;
use crate::workflow::operation::Operation;

/// Time to wait for a 4.x master to save its metadata, unless its last save was slow. Without the
/// save, the backup merely has longer changelogs.
const MIN_SAVE_TIMEOUT: Duration = Duration::from_secs(600);

/// The backup source that the operator requested.
#[derive(Clone, Copy)]
pub enum SourceSelection<'a> {
    /// The active master.
    Master,
    /// The metalogger on this node.
    Metalogger(&'a Node),
    /// The metalogger whose copy reaches the highest version.
    NewestMetalogger,
}

impl<'a> SourceSelection<'a> {
    /// Parses the value of `--from`: none for the active master, `metalogger` for the newest
    /// metalogger, or the name of a node that runs one.
    pub fn parse(cluster: &'a Cluster, from: Option<&str>) -> Result<Self> {
        match from {
            None => Ok(Self::Master),
            Some("metalogger") => Ok(Self::NewestMetalogger),
            Some(name) => {
                let hint = "name a node with the role metalogger, or `metalogger` for the best of \
                            them";
                let node = cluster.node(name).ok_or_else(|| {
                    Error::input(format!("--from: there is no node {}", quote_if_needed(name)))
                        .hint(hint)
                })?;
                if !node.has_role(NodeRole::Metalogger) {
                    return Err(
                        Error::input(format!("--from: {name} has no metalogger")).hint(hint)
                    );
                }
                Ok(Self::Metalogger(node))
            }
        }
    }
}

/// The resolved source of a backup.
pub struct BackupSource<'a> {
    pub node: &'a Node,
    pub role: BackupSourceRole,
    pub spec: DownloadSpec,
    pub moosefs_version: Option<String>,
    /// What could not be determined, and therefore makes the backup degraded.
    pub warnings: Vec<String>,
}

/// A master whose mfsmaster responded, with its report and the id of its file system.
struct RespondingMaster<'a> {
    node: &'a Node,
    address: Ipv4Addr,
    report: Box<MasterReport>,
    id: Option<u64>,
}

/// Resolves the selection to a node and a directory, and takes the version that the backup must
/// reach from the active master.
///
/// If the source is a 4.x master, it is made to save its metadata first. A metalogger can be the
/// source without any master, but the backup is then degraded.
pub fn resolve_backup_source<'a>(
    operation: &mut Operation<'a>,
    selection: SourceSelection<'a>,
) -> Result<BackupSource<'a>> {
    let mut master = find_responding_master(operation);
    let id = master.as_ref().ok().and_then(|s| s.id);
    let (node, role) = match selection {
        SourceSelection::Master => {
            let master = master.as_mut().map_err(|reason| {
                Error::failed(format!("no master to copy from: {reason}"))
                    .hint("`--from metalogger` copies a metalogger's files instead")
            })?;
            if master.report.version.major >= 4 {
                save_metadata_and_wait(operation, master);
            }
            (master.node, BackupSourceRole::Master)
        }
        SourceSelection::Metalogger(node) => (node, BackupSourceRole::Metalogger),
        SourceSelection::NewestMetalogger => {
            (find_newest_metalogger(operation, id)?, BackupSourceRole::Metalogger)
        }
    };

    let dir = if role == BackupSourceRole::Master {
        operation.cluster.data_path()
    } else {
        moosefs_layout::metalogger_dir(node).to_owned()
    };
    let (at_least, moosefs, doubts) = match master {
        Ok(RespondingMaster { report, .. }) => {
            (Some(report.info.metadata_version), Some(report.version_text), Vec::new())
        }
        Err(reason) => {
            (None, None, vec![format!("no master could report its metadata version: {reason}")])
        }
    };

    Ok(BackupSource {
        node,
        role,
        spec: DownloadSpec { dir, id, min_version: at_least },
        moosefs_version: moosefs,
        warnings: doubts,
    })
}

/// Queries the masters that run mfsmaster, the holder of the virtual IP first, and returns the
/// first that responds. The error lists the reason for each master.
fn find_responding_master<'a>(
    operation: &mut Operation<'a>,
) -> std::result::Result<RespondingMaster<'a>, String> {
    let cluster = operation.cluster;
    let masters = cluster.names_with_role(NodeRole::Master);
    let state = operation.observe_hosts(&masters);
    let mut running: Vec<&Node> = Vec::new();
    let mut reasons = Vec::new();
    for node in cluster.nodes_with_role(NodeRole::Master) {
        match state.get(&node.name) {
            Some(Ok(facts)) if facts.moosefs.is_running("mfsmaster") => running.push(node),
            Some(Ok(_)) => reasons.push(format!("{}: mfsmaster is not running", node.name)),
            Some(Err(reason)) => reasons.push(reason.clone()),
            None => {}
        }
    }

    let facts = |node: &Node| facts_of(&state, &node.name);
    running.sort_by_key(|node| {
        !facts(node).is_some_and(|f| f.network.has_address(cluster.vip.address))
    });
    for node in running {
        let Some(transport) = operation.fleet.slot(&node.name).transport() else {
            reasons.push(format!("{}: the connection is lost", node.name));
            continue;
        };
        match query_master(cluster, &[node.address, cluster.vip.address], transport) {
            Ok((address, report)) => {
                let id = report
                    .info
                    .metadata_id
                    .filter(|id| *id != 0)
                    .or_else(|| facts(node)?.moosefs.data.filesystem_id());
                return Ok(RespondingMaster { node, address, report, id });
            }
            Err(reason) => reasons.push(format!("{}: {reason}", node.name)),
        }
    }
    Err(reasons.join("; "))
}

/// Makes a 4.x master save its metadata now, and waits until it has. If it does not, only a warning
/// is printed: the changelogs contain the remaining changes.
fn save_metadata_and_wait(operation: &mut Operation, master: &mut RespondingMaster) {
    let cluster = operation.cluster;
    let before = last_save(&master.report);
    let Some(transport) = operation.fleet.slot(&master.node.name).transport() else { return };
    let request = CommandRequest::new(["mfssupervisor", "-H", &master.address.to_string(), "-s"])
        .with_timeout(Duration::from_secs(30));
    let requested = transport.run(&request).is_ok_and(|output| output.success());
    let deadline = Instant::now() + save_timeout(&master.report);
    let mut done = false;
    while requested && !done && Instant::now() < deadline && !operation.interrupt.is_requested() {
        thread::sleep(Duration::from_secs(1));
        let Some(transport) = operation.fleet.slot(&master.node.name).transport() else { break };
        let Ok((_, report)) = query_master(cluster, &[master.address], transport) else { break };
        done = last_save(&report) != before;
        master.report = report;
    }

    if !done {
        operation.monitor.print_note(
            "warning: the master did not save its metadata on request; the last saved metadata and \
             all changes since are copied",
        );
    }
}

/// Returns how long to wait for a metadata save: twice the duration of the last one, and at least
/// [`MIN_SAVE_TIMEOUT`]. With hundreds of millions of files a save takes a quarter of an hour or
/// more.
fn save_timeout(report: &MasterReport) -> Duration {
    MIN_SAVE_TIMEOUT.max(2 * Duration::from_millis(report.info.last_save_duration_ms.into()))
}

/// Returns the time and the metadata version of the master's last save.
fn last_save(report: &MasterReport) -> (Option<u32>, Option<u64>) {
    (report.info.last_save_time, report.info.last_save_metadata_version)
}

/// Scans all metaloggers and returns the node whose copy of the file system `id` reaches the
/// highest version.
fn find_newest_metalogger<'a>(operation: &mut Operation<'a>, id: Option<u64>) -> Result<&'a Node> {
    let scans = operation.fleet.query_hosts(
        &operation.cluster.names_with_role(NodeRole::Metalogger),
        |node, transport| {
            download::scan_metadata_directory(transport, moosefs_layout::metalogger_dir(node))
                .map_err(|e| format!("{}: {e}", node.name))
        },
    );
    let mut reasons = Vec::new();
    let mut directories: Vec<MetadataDirectory> = Vec::new();

    for (node, scan) in scans {
        match scan {
            // The path is replaced by the node's name, which identifies the best directory
            // afterwards.
            Ok(directory) => directories.push(MetadataDirectory { path: node, ..directory }),
            Err(reason) => reasons.push(reason),
        }
    }

    let best = metadata::best_restore_source(&directories, id)
        .and_then(|(directory, _)| operation.cluster.node(&directory.path));
    best.ok_or_else(|| {
        reasons.extend(
            directories
                .iter()
                .map(|d| format!("{}: no complete metadata of this file system", d.path)),
        );
        Error::failed(format!("no metalogger to copy from: {}", reasons.join("; "))).hint(
            "in a new cluster a metalogger gets its first copy after one restart of the master, \
             followed by a restart of the metalogger",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn save_timeout_grows_with_the_duration_of_the_last_save() {
        let mut report = crate::health::testing::healthy_master_report();
        assert_eq!(save_timeout(&report), MIN_SAVE_TIMEOUT);
        report.info.last_save_duration_ms = 900_000;
        assert_eq!(save_timeout(&report), Duration::from_secs(1800));
    }
}

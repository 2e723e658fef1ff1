//! Finds the scheduled backups on the nodes. The entry point is [`find_node_backups`].

use std::collections::BTreeMap;

use remote::CommandRequest;

use crate::engine::program;
use crate::fact::node_program::metadata_command;
use crate::fact::scheduler::{NodeBackup, parse_node_backups};
use crate::health::restore::{RestoreSource, RestoreSourceKind};
use crate::step::lifecycle::restore::RESTORE_STEP_TIMEOUT;
use crate::workflow::operation::Operation;

/// Returns the newest intact backup of each node that stores backups, and the one that
/// `--from NODE:PATH` names. A node whose backups cannot be read appears as an unusable source,
/// with the reason.
pub fn find_node_backups(operation: &mut Operation, from: Option<&str>) -> Vec<RestoreSource> {
    let cluster = operation.cluster;
    let mut directories: BTreeMap<String, &str> = BTreeMap::new();
    if let Some(schedule) = cluster.backup_schedule() {
        directories
            .extend(schedule.nodes.iter().map(|node| (node.clone(), schedule.directory.as_str())));
    }

    // The named backup may be left from an earlier inventory.
    let named = from
        .and_then(|from| from.trim_end_matches('/').split_once(':'))
        .filter(|(node, _)| cluster.node(node).is_some());
    if let Some((node, path)) = named
        && let Some((directory, name)) = path.rsplit_once('/')
        && name.starts_with(&format!("{}-", cluster.name))
    {
        directories.insert(node.to_owned(), directory);
    }

    let listings =
        operation.fleet.query_hosts(&directories.keys().cloned().collect(), |node, transport| {
            program::ensure_node_program(transport).map_err(|error| error.to_string())?;

            let named_path =
                named.filter(|(name, _)| *name == node.name).map_or("-", |(_, path)| path);
            let request = CommandRequest::new(metadata_command(&[
                "backups",
                directories[&node.name],
                &cluster.name,
                named_path,
            ]));

            let output = transport
                .run(&request.with_timeout(RESTORE_STEP_TIMEOUT))
                .map_err(|error| error.to_string())?;
            if !output.success() {
                return Err(output.stderr_text().trim().to_owned());
            }
            parse_node_backups(&output.stdout_text()).map_err(|error| error.to_string())
        });

    let mut sources = Vec::new();
    for (node, listing) in listings {
        let unreadable = |reason| {
            vec![NodeBackup {
                path: directories[&node].to_owned(),
                time: None,
                contents: Err(reason),
            }]
        };
        for NodeBackup { path, time, contents } in listing.unwrap_or_else(unreadable) {
            sources.push(RestoreSource {
                kind: RestoreSourceKind::Backup,
                node: Some(node.clone()),
                path,
                current: false,
                backup_time: time,
                contents,
            });
        }
    }
    sources
}

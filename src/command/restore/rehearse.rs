//! `mfsctl restore-meta --rehearse`: builds the metadata in a scratch directory on a node, without
//! installing it. The entry point is [`rehearse_restore`].

use std::time::{Duration, Instant};

use serde_json::json;

use super::sources::RestoreSnapshot;
use super::{RestoreMetaArgs, apply_before_change, require_restore_choice};
use crate::archive::LastRehearsal;
use crate::engine::history;
use crate::engine::program;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::node_program::metadata_command;
use crate::fact::restore::BuiltMetadata;
use crate::health::restore::{RestoreAssessment, RestoreChoice};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Node, NodeRole};
use crate::plural::format_count;
use crate::report::{self, format};
use crate::step;
use crate::step::lifecycle::restore::{MetadataBuildSpec, build_command};
use crate::workflow::operation::Operation;
use crate::workflow::restore_transfer::{self, run_slow_command, transfer_source};
use crate::workflow::test_restore::preserve_failure;
use crate::workflow::{backup, master, nodes};

/// The result and the timings of a successful restore rehearsal.
struct RehearsalResult {
    built: BuiltMetadata,
    copy_time: Duration,
    build_time: Duration,
    /// The serving master's metadata version before and after the source was copied, if a master
    /// serves.
    live_versions: (Option<u64>, Option<u64>),
}

/// Rehearses a restore from the selected source on one node, removes the scratch files, and records
/// and prints the result. The running cluster is not changed.
pub fn rehearse_restore(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
) -> Result<()> {
    let assessment = snapshot.assess_sources(args.from.as_deref())?;
    let choice = require_restore_choice(operation, snapshot, &assessment)?;
    let choice = apply_before_change(args, choice)?;
    let node = select_rehearsal_node(operation, args, snapshot, &choice)?;

    let summary = format!(
        "test restore on {node}: {}",
        report::restore::describe_restore_choice(&assessment, &choice)
    );
    if args.dry_run {
        // A rehearsal changes nothing in the cluster.
        operation.context.record_nothing_to_do();
        if operation.context.is_json() {
            report::print_json(&json!({
                "on": node,
                "choice": report::restore::restore_choice_json(&assessment, &choice),
            }));
        } else {
            report::print_data(&summary);
        }
        return Ok(());
    }

    report::print_message(&summary);
    let run_id = format!(
        "rehearsal-{}-{}",
        history::new_run_id(&jiff::ZonedDateTime::now()).replace([':', '.', '_'], "-"),
        std::process::id()
    );
    let stops_at_version = args.before_change.is_some();
    let result =
        copy_and_build_metadata(operation, snapshot, &choice, stops_at_version, &run_id, &node)
            .map_err(|reason| preserve_failure(operation, &node, &run_id, &reason));
    remove_rehearsal_files(operation, snapshot, &choice, &run_id, &node);

    let rehearsal =
        result.map_err(|reason| failed_rehearsal_error(&assessment, &choice, &reason))?;
    record_rehearsal(operation, &node, &assessment, &choice, &rehearsal);
    print_rehearsal_result(operation, &node, &assessment, &choice, &rehearsal);
    Ok(())
}

/// Builds the error for a failed rehearsal, with a hint for each other usable source.
fn failed_rehearsal_error(
    assessment: &RestoreAssessment,
    choice: &RestoreChoice,
    reason: &str,
) -> Error {
    let others = assessment.sources.iter().filter(|source| source.index != choice.base);
    let hints = others.filter_map(|source| {
        let version = source.reach.as_ref()?.next_version;
        Some(format!("--from {} reaches version {version}", source.name))
    });
    Error::failed(format!("the test restore failed; the cluster was not changed\n{reason}"))
        .with_hints(hints)
}

/// Returns the node for the rehearsal: the one of `--on`, or else a node with mfsmaster installed,
/// preferably not the active master. Refuses if there is none, or if it has too little free memory.
fn select_rehearsal_node(
    operation: &Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
) -> Result<String> {
    let cluster = operation.cluster;
    let has_mfsmaster = |n: &&Node| {
        snapshot.restore_facts.get(&n.name).is_some_and(|s| s.state.mfsmaster.is_some())
    };
    let serves = |n: &Node| {
        step::facts_of(&snapshot.state, &n.name).is_some_and(|f| f.moosefs.is_running("mfsmaster"))
    };

    let chosen = match &args.on {
        Some(name) => {
            let node = nodes::require_node(cluster, name)?;
            if let Some((_, reason)) = snapshot.unreachable.iter().find(|(n, _)| n == name) {
                return Err(Error::new(ErrorKind::Refused, format!("--on {name}: {reason}")));
            }
            if !has_mfsmaster(&node) {
                let message = format!(
                    "--on {name}: mfsmaster is not installed on that node, but is needed to read \
                     metadata"
                );
                return Err(Error::new(ErrorKind::Refused, message).hint("choose a master"));
            }
            node
        }
        None => {
            let mut nodes: Vec<&Node> = cluster.nodes.iter().filter(has_mfsmaster).collect();
            nodes.sort_by_key(|n| (serves(n), !n.has_role(NodeRole::Metalogger)));
            nodes.first().copied().ok_or_else(|| {
                Error::new(
                    ErrorKind::Refused,
                    "no reachable node has mfsmaster, which is needed to read metadata",
                )
                .hint(
                    "bring a master back online, or install the package moosefs-master on another \
                     node and name it with --on",
                )
            })?
        }
    };

    ensure_enough_memory(snapshot, choice, chosen)?;
    Ok(chosen.name.clone())
}

/// Refuses if the `chosen` node may have too little free memory to load the metadata.
fn ensure_enough_memory(
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
    chosen: &Node,
) -> Result<()> {
    let bytes = metadata_file_size(snapshot, choice);
    let needed_memory = backup::estimate_master_memory(
        bytes,
        backup::memory_per_metadata_byte(&snapshot.state, snapshot.report.master_report()),
    );

    let memory = snapshot.restore_facts.get(&chosen.name).map_or(0, |s| s.state.memory);
    if memory < needed_memory {
        let left = format::format_bytes(memory);
        let needed_memory = format::format_bytes(needed_memory);
        let message = format!(
            "{} has {left} of memory available, but {needed_memory} may be needed to load the \
             metadata",
            chosen.name
        );
        return Err(Error::new(ErrorKind::Refused, message).hint("choose another node with --on"));
    }
    Ok(())
}

/// Returns the size in bytes of the selected metadata file, or 0 if it is unknown.
fn metadata_file_size(snapshot: &RestoreSnapshot, choice: &RestoreChoice) -> u64 {
    let directory = snapshot.sources.get(choice.base).and_then(|s| s.contents.as_ref().ok());
    let file = directory.zip(choice.metadata.first()).and_then(|(d, name)| d.file(name));
    file.map_or(0, |f| f.size)
}

/// Copies the selected sources to `node`, builds the metadata there with mfsmaster, and times both
/// phases. With `stops_at_version`, changes beyond the version of `choice` are not applied.
fn copy_and_build_metadata(
    operation: &mut Operation,
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
    stops_at_version: bool,
    run_id: &str,
    node: &str,
) -> std::result::Result<RehearsalResult, String> {
    // A node that is neither a master nor a metalogger does not have the node program yet.
    operation
        .fleet
        .with_connection(node, |transport| {
            program::ensure_node_program(transport).map_err(|e| e.to_string())
        })
        .map_err(|reason| format!("{node}: {reason}"))?;

    let before = query_live_version(operation, snapshot);
    let started_at = Instant::now();
    let base = transfer_source(operation, &snapshot.sources[choice.base], run_id, node)?;
    let extension = choice
        .extension
        .map(|n| transfer_source(operation, &snapshot.sources[n], run_id, node))
        .transpose()?;
    let after = query_live_version(operation, snapshot);
    let copying = started_at.elapsed();

    let build = MetadataBuildSpec {
        metadata_files: choice.metadata.clone(),
        base,
        extension,
        id: choice.id,
        version: choice.next,
        stop_at_version: stops_at_version,
    };

    operation.monitor.print_note(&format!("{node}: mfsmaster is building the metadata"));
    let started_at = Instant::now();
    let output = run_slow_command(operation, node, build_command(run_id, &build))?;
    let built = BuiltMetadata::parse(&output)
        .ok_or_else(|| format!("{node}: unexpected output: {output}"))?;
    Ok(RehearsalResult {
        built,
        copy_time: copying,
        build_time: started_at.elapsed(),
        live_versions: (before, after),
    })
}

/// Queries the serving master for its current metadata version. Returns `None` if the query fails
/// or no master was serving in `snapshot`.
fn query_live_version(operation: &mut Operation, snapshot: &RestoreSnapshot) -> Option<u64> {
    snapshot.live_version()?;
    master::fetch_master_report(operation.cluster, &mut operation.fleet)
        .ok()
        .map(|master_report| master_report.info.metadata_version)
}

/// Removes the rehearsal's files from all involved nodes and from this machine. It is also called
/// after a failure.
fn remove_rehearsal_files(
    operation: &mut Operation,
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
    run_id: &str,
    node: &str,
) {
    let mut nodes = vec![node.to_owned()];
    nodes.extend(
        [Some(choice.base), choice.extension]
            .into_iter()
            .flatten()
            .filter_map(|n| snapshot.sources[n].node.clone()),
    );
    nodes.sort();
    nodes.dedup();

    for node in nodes {
        let forget = metadata_command(&["forget", moosefs_layout::RESTORE_DIR, run_id]);
        if let Err(reason) = run_slow_command(operation, &node, forget) {
            operation.monitor.print_note(&format!(
                "warning: {}/{run_id} could not be removed: {reason}",
                moosefs_layout::RESTORE_DIR
            ));
        }
    }

    if let Ok(local_dir) =
        restore_transfer::local_staging_directory(&operation.cluster.name, run_id)
    {
        let _ = std::fs::remove_dir_all(local_dir);
    }
}

/// Records the rehearsal in the local state directory, for `mfsctl status`.
fn record_rehearsal(
    operation: &Operation,
    node: &str,
    assessment: &RestoreAssessment,
    choice: &RestoreChoice,
    rehearsal: &RehearsalResult,
) {
    let source = assessment.sources.iter().find(|j| j.index == choice.base).map(|j| j.name.clone());
    let last = LastRehearsal {
        time: jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        node: node.to_owned(),
        source: source.unwrap_or_default(),
        version: rehearsal.built.version,
        took_ms: u64::try_from((rehearsal.copy_time + rehearsal.build_time).as_millis()).ok(),
    };
    backup::save_rehearsal_record(&operation.cluster.name, &last);
}

/// Prints the version that the rehearsal reached, its timings, and whether that version matches the
/// serving master's.
fn print_rehearsal_result(
    operation: &Operation,
    node: &str,
    assessment: &RestoreAssessment,
    choice: &RestoreChoice,
    rehearsal: &RehearsalResult,
) {
    let built = &rehearsal.built;
    let (before, after) = rehearsal.live_versions;
    let matches_live =
        before.zip(after).map(|(before, after)| before <= built.version && built.version <= after);

    if operation.context.is_json() {
        let value = json!({
            "on": node,
            "choice": report::restore::restore_choice_json(assessment, choice),
            "version": built.version,
            "id": built.id,
            "last_change": built.last_time,
            "changes": built.changes,
            "bytes": built.bytes,
            "copy_seconds": rehearsal.copy_time.as_secs_f64(),
            "build_seconds": rehearsal.build_time.as_secs_f64(),
            "live_before": before,
            "live_after": after,
            "as_live": matches_live,
        });
        return report::print_json(&value);
    }

    let last =
        built.last_time.map_or_else(|| "not known".to_owned(), report::format::format_local_time);
    let mut text = format!(
        "can be restored to version {} (file system {}), last change {last}\n  from {} and {}, {}\n  in {:.1} s: {:.1} s copying, {:.1} s building\n",
        format::format_number(built.version),
        built.id,
        built.metadata,
        format_count(format::format_number(built.changes), "change"),
        format::format_bytes(built.bytes),
        (rehearsal.copy_time + rehearsal.build_time).as_secs_f64(),
        rehearsal.copy_time.as_secs_f64(),
        rehearsal.build_time.as_secs_f64()
    );

    if matches_live == Some(true) {
        text.push_str("  matches the active master's version at the time of the copy\n");
    } else if let Some((before, after)) = before.zip(after) {
        let before = format::format_number(before);
        let after = format::format_number(after);
        text.push_str(&format!(
            "  the active master was at {before} before and {after} after the copy\n"
        ));
    }
    report::print_data(text.trim_end());
}

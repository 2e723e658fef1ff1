//! Rebuilds both metadata volumes, if neither can take a restore. The entry points are
//! [`find_rebuild_reason`] and [`rebuild_volumes`].
//!
//! This is one rule for every such loss: save what is readable, erase both volumes, and provision
//! the masters like new machines. The saved files are then ordinary sources of the restore.

use std::collections::BTreeSet;

use serde_json::json;

use super::confirm::confirm_restore;
use super::sources::{self, RestoreSnapshot};
use super::{
    RestoreMetaArgs, apply_before_change, observe_without_lock, repair, require_restore_choice,
};
use crate::engine::converge::PlaybookJob;
use crate::engine::run::HostResults;
use crate::error::{Error, Result};
use crate::fact::HostFacts;
use crate::health::rebuild::{explain_lost_volumes, is_rebuild_unfinished};
use crate::health::restore::{RestoreAssessment, RestoreChoice, RestoreSource, RestoreSourceKind};
use crate::inventory::layout::high_availability::{
    HA_CONF, VOLUME_ERASE_MARKER, VOLUME_REBUILD_MARKER,
};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::report;
use crate::step::lifecycle::rebuild::{
    STAGES_SKIPPED_BEFORE_RESTORE, VolumeRebuild, has_volume, saved_metadata_dir,
};
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::operation::{Operation, operator_identity};
use crate::workflow::rebuild::{self, require_reachable_masters};
use crate::workflow::{change, restore_transfer};

/// New and empty volumes, which wait for the restore.
pub struct RebuiltVolumes {
    /// The metadata version that the operator has accepted.
    pub accepted_version: u64,
    /// The value of `--from`, in which the saved copy stands for an erased volume.
    pub from: Option<String>,
}

/// Returns whether a rebuild of both volumes has begun, and has not finished.
pub fn is_unfinished(cluster: &Cluster, state: &ClusterState) -> bool {
    require_reachable_masters(cluster, state).is_ok_and(is_rebuild_unfinished)
}

/// Returns whether an unfinished rebuild has not yet put metadata on the new volumes.
fn can_resume(cluster: &Cluster, snapshot: &RestoreSnapshot) -> bool {
    let has_metadata = snapshot.sources.iter().any(|source| {
        source.kind == RestoreSourceKind::Volume
            && source.contents.as_ref().is_ok_and(|directory| !directory.files.is_empty())
    });
    is_unfinished(cluster, &snapshot.state)
        && (is_erasure_pending(&snapshot.state) || !has_metadata)
}

fn is_erasure_pending(state: &ClusterState) -> bool {
    state.values().flatten().any(|facts| facts.pending.contains(VOLUME_ERASE_MARKER))
}

/// Returns why the volumes must be rebuilt before the restore, or `None` if they need not be.
pub fn find_rebuild_reason(
    cluster: &Cluster,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
) -> Result<Option<String>> {
    let is_serving = snapshot.live_version().is_some();
    let is_resumed = can_resume(cluster, snapshot);
    if args.rebuild_volumes && !is_resumed {
        if is_serving {
            return Err(Error::refused("--rebuild-volumes: a master serves from its volume")
                .hint("`mfsctl node rebuild NODE` rebuilds the standby"));
        }
        return Ok(Some("--rebuild-volumes was given".to_owned()));
    }

    if is_serving {
        return Ok(None);
    }
    if is_resumed {
        return Ok(Some("an earlier rebuild was not finished".to_owned()));
    }
    let masters = require_reachable_masters(cluster, &snapshot.state).ok();
    Ok(masters.and_then(|masters| explain_lost_volumes(cluster, masters)))
}

/// Shows the plan and asks for confirmation. It then saves and erases both volumes, and provisions
/// new ones without metadata. Returns `None` after a dry run.
pub fn rebuild_volumes(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
    snapshot: &RestoreSnapshot,
    reason: &str,
    results: &mut HostResults,
) -> Result<Option<RebuiltVolumes>> {
    let cluster = operation.cluster;
    let options = plan_rebuild(operation, args, snapshot)?;
    let Some(choice) = confirm_rebuild(operation, args, snapshot, reason, &options)? else {
        return Ok(None);
    };
    if !operation.changed {
        operation.journal_start()?;
    }

    let masters = Vec::from_iter(cluster.names_with_role(NodeRole::Master));
    rebuild::apply_stages(operation, &masters, &["record", "stop", "save"], &options, results)?;

    let base = &snapshot.sources[choice.base];
    let run_id = options.rebuild.as_ref().map_or("", |rebuild| &rebuild.run_id);
    let from = match (&args.from, base.kind, &base.node) {
        (Some(_), RestoreSourceKind::Volume, Some(node)) => {
            Some(format!("{node}:{}", saved_metadata_dir(run_id)))
        }
        (from, ..) => from.clone(),
    };
    ensure_restorable_without_volumes(operation, args, backups, from.as_deref(), &choice)?;

    rebuild::apply_stages(operation, &masters, &["erase"], &options, results)?;
    rebuild::provision_masters(operation, &STAGES_SKIPPED_BEFORE_RESTORE, results)?;
    rebuild::apply_stages(operation, &masters, &["paused"], &options, results)?;
    Ok(Some(RebuiltVolumes { accepted_version: choice.next, from }))
}

/// Returns the options of the steps, which name the masters that still have an old volume.
fn plan_rebuild(
    operation: &Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
) -> Result<RunOptions> {
    let masters = require_reachable_masters(operation.cluster, &snapshot.state)?;
    let is_resumed = can_resume(operation.cluster, snapshot);
    let has_old_volume = |facts: &HostFacts| {
        let is_unrecorded = !facts.pending.contains(VOLUME_REBUILD_MARKER);
        !is_resumed
            || facts.pending.contains(VOLUME_ERASE_MARKER)
            || (is_unrecorded && is_erasure_pending(&snapshot.state))
    };
    let erased = masters
        .iter()
        .filter(|(_, facts)| facts.files.content(HA_CONF).is_some() && has_old_volume(facts));

    let restore = repair::new_or_resumed_restore(operation, args, snapshot, &masters[0].0.name);
    let rebuild = VolumeRebuild {
        run_id: restore.run_id.clone(),
        erased: erased.map(|(node, _)| node.name.clone()).collect(),
        is_standby_only: false,
        skips_image: args.no_image,
    };
    Ok(RunOptions {
        rebuild: Some(rebuild),
        restore: Some(restore),
        operator: operator_identity(),
        ..RunOptions::default()
    })
}

/// Prints the copy that will be used and what will be erased, and asks for confirmation. Returns the
/// confirmed choice, or `None` in a dry run.
fn confirm_rebuild(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    reason: &str,
    options: &RunOptions,
) -> Result<Option<RestoreChoice>> {
    let cluster = operation.cluster;
    let assessment = snapshot.assess_sources(args.from.as_deref())?;
    let choice = require_restore_choice(operation, snapshot, &assessment)?;
    let mut choice = apply_before_change(args, choice)?;
    let run_id = options.rebuild.as_ref().map_or("", |rebuild| &rebuild.run_id);
    if let Some(served_version) = repair::version_served_before_repair(snapshot, run_id) {
        repair::add_lost_changes(&mut choice, served_version);
    }

    let state = &snapshot.state;
    let scope =
        PlanScope::for_hosts(cluster.names_with_role(NodeRole::Master), &["stop", "save", "erase"]);
    let job = PlaybookJob::new(rebuild::PLAYBOOK, cluster, scope, options.clone(), state.clone())?;
    print_rebuild_plan(operation, args, &assessment, &choice, &job.plan, reason);

    sources::ensure_running_metaloggers_readable(state, &snapshot.unreachable)?;
    let provision =
        rebuild::provision_masters_job(cluster, state.clone(), &STAGES_SKIPPED_BEFORE_RESTORE)?;
    change::ensure_no_downgrade(operation, state, &[&provision.plan])?;
    crate::workflow::access::ensure_exports_stay_as_wide(cluster, state, &[&provision.plan])?;
    if args.dry_run {
        return Ok(None);
    }
    restore_transfer::ensure_local_backup_intact(operation, &snapshot.sources[choice.base])?;

    let erased = options.rebuild.iter().flat_map(|rebuild| &rebuild.erased);
    let with_volume: BTreeSet<&str> = erased
        .filter(|name| {
            let master = cluster.node(name).zip(facts_of(state, name));
            master.is_some_and(|(node, facts)| has_volume(node, facts))
        })
        .map(String::as_str)
        .collect();
    if !with_volume.is_empty() {
        let names = Vec::from_iter(with_volume).join(" and ");
        let prompt = format!("ERASE the metadata volume on {names}, after saving what is readable");
        operation.confirm_by_typing(&cluster.name, args.erase.as_deref(), "--erase", &prompt)?;
    }

    confirm_restore(operation, args, snapshot, &choice)?;
    Ok(Some(choice))
}

/// Prints the sources and the plan. JSON is printed only for a dry run.
fn print_rebuild_plan(
    operation: &Operation,
    args: &RestoreMetaArgs,
    assessment: &RestoreAssessment,
    choice: &RestoreChoice,
    plan: &ClusterPlan,
    reason: &str,
) {
    let context = operation.context;
    if context.is_json() {
        if args.dry_run {
            report::print_json(&json!({
                "choice": report::restore::restore_choice_json(assessment, choice),
                "gates": [],
                "goes_on": null,
                "rebuild": reason,
                "plan": report::plan::plan_json(plan, false, &operation.masker),
            }));
        }
        return;
    }

    let width = report::table::terminal_width();
    let mut text = report::restore::render_restore_sources(
        operation.cluster,
        assessment,
        context.color,
        width,
    );
    text += &format!("The masters need new volumes: {reason}.\n");
    if !plan.is_empty() {
        text += &operation.render_plan(plan, false);
    }
    text += "mfsctl will provision both masters, and restore the metadata on their new volumes.";
    if args.dry_run { report::print_data(&text) } else { report::print_message(&text) }
}

/// Fails unless the copies outside the volumes reach the `confirmed` version.
fn ensure_restorable_without_volumes(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
    from: Option<&str>,
    confirmed: &RestoreChoice,
) -> Result<()> {
    let mut saved = observe_without_lock(operation, backups)?;
    saved.sources.retain(|source| source.kind != RestoreSourceKind::Volume);

    let choice = saved.assess_sources(from)?.choice;
    let choice = choice.map(|choice| apply_before_change(args, choice)).transpose()?;
    if choice.is_some_and(|choice| choice.next >= confirmed.next && choice.id == confirmed.id) {
        return Ok(());
    }
    Err(Error::failed(format!(
        "version {} exists only on the volumes, so nothing was erased",
        confirmed.next
    ))
    .hint(
        "check the free space in /var/lib/mfsctl-restore on the masters, and run the command again",
    ))
}

//! `mfsctl node rebuild`: gives the standby a new copy of the active master's metadata volume. The
//! entry point is [`rebuild_node`].

use super::NodeRebuildArgs;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, Result};
use crate::fact::HostFacts;
use crate::health::discard::DiscardVerdict;
use crate::health::rebuild::has_complete_disk;
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::PlanScope;
use crate::report;
use crate::step::lifecycle::rebuild::{VolumeRebuild, has_volume};
use crate::step::{ClusterState, RunOptions, is_primary};
use crate::workflow::discard::{assess_peer_volume, is_live_replica, may_admit_mounts_of_peer};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::finish_convergence;
use crate::workflow::rebuild::{self, require_reachable_masters};
use crate::workflow::{change, nodes, rewind};

/// Saves and erases the node's volume if DRBD cannot use it, and then provisions the node.
pub fn rebuild_node(context: &CommandContext, args: &NodeRebuildArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let node = nodes::require_node(&cluster, &args.node)?;
    if !node.has_role(NodeRole::Master) {
        return Err(Error::input(format!("{} is not a master", node.name))
            .hint("`mfsctl provision` sets up any other machine that was replaced"));
    }

    if let Some(other) = args.discard.as_ref().filter(|name| **name != node.name) {
        return Err(Error::input(format!("--discard {other}: {} is being rebuilt", node.name))
            .hint(format!("write --discard {}", node.name)));
    }

    let mut operation = Operation::new(context, &cluster)?;
    operation.summarizes_plans = true;
    let dry_run = args.change.dry_run;
    let state = operation.lock_and_observe("node rebuild", dry_run, &cluster.all_names())?;
    let facts = require_standby(&cluster, &state, node)?;
    let verdict = assess_standby_volume(&mut operation, &state, node, args)?;

    let is_replicating = is_live_replica(&cluster, facts);
    let erases = facts.files.content(HA_CONF).is_some() && (args.force || !is_replicating);
    let erases_data = erases && has_volume(node, facts);

    let provision = rebuild::provision_masters_job(&cluster, state.clone(), &[])?;
    change::ensure_no_downgrade(&operation, &state, &[&provision.plan])?;
    crate::workflow::access::ensure_exports_stay_as_wide(&cluster, &state, &[&provision.plan])?;
    if !erases {
        return provision_only(&mut operation, args, provision);
    }

    let request = VolumeRebuild {
        run_id: operation.run_id.clone(),
        erased: [node.name.clone()].into(),
        is_standby_only: true,
        skips_image: args.no_image,
    };
    let options = RunOptions { rebuild: Some(request), ..RunOptions::default() };
    let scope = PlanScope::for_hosts([node.name.clone()], &["stop", "save", "erase"]);
    let plan = PlaybookJob::new(rebuild::PLAYBOOK, &cluster, scope, options.clone(), state)?.plan;

    let peer = &cluster.peer(node).name;
    let loss = match verdict.doubt() {
        Some(doubt) => format!("changes that exist only on {} are discarded: {doubt}", node.name),
        None => "both volumes are compared again before the erasure".to_owned(),
    };
    let summary =
        format!("{} receives a full copy from {peer}, which keeps serving; {loss}", node.name);
    if dry_run {
        report::print_message(&summary);
        return change::report_partial_dry_run(&operation, &plan, false);
    }

    report::print_message(operation.render_plan(&plan, false).trim_end());
    if erases_data {
        let confirmed = args.erase.as_deref().or(args.discard.as_deref());
        operation.confirm_by_typing(&node.name, confirmed, "--erase", &summary)?;
    } else {
        operation.confirm(args.change.yes, &summary)?;
    }
    operation.journal_start()?;

    let mut results = HostResults::new();
    let outcome = erase_and_provision(&mut operation, node, args, &options, &mut results);
    if erases_data && run::all_succeeded(&results) {
        let note = "`mfsctl restore-meta --list` shows the metadata saved from the old volume";
        operation.monitor.print_note(note);
    }
    match outcome {
        Ok(()) => finish_convergence(&mut operation, &results, "in sync"),
        Err(error) => Err(rebuild::end_unfinished(&mut operation, &results, error)),
    }
}

/// Returns the facts of `node`. Refuses if it is the active master, or if that depends on its disk.
fn require_standby<'s>(
    cluster: &'s Cluster,
    state: &'s ClusterState,
    node: &Node,
) -> Result<&'s HostFacts> {
    let [first, second] = require_reachable_masters(cluster, state)?;
    let ((_, facts), (peer, peer_facts)) =
        if first.0.name == node.name { (first, second) } else { (second, first) };

    if is_primary(cluster, state, &node.name) {
        return Err(Error::refused(format!("{} is the active master", node.name))
            .hint("only the standby can be rebuilt; `mfsctl switchover` moves the service"));
    }
    if is_primary(cluster, state, &peer.name) && !has_complete_disk(cluster, peer_facts) {
        let message = format!(
            "{} has no complete disk of its own, so {} may have the only current metadata",
            peer.name, node.name
        );
        return Err(Error::refused(message).hint("`mfsctl status` says how to repair that disk"));
    }
    Ok(facts)
}

/// Returns what is lost with the volume of `node`. Refuses unless its peer serves, and has all its
/// changes as far as they can be read. `--discard` accepts the loss of such changes.
fn assess_standby_volume(
    operation: &mut Operation,
    state: &ClusterState,
    node: &Node,
    args: &NodeRebuildArgs,
) -> Result<DiscardVerdict> {
    let peer = operation.cluster.peer(node);
    match assess_peer_volume(operation, state, peer)? {
        DiscardVerdict::Unsafe(reason) if args.discard.is_none() => {
            let name = &node.name;
            Err(Error::refused(format!("the volume of {name} would be erased, but {reason}"))
                .hint("`mfsctl restore-meta --list` compares all copies of the metadata")
                .hint(format!("--yes is not enough for this: add --discard {name}")))
        }
        verdict => Ok(verdict),
    }
}

/// Provisions a new machine, or finishes a rebuild whose resync has begun.
fn provision_only(
    operation: &mut Operation,
    args: &NodeRebuildArgs,
    job: PlaybookJob,
) -> Result<()> {
    if args.change.dry_run {
        return change::report_dry_run(operation, &job.plan, false);
    }

    change::ensure_no_refused_or_unknown_hosts(operation, &[&job.plan])?;
    let prompt = change::format_plan_size(&job.plan);
    let results = change::confirm_and_apply(operation, job, false, args.change.yes, &prompt)?;
    finish_convergence(operation, &results, "in sync")
}

fn erase_and_provision(
    operation: &mut Operation,
    node: &Node,
    args: &NodeRebuildArgs,
    options: &RunOptions,
    results: &mut HostResults,
) -> Result<()> {
    let cluster = operation.cluster;
    let hosts = [node.name.clone()];
    rebuild::apply_stages(operation, &hosts, &["stop", "save"], options, results)?;

    // Saving may take long, and the old volume matters again if the peer has failed meanwhile. A
    // volume that DRBD was replicating to can be read only now.
    let state = operation.observe_hosts(&cluster.names_with_role(NodeRole::Master));
    require_standby(cluster, &state, node)?;
    let verdict = assess_standby_volume(operation, &state, node, args)?;

    let kept = cluster.peer(node);
    if matches!(verdict, DiscardVerdict::Unsafe(_)) && may_admit_mounts_of_peer(operation, kept) {
        if !rewind::refuse_present_mounts(operation, &state, &kept.name, results)? {
            return Err(Error::failed(format!("{} still admits stale mounts", kept.name)));
        }
        rewind::report_stale_mounts(operation);
    }

    rebuild::apply_stages(operation, &hosts, &["erase"], options, results)?;
    rebuild::provision_masters(operation, &[], results)
}

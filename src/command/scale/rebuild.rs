//! `mfsctl node rebuild`: gives the standby a new copy of the active master's metadata volume. The
//! entry point is [`rebuild_node`].

use super::NodeRebuildArgs;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, Result};
use crate::fact::HostFacts;
use crate::health::rebuild::serves_from_own_disk;
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::PlanScope;
use crate::report;
use crate::step::lifecycle::rebuild::{VolumeRebuild, has_volume};
use crate::step::storage::drbd::volume::is_disk_attached;
use crate::step::{ClusterState, RunOptions, facts_of, is_primary};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::finish_convergence;
use crate::workflow::rebuild::{self, require_reachable_masters};
use crate::workflow::{change, nodes};

/// Saves and erases the node's volume if DRBD cannot use it, and then provisions the node.
pub fn rebuild_node(context: &CommandContext, args: &NodeRebuildArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let node = nodes::require_node(&cluster, &args.node)?;
    if !node.has_role(NodeRole::Master) {
        return Err(Error::input(format!("{} is not a master", node.name))
            .hint("`mfsctl provision` sets up any other machine that was replaced"));
    }

    let mut operation = Operation::new(context, &cluster)?;
    operation.summarizes_plans = true;
    let dry_run = args.change.dry_run;
    let state = operation.lock_and_observe("node rebuild", dry_run, &cluster.all_names())?;
    let facts = require_serving_peer(&cluster, &state, node)?;

    let is_replicating = is_disk_attached(&cluster, facts)
        && facts.drbd.resource(&cluster).is_some_and(|r| r.connection.is_connected());
    let erases = facts.files.content(HA_CONF).is_some() && (args.force || !is_replicating);
    let erases_data = erases && has_volume(node, facts);

    let provision = rebuild::provision_masters_job(&cluster, state.clone(), &[])?;
    change::ensure_no_downgrade(&operation, &state, &[&provision.plan])?;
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
    let summary = format!(
        "{name} receives a full copy from {peer}, which keeps serving; changes that exist only on \
         {name} are discarded",
        name = node.name
    );
    if dry_run {
        report::print_message(&summary);
        return change::report_dry_run(&operation, &plan, false);
    }

    report::print_message(operation.render_plan(&plan, false).trim_end());
    if erases_data {
        operation.confirm_by_typing(&node.name, args.erase.as_deref(), "--erase", &summary)?;
    } else {
        operation.confirm(args.change.yes, &summary)?;
    }
    operation.journal_start()?;

    let mut results = HostResults::new();
    let outcome = erase_and_provision(&mut operation, node, &options, &mut results);
    if erases_data && run::all_succeeded(&results) {
        let note = "`mfsctl restore-meta --list` shows the metadata saved from the old volume";
        operation.monitor.print_note(note);
    }
    match outcome {
        Ok(()) => finish_convergence(&mut operation, &results, "in sync"),
        Err(error) => Err(rebuild::end_unfinished(&mut operation, &results, error)),
    }
}

/// Returns the facts of `node`. Refuses unless its peer serves from a complete disk of its own.
fn require_serving_peer<'s>(
    cluster: &'s Cluster,
    state: &'s ClusterState,
    node: &Node,
) -> Result<&'s HostFacts> {
    let [first, second] = require_reachable_masters(cluster, state)?;
    let ((_, facts), (peer, _)) =
        if first.0.name == node.name { (first, second) } else { (second, first) };

    if is_primary(cluster, state, &node.name) {
        return Err(Error::refused(format!("{} is the active master", node.name))
            .hint("only the standby can be rebuilt; `mfsctl switchover` moves the service"));
    }
    if !facts_of(state, &peer.name).is_some_and(|facts| serves_from_own_disk(cluster, facts)) {
        let message = format!(
            "{} does not serve, so {} may have had the only current metadata",
            peer.name, node.name
        );
        return Err(Error::refused(message).hint(
            "`mfsctl status` says how to bring a master back; `mfsctl restore-meta` uses the best \
             copy of the metadata",
        ));
    }
    Ok(facts)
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
    options: &RunOptions,
    results: &mut HostResults,
) -> Result<()> {
    let cluster = operation.cluster;
    let hosts = [node.name.clone()];
    rebuild::apply_stages(operation, &hosts, &["stop", "save"], options, results)?;

    // Saving may take long, and the old volume matters again if the peer has failed meanwhile.
    let state = operation.observe_hosts(&cluster.names_with_role(NodeRole::Master));
    require_serving_peer(cluster, &state, node)?;

    rebuild::apply_stages(operation, &hosts, &["erase"], options, results)?;
    rebuild::provision_masters(operation, &[], results)
}

//! Examines the running cluster again before an adoption changes it, and compares it with the
//! inventory. The entry point is [`examine_cluster`].

use super::AdoptArgs;
use super::source_builds::{SourceBuildPlan, plan_package_moves};
use super::verify::load_baseline;
use crate::error::{Error, Result};
use crate::fact::conversion::conversion_phase;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::draft::{InventoryDraft, NewPair, draft_conversion, draft_inventory};
use crate::fact::unmanaged::remark::{AdoptionRemark, AdoptionRemarks, RemarkSeverity};
use crate::health::unmanaged::baseline::ClusterBaseline;
use crate::health::unmanaged::differences::note_inventory_differences;
use crate::health::unmanaged::{assess_single_master_cluster, assess_unmanaged_cluster};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report;
use crate::step::{ClusterState, facts_of};
use crate::survey::unmanaged::survey_unmanaged_machine;
use crate::workflow::operation::Operation;

/// What the examination of the running cluster has found.
pub struct Examination {
    /// What works now.
    pub baseline: ClusterBaseline,
    pub source_builds: SourceBuildPlan,
}

/// Repeats the discovery. `old` is the single master of a conversion.
///
/// # Errors
/// Refuses the adoption if there is a blocker, or a difference that `--accept` does not name. The
/// discovery writes an inventory in spite of both, and either side may have changed since.
pub fn examine_cluster(
    operation: &mut Operation,
    args: &AdoptArgs,
    state: &ClusterState,
    old: Option<&Node>,
) -> Result<Examination> {
    let cluster = operation.cluster;
    let (names, machines) = survey_machines(operation, state)?;
    let machine_of = |node: &Node| {
        let index = names.iter().position(|name| *name == node.name);
        index.map(|index| &machines[index]).ok_or_else(|| format!("{} was not examined", node.name))
    };

    let mut remarks = AdoptionRemarks::default();
    let draft = draft_and_assess(cluster, &machines, old, machine_of, &mut remarks)
        .map_err(Error::refused)?;
    note_inventory_differences(cluster, &draft, &machines, &mut remarks);
    enforce_remarks(operation, args, remarks.0)?;

    let examined = || names.iter().zip(&machines);
    let serving = examined().find_map(|(name, m)| Some((name, m.answered_master_report()?)));
    let (serving, report) = serving.ok_or_else(|| Error::refused("no mfsmaster answers"))?;
    let disks = examined().flat_map(|(name, machine)| {
        machine.chunkserver_disks.values().flatten().map(|disks| (name.as_str(), disks.as_slice()))
    });

    let mut baseline = ClusterBaseline::observe(cluster, serving, report, disks);
    if old.is_some_and(|old| conversion_phase(state, old).is_some()) {
        load_baseline(operation)?
            .into_iter()
            .for_each(|earlier| baseline.include_daemons_of(earlier));
    }
    baseline.exclude(&args.accept);

    let by_node = examined().map(|(name, machine)| (name.as_str(), machine)).collect();
    let source_builds = plan_package_moves(operation, state, &by_node, serving, old.is_none())?;
    Ok(Examination { baseline, source_builds })
}

/// Returns the names and the facts of the nodes. Only an unreachable client or metalogger is left
/// out.
fn survey_machines(
    operation: &mut Operation,
    state: &ClusterState,
) -> Result<(Vec<String>, Vec<UnmanagedMachine>)> {
    let is_needed = |node: &&Node| {
        facts_of(state, &node.name).is_some()
            || node.has_role(NodeRole::Master)
            || node.has_role(NodeRole::Chunkserver)
    };
    let names = operation.cluster.nodes.iter().filter(is_needed).map(|node| node.name.clone());
    let surveys = operation.fleet.query_hosts(&names.collect(), |node, transport| {
        let machine = survey_unmanaged_machine(node, transport)?;
        Ok(UnmanagedMachine { ssh_target: node.address.to_string(), ..machine })
    });

    let examined = surveys.into_iter().map(|(name, survey)| match survey {
        Ok(machine) => Ok((name, machine)),
        Err(reason) => Err(Error::refused(format!("{name} cannot be examined: {reason}"))),
    });
    examined.collect()
}

/// Drafts the inventory of the running cluster, and adds the remarks about it.
fn draft_and_assess<'a>(
    cluster: &Cluster,
    machines: &'a [UnmanagedMachine],
    old: Option<&Node>,
    machine_of: impl Fn(&Node) -> std::result::Result<&'a UnmanagedMachine, String>,
    remarks: &mut AdoptionRemarks,
) -> std::result::Result<InventoryDraft, String> {
    let Some(old) = old else {
        let draft = draft_inventory(machines, &cluster.name, remarks)?;
        assess_unmanaged_cluster(&draft, machines, remarks);
        return Ok(draft);
    };

    let [first, second] = cluster.masters();
    let pair = NewPair {
        old: machine_of(old)?,
        masters: [machine_of(first)?, machine_of(second)?],
        storage: Default::default(),
        vip: cluster.vip.address,
    };
    let draft = draft_conversion(machines, &cluster.name, &pair, remarks)?;
    assess_single_master_cluster(&draft, machines, pair.old, remarks);
    Ok(draft)
}

/// Refuses the adoption because of blockers and unaccepted differences. Without any, it prints what
/// will change.
fn enforce_remarks(
    operation: &Operation,
    args: &AdoptArgs,
    remarks: Vec<AdoptionRemark>,
) -> Result<()> {
    let is_obstacle = |remark: &AdoptionRemark| {
        remark.severity == RemarkSeverity::Blocker
            || remark.difference.as_ref().is_some_and(|name| !args.accept.contains(name))
    };
    let (obstacles, others): (Vec<_>, Vec<_>) = remarks.into_iter().partition(is_obstacle);
    let render = |remarks: &[AdoptionRemark]| {
        operation.masker.mask(report::adopt::render_remarks(remarks).trim_end())
    };

    if obstacles.is_empty() {
        let changes = others.into_iter().filter(|remark| remark.severity == RemarkSeverity::Change);
        let changes = Vec::from_iter(changes.map(|r| AdoptionRemark { difference: None, ..r }));
        if !changes.is_empty() && !operation.context.is_json() {
            report::print_message(&format!("{}\n", render(&changes)));
        }
        return Ok(());
    }

    let mut error = Error::refused(render(&obstacles));
    if obstacles.iter().any(|remark| remark.severity == RemarkSeverity::Blocker) {
        error =
            error.hint("after a fix, write a new inventory: `mfsctl adopt HOST... --output FILE`");
    }
    let names = obstacles.iter().filter_map(|remark| remark.difference.as_deref());
    Err(error.with_hints(report::adopt::accept_hint(names)))
}

//! Converts the volume of a prepared pair from ext4 to XFS, which replaces the adoption's switchover.
//! The entry point is [`reformat_volume`].

use super::finish::apply_stages_with;
use super::{adoption_run_options, undo};
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::Result;
use crate::fact::adoption::{ReformatPhase, reformat_phase};
use crate::inventory::model::NodeRole;
use crate::playbook::plan::PlanScope;
use crate::step::facts_of;
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished_error;
use crate::workflow::switchover::SwitchoverDirection;

/// The stages of the `adopt` playbook that convert the volume.
const REFORMAT_STAGES: [&str; 2] = ["held", "reformat"];
/// The stages that follow them, on whichever master is active then.
const SERVING_STAGES: [&str; 3] = ["replicating", "serves-again", "joins-again"];

/// Reformats the volume, or resumes that, and waits until the HA agent serves from it.
///
/// # Errors
/// Ends the operation. While the old file system is intact, it first undoes the adoption.
pub fn reformat_volume(operation: &mut Operation, results: &mut HostResults) -> Result<()> {
    let cluster = operation.cluster;
    let mut failures = run_reformat_stages(operation, results)?;
    if failures.is_empty() && !operation.interrupt.is_requested() {
        let scope = PlanScope::for_stages(&SERVING_STAGES);
        failures = apply_stages_with(operation, "adopt", scope, adoption_run_options(), results)?;
    }
    if failures.is_empty() && !operation.interrupt.is_requested() {
        return Ok(());
    }

    let mut hosts = cluster.names_with_role(NodeRole::Master);
    hosts.extend(cluster.names_with_role(NodeRole::Chunkserver));
    let state = operation.observe_hosts(&hosts);
    let is_intact = cluster.masters().iter().all(|node| {
        facts_of(&state, &node.name)
            .is_some_and(|facts| matches!(reformat_phase(facts), None | Some(ReformatPhase::Begun)))
    });
    if is_intact {
        let plan = undo::plan_undo(cluster, &state)?;
        let direction = SwitchoverDirection::from_active(cluster, &state);
        let outcome = "the old failover setup is restored, and the volume is unchanged";
        return Err(undo::roll_back(operation, &plan, direction, failures, outcome, results));
    }

    operation.journal_end_as(operation.run_result(false), results);
    let reason = format!(
        "the conversion to XFS is not finished, and clients may be waiting\n{}",
        failures.join("\n")
    );
    Err(unfinished_error(operation, reason.trim_end()))
}

/// Runs [`REFORMAT_STAGES`] once, because clients would wait through a second attempt. Returns one
/// line for each host that stopped.
fn run_reformat_stages(
    operation: &mut Operation,
    results: &mut HostResults,
) -> Result<Vec<String>> {
    let cluster = operation.cluster;
    let scope = PlanScope::for_stages(&REFORMAT_STAGES);
    let state = operation.observe_hosts(&cluster.names_with_role(NodeRole::Master));
    let job = PlaybookJob::new("adopt", cluster, scope, adoption_run_options(), state)?;

    let stage_results = operation.run_plan(&job.plan);
    let failures = run::format_stop_reasons(&stage_results);
    run::merge_results(results, stage_results);
    Ok(failures)
}

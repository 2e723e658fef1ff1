//! Shows what a restore would do, and obtains the operator's consent.

use serde_json::json;

use super::RestoreMetaArgs;
use super::sources::RestoreSnapshot;
use crate::error::Result;
use crate::health::preflight::CheckResult;
use crate::health::restore::{RestoreAssessment, RestoreChoice};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::Node;
use crate::playbook::plan::ClusterPlan;
use crate::report;
use crate::step;
use crate::workflow::change;
use crate::workflow::operation::Operation;

/// Prints the restore sources, the preflight results and the plan. JSON is printed only for a dry
/// run. `resumed_run` names the unfinished restore that this one continues.
#[allow(clippy::too_many_arguments)]
pub fn print_restore_plan(
    operation: &Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    assessment: &RestoreAssessment,
    choice: &RestoreChoice,
    preflight: &[CheckResult],
    plan: &ClusterPlan,
    resumed_run: Option<&str>,
) {
    let context = operation.context;
    if context.is_json() {
        if args.dry_run {
            let choice = report::restore::restore_choice_json(assessment, choice);
            let plan = report::plan::plan_json(plan, false, &operation.masker);
            report::print_json(&json!({
                "choice": choice,
                "gates": preflight,
                "goes_on": resumed_run,
                "plan": plan,
            }));
        }
        return;
    }

    let mut text = report::restore::render_restore_sources(
        operation.cluster,
        assessment,
        context.color,
        report::table::terminal_width(),
    );
    text.push_str(&change::render_preflight_results(operation, preflight));
    text.push_str(&operation.render_plan(plan, false));

    if let Some(run) = resumed_run {
        text.push_str(&format!("The restore {run} was not finished: resuming it.\n"));
    }
    for (node, reason) in &snapshot.unreachable {
        text.push_str(&format!(
            "{node} could not be reached ({reason}): its copies are not used, and not saved.\n"
        ));
    }

    if args.dry_run { report::print_data(&text) } else { report::print_message(text.trim_end()) }
}

/// Warns if `/var` on `target` has less free space than the restore needs.
///
/// This is only a warning: a resumed restore already has some of the copies, and a separate disk
/// may be mounted on that directory.
pub fn warn_if_space_is_short(snapshot: &RestoreSnapshot, choice: &RestoreChoice, target: &Node) {
    let needed_space = choice.required_space(&snapshot.sources, &target.name);
    let Some(facts) = step::facts_of(&snapshot.state, &target.name) else { return };
    if facts.system.free_var >= needed_space {
        return;
    }

    let node = &target.name;
    let dir = moosefs_layout::RESTORE_DIR;
    let free = report::format::format_bytes(facts.system.free_var);
    let needed_space = report::format::format_bytes(needed_space);
    report::print_message(&format!(
        "warning: {node}: the restore needs about {needed_space} in {dir}, and /var has {free} \
         free: free some space first"
    ));
}

/// Asks the operator to confirm the restore. If changes will or may be lost, the resulting version
/// must be typed or given with `--accept-rollback-to`.
pub fn confirm_restore(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
) -> Result<()> {
    let loss = report::restore::describe_restore_loss(&choice.loss);
    let serves = if snapshot.live_version().is_some() {
        "; mfsmaster is serving, and its clients will hang until the restore is done"
    } else {
        ""
    };
    let prompt = format!("restore the metadata to version {}{serves}. Lost: {loss}", choice.next);
    if !choice.loss.needs_acceptance() {
        return operation.confirm(args.yes, &prompt);
    }

    let accepted = args.accept_rollback_to.map(|version| version.to_string());
    operation.confirm_by_typing(
        &choice.next.to_string(),
        accepted.as_deref(),
        "--accept-rollback-to",
        &prompt,
    )
}

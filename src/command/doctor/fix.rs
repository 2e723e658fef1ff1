//! `mfsctl doctor --fix`: repairs what is safe to repair, through the same plan, act and verify
//! loop as every other change. The entry point is [`run_doctor_fix`].

use super::{DoctorArgs, diagnose_and_print};
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::HostResults;
use crate::error::{Error, ErrorKind, Result};
use crate::inventory::model::Cluster;
use crate::playbook::plan::PlanScope;
use crate::report;
use crate::step::RunOptions;
use crate::workflow::change;
use crate::workflow::operation::Operation;
use crate::workflow::outcome::interrupted_error;

/// Runs `mfsctl doctor --fix`: applies the `doctor-fix` playbook after confirmation, and then
/// diagnoses the cluster again.
pub fn run_doctor_fix(
    context: &CommandContext,
    args: &DoctorArgs,
    cluster: &Cluster,
) -> Result<()> {
    let mut operation = Operation::new(context, cluster)?;
    let state = operation.lock_and_observe("doctor --fix", args.dry_run, &cluster.all_names())?;
    let job = PlaybookJob::new(
        "doctor-fix",
        cluster,
        PlanScope::default(),
        RunOptions::default(),
        state,
    )?;

    if args.dry_run {
        return change::report_dry_run(&operation, &job.plan, false);
    }
    let mut results = HostResults::new();
    if job.plan.is_empty() {
        report::print_message("nothing that mfsctl can repair automatically");
    } else {
        let size = change::format_plan_size(&job.plan);
        results = change::confirm_and_apply(&mut operation, job, false, args.yes, &size)?;
        operation.journal_end(&results);
    }

    if operation.interrupt.is_requested() {
        return Err(interrupted_error());
    }
    let fixed: Vec<_> = results
        .iter()
        .flat_map(|(node, r)| r.done.iter().map(|(_, title)| (node.clone(), title.clone())))
        .collect();
    for (node, action) in &fixed {
        report::print_message(&operation.masker.mask(&format!("{node}: done: {action}")));
    }

    let diagnosis = diagnose_and_print(context, cluster, &mut operation.fleet, &fixed);
    failed_repairs_error(&results, &operation).map_or(diagnosis, Err)
}

/// Returns an error that lists the hosts on which a repair failed, or `None` if there are none. An
/// unreachable host is a finding, not a failed repair.
fn failed_repairs_error(results: &HostResults, operation: &Operation) -> Option<Error> {
    let failed = results.iter().filter_map(|(node, r)| Some((node, r.stopped.as_ref()?)));
    let lines: Vec<String> = failed
        .filter_map(|(node, s)| Some(format!("{node}: {}: {}", s.action.as_ref()?, s.reason)))
        .collect();
    (!lines.is_empty()).then(|| {
        Error::new(
            ErrorKind::Incomplete,
            operation.masker.mask(&format!("not repaired\n{}", lines.join("\n"))),
        )
    })
}

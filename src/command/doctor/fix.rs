//! Repairs what is safe to repair: the playbook doctor-fix, through the same plan, act and verify as every change; then a new look.

use super::{Args, diagnose};
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run::Results;
use crate::error::{Error, Kind, Result};
use crate::inventory::model::Cluster;
use crate::playbook::plan::Scope;
use crate::report;
use crate::step::RunOptions;
use crate::workflow::change;
use crate::workflow::operation::Operation;
use crate::workflow::outcome::interrupted;

pub fn run(context: &Context, args: &Args, cluster: &Cluster) -> Result<()> {
    let mut operation = Operation::new(context, cluster)?;
    let state = operation.observe_first("doctor --fix", args.dry_run, &cluster.all_names())?;
    let job = Job::new("doctor-fix", cluster, Scope::default(), RunOptions::default(), state)?;
    if args.dry_run {
        return change::dry_run(&operation, &job.plan, false);
    }
    let mut results = Results::new();
    if job.plan.is_empty() {
        report::say("nothing that mfsctl can repair without a decision of yours");
    } else {
        let size = change::size(&job.plan);
        results = change::confirm_and_apply(&mut operation, job, false, args.yes, &size)?;
        operation.end(&results);
    }
    if operation.interrupt.requested() {
        return Err(interrupted());
    }
    let fixed: Vec<_> = results.iter().flat_map(|(node, r)| r.done.iter().map(|(_, title)| (node.clone(), title.clone()))).collect();
    for (node, action) in &fixed {
        report::say(&operation.masker.mask(&format!("{node}: done: {action}")));
    }
    let verdict = diagnose(context, cluster, &mut operation.fleet, &fixed);
    not_done(&results, &operation).map_or(verdict, Err)
}

/// Hosts on which a fix failed; one that could not be asked is a finding, not a failure of a fix.
fn not_done(results: &Results, operation: &Operation) -> Option<Error> {
    let failed = results.iter().filter_map(|(node, r)| Some((node, r.stopped.as_ref()?)));
    let lines: Vec<String> = failed.filter_map(|(node, s)| Some(format!("{node}: {}: {}", s.action.as_ref()?, s.reason))).collect();
    (!lines.is_empty()).then(|| Error::new(Kind::Incomplete, operation.masker.mask(&format!("not repaired\n{}", lines.join("\n")))))
}

//! `mfsctl jobs run`. The entry point is [`run_job_now`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jobs::{Job, JobResult, JobTask};
use remote::{CommandRequest, Transport};
use serde_json::json;

use super::{describe_failure, ensure_no_failures};
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::inventory::layout::scheduler::SCRIPT;
use crate::inventory::model::{Cluster, NodeRole};
use crate::report::{self, format};
use crate::workflow::nodes::select_nodes_by_limit;
use crate::workflow::operation::Operation;

/// A verification of a large volume takes hours.
const JOB_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Run a scheduled job now, and wait for its result
///
/// A backup or snapshot that you start removes no older one, and never expires.
/// Delete it yourself when you no longer need it.
///
/// Exit status: 0 done, 2 no such job, 4 it has failed or cannot run now.
///
/// Examples:
///   mfsctl jobs run backup
///   mfsctl jobs run backup --limit node3
///   mfsctl jobs run /projects/web
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct JobsRunArgs {
    /// A name from `mfsctl jobs list`, or the directory of a scheduled snapshot
    #[arg(value_name = "JOB")]
    job: String,
    /// Only on these nodes
    #[arg(long, value_name = "HOSTS")]
    limit: Option<String>,
}

/// Runs a job on each selected node that has it in its current role.
pub fn run_job_now(operation: &mut Operation, args: &JobsRunArgs) -> Result<()> {
    let (job, nodes) = select_job(operation.cluster, args)?;

    operation.journal_start_best_effort()?;
    report::print_message(&format!("running the {} …", job.description()));
    let mut results = Vec::new();
    let mut failures = BTreeMap::new();
    for (node, outcome) in
        operation.fleet.query_hosts(&nodes, |_, transport| run_on_node(&job, transport))
    {
        match outcome {
            Ok(result) => results.extend(result),
            Err(reason) => drop(failures.insert(node, reason)),
        }
    }
    // Only one master runs such a job, so the other may be down.
    if job.fixed_node().is_none() && !results.is_empty() {
        failures.clear();
    }
    operation.journal_end_as(
        operation.run_result(failures.is_empty() && !results.is_empty()),
        &BTreeMap::new(),
    );

    if results.is_empty() && failures.is_empty() {
        return Err(Error::new(
            ErrorKind::Incomplete,
            format!("no selected node runs the {} now", job.description()),
        )
        .hint(
            "`mfsctl status` shows which master is active; `mfsctl provision` installs a new job",
        ));
    }
    if operation.context.is_json() {
        report::print_json(&json!({
            "cluster": operation.cluster.name,
            "job": job.name,
            "results": results,
            "failed": failures,
        }));
    } else {
        results.iter().for_each(|result| {
            report::print_data(&format::sanitize_line(&describe_result(result)))
        });
    }
    ensure_no_failures(&format!("the {} has not succeeded", job.description()), &failures)
}

/// Returns the job that the arguments name, and the nodes that may run it.
fn select_job(cluster: &Cluster, args: &JobsRunArgs) -> Result<(Job, BTreeSet<String>)> {
    let directory = args.job.trim_end_matches('/');
    let is_named = |job: &Job| {
        job.name == args.job
            || matches!(&job.task, JobTask::Snapshot { path, .. } if path == directory)
    };
    let jobs: Vec<Job> = cluster.scheduled_jobs().into_iter().filter(is_named).collect();
    let Some(job) = jobs.first() else {
        return Err(Error::input(format!("there is no job {}", quote_if_needed(&args.job)))
            .hint("`mfsctl jobs list` shows their names"));
    };

    let mut nodes = match job.fixed_node() {
        Some(_) => jobs.iter().filter_map(Job::fixed_node).map(str::to_owned).collect(),
        None => cluster.names_with_role(NodeRole::Master),
    };
    if let Some(limit) = &args.limit {
        let selected = select_nodes_by_limit(cluster, limit)?;
        nodes.retain(|node| selected.contains(node));
    }
    if nodes.is_empty() {
        return Err(Error::input("--limit matches no node that runs this job")
            .hint("`mfsctl jobs list` shows the nodes"));
    }
    Ok((job.clone(), nodes))
}

/// Returns the job's result, or `None` from the master whose current role does not include the job.
fn run_on_node(
    job: &Job,
    transport: &mut dyn Transport,
) -> std::result::Result<Option<JobResult>, String> {
    // An older release, whose `run` would prune, rejects `--json`.
    let request =
        CommandRequest::new(["nice", SCRIPT, "run", "--json", &job.name]).with_timeout(JOB_TIMEOUT);
    let output = transport.run(&request).map_err(|error| error.to_string())?;
    if !output.success() {
        return Err(describe_failure(&output));
    }

    match serde_json::from_slice(&output.stdout) {
        Ok(None) if job.fixed_node().is_some() => {
            Err("the job is not installed: run `mfsctl provision`".to_owned())
        }
        result => result.map_err(|error| format!("the result cannot be read: {error}")),
    }
}

fn describe_result(result: &JobResult) -> String {
    let mut parts = vec![format!(
        "{}: done in {}",
        result.node,
        format::format_ms_as_seconds(result.duration_ms)
    )];
    parts.extend(result.path.clone());
    parts.extend(result.was_empty.then(|| "empty, so the command did not run".to_owned()));
    parts.extend(result.differing_kib.map(|kib| format!("{kib} KiB differ")));
    parts.join(": ")
}

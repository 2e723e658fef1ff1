//! `mfsctl doctor`: checks the cluster for every known fault, and reports each with its id, the
//! measurement and the fix. The entry point is [`run_doctor`].

mod direct;
mod examine;
mod explain;
mod fix;
mod slow;

use serde_json::json;

use crate::context::CommandContext;
use crate::engine::fleet::Fleet;
use crate::error::{Error, Result};
use crate::health::{catalogue, is_healthy};
use crate::inventory::model::Cluster;
use crate::report::mask::SecretMasker;
use crate::report::status::health_headline;
use crate::report::{self, table};

/// Check for every known fault, and show how to fix it
///
/// Checks more than `status`: clocks, the ports that the roles need between all
/// nodes (including those needed after a failover), that the ports are closed to
/// others, MTU, firewalls, other hosts that use the virtual IP, systemd units,
/// incomplete changelogs, permissions of files with secrets, and pending changes of
/// `provision`. Changes nothing without --fix.
///
/// --fix makes only repairs that need no decision and move no service: units at
/// boot, modified unit files, permissions of files with secrets, temporary files of
/// interrupted runs, and old chunkservers that do not start because of a dead disk.
/// It shows the plan, asks for confirmation, and checks again afterwards. For other
/// findings it prints the command to run.
///
/// `doctor slow` diagnoses performance instead: it lists why the cluster is slow
/// now, starting with the primary cause. `mfsctl top` shows the figures.
///
/// Exit status: 0 healthy (notices allowed), 1 not healthy or not known, 2 wrong
/// inventory or flags. With --fix also 3 refused, 4 some hosts are not done, 5
/// another operator is at work, 130 interrupted.
///
/// Examples:
///   mfsctl doctor
///   mfsctl doctor -v
///   mfsctl doctor --format json | jq -r '.findings[].id'
///   mfsctl doctor slow
///   mfsctl doctor --explain stale-metadata
///   mfsctl doctor --list
///   mfsctl doctor --fix --dry-run
///   mfsctl doctor --fix --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct DoctorArgs {
    /// Check only for performance problems
    #[arg(
        value_enum,
        value_name = "slow",
        conflicts_with_all = ["explain", "list", "fix"],
        hide_possible_values = true
    )]
    pub about: Option<DoctorTopic>,
    /// Explain a finding, check, stage or step; needs no cluster
    #[arg(long, value_name = "ID", conflicts_with_all = ["list", "fix"])]
    pub explain: Option<String>,
    /// List all possible findings; needs no cluster
    #[arg(long, conflicts_with = "fix")]
    pub list: bool,
    /// Repair what is safe to repair, then check again
    #[arg(long)]
    pub fix: bool,
    /// With --fix: print what would be done and stop
    #[arg(long, requires = "fix")]
    pub dry_run: bool,
    /// With --fix: do not ask before acting
    #[arg(short, long, requires = "fix")]
    pub yes: bool,
}

/// What else it can look for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum DoctorTopic {
    Slow,
}

/// Runs `mfsctl doctor`: diagnoses the cluster, or dispatches to `--explain`, `--list`, `--fix` or
/// `slow`.
pub fn run_doctor(context: &CommandContext, args: &DoctorArgs) -> Result<()> {
    if let Some(id) = &args.explain {
        return explain::explain_name(context, id);
    }
    if args.list {
        print_finding_catalogue(context);
        return Ok(());
    }
    let cluster = context.load_cluster()?;
    if args.about == Some(DoctorTopic::Slow) {
        return slow::run_doctor_slow(context, &cluster);
    }
    if args.fix {
        return fix::run_doctor_fix(context, args, &cluster);
    }
    diagnose_and_print(context, &cluster, &mut context.fleet(&cluster), &[])
}

/// Examines the cluster and prints the findings. Returns an error if the cluster is not healthy.
///
/// `fixed` lists the repairs made beforehand, as pairs of node and action, for the JSON document.
fn diagnose_and_print(
    context: &CommandContext,
    cluster: &Cluster,
    fleet: &mut Fleet,
    fixed: &[(String, String)],
) -> Result<()> {
    let (findings, attempts) = examine::examine_cluster(cluster, fleet)?;
    let name = &cluster.name;
    let masker = SecretMasker::new(cluster);
    if context.is_json() {
        let document = report::doctor::diagnosis_json(name, &findings, &attempts, fixed);
        report::print_json(&masker.mask_json(document));
    } else {
        let width = table::terminal_width().unwrap_or(80);
        let text = report::doctor::render_diagnosis(
            name,
            &findings,
            &attempts,
            context.is_verbose(),
            context.color,
            Some(width),
        );
        report::print_data(&masker.mask(&text));
    }

    if is_healthy(&findings) {
        return Ok(());
    }
    Err(Error::failed(format!("{name}: {}", health_headline(&findings))))
}

/// Prints the list of all findings that mfsctl can report.
fn print_finding_catalogue(context: &CommandContext) {
    if context.is_json() {
        report::print_json(&json!(catalogue::all_definitions().collect::<Vec<_>>()));
    } else {
        report::print_data(&report::doctor::render_finding_catalogue(
            context.color,
            table::terminal_width(),
        ));
    }
}

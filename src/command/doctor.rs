//! `mfsctl doctor`: every known fault of such a cluster, each with its id, what was measured, and its fix.

mod examine;
mod fix;
mod slow;

use serde_json::json;

use crate::context::Context;
use crate::engine::fleet::Fleet;
use crate::error::{Error, Result, word};
use crate::health::{catalogue, is_healthy};
use crate::inventory::model::Cluster;
use crate::report::mask::Masker;
use crate::report::status::headline;
use crate::report::{self, table};

/// Look for every known fault, and show how to fix it
///
/// It checks more than `status`: clocks, the ports that the roles need between all
/// nodes (also those needed after a takeover), MTU, firewalls, other hosts that use
/// the virtual IP, systemd units, incomplete changelogs, permissions of files with
/// secrets, and what `provision` would still change. It changes nothing without
/// --fix.
///
/// --fix repairs only what needs no decision and moves no service: units at boot,
/// changed unit files, permissions of files with secrets, temporary files of
/// interrupted runs, old chunkservers that do not start because of a dead disk. It
/// shows what it will do, asks, and checks again. For everything else it prints the
/// command to run.
///
/// `doctor slow` looks for something else: what makes the cluster slow at present,
/// the first cause first. `mfsctl top` shows the figures.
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
pub struct Args {
    /// Look only for what makes it slow
    #[arg(value_enum, value_name = "slow", conflicts_with_all = ["explain", "list", "fix"], hide_possible_values = true)]
    pub about: Option<About>,
    /// Explain a finding and how to fix it; needs no cluster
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
pub enum About {
    Slow,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    if let Some(id) = &args.explain {
        return explain(context, id);
    }
    if args.list {
        list(context);
        return Ok(());
    }
    let cluster = context.cluster()?;
    if args.about == Some(About::Slow) {
        return slow::run(context, &cluster);
    }
    if args.fix {
        return fix::run(context, args, &cluster);
    }
    diagnose(context, &cluster, &mut context.fleet(&cluster), &[])
}

/// Examines the cluster and prints what was found; the verdict is its result. `fixed` is what was done on which node before.
fn diagnose(context: &Context, cluster: &Cluster, fleet: &mut Fleet, fixed: &[(String, String)]) -> Result<()> {
    let (findings, attempts) = examine::examine(cluster, fleet)?;
    let name = &cluster.name;
    let text = if context.json() {
        format!("{:#}", report::doctor::document(name, &findings, &attempts, fixed))
    } else {
        let width = table::terminal_width().unwrap_or(80);
        let verbose = context.global.verbose > 0;
        report::doctor::render(name, &findings, &attempts, verbose, context.color, Some(width))
    };
    report::data(&Masker::new(cluster).mask(&text));
    if is_healthy(&findings) {
        return Ok(());
    }
    Err(Error::failed(format!("{name}: {}", headline(&findings))))
}

fn explain(context: &Context, id: &str) -> Result<()> {
    let Some(entry) = catalogue::find(id) else {
        let near = catalogue::near(id);
        let meant = if near.is_empty() { String::new() } else { format!("did you mean {}? ", near.join(", ")) };
        return Err(Error::input(format!("there is no finding {}", word(id))).hint(meant + "`mfsctl doctor --list` lists them all"));
    };
    if context.json() {
        report::json(&json!(entry));
    } else {
        report::data(&report::doctor::explained(entry, usize::from(table::terminal_width().unwrap_or(80))));
    }
    Ok(())
}

fn list(context: &Context) {
    if context.json() {
        report::json(&json!(catalogue::all().collect::<Vec<_>>()));
    } else {
        report::data(&report::doctor::listed(context.color, table::terminal_width()));
    }
}

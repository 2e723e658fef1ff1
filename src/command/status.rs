//! `mfsctl status`: how the cluster is, and what to do about what is wrong.

mod records;
mod watch;

use std::path::PathBuf;

use indexmap::{IndexMap, IndexSet};

use crate::cli::Format;
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::health::{self, ClusterReport, Finding, NodeView, Severity};
use crate::inventory::model::Role;
use crate::report::status::{document, headline, render};
use crate::report::{self, check, metrics, table};
use crate::workflow::inventory_file::put;
use crate::workflow::observe;

/// Show the state of the cluster, what is wrong, and how to fix it
///
/// Asks every node once, and the MooseFS master; changes nothing. It prints both
/// masters (virtual address, DRBD, volume, mfsmaster), chunkservers, metaloggers,
/// clients and chunks, then every finding with its fix, the worst first.
///
/// --watch shows the same live on the whole screen, with panes that you can sort
/// and open (? shows the keys). If a node does not answer, its last state is shown
/// with its age.
///
/// -v adds the table of goals and copies, storage classes, quotas, the master's own
/// checks and every disk. `--format prometheus` prints metrics.
///
/// Exit status: 0 healthy (notices allowed), 1 not healthy or not known, 2 wrong
/// inventory or flags. With --check, as monitoring plugins do: 0 ok, 1 warning, 2
/// critical, 3 unknown.
///
/// Examples:
///   mfsctl status
///   mfsctl status -v
///   mfsctl status --watch 5
///   mfsctl status --format json | jq .findings
///   mfsctl status --check
///   mfsctl status --format prometheus --to mfs.prom
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Exit with 0 even if the cluster is not healthy
    #[arg(long)]
    pub exit_zero: bool,
    /// Print one line with performance data, and exit like a monitoring plugin
    #[arg(long, conflicts_with_all = ["exit_zero", "to"])]
    pub check: bool,
    /// Show it live on the whole screen, updated every so many seconds [default: 3]
    #[arg(
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        default_missing_value = "3",
        value_parser = clap::value_parser!(u16).range(1..=3600),
        conflicts_with_all = ["exit_zero", "check", "to"]
    )]
    pub watch: Option<u16>,
    /// Write to this file instead of standard output; the file is replaced at once
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    if let Some(seconds) = args.watch {
        return watch::run(context, seconds);
    }
    if args.check {
        return check(context);
    }
    let report = gather(context)?;
    let findings = health::judge(&report);
    let silence = silence(&report);
    let is_silent = silence.is_some();
    let unhealthy = silence.unwrap_or_else(|| most_urgent(&report, &findings));
    let text = match context.global.format {
        // Tables of question marks help nobody.
        Format::Table if is_silent && args.to.is_none() && !args.exit_zero => return Err(unhealthy),
        Format::Json => format!("{:#}", document(&report, &findings)),
        Format::Prometheus => metrics::render(&report, &findings),
        Format::Table => {
            let width = table::terminal_width().unwrap_or(80);
            render(&report, &findings, context.color && args.to.is_none(), Some(width), context.global.verbose > 0)
        }
    };
    match &args.to {
        // Readable for all, as collectors run as other users.
        Some(path) => put(path, &format!("{}\n", text.trim_end_matches('\n')), 0o644)
            .map_err(|e| Error::failed(format!("{}: {e}", path.display())).hint("its directory must exist and be writable"))?,
        None => report::data(&text),
    }
    if args.exit_zero || health::is_healthy(&findings) {
        return Ok(());
    }
    Err(unhealthy)
}

/// What a tired reader sees last: how it is, and what to do first.
fn most_urgent(report: &ClusterReport, findings: &[Finding]) -> Error {
    let cluster = &report.cluster;
    // All that is found then follows from that.
    let is_bare = |master: &NodeView| master.drbd.is_none() && master.local.as_ref().is_some_and(|local| local.volume_bytes.is_none());
    if report.with_role(Role::Master).all(is_bare) {
        return Error::failed(format!("{cluster}: not provisioned yet")).hint("`mfsctl provision` shows what it would do, and asks");
    }
    let error = Error::failed(format!("{cluster}: {}", headline(findings)));
    let worst = findings.iter().filter(|finding| finding.severity > Severity::Notice && !finding.fix.is_empty()).rev();
    match worst.max_by_key(|finding| finding.severity) {
        Some(finding) => error.hint(format!("first, {}: {}", finding.subject, finding.fix)),
        None => error,
    }
}

/// Where no node can be asked: why, each reason once with its nodes.
fn silence(report: &ClusterReport) -> Option<Error> {
    if report.nodes.iter().any(|node| node.reachable) {
        return None;
    }
    let mut reasons: IndexMap<&str, Vec<&str>> = IndexMap::new();
    for node in &report.nodes {
        reasons.entry(node.unreachable_reason.as_deref().unwrap_or("no reason known")).or_default().push(&node.name);
    }
    let told: Vec<String> = reasons.iter().map(|(reason, nodes)| format!("{}: {reason}", nodes.join(", "))).collect();
    let error = Error::failed(format!("{}: no node can be asked\n{}", report.cluster, told.join("\n")));
    let fixes: IndexSet<&str> = report.nodes.iter().filter_map(|node| node.unreachable_fix.as_deref()).collect();
    Some(fixes.into_iter().fold(error, Error::hint))
}

/// The monitoring plugin: whatever happens, one line on standard output.
fn check(context: &Context) -> Result<()> {
    let report = if context.global.format == Format::Table {
        gather(context)
    } else {
        Err(Error::input("--check has its own output: remove --format"))
    };
    let (verdict, line) = match report {
        Ok(report) => check::line(&report, &health::judge(&report)),
        Err(error) => check::unknown(&error.message()),
    };
    report::data(&line);
    match verdict {
        check::Verdict::Ok => Ok(()),
        other => Err(Error::new(Kind::Verdict(other.status()), "")),
    }
}

/// Asks everybody.
///
/// # Errors
/// Only for a wrong inventory: nodes that cannot be asked are part of the report.
fn gather(context: &Context) -> Result<ClusterReport> {
    let cluster = context.cluster()?;
    let mut report = observe::gather_for(context, &cluster);
    report.records = Some(records::look(&report));
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy;

    #[test]
    fn the_last_line_is_what_to_do_first() {
        let mut report = healthy();
        report.lose("node5");
        let last = most_urgent(&report, &health::judge(&report)).to_string();
        assert!(last.contains("NOT HEALTHY") && last.lines().last().unwrap().contains("hint: first, node5: "), "{last}");
        for master in ["node1", "node2"] {
            let view = report.node_mut(master);
            view.drbd = None;
            view.local.get_or_insert_default().volume_bytes = None;
        }
        let last = most_urgent(&report, &health::judge(&report)).to_string();
        assert!(last.contains("not provisioned yet") && last.contains("`mfsctl provision`"), "{last}");
    }
}

//! `mfsctl status`: shows the state of the cluster, its problems and their remedies. The entry
//! point is [`run_status`].

mod records;
mod watch;

use std::path::{Path, PathBuf};

use crate::cli::OutputFormat;
use crate::cli::value_args::seconds_parser;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::health::{self, ClusterReport, Finding, NodeView, Severity};
use crate::inventory::model::{Cluster, NodeRole};
use crate::report::status::node::{node_status_json, render_node_status};
use crate::report::status::{health_headline, render_status, status_json};
use crate::report::{self, check, metrics, table};
use crate::workflow::inventory_file::write_file_atomically;
use crate::workflow::{nodes, observe};

/// Show the state of the cluster, what is wrong, and how to fix it
///
/// Queries every node and the MooseFS master, and changes nothing. Prints a
/// summary, the findings with their fixes, and the verdict. If the cluster is not
/// healthy, it also prints tables of the nodes.
///
/// -v always prints those tables, and adds replica counts, storage classes, quotas,
/// every disk, and the details of the last backup and other runs.
///
/// --watch shows a live dashboard (? lists its keys). For a node that does not
/// answer, it shows the last known state with its age.
///
/// Exit status: 0 healthy (notices allowed), 1 not healthy or not known, 2 wrong
/// inventory or flags. With --check, as monitoring plugins do: 0 ok, 1 warning, 2
/// critical, 3 unknown. With NODE, the exit status is still that of the cluster.
///
/// Examples:
///   mfsctl status
///   mfsctl status -v
///   mfsctl status node3
///   mfsctl status --watch 5
///   mfsctl status --json | jq .findings
///   mfsctl status --check
///   mfsctl status --format prometheus --output mfs.prom
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct StatusArgs {
    /// Show only this node
    #[arg(conflicts_with_all = ["check", "watch"])]
    pub node: Option<String>,
    /// Exit with 0 even if the cluster is not healthy
    #[arg(long)]
    pub exit_zero: bool,
    /// Print one line with performance data, and exit like a monitoring plugin
    #[arg(long, conflicts_with_all = ["exit_zero", "output"])]
    pub check: bool,
    /// Show a live dashboard that is refreshed at this interval [default: 3s]
    #[arg(
        long,
        value_name = "TIME",
        num_args = 0..=1,
        default_missing_value = "3",
        value_parser = seconds_parser(1, 3600),
        conflicts_with_all = ["exit_zero", "check", "output"]
    )]
    pub watch: Option<u16>,
    /// Write to this file instead of standard output; the file is replaced atomically
    #[arg(long, alias = "to", value_name = "FILE")]
    pub output: Option<PathBuf>,
}

/// Runs `mfsctl status`: observes the cluster and prints its state and findings, or runs the
/// `--watch` or `--check` mode. Fails if the cluster is not healthy, unless `--exit-zero` is given.
pub fn run_status(context: &CommandContext, args: &StatusArgs) -> Result<()> {
    if let Some(seconds) = args.watch {
        return watch::run_status_watch(context, seconds);
    }
    if args.check {
        return run_status_check(context);
    }
    if args.node.is_some() && context.global.format == OutputFormat::Prometheus {
        return Err(Error::input("metrics cover the whole cluster")
            .hint("leave out the node, and filter by the label `node`"));
    }

    let cluster = context.load_cluster()?;
    let node = args.node.as_deref().map(|name| nodes::require_node(&cluster, name)).transpose()?;
    let report = collect_status_report(context, &cluster);
    let node = node.and_then(|node| report.node(&node.name));
    let findings = health::evaluate_health(&report);

    let unreachable_error = observe::all_nodes_unreachable_error(&report);
    let is_unreachable = unreachable_error.is_some();
    let unhealthy =
        unreachable_error.unwrap_or_else(|| unhealthy_cluster_error(&report, &findings));

    // If no node is reachable, the tables would contain only question marks.
    let prints_tables = context.global.format == OutputFormat::Table && args.output.is_none();
    if is_unreachable && prints_tables && !args.exit_zero {
        return Err(unhealthy);
    }

    let render = || render_output(context, args, &report, node, &findings);
    match &args.output {
        Some(path) => write_output_file(path, &render())?,
        None if context.is_json() => report::print_json(&build_document(&report, node, &findings)),
        None => report::print_data(&render()),
    }

    if args.exit_zero || health::is_healthy(&findings) {
        return Ok(());
    }

    // The text has already said what is wrong.
    Err(if prints_tables { Error::new(ErrorKind::ExitStatus(1), "") } else { unhealthy })
}

/// Returns the status of `node`, or else of the whole cluster, as JSON.
fn build_document(
    report: &ClusterReport,
    node: Option<&NodeView>,
    findings: &[Finding],
) -> serde_json::Value {
    match node {
        Some(node) => node_status_json(node, findings),
        None => status_json(report, findings),
    }
}

/// Renders the status of `node`, or else of the whole cluster, in the requested format.
fn render_output(
    context: &CommandContext,
    args: &StatusArgs,
    report: &ClusterReport,
    node: Option<&NodeView>,
    findings: &[Finding],
) -> String {
    match context.global.format {
        OutputFormat::Json => format!("{:#}", build_document(report, node, findings)),
        OutputFormat::Prometheus => metrics::render_metrics(report, findings),
        OutputFormat::Table => {
            let terminal_width = table::terminal_width();
            let width = terminal_width.unwrap_or(80);
            let color = context.color && args.output.is_none();
            let is_verbose = context.is_verbose();
            let is_on_screen = terminal_width.is_some() && args.output.is_none() && !is_verbose;
            match node {
                Some(node) => render_node_status(report, node, findings, color, width),
                None if is_on_screen && !health::is_healthy(findings) => {
                    report::status::render_unhealthy_on_screen(report, findings, color, width)
                }
                None => render_status(report, findings, color, Some(width), is_verbose),
            }
        }
    }
}

/// Replaces the file that `--output` names.
fn write_output_file(path: &Path, text: &str) -> Result<()> {
    report::omit_empty_json_document();

    let content = format!("{}\n", text.trim_end_matches('\n'));
    // The file is world-readable, because metrics collectors run as other users.
    write_file_atomically(path, &content, 0o644).map_err(|e| {
        Error::failed(format!("{}: {e}", path.display()))
            .hint("its directory must exist and be writable")
    })
}

/// Builds the error that ends the output for an unhealthy cluster: a one-line summary, with the
/// remedy of the most severe finding as its hint.
fn unhealthy_cluster_error(report: &ClusterReport, findings: &[Finding]) -> Error {
    let cluster = &report.cluster;
    // If the masters are not provisioned, all findings follow from that.
    let is_bare = |master: &NodeView| {
        master.drbd.is_none()
            && master.local.as_ref().is_some_and(|local| local.volume_bytes.is_none())
    };
    if report.with_role(NodeRole::Master).all(is_bare) {
        return Error::failed(format!("{cluster}: not provisioned yet"))
            .hint("`mfsctl provision` shows what it would do, and asks");
    }

    let error = Error::failed(format!("{cluster}: {}", health_headline(findings)));
    let worst = findings
        .iter()
        .filter(|finding| finding.severity > Severity::Notice && !finding.fix.is_empty())
        .rev()
        .max_by_key(|finding| finding.severity);
    match worst {
        Some(finding) => error.hint(format!("first, {}: {}", finding.subject, finding.fix)),
        None => error,
    }
}

/// Runs `mfsctl status --check` as a monitoring plugin: always prints exactly one line to standard
/// output, even after an error, and exits with the plugin's status.
fn run_status_check(context: &CommandContext) -> Result<()> {
    let report = if context.global.format == OutputFormat::Table {
        context.load_cluster().and_then(|cluster| {
            Ok(remote::threads::catch_start_failure(|| collect_status_report(context, &cluster))?)
        })
    } else {
        Err(Error::input("--check has its own output: remove --format or --json"))
    };

    let (verdict, line) = match report {
        Ok(report) => check::render_plugin_output(&report, &health::evaluate_health(&report)),
        Err(error) => check::render_unknown_plugin_output(&error.message()),
    };
    report::stream_text(&format!("{}\n", line.trim_end()));

    match verdict {
        check::PluginStatus::Ok => Ok(()),
        other => Err(Error::new(ErrorKind::ExitStatus(other.exit_code()), "")),
    }
}

/// Observes all nodes and the master, and adds the latest backup, rehearsal, switchover and drill
/// to the report.
fn collect_status_report(context: &CommandContext, cluster: &Cluster) -> ClusterReport {
    let mut report = observe::collect_status_report(context, cluster);
    report.records = Some(records::load_recent_records(&report));
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_report;

    #[test]
    fn last_line_shows_the_most_urgent_remedy() {
        let mut report = healthy_report();
        report.make_unreachable("node5");
        let last = unhealthy_cluster_error(&report, &health::evaluate_health(&report)).to_string();
        assert!(
            last.contains("NOT HEALTHY")
                && last.lines().last().unwrap().contains("hint: first, node5: "),
            "{last}"
        );

        for master in ["node1", "node2"] {
            let view = report.node_mut(master);
            view.drbd = None;
            view.local.get_or_insert_default().volume_bytes = None;
        }

        let last = unhealthy_cluster_error(&report, &health::evaluate_health(&report)).to_string();
        assert!(
            last.contains("not provisioned yet") && last.contains("`mfsctl provision`"),
            "{last}"
        );
    }
}

//! `mfsctl top`: shows which clients, programs and disks put load on the cluster. The entry point
//! is [`run_top`].

mod live;

use std::time::Duration;

use clap::ValueEnum;
use clap::builder::PossibleValuesParser;
use serde_json::json;

use crate::cli::value_args::seconds_parser;
use crate::context::CommandContext;
use crate::error::Result;
use crate::report::{self, table, top};
use crate::workflow::usage::measure_usage;

/// Show which clients, processes and disks keep the cluster busy
///
/// Ranks clients by their load on the master and by bytes, and shows the process,
/// user and directory on the busiest clients. Also shows disks by I/O time, each
/// node's CPU, swap and network, and background replication. Polls all nodes
/// repeatedly, and changes nothing.
///
/// `work` is the share of the master's load, `ping` is the master's response time,
/// and `lost` is the share of network packets that were retransmitted. `mfsctl
/// doctor slow` suggests remedies.
///
/// On a terminal, the view is live: Tab switches tables, s sorts, Enter opens a
/// client, and q quits. --once prints a single report.
///
/// Examples:
///   mfsctl top
///   mfsctl top --once
///   mfsctl top --once --sort bytes/s
///   mfsctl top --once --by tenant
///   mfsctl top --once --format json | jq '.clients[0]'
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[allow(rustdoc::broken_intra_doc_links, reason = "help text, not Markdown")]
pub struct TopArgs {
    /// Print one report and exit
    #[arg(long)]
    pub once: bool,
    /// Time between refreshes, in seconds or with a unit
    #[arg(
        long,
        value_name = "TIME",
        default_value_t = 3,
        value_parser = seconds_parser(1, 60)
    )]
    pub interval: u16,
    /// With --once: sort by this column in the tables that have it
    #[arg(
        long,
        requires = "once",
        value_name = "COLUMN",
        value_parser = PossibleValuesParser::new(top::sortable_column_names())
    )]
    pub sort: Option<String>,
    /// Aggregate the clients by tenant
    #[arg(long, value_enum, value_name = "WHAT")]
    pub by: Option<TopGrouping>,
}

/// What clients are summed up by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TopGrouping {
    /// Tenants of the inventory
    Tenant,
}

/// Runs `mfsctl top`: shows the cluster's load live, or with `--once` measures it over one interval
/// and prints it.
pub fn run_top(context: &CommandContext, args: &TopArgs) -> Result<()> {
    if !args.once {
        return live::run_top_live(context, args);
    }
    let cluster = context.load_cluster()?;
    let mut usage =
        measure_usage(context, &cluster, Duration::from_secs(u64::from(args.interval)))?;
    if args.by == Some(TopGrouping::Tenant) {
        usage.clients = top::aggregate_by_tenant(&usage.clients);
    }
    if context.is_json() {
        let mut document = json!(usage);
        document["cluster"] = json!(cluster.name);
        report::print_json(&document);
    } else {
        let width = usize::from(table::terminal_width().unwrap_or(80));
        report::print_data(&top::render_top(&usage, args.sort.as_deref(), width));
    }
    Ok(())
}

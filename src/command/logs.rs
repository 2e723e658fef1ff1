//! `mfsctl logs`: prints the journals of all nodes, merged in chronological order. The entry point is [`run_logs`].

mod fetch;
mod follow;
mod window;

use fetch::{FetchedLog, fetch_logs};
use regex::{Regex, RegexBuilder};

use crate::cli::time_args;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::log::{NodeLogLine, count_misordered_lines};
use crate::inventory::layout::logs::{LOG_SOURCE_NAMES, LogSource, log_sources};
use crate::inventory::model::{Cluster, Node};
use crate::report::logs::LogFormatter;
use crate::report::{self, redact};
use crate::workflow::nodes;

/// Default number of lines per node.
const DEFAULT_LINES: usize = 200;
/// Default number of lines per node with `--since` or `--until`.
const DEFAULT_LINES_IN_TIME_RANGE: usize = 10_000;
/// Minimum number of lines per node that `--grep` searches.
const GREP_SEARCH_LINES: usize = 50_000;
/// Default number of earlier lines per node that `--follow` prints first.
const DEFAULT_LINES_BEFORE_FOLLOW: usize = 10;

/// Show the logs of all nodes together, sorted by time
///
/// From each node's journal, or from /var/log/messages and syslog where there is no
/// journal: keepalived, DRBD with its kernel messages, the MooseFS daemons, the
/// takeover, alerts. Each line begins with the name of its node. Secrets are
/// masked.
///
/// WHEN is a time before now (10m, 2h, 1d), today, yesterday, 19:30, 2026-11-24,
/// "2026-11-24 19:30", or RFC 3339.
///
/// Exit status: 0 all nodes were reached, 2 wrong inventory or flags, 4 a node
/// could not be reached (the others are shown).
///
/// Examples:
///   mfsctl logs
///   mfsctl logs masters --since 10m
///   mfsctl logs node1 node2 --follow
///   mfsctl logs --since 02:00 --until 02:30 --grep 'fault|lost' --unit ha
///   mfsctl logs --since 1h --format json | jq -r .message
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct LogsArgs {
    /// Nodes, roles or patterns; default: all nodes
    #[arg(value_name = "NODE|ROLE")]
    pub nodes: Vec<String>,
    /// Keep printing new lines until Ctrl-C
    #[arg(short, long, conflicts_with = "until")]
    pub follow: bool,
    /// Not before this time
    #[arg(long, value_name = "WHEN")]
    pub since: Option<String>,
    /// Not after this time
    #[arg(long, value_name = "WHEN")]
    pub until: Option<String>,
    /// Only lines that match this regular expression; if it has only small letters, capitals match too
    #[arg(short, long, value_name = "PATTERN")]
    pub grep: Option<String>,
    /// Only these: keepalived, drbd, master, metalogger, chunkserver, client, monitor, ha, alert, or a unit's full name
    #[arg(short, long, value_name = "UNIT")]
    pub unit: Vec<String>,
    /// The last N lines of each node [default: 200; 10000 with --since or --until; 10 with --follow]
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub lines: Option<u32>,
}

/// The validated selection of log lines: which nodes, units, pattern and time range, and how many lines.
struct LogSelection {
    /// The names of the selected nodes, in inventory order.
    nodes: Vec<String>,
    units: Vec<String>,
    grep: Option<Regex>,
    since: Option<i64>,
    until: Option<i64>,
    lines: usize,
}

impl LogSelection {
    /// Validates the arguments of `mfsctl logs` and applies the defaults.
    fn new(cluster: &Cluster, args: &LogsArgs) -> Result<Self> {
        let chosen = if args.nodes.is_empty() { None } else { Some(nodes::select_nodes(cluster, &args.nodes.join(","))?) };
        let names = cluster.nodes.iter().map(|n| n.name.clone());
        let nodes = names.filter(|n| chosen.as_ref().is_none_or(|c| c.contains(n))).collect();
        if let Some(unknown_unit) = args.unit.iter().find(|u| !LOG_SOURCE_NAMES.contains(&u.as_str()) && !u.contains('.')) {
            return Err(Error::input(format!("--unit {unknown_unit}: unknown unit"))
                .hint(format!("use {}, or a unit's full name (x.service)", LOG_SOURCE_NAMES.join(", "))));
        }
        let now = jiff::Zoned::now();
        let time = |flag, text: &Option<String>| text.as_deref().map(|t| time_args::parse_timestamp(flag, t, &now)).transpose();
        let (since, until) = (time("--since", &args.since)?, time("--until", &args.until)?);
        if let (Some(since), Some(until)) = (since, until)
            && since > until
        {
            return Err(Error::input(format!("--since {since} is after --until {until}")));
        }
        let default = match (args.follow, since.is_some() || until.is_some()) {
            (_, true) => DEFAULT_LINES_IN_TIME_RANGE,
            (true, false) => DEFAULT_LINES_BEFORE_FOLLOW,
            (false, false) => DEFAULT_LINES,
        };
        Ok(Self {
            nodes,
            units: args.unit.clone(),
            grep: args.grep.as_deref().map(compile_grep_pattern).transpose()?,
            since: since.map(|t| t.as_second()),
            until: until.map(|t| t.as_second()),
            lines: args.lines.map_or(default, |n| n as usize),
        })
    }

    /// Returns the log sources to read on `node`: those of its roles, narrowed or extended by `--unit`.
    fn sources_for_node(&self, cluster: &Cluster, node: &Node) -> Vec<LogSource> {
        let all = log_sources(cluster, node);
        if self.units.is_empty() {
            return all;
        }
        let by_name = self.units.iter().filter(|u| u.contains('.'));
        let named = by_name.map(|u| LogSource { name: u.clone(), units: vec![u.clone()], identifiers: Vec::new(), kernel: None });
        all.into_iter().filter(|s| self.units.contains(&s.name)).chain(named).collect()
    }

    /// Returns whether the line matches `--grep`. Without that flag every line matches.
    fn matches_pattern(&self, line: &NodeLogLine) -> bool {
        self.grep.as_ref().is_none_or(|g| g.is_match(&line.message))
    }
}

/// Compiles the regular expression of `--grep`. It is case-insensitive unless it contains an upper-case letter.
fn compile_grep_pattern(text: &str) -> Result<Regex> {
    let insensitive = !text.chars().any(char::is_uppercase);
    RegexBuilder::new(text).case_insensitive(insensitive).size_limit(1 << 20).build().map_err(|e| {
        Error::input(format!("--grep {text}: {}", e.to_string().lines().last().unwrap_or("not a regular expression")))
            .hint("see https://docs.rs/regex/latest/regex/#syntax; put \\ before a special character that you search for")
    })
}

/// Runs `mfsctl logs`: fetches the logs of the selected nodes and prints them in chronological order. With `--follow` it keeps printing new
/// lines.
pub fn run_logs(context: &CommandContext, args: &LogsArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let selection = LogSelection::new(&cluster, args)?;
    let mut fleet = context.fleet(&cluster);
    let names = selection.nodes.iter().map(String::as_str).collect();
    let style = LogFormatter::new(
        names,
        context.color,
        context.is_json(),
        jiff::tz::TimeZone::system(),
        redact::masker_with_escaped_forms(&cluster),
    );
    let node_logs = fetch_logs(&cluster, &selection, &mut fleet);
    let unreachable: Vec<&str> = node_logs.iter().filter(|a| a.log.is_err()).map(|a| a.node.as_str()).collect();
    let (lines, notes) = merge_logs(&selection, &node_logs);
    notes.iter().for_each(|note| report::print_message(note));
    // Stop printing once the reader has closed the pipe.
    let is_output_open = lines.into_iter().all(|(node, line)| report::stream_text(&style.format_line(&node_logs[node].node, line)));
    if args.follow && is_output_open {
        return follow::follow_logs(&cluster, &selection, &node_logs, &mut fleet, &style);
    }
    if unreachable.is_empty() { Ok(()) } else { Err(Error::new(ErrorKind::Incomplete, format!("not reached: {}", unreachable.join(", ")))) }
}

/// Merges the last matching lines of each node in chronological order. Lines with the same timestamp keep their order.
///
/// Returns each line with the index of its node in `node_logs`, and notes for the operator about unreachable nodes, omitted lines and clock
/// skew.
fn merge_logs<'a>(selection: &LogSelection, node_logs: &'a [FetchedLog]) -> (Vec<(usize, &'a NodeLogLine)>, Vec<String>) {
    let (mut lines, mut notes) = (Vec::new(), Vec::new());
    for (index, node_log) in node_logs.iter().enumerate() {
        let mut note = |message: &str| notes.push(format!("{}: {message}", node_log.node));
        let Ok(log) = node_log.log.as_ref().inspect_err(|reason| note(&format!("not reached: {reason}"))) else { continue };
        let matching: Vec<&NodeLogLine> = log.lines.iter().filter(|line| selection.matches_pattern(line)).collect();
        lines.extend(matching[matching.len().saturating_sub(selection.lines)..].iter().map(|line| (index, *line)));
        if matching.len() > selection.lines {
            note(&format!("only the last {} lines are shown; more with --lines, others with --until", selection.lines));
        } else if log.truncated {
            let what = if selection.grep.is_some() { "searched" } else { "shown" };
            note(&format!("older lines are not {what}; more with --lines, others with --until"));
        }
        if log.unparsed_lines > 0 {
            note(&format!("{} lines are damaged and left out", log.unparsed_lines));
        }
        if log.from_files {
            note("lines are from /var/log, not from a journal: most of their times are whole seconds");
        }
    }
    lines.sort_by_key(|(_, line)| line.time);
    let shown: Vec<(usize, i64)> = lines.iter().map(|(index, line)| (*index, line.time)).collect();
    let clocks: Vec<_> = node_logs.iter().map(|a| a.clock).collect();
    let count = count_misordered_lines(&shown, &clocks);
    if count > 0 {
        let skewed = node_logs.iter().filter(|a| a.clock.ahead.abs() > a.clock.uncertainty.max(0.01));
        let skewed: Vec<String> = skewed.map(|a| format!("{} {:+.2} s", a.node, a.clock.ahead)).collect();
        notes.push(format!("clocks differ ({} from this machine's): {count} lines are out of order", skewed.join(", ")));
    }
    (lines, notes)
}

#[cfg(test)]
#[path = "logs/tests.rs"]
mod tests;

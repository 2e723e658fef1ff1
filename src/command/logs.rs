//! `mfsctl logs`: prints the journals of all nodes, merged in chronological order. The entry point
//! is [`run_logs`].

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
use crate::plural::format_count;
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
/// Reads each node's journal, or /var/log/messages and syslog if it has no journal:
/// keepalived, DRBD with its kernel messages, the MooseFS daemons, the HA agent,
/// and alerts. Each line begins with the name of its node. Secrets are masked.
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
    /// Only lines that match this regular expression; case-insensitive if it is all lower case
    #[arg(short, long, value_name = "PATTERN")]
    pub grep: Option<String>,
    /// Only these: keepalived, drbd, master, metalogger, chunkserver, client, monitor, ha, alert,
    /// jobs, or a unit's full name
    #[arg(short, long, value_name = "UNIT")]
    pub unit: Vec<String>,
    /// The last N lines of each node [default: 200; 10000 with --since or --until; 10 with
    /// --follow]
    #[arg(
        short = 'n',
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    pub lines: Option<u32>,
}

/// The validated selection of log lines: which nodes, units, pattern and time range, and how many
/// lines.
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
        let chosen = if args.nodes.is_empty() {
            None
        } else {
            Some(nodes::select_nodes(cluster, &args.nodes.join(","))?)
        };
        let names = cluster.nodes.iter().map(|n| n.name.clone());
        let nodes = names.filter(|n| chosen.as_ref().is_none_or(|c| c.contains(n))).collect();
        if let Some(unknown_unit) =
            args.unit.iter().find(|u| !LOG_SOURCE_NAMES.contains(&u.as_str()) && !u.contains('.'))
        {
            return Err(Error::input(format!("--unit {unknown_unit}: unknown unit")).hint(
                format!("use {}, or a unit's full name (x.service)", LOG_SOURCE_NAMES.join(", ")),
            ));
        }

        let now = jiff::ZonedDateTime::now();
        let time = |flag, text: &Option<String>| {
            text.as_deref()
                .map(|t| time_args::parse_timestamp_with_warning(flag, t, &now))
                .transpose()
        };
        let since = time("--since", &args.since)?;
        let until = time("--until", &args.until)?;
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

    /// Returns the log sources to read on `node`: those of its roles, narrowed or extended by
    /// `--unit`.
    fn sources_for_node(&self, cluster: &Cluster, node: &Node) -> Vec<LogSource> {
        let all = log_sources(cluster, node);
        if self.units.is_empty() {
            return all;
        }
        let by_name = self.units.iter().filter(|u| u.contains('.'));
        let named = by_name.map(|u| LogSource {
            name: u.clone(),
            units: vec![u.clone()],
            identifiers: Vec::new(),
            kernel: None,
        });
        all.into_iter().filter(|s| self.units.contains(&s.name)).chain(named).collect()
    }

    /// Returns whether the line matches `--grep`. Without that flag every line matches.
    fn matches_pattern(&self, line: &NodeLogLine) -> bool {
        self.grep.as_ref().is_none_or(|g| g.is_match(&line.message))
    }
}

/// Compiles the regular expression of `--grep`. It is case-insensitive unless it contains an
/// upper-case letter.
fn compile_grep_pattern(text: &str) -> Result<Regex> {
    let insensitive = !text.chars().any(char::is_uppercase);
    RegexBuilder::new(text).case_insensitive(insensitive).size_limit(1 << 20).build().map_err(|e| {
        Error::input(format!(
            "--grep {text}: {}",
            e.to_string().lines().last().unwrap_or("not a regular expression")
        ))
        .hint(
            "see https://docs.rs/regex/latest/regex/#syntax; put \\ before a special character \
             that you search for",
        )
    })
}

/// Runs `mfsctl logs`: fetches the logs of the selected nodes and prints them in chronological
/// order. With `--follow` it keeps printing new lines.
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
    let unreachable: Vec<&str> =
        node_logs.iter().filter(|a| a.log.is_err()).map(|a| a.node.as_str()).collect();
    let (lines, notes) = merge_logs(&selection, &node_logs);
    notes.iter().for_each(|note| report::print_message(note));

    // Stop printing once the reader has closed the pipe.
    let is_output_open = lines
        .into_iter()
        .all(|(node, line)| report::stream_text(&style.format_line(&node_logs[node].node, line)));
    if args.follow && is_output_open {
        return follow::follow_logs(&cluster, &selection, &node_logs, &mut fleet, &style);
    }
    if unreachable.is_empty() {
        Ok(())
    } else {
        Err(Error::new(ErrorKind::Incomplete, format!("not reached: {}", unreachable.join(", "))))
    }
}

/// Merges the last matching lines of each node in chronological order. Lines with the same
/// timestamp keep their order.
///
/// Returns each line with the index of its node in `node_logs`, and notes for the operator about
/// unreachable nodes, omitted lines and clock skew.
fn merge_logs<'a>(
    selection: &LogSelection,
    node_logs: &'a [FetchedLog],
) -> (Vec<(usize, &'a NodeLogLine)>, Vec<String>) {
    let mut lines = Vec::new();
    let mut notes = Vec::new();
    for (index, node_log) in node_logs.iter().enumerate() {
        let mut note = |message: &str| notes.push(format!("{}: {message}", node_log.node));
        let Ok(log) =
            node_log.log.as_ref().inspect_err(|reason| note(&format!("not reached: {reason}")))
        else {
            continue;
        };

        let matching: Vec<&NodeLogLine> =
            log.lines.iter().filter(|line| selection.matches_pattern(line)).collect();
        lines.extend(
            matching[matching.len().saturating_sub(selection.lines)..]
                .iter()
                .map(|line| (index, *line)),
        );
        if matching.len() > selection.lines {
            note(&format!(
                "only the last {} shown; use --lines for more, or --until for earlier \
                 ones",
                format_count(selection.lines, "line is")
            ));
        } else if log.truncated {
            let what = if selection.grep.is_some() { "searched" } else { "shown" };
            note(&format!(
                "older lines are not {what}; use --lines for more, or --until for earlier ones"
            ));
        }

        if log.unparsed_lines > 0 {
            note(&format!("{} skipped", format_count(log.unparsed_lines, "damaged line was")));
        }
        if log.from_files {
            note(
                "lines are from /var/log, not from a journal: most timestamps have a resolution of \
                 one second",
            );
        }
    }

    lines.sort_by_key(|(_, line)| line.time);
    let shown: Vec<(usize, i64)> = lines.iter().map(|(index, line)| (*index, line.time)).collect();
    let clocks: Vec<_> = node_logs.iter().map(|a| a.clock).collect();
    let count = count_misordered_lines(&shown, &clocks);
    if count > 0 {
        let skewed =
            node_logs.iter().filter(|a| a.clock.ahead.abs() > a.clock.uncertainty.max(0.01));
        let skewed: Vec<String> =
            skewed.map(|a| format!("{} {:+.2} s", a.node, a.clock.ahead)).collect();
        notes.push(format!(
            "clocks differ ({} from the control node's): {} out of order",
            skewed.join(", "),
            format_count(count, "line is")
        ));
    }
    (lines, notes)
}

#[cfg(test)]
mod tests {
    //! Tests `mfsctl logs` against fake nodes: merging, filtering, clock skew, and following with
    //! reconnects.

    use std::time::{Duration, Instant};

    use remote::fake::{FakeConnector, FakeReply, RecordedCall, fake_output};
    use remote::{CommandExit, CommandRequest, RemoteError};

    use super::*;
    use crate::engine::fleet::Fleet;
    use crate::engine::interrupt::InterruptFlag;
    use crate::step::testing::reference_cluster;

    fn parse_logs_args(argv: &[&str]) -> LogsArgs {
        let command =
            <LogsArgs as clap::Args>::augment_args(clap::Command::new("logs").no_binary_name(true));
        clap::FromArgMatches::from_arg_matches(&command.get_matches_from(argv)).unwrap()
    }

    /// Returns one journal entry in journalctl's JSON format. `time` is in microseconds.
    fn journal_line(time: i64, message: &str) -> String {
        format!(
            r#"{{"__REALTIME_TIMESTAMP":"{time}","__CURSOR":"c{time}","SYSLOG_IDENTIFIER":"mfs-ha","MESSAGE":"{message}"}}"#
        )
    }

    /// Returns the reply of a node whose journal contains `lines` and whose clock is `ahead`
    /// seconds ahead.
    fn journal_reply(lines: &[String], ahead: f64) -> FakeReply {
        let lines = lines.join("\n");
        FakeReply::from_fn(move |request| {
            let script = String::from_utf8_lossy(&request.stdin).into_owned();
            let nonce = script.split("'@").nth(1).unwrap().split(' ').next().unwrap().to_owned();
            let now = jiff::Timestamp::now().as_microsecond() as f64 / 1e6 + ahead;
            let text = format!(
                "@{nonce} begin logs\n\
                 clock {now:.6} +0000 2026\n\
                 journal\n\
                 {lines}\n\n\
                 @kernel\n\n\
                 @end {now:.6}\n\n\
                 @{nonce} end logs 0\n"
            );
            fake_output(CommandExit::Code(0), text.into_bytes(), Vec::new())
        })
    }

    /// Fetches and merges the logs for the given arguments, and returns the messages and the notes.
    fn fetch_and_merge(
        cluster: &Cluster,
        fake: &FakeConnector,
        argv: &[&str],
    ) -> (Vec<String>, Vec<String>) {
        let selection = LogSelection::new(cluster, &parse_logs_args(argv)).unwrap();
        let node_logs = fetch_logs(cluster, &selection, &mut Fleet::new(cluster, fake, 32));
        let (lines, notes) = merge_logs(&selection, &node_logs);
        (lines.iter().map(|(_, line)| line.message.clone()).collect(), notes)
    }

    const STREAM_HEADER: &str = "clock 1.0 +0000 2026\njournal\n";

    fn is_stream(request: &CommandRequest) -> bool {
        request.argv.iter().any(|word| word == "mfsctl-logs")
    }

    /// Follows the logs of `nodes` until `on_line` returns false.
    fn follow_nodes(
        cluster: &Cluster,
        fake: &FakeConnector,
        nodes: &str,
        on_line: &mut (dyn FnMut((String, NodeLogLine)) -> bool + Send),
    ) {
        let selection = LogSelection::new(cluster, &parse_logs_args(&[nodes, "--follow"])).unwrap();
        let mut fleet = Fleet::new(cluster, fake, 1);
        let node_logs = fetch_logs(cluster, &selection, &mut fleet);
        follow::stream_logs(
            cluster,
            &selection,
            &node_logs,
            &mut fleet,
            &InterruptFlag::default(),
            on_line,
        );
    }

    #[test]
    fn journals_are_merged_by_time_in_one_round_trip_and_unreachable_nodes_noted() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").set_default_reply(journal_reply(
            &[journal_line(10, "one"), journal_line(30, "three"), journal_line(40, "four")],
            0.0,
        ));
        fake.host("node2").set_default_reply(journal_reply(
            &[journal_line(20, "two"), journal_line(30, "three too")],
            0.0,
        ));
        fake.host("node3").set_down(Some(RemoteError::Unreachable {
            node: "node3".into(),
            reason: "no route to host".into(),
        }));

        let (lines, notes) = fetch_and_merge(&cluster, &fake, &["masters", "node3"]);
        assert_eq!(lines, ["one", "two", "three", "three too", "four"]);
        assert_eq!(notes, ["node3: not reached: unreachable: no route to host"]);
        assert_eq!(fake.host("node1").requests().len(), 1);
        assert_eq!(fake.host("node7").connection_count(), 0, "only those that were named");
    }

    #[test]
    fn truncation_is_noted_and_grep_searches_more_lines() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").set_default_reply(journal_reply(
            &[journal_line(10, "Fault here"), journal_line(20, "b"), journal_line(30, "c")],
            0.0,
        ));

        let (lines, notes) = fetch_and_merge(&cluster, &fake, &["node1", "-n", "2"]);
        assert_eq!(lines.len(), 2);
        assert!(notes[0].contains("only the last 2 lines"), "{notes:?}");
        let (lines, notes) =
            fetch_and_merge(&cluster, &fake, &["node1", "-n", "2", "--grep", "fault"]);
        assert_eq!((lines[0].as_str(), notes.len()), ("Fault here", 0));
        assert!(
            String::from_utf8_lossy(&fake.host("node1").requests()[1].stdin).contains("-n 50000")
        );
        assert_eq!(
            fetch_and_merge(&cluster, &fake, &["node1", "--grep", "FAULT"]).0.len(),
            0,
            "capitals are meant"
        );
    }

    #[test]
    fn clocks_that_change_the_order_are_noted() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let close = |ahead: f64| {
            fake.host("node1")
                .set_default_reply(journal_reply(&[journal_line(10_000_000, "a")], 0.0));
            fake.host("node2")
                .set_default_reply(journal_reply(&[journal_line(12_000_000, "b")], ahead));
            fetch_and_merge(&cluster, &fake, &["masters"]).1
        };
        assert_eq!(close(0.0).len(), 0);
        let notes = close(90.0);
        assert!(
            notes.len() == 1 && notes[0].contains("node2 +90.0") && notes[0].contains("1 line is"),
            "{notes:?}"
        );
    }

    #[test]
    fn invalid_arguments_are_input_errors() {
        let cluster = reference_cluster();
        for (argv, part) in [
            (&["node99"][..], "node99"),
            (&["--unit", "nonsense"], "keepalived"),
            (&["--since", "soon"], "10m"),
            (&["--since", "1h", "--until", "2h"], "is after"),
            (&["--grep", "("], "--grep"),
        ] {
            let error = LogSelection::new(&cluster, &parse_logs_args(argv)).err().unwrap();
            assert!(
                error.exit_code() == 2 && error.to_string().contains(part),
                "{argv:?}: {error}"
            );
        }

        let selection = LogSelection::new(
            &cluster,
            &parse_logs_args(&["--unit", "drbd", "--unit", "ssh.service"]),
        )
        .unwrap();
        let argv = |name: &str| {
            selection
                .sources_for_node(&cluster, cluster.node(name).unwrap())
                .into_iter()
                .map(|s| s.name)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (argv("node1"), argv("node7")),
            (vec!["drbd".to_owned(), "ssh.service".to_owned()], vec!["ssh.service".to_owned()])
        );
    }

    #[test]
    fn follow_orders_new_lines_skips_printed_ones_and_ends_all_streams() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let ms = Duration::from_millis;
        let flow = |pieces: &[(u64, String)]| {
            FakeReply::endless_stream(pieces.iter().map(|(pause, text)| (ms(*pause), text.clone())))
        };
        for node in ["node1", "node2"] {
            fake.host(node).set_default_reply(journal_reply(&[journal_line(10, "known")], 0.0));
        }

        fake.host("node1").on(
            is_stream,
            flow(&[
                (0, format!("{STREAM_HEADER}{}\n", journal_line(10, "known"))),
                (300, format!("{}\n", journal_line(40, "second"))),
            ]),
        );
        fake.host("node2").on(
            is_stream,
            flow(&[
                (0, STREAM_HEADER.to_owned()),
                (500, format!("{}\n", journal_line(30, "first"))),
            ]),
        );

        let begin = Instant::now();
        let mut shown = Vec::new();
        follow_nodes(&cluster, &fake, "masters", &mut |(node, line)| {
            shown.push(format!("{node}: {}", line.message));
            shown.len() < 2
        });
        assert_eq!(shown, ["node2: first", "node1: second"]);
        assert!(begin.elapsed() < Duration::from_secs(8), "{:?}", begin.elapsed());

        let streams = |node: &str| {
            fake.host(node)
                .history()
                .iter()
                .filter(|c| matches!(c, RecordedCall::Stream(_)))
                .count()
        };
        assert_eq!(
            (streams("node1"), streams("node2"), fake.host("node1").connection_count()),
            (1, 1, 1)
        );
    }

    #[test]
    fn lost_stream_resumes_after_the_last_line() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").set_default_reply(journal_reply(&[], 0.0));
        let of = |text: &str, time| format!("{STREAM_HEADER}{}\n", journal_line(time, text));
        fake.host("node1")
            .on(is_stream, FakeReply::endless_stream([(Duration::ZERO, of("after", 60))]));
        fake.host("node1").on_times(1, is_stream, FakeReply::ok(of("before", 50)));

        let mut shown = Vec::new();
        follow_nodes(&cluster, &fake, "node1", &mut |(_, line)| {
            shown.push(line.message);
            shown.len() < 2
        });
        assert_eq!(shown, ["before", "after"]);

        let second = fake
            .host("node1")
            .history()
            .into_iter()
            .rev()
            .find_map(|c| if let RecordedCall::Stream(r) = c { Some(r) } else { None })
            .unwrap();
        assert!(second.argv[2].contains("--after-cursor=c50"), "{}", second.argv[2]);
    }

    #[test]
    fn closed_reader_unblocks_waiting_streams() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").set_default_reply(journal_reply(&[], 0.0));
        let first = format!("{STREAM_HEADER}{}\n", journal_line(1, "x"));
        let many: String = (2..=6000).map(|time| journal_line(time, "x") + "\n").collect();
        fake.host("node1").on(
            is_stream,
            FakeReply::endless_stream([
                (Duration::ZERO, first),
                (Duration::from_millis(1700), many),
            ]),
        );

        let mut shown = 0;
        follow_nodes(&cluster, &fake, "node1", &mut |_| {
            // Meanwhile more lines arrive than the queue can hold.
            std::thread::sleep(Duration::from_millis(1500));
            shown += 1;
            false
        });
        assert_eq!(shown, 1);
    }
}

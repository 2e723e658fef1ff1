//! Tests `mfsctl logs` against fake nodes: merging, filtering, clock skew, and following with reconnects.

use std::time::{Duration, Instant};

use remote::fake::{FakeConnector, FakeReply, RecordedCall, fake_output};
use remote::{CommandExit, CommandRequest, RemoteError};

use super::*;
use crate::engine::fleet::Fleet;
use crate::engine::interrupt::InterruptFlag;
use crate::step::testing::reference_cluster;

fn parse_logs_args(argv: &[&str]) -> LogsArgs {
    let command = <LogsArgs as clap::Args>::augment_args(clap::Command::new("logs").no_binary_name(true));
    clap::FromArgMatches::from_arg_matches(&command.get_matches_from(argv)).unwrap()
}

/// Returns one journal entry in journalctl's JSON format. `time` is in microseconds.
fn journal_line(time: i64, message: &str) -> String {
    format!(r#"{{"__REALTIME_TIMESTAMP":"{time}","__CURSOR":"c{time}","SYSLOG_IDENTIFIER":"mfs-ha","MESSAGE":"{message}"}}"#)
}

/// Returns the reply of a node whose journal contains `lines` and whose clock is `ahead` seconds ahead.
fn journal_reply(lines: &[String], ahead: f64) -> FakeReply {
    let lines = lines.join("\n");
    FakeReply::from_fn(move |request| {
        let script = String::from_utf8_lossy(&request.stdin).into_owned();
        let nonce = script.split("'@").nth(1).unwrap().split(' ').next().unwrap().to_owned();
        let now = jiff::Timestamp::now().as_microsecond() as f64 / 1e6 + ahead;
        let text = format!(
            "@{nonce} begin logs\nclock {now:.6} +0000 2026\njournal\n{lines}\n\n@kernel\n\n@end {now:.6}\n\n@{nonce} end logs 0\n"
        );
        fake_output(CommandExit::Code(0), text.into_bytes(), Vec::new())
    })
}

/// Fetches and merges the logs for the given arguments, and returns the messages and the notes.
fn fetch_and_merge(cluster: &Cluster, fake: &FakeConnector, argv: &[&str]) -> (Vec<String>, Vec<String>) {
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
fn follow_nodes(cluster: &Cluster, fake: &FakeConnector, nodes: &str, on_line: &mut (dyn FnMut((String, NodeLogLine)) -> bool + Send)) {
    let selection = LogSelection::new(cluster, &parse_logs_args(&[nodes, "--follow"])).unwrap();
    let mut fleet = Fleet::new(cluster, fake, 1);
    let node_logs = fetch_logs(cluster, &selection, &mut fleet);
    follow::stream_logs(cluster, &selection, &node_logs, &mut fleet, &InterruptFlag::default(), on_line);
}

#[test]
fn journals_are_merged_by_time_in_one_round_trip_and_unreachable_nodes_noted() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    fake.host("node1")
        .set_default_reply(journal_reply(&[journal_line(10, "one"), journal_line(30, "three"), journal_line(40, "four")], 0.0));
    fake.host("node2").set_default_reply(journal_reply(&[journal_line(20, "two"), journal_line(30, "three too")], 0.0));
    fake.host("node3").set_down(Some(RemoteError::Unreachable { node: "node3".into(), reason: "no route to host".into() }));
    let (lines, notes) = fetch_and_merge(&cluster, &fake, &["masters", "node3"]);
    assert_eq!(lines, ["one", "two", "three", "three too", "four"]);
    assert_eq!(notes, ["node3: not reached: unreachable: no route to host"]);
    assert_eq!(fake.host("node1").requests().len(), 1);
    assert_eq!(fake.host("node7").connection_count(), 0, "only those that were named");
}

#[test]
fn truncation_is_noted_and_grep_searches_more_lines() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    fake.host("node1")
        .set_default_reply(journal_reply(&[journal_line(10, "Fault here"), journal_line(20, "b"), journal_line(30, "c")], 0.0));
    let (lines, notes) = fetch_and_merge(&cluster, &fake, &["node1", "-n", "2"]);
    assert_eq!(lines.len(), 2);
    assert!(notes[0].contains("only the last 2 lines"), "{notes:?}");
    let (lines, notes) = fetch_and_merge(&cluster, &fake, &["node1", "-n", "2", "--grep", "fault"]);
    assert_eq!((lines[0].as_str(), notes.len()), ("Fault here", 0));
    assert!(String::from_utf8_lossy(&fake.host("node1").requests()[1].stdin).contains("-n 50000"));
    assert_eq!(fetch_and_merge(&cluster, &fake, &["node1", "--grep", "FAULT"]).0.len(), 0, "capitals are meant");
}

#[test]
fn clocks_that_change_the_order_are_noted() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let close = |ahead: f64| {
        fake.host("node1").set_default_reply(journal_reply(&[journal_line(10_000_000, "a")], 0.0));
        fake.host("node2").set_default_reply(journal_reply(&[journal_line(12_000_000, "b")], ahead));
        fetch_and_merge(&cluster, &fake, &["masters"]).1
    };
    assert_eq!(close(0.0).len(), 0);
    let notes = close(90.0);
    assert!(notes.len() == 1 && notes[0].contains("node2 +90.0") && notes[0].contains("1 lines"), "{notes:?}");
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
        assert!(error.exit_code() == 2 && error.to_string().contains(part), "{argv:?}: {error}");
    }
    let selection = LogSelection::new(&cluster, &parse_logs_args(&["--unit", "drbd", "--unit", "ssh.service"])).unwrap();
    let argv =
        |name: &str| selection.sources_for_node(&cluster, cluster.node(name).unwrap()).into_iter().map(|s| s.name).collect::<Vec<_>>();
    assert_eq!((argv("node1"), argv("node7")), (vec!["drbd".to_owned(), "ssh.service".to_owned()], vec!["ssh.service".to_owned()]));
}

#[test]
fn follow_orders_new_lines_skips_printed_ones_and_ends_all_streams() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let ms = Duration::from_millis;
    let flow = |pieces: &[(u64, String)]| FakeReply::endless_stream(pieces.iter().map(|(pause, text)| (ms(*pause), text.clone())));
    for node in ["node1", "node2"] {
        fake.host(node).set_default_reply(journal_reply(&[journal_line(10, "known")], 0.0));
    }
    fake.host("node1").on(
        is_stream,
        flow(&[(0, format!("{STREAM_HEADER}{}\n", journal_line(10, "known"))), (300, format!("{}\n", journal_line(40, "second")))]),
    );
    fake.host("node2").on(is_stream, flow(&[(0, STREAM_HEADER.to_owned()), (500, format!("{}\n", journal_line(30, "first")))]));
    let (begin, mut shown) = (Instant::now(), Vec::new());
    follow_nodes(&cluster, &fake, "masters", &mut |(node, line)| {
        shown.push(format!("{node}: {}", line.message));
        shown.len() < 2
    });
    assert_eq!(shown, ["node2: first", "node1: second"]);
    assert!(begin.elapsed() < Duration::from_secs(8), "{:?}", begin.elapsed());
    let streams = |node: &str| fake.host(node).history().iter().filter(|c| matches!(c, RecordedCall::Stream(_))).count();
    assert_eq!((streams("node1"), streams("node2"), fake.host("node1").connection_count()), (1, 1, 1));
}

#[test]
fn lost_stream_resumes_after_the_last_line() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    fake.host("node1").set_default_reply(journal_reply(&[], 0.0));
    let of = |text: &str, time| format!("{STREAM_HEADER}{}\n", journal_line(time, text));
    fake.host("node1").on(is_stream, FakeReply::endless_stream([(Duration::ZERO, of("after", 60))]));
    fake.host("node1").on_times(1, is_stream, FakeReply::ok(of("before", 50)));
    let mut shown = Vec::new();
    follow_nodes(&cluster, &fake, "node1", &mut |(_, line)| {
        shown.push(line.message);
        shown.len() < 2
    });
    assert_eq!(shown, ["before", "after"]);
    let second =
        fake.host("node1").history().into_iter().rev().find_map(|c| if let RecordedCall::Stream(r) = c { Some(r) } else { None }).unwrap();
    assert!(second.argv[2].contains("--after-cursor=c50"), "{}", second.argv[2]);
}

#[test]
fn closed_reader_unblocks_waiting_streams() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    fake.host("node1").set_default_reply(journal_reply(&[], 0.0));
    let first = format!("{STREAM_HEADER}{}\n", journal_line(1, "x"));
    let many: String = (2..=6000).map(|time| journal_line(time, "x") + "\n").collect();
    fake.host("node1").on(is_stream, FakeReply::endless_stream([(Duration::ZERO, first), (Duration::from_millis(1700), many)]));
    let mut shown = 0;
    follow_nodes(&cluster, &fake, "node1", &mut |_| {
        // Meanwhile more lines arrive than the queue can hold.
        std::thread::sleep(Duration::from_millis(1500));
        shown += 1;
        false
    });
    assert_eq!(shown, 1);
}

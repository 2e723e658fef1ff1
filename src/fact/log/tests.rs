//! Tests reading and following a node's logs, with captured lines and a fake journalctl.

use jiff::Timestamp;
use remote::local::LocalTransport;
use remote::{CommandRequest, Transport};

use super::*;
use crate::fact::testing::FakeNodeDir;
use crate::inventory::layout::logs::log_sources;
use crate::step::testing::reference_cluster;

/// From a Debian 12 (systemd 252) and, the fourth line, an EL7 (systemd 219), which prints spaces and all fields.
const JOURNAL: &str = include_str!("../../../tests/fixtures/logs/journal.jsonl");
const MESSAGES: &str = include_str!("../../../tests/fixtures/logs/messages.txt");

fn master_sources() -> Vec<LogSource> {
    let cluster = reference_cluster();
    log_sources(&cluster, cluster.node("node1").unwrap())
}

fn default_query(sources: &[LogSource]) -> LogQuery<'_> {
    LogQuery { sources, since: None, until: None, lines: 100 }
}

#[test]
fn parses_journal_lines() {
    let lines: Vec<Option<NodeLogLine>> = JOURNAL.lines().map(journal::parse_journal_line).collect();
    let [kernel, master, systemd, old, bytes, several, long, torn] = &lines[..] else { unreachable!("{}", lines.len()) };
    let kernel = kernel.as_ref().unwrap();
    assert_eq!((kernel.name.as_str(), kernel.time, kernel.priority), ("kernel", 1_795_550_098_951_861, Some(3)));
    assert_eq!(kernel.message, "drbd mfs: conn( Connected -> NetworkFailure )");
    let master = master.as_ref().unwrap();
    assert_eq!((master.name.as_str(), master.pid, master.unit.as_deref()), ("mfsmaster", Some(812), Some("moosefs-master.service")));
    assert_eq!(
        systemd.as_ref().unwrap().unit.as_deref(),
        Some("keepalived.service"),
        "what systemd says is about this unit, not init.scope"
    );
    assert_eq!(old.as_ref().unwrap().message, "VRRP_Instance(mfs) Entering MASTER STATE");
    assert_eq!(bytes.as_ref().unwrap().message, "h\u{fffd}llo");
    assert_eq!(several.as_ref().unwrap().message, "the second");
    assert!(long.as_ref().unwrap().message.contains("too long"));
    assert_eq!(*torn, None);
}

#[test]
fn syslog_lines_get_the_node_time_zone_and_year() {
    // 2 January 2027, 00:00:10 at +0100.
    let parser = syslog::SyslogParser::new("+0100", "2027", 1_798_844_410.0).unwrap();
    let lines: Vec<NodeLogLine> = MESSAGES.lines().filter_map(|l| parser.parse_line(l)).collect();
    let actual: Vec<(String, &str, Option<u32>)> =
        lines.iter().map(|l| (Timestamp::from_microsecond(l.time).unwrap().to_string(), l.name.as_str(), l.pid)).collect();
    let text = |t: &str| t.to_owned();
    assert_eq!(
        actual,
        [
            (text("2026-12-31T22:59:58Z"), "mfsmaster", Some(1204)),
            (text("2026-12-31T23:00:03Z"), "Keepalived_vrrp", Some(1380)),
            (text("2027-01-01T23:00:09Z"), "kernel", None),
            (text("2027-01-01T23:00:09.25Z"), "mfs-ha", None),
        ]
    );
    assert!(lines[2].message.contains("block drbd0: role( Secondary -> Primary )"));
}

#[test]
fn syslog_times_are_correct_when_clocks_are_set_back() {
    // 25 October 2026, at +0100 since 03:00 of summer time.
    let at = |now: &str, zone: &str, rules: &str, time: &str| {
        let now = now.parse::<Timestamp>().unwrap().as_second() as f64;
        let parser = syslog::SyslogParser::new(zone, &format!("2026 {rules}"), now).unwrap();
        let line = parser.parse_line(&format!("Oct 25 {time} node1 mfsmaster[1204]: x")).unwrap();
        Timestamp::from_microsecond(line.time).unwrap().to_string()
    };
    let berlin = "CET-1CEST,M3.5.0,M10.5.0/3";
    let morning = |rules: &str, time: &str| at("2026-10-25T08:00:00Z", "+0100", rules, time);
    assert_eq!(morning(berlin, "01:29:58"), "2026-10-24T23:29:58Z");
    assert_eq!(morning(berlin, "08:29:58"), "2026-10-25T07:29:58Z");
    for unfit in ["", "CST-8", "\u{1}rubbish"] {
        assert_eq!(morning(unfit, "01:29:58"), "2026-10-25T00:29:58Z", "{unfit}");
    }
    assert_eq!(at("2026-10-25T00:30:00Z", "+0200", berlin, "02:29:58"), "2026-10-25T00:29:58Z");
    assert_eq!(at("2026-10-25T01:30:00Z", "+0100", berlin, "02:29:58"), "2026-10-25T01:29:58Z");
}

#[test]
fn kernel_and_service_lines_are_merged_by_time() {
    let sources = master_sources();
    let mut parts = JOURNAL.lines();
    let (kernel, master) = (parts.next().unwrap(), parts.next().unwrap());
    let text = format!("clock 1795550100.5 +0000 2026\njournal\n{master}\n\n@kernel\n{kernel}\n\n@end 1795550100.75\n");
    let log = parse_host_log(&default_query(&sources), &text).unwrap();
    assert_eq!(log.lines.iter().map(|l| l.name.as_str()).collect::<Vec<_>>(), ["kernel", "mfsmaster"]);
    assert_eq!((log.clock, log.truncated, log.from_files, log.unparsed_lines), ((1_795_550_100.5, 1_795_550_100.75), false, false, 0));
    let one = LogQuery { lines: 1, ..default_query(&sources) };
    assert!(parse_host_log(&one, &text).unwrap().truncated, "there may be more");
    let empty = parse_host_log(&default_query(&sources), "clock 1.5 +0000 2026\njournal\n\n@kernel\n\n@end 2.5\n").unwrap();
    assert!(empty.lines.is_empty() && !empty.truncated);
    assert!(parse_host_log(&default_query(&sources), &text.replace("@end", "@")).is_err());
    assert!(parse_host_log(&default_query(&sources), "").is_err());
}

/// Creates a fake journalctl that records its arguments in the file `asked` and runs `body`. Returns its directory and `script` rewritten
/// to use it.
fn with_fake_journalctl(script: &str, body: &str) -> (FakeNodeDir, String) {
    let dir = FakeNodeDir::with_programs(&[("journalctl", &format!("echo \"$@\" >>\"${{0%/*}}/asked\"\n{body}"))]);
    let patched =
        script.replace(HAS_JOURNAL, "true").replace("/var/log/messages", "/no/messages").replace("journalctl", &dir.path_of("journalctl"));
    (dir, patched)
}

#[test]
fn probe_queries_units_identifiers_and_the_kernel_separately() {
    let sources = master_sources();
    let query = LogQuery { since: Some(1000), until: Some(2000), ..default_query(&sources) };
    let kernel = JOURNAL.lines().next().unwrap();
    let body = format!(
        "case $* in *--version*) echo 'systemd 252 (252.38)' ;; *_TRANSPORT=kernel*) echo '{{\"MESSAGE\":\"br0: noise\"}}'; echo '{kernel}' ;; esac"
    );
    let (dir, script) = with_fake_journalctl(&log_probe(&query).script, &body);
    let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
    let log = parse_host_log(&query, &output.stdout_text())
        .unwrap_or_else(|e| unreachable!("{e}: {} {}", output.stdout_text(), output.stderr_text()));
    assert_eq!(log.lines.len(), 1, "{}", output.stdout_text());
    let calls = std::fs::read_to_string(dir.path_of("asked")).unwrap();
    for part in [
        "--since=@1000",
        "--until=@2000",
        " -r ",
        "_SYSTEMD_UNIT=keepalived.service",
        "UNIT=mfs-ha.service",
        "SYSLOG_IDENTIFIER=mfsmaster",
        "--output-fields=",
    ] {
        assert!(calls.contains(part), "{part}: {calls}");
    }
    let (_dir, old) =
        with_fake_journalctl(&log_probe(&query).script, "case $* in *--output-fields*) exit 1 ;; *--version*) echo 'systemd 219' ;; esac");
    let output = LocalTransport::new("n").run(&CommandRequest::script(&old)).unwrap();
    assert!(parse_host_log(&query, &output.stdout_text()).is_ok() && output.stderr_text().is_empty(), "{}", output.stderr_text());
}

#[test]
fn the_last_lines_are_kept_in_their_order() {
    let sources = master_sources();
    let query = LogQuery { since: Some(1000), lines: 2, ..default_query(&sources) };
    // As -r gives them: the newest first.
    let lines = ["newest", "middle", "oldest"].map(|m| format!(r#"{{"__REALTIME_TIMESTAMP":"5","MESSAGE":"{m}"}}"#));
    let body = format!("case $* in *--version*) echo 'systemd 219' ;; *_TRANSPORT=kernel*) ;; *) echo '{}' ;; esac", lines.join("\n"));
    let (_dir, script) = with_fake_journalctl(&log_probe(&query).script, &body);
    let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
    let log = parse_host_log(&query, &output.stdout_text()).unwrap();
    assert_eq!(log.lines.iter().map(|l| l.message.as_str()).collect::<Vec<_>>(), ["middle", "newest"]);
    assert!(log.truncated);
}

#[test]
fn where_there_is_no_journal_files_are_read() {
    let dir = FakeNodeDir::with_files(&[("messages", MESSAGES)]);
    let sources = master_sources();
    let script = log_probe(&default_query(&sources)).script.replace(HAS_JOURNAL, "false").replace("/var/log/", &dir.path_of(""));
    let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
    let log = parse_host_log(&default_query(&sources), &output.stdout_text()).unwrap();
    assert!(log.from_files && log.lines.len() == 4, "{log:?} {}", output.stderr_text());
}

#[test]
fn lines_older_than_the_query_do_not_count_as_truncation() {
    let sources = master_sources();
    let text = format!("clock 1798844410.0 +0100 2027\nfiles\n{MESSAGES}\n@kernel\n\n@end 1798844411.0\n");
    // 31 December 2026, 23:00 and 22:00 UTC: one line is older than the first.
    let cut = |since| parse_host_log(&LogQuery { since, lines: 4, ..default_query(&sources) }, &text).unwrap().truncated;
    assert_eq!([Some(1_798_758_000), Some(1_798_754_400), None].map(cut), [false, true, true]);
}

#[test]
fn times_before_boot_are_read_from_files_if_the_journal_is_volatile() {
    let dir = FakeNodeDir::with_files(&[("messages", MESSAGES)]);
    let sources = master_sources();
    let from_files = |since: Option<i64>, now: &str| {
        let query = LogQuery { since, ..default_query(&sources) };
        let script = log_probe(&query).script.replace(HAS_JOURNAL, "true").replace("/var/log/", &dir.path_of(""));
        let script = script.replace("$(date +%s)", now);
        let script = format!("journalctl() {{ :; }}\n{script}");
        let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
        parse_host_log(&query, &output.stdout_text()).unwrap().from_files
    };
    assert!(from_files(Some(1000), "") && !from_files(Some(i64::from(u32::MAX)), ""));
    assert!(from_files(None, "100000") && !from_files(None, "9999999999"), "for a day");
    std::fs::create_dir(dir.path_of("journal")).unwrap();
    assert!(!from_files(Some(1000), ""), "it is kept");
}

#[test]
fn following_yields_whole_lines_and_ends_when_stdin_closes() {
    use std::ops::ControlFlow;
    let sources = master_sources();
    let mut lines = JOURNAL.lines();
    let (kernel, master) = (lines.next().unwrap(), lines.next().unwrap());
    let body = format!(
        "echo '{{\"__REALTIME_TIMESTAMP\":\"5\",\"_TRANSPORT\":\"kernel\",\"MESSAGE\":\"br0: noise\"}}'; echo '{kernel}'; printf '%s' '{}'; sleep 0.2; echo '{}'; exec sleep 60",
        &master[..40],
        &master[40..]
    );
    let command = follow_command(&sources, &FollowStart::Time(1000));
    let (dir, script) = with_fake_journalctl(&command[2], &body);
    let mut follower = LogStreamParser::new(&sources);
    let (mut received, mut stopped_at) = (Vec::new(), None);
    let end = LocalTransport::new("n").stream(&CommandRequest::new(["sh", "-c", &script, "mfsctl-logs"]), &mut |piece| {
        received.extend(follower.feed(piece));
        if received.len() < 2 {
            return ControlFlow::Continue(());
        }
        stopped_at = Some(std::time::Instant::now());
        ControlFlow::Break(())
    });
    assert!(matches!(end, Ok(remote::StreamOutcome::Stopped)), "{end:?}");
    let took = stopped_at.unwrap().elapsed();
    assert!(took < std::time::Duration::from_secs(10), "it did not end by itself: {took:?}");
    assert_eq!(received.iter().map(|l| l.name.as_str()).collect::<Vec<_>>(), ["kernel", "mfsmaster"]);
    let calls = std::fs::read_to_string(dir.path_of("asked")).unwrap();
    assert!(calls.contains("-f --no-tail --since=@1000") && calls.contains("+ _TRANSPORT=kernel"), "{calls}");
    assert!(follow_command(&sources, &FollowStart::Cursor("s=1;i=2".to_owned()))[2].contains("'--after-cursor=s=1;i=2'"));
}

#[test]
fn clock_offset_is_reported_only_if_it_reorders_lines() {
    let exact = ClockOffset::from_round_trip(100.0, 100.1, 101.1, 101.2);
    assert!(exact.ahead.abs() < 1e-6 && (exact.uncertainty - 0.1).abs() < 1e-6, "{exact:?}");
    let ahead = ClockOffset::from_round_trip(100.0, 102.1, 103.1, 101.2);
    assert!((ahead.ahead - 2.0).abs() < 1e-6, "{ahead:?}");
    let clocks = [exact, ahead];
    let at = |seconds: f64| (seconds * 1e6) as i64;
    // The second node's clock says 103 when it is 101: its line came before the first node's of 102.
    assert_eq!(count_misordered_lines(&[(0, at(102.0)), (1, at(103.0))], &clocks), 1);
    assert_eq!(count_misordered_lines(&[(0, at(102.0)), (1, at(110.0))], &clocks), 0, "far apart the order holds");
    assert_eq!(count_misordered_lines(&[(1, at(102.0)), (1, at(103.0))], &clocks), 0, "a node's own order always holds");
    assert_eq!(count_misordered_lines(&[(0, at(101.0)), (1, at(103.05))], &clocks), 0, "too close to tell");
}

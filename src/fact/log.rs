//! Reads a node's systemd journal, or its syslog files if it has no journal. The entry points are
//! [`log_probe`] for past lines, which is limited in lines and bytes, and [`follow_command`] for
//! new ones.

mod echo;
mod follow;
mod journal;
mod order;
mod syslog;

use std::fmt::Write;

use echo::EchoFilter;
pub use follow::{FollowStart, LogStreamParser, follow_command};
pub use order::{ClockOffset, count_misordered_lines};
use remote::shell;

use super::{FactError, ShellProbe};
use crate::inventory::layout::logs::LogSource;

const NAME: &str = "logs";
/// The maximum size of each part of the output. Beyond it, the oldest lines are cut off.
pub const MAX_PART_BYTES: usize = 8 << 20;
/// How many kernel messages are searched if no start time limits them.
const MAX_KERNEL_LINES: usize = 20_000;
/// The journal's fields that are read (systemd.journal-fields(7)).
const JOURNAL_FIELDS: &str =
    "MESSAGE,PRIORITY,_PID,SYSLOG_PID,SYSLOG_IDENTIFIER,_SYSTEMD_UNIT,UNIT,_TRANSPORT";
/// Separates the kernel's messages from the others in the output.
const KERNEL_MARKER: &str = "\n@kernel\n";
const END_MARKER: &str = "\n@end ";
/// Shell that prints the node's time, UTC offset and year, and its time zone's rules, which are the
/// last line of the zone file (tzfile(5)).
const CLOCK_SCRIPT: &str = "date \"+clock %s.%N %z %Y $(tail -n 1 /etc/localtime 2>/dev/null | tr \
                            -cd '!-~')\"\n";
/// A shell condition that is true if the node has a journal to read.
const HAS_JOURNAL: &str = "command -v journalctl >/dev/null && { [ -d /run/log/journal ] || [ -d \
                           /var/log/journal ]; }";

/// One log message from a node's journal or syslog file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeLogLine {
    /// By the node's clock: microseconds since 1970.
    pub time: i64,
    /// The program's name as syslog knows it; `kernel` for the kernel.
    pub name: String,
    /// The systemd unit that logged the message, or that it is about.
    pub unit: Option<String>,
    pub pid: Option<u32>,
    /// 0 (emergency) to 7 (debug), where known (syslog(3)).
    pub priority: Option<u8>,
    pub message: String,
    /// The journal's cursor for this message.
    pub cursor: Option<String>,
    /// Whether the program wrote the message to standard output or standard error. Only the journal
    /// records this.
    pub is_from_stream: bool,
}

/// Selects log lines by source, time and number.
#[derive(Debug, Clone)]
pub struct LogQuery<'a> {
    pub sources: &'a [LogSource],
    /// Not before; seconds since 1970.
    pub since: Option<i64>,
    /// Not after; seconds since 1970.
    pub until: Option<i64>,
    /// The maximum number of latest lines, applied separately to the kernel and to all other
    /// sources.
    pub lines: usize,
}

/// The log lines of one node and how they were obtained.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HostLog {
    /// In the order of time.
    pub lines: Vec<NodeLogLine>,
    /// The node's clock when the probe began and ended, in seconds since 1970.
    pub clock: (f64, f64),
    /// There was no journal: times are whole seconds, and priorities are not known.
    pub from_files: bool,
    /// Older lines were left out.
    pub truncated: bool,
    /// The number of lines that could not be parsed.
    pub unparsed_lines: usize,
}

/// Returns the shell-quoted journalctl matches for `sources`. They cover a program's output,
/// systemd's messages about it, and what it sends to syslog.
fn journal_matches(sources: &[LogSource]) -> Vec<String> {
    let units = sources
        .iter()
        .flat_map(|s| &s.units)
        .flat_map(|u| [format!("_SYSTEMD_UNIT={u}"), format!("UNIT={u}")]);
    let names =
        sources.iter().flat_map(|s| &s.identifiers).map(|i| format!("SYSLOG_IDENTIFIER={i}"));
    units.chain(names).map(|filter| shell::shell_quote(&filter)).collect()
}

/// Returns the keyword that selects kernel messages, if any of the sources includes the kernel.
fn kernel_keyword(sources: &[LogSource]) -> Option<&'static str> {
    sources.iter().find_map(|s| s.kernel)
}

/// Returns the program names under which `sources` appear in a syslog file.
fn syslog_tags(sources: &[LogSource]) -> Vec<&str> {
    let mut names: Vec<&str> = sources.iter().flat_map(|s| s.identifiers.iter().copied()).collect();
    names.extend(
        sources.iter().flat_map(|s| &s.units).map(|u| u.split(['.', '@']).next().unwrap_or(u)),
    );
    names
}

/// Returns an extended regular expression that matches the lines of `sources` in a syslog file.
fn syslog_pattern(sources: &[LogSource]) -> String {
    let mut names = syslog_tags(sources);
    names.sort_unstable();
    names.dedup();
    // `@nobody` matches no program, and keeps the expression from being empty.
    let mut parts = vec![format!(
        " ({})(\\[[0-9]+\\])?: ",
        if names.is_empty() { "@nobody".to_owned() } else { names.join("|") }
    )];
    parts.extend(kernel_keyword(sources).map(|keyword| format!(" kernel: .*{keyword}")));
    parts.join("|")
}

/// Returns a shell condition, starting with ` && `, that the journal reaches back to `time`, or one
/// day without it. On Enterprise Linux 7 the journal is in memory and begins at boot; earlier
/// messages are in /var/log/messages.
fn journal_coverage_condition(time: Option<i64>) -> String {
    let time = time.map_or_else(|| "$(($(date +%s) - 86400))".to_owned(), |time| time.to_string());
    format!(
        " && {{ [ -d /var/log/journal ] || [ ! -s /var/log/messages ] || [ {time} -ge \"$(sed -n \
         's/^btime //p' /proc/stat)\" ]; }}"
    )
}

/// Builds the probe that reads the past log lines that `query` selects, from the journal or else
/// from syslog files.
pub fn log_probe(query: &LogQuery) -> ShellProbe {
    let mut args = vec!["--no-pager".to_owned(), "-o".to_owned(), "json".to_owned()];
    args.extend(query.since.map(|t| format!("--since=@{t}")));
    args.extend(query.until.map(|t| format!("--until=@{t}")));
    let mut script = CLOCK_SCRIPT.to_owned();
    let coverage = journal_coverage_condition(query.since.or(query.until));
    let _ = writeln!(
        script,
        "if {HAS_JOURNAL}{coverage}; then\necho journal\nset -- {}",
        shell::shell_join(&args)
    );

    // Older versions of journalctl do not know `--output-fields`, and print all fields.
    script.push_str(
        "v=$(journalctl --version 2>/dev/null | sed -n '1s/[^0-9]*\\([0-9]*\\).*/\\1/p')\n",
    );

    let _ = writeln!(
        script,
        "[ \"${{v:-0}}\" -lt 236 ] || set -- \"$@\" --output-fields={JOURNAL_FIELDS}"
    );

    // `-n` is not used: before systemd 254 it gives the first lines after --since, and none before
    // an --until that is long past.
    let lines = query.lines;
    let filters = journal_matches(query.sources);
    if !filters.is_empty() {
        let _ = writeln!(
            script,
            "journalctl \"$@\" -r {} | head -n {lines} | tac | tail -c {MAX_PART_BYTES}",
            filters.join(" + ")
        );
    }

    script.push_str("printf '\\n@kernel\\n'\n");
    if let Some(keyword) = kernel_keyword(query.sources) {
        let max_scanned = if query.since.is_some() {
            MAX_KERNEL_LINES.saturating_mul(10)
        } else {
            MAX_KERNEL_LINES
        };
        let _ = writeln!(
            script,
            "journalctl \"$@\" -r _TRANSPORT=kernel | head -n {max_scanned} | grep -ai {keyword} | \
             head -n {lines} | tac | tail -c {MAX_PART_BYTES}"
        );
    }

    // Read the files from before the last rotation too, so that the result is not empty early in
    // the day.
    let pattern = shell::shell_quote(&syslog_pattern(query.sources));
    let _ = writeln!(
        script,
        "else\n\
         echo files\n\
         set --\n\
         for f in $(ls -tr /var/log/messages* /var/log/syslog* 2>/dev/null | grep -Ev \
         '[.](gz|xz|bz2|zst)$' | tail -n 3); do set -- \"$@\" \"$f\"; done\n\
         [ $# -eq 0 ] || cat -- \"$@\" | grep -aE {pattern} | tail -n {lines} | tail -c \
         {MAX_PART_BYTES}\n\
         printf '\\n@kernel\\n'\n\
         fi"
    );
    script.push_str("date '+%n@end %s.%N'\n");
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`log_probe`] for the same `query`, and sorts the lines by time.
pub fn parse_host_log(query: &LogQuery, output: &str) -> Result<HostLog, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let (head, rest) = output.split_once('\n').ok_or_else(|| error("the clock", output))?;
    let fields: Vec<&str> = head.splitn(4, ' ').collect();
    let ["clock", began, zone, year] = fields[..] else { return Err(error("the clock", head)) };
    let (kind, rest) = rest.split_once('\n').ok_or_else(|| error("journal or files", rest))?;
    let (body, end) = rest.rsplit_once(END_MARKER).ok_or_else(|| error("the end", ""))?;
    let (service_part, kernel) = body
        .split_once(KERNEL_MARKER)
        .or_else(|| body.split_once(&KERNEL_MARKER[1..]))
        .ok_or_else(|| error("the kernel's part", ""))?;
    let seconds = |text: &str| text.trim().parse::<f64>().map_err(|_| error("a time", text));
    let mut log = HostLog {
        clock: (seconds(began)?, seconds(end)?),
        from_files: kind == "files",
        ..HostLog::default()
    };
    let syslog_parser = syslog::SyslogParser::new(zone, year, log.clock.0)
        .ok_or_else(|| error("zone and year", head))?;

    for part in [service_part, kernel] {
        let mut count = 0;
        for text in part.lines().filter(|l| !l.trim().is_empty()) {
            count += 1;
            let parsed = if log.from_files {
                syslog_parser.parse_line(text)
            } else {
                journal::parse_journal_line(text)
            };
            match parsed {
                Some(line) => log.lines.push(line),
                None => log.unparsed_lines += 1,
            }
        }

        let full = part.len() >= MAX_PART_BYTES;
        // The line that the size limit cut in two does not count as unparsed.
        log.unparsed_lines -= usize::from(full && log.unparsed_lines > 0);
        log.truncated |= full || count >= query.lines;
    }

    if log.from_files {
        let inside = |l: &NodeLogLine| {
            query.since.is_none_or(|t| l.time >= t * 1_000_000)
                && query.until.is_none_or(|t| l.time <= t * 1_000_000)
        };
        // If the lines reach back further than requested, none of the requested ones was left out.
        log.truncated &=
            !log.lines.iter().any(|l| query.since.is_some_and(|t| l.time < t * 1_000_000));
        log.lines.retain(inside);
    }

    // The node searched whole records for the kernel keyword, which may also occur in its host
    // name.
    let keyword = self::kernel_keyword(query.sources).unwrap_or_default();
    log.lines.retain(|l| l.name != "kernel" || l.message.to_ascii_lowercase().contains(keyword));
    log.lines.sort_by_key(|l| l.time);

    let mut echoes = EchoFilter::default();
    log.lines.retain(|line| !echoes.is_echo(line));
    Ok(log)
}

#[cfg(test)]
mod tests {
    //! Tests reading and following a node's logs, with captured lines and a fake journalctl.

    use jiff::Timestamp;
    use remote::local::LocalTransport;
    use remote::{CommandRequest, Transport};

    use super::*;
    use crate::fact::testing::FakeNodeDir;
    use crate::inventory::layout::logs::log_sources;
    use crate::step::testing::reference_cluster;

    /// From a Debian 12 (systemd 252) and, the fourth line, an EL7 (systemd 219), which prints
    /// spaces and all fields.
    const JOURNAL: &str = include_str!("../../tests/fixtures/logs/journal.jsonl");
    const MESSAGES: &str = include_str!("../../tests/fixtures/logs/messages.txt");

    fn master_sources() -> Vec<LogSource> {
        let cluster = reference_cluster();
        log_sources(&cluster, cluster.node("node1").unwrap())
    }

    fn default_query(sources: &[LogSource]) -> LogQuery<'_> {
        LogQuery { sources, since: None, until: None, lines: 100 }
    }

    #[test]
    fn parses_journal_lines() {
        let lines: Vec<Option<NodeLogLine>> =
            JOURNAL.lines().map(journal::parse_journal_line).collect();
        let [kernel, master, systemd, old, bytes, several, long, torn] = &lines[..] else {
            unreachable!("{}", lines.len())
        };

        let kernel = kernel.as_ref().unwrap();
        assert_eq!(
            (kernel.name.as_str(), kernel.time, kernel.priority),
            ("kernel", 1_795_550_098_951_861, Some(3))
        );
        assert_eq!(kernel.message, "drbd mfs: conn( Connected -> NetworkFailure )");

        let master = master.as_ref().unwrap();
        assert_eq!(
            (master.name.as_str(), master.pid, master.unit.as_deref()),
            ("mfsmaster", Some(812), Some("moosefs-master.service"))
        );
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
        let lines: Vec<NodeLogLine> =
            MESSAGES.lines().filter_map(|l| parser.parse_line(l)).collect();
        let actual: Vec<(String, &str, Option<u32>)> = lines
            .iter()
            .map(|l| {
                (Timestamp::from_microsecond(l.time).unwrap().to_string(), l.name.as_str(), l.pid)
            })
            .collect();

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
            let line =
                parser.parse_line(&format!("Oct 25 {time} node1 mfsmaster[1204]: x")).unwrap();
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
        let kernel = parts.next().unwrap();
        let master = parts.next().unwrap();
        let text = format!(
            "clock 1795550100.5 +0000 2026\n\
             journal\n\
             {master}\n\n\
             @kernel\n\
             {kernel}\n\n\
             @end 1795550100.75\n"
        );

        let log = parse_host_log(&default_query(&sources), &text).unwrap();
        assert_eq!(
            log.lines.iter().map(|l| l.name.as_str()).collect::<Vec<_>>(),
            ["kernel", "mfsmaster"]
        );
        assert_eq!(
            (log.clock, log.truncated, log.from_files, log.unparsed_lines),
            ((1_795_550_100.5, 1_795_550_100.75), false, false, 0)
        );

        let one = LogQuery { lines: 1, ..default_query(&sources) };
        assert!(parse_host_log(&one, &text).unwrap().truncated, "there may be more");
        let empty = parse_host_log(
            &default_query(&sources),
            "clock 1.5 +0000 2026\njournal\n\n@kernel\n\n@end 2.5\n",
        )
        .unwrap();
        assert!(empty.lines.is_empty() && !empty.truncated);
        assert!(parse_host_log(&default_query(&sources), &text.replace("@end", "@")).is_err());
        assert!(parse_host_log(&default_query(&sources), "").is_err());
    }

    /// Creates a fake journalctl that records its arguments in the file `asked` and runs `body`.
    /// Returns its directory and `script` rewritten to use it.
    fn with_fake_journalctl(script: &str, body: &str) -> (FakeNodeDir, String) {
        let dir = FakeNodeDir::with_programs(&[(
            "journalctl",
            &format!("echo \"$@\" >>\"${{0%/*}}/asked\"\n{body}"),
        )]);
        let patched = script
            .replace(HAS_JOURNAL, "true")
            .replace("/var/log/messages", "/no/messages")
            .replace("journalctl", &dir.path_of("journalctl"));
        (dir, patched)
    }

    #[test]
    fn probe_queries_units_identifiers_and_the_kernel_separately() {
        let sources = master_sources();
        let query = LogQuery { since: Some(1000), until: Some(2000), ..default_query(&sources) };
        let kernel = JOURNAL.lines().next().unwrap();
        let body = format!(
            "case $* in *--version*) echo 'systemd 252 (252.38)' ;; *_TRANSPORT=kernel*) echo \
             '{{\"MESSAGE\":\"br0: noise\"}}'; echo '{kernel}' ;; esac"
        );
        let (dir, script) = with_fake_journalctl(&log_probe(&query).script, &body);
        let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
        let log = parse_host_log(&query, &output.stdout_text()).unwrap_or_else(|e| {
            unreachable!("{e}: {} {}", output.stdout_text(), output.stderr_text())
        });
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

        let (_dir, old) = with_fake_journalctl(
            &log_probe(&query).script,
            "case $* in *--output-fields*) exit 1 ;; *--version*) echo 'systemd 219' ;; esac",
        );
        let output = LocalTransport::new("n").run(&CommandRequest::script(&old)).unwrap();
        assert!(
            parse_host_log(&query, &output.stdout_text()).is_ok()
                && output.stderr_text().is_empty(),
            "{}",
            output.stderr_text()
        );
    }

    #[test]
    fn the_last_lines_are_kept_in_their_order() {
        let sources = master_sources();
        let query = LogQuery { since: Some(1000), lines: 2, ..default_query(&sources) };
        // As -r gives them: the newest first.
        let lines = ["newest", "middle", "oldest"]
            .map(|m| format!(r#"{{"__REALTIME_TIMESTAMP":"5","MESSAGE":"{m}"}}"#));
        let body = format!(
            "case $* in *--version*) echo 'systemd 219' ;; *_TRANSPORT=kernel*) ;; *) echo '{}' ;; \
             esac",
            lines.join("\n")
        );
        let (_dir, script) = with_fake_journalctl(&log_probe(&query).script, &body);
        let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
        let log = parse_host_log(&query, &output.stdout_text()).unwrap();
        assert_eq!(
            log.lines.iter().map(|l| l.message.as_str()).collect::<Vec<_>>(),
            ["middle", "newest"]
        );
        assert!(log.truncated);
    }

    #[test]
    fn where_there_is_no_journal_files_are_read() {
        let dir = FakeNodeDir::with_files(&[("messages", MESSAGES)]);
        let sources = master_sources();
        let script = log_probe(&default_query(&sources))
            .script
            .replace(HAS_JOURNAL, "false")
            .replace("/var/log/", &dir.path_of(""));
        let output = LocalTransport::new("n").run(&CommandRequest::script(&script)).unwrap();
        let log = parse_host_log(&default_query(&sources), &output.stdout_text()).unwrap();
        assert!(log.from_files && log.lines.len() == 4, "{log:?} {}", output.stderr_text());
    }

    #[test]
    fn lines_older_than_the_query_do_not_count_as_truncation() {
        let sources = master_sources();
        let text = format!(
            "clock 1798844410.0 +0100 2027\n\
             files\n\
             {MESSAGES}\n\
             @kernel\n\n\
             @end 1798844411.0\n"
        );
        // 31 December 2026, 23:00 and 22:00 UTC: one line is older than the first.
        let cut = |since| {
            parse_host_log(&LogQuery { since, lines: 4, ..default_query(&sources) }, &text)
                .unwrap()
                .truncated
        };
        assert_eq!([Some(1_798_758_000), Some(1_798_754_400), None].map(cut), [false, true, true]);
    }

    #[test]
    fn times_before_boot_are_read_from_files_if_the_journal_is_volatile() {
        let dir = FakeNodeDir::with_files(&[("messages", MESSAGES)]);
        let sources = master_sources();
        let from_files = |since: Option<i64>, now: &str| {
            let query = LogQuery { since, ..default_query(&sources) };
            let script = log_probe(&query)
                .script
                .replace(HAS_JOURNAL, "true")
                .replace("/var/log/", &dir.path_of(""));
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
        let kernel = lines.next().unwrap();
        let master = lines.next().unwrap();
        let body = format!(
            "echo '{{\"__REALTIME_TIMESTAMP\":\"5\",\"_TRANSPORT\":\"kernel\",\"MESSAGE\":\"br0: \
             noise\"}}'; echo '{kernel}'; printf '%s' '{}'; sleep 0.2; echo '{}'; exec sleep 60",
            &master[..40],
            &master[40..]
        );

        let command = follow_command(&sources, &FollowStart::Time(1000));
        let (dir, script) = with_fake_journalctl(&command[2], &body);
        let mut follower = LogStreamParser::new(&sources);
        let mut received = Vec::new();
        let mut stopped_at = None;
        let end = LocalTransport::new("n").stream(
            &CommandRequest::new(["sh", "-c", &script, "mfsctl-logs"]),
            &mut |piece| {
                received.extend(follower.feed(piece));
                if received.len() < 2 {
                    return ControlFlow::Continue(());
                }
                stopped_at = Some(std::time::Instant::now());
                ControlFlow::Break(())
            },
        );

        assert!(matches!(end, Ok(remote::StreamOutcome::Stopped)), "{end:?}");
        let took = stopped_at.unwrap().elapsed();
        assert!(took < std::time::Duration::from_secs(10), "it did not end by itself: {took:?}");
        assert_eq!(
            received.iter().map(|l| l.name.as_str()).collect::<Vec<_>>(),
            ["kernel", "mfsmaster"]
        );

        let calls = std::fs::read_to_string(dir.path_of("asked")).unwrap();
        assert!(
            calls.contains("-f --no-tail --since=@1000") && calls.contains("+ _TRANSPORT=kernel"),
            "{calls}"
        );
        assert!(
            follow_command(&sources, &FollowStart::Cursor("s=1;i=2".to_owned()))[2]
                .contains("'--after-cursor=s=1;i=2'")
        );
    }

    #[test]
    fn clock_offset_is_reported_only_if_it_reorders_lines() {
        let exact = ClockOffset::from_round_trip(100.0, 100.1, 101.1, 101.2);
        assert!(exact.ahead.abs() < 1e-6 && (exact.uncertainty - 0.1).abs() < 1e-6, "{exact:?}");
        let ahead = ClockOffset::from_round_trip(100.0, 102.1, 103.1, 101.2);
        assert!((ahead.ahead - 2.0).abs() < 1e-6, "{ahead:?}");

        let clocks = [exact, ahead];
        let at = |seconds: f64| (seconds * 1e6) as i64;
        // The second node's clock says 103 when it is 101: its line came before the first node's
        // of 102.
        assert_eq!(count_misordered_lines(&[(0, at(102.0)), (1, at(103.0))], &clocks), 1);
        assert_eq!(
            count_misordered_lines(&[(0, at(102.0)), (1, at(110.0))], &clocks),
            0,
            "far apart the order holds"
        );
        assert_eq!(
            count_misordered_lines(&[(1, at(102.0)), (1, at(103.0))], &clocks),
            0,
            "a node's own order always holds"
        );
        assert_eq!(
            count_misordered_lines(&[(0, at(101.0)), (1, at(103.05))], &clocks),
            0,
            "too close to tell"
        );
    }
}

//! Follows a node's log as it grows. The entry points are [`follow_command`] and
//! [`LogStreamParser`].

use remote::shell;

use super::echo::EchoFilter;
use super::{
    CLOCK_SCRIPT, HAS_JOURNAL, NodeLogLine, journal, journal_matches, kernel_keyword, syslog,
    syslog_tags,
};
use crate::inventory::layout::logs::LogSource;

const STREAM_SCRIPT: &str = include_str!("follow/stream.sh");

/// The position from which a log is followed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowStart {
    /// Seconds since 1970, by the node's clock.
    Time(i64),
    /// After this line.
    Cursor(String),
}

/// Returns the command line that prints new log lines of `sources` until its standard input closes.
/// It first prints the node's clock, and then whether it reads the journal or files.
pub fn follow_command(sources: &[LogSource], start: &FollowStart) -> Vec<String> {
    let mut args = ["--no-pager", "-o", "json", "-f", "--no-tail"].map(str::to_owned).to_vec();
    args.push(match start {
        FollowStart::Time(time) => format!("--since=@{time}"),
        FollowStart::Cursor(cursor) => format!("--after-cursor={cursor}"),
    });

    let mut filters = journal_matches(sources);
    filters.extend(kernel_keyword(sources).map(|_| "_TRANSPORT=kernel".to_owned()));
    let script = format!(
        "exec 3<&0 </dev/null\n\
         {CLOCK_SCRIPT}has_journal() {{ {HAS_JOURNAL}; }}\n\
         set -- {} {}\n\
         {STREAM_SCRIPT}",
        shell::shell_join(&args),
        filters.join(" + "),
    );
    ["sh", "-c", &script, "mfsctl-logs"].map(str::to_owned).to_vec()
}

/// An incremental parser for the output of [`follow_command`], which accepts chunks of any size.
#[derive(Debug, Default)]
pub struct LogStreamParser {
    buffer: Vec<u8>,
    syslog_parser: Option<syslog::SyslogParser>,
    is_journal: Option<bool>,
    names: Vec<String>,
    kernel_keyword: Option<&'static str>,
    echoes: EchoFilter,
}

/// The size beyond which an incomplete line is discarded.
const MAX_LINE_BYTES: usize = 1 << 20;

impl LogStreamParser {
    /// Creates a parser that keeps the lines of `sources`.
    pub fn new(sources: &[LogSource]) -> Self {
        Self {
            names: syslog_tags(sources).into_iter().map(str::to_owned).collect(),
            kernel_keyword: kernel_keyword(sources),
            ..Self::default()
        }
    }

    /// Appends a chunk of output, and returns the lines of the selected sources that are now
    /// complete.
    pub fn feed(&mut self, chunk: &[u8]) -> Vec<NodeLogLine> {
        self.buffer.extend_from_slice(chunk);
        let mut lines = Vec::new();
        while let Some(end) = self.buffer.iter().position(|b| *b == b'\n') {
            let line: Vec<u8> = self.buffer.drain(..=end).collect();
            lines.extend(self.parse_line(String::from_utf8_lossy(&line).trim_end_matches('\n')));
        }
        if self.buffer.len() > MAX_LINE_BYTES {
            self.buffer.clear();
        }
        lines.retain(|line| !self.echoes.is_echo(line));
        lines
    }

    /// Parses one line of output. Returns `None` for the header lines, which set up the parser, and
    /// for malformed or unselected lines.
    fn parse_line(&mut self, text: &str) -> Option<NodeLogLine> {
        match (self.is_journal, text) {
            (None, "journal") => self.is_journal = Some(true),
            (None, "files") => self.is_journal = Some(false),
            (None, _) => {
                let fields: Vec<&str> = text.splitn(4, ' ').collect();
                if let ["clock", began, zone, year] = fields[..] {
                    self.syslog_parser =
                        syslog::SyslogParser::new(zone, year, began.parse().unwrap_or_default());
                }
            }
            (Some(true), _) => {
                return journal::parse_journal_line(text).filter(|l| self.passes_kernel_filter(l));
            }
            (Some(false), _) => {
                let line = self.syslog_parser.as_ref()?.parse_line(text)?;
                let is_selected = line.name == "kernel" || self.names.contains(&line.name);
                return (is_selected && self.passes_kernel_filter(&line)).then_some(line);
            }
        }
        None
    }

    /// Returns whether `line` is not a kernel message, or contains the kernel keyword.
    fn passes_kernel_filter(&self, line: &NodeLogLine) -> bool {
        line.name != "kernel"
            || self
                .kernel_keyword
                .is_some_and(|keyword| line.message.to_ascii_lowercase().contains(keyword))
    }
}

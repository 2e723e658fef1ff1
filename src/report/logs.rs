//! Formats log lines from many nodes, as text or as one JSON object per line. The entry point is
//! [`LogFormatter`].

use std::fmt::Write as _;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::json;

use super::format::sanitize_line;
use super::mask::SecretMasker;
use super::redact;
use crate::fact::log::NodeLogLine;

/// ANSI colours that are assigned to nodes in rotation. Red is reserved for errors.
const NODE_COLORS: [&str; 6] = ["36", "33", "32", "35", "34", "96"];
/// The syslog(3) priority of errors. Lower numbers, up to emergency, are also shown as errors.
const PRIORITY_ERROR: u8 = 3;
const PRIORITY_WARNING: u8 = 4;

/// Formats log lines with their node, time and colour, and masks secrets in them.
pub struct LogFormatter<'a> {
    nodes: Vec<&'a str>,
    name_width: usize,
    color: bool,
    json: bool,
    zone: TimeZone,
    masker: SecretMasker,
}

impl<'a> LogFormatter<'a> {
    /// Creates a formatter for lines from `nodes`, given in inventory order. Text output shows
    /// times in `zone`.
    pub fn new(
        nodes: Vec<&'a str>,
        color: bool,
        json: bool,
        zone: TimeZone,
        masker: SecretMasker,
    ) -> Self {
        let width = nodes.iter().map(|n| n.len()).max().unwrap_or(0);
        Self { nodes, name_width: width, color, json, zone, masker }
    }

    /// Formats one log line as text or JSON, with secrets masked and a final newline.
    pub fn format_line(&self, node: &str, line: &NodeLogLine) -> String {
        let message = redact::redact_message(&self.masker.mask(&line.message));
        if self.json {
            format_as_json(node, line, &message)
        } else {
            self.format_as_text(node, line, &message)
        }
    }

    /// Formats an already masked `message` as text, prefixed with its time and node.
    fn format_as_text(&self, node: &str, line: &NodeLogLine, message: &str) -> String {
        let time =
            Timestamp::from_microsecond(line.time).map(|t| t.to_zoned_datetime(self.zone.clone()));
        let time =
            time.map_or_else(|_| "?".to_owned(), |t| t.strftime("%m-%d %H:%M:%S%.3f").to_string());
        let paint = |code: &str, text: &str| {
            if self.color { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
        };
        let node_index = self.nodes.iter().position(|n| *n == node).unwrap_or(0);
        let tone = match line.priority {
            Some(0..=PRIORITY_ERROR) => "31",
            Some(PRIORITY_WARNING) => "33",
            _ => "0",
        };
        let prefix = format!("{time} {:width$}", sanitize_line(node), width = self.name_width);
        let prefix = paint(NODE_COLORS[node_index % NODE_COLORS.len()], &prefix);
        let mut out = String::new();

        // Every line of a multi-line message is prefixed with its node, so that grep finds all of
        // them.
        for (number, part) in message.lines().chain(message.is_empty().then_some("")).enumerate() {
            let content = if number == 0 {
                format!("{}: {}", sanitize_line(&line.name), sanitize_line(part))
            } else {
                format!("    {}", sanitize_line(part))
            };
            let _ = writeln!(
                out,
                "{prefix} {}",
                if tone == "0" { content } else { paint(tone, &content) }
            );
        }
        out
    }
}

/// Formats a log line with an already masked `message` as one JSON object and a newline.
fn format_as_json(node: &str, line: &NodeLogLine, message: &str) -> String {
    let time = Timestamp::from_microsecond(line.time)
        .map_or_else(|_| line.time.to_string(), |t| format!("{t:.6}"));
    let object = json!({
        "time": time,
        "node": node,
        "name": line.name,
        "unit": line.unit,
        "pid": line.pid,
        "priority": line.priority,
        "message": message,
    });
    format!("{object}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::secret::Secret;

    fn sample_line(message: &str, priority: u8) -> NodeLogLine {
        NodeLogLine {
            time: 1_795_550_098_951_861,
            name: "mfsmaster".to_owned(),
            unit: Some("moosefs-master.service".to_owned()),
            pid: Some(812),
            priority: Some(priority),
            message: message.to_owned(),
            cursor: None,
            is_from_stream: false,
        }
    }

    fn sample_formatter(color: bool, json: bool) -> LogFormatter<'static> {
        LogFormatter::new(
            vec!["m1", "node2"],
            color,
            json,
            TimeZone::UTC,
            SecretMasker::from_secrets(vec![Secret::new("drbd-secret")]),
        )
    }

    #[test]
    fn every_line_has_its_node_and_secrets_are_masked() {
        let plain = sample_formatter(false, false);
        assert_eq!(
            plain.format_line("m1", &sample_line("loaded", 6)),
            "11-24 19:54:58.951 m1    mfsmaster: loaded\n"
        );

        let two = plain
            .format_line("node2", &sample_line("one drbd-secret\ntwo \u{1b}[2J AUTH_CODE=x", 6));
        assert_eq!(
            two,
            "11-24 19:54:58.951 node2 mfsmaster: one ********\n\
             11-24 19:54:58.951 node2     two ?[2J AUTH_CODE=********\n"
        );

        let painted = sample_formatter(true, false).format_line("m1", &sample_line("bad", 3));
        assert!(
            painted.starts_with("\u{1b}[36m11-24") && painted.contains("\u{1b}[31mmfsmaster: bad"),
            "{painted:?}"
        );
    }

    #[test]
    fn json_output_is_one_object_per_line() {
        let text =
            sample_formatter(true, true).format_line("m1", &sample_line("a\ndrbd-secret", 4));
        assert_eq!(text.matches('\n').count(), 1);
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(value["time"], "2026-11-24T19:54:58.951861Z");
        assert_eq!(
            (value["node"].as_str(), value["message"].as_str()),
            (Some("m1"), Some("a\n********"))
        );
    }
}

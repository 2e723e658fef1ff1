//! Recognizes messages that a daemon wrote both to syslog and to standard error, as the MooseFS
//! daemons do. See [`EchoFilter`].

use std::collections::VecDeque;

use super::NodeLogLine;

/// How many syslog messages are remembered.
const MAX_REMEMBERED: usize = 64;
/// The longest time between a message and its echo, in microseconds.
const MAX_ECHO_DELAY: u64 = 2_000_000;

/// Finds the second copy of a message in the log of one node. A message that was really logged
/// twice is no echo.
#[derive(Debug, Default)]
pub struct EchoFilter {
    recent: VecDeque<NodeLogLine>,
}

impl EchoFilter {
    /// Returns whether `line` repeats a syslog message. Must be called for each line, in the order
    /// of the log.
    pub fn is_echo(&mut self, line: &NodeLogLine) -> bool {
        // With LOG_PERROR, syslog(3) itself copies each message to standard error, behind this
        // prefix.
        if line.pid.is_some_and(|pid| line.message.starts_with(&format!("{}[{pid}]: ", line.name)))
        {
            return true;
        }
        if line.is_from_stream {
            let is_same =
                |seen: &NodeLogLine| (seen.pid, &seen.message) == (line.pid, &line.message);
            return self
                .recent
                .iter()
                .any(|seen| is_same(seen) && seen.time.abs_diff(line.time) <= MAX_ECHO_DELAY);
        }

        self.recent.truncate(MAX_REMEMBERED - 1);
        self.recent.push_front(line.clone());
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::log::journal::parse_journal_line;

    #[test]
    fn echoes_are_dropped_but_repeated_messages_are_kept() {
        let mut filter = EchoFilter::default();
        for (second, transport, message, is_echo) in [
            (1, "stdout", "mfsmaster[7]: loaded", true),
            (1, "syslog", "loaded", false),
            (1, "stdout", "loaded", true),
            (1, "syslog", "loaded", false),
            (1, "stdout", "initialized", false),
            (1, "stdout", "initialized", false),
            (9, "stdout", "loaded", false),
        ] {
            let entry = serde_json::json!({
                "__REALTIME_TIMESTAMP": second * 1_000_000,
                "_TRANSPORT": transport,
                "MESSAGE": message,
                "SYSLOG_IDENTIFIER": "mfsmaster",
                "_PID": 7,
            });
            assert_eq!(
                filter.is_echo(&parse_journal_line(&entry.to_string()).unwrap()),
                is_echo,
                "{entry}"
            );
        }
    }
}

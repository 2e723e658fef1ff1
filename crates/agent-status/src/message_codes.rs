//! The table that assigns status codes to messages, and its format of `TOKEN MESSAGE` lines.
//!
//! Each line repeats its message, so a code can never be applied to another one. That would
//! otherwise happen when a reader comes between the writes of the two files, or when an older
//! version has replaced the message and left the code.

use crate::StatusCode;
use crate::legacy::FromLegacyMessage;

/// The status codes that an agent has reported with its messages.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct MessageCodes {
    /// Pairs of a token and its message.
    entries: Vec<(String, String)>,
}

impl MessageCodes {
    /// Adds the entries in `lines`, which were formatted by [`code_line`].
    pub fn add_lines(&mut self, lines: &str) {
        let entries = lines.lines().filter_map(|line| line.split_once(' '));
        self.entries.extend(
            entries
                .map(|(token, message)| (token.to_owned(), normalize_message(message).to_owned())),
        );
    }

    /// Returns the code that was reported with exactly this message. A message without a known code
    /// is classified as that of a released version.
    pub fn classify<Code: StatusCode + FromLegacyMessage>(&self, message: &str) -> Code {
        let message = normalize_message(message);
        let reported = self
            .entries
            .iter()
            .filter(|(_, known)| known == message)
            .find_map(|(token, _)| Code::from_token(token));
        reported.unwrap_or_else(|| Code::from_legacy_message(message))
    }
}

/// Formats the line that assigns `code` to `message`.
pub fn code_line(code: impl StatusCode, message: &str) -> String {
    format!("{} {}", code.token(), normalize_message(message))
}

/// Reduces a message to what every reader gets of it: state files are read line by line, and the
/// shell's `read` trims blanks.
fn normalize_message(message: &str) -> &str {
    message.lines().next().unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FaultKind, UnhealthyReason};

    fn parse_codes(lines: &str) -> MessageCodes {
        let mut codes = MessageCodes::default();
        codes.add_lines(lines);
        codes
    }

    #[test]
    fn the_code_decides_whatever_the_message_says() {
        for reason in [
            UnhealthyReason::NoQuorum,
            UnhealthyReason::Other,
            UnhealthyReason::Fault(FaultKind::PeerDiskMissing),
        ] {
            let codes = parse_codes(&code_line(reason, "stopped on purpose since today"));
            assert_eq!(codes.classify::<UnhealthyReason>("stopped on purpose since today"), reason);
        }
    }

    #[test]
    fn a_stale_or_unknown_code_is_ignored() {
        let message = "planned switchover to m2 (run-7)";
        for lines in [
            "",
            "no-quorum an earlier message",
            "from-a-newer-version planned switchover to m2 (run-7)",
            "no-quorum",
        ] {
            assert_eq!(
                parse_codes(lines).classify::<UnhealthyReason>(message),
                UnhealthyReason::Switchover,
                "{lines}"
            );
        }
    }

    #[test]
    fn a_message_keeps_its_code_when_only_its_trimmed_first_line_is_read() {
        let message = "drbdadm failed: \nState change failed";
        let line = code_line(FaultKind::PeerLost, message);
        assert_eq!(line, "peer-lost drbdadm failed:");
        for read in [message, "drbdadm failed: ", "drbdadm failed:"] {
            assert_eq!(parse_codes(&line).classify::<FaultKind>(read), FaultKind::PeerLost);
        }
    }
}

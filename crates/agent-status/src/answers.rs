//! Answers of the agent that consist of a fixed keyword, and so need no separate code. Every
//! version uses the same keywords.

use std::fmt;

/// How a trial start of mfsmaster has ended: `starts`, `fails` or `untried REASON`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrialOutcome {
    /// mfsmaster starts with its configuration.
    Starts,
    /// mfsmaster exits before it serves.
    Fails,
    /// The trial could not be run to its end, for this reason. It proves nothing.
    NotRun(String),
}

impl TrialOutcome {
    /// Parses the displayed form. Returns `None` for an unknown keyword.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "starts" => Some(Self::Starts),
            "fails" => Some(Self::Fails),
            _ => text.strip_prefix("untried ").map(|reason| Self::NotRun(reason.to_owned())),
        }
    }
}

impl fmt::Display for TrialOutcome {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Starts => f.write_str("starts"),
            Self::Fails => f.write_str("fails"),
            Self::NotRun(reason) => write!(f, "untried {reason}"),
        }
    }
}

/// The holder of the vote of one witness, as `mfs-ha votes` prints it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteHolder<'a> {
    /// The vote is free.
    Nobody,
    /// The master with this name holds the vote.
    Master(&'a str),
    /// The witness did not answer.
    Unknown,
}

impl<'a> VoteHolder<'a> {
    const NOBODY: &'static str = "nobody";
    const UNKNOWN: &'static str = "no answer";

    /// Parses the displayed form. Anything but a keyword is the name of a master.
    pub fn parse(text: &'a str) -> Self {
        match text {
            Self::NOBODY => Self::Nobody,
            Self::UNKNOWN => Self::Unknown,
            name => Self::Master(name),
        }
    }
}

impl fmt::Display for VoteHolder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Self::Nobody => Self::NOBODY,
            Self::Master(name) => name,
            Self::Unknown => Self::UNKNOWN,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_keywords_are_written_and_parsed() {
        let not_run = TrialOutcome::NotRun("a takeover is under way".to_owned());
        for (outcome, text) in [
            (TrialOutcome::Starts, "starts"),
            (TrialOutcome::Fails, "fails"),
            (not_run, "untried a takeover is under way"),
        ] {
            assert_eq!(outcome.to_string(), text);
            assert_eq!(TrialOutcome::parse(text), Some(outcome));
        }

        assert_eq!(TrialOutcome::parse("crashes"), None);
        for (holder, text) in [
            (VoteHolder::Nobody, "nobody"),
            (VoteHolder::Master("m1"), "m1"),
            (VoteHolder::Unknown, "no answer"),
        ] {
            assert_eq!((holder.to_string().as_str(), VoteHolder::parse(text)), (text, holder));
        }
    }
}

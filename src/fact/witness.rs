//! Probes what a witness has stored: its vote, and the checkpoints of the masters. The entry points
//! are [`witness_probe`] and [`parse_witness_facts`].

use remote::shell::shell_quote;

use super::{FactError, IS_LISTED_FUNCTION, ShellProbe};

pub const NAME: &str = "witness";
/// The content of a vote file that names no holder.
pub const FREE_VOTE: &str = "- -";

/// The persistent state of one witness.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WitnessFacts {
    pub vote: StoredVote,
    /// Whether it has the checkpoint file of any master, readable or not.
    pub has_checkpoints: bool,
    /// The highest witness epoch in the readable checkpoint files, or 0 if there is none.
    pub highest_epoch: u64,
}

/// The state of a witness's vote file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StoredVote {
    /// There is no file.
    #[default]
    Missing,
    /// The file holds [`FREE_VOTE`].
    Free,
    /// The file holds something else, or cannot be read.
    Other,
}

/// Builds the probe that reads the vote file at `vote_file` and the checkpoint files beside it. It
/// starts no process.
///
/// The file probe is not suitable, because it fails as a whole if a file is unreadable or changes
/// meanwhile.
pub fn witness_probe(vote_file: &str) -> ShellProbe {
    ShellProbe {
        name: NAME.to_owned(),
        script: format!("{IS_LISTED_FUNCTION}file={}\n{SCRIPT}", shell_quote(vote_file)),
    }
}

const SCRIPT: &str = include_str!("witness/probe.sh");

/// Parses the output of [`witness_probe`]. An unknown key is an error.
pub fn parse_witness_facts(output: &str) -> Result<WitnessFacts, FactError> {
    let mut facts = WitnessFacts::default();
    for line in output.lines().filter(|line| !line.is_empty()) {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("vote", FREE_VOTE) => facts.vote = StoredVote::Free,
            ("vote", _) => facts.vote = StoredVote::Other,
            ("checkpoint", epoch) => {
                facts.has_checkpoints = true;
                facts.highest_epoch = facts.highest_epoch.max(epoch.parse().unwrap_or_default());
            }
            _ => return Err(FactError::new(NAME, "a vote or a checkpoint", line)),
        }
    }
    Ok(facts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    fn observe(files: &[(&str, &str)]) -> WitnessFacts {
        let dir = FakeNodeDir::with_files(files);
        parse_witness_facts(&run_shell(&witness_probe(&dir.path_of("state/mfs")).script)).unwrap()
    }

    #[test]
    fn a_damaged_vote_is_neither_missing_nor_free() {
        assert_eq!(observe(&[]), WitnessFacts::default());
        assert_eq!(observe(&[("state/mfs.lock", "")]), WitnessFacts::default());
        assert_eq!(observe(&[("state/mfs", "- -\n")]).vote, StoredVote::Free);
        for file in [("state/mfs", "m1 token\n"), ("state/mfs", ""), ("state/mfs/directory", "")] {
            assert_eq!(observe(&[file]).vote, StoredVote::Other, "{file:?}");
        }
    }

    #[test]
    fn the_highest_readable_epoch_of_this_resource_counts() {
        let facts = observe(&[
            ("state/mfs.m1.checkpoint", "12 3 4\n"),
            ("state/mfs.m2.checkpoint", "7 99\n"),
            ("state/mfs.m3.checkpoint", "damaged\n"),
            ("state/mfs.m4.checkpoint/directory", ""),
            ("state/other.m1.checkpoint", "50 1\n"),
        ]);
        assert_eq!(
            facts,
            WitnessFacts { vote: StoredVote::Missing, has_checkpoints: true, highest_epoch: 12 }
        );
    }
}

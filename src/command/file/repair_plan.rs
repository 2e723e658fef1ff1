//! Decides what `file repair` does with each unreadable chunk. The main type is [`RepairPlan`].

use std::collections::BTreeMap;

use moosefs::protocol::files::{CHUNK_SIZE, ChunkCopies};

use super::replicas::{RemainingReplicas, ReplicaFile};
use crate::error::{Error, ErrorKind, Result};
use crate::plural::format_count;
use crate::report::format;

const ZEROS_HINT: &str = "add --zeros to replace all damaged chunks of these files with zeros";

enum ChunkRemedy<'a> {
    Recover(&'a ReplicaFile),
    OlderVersion,
    Zeros,
}

/// The remedy for each unreadable chunk, by the chunk's id.
pub struct RepairPlan<'a> {
    remedies: BTreeMap<u64, ChunkRemedy<'a>>,
    pub replicas: &'a RemainingReplicas,
    wants_zeros: bool,
}

impl<'a> RepairPlan<'a> {
    pub fn new<'c>(
        chunks: impl Iterator<Item = &'c ChunkCopies>,
        replicas: &'a RemainingReplicas,
        wants_zeros: bool,
    ) -> Self {
        let choose = |chunk: &ChunkCopies| match replicas.recovery_source(chunk.chunk) {
            _ if chunk.has_only_outdated_copies() => ChunkRemedy::OlderVersion,
            Some(source) if !wants_zeros => ChunkRemedy::Recover(source),
            _ => ChunkRemedy::Zeros,
        };
        Self {
            remedies: chunks.map(|chunk| (chunk.chunk, choose(chunk))).collect(),
            replicas,
            wants_zeros,
        }
    }

    pub fn describe(&self, chunk: &ChunkCopies) -> String {
        let effect = match self.remedies[&chunk.chunk] {
            ChunkRemedy::Recover(source) => format!(
                "is recovered from the damaged replica on {}; its data is unverified, with wrong checksums in {} of 64 KiB",
                source.node,
                format_count(source.wrong_checksums.unwrap_or_default(), "block")
            ),
            ChunkRemedy::OlderVersion => {
                "falls back to an older version; its data is unverified".to_owned()
            }
            ChunkRemedy::Zeros if self.replicas.has_replica_of(chunk.chunk) => {
                "becomes zeros, although a damaged replica exists".to_owned()
            }
            ChunkRemedy::Zeros => "becomes zeros".to_owned(),
        };

        format!(
            "chunk {} (starting at byte {}): {effect}",
            chunk.index,
            format::format_number(u64::from(chunk.index) * CHUNK_SIZE)
        )
    }

    pub fn is_recovered(&self, chunk: &ChunkCopies) -> bool {
        matches!(self.remedies.get(&chunk.chunk), Some(ChunkRemedy::Recover(_)))
    }

    pub fn becomes_zeros(&self, chunk: u64) -> bool {
        matches!(self.remedies.get(&chunk), Some(ChunkRemedy::Zeros))
    }

    /// Returns the replicas to recover, grouped by node, in the order of the restarts.
    pub fn recoveries_by_node(&self) -> Vec<(&'a str, Vec<&'a ReplicaFile>)> {
        let mut by_rank: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for remedy in self.remedies.values() {
            if let ChunkRemedy::Recover(source) = *remedy {
                by_rank.entry(self.replicas.rank(source)).or_default().push(source);
            }
        }
        by_rank.into_iter().map(|((_, node), files)| (node, files)).collect()
    }

    /// Refuses to write zeros in the place of a replica that exists or may exist, unless the
    /// operator has asked for that.
    pub fn ensure_no_replica_is_discarded(&self) -> Result<()> {
        self.ensure_no_failures(
            "the remaining replicas cannot be examined",
            &self.replicas.failures,
        )
        .map_err(Error::nothing_changed)?;

        let count = self
            .remedies
            .keys()
            .filter(|chunk| self.becomes_zeros(**chunk) && self.replicas.has_replica_of(**chunk))
            .count();
        if count > 0 && !self.wants_zeros {
            return Err(Error::refused(format!(
                "{} only replicas that are incomplete or unreadable",
                format_count(count, "chunk has")
            ))
            .hint(ZEROS_HINT)
            .hint(
                "name only the files with those chunks then, so that the others can still be \
                 recovered",
            ));
        }
        Ok(())
    }

    /// Turns `failures` into a refusal, or into a warning with `--zeros`.
    pub fn ensure_no_failures(&self, consequence: &str, failures: &[String]) -> Result<()> {
        if failures.is_empty() {
            return Ok(());
        }
        let message = format!("{consequence}:\n  {}", failures.join("\n  "));
        if !self.wants_zeros {
            return Err(Error::new(ErrorKind::Refused, message).hint(ZEROS_HINT));
        }
        crate::report::print_message(&format!("warning: {message}"));
        Ok(())
    }
}

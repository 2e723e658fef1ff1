//! Tells a lasting difference between replicas from a write in progress. See [`Evidence`].

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use moosefs::protocol::files::ChunkCopies;
use moosefs::protocol::{BLOCK_SIZE, BlockChecksums};

use super::query::Answers;
use super::{ChunkProblem, Contents, Difference};

/// How many further observations must show a difference unchanged. A single one could be fooled by a
/// client that alternates between two contents.
const CONFIRMATIONS: u32 = 3;
/// How often a chunkserver may fail to answer about a chunk.
const MAX_FAILURES: u32 = 3;

pub enum Verdict {
    Identical,
    Problem(ChunkProblem),
}

/// What successive observations of a chunk's checksums have shown. Between two of them, there must be
/// a moment at which no client writes to the chunk.
///
/// A block is cleared once it has been seen equal on all replicas. If it differs and stays unchanged
/// on each of them, no write in progress explains that. So a busy chunk gets a verdict too, although
/// it is never equal as a whole.
#[derive(Default)]
pub struct Evidence {
    previous: BTreeMap<SocketAddrV4, BlockChecksums>,
    /// The blocks that have differed in every observation, each with the number of observations
    /// since it last changed.
    suspects: BTreeMap<usize, u32>,
    failures: u32,
    last_failure: Option<String>,
}

impl Evidence {
    /// Adds an observation of `chunk`. Returns the verdict if no further one is needed.
    pub fn add(
        &mut self,
        chunk: &ChunkCopies,
        answers: Answers<BlockChecksums>,
    ) -> Option<Verdict> {
        let answered = answers
            .iter()
            .filter_map(|(server, answer)| Some((*server, answer.as_ref().ok()?.clone())));
        self.update_suspects(answered.collect());
        self.last_failure = answers.values().find_map(|answer| answer.as_ref().err().cloned());

        if self.suspects.values().any(|unchanged| *unchanged >= CONFIRMATIONS) {
            let difference = describe_difference(chunk, &answers);
            return Some(Verdict::Problem(ChunkProblem::Different(difference)));
        }
        if !self.suspects.is_empty() {
            return None;
        }

        let Some(reason) = &self.last_failure else { return Some(Verdict::Identical) };
        self.failures += 1;
        (self.failures >= MAX_FAILURES)
            .then(|| Verdict::Problem(ChunkProblem::NotCompared(reason.clone())))
    }

    /// Returns the verdict for a chunk that is not observed any further.
    pub fn give_up(self) -> Verdict {
        let reason = self.last_failure.unwrap_or_else(|| "a client keeps writing".to_owned());
        Verdict::Problem(ChunkProblem::NotCompared(reason))
    }

    fn update_suspects(&mut self, current: BTreeMap<SocketAddrV4, BlockChecksums>) {
        let differs = |block: usize| {
            let mut checksums = current.values().map(|replica| replica.of_block(block));
            checksums.next().is_some_and(|first| checksums.any(|other| other != first))
        };

        if current.keys().eq(self.previous.keys()) {
            self.suspects.retain(|block, _| differs(*block));
            for (block, unchanged) in &mut self.suspects {
                let mut pairs = current.values().zip(self.previous.values());
                let is_unchanged = pairs.all(|(a, b)| a.of_block(*block) == b.of_block(*block));
                *unchanged = if is_unchanged { *unchanged + 1 } else { 0 };
            }
        } else {
            let blocks = current.values().map(BlockChecksums::used_blocks).max().unwrap_or(0);
            self.suspects = (0..blocks).filter(|b| differs(*b)).map(|block| (block, 0)).collect();
        }
        self.previous = current;
    }
}

/// Numbers the different contents of a chunk's replicas.
fn describe_difference(chunk: &ChunkCopies, answers: &Answers<BlockChecksums>) -> Difference {
    let mut variants: Vec<&BlockChecksums> = Vec::new();
    let mut replicas = BTreeMap::new();
    for (server, answer) in answers {
        let contents = answer.as_ref().map_err(String::clone).map(|checksums| {
            let index =
                variants.iter().position(|known| *known == checksums).unwrap_or_else(|| {
                    variants.push(checksums);
                    variants.len() - 1
                });
            Contents { variant: index + 1, length: checksums.used_blocks() as u64 * BLOCK_SIZE }
        });
        replicas.insert(*server, contents);
    }

    Difference { version: chunk.version, has_erasure_parts: chunk.has_erasure_parts(), replicas }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    /// The checksums of each replica. A replica without any does not answer.
    type Observation<'a> = &'a [&'a [u32]];

    /// Returns the verdict that the last of `observations` gives, in a few words. Asserts that none
    /// of the others gives one.
    fn verdict_after(observations: &[Observation]) -> String {
        let chunk = ChunkCopies { index: 0, span: 1, chunk: 1, version: 1, copies: Vec::new() };
        let answer = |(number, table): (u8, &&[u32])| {
            let checksums = BlockChecksums::new(table, table.len() as u16);
            let answer = if table.is_empty() { Err("silent".to_owned()) } else { Ok(checksums) };
            (SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, number), 9422), answer)
        };

        let mut evidence = Evidence::default();
        let mut verdict = None;
        for observation in observations {
            assert!(verdict.is_none(), "an earlier observation has decided");
            verdict = evidence.add(&chunk, (0..).zip(*observation).map(answer).collect());
        }

        match verdict {
            None => "open".to_owned(),
            Some(Verdict::Identical) => "identical".to_owned(),
            Some(Verdict::Problem(ChunkProblem::NotCompared(reason))) => reason,
            Some(Verdict::Problem(ChunkProblem::Different(difference))) => {
                let variants =
                    difference.replicas.into_values().map(|r| r.map_or(0, |c| c.variant));
                format!("{:?}", Vec::from_iter(variants))
            }
        }
    }

    #[test]
    fn a_lasting_difference_is_confirmed() {
        let observation: Observation = &[&[1, 2], &[1], &[1, 2]];

        assert_eq!(verdict_after(&[observation; 4]), "[1, 2, 1]");
    }

    #[test]
    fn a_replica_that_lags_behind_an_append_is_identical() {
        assert_eq!(verdict_after(&[&[&[1, 2], &[1]], &[&[1, 2, 3], &[1, 2]]]), "identical");
    }

    #[test]
    fn a_difference_is_found_while_other_blocks_are_written() {
        let observations: [Observation; 4] =
            [&[&[1, 5], &[2, 4]], &[&[1, 6], &[2, 5]], &[&[1, 7], &[2, 7]], &[&[1, 9], &[2, 8]]];

        assert_eq!(verdict_after(&observations), "[1, 2]");
    }

    #[test]
    fn a_block_that_keeps_changing_is_neither_identical_nor_different() {
        let observations: [Observation; 5] =
            [&[&[2], &[1]], &[&[2], &[1]], &[&[2], &[1]], &[&[3], &[2]], &[&[3], &[2]]];

        assert_eq!(verdict_after(&observations), "open");
    }

    #[test]
    fn a_silent_replica_is_never_identical() {
        let observation: Observation = &[&[1], &[1], &[]];

        assert_eq!(verdict_after(&[observation; 3]), "silent");
        assert_eq!(verdict_after(&[observation, &[&[1], &[1], &[2]]]), "open");
    }

    #[test]
    fn a_silent_replica_does_not_hide_a_difference_between_the_others() {
        let observation: Observation = &[&[1], &[], &[2]];

        assert_eq!(verdict_after(&[observation; 4]), "[1, 0, 2]");
    }
}

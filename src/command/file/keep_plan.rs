//! Decides which replicas `file repair --keep` sets aside. The main type is [`KeepPlan`].

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use super::compare::Difference;
use super::differences::DifferenceReport;
use crate::error::{Error, Result};
use crate::files::path;

/// The fate of the replicas of one chunk. Those that are identical to the kept one stay.
#[derive(Debug, PartialEq, Eq)]
pub struct ChunkChoice {
    pub kept: SocketAddrV4,
    pub discarded: Vec<SocketAddrV4>,
}

/// Why no replica of a chunk can be chosen.
#[derive(Debug, PartialEq, Eq)]
enum Obstacle {
    NoReplicaOnNamedNodes,
    UnknownContents,
    ErasureParts,
    FileNotFound(String),
}

impl ChunkChoice {
    /// Keeps the replica on the first chunkserver in `keep` that has one.
    fn new(
        difference: &Difference,
        keep: &[String],
        name_of: impl Fn(SocketAddrV4) -> String,
    ) -> std::result::Result<Self, Obstacle> {
        if difference.has_erasure_parts {
            return Err(Obstacle::ErasureParts);
        }
        if difference.replicas.values().any(|contents| contents.is_err()) {
            return Err(Obstacle::UnknownContents);
        }

        let servers = || difference.replicas.keys().copied();
        let kept = keep
            .iter()
            .find_map(|name| servers().find(|server| name_of(*server) == *name))
            .ok_or(Obstacle::NoReplicaOnNamedNodes)?;
        let differs =
            |server: &SocketAddrV4| difference.replicas[server] != difference.replicas[&kept];
        Ok(Self { kept, discarded: servers().filter(differs).collect() })
    }
}

/// The choice for each chunk whose replicas differ.
pub struct KeepPlan<'a> {
    pub report: DifferenceReport<'a>,
    pub choices: BTreeMap<u64, ChunkChoice>,
}

impl<'a> KeepPlan<'a> {
    /// Chooses a replica of every differing chunk. Refuses if that is impossible for one of them.
    ///
    /// A chunk keeps its `earlier` choice. The master may since have copied a discarded replica to a
    /// chunkserver that comes first in `keep`.
    pub fn new(
        report: DifferenceReport<'a>,
        keep: &[String],
        earlier: &BTreeMap<u64, SocketAddrV4>,
    ) -> Result<Self> {
        let mut choices = BTreeMap::new();
        for file in &report.comparison.files {
            for (index, &chunk) in &file.chunks {
                let Some(difference) = report.comparison.difference_of(chunk) else { continue };
                let earlier_choice = earlier.get(&chunk).map(|kept| [report.server_name(*kept)]);
                let keep = earlier_choice.as_ref().map_or(keep, |name| name);

                let choice = choose(&report, chunk, difference, keep).map_err(|obstacle| {
                    let path = path::display_path(&file.target.path);
                    refusal(&format!("{path}: chunk {index}"), &obstacle, &report, difference)
                })?;
                choices.insert(chunk, choice);
            }
        }
        Ok(Self { report, choices })
    }

    /// Returns the chunks of which each chunkserver has a replica to set aside.
    pub fn discarded_by_chunkserver(&self) -> BTreeMap<SocketAddrV4, Vec<u64>> {
        let mut by_server: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (chunk, choice) in &self.choices {
            for server in &choice.discarded {
                by_server.entry(*server).or_default().push(*chunk);
            }
        }
        by_server
    }

    pub fn is_discarded(&self, chunk: u64, server: SocketAddrV4) -> bool {
        self.choices.get(&chunk).is_some_and(|choice| choice.discarded.contains(&server))
    }
}

/// Makes the choice for one chunk, and checks that the files of its replicas are known.
fn choose(
    report: &DifferenceReport,
    chunk: u64,
    difference: &Difference,
    keep: &[String],
) -> std::result::Result<ChunkChoice, Obstacle> {
    let choice = ChunkChoice::new(difference, keep, |server| report.server_name(server))?;

    let mut servers = difference.replicas.keys();
    match servers.find(|server| report.stored_replica(chunk, **server).is_none()) {
        Some(server) => Err(Obstacle::FileNotFound(report.server_name(*server))),
        None => Ok(choice),
    }
}

fn refusal(
    subject: &str,
    obstacle: &Obstacle,
    report: &DifferenceReport,
    difference: &Difference,
) -> Error {
    match obstacle {
        Obstacle::NoReplicaOnNamedNodes => {
            let names = difference.replicas.keys().map(|server| report.server_name(*server));
            let names = Vec::from_iter(names).join(", ");
            Error::refused(format!("{subject} has replicas only on {names}"))
                .hint("name one of them in a further --keep")
        }
        Obstacle::UnknownContents => {
            let reasons = difference.replicas.values().filter_map(|r| r.as_ref().err().cloned());
            let reasons = Vec::from_iter(reasons).join("; ");
            Error::refused(format!("{subject} has a replica that cannot be compared: {reasons}"))
                .hint("check `mfsctl status`, and run the same command again")
        }
        Obstacle::ErasureParts => Error::refused(format!(
            "{subject} also has erasure-coded parts, which may come from any of its replicas"
        ))
        .hint("give the file a goal without erasure coding, and wait until the parts are gone"),
        Obstacle::FileNotFound(server) => {
            Error::refused(format!("{subject} is not on the disks of {server} in the inventory"))
                .hint("add the missing disk to the inventory, or run the same command again")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::compare::Contents;
    use super::*;

    fn server(number: u16) -> SocketAddrV4 {
        SocketAddrV4::new(Ipv4Addr::LOCALHOST, number)
    }

    /// Returns a chunk whose replicas on `n0`, `n1` and so on have these variants. 0 is unknown.
    fn difference(variants: &[usize]) -> Difference {
        let replica = |(number, &variant): (u16, &usize)| {
            let contents = Contents { variant, length: 0 };
            (server(number), if variant == 0 { Err(String::new()) } else { Ok(contents) })
        };
        let replicas = (0..).zip(variants).map(replica).collect();
        Difference { version: 1, has_erasure_parts: false, replicas }
    }

    fn choose(
        difference: &Difference,
        keep: &[&str],
    ) -> std::result::Result<ChunkChoice, Obstacle> {
        let keep = Vec::from_iter(keep.iter().map(|name| (*name).to_owned()));
        ChunkChoice::new(difference, &keep, |server| format!("n{}", server.port()))
    }

    #[test]
    fn the_first_named_node_with_a_replica_decides_and_its_twins_stay() {
        let choice = choose(&difference(&[1, 2, 1, 3]), &["n7", "n2", "n1"]);

        let discarded = vec![server(1), server(3)];
        assert_eq!(choice, Ok(ChunkChoice { kept: server(2), discarded }));
    }

    #[test]
    fn no_choice_is_made_if_other_contents_could_remain() {
        let with_parts = Difference { has_erasure_parts: true, ..difference(&[1, 2]) };

        assert_eq!(choose(&with_parts, &["n0"]), Err(Obstacle::ErasureParts));
        assert_eq!(choose(&difference(&[1, 2, 0]), &["n0"]), Err(Obstacle::UnknownContents));
        assert_eq!(choose(&difference(&[1, 2]), &["n2"]), Err(Obstacle::NoReplicaOnNamedNodes));
    }
}

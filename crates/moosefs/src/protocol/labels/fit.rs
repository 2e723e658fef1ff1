//! Computes how many copies of a chunk can be placed on given chunkservers. The entry point is
//! [`ChunkPlacement::fit`].
//!
//! The algorithm follows mfsmaster's own (mfsmaster/chunks.c of 3.0.117 and 4.59.2:
//! `do_advanced_match`, `chunk_creation_servers`, `chunk_check_forcekeep_condidiotns_for_ec`).

use std::collections::BTreeMap;

use serde::Serialize;

use super::{ChunkPlacement, DISTINCT_BY_ADDRESS, DISTINCT_BY_RACK, ErasureCode, LabelExpression};
use crate::protocol::ChunkserverInfo;

/// What a master does when chunkservers with the labels of a class are unavailable
/// (`LABELS_MODE_…`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LabelMode {
    /// It uses any other chunkservers, even while the matching ones are only busy.
    Loose,
    /// It uses any other chunkservers while the matching ones are full or disconnected.
    Standard,
    /// It makes no copy elsewhere.
    Strict,
}

impl LabelMode {
    /// Decodes a label mode. Returns `None` for any other value, which means that the mode of the
    /// class applies.
    pub(in crate::protocol) fn from_wire(byte: u8) -> Option<Self> {
        [Self::Loose, Self::Standard, Self::Strict].get(usize::from(byte)).copied()
    }
}

/// How many copies of a chunk can be placed. Erasure coding is counted as the equivalent number of
/// copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct PlacementFit {
    /// The copies that the placement requires.
    #[serde(rename = "wanted")]
    pub required: u8,
    /// The copies that can be placed on chunkservers with matching labels.
    #[serde(rename = "fitting")]
    pub matching: u8,
    /// The copies that the master creates, on any chunkservers.
    #[serde(rename = "made")]
    pub placed: u8,
}

impl PlacementFit {
    /// Returns whether fewer copies match the labels, or fewer are placed, than in `before`.
    pub fn is_worse_than(self, before: Self) -> bool {
        self.matching < before.matching || self.placed < before.placed
    }
}

impl ChunkPlacement {
    /// Computes how many copies can be placed on those of `servers` that currently accept copies,
    /// using each chunkserver once.
    pub fn fit(&self, mode: LabelMode, servers: &[ChunkserverInfo]) -> PlacementFit {
        let servers: Vec<&ChunkserverInfo> =
            servers.iter().filter(|s| s.accepts_copies()).collect();
        let required = self.copies();
        if let Some(code) = self.erasure_code {
            let made = if self.can_erasure_code(code, mode, &servers) { required } else { 0 };
            return PlacementFit { required, matching: made, placed: made };
        }
        let cap = |count: usize| u8::try_from(count).unwrap_or(u8::MAX).min(required);
        let fitting = cap(self.assign_copies(&servers).iter().flatten().count());
        PlacementFit {
            required,
            matching: fitting,
            placed: if mode == LabelMode::Strict { fitting } else { cap(servers.len()) },
        }
    }

    /// Returns the label expressions of the copies for which `servers` has no matching chunkserver.
    /// Full and disconnected chunkservers count as available.
    pub fn unsatisfied_labels(&self, servers: &[ChunkserverInfo]) -> Vec<String> {
        let servers: Vec<&ChunkserverInfo> = servers.iter().collect();
        let unassigned = self
            .expressions
            .iter()
            .zip(self.assign_copies(&servers))
            .filter(|(place, at)| at.is_none() && **place != LabelExpression::Any);
        let mut lacking: Vec<String> = unassigned.map(|(place, _)| place.to_string()).collect();
        lacking.dedup();
        lacking
    }

    /// Returns whether there are enough chunkservers for mfsmaster to convert full copies into
    /// erasure-coded parts. It requires room for the parity twice.
    fn can_erasure_code(
        &self,
        code: ErasureCode,
        mode: LabelMode,
        servers: &[&ChunkserverInfo],
    ) -> bool {
        let data = usize::from(code.data);
        let parity = usize::from(code.parity);
        let count_matching =
            |place: &LabelExpression| servers.iter().filter(|s| place.matches(&s.labels)).count();
        match self.expressions.as_slice() {
            [one] if mode != LabelMode::Loose => count_matching(one) >= data + 2 * parity,
            [first, second] if mode != LabelMode::Loose => {
                servers.len() >= data + 2 * parity
                    && count_matching(first) >= data + parity
                    && count_matching(second) >= 2 * parity
            }
            _ => servers.len() >= data + 2 * parity,
        }
    }

    /// Assigns as many copies as possible to failure domains, at most one to each. Returns the
    /// domain's index for each copy, or `None` for a copy that is left over.
    fn assign_copies(&self, servers: &[&ChunkserverInfo]) -> Vec<Option<usize>> {
        let mut groups: BTreeMap<(u32, usize), Vec<&str>> = BTreeMap::new();
        for (at, server) in servers.iter().enumerate() {
            groups.entry(self.failure_domain(server, at)).or_default().push(&server.labels);
        }
        let groups: Vec<Vec<&str>> = groups.into_values().collect();
        let mut assignments = vec![None; groups.len()];
        // Copies without label constraints take the domains that the others leave.
        let (any, labelled): (Vec<usize>, Vec<usize>) = (0..self.expressions.len())
            .partition(|copy| self.expressions[*copy] == LabelExpression::Any);
        for copy in labelled.into_iter().chain(any) {
            self.try_assign_copy(copy, &groups, &mut assignments, &mut vec![false; groups.len()]);
        }
        (0..self.expressions.len())
            .map(|copy| assignments.iter().position(|by| *by == Some(copy)))
            .collect()
    }

    /// Returns the key of the chunkserver's failure domain, which no two copies may share: its
    /// address, its labels that must differ, or just its `index`.
    ///
    /// Only the master knows the racks. Without `mfstopology.cfg`, each chunkserver counts as a
    /// rack of its own.
    fn failure_domain(&self, server: &ChunkserverInfo, index: usize) -> (u32, usize) {
        let alike = match self.distinct_mask {
            apart if apart & DISTINCT_BY_ADDRESS != 0 => server.address.to_bits(),
            apart if apart & DISTINCT_BY_RACK != 0 => 0,
            apart => {
                server.labels.bytes().fold(0, |bits, label| bits | 1 << (label - b'A')) & apart
            }
        };
        if alike == 0 { (0, index) } else { (alike, 0) }
    }

    /// Tries to assign `copy` to one of the failure domains in `groups`, moving other copies if
    /// that helps (an augmenting path in bipartite matching). Returns whether it succeeded.
    fn try_assign_copy(
        &self,
        copy: usize,
        groups: &[Vec<&str>],
        assignments: &mut [Option<usize>],
        visited: &mut [bool],
    ) -> bool {
        for at in 0..groups.len() {
            if visited[at]
                || !groups[at].iter().any(|labels| self.expressions[copy].matches(labels))
            {
                continue;
            }
            visited[at] = true;
            if assignments[at]
                .is_none_or(|other| self.try_assign_copy(other, groups, assignments, visited))
            {
                assignments[at] = Some(copy);
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::protocol::{ChunkserverLoad, DiskRemovalState, MaintenanceMode};

    /// Builds one chunkserver for each space-separated set of labels. `-` marks it as disconnected,
    /// `=` as full, and `@` gives it the address of the previous one.
    fn chunkservers_with_labels(labels: &str) -> Vec<ChunkserverInfo> {
        let mut last = 0;
        let one = |(at, word): (usize, &str)| {
            last = if word.contains('@') { last } else { u8::try_from(at).unwrap() + 1 };
            let address = Ipv4Addr::new(10, 0, 0, last);
            ChunkserverInfo {
                address,
                registered_address: address,
                port: 9422,
                id: 1,
                labels: word.replace(['-', '=', '@', '.'], ""),
                version: None,
                connected: !word.contains('-'),
                used: if word.contains('=') { 1000 } else { 0 },
                total: 1000,
                chunks: 0,
                removal_used: 0,
                removal_total: 0,
                removal_chunks: 0,
                removal: DiskRemovalState::None,
                errors: 0,
                queue: 0,
                load: ChunkserverLoad::Normal,
                maintenance: MaintenanceMode::Off,
            }
        };
        labels.split(' ').enumerate().map(one).collect()
    }

    /// The expected values follow the sources of mfsmaster 4.59.2.
    #[test]
    fn copies_are_placed_as_mfsmaster_places_them() {
        use LabelMode::{Loose, Standard, Strict};
        for (places, mode, there, fit) in [
            ("2", Standard, ". . .", (2, 2, 2)),
            ("3", Standard, ". .", (3, 2, 2)),
            ("3", Strict, ". . -", (3, 2, 2)),
            ("2", Standard, ". =", (2, 1, 1)),
            // Other chunkservers take the copies that match no label, except in strict mode.
            ("A,B", Standard, "A A", (2, 1, 2)),
            ("A,B", Loose, "A A", (2, 1, 2)),
            ("A,B", Strict, "A A", (2, 1, 1)),
            ("X,Y", Strict, "A B", (2, 0, 0)),
            ("X,Y", Standard, "A B", (2, 0, 2)),
            ("S,S", Strict, "S S- H", (2, 1, 1)),
            // A chunkserver with both labels is used once, and the first copy moves to make room
            // for the second.
            ("A,B", Strict, "AB", (2, 1, 1)),
            ("A,B", Strict, "AB A", (2, 2, 2)),
            ("A,A+B,B", Strict, "AB A B", (3, 3, 3)),
            ("*,S", Strict, "S H", (2, 2, 2)),
            ("A,!A", Strict, "A A", (2, 1, 1)),
            ("A,!A", Strict, "A A .", (2, 2, 2)),
            ("B[X+Y],B", Strict, "BX B", (2, 2, 2)),
            // A run of letters needs one chunkserver with all of these labels.
            ("SSD", Standard, "S S D", (1, 0, 1)),
            ("SSD", Strict, "DS", (1, 1, 1)),
            // Copies that must lie apart.
            ("2/[IP]", Strict, ". @.", (2, 1, 1)),
            ("2/[IP]", Standard, ". @.", (2, 1, 2)),
            ("2/AB", Strict, "A A", (2, 1, 1)),
            ("2/AB", Strict, "A B", (2, 2, 2)),
            ("2/AB", Strict, "C C", (2, 2, 2)),
            ("2/[RACK]", Strict, ". .", (2, 2, 2)),
            // Full copies are converted to parts if there is room for the parity twice.
            ("EC4+1", Standard, ". . . . . .", (2, 2, 2)),
            ("EC4+1", Standard, ". . . . .", (2, 0, 0)),
            ("EC4+1,A", Standard, "A A A A A .", (2, 0, 0)),
            ("EC4+1,A", Loose, "A A A A A .", (2, 2, 2)),
            ("EC4+1,A,B", Strict, "A A A A AB B", (2, 2, 2)),
            ("EC4+1,A,B", Strict, "A A A A AB .", (2, 0, 0)),
        ] {
            let found =
                ChunkPlacement::parse(places).unwrap().fit(mode, &chunkservers_with_labels(there));
            assert_eq!(
                (found.required, found.matching, found.placed),
                fit,
                "{places} {mode:?} on {there}"
            );
        }
    }

    #[test]
    fn unsatisfied_labels_are_listed() {
        let lacking = |places: &str, there: &str| {
            ChunkPlacement::parse(places)
                .unwrap()
                .unsatisfied_labels(&chunkservers_with_labels(there))
                .join(" ")
        };
        for (places, there, labels) in [
            ("2S,2H", "S S H", "H"),
            ("SH", "S H", "SH"),
            ("2,![S+H]", "S S HX", "![S+H]"),
            ("S,*", "S- =", ""),
            ("2X", "A B", "X"),
        ] {
            assert_eq!(lacking(places, there), labels, "{places} on {there}");
        }
    }

    #[test]
    fn runs_of_letters_are_recognized_as_label_words() {
        let word = |places: &str| {
            ChunkPlacement::parse(places)
                .unwrap()
                .find_label_word()
                .map(|word| (word.text, word.labels.concat(), word.has_repeated_letter))
        };
        assert_eq!(word("SSD"), Some(("SSD".into(), "SD".into(), true)));
        assert_eq!(word("2,HD"), Some(("HD".into(), "HD".into(), false)));
        assert_eq!(
            [word("S,S,D"), word("S+D"), word("B[X+Y]"), word("2")],
            [None, None, None, None]
        );
    }
}

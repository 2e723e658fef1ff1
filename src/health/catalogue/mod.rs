//! The catalogue of all findings: for each a stable id, its severity, what it is, why it matters and how to repair it. Start with
//! [`FindingDefinition`].
//!
//! A rule can only report what is defined here, because the `Findings` collector takes a definition instead of an id. `docs/findings.md` is
//! generated from the catalogue.

pub mod moosefs;
pub mod node;
pub mod pair;
pub mod slow;
pub mod takeover;

use serde::Serialize;

use super::Severity;

/// The catalogue's description of one kind of finding.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct FindingDefinition {
    /// Stable name, `[a-z0-9-]+`.
    pub id: &'static str,
    /// The default severity. A rule may lower it for a single finding if the circumstances are less serious.
    pub severity: Severity,
    /// What is wrong, in a line.
    pub title: &'static str,
    /// The consequences of the problem.
    pub why: &'static str,
    /// How it is repaired. `NODE` is the node that a finding is about.
    pub fix: &'static str,
}

impl FindingDefinition {
    /// Returns the repair advice with `NODE` replaced by `node`, in the style of all findings: lowercase clauses that are joined by
    /// semicolons.
    pub fn fix_for_node(&self, node: &str) -> String {
        let to_clause = |sentence: &str| match sentence.as_bytes() {
            [first, second, ..] if first.is_ascii_uppercase() && !second.is_ascii_uppercase() => {
                format!("{}{}", char::from(first.to_ascii_lowercase()), &sentence[1..])
            }
            _ => sentence.to_owned(),
        };
        self.fix.trim_end_matches('.').split(". ").map(to_clause).collect::<Vec<_>>().join("; ").replace("NODE", node)
    }
}

/// Defines a constant for each finding of one topic, and the list `ALL` of these constants.
macro_rules! entries {
    ($($name:ident: $severity:ident $id:literal, $title:literal, $why:literal, $fix:literal;)*) => {
        $(
            #[doc = concat!("`", $id, "`: ", $title, ".")]
            pub const $name: $crate::health::catalogue::FindingDefinition = $crate::health::catalogue::FindingDefinition {
                id: $id,
                severity: $crate::health::Severity::$severity,
                title: $title,
                why: $why,
                fix: $fix,
            };
        )*
        /// All of this file.
        pub const ALL: &[&$crate::health::catalogue::FindingDefinition] = &[$(&$name),*];
    };
}
pub(crate) use entries;

/// The heading of a topic and its finding definitions.
pub type FindingGroup = (&'static str, &'static [&'static FindingDefinition]);

/// All finding definitions, grouped by topic.
pub const GROUPS: &[FindingGroup] = &[
    ("The pair of masters", pair::ALL),
    ("The takeover", takeover::ALL),
    ("MooseFS", moosefs::ALL),
    ("Single nodes and the network", node::ALL),
    ("What makes it slow", slow::ALL),
];

/// Returns every finding definition, in the order of the catalogue.
pub fn all_definitions() -> impl Iterator<Item = &'static FindingDefinition> {
    GROUPS.iter().flat_map(|(_, entries)| entries.iter().copied())
}

/// Returns the finding definition with this id, if there is one.
pub fn find_definition(id: &str) -> Option<&'static FindingDefinition> {
    all_definitions().find(|e| e.id == id)
}

/// Suggests up to eight known ids for a mistyped one: those that share a word of three or more letters with it.
pub fn similar_ids(id: &str) -> Vec<&'static str> {
    let words: Vec<&str> = id.split('-').filter(|w| w.len() > 2).collect();
    all_definitions().map(|e| e.id).filter(|known| words.iter().any(|w| known.split('-').any(|k| k == *w))).take(8).collect()
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;

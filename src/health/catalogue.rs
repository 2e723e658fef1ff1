//! The catalogue of all findings: for each a stable id, its severity, what it is, why it matters
//! and how to repair it. Start with [`FindingDefinition`].
//!
//! A rule can only report what is defined here, because the `Findings` collector takes a definition
//! instead of an id. `docs/findings.md` is generated from the catalogue.

pub mod ha_agent;
pub mod moosefs;
pub mod node;
pub mod pair;
pub mod scheduler;
pub mod slow;

use serde::Serialize;

use super::Severity;

/// The catalogue's description of one kind of finding.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct FindingDefinition {
    /// Stable name, `[a-z0-9-]+`.
    pub id: &'static str,
    /// The default severity. A rule may lower it for a single finding if the circumstances are less
    /// serious.
    pub severity: Severity,
    /// What is wrong, in a line.
    pub title: &'static str,
    /// The consequences of the problem.
    pub why: &'static str,
    /// How it is repaired. `NODE` is the node that a finding is about.
    pub fix: &'static str,
}

impl FindingDefinition {
    /// Returns the repair advice with `NODE` replaced by `node`, in the style of all findings:
    /// lowercase clauses that are joined by semicolons.
    pub fn fix_for_node(&self, node: &str) -> String {
        let to_clause = |sentence: &str| match sentence.as_bytes() {
            [first, second, ..] if first.is_ascii_uppercase() && !second.is_ascii_uppercase() => {
                format!("{}{}", char::from(first.to_ascii_lowercase()), &sentence[1..])
            }
            _ => sentence.to_owned(),
        };
        self.fix
            .trim_end_matches('.')
            .split(". ")
            .map(to_clause)
            .collect::<Vec<_>>()
            .join("; ")
            .replace("NODE", node)
    }
}

/// Defines a constant for each finding of one topic, and the list `ALL` of these constants.
macro_rules! entries {
    ($($name:ident: $severity:ident $id:literal, $title:literal, $why:literal, $fix:literal;)*) => {
        $(
            #[doc = concat!("`", $id, "`: ", $title, ".")]
            pub const $name: $crate::health::catalogue::FindingDefinition =
                $crate::health::catalogue::FindingDefinition {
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
    ("The master pair", pair::ALL),
    ("Automatic failover", ha_agent::ALL),
    ("MooseFS", moosefs::ALL),
    ("Scheduled jobs", scheduler::ALL),
    ("Single nodes and the network", node::ALL),
    ("Performance", slow::ALL),
];

/// Returns every finding definition, in the order of the catalogue.
pub fn all_definitions() -> impl Iterator<Item = &'static FindingDefinition> {
    GROUPS.iter().flat_map(|(_, entries)| entries.iter().copied())
}

/// Returns the finding definition with this id, if there is one.
pub fn find_definition(id: &str) -> Option<&'static FindingDefinition> {
    all_definitions().find(|e| e.id == id)
}

/// Suggests up to eight known ids for a mistyped one: those that share a word of three or more
/// letters with it.
pub fn similar_ids(id: &str) -> Vec<&'static str> {
    let words: Vec<&str> = id.split('-').filter(|w| w.len() > 2).collect();
    all_definitions()
        .map(|e| e.id)
        .filter(|known| words.iter().any(|w| known.split('-').any(|k| k == *w)))
        .take(8)
        .collect()
}

#[cfg(test)]
mod tests {
    //! Tests that the catalogue is well-formed, that the rules use all of it, and that
    //! `docs/findings.md` matches it.

    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;
    use crate::inventory::layout::moosefs::{VOLUME_REPLACED_DIR, VOLUME_STATE_DIR};

    /// Appends the source code under `dir` to `text`, without the catalogue and the tests.
    fn append_rule_source(dir: &Path, text: &mut String) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if ["catalogue", "catalogue.rs", "testing.rs"].contains(&name) {
                continue;
            }
            if path.is_dir() {
                append_rule_source(&path, text);
            } else {
                let content = std::fs::read_to_string(&path).unwrap();
                text.push_str(content.split("#[cfg(test)]").next().unwrap());
            }
        }
    }

    #[test]
    fn ids_are_unique_and_definitions_are_well_formed() {
        let mut ids = BTreeSet::new();
        for entry in all_definitions() {
            assert!(ids.insert(entry.id), "{} stands twice", entry.id);
            assert!(entry.id.chars().all(|c| c.is_ascii_lowercase() || c == '-'), "{}", entry.id);
            assert!(entry.severity > Severity::Ok, "{}", entry.id);
            assert!(
                !entry.title.ends_with('.') && entry.why.ends_with('.') && entry.fix.ends_with('.'),
                "{}",
                entry.id
            );
            assert_eq!(find_definition(entry.id), Some(entry));
        }

        assert!(find_definition("no-such-finding").is_none());
        assert!(
            similar_ids("stale-metdata").contains(&"stale-metadata"),
            "{:?}",
            similar_ids("stale-metdata")
        );
    }

    #[test]
    fn fix_for_node_leaves_commands_unchanged() {
        let commands =
            |text: &str| text.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
        for entry in all_definitions() {
            let fix = entry.fix_for_node("m1");
            assert_eq!(commands(&fix), commands(&entry.fix.replace("NODE", "m1")), "{}", entry.id);
            assert!(!fix.contains("mooseFS") && !fix.ends_with('.'), "{}: {fix}", entry.id);
        }
    }

    /// After a restore, the replaced directory is the largest item on the volume that can be
    /// deleted.
    #[test]
    fn full_volume_advice_names_directories_left_by_mfsctl() {
        for entry in [ha_agent::VOLUME_LOW, ha_agent::VOLUME_FULL] {
            assert!(
                [VOLUME_REPLACED_DIR, VOLUME_STATE_DIR].iter().all(|dir| entry.fix.contains(dir)),
                "{}",
                entry.id
            );
        }
    }

    /// The types guarantee that every finding has a definition. This test checks the converse, and
    /// that no rule creates a definition of its own.
    #[test]
    fn rules_use_every_definition_and_define_none() {
        let mut text = std::fs::read_to_string("src/health.rs")
            .unwrap()
            .split("#[cfg(test)]")
            .next()
            .unwrap()
            .to_owned();
        append_rule_source(Path::new("src/health"), &mut text);

        let used: BTreeSet<&str> = text
            .match_indices("::")
            .filter_map(|(at, _)| leading_constant_name(&text[at + 2..]))
            .collect();
        let mut named = 0;
        for (file, entries) in [
            ("pair", pair::ALL),
            ("ha_agent", ha_agent::ALL),
            ("moosefs", moosefs::ALL),
            ("node", node::ALL),
            ("scheduler", scheduler::ALL),
            ("slow", slow::ALL),
        ] {
            let source =
                std::fs::read_to_string(format!("src/health/catalogue/{file}.rs")).unwrap();
            let names: Vec<&str> = source
                .lines()
                .filter_map(|l| leading_constant_name(l.strip_prefix("    ")?))
                .filter(|n| source.contains(&format!("    {n}: ")))
                .collect();
            assert_eq!(names.len(), entries.len(), "{file}");
            for name in names {
                named += 1;
                assert!(used.contains(name), "no rule tells {name} of catalogue/{file}.rs");
            }
        }

        assert_eq!(named, all_definitions().count());
        assert_eq!(
            text.matches("FindingDefinition {").count(),
            0,
            "an entry outside the catalogue"
        );
        assert_eq!(text.matches("id: Some(").count(), 1, "only `Findings` creates findings");
    }

    /// Returns the name of the constant at the start of `text`, if there is one.
    fn leading_constant_name(text: &str) -> Option<&str> {
        let end = text.find(|c: char| !(c.is_ascii_uppercase() || c == '_')).unwrap_or(text.len());
        (end > 2).then(|| &text[..end])
    }

    /// Renders the catalogue as it appears in `docs/findings.md`.
    fn render_catalogue_markdown() -> String {
        let mut out = String::new();
        for (title, entries) in GROUPS {
            out += &format!("## {title}\n\n");
            for entry in *entries {
                out += &format!(
                    "### {}\n\n**{}**: {}.\n{}\n\n*Fix:* {}\n\n",
                    entry.id,
                    entry.severity.as_str(),
                    entry.title,
                    entry.why,
                    entry.fix
                );
            }
        }
        out.trim_end().to_owned() + "\n"
    }

    #[test]
    fn the_documentation_has_the_catalogue_as_it_is() {
        let page = std::fs::read_to_string("docs/findings.md").unwrap();
        let (head, rest) = page.split_once("<!-- catalogue -->\n").unwrap();
        let (written, tail) = rest.split_once("<!-- end -->").unwrap();
        let now = format!("\n{}\n", render_catalogue_markdown());
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(
                "docs/findings.md",
                format!("{head}<!-- catalogue -->\n{now}<!-- end -->{tail}"),
            )
            .unwrap();
            return;
        }

        assert!(
            written == now,
            "docs/findings.md is not current: run this test with UPDATE_DOCS=1"
        );
    }
}

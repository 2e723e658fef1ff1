//! Guesses roles from the names of Ansible groups and from the cells of a table. The entry points
//! are [`roles_in_cell`] and [`roles_by_group`].

use std::collections::{BTreeMap, BTreeSet};

use crate::inventory::model::NodeRole;

const ROLE_WORDS: [(&str, NodeRole); 7] = [
    ("metalog", NodeRole::Metalogger),
    ("chunk", NodeRole::Chunkserver),
    ("client", NodeRole::Client),
    ("master", NodeRole::Master),
    ("standby", NodeRole::Master),
    ("shadow", NodeRole::Master),
    ("follower", NodeRole::Master),
];
/// The words that do not point to another product.
const NEUTRAL_WORDS: [&str; 11] = [
    "server",
    "node",
    "host",
    "primary",
    "secondary",
    "backup",
    "active",
    "fuse",
    "storage",
    "metadata",
    "and",
];

/// A name such as `mfs_masters` or `puppet_master`, taken apart.
struct RoleName {
    words: Vec<(&'static str, NodeRole)>,
    /// The remaining letters, such as `mfs` or `puppet`.
    qualifier: String,
}

impl RoleName {
    fn parse(name: &str) -> Self {
        let letters = name
            .to_lowercase()
            .replace("logger", "log")
            .replace(|c: char| !c.is_ascii_alphabetic(), "");
        let words: Vec<_> =
            ROLE_WORDS.into_iter().filter(|(word, _)| letters.contains(word)).collect();
        let rest = words
            .iter()
            .map(|(word, _)| *word)
            .chain(NEUTRAL_WORDS)
            .fold(letters, |rest, word| rest.replace(word, " "));
        Self { words, qualifier: rest.split(' ').filter(|part| *part != "s").collect() }
    }

    fn roles(&self) -> BTreeSet<NodeRole> {
        self.words.iter().map(|(_, role)| *role).collect()
    }

    /// Returns whether the name mentions MooseFS, or a role that no other product has.
    fn is_moosefs_term(&self) -> bool {
        ["mfs", "moose"].iter().any(|word| self.qualifier.contains(word))
            || self
                .words
                .iter()
                .any(|(_, role)| matches!(role, NodeRole::Chunkserver | NodeRole::Metalogger))
    }
}

/// Returns the roles that one entry of a table's cell names, or none if it belongs to another
/// product.
pub(super) fn roles_in_cell(entry: &str) -> BTreeSet<NodeRole> {
    let name = RoleName::parse(entry);
    if name.qualifier.is_empty() || name.is_moosefs_term() { name.roles() } else { BTreeSet::new() }
}

/// Returns each group whose name has the word for a role, with its roles. It has none if it seems
/// to belong to another product.
///
/// `masters` counts unless there is also `mfs_masters`. `zurich_masters` counts only beside a group
/// such as `zurich_chunkservers`.
pub(super) fn roles_by_group(groups: BTreeSet<&String>) -> BTreeMap<String, BTreeSet<NodeRole>> {
    let names: Vec<_> = groups
        .into_iter()
        .map(|group| (group, RoleName::parse(group)))
        .filter(|(_, name)| !name.words.is_empty())
        .collect();
    let certain = names.iter().map(|(_, name)| name).filter(|name| name.is_moosefs_term());
    let (words, qualifiers): (BTreeSet<_>, BTreeSet<_>) =
        certain.map(|name| (&name.words, &name.qualifier)).unzip();
    let counts = |name: &RoleName| {
        name.is_moosefs_term()
            || if name.qualifier.is_empty() {
                !words.contains(&name.words)
            } else {
                qualifiers.contains(&name.qualifier)
            }
    };

    names
        .iter()
        .map(|(group, name)| {
            ((*group).clone(), if counts(name) { name.roles() } else { BTreeSet::new() })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_of_other_products_get_no_role() {
        for (groups, rejected) in [
            ("master backup_master fuse_clients chunk_servers", ""),
            ("mfs_master standby masters", "masters"),
            ("puppet_master ldap_clients chunkservers", "ldap_clients puppet_master"),
            ("zurich_masters zurich_chunkservers db_standby", "db_standby"),
        ] {
            let groups: Vec<String> = groups.split(' ').map(str::to_owned).collect();
            let without_role = roles_by_group(groups.iter().collect())
                .into_iter()
                .filter(|(_, roles)| roles.is_empty());
            assert_eq!(
                without_role.map(|(group, _)| group).collect::<Vec<_>>().join(" "),
                rejected
            );
        }

        assert_eq!(
            ["Puppet master", "Master Server", "master&chunkserver"]
                .map(|cell| roles_in_cell(cell).len()),
            [0, 1, 2]
        );
    }
}

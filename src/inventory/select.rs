//! Evaluates the node selectors of `--limit`. The entry point is [`select_nodes`].
//!
//! A selector such as `node1,chunkservers,!node5,client*` lists node names, roles in the plural or
//! singular, groups, `all`, and globs with `*` and `?`. A leading `!` excludes nodes. A selector
//! that only excludes starts from all nodes.

use std::collections::HashSet;

use remote::ssh::matches_wildcard;

use super::model::{Cluster, Node, NodeRole};
use super::rule::InputProblem;
use super::suggest::{closest_match, format_word_list};

/// The plural names with which a selector refers to all nodes of a role.
pub const ROLE_SELECTORS: [(&str, NodeRole); 4] = [
    ("masters", NodeRole::Master),
    ("metaloggers", NodeRole::Metalogger),
    ("chunkservers", NodeRole::Chunkserver),
    ("clients", NodeRole::Client),
];

/// Returns the nodes that a selector matches, in inventory order. Fails if a term matches nothing
/// or if no node remains.
pub fn select_nodes<'c>(
    cluster: &'c Cluster,
    expression: &str,
) -> Result<Vec<&'c Node>, InputProblem> {
    let terms: Vec<&str> = expression.split(',').map(str::trim).filter(|w| !w.is_empty()).collect();
    let only_excludes = !terms.is_empty() && terms.iter().all(|w| w.starts_with('!'));
    let mut selected: Vec<bool> = vec![only_excludes; cluster.nodes.len()];
    for adds in [true, false] {
        for term in terms.iter().filter(|w| w.starts_with('!') != adds) {
            let name = term.strip_prefix('!').unwrap_or(term).trim();
            // A node takes precedence over a role of the same name, because one of the masters is
            // often called `master`. An exclusion applies to both.
            let is_node = adds && name != "all" && cluster.node(name).is_some();
            let hit =
                |node: &Node| node.name == name || (!is_node && matches_role_or_glob(node, name));
            let mut hits: Vec<bool> = cluster.nodes.iter().map(hit).collect();

            // A node or a role takes precedence over a group of the same name.
            if let Some(group) = cluster.groups.get(name).filter(|_| !hits.contains(&true)) {
                let members: HashSet<&String> = group.iter().collect();
                hits = cluster.nodes.iter().map(|node| members.contains(&node.name)).collect();
            }
            if !hits.contains(&true) {
                return Err(unknown_term_problem(cluster, name));
            }

            selected
                .iter_mut()
                .zip(hits)
                .filter(|(_, hit)| *hit)
                .for_each(|(slot, _)| *slot = adds);
        }
    }

    let nodes: Vec<&Node> = cluster
        .nodes
        .iter()
        .zip(&selected)
        .filter(|(_, yes)| **yes)
        .map(|(node, _)| node)
        .collect();
    if nodes.is_empty() {
        let fix = "name at least one node, role or pattern that is not also excluded";
        return Err(InputProblem::new(format!("{expression:?} selects no node"), fix));
    }
    Ok(nodes)
}

/// Returns whether a term matches the node as `all`, as one of its roles or as a glob.
fn matches_role_or_glob(node: &Node, term: &str) -> bool {
    let role =
        ROLE_SELECTORS.iter().find(|(plural, role)| *plural == term || role.as_str() == term);
    term == "all"
        || role.is_some_and(|(_, role)| node.has_role(*role))
        || (term.contains(['*', '?']) && matches_wildcard(term, &node.name))
}

/// Builds the error for a term that matches nothing, listing the available nodes, roles and groups.
fn unknown_term_problem(cluster: &Cluster, term: &str) -> InputProblem {
    let names: Vec<&str> = cluster.nodes.iter().map(|n| n.name.as_str()).collect();
    let roles: Vec<&str> = ROLE_SELECTORS
        .iter()
        .filter(|(_, role)| cluster.nodes_with_role(*role).next().is_some())
        .map(|(plural, _)| *plural)
        .collect();
    let groups: Vec<&str> = cluster.groups.keys().map(String::as_str).collect();
    let all: Vec<&str> = names.iter().chain(&roles).chain(&groups).copied().collect();
    let mut exists = format!("nodes: {}; roles: {}", format_word_list(&names), roles.join(", "));

    if !groups.is_empty() {
        exists.push_str(&format!("; groups: {}", format_word_list(&groups)));
    }
    let fix = closest_match(term, &all)
        .map_or_else(|| exists.clone(), |best| format!("did you mean {best:?}? {exists}"));
    InputProblem::new(
        format!("{term:?} is not a node, role, group or pattern of this cluster"),
        fix,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lab_cluster() -> Cluster {
        crate::inventory::parse_inventory_text("lab.yaml", include_str!("../../inventory/lab.yaml"))
            .unwrap()
            .cluster
    }

    /// Returns the names that a selector matches in the lab cluster, or the error text.
    fn selected_names(expression: &str) -> String {
        match select_nodes(&lab_cluster(), expression) {
            Ok(nodes) => nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(" "),
            Err(fault) => format!("{}; {}", fault.message, fault.fix),
        }
    }

    #[test]
    fn names_roles_globs_and_exclusions() {
        assert_eq!(selected_names("node3"), "node3");
        assert_eq!(selected_names("masters, node8"), "node1 node2 node8");
        assert_eq!(selected_names("chunkserver,!node4"), "node3 node5");
        assert_eq!(selected_names("!node4,chunkservers"), "node3 node5");
        assert_eq!(selected_names("!clients"), "node1 node2 node3 node4 node5");
        assert_eq!(selected_names("node?,!*1,!*2"), "node3 node4 node5 node6 node7 node8");
        assert_eq!(
            selected_names("n*d*[3]"),
            "\"n*d*[3]\" is not a node, role, group or pattern of this cluster; nodes: node1, \
             node2, node3, node4, node5, node6, node7, node8; roles: masters, metaloggers, \
             chunkservers, clients"
        );
        assert_eq!(selected_names("all").split(' ').count(), 8);
    }

    #[test]
    fn groups_are_selectors() {
        let mut cluster = lab_cluster();
        cluster.groups.insert("rack2".to_owned(), vec!["node4".to_owned(), "node7".to_owned()]);
        cluster.groups.insert("clients".to_owned(), vec!["node3".to_owned()]);
        let names = |expression: &str| {
            select_nodes(&cluster, expression)
                .map(|all| all.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(names("rack2").unwrap(), "node4 node7");
        assert_eq!(names("chunkservers,!rack2").unwrap(), "node3 node5");
        assert_eq!(names("clients").unwrap(), "node6 node7 node8", "the role is meant, as ever");
        assert!(names("rack3").unwrap_err().fix.contains("did you mean \"rack2\""));
    }

    #[test]
    fn a_node_comes_before_a_role_of_its_name() {
        let mut cluster = lab_cluster();
        cluster.nodes[0].name = "master".to_owned();
        cluster.nodes[7].name = "all".to_owned();
        let count = |expression: &str| select_nodes(&cluster, expression).unwrap().len();
        assert_eq!(
            ["master", "masters", "all", "!master"].map(count),
            [1, 2, 8, 6],
            "what is to be spared is spared"
        );
    }

    #[test]
    fn errors_name_what_exists() {
        assert!(selected_names("masers").starts_with(
            "\"masers\" is not a node, role, group or pattern of this cluster; did you mean \
             \"masters\"? nodes: node1"
        ));
        assert!(selected_names("!node9").starts_with("\"node9\" is not a node"));
        for empty in ["", ",", "node1,!node1", "!all"] {
            assert!(selected_names(empty).contains("selects no node"), "{empty}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_expression_panics(expression in ".{0,40}") {
            let _ = selected_names(&expression);
        }
    }
}

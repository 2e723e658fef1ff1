//! The services to start or stop: the whole cluster, roles, or nodes. The entry point is
//! [`ServiceSelection::parse`].

use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::inventory::model::{Cluster, NodeRole};
use crate::inventory::select::ROLE_SELECTORS;
use crate::playbook::plan::PlanScope;
use crate::workflow::nodes::select_nodes;

/// The services that a `start`, `stop` or `restart` applies to, as a set of nodes and roles.
pub struct ServiceSelection {
    pub is_whole_cluster: bool,
    pub nodes: BTreeSet<String>,
    /// The roles that are selected on those nodes.
    pub roles: BTreeSet<NodeRole>,
    /// The selection as given on the command line, joined by commas, or the cluster's name for the
    /// whole cluster.
    pub name: String,
}

impl ServiceSelection {
    /// Parses the positional arguments, which are either all roles or all nodes. No arguments
    /// select the whole cluster.
    pub fn parse(cluster: &Cluster, names: &[String]) -> Result<Self> {
        let role = |arg: &String| {
            ROLE_SELECTORS
                .iter()
                .find(|(name, _)| name == arg && cluster.node(arg).is_none())
                .map(|(_, role)| *role)
        };
        let roles: BTreeSet<NodeRole> = names.iter().filter_map(role).collect();
        let all = ROLE_SELECTORS.map(|(_, role)| role);
        if names.is_empty() {
            return Ok(Self {
                is_whole_cluster: true,
                nodes: cluster.all_names(),
                roles: all.into(),
                name: cluster.name.clone(),
            });
        }

        let name = names.join(",");
        if roles.is_empty() {
            let nodes = select_nodes(cluster, &name)?;
            return Ok(Self { is_whole_cluster: false, nodes, roles: all.into(), name });
        }
        if names.iter().any(|w| role(w).is_none()) {
            return Err(Error::input(format!(
                "{}: roles and nodes cannot be used together",
                names.join(" ")
            ))
            .hint("name roles or nodes, not both in one command"));
        }

        let nodes = cluster
            .nodes
            .iter()
            .filter(|n| roles.iter().any(|r| n.has_role(*r)))
            .map(|n| n.name.clone())
            .collect();
        Ok(Self { is_whole_cluster: false, nodes, roles, name })
    }

    /// Returns the playbook scope of this selection without `excluded_nodes`: all stages for the
    /// whole cluster, otherwise those of the selected roles.
    pub fn scope(
        &self,
        stages_of_role: fn(NodeRole) -> &'static [&'static str],
        excluded_nodes: &BTreeSet<String>,
    ) -> PlanScope {
        let only: Vec<&str> = if self.is_whole_cluster {
            Vec::new()
        } else {
            self.roles.iter().flat_map(|r| stages_of_role(*r)).copied().collect()
        };
        PlanScope::for_hosts(self.nodes.difference(excluded_nodes).cloned(), &only)
    }

    /// Returns the selection of one role on one node.
    pub fn single_service(node: &str, role: NodeRole) -> Self {
        Self {
            is_whole_cluster: false,
            nodes: [node.to_owned()].into(),
            roles: [role].into(),
            name: node.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_args(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn selection_is_the_whole_cluster_or_roles_or_nodes() {
        let cluster = crate::step::testing::reference_cluster();
        let select = |text: &str| ServiceSelection::parse(&cluster, &split_args(text));
        let whole = select("").unwrap();
        assert_eq!(
            (whole.is_whole_cluster, whole.nodes.len(), whole.name.as_str()),
            (true, 8, "reference")
        );
        let loggers = select("metaloggers").unwrap();
        assert_eq!((loggers.nodes.len(), loggers.roles.len()), (2, 1));
        let node = select("node3 node4").unwrap();
        assert_eq!((node.nodes.len(), node.roles.len(), node.name.as_str()), (2, 4, "node3,node4"));
        assert!(select("node3 chunkservers").is_err_and(|e| e.message().contains("together")));
        assert!(select("node33").is_err_and(|e| !e.message().contains("--limit")));
    }
}

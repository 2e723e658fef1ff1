//! Resolves the node names and selections that the operator gives in arguments and flags. Start
//! with [`select_nodes`].

use std::collections::BTreeSet;

use crate::error::{Error, Result, quote_if_needed};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::select;
use crate::inventory::suggest::format_word_list;

/// Returns the names of the nodes that a `--limit` expression selects. Errors name that flag.
pub fn select_nodes_by_limit(cluster: &Cluster, limit: &str) -> Result<BTreeSet<String>> {
    select_nodes(cluster, limit).map_err(|error| {
        let message = format!("--limit: {}", error.message());
        error.with_message(message)
    })
}

/// Returns the names of the nodes that `expression` selects. It has the syntax of `--limit`.
pub fn select_nodes(cluster: &Cluster, expression: &str) -> Result<BTreeSet<String>> {
    select::select_nodes(cluster, expression)
        .map(|nodes| nodes.into_iter().map(|n| n.name.clone()).collect())
        .map_err(|fault| Error::input(fault.message).hint(fault.fix))
}

/// Returns the node with this name, or an input error that lists the known nodes.
pub fn require_node<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Node> {
    cluster.node(name).ok_or_else(|| {
        let known: Vec<&str> = cluster.nodes.iter().map(|n| n.name.as_str()).collect();
        let hint = match find_node_by_address(cluster, name) {
            Some(node) => format!("that is the address of {}: write its name", node.name),
            None => format!("its nodes are {}", format_word_list(&known)),
        };
        Error::input(format!("the inventory has no node {}", quote_if_needed(name))).hint(hint)
    })
}

/// Returns the node whose address in the inventory is `text`.
pub fn find_node_by_address<'a>(cluster: &'a Cluster, text: &str) -> Option<&'a Node> {
    cluster.nodes.iter().find(|node| text.parse() == Ok(node.address))
}

/// Returns the master with this name, or an input error that names `flag` and the masters.
pub fn require_master<'a>(cluster: &'a Cluster, flag: &str, name: &str) -> Result<&'a Node> {
    let none = || {
        Error::input(format!("{flag} {}: no master of that name", quote_if_needed(name)))
            .hint(masters_hint(cluster))
    };
    cluster.nodes_with_role(NodeRole::Master).find(|n| n.name == name).ok_or_else(none)
}

/// Returns the hint `the masters are A and B`.
pub fn masters_hint(cluster: &Cluster) -> String {
    let masters: Vec<&str> =
        cluster.nodes_with_role(NodeRole::Master).map(|n| n.name.as_str()).collect();
    format!("the masters are {}", masters.join(" and "))
}

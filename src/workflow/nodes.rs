//! Nodes that a person names in arguments and flags.

use std::collections::BTreeSet;

use crate::error::{Error, Result, word};
use crate::inventory::model::{Cluster, Node, Role};
use crate::inventory::select;
use crate::inventory::suggest::listed;

/// Those of a `--limit` expression.
pub fn limited(cluster: &Cluster, limit: &str) -> Result<BTreeSet<String>> {
    named(cluster, limit).map_err(|error| {
        let message = format!("--limit: {}", error.message());
        error.with_message(message)
    })
}

/// Those of an argument of the same form.
pub fn named(cluster: &Cluster, expression: &str) -> Result<BTreeSet<String>> {
    select::select(cluster, expression)
        .map(|nodes| nodes.into_iter().map(|n| n.name.clone()).collect())
        .map_err(|fault| Error::input(fault.found).hint(fault.fix))
}

pub fn one<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Node> {
    cluster.node(name).ok_or_else(|| {
        let known: Vec<&str> = cluster.nodes.iter().map(|n| n.name.as_str()).collect();
        Error::input(format!("the inventory has no node {}", word(name))).hint(format!("its nodes are {}", listed(&known)))
    })
}

pub fn master<'a>(cluster: &'a Cluster, flag: &str, name: &str) -> Result<&'a Node> {
    let none = || Error::input(format!("{flag} {}: no master of that name", word(name))).hint(the_masters(cluster));
    cluster.with_role(Role::Master).find(|n| n.name == name).ok_or_else(none)
}

/// The hint that names them.
pub fn the_masters(cluster: &Cluster) -> String {
    let masters: Vec<&str> = cluster.with_role(Role::Master).map(|n| n.name.as_str()).collect();
    format!("the masters are {}", masters.join(" and "))
}

//! What was found of a cluster that was built by hand.

use indexmap::IndexMap;
use serde_json::{Value, json};

use super::format::clean;
use super::table::{self, plain};
use crate::fact::handmade::draft::Draft;
use crate::fact::handmade::remark::{Remark, Weight};
use crate::inventory::model::Role;

pub fn machines(draft: &Draft, color: bool) -> String {
    let rows = draft.nodes.iter().map(|part| {
        let places = part.disks.iter().map(|d| d.path.clone()).chain(part.mounts.iter().map(|m| m.path.clone()));
        let places: Vec<String> = places.collect();
        [part.name.clone(), part.address.to_string(), Role::words(&part.roles), places.join(", ")].map(plain).to_vec()
    });
    table::render("Machines", &["name", "address", "roles", "data, mounts"], &rows.collect::<Vec<_>>(), color)
}

/// Remarks by their weight, the heaviest first; equal ones of several machines on one line.
pub fn remarks(all: &[Remark]) -> String {
    let mut text = String::new();
    for (weight, title) in [
        (Weight::Stops, "To be corrected before mfsctl takes over"),
        (Weight::Risk, "At risk today"),
        (Weight::Change, "What changes, or is left as it is"),
    ] {
        let mut lines: IndexMap<(&str, &str), Vec<&str>> = IndexMap::new();
        for remark in all.iter().filter(|r| r.weight == weight) {
            lines.entry((remark.found.as_str(), remark.then.as_str())).or_default().extend(remark.node.as_deref());
        }
        if lines.is_empty() {
            continue;
        }
        text.push_str(&format!("\n{title}:\n"));
        for ((found, then), mut nodes) in lines {
            nodes.sort_unstable();
            let nodes = if nodes.is_empty() { String::new() } else { format!("{}: ", nodes.join(", ")) };
            text.push_str(&format!("- {nodes}{}\n    {}\n", clean(found), clean(then)));
        }
    }
    text
}

pub fn json(draft: &Draft, all: &[Remark], inventory: &str) -> Value {
    let weight = |weight| match weight {
        Weight::Stops => "stops",
        Weight::Risk => "risk",
        Weight::Change => "change",
    };
    let remarks: Vec<Value> =
        all.iter().map(|r| json!({ "weight": weight(r.weight), "node": r.node, "found": r.found, "then": r.then })).collect();
    let nodes: Vec<Value> = draft.nodes.iter().map(|n| json!({ "name": n.name, "address": n.address, "roles": n.roles })).collect();
    json!({ "inventory": inventory, "nodes": nodes, "remarks": remarks })
}

//! Keeps a copy of the inventory, without its secrets, on the masters and on the nodes with
//! scheduled backups. The entry point is [`store_inventory_copy`].

use moosefs::metadata::sha256_hex;
use remote::CommandRequest;

use super::inventory_file::{load_draft, read_inventory_for_edit};
use super::operation::Operation;
use crate::inventory::layout::INVENTORY_COPY;
use crate::inventory::model::{Cluster, Node};
use crate::step::{ClusterState, facts_of};

/// Replaces the file `$1` with standard input, unless it has that content.
const STORE_SCRIPT: &str = r#"mkdir -p "${1%/*}" && umask 077 || exit
dd of="$1.new" conv=fsync status=none || exit
if cmp -s "$1.new" "$1"; then rm "$1.new"; else mv "$1.new" "$1"; fi"#;

/// Returns whether the copy is missing or differs on a node that `state` has facts about.
pub fn is_inventory_copy_outdated(cluster: &Cluster, state: &ClusterState) -> bool {
    let Some(text) = cluster.source.render_without_secrets() else { return false };
    let checksum = sha256_hex(text.as_bytes());

    nodes_with_copy(cluster)
        .filter_map(|node| facts_of(state, &node.name))
        .any(|facts| facts.inventory_copy_checksum.as_ref() != Some(&checksum))
}

/// Stores the copy on those of its nodes that this run is connected to. A failure is only a
/// warning, because the cluster does not need the copy.
pub fn store_inventory_copy(operation: &mut Operation) {
    store_copy_of(operation.cluster, operation);
}

/// Works like [`store_inventory_copy`], for a command that has edited the inventory file.
pub fn store_edited_inventory_copy(operation: &mut Operation) {
    let context = operation.context;
    match read_inventory_for_edit(context).and_then(|(path, text)| load_draft(context, &path, text))
    {
        Ok(inventory) => store_copy_of(&inventory.cluster, operation),
        Err(error) => operation
            .monitor
            .print_note(&format!("warning: the copy of the inventory is not updated: {error}")),
    }
}

fn store_copy_of(cluster: &Cluster, operation: &mut Operation) {
    let Some(text) = cluster.source.render_without_secrets() else { return };
    let subject = "the copy of the inventory";
    store_private_file(operation, nodes_with_copy(cluster), INVENTORY_COPY, &text, subject);
}

/// Stores a file that only root can read on those of `nodes` that this run is connected to. A
/// failure is a warning about `subject`.
pub fn store_private_file<'a>(
    operation: &mut Operation,
    nodes: impl IntoIterator<Item = &'a Node>,
    path: &str,
    text: &str,
    subject: &str,
) {
    let mut request = CommandRequest::new(["sh", "-c", STORE_SCRIPT, "mfsctl", path]);
    request.stdin = text.into();

    for Node { name: node, .. } in nodes {
        let reason = match operation.fleet.run_if_connected(node, &request) {
            Some(Ok(output)) if !output.success() => output.stderr_text().trim().to_owned(),
            Some(Err(error)) => error.to_string(),
            Some(Ok(_)) | None => continue,
        };
        let warning = format!("warning: {node}: {subject} is not updated: {reason}");
        operation.monitor.print_note(&warning);
    }
}

fn nodes_with_copy(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    cluster.nodes.iter().filter(|node| cluster.stores_inventory_copy(node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::StepFixture;

    #[test]
    fn copy_is_outdated_until_every_reachable_master_has_its_checksum() {
        let mut world = StepFixture::without_jobs();
        let text = world.cluster.source.render_without_secrets().unwrap();
        let is_outdated =
            |world: &StepFixture| is_inventory_copy_outdated(&world.cluster, &world.state);

        world.facts_mut("node1").inventory_copy_checksum = Some(sha256_hex(text.as_bytes()));
        assert!(is_outdated(&world), "node2 has no copy");

        world.facts_mut("node2").inventory_copy_checksum = Some(sha256_hex(b"name: older"));
        assert!(is_outdated(&world));

        world.state.insert("node2".to_owned(), Err("no route".to_owned()));
        assert!(!is_outdated(&world));
    }
}

//! Inventory checks that involve more than one value. Each error carries its position and a fix.
//! The entry point is [`check_inventory`].

mod chunkservers;
mod durability;
mod nodes;
mod schedules;
mod settings;
mod sharing;
mod storage;
mod versions;

use std::collections::HashMap;

use super::diagnostic::DiagnosticCollector;
use super::document::InventoryDocument;
use super::merge::MergedNode;

/// The merged nodes, indexed by name.
type NodesByName<'n> = HashMap<&'n str, &'n MergedNode<'n>>;

/// Runs all cross-value checks and records their errors and warnings. The time of each check should
/// grow only linearly with the inventory.
pub fn check_inventory(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    witnesses: &[String],
    exports: &[super::model::ExportRule],
    diagnostics: &mut DiagnosticCollector,
) {
    let names: NodesByName<'_> = nodes.iter().map(|n| (n.name(), n)).collect();
    settings::check_daemon_settings(doc, diagnostics);
    nodes::check_names_and_addresses(doc, nodes, diagnostics);
    nodes::check_distinct_machines(nodes, diagnostics);
    nodes::check_groups(doc, &names, diagnostics);
    nodes::check_roles(doc, nodes, diagnostics);
    nodes::check_priorities(doc, nodes, diagnostics);
    nodes::check_settings_without_role(nodes, diagnostics);
    nodes::check_witnesses(doc, &names, witnesses, diagnostics);
    durability::check_durability(doc, witnesses, diagnostics);
    nodes::check_ports(doc, nodes, witnesses, diagnostics);
    storage::check_master_storage(nodes, diagnostics);
    storage::check_volume_mount_point(doc, nodes, diagnostics);
    storage::check_chunkserver_disks(nodes, diagnostics);
    versions::check_version_support(doc, nodes, diagnostics);
    chunkservers::check_instances(doc, nodes, diagnostics);
    chunkservers::check_ipmap(doc, diagnostics);
    schedules::check_schedules(doc, nodes, &names, diagnostics);
    sharing::check_mount_paths(nodes, diagnostics);
    sharing::check_tenants(doc, &names, diagnostics);
    sharing::check_exports(doc, nodes, diagnostics);
    sharing::check_mounts_are_exported(nodes, exports, diagnostics);
}

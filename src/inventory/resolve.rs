//! Turns a parsed inventory into the [`Cluster`] that it describes. The entry point is
//! [`resolve_cluster`].

use std::collections::HashSet;
use std::net::Ipv4Addr;

use super::copy::InventorySource;
use super::diagnostic::DiagnosticCollector;
use super::document::InventoryDocument;
use super::layout::chunkserver::ADDRESS_KEYS;
use super::merge::{self, MergedNode};
use super::model::{
    AddressTranslation, Cluster, DaemonSettings, DiskLayout, HaConfig, LocatedSettings,
    MasterStorage, Node, NodeRole, SettingsLayer, strip_positions,
};
use super::{admission, check};

/// Merges the nodes, runs the cross-value checks and builds the cluster. Returns `None` if any
/// error has been recorded.
pub fn resolve_cluster(
    doc: &InventoryDocument,
    diagnostics: &mut DiagnosticCollector,
) -> Option<Cluster> {
    let mut merged = merge::merge_nodes(doc);
    let exports = admission::resolve_exports(doc, &mut merged);
    let witnesses = merge::effective_witnesses(doc, &merged);
    check::check_inventory(doc, &merged, &witnesses, &exports, diagnostics);
    if !diagnostics.is_error_free() {
        return None;
    }

    let masters: Vec<usize> =
        (0..merged.len()).filter(|at| merged[*at].has_role(NodeRole::Master)).collect();
    let priorities = merge::effective_priorities(doc, &merged);
    let mut jobs = doc.jobs.clone();
    if let Some(backup) = &mut jobs.backup {
        backup.nodes = merge::effective_backup_nodes(doc, &merged);
    }
    for snapshot in &mut jobs.snapshots {
        snapshot.after_node =
            merge::effective_copy_node(snapshot, &merged).map(|node| node.name().to_owned());
    }

    let mut cluster = Cluster {
        name: doc.name.clone(),
        source: InventorySource::default(),
        nodes: merged
            .iter()
            .zip(priorities)
            .map(|(node, priority)| resolve_node(doc, node, priority))
            .collect::<Option<_>>()?,
        master_indices: masters.try_into().ok()?,
        vip: doc.vip.as_ref()?.value.clone(),
        drbd: doc.drbd.as_ref()?.value.clone(),
        mount_point: doc.mount_point.clone(),
        moosefs: doc.moosefs.as_ref()?.values.clone(),
        keepalived: doc.keepalived.clone(),
        ha: HaConfig { witnesses, ..doc.ha.values.clone() },
        repositories: doc.repositories.clone(),
        firewall: doc.firewall,
        exports,
        sync_writes: doc.sync_writes,
        topology: doc.topology.iter().map(|entry| entry.value.clone()).collect(),
        ipmap: doc.ipmap.clone(),
        tenants: doc.tenants.iter().map(|t| t.tenant.clone()).collect(),
        notify: doc.notify.clone(),
        jobs,
        groups: doc
            .groups
            .iter()
            .map(|g| (g.name.clone(), g.nodes.iter().map(|n| n.value.clone()).collect()))
            .collect(),
    };
    add_derived_addresses(&mut cluster);
    Some(cluster)
}

/// Makes chunkservers listen on their node's `storage_address`, unless the master's remapping or
/// their settings already decide their address. Then adds the addresses under which the master
/// lists them.
fn add_derived_addresses(cluster: &mut Cluster) {
    let translation = AddressTranslation { master: &cluster.moosefs.master, ipmap: &cluster.ipmap };
    let mut taken: HashSet<Ipv4Addr> = cluster.nodes.iter().flat_map(Node::addresses).collect();
    taken.insert(cluster.vip.address);

    for node in cluster.nodes.iter_mut().filter(|node| node.has_role(NodeRole::Chunkserver)) {
        let remapped = translation.registered(node.address);
        if let Some(address) =
            node.storage_addresses.first().filter(|address| **address != remapped)
        {
            let of_instances = node.instances.iter_mut().map(|instance| &mut instance.settings);
            for settings in of_instances.chain([&mut node.chunkserver]) {
                if !ADDRESS_KEYS.iter().any(|key| settings.contains_key(*key)) {
                    settings.insert(ADDRESS_KEYS[0].to_owned(), address.to_string());
                }
            }
        }

        let announced = node.chunkservers().map(|server| server.announced_address());
        let derived = Vec::from_iter(announced.flat_map(|announced| {
            let registered = translation.registered(announced);
            [announced, registered].into_iter().chain(translation.aliases(registered))
        }));
        node.storage_addresses.extend(derived.into_iter().filter(|address| taken.insert(*address)));
    }
}

/// Converts a merged node to its final form, dropping the daemon settings of roles that it lacks.
/// Returns `None` if it has no address.
fn resolve_node(
    doc: &InventoryDocument,
    node: &MergedNode<'_>,
    priority: Option<u8>,
) -> Option<Node> {
    let settings_for = |role, settings: &LocatedSettings| {
        if node.has_role(role) { strip_positions(settings) } else { DaemonSettings::new() }
    };
    Some(Node {
        name: node.name().to_owned(),
        address: node.written.address.as_ref()?.value,
        storage_addresses: node
            .written
            .storage_address
            .iter()
            .map(|address| address.value)
            .collect(),
        roles: node.roles.clone(),
        ssh: node.layer.ssh.clone(),
        storage: node.has_role(NodeRole::Master).then(|| resolve_master_storage(&node.layer)),
        priority,
        disks: node.disks.iter().map(|d| d.value.clone()).collect(),
        mounts: node.mounts.iter().map(|m| m.value.clone()).collect(),
        chunkserver: settings_for(NodeRole::Chunkserver, &node.layer.chunkserver),
        instances: node
            .instances()
            .iter()
            .map(|instance| instance.resolve(&doc.shared.chunkserver))
            .collect(),
        metalogger: settings_for(NodeRole::Metalogger, &node.layer.metalogger),
    })
}

/// Returns the storage settings of a master with the defaults filled in.
fn resolve_master_storage(layer: &SettingsLayer) -> MasterStorage {
    let written = &layer.storage;
    MasterStorage {
        disk: written.disk.as_ref().map(|d| d.value.clone()).unwrap_or_default(),
        layout: written.layout.unwrap_or(DiskLayout::Partition),
        vg: written.vg.clone().unwrap_or_else(|| "vgdrbr".to_owned()),
        lv: written.lv.clone().unwrap_or_else(|| "mfs".to_owned()),
        size: written.size.as_ref().and_then(|s| s.value),
    }
}

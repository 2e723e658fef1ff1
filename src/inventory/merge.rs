//! Merges the defaults and the settings of the cluster, groups and tenants into each node. The
//! checks and the resolved cluster build on the result. The entry point is [`merge_nodes`].

use std::collections::{BTreeSet, HashMap};

use super::diagnostic::{Located, SourcePosition};
use super::document::InventoryDocument;
use super::model::{
    CLIENT_PORT, ChunkDisk, ClientMount, DEFAULT_MOUNT_POINT, NodeRole, RawInstance, RawNode,
    SettingsLayer, SnapshotSchedule,
};

/// A node with all inherited settings, and with the positions that the checks need.
pub struct MergedNode<'d> {
    /// The node as it is written in the inventory.
    pub written: &'d RawNode,
    /// The merged settings. The node overrides its groups, which override the cluster.
    pub layer: SettingsLayer,
    /// Roles; empty when none were readable.
    pub roles: BTreeSet<NodeRole>,
    /// Mounts, tenants' mounts included.
    pub mounts: Vec<Located<ClientMount>>,
    /// Whether the node is a client of a tenant.
    pub belongs_to_tenant: bool,
    /// The data directories, including those of the instances.
    pub disks: Vec<Located<ChunkDisk>>,
}

impl MergedNode<'_> {
    pub fn has_role(&self, role: NodeRole) -> bool {
        self.roles.contains(&role)
    }

    pub fn name(&self) -> &str {
        &self.written.name.value
    }

    /// Returns the node's named chunkservers.
    pub fn instances(&self) -> &[RawInstance] {
        self.layer
            .instances
            .as_deref()
            .filter(|_| self.has_role(NodeRole::Chunkserver))
            .unwrap_or_default()
    }

    /// Returns whether the node runs the default chunkserver. With instances, it needs disks of its
    /// own for that.
    pub fn has_default_chunkserver(&self) -> bool {
        let has_disks = self.layer.disks.as_ref().is_some_and(|disks| !disks.is_empty());
        self.has_role(NodeRole::Chunkserver) && (has_disks || self.instances().is_empty())
    }

    /// Returns the position of the node's name.
    pub fn position(&self) -> SourcePosition {
        self.written.name.at
    }
}

/// Returns every node with its inherited settings and mounts, in inventory order.
pub fn merge_nodes(doc: &InventoryDocument) -> Vec<MergedNode<'_>> {
    let mut inherited: HashMap<&str, InheritedSettings<'_>> = HashMap::new();
    for group in &doc.groups {
        for name in &group.nodes {
            inherited.entry(&name.value).or_default().layers.push(&group.layer);
        }
    }
    for tenant in &doc.tenants {
        // A name that is listed twice is reported by the checks.
        for name in tenant.tenant.clients.iter().collect::<BTreeSet<_>>() {
            inherited.entry(name).or_default().mounts.push(&tenant.mount);
        }
    }

    doc.nodes
        .iter()
        .map(|written| {
            merge_node(
                doc,
                inherited.remove(written.name.value.as_str()).unwrap_or_default(),
                written,
            )
        })
        .collect()
}

/// The layers and mounts that a node inherits from the groups and tenants that list it, in
/// inventory order.
#[derive(Default)]
struct InheritedSettings<'d> {
    layers: Vec<&'d SettingsLayer>,
    mounts: Vec<&'d Located<ClientMount>>,
}

/// Merges the cluster's, the groups' and the node's own layer, and derives its mounts and disks
/// from its roles.
fn merge_node<'d>(
    doc: &'d InventoryDocument,
    inherited: InheritedSettings<'d>,
    written: &'d RawNode,
) -> MergedNode<'d> {
    let layer = inherited
        .layers
        .into_iter()
        .chain([&written.layer])
        .fold(doc.shared.clone(), |layer, over| layer.overridden_by(over));
    let roles: BTreeSet<NodeRole> = layer.roles.iter().flatten().copied().collect();
    let belongs_to_tenant = !inherited.mounts.is_empty();
    let mut mounts = Vec::new();
    if roles.contains(&NodeRole::Client) {
        match &layer.mounts {
            Some(configured) => mounts.extend(configured.iter().cloned()),
            None if !belongs_to_tenant => mounts.push(Located::new(
                ClientMount::with_defaults(DEFAULT_MOUNT_POINT.to_owned()),
                written.name.at,
            )),
            None => {}
        }

        mounts.extend(inherited.mounts.into_iter().cloned());
        // A tenant's mount has no key for the port, and with MATOCL_LISTEN_PORT set nothing listens
        // on the default port.
        let configured: Option<u16> = doc
            .moosefs
            .as_ref()
            .and_then(|m| m.master.get("MATOCL_LISTEN_PORT")?.value.parse().ok());
        if let Some(port) = configured {
            mounts
                .iter_mut()
                .filter(|m| m.value.port == CLIENT_PORT)
                .for_each(|m| m.value.port = port);
        }
    }

    let disks = if roles.contains(&NodeRole::Chunkserver) {
        let of_instances = layer.instances.iter().flatten().flat_map(|instance| &instance.disks);
        layer.disks.iter().flatten().chain(of_instances).cloned().collect()
    } else {
        Vec::new()
    };
    MergedNode { written, layer, roles, mounts, belongs_to_tenant, disks }
}

/// Returns the names of the witnesses: the configured ones, or by default all chunkservers and
/// metaloggers that are not masters.
pub fn effective_witnesses(doc: &InventoryDocument, nodes: &[MergedNode<'_>]) -> Vec<String> {
    match &doc.ha.witnesses {
        Some(written) => written.iter().map(|w| w.value.clone()).collect(),
        None => nodes
            .iter()
            .filter(|n| {
                !n.has_role(NodeRole::Master)
                    && (n.has_role(NodeRole::Chunkserver) || n.has_role(NodeRole::Metalogger))
            })
            .map(|n| n.name().to_owned())
            .collect(),
    }
}

/// Returns the keepalived priority of each node, or `None` for a node that is not a master. The
/// default is 150 for the preferred master and 100 for the other.
pub fn effective_priorities(doc: &InventoryDocument, nodes: &[MergedNode<'_>]) -> Vec<Option<u8>> {
    let first = nodes.iter().find(|n| n.has_role(NodeRole::Master)).map(MergedNode::name);
    let preferred = doc.preferred.as_ref().map(|p| p.value.as_str()).or(first);
    let default_priority = |n: &MergedNode<'_>| if Some(n.name()) == preferred { 150 } else { 100 };
    nodes
        .iter()
        .map(|n| {
            n.has_role(NodeRole::Master)
                .then(|| n.layer.priority.as_ref().map_or_else(|| default_priority(n), |p| p.value))
        })
        .collect()
}

/// Returns the nodes that store scheduled backups: those that the inventory names, or else both
/// masters and the first two other servers.
pub fn effective_backup_nodes(doc: &InventoryDocument, nodes: &[MergedNode<'_>]) -> Vec<String> {
    let Some(backup) = &doc.jobs.backup else {
        return Vec::new();
    };
    if let Some(written) = &backup.written_nodes {
        return written.iter().map(|name| name.value.clone()).collect();
    }
    let servers =
        nodes.iter().filter(|node| node.roles.iter().any(|role| *role != NodeRole::Client));
    let (masters, others): (Vec<_>, Vec<_>) =
        servers.partition(|node| node.has_role(NodeRole::Master));
    masters.iter().chain(others.iter().take(2)).map(|node| node.name().to_owned()).collect()
}

/// Returns the node that runs a snapshot schedule's `after` command, or `None` if it has none. The
/// default is the first server that is no master, or else a client, or else a master.
pub fn effective_copy_node<'a, 'doc>(
    snapshot: &SnapshotSchedule,
    nodes: &'a [MergedNode<'doc>],
) -> Option<&'a MergedNode<'doc>> {
    snapshot.after.as_ref()?;
    if let Some(written) = &snapshot.written_after_node {
        return nodes.iter().find(|node| node.name() == written.value);
    }

    nodes.iter().min_by_key(|node| {
        let is_server = node.roles.iter().any(|role| *role != NodeRole::Client);
        (node.has_role(NodeRole::Master), !is_server)
    })
}

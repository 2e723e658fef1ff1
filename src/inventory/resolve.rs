//! The cluster that a document describes, when the checks find nothing wrong.

use super::check;
use super::diagnostic::Findings;
use super::document::Document;
use super::merge::{self, MergedNode};
use super::model::{Cluster, Ha, Layer, Layout, MasterStorage, Node, PlacedSettings, Role, Settings, unplaced};

/// Checks the document as a whole and resolves it. `None` when there are errors.
pub fn resolve(doc: &Document, findings: &mut Findings) -> Option<Cluster> {
    let merged = merge::nodes(doc);
    let witnesses = merge::witnesses(doc, &merged);
    check::all(doc, &merged, &witnesses, findings);
    if !findings.clean() {
        return None;
    }
    let masters: Vec<usize> = (0..merged.len()).filter(|at| merged[*at].is(Role::Master)).collect();
    let priorities = merge::priorities(doc, &merged);
    Some(Cluster {
        name: doc.name.clone(),
        nodes: merged.iter().zip(priorities).map(|(node, priority)| node_of(node, priority)).collect::<Option<_>>()?,
        masters_at: masters.try_into().ok()?,
        vip: doc.vip.as_ref()?.value.clone(),
        drbd: doc.drbd.as_ref()?.value.clone(),
        mount_point: doc.mount_point.clone(),
        moosefs: doc.moosefs.as_ref()?.values.clone(),
        keepalived: doc.keepalived.clone(),
        ha: Ha { witnesses, ..doc.ha.values.clone() },
        repositories: doc.repositories.clone(),
        firewall: doc.firewall,
        exports: merge::exports(doc),
        topology: doc.topology.clone(),
        tenants: doc.tenants.iter().map(|t| t.tenant.clone()).collect(),
        notify: doc.notify.clone(),
        groups: doc.groups.iter().map(|g| (g.name.clone(), g.nodes.iter().map(|n| n.value.clone()).collect())).collect(),
    })
}

fn node_of(node: &MergedNode<'_>, priority: Option<u8>) -> Option<Node> {
    let own = |role, settings: &PlacedSettings| if node.is(role) { unplaced(settings) } else { Settings::new() };
    Some(Node {
        name: node.name().to_owned(),
        address: node.part.address.as_ref()?.value,
        roles: node.roles.clone(),
        ssh: node.layer.ssh.clone(),
        storage: node.is(Role::Master).then(|| storage(&node.layer)),
        priority,
        disks: node.disks.iter().map(|d| d.value.clone()).collect(),
        mounts: node.mounts.iter().map(|m| m.value.clone()).collect(),
        chunkserver: own(Role::Chunkserver, &node.layer.chunkserver),
        metalogger: own(Role::Metalogger, &node.layer.metalogger),
    })
}

/// Storage of a master with the defaults filled in.
fn storage(layer: &Layer) -> MasterStorage {
    let part = &layer.storage;
    MasterStorage {
        disk: part.disk.as_ref().map(|d| d.value.clone()).unwrap_or_default(),
        layout: part.layout.unwrap_or(Layout::Partition),
        vg: part.vg.clone().unwrap_or_else(|| "vgdrbr".to_owned()),
        lv: part.lv.clone().unwrap_or_else(|| "mfs".to_owned()),
        size: part.size.as_ref().and_then(|s| s.value),
    }
}

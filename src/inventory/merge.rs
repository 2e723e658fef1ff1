//! Each node with what defaults, cluster, groups and tenants give it: what checks look at, and the cluster is made of.

use std::collections::{BTreeSet, HashMap};

use super::diagnostic::{Placed, Pos};
use super::document::Document;
use super::model::{CLIENT_PORT, ChunkDisk, Export, Layer, Mount, NodePart, Role};

/// A node with all that it is given, and the places its checks need.
pub struct MergedNode<'d> {
    pub part: &'d NodePart,
    /// Settings of cluster, groups and node, the nearest first.
    pub layer: Layer,
    /// Roles; empty when none were readable.
    pub roles: BTreeSet<Role>,
    /// Mounts, tenants' mounts included.
    pub mounts: Vec<Placed<Mount>>,
    pub disks: Vec<Placed<ChunkDisk>>,
}

impl MergedNode<'_> {
    pub fn is(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    pub fn name(&self) -> &str {
        &self.part.name.value
    }

    /// Where its name stands.
    pub fn at(&self) -> Pos {
        self.part.name.at
    }
}

/// Every node, in the order written.
pub fn nodes(doc: &Document) -> Vec<MergedNode<'_>> {
    let mut given: HashMap<&str, Given<'_>> = HashMap::new();
    for group in &doc.groups {
        for name in &group.nodes {
            given.entry(&name.value).or_default().layers.push(&group.layer);
        }
    }
    for tenant in &doc.tenants {
        // A name written twice is told of where it stands.
        for name in tenant.tenant.clients.iter().collect::<BTreeSet<_>>() {
            given.entry(name).or_default().mounts.push(&tenant.mount);
        }
    }
    doc.nodes.iter().map(|part| merge(doc, given.remove(part.name.value.as_str()).unwrap_or_default(), part)).collect()
}

/// What a node has of the groups and tenants that name it, in the order written.
#[derive(Default)]
struct Given<'d> {
    layers: Vec<&'d Layer>,
    mounts: Vec<&'d Placed<Mount>>,
}

fn merge<'d>(doc: &'d Document, given: Given<'d>, part: &'d NodePart) -> MergedNode<'d> {
    let layer = given.layers.into_iter().chain([&part.layer]).fold(doc.shared.clone(), |layer, over| layer.under(over));
    let roles: BTreeSet<Role> = layer.roles.iter().flatten().copied().collect();
    let mut mounts = Vec::new();
    if roles.contains(&Role::Client) {
        match &layer.mounts {
            Some(own) => mounts.extend(own.iter().cloned()),
            None if given.mounts.is_empty() => mounts.push(Placed::new(Mount::plain("/mnt/mfs".to_owned()), part.name.at)),
            None => {}
        }
        mounts.extend(given.mounts.into_iter().cloned());
        // A tenant's mount has no key for it, and nothing answers clients at the usual port then.
        let own: Option<u16> = doc.moosefs.as_ref().and_then(|m| m.master.get("MATOCL_LISTEN_PORT")?.value.parse().ok());
        if let Some(port) = own {
            mounts.iter_mut().filter(|m| m.value.port == CLIENT_PORT).for_each(|m| m.value.port = port);
        }
    }
    let disks = if roles.contains(&Role::Chunkserver) { layer.disks.clone().unwrap_or_default() } else { Vec::new() };
    MergedNode { part, layer, roles, mounts, disks }
}

/// Lines of mfsexports.cfg, the tenants' last.
///
/// The master walks all lines that fit a client, whose password is right, and keeps a later one if it is
/// read-write where the kept one is not, or leaves root alone where the kept one does not, or has `admin`
/// where the kept one has not, or has a password where the kept one has none, or has the longer path
/// (mfsmaster/exports.c). So a tenant's line wins over general ones for certain only when it comes after them.
pub fn exports(doc: &Document) -> Vec<Export> {
    let line = |path: &str, options: &[&str]| Export {
        network: "*".to_owned(),
        path: path.to_owned(),
        options: options.iter().map(|o| (*o).to_owned()).collect(),
        password: None,
    };
    let mut lines: Vec<Export> = match &doc.exports {
        Some(written) => written.iter().map(|e| e.value.clone()).collect(),
        None => vec![line("/", &["rw", "alldirs", "maproot=0"]), line(".", &["rw"])],
    };
    lines.extend(doc.tenants.iter().map(|t| t.export.clone()));
    lines
}

/// Names of the witnesses: those written, or chunkservers and metaloggers that are not masters.
pub fn witnesses(doc: &Document, nodes: &[MergedNode<'_>]) -> Vec<String> {
    match &doc.ha.witnesses {
        Some(written) => written.iter().map(|w| w.value.clone()).collect(),
        None => nodes
            .iter()
            .filter(|n| !n.is(Role::Master) && (n.is(Role::Chunkserver) || n.is(Role::Metalogger)))
            .map(|n| n.name().to_owned())
            .collect(),
    }
}

/// Priorities by node: the one written, else 150 for the preferred master and 100 for the other.
pub fn priorities(doc: &Document, nodes: &[MergedNode<'_>]) -> Vec<Option<u8>> {
    let first = nodes.iter().find(|n| n.is(Role::Master)).map(MergedNode::name);
    let preferred = doc.preferred.as_ref().map(|p| p.value.as_str()).or(first);
    let usual = |n: &MergedNode<'_>| if Some(n.name()) == preferred { 150 } else { 100 };
    nodes.iter().map(|n| n.is(Role::Master).then(|| n.layer.priority.as_ref().map_or_else(|| usual(n), |p| p.value))).collect()
}

//! What a node has, and the cluster or a group may give it.

use super::*;

/// Settings of nodes that may stand on the cluster, a group or a node.
#[derive(Debug, Default, Clone)]
pub struct Layer {
    pub roles: Option<Vec<Role>>,
    pub ssh: Ssh,
    pub storage: StoragePart,
    /// Of a node only.
    pub priority: Option<Placed<u8>>,
    pub disks: Option<Vec<Placed<ChunkDisk>>>,
    pub mounts: Option<Vec<Placed<Mount>>>,
    /// mfschunkserver.cfg.
    pub chunkserver: PlacedSettings,
    /// mfsmetalogger.cfg.
    pub metalogger: PlacedSettings,
    /// Roles were written, but not all could be read: nothing can be said of missing ones.
    pub roles_broken: bool,
    /// The same of disks.
    pub disks_broken: bool,
}

#[derive(Debug)]
pub struct Group {
    pub name: String,
    pub nodes: Vec<Placed<String>>,
    /// What they share.
    pub layer: Layer,
}

#[derive(Debug)]
pub struct NodePart {
    pub name: Placed<String>,
    /// Address, when it could be read.
    pub address: Option<Placed<Ipv4Addr>>,
    pub layer: Layer,
}

impl Group {
    pub fn read(f: &mut Fields<'_, '_>, name: Placed<String>) -> Self {
        let nodes = f.must("nodes", "names of its nodes").texts().unwrap_or_default();
        Self { name: name.value, nodes, layer: Layer::read(f, false) }
    }
}

impl NodePart {
    pub fn read(f: &mut Fields<'_, '_>, name: Placed<String>) -> Self {
        let address = f.must("address", "IPv4 address in the cluster's network").by(Shape::Text, vip::address);
        Self { name, address, layer: Layer::read(f, true) }
    }
}

impl Layer {
    fn read(f: &mut Fields<'_, '_>, is_node: bool) -> Self {
        let before = f.r.findings.errors();
        let roles = f.key("roles", "what the node is for").by(Shape::list(Shape::Word(Role::WORDS)), roles);
        let roles_broken = f.broken || f.r.findings.errors() > before;
        let ssh = f.key("ssh", "how it is reached").section("ssh", Ssh::read);
        let storage = f.key("storage", "masters: where this node's storage differs").section("storage", StoragePart::read);
        let priority = is_node.then(|| {
            f.key("priority", "masters: keepalived priority; default 150 for the preferred one, 100 for the other")
                .by(Shape::Int(1, 253), |r, tree, _| Some(Placed::new(r.int(tree, "priority", 1, 253)?, tree.at)))
        });
        let before = f.r.findings.errors();
        let disks = f.key("disks", "chunkservers: data directories, instead of the shared ones").disks();
        let disks_broken = f.r.findings.errors() > before;
        let mounts = f.key("mounts", "clients: mounts, instead of the shared ones; tenants' mounts are added").mounts();
        let chunkserver = f.key("chunkserver", "settings of mfschunkserver.cfg, over the shared ones").settings(Daemon::Chunkserver);
        let metalogger = f.key("metalogger", "settings of mfsmetalogger.cfg, over the shared ones").settings(Daemon::Metalogger);
        let priority = priority.flatten();
        Self { roles, ssh, storage, priority, disks, mounts, chunkserver, metalogger, roles_broken, disks_broken }
    }

    /// Lays a more specific layer over this one. Lists are replaced, settings are merged by key.
    pub fn under(&self, over: &Self) -> Self {
        let merged = |base: &PlacedSettings, over: &PlacedSettings| base.clone().into_iter().chain(over.clone()).collect();
        Self {
            roles: over.roles.clone().or_else(|| self.roles.clone()),
            ssh: self.ssh.under(&over.ssh),
            storage: self.storage.under(&over.storage),
            priority: over.priority.clone(),
            disks: over.disks.clone().or_else(|| self.disks.clone()),
            mounts: over.mounts.clone().or_else(|| self.mounts.clone()),
            chunkserver: merged(&self.chunkserver, &over.chunkserver),
            metalogger: merged(&self.metalogger, &over.metalogger),
            roles_broken: if over.roles.is_some() { over.roles_broken } else { self.roles_broken || over.roles_broken },
            disks_broken: if over.disks.is_some() { over.disks_broken } else { self.disks_broken || over.disks_broken },
        }
    }
}

impl Key<'_, '_, '_> {
    pub fn disks(self) -> Option<Vec<Placed<ChunkDisk>>> {
        self.list(("chunk-disk", Some("path")), "a disk", ChunkDisk::read)
    }

    pub fn mounts(self) -> Option<Vec<Placed<Mount>>> {
        self.list(("mount", Some("path")), "a mount", Mount::read)
    }
}

fn roles(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<Vec<Role>> {
    let mut roles: Vec<Role> = Vec::new();
    for item in r.list(tree, what) {
        let Some(word) = r.one_of(item, &format!("one of {what}"), Role::WORDS) else { continue };
        let Some(role) = Role::ALL.into_iter().find(|role| role.word() == word) else { continue };
        if roles.contains(&role) {
            r.error(item.at, format!("{word:?} is written twice in {what}"), "keep one");
        }
        roles.push(role);
    }
    Some(roles)
}

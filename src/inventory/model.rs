//! What an inventory says. Each section is a file: what it resolves to, and the keys that it is read from.
//!
//! [`Cluster`] is what every layer above plans against: defaults, groups and node overrides are folded in, secrets read, values validated.

mod drbd;
mod layer;
mod moosefs;
mod mount;
mod notify;
mod repository;
mod share;
mod ssh;
mod storage;
mod takeover;
mod tenant;
mod vip;

// The files of the sections take all of these.
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use indexmap::IndexMap;
use serde::Serialize;

use super::daemon::Daemon;
use super::diagnostic::{Placed, Pos};
use super::fields::{Fields, Key};
use super::keys::Shape;
use super::reader::Reader;
use super::secret::Secret;
use super::suggest::closest;
use super::tree::{Kind, Tree};
pub use super::version_line::VersionLine;
use super::{mount_option, pgp, rule, unit};
pub use drbd::Drbd;
pub use layer::{Group, Layer, NodePart};
pub use moosefs::{MooseFs, MooseFsPart, PlacedSettings, Settings, unplaced};
pub use mount::{CLIENT_PORT, Mount, MountForm};
pub use notify::{Notify, Smtp, Webhook};
pub use repository::{Mirror, MooseFsSource, Repositories};
pub use share::{Export, Topology};
pub use ssh::Ssh;
pub use storage::{ChunkDisk, Layout, MasterStorage, SMALLEST_VOLUME, StoragePart};
pub use takeover::{Ha, HaPart, Keepalived};
pub use tenant::{Tenant, TenantPart};
pub use vip::Vip;

/// The rest of a path below another one; empty for the same.
pub fn below<'a>(path: &'a str, above: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(above)?;
    if rest.is_empty() { Some("") } else { rest.strip_prefix('/') }
}

/// A whole cluster, ready to be planned for.
#[derive(Debug, Clone, Serialize)]
pub struct Cluster {
    /// Name of the cluster; used in the journal, lock and messages.
    pub name: String,
    /// All nodes, in inventory order.
    pub nodes: Vec<Node>,
    /// Where the two masters stand among them.
    #[serde(skip)]
    pub masters_at: [usize; 2],
    pub vip: Vip,
    pub drbd: Drbd,
    /// Where the metadata volume is mounted while Primary, e.g. `/data/drbd`.
    pub mount_point: String,
    pub moosefs: MooseFs,
    pub keepalived: Keepalived,
    pub ha: Ha,
    pub repositories: Repositories,
    pub firewall: bool,
    /// Lines of mfsexports.cfg, tenants' lines included, in order.
    pub exports: Vec<Export>,
    pub topology: Vec<Topology>,
    pub tenants: Vec<Tenant>,
    pub notify: Notify,
    /// Names of groups and of their nodes, for selectors; what groups set is folded into the nodes.
    #[serde(skip_serializing_if = "IndexMap::is_empty")]
    pub groups: IndexMap<String, Vec<String>>,
}

/// What a node is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// One of the two metadata masters.
    Master,
    /// Keeps a running copy of metadata and changelogs.
    Metalogger,
    /// Stores chunks.
    Chunkserver,
    /// Mounts the file system.
    Client,
}

#[derive(Debug, Clone, Serialize)]
pub struct Node {
    /// Inventory name; must equal `uname -n` on masters (DRBD's `on` section).
    pub name: String,
    pub address: Ipv4Addr,
    /// Roles, never empty.
    pub roles: BTreeSet<Role>,
    pub ssh: Ssh,
    /// Masters only: the disk under the metadata volume.
    pub storage: Option<MasterStorage>,
    /// Masters only: keepalived priority (1–253; the one that serves has 254); the higher one is preferred.
    pub priority: Option<u8>,
    /// Chunkservers only: data directories.
    pub disks: Vec<ChunkDisk>,
    /// Clients only: mounts, tenants' mounts included.
    pub mounts: Vec<Mount>,
    /// Settings of mfschunkserver.cfg after cluster, group and node are folded.
    pub chunkserver: Settings,
    /// Settings of mfsmetalogger.cfg after folding.
    pub metalogger: Settings,
}

impl Cluster {
    /// Where a master may see a node: the machine that has the virtual address may speak to itself from there.
    pub fn seen_at(&self, node: &Node) -> impl Iterator<Item = Ipv4Addr> {
        [node.address].into_iter().chain(node.is(Role::Master).then_some(self.vip.address))
    }

    pub fn tenant(&self, name: &str) -> Option<&Tenant> {
        self.tenants.iter().find(|t| t.name == name)
    }

    /// The same cluster without a tenant: its export is gone, and its mounts are gone too, or, if `kept`, stand there
    /// as those that must not be.
    pub fn without(&self, tenant: &Tenant, kept: bool) -> Self {
        let mut cluster = self.clone();
        cluster.tenants.retain(|t| t.name != tenant.name);
        // Tenants' lines stand after the general ones, so its own is the last of its folder.
        if let Some(at) = cluster.exports.iter().rposition(|e| e.path == tenant.folder) {
            cluster.exports.remove(at);
        }
        for node in cluster.nodes.iter_mut().filter(|n| tenant.clients.contains(&n.name)) {
            match kept {
                true => node.mounts.iter_mut().filter(|m| m.path == tenant.mount).for_each(|m| m.present = false),
                false => node.mounts.retain(|m| m.path != tenant.mount),
            }
        }
        cluster
    }

    /// Nodes with a role, in inventory order.
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |n| n.roles.contains(&role))
    }

    pub fn all_names(&self) -> BTreeSet<String> {
        self.nodes.iter().map(|n| n.name.clone()).collect()
    }

    pub fn names(&self, role: Role) -> BTreeSet<String> {
        self.with_role(role).map(|n| n.name.clone()).collect()
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|n| n.name == name)
    }

    /// Both masters, the preferred one (highest priority) first.
    pub fn masters(&self) -> [&Node; 2] {
        let mut masters = self.masters_at.map(|at| &self.nodes[at]);
        masters.sort_by_key(|n| std::cmp::Reverse(n.priority));
        masters
    }

    pub fn peer(&self, node: &Node) -> &Node {
        let [first, second] = self.masters_at.map(|at| &self.nodes[at]);
        if first.name == node.name { second } else { first }
    }

    /// Every secret there is, for masking.
    pub fn secrets(&self) -> Vec<Secret> {
        let mut all = vec![self.drbd.secret.clone(), self.moosefs.auth.clone(), self.ha.witness_secret.clone()];
        all.extend(self.keepalived.password.clone());
        all.extend(self.exports.iter().filter_map(|e| e.password.clone()));
        all.extend(self.nodes.iter().flat_map(|n| &n.mounts).filter_map(|m| m.password.clone()));
        all.extend(self.nodes.iter().flat_map(|n| [n.ssh.password.clone(), n.ssh.sudo_password.clone()]).flatten());
        all.extend(self.notify.secrets());
        all.extend(self.repositories.secrets());
        all.retain(|s| !s.expose().is_empty());
        all
    }

    /// DATA_PATH of the master, e.g. `/data/drbd/mfs`.
    pub fn data_path(&self) -> String {
        format!("{}/{}", self.mount_point, self.moosefs.data_dir)
    }
}

impl Node {
    pub fn is(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }
}

impl Role {
    pub const ALL: [Self; 4] = [Self::Master, Self::Metalogger, Self::Chunkserver, Self::Client];
    /// The words used in inventories.
    pub const WORDS: &[&str] = &[Self::Master.word(), Self::Metalogger.word(), Self::Chunkserver.word(), Self::Client.word()];

    /// The word used in inventories.
    pub const fn word(self) -> &'static str {
        match self {
            Role::Master => "master",
            Role::Metalogger => "metalogger",
            Role::Chunkserver => "chunkserver",
            Role::Client => "client",
        }
    }

    /// Several of them for people.
    pub fn words(all: &BTreeSet<Self>) -> String {
        all.iter().map(|role| role.word()).collect::<Vec<_>>().join(", ")
    }
}

//! The resolved model of an inventory. Start with [`Cluster`], against which all higher layers
//! plan.
//!
//! In a [`Cluster`], defaults, groups and node overrides are merged, secrets are read and values
//! are validated. Each section of the inventory has its own file, with its types and the keys from
//! which they are read.

mod address_map;
mod drbd;
mod high_availability;
mod instance;
mod layer;
mod moosefs;
mod mount;
mod notify;
mod own_exports;
mod repository;
mod schedules;
mod share;
mod ssh;
mod storage;
mod tenant;
mod vip;

// The files of the sections import all of these with `use super::*`.
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

pub use address_map::{AddressTranslation, IpMapSection, parse_network_address};
pub use drbd::DrbdConfig;
pub use high_availability::{
    Durability, GroupCommitMode, HaConfig, KeepalivedConfig, MAX_WITNESSES, RawHaConfig,
    SUGGESTED_WITNESSES, WarmStandbyMode,
};
use indexmap::IndexMap;
pub use instance::{CHUNKSERVER_PORT_KEY, ChunkserverInstance, RawInstance};
pub use layer::{NodeGroup, RawNode, SettingsLayer};
pub use moosefs::{
    DEFAULT_CGI_PORT, DaemonSettings, LocatedSettings, MooseFsConfig, RawMooseFsConfig,
    strip_positions,
};
pub use mount::{CLIENT_PORT, ClientMount, MountForm};
pub use notify::{NotifyConfig, SmtpAccount, WebhookConfig};
pub use repository::{MooseFsSource, PackageMirror, RepositoryConfig};
pub use schedules::{BackupSchedule, JobSchedules, SnapshotSchedule};
use serde::Serialize;
pub use share::{ExportRule, KEEP_ATTRIBUTES_OPTION, Rack, TopologyEntry, default_export_options};
pub use ssh::NodeSshConfig;
pub use storage::{ChunkDisk, DiskLayout, MIN_VOLUME_BYTES, MasterStorage, RawMasterStorage};
pub use tenant::{RawTenant, Tenant};
pub use vip::VirtualIp;

use super::daemon::MooseFsDaemon;
use super::diagnostic::{Located, SourcePosition};
use super::fields::{FieldReader, KeyReader};
use super::keys::ValueShape;
use super::password::digest_digits;
use super::reader::{ValueReader, as_yes_or_no};
pub use super::rule::META_PATH;
use super::secret::Secret;
use super::suggest::closest_match;
use super::tree::{YamlNode, YamlValue};
use super::value::duration::{self, DurationRule};
use super::value::size::{self, SizeRule, TransferRate};
pub use super::version_line::VersionLine;
use super::{mount_option, pgp, rule};
use crate::inventory::copy::InventorySource;

/// Where a client mounts `/` if it has no `mounts` and belongs to no tenant.
pub const DEFAULT_MOUNT_POINT: &str = "/mnt/mfs";

/// The rule for the timeouts of the HA agent.
const TIMEOUT: DurationRule = DurationRule::between(duration::MILLISECOND, duration::HOUR);

/// Returns `path` relative to `ancestor`, which is empty if both are the same. Returns `None` if
/// `path` lies outside `ancestor`.
pub fn relative_path<'a>(path: &'a str, ancestor: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(ancestor)?;
    if rest.is_empty() { Some("") } else { rest.strip_prefix('/') }
}

/// A validated cluster with all defaults and inherited settings resolved.
#[derive(Debug, Clone, Serialize)]
pub struct Cluster {
    /// Name of the cluster; used in the journal, lock and messages.
    pub name: String,
    /// The inventory as it was written.
    #[serde(skip)]
    pub source: InventorySource,
    /// All nodes, in inventory order.
    pub nodes: Vec<Node>,
    /// The indices of the two masters in `nodes`.
    #[serde(skip)]
    pub master_indices: [usize; 2],
    pub vip: VirtualIp,
    pub drbd: DrbdConfig,
    /// Where the metadata volume is mounted while Primary, e.g. `/data/drbd`.
    pub mount_point: String,
    pub moosefs: MooseFsConfig,
    pub keepalived: KeepalivedConfig,
    pub ha: HaConfig,
    pub repositories: RepositoryConfig,
    pub firewall: bool,
    /// Whether the chunkservers acknowledge only what is on their disks.
    pub sync_writes: bool,
    /// Lines of mfsexports.cfg, tenants' lines included, in order.
    pub exports: Vec<ExportRule>,
    pub topology: Vec<TopologyEntry>,
    /// The sections of mfsipmap.cfg.
    pub ipmap: Vec<IpMapSection>,
    pub tenants: Vec<Tenant>,
    pub notify: NotifyConfig,
    pub jobs: JobSchedules,
    /// The node names of each group, for selectors. The settings of the groups are already merged
    /// into the nodes.
    pub groups: IndexMap<String, Vec<String>>,
}

/// A function that a node performs in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    /// One of the two metadata masters.
    Master,
    /// Keeps a running copy of metadata and changelogs.
    Metalogger,
    /// Stores chunks.
    Chunkserver,
    /// Mounts the file system.
    Client,
}

/// A machine of the cluster, with its roles and its resolved settings.
#[derive(Debug, Clone, Serialize)]
pub struct Node {
    /// Inventory name; must equal `uname -n` on masters (DRBD's `on` section).
    pub name: String,
    pub address: Ipv4Addr,
    /// The other addresses under which MooseFS may know the node: its `storage_address`, and those
    /// that follow from the daemons' settings.
    pub storage_addresses: BTreeSet<Ipv4Addr>,
    /// Roles, never empty.
    pub roles: BTreeSet<NodeRole>,
    pub ssh: NodeSshConfig,
    /// Masters only: the disk under the metadata volume.
    pub storage: Option<MasterStorage>,
    /// Masters only: the keepalived priority, from 1 to 253 (the active master uses 254). The
    /// master with the higher one is preferred.
    pub priority: Option<u8>,
    /// Chunkservers only: the data directories, including those of the instances.
    pub disks: Vec<ChunkDisk>,
    /// Clients only: mounts, tenants' mounts included.
    pub mounts: Vec<ClientMount>,
    /// The settings of mfschunkserver.cfg, merged from cluster, groups and node.
    pub chunkserver: DaemonSettings,
    /// Chunkservers only: the named chunkservers.
    pub instances: Vec<ChunkserverInstance>,
    /// The settings of mfsmetalogger.cfg, merged from cluster, groups and node.
    pub metalogger: DaemonSettings,
}

impl Cluster {
    /// Returns the addresses under which the master may list a node: its own and, for a master, the
    /// virtual IP, which it may use when it connects to itself.
    pub fn source_addresses(&self, node: &Node) -> impl Iterator<Item = Ipv4Addr> {
        node.addresses().chain(node.has_role(NodeRole::Master).then_some(self.vip.address))
    }

    /// Returns the node that has this address.
    pub fn node_at(&self, address: Ipv4Addr) -> Option<&Node> {
        self.nodes.iter().find(|node| node.has_address(address))
    }

    /// Returns the name of the node that has this address, or else the address.
    pub fn name_at(&self, address: Ipv4Addr) -> String {
        self.node_at(address).map_or_else(|| address.to_string(), |node| node.name.clone())
    }

    pub fn address_translation(&self) -> AddressTranslation<'_> {
        AddressTranslation { master: &self.moosefs.master, ipmap: &self.ipmap }
    }

    /// Returns the inventory key whose value rules out `ha.durability: memory`, if there is one.
    pub fn memory_commit_conflict(&self) -> Option<&'static str> {
        let save_mode = self.moosefs.master.get("CHANGELOG_SAVE_MODE");
        let conflicts = [
            (self.drbd.protocol != 'C', "drbd.protocol"),
            (self.ha.group_commit == GroupCommitMode::No, "ha.group_commit"),
            (save_mode.is_some_and(|mode| mode != "2"), "moosefs.master.CHANGELOG_SAVE_MODE"),
        ];
        conflicts.into_iter().find_map(|(applies, key)| applies.then_some(key))
    }

    /// Returns the tenant with this name.
    pub fn tenant(&self, name: &str) -> Option<&Tenant> {
        self.tenants.iter().find(|t| t.name == name)
    }

    /// Returns a copy of the cluster without a tenant, but with all exports. The tenant's mounts are
    /// removed, or with `keep_absent_mounts` marked as not present, so that a plan unmounts them.
    pub fn without_tenant(&self, tenant: &Tenant, keep_absent_mounts: bool) -> Self {
        let mut cluster = self.clone();
        cluster.tenants.retain(|t| t.name != tenant.name);
        for node in cluster.nodes.iter_mut().filter(|n| tenant.clients.contains(&n.name)) {
            match keep_absent_mounts {
                true => node
                    .mounts
                    .iter_mut()
                    .filter(|m| m.path == tenant.mount)
                    .for_each(|m| m.present = false),
                false => node.mounts.retain(|m| m.path != tenant.mount),
            }
        }
        cluster
    }

    /// Returns the nodes that have `role`, in inventory order.
    pub fn nodes_with_role(&self, role: NodeRole) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |n| n.roles.contains(&role))
    }

    /// Returns the names of all nodes.
    pub fn all_names(&self) -> BTreeSet<String> {
        self.nodes.iter().map(|n| n.name.clone()).collect()
    }

    /// Returns the names of the nodes that have `role`.
    pub fn names_with_role(&self, role: NodeRole) -> BTreeSet<String> {
        self.nodes_with_role(role).map(|n| n.name.clone()).collect()
    }

    /// Returns the node with this name.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|n| n.name == name)
    }

    /// Returns both masters, the preferred one (with the higher priority) first.
    pub fn masters(&self) -> [&Node; 2] {
        let mut masters = self.master_indices.map(|at| &self.nodes[at]);
        masters.sort_by_key(|n| std::cmp::Reverse(n.priority));
        masters
    }

    /// Returns the other master of the pair. `node` must be a master.
    pub fn peer(&self, node: &Node) -> &Node {
        let [first, second] = self.master_indices.map(|at| &self.nodes[at]);
        if first.name == node.name { second } else { first }
    }

    /// Returns all non-empty secrets of the cluster, for masking them in output.
    pub fn secrets(&self) -> Vec<Secret> {
        let mut all = vec![
            self.drbd.secret.clone(),
            self.moosefs.auth.clone(),
            self.ha.witness_secret.clone(),
        ];
        all.extend(self.keepalived.password.clone());
        all.extend([self.admin_password(), self.copy_password()]);

        let of_exports = self.exports.iter().map(|e| &e.password);
        let of_mounts = self.nodes.iter().flat_map(|n| &n.mounts).map(|m| &m.password);
        for password in of_exports.chain(of_mounts).flatten() {
            all.push(password.clone());
            all.extend(digest_digits(password));
        }

        all.extend(
            self.nodes
                .iter()
                .flat_map(|n| [n.ssh.password.clone(), n.ssh.sudo_password.clone()])
                .flatten(),
        );
        all.extend(self.notify.secrets());
        all.extend(self.vip.command.as_ref().map(|command| command.run.clone()));
        all.extend(self.jobs.backup.as_ref().and_then(|backup| backup.after.clone()));
        all.extend(self.snapshot_schedules().filter_map(|snapshot| snapshot.after.clone()));
        all.extend(self.repositories.secrets());
        all.retain(|s| !s.expose().is_empty());
        all
    }

    pub fn snapshot_schedules(&self) -> impl Iterator<Item = &SnapshotSchedule> {
        self.jobs.snapshots.iter()
    }

    /// Returns the master's `DATA_PATH`, such as `/data/drbd/mfs`.
    pub fn data_path(&self) -> String {
        format!("{}/{}", self.mount_point, self.moosefs.data_dir)
    }
}

impl Node {
    pub fn has_role(&self, role: NodeRole) -> bool {
        self.roles.contains(&role)
    }

    /// Returns [`Self::address`] and the storage addresses.
    pub fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        [self.address].into_iter().chain(self.storage_addresses.iter().copied())
    }

    pub fn has_address(&self, address: Ipv4Addr) -> bool {
        self.address == address || self.storage_addresses.contains(&address)
    }
}

impl NodeRole {
    pub const ALL: [Self; 4] = [Self::Master, Self::Metalogger, Self::Chunkserver, Self::Client];
    /// The names of the roles in an inventory.
    pub const NAMES: &[&str] = &[
        Self::Master.as_str(),
        Self::Metalogger.as_str(),
        Self::Chunkserver.as_str(),
        Self::Client.as_str(),
    ];

    /// Returns the name of the role in an inventory.
    pub const fn as_str(self) -> &'static str {
        match self {
            NodeRole::Master => "master",
            NodeRole::Metalogger => "metalogger",
            NodeRole::Chunkserver => "chunkserver",
            NodeRole::Client => "client",
        }
    }

    /// Formats a set of roles as a comma-separated list.
    pub fn format_list(roles: &BTreeSet<Self>) -> String {
        roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join(", ")
    }
}

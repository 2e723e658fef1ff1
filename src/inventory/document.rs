//! The inventory as it is written: typed and with positions, but not yet merged. The entry point is
//! [`InventoryDocument::read`].

use super::daemon::MooseFsDaemon;
use super::diagnostic::{DiagnosticCollector, Located, SourcePosition};
use super::fields::{self, FieldReader};
use super::keys::SectionSchema;
use super::model::{
    DrbdConfig, ExportRule, IpMapSection, JobSchedules, KeepalivedConfig, NodeGroup, NodeSshConfig,
    NotifyConfig, RawHaConfig, RawInstance, RawMasterStorage, RawMooseFsConfig, RawNode, RawTenant,
    RepositoryConfig, SettingsLayer, TopologyEntry, VirtualIp,
};
use super::reader::ValueReader;
use super::tree::YamlNode;
use super::{LoadEnvironment, rule};

/// The typed content of an inventory, before group and cluster settings are merged into the nodes.
#[derive(Debug)]
pub struct InventoryDocument {
    pub name: String,
    pub vip: Option<Located<VirtualIp>>,
    /// The cluster-wide layer: `ssh`, `masters`, `chunkservers`, `clients` and the shared daemon
    /// settings.
    pub shared: SettingsLayer,
    pub mount_point: String,
    pub preferred: Option<Located<String>>,
    pub drbd: Option<Located<DrbdConfig>>,
    pub moosefs: Option<RawMooseFsConfig>,
    pub keepalived: KeepalivedConfig,
    pub ha: RawHaConfig,
    pub ha_at: SourcePosition,
    pub repositories: RepositoryConfig,
    pub firewall: bool,
    pub sync_writes: bool,
    pub exports: Option<Vec<Located<ExportRule>>>,
    pub exports_at: SourcePosition,
    pub topology: Vec<Located<TopologyEntry>>,
    pub ipmap: Vec<IpMapSection>,
    pub ipmap_at: SourcePosition,
    pub tenants: Vec<RawTenant>,
    pub notify: NotifyConfig,
    pub jobs: JobSchedules,
    pub jobs_at: SourcePosition,
    pub groups: Vec<NodeGroup>,
    pub nodes: Vec<RawNode>,
    pub nodes_at: SourcePosition,
}

/// Returns the description of every key that an inventory can have, by reading an absent document.
pub fn inventory_keys() -> SectionSchema {
    let none = SectionSchema { name: "inventory", fields: Vec::new() };
    let mut diagnostics = DiagnosticCollector::default();
    let environment = LoadEnvironment::detached();
    InventoryDocument::read(
        &mut ValueReader::new(&mut diagnostics, &none, &[], &environment),
        Err(SourcePosition::default()),
    )
    .1
}

impl InventoryDocument {
    /// Reads the whole inventory and returns it with the description of its keys. Errors are
    /// recorded in `reader`. `tree` is `Err` with a position if there is no document.
    pub fn read<'a>(
        reader: &mut ValueReader<'a>,
        tree: Result<&'a YamlNode, SourcePosition>,
    ) -> (Self, SectionSchema) {
        fields::read_mapping(
            reader,
            ("inventory", None),
            "the inventory".to_owned(),
            tree,
            Self::read_fields,
        )
    }

    /// Declares and reads the top-level keys.
    fn read_fields(f: &mut FieldReader<'_, '_>) -> Self {
        let mut shared = SettingsLayer::default();
        let name = f
            .required_key(
                "name",
                "name of the cluster, shown in messages, the journal and the operator lock",
            )
            .text(rule::validate_plain_name);
        let vip = f
            .required_key("vip", "virtual IP of the active master: an address, or a mapping")
            .section_or_shorthand(("vip", Some("address")), VirtualIp::read);
        shared.ssh = f
            .key("ssh", "SSH settings for all nodes; unset keys fall back to ~/.ssh/config")
            .section("ssh", NodeSshConfig::read);

        let (mount_point, preferred) = f
            .key("masters", "metadata storage of the two masters")
            .section("masters", |f| Self::read_masters(f, &mut shared));

        let drbd = f
            .required_key("drbd", "DRBD resource that replicates the metadata volume")
            .section("drbd", DrbdConfig::read);
        let moosefs;
        (moosefs, shared.metalogger, shared.chunkserver) = f
            .required_key("moosefs", "version, secrets and daemon settings of MooseFS")
            .section("moosefs", RawMooseFsConfig::read);

        let keepalived = f
            .key("keepalived", "VRRP between the masters")
            .section("keepalived", KeepalivedConfig::read);
        let ha = f
            .key("ha", "automatic failover: timeouts and witnesses")
            .section("ha", |f| RawHaConfig::read(f, &keepalived));
        let repositories = f
            .key("repositories", "package repositories")
            .section("repositories", RepositoryConfig::read);
        let firewall = f
            .key("firewall", "no: mfsctl filters no port, and changes no firewall; default yes")
            .bool();
        let exports = f
            .key(
                "exports",
                "who may mount what; default: `/` with rw,alldirs,maproot=0,disable=seteattr and \
                 `.` with rw, for the machines of the inventory",
            )
            .warn_if_empty("the machines of the inventory may mount everything")
            .list(("export", None), "an export", ExportRule::read);

        let topology = f.key("topology", "lines of mfstopology.cfg").list(
            ("topology", None),
            "a topology line",
            TopologyEntry::read,
        );
        let ipmap = f.key("ipmap", "sections of mfsipmap.cfg, for MooseFS 4").list(
            ("ipmap", None),
            "an entry of ipmap",
            IpMapSection::read,
        );
        let sync_writes = f
            .key("chunkservers", "settings shared by all chunkservers")
            .section("chunkservers", |f| Self::read_chunkservers(f, &mut shared));

        shared.mounts =
            f.key("clients", "settings shared by all clients").section("clients", |f| {
                f.key(
                    "mounts",
                    "mounts of each client; default /mnt/mfs on clients that mount no tenant",
                )
                .mounts()
            });

        let tenants = f
            .key("tenants", "tenants, each with its own directory, export and mounts")
            .list(("tenant", None), "a tenant", RawTenant::read);
        let tenants = tenants.unwrap_or_default();
        let save_frequency =
            moosefs.as_ref().and_then(|moosefs| moosefs.master.get("METADATA_SAVE_FREQ"));
        let saves_hourly = save_frequency.is_none_or(|setting| setting.value == "1");
        let jobs = f
            .key("jobs", "backups, checks and snapshots that the nodes run on a schedule")
            .section("jobs", |f| JobSchedules::read(f, &tenants, saves_hourly));
        Self {
            name: name.unwrap_or_default(),
            vip,
            shared,
            mount_point: mount_point.unwrap_or_else(|| "/data/drbd".to_owned()),
            preferred,
            drbd,
            moosefs,
            keepalived,
            ha,
            ha_at: f.position_of("ha"),
            repositories,
            firewall: firewall.unwrap_or(true),
            sync_writes: sync_writes.unwrap_or(true),
            exports,
            exports_at: f.position_of("exports"),
            topology: topology.unwrap_or_default(),
            ipmap: ipmap.unwrap_or_default(),
            ipmap_at: f.position_of("ipmap"),
            tenants,
            jobs,
            jobs_at: f.position_of("jobs"),
            notify: f
                .key("notify", "recipients of alerts about failovers and faults")
                .section("notify", NotifyConfig::read),
            groups: f
                .key(
                    "groups",
                    "settings shared by a group of nodes; they override cluster settings, and node \
                     settings override them",
                )
                .named_sections("group", rule::validate_plain_name, NodeGroup::read),
            nodes: f
                .required_key("nodes", "nodes by name; a master's name must match its `uname -n`")
                .named_sections("node", rule::validate_node_name, RawNode::read),
            nodes_at: f.position_of("nodes"),
        }
    }

    /// Reads the `masters` section into `shared`. Returns the mount point and the preferred master.
    fn read_masters(
        f: &mut FieldReader<'_, '_>,
        shared: &mut SettingsLayer,
    ) -> (Option<String>, Option<Located<String>>) {
        shared.storage = RawMasterStorage::read(f);
        let mount_point = f
            .key(
                "mount_point",
                "where the metadata volume is mounted on the active master; default /data/drbd",
            )
            .text(rule::validate_metadata_path);
        let preferred = f
            .key(
                "preferred",
                "master that is active when both are eligible; default: the first master",
            )
            .located_text(|_| Ok(()));
        (mount_point, preferred)
    }

    /// Reads the `chunkservers` section into `shared`. Returns the value of `sync_writes`.
    fn read_chunkservers(f: &mut FieldReader<'_, '_>, shared: &mut SettingsLayer) -> Option<bool> {
        let errors_before = f.reader.diagnostics.error_count();
        shared.disks = f.key("disks", "data directories of each chunkserver").disks();
        shared.has_invalid_disks = f.reader.diagnostics.error_count() > errors_before;
        shared.instances =
            RawInstance::read_all(f, "further chunkservers on each machine, by name");

        let settings = f
            .key("settings", "additional settings of mfschunkserver.cfg on every chunkserver")
            .daemon_settings(MooseFsDaemon::Chunkserver);
        shared.chunkserver.extend(settings);

        f.key(
            "sync_writes",
            "whether data is on disk before a write is acknowledged; without that, a power cut can \
             corrupt files; default yes",
        )
        .bool()
    }
}

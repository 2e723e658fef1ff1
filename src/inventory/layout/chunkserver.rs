//! The unit, files, port and address of each chunkserver of a node. The entry point is
//! [`Node::chunkservers`].

use std::net::{Ipv4Addr, SocketAddrV4};

use moosefs::protocol::ChunkserverInfo;

use super::super::model::{
    CHUNKSERVER_PORT_KEY, ChunkDisk, ChunkserverInstance, Cluster, DaemonSettings, Node, NodeRole,
};
use super::moosefs::{
    CHUNKSERVER_CFG, CHUNKSERVER_DROP_IN, CHUNKSERVER_UNIT, DATA_DIR, HDD_CFG, INSTANCE_CFG,
    INSTANCE_HDD_CFG, INSTANCE_UNIT_FILE,
};

pub const DEFAULT_PORT: u16 = 9422;
/// The user and the group of MooseFS's packages.
pub const PACKAGE_ACCOUNT: &str = "mfs";
/// The settings that decide which address a chunkserver announces, in order of precedence.
pub const ADDRESS_KEYS: [&str; 2] = ["CSSERV_LISTEN_HOST", "BIND_HOST"];

/// The names of a chunkserver's unit and files, which depend only on the name of its instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkserverFiles<'a> {
    /// `None` for the default chunkserver.
    pub instance: Option<&'a str>,
}

impl<'a> ChunkserverFiles<'a> {
    pub const DEFAULT: Self = Self { instance: None };

    /// Returns the chunkserver that `unit` runs, if it is one.
    pub fn of_unit(unit: &'a str) -> Option<Self> {
        let suffix = unit.strip_prefix("moosefs-chunkserver")?.strip_suffix(".service")?;
        if suffix.is_empty() {
            return Some(Self::DEFAULT);
        }
        suffix.strip_prefix('@').map(|name| Self { instance: Some(name) })
    }

    pub fn unit(self) -> String {
        self.choose(CHUNKSERVER_UNIT, "moosefs-chunkserver@*.service")
    }

    /// Returns the unit's name without `.service`.
    pub fn unit_name(self) -> String {
        self.unit().trim_end_matches(".service").to_owned()
    }

    /// Returns the name of the marker for a pending `operation`, such as `reload`.
    pub fn marker(self, operation: &str) -> String {
        format!("{}:{operation}", self.unit_name())
    }

    /// Returns the path of its mfschunkserver.cfg.
    pub fn config(self) -> String {
        self.choose(CHUNKSERVER_CFG, INSTANCE_CFG)
    }

    /// Returns the path of its mfshdd.cfg.
    pub fn disk_list(self) -> String {
        self.choose(HDD_CFG, INSTANCE_HDD_CFG)
    }

    /// Returns the path of the drop-in for the packages' unit, or of the unit of an instance.
    pub fn unit_file(self) -> String {
        self.choose(CHUNKSERVER_DROP_IN, INSTANCE_UNIT_FILE)
    }

    pub fn all(self) -> [String; 3] {
        [self.config(), self.disk_list(), self.unit_file()]
    }

    fn choose(self, default: &str, pattern: &str) -> String {
        self.instance.map_or_else(|| default.to_owned(), |name| pattern.replace('*', name))
    }
}

/// Returns the `DATA_PATH` of a chunkserver that does not set one.
pub fn default_data_dir(instance: Option<&str>) -> String {
    instance.map_or_else(|| DATA_DIR.to_owned(), |name| format!("{DATA_DIR}/chunkserver-{name}"))
}

/// One chunkserver of a node: the default one, or an instance.
#[derive(Debug, Clone, Copy)]
pub struct Chunkserver<'a> {
    pub node: &'a Node,
    instance: Option<&'a ChunkserverInstance>,
}

impl Node {
    /// Returns the node's chunkservers, the default one first. With instances, only those that have
    /// a disk exist.
    pub fn chunkservers(&self) -> impl Iterator<Item = Chunkserver<'_>> {
        let instances = [None].into_iter().chain(self.instances.iter().map(Some));
        instances.map(|instance| Chunkserver { node: self, instance }).filter(|server| {
            let has_disks = self.instances.is_empty() || server.disks().next().is_some();
            self.has_role(NodeRole::Chunkserver) && has_disks
        })
    }

    /// Returns the address at which other nodes connect to `port` of this node.
    pub fn address_for_port(&self, cluster: &Cluster, port: u16) -> Ipv4Addr {
        let server = self.chunkservers().find(|server| server.port() == port);
        server.map_or(self.address, |server| *server.endpoint(cluster).ip())
    }

    /// Returns the chunkserver that uses the data directory `path`.
    pub fn chunkserver_of_disk(&self, path: &str) -> Option<Chunkserver<'_>> {
        self.chunkservers().find(|server| server.has_disk(path))
    }
}

impl Cluster {
    /// Returns the chunkservers of all nodes, in inventory order.
    pub fn chunkservers(&self) -> impl Iterator<Item = Chunkserver<'_>> {
        self.nodes.iter().flat_map(Node::chunkservers)
    }

    /// Returns whether some machine has several chunkservers.
    pub fn has_shared_machines(&self) -> bool {
        self.nodes.iter().any(|node| node.chunkservers().count() > 1)
    }
}

impl<'a> Chunkserver<'a> {
    pub fn files(self) -> ChunkserverFiles<'a> {
        ChunkserverFiles { instance: self.instance.map(|instance| instance.name.as_str()) }
    }

    pub fn unit(self) -> String {
        self.files().unit()
    }

    /// Returns its name in tables: `node3`, or `node3@ssd` for an instance.
    pub fn name(self) -> String {
        let node = &self.node.name;
        self.instance.map_or_else(|| node.clone(), |instance| format!("{node}@{}", instance.name))
    }

    /// Returns its name in a sentence about its node: `chunkserver`, or `chunkserver ssd`.
    pub fn noun(self) -> String {
        self.instance.map_or_else(
            || "chunkserver".to_owned(),
            |instance| format!("chunkserver {}", instance.name),
        )
    }

    pub fn settings(self) -> &'a DaemonSettings {
        self.instance.map_or(&self.node.chunkserver, |instance| &instance.settings)
    }

    pub fn setting(self, key: &str) -> Option<&'a str> {
        self.settings().get(key).map(String::as_str)
    }

    pub fn disks(self) -> impl Iterator<Item = &'a ChunkDisk> {
        self.node.disks.iter().filter(move |disk| {
            let owner = self.node.instances.iter().find(|other| other.disks.contains(&disk.path));
            owner.map(|owner| owner.name.as_str()) == self.files().instance
        })
    }

    pub fn has_disk(self, path: &str) -> bool {
        self.disks().any(|disk| disk.path == path.trim_end_matches('/'))
    }

    /// Returns its `DATA_PATH`, which holds its lock and its id.
    pub fn data_dir(self) -> String {
        self.setting("DATA_PATH")
            .map_or_else(|| default_data_dir(self.files().instance), str::to_owned)
    }

    /// Returns the file with its number and the id of the metadata that it serves.
    pub fn id_file(self) -> String {
        format!("{}/chunkserverid.mfs", self.data_dir())
    }

    pub fn user(self) -> &'a str {
        self.setting("WORKING_USER").unwrap_or(PACKAGE_ACCOUNT)
    }

    pub fn group(self) -> &'a str {
        self.setting("WORKING_GROUP").unwrap_or(PACKAGE_ACCOUNT)
    }

    pub fn port(self) -> u16 {
        self.setting(CHUNKSERVER_PORT_KEY)
            .and_then(|port| port.trim().parse().ok())
            .unwrap_or(DEFAULT_PORT)
    }

    /// Returns the one address on which it listens, if the inventory gives one.
    pub fn listen_address(self) -> Option<Ipv4Addr> {
        self.setting(ADDRESS_KEYS[0])?
            .parse()
            .ok()
            .filter(|address| *address != Ipv4Addr::UNSPECIFIED)
    }

    /// Returns a name or address at which it answers on its own machine.
    pub fn local_host(self) -> String {
        let listen_host =
            self.setting(ADDRESS_KEYS[0]).filter(|host| !["*", "0.0.0.0"].contains(host));
        listen_host.map_or_else(|| self.node.address.to_string(), str::to_owned)
    }

    /// Returns the address that it announces to the master, as far as the inventory tells.
    pub fn announced_address(self) -> Ipv4Addr {
        let mut written =
            ADDRESS_KEYS.iter().filter_map(|key| self.setting(key)?.parse::<Ipv4Addr>().ok());
        written.find(|address| !address.is_unspecified()).unwrap_or(self.node.address)
    }

    /// Returns where clients and other chunkservers connect to it.
    pub fn endpoint(self, cluster: &Cluster) -> SocketAddrV4 {
        let address = cluster.address_translation().registered(self.announced_address());
        SocketAddrV4::new(address, self.port())
    }

    /// Returns its entry among the master's entries for its machine, preferring a connected one. The
    /// only chunkserver of a machine may still have another port than the inventory's.
    pub fn select_entry<'r>(
        self,
        entries: impl Iterator<Item = &'r ChunkserverInfo>,
    ) -> Option<&'r ChunkserverInfo> {
        let has_port = |entry: &ChunkserverInfo| entry.port == self.port();
        entries
            .filter(|entry| has_port(entry) || self.node.instances.is_empty())
            .min_by_key(|entry| (!entry.connected, !has_port(entry)))
    }

    /// Returns its entry in the master's list of `all` chunkservers.
    pub fn find_entry<'r>(
        self,
        cluster: &Cluster,
        all: &'r [ChunkserverInfo],
    ) -> Option<&'r ChunkserverInfo> {
        let is_on_node = |entry: &&ChunkserverInfo| {
            cluster.source_addresses(self.node).any(|address| address == entry.address)
        };
        self.select_entry(all.iter().filter(is_on_node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::parse_inventory_text;
    use crate::step::testing::{
        INSTANCE_NODE, STORAGE_NODE, cluster_with_node3, inventory_with_node3,
    };

    /// Returns the name, endpoint and disks of each chunkserver of node3.
    fn describe(cluster: &Cluster) -> Vec<String> {
        let servers = cluster.node("node3").unwrap().chunkservers().map(|server| {
            let disks = Vec::from_iter(server.disks().map(|disk| disk.path.as_str()));
            format!("{} {} {}", server.name(), server.endpoint(cluster), disks.join(","))
        });
        servers.collect()
    }

    #[test]
    fn the_default_chunkserver_exists_if_it_has_a_disk() {
        let ssd = "node3@ssd 172.16.0.43:9522 /mnt/ssd";

        let both = cluster_with_node3(INSTANCE_NODE);
        assert_eq!(describe(&both), ["node3 172.16.0.43:9422 /mnt/mfs1", ssd]);

        let only_instance = cluster_with_node3(&format!("disks: [], {INSTANCE_NODE}"));
        assert_eq!(describe(&only_instance), [ssd]);
    }

    #[test]
    fn an_instance_inherits_the_shared_settings_except_those_that_identify_it() {
        let text = inventory_with_node3(STORAGE_NODE).replace(
            "chunkservers:\n",
            "chunkservers:\n  settings: {LABELS: H, WORKERS_MAX: 99}\n",
        );
        let cluster = parse_inventory_text("test.yaml", &text).unwrap().cluster;

        let instance = cluster.chunkservers().nth(1).unwrap();
        assert_eq!(["WORKERS_MAX", "LABELS"].map(|key| instance.setting(key)), [Some("99"), None]);
    }

    #[test]
    fn the_masters_remapping_gives_the_endpoints_of_a_storage_address() {
        let remap = "moosefs: {master: {REMAP_BITS: 24, REMAP_SOURCE_IP_CLASS: 172.16.0.0, REMAP_DESTINATION_IP_CLASS: 10.1.0.0}, ";
        let text = inventory_with_node3(INSTANCE_NODE).replace("moosefs: {", remap);
        let remapped = parse_inventory_text("test.yaml", &text).unwrap().cluster;

        assert_eq!(describe(&remapped)[1], "node3@ssd 10.1.0.43:9522 /mnt/ssd");
        assert_eq!(describe(&remapped), describe(&cluster_with_node3(STORAGE_NODE)));
        assert_eq!(remapped.node_at(Ipv4Addr::new(10, 1, 0, 44)).unwrap().name, "node4");
    }
}

//! The TCP ports on which a node's daemons listen, and who may connect to them. The entry points
//! are [`node_ports`] and [`is_admitted`].
//!
//! The stage [`STAGE`] of `provision` applies the result: it loads the port filter, and opens the
//! ports to the same sources in a firewall that is active on the node.

use std::net::Ipv4Addr;

use ipnet::{Ipv4Net, Ipv4Subnets};

use super::layout::high_availability::is_witness;
use super::layout::moosefs::{
    CLIENT_PORT, master_port, port_for_chunkservers, port_for_metaloggers,
};
use super::model::{Cluster, Node, NodeRole};
use super::rule::parse_network_range;

/// The stage of the playbook `provision` that decides who reaches the ports, for `--only`.
pub const STAGE: &str = "firewall";

/// What a port serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PortService {
    /// The master's port for mounts and administrative commands.
    Clients,
    /// The master's port for chunkservers.
    Chunkservers,
    /// The master's port for metaloggers, backups and the warm standby.
    Metaloggers,
    /// A chunkserver's port.
    Chunks,
    WebMonitor,
    /// DRBD's port.
    Replication,
    /// The port of a witness, or the one on which an HA agent answers its peer.
    Votes,
    /// The port for the results of scheduled jobs.
    Jobs,
}

impl PortService {
    /// Returns its name in messages.
    pub fn label(self) -> &'static str {
        match self {
            Self::Clients => "clients",
            Self::Chunkservers => "chunkservers",
            Self::Metaloggers => "metaloggers",
            Self::Chunks => "chunks",
            Self::WebMonitor => "web monitor",
            Self::Replication => "replication",
            Self::Votes => "votes",
            Self::Jobs => "jobs",
        }
    }
}

/// A port of a node, with the sources that need it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePort {
    pub number: u16,
    pub service: PortService,
    /// The networks that need the port, sorted and merged. `0.0.0.0/0` stands for everybody. A node
    /// always reaches its own ports, whether or not it is listed.
    pub sources: Vec<Ipv4Net>,
}

impl NodePort {
    pub fn admits(&self, address: Ipv4Addr) -> bool {
        self.sources.iter().any(|network| network.contains(&address))
    }

    /// Returns whether the port filter closes the port to anybody.
    pub fn is_filtered(&self, cluster: &Cluster) -> bool {
        let admits_everybody = self.sources.contains(&Ipv4Net::default())
            || (self.service == PortService::WebMonitor && cluster.moosefs.cgi_unfiltered);
        cluster.firewall && !admits_everybody
    }

    /// Adds `network` to the sources.
    pub fn admit(&mut self, network: Ipv4Net) {
        self.sources.push(network);
        self.sources = Ipv4Net::aggregate(&self.sources);
    }
}

/// Returns the ports of the node's roles, sorted by number.
pub fn node_ports(cluster: &Cluster, node: &Node) -> Vec<NodePort> {
    let mut services = Vec::new();
    if node.has_role(NodeRole::Master) {
        services.extend([
            (master_port(cluster, "MATOCL_LISTEN_PORT", CLIENT_PORT), PortService::Clients),
            (port_for_chunkservers(cluster), PortService::Chunkservers),
            (port_for_metaloggers(cluster), PortService::Metaloggers),
            (cluster.moosefs.cgi_port, PortService::WebMonitor),
            (cluster.drbd.port, PortService::Replication),
        ]);
    }
    if node.has_role(NodeRole::Master) || is_witness(cluster, node) {
        services.push((cluster.ha.witness_port, PortService::Votes));
    }
    if cluster.runs_jobs(node) {
        services.push((cluster.jobs_port(), PortService::Jobs));
    }
    services.extend(node.chunkservers().map(|server| (server.port(), PortService::Chunks)));
    services.sort_unstable();

    let with_sources = |(number, service)| NodePort {
        number,
        service,
        sources: service_sources(cluster, node, service),
    };
    services.into_iter().map(with_sources).collect()
}

/// Returns whether the port filters of both masters let `address` reach their port for `service`.
pub fn is_admitted(cluster: &Cluster, service: PortService, address: Ipv4Addr) -> bool {
    cluster.masters().into_iter().all(|master| {
        let is_own = cluster.source_addresses(master).any(|own| own == address);
        let admits = |port: &NodePort| port.admits(address) || !port.is_filtered(cluster);
        let ports = node_ports(cluster, master);

        is_own
            || address.is_loopback()
            || ports.iter().filter(|port| port.service == service).all(admits)
    })
}

/// Returns the networks that need `service` on `node`.
fn service_sources(cluster: &Cluster, node: &Node, service: PortService) -> Vec<Ipv4Net> {
    let connects = |other: &&Node| {
        let is_master = other.has_role(NodeRole::Master);
        match service {
            PortService::Clients | PortService::Chunks => true,
            PortService::Chunkservers => other.has_role(NodeRole::Chunkserver),
            PortService::Metaloggers => {
                is_master || other.has_role(NodeRole::Metalogger) || cluster.stores_backups(other)
            }
            PortService::WebMonitor | PortService::Replication | PortService::Votes => is_master,
            // The masters read the results of all jobs, and the other nodes ask the masters whether
            // expiry is paused.
            PortService::Jobs => {
                is_master || (node.has_role(NodeRole::Master) && cluster.runs_jobs(other))
            }
        }
    };
    let nodes = cluster.nodes.iter().filter(connects);
    let hosts = nodes.flat_map(|other| outgoing_addresses(cluster, other)).map(Ipv4Net::from);

    let named: Vec<&String> = match service {
        PortService::Clients | PortService::Chunks => {
            cluster.exports.iter().map(|export| &export.network).collect()
        }
        PortService::WebMonitor => cluster.moosefs.cgi_networks.iter().collect(),
        _ => Vec::new(),
    };
    let networks = named.into_iter().flat_map(|network| parse_prefixes(network));
    Ipv4Net::aggregate(&hosts.chain(networks).collect())
}

/// Returns the addresses from which the node's daemons may connect.
fn outgoing_addresses(cluster: &Cluster, node: &Node) -> Vec<Ipv4Addr> {
    let settings = node.chunkservers().map(|server| server.settings()).chain([&node.metalogger]);
    let bound = settings.filter_map(|settings| settings.get("BIND_HOST")?.parse::<Ipv4Addr>().ok());

    let bound = bound.filter(|address| !address.is_unspecified());
    cluster.source_addresses(node).chain(bound).collect()
}

/// Returns the prefixes that make up a network in the notation of mfsexports.cfg.
fn parse_prefixes(network: &str) -> impl Iterator<Item = Ipv4Net> {
    let range = parse_network_range(network).into_iter();
    range.flat_map(|(first, last)| Ipv4Subnets::new(first.into(), last.into(), 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::parse_inventory_text;

    const INVENTORY: &str = "
name: ports
vip: 10.0.0.10
masters: {disk: /dev/sdb}
drbd: {secret: drbd-secret}
moosefs: {auth: auth-code}
ha: {witness_secret: witness-secret}
exports: [{network: 10.5.0.3-10.5.0.6, path: /}]
chunkservers: {disks: [/mnt/mfs1]}
jobs: {backup: {nodes: [backup]}}
nodes:
  m1: {address: 10.0.0.1, roles: [master]}
  m2: {address: 10.0.0.2, roles: [master]}
  cs: {address: 10.0.0.3, roles: [chunkserver], storage_address: 10.1.0.3}
  backup: {address: 10.0.0.4, roles: [chunkserver]}
  log: {address: 10.0.0.5, roles: [metalogger], metalogger: {BIND_HOST: 10.1.0.5}}
  client: {address: 10.0.0.6, roles: [client]}
";

    fn parse(from: &str, to: &str) -> Option<Cluster> {
        parse_inventory_text("ports.yaml", &INVENTORY.replace(from, to)).ok().map(|i| i.cluster)
    }

    fn with_moosefs_keys(keys: &str) -> Option<Cluster> {
        parse("auth: auth-code", &format!("auth: auth-code, {keys}"))
    }

    fn admits(cluster: &Cluster, service: PortService, address: &str) -> bool {
        is_admitted(cluster, service, address.parse().unwrap())
    }

    #[test]
    fn each_port_of_the_master_admits_the_roles_that_use_it() {
        let cluster = parse_inventory_text("ports.yaml", INVENTORY).unwrap().cluster;
        for (service, address, expected) in [
            (PortService::Clients, "10.0.0.5", true),
            (PortService::Clients, "10.5.0.2", false),
            (PortService::Clients, "10.5.0.3", true),
            (PortService::Clients, "10.5.0.6", true),
            (PortService::Clients, "10.5.0.7", false),
            (PortService::Chunkservers, "10.1.0.3", true),
            (PortService::Chunkservers, "10.0.0.6", false),
            (PortService::Chunkservers, "10.5.0.3", false),
            (PortService::Metaloggers, "10.0.0.10", true),
            (PortService::Metaloggers, "10.0.0.4", true),
            (PortService::Metaloggers, "10.1.0.5", true),
            (PortService::Metaloggers, "10.0.0.3", false),
            (PortService::Replication, "10.0.0.2", true),
            (PortService::Replication, "10.0.0.3", false),
            (PortService::WebMonitor, "10.0.0.6", false),
        ] {
            assert_eq!(admits(&cluster, service, address), expected, "{service:?} {address}");
        }
    }

    #[test]
    fn an_export_to_everybody_opens_only_the_ports_for_clients() {
        let cluster = parse("10.5.0.3-10.5.0.6", "'*'").unwrap();
        assert!(admits(&cluster, PortService::Clients, "203.0.113.1"));
        assert!(!admits(&cluster, PortService::Metaloggers, "203.0.113.1"));
    }

    #[test]
    fn firewall_no_admits_everybody() {
        let cluster = parse("name: ports", "name: ports\nfirewall: no").unwrap();
        assert!(admits(&cluster, PortService::Metaloggers, "203.0.113.1"));
    }

    #[test]
    fn the_inventory_says_who_sees_the_web_monitor() {
        let named = with_moosefs_keys("cgi_networks: [10.7.0.0/24]").unwrap();
        assert!(admits(&named, PortService::WebMonitor, "10.7.0.9"));
        assert!(!admits(&named, PortService::WebMonitor, "10.7.1.9"));

        let public = with_moosefs_keys("cgi_public: yes").unwrap();
        assert!(admits(&public, PortService::WebMonitor, "10.7.1.9"));

        assert!(with_moosefs_keys("cgi_networks: office").is_none());
        assert!(with_moosefs_keys("cgi_networks: 10.7.0.9, cgi_public: no").is_none());
    }
}

//! Drafts the nodes of the inventory. The entry point is [`draft_nodes`].

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::chunkserver::draft_chunkservers;
use super::master::MasterConfig;
use super::settings::{read_daemon_settings, select_inventory_settings};
use super::{DraftNode, NewPair};
use crate::fact::conversion::is_same_host_name;
use crate::fact::hosts::DEFAULT_MASTER_HOST;
use crate::fact::network::InterfaceAddress;
use crate::fact::unmanaged::config::setting_value;
use crate::fact::unmanaged::mounts::MasterService;
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::roles::{self, UnmanagedMasterPair};
use crate::fact::unmanaged::{UnmanagedMachine, mounts};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::model::{DaemonSettings, NodeRole};

/// The masters that the cluster has today.
#[derive(Clone, Copy)]
pub enum MasterSetup<'a> {
    Pair(&'a UnmanagedMasterPair<'a>),
    /// A single master, with the pair that is to replace it.
    Single(&'a NewPair<'a>),
}

/// What is known about the cluster before its nodes are drafted.
pub struct ClusterOutline<'a> {
    pub setup: MasterSetup<'a>,
    pub vip: Ipv4Addr,
    /// The prefix length of the masters' network.
    pub prefix: u8,
    pub master: &'a MasterConfig<'a>,
}

impl ClusterOutline<'_> {
    /// Returns the masters of the inventory, the preferred one first.
    fn masters(&self) -> [&UnmanagedMachine; 2] {
        match self.setup {
            MasterSetup::Pair(pair) => [pair.active, pair.standby],
            MasterSetup::Single(pair) => pair.masters,
        }
    }

    fn is_master(&self, machine: &UnmanagedMachine) -> bool {
        self.masters().into_iter().any(|master| std::ptr::eq(machine, master))
    }

    /// Returns the single master, if the cluster has one.
    fn old_master(&self) -> Option<&UnmanagedMachine> {
        match self.setup {
            MasterSetup::Pair(_) => None,
            MasterSetup::Single(pair) => Some(pair.old),
        }
    }

    /// Returns the addresses of `machine` from which it is connected to the serving mfsmaster.
    fn source_addresses_of(&self, machine: &UnmanagedMachine) -> Vec<Ipv4Addr> {
        let serving = self.old_master().unwrap_or(self.masters()[0]);
        let ports = [
            ("MATOCS_LISTEN_PORT", 9420),
            ("MATOCL_LISTEN_PORT", 9421),
            ("MATOML_LISTEN_PORT", 9419),
        ]
        .map(|(key, default)| serving.configured_port("mfsmaster", key, default));

        let connections =
            serving.daemon("mfsmaster").into_iter().flat_map(|master| &master.connections);
        let sources = connections
            .filter(|(local, _)| ports.contains(&local.port()))
            .map(|(_, remote)| *remote.ip());
        sources
            .filter(|source| {
                *source != self.vip && !source.is_loopback() && machine.network.has_address(*source)
            })
            .collect()
    }

    /// Returns the YAML entries of the machine's `storage`, which only masters have.
    fn storage_entries(&self, machine: &UnmanagedMachine) -> Vec<String> {
        let position = self.masters().into_iter().position(|master| std::ptr::eq(machine, master));
        match (position, self.setup) {
            (None, _) => Vec::new(),
            (Some(_), MasterSetup::Pair(pair)) => {
                let is_active = std::ptr::eq(machine, pair.active);
                let volume @ (vg, lv) = if is_active { &pair.volume } else { &pair.standby_volume };

                let mut entries = roles::storage_entries(machine, vg);
                if *volume != pair.volume {
                    entries.extend([format!("vg: {vg}"), format!("lv: {lv}")]);
                }
                entries
            }
            (Some(position), MasterSetup::Single(pair)) => pair.storage[position].clone(),
        }
    }
}

/// Returns a node for each machine with a MooseFS component, and adds remarks about the machines.
/// Fails if a node has no usable address.
pub fn draft_nodes(
    machines: &[UnmanagedMachine],
    cluster: &ClusterOutline,
    remarks: &mut AdoptionRemarks,
) -> Result<Vec<DraftNode>, String> {
    let mut nodes = Vec::new();
    for (machine, name) in machines.iter().zip(roles::choose_node_names(machines)) {
        nodes.extend(draft_node(machine, name, cluster, remarks)?);
    }

    // The active master comes first, which makes it the preferred one.
    nodes.sort_by_key(|node| {
        (
            node.name != cluster.masters()[0].name(),
            !node.roles.contains(&NodeRole::Master),
            !node.roles.contains(&NodeRole::Chunkserver),
        )
    });
    Ok(nodes)
}

/// Drafts one node. Returns `None` for a machine without a MooseFS component.
fn draft_node(
    machine: &UnmanagedMachine,
    name: String,
    cluster: &ClusterOutline,
    remarks: &mut AdoptionRemarks,
) -> Result<Option<DraftNode>, String> {
    let is_master = cluster.is_master(machine);
    let mut roles = roles::detect_roles(machine, is_master);
    if cluster.old_master().is_some_and(|old| std::ptr::eq(old, machine)) {
        // It needs a role, because the conversion works on the nodes of the inventory.
        roles.insert(NodeRole::Metalogger);
    }

    if roles.is_empty() {
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            "no MooseFS component was found",
            "the machine is left out of the inventory",
        );
        return Ok(None);
    }

    if is_master && name != machine.name() {
        let advice = "change the name in DRBD's configuration on both masters, then on this \
                      node with `hostnamectl set-hostname`: use letters, digits and hyphens";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            "the host name is not valid in an inventory, and DRBD needs both names to match",
            advice,
        );
    }

    let address = choose_address(machine, &name, cluster)?;
    if let (true, MasterSetup::Pair(pair)) = (is_master, cluster.setup) {
        note_replication_address_change(machine, address, pair, remarks);
    }

    // The virtual IP and the name `mfsmaster` will lead to whichever master is active.
    let is_host_moving = cluster.old_master().is_some()
        && (machine.location.ssh_address == Some(cluster.vip)
            || is_same_host_name(machine.ssh_host(), DEFAULT_MASTER_HOST));
    let is_needed = |key: &&String| match key.strip_prefix("host: ") {
        Some(host) => !is_host_moving && host != address.to_string(),
        None => true,
    };

    let mut node = DraftNode {
        name,
        address,
        roles,
        ssh: machine.ssh.iter().filter(is_needed).cloned().collect(),
        storage: cluster.storage_entries(machine),
        storage_address: None,
        disks: Vec::new(),
        instances: Vec::new(),
        mounts: Vec::new(),
        chunkserver: DaemonSettings::new(),
        metalogger: DaemonSettings::new(),
    };
    add_role_configuration(machine, cluster, &mut node, remarks);
    Ok(Some(node))
}

/// Returns the machine's own address in the network of `vip`.
pub fn address_in_vip_network(
    machine: &UnmanagedMachine,
    vip: Ipv4Addr,
) -> Option<&InterfaceAddress> {
    machine.network.addresses.iter().find(|own| {
        own.address != vip
            && Ipv4Net::new(own.address, own.prefix).is_ok_and(|network| network.contains(&vip))
    })
}

/// Returns the address that the node `name` gets in the inventory.
fn choose_address(
    machine: &UnmanagedMachine,
    name: &str,
    cluster: &ClusterOutline,
) -> Result<Ipv4Addr, String> {
    let ClusterOutline { vip, prefix, .. } = *cluster;
    let connected = cluster.source_addresses_of(machine);
    let network = Ipv4Net::new(vip, prefix).ok();
    let connected_in_network =
        connected.iter().find(|address| network.is_some_and(|network| network.contains(*address)));
    if let Some(address) = connected_in_network.filter(|_| !cluster.is_master(machine)) {
        return Ok(*address);
    }
    if let Some(own) = address_in_vip_network(machine, vip) {
        return Ok(own.address);
    }

    let problem = format!("{name} has no address in the network of {vip}/{prefix}");
    if cluster.is_master(machine) {
        return Err(problem);
    }

    // Nodes other than the masters may be behind a router.
    let given_address = machine
        .ssh_host()
        .parse::<Ipv4Addr>()
        .ok()
        .filter(|address| machine.network.has_address(*address));
    let given_if_connected = given_address.filter(|address| connected.contains(address));
    given_if_connected
        .or(connected.first().copied())
        .or(given_address)
        .or(machine.location.ssh_address)
        .ok_or_else(|| format!("{problem}: specify the machine by its address, not by a name"))
}

/// Adds a remark if DRBD on this master replicates over another address than `address`.
fn note_replication_address_change(
    machine: &UnmanagedMachine,
    address: Ipv4Addr,
    pair: &UnmanagedMasterPair,
    remarks: &mut AdoptionRemarks,
) {
    let replication_address =
        pair.resource.hosts.iter().find(|h| h.name == machine.name()).and_then(|h| h.address);
    if let Some((other, _)) = replication_address.filter(|(other, _)| *other != address) {
        let advice = format!("DRBD will use {address}: mfsctl supports one address per node");
        remarks.add_difference(
            "drbd:address",
            Some(machine.name()),
            format!("DRBD replicates over {other}"),
            advice,
        );
    }
}

/// Fills in the settings, disks and mounts that belong to the roles of `node`.
fn add_role_configuration(
    machine: &UnmanagedMachine,
    cluster: &ClusterOutline,
    node: &mut DraftNode,
    remarks: &mut AdoptionRemarks,
) {
    let ClusterOutline { vip, master, .. } = *cluster;
    let old_master = cluster.old_master();
    if node.roles.contains(&NodeRole::Metalogger) {
        let daemon = MooseFsDaemon::Metalogger;
        let configured = read_daemon_settings(machine, daemon, remarks);
        check_metalogger_master(machine, &configured, cluster, remarks);
        node.metalogger = select_inventory_settings(daemon, machine, &configured, remarks);
    }

    if node.roles.contains(&NodeRole::Chunkserver) {
        draft_chunkservers(machine, vip, old_master, master, node, remarks);
    }

    if node.roles.contains(&NodeRole::Client) {
        let masters = old_master.map_or(cluster.masters(), |old| [old, old]);
        let service = MasterService { vip, masters, old_master };
        let exports = master.exports.as_slice();
        node.mounts = mounts::draft_mounts(machine, &service, (node.address, exports), remarks);
    }
}

/// Adds a blocker if the machine's running metalogger copies the metadata of another cluster. The
/// adoption would point it to this one, and overwrite those copies.
fn check_metalogger_master(
    machine: &UnmanagedMachine,
    configured: &[(String, String)],
    cluster: &ClusterOutline,
    remarks: &mut AdoptionRemarks,
) {
    let host = setting_value(configured, "MASTER_HOST").unwrap_or(DEFAULT_MASTER_HOST);
    let is_own = |address: Ipv4Addr| {
        let mut masters = cluster.masters().into_iter().chain(cluster.old_master());
        address == cluster.vip || masters.any(|master| master.network.has_address(address))
    };
    let other = machine.discovery.names.get(host).filter(|address| !is_own(**address));

    if let Some(other) = other.filter(|_| machine.daemon("mfsmetalogger").is_some()) {
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("its metalogger follows {other}, which is not a master of this cluster"),
            "correct MASTER_HOST in mfsmetalogger.cfg and restart it, or move it to another machine",
        );
    }
}

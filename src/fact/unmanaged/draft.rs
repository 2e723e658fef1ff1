//! Derives an inventory draft, and remarks for the operator, from the facts of an unmanaged
//! cluster's machines. The entry point is [`draft_inventory`].

mod chunkserver;
mod exports;
mod ha_settings;
mod ip_map;
mod manager_duties;
mod master;
mod nodes;
mod process;
mod settings;
mod single_master;
mod web_monitor;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

pub use exports::{exports_in_effect, is_loaded_as};
use master::draft_master_config;
use nodes::{ClusterOutline, MasterSetup, address_in_vip_network, draft_nodes};
pub use process::control_command;
pub use settings::setting_difference_name;
pub use single_master::{NewPair, draft_conversion, find_single_master};
pub use web_monitor::{WebMonitor, WebMonitorReach};

use super::ha_config::DrbdResourceConfig;
use super::remark::AdoptionRemarks;
use super::roles::find_vrrp_instance;
use super::{UnmanagedMachine, manager, roles};
use crate::inventory::model::{
    ChunkDisk, ChunkserverInstance, ClientMount, DaemonSettings, ExportRule, IpMapSection,
    NodeRole, TopologyEntry, VersionLine,
};
use crate::inventory::secret::Secret;

/// The discovered configuration of an unmanaged cluster, from which its inventory is rendered.
#[derive(Debug, Clone)]
pub struct InventoryDraft {
    pub name: String,
    /// The virtual IP, the prefix length of the masters' network, and the virtual IP's host name.
    pub vip: (Ipv4Addr, u8, String),
    /// Volume group and logical volume.
    pub volume: (String, String),
    pub mount_point: String,
    /// The metadata directory, relative to the mount point.
    pub data_dir: String,
    pub resource: DrbdResourceConfig,
    pub version: VersionLine,
    /// The master's AUTH_CODE, if it has one.
    pub auth: Option<Secret>,
    pub web_monitor: WebMonitor,
    pub master: DaemonSettings,
    /// virtual_router_id.
    pub router_id: Option<u8>,
    /// Where packages come from: `official` or `distribution`.
    pub package_source: &'static str,
    /// Who may mount what.
    pub exports: Vec<ExportRule>,
    /// Racks.
    pub topology: Vec<TopologyEntry>,
    pub ipmap: Vec<IpMapSection>,
    /// The nodes, with the active master first.
    pub nodes: Vec<DraftNode>,
}

/// One node of an [`InventoryDraft`].
#[derive(Debug, Clone)]
pub struct DraftNode {
    /// Its name in the inventory.
    pub name: String,
    /// Its address in the cluster's network.
    pub address: Ipv4Addr,
    /// The address under which the master lists its chunkservers, if that is another one.
    pub storage_address: Option<Ipv4Addr>,
    pub roles: BTreeSet<NodeRole>,
    /// Keys of `ssh`.
    pub ssh: Vec<String>,
    /// Masters: keys of `storage`.
    pub storage: Vec<String>,
    /// Chunkservers: data directories, including those of the instances.
    pub disks: Vec<ChunkDisk>,
    pub instances: Vec<ChunkserverInstance>,
    /// Clients: mounts.
    pub mounts: Vec<ClientMount>,
    /// Settings of mfschunkserver.cfg.
    pub chunkserver: DaemonSettings,
    /// Settings of mfsmetalogger.cfg.
    pub metalogger: DaemonSettings,
}

/// Combines the facts of all `machines` into an inventory draft for the cluster `name`, and adds to
/// `remarks` what blocks the adoption or will change.
///
/// # Errors
/// Returns a message if something that an inventory needs is missing. The remarks made until then
/// remain in `remarks`.
pub fn draft_inventory(
    machines: &[UnmanagedMachine],
    name: &str,
    remarks: &mut AdoptionRemarks,
) -> Result<InventoryDraft, String> {
    let pair = roles::find_master_pair(machines)?;
    let active = pair.active;
    let masters = [active, pair.standby];
    let setup = manager::read_manager_setup(masters)?;

    let shared = setup
        .as_ref()
        .map_or_else(|| roles::keepalived_addresses(masters), manager::ManagerSetup::addresses);
    let vip = roles::find_virtual_ip(machines, masters, &shared)
        .ok_or_else(|| roles::describe_missing_virtual_ip(active))?;
    let prefix = address_in_vip_network(active, vip).map(|own| own.prefix);
    let prefix = prefix.ok_or_else(|| {
        format!("{} has no address in the network of the virtual IP {vip}", active.name())
    })?;

    let data = roles::locate_metadata(active, &pair.device, remarks)?;
    let master = draft_master_config(active, masters, vip, remarks)?;
    let master_name = roles::find_master_host_name(machines, vip);

    let cluster = ClusterOutline { setup: MasterSetup::Pair(&pair), vip, prefix, master: &master };
    let nodes = draft_nodes(machines, &cluster, remarks)?;
    for machine in masters {
        ha_settings::check_ha_configuration(machine, &pair.resource.name, vip, remarks);
    }
    if let Some(setup) = &setup {
        let service = manager_duties::MasterService {
            vip,
            resource: &pair.resource.name,
            mount_point: &data.mount_point,
        };
        manager_duties::check_manager_duties(setup, &service, remarks);
    }

    Ok(InventoryDraft {
        name: name.to_owned(),
        vip: (vip, prefix, master_name),
        volume: pair.volume,
        mount_point: data.mount_point,
        data_dir: data.directory,
        resource: pair.resource,
        version: master.version,
        auth: master.auth_code.map(Secret::new),
        web_monitor: WebMonitor::find(&masters),
        master: master.settings,
        router_id: masters.into_iter().find_map(|m| find_vrrp_instance(m, vip)?.router_id),
        package_source: roles::detect_package_source(active),
        exports: master.exports,
        topology: master.topology,
        ipmap: master.ipmap,
        nodes,
    })
}

/// Fails if one of the `managers`, each a unit and a process, runs on one of the `masters`.
fn refuse_cluster_managers(
    masters: &[&UnmanagedMachine],
    managers: &[(&str, &str)],
) -> Result<(), String> {
    for master in masters {
        let running = managers.iter().find_map(|&(unit, process)| {
            let unit = master.units.get(unit).is_active().then_some(unit);
            unit.or(master.daemon(process).map(|_| process))
        });
        if let Some(manager) = running {
            let advice = "mfsctl replaces that program only around a pair with DRBD, so disable \
                          it, or choose another master";
            return Err(format!(
                "{manager} runs on {}, and would also perform failovers: {advice}",
                master.name()
            ));
        }
    }
    Ok(())
}

//! Derives an inventory draft, and remarks for the operator, from the facts of an unmanaged
//! cluster's machines. The entry point is [`draft_inventory`].

mod chunkserver;
mod master;
mod nodes;
mod settings;
mod single_master;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use master::draft_master_config;
use nodes::{ClusterOutline, MasterSetup, address_in_vip_network, draft_nodes};
pub use single_master::{NewPair, draft_conversion, find_single_master};

use super::config::{self, setting_value};
use super::ha_config::{self, DrbdResourceConfig};
use super::remark::{AdoptionRemarks, RemarkSeverity};
use super::roles::find_vrrp_instance;
use super::{UnmanagedMachine, roles};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{
    ChunkDisk, ClientMount, DaemonSettings, ExportRule, NodeRole, TopologyEntry, VersionLine,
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
    /// AUTH_CODE.
    pub auth: Secret,
    /// The web monitor's port, if one was configured.
    pub cgi_port: Option<u16>,
    pub master: DaemonSettings,
    /// virtual_router_id.
    pub router_id: Option<u8>,
    /// Where packages come from: `official` or `distribution`.
    pub package_source: &'static str,
    /// Who may mount what.
    pub exports: Vec<ExportRule>,
    /// Racks.
    pub topology: Vec<TopologyEntry>,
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
    pub roles: BTreeSet<NodeRole>,
    /// Keys of `ssh`.
    pub ssh: Vec<String>,
    /// Masters: keys of `storage`.
    pub storage: Vec<String>,
    /// Chunkservers: data directories.
    pub disks: Vec<ChunkDisk>,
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
    refuse_cluster_managers(masters)?;

    let vip = roles::find_virtual_ip(machines, masters).ok_or(
        "neither master has a keepalived.conf with a virtual IP: mfsctl does not know which \
         address clients connect to",
    )?;
    let prefix = address_in_vip_network(active, vip).map(|own| own.prefix);
    let prefix = prefix.ok_or_else(|| {
        format!("{} has no address in the network of the virtual IP {vip}", active.name())
    })?;

    let data = roles::locate_metadata(active, &pair.device, remarks)?;
    let master = draft_master_config(active, vip, true, remarks)?;
    let master_name = roles::find_master_host_name(machines, vip);

    let cluster = ClusterOutline { setup: MasterSetup::Pair(&pair), vip, prefix, master: &master };
    let nodes = draft_nodes(machines, &cluster, remarks)?;
    note_dropped_ha_settings(&masters, vip, remarks);

    Ok(InventoryDraft {
        name: name.to_owned(),
        vip: (vip, prefix, master_name),
        volume: pair.volume,
        mount_point: data.mount_point,
        data_dir: data.directory,
        resource: pair.resource,
        version: master.version,
        auth: Secret::new(master.auth_code),
        cgi_port: masters.into_iter().find_map(web_monitor_port),
        master: master.settings,
        router_id: masters.into_iter().find_map(|m| find_vrrp_instance(m, vip)?.router_id),
        package_source: roles::detect_package_source(active),
        exports: master.exports,
        topology: master.topology,
        nodes,
    })
}

/// Fails if a cluster manager other than keepalived runs on a master.
fn refuse_cluster_managers(masters: [&UnmanagedMachine; 2]) -> Result<(), String> {
    for master in masters {
        if let Some(unit) =
            super::CLUSTER_MANAGERS.into_iter().find(|unit| master.units.get(unit).is_active())
        {
            let advice = "mfsctl only adopts clusters that use keepalived, so first move the \
                          virtual IP to keepalived, and disable that unit";
            return Err(format!(
                "{unit} runs on {}, and would also perform failovers: {advice}",
                master.name()
            ));
        }
    }
    Ok(())
}

/// Returns the port configured for a master's web monitor, from `mfscgiserv -P 9500` or from the
/// configuration of its successor, mfsgui.
fn web_monitor_port(machine: &UnmanagedMachine) -> Option<u16> {
    if let Some(server) = machine.daemon("mfscgiserv") {
        let line = server.arguments.join(" ");
        return line.split_once(" -P")?.1.split_whitespace().next()?.parse().ok();
    }
    let (settings, _) = config::parse_daemon_settings(machine.file_text(moosefs_layout::GUI_CFG));
    setting_value(&settings, "GUISERV_LISTEN_PORT")?.parse().ok()
}

/// Adds remarks about the DRBD and keepalived settings and mail scripts that adoption drops,
/// because mfsctl writes both configurations itself.
fn note_dropped_ha_settings(
    masters: &[&UnmanagedMachine],
    vip: Ipv4Addr,
    remarks: &mut AdoptionRemarks,
) {
    for machine in masters {
        let others = ha_config::unsupported_drbd_settings(&roles::drbd_config_text(machine));
        if !others.is_empty() {
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("DRBD: {}", others.join("; ")),
                "mfsctl writes DRBD's configuration itself, without these settings",
            );
        }

        let sends_mail = |path: &&String| {
            let text = machine.file_text(path);
            path.starts_with("/etc/keepalived/")
                && ["smtplib", "sendmail", "mail -s", "mailx"]
                    .iter()
                    .any(|word| text.contains(word))
        };
        for path in machine.files.iter().map(|(path, _)| path).filter(sends_mail) {
            let advice = "the script will no longer be called: add its accounts and recipients \
                          under `notify:` (mfsctl docs alerts), and remove it";
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("{path} sends mail"),
                advice,
            );
        }

        let Some(vrrp) = find_vrrp_instance(machine, vip) else { continue };
        if vrrp.has_password {
            let advice = "the password is dropped: adverts go only to the other master, and are \
                          faster without a password";
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                "keepalived has a password",
                advice,
            );
        }

        if !vrrp.mail_recipients.is_empty() {
            let advice = "add the recipients under `notify:`, with a mail server: mfsctl docs \
                          alerts";
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("keepalived mails {}", vrrp.mail_recipients.join(", ")),
                advice,
            );
        }
    }
}

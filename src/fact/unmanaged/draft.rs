//! Derives an inventory draft, and remarks for the operator, from the facts of an unmanaged
//! cluster's machines. The entry point is [`draft_inventory`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::config::{self, setting_value};
use super::ha_config::{self, DrbdResourceConfig};
use super::remark::{AdoptionRemarks, RemarkSeverity};
use super::roles::find_vrrp_instance;
use super::{UnmanagedMachine, mounts, roles};
use crate::fact::network::InterfaceAddress;
use crate::fact::release;
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{
    ChunkDisk, ClientMount, DaemonSettings, ExportRule, NodeRole, TopologyEntry, VersionLine,
};
use crate::inventory::rule;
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

/// Settings that failover requires to have these values. mfsctl writes them itself, or they are the
/// default.
const HA_SETTINGS: &[(MooseFsDaemon, &str, &str)] = &[
    (MooseFsDaemon::Master, "CHANGELOG_SAVE_MODE", "2"),
    (MooseFsDaemon::Master, "MATOCS_TIMEOUT", "10"),
    (MooseFsDaemon::Metalogger, "MASTER_RECONNECTION_DELAY", "1"),
    (MooseFsDaemon::Metalogger, "META_DOWNLOAD_FREQ", "1"),
    (MooseFsDaemon::Metalogger, "BACK_META_KEEP_PREVIOUS", "3"),
    (MooseFsDaemon::Chunkserver, "MASTER_RECONNECTION_DELAY", "1"),
    (MooseFsDaemon::Chunkserver, "MASTER_TIMEOUT", "10"),
    (MooseFsDaemon::Chunkserver, "HDD_FSYNC_BEFORE_CLOSE", "1"),
];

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
    let standby = pair.standby;
    for master in [active, standby] {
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

    let vip = roles::find_virtual_ip(machines, [active, standby]).ok_or(
        "neither master has a keepalived.conf with a virtual IP: mfsctl does not know which \
         address clients connect to",
    )?;
    let address_in_vip_network = |m: &UnmanagedMachine| {
        let fits = |a: &&InterfaceAddress| {
            a.address != vip
                && Ipv4Net::new(a.address, a.prefix).is_ok_and(|network| network.contains(&vip))
        };
        m.network.addresses.iter().find(fits).map(|a| (a.address, a.prefix))
    };

    let prefix = address_in_vip_network(active).map(|(_, prefix)| prefix);
    let prefix = prefix.ok_or_else(|| {
        format!("{} has no address in the network of the virtual IP {vip}", active.name())
    })?;
    let data = roles::locate_metadata(active, &pair.device, remarks)?;
    let version = detect_version_line(active)?;
    let (settings, unparsed) = config::parse_daemon_settings(
        active.file_text(active.config_path("mfsmaster", moosefs_layout::MASTER_CFG)),
    );
    note_unknown_lines(remarks, active, moosefs_layout::MASTER_CFG, &unparsed);

    let auth = setting_value(&settings, "AUTH_CODE").unwrap_or_default().to_owned();
    if auth.is_empty() {
        // Before 3.0.104 a reload of a chunkserver may delete chunks
        // (`capability::RELOAD_KEEPS_CHUNKS`).
        let advice = "set one in mfschunkserver.cfg of every chunkserver, restart them one after \
                      the other, then set it in mfsmaster.cfg and reload mfsmaster";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            "mfsmaster.cfg has no AUTH_CODE: anybody can join as a chunkserver",
            advice,
        );
    }

    let exports_cfg =
        setting_value(&settings, "EXPORTS_FILENAME").unwrap_or(moosefs_layout::EXPORTS_CFG);
    let (exports, unparsed) = config::parse_exports_config(active.file_text(exports_cfg));
    if exports.is_empty() && unparsed.is_empty() {
        let advice = "add the exports to that file and reload mfsmaster: an inventory without \
                      exports lets every machine mount everything";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("{exports_cfg} has no exports"),
            advice,
        );
    }

    if !unparsed.is_empty() {
        let advice = "write them as `NETWORK PATH options`, without a trailing comment, with \
                      password= instead of md5pass=, and reload mfsmaster";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("mfsexports.cfg has {} lines that mfsctl cannot reproduce", unparsed.len()),
            advice,
        );
    }

    let topology = config::parse_topology_config(active.file_text(
        setting_value(&settings, "TOPOLOGY_FILENAME").unwrap_or(moosefs_layout::TOPOLOGY_CFG),
    ));
    if let Some(line) = topology.1.first() {
        let advice = "give each rack a number, as in `10.0.1.0/24 1`, and reload mfsmaster: an \
                      inventory does not support rack names";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("mfstopology.cfg has the line {line:?}"),
            advice,
        );
    }

    let master =
        select_inventory_settings(MooseFsDaemon::Master, version, active, &settings, remarks);
    let works_on_both = |host: &str| {
        ["*", "0.0.0.0"].contains(&host)
            || host.parse() == Ok(vip)
            || active.discovery.names.get(host) == Some(&vip)
    };
    for (key, host) in
        master.iter().filter(|(key, host)| key.ends_with("_LISTEN_HOST") && !works_on_both(host))
    {
        let advice = "set it to `*`, and reload mfsmaster: both masters get the same settings, and \
                      must serve at the virtual IP";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("mfsmaster: {key} = {host}"),
            advice,
        );
    }

    let names = roles::choose_node_names(machines);
    let master_name = roles::find_master_host_name(machines, vip);
    let mut nodes = Vec::new();
    for (machine, name) in machines.iter().zip(names) {
        let is_master = std::ptr::eq(machine, active) || std::ptr::eq(machine, standby);
        let roles = roles::detect_roles(machine, is_master);
        if roles.is_empty() {
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                "no MooseFS component was found",
                "the machine is left out of the inventory",
            );
            continue;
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

        // Nodes other than the masters may be behind a router.
        let given_address = machine
            .ssh_host()
            .parse::<Ipv4Addr>()
            .ok()
            .filter(|address| machine.network.has_address(*address));
        let reached = given_address.or(machine.location.ssh_address).filter(|_| !is_master);
        let address =
            address_in_vip_network(machine).map(|(a, _)| a).or(reached).ok_or_else(|| {
                let fix = if is_master {
                    ""
                } else {
                    ": specify the machine by its address, not by a name"
                };
                format!("{name} has no address in the network of {vip}/{prefix}{fix}")
            })?;

        let replication_address = pair
            .resource
            .hosts
            .iter()
            .find(|h| is_master && h.name == machine.name())
            .and_then(|h| h.address);
        if let Some((other, _)) = replication_address.filter(|(other, _)| *other != address) {
            let advice = format!("DRBD will use {address}: mfsctl supports one address per node");
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("DRBD replicates over {other}"),
                advice,
            );
        }

        let mut node = DraftNode {
            name,
            address,
            roles,
            ssh: machine
                .ssh
                .iter()
                .filter(|key| **key != format!("host: {address}"))
                .cloned()
                .collect(),
            storage: if is_master {
                roles::storage_entries(machine, &pair.volume.0)
            } else {
                Vec::new()
            },
            disks: Vec::new(),
            mounts: Vec::new(),
            chunkserver: DaemonSettings::new(),
            metalogger: DaemonSettings::new(),
        };

        if node.roles.contains(&NodeRole::Metalogger) {
            let (settings, unparsed) =
                config::parse_daemon_settings(machine.file_text(
                    machine.config_path("mfsmetalogger", moosefs_layout::METALOGGER_CFG),
                ));
            note_unknown_lines(remarks, machine, moosefs_layout::METALOGGER_CFG, &unparsed);
            node.metalogger = select_inventory_settings(
                MooseFsDaemon::Metalogger,
                version,
                machine,
                &settings,
                remarks,
            );
        }

        if node.roles.contains(&NodeRole::Chunkserver) {
            draft_chunkserver(machine, version, (vip, auth.as_str()), &mut node, remarks);
        }
        if node.roles.contains(&NodeRole::Client) {
            node.mounts = mounts::draft_mounts(
                machine,
                vip,
                [active, standby],
                (address, exports.as_slice()),
                remarks,
            );
        }
        nodes.push(node);
    }

    // The active master comes first, which makes it the preferred one.
    nodes.sort_by_key(|node| {
        (
            node.name != active.name(),
            !node.roles.contains(&NodeRole::Master),
            !node.roles.contains(&NodeRole::Chunkserver),
        )
    });
    note_dropped_ha_settings(&[active, standby], vip, remarks);
    Ok(InventoryDraft {
        name: name.to_owned(),
        vip: (vip, prefix, master_name),
        volume: pair.volume,
        mount_point: data.mount_point,
        data_dir: data.directory,
        resource: pair.resource,
        version,
        auth: Secret::new(auth),
        cgi_port: [active, standby].into_iter().find_map(web_monitor_port),
        master,
        router_id: [active, standby]
            .into_iter()
            .find_map(|m| find_vrrp_instance(m, vip)?.router_id),
        package_source: roles::detect_package_source(active),
        exports,
        topology: topology.0,
        nodes,
    })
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

/// Returns the MooseFS major version of the active master's package. Fails if there is no package
/// or the version is not supported.
fn detect_version_line(active: &UnmanagedMachine) -> Result<VersionLine, String> {
    let missing = || {
        format!(
            "{}: mfsmaster was not installed from a package, so mfsctl cannot keep it up to date",
            active.name()
        )
    };
    let text =
        release::upstream_version(active.packages.version("moosefs-master").ok_or_else(missing)?)
            .to_owned();
    match text.split('.').next() {
        Some("2") => Ok(VersionLine::V2),
        Some("3") => Ok(VersionLine::V3),
        Some("4") => Ok(VersionLine::V4),
        _ => Err(format!("{}: MooseFS {text} is not supported", active.name())),
    }
}

/// Adds a remark that the file at `path` has lines that are not settings, unless `lines` is empty.
fn note_unknown_lines(
    remarks: &mut AdoptionRemarks,
    machine: &UnmanagedMachine,
    path: &str,
    lines: &[String],
) {
    // A line may contain a secret, so only the number of lines is reported.
    if !lines.is_empty() {
        let lines = if lines.len() == 1 {
            "1 line that is".to_owned()
        } else {
            format!("{} lines that are", lines.len())
        };
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            format!("{path} has {lines} not in the form KEY = VALUE"),
            "the daemon ignores such lines, and so does mfsctl",
        );
    }
}

/// Returns the `configured` settings of a daemon that go into the inventory: all except those that
/// mfsctl writes itself and those that the daemon does not accept. Adds remarks about values that
/// change, are dropped or block the adoption.
fn select_inventory_settings(
    daemon: MooseFsDaemon,
    version: VersionLine,
    machine: &UnmanagedMachine,
    configured: &[(String, String)],
    remarks: &mut AdoptionRemarks,
) -> DaemonSettings {
    let program = daemon.program();
    let mut settings = DaemonSettings::new();
    for (key, value) in configured {
        let required = HA_SETTINGS.iter().find(|(of, name, _)| *of == daemon && name == key);
        if let Some((_, _, required)) = required {
            if required != value {
                remarks.add_for_machine(
                    RemarkSeverity::Change,
                    machine,
                    format!("{program}: {key} = {value}"),
                    format!("becomes {required}, for automatic failover"),
                );
            }
            continue;
        }

        let packaged = match key.as_str() {
            "WORKING_USER" | "WORKING_GROUP" => Some("mfs"),
            "DATA_PATH" if daemon != MooseFsDaemon::Master => Some(moosefs_layout::DATA_DIR),
            _ => None,
        };
        if let Some(packaged) = packaged {
            if value.trim_end_matches('/') != packaged {
                let advice = format!(
                    "stop {program}, change the owner or location of its files to {packaged}, and \
                     correct {key}"
                );
                remarks.add_for_machine(
                    RemarkSeverity::Blocker,
                    machine,
                    format!("{program}: {key} = {value}; mfsctl needs {packaged}"),
                    advice,
                );
            }
            continue;
        }

        if daemon.managed_setting_hint(key).is_some() {
            continue;
        }
        match daemon.check_setting(version, key, value) {
            Ok(()) => {
                settings.insert(key.clone(), value.clone());
            }
            Err(fault) => remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                fault.message,
                format!("the setting is dropped; {}", fault.fix),
            ),
        }
    }
    settings
}

/// Fills in a chunkserver's settings and data directories in `node`, and adds remarks about its
/// problems. `vip` and `auth` are the master's virtual IP and AUTH_CODE.
fn draft_chunkserver(
    machine: &UnmanagedMachine,
    version: VersionLine,
    (vip, auth): (Ipv4Addr, &str),
    node: &mut DraftNode,
    remarks: &mut AdoptionRemarks,
) {
    let (found, unparsed) = config::parse_daemon_settings(
        machine.file_text(machine.config_path("mfschunkserver", moosefs_layout::CHUNKSERVER_CFG)),
    );
    note_unknown_lines(remarks, machine, moosefs_layout::CHUNKSERVER_CFG, &unparsed);

    let directory = machine.daemon("mfschunkserver").map(|daemon| &daemon.directory);
    // Instances are distinguished by their working directory, where each has its lock.
    let others = machine
        .discovery
        .daemons
        .iter()
        .filter(|other| other.name == "mfschunkserver" && Some(&other.directory) != directory);
    for other in others {
        let found = format!(
            "another mfschunkserver is running, with {}",
            other.config_path().unwrap_or(&other.directory)
        );
        let advice = "mfsctl manages one chunkserver per machine, and leaves this one unchanged. \
                      When all chunks are fully replicated, you can stop it and add its \
                      directories to mfshdd.cfg of the first chunkserver";
        remarks.add_for_machine(RemarkSeverity::Change, machine, found, advice);
    }

    let host = setting_value(&found, "MASTER_HOST").unwrap_or(config::DEFAULT_MASTER_HOST);
    if let Some(other) = machine.discovery.names.get(host).filter(|address| **address != vip) {
        let advice = "correct MASTER_HOST or /etc/hosts, and restart the chunkserver: after a \
                      failover or switchover, its chunks would be missing";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("its master {host} is {other}, not the virtual IP {vip}"),
            advice,
        );
    }

    if setting_value(&found, "AUTH_CODE").unwrap_or_default() != auth {
        let advice = "correct it in mfschunkserver.cfg and restart the chunkserver: the master \
                      refuses it";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            "its AUTH_CODE differs from the master's",
            advice,
        );
    }

    node.chunkserver =
        select_inventory_settings(MooseFsDaemon::Chunkserver, version, machine, &found, remarks);
    let path = setting_value(&found, "HDD_CONF_FILENAME").unwrap_or(moosefs_layout::HDD_CFG);
    let (directories, unparsed) = config::parse_hdd_config(machine.file_text(path));
    let (unwritable, unparsed): (Vec<_>, Vec<_>) = unparsed
        .into_iter()
        .partition(|line| line.trim_start_matches(config::HDD_MARKS).starts_with('/'));
    note_unknown_lines(remarks, machine, path, &unparsed);
    for line in unwritable {
        let advice = "write it as `PATH` or `PATH LIMIT`, with no space in the path: mfsctl would \
                      leave it out, and its chunks would be missing";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("{path} has the line {line:?}"),
            advice,
        );
    }

    if directories.is_empty() {
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("{path} names no directory"),
            "add the chunk directories to that file",
        );
    }

    for directory in directories {
        if let Err(rule) = rule::validate_mount_path(&directory.path) {
            remarks.add_for_machine(
                RemarkSeverity::Blocker,
                machine,
                format!("chunks are stored in {}", directory.path),
                rule,
            );
        }

        let limit = directory.limit.filter(|limit| {
            let validation = rule::validate_disk_limit(limit);
            if let Err(rule) = validation {
                let found = format!("{path}: the limit {limit} of {}", directory.path);
                remarks.add_for_machine(
                    RemarkSeverity::Change,
                    machine,
                    found,
                    format!("the limit is dropped; in `disks:`, {rule}"),
                );
            }
            validation.is_ok()
        });

        let mark = directory.mark.filter(|mark| *mark != '~');
        if directory.mark != mark {
            let advice = "the mark is dropped: if the size of that file system changes \
                          significantly, mfschunkserver treats the disk as damaged";
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("{path}: the mark ~ of {}", directory.path),
                advice,
            );
        }

        node.disks.push(ChunkDisk {
            path: directory.path,
            limit,
            mark,
            device: None,
            lvm: None,
            fs: "xfs".to_owned(),
        });
    }
}

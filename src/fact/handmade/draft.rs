//! From what the machines say to the inventory that says the same, and to what people should know of it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::block::{self, Resource};
use super::config::{self, value};
use super::remark::{Remarks, Weight};
use super::roles::vrrp;
use super::{Machine, mounts, roles};
use crate::fact::network::Address;
use crate::fact::release;
use crate::inventory::daemon::Daemon;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{ChunkDisk, Export, Mount, Role, Settings, Topology, VersionLine};
use crate::inventory::rule;
use crate::inventory::secret::Secret;

/// A cluster as it was found.
#[derive(Debug, Clone)]
pub struct Draft {
    pub name: String,
    /// The virtual address, with the prefix of the masters' network, and its name.
    pub vip: (Ipv4Addr, u8, String),
    /// Volume group and logical volume.
    pub volume: (String, String),
    pub mount_point: String,
    /// Directory of the metadata below that.
    pub data_dir: String,
    pub resource: Resource,
    pub version: VersionLine,
    /// AUTH_CODE.
    pub auth: Secret,
    /// Port of the web monitor, where somebody chose one.
    pub cgi_port: Option<u16>,
    pub master: Settings,
    /// virtual_router_id.
    pub router: Option<u8>,
    /// Where packages come from: `official` or `distribution`.
    pub packages: &'static str,
    /// Who may mount what.
    pub exports: Vec<Export>,
    /// Racks.
    pub topology: Vec<Topology>,
    /// The machines; the one that serves first.
    pub nodes: Vec<Part>,
}

/// A machine of it.
#[derive(Debug, Clone)]
pub struct Part {
    /// Its name in the inventory.
    pub name: String,
    /// Its address in the cluster's network.
    pub address: Ipv4Addr,
    pub roles: BTreeSet<Role>,
    /// Keys of `ssh`.
    pub ssh: Vec<String>,
    /// Masters: keys of `storage`.
    pub storage: Vec<String>,
    /// Chunkservers: data directories.
    pub disks: Vec<ChunkDisk>,
    /// Clients: mounts.
    pub mounts: Vec<Mount>,
    /// Settings of mfschunkserver.cfg.
    pub chunkserver: Settings,
    /// Settings of mfsmetalogger.cfg.
    pub metalogger: Settings,
}

/// Settings that a takeover needs so: mfsctl writes them itself, or they are so by default.
const OURS: &[(Daemon, &str, &str)] = &[
    (Daemon::Master, "CHANGELOG_SAVE_MODE", "2"),
    (Daemon::Master, "MATOCS_TIMEOUT", "10"),
    (Daemon::Metalogger, "MASTER_RECONNECTION_DELAY", "1"),
    (Daemon::Metalogger, "META_DOWNLOAD_FREQ", "1"),
    (Daemon::Metalogger, "BACK_META_KEEP_PREVIOUS", "3"),
    (Daemon::Chunkserver, "MASTER_RECONNECTION_DELAY", "1"),
    (Daemon::Chunkserver, "MASTER_TIMEOUT", "10"),
    (Daemon::Chunkserver, "HDD_FSYNC_BEFORE_CLOSE", "1"),
];

/// Puts the machines together.
///
/// # Errors
/// What is missing for an inventory; remarks so far are in `remarks`.
pub fn draft(machines: &[Machine], name: &str, remarks: &mut Remarks) -> Result<Draft, String> {
    let pair = roles::pair(machines)?;
    let (serving, standby) = (pair.serving, pair.standby);
    let vip = roles::address(machines, [serving, standby])
        .ok_or("neither master has a keepalived.conf with a virtual address: mfsctl does not know where clients connect to")?;
    let near = |m: &Machine| {
        let fits = |a: &&Address| a.address != vip && Ipv4Net::new(a.address, a.prefix).is_ok_and(|network| network.contains(&vip));
        m.network.addresses.iter().find(fits).map(|a| (a.address, a.prefix))
    };
    let prefix = near(serving).map(|(_, prefix)| prefix);
    let prefix = prefix.ok_or_else(|| format!("{} has no address in the network of the virtual address {vip}", serving.name()))?;
    let data = roles::data(serving, &pair.device, remarks)?;
    let version = version(serving)?;
    let (found, strange) = config::settings(serving.text(serving.configuration("mfsmaster", layout::MASTER_CFG)));
    note_unknown_lines(remarks, serving, layout::MASTER_CFG, &strange);
    let auth = value(&found, "AUTH_CODE").unwrap_or_default().to_owned();
    if auth.is_empty() {
        // Before 3.0.104 a reload of a chunkserver may delete chunks (`capability::SPARING_RELOAD`).
        let then = "set one in mfschunkserver.cfg of every chunkserver, restart them one after the other, then set it in mfsmaster.cfg and \
                    reload that";
        remarks.on(Weight::Stops, serving, "mfsmaster.cfg has no AUTH_CODE: anybody can join as a chunkserver", then);
    }
    let exports_cfg = value(&found, "EXPORTS_FILENAME").unwrap_or(layout::EXPORTS_CFG);
    let (exports, strange) = config::exports(serving.text(exports_cfg));
    if exports.is_empty() && strange.is_empty() {
        let then = "write them there, and reload mfsmaster: an inventory without exports lets every machine mount everything";
        remarks.on(Weight::Stops, serving, format!("{exports_cfg} has no exports"), then);
    }
    if !strange.is_empty() {
        let then =
            "write them as `NETWORK PATH options`, without a comment behind, with password= instead of md5pass=, and reload mfsmaster";
        remarks.on(Weight::Stops, serving, format!("mfsexports.cfg has {} lines that mfsctl cannot write again", strange.len()), then);
    }
    let topology = config::topology(serving.text(value(&found, "TOPOLOGY_FILENAME").unwrap_or(layout::TOPOLOGY_CFG)));
    note_unknown_lines(remarks, serving, layout::TOPOLOGY_CFG, &topology.1);
    let master = kept(Daemon::Master, version, serving, &found, remarks);
    let names = roles::names(machines);
    let master_name = roles::master_name(machines, vip);
    let mut nodes = Vec::new();
    for (machine, name) in machines.iter().zip(names) {
        let is_master = std::ptr::eq(machine, serving) || std::ptr::eq(machine, standby);
        let roles = roles::of(machine, is_master);
        if roles.is_empty() {
            remarks.on(Weight::Change, machine, "it has nothing of MooseFS", "it is left out of the inventory");
            continue;
        }
        if is_master && name != machine.name() {
            let then =
                "change it in DRBD's configuration on both masters, then there with `hostnamectl set-hostname`: letters, digits, hyphens";
            remarks.on(Weight::Stops, machine, "its host name cannot stand in an inventory, and DRBD needs the same", then);
        }
        // Others may be behind a router.
        let named = machine.host().parse::<Ipv4Addr>().ok().filter(|address| machine.network.has(*address));
        let reached = named.or(machine.place.reached).filter(|_| !is_master);
        let address = near(machine).map(|(a, _)| a).or(reached).ok_or_else(|| {
            let fix = if is_master { "" } else { ": name the machine by its address, not by a name" };
            format!("{name} has no address in the network of {vip}/{prefix}{fix}")
        })?;
        let replicates = pair.resource.hosts.iter().find(|h| is_master && h.name == machine.name()).and_then(|h| h.address);
        if let Some((other, _)) = replicates.filter(|(other, _)| *other != address) {
            let then = format!("it will over {address}: mfsctl knows one address of each node");
            remarks.on(Weight::Change, machine, format!("DRBD replicates over {other}"), then);
        }
        let mut part = Part {
            name,
            address,
            roles,
            ssh: machine.ssh.iter().filter(|key| **key != format!("host: {address}")).cloned().collect(),
            storage: if is_master { roles::storage(machine, &pair.volume.0) } else { Vec::new() },
            disks: Vec::new(),
            mounts: Vec::new(),
            chunkserver: Settings::new(),
            metalogger: Settings::new(),
        };
        if part.roles.contains(&Role::Metalogger) {
            let (found, strange) = config::settings(machine.text(machine.configuration("mfsmetalogger", layout::METALOGGER_CFG)));
            note_unknown_lines(remarks, machine, layout::METALOGGER_CFG, &strange);
            part.metalogger = kept(Daemon::Metalogger, version, machine, &found, remarks);
        }
        if part.roles.contains(&Role::Chunkserver) {
            chunkserver(machine, version, (vip, auth.as_str()), &mut part, remarks);
        }
        if part.roles.contains(&Role::Client) {
            part.mounts = mounts::of(machine, vip, [serving, standby], (address, exports.as_slice()), remarks);
        }
        nodes.push(part);
    }
    // The one that serves is the preferred one.
    nodes.sort_by_key(|part| (part.name != serving.name(), !part.roles.contains(&Role::Master), !part.roles.contains(&Role::Chunkserver)));
    replaced(&[serving, standby], vip, remarks);
    Ok(Draft {
        name: name.to_owned(),
        vip: (vip, prefix, master_name),
        volume: pair.volume,
        mount_point: data.mount_point,
        data_dir: data.directory,
        resource: pair.resource,
        version,
        auth: Secret::new(auth),
        cgi_port: [serving, standby].into_iter().find_map(monitor_port),
        master,
        router: [serving, standby].into_iter().find_map(|m| vrrp(m, vip)?.router),
        packages: roles::packages(serving),
        exports,
        topology: topology.0,
        nodes,
    })
}

/// The port that a master's web monitor was given: `mfscgiserv -P 9500`, or its successor's configuration.
fn monitor_port(machine: &Machine) -> Option<u16> {
    if let Some(server) = machine.daemon("mfscgiserv") {
        let line = server.arguments.join(" ");
        return line.split_once(" -P")?.1.split_whitespace().next()?.parse().ok();
    }
    let (settings, _) = config::settings(machine.text(layout::GUI_CFG));
    value(&settings, "GUISERV_LISTEN_PORT")?.parse().ok()
}

/// Settings of DRBD and keepalived that no inventory has: mfsctl writes both configurations itself.
fn replaced(masters: &[&Machine], vip: Ipv4Addr, remarks: &mut Remarks) {
    for machine in masters {
        let others = block::other_settings(&roles::drbd_text(machine));
        if !others.is_empty() {
            remarks.on(
                Weight::Change,
                machine,
                format!("DRBD: {}", others.join("; ")),
                "mfsctl writes DRBD's configuration itself, without that",
            );
        }
        let mails = |path: &&String| {
            let text = machine.text(path);
            path.starts_with("/etc/keepalived/") && ["smtplib", "sendmail", "mail -s", "mailx"].iter().any(|word| text.contains(word))
        };
        for path in machine.files.iter().map(|(path, _)| path).filter(mails) {
            let then = "nothing will call it: write its accounts and receivers under `notify:` (mfsctl docs alerts), and remove it";
            remarks.on(Weight::Change, machine, format!("{path} sends mail"), then);
        }
        let Some(vrrp) = vrrp(machine, vip) else { continue };
        if vrrp.password {
            let then = "it is left out: adverts go to the other master alone, and are faster without one";
            remarks.on(Weight::Change, machine, "keepalived has a password", then);
        }
        if !vrrp.mails.is_empty() {
            let then = "write them under `notify:`, with a mail server: mfsctl docs alerts";
            remarks.on(Weight::Change, machine, format!("keepalived mails {}", vrrp.mails.join(", ")), then);
        }
    }
}

fn version(serving: &Machine) -> Result<VersionLine, String> {
    let missing = || format!("{}: mfsmaster was not installed from a package, so mfsctl cannot keep it up to date", serving.name());
    let text = release::upstream(serving.packages.version("moosefs-master").ok_or_else(missing)?).to_owned();
    match text.split('.').next() {
        Some("2") => Ok(VersionLine::V2),
        Some("3") => Ok(VersionLine::V3),
        Some("4") => Ok(VersionLine::V4),
        _ => Err(format!("{}: MooseFS {text} is not supported", serving.name())),
    }
}

fn note_unknown_lines(remarks: &mut Remarks, machine: &Machine, path: &str, lines: &[String]) {
    // A line may hold a secret: only their number is told.
    if !lines.is_empty() {
        let lines = if lines.len() == 1 { "1 line that is".to_owned() } else { format!("{} lines that are", lines.len()) };
        remarks.on(Weight::Change, machine, format!("{path} has {lines} no setting"), "the daemon ignores that, and so does mfsctl");
    }
}

/// Settings that go into the inventory: all but those that mfsctl writes itself, and those that the daemon does not know.
fn kept(daemon: Daemon, version: VersionLine, machine: &Machine, found: &[(String, String)], remarks: &mut Remarks) -> Settings {
    let program = daemon.program();
    let mut settings = Settings::new();
    for (key, value) in found {
        let ours = OURS.iter().find(|(of, name, _)| *of == daemon && name == key);
        if let Some((_, _, ours)) = ours {
            if ours != value {
                remarks.on(Weight::Change, machine, format!("{program}: {key} = {value}"), format!("becomes {ours}, for the takeover"));
            }
            continue;
        }
        let packaged = match key.as_str() {
            "WORKING_USER" | "WORKING_GROUP" => Some("mfs"),
            "DATA_PATH" if daemon != Daemon::Master => Some(layout::DATA_DIR),
            _ => None,
        };
        if let Some(packaged) = packaged {
            if value.trim_end_matches('/') != packaged {
                let then = format!("stop {program}, give its files to {packaged}, or move them there, and correct {key}");
                remarks.on(Weight::Stops, machine, format!("{program}: {key} = {value}; mfsctl needs {packaged}"), then);
            }
            continue;
        }
        if daemon.instead(key).is_some() {
            continue;
        }
        match daemon.check(version, key, value) {
            Ok(()) => {
                settings.insert(key.clone(), value.clone());
            }
            Err(fault) => remarks.on(Weight::Change, machine, fault.found, format!("it is left out; {}", fault.fix)),
        }
    }
    settings
}

/// A chunkserver's settings and directories; `vip` and `auth` are the master's.
fn chunkserver(machine: &Machine, version: VersionLine, (vip, auth): (Ipv4Addr, &str), part: &mut Part, remarks: &mut Remarks) {
    let (found, strange) = config::settings(machine.text(machine.configuration("mfschunkserver", layout::CHUNKSERVER_CFG)));
    note_unknown_lines(remarks, machine, layout::CHUNKSERVER_CFG, &strange);
    let directory = machine.daemon("mfschunkserver").map(|daemon| &daemon.directory);
    // Each has a lock in its directory.
    let others = machine.running.daemons.iter().filter(|other| other.name == "mfschunkserver" && Some(&other.directory) != directory);
    for other in others {
        let found = format!("another mfschunkserver runs there, with {}", other.configuration().unwrap_or(&other.directory));
        let then = "mfsctl knows one on each machine, and leaves this one as it is. When all chunks have their copies, you can stop it, and add \
                    its directories to mfshdd.cfg of the first one";
        remarks.on(Weight::Change, machine, found, then);
    }
    let host = value(&found, "MASTER_HOST").unwrap_or(config::USUAL_MASTER);
    if let Some(other) = machine.running.names.get(host).filter(|address| **address != vip) {
        let then = "correct MASTER_HOST or /etc/hosts, and restart the chunkserver: when the service moves, its chunks would be missing";
        remarks.on(Weight::Stops, machine, format!("its master {host} is {other}, not the virtual address {vip}"), then);
    }
    if value(&found, "AUTH_CODE").unwrap_or_default() != auth {
        let then = "correct it in mfschunkserver.cfg and restart the chunkserver: the master refuses it";
        remarks.on(Weight::Stops, machine, "its AUTH_CODE is not the master's", then);
    }
    part.chunkserver = kept(Daemon::Chunkserver, version, machine, &found, remarks);
    let path = value(&found, "HDD_CONF_FILENAME").unwrap_or(layout::HDD_CFG);
    let (directories, strange) = config::directories(machine.text(path));
    let (unwritable, strange): (Vec<_>, Vec<_>) =
        strange.into_iter().partition(|line| line.trim_start_matches(config::MARKS).starts_with('/'));
    note_unknown_lines(remarks, machine, path, &strange);
    for line in unwritable {
        let then =
            "write it as `PATH` or `PATH LIMIT`, with no blank in the path: mfsctl would leave it out, and its chunks would be missing";
        remarks.on(Weight::Stops, machine, format!("{path} has the line {line:?}"), then);
    }
    if directories.is_empty() {
        remarks.on(Weight::Stops, machine, format!("{path} names no directory"), "name those with its chunks there");
    }
    for directory in directories {
        if let Err(rule) = rule::mount_path(&directory.path) {
            remarks.on(Weight::Stops, machine, format!("chunks lie in {}", directory.path), rule);
        }
        let limit = directory.limit.filter(|limit| {
            let sound = rule::disk_limit(limit);
            if let Err(rule) = sound {
                let found = format!("{path}: the limit {limit} of {}", directory.path);
                remarks.on(Weight::Change, machine, found, format!("it is left out; in `disks:`, {rule}"));
            }
            sound.is_ok()
        });
        let mark = directory.mark.filter(|mark| *mark != '~');
        if directory.mark != mark {
            let then = "it is left out: when the size of that file system changes much, mfschunkserver takes the disk for damaged";
            remarks.on(Weight::Change, machine, format!("{path}: the mark ~ of {}", directory.path), then);
        }
        part.disks.push(ChunkDisk { path: directory.path, limit, mark, device: None, lvm: None, fs: "xfs".to_owned() });
    }
}

//! Drafts the cluster-wide configuration from the active master's files. The entry point is
//! [`draft_master_config`].

use std::net::Ipv4Addr;

use moosefs::protocol::MasterReport;

use super::exports::draft_exports;
use super::ip_map::draft_ip_map;
use super::process::control_command;
use super::settings::{read_daemon_settings, select_inventory_settings};
use crate::fact::release;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::config::{self, setting_value};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::roles;
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{
    DaemonSettings, ExportRule, IpMapSection, TopologyEntry, VersionLine,
};

/// The prefixes of the settings of mfsmaster's listening sockets, with their default ports.
const LISTENERS: [(&str, u16); 3] = [("MATOML", 9419), ("MATOCS", 9420), ("MATOCL", 9421)];

/// The MooseFS version and configuration of the active master.
pub struct MasterConfig<'a> {
    pub version: VersionLine,
    pub auth_code: Option<String>,
    pub exports: Vec<ExportRule>,
    pub topology: Vec<TopologyEntry>,
    pub ipmap: Vec<IpMapSection>,
    /// The settings of mfsmaster.cfg that go into the inventory.
    pub settings: DaemonSettings,
    pub report: Option<&'a MasterReport>,
}

/// Reads the configuration of the `active` master, which `masters` are to share, and adds remarks
/// about its problems. Fails if its MooseFS version is unknown or not supported.
pub fn draft_master_config<'a>(
    active: &'a UnmanagedMachine,
    masters: [&UnmanagedMachine; 2],
    vip: Ipv4Addr,
    remarks: &mut AdoptionRemarks,
) -> Result<MasterConfig<'a>, String> {
    let version = detect_version_line(active)?;
    let configured = read_daemon_settings(active, MooseFsDaemon::Master, remarks);

    let auth_code = setting_value(&configured, "AUTH_CODE").map(str::to_owned);
    if auth_code.is_none() {
        note_missing_auth_code(remarks);
    }

    let exports = draft_exports(active, &configured, remarks);
    let topology = read_topology(active, &configured, remarks);
    let mut settings =
        select_inventory_settings(MooseFsDaemon::Master, active, &configured, remarks);
    let ipmap = match version {
        VersionLine::V4 => draft_ip_map(active, &mut settings, remarks),
        VersionLine::V2 | VersionLine::V3 => Vec::new(),
    };
    check_listen_hosts(active, vip, &settings, remarks);
    check_other_files(active, masters, &settings, remarks);

    let report = active.answered_master_report();
    Ok(MasterConfig { version, auth_code, exports, topology, ipmap, settings, report })
}

/// Returns the MooseFS major version of the active master's package, or of its source build. Fails
/// if the version is unknown or not supported.
fn detect_version_line(active: &UnmanagedMachine) -> Result<VersionLine, String> {
    let name = active.name();
    let text = match active.source_build("mfsmaster") {
        Some(_) => active.answered_master_report().map(|report| report.version.to_string()).ok_or(
            format!("{name}: mfsmaster does not tell its version: mfsctl needs MooseFS 2 or later"),
        ),
        None => active
            .packages
            .version("moosefs-master")
            .map(|version| release::upstream_version(version).to_owned())
            .ok_or(format!(
                "{name}: mfsmaster has no package, and does not run on the machine itself"
            )),
    }?;

    match text.split('.').next() {
        Some("2") => Ok(VersionLine::V2),
        Some("3") => Ok(VersionLine::V3),
        Some("4") => Ok(VersionLine::V4),
        _ => Err(format!("{}: MooseFS {text} is not supported", active.name())),
    }
}

/// Adds the notice for a master without an AUTH_CODE.
fn note_missing_auth_code(remarks: &mut AdoptionRemarks) {
    remarks.add_for_cluster(
        RemarkSeverity::Risk,
        "mfsmaster has no AUTH_CODE: anybody can join as a chunkserver",
        "the adoption does not change that. To add one afterwards, remove `require_auth: no` from \
         the inventory, and run `mfsctl provision`",
    );
}

/// Returns the racks, and adds a blocker for the first line that an inventory cannot express.
fn read_topology(
    active: &UnmanagedMachine,
    configured: &[(String, String)],
    remarks: &mut AdoptionRemarks,
) -> Vec<TopologyEntry> {
    let path =
        setting_value(configured, "TOPOLOGY_FILENAME").unwrap_or(moosefs_layout::TOPOLOGY_CFG);
    let (topology, unparsed) = config::parse_topology_config(active.file_text(path));
    if let Some(line) = unparsed.first() {
        let advice = "write it as `NETWORK RACK`, such as `10.0.1.0/24 hall1|rack2`, or delete it; \
                      then reload mfsmaster";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("mfstopology.cfg has the line {line:?}"),
            advice,
        );
    }
    topology
}

/// Adds a blocker for each listen address that does not work on both masters, whether it is in the
/// file or only in the running process.
fn check_listen_hosts(
    active: &UnmanagedMachine,
    vip: Ipv4Addr,
    settings: &DaemonSettings,
    remarks: &mut AdoptionRemarks,
) {
    let works_on_both = |host: &str| {
        ["*", "0.0.0.0"].contains(&host)
            || host.parse() == Ok(vip)
            || active.discovery.names.get(host) == Some(&vip)
    };
    // At a reload, mfsmaster binds the new address before it closes the old one, which fails.
    let restart = format!(
        "`{}`, because a reload cannot change the address. Clients wait during the restart",
        control_command(active, "mfsmaster", "restart")
    );
    let mut block = |observation: String, advice: String| {
        remarks.add_for_machine(RemarkSeverity::Blocker, active, observation, advice)
    };

    let configured =
        settings.iter().filter(|(key, host)| key.ends_with("_LISTEN_HOST") && !works_on_both(host));
    let configured = Vec::from_iter(configured);
    for (key, host) in &configured {
        let path = active.config_path("mfsmaster");
        let advice = format!("set it to `*` in {path}, and run {restart}");
        block(format!("mfsmaster: {key} = {host}, but it must serve at the virtual IP"), advice);
    }
    if !configured.is_empty() {
        return;
    }

    for (prefix, default) in LISTENERS {
        let port = active.configured_port("mfsmaster", &format!("{prefix}_LISTEN_PORT"), default);
        let socket = active.network.listeners.iter().find(|socket| socket.port == port);
        if let Some(socket) = socket.filter(|_| active.network.listener(vip, port).is_none()) {
            let observation = format!("mfsmaster still listens only on {}:{port}", socket.address);
            block(observation, format!("run {restart}"));
        }
    }
}

/// Adds a blocker for each master that lacks a file that mfsmaster reads and mfsctl does not write.
fn check_other_files(
    active: &UnmanagedMachine,
    masters: [&UnmanagedMachine; 2],
    settings: &DaemonSettings,
    remarks: &mut AdoptionRemarks,
) {
    let named = settings.iter().filter(|(key, _)| key.ends_with("_FILENAME"));

    for path in named.map(|(_, path)| path.as_str()) {
        let lines = active_lines(active, path);
        if lines.is_empty() || roles::drbd_device_holding(active, path).is_some() {
            continue;
        }

        for master in masters.into_iter().filter(|master| active_lines(master, path) != lines) {
            // A new master has no mfsmaster.cfg yet, so only these files are read there.
            let copy = if path.starts_with("/etc/mfs/") && path.ends_with(".cfg") {
                "copy it".to_owned()
            } else {
                "move it to /etc/mfs with the suffix .cfg, correct mfsmaster.cfg, and copy it"
                    .to_owned()
            };
            remarks.add_for_machine(
                RemarkSeverity::Blocker,
                master,
                format!(
                    "mfsmaster on {} uses {path}, which is missing or different here",
                    active.name()
                ),
                format!("{copy} to the same path on this machine, with the mode 0644"),
            );
        }
    }
}

/// Returns the lines of a file that are neither empty nor comments.
fn active_lines<'a>(machine: &'a UnmanagedMachine, path: &str) -> Vec<&'a str> {
    let lines = machine.file_text(path).lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

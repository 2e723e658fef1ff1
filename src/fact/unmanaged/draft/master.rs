//! Drafts the cluster-wide configuration from the active master's files. The entry point is
//! [`draft_master_config`].

use std::net::Ipv4Addr;

use super::settings::{read_daemon_settings, select_inventory_settings};
use crate::fact::release;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::config::{self, setting_value};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{DaemonSettings, ExportRule, TopologyEntry, VersionLine};
use crate::plural::format_count;

/// The MooseFS version and configuration of the active master.
pub struct MasterConfig {
    pub version: VersionLine,
    pub auth_code: String,
    pub exports: Vec<ExportRule>,
    pub topology: Vec<TopologyEntry>,
    /// The settings of mfsmaster.cfg that go into the inventory.
    pub settings: DaemonSettings,
}

/// Reads the active master's configuration, and adds remarks about its problems. Fails if its
/// MooseFS version is unknown or not supported.
pub fn draft_master_config(
    active: &UnmanagedMachine,
    vip: Ipv4Addr,
    requires_auth_code: bool,
    remarks: &mut AdoptionRemarks,
) -> Result<MasterConfig, String> {
    let version = detect_version_line(active)?;
    let configured = read_daemon_settings(active, "mfsmaster", moosefs_layout::MASTER_CFG, remarks);

    let auth_code = setting_value(&configured, "AUTH_CODE").unwrap_or_default().to_owned();
    if requires_auth_code && auth_code.is_empty() {
        note_missing_auth_code(active, remarks);
    }

    let exports = read_exports(active, &configured, remarks);
    let topology = read_topology(active, &configured, remarks);
    let settings =
        select_inventory_settings(MooseFsDaemon::Master, version, active, &configured, remarks);
    check_listen_hosts(active, vip, &settings, remarks);

    Ok(MasterConfig { version, auth_code, exports, topology, settings })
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

/// Adds the blocker for a master without an AUTH_CODE.
fn note_missing_auth_code(active: &UnmanagedMachine, remarks: &mut AdoptionRemarks) {
    // Before 3.0.104 a reload of a chunkserver may delete chunks
    // (`capability::RELOAD_KEEPS_CHUNKS`).
    let advice = "set one in mfschunkserver.cfg of every chunkserver, restart them one after the \
                  other, then set it in mfsmaster.cfg and reload mfsmaster";
    remarks.add_for_machine(
        RemarkSeverity::Blocker,
        active,
        "mfsmaster.cfg has no AUTH_CODE: anybody can join as a chunkserver",
        advice,
    );
}

/// Returns the exports, and adds a blocker if there are none or some cannot be reproduced.
fn read_exports(
    active: &UnmanagedMachine,
    configured: &[(String, String)],
    remarks: &mut AdoptionRemarks,
) -> Vec<ExportRule> {
    let exports_cfg =
        setting_value(configured, "EXPORTS_FILENAME").unwrap_or(moosefs_layout::EXPORTS_CFG);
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
            format!(
                "mfsexports.cfg has {} that mfsctl cannot reproduce",
                format_count(unparsed.len(), "line")
            ),
            advice,
        );
    }
    exports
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
        let advice = "give each rack a number, as in `10.0.1.0/24 1`, and reload mfsmaster: an \
                      inventory does not support rack names";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("mfstopology.cfg has the line {line:?}"),
            advice,
        );
    }
    topology
}

/// Adds a blocker for each listen address that does not work on both masters.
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
    for (key, host) in
        settings.iter().filter(|(key, host)| key.ends_with("_LISTEN_HOST") && !works_on_both(host))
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
}

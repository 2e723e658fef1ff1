//! Health rules for the versions of mfsctl's scripts ([`check_script_versions`]), and of MooseFS
//! and the DRBD module ([`check_package_versions`]).

use std::collections::BTreeMap;

use ::moosefs::protocol::ReleaseVersion;

use super::super::catalogue::{FindingDefinition, ha_agent, moosefs, pair};
use super::super::local::NodeLocalState;
use super::super::{CLUSTER, ClusterReport, Findings, NodeView, Severity};
use crate::fact::HostFacts;
use crate::fact::capability::{self, parse_package_version};
use crate::fact::distribution::DrbdModuleSource;
use crate::fact::drbd_versions::{INCOMPATIBILITY_REMEDY, describe_incompatibility};
use crate::fact::release::{compare_versions, upstream_version};
use crate::inventory::layout::high_availability::DRBD_COMPARE_MARKER;
use crate::inventory::model::NodeRole;

/// The advice on Enterprise Linux. ELRepo builds the DRBD module for each minor release, some time
/// after that release.
const UPDATE_KMOD_FIX: &str = "`yum update 'kmod-drbd*'` on the node, before it reboots; if that \
                               installs no module for this kernel, make the running kernel the \
                               default: `grubby --set-default /boot/vmlinuz-$(uname -r)`";

/// Reports if the kernel of the next boot has no DRBD module, or if an upgrade to DRBD 9 is pending
/// on a master.
pub(super) fn check_drbd_module_at_next_boot(
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    let name = &view.name;
    if let Some(kernel) = &view.facts.drbd.next_kernel_without_drbd {
        let is_drbd9 =
            local.drbd_version.as_ref().is_some_and(|version| !version.starts_with("8."));
        let message = format!(
            "kernel {kernel}, which the next boot starts, has no module for DRBD{}",
            if is_drbd9 { " 9" } else { "" }
        );
        findings.add_with_fix(
            &pair::DRBD_NEXT_BOOT,
            name,
            message,
            "a DRBD module for every installed kernel",
            missing_drbd_module_fix(kernel, &view.facts),
        );
    }

    if let Some(due) =
        describe_pending_drbd_upgrade(&view.facts).filter(|_| view.has_role(NodeRole::Master))
    {
        findings.add(&pair::DRBD_UPGRADE_DUE, name, due, "the installed module runs");
    }
}

/// Describes an unfinished upgrade to DRBD 9, if there is one: version 9 is installed while 8.4
/// runs, or the new copy of the data has not been compared yet.
fn describe_pending_drbd_upgrade(facts: &HostFacts) -> Option<String> {
    if facts.pending.contains(DRBD_COMPARE_MARKER) {
        return Some("the upgrade to DRBD 9 was started, but is not finished".to_owned());
    }
    let running = facts.drbd.status.version.as_ref()?;
    let installed = facts.drbd.installed_version()?;
    (running.starts_with("8.") && installed.starts_with("9."))
        .then(|| format!("DRBD {installed} is installed, but {running} is running"))
}

/// Returns the distribution's way to install the DRBD module for `kernel` before that kernel boots.
fn missing_drbd_module_fix(kernel: &str, facts: &HostFacts) -> String {
    match facts.system.os.distribution().drbd_module {
        DrbdModuleSource::Kmod => UPDATE_KMOD_FIX.to_owned(),
        _ if facts.drbd.is_drbd9() == Some(true) => format!(
            "`apt-get install linux-headers-{kernel} && dkms autoinstall -k {kernel}` on the node, \
             before it reboots"
        ),
        DrbdModuleSource::ModulesPackage(package) => {
            format!("`apt-get install {package}-{kernel}` on the node, before it reboots")
        }
        DrbdModuleSource::Kernel => pair::DRBD_NEXT_BOOT.fix.to_owned(),
    }
}

/// Reports nodes whose HA or witness scripts come from another version of mfsctl.
pub fn check_script_versions(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states() {
        let expected = concat!("scripts from mfsctl ", env!("CARGO_PKG_VERSION"));
        if !local.newer_scripts.is_empty() {
            let message =
                format!("from a newer mfsctl than this one: {}", local.newer_scripts.join(", "));
            let journal = report
                .with_role(NodeRole::Master)
                .next()
                .map_or("NODE", |master| master.name.as_str());
            let fix = format!(
                "use that version of mfsctl or a later one; `mfsctl history --from {journal}` \
                 shows who ran mfsctl, and from which control node"
            );
            findings.add_with_fix(&ha_agent::SCRIPTS_NEWER, &view.name, message, expected, fix);
            continue;
        }

        if local.old_scripts.is_empty() {
            findings.add_ok(&view.name, "its scripts are from this version of mfsctl", expected);
            continue;
        }

        let message = format!("from another version of mfsctl: {}", local.old_scripts.join(", "));
        findings.add(&ha_agent::SCRIPTS_OLD, &view.name, message, expected);
    }
}

/// Describes the masters' DRBD modules if they cannot replicate with each other. It compares the
/// loaded modules, and with `at_boot` also those that the next boot loads.
pub(super) fn describe_incompatible_drbd_modules(
    report: &ClusterReport,
    at_boot: bool,
) -> Option<String> {
    describe_incompatibility(report.master_local_states().map(|(n, l)| {
        (
            n.name.as_str(),
            [l.drbd_version.as_deref(), n.facts.drbd.module_on_disk.as_deref().filter(|_| at_boot)],
        )
    }))
}

/// Reports different or incompatible DRBD and MooseFS versions on the masters, and daemons that
/// still run an older version than the installed one.
pub fn check_package_versions(report: &ClusterReport, findings: &mut Findings) {
    check_drbd_module_versions(report, findings);
    check_master_package_versions(report, findings);
    for (view, local) in report.local_states() {
        check_running_daemon_versions(report, view, local, findings);
    }

    if findings.items.is_empty() && report.has_surveyed_both_masters() {
        findings.add_ok(
            CLUSTER,
            "the installed versions run, the same on both masters",
            "one version",
        );
    }
}

/// Reports DRBD modules that differ between the masters, or are incompatible now or after the next
/// boot.
fn check_drbd_module_versions(report: &ClusterReport, findings: &mut Findings) {
    let expected = "the same on both masters";
    if let Some(message) = describe_incompatible_drbd_modules(report, false) {
        findings.add_with_fix(
            &pair::DRBD_VERSIONS_REFUSE,
            CLUSTER,
            message,
            expected,
            INCOMPATIBILITY_REMEDY,
        );
    } else if let Some(message) = describe_incompatible_drbd_modules(report, true) {
        findings.add_with_fix(
            &pair::DRBD_VERSIONS_REFUSE,
            CLUSTER,
            format!("{message}, and the next boot loads the installed module"),
            expected,
            INCOMPATIBILITY_REMEDY,
        );
        findings.cap_last_severity(Severity::Warning);
    } else {
        let definition = &pair::DRBD_VERSIONS_DIFFER;
        check_same_version_on_masters(
            report,
            findings,
            "the DRBD module",
            definition,
            |l| l.drbd_version.as_deref(),
            |_| definition.fix.to_owned(),
        );
    }
}

/// Reports if the masters have different versions of moosefs-master installed.
fn check_master_package_versions(report: &ClusterReport, findings: &mut Findings) {
    // Without `--to-version` the upgrade stays in the inventory's release line, which the newer
    // version may have left.
    let upgrade = |newest: &str| format!("run `mfsctl upgrade masters --to-version {newest}`");
    let definition = &pair::MASTER_PACKAGES_DIFFER;
    check_same_version_on_masters(
        report,
        findings,
        "moosefs-master",
        definition,
        |l| l.installed.get("moosefs-master").map(String::as_str),
        upgrade,
    );
}

/// Reports daemons on a node that run an older version than the installed one.
fn check_running_daemon_versions(
    report: &ClusterReport,
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    let server = report.chunkservers_of(view).filter_map(|server| server.entry?.version).min();
    let logger = report.metalogger(view).filter(|_| view.has_role(NodeRole::Metalogger));
    let master = report
        .master_report()
        .filter(|_| view.master_running == Some(true) && view.vip_present == Some(true));
    let running = [
        ("moosefs-chunkserver", server),
        ("moosefs-metalogger", logger.map(|m| m.version)),
        ("moosefs-master", master.map(|t| t.version)),
    ];

    for (package, version) in running {
        let installed = local.installed.get(package).and_then(|v| parse_package_version(v));
        let (Some(version), Some(installed)) = (version, installed) else { continue };
        if version >= installed {
            continue;
        }

        let daemon = package.trim_start_matches("moosefs-");
        // Without a version an upgrade stays in the inventory's line, which the packages
        // may have left.
        let serving =
            report.master_report().map_or(installed, |master_report| master_report.version);
        let fix = match daemon {
            "master" => old_master_process_fix(report, version, installed),
            // A nightly update may have reached only some machines.
            _ if serving < installed => {
                format!("`mfsctl upgrade all --to-version {installed}`: the masters come first")
            }
            "chunkserver"
                if report.inventory_node(view).is_some_and(|node| !node.instances.is_empty()) =>
            {
                format!("`mfsctl upgrade chunkservers --to-version {serving}`")
            }
            "chunkserver" => format!(
                "`systemctl restart {package}` on the node, one chunkserver at a time, or `mfsctl \
                 upgrade chunkservers --to-version {serving}`{}",
                super::disks::restart_caveat(report)
            ),
            _ => format!(
                "`systemctl restart {package}` on the node, or `mfsctl upgrade {daemon}s \
                 --to-version {serving}`"
            ),
        };

        let message = format!("its {daemon} still runs {version}, but {installed} is installed");
        findings.add_with_fix(
            &moosefs::OLD_PROCESS,
            &view.name,
            message,
            "the installed version",
            fix,
        );
    }
}

/// Returns advice on how to make the master run its installed version.
///
/// A switchover alone only helps if the standby has that version too. It also makes no backup,
/// which is needed if the running version cannot read the new metadata.
fn old_master_process_fix(
    report: &ClusterReport,
    running: ReleaseVersion,
    installed: ReleaseVersion,
) -> String {
    let has_installed = |local: &NodeLocalState| {
        local.installed.get("moosefs-master").and_then(|v| parse_package_version(v))
            == Some(installed)
    };
    let is_one_way = !capability::can_read_metadata_of(running, installed);
    if report.master_local_states().all(|(_, local)| has_installed(local)) && !is_one_way {
        return "`mfsctl switchover`: the other master then starts with the new version".to_owned();
    }

    let upgrade = format!(
        "`mfsctl upgrade masters --to-version {installed}`: it backs up the metadata, and upgrades \
         both masters"
    );
    if !is_one_way {
        return upgrade;
    }

    format!(
        "{upgrade}; do it soon: after a crash {installed} starts without that backup, and \
         {running} cannot read the metadata that it saves"
    )
}

/// Adds a finding if the masters have different upstream versions of a component. `fix` receives
/// the newest of them.
///
/// A distribution's suffix to the same release is ignored, because no upgrade would remove that
/// difference.
fn check_same_version_on_masters(
    report: &ClusterReport,
    findings: &mut Findings,
    component: &str,
    definition: &FindingDefinition,
    version: impl Fn(&NodeLocalState) -> Option<&str>,
    fix: impl Fn(&str) -> String,
) {
    let versions: BTreeMap<&str, &str> = report
        .master_local_states()
        .filter_map(|(n, l)| Some((n.name.as_str(), upstream_version(version(l)?))))
        .collect();
    let mut releases = versions.values();
    let first = releases.next();
    if releases.any(|v| Some(v) != first) {
        let descriptions: Vec<String> =
            versions.iter().map(|(node, v)| format!("{node} {v}")).collect();
        let newest =
            versions.values().copied().max_by(|l, r| compare_versions(l, r)).unwrap_or_default();
        findings.add_with_fix(
            definition,
            CLUSTER,
            format!("{component}: {}", descriptions.join(", ")),
            "the same on both masters",
            fix(newest),
        );
    }
}

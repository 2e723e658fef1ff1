//! Rules about versions: of mfsctl's scripts, of MooseFS and of DRBD's module.

use std::collections::BTreeMap;

use super::super::catalogue::{Entry, moosefs, pair, takeover};
use super::super::local::Local;
use super::super::{CLUSTER, ClusterReport, Found, NodeView, Severity};
use crate::fact::HostFacts;
use crate::fact::capability::{self, version_of_package};
use crate::fact::drbd_versions::{BRIDGE, apart};
use crate::fact::release::{order, upstream};
use crate::fact::system::Family;
use crate::inventory::layout::takeover::MARK_COMPARE;
use crate::inventory::model::Role;
use crate::protocol::Version;

/// ELRepo builds DRBD's module for each minor release of Enterprise Linux, some time after that.
const NEWER_MODULE: &str = "`yum update 'kmod-drbd*'` there, before it boots; if that brings none for this kernel, let the running one \
                            start: `grubby --set-default /boot/vmlinuz-$(uname -r)`";

/// The module of DRBD that the next boot loads.
pub(super) fn at_next_boot(view: &NodeView, local: &Local, found: &mut Found) {
    let name = &view.name;
    if let Some(kernel) = &view.facts.drbd.next_without {
        let nine = local.drbd_version.as_ref().is_some_and(|version| !version.starts_with("8."));
        let message = format!("kernel {kernel}, which the next boot starts, has no module of DRBD{}", if nine { " 9" } else { "" });
        found.tell(&pair::DRBD_NEXT_BOOT, name, message, "every installed kernel has one", module_for(kernel, &view.facts));
    }
    if let Some(due) = drbd_due(&view.facts).filter(|_| view.is(Role::Master)) {
        found.say(&pair::DRBD_UPGRADE_DUE, name, due, "the installed module runs");
    }
}

/// DRBD 9 that was installed beside a running 8.4, or whose new copy nobody has compared yet.
fn drbd_due(facts: &HostFacts) -> Option<String> {
    if facts.pending.contains(MARK_COMPARE) {
        return Some("the change to DRBD 9 was begun, and is not finished".to_owned());
    }
    let (runs, installed) = (facts.drbd.status.version.as_ref()?, facts.drbd.installed()?);
    (runs.starts_with("8.") && installed.starts_with("9.")).then(|| format!("DRBD {installed} is installed, and {runs} runs"))
}

/// How a kernel that has no module of DRBD gets one before it is started.
fn module_for(kernel: &str, facts: &HostFacts) -> String {
    let os = &facts.system.os;
    match os.family() {
        Some(Family::Apt) if facts.drbd.is_nine() == Some(true) => {
            format!("`apt-get install linux-headers-{kernel} && dkms autoinstall -k {kernel}` there, before it boots")
        }
        Some(Family::Apt) if os.id == "ubuntu" => format!("`apt-get install linux-modules-extra-{kernel}` there, before it boots"),
        Some(Family::Apt) | None => pair::DRBD_NEXT_BOOT.fix.to_owned(),
        Some(Family::Yum | Family::Dnf) => NEWER_MODULE.to_owned(),
    }
}

pub fn scripts(report: &ClusterReport, found: &mut Found) {
    for (view, local) in report.locals() {
        let wanted = concat!("those of mfsctl ", env!("CARGO_PKG_VERSION"));
        if !local.newer_scripts.is_empty() {
            let message = format!("from a newer mfsctl than this one: {}", local.newer_scripts.join(", "));
            let journal = report.with_role(Role::Master).next().map_or("NODE", |master| master.name.as_str());
            let fix =
                format!("use that one, or a newer one; `mfsctl history --from {journal}` shows who ran mfsctl, and on which computer");
            found.tell(&takeover::SCRIPTS_NEWER, &view.name, message, wanted, fix);
            continue;
        }
        if local.old_scripts.is_empty() {
            found.ok(&view.name, "its scripts are from this version of mfsctl", wanted);
            continue;
        }
        let message = format!("from another version of mfsctl: {}", local.old_scripts.join(", "));
        found.say(&takeover::SCRIPTS_OLD, &view.name, message, wanted);
    }
}

/// Modules of DRBD that refuse each other, in words: of those that run, or also of those that the next boot loads.
pub(super) fn modules_apart(report: &ClusterReport, at_boot: bool) -> Option<String> {
    apart(
        report
            .master_locals()
            .map(|(n, l)| (n.name.as_str(), [l.drbd_version.as_deref(), n.facts.drbd.available.as_deref().filter(|_| at_boot)])),
    )
}

pub fn packages(report: &ClusterReport, found: &mut Found) {
    let wanted = "the same on both masters";
    if let Some(message) = modules_apart(report, false) {
        found.tell(&pair::DRBD_VERSIONS_REFUSE, CLUSTER, message, wanted, BRIDGE);
    } else if let Some(message) = modules_apart(report, true) {
        found.tell(&pair::DRBD_VERSIONS_REFUSE, CLUSTER, format!("{message}, and the next boot loads what is installed"), wanted, BRIDGE);
        found.milder(Severity::Warning);
    } else {
        let entry = &pair::DRBD_VERSIONS_DIFFER;
        pair_differs(report, found, "the DRBD module", entry, |l| l.drbd_version.as_deref(), |_| entry.fix.to_owned());
    }
    // Without a version it stays in the inventory's line, which the newer one may have left.
    let upgrade = |newest: &str| format!("run `mfsctl upgrade masters --to {newest}`");
    let entry = &pair::MASTER_PACKAGES_DIFFER;
    pair_differs(report, found, "moosefs-master", entry, |l| l.installed.get("moosefs-master").map(String::as_str), upgrade);
    for (view, local) in report.locals() {
        let server = view.is(Role::Chunkserver).then(|| report.chunkserver(view).and_then(|s| s.version)).flatten();
        let logger = report.metalogger(view).filter(|_| view.is(Role::Metalogger));
        let master = report.master_report().filter(|_| view.master_running == Some(true) && view.vip_present == Some(true));
        let running = [
            ("moosefs-chunkserver", server),
            ("moosefs-metalogger", logger.map(|m| m.version)),
            ("moosefs-master", master.map(|t| t.version)),
        ];
        for (package, version) in running {
            let installed = local.installed.get(package).and_then(|v| version_of_package(v));
            let (Some(version), Some(installed)) = (version, installed) else { continue };
            if version < installed {
                let daemon = package.trim_start_matches("moosefs-");
                // Without a version an upgrade stays in the inventory's line, which the packages may have left.
                let serving = report.master_report().map_or(installed, |told| told.version);
                let fix = match daemon {
                    "master" => renewed_master(report, version, installed),
                    // An update of the night may have reached some machines only.
                    _ if serving < installed => format!("`mfsctl upgrade all --to {installed}`: the masters come first"),
                    "chunkserver" => format!(
                        "`systemctl restart {package}` there, one chunkserver at a time, or `mfsctl upgrade chunkservers --to {serving}`{}",
                        super::moosefs::not_yet(report)
                    ),
                    _ => format!("`systemctl restart {package}` there, or `mfsctl upgrade {daemon}s --to {serving}`"),
                };
                let message = format!("its {daemon} still runs {version}, but {installed} is installed");
                found.tell(&moosefs::OLD_PROCESS, &view.name, message, "the installed version", fix);
            }
        }
    }
    if found.findings.is_empty() {
        found.ok(CLUSTER, "the installed versions run, the same on both masters", "one version");
    }
}

/// How the master's installed version comes to run. A move alone brings it only where the standby has it, too, and makes no backup of
/// metadata that the present version cannot read afterwards.
fn renewed_master(report: &ClusterReport, runs: Version, installed: Version) -> String {
    let has_it = |local: &Local| local.installed.get("moosefs-master").and_then(|v| version_of_package(v)) == Some(installed);
    let is_one_way = !capability::reads_metadata(runs, installed);
    if report.master_locals().all(|(_, local)| has_it(local)) && !is_one_way {
        return "`mfsctl failover`: the other master then starts with the new version".to_owned();
    }
    let upgrade = format!("`mfsctl upgrade masters --to {installed}`: it backs up the metadata, and has both masters get the new version");
    if !is_one_way {
        return upgrade;
    }
    format!("{upgrade}; do it soon: after a crash {installed} starts without that backup, and {runs} cannot read what it stores")
}

/// What distributions add to the same release is no difference: no upgrade ends it.
fn pair_differs(
    report: &ClusterReport,
    found: &mut Found,
    what: &str,
    entry: &Entry,
    version: impl Fn(&Local) -> Option<&str>,
    fix: impl Fn(&str) -> String,
) {
    let all: BTreeMap<&str, &str> = report.master_locals().filter_map(|(n, l)| Some((n.name.as_str(), upstream(version(l)?)))).collect();
    let mut words = all.values();
    let first = words.next();
    if words.any(|v| Some(v) != first) {
        let told: Vec<String> = all.iter().map(|(node, v)| format!("{node} {v}")).collect();
        let newest = all.values().copied().max_by(|l, r| order(l, r)).unwrap_or_default();
        found.tell(entry, CLUSTER, format!("{what}: {}", told.join(", ")), "the same on both masters", fix(newest));
    }
}

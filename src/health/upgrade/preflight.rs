//! The preflight checks of an upgrade, which run before anything is changed. The entry point is
//! [`run_upgrade_checks`].

use std::cmp::Ordering;

use moosefs::protocol::{ChunkMatrix, ChunkserverInfo, MaintenanceMode, MasterReport};

use super::{
    UpgradeContext, UpgradePart, installed_versions, is_newer, packages_to_install,
    reachable_part_nodes, would_downgrade,
};
use crate::fact::release::{self, ReleaseFacts};
use crate::fact::system::OsRelease;
use crate::health::preflight::{CheckName, CheckResult};
use crate::health::replication::incomplete_chunks_fix;
use crate::inventory::model::{Node, NodeRole};
use crate::plural::format_count;
use crate::step;

/// The free space that is needed where packages are unpacked.
const MIN_FREE_BYTES: u64 = 100 << 20;

/// Evaluates all preflight checks for the part in `context`. Chunkservers have additional checks.
pub fn run_upgrade_checks(context: &UpgradeContext) -> Vec<CheckResult> {
    let mut results = vec![
        check_nodes_reachable(context),
        check_master_answers(context),
        check_no_downgrade(context),
        check_packages_offered(context),
        check_packages_not_held(context),
        check_disk_space(context),
        check_upgrade_order(context),
    ];

    if context.part == UpgradePart::Chunkservers {
        results.extend([
            check_chunkservers_connected(context),
            check_none_in_maintenance(context),
            check_chunks_safe(context),
            check_no_goal_one_chunks(context),
            check_no_disk_being_emptied(context),
        ]);
    }
    results
}

/// Returns the result of the check `name`, which passes if there are no `faults`.
fn result_from_faults(
    name: CheckName,
    faults: Vec<String>,
    ok_message: impl Into<String>,
    expected: impl Into<String>,
    fix: impl Into<String>,
) -> CheckResult {
    CheckResult::from_faults(&faults, ok_message, expected, fix).with_name(name)
}

impl<'a> UpgradeContext<'a> {
    /// Returns the nodes of the part that is being upgraded.
    fn part_nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.cluster.nodes_with_role(self.part.role())
    }

    /// Returns the part's nodes that could be probed, each with its package versions.
    fn reachable_nodes(&self) -> impl Iterator<Item = (&'a Node, &'a ReleaseFacts)> {
        reachable_part_nodes(self.cluster, self.part, self.releases)
    }

    /// Returns the MooseFS master's report, or `None` if it did not answer.
    fn master_report(&self) -> Option<&'a MasterReport> {
        self.report.master_report()
    }

    /// Returns the chunkservers that the master knows, each with its node's name or its address.
    fn named_chunkservers(&self) -> impl Iterator<Item = (String, &'a ChunkserverInfo)> {
        self.master_report()
            .into_iter()
            .flat_map(|master_report| &master_report.chunkservers)
            .map(|s| (self.report.name_of(s.address), s))
    }

    /// Returns whether an earlier run was upgrading the chunkserver with this name.
    fn is_interrupted_chunkserver(&self, name: &str) -> bool {
        self.interrupted_chunkserver == Some(name)
    }

    /// Returns whether an interrupted upgrade has already stopped its chunkserver's old version.
    ///
    /// The chunks may then lack replicas until that chunkserver has registered again. Finishing its
    /// upgrade waits for them, so their checks apply only to the next chunkserver.
    fn has_stopped_interrupted_chunkserver(&self) -> bool {
        let is_disconnected = self
            .named_chunkservers()
            .any(|(name, server)| self.is_interrupted_chunkserver(&name) && !server.connected);
        let has_only_new_version = self.reachable_nodes().any(|(node, releases)| {
            self.is_interrupted_chunkserver(&node.name)
                && self.part.runs_installed_version(node, releases) != Some(false)
                && packages_to_install(self.cluster, node, releases, self.part, self.version)
                    .is_empty()
        });

        is_disconnected || has_only_new_version
    }
}

/// Checks that both masters and all nodes of the part could be probed. Clients may be unreachable.
fn check_nodes_reachable(context: &UpgradeContext) -> CheckResult {
    // Among many clients, one is always switched off. The run continues with the others and names
    // that one at the end.
    let requires_all = context.part != UpgradePart::Clients;
    let is_required = |n: &&Node| {
        (requires_all && n.has_role(context.part.role())) || n.has_role(NodeRole::Master)
    };
    let unreachable =
        context.cluster.nodes.iter().filter(is_required).filter_map(|n| {
            match context.releases.get(&n.name) {
                Some(Ok(_)) => None,
                Some(Err(reason)) => Some(format!("{}: {reason}", n.name)),
                None => Some(format!("{} was not queried", n.name)),
            }
        });

    let expected =
        if requires_all { "the masters and all nodes to be upgraded" } else { "masters" };
    result_from_faults(
        CheckName::NodesReachable,
        unreachable.collect(),
        "all",
        expected,
        "see `mfsctl status`; make them reachable first",
    )
}

/// Checks that the MooseFS master answers.
fn check_master_answers(context: &UpgradeContext) -> CheckResult {
    let faults =
        if context.master_report().is_some() { Vec::new() } else { vec!["no answer".to_owned()] };
    result_from_faults(
        CheckName::MasterAnswers,
        faults,
        "the master answers",
        "an answer from the active master",
        "see `mfsctl status`",
    )
}

/// Checks that no node of the part has a newer version installed than the target.
fn check_no_downgrade(context: &UpgradeContext) -> CheckResult {
    let package = context.part.main_package();
    let newer = |(n, releases): (&Node, &ReleaseFacts)| {
        let installed = releases.installed.get(package)?;
        (release::compare_versions(
            context.part.package_version_on_host(releases, context.version),
            installed,
        ) == Ordering::Less)
            .then(|| format!("{} has {installed}", n.name))
    };

    let faults: Vec<String> = context.reachable_nodes().filter_map(newer).collect();
    let leaves_version_4 = context.master_report().is_some_and(|t| t.version.major >= 4)
        && is_newer("4", context.version);
    let fix = if context.part == UpgradePart::Masters && leaves_version_4 {
        "there is no way back: MooseFS 3 cannot read metadata that MooseFS 4 has saved. Do not \
         restore the backup from before the upgrade while MooseFS 4 is installed: everything since \
         then would be lost, and it would still be MooseFS 4"
    } else {
        "mfsctl never downgrades: choose a version with --to-version that is not older; to finish \
         an interrupted upgrade, choose its target version. To downgrade by hand without data \
         loss: `mfsctl docs downgrade`"
    };

    result_from_faults(
        CheckName::NotOlder,
        faults,
        "nothing newer is installed",
        format!("{} or older installed", context.version),
        fix,
    )
}

/// Checks that every node of the part has its main package installed, and is offered the target
/// version of all packages that it needs.
fn check_packages_offered(context: &UpgradeContext) -> CheckResult {
    let describe_missing = |(n, releases): (&Node, &ReleaseFacts)| {
        if !releases.installed.contains_key(context.part.main_package()) {
            return Some(format!("{}: {} is not installed", n.name, context.part.main_package()));
        }
        let version = context.part.package_version_on_host(releases, context.version);
        let package = packages_to_install(context.cluster, n, releases, context.part, version)
            .into_iter()
            .find(|p| !releases.is_available(p, version))?;
        let offers = releases
            .offers
            .get(&package)
            .map(|o| o.iter().map(String::as_str).collect::<Vec<_>>().join(", "));
        let trouble =
            releases.repository_errors.first().map(|t| format!(" ({t})")).unwrap_or_default();
        Some(format!(
            "{}: {package} is offered in {}{trouble}",
            n.name,
            offers.unwrap_or_else(|| "no version".to_owned())
        ))
    };

    let faults: Vec<String> = context.reachable_nodes().filter_map(describe_missing).collect();
    let line = release::upstream_version(context.version).split('.').next().unwrap_or_default();
    let mut fix = format!(
        "set up a repository with that version on every node (repositories in the inventory, then \
         `mfsctl provision`); if the repositories have a newer version instead, `mfsctl upgrade \
         all --to-version {line}` upgrades to it"
    );
    if let Some(name) = master_with_older_os(context) {
        fix = format!(
            "`mfsctl docs new release of the system` explains how to upgrade {name} to the other \
             master's OS release; or {fix}"
        );
    }

    result_from_faults(
        CheckName::PackagesOffered,
        faults,
        "on all nodes",
        format!("{} installed or offered", context.version),
        fix,
    )
}

/// Returns the master that runs an older release of the same distribution than its peer, if the
/// masters are being upgraded. A MooseFS that came with the newer release is in no repository of
/// the older one.
fn master_with_older_os<'a>(context: &UpgradeContext<'a>) -> Option<&'a str> {
    let system =
        |node: &'a Node| Some((node, &step::facts_of(context.state, &node.name)?.system.os));
    let masters: Vec<(&Node, &OsRelease)> = context
        .part_nodes()
        .filter(|_| context.part == UpgradePart::Masters)
        .filter_map(system)
        .collect();
    let is_earlier = |os: &OsRelease| {
        masters.iter().any(|(_, other)| os.id == other.id && os.major() < other.major())
    };
    masters.iter().find(|(_, os)| is_earlier(os)).map(|(node, _)| node.name.as_str())
}

/// Checks that the package manager holds back none of the packages to be upgraded.
fn check_packages_not_held(context: &UpgradeContext) -> CheckResult {
    let held = |(n, releases): (&Node, &ReleaseFacts)| {
        let held: Vec<String> =
            packages_to_install(context.cluster, n, releases, context.part, context.version)
                .into_iter()
                .filter(|p| releases.held.contains(p))
                .collect();
        (!held.is_empty()).then(|| format!("{}: {}", n.name, held.join(", ")))
    };
    let fix = "release them: `apt-mark unhold PACKAGE`, or `dnf versionlock delete PACKAGE` (`yum` \
               on Enterprise Linux 7); or remove them from `exclude` in /etc/dnf/dnf.conf \
               (/etc/yum.conf with `yum`)";
    result_from_faults(
        CheckName::PackagesNotHeld,
        context.reachable_nodes().filter_map(held).collect(),
        "none is held back",
        "none held back",
        fix,
    )
}

/// Checks that every node with packages to install has [`MIN_FREE_BYTES`] free under `/` and
/// `/var`.
fn check_disk_space(context: &UpgradeContext) -> CheckResult {
    let full = |(n, releases): (&Node, &ReleaseFacts)| {
        let system = &step::facts_of(context.state, &n.name)?.system;
        let free = system.free_root.min(system.free_var);
        let needs =
            !packages_to_install(context.cluster, n, releases, context.part, context.version)
                .is_empty();
        (needs && free < MIN_FREE_BYTES).then(|| format!("{} has {} MiB", n.name, free >> 20))
    };
    let faults = context.reachable_nodes().filter_map(full).collect();
    result_from_faults(
        CheckName::DiskSpace,
        faults,
        "enough",
        format!("{} MiB free under / and /var", MIN_FREE_BYTES >> 20),
        "free up space on those file systems",
    )
}

/// Checks that all earlier parts have the target version installed and running, unless the same run
/// upgrades them first.
///
/// The order is masters, metaloggers, chunkservers, clients, because a newer program of a later
/// part may not work with an older one of an earlier part.
fn check_upgrade_order(context: &UpgradeContext) -> CheckResult {
    let mut faults = Vec::new();
    for part in UpgradePart::ALL
        .into_iter()
        .filter(|p| *p < context.part && !context.earlier_parts_in_same_run)
    {
        for (node, releases) in reachable_part_nodes(context.cluster, part, context.releases) {
            let installed =
                releases.installed.get(part.main_package()).map_or("none", String::as_str);
            if is_newer(context.version, installed) {
                faults.push(format!("{} has {} {installed}", node.name, part.main_package()));
            } else if releases.all_run_installed_binary(part.program()) == Some(false) {
                faults.push(format!(
                    "{} on {} still runs the old version",
                    part.program(),
                    node.name
                ));
            }
        }
    }

    let mut fix = "upgrade in this order: masters, metaloggers, chunkservers, clients (`mfsctl \
                   upgrade all`): an older master may not understand a newer chunkserver or client"
        .to_owned();
    if let Some(version) = intermediate_version(context) {
        fix += &format!(
            "; or upgrade to the version that those nodes have: `mfsctl upgrade {} --to-version \
             {version}`",
            context.part.as_str()
        );
    }

    result_from_faults(
        CheckName::Order,
        faults,
        "all nodes that come first are done",
        format!("{} or newer on all nodes that come first", context.version),
        fix,
    )
}

/// Returns the release of the earlier parts if it is older than the target and this part can still
/// be upgraded to it. That happens when a new release appears between the upgrades of two parts.
fn intermediate_version<'a>(context: &UpgradeContext<'a>) -> Option<&'a str> {
    let before = UpgradePart::ALL
        .into_iter()
        .filter(|part| *part < context.part)
        .flat_map(|part| installed_versions(context.cluster, part, context.releases));
    let version = before.min_by(|l, r| release::compare_versions(l, r))?;
    let reaches = |(_, releases): (&Node, &ReleaseFacts)| {
        releases.is_available(
            context.part.main_package(),
            context.part.package_version_on_host(releases, version),
        )
    };

    let is_between = is_newer(context.version, version)
        && installed_versions(context.cluster, context.part, context.releases)
            .any(|installed_version| is_newer(version, installed_version));
    let is_open =
        is_between && !would_downgrade(context.cluster, context.part, context.releases, version);
    (is_open && context.reachable_nodes().all(reaches)).then(|| release::upstream_version(version))
}

/// Checks that all chunkservers are connected, except the one whose upgrade was interrupted.
fn check_chunkservers_connected(context: &UpgradeContext) -> CheckResult {
    let mut faults: Vec<String> = context
        .named_chunkservers()
        .filter(|(name, s)| !s.connected && !context.is_interrupted_chunkserver(name))
        .map(|(n, _)| format!("{n} is offline"))
        .collect();
    let is_known = |n: &&Node| context.named_chunkservers().any(|(name, _)| name == n.name);
    let unknown = context
        .part_nodes()
        .filter(|n| !is_known(n) && !context.is_interrupted_chunkserver(&n.name));
    faults.extend(unknown.map(|n| format!("the master does not know {}", n.name)));

    let fix = "start it (`mfsctl start NODE`), or remove it if it is permanently lost (`mfsctl \
               node remove`): during the upgrade only the chunkserver that is being upgraded may \
               be offline";
    result_from_faults(
        CheckName::ChunkserversConnected,
        faults,
        "all",
        "all connected, none offline",
        fix,
    )
}

/// Checks that no chunkserver is in maintenance mode, except the one whose upgrade was interrupted.
fn check_none_in_maintenance(context: &UpgradeContext) -> CheckResult {
    let is_in_maintenance = |(name, s): &(String, &ChunkserverInfo)| {
        s.maintenance == MaintenanceMode::On && !context.is_interrupted_chunkserver(name)
    };
    let faults = context
        .named_chunkservers()
        .filter(is_in_maintenance)
        .map(|(_, s)| context.report.describe_maintenance(s))
        .collect();
    let fix = "wait until that work is done, then `mfsctl maintenance off NODE`";
    result_from_faults(
        CheckName::NoMaintenance,
        faults,
        "none",
        "no other chunkserver in maintenance",
        fix,
    )
}

/// Describes the missing, endangered and under-goal chunks and the unsettled counters in two
/// consecutive readings. It is empty if the chunks were safe in both.
pub fn describe_unsafe_chunks(earlier: Option<&ChunkMatrix>, now: &ChunkMatrix) -> Vec<String> {
    let mut faults = Vec::new();
    for (when, chunks) in [(" a few seconds ago", earlier), ("", Some(now))] {
        let Some(chunks) = chunks else { continue };
        let sums = chunks.all;
        for (what, count) in [
            ("missing", sums.missing),
            ("endangered", sums.endangered),
            ("under goal", sums.undergoal),
        ] {
            if count > 0 {
                faults.push(format!("{count} {what}{when}"));
            }
        }
        if !chunks.progress.is_settled() {
            faults.push(format!("still being counted{when}"));
        }
    }
    faults
}

/// Checks that no chunk lacked a copy in two consecutive readings. It is deferred if an interrupted
/// upgrade has already stopped its chunkserver.
fn check_chunks_safe(context: &UpgradeContext) -> CheckResult {
    let is_deferred = context.has_stopped_interrupted_chunkserver();
    let faults = match context.master_report() {
        Some(master_report) if !is_deferred => {
            describe_unsafe_chunks(context.earlier_chunks, &master_report.chunks)
        }
        Some(_) => Vec::new(),
        None => vec!["not known".to_owned()],
    };
    let ok_message = if is_deferred {
        "checked when the chunkserver that is being upgraded is back"
    } else {
        "0 missing, 0 endangered, 0 under goal, twice"
    };
    result_from_faults(
        CheckName::ChunksSafe,
        faults,
        ok_message,
        "0 missing, 0 endangered, 0 under goal, counted twice",
        incomplete_chunks_fix(context.report),
    )
}

/// Checks that there are no chunks with goal 1, unless the operator has accepted them.
fn check_no_goal_one_chunks(context: &UpgradeContext) -> CheckResult {
    let count = context.master_report().map_or(0, |t| t.chunks.all.single_copy);
    let faults = if count > 0 && !context.accept_single_copy {
        vec![format_count(count, "chunk")]
    } else {
        Vec::new()
    };
    let ok_message = if count > 0 {
        format!("{}, accepted", format_count(count, "chunk"))
    } else {
        "none".to_owned()
    };
    let fix = "files with goal 1 cannot be read or written while their chunkserver restarts: raise \
               their goal (`mfsctl goal set 2 PATH --recursive`), or accept it with \
               --accept-goal-1; files in the trash, and deleted files that are still open, count \
               too";
    result_from_faults(CheckName::NoGoal1, faults, ok_message, "no chunk with goal 1", fix)
}

/// Checks that no disk that is marked for removal is still being emptied.
fn check_no_disk_being_emptied(context: &UpgradeContext) -> CheckResult {
    let master_report =
        context.master_report().filter(|_| !context.has_stopped_interrupted_chunkserver());
    let busy = |(_, s): &(String, &ChunkserverInfo)| {
        master_report.is_some_and(|master_report| master_report.is_draining(s))
    };
    let describe = |s: &ChunkserverInfo| {
        format!(
            "{} on disks marked for removal, not all of them copied yet",
            format_count(s.removal_chunks, "chunk")
        )
    };

    let faults =
        context.named_chunkservers().filter(busy).map(|(n, s)| format!("{n}: {}", describe(s)));
    result_from_faults(
        CheckName::NoRemoval,
        faults.collect(),
        "none",
        "no disk being emptied",
        "wait until those disks are empty: `mfsctl status`",
    )
}

//! The decisions of a MooseFS upgrade: its parts and their order, the target version, and the
//! packages that each node still needs. Start with [`UpgradePart`] and [`choose_target_version`].

mod preflight;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use moosefs::protocol::{ChunkMatrix, ReleaseVersion};
pub use preflight::{describe_unsafe_chunks, run_upgrade_checks};

use super::ClusterReport;
use crate::fact::capability::parse_package_version;
use crate::fact::release::{self, ReleaseFacts};
use crate::inventory::model::{Cluster, Node, NodeRole, VersionLine};
use crate::step::ClusterState;
use crate::step::lifecycle::upgrade as step;

/// The group of nodes that is upgraded in one phase. The variants are in the order of an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum UpgradePart {
    Masters,
    Metaloggers,
    Chunkservers,
    Clients,
}

impl UpgradePart {
    pub const ALL: [Self; 4] =
        [Self::Masters, Self::Metaloggers, Self::Chunkservers, Self::Clients];

    /// Returns the part's name, the role of its nodes, the program that runs on them, and its
    /// packages.
    fn properties(self) -> (&'static str, NodeRole, &'static str, &'static [&'static str]) {
        match self {
            Self::Masters => ("masters", NodeRole::Master, "mfsmaster", step::MASTER_PACKAGES),
            Self::Metaloggers => {
                ("metaloggers", NodeRole::Metalogger, "mfsmetalogger", step::METALOGGER_PACKAGES)
            }
            Self::Chunkservers => (
                "chunkservers",
                NodeRole::Chunkserver,
                "mfschunkserver",
                step::CHUNKSERVER_PACKAGES,
            ),
            Self::Clients => ("clients", NodeRole::Client, "mfsmount", step::CLIENT_PACKAGES),
        }
    }

    /// Returns the part's name as the command line takes it.
    pub fn as_str(self) -> &'static str {
        self.properties().0
    }

    /// Returns the role of the part's nodes.
    pub fn role(self) -> NodeRole {
        self.properties().1
    }

    /// Returns the name of the MooseFS program that runs on the part's nodes.
    pub fn program(self) -> &'static str {
        self.properties().2
    }

    /// Returns the package whose version counts as the part's version.
    fn main_package(self) -> &'static str {
        self.packages()[0]
    }

    /// Returns the packages that the part upgrades where they are installed.
    pub fn packages(self) -> &'static [&'static str] {
        self.properties().3
    }

    /// Returns the packages that the part upgrades on this node.
    ///
    /// Every master has the metalogger's package. If the master is not a metalogger, that package
    /// is upgraded with the masters. Otherwise it waits for its own part, because replacing it
    /// before the switchover would leave the metalogger without a copy of the metadata.
    ///
    /// A server that copies snapshots gets the client's package with its last part. A running copy
    /// keeps the old mfsmount.
    fn packages_on(self, cluster: &Cluster, node: &Node) -> impl Iterator<Item = &'static str> {
        let unused_metalogger = (self == Self::Masters && !node.has_role(NodeRole::Metalogger))
            .then_some(step::METALOGGER_PACKAGES[0]);

        let last_part = Self::ALL.into_iter().rfind(|part| node.has_role(part.role()));
        let includes_client =
            self != Self::Clients && last_part == Some(self) && cluster.copies_snapshots(node);
        let client = includes_client.then_some(step::CLIENT_PACKAGES[0]);
        self.packages().iter().copied().chain(unused_metalogger).chain(client)
    }

    /// Returns `version` in the form that this host's packages use, including its distribution's
    /// suffix.
    pub fn package_version_on_host<'a>(
        self,
        releases: &'a ReleaseFacts,
        version: &'a str,
    ) -> &'a str {
        releases.local_version_string(self.main_package(), version)
    }

    /// Returns whether the node's running process is the installed version of the part's program,
    /// or `None` if none runs. On a client, only the inventory's mounts count.
    pub fn runs_installed_version(self, node: &Node, releases: &ReleaseFacts) -> Option<bool> {
        if self != Self::Clients {
            return releases.all_run_installed_binary(self.program());
        }
        let mount_points: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).collect();
        releases.mounts_run_installed_binary(&mount_points)
    }
}

/// The installed and offered package versions of each node, or the reason why it could not be
/// probed.
pub type ReleasesByNode = BTreeMap<String, Result<ReleaseFacts, String>>;

/// The input of the preflight checks for one part of an upgrade.
pub struct UpgradeContext<'a> {
    pub cluster: &'a Cluster,
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    /// The package versions of all nodes.
    pub releases: &'a ReleasesByNode,
    /// The chunk counters from some seconds earlier.
    pub earlier_chunks: Option<&'a ChunkMatrix>,
    pub part: UpgradePart,
    /// Version of the packages to upgrade to.
    pub version: &'a str,
    /// Whether the same run upgrades the earlier parts first, so that the order need not be
    /// checked.
    pub earlier_parts_in_same_run: bool,
    /// Whether the operator accepts that chunks with goal 1 are unreadable while their chunkserver
    /// restarts.
    pub accept_single_copy: bool,
    /// The chunkserver that an earlier run was upgrading when it ended.
    pub interrupted_chunkserver: Option<&'a str>,
}

/// Returns the nodes of a part that could be probed, each with its package versions.
fn reachable_part_nodes<'c, 'r>(
    cluster: &'c Cluster,
    part: UpgradePart,
    releases: &'r ReleasesByNode,
) -> impl Iterator<Item = (&'c Node, &'r ReleaseFacts)> {
    cluster
        .nodes_with_role(part.role())
        .filter_map(|node| Some((node, releases.get(&node.name)?.as_ref().ok()?)))
}

/// Returns the version of the part's main package on each of its reachable nodes.
fn installed_versions<'r>(
    cluster: &Cluster,
    part: UpgradePart,
    releases: &'r ReleasesByNode,
) -> impl Iterator<Item = &'r str> {
    reachable_part_nodes(cluster, part, releases)
        .filter_map(move |(_, releases)| releases.installed.get(part.main_package()))
        .map(String::as_str)
}

/// Returns the versions of the part's main package that a node has installed or is offered.
fn available_versions(releases: &ReleaseFacts, part: UpgradePart) -> impl Iterator<Item = &str> {
    releases
        .offers
        .get(part.main_package())
        .into_iter()
        .flatten()
        .chain(releases.installed.get(part.main_package()))
        .map(String::as_str)
}

/// Returns the part's packages that the node has in another version than `version`, under the names
/// that they have in that version.
pub fn packages_to_install(
    cluster: &Cluster,
    node: &Node,
    releases: &ReleaseFacts,
    part: UpgradePart,
    version: &str,
) -> Vec<String> {
    let version = part.package_version_on_host(releases, version);
    let has_other_version =
        |name: &&str| releases.installed.get(*name).is_some_and(|v| v != version);
    let names = part
        .packages_on(cluster, node)
        .filter(has_other_version)
        .map(|name| releases.package_name_in(name, version));
    let mut names: Vec<String> =
        names.filter(|name| !releases.is_dropped_in(name, version)).map(str::to_owned).collect();
    names.dedup();
    names
}

/// Returns the part's installed packages that no longer exist in `version` and are removed by the
/// upgrade.
pub fn packages_to_remove(
    releases: &ReleaseFacts,
    part: UpgradePart,
    version: &str,
) -> Vec<String> {
    let version = part.package_version_on_host(releases, version);
    let is_obsolete = |name: &&&str| {
        releases.installed.contains_key(**name) && releases.is_dropped_in(name, version)
    };
    part.packages().iter().filter(is_obsolete).map(|n| (*n).to_owned()).collect()
}

/// Returns the MooseFS release line of a version, or `None` if its major version is not 2, 3 or 4.
pub fn release_line_of(version: &str) -> Option<VersionLine> {
    match release::upstream_version(version).split('.').next() {
        Some("2") => Some(VersionLine::V2),
        Some("3") => Some(VersionLine::V3),
        Some("4") => Some(VersionLine::V4),
        _ => None,
    }
}

/// Returns the nodes that are not on `target_line` yet, or could not be probed. Packages that an
/// upgrade does not touch, such as client tools on a chunkserver, do not count.
pub fn nodes_not_on_line<'a>(
    cluster: &'a Cluster,
    releases: &ReleasesByNode,
    target_line: VersionLine,
) -> Vec<&'a str> {
    let is_behind = |node: &&Node| match releases.get(&node.name) {
        Some(Ok(releases)) => {
            let parts = UpgradePart::ALL.into_iter().filter(|part| node.has_role(part.role()));
            parts
                .filter_map(|part| releases.installed.get(part.main_package()))
                .any(|version| release_line_of(version) != Some(target_line))
        }
        _ => true,
    };
    cluster.nodes.iter().filter(is_behind).map(|node| node.name.as_str()).collect()
}

/// Returns a version installed on a master that is not compatible with the metadata of `version`,
/// if there is one.
///
/// `is_compatible` is either `capability::can_read_metadata_of`, without which there is no way
/// back, or `can_take_over_from`, without which that master cannot be a standby.
pub fn find_incompatible_master_version<'a>(
    is_compatible: fn(ReleaseVersion, ReleaseVersion) -> bool,
    cluster: &Cluster,
    releases: &'a ReleasesByNode,
    version: &str,
) -> Option<&'a str> {
    let target = parse_package_version(version)?;
    let is_incompatible = |installed: &&str| {
        parse_package_version(installed).is_some_and(|current| !is_compatible(current, target))
    };
    installed_versions(cluster, UpgradePart::Masters, releases)
        .find(is_incompatible)
        .map(release::upstream_version)
}

/// Returns whether `left` is a newer upstream release than `right`. A distribution's suffix does
/// not count.
fn is_newer(left: &str, right: &str) -> bool {
    release::compare_versions(release::upstream_version(left), release::upstream_version(right))
        == Ordering::Greater
}

/// Returns whether a node of the part already has a newer release than `version`.
fn would_downgrade(
    cluster: &Cluster,
    part: UpgradePart,
    releases: &ReleasesByNode,
    version: &str,
) -> bool {
    installed_versions(cluster, part, releases).any(|installed| is_newer(installed, version))
}

/// Chooses the package version to which a part is upgraded. Fails with a message if no suitable
/// version is offered, or a node cannot read its repositories.
///
/// It is the newest version that matches `to` (`3.0.118`, `4`, or a complete package version), or
/// without `to` the newest that all repositories offer in the inventory's release line. It is no
/// newer than what the earlier parts can get, where possible. If all clients are switched off,
/// their target is the masters' release.
pub fn choose_target_version(
    cluster: &Cluster,
    part: UpgradePart,
    releases: &ReleasesByNode,
    to: Option<&str>,
) -> Result<String, String> {
    let package = part.main_package();
    let nodes: Vec<(&Node, &ReleaseFacts)> =
        reachable_part_nodes(cluster, part, releases).collect();
    if nodes.is_empty() && part == UpgradePart::Clients {
        return choose_target_version(cluster, UpgradePart::Masters, releases, to)
            .map(|version| release::upstream_version(&version).to_owned());
    }

    let mut versions: Vec<&str> =
        nodes.iter().flat_map(|(_, r)| available_versions(r, part)).collect();
    versions.sort_by(|l, r| release::compare_versions(l, r));
    versions.dedup();

    // The only host that uses this form of the version may be offline at the moment.
    let other_spelling =
        |version: &str, to: &str| !versions.contains(&to) && release::is_same_release(version, to);
    let fits = |version: &&str| match to {
        Some(to) => {
            let upstream = release::upstream_version(version);
            *version == to
                || upstream == to
                || upstream.starts_with(&format!("{to}."))
                || other_spelling(version, to)
        }
        None => release_line_of(version) == Some(cluster.moosefs.version),
    };

    // Prefer the highest version that every host can get. Otherwise take the highest of all, which
    // the preflight check then refuses host by host.
    let fitting: Vec<&str> = versions.iter().copied().filter(|v| fits(v)).collect();

    // A host without any package lists only knows its installed version, which would look like the
    // newest.
    let repository_error = nodes.iter().find_map(|(node, r)| {
        let reason = r.refresh_error().filter(|_| r.offers.is_empty())?;
        Some(format!("{} cannot read its repositories: {reason}", node.name))
    });
    if let Some(reason) = repository_error.filter(|_| to.is_none() || fitting.is_empty()) {
        return Err(reason);
    }

    let earlier_targets = UpgradePart::ALL
        .into_iter()
        .filter(|p| *p < part)
        .filter_map(|p| Some((p, choose_target_version(cluster, p, releases, to).ok()?)));
    let earlier_targets: Vec<String> = earlier_targets
        .filter(|(p, v)| !would_downgrade(cluster, *p, releases, v))
        .map(|(_, v)| v)
        .collect();
    let in_order = |v: &str| {
        !earlier_targets.iter().any(|b| is_newer(v, b))
            && !would_downgrade(cluster, part, releases, v)
    };
    let is_available_everywhere = |v: &str| {
        nodes.iter().all(|(_, r)| r.is_available(package, part.package_version_on_host(r, v)))
    };
    let everywhere = fitting
        .iter()
        .rev()
        .find(|v| in_order(v) && is_available_everywhere(v))
        .or_else(|| fitting.iter().rev().find(|v| is_available_everywhere(v)));
    let chosen = if to.is_some() { everywhere.or(fitting.last()) } else { everywhere };
    chosen.map(|v| (*v).to_owned()).ok_or_else(|| {
        let offered = if versions.is_empty() { "nothing".to_owned() } else { versions.join(", ") };
        format!(
            "{package}: {} is not offered: the repositories of {} offer {offered}",
            to.unwrap_or("a version common to all nodes"),
            part.as_str()
        )
    })
}

/// Returns the newest release in the inventory's line that any node can get, and the nodes whose
/// repositories lack it. An upgrade without `--to-version` is held back by these nodes. Returns
/// `None` if there are none. Parts after `last` do not count.
pub fn nodes_without_newest_release<'a>(
    cluster: &'a Cluster,
    last: UpgradePart,
    releases: &'a ReleasesByNode,
) -> Option<(&'a str, Vec<&'a str>)> {
    let mut versions_by_node: Vec<(&str, Vec<&str>)> = Vec::new();
    for node in &cluster.nodes {
        let Some(Ok(node_releases)) = releases.get(&node.name) else { continue };
        for part in
            UpgradePart::ALL.into_iter().filter(|part| *part <= last && node.has_role(part.role()))
        {
            versions_by_node
                .push((node.name.as_str(), available_versions(node_releases, part).collect()));
        }
    }

    let fits = |version: &&str| release_line_of(version) == Some(cluster.moosefs.version);
    let newest = versions_by_node
        .iter()
        .flat_map(|(_, versions)| versions)
        .copied()
        .filter(fits)
        .max_by(|l, r| release::compare_versions(l, r))?;
    let lacks_newest = |versions: &[&str]| versions.iter().all(|version| is_newer(newest, version));
    let mut names: Vec<&str> = versions_by_node
        .iter()
        .filter(|(_, versions)| lacks_newest(versions))
        .map(|(name, _)| *name)
        .collect();
    names.dedup();
    (!names.is_empty()).then(|| (release::upstream_version(newest), names))
}

#[cfg(test)]
mod tests {
    //! Tests the choice of an upgrade's target version, and that each preflight check fails for its
    //! own reason only.

    use std::collections::BTreeSet;

    use moosefs::protocol::{DiskRemovalState, MaintenanceMode};

    use super::*;
    use crate::fact::capability;
    use crate::fact::release::ProcessBinaryStatus;
    use crate::health::preflight::CheckResult;
    use crate::health::testing;
    use crate::step::testing::StepFixture;

    struct UpgradeFixture {
        world: StepFixture,
        report: ClusterReport,
        releases: ReleasesByNode,
        version: String,
        interrupted_chunkserver: Option<&'static str>,
        accept: bool,
    }

    fn node_releases(packages: &[&str], version: &str, programs: &[&str]) -> ReleaseFacts {
        let offers = packages.iter().map(|p| {
            ((*p).to_owned(), BTreeSet::from(["3.0.117-1".to_owned(), "3.0.118-1".to_owned()]))
        });
        ReleaseFacts {
            installed: packages.iter().map(|p| ((*p).to_owned(), version.to_owned())).collect(),
            offers: offers.collect(),
            processes: programs
                .iter()
                .map(|p| ProcessBinaryStatus {
                    name: (*p).to_owned(),
                    pid: 7,
                    runs_installed_binary: true,
                    paths: Vec::new(),
                })
                .collect(),
            ..ReleaseFacts::default()
        }
    }

    impl UpgradeFixture {
        /// Returns a healthy cluster whose masters and metaloggers are upgraded, and whose
        /// chunkservers are next.
        fn healthy() -> Self {
            let mut world = StepFixture::new();
            let mut all = ReleasesByNode::new();
            for node in world.cluster.nodes.clone() {
                let of = if node.has_role(NodeRole::Master) {
                    node_releases(
                        &["moosefs-master", "moosefs-cli", "moosefs-metalogger"],
                        "3.0.118-1",
                        &["mfsmaster", "mfsmetalogger"],
                    )
                } else if node.has_role(NodeRole::Chunkserver) {
                    node_releases(
                        &["moosefs-chunkserver", "moosefs-common"],
                        "3.0.117-1",
                        &["mfschunkserver"],
                    )
                } else {
                    node_releases(&["moosefs-client"], "3.0.117-1", &["mfsmount"])
                };
                all.insert(node.name.clone(), Ok(of));

                let system = &mut world.facts_mut(&node.name).system;
                system.free_root = 1 << 30;
                system.free_var = 1 << 30;
            }

            Self {
                world,
                report: testing::healthy_report(),
                releases: all,
                version: "3.0.118-1".to_owned(),
                interrupted_chunkserver: None,
                accept: false,
            }
        }

        fn releases_mut(&mut self, node: &str) -> &mut ReleaseFacts {
            self.releases.get_mut(node).unwrap().as_mut().unwrap()
        }

        fn set_installed(&mut self, node: &str, package: &str, version: &str) {
            self.releases_mut(node)
                .installed
                .insert(format!("moosefs-{package}"), version.to_owned());
        }

        /// Sets all installed packages of a node to this version.
        fn set_all_installed(&mut self, node: &str, version: &str) {
            self.releases_mut(node)
                .installed
                .values_mut()
                .for_each(|own| *own = version.to_owned());
        }

        fn make_unreachable(&mut self, node: &str) {
            self.releases.insert(node.to_owned(), Err("no route".into()));
        }

        /// Returns the names and messages of the preflight checks that fail for this part.
        fn failed_checks(&self, part: UpgradePart) -> (Vec<&'static str>, String) {
            let context = UpgradeContext {
                cluster: &self.world.cluster,
                report: &self.report,
                state: &self.world.state,
                releases: &self.releases,
                earlier_chunks: self.report.master_report().map(|t| &t.chunks),
                part,
                version: &self.version,
                earlier_parts_in_same_run: false,
                accept_single_copy: self.accept,
                interrupted_chunkserver: self.interrupted_chunkserver,
            };

            let all = run_upgrade_checks(&context);
            assert!(
                all.iter().all(|a| a.passed == a.fix.is_empty()),
                "a closed gate says what to do, an open one nothing"
            );

            let failed: Vec<&CheckResult> = all.iter().filter(|a| !a.passed).collect();
            (
                failed.iter().map(|a| a.name.as_str()).collect(),
                failed
                    .iter()
                    .map(|a| format!("{}: {} ({})\n", a.name, a.measured, a.fix))
                    .collect(),
            )
        }
    }

    #[test]
    fn healthy_cluster_passes_every_check() {
        assert_eq!(
            UpgradeFixture::healthy().failed_checks(UpgradePart::Chunkservers),
            (Vec::new(), String::new())
        );
        assert_eq!(
            UpgradeFixture::healthy().failed_checks(UpgradePart::Masters).0,
            Vec::<&str>::new()
        );
    }

    #[test]
    fn each_check_fails_for_its_own_reason() {
        type InjectFault = fn(&mut UpgradeFixture);
        let cases: &[(&str, &str, InjectFault)] = &[
            ("nodes-reachable", "node4: no route", |s| s.make_unreachable("node4")),
            ("not-older", "node3 has 3.0.119-1", |s| {
                s.set_installed("node3", "chunkserver", "3.0.119-1")
            }),
            ("packages-offered", "node5: moosefs-chunkserver is offered in 3.0.117-1", |s| {
                s.releases_mut("node5")
                    .offers
                    .get_mut("moosefs-chunkserver")
                    .unwrap()
                    .remove("3.0.118-1");
            }),
            ("packages-offered", "`mfsctl upgrade all --to-version 3` upgrades to it", |s| {
                s.releases_mut("node5").offers.clear()
            }),
            ("packages-offered", "moosefs-chunkserver is not installed", |s| {
                _ = s.releases_mut("node5").installed.remove("moosefs-chunkserver")
            }),
            ("packages-not-held", "node4: moosefs-chunkserver", |s| {
                _ = s.releases_mut("node4").held.insert("moosefs-chunkserver".into())
            }),
            ("disk-space", "node3 has 10 MiB", |s| {
                s.world.facts_mut("node3").system.free_var = 10 << 20
            }),
            ("order", "node1 has moosefs-master 3.0.117-1", |s| {
                s.set_installed("node1", "master", "3.0.117-1")
            }),
            ("order", "mfsmetalogger on node2 still runs the old version", |s| {
                s.releases_mut("node2").processes[1].runs_installed_binary = false
            }),
            ("chunkservers-connected", "node4 is offline", |s| {
                s.report.master_report_mut().chunkservers[1].connected = false
            }),
            ("chunkservers-connected", "does not know node5", |s| {
                _ = s.report.master_report_mut().chunkservers.pop()
            }),
            ("no-maintenance", "node3", |s| {
                s.report.master_report_mut().chunkservers[0].maintenance = MaintenanceMode::On
            }),
            ("chunks-safe", "2 under goal", |s| {
                s.report.master_report_mut().chunks.all.undergoal = 2
            }),
            ("chunks-safe", "1 endangered", |s| {
                s.report.master_report_mut().chunks.all.endangered = 1
            }),
            ("chunks-safe", "still being counted", |s| {
                s.report.master_report_mut().chunks.progress.connecting = true
            }),
            ("no-goal-1", "3 chunks", |s| s.report.master_report_mut().chunks.all.single_copy = 3),
            ("no-removal", "node3: 9 chunks", |s| {
                let master_report = s.report.master_report_mut();
                master_report.chunks.regular.endangered = 9;
                master_report.chunkservers[0].removal = DiskRemovalState::InProgress;
                master_report.chunkservers[0].removal_chunks = 9;
            }),
        ];

        for (name, words, inject_fault) in cases {
            let mut fixture = UpgradeFixture::healthy();
            inject_fault(&mut fixture);
            let (failed, messages) = fixture.failed_checks(UpgradePart::Chunkservers);
            assert_eq!(failed, [*name], "{words}: {messages}");
            assert!(messages.contains(words), "{words}: {messages}");
        }
    }

    /// Debian 13 came with MooseFS 4 on the standby.
    #[test]
    fn master_with_older_os_is_advised_to_upgrade_it() {
        let mut fixture = UpgradeFixture::healthy();
        fixture.set_all_installed("node2", "4.57.6-1");
        fixture.version = "4.57.6-1".to_owned();
        let fix = "`mfsctl docs new release of the system` explains how to upgrade node1 to the \
                   other master's OS release";
        assert!(!fixture.failed_checks(UpgradePart::Masters).1.contains(fix));
        fixture.world.facts_mut("node2").system.os.version = "13".to_owned();
        let (failed, messages) = fixture.failed_checks(UpgradePart::Masters);
        assert!(failed == ["packages-offered"] && messages.contains(fix), "{messages}");
    }

    /// The parts may be upgraded days apart.
    #[test]
    fn release_of_earlier_parts_is_offered_as_alternative_target() {
        let mut fixture = UpgradeFixture::healthy();
        for node in ["node3", "node4", "node5"] {
            for offered in fixture.releases_mut(node).offers.values_mut() {
                offered.insert("3.0.119-1".to_owned());
            }
        }

        fixture.version = "3.0.119-1".to_owned();
        let (failed, messages) = fixture.failed_checks(UpgradePart::Chunkservers);
        assert!(
            failed == ["order"]
                && messages.contains("`mfsctl upgrade chunkservers --to-version 3.0.118`"),
            "{messages}"
        );

        fixture.set_installed("node3", "chunkserver", "3.0.119-1");
        assert!(
            !fixture.failed_checks(UpgradePart::Chunkservers).1.contains("--to-version 3.0.11"),
            "one would have to go back"
        );

        fixture.set_installed("node3", "chunkserver", "3.0.117-1");
        fixture.set_installed("node2", "metalogger", "3.0.117-1");
        assert!(
            !fixture.failed_checks(UpgradePart::Chunkservers).1.contains("--to-version 3.0.11"),
            "the chunkservers have that already"
        );
    }

    #[test]
    fn interrupted_chunkserver_may_be_disconnected_and_in_maintenance() {
        let mut fixture = UpgradeFixture::healthy();
        let master_report = fixture.report.master_report_mut();
        master_report.chunkservers[0].connected = false;
        master_report.chunkservers[0].maintenance = MaintenanceMode::On;
        master_report.chunks.all.undergoal = 4;
        master_report.chunkservers[2].removal = DiskRemovalState::Validating;
        master_report.chunks.regular.undergoal = 4;
        assert_eq!(
            fixture.failed_checks(UpgradePart::Chunkservers).0,
            ["chunkservers-connected", "no-maintenance", "chunks-safe", "no-removal"]
        );

        fixture.interrupted_chunkserver = Some("node3");
        assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers).0, Vec::<&str>::new());
        // No other chunkserver may be disconnected.
        fixture.report.master_report_mut().chunkservers[1].connected = false;
        assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers).0, ["chunkservers-connected"]);
    }

    #[test]
    fn upgrade_resumes_while_the_restarted_chunkserver_registers() {
        let mut fixture = UpgradeFixture::healthy();
        let master_report = fixture.report.master_report_mut();
        master_report.chunkservers[0].maintenance = MaintenanceMode::On;
        master_report.chunks.progress.connecting = true;
        master_report.chunks.all.undergoal = 4;
        master_report.chunkservers[2].removal = DiskRemovalState::Validating;
        master_report.chunks.regular.undergoal = 4;
        fixture.interrupted_chunkserver = Some("node3");
        let failed = |fixture: &UpgradeFixture| fixture.failed_checks(UpgradePart::Chunkservers).0;

        fixture.set_all_installed("node4", "3.0.118-1");
        assert_eq!(
            failed(&fixture),
            ["chunks-safe", "no-removal"],
            "the old packages are installed"
        );

        fixture.set_all_installed("node3", "3.0.118-1");
        assert!(failed(&fixture).is_empty(), "the new version is running");

        fixture.releases_mut("node3").processes[0].runs_installed_binary = false;
        assert_eq!(
            failed(&fixture),
            ["chunks-safe", "no-removal"],
            "the old version is still running"
        );

        fixture.releases_mut("node3").processes.clear();
        assert!(failed(&fixture).is_empty(), "it started after the node was probed");
    }

    #[test]
    fn goal_1_may_be_accepted_and_moosefs_4_is_never_downgraded() {
        let mut fixture = UpgradeFixture::healthy();
        fixture.report.master_report_mut().chunks.all.single_copy = 3;
        fixture.accept = true;
        assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers).0, Vec::<&str>::new());
        let master_report = fixture.report.master_report_mut();
        master_report.version = moosefs::protocol::ReleaseVersion::new(4, 59, 2);
        fixture.set_installed("node1", "master", "4.59.2-1");
        let (failed, messages) = fixture.failed_checks(UpgradePart::Masters);
        assert!(
            failed.contains(&"not-older")
                && messages.contains("MooseFS 3 cannot read metadata that MooseFS 4 has saved"),
            "{messages}"
        );
    }

    #[test]
    fn unreachable_client_does_not_block_the_other_clients() {
        let mut fixture = UpgradeFixture::healthy();
        for node in ["node3", "node4", "node5"] {
            fixture.set_all_installed(node, "3.0.118-1");
        }
        fixture.make_unreachable("node7");
        assert_eq!(fixture.failed_checks(UpgradePart::Clients), (Vec::new(), String::new()));
        fixture.make_unreachable("node2");
        assert_eq!(
            fixture.failed_checks(UpgradePart::Clients).0,
            ["nodes-reachable"],
            "the masters are asked for all that follows"
        );
    }

    #[test]
    fn master_that_cannot_read_new_metadata_is_found() {
        let mut fixture = UpgradeFixture::healthy();
        fixture.set_installed("node2", "master", "3.0.97-1.rhsystemd");
        let old = |version| {
            find_incompatible_master_version(
                capability::can_read_metadata_of,
                &fixture.world.cluster,
                &fixture.releases,
                version,
            )
        };
        assert_eq!(
            (old("3.0.97-1"), old("3.0.118-1"), old("4.59.2-1")),
            (None, Some("3.0.97"), Some("3.0.118"))
        );
    }

    #[test]
    fn nodes_are_behind_by_the_packages_of_their_roles_alone() {
        let mut fixture = UpgradeFixture::healthy();
        for releases in fixture.releases.values_mut().flatten() {
            releases.installed.values_mut().for_each(|version| *version = "4.57.5-1".to_owned());
        }

        let cluster = fixture.world.cluster.clone();
        fixture.set_installed("node3", "client", "3.0.117-1");
        assert_eq!(
            nodes_not_on_line(&cluster, &fixture.releases, VersionLine::V4),
            Vec::<&str>::new()
        );

        fixture.set_installed("node4", "chunkserver", "3.0.117-1");
        fixture.make_unreachable("node6");
        assert_eq!(
            nodes_not_on_line(&cluster, &fixture.releases, VersionLine::V4),
            ["node4", "node6"]
        );
    }

    #[test]
    fn target_is_the_newest_version_that_all_nodes_are_offered() {
        let mut fixture = UpgradeFixture::healthy();
        let cluster = fixture.world.cluster.clone();
        let to = |fixture: &UpgradeFixture, to: Option<&str>| {
            choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, to)
        };
        assert_eq!(to(&fixture, None).unwrap(), "3.0.118-1");
        assert_eq!(to(&fixture, Some("3.0.117")).unwrap(), "3.0.117-1");
        assert!(to(&fixture, Some("3.0.119")).unwrap_err().contains("3.0.119 is not offered"));

        fixture.releases_mut("node4").offers.clear();
        assert_eq!(to(&fixture, None).unwrap(), "3.0.117-1");
        assert_eq!(to(&fixture, Some("3.0.118")).unwrap(), "3.0.118-1");
        fixture
            .releases_mut("node4")
            .repository_errors
            .push("Cannot find a valid baseurl for repo: base/7/x86_64".to_owned());

        let error = to(&fixture, None).unwrap_err();
        assert_eq!(
            error,
            "node4 cannot read its repositories: Cannot find a valid baseurl for repo: \
             base/7/x86_64"
        );
        assert_eq!(to(&fixture, Some("3.0.118")).unwrap(), "3.0.118-1");
    }

    #[test]
    fn target_is_limited_by_the_earlier_parts() {
        let mut fixture = UpgradeFixture::healthy();
        let cluster = fixture.world.cluster.clone();
        let of = |fixture: &UpgradeFixture, to| {
            choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, to)
                .unwrap()
        };
        for node in ["node1", "node2"] {
            fixture.set_all_installed(node, "3.0.117-1");
            fixture.releases_mut(node).offers.clear();
        }

        assert_eq!(
            (of(&fixture, None), of(&fixture, Some("3"))),
            ("3.0.117-1".to_owned(), "3.0.117-1".to_owned())
        );

        fixture.set_installed("node3", "chunkserver", "3.0.118-1");
        assert_eq!(
            of(&fixture, None),
            "3.0.118-1",
            "nothing is to go back; the order then refuses it"
        );
    }

    /// The node's mirror or its distribution may lag behind.
    #[test]
    fn node_without_the_newest_release_is_named() {
        let mut fixture = UpgradeFixture::healthy();
        let cluster = fixture.world.cluster.clone();
        assert_eq!(
            nodes_without_newest_release(&cluster, UpgradePart::Clients, &fixture.releases),
            None
        );

        fixture.releases_mut("node2").offers.clear();
        fixture.releases_mut("node4").offers.clear();
        assert_eq!(
            nodes_without_newest_release(&cluster, UpgradePart::Clients, &fixture.releases),
            Some(("3.0.118", vec!["node4"])),
            "node2 has it"
        );
        assert_eq!(
            nodes_without_newest_release(&cluster, UpgradePart::Masters, &fixture.releases),
            None
        );
    }

    #[test]
    fn nodes_of_several_distributions_are_upgraded_together() {
        let mut fixture = UpgradeFixture::healthy();
        let cluster = fixture.world.cluster.clone();
        let package = "moosefs-chunkserver".to_owned();
        let offered =
            BTreeSet::from(["3.0.117-1.rhsystemd", "3.0.118-1.rhsystemd"].map(str::to_owned));
        let node4 = fixture.releases_mut("node4");
        node4.installed = [(package.clone(), "3.0.117-1.rhsystemd".to_owned())].into();
        node4.offers = [(package.clone(), offered)].into();
        fixture.version =
            choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, None)
                .unwrap();
        assert_eq!(fixture.version, "3.0.118-1.rhsystemd");
        assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers), (Vec::new(), String::new()));

        let left = |fixture: &mut UpgradeFixture, node: &str| {
            let version = fixture.version.clone();
            packages_to_install(
                &cluster,
                cluster.node(node).unwrap(),
                fixture.releases_mut(node),
                UpgradePart::Chunkservers,
                &version,
            )
        };

        assert_eq!(left(&mut fixture, "node4"), std::slice::from_ref(&package));
        fixture.releases_mut("node3").installed.insert(package.clone(), "3.0.118-1".to_owned());
        assert_eq!(
            left(&mut fixture, "node3"),
            ["moosefs-common"],
            "its own name of that release counts"
        );

        fixture.releases.insert("node4".into(), Err("it restarts".into()));
        assert_eq!(
            choose_target_version(
                &cluster,
                UpgradePart::Chunkservers,
                &fixture.releases,
                Some(&fixture.version)
            )
            .unwrap(),
            "3.0.118-1"
        );
    }

    #[test]
    fn the_metalogger_of_a_master_keeps_its_copy_until_the_switchover() {
        let cluster = StepFixture::new().cluster;
        let mut master = cluster.node("node1").unwrap().clone();
        let of = node_releases(&["moosefs-master", "moosefs-metalogger"], "3.0.117-1", &[]);
        master.roles.insert(NodeRole::Metalogger);
        assert_eq!(
            packages_to_install(&cluster, &master, &of, UpgradePart::Masters, "3.0.118-1"),
            ["moosefs-master"]
        );
        master.roles.remove(&NodeRole::Metalogger);
        assert_eq!(
            packages_to_install(&cluster, &master, &of, UpgradePart::Masters, "3.0.118-1"),
            ["moosefs-master", "moosefs-metalogger"],
            "no other part has this node"
        );
    }

    #[test]
    fn only_a_server_that_copies_snapshots_gets_the_new_client() {
        let cluster = crate::step::testing::reference_cluster_with_jobs(
            "{snapshots: [{path: /a, schedule: daily, keep: 1, after: upload}]}",
        );
        let releases = node_releases(&["moosefs-chunkserver", "moosefs-client"], "3.0.117-1", &[]);
        let packages_of = |name| {
            let node = cluster.node(name).unwrap();
            packages_to_install(&cluster, node, &releases, UpgradePart::Chunkservers, "3.0.118-1")
        };

        assert_eq!(packages_of("node3"), ["moosefs-chunkserver", "moosefs-client"]);
        assert_eq!(packages_of("node4"), ["moosefs-chunkserver"]);
    }

    #[test]
    fn only_a_downgrade_to_before_version_4_is_called_impossible() {
        let mut fixture = UpgradeFixture::healthy();
        fixture.set_all_installed("node1", "11.0.0-1");
        fixture.report.master_report_mut().version = ReleaseVersion::new(11, 0, 0);
        for (version, is_impossible) in
            [("3.0.118-1", true), ("4.57.6-1", false), ("10.0.0-1", false)]
        {
            let context = UpgradeContext {
                cluster: &fixture.world.cluster,
                report: &fixture.report,
                state: &fixture.world.state,
                releases: &fixture.releases,
                earlier_chunks: None,
                part: UpgradePart::Masters,
                version,
                earlier_parts_in_same_run: false,
                accept_single_copy: false,
                interrupted_chunkserver: None,
            };

            let answers = run_upgrade_checks(&context);
            assert_eq!(
                answers.iter().any(|answer| answer.fix.contains("MooseFS 3 cannot read")),
                is_impossible,
                "{version}"
            );
        }
    }
}

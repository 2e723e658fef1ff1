//! The decisions of a MooseFS upgrade: its parts and their order, the target version, and the packages that each node still needs. Start
//! with [`UpgradePart`] and [`choose_target_version`].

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
    pub const ALL: [Self; 4] = [Self::Masters, Self::Metaloggers, Self::Chunkservers, Self::Clients];

    /// Returns the part's name, the role of its nodes, the program that runs on them, and its packages.
    fn properties(self) -> (&'static str, NodeRole, &'static str, &'static [&'static str]) {
        match self {
            Self::Masters => ("masters", NodeRole::Master, "mfsmaster", step::MASTER_PACKAGES),
            Self::Metaloggers => ("metaloggers", NodeRole::Metalogger, "mfsmetalogger", step::METALOGGER_PACKAGES),
            Self::Chunkservers => ("chunkservers", NodeRole::Chunkserver, "mfschunkserver", step::CHUNKSERVER_PACKAGES),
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
    /// Every master has the metalogger's package. If the master is not a metalogger, that package is upgraded with the masters. Otherwise
    /// it waits for its own part, because replacing it before the switchover would leave the metalogger without a copy of the metadata.
    fn packages_on(self, node: &Node) -> impl Iterator<Item = &'static str> {
        let unused_metalogger = (self == Self::Masters && !node.has_role(NodeRole::Metalogger)).then_some(step::METALOGGER_PACKAGES[0]);
        self.packages().iter().copied().chain(unused_metalogger)
    }

    /// Returns `version` in the form that this host's packages use, including its distribution's suffix.
    pub fn package_version_on_host<'a>(self, releases: &'a ReleaseFacts, version: &'a str) -> &'a str {
        releases.local_version_string(self.main_package(), version)
    }

    /// Returns whether the node's running process is the installed version of the part's program, or `None` if none runs. On a client, only
    /// the inventory's mounts count.
    pub fn runs_installed_version(self, node: &Node, releases: &ReleaseFacts) -> Option<bool> {
        if self != Self::Clients {
            return releases.all_run_installed_binary(self.program());
        }
        let mount_points: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).collect();
        releases.mounts_run_installed_binary(&mount_points)
    }
}

/// The installed and offered package versions of each node, or the reason why it could not be probed.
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
    /// Whether the same run upgrades the earlier parts first, so that the order need not be checked.
    pub earlier_parts_in_same_run: bool,
    /// Whether the operator accepts that chunks with goal 1 are unreadable while their chunkserver restarts.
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
    cluster.nodes_with_role(part.role()).filter_map(|node| Some((node, releases.get(&node.name)?.as_ref().ok()?)))
}

/// Returns the version of the part's main package on each of its reachable nodes.
fn installed_versions<'r>(cluster: &Cluster, part: UpgradePart, releases: &'r ReleasesByNode) -> impl Iterator<Item = &'r str> {
    reachable_part_nodes(cluster, part, releases)
        .filter_map(move |(_, releases)| releases.installed.get(part.main_package()))
        .map(String::as_str)
}

/// Returns the versions of the part's main package that a node has installed or is offered.
fn available_versions(releases: &ReleaseFacts, part: UpgradePart) -> impl Iterator<Item = &str> {
    releases.offers.get(part.main_package()).into_iter().flatten().chain(releases.installed.get(part.main_package())).map(String::as_str)
}

/// Returns the part's packages that the node has in another version than `version`, under the names that they have in that version.
pub fn packages_to_install(node: &Node, releases: &ReleaseFacts, part: UpgradePart, version: &str) -> Vec<String> {
    let version = part.package_version_on_host(releases, version);
    let has_other_version = |name: &&str| releases.installed.get(*name).is_some_and(|v| v != version);
    let names = part.packages_on(node).filter(has_other_version).map(|name| releases.package_name_in(name, version));
    let mut names: Vec<String> = names.filter(|name| !releases.is_dropped_in(name, version)).map(str::to_owned).collect();
    names.dedup();
    names
}

/// Returns the part's installed packages that no longer exist in `version` and are removed by the upgrade.
pub fn packages_to_remove(releases: &ReleaseFacts, part: UpgradePart, version: &str) -> Vec<String> {
    let version = part.package_version_on_host(releases, version);
    let is_obsolete = |name: &&&str| releases.installed.contains_key(**name) && releases.is_dropped_in(name, version);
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

/// Returns the nodes that are not on `target_line` yet, or could not be probed. Packages that an upgrade does not touch, such as client
/// tools on a chunkserver, do not count.
pub fn nodes_not_on_line<'a>(cluster: &'a Cluster, releases: &ReleasesByNode, target_line: VersionLine) -> Vec<&'a str> {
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

/// Returns a version installed on a master that is not compatible with the metadata of `version`, if there is one.
///
/// `is_compatible` is either `capability::can_read_metadata_of`, without which there is no way back, or `can_take_over_from`, without which
/// that master cannot be a standby.
pub fn find_incompatible_master_version<'a>(
    is_compatible: fn(ReleaseVersion, ReleaseVersion) -> bool,
    cluster: &Cluster,
    releases: &'a ReleasesByNode,
    version: &str,
) -> Option<&'a str> {
    let target = parse_package_version(version)?;
    let is_incompatible = |installed: &&str| parse_package_version(installed).is_some_and(|current| !is_compatible(current, target));
    installed_versions(cluster, UpgradePart::Masters, releases).find(is_incompatible).map(release::upstream_version)
}

/// Returns whether `left` is a newer upstream release than `right`. A distribution's suffix does not count.
fn is_newer(left: &str, right: &str) -> bool {
    release::compare_versions(release::upstream_version(left), release::upstream_version(right)) == Ordering::Greater
}

/// Returns whether a node of the part already has a newer release than `version`.
fn would_downgrade(cluster: &Cluster, part: UpgradePart, releases: &ReleasesByNode, version: &str) -> bool {
    installed_versions(cluster, part, releases).any(|installed| is_newer(installed, version))
}

/// Chooses the package version to which a part is upgraded. Fails with a message if no suitable version is offered, or a node cannot read
/// its repositories.
///
/// It is the newest version that matches `to` (`3.0.118`, `4`, or a complete package version), or without `to` the newest that all
/// repositories offer in the inventory's release line. It is no newer than what the earlier parts can get, where possible. If all clients
/// are switched off, their target is the masters' release.
pub fn choose_target_version(cluster: &Cluster, part: UpgradePart, releases: &ReleasesByNode, to: Option<&str>) -> Result<String, String> {
    let package = part.main_package();
    let nodes: Vec<(&Node, &ReleaseFacts)> = reachable_part_nodes(cluster, part, releases).collect();
    if nodes.is_empty() && part == UpgradePart::Clients {
        return choose_target_version(cluster, UpgradePart::Masters, releases, to)
            .map(|version| release::upstream_version(&version).to_owned());
    }
    let mut versions: Vec<&str> = nodes.iter().flat_map(|(_, r)| available_versions(r, part)).collect();
    versions.sort_by(|l, r| release::compare_versions(l, r));
    versions.dedup();
    // The only host that uses this form of the version may be offline at the moment.
    let other_spelling = |version: &str, to: &str| !versions.contains(&to) && release::is_same_release(version, to);
    let fits = |version: &&str| match to {
        Some(to) => {
            let upstream = release::upstream_version(version);
            *version == to || upstream == to || upstream.starts_with(&format!("{to}.")) || other_spelling(version, to)
        }
        None => release_line_of(version) == Some(cluster.moosefs.version),
    };
    // Prefer the highest version that every host can get. Otherwise take the highest of all, which the preflight check then refuses host by
    // host.
    let fitting: Vec<&str> = versions.iter().copied().filter(|v| fits(v)).collect();
    // A host without any package lists only knows its installed version, which would look like the newest.
    let repository_error = nodes.iter().find_map(|(node, r)| {
        let reason = r.refresh_error().filter(|_| r.offers.is_empty())?;
        Some(format!("{} cannot read its repositories: {reason}", node.name))
    });
    if let Some(reason) = repository_error.filter(|_| to.is_none() || fitting.is_empty()) {
        return Err(reason);
    }
    let earlier_targets =
        UpgradePart::ALL.into_iter().filter(|p| *p < part).filter_map(|p| Some((p, choose_target_version(cluster, p, releases, to).ok()?)));
    let earlier_targets: Vec<String> =
        earlier_targets.filter(|(p, v)| !would_downgrade(cluster, *p, releases, v)).map(|(_, v)| v).collect();
    let in_order = |v: &str| !earlier_targets.iter().any(|b| is_newer(v, b)) && !would_downgrade(cluster, part, releases, v);
    let is_available_everywhere = |v: &str| nodes.iter().all(|(_, r)| r.is_available(package, part.package_version_on_host(r, v)));
    let everywhere = fitting
        .iter()
        .rev()
        .find(|v| in_order(v) && is_available_everywhere(v))
        .or_else(|| fitting.iter().rev().find(|v| is_available_everywhere(v)));
    let chosen = if to.is_some() { everywhere.or(fitting.last()) } else { everywhere };
    chosen.map(|v| (*v).to_owned()).ok_or_else(|| {
        let offered = if versions.is_empty() { "nothing".to_owned() } else { versions.join(", ") };
        format!("{package}: {} is not offered: the repositories of {} offer {offered}", to.unwrap_or("a version for all"), part.as_str())
    })
}

/// Returns the newest release in the inventory's line that any node can get, and the nodes whose repositories lack it. An upgrade without
/// `--to` is held back by these nodes. Returns `None` if there are none. Parts after `last` do not count.
pub fn nodes_without_newest_release<'a>(
    cluster: &'a Cluster,
    last: UpgradePart,
    releases: &'a ReleasesByNode,
) -> Option<(&'a str, Vec<&'a str>)> {
    let mut versions_by_node: Vec<(&str, Vec<&str>)> = Vec::new();
    for node in &cluster.nodes {
        let Some(Ok(node_releases)) = releases.get(&node.name) else { continue };
        for part in UpgradePart::ALL.into_iter().filter(|part| *part <= last && node.has_role(part.role())) {
            versions_by_node.push((node.name.as_str(), available_versions(node_releases, part).collect()));
        }
    }
    let fits = |version: &&str| release_line_of(version) == Some(cluster.moosefs.version);
    let newest =
        versions_by_node.iter().flat_map(|(_, versions)| versions).copied().filter(fits).max_by(|l, r| release::compare_versions(l, r))?;
    let lacks_newest = |versions: &[&str]| versions.iter().all(|version| is_newer(newest, version));
    let mut names: Vec<&str> = versions_by_node.iter().filter(|(_, versions)| lacks_newest(versions)).map(|(name, _)| *name).collect();
    names.dedup();
    (!names.is_empty()).then(|| (release::upstream_version(newest), names))
}

#[cfg(test)]
#[path = "upgrade_tests.rs"]
mod tests;

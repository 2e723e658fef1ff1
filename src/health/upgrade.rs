//! What an upgrade is about: its parts and their order, the version to go to, and what each node lacks of it.

mod gates;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::ClusterReport;
use crate::fact::capability::version_of_package;
use crate::fact::release::{self, Releases};
use crate::inventory::model::{Cluster, Node, Role, VersionLine};
use crate::protocol::{ChunkMatrix, Version};
use crate::step::ClusterState;
use crate::step::lifecycle::upgrade as step;
pub use gates::{gates, unsafe_chunks};

/// What is upgraded in one go; the order of an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Masters,
    Metaloggers,
    Chunkservers,
    Clients,
}

impl Part {
    pub const ALL: [Self; 4] = [Self::Masters, Self::Metaloggers, Self::Chunkservers, Self::Clients];

    /// Its word, the role of its nodes, the program that runs there, and its packages.
    fn row(self) -> (&'static str, Role, &'static str, &'static [&'static str]) {
        match self {
            Self::Masters => ("masters", Role::Master, "mfsmaster", step::MASTER),
            Self::Metaloggers => ("metaloggers", Role::Metalogger, "mfsmetalogger", step::METALOGGER),
            Self::Chunkservers => ("chunkservers", Role::Chunkserver, "mfschunkserver", step::CHUNKSERVER),
            Self::Clients => ("clients", Role::Client, "mfsmount", step::CLIENT),
        }
    }

    pub fn word(self) -> &'static str {
        self.row().0
    }

    pub fn role(self) -> Role {
        self.row().1
    }

    pub fn program(self) -> &'static str {
        self.row().2
    }

    /// The package that names its version.
    fn package(self) -> &'static str {
        self.packages()[0]
    }

    /// Packages it upgrades where they are installed.
    pub fn packages(self) -> &'static [&'static str] {
        self.row().3
    }

    /// The same on one node. A master is installed with the metalogger's package, also where it is none; where it is one, that package waits
    /// for its own part: replaced before the switchover, the metalogger would be without a copy of the metadata.
    fn packages_on(self, node: &Node) -> impl Iterator<Item = &'static str> {
        let idle = (self == Self::Masters && !node.is(Role::Metalogger)).then_some(step::METALOGGER[0]);
        self.packages().iter().copied().chain(idle)
    }

    /// A version of the part as that host's packages write it.
    pub fn spelled<'a>(self, releases: &'a Releases, version: &'a str) -> &'a str {
        releases.spelled(self.package(), version)
    }

    /// Whether a node runs the program installed; `None` when it runs none. Of a client the inventory's mounts count.
    pub fn is_current(self, node: &Node, releases: &Releases) -> Option<bool> {
        if self != Self::Clients {
            return releases.current(self.program());
        }
        let places: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).collect();
        releases.mounts_current(&places)
    }
}

/// What the hosts said of their packages, or why they could not be asked.
pub type AllReleases = BTreeMap<String, Result<Releases, String>>;

pub struct Look<'a> {
    pub cluster: &'a Cluster,
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    /// Packages of all nodes.
    pub releases: &'a AllReleases,
    /// The chunks as counted some seconds before.
    pub earlier: Option<&'a ChunkMatrix>,
    pub part: Part,
    /// Version of the packages to upgrade to.
    pub version: &'a str,
    /// Earlier parts come first in the same run: their order is no question.
    pub in_order: bool,
    /// Chunks with one wanted copy are accepted: they cannot be read while their server restarts.
    pub accept_single: bool,
    /// The chunkserver an earlier run was at work on.
    pub under_way: Option<&'a str>,
}

/// The nodes of a part that could be asked, with what they said.
fn known<'c, 'r>(cluster: &'c Cluster, part: Part, releases: &'r AllReleases) -> impl Iterator<Item = (&'c Node, &'r Releases)> {
    cluster.with_role(part.role()).filter_map(|node| Some((node, releases.get(&node.name)?.as_ref().ok()?)))
}

/// The versions that they have.
fn installed<'r>(cluster: &Cluster, part: Part, releases: &'r AllReleases) -> impl Iterator<Item = &'r str> {
    known(cluster, part, releases).filter_map(move |(_, releases)| releases.installed.get(part.package())).map(String::as_str)
}

/// The versions of a part that a node has or is offered.
fn available(releases: &Releases, part: Part) -> impl Iterator<Item = &str> {
    releases.offers.get(part.package()).into_iter().flatten().chain(releases.installed.get(part.package())).map(String::as_str)
}

/// Packages of the part that a node has in another version, by the names they have in that one.
pub fn missing(node: &Node, releases: &Releases, part: Part, version: &str) -> Vec<String> {
    let version = part.spelled(releases, version);
    let other = |name: &&str| releases.installed.get(*name).is_some_and(|v| v != version);
    let names = part.packages_on(node).filter(other).map(|name| releases.successor(name, version));
    let mut names: Vec<String> = names.filter(|name| !releases.drops(name, version)).map(str::to_owned).collect();
    names.dedup();
    names
}

/// Packages of the part that have no place in that version and go with the old ones.
pub fn dropped(releases: &Releases, part: Part, version: &str) -> Vec<String> {
    let version = part.spelled(releases, version);
    let gone = |name: &&&str| releases.installed.contains_key(**name) && releases.drops(name, version);
    part.packages().iter().filter(gone).map(|n| (*n).to_owned()).collect()
}

/// The line of versions that a version belongs to.
pub fn line(version: &str) -> Option<VersionLine> {
    match release::upstream(version).split('.').next() {
        Some("2") => Some(VersionLine::V2),
        Some("3") => Some(VersionLine::V3),
        Some("4") => Some(VersionLine::V4),
        _ => None,
    }
}

/// Nodes that do not have that line yet. What an upgrade leaves alone, a client's tools on a chunkserver say, keeps none behind.
pub fn behind<'a>(cluster: &'a Cluster, releases: &AllReleases, wanted: VersionLine) -> Vec<&'a str> {
    let is_behind = |node: &&Node| match releases.get(&node.name) {
        Some(Ok(releases)) => {
            let parts = Part::ALL.into_iter().filter(|part| node.is(part.role()));
            parts.filter_map(|part| releases.installed.get(part.package())).any(|version| line(version) != Some(wanted))
        }
        _ => true,
    };
    cluster.nodes.iter().filter(is_behind).map(|node| node.name.as_str()).collect()
}

/// The version of a master that cannot do this with what one of the version to upgrade to leaves: `capability::reads_metadata`, without
/// which there is no way back, or `takes_over`, without which it is no standby.
pub fn too_old<'a>(can: fn(Version, Version) -> bool, cluster: &Cluster, releases: &'a AllReleases, version: &str) -> Option<&'a str> {
    let later = version_of_package(version)?;
    let cannot = |there: &&str| version_of_package(there).is_some_and(|own| !can(own, later));
    installed(cluster, Part::Masters, releases).find(cannot).map(release::upstream)
}

/// Whether one is of a newer release; what a distribution adds to it does not count.
fn is_newer(left: &str, right: &str) -> bool {
    release::order(release::upstream(left), release::upstream(right)) == Ordering::Greater
}

/// Whether a node of the part has a newer one already.
fn goes_back(cluster: &Cluster, part: Part, releases: &AllReleases, version: &str) -> bool {
    installed(cluster, part, releases).any(|there| is_newer(there, version))
}

/// The version to upgrade to: the newest that fits what was asked for (`3.0.118`, `4`, or a package's whole version), else the newest
/// that all repositories offer in the inventory's line. Where the parts before are offered less, it is no newer than theirs. Clients that
/// are all switched off are to get the masters' release.
pub fn target(cluster: &Cluster, part: Part, releases: &AllReleases, to: Option<&str>) -> Result<String, String> {
    let package = part.package();
    let known: Vec<(&Node, &Releases)> = known(cluster, part, releases).collect();
    if known.is_empty() && part == Part::Clients {
        return target(cluster, Part::Masters, releases, to).map(|version| release::upstream(&version).to_owned());
    }
    let mut all: Vec<&str> = known.iter().flat_map(|(_, r)| available(r, part)).collect();
    all.sort_by(|l, r| release::order(l, r));
    all.dedup();
    // The one host that spells it this way may be away just now.
    let other_spelling = |version: &str, to: &str| !all.contains(&to) && release::same_release(version, to);
    let fits = |version: &&str| match to {
        Some(to) => {
            let upstream = release::upstream(version);
            *version == to || upstream == to || upstream.starts_with(&format!("{to}.")) || other_spelling(version, to)
        }
        None => line(version) == Some(cluster.moosefs.version),
    };
    // The highest that every host reaches; else the highest of all, which the gate then refuses host by host.
    let fitting: Vec<&str> = all.iter().copied().filter(|v| fits(v)).collect();
    // A host without any list knows what is installed alone, which would pass for the newest.
    let blind = known.iter().find_map(|(node, r)| {
        let why = r.unread().filter(|_| r.offers.is_empty())?;
        Some(format!("{} cannot read its repositories: {why}", node.name))
    });
    if let Some(why) = blind.filter(|_| to.is_none() || fitting.is_empty()) {
        return Err(why);
    }
    let before = Part::ALL.into_iter().filter(|p| *p < part).filter_map(|p| Some((p, target(cluster, p, releases, to).ok()?)));
    let before: Vec<String> = before.filter(|(p, v)| !goes_back(cluster, *p, releases, v)).map(|(_, v)| v).collect();
    let in_order = |v: &str| !before.iter().any(|b| is_newer(v, b)) && !goes_back(cluster, part, releases, v);
    let reached = |v: &str| known.iter().all(|(_, r)| r.reaches(package, part.spelled(r, v)));
    let everywhere = fitting.iter().rev().find(|v| in_order(v) && reached(v)).or_else(|| fitting.iter().rev().find(|v| reached(v)));
    let chosen = if to.is_some() { everywhere.or(fitting.last()) } else { everywhere };
    chosen.map(|v| (*v).to_owned()).ok_or_else(|| {
        let offered = if all.is_empty() { "nothing".to_owned() } else { all.join(", ") };
        format!("{package}: {} is not offered: the repositories of {} offer {offered}", to.unwrap_or("a version for all"), part.word())
    })
}

/// The newest release in the inventory's line that a node can have, and the nodes whose repositories lack it: an upgrade without a version
/// waits for them. Parts after the last one asked for do not count.
pub fn lacking<'a>(cluster: &'a Cluster, last: Part, releases: &'a AllReleases) -> Option<(&'a str, Vec<&'a str>)> {
    let mut known: Vec<(&str, Vec<&str>)> = Vec::new();
    for node in &cluster.nodes {
        let Some(Ok(told)) = releases.get(&node.name) else { continue };
        for part in Part::ALL.into_iter().filter(|part| *part <= last && node.is(part.role())) {
            known.push((node.name.as_str(), available(told, part).collect()));
        }
    }
    let fits = |version: &&str| line(version) == Some(cluster.moosefs.version);
    let newest = known.iter().flat_map(|(_, all)| all).copied().filter(fits).max_by(|l, r| release::order(l, r))?;
    let lacks = |all: &[&str]| all.iter().all(|version| is_newer(newest, version));
    let mut names: Vec<&str> = known.iter().filter(|(_, all)| lacks(all)).map(|(name, _)| *name).collect();
    names.dedup();
    (!names.is_empty()).then(|| (release::upstream(newest), names))
}

#[cfg(test)]
#[path = "upgrade_tests.rs"]
mod tests;

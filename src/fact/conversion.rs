//! The progress of a conversion between a single master and a master pair. Start with
//! [`ConversionPhase`].

use std::net::Ipv4Addr;

use super::cluster::{ClusterState, facts_of};
use super::hosts::DEFAULT_MASTER_HOST;
use crate::inventory::model::{Cluster, Node};

/// What one node has recorded about an unfinished conversion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConversionPhase {
    /// The old master is meant to serve.
    OldServing,
    /// The old master is disabled, and has stopped or is stopping.
    OldRetired,
    /// The pair has served, and the old master is retired for good.
    OldReleased,
    /// This new master will serve first. It has no metadata that it could serve.
    NewPrepared,
    /// This new master has the metadata, and may have served.
    NewInstalled,
    /// The pair has served, so the old master's metadata is outdated.
    NewServed,
    /// `remove-ha` has begun on this master, whose volume still has the current metadata.
    Leaving,
    /// `remove-ha` has copied the metadata off the volume.
    Left,
    /// `remove-ha` has started the ordinary mfsmaster, and closed the volume.
    Ordinary,
}

impl ConversionPhase {
    /// Parses the word that the conversion's scripts record.
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text.trim() {
            "old-serving" => Self::OldServing,
            "old-retired" => Self::OldRetired,
            "old-released" => Self::OldReleased,
            "new-prepared" => Self::NewPrepared,
            "new-installed" => Self::NewInstalled,
            "new-served" => Self::NewServed,
            "leaving" => Self::Leaving,
            "left" => Self::Left,
            "ordinary" => Self::Ordinary,
            _ => return None,
        })
    }

    /// Returns whether this is a phase of the old master.
    pub fn is_old_master(self) -> bool {
        matches!(self, Self::OldServing | Self::OldRetired | Self::OldReleased)
    }

    /// Returns whether the master with this phase is to serve next. `Leaving` counts only while the
    /// master `is_stopped`, because `mfsctl start` cancels it.
    pub fn chooses_master(self, is_stopped: bool) -> bool {
        if self == Self::Leaving { is_stopped } else { !self.is_old_master() }
    }

    /// Returns whether this is a phase of `remove-ha`.
    pub fn is_way_back(self) -> bool {
        matches!(self, Self::Leaving | Self::Left | Self::Ordinary)
    }

    /// Returns the command that must finish before any other may change the cluster. In these
    /// phases, the current metadata may be somewhere other than on the volume.
    pub fn exclusive_command(self) -> Option<&'static str> {
        match self {
            Self::OldRetired | Self::NewPrepared | Self::NewInstalled => Some("adopt"),
            Self::Left | Self::Ordinary => Some("remove-ha"),
            Self::OldServing | Self::OldReleased | Self::NewServed | Self::Leaving => None,
        }
    }
}

/// Returns the phase that `node` has recorded, or `None` if it has none or was not surveyed.
pub fn conversion_phase(state: &ClusterState, node: &Node) -> Option<ConversionPhase> {
    facts_of(state, &node.name)?.conversion
}

/// Returns whether `node` is the old master of an unfinished conversion.
pub fn is_old_master(state: &ClusterState, node: &Node) -> bool {
    conversion_phase(state, node).is_some_and(ConversionPhase::is_old_master)
}

/// Returns the old master of an unfinished conversion.
pub fn find_old_master<'a>(cluster: &'a Cluster, state: &ClusterState) -> Option<&'a Node> {
    cluster.nodes.iter().find(|node| is_old_master(state, node))
}

/// Returns whether two host names are the same, apart from their domains.
pub fn is_same_host_name(left: &str, right: &str) -> bool {
    let short = |name: &str| name.split('.').next().unwrap_or_default().to_ascii_lowercase();
    short(left) == short(right)
}

/// Returns whether a mount of the master at `host` can follow the service to the virtual IP without
/// being remounted. mfsmount resolves a name again whenever it cannot reconnect.
///
/// The host name of the old master stays with that machine, which other programs may need. The
/// exception is MooseFS's default name, unless the client `needs_own_names` of the masters.
pub fn can_follow(host: &str, vip: Ipv4Addr, old_master: &str, needs_own_names: bool) -> bool {
    if let Ok(address) = host.parse::<Ipv4Addr>() {
        return address == vip;
    }
    if is_same_host_name(host, old_master) {
        return is_same_host_name(host, DEFAULT_MASTER_HOST) && !needs_own_names;
    }
    !is_same_host_name(host, "localhost")
}

/// A current mount of a node in the inventory.
#[derive(Debug, PartialEq, Eq)]
pub struct MountToFollow<'a> {
    pub path: &'a str,
    /// The name or address of the master with which it was mounted.
    pub host: &'a str,
    pub can_follow: bool,
}

/// Returns those of the inventory's mounts on `node` that are mounted from the master `old`.
pub fn list_mounts_to_follow<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
    old: &Node,
    node: &'a Node,
) -> Vec<MountToFollow<'a>> {
    let Some(facts) = facts_of(state, &node.name) else { return Vec::new() };
    let needs_own_names = node.storage.is_some() || node.name == old.name;

    let mounted = node.mounts.iter().filter_map(|mount| {
        let host = facts.client_mount(&mount.path)?.master_host()?;
        let can_follow = can_follow(host, cluster.vip.address, &old.name, needs_own_names);
        Some(MountToFollow { path: &mount.path, host, can_follow })
    });
    mounted.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_virtual_ip_and_names_of_the_service_can_follow() {
        let vip = Ipv4Addr::new(10, 0, 0, 50);
        for (host, old_master, is_master, expected) in [
            ("10.0.0.50", "nas1", false, true),
            ("10.0.0.1", "nas1", false, false),
            ("mfsmaster", "nas1", true, true),
            ("files.example.com", "nas1", false, true),
            ("NAS1.example.com", "nas1", false, false),
            ("localhost", "nas1", true, false),
            ("mfsmaster", "mfsmaster.example.com", false, true),
            ("mfsmaster", "mfsmaster", true, false),
        ] {
            let follows = can_follow(host, vip, old_master, is_master);
            assert_eq!(follows, expected, "{host} from {old_master}");
        }
    }
}

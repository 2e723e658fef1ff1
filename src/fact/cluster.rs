//! The facts of all nodes together, and which master is active according to them. Start with
//! [`ClusterState`] and [`active_master`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::HostFacts;
use super::drbd_status::{DrbdDataState, DrbdResourceRole};
use super::ha_agent::configured_vip;
use crate::inventory::model::{Cluster, Node};

/// The result of a survey by node name: the node's facts, or the reason why there are none.
pub type ClusterState = BTreeMap<String, Result<HostFacts, String>>;

/// Returns the facts of `node`, or `None` if it was not surveyed or the survey failed.
pub fn facts_of<'a>(state: &'a ClusterState, node: &str) -> Option<&'a HostFacts> {
    state.get(node).and_then(|facts| facts.as_ref().ok())
}

/// Returns the reason why `state` has no facts for `node`.
pub fn survey_failure_reason<'a>(state: &'a ClusterState, node: &str) -> &'a str {
    state
        .get(node)
        .and_then(|facts| facts.as_ref().err())
        .map_or("the node was not queried", String::as_str)
}

/// Returns whether `node` is the DRBD Primary. A node without facts is not.
pub fn is_primary(cluster: &Cluster, state: &ClusterState, node: &str) -> bool {
    facts_of(state, node).is_some_and(|facts| is_primary_by_facts(cluster, facts))
}

/// Returns whether `node` is a Primary that waits for a quorum. A node without facts is not.
pub fn is_waiting_for_quorum(cluster: &Cluster, state: &ClusterState, node: &str) -> bool {
    facts_of(state, node)
        .and_then(|facts| facts.drbd.resource(cluster))
        .is_some_and(|drbd| drbd.is_waiting_for_quorum())
}

/// Returns whether the facts show the node as DRBD Primary. Without a DRBD status, a mounted DRBD
/// device counts as proof: `drbdsetup status` of DRBD 9 may hang while the device works, and only a
/// Primary's device can be mounted.
fn is_primary_by_facts(cluster: &Cluster, facts: &HostFacts) -> bool {
    match facts.drbd.resource(cluster) {
        Some(resource) => resource.role == DrbdResourceRole::Primary,
        None => facts
            .mounts
            .mounted_at(&cluster.mount_point)
            .is_some_and(|mounted| mounted.source == cluster.drbd.device),
    }
}

/// Returns a node that has the virtual IP although the inventory does not list it as a master.
/// Often it is the still active master of an earlier cluster on these machines. The old master of a
/// conversion is meant to have it.
pub fn non_master_with_vip<'a>(cluster: &'a Cluster, state: &ClusterState) -> Option<&'a Node> {
    let is_unexpected = |facts: &HostFacts| {
        facts.moosefs.has_vip && !facts.conversion.is_some_and(|phase| phase.is_old_master())
    };
    cluster.nodes.iter().find(|node| facts_of(state, &node.name).is_some_and(is_unexpected))
}

/// Returns a previous virtual IP that a master still has while neither has the inventory's. In that
/// state, clients sent to the inventory's address would find no master.
pub fn previous_vip_in_use(cluster: &Cluster, state: &ClusterState) -> Option<Ipv4Addr> {
    let vip = cluster.vip.address;
    let masters: Vec<(&Node, &HostFacts)> = cluster
        .masters()
        .into_iter()
        .filter_map(|node| Some((node, facts_of(state, &node.name)?)))
        .collect();
    if masters.iter().any(|(_, facts)| facts.network.has_address(vip)) {
        return None;
    }
    masters.iter().find_map(|(node, facts)| {
        // Try the latest first, because an older one may remain for machines outside the inventory.
        let mut known =
            configured_vip(facts).into_iter().chain(facts.ha_agent.addresses.iter().rev().copied());
        known.find(|old| *old != vip && *old != node.address && facts.network.has_address(*old))
    })
}

/// Returns whether a conversion has chosen this master to serve next.
pub fn is_chosen_by_conversion(facts: &HostFacts) -> bool {
    facts
        .conversion
        .is_some_and(|phase| phase.chooses_master(facts.ha_agent.planned_stop.is_some()))
}

/// Returns the node that is, or is about to be, the active master. That is the only DRBD Primary,
/// else the master that a conversion has chosen, else the only holder of the virtual IP, else the
/// only master with an UpToDate disk, else the preferred master. The same facts give the same node
/// on every host.
pub fn active_master<'a>(cluster: &'a Cluster, state: &ClusterState) -> &'a Node {
    let masters = cluster.masters();
    let sole_master_where = |test: &dyn Fn(&HostFacts) -> bool| {
        let mut matching = masters.iter().filter(|n| facts_of(state, &n.name).is_some_and(test));
        matching.next().filter(|_| matching.next().is_none()).copied()
    };
    sole_master_where(&|facts| is_primary_by_facts(cluster, facts))
        .or_else(|| sole_master_where(&is_chosen_by_conversion))
        .or_else(|| sole_master_where(&|facts| facts.network.has_address(cluster.vip.address)))
        .or_else(|| {
            sole_master_where(&|facts| {
                facts.drbd.resource(cluster).is_some_and(|r| r.disk == DrbdDataState::UpToDate)
            })
        })
        .unwrap_or(masters[0])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::drbd_status;
    use crate::step::testing::StepFixture;

    /// `failover --force` refuses to take over from a living Primary.
    #[test]
    fn a_master_whose_drbd_does_not_answer_is_primary_where_the_volume_is_mounted() {
        let mut world = StepFixture::new();
        assert!(!is_primary(&world.cluster, &world.state, "node2"));
        world.add_mount("node2", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(is_primary(&world.cluster, &world.state, "node2"));
        assert_eq!(active_master(&world.cluster, &world.state).name, "node2");
        let secondary = "version: 8.4.11\n 0: cs:Connected ro:Secondary/Primary \
                         ds:UpToDate/UpToDate C r-----\n";
        world.facts_mut("node2").drbd.status =
            drbd_status::parse_drbd_status(secondary, "").unwrap();
        assert!(!is_primary(&world.cluster, &world.state, "node2"), "DRBD's own word counts");
    }
}

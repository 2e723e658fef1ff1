//! Determines how much of the conversion of a single master remains ([`remaining_conversion_work`]),
//! what prevents it ([`find_conversion_blockers`]), and which clients would not follow the master
//! ([`list_clients_at_risk`]).

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use moosefs::config::read_setting;
use moosefs::protocol::MasterReport;
use serde::Serialize;

use crate::fact::adoption::has_unmanaged_keepalived;
use crate::fact::conversion::{
    ConversionPhase, conversion_phase, find_old_master, list_mounts_to_follow,
};
use crate::fact::release;
use crate::inventory::layout::high_availability::{HA_CONF, KEEPALIVED_CONF};
use crate::inventory::model::{Cluster, Node};
use crate::step::{ClusterState, StepRefusal, facts_of, survey_failure_reason};
use moosefs::protocol::ChunkserverInfo;

/// The machines between which a conversion moves the service.
#[derive(Debug, Clone, Copy)]
pub struct ConversionRoute<'a> {
    pub old: &'a Node,
    /// The new master that serves first. It is never the old master's machine, so it can be
    /// prepared completely.
    pub first: &'a Node,
}

/// The part of a conversion that has not been done yet.
#[derive(Debug, Clone, Copy)]
pub enum RemainingConversionWork<'a> {
    /// The old master has the only current metadata.
    Everything(ConversionRoute<'a>),
    /// The first master has the metadata, and may have served. The old master is `None` if it
    /// cannot be reached.
    Start { old: Option<&'a Node>, first: &'a Node },
    /// The pair has served, and the other nodes must follow.
    Finish,
}

/// Returns what remains of a conversion, or `None` if the cluster has no single master.
///
/// # Errors
/// A conversion has begun, and a node that it depends on cannot be examined.
pub fn remaining_conversion_work<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
) -> Result<Option<RemainingConversionWork<'a>>, StepRefusal> {
    let master_in = |phase| {
        cluster.masters().into_iter().find(|node| conversion_phase(state, node) == Some(phase))
    };
    let recorded_old = find_old_master(cluster, state);
    let old_phase = recorded_old.and_then(|old| conversion_phase(state, old));
    if master_in(ConversionPhase::NewServed).is_some()
        || old_phase == Some(ConversionPhase::OldReleased)
    {
        return Ok(Some(RemainingConversionWork::Finish));
    }
    if let Some(first) = master_in(ConversionPhase::NewInstalled) {
        return Ok(Some(RemainingConversionWork::Start { old: recorded_old, first }));
    }

    let prepared = master_in(ConversionPhase::NewPrepared);
    let Some(old) = recorded_old.or_else(|| find_single_master(cluster, state, prepared)) else {
        return prepared.map_or(Ok(None), |_| Err(old_master_missing_refusal()));
    };

    let is_unknown = |node: &&Node| facts_of(state, &node.name).is_none();
    if let Some(master) = cluster.masters().into_iter().find(is_unknown) {
        let reason = survey_failure_reason(state, &master.name);
        return Err(StepRefusal {
            found: format!("{} cannot be examined: {reason}", master.name),
            fix: "make it reachable: only the new masters know whether they have served".to_owned(),
        });
    }

    // The first master has lost its record, so nothing proves that the pair has not served.
    if old_phase == Some(ConversionPhase::OldRetired) && prepared.is_none() {
        return Ok(Some(RemainingConversionWork::Finish));
    }

    let [preferred, other] = cluster.masters();
    let first = prepared.unwrap_or(if preferred.name == old.name { other } else { preferred });
    Ok(Some(RemainingConversionWork::Everything(ConversionRoute { old, first })))
}

fn old_master_missing_refusal() -> StepRefusal {
    StepRefusal {
        found: "a conversion has begun, but no reachable node is its old master".to_owned(),
        fix: "make the old master reachable, and start mfsmaster there".to_owned(),
    }
}

/// Returns the only node that runs mfsmaster, provided that the masters are no pair yet. The
/// `prepared` master of an earlier run may look like a member of one.
fn find_single_master<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
    prepared: Option<&Node>,
) -> Option<&'a Node> {
    let is_in_pair = |node: &&Node| {
        facts_of(state, &node.name).is_some_and(|facts| {
            facts.files.content(HA_CONF).is_some() || facts.drbd.resource(cluster).is_some()
        })
    };
    if prepared.is_none() && cluster.masters().iter().any(is_in_pair) {
        return None;
    }

    let mut running = cluster.nodes.iter().filter(|node| {
        facts_of(state, &node.name).is_some_and(|facts| facts.moosefs.is_running("mfsmaster"))
    });
    running.next().filter(|_| running.next().is_none())
}

/// Returns the problems that must be corrected before the old master is stopped. `report` is that
/// master's.
pub fn find_conversion_blockers(
    cluster: &Cluster,
    state: &ClusterState,
    old: &Node,
    report: &MasterReport,
) -> Vec<StepRefusal> {
    let mut blockers = Vec::new();
    let mut add = |found: String, fix: &str| blockers.push(StepRefusal { found, fix: fix.into() });
    if cluster.vip.command.is_some() {
        let fix = "remove vip.command for the conversion: the virtual IP must move by ARP";
        add("the inventory has vip.command, which the old master cannot run".to_owned(), fix);
    }

    let running = report.version.to_string();
    for master in cluster.masters() {
        let name = &master.name;
        let Some(facts) = facts_of(state, name) else { continue };

        let installed = facts.packages.version("moosefs-master").map(release::upstream_version);
        if let Some(installed) = installed.filter(|installed| *installed != running) {
            add(
                format!("{name} has MooseFS {installed}, but the old master runs {running}"),
                "install the same release on the old master and both new ones, and restart the old \
                 master if it has been updated",
            );
        }
        if has_unmanaged_keepalived(facts) {
            let fix = "mfsctl needs its own: `mfsctl adopt HOST... --output FILE` explains how to \
                       stop keepalived without losing its addresses";
            add(format!("{name} has its own {KEEPALIVED_CONF}"), fix);
        }
        if name != &old.name && facts.moosefs.is_running("mfsmaster") {
            add(format!("mfsmaster also runs on {name}"), "stop the one that clients do not use");
        }
    }

    for server in cluster.chunkservers() {
        let config = facts_of(state, &server.node.name)
            .and_then(|f| f.files.content(&server.files().config()));
        let code = config.and_then(|text| read_setting(text, "AUTH_CODE"));
        if code.zip(cluster.moosefs.required_auth_code()).is_some_and(|(own, needed)| own != needed)
        {
            let fix = "set moosefs.auth to the cluster's code; `mfsctl rotate-secrets` can change \
                       it after the conversion";
            add(format!("the AUTH_CODE of {} differs from moosefs.auth", server.name()), fix);
        }
    }

    blockers.extend(find_chunkserver_blockers(cluster, old, report));
    blockers
}

/// Returns blockers unless exactly the inventory's chunkservers are connected to the old master.
pub fn find_chunkserver_blockers(
    cluster: &Cluster,
    old: &Node,
    report: &MasterReport,
) -> Vec<StepRefusal> {
    let mut unknown = Vec::from_iter(report.chunkservers.iter().filter(|server| server.connected));

    let mut absent = Vec::new();
    for server in cluster.chunkservers() {
        let is_on_node = |entry: &&ChunkserverInfo| {
            server.node.has_address(entry.address)
                || (server.node.name == old.name && entry.address == cluster.vip.address)
        };
        match server.select_entry(unknown.iter().copied().filter(is_on_node)) {
            Some(entry) => unknown.retain(|other| !std::ptr::eq(*other, entry)),
            None => absent.push(server.name()),
        }
    }

    let unknown = Vec::from_iter(unknown.iter().map(|entry| entry.address.to_string()));
    let unknown = (!unknown.is_empty()).then(|| StepRefusal {
        found: format!("chunkservers that are not in the inventory: {}", unknown.join(", ")),
        fix: "run `mfsctl adopt` again with all machines and a new output file".to_owned(),
    });
    let absent = (!absent.is_empty()).then(|| StepRefusal {
        found: format!("chunkservers that are not connected: {}", absent.join(", ")),
        fix: "start them, and wait until they are connected".to_owned(),
    });
    unknown.into_iter().chain(absent).collect()
}

/// Why a client needs the operator's attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientRisk {
    /// A mount of the inventory names an address that stays with the old master.
    CannotFollow,
    /// A client outside the inventory is connected to the old master's own address.
    MayNotFollow,
    /// A client outside the inventory is connected to the virtual IP, and will follow.
    NotInInventory,
}

/// A connected client that is not in the inventory or cannot follow the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClientAtRisk {
    /// The node's name, or the address of a machine outside the inventory.
    pub machine: String,
    pub mount_point: String,
    pub risk: ClientRisk,
    /// What the operator should do.
    pub advice: String,
}

/// Lists the clients that need attention. `direct_clients` are the addresses that are connected to
/// the old master at another address than the virtual IP.
pub fn list_clients_at_risk(
    cluster: &Cluster,
    state: &ClusterState,
    old: &Node,
    report: &MasterReport,
    direct_clients: &BTreeSet<Ipv4Addr>,
) -> Vec<ClientAtRisk> {
    let vip = cluster.vip.address;
    let mut clients = Vec::new();
    for node in &cluster.nodes {
        let mounts = list_mounts_to_follow(cluster, state, old, node);
        clients.extend(mounts.iter().filter(|mount| !mount.can_follow).map(|mount| ClientAtRisk {
            machine: node.name.clone(),
            mount_point: mount.path.to_owned(),
            risk: ClientRisk::CannotFollow,
            advice: format!(
                "it is mounted from {}: stop the programs that use it, and add --remount",
                mount.host
            ),
        }));
    }

    for session in report.sessions.iter().filter(|session| session.connections > 0) {
        let is_on_old_master = session.address == vip || session.address.is_loopback();
        let node = if is_on_old_master { Some(old) } else { cluster.node_at(session.address) };
        if node.is_some_and(|node| node.mounts.iter().any(|m| m.path == session.mount_point)) {
            continue;
        }

        let (risk, advice) = if direct_clients.contains(&session.address) {
            let advice = format!(
                "if it was mounted by name, point that name to {vip} in its /etc/hosts or in DNS; \
                 otherwise remount it from {vip}"
            );
            (ClientRisk::MayNotFollow, advice)
        } else {
            (ClientRisk::NotInInventory, format!("it is connected to {vip}, and will follow"))
        };
        let machine = node.map_or_else(|| session.address.to_string(), |node| node.name.clone());
        clients.push(ClientAtRisk {
            machine,
            mount_point: session.mount_point.clone(),
            risk,
            advice,
        });
    }
    clients
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{client_session, healthy_master_report};
    use crate::inventory::model::NodeRole;
    use crate::step::testing::StepFixture;

    /// Describes the remaining work in a few words.
    fn describe_work(world: &StepFixture) -> String {
        match remaining_conversion_work(&world.cluster, &world.state) {
            Ok(None) => "none".to_owned(),
            Ok(Some(RemainingConversionWork::Everything(route))) => {
                format!("{} to {}", route.old.name, route.first.name)
            }
            Ok(Some(RemainingConversionWork::Start { first, .. })) => {
                format!("start {}", first.name)
            }
            Ok(Some(RemainingConversionWork::Finish)) => "finish".to_owned(),
            Err(refusal) => refusal.found,
        }
    }

    #[test]
    fn the_service_moves_to_a_master_on_another_machine() {
        for (old, expected) in
            [("node1", "node1 to node2"), ("node2", "node2 to node1"), ("node3", "node3 to node1")]
        {
            let mut world = StepFixture::new();
            assert_eq!(describe_work(&world), "none");

            world.add_process(old, "mfsmaster");
            assert_eq!(describe_work(&world), expected);
        }
    }

    #[test]
    fn a_stray_mfsmaster_beside_a_pair_is_no_single_master() {
        let mut world = StepFixture::new();
        world.add_process("node3", "mfsmaster");
        world.set_file("node2", HA_CONF, "NODE=node2", 0o600);
        assert_eq!(describe_work(&world), "none");
    }

    #[test]
    fn the_first_masters_record_decides_where_a_run_continues() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").conversion = Some(ConversionPhase::OldRetired);
        for (phase, expected) in [
            (ConversionPhase::NewPrepared, "node1 to node2"),
            (ConversionPhase::NewInstalled, "start node2"),
            (ConversionPhase::NewServed, "finish"),
        ] {
            world.facts_mut("node2").conversion = Some(phase);
            assert_eq!(describe_work(&world), expected);
        }

        world.facts_mut("node2").conversion = None;
        assert_eq!(describe_work(&world), "finish", "the old master must not come back");

        world.state.insert("node2".into(), Err("no route".into()));
        assert_eq!(describe_work(&world), "node2 cannot be examined: no route");
    }

    #[test]
    fn unknown_and_absent_chunkservers_block_the_conversion() {
        let world = StepFixture::new();
        let old = world.cluster.node("node1").unwrap();
        let mut report = healthy_master_report();
        assert_eq!(find_chunkserver_blockers(&world.cluster, old, &report), []);

        report.chunkservers[0].address = Ipv4Addr::new(10, 9, 9, 9);
        let blockers = find_chunkserver_blockers(&world.cluster, old, &report);
        assert!(blockers[0].found.ends_with("not in the inventory: 10.9.9.9"), "{blockers:?}");
        assert!(blockers[1].found.ends_with("not connected: node3"), "{blockers:?}");
    }

    #[test]
    fn clients_that_may_not_follow_are_listed() {
        let mut world = StepFixture::new();
        let client = world.cluster.nodes_with_role(NodeRole::Client).next().unwrap().clone();
        world.add_mount(&client.name, "mfs#172.16.0.41:9421", &client.mounts[0].path, "fuse");

        let direct = Ipv4Addr::new(10, 0, 0, 1);
        let through_vip = Ipv4Addr::new(10, 0, 0, 2);
        let mut report = healthy_master_report();
        report.sessions = vec![client_session(direct, 1), client_session(through_vip, 2)];

        let old = world.cluster.node("node1").unwrap();
        let clients =
            list_clients_at_risk(&world.cluster, &world.state, old, &report, &[direct].into());
        assert_eq!(
            Vec::from_iter(clients.iter().map(|client| (client.machine.as_str(), client.risk))),
            [
                (client.name.as_str(), ClientRisk::CannotFollow),
                ("10.0.0.1", ClientRisk::MayNotFollow),
                ("10.0.0.2", ClientRisk::NotInInventory),
            ]
        );
    }
}

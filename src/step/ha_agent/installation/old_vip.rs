//! Removes a former virtual IP from the active master as soon as all of its users can find the new
//! one. The entry point is [`plan_remove_old_vips`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use crate::fact::HostFacts;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::model::{ClientMount, Cluster, Node};
use crate::step::moosefs::daemon::script_command;
use crate::step::{ActionImpact, HostAction, StepOutcome, StepView, facts_of};

/// Removes the address `$1` from whichever interface has it, and restores `$2` if needed: the
/// kernel may remove a subnet's secondary addresses along with its first. Connections to the old
/// address go silent, and their clients look the master's name up again.
const REMOVE_ADDRESS_SCRIPT: &str = r#"before=$(ip -o -4 addr show) || exit
echo "$before" | while read -r _ device _ address _; do
  case $address in "$1"/*) ip addr del "$address" dev "$device" || exit ;; esac
done || exit
echo "$before" | while read -r _ device _ address _; do
  case $address in "$2"/*) ip -o -4 addr show | grep -qF " $address " || ip addr add "$address" dev "$device" || exit ;; esac
done"#;

/// Returns the former virtual IPs that are still assigned to a master.
pub fn leftover_vips(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<Ipv4Addr> {
    let recorded = facts.ha_agent.addresses.iter().copied();
    recorded
        .filter(|a| {
            *a != cluster.vip.address && *a != node.address && facts.network.has_address(*a)
        })
        .collect()
}

/// Plans the step `old-address`, which removes former virtual IPs from this master unless they are
/// still needed.
pub fn plan_remove_old_vips(view: &StepView) -> StepOutcome {
    let old = leftover_vips(view.cluster, view.node, view.facts);
    let vip = view.cluster.vip.address;
    if old.is_empty() {
        return StepOutcome::Unchanged("this node has no old virtual IP".to_owned());
    }
    if let Some(reason) = reason_to_keep_old_vips(view, &old) {
        let old: Vec<String> = old.iter().map(ToString::to_string).collect();
        return StepOutcome::Unchanged(format!(
            "the old virtual IP {} stays: {reason}",
            old.join(", ")
        ));
    }

    let remove = |old: Ipv4Addr| {
        let title = format!(
            "remove the old virtual IP {old}: its connections move to {vip} within about 15 s"
        );
        HostAction::run(
            title,
            script_command(REMOVE_ADDRESS_SCRIPT, &[old.to_string(), vip.to_string()]),
        )
        .with_impact(ActionImpact::Interrupts)
        .with_timeout(Duration::from_secs(30))
    };
    StepOutcome::Actions(old.into_iter().map(remove).collect())
}

/// Returns why the former virtual IPs cannot be removed yet, or `None` if they can.
///
/// They stay until the new address is up and in every node's `/etc/hosts`, no mount uses an old
/// address or port, and no machine outside the inventory is connected to them.
fn reason_to_keep_old_vips(view: &StepView, old_vips: &[Ipv4Addr]) -> Option<String> {
    let cluster = view.cluster;
    let vip = &view.cluster.vip;
    let agent = &view.facts.ha_agent;
    if !(view.facts.network.has_address(vip.address) && agent.addresses.contains(&vip.address)) {
        return Some(format!("{} is not assigned yet", vip.address));
    }

    let line = format!("{} {}", vip.address, vip.name);
    let has_new_entry = |node: &&Node| {
        let hosts = facts_of(view.state, &node.name)
            .and_then(|facts| facts.files.content(HOSTS))
            .unwrap_or_default();
        hosts.lines().any(|l| l == line)
    };
    let unaware: Vec<&str> = cluster
        .nodes
        .iter()
        .filter(|node| !has_new_entry(node))
        .map(|node| node.name.as_str())
        .collect();

    if !unaware.is_empty() {
        return Some(format!("the new virtual IP is not known to {}", unaware.join(", ")));
    }

    // A disconnected mount looks the master's name up again, but keeps using the port, or the
    // literal address, that it was mounted with.
    let is_stale_mount = |node: &Node, mount: &ClientMount| {
        let master_endpoint = facts_of(view.state, &node.name)
            .and_then(|facts| facts.client_mount(&mount.path)?.moosefs_master()?.rsplit_once(':'));
        let is_old_vip = |host: &str| old_vips.iter().any(|address| address.to_string() == host);
        master_endpoint.is_some_and(|(host, port)| {
            is_old_vip(host) || port.parse::<u16>().is_ok_and(|port| port != mount.port)
        })
    };

    let stale_nodes = cluster
        .nodes
        .iter()
        .filter(|node| node.mounts.iter().any(|mount| is_stale_mount(node, mount)));
    let stale_nodes: Vec<&str> = stale_nodes.map(|node| node.name.as_str()).collect();
    if !stale_nodes.is_empty() {
        return Some(format!(
            "mounts that use an old address or port of the master would hang on {}",
            stale_nodes.join(", ")
        ));
    }

    // Machines that are not in the inventory have not been given the new address.
    let has_address = |node: &Node, address| {
        facts_of(view.state, &node.name).is_some_and(|facts| facts.network.has_address(address))
    };
    let is_inventory_address = |address: &Ipv4Addr| {
        cluster.nodes.iter().any(|node| node.address == *address || has_address(node, *address))
    };
    let peers = agent
        .connected
        .iter()
        .filter(|(local, _)| old_vips.contains(local))
        .map(|(_, remote)| *remote);
    let outsiders: BTreeSet<String> = peers
        .filter(|remote| !is_inventory_address(remote))
        .map(|remote| remote.to_string())
        .collect();
    (!outsiders.is_empty()).then(|| {
        format!(
            "machines that are not in the inventory use it: {}",
            outsiders.into_iter().collect::<Vec<_>>().join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::InterfaceAddress;
    use crate::step::testing::{StepFixture, planned_actions};

    #[test]
    fn old_vip_stays_until_all_users_can_find_the_new_one() {
        let mut world = StepFixture::new();
        let old = Ipv4Addr::new(172, 16, 0, 46);
        let own = Ipv4Addr::new(172, 16, 0, 41);
        let reason = |world: &StepFixture| match world.plan("node1", plan_remove_old_vips) {
            StepOutcome::Unchanged(reason) => reason,
            other => format!("{other:?}"),
        };
        assert_eq!(reason(&world), "this node has no old virtual IP");

        world.facts_mut("node1").ha_agent.addresses = vec![old, own];
        assert_eq!(reason(&world), "this node has no old virtual IP", "it is gone already");
        world.facts_mut("node1").network.addresses.push(InterfaceAddress {
            interface: "vec0".into(),
            address: old,
            prefix: 24,
        });
        assert!(reason(&world).ends_with("172.16.0.47 is not assigned yet"), "{}", reason(&world));

        let vip = world.cluster.vip.address;
        world.add_vip("node1");
        world.facts_mut("node1").ha_agent.addresses.push(vip);
        assert!(
            reason(&world).ends_with("node1, node2, node3, node4, node5, node6, node7, node8"),
            "{}",
            reason(&world)
        );

        for node in world.cluster.nodes.clone() {
            world.set_file(
                &node.name,
                HOSTS,
                "127.0.0.1 localhost\n172.16.0.47 mfsmaster\n",
                0o644,
            );
        }

        let outcome = world.plan("node1", plan_remove_old_vips);
        let [action] = planned_actions(&outcome) else { unreachable!("{outcome:?}") };
        assert!(
            action.title.starts_with("remove the old virtual IP 172.16.0.46"),
            "{}",
            action.title
        );

        for source in ["mfs#mfsmaster:9321", "mfs#172.16.0.46:9421"] {
            world.add_mount("node7", source, "/mnt/mfs", "fuse");
            assert!(reason(&world).ends_with("would hang on node7"), "{}", reason(&world));
            world.facts_mut("node7").mounts.mounted.clear();
        }

        world.add_mount("node7", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        // These do not matter: a mount by name, connections to other addresses, and connections
        // from the master itself or from nodes.
        let stranger = Ipv4Addr::new(172, 16, 0, 99);
        let client = world.cluster.nodes.last().unwrap().address;
        world.facts_mut("node1").ha_agent.connected =
            vec![(vip, stranger), (old, old), (old, client)];
        assert_eq!(planned_actions(&world.plan("node1", plan_remove_old_vips)).len(), 1);

        world.facts_mut("node1").ha_agent.connected.push((old, stranger));
        assert!(
            reason(&world).ends_with("not in the inventory use it: 172.16.0.99"),
            "{}",
            reason(&world)
        );

        world.state.insert("node8".to_owned(), Err("no route".to_owned()));
        assert!(reason(&world).ends_with("not known to node8"), "it would lose the master");
    }
}

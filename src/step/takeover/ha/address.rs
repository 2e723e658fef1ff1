//! An earlier virtual address leaves the active master as soon as everybody who uses it can find the new one.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use crate::fact::HostFacts;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::model::{Cluster, Mount, Node};
use crate::step::moosefs::daemon::script;
use crate::step::{Action, Outcome, View, facts_of};

/// Removes the address `$1` from wherever it is, and keeps `$2`: the kernel may remove later addresses of a subnet with its first.
/// Whoever is connected to the old one hears nothing more, and looks the master's name up again.
const REMOVE: &str = r#"before=$(ip -o -4 addr show) || exit
echo "$before" | while read -r _ device _ address _; do
  case $address in "$1"/*) ip addr del "$address" dev "$device" || exit ;; esac
done || exit
echo "$before" | while read -r _ device _ address _; do
  case $address in "$2"/*) ip -o -4 addr show | grep -qF " $address " || ip addr add "$address" dev "$device" || exit ;; esac
done"#;

/// Earlier virtual addresses that a master still has.
pub fn left_over(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<Ipv4Addr> {
    let noted = facts.takeover.addresses.iter().copied();
    noted.filter(|a| *a != cluster.vip.address && *a != node.address && facts.network.has(*a)).collect()
}

pub fn plan(view: &View) -> Outcome {
    let (old, vip) = (left_over(view.cluster, view.node, view.facts), view.cluster.vip.address);
    if old.is_empty() {
        return Outcome::Unchanged("it has no earlier virtual address".to_owned());
    }
    if let Some(why) = needed(view, &old) {
        let old: Vec<String> = old.iter().map(ToString::to_string).collect();
        return Outcome::Unchanged(format!("the earlier virtual address {} stays: {why}", old.join(", ")));
    }
    let remove = |old: Ipv4Addr| {
        let title = format!("remove the earlier virtual address {old}: its connections move to {vip} within about 15 s");
        Action::run(title, script(REMOVE, &[old.to_string(), vip.to_string()])).within(Duration::from_secs(30))
    };
    Outcome::Do(old.into_iter().map(remove).collect())
}

/// Why an earlier address cannot go yet.
fn needed(view: &View, old: &[Ipv4Addr]) -> Option<String> {
    let (cluster, vip, takeover) = (view.cluster, &view.cluster.vip, &view.facts.takeover);
    if !(view.facts.network.has(vip.address) && takeover.addresses.contains(&vip.address)) {
        return Some(format!("{} is not there yet", vip.address));
    }
    let line = format!("{} {}", vip.address, vip.name);
    let knows = |node: &&Node| {
        let hosts = facts_of(view.state, &node.name).and_then(|facts| facts.files.content(HOSTS)).unwrap_or_default();
        hosts.lines().any(|l| l == line)
    };
    let unaware: Vec<&str> = cluster.nodes.iter().filter(|node| !knows(node)).map(|node| node.name.as_str()).collect();
    if !unaware.is_empty() {
        return Some(format!("the new one is not known to {}", unaware.join(", ")));
    }
    // Cut off, a mount looks the master's name up again, but goes on asking for the port, or the very address, that it was made with.
    let is_behind = |node: &Node, mount: &Mount| {
        let from = facts_of(view.state, &node.name).and_then(|facts| facts.client_mount(&mount.path)?.moosefs_master()?.rsplit_once(':'));
        let by_old = |host: &str| old.iter().any(|address| address.to_string() == host);
        from.is_some_and(|(host, port)| by_old(host) || port.parse::<u16>().is_ok_and(|port| port != mount.port))
    };
    let behind = cluster.nodes.iter().filter(|node| node.mounts.iter().any(|mount| is_behind(node, mount)));
    let behind: Vec<&str> = behind.map(|node| node.name.as_str()).collect();
    if !behind.is_empty() {
        return Some(format!("mounts by an earlier address or port of the master would hang on {}", behind.join(", ")));
    }
    // Nobody has told the machines that are not in the inventory.
    let has = |node: &Node, address| facts_of(view.state, &node.name).is_some_and(|facts| facts.network.has(address));
    let ours = |address: &Ipv4Addr| cluster.nodes.iter().any(|node| node.address == *address || has(node, *address));
    let peers = takeover.connected.iter().filter(|(local, _)| old.contains(local)).map(|(_, remote)| *remote);
    let others: BTreeSet<String> = peers.filter(|remote| !ours(remote)).map(|remote| remote.to_string()).collect();
    (!others.is_empty())
        .then(|| format!("machines that are not in the inventory use it: {}", others.into_iter().collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::Address;
    use crate::step::testing::{World, actions};

    #[test]
    fn it_stays_until_everybody_can_find_the_new_one() {
        let mut world = World::new();
        let (old, own) = (Ipv4Addr::new(172, 16, 0, 46), Ipv4Addr::new(172, 16, 0, 41));
        let why = |world: &World| match world.plan("node1", plan) {
            Outcome::Unchanged(why) => why,
            other => format!("{other:?}"),
        };
        assert_eq!(why(&world), "it has no earlier virtual address");
        world.facts("node1").takeover.addresses = vec![old, own];
        assert_eq!(why(&world), "it has no earlier virtual address", "it is gone already");
        world.facts("node1").network.addresses.push(Address { interface: "vec0".into(), address: old, prefix: 24 });
        assert!(why(&world).ends_with("172.16.0.47 is not there yet"), "{}", why(&world));
        let vip = world.cluster.vip.address;
        world.has_vip("node1");
        world.facts("node1").takeover.addresses.push(vip);
        assert!(why(&world).ends_with("node1, node2, node3, node4, node5, node6, node7, node8"), "{}", why(&world));
        for node in world.cluster.nodes.clone() {
            world.file(&node.name, HOSTS, "127.0.0.1 localhost\n172.16.0.47 mfsmaster\n", 0o644);
        }
        let outcome = world.plan("node1", plan);
        let [action] = actions(&outcome) else { unreachable!("{outcome:?}") };
        assert!(action.title.starts_with("remove the earlier virtual address 172.16.0.46"), "{}", action.title);
        for source in ["mfs#mfsmaster:9321", "mfs#172.16.0.46:9421"] {
            world.mounted("node7", source, "/mnt/mfs", "fuse");
            assert!(why(&world).ends_with("would hang on node7"), "{}", why(&world));
            world.facts("node7").mounts.mounted.clear();
        }
        world.mounted("node7", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        // A mount by the name, connections to other addresses, and those of the master itself and of nodes do not matter.
        let stranger = Ipv4Addr::new(172, 16, 0, 99);
        let client = world.cluster.nodes.last().unwrap().address;
        world.facts("node1").takeover.connected = vec![(vip, stranger), (old, old), (old, client)];
        assert_eq!(actions(&world.plan("node1", plan)).len(), 1);
        world.facts("node1").takeover.connected.push((old, stranger));
        assert!(why(&world).ends_with("not in the inventory use it: 172.16.0.99"), "{}", why(&world));
        world.state.insert("node8".to_owned(), Err("no route".to_owned()));
        assert!(why(&world).ends_with("not known to node8"), "it would lose the master");
    }
}

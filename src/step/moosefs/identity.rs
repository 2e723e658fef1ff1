//! Machines, chunkservers and disks that belong to another cluster, and chunkservers cloned from one another.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::fact::HostFacts;
use crate::fact::moosefs::Header;
use crate::fact::takeover::{brings, master_port};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::model::{Node, Role};
use crate::step::config::managed;
use crate::step::moosefs::auth_code::is_connected;
use crate::step::moosefs::daemon::{SLOW, script};
use crate::step::{Action, Refusal, View, facts_of};

/// A running chunkserver keeps its number in memory; without the file the master gives it a new one at its start.
const RENUMBER: &str = r#"rm -f -- "$1" && systemctl try-restart "$2""#;

/// Id of the file system that this cluster serves: from saved metadata, else from chunkservers that are connected to the master.
fn of_cluster(view: &View) -> Option<u64> {
    let facts = |node: &Node| facts_of(view.state, &node.name);
    let mut ids: BTreeSet<u64> = view.master_facts().flat_map(|f| f.moosefs.data.headers.values().filter_map(Header::id)).collect();
    if ids.is_empty() {
        let connected = view.cluster.with_role(Role::Chunkserver).filter(|node| is_connected(view, node));
        ids = connected.filter_map(facts).filter_map(|f| f.identity.metadata).collect();
    }
    // Several: nothing is known for sure.
    ids.first().copied().filter(|_| ids.len() == 1)
}

/// A chunkserver with data of another MooseFS ends by itself with status 0, and says why only in the system's log.
pub fn check(view: &View) -> Result<(), Refusal> {
    let Some(ours) = of_cluster(view) else { return Ok(()) };
    let found = &view.facts.identity;
    let foreign: Vec<&str> = found.disks.iter().filter(|(_, id)| **id != ours).map(|(path, _)| path.as_str()).collect();
    let ids = |theirs: u64| format!("metadata id {theirs:016X}, this cluster has {ours:016X}");
    if let Some(theirs) = foreign.first().and_then(|path| found.disks.get(*path)) {
        let files: Vec<String> = foreign.iter().map(|path| format!("{path}/.metaid")).collect();
        return Err(Refusal {
            found: format!("{} on {} has chunks of another MooseFS ({})", foreign.join(", "), view.node.name, ids(*theirs)),
            fix: format!(
                "if you need them, use other directories here and return these to their own cluster; if not, remove {}: then all chunks \
                 there are deleted",
                files.join(" ")
            ),
        });
    }
    if let Some(theirs) = found.metadata.filter(|id| *id != ours) {
        return Err(Refusal {
            found: format!("the chunkserver on {} served another MooseFS ({})", view.node.name, ids(theirs)),
            fix: format!("to use it in this cluster: rm {}", layout::CHUNKSERVER_ID),
        });
    }
    Ok(())
}

/// Refuses a machine that works for another cluster: an inventory that was copied from that one's still has its address. With the names of
/// this cluster its daemons and mounts would leave their master as soon as they look for it again, as after a takeover there.
///
/// Only a connection to that master is a proof. Whatever else differs may be this cluster's own, under an earlier name or virtual address.
pub fn works_elsewhere(view: &View) -> Result<(), Refusal> {
    let (cluster, node, facts) = (view.cluster, view.node, view.facts);
    // A master that cannot be asked may still have an earlier virtual address.
    let masters: Option<Vec<&HostFacts>> = cluster.with_role(Role::Master).map(|master| facts_of(view.state, &master.name)).collect();
    let (Some(masters), false) = (masters, node.is(Role::Master)) else { return Ok(()) };
    let is_ours = |address: Ipv4Addr| {
        let knows =
            |master: &&HostFacts| master.network.has(address) || brings(master, address) || master.takeover.addresses.contains(&address);
        address == cluster.vip.address || masters.iter().any(knows)
    };
    let users = [
        (Role::Chunkserver, "mfschunkserver", layout::port_for_chunkservers(cluster)),
        (Role::Metalogger, "mfsmetalogger", layout::port_for_metaloggers(cluster)),
        (Role::Client, "mfsmount", master_port(cluster)),
    ];
    let (begin, end) = (managed::begin(""), managed::end(""));
    let hosts = facts.files.content(HOSTS).unwrap_or_default();
    let block = hosts.lines().skip_while(|line| *line != begin).take_while(|line| *line != end);
    for (address, name) in block.filter_map(|line| line.split_once(' ')) {
        let Some(address) = address.parse::<Ipv4Addr>().ok().filter(|address| !is_ours(*address)) else { continue };
        // A machine may be a chunkserver here and a client there, where the masters have different names.
        let is_taken = |role: Role| node.is(role) || name == cluster.vip.name;
        let is_connected = |port: &u16| facts.moosefs.masters.get(port).is_some_and(|masters| masters.contains(&address));
        let Some((_, user, _)) = users.iter().find(|(role, _, port)| is_taken(*role) && is_connected(port)) else { continue };
        return Err(Refusal {
            found: format!("{} works for another cluster: {user} there is connected to the master at {address}", node.name),
            fix: format!(
                "if its address in the inventory is wrong, correct it; to move it to this cluster, remove it from the other one first \
                 (`mfsctl node remove`), or delete the lines from \"{begin}\" to \"{end}\" in {HOSTS} there"
            ),
        });
    }
    Ok(())
}

/// Refuses a machine that the inventory has as two chunkservers, by two of its addresses: it runs one, which would get the settings of both
/// in turn. Where both are connected to the master they are two, whatever they look like.
pub fn one_machine_each(view: &View) -> Result<(), Refusal> {
    let (node, system) = (view.node, &view.facts.system);
    let is_same = |other: &&Node| {
        let machine = facts_of(view.state, &other.name).map(|facts| &facts.system.machine);
        other.name != node.name && !system.machine.is_empty() && machine == Some(&system.machine)
    };
    let are_two = |other: &&Node| is_connected(view, node) && is_connected(view, other);
    let Some(other) = view.cluster.with_role(Role::Chunkserver).find(|other| is_same(other) && !are_two(other)) else { return Ok(()) };
    Err(Refusal {
        found: format!(
            "{} ({}) and {} ({}) are one machine, {}: it can be one chunkserver only",
            node.name, node.address, other.name, other.address, system.hostname
        ),
        fix: "correct the address of the wrong one in the inventory, or make one node of them".to_owned(),
    })
}

/// The other chunkserver that this one is a copy of, with the same number for the master: only one of them is let in.
fn original<'a>(view: &'a View) -> Option<&'a Node> {
    let number = |facts: &HostFacts| facts.identity.server.zip(facts.identity.metadata);
    let own = number(view.facts)?;
    if is_connected(view, view.node) {
        return None;
    }
    let same = |node: &&Node| node.name != view.node.name && facts_of(view.state, &node.name).and_then(number) == Some(own);
    let twins: Vec<&Node> = view.cluster.with_role(Role::Chunkserver).filter(same).collect();
    // With the cluster stopped any of them may keep it: the first one.
    let first = view.cluster.with_role(Role::Chunkserver).find(|node| node.name == view.node.name || same(node));
    twins.into_iter().find(|node| is_connected(view, node) || first.is_some_and(|first| first.name == node.name))
}

pub fn renumber(view: &View) -> Option<Action> {
    let original = original(view)?;
    let title = format!("remove the server id copied from {}: the master gives it an id of its own", original.name);
    Some(Action::run(title, script(RENUMBER, &[layout::CHUNKSERVER_ID, layout::CHUNKSERVER_UNIT])).within(SLOW))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{World, saved};

    #[test]
    fn disks_of_another_cluster_are_named_with_both_ids() {
        let mut world = World::new();
        world.facts("node3").identity.disks.insert("/mnt/mfs1".into(), 0xA);
        assert_eq!(check(&world.view("node3")), Ok(()), "the id of this cluster is not known");
        world.facts("node1").moosefs.data.headers.insert("metadata.mfs.back".into(), saved(9, 0xB));
        let refusal = check(&world.view("node3")).unwrap_err();
        assert!(refusal.found.contains("000000000000000A, this cluster has 000000000000000B"), "{refusal:?}");
        assert!(refusal.fix.contains("/mnt/mfs1/.metaid") && refusal.fix.contains("deleted"), "{refusal:?}");
        world.facts("node3").identity.disks.insert("/mnt/mfs1".into(), 0xB);
        assert_eq!(check(&world.view("node3")), Ok(()));
        world.facts("node3").identity.metadata = Some(0xA);
        assert!(check(&world.view("node3")).unwrap_err().fix.contains("chunkserverid.mfs"));
    }

    #[test]
    fn a_machine_is_one_chunkserver() {
        let mut world = World::new();
        let refused = |world: &World| ["node3", "node4", "node5"].map(|node| one_machine_each(&world.view(node)).is_err());
        assert_eq!(refused(&world), [false; 3], "where it is not known");
        for (node, machine) in [("node3", "b7 2 db1"), ("node4", "b7 2 db1"), ("node5", "b7 911 db1"), ("node6", "b7 911 db1")] {
            world.facts(node).system.machine = machine.to_owned();
        }
        assert_eq!(refused(&world), [true, true, false], "one may be a client, too");
        let told = crate::step::testing::refused(&world.plan("node4", crate::step::testing::step("chunk-disks"))).found.clone();
        assert!(told.starts_with("node4 (172.16.0.44) and node3 (172.16.0.43) are one machine"), "{told}");
        world.joined(&["node3"]);
        assert_eq!(refused(&world), [true, true, false]);
        world.joined(&["node3", "node4"]);
        assert_eq!(refused(&world), [false; 3], "one machine has one connection");
    }

    #[test]
    fn only_the_clone_gets_a_new_number() {
        let mut world = World::new();
        for node in ["node3", "node4"] {
            world.facts(node).identity.server = Some(1);
            world.facts(node).identity.metadata = Some(7);
        }
        let renumbered = |world: &World| ["node3", "node4"].map(|node| renumber(&world.view(node)).is_some());
        assert_eq!(renumbered(&world), [false, true]);
        world.joined(&["node4"]);
        assert_eq!(renumbered(&world), [true, false], "the one that is connected keeps it");
        world.facts("node3").identity.server = Some(2);
        assert_eq!(renumbered(&world), [false, false]);
    }
}

//! What is left of an adoption, and what speaks against its beginning.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::gate::other_versions;
use crate::fact::adoption::{Stage, is_by_hand, stage};
use crate::fact::drbd_status::DrbdResource;
use crate::fact::handmade::block::besides;
use crate::fact::mount::Mounts;
use crate::fact::package::Packages;
use crate::fact::unit::Units;
use crate::inventory::layout::moosefs::{self as mfs, master_port};
use crate::inventory::layout::takeover::{KEEPALIVED_CONF, KEEPALIVED_UNIT};
use crate::inventory::model::{Cluster, Node, Role};
use crate::step::{self, ClusterState, Refusal, facts_of};

#[derive(Debug, Clone, Copy)]
pub enum Left<'a> {
    /// The masters are prepared, then the service moves from one to the other.
    All(&'a Node, &'a Node),
    /// The service has moved; everything else is left.
    Rest,
    /// Nothing: it is finished, or no takeover was built by hand.
    Nothing,
}

/// Finds out how far an earlier run came.
pub fn left<'a>(cluster: &'a Cluster, state: &ClusterState) -> Result<Left<'a>, Refusal> {
    let from = step::active_master(cluster, state);
    let to = cluster.peer(from);
    let seen = |node: &Node| match facts_of(state, &node.name) {
        Some(facts) => Ok((stage(facts), is_by_hand(facts))),
        None => Err(unseen(node, step::why_unknown(state, &node.name))),
    };
    let ((of_from, from_by_hand), (of_to, to_by_hand)) = (seen(from)?, seen(to)?);
    Ok(match (of_from, of_to) {
        (Stage::Done, Stage::Done) => Left::Nothing,
        // A takeover of before moves no service for us: whoever serves then, both are prepared from where they are.
        _ if from_by_hand || to_by_hand => Left::All(from, to),
        (Stage::Before, Stage::Before) => Left::Nothing,
        // Who serves now was the standby when it began.
        (Stage::BegunStandby | Stage::Done, _) | (_, Stage::BegunActive | Stage::Done) => Left::Rest,
        _ => Left::All(from, to),
    })
}

fn unseen(node: &Node, reason: &str) -> Refusal {
    Refusal { found: format!("{} cannot be examined: {reason}", node.name), fix: "make it reachable".to_owned() }
}

/// What must be corrected before anything is touched.
pub fn against(cluster: &Cluster, state: &ClusterState, from: &Node) -> Vec<Refusal> {
    let mut wrong = Vec::new();
    let Some(facts) = facts_of(state, &from.name) else { return wrong };
    if !step::is_primary(cluster, state, &from.name) || !facts.moosefs.runs("mfsmaster") || !facts.network.has(cluster.vip.address) {
        wrong.push(Refusal {
            found: format!("{} does not have all of Primary, mfsmaster and {}", from.name, cluster.vip.address),
            fix: "first the volume, mfsmaster and the virtual address must be on one master".to_owned(),
        });
    }
    wrong.extend(out_of_sync(&facts.drbd.resource(cluster).cloned().unwrap_or_default()));
    wrong.extend(not_xfs(&facts.mounts, &cluster.mount_point));
    // Those in the mount point itself are moved to where the inventory says.
    if !facts.moosefs.in_mount_point() && facts.moosefs.data.metadata().next().is_none() {
        wrong.push(Refusal {
            found: format!("{} has no metadata on {}", cluster.data_path(), from.name),
            fix: "correct masters.mount_point and moosefs.data_dir: together they are the DATA_PATH of mfsmaster.cfg there".to_owned(),
        });
    }
    let of = |node: &Node, why: Refusal| Refusal { found: format!("{}: {}", node.name, why.found), ..why };
    for node in cluster.masters() {
        let old = facts_of(state, &node.name).filter(|facts| is_by_hand(facts)).and_then(|facts| facts.files.content(KEEPALIVED_CONF));
        wrong.extend(old.and_then(|text| does_more(text, cluster.vip.address)).map(|why| of(node, why)));
    }
    wrong.extend(facts_of(state, &cluster.peer(from).name).and_then(|other| unlike(&facts.packages, &other.packages)));
    for node in &cluster.nodes {
        let Some(facts) = facts_of(state, &node.name) else { continue };
        let here = [unpackaged(&node.roles, &facts.packages), masked(&node.roles, &facts.units)];
        wrong.extend(here.into_iter().flatten().map(|why| of(node, why)));
    }
    // One beside the active master connects from the virtual address.
    let is_of = |node: &Node, address: Ipv4Addr| node.address == address || (node.name == from.name && address == cluster.vip.address);
    let known = |address: Ipv4Addr| cluster.with_role(Role::Chunkserver).any(|node| is_of(node, address));
    let peers = facts.moosefs.peers.get(&master_port(cluster, "MATOCS_LISTEN_PORT", 9420));
    let unknown: Vec<String> = peers.into_iter().flatten().filter(|a| !known(**a)).map(ToString::to_string).collect();
    if !unknown.is_empty() {
        wrong.push(Refusal {
            found: format!("chunkservers that the inventory does not have are connected: {}", unknown.join(", ")),
            fix: "add them to the inventory, or run `mfsctl adopt` with all machines and a new file again".to_owned(),
        });
    }
    let connected = |node: &Node| peers.into_iter().flatten().any(|address| is_of(node, *address));
    let away: Vec<&str> = cluster.with_role(Role::Chunkserver).filter(|node| !connected(node)).map(|node| node.name.as_str()).collect();
    // After a run that was cut off they may just be coming back, and are waited for.
    if !away.is_empty() && stage(facts) == Stage::Before {
        wrong.push(Refusal {
            found: format!("chunkservers that are not connected to the master: {}", away.join(", ")),
            fix: "start them, and wait until the master has them".to_owned(),
        });
    }
    for node in cluster.with_role(Role::Chunkserver) {
        if let Some(Err(reason)) = state.get(&node.name) {
            wrong.push(unseen(node, reason));
        }
    }
    wrong
}

/// The service moves only to a master that has everything.
pub fn out_of_sync(drbd: &DrbdResource) -> Option<Refusal> {
    (!drbd.in_sync()).then(|| Refusal {
        found: format!("the masters are not in sync: {}, {}/{}", drbd.connection, drbd.disk, drbd.peer_disk),
        fix: "`mfsctl docs not in sync` has what to do in each state: wait, connect them again, or end an old split brain".to_owned(),
    })
}

/// Between masters with different versions nothing is moved.
pub fn unlike(one: &Packages, two: &Packages) -> Option<Refusal> {
    let others = other_versions(one, two);
    (!others.is_empty()).then(|| Refusal {
        found: format!("the masters have different versions: {}", others.join("; ")),
        fix: "install the same versions on both, on the standby first".to_owned(),
    })
}

/// Metaloggers and chunkservers are started again before `mfsctl provision` installs anything, by the units of their packages: what was built
/// from source would end, and nothing begin.
pub fn unpackaged(roles: &BTreeSet<Role>, packages: &Packages) -> Option<Refusal> {
    let all = [(Role::Metalogger, "moosefs-metalogger"), (Role::Chunkserver, "moosefs-chunkserver")];
    let missing: Vec<&str> =
        all.into_iter().filter(|(role, name)| roles.contains(role) && !packages.has(name)).map(|(_, name)| name).collect();
    (!missing.is_empty()).then(|| Refusal {
        found: format!("the package {} is not installed", missing.join(" or ")),
        fix: "install that in the version of moosefs-master, with its configuration in /etc/mfs, and run it by its unit".to_owned(),
    })
}

/// A daemon that was started by hand ends, and its unit has to follow.
pub fn masked(roles: &BTreeSet<Role>, units: &Units) -> Option<Refusal> {
    let all = [
        (Role::Master, mfs::MASTER_UNIT),
        (Role::Master, KEEPALIVED_UNIT),
        (Role::Metalogger, mfs::METALOGGER_UNIT),
        (Role::Chunkserver, mfs::CHUNKSERVER_UNIT),
    ];
    let is_masked = |(role, unit): &(Role, &str)| roles.contains(role) && units.get(unit).load == "masked";
    let found: Vec<&str> = all.into_iter().filter(is_masked).map(|(_, unit)| unit.trim_end_matches(".service")).collect();
    let why = if found.contains(&"moosefs-master") { ": mfsctl keeps moosefs-master from starting at boot" } else { "" };
    (!found.is_empty()).then(|| Refusal {
        found: format!("nothing can start {}: it is masked", found.join(" or ")),
        fix: format!("run `systemctl unmask {}` there{why}", found.join(" ")),
    })
}

/// The takeover mounts the volume as XFS.
pub fn not_xfs(mounts: &Mounts, mount_point: &str) -> Option<Refusal> {
    let other = mounts.at(mount_point).map(|m| m.fs.as_str()).filter(|fs| *fs != "xfs")?;
    let fix = "end keepalived on both masters, the standby first, then mfsmaster; copy the metadata to another disk, unmount the volume, \
               run mkfs.xfs -f on DRBD's device, mount it, copy them back with cp -a, and start all again";
    Some(Refusal { found: format!("the file system at {mount_point} is {other}; mfsctl needs XFS"), fix: fix.to_owned() })
}

/// The old keepalived ends for good, and with it whatever else it does.
pub fn does_more(keepalived: &str, vip: Ipv4Addr) -> Option<Refusal> {
    let more = besides(keepalived, vip);
    let fix =
        "that would end: let keepalived on other machines do it, take it out of /etc/keepalived/keepalived.conf, and reload keepalived";
    let found = format!("keepalived does more than hold {vip}: {}", more.join(", "));
    (!more.is_empty()).then(|| Refusal { found, fix: fix.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::layout::takeover as at;
    use crate::step::testing::World;

    /// Whether an adoption from node1 is refused in these words.
    fn refused(world: &World, words: &str) -> bool {
        against(&world.cluster, &world.state, world.cluster.node("node1").unwrap()).iter().any(|r| r.found.contains(words))
    }

    /// Notes of node1 and node2, of which node1 serves; whether their keepalived is one of before.
    fn found(notes: [&str; 2], by_hand: [bool; 2]) -> String {
        let mut world = World::new();
        for ((node, note), old) in ["node1", "node2"].into_iter().zip(notes).zip(by_hand) {
            world.file(node, at::ADOPTED, &format!("{note}\n"), 0o600);
            world.file(node, at::KEEPALIVED_CONF, if old { "vrrp_instance mfs-ha {\n" } else { "# Written by mfsctl.\n" }, 0o644);
        }
        match left(&world.cluster, &world.state).unwrap() {
            Left::All(from, to) => format!("{} to {}", from.name, to.name),
            Left::Rest => "rest".to_owned(),
            Left::Nothing => "nothing".to_owned(),
        }
    }

    #[test]
    fn an_adoption_goes_on_where_it_stopped() {
        assert_eq!(found(["", ""], [true, true]), "node1 to node2");
        assert_eq!(found(["", ""], [false, false]), "nothing", "mfsctl made it");
        assert_eq!(found(["active", "standby"], [true, false]), "node1 to node2");
        assert_eq!(found(["active", "standby"], [false, false]), "node1 to node2", "prepared, and not moved");
        assert_eq!(found(["standby", "active"], [false, false]), "rest");
        assert_eq!(found(["standby", "active"], [true, true]), "node1 to node2", "the old takeover moved it meanwhile");
        assert_eq!(found(["done", "active"], [false, false]), "rest");
        assert_eq!(found(["done", "done"], [false, false]), "nothing");
        let mut world = World::new();
        world.state.insert("node2".into(), Err("no route".into()));
        assert!(left(&world.cluster, &world.state).is_err());
    }

    #[test]
    fn another_file_system_is_refused_before_anything_is_touched() {
        for (fs, other) in [("ext4", true), ("xfs", false)] {
            let mut world = World::new();
            world.mounted("node1", "/dev/drbd0", "/data/drbd", fs);
            assert_eq!(refused(&world, "needs XFS"), other, "{fs}");
        }
    }

    #[test]
    fn a_chunkserver_beside_the_master_is_no_stranger() {
        let mut world = World::new();
        world.facts("node1").moosefs.peers.insert(9420, [Ipv4Addr::new(172, 16, 0, 47)].into());
        assert!(refused(&world, "does not have are connected: 172.16.0.47"));
        world.node("node1").roles.insert(Role::Chunkserver);
        assert!(!refused(&world, "does not have are connected: 172.16.0.47"));
    }

    #[test]
    fn what_the_move_would_wait_for_in_vain_is_refused() {
        let mut world = World::new();
        let peers = [43, 44].map(|last| Ipv4Addr::new(172, 16, 0, last));
        world.facts("node1").moosefs.peers.insert(9420, peers.into());
        assert!(refused(&world, "not connected to the master: node5"));
        world.file("node1", at::ADOPTED, "active\n", 0o600);
        assert!(!refused(&world, "not connected to the master"), "it may be coming back");
        assert!(!refused(&world, "different versions"));
        world.installed("node2", "keepalived", "1.3.5-1.el7");
        assert!(refused(&world, "different versions: keepalived"));
        assert!(refused(&world, "node5: the package moosefs-chunkserver is not installed"), "it was built from source");
        world.installed("node5", "moosefs-chunkserver", "3.0.117-1");
        assert!(!refused(&world, "node5: the package"));
        world.unit("node5", mfs::CHUNKSERVER_UNIT, "inactive", "masked");
        assert!(refused(&world, "node5: nothing can start moosefs-chunkserver"));
    }

    #[test]
    fn a_keepalived_with_more_to_do_is_refused() {
        let refused = |node: &str, more: &str| {
            let mut world = World::new();
            let text = format!("vrrp_instance VI_MFS {{\n virtual_ipaddress {{\n 172.16.0.47\n }}\n}}\n{more}");
            world.file(node, at::KEEPALIVED_CONF, &text, 0o644);
            let all = against(&world.cluster, &world.state, world.cluster.node("node1").unwrap());
            all.iter().find_map(|r| r.found.split_once("172.16.0.47: ").map(|(_, more)| more.to_owned()))
        };
        let web = "vrrp_instance VI_WEB {\n virtual_ipaddress {\n 172.16.0.50/24 dev eth0\n }\n}\n";
        assert_eq!(refused("node1", ""), None);
        assert_eq!(refused("node1", web).as_deref(), Some("vrrp_instance VI_WEB"));
        assert_eq!(refused("node2", "virtual_server 172.16.0.47 80 {\n}\n").as_deref(), Some("virtual_server 172.16.0.47 80"));
        assert_eq!(refused("node2", &format!("# Written by mfsctl.\n{web}")), None, "it is mfsctl's");
    }
}

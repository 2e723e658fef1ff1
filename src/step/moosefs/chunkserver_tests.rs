use super::*;
use crate::fact::network::Address;
use crate::inventory::model::Vip;
use crate::step::testing::{World, actions, argv, show, titles};

fn plain(path: &str, mark: Option<char>, limit: Option<&str>) -> ChunkDisk {
    ChunkDisk { path: path.into(), limit: limit.map(str::to_owned), mark, device: None, lvm: None, fs: "xfs".into() }
}

#[test]
fn the_files_then_nothing() {
    let mut world = World::new();
    world.node("node3").disks.push(plain("/mnt/mfs2", Some('*'), Some("-5GiB")));
    world.node("node3").chunkserver.insert("LABELS".into(), "A".into());
    world.cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
    insta::assert_snapshot!(show(&world.act("node3", config)));
    assert!(matches!(world.plan("node3", config), Outcome::Unchanged(_)));
}

/// One that is killed before it wrote its list of chunks reads all its disks at the next start.
#[test]
fn with_the_packages_of_the_project_it_gets_the_time_for_its_stop_too() {
    let mut world = World::new();
    let text = |world: &World| show(&world.plan("node3", config));
    assert!(!text(&world).contains("TimeoutStopSec"));
    world.cluster.repositories.moosefs = MooseFsSource::Official;
    assert!(text(&world).contains("TimeoutStopSec=10min"), "{}", text(&world));
    world.cluster.repositories.moosefs = MooseFsSource::Distribution;
    world.centos("7");
    world.node("node3").disks = vec![plain("/mnt/mfs1", None, None)];
    assert!(text(&world).contains("TimeoutStopSec=10min"), "{}", text(&world));
}

#[test]
fn one_that_would_test_no_chunk_is_made_to() {
    let mut world = World::new();
    for (version, told) in [("4.57.5-1", true), ("4.59.2-1", false)] {
        world.installed("node3", "moosefs-chunkserver", version);
        assert_eq!(show(&world.settle("node3", config)).contains("| HDD_MIN_TEST_INTERVAL = 0\n"), told, "{version}");
    }
    world.installed("node3", "moosefs-chunkserver", "4.57.5-1");
    world.node("node3").chunkserver.insert("HDD_MIN_TEST_INTERVAL".into(), "7d".into());
    assert!(show(&world.plan("node3", config)).contains("| HDD_MIN_TEST_INTERVAL = 7d\n"), "the operator's word counts");
}

#[test]
fn one_that_syncs_only_after_a_reload_gets_one_at_each_start() {
    let mut world = World::new();
    for (version, told) in [("3.0.97-1.rhsystemd", true), ("3.0.98-1.rhsystemd", false), ("3.0.118-1.rhsystemd", false)] {
        world.installed("node3", "moosefs-chunkserver", version);
        let text = show(&world.settle("node3", config));
        assert_eq!(text.contains("[Service]\n") && text.contains("/usr/sbin/mfschunkserver reload"), told, "{text}");
        assert_eq!(text.contains("[\"moosefs-chunkserver:daemon-reload\", \"moosefs-chunkserver:reload\"]"), told, "{text}");
    }
}

#[test]
fn changes_reload_unless_only_a_restart_helps() {
    let mut world = World::new();
    world.act("node3", config);
    world.node("node3").disks.push(plain("/mnt/mfs2", None, None));
    world.node("node3").chunkserver.insert("LABELS".into(), "B".into());
    let text = show(&world.plan("node3", config));
    assert_eq!(text.matches("moosefs-chunkserver:reload").count(), 2, "{text}");
    assert!(!text.contains(":restart"));
}

#[test]
fn one_without_a_disk_is_refused() {
    let mut world = World::new();
    world.node("node3").disks.clear();
    assert!(matches!(world.plan("node3", config), Outcome::Refused(_)));
}

#[test]
fn a_chunkserver_beside_the_master_may_come_from_the_virtual_address() {
    let mut world = World::new();
    world.node("node1").roles.insert(Role::Chunkserver);
    let vip = world.cluster.vip.address;
    let others: Vec<_> = world.cluster.with_role(Role::Chunkserver).filter(|n| n.name != "node1").map(|n| n.address).collect();
    assert!(show(&world.plan("node1", joined)).contains(&format!("node1=172.16.0.41,{vip}")));
    world.facts("node1").moosefs.peers.insert(9420, others.into_iter().chain([vip]).collect());
    assert!(matches!(world.plan("node1", joined), Outcome::Unchanged(_)));
}

#[test]
fn one_beside_a_master_connects_from_its_own_address() {
    let mut world = World::new();
    world.node("node1").roles.insert(Role::Chunkserver);
    world.node("node1").disks.push(plain("/mnt/mfs1", None, None));
    world.resurvey();
    let text = |world: &World, node: &str| show(&world.plan(node, config));
    assert!(!text(&world, "node1").contains("BIND_HOST"), "as the kernel does by itself");
    world.cluster.vip.prefix = 32;
    assert!(text(&world, "node1").contains("| BIND_HOST = 172.16.0.41\n"), "{}", text(&world, "node1"));
    assert!(!text(&world, "node3").contains("BIND_HOST"), "it never has the virtual address");
    // Clients have a network of their own.
    let (address, interface) = (Ipv4Addr::new(10, 0, 0, 40), Some("vec1".into()));
    world.cluster.vip = Vip { address, prefix: 24, has_prefix: true, interface, name: "mfsmaster".into() };
    assert!(text(&world, "node1").contains("| BIND_HOST = 172.16.0.41\n"), "{}", text(&world, "node1"));
    world.facts("node1").network.addresses.push(Address { interface: "vec1".into(), address: Ipv4Addr::new(10, 0, 0, 41), prefix: 24 });
    assert!(!text(&world, "node1").contains("BIND_HOST"), "it connects from 10.0.0.41 to either master");
    world.node("node1").chunkserver.insert("BIND_HOST".into(), "*".into());
    assert!(text(&world, "node1").contains("| BIND_HOST = *\n"), "the operator's word counts");
}

/// The chunkserver of node3 runs.
fn up() -> World {
    let mut world = World::new();
    world.unit("node3", layout::CHUNKSERVER_UNIT, "active", "enabled");
    world
}

/// What comes first of its step.
fn first(world: &World) -> Action {
    actions(&world.plan("node3", running))[0].clone()
}

#[test]
fn it_is_started_restarted_reloaded_or_left_alone() {
    let wait = "wait until moosefs-chunkserver listens on port 9422";
    assert_eq!(titles(&World::new().plan("node3", running)), ["enable and start moosefs-chunkserver", wait]);
    let mut world = up();
    assert!(matches!(world.plan("node3", running), Outcome::Unchanged(_)));
    world.pending.insert(RELOAD.into());
    assert_eq!(titles(&world.plan("node3", running)), ["reload moosefs-chunkserver"]);
    world.pending.insert("moosefs-chunkserver:restart".into());
    assert_eq!(titles(&world.plan("node3", running)), ["restart moosefs-chunkserver", wait]);
    world.pending.clear();
    world.unit("node3", layout::CHUNKSERVER_UNIT, "active", "disabled");
    assert_eq!(titles(&world.plan("node3", running)), ["start moosefs-chunkserver at boot"]);
}

#[test]
fn one_that_clients_use_restarts_in_its_turn() {
    let mut world = up();
    world.pending.insert("moosefs-chunkserver:restart".into());
    assert!(!first(&world).takes_turns(), "no master serves");
    world.joined(&["node3"]);
    assert!(first(&world).takes_turns());
    let text = show(&world.plan("node3", running));
    assert!(text.contains("moosefs-chunkserver.service restart") && text.contains("clears [\"moosefs-chunkserver:restart\""), "{text}");
}

#[test]
fn one_beside_the_active_master_restarts_in_its_turn_too() {
    let mut world = World::new();
    for name in ["node1", "node2"] {
        world.node(name).roles.insert(Role::Chunkserver);
        world.unit(name, layout::CHUNKSERVER_UNIT, "active", "enabled");
    }
    world.pending.insert("moosefs-chunkserver:restart".into());
    world.runs("node1", "mfsmaster");
    let vip = world.cluster.vip.address;
    world.facts("node1").moosefs.peers.insert(9420, [vip].into());
    let turns = ["node1", "node2"].map(|name| actions(&world.plan(name, running)).iter().any(Action::takes_turns));
    assert_eq!(turns, [true, false], "the standby's is not connected");
}

#[test]
fn one_that_leaves_the_master_for_new_settings_does_it_in_its_turn() {
    let mut world = World::new();
    world.pending.insert(RECONNECT.into());
    let start = first(&world);
    assert!(start.title.starts_with("enable and start ") && start.clears.iter().any(|mark| mark == RECONNECT), "{start:?}");
    world.unit("node3", layout::CHUNKSERVER_UNIT, "active", "enabled");
    assert_eq!(first(&world).title, "reload moosefs-chunkserver", "no master serves");
    world.runs("node1", "mfsmaster");
    // Connected to the port that the master had until now.
    let action = first(&world);
    assert!(action.takes_turns() && action.title.ends_with("wait until its chunks are there again"), "{action:?}");
    assert_eq!(action.clears, [RELOAD, RECONNECT]);
    let marks = [RELOAD, RECONNECT].map(|mark| format!("{PENDING_DIR}/{mark}"));
    assert_eq!(argv(&action)[8..], ["reload", "172.16.0.43", "9422", "", &marks[0], &marks[1]]);
}

#[test]
fn an_old_one_leaves_the_master_for_every_reload_and_does_it_in_its_turn() {
    let mut world = up();
    world.pending.insert(RELOAD.into());
    world.joined(&["node3"]);
    world.dir("node3", layout::DATA_DIR, 0o755);
    for (version, turns) in [("3.0.97-1.rhsystemd", true), ("3.0.112-1", true), ("3.0.113-1", false), ("1:4.59.2-1+b1", false)] {
        world.installed("node3", "moosefs-chunkserver", version);
        let action = first(&world);
        assert!(action.title.starts_with("reload moosefs-chunkserver") && action.clears == [RELOAD], "{action:?}");
        assert_eq!(action.takes_turns(), turns, "{version}");
    }
}

/// Its package was upgraded by hand.
#[test]
fn one_whose_program_was_replaced_restarts_instead_and_in_its_turn() {
    let mut world = up();
    world.facts("node3").moosefs.replaced = true;
    assert!(matches!(world.plan("node3", running), Outcome::Unchanged(_)), "nothing is to be read");
    world.pending.insert(RELOAD.into());
    assert_eq!(first(&world).title, "restart moosefs-chunkserver");
    world.joined(&["node3"]);
    let action = first(&world);
    assert!(action.takes_turns() && action.clears.iter().any(|mark| mark == RELOAD), "{action:?}");
    for action in [action, rejoin(&world.view("node3"), "x", "reload", &[])] {
        assert_eq!(argv(&action)[8], "restart");
    }
}

#[test]
fn an_old_one_is_not_reloaded_where_that_deletes_chunks() {
    let mut world = up();
    world.dir("node3", layout::DATA_DIR, 0o755);
    for serves in [false, true] {
        if serves {
            world.joined(&["node3"]);
        }
        for (version, mark, guarded) in
            [("3.0.103-1", RELOAD, true), ("3.0.103-1", "moosefs-chunkserver:restart", false), ("3.0.104-1", RELOAD, false)]
        {
            world.installed("node3", "moosefs-chunkserver", version);
            world.pending = [mark.to_owned()].into();
            let action = first(&world);
            // One that leaves the master may have to wait first, and is checked after that.
            assert_eq!(action.is_guarded() || argv(&action).iter().any(|word| word == "spared"), guarded, "{serves}: {version} {mark}");
        }
    }
}

#[test]
fn joined_is_seen_in_the_connections() {
    let mut world = World::new();
    let waits = |world: &World| argv(&actions(&world.plan("node1", joined))[0])[3..].to_vec();
    assert_eq!(waits(&world), ["127.0.0.1", "9421", "90", "node3=172.16.0.43", "node4=172.16.0.44", "node5=172.16.0.45"]);
    world.joined(&["node3", "node4", "node5"]);
    assert!(matches!(world.plan("node1", joined), Outcome::Unchanged(_)));
    world.facts("node1").moosefs.peers.clear();
    world.state.insert("node4".to_owned(), Err("no route".to_owned()));
    assert_eq!(waits(&world)[3..], ["node3=172.16.0.43", "node5=172.16.0.45"], "the dead are not waited for");
    world.cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
    assert_eq!(actions(&world.plan("node1", joined)).len(), 1);
}

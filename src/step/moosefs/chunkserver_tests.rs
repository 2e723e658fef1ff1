//! Tests the steps that configure, start and reload chunkservers.

use super::*;
use crate::fact::network::InterfaceAddress;
use crate::inventory::model::VirtualIp;
use crate::step::testing::{StepFixture, action_argv, action_titles, planned_actions, render_outcome};

fn disk_without_device(path: &str, mark: Option<char>, limit: Option<&str>) -> ChunkDisk {
    ChunkDisk { path: path.into(), limit: limit.map(str::to_owned), mark, device: None, lvm: None, fs: "xfs".into() }
}

#[test]
fn config_files_are_written_once() {
    let mut world = StepFixture::new();
    world.node_mut("node3").disks.push(disk_without_device("/mnt/mfs2", Some('*'), Some("-5GiB")));
    world.node_mut("node3").chunkserver.insert("LABELS".into(), "A".into());
    world.cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
    insta::assert_snapshot!(render_outcome(&world.plan_and_apply("node3", plan_chunkserver_config)));
    assert!(matches!(world.plan("node3", plan_chunkserver_config), StepOutcome::Unchanged(_)));
}

/// A chunkserver that is killed before it has written its list of chunks scans all its disks at the next start.
#[test]
fn upstream_packages_get_a_longer_stop_timeout() {
    let mut world = StepFixture::new();
    let text = |world: &StepFixture| render_outcome(&world.plan("node3", plan_chunkserver_config));
    assert!(!text(&world).contains("TimeoutStopSec"));
    world.cluster.repositories.moosefs = MooseFsSource::Official;
    assert!(text(&world).contains("TimeoutStopSec=10min"), "{}", text(&world));
    world.cluster.repositories.moosefs = MooseFsSource::Distribution;
    world.use_centos("7");
    world.node_mut("node3").disks = vec![disk_without_device("/mnt/mfs1", None, None)];
    assert!(text(&world).contains("TimeoutStopSec=10min"), "{}", text(&world));
}

#[test]
fn chunk_tests_are_enabled_for_releases_that_skip_them() {
    let mut world = StepFixture::new();
    for (version, expected) in [("4.57.5-1", true), ("4.59.2-1", false)] {
        world.install_package("node3", "moosefs-chunkserver", version);
        assert_eq!(
            render_outcome(&world.apply_and_assert_converged("node3", plan_chunkserver_config)).contains("| HDD_MIN_TEST_INTERVAL = 0\n"),
            expected,
            "{version}"
        );
    }
    world.install_package("node3", "moosefs-chunkserver", "4.57.5-1");
    world.node_mut("node3").chunkserver.insert("HDD_MIN_TEST_INTERVAL".into(), "7d".into());
    assert!(
        render_outcome(&world.plan("node3", plan_chunkserver_config)).contains("| HDD_MIN_TEST_INTERVAL = 7d\n"),
        "the operator's word counts"
    );
}

#[test]
fn version_that_syncs_only_after_a_reload_is_reloaded_at_each_start() {
    let mut world = StepFixture::new();
    for (version, expected) in [("3.0.97-1.rhsystemd", true), ("3.0.98-1.rhsystemd", false), ("3.0.118-1.rhsystemd", false)] {
        world.install_package("node3", "moosefs-chunkserver", version);
        let text = render_outcome(&world.apply_and_assert_converged("node3", plan_chunkserver_config));
        assert_eq!(text.contains("[Service]\n") && text.contains("/usr/sbin/mfschunkserver reload"), expected, "{text}");
        assert_eq!(text.contains("[\"moosefs-chunkserver:daemon-reload\", \"moosefs-chunkserver:reload\"]"), expected, "{text}");
    }
}

#[test]
fn disk_and_label_changes_need_only_a_reload() {
    let mut world = StepFixture::new();
    world.plan_and_apply("node3", plan_chunkserver_config);
    world.node_mut("node3").disks.push(disk_without_device("/mnt/mfs2", None, None));
    world.node_mut("node3").chunkserver.insert("LABELS".into(), "B".into());
    let text = render_outcome(&world.plan("node3", plan_chunkserver_config));
    assert_eq!(text.matches("moosefs-chunkserver:reload").count(), 2, "{text}");
    assert!(!text.contains(":restart"));
}

#[test]
fn chunkserver_without_a_disk_is_refused() {
    let mut world = StepFixture::new();
    world.node_mut("node3").disks.clear();
    assert!(matches!(world.plan("node3", plan_chunkserver_config), StepOutcome::Refused(_)));
}

#[test]
fn chunkserver_on_a_master_may_connect_from_the_virtual_ip() {
    let mut world = StepFixture::new();
    world.node_mut("node1").roles.insert(NodeRole::Chunkserver);
    let vip = world.cluster.vip.address;
    let others: Vec<_> = world.cluster.nodes_with_role(NodeRole::Chunkserver).filter(|n| n.name != "node1").map(|n| n.address).collect();
    assert!(render_outcome(&world.plan("node1", plan_wait_for_chunkservers)).contains(&format!("node1=172.16.0.41,{vip}")));
    world.facts_mut("node1").moosefs.peers.insert(9420, others.into_iter().chain([vip]).collect());
    assert!(matches!(world.plan("node1", plan_wait_for_chunkservers), StepOutcome::Unchanged(_)));
}

#[test]
fn chunkserver_on_a_master_binds_to_its_own_address_if_needed() {
    let mut world = StepFixture::new();
    world.node_mut("node1").roles.insert(NodeRole::Chunkserver);
    world.node_mut("node1").disks.push(disk_without_device("/mnt/mfs1", None, None));
    world.resurvey();
    let text = |world: &StepFixture, node: &str| render_outcome(&world.plan(node, plan_chunkserver_config));
    assert!(!text(&world, "node1").contains("BIND_HOST"), "as the kernel does by itself");
    world.cluster.vip.prefix = 32;
    assert!(text(&world, "node1").contains("| BIND_HOST = 172.16.0.41\n"), "{}", text(&world, "node1"));
    assert!(!text(&world, "node3").contains("BIND_HOST"), "it never has the virtual address");
    // Clients have a network of their own.
    let (address, interface) = (Ipv4Addr::new(10, 0, 0, 40), Some("vec1".into()));
    world.cluster.vip = VirtualIp { address, prefix: 24, has_prefix: true, interface, name: "mfsmaster".into() };
    assert!(text(&world, "node1").contains("| BIND_HOST = 172.16.0.41\n"), "{}", text(&world, "node1"));
    world.facts_mut("node1").network.addresses.push(InterfaceAddress {
        interface: "vec1".into(),
        address: Ipv4Addr::new(10, 0, 0, 41),
        prefix: 24,
    });
    assert!(!text(&world, "node1").contains("BIND_HOST"), "it connects from 10.0.0.41 to either master");
    world.node_mut("node1").chunkserver.insert("BIND_HOST".into(), "*".into());
    assert!(text(&world, "node1").contains("| BIND_HOST = *\n"), "the operator's word counts");
}

/// Returns a cluster in which the chunkserver of node3 is running and enabled.
fn cluster_with_running_chunkserver() -> StepFixture {
    let mut world = StepFixture::new();
    world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
    world
}

/// Returns the first action that `chunkserver-running` plans for node3.
fn first_running_action(world: &StepFixture) -> HostAction {
    planned_actions(&world.plan("node3", plan_chunkserver_running))[0].clone()
}

#[test]
fn chunkserver_is_started_restarted_reloaded_or_left_alone() {
    let wait = "wait until moosefs-chunkserver listens on port 9422";
    assert_eq!(action_titles(&StepFixture::new().plan("node3", plan_chunkserver_running)), ["enable and start moosefs-chunkserver", wait]);
    let mut world = cluster_with_running_chunkserver();
    assert!(matches!(world.plan("node3", plan_chunkserver_running), StepOutcome::Unchanged(_)));
    world.pending_markers.insert(RELOAD_MARKER.into());
    assert_eq!(action_titles(&world.plan("node3", plan_chunkserver_running)), ["reload moosefs-chunkserver"]);
    world.pending_markers.insert("moosefs-chunkserver:restart".into());
    assert_eq!(action_titles(&world.plan("node3", plan_chunkserver_running)), ["restart moosefs-chunkserver", wait]);
    world.pending_markers.clear();
    world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "disabled");
    assert_eq!(action_titles(&world.plan("node3", plan_chunkserver_running)), ["start moosefs-chunkserver at boot"]);
}

#[test]
fn restart_of_a_connected_chunkserver_is_serialized() {
    let mut world = cluster_with_running_chunkserver();
    world.pending_markers.insert("moosefs-chunkserver:restart".into());
    assert!(!first_running_action(&world).is_serialized(), "no master serves");
    world.connect_chunkservers(&["node3"]);
    assert!(first_running_action(&world).is_serialized());
    let text = render_outcome(&world.plan("node3", plan_chunkserver_running));
    assert!(text.contains("moosefs-chunkserver.service restart") && text.contains("clears [\"moosefs-chunkserver:restart\""), "{text}");
}

#[test]
fn restart_of_a_chunkserver_on_the_active_master_is_serialized() {
    let mut world = StepFixture::new();
    for name in ["node1", "node2"] {
        world.node_mut(name).roles.insert(NodeRole::Chunkserver);
        world.set_unit(name, moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
    }
    world.pending_markers.insert("moosefs-chunkserver:restart".into());
    world.add_process("node1", "mfsmaster");
    let vip = world.cluster.vip.address;
    world.facts_mut("node1").moosefs.peers.insert(9420, [vip].into());
    let serialized =
        ["node1", "node2"].map(|name| planned_actions(&world.plan(name, plan_chunkserver_running)).iter().any(HostAction::is_serialized));
    assert_eq!(serialized, [true, false], "the standby's is not connected");
}

#[test]
fn reload_that_reconnects_is_serialized() {
    let mut world = StepFixture::new();
    world.pending_markers.insert(RECONNECT_MARKER.into());
    let start = first_running_action(&world);
    assert!(start.title.starts_with("enable and start ") && start.cleared_markers.iter().any(|mark| mark == RECONNECT_MARKER), "{start:?}");
    world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
    assert_eq!(first_running_action(&world).title, "reload moosefs-chunkserver", "no master serves");
    world.add_process("node1", "mfsmaster");
    // The chunkserver is connected to the master's previous port.
    let action = first_running_action(&world);
    assert!(action.is_serialized() && action.title.ends_with("wait until its chunks are there again"), "{action:?}");
    assert_eq!(action.cleared_markers, [RELOAD_MARKER, RECONNECT_MARKER]);
    let marks = [RELOAD_MARKER, RECONNECT_MARKER].map(|mark| format!("{PENDING_DIR}/{mark}"));
    assert_eq!(action_argv(&action)[8..], ["reload", "172.16.0.43", "9422", "", &marks[0], &marks[1]]);
}

#[test]
fn every_reload_of_an_old_version_is_serialized() {
    let mut world = cluster_with_running_chunkserver();
    world.pending_markers.insert(RELOAD_MARKER.into());
    world.connect_chunkservers(&["node3"]);
    world.set_directory("node3", moosefs_layout::DATA_DIR, 0o755);
    for (version, serialized) in [("3.0.97-1.rhsystemd", true), ("3.0.112-1", true), ("3.0.113-1", false), ("1:4.59.2-1+b1", false)] {
        world.install_package("node3", "moosefs-chunkserver", version);
        let action = first_running_action(&world);
        assert!(action.title.starts_with("reload moosefs-chunkserver") && action.cleared_markers == [RELOAD_MARKER], "{action:?}");
        assert_eq!(action.is_serialized(), serialized, "{version}");
    }
}

/// The chunkserver's package was upgraded by hand.
#[test]
fn replaced_program_gets_a_serialized_restart_instead_of_a_reload() {
    let mut world = cluster_with_running_chunkserver();
    world.facts_mut("node3").moosefs.chunkserver_binary_replaced = true;
    assert!(matches!(world.plan("node3", plan_chunkserver_running), StepOutcome::Unchanged(_)), "nothing is to be read");
    world.pending_markers.insert(RELOAD_MARKER.into());
    assert_eq!(first_running_action(&world).title, "restart moosefs-chunkserver");
    world.connect_chunkservers(&["node3"]);
    let action = first_running_action(&world);
    assert!(action.is_serialized() && action.cleared_markers.iter().any(|mark| mark == RELOAD_MARKER), "{action:?}");
    for action in [action, rejoin_action(&world.view("node3"), "x", "reload", &[])] {
        assert_eq!(action_argv(&action)[8], "restart");
    }
}

#[test]
fn reload_of_an_old_version_is_guarded_against_chunk_deletion() {
    let mut world = cluster_with_running_chunkserver();
    world.set_directory("node3", moosefs_layout::DATA_DIR, 0o755);
    for serves in [false, true] {
        if serves {
            world.connect_chunkservers(&["node3"]);
        }
        for (version, mark, guarded) in
            [("3.0.103-1", RELOAD_MARKER, true), ("3.0.103-1", "moosefs-chunkserver:restart", false), ("3.0.104-1", RELOAD_MARKER, false)]
        {
            world.install_package("node3", "moosefs-chunkserver", version);
            world.pending_markers = [mark.to_owned()].into();
            let action = first_running_action(&world);
            // A chunkserver that disconnects may have to wait first, so its command does the check instead of a guard.
            assert_eq!(
                action.is_guarded() || action_argv(&action).iter().any(|word| word == "spared"),
                guarded,
                "{serves}: {version} {mark}"
            );
        }
    }
}

#[test]
fn wait_is_skipped_when_all_chunkservers_are_connected() {
    let mut world = StepFixture::new();
    let waits = |world: &StepFixture| action_argv(&planned_actions(&world.plan("node1", plan_wait_for_chunkservers))[0])[3..].to_vec();
    assert_eq!(waits(&world), ["127.0.0.1", "9421", "90", "node3=172.16.0.43", "node4=172.16.0.44", "node5=172.16.0.45"]);
    world.connect_chunkservers(&["node3", "node4", "node5"]);
    assert!(matches!(world.plan("node1", plan_wait_for_chunkservers), StepOutcome::Unchanged(_)));
    world.facts_mut("node1").moosefs.peers.clear();
    world.state.insert("node4".to_owned(), Err("no route".to_owned()));
    assert_eq!(waits(&world)[3..], ["node3=172.16.0.43", "node5=172.16.0.45"], "the dead are not waited for");
    world.cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
    assert_eq!(planned_actions(&world.plan("node1", plan_wait_for_chunkservers)).len(), 1);
}

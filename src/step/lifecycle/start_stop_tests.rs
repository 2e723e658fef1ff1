//! Tests the steps that stop and start a cluster.

use moosefs::protocol::ReleaseVersion;

use super::*;
use crate::step::RunOptions;
use crate::step::testing::{StepFixture, action_argv, action_titles, expect_refusal, planned_actions, run_locally, step_planner};

#[test]
fn only_running_daemons_are_stopped() {
    let mut world = StepFixture::new();
    let chunkserver = step_planner("chunkserver-stopped");
    assert!(matches!(world.plan("node3", chunkserver), StepOutcome::Unchanged(_)));
    world.add_process("node3", "mfschunkserver");
    assert_eq!(action_titles(&world.plan("node3", chunkserver)), ["stop moosefs-chunkserver and check that it has ended"]);
    world.add_process("node1", "mfsmetalogger");
    let outcome = world.plan("node1", step_planner("metalogger-stopped"));
    assert_eq!(action_argv(&planned_actions(&outcome)[0])[4..], ["moosefs-metalogger.service", "mfsmetalogger"]);
}

#[test]
fn restart_sets_the_restart_marker_and_stop_clears_it() {
    let mut world = StepFixture::new();
    let (chunkserver, marker) = (step_planner("chunkserver-stopped"), "moosefs-chunkserver:restart");
    world.add_process("node3", "mfschunkserver");
    world.pending_markers.insert(marker.to_owned());
    assert_eq!(planned_actions(&world.plan("node3", chunkserver))[0].cleared_markers, [marker]);
    world.options.stop = Some(StopOptions { is_restart: true, ..StopOptions::default() });
    let outcome = world.plan("node3", chunkserver);
    let action = &planned_actions(&outcome)[0];
    assert!(action.cleared_markers.is_empty());
    assert_eq!(
        action_argv(action)[4..],
        ["moosefs-chunkserver.service", "mfschunkserver", "/var/lib/mfsctl/pending/moosefs-chunkserver:restart"]
    );

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("pending").join(marker);
    let mut command = action_argv(action).to_vec();
    command[2].insert_str(0, "systemctl() { return 1; }\n");
    command[6] = path.display().to_string();
    assert!(!run_locally(&command).status.success() && path.exists(), "it was cut off there");
}

#[test]
fn unmount_is_lazy_only_on_request() {
    let mut world = StepFixture::new();
    assert!(matches!(world.plan("node6", plan_unmount_client), StepOutcome::Unchanged(_)));
    world.add_mount("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
    assert_eq!(action_argv(&planned_actions(&world.plan("node6", plan_unmount_client))[0])[4..], ["/mnt/mfs", ""]);
    world.options.stop = Some(StopOptions { lazy: true, ..StopOptions::default() });
    assert_eq!(action_argv(&planned_actions(&world.plan("node6", plan_unmount_client))[0])[4..], ["/mnt/mfs", "lazy"]);
}

#[test]
fn only_the_serving_master_is_given_the_metadata_version() {
    let mut world = StepFixture::new();
    world.add_process("node1", "mfsmaster");
    let stopping = StopOptions { reason: "new rack".into(), metadata_version: 4711, ..StopOptions::default() };
    world.options = RunOptions { stop: Some(stopping), operator: "ann@desk".into(), ..RunOptions::default() };
    let outcome = world.plan("node1", plan_stay_down);
    assert_eq!(action_argv(&planned_actions(&outcome)[0])[1..], ["stay-down", "4711", "new rack", "ann@desk"]);
    assert_eq!(action_argv(&planned_actions(&world.plan("node2", plan_stay_down))[0])[2], "0");
    world.facts_mut("node2").ha_agent.planned_stop = Some((1, "new rack".into()));
    assert_eq!(world.plan("node2", plan_stay_down), StepOutcome::Unchanged("stopped on purpose: new rack".into()));
    // The flag was set, but the run was interrupted before the master was down.
    world.facts_mut("node1").ha_agent.planned_stop = Some((1, "new rack".into()));
    assert_eq!(action_titles(&world.plan("node1", plan_stay_down)).len(), 2);
}

#[test]
fn start_clears_the_stay_down_flag_and_starts_stopped_units() {
    let mut world = StepFixture::new();
    world.facts_mut("node1").ha_agent.planned_stop = Some((1, "x".into()));
    assert_eq!(action_titles(&world.plan("node1", plan_come_back))[0], "allow it to serve and take over again");
    for unit in [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT] {
        world.set_unit("node1", unit, "active", "");
    }
    assert_eq!(action_titles(&world.plan("node1", plan_come_back)), ["allow it to serve and take over again"]);
    world.facts_mut("node1").ha_agent.planned_stop = None;
    assert!(matches!(world.plan("node1", plan_come_back), StepOutcome::Unchanged(_)));
}

/// An unattended update has replaced the packages on both masters.
#[test]
fn release_without_a_downgrade_path_starts_only_when_accepted() {
    let mut world = StepFixture::new();
    for (node, since, served) in [("node1", 5, (3, 0, 97)), ("node2", 6, (3, 0, 117))] {
        world.facts_mut(node).ha_agent.planned_stop = Some((1, "x".into()));
        world.facts_mut(node).ha_agent.release = Some((ReleaseVersion::new(served.0, served.1, served.2), since));
    }
    let mut planned = |installed: &str| {
        world.install_package("node1", "moosefs-master", installed);
        let refused = world.plan("node1", plan_come_back);
        world.options.allow_new_release = true;
        let accepted = world.plan("node1", plan_come_back);
        world.options.allow_new_release = false;
        assert!(matches!(accepted, StepOutcome::Actions(_)));
        refused
    };
    assert!(matches!(planned("3.0.118-1"), StepOutcome::Actions(_)));
    let StepOutcome::Refused(refusal) = planned("4.59.2-1") else { panic!("it would start") };
    assert!(refusal.found.starts_with("MooseFS 3.0.117 served last, node1 would start 4.59.2"), "{refusal:?}");
    assert!(refusal.fix.starts_with("`mfsctl start --accept same-versions`") && refusal.fix.contains("--to 4.59.2`"), "{refusal:?}");
}

#[test]
fn a_master_and_all_chunkservers_are_waited_for_at_the_virtual_address() {
    let mut world = StepFixture::new();
    assert_eq!(action_titles(&world.plan("node1", plan_wait_for_master)), ["wait until a master serves at 172.16.0.47"]);
    let outcome = world.plan("node1", plan_wait_for_chunkservers);
    assert_eq!(action_titles(&outcome), ["wait until all 3 chunkservers are connected", "wait until no chunk is missing"]);
    assert_eq!(action_argv(&planned_actions(&outcome)[0])[3..6], ["172.16.0.47", "9421", "300"]);
    world.add_vip("node2");
    world.add_process("node2", "mfsmaster");
    assert_eq!(action_titles(&world.plan("node2", plan_wait_for_master)).len(), 1, "it loads its metadata");
    assert_eq!(world.plan("node1", plan_wait_for_master), StepOutcome::Unchanged("node2 waits for it".into()));
    world.add_listener("node2", 9421);
    assert_eq!(world.plan("node1", plan_wait_for_master), StepOutcome::Unchanged("node2 serves".into()));
    let all = world.cluster.nodes_with_role(NodeRole::Chunkserver).map(|n| n.address).collect();
    world.facts_mut("node2").moosefs.peers.insert(9420, all);
    assert!(matches!(world.plan("node2", plan_wait_for_chunkservers), StepOutcome::Unchanged(_)));
}

/// Otherwise the start would wait for a quarter of an hour.
#[test]
fn start_is_refused_when_both_masters_have_new_addresses() {
    let mut world = StepFixture::new();
    world.set_file("node1", ha_layout::HA_CONF, "NODE=node1\nADDRESS=10.9.0.41\n", 0o600);
    world.set_file("node2", ha_layout::HA_CONF, "NODE=node2\nADDRESS=172.16.0.42\n", 0o600);
    assert_eq!(action_titles(&world.plan("node1", plan_wait_for_master)).len(), 1, "node2 can serve");
    world.set_file("node2", ha_layout::HA_CONF, "NODE=node2\nADDRESS=10.9.0.42\n", 0o600);
    let outcome = world.plan("node1", plan_wait_for_master);
    assert!(expect_refusal(&outcome).found.ends_with("10.9.0.41, 10.9.0.42") && expect_refusal(&outcome).fix.contains("mfsctl provision"));
}

#[test]
fn a_provision_does_not_wait_for_what_was_stopped_on_purpose() {
    let mut world = StepFixture::new();
    world.facts_mut("node1").ha_agent.planned_stop = Some((1, "new rack".into()));
    let outcome = world.plan("node1", step_planner("master-serving"));
    assert!(expect_refusal(&outcome).found.contains("new rack") && expect_refusal(&outcome).fix.contains("mfsctl start"));
}

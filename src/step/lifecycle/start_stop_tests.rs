use super::*;
use crate::protocol::Version;
use crate::step::RunOptions;
use crate::step::testing::{World, actions, argv, refused, run, step, titles};

#[test]
fn what_runs_is_stopped_and_what_does_not_is_left() {
    let mut world = World::new();
    let chunkserver = step("chunkserver-stopped");
    assert!(matches!(world.plan("node3", chunkserver), Outcome::Unchanged(_)));
    world.runs("node3", "mfschunkserver");
    assert_eq!(titles(&world.plan("node3", chunkserver)), ["stop moosefs-chunkserver and check that it has ended"]);
    world.runs("node1", "mfsmetalogger");
    let outcome = world.plan("node1", step("metalogger-stopped"));
    assert_eq!(argv(&actions(&outcome)[0])[4..], ["moosefs-metalogger.service", "mfsmetalogger"]);
}

#[test]
fn what_a_restart_stops_is_told_from_what_people_stop() {
    let mut world = World::new();
    let (chunkserver, mark) = (step("chunkserver-stopped"), "moosefs-chunkserver:restart");
    world.runs("node3", "mfschunkserver");
    world.pending.insert(mark.to_owned());
    assert_eq!(actions(&world.plan("node3", chunkserver))[0].clears, [mark]);
    world.options.stopping = Some(Stopping { restarts: true, ..Stopping::default() });
    let outcome = world.plan("node3", chunkserver);
    let action = &actions(&outcome)[0];
    assert!(action.clears.is_empty());
    assert_eq!(argv(action)[4..], ["moosefs-chunkserver.service", "mfschunkserver", "/var/lib/mfsctl/pending/moosefs-chunkserver:restart"]);

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("pending").join(mark);
    let mut words = argv(action).to_vec();
    words[2].insert_str(0, "systemctl() { return 1; }\n");
    words[6] = path.display().to_string();
    assert!(!run(&words).status.success() && path.exists(), "it was cut off there");
}

#[test]
fn a_mount_is_left_and_only_by_word_detached() {
    let mut world = World::new();
    assert!(matches!(world.plan("node6", unmounted), Outcome::Unchanged(_)));
    world.mounted("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
    assert_eq!(argv(&actions(&world.plan("node6", unmounted))[0])[4..], ["/mnt/mfs", ""]);
    world.options.stopping = Some(Stopping { lazy: true, ..Stopping::default() });
    assert_eq!(argv(&actions(&world.plan("node6", unmounted))[0])[4..], ["/mnt/mfs", "lazy"]);
}

#[test]
fn the_one_that_serves_is_told_its_version_and_the_other_none() {
    let mut world = World::new();
    world.runs("node1", "mfsmaster");
    let stopping = Stopping { why: "new rack".into(), version: 4711, ..Stopping::default() };
    world.options = RunOptions { stopping: Some(stopping), operator: "ann@desk".into(), ..RunOptions::default() };
    let outcome = world.plan("node1", down);
    assert_eq!(argv(&actions(&outcome)[0])[1..], ["stay-down", "4711", "new rack", "ann@desk"]);
    assert_eq!(argv(&actions(&world.plan("node2", down))[0])[2], "0");
    world.facts("node2").takeover.down = Some((1, "new rack".into()));
    assert_eq!(world.plan("node2", down), Outcome::Unchanged("stopped on purpose: new rack".into()));
    // told so, but cut off before it was down
    world.facts("node1").takeover.down = Some((1, "new rack".into()));
    assert_eq!(titles(&world.plan("node1", down)).len(), 2);
}

#[test]
fn coming_back_takes_the_word_away_and_starts_what_is_dead() {
    let mut world = World::new();
    world.facts("node1").takeover.down = Some((1, "x".into()));
    assert_eq!(titles(&world.plan("node1", back))[0], "allow it to serve and take over again");
    for unit in [at::HA_AGENT_UNIT, at::HA_UNIT, at::KEEPALIVED_UNIT] {
        world.unit("node1", unit, "active", "");
    }
    assert_eq!(titles(&world.plan("node1", back)), ["allow it to serve and take over again"]);
    world.facts("node1").takeover.down = None;
    assert!(matches!(world.plan("node1", back), Outcome::Unchanged(_)));
}

/// An update of the night has replaced the packages of both masters.
#[test]
fn a_release_without_a_way_back_starts_only_when_it_is_asked_for() {
    let mut world = World::new();
    for (node, since, served) in [("node1", 5, (3, 0, 97)), ("node2", 6, (3, 0, 117))] {
        world.facts(node).takeover.down = Some((1, "x".into()));
        world.facts(node).takeover.release = Some((Version::new(served.0, served.1, served.2), since));
    }
    let mut planned = |installed: &str| {
        world.installed("node1", "moosefs-master", installed);
        let refused = world.plan("node1", back);
        world.options.new_release = true;
        let asked = world.plan("node1", back);
        world.options.new_release = false;
        assert!(matches!(asked, Outcome::Do(_)));
        refused
    };
    assert!(matches!(planned("3.0.118-1"), Outcome::Do(_)));
    let Outcome::Refused(refusal) = planned("4.59.2-1") else { panic!("it would start") };
    assert!(refusal.found.starts_with("MooseFS 3.0.117 served last, node1 would start 4.59.2"), "{refusal:?}");
    assert!(refusal.fix.starts_with("`mfsctl start --accept same-versions`") && refusal.fix.contains("--to 4.59.2`"), "{refusal:?}");
}

#[test]
fn a_master_and_all_chunkservers_are_waited_for_at_the_virtual_address() {
    let mut world = World::new();
    assert_eq!(titles(&world.plan("node1", serves)), ["wait until a master serves at 172.16.0.47"]);
    let outcome = world.plan("node1", whole);
    assert_eq!(titles(&outcome), ["wait until all 3 chunkservers are connected", "wait until no chunk is missing"]);
    assert_eq!(argv(&actions(&outcome)[0])[3..6], ["172.16.0.47", "9421", "300"]);
    world.has_vip("node2");
    world.runs("node2", "mfsmaster");
    assert_eq!(titles(&world.plan("node2", serves)).len(), 1, "it loads its metadata");
    assert_eq!(world.plan("node1", serves), Outcome::Unchanged("node2 waits for it".into()));
    world.listens("node2", 9421);
    assert_eq!(world.plan("node1", serves), Outcome::Unchanged("node2 serves".into()));
    let all = world.cluster.with_role(Role::Chunkserver).map(|n| n.address).collect();
    world.facts("node2").moosefs.peers.insert(9420, all);
    assert!(matches!(world.plan("node2", whole), Outcome::Unchanged(_)));
}

/// It would wait for a quarter of an hour.
#[test]
fn a_start_does_not_wait_for_masters_that_lost_their_addresses() {
    let mut world = World::new();
    world.file("node1", at::HA_CONF, "NODE=node1\nADDRESS=10.9.0.41\n", 0o600);
    world.file("node2", at::HA_CONF, "NODE=node2\nADDRESS=172.16.0.42\n", 0o600);
    assert_eq!(titles(&world.plan("node1", serves)).len(), 1, "node2 can serve");
    world.file("node2", at::HA_CONF, "NODE=node2\nADDRESS=10.9.0.42\n", 0o600);
    let outcome = world.plan("node1", serves);
    assert!(refused(&outcome).found.ends_with("10.9.0.41, 10.9.0.42") && refused(&outcome).fix.contains("mfsctl provision"));
}

#[test]
fn a_provision_does_not_wait_for_what_was_stopped_on_purpose() {
    let mut world = World::new();
    world.facts("node1").takeover.down = Some((1, "new rack".into()));
    let outcome = world.plan("node1", step("master-serving"));
    assert!(refused(&outcome).found.contains("new rack") && refused(&outcome).fix.contains("mfsctl start"));
}

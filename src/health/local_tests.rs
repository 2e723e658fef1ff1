//! Tests how a node's local state is derived from its facts.

use super::*;
use crate::fact::moosefs::MetadataFileStat;
use crate::health::NodeView;
use crate::step::testing::StepFixture;

fn local_state_of(world: &StepFixture, name: &str) -> NodeLocalState {
    let node = world.cluster.node(name).unwrap();
    NodeLocalState::from_facts(&world.cluster, node, world.state[name].as_ref().unwrap())
}

#[test]
fn bare_node_has_no_local_problems() {
    let world = StepFixture::new();
    for name in ["node1", "node3", "node6"] {
        let NodeLocalState { free_bytes: free, .. } = local_state_of(&world, name);
        assert_eq!(local_state_of(&world, name), NodeLocalState { free_bytes: free, ..NodeLocalState::default() }, "{name}");
    }
}

#[test]
fn stale_metadata_counts_while_the_volume_is_not_mounted() {
    let mut world = StepFixture::new();
    let facts = world.facts_mut("node2");
    for name in ["metadata.mfs", "changelog.0.mfs", "metadata.mfs.empty", "stats.mfs"] {
        facts.moosefs.data.files.insert(name.into(), MetadataFileStat::default());
    }
    facts.moosefs.under_mount_point.push("mfs".into());
    facts.mounts.dir_entries.insert("/data/drbd".into(), vec!["mfs".into(), ".hidden".into()]);
    let local = local_state_of(&world, "node2");
    assert_eq!(local.stale_metadata, ["changelog.0.mfs", "metadata.mfs"]);
    assert_eq!(local.under_mount_point, [".hidden", "mfs"]);
    assert!(local.has_metadata_template);
    world.add_mount("node2", "/dev/drbd0", "/data/drbd", "xfs");
    let local = local_state_of(&world, "node2");
    assert!(local.stale_metadata.is_empty() && local.under_mount_point.is_empty() && local.has_metadata_template);
}

#[test]
fn read_only_root_and_free_space_of_run_are_reported() {
    let mut world = StepFixture::new();
    let mounted = |options: &str| {
        let options = options.split(',').map(str::to_owned).collect();
        MountEntry { source: "/dev/sda1".into(), target: "/".into(), fs: "ext4".into(), options }
    };
    for (options, expected) in [("rw,errors=remount-ro", false), ("ro,errors=remount-ro", true), ("rw,emergency_ro", true)] {
        world.facts_mut("node1").mounts.mounted = vec![mounted(options)];
        assert_eq!(local_state_of(&world, "node1").read_only == ["/"], expected, "{options}");
    }
    world.facts_mut("node1").system.free.insert("/run".into(), 4096);
    assert_eq!(local_state_of(&world, "node1").free_bytes["/run"], 4096);
}

#[test]
fn settings_are_compared_with_inventory_without_exposing_secrets() {
    let mut world = StepFixture::new();
    world.set_file("node1", "/etc/drbd.d/mfs.res", "net {\n  shared-secret \"drbd-secret\";\n}\n", 0o600);
    world.set_file("node2", "/etc/drbd.d/mfs.res", "net {\n  shared-secret \"other-secret\";\n}\n", 0o644);
    world.set_file(
        "node1",
        moosefs_layout::MASTER_CFG,
        "# CHANGELOG_SAVE_MODE = 2\nCHANGELOG_SAVE_MODE = 1\nCHANGELOG_SAVE_MODE = 2\n",
        0o640,
    );
    world.set_file("node3", moosefs_layout::CHUNKSERVER_CFG, "MASTER_HOST = node1\nAUTH_CODE = wrong-code\n", 0o640);
    world.set_file("node4", moosefs_layout::CHUNKSERVER_CFG, "MASTER_HOST = mfsmaster\nAUTH_CODE = auth-code\n", 0o640);
    world.set_file("node4", moosefs_layout::HDD_CFG, "# only a comment\n\n", 0o640);
    let (one, two, three, four) = (
        local_state_of(&world, "node1"),
        local_state_of(&world, "node2"),
        local_state_of(&world, "node3"),
        local_state_of(&world, "node4"),
    );
    assert_eq!((one.drbd_secret_matches, two.drbd_secret_matches), (Some(true), Some(false)));
    assert_eq!((one.changelog_mode.as_deref(), one.exports_missing), (Some("2"), true));
    assert_eq!(two.readable_secrets, ["/etc/drbd.d/mfs.res"]);
    assert_eq!((three.auth_matches, four.auth_matches), (Some(false), Some(true)));
    assert_eq!(three.wrong_master_hosts[moosefs_layout::CHUNKSERVER_CFG], "node1");
    assert_eq!((four.directory_count, four.unmounted_disks), (Some(0), vec!["/mnt/mfs1".to_owned()]));
    for name in ["node1", "node2", "node3"] {
        let view = NodeView::from_facts(&world.cluster, world.cluster.node(name).unwrap(), world.state[name].as_ref().unwrap(), 0.0, 0.0);
        let text = serde_json::to_string(&view).unwrap();
        assert!(!text.contains("-secret\"") && !text.contains("wrong-code"), "{text}");
    }
}

/// While failover is paused, the active master keeps serving without keepalived until the pause ends.
#[test]
fn a_keepalived_that_does_not_run_is_among_the_stopped_units() {
    let mut world = StepFixture::new();
    world.set_unit("node2", ha_layout::KEEPALIVED_UNIT, "inactive", "disabled");
    assert!(local_state_of(&world, "node2").stopped_units.is_empty(), "`provision` has only installed it");
    for unit in [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT] {
        world.set_unit("node1", unit, "active", "enabled");
    }
    assert!(local_state_of(&world, "node1").stopped_units.is_empty());
    world.set_unit("node1", ha_layout::KEEPALIVED_UNIT, "inactive", "enabled");
    assert_eq!(local_state_of(&world, "node1").stopped_units, [ha_layout::KEEPALIVED_UNIT]);
    // Somebody started it by hand, which has a finding of its own.
    world.add_process("node1", "keepalived");
    assert!(local_state_of(&world, "node1").stopped_units.is_empty());
}

#[test]
fn passwords_in_fstab_are_found_on_lines_of_moosefs_only() {
    let text = "/dev/sda1 / ext4 defaults 0 0\nmfsmount /mnt/a fuse rw,mfsmaster=m,mfspassword=x 0 0\n# mfsmount /b fuse mfspassword=x 0 0\n\
                m:/sub /mnt/c moosefs mfsmd5pass=00ff,_netdev 0 0\n//nas/x /mnt/d cifs password=y 0 0\nmfsmount /mnt/e fuse mfsmaster=m 0 0\n";
    assert_eq!(find_fstab_password_lines(text), [2, 4]);
}

#[test]
fn moosefs_packages_and_mismatched_scripts_are_listed() {
    let mut world = StepFixture::new();
    world.install_package("node3", "moosefs-chunkserver", "3.0.117-1");
    world.install_package("node3", "lvm2", "2.03");
    world.set_file("node3", ha_layout::WITNESS_SCRIPT, "#!/bin/sh\n# of old\n", 0o755);
    world.set_file("node1", ha_layout::HA_SCRIPT, HA_WRAPPER_SCRIPT, 0o755);
    assert_eq!(local_state_of(&world, "node1").old_scripts, [ha_layout::HA_PROGRAM]);
    world.facts_mut("node1").node_program.version = Some(node_program::VERSION.to_owned());
    let local = local_state_of(&world, "node3");
    assert_eq!(local.installed.keys().collect::<Vec<_>>(), ["moosefs-chunkserver"]);
    assert_eq!((local.old_scripts, local_state_of(&world, "node1").old_scripts), (vec![ha_layout::WITNESS_SCRIPT.to_owned()], Vec::new()));
    // A script that was edited by hand does not count as newer.
    for (text, newer) in
        [(format!("{HA_WRAPPER_SCRIPT}# mine\n"), false), ("#!/bin/sh\n# Generation of these scripts: 999\n# mine\n".to_owned(), true)]
    {
        world.set_file("node1", ha_layout::HA_SCRIPT, &text, 0o755);
        let local = local_state_of(&world, "node1");
        assert_eq!((local.old_scripts.len(), local.newer_scripts.len()), (usize::from(!newer), usize::from(newer)), "{text}");
    }
}

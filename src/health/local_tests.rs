use super::*;
use crate::fact::moosefs::MetaFile;
use crate::health::NodeView;
use crate::step::testing::World;

fn of(world: &World, name: &str) -> Local {
    let node = world.cluster.node(name).unwrap();
    Local::of(&world.cluster, node, world.state[name].as_ref().unwrap())
}

#[test]
fn a_bare_node_has_nothing_wrong_of_its_own() {
    let world = World::new();
    for name in ["node1", "node3", "node6"] {
        let Local { free, .. } = of(&world, name);
        assert_eq!(of(&world, name), Local { free, ..Local::default() }, "{name}");
    }
}

#[test]
fn stale_metadata_counts_while_the_volume_is_not_mounted() {
    let mut world = World::new();
    let facts = world.facts("node2");
    for name in ["metadata.mfs", "changelog.0.mfs", "metadata.mfs.empty", "stats.mfs"] {
        facts.moosefs.data.files.insert(name.into(), MetaFile::default());
    }
    facts.moosefs.under_mount_point.push("mfs".into());
    facts.mounts.listed.insert("/data/drbd".into(), vec!["mfs".into(), ".hidden".into()]);
    let local = of(&world, "node2");
    assert_eq!(local.stale_metadata, ["changelog.0.mfs", "metadata.mfs"]);
    assert_eq!(local.under_mount_point, [".hidden", "mfs"]);
    assert!(local.template);
    world.mounted("node2", "/dev/drbd0", "/data/drbd", "xfs");
    let local = of(&world, "node2");
    assert!(local.stale_metadata.is_empty() && local.under_mount_point.is_empty() && local.template);
}

#[test]
fn a_root_that_takes_no_writes_and_the_room_of_run_are_seen() {
    let mut world = World::new();
    let mounted = |options: &str| {
        let options = options.split(',').map(str::to_owned).collect();
        Mounted { source: "/dev/sda1".into(), target: "/".into(), fs: "ext4".into(), options }
    };
    for (options, expected) in [("rw,errors=remount-ro", false), ("ro,errors=remount-ro", true), ("rw,emergency_ro", true)] {
        world.facts("node1").mounts.mounted = vec![mounted(options)];
        assert_eq!(of(&world, "node1").read_only == ["/"], expected, "{options}");
    }
    world.facts("node1").system.free.insert("/run".into(), 4096);
    assert_eq!(of(&world, "node1").free["/run"], 4096);
}

#[test]
fn settings_are_held_against_the_inventory_and_no_secret_is_shown() {
    let mut world = World::new();
    world.file("node1", "/etc/drbd.d/mfs.res", "net {\n  shared-secret \"drbd-secret\";\n}\n", 0o600);
    world.file("node2", "/etc/drbd.d/mfs.res", "net {\n  shared-secret \"other-secret\";\n}\n", 0o644);
    world.file("node1", mfs::MASTER_CFG, "# CHANGELOG_SAVE_MODE = 2\nCHANGELOG_SAVE_MODE = 1\nCHANGELOG_SAVE_MODE = 2\n", 0o640);
    world.file("node3", mfs::CHUNKSERVER_CFG, "MASTER_HOST = node1\nAUTH_CODE = wrong-code\n", 0o640);
    world.file("node4", mfs::CHUNKSERVER_CFG, "MASTER_HOST = mfsmaster\nAUTH_CODE = auth-code\n", 0o640);
    world.file("node4", mfs::HDD_CFG, "# only a comment\n\n", 0o640);
    let (one, two, three, four) = (of(&world, "node1"), of(&world, "node2"), of(&world, "node3"), of(&world, "node4"));
    assert_eq!((one.drbd_secret_matches, two.drbd_secret_matches), (Some(true), Some(false)));
    assert_eq!((one.changelog_mode.as_deref(), one.exports_missing), (Some("2"), true));
    assert_eq!(two.readable_secrets, ["/etc/drbd.d/mfs.res"]);
    assert_eq!((three.auth_matches, four.auth_matches), (Some(false), Some(true)));
    assert_eq!(three.master_hosts[mfs::CHUNKSERVER_CFG], "node1");
    assert_eq!((four.directories, four.unmounted_disks), (Some(0), vec!["/mnt/mfs1".to_owned()]));
    for name in ["node1", "node2", "node3"] {
        let view = NodeView::from_facts(&world.cluster, world.cluster.node(name).unwrap(), world.state[name].as_ref().unwrap(), 0.0, 0.0);
        let text = serde_json::to_string(&view).unwrap();
        assert!(!text.contains("-secret\"") && !text.contains("wrong-code"), "{text}");
    }
}

/// While the takeover is paused the active master serves on without it, until the pause ends.
#[test]
fn a_keepalived_that_does_not_run_is_among_the_stopped_units() {
    let mut world = World::new();
    world.unit("node2", ha::KEEPALIVED_UNIT, "inactive", "disabled");
    assert!(of(&world, "node2").stopped_units.is_empty(), "`provision` has only installed it");
    for unit in [ha::HA_AGENT_UNIT, ha::HA_UNIT, ha::KEEPALIVED_UNIT] {
        world.unit("node1", unit, "active", "enabled");
    }
    assert!(of(&world, "node1").stopped_units.is_empty());
    world.unit("node1", ha::KEEPALIVED_UNIT, "inactive", "enabled");
    assert_eq!(of(&world, "node1").stopped_units, [ha::KEEPALIVED_UNIT]);
    // Somebody started it by hand, which has a finding of its own.
    world.runs("node1", "keepalived");
    assert!(of(&world, "node1").stopped_units.is_empty());
}

#[test]
fn passwords_in_fstab_are_found_on_lines_of_moosefs_only() {
    let text = "/dev/sda1 / ext4 defaults 0 0\nmfsmount /mnt/a fuse rw,mfsmaster=m,mfspassword=x 0 0\n# mfsmount /b fuse mfspassword=x 0 0\n\
                m:/sub /mnt/c moosefs mfsmd5pass=00ff,_netdev 0 0\n//nas/x /mnt/d cifs password=y 0 0\nmfsmount /mnt/e fuse mfsmaster=m 0 0\n";
    assert_eq!(fstab_passwords(text), [2, 4]);
}

#[test]
fn packages_and_scripts() {
    let mut world = World::new();
    world.installed("node3", "moosefs-chunkserver", "3.0.117-1");
    world.installed("node3", "lvm2", "2.03");
    world.file("node3", ha::WITNESS_SCRIPT, "#!/bin/sh\n# of old\n", 0o755);
    world.file("node1", ha::HA_SCRIPT, SCRIPT, 0o755);
    assert_eq!(of(&world, "node1").old_scripts, [ha::HA_PROGRAM]);
    world.facts("node1").program.version = Some(program::VERSION.to_owned());
    let local = of(&world, "node3");
    assert_eq!(local.installed.keys().collect::<Vec<_>>(), ["moosefs-chunkserver"]);
    assert_eq!((local.old_scripts, of(&world, "node1").old_scripts), (vec![ha::WITNESS_SCRIPT.to_owned()], Vec::new()));
    // Changed by hand it is no newer one.
    for (text, newer) in
        [(format!("{SCRIPT}# mine\n"), false), ("#!/bin/sh\n# Generation of these scripts: 999\n# mine\n".to_owned(), true)]
    {
        world.file("node1", ha::HA_SCRIPT, &text, 0o755);
        let local = of(&world, "node1");
        assert_eq!((local.old_scripts.len(), local.newer_scripts.len()), (usize::from(!newer), usize::from(newer)), "{text}");
    }
}

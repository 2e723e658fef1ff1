use super::*;
use crate::fact::block::{Device, Lv, Pv, Vg};
use crate::inventory::layout::takeover::{HA_UNIT, KEEPALIVED_UNIT};
use crate::step::moosefs::daemon::script;
use crate::step::testing::{World, actions, brief, run_with, show, step, titles};

#[test]
fn the_mount_point_is_made_on_both() {
    let mut world = World::new();
    for node in ["node1", "node2"] {
        assert_eq!(
            show(&world.plan(node, mount_point)),
            "- make directory /data/drbd\n    run (120 s): install -d -m 0755 -o root -g root /data/drbd\n"
        );
        world.dir(node, "/data/drbd", 0o755);
        assert!(matches!(world.plan(node, mount_point), Outcome::Unchanged(_)));
    }
    world.dir("node1", "/data/drbd", 0o777);
    assert!(matches!(world.plan("node1", mount_point), Outcome::Do(_)));
}

#[test]
fn a_mount_point_that_nfs_exports_is_refused_while_nothing_serves() {
    let mut world = World::new();
    world.facts("node2").mounts.exported.insert("/data/drbd".into(), "/etc/exports".into());
    let told = show(&world.plan("node2", mount_point));
    assert!(told.starts_with("refused: /etc/exports on node2 exports /data/drbd by NFS"), "{told}");
    world.file("node2", HA_CONF, "", 0o600);
    assert!(matches!(world.plan("node2", mount_point), Outcome::Do(_)));
}

#[test]
fn a_new_volume_is_not_mounted_over_chunks_or_under_a_client() {
    let planned = |volume: &str| {
        let mut world = World::new();
        let nodes = &mut world.cluster.nodes;
        (nodes[0].disks, nodes[0].mounts) = (nodes[2].disks.clone(), nodes[5].mounts.clone());
        nodes[0].disks[0].path = "/srv/chunks/a".into();
        nodes[0].mounts[0].path = "/srv/mfs".into();
        world.cluster.mount_point = volume.into();
        show(&world.plan("node1", mount_point))
    };
    for (volume, other) in [("/srv/chunks", "/srv/chunks/a"), ("/srv/mfs", "/srv/mfs"), ("/srv/mfs/drbd", "/srv/mfs")] {
        let told = planned(volume);
        assert!(told.contains(&format!("{other} of node1 collides with the metadata volume at {volume}")), "{told}");
    }
    // A disk for chunks may hold the directory where the volume is mounted.
    for volume in ["/srv/chunks/a/drbd", "/srv/mfs2"] {
        assert!(!planned(volume).contains("collides"));
    }
}

#[test]
fn what_lies_in_an_unmounted_mount_point_is_refused() {
    let mut world = World::new();
    world.dir("node2", "/data/drbd", 0o755);
    world.facts("node2").mounts.listed.insert("/data/drbd".into(), vec!["mfs".into()]);
    insta::assert_snapshot!(show(&world.plan("node2", mount_point)));
    world.mounted("node2", "/dev/drbd0", "/data/drbd", "xfs");
    assert!(matches!(world.plan("node2", mount_point), Outcome::Unchanged(_)));
    world.mounted("node2", "/dev/sdz1", "/data/drbd", "xfs");
    assert!(show(&world.plan("node2", mount_point)).contains("/dev/sdz1 is mounted at /data/drbd"));
    world.file("node1", "/data/drbd", "", 0o644);
    assert!(show(&world.plan("node1", mount_point)).contains("is not a directory"));
}

/// Whoever unmounts it, or points the masters elsewhere, ends the service.
#[test]
fn another_device_in_the_inventory_is_no_reason_to_unmount_the_metadata() {
    let mut world = World::new();
    world.mounted("node1", "/dev/drbd0", "/data/drbd", "xfs");
    world.cluster.drbd.device = "/dev/drbd1".into();
    world.file("node1", HA_CONF, "DEVICE=/dev/drbd0\n", 0o600);
    let told = show(&world.plan("node1", mount_point));
    assert!(told.contains("fix: set drbd.device to /dev/drbd0 in the inventory") && !told.contains("unmount"), "{told}");
}

#[test]
fn the_file_system_is_made_and_mounted_on_the_active_only() {
    let mut world = World::new();
    insta::assert_snapshot!(brief(&world.plan("node1", filesystem)));
    assert!(matches!(world.plan("node2", filesystem), Outcome::Unchanged(_)));
    world.holds("node1", "/dev/drbd0", &[("TYPE", "xfs")]);
    let outcome = show(&world.plan("node1", filesystem));
    assert!(
        outcome.contains("again\n    only if (the first attempt was cut off)")
            && outcome.contains("mount -t xfs -o noatime,nodev,nosuid,noexec /dev/drbd0 /data/drbd")
    );
    world.mounted("node1", "/dev/drbd0", "/data/drbd", "xfs");
    assert!(matches!(world.plan("node1", filesystem), Outcome::Unchanged(_)));
}

#[test]
fn masters_of_different_systems_get_a_file_system_that_both_mount() {
    let mut world = World::new();
    assert!(!show(&world.plan("node1", filesystem)).contains("mfsctl-mkfs"));
    world.facts("node2").system.os.version = "11".into();
    assert!(show(&world.plan("node1", filesystem)).contains("mfsctl-mkfs -q -K -s size=4096 -L mfs-metadata /dev/drbd0"));
    // What each generation of mkfs.xfs refuses.
    for (refused, made) in [
        ("none", "-c options=/usr/share/xfsprogs/mkfs/lts_4.19.conf -q /dev/x\n"),
        ("*options=*", "-m bigtime=0,inobtcount=0,reflink=0 -q /dev/x\n"),
        ("*options=* | *bigtime*", "-m reflink=0 -q /dev/x\n"),
        ("*options=* | *reflink*", "-q /dev/x\n"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let mkfs = format!("case \"$*\" in {refused}) exit 1 ;; -N*) ;; *) echo \"$*\" ;; esac");
        let out = run_with(dir.path(), &[("mkfs.xfs", &mkfs)], &script(MAKE_FOR_BOTH, &["-q", "/dev/x"]));
        assert_eq!(String::from_utf8(out.stdout).unwrap(), made, "{refused}");
    }
}

/// A superblock as mkfs.xfs leaves it when it is killed, and what must never be taken for one.
#[test]
fn only_what_a_killed_mkfs_left_is_made_again() {
    let dir = tempfile::tempdir().unwrap();
    let half_made = |magic: &[u8], label: &[u8], in_progress: u8| {
        let mut block = vec![0; 512];
        block[..magic.len()].copy_from_slice(magic);
        block[108..108 + label.len()].copy_from_slice(label);
        block[126] = in_progress;
        let device = dir.path().join("device");
        std::fs::write(&device, block).unwrap();
        std::process::Command::new("sh").args(["-c", HALF_MADE, "sh"]).arg(device).arg(METADATA_LABEL).status().unwrap().success()
    };
    assert!(half_made(b"XFSB", b"mfs-metadata", 1));
    assert!(!half_made(b"XFSB", b"mfs-metadata", 0), "a whole one");
    assert!(!half_made(b"XFSB", b"somebody's", 1) && !half_made(b"XFSB", b"", 1) && !half_made(b"", b"mfs-metadata", 1));
}

#[test]
fn a_foreign_file_system_on_the_device_is_refused() {
    let mut world = World::new();
    world.holds("node1", "/dev/drbd0", &[("TYPE", "ext4")]);
    assert!(matches!(world.plan("node1", filesystem), Outcome::Refused(_)));
}

#[test]
fn takeover_owns_the_mount_once_it_runs() {
    for unit in [KEEPALIVED_UNIT, HA_UNIT] {
        let mut world = World::new();
        world.unit("node1", unit, "active", "");
        assert!(matches!(world.plan("node1", filesystem), Outcome::Unchanged(_)));
        world.holds("node1", "/dev/drbd0", &[("TYPE", "xfs")]);
        assert!(matches!(world.plan("node1", filesystem), Outcome::Unchanged(_)));
        world.holds("node1", "/dev/drbd0", &[]);
        let outcome = show(&world.plan("node1", filesystem));
        assert!(outcome.contains("mkfs.xfs") && !outcome.contains("mount -t"));
    }
}

/// As after damage to the first sector of the metadata's file system.
#[test]
fn a_metadata_volume_with_data_but_no_signature_is_not_formatted() {
    let mut world = World::new();
    world.probe("node1", "/dev/drbd0").foreign_data = Some("data without a known signature".into());
    let plan = show(&world.plan("node1", filesystem));
    assert!(plan.starts_with("refused: /dev/drbd0 has no file system that can be recognised, but it holds data"), "{plan}");
}

fn plan_chunks(world: &World, node: &str) -> Outcome {
    Outcome::planned(chunk_disks(&world.view(node)), "all mounted")
}

fn chunks() -> World {
    let mut world = World::new();
    world.file("node3", FSTAB, "UUID=1f4c / ext4 defaults 0 1\n", 0o644);
    world
}

#[test]
fn a_bare_chunk_disk_gets_everything_once() {
    let mut world = chunks();
    let first = plan_chunks(&world, "node3");
    insta::assert_snapshot!(brief(&first));
    world.apply_writes("node3", &first);
    // As far as mkfs and fstab, then interrupted.
    let label = label("node3", "/mnt/mfs1");
    world.holds("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &label), ("UUID", "1-2")]);
    world.dir("node3", "/mnt/mfs1", 0o755);
    let second = plan_chunks(&world, "node3");
    let left = titles(&second);
    assert_eq!(left, ["make the XFS file system on /dev/ubdb again", "mount /mnt/mfs1"]);
    assert_eq!(actions(&second)[0].guards.first().unwrap().because, "the first attempt was cut off");
    world.mounted("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
    assert_eq!(plan_chunks(&world, "node3"), Outcome::Unchanged("all mounted".into()));
}

/// The empty disk may only have the name that the one with the chunks had.
#[test]
fn a_directory_does_not_get_a_second_disk_with_its_label() {
    let dir = tempfile::tempdir().unwrap();
    let guard = format!("{BOUNDED}{NO_OTHER}").replace("/dev/disk/by-label", &dir.path().display().to_string());
    let told = |blkid: &str| {
        let out = run_with(dir.path(), &[("blkid", blkid)], &script(&guard, &["/dev/ubdb", "mfs-1"]));
        assert_eq!(out.status.success(), out.stdout.is_empty());
        String::from_utf8(out.stdout).unwrap()
    };
    assert_eq!(told("echo mfs-1"), "");
    std::os::unix::fs::symlink("/dev/null", dir.path().join("mfs-1")).unwrap();
    assert!(told("echo mfs-1").starts_with("/dev/null has them: correct the device"));
    assert_eq!(told("exit 2"), "", "udev does not know yet that it was erased");
    assert!(told("kill -9 $$").contains("take it out"), "it hangs, and may have them");
}

/// As in an inventory that was lost and written anew from the machines.
#[test]
fn a_chunk_disk_stays_in_fstab_when_the_inventory_does_not_name_its_device() {
    let mut world = chunks();
    let first = plan_chunks(&world, "node3");
    world.apply_writes("node3", &first);
    world.mounted("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
    world.node("node3").disks[0].device = None;
    assert_eq!(plan_chunks(&world, "node3"), Outcome::Unchanged("all mounted".into()));
    assert!(show(&world.plan("node3", step("chunkserver-config"))).contains("After=mnt-mfs1.mount"), "nofail mounts nothing in time");
    world.facts("node3").mounts.mounted.clear();
    assert!(show(&world.plan("node3", step("chunk-disks"))).contains("/mnt/mfs1 is not mounted, though /etc/fstab names"));
    // The administrator has a line of his own now.
    let text = world.facts("node3").files.content(FSTAB).unwrap().to_owned() + "/dev/ubdb /mnt/mfs1 xfs defaults 0 0\n";
    world.file("node3", FSTAB, &text, 0o644);
    assert!(!show(&plan_chunks(&world, "node3")).contains("LABEL="));
}

#[test]
fn a_chunk_disk_that_systemd_mounted_first_is_mounted() {
    let dir = tempfile::tempdir().unwrap();
    let is_mounted = |mount: &str| {
        let programs = [("udevadm", "exit 0"), ("mountpoint", r#"[ -e "$0.yes" ]"#), ("mount", mount)];
        run_with(dir.path(), &programs, &script(MOUNT, &["/mnt/mfs1"])).status.success()
    };
    assert!(is_mounted("exit 0") && !is_mounted("exit 32"));
    assert!(is_mounted(r#": >"${0}point.yes"; exit 32"#));
}

/// Nobody asked LVM there, which may well be installed.
#[test]
fn a_chunk_disk_with_volumes_is_not_refused_for_want_of_lvm2() {
    let mut world = chunks();
    world.facts("node3").blocks.lvm = false;
    world.holds("node3", "/dev/ubdb", &[("TYPE", "LVM2_member")]);
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.contains(": an LVM physical volume\n") && !refused.contains("lvm2"), "{refused}");
}

#[test]
fn a_chunk_disk_with_data_is_refused_unless_allowed() {
    let mut world = chunks();
    world.holds("node3", "/dev/ubdb", &[("TYPE", "ext4"), ("LABEL", "photos")]);
    insta::assert_snapshot!(show(&plan_chunks(&world, "node3")));
    world.options.overwrite.insert("node3:/dev/ubdb".into());
    let outcome = show(&plan_chunks(&world, "node3"));
    assert!(outcome.contains("wipefs -a /dev/ubdb") && outcome.contains("mkfs.xfs"));
    // A disk of ours that came from another node is data, too.
    let mut world = chunks();
    let moved = label("node4", "/mnt/mfs1");
    world.holds("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &moved)]);
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.starts_with("refused: /dev/ubdb on node3 has the chunks of /mnt/mfs1 on node4"), "{refused}");
    assert!(refused.contains("`mkdir -p /mnt/mfs1 && mount /dev/ubdb /mnt/mfs1`"), "{refused}");
    world.mounted("node3", "/dev/ubdb", "/mnt/mfs2", "xfs");
    assert!(!show(&plan_chunks(&world, "node3")).contains("mkdir"), "it is not moved, but named otherwise than before");
    world.facts("node3").mounts.mounted.clear();
    world.options.overwrite.insert("node3:/dev/ubdb".into());
    assert!(show(&plan_chunks(&world, "node3")).contains("wipefs -a /dev/ubdb"));
    // Kept disks after a new installation, in another order.
    let mut world = chunks();
    let second = ChunkDisk { path: "/mnt/mfs2".into(), ..world.node("node3").disks[0].clone() };
    world.node("node3").disks.push(second);
    world.holds("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &label("node3", "/mnt/mfs2"))]);
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.contains("has the chunks of /mnt/mfs2 on node3\nfix: correct the devices in the inventory"), "{refused}");
}

#[test]
fn one_disk_is_not_formatted_by_two_chunkservers() {
    let mut world = chunks();
    for node in ["node3", "node4"] {
        world.probe(node, "/dev/ubdb").wwid = Some("naa.600a1".into());
    }
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.starts_with("refused: /dev/ubdb on node3 and /dev/ubdb on node4 are one disk"), "{refused}");
    world.holds("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &label("node3", "/mnt/mfs1"))]);
    assert!(matches!(plan_chunks(&world, "node3"), Outcome::Do(_)), "it has the chunks");
}

#[test]
fn a_disk_that_a_boot_renamed_is_not_to_be_unmounted() {
    let mut world = chunks();
    let first = plan_chunks(&world, "node3");
    world.apply_writes("node3", &first);
    world.mounted("node3", "/dev/ubdc", "/mnt/mfs1", "xfs");
    // Put back after it was pulled out, it has another name, and the old one is still mounted.
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.contains("was taken out") && refused.contains("`umount -l /mnt/mfs1;"), "{refused}");
    let renamed = Device { kname: "ubdc".into(), name: "ubdc".into(), kind: "disk".into(), ..Default::default() };
    world.facts("node3").blocks.devices.push(renamed);
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.contains("/dev/disk/by-id") && !refused.contains("unmount") && !refused.contains("taken out"), "{refused}");
    assert!(refused.contains("to replace that disk, see `mfsctl docs failing disk`"), "{refused}");
}

#[test]
fn a_disk_mounted_there_before_mfsctl_is_adopted() {
    let mut world = chunks();
    world.holds("node3", "/dev/ubdb", &[("TYPE", "ext4"), ("UUID", "77-88")]);
    world.mounted("node3", "/dev/ubdb", "/mnt/mfs1", "ext4");
    let adopted = plan_chunks(&world, "node3");
    let outcome = show(&adopted);
    assert!(outcome.contains("| UUID=77-88 /mnt/mfs1 ext4 ") && !outcome.contains("mkfs"), "{outcome}");
    world.apply_writes("node3", &adopted);
    // It has errors, and is gone for a while.
    let probe = world.facts("node3").blocks.probes.remove("/dev/ubdb").unwrap();
    assert!(!show(&plan_chunks(&world, "node3")).contains("LABEL="), "its line is kept");
    world.facts("node3").blocks.probes.insert("/dev/ubdb".into(), probe);
    // Its disk came late at a boot: it is mounted, and nothing else.
    let mounts = std::mem::take(&mut world.facts("node3").mounts.mounted);
    world.dir("node3", "/mnt/mfs1", 0o755);
    assert_eq!(titles(&plan_chunks(&world, "node3")), ["mount /mnt/mfs1"]);
    world.facts("node3").mounts.mounted = mounts;
    world.file("node3", FSTAB, "/dev/ubdb /mnt/mfs1 ext4 defaults 0 0\n", 0o644);
    assert!(matches!(plan_chunks(&world, "node3"), Outcome::Unchanged(_)));
    world.facts("node3").mounts.mounted.clear();
    let refused = show(&plan_chunks(&world, "node3"));
    assert!(refused.contains("run `mount /mnt/mfs1` there") && !refused.contains("--overwrite"), "{refused}");
}

#[test]
fn something_else_mounted_there_is_refused() {
    let mut world = chunks();
    world.mounted("node3", "/dev/sdz1", "/mnt/mfs1", "xfs");
    assert!(show(&plan_chunks(&world, "node3")).contains("/dev/sdz1 is mounted at /mnt/mfs1"));
    let mut world = chunks();
    world.dir("node3", "/mnt/mfs1", 0o755);
    world.facts("node3").mounts.listed.insert("/mnt/mfs1".into(), vec!["00".into(), "01".into()]);
    assert!(show(&plan_chunks(&world, "node3")).contains("is not mounted, but contains 00, 01"));
}

#[test]
fn a_chunk_disk_on_a_logical_volume() {
    let mut world = chunks();
    world.node("node3").disks[0].lvm = Some(("vg-chunks".into(), "c1".into()));
    world.node("node3").disks[0].fs = "ext4".into();
    let outcome = plan_chunks(&world, "node3");
    let made = [
        "create volume group vg-chunks on /dev/ubdb",
        "create logical volume vg-chunks/c1 over all free extents",
        "make the ext4 file system on /dev/vg-chunks/c1",
    ];
    assert_eq!(titles(&outcome)[..3], made);
    let plan = show(&outcome);
    assert!(plan.contains(" mkfs.ext4 -q -F -m 0 -L mfs-c49d7cf3 /dev/vg-chunks/c1\n"), "{plan}");
    assert!(plan.contains("    | LABEL=mfs-c49d7cf3 /mnt/mfs1 ext4 noatime,"), "{plan}");
    world.holds("node3", "/dev/vg-chunks/c1", &[("TYPE", "xfs")]);
    world.probe("node3", "/dev/vg-chunks/c1").path = "/dev/dm-0".into();
    let blocks = &mut world.facts("node3").blocks;
    blocks.vgs.push(Vg { name: "vg-chunks".into(), attributes: "wz--n-".into(), ..Vg::default() });
    blocks.pvs.push(Pv { path: "/dev/ubdb".into(), vg: "vg-chunks".into() });
    blocks.lvs.push(Lv { name: "c1".into(), vg: "vg-chunks".into(), size: 1, attributes: "-wi-a-----".into() });
    let (name, parent) = ("vg--chunks-c1".into(), "ubdb".into());
    blocks.devices.push(Device { name, parent, kname: "dm-0".into(), kind: "lvm".into(), ..Device::default() });
    assert!(show(&plan_chunks(&world, "node3")).contains("--overwrite node3:/dev/vg-chunks/c1"));
    world.mounted("node3", "/dev/mapper/vg--chunks-c1", "/mnt/mfs1", "ext4");
    assert!(!show(&plan_chunks(&world, "node3")).contains("mkfs"));
}

/// The second one's `vgcreate` would fail, with the first one's disk in use already.
#[test]
fn two_chunk_disks_do_not_begin_one_volume_group() {
    let mut world = chunks();
    let first = ChunkDisk { lvm: Some(("vgchunks".into(), "c1".into())), ..world.node("node3").disks[0].clone() };
    let second = ChunkDisk { path: "/mnt/mfs2".into(), device: Some("/dev/ubdc".into()), ..first.clone() };
    world.node("node3").disks = vec![first, ChunkDisk { lvm: Some(("vgchunks".into(), "c2".into())), ..second.clone() }];
    world.probe("node3", "/dev/ubdc").sectors = (3 << 30) / 512;
    let told = show(&plan_chunks(&world, "node3"));
    assert!(told.contains("/mnt/mfs1 and /mnt/mfs2 on node3 are both to be in the new volume group vgchunks"), "{told}");
    world.node("node3").disks[1].lvm = Some(("vgchunks2".into(), "c2".into()));
    assert!(show(&plan_chunks(&world, "node3")).contains("create volume group vgchunks2 on /dev/ubdc"));
    // An earlier run got as far as the first one.
    world.node("node3").disks[1] = second;
    let blocks = &mut world.facts("node3").blocks;
    blocks.vgs.push(Vg { name: "vgchunks".into(), attributes: "wz--n-".into(), ..Vg::default() });
    blocks.pvs.push(Pv { path: "/dev/ubdb".into(), vg: "vgchunks".into() });
    let told = show(&plan_chunks(&world, "node3"));
    assert!(told.contains("not on /dev/ubdc") && told.contains("choose another volume group") && !told.contains("layout"), "{told}");
}

#[test]
fn the_settling_is_left_to_the_clients_mounts_where_they_follow() {
    let mut world = chunks();
    world.node("node3").mounts = world.cluster.node("node6").unwrap().mounts.clone();
    assert!(!show(&plan_chunks(&world, "node3")).contains("daemon-reload"));
}

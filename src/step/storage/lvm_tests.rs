use super::*;
use crate::fact::block::{Device, Pv};
use crate::step::testing::{World, actions, brief, in_order, show};

const GIB: u64 = 1 << 30;

fn part(name: &str, tags: &[(&str, &str)]) -> Probe {
    let sectors = partition_bytes(3 * GIB) / 512;
    let tags = tags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    Probe { path: name.into(), tags, start: FIRST_SECTOR, sectors, ..Probe::default() }
}

fn child(name: &str, parent: &str, kind: &str) -> Device {
    Device { kname: name.into(), name: name.into(), parent: parent.into(), kind: kind.into(), ..Device::default() }
}

/// A GPT with the given partition on node1's disk.
fn partitioned(world: &mut World, node: &str, partition: Probe) {
    world.facts(node).blocks.devices.push(child("ubdb1", "ubdb", "part"));
    let disk = world.probe(node, "/dev/ubdb");
    disk.tags.insert("PTTYPE".into(), "gpt".into());
    disk.partitions.push(partition);
}

const OURS: &[(&str, &str)] = &[("PART_ENTRY_NAME", "mfsctl"), ("PART_ENTRY_TYPE", GPT_LVM)];

/// A physical volume; one of a group is all of it, and nothing lies on it.
fn member(world: &mut World, node: &str, path: &str, vg: &str, free: u64) {
    let blocks = &mut world.facts(node).blocks;
    blocks.pvs.push(Pv { path: path.into(), vg: vg.into() });
    if !vg.is_empty() {
        blocks.vgs.push(Vg { name: vg.into(), attributes: "wz--n-".into(), free, extent: EXTENT });
    }
}

fn pv(world: &mut World, node: &str, vg: &str) {
    member(world, node, "/dev/ubdb1", vg, 3_217_031_168);
    world.probe(node, "/dev/ubdb").partitions[0].tags.insert("TYPE".into(), "LVM2_member".into());
}

fn lv(world: &mut World, node: &str, size: u64) {
    world.volume(node, size, "-wi-a-----");
    world.facts(node).blocks.vgs[0].free = 0;
}

/// Everything made, up to the logical volume.
fn finished(world: &mut World, node: &str, size: u64) {
    partitioned(world, node, part("/dev/ubdb1", OURS));
    pv(world, node, "vgdrbr");
    lv(world, node, size);
}

/// The operator allows the disk of node1 to be erased.
fn given_up() -> World {
    let mut world = World::new();
    world.options.overwrite.insert("node1:/dev/ubdb".into());
    world
}

fn lvm(world: &World, node: &str) -> Outcome {
    world.plan(node, step)
}

fn refusal(world: &World, node: &str) -> String {
    let outcome = lvm(world, node);
    assert!(matches!(outcome, Outcome::Refused(_)), "{}", show(&outcome));
    show(&outcome)
}

#[test]
fn a_bare_disk_gets_everything() {
    let world = World::new();
    insta::assert_snapshot!(brief(&lvm(&world, "node1")));
    assert!(matches!(lvm(&world, "node3"), Outcome::Unchanged(_)));
}

/// 3 GiB are 3070 MiB after the first one, in either unit.
#[test]
fn partitions_are_measured_in_the_disks_own_sectors() {
    for (sector, start, size) in [(0, 2048, 6_287_360), (512, 2048, 6_287_360), (4096, 256, 785_920)] {
        let mut world = World::new();
        world.probe("node1", "/dev/ubdb").sector = sector;
        let outcome = lvm(&world, "node1");
        let table = String::from_utf8_lossy(&actions(&outcome)[0].command().unwrap().stdin);
        assert!(table.contains(&format!("start={start}, size={size},")), "{table}");
        world.centos("7");
        let plan = show(&lvm(&world, "node1"));
        let parted = format!("parted -s /dev/ubdb mklabel gpt mkpart mfsctl {start}s {}s set 1 lvm on\n", start + size - 1);
        assert!(plan.contains(&parted) && !plan.contains("sfdisk"), "{plan}");
    }
}

#[test]
fn what_is_done_is_left_alone() {
    let mut world = World::new();
    finished(&mut world, "node1", 767 * EXTENT);
    insta::assert_snapshot!(show(&lvm(&world, "node1")), @"unchanged: /dev/vgdrbr/mfs exists (3.0 GiB)");
}

#[test]
fn half_made_disks_are_continued() {
    let titles = |world: &World| actions(&lvm(world, "node1")).iter().map(|a| a.title.clone()).collect::<Vec<_>>();
    let mut world = World::new();
    partitioned(&mut world, "node1", part("/dev/ubdb1", &OURS[..1]));
    let create = ["create volume group vgdrbr on /dev/ubdb1", "create logical volume vgdrbr/mfs over all free extents"];
    assert_eq!(titles(&world), ["set the type of /dev/ubdb1 to Linux LVM", create[0], create[1]]);
    world.probe("node1", "/dev/ubdb").partitions[0] = part("/dev/ubdb1", OURS);
    assert_eq!(titles(&world), create);
    pv(&mut world, "node1", "");
    assert_eq!(titles(&world), ["create volume group vgdrbr on /dev/ubdb1, a physical volume already", create[1]]);
    world.facts("node1").blocks.pvs.clear();
    pv(&mut world, "node1", "vgdrbr");
    assert_eq!(titles(&world), [create[1]]);
    lv(&mut world, "node1", 767 * EXTENT);
    world.facts("node1").blocks.lvs[0].attributes = "-wi-------".into();
    assert_eq!(titles(&world), ["activate vgdrbr/mfs"]);
}

#[test]
fn a_hand_made_volume_on_that_disk_is_ours() {
    let mut world = World::new();
    partitioned(&mut world, "node1", part("/dev/ubdb1", &[("PART_ENTRY_NAME", "primary"), ("PART_ENTRY_TYPE", GPT_LVM)]));
    pv(&mut world, "node1", "vgdrbr");
    lv(&mut world, "node1", 767 * EXTENT);
    assert!(matches!(lvm(&world, "node1"), Outcome::Unchanged(_)));
}

#[test]
fn a_missing_disk_names_those_that_exist() {
    let mut world = World::new();
    world.facts("node1").blocks.probes.clear();
    let told = "refused: there is no block device /dev/ubdb on node1; its disks: /dev/ubda, /dev/ubdb\n\
                fix: correct masters.disk of node1 in the inventory, or attach the disk\n";
    assert_eq!(refusal(&world, "node1"), told);
}

#[test]
fn whatever_a_disk_holds_is_named_and_kept() {
    let holding = |tags: &[(&str, &str)]| {
        let mut world = World::new();
        world.holds("node1", "/dev/ubdb", tags);
        refusal(&world, "node1")
    };
    assert!(holding(&[("TYPE", "xfs"), ("LABEL", "photos")]).contains(": a file system (xfs, label photos)\n"));
    assert!(holding(&[("TYPE", "drbd")]).contains("DRBD metadata"));
    assert!(holding(&[("TYPE", "linux_raid_member")]).contains("a member of a software RAID"));
    assert!(holding(&[("TYPE", "swap")]).contains("swap space"));
    assert!(holding(&[("PTTYPE", "gpt")]).contains("a gpt partition table with 0 partitions"));
    for (tags, told) in [
        (&[("TYPE", "ext4")][..], "a file system (ext4)"),
        // Of type LVM, but somebody else made it.
        (&OURS[1..], "nothing recognised"),
        (&[("PART_ENTRY_NAME", "database"), OURS[1]][..], "nothing recognised"),
        // Ours by name, but something was put into it.
        (&[OURS[0], OURS[1], ("TYPE", "ext4")][..], "a file system (ext4)"),
    ] {
        let mut world = World::new();
        partitioned(&mut world, "node1", part("/dev/ubdb1", tags));
        assert!(refusal(&world, "node1").contains(&format!(": a gpt partition table with 1 partition; /dev/ubdb1: {told}\n")));
    }
    // LVM of another group, and LVM that cannot be asked.
    let mut world = World::new();
    partitioned(&mut world, "node1", part("/dev/ubdb1", OURS));
    pv(&mut world, "node1", "vgroot");
    assert!(refusal(&world, "node1").contains("/dev/ubdb1: an LVM physical volume of volume group vgroot\n"));
    world.facts("node1").blocks.lvm = false;
    world.facts("node1").blocks.pvs.clear();
    world.facts("node1").blocks.vgs.clear();
    assert!(refusal(&world, "node1").contains("lvm2 is not installed"));
    // Remains that only wipefs sees.
    let mut world = World::new();
    world.probe("node1", "/dev/ubdb").signatures.push("gpt".into());
    assert!(refusal(&world, "node1").contains("signatures of gpt"));
}

/// After a new installation the cluster's own volumes look like this.
#[test]
fn volumes_that_lvm_does_not_look_for_are_not_only_to_be_erased() {
    let mut world = World::new();
    partitioned(&mut world, "node1", part("/dev/ubdb1", &[OURS[0], OURS[1], ("TYPE", "LVM2_member")]));
    for (id, version, advised) in [("debian", "12", false), ("rhel", "8.10", false), ("rhel", "9.6", true)] {
        let os = &mut world.facts("node1").system.os;
        os.id = id.into();
        os.version = version.into();
        let refused = refusal(&world, "node1");
        assert!(refused.contains("unknown to LVM"), "{refused}");
        assert_eq!(refused.contains("run `vgimportdevices -a && vgchange -aay` there"), advised, "{id} {version}: {refused}");
    }
    world.facts("node1").blocks.lvm = false;
    assert!(refusal(&world, "node1").contains("to keep its volumes, install lvm2 there and run `vgchange -aay`"));
    world.facts("node1").blocks.lvm = true;
    pv(&mut world, "node1", "vgroot");
    assert!(!refusal(&world, "node1").contains("vgimportdevices"), "LVM knows it");
}

#[test]
fn a_disk_in_use_is_refused_whatever_the_operator_says() {
    let mut world = given_up();
    world.facts("node1").blocks.devices.iter_mut().find(|d| d.kname == "ubdb").unwrap().mountpoint = "/srv".into();
    assert!(refusal(&world, "node1").contains("/dev/ubdb is mounted at /srv"));
    let mut world = given_up();
    world.facts("node1").blocks.devices.iter_mut().find(|d| d.kname == "ubdb").unwrap().read_only = true;
    assert!(refusal(&world, "node1").contains("/dev/ubdb is read-only"));
    let mut world = given_up();
    partitioned(&mut world, "node1", part("/dev/ubdb1", &[("TYPE", "LVM2_member")]));
    world.facts("node1").blocks.devices.push(child("vgroot-data", "ubdb1", "lvm"));
    let refused = refusal(&world, "node1");
    assert!(refused.contains("vgroot-data (lvm) uses it") && refused.contains("`lvchange -an /dev/mapper/vgroot-data`"), "{refused}");
    world.facts("node1").blocks.devices.push(child("drbd7", "vgroot-data", "disk"));
    assert!(!refusal(&world, "node1").contains("lvchange"), "somebody replicates it");
    let mut world = given_up();
    world.facts("node1").blocks.devices.push(child("md127", "ubdb", "raid1"));
    let refused = refusal(&world, "node1");
    assert!(refused.contains("md127 (raid1) uses it") && refused.contains("`mdadm --stop /dev/md127`"), "{refused}");
    world.facts("node1").blocks.devices.last_mut().unwrap().mountpoint = "/srv".into();
    assert!(!refusal(&world, "node1").contains("mdadm"));
}

/// A storage system shows its disks to all hosts of a group, by the same names.
#[test]
fn one_disk_is_not_given_to_two_nodes() {
    let mut world = World::new();
    world.probe("node1", "/dev/ubdb").wwid = Some("naa.600a1".into());
    world.probe("node2", "/dev/ubdb").wwid = Some("naa.600a2".into());
    assert!(matches!(lvm(&world, "node1"), Outcome::Do(_)));
    world.probe("node2", "/dev/ubdb").wwid = Some("naa.600a1".into());
    assert!(refusal(&world, "node1").contains("/dev/ubdb on node1 and /dev/ubdb on node2 are one disk"));
    // The second one sees what the first one made there.
    finished(&mut world, "node2", 767 * EXTENT);
    refusal(&world, "node2");
    // A master that is one already goes on.
    let resource = drbd_resource(&world.cluster);
    world.file("node2", &resource, "", 0o600);
    assert!(matches!(lvm(&world, "node2"), Outcome::Unchanged(_)));
}

/// Those that virtual machines share have no WWID, or one that copies have too.
#[test]
fn a_shared_disk_is_known_by_what_the_other_node_made_on_it() {
    let mut world = World::new();
    finished(&mut world, "node1", 767 * EXTENT);
    // The second one's kernel has not read the partition table again.
    for node in ["node1", "node2"] {
        world.holds(node, "/dev/ubdb", &[("PTTYPE", "gpt"), ("PTUUID", "5d3f")]);
    }
    let refused = refusal(&world, "node2");
    assert!(refused.contains("/dev/ubdb on node2 and /dev/ubdb on node1 are one disk, or one is a copy"), "{refused}");
    assert!(!refused.contains("ERASE"), "that would be the other one's data: {refused}");
    world.options.overwrite.insert("node2:/dev/ubdb".into());
    assert!(matches!(lvm(&world, "node2"), Outcome::Do(_)), "it is a copy");
}

#[test]
fn a_disk_with_read_errors_is_refused_whatever_the_operator_says() {
    let mut world = given_up();
    world.probe("node1", "/dev/ubdb").unreadable = Some("read errors".into());
    assert!(refusal(&world, "node1").contains("/dev/ubdb on node1 cannot be read: read errors\n"));
}

#[test]
fn the_operators_word_for_this_very_disk_allows_its_end() {
    let mut world = World::new();
    partitioned(&mut world, "node1", part("/dev/ubdb1", &[("TYPE", "ext4")]));
    for other in ["node2:/dev/ubdb", "node1:/dev/ubdc", "/dev/ubdb"] {
        world.options.overwrite.insert(other.into());
        refusal(&world, "node1");
    }
    world.options.overwrite.insert("node1:/dev/ubdb".into());
    insta::assert_snapshot!(brief(&lvm(&world, "node1")));
}

#[test]
fn a_group_of_several_disks_is_not_torn_apart() {
    let mut world = World::new();
    partitioned(&mut world, "node1", part("/dev/ubdb1", OURS));
    pv(&mut world, "node1", "vgroot");
    world.facts("node1").blocks.pvs.push(Pv { path: "/dev/ubdc".into(), vg: "vgroot".into() });
    world.options.overwrite.insert("node1:/dev/ubdb".into());
    assert!(refusal(&world, "node1").contains("one of several disks of volume group vgroot"));
}

#[test]
fn a_group_elsewhere_or_incomplete_is_refused() {
    let mut world = World::new();
    finished(&mut world, "node1", 767 * EXTENT);
    world.facts("node1").blocks.pvs[0].path = "/dev/ubdc1".into();
    let refused = refusal(&world, "node1");
    assert!(refused.contains("volume group vgdrbr exists on /dev/ubdc1, not on /dev/ubdb"), "{refused}");
    assert!(!refused.contains("another vg"), "the metadata are in this one: {refused}");
    world.node("node1").storage.as_mut().unwrap().layout = Layout::ExistingVg;
    assert!(matches!(lvm(&world, "node1"), Outcome::Unchanged(_)));
    world.facts("node1").blocks.vgs[0].attributes = "wz-pn-".into();
    let refused = refusal(&world, "node1");
    assert!(refused.contains("lacks one of its disks") && refused.contains("`mfsctl docs replace master disk`"), "{refused}");
    world.facts("node1").blocks.vgs.clear();
    assert!(refusal(&world, "node1").contains("there is no volume group vgdrbr"));
}

#[test]
fn the_other_layouts() {
    let mut world = World::new();
    for node in ["node1", "node2"] {
        world.node(node).storage.as_mut().unwrap().layout = Layout::WholeDisk;
    }
    let plan = show(&lvm(&world, "node1"));
    assert!(plan.contains("vgcreate -s 4m --dataalignment 1m vgdrbr /dev/ubdb\n") && !plan.contains("sfdisk"), "{plan}");
    world.facts("node1").blocks.devices.iter_mut().find(|d| d.kname == "ubdb").unwrap().kind = "part".into();
    world.node("node1").storage.as_mut().unwrap().layout = Layout::Partition;
    assert!(refusal(&world, "node1").contains("/dev/ubdb is a partition, not a disk"));
}

#[test]
fn disks_of_different_size_are_refused_with_both_figures() {
    let mut world = World::new();
    world.probe("node2", "/dev/ubdb").sectors = 2 * GIB / 512;
    insta::assert_snapshot!("sizes_differ", refusal(&world, "node1"));
    assert!(refusal(&world, "node2").starts_with("refused: the volumes of both masters must be the same size: node2 would get 2.0 GiB"));
    // An explicit size settles it, on both.
    for node in ["node1", "node2"] {
        world.node(node).storage.as_mut().unwrap().size = Some(1_000_000_000);
    }
    for node in ["node1", "node2"] {
        let outcome = lvm(&world, node);
        assert!(actions(&outcome).last().unwrap().title.ends_with("of 956.0 MiB"), "{}", show(&outcome));
    }
    world.node("node1").storage.as_mut().unwrap().size = Some(10 * GIB);
    assert!(refusal(&world, "node1").contains("has space for 3.0 GiB"));
}

#[test]
fn a_new_disk_beside_an_old_volume_takes_its_size() {
    let mut world = World::new();
    finished(&mut world, "node1", 512 << 20);
    let outcome = lvm(&world, "node2");
    assert_eq!(actions(&outcome).last().unwrap().title, "create logical volume vgdrbr/mfs of 512.0 MiB");
    assert!(matches!(lvm(&world, "node1"), Outcome::Unchanged(_)));
    world.probe("node2", "/dev/ubdb").sectors = (256 << 20) / 512;
    assert!(refusal(&world, "node2").contains("node2 would get 252.0 MiB"));
    // The old volume was grown onto a second disk: no smaller size helps, a group on two disks does.
    for size in [None, Some(512 << 20)] {
        world.node("node2").storage.as_mut().unwrap().size = size;
        let refused = refusal(&world, "node2");
        assert!(refused.contains("vgcreate vgdrbr /dev/ubdb DISK") && !refused.contains("masters.size"), "{refused}");
    }
    member(&mut world, "node2", "/dev/ubdb", "vgdrbr", 512 << 20);
    assert_eq!(actions(&lvm(&world, "node2")).len(), 1);
}

#[test]
fn a_new_disk_must_be_able_to_hold_the_file_system_that_there_is() {
    let mut world = World::new();
    finished(&mut world, "node1", 512 << 20);
    world.probe("node2", "/dev/ubdb").sector = 4096;
    assert!(matches!(lvm(&world, "node2"), Outcome::Do(_)));
    for (sector, fits) in [("4096", true), ("512", false)] {
        world.holds("node1", "/dev/drbd0", &[("TYPE", "xfs"), ("BLOCK_SIZE", sector)]);
        assert_eq!(matches!(lvm(&world, "node2"), Outcome::Do(_)), fits, "{sector}");
        assert!(matches!(lvm(&world, "node1"), Outcome::Unchanged(_)));
    }
    assert!(refusal(&world, "node2").contains("/dev/ubdb on node2 has sectors of 4096 bytes, the file system on node1 has 512"));
}

#[test]
fn volumes_that_exist_and_differ_are_refused() {
    let mut world = World::new();
    finished(&mut world, "node1", 767 * EXTENT);
    finished(&mut world, "node2", 512 << 20);
    assert!(refusal(&world, "node1").contains("mfsctl grow --size"));
    for (size, fix) in [(GIB, "a volume cannot be made smaller"), (4 * GIB, "`mfsctl grow` extends the volumes")] {
        world.node("node1").storage.as_mut().unwrap().size = Some(size);
        let told = refusal(&world, "node1");
        assert!(told.contains(&format!("masters.size is {}", human(size))) && told.contains(fix), "{told}");
    }
}

/// An earlier xfsprogs made file systems of that size.
#[test]
fn a_small_volume_is_made_only_beside_one_that_exists() {
    let mut world = World::new();
    for node in ["node1", "node2"] {
        world.node(node).storage.as_mut().unwrap().size = Some(256 << 20);
    }
    assert!(refusal(&world, "node1").contains("masters.size is 256.0 MiB"));
    finished(&mut world, "node1", 256 << 20);
    assert!(matches!(lvm(&world, "node1"), Outcome::Unchanged(_)));
    assert_eq!(actions(&lvm(&world, "node2")).last().unwrap().title, "create logical volume vgdrbr/mfs of 256.0 MiB");
}

#[test]
fn an_unknown_peer_does_not_stop_the_other() {
    let mut world = World::new();
    world.state.insert("node2".into(), Err("unreachable".into()));
    assert!(matches!(lvm(&world, "node1"), Outcome::Do(_)));
}

/// Multipath and encrypted disks have partitions made and named by tools of their own.
#[test]
fn a_mapped_disk_is_taken_whole() {
    let mapped = |path: &str| {
        let mut world = World::new();
        world.probe("node1", "/dev/ubdb").path = path.into();
        world.facts("node1").blocks.devices.push(Device { name: "mpatha".into(), ..child("dm-3", "ubdb", "mpath") });
        world
    };
    let mut world = mapped("/dev/dm-3");
    let plan = show(&lvm(&world, "node1"));
    assert!(plan.contains("vgcreate -s 4m --dataalignment 1m vgdrbr /dev/dm-3") && !plan.contains("sfdisk"), "{plan}");
    // LVM names it as people do.
    member(&mut world, "node1", "/dev/mapper/mpatha", "vgdrbr", 3_217_031_168);
    let outcome = lvm(&world, "node1");
    assert_eq!(actions(&outcome).len(), 1, "{}", show(&outcome));
    // Its old partitions hold it.
    let mut world = mapped("/dev/dm-3");
    world.holds("node1", "/dev/ubdb", &[("PTTYPE", "dos")]);
    world.facts("node1").blocks.devices.push(Device { name: "mpatha-part1".into(), ..child("dm-4", "dm-3", "part") });
    assert!(refusal(&world, "node1").contains("a dos partition table with 1 partition\n"));
    world.options.overwrite.insert("node1:/dev/ubdb".into());
    in_order(&show(&lvm(&world, "node1")).lines().collect::<Vec<_>>(), &["dmsetup remove --retry mpatha-part1", "wipefs -a /dev/dm-3"]);
    // One of its paths is not the disk.
    assert!(refusal(&mapped("/dev/ubdb"), "node1").contains("use /dev/mapper/mpatha"));
}

#[test]
fn a_file_system_that_a_partition_would_bring_back_is_asked_about_first() {
    let mut world = World::new();
    world.probe("node1", "/dev/ubdb").buried = Some("ext4".into());
    assert!(refusal(&world, "node1").contains("a file system (ext4) 1 MiB after its beginning"));
    world.options.overwrite.insert("node1:/dev/ubdb".into());
    in_order(&show(&lvm(&world, "node1")).lines().collect::<Vec<_>>(), &["sfdisk", "wipefs -a /dev/ubdb1", "vgcreate"]);
}

#[test]
fn nothing_is_made_or_erased_while_lvm_cannot_list_its_volumes() {
    let mut world = given_up();
    world.facts("node1").blocks.lvm_failed = true;
    assert!(refusal(&world, "node1").contains("LVM on node1 failed to list its volumes"));
}

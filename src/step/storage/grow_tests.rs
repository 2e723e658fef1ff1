use super::*;
use crate::fact::block::{GPT_LVM, Vg};
use crate::fact::growth::{Below, Partition, Tool};
use crate::step::testing::{World, actions, brief, show, titles};

const MIB: u64 = 1 << 20;

/// Two masters with volumes of these MiB, and as much free room.
fn world(one: u64, two: u64, free: u64) -> World {
    let mut world = World::new();
    for (node, size) in [("node1", one), ("node2", two)] {
        world.facts(node).blocks.vgs.push(Vg { name: "vgdrbr".into(), attributes: "wz--n-".into(), free: free * MIB, extent: 4 * MIB });
        world.volume(node, size * MIB, "-wi-ao----");
    }
    world
}

fn ask(world: &World, request: &GrowRequest) -> Result<u64, String> {
    ask_with(world, request, &BTreeMap::new())
}

fn ask_with(world: &World, request: &GrowRequest, layers: &BTreeMap<String, Layers>) -> Result<u64, String> {
    let views: Vec<View> = ["node1", "node2"].iter().map(|n| world.view(n)).collect();
    target(&views, request, layers).map(|bytes| bytes / MIB).map_err(|r| format!("{}; {}", r.found, r.fix))
}

fn of(mib: u64) -> GrowRequest {
    GrowRequest { size: Some(mib * MIB), ..GrowRequest::default() }
}

fn agree(world: &mut World, mib: u64, layers: &[(&str, u64, u64, Option<u64>)]) {
    let layer = |(node, volume, device, fs): &(&str, u64, u64, Option<u64>)| {
        let layers = Layers {
            volume: Some(volume * MIB),
            device: Some(device * MIB - metadata_bytes(device * MIB, 1)),
            filesystem: fs.map(|f| f * MIB - 131_072),
            ..Layers::default()
        };
        ((*node).to_owned(), layers)
    };
    let layers = layers.iter().map(layer).collect();
    world.options.growing = Some(Growing { bytes: mib * MIB, layers, ..Growing::default() });
}

#[test]
fn the_size_is_the_one_said_or_the_inventorys_or_all() {
    let mut world = world(512, 512, 256);
    assert_eq!(ask(&world, &of(641)), Ok(644), "whole extents");
    assert_eq!(ask(&world, &GrowRequest::default()), Ok(768));
    world.node("node1").storage.as_mut().unwrap().size = Some(600 * MIB);
    assert_eq!(ask(&world, &GrowRequest::default()), Ok(600));
    world.node("node1").storage.as_mut().unwrap().size = Some(512 * MIB);
    assert_eq!(ask(&world, &GrowRequest::default()), Ok(512));
}

#[test]
fn shrinking_and_want_of_room_are_refused_with_the_figures() {
    let small = world(512, 512, 256);
    assert!(ask(&small, &of(508)).unwrap_err().contains("XFS cannot shrink"));
    let short = ask(&small, &of(772)).unwrap_err();
    assert!(short.contains("node1 has space for 768.0 MiB") && short.contains("4.0 MiB more"), "{short}");
    let mut lacking = world(512, 512, 256);
    lacking.facts("node2").blocks.vgs[0].free = 0;
    assert!(ask(&lacking, &of(600)).unwrap_err().contains("node2 has space for 512.0 MiB"));
    assert_eq!(ask(&lacking, &GrowRequest::default()), Ok(512), "all there is on both");
    let mut sized = world(512, 512, 256);
    for node in ["node1", "node2"] {
        sized.node(node).storage.as_mut().unwrap().size = Some(512 * MIB);
    }
    assert_eq!(ask(&sized, &GrowRequest::default()), Ok(512), "as the inventory says");
    assert_eq!(ask(&sized, &GrowRequest { all: true, ..GrowRequest::default() }), Ok(768));
}

#[test]
fn a_volume_that_was_extended_alone_is_gone_on_with() {
    let mut world = world(640, 512, 256);
    world.facts("node1").blocks.vgs[0].free = 128 * MIB;
    assert_eq!(ask(&world, &of(640)), Ok(640));
    assert!(ask(&world, &of(600)).unwrap_err().contains("cannot be made smaller"));
    agree(&mut world, 640, &[("node1", 640, 512, Some(512)), ("node2", 512, 512, None)]);
    assert!(matches!(world.plan("node1", volume), Outcome::Unchanged(_)));
    let plan = show(&world.plan("node2", volume));
    assert!(plan.starts_with("- extend /dev/vgdrbr/mfs from 512.0 MiB to 640.0 MiB\n    only if (it is smaller): "), "{plan}");
    assert!(plan.ends_with("    run (120 s): lvextend -y -L 671088640b vgdrbr/mfs\n"), "{plan}");
    assert_eq!(actions(&world.plan("node1", replica)).len(), 2);
}

#[test]
fn each_layer_is_left_alone_once_it_is_as_large() {
    let mut world = world(640, 640, 0);
    agree(&mut world, 640, &[("node1", 640, 512, Some(512)), ("node2", 640, 512, None)]);
    insta::assert_snapshot!("device", brief(&world.plan("node1", replica)));
    agree(&mut world, 640, &[("node1", 640, 640, Some(512)), ("node2", 640, 640, None)]);
    assert!(matches!(world.plan("node1", replica), Outcome::Unchanged(_)));
    insta::assert_snapshot!("filesystem", brief(&world.plan("node1", filesystem)));
    agree(&mut world, 640, &[("node1", 640, 640, Some(640)), ("node2", 640, 640, None)]);
    for step in [volume, replica, peer, filesystem, disk, space] {
        assert!(matches!(world.plan("node1", step), Outcome::Unchanged(_)));
    }
}

/// Of DRBD 9 a device seems to use all of a volume that is a little larger.
#[test]
fn whatever_is_resized_is_synchronised() {
    let mut world = world(40960, 40960, 4);
    world.facts("node1").drbd.status.version = Some("9.2.15".into());
    agree(&mut world, 40964, &[("node1", 40960, 40960, Some(40960)), ("node2", 40960, 40960, None)]);
    assert_eq!(actions(&world.plan("node1", replica)).len(), 2);
    assert_eq!(actions(&world.plan("node1", filesystem)).len(), 2);
}

#[test]
fn a_new_disk_is_judged_as_the_first_one_was() {
    let mut world = world(512, 512, 0);
    let disks = ["node1", "node2"].map(|n| (n.to_owned(), "/dev/ubdc".to_owned()));
    let request = GrowRequest { disks: disks.into(), ..GrowRequest::default() };
    assert!(ask(&world, &request).unwrap_err().contains("no block device /dev/ubdc"));
    for node in ["node1", "node2"] {
        world.probe(node, "/dev/ubdc").sectors = (256 * MIB) / 512;
    }
    assert_eq!(ask(&world, &request), Ok(512 + 252), "two MiB for the table, one for LVM, whole extents");
    world.options.growing = Some(Growing { bytes: 764 * MIB, disks: request.disks.clone(), ..Growing::default() });
    let plan = show(&world.plan("node1", disk));
    assert!(plan.starts_with("- make one partition of type Linux LVM over all of /dev/ubdc (254.0 MiB)\n"), "{plan}");
    assert!(plan.ends_with(" mfsctl-format /dev/ubdc1 vgextend --dataalignment 1m vgdrbr /dev/ubdc1\n"), "{plan}");
    world.holds("node1", "/dev/ubdc", &[("TYPE", "ext4")]);
    let refused = show(&world.plan("node1", disk));
    assert!(refused.contains("not empty") && refused.contains("add `--overwrite node1:/dev/ubdc`"), "{refused}");
    world.options.overwrite.insert("node1:/dev/ubdc".into());
    assert!(show(&world.plan("node1", disk)).starts_with("- ERASE all signatures on /dev/ubdc"));
}

#[test]
fn a_new_disk_with_other_sectors_is_refused() {
    let mut world = world(512, 512, 0);
    world.probe("node1", "/dev/ubdb").sector = 512;
    let new = world.probe("node1", "/dev/ubdc");
    (new.sectors, new.sector) = ((256 * MIB) / 512, 4096);
    let disks = [("node1".to_owned(), "/dev/ubdc".to_owned())].into();
    world.options.growing = Some(Growing { bytes: 764 * MIB, disks, ..Growing::default() });
    let refused = show(&world.plan("node1", disk));
    assert!(refused.contains("/dev/ubdc on node1 has sectors of 4096 bytes, /dev/ubdb has 512"), "{refused}");
    world.probe("node1", "/dev/ubdb").sector = 4096;
    assert!(matches!(world.plan("node1", disk), Outcome::Do(_)));
}

/// A partition that was made on a disk of 1 GiB, which has these MiB now.
fn on_disk(mib: u64) -> Layers {
    let partition = Partition {
        disk: "/dev/ubdb".into(),
        bytes: mib * MIB,
        sector: 512,
        start: MIB,
        last: 1023 * MIB,
        count: 1,
        tool: Tool::Sfdisk,
        kind: GPT_LVM.into(),
    };
    let below = Below { path: "/dev/ubdb1".into(), extents: 1020 * MIB, first: MIB, device: 1022 * MIB, partition: Some(partition) };
    Layers { below: vec![below], ..Layers::default() }
}

/// Both masters, with their volumes over all of the group, and what they lie on.
fn enlarged(one: Layers, two: Layers) -> (World, BTreeMap<String, Layers>) {
    (world(1020, 1020, 0), [("node1".to_owned(), one), ("node2".to_owned(), two)].into())
}

#[test]
fn the_space_of_enlarged_disks_is_free_as_far_as_both_have_it() {
    let (world, layers) = enlarged(on_disk(2048), on_disk(1536));
    assert_eq!(ask_with(&world, &GrowRequest::default(), &layers), Ok(1532), "two MiB for the table, one for LVM, whole extents");
    assert_eq!(ask_with(&world, &of(1100), &layers), Ok(1100));
    let (world, layers) = enlarged(on_disk(2048), on_disk(1024));
    assert_eq!(ask_with(&world, &GrowRequest::default(), &layers), Ok(1020));
    assert!(ask_with(&world, &of(1100), &layers).unwrap_err().contains("node2 has space for 1020.0 MiB"));
}

#[test]
fn a_partition_and_its_physical_volume_take_the_space_behind_them() {
    let (mut world, layers) = enlarged(on_disk(2048), on_disk(2048));
    world.options.growing = Some(Growing { bytes: 1532 * MIB, layers, ..Growing::default() });
    let outcome = world.plan("node1", space);
    let resize = "resize physical volume /dev/ubdb1 from 1021.0 MiB to 2.0 GiB";
    let kernel = "tell the kernel the new size of /dev/ubdb1";
    assert_eq!(titles(&outcome), ["enlarge partition /dev/ubdb1 from 1022.0 MiB to 2.0 GiB", kernel, resize]);
    assert!(actions(&outcome)[0].takes_turns(), "one table at a time");
    let run = actions(&outcome)[0].command().unwrap();
    assert_eq!(run.argv.join(" "), "sfdisk --quiet --no-reread --no-tell-kernel -N 1 /dev/ubdb");
    assert_eq!(run.stdin, b"size=4190208\n", "2046 MiB");
    let below = |world: &mut World, change: fn(&mut Below)| {
        change(&mut world.options.growing.as_mut().unwrap().layers.get_mut("node1").unwrap().below[0]);
    };
    below(&mut world, |below| below.partition.as_mut().unwrap().tool = Tool::Parted);
    let plan = show(&world.plan("node1", space));
    assert!(plan.contains("mfsctl-resize /dev/ubdb 1 4192255s") && !plan.contains("sfdisk"), "{plan}");
    // Cut after the kernel knew.
    below(&mut world, |below| below.device = 2046 * MIB);
    assert_eq!(titles(&world.plan("node1", space)), [resize]);
    // Cut after that.
    world.facts("node1").blocks.vgs[0].free = 1024 * MIB;
    assert!(matches!(world.plan("node1", space), Outcome::Unchanged(_)));
}

#[test]
fn a_whole_disk_needs_no_table() {
    let mut layers = on_disk(2048);
    layers.below[0] = Below { path: "/dev/ubdb".into(), device: 2048 * MIB, partition: None, ..layers.below[0].clone() };
    let (mut world, layers) = enlarged(layers.clone(), layers);
    assert_eq!(ask_with(&world, &GrowRequest::default(), &layers), Ok(2044));
    world.options.growing = Some(Growing { bytes: 2044 * MIB, layers, ..Growing::default() });
    let plan = show(&world.plan("node2", space));
    assert!(plan.contains("run (120 s): pvresize /dev/ubdb\n") && plan.matches("\n- ").count() == 0, "{plan}");
}

#[test]
fn partitions_that_cannot_grow_stay() {
    for (count, kind, tool, reason) in [
        (3, GPT_LVM, Tool::Sfdisk, "/dev/ubdb has 3 partitions"),
        (1, "0x83", Tool::Sfdisk, "the type of /dev/ubdb1 is not Linux LVM"),
        (1, "0x8e", Tool::Missing, "parted there is missing or too old"),
    ] {
        let mut layers = on_disk(2048);
        let partition = layers.below[0].partition.as_mut().unwrap();
        (partition.count, partition.kind, partition.tool) = (count, kind.into(), tool);
        let (world, layers) = enlarged(layers, on_disk(2048));
        assert_eq!(ask_with(&world, &GrowRequest::default(), &layers), Ok(1020));
        let refused = ask_with(&world, &of(1100), &layers).unwrap_err();
        assert!(refused.contains("1.0 GiB at the end of /dev/ubdb are not used") && refused.contains(reason), "{refused}");
    }
}

/// Clusters that were built by hand have such tables, which end after 2 TiB.
#[test]
fn a_partition_of_an_mbr_grows_as_far_as_that_counts() {
    let mut layers = on_disk(4 << 20);
    layers.below[0].partition.as_mut().unwrap().kind = "0x8e".into();
    assert_eq!(enlarge::gain(&layers, 4 * MIB), (2_097_148 - 1020) * MIB);
}

#[test]
fn sizes_of_a_real_device_are_told_apart() {
    let mut world = World::new();
    // A 512 MiB volume under DRBD 8.4.11, as captured.
    assert!((least(&world.view("node1"), 512 * MIB)..least(&world.view("node1"), 516 * MIB)).contains(&536_817_664));
    world.facts("node1").drbd.status.version = Some("9.2.15".into());
    assert!(512 * MIB - metadata_bytes(512 * MIB, 8) >= least(&world.view("node1"), 512 * MIB));
    assert!(fills(536_813_568, 536_817_664) && !fills(536_813_568, 541_044_736));
}

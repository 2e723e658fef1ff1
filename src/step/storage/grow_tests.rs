//! Tests the computation of the metadata volume's new size, and the plans of the steps that grow it.

use super::*;
use crate::fact::block::{GPT_LVM, VolumeGroup};
use crate::fact::volume_sizes::{PartitionGeometry, PartitionTool, PhysicalVolumeSize};
use crate::step::testing::{StepFixture, action_titles, planned_actions, render_outcome, render_outcome_briefly};

const MIB: u64 = 1 << 20;

/// Returns two masters with volumes of these sizes, each with `free_mib` of free space in its volume group.
fn pair_with_volumes(node1_mib: u64, node2_mib: u64, free_mib: u64) -> StepFixture {
    let mut world = StepFixture::new();
    for (node, size) in [("node1", node1_mib), ("node2", node2_mib)] {
        world.facts_mut(node).blocks.vgs.push(VolumeGroup {
            name: "vgdrbr".into(),
            attributes: "wz--n-".into(),
            free: free_mib * MIB,
            extent: 4 * MIB,
        });
        world.add_metadata_volume(node, size * MIB, "-wi-ao----");
    }
    world
}

fn target_mib(world: &StepFixture, request: &GrowRequest) -> Result<u64, String> {
    target_mib_with_sizes(world, request, &BTreeMap::new())
}

fn target_mib_with_sizes(world: &StepFixture, request: &GrowRequest, layers: &BTreeMap<String, VolumeSizes>) -> Result<u64, String> {
    let views: Vec<StepView> = ["node1", "node2"].iter().map(|n| world.view(n)).collect();
    compute_target_size(&views, request, layers).map(|bytes| bytes / MIB).map_err(|r| format!("{}; {}", r.found, r.fix))
}

fn request_for_mib(mib: u64) -> GrowRequest {
    GrowRequest { size: Some(mib * MIB), ..GrowRequest::default() }
}

/// Sets a confirmed growth to `mib`. Each entry of `layers` has a node and the sizes of its volume, DRBD device and file system in MiB.
fn set_confirmed_growth(world: &mut StepFixture, mib: u64, layers: &[(&str, u64, u64, Option<u64>)]) {
    let layer = |(node, volume, device, fs): &(&str, u64, u64, Option<u64>)| {
        let layers = VolumeSizes {
            volume: Some(volume * MIB),
            device: Some(device * MIB - drbd_metadata_bytes(device * MIB, 1)),
            filesystem: fs.map(|f| f * MIB - 131_072),
            ..VolumeSizes::default()
        };
        ((*node).to_owned(), layers)
    };
    let layers = layers.iter().map(layer).collect();
    world.options.volume_growth = Some(VolumeGrowth { target_bytes: mib * MIB, sizes: layers, ..VolumeGrowth::default() });
}

#[test]
fn target_is_the_requested_size_or_the_inventorys_or_all_space() {
    let mut world = pair_with_volumes(512, 512, 256);
    assert_eq!(target_mib(&world, &request_for_mib(641)), Ok(644), "whole extents");
    assert_eq!(target_mib(&world, &GrowRequest::default()), Ok(768));
    world.node_mut("node1").storage.as_mut().unwrap().size = Some(600 * MIB);
    assert_eq!(target_mib(&world, &GrowRequest::default()), Ok(600));
    world.node_mut("node1").storage.as_mut().unwrap().size = Some(512 * MIB);
    assert_eq!(target_mib(&world, &GrowRequest::default()), Ok(512));
}

#[test]
fn shrinking_and_lack_of_space_are_refused_with_the_figures() {
    let small = pair_with_volumes(512, 512, 256);
    assert!(target_mib(&small, &request_for_mib(508)).unwrap_err().contains("XFS cannot shrink"));
    let short = target_mib(&small, &request_for_mib(772)).unwrap_err();
    assert!(short.contains("node1 has space for 768.0 MiB") && short.contains("4.0 MiB more"), "{short}");
    let mut lacking = pair_with_volumes(512, 512, 256);
    lacking.facts_mut("node2").blocks.vgs[0].free = 0;
    assert!(target_mib(&lacking, &request_for_mib(600)).unwrap_err().contains("node2 has space for 512.0 MiB"));
    assert_eq!(target_mib(&lacking, &GrowRequest::default()), Ok(512), "all there is on both");
    let mut sized = pair_with_volumes(512, 512, 256);
    for node in ["node1", "node2"] {
        sized.node_mut(node).storage.as_mut().unwrap().size = Some(512 * MIB);
    }
    assert_eq!(target_mib(&sized, &GrowRequest::default()), Ok(512), "as the inventory says");
    assert_eq!(target_mib(&sized, &GrowRequest { use_all_space: true, ..GrowRequest::default() }), Ok(768));
}

#[test]
fn growth_resumes_after_only_one_volume_was_extended() {
    let mut world = pair_with_volumes(640, 512, 256);
    world.facts_mut("node1").blocks.vgs[0].free = 128 * MIB;
    assert_eq!(target_mib(&world, &request_for_mib(640)), Ok(640));
    assert!(target_mib(&world, &request_for_mib(600)).unwrap_err().contains("cannot be made smaller"));
    set_confirmed_growth(&mut world, 640, &[("node1", 640, 512, Some(512)), ("node2", 512, 512, None)]);
    assert!(matches!(world.plan("node1", plan_extend_volume), StepOutcome::Unchanged(_)));
    let plan = render_outcome(&world.plan("node2", plan_extend_volume));
    assert!(plan.starts_with("- extend /dev/vgdrbr/mfs from 512.0 MiB to 640.0 MiB\n    only if (it is smaller): "), "{plan}");
    assert!(plan.ends_with("    run (120 s): lvextend -y -L 671088640b vgdrbr/mfs\n"), "{plan}");
    assert_eq!(planned_actions(&world.plan("node1", plan_resize_drbd)).len(), 2);
}

#[test]
fn each_layer_is_skipped_once_it_has_the_target_size() {
    let mut world = pair_with_volumes(640, 640, 0);
    set_confirmed_growth(&mut world, 640, &[("node1", 640, 512, Some(512)), ("node2", 640, 512, None)]);
    insta::assert_snapshot!("device", render_outcome_briefly(&world.plan("node1", plan_resize_drbd)));
    set_confirmed_growth(&mut world, 640, &[("node1", 640, 640, Some(512)), ("node2", 640, 640, None)]);
    assert!(matches!(world.plan("node1", plan_resize_drbd), StepOutcome::Unchanged(_)));
    insta::assert_snapshot!("filesystem", render_outcome_briefly(&world.plan("node1", plan_grow_filesystem)));
    set_confirmed_growth(&mut world, 640, &[("node1", 640, 640, Some(640)), ("node2", 640, 640, None)]);
    for step in
        [plan_extend_volume, plan_resize_drbd, plan_wait_for_standby_device, plan_grow_filesystem, plan_add_disk, plan_use_enlarged_disks]
    {
        assert!(matches!(world.plan("node1", step), StepOutcome::Unchanged(_)));
    }
}

/// With DRBD 9, a device also appears to use all of a slightly larger volume.
#[test]
fn small_growth_on_drbd9_is_still_resized_and_synchronised() {
    let mut world = pair_with_volumes(40960, 40960, 4);
    world.facts_mut("node1").drbd.status.version = Some("9.2.15".into());
    set_confirmed_growth(&mut world, 40964, &[("node1", 40960, 40960, Some(40960)), ("node2", 40960, 40960, None)]);
    assert_eq!(planned_actions(&world.plan("node1", plan_resize_drbd)).len(), 2);
    assert_eq!(planned_actions(&world.plan("node1", plan_grow_filesystem)).len(), 2);
}

#[test]
fn added_disk_gets_the_same_checks_as_the_first() {
    let mut world = pair_with_volumes(512, 512, 0);
    let disks = ["node1", "node2"].map(|n| (n.to_owned(), "/dev/ubdc".to_owned()));
    let request = GrowRequest { disks: disks.into(), ..GrowRequest::default() };
    assert!(target_mib(&world, &request).unwrap_err().contains("no block device /dev/ubdc"));
    for node in ["node1", "node2"] {
        world.device_probe_mut(node, "/dev/ubdc").sectors = (256 * MIB) / 512;
    }
    assert_eq!(target_mib(&world, &request), Ok(512 + 252), "two MiB for the table, one for LVM, whole extents");
    world.options.volume_growth = Some(VolumeGrowth { target_bytes: 764 * MIB, disks: request.disks.clone(), ..VolumeGrowth::default() });
    let plan = render_outcome(&world.plan("node1", plan_add_disk));
    assert!(plan.starts_with("- make one partition of type Linux LVM over all of /dev/ubdc (254.0 MiB)\n"), "{plan}");
    assert!(plan.ends_with(" mfsctl-format /dev/ubdc1 vgextend --dataalignment 1m vgdrbr /dev/ubdc1\n"), "{plan}");
    world.set_blkid_tags("node1", "/dev/ubdc", &[("TYPE", "ext4")]);
    let refused = render_outcome(&world.plan("node1", plan_add_disk));
    assert!(refused.contains("not empty") && refused.contains("add `--overwrite node1:/dev/ubdc`"), "{refused}");
    world.options.overwrite.insert("node1:/dev/ubdc".into());
    assert!(render_outcome(&world.plan("node1", plan_add_disk)).starts_with("- ERASE all signatures on /dev/ubdc"));
}

#[test]
fn a_new_disk_with_other_sectors_is_refused() {
    let mut world = pair_with_volumes(512, 512, 0);
    world.device_probe_mut("node1", "/dev/ubdb").sector_size = 512;
    let new = world.device_probe_mut("node1", "/dev/ubdc");
    (new.sectors, new.sector_size) = ((256 * MIB) / 512, 4096);
    let disks = [("node1".to_owned(), "/dev/ubdc".to_owned())].into();
    world.options.volume_growth = Some(VolumeGrowth { target_bytes: 764 * MIB, disks, ..VolumeGrowth::default() });
    let refused = render_outcome(&world.plan("node1", plan_add_disk));
    assert!(refused.contains("/dev/ubdc on node1 has sectors of 4096 bytes, /dev/ubdb has 512"), "{refused}");
    world.device_probe_mut("node1", "/dev/ubdb").sector_size = 4096;
    assert!(matches!(world.plan("node1", plan_add_disk), StepOutcome::Actions(_)));
}

/// Returns the sizes for a partition that was created on a disk of 1 GiB, which has since grown to `mib`.
fn sizes_on_enlarged_disk(mib: u64) -> VolumeSizes {
    let partition = PartitionGeometry {
        disk: "/dev/ubdb".into(),
        disk_bytes: mib * MIB,
        sector_size: 512,
        start: MIB,
        last_partition_end: 1023 * MIB,
        partition_count: 1,
        tool: PartitionTool::Sfdisk,
        kind: GPT_LVM.into(),
    };
    let below = PhysicalVolumeSize {
        path: "/dev/ubdb1".into(),
        extent_bytes: 1020 * MIB,
        first_extent_offset: MIB,
        device_bytes: 1022 * MIB,
        partition: Some(partition),
    };
    VolumeSizes { physical_volumes: vec![below], ..VolumeSizes::default() }
}

/// Returns two masters whose volumes fill their groups, and the measured sizes by node.
fn pair_with_enlarged_disks(node1_sizes: VolumeSizes, node2_sizes: VolumeSizes) -> (StepFixture, BTreeMap<String, VolumeSizes>) {
    (pair_with_volumes(1020, 1020, 0), [("node1".to_owned(), node1_sizes), ("node2".to_owned(), node2_sizes)].into())
}

#[test]
fn the_space_of_enlarged_disks_is_free_as_far_as_both_have_it() {
    let (world, layers) = pair_with_enlarged_disks(sizes_on_enlarged_disk(2048), sizes_on_enlarged_disk(1536));
    assert_eq!(
        target_mib_with_sizes(&world, &GrowRequest::default(), &layers),
        Ok(1532),
        "two MiB for the table, one for LVM, whole extents"
    );
    assert_eq!(target_mib_with_sizes(&world, &request_for_mib(1100), &layers), Ok(1100));
    let (world, layers) = pair_with_enlarged_disks(sizes_on_enlarged_disk(2048), sizes_on_enlarged_disk(1024));
    assert_eq!(target_mib_with_sizes(&world, &GrowRequest::default(), &layers), Ok(1020));
    assert!(target_mib_with_sizes(&world, &request_for_mib(1100), &layers).unwrap_err().contains("node2 has space for 1020.0 MiB"));
}

#[test]
fn a_partition_and_its_physical_volume_take_the_space_behind_them() {
    let (mut world, layers) = pair_with_enlarged_disks(sizes_on_enlarged_disk(2048), sizes_on_enlarged_disk(2048));
    world.options.volume_growth = Some(VolumeGrowth { target_bytes: 1532 * MIB, sizes: layers, ..VolumeGrowth::default() });
    let outcome = world.plan("node1", plan_use_enlarged_disks);
    let resize = "resize physical volume /dev/ubdb1 from 1021.0 MiB to 2.0 GiB";
    let kernel = "tell the kernel the new size of /dev/ubdb1";
    assert_eq!(action_titles(&outcome), ["enlarge partition /dev/ubdb1 from 1022.0 MiB to 2.0 GiB", kernel, resize]);
    assert!(planned_actions(&outcome)[0].is_serialized(), "one table at a time");
    let run = planned_actions(&outcome)[0].command().unwrap();
    assert_eq!(run.argv.join(" "), "sfdisk --quiet --no-reread --no-tell-kernel -N 1 /dev/ubdb");
    assert_eq!(run.stdin, b"size=4190208\n", "2046 MiB");
    let below = |world: &mut StepFixture, change: fn(&mut PhysicalVolumeSize)| {
        change(&mut world.options.volume_growth.as_mut().unwrap().sizes.get_mut("node1").unwrap().physical_volumes[0]);
    };
    below(&mut world, |below| below.partition.as_mut().unwrap().tool = PartitionTool::Parted);
    let plan = render_outcome(&world.plan("node1", plan_use_enlarged_disks));
    assert!(plan.contains("mfsctl-resize /dev/ubdb 1 4192255s") && !plan.contains("sfdisk"), "{plan}");
    // Interrupted after the kernel learnt the partition's new size.
    below(&mut world, |below| below.device_bytes = 2046 * MIB);
    assert_eq!(action_titles(&world.plan("node1", plan_use_enlarged_disks)), [resize]);
    // Interrupted after the physical volume was resized.
    world.facts_mut("node1").blocks.vgs[0].free = 1024 * MIB;
    assert!(matches!(world.plan("node1", plan_use_enlarged_disks), StepOutcome::Unchanged(_)));
}

#[test]
fn a_whole_disk_needs_no_table() {
    let mut layers = sizes_on_enlarged_disk(2048);
    layers.physical_volumes[0] =
        PhysicalVolumeSize { path: "/dev/ubdb".into(), device_bytes: 2048 * MIB, partition: None, ..layers.physical_volumes[0].clone() };
    let (mut world, layers) = pair_with_enlarged_disks(layers.clone(), layers);
    assert_eq!(target_mib_with_sizes(&world, &GrowRequest::default(), &layers), Ok(2044));
    world.options.volume_growth = Some(VolumeGrowth { target_bytes: 2044 * MIB, sizes: layers, ..VolumeGrowth::default() });
    let plan = render_outcome(&world.plan("node2", plan_use_enlarged_disks));
    assert!(plan.contains("run (120 s): pvresize /dev/ubdb\n") && plan.matches("\n- ").count() == 0, "{plan}");
}

#[test]
fn partitions_that_cannot_grow_stay() {
    for (count, kind, tool, reason) in [
        (3, GPT_LVM, PartitionTool::Sfdisk, "/dev/ubdb has 3 partitions"),
        (1, "0x83", PartitionTool::Sfdisk, "the type of /dev/ubdb1 is not Linux LVM"),
        (1, "0x8e", PartitionTool::Missing, "parted there is missing or too old"),
    ] {
        let mut layers = sizes_on_enlarged_disk(2048);
        let partition = layers.physical_volumes[0].partition.as_mut().unwrap();
        (partition.partition_count, partition.kind, partition.tool) = (count, kind.into(), tool);
        let (world, layers) = pair_with_enlarged_disks(layers, sizes_on_enlarged_disk(2048));
        assert_eq!(target_mib_with_sizes(&world, &GrowRequest::default(), &layers), Ok(1020));
        let refused = target_mib_with_sizes(&world, &request_for_mib(1100), &layers).unwrap_err();
        assert!(refused.contains("1.0 GiB at the end of /dev/ubdb are not used") && refused.contains(reason), "{refused}");
    }
}

/// Unmanaged clusters have such tables, which cannot address more than 2 TiB.
#[test]
fn mbr_partition_grows_only_to_2_tib() {
    let mut layers = sizes_on_enlarged_disk(4 << 20);
    layers.physical_volumes[0].partition.as_mut().unwrap().kind = "0x8e".into();
    assert_eq!(enlarge::volume_group_gain(&layers, 4 * MIB), (2_097_148 - 1020) * MIB);
}

#[test]
fn size_estimates_match_a_real_drbd_device() {
    let mut world = StepFixture::new();
    // A 512 MiB volume under DRBD 8.4.11, as captured.
    assert!(
        (min_drbd_device_bytes(&world.view("node1"), 512 * MIB)..min_drbd_device_bytes(&world.view("node1"), 516 * MIB))
            .contains(&536_817_664)
    );
    world.facts_mut("node1").drbd.status.version = Some("9.2.15".into());
    assert!(512 * MIB - drbd_metadata_bytes(512 * MIB, 8) >= min_drbd_device_bytes(&world.view("node1"), 512 * MIB));
    assert!(filesystem_fills_device(536_813_568, 536_817_664) && !filesystem_fills_device(536_813_568, 541_044_736));
}

//! Steps that grow the metadata volume online: first the disks, volume group and logical volumes on
//! both masters, then DRBD, then XFS. The entry points are [`compute_target_size`] and [`STEPS`].
//!
//! The layers grow from the bottom up, each on both sides before the next, because DRBD silently
//! uses the smaller of the two volumes. After the volumes have grown and before DRBD has, its
//! metadata are still at the old end of the volume. DRBD's tools move them when the volume is next
//! attached, so a power cut at that point is harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fact::volume_sizes::VolumeSizes;
use crate::inventory::model::{Cluster, MasterStorage};
use crate::step::storage::disk::{format_exact_size, format_size, require_writable_device};
use crate::step::storage::drbd::{drbd_state_command, wait_until_in_sync};
use crate::step::storage::enlarge::{self, HAS_SIZE_CHECK, IS_SMALLER_CHECK};
use crate::step::storage::lvm::{self, format_size_setting};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "grow-space",
        description: "The volume group uses the full size of enlarged disks",
        plan: plan_use_enlarged_disks,
    },
    StepDefinition {
        name: "grow-disk",
        description: "One more disk in the volume group",
        plan: plan_add_disk,
    },
    StepDefinition {
        name: "grow-volume",
        description: "The logical volume has the new size",
        plan: plan_extend_volume,
    },
    StepDefinition {
        name: "grow-replica",
        description: "DRBD uses all of both volumes",
        plan: plan_resize_drbd,
    },
    StepDefinition {
        name: "grow-peer",
        description: "The standby's device has the new size",
        plan: plan_wait_for_standby_device,
    },
    StepDefinition {
        name: "grow-filesystem",
        description: "XFS uses all of the device, and the new part is synchronised",
        plan: plan_grow_filesystem,
    },
];

/// The growth of the metadata volume that the operator has confirmed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeGrowth {
    /// The new size of both logical volumes.
    pub target_bytes: u64,
    /// Disks to add, by node.
    pub disks: BTreeMap<String, String>,
    /// The sizes measured before the growth, by node.
    pub sizes: BTreeMap<String, VolumeSizes>,
}

/// The operator's options for `mfsctl grow`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GrowRequest {
    /// The requested size in bytes. The default is the inventory's size, or else all available
    /// space.
    pub size: Option<u64>,
    /// Whether to use all available space, regardless of the inventory's size.
    pub use_all_space: bool,
    /// Disks to add, by node.
    pub disks: BTreeMap<String, String>,
    /// Those of the new disks that may be erased, each as `NODE:DISK`.
    pub overwrite: BTreeSet<String>,
}

/// Bytes by which XFS may be smaller than its device and still fill it. XFS omits a last allocation
/// group of fewer than 64 blocks, and no extent is that small.
const XFS_SIZE_TOLERANCE: u64 = 1 << 20;

/// Shell check that succeeds if both sides are connected and UpToDate, and this side is Primary.
const PRIMARY_IN_SYNC_CHECK: &str = r#"
case $(state "$1" "$2") in "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate"*) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// Shell check that succeeds if the device `$1` is mounted at `$2` as XFS.
const XFS_MOUNTED_CHECK: &str = r#"grep -q "^$1 $2 xfs " /proc/mounts"#;

/// Returns the size of DRBD's internal metadata at the end of a volume. According to DRBD's guide,
/// they take one bit per 4 KiB for each peer, plus 36 KiB.
fn drbd_metadata_bytes(volume_bytes: u64, peers: u64) -> u64 {
    let sectors = volume_bytes / 512;
    (sectors.div_ceil(1 << 18) * 8 * peers + 72) * 512
}

/// Returns the smallest size that the DRBD device has if it uses all of a volume of `volume_bytes`.
/// DRBD 9 reserves metadata for more peers than exist and does not report how many, so eight are
/// assumed.
fn min_drbd_device_bytes(view: &StepView, volume_bytes: u64) -> u64 {
    let page = 4096;
    let peers = if view.facts.drbd.is_drbd9() == Some(true) { 8 } else { 1 };
    volume_bytes.saturating_sub(drbd_metadata_bytes(volume_bytes, peers) + page)
}

/// Returns whether an XFS file system of this size uses all of its device.
fn filesystem_fills_device(filesystem_bytes: u64, device_bytes: u64) -> bool {
    filesystem_bytes + XFS_SIZE_TOLERANCE > device_bytes
}

/// Computes the new size of both masters' logical volumes, in bytes and whole extents. `views` has
/// one view for each master. Space that their disks have gained counts as free.
///
/// # Errors
/// Refuses if a volume or a new disk is missing, a volume would shrink, or a master has too little
/// space.
pub fn compute_target_size(
    views: &[StepView],
    request: &GrowRequest,
    sizes_by_node: &BTreeMap<String, VolumeSizes>,
) -> Result<u64, StepRefusal> {
    let mut granularity = 1;
    let mut largest_volume = 0;
    let mut inventory_size = None;
    let mut capacities: Vec<(&str, u64, u64)> = Vec::new();
    for view in views {
        let (storage, volume, capacity) = volume_size_and_capacity(view, &request.disks)?;
        let extent = lvm::extent_size(view.facts, storage);
        let gain = sizes_by_node
            .get(&view.node.name)
            .map_or(0, |sizes_by_node| enlarge::volume_group_gain(sizes_by_node, extent));
        granularity = least_common_multiple(granularity, extent);
        largest_volume = largest_volume.max(volume);
        inventory_size = inventory_size.max(storage.size);
        capacities.push((&view.node.name, volume, capacity + gain));
    }

    let smallest_capacity = capacities.iter().map(|r| r.2).min().unwrap_or(0);
    let max_size = smallest_capacity / granularity * granularity;
    let inventory = inventory_size.map(|bytes| bytes.next_multiple_of(granularity));
    let target = match (request.size, inventory) {
        (Some(size), _) => size.next_multiple_of(granularity),
        (None, Some(size))
            if !request.use_all_space && (request.disks.is_empty() || size > largest_volume) =>
        {
            size
        }
        (None, _) => max_size.max(largest_volume),
    };

    if target < largest_volume {
        let size_source =
            if request.size.is_some() { "--size" } else { "masters.size of the inventory" };
        return Err(StepRefusal {
            found: format!(
                "{size_source} is {}, but the volume has {}",
                format_exact_size(target),
                format_exact_size(largest_volume)
            ),
            fix: "a volume cannot be made smaller, because XFS cannot shrink: choose a larger \
                  size, or specify its current size"
                .to_owned(),
        });
    }

    if let Some((node, volume, capacity)) = capacities.iter().find(|r| r.2 < target) {
        let sizes: Vec<String> = capacities
            .iter()
            .map(|(node, volume, _)| format!("{node}'s has {}", format_size(*volume)))
            .collect();
        let mut found = format!(
            "{node} has space for {}, but the volumes would have {} ({}); {} more are needed there",
            format_exact_size(*capacity),
            format_exact_size(target),
            sizes.join(", "),
            format_size(target - (*capacity).max(*volume))
        );

        for unused in
            sizes_by_node.get(*node).map(enlarge::describe_unusable_space).unwrap_or_default()
        {
            found += &format!("; {unused}");
        }

        let fix = "choose a smaller size, enlarge the disks of both masters, or add one to each \
                   with --disk: `mfsctl docs grow`";
        return Err(StepRefusal { found, fix: fix.to_owned() });
    }
    Ok(target)
}

/// Returns a master's storage settings, the size of its logical volume, and the size that the
/// volume can reach with the group's free extents and the node's disk in `new_disks`. Space on
/// enlarged disks is not included.
fn volume_size_and_capacity<'a>(
    view: &StepView<'a>,
    new_disks: &BTreeMap<String, String>,
) -> Result<(&'a MasterStorage, u64, u64), StepRefusal> {
    let node = &view.node.name;
    let missing = |problem: String| StepRefusal {
        found: format!("{problem} on {node}"),
        fix: "run `mfsctl provision` first".to_owned(),
    };
    let storage =
        view.node.storage.as_ref().ok_or_else(|| missing("no volume is configured".to_owned()))?;
    let blocks = &view.facts.blocks;
    let group = blocks
        .volume_group(&storage.vg)
        .ok_or_else(|| missing(format!("there is no volume group {}", storage.vg)))?;
    let volume = blocks
        .logical_volume(&storage.vg, &storage.lv)
        .ok_or_else(|| missing(format!("there is no volume {}", storage.lv_path())))?;
    let added_capacity = |disk: &String| {
        lvm::added_disk_capacity(view, storage, disk)
            .map_or_else(|| require_writable_device(view, disk, "--disk").map(|_| 0), Ok)
    };
    let added_bytes = new_disks.get(node).map_or(Ok(0), added_capacity)?;
    Ok((storage, volume.size, volume.size + group.free + added_bytes))
}

/// Returns the least common multiple of `a` and `b`.
fn least_common_multiple(a: u64, b: u64) -> u64 {
    let mut x = a;
    let mut y = b;
    while y > 0 {
        (x, y) = (y, x % y);
    }
    a / x.max(1) * b
}

/// Returns the `size:` line that the inventory needs to match volumes of `bytes`. Returns `None` if
/// the inventory already has that size or sets none.
pub fn inventory_size_line(cluster: &Cluster, bytes: u64) -> Option<String> {
    let differs =
        cluster.nodes.iter().filter_map(|n| n.storage.as_ref()?.size).any(|size| size != bytes);
    differs.then(|| format!("size: {}", format_size_setting(bytes)))
}

/// Returns the confirmed growth and this master's storage settings, or `None` if the run has no
/// growth or the node has no storage.
fn growth_and_storage<'a>(view: &StepView<'a>) -> Option<(&'a VolumeGrowth, &'a MasterStorage)> {
    view.options.volume_growth.as_ref().zip(view.node.storage.as_ref())
}

/// Returns the refusal for a grow step that is run outside `mfsctl grow`.
fn no_size_refusal() -> StepOutcome {
    StepOutcome::refused("the new size of the volume is not given", "run `mfsctl grow`")
}

/// Plans the step `grow-space`, which extends partitions and physical volumes over enlarged disks
/// if the volume group needs that space.
fn plan_use_enlarged_disks(view: &StepView) -> StepOutcome {
    let Some((growth, storage)) = growth_and_storage(view) else { return no_size_refusal() };
    match volume_size_and_capacity(view, &growth.disks) {
        Err(refusal) => StepOutcome::Refused(refusal),
        Ok((.., capacity)) if capacity >= growth.target_bytes => StepOutcome::Unchanged(format!(
            "{} has free space for {}",
            storage.vg,
            format_size(growth.target_bytes)
        )),
        Ok(_) => {
            let actions = enlarge::resize_physical_volume_actions(
                &measured_sizes(view, growth),
                lvm::extent_size(view.facts, storage),
            );
            StepOutcome::from_actions(actions, format!("{} uses all of its disks", storage.vg))
        }
    }
}

/// Plans the step `grow-disk`, which adds the disk that the operator gave for this master to its
/// volume group.
fn plan_add_disk(view: &StepView) -> StepOutcome {
    let Some((growth, storage)) = growth_and_storage(view) else { return no_size_refusal() };
    let Some(disk) = growth.disks.get(&view.node.name) else {
        return StepOutcome::Unchanged("there is no disk to add".to_owned());
    };
    StepOutcome::from_result(
        lvm::extend_group_actions(view, storage, disk),
        format!("{disk} is part of {}", storage.vg),
    )
}

/// Plans the step `grow-volume`, which extends the logical volume to the new size.
fn plan_extend_volume(view: &StepView) -> StepOutcome {
    let Some((growth, storage)) = growth_and_storage(view) else { return no_size_refusal() };
    let path = storage.lv_path();
    let Some(lv) = view.facts.blocks.logical_volume(&storage.vg, &storage.lv) else {
        return StepOutcome::refused(
            format!("there is no volume {path}"),
            "run `mfsctl provision` first",
        );
    };

    if lv.size >= growth.target_bytes {
        return StepOutcome::Unchanged(format!("{path} has {}", format_size(lv.size)));
    }
    let title = format!(
        "extend {path} from {} to {}",
        format_size(lv.size),
        format_size(growth.target_bytes)
    );
    let extend = HostAction::run(
        title,
        [
            "lvextend",
            "-y",
            "-L",
            &format!("{}b", growth.target_bytes),
            &format!("{}/{}", storage.vg, storage.lv),
        ],
    );
    let smaller =
        ["sh", "-c", IS_SMALLER_CHECK, "mfsctl-smaller", &path, &growth.target_bytes.to_string()];
    StepOutcome::Actions(vec![extend.only_if("the volume is smaller", smaller)])
}

/// Returns the sizes that were measured on this node before the growth.
fn measured_sizes(view: &StepView, growth: &VolumeGrowth) -> VolumeSizes {
    growth.sizes.get(&view.node.name).cloned().unwrap_or_default()
}

/// Returns whether the logical volumes of both masters already had the target size when they were
/// measured.
fn are_both_volumes_grown(view: &StepView, growth: &VolumeGrowth) -> bool {
    let masters = view.cluster.masters();
    masters.iter().all(|n| {
        growth
            .sizes
            .get(&n.name)
            .is_some_and(|l| l.volume.is_some_and(|v| v >= growth.target_bytes))
    })
}

/// Returns whether this node's DRBD device already matched the target size when it was measured.
fn is_drbd_device_grown(view: &StepView, growth: &VolumeGrowth) -> bool {
    measured_sizes(view, growth)
        .device
        .is_some_and(|device| device >= min_drbd_device_bytes(view, growth.target_bytes))
}

/// Returns an action that waits up to a minute until the DRBD device matches the target size.
fn wait_until_device_grown(view: &StepView, growth: &VolumeGrowth) -> HostAction {
    let min_bytes = min_drbd_device_bytes(view, growth.target_bytes);
    let argv = [
        "sh",
        "-c",
        HAS_SIZE_CHECK,
        "mfsctl-as-large",
        &view.cluster.drbd.device,
        &min_bytes.to_string(),
    ];
    let title = format!("wait until {} has {}", view.cluster.drbd.device, format_size(min_bytes));
    HostAction::poll(title, argv, Duration::from_secs(1), Duration::from_secs(60))
}

/// Plans the step `grow-replica`, which runs `drbdadm resize` on the Primary, provided that both
/// sides are in sync.
fn plan_resize_drbd(view: &StepView) -> StepOutcome {
    let Some((growth, _)) = growth_and_storage(view) else { return no_size_refusal() };
    let device = &view.cluster.drbd.device;
    if are_both_volumes_grown(view, growth) && is_drbd_device_grown(view, growth) {
        return StepOutcome::Unchanged(format!("{device} uses all of both volumes"));
    }
    let resize = HostAction::run(
        format!("make {device} use all of both volumes"),
        ["drbdadm", "resize", &view.cluster.drbd.resource],
    );
    let resize = resize.require(
        "both sides are connected and in sync, and this one is Primary",
        drbd_state_command(view.cluster, PRIMARY_IN_SYNC_CHECK),
    );
    StepOutcome::Actions(vec![resize, wait_until_device_grown(view, growth)])
}

/// Plans the step `grow-peer`, which waits until the standby's DRBD device has the new size too.
fn plan_wait_for_standby_device(view: &StepView) -> StepOutcome {
    let Some((growth, _)) = growth_and_storage(view) else { return no_size_refusal() };
    if is_drbd_device_grown(view, growth) {
        return StepOutcome::Unchanged(format!("{} has the new size", view.cluster.drbd.device));
    }
    StepOutcome::Actions(vec![wait_until_device_grown(view, growth)])
}

/// Plans the step `grow-filesystem`, which grows XFS over the whole DRBD device and then waits for
/// the resync of the new part.
fn plan_grow_filesystem(view: &StepView) -> StepOutcome {
    let Some((growth, _)) = growth_and_storage(view) else { return no_size_refusal() };
    let device = &view.cluster.drbd.device;
    let path = &view.cluster.mount_point;
    let sizes = measured_sizes(view, growth);
    let filled = sizes
        .filesystem
        .zip(sizes.device)
        .is_some_and(|(fs, device)| filesystem_fills_device(fs, device));
    if filled && are_both_volumes_grown(view, growth) && is_drbd_device_grown(view, growth) {
        return StepOutcome::Unchanged(format!("the file system uses all of {device}"));
    }

    let grow = HostAction::run(
        format!("make the file system at {path} use all of {device}"),
        ["xfs_growfs", "-d", path],
    );
    let mounted = ["sh", "-c", XFS_MOUNTED_CHECK, "mfsctl-mounted", device, path];

    // The wait comes last: on a full volume mfsmaster cannot write its changes until there is free
    // space, and the resync may take an hour.
    let wait = wait_until_in_sync(view.cluster, "synchronise the new part");
    StepOutcome::Actions(vec![
        grow.require(format!("{device} is mounted at {path}"), mounted),
        wait,
    ])
}

#[cfg(test)]
mod tests {
    //! Tests the computation of the metadata volume's new size, and the plans of the steps that
    //! grow it.

    use super::*;
    use crate::fact::block::{GPT_LVM, VolumeGroup};
    use crate::fact::volume_sizes::{PartitionGeometry, PartitionTool, PhysicalVolumeSize};
    use crate::step::testing::{
        StepFixture, action_titles, planned_actions, render_outcome, render_outcome_briefly,
    };

    const MIB: u64 = 1 << 20;

    /// Returns two masters with volumes of these sizes, each with `free_mib` of free space in its
    /// volume group.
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

    fn target_mib_with_sizes(
        world: &StepFixture,
        request: &GrowRequest,
        layers: &BTreeMap<String, VolumeSizes>,
    ) -> Result<u64, String> {
        let views: Vec<StepView> = ["node1", "node2"].iter().map(|n| world.view(n)).collect();
        compute_target_size(&views, request, layers)
            .map(|bytes| bytes / MIB)
            .map_err(|r| format!("{}; {}", r.found, r.fix))
    }

    fn request_for_mib(mib: u64) -> GrowRequest {
        GrowRequest { size: Some(mib * MIB), ..GrowRequest::default() }
    }

    /// Sets a confirmed growth to `mib`. Each entry of `layers` has a node and the sizes of its
    /// volume, DRBD device and file system in MiB.
    fn set_confirmed_growth(
        world: &mut StepFixture,
        mib: u64,
        layers: &[(&str, u64, u64, Option<u64>)],
    ) {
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
        world.options.volume_growth = Some(VolumeGrowth {
            target_bytes: mib * MIB,
            sizes: layers,
            ..VolumeGrowth::default()
        });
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
        assert!(
            target_mib(&small, &request_for_mib(508)).unwrap_err().contains("XFS cannot shrink")
        );

        let short = target_mib(&small, &request_for_mib(772)).unwrap_err();
        assert!(
            short.contains("node1 has space for 768.0 MiB") && short.contains("4.0 MiB more"),
            "{short}"
        );

        let mut lacking = pair_with_volumes(512, 512, 256);
        lacking.facts_mut("node2").blocks.vgs[0].free = 0;
        assert!(
            target_mib(&lacking, &request_for_mib(600))
                .unwrap_err()
                .contains("node2 has space for 512.0 MiB")
        );
        assert_eq!(target_mib(&lacking, &GrowRequest::default()), Ok(512), "all there is on both");

        let mut sized = pair_with_volumes(512, 512, 256);
        for node in ["node1", "node2"] {
            sized.node_mut(node).storage.as_mut().unwrap().size = Some(512 * MIB);
        }

        assert_eq!(target_mib(&sized, &GrowRequest::default()), Ok(512), "as the inventory says");
        assert_eq!(
            target_mib(&sized, &GrowRequest { use_all_space: true, ..GrowRequest::default() }),
            Ok(768)
        );
    }

    #[test]
    fn growth_resumes_after_only_one_volume_was_extended() {
        let mut world = pair_with_volumes(640, 512, 256);
        world.facts_mut("node1").blocks.vgs[0].free = 128 * MIB;
        assert_eq!(target_mib(&world, &request_for_mib(640)), Ok(640));
        assert!(
            target_mib(&world, &request_for_mib(600))
                .unwrap_err()
                .contains("cannot be made smaller")
        );

        set_confirmed_growth(
            &mut world,
            640,
            &[("node1", 640, 512, Some(512)), ("node2", 512, 512, None)],
        );
        assert!(matches!(world.plan("node1", plan_extend_volume), StepOutcome::Unchanged(_)));

        let plan = render_outcome(&world.plan("node2", plan_extend_volume));
        assert!(
            plan.starts_with(
                "- extend /dev/vgdrbr/mfs from 512.0 MiB to 640.0 MiB\n    only if (the volume is \
                 smaller): "
            ),
            "{plan}"
        );
        assert!(
            plan.ends_with("    run (120 s): lvextend -y -L 671088640b vgdrbr/mfs\n"),
            "{plan}"
        );
        assert_eq!(planned_actions(&world.plan("node1", plan_resize_drbd)).len(), 2);
    }

    #[test]
    fn each_layer_is_skipped_once_it_has_the_target_size() {
        let mut world = pair_with_volumes(640, 640, 0);
        set_confirmed_growth(
            &mut world,
            640,
            &[("node1", 640, 512, Some(512)), ("node2", 640, 512, None)],
        );
        insta::assert_snapshot!(
            "device",
            render_outcome_briefly(&world.plan("node1", plan_resize_drbd))
        );
        set_confirmed_growth(
            &mut world,
            640,
            &[("node1", 640, 640, Some(512)), ("node2", 640, 640, None)],
        );
        assert!(matches!(world.plan("node1", plan_resize_drbd), StepOutcome::Unchanged(_)));

        insta::assert_snapshot!(
            "filesystem",
            render_outcome_briefly(&world.plan("node1", plan_grow_filesystem))
        );
        set_confirmed_growth(
            &mut world,
            640,
            &[("node1", 640, 640, Some(640)), ("node2", 640, 640, None)],
        );
        for step in [
            plan_extend_volume,
            plan_resize_drbd,
            plan_wait_for_standby_device,
            plan_grow_filesystem,
            plan_add_disk,
            plan_use_enlarged_disks,
        ] {
            assert!(matches!(world.plan("node1", step), StepOutcome::Unchanged(_)));
        }
    }

    /// With DRBD 9, a device also appears to use all of a slightly larger volume.
    #[test]
    fn small_growth_on_drbd9_is_still_resized_and_synchronised() {
        let mut world = pair_with_volumes(40960, 40960, 4);
        world.facts_mut("node1").drbd.status.version = Some("9.2.15".into());
        set_confirmed_growth(
            &mut world,
            40964,
            &[("node1", 40960, 40960, Some(40960)), ("node2", 40960, 40960, None)],
        );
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
        assert_eq!(
            target_mib(&world, &request),
            Ok(512 + 252),
            "two MiB for the table, one for LVM, whole extents"
        );

        world.options.volume_growth = Some(VolumeGrowth {
            target_bytes: 764 * MIB,
            disks: request.disks.clone(),
            ..VolumeGrowth::default()
        });

        let plan = render_outcome(&world.plan("node1", plan_add_disk));
        assert!(
            plan.starts_with(
                "- create one partition of type Linux LVM over all of /dev/ubdc (254.0 MiB)\n"
            ),
            "{plan}"
        );
        assert!(
            plan.ends_with(
                " mfsctl-format /dev/ubdc1 vgextend --dataalignment 1m vgdrbr /dev/ubdc1\n"
            ),
            "{plan}"
        );

        world.set_blkid_tags("node1", "/dev/ubdc", &[("TYPE", "ext4")]);
        let refused = render_outcome(&world.plan("node1", plan_add_disk));
        assert!(
            refused.contains("not empty") && refused.contains("add `--overwrite node1:/dev/ubdc`"),
            "{refused}"
        );

        world.options.overwrite.insert("node1:/dev/ubdc".into());
        assert!(
            render_outcome(&world.plan("node1", plan_add_disk))
                .starts_with("- ERASE all signatures on /dev/ubdc")
        );
    }

    #[test]
    fn a_new_disk_with_other_sectors_is_refused() {
        let mut world = pair_with_volumes(512, 512, 0);
        world.device_probe_mut("node1", "/dev/ubdb").sector_size = 512;
        let new = world.device_probe_mut("node1", "/dev/ubdc");
        new.sectors = (256 * MIB) / 512;
        new.sector_size = 4096;
        let disks = [("node1".to_owned(), "/dev/ubdc".to_owned())].into();
        world.options.volume_growth =
            Some(VolumeGrowth { target_bytes: 764 * MIB, disks, ..VolumeGrowth::default() });
        let refused = render_outcome(&world.plan("node1", plan_add_disk));
        assert!(
            refused.contains("/dev/ubdc on node1 has sectors of 4096 bytes, /dev/ubdb has 512"),
            "{refused}"
        );
        world.device_probe_mut("node1", "/dev/ubdb").sector_size = 4096;
        assert!(matches!(world.plan("node1", plan_add_disk), StepOutcome::Actions(_)));
    }

    /// Returns the sizes for a partition that was created on a disk of 1 GiB, which has since grown
    /// to `mib`.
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
    fn pair_with_enlarged_disks(
        node1_sizes: VolumeSizes,
        node2_sizes: VolumeSizes,
    ) -> (StepFixture, BTreeMap<String, VolumeSizes>) {
        (
            pair_with_volumes(1020, 1020, 0),
            [("node1".to_owned(), node1_sizes), ("node2".to_owned(), node2_sizes)].into(),
        )
    }

    #[test]
    fn the_space_of_enlarged_disks_is_free_as_far_as_both_have_it() {
        let (world, layers) =
            pair_with_enlarged_disks(sizes_on_enlarged_disk(2048), sizes_on_enlarged_disk(1536));
        assert_eq!(
            target_mib_with_sizes(&world, &GrowRequest::default(), &layers),
            Ok(1532),
            "two MiB for the table, one for LVM, whole extents"
        );
        assert_eq!(target_mib_with_sizes(&world, &request_for_mib(1100), &layers), Ok(1100));

        let (world, layers) =
            pair_with_enlarged_disks(sizes_on_enlarged_disk(2048), sizes_on_enlarged_disk(1024));
        assert_eq!(target_mib_with_sizes(&world, &GrowRequest::default(), &layers), Ok(1020));
        assert!(
            target_mib_with_sizes(&world, &request_for_mib(1100), &layers)
                .unwrap_err()
                .contains("node2 has space for 1020.0 MiB")
        );
    }

    #[test]
    fn a_partition_and_its_physical_volume_take_the_space_behind_them() {
        let (mut world, layers) =
            pair_with_enlarged_disks(sizes_on_enlarged_disk(2048), sizes_on_enlarged_disk(2048));
        world.options.volume_growth = Some(VolumeGrowth {
            target_bytes: 1532 * MIB,
            sizes: layers,
            ..VolumeGrowth::default()
        });

        let outcome = world.plan("node1", plan_use_enlarged_disks);
        let resize = "resize physical volume /dev/ubdb1 from 1021.0 MiB to 2.0 GiB";
        let kernel = "tell the kernel the new size of /dev/ubdb1";
        assert_eq!(
            action_titles(&outcome),
            ["enlarge partition /dev/ubdb1 from 1022.0 MiB to 2.0 GiB", kernel, resize]
        );
        assert!(planned_actions(&outcome)[0].is_serialized(), "one table at a time");

        let run = planned_actions(&outcome)[0].command().unwrap();
        assert_eq!(
            run.argv.join(" "),
            "sfdisk --quiet --no-reread --no-tell-kernel -N 1 /dev/ubdb"
        );
        assert_eq!(run.stdin, b"size=4190208\n", "2046 MiB");

        let below = |world: &mut StepFixture, change: fn(&mut PhysicalVolumeSize)| {
            change(
                &mut world
                    .options
                    .volume_growth
                    .as_mut()
                    .unwrap()
                    .sizes
                    .get_mut("node1")
                    .unwrap()
                    .physical_volumes[0],
            );
        };

        below(&mut world, |below| below.partition.as_mut().unwrap().tool = PartitionTool::Parted);
        let plan = render_outcome(&world.plan("node1", plan_use_enlarged_disks));
        assert!(
            plan.contains("mfsctl-resize /dev/ubdb 1 4192255s") && !plan.contains("sfdisk"),
            "{plan}"
        );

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
        layers.physical_volumes[0] = PhysicalVolumeSize {
            path: "/dev/ubdb".into(),
            device_bytes: 2048 * MIB,
            partition: None,
            ..layers.physical_volumes[0].clone()
        };

        let (mut world, layers) = pair_with_enlarged_disks(layers.clone(), layers);
        assert_eq!(target_mib_with_sizes(&world, &GrowRequest::default(), &layers), Ok(2044));
        world.options.volume_growth = Some(VolumeGrowth {
            target_bytes: 2044 * MIB,
            sizes: layers,
            ..VolumeGrowth::default()
        });

        let plan = render_outcome(&world.plan("node2", plan_use_enlarged_disks));
        assert!(
            plan.contains("run (120 s): pvresize /dev/ubdb\n") && plan.matches("\n- ").count() == 0,
            "{plan}"
        );
    }

    #[test]
    fn partitions_that_cannot_grow_stay() {
        for (count, kind, tool, reason) in [
            (3, GPT_LVM, PartitionTool::Sfdisk, "/dev/ubdb has 3 partitions"),
            (1, "0x83", PartitionTool::Sfdisk, "the type of /dev/ubdb1 is not Linux LVM"),
            (1, "0x8e", PartitionTool::Missing, "parted is missing or too old"),
        ] {
            let mut layers = sizes_on_enlarged_disk(2048);
            let partition = layers.physical_volumes[0].partition.as_mut().unwrap();
            partition.partition_count = count;
            partition.kind = kind.into();
            partition.tool = tool;
            let (world, layers) = pair_with_enlarged_disks(layers, sizes_on_enlarged_disk(2048));
            assert_eq!(target_mib_with_sizes(&world, &GrowRequest::default(), &layers), Ok(1020));
            let refused =
                target_mib_with_sizes(&world, &request_for_mib(1100), &layers).unwrap_err();
            assert!(
                refused.contains("1.0 GiB at the end of /dev/ubdb are not used")
                    && refused.contains(reason),
                "{refused}"
            );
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
            (min_drbd_device_bytes(&world.view("node1"), 512 * MIB)
                ..min_drbd_device_bytes(&world.view("node1"), 516 * MIB))
                .contains(&536_817_664)
        );

        world.facts_mut("node1").drbd.status.version = Some("9.2.15".into());
        assert!(
            512 * MIB - drbd_metadata_bytes(512 * MIB, 8)
                >= min_drbd_device_bytes(&world.view("node1"), 512 * MIB)
        );
        assert!(
            filesystem_fills_device(536_813_568, 536_817_664)
                && !filesystem_fills_device(536_813_568, 541_044_736)
        );
    }
}

//! Steps that grow the metadata volume online: first the disks, volume group and logical volumes on both masters, then DRBD, then XFS. The
//! entry points are [`compute_target_size`] and [`STEPS`].
//!
//! The layers grow from the bottom up, each on both sides before the next, because DRBD silently uses the smaller of the two volumes. After
//! the volumes have grown and before DRBD has, its metadata are still at the old end of the volume. DRBD's tools move them when the volume
//! is next attached, so a power cut at that point is harmless.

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
        description: "The volume group uses all of disks that were enlarged",
        plan: plan_use_enlarged_disks,
    },
    StepDefinition { name: "grow-disk", description: "One more disk in the volume group", plan: plan_add_disk },
    StepDefinition { name: "grow-volume", description: "The logical volume has the new size", plan: plan_extend_volume },
    StepDefinition { name: "grow-replica", description: "DRBD uses all of both volumes", plan: plan_resize_drbd },
    StepDefinition { name: "grow-peer", description: "The standby's device is as large", plan: plan_wait_for_standby_device },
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
    /// The requested size in bytes. The default is the inventory's size, or else all available space.
    pub size: Option<u64>,
    /// Whether to use all available space, regardless of the inventory's size.
    pub use_all_space: bool,
    /// Disks to add, by node.
    pub disks: BTreeMap<String, String>,
    /// Those of the new disks that may be erased, each as `NODE:DISK`.
    pub overwrite: BTreeSet<String>,
}

/// Bytes by which XFS may be smaller than its device and still fill it. XFS omits a last allocation group of fewer than 64 blocks, and no
/// extent is that small.
const XFS_SIZE_TOLERANCE: u64 = 1 << 20;

/// Shell check that succeeds if both sides are connected and UpToDate, and this side is Primary.
const PRIMARY_IN_SYNC_CHECK: &str = r#"
case $(state "$1" "$2") in "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate"*) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// Shell check that succeeds if the device `$1` is mounted at `$2` as XFS.
const XFS_MOUNTED_CHECK: &str = r#"grep -q "^$1 $2 xfs " /proc/mounts"#;

/// Returns the size of DRBD's internal metadata at the end of a volume. According to DRBD's guide, they take one bit per 4 KiB for each
/// peer, plus 36 KiB.
fn drbd_metadata_bytes(volume_bytes: u64, peers: u64) -> u64 {
    let sectors = volume_bytes / 512;
    (sectors.div_ceil(1 << 18) * 8 * peers + 72) * 512
}

/// Returns the smallest size that the DRBD device has if it uses all of a volume of `volume_bytes`. DRBD 9 reserves metadata for more peers
/// than exist and does not report how many, so eight are assumed.
fn min_drbd_device_bytes(view: &StepView, volume_bytes: u64) -> u64 {
    let (page, peers) = (4096, if view.facts.drbd.is_drbd9() == Some(true) { 8 } else { 1 });
    volume_bytes.saturating_sub(drbd_metadata_bytes(volume_bytes, peers) + page)
}

/// Returns whether an XFS file system of this size uses all of its device.
fn filesystem_fills_device(filesystem_bytes: u64, device_bytes: u64) -> bool {
    filesystem_bytes + XFS_SIZE_TOLERANCE > device_bytes
}

/// Computes the new size of both masters' logical volumes, in bytes and whole extents. `views` has one view for each master. Space that
/// their disks have gained counts as free.
///
/// # Errors
/// Refuses if a volume or a new disk is missing, a volume would shrink, or a master has too little space.
pub fn compute_target_size(
    views: &[StepView],
    request: &GrowRequest,
    sizes_by_node: &BTreeMap<String, VolumeSizes>,
) -> Result<u64, StepRefusal> {
    let mut granularity = 1;
    let (mut largest_volume, mut inventory_size) = (0, None);
    let mut capacities: Vec<(&str, u64, u64)> = Vec::new();
    for view in views {
        let (storage, volume, capacity) = volume_size_and_capacity(view, &request.disks)?;
        let extent = lvm::extent_size(view.facts, storage);
        let gain = sizes_by_node.get(&view.node.name).map_or(0, |sizes_by_node| enlarge::volume_group_gain(sizes_by_node, extent));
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
        (None, Some(size)) if !request.use_all_space && (request.disks.is_empty() || size > largest_volume) => size,
        (None, _) => max_size.max(largest_volume),
    };
    if target < largest_volume {
        let size_source = if request.size.is_some() { "--size" } else { "masters.size of the inventory" };
        return Err(StepRefusal {
            found: format!("{size_source} is {}, but the volume has {}", format_exact_size(target), format_exact_size(largest_volume)),
            fix: "a volume cannot be made smaller, because XFS cannot shrink: choose a larger size, or write its current size".to_owned(),
        });
    }
    if let Some((node, volume, capacity)) = capacities.iter().find(|r| r.2 < target) {
        let sizes: Vec<String> = capacities.iter().map(|(node, volume, _)| format!("{node}'s has {}", format_size(*volume))).collect();
        let mut found = format!(
            "{node} has space for {}, but the volumes would have {} ({}); {} more are needed there",
            format_exact_size(*capacity),
            format_exact_size(target),
            sizes.join(", "),
            format_size(target - (*capacity).max(*volume))
        );
        for unused in sizes_by_node.get(*node).map(enlarge::describe_unusable_space).unwrap_or_default() {
            found += &format!("; {unused}");
        }
        let fix = "choose a smaller size, enlarge the disks of both masters, or add one to each with --disk: `mfsctl docs grow`";
        return Err(StepRefusal { found, fix: fix.to_owned() });
    }
    Ok(target)
}

/// Returns a master's storage settings, the size of its logical volume, and the size that the volume can reach with the group's free
/// extents and the node's disk in `new_disks`. Space on enlarged disks is not included.
fn volume_size_and_capacity<'a>(
    view: &StepView<'a>,
    new_disks: &BTreeMap<String, String>,
) -> Result<(&'a MasterStorage, u64, u64), StepRefusal> {
    let node = &view.node.name;
    let missing = |problem: String| StepRefusal { found: format!("{problem} on {node}"), fix: "run `mfsctl provision` first".to_owned() };
    let storage = view.node.storage.as_ref().ok_or_else(|| missing("no volume is wanted".to_owned()))?;
    let blocks = &view.facts.blocks;
    let group = blocks.volume_group(&storage.vg).ok_or_else(|| missing(format!("there is no volume group {}", storage.vg)))?;
    let volume =
        blocks.logical_volume(&storage.vg, &storage.lv).ok_or_else(|| missing(format!("there is no volume {}", storage.lv_path())))?;
    let added_capacity = |disk: &String| {
        lvm::added_disk_capacity(view, storage, disk).map_or_else(|| require_writable_device(view, disk, "--disk").map(|_| 0), Ok)
    };
    let added_bytes = new_disks.get(node).map_or(Ok(0), added_capacity)?;
    Ok((storage, volume.size, volume.size + group.free + added_bytes))
}

/// Returns the least common multiple of `a` and `b`.
fn least_common_multiple(a: u64, b: u64) -> u64 {
    let (mut x, mut y) = (a, b);
    while y > 0 {
        (x, y) = (y, x % y);
    }
    a / x.max(1) * b
}

/// Returns the `size:` line that the inventory needs to match volumes of `bytes`. Returns `None` if the inventory already has that size or
/// sets none.
pub fn inventory_size_line(cluster: &Cluster, bytes: u64) -> Option<String> {
    let differs = cluster.nodes.iter().filter_map(|n| n.storage.as_ref()?.size).any(|size| size != bytes);
    differs.then(|| format!("size: {}", format_size_setting(bytes)))
}

/// Returns the confirmed growth and this master's storage settings, or `None` if the run has no growth or the node has no storage.
fn growth_and_storage<'a>(view: &StepView<'a>) -> Option<(&'a VolumeGrowth, &'a MasterStorage)> {
    view.options.volume_growth.as_ref().zip(view.node.storage.as_ref())
}

/// Returns the refusal for a grow step that is run outside `mfsctl grow`.
fn no_size_refusal() -> StepOutcome {
    StepOutcome::refused("the new size of the volume is not given", "run `mfsctl grow`")
}

/// Plans the step `grow-space`, which extends partitions and physical volumes over enlarged disks if the volume group needs that space.
fn plan_use_enlarged_disks(view: &StepView) -> StepOutcome {
    let Some((growth, storage)) = growth_and_storage(view) else { return no_size_refusal() };
    match volume_size_and_capacity(view, &growth.disks) {
        Err(refusal) => StepOutcome::Refused(refusal),
        Ok((.., capacity)) if capacity >= growth.target_bytes => {
            StepOutcome::Unchanged(format!("{} has room for {}", storage.vg, format_size(growth.target_bytes)))
        }
        Ok(_) => {
            let actions = enlarge::resize_physical_volume_actions(&measured_sizes(view, growth), lvm::extent_size(view.facts, storage));
            StepOutcome::from_actions(actions, format!("{} uses all of its disks", storage.vg))
        }
    }
}

/// Plans the step `grow-disk`, which adds the disk that the operator gave for this master to its volume group.
fn plan_add_disk(view: &StepView) -> StepOutcome {
    let Some((growth, storage)) = growth_and_storage(view) else { return no_size_refusal() };
    let Some(disk) = growth.disks.get(&view.node.name) else { return StepOutcome::Unchanged("there is no disk to add".to_owned()) };
    StepOutcome::from_result(lvm::extend_group_actions(view, storage, disk), format!("{disk} is part of {}", storage.vg))
}

/// Plans the step `grow-volume`, which extends the logical volume to the new size.
fn plan_extend_volume(view: &StepView) -> StepOutcome {
    let Some((growth, storage)) = growth_and_storage(view) else { return no_size_refusal() };
    let path = storage.lv_path();
    let Some(lv) = view.facts.blocks.logical_volume(&storage.vg, &storage.lv) else {
        return StepOutcome::refused(format!("there is no volume {path}"), "run `mfsctl provision` first");
    };
    if lv.size >= growth.target_bytes {
        return StepOutcome::Unchanged(format!("{path} has {}", format_size(lv.size)));
    }
    let title = format!("extend {path} from {} to {}", format_size(lv.size), format_size(growth.target_bytes));
    let extend =
        HostAction::run(title, ["lvextend", "-y", "-L", &format!("{}b", growth.target_bytes), &format!("{}/{}", storage.vg, storage.lv)]);
    let smaller = ["sh", "-c", IS_SMALLER_CHECK, "mfsctl-smaller", &path, &growth.target_bytes.to_string()];
    StepOutcome::Actions(vec![extend.only_if("it is smaller", smaller)])
}

/// Returns the sizes that were measured on this node before the growth.
fn measured_sizes(view: &StepView, growth: &VolumeGrowth) -> VolumeSizes {
    growth.sizes.get(&view.node.name).cloned().unwrap_or_default()
}

/// Returns whether the logical volumes of both masters already had the target size when they were measured.
fn are_both_volumes_grown(view: &StepView, growth: &VolumeGrowth) -> bool {
    let masters = view.cluster.masters();
    masters.iter().all(|n| growth.sizes.get(&n.name).is_some_and(|l| l.volume.is_some_and(|v| v >= growth.target_bytes)))
}

/// Returns whether this node's DRBD device already matched the target size when it was measured.
fn is_drbd_device_grown(view: &StepView, growth: &VolumeGrowth) -> bool {
    measured_sizes(view, growth).device.is_some_and(|device| device >= min_drbd_device_bytes(view, growth.target_bytes))
}

/// Returns an action that waits up to a minute until the DRBD device matches the target size.
fn wait_until_device_grown(view: &StepView, growth: &VolumeGrowth) -> HostAction {
    let min_bytes = min_drbd_device_bytes(view, growth.target_bytes);
    let argv = ["sh", "-c", HAS_SIZE_CHECK, "mfsctl-as-large", &view.cluster.drbd.device, &min_bytes.to_string()];
    let title = format!("wait until {} has {}", view.cluster.drbd.device, format_size(min_bytes));
    HostAction::poll(title, argv, Duration::from_secs(1), Duration::from_secs(60))
}

/// Plans the step `grow-replica`, which runs `drbdadm resize` on the Primary, provided that both sides are in sync.
fn plan_resize_drbd(view: &StepView) -> StepOutcome {
    let Some((growth, _)) = growth_and_storage(view) else { return no_size_refusal() };
    let device = &view.cluster.drbd.device;
    if are_both_volumes_grown(view, growth) && is_drbd_device_grown(view, growth) {
        return StepOutcome::Unchanged(format!("{device} uses all of both volumes"));
    }
    let resize = HostAction::run(format!("make {device} use all of both volumes"), ["drbdadm", "resize", &view.cluster.drbd.resource]);
    let resize = resize
        .require("both sides are connected and equal, and this one is Primary", drbd_state_command(view.cluster, PRIMARY_IN_SYNC_CHECK));
    StepOutcome::Actions(vec![resize, wait_until_device_grown(view, growth)])
}

/// Plans the step `grow-peer`, which waits until the standby's DRBD device has the new size too.
fn plan_wait_for_standby_device(view: &StepView) -> StepOutcome {
    let Some((growth, _)) = growth_and_storage(view) else { return no_size_refusal() };
    if is_drbd_device_grown(view, growth) {
        return StepOutcome::Unchanged(format!("{} is as large", view.cluster.drbd.device));
    }
    StepOutcome::Actions(vec![wait_until_device_grown(view, growth)])
}

/// Plans the step `grow-filesystem`, which grows XFS over the whole DRBD device and then waits for the resync of the new part.
fn plan_grow_filesystem(view: &StepView) -> StepOutcome {
    let Some((growth, _)) = growth_and_storage(view) else { return no_size_refusal() };
    let (device, path) = (&view.cluster.drbd.device, &view.cluster.mount_point);
    let sizes = measured_sizes(view, growth);
    let filled = sizes.filesystem.zip(sizes.device).is_some_and(|(fs, device)| filesystem_fills_device(fs, device));
    if filled && are_both_volumes_grown(view, growth) && is_drbd_device_grown(view, growth) {
        return StepOutcome::Unchanged(format!("the file system uses all of {device}"));
    }
    let grow = HostAction::run(format!("make the file system at {path} use all of {device}"), ["xfs_growfs", "-d", path]);
    let mounted = ["sh", "-c", XFS_MOUNTED_CHECK, "mfsctl-mounted", device, path];
    // The wait comes last: on a full volume mfsmaster cannot write its changes until there is free space, and the resync may take an hour.
    let wait = wait_until_in_sync(view.cluster, "synchronise the new part");
    StepOutcome::Actions(vec![grow.require(format!("{device} is mounted at {path}"), mounted), wait])
}

#[cfg(test)]
#[path = "grow_tests.rs"]
mod tests;

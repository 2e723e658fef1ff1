//! Creates, extends and checks volume groups.

use super::partition::{create_partition_actions, effective_layout, physical_volume_device};
use crate::fact::block::{DeviceScan, GPT_LVM, VolumeGroup};
use crate::inventory::model::{DiskLayout, MasterStorage};
use crate::step::storage::disk::{self, FormatCheck, UNSTABLE_NAMES_HINT};
use crate::step::{ActionImpact, HostAction, StepRefusal, StepView};

/// Refuses if LVM failed to list its volumes, because a volume that is not listed may still exist.
pub(super) fn require_lvm_listing(view: &StepView) -> Result<(), StepRefusal> {
    if !view.facts.blocks.lvm_failed {
        return Ok(());
    }
    Err(StepRefusal {
        found: format!(
            "LVM on {} failed to list its volumes, so it is not known what the disks hold",
            view.node.name
        ),
        fix: "run `pvs` and `lvs` there, correct what they report, then run this again".to_owned(),
    })
}

/// Returns the action that adds the device `target` to the volume group `vg`, or creates the group
/// on it if there is none. `is_pv` is true if the device is already a physical volume.
fn add_to_group_action(view: &StepView, vg: &str, target: &str, is_pv: bool) -> HostAction {
    // The alignment cannot be specified again for an existing physical volume.
    let (note, alignment): (_, &[&str]) =
        if is_pv { (", a physical volume already", &[]) } else { ("", &["--dataalignment", "1m"]) };
    let (title, program): (_, &[&str]) = match view.facts.blocks.volume_group(vg) {
        None => (format!("create volume group {vg} on {target}{note}"), &["vgcreate", "-s", "4m"]),
        Some(_) => (format!("add {target}{note} to volume group {vg}"), &["vgextend"]),
    };
    let argv = [program, alignment, &[vg, target]].concat();
    if is_pv {
        HostAction::run(title, argv)
    } else {
        HostAction::run(title, disk::checked_format_command(target, FormatCheck::Nothing, argv))
            .with_impact(ActionImpact::Formats)
    }
}

/// Returns the actions that add `disk` to the existing volume group, or none if it is already a
/// member. The rules of the first disk apply: it must be empty, partly set up by mfsctl, or named
/// in `--overwrite`. It must also have the first disk's sector size.
pub fn extend_group_actions(
    view: &StepView,
    storage: &MasterStorage,
    disk: &str,
) -> Result<Vec<HostAction>, StepRefusal> {
    let probes = &view.facts.blocks.scans;
    if probes.get(disk).is_some_and(|probe| is_disk_in_group(view, &storage.vg, probe)) {
        return Ok(Vec::new());
    }

    require_lvm_listing(view)?;
    disk::refuse_shared_disk(view, disk)?;
    // LVM before 2.03.6 allows mixed sector sizes. XFS then gets errors from the new disk and
    // cannot be mounted again.
    let sector =
        |disk: &str| probes.get(disk).map(|probe| probe.sector_size).filter(|bytes| *bytes > 0);
    if let Some((new, first)) =
        sector(disk).zip(sector(&storage.disk)).filter(|(new, first)| new != first)
    {
        return Err(StepRefusal {
            found: format!(
                "{disk} on {} has sectors of {new} bytes, {} has {first}",
                view.node.name, storage.disk
            ),
            fix: format!(
                "use a disk with sectors of {first} bytes (`lsblk -o NAME,LOG-SEC`): a volume \
                 cannot mix sector sizes"
            ),
        });
    }
    add_disk_to_group_actions(view, &storage_on_disk(storage, disk), "--disk")
}

/// Returns a copy of `storage` that uses `disk`. The disk is partitioned if the first one is, and
/// otherwise used whole.
pub(super) fn storage_on_disk(storage: &MasterStorage, disk: &str) -> MasterStorage {
    let layout = if storage.layout == DiskLayout::Partition {
        DiskLayout::Partition
    } else {
        DiskLayout::WholeDisk
    };
    MasterStorage { disk: disk.to_owned(), layout, ..storage.clone() }
}

/// Returns whether the probed disk, or one of its partitions, is a physical volume of the group
/// `vg`.
pub fn is_disk_in_group(view: &StepView, vg: &str, probe: &DeviceScan) -> bool {
    let mut device_paths =
        std::iter::once(&probe.path).chain(probe.partitions.iter().map(|p| &p.path));
    device_paths.any(|path| view.facts.blocks.physical_volume(path).is_some_and(|pv| pv.vg == vg))
}

/// Returns the actions that partition the disk, if the layout requires it, and create or extend the
/// volume group on it. The disk must be empty, partly set up by mfsctl, or named in `--overwrite`;
/// otherwise it is refused.
pub(super) fn add_disk_to_group_actions(
    view: &StepView,
    storage: &MasterStorage,
    setting: &str,
) -> Result<Vec<HostAction>, StepRefusal> {
    let storage =
        &MasterStorage { layout: effective_layout(view.facts, storage), ..storage.clone() };
    let probe = disk::require_writable_device(view, &storage.disk, setting)?;
    if storage.layout == DiskLayout::Partition
        && view.facts.blocks.device(&probe.path).is_some_and(|d| d.kind == "part")
    {
        return Err(StepRefusal {
            found: format!("{} is a partition, not a disk", storage.disk),
            fix: format!(
                "give the whole disk as {setting}, or layout: whole-disk to use the partition as \
                 it is"
            ),
        });
    }

    let is_partitioned = storage.layout == DiskLayout::Partition;
    let target =
        if is_partitioned { disk::partition_path(&probe.path, 1) } else { probe.path.clone() };
    let is_unused = disk::device_users(view, &probe.path).is_empty();
    let pv_device = physical_volume_device(storage, probe).filter(|_| is_unused);
    if pv_device.is_some_and(|pv_device| view.facts.blocks.is_orphan_pv(pv_device)) {
        return Ok(vec![
            add_to_group_action(view, &storage.vg, &target, true)
                .require(format!("{target} is not in use"), disk::unused_device_guard(&target)),
        ]);
    }

    let mut actions = Vec::new();
    if let Some(pv_device) = pv_device.filter(|pv_device| pv_device.is_empty()) {
        if is_partitioned
            && !pv_device
                .tags
                .get("PART_ENTRY_TYPE")
                .is_some_and(|t| t.eq_ignore_ascii_case(GPT_LVM))
        {
            let argv = ["parted", "-s", &probe.path, "set", "1", "lvm", "on"];
            actions.push(HostAction::run(format!("set the type of {target} to Linux LVM"), argv));
        }
    } else if is_unused && probe.is_empty() && probe.buried_fs.is_none() {
        actions.extend(create_partition_actions(view, probe));
    } else {
        actions.extend(disk::erase_disk_if_allowed(view, &storage.disk, probe)?);
        if is_partitioned {
            actions.extend(create_partition_actions(view, probe));
            // An old signature 1 MiB into the disk becomes visible again in the new partition.
            let wipe = HostAction::run(
                format!("ERASE all signatures on {target}"),
                ["wipefs", "-a", &target],
            )
            .with_impact(ActionImpact::ErasesData);
            actions.push(
                wipe.require(format!("{target} is not in use"), disk::unused_device_guard(&target)),
            );
        }
    }

    let add_to_group = add_to_group_action(view, &storage.vg, &target, false);
    let guard = if is_partitioned {
        disk::new_partition_guard(&target)
    } else {
        disk::empty_device_guard(&target)
    };
    actions.push(add_to_group.require(format!("{target} is empty"), guard));
    Ok(actions)
}

/// Refuses an existing volume group that lacks one of its disks or, unless the layout is
/// `existing-vg`, is not on the disk that the inventory names.
pub(super) fn check_existing_group(
    view: &StepView,
    storage: &MasterStorage,
    group: &VolumeGroup,
    setting: &str,
) -> Result<(), StepRefusal> {
    let blocks = &view.facts.blocks;
    let vg = &storage.vg;
    if group.attributes.chars().nth(3) == Some('p') {
        return Err(StepRefusal {
            found: format!(
                "volume group {vg} lacks one of its disks (vgs shows {})",
                group.attributes
            ),
            fix: "bring the disk back; if it is dead, see `mfsctl docs replace master disk`"
                .to_owned(),
        });
    }

    if storage.layout == DiskLayout::ExistingVg
        || blocks.scans.get(&storage.disk).is_some_and(|probe| is_disk_in_group(view, vg, probe))
    {
        return Ok(());
    }

    let paths: Vec<&str> =
        blocks.pvs.iter().filter(|p| p.vg == *vg).map(|p| p.path.as_str()).collect();
    // Another group is not suggested if this one has the volume, whose data would be left behind.
    // Only masters have a layout setting.
    let alternatives =
        match (blocks.logical_volume(vg, &storage.lv).is_none(), setting == "masters.disk") {
            (true, true) => {
                ", choose another vg, or set layout: existing-vg to use the group as it is"
            }
            (true, false) => ", or choose another volume group",
            (false, true) => ", or set layout: existing-vg to use the group as it is",
            (false, false) => "",
        };

    Err(StepRefusal {
        found: format!(
            "volume group {vg} exists on {}, not on {} as the inventory says",
            paths.join(", "),
            storage.disk
        ),
        fix: format!(
            "correct {setting} of {} in the inventory ({UNSTABLE_NAMES_HINT}){alternatives}",
            view.node.name
        ),
    })
}

//! Creates the logical volume under DRBD, with its partition, physical volume and volume group, in the same size on both masters. The entry
//! points are [`STEPS`] and [`ensure_logical_volume`].

use std::time::Duration;

use crate::fact::HostFacts;
use crate::fact::block::{DeviceScan, GPT_LVM, VolumeGroup};
use crate::fact::system::PackageFamily;
use crate::inventory::layout::high_availability::drbd_resource_file;
use crate::inventory::layout::storage::MIN_VOLUME_BYTES;
use crate::inventory::model::{DiskLayout, MasterStorage};
use crate::step::storage::disk::{self, FormatCheck, UNSTABLE_NAMES_HINT, format_exact_size, format_size};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] =
    &[StepDefinition { name: "lvm", description: "A logical volume for the metadata, the same size on both masters", plan: plan_lvm }];

const MIB: u64 = 1 << 20;
/// The size of one extent. It is passed to LVM explicitly, so that sizes can be calculated in advance.
const EXTENT_BYTES: u64 = 4 * MIB;
/// The partition's name in the GPT. It records on the disk itself that mfsctl created the partition.
pub(in crate::step) const PARTITION_NAME: &str = "mfsctl";
/// The start of the partition in sectors of 512 bytes: 1 MiB.
const FIRST_SECTOR: u64 = 2048;

/// Plans the step `lvm`, which creates and activates a master's logical volume for the metadata.
fn plan_lvm(view: &StepView) -> StepOutcome {
    let Some(storage) = &view.node.storage else { return StepOutcome::Unchanged("no volume is wanted here".to_owned()) };
    let size = view.facts.blocks.logical_volume(&storage.vg, &storage.lv).map(|lv| format_size(lv.size)).unwrap_or_default();
    StepOutcome::from_result(metadata_volume_actions(view, storage), format!("{} exists ({size})", storage.lv_path()))
}

/// Returns the actions that create and activate the metadata volume. Refuses a disk that another node uses, a size that differs from the
/// peer's, and sectors that are too large.
fn metadata_volume_actions(view: &StepView, storage: &MasterStorage) -> Result<Vec<HostAction>, StepRefusal> {
    if view.facts.files.content(&drbd_resource_file(view.cluster)).is_none() {
        disk::refuse_shared_disk(view, &storage.disk)?;
    }
    let size = matching_volume_size(view, storage)?;
    check_sector_size(view, storage)?;
    ensure_logical_volume(view, storage, size, "masters.disk", &["--addtag", NEW_DRBD_VOLUME_TAG])
}

/// Refuses to create a volume on a disk whose sectors are larger than those of the peer's file system, which the volume will receive.
///
/// DRBD would detach such a disk at the first small write, and no kernel would mount the file system. An older blkid does not report the
/// file system's sector size; the standby then detects the problem itself.
fn check_sector_size(view: &StepView, storage: &MasterStorage) -> Result<(), StepRefusal> {
    let (blocks, peer) = (&view.facts.blocks, &view.cluster.peer(view.node).name);
    let peer_device = view.peer_facts().and_then(|facts| facts.blocks.scans.get(&view.cluster.drbd.device));
    let filesystem_sector = peer_device
        .filter(|probe| probe.signature_type() == Some("xfs"))
        .and_then(|probe| probe.tags.get("BLOCK_SIZE")?.parse::<u64>().ok());
    match blocks.scans.get(&storage.disk).map(|probe| probe.sector_size).zip(filesystem_sector) {
        Some((disk_sector, filesystem_sector))
            if disk_sector > filesystem_sector && blocks.logical_volume(&storage.vg, &storage.lv).is_none() =>
        {
            Err(StepRefusal {
                found: format!(
                    "{} on {} has sectors of {disk_sector} bytes, the file system on {peer} has {filesystem_sector}",
                    storage.disk, view.node.name
                ),
                fix: format!(
                    "use a disk with sectors of {filesystem_sector} bytes (`lsblk -o NAME,LOG-SEC`): the file system cannot lie on this one"
                ),
            })
        }
        _ => Ok(()),
    }
}

/// Returns the actions that create the logical volume of `storage`, with its volume group if needed, or that activate it. It is also used
/// for the disks of chunkservers.
///
/// `bytes` must be whole extents; with `None` the volume gets all free extents. `setting` names the inventory key for messages, and
/// `lvcreate_args` are extra arguments for `lvcreate`.
pub fn ensure_logical_volume(
    view: &StepView,
    storage: &MasterStorage,
    bytes: Option<u64>,
    setting: &str,
    lvcreate_args: &[&str],
) -> Result<Vec<HostAction>, StepRefusal> {
    let blocks = &view.facts.blocks;
    let MasterStorage { vg, lv, .. } = storage;
    if blocks.logical_volume(vg, lv).is_none() {
        require_lvm_listing(view)?;
    }
    let mut actions = match blocks.volume_group(vg) {
        Some(group) => {
            check_existing_group(view, storage, group, setting)?;
            Vec::new()
        }
        None if storage.layout == DiskLayout::ExistingVg => {
            let group_names: Vec<&str> = blocks.vgs.iter().map(|v| v.name.as_str()).collect();
            let group_names = if group_names.is_empty() { "there is none".to_owned() } else { group_names.join(", ") };
            return Err(StepRefusal {
                found: format!("there is no volume group {vg} on {} ({group_names})", view.node.name),
                fix: "create it first, correct its name, or let mfsctl create it (layout: partition or whole-disk)".to_owned(),
            });
        }
        None => add_disk_to_group_actions(view, storage, setting)?,
    };
    match blocks.logical_volume(vg, lv) {
        Some(volume) if volume.is_active() => {}
        Some(_) => actions.push(HostAction::run(format!("activate {vg}/{lv}"), ["lvchange", "-a", "y", &format!("{vg}/{lv}")])),
        None => actions.push(create_volume_action(vg, lv, bytes, lvcreate_args)),
    }
    Ok(actions)
}

/// Refuses if LVM failed to list its volumes, because a volume that is not listed may still exist.
fn require_lvm_listing(view: &StepView) -> Result<(), StepRefusal> {
    if !view.facts.blocks.lvm_failed {
        return Ok(());
    }
    Err(StepRefusal {
        found: format!("LVM on {} failed to list its volumes, so it is not known what the disks hold", view.node.name),
        fix: "run `pvs` and `lvs` there, correct what they report, then run this again".to_owned(),
    })
}

/// LVM tag of a chunkserver's volume that mfsctl created and that has no file system yet.
pub const NEW_CHUNK_VOLUME_TAG: &str = "new-for-chunks";
/// LVM tag of a master's volume that mfsctl created and that has never been used.
pub const NEW_DRBD_VOLUME_TAG: &str = "new-for-drbd";

/// Returns the action that creates the logical volume `vg/lv` with `bytes`, or over all free extents. It is skipped if the volume exists.
fn create_volume_action(vg: &str, lv: &str, bytes: Option<u64>, lvcreate_args: &[&str]) -> HostAction {
    let (flag, value, size) = match bytes {
        None => ("-l", "100%FREE".to_owned(), "over all free extents".to_owned()),
        Some(bytes) => ("-L", format!("{bytes}b"), format!("of {}", format_size(bytes))),
    };
    // Free extents hold no live data. Signatures that an earlier volume left in them are wiped, or later probes would attribute them to
    // this volume.
    let argv = [&["lvcreate", "-y", "-W", "y"], lvcreate_args, &["-n", lv, flag, &value, vg]].concat();
    HostAction::run(format!("create logical volume {vg}/{lv} {size}"), argv)
        .only_if(format!("{vg}/{lv} does not exist"), ["sh", "-c", r#"! lvs "$1" >/dev/null 2>&1"#, "mfsctl-no-lv", &format!("{vg}/{lv}")])
}

/// Returns the action that adds the device `target` to the volume group `vg`, or creates the group on it if there is none. `is_pv` is true
/// if the device is already a physical volume.
fn add_to_group_action(view: &StepView, vg: &str, target: &str, is_pv: bool) -> HostAction {
    // The alignment cannot be specified again for an existing physical volume.
    let (note, alignment): (_, &[&str]) = if is_pv { (", a physical volume already", &[]) } else { ("", &["--dataalignment", "1m"]) };
    let (title, program): (_, &[&str]) = match view.facts.blocks.volume_group(vg) {
        None => (format!("create volume group {vg} on {target}{note}"), &["vgcreate", "-s", "4m"]),
        Some(_) => (format!("add {target}{note} to volume group {vg}"), &["vgextend"]),
    };
    let argv = [program, alignment, &[vg, target]].concat();
    if is_pv {
        HostAction::run(title, argv)
    } else {
        HostAction::run(title, disk::checked_format_command(target, FormatCheck::Nothing, argv))
    }
}

/// Returns the actions that add `disk` to the existing volume group, or none if it is already a member. The rules of the first disk apply:
/// it must be empty, partly set up by mfsctl, or named in `--overwrite`. It must also have the first disk's sector size.
pub fn extend_group_actions(view: &StepView, storage: &MasterStorage, disk: &str) -> Result<Vec<HostAction>, StepRefusal> {
    let probes = &view.facts.blocks.scans;
    if probes.get(disk).is_some_and(|probe| is_disk_in_group(view, &storage.vg, probe)) {
        return Ok(Vec::new());
    }
    require_lvm_listing(view)?;
    disk::refuse_shared_disk(view, disk)?;
    // LVM before 2.03.6 allows mixed sector sizes. XFS then gets errors from the new disk and cannot be mounted again.
    let sector = |disk: &str| probes.get(disk).map(|probe| probe.sector_size).filter(|bytes| *bytes > 0);
    if let Some((new, first)) = sector(disk).zip(sector(&storage.disk)).filter(|(new, first)| new != first) {
        return Err(StepRefusal {
            found: format!("{disk} on {} has sectors of {new} bytes, {} has {first}", view.node.name, storage.disk),
            fix: format!("use a disk with sectors of {first} bytes (`lsblk -o NAME,LOG-SEC`): one volume cannot lie on both kinds"),
        });
    }
    add_disk_to_group_actions(view, &storage_on_disk(storage, disk), "--disk")
}

/// Returns the bytes that `disk` would add to the volume group: 0 if it is already a member, and `None` if the survey did not find it.
pub fn added_disk_capacity(view: &StepView, storage: &MasterStorage, disk: &str) -> Option<u64> {
    if is_disk_in_group(view, &storage.vg, view.facts.blocks.scans.get(disk)?) {
        return Some(0);
    }
    usable_disk_bytes(view.facts, &storage_on_disk(storage, disk))
}

/// Returns the bytes, in whole extents, that the disk of `storage` provides to its volume group. Returns `None` if the disk was not found
/// or the layout uses an existing group.
fn usable_disk_bytes(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    let disk = facts.blocks.scans.get(&storage.disk)?.sectors * 512;
    let device = match effective_layout(facts, storage) {
        DiskLayout::Partition => partition_bytes(disk),
        DiskLayout::WholeDisk => disk,
        DiskLayout::ExistingVg => return None,
    };
    let extent = extent_size(facts, storage);
    Some(device.saturating_sub(MIB) / extent * extent)
}

/// Returns the extent size in bytes of the existing volume group, or of the group that mfsctl would create.
pub(super) fn extent_size(facts: &HostFacts, storage: &MasterStorage) -> u64 {
    facts.blocks.volume_group(&storage.vg).map_or(EXTENT_BYTES, |vg| vg.extent.max(1))
}

/// Returns a copy of `storage` that uses `disk`. The disk is partitioned if the first one is, and otherwise used whole.
fn storage_on_disk(storage: &MasterStorage, disk: &str) -> MasterStorage {
    let layout = if storage.layout == DiskLayout::Partition { DiskLayout::Partition } else { DiskLayout::WholeDisk };
    MasterStorage { disk: disk.to_owned(), layout, ..storage.clone() }
}

/// Returns the layout to use for the disk of `storage`. A multipath, encrypted or other mapped disk is never partitioned, because its
/// partitions are created and named by separate tools.
fn effective_layout(facts: &HostFacts, storage: &MasterStorage) -> DiskLayout {
    let mapped = facts.blocks.scans.get(&storage.disk).is_some_and(|probe| probe.path.starts_with("/dev/dm-"));
    if mapped && storage.layout == DiskLayout::Partition { DiskLayout::WholeDisk } else { storage.layout }
}

/// Returns whether the probed disk, or one of its partitions, is a physical volume of the group `vg`.
fn is_disk_in_group(view: &StepView, vg: &str, probe: &DeviceScan) -> bool {
    let mut device_paths = std::iter::once(&probe.path).chain(probe.partitions.iter().map(|p| &p.path));
    device_paths.any(|path| view.facts.blocks.physical_volume(path).is_some_and(|pv| pv.vg == vg))
}

/// Returns the actions that partition the disk, if the layout requires it, and create or extend the volume group on it. The disk must be
/// empty, partly set up by mfsctl, or named in `--overwrite`; otherwise it is refused.
fn add_disk_to_group_actions(view: &StepView, storage: &MasterStorage, setting: &str) -> Result<Vec<HostAction>, StepRefusal> {
    let storage = &MasterStorage { layout: effective_layout(view.facts, storage), ..storage.clone() };
    let probe = disk::require_writable_device(view, &storage.disk, setting)?;
    if storage.layout == DiskLayout::Partition && view.facts.blocks.device(&probe.path).is_some_and(|d| d.kind == "part") {
        return Err(StepRefusal {
            found: format!("{} is a partition, not a disk", storage.disk),
            fix: format!("give the whole disk as {setting}, or layout: whole-disk to use the partition as it is"),
        });
    }
    let is_partitioned = storage.layout == DiskLayout::Partition;
    let target = if is_partitioned { disk::partition_path(&probe.path, 1) } else { probe.path.clone() };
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
        if is_partitioned && !pv_device.tags.get("PART_ENTRY_TYPE").is_some_and(|t| t.eq_ignore_ascii_case(GPT_LVM)) {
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
            let wipe = HostAction::run(format!("ERASE all signatures on {target}"), ["wipefs", "-a", &target]);
            actions.push(wipe.require(format!("{target} is not in use"), disk::unused_device_guard(&target)));
        }
    }
    let add_to_group = add_to_group_action(view, &storage.vg, &target, false);
    let guard = if is_partitioned { disk::new_partition_guard(&target) } else { disk::empty_device_guard(&target) };
    actions.push(add_to_group.require(format!("{target} is empty"), guard));
    Ok(actions)
}

/// Returns the existing device on which mfsctl would create the physical volume, or `None` if the disk is not laid out for that.
///
/// For the layout `whole-disk` this is the disk itself, if it has no partition table. Otherwise it is the disk's only partition, if that
/// has mfsctl's name in a GPT.
fn physical_volume_device<'a>(storage: &MasterStorage, probe: &'a DeviceScan) -> Option<&'a DeviceScan> {
    if storage.layout == DiskLayout::WholeDisk {
        return probe.partition_table().is_none().then_some(probe);
    }
    let [part] = probe.partitions.as_slice() else { return None };
    let is_own_partition =
        probe.partition_table() == Some("gpt") && part.tags.get("PART_ENTRY_NAME").is_some_and(|name| name == PARTITION_NAME);
    is_own_partition.then_some(part)
}

/// Returns the actions that create one partition of type Linux LVM over the whole disk and wait for its device.
///
/// `sfdisk` writes table, name and type at once. On Enterprise Linux 7 and older it does not support GPT, so `parted` is used there.
fn create_partition_actions(view: &StepView, probe: &DeviceScan) -> [HostAction; 2] {
    let disk = &probe.path;
    let bytes = partition_bytes(probe.sectors * 512);
    // Both tools count in the disk's own sectors, which have 4096 bytes on some.
    let sector = probe.sector_size.max(512);
    let (start, sectors) = (FIRST_SECTOR * 512 / sector, bytes / sector);
    let title = format!("make one partition of type Linux LVM over all of {disk} ({})", format_size(bytes));
    let make = if view.facts.system.os.family() == Some(PackageFamily::Yum) {
        let (first, last) = (format!("{start}s"), format!("{}s", start + sectors - 1));
        HostAction::run(title, ["parted", "-s", disk, "mklabel", "gpt", "mkpart", PARTITION_NAME, &first, &last, "set", "1", "lvm", "on"])
    } else {
        let table = format!("label: gpt\nstart={start}, size={sectors}, type={}, name={PARTITION_NAME}\n", GPT_LVM.to_uppercase());
        HostAction::run(title, ["sfdisk", "--quiet", "--label", "gpt", disk]).with_stdin(table)
    };
    let path = disk::partition_path(disk, 1);
    // The kernel reads the table twice, the second time for udev, so the device may appear and briefly vanish again.
    let exists_check = ["sh", "-c", r#"udevadm settle -t 10; test -b "$1""#, "mfsctl", &path];
    let wait = HostAction::poll(format!("wait for {path}"), exists_check, Duration::from_millis(300), Duration::from_secs(20));
    [make.require(format!("{disk} is empty"), disk::empty_device_guard(disk)), wait]
}

/// Returns the size of the partition on a disk of `disk_bytes`: whole MiB, leaving one MiB at each end for the GPT and its backup.
fn partition_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / MIB).saturating_sub(2) * MIB
}

/// Refuses an existing volume group that lacks one of its disks or, unless the layout is `existing-vg`, is not on the disk that the
/// inventory names.
fn check_existing_group(view: &StepView, storage: &MasterStorage, group: &VolumeGroup, setting: &str) -> Result<(), StepRefusal> {
    let (blocks, vg) = (&view.facts.blocks, &storage.vg);
    if group.attributes.chars().nth(3) == Some('p') {
        return Err(StepRefusal {
            found: format!("volume group {vg} lacks one of its disks (vgs shows {})", group.attributes),
            fix: "bring the disk back; if it is dead, see `mfsctl docs replace master disk`".to_owned(),
        });
    }
    if storage.layout == DiskLayout::ExistingVg || blocks.scans.get(&storage.disk).is_some_and(|probe| is_disk_in_group(view, vg, probe)) {
        return Ok(());
    }
    let paths: Vec<&str> = blocks.pvs.iter().filter(|p| p.vg == *vg).map(|p| p.path.as_str()).collect();
    // Another group is not suggested if this one has the volume, whose data would be left behind. Only masters have a layout setting.
    let alternatives = match (blocks.logical_volume(vg, &storage.lv).is_none(), setting == "masters.disk") {
        (true, true) => ", choose another vg, or set layout: existing-vg to use the group as it is",
        (true, false) => ", or choose another volume group",
        (false, true) => ", or set layout: existing-vg to use the group as it is",
        (false, false) => "",
    };
    Err(StepRefusal {
        found: format!("volume group {vg} exists on {}, not on {} as the inventory says", paths.join(", "), storage.disk),
        fix: format!("correct {setting} of {} in the inventory ({UNSTABLE_NAMES_HINT}){alternatives}", view.node.name),
    })
}

/// Returns the largest size that a new volume can have: the free space of the group, or else the usable size of the disk. Returns `None` if
/// the survey found neither.
fn max_new_volume_bytes(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    facts.blocks.volume_group(&storage.vg).map_or_else(|| usable_disk_bytes(facts, storage), |vg| Some(vg.free))
}

/// The size that one master's volume has, or would get regardless of its peer.
struct PlannedVolumeSize {
    bytes: u64,
    exists: bool,
}

/// Returns the size of a master's existing volume, or else the inventory's size, or else all available space. Returns `None` if none of
/// these is known.
fn independent_volume_size(facts: &HostFacts, storage: &MasterStorage) -> Option<PlannedVolumeSize> {
    if let Some(lv) = facts.blocks.logical_volume(&storage.vg, &storage.lv) {
        return Some(PlannedVolumeSize { bytes: lv.size, exists: true });
    }
    let bytes = configured_volume_bytes(facts, storage).or_else(|| max_new_volume_bytes(facts, storage))?;
    Some(PlannedVolumeSize { bytes, exists: false })
}

/// Returns the inventory's size for the volume, rounded up to whole extents.
fn configured_volume_bytes(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    storage.size.map(|size| size.next_multiple_of(extent_size(facts, storage)))
}

/// Returns the size for this master's volume that makes both masters' volumes equal. `None` means all free space. DRBD would silently use
/// the smaller of two volumes.
///
/// # Errors
/// Refuses if the sizes cannot be equal, an existing volume differs from `masters.size`, or a new one does not fit or is too small for XFS.
fn matching_volume_size(view: &StepView, storage: &MasterStorage) -> Result<Option<u64>, StepRefusal> {
    let node = &view.node.name;
    let Some(own_volume) = independent_volume_size(view.facts, storage) else { return Ok(None) };
    let peer = view.cluster.peer(view.node);
    let peer_volume =
        view.peer_facts().zip(peer.storage.as_ref()).and_then(|(facts, peer_storage)| independent_volume_size(facts, peer_storage));
    if own_volume.exists {
        if let Some(size) = configured_volume_bytes(view.facts, storage).filter(|size| *size != own_volume.bytes) {
            let fix = if size > own_volume.bytes {
                "`mfsctl grow` extends the volumes of both masters; or set masters.size to the current size"
            } else {
                "set masters.size to the current size: a volume cannot be made smaller"
            };
            let found = format!(
                "{}/{} on {node} has {}, but masters.size is {}",
                storage.vg,
                storage.lv,
                format_exact_size(own_volume.bytes),
                format_exact_size(size)
            );
            return Err(StepRefusal { found, fix: fix.to_owned() });
        }
    } else if let Some(capacity) =
        max_new_volume_bytes(view.facts, storage).filter(|capacity| own_volume.bytes > *capacity || *capacity == 0)
    {
        return Err(StepRefusal {
            found: format!(
                "the volume needs {}, but {} on {node} has space for {}",
                format_exact_size(own_volume.bytes),
                storage.disk,
                format_exact_size(capacity)
            ),
            fix: match &peer_volume {
                Some(peer_volume) if peer_volume.exists && peer_volume.bytes > capacity => insufficient_space_remedy(view, storage),
                _ => "lower masters.size, or use a larger disk".to_owned(),
            },
        });
    } else if storage.size.is_some()
        && own_volume.bytes < MIN_VOLUME_BYTES
        && peer_volume.as_ref().is_none_or(|peer_volume| !peer_volume.exists)
    {
        return Err(StepRefusal {
            found: format!(
                "masters.size is {}: XFS needs 300 MiB, and DRBD and the metadata their own",
                format_exact_size(own_volume.bytes)
            ),
            fix: "set masters.size to 1GiB or more".to_owned(),
        });
    }
    let size = storage.size.map(|_| own_volume.bytes);
    let Some(peer_volume) = peer_volume else { return Ok(size) };
    if own_volume.bytes == peer_volume.bytes || (own_volume.exists && !peer_volume.exists) {
        return Ok(size);
    }
    if peer_volume.exists && !own_volume.exists && storage.size.is_none() && own_volume.bytes > peer_volume.bytes {
        return Ok(Some(peer_volume.bytes));
    }
    let describe =
        |volume: &PlannedVolumeSize| format!("{} {}", if volume.exists { "has" } else { "would get" }, format_exact_size(volume.bytes));
    Err(StepRefusal {
        found: format!(
            "the volumes of both masters must be the same size: {node} {}, {} {}",
            describe(&own_volume),
            peer.name,
            describe(&peer_volume)
        ),
        fix: if own_volume.exists && peer_volume.exists {
            format!(
                "`mfsctl grow --size {}` makes both the same size; if the masters refuse each other, `mfsctl docs volumes differ` has the steps",
                format_size_setting(own_volume.bytes.max(peer_volume.bytes))
            )
        } else if peer_volume.exists && peer_volume.bytes > own_volume.bytes {
            insufficient_space_remedy(view, storage)
        } else {
            format!("set masters.size to {} MiB or less, or use disks of one size", own_volume.bytes.min(peer_volume.bytes) / MIB)
        },
    })
}

/// Returns the remedy for a new master that has less space than the peer's volume needs. That volume cannot shrink, and `mfsctl grow
/// --disk` may have given it disks that the inventory does not name.
fn insufficient_space_remedy(view: &StepView, storage: &MasterStorage) -> String {
    let (node, MasterStorage { vg, disk, .. }) = (&view.node.name, storage);
    if view.facts.blocks.volume_group(vg).is_some() {
        return format!("the other master's volume cannot shrink: add a disk on {node} (`vgextend {vg} DISK`), then run this again");
    }
    format!(
        "the other master's volume cannot shrink: use a larger disk; or, if it lies on several disks, make the volume group on several \
         here, too (on {node}: `vgcreate {vg} {disk} DISK`), then run this again"
    )
}

/// Formats a size as it is written in the inventory and on the command line: `3GiB`, `512MiB`, or plain bytes if it is not a whole number
/// of MiB.
pub fn format_size_setting(bytes: u64) -> String {
    match bytes {
        b if b % (1 << 30) == 0 => format!("{}GiB", b >> 30),
        b if b % MIB == 0 => format!("{}MiB", b / MIB),
        b => b.to_string(),
    }
}

#[cfg(test)]
#[path = "lvm_tests.rs"]
mod tests;

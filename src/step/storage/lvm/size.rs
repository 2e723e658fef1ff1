//! Calculates the capacity of disks, and a volume size that is the same on both masters. The entry
//! point is [`matching_volume_size`].

use super::MIB;
use super::group::{is_disk_in_group, storage_on_disk};
use super::partition::{effective_layout, partition_bytes};
use crate::fact::HostFacts;
use crate::inventory::layout::storage::MIN_VOLUME_BYTES;
use crate::inventory::model::{DiskLayout, MasterStorage};
use crate::step::storage::disk::format_exact_size;
use crate::step::{StepRefusal, StepView};

/// The size of one extent. It is passed to LVM explicitly, so that sizes can be calculated in
/// advance.
pub(super) const EXTENT_BYTES: u64 = 4 * MIB;

/// Returns the bytes that `disk` would add to the volume group: 0 if it is already a member, and
/// `None` if the survey did not find it.
pub fn added_disk_capacity(view: &StepView, storage: &MasterStorage, disk: &str) -> Option<u64> {
    if is_disk_in_group(view, &storage.vg, view.facts.blocks.scans.get(disk)?) {
        return Some(0);
    }
    usable_disk_bytes(view.facts, &storage_on_disk(storage, disk))
}

/// Returns the bytes, in whole extents, that the disk of `storage` provides to its volume group.
/// Returns `None` if the disk was not found or the layout uses an existing group.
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

/// Returns the extent size in bytes of the existing volume group, or of the group that mfsctl would
/// create.
pub(in crate::step::storage) fn extent_size(facts: &HostFacts, storage: &MasterStorage) -> u64 {
    facts.blocks.volume_group(&storage.vg).map_or(EXTENT_BYTES, |vg| vg.extent.max(1))
}

/// Returns the largest size that a new volume can have: the free space of the group, or else the
/// usable size of the disk. Returns `None` if the survey found neither.
fn max_new_volume_bytes(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    facts
        .blocks
        .volume_group(&storage.vg)
        .map_or_else(|| usable_disk_bytes(facts, storage), |vg| Some(vg.free))
}

/// The size that one master's volume has, or would get regardless of its peer.
struct PlannedVolumeSize {
    bytes: u64,
    exists: bool,
}

/// Returns the size of a master's existing volume, or else the inventory's size, or else all
/// available space. Returns `None` if none of these is known.
fn independent_volume_size(
    facts: &HostFacts,
    storage: &MasterStorage,
) -> Option<PlannedVolumeSize> {
    if let Some(lv) = facts.blocks.logical_volume(&storage.vg, &storage.lv) {
        return Some(PlannedVolumeSize { bytes: lv.size, exists: true });
    }
    let bytes =
        configured_volume_bytes(facts, storage).or_else(|| max_new_volume_bytes(facts, storage))?;
    Some(PlannedVolumeSize { bytes, exists: false })
}

/// Returns the inventory's size for the volume, rounded up to whole extents.
fn configured_volume_bytes(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    storage.size.map(|size| size.next_multiple_of(extent_size(facts, storage)))
}

/// Returns the size for this master's volume that makes both masters' volumes equal. `None` means
/// all free space. DRBD would silently use the smaller of two volumes.
///
/// # Errors
/// Refuses if the sizes cannot be equal, an existing volume differs from `masters.size`, or a new
/// one does not fit or is too small for XFS.
pub(super) fn matching_volume_size(
    view: &StepView,
    storage: &MasterStorage,
) -> Result<Option<u64>, StepRefusal> {
    let Some(own_volume) = independent_volume_size(view.facts, storage) else { return Ok(None) };
    let peer = view.cluster.peer(view.node);
    let peer_volume = view
        .peer_facts()
        .zip(peer.storage.as_ref())
        .and_then(|(facts, peer_storage)| independent_volume_size(facts, peer_storage));
    check_own_volume_size(view, storage, &own_volume, peer_volume.as_ref())?;

    let size = storage.size.map(|_| own_volume.bytes);
    let Some(peer_volume) = peer_volume else { return Ok(size) };
    if own_volume.bytes == peer_volume.bytes || (own_volume.exists && !peer_volume.exists) {
        return Ok(size);
    }
    if peer_volume.exists
        && !own_volume.exists
        && storage.size.is_none()
        && own_volume.bytes > peer_volume.bytes
    {
        return Ok(Some(peer_volume.bytes));
    }

    Err(size_mismatch_refusal(view, storage, &own_volume, &peer_volume))
}

/// Refuses an existing volume that differs from `masters.size`, and a new one that does not fit or
/// is too small for XFS.
fn check_own_volume_size(
    view: &StepView,
    storage: &MasterStorage,
    own_volume: &PlannedVolumeSize,
    peer_volume: Option<&PlannedVolumeSize>,
) -> Result<(), StepRefusal> {
    let node = &view.node.name;
    if own_volume.exists {
        if let Some(size) =
            configured_volume_bytes(view.facts, storage).filter(|size| *size != own_volume.bytes)
        {
            let fix = if size > own_volume.bytes {
                "`mfsctl grow` extends the volumes of both masters; or set masters.size to the \
                 current size"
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
    } else if let Some(capacity) = max_new_volume_bytes(view.facts, storage)
        .filter(|capacity| own_volume.bytes > *capacity || *capacity == 0)
    {
        return Err(StepRefusal {
            found: format!(
                "the volume needs {}, but {} on {node} has space for {}",
                format_exact_size(own_volume.bytes),
                storage.disk,
                format_exact_size(capacity)
            ),
            fix: match peer_volume {
                Some(peer_volume) if peer_volume.exists && peer_volume.bytes > capacity => {
                    insufficient_space_remedy(view, storage)
                }
                _ => "lower masters.size, or use a larger disk".to_owned(),
            },
        });
    } else if storage.size.is_some()
        && own_volume.bytes < MIN_VOLUME_BYTES
        && peer_volume.is_none_or(|peer_volume| !peer_volume.exists)
    {
        return Err(StepRefusal {
            found: format!(
                "masters.size is {}: XFS needs 300 MiB, and DRBD and the metadata need additional \
                 space",
                format_exact_size(own_volume.bytes)
            ),
            fix: "set masters.size to 1GiB or more".to_owned(),
        });
    }
    Ok(())
}

/// Builds the refusal for volumes that cannot have the same size on both masters.
fn size_mismatch_refusal(
    view: &StepView,
    storage: &MasterStorage,
    own_volume: &PlannedVolumeSize,
    peer_volume: &PlannedVolumeSize,
) -> StepRefusal {
    let node = &view.node.name;
    let peer = view.cluster.peer(view.node);
    let describe = |volume: &PlannedVolumeSize| {
        format!(
            "{} {}",
            if volume.exists { "has" } else { "would get" },
            format_exact_size(volume.bytes)
        )
    };

    StepRefusal {
        found: format!(
            "the volumes of both masters must be the same size: {node} {}, {} {}",
            describe(own_volume),
            peer.name,
            describe(peer_volume)
        ),
        fix: if own_volume.exists && peer_volume.exists {
            format!(
                "`mfsctl grow --size {}` makes both the same size; if the masters refuse to \
                 connect, `mfsctl docs rebuild standby` has the steps",
                format_size_setting(own_volume.bytes.max(peer_volume.bytes))
            )
        } else if peer_volume.exists && peer_volume.bytes > own_volume.bytes {
            insufficient_space_remedy(view, storage)
        } else {
            format!(
                "set masters.size to {} MiB or less, or use disks of the same size",
                own_volume.bytes.min(peer_volume.bytes) / MIB
            )
        },
    }
}

/// Returns the remedy for a new master that has less space than the peer's volume needs. That
/// volume cannot shrink, and `mfsctl grow --disk` may have given it disks that the inventory does
/// not name.
fn insufficient_space_remedy(view: &StepView, storage: &MasterStorage) -> String {
    let node = &view.node.name;
    let MasterStorage { vg, disk, .. } = storage;
    if view.facts.blocks.volume_group(vg).is_some() {
        return format!(
            "the other master's volume cannot shrink: add a disk on {node} (`vgextend {vg} DISK`), \
             then run this again"
        );
    }
    format!(
        "the other master's volume cannot shrink: use a larger disk; or, if that volume spans \
         several disks, create this volume group on several disks too (on {node}: `vgcreate {vg} \
         {disk} DISK`), then run this again"
    )
}

/// Formats a size as it is written in the inventory and on the command line: `3GiB`, `512MiB`, or
/// plain bytes if it is not a whole number of MiB.
pub fn format_size_setting(bytes: u64) -> String {
    match bytes {
        b if b % (1 << 30) == 0 => format!("{}GiB", b >> 30),
        b if b % MIB == 0 => format!("{}MiB", b / MIB),
        b => b.to_string(),
    }
}

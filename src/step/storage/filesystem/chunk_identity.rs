//! Identifies the file system of a data directory by its device, its label and its fstab entry.

use moosefs::metadata::sha256_hex;

use crate::fact::HostFacts;
use crate::fact::block::DeviceScan;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{ChunkDisk, Node};
use crate::step::StepView;
use crate::step::config::fstab::{self, FstabEntry};

/// Mount options of chunk disks. With `nofail`, a missing disk does not stop the boot.
const CHUNK_MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,noexec,nofail";

/// Returns the fstab entries for this node's chunk disks, as `prepare_chunk_disks` plans them.
pub fn chunk_fstab_entries(view: &StepView) -> Vec<FstabEntry> {
    view.node.disks.iter().filter_map(|chunk| chunk_fstab_entry(view, chunk)).collect()
}

/// Returns whether mfsctl's fstab line for `path` names the probed file system by its UUID. That is
/// the case for a file system that was already mounted there before mfsctl.
pub(super) fn is_adopted_filesystem(view: &StepView, probe: &DeviceScan, path: &str) -> bool {
    let uuid = probe.tags.get("UUID").filter(|_| probe.signature_type().is_some());
    uuid.is_some_and(|uuid| managed_fstab_source(view, path) == Some(format!("UUID={uuid}")))
}

/// Returns the source field of mfsctl's line for `path` in `/etc/fstab`.
pub(super) fn managed_fstab_source(view: &StepView, path: &str) -> Option<String> {
    fstab::find_managed_entry(view.facts.files.content(FSTAB).unwrap_or_default(), path)
        .map(|entry| entry.source)
}

/// Returns mfsctl's fstab entry for a data directory, or `None` if it needs none, for example
/// because the administrator's own line mounts it.
///
/// A file system that mfsctl created is named by its label, and one that existed before by its
/// UUID. An inventory that was reconstructed from the machines names no device. The existing line
/// is then kept, or the chunks would be missing after the next boot.
fn chunk_fstab_entry(view: &StepView, chunk: &ChunkDisk) -> Option<FstabEntry> {
    let path = &chunk.path;
    let label = chunk_disk_label(&view.node.name, &chunk.path);
    let text = view.facts.files.content(FSTAB).unwrap_or_default();
    let mounted = view.facts.mounts.mounted_at(path);
    let has_foreign_entry = fstab::foreign_entries(text)
        .iter()
        .any(|(_, _, target)| fstab::is_same_mount_point(target, path));
    let Some(volume) = chunk_volume_path(chunk) else {
        return fstab::find_managed_entry(text, path).filter(|_| !has_foreign_entry);
    };

    if mounted.is_some() && has_foreign_entry {
        return None;
    }
    let probe = view.facts.blocks.scans.get(&volume);
    let preexisting = probe.filter(|p| {
        p.label() != Some(label.as_str())
            && (mounted.is_some() || is_adopted_filesystem(view, p, path))
    });
    let uuid_source =
        preexisting.and_then(|p| p.tags.get("UUID")).map(|uuid| format!("UUID={uuid}"));

    // A disk that is unreadable or was removed may come back, and then only its existing line
    // identifies it.
    let current_source = || {
        mounted
            .filter(|_| probe.and_then(DeviceScan::signature_type).is_none())
            .and_then(|_| managed_fstab_source(view, path))
    };
    let source = uuid_source.or_else(current_source).unwrap_or_else(|| format!("LABEL={label}"));
    let fs = mounted
        .map(|m| m.fs.as_str())
        .or(preexisting.and_then(DeviceScan::signature_type))
        .unwrap_or(&chunk.fs)
        .to_owned();
    Some(FstabEntry { source, target: path.clone(), fs, options: CHUNK_MOUNT_OPTIONS.to_owned() })
}

/// Returns whether the file system of a data directory has the label that mfsctl gives it.
pub(in crate::step) fn is_formatted_by_mfsctl(
    node: &Node,
    disk: &ChunkDisk,
    facts: &HostFacts,
) -> bool {
    let probe = chunk_volume_path(disk).and_then(|volume| facts.blocks.scans.get(&volume));
    probe.is_some_and(|probe| {
        probe.label() == Some(chunk_disk_label(&node.name, &disk.path).as_str())
    })
}

/// Returns the file system label for the data directory `path` on `node`. It has twelve characters,
/// the maximum for XFS. It is derived from both, so that a disk that was moved is not mistaken for
/// this directory's.
pub(in crate::step) fn chunk_disk_label(node: &str, path: &str) -> String {
    format!("mfs-{}", &sha256_hex(format!("{node}\0{path}").as_bytes())[..8])
}

/// Returns the volumes of `node`'s unmounted data directories whose label shows that they have held
/// chunks before, on this node or another. Their content is unknown.
///
/// Volumes named in `--overwrite` are left out, because they will be erased. That does not apply to
/// a volume that was formatted for this very directory, which is used as it is.
pub(in crate::step) fn unmounted_chunk_volumes(
    view: &StepView,
    node: &Node,
    facts: &HostFacts,
) -> Vec<String> {
    let is_checksum =
        |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_mfsctl_label = |volume: &str| {
        let label = facts.blocks.scans.get(volume).and_then(DeviceScan::label);
        label.and_then(|label| label.strip_prefix("mfs-")).is_some_and(is_checksum)
    };
    let will_be_erased = |disk: &ChunkDisk, volume: &str| {
        view.options.overwrite.contains(&format!("{}:{volume}", node.name))
            && !is_formatted_by_mfsctl(node, disk, facts)
    };
    let unmounted = node.disks.iter().filter(|disk| facts.mounts.mounted_at(&disk.path).is_none());
    unmounted
        .filter_map(|disk| {
            chunk_volume_path(disk)
                .filter(|volume| has_mfsctl_label(volume) && !will_be_erased(disk, volume))
        })
        .collect()
}

/// Returns the block device with a data directory's file system: its logical volume or its disk.
/// Returns `None` if the directory has no device of its own.
pub(in crate::step) fn chunk_volume_path(disk: &ChunkDisk) -> Option<String> {
    let device = disk.device.as_ref()?;
    Some(disk.lvm.as_ref().map_or_else(|| device.clone(), |(vg, lv)| format!("/dev/{vg}/{lv}")))
}

//! Checks the disks of the masters and the chunkservers. Start with [`check_master_storage`].

use crate::inventory::diagnostic::{DiagnosticCollector, Located};
use crate::inventory::document::InventoryDocument;
use crate::inventory::layout::storage::find_volume_collision;
use crate::inventory::merge::MergedNode;
use crate::inventory::model::{ChunkDisk, DiskLayout, NodeRole};
use crate::inventory::suggest::format_word_list;

/// Checks that each master has a metadata disk that is not also used for chunks, and that both
/// volumes have the same size.
pub fn check_master_storage(nodes: &[MergedNode<'_>], diagnostics: &mut DiagnosticCollector) {
    for node in nodes.iter().filter(|n| n.has_role(NodeRole::Master)) {
        let storage = &node.layer.storage;
        match (&storage.disk, storage.layout.unwrap_or(DiskLayout::Partition)) {
            (None, DiskLayout::Partition | DiskLayout::WholeDisk) => {
                diagnostics.error(
                    node.position(),
                    format!("master {:?} has no disk for the metadata", node.name()),
                    "set masters.disk, e.g. /dev/sdb, or `layout: existing-vg`",
                );
            }
            (Some(disk), DiskLayout::ExistingVg) => {
                diagnostics.warn(
                    disk.at,
                    "the disk has no effect with `layout: existing-vg`",
                    "remove it",
                );
            }
            _ => {}
        }

        let mut devices = node
            .disks
            .iter()
            .filter_map(|chunks| Some((chunks.at, chunks.value.device.as_deref()?)));
        if let Some((at, device)) = storage
            .disk
            .as_ref()
            .and_then(|disk| devices.find(|(_, device)| devices_overlap(&disk.value, device)))
        {
            diagnostics.error(
                at,
                format!("{device} of node {:?} is the metadata disk", node.name()),
                "use another disk for chunks",
            );
        }
    }

    let masters: Vec<&MergedNode<'_>> =
        nodes.iter().filter(|n| n.has_role(NodeRole::Master)).collect();
    if let [a, b] = masters.as_slice() {
        let size = |n: &MergedNode<'_>| n.layer.storage.size.as_ref().and_then(|s| s.value);
        if size(a) != size(b) {
            let at = b
                .layer
                .storage
                .size
                .as_ref()
                .or(a.layer.storage.size.as_ref())
                .map_or(b.position(), |s| s.at);
            let show = |s: Option<u64>| {
                s.map_or_else(|| "all".to_owned(), |bytes| format!("{} MiB", bytes >> 20))
            };
            let message = format!(
                "the masters' volumes differ: {} on {:?}, {} on {:?}",
                show(size(a)),
                a.name(),
                show(size(b)),
                b.name()
            );

            diagnostics.error(
                at,
                message,
                "DRBD needs the same size on both: set it once, in masters.size",
            );
        }
    }
}

/// Warns if a chunk directory or a client mount of a master collides with the mount point of the
/// metadata volume. Existing inventories may have this, so only the creation of a new volume is
/// refused.
pub fn check_volume_mount_point(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    for node in nodes.iter().filter(|n| n.has_role(NodeRole::Master)) {
        let disks = node.disks.iter().map(|d| d.value.path.as_str());
        let mounts = node.mounts.iter().filter(|m| m.value.present).map(|m| m.value.path.as_str());
        if let Some(path) = find_volume_collision(&doc.mount_point, disks, mounts) {
            diagnostics.warn(
                node.position(),
                format!(
                    "{path} of master {:?} collides with the metadata volume at {}",
                    node.name(),
                    doc.mount_point
                ),
                "use another directory, or set masters.mount_point: a failover would hide the \
                 directory's contents, or fail",
            );
        }
    }
}

/// Returns whether two devices are the same or one is a partition of the other, such as `/dev/sdb1`
/// of `/dev/sdb` or `/dev/nvme0n1p1` of `/dev/nvme0n1`.
fn devices_overlap(a: &str, b: &str) -> bool {
    let part_of = |part: &str, disk: &str| {
        part.strip_prefix(disk).is_some_and(|rest| {
            let number =
                rest.strip_prefix("-part").or_else(|| rest.strip_prefix('p')).unwrap_or(rest);
            let plain = rest == number && disk.ends_with(|c: char| c.is_ascii_digit());
            !number.is_empty() && !plain && number.chars().all(|c| c.is_ascii_digit())
        })
    };
    a == b || part_of(a, b) || part_of(b, a)
}

/// Checks that each chunkserver has disks and that no two disks of a node conflict.
pub fn check_chunkserver_disks(nodes: &[MergedNode<'_>], diagnostics: &mut DiagnosticCollector) {
    let diskless: Vec<&MergedNode<'_>> = nodes
        .iter()
        .filter(|n| {
            n.has_role(NodeRole::Chunkserver) && n.disks.is_empty() && !n.layer.has_invalid_disks
        })
        .collect();
    if let Some(first) = diskless.first() {
        let names: Vec<&str> = diskless.iter().map(|n| n.name()).collect();
        let message = match names.as_slice() {
            [name] => format!("chunkserver {name:?} has no disks"),
            names => {
                format!("{} chunkservers have no disks: {}", names.len(), format_word_list(names))
            }
        };
        diagnostics.error(
            first.position(),
            message,
            "set `chunkservers: {disks: [/mnt/mfs1]}`, or `disks:` of the node",
        );
    }

    for node in nodes {
        for (i, disk) in node.disks.iter().enumerate() {
            for other in &node.disks[..i] {
                check_disk_pair(node, other, disk, diagnostics);
            }
        }
    }
}

/// Checks that two disks of a node have separate directories and do not use the same device, unless
/// as different logical volumes.
fn check_disk_pair(
    node: &MergedNode<'_>,
    first: &Located<ChunkDisk>,
    second: &Located<ChunkDisk>,
    diagnostics: &mut DiagnosticCollector,
) {
    let a = &first.value;
    let b = &second.value;
    let place = diagnostics.format_position(first.at, second.at);
    if a.path == b.path {
        diagnostics.error(
            second.at,
            format!(
                "disk path {} of node {:?} is listed twice (first in {place})",
                b.path,
                node.name()
            ),
            "keep one",
        );
    } else if is_inside(&a.path, &b.path) || is_inside(&b.path, &a.path) {
        diagnostics.error(
            second.at,
            format!("disk paths {} and {} of node {:?} are nested", a.path, b.path, node.name()),
            "use separate directories",
        );
    }

    if let (Some(x), Some(y)) = (&a.device, &b.device)
        && devices_overlap(x, y)
        && (a.lvm.is_none() || b.lvm.is_none() || a.lvm == b.lvm)
    {
        diagnostics.error(
            second.at,
            format!("disk device {y} of node {:?} is used twice (first in {place})", node.name()),
            "give each path its own device",
        );
    }
}

/// Returns whether `path` lies strictly below `ancestor`.
pub fn is_inside(path: &str, ancestor: &str) -> bool {
    ancestor == "/" && path != "/"
        || path.strip_prefix(ancestor).is_some_and(|rest| rest.starts_with('/'))
}

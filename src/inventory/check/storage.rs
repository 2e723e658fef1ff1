//! Disks: the masters' and the chunkservers'.

use crate::inventory::diagnostic::{Findings, Placed};
use crate::inventory::document::Document;
use crate::inventory::layout::storage::collides;
use crate::inventory::merge::MergedNode;
use crate::inventory::model::{ChunkDisk, Layout, Role};
use crate::inventory::suggest::listed;

/// Each master has a disk; both volumes are of one size.
pub fn masters(nodes: &[MergedNode<'_>], findings: &mut Findings) {
    for node in nodes.iter().filter(|n| n.is(Role::Master)) {
        let storage = &node.layer.storage;
        match (&storage.disk, storage.layout.unwrap_or(Layout::Partition)) {
            (None, Layout::Partition | Layout::WholeDisk) => {
                findings.error(
                    node.at(),
                    format!("master {:?} has no disk for the metadata", node.name()),
                    "set masters.disk, e.g. /dev/sdb, or `layout: existing-vg`",
                );
            }
            (Some(disk), Layout::ExistingVg) => {
                findings.warn(disk.at, "the disk has no effect with `layout: existing-vg`", "remove it");
            }
            _ => {}
        }
        let mut devices = node.disks.iter().filter_map(|chunks| Some((chunks.at, chunks.value.device.as_deref()?)));
        if let Some((at, device)) = storage.disk.as_ref().and_then(|disk| devices.find(|(_, device)| overlaps(&disk.value, device))) {
            findings.error(at, format!("{device} of node {:?} is the disk of the metadata", node.name()), "give chunks another disk");
        }
    }
    let masters: Vec<&MergedNode<'_>> = nodes.iter().filter(|n| n.is(Role::Master)).collect();
    if let [a, b] = masters.as_slice() {
        let size = |n: &MergedNode<'_>| n.layer.storage.size.as_ref().and_then(|s| s.value);
        if size(a) != size(b) {
            let at = b.layer.storage.size.as_ref().or(a.layer.storage.size.as_ref()).map_or(b.at(), |s| s.at);
            let show = |s: Option<u64>| s.map_or_else(|| "all".to_owned(), |bytes| format!("{} MiB", bytes >> 20));
            let message = format!("the masters' volumes differ: {} on {:?}, {} on {:?}", show(size(a)), a.name(), show(size(b)), b.name());
            findings.error(at, message, "DRBD needs the same size on both: set it once, in masters.size");
        }
    }
}

/// Nothing else of a master is where its metadata volume is mounted. Earlier inventories may have it: only a new volume is refused.
pub fn volume(doc: &Document, nodes: &[MergedNode<'_>], findings: &mut Findings) {
    for node in nodes.iter().filter(|n| n.is(Role::Master)) {
        let disks = node.disks.iter().map(|d| d.value.path.as_str());
        let mounts = node.mounts.iter().filter(|m| m.value.present).map(|m| m.value.path.as_str());
        if let Some(path) = collides(&doc.mount_point, disks, mounts) {
            findings.warn(
                node.at(),
                format!("{path} of master {:?} collides with the metadata volume at {}", node.name(), doc.mount_point),
                "use another directory, or set masters.mount_point: a takeover hides what is there, or fails",
            );
        }
    }
}

/// One device is the other, or a partition of it (`/dev/sdb1` of `/dev/sdb`, `/dev/nvme0n1p1` of `/dev/nvme0n1`).
fn overlaps(a: &str, b: &str) -> bool {
    let part_of = |part: &str, disk: &str| {
        part.strip_prefix(disk).is_some_and(|rest| {
            let number = rest.strip_prefix("-part").or_else(|| rest.strip_prefix('p')).unwrap_or(rest);
            let plain = rest == number && disk.ends_with(|c: char| c.is_ascii_digit());
            !number.is_empty() && !plain && number.chars().all(|c| c.is_ascii_digit())
        })
    };
    a == b || part_of(a, b) || part_of(b, a)
}

/// Each chunkserver has disks, and none of them twice.
pub fn chunkservers(nodes: &[MergedNode<'_>], findings: &mut Findings) {
    let bare: Vec<&MergedNode<'_>> =
        nodes.iter().filter(|n| n.is(Role::Chunkserver) && n.disks.is_empty() && !n.layer.disks_broken).collect();
    if let Some(first) = bare.first() {
        let names: Vec<&str> = bare.iter().map(|n| n.name()).collect();
        let message = match names.as_slice() {
            [name] => format!("chunkserver {name:?} has no disks"),
            names => format!("{} chunkservers have no disks: {}", names.len(), listed(names)),
        };
        findings.error(first.at(), message, "set `chunkservers: {disks: [/mnt/mfs1]}`, or `disks:` of the node");
    }
    for node in nodes {
        for (i, disk) in node.disks.iter().enumerate() {
            for other in &node.disks[..i] {
                pair(node, other, disk, findings);
            }
        }
    }
}

fn pair(node: &MergedNode<'_>, first: &Placed<ChunkDisk>, second: &Placed<ChunkDisk>, findings: &mut Findings) {
    let (a, b) = (&first.value, &second.value);
    let place = findings.place(first.at, second.at);
    if a.path == b.path {
        findings.error(second.at, format!("disk path {} of node {:?} is there twice (first in {place})", b.path, node.name()), "keep one");
    } else if inside(&a.path, &b.path) || inside(&b.path, &a.path) {
        findings.error(
            second.at,
            format!("disk paths {} and {} of node {:?} are inside each other", a.path, b.path, node.name()),
            "use separate directories",
        );
    }
    if let (Some(x), Some(y)) = (&a.device, &b.device)
        && overlaps(x, y)
        && (a.lvm.is_none() || b.lvm.is_none() || a.lvm == b.lvm)
    {
        findings.error(
            second.at,
            format!("disk device {y} of node {:?} is used twice (first in {place})", node.name()),
            "each path has a device of its own",
        );
    }
}

/// Whether a path lies below another.
pub fn inside(path: &str, above: &str) -> bool {
    above == "/" && path != "/" || path.strip_prefix(above).is_some_and(|rest| rest.starts_with('/'))
}

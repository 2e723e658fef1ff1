//! LVM's physical volumes, volume groups and logical volumes, parsed from the output of `pvs` and
//! `lvs` by [`add_lvm_line`].

use super::{BlockDeviceFacts, DeviceScan};

/// A physical volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PhysicalVolume {
    /// Device.
    pub path: String,
    /// Its volume group; empty when in none.
    pub vg: String,
}

/// A volume group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeGroup {
    pub name: String,
    /// Attributes (vgs(8)): the fourth is `p` when a disk is missing.
    pub attributes: String,
    /// Bytes not given to a logical volume.
    pub free: u64,
    /// Bytes of one extent.
    pub extent: u64,
}

/// A logical volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogicalVolume {
    pub name: String,
    pub vg: String,
    /// Bytes.
    pub size: u64,
    /// Attributes (lvs(8)): the fifth is `a` when active, the sixth `o` when open.
    pub attributes: String,
}

impl LogicalVolume {
    /// Returns whether the volume is active, so that its device node exists.
    pub fn is_active(&self) -> bool {
        self.attributes.chars().nth(4) == Some('a')
    }
}

impl BlockDeviceFacts {
    pub fn volume_group(&self, name: &str) -> Option<&VolumeGroup> {
        self.vgs.iter().find(|v| v.name == name)
    }

    pub fn logical_volume(&self, vg: &str, name: &str) -> Option<&LogicalVolume> {
        self.lvs.iter().find(|l| l.vg == vg && l.name == name)
    }

    /// Returns the physical volume on the device at `path`.
    pub fn physical_volume(&self, path: &str) -> Option<&PhysicalVolume> {
        self.pvs.iter().find(|p| self.is_same_device(&p.path, path))
    }

    /// Returns whether the scanned device is a physical volume outside any volume group, so that
    /// LVM knows of no data on it.
    pub fn is_orphan_pv(&self, scan: &DeviceScan) -> bool {
        scan.signature_type() == Some("LVM2_member")
            && self.physical_volume(&scan.path).is_some_and(|pv| pv.vg.is_empty())
    }
}

/// Adds one line of `pvs` or `lvs` output to `blocks`. Eight columns describe a physical volume
/// with its group and a logical volume on it, and four describe a logical volume. Returns `None` if
/// the line is malformed.
pub(super) fn add_lvm_line(blocks: &mut BlockDeviceFacts, line: &str) -> Option<()> {
    let fields: Vec<&str> = line.trim().split('|').map(str::trim).collect();
    // For a physical volume outside any group, these fields are empty or 0.
    let bytes =
        |text: &str| if text.is_empty() { Some(0) } else { text.split('.').next()?.parse().ok() };
    match fields[..] {
        // One line for each segment, with the logical volume on it or none.
        [path, vg, attributes, free, extent, lv, lv_size, lv_attributes] => {
            if !blocks.pvs.iter().any(|p| p.path == path) {
                blocks.pvs.push(PhysicalVolume { path: path.to_owned(), vg: vg.to_owned() });
            }
            if !vg.is_empty() && blocks.volume_group(vg).is_none() {
                let free = bytes(free)?;
                let extent = bytes(extent)?;
                blocks.vgs.push(VolumeGroup {
                    name: vg.to_owned(),
                    attributes: attributes.to_owned(),
                    free,
                    extent,
                });
            }

            // The names of hidden parts of other volumes are in brackets.
            if !lv.is_empty() && !lv.starts_with('[') {
                add_logical_volume(blocks, vg, lv, bytes(lv_size)?, lv_attributes);
            }
        }
        [vg, lv, size, attributes] => add_logical_volume(blocks, vg, lv, bytes(size)?, attributes),
        ["failed"] => blocks.lvm_failed = true,
        [""] => {}
        _ => return None,
    }
    Some(())
}

/// Adds a logical volume to `blocks` unless it is already listed.
fn add_logical_volume(
    blocks: &mut BlockDeviceFacts,
    vg: &str,
    name: &str,
    size: u64,
    attributes: &str,
) {
    if blocks.logical_volume(vg, name).is_none() {
        blocks.lvs.push(LogicalVolume {
            name: name.to_owned(),
            vg: vg.to_owned(),
            size,
            attributes: attributes.to_owned(),
        });
    }
}

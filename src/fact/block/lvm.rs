//! LVM's physical volumes, volume groups and logical volumes, parsed from the output of `pvs` and `lvs` by [`lvm_line`].

use super::{Blocks, Probe};

/// A physical volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pv {
    /// Device.
    pub path: String,
    /// Its volume group; empty when in none.
    pub vg: String,
}

/// A volume group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vg {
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
pub struct Lv {
    pub name: String,
    pub vg: String,
    /// Bytes.
    pub size: u64,
    /// Attributes (lvs(8)): the fifth is `a` when active, the sixth `o` when open.
    pub attributes: String,
}

impl Lv {
    /// Whether its device exists.
    pub fn is_active(&self) -> bool {
        self.attributes.chars().nth(4) == Some('a')
    }
}

impl Blocks {
    pub fn vg(&self, name: &str) -> Option<&Vg> {
        self.vgs.iter().find(|v| v.name == name)
    }

    pub fn lv(&self, vg: &str, name: &str) -> Option<&Lv> {
        self.lvs.iter().find(|l| l.vg == vg && l.name == name)
    }

    /// The physical volume on a device.
    pub fn pv(&self, path: &str) -> Option<&Pv> {
        self.pvs.iter().find(|p| self.same(&p.path, path))
    }

    /// Whether a device is a physical volume that belongs to no group: LVM knows of no data in it.
    pub fn is_orphan(&self, probe: &Probe) -> bool {
        probe.fs() == Some("LVM2_member") && self.pv(&probe.path).is_some_and(|pv| pv.vg.is_empty())
    }
}

/// Eight columns are a physical volume with its group and a logical volume on it, four a logical volume.
pub(super) fn lvm_line(blocks: &mut Blocks, line: &str) -> Option<()> {
    let fields: Vec<&str> = line.trim().split('|').map(str::trim).collect();
    // Fields of no volume group are empty or 0.
    let bytes = |text: &str| if text.is_empty() { Some(0) } else { text.split('.').next()?.parse().ok() };
    match fields[..] {
        // One line for each segment, with the logical volume on it or none.
        [path, vg, attributes, free, extent, lv, lv_size, lv_attributes] => {
            if !blocks.pvs.iter().any(|p| p.path == path) {
                blocks.pvs.push(Pv { path: path.to_owned(), vg: vg.to_owned() });
            }
            if !vg.is_empty() && blocks.vg(vg).is_none() {
                let (free, extent) = (bytes(free)?, bytes(extent)?);
                blocks.vgs.push(Vg { name: vg.to_owned(), attributes: attributes.to_owned(), free, extent });
            }
            // Hidden parts of other volumes stand in brackets.
            if !lv.is_empty() && !lv.starts_with('[') {
                volume(blocks, vg, lv, bytes(lv_size)?, lv_attributes);
            }
        }
        [vg, lv, size, attributes] => volume(blocks, vg, lv, bytes(size)?, attributes),
        ["failed"] => blocks.lvm_failed = true,
        [""] => {}
        _ => return None,
    }
    Some(())
}

fn volume(blocks: &mut Blocks, vg: &str, name: &str, size: u64, attributes: &str) {
    if blocks.lv(vg, name).is_none() {
        blocks.lvs.push(Lv { name: name.to_owned(), vg: vg.to_owned(), size, attributes: attributes.to_owned() });
    }
}

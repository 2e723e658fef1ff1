//! Sizes of the metadata volume's three layers, logical volume, DRBD device and file system, and of the disks below.

use super::{FactError, Question};
use crate::inventory::model::{Cluster, Node};
use crate::remote::shell;

const NAME: &str = "growth";

/// Bytes of each layer on one master.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct Layers {
    /// The logical volume; `None` when it is not there.
    pub volume: Option<u64>,
    /// The DRBD device; `None` when it is not up.
    pub device: Option<u64>,
    /// The file system's data section, where it is mounted.
    pub filesystem: Option<u64>,
    /// The physical volumes of its volume group.
    #[serde(skip)]
    pub below: Vec<Below>,
}

/// A physical volume, and the device it lies on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Below {
    /// The device, with links resolved: `/dev/sdb1`.
    pub path: String,
    /// Bytes of its extents.
    pub extents: u64,
    /// Bytes before the first of them.
    pub first: u64,
    /// Bytes of the device.
    pub device: u64,
    /// Where the device is a partition.
    pub partition: Option<Partition>,
}

/// Place of a partition on its disk; all sizes are bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partition {
    /// The disk: `/dev/sdb`.
    pub disk: String,
    /// Its size.
    pub bytes: u64,
    /// Its sectors, in which tools for partitions count.
    pub sector: u64,
    /// Where the partition begins.
    pub start: u64,
    /// Where the last partition of the disk ends.
    pub last: u64,
    /// Partitions of the disk.
    pub count: u64,
    /// What can enlarge it there.
    pub tool: Tool,
    /// Type as in the table: a UUID in a GPT, `0x8e` in an MBR.
    pub kind: String,
}

/// A program that enlarges a partition in use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Tool {
    /// The one of util-linux.
    #[default]
    Sfdisk,
    /// Where the other one is too old.
    Parted,
    /// Both are too old, or missing.
    Missing,
}

/// Sets `tool`. sfdisk uses the space behind an old second GPT since util-linux 2.32: Enterprise Linux 7 and Ubuntu 18.04 have older ones.
/// parted has `resizepart` since 3.2, in Enterprise Linux 7 since 3.1-29 (7.5).
const TOOL: &str = r#"tool=sfdisk
case $(sfdisk --version 2>/dev/null) in '' | *' 2.'[12]* | *' 2.3'[01]*)
  tool=parted
  parted --help 2>/dev/null | grep -q resizepart || tool=missing ;;
esac
"#;

/// `$1` logical volume, `$2` DRBD device, `$3` mount point, `$4` volume group. A secondary's device cannot be opened: its size is the
/// kernel's word.
///
/// The kernel notices by itself that a virtio disk has grown, of a SCSI disk it must be told to ask: that changes nothing else. Of a
/// multipath disk each path is asked: `multipathd resize map` goes by the size that the kernel knows of them.
///
/// A second metadata area lies at the end of a physical volume and takes room that LVM does not tell: such volumes are left out.
const SCRIPT: &str = r#"[ ! -b "$1" ] || echo "volume $(blockdev --getsize64 "$1")"
sectors=/sys/class/block/${2##*/}/size
if [ -r "$sectors" ]; then read -r n <"$sectors"; echo "device $((n * 512))"; fi
if grep -q "^$2 $3 xfs " /proc/mounts; then
  xfs_info "$3" | sed -n 's/^data *= *bsize=\([0-9]*\) *blocks=\([0-9]*\),.*/filesystem \1 \2/p'
fi
pvs --noheadings --separator '|' --units b --nosuffix -o vg_name,pv_mda_count,pv_name,pv_size,pe_start 2>/dev/null |
while IFS=' |' read -r group areas pv extents first; do
  [ "$group" = "$4" ] && [ "$areas" -lt 2 ] || continue
  pv=$(readlink -f "$pv")
  at=/sys/class/block/${pv##*/}
  [ -r "$at/size" ] || continue
  disk=$at
  [ ! -e "$at/partition" ] || disk=$(readlink -f "$at/..")
  for path in "$disk" "$disk"/slaves/*; do
    [ ! -w "$path/device/rescan" ] || echo 1 >"$path/device/rescan"
  done
  read -r size <"$at/size"
  echo "pv $pv ${extents%.*} ${first%.*} $((size * 512))"
  [ "$disk" != "$at" ] || continue
  count=0 last=0
  for part in "$disk"/*/partition; do
    read -r start <"${part%/*}/start"
    read -r size <"${part%/*}/size"
    count=$((count + 1))
    [ $((start + size)) -le "$last" ] || last=$((start + size))
  done
  read -r start <"$at/start"
  read -r size <"$disk/size"
  read -r sector <"$disk/queue/logical_block_size"
  # From the disk: blkid says nothing of a partition whose size the kernel has not learned yet.
  kind=$(partx -sgo TYPE -n "$(cat "$at/partition")" "/dev/${disk##*/}")
  echo "disk /dev/${disk##*/} $((size * 512)) $sector $((start * 512)) $((last * 512)) $count $tool $kind"
done
:
"#;

/// Asks a master; other nodes have no such volume.
pub fn ask(cluster: &Cluster, node: &Node) -> Option<Question> {
    let storage = node.storage.as_ref()?;
    let words = [storage.lv_path(), cluster.drbd.device.clone(), cluster.mount_point.clone(), storage.vg.clone()];
    Some(Question { name: NAME.to_owned(), script: format!("set -- {}\n{TOOL}{SCRIPT}", shell::join(&words)) })
}

pub fn parse(answer: &str) -> Result<Layers, FactError> {
    let mut layers = Layers::default();
    for line in answer.lines() {
        let error = || FactError::new(NAME, "a layer and its bytes", line);
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |word: &str| word.parse::<u64>().map_err(|_| error());
        match words.as_slice() {
            ["volume", bytes] => layers.volume = Some(number(bytes)?),
            ["device", bytes] => layers.device = Some(number(bytes)?).filter(|b| *b > 0),
            ["filesystem", block, blocks] => layers.filesystem = number(block)?.checked_mul(number(blocks)?),
            ["pv", path, extents, first, device] => layers.below.push(Below {
                path: (*path).to_owned(),
                extents: number(extents)?,
                first: number(first)?,
                device: number(device)?,
                partition: None,
            }),
            ["disk", disk, bytes, sector, start, last, count, tool, kind @ ..] => {
                let partition = Partition {
                    disk: (*disk).to_owned(),
                    bytes: number(bytes)?,
                    sector: number(sector)?,
                    start: number(start)?,
                    last: number(last)?,
                    count: number(count)?,
                    tool: match *tool {
                        "sfdisk" => Tool::Sfdisk,
                        "parted" => Tool::Parted,
                        _ => Tool::Missing,
                    },
                    kind: kind.concat(),
                };
                layers.below.last_mut().ok_or_else(error)?.partition = Some(partition);
            }
            _ => return Err(error()),
        }
    }
    Ok(layers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    #[test]
    fn layers_are_read_as_far_as_they_are_there() {
        let all = parse("volume 805306368\ndevice 805244928\nfilesystem 4096 131063\n").unwrap();
        assert_eq!((all.volume, all.device, all.filesystem), (Some(805_306_368), Some(805_244_928), Some(4096 * 131_063)));
        assert_eq!(parse("device 0\n").unwrap(), Layers::default(), "a device without a disk has no size");
        assert!(parse("volume\n").is_err() && parse("volume much\n").is_err());
    }

    /// The kernel's files stand in a directory, and shell functions for the programs.
    #[test]
    fn what_lies_below_is_told_after_the_disk_was_asked() {
        let dir = Folder::with(&[
            ("sdx/size", "6291456\n"),
            ("sdx/queue/logical_block_size", "512\n"),
            ("sdx/device/rescan", ""),
            ("sdx/sdx1/partition", "1\n"),
            ("sdx/sdx1/start", "2048\n"),
            ("sdx/sdx1/size", "2093056\n"),
            ("vdx/size", "4194304\n"),
            ("vdx/slaves/sdy/device/rescan", ""),
        ]);
        for (name, target) in [("class/sdx", "sdx"), ("class/sdx1", "sdx/sdx1"), ("class/vdx", "vdx")] {
            dir.link(name, &dir.at(target));
        }
        let programs = r#"pvs() {
  printf '  %s\n' 'vg|1|/dev/sdx1|1069547520|1048576' 'vg|1|/dev/vdx|2143289344|1048576' 'vg|2|/dev/vdx|4194304|1048576' \
    'other|1|/dev/vdx|4194304|1048576' '|1|/dev/vdx|0|0' 'vg|1|[unknown]|4194304|0'
}
partx() { echo e6d6d379-f507-44c2-a23c-238f2a3df928; }
tool=parted
set -- /dev/vg/no /dev/no /no vg
"#;
        let script = format!("{programs}{}", SCRIPT.replace("/sys/class/block", &dir.at("class")));
        let layers = parse(&printed(&script)).unwrap();
        let partition = Partition {
            disk: "/dev/sdx".into(),
            bytes: 3 << 30,
            sector: 512,
            start: 1 << 20,
            last: 1023 << 20,
            count: 1,
            tool: Tool::Parted,
            kind: crate::fact::block::GPT_LVM.into(),
        };
        let first = Below { path: "/dev/sdx1".into(), extents: 1020 << 20, first: 1 << 20, device: 1022 << 20, partition: Some(partition) };
        let second = Below { path: "/dev/vdx".into(), extents: 2044 << 20, first: 1 << 20, device: 2 << 30, partition: None };
        assert_eq!(layers.below, [first, second]);
        for asked in ["sdx", "vdx/slaves/sdy"] {
            assert_eq!(std::fs::read_to_string(format!("{dir}/{asked}/device/rescan")).unwrap(), "1\n", "{asked}");
        }
        assert!(parse("disk /dev/sdx 1 512 0 0 1 sfdisk\n").is_err(), "of no volume");
    }

    #[test]
    fn partitions_are_left_to_a_program_that_can_enlarge_them() {
        for (sfdisk, parted, tool) in [
            ("sfdisk from util-linux 2.38.1", "", "sfdisk"),
            ("sfdisk from util-linux 2.32", "", "sfdisk"),
            ("sfdisk from util-linux 2.31.1", "  resizepart NUMBER END", "parted"),
            ("sfdisk from util-linux 2.23.2", "  rescue START END", "missing"),
            ("", "", "missing"),
        ] {
            let script = format!("sfdisk() {{ echo '{sfdisk}'; }}\nparted() {{ echo '{parted}'; }}\n{TOOL}echo $tool");
            assert_eq!(printed(&script).trim(), tool, "{sfdisk}");
        }
    }

    #[test]
    fn the_word_of_xfs_info_is_understood() {
        let text = "meta-data=/dev/drbd0 isize=512 agcount=4, agsize=32766 blks\n\
            data     =                       bsize=4096   blocks=131063, imaxpct=25\n\
            log      =internal log           bsize=4096   blocks=16384, version=2\n";
        let expression = SCRIPT.split("sed -n '").nth(1).unwrap().split('\'').next().unwrap();
        let said = printed(&format!("printf %s '{text}' | sed -n '{expression}'"));
        assert_eq!(said, "filesystem 4096 131063\n");
    }
}

//! Probes the sizes of the metadata volume's three layers (logical volume, DRBD device and file
//! system) and of the disks below them. The entry points are [`volume_size_probe`] and
//! [`parse_volume_sizes`].

use remote::shell;

use super::{FactError, ShellProbe};
use crate::inventory::model::{Cluster, Node};

const NAME: &str = "growth";

/// The size in bytes of each layer of the metadata volume on one master.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct VolumeSizes {
    /// The logical volume; `None` when it is not there.
    pub volume: Option<u64>,
    /// The DRBD device; `None` when it is not up.
    pub device: Option<u64>,
    /// The file system's data section, where it is mounted.
    pub filesystem: Option<u64>,
    /// The physical volumes of its volume group.
    #[serde(skip)]
    pub physical_volumes: Vec<PhysicalVolumeSize>,
}

/// The size of a physical volume and of the device that holds it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PhysicalVolumeSize {
    /// The device, with links resolved: `/dev/sdb1`.
    pub path: String,
    /// Total size of its extents.
    pub extent_bytes: u64,
    /// Offset of the first extent in bytes.
    pub first_extent_offset: u64,
    /// Bytes of the device.
    pub device_bytes: u64,
    /// Set if the device is a partition.
    pub partition: Option<PartitionGeometry>,
}

/// The position of a partition on its disk. All sizes are in bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionGeometry {
    /// The disk: `/dev/sdb`.
    pub disk: String,
    /// The disk's size.
    pub disk_bytes: u64,
    /// The disk's logical sector size, which is the unit of partitioning tools.
    pub sector_size: u64,
    /// Where the partition begins.
    pub start: u64,
    /// Where the last partition of the disk ends.
    pub last_partition_end: u64,
    /// The number of partitions on the disk.
    pub partition_count: u64,
    /// The program on the node that can enlarge the partition.
    pub tool: PartitionTool,
    /// Type as in the table: a UUID in a GPT, `0x8e` in an MBR.
    pub kind: String,
}

/// A program that enlarges a partition in use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PartitionTool {
    /// sfdisk from util-linux.
    #[default]
    Sfdisk,
    /// parted, which is used if sfdisk is too old.
    Parted,
    /// Both are too old, or missing.
    Missing,
}

/// Shell that sets the variable `tool`. sfdisk can use the space behind an outdated backup GPT
/// since util-linux 2.32; Enterprise Linux 7 and Ubuntu 18.04 have older versions. parted has
/// `resizepart` since 3.2, and in Enterprise Linux 7 since 3.1-29 (7.5).
const DETECT_TOOL_SCRIPT: &str = r#"tool=sfdisk
case $(sfdisk --version 2>/dev/null) in '' | *' 2.'[12]* | *' 2.3'[01]*)
  tool=parted
  parted --help 2>/dev/null | grep -q resizepart || tool=missing ;;
esac
"#;

/// The probe's script. Its arguments are `$1` the logical volume, `$2` the DRBD device, `$3` the
/// mount point and `$4` the volume group. A Secondary's device cannot be opened, so its size is
/// read from sysfs.
///
/// The kernel notices by itself that a virtio disk has grown, but a SCSI disk needs a rescan, which
/// changes nothing else. Each path of a multipath disk is rescanned, because
/// `multipathd resize map` uses the sizes that the kernel knows for the paths.
///
/// A second metadata area lies at the end of a physical volume and takes space that LVM does not
/// report, so such volumes are omitted.
const SCRIPT: &str = include_str!("volume_sizes/probe.sh");

/// Builds the probe that rescans the disks under a master's metadata volume and measures each
/// layer. Returns `None` for a node without metadata storage.
pub fn volume_size_probe(cluster: &Cluster, node: &Node) -> Option<ShellProbe> {
    let storage = node.storage.as_ref()?;
    let args = [
        storage.lv_path(),
        cluster.drbd.device.clone(),
        cluster.mount_point.clone(),
        storage.vg.clone(),
    ];
    Some(ShellProbe {
        name: NAME.to_owned(),
        script: format!("set -- {}\n{DETECT_TOOL_SCRIPT}{SCRIPT}", shell::shell_join(&args)),
    })
}

/// Parses the output of [`volume_size_probe`].
pub fn parse_volume_sizes(output: &str) -> Result<VolumeSizes, FactError> {
    let mut layers = VolumeSizes::default();
    for line in output.lines() {
        let error = || FactError::new(NAME, "a layer and its bytes", line);
        let fields: Vec<&str> = line.split_whitespace().collect();
        let number = |word: &str| word.parse::<u64>().map_err(|_| error());
        match fields.as_slice() {
            ["volume", bytes] => layers.volume = Some(number(bytes)?),
            ["device", bytes] => layers.device = Some(number(bytes)?).filter(|b| *b > 0),
            ["filesystem", block, blocks] => {
                layers.filesystem = number(block)?.checked_mul(number(blocks)?)
            }
            ["pv", path, extents, first, device] => {
                layers.physical_volumes.push(PhysicalVolumeSize {
                    path: (*path).to_owned(),
                    extent_bytes: number(extents)?,
                    first_extent_offset: number(first)?,
                    device_bytes: number(device)?,
                    partition: None,
                })
            }
            ["disk", disk, bytes, sector, start, last, count, tool, kind @ ..] => {
                let partition = PartitionGeometry {
                    disk: (*disk).to_owned(),
                    disk_bytes: number(bytes)?,
                    sector_size: number(sector)?,
                    start: number(start)?,
                    last_partition_end: number(last)?,
                    partition_count: number(count)?,
                    tool: match *tool {
                        "sfdisk" => PartitionTool::Sfdisk,
                        "parted" => PartitionTool::Parted,
                        _ => PartitionTool::Missing,
                    },
                    kind: kind.concat(),
                };
                layers.physical_volumes.last_mut().ok_or_else(error)?.partition = Some(partition);
            }
            _ => return Err(error()),
        }
    }
    Ok(layers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn parses_the_layers_that_exist() {
        let all =
            parse_volume_sizes("volume 805306368\ndevice 805244928\nfilesystem 4096 131063\n")
                .unwrap();
        assert_eq!(
            (all.volume, all.device, all.filesystem),
            (Some(805_306_368), Some(805_244_928), Some(4096 * 131_063))
        );
        assert_eq!(
            parse_volume_sizes("device 0\n").unwrap(),
            VolumeSizes::default(),
            "a device without a disk has no size"
        );
        assert!(
            parse_volume_sizes("volume\n").is_err() && parse_volume_sizes("volume much\n").is_err()
        );
    }

    /// A directory stands in for sysfs, and shell functions stand in for the programs.
    #[test]
    fn physical_volumes_are_reported_after_a_rescan() {
        let dir = FakeNodeDir::with_files(&[
            ("sdx/size", "6291456\n"),
            ("sdx/queue/logical_block_size", "512\n"),
            ("sdx/device/rescan", ""),
            ("sdx/sdx1/partition", "1\n"),
            ("sdx/sdx1/start", "2048\n"),
            ("sdx/sdx1/size", "2093056\n"),
            ("vdx/size", "4194304\n"),
            ("vdx/slaves/sdy/device/rescan", ""),
        ]);

        for (name, target) in
            [("class/sdx", "sdx"), ("class/sdx1", "sdx/sdx1"), ("class/vdx", "vdx")]
        {
            dir.symlink(name, &dir.path_of(target));
        }

        let programs = r#"pvs() {
  printf '  %s\n' 'vg|1|/dev/sdx1|1069547520|1048576' 'vg|1|/dev/vdx|2143289344|1048576' 'vg|2|/dev/vdx|4194304|1048576' \
    'other|1|/dev/vdx|4194304|1048576' '|1|/dev/vdx|0|0' 'vg|1|[unknown]|4194304|0'
}
partx() { echo e6d6d379-f507-44c2-a23c-238f2a3df928; }
tool=parted
set -- /dev/vg/no /dev/no /no vg
"#;
        let script =
            format!("{programs}{}", SCRIPT.replace("/sys/class/block", &dir.path_of("class")));
        let layers = parse_volume_sizes(&run_shell(&script)).unwrap();
        let partition = PartitionGeometry {
            disk: "/dev/sdx".into(),
            disk_bytes: 3 << 30,
            sector_size: 512,
            start: 1 << 20,
            last_partition_end: 1023 << 20,
            partition_count: 1,
            tool: PartitionTool::Parted,
            kind: crate::fact::block::GPT_LVM.into(),
        };

        let first = PhysicalVolumeSize {
            path: "/dev/sdx1".into(),
            extent_bytes: 1020 << 20,
            first_extent_offset: 1 << 20,
            device_bytes: 1022 << 20,
            partition: Some(partition),
        };
        let second = PhysicalVolumeSize {
            path: "/dev/vdx".into(),
            extent_bytes: 2044 << 20,
            first_extent_offset: 1 << 20,
            device_bytes: 2 << 30,
            partition: None,
        };

        assert_eq!(layers.physical_volumes, [first, second]);
        for rescanned in ["sdx", "vdx/slaves/sdy"] {
            assert_eq!(
                std::fs::read_to_string(format!("{dir}/{rescanned}/device/rescan")).unwrap(),
                "1\n",
                "{rescanned}"
            );
        }
        assert!(parse_volume_sizes("disk /dev/sdx 1 512 0 0 1 sfdisk\n").is_err(), "of no volume");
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
            let script = format!(
                "sfdisk() {{ echo '{sfdisk}'; }}\n\
                 parted() {{ echo '{parted}'; }}\n\
                 {DETECT_TOOL_SCRIPT}echo $tool"
            );
            assert_eq!(run_shell(&script).trim(), tool, "{sfdisk}");
        }
    }

    #[test]
    fn parses_xfs_info_output() {
        let text = "meta-data=/dev/drbd0 isize=512 agcount=4, agsize=32766 blks\n\
                    data     =                       bsize=4096   blocks=131063, imaxpct=25\n\
                    log      =internal log           bsize=4096   blocks=16384, version=2\n";
        let expression = SCRIPT.split("sed -n '").nth(1).unwrap().split('\'').next().unwrap();
        let output = run_shell(&format!("printf %s '{text}' | sed -n '{expression}'"));
        assert_eq!(output, "filesystem 4096 131063\n");
    }
}

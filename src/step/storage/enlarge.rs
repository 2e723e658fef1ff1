//! Extends partitions and physical volumes into the new space of disks that were enlarged, as
//! virtual disks can be. The entry point is [`resize_physical_volume_actions`].
//!
//! A partition is extended only if it is the only one on its disk. That is how mfsctl partitions
//! disks, and how unmanaged clusters are usually built.

use crate::fact::block::GPT_LVM;
use crate::fact::volume_sizes::{
    PartitionGeometry, PartitionTool, PhysicalVolumeSize, VolumeSizes,
};
use crate::step::HostAction;
use crate::step::storage::disk::format_size;

const MIB: u64 = 1 << 20;
/// The MBR partition type for Linux LVM.
const MBR_LVM: &str = "0x8e";
/// The smallest amount of unused space after a partition that is reported.
const MIN_REPORTED_BYTES: u64 = 64 * MIB;

/// Shell check that succeeds while the device `$1` has fewer than `$2` bytes.
pub(super) const IS_SMALLER_CHECK: &str = r#"[ "$(blockdev --getsize64 "$1")" -lt "$2" ]"#;
/// Shell check that succeeds once the device `$1` has at least `$2` bytes.
pub(super) const HAS_SIZE_CHECK: &str = r#"read -r n <"/sys/class/block/${1##*/}/size" && [ $((n * 512)) -ge "$2" ] && exit 0
echo "$1 has $((n * 512)) bytes, not $2" >&2; exit 1"#;
/// Moves the end of partition `$2` of the disk `$1` to `$3`.
///
/// With `-s`, this version of parted leaves the backup GPT at the old end of the disk, and then
/// finds no free space. It moves the backup only in interactive mode, so the script answers its
/// prompts. If the backup was lost, parted first prompts whether to continue.
const PARTED_RESIZE_SCRIPT: &str = r#"printf 'Fix\nOK\nFix\nOK\n' | parted ---pretend-input-tty "$1" print && parted -s "$1" resizepart "$2" "$3""#;

/// Returns whether the partition's type is Linux LVM, in a GPT or an MBR.
fn is_lvm_partition(partition: &PartitionGeometry) -> bool {
    partition.kind.eq_ignore_ascii_case(GPT_LVM) || partition.kind == MBR_LVM
}

/// Returns whether a partition can be extended: it is the only one on its disk, has the type Linux
/// LVM, and a suitable tool is installed.
fn can_grow_partition(partition: &PartitionGeometry) -> bool {
    partition.partition_count == 1
        && is_lvm_partition(partition)
        && partition.tool != PartitionTool::Missing
}

/// Returns the largest size, in bytes, that the device of a physical volume can reach. A partition
/// that can grow ends where a new one would.
fn max_device_bytes(physical_volume: &PhysicalVolumeSize) -> u64 {
    let Some(partition) =
        physical_volume.partition.as_ref().filter(|partition| can_grow_partition(partition))
    else {
        return physical_volume.device_bytes;
    };
    // An MBR counts sectors in 32 bits.
    let table_limit = if partition.kind == MBR_LVM {
        u64::from(u32::MAX) * partition.sector_size
    } else {
        u64::MAX
    };
    let end = (partition.disk_bytes / MIB).saturating_sub(1).min(table_limit / MIB) * MIB;
    end.saturating_sub(partition.start).max(physical_volume.device_bytes)
}

/// Returns the bytes, in whole extents, that a physical volume gains by using all of its disk.
fn physical_volume_gain(physical_volume: &PhysicalVolumeSize, extent_size: u64) -> u64 {
    (max_device_bytes(physical_volume).saturating_sub(physical_volume.first_extent_offset)
        / extent_size
        * extent_size)
        .saturating_sub(physical_volume.extent_bytes)
}

/// Returns the bytes, in whole extents, that the volume group gains if each physical volume uses
/// all of its disk.
pub fn volume_group_gain(sizes: &VolumeSizes, extent_size: u64) -> u64 {
    sizes
        .physical_volumes
        .iter()
        .map(|physical_volume| physical_volume_gain(physical_volume, extent_size))
        .sum()
}

/// Returns a message, with the reason, for each partition that is followed by free space and cannot
/// be extended into it.
pub fn describe_unusable_space(sizes: &VolumeSizes) -> Vec<String> {
    let mut unused = Vec::new();
    for (path, partition) in sizes.physical_volumes.iter().filter_map(|physical_volume| {
        Some((&physical_volume.path, physical_volume.partition.as_ref()?))
    }) {
        let disk = &partition.disk;
        let free = partition.disk_bytes.saturating_sub(partition.last_partition_end);
        if can_grow_partition(partition) || free < MIN_REPORTED_BYTES {
            continue;
        }
        let reason = match partition.partition_count {
            1 if is_lvm_partition(partition) => "parted is missing or too old".to_owned(),
            1 => format!("the type of {path} is not Linux LVM"),
            count => format!("{disk} has {count} partitions"),
        };
        unused.push(format!(
            "{} at the end of {disk} are not used, because {reason}: enlarge {path} yourself, or \
             use --disk",
            format_size(free)
        ));
    }
    unused
}

/// Returns the actions that extend the partitions and physical volumes of the volume group over all
/// of their disks.
pub fn resize_physical_volume_actions(sizes: &VolumeSizes, extent_size: u64) -> Vec<HostAction> {
    let mut actions = Vec::new();
    for physical_volume in sizes
        .physical_volumes
        .iter()
        .filter(|physical_volume| physical_volume_gain(physical_volume, extent_size) > 0)
    {
        let path = &physical_volume.path;
        let bytes = max_device_bytes(physical_volume);
        if let Some(partition) =
            physical_volume.partition.as_ref().filter(|_| bytes > physical_volume.device_bytes)
        {
            actions.push(enlarge_partition_action(physical_volume, partition, bytes));
            actions.push(HostAction::run(
                format!("tell the kernel the new size of {path}"),
                ["partx", "-u", &partition.disk],
            ));
        }

        let title = format!(
            "resize physical volume {path} from {} to {}",
            format_size(physical_volume.first_extent_offset + physical_volume.extent_bytes),
            format_size(bytes)
        );
        let size_guard = ["sh", "-c", HAS_SIZE_CHECK, "mfsctl-as-large", path, &bytes.to_string()];
        actions.push(
            HostAction::run(title, ["pvresize", path])
                .require(format!("{path} has {}", format_size(bytes)), size_guard),
        );
    }
    actions
}

/// Returns the action that enlarges a partition in use to `bytes`. It changes only the table on the
/// disk, which the kernel does not reread by itself.
fn enlarge_partition_action(
    physical_volume: &PhysicalVolumeSize,
    partition: &PartitionGeometry,
    bytes: u64,
) -> HostAction {
    let path = &physical_volume.path;
    let disk = &partition.disk;
    let sector = partition.sector_size.max(512);
    let number = path.strip_prefix(disk.as_str()).unwrap_or_default().trim_start_matches('p');
    let title = format!(
        "enlarge partition {path} from {} to {}",
        format_size(physical_volume.device_bytes),
        format_size(bytes)
    );
    let action = if partition.tool == PartitionTool::Parted {
        let end = format!("{}s", (partition.start + bytes) / sector - 1);
        HostAction::run(
            title,
            ["sh", "-c", PARTED_RESIZE_SCRIPT, "mfsctl-resize", disk, number, &end],
        )
    } else {
        // sfdisk moves the backup GPT to the new end of the disk by itself.
        let argv = ["sfdisk", "--quiet", "--no-reread", "--no-tell-kernel", "-N", number, disk];
        HostAction::run(title, argv).with_stdin(format!("size={}\n", bytes / sector))
    };

    // A power cut during the write may damage the table, so this never runs on both masters at the
    // same time.
    action
        .only_if(
            "the partition is smaller",
            ["sh", "-c", IS_SMALLER_CHECK, "mfsctl-smaller", path, &bytes.to_string()],
        )
        .serialized()
}

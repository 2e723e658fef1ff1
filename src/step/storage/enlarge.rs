//! Disks that became larger below the metadata volume, as virtual ones do: partition and physical volume take the new space.
//!
//! A partition follows only where it is alone on its disk: mfsctl makes it so, and people who build a cluster by hand do.

use crate::fact::block::GPT_LVM;
use crate::fact::growth::{Below, Layers, Partition, Tool};
use crate::step::Action;
use crate::step::storage::disk::human;

const MIB: u64 = 1 << 20;
/// Type of a partition for Linux LVM in an MBR.
const MBR_LVM: &str = "0x8e";
/// Least space behind a partition that is worth a word.
const WORTH: u64 = 64 * MIB;

/// 0 while the device `$1` has less than `$2` bytes.
pub(super) const SMALLER: &str = r#"[ "$(blockdev --getsize64 "$1")" -lt "$2" ]"#;
/// 0 once the device `$1` has at least `$2` bytes.
pub(super) const AS_LARGE: &str = r#"read -r n <"/sys/class/block/${1##*/}/size" && [ $((n * 512)) -ge "$2" ] && exit 0
echo "$1 has $((n * 512)) bytes, not $2" >&2; exit 1"#;
/// Makes partition `$2` of the disk `$1` end at `$3`. With `-s` this parted leaves the second GPT where the disk ended before, and then
/// finds no room. It moves it when it may ask; where that copy was lost, it first asks whether to go on.
const RESIZE: &str = r#"printf 'Fix\nOK\nFix\nOK\n' | parted ---pretend-input-tty "$1" print && parted -s "$1" resizepart "$2" "$3""#;

fn is_lvm(partition: &Partition) -> bool {
    partition.kind.eq_ignore_ascii_case(GPT_LVM) || partition.kind == MBR_LVM
}

/// Whether a partition may take the space behind it.
fn may_grow(partition: &Partition) -> bool {
    partition.count == 1 && is_lvm(partition) && partition.tool != Tool::Missing
}

/// Bytes that the device of a physical volume can have: a partition ends where a new one would.
fn possible(below: &Below) -> u64 {
    let Some(partition) = below.partition.as_ref().filter(|partition| may_grow(partition)) else { return below.device };
    // An MBR counts sectors in 32 bits.
    let most = if partition.kind == MBR_LVM { u64::from(u32::MAX) * partition.sector } else { u64::MAX };
    let end = (partition.bytes / MIB).saturating_sub(1).min(most / MIB) * MIB;
    end.saturating_sub(partition.start).max(below.device)
}

/// Bytes in whole extents that a physical volume gains when it uses all of its disk.
fn gain_of(below: &Below, extent: u64) -> u64 {
    (possible(below).saturating_sub(below.first) / extent * extent).saturating_sub(below.extents)
}

/// The same for all disks of the volume group.
pub fn gain(layers: &Layers, extent: u64) -> u64 {
    layers.below.iter().map(|below| gain_of(below, extent)).sum()
}

/// Space behind partitions that stays unused, each with the reason.
pub fn unused(layers: &Layers) -> Vec<String> {
    let mut unused = Vec::new();
    for (path, partition) in layers.below.iter().filter_map(|below| Some((&below.path, below.partition.as_ref()?))) {
        let (disk, free) = (&partition.disk, partition.bytes.saturating_sub(partition.last));
        if may_grow(partition) || free < WORTH {
            continue;
        }
        let why = match partition.count {
            1 if is_lvm(partition) => "parted there is missing or too old".to_owned(),
            1 => format!("the type of {path} is not Linux LVM"),
            count => format!("{disk} has {count} partitions"),
        };
        unused.push(format!("{} at the end of {disk} are not used, because {why}: enlarge {path} yourself, or use --disk", human(free)));
    }
    unused
}

/// Makes the volume group use all of its disks.
pub fn actions(layers: &Layers, extent: u64) -> Vec<Action> {
    let mut actions = Vec::new();
    for below in layers.below.iter().filter(|below| gain_of(below, extent) > 0) {
        let (path, bytes) = (&below.path, possible(below));
        if let Some(partition) = below.partition.as_ref().filter(|_| bytes > below.device) {
            actions.push(enlarge(below, partition, bytes));
            actions.push(Action::run(format!("tell the kernel the new size of {path}"), ["partx", "-u", &partition.disk]));
        }
        let title = format!("resize physical volume {path} from {} to {}", human(below.first + below.extents), human(bytes));
        let large = ["sh", "-c", AS_LARGE, "mfsctl-as-large", path, &bytes.to_string()];
        actions.push(Action::run(title, ["pvresize", path]).require(format!("{path} has {}", human(bytes)), large));
    }
    actions
}

/// Changes the end of a partition in use in the disk's table; the kernel does not read that by itself then.
fn enlarge(below: &Below, partition: &Partition, bytes: u64) -> Action {
    let (path, disk, sector) = (&below.path, &partition.disk, partition.sector.max(512));
    let number = path.strip_prefix(disk.as_str()).unwrap_or_default().trim_start_matches('p');
    let title = format!("enlarge partition {path} from {} to {}", human(below.device), human(bytes));
    let action = if partition.tool == Tool::Parted {
        let end = format!("{}s", (partition.start + bytes) / sector - 1);
        Action::run(title, ["sh", "-c", RESIZE, "mfsctl-resize", disk, number, &end])
    } else {
        // It moves the second GPT to the disk's new end by itself.
        let argv = ["sfdisk", "--quiet", "--no-reread", "--no-tell-kernel", "-N", number, disk];
        Action::run(title, argv).input(format!("size={}\n", bytes / sector))
    };
    // A power cut while a table is written may damage it: never on both masters at the same time.
    action.only_if("it is smaller", ["sh", "-c", SMALLER, "mfsctl-smaller", path, &bytes.to_string()]).in_turn()
}

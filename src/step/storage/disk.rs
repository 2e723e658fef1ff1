//! What a disk holds, and whether it may be used: data is sacred.

use crate::fact::block::{DEVICE_CHECKS, Device, Probe, READ_ENDS};
use crate::fact::system::Family;
use crate::inventory::layout::storage::uses_lvm;
use crate::step::{Action, Refusal, View};

/// Succeeds only on a device nothing is recognised on; prints what it found. After [`READ_ENDS`].
/// `blkid` answers 2 for "nothing", and 0 on an empty partition, whose entry in the table it describes.
const EMPTY: &str = r#"[ -b "$1" ] || { echo "$1 is not a block device"; exit 1; }
found=$(blkid -p -o value -s TYPE -s PTTYPE "$1" 2>&1)
case $? in 0|2) ;; *) echo "$1: ${found:-cannot be read}"; exit 1 ;; esac
rest=$(wipefs -p "$1" 2>&1) || { echo "$1: $rest"; exit 1; }
[ -z "$found$rest" ] || { echo "$1 holds $found $rest"; exit 1; }
read_ends "$1" || { echo "$1 has read errors: nobody can tell whether it is empty"; exit 1; }"#;

/// Succeeds only when nothing uses the device, and it still has the tags that follow it as pairs of name and value. Needs
/// [`DEVICE_CHECKS`].
const IDLE: &str = r#"device=$1
shift
while [ $# -gt 0 ]; do
    [ "$(blkid -p -o value -s "$1" "$device")" = "$2" ] || { echo "$device is another disk now, or holds something else"; exit 1; }
    shift 2
done
require_unused "$device""#;
const UNUSED: &str = r#"require_unused "$1" >&2 || exit"#;
const NO_DATA: &str = r#"require_no_data "$1" >&2 || exit"#;

/// Shell function `mark_erased DEVICE`: notes on a device that its remaining data were given up. Every partition table, file system and
/// physical volume overwrites that place. `is_left_over` of [`DEVICE_CHECKS`] reads it.
pub const MARK_ERASED: &str = r#"mark_erased() { printf 'erased by mfsctl' | dd of="$1" bs=1 seek=432 conv=nocreat,notrunc,fsync 2>/dev/null; }
"#;

/// Why a disk may not be where the inventory says.
pub(super) const RENAMED: &str = "a boot can exchange names such as /dev/sdb, those under /dev/disk/by-id stay";

/// Guard: the device has no signature, no user, and no data that mfsctl did not write.
pub fn empty_guard(device: &str) -> Vec<String> {
    ["sh", "-c", &format!("{DEVICE_CHECKS}{READ_ENDS}{EMPTY}\n{UNUSED}\n{NO_DATA}"), "mfsctl-empty", device].map(str::to_owned).to_vec()
}

/// Guard: the device has no signature. The command must check the rest itself, as that of [`format_command`] does.
pub fn no_signature_guard(device: &str) -> Vec<String> {
    ["sh", "-c", &format!("{READ_ENDS}{EMPTY}"), "mfsctl-no-signature", device].map(str::to_owned).to_vec()
}

/// Guard for a partition that mfsctl made: it has no signature and no user. The disk was sampled before it was partitioned.
pub fn own_partition_guard(partition: &str) -> Vec<String> {
    ["sh", "-c", &format!("{DEVICE_CHECKS}{READ_ENDS}{EMPTY}\n{UNUSED}"), "mfsctl-empty", partition].map(str::to_owned).to_vec()
}

/// Guard: nothing on the device is in use.
pub fn idle_guard(device: &str) -> Vec<String> {
    ["sh", "-c", &format!("{DEVICE_CHECKS}{IDLE}"), "mfsctl-idle", device].map(str::to_owned).to_vec()
}

/// Guard: nothing on the device is in use, and it holds what the operator was shown. Meanwhile a boot or a hot-plug may have given its name
/// to another disk.
fn same_guard(probe: &Probe) -> Vec<String> {
    let known = ["UUID", "PTUUID"].into_iter().find_map(|tag| probe.tags.get(tag).map(|value| vec![tag, value.as_str()]));
    let tags = known.or_else(|| probe.foreign_data.as_ref().map(|_| vec!["TYPE", "", "PTTYPE", ""]));
    idle_guard(&probe.path).into_iter().chain(tags.into_iter().flatten().map(str::to_owned)).collect()
}

/// What [`format_command`] checks itself, because the guard of its action does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormatCheck {
    /// The action has [`empty_guard`].
    Nothing,
    /// The device has a signature of mfsctl's.
    Users,
    UsersAndData,
}

/// Wraps a command that formats a device. The node remembers an interrupted attempt, so the next run does not take its data for foreign.
pub fn format_command<'a>(device: &'a str, check: FormatCheck, command: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let checks = match check {
        FormatCheck::Nothing => String::new(),
        FormatCheck::Users => format!("{UNUSED}\n"),
        FormatCheck::UsersAndData => format!("{UNUSED}\n{NO_DATA}\n"),
    };
    let head = ["sh", "-c", &format!("{DEVICE_CHECKS}{checks}format_device \"$@\""), "mfsctl-format", device].map(str::to_owned);
    head.into_iter().chain(command.into_iter().map(str::to_owned)).collect()
}

/// The probe of a device that exists, is writable, and is of use.
///
/// # Errors
/// When it is missing (the disks that exist are named) or read-only.
pub fn probe<'a>(view: &'a View, device: &str, setting: &str) -> Result<&'a Probe, Refusal> {
    let blocks = &view.facts.blocks;
    let Some(probe) = blocks.probes.get(device) else {
        let disks = blocks.disks();
        let others = if disks.is_empty() { "none was found".to_owned() } else { disks.join(", ") };
        return Err(Refusal {
            found: format!("there is no block device {device} on {}; its disks: {others}", view.node.name),
            fix: format!("correct {setting} of {} in the inventory, or attach the disk", view.node.name),
        });
    };
    if blocks.device(&probe.path).is_some_and(|d| d.read_only) {
        return Err(Refusal { found: format!("{device} is read-only"), fix: format!("correct {setting}, or make it writable") });
    }
    Ok(probe)
}

/// Refuses a disk that another node is to use, too, before either writes to it: to each it looks empty, and then like its own.
pub fn alone(view: &View, device: &str) -> Result<(), Refusal> {
    let node = &view.node.name;
    let Some(own) = view.facts.blocks.probes.get(device) else { return Ok(()) };
    // Most disks have no WWID of their own. What another node has made on one tells it then; so does a copy, which may be erased.
    let erased = view.options.overwrite.contains(&format!("{node}:{device}"));
    let known: Vec<&String> = uuids(own).filter(|_| !erased).collect();
    let alike = |other: &Probe| match &own.wwid {
        Some(wwid) if other.wwid == own.wwid => Some(format!("are one disk of a storage system (WWID {wwid})")),
        _ => uuids(other).find(|uuid| known.contains(uuid)).map(|uuid| format!("are one disk, or one is a copy (UUID {uuid})")),
    };
    let mut others = view.state.iter().filter(|(name, _)| *name != node).filter_map(|(name, facts)| Some((name, facts.as_ref().ok()?)));
    let found = others.find_map(|(name, facts)| facts.blocks.probes.iter().find_map(|(path, other)| Some((name, path, alike(other)?))));
    let Some((name, path, how)) = found else { return Ok(()) };
    Err(Refusal {
        found: format!("{device} on {node} and {path} on {name} {how}"),
        fix: "give each node a disk that no other one uses, and correct the inventory (`mfsctl docs nodes-and-disks`)".to_owned(),
    })
}

/// By what the partition table, volumes and file systems on a disk are known.
fn uuids(disk: &Probe) -> impl Iterator<Item = &String> {
    let parts = std::iter::once(disk).chain(&disk.partitions);
    parts.flat_map(|part| ["PTUUID", "UUID"].into_iter().filter_map(move |tag| part.tags.get(tag)))
}

/// Who uses a device or anything on it: mounts, swap, LVM, RAID, encryption, DRBD, processes.
pub fn users(view: &View, path: &str) -> Vec<String> {
    let blocks = &view.facts.blocks;
    let mut users = Vec::new();
    for (at, device) in blocks.tree(path).into_iter().enumerate() {
        let dev = format!("/dev/{}", device.kname);
        if device.mountpoint == "[SWAP]" || view.facts.mounts.swaps.contains(&dev) {
            users.push(format!("{dev} is swap"));
        } else if !device.mountpoint.is_empty() {
            users.push(format!("{dev} is mounted at {}", device.mountpoint));
        } else if let Some(mount) = view.facts.mounts.of(&dev).next() {
            users.push(format!("{dev} is mounted at {}", mount.target));
        } else if at > 0 && device.kind != "part" {
            users.push(format!("{} ({}) uses it", device.name, device.kind));
        }
    }
    users.extend(blocks.probes.values().filter(|probe| probe.path == path).flat_map(|probe| probe.users.iter().cloned()));
    users
}

/// What is on a device, in words; empty when nothing is.
pub fn contents(view: &View, probe: &Probe) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(table) = probe.table() {
        let count = probe.partitions.len() + mapped_partitions(view, probe).len();
        found.push(format!("a {table} partition table with {count} partition{}", if count == 1 { "" } else { "s" }));
    }
    if let Some(fs) = probe.fs() {
        found.push(signature(view, &probe.path, fs, probe.label()));
    } else if probe.ambivalent || (probe.table().is_none() && !probe.signatures.is_empty()) {
        found.push(format!(
            "signatures of {}",
            if probe.signatures.is_empty() { "several kinds".to_owned() } else { probe.signatures.join(", ") }
        ));
    }
    if let Some(why) = &probe.unreadable {
        found.push(format!("something that cannot be read ({why})"));
    }
    found.extend(probe.foreign_data.clone());
    if let Some(kind) = &probe.buried {
        found.push(format!(
            "{} 1 MiB after its beginning, which a new partition would make visible again",
            signature(view, &probe.path, kind, None)
        ));
    }
    for part in &probe.partitions {
        let what = contents(view, part);
        let what = if what.is_empty() { "nothing recognised".to_owned() } else { what.join(" and ") };
        found.push(format!("{}: {what}", part.path));
    }
    found
}

/// Partitions of a multipath disk: devices of their own, which keep others from writing to the disk while they are there.
fn mapped_partitions<'a>(view: &'a View, probe: &Probe) -> Vec<&'a Device> {
    let above = view.facts.blocks.tree(&probe.path).into_iter().skip(1);
    above.filter(|device| device.kind == "part" && device.kname.starts_with("dm-")).collect()
}

fn signature(view: &View, path: &str, fs: &str, label: Option<&str>) -> String {
    match fs {
        "LVM2_member" => match view.facts.blocks.pv(path) {
            Some(pv) if pv.vg.is_empty() => "an LVM physical volume without a volume group".to_owned(),
            Some(pv) => format!("an LVM physical volume of volume group {}", pv.vg),
            None if view.facts.blocks.lvm => "an LVM physical volume unknown to LVM".to_owned(),
            None if uses_lvm(view.node) => "an LVM physical volume (lvm2 is not installed, so its volume group is not known)".to_owned(),
            // Where the inventory has no volume nobody asked LVM.
            None => "an LVM physical volume".to_owned(),
        },
        "drbd" => "DRBD metadata".to_owned(),
        "swap" => "swap space".to_owned(),
        "linux_raid_member" => "a member of a software RAID".to_owned(),
        "crypto_LUKS" => "an encrypted volume (LUKS)".to_owned(),
        other => match label {
            Some(label) => format!("a file system ({other}, label {label})"),
            None => format!("a file system ({other})"),
        },
    }
}

/// What makes LVM use a physical volume on a disk that it does not look at, as after a new installation: lvm2 may be missing, and from
/// Enterprise Linux 9 on it uses only what its devices file lists (lvmdevices(8)). Neither activates what is found then.
fn way_to_see(view: &View, probe: &Probe) -> Option<&'static str> {
    let (blocks, os) = (&view.facts.blocks, &view.facts.system.os);
    let mut parts = std::iter::once(probe).chain(&probe.partitions);
    if !parts.any(|part| part.fs() == Some("LVM2_member") && blocks.pv(&part.path).is_none()) {
        return None;
    }
    let lists = os.family() == Some(Family::Dnf) && os.major() >= 9;
    match (blocks.lvm, lists) {
        (false, _) => uses_lvm(view.node).then_some("install lvm2 there and run `vgchange -aay`"),
        (true, true) => Some("run `vgimportdevices -a && vgchange -aay` there, which makes LVM use them"),
        (true, false) => None,
    }
}

/// Makes way on a disk that holds something not ours: only with the operator's word for this very disk,
/// and never while it is in use.
pub fn make_way(view: &View, device: &str, probe: &Probe) -> Result<Vec<Action>, Refusal> {
    let node = &view.node.name;
    let users = users(view, &probe.path);
    if !users.is_empty() {
        let tree = view.facts.blocks.tree(&probe.path);
        let above = || tree.iter().skip(1);
        let idle = tree.iter().all(|d| d.mountpoint.is_empty());
        let volumes: Vec<String> = above().filter(|d| d.kind == "lvm").map(|d| format!("/dev/mapper/{}", d.name)).collect();
        let fix = if let Some(whole) = above().find(|d| d.kind == "mpath") {
            format!("it is one path of a multipath disk: use /dev/mapper/{}", whole.name)
        } else if let Some(raid) = above().find(|d| d.kname.starts_with("md")).filter(|_| idle) {
            // Systems start what is left of a RAID by themselves.
            format!(
                "use another disk; or, if you do not need that RAID, end it with `mdadm --stop /dev/{}`, then run this again",
                raid.kname
            )
        } else if idle && !volumes.is_empty() && above().all(|d| ["part", "lvm"].contains(&d.kind.as_str())) {
            // Systems activate every volume group that they find.
            format!(
                "use another disk; or, if you do not need the volumes on it, deactivate them with `lvchange -an {}`, then run this again",
                volumes.join(" ")
            )
        } else {
            "use another disk, or free this one yourself first".to_owned()
        };
        return Err(Refusal { found: format!("{device} on {node} is in use: {}", users.join("; ")), fix });
    }
    // Nobody can tell what would be erased.
    if let Some(why) = &probe.unreadable {
        return Err(Refusal {
            found: format!("{device} on {node} cannot be read: {why}"),
            fix: "use another disk; `dmesg` there says more".to_owned(),
        });
    }
    let key = format!("{node}:{device}");
    if !view.options.overwrite.contains(&key) {
        let way = if view.options.growing.is_some() {
            format!("allow mfsctl to ERASE it: add `--overwrite {key}`")
        } else {
            format!("allow mfsctl to ERASE it: `mfsctl provision --overwrite {key}`")
        };
        let keep = way_to_see(view, probe).map(|how| format!("to keep its volumes, {how}, then this command again; or "));
        let keep = keep.unwrap_or_default();
        return Err(Refusal {
            found: format!("{device} on {node} is not empty, and mfsctl did not create its content: {}", contents(view, probe).join("; ")),
            fix: format!("{keep}use another disk; or, if you do not need anything on it, {way}"),
        });
    }
    let groups: Vec<&str> = view.facts.blocks.tree(&probe.path).iter().filter_map(|d| vg_on(view, &format!("/dev/{}", d.kname))).collect();
    if let Some(spread) = groups.iter().find(|vg| view.facts.blocks.pvs.iter().filter(|p| p.vg == **vg).count() > 1) {
        return Err(Refusal {
            found: format!("{device} on {node} is one of several disks of volume group {spread}"),
            fix: format!("first remove it from {spread} yourself (pvmove, vgreduce), or use another disk"),
        });
    }
    let if_same = |action: Action| action.require(format!("{device} is what was found, and not in use"), same_guard(probe));
    let wipe = |path: &str| if_same(Action::run(format!("ERASE all signatures on {path}"), ["wipefs", "-a", path]));
    let mut actions: Vec<Action> = probe.partitions.iter().map(|p| wipe(&p.path)).collect();
    let mapped: Vec<&str> = mapped_partitions(view, probe).into_iter().map(|device| device.name.as_str()).collect();
    if !mapped.is_empty() {
        let release = [&["dmsetup", "remove", "--retry"], &mapped[..]].concat();
        actions.push(if_same(Action::run(format!("release {device} from its partitions"), release)));
    }
    // The name may be another disk's since the operator allowed this: the question that follows says what is lost.
    let title = format!("ERASE all signatures on {}, which has {}", probe.path, contents(view, probe).join("; "));
    let erase = format!("{MARK_ERASED}\"$@\" && mark_erased \"$3\"");
    actions.push(if_same(Action::run(title, ["sh", "-c", &erase, "mfsctl-erase", "wipefs", "-a", &probe.path])));
    Ok(actions)
}

fn vg_on<'a>(view: &'a View, path: &str) -> Option<&'a str> {
    view.facts.blocks.pv(path).map(|pv| pv.vg.as_str()).filter(|vg| !vg.is_empty())
}

/// Path of a disk's partition, by the kernel's rule: a `p` between when the disk's name ends in a digit.
pub fn partition(disk: &str, number: u32) -> String {
    let digit = disk.ends_with(|c: char| c.is_ascii_digit());
    format!("{disk}{}{number}", if digit { "p" } else { "" })
}

/// Bytes for people: `3.0 GiB`.
pub fn human(bytes: u64) -> String {
    let units = [(1_u64 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let Some((unit, name)) = units.into_iter().find(|(unit, _)| bytes >= *unit) else { return format!("{bytes} bytes") };
    format!("{:.1} {name}", bytes as f64 / unit as f64)
}

/// The same for sizes that may differ by little: `3.0 GiB (3221225472 bytes)`.
pub(super) fn exact(bytes: u64) -> String {
    format!("{} ({bytes} bytes)", human(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{World, run, run_with};

    #[test]
    fn partitions_are_named_as_the_kernel_does() {
        for (disk, part) in [
            ("/dev/sdb", "/dev/sdb1"),
            ("/dev/vdb", "/dev/vdb1"),
            ("/dev/ubdb", "/dev/ubdb1"),
            ("/dev/nvme0n1", "/dev/nvme0n1p1"),
            ("/dev/mmcblk0", "/dev/mmcblk0p1"),
        ] {
            assert_eq!(partition(disk, 1), part);
        }
    }

    #[test]
    fn sizes_read_well() {
        assert_eq!((human(512), human(3 << 30), human(1_610_612_736)), ("512 bytes".into(), "3.0 GiB".into(), "1.5 GiB".into()));
    }

    /// The guards run for real, on image files and loop devices' stand-ins.
    #[test]
    fn the_empty_guard_tells_empty_from_used() {
        let guard_with = |path: &str, dd: &str| {
            // A plain file stands in for the device.
            let on_file =
                |word: &String| word.replace("[ -b ", "[ -f ").replace("blockdev --getsize64", "stat -c %s").replace("dd if=", dd);
            let out = run(&no_signature_guard(path).iter().map(on_file).collect::<Vec<_>>());
            (out.status.success(), String::from_utf8(out.stdout).unwrap())
        };
        let guard = |path: &str| guard_with(path, "dd if=");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("disk");
        let name = path.display().to_string();
        std::fs::File::create(&path).unwrap().set_len(32 << 20).unwrap();
        assert_eq!(guard(&name), (true, String::new()));
        let (ok, found) = guard_with(&name, "false if=");
        assert!(!ok && found.contains("read errors"), "{found}");
        let made = std::process::Command::new("mkfs.ext4").args(["-q", &name]).status().unwrap();
        assert!(made.success());
        let (ok, found) = guard(&name);
        assert!(!ok && found.contains("ext4"), "{found}");
        assert!(!guard("/no/such").0);
    }

    #[test]
    fn a_name_that_is_another_disks_since_erases_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let programs = [
            ("lsblk", "echo disk"),
            ("perl", ":"),
            ("find", "echo 21b6 1 3 /proc/1/fd/0"),
            ("blkid", r#"[ "$*" != "-p -o value -s PTUUID /dev/sdb" ] || echo 5d3f"#),
        ];
        let passes = |tag: &str, value: &str| {
            let tags = [(tag.to_owned(), value.to_owned())].into();
            let argv = same_guard(&Probe { path: "/dev/sdb".into(), tags, ..Probe::default() });
            run_with(dir.path(), &programs, &argv).status.success()
        };
        assert!(passes("PTUUID", "5d3f") && passes("TYPE", "swap"));
        assert!(!passes("PTUUID", "77aa") && !passes("UUID", "5d3f"));
    }

    #[test]
    fn what_uses_a_disk_is_named() {
        let mut world = World::new();
        world.facts("node1").mounts.swaps.push("/dev/ubdb".into());
        assert_eq!(users(&world.view("node1"), "/dev/ubdb"), ["/dev/ubdb is swap"]);
        assert_eq!(users(&world.view("node1"), "/dev/ubda"), ["/dev/ubda is mounted at /"]);
    }
}

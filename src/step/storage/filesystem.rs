//! File systems on block devices: the metadata volume's, and those of chunkservers' data directories.

use std::time::Duration;

use crate::fact::block::Probe;
use crate::fact::file::FileFact;
use crate::fact::mount::BOUNDED;
use crate::fact::{HostFacts, takeover};
use crate::inventory::layout::storage::{FSTAB, collides};
use crate::inventory::layout::takeover::HA_CONF;
use crate::inventory::model::{ChunkDisk, Layout, MasterStorage, Node};
use crate::metadata::checksum;
use crate::step::config::file::assigned;
use crate::step::config::fstab::{self, Block, Entry};
use crate::step::storage::disk::{FormatCheck, RENAMED};
use crate::step::storage::{disk, lvm};
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "mount-point", about: "An empty directory where the metadata volume is mounted", plan: mount_point },
    StepDef { name: "filesystem", about: "XFS on the DRBD device, made once, mounted on the active master", plan: filesystem },
];

/// Options of the metadata volume's mount.
const METADATA_OPTIONS: &str = "noatime,nodev,nosuid,noexec";
/// Options of chunk disks; a missing one must not stop a boot.
const CHUNK_OPTIONS: &str = "noatime,nodev,nosuid,noexec,nofail";
/// Succeeds when the device holds a file system of that type and nothing is mounted at the path.
const READY: &str = r#"type=$(blkid -p -o value -s TYPE "$1" 2>&1)
[ "$type" = "$2" ] || { echo "$1 holds ${type:-no file system}"; exit 1; }
! mountpoint -q "$3" || { echo "$3 has something mounted already"; exit 1; }"#;
const NOT_MOUNTED: &str = r#"! mountpoint -q "$1""#;
/// systemd 219 (Enterprise Linux 7) unmounts what /etc/fstab names by a label that udev does not know yet; once udev does, it mounts that
/// by itself, maybe in the same moment.
const MOUNT: &str = r#"udevadm settle -t 30; mount "$1" || mountpoint -q "$1""#;
const MAKING: Duration = Duration::from_secs(600);
/// The same on the DRBD device, where nothing is discarded. When the other master dies then, its writes are frozen until that is back.
const MAKING_REPLICATED: Duration = Duration::from_secs(300);
/// Label of the metadata volume's file system.
const METADATA_LABEL: &str = "mfs-metadata";
/// Succeeds when a `mkfs.xfs` that was cut off left the device `$1`, with the label `$2`: `sb_inprogress`, byte 126, is 1 until its end, and
/// nobody mounts such a one.
const HALF_MADE: &str = r#"[ "$(dd if="$1" bs=4 count=1 2>/dev/null)" = XFSB ] &&
[ "$(dd if="$1" bs=1 skip=108 count=${#2} 2>/dev/null)" = "$2" ] &&
[ "$(dd if="$1" bs=1 skip=126 count=1 2>/dev/null | od -An -tu1)" -eq 1 ]"#;
/// Fails where another disk has the label `$2`: a boot has exchanged the names of disks, or an earlier disk of that directory is still
/// attached. Of two with one label the next boot mounts either. One that does not answer may have the chunks, too. After the guard for an
/// empty device, and [`BOUNDED`].
const NO_OTHER: &str = r#"other=$(readlink -e "/dev/disk/by-label/$2") || exit 0
label=$(bounded 30 blkid -p -o value -s LABEL "$other")
case $? in 0 | 2) [ "$label" = "$2" ] || exit 0 ;; esac
echo "$other has them: correct the device in the inventory; or, if you do not need these chunks, take it out, or run \`wipefs -a $other\`"
exit 1"#;
/// `mkfs.xfs` with arguments, leaving out what kernels before 4.19 cannot mount. Its own list of that has an error from 5.19 to 6.2
/// (Debian 12): what it does not accept is tried without writing.
const MAKE_FOR_BOTH: &str = r#"old=/usr/share/xfsprogs/mkfs/lts_4.19.conf
for without in "-c options=$old" '-m bigtime=0,inobtcount=0,reflink=0' '-m reflink=0'; do
  ! mkfs.xfs -N -f $without "$@" >/dev/null 2>&1 || exec mkfs.xfs $without "$@"
done
exec mkfs.xfs "$@""#;

fn mount_point(view: &View) -> Outcome {
    let path = &view.cluster.mount_point;
    if let Some(mounted) = view.facts.mounts.at(path) {
        if mounted.source == view.cluster.drbd.device {
            return Outcome::Unchanged(format!("{} is mounted there", mounted.source));
        }
        let known = view.facts.files.content(HA_CONF).and_then(|settings| assigned(settings, "DEVICE="));
        let fix = if known == Some(mounted.source.as_str()) {
            format!("set drbd.device to {} in the inventory: the metadata are there, and a device in use keeps its name", mounted.source)
        } else {
            format!("unmount it, or choose another mount_point than {path}")
        };
        let device = &view.cluster.drbd.device;
        return Outcome::refused(format!("{} is mounted at {path} on {}, not {device}", mounted.source, view.node.name), fix);
    }
    let disks = view.node.disks.iter().map(|d| d.path.as_str());
    let mounts = view.node.mounts.iter().filter(|m| m.present).map(|m| m.path.as_str());
    if let Some(other) = collides(path, disks, mounts) {
        return Outcome::refused(
            format!("{other} of {} collides with the metadata volume at {path}", view.node.name),
            "use another directory, or set masters.mount_point",
        );
    }
    // No process holds what the kernel's NFS server has open: nothing that the takeover can end. A cluster that has one already goes on.
    if let Some(file) = view.facts.mounts.exported.get(path).filter(|_| view.facts.files.content(HA_CONF).is_none()) {
        return Outcome::refused(
            format!("{file} on {} exports {path} by NFS: whoever mounts it reads the metadata, and keeps the volume here", view.node.name),
            format!("take {path} out of {file} and run `exportfs -ra` there, or choose another masters.mount_point"),
        );
    }
    Outcome::planned(directory(view, path), format!("{path} exists and is empty"))
}

/// Makes a directory to mount on; one with content is refused: what lies under a mount is read by mistake when the mount is missing.
fn directory(view: &View, path: &str) -> Result<Option<Action>, Refusal> {
    fstab::without_link(view, path)?;
    let make = || Action::run(format!("make directory {path}"), ["install", "-d", "-m", "0755", "-o", "root", "-g", "root", path]);
    match view.facts.files.get(path) {
        Some(FileFact::Directory(meta)) => {
            let names = view.facts.mounts.listed.get(path).map(Vec::as_slice).unwrap_or_default();
            if !names.is_empty() {
                return Err(Refusal {
                    found: format!("{path} on {} is not mounted, but contains {}", view.node.name, names.join(", ")),
                    fix: format!(
                        "these files were written while nothing was mounted: check whether you need them, then move them away (mv {path} \
                         {path}.found)"
                    ),
                });
            }
            let as_wanted = meta.mode == 0o755 && meta.owner == "root" && meta.group == "root";
            Ok(if as_wanted { None } else { Some(make()) })
        }
        Some(FileFact::Regular { .. } | FileFact::Other(_)) => {
            Err(Refusal { found: format!("{path} on {} is not a directory", view.node.name), fix: "move it away".to_owned() })
        }
        Some(FileFact::Missing) | None => Ok(Some(make())),
    }
}

fn filesystem(view: &View) -> Outcome {
    let (device, path) = (&view.cluster.drbd.device, &view.cluster.mount_point);
    if view.facts.mounts.at(path).is_some_and(|m| m.source == *device) {
        return Outcome::Unchanged(format!("{device} is mounted at {path}"));
    }
    if !view.is_active() {
        return Outcome::Unchanged("made and mounted on the active master only".to_owned());
    }
    let probe = view.facts.blocks.probes.get(device);
    let fs = probe.and_then(Probe::fs);
    let clear = format!("dd if=/dev/zero of={device} bs=1M count=1 conv=fsync");
    if let Some(data) = probe.and_then(|probe| probe.foreign_data.as_ref()) {
        return Outcome::refused(
            format!("{device} has no file system that can be recognised, but it holds {data}"),
            format!(
                "if it held the metadata, its file system is damaged: run `mfsctl restore-meta --repair-volume`; if you do not need \
                 anything on it, clear it yourself on the active master: {clear}"
            ),
        );
    }
    if let Some(other) = fs.filter(|fs| *fs != "xfs") {
        return Outcome::refused(
            format!("{device} has another type of file system ({other})"),
            format!("check what it is; if you do not need it, clear it yourself on the active master: wipefs -a {device} && {clear}"),
        );
    }
    let mut actions = Vec::new();
    // Without discarding (-K): DRBD does that in pieces of 4 MiB, each sent to the peer and noted on the disk, and the first synchronisation
    // writes every block of the peer's in any case. mkfs.xfs itself clears what it must find empty.
    // No kernel mounts XFS on a disk whose sectors are larger than its own: with the largest it can be mounted on every master's disk.
    let program: &[&str] = if systems_differ(view) { &["sh", "-c", MAKE_FOR_BOTH, "mfsctl-mkfs"] } else { &["mkfs.xfs"] };
    let make = |title: String, force: &[&str], check: FormatCheck| {
        let options = ["-q", "-K", "-s", "size=4096", "-L", METADATA_LABEL];
        let argv = program.iter().copied().chain(options).chain(force.iter().copied());
        Action::run(title, disk::format_command(device, check, argv.chain([device.as_str()]))).within(MAKING_REPLICATED)
    };
    if fs.is_none() {
        let make = make(format!("make the XFS file system on {device}"), &[], FormatCheck::UsersAndData);
        actions.push(make.only_if(format!("{device} is empty"), disk::no_signature_guard(device)));
    }
    if takeover::decides(view.facts) {
        // A file system that cannot be seen (a secondary is not readable) is no reason to make one behind takeover's back.
        if fs.is_some() || probe.is_none_or(|p| !p.is_empty()) {
            return Outcome::Unchanged("the takeover mounts the volume on the active master".to_owned());
        }
        return Outcome::Do(actions);
    }
    if fs.is_some() {
        let make = make(format!("make the XFS file system on {device} again"), &["-f"], FormatCheck::Users);
        actions.push(make.only_if("the first attempt was cut off", ["sh", "-c", HALF_MADE, "mfsctl-half-made", device, METADATA_LABEL]));
    }
    let guard = ["sh", "-c", READY, "mfsctl-ready", device, "xfs", path];
    let mount = Action::run(format!("mount {device} at {path}"), ["mount", "-t", "xfs", "-o", METADATA_OPTIONS, device, path]);
    actions.push(mount.require(format!("{device} has an XFS file system, and {path} is free"), guard));
    Outcome::Do(actions)
}

/// Whether the masters run different systems: the kernel of the older one may not know what the newer one's `mkfs.xfs` uses.
fn systems_differ(view: &View) -> bool {
    let os = &view.facts.system.os;
    view.peer_facts().is_some_and(|peer| peer.system.os.id != os.id || peer.system.os.version != os.version)
}

/// Everything this chunkserver's data directories need before they are used: volumes, file systems, mount points,
/// their block in /etc/fstab, mounts. Empty when all is so. Directories without a device are left to the caller.
///
/// # Errors
/// The first disk that holds something else, is missing or in use; nothing is planned for the others then.
pub fn chunk_disks(view: &View) -> Result<Vec<Action>, Refusal> {
    let (mut actions, mut mounts) = (Vec::new(), Vec::new());
    for chunk in &view.node.disks {
        let (before, mount) = chunk_disk(view, chunk)?;
        actions.extend(before);
        mounts.extend(mount);
    }
    let entries = chunk_entries(view);
    let line = fstab::ensure(view, Block::ChunkDisks, &entries, &entries)?;
    let changed = line.is_some();
    actions.extend(line);
    // Where clients' mounts follow in the same plan, they see our mark and settle both.
    if view.node.mounts.is_empty() {
        actions.extend(fstab::settle(view, changed));
    }
    actions.extend(mounts);
    Ok(actions)
}

/// The lines of the chunk disks' block as [`chunk_disks`] plans it.
pub fn chunk_entries(view: &View) -> Vec<Entry> {
    view.node.disks.iter().filter_map(|chunk| chunk_entry(view, chunk)).collect()
}

/// What comes before the line of a data directory in /etc/fstab (volume, file system, mount point), and the mount after it.
/// A file system is ours when its label is the one mfsctl gives for this node and path.
fn chunk_disk(view: &View, chunk: &ChunkDisk) -> Result<(Vec<Action>, Option<Action>), Refusal> {
    let (Some(device), Some(volume)) = (&chunk.device, volume_path(chunk)) else { return Ok((Vec::new(), None)) };
    let (path, fs, label) = (chunk.path.as_str(), chunk.fs.as_str(), label(&view.node.name, &chunk.path));
    let mut actions = Vec::new();
    if let Some(mounted) = view.facts.mounts.at(path) {
        let blocks = &view.facts.blocks;
        if mounted.source == volume || blocks.probes.get(&volume).is_some_and(|p| blocks.same(&p.path, &mounted.source)) {
            return Ok((actions, None));
        }
        let name = &view.node.name;
        if mounted.source.starts_with("/dev/") && blocks.device(&mounted.source).is_none() {
            return Err(Refusal {
                found: format!("{} is mounted at {path} on {name}, but that disk was taken out", mounted.source),
                fix: format!("run `umount -l {path}; systemctl restart moosefs-chunkserver` there, then this command again"),
            });
        }
        return Err(Refusal {
            found: format!("{} is mounted at {path} on {name}, not {volume}", mounted.source),
            fix: if our_source(view, path) == Some(format!("LABEL={label}")) {
                format!("correct the device of {path} in the inventory: {RENAMED}; to replace that disk, see `mfsctl docs failing disk`")
            } else {
                format!("unmount it, or correct the device of {path} in the inventory")
            },
        });
    }
    let probe = match &chunk.lvm {
        None => Some(disk::probe(view, device, "chunkservers.disks")?),
        Some((vg, lv)) => {
            let (vg, lv) = (vg.clone(), lv.clone());
            let storage = MasterStorage { disk: device.clone(), layout: Layout::WholeDisk, vg, lv, size: None };
            actions.extend(lvm::volume(view, &storage, None, "chunkservers.disks", &["--addtag", lvm::NEW_CHUNK_VOLUME])?);
            own_group(view, path, &storage.vg)?;
            view.facts.blocks.probes.get(&volume)
        }
    };
    let ours = probe.is_some_and(|p| p.fs() == Some(fs) && p.label() == Some(label.as_str()));
    let adopted = probe.is_some_and(|p| is_adopted(view, p, path));
    let make_xfs = |title: String, force: &[&str], check: FormatCheck| {
        let argv = ["mkfs.xfs", "-q", "-L", &label].into_iter().chain(force.iter().copied());
        Action::run(title, disk::format_command(&volume, check, argv.chain([volume.as_str()]))).within(MAKING)
    };
    if ours && fs == "xfs" {
        let make = make_xfs(format!("make the XFS file system on {volume} again"), &["-f"], FormatCheck::Users);
        let half = ["sh", "-c", HALF_MADE, "mfsctl-half-made", volume.as_str(), &label];
        actions.push(make.only_if("the first attempt was cut off", half));
    } else if !ours && !adopted {
        disk::alone(view, device)?;
        left_unmounted(view, probe, path)?;
        // What is mounted there is used as it is. One that is mounted elsewhere, or is that of another directory of this node, only has
        // another name than before.
        let idle = |p: &&Probe| {
            let mut others = view.node.disks.iter().filter(|other| other.path != path);
            let exchanged = others.any(|other| p.label() == Some(self::label(&view.node.name, &other.path).as_str()));
            !exchanged && matches!(p.fs(), Some("xfs" | "ext4")) && disk::users(view, &p.path).is_empty()
        };
        let keep = probe.filter(idle).map_or_else(String::new, |_| {
            format!("if you need the chunks on it, run `mkdir -p {path} && mount {volume} {path}` there, then this command again; or ")
        });
        let kept = |why: Refusal| Refusal { fix: format!("{keep}{}", why.fix), ..why };
        of_another_directory(view, &volume, probe.and_then(Probe::label).filter(|found| *found != label)).map_err(kept)?;
        if let Some(probe) = probe.filter(|p| !p.is_empty() || !disk::users(view, &p.path).is_empty()) {
            actions.extend(disk::make_way(view, &volume, probe).map_err(kept)?);
        }
        // A name alone does not tell people which disk it is.
        let size = probe.filter(|p| p.sectors > 0).map_or_else(String::new, |p| format!(" ({})", disk::human(p.sectors * 512)));
        // mke2fs before 1.43 asks whether a whole disk is meant. With one -F it still refuses what is mounted or in use.
        let ext4 = disk::format_command(&volume, FormatCheck::Nothing, ["mkfs.ext4", "-q", "-F", "-m", "0", "-L", &label, &volume]);
        let make = match fs {
            "ext4" => Action::run(format!("make the ext4 file system on {volume}{size}"), ext4).within(MAKING),
            _ => make_xfs(format!("make the XFS file system on {volume}{size}"), &[], FormatCheck::Nothing),
        };
        let mut guard = disk::empty_guard(&volume);
        guard[2] = format!("{}\n{BOUNDED}{NO_OTHER}", guard[2]);
        guard.push(label.clone());
        actions.push(make.require(format!("{volume} is empty, and no other disk has the chunks of {path}"), guard));
    }
    actions.extend(directory(view, path)?);
    let mount = Action::run(format!("mount {path}"), ["sh", "-c", MOUNT, "mfsctl-mount", path]);
    let mount = mount.only_if(format!("nothing is mounted at {path}"), ["sh", "-c", NOT_MOUNTED, "mfsctl-not-mounted", path]);
    Ok((actions, Some(mount)))
}

/// Refuses a volume group that is to be made for two directories: the first one's volume takes all of it, and the second one's disk cannot
/// begin it once more.
fn own_group(view: &View, path: &str, vg: &str) -> Result<(), Refusal> {
    let mut before = view.node.disks.iter().take_while(|disk| disk.path != path);
    let other = before.find(|disk| disk.lvm.as_ref().is_some_and(|(other, _)| other == vg));
    let Some(other) = other.filter(|_| view.facts.blocks.vg(vg).is_none()) else { return Ok(()) };
    Err(Refusal {
        found: format!("{} and {path} on {} are both to be in the new volume group {vg}", other.path, view.node.name),
        fix: format!("give each a disk and a volume group of its own, {vg}2 for {path}, say; or make both volumes yourself"),
    })
}

/// Whether a file system was there before mfsctl, was mounted then, and has our line in /etc/fstab since, by its UUID.
fn is_adopted(view: &View, probe: &Probe, path: &str) -> bool {
    let uuid = probe.tags.get("UUID").filter(|_| probe.fs().is_some());
    uuid.is_some_and(|uuid| our_source(view, path) == Some(format!("UUID={uuid}")))
}

/// What our line in /etc/fstab mounts there.
fn our_source(view: &View, path: &str) -> Option<String> {
    fstab::ours(view.facts.files.content(FSTAB).unwrap_or_default(), path).map(|entry| entry.source)
}

/// Refuses a file system that a line of the administrator's mounts there, and that is not mounted now: what is on it is not known, and nobody
/// must be told to erase it.
fn left_unmounted(view: &View, probe: Option<&Probe>, path: &str) -> Result<(), Refusal> {
    let foreign = fstab::foreign(view.facts.files.content(FSTAB).unwrap_or_default());
    let line = foreign.iter().find(|(_, _, target)| fstab::same_path(target, path));
    let (Some((line, source, _)), Some(fs)) = (line, probe.and_then(Probe::fs)) else { return Ok(()) };
    Err(Refusal {
        found: format!("{path} on {} is not mounted; line {line} of {FSTAB} mounts {source} there, which has data ({fs})", view.node.name),
        fix: format!("run `mount {path}` there, then this command again; if you do not need the data, remove that line"),
    })
}

/// Refuses a volume whose label tells that it has the chunks of another data directory of the cluster.
fn of_another_directory(view: &View, volume: &str, found: Option<&str>) -> Result<(), Refusal> {
    let node = &view.node.name;
    let key = format!("{node}:{volume}");
    let mut all = view.cluster.nodes.iter().flat_map(|n| n.disks.iter().map(move |disk| (&n.name, &disk.path)));
    let owner = all.find(|(name, path)| found == Some(label(name, path).as_str()));
    let Some((name, path)) = owner.filter(|_| !view.options.overwrite.contains(&key)) else { return Ok(()) };
    Err(Refusal {
        found: format!("{volume} on {node} has the chunks of {path} on {name}"),
        fix: format!(
            "correct the devices in the inventory: {RENAMED}; or, if you do not need these chunks, allow mfsctl to ERASE them: \
             `mfsctl provision --overwrite {key}`"
        ),
    })
}

/// Ours is known by its label; one that was there before mfsctl, by its UUID. An inventory that was written anew from the machines names no
/// device: the line that is there stays, or the chunks would be away after the next boot.
fn chunk_entry(view: &View, chunk: &ChunkDisk) -> Option<Entry> {
    let (path, label, text) = (&chunk.path, label(&view.node.name, &chunk.path), view.facts.files.content(FSTAB).unwrap_or_default());
    let mounted = view.facts.mounts.at(path);
    let is_others = fstab::foreign(text).iter().any(|(_, _, target)| fstab::same_path(target, path));
    let Some(volume) = volume_path(chunk) else { return fstab::ours(text, path).filter(|_| !is_others) };
    if mounted.is_some() && is_others {
        return None;
    }
    let probe = view.facts.blocks.probes.get(&volume);
    let before = probe.filter(|p| p.label() != Some(label.as_str()) && (mounted.is_some() || is_adopted(view, p, path)));
    let told = before.and_then(|p| p.tags.get("UUID")).map(|uuid| format!("UUID={uuid}"));
    // One that cannot be read now, or was taken out, may come back: then only its line tells which it is.
    let kept = || mounted.filter(|_| probe.and_then(Probe::fs).is_none()).and_then(|_| our_source(view, path));
    let source = told.or_else(kept).unwrap_or_else(|| format!("LABEL={label}"));
    let fs = mounted.map(|m| m.fs.as_str()).or(before.and_then(Probe::fs)).unwrap_or(&chunk.fs).to_owned();
    Some(Entry { source, target: path.clone(), fs, options: CHUNK_OPTIONS.to_owned() })
}

/// Whether the file system of a data directory was made by mfsctl, by its label.
pub(in crate::step) fn is_made(node: &Node, disk: &ChunkDisk, facts: &HostFacts) -> bool {
    let probe = volume_path(disk).and_then(|volume| facts.blocks.probes.get(&volume));
    probe.is_some_and(|probe| probe.label() == Some(label(&node.name, &disk.path).as_str()))
}

/// Twelve characters, XFS's longest label; node and path are in it, so that a disk moved elsewhere is not taken for ours.
pub(in crate::step) fn label(node: &str, path: &str) -> String {
    format!("mfs-{}", &checksum(format!("{node}\0{path}").as_bytes())[..8])
}

/// Volumes for data directories that are not mounted and have been one's before, of this node or another: what is on them is not known.
/// Those that the operator gave up are erased, but not one that was made for this very directory: that is used as it is.
pub(in crate::step) fn unmounted_volumes(view: &View, node: &Node, facts: &HostFacts) -> Vec<String> {
    let is_sum = |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let was_ours = |volume: &str| {
        let label = facts.blocks.probes.get(volume).and_then(Probe::label);
        label.and_then(|label| label.strip_prefix("mfs-")).is_some_and(is_sum)
    };
    let is_erased =
        |disk: &ChunkDisk, volume: &str| view.options.overwrite.contains(&format!("{}:{volume}", node.name)) && !is_made(node, disk, facts);
    let away = node.disks.iter().filter(|disk| facts.mounts.at(&disk.path).is_none());
    away.filter_map(|disk| volume_path(disk).filter(|volume| was_ours(volume) && !is_erased(disk, volume))).collect()
}

/// Where the file system of a data directory is, if it has one of its own.
pub(in crate::step) fn volume_path(disk: &ChunkDisk) -> Option<String> {
    let device = disk.device.as_ref()?;
    Some(disk.lvm.as_ref().map_or_else(|| device.clone(), |(vg, lv)| format!("/dev/{vg}/{lv}")))
}

#[cfg(test)]
#[path = "filesystem_tests.rs"]
mod tests;

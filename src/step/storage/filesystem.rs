//! Creates and mounts file systems on the metadata volume and on the disks of chunkservers. The entry points are [`STEPS`] and
//! [`prepare_chunk_disks`].

use std::time::Duration;

use moosefs::metadata::sha256_hex;

use crate::fact::block::DeviceScan;
use crate::fact::file::FileFact;
use crate::fact::mount::BOUNDED_FUNCTION;
use crate::fact::{HostFacts, ha_agent};
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::layout::storage::{FSTAB, find_volume_collision};
use crate::inventory::model::{ChunkDisk, DiskLayout, MasterStorage, Node};
use crate::step::config::file::assigned_value;
use crate::step::config::fstab::{self, FstabBlock, FstabEntry};
use crate::step::storage::disk::{FormatCheck, UNSTABLE_NAMES_HINT};
use crate::step::storage::{disk, lvm};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition { name: "mount-point", description: "An empty directory where the metadata volume is mounted", plan: plan_mount_point },
    StepDefinition {
        name: "filesystem",
        description: "XFS on the DRBD device, made once, mounted on the active master",
        plan: plan_metadata_filesystem,
    },
];

/// Mount options of the metadata volume.
const METADATA_MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,noexec";
/// Mount options of chunk disks. With `nofail`, a missing disk does not stop the boot.
const CHUNK_MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,noexec,nofail";
/// Shell check that succeeds if the device `$1` has a file system of type `$2` and nothing is mounted at `$3`.
const READY_TO_MOUNT_CHECK: &str = r#"type=$(blkid -p -o value -s TYPE "$1" 2>&1)
[ "$type" = "$2" ] || { echo "$1 holds ${type:-no file system}"; exit 1; }
! mountpoint -q "$3" || { echo "$3 has something mounted already"; exit 1; }"#;
const NOT_MOUNTED_CHECK: &str = r#"! mountpoint -q "$1""#;
/// Waits for udev and mounts `$1` from `/etc/fstab`. systemd 219 (Enterprise Linux 7) unmounts a file system whose label udev does not know
/// yet. Once udev knows it, systemd mounts it by itself, possibly at the same moment as this script.
const MOUNT_SCRIPT: &str = r#"udevadm settle -t 30; mount "$1" || mountpoint -q "$1""#;
const MKFS_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout for `mkfs` on the DRBD device, where no blocks are discarded. If the peer dies meanwhile, writes are frozen until it is back.
const DRBD_MKFS_TIMEOUT: Duration = Duration::from_secs(300);
/// Label of the metadata volume's file system.
const METADATA_LABEL: &str = "mfs-metadata";
/// Shell check that succeeds if the device `$1` holds the result of an interrupted `mkfs.xfs` with the label `$2`. Byte 126,
/// `sb_inprogress`, is 1 until `mkfs.xfs` ends, and such a file system cannot be mounted.
const INTERRUPTED_MKFS_CHECK: &str = r#"[ "$(dd if="$1" bs=4 count=1 2>/dev/null)" = XFSB ] &&
[ "$(dd if="$1" bs=1 skip=108 count=${#2} 2>/dev/null)" = "$2" ] &&
[ "$(dd if="$1" bs=1 skip=126 count=1 2>/dev/null | od -An -tu1)" -eq 1 ]"#;
/// Shell check that fails if another disk has the label `$2`. It must follow the guard for an empty device, and [`BOUNDED_FUNCTION`].
///
/// That happens if a reboot has swapped the names of disks, or an earlier disk of the directory is still attached. Of two disks with the
/// same label, the next boot mounts either one. A disk that does not respond fails the check too, because it may hold the chunks.
const UNIQUE_LABEL_CHECK: &str = r#"other=$(readlink -e "/dev/disk/by-label/$2") || exit 0
label=$(bounded 30 blkid -p -o value -s LABEL "$other")
case $? in 0 | 2) [ "$label" = "$2" ] || exit 0 ;; esac
echo "$other has them: correct the device in the inventory; or, if you do not need these chunks, take it out, or run \`wipefs -a $other\`"
exit 1"#;
/// Runs `mkfs.xfs` with the given arguments, but without the features that kernels before 4.19 cannot mount. Its own profile for that is
/// faulty in versions 5.19 to 6.2 (Debian 12), so each set of options is first tried without writing.
const COMPATIBLE_MKFS_SCRIPT: &str = r#"old=/usr/share/xfsprogs/mkfs/lts_4.19.conf
for without in "-c options=$old" '-m bigtime=0,inobtcount=0,reflink=0' '-m reflink=0'; do
  ! mkfs.xfs -N -f $without "$@" >/dev/null 2>&1 || exec mkfs.xfs $without "$@"
done
exec mkfs.xfs "$@""#;

/// Plans the step `mount-point`, which creates the empty directory for the metadata volume. Refuses if another device is mounted there, or
/// the path has content, collides with a chunk disk or client mount, or is exported by NFS.
fn plan_mount_point(view: &StepView) -> StepOutcome {
    let path = &view.cluster.mount_point;
    if let Some(mounted) = view.facts.mounts.mounted_at(path) {
        if mounted.source == view.cluster.drbd.device {
            return StepOutcome::Unchanged(format!("{} is mounted there", mounted.source));
        }
        let configured_device = view.facts.files.content(HA_CONF).and_then(|settings| assigned_value(settings, "DEVICE="));
        let fix = if configured_device == Some(mounted.source.as_str()) {
            format!("set drbd.device to {} in the inventory: the metadata are there, and a device in use keeps its name", mounted.source)
        } else {
            format!("unmount it, or choose another mount_point than {path}")
        };
        let device = &view.cluster.drbd.device;
        return StepOutcome::refused(format!("{} is mounted at {path} on {}, not {device}", mounted.source, view.node.name), fix);
    }
    let disks = view.node.disks.iter().map(|d| d.path.as_str());
    let mounts = view.node.mounts.iter().filter(|m| m.present).map(|m| m.path.as_str());
    if let Some(other) = find_volume_collision(path, disks, mounts) {
        return StepOutcome::refused(
            format!("{other} of {} collides with the metadata volume at {path}", view.node.name),
            "use another directory, or set masters.mount_point",
        );
    }
    // Files that the kernel's NFS server has open belong to no process that the HA agent could end. A cluster that already has the HA agent
    // is not refused.
    if let Some(file) = view.facts.mounts.nfs_exported.get(path).filter(|_| view.facts.files.content(HA_CONF).is_none()) {
        return StepOutcome::refused(
            format!("{file} on {} exports {path} by NFS: whoever mounts it reads the metadata, and keeps the volume here", view.node.name),
            format!("take {path} out of {file} and run `exportfs -ra` there, or choose another masters.mount_point"),
        );
    }
    StepOutcome::from_result(ensure_mount_directory(view, path), format!("{path} exists and is empty"))
}

/// Returns the action that creates the mount point `path` as `root:root` with mode 0755, or `None` if it is already so.
///
/// # Errors
/// Refuses a path that is behind a symbolic link, is no directory, or has content. Files under a mount point are read by mistake whenever
/// the mount is missing.
fn ensure_mount_directory(view: &StepView, path: &str) -> Result<Option<HostAction>, StepRefusal> {
    fstab::refuse_symlinked_mount_point(view, path)?;
    let make = || HostAction::run(format!("make directory {path}"), ["install", "-d", "-m", "0755", "-o", "root", "-g", "root", path]);
    match view.facts.files.get(path) {
        Some(FileFact::Directory(meta)) => {
            let names = view.facts.mounts.dir_entries.get(path).map(Vec::as_slice).unwrap_or_default();
            if !names.is_empty() {
                return Err(StepRefusal {
                    found: format!("{path} on {} is not mounted, but contains {}", view.node.name, names.join(", ")),
                    fix: format!(
                        "these files were written while nothing was mounted: check whether you need them, then move them away (mv {path} \
                         {path}.found)"
                    ),
                });
            }
            let has_expected_permissions = meta.mode == 0o755 && meta.owner == "root" && meta.group == "root";
            Ok(if has_expected_permissions { None } else { Some(make()) })
        }
        Some(FileFact::Regular { .. } | FileFact::Other(_)) => {
            Err(StepRefusal { found: format!("{path} on {} is not a directory", view.node.name), fix: "move it away".to_owned() })
        }
        Some(FileFact::Missing) | None => Ok(Some(make())),
    }
}

/// Plans the step `filesystem`, which creates XFS on the DRBD device of the active master and mounts it. Mounting is left to the HA agent
/// once that runs. Refuses a device that holds other data.
fn plan_metadata_filesystem(view: &StepView) -> StepOutcome {
    let (device, path) = (&view.cluster.drbd.device, &view.cluster.mount_point);
    if view.facts.mounts.mounted_at(path).is_some_and(|m| m.source == *device) {
        return StepOutcome::Unchanged(format!("{device} is mounted at {path}"));
    }
    if !view.is_active() {
        return StepOutcome::Unchanged("made and mounted on the active master only".to_owned());
    }
    let probe = view.facts.blocks.scans.get(device);
    let fs = probe.and_then(DeviceScan::signature_type);
    let clear_command = format!("dd if=/dev/zero of={device} bs=1M count=1 conv=fsync");
    if let Some(data) = probe.and_then(|probe| probe.foreign_data.as_ref()) {
        return StepOutcome::refused(
            format!("{device} has no file system that can be recognised, but it holds {data}"),
            format!(
                "if it held the metadata, its file system is damaged: run `mfsctl restore-meta --repair-volume`; if you do not need \
                 anything on it, clear it yourself on the active master: {clear_command}"
            ),
        );
    }
    if let Some(other) = fs.filter(|fs| *fs != "xfs") {
        return StepOutcome::refused(
            format!("{device} has another type of file system ({other})"),
            format!(
                "check what it is; if you do not need it, clear it yourself on the active master: wipefs -a {device} && {clear_command}"
            ),
        );
    }
    let mut actions = Vec::new();
    // Blocks are not discarded (-K): DRBD discards in pieces of 4 MiB, each sent to the peer and recorded on disk, and the initial sync
    // writes every block of the peer anyway. mkfs.xfs itself clears what must be empty. No kernel mounts XFS on a disk whose sectors are
    // larger than the file system's, so the largest sector size makes it mountable on every master's disk.
    let program: &[&str] =
        if masters_run_different_systems(view) { &["sh", "-c", COMPATIBLE_MKFS_SCRIPT, "mfsctl-mkfs"] } else { &["mkfs.xfs"] };
    let make = |title: String, force: &[&str], check: FormatCheck| {
        let options = ["-q", "-K", "-s", "size=4096", "-L", METADATA_LABEL];
        let argv = program.iter().copied().chain(options).chain(force.iter().copied());
        HostAction::run(title, disk::checked_format_command(device, check, argv.chain([device.as_str()]))).with_timeout(DRBD_MKFS_TIMEOUT)
    };
    if fs.is_none() {
        let make = make(format!("make the XFS file system on {device}"), &[], FormatCheck::UsersAndData);
        actions.push(make.only_if(format!("{device} is empty"), disk::no_signature_guard(device)));
    }
    if ha_agent::is_ha_active(view.facts) {
        // A Secondary cannot be read. A file system that is merely not visible is no reason to create one while the HA agent controls the
        // volume.
        if fs.is_some() || probe.is_none_or(|p| !p.is_empty()) {
            return StepOutcome::Unchanged("the takeover mounts the volume on the active master".to_owned());
        }
        return StepOutcome::Actions(actions);
    }
    if fs.is_some() {
        let make = make(format!("make the XFS file system on {device} again"), &["-f"], FormatCheck::Users);
        actions.push(
            make.only_if("the first attempt was cut off", ["sh", "-c", INTERRUPTED_MKFS_CHECK, "mfsctl-half-made", device, METADATA_LABEL]),
        );
    }
    let guard = ["sh", "-c", READY_TO_MOUNT_CHECK, "mfsctl-ready", device, "xfs", path];
    let mount = HostAction::run(format!("mount {device} at {path}"), ["mount", "-t", "xfs", "-o", METADATA_MOUNT_OPTIONS, device, path]);
    actions.push(mount.require(format!("{device} has an XFS file system, and {path} is free"), guard));
    StepOutcome::Actions(actions)
}

/// Returns whether the masters run different operating systems or releases. The older one's kernel may then not support the features that
/// the newer one's `mkfs.xfs` enables.
fn masters_run_different_systems(view: &StepView) -> bool {
    let os = &view.facts.system.os;
    view.peer_facts().is_some_and(|peer| peer.system.os.id != os.id || peer.system.os.version != os.version)
}

/// Returns the actions that prepare this chunkserver's data directories: volumes, file systems, mount points, their block in `/etc/fstab`,
/// and the mounts. The list is empty if everything is in place. Directories without a device are left to the caller.
///
/// # Errors
/// Refuses at the first disk that holds other data, is missing or is in use. Nothing is then planned for the other disks.
pub fn prepare_chunk_disks(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let (mut actions, mut mounts) = (Vec::new(), Vec::new());
    for chunk in &view.node.disks {
        let (preparation, mount) = prepare_chunk_disk(view, chunk)?;
        actions.extend(preparation);
        mounts.extend(mount);
    }
    let entries = chunk_fstab_entries(view);
    let fstab_write = fstab::ensure_block(view, FstabBlock::ChunkDisks, &entries, &entries)?;
    let changed = fstab_write.is_some();
    actions.extend(fstab_write);
    // If client mounts follow in the same plan, their step sees this block's marker and reloads systemd once for both blocks.
    if view.node.mounts.is_empty() {
        actions.extend(fstab::reload_systemd_if_changed(view, changed));
    }
    actions.extend(mounts);
    Ok(actions)
}

/// Returns the fstab entries for this node's chunk disks, as [`prepare_chunk_disks`] plans them.
pub fn chunk_fstab_entries(view: &StepView) -> Vec<FstabEntry> {
    view.node.disks.iter().filter_map(|chunk| chunk_fstab_entry(view, chunk)).collect()
}

/// Returns the actions for one data directory in two parts: those before its line is written to `/etc/fstab` (volume, file system, mount
/// point), and the mount after it.
///
/// A file system counts as mfsctl's if it has the label that mfsctl derives from this node and path. Any other content is refused unless it
/// was adopted or the operator allowed it to be erased.
fn prepare_chunk_disk(view: &StepView, chunk: &ChunkDisk) -> Result<(Vec<HostAction>, Option<HostAction>), StepRefusal> {
    let (Some(device), Some(volume)) = (&chunk.device, chunk_volume_path(chunk)) else { return Ok((Vec::new(), None)) };
    let (path, fs, label) = (chunk.path.as_str(), chunk.fs.as_str(), chunk_disk_label(&view.node.name, &chunk.path));
    let mut actions = Vec::new();
    if let Some(mounted) = view.facts.mounts.mounted_at(path) {
        let blocks = &view.facts.blocks;
        if mounted.source == volume || blocks.scans.get(&volume).is_some_and(|p| blocks.is_same_device(&p.path, &mounted.source)) {
            return Ok((actions, None));
        }
        let name = &view.node.name;
        if mounted.source.starts_with("/dev/") && blocks.device(&mounted.source).is_none() {
            return Err(StepRefusal {
                found: format!("{} is mounted at {path} on {name}, but that disk was taken out", mounted.source),
                fix: format!("run `umount -l {path}; systemctl restart moosefs-chunkserver` there, then this command again"),
            });
        }
        return Err(StepRefusal {
            found: format!("{} is mounted at {path} on {name}, not {volume}", mounted.source),
            fix: if managed_fstab_source(view, path) == Some(format!("LABEL={label}")) {
                format!(
                    "correct the device of {path} in the inventory: {UNSTABLE_NAMES_HINT}; to replace that disk, see `mfsctl docs failing disk`"
                )
            } else {
                format!("unmount it, or correct the device of {path} in the inventory")
            },
        });
    }
    let probe = match &chunk.lvm {
        None => Some(disk::require_writable_device(view, device, "chunkservers.disks")?),
        Some((vg, lv)) => {
            let (vg, lv) = (vg.clone(), lv.clone());
            let storage = MasterStorage { disk: device.clone(), layout: DiskLayout::WholeDisk, vg, lv, size: None };
            actions.extend(lvm::ensure_logical_volume(
                view,
                &storage,
                None,
                "chunkservers.disks",
                &["--addtag", lvm::NEW_CHUNK_VOLUME_TAG],
            )?);
            refuse_shared_new_volume_group(view, path, &storage.vg)?;
            view.facts.blocks.scans.get(&volume)
        }
    };
    let has_own_label = probe.is_some_and(|p| p.signature_type() == Some(fs) && p.label() == Some(label.as_str()));
    let adopted = probe.is_some_and(|p| is_adopted_filesystem(view, p, path));
    let make_xfs = |title: String, force: &[&str], check: FormatCheck| {
        let argv = ["mkfs.xfs", "-q", "-L", &label].into_iter().chain(force.iter().copied());
        HostAction::run(title, disk::checked_format_command(&volume, check, argv.chain([volume.as_str()]))).with_timeout(MKFS_TIMEOUT)
    };
    if has_own_label && fs == "xfs" {
        let make = make_xfs(format!("make the XFS file system on {volume} again"), &["-f"], FormatCheck::Users);
        let interrupted_guard = ["sh", "-c", INTERRUPTED_MKFS_CHECK, "mfsctl-half-made", volume.as_str(), &label];
        actions.push(make.only_if("the first attempt was cut off", interrupted_guard));
    } else if !has_own_label && !adopted {
        disk::refuse_shared_disk(view, device)?;
        refuse_unmounted_foreign_entry(view, probe, path)?;
        // A file system that is mounted at the path is used as it is, so the advice offers that. It is not offered for one that is mounted
        // elsewhere or belongs to another directory of this node: that disk has merely changed its name.
        let is_reusable = |p: &&DeviceScan| {
            let mut others = view.node.disks.iter().filter(|other| other.path != path);
            let is_swapped = others.any(|other| p.label() == Some(self::chunk_disk_label(&view.node.name, &other.path).as_str()));
            !is_swapped && matches!(p.signature_type(), Some("xfs" | "ext4")) && disk::device_users(view, &p.path).is_empty()
        };
        let keep_advice = probe.filter(is_reusable).map_or_else(String::new, |_| {
            format!("if you need the chunks on it, run `mkdir -p {path} && mount {volume} {path}` there, then this command again; or ")
        });
        let with_keep_advice = |refusal: StepRefusal| StepRefusal { fix: format!("{keep_advice}{}", refusal.fix), ..refusal };
        refuse_volume_of_other_directory(view, &volume, probe.and_then(DeviceScan::label).filter(|found_label| *found_label != label))
            .map_err(with_keep_advice)?;
        if let Some(probe) = probe.filter(|p| !p.is_empty() || !disk::device_users(view, &p.path).is_empty()) {
            actions.extend(disk::erase_disk_if_allowed(view, &volume, probe).map_err(with_keep_advice)?);
        }
        // The name alone does not identify the disk to the operator, so the title includes its size.
        let size = probe.filter(|p| p.sectors > 0).map_or_else(String::new, |p| format!(" ({})", disk::format_size(p.sectors * 512)));
        // mke2fs before 1.43 prompts before it uses a whole disk. With a single -F it still refuses a device that is mounted or in use.
        let ext4 = disk::checked_format_command(&volume, FormatCheck::Nothing, ["mkfs.ext4", "-q", "-F", "-m", "0", "-L", &label, &volume]);
        let make = match fs {
            "ext4" => HostAction::run(format!("make the ext4 file system on {volume}{size}"), ext4).with_timeout(MKFS_TIMEOUT),
            _ => make_xfs(format!("make the XFS file system on {volume}{size}"), &[], FormatCheck::Nothing),
        };
        let mut guard = disk::empty_device_guard(&volume);
        guard[2] = format!("{}\n{BOUNDED_FUNCTION}{UNIQUE_LABEL_CHECK}", guard[2]);
        guard.push(label.clone());
        actions.push(make.require(format!("{volume} is empty, and no other disk has the chunks of {path}"), guard));
    }
    actions.extend(ensure_mount_directory(view, path)?);
    let mount = HostAction::run(format!("mount {path}"), ["sh", "-c", MOUNT_SCRIPT, "mfsctl-mount", path]);
    let mount = mount.only_if(format!("nothing is mounted at {path}"), ["sh", "-c", NOT_MOUNTED_CHECK, "mfsctl-not-mounted", path]);
    Ok((actions, Some(mount)))
}

/// Refuses if the volume group `vg` does not exist yet and an earlier data directory than `path` is to use it too. The first directory's
/// volume takes the whole group, and the group cannot be created again on the second disk.
fn refuse_shared_new_volume_group(view: &StepView, path: &str, vg: &str) -> Result<(), StepRefusal> {
    let mut earlier_disks = view.node.disks.iter().take_while(|disk| disk.path != path);
    let other = earlier_disks.find(|disk| disk.lvm.as_ref().is_some_and(|(other, _)| other == vg));
    let Some(other) = other.filter(|_| view.facts.blocks.volume_group(vg).is_none()) else { return Ok(()) };
    Err(StepRefusal {
        found: format!("{} and {path} on {} are both to be in the new volume group {vg}", other.path, view.node.name),
        fix: format!("give each a disk and a volume group of its own, {vg}2 for {path}, say; or make both volumes yourself"),
    })
}

/// Returns whether mfsctl's fstab line for `path` names the probed file system by its UUID. That is the case for a file system that was
/// already mounted there before mfsctl.
fn is_adopted_filesystem(view: &StepView, probe: &DeviceScan, path: &str) -> bool {
    let uuid = probe.tags.get("UUID").filter(|_| probe.signature_type().is_some());
    uuid.is_some_and(|uuid| managed_fstab_source(view, path) == Some(format!("UUID={uuid}")))
}

/// Returns the source field of mfsctl's line for `path` in `/etc/fstab`.
fn managed_fstab_source(view: &StepView, path: &str) -> Option<String> {
    fstab::find_managed_entry(view.facts.files.content(FSTAB).unwrap_or_default(), path).map(|entry| entry.source)
}

/// Refuses an unmounted file system if the administrator's own fstab line mounts something at `path`. Its content is unknown, so the
/// operator must not be advised to erase it.
fn refuse_unmounted_foreign_entry(view: &StepView, probe: Option<&DeviceScan>, path: &str) -> Result<(), StepRefusal> {
    let foreign = fstab::foreign_entries(view.facts.files.content(FSTAB).unwrap_or_default());
    let line = foreign.iter().find(|(_, _, target)| fstab::is_same_mount_point(target, path));
    let (Some((line, source, _)), Some(fs)) = (line, probe.and_then(DeviceScan::signature_type)) else { return Ok(()) };
    Err(StepRefusal {
        found: format!("{path} on {} is not mounted; line {line} of {FSTAB} mounts {source} there, which has data ({fs})", view.node.name),
        fix: format!("run `mount {path}` there, then this command again; if you do not need the data, remove that line"),
    })
}

/// Refuses a volume whose label shows that it holds the chunks of another data directory of the cluster, unless the operator named it in
/// `--overwrite`.
fn refuse_volume_of_other_directory(view: &StepView, volume: &str, found_label: Option<&str>) -> Result<(), StepRefusal> {
    let node = &view.node.name;
    let overwrite_key = format!("{node}:{volume}");
    let mut all_directories = view.cluster.nodes.iter().flat_map(|n| n.disks.iter().map(move |disk| (&n.name, &disk.path)));
    let owner = all_directories.find(|(name, path)| found_label == Some(chunk_disk_label(name, path).as_str()));
    let Some((name, path)) = owner.filter(|_| !view.options.overwrite.contains(&overwrite_key)) else { return Ok(()) };
    Err(StepRefusal {
        found: format!("{volume} on {node} has the chunks of {path} on {name}"),
        fix: format!(
            "correct the devices in the inventory: {UNSTABLE_NAMES_HINT}; or, if you do not need these chunks, allow mfsctl to ERASE them: \
             `mfsctl provision --overwrite {overwrite_key}`"
        ),
    })
}

/// Returns mfsctl's fstab entry for a data directory, or `None` if it needs none, for example because the administrator's own line mounts
/// it.
///
/// A file system that mfsctl created is named by its label, and one that existed before by its UUID. An inventory that was reconstructed
/// from the machines names no device. The existing line is then kept, or the chunks would be missing after the next boot.
fn chunk_fstab_entry(view: &StepView, chunk: &ChunkDisk) -> Option<FstabEntry> {
    let (path, label, text) =
        (&chunk.path, chunk_disk_label(&view.node.name, &chunk.path), view.facts.files.content(FSTAB).unwrap_or_default());
    let mounted = view.facts.mounts.mounted_at(path);
    let has_foreign_entry = fstab::foreign_entries(text).iter().any(|(_, _, target)| fstab::is_same_mount_point(target, path));
    let Some(volume) = chunk_volume_path(chunk) else { return fstab::find_managed_entry(text, path).filter(|_| !has_foreign_entry) };
    if mounted.is_some() && has_foreign_entry {
        return None;
    }
    let probe = view.facts.blocks.scans.get(&volume);
    let preexisting = probe.filter(|p| p.label() != Some(label.as_str()) && (mounted.is_some() || is_adopted_filesystem(view, p, path)));
    let uuid_source = preexisting.and_then(|p| p.tags.get("UUID")).map(|uuid| format!("UUID={uuid}"));
    // A disk that is unreadable or was removed may come back, and then only its existing line identifies it.
    let current_source =
        || mounted.filter(|_| probe.and_then(DeviceScan::signature_type).is_none()).and_then(|_| managed_fstab_source(view, path));
    let source = uuid_source.or_else(current_source).unwrap_or_else(|| format!("LABEL={label}"));
    let fs = mounted.map(|m| m.fs.as_str()).or(preexisting.and_then(DeviceScan::signature_type)).unwrap_or(&chunk.fs).to_owned();
    Some(FstabEntry { source, target: path.clone(), fs, options: CHUNK_MOUNT_OPTIONS.to_owned() })
}

/// Returns whether the file system of a data directory has the label that mfsctl gives it.
pub(in crate::step) fn is_formatted_by_mfsctl(node: &Node, disk: &ChunkDisk, facts: &HostFacts) -> bool {
    let probe = chunk_volume_path(disk).and_then(|volume| facts.blocks.scans.get(&volume));
    probe.is_some_and(|probe| probe.label() == Some(chunk_disk_label(&node.name, &disk.path).as_str()))
}

/// Returns the file system label for the data directory `path` on `node`. It has twelve characters, the maximum for XFS. It is derived from
/// both, so that a disk that was moved is not mistaken for this directory's.
pub(in crate::step) fn chunk_disk_label(node: &str, path: &str) -> String {
    format!("mfs-{}", &sha256_hex(format!("{node}\0{path}").as_bytes())[..8])
}

/// Returns the volumes of `node`'s unmounted data directories whose label shows that they have held chunks before, on this node or another.
/// Their content is unknown.
///
/// Volumes named in `--overwrite` are left out, because they will be erased. That does not apply to a volume that was formatted for this
/// very directory, which is used as it is.
pub(in crate::step) fn unmounted_chunk_volumes(view: &StepView, node: &Node, facts: &HostFacts) -> Vec<String> {
    let is_checksum = |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_mfsctl_label = |volume: &str| {
        let label = facts.blocks.scans.get(volume).and_then(DeviceScan::label);
        label.and_then(|label| label.strip_prefix("mfs-")).is_some_and(is_checksum)
    };
    let will_be_erased = |disk: &ChunkDisk, volume: &str| {
        view.options.overwrite.contains(&format!("{}:{volume}", node.name)) && !is_formatted_by_mfsctl(node, disk, facts)
    };
    let unmounted = node.disks.iter().filter(|disk| facts.mounts.mounted_at(&disk.path).is_none());
    unmounted
        .filter_map(|disk| chunk_volume_path(disk).filter(|volume| has_mfsctl_label(volume) && !will_be_erased(disk, volume)))
        .collect()
}

/// Returns the block device with a data directory's file system: its logical volume or its disk. Returns `None` if the directory has no
/// device of its own.
pub(in crate::step) fn chunk_volume_path(disk: &ChunkDisk) -> Option<String> {
    let device = disk.device.as_ref()?;
    Some(disk.lvm.as_ref().map_or_else(|| device.clone(), |(vg, lv)| format!("/dev/{vg}/{lv}")))
}

#[cfg(test)]
#[path = "filesystem_tests.rs"]
mod tests;

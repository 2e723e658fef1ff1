//! Creates and mounts file systems on the metadata volume and on the disks of chunkservers. The
//! entry points are [`STEPS`] and [`prepare_chunk_disks`].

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
use crate::step::{ActionImpact, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "mount-point",
        description: "An empty directory where the metadata volume is mounted",
        plan: plan_mount_point,
    },
    StepDefinition {
        name: "filesystem",
        description: "XFS on the DRBD device, created once, mounted on the active master",
        plan: plan_metadata_filesystem,
    },
];

/// Mount options of the metadata volume.
const METADATA_MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,noexec";
/// Mount options of chunk disks. With `nofail`, a missing disk does not stop the boot.
const CHUNK_MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,noexec,nofail";
/// Shell check that succeeds if the device `$1` has a file system of type `$2` and nothing is
/// mounted at `$3`.
const READY_TO_MOUNT_CHECK: &str = r#"type=$(blkid -p -o value -s TYPE "$1" 2>&1)
[ "$type" = "$2" ] || { echo "$1 holds ${type:-no file system}"; exit 1; }
! mountpoint -q "$3" || { echo "$3 has something mounted already"; exit 1; }"#;
const NOT_MOUNTED_CHECK: &str = r#"! mountpoint -q "$1""#;
/// Waits for udev and mounts `$1` from `/etc/fstab`. systemd 219 (Enterprise Linux 7) unmounts a
/// file system whose label udev does not know yet. Once udev knows it, systemd mounts it by itself,
/// possibly at the same moment as this script.
const MOUNT_SCRIPT: &str = r#"udevadm settle -t 30; mount "$1" || mountpoint -q "$1""#;
const MKFS_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout for `mkfs` on the DRBD device, where no blocks are discarded. If the peer dies
/// meanwhile, writes are frozen until it is back.
const DRBD_MKFS_TIMEOUT: Duration = Duration::from_secs(300);
/// Label of the metadata volume's file system.
const METADATA_LABEL: &str = "mfs-metadata";
/// Shell check that succeeds if the device `$1` holds the result of an interrupted `mkfs.xfs` with
/// the label `$2`. Byte 126, `sb_inprogress`, is 1 until `mkfs.xfs` ends, and such a file system
/// cannot be mounted.
const INTERRUPTED_MKFS_CHECK: &str = r#"[ "$(dd if="$1" bs=4 count=1 2>/dev/null)" = XFSB ] &&
[ "$(dd if="$1" bs=1 skip=108 count=${#2} 2>/dev/null)" = "$2" ] &&
[ "$(dd if="$1" bs=1 skip=126 count=1 2>/dev/null | od -An -tu1)" -eq 1 ]"#;
/// Shell check that fails if another disk has the label `$2`. It must follow the guard for an empty
/// device, and [`BOUNDED_FUNCTION`].
///
/// That happens if a reboot has swapped the names of disks, or an earlier disk of the directory is
/// still attached. Of two disks with the same label, the next boot mounts either one. A disk that
/// does not respond fails the check too, because it may hold the chunks.
const UNIQUE_LABEL_CHECK: &str = r#"other=$(readlink -e "/dev/disk/by-label/$2") || exit 0
label=$(bounded 30 blkid -p -o value -s LABEL "$other")
case $? in 0 | 2) [ "$label" = "$2" ] || exit 0 ;; esac
echo "$other has these chunks: correct the device in the inventory; or, if you do not need these chunks, remove that disk, or run \`wipefs -a $other\`"
exit 1"#;
/// Runs `mkfs.xfs` with the given arguments, but without the features that kernels before 4.19
/// cannot mount. Its own profile for that is faulty in versions 5.19 to 6.2 (Debian 12), so each
/// set of options is first tried without writing.
const COMPATIBLE_MKFS_SCRIPT: &str = r#"old=/usr/share/xfsprogs/mkfs/lts_4.19.conf
for without in "-c options=$old" '-m bigtime=0,inobtcount=0,reflink=0' '-m reflink=0'; do
  ! mkfs.xfs -N -f $without "$@" >/dev/null 2>&1 || exec mkfs.xfs $without "$@"
done
exec mkfs.xfs "$@""#;

/// Plans the step `mount-point`, which creates the empty directory for the metadata volume. Refuses
/// if another device is mounted there, or the path has content, collides with a chunk disk or
/// client mount, or is exported by NFS.
fn plan_mount_point(view: &StepView) -> StepOutcome {
    let path = &view.cluster.mount_point;
    if let Some(mounted) = view.facts.mounts.mounted_at(path) {
        if mounted.source == view.cluster.drbd.device {
            return StepOutcome::Unchanged(format!("{} is mounted there", mounted.source));
        }
        let configured_device = view
            .facts
            .files
            .content(HA_CONF)
            .and_then(|settings| assigned_value(settings, "DEVICE="));
        let fix = if configured_device == Some(mounted.source.as_str()) {
            format!(
                "set drbd.device to {} in the inventory: the metadata is on that device, and a \
                 device in use keeps its name",
                mounted.source
            )
        } else {
            format!("unmount it, or choose a mount_point other than {path}")
        };

        let device = &view.cluster.drbd.device;
        return StepOutcome::refused(
            format!("{} is mounted at {path} on {}, not {device}", mounted.source, view.node.name),
            fix,
        );
    }

    let disks = view.node.disks.iter().map(|d| d.path.as_str());
    let mounts = view.node.mounts.iter().filter(|m| m.present).map(|m| m.path.as_str());
    if let Some(other) = find_volume_collision(path, disks, mounts) {
        return StepOutcome::refused(
            format!("{other} of {} collides with the metadata volume at {path}", view.node.name),
            "use another directory, or set masters.mount_point",
        );
    }

    // Files that the kernel's NFS server has open belong to no process that the HA agent could end.
    // A cluster that already has the HA agent is not refused.
    if let Some(file) = view
        .facts
        .mounts
        .nfs_exported
        .get(path)
        .filter(|_| view.facts.files.content(HA_CONF).is_none())
    {
        return StepOutcome::refused(
            format!(
                "{file} on {} exports {path} by NFS: NFS clients can read the metadata, and \
                 prevent unmounting the volume",
                view.node.name
            ),
            format!(
                "remove {path} from {file} and run `exportfs -ra` there, or choose another \
                 masters.mount_point"
            ),
        );
    }

    StepOutcome::from_result(
        ensure_mount_directory(view, path),
        format!("{path} exists and is empty"),
    )
}

/// Returns the action that creates the mount point `path` as `root:root` with mode 0755, or `None`
/// if it is already so.
///
/// # Errors
/// Refuses a path that is behind a symbolic link, is no directory, or has content. Files under a
/// mount point are read by mistake whenever the mount is missing.
fn ensure_mount_directory(view: &StepView, path: &str) -> Result<Option<HostAction>, StepRefusal> {
    fstab::refuse_symlinked_mount_point(view, path)?;
    let make = || {
        HostAction::run(
            format!("create directory {path}"),
            ["install", "-d", "-m", "0755", "-o", "root", "-g", "root", path],
        )
    };
    match view.facts.files.get(path) {
        Some(FileFact::Directory(meta)) => {
            let names =
                view.facts.mounts.dir_entries.get(path).map(Vec::as_slice).unwrap_or_default();
            if !names.is_empty() {
                return Err(StepRefusal {
                    found: format!(
                        "{path} on {} is not mounted, but contains {}",
                        view.node.name,
                        names.join(", ")
                    ),
                    fix: format!(
                        "these files were written while nothing was mounted: check whether you \
                         need them, then move them away (mv {path} {path}.found)"
                    ),
                });
            }

            let has_expected_permissions =
                meta.mode == 0o755 && meta.owner == "root" && meta.group == "root";
            Ok(if has_expected_permissions { None } else { Some(make()) })
        }
        Some(FileFact::Regular { .. } | FileFact::Other(_)) => Err(StepRefusal {
            found: format!("{path} on {} is not a directory", view.node.name),
            fix: "move it away".to_owned(),
        }),
        Some(FileFact::Missing) | None => Ok(Some(make())),
    }
}

/// Plans the step `filesystem`, which creates XFS on the DRBD device of the active master and
/// mounts it. Mounting is left to the HA agent once that runs. Refuses a device that holds other
/// data.
fn plan_metadata_filesystem(view: &StepView) -> StepOutcome {
    let device = &view.cluster.drbd.device;
    let path = &view.cluster.mount_point;
    if view.facts.mounts.mounted_at(path).is_some_and(|m| m.source == *device) {
        return StepOutcome::Unchanged(format!("{device} is mounted at {path}"));
    }
    if !view.is_active() {
        return StepOutcome::Unchanged("created and mounted on the active master only".to_owned());
    }

    let probe = view.facts.blocks.scans.get(device);
    let fs = probe.and_then(DeviceScan::signature_type);
    let clear_command = format!("dd if=/dev/zero of={device} bs=1M count=1 conv=fsync");
    if let Some(data) = probe.and_then(|probe| probe.foreign_data.as_ref()) {
        return StepOutcome::refused(
            format!("{device} has no file system that can be recognised, but it holds {data}"),
            format!(
                "if it held the metadata, its file system is damaged: run `mfsctl restore-meta \
                 --repair-volume`; if you do not need anything on it, clear it yourself on the \
                 active master: {clear_command}"
            ),
        );
    }

    if let Some(other) = fs.filter(|fs| *fs != "xfs") {
        return StepOutcome::refused(
            format!("{device} has another type of file system ({other})"),
            format!(
                "check what it is; if you do not need it, clear it yourself on the active master: \
                 wipefs -a {device} && {clear_command}"
            ),
        );
    }

    let mut actions = Vec::new();
    // Blocks are not discarded (-K): DRBD discards in pieces of 4 MiB, each sent to the peer and
    // recorded on disk, and the initial sync writes every block of the peer anyway. mkfs.xfs itself
    // clears what must be empty. No kernel mounts XFS on a disk whose sectors are larger than the
    // file system's, so the largest sector size makes it mountable on every master's disk.
    let program: &[&str] = if masters_run_different_systems(view) {
        &["sh", "-c", COMPATIBLE_MKFS_SCRIPT, "mfsctl-mkfs"]
    } else {
        &["mkfs.xfs"]
    };
    let make = |title: String, force: &[&str], check: FormatCheck| {
        let options = ["-q", "-K", "-s", "size=4096", "-L", METADATA_LABEL];
        let argv = program.iter().copied().chain(options).chain(force.iter().copied());
        HostAction::run(
            title,
            disk::checked_format_command(device, check, argv.chain([device.as_str()])),
        )
        .with_impact(ActionImpact::Formats)
        .with_timeout(DRBD_MKFS_TIMEOUT)
    };

    if fs.is_none() {
        let make =
            make(format!("create the XFS file system on {device}"), &[], FormatCheck::UsersAndData);
        actions.push(make.only_if(format!("{device} is empty"), disk::no_signature_guard(device)));
    }
    if ha_agent::is_ha_active(view.facts) {
        // A Secondary cannot be read. A file system that is merely not visible is no reason to
        // create one while the HA agent controls the volume.
        if fs.is_some() || probe.is_none_or(|p| !p.is_empty()) {
            return StepOutcome::Unchanged(
                "the HA agent mounts the volume on the active master".to_owned(),
            );
        }
        return StepOutcome::Actions(actions);
    }

    if fs.is_some() {
        let make = make(
            format!("create the XFS file system on {device} again"),
            &["-f"],
            FormatCheck::Users,
        );
        actions.push(make.only_if(
            "the first attempt was interrupted",
            ["sh", "-c", INTERRUPTED_MKFS_CHECK, "mfsctl-half-made", device, METADATA_LABEL],
        ));
    }

    let guard = ["sh", "-c", READY_TO_MOUNT_CHECK, "mfsctl-ready", device, "xfs", path];
    let mount = HostAction::run(
        format!("mount {device} at {path}"),
        ["mount", "-t", "xfs", "-o", METADATA_MOUNT_OPTIONS, device, path],
    );
    actions
        .push(mount.require(format!("{device} has an XFS file system, and {path} is free"), guard));
    StepOutcome::Actions(actions)
}

/// Returns whether the masters run different operating systems or releases. The older one's kernel
/// may then not support the features that the newer one's `mkfs.xfs` enables.
fn masters_run_different_systems(view: &StepView) -> bool {
    let os = &view.facts.system.os;
    view.peer_facts()
        .is_some_and(|peer| peer.system.os.id != os.id || peer.system.os.version != os.version)
}

/// Returns the actions that prepare this chunkserver's data directories: volumes, file systems,
/// mount points, their block in `/etc/fstab`, and the mounts. The list is empty if everything is in
/// place. Directories without a device are left to the caller.
///
/// # Errors
/// Refuses at the first disk that holds other data, is missing or is in use. Nothing is then
/// planned for the other disks.
pub fn prepare_chunk_disks(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let mut actions = Vec::new();
    let mut mounts = Vec::new();
    for chunk in &view.node.disks {
        let (preparation, mount) = prepare_chunk_disk(view, chunk)?;
        actions.extend(preparation);
        mounts.extend(mount);
    }
    let entries = chunk_fstab_entries(view);
    let fstab_write = fstab::ensure_block(view, FstabBlock::ChunkDisks, &entries)?;
    let changed = fstab_write.is_some();
    actions.extend(fstab_write);
    actions.extend(fstab::reload_systemd_if_changed(view, changed));
    actions.extend(mounts);
    Ok(actions)
}

/// Returns the fstab entries for this node's chunk disks, as [`prepare_chunk_disks`] plans them.
pub fn chunk_fstab_entries(view: &StepView) -> Vec<FstabEntry> {
    view.node.disks.iter().filter_map(|chunk| chunk_fstab_entry(view, chunk)).collect()
}

/// Returns the actions for one data directory in two parts: those before its line is written to
/// `/etc/fstab` (volume, file system, mount point), and the mount after it.
///
/// A file system counts as mfsctl's if it has the label that mfsctl derives from this node and
/// path. Any other content is refused unless it was adopted or the operator allowed it to be
/// erased.
fn prepare_chunk_disk(
    view: &StepView,
    chunk: &ChunkDisk,
) -> Result<(Vec<HostAction>, Option<HostAction>), StepRefusal> {
    let (Some(device), Some(volume)) = (&chunk.device, chunk_volume_path(chunk)) else {
        return Ok((Vec::new(), None));
    };
    let path = chunk.path.as_str();
    let fs = chunk.fs.as_str();
    let label = chunk_disk_label(&view.node.name, &chunk.path);
    let mut actions = Vec::new();
    if let Some(mounted) = view.facts.mounts.mounted_at(path) {
        let blocks = &view.facts.blocks;
        if mounted.source == volume
            || blocks
                .scans
                .get(&volume)
                .is_some_and(|p| blocks.is_same_device(&p.path, &mounted.source))
        {
            return Ok((actions, None));
        }

        let name = &view.node.name;
        if mounted.source.starts_with("/dev/") && blocks.device(&mounted.source).is_none() {
            return Err(StepRefusal {
                found: format!(
                    "{} is mounted at {path} on {name}, but that disk was removed",
                    mounted.source
                ),
                fix: format!(
                    "run `umount -l {path}; systemctl restart moosefs-chunkserver` on the node, \
                     then run this command again"
                ),
            });
        }

        return Err(StepRefusal {
            found: format!("{} is mounted at {path} on {name}, not {volume}", mounted.source),
            fix: if managed_fstab_source(view, path) == Some(format!("LABEL={label}")) {
                format!(
                    "correct the device of {path} in the inventory: {UNSTABLE_NAMES_HINT}; to \
                     replace that disk, see `mfsctl docs failing disk`"
                )
            } else {
                format!("unmount it, or correct the device of {path} in the inventory")
            },
        });
    }

    let probe = match &chunk.lvm {
        None => Some(disk::require_writable_device(view, device, "chunkservers.disks")?),
        Some((vg, lv)) => {
            let vg = vg.clone();
            let lv = lv.clone();
            let storage = MasterStorage {
                disk: device.clone(),
                layout: DiskLayout::WholeDisk,
                vg,
                lv,
                size: None,
            };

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

    let has_own_label =
        probe.is_some_and(|p| p.signature_type() == Some(fs) && p.label() == Some(label.as_str()));
    let adopted = probe.is_some_and(|p| is_adopted_filesystem(view, p, path));
    let make_xfs = |title: String, force: &[&str], check: FormatCheck| {
        let argv = ["mkfs.xfs", "-q", "-L", &label].into_iter().chain(force.iter().copied());
        HostAction::run(
            title,
            disk::checked_format_command(&volume, check, argv.chain([volume.as_str()])),
        )
        .with_impact(ActionImpact::Formats)
        .with_timeout(MKFS_TIMEOUT)
    };

    if has_own_label && fs == "xfs" {
        let make = make_xfs(
            format!("create the XFS file system on {volume} again"),
            &["-f"],
            FormatCheck::Users,
        );
        let interrupted_guard =
            ["sh", "-c", INTERRUPTED_MKFS_CHECK, "mfsctl-half-made", volume.as_str(), &label];
        actions.push(make.only_if("the first attempt was interrupted", interrupted_guard));
    } else if !has_own_label && !adopted {
        disk::refuse_shared_disk(view, device)?;
        refuse_unmounted_foreign_entry(view, probe, path)?;
        // A file system that is mounted at the path is used as it is, so the advice offers that. It
        // is not offered for one that is mounted elsewhere or belongs to another directory of this
        // node: that disk has merely changed its name.
        let is_reusable = |p: &&DeviceScan| {
            let mut others = view.node.disks.iter().filter(|other| other.path != path);
            let is_swapped = others.any(|other| {
                p.label() == Some(self::chunk_disk_label(&view.node.name, &other.path).as_str())
            });
            !is_swapped
                && matches!(p.signature_type(), Some("xfs" | "ext4"))
                && disk::device_users(view, &p.path).is_empty()
        };

        let keep_advice = probe.filter(is_reusable).map_or_else(String::new, |_| {
            format!(
                "if you need the chunks on it, run `mkdir -p {path} && mount {volume} {path}` on \
                 the node, then run this command again; or "
            )
        });
        let with_keep_advice = |refusal: StepRefusal| StepRefusal {
            fix: format!("{keep_advice}{}", refusal.fix),
            ..refusal
        };
        refuse_volume_of_other_directory(
            view,
            &volume,
            probe.and_then(DeviceScan::label).filter(|found_label| *found_label != label),
        )
        .map_err(with_keep_advice)?;
        if let Some(probe) =
            probe.filter(|p| !p.is_empty() || !disk::device_users(view, &p.path).is_empty())
        {
            actions.extend(
                disk::erase_disk_if_allowed(view, &volume, probe).map_err(with_keep_advice)?,
            );
        }

        // The name alone does not identify the disk to the operator, so the title includes its
        // size.
        let size = probe
            .filter(|p| p.sectors > 0)
            .map_or_else(String::new, |p| format!(" ({})", disk::format_size(p.sectors * 512)));

        // mke2fs before 1.43 prompts before it uses a whole disk. With a single -F it still refuses
        // a device that is mounted or in use.
        let ext4 = disk::checked_format_command(
            &volume,
            FormatCheck::Nothing,
            ["mkfs.ext4", "-q", "-F", "-m", "0", "-L", &label, &volume],
        );
        let make = match fs {
            "ext4" => {
                HostAction::run(format!("create the ext4 file system on {volume}{size}"), ext4)
                    .with_impact(ActionImpact::Formats)
                    .with_timeout(MKFS_TIMEOUT)
            }
            _ => make_xfs(
                format!("create the XFS file system on {volume}{size}"),
                &[],
                FormatCheck::Nothing,
            ),
        };

        let mut guard = disk::empty_device_guard(&volume);
        guard[2] = format!("{}\n{BOUNDED_FUNCTION}{UNIQUE_LABEL_CHECK}", guard[2]);
        guard.push(label.clone());
        actions.push(make.require(
            format!("{volume} is empty, and no other disk has the chunks of {path}"),
            guard,
        ));
    }

    actions.extend(ensure_mount_directory(view, path)?);
    let mount =
        HostAction::run(format!("mount {path}"), ["sh", "-c", MOUNT_SCRIPT, "mfsctl-mount", path]);
    let mount = mount.only_if(
        format!("nothing is mounted at {path}"),
        ["sh", "-c", NOT_MOUNTED_CHECK, "mfsctl-not-mounted", path],
    );
    Ok((actions, Some(mount)))
}

/// Refuses if the volume group `vg` does not exist yet and an earlier data directory than `path` is
/// to use it too. The first directory's volume takes the whole group, and the group cannot be
/// created again on the second disk.
fn refuse_shared_new_volume_group(
    view: &StepView,
    path: &str,
    vg: &str,
) -> Result<(), StepRefusal> {
    let mut earlier_disks = view.node.disks.iter().take_while(|disk| disk.path != path);
    let other = earlier_disks.find(|disk| disk.lvm.as_ref().is_some_and(|(other, _)| other == vg));
    let Some(other) = other.filter(|_| view.facts.blocks.volume_group(vg).is_none()) else {
        return Ok(());
    };
    Err(StepRefusal {
        found: format!(
            "{} and {path} on {} would both be in the new volume group {vg}",
            other.path, view.node.name
        ),
        fix: format!(
            "give each its own disk and volume group, for example {vg}2 for {path}; or create both \
             volumes yourself"
        ),
    })
}

/// Returns whether mfsctl's fstab line for `path` names the probed file system by its UUID. That is
/// the case for a file system that was already mounted there before mfsctl.
fn is_adopted_filesystem(view: &StepView, probe: &DeviceScan, path: &str) -> bool {
    let uuid = probe.tags.get("UUID").filter(|_| probe.signature_type().is_some());
    uuid.is_some_and(|uuid| managed_fstab_source(view, path) == Some(format!("UUID={uuid}")))
}

/// Returns the source field of mfsctl's line for `path` in `/etc/fstab`.
fn managed_fstab_source(view: &StepView, path: &str) -> Option<String> {
    fstab::find_managed_entry(view.facts.files.content(FSTAB).unwrap_or_default(), path)
        .map(|entry| entry.source)
}

/// Refuses an unmounted file system if the administrator's own fstab line mounts something at
/// `path`. Its content is unknown, so the operator must not be advised to erase it.
fn refuse_unmounted_foreign_entry(
    view: &StepView,
    probe: Option<&DeviceScan>,
    path: &str,
) -> Result<(), StepRefusal> {
    let foreign = fstab::foreign_entries(view.facts.files.content(FSTAB).unwrap_or_default());
    let line = foreign.iter().find(|(_, _, target)| fstab::is_same_mount_point(target, path));
    let (Some((line, source, _)), Some(fs)) = (line, probe.and_then(DeviceScan::signature_type))
    else {
        return Ok(());
    };

    Err(StepRefusal {
        found: format!(
            "{path} on {} is not mounted; line {line} of {FSTAB} mounts {source} there, which has \
             data ({fs})",
            view.node.name
        ),
        fix: format!(
            "run `mount {path}` on the node, then run this command again; if you do not need the \
             data, remove that line"
        ),
    })
}

/// Refuses a volume whose label shows that it holds the chunks of another data directory of the
/// cluster, unless the operator named it in `--overwrite`.
fn refuse_volume_of_other_directory(
    view: &StepView,
    volume: &str,
    found_label: Option<&str>,
) -> Result<(), StepRefusal> {
    let node = &view.node.name;
    let overwrite_key = format!("{node}:{volume}");
    let mut all_directories = view
        .cluster
        .nodes
        .iter()
        .flat_map(|n| n.disks.iter().map(move |disk| (&n.name, &disk.path)));
    let owner = all_directories
        .find(|(name, path)| found_label == Some(chunk_disk_label(name, path).as_str()));

    let Some((name, path)) = owner.filter(|_| !view.options.overwrite.contains(&overwrite_key))
    else {
        return Ok(());
    };

    Err(StepRefusal {
        found: format!("{volume} on {node} has the chunks of {path} on {name}"),
        fix: format!(
            "correct the devices in the inventory: {UNSTABLE_NAMES_HINT}; or, if you do not need \
             these chunks, allow mfsctl to ERASE them: `mfsctl provision --overwrite \
             {overwrite_key}`"
        ),
    })
}

/// Returns mfsctl's fstab entry for a data directory, or `None` if it needs none, for example
/// because the administrator's own line mounts it.
///
/// A file system that mfsctl created is named by its label, and one that existed before by its
/// UUID. An inventory that was reconstructed from the machines names no device. The existing line
/// is then kept, or the chunks would be missing after the next boot.
fn chunk_fstab_entry(view: &StepView, chunk: &ChunkDisk) -> Option<FstabEntry> {
    let path = &chunk.path;
    let label = chunk_disk_label(&view.node.name, &chunk.path);
    let text = view.facts.files.content(FSTAB).unwrap_or_default();
    let mounted = view.facts.mounts.mounted_at(path);
    let has_foreign_entry = fstab::foreign_entries(text)
        .iter()
        .any(|(_, _, target)| fstab::is_same_mount_point(target, path));
    let Some(volume) = chunk_volume_path(chunk) else {
        return fstab::find_managed_entry(text, path).filter(|_| !has_foreign_entry);
    };

    if mounted.is_some() && has_foreign_entry {
        return None;
    }
    let probe = view.facts.blocks.scans.get(&volume);
    let preexisting = probe.filter(|p| {
        p.label() != Some(label.as_str())
            && (mounted.is_some() || is_adopted_filesystem(view, p, path))
    });
    let uuid_source =
        preexisting.and_then(|p| p.tags.get("UUID")).map(|uuid| format!("UUID={uuid}"));

    // A disk that is unreadable or was removed may come back, and then only its existing line
    // identifies it.
    let current_source = || {
        mounted
            .filter(|_| probe.and_then(DeviceScan::signature_type).is_none())
            .and_then(|_| managed_fstab_source(view, path))
    };
    let source = uuid_source.or_else(current_source).unwrap_or_else(|| format!("LABEL={label}"));
    let fs = mounted
        .map(|m| m.fs.as_str())
        .or(preexisting.and_then(DeviceScan::signature_type))
        .unwrap_or(&chunk.fs)
        .to_owned();
    Some(FstabEntry { source, target: path.clone(), fs, options: CHUNK_MOUNT_OPTIONS.to_owned() })
}

/// Returns whether the file system of a data directory has the label that mfsctl gives it.
pub(in crate::step) fn is_formatted_by_mfsctl(
    node: &Node,
    disk: &ChunkDisk,
    facts: &HostFacts,
) -> bool {
    let probe = chunk_volume_path(disk).and_then(|volume| facts.blocks.scans.get(&volume));
    probe.is_some_and(|probe| {
        probe.label() == Some(chunk_disk_label(&node.name, &disk.path).as_str())
    })
}

/// Returns the file system label for the data directory `path` on `node`. It has twelve characters,
/// the maximum for XFS. It is derived from both, so that a disk that was moved is not mistaken for
/// this directory's.
pub(in crate::step) fn chunk_disk_label(node: &str, path: &str) -> String {
    format!("mfs-{}", &sha256_hex(format!("{node}\0{path}").as_bytes())[..8])
}

/// Returns the volumes of `node`'s unmounted data directories whose label shows that they have held
/// chunks before, on this node or another. Their content is unknown.
///
/// Volumes named in `--overwrite` are left out, because they will be erased. That does not apply to
/// a volume that was formatted for this very directory, which is used as it is.
pub(in crate::step) fn unmounted_chunk_volumes(
    view: &StepView,
    node: &Node,
    facts: &HostFacts,
) -> Vec<String> {
    let is_checksum =
        |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_mfsctl_label = |volume: &str| {
        let label = facts.blocks.scans.get(volume).and_then(DeviceScan::label);
        label.and_then(|label| label.strip_prefix("mfs-")).is_some_and(is_checksum)
    };
    let will_be_erased = |disk: &ChunkDisk, volume: &str| {
        view.options.overwrite.contains(&format!("{}:{volume}", node.name))
            && !is_formatted_by_mfsctl(node, disk, facts)
    };
    let unmounted = node.disks.iter().filter(|disk| facts.mounts.mounted_at(&disk.path).is_none());
    unmounted
        .filter_map(|disk| {
            chunk_volume_path(disk)
                .filter(|volume| has_mfsctl_label(volume) && !will_be_erased(disk, volume))
        })
        .collect()
}

/// Returns the block device with a data directory's file system: its logical volume or its disk.
/// Returns `None` if the directory has no device of its own.
pub(in crate::step) fn chunk_volume_path(disk: &ChunkDisk) -> Option<String> {
    let device = disk.device.as_ref()?;
    Some(disk.lvm.as_ref().map_or_else(|| device.clone(), |(vg, lv)| format!("/dev/{vg}/{lv}")))
}

#[cfg(test)]
mod tests {
    //! Tests the planning of mount points and file systems for the metadata volume and for chunk
    //! disks.

    use super::*;
    use crate::fact::block::{BlockDevice, LogicalVolume, PhysicalVolume, VolumeGroup};
    use crate::inventory::layout::high_availability::{HA_UNIT, KEEPALIVED_UNIT};
    use crate::step::moosefs::daemon::script_command;
    use crate::step::testing::{
        StepFixture, action_titles, planned_actions, render_outcome, render_outcome_briefly,
        run_with_stubs, step_planner,
    };

    #[test]
    fn mount_point_is_created_on_both_masters() {
        let mut world = StepFixture::new();
        for node in ["node1", "node2"] {
            assert_eq!(
                render_outcome(&world.plan(node, plan_mount_point)),
                "- create directory /data/drbd\n    run (120 s): install -d -m 0755 -o root -g \
                 root /data/drbd\n"
            );
            world.set_directory(node, "/data/drbd", 0o755);
            assert!(matches!(world.plan(node, plan_mount_point), StepOutcome::Unchanged(_)));
        }
        world.set_directory("node1", "/data/drbd", 0o777);
        assert!(matches!(world.plan("node1", plan_mount_point), StepOutcome::Actions(_)));
    }

    #[test]
    fn nfs_exported_mount_point_is_refused_until_the_ha_agent_is_installed() {
        let mut world = StepFixture::new();
        world
            .facts_mut("node2")
            .mounts
            .nfs_exported
            .insert("/data/drbd".into(), "/etc/exports".into());
        let rendered = render_outcome(&world.plan("node2", plan_mount_point));
        assert!(
            rendered.starts_with("refused: /etc/exports on node2 exports /data/drbd by NFS"),
            "{rendered}"
        );
        world.set_file("node2", HA_CONF, "", 0o600);
        assert!(matches!(world.plan("node2", plan_mount_point), StepOutcome::Actions(_)));
    }

    #[test]
    fn a_new_volume_is_not_mounted_over_chunks_or_under_a_client() {
        let planned = |volume: &str| {
            let mut world = StepFixture::new();
            let nodes = &mut world.cluster.nodes;
            nodes[0].disks = nodes[2].disks.clone();
            nodes[0].mounts = nodes[5].mounts.clone();
            nodes[0].disks[0].path = "/srv/chunks/a".into();
            nodes[0].mounts[0].path = "/srv/mfs".into();
            world.cluster.mount_point = volume.into();
            render_outcome(&world.plan("node1", plan_mount_point))
        };

        for (volume, other) in [
            ("/srv/chunks", "/srv/chunks/a"),
            ("/srv/mfs", "/srv/mfs"),
            ("/srv/mfs/drbd", "/srv/mfs"),
        ] {
            let rendered = planned(volume);
            assert!(
                rendered.contains(&format!(
                    "{other} of node1 collides with the metadata volume at {volume}"
                )),
                "{rendered}"
            );
        }

        // The metadata volume's mount point may be on a chunk disk.
        for volume in ["/srv/chunks/a/drbd", "/srv/mfs2"] {
            assert!(!planned(volume).contains("collides"));
        }
    }

    #[test]
    fn mount_point_with_other_content_is_refused() {
        let mut world = StepFixture::new();
        world.set_directory("node2", "/data/drbd", 0o755);
        world.facts_mut("node2").mounts.dir_entries.insert("/data/drbd".into(), vec!["mfs".into()]);
        insta::assert_snapshot!(render_outcome(&world.plan("node2", plan_mount_point)));
        world.add_mount("node2", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(matches!(world.plan("node2", plan_mount_point), StepOutcome::Unchanged(_)));
        world.add_mount("node2", "/dev/sdz1", "/data/drbd", "xfs");
        assert!(
            render_outcome(&world.plan("node2", plan_mount_point))
                .contains("/dev/sdz1 is mounted at /data/drbd")
        );
        world.set_file("node1", "/data/drbd", "", 0o644);
        assert!(
            render_outcome(&world.plan("node1", plan_mount_point)).contains("is not a directory")
        );
    }

    /// Unmounting the volume, or pointing the masters to another mount point, would end the
    /// service.
    #[test]
    fn another_device_in_the_inventory_is_no_reason_to_unmount_the_metadata() {
        let mut world = StepFixture::new();
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        world.cluster.drbd.device = "/dev/drbd1".into();
        world.set_file("node1", HA_CONF, "DEVICE=/dev/drbd0\n", 0o600);
        let rendered = render_outcome(&world.plan("node1", plan_mount_point));
        assert!(
            rendered.contains("fix: set drbd.device to /dev/drbd0 in the inventory")
                && !rendered.contains("unmount"),
            "{rendered}"
        );
    }

    #[test]
    fn the_file_system_is_made_and_mounted_on_the_active_only() {
        let mut world = StepFixture::new();
        insta::assert_snapshot!(render_outcome_briefly(
            &world.plan("node1", plan_metadata_filesystem)
        ));
        assert!(matches!(world.plan("node2", plan_metadata_filesystem), StepOutcome::Unchanged(_)));
        world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "xfs")]);
        let outcome = render_outcome(&world.plan("node1", plan_metadata_filesystem));
        assert!(
            outcome.contains("again\n    only if (the first attempt was interrupted)")
                && outcome
                    .contains("mount -t xfs -o noatime,nodev,nosuid,noexec /dev/drbd0 /data/drbd")
        );
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(matches!(world.plan("node1", plan_metadata_filesystem), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn masters_of_different_systems_get_a_file_system_that_both_mount() {
        let mut world = StepFixture::new();
        assert!(
            !render_outcome(&world.plan("node1", plan_metadata_filesystem)).contains("mfsctl-mkfs")
        );

        world.facts_mut("node2").system.os.version = "11".into();
        assert!(
            render_outcome(&world.plan("node1", plan_metadata_filesystem))
                .contains("mfsctl-mkfs -q -K -s size=4096 -L mfs-metadata /dev/drbd0")
        );

        // Each pattern matches the options that one generation of mkfs.xfs rejects.
        for (refused, made) in [
            ("none", "-c options=/usr/share/xfsprogs/mkfs/lts_4.19.conf -q /dev/x\n"),
            ("*options=*", "-m bigtime=0,inobtcount=0,reflink=0 -q /dev/x\n"),
            ("*options=* | *bigtime*", "-m reflink=0 -q /dev/x\n"),
            ("*options=* | *reflink*", "-q /dev/x\n"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mkfs =
                format!("case \"$*\" in {refused}) exit 1 ;; -N*) ;; *) echo \"$*\" ;; esac");
            let out = run_with_stubs(
                dir.path(),
                &[("mkfs.xfs", &mkfs)],
                &script_command(COMPATIBLE_MKFS_SCRIPT, &["-q", "/dev/x"]),
            );
            assert_eq!(String::from_utf8(out.stdout).unwrap(), made, "{refused}");
        }
    }

    /// Checks a superblock as a killed mkfs.xfs leaves it, and others that must never be mistaken
    /// for one.
    #[test]
    fn only_an_interrupted_mkfs_is_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let half_made = |magic: &[u8], label: &[u8], in_progress: u8| {
            let mut block = vec![0; 512];
            block[..magic.len()].copy_from_slice(magic);
            block[108..108 + label.len()].copy_from_slice(label);
            block[126] = in_progress;
            let device = dir.path().join("device");
            std::fs::write(&device, block).unwrap();
            std::process::Command::new("sh")
                .args(["-c", INTERRUPTED_MKFS_CHECK, "sh"])
                .arg(device)
                .arg(METADATA_LABEL)
                .status()
                .unwrap()
                .success()
        };

        assert!(half_made(b"XFSB", b"mfs-metadata", 1));
        assert!(!half_made(b"XFSB", b"mfs-metadata", 0), "a whole one");
        assert!(
            !half_made(b"XFSB", b"somebody's", 1)
                && !half_made(b"XFSB", b"", 1)
                && !half_made(b"", b"mfs-metadata", 1)
        );
    }

    #[test]
    fn a_foreign_file_system_on_the_device_is_refused() {
        let mut world = StepFixture::new();
        world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "ext4")]);
        assert!(matches!(world.plan("node1", plan_metadata_filesystem), StepOutcome::Refused(_)));
    }

    #[test]
    fn ha_agent_owns_the_mount_once_it_runs() {
        for unit in [KEEPALIVED_UNIT, HA_UNIT] {
            let mut world = StepFixture::new();
            world.set_unit("node1", unit, "active", "");
            assert!(matches!(
                world.plan("node1", plan_metadata_filesystem),
                StepOutcome::Unchanged(_)
            ));
            world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "xfs")]);
            assert!(matches!(
                world.plan("node1", plan_metadata_filesystem),
                StepOutcome::Unchanged(_)
            ));
            world.set_blkid_tags("node1", "/dev/drbd0", &[]);
            let outcome = render_outcome(&world.plan("node1", plan_metadata_filesystem));
            assert!(outcome.contains("mkfs.xfs") && !outcome.contains("mount -t"));
        }
    }

    /// As after damage to the first sector of the metadata's file system.
    #[test]
    fn a_metadata_volume_with_data_but_no_signature_is_not_formatted() {
        let mut world = StepFixture::new();
        world.device_probe_mut("node1", "/dev/drbd0").foreign_data =
            Some("data without a known signature".into());
        let plan = render_outcome(&world.plan("node1", plan_metadata_filesystem));
        assert!(
            plan.starts_with(
                "refused: /dev/drbd0 has no file system that can be recognised, but it holds data"
            ),
            "{plan}"
        );
    }

    fn plan_chunks(world: &StepFixture, node: &str) -> StepOutcome {
        StepOutcome::from_result(prepare_chunk_disks(&world.view(node)), "all mounted")
    }

    fn chunkserver_fixture() -> StepFixture {
        let mut world = StepFixture::new();
        world.set_file("node3", FSTAB, "UUID=1f4c / ext4 defaults 0 1\n", 0o644);
        world
    }

    #[test]
    fn a_bare_chunk_disk_gets_everything_once() {
        let mut world = chunkserver_fixture();
        let first = plan_chunks(&world, "node3");
        insta::assert_snapshot!(render_outcome_briefly(&first));
        world.apply_writes("node3", &first);

        // The run was interrupted after mkfs and the fstab line.
        let label = chunk_disk_label("node3", "/mnt/mfs1");
        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &label), ("UUID", "1-2")],
        );
        world.set_directory("node3", "/mnt/mfs1", 0o755);

        let second = plan_chunks(&world, "node3");
        let left = action_titles(&second);
        assert_eq!(left, ["create the XFS file system on /dev/ubdb again", "mount /mnt/mfs1"]);
        assert_eq!(
            planned_actions(&second)[0].guards.first().unwrap().description,
            "the first attempt was interrupted"
        );

        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
        assert_eq!(plan_chunks(&world, "node3"), StepOutcome::Unchanged("all mounted".into()));
    }

    /// The empty disk may merely have taken the name of the disk that holds the chunks.
    #[test]
    fn a_directory_does_not_get_a_second_disk_with_its_label() {
        let dir = tempfile::tempdir().unwrap();
        let guard = format!("{BOUNDED_FUNCTION}{UNIQUE_LABEL_CHECK}")
            .replace("/dev/disk/by-label", &dir.path().display().to_string());
        let guard_output = |blkid: &str| {
            let out = run_with_stubs(
                dir.path(),
                &[("blkid", blkid)],
                &script_command(&guard, &["/dev/ubdb", "mfs-1"]),
            );
            assert_eq!(out.status.success(), out.stdout.is_empty());
            String::from_utf8(out.stdout).unwrap()
        };

        assert_eq!(guard_output("echo mfs-1"), "");
        std::os::unix::fs::symlink("/dev/null", dir.path().join("mfs-1")).unwrap();
        assert!(
            guard_output("echo mfs-1")
                .starts_with("/dev/null has these chunks: correct the device")
        );
        assert_eq!(guard_output("exit 2"), "", "udev does not know yet that it was erased");
        assert!(
            guard_output("kill -9 $$").contains("remove that disk"),
            "it hangs, and may have them"
        );
    }

    /// This happens with an inventory that was lost and reconstructed from the machines.
    #[test]
    fn a_chunk_disk_stays_in_fstab_when_the_inventory_does_not_name_its_device() {
        let mut world = chunkserver_fixture();
        let first = plan_chunks(&world, "node3");
        world.apply_writes("node3", &first);
        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
        world.node_mut("node3").disks[0].device = None;
        assert_eq!(plan_chunks(&world, "node3"), StepOutcome::Unchanged("all mounted".into()));
        assert!(
            render_outcome(&world.plan("node3", step_planner("chunkserver-config")))
                .contains("After=mnt-mfs1.mount"),
            "nofail mounts nothing in time"
        );

        world.facts_mut("node3").mounts.mounted.clear();
        assert!(
            render_outcome(&world.plan("node3", step_planner("chunk-disks")))
                .contains("/mnt/mfs1 is not mounted, though /etc/fstab names")
        );

        // The administrator has added a line for the same mount point.
        let text = world.facts_mut("node3").files.content(FSTAB).unwrap().to_owned()
            + "/dev/ubdb /mnt/mfs1 xfs defaults 0 0\n";
        world.set_file("node3", FSTAB, &text, 0o644);
        assert!(!render_outcome(&plan_chunks(&world, "node3")).contains("LABEL="));
    }

    #[test]
    fn mount_succeeds_if_systemd_mounted_the_disk_first() {
        let dir = tempfile::tempdir().unwrap();
        let is_mounted = |mount: &str| {
            let programs =
                [("udevadm", "exit 0"), ("mountpoint", r#"[ -e "$0.yes" ]"#), ("mount", mount)];
            run_with_stubs(dir.path(), &programs, &script_command(MOUNT_SCRIPT, &["/mnt/mfs1"]))
                .status
                .success()
        };
        assert!(is_mounted("exit 0") && !is_mounted("exit 32"));
        assert!(is_mounted(r#": >"${0}point.yes"; exit 32"#));
    }

    /// LVM is not surveyed on such a node, so it may well be installed.
    #[test]
    fn refusal_of_a_chunk_disk_does_not_claim_that_lvm2_is_missing() {
        let mut world = chunkserver_fixture();
        world.facts_mut("node3").blocks.has_lvm_tools = false;
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "LVM2_member")]);
        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains(": an LVM physical volume\n") && !refused.contains("lvm2"),
            "{refused}"
        );
    }

    #[test]
    fn a_chunk_disk_with_data_is_refused_unless_allowed() {
        let mut world = chunkserver_fixture();
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "ext4"), ("LABEL", "photos")]);
        insta::assert_snapshot!(render_outcome(&plan_chunks(&world, "node3")));
        world.options.overwrite.insert("node3:/dev/ubdb".into());

        let outcome = render_outcome(&plan_chunks(&world, "node3"));
        assert!(outcome.contains("wipefs -a /dev/ubdb") && outcome.contains("mkfs.xfs"));
        // A disk that mfsctl formatted on another node counts as data too.
        let mut world = chunkserver_fixture();
        let moved = chunk_disk_label("node4", "/mnt/mfs1");
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &moved)]);

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.starts_with("refused: /dev/ubdb on node3 has the chunks of /mnt/mfs1 on node4"),
            "{refused}"
        );
        assert!(refused.contains("`mkdir -p /mnt/mfs1 && mount /dev/ubdb /mnt/mfs1`"), "{refused}");

        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs2", "xfs");
        assert!(
            !render_outcome(&plan_chunks(&world, "node3")).contains("mkdir"),
            "it is not moved, but named otherwise than before"
        );

        world.facts_mut("node3").mounts.mounted.clear();
        world.options.overwrite.insert("node3:/dev/ubdb".into());
        assert!(render_outcome(&plan_chunks(&world, "node3")).contains("wipefs -a /dev/ubdb"));

        // The disks were kept through a reinstallation, and now appear in a different order.
        let mut world = chunkserver_fixture();
        let second =
            ChunkDisk { path: "/mnt/mfs2".into(), ..world.node_mut("node3").disks[0].clone() };
        world.node_mut("node3").disks.push(second);
        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &chunk_disk_label("node3", "/mnt/mfs2"))],
        );

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains(
                "has the chunks of /mnt/mfs2 on node3\n\
                 fix: correct the devices in the inventory"
            ),
            "{refused}"
        );
    }

    #[test]
    fn one_disk_is_not_formatted_by_two_chunkservers() {
        let mut world = chunkserver_fixture();
        for node in ["node3", "node4"] {
            world.device_probe_mut(node, "/dev/ubdb").wwid = Some("naa.600a1".into());
        }

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.starts_with(
                "refused: /dev/ubdb on node3 and /dev/ubdb on node4 are the same disk"
            ),
            "{refused}"
        );

        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &chunk_disk_label("node3", "/mnt/mfs1"))],
        );
        assert!(
            matches!(plan_chunks(&world, "node3"), StepOutcome::Actions(_)),
            "it has the chunks"
        );
    }

    #[test]
    fn renamed_disk_gets_advice_to_correct_the_inventory() {
        let mut world = chunkserver_fixture();
        let first = plan_chunks(&world, "node3");
        world.apply_writes("node3", &first);
        world.add_mount("node3", "/dev/ubdc", "/mnt/mfs1", "xfs");

        // A disk that was pulled out and put back has a new name, while the old name is still
        // mounted.
        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains("was removed") && refused.contains("`umount -l /mnt/mfs1;"),
            "{refused}"
        );

        let renamed = BlockDevice {
            kname: "ubdc".into(),
            name: "ubdc".into(),
            kind: "disk".into(),
            ..Default::default()
        };
        world.facts_mut("node3").blocks.devices.push(renamed);

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains("/dev/disk/by-id")
                && !refused.contains("unmount")
                && !refused.contains("removed"),
            "{refused}"
        );
        assert!(
            refused.contains("to replace that disk, see `mfsctl docs failing disk`"),
            "{refused}"
        );
    }

    #[test]
    fn a_disk_mounted_there_before_mfsctl_is_adopted() {
        let mut world = chunkserver_fixture();
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "ext4"), ("UUID", "77-88")]);
        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "ext4");
        let adopted = plan_chunks(&world, "node3");
        let outcome = render_outcome(&adopted);
        assert!(
            outcome.contains("| UUID=77-88 /mnt/mfs1 ext4 ") && !outcome.contains("mkfs"),
            "{outcome}"
        );

        world.apply_writes("node3", &adopted);
        // The disk has errors and disappears for a while.
        let probe = world.facts_mut("node3").blocks.scans.remove("/dev/ubdb").unwrap();
        assert!(
            !render_outcome(&plan_chunks(&world, "node3")).contains("LABEL="),
            "its line is kept"
        );

        world.facts_mut("node3").blocks.scans.insert("/dev/ubdb".into(), probe);
        // The disk appeared late during a boot. The plan only mounts it.
        let mounts = std::mem::take(&mut world.facts_mut("node3").mounts.mounted);
        world.set_directory("node3", "/mnt/mfs1", 0o755);
        assert_eq!(action_titles(&plan_chunks(&world, "node3")), ["mount /mnt/mfs1"]);

        world.facts_mut("node3").mounts.mounted = mounts;
        world.set_file("node3", FSTAB, "/dev/ubdb /mnt/mfs1 ext4 defaults 0 0\n", 0o644);
        assert!(matches!(plan_chunks(&world, "node3"), StepOutcome::Unchanged(_)));
        world.facts_mut("node3").mounts.mounted.clear();

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains("run `mount /mnt/mfs1` on the node")
                && !refused.contains("--overwrite"),
            "{refused}"
        );
    }

    #[test]
    fn something_else_mounted_there_is_refused() {
        let mut world = chunkserver_fixture();
        world.add_mount("node3", "/dev/sdz1", "/mnt/mfs1", "xfs");
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("/dev/sdz1 is mounted at /mnt/mfs1")
        );

        let mut world = chunkserver_fixture();
        world.set_directory("node3", "/mnt/mfs1", 0o755);
        world
            .facts_mut("node3")
            .mounts
            .dir_entries
            .insert("/mnt/mfs1".into(), vec!["00".into(), "01".into()]);
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("is not mounted, but contains 00, 01")
        );
    }

    #[test]
    fn a_chunk_disk_on_a_logical_volume() {
        let mut world = chunkserver_fixture();
        world.node_mut("node3").disks[0].lvm = Some(("vg-chunks".into(), "c1".into()));
        world.node_mut("node3").disks[0].fs = "ext4".into();
        let outcome = plan_chunks(&world, "node3");
        let made = [
            "create volume group vg-chunks on /dev/ubdb",
            "create logical volume vg-chunks/c1 over all free extents",
            "create the ext4 file system on /dev/vg-chunks/c1",
        ];
        assert_eq!(action_titles(&outcome)[..3], made);

        let plan = render_outcome(&outcome);
        assert!(
            plan.contains(" mkfs.ext4 -q -F -m 0 -L mfs-c49d7cf3 /dev/vg-chunks/c1\n"),
            "{plan}"
        );
        assert!(plan.contains("    | LABEL=mfs-c49d7cf3 /mnt/mfs1 ext4 noatime,"), "{plan}");

        world.set_blkid_tags("node3", "/dev/vg-chunks/c1", &[("TYPE", "xfs")]);
        world.device_probe_mut("node3", "/dev/vg-chunks/c1").path = "/dev/dm-0".into();
        let blocks = &mut world.facts_mut("node3").blocks;
        blocks.vgs.push(VolumeGroup {
            name: "vg-chunks".into(),
            attributes: "wz--n-".into(),
            ..VolumeGroup::default()
        });
        blocks.pvs.push(PhysicalVolume { path: "/dev/ubdb".into(), vg: "vg-chunks".into() });
        blocks.lvs.push(LogicalVolume {
            name: "c1".into(),
            vg: "vg-chunks".into(),
            size: 1,
            attributes: "-wi-a-----".into(),
        });

        let name = "vg--chunks-c1".into();
        let parent = "ubdb".into();
        blocks.devices.push(BlockDevice {
            name,
            parent,
            kname: "dm-0".into(),
            kind: "lvm".into(),
            ..BlockDevice::default()
        });
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("--overwrite node3:/dev/vg-chunks/c1")
        );

        world.add_mount("node3", "/dev/mapper/vg--chunks-c1", "/mnt/mfs1", "ext4");
        assert!(!render_outcome(&plan_chunks(&world, "node3")).contains("mkfs"));
    }

    /// The second `vgcreate` would fail, when the first disk is already in use.
    #[test]
    fn two_chunk_disks_cannot_share_a_new_volume_group() {
        let mut world = chunkserver_fixture();
        let first = ChunkDisk {
            lvm: Some(("vgchunks".into(), "c1".into())),
            ..world.node_mut("node3").disks[0].clone()
        };
        let second = ChunkDisk {
            path: "/mnt/mfs2".into(),
            device: Some("/dev/ubdc".into()),
            ..first.clone()
        };
        world.node_mut("node3").disks = vec![
            first,
            ChunkDisk { lvm: Some(("vgchunks".into(), "c2".into())), ..second.clone() },
        ];
        world.device_probe_mut("node3", "/dev/ubdc").sectors = (3 << 30) / 512;

        let rendered = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            rendered.contains(
                "/mnt/mfs1 and /mnt/mfs2 on node3 would both be in the new volume group vgchunks"
            ),
            "{rendered}"
        );

        world.node_mut("node3").disks[1].lvm = Some(("vgchunks2".into(), "c2".into()));
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("create volume group vgchunks2 on /dev/ubdc")
        );

        // An earlier run created the group on the first disk.
        world.node_mut("node3").disks[1] = second;
        let blocks = &mut world.facts_mut("node3").blocks;
        blocks.vgs.push(VolumeGroup {
            name: "vgchunks".into(),
            attributes: "wz--n-".into(),
            ..VolumeGroup::default()
        });
        blocks.pvs.push(PhysicalVolume { path: "/dev/ubdb".into(), vg: "vgchunks".into() });

        let rendered = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            rendered.contains("not on /dev/ubdc")
                && rendered.contains("choose another volume group")
                && !rendered.contains("layout"),
            "{rendered}"
        );
    }

    #[test]
    fn systemd_is_reloaded_also_on_a_node_with_client_mounts() {
        let mut world = chunkserver_fixture();
        world.node_mut("node3").mounts = world.cluster.node("node6").unwrap().mounts.clone();
        assert!(render_outcome(&plan_chunks(&world, "node3")).contains("daemon-reload"));
    }
}

//! Formats and mounts the disks of a chunkserver. The entry point is [`prepare_chunk_disks`].

use std::time::Duration;

use remote::shell::shell_quote;

use super::INTERRUPTED_MKFS_CHECK;
use super::chunk_identity::{
    chunk_disk_label, chunk_fstab_entries, chunk_volume_path, is_adopted_filesystem,
    managed_fstab_source,
};
use super::mount_point::ensure_mount_directory;
use crate::fact::block::DeviceScan;
use crate::fact::mount::{BOUNDED_FUNCTION, MountEntry};
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{ChunkDisk, DiskLayout, MasterStorage};
use crate::step::config::fstab::{self, FstabBlock};
use crate::step::storage::disk::{FormatCheck, UNSTABLE_NAMES_HINT};
use crate::step::storage::{disk, lvm};
use crate::step::{ActionImpact, HostAction, StepRefusal, StepView};

const NOT_MOUNTED_CHECK: &str = r#"! mountpoint -q "$1""#;
/// Waits for udev and mounts `$1` from `/etc/fstab`. systemd 219 (Enterprise Linux 7) unmounts a
/// file system whose label udev does not know yet. Once udev knows it, systemd mounts it by itself,
/// possibly at the same moment as this script.
pub(super) const MOUNT_SCRIPT: &str = r#"udevadm settle -t 30; mount "$1" || mountpoint -q "$1""#;
const MKFS_TIMEOUT: Duration = Duration::from_secs(600);
/// Shell check that fails if another disk has the label `$2`. It must follow the guard for an empty
/// device, and [`BOUNDED_FUNCTION`].
///
/// That happens if a reboot has swapped the names of disks, or an earlier disk of the directory is
/// still attached. Of two disks with the same label, the next boot mounts either one. A disk that
/// does not respond fails the check too, because it may hold the chunks.
pub(super) const UNIQUE_LABEL_CHECK: &str = r#"other=$(readlink -e "/dev/disk/by-label/$2") || exit 0
label=$(bounded 30 blkid -p -o value -s LABEL "$other")
case $? in 0 | 2) [ "$label" = "$2" ] || exit 0 ;; esac
echo "$other has these chunks: correct the device in the inventory; or, if you do not need these chunks, remove that disk, or run \`wipefs -a $other\`"
exit 1"#;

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
        check_mounted_volume(view, path, &volume, &label, mounted)?;
        return Ok((actions, None));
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

    if has_own_label && fs == "xfs" {
        let make = make_xfs_action(
            &volume,
            &label,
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
        actions.extend(erase_volume_if_allowed(view, path, &volume, &label, probe)?);
        actions.push(format_empty_volume_action(chunk, &volume, &label, probe));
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

/// Refuses unless the device that is mounted at `path` is `volume`.
fn check_mounted_volume(
    view: &StepView,
    path: &str,
    volume: &str,
    label: &str,
    mounted: &MountEntry,
) -> Result<(), StepRefusal> {
    let blocks = &view.facts.blocks;
    if mounted.source == volume
        || blocks.scans.get(volume).is_some_and(|p| blocks.is_same_device(&p.path, &mounted.source))
    {
        return Ok(());
    }

    let name = &view.node.name;
    if mounted.source.starts_with("/dev/") && blocks.device(&mounted.source).is_none() {
        return Err(StepRefusal {
            found: format!(
                "{} is mounted at {path} on {name}, but that disk was removed",
                mounted.source
            ),
            fix: format!(
                "run `umount -l {quoted}; systemctl restart moosefs-chunkserver` on the node, then \
                 run this command again",
                quoted = shell_quote(path)
            ),
        });
    }

    Err(StepRefusal {
        found: format!("{} is mounted at {path} on {name}, not {volume}", mounted.source),
        fix: if managed_fstab_source(view, path) == Some(format!("LABEL={label}")) {
            format!(
                "correct the device of {path} in the inventory: {UNSTABLE_NAMES_HINT}; to replace \
                 that disk, see `mfsctl docs failing disk`"
            )
        } else {
            format!("unmount it, or correct the device of {path} in the inventory")
        },
    })
}

/// Returns the unguarded action that creates XFS with `label` on `volume`.
fn make_xfs_action(
    volume: &str,
    label: &str,
    title: String,
    force: &[&str],
    check: FormatCheck,
) -> HostAction {
    let argv = ["mkfs.xfs", "-q", "-L", label].into_iter().chain(force.iter().copied());
    HostAction::run(title, disk::checked_format_command(volume, check, argv.chain([volume])))
        .with_impact(ActionImpact::Formats)
        .with_timeout(MKFS_TIMEOUT)
}

/// Returns the actions that erase `volume` for the data directory `path`, or none if it is empty.
/// Refuses content that the operator has not allowed to be erased.
fn erase_volume_if_allowed(
    view: &StepView,
    path: &str,
    volume: &str,
    label: &str,
    probe: Option<&DeviceScan>,
) -> Result<Vec<HostAction>, StepRefusal> {
    // A file system that is mounted at the path is used as it is, so the advice offers that. It
    // is not offered for one that is mounted elsewhere or belongs to another directory of this
    // node: that disk has merely changed its name.
    let is_reusable = |p: &&DeviceScan| {
        let mut others = view.node.disks.iter().filter(|other| other.path != path);
        let is_swapped = others.any(|other| {
            p.label() == Some(chunk_disk_label(&view.node.name, &other.path).as_str())
        });
        !is_swapped
            && matches!(p.signature_type(), Some("xfs" | "ext4"))
            && disk::device_users(view, &p.path).is_empty()
    };

    let keep_advice = probe.filter(is_reusable).map_or_else(String::new, |_| {
        format!(
            "if you need the chunks on it, run `mkdir -p {quoted} && mount {volume} {quoted}` on the \
             node, then run this command again; or ", quoted = shell_quote(path)
        )
    });
    let with_keep_advice = |refusal: StepRefusal| StepRefusal {
        fix: format!("{keep_advice}{}", refusal.fix),
        ..refusal
    };
    refuse_volume_of_other_directory(
        view,
        volume,
        probe.and_then(DeviceScan::label).filter(|found_label| *found_label != label),
    )
    .map_err(with_keep_advice)?;

    if let Some(probe) =
        probe.filter(|p| !p.is_empty() || !disk::device_users(view, &p.path).is_empty())
    {
        return disk::erase_disk_if_allowed(view, volume, probe).map_err(with_keep_advice);
    }
    Ok(Vec::new())
}

/// Returns the action that creates the file system of a data directory. Its guard requires that
/// `volume` is empty and that no other disk has `label`.
fn format_empty_volume_action(
    chunk: &ChunkDisk,
    volume: &str,
    label: &str,
    probe: Option<&DeviceScan>,
) -> HostAction {
    let path = &chunk.path;

    // The name alone does not identify the disk to the operator, so the title includes its
    // size.
    let size = probe
        .filter(|p| p.sectors > 0)
        .map_or_else(String::new, |p| format!(" ({})", disk::format_size(p.sectors * 512)));

    // mke2fs before 1.43 prompts before it uses a whole disk. With a single -F it still refuses
    // a device that is mounted or in use.
    let ext4 = disk::checked_format_command(
        volume,
        FormatCheck::Nothing,
        ["mkfs.ext4", "-q", "-F", "-m", "0", "-L", label, volume],
    );
    let make = match chunk.fs.as_str() {
        "ext4" => HostAction::run(format!("create the ext4 file system on {volume}{size}"), ext4)
            .with_impact(ActionImpact::Formats)
            .with_timeout(MKFS_TIMEOUT),
        _ => make_xfs_action(
            volume,
            label,
            format!("create the XFS file system on {volume}{size}"),
            &[],
            FormatCheck::Nothing,
        ),
    };

    let mut guard = disk::empty_device_guard(volume);
    guard[2] = format!("{}\n{BOUNDED_FUNCTION}{UNIQUE_LABEL_CHECK}", guard[2]);
    guard.push(label.to_owned());
    make.require(format!("{volume} is empty, and no other disk has the chunks of {path}"), guard)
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
            "run `mount {quoted}` on the node, then run this command again; if you do not need the \
             data, remove that line",
            quoted = shell_quote(path)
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

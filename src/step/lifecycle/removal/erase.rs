//! Unmounts volumes and data directories when a cluster is removed, and erases them only if the
//! operator asked for that. The entry points are [`plan_remove_chunk_disks`] and
//! [`plan_remove_metadata_volume`].

use std::time::Duration;

use super::{shared_config, should_delete_data};
use crate::fact::block::DeviceScan;
use crate::fact::drbd::IS_DRBD9_FUNCTION;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{ChunkDisk, DiskLayout, NodeRole};
use crate::step::config::fstab::FstabBlock;
use crate::step::moosefs::daemon::script_command;
use crate::step::storage::{disk, filesystem, lvm};
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// Deletes a logical volume with its content. If its volume group is mfsctl's and is then empty,
/// also deletes the group, its physical volumes and the partitions that mfsctl created for them.
///
/// Partition names are read from the kernel, because blkid before 2.24 (Enterprise Linux 7) prints
/// nothing for an empty partition. The wipefs of that system does not notify the kernel that the
/// partitions are gone. The script must be preceded by [`IS_DRBD9_FUNCTION`] and
/// [`disk::MARK_ERASED_FUNCTION`].
///
/// Arguments: the volume group, the volume, the content type that it must have, `yes` if the group
/// is mfsctl's, and the physical volume that mfsctl would create.
pub const DELETE_VOLUME: &str = include_str!("erase/delete-volume.sh").trim_ascii_end();
/// Succeeds if the device `$1` has the label `$2` and is not mounted. Device names can change,
/// whereas mfsctl's labels identify the node and the path.
const CHECK_LABEL_AND_UNMOUNTED: &str = r#"[ "$(blkid -p -o value -s LABEL "$1")" = "$2" ] && ! grep -q "^$(readlink -f "$1") " /proc/mounts"#;
/// Deletes the files of a chunkserver in the directory `$1`. The files that identify it as a data
/// directory are deleted last.
pub const DELETE_CHUNKS: &str = r#"LC_ALL=C; export LC_ALL
cd "$1" || exit
[ -e .metaid ] || [ -e .lock ] || { echo "$1 has neither .metaid nor .lock: it is not a data directory of a chunkserver" >&2; exit 1; }
rm -rf --one-file-system -- [0-9A-F][0-9A-F] .chunkdb* .write-intents .sync-writes && rm -f .lock .metaid"#;
/// Deletes the files that a metalogger and a chunkserver keep in their working directory `$1`.
const DELETE_DAEMON_STATE: &str =
    r#"rm -f -- "$1"/*_ml* "$1"/*_ml_back* "$1"/chunkserverid.mfs "$1"/csstats.mfs"#;
/// Deleting a large data directory takes a long time.
const DELETE_CHUNKS_TIMEOUT: Duration = Duration::from_secs(3600);

/// Plans `removal-disks`: removes the chunk disks from `/etc/fstab` and unmounts them. On request
/// it also deletes the chunks and the daemons' state.
pub fn plan_remove_chunk_disks(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let mut actions = shared_config::fstab_removal_actions(view, FstabBlock::ChunkDisks)?;
    actions.extend(view.node.disks.iter().flat_map(|disk| disk_removal_actions(view, disk)));
    actions.extend(daemon_state_deletion_actions(view));
    Ok(StepOutcome::from_actions(
        actions,
        if should_delete_data(view) {
            "no data is left"
        } else {
            "no data directory is mounted; the data is kept"
        },
    ))
}

/// Returns the actions that release one data directory.
///
/// A file system that mfsctl created is unmounted, and erased on request. A file system that
/// existed before, or a plain directory on another file system, stays mounted, and at most its
/// chunks are deleted.
fn disk_removal_actions(view: &StepView, disk: &ChunkDisk) -> Vec<HostAction> {
    let path = &disk.path;
    let facts = view.facts;
    let mounted = facts.mounts.mounted_at(path).is_some();
    let formatted_by_mfsctl = filesystem::is_formatted_by_mfsctl(view.node, disk, facts);
    let mut actions = Vec::new();
    if formatted_by_mfsctl && mounted {
        // Another process may still use the directory after the chunkserver has stopped.
        actions.push(HostAction::poll(
            format!("unmount {path}"),
            script_command(filesystem::UNMOUNT_SCRIPT, &[path]),
            Duration::from_secs(2),
            Duration::from_secs(60),
        ));
    }

    if !should_delete_data(view) {
        return actions;
    }
    if !formatted_by_mfsctl
        && (mounted || disk.device.is_none())
        && facts.moosefs.disks.get(path).is_some_and(|d| d.used)
    {
        actions.push(
            HostAction::run(
                format!("DELETE the chunks in {path}"),
                script_command(DELETE_CHUNKS, &[path]),
            )
            .with_timeout(DELETE_CHUNKS_TIMEOUT),
        );
    }

    match (&disk.device, &disk.lvm) {
        // This also covers an earlier run that was interrupted after it had deleted the volume.
        (Some(device), Some((vg, lv)))
            if formatted_by_mfsctl || facts.blocks.logical_volume(vg, lv).is_none() =>
        {
            actions.extend(volume_deletion_action(view, vg, lv, &disk.fs, true, device));
        }
        (Some(device), None) if formatted_by_mfsctl => {
            let label = filesystem::chunk_disk_label(&view.node.name, path);
            let erase = HostAction::run(
                format!("ERASE {device} with the chunks on it"),
                ["wipefs", "-q", "-a", device],
            );
            actions.push(erase.require(
                format!("{device} has the label {label} and is not mounted"),
                script_command(CHECK_LABEL_AND_UNMOUNTED, &[device, &label]),
            ));
        }
        _ => {}
    }
    actions
}

/// Returns the actions that delete the metalogger's copies of the metadata and the chunkserver's
/// id. There are none if the data is kept.
fn daemon_state_deletion_actions(view: &StepView) -> Vec<HostAction> {
    if !should_delete_data(view) {
        return Vec::new();
    }
    let delete = |what: &str, dir: &str| {
        HostAction::run(
            format!("DELETE {what} in {dir}"),
            script_command(DELETE_DAEMON_STATE, &[dir]),
        )
    };

    let copies = view.node.has_role(NodeRole::Metalogger)
        && view.facts.moosefs.metalogger.metalogger_file_names().next().is_some();
    let copies = copies
        .then(|| delete("the copies of the metadata", moosefs_layout::metalogger_dir(view.node)));

    // Only the first chunkserver's id is surveyed, so it is deleted last.
    let servers = Vec::from_iter(
        view.node.chunkservers().filter(|_| view.facts.identity.server_id.is_some()),
    );
    let ids = servers.iter().rev().map(|server| delete("the chunkserver's id", &server.data_dir()));
    copies.into_iter().chain(ids).collect()
}

/// Plans `removal-volume`: deletes the metadata volume if the operator asked for the data to be
/// deleted.
pub fn plan_remove_metadata_volume(view: &StepView) -> StepOutcome {
    let Some(storage) = &view.node.storage else {
        return StepOutcome::Unchanged("there is no metadata volume here".to_owned());
    };
    if !should_delete_data(view) {
        return StepOutcome::Unchanged(format!(
            "{} stays, with the metadata on it",
            storage.lv_path()
        ));
    }

    let owns_group = storage.layout != DiskLayout::ExistingVg;
    let action =
        volume_deletion_action(view, &storage.vg, &storage.lv, "drbd", owns_group, &storage.disk);
    StepOutcome::from_actions(
        action.into_iter().collect(),
        format!("{} is deleted", storage.lv_path()),
    )
}

/// Returns the action that deletes the logical volume `vg/lv` and, if `owns_group` is set, the LVM
/// structures that mfsctl created for it on `device`. Returns `None` if all of that is already
/// gone.
fn volume_deletion_action(
    view: &StepView,
    vg: &str,
    lv: &str,
    content_type: &str,
    owns_group: bool,
    device: &str,
) -> Option<HostAction> {
    let blocks = &view.facts.blocks;
    let is_only_volume = blocks.lvs.iter().all(|l| l.vg != vg || l.name == lv);
    let deletes_group = owns_group && is_only_volume && blocks.volume_group(vg).is_some();
    let probe = blocks.scans.get(device);
    let is_incomplete = owns_group
        && blocks.volume_group(vg).is_none()
        && probe.is_some_and(|probe| has_incomplete_lvm_setup(view, probe));
    if blocks.logical_volume(vg, lv).is_none() && !deletes_group && !is_incomplete {
        return None;
    }

    let partitioned = probe.is_some_and(|probe| !probe.partitions.is_empty());
    let path = probe.map_or(device, |probe| probe.path.as_str());
    let physical = if partitioned { disk::partition_path(path, 1) } else { path.to_owned() };
    let title = match (deletes_group || is_incomplete, device) {
        (true, "") => {
            format!("DELETE volume {vg}/{lv} with everything on it, and volume group {vg}")
        }
        (true, _) => format!(
            "DELETE volume {vg}/{lv} with everything on it, and volume group {vg} on {device}"
        ),
        (false, _) => format!("DELETE volume {vg}/{lv} with everything on it"),
    };

    let arguments = [vg, lv, content_type, if owns_group { "yes" } else { "no" }, &physical];
    Some(HostAction::run(
        title,
        script_command(
            &format!("{IS_DRBD9_FUNCTION}{}{DELETE_VOLUME}", disk::MARK_ERASED_FUNCTION),
            &arguments,
        ),
    ))
}

/// Returns whether a disk holds only what mfsctl creates before the volume group, or what an
/// interrupted removal leaves: an orphaned physical volume, or a single unused partition with
/// mfsctl's name.
fn has_incomplete_lvm_setup(view: &StepView, probe: &DeviceScan) -> bool {
    let orphan = |p: &DeviceScan| view.facts.blocks.is_orphan_pv(p);
    let named = |p: &DeviceScan| {
        p.tags.get("PART_ENTRY_NAME").is_some_and(|name| name == lvm::PARTITION_NAME)
            && (p.is_empty() || orphan(p))
    };
    orphan(probe) || matches!(probe.partitions.as_slice(), [part] if named(part))
}

//! Creates the empty directories on which volumes are mounted.

use crate::fact::file::FileFact;
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::layout::storage::find_volume_collision;
use crate::step::config::file::assigned_value;
use crate::step::config::fstab;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// Plans the step `mount-point`, which creates the empty directory for the metadata volume. Refuses
/// if another device is mounted there, or the path has content, collides with a chunk disk or
/// client mount, or is exported by NFS.
pub(super) fn plan_mount_point(view: &StepView) -> StepOutcome {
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
pub(super) fn ensure_mount_directory(
    view: &StepView,
    path: &str,
) -> Result<Option<HostAction>, StepRefusal> {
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

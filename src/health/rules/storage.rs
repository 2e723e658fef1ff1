//! Health rules for the layout of a node's storage: stray metadata, the sizes of the masters'
//! volumes, and the chunk directories.

use super::super::catalogue::{moosefs, pair};
use super::super::{CLUSTER, ClusterReport, Findings};
use super::disks::needs_all_disks;
use crate::inventory::model::NodeRole;
use crate::step::storage::lvm::format_size_setting;

/// Reports files in a master's unmounted mount point, the empty metadata template in the
/// `DATA_PATH`, and metadata in the package's own directory.
pub fn check_stray_metadata(report: &ClusterReport, findings: &mut Findings) {
    let mount_point = &report.mount_point;
    for (view, local) in report.master_local_states() {
        let name = &view.name;
        // A mount point in use cannot be renamed, so this command is harmless if the node has
        // become active meanwhile.
        let move_away_fix = format!(
            "run `mv {mount_point} {mount_point}.$(date +%s) && mkdir {mount_point}` on the node; \
             the command fails if the volume is mounted"
        );
        if !local.stale_metadata.is_empty() {
            let message = format!(
                "metadata is in the unmounted {mount_point}: {}",
                local.stale_metadata.join(", ")
            );
            let fix = format!("{move_away_fix}; until then, do not start mfsmaster on the node");
            findings.add_with_fix(
                &pair::STALE_METADATA,
                name,
                message,
                "an empty directory under the volume",
                fix,
            );
        } else if !local.under_mount_point.is_empty() {
            let message = format!(
                "the unmounted {mount_point} is not empty: {}",
                local.under_mount_point.join(", ")
            );
            findings.add_with_fix(
                &pair::MOUNT_POINT_NOT_EMPTY,
                name,
                message,
                "an empty directory under the volume",
                move_away_fix,
            );
        }

        if local.has_metadata_template {
            let fix =
                format!("run `rm {}/metadata.mfs.empty` on the node", report.inventory.data_path());
            findings.add_with_fix(
                &pair::METADATA_TEMPLATE,
                name,
                "metadata.mfs.empty is in the DATA_PATH",
                "no metadata.mfs.empty",
                fix,
            );
        }

        if !local.metadata_in_package_dir.is_empty() {
            let message = format!(
                "saved metadata outside the volume: {}",
                local.metadata_in_package_dir.join(", ")
            );
            findings.add(&pair::METADATA_ELSEWHERE, name, message, "metadata on the volume only");
        }

        findings.add_ok_if_none(
            name,
            format!("nothing is hidden under {mount_point}"),
            "an empty directory under the volume",
        );
    }
}

/// Reports if the logical volumes under DRBD differ in size between the masters.
pub fn check_volume_sizes(report: &ClusterReport, findings: &mut Findings) {
    let sizes: Vec<(&str, u64)> = report
        .master_local_states()
        .filter_map(|(n, l)| Some((n.name.as_str(), l.volume_bytes?)))
        .collect();
    let [(first, a), (second, b)] = sizes[..] else { return };
    let expected = "the same size on both";
    if a == b {
        findings.add_ok(CLUSTER, format!("both logical volumes have {a} bytes"), expected);
    } else {
        let connected = report
            .master_local_states()
            .all(|(n, _)| n.drbd.as_ref().is_some_and(|d| d.connection.is_connected()));
        let fix = if connected {
            format!(
                "run `mfsctl grow --size {}`: both volumes then have the larger size",
                format_size_setting(a.max(b))
            )
        } else {
            "see `mfsctl docs rebuild standby`: `mfsctl grow` makes them equal only while the \
             masters are connected"
                .to_owned()
        };

        findings.add_with_fix(
            &pair::VOLUME_SIZES_DIFFER,
            CLUSTER,
            format!("{first} has {a} bytes, {second} {b} bytes"),
            expected,
            fix,
        );
    }
}

/// Reports chunkservers whose mfshdd.cfg lists no directory, or whose chunk directories are not
/// mounted.
pub fn check_chunk_directories(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states().filter(|(n, _)| n.has_role(NodeRole::Chunkserver)) {
        let name = &view.name;
        if local.directory_count == Some(0) {
            findings.add(
                &moosefs::NO_DISKS,
                name,
                "mfshdd.cfg lists no directory",
                "every directory of the inventory",
            );
        }

        for path in &local.unmounted_disks {
            let mut fix = moosefs::DISK_NOT_MOUNTED.fix_for_node(name);
            if needs_all_disks(report, view) {
                fix += &format!(
                    "; if the disk is dead, this version does not start: `mfsctl doctor --fix` \
                     comments out {path} in mfshdd.cfg and starts the chunkserver with the other \
                     disks"
                );
            }
            findings.add_with_fix(
                &moosefs::DISK_NOT_MOUNTED,
                name,
                format!("{path} is not mounted"),
                "its own device mounted there",
                fix,
            );
        }

        findings.add_ok_if_none(
            name,
            "its chunk directories are mounted",
            "every disk mounted and configured",
        );
    }
}

//! Checks the `jobs` section against the rest of the inventory. The entry point is
//! [`check_schedules`].

use std::collections::HashSet;

use super::NodesByName;
use super::nodes::check_node_references;
use crate::inventory::diagnostic::DiagnosticCollector;
use crate::inventory::document::InventoryDocument;
use crate::inventory::merge::{self, MergedNode};
use crate::inventory::model::{BackupSchedule, NodeRole, SnapshotSchedule, relative_path};

/// Each of these nodes downloads the whole metadata from the master.
const MAX_BACKUP_NODES: usize = 16;
const MAX_SNAPSHOT_SCHEDULES: usize = 200;
/// Directories that the system, or the removal of the cluster, empties.
const VOLATILE_DIRECTORIES: [&str; 7] = [
    "/run",
    "/tmp",
    "/var/tmp",
    "/var/lib/mfs",
    node_files::high_availability::HA_VAR_DIR,
    node_files::operations::STATE_DIR,
    node_files::scheduler::VAR_DIR,
];

pub fn check_schedules(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    names: &NodesByName<'_>,
    diagnostics: &mut DiagnosticCollector,
) {
    let jobs = &doc.jobs;
    if let Some(backup) = &jobs.backup {
        let written = backup.written_nodes.as_deref().unwrap_or_default();
        check_node_references(written, "jobs.backup.nodes", names, diagnostics);
        if let Some(excess) = written.get(MAX_BACKUP_NODES) {
            diagnostics.error(
                excess.at,
                format!("more than {MAX_BACKUP_NODES} nodes store backups"),
                "create additional copies with `after`",
            );
        }

        let storing: Vec<_> = merge::effective_backup_nodes(doc, nodes)
            .iter()
            .filter_map(|name| names.get(name.as_str()).copied())
            .collect();
        if let Some(first) = written.first().filter(|_| {
            storing.len() == written.len()
                && storing.iter().all(|node| node.has_role(NodeRole::Master))
                && backup.after.is_none()
        }) {
            diagnostics.warn(
                first.at,
                "only masters store backups, so they are lost together with both masters",
                "add another node",
            );
        }

        check_backup_directory(doc, backup, &storing, diagnostics);
        check_save_frequency(doc, diagnostics);
    }

    check_snapshots(&jobs.snapshots, diagnostics);
    for snapshot in &jobs.snapshots {
        let written = snapshot.written_after_node.as_slice();
        check_node_references(written, "after_node", names, diagnostics);
    }
}

fn check_backup_directory(
    doc: &InventoryDocument,
    backup: &BackupSchedule,
    nodes: &[&MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    let mut places = vec![(doc.mount_point.as_str(), "the metadata volume")];
    places.extend(VOLATILE_DIRECTORIES.map(|path| (path, "a directory that may be emptied")));
    for node in nodes {
        places.extend(
            node.disks.iter().map(|disk| (disk.value.path.as_str(), "a directory for chunks")),
        );
        places.extend(
            node.mounts.iter().map(|mount| (mount.value.path.as_str(), "a mount of this MooseFS")),
        );
    }

    if let Some((path, place)) =
        places.into_iter().find(|(path, _)| relative_path(&backup.directory, path).is_some())
    {
        let message = format!("backups cannot be stored in {path}, which is {place}");
        diagnostics.error(
            backup.directory_at,
            message,
            "write for example `directory: /var/backups/mfs`",
        );
    }
}

/// The master offers only its last two changelogs for download, so its last save must be recent.
fn check_save_frequency(doc: &InventoryDocument, diagnostics: &mut DiagnosticCollector) {
    let setting = doc.moosefs.as_ref().and_then(|moosefs| moosefs.master.get("METADATA_SAVE_FREQ"));
    if let Some(setting) = setting.filter(|setting| setting.value != "1") {
        let advice = "remove METADATA_SAVE_FREQ, or use `mfsctl backup-meta` instead of \
                      `jobs.backup`";
        diagnostics.error(
            setting.at,
            "scheduled backups need a master that saves its metadata every hour",
            advice,
        );
    }
}

fn check_snapshots(snapshots: &[SnapshotSchedule], diagnostics: &mut DiagnosticCollector) {
    if let Some(excess) = snapshots.get(MAX_SNAPSHOT_SCHEDULES) {
        diagnostics.error(
            excess.at,
            format!("more than {MAX_SNAPSHOT_SCHEDULES} snapshots are scheduled"),
            "schedule a common parent directory",
        );
    }

    let mut paths = HashSet::new();
    for duplicate in snapshots.iter().filter(|snapshot| !paths.insert(&snapshot.path)) {
        let advice = "keep the more frequent one, with a retention such as `keep: {hourly: 24, \
                      daily: 7}`";
        diagnostics.error(
            duplicate.at,
            format!("{:?} has two snapshot schedules", duplicate.path),
            advice,
        );
    }
}

#[cfg(test)]
mod tests {
    use crate::inventory::model::Cluster;
    use crate::inventory::parse_inventory_text;

    /// Parses an inventory whose second line is `jobs`.
    fn parse(jobs: &str) -> Result<Cluster, String> {
        let text = format!(
            "name: a\n\
             jobs: {jobs}\n\
             vip: 10.0.0.9\n\
             masters: {{disk: /dev/sdb}}\n\
             drbd: {{secret: drbd-secret}}\n\
             moosefs: {{auth: auth-code}}\n\
             ha: {{witness_secret: witness-secret}}\n\
             chunkservers: {{disks: [/mnt/mfs1]}}\n\
             tenants: [{{name: shop, folder: /web/shop}}]\n\
             nodes:\n  k: {{address: 10.0.0.5, roles: [client]}}\n  m1: {{address: 10.0.0.1, \
             roles: [master]}}\n  m2: {{address: 10.0.0.2, roles: [master]}}\n  c: {{address: \
             10.0.0.3, roles: [chunkserver]}}\n"
        );
        parse_inventory_text("a.yaml", &text)
            .map(|loaded| loaded.cluster)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn backups_and_verification_are_scheduled_unless_turned_off() {
        let describe = |jobs| {
            parse(jobs)
                .unwrap()
                .scheduled_jobs()
                .iter()
                .map(|job| format!("{} {}", job.key(), job.schedule))
                .collect::<Vec<_>>()
        };
        assert_eq!(describe("{}"), describe("{backup: hourly, verify: monthly}"));
        assert_eq!(describe("{backup: never, verify: never}"), [""; 0]);
        assert_eq!(describe("{external_backups: true}"), ["verify monthly 1 02:40"]);
        assert_eq!(
            describe("{backup: {test_restore: never}, verify: never}"),
            ["backup@m1 hourly", "backup@m2 hourly", "backup@c hourly"]
        );
        assert_eq!(
            describe("{backup: {nodes: [k], schedule: daily 1:05, keep: 3}, verify: monthly}"),
            [
                "backup@k daily 01:05",
                "backup-check@k weekly sun 02:40",
                "test-restore weekly sun 02:40",
                "verify monthly 1 02:40"
            ]
        );
    }

    #[test]
    fn snapshots_are_copied_by_the_first_other_server_or_the_named_node() {
        let copy_job = |keys: &str| {
            let jobs = format!("{{snapshots: [{{path: /a, schedule: daily, keep: 2{keys}}}]}}");
            let jobs = parse(&jobs).unwrap().scheduled_jobs();
            jobs.iter().map(jobs::Job::key).find(|key| key.starts_with("copy-"))
        };

        assert_eq!(copy_job(""), None);
        assert_eq!(copy_job(", after: upload").unwrap(), "copy-6a50dc85@c");
        assert_eq!(copy_job(", after: upload, after_node: k").unwrap(), "copy-6a50dc85@k");
    }

    #[test]
    fn snapshots_and_their_copies_need_no_export() {
        let jobs = "{snapshots: [{path: /a, schedule: daily, keep: 2, after: up}]}";

        assert!(parse(&format!("{jobs}\nexports: [{{network: 10.0.0.5, path: /}}]")).is_ok());
    }

    #[test]
    fn mistakes_are_refused_with_their_line_and_advice() {
        let snapshot = |keys: &str| format!("{{schedule: daily, keep: 2, {keys}}}");
        for (jobs, expected) in [
            ("{backup: '60 * * * *'}", "`daily 02:30`"),
            ("{backup: {test_restore: sometimes}}", "`weekly sun 02:30`"),
            ("{verify: monthly 31}", "`monthly 28 02:40`"),
            ("{backup: {keep: {daily: -1}}}", "`keep: {hourly: 24"),
            ("{backup: {keep: 1y}}", "`keep: {hourly: 24"),
            ("{backup: {keep: 6m}}", "`keep: {monthly: 6}` for months, or 6min"),
            ("{backup: {keep: {daily: 0}}}", "keeps nothing"),
            ("{backup: {nodes: []}}", "no node stores"),
            ("{backup: {nodes: [m3]}}", "unknown node"),
            ("{backup: {directory: /data/drbd/backups}}", "the metadata volume"),
            ("{backup: {directory: /mnt/mfs1}}", "a directory for chunks"),
            ("{backup: {nodes: [k], directory: /mnt/mfs/b}}", "a mount of this MooseFS"),
            ("{backup: hourly, port: 9422}", "used twice"),
            (&format!("{{snapshots: [{}]}}", snapshot("path: /")), "such as /projects"),
            (&format!("{{snapshots: [{}]}}", snapshot("tenant: other")), "no tenant"),
            (&format!("{{snapshots: [{}]}}", snapshot("path: /a, after_node: c")), "no command"),
            (
                &format!("{{snapshots: [{}]}}", snapshot("path: /a, after: up, after_node: d")),
                "unknown node",
            ),
            (
                &format!(
                    "{{snapshots: [{}, {}]}}",
                    snapshot("tenant: shop"),
                    snapshot("path: /web/shop")
                ),
                "two snapshot schedules",
            ),
        ] {
            let error = parse(jobs).unwrap_err();
            assert!(error.contains("a.yaml:2:") && error.contains(expected), "{jobs}: {error}");
        }
    }
}

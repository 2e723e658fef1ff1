//! Creates backups of the metadata on the operator's machine. The entry point is [`create_backup`].

mod destination;
pub mod download;
mod source;

use std::path::{Path, PathBuf};

use backup::DownloadSpec;
pub use backup::{MAX_MEMORY_PER_METADATA_BYTE, estimate_master_memory};
use destination::{BackupDestination, LocalMounts};
use moosefs::protocol::MasterReport;
use source::{BackupSource, SourceSelection};

use crate::archive::{
    self, ArchiveError, BackupManifest, BackupSourceRole, BackupStore, LastBackup, LastRehearsal,
};
use crate::context::CommandContext;
use crate::engine::fleet::ssh_target;
use crate::engine::history::state_dir;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::inventory::model::{Cluster, Node};
use crate::plural::format_count;
use crate::report;
use crate::report::backup::BackupSummary;
use crate::step::ClusterState;
use crate::workflow::job_states::ClusterJobs;
use crate::workflow::operation::Operation;

/// Local disk space that a backup must leave free.
const RESERVED_FREE_BYTES: u64 = 16 << 20;

/// The source, the destination and the retention of a backup.
pub struct BackupRequest {
    /// Directory for the backups.
    pub to: PathBuf,
    /// The metalogger to copy from, or `None` for the active master.
    pub from: Option<String>,
    /// How many backups of this cluster to keep in the directory, or `None` to keep all.
    pub keep: Option<u32>,
    pub quiet: bool,
}

/// Copies the metadata from a master or metalogger into a new local backup, records the run in the
/// journal, and prunes old backups.
///
/// # Errors
/// Fails if no backup could be made. A degraded backup is not an error here; see
/// [`CompletedBackup::ensure_sound`].
pub fn create_backup(
    context: &CommandContext,
    cluster: &Cluster,
    request: &BackupRequest,
) -> Result<CompletedBackup> {
    // Reject an invalid --from before anything is created or any node is contacted.
    let selection = SourceSelection::parse(cluster, request.from.as_deref())?;
    let store = BackupStore::open(&request.to).map_err(convert_archive_error)?;
    let mounts = LocalMounts::read();
    let destination = BackupDestination::inspect(
        &mounts,
        state_dir().ok().as_deref(),
        &cluster.name,
        &request.to,
    );
    let missing_disk = destination.describe_missing_disk();
    if let Some(warning) = &missing_disk {
        report::print_message(&format!("warning: {warning}"));
    }

    let mut operation = Operation::new(context, cluster)?;
    operation.journal_start_best_effort()?;
    let outcome = source::resolve_backup_source(&mut operation, selection)
        .and_then(|source| download_and_store(&operation, &store, source, request.quiet));
    let result = match &outcome {
        Ok((_, manifest)) if manifest.degraded.is_empty() => RunResult::Done,
        Ok(_) => RunResult::Incomplete,
        Err(_) if operation.interrupt.is_requested() => RunResult::Interrupted,
        Err(_) => RunResult::Failed,
    };

    operation.journal_end_as(result, &std::collections::BTreeMap::new());
    let (path, manifest) = outcome?;
    // A failure is not reported, because the record for `status` has just failed in the same way.
    let _ = state_dir().map(|state| destination.record_backup(&state, &cluster.name, &path));

    let mut problems = manifest.degraded.clone();
    problems.extend(missing_disk.is_some().then(|| "its disk seems to be missing".to_owned()));
    let removed = request
        .keep
        .map_or(Ok(Vec::new()), |keep| prune_backups(&mut operation, &store, keep, &path))
        .unwrap_or_else(|error| {
            problems.push(format!("an older backup could not be removed: {error}"));
            Vec::new()
        });

    if path.canonicalize().is_ok_and(|path| mounts.is_on_cluster_file_system(cluster, &path)) {
        problems.push(
            "the backup is on this MooseFS, and cannot be read when its metadata is lost: choose \
             another disk with --to"
                .to_owned(),
        );
    }

    let seconds = operation.elapsed_seconds();
    Ok(CompletedBackup { path, manifest, seconds, removed, missing_disk, problems })
}

/// Removes all but the `keep` newest backups up to `just_created`, unless expiry is paused. Returns
/// the removed ones.
fn prune_backups(
    operation: &mut Operation,
    store: &BackupStore,
    keep: u32,
    just_created: &Path,
) -> std::result::Result<Vec<PathBuf>, ArchiveError> {
    let jobs = ClusterJobs::read(operation);
    if jobs.merged.pause.is_paused() || (jobs.answered.is_empty() && !jobs.failures.is_empty()) {
        report::print_message(
            "warning: --keep-last is ignored, because expiry is paused or its state is unknown: \
             see `mfsctl jobs list`",
        );
        return Ok(Vec::new());
    }

    let cluster = &operation.cluster.name;
    let backups = backup::list_backups(backup::parent_directory(just_created), cluster)?;
    if let future @ 1.. =
        backups.iter().filter(|backup| backup.path.as_path() > just_created).count()
    {
        report::print_message(&format!(
            "warning: {} dated in the future, and therefore kept: check this machine's \
             clock",
            format_count(future, "backup is")
        ));
    }
    store.prune_backups(cluster, keep as usize, just_created)
}

/// A backup that has been stored under its final name.
pub struct CompletedBackup {
    path: PathBuf,
    manifest: BackupManifest,
    seconds: u64,
    removed: Vec<PathBuf>,
    missing_disk: Option<String>,
    problems: Vec<String>,
}

impl CompletedBackup {
    /// Returns the summary that is printed for this backup.
    pub fn summary(&self) -> BackupSummary<'_> {
        let files = std::fs::read_dir(&self.path).into_iter().flatten().flatten();
        let bytes = files.filter_map(|f| f.metadata().ok()).map(|m| m.len()).sum();
        BackupSummary {
            backup: self.path.clone(),
            manifest: &self.manifest,
            bytes,
            seconds: self.seconds,
            removed: self.removed.clone(),
            missing_disk: self.missing_disk.clone(),
        }
    }

    /// Returns an error if the backup is degraded or older backups could not be pruned. The backup
    /// is kept in either case.
    pub fn ensure_sound(&self) -> Result<()> {
        if self.problems.is_empty() {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Incomplete,
            format!("{} is kept, but {}", self.path.display(), self.problems.join("; ")),
        )
        .hint(
            "see `mfsctl status`; a backup from the other source (--from) may contain later \
             changes",
        ))
    }
}

/// Backs up the metadata in `directory` of a master that is not part of the pair yet, and whose
/// current state is `report`. Returns the path and the manifest of the backup in `store`.
pub fn back_up_single_master(
    operation: &mut Operation,
    node: &Node,
    directory: &str,
    report: &MasterReport,
    store: &Path,
) -> Result<(PathBuf, BackupManifest)> {
    let spec = DownloadSpec {
        dir: directory.to_owned(),
        id: report.info.metadata_id.filter(|id| *id != 0),
        min_version: Some(report.info.metadata_version),
    };
    let source = BackupSource {
        node,
        role: BackupSourceRole::Master,
        spec,
        moosefs_version: Some(report.version_text.clone()),
        warnings: Vec::new(),
    };

    let store = BackupStore::open(store).map_err(convert_archive_error)?;
    let (path, manifest) = download_and_store(operation, &store, source, false)?;
    if !manifest.degraded.is_empty() {
        let problems = manifest.degraded.join("; ");
        return Err(Error::failed(format!(
            "the backup of {} is incomplete: {problems}",
            node.name
        ))
        .hint("run this again after mfsmaster's next hourly save"));
    }

    // The download has its own connection, and may have outlasted the operation's.
    for node in &operation.cluster.nodes {
        let _ = operation.fleet.slot(&node.name).keep_alive();
    }
    Ok((path, manifest))
}

/// Downloads the files of `source`, and completes the backup in `store` with a manifest. Records it
/// for `mfsctl status`, and returns its path and manifest.
fn download_and_store(
    operation: &Operation,
    store: &BackupStore,
    source: BackupSource,
    quiet: bool,
) -> Result<(PathBuf, BackupManifest)> {
    let cluster = operation.cluster;
    let connector = operation.fleet.connector();
    let BackupSource { node, role, spec, moosefs_version: moosefs, warnings } = source;
    let free_bytes =
        store.available_space().map_err(convert_archive_error)?.saturating_sub(RESERVED_FREE_BYTES);
    let interrupt = operation.interrupt.clone();
    let monitor = &operation.monitor;
    let mut progress = |done: u64, total: u64| {
        if interrupt.is_requested() {
            return Err("stopped by the operator; no backup was kept".to_owned());
        }
        if !quiet {
            let note = format!(
                "{} of {}",
                report::format::format_bytes(done),
                report::format::format_bytes(total)
            );
            monitor.show_progress(&node.name, "copying", done as f64 / total.max(1) as f64, note);
        }
        Ok(())
    };

    let mut connect = || connector.connect(&ssh_target(node)).map_err(|e| e.to_string());
    let downloaded =
        download::download_metadata(&mut connect, &spec, store, free_bytes, &mut progress);
    if interrupt.is_requested() {
        return Err(Error::new(
            ErrorKind::Interrupted,
            "stopped by the operator; no backup was kept",
        ));
    }

    let (partial, mut copy) = downloaded.map_err(|reason| {
        Error::failed(format!("{}: no backup: {reason}", node.name)).hint(
            "the earlier backups are unchanged; run it again, or copy from another source with \
             --from",
        )
    })?;
    copy.degraded.splice(0..0, warnings);

    let manifest = BackupManifest::new(&cluster.name, &node.name, role, spec, copy, moosefs);
    let path = store.finish_backup(partial, &manifest).map_err(convert_archive_error)?;
    let absolute = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
    let BackupManifest { time, node, version, degraded, .. } = manifest.clone();
    save_status_record("backup", |state| {
        archive::record_last_backup(
            state,
            &cluster.name,
            &LastBackup { path: absolute, time, node, version, degraded },
        )
    });
    Ok((path, manifest))
}

/// Returns the ratio of the active master's memory to the size of its metadata file.
/// [`MAX_MEMORY_PER_METADATA_BYTE`] is both the cap and the fallback.
///
/// The master's memory alone is a poor estimate for a backup, because many files may have been
/// deleted since.
pub fn memory_per_metadata_byte(state: &ClusterState, master: Option<&MasterReport>) -> f64 {
    let running = state.values().flatten().filter(|facts| facts.moosefs.is_running("mfsmaster"));
    let file_size = running
        .filter_map(|facts| facts.moosefs.data.files.get("metadata.mfs.back"))
        .map(|file| file.size)
        .max();
    match (master.map(|master| master.info.memory), file_size) {
        (Some(memory @ 1..), Some(file_size @ 1..)) => {
            MAX_MEMORY_PER_METADATA_BYTE.min(memory as f64 / file_size as f64)
        }
        _ => MAX_MEMORY_PER_METADATA_BYTE,
    }
}

/// Calls `record` with the local state directory to save a record for `mfsctl status`. A failure is
/// only printed as a warning.
fn save_status_record(
    kind: &str,
    record: impl FnOnce(&Path) -> std::result::Result<(), ArchiveError>,
) {
    if let Err(reason) = state_dir().and_then(|dir| record(&dir).map_err(|e| e.to_string())) {
        report::print_message(&format!(
            "warning: `mfsctl status` will not show this {kind}: {reason}"
        ));
    }
}

/// Records a restore rehearsal for `mfsctl status`. A failure is only printed as a warning.
pub fn save_rehearsal_record(cluster: &str, last: &LastRehearsal) {
    save_status_record("test restore", |state| {
        archive::record_last_rehearsal(state, cluster, last)
    });
}

/// Converts an archive error to a command error with the matching exit status and hint.
pub fn convert_archive_error(error: ArchiveError) -> Error {
    let text = error.to_string();
    match error {
        ArchiveError::Busy(_) => Error::new(ErrorKind::Locked, text),
        ArchiveError::Damaged { .. } => {
            Error::new(ErrorKind::Refused, text).hint("do not restore from it; use an older backup")
        }
        _ => Error::failed(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::MetadataFileStat;
    use crate::step::testing::StepFixture;

    #[test]
    fn memory_estimate_follows_the_active_master() {
        let mut world = StepFixture::new();
        let mut master = crate::health::testing::healthy_master_report();
        world.add_process("node1", "mfsmaster");

        // Returns the GiB needed for a backup with 40 GiB of metadata, given the memory and the
        // metadata size of the active master.
        let mut needed = |memory: u64, stored: u64| {
            master.info.memory = memory << 30;
            let file = MetadataFileStat { size: stored << 30, ..MetadataFileStat::default() };
            world
                .facts_mut("node1")
                .moosefs
                .data
                .files
                .insert("metadata.mfs.back".to_owned(), file);
            (estimate_master_memory(
                40 << 30,
                memory_per_metadata_byte(&world.state, Some(&master)),
            ) - (512 << 20))
                >> 30
        };

        assert_eq!((needed(60, 40), needed(0, 40)), (60, 120));
        assert_eq!((needed(2, 1), needed(60, 1)), (80, 120), "most files were deleted since");
        assert_eq!(
            estimate_master_memory(1 << 30, memory_per_metadata_byte(&world.state, None)),
            (3 << 30) + (512 << 20)
        );
    }
}

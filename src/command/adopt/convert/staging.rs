//! Brings the old master's metadata to the first master's volume while the old master serves. The
//! entry point is [`ConversionRun::stage_metadata`].
//!
//! The result of a test restore becomes the base, so only the latest changes remain to be copied
//! while clients wait.

use std::io::{Seek, Write};
use std::path::Path;

use remote::transfer;

use super::ConversionRun;
use super::inspect::parse_value;
use crate::archive::BackupManifest;
use crate::engine::history;
use crate::error::{Error, Result};
use crate::fact::node_program::metadata_command;
use crate::fact::restore::BuiltMetadata;
use crate::health::conversion::ConversionRoute;
use crate::inventory::layout::moosefs::{CONVERSION_CHANGES_FILE, RESTORE_DIR};
use crate::inventory::model::Node;
use crate::report::format::format_number;
use crate::step::lifecycle::conversion::{new_master_action, old_master_action};
use crate::step::lifecycle::restore::{MetadataBuildSpec, build_command, restore_work_dir};
use crate::workflow::backup::back_up_single_master;
use crate::workflow::restore_transfer::{run_slow_command, upload_local_backup};
use crate::workflow::single_action::capture_output;
use crate::workflow::test_restore::preserve_failure;

/// The name of the test restore's working directory on the first master.
const RESTORE_RUN: &str = "rehearsal-conversion";

/// The metadata that waits on the first master's volume.
#[derive(Debug, Clone, Copy)]
pub struct StagedMetadata {
    /// The id of the first change that it lacks.
    pub next_change: u64,
}

impl ConversionRun<'_, '_> {
    /// Backs up the old master, restores that backup on the first master, and stages the result.
    pub(super) fn stage_metadata(&mut self, route: ConversionRoute) -> Result<StagedMetadata> {
        let (_, status) = self.check_ready_for_cutover(route)?;
        let store = match &self.args.backup_to {
            Some(directory) => directory.clone(),
            None => history::state_dir().map_err(Error::failed)?.join("backups"),
        };
        let (backup, manifest) = back_up_single_master(
            self.operation,
            route.old,
            &status.directory,
            &status.report,
            &store,
        )?;
        self.operation.monitor.print_note(&format!("backup: {}", backup.display()));

        self.remove_test_restore(route.first)?;
        let staged = self.restore_and_stage(route.first, &backup, &manifest);
        let removed = self.remove_test_restore(route.first);
        staged.and_then(|staged| removed.map(|()| staged))
    }

    fn restore_and_stage(
        &mut self,
        first: &Node,
        backup: &Path,
        manifest: &BackupManifest,
    ) -> Result<StagedMetadata> {
        let failed = |reason: String| Error::failed(format!("the test restore failed: {reason}"));
        let base = upload_local_backup(self.operation, backup, RESTORE_RUN, &first.name)
            .map_err(failed)?;

        let build = MetadataBuildSpec {
            metadata_files: vec![manifest.base.clone()],
            base,
            id: manifest.id.as_deref().and_then(|id| u64::from_str_radix(id, 16).ok()),
            version: manifest.version,
            ..MetadataBuildSpec::default()
        };
        let output =
            run_slow_command(self.operation, &first.name, build_command(RESTORE_RUN, &build))
                .map_err(|reason| {
                    preserve_failure(self.operation, &first.name, RESTORE_RUN, &reason)
                })
                .map_err(failed)?;
        let version = BuiltMetadata::parse(&output).ok_or_else(|| failed(output.clone()))?.version;
        let note = format!("test restore on {}: version {}", first.name, format_number(version));
        self.operation.monitor.print_note(&note);

        let result = format!("{}/result/metadata.mfs", restore_work_dir(RESTORE_RUN));
        let stage = new_master_action(
            self.operation.cluster,
            "copy the restored metadata to the volume",
            &["stage", &result, &version.to_string()],
        );
        capture_output(self.operation, first, &stage)?;
        Ok(StagedMetadata { next_change: version })
    }

    fn remove_test_restore(&mut self, first: &Node) -> Result<()> {
        let forget = metadata_command(&["forget", RESTORE_DIR, RESTORE_RUN]);
        run_slow_command(self.operation, &first.name, forget).map(drop).map_err(Error::failed)
    }

    /// Adds the changes that the old master has logged since to the staged metadata.
    pub(super) fn copy_new_changes(
        &mut self,
        route: ConversionRoute,
        staged: StagedMetadata,
    ) -> Result<StagedMetadata> {
        let from = staged.next_change.to_string();
        let collect = old_master_action("collect the latest changes", &["changes", &from]);
        let collected = capture_output(self.operation, route.old, &collect)?;
        let checksum: String = parse_value(&collected, "sha256")?;

        self.relay_changes(route, parse_value(&collected, "bytes")?).map_err(|reason| {
            Error::failed(format!("the latest changes cannot be copied: {reason}"))
        })?;

        let cluster = self.operation.cluster;
        let append = new_master_action(cluster, "add the latest changes", &["append", &checksum]);
        let appended = capture_output(self.operation, route.first, &append)?;
        Ok(StagedMetadata { next_change: parse_value(&appended, "next")? })
    }

    /// Copies the file of changes from the old master to the first master, through this machine.
    fn relay_changes(
        &mut self,
        route: ConversionRoute,
        bytes: u64,
    ) -> std::result::Result<(), String> {
        let spool = tempfile::tempfile_in(history::state_dir()?).map_err(|e| e.to_string())?;
        let fleet = &mut self.operation.fleet;

        fleet.with_connection(&route.old.name, |transport| {
            let mut write = |data: &[u8]| (&spool).write_all(data).map_err(|e| e.to_string());
            transfer::download_file(transport, CONVERSION_CHANGES_FILE, bytes, &mut write)
                .map_err(|e| e.to_string())
        })?;

        fleet.with_connection(&route.first.name, |transport| {
            (&spool).rewind().map_err(|e| e.to_string())?;
            transfer::upload_file(transport, &mut &spool, CONVERSION_CHANGES_FILE, &mut |_| Ok(()))
                .map_err(|e| e.to_string())
        })
    }
}

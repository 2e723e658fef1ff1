//! `mfsctl backup-meta`: copies the metadata and changelogs to this machine, or verifies that a
//! backup can be restored. The entry point is [`run_backup_meta`].

pub mod verify;

use std::path::PathBuf;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::report;
use crate::report::backup::render_backup_summary;
use crate::workflow::backup;

/// Back up the metadata, or verify that a backup can be restored
///
/// Copies the metadata file and all later changes from the active master (or, with
/// --from, from a metalogger) into a new directory CLUSTER-TIME under --to. MooseFS
/// 4 is asked to save its metadata first. Before the backup gets its final name,
/// mfsctl checks its header and end marker, and that the changes have no gap.
/// SHA256SUMS and manifest.json are saved with it. The master keeps serving, and
/// nothing is written to its volume.
///
/// With --verify, `mfsmaster restore` restores a backup in a scratch directory: on
/// the standby if it is reachable, or on the control node with --local. The
/// restored version must match the manifest.
///
/// Exit status: 0 done, 1 failed and nothing was kept, 2 wrong inventory or flags,
/// 3 the backup to verify is damaged or cannot be restored, 4 kept, but incomplete
/// (the reason is shown), 5 another backup is being written to the directory, 130
/// interrupted and nothing kept.
///
/// Examples:
///   mfsctl backup-meta --to /backup/mfs --keep-last 48
///   mfsctl backup-meta --to /backup/mfs --from metalogger --quiet
///   mfsctl backup-meta --verify /backup/mfs/prod-20261123T221500Z
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct BackupMetaArgs {
    /// Directory for the backups; created if missing
    #[arg(long, value_name = "DIR", required_unless_present = "verify")]
    pub to: Option<PathBuf>,
    /// Back up from this metalogger; `metalogger` selects the one with the newest changes
    #[arg(long, value_name = "NODE", conflicts_with = "verify")]
    pub from: Option<String>,
    /// Keep only this cluster's newest N backups (the newest good one and the newest verified one
    /// are always kept)
    #[arg(
        long,
        alias = "keep",
        value_name = "N",
        conflicts_with = "verify",
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    pub keep_last: Option<u32>,
    /// Verify this backup with a test restore in a scratch directory
    #[arg(long, value_name = "BACKUP", conflicts_with = "to")]
    pub verify: Option<PathBuf>,
    /// Verify on this master
    #[arg(long, value_name = "NODE", requires = "verify", conflicts_with_all = ["local", "to"])]
    pub on: Option<String>,
    /// Verify on the control node, where mfsmaster must be installed
    #[arg(long, requires = "verify", conflicts_with = "to")]
    pub local: bool,
    /// Print only errors, for cron
    #[arg(short, long)]
    pub quiet: bool,
}

/// Runs `mfsctl backup-meta`: creates a metadata backup, or verifies an existing one with
/// `--verify`.
pub fn run_backup_meta(context: &CommandContext, args: &BackupMetaArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    if let Some(backup) = &args.verify {
        return verify::run_backup_verify(context, args, &cluster, backup);
    }

    let to = args.to.clone().ok_or_else(|| Error::input("--to is missing"))?;
    let backup = backup::create_backup(
        context,
        &cluster,
        &backup::BackupRequest {
            to,
            from: args.from.clone(),
            keep: args.keep_last,
            quiet: args.quiet,
        },
    )?;
    if context.is_json() {
        let document = serde_json::to_value(backup.summary());
        report::print_json(&document.map_err(|e| Error::failed(e.to_string()))?);
    } else if !args.quiet {
        report::print_data(&render_backup_summary(&backup.summary()));
    }
    backup.ensure_sound()
}

//! Checks and repairs the metadata before each start of mfsmaster, and decides what it starts from.
//! The entry point is [`prepare_metadata_for_start`].
//!
//! mfsmaster cannot be left to do that itself: it skips a whole changelog whose last line is
//! incomplete, and continues despite missing changes.

pub mod base;
pub mod changes;
mod chunk_ids;
pub mod chunk_operations;
pub mod corrections;
pub mod edit;
mod error;
mod flushed_length;
pub mod locks;
pub mod memory_tail;
mod metalogger;
mod quarantine;
mod repair;
mod scan;
pub mod sessions;
mod tails;

use std::fs;
use std::path::{Path, PathBuf};

use base::BaseMetadata;
use changes::{ChangeSequence, ChangelogFile};
pub use error::MetadataError;
pub use quarantine::{QuarantineDirectory, list_quarantine_directories};
use repair::ChangelogRepairPlan;

use node_files::ha;

use crate::host::alert::{AlertSeverity, raise_alert};
use crate::host::files;
use crate::host::machine::unix_time;
use crate::log_message;

/// `mfsmaster -a` divides by zero if this divides the version of its metadata and more than one
/// change follows (merger.c, `merger_loop`).
const FATAL_DIVISOR: u64 = 2497;

/// The directories and the facts about this node that the check of the metadata needs.
pub struct MetadataEnvironment {
    /// mfsmaster's data directory, on the volume.
    pub data_dir: PathBuf,
    /// The HA agent's directory on the volume.
    pub agent_dir: PathBuf,
    /// The data directory of the metalogger on this node.
    pub metalogger_dir: PathBuf,
    /// Whether the volume was full or its reserve is gone, so that the last changes may be missing.
    pub was_full: bool,
    /// The marker file that sets `was_full` for the next start.
    pub was_full_marker: PathBuf,
    /// The output of `mfsmaster -v`.
    pub version_output: String,
    /// `SESSION_SUSTAIN_TIME` in seconds.
    pub session_sustain: u64,
    /// The changelog lines that were acknowledged from memory, and may be missing on the volume.
    pub memory_tail: Vec<u8>,
    /// Whether changes were given up since the last start.
    pub is_rewound: bool,
    /// How many changes without effect to append.
    pub skipped_changes: usize,
}

impl MetadataEnvironment {
    /// Returns the file with the chunk operations that an earlier start could not decide.
    fn postponed_file(&self) -> PathBuf {
        self.agent_dir.join(ha::POSTPONED_OPERATIONS.name)
    }
}

/// How mfsmaster is to be started.
pub struct StartDecision {
    /// Whether mfsmaster gets `-a`, with which it looks for the best metadata and replays the
    /// changes after them.
    pub needs_recovery: bool,
    /// What mfsmaster starts from, as text for the log.
    pub description: String,
    pub files: StartFiles,
    /// The metadata version that the start reaches, unless it uses emergency metadata.
    pub version: u64,
    /// The ID of the file system, or 0 if mfsmaster has not saved one yet.
    pub metadata_id: u64,
    /// Whether mfsmaster starts from emergency metadata that were left outside the volume.
    pub uses_emergency_metadata: bool,
    /// False if the tail of memory commit does not continue the changelogs, and was left out.
    pub has_whole_tail: bool,
}

/// A callback that examines the emergency metadata which an mfsmaster left outside the volume, and
/// returns the files that the start may use.
pub type EmergencyMetadataSelector<'a> =
    dyn FnMut(&StartFiles) -> Result<Vec<PathBuf>, MetadataError> + 'a;

/// Decides how mfsmaster starts, then repairs its files. A refusal changes no changelog, so the
/// next attempt reaches the same decision.
///
/// # Errors
/// Why mfsmaster must not start, and what to do.
pub fn prepare_metadata_for_start(
    environment: &MetadataEnvironment,
    quarantine: &QuarantineDirectory,
    finder: &dyn chunk_operations::ReplicaFinder,
    select_emergency_files: &mut EmergencyMetadataSelector,
) -> Result<StartDecision, MetadataError> {
    let data_dir = &environment.data_dir;
    let start = plan_start(environment, select_emergency_files)?;

    // The start is allowed. The changelogs come last, so that they are unchanged if another file
    // cannot be moved.
    quarantine_unusable_metadata(data_dir, quarantine, &start)?;
    let StartPlan { best, repairs, recovers, emergency_files, has_refused_changes, .. } = start;
    repairs.apply(environment, quarantine, &best)?;
    flushed_length::settle_last_batch(data_dir)
        .map_err(|e| format!("cannot flush the changelog in {}: {e}", data_dir.display()))?;

    let ChangelogRepairPlan { mut changes, sessions, has_whole_tail, .. } = repairs;
    let may_append = recovers && !best.version.is_multiple_of(FATAL_DIVISOR);
    // Emergency metadata may be ahead of the changelogs, and have other chunks and sessions.
    if environment.is_rewound && emergency_files.is_empty() {
        if may_append
            && let Err(reason) = sessions::expire_all(data_dir, &best, &sessions, &mut changes)
        {
            log_message(&format!("metadata: stale mounts keep their locks for a day: {reason}"));
        }
        if may_append || changes.next_id == best.version {
            chunk_ids::skip_chunk_ids(data_dir, &best, &mut changes)?;
        }
    }
    if may_append && environment.skipped_changes > 0 {
        let no_op = (unix_time().cast_unsigned(), corrections::NO_OP_CHANGE.to_owned());
        append_changes(
            data_dir,
            &best.name,
            &mut changes,
            &vec![no_op; environment.skipped_changes],
        )?;
    }
    if may_append
        && let Err(reason) = locks::release_write_locks(
            data_dir,
            &best,
            &environment.postponed_file(),
            finder,
            &mut changes,
        )
    {
        log_message(&format!(
            "metadata: writes that were in progress stay locked for two minutes: {reason}"
        ));
    }
    if !environment.is_rewound
        && let Err(reason) = sessions::protect_sessions(
            environment,
            &best,
            &emergency_files,
            &sessions,
            may_append,
            &mut changes,
        )
    {
        log_message(&format!(
            "metadata: clients may lose their file locks if the load takes more than two minutes: \
             {reason}"
        ));
    }

    // These appends are optional, but one that failed and could not be undone would make mfsmaster
    // skip the whole changelog.
    if may_append {
        check_last_line_is_complete(data_dir)?;
    }

    if recovers {
        quarantine.link_current_files(data_dir, !has_refused_changes);
        if let Err(error) = replace_incomplete_save(data_dir, &best) {
            log_message(&format!(
                "metadata: metaloggers and the standby get no usable metadata until the next save: \
                 {error}"
            ));
        }
    }

    Ok(StartDecision {
        needs_recovery: recovers,
        description: describe_start(&best, recovers, changes.next_id),
        files: StartFiles::new(&best, &changes),
        version: changes.next_id,
        metadata_id: best.id,
        uses_emergency_metadata: !emergency_files.is_empty(),
        has_whole_tail,
    })
}

/// What an allowed start uses, and what must be repaired before it.
struct StartPlan {
    /// The metadata file that mfsmaster is to load.
    best: BaseMetadata,
    repairs: ChangelogRepairPlan,
    /// Whether there is a complete `metadata.mfs`.
    has_clean_metadata: bool,
    /// Whether mfsmaster must replay the changelogs.
    recovers: bool,
    emergency_files: Vec<PathBuf>,
    /// The version of the newest metadata, if mfsmaster would crash on it. See [`FATAL_DIVISOR`].
    fatal_version: Option<u64>,
    /// Whether mfsmaster has refused a change in an earlier start.
    has_refused_changes: bool,
}

/// Decides whether mfsmaster may start and from what, without changing any changelog.
fn plan_start(
    environment: &MetadataEnvironment,
    select_emergency_files: &mut EmergencyMetadataSelector,
) -> Result<StartPlan, MetadataError> {
    let data_dir = &environment.data_dir;
    let (best, clean_metadata) = base::try_find_newest_base(data_dir, None)?;
    let Some(mut best) = best else {
        let empty = data_dir.join("metadata.mfs.empty").exists();
        let more =
            if empty { " (metadata.mfs.empty would start an EMPTY file system)" } else { "" };
        return Err(MetadataError::needs_restore(format!(
            "no valid metadata in {}{more}",
            data_dir.display()
        )));
    };
    let clean_version = clean_metadata.map(|metadata| metadata.version);
    let mut plan = ChangelogRepairPlan::new(environment, &best, clean_version)?;

    let has_write_locks = || {
        locks::find_writes_in_progress(data_dir, plan.changes.next_id)
            .is_ok_and(|writes| !writes.locked_chunks.is_empty())
    };
    let recovers = clean_version.is_none_or(|version| version < plan.changes.next_id)
        || environment.is_rewound
        || has_write_locks()
        || environment.postponed_file().exists();

    let mut emergency_files = Vec::new();
    let mut fatal_version = None;
    let mut refused = None;
    if recovers {
        emergency_files = select_emergency_files(&StartFiles::new(&best, &plan.changes))?;
        let would_crash = emergency_files.is_empty()
            && best.version.is_multiple_of(FATAL_DIVISOR)
            && plan.changes.next_id + u64::from(environment.is_rewound) > best.version + 1;
        if would_crash {
            fatal_version = Some(best.version);
            (best, plan) = plan_from_earlier_base(environment, best.version, plan.changes.next_id)?;
        }

        let refusals_file = environment.agent_dir.join(ha::REFUSED_CHANGES.name);
        refused = files::read_optional(&refusals_file)
            .map_err(|e| format!("cannot read {}: {e}: delete it", refusals_file.display()))?;
        if let Some(refused) = &refused {
            plan.add_corrections(environment, refused.lines().last().unwrap_or_default())?;
        }
    }

    Ok(StartPlan {
        best,
        repairs: plan,
        has_clean_metadata: clean_version.is_some(),
        recovers,
        emergency_files,
        fatal_version,
        has_refused_changes: refused.is_some(),
    })
}

/// Moves the metadata files that mfsmaster must not load into the quarantine.
fn quarantine_unusable_metadata(
    data_dir: &Path,
    quarantine: &QuarantineDirectory,
    start: &StartPlan,
) -> Result<(), String> {
    // With -a, mfsmaster would take `metadata.mfs.empty` for metadata.
    quarantine.move_file_in(&data_dir.join("metadata.mfs.empty"))?;

    if !start.has_clean_metadata && files::may_exist(&data_dir.join("metadata.mfs")) {
        log_message("metadata: metadata.mfs is incomplete: moved away");
        quarantine.move_file_in(&data_dir.join("metadata.mfs"))?;
    }
    if let Some(version) = start.fatal_version {
        quarantine_metadata_from_version(data_dir, quarantine, version, &start.best)?;
    }
    Ok(())
}

/// Fails if the current changelog ends in the middle of a line.
fn check_last_line_is_complete(data_dir: &Path) -> Result<(), String> {
    let current = ChangelogFile::current(data_dir).path;
    if files::may_exist(&current) {
        let (_, last) = changes::read_last_line(&current)
            .map_err(|e| format!("cannot read {}: {e}", current.display()))?;
        if !last.is_empty() && !last.ends_with(b"\n") {
            return Err(format!(
                "a write to {} failed halfway: check the disk; the next start repairs the line",
                current.display()
            ));
        }
    }
    Ok(())
}

/// Describes for the log how a start from `best` reaches `version`.
fn describe_start(best: &BaseMetadata, recovers: bool, version: u64) -> String {
    if recovers {
        format!(
            "{} at version {} and changelogs up to version {}",
            best.name, best.version, version
        )
    } else if best.is_fresh {
        "a new, empty file system".to_owned()
    } else {
        format!("metadata.mfs is complete at version {}", best.version)
    }
}

/// The metadata file and the changelogs that a start needs.
pub struct StartFiles {
    /// The name of the metadata file.
    pub base: String,
    pub version: u64,
    pub changelog_numbers: Vec<u32>,
}

impl StartFiles {
    fn new(base: &BaseMetadata, changes: &ChangeSequence) -> Self {
        Self {
            base: base.name.clone(),
            version: base.version,
            changelog_numbers: changes.changelog_numbers.clone(),
        }
    }
}

/// Plans a start from the newest metadata before `fatal_version`, a version from which mfsmaster
/// would crash. Fails unless the changes after those metadata lead to the same version `next`.
fn plan_from_earlier_base(
    environment: &MetadataEnvironment,
    fatal_version: u64,
    next: u64,
) -> Result<(BaseMetadata, ChangelogRepairPlan), MetadataError> {
    let earlier = base::try_find_newest_base(&environment.data_dir, Some(fatal_version))?
        .0
        .filter(|base| !base.version.is_multiple_of(FATAL_DIVISOR));
    let plan = earlier
        .as_ref()
        .and_then(|base| ChangelogRepairPlan::new(environment, base, None).ok())
        .filter(|plan| plan.changes.next_id == next);
    earlier.zip(plan).ok_or_else(|| {
        MetadataError::needs_restore(format!(
            "mfsmaster divides by zero when it starts from version {fatal_version} of the \
             metadata, and there is none before: mfsctl restore-meta can use it"
        ))
    })
}

/// Moves all metadata files of `fatal_version` or later into the quarantine, so that mfsmaster
/// loads `earlier`.
fn quarantine_metadata_from_version(
    data: &Path,
    quarantine: &QuarantineDirectory,
    fatal_version: u64,
    earlier: &BaseMetadata,
) -> Result<(), String> {
    for name in base::list_metadata_files(data)
        .map_err(|e| format!("cannot read {}: {e}", data.display()))?
    {
        if base::read_base(data, &name).is_some_and(|base| base.version >= fatal_version) {
            quarantine.move_file_in(&data.join(name))?;
        }
    }

    // Metaloggers ask for this name.
    let usual = data.join("metadata.mfs.back");
    if !usual.exists() {
        fs::hard_link(data.join(&earlier.name), &usual)
            .map_err(|e| format!("{}: {e}", usual.display()))?;
    }

    log_message(&format!(
        "metadata: mfsmaster cannot start from version {fatal_version}: moved away"
    ));
    Ok(())
}

/// Makes `metadata.mfs.back` another name of `best` if that is an earlier save, and the last one is
/// incomplete or missing.
///
/// mfsmaster does not flush a save, so a power cut soon after the full hour leaves it incomplete.
/// Metaloggers and the warm standby can download no other file.
fn replace_incomplete_save(data: &Path, best: &BaseMetadata) -> std::io::Result<()> {
    const LAST_SAVE: &str = "metadata.mfs.back";
    let path = data.join(LAST_SAVE);
    if !best.name.starts_with("metadata.mfs.back.")
        || (files::may_exist(&path) && base::try_read_base(data, LAST_SAVE)?.is_some())
    {
        return Ok(());
    }
    files::remove_if_exists(&path)?;
    fs::hard_link(data.join(&best.name), &path)?;
    log_message(&format!("metadata: the last save is incomplete: {} takes its place", best.name));
    Ok(())
}

/// Appends `new`, pairs of a time and a change, to `changelog.0.mfs`, and updates `changes`. It
/// appends all of them or none. The changelog gets the owner of the metadata file `base`.
pub(crate) fn append_changes(
    data: &Path,
    base: &str,
    changes: &mut ChangeSequence,
    new: &[(u64, String)],
) -> Result<(), String> {
    let text: String = (changes.next_id..)
        .zip(new)
        .map(|(id, (time, change))| format!("{id}: {time}|{change}\n"))
        .collect();
    let path = ChangelogFile::current(data).path;
    edit::append_all_or_nothing(&path, &data.join(base), text.as_bytes())
        .map_err(|e| format!("cannot write to {}: {e}", path.display()))?;
    changes.next_id += new.len() as u64;
    changes.include_current_log();
    Ok(())
}

/// Returns the version that the newest metadata file in `data` and the changelogs after it lead to.
///
/// # Errors
/// There is no valid metadata file, or changes are missing between those that exist.
pub fn reachable_version(data: &Path) -> Result<u64, String> {
    let best = base::find_newest_base(data, None).0.ok_or("no valid metadata on the volume")?;
    let missing = |gap: changes::ChangelogGap| {
        format!(
            "changes {} to {} are missing before changelog.{}.mfs",
            gap.missing.from, gap.missing.to, gap.following_changelog
        )
    };
    changes::read_change_sequence(data, best.version)
        .map(|changes| changes.next_id)
        .map_err(missing)
}

/// Logs a repair of the metadata and raises an alert about it.
fn report_repair(severity: AlertSeverity, kind: &str, message: &str) {
    log_message(&format!("metadata: {message}"));
    raise_alert(severity, kind, &format!("metadata: {message}"));
}

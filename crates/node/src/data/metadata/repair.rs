//! The repair of the changelogs before a start, in two phases. [`ChangelogRepairPlan::new`] only
//! reads, and makes every decision that can refuse the start. [`ChangelogRepairPlan::apply`] then
//! changes the files.

use std::fs;

use moosefs::metadata::{ChangeRange, ChangelogLine};

use super::MetadataError;
use super::base::BaseMetadata;
use super::changes::{ChangeSequence, ChangelogFile};
use super::edit::{self, ByteRangeEdit, ChangelogEdits};
use super::scan::{ScannedChangelog, scan_changelogs};
use super::sessions::SessionLog;
use super::{
    MetadataEnvironment, QuarantineDirectory, corrections, memory_tail, metalogger, report_repair,
    tails,
};
use crate::host::alert::AlertSeverity;
use crate::log_message;

/// The most gaps that are filled from the metalogger.
const MAX_GAPS: usize = 20;

/// The edits after which mfsmaster reads every change that follows the metadata.
pub struct ChangelogRepairPlan {
    /// The changes as they will be after the repair.
    pub changes: ChangeSequence,
    pub sessions: SessionLog,
    /// False if the tail of memory commit does not continue the changelogs, and is left out.
    pub has_whole_tail: bool,
    /// Oldest changelog first.
    edits: Vec<ChangelogEdits>,
    /// The changelogs from which mfsmaster replays changes.
    replayed: Vec<ChangelogFile>,
    repairs: Vec<RepairNote>,
}

/// One repair, for the journal and the alerts.
enum RepairNote {
    GapFilled { name: String, missing: ChangeRange },
    EndFilled(ChangeRange),
    MemoryTailAppended(ChangeRange),
    TailCut { name: String, at: u64, length: u64, is_torn_batch: bool },
    DamageRemoved { name: String },
    Corrected { name: String },
}

impl ChangelogRepairPlan {
    /// Scans the changelogs and plans the repairs for a start from `base`, without changing
    /// anything. `clean_version` is the version of a valid `metadata.mfs`, which only a clean stop
    /// leaves.
    ///
    /// # Errors
    /// Which changes a start would lose, and what to do.
    pub fn new(
        environment: &MetadataEnvironment,
        base: &BaseMetadata,
        clean_version: Option<u64>,
    ) -> Result<Self, MetadataError> {
        let scan = scan_changelogs(&environment.data_dir, base.version)?;
        let changes = ChangeSequence {
            next_id: scan.next_id,
            changelog_numbers: scan.logs.iter().map(|scanned| scanned.log.number).collect(),
        };
        let mut plan = Self {
            changes,
            sessions: scan.sessions,
            has_whole_tail: true,
            edits: Vec::new(),
            replayed: Vec::new(),
            repairs: Vec::new(),
        };

        if scan
            .logs
            .iter()
            .flat_map(|scanned| &scanned.breaks)
            .filter(|sequence_break| sequence_break.missing.is_some())
            .count()
            > MAX_GAPS
        {
            return Err(MetadataError::needs_restore(format!(
                "more than {MAX_GAPS} gaps in the changelogs of {}: run mfsctl restore-meta",
                environment.data_dir.display()
            )));
        }

        let stopped_cleanly = clean_version.is_some_and(|version| version >= scan.next_id);
        // Damage in front of a later change hides nothing: what it covers shows as a gap.
        let (earlier, latest) = scan
            .logs
            .split_at(scan.logs.iter().rposition(|scanned| scanned.last_id.is_some()).unwrap_or(0));
        for scanned in earlier
            .iter()
            .filter(|scanned| scanned.last_id.is_some_and(|last| last >= base.version))
        {
            plan.plan_body_repairs(environment, base, scanned)?;
            plan.replace_tail(scanned, Vec::new());
        }

        // mfsmaster rotates its changelogs when it saves the metadata. So the metadata contain all
        // of a rotated changelog that ends directly before their version.
        let is_in_metadata = |scanned: &&ScannedChangelog| {
            scanned.log.number > 0
                && scanned.last_id.is_some_and(|last| {
                    last + 1 == base.version || (stopped_cleanly && last < base.version)
                })
        };
        let latest: Vec<&ScannedChangelog> =
            latest.iter().filter(|scanned| !is_in_metadata(scanned)).collect();

        for scanned in &latest {
            plan.plan_body_repairs(environment, base, scanned)?;
        }
        let damaged: Vec<&ScannedChangelog> =
            latest.into_iter().filter(|scanned| scanned.tail.length > 0).collect();
        if !damaged.is_empty() {
            plan.plan_damaged_end_repair(environment, base, &damaged, stopped_cleanly)?;
        } else if !stopped_cleanly {
            plan.plan_append_of_unwritten_changes(environment, base, scan.logs.last())?;
        }
        plan.plan_append_of_memory_tail(environment, scan.logs.last())?;
        Ok(plan)
    }

    /// Plans to append the changes that were acknowledged from memory, and that the changelogs still
    /// lack after all other repairs.
    fn plan_append_of_memory_tail(
        &mut self,
        environment: &MetadataEnvironment,
        newest: Option<&ScannedChangelog>,
    ) -> Result<(), String> {
        let (data, from) = (&environment.data_dir, self.changes.next_id);
        let lines = memory_tail::find_missing_lines(data, &environment.memory_tail, from)
            .map_err(|e| format!("cannot read the changelog in {}: {e}", data.display()))?;
        self.has_whole_tail = lines.is_some();
        let Some(lines) = lines.filter(|lines| !lines.is_empty()) else { return Ok(()) };

        self.record_sessions(&lines);
        self.changes.next_id += lines.len() as u64;
        let to = self.changes.next_id - 1;
        self.repairs.push(RepairNote::MemoryTailAppended(ChangeRange { from, to }));
        self.append_to_current_changelog(environment, newest, lines.concat());
        Ok(())
    }

    /// Plans to append `text` to the current changelog, behind what is planned for its end already.
    fn append_to_current_changelog(
        &mut self,
        environment: &MetadataEnvironment,
        newest: Option<&ScannedChangelog>,
        text: Vec<u8>,
    ) {
        let offset =
            newest.filter(|newest| newest.log.number == 0).map_or(0, |newest| newest.tail.offset);
        let edits = self.edits_of(&ChangelogFile::current(&environment.data_dir));
        let end = edits.tail.get_or_insert(ByteRangeEdit { offset, length: 0, text: Vec::new() });
        end.text.extend(text);
        self.changes.include_current_log();
    }

    /// Plans the edits in front of the last readable change of one changelog: it removes damage,
    /// and fills gaps from the metalogger. Fails if a gap cannot be filled.
    fn plan_body_repairs(
        &mut self,
        environment: &MetadataEnvironment,
        base: &BaseMetadata,
        scanned: &ScannedChangelog,
    ) -> Result<(), MetadataError> {
        let name = scanned.log.file_name();
        if scanned.last_id.is_some_and(|last| last >= base.version) {
            self.replayed.push(scanned.log.clone());
        }
        if scanned.unusable_prefix > 0 {
            self.add_edit(
                &scanned.log,
                ByteRangeEdit { offset: 0, length: scanned.unusable_prefix, text: Vec::new() },
                "damaged",
            );
        }

        if scanned.unusable_prefix > 0
            || scanned.breaks.iter().any(|sequence_break| sequence_break.missing.is_none())
        {
            self.repairs.push(RepairNote::DamageRemoved { name: name.clone() });
        }
        for sequence_break in &scanned.breaks {
            let Some(missing @ ChangeRange { from, to }) = sequence_break.missing else {
                self.add_edit(
                    &scanned.log,
                    ByteRangeEdit {
                        offset: sequence_break.offset,
                        length: sequence_break.length,
                        text: Vec::new(),
                    },
                    "damaged",
                );
                continue;
            };

            let lines =
                metalogger::fetch_changes(environment, base, from, Some(to)).map_err(|reason| {
                    MetadataError::needs_restore(format!(
                        "changes {from} to {to} are missing before {name}: look for them on a \
                         metalogger (mfsctl restore-meta); the metalogger here cannot fill the \
                         gap: {reason}"
                    ))
                })?;
            self.record_sessions(&lines);
            self.add_edit(
                &scanned.log,
                ByteRangeEdit {
                    offset: sequence_break.offset,
                    length: sequence_break.length,
                    text: lines.concat(),
                },
                &format!("without-{from}"),
            );
            self.repairs.push(RepairNote::GapFilled { name: name.clone(), missing });
        }
        Ok(())
    }

    /// Plans to replace the damage behind the last readable change with the metalogger's lines, and
    /// to drop an interrupted last write. Fails if acknowledged changes would be lost.
    fn plan_damaged_end_repair(
        &mut self,
        environment: &MetadataEnvironment,
        base: &BaseMetadata,
        damaged: &[&ScannedChangelog],
        stopped_cleanly: bool,
    ) -> Result<(), MetadataError> {
        let Some((first, others)) = damaged.split_first() else { return Ok(()) };
        let next = self.changes.next_id;
        let from = first.last_id.map_or(next, |last| last + 1);
        let tails: Vec<_> = damaged.iter().map(|scanned| &scanned.tail).collect();
        let is_enough = |lines: &[Vec<u8>]| {
            tails::is_damage_recoverable(&tails, lines, next.max(from + lines.len() as u64))
        };
        let fetched = if stopped_cleanly && is_enough(&[]) {
            Ok(Vec::new())
        } else {
            metalogger::fetch_trailing_changes(environment, base, from, is_enough)
        };
        let lines = match fetched {
            Ok(lines) => lines,
            Err(reason) if is_enough(&[]) => {
                log_message(&format!(
                    "metadata: later changes are not copied from the metalogger here: {reason}"
                ));
                Vec::new()
            }
            Err(reason) => {
                let bytes: u64 = tails.iter().map(|tail| tail.length).sum();
                return Err(MetadataError::needs_restore(format!(
                    "the end of {} is damaged: {bytes} bytes from change {from} on, more than one \
                     interrupted write. A start would lose changes: run mfsctl restore-meta, which \
                     looks for them on all metaloggers; the metalogger here cannot supply them: \
                     {reason}",
                    first.log.path.display()
                )));
            }
        };

        let text = self.accept_last_changes(from, &lines);
        self.replace_tail(first, text);
        for scanned in others {
            self.replace_tail(scanned, Vec::new());
        }
        Ok(())
    }

    /// Plans to append the metalogger's changes that never reached the volume.
    ///
    /// Nothing on the volume shows that they are missing, so they are looked for only if it was
    /// full, or if the metalogger has just received later ones.
    fn plan_append_of_unwritten_changes(
        &mut self,
        environment: &MetadataEnvironment,
        base: &BaseMetadata,
        newest: Option<&ScannedChangelog>,
    ) -> Result<(), String> {
        let next = self.changes.next_id;
        if !(environment.was_full || metalogger::is_metalogger_ahead(environment, next)) {
            return Ok(());
        }

        let continues = match newest {
            Some(newest) => newest.last_id.is_some_and(|last| last + 1 == next),
            // Somebody may have deleted all changelogs. After a restore there are none either, but
            // then there is no earlier metadata file, and the metalogger's changes were given up.
            None => {
                let earlier = environment.data_dir.join("metadata.mfs.back.1");
                earlier
                    .try_exists()
                    .map_err(|e| format!("cannot read {}: {e}", earlier.display()))?
            }
        };

        if !continues {
            return Ok(());
        }
        match metalogger::fetch_changes(environment, base, next, None) {
            Ok(lines) if lines.is_empty() => {}
            Ok(lines) => {
                let text = self.accept_last_changes(next, &lines);
                self.append_to_current_changelog(environment, newest, text);
            }
            Err(reason) => log_message(&format!(
                "metadata: later changes are not copied from the metalogger here: {reason}"
            )),
        }
        Ok(())
    }

    /// Counts the metalogger's lines from change `from` on as part of the changelogs, and returns
    /// their text.
    fn accept_last_changes(&mut self, from: u64, lines: &[Vec<u8>]) -> Vec<u8> {
        if !lines.is_empty() {
            let to = from + lines.len() as u64 - 1;
            self.record_sessions(lines);
            self.changes.next_id = self.changes.next_id.max(to + 1);
            self.repairs.push(RepairNote::EndFilled(ChangeRange { from, to }));
        }
        lines.concat()
    }

    /// Records what `lines` from another source do to sessions and locks.
    fn record_sessions(&mut self, lines: &[Vec<u8>]) {
        for text in lines.iter().filter_map(|text| text.strip_suffix(b"\n")) {
            if let Some(line) = ChangelogLine::parse(text) {
                self.sessions.record(&line, text);
            }
        }
    }

    /// Plans to replace the damaged tail of a changelog with `text`. Does nothing if the changelog
    /// is intact.
    fn replace_tail(&mut self, scanned: &ScannedChangelog, text: Vec<u8>) {
        let at = scanned.tail.offset;
        let length = scanned.tail.length;
        if length > 0 {
            self.edits_of(&scanned.log).tail = Some(ByteRangeEdit { offset: at, length, text });
            self.repairs.push(RepairNote::TailCut {
                name: scanned.log.file_name(),
                at,
                length,
                is_torn_batch: scanned.tail.is_torn_batch,
            });
        }
    }

    /// Adds an edit to the body of a changelog. The `suffix` of its first edit names the backup of
    /// the old file.
    fn add_edit(&mut self, log: &ChangelogFile, edit: ByteRangeEdit, suffix: &str) {
        let edits = self.edits_of(log);
        if edits.body.is_empty() {
            edits.backup_name = format!("{}.{suffix}", log.file_name());
        }
        edits.body.push(edit);
    }

    /// Returns the planned edits of `log`, and adds an empty entry for it if there is none.
    fn edits_of(&mut self, log: &ChangelogFile) -> &mut ChangelogEdits {
        let index = self.edits.partition_point(|edits| edits.log.number > log.number);
        if self.edits.get(index).is_none_or(|edits| edits.log != *log) {
            self.edits.insert(
                index,
                ChangelogEdits {
                    log: log.clone(),
                    body: Vec::new(),
                    tail: None,
                    backup_name: String::new(),
                },
            );
        }
        &mut self.edits[index]
    }

    /// Adds the corrections of changes that mfsmaster wrote but cannot replay. `refused` is the
    /// line at which its last start failed.
    ///
    /// # Errors
    /// Which changelog cannot be read.
    pub fn add_corrections(
        &mut self,
        environment: &MetadataEnvironment,
        refused: &str,
    ) -> Result<(), String> {
        for log in self.replayed.clone() {
            let corrections = corrections::corrections_after_refusal(
                &log.path,
                &environment.version_output,
                refused,
            );
            let mut corrections =
                corrections.map_err(|e| format!("cannot read {}: {e}", log.path.display()))?;
            let removed: Vec<_> = self
                .edits_of(&log)
                .body
                .iter()
                .map(|edit| edit.offset..edit.offset + edit.length)
                .collect();

            corrections.retain(|edit| !removed.iter().any(|range| range.contains(&edit.offset)));
            if !corrections.is_empty() {
                self.repairs.push(RepairNote::Corrected { name: log.file_name() });
            }
            for edit in corrections {
                self.add_edit(&log, edit, "unmended");
            }
        }
        Ok(())
    }

    /// Edits the changelogs, keeps what it removes in `quarantine`, and reports each repair.
    /// Without enough space it changes none of them.
    ///
    /// # Errors
    /// Which changelog cannot be written.
    pub fn apply(
        &self,
        environment: &MetadataEnvironment,
        quarantine: &QuarantineDirectory,
        base: &BaseMetadata,
    ) -> Result<(), String> {
        edit::apply_changelog_edits(
            &self.edits,
            quarantine,
            &environment.data_dir.join(&base.name),
        )
        .map_err(|(path, e)| {
            let path = path.display();
            let filled = self.repairs.iter().find_map(|note| match note {
                RepairNote::GapFilled { missing, .. } | RepairNote::EndFilled(missing) => {
                    Some(missing)
                }
                _ => None,
            });
            let Some(ChangeRange { from, to }) = filled else {
                return format!(
                    "mfsmaster cannot read all changes in {path}, and it cannot be rewritten: {e}: \
                     free or add space"
                );
            };

            // The next attempt must look for them too, even if they are no longer recent.
            let _ =
                fs::OpenOptions::new().append(true).create(true).open(&environment.was_full_marker);
            format!(
                "changes {from} to {to} are in the metalogger here, but cannot be written to \
                 {path}: {e}: free or add space"
            )
        })?;
        self.repairs.iter().for_each(|note| note.report(environment, quarantine));
        Ok(())
    }
}

impl RepairNote {
    /// Logs this repair, and raises an alert unless it is a correction or a usual recovery.
    fn report(&self, environment: &MetadataEnvironment, quarantine: &QuarantineDirectory) {
        let source = environment.metalogger_dir.display();
        let copies = quarantine.path().display();
        match self {
            Self::GapFilled { name, missing: ChangeRange { from, to } } => {
                let message = format!(
                    "changes {from} to {to} were missing and were copied from {source}; the old \
                     {name} is in {copies}"
                );
                report_repair(AlertSeverity::Notice, "hole-filled", &message);
            }
            Self::EndFilled(ChangeRange { from, to }) => {
                let message = format!(
                    "changes {from} to {to} were missing on the volume and were copied from \
                     {source}"
                );
                report_repair(AlertSeverity::Notice, "hole-filled", &message);
            }
            Self::MemoryTailAppended(ChangeRange { from, to }) => {
                log_message(&format!(
                    "metadata: changes {from} to {to} were acknowledged from memory, and are now on \
                     the volume"
                ));
            }
            Self::TailCut { name, at, length, is_torn_batch } => {
                let part = if *is_torn_batch {
                    "an incomplete last batch"
                } else {
                    "an incomplete last line"
                };
                let message = format!(
                    "{part} ({length} bytes) was cut off from {name} at {at}; a copy is in {copies}"
                );
                report_repair(AlertSeverity::Warning, "torn-tail", &message);
            }
            Self::DamageRemoved { name } => {
                let message = format!(
                    "lines at which mfsmaster would stop were removed from {name}, no change is \
                     lost; the old one is in {copies}"
                );
                report_repair(AlertSeverity::Warning, "torn-tail", &message);
            }
            Self::Corrected { name } => {
                log_message(&format!(
                    "metadata: changes in {name} that mfsmaster cannot read were replaced; the old \
                     changelog is in {copies}"
                ));
            }
        }
    }
}

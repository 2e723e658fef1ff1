//! The repair of the changelogs before a start, in two phases. [`RepairPlan::new`] only reads, and makes every decision that can refuse the start.
//! [`RepairPlan::apply`] then changes the files.

use std::fs;

use moosefs::metadata::{Line, Range};

use super::base::Base;
use super::changes::{Changes, Log};
use super::edit::{self, Edit, LogEdits};
use super::scan::{ScannedLog, scan_changelogs};
use super::sessions::SessionLog;
use super::{Aside, Place, correct, mended, metalogger, tails};
use crate::alert::Severity;
use crate::log;

/// The most gaps that are filled from the metalogger.
const MAX_GAPS: usize = 20;

/// The edits after which mfsmaster reads every change that follows the metadata.
pub struct RepairPlan {
    /// The changes as they will be after the repair.
    pub changes: Changes,
    pub sessions: SessionLog,
    /// Oldest changelog first.
    edits: Vec<LogEdits>,
    /// The changelogs from which mfsmaster replays changes.
    replayed: Vec<Log>,
    repairs: Vec<RepairNote>,
}

/// One repair, for the journal and the alerts.
enum RepairNote {
    GapFilled { name: String, missing: Range },
    EndFilled(Range),
    TailCut { name: String, at: u64, length: u64 },
    DamageRemoved { name: String },
    Corrected { name: String },
}

impl RepairPlan {
    /// Plans a start from `base`. `clean_version` is the version of a valid `metadata.mfs`, which only a clean stop leaves.
    ///
    /// # Errors
    /// Which changes a start would lose, and what to do.
    pub fn new(place: &Place, base: &Base, clean_version: Option<u64>) -> Result<Self, String> {
        let scan = scan_changelogs(&place.data, base.version)?;
        let changes = Changes { next: scan.next, with_changes: scan.logs.iter().map(|scanned| scanned.log.number).collect() };
        let mut plan = Self { changes, sessions: scan.sessions, edits: Vec::new(), replayed: Vec::new(), repairs: Vec::new() };
        if scan.logs.iter().flat_map(|scanned| &scanned.breaks).filter(|found| found.missing.is_some()).count() > MAX_GAPS {
            return Err(format!("more than {MAX_GAPS} gaps in the changelogs of {}: run mfsctl restore-meta", place.data.display()));
        }
        let stopped_cleanly = clean_version.is_some_and(|version| version >= scan.next);
        // Damage in front of a later change hides nothing: what it covers shows as a gap.
        let (earlier, latest) = scan.logs.split_at(scan.logs.iter().rposition(|scanned| scanned.last_id.is_some()).unwrap_or(0));
        for scanned in earlier.iter().filter(|scanned| scanned.last_id.is_some_and(|last| last >= base.version)) {
            plan.repair_body(place, base, scanned)?;
            plan.replace_tail(scanned, Vec::new());
        }
        // mfsmaster rotates its changelogs when it stores the metadata, so these contain all of a rotated one that ends where they begin.
        let is_stored = |scanned: &&ScannedLog| {
            scanned.log.number > 0
                && scanned.last_id.is_some_and(|last| last + 1 == base.version || (stopped_cleanly && last < base.version))
        };
        let latest: Vec<&ScannedLog> = latest.iter().filter(|scanned| !is_stored(scanned)).collect();
        for scanned in &latest {
            plan.repair_body(place, base, scanned)?;
        }
        let damaged: Vec<&ScannedLog> = latest.into_iter().filter(|scanned| scanned.tail.length > 0).collect();
        if !damaged.is_empty() {
            plan.repair_damaged_end(place, base, &damaged, stopped_cleanly)?;
        } else if !stopped_cleanly {
            plan.complete_intact_end(place, base, scan.logs.last())?;
        }
        Ok(plan)
    }

    /// Plans the edits in front of the last readable change of one changelog.
    fn repair_body(&mut self, place: &Place, base: &Base, scanned: &ScannedLog) -> Result<(), String> {
        let name = scanned.log.name();
        if scanned.last_id.is_some_and(|last| last >= base.version) {
            self.replayed.push(scanned.log.clone());
        }
        if scanned.unusable_prefix > 0 {
            self.add_edit(&scanned.log, Edit { at: 0, length: scanned.unusable_prefix, text: Vec::new() }, "damaged");
        }
        if scanned.unusable_prefix > 0 || scanned.breaks.iter().any(|found| found.missing.is_none()) {
            self.repairs.push(RepairNote::DamageRemoved { name: name.clone() });
        }
        for found in &scanned.breaks {
            let Some(missing @ Range { from, to }) = found.missing else {
                self.add_edit(&scanned.log, Edit { at: found.at, length: found.length, text: Vec::new() }, "damaged");
                continue;
            };
            let lines = metalogger::fetch_changes(place, base, from, Some(to)).map_err(|why| {
                format!(
                    "changes {from} to {to} are missing before {name}: look for them on a metalogger (mfsctl restore-meta); \
                     the metalogger here cannot fill the gap: {why}"
                )
            })?;
            self.record_sessions(&lines);
            self.add_edit(&scanned.log, Edit { at: found.at, length: found.length, text: lines.concat() }, &format!("without-{from}"));
            self.repairs.push(RepairNote::GapFilled { name: name.clone(), missing });
        }
        Ok(())
    }

    /// Replaces the damage behind the last readable change with the metalogger's lines, and drops an interrupted last write.
    fn repair_damaged_end(&mut self, place: &Place, base: &Base, damaged: &[&ScannedLog], stopped_cleanly: bool) -> Result<(), String> {
        let Some((first, others)) = damaged.split_first() else { return Ok(()) };
        let next = self.changes.next;
        let from = first.last_id.map_or(next, |last| last + 1);
        let tails: Vec<_> = damaged.iter().map(|scanned| &scanned.tail).collect();
        let is_enough = |lines: &[Vec<u8>]| tails::is_recoverable(&tails, lines, next.max(from + lines.len() as u64));
        let fetched = if stopped_cleanly && is_enough(&[]) { Ok(Vec::new()) } else { metalogger::fetch_end(place, base, from, is_enough) };
        let lines = match fetched {
            Ok(lines) => lines,
            Err(why) if is_enough(&[]) => {
                log(&format!("metadata: later changes are not copied from the metalogger here: {why}"));
                Vec::new()
            }
            Err(why) => {
                let bytes: u64 = tails.iter().map(|tail| tail.length).sum();
                return Err(format!(
                    "the end of {} is damaged: {bytes} bytes from change {from} on, more than one interrupted write. A start would lose changes: \
                     run mfsctl restore-meta, which looks for them on all metaloggers; the metalogger here cannot supply them: {why}",
                    first.log.path.display()
                ));
            }
        };
        let text = self.accept_last_changes(from, &lines);
        self.replace_tail(first, text);
        for scanned in others {
            self.replace_tail(scanned, Vec::new());
        }
        Ok(())
    }

    /// Appends changes that never reached the volume. Nothing on the volume shows that they are missing, so they are looked for only if it was
    /// full, or if the metalogger has just received later ones.
    fn complete_intact_end(&mut self, place: &Place, base: &Base, newest: Option<&ScannedLog>) -> Result<(), String> {
        let next = self.changes.next;
        if !(place.was_full || metalogger::is_ahead(place, next)) {
            return Ok(());
        }
        let continues = match newest {
            Some(newest) => newest.last_id.is_some_and(|last| last + 1 == next),
            // Somebody deleted all changelogs. After a restore there are none either, nor earlier metadata, and the metalogger's were given up.
            None => {
                let earlier = place.data.join("metadata.mfs.back.1");
                earlier.try_exists().map_err(|e| format!("cannot read {}: {e}", earlier.display()))?
            }
        };
        if !continues {
            return Ok(());
        }
        match metalogger::fetch_changes(place, base, next, None) {
            Ok(lines) if lines.is_empty() => {}
            Ok(lines) => {
                let at = newest.filter(|newest| newest.log.number == 0).map_or(0, |newest| newest.tail.at);
                let text = self.accept_last_changes(next, &lines);
                self.edits_of(&Log::current(&place.data)).tail = Some(Edit { at, length: 0, text });
                self.changes.include_current_log();
            }
            Err(why) => log(&format!("metadata: later changes are not copied from the metalogger here: {why}")),
        }
        Ok(())
    }

    /// Counts the metalogger's lines from change `from` on as part of the changelogs, and returns their text.
    fn accept_last_changes(&mut self, from: u64, lines: &[Vec<u8>]) -> Vec<u8> {
        if !lines.is_empty() {
            let to = from + lines.len() as u64 - 1;
            self.record_sessions(lines);
            self.changes.next = self.changes.next.max(to + 1);
            self.repairs.push(RepairNote::EndFilled(Range { from, to }));
        }
        lines.concat()
    }

    fn record_sessions(&mut self, lines: &[Vec<u8>]) {
        for text in lines.iter().filter_map(|text| text.strip_suffix(b"\n")) {
            if let Some(line) = Line::read(text) {
                self.sessions.record(&line, text);
            }
        }
    }

    fn replace_tail(&mut self, scanned: &ScannedLog, text: Vec<u8>) {
        let (at, length) = (scanned.tail.at, scanned.tail.length);
        if length > 0 {
            self.edits_of(&scanned.log).tail = Some(Edit { at, length, text });
            self.repairs.push(RepairNote::TailCut { name: scanned.log.name(), at, length });
        }
    }

    /// The first edit of a changelog gives its old copy the `suffix`.
    fn add_edit(&mut self, log: &Log, edit: Edit, suffix: &str) {
        let edits = self.edits_of(log);
        if edits.body.is_empty() {
            edits.backup_name = format!("{}.{suffix}", log.name());
        }
        edits.body.push(edit);
    }

    fn edits_of(&mut self, log: &Log) -> &mut LogEdits {
        let index = self.edits.partition_point(|edits| edits.log.number > log.number);
        if self.edits.get(index).is_none_or(|edits| edits.log != *log) {
            self.edits.insert(index, LogEdits { log: log.clone(), body: Vec::new(), tail: None, backup_name: String::new() });
        }
        &mut self.edits[index]
    }

    /// Adds the corrections of changes that mfsmaster wrote but cannot replay. `refused` is the line at which its last start failed.
    ///
    /// # Errors
    /// Which changelog cannot be read.
    pub fn add_corrections(&mut self, place: &Place, refused: &str) -> Result<(), String> {
        for log in self.replayed.clone() {
            let corrections = correct::corrections(&log.path, &place.release, refused);
            let mut corrections = corrections.map_err(|e| format!("cannot read {}: {e}", log.path.display()))?;
            let removed: Vec<_> = self.edits_of(&log).body.iter().map(|edit| edit.at..edit.at + edit.length).collect();
            corrections.retain(|edit| !removed.iter().any(|range| range.contains(&edit.at)));
            if !corrections.is_empty() {
                self.repairs.push(RepairNote::Corrected { name: log.name() });
            }
            for edit in corrections {
                self.add_edit(&log, edit, "unmended");
            }
        }
        Ok(())
    }

    /// Edits the changelogs, and keeps what it removes in `aside`. Without enough space it changes none of them.
    ///
    /// # Errors
    /// Which changelog cannot be written.
    pub fn apply(&self, place: &Place, aside: &Aside, base: &Base) -> Result<(), String> {
        edit::apply_all(&self.edits, aside, &place.data.join(&base.name)).map_err(|(path, e)| {
            let path = path.display();
            let filled = self.repairs.iter().find_map(|note| match note {
                RepairNote::GapFilled { missing, .. } | RepairNote::EndFilled(missing) => Some(missing),
                _ => None,
            });
            let Some(Range { from, to }) = filled else {
                return format!("mfsmaster cannot read all changes in {path}, and it cannot be rewritten: {e}: free or add space");
            };
            // The next attempt must look for them too, even if they are no longer recent.
            let _ = fs::OpenOptions::new().append(true).create(true).open(&place.full_note);
            format!("changes {from} to {to} are in the metalogger here, but cannot be written to {path}: {e}: free or add space")
        })?;
        self.repairs.iter().for_each(|note| note.report(place, aside));
        Ok(())
    }
}

impl RepairNote {
    fn report(&self, place: &Place, aside: &Aside) {
        let (source, copies) = (place.metalogger.display(), aside.dir().display());
        match self {
            Self::GapFilled { name, missing: Range { from, to } } => {
                let what = format!("changes {from} to {to} were missing and were copied from {source}; the old {name} is in {copies}");
                mended(Severity::Notice, "hole-filled", &what);
            }
            Self::EndFilled(Range { from, to }) => {
                let what = format!("changes {from} to {to} were missing on the volume and were copied from {source}");
                mended(Severity::Notice, "hole-filled", &what);
            }
            Self::TailCut { name, at, length } => {
                let what = format!("an incomplete last line ({length} bytes) was cut off from {name} at {at}; a copy is in {copies}");
                mended(Severity::Warning, "torn-tail", &what);
            }
            Self::DamageRemoved { name } => {
                let what =
                    format!("lines at which mfsmaster would stop were removed from {name}, no change is lost; the old one is in {copies}");
                mended(Severity::Warning, "torn-tail", &what);
            }
            Self::Corrected { name } => {
                log(&format!("metadata: changes in {name} that mfsmaster cannot read were replaced; the old changelog is in {copies}"));
            }
        }
    }
}

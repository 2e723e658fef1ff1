//! One changelog out of many: the changes from the metadata's version on, one after the other without a gap.
//!
//! Those of the base count. The extension adds what the base lacks, only where it surely belongs: wherever both have a change it must be the
//! same, and what is added must follow a change that both have, or the metadata itself where both are known to be of one file system.
//!
//! A takeover writes UNLOCK changes to the end of the volume's changelog before mfsmaster is started, and no metalogger hears of them
//! (`metadata/locks.rs`). Where nothing follows them in one copy, and the other has other changes of these numbers, they give way: they only
//! shorten a wait that is long over.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use moosefs::metadata::{Line, Range};

use super::Result;
use super::disk::{self, Failed};
use super::sorted::{Change, Side, Sorted, changelogs_of};
use crate::metadata::correct::same_change;

/// How many changes before the metadata's version are compared, where both have them.
const WINDOW: u64 = 10_000;

pub struct Sources {
    logs: Vec<(Side, PathBuf)>,
    /// The metadata's.
    version: u64,
    /// The first change that is looked at.
    from: u64,
}

/// What came of it.
#[derive(Debug, Default)]
pub struct Merged {
    /// The version after all of its changes.
    pub expected: u64,
    pub changes: u64,
    /// Those of them that only the extension has.
    pub added: u64,
    /// UNLOCK changes that gave way.
    pub dropped: u64,
    pub first_time: Option<u64>,
    pub last_time: Option<u64>,
    /// The first changes that are missing; none after them is used.
    pub gap: Option<Range>,
    /// The last change there is, also behind a gap.
    pub beyond: u64,
}

impl Sources {
    /// Changes before the metadata's version only show whether two copies tell the same. In one copy alone they may be of a history that was
    /// given up: a metalogger that was away during a restore has both.
    pub fn new(version: u64, base: &Path, extension: Option<&Path>) -> Result<Self> {
        let from = if extension.is_some() { version.saturating_sub(WINDOW).max(1) } else { version };
        let mut logs = Vec::new();
        for (side, dir) in std::iter::once((Side::Base, base)).chain(extension.map(|dir| (Side::Extension, dir))) {
            logs.extend(changelogs_of(dir, from)?.into_iter().map(|log| (side, log)));
        }
        Ok(Self { logs, version, from })
    }

    pub fn bytes(&self) -> u64 {
        self.logs.iter().map(|(_, log)| disk::size(log)).sum()
    }

    /// Writes the changes, or those before `until`. `same`: both copies are known to be of one file system.
    pub fn merge(self, until: Option<u64>, same: bool, out: &Path) -> Result<Merged> {
        let unread = |error: io::Error| format!("the changelogs cannot be read: {error}");
        let two = self.logs.iter().any(|(side, _)| *side == Side::Extension);
        let sorted = Sorted::of(self.logs, self.from).map_err(unread)?;
        let mut merge = Merge {
            version: self.version,
            same,
            unlocks: if two { Unlocks::of(&sorted).map_err(unread)? } else { Unlocks::default() },
            cut: None,
            both: 0,
            adding: false,
            merged: Merged { expected: self.version, ..Merged::default() },
        };
        let mut file = BufWriter::new(File::create(out).of(out, "cannot be written")?);
        let mut changes = sorted.changes();
        let mut take = || Ok::<_, String>(changes.take().map_err(unread)?.filter(|change| until.is_none_or(|until| change.id < until)));
        let mut next = take()?;
        while let Some(change) = next {
            let mut held = Held { change, by_both: false };
            next = take()?;
            while let Some(other) = next.take_if(|other| other.id == held.change.id) {
                merge.compare(&mut held, other)?;
                next = take()?;
            }
            if merge.settle(&held)? {
                file.write_all(&held.change.text).and_then(|()| file.write_all(b"\n")).of(out, "cannot be written")?;
            }
        }
        file.flush().of(out, "cannot be written")?;
        Ok(merge.merged)
    }
}

/// Of each copy, the first of the changes that nothing follows, and that a start appends to end writes: UNLOCK and ROLLBACK.
#[derive(Default)]
struct Unlocks {
    base: Option<u64>,
    extension: Option<u64>,
}

impl Unlocks {
    fn of(sorted: &Sorted) -> io::Result<Self> {
        let (mut found, mut changes) = (Self::default(), sorted.changes());
        while let Some(change) = changes.take()? {
            let first = if change.side == Side::Base { &mut found.base } else { &mut found.extension };
            let unlocks = Line::read(&change.text).is_some_and(|line| matches!(line.operation, "UNLOCK" | "ROLLBACK"));
            *first = first.or(Some(change.id)).filter(|_| unlocks);
        }
        Ok(found)
    }
}

/// The line that counts for a number so far.
struct Held {
    change: Change,
    by_both: bool,
}

struct Merge {
    version: u64,
    same: bool,
    unlocks: Unlocks,
    /// The copy whose UNLOCK changes give way: all that it has from here on.
    cut: Option<Side>,
    /// The last change that both have.
    both: u64,
    /// The change before was the extension's alone.
    adding: bool,
    merged: Merged,
}

impl Merge {
    /// Another line of the same number.
    fn compare(&mut self, held: &mut Held, other: Change) -> Result<()> {
        let (id, one_side) = (other.id, other.side == held.change.side);
        if same_change(&held.change.text, &other.text) {
            // What a metalogger has downloaded since a start that corrected it comes last.
            if one_side {
                held.change = other;
            } else {
                held.by_both = true;
            }
            return Ok(());
        }
        if one_side || held.by_both {
            return Err(format!("two different changes have the number {id} in the same copy: its files mix two histories"));
        }
        let ends = |unlocks: Option<u64>| unlocks.is_some_and(|first| id >= first);
        if ends(self.unlocks.base) && self.cut != Some(Side::Extension) {
            self.cut = Some(Side::Base);
            held.change = other;
        } else if ends(self.unlocks.extension) && self.cut != Some(Side::Base) {
            self.cut = Some(Side::Extension);
        } else {
            return Err(format!("change {id} is different in the metalogger's copy: it followed another master, so its copy is not used"));
        }
        self.merged.dropped += 1;
        Ok(())
    }

    /// Whether it is the next change of the result.
    fn settle(&mut self, held: &Held) -> Result<bool> {
        let Change { id, time, side, .. } = held.change;
        let (alone, merged) = ((!held.by_both).then_some(side), &mut self.merged);
        if alone.is_some() && alone == self.cut {
            merged.dropped += 1;
            return Ok(false);
        }
        if held.by_both {
            self.both = id;
        }
        if id < self.version {
            return Ok(false);
        }
        let sure = match alone {
            Some(Side::Extension) => self.adding || self.both + 1 == id || (id == self.version && self.same),
            Some(Side::Base) => !self.adding,
            None => true,
        };
        if !sure {
            return Err(format!(
                "change {id} is in only one of the two copies, and the changes around it cannot be compared: the copies are not merged"
            ));
        }
        self.adding = alone == Some(Side::Extension);
        merged.beyond = id;
        if id > merged.expected {
            merged.gap.get_or_insert(Range { from: merged.expected, to: id - 1 });
            return Ok(false);
        }
        merged.expected = id + 1;
        merged.changes += 1;
        merged.added += u64::from(self.adding);
        merged.first_time.get_or_insert(time);
        merged.last_time = Some(time);
        Ok(true)
    }
}

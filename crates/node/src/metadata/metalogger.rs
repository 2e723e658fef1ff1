//! Changes that are not on the volume, from the metalogger beside it: it got each one over the network, also those that found the volume full. Its
//! lines are taken only where they fit what is there: all that both have, for 500 changes before and after, must be the same, and the neighbours
//! of what is missing must be among them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use moosefs::metadata::{Kind, Line, Lines, Range};

use super::base::Base;
use super::changes::{self, Changes, Gap, last_change, logs, reaches};
use super::edit::{Edit, replace};
use super::{Aside, Place, mended};
use crate::alert::Severity;
use crate::{files, log};

const WINDOW: u64 = 500;
/// Gaps in one volume.
const MOST_GAPS: usize = 20;
/// Younger changes of the metalogger were sent just now: mfsmaster believed that it had written them. Older ones somebody may have taken back on
/// purpose.
const JUST_NOW: Duration = Duration::from_secs(120);

type Changed = BTreeMap<u64, Vec<u8>>;

/// The changes after the metadata, with what is missing between them filled in.
pub fn without_gaps(place: &Place, aside: &Aside, base: &Base) -> Result<Changes, String> {
    for _ in 0..=MOST_GAPS {
        match changes::read(&place.data, base.version) {
            Ok(changes) => return Ok(changes),
            Err(gap) => fill(place, aside, base, &gap)?,
        }
    }
    Err(format!("more than {MOST_GAPS} gaps in the changelogs of {}", place.data.display()))
}

fn fill(place: &Place, aside: &Aside, base: &Base, gap: &Gap) -> Result<(), String> {
    let Range { from, to } = gap.missing;
    let name = format!("changelog.{}.mfs", gap.before);
    let why = format!("changes {from} to {to} are missing before {name}: look for them on a metalogger (mfsctl restore-meta)");
    let missing = patiently(place, base, from, Some(to)).map_err(|not| format!("{why}; the metalogger here cannot fill the gap: {not}"))?;
    let log_path = place.data.join(&name);
    let written = filled(&log_path, &missing, to).and_then(|edit| replace(aside, &log_path, &[edit], &format!("{name}.without-{from}")));
    written.map_err(|e| {
        format!("{why}; the metalogger here has them, but {} cannot be written: {e}: free or add space", log_path.display())
    })?;
    let from_where = place.metalogger.display();
    let what =
        format!("changes {from} to {to} were missing and were copied from {from_where}; the old {name} is in {}", aside.dir().display());
    mended(Severity::Notice, "hole-filled", &what);
    Ok(())
}

/// These lines before the first change after them. What stands between is a damaged line, and goes.
fn filled(log: &Path, missing: &[Vec<u8>], to: u64) -> std::io::Result<Edit> {
    let mut lines = Lines::new(File::open(log)?, u64::MAX);
    let (mut at, mut kept) = (0, 0);
    while let Some(taken) = lines.take()? {
        let begin = at;
        at += taken.bytes;
        match Line::read(&lines.line).filter(|_| taken.ended) {
            Some(line) if line.id == to + 1 => return Ok(Edit { at: kept, length: begin - kept, text: missing.concat() }),
            Some(line) if line.id <= to => kept = at,
            _ => {}
        }
    }
    Err(std::io::Error::other("it has changed meanwhile"))
}

/// Where the last changes could not be written, nothing on the volume shows that they are missing. Looked for only after a crash, and only when a
/// line was incomplete, the volume was full, or the metalogger has later ones.
pub fn to_the_end(place: &Place, base: &Base, changes: Changes, torn: bool) -> Result<Changes, String> {
    if !(torn || place.was_full || is_ahead(place, changes.next)) {
        return Ok(changes);
    }
    let newest = logs(&place.data).into_iter().next().map(|log| log.path);
    match &newest {
        // Somebody deleted all. Just after a restore there are none either, nor earlier metadata, and what a metalogger has was given up.
        None if !place.data.join("metadata.mfs.back.1").exists() => return Ok(changes),
        Some(path) if last_change(path).is_none_or(|(last, _)| last + 1 != changes.next) => return Ok(changes),
        _ => {}
    }
    let later = match patiently(place, base, changes.next, None) {
        Ok(later) if later.is_empty() => return Ok(changes),
        Ok(later) => later,
        Err(why) => {
            log(&format!("metadata: later changes are not copied from the metalogger here: {why}"));
            return Ok(changes);
        }
    };
    let path = newest.unwrap_or_else(|| place.data.join("changelog.0.mfs"));
    append(&path, &place.data.join(&base.name), &later.concat()).map_err(|e| {
        // The next try must look for them too, also when they are not young any more.
        let _ = fs::OpenOptions::new().append(true).create(true).open(&place.full_note);
        let (count, from) = (later.len(), changes.next);
        format!(
            "{count} changes from {from} on are in the metalogger here, but cannot be written to {}: {e}: free or add space",
            path.display()
        )
    })?;
    let from = changes.next;
    let changes = changes::read(&place.data, base.version).map_err(|gap| format!("changes {} are still missing", gap.missing))?;
    let (to, whose) = (changes.next - 1, place.metalogger.display());
    mended(Severity::Notice, "hole-filled", &format!("changes {from} to {to} were missing on the volume and were copied from {whose}"));
    Ok(changes)
}

/// Whole or not at all; a new file gets the owner of the metadata.
pub fn append(path: &Path, like: &Path, text: &[u8]) -> std::io::Result<()> {
    let mut file = fs::OpenOptions::new().append(true).create(true).open(path)?;
    let size = file.seek(SeekFrom::End(0))?;
    let done = file.write_all(text).and_then(|()| file.sync_all()).and_then(|()| files::own_like(path, like));
    if done.is_err() {
        let _ = file.set_len(size);
    }
    done
}

fn is_ahead(place: &Place, next: u64) -> bool {
    let newest = ["changelog_ml.0.mfs", "changelog_ml.1.mfs"].map(|name| place.metalogger.join(name));
    let Some(path) = newest.into_iter().find(|path| fs::metadata(path).is_ok_and(|meta| meta.len() > 0)) else { return false };
    let written = fs::metadata(&path).and_then(|meta| meta.modified()).ok();
    // The clock may have been set back since.
    written.is_some_and(|at| SystemTime::now() <= at + JUST_NOW) && reaches(&path, next)
}

/// A metalogger writes once a second what it heard: the last of it may be on its way.
fn patiently(place: &Place, base: &Base, from: u64, to: Option<u64>) -> Result<Vec<Vec<u8>>, String> {
    take(place, base, from, to).or_else(|(why, may_come)| {
        if !may_come {
            return Err(why);
        }
        std::thread::sleep(Duration::from_millis(1500));
        take(place, base, from, to).map_err(|(why, _)| why)
    })
}

/// The missing lines; `to` is `None` for what follows the last change on the volume: as many as follow each other. Else why not, and whether they
/// may come yet.
fn take(place: &Place, base: &Base, from: u64, to: Option<u64>) -> Result<Vec<Vec<u8>>, (String, bool)> {
    let whose = place.metalogger.display();
    if !place.metalogger.is_dir() {
        return Err((format!("there is no directory {whose}"), false));
    }
    let window = Range { from: from.saturating_sub(WINDOW).max(1), to: to.map_or(u64::MAX, |to| to + WINDOW) };
    let is_theirs = |kind: Kind| matches!(kind, Kind::LoggerChangelog(_) | Kind::LoggerChangelogBack(_));
    let theirs =
        collect(&place.metalogger, is_theirs, window).map_err(|()| (format!("lines of {whose} with the same number differ"), false))?;
    let ours = collect(&place.data, |kind| matches!(kind, Kind::Changelog(_)), window);
    let ours = ours.map_err(|()| ("lines on the volume with the same number differ".to_owned(), false))?;
    let differs = ours.iter().find(|(id, line)| theirs.get(id).is_some_and(|their| !super::correct::same_change(line, their)));
    if let Some((id, _)) = differs {
        return Err((format!("change {id} in {whose} is different: it followed another master"), false));
    }
    let mut missing = Vec::new();
    for id in from..=to.unwrap_or(u64::MAX - 1) {
        match theirs.get(&id) {
            Some(line) => missing.push(line.clone()),
            None if to.is_none() => break,
            None => return Err((format!("{whose} has no change {id}"), true)),
        }
    }
    let same = |id: u64| theirs.contains_key(&id) && ours.contains_key(&id);
    // Nothing before them is left on the volume but the metadata itself.
    if !(same(from - 1) || from == base.version && same_file_system(place, base)) {
        return Err((format!("it is not certain that {whose} belongs to the same file system"), false));
    }
    if to.is_some_and(|to| !same(to + 1)) {
        return Err((format!("{whose} does not have what follows them"), true));
    }
    Ok(missing)
}

/// The whole lines with these numbers, once each. Of a change that was corrected the last counts: what a metalogger has downloaded since.
fn collect(dir: &Path, ours: impl Fn(Kind) -> bool, window: Range) -> Result<Changed, ()> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> =
        entries.filter(|entry| entry.file_name().to_str().is_some_and(|name| ours(Kind::of(name)))).map(|e| e.path()).collect();
    paths.sort();
    let mut found = Changed::new();
    for path in paths.iter().filter(|path| reaches(path, window.from)) {
        let Ok(file) = File::open(path) else { continue };
        let mut lines = Lines::new(file, u64::MAX);
        while let Ok(Some(id)) = lines.change().map(|line| line.map(|line| line.id)) {
            if !(window.from..=window.to).contains(&id) {
                continue;
            }
            let text = [&lines.line[..], b"\n"].concat();
            if found.get(&id).is_some_and(|other| !super::correct::same_change(other, &text)) {
                return Err(());
            }
            found.insert(id, text);
        }
    }
    Ok(found)
}

fn same_file_system(place: &Place, base: &Base) -> bool {
    let id = |path: PathBuf| moosefs::metadata::Metadata::read(File::open(path).ok()?).ok()?.id();
    let ours = id(place.data.join(&base.name));
    ours.is_some() && ours == id(place.metalogger.join("metadata_ml.mfs.back"))
}

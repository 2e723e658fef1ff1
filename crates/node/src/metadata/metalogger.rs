//! Changes that are not on the volume, from the metalogger beside it: it got each one over the network, also those that found the volume full. Its
//! lines are taken only where they fit what is there: all that both have, for 500 changes before and after, must be the same, and the neighbours
//! of what is missing must be among them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use moosefs::metadata::{Kind, Lines, Range};

use super::Place;
use super::base::Base;
use super::changes::reaches;

const WINDOW: u64 = 500;
/// Younger changes of the metalogger were sent just now: mfsmaster believed that it had written them. Older ones somebody may have taken back on
/// purpose.
const JUST_NOW: Duration = Duration::from_secs(120);

type Changed = BTreeMap<u64, Vec<u8>>;

/// Whether the metalogger has just received change `next` or a later one.
pub fn is_ahead(place: &Place, next: u64) -> bool {
    let newest = ["changelog_ml.0.mfs", "changelog_ml.1.mfs"].map(|name| place.metalogger.join(name));
    let Some(path) = newest.into_iter().find(|path| fs::metadata(path).is_ok_and(|meta| meta.len() > 0)) else { return false };
    let written = fs::metadata(&path).and_then(|meta| meta.modified()).ok();
    // The clock may have been set back since.
    written.is_some_and(|at| SystemTime::now() <= at + JUST_NOW) && reaches(&path, next)
}

/// Returns the metalogger's lines of the changes `from` to `to`, or with `None` all that follow each other from `from` on.
pub fn fetch_changes(place: &Place, base: &Base, from: u64, to: Option<u64>) -> Result<Vec<Vec<u8>>, String> {
    retry_after_flush(|| take(place, base, from, to))
}

/// Returns the metalogger's lines from change `from` on, if `is_enough` accepts them.
pub fn fetch_end(place: &Place, base: &Base, from: u64, is_enough: impl Fn(&[Vec<u8>]) -> bool) -> Result<Vec<Vec<u8>>, String> {
    retry_after_flush(|| {
        let lines = take(place, base, from, None)?;
        if is_enough(&lines) {
            return Ok(lines);
        }
        Err((format!("{} has no change {}", place.metalogger.display(), from + lines.len() as u64), true))
    })
}

/// A metalogger writes its changelog once a second, so lines that are missing may still arrive.
fn retry_after_flush(fetch: impl Fn() -> Result<Vec<Vec<u8>>, (String, bool)>) -> Result<Vec<Vec<u8>>, String> {
    fetch().or_else(|(why, may_come)| {
        if !may_come {
            return Err(why);
        }
        std::thread::sleep(Duration::from_millis(1500));
        fetch().map_err(|(why, _)| why)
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

//! A restore's own notes in HOME, the directory of all restores on a node. mfsctl reads them without this program (`mfs-metadata/state.sh`).

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::Result;
use super::disk::{self, Failed};
use crate::files::first_line;

const REHEARSAL: &str = "rehearsal-";
const UNDER_WAY: &str = "under-way";
const DAY: Duration = Duration::from_secs(86_400);

/// Removes what rehearsals left whose mfsctl was killed or lost its connection: copies of the whole metadata.
fn old_rehearsals(home: &Path) {
    for dir in disk::names(home).iter().flatten().filter(|name| name.starts_with(REHEARSAL)).map(|name| home.join(name)) {
        let age = fs::symlink_metadata(&dir).and_then(|about| about.modified()).ok().and_then(|time| time.elapsed().ok());
        if age.is_some_and(|age| age > DAY) {
            let _ = disk::remove(&dir);
        }
    }
}

/// The restore under way on this node; what an earlier one that did not end noted stays in its directory.
pub fn begin(home: &Path, run: &str, plan: &str) -> Result<()> {
    old_rehearsals(home);
    let (work, under_way) = (home.join(run), home.join(UNDER_WAY));
    disk::make_passable(&work)?;
    disk::put(&work.join("plan"), plan)?;
    // An earlier run of it may have been undone. And a metalogger that was started since has changes again that will be given up.
    disk::remove(&work.join("ended"))?;
    disk::remove(&work.join("afresh"))?;
    if let Some(last) = first_line(&under_way).filter(|last| last != run) {
        // An earlier restore may have ended without this node: that stays known until the metalogger's copy starts over.
        if !home.join(&last).join("afresh").exists() {
            let missed = home.join("missed");
            disk::put(&missed, &(disk::text(&missed) + &last))?;
        }
        // Undone, this one leaves the earlier one as it was, with its age.
        let earlier = work.join("earlier");
        disk::copy(&under_way, &earlier).of(&earlier, "cannot be written")?;
        disk::flush(&earlier)?;
    }
    disk::flush(&work)?;
    disk::put(&under_way, run)
}

/// `how` is `ended` or `undone`.
pub fn finish(home: &Path, run: &str, how: &str) -> Result<()> {
    let (work, under_way) = (home.join(run), home.join(UNDER_WAY));
    if work.is_dir() {
        disk::put(&work.join("ended"), &format!("{} {how}", disk::now()))?;
    }
    if first_line(&under_way).is_some_and(|last| last == run) {
        disk::remove(&under_way)?;
    }
    let earlier = work.join("earlier");
    if how == "undone" && earlier.exists() && !under_way.exists() {
        fs::rename(&earlier, &under_way).of(&under_way, "cannot be written")?;
    }
    // What was only worked with; the copies of what was there stay.
    let worked_with = |name: &&String| name.ends_with(".new") || ["scratch", "scratch.cfg", "scratch.exports"].contains(&name.as_str());
    for name in disk::names(&work).iter().flatten().filter(worked_with) {
        let _ = disk::remove(&work.join(name));
    }
    disk::flush(home)
}

/// A rehearsal leaves nothing behind.
pub fn forget(home: &Path, run: &str) -> Result<()> {
    old_rehearsals(home);
    if !run.starts_with(REHEARSAL) || !run.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err(format!("{run} is not a rehearsal"));
    }
    disk::remove(&home.join(run))
}

//! A metalogger after a restore: its copy starts over, and what it had is kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::Result;
use super::copy::{bytes_of, files_of};
use super::disk::{self, Failed, beside};
use super::keep::{How, Kept, keep};
use super::rebuild::Head;
use super::system::Programs;

const METADATA: &str = "metadata_ml.mfs.back";

/// Its copy starts over, once. It would write the changes of the restored metadata behind those that were given up, into the same file and under
/// the same numbers, and nobody could tell the two histories apart again.
///
/// What it had is in `work`, checked, before it goes. Where that was passed over it stays beside the new copy; without room only the newest.
pub fn afresh(programs: &Programs, work: &Path, unit: &str, dir: &Path) -> Result<()> {
    let mark = work.join("afresh");
    if mark.exists() {
        return Ok(());
    }
    programs.systemctl("stop", unit).map_err(|said| format!("{said}\n{unit} does not stop"))?;
    let aside = (keep(work, dir, "metalogger", How::Spare)? == Kept::PassedOver).then(|| aside(work, dir)).transpose()?;
    // Beside it there must be room for as much again.
    let narrow = aside.is_some() && disk::roomy(dir, bytes_of(dir)?).is_err();
    let is_own = |name: &String| ["metadata_ml.", "changelog_ml.", "changelog_ml_back."].iter().any(|begin| name.starts_with(begin));
    for name in files_of(dir)?.into_iter().filter(is_own) {
        let file = dir.join(&name);
        // The next downloads would remove older metadata, too.
        match aside.as_ref().filter(|_| !(narrow && name.starts_with("metadata_ml.mfs.back."))) {
            Some(aside) => fs::rename(&file, aside.join(&name)).of(&file, "cannot be removed")?,
            None => disk::remove(&file)?,
        }
    }
    // The mark may be on another disk, and must not outlast this.
    aside.iter().map(PathBuf::as_path).chain(dir.is_dir().then_some(dir)).try_for_each(disk::flush)?;
    disk::remove(&disk::parent(work).join("missed"))?;
    disk::put(&mark, &disk::now().to_string())
}

fn aside(work: &Path, dir: &Path) -> Result<PathBuf> {
    let mut aside = dir.join(".mfsctl-restore").join(work.file_name().unwrap_or_default());
    // What was kept there before stays. A run that was cut off had moved the metadata first, and goes on there.
    while aside.join(METADATA).exists() && dir.join(METADATA).exists() {
        aside = beside(&aside, "+");
    }
    disk::make(&aside).map(|()| aside)
}

/// Starts it and waits until it has downloaded what is served: it does so when it starts, so a start before the master answered is made good by
/// one restart half way. Gigabytes take many minutes, and a restart begins them again: only seconds in which nothing arrives count.
pub fn follow(programs: &Programs, work: &Path, unit: &str, dir: &Path, seconds: u64) -> Result<()> {
    afresh(programs, work, unit, dir)?;
    let (following, metadata) = (work.join("following"), dir.join(METADATA));
    let modified = |file: &Path| fs::metadata(file).and_then(|about| about.modified());
    let began = fs::write(&following, "").and_then(|()| modified(&following)).of(&following, "cannot be written")?;
    programs.systemctl("restart", unit).map_err(|said| format!("{said}\n{unit} does not start"))?;
    let (mut silent, mut got) = (0, 0);
    while !(modified(&metadata).is_ok_and(|time| time > began) && Head::of(&metadata).is_ok_and(|head| head.id.is_some())) {
        let had = std::mem::replace(&mut got, disk::size(&dir.join("metadata_ml.tmp")));
        silent = if got > had { 1 } else { silent + 1 };
        if silent >= seconds {
            let status = programs.ask("systemctl", &["status", "--no-pager", "--full", "--lines=15", unit]).unwrap_or_else(|said| said);
            return Err(format!("{status}\n{} was not downloaded: nothing arrived for {seconds} s", metadata.display()));
        }
        if silent == seconds / 2 {
            let _ = programs.systemctl("restart", unit);
        }
        thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

//! The metadata that was built, in its place: the old directory or the new one, never a mixture, and what was there stays.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::Result;
use super::disk::{self, Failed, beside, parent};
use super::rebuild::Built;
use super::system::{Programs, master_runs};
use crate::settings::{NOTES, RESERVE};

const METADATA: &str = "metadata.mfs";

/// Whether the result of this restore was put there.
fn installed(work: &Path, data: &Path) -> bool {
    disk::size(&work.join("installed")) > 0 || Built::of(work).is_some_and(|built| built.is(&data.join(METADATA)))
}

/// Whether all there is as it was before an install that failed.
pub fn untouched(work: &Path, data: &Path, archive: &Path) -> Result<()> {
    if installed(work, data) {
        return Err(format!("{} has the restored metadata", data.display()));
    }
    let old = disk::names(archive)?.into_iter().find(|name| name.starts_with("before"));
    old.map_or(Ok(()), |old| Err(format!("{} was moved to {}", data.display(), archive.join(old).display())))
}

/// A new directory with the result in it takes the place of `data`, whose old one moves into `archive` on the same volume. Between the two
/// renames there is no such directory at all, and no master starts without one. `owner` is `USER:GROUP`.
pub fn install(programs: &Programs, work: &Path, data: &Path, archive: &Path, owner: &str) -> Result<String> {
    let built = Built::of(work).ok_or_else(|| format!("{} has no metadata to install", work.display()))?;
    let mark = work.join("installed");
    let note = || flush_volume(data).and_then(|()| disk::put(&mark, &format!("{} {}", disk::now(), archive.display())));
    if installed(work, data) {
        if disk::size(&mark) == 0 {
            note()?;
        }
        return Ok("installed=before\n".to_owned());
    }
    if master_runs()? {
        return Err("mfsmaster runs here: nothing was changed".to_owned());
    }
    if !built.is(&built.metadata) {
        return Err(format!("{} is damaged: nothing was changed", parent(&built.metadata).display()));
    }
    let new = beside(data, ".mfsctl-new");
    // Of a run that was cut off: it may take the room that is needed.
    disk::remove(&new)?;
    make_room(&built, data)?;
    let made = disk::make(archive).and_then(|()| fill(programs, &built, data, &new, owner));
    if let Err(why) = made.and_then(|()| move_away(data, archive)) {
        let _ = disk::remove(&new);
        return Err(format!("{why}: nothing was changed"));
    }
    flush_volume(data)?;
    let renamed = fs::rename(&new, data).of(&new, &format!("cannot be renamed to {}", data.display()));
    renamed.map_err(|why| format!("{why}: run the same command again"))?;
    note()?;
    Ok("installed=now\n".to_owned())
}

/// What belongs to the directory beside metadata and changelogs: statistics, marks.
fn other_files(data: &Path) -> Result<Vec<String>> {
    let is_other = |name: &String| !name.starts_with("metadata") && !name.starts_with("changelog") && !name.ends_with(".tmp");
    Ok(disk::plain_files(data)?.into_iter().filter(is_other).collect())
}

fn make_room(built: &Built, data: &Path) -> Result<()> {
    let volume = parent(data);
    // mfsmaster writes a second file before it removes the first.
    let needed = 2 * disk::size(&built.metadata) + other_files(data)?.iter().map(|name| disk::size(&data.join(name))).sum::<u64>();
    // The takeover makes a new reserve once there is ample room.
    let reserve = volume.join(NOTES).join(RESERVE);
    let held = disk::size(&reserve);
    if held > 0 && disk::roomy(volume, needed).is_err() && disk::would_be_roomy(volume, needed, held).is_ok() {
        disk::remove(&reserve)?;
        // XFS may show freed space a moment later.
        thread::sleep(Duration::from_secs(1));
    }
    disk::room(volume, needed)
}

fn fill(programs: &Programs, built: &Built, data: &Path, new: &Path, owner: &str) -> Result<()> {
    disk::make(new)?;
    let metadata = new.join(METADATA);
    fs::copy(&built.metadata, &metadata).of(&metadata, "cannot be written")?;
    if !built.is(&metadata) {
        return Err(format!("{} was not written correctly", metadata.display()));
    }
    for name in other_files(data)? {
        // mfsmaster starts without any of them.
        if disk::copy(&data.join(&name), &new.join(&name)).is_err() {
            disk::remove(&new.join(name))?;
        }
    }
    let set = |path: &Path, mode| fs::set_permissions(path, mode).of(path, "cannot be written");
    disk::names(new)?.iter().try_for_each(|name| set(&new.join(name), Permissions::from_mode(0o640)))?;
    programs.give(new, owner)?;
    set(new, fs::metadata(data).map_or(Permissions::from_mode(0o750), |old| old.permissions()))?;
    disk::flush_all(new)?;
    flush_volume(data)
}

fn move_away(data: &Path, archive: &Path) -> Result<()> {
    // Copying took its time; one that a takeover started would go on writing into what is moved away.
    if master_runs()? {
        return Err("mfsmaster was started meanwhile".to_owned());
    }
    if !data.is_dir() {
        return Ok(());
    }
    let mut old = archive.join("before");
    while old.exists() {
        old = beside(&old, "+");
    }
    fs::rename(data, &old).of(data, &format!("cannot be moved to {}", old.display()))
}

fn flush_volume(data: &Path) -> Result<()> {
    let volume = parent(data);
    File::open(volume).and_then(|dir| rustix::fs::syncfs(dir).map_err(io::Error::from)).of(volume, "cannot be written to the disk")
}

//! What is taken and given back on the metadata volume. All of it may wait for the disk.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rustix::fs::{FallocateFlags, fallocate};

use super::after_full;
use super::room::{MIB, Room, Sizes, measured, metadata_mib};
use crate::alert::{Severity, alert};
use crate::metadata::sets;
use crate::settings::{RESERVE, Settings, UNREADABLE};
use crate::{files, log};

/// Room for the changelog, the reserve when there is ample room, and what a full volume left behind.
pub fn keep(settings: &Settings, room: Room, trims: bool) {
    let sizes = Sizes::of(room, settings);
    if files::first_line(&settings.run.join("space")).is_some_and(|line| !line.starts_with("ok ")) {
        drop_sets(settings);
    }
    keep_room_ahead(settings, room, sizes);
    keep_reserve(settings, room, sizes);
    if trims {
        trim_old_logs(&settings.data_path);
    }
    after_full::look(settings, room, sizes);
    note_tight(settings);
}

/// All but the newest.
fn drop_sets(settings: &Settings) {
    let mut sets = sets(&settings.notes());
    sets.pop();
    sets.iter().for_each(|set| drop(fs::remove_dir_all(set)));
}

/// Removes the oldest set whose mfsmaster has stored its metadata since. Hard links at first, two days later each holds as much as all metadata and
/// changelogs together.
fn drop_outlived(settings: &Settings) -> bool {
    if files::may_exist(&settings.notes().join(UNREADABLE)) {
        return false;
    }
    let changed = |path: &Path| fs::metadata(path).and_then(|meta| meta.modified()).ok();
    let stored = changed(&settings.data_path.join("metadata.mfs.back"));
    let outlived = sets(&settings.notes()).into_iter().find(|set| stored > changed(set) && fs::remove_dir_all(set).is_ok());
    if let Some(set) = &outlived {
        log(&format!(
            "space: the metadata kept in {} from before a start is removed: mfsmaster needs the room to store its metadata",
            set.display()
        ));
    }
    outlived.is_some()
}

/// At full hours mfsmaster stores its whole metadata beside the old ones, and ends where they find no room: `tight` tells how much that is.
fn note_tight(settings: &Settings) {
    let (storing, note) = (settings.data_path.join("metadata.mfs.back.tmp"), settings.run.join("tight"));
    // While it writes them, part of the room is taken already.
    let begun = storing.exists();
    let Some(room) = measured(Path::new(&settings.mount_point)) else { return };
    let needed = metadata_mib(&settings.data_path);
    if begun || storing.exists() {
        return;
    }
    let noted = note.exists();
    if room.free >= if noted { needed * 5 / 4 } else { needed } {
        let _ = files::remove(&note);
    // Freed space may show a moment later: the next look judges whether that was enough.
    } else if !drop_outlived(settings) {
        if !noted {
            let point = &settings.mount_point;
            let words = format!(
                "{} MiB free on {point}: mfsmaster needs {needed} MiB to store its metadata at the next full hour, and ends without them",
                room.free
            );
            log(&format!("space: {words}"));
            alert(Severity::Critical, "volume-low", &format!("{words}: free or add space before (mfsctl grow)"));
        }
        let _ = files::put(&note, &needed.to_string());
    }
}

fn keep_reserve(settings: &Settings, room: Room, sizes: Sizes) {
    let file = settings.notes().join(RESERVE);
    if let Ok(meta) = fs::metadata(&file) {
        // Another size was set, or the volume has grown.
        let has = meta.len() / MIB;
        if has == sizes.reserve || room.free + has < sizes.reserve * 4 {
            return;
        }
        let _ = fs::remove_file(&file);
    }
    if sizes.reserve == 0 || room.free < sizes.reserve * 3 {
        return;
    }
    let new = file.with_extension("new");
    let made = file.parent().map_or(Ok(()), files::make_private).and_then(|()| {
        fallocate(File::create(&new)?, FallocateFlags::empty(), 0, sizes.reserve * MIB)?;
        fs::rename(&new, &file)
    });
    match made {
        Ok(()) => log(&format!("space: {} MiB in reserve at {}", sizes.reserve, file.display())),
        Err(why) => {
            let _ = fs::remove_file(&new);
            log(&format!("space: no reserve: {why}"));
        }
    }
}

/// Bytes taken behind the end of a file.
fn behind(file: &File) -> Option<(u64, u64)> {
    let meta = file.metadata().ok()?;
    Some(((meta.blocks() * 512).saturating_sub(meta.len()), meta.len()))
}

/// Blocks behind the end of the changelog being written: what mfsmaster appends needs no free space then. Opened it may be renamed at any moment;
/// it is never made.
fn keep_room_ahead(settings: &Settings, room: Room, sizes: Sizes) {
    let Ok(log) = OpenOptions::new().write(true).open(settings.data_path.join("changelog.0.mfs")) else { return };
    if let Some((ahead, size @ 1..)) = behind(&log)
        && ahead < sizes.ahead * MIB / 2
        && room.free >= sizes.ahead
    {
        let _ = fallocate(&log, FallocateFlags::KEEP_SIZE, 0, size + sizes.ahead * MIB);
    }
}

/// Changelogs that are no longer written give their room back. After two minutes without a change mfsmaster has closed one.
fn trim_old_logs(data: &Path) {
    for entry in fs::read_dir(data).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let old = name.to_str().and_then(|name| name.strip_prefix("changelog.")).is_some_and(|rest| !rest.starts_with("0."));
        let Some(log) = old.then(|| OpenOptions::new().write(true).open(entry.path()).ok()).flatten() else { continue };
        let closed = log
            .metadata()
            .and_then(|meta| meta.modified())
            .is_ok_and(|changed| SystemTime::now().duration_since(changed).is_ok_and(|ago| ago > Duration::from_secs(120)));
        if let Some((MIB.., size)) = behind(&log)
            && closed
        {
            let _ = log.set_len(size);
        }
    }
}

//! Room on the metadata volume. mfsmaster answers its clients although the line of a change found no room, and never writes it later. Against that
//! stand room taken ahead for the changelog being written, and a reserve that is given up when nothing else is left.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustix::fs::{FallocateFlags, fallocate};

use crate::alert::{Severity, alert};
use crate::look::{Look, Task};
use crate::machine::{Machine, mounted};
use crate::metadata::sets;
use crate::settings::Settings;
use crate::{after_full, files, log};

const MIB: u64 = 1 << 20;

/// MiB free and in all.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub free: u64,
    size: u64,
}

fn measured(point: &Path) -> Option<Room> {
    let volume = rustix::fs::statvfs(point).ok()?;
    Some(Room { free: volume.f_bavail * volume.f_frsize / MIB, size: volume.f_blocks * volume.f_frsize / MIB })
}

/// MiB: the reserve, the room ahead of the changelog, and what counts as nothing left.
#[derive(Clone, Copy)]
pub struct Sizes {
    reserve: u64,
    ahead: u64,
    pub last: u64,
}

impl Sizes {
    fn of(room: Room, settings: &Settings) -> Self {
        let reserve = settings.reserve.unwrap_or_else(|| (room.size / 20).clamp(8, 4096));
        Self { reserve, ahead: (room.size / 128).clamp(2, 64), last: (reserve / 8).clamp(2, 256) }
    }
}

#[cfg(test)]
impl Room {
    pub fn of(free: u64) -> Self {
        Self { free, size: 1000 }
    }
}

#[cfg(test)]
impl Sizes {
    pub fn tiny() -> Self {
        Self { reserve: 8, ahead: 2, last: 2 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Ok,
    Low,
    Full,
}

impl State {
    fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Low => "low",
            Self::Full => "full",
        }
    }
}

/// Not reported again for every file that comes and goes: there is room again with a quarter more.
fn judge(room: Room, sizes: Sizes, kept: bool, tight: bool, was: &str) -> State {
    let ample = room.free >= sizes.reserve * 5 / 4;
    if room.free < sizes.last {
        State::Full
    } else if !kept && room.free < sizes.reserve * 3 {
        if was == "full" && !ample { State::Full } else { State::Low }
    } else if room.free < sizes.reserve || tight || (was == "low" && !ample) {
        State::Low
    } else {
        State::Ok
    }
}

/// What the takeover keeps on the volume.
fn home(settings: &Settings) -> PathBuf {
    Path::new(&settings.mount_point).join(".mfs-ha")
}

#[derive(Default)]
pub struct Space {
    /// XFS's own counters at the last look: extents, and bytes written.
    counters: (String, u64),
    look_at: u64,
    keep_at: u64,
    trim_at: u64,
    forgets_until: Option<u64>,
    looks: Task,
    keeps: Task,
}

impl Space {
    /// Each second, without a process. What may wait for the disk is done aside.
    pub fn look(&mut self, at: &Look) {
        if !at.seen.primary() || at.busy || !at.seen.mounted {
            // What was under way aside may write them a moment later.
            if at.now < *self.forgets_until.get_or_insert(at.now + 60) {
                at.files.forget("space");
                at.files.forget("tight");
            }
            self.look_at = 0;
            return;
        }
        self.forgets_until = None;
        if self.moved(at.settings) || at.settings.run.join("was-full").exists() {
            self.look_at = 0;
        }
        if at.now < self.look_at {
            return;
        }
        let keeps = at.now >= self.keep_at;
        self.look_at = if keeps { at.now + 60 } else { self.keep_at };
        let trims = keeps && at.now >= self.trim_at;
        if keeps {
            self.keep_at = at.now + 5;
        }
        if trims {
            self.trim_at = at.now + 600;
        }
        let (settings, task) = (Arc::clone(at.settings), self.keeps.clone());
        self.looks.run(move || {
            if let Some(room) = watch(&settings, measured)
                && keeps
            {
                task.run(move || keep(&settings, room, trims, measured));
            }
        });
    }

    /// Whether anything was allocated, freed or written since the last time. Kernels before 4.4 count all file systems together; where nothing can
    /// be read it may have been.
    fn moved(&mut self, settings: &Settings) -> bool {
        let name = Path::new(&settings.device).file_name().unwrap_or_default();
        let own = settings.sys.join("fs/xfs").join(name).join("stats/stats");
        let Ok(text) = fs::read_to_string(own).or_else(|_| fs::read_to_string(settings.proc.join("fs/xfs/stat"))) else { return true };
        let extents = text.lines().next().unwrap_or_default();
        let written = text.lines().find_map(|line| line.strip_prefix("xpc ")?.split(' ').nth(1)?.parse::<u64>().ok());
        let Some(written) = written else { return true };
        // What is written takes its space before it is allocated.
        if extents == self.counters.0 && written.saturating_sub(self.counters.1) < MIB / 2 {
            return false;
        }
        self.counters = (extents.to_owned(), written);
        true
    }
}

/// Where nothing else is left.
fn give_up_reserve(settings: &Settings, room: Room, sizes: Sizes) {
    if room.free < sizes.last {
        // One that is there has the time of the next look at what the changelog lacks.
        let _ = OpenOptions::new().append(true).create(true).open(settings.run.join("was-full"));
        if fs::remove_file(home(settings).join("reserve")).is_ok() {
            log("space: the reserve is released");
        }
    }
}

/// Before anything that must write: a start, or a stop that stores the metadata.
pub fn make_room(settings: &Settings) {
    let point = &settings.mount_point;
    if mounted(&Machine::new(&settings.proc).mounts(), point) == Some(&settings.device)
        && let Some(room) = measured(Path::new(point))
    {
        give_up_reserve(settings, room, Sizes::of(room, settings));
    }
}

/// Before a start of mfsmaster. Gives whether changes may be missing because the volume was full.
pub fn before_start(settings: &Settings) -> bool {
    make_room(settings);
    settings.run.join("was-full").exists() || !home(settings).join("reserve").exists()
}

type Measure = fn(&Path) -> Option<Room>;

/// What is free now, told where that is another state than before. The reserve goes at once when nothing else is left.
fn watch(settings: &Settings, measure: Measure) -> Option<Room> {
    let room = measure(Path::new(&settings.mount_point))?;
    let (sizes, reserve, note) = (Sizes::of(room, settings), home(settings).join("reserve"), settings.run.join("space"));
    let before = files::first_line(&note).unwrap_or_default();
    let was = before.split(' ').next().unwrap_or_default();
    let kept = reserve.exists();
    let tight = settings.run.join("tight").exists();
    let state = judge(room, sizes, kept, tight, was);
    let in_reserve = if kept { sizes.reserve } else { 0 };
    let now = format!("{} {} {} {in_reserve}", state.word(), room.free, room.size);
    if now != before {
        let _ = files::put(&note, &now);
    }
    give_up_reserve(settings, room, sizes);
    let words = format!("{} MiB of {} MiB free on {}, {in_reserve} MiB in reserve", room.free, room.size, settings.mount_point);
    match (was, state) {
        ("ok" | "low" | "", State::Full) => {
            log(&format!("space: the volume is full: {words}"));
            let advice = "the reserve is released so that mfsmaster can continue its changelog: free or add space now (mfsctl grow)";
            alert(Severity::Critical, "volume-full", &format!("the metadata volume is full: {words}; {advice}"));
        }
        // Where only the next metadata finds no room, that was told.
        ("ok" | "", State::Low) if room.free < sizes.reserve || !tight => {
            log(&format!("space: nearly full: {words}"));
            alert(Severity::Warning, "volume-low", &format!("the metadata volume is nearly full: {words}"));
        }
        ("full", State::Low | State::Ok) | ("low", State::Ok) => {
            log(&format!("space: there is room again: {words}"));
            alert(Severity::Notice, "volume-ok", &format!("the metadata volume has room again: {words}"));
        }
        _ => {}
    }
    Some(room)
}

/// Room for the changelog, the reserve when there is ample room, and what a full volume left behind.
fn keep(settings: &Settings, room: Room, trims: bool, measure: Measure) {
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
    note_tight(settings, measure);
}

/// All but the newest.
fn drop_sets(settings: &Settings) {
    let mut sets = sets(&home(settings));
    sets.pop();
    sets.iter().for_each(|set| drop(fs::remove_dir_all(set)));
}

/// Removes the oldest set whose mfsmaster has stored its metadata since. Hard links at first, two days later each holds as much as all metadata and
/// changelogs together.
fn drop_outlived(settings: &Settings) -> bool {
    if home(settings).join("unreadable").exists() {
        return false;
    }
    let changed = |path: &Path| fs::metadata(path).and_then(|meta| meta.modified()).ok();
    let stored = changed(&settings.data_path.join("metadata.mfs.back"));
    let outlived = sets(&home(settings)).into_iter().find(|set| stored > changed(set) && fs::remove_dir_all(set).is_ok());
    if let Some(set) = &outlived {
        log(&format!(
            "space: the metadata kept in {} from before a start is removed: mfsmaster needs the room to store its metadata",
            set.display()
        ));
    }
    outlived.is_some()
}

/// At full hours mfsmaster stores its whole metadata beside the old ones, and ends where they find no room: `tight` tells how much that is.
fn note_tight(settings: &Settings, measure: Measure) {
    let (storing, note) = (settings.data_path.join("metadata.mfs.back.tmp"), settings.run.join("tight"));
    // While it writes them, part of the room is taken already.
    let begun = storing.exists();
    let Some(room) = measure(Path::new(&settings.mount_point)) else { return };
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

/// What the largest file of metadata takes.
pub fn metadata_mib(data: &Path) -> u64 {
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    let metadata = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("metadata.mfs"));
    metadata.filter_map(|entry| entry.metadata().ok()).map(|meta| meta.len() / MIB + 1).max().unwrap_or(0)
}

fn keep_reserve(settings: &Settings, room: Room, sizes: Sizes) {
    let file = home(settings).join("reserve");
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

#[cfg(test)]
mod tests {
    use super::*;

    struct Volume(tempfile::TempDir, Settings);

    /// Its volume seems to have 1000 MiB, and as many free as the file beside it says.
    fn volume(free: u64) -> Volume {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("NODE=m1 PEER=m2 VIP=10.0.0.9 RUN={0}/run MOUNT_POINT={0}/data DATA_PATH={0}/data/mfs", dir.path().display());
        ["run", "data/mfs"].iter().for_each(|sub| fs::create_dir_all(dir.path().join(sub)).unwrap());
        let volume = Volume(dir, Settings::parse(&text).unwrap());
        volume.room(free);
        volume
    }

    fn seeming(point: &Path) -> Option<Room> {
        Some(Room { free: files::first_line(&point.with_file_name("free"))?.parse().ok()?, size: 1000 })
    }

    impl Volume {
        fn room(&self, free: u64) {
            files::put(&self.0.path().join("free"), &free.to_string()).unwrap();
        }
        fn look(&self) -> String {
            let room = watch(&self.1, seeming).unwrap();
            keep(&self.1, room, true, seeming);
            files::first_line(&self.1.run.join("space")).unwrap()
        }
        fn path(&self, sub: &str) -> PathBuf {
            self.0.path().join(sub)
        }
    }

    #[test]
    fn the_reserve_is_made_given_up_and_made_again_only_with_ample_room() {
        let volume = volume(800);
        volume.look();
        let reserve = volume.path("data/.mfs-ha/reserve");
        assert_eq!(fs::metadata(&reserve).unwrap().blocks() * 512 / MIB, 50);
        for (free, state, kept) in [
            (800, "ok 800 1000 50", true),
            (49, "low 49 1000 50", true),
            (5, "full 5 1000 50", false),
            (55, "full 55 1000 0", false),
            (60, "full 60 1000 0", false),
            (120, "low 120 1000 0", false),
            (149, "low 149 1000 0", false),
            (150, "ok 150 1000 0", true),
        ] {
            volume.room(free);
            assert_eq!((volume.look().as_str(), reserve.exists()), (state, kept));
        }
    }

    #[test]
    fn too_little_room_for_the_next_metadata_is_noted_and_older_sets_go_first() {
        let volume = volume(800);
        volume.look();
        File::create(volume.path("data/mfs/metadata.mfs.back")).unwrap().set_len(300 * MIB).unwrap();
        let set = volume.path("data/.mfs-ha/20260101T000000");
        fs::create_dir(&set).unwrap();
        File::open(&set).unwrap().set_modified(SystemTime::now() - Duration::from_secs(600)).unwrap();
        volume.room(290);
        fs::write(volume.path("data/mfs/metadata.mfs.back.tmp"), "").unwrap();
        volume.look();
        assert!(set.exists() && volume.look() == "ok 290 1000 50", "half written they have taken their room");
        fs::remove_file(volume.path("data/mfs/metadata.mfs.back.tmp")).unwrap();
        volume.look();
        assert!(!set.exists() && !volume.path("run/tight").exists());
        volume.look();
        assert_eq!((volume.look().as_str(), files::first_line(&volume.path("run/tight")).unwrap().as_str()), ("low 290 1000 50", "301"));
        volume.room(400);
        volume.look();
        assert_eq!(volume.look(), "ok 400 1000 50");
    }

    #[test]
    fn the_changelog_being_written_gets_room_ahead_and_old_ones_give_it_back() {
        let volume = volume(800);
        let (log, old) = (volume.path("data/mfs/changelog.0.mfs"), volume.path("data/mfs/changelog.1.mfs"));
        fs::write(&log, "1: 1|A()\n").unwrap();
        volume.look();
        let taken = |path: &Path| fs::metadata(path).unwrap().blocks() * 512;
        assert!(taken(&log) >= 7 * MIB && fs::read_to_string(&log).unwrap() == "1: 1|A()\n");
        fs::rename(&log, &old).unwrap();
        volume.look();
        assert!(!log.exists(), "it makes none");
        File::options().write(true).open(&old).unwrap().set_modified(SystemTime::now() - Duration::from_secs(600)).unwrap();
        volume.look();
        assert_eq!(fs::read_to_string(&old).unwrap(), "1: 1|A()\n");
    }
}

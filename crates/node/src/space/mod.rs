//! Room on the metadata volume. mfsmaster answers its clients although the line of a change found no room, and never writes it later. Against that
//! stand room taken ahead for the changelog being written, and a reserve that is given up when nothing else is left.

pub mod after_full;
mod keep;
mod room;

use std::fs::{self, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;

use self::keep::keep;
pub use self::room::metadata_mib;
use self::room::{MIB, Room, Sizes, measured};
use crate::alert::{Severity, alert};
use crate::look::{Look, Task};
use crate::machine::{Machine, mounted};
use crate::settings::{RESERVE, Settings};
use crate::{files, log};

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
            if let Some(room) = watch(&settings)
                && keeps
            {
                task.run(move || keep(&settings, room, trims));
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
        note_was_full(settings);
        release_reserve(settings);
    }
}

fn note_was_full(settings: &Settings) {
    // One that is there has the time of the next look at what the changelog lacks.
    let _ = OpenOptions::new().append(true).create(true).open(settings.run.join("was-full"));
}

fn release_reserve(settings: &Settings) {
    if fs::remove_file(settings.notes().join(RESERVE)).is_ok() {
        log("space: the reserve is released");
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

/// Releases the reserve after mfsmaster has failed to save its metadata, if they do not fit into the free space. A volume on which no file can
/// be created counts as full too: XFS may have free blocks and still find no place for an inode.
pub fn make_room_for_save(settings: &Settings) {
    make_room(settings);
    let probe = settings.notes().join("space-probe");
    if fs::File::create(&probe).is_err_and(|error| error.kind() == io::ErrorKind::StorageFull) {
        note_was_full(settings);
        release_reserve(settings);
    }
    let _ = files::remove(&probe);
    if measured(Path::new(&settings.mount_point)).is_some_and(|room| room.free <= metadata_mib(&settings.data_path)) {
        release_reserve(settings);
    }
}

/// Shows the volume as full in `status` while a demotion waits for space.
pub fn report_full(settings: &Settings) {
    if let Some(room) = measured(Path::new(&settings.mount_point)) {
        let _ = files::put(&settings.run.join("space"), &format!("{} {} {} 0", State::Full.word(), room.free, room.size));
    }
}

/// Before a start of mfsmaster. Gives whether changes may be missing because the volume was full.
pub fn before_start(settings: &Settings) -> bool {
    make_room(settings);
    settings.run.join("was-full").exists() || !settings.notes().join(RESERVE).exists()
}

/// What is free now, told where that is another state than before. The reserve goes at once when nothing else is left.
fn watch(settings: &Settings) -> Option<Room> {
    let room = measured(Path::new(&settings.mount_point))?;
    let (sizes, reserve, note) = (Sizes::of(room, settings), settings.notes().join(RESERVE), settings.run.join("space"));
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

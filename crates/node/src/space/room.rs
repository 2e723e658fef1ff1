//! How much room the volume has, and how much of it is set aside.

use std::fs;
use std::path::Path;

use crate::settings::Settings;

pub const MIB: u64 = 1 << 20;

/// MiB free and in all.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub free: u64,
    pub size: u64,
}

pub fn measured(point: &Path) -> Option<Room> {
    let volume = rustix::fs::statvfs(point).ok()?;
    Some(Room { free: volume.f_bavail * volume.f_frsize / MIB, size: volume.f_blocks * volume.f_frsize / MIB })
}

/// MiB: the reserve, the room ahead of the changelog, and what counts as nothing left.
#[derive(Clone, Copy)]
pub struct Sizes {
    pub reserve: u64,
    pub ahead: u64,
    pub last: u64,
}

impl Sizes {
    pub fn of(room: Room, settings: &Settings) -> Self {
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

/// What the largest file of metadata takes.
pub fn metadata_mib(data: &Path) -> u64 {
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    let metadata = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("metadata.mfs"));
    metadata.filter_map(|entry| entry.metadata().ok()).map(|meta| meta.len() / MIB + 1).max().unwrap_or(0)
}

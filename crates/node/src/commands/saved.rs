//! Copies of this side's metadata and changelogs. Each is a directory named after its generation and content: the same again is the same directory.
//! Both commands print `saved=DIRECTORY`, and `file=SHA256 BYTES NAME` for each file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use moosefs::metadata::checksum;

use super::report::Report;
use super::side::{SPARE, generation, kib, names};
use super::signs::Signs;
use super::{Refusal, refuse};
use crate::settings::Settings;
use crate::start::release;
use crate::{copies, files, view};

pub(super) fn home(settings: &Settings) -> PathBuf {
    settings.var.join("split-brain")
}

pub(super) fn current_generation(settings: &Settings) -> Option<String> {
    Some(generation(settings)?.split(':').next()?.to_owned())
}

/// The directory under `parent` for the copy with this generation and checksum.
pub(super) fn copy_directory(settings: &Settings, parent: &Path, generation: &str, checksum: &str) -> PathBuf {
    let content: String = checksum.chars().take(12).collect();
    parent.join(format!("{}-{generation}-{content}", settings.resource))
}

/// Makes this the copy that [`newest_copy`] finds first.
pub(super) fn mark_newest(copy: &Path) {
    let _ = File::open(copy).and_then(|dir| dir.set_modified(SystemTime::now()));
}

/// KiB free on the file system that holds `dir`, or will hold it once it is created.
pub(super) fn free_kib(dir: &Path) -> u64 {
    dir.ancestors().find(|dir| dir.is_dir()).map_or(0, |dir| release::free(dir) >> 10)
}

pub(super) fn save(settings: &Settings) -> Result<String, Refusal> {
    save_files(settings).map(|(_, report)| report).or_else(|why| refuse(format!("save-side: {why}")))
}

/// Saves a verified copy of the metadata and changelogs, and returns its directory and its report.
pub(super) fn save_files(settings: &Settings) -> Result<(PathBuf, String), String> {
    let generation = current_generation(settings).ok_or("the generation of this side cannot be read")?;
    let new = home(settings).join("new");
    // It gets its name only when the view has ended well: what was written to meanwhile is no copy.
    let saved = view::with(settings, |data, _| copy(settings, data, &new)).and_then(|sums| {
        let saved = copy_directory(settings, &home(settings), &generation, &checksum(sums.as_bytes()));
        let named = if saved.is_dir() { Ok(()) } else { fs::rename(&new, &saved).and_then(|()| File::open(home(settings))?.sync_all()) };
        named.map_err(|error| format!("{} cannot be written to the disk: {error}", saved.display()))?;
        let told = checked(&saved).ok_or_else(|| format!("the copy {} is damaged: move it away", saved.display()))?;
        mark_newest(&saved);
        Ok((saved, told))
    });
    let _ = fs::remove_dir_all(&new);
    saved
}

/// Makes `new` a copy that is on the disk and only for root, and gives its sums.
fn copy(settings: &Settings, data: &Path, new: &Path) -> Result<String, String> {
    if Signs::read(settings).listens {
        return Err("mfsmaster runs here, its files change: demote this node first".to_owned());
    }
    let (home, all) = (home(settings), names(data)?);
    let keep = home.display();
    let _ = fs::remove_dir_all(new);
    files::make_private(&home).map_err(|_| format!("{keep} cannot be written"))?;
    let wanted: Vec<String> =
        ["metadata", "changelog"].iter().flat_map(|kind| all.iter().filter(move |name| name.starts_with(kind))).cloned().collect();
    let (need, free) = (wanted.iter().map(|name| kib(&data.join(name))).sum::<u64>() + SPARE, free_kib(&home));
    if free < need {
        return Err(format!("{keep} has {} MiB free, {} MiB are needed", free >> 10, need >> 10));
    }
    if wanted.is_empty() {
        return Err(format!("there is no metadata in {} on this side", settings.data_path.display()));
    }
    copies::make(data, &wanted, new)
}

/// What is printed of a copy, if each of its files has its sum.
pub(super) fn checked(dir: &Path) -> Option<String> {
    let mut report = Report::default();
    report.say("saved", dir.display());
    for (sum, name) in copies::whole(dir)? {
        report.say("file", format!("{sum} {} {name}", fs::metadata(dir.join(&name)).ok()?.len()));
    }
    Some(report.0)
}

pub(super) fn find(settings: &Settings) -> Result<String, Refusal> {
    newest_copy(settings, &home(settings)).or_else(|why| refuse(format!("saved-side: {why}")))
}

/// The report of the newest verified copy under `parent` that has this side's current generation.
pub(super) fn newest_copy(settings: &Settings, parent: &Path) -> Result<String, String> {
    let generation = current_generation(settings);
    let prefix = format!("{}-{}-", settings.resource, generation.as_deref().unwrap_or("none"));
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let ours = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
    let mut copies: Vec<_> = ours.filter_map(|entry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()))).collect();
    copies.sort();
    let generation = generation.as_deref().unwrap_or("(unknown)");
    let newest = copies.iter().rev().find_map(|(_, dir)| checked(dir));
    newest.ok_or_else(|| format!("there is no complete copy of this side's generation {generation}"))
}

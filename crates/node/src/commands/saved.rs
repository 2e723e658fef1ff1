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

fn home(settings: &Settings) -> PathBuf {
    settings.var.join("split-brain")
}

fn current_generation(settings: &Settings) -> Option<String> {
    Some(generation(settings)?.split(':').next()?.to_owned())
}

pub(super) fn save(settings: &Settings) -> Result<String, Refusal> {
    let Some(generation) = current_generation(settings) else { return refuse("save-side: the generation of this side cannot be read") };
    let new = home(settings).join("new");
    // It gets its name only when the view has ended well: what was written to meanwhile is no copy.
    let saved = view::with(settings, |data, _| copy(settings, data, &new)).and_then(|sums| {
        let content: String = checksum(sums.as_bytes()).chars().take(12).collect();
        let saved = home(settings).join(format!("{}-{generation}-{content}", settings.resource));
        let named = if saved.is_dir() { Ok(()) } else { fs::rename(&new, &saved).and_then(|()| File::open(home(settings))?.sync_all()) };
        named.map_err(|error| format!("{} cannot be written to the disk: {error}", saved.display()))?;
        let told = checked(&saved).ok_or_else(|| format!("the copy {} is damaged: move it away", saved.display()))?;
        // The one that was saved last is found.
        let _ = File::open(&saved).and_then(|dir| dir.set_modified(SystemTime::now()));
        Ok(told)
    });
    let _ = fs::remove_dir_all(&new);
    saved.or_else(|why| refuse(format!("save-side: {why}")))
}

/// Makes `new` a copy that is on the disk and only for root, and gives its sums.
fn copy(settings: &Settings, data: &Path, new: &Path) -> Result<String, String> {
    if Signs::read(settings).listens {
        return Err("mfsmaster runs here, its files change: demote this node first".to_owned());
    }
    let (home, all) = (home(settings), names(data));
    let keep = home.display();
    let _ = fs::remove_dir_all(new);
    files::make_private(&home).map_err(|_| format!("{keep} cannot be written"))?;
    let wanted: Vec<String> =
        ["metadata", "changelog"].iter().flat_map(|kind| all.iter().filter(move |name| name.starts_with(kind))).cloned().collect();
    let (need, free) = (wanted.iter().map(|name| kib(&data.join(name))).sum::<u64>() + SPARE, release::free(&home) >> 10);
    if free < need {
        return Err(format!("{keep} has {} MiB free, {} MiB are needed", free >> 10, need >> 10));
    }
    if wanted.is_empty() {
        return Err(format!("there is no metadata in {} on this side", settings.data_path.display()));
    }
    copies::make(data, &wanted, new)
}

/// What is printed of a copy, if each of its files has its sum.
fn checked(dir: &Path) -> Option<String> {
    let mut report = Report::default();
    report.say("saved", dir.display());
    for (sum, name) in copies::whole(dir)? {
        report.say("file", format!("{sum} {} {name}", fs::metadata(dir.join(&name)).ok()?.len()));
    }
    Some(report.0)
}

/// The whole copy of this side's present generation, the newest if there are several.
pub(super) fn find(settings: &Settings) -> Result<String, Refusal> {
    let generation = current_generation(settings);
    let prefix = format!("{}-{}-", settings.resource, generation.as_deref().unwrap_or("none"));
    let entries = fs::read_dir(home(settings)).into_iter().flatten().flatten();
    let ours = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
    let mut copies: Vec<_> = ours.filter_map(|entry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()))).collect();
    copies.sort();
    let generation = generation.as_deref().unwrap_or("(unknown)");
    let newest = copies.iter().rev().find_map(|(_, dir)| checked(dir));
    newest.map_or_else(|| refuse(format!("saved-side: there is no complete copy of this side's generation {generation}")), Ok)
}

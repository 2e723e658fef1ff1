//! Copies of this side's metadata and changelogs. Each is a directory named after its generation and content: the same again is the same directory.
//! Both commands print `saved=DIRECTORY`, and `file=SHA256 BYTES NAME` for each file.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use moosefs::metadata::{checksum, checksum_of};

use super::report::Report;
use super::side::{SPARE, generation, kib, names};
use super::signs::Signs;
use super::{Refusal, refuse};
use crate::settings::Settings;
use crate::start::release;
use crate::{files, signals, view};

const SUMS: &str = "SHA256SUMS";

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
    files::make_private(&home).and_then(|()| files::make_private(new)).map_err(|_| format!("{keep} cannot be written"))?;
    let wanted: Vec<&String> =
        ["metadata", "changelog"].iter().flat_map(|kind| all.iter().filter(move |name| name.starts_with(kind))).collect();
    let (need, free) = (wanted.iter().map(|name| kib(&data.join(name))).sum::<u64>() + SPARE, release::free(&home) >> 10);
    if free < need {
        return Err(format!("{keep} has {} MiB free, {} MiB are needed", free >> 10, need >> 10));
    }
    if wanted.is_empty() {
        return Err(format!("there is no metadata in {} on this side", settings.data_path.display()));
    }
    let mut sums = String::new();
    for name in wanted {
        let sum = sum(&data.join(name)).map_err(|_| "its files cannot be read")?;
        copy_file(&data.join(name), &new.join(name)).map_err(|_| format!("{name} cannot be copied to {keep}"))?;
        sums += &format!("{sum}  {name}\n");
    }
    let noted = private_file(&new.join(SUMS)).and_then(|mut file| {
        file.write_all(sums.as_bytes())?;
        file.sync_all()?;
        File::open(new)?.sync_all()
    });
    noted.map_err(|_| format!("{} cannot be written to the disk", new.join(SUMS).display()))?;
    Ok(sums)
}

fn private_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let mut copy = private_file(to)?;
    io::copy(&mut BufReader::with_capacity(1 << 20, Interruptible(File::open(from)?)), &mut copy)?;
    copy.set_modified(fs::metadata(from)?.modified()?)?;
    copy.sync_all()
}

fn sum(file: &Path) -> io::Result<String> {
    checksum_of(Interruptible(File::open(file)?), &mut || {})
}

/// Gigabytes take minutes, and while a view is open signals wait.
struct Interruptible(File);

impl Read for Interruptible {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if signals::interrupted() { Err(io::Error::other("interrupted")) } else { self.0.read(buffer) }
    }
}

/// What is printed of a copy, if each of its files has its sum.
fn checked(dir: &Path) -> Option<String> {
    let sums = fs::read_to_string(dir.join(SUMS)).ok().filter(|sums| !sums.is_empty())?;
    let mut report = Report::default();
    report.say("saved", dir.display());
    for line in sums.lines() {
        let (noted, name) = line.split_once("  ")?;
        let file = dir.join(name);
        sum(&file).ok().filter(|sum| sum == noted)?;
        report.say("file", format!("{noted} {} {name}", fs::metadata(&file).ok()?.len()));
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

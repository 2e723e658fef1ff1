//! Changelogs in a scratch directory, made so that mfsmaster reads them. Each change keeps its number.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use moosefs::metadata::{Kind, Line, Lines, Metadata};

use super::Result;
use super::disk::{self, Failed, beside};
use crate::files;
use crate::metadata::changes::last_change;
use crate::metadata::correct::{self, NOTHING};
use crate::metadata::edit::{self, Edit};

/// So many that are left out are no exception.
const MOST: usize = 100;

/// A change in a changelog.
pub struct Found {
    pub id: u64,
    operation: String,
    /// Its line, without the newline.
    pub text: Vec<u8>,
}

fn logs(dir: &Path) -> Result<impl Iterator<Item = PathBuf>> {
    Ok(disk::plain_files(dir)?.into_iter().filter(|name| Kind::of(name).is_changelog()).map(move |name| dir.join(name)))
}

pub fn find(dir: &Path, id: u64) -> Option<Found> {
    // After `past_zero` the last line is not the newest.
    logs(dir).ok()?.find_map(|log| {
        let mut lines = Lines::new(File::open(log).ok()?, u64::MAX);
        while let Some(line) = lines.change().ok()? {
            if line.id == id {
                let operation = line.operation.to_owned();
                return Some(Found { id, operation, text: lines.line });
            }
        }
        None
    })
}

/// What is known of changes that the mfsmaster that says `told` of its version writes, and cannot read.
pub fn correct(dir: &Path, told: &str) -> Result<()> {
    logs(dir)?.try_for_each(|log| {
        let edits = correct::known_edits(&log, told).of(&log, "cannot be read")?;
        if edits.is_empty() { Ok(()) } else { rewrite(&log, edits.into_iter().map(Ok)) }
    })
}

/// mfsmaster dies of a division by zero when 2497 divides the metadata's version and more than one change follows it: its progress is divided by
/// the distance from the first change (merger.c, `merger_loop`). It reckons none when the first change is also the last, and takes the number in
/// a changelog's last line for that, but reads only as far as the numbers rise. So the first change is written there once more.
pub fn past_zero(dir: &Path) -> Result<()> {
    let mut bases = disk::plain_files(dir)?.into_iter().filter(|name| name.starts_with("metadata"));
    let version = bases.find_map(|name| Metadata::read(File::open(dir.join(name)).ok()?).ok()?.version());
    let Some(first) = version.filter(|version| version.is_multiple_of(2497)).and_then(|version| find(dir, version)) else { return Ok(()) };
    // mfsmaster passes over one that ends before it; with this line it would not.
    logs(dir)?.filter(|log| last_change(log).is_some_and(|(last, _)| last >= first.id)).try_for_each(|log| append(&log, &first.text))
}

/// Whether mfsmaster can do without the change that it refused. Then nothing stands in its place, and `noted` has it.
pub fn leave_out(dir: &Path, refused: &Found, noted: &Path) -> Result<bool> {
    // Where one names another version of its chunk, more may: each try reads all of the metadata.
    let all = refused.operation == "CHUNKDEL";
    if !(all || correct::is_dispensable(&refused.operation)) || disk::text(noted).lines().count() >= MOST {
        return Ok(false);
    }
    append(noted, &refused.text)?;
    let goes = |line: &Line| if all { line.operation == refused.operation } else { line.id == refused.id };
    for log in logs(dir)? {
        let (mut lines, mut end) = (Lines::new(File::open(&log).of(&log, "cannot be read")?, u64::MAX), 0);
        let mut next = || {
            while let Some(taken) = lines.take()? {
                let at = end;
                end += taken.bytes;
                if let Some(Line { id, time, .. }) = Line::read(&lines.line).filter(|line| taken.ended && goes(line)) {
                    return Ok(Some(Edit { at, length: taken.bytes, text: format!("{id}: {time}|{NOTHING}\n").into_bytes() }));
                }
            }
            Ok(None)
        };
        rewrite(&log, std::iter::from_fn(|| next().transpose()))?;
    }
    Ok(true)
}

fn append(file: &Path, line: &[u8]) -> Result<()> {
    let opened = File::options().append(true).create(true).open(file);
    opened.and_then(|mut file| file.write_all(&[line, b"\n"].concat())).of(file, "cannot be written")
}

fn rewrite(log: &Path, edits: impl Iterator<Item = io::Result<Edit>>) -> Result<()> {
    let new = beside(disk::parent(log), ".corrected");
    let done = edit::write(log, edits, &new).and_then(|()| files::own_like(&new, log)).and_then(|()| fs::rename(&new, log));
    let _ = files::remove(&new);
    done.of(log, "cannot be written")
}

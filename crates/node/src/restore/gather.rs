//! What lies in a metadata directory, told in lines and without a change. mfsctl's `fact/metadata_dir.rs` reads them.
//!
//! ```text
//! dir|present or dir|absent, or nothing but unlisted|REASON
//! file|NAME|SIZE|MTIME
//! then of a metadata file:  head|HEX of the first 24 bytes|sealed or open
//! then of a changelog:      gap|FROM|TO; `HASH  -` and block|FROM|TO|LINES in pairs
//!                           log|whole|FIRST|TIME|LAST|TIME|LINES|DAMAGED|DISORDERED|GAPS|END|TAIL|META ID
//!                       or  log|ends|FIRST|LAST  (not needed after the newest metadata, so only its ends were read)
//! or                        unread|REASON
//! end
//! ```

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use moosefs::metadata::{Changelog, LINE_LIMIT, Lines, Metadata, Range, Stamp, Tail};

use super::copy::SUMS;
use super::disk::{self, UpToFault};
use super::system::Programs;
use super::{Result, say};
use crate::files;

/// Bytes of a changelog; an hour's is far below.
const SCAN_LIMIT: u64 = 8 << 30;
/// Bytes of a file that no disk holds.
const HOLES_LIMIT: u64 = 64 << 20;
const FILES_LIMIT: usize = 500;
/// So many changes before the newest metadata are read, to compare others with.
const MARGIN: u64 = 1000;
/// The account whose home may have emergency metadata.
const ACCOUNT: &str = "mfs";

pub fn directory(programs: &Programs, dir: &Path) -> Result<()> {
    programs.give_way();
    tell(dir)
}

/// Those of these directories that are copies, then metadata that a master stored elsewhere: each after `copy|PATH`, and `copies|end` at last.
pub fn kept(programs: &Programs, dirs: &[&str]) -> Result<()> {
    programs.give_way();
    for dir in dirs.iter().filter(|dir| disk::size(&Path::new(dir).join(SUMS)) > 0) {
        say(&format!("copy|{dir}\n"))?;
        // An earlier copy that cannot be listed is shown as unusable, and must not hide the others. Nothing deletes it.
        tell_files(Path::new(dir), &disk::plain_files(Path::new(dir)).unwrap_or_default())?;
    }
    for file in programs.emergency_files(ACCOUNT).into_iter().chain(programs.emergency_files_aside(ACCOUNT)) {
        say(&format!("copy|{}\ndir|present\n{}end\n", file.display(), of_file(&file, &mut 0)))?;
    }
    say("copies|end\n")
}

fn tell(dir: &Path) -> Result<()> {
    if fs::metadata(dir).map_or_else(|error| files::means_absent(&error), |about| !about.is_dir()) {
        return say("dir|absent\nend\n");
    }
    match disk::plain_files(dir) {
        Ok(names) => tell_files(dir, &names),
        Err(why) => say(&format!("unlisted|{why}\n")),
    }
}

fn tell_files(dir: &Path, names: &[String]) -> Result<()> {
    say("dir|present\n")?;
    let mut newest = 0;
    let of = |kind: &'static str| names.iter().filter(move |name| name.starts_with(kind));
    for name in of("metadata").chain(of("changelog")).take(FILES_LIMIT) {
        say(&of_file(&dir.join(name), &mut newest))?;
    }
    say("end\n")
}

/// `newest` is the highest version of the metadata so far.
fn of_file(file: &Path, newest: &mut u64) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let about = match fs::metadata(file) {
        Ok(about) => about,
        // A running master renames its files.
        Err(error) if files::means_absent(&error) => return String::new(),
        Err(_) => return format!("file|{name}|0|0\nunread|cannot be read\n"),
    };
    let content = if name.starts_with("metadata") {
        head(file).map(|(line, version)| {
            *newest = version.unwrap_or_default().max(*newest);
            line
        })
    } else if name.ends_with(".mfs") {
        changelog(file, &about, *newest)
    } else {
        Ok(String::new())
    };
    format!("file|{name}|{}|{}\n{}", about.len(), about.mtime(), content.unwrap_or_else(|_| "unread|cannot be read\n".to_owned()))
}

/// The line for a file of metadata, and its version where it is whole.
pub fn head(file: &Path) -> io::Result<(String, Option<u64>)> {
    let (mut file, mut begin) = (File::open(file)?, Vec::new());
    (&mut file).take(24).read_to_end(&mut begin)?;
    file.rewind()?;
    let read = Metadata::read(file)?;
    let hex: String = begin.iter().map(|byte| format!("{byte:02x}")).collect();
    Ok((format!("head|{hex}|{}\n", if read.sealed { "sealed" } else { "open" }), read.version()))
}

fn changelog(file: &Path, about: &fs::Metadata, newest: u64) -> io::Result<String> {
    let (size, held) = (about.len(), about.blocks().saturating_mul(512));
    if size > SCAN_LIMIT {
        return Ok(format!("unread|larger than {SCAN_LIMIT} bytes\n"));
    }
    // ZFS compresses changelogs, but never to a 64th.
    if size.saturating_sub(held) > HOLES_LIMIT && held.saturating_mul(64) < size {
        return Ok("unread|sparse: most of it is not on the disk\n".to_owned());
    }
    if newest > MARGIN
        && let Some(Range { from, to }) = ends(file, size)
        && to + MARGIN < newest
    {
        return Ok(format!("log|ends|{from}|{to}\n"));
    }
    let mut source = UpToFault::open(file);
    let mut log = Changelog::read(&mut source, size)?;
    // At the end of a line nothing else would show it.
    if source.failed() {
        log.tail = Tail::Nul;
    }
    Ok(whole(&log))
}

/// Its first and its last change. Twice the longest line holds a whole one, also where an incomplete one ends the file.
fn ends(file: &Path, size: u64) -> Option<Range> {
    let (mut file, reach) = (File::open(file).ok()?, 2 * (LINE_LIMIT as u64 + 2));
    let from = Lines::new(&mut file, reach.min(size)).change().ok()??.id;
    let begin = file.seek(SeekFrom::Start(size.saturating_sub(reach))).ok()?;
    let (mut lines, mut last) = (Lines::new(file, size - begin), None);
    // The end of a line may look like a whole one with a lower number.
    if begin > 0 {
        lines.take().ok()?;
    }
    while let Some(line) = lines.change().ok()? {
        last = Some(line.id);
    }
    last.map(|to| Range { from, to })
}

fn whole(log: &Changelog) -> String {
    let Changelog { first, last, lines, damaged, disordered, gaps, missing, whole, tail, meta_id, blocks } = log;
    let missing = missing.iter().map(|gap| format!("gap|{}|{}\n", gap.from, gap.to));
    let blocks = blocks.iter().map(|block| format!("{}  -\nblock|{}|{}|{}\n", block.sha256, block.range.from, block.range.to, block.lines));
    let [first, last] = [first, last].map(|stamp| stamp.map_or_else(|| "-|-".to_owned(), |Stamp { id, time }| format!("{id}|{time}")));
    let tail = match tail {
        Tail::Clean => "clean",
        Tail::Torn => "torn",
        Tail::Nul => "nul",
    };
    let id = meta_id.map_or_else(|| "-".to_owned(), |id| id.to_string());
    missing.chain(blocks).chain([format!("log|whole|{first}|{last}|{lines}|{damaged}|{disordered}|{gaps}|{whole}|{tail}|{id}\n")]).collect()
}

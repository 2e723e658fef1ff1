//! Copies what a metadata directory can be restored from, as it is at one moment, from a node to here.
//!
//! The files are pinned by a process on the node that holds them open: metadata.mfs.back is replaced and changelogs
//! are renamed at full hours, and a name would then lead to another file in mid-copy. That needs no space on
//! the metadata volume and leaves nothing there. What was copied is judged here, and copied again when it has a hole.

use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::archive::{self, BackupStore, Partial};
use crate::engine::program;
use crate::fact::metadata_dir;
use crate::metadata::{self, Candidate, Content, Directory, File, Kind, Tail};
use crate::remote::{Request, Transport, pieces, shell};

/// How often a copy with a hole, or one that is behind, is made again.
const ATTEMPTS: usize = 4;
/// Longest time to read the changelogs on the node.
const LOOK: Duration = Duration::from_secs(1800);
const PIN: &str = include_str!("../../../playbooks/files/mfs-metadata/pin.sh");

#[derive(Debug, Clone)]
pub struct Wanted {
    pub dir: String,
    /// The file system's id, when it is known.
    pub id: Option<u64>,
    /// Version the copy must reach, when it is known.
    pub at_least: Option<u64>,
}

#[derive(Debug, Clone)]
pub struct CopiedMetadata {
    /// How far it reaches.
    pub best: Candidate,
    /// What is less than it should be.
    pub degraded: Vec<String>,
    /// The size of the copied files.
    pub bytes: u64,
}

/// Connects again, which releases what was pinned before.
pub type Connect<'a> = dyn FnMut() -> Result<Box<dyn Transport>, String> + 'a;
/// Hears how many bytes of how many are here; its error ends the copy.
pub type Progress<'a> = dyn FnMut(u64, u64) -> Result<(), String> + 'a;

/// A file held open on the node.
#[derive(Debug, PartialEq, Eq)]
struct Pinned {
    path: String,
    size: u64,
    name: String,
}

/// Reads a directory on its node, which gets nothing but the program for that.
pub fn look(transport: &mut dyn Transport, dir: &str) -> Result<Directory, String> {
    program::provide(transport).map_err(|e| e.to_string())?;
    let question = metadata_dir::ask(dir);
    let output = transport.run(&Request::script(&question.script).within(LOOK)).map_err(|e| e.to_string())?;
    if !output.success() {
        return Err(format!("{dir} cannot be read: {}", output.error_text().trim()));
    }
    metadata_dir::parse(dir, &output.text()).map_err(|e| e.to_string())
}

/// Copies the metadata into an unfinished backup of `store`, and retries while the copy is degraded.
///
/// A usable copy is kept until one that is at least as good replaces it, so a failed retry never costs the backup.
pub fn bring(
    connect: &mut Connect,
    wanted: &Wanted,
    store: &BackupStore,
    room: u64,
    progress: &mut Progress,
) -> Result<(Partial, CopiedMetadata), String> {
    let mut usable: Option<(Partial, CopiedMetadata)> = None;
    // The defects of the latest attempt's copy, or why it made none.
    let mut latest: Result<Vec<String>, String> = Err("not tried".to_owned());
    for attempt in 0..ATTEMPTS {
        if attempt > 0 {
            // A second later the changelog is on the disk, and a rotation is over.
            thread::sleep(Duration::from_millis(1200));
        }
        let free_space = room.saturating_sub(usable.as_ref().map_or(0, |(_, copy)| copy.bytes));
        let attempted = store.begin().map_err(|e| e.to_string()).and_then(|partial| {
            let copied = once(connect()?.as_mut(), wanted, &partial, free_space, progress)?;
            Ok(copied.map(|copy| (partial, copy)))
        });
        let outcome = match attempted {
            Ok(Ok((partial, copy))) => {
                let defects = copy.degraded.clone();
                if defects.is_empty() || usable.as_ref().is_none_or(|(_, earlier)| copy.best.next >= earlier.best.next) {
                    usable = Some((partial, copy));
                }
                Ok(defects)
            }
            Ok(Err(reason)) => Err(reason),
            Err(fatal) => {
                latest = Err(fatal);
                break;
            }
        };
        // What is wrong in the same way again is no race.
        let settled = outcome.as_ref().is_ok_and(Vec::is_empty) || outcome == latest;
        latest = outcome;
        if settled {
            break;
        }
    }
    let Some((partial, mut copy)) = usable else { return Err(latest.err().unwrap_or_default()) };
    copy.degraded.extend(latest.err().map(|reason| format!("an attempt at a better copy failed: {reason}")));
    Ok((partial, copy))
}

/// One copy. The outer error cannot be fixed by another attempt.
fn once(
    transport: &mut dyn Transport,
    wanted: &Wanted,
    partial: &Partial,
    room: u64,
    progress: &mut Progress,
) -> Result<Result<CopiedMetadata, String>, String> {
    let there = look(transport, &wanted.dir)?;
    let Some((_, best)) = metadata::best(std::slice::from_ref(&there), wanted.id) else {
        return Ok(Err(nothing(&there, wanted)));
    };
    let pinned = needed(pin(transport, &wanted.dir)?, &best);
    let total = pinned.iter().map(|p| p.size).sum();
    if total > room {
        return Err(format!(
            "{total} bytes are to be copied, but only {room} are free here; delete old backups yourself: --keep does so after a new one"
        ));
    }
    let mut done = 0;
    let mut written = Vec::new();
    for file in &pinned {
        let mut copy = partial.create(&file.name).map_err(|e| e.to_string())?;
        let path = partial.path().join(&file.name);
        pieces::fetch(transport, &file.path, file.size, &mut |piece| {
            copy.write_all(piece).map_err(|e| format!("{}: {e}", path.display()))?;
            done += piece.len() as u64;
            progress(done, total)
        })
        .map_err(|e| e.to_string())?;
        written.push((copy, path));
    }
    // A share that is full may say so only to who wrote, and SMB lets nobody flush who only reads.
    for (copy, path) in written {
        copy.sync_all().map_err(|e| format!("{}: {e}", path.display()))?;
    }
    settle(wanted, partial.path()).map_err(|e| format!("{}: {e}", partial.path().display()))
}

fn nothing(there: &Directory, wanted: &Wanted) -> String {
    match there.best() {
        Some(other) => format!("{}: it holds metadata of another file system (id {:016x})", wanted.dir, other.id.unwrap_or(0)),
        None if there.present => format!("{}: it has no complete metadata", wanted.dir),
        None => format!("{}: there is no such directory", wanted.dir),
    }
}

fn pin(transport: &mut dyn Transport, dir: &str) -> Result<Vec<Pinned>, String> {
    let script = format!("set -- {}\n{PIN}", shell::quote(dir));
    let line = transport.hold(&Request::new(["bash", "-c", &script]).within(Duration::from_secs(60))).map_err(|e| e.to_string())?;
    parse(&line).ok_or_else(|| format!("the files of {dir} cannot be held open: {line}"))
}

fn parse(line: &str) -> Option<Vec<Pinned>> {
    let mut words = line.split(' ');
    let pid: u32 = words.next()?.parse().ok()?;
    let file = |word: &str| {
        let mut parts = word.splitn(3, ':');
        let (fd, size, name) = (parts.next()?.parse::<u32>().ok()?, parts.next()?.parse().ok()?, parts.next()?);
        let plain = archive::is_plain_name(name) && !name.starts_with('.');
        plain.then(|| Pinned { path: format!("/proc/{pid}/fd/{fd}"), size, name: name.to_owned() })
    };
    words.map(file).collect()
}

/// Of what is held open, the metadata to begin from and the changelogs it needs, and of these one more: at a full
/// hour each gets the next number.
fn needed(pinned: Vec<Pinned>, best: &Candidate) -> Vec<Pinned> {
    let number = |name: &str| match Kind::of(name) {
        Kind::Changelog(n) => Some((0, n)),
        Kind::LoggerChangelog(n) => Some((1, n)),
        Kind::LoggerChangelogBack(n) => Some((2, n)),
        _ => None,
    };
    let oldest = |family: u8| best.changelogs.iter().filter_map(|name| number(name)).filter(|(f, _)| *f == family).map(|(_, n)| n).max();
    let wanted = |name: &str| match number(name) {
        Some((family, n)) => n <= oldest(family).map_or(0, |n| n.saturating_add(1)),
        None => name == best.base || Kind::of(name) == Kind::Back(0),
    };
    pinned.into_iter().filter(|p| wanted(&p.name)).collect()
}

/// Judges a copy, cuts incomplete last lines off (mfsmaster would skip the whole file without a word), and drops what the best of
/// it does not need.
fn settle(wanted: &Wanted, copy: &Path) -> std::io::Result<Result<CopiedMetadata, String>> {
    let mut here = archive::read_directory(copy)?;
    for file in &mut here.files {
        if let Content::Changelog(log) = &mut file.content
            && log.tail != Tail::Clean
        {
            let torn = std::fs::OpenOptions::new().write(true).open(copy.join(&file.name))?;
            torn.set_len(log.whole)?;
            torn.sync_all()?;
            (file.size, log.tail) = (log.whole, Tail::Clean);
        }
    }
    let Some((_, best)) = metadata::best(std::slice::from_ref(&here), wanted.id) else { return Ok(Err(nothing(&here, wanted))) };
    let (kept, dropped): (Vec<File>, Vec<File>) =
        here.files.into_iter().partition(|f| f.name == best.base || best.changelogs.contains(&f.name));
    here.files = kept;
    for file in dropped {
        std::fs::remove_file(copy.join(&file.name))?;
    }
    let mut degraded = Vec::new();
    if let Some(missing) = best.missing {
        degraded.push(format!("changes {missing} are missing: a restore ends before them, at version {}", best.next));
    }
    for name in &best.doubtful {
        degraded.push(format!("{name} is damaged inside: a restore may refuse it"));
    }
    for (first, second, range) in archive::differing(&here, best.version)? {
        degraded.push(format!("{first} and {second} disagree about changes {range}: one of them followed another master"));
    }
    if let Some(version) = wanted.at_least.filter(|version| best.next < *version) {
        degraded.push(format!("it reaches version {}, {} behind the master's {version}", best.next, version - best.next));
    }
    Ok(Ok(CopiedMetadata { best, degraded, bytes: here.files.iter().map(|file| file.size).sum() }))
}

#[cfg(test)]
#[path = "bring_tests.rs"]
mod tests;

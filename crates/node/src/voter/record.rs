//! The vote of this witness: `HOLDER TOKEN` in a file. An answer that promises something is sent only after that is on the disk.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use super::{Answer, BUSY, FAILED, NONE, Question, Settings};
use crate::{files, log};

const LOCK_WAIT: Duration = Duration::from_secs(3);

pub(super) fn answer(settings: &Settings, question: &Question) -> Result<Answer, u8> {
    let Question { verb, resource, node, token } = *question;
    let dir = settings.path("VAR", "/var/lib/mfs-witness");
    if !dir.is_dir() {
        files::make_private(&dir).map_err(|_| FAILED)?;
    }
    // The record is replaced whole: only who changes it needs the lock.
    let _lock = if verb == "get" { None } else { Some(lock(&dir.join(format!("{resource}.lock")))?) };
    let file = dir.join(resource);
    let record = files::read_optional(&file);
    // A damaged file system leaves zeros.
    let line = record.iter().flatten().flat_map(|text| text.lines().next()).collect::<String>().replace('\0', "");
    let mut words = line.split_whitespace();
    let (holder, held) = (words.next(), words.next().unwrap_or(NONE));
    if holder.is_none() && !matches!(record, Ok(None)) {
        // It may have named either: only a person can tell. As long as both masters are in sync nobody needs it.
        let file = file.display();
        log(&format!("{file} is empty or cannot be read, so this witness gives no vote: delete it while the masters are in sync"));
        if verb != "seize" {
            return Err(FAILED);
        }
    }
    let holder = holder.unwrap_or(NONE);
    // What a slow network brings late takes nothing from a newer claim.
    let taken = (holder != node || !is_newer(held, token)).then_some((node, token));
    let (yes, new) = match verb {
        "get" => (takes_records(&dir, resource, token)?, None),
        "claim" if holder == NONE || holder == node => (true, taken),
        "seize" => (true, taken),
        "release" if (holder, held) == (node, token) => (true, Some((NONE, NONE))),
        "release" => (holder != node, None),
        // The vote of a master that is none any more. Who asks is in sync with the other one, so nobody needs it.
        "forget" if holder != NONE && !settings.lists("NODES", holder) => (true, Some((NONE, NONE))),
        _ => (false, None),
    };
    let (now, token) = new.unwrap_or((holder, held));
    if new.is_some() {
        files::put_durable(&file, &format!("{now} {token}")).map_err(|_| FAILED)?;
    }
    let note = ((now, token) != (holder, held)).then(|| format!("{verb} by {node}: votes of {resource}: holder was {holder}, now {now}"));
    Ok(Answer { yes, holder: now.to_owned(), token: token.to_owned(), note })
}

fn lock(path: &Path) -> Result<File, u8> {
    let file = File::create(path).map_err(|_| FAILED)?;
    files::locks(&file, LOCK_WAIT).then_some(file).ok_or(BUSY)
}

/// Where the disk takes no record a claim gets no answer, so a look gets none either.
fn takes_records(dir: &Path, resource: &str, token: &str) -> Result<bool, u8> {
    let trial = dir.join(format!("{resource}.try.{}", std::process::id()));
    let written = fs::write(&trial, token);
    let _ = fs::remove_file(&trial);
    if written.is_err() {
        log(&format!("no vote can be kept in {}: see whether the disk is full or read-only", dir.display()));
    }
    written.map(|()| true).map_err(|_| FAILED)
}

/// Each claim has a new token, BOOT.UPTIME.CHANCE. Only those of one boot have an order.
fn is_newer(one: &str, other: &str) -> bool {
    fn made(token: &str) -> Option<(&str, u64)> {
        let (boot, rest) = token.split_once('.')?;
        Some((boot, rest.split_once('.')?.0.parse().ok()?))
    }
    made(one).zip(made(other)).is_some_and(|(one, other)| one.0 == other.0 && one.1 > other.1)
}

//! Keeps client sessions, and with them file locks, through a long load on MooseFS 3.0. The entry
//! point is `protect_sessions`.
//!
//! mfsmaster removes a session without a connection when its disconnection time plus
//! `SESSION_SUSTAIN_TIME` has passed. A session that was connected when the last mfsmaster ended
//! has the time 0, so only a grace period of 120 seconds protects it. MooseFS 3.0 counts that from
//! before the load (sessions.c, `sessions_init` and `sessions_check`); MooseFS 4 counts it from
//! after the load.
//!
//! So before a start each session gets a disconnection time with which it outlasts the load. A
//! client that reconnects resets it, and mfsmaster itself removes the sessions of the others. The
//! time is written into the metadata file, which keeps its version: a clean start stays one, and
//! metaloggers see no gap. Only a session that the replayed changes create or disconnect needs a
//! change of its own.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use moosefs::metadata::ChangelogLine;

use super::base::{self, BaseMetadata, find_section};
use super::changes::{ChangeSequence, list_changelogs, read_last_change};
use super::corrections::NO_OP_CHANGE;
use super::{MetadataEnvironment, append_changes};
use crate::host::no_follow;
use crate::log_message;

/// mfsmaster's own grace period for clients, in seconds.
pub const RECONNECT_GRACE: u64 = 120;
/// The time allowed for a load is this many seconds, and one more for each `LOAD_BYTES_PER_SECOND`.
const LOAD_BASE_SECONDS: u64 = 600;
/// Far less than any disk delivers. The only cost of a low value is that a dead client's locks are
/// released later.
const LOAD_BYTES_PER_SECOND: u64 = 2 << 20;
/// The sections with locks, and the size of the record that ends each of them.
const LOCK_SECTIONS: [(&[u8; 4], u64); 2] = [(b"FLCK", 17), (b"PLCK", 37)];
/// No list of sessions is larger; a section that claims to be is damaged.
const MAX_SECTION_BYTES: u64 = 256 << 20;

/// What the replayed changes do to sessions and locks.
#[derive(Default)]
pub struct SessionLog {
    /// The latest disconnection time of each session; `None` for a removed one. mfsmaster does not
    /// use an id twice.
    sessions: BTreeMap<u64, Option<u64>>,
    has_locks: bool,
}

impl SessionLog {
    /// Records what one change does to sessions and locks. Changes may come in any order. `text` is
    /// the whole line.
    pub fn record(&mut self, line: &ChangelogLine, text: &[u8]) {
        let (session, disconnected) = match line.operation {
            "FLOCK" | "POSIXLOCK" => return self.has_locks = true,
            "SESADD" => (text.rsplit(|byte| *byte == b':').next().unwrap_or_default(), Some(0)),
            "SESDISCONNECTED" => (line.arguments, Some(line.time)),
            "SESDEL" => (line.arguments, None),
            _ => return,
        };
        if let Some(session) =
            std::str::from_utf8(session).ok().and_then(|session| session.parse().ok())
        {
            let known = self.sessions.entry(session).or_insert(disconnected);
            *known = known.zip(disconnected).map(|(known, new)| known.max(new));
        }
    }

    /// Returns the sessions whose disconnection time after the replay is before `earliest`.
    fn disconnected_before(&self, earliest: u32) -> Vec<u64> {
        let is_early = |time: &Option<u64>| time.is_some_and(|time| time < u64::from(earliest));
        self.sessions
            .iter()
            .filter(|(_, time)| is_early(time))
            .map(|(session, _)| *session)
            .collect()
    }
}

/// Dates the disconnection of every session back, so that mfsmaster removes it with its locks after
/// [`RECONNECT_GRACE`]. A `SESDEL` could not be replayed for a session with open files.
pub(super) fn expire_all(
    data: &Path,
    base: &BaseMetadata,
    replayed: &SessionLog,
    changes: &mut ChangeSequence,
) -> Result<(), String> {
    let path = data.join(&base.name);
    let saved = read_disconnection_times(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let mut sessions = replayed.sessions.clone();
    for (session, time) in saved {
        sessions.entry(session.into()).or_insert(Some(time));
    }

    let existing = sessions.iter().filter(|(_, time)| time.is_some());
    let expiry = |(session, _)| (1, format!("SESDISCONNECTED({session})"));
    append_changes(data, &base.name, changes, &Vec::from_iter(existing.map(expiry)))
}

/// Makes all sessions outlast the load, if the file system has file locks. Changes are appended
/// only with `may_append`.
///
/// # Errors
/// Which file cannot be read or written. That is no reason to refuse the start.
pub(super) fn protect_sessions(
    environment: &MetadataEnvironment,
    base: &BaseMetadata,
    emergency_files: &[PathBuf],
    replayed: &SessionLog,
    may_append: bool,
    changes: &mut ChangeSequence,
) -> Result<(), String> {
    if !needs_protection(&environment.version_output) {
        return Ok(());
    }

    // Of several files with the same version, mfsmaster loads the one that it finds first.
    let names = base::list_metadata_files(&environment.data_dir)
        .map_err(|e| format!("{}: {e}", environment.data_dir.display()))?;
    let is_candidate = |name: &&String| {
        base::read_base(&environment.data_dir, name)
            .is_some_and(|metadata| metadata.version == base.version)
    };
    let candidates = names.iter().filter(is_candidate).map(|name| environment.data_dir.join(name));
    let metadata_files: Vec<PathBuf> = candidates.chain(emergency_files.iter().cloned()).collect();
    let mut has_locks = replayed.has_locks;

    for path in &metadata_files {
        has_locks |= has_stored_locks(path).map_err(|e| format!("{}: {e}", path.display()))?;
    }
    if !has_locks {
        return Ok(());
    }

    let needed_logs: Vec<PathBuf> = list_changelogs(&environment.data_dir)
        .into_iter()
        .filter(|log| changes.changelog_numbers.contains(&log.number))
        .map(|log| log.path)
        .collect();
    let bytes: u64 = metadata_files
        .iter()
        .chain(&needed_logs)
        .flat_map(fs::metadata)
        .map(|meta| meta.len())
        .sum();

    let seconds = LOAD_BASE_SECONDS + bytes / LOAD_BYTES_PER_SECOND + RECONNECT_GRACE;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
    let earliest = u32::try_from((now + seconds).saturating_sub(environment.session_sustain))
        .map_err(|e| e.to_string())?;
    for path in &metadata_files {
        raise_disconnection_times(path, earliest)
            .map_err(|e| format!("{}: {e}", path.display()))?;
    }

    let sessions = replayed.disconnected_before(earliest);
    // Emergency metadata may be ahead of the changelogs, and have other sessions.
    if may_append && emergency_files.is_empty() && !sessions.is_empty() {
        let mut lines: Vec<_> = sessions
            .iter()
            .map(|session| (u64::from(earliest), format!("SESDISCONNECTED({session})")))
            .collect();
        // A restore compares histories by the time of their last change, so that time must stay.
        let last_time = needed_logs
            .first()
            .and_then(|path| read_last_change(path))
            .map_or(now, |(_, time)| time);
        lines.push((last_time, NO_OP_CHANGE.to_owned()));
        append_changes(&environment.data_dir, &base.name, changes, &lines)?;
    }

    log_message(&format!(
        "metadata: clients that do not reconnect keep their file locks for {seconds} s"
    ));
    Ok(())
}

/// Returns whether this mfsmaster counts its grace period from before the load, given the output of
/// `mfsmaster -v`. An unknown version is assumed to do so.
fn needs_protection(version_output: &str) -> bool {
    let major = version_output
        .split("version: ")
        .nth(1)
        .and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    major.is_none_or(|major| major < 4)
}

/// Parses the value of `SESSION_SUSTAIN_TIME` into seconds as MooseFS 3.0 does. The default is one
/// day, and the result is between a minute and a week.
pub fn parse_sustain_time(value: Option<&str>) -> u64 {
    let Some(value) = value else { return 86_400 };
    let (digits, radix) = match value.strip_prefix("0x") {
        Some(hex) => (hex, 16),
        None => (value, if value.starts_with('0') { 8 } else { 10 }),
    };
    let digits =
        digits.split(|character: char| !character.is_digit(radix)).next().unwrap_or_default();
    u64::from_str_radix(digits, radix).unwrap_or(0).clamp(60, 7 * 86_400)
}

/// Returns whether a metadata file contains a file lock.
fn has_stored_locks(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    for (name, end_record) in LOCK_SECTIONS {
        if find_section(&file, name)?.is_some_and(|section| section.length > end_record) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Raises the disconnection time of every session in a metadata file to `earliest`, in place. Any
/// subset of these writes leaves a valid file, and each start repeats them, so they are not
/// flushed. The file keeps its modification time, by which emergency metadata are evaluated.
fn raise_disconnection_times(path: &Path, earliest: u32) -> io::Result<()> {
    let file = no_follow::options().read(true).write(true).open(path)?;
    let modified = file.metadata()?.modified()?;
    for session in
        read_saved_sessions(&file)?.into_iter().filter(|session| session.disconnected_at < earliest)
    {
        file.write_all_at(&earliest.to_be_bytes(), session.time_offset)?;
    }
    file.set_modified(modified)
}

/// Returns the disconnection time of each session in a metadata file.
pub fn read_disconnection_times(path: &Path) -> io::Result<BTreeMap<u32, u64>> {
    Ok(read_saved_sessions(&File::open(path)?)?
        .into_iter()
        .map(|session| (session.id, session.disconnected_at.into()))
        .collect())
}

/// A session in a metadata file.
#[derive(Debug, PartialEq, Eq)]
struct SavedSession {
    id: u32,
    disconnected_at: u32,
    /// The position of the disconnection time in the file.
    time_offset: u64,
}

fn read_saved_sessions(file: &File) -> io::Result<Vec<SavedSession>> {
    let Some(section) = find_section(file, b"SESS")? else { return Ok(Vec::new()) };
    let mut content = vec![0; usize::try_from(section.length.min(MAX_SECTION_BYTES)).unwrap_or(0)];
    file.read_exact_at(&mut content, section.offset)?;
    parse_sessions(section.version, &content, section.offset)
        .ok_or_else(|| io::Error::other("its sessions have an unknown format"))
}

/// Parses the `content` of a `SESS` section, which begins at `section_offset`. Returns `None`
/// unless its records fill the section exactly.
///
/// The section begins with the next session id and the number of counters. A record has fixed
/// fields that begin with the session id and end with the disconnection time, then two sets of
/// counters, then a text. A record with the id 0 ends the list.
fn parse_sessions(
    version: [u8; 3],
    content: &[u8],
    section_offset: u64,
) -> Option<Vec<SavedSession>> {
    let (fixed_size, text_length_at) = match &version {
        b"1.2" => (47, 4),
        b"1.3" => (55, 12),
        b"1.4" => (57, 12),
        b"1.5" | b"1.6" => (61, 12),
        _ => return None,
    };
    let number_at =
        |offset: usize| Some(u32::from_be_bytes(*content.get(offset..)?.first_chunk()?));
    let record_size =
        fixed_size + 8 * usize::from(u16::from_be_bytes(*content.get(4..)?.first_chunk()?));
    let mut record = 6;
    let mut sessions = Vec::new();

    while number_at(record)? != 0 {
        let offset = record + fixed_size - 4;
        sessions.push(SavedSession {
            id: number_at(record)?,
            disconnected_at: number_at(offset)?,
            time_offset: section_offset + offset as u64,
        });
        record += record_size + usize::try_from(number_at(record + text_length_at)?).ok()?;
    }
    (record + record_size == content.len()).then_some(sessions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sustain_time_is_read_as_mfsmaster_reads_it() {
        let values = [None, Some("600"), Some("0600"), Some("0x600"), Some("5m"), Some("2592000")];
        assert_eq!(values.map(parse_sustain_time), [86_400, 600, 384, 1536, 60, 604_800]);
    }

    #[test]
    fn only_a_section_that_is_fully_understood_is_edited() {
        let mut session = [0; 61];
        session[3] = 1;
        session[15] = 2;
        session[60] = 9;
        let section = [&[0, 0, 0, 2, 0, 0][..], &session, b"/m", &[0; 61]].concat();
        assert_eq!(
            parse_sessions(*b"1.5", &section, 100),
            Some(vec![SavedSession { id: 1, disconnected_at: 9, time_offset: 163 }])
        );
        assert_eq!(parse_sessions(*b"1.4", &section, 100), None);
        assert_eq!(parse_sessions(*b"1.7", &section, 100), None);
        assert_eq!(parse_sessions(*b"1.5", &section[..section.len() - 1], 100), None);
    }
}

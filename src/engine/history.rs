//! Writes and reads the journal of runs on the operator's machine. The entry points are
//! [`append_entry`] and [`read_runs`]; `fact::journal` defines the entries.

use std::collections::HashMap;
use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::fact::journal::{JournalEntry, RunBegin, RunEnd};

/// The bytes with which every entry begins. They cannot occur inside a JSON string, where the
/// quotes would be escaped.
const ENTRY_PREFIX: &[u8] = b"{\"event\":";

/// A longer line is skipped as damaged.
const MAX_ENTRY_MIB: u64 = 32;
/// A longer line is an error, because even skipping it takes too long.
const MAX_LINE_MIB: u64 = 128;

/// One run of mfsctl, assembled from its begin and end entries.
#[derive(Debug, Clone, Serialize)]
pub struct RecordedRun {
    pub begin: RunBegin,
    /// The end entry, or `None` if the run was cut off or is still in progress.
    pub end: Option<RunEnd>,
}

/// Returns mfsctl's state directory on this machine: `$XDG_STATE_HOME/mfsctl`, by default
/// `~/.local/state/mfsctl`.
pub fn state_dir() -> Result<PathBuf, String> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|p| p.is_absolute());
    // A scheduled job may have no HOME; `home_dir` then consults the password file.
    let state = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    Ok(state.ok_or("neither XDG_STATE_HOME nor HOME is set")?.join("mfsctl"))
}

/// Returns the path of the journal file on this machine.
pub fn history_path() -> Result<PathBuf, String> {
    Ok(state_dir()?.join("history.jsonl"))
}

/// Appends one entry to the journal and syncs it, creating the file if necessary. The line is
/// written in one call, so concurrent writers do not interleave.
pub fn append_entry(path: &Path, entry: &JournalEntry) -> std::io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    let mut file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let mut line = serde_json::to_vec(entry)?;
    line.push(b'\n');
    file.write_all(&line)?;
    file.sync_data()
}

/// Opens a journal, which is a regular file, or a link to `/dev/null` that turns it off.
fn open_journal(path: &Path) -> std::io::Result<fs::File> {
    if fs::canonicalize(path)? == Path::new("/dev/null") {
        fs::File::open(path)
    } else {
        backup::open_regular_file(path)
    }
}

/// Reads a journal file and returns its runs, oldest first, and the number of unreadable lines,
/// such as a torn last line. A missing file is an empty journal.
pub fn read_runs(path: &Path) -> std::io::Result<(Vec<RecordedRun>, usize)> {
    match open_journal(path) {
        Ok(file) => parse_runs(BufReader::new(file)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok((Vec::new(), 0)),
        Err(error) => Err(error),
    }
}

/// Reads the runs at the end of a journal, oldest first. The journal is never trimmed, so this
/// reads increasingly long tails until `is_enough` accepts the runs or `max_bytes` is reached. A
/// run that began before the tail is omitted.
pub fn read_recent_runs(
    path: &Path,
    max_bytes: u64,
    is_enough: impl Fn(&[RecordedRun]) -> bool,
) -> std::io::Result<Vec<RecordedRun>> {
    let mut file = match open_journal(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };

    let length = file.metadata()?.len();
    let mut runs = Vec::new();
    for size in [max_bytes / 16, max_bytes / 4, max_bytes].map(|part| part.min(length)) {
        file.seek(SeekFrom::Start(length - size))?;
        // The line that is cut at this offset is skipped like any damaged line.
        (runs, _) = parse_runs(BufReader::new(Read::take(&file, size)))?;
        if size == length || is_enough(&runs) {
            break;
        }
    }
    Ok(runs)
}

/// Parses journal lines and returns the runs, oldest first, and the number of unreadable lines.
pub fn parse_runs(mut lines: impl BufRead) -> std::io::Result<(Vec<RecordedRun>, usize)> {
    let mut runs: Vec<RecordedRun> = Vec::new();
    let mut unreadable = 0;
    let mut line = Vec::new();
    let mut positions = HashMap::new();

    for number in 1_u64.. {
        line.clear();
        let length = lines.by_ref().take(MAX_ENTRY_MIB << 20).read_until(b'\n', &mut line)? as u64;
        if length == 0 {
            break;
        }

        let has_newline = line.pop_if(|last| *last == b'\n').is_some();
        let is_too_long = !has_newline && length == MAX_ENTRY_MIB << 20;
        if is_too_long {
            skip_rest_of_line(&mut lines, number)?;
            unreadable += 1;
            continue;
        }
        if line.is_empty() {
            continue;
        }

        let entry = serde_json::from_slice(&line).ok().or_else(|| {
            unreadable += 1;
            parse_last_entry(&line)
        });
        match entry {
            Some(JournalEntry::Begin(begin)) => {
                positions.insert(begin.run.clone(), runs.len());
                runs.push(RecordedRun { begin, end: None });
            }
            Some(JournalEntry::End(end)) => {
                if let Some(run) =
                    positions.get(&end.run).and_then(|position| runs.get_mut(*position))
                {
                    run.end = Some(end);
                }
            }
            None => {}
        }
    }
    Ok((runs, unreadable))
}

/// Skips the part of line `number` that exceeds [`MAX_ENTRY_MIB`]. Fails at [`MAX_LINE_MIB`].
fn skip_rest_of_line(lines: impl BufRead, number: u64) -> std::io::Result<()> {
    let mut rest = lines.take((MAX_LINE_MIB - MAX_ENTRY_MIB) << 20);
    rest.skip_until(b'\n')?;
    if rest.limit() == 0 {
        return Err(std::io::Error::other(format!(
            "line {number} exceeds the limit of {MAX_LINE_MIB} MiB: delete that line"
        )));
    }
    Ok(())
}

/// Parses the last entry on a damaged line. An entry that was cut off by a full disk or a crash has
/// no line feed, so the next entry follows on the same line.
fn parse_last_entry(line: &[u8]) -> Option<JournalEntry> {
    let begin = line.windows(ENTRY_PREFIX.len()).rposition(|bytes| bytes == ENTRY_PREFIX)?;
    serde_json::from_slice(&line[begin..]).ok()
}

/// Generates a run id from the time in seconds and a random suffix.
pub fn new_run_id(now: &jiff::ZonedDateTime) -> String {
    format!("{}-{:04x}", now.strftime("%Y%m%dT%H%M%S"), rand::random::<u16>())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn begin_entry(run: &str) -> JournalEntry {
        let begin = json!({
            "event": "begin",
            "run": run,
            "time": "t",
            "operator": "a@b",
            "cluster": "c",
            "command": "x",
            "version": "0",
        });
        serde_json::from_value(begin).unwrap()
    }

    fn end_entry(run: &str) -> JournalEntry {
        serde_json::from_value(json!({
            "event": "end",
            "run": run,
            "time": "t",
            "result": "done",
            "seconds": 1,
            "hosts": {},
        }))
        .unwrap()
    }

    #[test]
    fn runs_round_trip_and_survive_a_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b.jsonl");
        for entry in [begin_entry("1"), begin_entry("2"), end_entry("1")] {
            append_entry(&path, &entry).unwrap();
        }
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"event\":\"beg").unwrap();
        let (runs, unreadable) = read_runs(&path).unwrap();
        assert_eq!((runs.len(), unreadable), (2, 1));
        assert!(runs[0].end.is_some() && runs[1].end.is_none());

        for entry in [begin_entry("3"), end_entry("3")] {
            append_entry(&path, &entry).unwrap();
        }
        let (runs, unreadable) = read_runs(&path).unwrap();
        assert_eq!((runs.len(), unreadable), (3, 1), "the run after the cut line");
        assert!(runs[2].begin.run == "3" && runs[2].end.is_some());
    }

    #[test]
    fn only_the_tail_of_a_long_journal_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("long.jsonl");
        let line = |entry: JournalEntry| serde_json::to_string(&entry).unwrap() + "\n";
        let lines: Vec<String> = (100..200)
            .map(|n| line(begin_entry(&n.to_string())) + &line(end_entry(&n.to_string())))
            .collect();
        fs::write(&path, lines.concat()).unwrap();

        let each = lines[0].len() as u64;
        let read_until = |max_bytes: u64, run_id: &str| {
            let runs = read_recent_runs(&path, max_bytes, |runs| {
                runs.iter().any(|run| run.begin.run == run_id)
            })
            .unwrap();
            assert!(runs.iter().all(|run| run.end.is_some()));
            (runs.len(), runs[0].begin.run.clone())
        };

        assert_eq!(read_until(16 * each, "199"), (1, "199".to_owned()), "no more than is needed");
        assert_eq!(read_until(16 * each, "197"), (4, "196".to_owned()));
        assert_eq!(
            read_until(16 * each, "100"),
            (16, "184".to_owned()),
            "no more than was allowed"
        );
        assert_eq!(
            read_until(16 * each - 1, "100"),
            (15, "185".to_owned()),
            "the first line is cut"
        );
        assert_eq!(read_until(u64::MAX, "none"), (100, "100".to_owned()));
    }

    #[test]
    fn missing_journal_reads_as_empty() {
        assert_eq!(read_runs(Path::new("/nonexistent/x")).unwrap().0.len(), 0);
        assert_eq!(read_recent_runs(Path::new("/nonexistent/x"), 1, |_| false).unwrap().len(), 0);
    }
}

//! Writes the journal of runs and reads it; `fact/journal` has its lines.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::fact::journal::{Begin, End, Entry};

/// How every line begins; inside a text its quotes would be escaped.
const HEAD: &[u8] = b"{\"event\":";

/// A run put together from its lines.
#[derive(Debug, Clone, Serialize)]
pub struct Run {
    pub begin: Begin,
    /// How it ended; `None` when it was cut off or still goes on.
    pub end: Option<End>,
}

/// Where this machine keeps what mfsctl knows: `$XDG_STATE_HOME/mfsctl`.
pub fn state_dir() -> Result<PathBuf, String> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|p| p.is_absolute());
    // A job may have no HOME: the password file knows it too.
    let state = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    Ok(state.ok_or("neither XDG_STATE_HOME nor HOME is set")?.join("mfsctl"))
}

pub fn path() -> Result<PathBuf, String> {
    Ok(state_dir()?.join("history.jsonl"))
}

/// Appends one entry; whole lines only, also with several writers.
pub fn append(path: &Path, entry: &Entry) -> std::io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    let mut file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let mut line = serde_json::to_vec(entry)?;
    line.push(b'\n');
    file.write_all(&line)?;
    file.sync_data()
}

/// Reads a journal, oldest first. Lines that make no sense (a torn last one) are counted, not fatal.
pub fn read(path: &Path) -> std::io::Result<(Vec<Run>, usize)> {
    match File::open(path) {
        Ok(file) => parse(BufReader::new(file)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok((Vec::new(), 0)),
        Err(error) => Err(error),
    }
}

/// Reads the end of a journal, which is never trimmed, oldest first: until `enough` was found, but at most so many bytes. A run that began
/// before that is left out.
pub fn read_end(path: &Path, most: u64, enough: impl Fn(&[Run]) -> bool) -> std::io::Result<Vec<Run>> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?,
    };
    let length = file.metadata()?.len();
    let mut runs = Vec::new();
    for size in [most / 16, most / 4, most].map(|part| part.min(length)) {
        file.seek(SeekFrom::Start(length - size))?;
        // The line that is cut there is passed over like a damaged one.
        (runs, _) = parse(BufReader::new(Read::take(&file, size)))?;
        if size == length || enough(&runs) {
            break;
        }
    }
    Ok(runs)
}

/// Reads journal lines, oldest first; gives the runs and the number of unreadable lines.
pub fn parse(lines: impl BufRead) -> std::io::Result<(Vec<Run>, usize)> {
    let mut runs: Vec<Run> = Vec::new();
    let mut unreadable = 0;
    for line in lines.split(b'\n') {
        let line = line?;
        if line.is_empty() {
            continue;
        }
        let entry: serde_json::Result<Entry> = serde_json::from_slice(&line).or_else(|error| {
            unreadable += 1;
            // What a full disk or a crash cut off has no line feed: the next entry stands behind it.
            let begin = line.windows(HEAD.len()).rposition(|bytes| bytes == HEAD).ok_or(error)?;
            serde_json::from_slice(&line[begin..])
        });
        match entry {
            Ok(Entry::Begin(begin)) => runs.push(Run { begin, end: None }),
            Ok(Entry::End(end)) => {
                if let Some(run) = runs.iter_mut().rev().find(|r| r.begin.run == end.run) {
                    run.end = Some(end);
                }
            }
            Err(_) => {}
        }
    }
    Ok((runs, unreadable))
}

/// A new id: time to the second, and a random tail.
pub fn new_id(now: &jiff::Zoned) -> String {
    format!("{}-{:04x}", now.strftime("%Y%m%dT%H%M%S"), rand::random::<u16>())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn begin(run: &str) -> Entry {
        let begin = json!({"event": "begin", "run": run, "time": "t", "operator": "a@b", "cluster": "c", "command": "x", "version": "0"});
        serde_json::from_value(begin).unwrap()
    }

    fn end(run: &str) -> Entry {
        serde_json::from_value(json!({"event": "end", "run": run, "time": "t", "result": "done", "seconds": 1, "hosts": {}})).unwrap()
    }

    #[test]
    fn runs_come_back_and_a_cut_one_has_no_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b.jsonl");
        for entry in [begin("1"), begin("2"), end("1")] {
            append(&path, &entry).unwrap();
        }
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"event\":\"beg").unwrap();
        let (runs, unreadable) = read(&path).unwrap();
        assert_eq!((runs.len(), unreadable), (2, 1));
        assert!(runs[0].end.is_some() && runs[1].end.is_none());

        for entry in [begin("3"), end("3")] {
            append(&path, &entry).unwrap();
        }
        let (runs, unreadable) = read(&path).unwrap();
        assert_eq!((runs.len(), unreadable), (3, 1), "the run after the cut line");
        assert!(runs[2].begin.run == "3" && runs[2].end.is_some());
    }

    #[test]
    fn of_a_long_journal_only_the_end_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("long.jsonl");
        let line = |entry: Entry| serde_json::to_string(&entry).unwrap() + "\n";
        let lines: Vec<String> = (100..200).map(|n| line(begin(&n.to_string())) + &line(end(&n.to_string()))).collect();
        fs::write(&path, lines.concat()).unwrap();
        let each = lines[0].len() as u64;
        let found = |most: u64, wanted: &str| {
            let runs = read_end(&path, most, |runs| runs.iter().any(|run| run.begin.run == wanted)).unwrap();
            assert!(runs.iter().all(|run| run.end.is_some()));
            (runs.len(), runs[0].begin.run.clone())
        };
        assert_eq!(found(16 * each, "199"), (1, "199".to_owned()), "no more than is needed");
        assert_eq!(found(16 * each, "197"), (4, "196".to_owned()));
        assert_eq!(found(16 * each, "100"), (16, "184".to_owned()), "no more than was allowed");
        assert_eq!(found(16 * each - 1, "100"), (15, "185".to_owned()), "the first line is cut");
        assert_eq!(found(u64::MAX, "none"), (100, "100".to_owned()));
    }

    #[test]
    fn no_journal_is_an_empty_one() {
        assert_eq!(read(Path::new("/nonexistent/x")).unwrap().0.len(), 0);
        assert_eq!(read_end(Path::new("/nonexistent/x"), 1, |_| false).unwrap().len(), 0);
    }
}

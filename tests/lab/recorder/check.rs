//! Implements `recorder check`, which reads everything back and compares it with what was
//! acknowledged. The entry point is [`compare_with_log`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use super::record;

/// Outages and operations that are shorter than this are not reported.
const MIN_REPORTED_MS: u64 = 500;

/// The time to wait for files that exist but cannot be read. mfsmaster corrects a chunk's version
/// only when its scan of all chunks reaches it, which takes at least 300 s
/// (`CHUNKS_LOOP_MIN_TIME`).
const UNREADABLE_TIMEOUT: Duration = Duration::from_secs(420);

/// Reads a file, retrying until the deadline unless it does not exist. Returns the content and, if
/// a retry was needed, the seconds for which the file was unreadable.
fn read_with_retries(path: &Path, deadline: Instant) -> io::Result<(Vec<u8>, Option<u64>)> {
    let begin = Instant::now();
    let mut failed = false;
    loop {
        match fs::read(path) {
            Ok(bytes) => return Ok((bytes, failed.then(|| begin.elapsed().as_secs()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound || Instant::now() >= deadline => {
                return Err(error);
            }
            Err(_) => failed = true,
        }
        thread::sleep(Duration::from_secs(2));
    }
}

/// The content of the log of one `recorder write`.
#[derive(Default)]
struct ParsedWriteLog {
    /// The number of acknowledged records of each thread. Records are numbered from 0.
    records: BTreeMap<usize, u64>,
    /// The last acknowledged step of each file: `c` (created), `m` (moved) or `u` (unlinked).
    files: BTreeMap<(usize, u64), char>,
    /// The time at which each record was acknowledged, in milliseconds since the run began.
    times: Vec<u64>,
    /// The start of the run in milliseconds since 1970.
    began: u64,
    /// The slow operations, including failed ones, as end time and duration in milliseconds.
    slow_operations: Vec<(u64, u64)>,
    /// The renames and deletions among them, which need no chunkserver.
    slow_metadata_operations: Vec<(u64, u64)>,
    /// The failed operations, as end time, duration in milliseconds and `KIND:ERRNO`.
    failed: Vec<(u64, u64, String)>,
    stalls: u64,
    hanging: u64,
    ended: bool,
}

impl ParsedWriteLog {
    /// Records an operation if it took long enough to be reported.
    fn note_if_slow(&mut self, kind: char, end: u64, took: u64) {
        if took < MIN_REPORTED_MS {
            return;
        }

        self.slow_operations.push((end, took));
        if matches!(kind, 'm' | 'u') {
            self.slow_metadata_operations.push((end, took));
        }
    }
}

/// Parses the log of `recorder write`, ignoring unknown lines.
fn parse_write_log(text: &str) -> ParsedWriteLog {
    let mut log = ParsedWriteLog::default();
    for line in text.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| fields.get(at).and_then(|w| w.parse::<u64>().ok()).unwrap_or(0);
        let thread = usize::try_from(number(2)).unwrap_or(0);
        match fields.as_slice() {
            ["A", kind, ..] => {
                let kind = kind.chars().next().unwrap_or('?');
                let id = number(3);
                let end = number(4);
                let took = number(5);
                if kind == 'r' {
                    log.records
                        .entry(thread)
                        .and_modify(|n| *n = (*n).max(id + 1))
                        .or_insert(id + 1);
                    log.times.push(end);
                } else {
                    log.files.insert((thread, id), kind);
                }

                log.note_if_slow(kind, end, took);
            }
            ["E", kind, ..] => {
                let end = number(4);
                let took = number(5);
                let what = format!("{kind}:{}", number(6));
                log.note_if_slow(kind.chars().next().unwrap_or('?'), end, took);
                log.failed.push((end, took, what));
            }
            ["T", ..] => log.began = number(1),
            ["S", ..] => log.stalls += 1,
            ["hanging", ..] => log.hanging = number(1),
            ["end"] => log.ended = true,
            _ => {}
        }
    }
    log
}

/// Lists the files of the load writers among `threads`, which are too many to open each. Files that
/// cannot be listed count as lost.
fn list_load_files(dir: &Path, threads: impl Iterator<Item = usize>) -> BTreeSet<PathBuf> {
    let listings = threads.flat_map(|thread| fs::read_dir(record::load_directory(dir, thread)));
    listings.flatten().flatten().map(|entry| entry.path()).collect()
}

/// Compares a directory with a log and prints the result as `key=value` lines.
pub fn run_check(dir: &Path, log: &Path) -> io::Result<()> {
    print!("{}", compare_with_log(dir, log)?);
    Ok(())
}

/// Checks that `dir` contains every record and file that the log acknowledges. Returns `key=value`
/// lines with the losses, outages, slow operations and errors.
pub fn compare_with_log(dir: &Path, log: &Path) -> io::Result<String> {
    let log = parse_write_log(&fs::read_to_string(log)?);
    let mut problems = Vec::new();
    let mut unreadable = Vec::new();
    let deadline = Instant::now() + UNREADABLE_TIMEOUT;
    let mut read = |path: &Path| {
        let (bytes, unreadable_for) = read_with_retries(path, deadline)?;
        unreadable.extend(unreadable_for.map(|seconds| format!("{}:{seconds}", path.display())));
        io::Result::Ok(bytes)
    };
    let mut lost = 0_u64;
    let mut damaged = 0_u64;
    let mut total = 0;

    for (thread, count) in &log.records {
        total += count;
        let mut file: (Option<PathBuf>, Vec<u8>) = (None, Vec::new());
        for id in 0..*count {
            let (path, at) = record::record_location(dir, *thread, id);
            if file.0.as_ref() != Some(&path) {
                let bytes = read(&path).unwrap_or_else(|error| {
                    problems.push(format!("{}: {error}", path.display()));
                    Vec::new()
                });
                file = (Some(path), bytes);
            }

            let at = usize::try_from(at).unwrap_or(0);
            let line = file.1.get(at..at + usize::try_from(record::RECORD_BYTES).unwrap_or(64));
            match line {
                Some(line) if record::decode_record(line) == Some((*thread, id)) => {}
                Some(line) if line.iter().any(|b| *b != 0) => {
                    damaged += 1;
                    problems
                        .push(format!("record {id} of thread {thread} is damaged or out of order"));
                }
                _ => {
                    lost += 1;
                    problems.push(format!("record {id} of thread {thread} is missing"));
                }
            }
        }
    }

    let mut files_lost = 0_u64;
    let mut files_damaged = 0_u64;
    // A thread's last file may be one step further than was acknowledged.
    let last: BTreeMap<usize, u64> = log.files.keys().copied().collect();
    let load_files = list_load_files(dir, last.keys().copied());
    for ((thread, id), step) in &log.files {
        let (new, kept) = record::paths_before_and_after_rename(dir, *thread, *id);
        // `None` for a missing file, or else whether it is intact.
        let found = [new, kept].map(|path| match record::has_record(*thread, *id) {
            true => read(&path)
                .ok()
                .map(|content| record::decode_record(&content) == Some((*thread, *id))),
            false => load_files.contains(&path).then_some(true),
        });

        let is_last = last.get(thread) == Some(id);
        let is_consistent = match (step, found) {
            ('c', [Some(true), None]) | ('m', [None, Some(true)]) | ('u', [None, None]) => true,
            ('c', [None, Some(true)]) => is_last,
            ('m', [None, None]) => is_last && record::is_deleted_after_rename(*id),
            _ => false,
        };
        if !is_consistent {
            let copies = found.iter().flatten().count();
            problems.push(format!(
                "file {id} of thread {thread}, acknowledged up to step {step}, is found {copies} \
                 times"
            ));
            if copies == 0 { files_lost += 1 } else { files_damaged += 1 }
        }
    }

    let mut times = log.times;
    times.sort_unstable();
    let gaps = times
        .windows(2)
        .map(|w| (w[1], w[1] - w[0]))
        .filter(|(_, took)| *took >= MIN_REPORTED_MS)
        .collect::<Vec<_>>();
    let list = |spans: &[(u64, u64)]| {
        spans
            .iter()
            .map(|(end, took)| format!("{}:{took}", log.began + end))
            .collect::<Vec<_>>()
            .join(",")
    };

    let mut report = format!("records={total}\nlost={lost}\ndamaged={damaged}\n");
    report += &format!(
        "files={}\nfiles_lost={files_lost}\nfiles_damaged={files_damaged}\n",
        log.files.len()
    );
    report += &format!("unreadable={}\n", unreadable.join(","));
    report += &format!("gaps={}\nlong={}\n", list(&gaps), list(&log.slow_operations));
    report += &format!("long_metadata={}\n", list(&log.slow_metadata_operations));

    let failed: Vec<String> = log
        .failed
        .iter()
        .map(|(end, took, what)| format!("{}:{took}:{what}", log.began + end))
        .collect();
    report += &format!("failed={}\n", failed.join(","));

    let mut errors: BTreeMap<&str, u64> = BTreeMap::new();
    log.failed.iter().for_each(|(_, _, what)| *errors.entry(what).or_default() += 1);
    let errors: Vec<String> = errors.iter().map(|(k, n)| format!("{k}x{n}")).collect();
    report += &format!(
        "errors={}\nstalls={}\nhanging={}\nended={}\n",
        errors.join(","),
        log.stalls,
        log.hanging,
        log.ended
    );
    problems.iter().take(10).for_each(|fault| report += &format!("fault={fault}\n"));
    Ok(report)
}

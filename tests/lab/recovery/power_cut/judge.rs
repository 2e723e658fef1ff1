//! Compares the replicas on the chunkservers' disks, and what a client reads, with the ledger. It
//! uses no code of mfsctl for that. The entry point is [`judge_cluster`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use super::contents::Contents;
use super::ledger::{FileRecord, Ledger};
use super::placement::{Chunk, locate_chunks, wait_until_victim_serves};
use super::writers::MOVED;
use super::{CHUNKSERVERS, CLIENT, DISK, TIMEOUT_SECS};
use crate::harness::LabWorld;

/// The client's file with the output of `recorder describe-files`. It appears when it is complete.
const READER_OUTPUT: &str = "/run/described";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// Acknowledged data is gone from a replica or from a file.
    Loss,
    /// Two replicas differ, or a client has read something else than they contain.
    Difference,
    /// A valid replica has a wrong checksum, header or size.
    Defect,
    /// A client's operation has failed.
    Error,
    /// A chunk has too few replicas. MooseFS may still be replicating it.
    Unavailable,
}

pub struct Problem {
    pub kind: ProblemKind,
    path: String,
    details: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{:?}: {}: {}", self.kind, self.path, self.details)
    }
}

/// The result of reading a file or a replica.
pub struct Reading {
    /// `ok`, `absent`, an error or a defect.
    pub state: String,
    pub contents: Contents,
}

/// Readings by the path of the file, or by the name of the chunk.
type Readings = BTreeMap<String, Reading>;

/// Returns the problems of a cluster whose machines have just booted. It only reads, and panics if
/// the cluster does not become healthy by itself.
///
/// If there are none, the ledger takes over the outcome of each change that was in flight, so that
/// later cuts must preserve it.
pub fn judge_cluster(w: &LabWorld, ledger: &mut Ledger) -> Vec<Problem> {
    let begin = Instant::now();
    start_reader(w, ledger);
    wait_until_victim_serves(w, &ledger.root);
    let serving_after = begin.elapsed();

    // A replica must be correct as soon as it is valid. Later, MooseFS may have replaced it.
    let mut early = Inspection::default();
    early.check_replicas(w, ledger, ledger.files.keys());
    early.problems.retain(|problem| problem.kind != ProblemKind::Unavailable);
    if !early.problems.is_empty() {
        return early.problems;
    }

    let files = finish_reader(w);
    w.wait_until_healthy(TIMEOUT_SECS);
    let healthy_after = begin.elapsed();

    let mut last = Inspection::default();
    last.check_replicas(w, ledger, ledger.files.keys());
    last.wait_for_missing_replicas(w, ledger);
    for (path, record) in &ledger.files {
        last.check_file(path, record, &files[path]);
    }
    for (path, error) in ledger.errors.drain(..) {
        last.report(ProblemKind::Error, &path, error);
    }
    println!(
        "  serving after {serving_after:.0?}, read and healthy after {healthy_after:.0?}, judged \
         after {:.0?}: {} replicas, {} problems",
        begin.elapsed(),
        last.replica_count,
        last.problems.len()
    );

    if last.problems.is_empty() {
        adopt_outcome(ledger, &files, last.contents);
    }
    last.problems
}

/// Reads all files in the background, through a new mount, as soon as the master accepts it.
fn start_reader(w: &LabWorld, ledger: &Ledger) {
    let remount = "{ ! mountpoint -q /mnt/mfs || umount /mnt/mfs; } && mount /mnt/mfs";
    w.wait_until(CLIENT, &format!("{remount} && test -d {}", ledger.root), TIMEOUT_SECS);

    let paths: String = ledger.files.keys().map(|path| format!("{path}\n")).collect();
    let start = format!(
        "cat >/run/paths && rm -f {READER_OUTPUT} && systemd-run -q --collect sh -c 'recorder \
         describe-files </run/paths >/run/partial && mv /run/partial {READER_OUTPUT}'"
    );
    let (code, output) = w.try_sh_with_input(CLIENT, &start, paths.as_bytes(), 60);
    assert_eq!(code, 0, "{output}");
}

fn finish_reader(w: &LabWorld) -> Readings {
    w.wait_until(CLIENT, &format!("test -e {READER_OUTPUT}"), TIMEOUT_SECS);
    parse_readings(&w.sh(CLIENT, &format!("cat {READER_OUTPUT}")))
}

/// Reads all chunk files on a chunkserver's disk.
pub fn read_replicas(w: &LabWorld, node: &str) -> Readings {
    let describe = format!("recorder describe-replicas {DISK}");
    let (code, output) = w.try_sh(node, &describe, TIMEOUT_SECS);
    assert_eq!(code, 0, "{node}: {output}");
    parse_readings(&output)
}

pub fn parse_readings(output: &str) -> Readings {
    let parse_line = |line: &str| {
        let [name, state, extents] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("the recorder has printed {line:?}")
        };
        (name.to_owned(), Reading { state: state.to_owned(), contents: Contents::parse(extents) })
    };
    output.lines().map(parse_line).collect()
}

fn adopt_outcome(ledger: &mut Ledger, files: &Readings, mut contents: BTreeMap<String, Contents>) {
    ledger.files.retain(|path, _| files[path].state == "ok");

    for (path, record) in &mut ledger.files {
        *record = FileRecord {
            must_exist: true,
            length: files[path].contents.length(),
            contents: contents.remove(path).unwrap_or_default(),
            in_flight: None,
        };
    }
}

/// The results of checking the files of a ledger.
#[derive(Default)]
struct Inspection {
    problems: Vec<Problem>,
    /// The data of each file's first replica, including any after the end of the file.
    contents: BTreeMap<String, Contents>,
    replica_count: usize,
}

impl Inspection {
    /// Checks every replica of these files that the master considers valid.
    fn check_replicas<'a>(
        &mut self,
        w: &LabWorld,
        ledger: &Ledger,
        paths: impl Iterator<Item = &'a String>,
    ) {
        let chunks = locate_chunks(w, &ledger.root);
        let disks: BTreeMap<&str, Readings> = thread::scope(|scope| {
            let readers = CHUNKSERVERS.map(|node| (node, scope.spawn(|| read_replicas(w, node))));
            readers.into_iter().map(|(node, reader)| (node, reader.join().unwrap())).collect()
        });

        for path in paths {
            let record = &ledger.files[path];
            match chunks.get(path) {
                Some(chunk) => self.check_chunk(path, record, chunk, &disks),
                None => self.check_data(path, "without a chunk", record, &Contents::default()),
            }
        }
    }

    /// Checks the files with missing replicas again until they are complete, or until the timeout.
    /// MooseFS may be replicating or moving them.
    fn wait_for_missing_replicas(&mut self, w: &LabWorld, ledger: &Ledger) {
        let deadline = Instant::now() + Duration::from_secs(TIMEOUT_SECS);

        while Instant::now() < deadline
            && !self.problems.is_empty()
            && self.problems.iter().all(|problem| problem.kind == ProblemKind::Unavailable)
        {
            thread::sleep(Duration::from_secs(2));
            let paths: BTreeSet<String> =
                self.problems.drain(..).map(|problem| problem.path).collect();
            self.check_replicas(w, ledger, paths.iter());
        }
    }

    fn report(&mut self, kind: ProblemKind, path: &str, details: String) {
        self.problems.push(Problem { kind, path: path.to_owned(), details });
    }

    fn check_chunk(
        &mut self,
        path: &str,
        record: &FileRecord,
        chunk: &Chunk,
        disks: &BTreeMap<&str, Readings>,
    ) {
        let goal = if path.contains(&format!("/{MOVED}/")) { 1 } else { 2 };
        if chunk.nodes.len() < goal {
            self.report(ProblemKind::Unavailable, path, format!("too few replicas: {chunk:?}"));
        }

        for node in &chunk.nodes {
            let place = format!("{} on {node}", chunk.name);
            match disks[node.as_str()].get(&chunk.name) {
                Some(replica) => self.check_replica(path, &place, record, replica),
                None => self.report(ProblemKind::Unavailable, path, format!("{place} has no file")),
            }
        }
    }

    fn check_replica(&mut self, path: &str, place: &str, record: &FileRecord, replica: &Reading) {
        self.replica_count += 1;
        self.check_data(path, place, record, &replica.contents);
        if replica.state != "ok" {
            self.report(ProblemKind::Defect, path, format!("{place} has {}", replica.state));
        }

        let first = self.contents.entry(path.to_owned()).or_insert(replica.contents.clone());
        if let Some(mismatch) = replica.contents.find_mismatch(&[first]) {
            self.report(ProblemKind::Difference, path, format!("{place}: {mismatch}"));
        }
    }

    /// Checks that each byte is as acknowledged, or as the change in flight would leave it.
    fn check_data(&mut self, path: &str, place: &str, record: &FileRecord, found: &Contents) {
        let allowed = [&record.contents, &record.completed().contents];
        if let Some(mismatch) = found.find_mismatch(&allowed) {
            let details = format!("{place}: {mismatch}; in flight: {:?}", record.in_flight);
            self.report(ProblemKind::Loss, path, details);
        }
    }

    /// Checks that the client has read the right length, and the data that the replicas have now.
    fn check_file(&mut self, path: &str, record: &FileRecord, file: &Reading) {
        match file.state.as_str() {
            "ok" => {}
            "absent" if !record.must_exist => return,
            "absent" => return self.report(ProblemKind::Loss, path, "it is gone".to_owned()),
            error => return self.report(ProblemKind::Error, path, format!("read: {error}")),
        }

        let length = file.contents.length();
        if !record.allows_length(length) {
            let details = format!("it has {length} bytes instead of {}", record.length);
            self.report(ProblemKind::Loss, path, details);
        }

        let stored = self.contents.get(path).cloned().unwrap_or_default().prefix(length);
        if let Some(mismatch) = file.contents.find_mismatch(&[&stored]) {
            self.report(ProblemKind::Difference, path, format!("on the client, {mismatch}"));
        }
    }
}

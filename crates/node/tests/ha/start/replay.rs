//! Verifies the undoing of chunk operations against the real mfsmaster. The entry point is
//! [`verify_rollbacks`].
//!
//! mfsmaster replays generated histories, each followed by what the start check appends to it. The
//! result must be the same as if the write had never begun. `HISTORIES=20000` generates more than
//! the default of 200.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::SocketAddrV4;

use node::metadata::chunk_operations::{Replica, ReplicaFinder, ReplicaSearch};

use super::chunk_operations::Volume;
use super::histories::{CrashHistory, GeneratedChange, HistoryGenerator};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::lossy_text;

/// The number of histories in one changelog. They are batched because a start of mfsmaster takes a
/// second however little it reads.
const HISTORIES_PER_LOG: usize = 1000;

/// The lines of a metadata dump, keyed by the inode or chunk that each describes.
type MetadataDump = BTreeMap<String, String>;

impl RealMfsmaster {
    /// Replays `changelog` on an empty file system. The error is mfsmaster's complaint.
    fn replay(&self, changelog: &str) -> Result<MetadataDump, String> {
        Ok(self.dump(&self.save(b"MFSM NEW", changelog)?))
    }

    /// Replays `changelog` on `metadata` with `mfsmaster restore`, which uses no network, and
    /// returns the resulting metadata. The error is mfsmaster's complaint.
    pub fn save(&self, metadata: &[u8], changelog: &str) -> Result<Vec<u8>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        std::fs::create_dir(path("data")).unwrap();
        std::fs::write(path("data/metadata.mfs"), metadata).unwrap();
        std::fs::write(path("data/changelog.0.mfs"), changelog).unwrap();

        let user = rustix::process::getuid().as_raw();
        let group = rustix::process::getgid().as_raw();
        let settings = format!(
            "DATA_PATH = {}\nWORKING_USER = #{user}\nWORKING_GROUP = #{group}\n",
            path("data").display()
        );
        std::fs::write(path("cfg"), settings).unwrap();

        let out =
            self.command("mfsmaster").arg("-c").arg(path("cfg")).arg("restore").output().unwrap();
        if !out.status.success() {
            let output = lossy_text(&out.stderr) + &lossy_text(&out.stdout);
            return Err(output
                .lines()
                .find(|l| l.contains("operation ("))
                .unwrap_or(&output)
                .to_owned());
        }

        Ok(std::fs::read(path("data/metadata.mfs")).unwrap())
    }

    pub fn dump(&self, metadata: &[u8]) -> MetadataDump {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, metadata).unwrap();
        let dump =
            lossy_text(&self.command("mfsmetadump").arg(file.path()).output().unwrap().stdout);
        assert!(dump.contains("MFS END OF FILE MARKER"), "{dump}");

        // Directories have no chunks, and the root directory has the time of this run.
        let is_relevant = |line: &str| !line.starts_with('#') && !line.starts_with("NODE|k:D");
        let key = |line: &str| {
            line.split('|').find(|f| f.starts_with("i:")).map(|id| format!("{}{id}", &line[..4]))
        };
        dump.lines()
            .filter(|l| is_relevant(l))
            .map(|l| (key(l).unwrap_or_else(|| l.to_owned()), l.to_owned()))
            .collect()
    }
}

/// Returns the version that `dump` shows for `chunk`.
pub fn dumped_version(dump: &MetadataDump, chunk: u64) -> u32 {
    let line = &dump[&format!("CHUNi:0x{chunk:016X}")];
    let digits = line.split('|').find_map(|field| field.strip_prefix("v:0x")).unwrap();
    u32::from_str_radix(digits, 16).unwrap()
}

/// Chunkservers that have performed none of the operations in progress. They lack what the first
/// query names and its successors, and have everything else.
#[derive(Default)]
struct IdleChunkservers {
    results: RefCell<Vec<Replica>>,
    predecessors: RefCell<BTreeSet<Replica>>,
}

impl ReplicaFinder for IdleChunkservers {
    fn has_booted_since(&self, _: u64) -> bool {
        false
    }

    fn find_replicas(
        &self,
        _: &BTreeSet<SocketAddrV4>,
        wanted: &[Replica],
        _: bool,
    ) -> ReplicaSearch {
        let mut results = self.results.borrow_mut();
        if results.is_empty() {
            results.extend(wanted);
        }

        let exists = |(chunk, version): &Replica| {
            !results.iter().any(|result| result.0 == *chunk && result.1 <= *version)
        };
        let found: BTreeSet<Replica> = wanted.iter().copied().filter(exists).collect();
        self.predecessors.borrow_mut().extend(&found);
        ReplicaSearch { found, ..ReplicaSearch::default() }
    }

    fn find_absent_through_witnesses(
        &self,
        _: &[SocketAddrV4],
        _: &[u64],
    ) -> Result<Vec<u64>, String> {
        panic!("chunkservers with the library need no witness")
    }
}

/// What the start check does at the end of a history.
struct InterruptedWrites {
    appended: Vec<String>,
    /// The chunks that were still locked.
    locked: Vec<u64>,
    /// The chunks that were rolled back, each with its inode, its index in the file and the chunk
    /// that it had replaced. Those that another file may have got since are left out.
    new_chunks: BTreeMap<u64, (u64, u64, u64)>,
    /// The current version of some chunks, according to the check.
    versions: Vec<Replica>,
}

/// Returns the chunk of a WRITE or TRUNC.
fn written_chunk(change: &str) -> Option<u64> {
    let is_write = change.starts_with("WRITE(") || change.starts_with("TRUNC(");
    change.rsplit(':').next().filter(|_| is_write)?.parse().ok()
}

/// Runs the start check on the visible part of `history`. `empty` are metadata without files. They
/// stand for a save before the history if all of it is visible, and else for one after it.
fn find_interrupted_writes(empty: &[u8], history: &CrashHistory) -> InterruptedWrites {
    const FIRST_ID: usize = 1000;
    let CrashHistory { changes, first_visible, chunk_ids } = history;
    let (version, next_chunk) = match first_visible {
        0 => (FIRST_ID, chunk_ids.start),
        _ => (FIRST_ID + changes.len(), chunk_ids.end),
    };
    let mut metadata = empty.to_vec();
    let chunk_table = metadata.windows(4).position(|name| name == b"CHNK").unwrap() + 16;
    metadata[8..16].copy_from_slice(&(version as u64).to_be_bytes());
    metadata[chunk_table..chunk_table + 8].copy_from_slice(&next_chunk.to_be_bytes());

    let lines = (FIRST_ID..).zip(changes).skip(*first_visible);
    let log: String = lines.map(|(id, c)| format!("{id}: {}|{}\n", c.time, c.text)).collect();
    let chunkservers = IdleChunkservers::default();
    let appended = Volume::new(&metadata, &log).start(&chunkservers);

    let mut locked = Vec::new();
    let mut new_chunks = BTreeMap::new();
    let mut versions = chunkservers.results.take();
    for change in &appended {
        let numbers = change.split(['(', ',', ')']).filter_map(|field| field.parse().ok());
        match Vec::<u64>::from_iter(numbers)[..] {
            [chunk] => locked.push(chunk),
            [inode, index, previous, chunk] => {
                locked.push(chunk);
                let predecessors = chunkservers.predecessors.borrow();
                let is_original = |(id, _): &&Replica| {
                    *id == previous && versions.iter().all(|(other, _)| other != id)
                };
                let original = predecessors.iter().find(is_original).copied();
                versions.extend(original);

                let mut later =
                    changes.iter().skip_while(|c| written_chunk(&c.text) != Some(chunk));
                if !later.any(|c| c.text.starts_with("SNAPSHOT") || c.text.starts_with("APPEND")) {
                    new_chunks.insert(chunk, (inode, index, previous));
                }
            }
            _ => {}
        }
    }
    InterruptedWrites { appended, locked, new_chunks, versions }
}

/// How a changelog treats the new chunks of writes that a crash interrupted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChunkTreatment {
    /// Only their locks are released.
    UnlockOnly,
    /// It has all the changes that the start check has appended.
    AsAppended,
    /// They are rolled back.
    RollBack,
    /// The write never happened. The chunk's ID is still used up, and the file is as long as the
    /// write made it.
    NeverWritten,
}

/// Returns one changelog with `initial_changes` and all `histories`, in which the new chunks of
/// interrupted writes get `treatment`.
fn render_changelog(
    treatment: ChunkTreatment,
    initial_changes: &[GeneratedChange],
    histories: &[CrashHistory],
    found: &[InterruptedWrites],
) -> String {
    let mut log = String::new();
    let mut number = 0;
    let mut add = |time: u32, change: &str| {
        number += 1;
        writeln!(log, "{number}: {time}|{change}").unwrap();
    };
    initial_changes.iter().for_each(|c| add(c.time, &c.text));
    for (history, InterruptedWrites { appended, locked, new_chunks: first, .. }) in
        histories.iter().zip(found)
    {
        for GeneratedChange { time, text, grown_length: grown } in &history.changes {
            let Some((chunk, (inode, ..))) = written_chunk(text)
                .and_then(|c| first.get_key_value(&c))
                .filter(|_| treatment == ChunkTreatment::NeverWritten)
            else {
                add(*time, text);
                continue;
            };
            if let Some(length) = grown {
                add(*time, &format!("LENGTH({inode},{length},0)"));
            }
            add(*time, &format!("CHUNKADD({chunk},1,0)"));
        }

        let time = history.changes.last().unwrap().time;
        if treatment == ChunkTreatment::AsAppended {
            appended.iter().for_each(|change| add(time, change));
            continue;
        }
        for chunk in locked {
            match first.get(chunk).filter(|_| treatment == ChunkTreatment::RollBack) {
                Some((inode, index, previous)) => {
                    add(time, &format!("ROLLBACK({inode},{index},{previous},{chunk})"))
                }
                None => add(time, &format!("UNLOCK({chunk})")),
            }
        }
    }
    log
}

/// Returns a file's line of the metadata dump with `chunk` replaced by `previous`, where 0 is a hole,
/// and with trailing holes removed.
fn dump_line_without_chunk(line: &str, chunk: u64, previous: u64) -> String {
    let (head, chunks) = line.rsplit_once("|c:(").unwrap();
    let mut chunks: Vec<&str> = chunks.trim_end_matches(')').split(',').collect();
    let name = format!("{chunk:016X}");
    let previous = if previous == 0 { "N".to_owned() } else { format!("{previous:016X}") };
    chunks.iter_mut().filter(|c| **c == name).for_each(|c| *c = &previous);
    let kept = chunks.iter().rposition(|c| *c != "N").map_or(0, |last| last + 1);
    format!("{head}|c:({})", chunks[..kept].join(","))
}

/// Has `master` replay the histories with each [`ChunkTreatment`], and checks that a rollback
/// equals a write that never began and changes nothing else.
///
/// Returns the number of chunks rolled back, or a description of the first difference.
fn verify_rollbacks(
    master: &RealMfsmaster,
    initial_changes: &[GeneratedChange],
    histories: &[CrashHistory],
    found: &[InterruptedWrites],
    purged_chunks: &BTreeSet<u64>,
) -> Result<usize, String> {
    let replay =
        |treatment| master.replay(&render_changelog(treatment, initial_changes, histories, found));
    let unlocked = replay(ChunkTreatment::UnlockOnly).unwrap_or_else(|error| {
        panic!("mfsmaster {} does not write such histories: {error}", master.version)
    });
    for (chunk, version) in found.iter().flat_map(|f| &f.versions) {
        if dumped_version(&unlocked, *chunk) != *version {
            return Err(format!("chunk {chunk:X} does not have version {version}"));
        }
    }

    replay(ChunkTreatment::AsAppended)?;
    let rolled_back = replay(ChunkTreatment::RollBack)?;
    let never_written = replay(ChunkTreatment::NeverWritten)?;
    if let Some((key, line)) =
        rolled_back.iter().find(|(key, line)| never_written.get(*key) != Some(line))
    {
        return Err(format!(
            "not as if the write had never begun:\n{line}\n{:?}",
            never_written.get(key)
        ));
    }

    let mut expected = unlocked;
    let mut count = 0;
    for (chunk, (inode, _, previous)) in found.iter().flat_map(|f| &f.new_chunks) {
        // MooseFS 4 also dumps how many files refer to a chunk.
        for chunk in [chunk, previous].into_iter().filter(|chunk| **chunk != 0) {
            let key = format!("CHUNi:0x{chunk:016X}");
            expected.insert(key.clone(), rolled_back.get(&key).ok_or("no chunk")?.clone());
        }

        // A later history has emptied the trash.
        if purged_chunks.contains(chunk) {
            continue;
        }
        let file =
            expected.get_mut(&format!("NODEi:{inode:>10}")).ok_or(format!("no file {inode}"))?;
        let empty = dump_line_without_chunk(file, *chunk, *previous);
        if *file == empty {
            return Err(format!("chunk {chunk:X} is not there: {file}"));
        }
        *file = empty;
        count += 1;
    }

    match expected.iter().find(|(key, line)| rolled_back.get(*key) != Some(line)) {
        Some((key, line)) => {
            Err(format!("more than the place differs:\n{line}\n{:?}", rolled_back.get(key)))
        }
        None if expected.len() != rolled_back.len() => Err("there is more than before".into()),
        None => Ok(count),
    }
}

/// Generates the initial changes and `count` histories from `seed`. The last value lists the chunks
/// of the files that they purge.
fn generate_histories(
    seed: u64,
    is_moosefs_4: bool,
    count: usize,
) -> (Vec<GeneratedChange>, Vec<CrashHistory>, BTreeSet<u64>) {
    let mut generator = HistoryGenerator::new(seed, 1_900_000_000, is_moosefs_4);
    let initial_changes = generator.initial_changes();
    let histories = (0..count).map(|_| generator.next_history()).collect();
    (initial_changes, histories, generator.purged_chunks)
}

// The test prints what it verified with which mfsmaster.
#[allow(clippy::print_stdout)]
#[test]
fn rolled_back_write_equals_one_that_never_began() {
    let history_count =
        std::env::var("HISTORIES").ok().map_or(200, |n| n.parse::<usize>().unwrap());
    for master in RealMfsmaster::find_all() {
        let chunkserver = "1: 1|SETMETAID(1)\n2: 1|CSDBOP(0,2130706433,9422,1)\n";
        let empty = master.save(b"MFSM NEW", chunkserver).unwrap();
        let mut seed = 0;
        let mut verified = 0;
        let mut writes = 0;
        let mut rolled_back = 0;
        while verified < history_count {
            let (initial_changes, histories, purged) = generate_histories(
                seed,
                master.version.starts_with('4'),
                HISTORIES_PER_LOG.min(history_count - verified),
            );
            let found: Vec<InterruptedWrites> =
                histories.iter().map(|history| find_interrupted_writes(&empty, history)).collect();
            rolled_back += verify_rollbacks(&master, &initial_changes, &histories, &found, &purged)
                .unwrap_or_else(|error| panic!("{}, seed {seed}: {error}", master.version));
            writes += found.iter().map(|f| f.locked.len()).sum::<usize>();
            verified += histories.len();
            seed += 1;
        }

        println!(
            "mfsmaster {}: {verified} histories, {writes} writes in progress, {rolled_back} new \
             chunks taken back, none wrongly",
            master.version
        );
        assert!(rolled_back * 10 > verified, "too few to prove anything: {rolled_back}");
    }
}

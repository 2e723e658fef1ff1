//! Verifies the rollback of new chunks against the real mfsmaster. The entry point is
//! [`verify_rollbacks`].
//!
//! mfsmaster replays generated histories, each followed by what the start check appends to it. The
//! result must be the same as if the write had never begun. `HISTORIES=20000` generates more than
//! the default of 200.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::histories::{CrashHistory, GeneratedChange, HistoryGenerator};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::{lossy_text, unix_seconds};

/// The number of histories in one changelog. They are batched because a start of mfsmaster takes a
/// second however little it reads.
const HISTORIES_PER_LOG: usize = 1000;

impl RealMfsmaster {
    /// Replays `changelog` on an empty file system with `mfsmaster restore`, which uses no network.
    ///
    /// Returns the lines of the resulting metadata dump, keyed by the inode or chunk that each
    /// describes. The error is mfsmaster's complaint.
    fn replay(&self, changelog: &str) -> Result<BTreeMap<String, String>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        std::fs::create_dir(path("data")).unwrap();
        std::fs::write(path("data/metadata.mfs"), "MFSM NEW").unwrap();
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

        let dump = lossy_text(
            &self.command("mfsmetadump").arg(path("data/metadata.mfs")).output().unwrap().stdout,
        );
        assert!(dump.contains("MFS END OF FILE MARKER"), "{dump}");

        // Directories have no chunks, and the root directory has the time of this run.
        let is_relevant = |line: &str| !line.starts_with('#') && !line.starts_with("NODE|k:D");
        let key = |line: &str| {
            line.split('|').find(|f| f.starts_with("i:")).map(|id| format!("{}{id}", &line[..4]))
        };
        Ok(dump
            .lines()
            .filter(|l| is_relevant(l))
            .map(|l| (key(l).unwrap_or_else(|| l.to_owned()), l.to_owned()))
            .collect())
    }
}

/// The writes that the start check finds in progress at the end of a history.
struct InterruptedWrites {
    /// The chunks that are still locked.
    locked: Vec<u64>,
    /// The locked chunks that are to be rolled back, each with its inode and its index in the file.
    new_chunks: BTreeMap<u64, (u64, u64)>,
}

/// Runs the start check's search for locks on the visible part of `history`, with timestamps
/// shifted so that it ended five seconds ago.
fn find_interrupted_writes(history: &CrashHistory) -> InterruptedWrites {
    let dir = tempfile::tempdir().unwrap();
    let CrashHistory { changes, first_visible: seen } = history;
    let time = |change: &GeneratedChange| {
        unix_seconds() - 5 + u64::from(change.time) - u64::from(changes.last().unwrap().time)
    };
    let lines = changes
        .iter()
        .enumerate()
        .skip(*seen)
        .map(|(n, c)| format!("{}: {}|{}\n", 1000 + n, time(c), c.text));
    std::fs::write(dir.path().join("changelog.0.mfs"), lines.collect::<String>()).unwrap();

    let (in_progress, new_chunks) =
        node::metadata::locks::find_writes_in_progress(dir.path(), 1000 + changes.len() as u64)
            .unwrap();
    InterruptedWrites {
        locked: in_progress.locked_chunks.into_keys().collect(),
        new_chunks: new_chunks.into_iter().map(|new| (new.chunk, (new.inode, new.index))).collect(),
    }
}

/// How a changelog treats the new chunks of writes that a crash interrupted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChunkTreatment {
    /// Only their locks are released.
    UnlockOnly,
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
    for (history, InterruptedWrites { locked, new_chunks: first }) in histories.iter().zip(found) {
        for GeneratedChange { time, text, grown_length: grown } in &history.changes {
            let chunk =
                text.strip_prefix("WRITE(").and_then(|t| t.rsplit(':').next()?.parse().ok());
            let Some((chunk, (inode, _))) = chunk
                .and_then(|c: u64| first.get_key_value(&c))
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
        for chunk in locked {
            match first.get(chunk).filter(|_| treatment == ChunkTreatment::RollBack) {
                Some((inode, index)) => add(time, &format!("ROLLBACK({inode},{index},0,{chunk})")),
                None => add(time, &format!("UNLOCK({chunk})")),
            }
        }
    }
    log
}

/// Returns a file's line of the metadata dump with `chunk` replaced by a hole, and with trailing
/// holes removed.
fn dump_line_without_chunk(line: &str, chunk: u64) -> String {
    let (head, chunks) = line.rsplit_once("|c:(").unwrap();
    let mut chunks: Vec<&str> = chunks.trim_end_matches(')').split(',').collect();
    let name = format!("{chunk:016X}");
    chunks.iter_mut().filter(|c| **c == name).for_each(|c| *c = "N");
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
) -> Result<usize, String> {
    let replay =
        |treatment| master.replay(&render_changelog(treatment, initial_changes, histories, found));
    let unlocked = replay(ChunkTreatment::UnlockOnly).unwrap_or_else(|error| {
        panic!("mfsmaster {} does not write such histories: {error}", master.version)
    });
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
    for (chunk, (inode, _)) in found.iter().flat_map(|f| &f.new_chunks) {
        let file =
            expected.get_mut(&format!("NODEi:{inode:>10}")).ok_or(format!("no file {inode}"))?;
        let empty = dump_line_without_chunk(file, *chunk);
        if *file == empty {
            return Err(format!("chunk {chunk:X} is not there: {file}"));
        }
        *file = empty;
        // MooseFS 4 also dumps how many files refer to a chunk.
        let key = format!("CHUNi:0x{chunk:016X}");
        expected.insert(key.clone(), rolled_back.get(&key).ok_or("no chunk")?.clone());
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

/// Generates the initial changes and `count` histories from `seed`.
fn generate_histories(
    seed: u64,
    is_moosefs_4: bool,
    count: usize,
) -> (Vec<GeneratedChange>, Vec<CrashHistory>) {
    let mut generator = HistoryGenerator::new(seed, 1_900_000_000, is_moosefs_4);
    (generator.initial_changes(), (0..count).map(|_| generator.next_history()).collect())
}

// The test prints what it verified with which mfsmaster.
#[allow(clippy::print_stdout)]
#[test]
fn rolled_back_write_equals_one_that_never_began() {
    let history_count =
        std::env::var("HISTORIES").ok().map_or(200, |n| n.parse::<usize>().unwrap());
    for master in RealMfsmaster::find_all() {
        let mut seed = 0;
        let mut verified = 0;
        let mut writes = 0;
        let mut rolled_back = 0;
        while verified < history_count {
            let (initial_changes, histories) = generate_histories(
                seed,
                master.version.starts_with('4'),
                HISTORIES_PER_LOG.min(history_count - verified),
            );
            let found: Vec<InterruptedWrites> =
                histories.iter().map(find_interrupted_writes).collect();
            rolled_back += verify_rollbacks(&master, &initial_changes, &histories, &found)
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

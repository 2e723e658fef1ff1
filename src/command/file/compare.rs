//! Finds the chunks whose valid replicas have different contents, by their checksums. The entry
//! point is [`compare_replicas`].
//!
//! Files are compared in batches. A session with the master lists the chunks of a batch, and then all
//! chunkservers are asked in parallel. Equal digests settle most chunks. The others are observed
//! again, block by block, until [`Evidence`] decides.

mod evidence;
mod query;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::SocketAddrV4;
use std::thread;
use std::time::Duration;

use moosefs::protocol::files::{
    ChunkCopies, ChunkPosition, CopyHistogram, DirectoryEntry, FileSystemSession, TreeWalk,
};
use serde::Serialize;

use self::evidence::{Evidence, Verdict};
use super::repair_preflight::find_unavailable_storage;
use super::repair_targets::RepairTarget;
use crate::error::{Error, ErrorKind, Result};
use crate::health::repair::reasons_chunks_may_return;
use crate::plural::format_count;
use crate::report::format;
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// The number of files, and of chunk positions, in one batch.
const BATCH_SIZE: usize = 10_000;
/// How often a chunk is observed before it counts as not compared.
const MAX_OBSERVATIONS: u32 = 12;
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(200);

/// The result of comparing the replicas of some files.
#[derive(Default)]
pub struct Comparison {
    /// The files with a chunk that is missing or has a problem, ordered by path.
    pub files: Vec<ComparedFile>,
    /// The problem of each chunk that has one, by the chunk's id.
    pub problems: BTreeMap<u64, ChunkProblem>,
    pub counts: CopyHistogram,
    pub totals: ComparisonTotals,
    /// The reasons why there may be replicas that the master has not listed.
    pub unavailable: BTreeSet<String>,
}

pub struct ComparedFile {
    pub target: RepairTarget,
    pub missing_chunks: u32,
    /// The ids of the chunks that have a problem, by their position in the file.
    pub chunks: BTreeMap<u32, u64>,
}

pub enum ChunkProblem {
    Different(Difference),
    /// Holds the reason.
    NotCompared(String),
}

/// The replicas of a chunk, of which at least two differ.
pub struct Difference {
    pub version: u32,
    pub has_erasure_parts: bool,
    pub replicas: BTreeMap<SocketAddrV4, std::result::Result<Contents, String>>,
}

/// What a replica holds, as far as its checksums tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    /// A number from 1, which the identical replicas of a chunk share.
    pub variant: usize,
    /// The bytes up to the end of the last block that has anything but zeros.
    pub length: u64,
}

/// The numbers of chunks by outcome. A chunk that several files share counts once.
#[derive(Default, Serialize)]
pub struct ComparisonTotals {
    pub identical: u64,
    pub different: u64,
    pub not_compared: u64,
    pub single_replica: u64,
    pub erasure_coded: u64,
}

impl Comparison {
    /// Returns the chunks whose replicas differ, with their ids.
    pub fn differences(&self) -> impl Iterator<Item = (u64, &Difference)> {
        self.problems.keys().filter_map(|chunk| Some((*chunk, self.difference_of(*chunk)?)))
    }

    pub fn difference_of(&self, chunk: u64) -> Option<&Difference> {
        match self.problems.get(&chunk)? {
            ChunkProblem::Different(difference) => Some(difference),
            ChunkProblem::NotCompared(_) => None,
        }
    }

    /// Returns the files that have a chunk whose replicas differ.
    pub fn differing_files(&self) -> impl Iterator<Item = &ComparedFile> {
        let differs = |chunk: &u64| self.difference_of(*chunk).is_some();
        self.files.iter().filter(move |file| file.chunks.values().any(differs))
    }

    /// Fails if some replicas were not compared, and names each reason once.
    pub fn ensure_complete(&self) -> Result<()> {
        let mut reasons = BTreeSet::from_iter(self.unavailable.iter().map(String::as_str));
        for problem in self.problems.values() {
            match problem {
                ChunkProblem::NotCompared(reason) => reasons.extend([reason.as_str()]),
                ChunkProblem::Different(difference) => {
                    let replicas = difference.replicas.values();
                    reasons.extend(replicas.filter_map(|r| Some(r.as_ref().err()?.as_str())));
                }
            }
        }
        if reasons.is_empty() {
            return Ok(());
        }

        let reasons = Vec::from_iter(reasons).join("\n  ");
        Err(Error::new(
            ErrorKind::Incomplete,
            format!("not all replicas were compared:\n  {reasons}"),
        )
        .hint("check `mfsctl status`, and run the same command again"))
    }
}

/// The files that remain to be compared.
pub struct FileQueue {
    files: VecDeque<RepairTarget>,
    walk: TreeWalk,
    /// The number of files at the start, for the progress.
    total: u64,
}

impl FileQueue {
    pub fn of_files(files: &[RepairTarget]) -> Self {
        let total = files.len() as u64;
        Self { files: files.to_vec().into(), walk: TreeWalk::new(Vec::new()), total }
    }

    /// Looks `paths` up, and queues the files at and below them.
    pub fn below_paths(session: &mut FileSystemSession, paths: &[Vec<u8>]) -> Result<Self> {
        let mut files = VecDeque::new();
        let mut directories = Vec::new();
        let mut total = 0;
        for (path, entry) in paths.iter().zip(files::lookup_paths(session, paths)?) {
            if entry.attr.is_directory() {
                total += u64::from(session.query_stats(entry.inode)?.files);
                directories.push((path.strip_suffix(b"/").unwrap_or(path).to_vec(), entry.inode));
            } else {
                total += 1;
                files.push_back(RepairTarget { path: path.clone(), inode: entry.inode });
            }
        }
        Ok(Self { files, walk: TreeWalk::new(directories), total })
    }

    /// Takes the next [`BATCH_SIZE`] files, or those that are left.
    fn take_batch(&mut self, session: &mut FileSystemSession) -> Result<Vec<RepairTarget>> {
        let as_target = |(path, entry): (Vec<u8>, DirectoryEntry)| {
            entry.attr.is_file().then_some(RepairTarget { path, inode: entry.inode })
        };
        while self.files.len() < BATCH_SIZE
            && let Some(entries) = session.continue_walk(&mut self.walk)?
        {
            self.files.extend(entries.into_iter().filter_map(as_target));
        }
        Ok(self.files.drain(..self.files.len().min(BATCH_SIZE)).collect())
    }
}

/// Compares the replicas of all chunks of the files in `queue`. `dead` names the nodes and disks
/// that will never return. Changes nothing.
pub fn compare_replicas(
    operation: &mut Operation,
    mut queue: FileQueue,
    dead: &[String],
) -> Result<Comparison> {
    let mut run = ComparisonRun {
        operation,
        dead,
        result: Comparison::default(),
        settled: ChunkSet::default(),
    };
    run.result.unavailable.extend(find_unavailable_storage(run.operation, dead)?);

    let mut files_done = 0.0;
    loop {
        let (batch, counts) = run.in_session(|session| {
            let batch = queue.take_batch(session)?;
            let inodes = Vec::from_iter(batch.iter().map(|file| file.inode));
            Ok((batch, session.count_copies(&inodes)?))
        })?;
        if batch.is_empty() {
            break;
        }

        let batch_size = batch.len() as f64;
        run.compare_files(&batch, &counts, |batch_fraction| {
            (files_done + batch_fraction * batch_size) / queue.total.max(1) as f64
        })?;
        files_done += batch_size;
    }

    run.result.unavailable.extend(find_unavailable_storage(run.operation, dead)?);
    run.result.files.sort_by(|a, b| a.target.path.cmp(&b.target.path));
    Ok(run.result)
}

/// Chunks with their positions. A chunk that files share appears once for each.
type PlacedChunks = Vec<(ChunkPosition, ChunkCopies)>;

struct ComparisonRun<'a, 'o> {
    operation: &'a mut Operation<'o>,
    dead: &'a [String],
    result: Comparison,
    /// The chunks without a problem, which are skipped when a snapshot leads to them again.
    settled: ChunkSet,
}

impl ComparisonRun<'_, '_> {
    /// Runs `work` in a new session, unless the operator has interrupted the command. A session
    /// cannot stay open while the chunkservers are asked, because the master drops a silent client.
    fn in_session<T>(
        &mut self,
        work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
    ) -> Result<T> {
        self.ensure_not_interrupted()?;
        files::with_operation_session(self.operation, work)
    }

    fn ensure_not_interrupted(&self) -> Result<()> {
        if self.operation.interrupt.is_requested() {
            return Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"));
        }
        Ok(())
    }

    /// Compares a batch of files, whose chunks `counts` has counted. `overall_progress` converts
    /// the fraction of the batch that is done.
    fn compare_files(
        &mut self,
        batch: &[RepairTarget],
        counts: &[Option<CopyHistogram>],
        overall_progress: impl Fn(f64) -> f64,
    ) -> Result<()> {
        let counted = || batch.iter().zip(counts).filter_map(|(file, c)| Some((file, (*c)?)));
        let total: u64 = counted().map(|(_, c)| u64::from(c.total_chunks() + c.holes)).sum();
        let mut positions = counted().flat_map(|(file, counts)| counts.positions(file.inode));

        let mut affected = BTreeMap::<_, BTreeMap<u32, u64>>::new();
        let mut done = 0;
        while let part = Vec::from_iter(positions.by_ref().take(BATCH_SIZE))
            && !part.is_empty()
        {
            self.show_progress(overall_progress(done as f64 / total as f64));
            for (position, chunk) in self.compare_chunks(&part)? {
                affected.entry(position.file).or_default().insert(position.index, chunk);
            }
            done += part.len();
        }

        for (file, counts) in counted() {
            self.result.counts = self.result.counts.merged_with(&counts);

            let missing_chunks = counts.missing();
            let chunks = affected.get(&file.inode).cloned().unwrap_or_default();
            if missing_chunks > 0 || !chunks.is_empty() {
                let target = file.clone();
                self.result.files.push(ComparedFile { target, missing_chunks, chunks });
            }
        }
        Ok(())
    }

    fn show_progress(&self, fraction: f64) {
        let ComparisonTotals { identical, different, .. } = self.result.totals;
        let note = format_count(format::format_number(identical + different), "chunk");
        files::show_file_progress(&self.operation.monitor, "comparing", fraction, note);
    }

    /// Compares the chunks at `positions`. Returns those that have a problem, with their ids.
    fn compare_chunks(&mut self, positions: &[ChunkPosition]) -> Result<Vec<(ChunkPosition, u64)>> {
        let mut affected = Vec::new();
        let mut open = self.list_chunks(positions)?;
        self.remove_decided(&mut open, &mut affected);

        let digests = query::query_digests(self.operation, &distinct_chunks(&open));
        self.ensure_not_interrupted()?;
        for (chunk, answers) in digests {
            let first = answers.values().next();
            if answers.values().all(|answer| answer.is_ok() && Some(answer) == first) {
                self.record(chunk, Verdict::Identical);
            }
        }
        self.remove_decided(&mut open, &mut affected);

        let mut evidence = BTreeMap::new();
        for observation in 0..MAX_OBSERVATIONS {
            if open.is_empty() {
                break;
            }
            let positions = Vec::from_iter(open.iter().map(|(position, _)| *position));
            let locked =
                if observation == 0 { BTreeSet::new() } else { self.await_writes(&positions)? };

            // Replicas may have been moved, and a write may have replaced the chunk.
            open = self.list_chunks(&positions)?;
            self.remove_decided(&mut open, &mut affected);

            let unlocked = open.iter().filter(|(position, _)| !locked.contains(position));
            self.observe(&distinct_chunks(unlocked), &mut evidence)?;
            self.remove_decided(&mut open, &mut affected);
        }

        for chunk in distinct_chunks(&open).into_keys() {
            self.record(chunk, evidence.remove(&chunk).unwrap_or_default().give_up());
        }
        self.remove_decided(&mut open, &mut affected);
        Ok(affected)
    }

    /// Returns the chunks at `positions`, and notes the chunkservers whose replicas the master cannot
    /// list at this moment.
    fn list_chunks(&mut self, positions: &[ChunkPosition]) -> Result<PlacedChunks> {
        let (chunks, master_report) = self.in_session(|session| {
            Ok((session.query_chunks(positions)?, session.query_master_report()?))
        })?;
        let reasons = reasons_chunks_may_return(self.operation.cluster, &master_report, self.dead);
        self.result.unavailable.extend(reasons);

        let placed = positions.iter().zip(chunks);
        Ok(placed.filter_map(|(position, chunk)| Some((*position, chunk?))).collect())
    }

    /// Waits until the current writes to the chunks at `positions` have ended. Returns the positions
    /// that have stayed locked.
    fn await_writes(&mut self, positions: &[ChunkPosition]) -> Result<BTreeSet<ChunkPosition>> {
        thread::sleep(OBSERVATION_INTERVAL);
        let unlocked = self.in_session(|session| Ok(session.wait_until_unlocked(positions)?))?;

        let locked = positions.iter().zip(unlocked).filter(|(_, is_unlocked)| !is_unlocked);
        Ok(locked.map(|(position, _)| *position).collect())
    }

    /// Adds the current checksums of `chunks` to their evidence, and records the verdicts that follow.
    fn observe(
        &mut self,
        chunks: &BTreeMap<u64, &ChunkCopies>,
        evidence: &mut BTreeMap<u64, Evidence>,
    ) -> Result<()> {
        let checksums = query::query_checksums(self.operation, chunks);
        self.ensure_not_interrupted()?;

        for (id, answers) in checksums {
            if let Some(verdict) = evidence.entry(id).or_default().add(chunks[&id], answers) {
                self.record(id, verdict);
            }
        }
        Ok(())
    }

    fn record(&mut self, chunk: u64, verdict: Verdict) {
        let totals = &mut self.result.totals;
        match verdict {
            Verdict::Identical => {
                totals.identical += 1;
                self.settled.insert(chunk);
            }
            Verdict::Problem(problem) => {
                match problem {
                    ChunkProblem::Different(_) => totals.different += 1,
                    ChunkProblem::NotCompared(_) => totals.not_compared += 1,
                }
                self.result.problems.insert(chunk, problem);
            }
        }
    }

    /// Removes from `open` the chunks that have a verdict, or fewer than two replicas. Those with a
    /// problem are added to `affected`.
    fn remove_decided(
        &mut self,
        open: &mut PlacedChunks,
        affected: &mut Vec<(ChunkPosition, u64)>,
    ) {
        open.retain(|(position, chunk)| {
            if self.result.problems.contains_key(&chunk.chunk) {
                affected.push((*position, chunk.chunk));
                return false;
            }
            if self.settled.contains(chunk.chunk) || !chunk.is_readable() {
                return false;
            }

            match chunk.readable_replicas().count() {
                0 => self.result.totals.erasure_coded += 1,
                1 => self.result.totals.single_replica += 1,
                _ => return true,
            }
            self.settled.insert(chunk.chunk);
            false
        });
    }
}

/// Returns each of the chunks once, by its id.
fn distinct_chunks<'a>(
    placed: impl IntoIterator<Item = &'a (ChunkPosition, ChunkCopies)>,
) -> BTreeMap<u64, &'a ChunkCopies> {
    placed.into_iter().map(|(_, chunk)| (chunk.chunk, chunk)).collect()
}

/// A set of chunk ids. A master assigns them consecutively, so each takes only a few bits.
#[derive(Default)]
struct ChunkSet(HashMap<u64, u64>);

impl ChunkSet {
    fn insert(&mut self, chunk: u64) {
        *self.0.entry(chunk / 64).or_default() |= 1 << (chunk % 64);
    }

    fn contains(&self, chunk: u64) -> bool {
        self.0.get(&(chunk / 64)).is_some_and(|bits| bits & (1 << (chunk % 64)) != 0)
    }
}

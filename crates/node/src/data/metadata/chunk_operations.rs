//! Finds the chunk operations that mfsmaster has logged but no chunkserver has performed. The entry
//! point is [`OperationCheck::run`].
//!
//! mfsmaster logs an operation before it orders the chunkservers to perform it. If it dies in
//! between, a file refers to a chunk, or to a version of it, that exists nowhere. Such an operation
//! is undone with the change that mfsmaster itself logs after a failed one.
//!
//! A write is acknowledged only after its UNLOCK, so undoing an operation that has none loses
//! nothing. The chunkservers confirm that they lack its result, and still have what it replaced.

pub mod history;
pub mod postponed;
mod saved;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::path::Path;

use moosefs::metadata::ChangeStamp;

use super::base::BaseMetadata;
use crate::host::machine::unix_time;
use crate::log_message;
use history::{ChunkHistory, LoggedOperation, Version};
use saved::SavedMetadata;

/// Witnesses are not asked about older writes, because they can answer only for the last three
/// minutes.
const MAX_WITNESSED_AGE_SECONDS: u64 = 150;
const MAX_FUTURE_SECONDS: u64 = 30;
/// A failover does not read a larger table of chunks, with about two million of them, merely to
/// learn which versions to ask for.
const MAX_FAILOVER_TABLE_BYTES: u64 = 32 << 20;

/// A chunk ID and a version.
pub type Replica = (u64, u32);

/// A place for a chunk in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub inode: u64,
    pub index: u64,
}

/// The writes that had not finished at the end of the changelogs.
#[derive(Debug, Default)]
pub struct WritesInProgress {
    /// The first of the consecutive changes that were read.
    pub first_id: u64,
    pub last_change: Option<ChangeStamp>,
    /// The chunks that were locked and not unlocked, each with the time of its lock.
    pub locked_chunks: BTreeMap<u64, u64>,
    /// Those of them on which mfsmaster has ordered an operation, each with its position in the
    /// file, if the change names that.
    pub operations: BTreeMap<u64, Option<Position>>,
}

/// An operation that never ended, with everything that is needed to undo it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkOperation {
    /// The last change that names the chunk.
    pub change: ChangeStamp,
    pub result: Replica,
    /// What it replaced. `None` for a hole, or beyond the end of a file.
    pub predecessor: Option<Replica>,
    /// Where it put a new chunk. `None` if it only raised a version.
    pub position: Option<Position>,
}

impl ChunkOperation {
    /// Returns the change that undoes the operation. A ROLLBACK also releases the chunk's lock.
    pub fn undoing_change(&self) -> String {
        let (chunk, _) = self.result;
        let (previous, previous_version) = self.predecessor.unwrap_or_default();
        match self.position {
            Some(Position { inode, index }) => {
                format!("ROLLBACK({inode},{index},{previous},{chunk})")
            }
            None => format!("SETVERSION({chunk},{previous_version})"),
        }
    }
}

/// What the chunkservers have answered.
#[derive(Debug, Default)]
pub struct ReplicaSearch {
    pub found: BTreeSet<Replica>,
    /// The chunkservers that run without chunk commit, and so cannot answer.
    pub without_library: Vec<SocketAddrV4>,
    /// Why some other chunkserver has given no certain answer.
    pub failure: Option<String>,
}

/// The means to find out what the chunkservers have on their disks.
pub trait ReplicaFinder {
    /// Returns whether this machine has just booted, and did so after the Unix time `time`.
    fn has_booted_since(&self, time: u64) -> bool;

    /// Asks `servers` for the `wanted` replicas, until all are found or all servers have answered.
    /// With `waits_for_boot`, servers that are not up yet get some minutes.
    fn find_replicas(
        &self,
        servers: &BTreeSet<SocketAddrV4>,
        wanted: &[Replica],
        waits_for_boot: bool,
    ) -> ReplicaSearch;

    /// Asks the witnesses on the machines of `servers` for new `chunks`, and returns those that
    /// they certainly lack. The error says why that is not certain.
    fn find_absent_through_witnesses(
        &self,
        servers: &[SocketAddrV4],
        chunks: &[u64],
    ) -> Result<Vec<u64>, String>;
}

/// What a start does about the operations that never ended.
#[derive(Debug, Default)]
pub struct OperationVerdict {
    pub to_undo: Vec<ChunkOperation>,
    /// Those for which a chunkserver's answer is missing.
    pub undecided: Vec<ChunkOperation>,
}

/// The check of the operations at the end of the changelogs in `data`.
pub struct OperationCheck<'a> {
    pub data: &'a Path,
    /// The metadata file that mfsmaster is to load.
    pub base: &'a BaseMetadata,
    /// The ID after the last change.
    pub next_id: u64,
    pub writes: &'a WritesInProgress,
    pub finder: &'a dyn ReplicaFinder,
}

impl OperationCheck<'_> {
    /// Decides on the operations of the writes in progress, and on those that an earlier start has
    /// `postponed`.
    ///
    /// # Errors
    /// Why nothing is certain, such as a file that cannot be read.
    pub fn run(&self, postponed: &[ChunkOperation]) -> Result<OperationVerdict, String> {
        if self.writes.operations.is_empty() && postponed.is_empty() {
            return Ok(OperationVerdict::default());
        }

        let saved = SavedMetadata::open(self.data, self.base)?;
        let mut history = ChunkHistory::of_writes(self.writes).after(&saved)?;
        history.follow(self.data, self.first_id(), self.next_id)?;
        let servers = history.chunkservers();
        if servers.is_empty() {
            return Err("no chunkserver is known".to_owned());
        }

        let last_time = self.writes.last_change.map_or(0, |last| last.time);
        let is_after_outage = self.finder.has_booted_since(last_time);
        let may_read_versions =
            is_after_outage || saved.chunk_table_bytes()? <= MAX_FAILOVER_TABLE_BYTES;
        let mut open = resolve_versions(&saved, history.open_operations(), may_read_versions)?;
        let mut postponed = postponed.to_vec();

        let wanted = open.iter().map(|(_, result)| *result);
        let wanted = Vec::from_iter(wanted.chain(postponed.iter().map(|earlier| earlier.result)));
        if wanted.is_empty() {
            return Ok(OperationVerdict::default());
        }

        let waits_for_boot = is_after_outage && !open.is_empty();
        let search = self.finder.find_replicas(&servers, &wanted, waits_for_boot);
        open.retain(|(_, result)| !search.found.contains(result));
        postponed.retain(|earlier| !search.found.contains(&earlier.result));

        if !search.without_library.is_empty() {
            let to_undo = self.ask_witnesses(&history, &open, &servers, &search);
            let to_undo = to_undo.unwrap_or_else(|reason| {
                log_uncertainty(&reason);
                Vec::new()
            });
            return Ok(OperationVerdict { to_undo, undecided: postponed });
        }

        let mut missing = self.find_predecessors(&saved, &history, &open)?;
        if search.failure.is_some() {
            missing.extend(postponed);
            return Ok(postpone(missing, &search));
        }

        match self.retain_unchanged(&saved, postponed) {
            Ok(unchanged) => missing.extend(unchanged),
            Err(reason) => log_uncertainty(&reason),
        }
        Ok(self.confirm(&servers, missing, waits_for_boot))
    }

    /// Returns the first change that the history of the writes in progress begins with.
    fn first_id(&self) -> u64 {
        self.base.version.min(self.writes.first_id)
    }

    /// Returns those of the `open` operations that put a chunk into a new file a moment ago, and
    /// whose chunk the witnesses of the chunkservers without the library do not find either.
    fn ask_witnesses(
        &self,
        history: &ChunkHistory,
        open: &[(LoggedOperation, Replica)],
        servers: &BTreeSet<SocketAddrV4>,
        search: &ReplicaSearch,
    ) -> Result<Vec<ChunkOperation>, String> {
        let now = unix_time().cast_unsigned();
        let recent = now.saturating_sub(MAX_WITNESSED_AGE_SECONDS)..=now + MAX_FUTURE_SECONDS;
        let mut new: Vec<ChunkOperation> = open
            .iter()
            .filter(|(logged, _)| recent.contains(&logged.change.time))
            .filter(|(logged, _)| history.fills_new_file(logged))
            .map(|(logged, result)| logged.with_replicas(*result, None))
            .collect();
        if new.is_empty() {
            return Ok(new);
        }

        if let Some(reason) = &search.failure {
            return Err(reason.clone());
        }
        for server in &search.without_library {
            if servers.iter().any(|other| other != server && other.ip() == server.ip()) {
                return Err(format!("there are two chunkservers at {}", server.ip()));
            }
        }

        let chunks = Vec::from_iter(new.iter().map(|operation| operation.result.0));
        let absent = self.finder.find_absent_through_witnesses(&search.without_library, &chunks)?;
        new.retain(|operation| absent.contains(&operation.result.0));
        Ok(new)
    }

    /// Finds out what each of the `open` operations has replaced. Leaves out those for which that
    /// is not certain, and those whose file may no longer have their chunk.
    fn find_predecessors(
        &self,
        saved: &SavedMetadata,
        history: &ChunkHistory,
        open: &[(LoggedOperation, Replica)],
    ) -> Result<Vec<ChunkOperation>, String> {
        // The saved files are read only if the changelogs are inconclusive, because it takes long.
        let inconclusive = open.iter().filter(|(logged, _)| {
            logged.position.is_some() && history.replaced_chunk(logged).is_none()
        });
        let positions = BTreeSet::from_iter(inconclusive.filter_map(|(logged, _)| logged.position));
        let mut complete = ChunkHistory::of_writes(self.writes).after(saved)?;
        if !positions.is_empty() {
            complete.set_saved_files(saved.read_files(&positions)?);
            complete.follow(self.data, self.first_id(), self.next_id)?;
        }

        let mut operations = Vec::new();
        let mut copies = Vec::new();
        for (logged, result @ (chunk, version)) in open {
            if logged.position.is_none() {
                operations.push(logged.with_replicas(*result, Some((*chunk, version - 1))));
                continue;
            }
            match history.replaced_chunk(logged).or_else(|| complete.replaced_chunk(logged)) {
                Some(0) => operations.push(logged.with_replicas(*result, None)),
                Some(original) => copies.push((logged, *result, original)),
                None => log_message(&format!(
                    "metadata: chunk {chunk:016X} may exist nowhere, and stays: its place in its \
                     file is not certain"
                )),
            }
        }
        if copies.is_empty() {
            return Ok(operations);
        }

        // A snapshot may have written to the original since it was copied.
        let originals = copies.iter().map(|(_, _, original)| *original);
        let mut history = ChunkHistory::new(originals.clone(), []).after(saved)?;
        history.follow(self.data, self.first_id(), self.next_id)?;
        let saved_versions = saved.read_versions(&originals.collect())?;
        for (logged, result, original) in copies {
            let version = history.version(original).resolve(saved_versions.get(&original));
            if let Some(version) = version
                && history.is_unchanged_since(original, logged.change)
            {
                operations.push(logged.with_replicas(result, Some((original, version))));
            }
        }
        Ok(operations)
    }

    /// Returns those of the `postponed` operations that have remained the last one on their chunk,
    /// on its predecessor and at its position.
    fn retain_unchanged(
        &self,
        saved: &SavedMetadata,
        mut postponed: Vec<ChunkOperation>,
    ) -> Result<Vec<ChunkOperation>, String> {
        let Some(first_id) = postponed.iter().map(|operation| operation.change.id).min() else {
            return Ok(postponed);
        };

        let chunks_of = |operation: &ChunkOperation| {
            operation.predecessor.into_iter().chain([operation.result]).map(|(chunk, _)| chunk)
        };
        let positions =
            BTreeSet::from_iter(postponed.iter().filter_map(|earlier| earlier.position));
        let mut history =
            ChunkHistory::new(postponed.iter().flat_map(chunks_of), positions.clone())
                .after(saved)?;
        history.set_saved_files(saved.read_files(&positions)?);
        history.follow(self.data, first_id.min(self.base.version), self.next_id)?;

        postponed.retain(|operation| {
            let (chunk, _) = operation.result;
            history.last_change(chunk) == Some(operation.change)
                && chunks_of(operation).all(|id| history.is_unchanged_since(id, operation.change))
                && operation.position.is_none_or(|position| history.has_chunk(position, chunk))
        });
        Ok(postponed)
    }

    /// Decides on operations whose result no chunkserver has. One is undone if its predecessor
    /// exists, and its successor does not, which would show that changes were lost.
    fn confirm(
        &self,
        servers: &BTreeSet<SocketAddrV4>,
        mut missing: Vec<ChunkOperation>,
        waits_for_boot: bool,
    ) -> OperationVerdict {
        if missing.is_empty() {
            return OperationVerdict::default();
        }

        let successor = |operation: &ChunkOperation| (operation.result.0, operation.result.1 + 1);
        let predecessors = missing.iter().filter_map(|operation| operation.predecessor);
        let wanted = BTreeSet::from_iter(missing.iter().map(successor).chain(predecessors));
        let search = self.finder.find_replicas(servers, &Vec::from_iter(wanted), waits_for_boot);

        missing.retain(|operation| !search.found.contains(&successor(operation)));
        if search.failure.is_some() || !search.without_library.is_empty() {
            return postpone(missing, &search);
        }
        missing.retain(|operation| {
            operation.predecessor.is_none_or(|predecessor| search.found.contains(&predecessor))
        });
        OperationVerdict { to_undo: missing, undecided: Vec::new() }
    }
}

/// Returns each operation with its result. Leaves out those whose version is unknown, and a
/// SETVERSION that did not raise the version by one.
fn resolve_versions(
    saved: &SavedMetadata,
    operations: Vec<LoggedOperation>,
    may_read_versions: bool,
) -> Result<Vec<(LoggedOperation, Replica)>, String> {
    let old_chunks = operations
        .iter()
        .filter(|logged| may_read_versions && matches!(logged.before, Version::AboveSaved(_)))
        .map(|logged| logged.chunk);
    let saved_versions = saved.read_versions(&old_chunks.collect())?;

    let resolve = |logged: LoggedOperation| {
        let saved_version = saved_versions.get(&logged.chunk);
        let version = logged.after.resolve(saved_version)?;
        let is_next = logged.before.resolve(saved_version)? + 1 == version;
        is_next.then_some((logged, (logged.chunk, version)))
    };
    Ok(operations.into_iter().filter_map(resolve).collect())
}

/// Returns the verdict that leaves `operations` to a later start, because `search` is incomplete.
fn postpone(operations: Vec<ChunkOperation>, search: &ReplicaSearch) -> OperationVerdict {
    if let Some(reason) = &search.failure
        && !operations.is_empty()
    {
        log_uncertainty(reason);
    }
    OperationVerdict { to_undo: Vec::new(), undecided: operations }
}

/// Logs that operations stay as they are, for `reason`.
pub(super) fn log_uncertainty(reason: &str) {
    log_message(&format!(
        "metadata: chunk operations were in progress, and it is not certain that no chunkserver \
         has performed them ({reason}): they stay"
    ));
}

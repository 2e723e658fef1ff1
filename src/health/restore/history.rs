//! Determines which file system to restore ([`determine_file_system_id`]), and how far its history
//! went ([`find_newest_change`]).

use std::collections::{BTreeMap, BTreeSet};

use moosefs::metadata::{ChangeStamp, MetadataDirectory, RestoreCandidate};

use super::source::{RestoreEvidence, RestoreSource, RestoreSourceKind};

/// Returns the id of the file system to restore, and an explanation of how it was determined.
///
/// The id on most chunkserver disks decides, because chunkservers stop if the master serves another
/// file system. Next come the named source, the volume, and the majority of the sources.
pub(super) fn determine_file_system_id(
    sources: &[RestoreSource],
    evidence: &RestoreEvidence,
    from: Option<usize>,
) -> (Option<u64>, String) {
    match unique_plurality(&evidence.disks_by_id) {
        Some((id, 1)) => return (Some(id), "1 chunkserver disk belongs to it".to_owned()),
        Some((id, count)) => return (Some(id), format!("{count} chunkserver disks belong to it")),
        None => {}
    }

    let id_of =
        |source: &RestoreSource| furthest_candidate_of_any_id(source.contents.as_ref().ok()?)?.id;
    let named = from.map(|n| &sources[n]).into_iter();
    let mut decisive = named.chain(sources.iter().filter(|s| s.kind == RestoreSourceKind::Volume));
    if let Some((source, id)) = decisive.find_map(|s| Some((s, id_of(s)?))) {
        return (Some(id), format!("taken from the {}", source.describe_location()));
    }

    // Backups count once per file system, because another cluster's backups may be stored next to
    // this one's.
    let (backups, others): (Vec<&RestoreSource>, Vec<&RestoreSource>) =
        sources.iter().partition(|s| s.kind == RestoreSourceKind::Backup);
    let backed_up: BTreeSet<u64> = backups.into_iter().filter_map(id_of).collect();
    let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
    for id in others.into_iter().filter_map(id_of).chain(backed_up) {
        *votes.entry(id).or_default() += 1;
    }
    match unique_plurality(&votes) {
        Some((id, count)) => (Some(id), format!("taken from {count} of the sources")),
        None if votes.is_empty() => (None, "not known".to_owned()),
        None => (
            None,
            "the sources belong to different file systems, and no chunkserver shows which one is \
             yours: choose with --from"
                .to_owned(),
        ),
    }
}

/// Returns the file system id with the most votes and their number, or `None` if there is a tie or
/// no vote.
fn unique_plurality(votes: &BTreeMap<u64, usize>) -> Option<(u64, usize)> {
    let most = votes.values().max()?;
    let mut leading = votes.iter().filter(|(_, count)| *count == most);
    match (leading.next(), leading.next()) {
        (Some((id, count)), None) => Some((*id, *count)),
        _ => None,
    }
}

/// Returns the metadata in `directory` that reaches the highest version, regardless of its file
/// system.
fn furthest_candidate_of_any_id(directory: &MetadataDirectory) -> Option<RestoreCandidate> {
    directory.restore_candidates().into_iter().max_by_key(|c| (c.next_version, c.version))
}

/// Returns the metadata of file system `id` in `directory` that reaches the highest version. A torn
/// last line does not matter here, because the restore cuts it off in its copy.
pub(super) fn furthest_candidate(
    directory: &MetadataDirectory,
    id: Option<u64>,
) -> Option<RestoreCandidate> {
    // Empty metadata without any later change would restore an empty file system.
    let fits =
        |c: &RestoreCandidate| c.next_version > 1 && (id.is_none() || c.id.is_none() || c.id == id);
    directory
        .restore_candidates()
        .into_iter()
        .filter(fits)
        .max_by_key(|c| (c.next_version, c.version))
}

/// The version after the newest change that any source or the master knows, and the time of that
/// change.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct NewestKnownChange {
    pub next: u64,
    pub time: Option<u64>,
}

/// Returns the newest change that the running master or a relevant source knows.
pub(super) fn find_newest_change(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
    evidence: &RestoreEvidence,
    relevant: &[bool],
) -> NewestKnownChange {
    let mut newest = NewestKnownChange { next: evidence.live_version.unwrap_or(0), time: None };
    for ((source, reach), _) in
        sources.iter().zip(reach).zip(relevant).filter(|(_, relevant)| **relevant)
    {
        let Ok(directory) = &source.contents else { continue };
        if !shows_history_extent(directory, reach.as_ref()) {
            continue;
        }
        let last = last_logged_change(directory);
        let next = version_after_last_change(directory, reach.as_ref());
        if next > newest.next || (next == newest.next && newest.time.is_none()) {
            newest = NewestKnownChange { next, time: last.map(|l| l.time) };
        }
    }
    newest
}

/// Returns the last change in the changelogs of a directory.
fn last_logged_change(directory: &MetadataDirectory) -> Option<ChangeStamp> {
    directory.scanned_changelogs().filter_map(|(_, log)| log.last).max()
}

/// Returns the version after the last change in a directory, even if a gap precedes that change.
pub(super) fn version_after_last_change(
    directory: &MetadataDirectory,
    reach: Option<&RestoreCandidate>,
) -> u64 {
    reach.map_or(0, |r| r.next_version).max(last_logged_change(directory).map_or(0, |l| l.id + 1))
}

/// Returns whether a directory shows how far this file system's history went.
///
/// It does if it has complete metadata of this file system. Changelogs alone show it too, although
/// nothing can be restored from them, unless another file system's metadata is stored with them.
pub(super) fn shows_history_extent(
    directory: &MetadataDirectory,
    reach: Option<&RestoreCandidate>,
) -> bool {
    reach.is_some()
        || (directory.restore_candidates().is_empty()
            && directory.scanned_changelogs().any(|(_, log)| log.last.is_some()))
}

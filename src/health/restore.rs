//! Chooses the source for a restore of the metadata: which copy reaches furthest, what is lost with it, and why the others are not used.
//! The entry point is [`assess_restore_sources`].

mod loss;
mod rating_reason;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub use loss::RestoreLoss;
use loss::{compute_restore_loss, describe_diverged_history, describe_unconfirmed_end, find_unread_changes};
use moosefs::metadata::{ChangeRange, ChangeStamp, MetadataDirectory, MetadataFileKind, RestoreCandidate};
use serde::Serialize;

/// The kind of location that holds a copy of the metadata, in order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreSourceKind {
    /// The replicated volume, on a master.
    Volume,
    /// A metalogger's directory.
    Metalogger,
    /// A copy that an earlier restore or split-brain resolution saved on a node.
    SavedCopy,
    /// A directory on the operator's machine.
    Backup,
}

/// A location that may hold metadata and changelogs, and what was found there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreSource {
    pub kind: RestoreSourceKind,
    /// The node it is on; `None` for the operator's machine.
    pub node: Option<String>,
    /// The directory on that machine.
    pub path: String,
    /// Whether the source belongs to the current history: the volume, a metalogger, or a copy that the running restore saved.
    ///
    /// Other copies are older and may belong to a history that has been abandoned since. They are only used if the operator names them, or
    /// if `select_relevant_sources` selects them.
    pub current: bool,
    /// For a backup, the time at which it had all of the master's changes, according to the backup itself. In seconds since 1970.
    pub backup_time: Option<u64>,
    /// The files in the directory, or the reason why they could not be read.
    pub contents: Result<MetadataDirectory, String>,
}

impl RestoreSource {
    /// Returns the name that `--from` takes for this source: `volume`, a metalogger's node, `NODE:PATH` or a local path.
    pub fn name(&self) -> String {
        match (self.kind, &self.node) {
            (RestoreSourceKind::Volume, _) => "volume".to_owned(),
            (RestoreSourceKind::Metalogger, Some(node)) => node.clone(),
            (_, Some(node)) => format!("{node}:{}", self.path),
            (_, None) => self.path.clone(),
        }
    }

    /// Describes the source's location for the operator.
    pub fn describe_location(&self) -> String {
        let node = self.node.as_deref().unwrap_or("here");
        match self.kind {
            RestoreSourceKind::Volume => format!("volume on {node}"),
            RestoreSourceKind::Metalogger => format!("metalogger of {node}"),
            RestoreSourceKind::SavedCopy => format!("kept on {node}: {}", self.path),
            RestoreSourceKind::Backup => format!("backup {}", self.path),
        }
    }

    /// Returns whether this is the volume, or a copy of it that a restore saved.
    pub fn is_volume_or_its_copy(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.kind == RestoreSourceKind::Volume || (self.kind == RestoreSourceKind::SavedCopy && name.starts_with("volume"))
    }

    /// Returns whether this is emergency metadata, which mfsmaster saves outside its directory, for example if the volume is full.
    fn is_emergency(&self) -> bool {
        self.kind == RestoreSourceKind::SavedCopy
            && self.path.rsplit('/').next().is_some_and(|name| MetadataFileKind::from_name(name) == MetadataFileKind::Emergency)
    }

    /// Returns when the file with this name was written, in seconds since 1970.
    fn modified_time(&self, name: &str) -> Option<u64> {
        u64::try_from(self.contents.as_ref().ok()?.file(name)?.modified).ok()
    }

    /// Returns the id and time of the last change in a backup or in emergency metadata. Returns `None` for other sources, or if the time is
    /// unknown.
    fn last_change_of_snapshot(&self, candidate: &RestoreCandidate) -> Option<ChangeStamp> {
        let time = match self.kind {
            // The file times of a backup are unreliable, because it may have been copied.
            RestoreSourceKind::Backup => candidate.last.map(|last| last.time).or(self.backup_time),
            _ => self.modified_time(&candidate.base).filter(|_| self.is_emergency()),
        };
        Some(ChangeStamp { id: candidate.next_version - 1, time: time? })
    }

    /// Returns whether the value of `--from` refers to this source.
    pub fn matches_name(&self, from: &str) -> bool {
        let on_node = self.node.as_ref().map(|node| (format!("{node}:{}", self.path), format!("{node}:volume")));
        from == self.name()
            || on_node.is_some_and(|(path, volume)| from == path || (self.kind == RestoreSourceKind::Volume && from == volume))
            || (self.node.is_none() && from.trim_end_matches('/') == self.path.trim_end_matches('/'))
    }
}

/// How useful a source is for a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SourceRating {
    /// The restore uses this source.
    Best,
    /// A restore could take it.
    Usable,
    /// Nothing can be restored from it.
    Unusable,
}

/// A restore source with its rating and the reason for it, as `restore-meta --list` shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RatedSource {
    /// Its index among the sources.
    #[serde(skip)]
    pub index: usize,
    /// Its name, as `--from` takes it.
    pub name: String,
    #[serde(rename = "place")]
    pub location: String,
    /// The metadata that reaches furthest in this source. `None` if it has no complete metadata of this file system.
    pub reach: Option<RestoreCandidate>,
    /// How many changes it is behind the newest known one. `None` if it has no metadata, or is ahead.
    #[serde(rename = "behind")]
    pub changes_behind: Option<u64>,
    /// Seconds between its last change and the newest known, where both have a time.
    #[serde(rename = "behind_seconds")]
    pub seconds_behind: Option<u64>,
    /// Whether a changelog ends in the middle of a line, or in NUL bytes.
    pub torn: bool,
    #[serde(rename = "verdict")]
    pub rating: SourceRating,
    pub reason: String,
}

/// The metadata and changelogs that a restore uses, and the version that it reaches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreChoice {
    /// Index of the source whose metadata is used.
    pub base: usize,
    /// The index of a second source whose changelogs add further changes.
    pub extension: Option<usize>,
    /// The names of the metadata files that all reach the same version, the newest first.
    pub metadata: Vec<String>,
    /// The versions of those files.
    pub versions: Vec<u64>,
    /// The file system's id; `None` when it is new.
    pub id: Option<u64>,
    /// Version of the first of the metadata files.
    pub version: u64,
    /// The version after the restore, which is the id of the last change plus one.
    pub next: u64,
    /// The last restored change, if a changelog contains it.
    pub last: Option<ChangeStamp>,
    pub loss: RestoreLoss,
}

impl RestoreChoice {
    /// Returns the bytes that the restore writes outside the volume on the master `target`: a copy of the volume, a copy of the source, and
    /// twice the metadata while mfsmaster builds it.
    pub fn required_space(&self, sources: &[RestoreSource], target: &str) -> u64 {
        let is_copied = |(index, source): &(usize, &RestoreSource)| {
            *index == self.base || (source.kind == RestoreSourceKind::Volume && source.node.as_deref() == Some(target))
        };
        let copied = sources.iter().enumerate().filter(is_copied).flat_map(|(_, source)| &source.contents);
        let base = sources[self.base].contents.as_ref().ok().and_then(|directory| directory.file(self.metadata.first()?));
        copied.flat_map(|directory| &directory.files).map(|file| file.size).sum::<u64>() + 2 * base.map_or(0, |file| file.size)
    }

    /// Returns the choice without `change` and all later changes. Metadata files that already contain the change are dropped too.
    ///
    /// # Errors
    ///
    /// Fails if `change` is not among the changes that follow one of the metadata files.
    pub fn truncate_before(mut self, change: u64) -> Result<Self, String> {
        let newer = self.versions.iter().take_while(|version| **version > change).count();
        let (metadata, versions) = (self.metadata.split_off(newer), self.versions.split_off(newer));
        let Some(version) = versions.first().copied().filter(|_| change < self.next) else {
            let oldest = versions.last().or(self.versions.last()).copied().unwrap_or(self.version);
            return Err(format!("the metadata has version {oldest}, and its changes reach version {}", self.next));
        };
        let to = self.loss.changes.map_or(self.next - 1, |lost| lost.to);
        let loss = RestoreLoss { changes: Some(ChangeRange { from: change, to }), times: (None, self.loss.times.1), ..self.loss };
        Ok(Self { metadata, versions, version, next: change, last: None, loss, ..self })
    }
}

/// The rating of all restore sources, and the best choice among them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreAssessment {
    /// The id of the file system to restore, if it could be determined.
    pub id: Option<u64>,
    /// How that id was determined, or why it could not be.
    pub id_origin: String,
    /// Sources, the best first.
    pub sources: Vec<RatedSource>,
    /// The best choice; `None` when nothing can be restored.
    pub choice: Option<RestoreChoice>,
}

/// What is known about the file system apart from the restore sources.
#[derive(Debug, Clone, Default)]
pub struct RestoreEvidence {
    /// The file system ids found on the chunkservers, each with the number of disks that have it.
    pub disks_by_id: BTreeMap<u64, usize>,
    /// The metadata version that a running master reported.
    pub live_version: Option<u64>,
    /// A master whose side of the volume has current data according to DRBD, but could not be read.
    pub unread_side: Option<String>,
}

/// Rates all sources and chooses the best one to restore from. `from` is the index of a source to which the operator has restricted the
/// choice.
pub fn assess_restore_sources(sources: &[RestoreSource], evidence: &RestoreEvidence, from: Option<usize>) -> RestoreAssessment {
    let (id, id_origin) = determine_file_system_id(sources, evidence, from);
    let reach: Vec<Option<RestoreCandidate>> = sources.iter().map(|s| furthest_candidate(s.contents.as_ref().ok()?, id)).collect();
    let relevant = select_relevant_sources(sources, &reach);
    let eligible = |n: usize| from.map_or(relevant[n], |from| from == n);
    let newest = find_newest_change(sources, &reach, evidence, &relevant);
    let ids: BTreeSet<u64> = reach.iter().flatten().filter_map(|c| c.id).collect();
    // If the sources belong to several file systems, none is chosen unless something identifies the right one.
    let mut choice = if id.is_none() && ids.len() > 1 {
        None
    } else {
        let constraints =
            ChoiceConstraints { named: from.is_some(), live: evidence.live_version.is_some(), eligible: &eligible, relevant: &relevant };
        choose_best_source(sources, &reach, newest, &constraints)
    };
    if let Some(choice) = choice.as_mut().filter(|choice| evidence.live_version.is_none() && choice.loss.unknown_loss.is_none()) {
        let describe =
            |part| format!("{part} could not be read: changes after version {} may be missing; how many is not known", choice.next);
        choice.loss.unknown_loss = find_unread_changes(sources, evidence).map(describe);
    }
    let mut rated: Vec<RatedSource> = sources
        .iter()
        .enumerate()
        .map(|(n, source)| {
            let reach = reach[n].as_ref();
            // For a source that is used: whether it only adds changelogs to the base.
            let is_extension = choice.as_ref().filter(|c| c.base == n || c.extension == Some(n)).map(|c| c.base != n);
            RatedSource {
                index: n,
                name: source.name(),
                location: source.describe_location(),
                reach: reach.cloned(),
                changes_behind: reach.and_then(|c| newest.next.checked_sub(c.next_version)),
                seconds_behind: reach.and_then(|c| Some(newest.time?.saturating_sub(c.last?.time))),
                torn: reach.is_some_and(|c| !c.torn.is_empty()),
                rating: match (reach, is_extension) {
                    (None, _) => SourceRating::Unusable,
                    (Some(_), Some(_)) => SourceRating::Best,
                    (Some(_), None) => SourceRating::Usable,
                },
                reason: rating_reason::explain_source_rating(source, reach, id, newest, is_extension),
            }
        })
        .collect();
    let base = choice.as_ref().map(|c| c.base);
    rated.sort_by_key(|j| {
        let reach = j.reach.as_ref().map(|c| (c.next_version, c.torn.is_empty(), c.version));
        (j.rating == SourceRating::Unusable, Some(j.index) != base, !relevant[j.index], Reverse(reach), sources[j.index].kind)
    });
    RestoreAssessment { id, id_origin, sources: rated, choice }
}

/// Returns the id of the file system to restore, and an explanation of how it was determined.
///
/// The id on most chunkserver disks decides, because chunkservers stop if the master serves another file system. Next come the named
/// source, the volume, and the majority of the sources.
fn determine_file_system_id(sources: &[RestoreSource], evidence: &RestoreEvidence, from: Option<usize>) -> (Option<u64>, String) {
    match unique_plurality(&evidence.disks_by_id) {
        Some((id, 1)) => return (Some(id), "1 chunkserver disk belongs to it".to_owned()),
        Some((id, count)) => return (Some(id), format!("{count} chunkserver disks belong to it")),
        None => {}
    }
    let id_of = |source: &RestoreSource| furthest_candidate_of_any_id(source.contents.as_ref().ok()?)?.id;
    let named = from.map(|n| &sources[n]).into_iter();
    let mut decisive = named.chain(sources.iter().filter(|s| s.kind == RestoreSourceKind::Volume));
    if let Some((source, id)) = decisive.find_map(|s| Some((s, id_of(s)?))) {
        return (Some(id), format!("that of the {}", source.describe_location()));
    }
    // Backups count once per file system, because another cluster's backups may be stored next to this one's.
    let (backups, others): (Vec<&RestoreSource>, Vec<&RestoreSource>) = sources.iter().partition(|s| s.kind == RestoreSourceKind::Backup);
    let backed_up: BTreeSet<u64> = backups.into_iter().filter_map(id_of).collect();
    let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
    for id in others.into_iter().filter_map(id_of).chain(backed_up) {
        *votes.entry(id).or_default() += 1;
    }
    match unique_plurality(&votes) {
        Some((id, count)) => (Some(id), format!("that of {count} of the sources")),
        None if votes.is_empty() => (None, "not known".to_owned()),
        None => (
            None,
            "the sources belong to different file systems, and no chunkserver shows which one is yours: choose with --from".to_owned(),
        ),
    }
}

/// Returns the file system id with the most votes and their number, or `None` if there is a tie or no vote.
fn unique_plurality(votes: &BTreeMap<u64, usize>) -> Option<(u64, usize)> {
    let most = votes.values().max()?;
    let mut leading = votes.iter().filter(|(_, count)| *count == most);
    match (leading.next(), leading.next()) {
        (Some((id, count)), None) => Some((*id, *count)),
        _ => None,
    }
}

/// Returns the metadata in `directory` that reaches the highest version, regardless of its file system.
fn furthest_candidate_of_any_id(directory: &MetadataDirectory) -> Option<RestoreCandidate> {
    directory.restore_candidates().into_iter().max_by_key(|c| (c.next_version, c.version))
}

/// Returns the metadata of file system `id` in `directory` that reaches the highest version. A torn last line does not matter here, because
/// the restore cuts it off in its copy.
fn furthest_candidate(directory: &MetadataDirectory, id: Option<u64>) -> Option<RestoreCandidate> {
    // Empty metadata without any later change would restore an empty file system.
    let fits = |c: &RestoreCandidate| c.next_version > 1 && (id.is_none() || c.id.is_none() || c.id == id);
    directory.restore_candidates().into_iter().filter(fits).max_by_key(|c| (c.next_version, c.version))
}

/// Returns, for each source, whether it is considered without being named by the operator.
///
/// These are the current sources, or all sources if nothing can be restored from the current ones. Backups and emergency metadata also
/// count if they are later than all current sources, because a metalogger may have stopped weeks before the last backup.
fn select_relevant_sources(sources: &[RestoreSource], reach: &[Option<RestoreCandidate>]) -> Vec<bool> {
    let is_current: Vec<bool> = sources.iter().map(|source| source.current).collect();
    let times = sources.iter().zip(reach).filter(|(source, _)| source.current).filter_map(|(source, reach)| {
        let reach = reach.as_ref()?;
        Some(reach.last.map(|last| last.time).max(source.modified_time(&reach.base)))
    });
    let Some(newest) = times.max() else { return vec![true; sources.len()] };
    let is_later = |n: usize| {
        let last = reach[n].as_ref().and_then(|reach| sources[n].last_change_of_snapshot(reach));
        // Changelogs without metadata may show that the history continued without this copy.
        last.is_some_and(|last| Some(last.time) > newest && describe_diverged_history(sources, reach, &is_current, last, n).is_none())
    };
    (0..sources.len()).map(|n| is_current[n] || is_later(n)).collect()
}

/// The version after the newest change that any source or the master knows, and the time of that change.
#[derive(Debug, Clone, Copy, Default)]
struct NewestKnownChange {
    next: u64,
    time: Option<u64>,
}

/// Returns the newest change that the running master or a relevant source knows.
fn find_newest_change(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
    evidence: &RestoreEvidence,
    relevant: &[bool],
) -> NewestKnownChange {
    let mut newest = NewestKnownChange { next: evidence.live_version.unwrap_or(0), time: None };
    for ((source, reach), _) in sources.iter().zip(reach).zip(relevant).filter(|(_, relevant)| **relevant) {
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
fn version_after_last_change(directory: &MetadataDirectory, reach: Option<&RestoreCandidate>) -> u64 {
    reach.map_or(0, |r| r.next_version).max(last_logged_change(directory).map_or(0, |l| l.id + 1))
}

/// Returns whether a directory shows how far this file system's history went.
///
/// It does if it has complete metadata of this file system. Changelogs alone show it too, although nothing can be restored from them,
/// unless another file system's metadata is stored with them.
fn shows_history_extent(directory: &MetadataDirectory, reach: Option<&RestoreCandidate>) -> bool {
    reach.is_some() || (directory.restore_candidates().is_empty() && directory.scanned_changelogs().any(|(_, log)| log.last.is_some()))
}

/// The constraints on the choice of a restore source.
struct ChoiceConstraints<'a> {
    /// Whether the operator named a source.
    named: bool,
    /// Whether a master is serving. Its own volume is then authoritative, and a source that was read a moment later only seems to be ahead.
    live: bool,
    /// Whether a source may be the base.
    eligible: &'a dyn Fn(usize) -> bool,
    /// Which sources count as evidence of the current history.
    relevant: &'a [bool],
}

/// Chooses the eligible source that reaches furthest, and adds the changelogs of a second source only if they reach further. Returns `None`
/// if no source is usable.
fn choose_best_source(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
    newest: NewestKnownChange,
    constraints: &ChoiceConstraints,
) -> Option<RestoreChoice> {
    let mut best = None;
    for base in (0..sources.len()).filter(|n| (constraints.eligible)(*n)) {
        let (Ok(directory), Some(own_reach)) = (&sources[base].contents, &reach[base]) else { continue };
        // A source that the operator named is used on its own.
        let is_live_volume = constraints.live && sources[base].kind == RestoreSourceKind::Volume;
        let others = (0..sources.len())
            .filter(|n| !constraints.named && !is_live_volume && *n != base && may_extend(&sources[*n], &sources[base], own_reach));
        let extended =
            others.filter_map(|n| extend_candidate(directory, own_reach, sources, n).map(|c| (n, c))).max_by_key(|(_, c)| c.next_version);
        let (extension, candidate) = match extended {
            Some((n, longer)) if longer.next_version > own_reach.next_version => (Some(n), longer),
            _ => (None, own_reach.clone()),
        };
        let key = (
            is_live_volume,
            candidate.next_version,
            extension.is_none(),
            candidate.doubtful.is_empty(),
            Reverse(sources[base].kind),
            candidate.version,
        );
        let newest = if is_live_volume { NewestKnownChange { next: candidate.next_version, time: None } } else { newest };
        let mut loss = compute_restore_loss(sources, &candidate, base, extension, newest);
        if !is_live_volume && loss.unknown_loss.is_none() {
            loss.unknown_loss = candidate.last.and_then(|last| describe_diverged_history(sources, reach, constraints.relevant, last, base));
        }
        if !constraints.live && loss.unknown_loss.is_none() {
            loss.unknown_loss = describe_unconfirmed_end(sources, reach, constraints.relevant, &candidate, base);
        }
        if best.as_ref().is_none_or(|(_, best_key)| key > *best_key) {
            let (metadata, versions) = equivalent_metadata_files(directory, &candidate, sources, extension);
            let choice = RestoreChoice {
                base,
                extension,
                metadata,
                versions,
                id: candidate.id,
                version: candidate.version,
                next: candidate.next_version,
                last: candidate.last,
                loss,
            };
            best = Some((choice, key));
        }
    }
    best.map(|(choice, _)| choice)
}

/// Returns whether the changelogs of `other` may be applied after the metadata of `base`.
///
/// A backup is older, and a later history may reuse its change numbers. So both sources must contain the backup's last change, which is
/// compared when the metadata is built.
fn may_extend(other: &RestoreSource, base: &RestoreSource, own_reach: &RestoreCandidate) -> bool {
    let last = own_reach.next_version - 1;
    let has_last = |source: &RestoreSource| {
        let mut logs = source.contents.iter().flat_map(MetadataDirectory::scanned_changelogs);
        logs.any(|(_, log)| log.contiguous_ranges().iter().any(|run| (run.from..=run.to).contains(&last)))
    };
    other.current && (base.current || (base.kind == RestoreSourceKind::Backup && has_last(base) && has_last(other)))
}

/// Returns how far the metadata reaches with the changelogs of the source `other` added, or `None` if the two belong to different histories
/// or file systems.
fn extend_candidate(
    directory: &MetadataDirectory,
    own_reach: &RestoreCandidate,
    sources: &[RestoreSource],
    other: usize,
) -> Option<RestoreCandidate> {
    let other = sources.get(other)?.contents.as_ref().ok()?;
    if directory.conflicts_with(other, own_reach.version.saturating_sub(1000)) {
        return None;
    }
    // Another file system's changes would only be detected where the change numbers overlap, so compare the ids.
    let other_ids: BTreeSet<Option<u64>> = other.restore_candidates().iter().map(|c| c.id).collect();
    if own_reach.id.is_some() && !other_ids.is_empty() && !other_ids.contains(&own_reach.id) {
        return None;
    }
    with_changelogs_of(directory, other).restore_candidates().into_iter().find(|c| c.base == own_reach.base)
}

/// Returns a copy of `directory` with the changelogs of `other` added.
fn with_changelogs_of(directory: &MetadataDirectory, other: &MetadataDirectory) -> MetadataDirectory {
    let mut merged = directory.clone();
    merged.files.extend(other.files.iter().filter(|f| f.kind.is_changelog()).cloned());
    merged
}

/// Returns the names and versions of the metadata files that reach as far as `best`, the newest first. If mfsmaster cannot read one, the
/// restore tries the next.
fn equivalent_metadata_files(
    directory: &MetadataDirectory,
    best: &RestoreCandidate,
    sources: &[RestoreSource],
    extension: Option<usize>,
) -> (Vec<String>, Vec<u64>) {
    let other = extension.and_then(|n| sources[n].contents.as_ref().ok());
    let all = other.map_or_else(|| directory.restore_candidates(), |other| with_changelogs_of(directory, other).restore_candidates());
    let mut equivalent: Vec<&RestoreCandidate> = all.iter().filter(|c| c.next_version == best.next_version && c.id == best.id).collect();
    equivalent.sort_by_key(|c| Reverse(c.version));
    equivalent.into_iter().map(|c| (c.base.clone(), c.version)).unzip()
}

#[cfg(test)]
#[path = "restore/tests.rs"]
mod tests;

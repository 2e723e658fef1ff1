//! Chooses the source for a restore of the metadata: which copy reaches furthest, what is lost with
//! it, and why the others are not used. The entry point is [`assess_restore_sources`].

mod loss;
mod rating_reason;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub use loss::RestoreLoss;
use loss::{
    compute_restore_loss, describe_diverged_history, describe_unconfirmed_end, find_unread_changes,
};
use moosefs::metadata::{
    ChangeRange, ChangeStamp, MetadataDirectory, MetadataFileKind, RestoreCandidate,
};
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
    /// A directory on the operator's machine, or a scheduled backup on a node.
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
    /// Whether the source belongs to the current history: the volume, a metalogger, or a copy that
    /// the running restore saved.
    ///
    /// Other copies are older and may belong to a history that has been abandoned since. They are
    /// only used if the operator names them, or if `select_relevant_sources` selects them.
    pub current: bool,
    /// For a backup, the time at which it had all of the master's changes, according to the backup
    /// itself. In seconds since 1970.
    pub backup_time: Option<u64>,
    /// The files in the directory, or the reason why they could not be read.
    pub contents: Result<MetadataDirectory, String>,
}

impl RestoreSource {
    /// Returns the name that `--from` takes for this source: `volume`, a metalogger's node,
    /// `NODE:PATH` or a local path.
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
            RestoreSourceKind::SavedCopy => format!("copy kept on {node}: {}", self.path),
            RestoreSourceKind::Backup => format!("backup {}", self.name()),
        }
    }

    /// Returns whether this is the volume, or a copy of it that a restore saved.
    pub fn is_volume_or_its_copy(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.kind == RestoreSourceKind::Volume
            || (self.kind == RestoreSourceKind::SavedCopy && name.starts_with("volume"))
    }

    /// Returns whether this is emergency metadata, which mfsmaster saves outside its directory, for
    /// example if the volume is full.
    fn is_emergency(&self) -> bool {
        self.kind == RestoreSourceKind::SavedCopy
            && self.path.rsplit('/').next().is_some_and(|name| {
                MetadataFileKind::from_name(name) == MetadataFileKind::Emergency
            })
    }

    /// Returns when the file with this name was written, in seconds since 1970.
    fn modified_time(&self, name: &str) -> Option<u64> {
        u64::try_from(self.contents.as_ref().ok()?.file(name)?.modified).ok()
    }

    /// Returns the id and time of the last change in a backup or in emergency metadata. Returns
    /// `None` for other sources, or if the time is unknown.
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
        let on_node = self
            .node
            .as_ref()
            .map(|node| (format!("{node}:{}", self.path), format!("{node}:volume")));
        from == self.name()
            || on_node.is_some_and(|(path, volume)| {
                from.trim_end_matches('/') == path
                    || (self.kind == RestoreSourceKind::Volume && from == volume)
            })
            || (self.node.is_none()
                && from.trim_end_matches('/') == self.path.trim_end_matches('/'))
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
    /// The metadata that reaches furthest in this source. `None` if it has no complete metadata of
    /// this file system.
    pub reach: Option<RestoreCandidate>,
    /// How many changes it is behind the newest known one. `None` if it has no metadata, or is
    /// ahead.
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
    /// Returns the bytes that the restore writes outside the volume on the master `target`: a copy
    /// of the volume, a copy of the source, and twice the metadata while mfsmaster builds it.
    pub fn required_space(&self, sources: &[RestoreSource], target: &str) -> u64 {
        let is_copied = |(index, source): &(usize, &RestoreSource)| {
            *index == self.base
                || (source.kind == RestoreSourceKind::Volume
                    && source.node.as_deref() == Some(target))
        };
        let copied =
            sources.iter().enumerate().filter(is_copied).flat_map(|(_, source)| &source.contents);
        let base = sources[self.base]
            .contents
            .as_ref()
            .ok()
            .and_then(|directory| directory.file(self.metadata.first()?));
        copied.flat_map(|directory| &directory.files).map(|file| file.size).sum::<u64>()
            + 2 * base.map_or(0, |file| file.size)
    }

    /// Returns the choice without `change` and all later changes. Metadata files that already
    /// contain the change are dropped too.
    ///
    /// # Errors
    ///
    /// Fails if `change` is not among the changes that follow one of the metadata files.
    pub fn truncate_before(mut self, change: u64) -> Result<Self, String> {
        let newer = self.versions.iter().take_while(|version| **version > change).count();
        let metadata = self.metadata.split_off(newer);
        let versions = self.versions.split_off(newer);
        let Some(version) = versions.first().copied().filter(|_| change < self.next) else {
            let oldest = versions.last().or(self.versions.last()).copied().unwrap_or(self.version);
            return Err(format!(
                "the metadata has version {oldest}, and its changes reach version {}",
                self.next
            ));
        };

        let to = self.loss.changes.map_or(self.next - 1, |lost| lost.to);
        let loss = RestoreLoss {
            changes: Some(ChangeRange { from: change, to }),
            times: (None, self.loss.times.1),
            ..self.loss
        };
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

/// Rates all sources and chooses the best one to restore from. `from` is the index of a source to
/// which the operator has restricted the choice.
pub fn assess_restore_sources(
    sources: &[RestoreSource],
    evidence: &RestoreEvidence,
    from: Option<usize>,
) -> RestoreAssessment {
    let (id, id_origin) = determine_file_system_id(sources, evidence, from);
    let reach: Vec<Option<RestoreCandidate>> =
        sources.iter().map(|s| furthest_candidate(s.contents.as_ref().ok()?, id)).collect();
    let relevant = select_relevant_sources(sources, &reach);
    let eligible = |n: usize| from.map_or(relevant[n], |from| from == n);
    let newest = find_newest_change(sources, &reach, evidence, &relevant);
    let ids: BTreeSet<u64> = reach.iter().flatten().filter_map(|c| c.id).collect();

    // If the sources belong to several file systems, none is chosen unless something identifies the
    // right one.
    let mut choice = if id.is_none() && ids.len() > 1 {
        None
    } else {
        let constraints = ChoiceConstraints {
            named: from.is_some(),
            live: evidence.live_version.is_some(),
            eligible: &eligible,
            relevant: &relevant,
        };
        choose_best_source(sources, &reach, newest, &constraints)
    };

    if let Some(choice) = choice
        .as_mut()
        .filter(|choice| evidence.live_version.is_none() && choice.loss.unknown_loss.is_none())
    {
        let describe = |part| {
            format!(
                "{part} could not be read: changes after version {} may be missing; how many is \
                 not known",
                choice.next
            )
        };
        choice.loss.unknown_loss = find_unread_changes(sources, evidence).map(describe);
    }

    let mut rated: Vec<RatedSource> = sources
        .iter()
        .enumerate()
        .map(|(n, source)| {
            let reach = reach[n].as_ref();
            // For a source that is used: whether it only adds changelogs to the base.
            let is_extension = choice
                .as_ref()
                .filter(|c| c.base == n || c.extension == Some(n))
                .map(|c| c.base != n);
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
                reason: rating_reason::explain_source_rating(
                    source,
                    reach,
                    id,
                    newest,
                    is_extension,
                ),
            }
        })
        .collect();

    let base = choice.as_ref().map(|c| c.base);
    rated.sort_by_key(|j| {
        let reach = j.reach.as_ref().map(|c| (c.next_version, c.torn.is_empty(), c.version));
        (
            j.rating == SourceRating::Unusable,
            Some(j.index) != base,
            !relevant[j.index],
            Reverse(reach),
            sources[j.index].kind,
        )
    });
    RestoreAssessment { id, id_origin, sources: rated, choice }
}

/// Returns the id of the file system to restore, and an explanation of how it was determined.
///
/// The id on most chunkserver disks decides, because chunkservers stop if the master serves another
/// file system. Next come the named source, the volume, and the majority of the sources.
fn determine_file_system_id(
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
fn furthest_candidate(directory: &MetadataDirectory, id: Option<u64>) -> Option<RestoreCandidate> {
    // Empty metadata without any later change would restore an empty file system.
    let fits =
        |c: &RestoreCandidate| c.next_version > 1 && (id.is_none() || c.id.is_none() || c.id == id);
    directory
        .restore_candidates()
        .into_iter()
        .filter(fits)
        .max_by_key(|c| (c.next_version, c.version))
}

/// Returns, for each source, whether it is considered without being named by the operator.
///
/// These are the current sources, or all sources if nothing can be restored from the current ones.
/// Backups and emergency metadata also count if they are later than all current sources, because a
/// metalogger may have stopped weeks before the last backup.
fn select_relevant_sources(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
) -> Vec<bool> {
    let is_current: Vec<bool> = sources.iter().map(|source| source.current).collect();
    let times = sources.iter().zip(reach).filter(|(source, _)| source.current).filter_map(
        |(source, reach)| {
            let reach = reach.as_ref()?;
            Some(reach.last.map(|last| last.time).max(source.modified_time(&reach.base)))
        },
    );
    let Some(newest) = times.max() else { return exclude_abandoned_backups(sources, reach) };
    let is_later = |n: usize| {
        let last = reach[n].as_ref().and_then(|reach| sources[n].last_change_of_snapshot(reach));
        // Changelogs without metadata may show that the history continued without this copy.
        last.is_some_and(|last| {
            Some(last.time) > newest
                && describe_diverged_history(sources, reach, &is_current, last, n).is_none()
        })
    };
    (0..sources.len()).map(|n| is_current[n] || is_later(n)).collect()
}

/// Returns `false` for each backup that precedes a backup with fewer changes, and `true` for all
/// other sources. Such a backup belongs to a history that a restore has given up. A node that was
/// off during that restore still offers it as its newest.
fn exclude_abandoned_backups(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
) -> Vec<bool> {
    let last_change = |(source, reach): (&RestoreSource, &Option<RestoreCandidate>)| {
        let reach = reach.as_ref().filter(|_| source.kind == RestoreSourceKind::Backup)?;
        // Only the times in changelogs come from the master's clock.
        Some((reach.id, reach.last?))
    };
    let ends: Vec<_> = sources.iter().zip(reach).map(last_change).collect();
    let is_abandoned = |(id, own): (_, ChangeStamp)| {
        ends.iter()
            .flatten()
            .any(|(other_id, other)| *other_id == id && other.time > own.time && other.id < own.id)
    };
    ends.iter().map(|end| !end.is_some_and(is_abandoned)).collect()
}

/// The version after the newest change that any source or the master knows, and the time of that
/// change.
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
fn version_after_last_change(
    directory: &MetadataDirectory,
    reach: Option<&RestoreCandidate>,
) -> u64 {
    reach.map_or(0, |r| r.next_version).max(last_logged_change(directory).map_or(0, |l| l.id + 1))
}

/// Returns whether a directory shows how far this file system's history went.
///
/// It does if it has complete metadata of this file system. Changelogs alone show it too, although
/// nothing can be restored from them, unless another file system's metadata is stored with them.
fn shows_history_extent(directory: &MetadataDirectory, reach: Option<&RestoreCandidate>) -> bool {
    reach.is_some()
        || (directory.restore_candidates().is_empty()
            && directory.scanned_changelogs().any(|(_, log)| log.last.is_some()))
}

/// The constraints on the choice of a restore source.
struct ChoiceConstraints<'a> {
    /// Whether the operator named a source.
    named: bool,
    /// Whether a master is serving. Its own volume is then authoritative, and a source that was
    /// read a moment later only seems to be ahead.
    live: bool,
    /// Whether a source may be the base.
    eligible: &'a dyn Fn(usize) -> bool,
    /// Which sources count as evidence of the current history.
    relevant: &'a [bool],
}

/// Chooses the eligible source that reaches furthest, and adds the changelogs of a second source
/// only if they reach further. Returns `None` if no source is usable.
fn choose_best_source(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
    newest: NewestKnownChange,
    constraints: &ChoiceConstraints,
) -> Option<RestoreChoice> {
    let mut best = None;
    for base in (0..sources.len()).filter(|n| (constraints.eligible)(*n)) {
        let (Ok(directory), Some(own_reach)) = (&sources[base].contents, &reach[base]) else {
            continue;
        };

        // A source that the operator named is used on its own.
        let is_live_volume = constraints.live && sources[base].kind == RestoreSourceKind::Volume;
        let others = (0..sources.len()).filter(|n| {
            !constraints.named
                && !is_live_volume
                && *n != base
                && may_extend(&sources[*n], &sources[base], own_reach)
        });
        let extended = others
            .filter_map(|n| extend_candidate(directory, own_reach, sources, n).map(|c| (n, c)))
            .max_by_key(|(_, c)| c.next_version);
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

        let newest = if is_live_volume {
            NewestKnownChange { next: candidate.next_version, time: None }
        } else {
            newest
        };
        let mut loss = compute_restore_loss(sources, &candidate, base, extension, newest);
        if !is_live_volume && loss.unknown_loss.is_none() {
            loss.unknown_loss = candidate.last.and_then(|last| {
                describe_diverged_history(sources, reach, constraints.relevant, last, base)
            });
        }
        if !constraints.live && loss.unknown_loss.is_none() {
            loss.unknown_loss =
                describe_unconfirmed_end(sources, reach, constraints.relevant, &candidate, base);
        }
        if best.as_ref().is_none_or(|(_, best_key)| key > *best_key) {
            let (metadata, versions) =
                equivalent_metadata_files(directory, &candidate, sources, extension);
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
/// A backup is older, and a later history may reuse its change numbers. So both sources must
/// contain the backup's last change, which is compared when the metadata is built.
fn may_extend(other: &RestoreSource, base: &RestoreSource, own_reach: &RestoreCandidate) -> bool {
    let last = own_reach.next_version - 1;
    let has_last = |source: &RestoreSource| {
        let mut logs = source.contents.iter().flat_map(MetadataDirectory::scanned_changelogs);
        logs.any(|(_, log)| {
            log.contiguous_ranges().iter().any(|run| (run.from..=run.to).contains(&last))
        })
    };
    other.current
        && (base.current
            || (base.kind == RestoreSourceKind::Backup && has_last(base) && has_last(other)))
}

/// Returns how far the metadata reaches with the changelogs of the source `other` added, or `None`
/// if the two belong to different histories or file systems.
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
    // Another file system's changes would only be detected where the change numbers overlap, so
    // compare the ids.
    let other_ids: BTreeSet<Option<u64>> =
        other.restore_candidates().iter().map(|c| c.id).collect();
    if own_reach.id.is_some() && !other_ids.is_empty() && !other_ids.contains(&own_reach.id) {
        return None;
    }
    with_changelogs_of(directory, other)
        .restore_candidates()
        .into_iter()
        .find(|c| c.base == own_reach.base)
}

/// Returns a copy of `directory` with the changelogs of `other` added.
fn with_changelogs_of(
    directory: &MetadataDirectory,
    other: &MetadataDirectory,
) -> MetadataDirectory {
    let mut merged = directory.clone();
    merged.files.extend(other.files.iter().filter(|f| f.kind.is_changelog()).cloned());
    merged
}

/// Returns the names and versions of the metadata files that reach as far as `best`, the newest
/// first. If mfsmaster cannot read one, the restore tries the next.
fn equivalent_metadata_files(
    directory: &MetadataDirectory,
    best: &RestoreCandidate,
    sources: &[RestoreSource],
    extension: Option<usize>,
) -> (Vec<String>, Vec<u64>) {
    let other = extension.and_then(|n| sources[n].contents.as_ref().ok());
    let all = other.map_or_else(
        || directory.restore_candidates(),
        |other| with_changelogs_of(directory, other).restore_candidates(),
    );
    let mut equivalent: Vec<&RestoreCandidate> =
        all.iter().filter(|c| c.next_version == best.next_version && c.id == best.id).collect();
    equivalent.sort_by_key(|c| Reverse(c.version));
    equivalent.into_iter().map(|c| (c.base.clone(), c.version)).unzip()
}

#[cfg(test)]
mod tests {
    //! Tests the choice of a restore source and the loss that is reported for it.

    use std::io::Cursor;

    use moosefs::metadata::{
        ChangelogSummary, FileSummary, MetadataDirectoryEntry, MetadataSummary,
    };

    use super::*;

    const ID: u64 = 0x6b02_c020_d883_eb1c;

    fn metadata_bytes(version: u64, id: u64) -> Vec<u8> {
        [&b"MFSM 2.0"[..], &version.to_be_bytes(), &id.to_be_bytes(), b"...", b"[MFS EOF MARKER]"]
            .concat()
    }

    fn changelog_bytes(range: std::ops::RangeInclusive<u64>) -> Vec<u8> {
        range
            .map(|n| format!("{n}: {}|CREATE(1,f{n})\n", 1_700_000_000 + n))
            .collect::<String>()
            .into_bytes()
    }

    fn directory_with(files: &[(&str, Vec<u8>)]) -> MetadataDirectory {
        let file = |(name, bytes): &(&str, Vec<u8>)| {
            let kind = MetadataFileKind::from_name(name);
            let content = if kind.is_changelog() {
                FileSummary::Changelog(Box::new(
                    ChangelogSummary::read(Cursor::new(bytes), bytes.len() as u64).unwrap(),
                ))
            } else {
                FileSummary::Metadata(MetadataSummary::read(Cursor::new(bytes)).unwrap())
            };
            MetadataDirectoryEntry {
                name: (*name).to_owned(),
                kind,
                size: bytes.len() as u64,
                modified: 1_700_000_100,
                content,
            }
        };

        MetadataDirectory {
            path: "/d".into(),
            present: true,
            files: files.iter().map(file).collect(),
        }
    }

    fn restore_source(
        kind: RestoreSourceKind,
        node: &str,
        contents: Result<MetadataDirectory, String>,
    ) -> RestoreSource {
        let node = (!node.is_empty()).then(|| node.to_owned());
        RestoreSource {
            kind,
            node,
            path: "/d".into(),
            current: matches!(kind, RestoreSourceKind::Volume | RestoreSourceKind::Metalogger),
            backup_time: None,
            contents,
        }
    }

    fn volume_source(files: &[(&str, Vec<u8>)]) -> RestoreSource {
        restore_source(RestoreSourceKind::Volume, "m1", Ok(directory_with(files)))
    }

    fn metalogger_source(node: &str, from: u64, last: u64) -> RestoreSource {
        let files = [
            ("metadata_ml.mfs.back", metadata_bytes(from, ID)),
            ("changelog_ml.0.mfs", changelog_bytes(from..=last)),
        ];
        restore_source(RestoreSourceKind::Metalogger, node, Ok(directory_with(&files)))
    }

    fn assess_without_evidence(sources: &[RestoreSource]) -> RestoreAssessment {
        assess_restore_sources(sources, &RestoreEvidence::default(), None)
    }

    #[test]
    fn required_space_covers_volume_source_and_build() {
        let stored = metadata_bytes(100, ID).len() as u64;
        let logged = changelog_bytes(100..=199).len() as u64;
        let sources = [
            volume_source(&[("metadata.mfs.back", metadata_bytes(100, ID))]),
            metalogger_source("m2", 100, 199),
            metalogger_source("m3", 100, 150),
        ];
        let from = |name| {
            assess_restore_sources(&sources, &RestoreEvidence::default(), Some(name))
                .choice
                .unwrap()
                .required_space(&sources, "m1")
        };
        assert_eq!((from(0), from(1)), (3 * stored, 4 * stored + logged));
    }

    #[test]
    fn truncated_choice_reports_later_changes_as_lost() {
        let sources = [volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(90..=199)),
        ])];
        let choice = assess_without_evidence(&sources).choice.unwrap();
        let cut = choice.clone().truncate_before(150).unwrap();
        assert_eq!(
            (cut.next, cut.loss.changes, cut.loss.needs_acceptance()),
            (150, Some(ChangeRange { from: 150, to: 199 }), true)
        );
        assert_eq!(choice.clone().truncate_before(100).unwrap().next, 100);

        for outside in [99, 200] {
            assert!(
                choice.clone().truncate_before(outside).unwrap_err().contains("reach version 200")
            );
        }
    }

    /// If the newest metadata is damaged internally, mfsmaster may reject a change that this file
    /// already contained.
    #[test]
    fn truncating_before_the_newest_metadata_uses_an_older_file() {
        let files = [
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("metadata.mfs.back.1", metadata_bytes(50, ID)),
            ("changelog.0.mfs", changelog_bytes(40..=199)),
        ];
        let choice = assess_without_evidence(&[volume_source(&files)]).choice.unwrap();
        let cut = choice.clone().truncate_before(70).unwrap();
        assert_eq!(
            (cut.metadata, cut.version, cut.next),
            (vec!["metadata.mfs.back.1".to_owned()], 50, 70)
        );
        assert_eq!(choice.clone().truncate_before(150).unwrap().metadata, choice.metadata);
        assert!(choice.truncate_before(49).unwrap_err().contains("has version 50,"));
    }

    #[test]
    fn crashed_volume_alone_restores_without_loss() {
        let sources = [
            metalogger_source("m2", 100, 199),
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(100, ID)),
                ("changelog.0.mfs", changelog_bytes(90..=199)),
            ]),
            metalogger_source("m1", 100, 150),
        ];
        let assessment = assess_without_evidence(&sources);
        let choice = assessment.choice.unwrap();
        assert_eq!(
            (choice.base, choice.extension, choice.next, choice.loss.needs_acceptance()),
            (1, None, 200, false)
        );

        let rows: Vec<(&str, SourceRating, Option<u64>)> = assessment
            .sources
            .iter()
            .map(|j| (j.location.as_str(), j.rating, j.changes_behind))
            .collect();
        let wanted = [
            ("volume on m1", SourceRating::Best, Some(0)),
            ("metalogger of m2", SourceRating::Usable, Some(0)),
            ("metalogger of m1", SourceRating::Usable, Some(49)),
        ];
        assert_eq!(rows, wanted);
        assert_eq!(assessment.sources[2].seconds_behind, Some(49));
        assert!(assessment.id_origin.contains("the volume on m1"));
    }

    #[test]
    fn metalogger_that_is_ahead_extends_a_torn_volume() {
        let torn = [changelog_bytes(90..=180), b"181: 17000".to_vec()].concat();
        let sources = [
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(100, ID)),
                ("changelog.0.mfs", torn),
            ]),
            metalogger_source("m2", 100, 185),
        ];
        let choice = assess_without_evidence(&sources).choice.unwrap();

        // The metalogger alone reaches as far: one source is better than two.
        assert_eq!((choice.base, choice.extension, choice.next), (1, None, 186));
        // It began later than the volume's metadata: only both together reach so far.
        let files = [("changelog_ml.0.mfs", changelog_bytes(150..=185))];
        let sources = [
            sources[0].clone(),
            restore_source(RestoreSourceKind::Metalogger, "m2", Ok(directory_with(&files))),
        ];
        let assessment = assess_without_evidence(&sources);
        let choice = assessment.choice.as_ref().unwrap();
        assert_eq!((choice.base, choice.extension, choice.next), (0, Some(1), 186));
        assert!(
            assessment.sources[0].torn
                && assessment.sources[0].reason.contains("removed from a working copy"),
            "{:?}",
            assessment.sources[0]
        );
    }

    #[test]
    fn both_volumes_gone_the_better_metalogger_is_taken() {
        let gap = [changelog_bytes(100..=150), changelog_bytes(160..=199)].concat();
        let holed =
            [("metadata_ml.mfs.back", metadata_bytes(100, ID)), ("changelog_ml.0.mfs", gap)];
        let sources = [
            restore_source(RestoreSourceKind::Volume, "m1", Ok(directory_with(&[]))),
            restore_source(RestoreSourceKind::Metalogger, "m1", Ok(directory_with(&holed))),
            metalogger_source("m2", 100, 190),
        ];
        let assessment = assess_without_evidence(&sources);
        let choice = assessment.choice.unwrap();

        // The other metalogger's changes after its gap continue from change 190 of this one.
        assert_eq!(
            (choice.base, choice.extension, choice.next, choice.loss.changes),
            (1, Some(2), 200, None)
        );

        // The last second before the end may be in neither.
        assert!(choice.loss.unknown_loss.unwrap().contains("after version 200"));
        let alone =
            assess_restore_sources(&sources, &RestoreEvidence::default(), Some(1)).choice.unwrap();
        assert_eq!(
            (alone.next, alone.loss.changes),
            (151, Some(ChangeRange { from: 151, to: 199 }))
        );
        assert_eq!(alone.loss.times.1, Some(1_700_000_199));

        let empty = assessment.sources.iter().find(|j| j.location == "volume on m1").unwrap();
        assert_eq!(
            (empty.rating, empty.reason.as_str()),
            (SourceRating::Unusable, "it has no metadata")
        );
    }

    #[test]
    fn chunkserver_id_decides_and_foreign_metadata_is_never_chosen() {
        let foreign = [
            ("metadata_ml.mfs.back", metadata_bytes(500, 7)),
            ("changelog_ml.0.mfs", changelog_bytes(500..=900)),
        ];
        let sources = [
            restore_source(RestoreSourceKind::Metalogger, "m1", Ok(directory_with(&foreign))),
            metalogger_source("m2", 100, 190),
        ];
        assert_eq!(
            assess_without_evidence(&sources).choice,
            None,
            "one against one: nobody can tell"
        );

        let evidence = RestoreEvidence {
            disks_by_id: BTreeMap::from([(ID, 3)]),
            ..RestoreEvidence::default()
        };
        let assessment = assess_restore_sources(&sources, &evidence, None);
        assert_eq!(assessment.choice.as_ref().map(|c| (c.base, c.next)), Some((1, 191)));

        let other = assessment.sources.iter().find(|j| j.name == "m1").unwrap();
        assert!(
            other.rating == SourceRating::Unusable
                && other.reason.contains("another file system (0000000000000007)"),
            "{other:?}"
        );
        assert_eq!(assess_restore_sources(&sources, &evidence, Some(0)).choice, None);
    }

    #[test]
    fn tie_between_chunkserver_ids_falls_back_to_the_volume() {
        let sources = [volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(100..=199)),
        ])];
        let evidence = RestoreEvidence {
            disks_by_id: BTreeMap::from([(ID, 2), (u64::MAX, 2)]),
            ..RestoreEvidence::default()
        };
        let choice = assess_restore_sources(&sources, &evidence, None).choice.unwrap();
        assert_eq!((choice.id, choice.next), (Some(ID), 200));
    }

    #[test]
    fn changelogs_of_another_history_are_not_added() {
        let other: Vec<u8> = (1..=5000)
            .map(|n| format!("{n}: {}|CREATE(9,x{n})\n", 1_700_000_000 + n))
            .collect::<String>()
            .into_bytes();
        let sources = [
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(2000, ID)),
                ("changelog.0.mfs", changelog_bytes(1000..=4500)),
            ]),
            restore_source(
                RestoreSourceKind::Metalogger,
                "m2",
                Ok(directory_with(&[("changelog_ml.0.mfs", other)])),
            ),
        ];
        let choice = assess_without_evidence(&sources).choice.unwrap();
        assert_eq!((choice.base, choice.extension, choice.next), (0, None, 4501));
    }

    #[test]
    fn metadata_without_changelog_needs_acceptance() {
        let sources = [volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("metadata.mfs.back.1", metadata_bytes(50, ID)),
        ])];
        let loss = assess_without_evidence(&sources).choice.unwrap().loss;
        assert!(
            loss.changes.is_none()
                && loss.needs_acceptance()
                && loss.unknown_loss.unwrap().contains("after version 100")
        );

        let clean = [volume_source(&[("metadata.mfs", metadata_bytes(100, ID))])];
        assert!(!assess_without_evidence(&clean).choice.unwrap().loss.needs_acceptance());
        // Changes that the master reported are lost if the metalogger did not receive them.
        let live = assess_restore_sources(
            &[metalogger_source("m2", 100, 120)],
            &RestoreEvidence { live_version: Some(140), ..RestoreEvidence::default() },
            None,
        );
        assert_eq!(live.choice.unwrap().loss.changes, Some(ChangeRange { from: 121, to: 139 }));

        // A metalogger read a moment later is not ahead of the volume that serves.
        let sources = [
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(100, ID)),
                ("changelog.0.mfs", changelog_bytes(100..=139)),
            ]),
            metalogger_source("m2", 100, 145),
        ];
        let choice = assess_restore_sources(
            &sources,
            &RestoreEvidence { live_version: Some(141), ..RestoreEvidence::default() },
            None,
        )
        .choice
        .unwrap();
        assert_eq!((choice.base, choice.next, choice.loss.needs_acceptance()), (0, 140, false));
    }

    #[test]
    fn no_loss_is_claimed_only_if_a_source_confirms_the_end() {
        let gone = restore_source(RestoreSourceKind::Volume, "m1", Ok(directory_with(&[])));
        let unknown = |sources: &[RestoreSource]| {
            assess_without_evidence(sources).choice.unwrap().loss.unknown_loss.unwrap_or_default()
        };

        // A metalogger that stopped an hour ago looks the same as one that is up to date.
        assert!(
            unknown(&[gone, metalogger_source("m1", 100, 150)])
                .contains("may lack the last second")
        );

        let unread = restore_source(
            RestoreSourceKind::Volume,
            "m1",
            Err("it receives the peer's writes".into()),
        );
        assert!(
            unknown(&[unread, metalogger_source("m1", 100, 150)]).contains("after version 151")
        );

        // The standby was shut down before the last changes.
        let older = volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(90..=150)),
        ]);
        assert!(unknown(&[older, metalogger_source("m1", 100, 180)]).contains("after version 181"));

        // The volume's changelogs show how far it went even without its metadata. Changes that a
        // metalogger lacks are added, or reported as lost.
        let log = volume_source(&[("changelog.0.mfs", changelog_bytes(140..=160))]);
        let choice = assess_without_evidence(&[log.clone(), metalogger_source("m1", 100, 150)])
            .choice
            .unwrap();
        assert_eq!(
            (choice.base, choice.extension, choice.next, choice.loss.needs_acceptance()),
            (1, Some(0), 161, false)
        );

        let choice = assess_without_evidence(&[
            volume_source(&[("changelog.0.mfs", changelog_bytes(155..=160))]),
            metalogger_source("m1", 100, 150),
        ])
        .choice
        .unwrap();
        assert_eq!(
            (choice.next, choice.loss.changes, choice.loss.unknown_loss),
            (151, Some(ChangeRange { from: 151, to: 160 }), None)
        );

        // Changelogs next to another file system's metadata are no evidence about this one.
        let foreign = volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, 7)),
            ("changelog.0.mfs", changelog_bytes(100..=900)),
        ]);
        let evidence = RestoreEvidence {
            disks_by_id: BTreeMap::from([(ID, 1)]),
            ..RestoreEvidence::default()
        };
        let loss =
            assess_restore_sources(&[foreign, metalogger_source("m1", 100, 150)], &evidence, None)
                .choice
                .unwrap()
                .loss;
        assert!(loss.changes.is_none() && loss.unknown_loss.is_some(), "{loss:?}");

        // A torn last line counts as a change that was never acknowledged only if another source
        // confirms the end.
        let torn = volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", [changelog_bytes(90..=180), b"181: 17000".to_vec()].concat()),
        ]);
        assert!(unknown(std::slice::from_ref(&torn)).contains("change 181 is missing"));
        assert!(
            unknown(&[torn.clone(), metalogger_source("m1", 100, 170)])
                .contains("ends with an incomplete line")
        );
        assert!(
            unknown(&[torn.clone(), metalogger_source("m1", 100, 182)])
                .contains("after version 183")
        );

        let path = "/var/lib/mfsctl-restore/1/volume".to_owned();
        let kept = RestoreSource {
            path,
            current: true,
            ..restore_source(RestoreSourceKind::SavedCopy, "m1", torn.contents.clone())
        };
        assert!(unknown(&[torn.clone(), kept]).contains("change 181 is missing"));

        for last in [180, 181] {
            assert_eq!(unknown(&[torn.clone(), metalogger_source("m1", 100, last)]), "");
        }
    }

    #[test]
    fn later_changes_with_the_same_numbers_are_reported_as_lost() {
        // A master that lacked the last changes served on.
        let other: Vec<u8> = (100..=180)
            .map(|n| format!("{n}: {}|CREATE(1,g{n})\n", 1_700_001_000 + n))
            .collect::<String>()
            .into_bytes();
        let sources = [
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(100, ID)),
                ("changelog.0.mfs", other),
            ]),
            metalogger_source("m2", 100, 199),
        ];

        for live in [None, Some(181)] {
            let choice = assess_restore_sources(
                &sources,
                &RestoreEvidence { live_version: live, ..RestoreEvidence::default() },
                Some(1),
            )
            .choice
            .unwrap();
            assert_eq!((choice.base, choice.next, choice.loss.changes), (1, 200, None));
            let unknown = choice.loss.unknown_loss.unwrap();
            assert!(
                unknown.contains(
                    "the volume on m1 has later changes of another history, up to change 180"
                ),
                "{unknown}"
            );
        }
    }

    #[test]
    fn unusable_source_has_a_reason() {
        let only = |files: &[(&str, Vec<u8>)]| {
            let assessment = assess_without_evidence(&[volume_source(files)]);
            assert_eq!(assessment.choice, None);
            assessment.sources[0].reason.clone()
        };
        assert!(
            only(&[("metadata.mfs.empty", b"MFSM NEW".to_vec())]).contains("EMPTY file system")
        );
        assert!(
            only(&[("metadata.mfs", metadata_bytes(9, ID)[..20].to_vec())])
                .contains("metadata.mfs is truncated")
        );

        let gif = [b"GIF89a..".to_vec(), metadata_bytes(9, ID)[8..].to_vec()].concat();
        assert!(
            only(&[("metadata.mfs", gif)])
                .contains("the header of metadata.mfs is damaged: it begins with \"GIF89a..\"")
        );
        assert!(only(&[("changelog.0.mfs", changelog_bytes(1..=3))]).contains("without metadata"));
        assert!(only(&[("metadata.mfs", b"MFSM NEW".to_vec())]).contains("EMPTY file system"));

        let unread = assess_without_evidence(&[restore_source(
            RestoreSourceKind::Volume,
            "m1",
            Err("it receives the peer's writes".into()),
        )]);
        assert_eq!(unread.sources[0].reason, "it receives the peer's writes");
    }

    #[test]
    fn all_metadata_files_with_the_same_reach_are_listed() {
        let files = [
            ("metadata.mfs.back", metadata_bytes(150, ID)),
            ("metadata.mfs.back.1", metadata_bytes(100, ID)),
            ("metadata.mfs.back.2", metadata_bytes(7, ID)),
            ("changelog.0.mfs", changelog_bytes(90..=199)),
        ];
        assert_eq!(
            assess_without_evidence(&[volume_source(&files)]).choice.unwrap().metadata,
            ["metadata.mfs.back", "metadata.mfs.back.1"]
        );
    }

    #[test]
    fn abandoned_history_is_not_chosen_automatically() {
        let kept = |current| RestoreSource {
            current,
            ..restore_source(
                RestoreSourceKind::SavedCopy,
                "m1",
                Ok(directory_with(&[
                    ("metadata.mfs.back", metadata_bytes(100, ID)),
                    ("changelog.0.mfs", changelog_bytes(100..=900)),
                ])),
            )
        };

        let files = [
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(100..=199)),
        ];
        let assessment = assess_without_evidence(&[kept(false), volume_source(&files)]);
        assert_eq!(
            assessment.choice.as_ref().map(|c| (c.base, c.next, c.loss.needs_acceptance())),
            Some((1, 200, false))
        );

        let other = assessment.sources.last().unwrap();
        assert!(
            other.changes_behind.is_none() && other.reason.contains("discarded earlier"),
            "{other:?}"
        );

        // It is chosen if the operator names it, or if nothing else is left.
        let named = assess_restore_sources(
            &[kept(false), volume_source(&files)],
            &RestoreEvidence::default(),
            Some(0),
        )
        .choice
        .unwrap();
        assert_eq!((named.next, named.loss.needs_acceptance()), (901, false));
        assert_eq!(
            assess_without_evidence(&[kept(false), volume_source(&[])]).choice.unwrap().next,
            901
        );

        // A copy that the running restore saved counts as current.
        assert_eq!(
            assess_without_evidence(&[kept(true), volume_source(&files)]).choice.unwrap().next,
            901
        );
    }

    #[test]
    fn metalogger_extends_a_backup_if_both_have_its_last_change() {
        let backup = |from: u64, last: u64| {
            let files = [
                ("metadata.mfs.back", metadata_bytes(from, ID)),
                ("changelog.0.mfs", changelog_bytes(from..=last)),
            ];
            restore_source(RestoreSourceKind::Backup, "", Ok(directory_with(&files)))
        };

        // Its own metadata is cut off.
        let heard = |from: u64, last: u64| {
            let files = [
                ("metadata_ml.mfs.back", metadata_bytes(90, ID)[..30].to_vec()),
                ("changelog_ml.0.mfs", changelog_bytes(from..=last)),
            ];
            restore_source(RestoreSourceKind::Metalogger, "m1", Ok(directory_with(&files)))
        };
        let sources = [volume_source(&[]), heard(120, 199), backup(50, 80), backup(100, 150)];
        let assessment = assess_without_evidence(&sources);
        let choice = assessment.choice.unwrap();
        assert_eq!(
            (choice.base, choice.extension, choice.next, choice.loss.changes),
            (3, Some(1), 200, None)
        );
        assert!(choice.loss.unknown_loss.unwrap().contains("may lack the last second"));

        let logger = assessment.sources.iter().find(|j| j.name == "m1").unwrap();
        assert!(
            logger.reason.contains("is truncated")
                && logger.reason.contains("add changes that the best copy lacks"),
            "{logger:?}"
        );

        // Named, it is taken as it is.
        let named =
            assess_restore_sources(&sources, &RestoreEvidence::default(), Some(3)).choice.unwrap();
        assert_eq!(
            (named.extension, named.next, named.loss.changes),
            (None, 151, Some(ChangeRange { from: 151, to: 199 }))
        );

        // Numbers that follow each other are no proof of one history.
        let choice = assess_without_evidence(&[heard(151, 199), backup(100, 150)]).choice.unwrap();
        assert_eq!(
            (choice.extension, choice.next, choice.loss.changes),
            (None, 151, Some(ChangeRange { from: 151, to: 199 }))
        );
    }

    #[test]
    fn a_backup_from_after_a_metalogger_stopped_counts() {
        let files = [
            ("metadata.mfs.back", metadata_bytes(900, ID)),
            ("changelog.0.mfs", changelog_bytes(900..=999)),
        ];
        let backup = restore_source(RestoreSourceKind::Backup, "", Ok(directory_with(&files)));
        let sources = [volume_source(&[]), metalogger_source("m1", 400, 499), backup.clone()];
        let assessment = assess_without_evidence(&sources);
        let choice = assessment.choice.unwrap();
        assert_eq!((choice.base, choice.next), (2, 1000));
        assert!(choice.loss.unknown_loss.unwrap().contains("all changes after the backup"));

        let behind =
            |name: &str| assessment.sources.iter().find(|j| j.name == name).unwrap().changes_behind;
        assert_eq!(behind("m1"), Some(500));
        let named =
            assess_restore_sources(&sources, &RestoreEvidence::default(), Some(1)).choice.unwrap();
        assert_eq!(named.loss.changes, Some(ChangeRange { from: 500, to: 999 }));

        // Somebody went back to older metadata after that backup, and the new changes are later.
        let since: Vec<u8> = (400..=499)
            .map(|n| format!("{n}: {}|CREATE(1,g{n})\n", 1_700_009_000 + n))
            .collect::<String>()
            .into_bytes();
        let sources = [
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(400, ID)),
                ("changelog.0.mfs", since),
            ]),
            backup.clone(),
        ];

        assert_eq!(
            assess_without_evidence(&sources).choice.map(|c| (c.base, c.next)),
            Some((0, 500))
        );

        // It has what the volume lacks, and the volume what came after it.
        let holed = [changelog_bytes(100..=919), changelog_bytes(930..=1100)].concat();
        let sources = [
            volume_source(&[
                ("metadata.mfs.back", metadata_bytes(100, ID)),
                ("changelog.0.mfs", holed),
            ]),
            backup,
        ];

        let choice = assess_without_evidence(&sources).choice.unwrap();
        assert_eq!(
            (choice.base, choice.extension, choice.next, choice.loss.needs_acceptance()),
            (1, Some(0), 1101, false)
        );
    }

    /// The master stored its metadata just before, as MooseFS 4 does for each backup.
    #[test]
    fn backup_without_changelog_is_dated_by_its_recorded_time() {
        let files = [("metadata.mfs.back", metadata_bytes(1000, ID))];
        let chosen = |made| {
            let backup = RestoreSource {
                backup_time: made,
                ..restore_source(RestoreSourceKind::Backup, "", Ok(directory_with(&files)))
            };
            let choice = assess_without_evidence(&[
                volume_source(&[]),
                metalogger_source("m1", 400, 499),
                backup,
            ])
            .choice
            .unwrap();
            (choice.base, choice.loss.times.0)
        };
        assert_eq!(chosen(Some(1_700_001_000)), (2, Some(1_700_001_000)));
        assert_eq!([Some(1_700_000_300), None].map(|made| chosen(made).0), [1, 1]);
    }

    #[test]
    fn backup_does_not_win_over_a_history_that_continued_without_it() {
        let since = || {
            (400..=499)
                .map(|n| format!("{n}: {}|CREATE(1,g{n})\n", 1_700_009_000 + n))
                .collect::<String>()
                .into_bytes()
        };
        let backup = |from: u64, log: Vec<u8>| {
            restore_source(
                RestoreSourceKind::Backup,
                "",
                Ok(directory_with(&[
                    ("metadata.mfs.back", metadata_bytes(from, ID)),
                    ("changelog.0.mfs", log),
                ])),
            )
        };

        let only_backups = [backup(900, changelog_bytes(900..=999)), backup(400, since())];
        assert_eq!(assess_without_evidence(&only_backups).choice.unwrap().base, 1);
        // Somebody went back to version 400 after that backup, and the volume has lost its metadata
        // since.
        let sources = [
            volume_source(&[("changelog.0.mfs", since())]),
            metalogger_source("m1", 100, 399),
            backup(900, changelog_bytes(900..=999)),
        ];
        let choice = assess_without_evidence(&sources).choice.unwrap();
        assert_eq!(
            (choice.base, choice.extension, choice.next, choice.loss.needs_acceptance()),
            (1, Some(0), 500, false)
        );

        // Only the backup has what came then. The volume is that of a master that was away.
        let away = volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(100..=999)),
        ]);
        let choice = assess_without_evidence(&[away, backup(400, since())]).choice.unwrap();
        let unknown = choice.loss.unknown_loss.unwrap_or_default();
        assert!(
            choice.base == 0
                && unknown.contains(
                    "the backup /d has later changes of another history, up to change 499"
                ),
            "{unknown}"
        );
    }

    #[test]
    fn an_old_volume_beside_a_backup_does_not_show_the_last_change() {
        let older = volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(100..=150)),
        ]);
        let heard = restore_source(
            RestoreSourceKind::Metalogger,
            "m1",
            Ok(directory_with(&[("changelog_ml.0.mfs", changelog_bytes(500..=1100))])),
        );
        let files = [
            ("metadata.mfs.back", metadata_bytes(900, ID)),
            ("changelog.0.mfs", changelog_bytes(900..=999)),
        ];
        let choice = assess_without_evidence(&[
            older,
            heard,
            restore_source(RestoreSourceKind::Backup, "", Ok(directory_with(&files))),
        ])
        .choice
        .unwrap();
        assert_eq!((choice.base, choice.extension, choice.next), (2, Some(1), 1101));
        assert!(choice.loss.unknown_loss.unwrap().contains("may lack the last second"));
    }

    #[test]
    fn emergency_metadata_is_chosen_if_it_is_the_latest() {
        // The volume was full: nothing after change 180 is on it.
        let full = volume_source(&[
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.0.mfs", changelog_bytes(100..=180)),
        ]);
        let stored = |after: i64| {
            let mut found = directory_with(&[("metadata.mfs.emergency", metadata_bytes(200, ID))]);
            found.files[0].modified += after;
            RestoreSource {
                path: "/tmp/metadata.mfs.emergency".into(),
                ..restore_source(RestoreSourceKind::SavedCopy, "m1", Ok(found))
            }
        };

        let choice = |after: i64| {
            assess_without_evidence(&[full.clone(), stored(after)])
                .choice
                .map(|c| (c.base, c.next, c.loss.needs_acceptance()))
        };
        assert_eq!(choice(101), Some((1, 200, true)));

        // Another master has served since.
        assert_eq!(choice(50), Some((0, 181, false)));
    }

    #[test]
    fn number_of_backups_does_not_decide_the_file_system() {
        let backup = |id| {
            let files = [
                ("metadata.mfs.back", metadata_bytes(100, id)),
                ("changelog.0.mfs", changelog_bytes(100..=199)),
            ];
            restore_source(RestoreSourceKind::Backup, "", Ok(directory_with(&files)))
        };
        let sources = [backup(7), backup(7), backup(ID), metalogger_source("m1", 100, 190)];
        let assessment = assess_without_evidence(&sources[..3]);
        assert!(
            assessment.choice.is_none() && assessment.id_origin.contains("choose with --from"),
            "{assessment:?}"
        );
        assert_eq!(assess_without_evidence(&sources).id, Some(ID));
    }

    #[test]
    fn sources_match_their_from_names() {
        let backup = RestoreSource {
            path: "/b/x/".into(),
            ..restore_source(RestoreSourceKind::Backup, "", Err(String::new()))
        };
        assert!(backup.matches_name("/b/x") && !backup.matches_name("x"));

        let logger = metalogger_source("m2", 1, 2);
        assert!(
            logger.matches_name("m2")
                && logger.matches_name("m2:/d")
                && !logger.matches_name("volume")
        );
        assert!(
            volume_source(&[]).matches_name("volume")
                && volume_source(&[]).matches_name("m1:volume")
                && !volume_source(&[]).matches_name("m1")
        );
    }

    #[test]
    fn changelog_with_two_histories_is_reported_and_not_chosen() {
        let both = [changelog_bytes(100..=180), changelog_bytes(150..=199)].concat();
        let twofold =
            [("metadata_ml.mfs.back", metadata_bytes(100, ID)), ("changelog_ml.0.mfs", both)];
        let sources = [
            restore_source(RestoreSourceKind::Metalogger, "m1", Ok(directory_with(&twofold))),
            metalogger_source("m2", 100, 199),
        ];
        let assessment = assess_without_evidence(&sources);
        assert_eq!(assessment.choice.unwrap().base, 1);

        let why = &assessment.sources.iter().find(|j| j.index == 0).unwrap().reason;
        assert!(
            why.contains(
                "the change numbers in changelog_ml.0.mfs go backwards: it mixes two histories"
            ),
            "{why}"
        );
    }

    #[test]
    fn a_part_of_the_volume_that_was_not_read_is_a_loss_to_accept() {
        let files = [
            ("metadata.mfs.back", metadata_bytes(100, ID)),
            ("changelog.1.mfs", changelog_bytes(90..=199)),
        ];
        let loss_with_unread = |name: &str| {
            let mut found = directory_with(&files);
            let content = FileSummary::Unread("cannot be read".to_owned());
            found.files.push(MetadataDirectoryEntry {
                name: name.to_owned(),
                kind: MetadataFileKind::from_name(name),
                size: 0,
                modified: 0,
                content,
            });
            assess_without_evidence(&[restore_source(RestoreSourceKind::Volume, "m1", Ok(found))])
                .choice
                .unwrap()
                .loss
        };

        assert!(
            loss_with_unread("changelog.0.mfs")
                .unknown_loss
                .unwrap()
                .starts_with("changelog.0.mfs of the volume on m1 could not be read")
        );
        assert!(!loss_with_unread("changelog.7.mfs").needs_acceptance());

        let evidence =
            RestoreEvidence { unread_side: Some("m2".to_owned()), ..RestoreEvidence::default() };
        let loss =
            assess_restore_sources(&[volume_source(&files)], &evidence, None).choice.unwrap().loss;
        assert!(loss.unknown_loss.unwrap().starts_with("the volume on m2 could not be read"));
    }
}

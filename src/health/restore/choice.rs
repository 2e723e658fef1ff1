//! Chooses the metadata and the changelogs that a restore uses. The entry points are
//! [`select_relevant_sources`] and [`choose_best_source`].

use std::cmp::Reverse;
use std::collections::BTreeSet;

use moosefs::metadata::{ChangeRange, ChangeStamp, MetadataDirectory, RestoreCandidate};

use super::history::NewestKnownChange;
use super::loss::{
    RestoreLoss, compute_restore_loss, describe_diverged_history, describe_unconfirmed_end,
};
use super::source::{RestoreSource, RestoreSourceKind};

/// How many changes before the metadata's version are included when two histories are compared.
const COMPARED_EARLIER_CHANGES: u64 = 1000;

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
        let copied_bytes: u64 =
            copied.flat_map(|directory| &directory.files).map(|file| file.size).sum();

        let base_directory = sources[self.base].contents.as_ref().ok();
        let metadata_file =
            base_directory.and_then(|directory| directory.file(self.metadata.first()?));
        copied_bytes + 2 * metadata_file.map_or(0, |file| file.size)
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

/// Returns, for each source, whether it is considered without being named by the operator.
///
/// These are the current sources, or all sources if nothing can be restored from the current ones.
/// Backups and emergency metadata also count if they are later than all current sources, because a
/// metalogger may have stopped weeks before the last backup.
pub(super) fn select_relevant_sources(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
) -> Vec<bool> {
    let last_update_time = |(source, reach): (&RestoreSource, &Option<RestoreCandidate>)| {
        let reach = reach.as_ref()?;
        Some(reach.last.map(|last| last.time).max(source.modified_time(&reach.base)))
    };
    let current_sources = sources.iter().zip(reach).filter(|(source, _)| source.current);
    let Some(newest) = current_sources.filter_map(last_update_time).max() else {
        return exclude_abandoned_backups(sources, reach);
    };

    let is_current: Vec<bool> = sources.iter().map(|source| source.current).collect();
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

/// The constraints on the choice of a restore source.
pub(super) struct ChoiceConstraints<'a> {
    /// Whether the operator named a source.
    pub named: bool,
    /// Whether a master is serving. Its own volume is then authoritative, and a source that was
    /// read a moment later only seems to be ahead.
    pub live: bool,
    /// Whether a source may be the base.
    pub eligible: &'a dyn Fn(usize) -> bool,
    /// Which sources count as evidence of the current history.
    pub relevant: &'a [bool],
}

/// Chooses the eligible source that reaches furthest, and adds the changelogs of a second source
/// only if they reach further. Returns `None` if no source is usable.
pub(super) fn choose_best_source(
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

        let is_live_volume = constraints.live && sources[base].kind == RestoreSourceKind::Volume;
        // A source that the operator named is used on its own.
        let is_used_alone = constraints.named || is_live_volume;
        let extended = if is_used_alone {
            None
        } else {
            find_best_extension(sources, base, directory, own_reach)
        };
        let (extension, candidate) = match extended {
            Some((n, longer)) => (Some(n), longer),
            _ => (None, own_reach.clone()),
        };

        let rank = (
            is_live_volume,
            candidate.next_version,
            extension.is_none(),
            candidate.doubtful.is_empty(),
            Reverse(sources[base].kind),
            candidate.version,
        );
        if best.as_ref().is_some_and(|(_, best_rank)| rank <= *best_rank) {
            continue;
        }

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
        best = Some((choice, rank));
    }
    best.map(|(choice, _)| choice)
}

/// Returns the source whose changelogs take the metadata of `base` furthest, and how far it then
/// reaches. Returns `None` if none gets beyond `own_reach`.
fn find_best_extension(
    sources: &[RestoreSource],
    base: usize,
    directory: &MetadataDirectory,
    own_reach: &RestoreCandidate,
) -> Option<(usize, RestoreCandidate)> {
    (0..sources.len())
        .filter(|n| *n != base && may_extend(&sources[*n], &sources[base], own_reach))
        .filter_map(|n| Some((n, extend_candidate(directory, own_reach, sources, n)?)))
        .max_by_key(|(_, extended)| extended.next_version)
        .filter(|(_, extended)| extended.next_version > own_reach.next_version)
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
    let is_continued_backup =
        || base.kind == RestoreSourceKind::Backup && has_last(base) && has_last(other);

    other.current && (base.current || is_continued_backup())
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
    if directory.conflicts_with(other, own_reach.version.saturating_sub(COMPARED_EARLIER_CHANGES)) {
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

//! The changes that are lost when the metadata is restored from a given source.
//!
//! [`compute_restore_loss`] computes the known loss. The other functions find reasons why more may
//! be missing than any source shows.

use moosefs::metadata::{
    ChangeRange, ChangeStamp, ChangelogTail, FileSummary, MetadataDirectory, MetadataFileKind,
    RestoreCandidate,
};
use node_files::ha::LOST_TAIL_FILE;
use serde::Serialize;

use super::history::{NewestKnownChange, shows_history_extent, version_after_last_change};
use super::source::{RestoreEvidence, RestoreSource, RestoreSourceKind};

/// The changes that a restore from the chosen source would lose.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct RestoreLoss {
    /// The changes that some source has or the master reported, and that the restore will not
    /// contain.
    pub changes: Option<ChangeRange>,
    /// The times of the last restored change and of the last known change, in seconds since 1970.
    pub times: (Option<u64>, Option<u64>),
    /// A description of further changes that may be missing, and whose number is unknown.
    #[serde(rename = "unknown")]
    pub unknown_loss: Option<String>,
}

impl RestoreLoss {
    /// Returns whether changes are or may be lost, which the operator must accept explicitly.
    pub fn needs_acceptance(&self) -> bool {
        self.changes.is_some() || self.unknown_loss.is_some()
    }
}

/// Returns the name of a part of the volume that could not be read and may hold the newest changes.
pub(super) fn find_unread_changes(
    sources: &[RestoreSource],
    evidence: &RestoreEvidence,
) -> Option<String> {
    let unread_changelog = |source: &RestoreSource| {
        let changelogs = source.contents.as_ref().ok()?.files.iter().filter_map(|file| {
            match (file.kind, &file.content) {
                (_, FileSummary::Changelog(log)) if log.last.is_none() => None,
                (MetadataFileKind::Changelog(number), _) => Some((number, file)),
                _ => None,
            }
        });
        // Only the newest changelog matters here. An older one that is needed appears as a gap.
        let (_, newest) = changelogs.min_by_key(|(number, _)| *number)?;
        matches!(newest.content, FileSummary::Unread(_))
            .then(|| format!("{} of the {}", newest.name, source.describe_location()))
    };

    let lost_tail = |source: &RestoreSource| {
        source.contents.as_ref().ok()?.file(LOST_TAIL_FILE)?;
        Some("the last changes of memory commit".to_owned())
    };

    let mut volumes = sources.iter().filter(|source| source.kind == RestoreSourceKind::Volume);
    let unread_side = evidence.unread_side.as_ref().map(|node| format!("the volume on {node}"));
    unread_side
        .or_else(|| volumes.find_map(|volume| unread_changelog(volume).or(lost_tail(volume))))
}

/// Returns what a restore from `chosen` loses: the known later changes, or an unknown number if it
/// is a backup or has no changelog.
pub(super) fn compute_restore_loss(
    sources: &[RestoreSource],
    chosen: &RestoreCandidate,
    base: usize,
    extension: Option<usize>,
    newest: NewestKnownChange,
) -> RestoreLoss {
    let mut loss =
        RestoreLoss { times: (chosen.last.map(|l| l.time), newest.time), ..RestoreLoss::default() };
    if newest.next > chosen.next_version {
        loss.changes = Some(ChangeRange { from: chosen.next_version, to: newest.next - 1 });
    }

    let source = &sources[base];
    let file = source.contents.as_ref().ok().and_then(|d| d.file(&chosen.base));
    let clean = file.is_some_and(|f| f.kind == MetadataFileKind::Current);
    if chosen.changelogs.is_empty() && !clean && loss.changes.is_none() {
        loss.times.0 =
            loss.times.0.or(source.backup_time).or_else(|| source.modified_time(&chosen.base));
        loss.unknown_loss = Some(format!(
            "{} has no changelog after its metadata: all changes after version {} are missing; how \
             many is not known",
            source.describe_location(),
            chosen.next_version
        ));
    } else if source.kind == RestoreSourceKind::Backup
        && extension.is_none()
        && loss.changes.is_none()
    {
        loss.unknown_loss =
            Some("all changes after the backup are missing; how many is not known".to_owned());
    }
    loss
}

/// Describes why changes after `chosen` may be missing when no master is running, or returns `None`
/// if its end is confirmed.
///
/// A metalogger receives a change up to a second late, so the end is unknown if only a metalogger
/// is left, or a metalogger and the older volume of a standby that was offline. The content of a
/// torn last line is unknown too, unless another source reaches as far.
pub(super) fn describe_unconfirmed_end(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
    relevant: &[bool],
    chosen: &RestoreCandidate,
    base: usize,
) -> Option<String> {
    // An incomplete last line counts as one more change. An older copy has change numbers of its
    // own.
    let shows_last = |directory: &MetadataDirectory, reach: Option<&RestoreCandidate>| {
        let torn = directory.scanned_changelogs().any(|(_, log)| log.tail != ChangelogTail::Clean);
        shows_history_extent(directory, reach)
            && (!relevant[base]
                || version_after_last_change(directory, reach) + u64::from(torn)
                    >= chosen.next_version)
    };

    let mut volumes = sources
        .iter()
        .zip(reach)
        .filter(|(source, _)| source.current && source.is_volume_or_its_copy());
    let volume_shows_last = volumes.any(|(source, reach)| {
        source.contents.as_ref().is_ok_and(|d| shows_last(d, reach.as_ref()))
    });
    if !volume_shows_last {
        return Some(format!(
            "the volume does not show what the last change was, and a metalogger may lack the last \
             second: changes after version {} may be missing; how many is not known",
            chosen.next_version
        ));
    }

    // A copy of the volume, such as one from an interrupted restore, cannot confirm the volume.
    let is_copy =
        |n: usize| sources[n].is_volume_or_its_copy() && sources[base].is_volume_or_its_copy();
    let others = (0..sources.len()).filter(|n| *n != base && sources[*n].current && !is_copy(*n));
    let confirmed =
        others.filter_map(|n| reach[n].as_ref()).any(|r| r.next_version >= chosen.next_version);
    (!chosen.torn.is_empty() && !confirmed).then(|| {
        format!(
            "{} ends with an incomplete line, and no other copy reaches as far: change {} is \
             missing, and perhaps later ones",
            chosen.torn.join(", "),
            chosen.next_version
        )
    })
}

/// Describes changes of another history that the restore would lose although it covers their
/// numbers, or returns `None` if there are none.
///
/// This happens if another source continued without the last changes of `base`, as a master does
/// that takes over without them. Its last change is then later in time but has no higher number.
pub(super) fn describe_diverged_history(
    sources: &[RestoreSource],
    reach: &[Option<RestoreCandidate>],
    relevant: &[bool],
    last: ChangeStamp,
    base: usize,
) -> Option<String> {
    let others = sources.iter().zip(reach).enumerate().filter(|(n, _)| *n != base && relevant[*n]);
    let later = others.filter_map(|(_, (source, reach))| {
        let directory =
            source.contents.as_ref().ok().filter(|d| shows_history_extent(d, reach.as_ref()))?;
        let other_last = directory.scanned_changelogs().filter_map(|(_, log)| log.last).max()?;
        // The clocks of two masters may differ by a second.
        (other_last.id <= last.id && other_last.time > last.time + 1)
            .then_some((other_last, source))
    });

    later.max_by_key(|(other_last, _)| other_last.time).map(|(other_last, source)| {
        format!(
            "the {} has later changes of another history, up to change {}: they will be missing; \
             how many is not known",
            source.describe_location(),
            other_last.id
        )
    })
}

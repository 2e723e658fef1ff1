//! The changes that are lost when the metadata is restored from a given source.
//!
//! [`loss`] computes the known loss. The other functions find reasons why more may be missing than any source shows.

use serde::Serialize;

use super::{Known, Newest, Place, Source, end, tells};
use crate::metadata::{Candidate, Content, Directory, Kind, Range, Stamp, Tail};

/// What is lost with a choice.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Loss {
    /// Changes that some source has, or the master told of, and that will be gone.
    pub changes: Option<Range>,
    /// Between these times, seconds since 1970: the last change restored, the last one known.
    pub times: (Option<u64>, Option<u64>),
    /// What may be missing beyond what anybody knows.
    pub unknown: Option<String>,
}

impl Loss {
    /// Whether it must be accepted in so many words.
    pub fn is_known(&self) -> bool {
        self.changes.is_some() || self.unknown.is_some()
    }
}

/// Names a part of the volume that could not be read and may hold the newest changes.
pub(super) fn find_unread_changes(sources: &[Source], known: &Known) -> Option<String> {
    let unread_changelog = |source: &Source| {
        let changelogs = source.found.as_ref().ok()?.files.iter().filter_map(|file| match (file.kind, &file.content) {
            (_, Content::Changelog(log)) if log.last.is_none() => None,
            (Kind::Changelog(number), _) => Some((number, file)),
            _ => None,
        });
        // An older one that is needed shows as a gap.
        let (_, newest) = changelogs.min_by_key(|(number, _)| *number)?;
        matches!(newest.content, Content::Unread(_)).then(|| format!("{} of the {}", newest.name, source.place()))
    };
    let unread_side = known.unread_side.as_ref().map(|node| format!("the volume on {node}"));
    unread_side.or_else(|| sources.iter().filter(|source| source.place == Place::Volume).find_map(unread_changelog))
}

pub(super) fn loss(sources: &[Source], taken: &Candidate, base: usize, extension: Option<usize>, newest: Newest) -> Loss {
    let mut loss = Loss { times: (taken.last.map(|l| l.time), newest.time), ..Loss::default() };
    if newest.next > taken.next {
        loss.changes = Some(Range { from: taken.next, to: newest.next - 1 });
    }
    let source = &sources[base];
    let file = source.found.as_ref().ok().and_then(|d| d.file(&taken.base));
    let clean = file.is_some_and(|f| f.kind == Kind::Current);
    if taken.changelogs.is_empty() && !clean && loss.changes.is_none() {
        loss.times.0 = loss.times.0.or(source.made).or_else(|| source.stored(&taken.base));
        loss.unknown = Some(format!(
            "{} has no changelog after its metadata: all changes after version {} are missing; how many is not known",
            source.place(),
            taken.next
        ));
    } else if source.place == Place::Backup && extension.is_none() && loss.changes.is_none() {
        loss.unknown = Some("all changes after the backup are missing; how many is not known".to_owned());
    }
    loss
}

/// What nobody knows where no master serves: how far the volume went when only a metalogger is left, which hears of a change up to a second
/// later, or beside it the older volume of a standby that was away; and what a torn end had, when nobody else reaches as far.
pub(super) fn unsure(sources: &[Source], reach: &[Option<Candidate>], counted: &[bool], taken: &Candidate, base: usize) -> Option<String> {
    // An incomplete last line is one more change. A copy of an earlier time has numbers of its own.
    let shows_last = |directory: &Directory, reach: Option<&Candidate>| {
        let torn = directory.changelogs().any(|(_, log)| log.tail != Tail::Clean);
        tells(directory, reach) && (!counted[base] || end(directory, reach) + u64::from(torn) >= taken.next)
    };
    let mut volumes = sources.iter().zip(reach).filter(|(source, _)| source.current && source.of_the_volume());
    if !volumes.any(|(source, reach)| source.found.as_ref().is_ok_and(|d| shows_last(d, reach.as_ref()))) {
        return Some(format!(
            "the volume does not show what the last change was, and a metalogger may lack the last second: changes after version {} may be \
             missing; how many is not known",
            taken.next
        ));
    }
    // A copy of the volume, as a restore that was cut off has made one, knows no more than the volume.
    let is_copy = |n: usize| sources[n].of_the_volume() && sources[base].of_the_volume();
    let others = (0..sources.len()).filter(|n| *n != base && sources[*n].current && !is_copy(*n));
    let confirmed = others.filter_map(|n| reach[n].as_ref()).any(|r| r.next >= taken.next);
    (!taken.torn.is_empty() && !confirmed).then(|| {
        format!(
            "{} ends with an incomplete line, and no other copy reaches as far: change {} is missing, and perhaps later ones",
            taken.torn.join(", "),
            taken.next
        )
    })
}

/// What is lost though its numbers are taken: another place went on without the last changes of this one, as a master that took over
/// without them. Its last change is then the later one in time, but not by its number.
pub(super) fn given_up(sources: &[Source], reach: &[Option<Candidate>], counted: &[bool], last: Stamp, base: usize) -> Option<String> {
    let others = sources.iter().zip(reach).enumerate().filter(|(n, _)| *n != base && counted[*n]);
    let later = others.filter_map(|(_, (source, reach))| {
        let directory = source.found.as_ref().ok().filter(|d| tells(d, reach.as_ref()))?;
        let theirs = directory.changelogs().filter_map(|(_, log)| log.last).max()?;
        // The clocks of two masters may differ by a second.
        (theirs.id <= last.id && theirs.time > last.time + 1).then_some((theirs, source))
    });
    later.max_by_key(|(theirs, _)| theirs.time).map(|(theirs, source)| {
        format!(
            "the {} has later changes of another history, up to change {}: they will be missing; how many is not known",
            source.place(),
            theirs.id
        )
    })
}

//! The rule for every command that gives up one master's copy of the metadata: the copy that is kept
//! must contain it. [`assess_discard`] compares the data, and [`explain_not_serving`] tells a master
//! that serves from one that only looks active.

use super::split_brain::{GenerationRelation, compare_generations, find_common_version};
use crate::fact::HostFacts;
use crate::fact::drbd_status::DrbdResourceRole;
use crate::fact::volume_side::VolumeSide;
use crate::inventory::model::Cluster;
use crate::plural::format_count;

/// What is known about the loss if a copy of the metadata is discarded. The texts describe that
/// copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiscardVerdict {
    /// The kept copy has all its changes.
    Safe,
    /// Nothing suggests that it has changes of its own, but too little is left to rule that out.
    Unverifiable(String),
    /// It has changes that the kept copy lacks, or may lack.
    Unsafe(String),
}

impl DiscardVerdict {
    /// Returns why the copy is not known to be dispensable, or `None` if it is.
    pub fn doubt(&self) -> Option<&str> {
        match self {
            Self::Safe => None,
            Self::Unverifiable(reason) | Self::Unsafe(reason) => Some(reason),
        }
    }
}

/// Compares two copies by their metadata and changelogs, or by DRBD's generations if those do not
/// decide.
pub fn assess_discard(kept: &VolumeSide, discarded: &VolumeSide) -> DiscardVerdict {
    if discarded.listening {
        return DiscardVerdict::Unsafe("its mfsmaster still accepts changes".to_owned());
    }
    if let Some(verdict) = compare_metadata(kept, discarded) {
        return verdict;
    }

    let generation = discarded.generation.as_ref().filter(|ids| !ids.is_just_created());
    match compare_generations(kept.generation.as_ref(), generation) {
        GenerationRelation::Same | GenerationRelation::FirstNewer => DiscardVerdict::Safe,
        GenerationRelation::SecondNewer | GenerationRelation::Diverged => DiscardVerdict::Unsafe(
            format!("DRBD's generations show that it has continued without {}", kept.node),
        ),
        GenerationRelation::Unrelated | GenerationRelation::Unknown => {
            DiscardVerdict::Unverifiable(match &discarded.read_error {
                Some(reason) => format!("its data cannot be compared: {reason}"),
                None => format!("its changelogs do not overlap with those of {}", kept.node),
            })
        }
    }
}

/// Returns whether the kept side may admit the mounts of the discarded one. It does not if a forced
/// failover has already given one side another mount token.
pub fn may_share_mounts(kept: &VolumeSide, discarded: &VolumeSide) -> bool {
    let tokens = kept.mount_token.as_ref().zip(discarded.mount_token.as_ref());
    tokens.is_none_or(|(kept, discarded)| kept == discarded)
}

/// Returns the verdict that follows from the metadata, or `None` if the discarded copy shows none,
/// or only metadata that is too old to be compared change by change.
fn compare_metadata(kept: &VolumeSide, discarded: &VolumeSide) -> Option<DiscardVerdict> {
    let version = discarded.version().filter(|_| discarded.read_error.is_none())?;
    let peer = &kept.node;
    let unsafe_because = |reason: String| Some(DiscardVerdict::Unsafe(reason));

    let Some(kept_version) = kept.version().filter(|_| kept.read_error.is_none()) else {
        return unsafe_because(format!("it has metadata, and that of {peer} cannot be read"));
    };
    if kept.filesystem_id().zip(discarded.filesystem_id()).is_some_and(|(a, b)| a != b) {
        return unsafe_because("it has the metadata of another file system".to_owned());
    }

    if let Some(common) = find_common_version(kept, discarded) {
        if version <= common {
            return Some(DiscardVerdict::Safe);
        }
        let changes = format_count(version - common, "change");
        return unsafe_because(format!("it has {changes} that {peer} does not show"));
    }

    if version > kept_version {
        return unsafe_because(format!("it has version {version}, and {peer} only {kept_version}"));
    }
    let differs = |id: &u64| kept.changes.contains_key(id) && !kept.shares_change(discarded, *id);
    if discarded.changes.keys().any(differs) {
        return unsafe_because(format!("its changes differ from those of {peer}"));
    }
    None
}

/// Returns why a master with these `facts` cannot be serving, as a clause about that master.
///
/// A master that is cut off stays Primary and keeps its mfsmaster process, while its peer takes
/// over. `None` does not yet prove that it serves: it must also answer a request.
pub fn explain_not_serving(cluster: &Cluster, facts: &HostFacts) -> Option<&'static str> {
    let resource = facts.drbd.resource(cluster);
    let Some(resource) = resource.filter(|r| r.role == DrbdResourceRole::Primary) else {
        return Some("it is not Primary");
    };

    if resource.is_waiting_for_quorum() {
        Some("it is cut off, and waits for a quorum")
    } else if resource.suspended {
        Some("its volume is suspended")
    } else if facts.ha_agent.has_older_data() {
        Some("the other master has continued without it")
    } else if !facts.moosefs.is_running("mfsmaster") {
        Some("mfsmaster does not run")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::fact::volume_side::{ChangelogEntry, GenerationIds, MetadataFileSummary};

    const UNKNOWN: &str = "";
    const ANCESTOR: &str = "A0:0:0:0";
    const SIBLING: &str = "C0:A0:0:0";

    /// Returns a side with the `changes` of one history.
    fn side(changes: Range<u64>, generation: &str) -> VolumeSide {
        let saved = MetadataFileSummary {
            name: "metadata.mfs.back".to_owned(),
            version: Some(changes.start),
            id: Some("1".to_owned()),
        };
        let lines = changes.map(|id| format!("{id}: 7|CREATE(1,file{id}):{id}"));
        VolumeSide {
            metadata: vec![saved],
            changes: lines.filter_map(|line| ChangelogEntry::parse(&line)).collect(),
            generation: GenerationIds::parse(generation),
            ..VolumeSide::default()
        }
    }

    fn kept() -> VolumeSide {
        VolumeSide { node: "m1".to_owned(), ..side(100..200, "B0:A0:0:0") }
    }

    fn verdict(discarded: &VolumeSide) -> &'static str {
        match assess_discard(&kept(), discarded) {
            DiscardVerdict::Safe => "safe",
            DiscardVerdict::Unverifiable(_) => "unverifiable",
            DiscardVerdict::Unsafe(_) => "unsafe",
        }
    }

    fn with_line(mut side: VolumeSide, id: u64, line: &str) -> VolumeSide {
        side.changes.get_mut(&id).unwrap().line = line.to_owned();
        side
    }

    #[test]
    fn the_changes_decide_before_the_generations() {
        assert_eq!(verdict(&side(50..150, SIBLING)), "safe");
        assert_eq!(verdict(&side(100..200, UNKNOWN)), "safe");
        assert_eq!(verdict(&side(150..201, ANCESTOR)), "unsafe");
        assert_eq!(verdict(&side(300..400, ANCESTOR)), "unsafe");

        for id in [100, 120] {
            let diverged = with_line(side(50..150, ANCESTOR), id, "8|UNLINK(1,x)");
            assert_eq!(verdict(&diverged), "unsafe", "{id}");
        }
    }

    #[test]
    fn only_the_last_line_may_be_incomplete() {
        assert_eq!(verdict(&with_line(side(50..150, UNKNOWN), 149, "7|CREATE(1,f\0\0")), "safe");
        assert_eq!(verdict(&with_line(side(50..150, UNKNOWN), 148, "7|CREATE(1,f")), "unsafe");
    }

    #[test]
    fn the_generations_decide_about_old_or_unreadable_data() {
        for (generation, expected) in [
            (ANCESTOR, "safe"),
            (SIBLING, "unsafe"),
            ("D0:B0:A0:0", "unsafe"),
            ("4:0:0:0", "unverifiable"),
            (UNKNOWN, "unverifiable"),
        ] {
            let old = side(1..50, generation);
            let unreadable = VolumeSide { read_error: Some("I/O error".to_owned()), ..old.clone() };
            assert_eq!(verdict(&old), expected, "{generation}");
            assert_eq!(verdict(&unreadable), expected, "{generation}");
        }
    }

    #[test]
    fn saved_metadata_counts_even_without_its_changelog() {
        let mut discarded = side(50..150, SIBLING);
        discarded.metadata[0].version = Some(160);

        let expected = DiscardVerdict::Unsafe("it has 10 changes that m1 does not show".to_owned());
        assert_eq!(assess_discard(&kept(), &discarded), expected);
    }

    #[test]
    fn a_foreign_or_changing_copy_is_never_dispensable() {
        let mut foreign = side(50..150, ANCESTOR);
        foreign.metadata[0].id = Some("2".to_owned());

        assert_eq!(verdict(&foreign), "unsafe");
        assert_eq!(verdict(&VolumeSide { listening: true, ..side(50..150, ANCESTOR) }), "unsafe");
    }

    #[test]
    fn an_unreadable_copy_replaces_no_readable_one() {
        let kept = VolumeSide { read_error: Some("suspended".to_owned()), ..kept() };
        let verdict = assess_discard(&kept, &side(50..150, ANCESTOR));

        assert!(matches!(verdict, DiscardVerdict::Unsafe(_)), "{verdict:?}");
    }
}

//! Chooses the source for a restore of the metadata: which copy reaches furthest, what is lost with
//! it, and why the others are not used. The entry point is [`assess_restore_sources`].

mod choice;
mod history;
mod loss;
mod rating_reason;
mod source;

use std::cmp::Reverse;
use std::collections::BTreeSet;

pub use choice::RestoreChoice;
use choice::{ChoiceConstraints, choose_best_source, select_relevant_sources};
use history::{
    NewestKnownChange, determine_file_system_id, find_newest_change, furthest_candidate,
};
pub use loss::RestoreLoss;
use loss::find_unread_changes;
use moosefs::metadata::RestoreCandidate;
use serde::Serialize;
pub use source::{RestoreEvidence, RestoreSource, RestoreSourceKind};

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
    let newest = find_newest_change(sources, &reach, evidence, &relevant);

    // If the sources belong to several file systems, none is chosen unless something identifies the
    // right one.
    let ids: BTreeSet<u64> = reach.iter().flatten().filter_map(|c| c.id).collect();
    let is_ambiguous = id.is_none() && ids.len() > 1;
    let mut choice = if is_ambiguous {
        None
    } else {
        let eligible = |n: usize| from.map_or(relevant[n], |from| from == n);
        let constraints = ChoiceConstraints {
            named: from.is_some(),
            live: evidence.live_version.is_some(),
            eligible: &eligible,
            relevant: &relevant,
        };
        choose_best_source(sources, &reach, newest, &constraints)
    };

    if let Some(choice) = &mut choice
        && evidence.live_version.is_none()
        && choice.loss.unknown_loss.is_none()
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

    let rate =
        |n: usize| rate_source(n, &sources[n], reach[n].as_ref(), id, newest, choice.as_ref());
    let mut rated: Vec<RatedSource> = (0..sources.len()).map(rate).collect();
    sort_best_first(&mut rated, sources, &relevant, choice.as_ref());

    RestoreAssessment { id, id_origin, sources: rated, choice }
}

/// Rates the source at `index` for a restore of the file system `id`.
fn rate_source(
    index: usize,
    source: &RestoreSource,
    reach: Option<&RestoreCandidate>,
    id: Option<u64>,
    newest: NewestKnownChange,
    choice: Option<&RestoreChoice>,
) -> RatedSource {
    // For a source that is used: whether it only adds changelogs to the base.
    let is_extension = choice
        .filter(|choice| choice.base == index || choice.extension == Some(index))
        .map(|choice| choice.base != index);
    let rating = match (reach, is_extension) {
        (None, _) => SourceRating::Unusable,
        (Some(_), Some(_)) => SourceRating::Best,
        (Some(_), None) => SourceRating::Usable,
    };

    RatedSource {
        index,
        name: source.name(),
        location: source.describe_location(),
        reach: reach.cloned(),
        changes_behind: reach.and_then(|c| newest.next.checked_sub(c.next_version)),
        seconds_behind: reach.and_then(|c| Some(newest.time?.saturating_sub(c.last?.time))),
        torn: reach.is_some_and(|c| !c.torn.is_empty()),
        rating,
        reason: rating_reason::explain_source_rating(source, reach, id, newest, is_extension),
    }
}

/// Sorts the ratings: the chosen source, the relevant ones, the other usable ones, and the unusable
/// ones. Within each group, the source that reaches furthest comes first.
fn sort_best_first(
    rated: &mut [RatedSource],
    sources: &[RestoreSource],
    relevant: &[bool],
    choice: Option<&RestoreChoice>,
) {
    let base = choice.map(|choice| choice.base);
    rated.sort_by_key(|source| {
        let reach = source.reach.as_ref().map(|c| (c.next_version, c.torn.is_empty(), c.version));
        (
            source.rating == SourceRating::Unusable,
            Some(source.index) != base,
            !relevant[source.index],
            Reverse(reach),
            sources[source.index].kind,
        )
    });
}

#[cfg(test)]
mod tests {
    //! Tests the choice of a restore source and the loss that is reported for it.

    use std::collections::BTreeMap;
    use std::io::Cursor;

    use moosefs::metadata::{
        ChangeRange, ChangelogSummary, FileSummary, MetadataDirectory, MetadataDirectoryEntry,
        MetadataFileKind, MetadataSummary,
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

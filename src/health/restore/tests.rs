use std::io::Cursor;

use super::*;
use crate::metadata::{Changelog, Content, File, Metadata};

const ID: u64 = 0x6b02_c020_d883_eb1c;

fn metadata(version: u64, id: u64) -> Vec<u8> {
    [&b"MFSM 2.0"[..], &version.to_be_bytes(), &id.to_be_bytes(), b"...", b"[MFS EOF MARKER]"].concat()
}

fn changes(range: std::ops::RangeInclusive<u64>) -> Vec<u8> {
    range.map(|n| format!("{n}: {}|CREATE(1,f{n})\n", 1_700_000_000 + n)).collect::<String>().into_bytes()
}

fn directory(files: &[(&str, Vec<u8>)]) -> Directory {
    let file = |(name, bytes): &(&str, Vec<u8>)| {
        let kind = Kind::of(name);
        let content = if kind.is_changelog() {
            Content::Changelog(Box::new(Changelog::read(Cursor::new(bytes), bytes.len() as u64).unwrap()))
        } else {
            Content::Metadata(Metadata::read(Cursor::new(bytes)).unwrap())
        };
        File { name: (*name).to_owned(), kind, size: bytes.len() as u64, modified: 1_700_000_100, content }
    };
    Directory { path: "/d".into(), present: true, files: files.iter().map(file).collect() }
}

fn source(place: Place, node: &str, found: Result<Directory, String>) -> Source {
    let node = (!node.is_empty()).then(|| node.to_owned());
    Source { place, node, path: "/d".into(), current: matches!(place, Place::Volume | Place::Metalogger), made: None, found }
}

fn volume(files: &[(&str, Vec<u8>)]) -> Source {
    source(Place::Volume, "m1", Ok(directory(files)))
}

fn logger(node: &str, from: u64, last: u64) -> Source {
    let files = [("metadata_ml.mfs.back", metadata(from, ID)), ("changelog_ml.0.mfs", changes(from..=last))];
    source(Place::Metalogger, node, Ok(directory(&files)))
}

fn judged(sources: &[Source]) -> Judgement {
    judge(sources, &Known::default(), None)
}

#[test]
fn room_is_needed_for_the_volume_the_source_and_the_work() {
    let (stored, logged) = (metadata(100, ID).len() as u64, changes(100..=199).len() as u64);
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID))]), logger("m2", 100, 199), logger("m3", 100, 150)];
    let from = |name| judge(&sources, &Known::default(), Some(name)).choice.unwrap().room(&sources, "m1");
    assert_eq!((from(0), from(1)), (3 * stored, 4 * stored + logged));
}

#[test]
fn changes_from_one_that_cannot_be_read_on_are_left_out_and_lost() {
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(90..=199))])];
    let choice = judged(&sources).choice.unwrap();
    let cut = choice.clone().until(150).unwrap();
    assert_eq!((cut.next, cut.loss.changes, cut.loss.is_known()), (150, Some(Range { from: 150, to: 199 }), true));
    assert_eq!(choice.clone().until(100).unwrap().next, 100);
    for outside in [99, 200] {
        assert!(choice.clone().until(outside).unwrap_err().contains("reach version 200"));
    }
}

/// Where the newest metadata is damaged inside, mfsmaster may refuse a change that was in it already.
#[test]
fn older_metadata_leads_to_before_a_change_that_the_newest_has() {
    let files =
        [("metadata.mfs.back", metadata(100, ID)), ("metadata.mfs.back.1", metadata(50, ID)), ("changelog.0.mfs", changes(40..=199))];
    let choice = judged(&[volume(&files)]).choice.unwrap();
    let cut = choice.clone().until(70).unwrap();
    assert_eq!((cut.metadata, cut.version, cut.next), (vec!["metadata.mfs.back.1".to_owned()], 50, 70));
    assert_eq!(choice.clone().until(150).unwrap().metadata, choice.metadata);
    assert!(choice.until(49).unwrap_err().contains("has version 50,"));
}

#[test]
fn a_crashed_volume_loses_nothing_and_needs_nobody() {
    let sources = [
        logger("m2", 100, 199),
        volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(90..=199))]),
        logger("m1", 100, 150),
    ];
    let judgement = judged(&sources);
    let choice = judgement.choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next, choice.loss.is_known()), (1, None, 200, false));
    let rows: Vec<(&str, Verdict, Option<u64>)> = judgement.sources.iter().map(|j| (j.place.as_str(), j.verdict, j.behind)).collect();
    let wanted = [
        ("volume on m1", Verdict::Best, Some(0)),
        ("metalogger of m2", Verdict::Usable, Some(0)),
        ("metalogger of m1", Verdict::Usable, Some(49)),
    ];
    assert_eq!(rows, wanted);
    assert_eq!(judgement.sources[2].behind_seconds, Some(49));
    assert!(judgement.id_from.contains("the volume on m1"));
}

#[test]
fn a_torn_volume_is_used_and_a_metalogger_ahead_adds_to_it() {
    let torn = [changes(90..=180), b"181: 17000".to_vec()].concat();
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", torn)]), logger("m2", 100, 185)];
    let choice = judged(&sources).choice.unwrap();
    // The metalogger alone reaches as far: one source is better than two.
    assert_eq!((choice.base, choice.extension, choice.next), (1, None, 186));
    // It began later than the volume's metadata: only both together reach so far.
    let files = [("changelog_ml.0.mfs", changes(150..=185))];
    let sources = [sources[0].clone(), source(Place::Metalogger, "m2", Ok(directory(&files)))];
    let judgement = judged(&sources);
    let choice = judgement.choice.as_ref().unwrap();
    assert_eq!((choice.base, choice.extension, choice.next), (0, Some(1), 186));
    assert!(judgement.sources[0].torn && judgement.sources[0].reason.contains("cut off in a copy"), "{:?}", judgement.sources[0]);
}

#[test]
fn both_volumes_gone_the_better_metalogger_is_taken() {
    let gap = [changes(100..=150), changes(160..=199)].concat();
    let holed = [("metadata_ml.mfs.back", metadata(100, ID)), ("changelog_ml.0.mfs", gap)];
    let sources =
        [source(Place::Volume, "m1", Ok(directory(&[]))), source(Place::Metalogger, "m1", Ok(directory(&holed))), logger("m2", 100, 190)];
    let judgement = judged(&sources);
    let choice = judgement.choice.unwrap();
    // What the other has beyond its gap follows the 190 of this one.
    assert_eq!((choice.base, choice.extension, choice.next, choice.loss.changes), (1, Some(2), 200, None));
    // The last second before the end may be in neither.
    assert!(choice.loss.unknown.unwrap().contains("after version 200"));
    let alone = judge(&sources, &Known::default(), Some(1)).choice.unwrap();
    assert_eq!((alone.next, alone.loss.changes), (151, Some(Range { from: 151, to: 199 })));
    assert_eq!(alone.loss.times.1, Some(1_700_000_199));
    let empty = judgement.sources.iter().find(|j| j.place == "volume on m1").unwrap();
    assert_eq!((empty.verdict, empty.reason.as_str()), (Verdict::Unusable, "it has no metadata"));
}

#[test]
fn what_the_chunks_belong_to_decides_and_foreign_metadata_is_never_taken() {
    let foreign = [("metadata_ml.mfs.back", metadata(500, 7)), ("changelog_ml.0.mfs", changes(500..=900))];
    let sources = [source(Place::Metalogger, "m1", Ok(directory(&foreign))), logger("m2", 100, 190)];
    assert_eq!(judged(&sources).choice, None, "one against one: nobody can tell");
    let known = Known { chunks: BTreeMap::from([(ID, 3)]), ..Known::default() };
    let judgement = judge(&sources, &known, None);
    assert_eq!(judgement.choice.as_ref().map(|c| (c.base, c.next)), Some((1, 191)));
    let other = judgement.sources.iter().find(|j| j.name == "m1").unwrap();
    assert!(other.verdict == Verdict::Unusable && other.reason.contains("another file system (0000000000000007)"), "{other:?}");
    assert_eq!(judge(&sources, &known, Some(0)).choice, None);
}

#[test]
fn as_many_disks_of_another_file_system_decide_nothing() {
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=199))])];
    let known = Known { chunks: BTreeMap::from([(ID, 2), (u64::MAX, 2)]), ..Known::default() };
    let choice = judge(&sources, &known, None).choice.unwrap();
    assert_eq!((choice.id, choice.next), (Some(ID), 200));
}

#[test]
fn another_history_adds_nothing() {
    let other: Vec<u8> = (1..=5000).map(|n| format!("{n}: {}|CREATE(9,x{n})\n", 1_700_000_000 + n)).collect::<String>().into_bytes();
    let sources = [
        volume(&[("metadata.mfs.back", metadata(2000, ID)), ("changelog.0.mfs", changes(1000..=4500))]),
        source(Place::Metalogger, "m2", Ok(directory(&[("changelog_ml.0.mfs", other)]))),
    ];
    let choice = judged(&sources).choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next), (0, None, 4501));
}

#[test]
fn metadata_alone_must_be_accepted() {
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("metadata.mfs.back.1", metadata(50, ID))])];
    let loss = judged(&sources).choice.unwrap().loss;
    assert!(loss.changes.is_none() && loss.is_known() && loss.unknown.unwrap().contains("after version 100"));
    let clean = [volume(&[("metadata.mfs", metadata(100, ID))])];
    assert!(!judged(&clean).choice.unwrap().loss.is_known());
    // What the master told is lost with a metalogger that did not hear of it.
    let live = judge(&[logger("m2", 100, 120)], &Known { live: Some(140), ..Known::default() }, None);
    assert_eq!(live.choice.unwrap().loss.changes, Some(Range { from: 121, to: 139 }));
    // A metalogger read a moment later is not ahead of the volume that serves.
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=139))]), logger("m2", 100, 145)];
    let choice = judge(&sources, &Known { live: Some(141), ..Known::default() }, None).choice.unwrap();
    assert_eq!((choice.base, choice.next, choice.loss.is_known()), (0, 140, false));
}

#[test]
fn only_who_can_know_says_that_nothing_is_lost() {
    let gone = source(Place::Volume, "m1", Ok(directory(&[])));
    let unknown = |sources: &[Source]| judged(sources).choice.unwrap().loss.unknown.unwrap_or_default();
    // One that stopped an hour ago looks like one that is up to date.
    assert!(unknown(&[gone, logger("m1", 100, 150)]).contains("may lack the last second"));
    let unread = source(Place::Volume, "m1", Err("it receives the peer's writes".into()));
    assert!(unknown(&[unread, logger("m1", 100, 150)]).contains("after version 151"));
    // The standby was shut down before the last changes.
    let older = volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(90..=150))]);
    assert!(unknown(&[older, logger("m1", 100, 180)]).contains("after version 181"));
    // The volume's changelogs tell how far it went though its metadata is gone; what a metalogger lacks of them is added, or named.
    let log = volume(&[("changelog.0.mfs", changes(140..=160))]);
    let choice = judged(&[log.clone(), logger("m1", 100, 150)]).choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next, choice.loss.is_known()), (1, Some(0), 161, false));
    let choice = judged(&[volume(&[("changelog.0.mfs", changes(155..=160))]), logger("m1", 100, 150)]).choice.unwrap();
    assert_eq!((choice.next, choice.loss.changes, choice.loss.unknown), (151, Some(Range { from: 151, to: 160 }), None));
    // Changelogs beside another file system's metadata tell nothing of this one.
    let foreign = volume(&[("metadata.mfs.back", metadata(100, 7)), ("changelog.0.mfs", changes(100..=900))]);
    let known = Known { chunks: BTreeMap::from([(ID, 1)]), ..Known::default() };
    let loss = judge(&[foreign, logger("m1", 100, 150)], &known, None).choice.unwrap().loss;
    assert!(loss.changes.is_none() && loss.unknown.is_some(), "{loss:?}");
    // A torn end is taken for one that was never acknowledged only when another place does not know better.
    let torn =
        volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", [changes(90..=180), b"181: 17000".to_vec()].concat())]);
    assert!(unknown(std::slice::from_ref(&torn)).contains("change 181 is missing"));
    assert!(unknown(&[torn.clone(), logger("m1", 100, 170)]).contains("ends with an incomplete line"));
    assert!(unknown(&[torn.clone(), logger("m1", 100, 182)]).contains("after version 183"));
    let path = "/var/lib/mfsctl-restore/1/volume".to_owned();
    let kept = Source { path, current: true, ..source(Place::Kept, "m1", torn.found.clone()) };
    assert!(unknown(&[torn.clone(), kept]).contains("change 181 is missing"));
    for last in [180, 181] {
        assert_eq!(unknown(&[torn.clone(), logger("m1", 100, last)]), "");
    }
}

#[test]
fn later_changes_under_the_same_numbers_are_told_as_lost() {
    // A master that lacked the last changes served on.
    let other: Vec<u8> = (100..=180).map(|n| format!("{n}: {}|CREATE(1,g{n})\n", 1_700_001_000 + n)).collect::<String>().into_bytes();
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", other)]), logger("m2", 100, 199)];
    for live in [None, Some(181)] {
        let choice = judge(&sources, &Known { live, ..Known::default() }, Some(1)).choice.unwrap();
        assert_eq!((choice.base, choice.next, choice.loss.changes), (1, 200, None));
        let unknown = choice.loss.unknown.unwrap();
        assert!(unknown.contains("the volume on m1 has later changes of another history, up to change 180"), "{unknown}");
    }
}

#[test]
fn what_holds_nothing_says_why() {
    let only = |files: &[(&str, Vec<u8>)]| {
        let judgement = judged(&[volume(files)]);
        assert_eq!(judgement.choice, None);
        judgement.sources[0].reason.clone()
    };
    assert!(only(&[("metadata.mfs.empty", b"MFSM NEW".to_vec())]).contains("EMPTY file system"));
    assert!(only(&[("metadata.mfs", metadata(9, ID)[..20].to_vec())]).contains("metadata.mfs is cut off"));
    let gif = [b"GIF89a..".to_vec(), metadata(9, ID)[8..].to_vec()].concat();
    assert!(only(&[("metadata.mfs", gif)]).contains("the header of metadata.mfs is damaged: it begins with \"GIF89a..\""));
    assert!(only(&[("changelog.0.mfs", changes(1..=3))]).contains("without metadata"));
    assert!(only(&[("metadata.mfs", b"MFSM NEW".to_vec())]).contains("EMPTY file system"));
    let unread = judged(&[source(Place::Volume, "m1", Err("it receives the peer's writes".into()))]);
    assert_eq!(unread.sources[0].reason, "it receives the peer's writes");
}

#[test]
fn metadata_that_reaches_the_same_is_tried_too() {
    let files = [
        ("metadata.mfs.back", metadata(150, ID)),
        ("metadata.mfs.back.1", metadata(100, ID)),
        ("metadata.mfs.back.2", metadata(7, ID)),
        ("changelog.0.mfs", changes(90..=199)),
    ];
    assert_eq!(judged(&[volume(&files)]).choice.unwrap().metadata, ["metadata.mfs.back", "metadata.mfs.back.1"]);
}

#[test]
fn a_history_that_was_given_up_is_not_taken_by_itself() {
    let kept = |current| Source {
        current,
        ..source(Place::Kept, "m1", Ok(directory(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=900))])))
    };
    let files = [("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=199))];
    let judgement = judged(&[kept(false), volume(&files)]);
    assert_eq!(judgement.choice.as_ref().map(|c| (c.base, c.next, c.loss.is_known())), Some((1, 200, false)));
    let other = judgement.sources.last().unwrap();
    assert!(other.behind.is_none() && other.reason.contains("given up"), "{other:?}");
    // Named, or all that is left, it is.
    let named = judge(&[kept(false), volume(&files)], &Known::default(), Some(0)).choice.unwrap();
    assert_eq!((named.next, named.loss.is_known()), (901, false));
    assert_eq!(judged(&[kept(false), volume(&[])]).choice.unwrap().next, 901);
    // What the restore under way kept is of now.
    assert_eq!(judged(&[kept(true), volume(&files)]).choice.unwrap().next, 901);
}

#[test]
fn a_metaloggers_changes_follow_a_backup_where_both_have_its_last_one() {
    let backup = |from: u64, last: u64| {
        let files = [("metadata.mfs.back", metadata(from, ID)), ("changelog.0.mfs", changes(from..=last))];
        source(Place::Backup, "", Ok(directory(&files)))
    };
    // Its own metadata is cut off.
    let heard = |from: u64, last: u64| {
        let files = [("metadata_ml.mfs.back", metadata(90, ID)[..30].to_vec()), ("changelog_ml.0.mfs", changes(from..=last))];
        source(Place::Metalogger, "m1", Ok(directory(&files)))
    };
    let sources = [volume(&[]), heard(120, 199), backup(50, 80), backup(100, 150)];
    let judgement = judged(&sources);
    let choice = judgement.choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next, choice.loss.changes), (3, Some(1), 200, None));
    assert!(choice.loss.unknown.unwrap().contains("may lack the last second"));
    let logger = judgement.sources.iter().find(|j| j.name == "m1").unwrap();
    assert!(logger.reason.contains("is cut off") && logger.reason.contains("add changes that the best copy lacks"), "{logger:?}");
    // Named, it is taken as it is.
    let named = judge(&sources, &Known::default(), Some(3)).choice.unwrap();
    assert_eq!((named.extension, named.next, named.loss.changes), (None, 151, Some(Range { from: 151, to: 199 })));
    // Numbers that follow each other are no proof of one history.
    let choice = judged(&[heard(151, 199), backup(100, 150)]).choice.unwrap();
    assert_eq!((choice.extension, choice.next, choice.loss.changes), (None, 151, Some(Range { from: 151, to: 199 })));
}

#[test]
fn a_backup_from_after_a_metalogger_stopped_counts() {
    let files = [("metadata.mfs.back", metadata(900, ID)), ("changelog.0.mfs", changes(900..=999))];
    let backup = source(Place::Backup, "", Ok(directory(&files)));
    let sources = [volume(&[]), logger("m1", 400, 499), backup.clone()];
    let judgement = judged(&sources);
    let choice = judgement.choice.unwrap();
    assert_eq!((choice.base, choice.next), (2, 1000));
    assert!(choice.loss.unknown.unwrap().contains("all changes after the backup"));
    let behind = |name: &str| judgement.sources.iter().find(|j| j.name == name).unwrap().behind;
    assert_eq!(behind("m1"), Some(500));
    let named = judge(&sources, &Known::default(), Some(1)).choice.unwrap();
    assert_eq!(named.loss.changes, Some(Range { from: 500, to: 999 }));
    // Somebody went back to older metadata after that backup, and the new changes are later.
    let since: Vec<u8> = (400..=499).map(|n| format!("{n}: {}|CREATE(1,g{n})\n", 1_700_009_000 + n)).collect::<String>().into_bytes();
    let sources = [volume(&[("metadata.mfs.back", metadata(400, ID)), ("changelog.0.mfs", since)]), backup.clone()];
    assert_eq!(judged(&sources).choice.map(|c| (c.base, c.next)), Some((0, 500)));
    // It has what the volume lacks, and the volume what came after it.
    let holed = [changes(100..=919), changes(930..=1100)].concat();
    let sources = [volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", holed)]), backup];
    let choice = judged(&sources).choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next, choice.loss.is_known()), (1, Some(0), 1101, false));
}

/// The master stored its metadata just before, as MooseFS 4 does for each backup.
#[test]
fn a_backup_without_a_change_after_its_metadata_counts_by_its_own_time() {
    let files = [("metadata.mfs.back", metadata(1000, ID))];
    let chosen = |made| {
        let backup = Source { made, ..source(Place::Backup, "", Ok(directory(&files))) };
        let choice = judged(&[volume(&[]), logger("m1", 400, 499), backup]).choice.unwrap();
        (choice.base, choice.loss.times.0)
    };
    assert_eq!(chosen(Some(1_700_001_000)), (2, Some(1_700_001_000)));
    assert_eq!([Some(1_700_000_300), None].map(|made| chosen(made).0), [1, 1]);
}

#[test]
fn a_backup_wins_over_no_history_that_went_on_without_it() {
    let since = || (400..=499).map(|n| format!("{n}: {}|CREATE(1,g{n})\n", 1_700_009_000 + n)).collect::<String>().into_bytes();
    let backup = |from: u64, log: Vec<u8>| {
        source(Place::Backup, "", Ok(directory(&[("metadata.mfs.back", metadata(from, ID)), ("changelog.0.mfs", log)])))
    };
    // Somebody went back to version 400 after that backup, and the volume has lost its metadata since.
    let sources = [volume(&[("changelog.0.mfs", since())]), logger("m1", 100, 399), backup(900, changes(900..=999))];
    let choice = judged(&sources).choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next, choice.loss.is_known()), (1, Some(0), 500, false));
    // Only the backup has what came then. The volume is that of a master that was away.
    let away = volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=999))]);
    let choice = judged(&[away, backup(400, since())]).choice.unwrap();
    let unknown = choice.loss.unknown.unwrap_or_default();
    assert!(choice.base == 0 && unknown.contains("the backup /d has later changes of another history, up to change 499"), "{unknown}");
}

#[test]
fn an_old_volume_beside_a_backup_does_not_show_the_last_change() {
    let older = volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=150))]);
    let heard = source(Place::Metalogger, "m1", Ok(directory(&[("changelog_ml.0.mfs", changes(500..=1100))])));
    let files = [("metadata.mfs.back", metadata(900, ID)), ("changelog.0.mfs", changes(900..=999))];
    let choice = judged(&[older, heard, source(Place::Backup, "", Ok(directory(&files)))]).choice.unwrap();
    assert_eq!((choice.base, choice.extension, choice.next), (2, Some(1), 1101));
    assert!(choice.loss.unknown.unwrap().contains("may lack the last second"));
}

#[test]
fn what_mfsmaster_stored_elsewhere_last_counts() {
    // The volume was full: nothing after change 180 is on it.
    let full = volume(&[("metadata.mfs.back", metadata(100, ID)), ("changelog.0.mfs", changes(100..=180))]);
    let stored = |after: i64| {
        let mut found = directory(&[("metadata.mfs.emergency", metadata(200, ID))]);
        found.files[0].modified += after;
        Source { path: "/tmp/metadata.mfs.emergency".into(), ..source(Place::Kept, "m1", Ok(found)) }
    };
    let choice = |after: i64| judged(&[full.clone(), stored(after)]).choice.map(|c| (c.base, c.next, c.loss.is_known()));
    assert_eq!(choice(101), Some((1, 200, true)));
    // Another master has served since.
    assert_eq!(choice(50), Some((0, 181, false)));
}

#[test]
fn more_backups_of_another_cluster_do_not_make_it_yours() {
    let backup = |id| {
        let files = [("metadata.mfs.back", metadata(100, id)), ("changelog.0.mfs", changes(100..=199))];
        source(Place::Backup, "", Ok(directory(&files)))
    };
    let sources = [backup(7), backup(7), backup(ID), logger("m1", 100, 190)];
    let judgement = judged(&sources[..3]);
    assert!(judgement.choice.is_none() && judgement.id_from.contains("choose with --from"), "{judgement:?}");
    assert_eq!(judged(&sources).id, Some(ID));
}

#[test]
fn places_have_names() {
    let backup = Source { path: "/b/x/".into(), ..source(Place::Backup, "", Err(String::new())) };
    assert!(backup.is("/b/x") && !backup.is("x"));
    let logger = logger("m2", 1, 2);
    assert!(logger.is("m2") && logger.is("m2:/d") && !logger.is("volume"));
    assert!(volume(&[]).is("volume") && volume(&[]).is("m1:volume") && !volume(&[]).is("m1"));
}

#[test]
fn a_changelog_that_tells_two_histories_says_so_and_another_source_is_taken() {
    let both = [changes(100..=180), changes(150..=199)].concat();
    let twofold = [("metadata_ml.mfs.back", metadata(100, ID)), ("changelog_ml.0.mfs", both)];
    let sources = [source(Place::Metalogger, "m1", Ok(directory(&twofold))), logger("m2", 100, 199)];
    let judgement = judged(&sources);
    assert_eq!(judgement.choice.unwrap().base, 1);
    let why = &judgement.sources.iter().find(|j| j.source == 0).unwrap().reason;
    assert!(why.contains("the change numbers in changelog_ml.0.mfs go back: it mixes two histories"), "{why}");
}

#[test]
fn a_part_of_the_volume_that_was_not_read_is_a_loss_to_accept() {
    let files = [("metadata.mfs.back", metadata(100, ID)), ("changelog.1.mfs", changes(90..=199))];
    let loss_with_unread = |name: &str| {
        let mut found = directory(&files);
        let content = Content::Unread("cannot be read".to_owned());
        found.files.push(File { name: name.to_owned(), kind: Kind::of(name), size: 0, modified: 0, content });
        judged(&[source(Place::Volume, "m1", Ok(found))]).choice.unwrap().loss
    };
    assert!(loss_with_unread("changelog.0.mfs").unknown.unwrap().starts_with("changelog.0.mfs of the volume on m1 could not be read"));
    assert!(!loss_with_unread("changelog.7.mfs").is_known());
    let known = Known { unread_side: Some("m2".to_owned()), ..Known::default() };
    let loss = judge(&[volume(&files)], &known, None).choice.unwrap().loss;
    assert!(loss.unknown.unwrap().starts_with("the volume on m2 could not be read"));
}

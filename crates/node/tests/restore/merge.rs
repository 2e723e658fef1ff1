//! Tests that the changelogs of two sources are merged only where both have the same history.

use crate::restore::sandbox::{RestoreSandbox, value_of_key};

const BACK_METADATA: &[&str] = &["metadata.mfs.back"];

/// Returns a sandbox with a crashed master's data directory and a metalogger that received all of
/// its changes.
fn volume_and_metalogger() -> RestoreSandbox {
    let node = RestoreSandbox::new();
    node.copy_fixture("metadata-dirs/m1.crash2", "data");
    node.copy_fixture("moosefs/metalogger", "ml");
    node
}

/// Returns a filter for changelog lines that keeps the changes with IDs from `from` to `to`,
/// inclusive.
fn keep_only_changes(from: u64, to: u64) -> impl Fn(u64, &str) -> Option<String> {
    move |n, l| (from..=to).contains(&n).then(|| l.to_owned())
}

#[test]
fn changes_missing_in_the_middle_and_at_the_end_of_the_volume_are_added() {
    let node = volume_and_metalogger();
    node.edit_changelog_lines("data/changelog.0.mfs", |n, l| {
        (n <= 190 && !(150..=160).contains(&n)).then(|| l.to_owned())
    });
    let report = node.keep_and_build(203, BACK_METADATA).unwrap();
    assert_eq!(
        (
            value_of_key(&report, "version"),
            value_of_key(&report, "added"),
            value_of_key(&report, "dropped")
        ),
        ("203".into(), "23".into(), "0".into())
    );
}

#[test]
fn lagging_metalogger_adds_nothing_and_does_no_harm() {
    let node = volume_and_metalogger();
    node.edit_changelog_lines("ml/changelog_ml.0.mfs", keep_only_changes(0, 170));
    let report = node.keep_and_build(203, BACK_METADATA).unwrap();
    assert_eq!(
        (value_of_key(&report, "version"), value_of_key(&report, "added")),
        ("203".into(), "0".into())
    );
}

#[test]
fn another_history_is_refused() {
    for at in [130, 185] {
        let node = volume_and_metalogger();
        node.edit_changelog_lines("data/changelog.0.mfs", keep_only_changes(0, 190));
        node.edit_changelog_lines("ml/changelog_ml.0.mfs", |n, l| {
            Some(if n == at { l.replace('(', "(7") } else { l.to_owned() })
        });
        let error = node.keep_and_build(203, BACK_METADATA).unwrap_err();
        assert!(error.contains(&format!("change {at} is different")), "{error}");
    }
}

#[test]
fn changes_are_added_only_next_to_common_changes_or_with_the_same_file_system_id() {
    // The metalogger belongs to another file system and has no change in common with the volume.
    let node = volume_and_metalogger();
    node.edit_changelog_lines("data/changelog.0.mfs", keep_only_changes(0, 100));
    node.edit_changelog_lines("ml/changelog_ml_back.0.mfs", keep_only_changes(0, 0));
    node.edit_file("ml/metadata_ml.mfs.back", |mut b| {
        b[16] ^= 1;
        b
    });
    std::fs::remove_file(node.path("ml/metadata_ml.mfs.back.1")).unwrap();
    let error = node.keep_and_build(203, BACK_METADATA).unwrap_err();
    assert!(error.contains("in only one of the two copies"), "{error}");
    // The same ID is sufficient if the volume has no change after its metadata.
    let node = volume_and_metalogger();
    node.edit_changelog_lines("data/changelog.0.mfs", keep_only_changes(0, 100));
    assert_eq!(value_of_key(&node.keep_and_build(203, BACK_METADATA).unwrap(), "added"), "78");
}

#[test]
fn unlocks_appended_by_a_failover_do_not_count_as_another_history() {
    // The failover appended them to the volume's changelog, while the metalogger had received
    // further changes.
    let node = volume_and_metalogger();
    node.edit_changelog_lines("data/changelog.0.mfs", keep_only_changes(0, 190));
    node.edit_file("data/changelog.0.mfs", |b| {
        [&b[..], b"191: 1795342932|UNLOCK(7)\n192: 1795342932|UNLOCK(9)\n"].concat()
    });

    let report = node.keep_and_build(203, BACK_METADATA).unwrap();
    assert_eq!(
        (
            value_of_key(&report, "version"),
            value_of_key(&report, "added"),
            value_of_key(&report, "dropped")
        ),
        ("203".into(), "12".into(), "2".into())
    );

    // They are kept if only the volume reaches that far.
    node.edit_changelog_lines("ml/changelog_ml.0.mfs", keep_only_changes(0, 190));
    let report = node.keep_and_build(193, BACK_METADATA).unwrap();
    assert_eq!(
        (value_of_key(&report, "version"), value_of_key(&report, "dropped")),
        ("193".into(), "0".into())
    );

    // If another change follows them, they were served, and the histories have diverged.
    let node = volume_and_metalogger();
    node.edit_changelog_lines("data/changelog.0.mfs", keep_only_changes(0, 190));
    node.edit_file("data/changelog.0.mfs", |b| {
        [&b[..], b"191: 1795342932|UNLOCK(7)\n192: 1795342933|CREATE(1,x)\n"].concat()
    });
    assert!(
        node.keep_and_build(193, BACK_METADATA).unwrap_err().contains("change 191 is different")
    );
}

/// The metalogger has both the changes as the master wrote them and the corrected changelog that it
/// has downloaded since.
#[test]
fn changes_corrected_by_a_start_do_not_count_as_another_history() {
    let node = volume_and_metalogger();
    let add = |file: &str, changes: &[&str]| {
        let lines: String =
            (203..).zip(changes).map(|(n, change)| format!("{n}: 1795342933|{change}\n")).collect();
        node.edit_file(file, |b| [&b[..], lines.as_bytes()].concat());
    };
    let corrected = ["FLOCK(37,1,5,U)", "SESDEL(1)", "ACCESS(1)", "REPAIR(37,0):0"];
    add("data/changelog.0.mfs", &corrected);
    add("ml/changelog_ml_back.0.mfs", &corrected[..3]);
    add(
        "ml/changelog_ml.0.mfs",
        &["SESDEL(1)", "FLOCK(37,1,5,U)", "UNLOCK(99)", "SETFILECHUNK(37,0,0)", "ACCESS(37)"],
    );

    let report = node.keep_and_build(208, BACK_METADATA).unwrap();
    assert_eq!(
        (
            value_of_key(&report, "version"),
            value_of_key(&report, "added"),
            value_of_key(&report, "dropped")
        ),
        ("208".into(), "1".into(), "0".into())
    );

    node.edit_file("ml/changelog_ml.0.mfs", |b| {
        String::from_utf8(b).unwrap().replace("SETFILECHUNK(37", "LENGTH(37").into_bytes()
    });
    assert!(
        node.keep_and_build(208, BACK_METADATA).unwrap_err().contains("change 206 is different")
    );
}

/// A metalogger that was down during a restore has both histories, until it has downloaded metadata
/// of the second.
#[test]
fn abandoned_changes_before_the_metadata_version_are_ignored() {
    let node = RestoreSandbox::new();
    node.copy_fixture("metadata-dirs/m1.crash2", "data");
    node.edit_file("data/changelog.0.mfs", |b| {
        [b"110: 1795342932|CREATE(1,other)\n", &b[..]].concat()
    });
    assert_eq!(value_of_key(&node.keep_and_build(203, BACK_METADATA).unwrap(), "changes"), "78");

    // The abandoned history went further than the second had at the hourly rotation, when the disk
    // was full.
    let earlier = "130: 1795342932|CREATE(1,other)\n120: 1795342932|ACCESS(1)\n121: 1795342932|ACC";
    std::fs::write(node.path("data/changelog.1.mfs"), earlier).unwrap();
    assert_eq!(value_of_key(&node.keep_and_build(203, BACK_METADATA).unwrap(), "changes"), "78");

    node.edit_file("data/changelog.0.mfs", |b| {
        [b"130: 1795342932|CREATE(1,other)\n", &b[..]].concat()
    });
    assert!(
        node.keep_and_build(203, BACK_METADATA)
            .unwrap_err()
            .contains("two different changes have the number 130")
    );
}

/// If a metalogger's metadata are the base, the volume is the extension.
#[test]
fn appended_unlocks_are_dropped_from_either_copy() {
    for last in ["UNLOCK(9)", "ROLLBACK(40,0,0,9)"] {
        let node = volume_and_metalogger();
        node.edit_changelog_lines("ml/changelog_ml.0.mfs", keep_only_changes(0, 190));
        node.edit_file("ml/changelog_ml.0.mfs", |b| {
            [&b[..], format!("191: 1795342932|UNLOCK(7)\n192: 1795342932|{last}\n").as_bytes()]
                .concat()
        });
        node.edit_changelog_lines("data/changelog.0.mfs", keep_only_changes(0, 191));

        let report = node.keep_and_build(192, BACK_METADATA).unwrap();
        assert_eq!(
            (
                value_of_key(&report, "version"),
                value_of_key(&report, "added"),
                value_of_key(&report, "dropped")
            ),
            ("192".into(), "0".into(), "2".into())
        );
    }
}

#[test]
fn two_different_changes_with_the_same_id_are_refused() {
    let node = volume_and_metalogger();
    node.edit_file("data/changelog.0.mfs", |b| {
        [&b[..], b"180: 1795342932|CREATE(1,other)\n"].concat()
    });
    assert!(
        node.keep_and_build(203, BACK_METADATA)
            .unwrap_err()
            .contains("two different changes have the number 180")
    );
}

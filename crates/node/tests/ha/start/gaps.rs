//! Tests that changes which are missing on the volume are taken from the local metalogger, but only
//! where they certainly belong.

use std::fs;
use std::time::{Duration, SystemTime};

use super::metadata::{edit_data_file, master_with_fixture, quarantined_files, run_start_check};
use crate::ha::sandbox::{MasterSandbox, lossy_text};

/// Returns a crashed master with metadata at version 125 and changes up to 202, and a local
/// metalogger that received all of them ten minutes ago.
pub fn crashed_master_with_metalogger() -> MasterSandbox {
    let node = master_with_fixture("m1.crash2");
    fs::create_dir(node.path("ml")).unwrap();
    fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
    node.write("data/.mfs-ha/reserve", "");
    node.write(
        "mfsmetalogger.cfg",
        &format!("MASTER_HOST = 127.0.0.9\nDATA_PATH = {}\n", node.path("ml").display()),
    );
    node.add_settings(&format!("METALOGGER_CFG={}", node.path("mfsmetalogger.cfg").display()));

    let all = changelog_lines(&node);
    let (old, new) = all.split_at(140);
    node.write("ml/changelog_ml_back.0.mfs", &(all[..100].join("\n") + "\n"));
    node.write("ml/changelog_ml.1.mfs", &(old.join("\n") + "\n"));
    node.write("ml/changelog_ml.0.mfs", &(new.join("\n") + "\n"));
    set_metalogger_age(&node, 600);
    node
}

/// Sets the modification time of the metalogger's current changelog to `seconds` ago.
fn set_metalogger_age(node: &MasterSandbox, seconds: u64) {
    set_metalogger_mtime(node, SystemTime::now() - Duration::from_secs(seconds));
}

/// Sets the modification time of the metalogger's current changelog.
fn set_metalogger_mtime(node: &MasterSandbox, time: SystemTime) {
    fs::File::open(node.path("ml/changelog_ml.0.mfs")).unwrap().set_modified(time).unwrap();
}

/// Returns the lines of the volume's `changelog.0.mfs`.
fn changelog_lines(node: &MasterSandbox) -> Vec<String> {
    node.read("data/mfs/changelog.0.mfs").lines().map(str::to_owned).collect()
}

/// Parses the ID at the beginning of a changelog line.
fn change_id(line: &str) -> u32 {
    line.split(':').next().unwrap().parse().unwrap()
}

/// Removes the changes with the IDs in `missing` from the volume's `changelog.0.mfs`.
fn remove_changes(node: &MasterSandbox, missing: std::ops::RangeInclusive<u32>) {
    let kept: Vec<String> =
        changelog_lines(node).into_iter().filter(|l| !missing.contains(&change_id(l))).collect();
    node.write("data/mfs/changelog.0.mfs", &(kept.join("\n") + "\n"));
}

#[test]
fn gap_is_filled_and_the_original_changelog_is_kept() {
    let node = crashed_master_with_metalogger();
    let whole = node.read("data/mfs/changelog.0.mfs");
    remove_changes(&node, 150..=160);
    let holed = node.read("data/mfs/changelog.0.mfs");
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), whole);
    let sets: Vec<_> =
        fs::read_dir(node.path("data/.mfs-ha")).unwrap().flatten().map(|d| d.path()).collect();
    let old =
        sets.iter().find_map(|d| fs::read_to_string(d.join("changelog.0.mfs.without-150")).ok());
    assert_eq!(old.as_deref(), Some(holed.as_str()), "{:?}", quarantined_files(&node));
    assert!(!node.exists("run/holes.missing"));
}

#[test]
fn two_gaps_and_a_torn_line_joined_to_a_later_one_are_repaired() {
    let node = crashed_master_with_metalogger();
    let whole = node.read("data/mfs/changelog.0.mfs");
    let all = changelog_lines(&node);
    remove_changes(&node, 130..=131);
    remove_changes(&node, 170..=180);

    // A full volume leaves the beginning of change 170 with 181 directly behind it, so 182 is the
    // first complete line.
    let line = |n: u32| all.iter().find(|l| change_id(l) == n).unwrap().clone();
    for cut in [3, 12, line(170).len() - 1] {
        let broken = format!("{}{}", &line(170)[..cut], line(181));
        let damaged: Vec<String> = all
            .iter()
            .filter(|l| {
                !(130..=131).contains(&change_id(l)) && !(170..=180).contains(&change_id(l))
            })
            .map(|l| if change_id(l) == 181 { broken.clone() } else { l.clone() })
            .collect();
        node.write("data/mfs/changelog.0.mfs", &(damaged.join("\n") + "\n"));

        // Quarantine directories are named after the current second.
        fs::remove_dir_all(node.path("data/.mfs-ha")).unwrap();
        fs::create_dir(node.path("data/.mfs-ha")).unwrap();
        assert_eq!(
            run_start_check(&node),
            Ok("-a".to_owned()),
            "{broken}: {}",
            node.read("run/refused")
        );
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), whole, "{broken}");
    }
}

#[test]
fn gap_between_two_changelogs_is_filled() {
    let node = crashed_master_with_metalogger();
    let all = changelog_lines(&node);
    let part = |range: std::ops::RangeInclusive<u32>| {
        all.iter()
            .filter(|l| range.contains(&change_id(l)))
            .map(|l| format!("{l}\n"))
            .collect::<String>()
    };
    node.write("data/mfs/changelog.1.mfs", &part(1..=149));
    node.write("data/mfs/changelog.0.mfs", &part(161..=202));
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), part(150..=202));
    assert_eq!(node.read("data/mfs/changelog.1.mfs"), part(1..=149));
}

/// The metalogger has these changes as the master originally wrote them.
#[test]
fn changes_corrected_by_an_earlier_start_still_match_the_metalogger() {
    let session = "SESDEL(1)";
    let lock = "FLOCK(37,1,5,U)";
    let repair = "REPAIR(37,0):1";
    let other = "ACCESS(37)";
    let added = "CHUNKADD(18,0,0)";
    let copy = "SNAPSHOT(3,4,x,0,0,500,[10,20],18):3,0,0,0,0,2";
    let read = "SNAPSHOT(3,4,x,0,0,500,[010,020],18):3,0,0,0,0,2";
    let text = |changes: &[(u32, &str)]| -> String {
        changes.iter().map(|(n, change)| format!("{n}: 1795342933|{change}\n")).collect()
    };

    for (on_volume, fits) in [(lock, true), (other, false)] {
        let node = crashed_master_with_metalogger();
        let add = |file: &str, changes: &[(u32, &str)]| {
            node.write(file, &(node.read(file) + &text(changes)))
        };
        add(
            "ml/changelog_ml.0.mfs",
            &[
                (203, session),
                (204, lock),
                (205, repair),
                (206, other),
                (207, other),
                (208, copy),
                (209, added),
            ],
        );

        // The metalogger has downloaded the corrected changelog since.
        add("ml/changelog_ml_back.0.mfs", &[(203, lock), (204, session), (205, other)]);
        add(
            "data/mfs/changelog.0.mfs",
            &[
                (203, on_volume),
                (204, session),
                (205, other),
                (207, other),
                (208, read),
                (209, "ACCESS(1)"),
            ],
        );
        assert_eq!(run_start_check(&node).is_ok(), fits, "{}", node.read("run/refused"));

        let filled = [
            (203, on_volume),
            (204, session),
            (205, other),
            (206, other),
            (207, other),
            (208, read),
            (209, "ACCESS(1)"),
        ];
        assert_eq!(node.read("data/mfs/changelog.0.mfs").ends_with(&text(&filled)), fits);
    }
}

/// Asserts that the start is refused because of a gap, with `reason` in the message, and that
/// `changelog.0.mfs` is unchanged.
fn assert_gap_refused(node: &MasterSandbox, reason: &str) {
    let before = node.read("data/mfs/changelog.0.mfs");
    let refusal = run_start_check(node).unwrap_err();
    assert!(
        refusal.contains(
            "are missing before changelog.0.mfs: look for them on a metalogger (mfsctl \
             restore-meta)"
        ),
        "{refusal}"
    );
    assert!(refusal.contains(reason), "{reason:?} is not in {refusal}");
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), before);
}

/// Passes every line of the metalogger's changelogs through `edit`, which deletes a line by
/// returning `None`.
fn edit_metalogger_lines(node: &MasterSandbox, edit: impl Fn(&str) -> Option<String>) {
    for file in ["changelog_ml_back.0.mfs", "changelog_ml.1.mfs", "changelog_ml.0.mfs"] {
        let text: String =
            node.read(&format!("ml/{file}")).lines().filter_map(&edit).map(|l| l + "\n").collect();
        node.write(&format!("ml/{file}"), &text);
    }
}

/// Rewrites one line of a metalogger's changelog, or deletes it by returning `None`.
type LineEdit = Box<dyn Fn(&str) -> Option<String>>;

#[test]
fn gap_is_not_filled_from_an_incomplete_or_diverging_metalogger() {
    let cases: [(&str, LineEdit); 6] = [
        ("has no change 155", Box::new(|l| (change_id(l) != 155).then(|| l.to_owned()))),
        // The line is torn in the metalogger's own file.
        (
            "has no change 155",
            Box::new(|l| Some(if change_id(l) == 155 { l[..9].to_owned() } else { l.to_owned() })),
        ),
        // The metalogger has another history, before or after the gap.
        (
            "change 140 in ",
            Box::new(|l| {
                Some(if change_id(l) == 140 { l.replace('(', "(7") } else { l.to_owned() })
            }),
        ),
        (
            "change 199 in ",
            Box::new(|l| {
                Some(if change_id(l) == 199 { l.replace('(', "(7") } else { l.to_owned() })
            }),
        ),
        // The two have no change in common directly before or directly after the gap.
        ("it is not certain that", Box::new(|l| (change_id(l) >= 150).then(|| l.to_owned()))),
        (
            "does not have what follows them",
            Box::new(|l| (change_id(l) <= 160).then(|| l.to_owned())),
        ),
    ];

    for (reason, edit) in cases {
        let node = crashed_master_with_metalogger();
        remove_changes(&node, 150..=160);
        edit_metalogger_lines(&node, edit);
        assert_gap_refused(&node, reason);
    }

    let node = crashed_master_with_metalogger();
    remove_changes(&node, 150..=160);
    fs::remove_dir_all(node.path("ml")).unwrap();
    assert_gap_refused(&node, "there is no directory");

    // The metalogger has two different changes with the same ID.
    let node = crashed_master_with_metalogger();
    remove_changes(&node, 150..=160);
    node.write("ml/changelog_ml.7.mfs", "155: 1795342444|CREATE(9,x)\n");
    assert_gap_refused(&node, "with the same number differ");
}

#[test]
fn gap_right_after_the_metadata_needs_a_matching_file_system_id() {
    for same in [true, false] {
        let node = crashed_master_with_metalogger();
        // The metadata have version 125, and no earlier change is on the volume.
        remove_changes(&node, 1..=130);
        let mut back = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
        if !same {
            back[16] ^= 1;
        }
        fs::write(node.path("ml/metadata_ml.mfs.back"), back).unwrap();
        if same {
            assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
            assert_eq!(change_id(&changelog_lines(&node)[0]), 125);
        } else {
            assert_gap_refused(&node, "it is not certain that");
        }
    }
}

#[test]
fn missing_last_changes_are_fetched_if_the_volume_was_full_or_they_are_recent() {
    let full: [fn(&MasterSandbox); 3] = [
        |n| fs::remove_file(n.path("data/.mfs-ha/reserve")).unwrap(),
        |n| n.write("run/was-full", ""),
        // This is the beginning of the line for which there was no space.
        |n| edit_data_file(n, "changelog.0.mfs", |bytes| [bytes, b"191: 17".to_vec()].concat()),
    ];
    for (case, full) in full.into_iter().enumerate() {
        let node = crashed_master_with_metalogger();
        let whole = node.read("data/mfs/changelog.0.mfs");
        remove_changes(&node, 191..=999);
        full(&node);
        assert_eq!(
            run_start_check(&node),
            Ok("-a".to_owned()),
            "{case}: {}",
            node.read("run/refused")
        );
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), whole, "{case}");
        let out = lossy_text(&node.run_ha(&["before-master"]).stderr);
        assert!(out.contains("changelogs up to version 203"), "{out}");
    }

    // The volume was not full, so the old changes that only the metalogger has belong to an earlier
    // history.
    let node = crashed_master_with_metalogger();
    remove_changes(&node, 191..=999);
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert_eq!(changelog_lines(&node).len(), 190);

    // The volume was not full, but the changes arrived just now: the file system had shut down
    // under mfsmaster. Their timestamps come from the other master's clock.
    let node = crashed_master_with_metalogger();
    remove_changes(&node, 191..=999);
    set_metalogger_age(&node, 30);
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
    assert_eq!(changelog_lines(&node).len(), 202, "{}", node.read("log"));

    // A full /run neither loses them nor leaves only a part of them.
    let node = crashed_master_with_metalogger();
    remove_changes(&node, 191..=999);
    set_metalogger_age(&node, 30);
    assert_eq!(node.run_with_full_run_dir("", "$HA before-master; echo $?"), "0\n");
    assert_eq!(changelog_lines(&node).len(), 202, "{}", node.read("log"));

    // Changes of another history are not taken, and are no reason to refuse the start.
    let node = crashed_master_with_metalogger();
    remove_changes(&node, 191..=999);
    node.write("run/was-full", "");
    edit_metalogger_lines(&node, |l| {
        Some(if change_id(l) == 190 { l.replace('(', "(7") } else { l.to_owned() })
    });
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert_eq!(changelog_lines(&node).len(), 190);

    // Cleanly saved metadata need no changes, whatever the metalogger has, because they may come
    // from a restore.
    let node = crashed_master_with_metalogger();
    remove_changes(&node, 126..=999);
    fs::rename(node.path("data/mfs/metadata.mfs.back"), node.path("data/mfs/metadata.mfs"))
        .unwrap();
    node.write("run/was-full", "");
    remove_changes(&node, 125..=999);
    assert_eq!(run_start_check(&node), Ok(String::new()), "{}", node.read("run/refused"));
    assert_eq!(changelog_lines(&node).len(), 124);
}

#[test]
fn changes_that_the_metalogger_just_received_are_not_overlooked() {
    type PrepareCase = fn(&MasterSandbox);
    let cases: [(&str, PrepareCase); 3] = [
        ("it is in the middle of a line", |n| {
            n.write("ml/changelog_ml.0.mfs", &(n.read("ml/changelog_ml.0.mfs") + "203: 17"))
        }),
        ("the clock was set back", |n| {
            set_metalogger_mtime(n, SystemTime::now() + Duration::from_secs(600))
        }),
        ("an earlier start could not write them", |n| {
            set_metalogger_age(n, 30);
            let mut start = n.command("sh");
            let out = start
                .args(["-c", "trap '' XFSZ; ulimit -f 2; sh \"$0\" before-master"])
                .arg(n.path("mfs-ha"))
                .output()
                .unwrap();
            assert!(
                n.read("run/refused").contains("but cannot be written"),
                "{}",
                lossy_text(&out.stderr)
            );
            set_metalogger_age(n, 600);
        }),
    ];

    for (description, case) in cases {
        let node = crashed_master_with_metalogger();
        remove_changes(&node, 191..=999);
        case(&node);
        assert_eq!(
            (run_start_check(&node), changelog_lines(&node).len()),
            (Ok("-a".to_owned()), 202),
            "{description}"
        );
    }
}

#[test]
fn changelogs_that_somebody_deleted_are_taken_from_the_metalogger() {
    for restored in [false, true] {
        let node = crashed_master_with_metalogger();
        let whole = changelog_lines(&node);
        fs::copy(node.path("data/mfs/metadata.mfs.back"), node.path("ml/metadata_ml.mfs.back"))
            .unwrap();
        fs::remove_file(node.path("data/mfs/changelog.0.mfs")).unwrap();
        if restored {
            fs::remove_file(node.path("data/mfs/metadata.mfs.back.1")).unwrap();
        }
        set_metalogger_age(&node, 30);
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
        let expected = if restored { &[][..] } else { &whole[124..] };
        assert_eq!(changelog_lines(&node), expected, "{}", node.read("log"));
    }
}

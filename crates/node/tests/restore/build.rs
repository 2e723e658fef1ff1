//! Building metadata from damaged directories: everything whole is used, nothing else, and what comes out is what was expected.

use std::fs;

use crate::sandbox::{ID, Node, killed_at_every_step, user, value, version, with_each};

const BACK: &[&str] = &["metadata.mfs.back"];

fn crashed(node: &Node) {
    node.with("metadata-dirs/m1.crash2", "data");
}

#[test]
fn a_crashed_directory_comes_out_at_the_last_change() {
    with_each(|node| {
        crashed(node);
        let told = node.restore(203, BACK).unwrap();
        assert_eq!((value(&told, "version"), value(&told, "id"), value(&told, "changes")), ("203".into(), ID.into(), "78".into()));
        assert_eq!(version(&node.path("work/result/metadata.mfs")), 203);
        // Again is no work, and the directory itself was not touched.
        let log = fs::metadata(node.path("work/restore.log")).unwrap().modified().unwrap();
        assert_eq!(node.restore(203, BACK).unwrap(), told);
        assert_eq!(fs::metadata(node.path("work/restore.log")).unwrap().modified().unwrap(), log);
        assert!(node.path("data/metadata.mfs.back").exists() && !node.path("data/metadata.mfs").exists());
    });
}

#[test]
fn a_version_at_which_mfsmaster_divides_by_zero() {
    with_each(|node| {
        crashed(node);
        // What was 125 becomes 2497.
        node.edit("data/metadata.mfs.back", |mut b| {
            b[8..16].copy_from_slice(&2497_u64.to_be_bytes());
            b
        });
        node.lines("data/changelog.0.mfs", |n, l| (n >= 125).then(|| l.replacen(&n.to_string(), &(n + 2372).to_string(), 1)));
        let told = node.restore(2575, BACK).unwrap();
        assert_eq!((value(&told, "version"), value(&told, "changes")), ("2575".into(), "78".into()));
        assert_eq!(version(&node.path("work/result/metadata.mfs")), 2575);
    });
}

#[test]
fn changes_that_mfsmaster_cannot_read_again() {
    let histories: [&[&str]; 6] = [
        &["REPAIR(37,0):1"],
        &["POSIXLOCK(37,1,5,W,0,9,9)", "POSIXLOCK(37,2,6,W,0,9,9)", "SESDEL(1)"],
        // Only a group may read what the user copies.
        &[
            "CREATE(1,private,2,488,0,0,1000,0):38",
            "CREATE(38,f,1,416,0,0,1000,0):39",
            "CREATE(1,public,2,511,0,0,0,0):40",
            "SNAPSHOT(38,40,copy,0,0,500,[10,1000],18):3,0,0,0,0,2",
        ],
        &["WRITE(37,0,1,0):18", "UNLOCK(18)", "REPAIR(37,0):1", "LENGTH(37,0,1)", "CHUNKDEL(18,1)"],
        &["FLOCK(37,1,5,W)", "FLOCK(37,2,6,R)", "FLOCK(37,1,5,U)", "FLOCK(37,2,6,U)"],
        &["WRITE(37,1,1,0):19", "UNLOCK(19)", "ARCHCHG(37,0,1):1,1,0"],
    ];
    for changes in histories {
        with_each(|node| {
            crashed(node);
            let lines: String = (203..).zip(changes).map(|(n, change)| format!("{n}: 1795342933|{change}\n")).collect();
            node.edit("data/changelog.0.mfs", |b| [&b[..], lines.as_bytes()].concat());
            let reaches = 203 + changes.len() as u64;
            assert_eq!(value(&node.restore(reaches, BACK).unwrap(), "version"), reaches.to_string());
            assert!(!node.path("work/scratch.corrected").exists());
        });
    }
}

/// Refuses changes of file or chunk 99, with the words of the real one.
const REFUSING: &str = r#"#!/bin/sh
[ "$1" != -v ] || exec "$0.real" -v
line=$(grep -m 1 -E '\|[A-Z]+\(99[,)]' "$(sed -n 's/^DATA_PATH = //p' "$3")/changelog.0.mfs") || exec "$0.real" "$@"
printf 'progress: 1%%\rchangelog.0.mfs:%s: operation (%s\n) error: 13 (No such chunk)\n' "${line%%:*}" "${line#*: }"
exit 1
"#;

#[test]
fn a_change_that_mfsmaster_refuses_is_left_out_where_it_holds_nothing_of_files() {
    let node = Node::new();
    fs::rename(node.path("bin/mfsmaster"), node.path("bin/mfsmaster.real")).unwrap();
    node.program("mfsmaster", REFUSING);
    crashed(&node);
    let more = "203: 1795342933|UNLOCK(99)\n204: 1795342933|CHUNKDEL(99,1)\n205: 1795342933|CHUNKDEL(98,1)\n";
    node.edit("data/changelog.0.mfs", |b| [&b[..], more.as_bytes()].concat());
    assert_eq!(value(&node.restore(206, BACK).unwrap(), "version"), "206");
    let left_out: String = more.split_inclusive('\n').take(2).collect();
    assert_eq!(fs::read_to_string(node.path("work/left-out")).unwrap(), left_out);
    node.edit("data/changelog.0.mfs", |b| [&b[..], b"206: 1795342933|TRUNC(99,0):7\n"].concat());
    let complaint = node.restore(207, BACK).unwrap_err();
    assert!(complaint.contains("cannot read change 206, TRUNC(99,0):7: `mfsctl restore-meta --before-change 206`"), "{complaint}");
    // As that command does.
    let mut words = node.build_words(206, "volume", "-", BACK);
    words[4] = "=206".to_owned();
    assert_eq!(value(&node.ran(&words).unwrap(), "version"), "206");
}

/// Nobody has read it since it was written.
#[test]
fn a_bad_block_in_an_old_changelog_stops_no_restore() {
    let node = Node::new();
    crashed(&node);
    fs::write(node.path("data/changelog.7.mfs"), "1: 1795342000|ACCESS(1)\n").unwrap();
    let keep = ["keep", &node.text("work"), &node.text("data"), "volume", "still"];
    let saved = node.ran_with_bad_block("data/changelog.7.mfs", 1, &keep).unwrap();
    assert!(saved.contains(" 0 changelog.7.mfs\n"), "{saved}");
    // It is the same copy, and no other is made.
    assert_eq!(node.ran_with_bad_block("data/changelog.7.mfs", 1, &keep).unwrap(), saved);
    assert!(!node.path("work/volume-1").exists());
    assert_eq!(value(&node.build(203, "volume", "-", BACK).unwrap(), "version"), "203");
}

#[test]
fn torn_and_nul_tails_cost_only_what_is_torn() {
    type Tear = fn(Vec<u8>) -> Vec<u8>;
    let tears: [(Tear, u64); 4] = [
        (|b| [&b[..], b"203: 17953424"].concat(), 203),
        (|b| [&b[..], &[0; 4096]].concat(), 203),
        // A line without its newline may be half a line.
        (|b| b[..b.len() - 1].to_vec(), 202),
        (|b| [&b[..b.len() - 20], &[0; 20]].concat(), 202),
    ];
    for (tear, reaches) in tears {
        with_each(|node| {
            crashed(node);
            node.edit("data/changelog.0.mfs", tear);
            let whole = node.restore(203, BACK);
            if reaches == 203 {
                assert_eq!(value(&whole.unwrap(), "version"), "203");
            } else {
                let complaint = whole.unwrap_err();
                assert!(complaint.contains("reach version 202, not 203") && complaint.contains("nothing was changed"), "{complaint}");
                assert_eq!(value(&node.restore(202, BACK).unwrap(), "version"), "202");
            }
        });
    }
}

#[test]
fn a_gap_is_named_and_never_skipped() {
    with_each(|node| {
        crashed(node);
        node.lines("data/changelog.0.mfs", |n, l| (!(150..=160).contains(&n)).then(|| l.to_owned()));
        let complaint = node.restore(203, BACK).unwrap_err();
        assert!(complaint.contains("changes 150 to 160 are missing"), "{complaint}");
        let told = node.restore(150, BACK).unwrap();
        assert_eq!((value(&told, "version"), value(&told, "gap"), value(&told, "beyond")), ("150".into(), "150 160".into(), "202".into()));
    });
}

#[test]
fn metadata_that_cannot_be_read_is_refused_with_the_reason() {
    type Damage = fn(Vec<u8>) -> Vec<u8>;
    let cases: [(&str, Damage); 4] = [
        ("it has no end marker", |b| b[..b.len() - 40].to_vec()),
        ("is not metadata of MooseFS 2 or later: it begins with \"GIF8", |mut b| {
            b[..8].copy_from_slice(b"GIF8\0\0\0\0");
            b
        }),
        ("foreign metadata is never used", |mut b| {
            b[16] ^= 1;
            b
        }),
        ("is not metadata of MooseFS 2 or later", |_| Vec::new()),
    ];
    for (words, damage) in cases {
        let node = Node::new();
        crashed(&node);
        node.edit("data/metadata.mfs.back", damage);
        let complaint = node.restore(203, BACK).unwrap_err();
        assert!(complaint.contains(words), "{words}: {complaint}");
        assert!(!node.path("work/result").exists());
    }
    let node = Node::new();
    assert!(node.restore(203, BACK).unwrap_err().contains("has neither metadata nor changelogs"));
    fs::write(node.path("data/metadata.mfs.empty"), b"MFSM NEW").unwrap();
    assert!(node.restore(1, &["metadata.mfs.empty"]).unwrap_err().contains("is an empty file system"));
}

#[test]
fn another_base_is_tried_when_the_first_is_damaged_inside() {
    with_each(|node| {
        crashed(node);
        // The real one counts on its sections: one whose length leads nowhere.
        node.edit("data/metadata.mfs.back", |mut b| {
            b[40..47].copy_from_slice(b"DAMAGED");
            for byte in &mut b[32..40] {
                *byte = 0xff;
            }
            b
        });
        let both = ["metadata.mfs.back", "metadata.mfs.back.1"];
        let alone = node.restore(203, BACK).unwrap_err();
        assert!(alone.contains("nothing was changed") && alone.contains("restore.log"), "{alone}");
        let told = node.restore(203, &both).unwrap();
        assert_eq!(
            (value(&told, "version"), value(&told, "metadata"), value(&told, "changes")),
            ("203".into(), both[1].into(), "202".into())
        );
    });
}

#[test]
fn files_of_root_and_a_metaloggers_names() {
    with_each(|node| {
        node.with("moosefs/metalogger", "data");
        for entry in fs::read_dir(node.path("data")).unwrap() {
            let path = entry.unwrap().path();
            std::os::unix::fs::chown(&path, Some(0), Some(0)).ok();
            fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
        }
        let told = node.restore(203, &["metadata_ml.mfs.back"]).unwrap();
        assert_eq!((value(&told, "version"), value(&told, "id")), ("203".into(), ID.into()));
    });
}

#[test]
fn a_mfsmaster_that_says_no_version() {
    let node = Node::new();
    crashed(&node);
    node.program("mfsmaster", "#!/bin/sh\nexit 127\n");
    assert!(node.restore(203, BACK).unwrap_err().contains("does not report its version here"));
}

#[test]
fn what_comes_out_otherwise_is_not_used() {
    let node = Node::new();
    crashed(&node);
    node.program("mfsmaster", "#!/bin/sh\n[ \"$1\" != -v ] || { echo 'version: 3.0.117'; exit 0; }\ndir=$(sed -n 's/^DATA_PATH = //p' \"$3\"); mv \"$dir/metadata.mfs.back\" \"$dir/metadata.mfs\"\n");
    let complaint = node.restore(203, BACK).unwrap_err();
    assert!(complaint.contains("has version 125, not 203"), "{complaint}");
    assert!(!node.path("work/result").exists());
}

#[test]
fn a_full_disk_is_noticed_before() {
    let Some((node, _disk)) = Node::on_disk("1500k") else { return };
    crashed(&node);
    fs::write(node.path("work/filler"), vec![1; 1_000_000]).unwrap();
    assert!(node.restore(203, BACK).unwrap_err().contains("MiB are needed"));
    fs::remove_file(node.path("work/filler")).unwrap();
    node.keep("data", "volume").unwrap();
    fs::write(node.path("work/filler"), vec![1; 1_000_000]).unwrap();
    assert!(node.build(203, "volume", "-", BACK).unwrap_err().contains("MiB are needed"));
}

/// Masters and metaloggers keep several metadata files and fifty hours of changes; one and the last hour are worked with.
#[test]
fn what_is_not_worked_with_needs_no_room() {
    // The two files and their copies leave 6 MiB.
    let Some((node, _disk)) = Node::on_disk("22m") else { return };
    crashed(&node);
    fs::write(node.path("data/metadata.mfs.back.3"), vec![1; 4 << 20]).unwrap();
    fs::write(node.path("data/changelog.9.mfs"), "9: 1795342932|ACCESS(1)\n".repeat(175_000)).unwrap();
    assert_eq!(value(&node.restore(203, BACK).unwrap(), "version"), "203");
}

#[test]
fn killed_at_every_step_and_run_again() {
    let new = || {
        let node = Node::new();
        crashed(&node);
        node
    };
    let kept = || {
        let node = new();
        node.keep("data", "volume").unwrap();
        node
    };
    let again = |node: &Node, step: &str| {
        node.restore(203, BACK).unwrap_or_else(|why| panic!("{step}: {why}"));
        assert_eq!(version(&node.path("work/result/metadata.mfs")), 203, "{step}");
    };
    let keep = |node: &Node| ["keep", &node.text("work"), &node.text("data"), "volume", "still"].map(str::to_owned).to_vec();
    assert!(killed_at_every_step(new, keep, again) > 3);
    assert!(killed_at_every_step(kept, |node| node.build_words(203, "volume", "-", BACK), again) > 3);
}

/// mfsmaster would load it in place of what it is given.
#[test]
fn emergency_metadata_is_hidden_from_mfsmaster_and_stays() {
    let node = Node::new();
    crashed(&node);
    let file = node.text("emergency/metadata.mfs.emergency");
    fs::write(&file, "the last changes").unwrap();
    fs::rename(node.path("bin/mfsmaster"), node.path("bin/mfsmaster.real")).unwrap();
    node.program("mfsmaster", &format!("#!/bin/sh\n[ \"$1\" = -v ] || [ ! -s {file} ] || exit 7\nexec \"$0.real\" \"$@\"\n"));
    match node.restore(203, BACK) {
        Err(why) => assert!(user("-u") != "0" && why.contains("move it away first"), "{why}"),
        Ok(told) => assert_eq!(value(&told, "version"), "203"),
    }
    assert_eq!(fs::read_to_string(file).unwrap(), "the last changes");
}

#[test]
fn a_serving_master_comes_first_and_the_lock_outlives_the_command() {
    let node = Node::new();
    crashed(&node);
    fs::rename(node.path("bin/mfsmaster"), node.path("bin/mfsmaster.real")).unwrap();
    let tells = "[ \"$1\" = -v ] || { echo \"$(nice) $(cat /proc/self/oom_score_adj) $(ulimit -c)\"; ls -l /proc/$$/fd/; }";
    node.program("mfsmaster", &format!("#!/bin/sh\n{tells}\nexec \"$0.real\" \"$@\"\n"));
    node.restore(203, BACK).unwrap();
    let log = fs::read_to_string(node.path("work/restore.log")).unwrap();
    assert!(log.starts_with("19 1000 0\n") && log.contains("work/.lock"), "{log}");
    let lock = fs::File::open(node.path("work/.lock")).unwrap();
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive).unwrap();
    assert!(node.keep("data", "volume").unwrap_err().contains("an earlier run still works in"));
}

#[test]
fn a_file_that_stands_alone_and_the_view_of_a_volume_are_kept() {
    let node = Node::new();
    crashed(&node);
    let keep = |from: &str, name: &str| node.ran(&["keep", &node.text("work"), from, name, "live"]).unwrap();
    assert_eq!(keep(&node.text("data/metadata.mfs.back"), "one").matches("file=").count(), 1);
    assert_eq!(version(&node.path("work/one/metadata.mfs.back")), 125);
    assert_eq!(keep("@VIEW", "volume").matches("file=").count(), 3);
}

#[test]
fn a_copy_of_something_else_stays_beside_the_new_one() {
    let node = Node::new();
    crashed(&node);
    node.keep("data", "volume").unwrap();
    node.edit("data/changelog.0.mfs", |b| [&b[..], b"203: 1795342933|CREATE(1,x)\n"].concat());
    node.keep("data", "volume").unwrap();
    let sizes = ["volume-1", "volume"].map(|d| fs::metadata(node.path("work").join(d).join("changelog.0.mfs")).unwrap().len());
    assert!(sizes[0] < sizes[1]);
    // A damaged copy is not taken for one, nor copied.
    node.edit("work/volume/metadata.mfs.back", |mut b| {
        b[100] ^= 1;
        b
    });
    assert!(node.build(203, "volume", "-", BACK).unwrap_err().contains("its checksums differ"));
    assert!(node.keep("work/volume", "metalogger-1").unwrap_err().contains("its checksums differ"));
    assert!(node.keep("work/volume-1", "metalogger-1").is_ok());
    node.keep("data", "volume").unwrap();
    assert_eq!(value(&node.build(203, "volume", "-", BACK).unwrap_or_else(|e| panic!("{e}")), "changes"), "79");
}

/// MooseFS 3.0.97, as the sandbox's own master does it.
const OLD: &str = r#"#!/bin/sh
case $1 in
-v) echo 'version: 3.0.97-1 ; build: 1110'; exit 0 ;;
-h) echo 'usage: mfsmaster [start|stop|restart|reload|info|test|kill]'; exit 0 ;;
esac
[ "$1 $2 $3 $4 $6" = '-n -f -a -c start' ] && grep -qx 'MATOML_LISTEN_PORT = none' "$5" || exit 9
"$0.real" -n -c "$5" restore || exit
echo 'metadata file has been loaded'
echo "master <-> metaloggers module: can't resolve *:none"
exit 1
"#;

#[test]
fn a_master_without_a_restore_command_that_works_does_it_by_a_start_that_fails() {
    let hangs = OLD.replace("3.0.97", "3.0.115").replace("kill]", "kill|restore]");
    for old in [OLD, hangs.as_str()] {
        let node = Node::new();
        fs::rename(node.path("bin/mfsmaster"), node.path("bin/mfsmaster.real")).unwrap();
        node.program("mfsmaster", old);
        crashed(&node);
        assert_eq!(value(&node.restore(203, BACK).unwrap(), "version"), "203");
    }
}

#[test]
fn an_old_master_that_is_killed_is_told_from_one_that_finds_the_metadata_wrong() {
    for (end, told) in [("kill -9 $$", "because of too little memory"), ("exit 134", "damaged inside"), ("exit 1", "(exit 1)")] {
        let node = Node::new();
        node.program("mfsmaster", &OLD.replace("\"$0.real\" -n -c \"$5\" restore || exit", end));
        crashed(&node);
        let error = node.restore(203, BACK).unwrap_err();
        assert!(error.contains(told), "{end}: {error}");
    }
}

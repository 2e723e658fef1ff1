//! A planned move in which mfsmaster need not store its metadata: the last store and the changes since have all of them.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::ops::Range;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use super::{MASTER, does, first};
use crate::sandbox::{Node, Running};

/// Its mfsmaster reports version 21, and a last store of so many milliseconds.
fn tell(node: &Node, stored_ms: u32) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    node.set(&format!("VIP=127.0.0.1 MASTER_PORT={}", listener.local_addr().unwrap().port()));
    let head = [0, 0, 1, 0xff, 0, 0, 0, 149];
    let answer = [&head[..], &[0; 104], &stored_ms.to_be_bytes(), &[0; 13], &21_u64.to_be_bytes(), &[0; 20]].concat();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read_exact(&mut [0; 8]).and_then(|()| stream.write_all(&answer));
        }
    });
}

/// Changes 1 to `last`, without those in `missing`.
fn changes(node: &Node, last: u64, missing: Range<u64>) {
    let lines = (1..=last).filter(|n| !missing.contains(n)).map(|n| format!("{n}: 1795|CREATE(1,f{n})\n"));
    node.write("data/mfs/changelog.0.mfs", &lines.collect::<String>());
}

fn sized(node: &Node, mib: u64) {
    node.write("data/mfs/metadata.mfs.back", "MFSM NEW");
    File::options().write(true).open(node.path("data/mfs/metadata.mfs.back")).unwrap().set_len(mib << 20).unwrap();
}

/// The active node of a planned move, changed like this, steps down. It has 20 changes since the last store, which took two minutes. Asked to stop,
/// mfsmaster writes the changes in `last`, renames its changelog unless it `keeps-none`, and begins a store of two seconds with the version in
/// `header`. Gives whether it was killed in it.
fn is_killed(change: impl Fn(&Node)) -> (bool, String) {
    let node = Node::active();
    let mut master = Running(Command::new("sleep").arg("60").spawn().unwrap());
    let process = format!("proc/{}", master.0.id());
    fs::rename(node.path(MASTER), node.path(&process)).unwrap();
    node.write(&format!("{process}/exe"), "#!/bin/sh\necho version: ${RELEASED:-3.0.117}-1\n");
    node.executable(&format!("{process}/exe"));
    tell(&node, 120_000);
    sized(&node, 1000);
    changes(&node, 20, 0..0);
    node.master_cfg("CHANGELOG_SAVE_MODE = 2\n");
    node.write("run/switchover", "node2 mfsctl\n");
    node.write("last", "");
    node.write("header", "MFSM 2.0\0\0\0\0\0\0\0\u{15}");
    let stores = r#"log=$S/data/mfs/changelog; cat "$S/last" >>"$log.0.mfs"; [ -e "$S/keeps-none" ] || mv "$log.0.mfs" "$log.1.mfs"
        rm -f "$log.0.mfs"; cp "$S/header" "$S/data/mfs/metadata.mfs.back.tmp"; sleep 2"#;
    first(&node, "systemctl", &format!("[ \"$1\" != stop ] || {{ {stores}; }}"));
    change(&node);
    does(&node, "demote");
    let (killed, log) = (master.0.try_wait().unwrap().is_some_and(|status| status.signal() == Some(9)), node.read("log"));
    assert_eq!(killed, log.contains("ended without a store"), "{log}");
    (killed, log)
}

#[test]
fn it_ends_as_soon_as_it_begins_to_store() {
    let (killed, log) = is_killed(|_| {});
    assert!(killed && log.contains("metadata.mfs.back and the changes up to version 21 are on the volume"), "{log}");
}

/// Whatever is not certain, or costs the next start more, leaves it to its store.
#[test]
fn it_stores_all_where_the_volume_may_lack_something() {
    type Change = fn(&Node);
    let unreadable: Change = |n| {
        changes(n, 19, 0..0);
        n.write("data/mfs/changelog.0.mfs", &(n.read("data/mfs/changelog.0.mfs") + "20: 1795|REPAIR(5,0):7\n"));
    };
    let cases: [(&str, Change); 12] = [
        ("no planned move", |n| n.write("run/switchover", "")),
        ("another release takes over", |n| n.write("run/switchover", "node2 mfsctl store\n")),
        ("it is stopped on purpose", |n| n.write("var/down", "1 by hand\n")),
        ("the volume was full", |n| n.write("run/was-full", "0\n")),
        ("changes are not flushed", |n| n.master_cfg("CHANGELOG_SAVE_MODE = 1\n")),
        ("this release cannot flush them", |n| n.set("export RELEASED=3.0.103")),
        ("a change is missing", |n| changes(n, 20, 8..9)),
        ("the last change is missing", |n| changes(n, 19, 0..0)),
        ("it cannot read a change", unreadable),
        ("small metadata", |n| sized(n, 50)),
        ("a store is quicker", |n| tell(n, 400)),
        ("a store is under way", |n| n.write("data/mfs/metadata.mfs.back.tmp", "MFSM 2.0")),
    ];
    for (what, change) in cases {
        let (killed, log) = is_killed(change);
        assert!(!killed && !log.contains("do not lead"), "{what}: {log}");
    }
}

/// Written between the look and the end, as to a disk that fills up just then.
#[test]
fn a_change_that_does_not_reach_the_volume_at_the_last_moment_is_stored() {
    let [first, second] = [21, 22].map(|n| format!("{n}: 1795|CREATE(1,f{n})\n"));
    for (last, whole) in [
        (format!("{first}{second}"), true),
        (first.clone(), false),
        (second.clone(), false),
        (format!("{first}22: 1795|CREA"), false),
        (format!("{first}{second}23: 1795|CREA"), false),
    ] {
        let (killed, log) = is_killed(|node| {
            node.write("last", &last);
            node.write("header", "MFSM 2.0\0\0\0\0\0\0\0\u{17}");
        });
        assert_eq!((killed, log.contains("do not lead to version 23: all metadata are stored")), (whole, !whole), "{last}: {log}");
    }
}

#[test]
fn a_changelog_that_mfsmaster_deletes_at_its_end_is_not_enough() {
    // One from before `BACK_LOGS = 0` stays for good.
    for old in [None, Some("1: 1795|CREATE(1,f1)\n")] {
        let (killed, log) = is_killed(|node| {
            node.write("keeps-none", "");
            old.into_iter().for_each(|old| node.write("data/mfs/changelog.1.mfs", old));
        });
        assert!(!killed && log.contains("do not lead to version 21"), "{old:?}: {log}");
    }
}

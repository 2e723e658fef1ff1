//! No wait ends a mfsmaster that works, and each ends one that hangs.

use std::fs;
use std::io::Read;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{MASTER, PASSIVE, calls, does, first, logs, state};
use crate::sandbox::{Node, Running};

#[test]
fn a_master_that_stores_for_longer_than_stop_wait_is_not_killed() {
    for writes in [true, false] {
        let node = Node::active();
        node.write(&format!("{MASTER}/stat"), "5000000 (mfsmaster) R 1 1 1 0 -1 4194560 1 0 0 0 1 7 0 0 20 0 1 0 5 999 9\n");
        let write = if writes { r#"echo "wchar: $((n * 2))000000" >"$PROC/5000000/io""# } else { ":" };
        let stores = format!(r#"n=0; while [ $n -lt 9 ] && [ ! -e "$S/killed" ]; do n=$((n + 1)); {write}; sleep 1; done"#);
        first(&node, "systemctl", &format!(r#"case $1 in kill) : >"$S/killed" ;; stop) cp "$S/run/stopping" "$S"; {stores} ;; esac"#));
        node.set("STOP_WAIT=4");
        does(&node, "demote");
        assert_eq!((state(&node), node.exists("killed")), (PASSIVE, !writes), "{}", node.read("log"));
        assert_eq!(node.read("log").contains("did not stop (it did nothing for 4 s): killing it"), !writes);
        assert!(node.read("stopping").ends_with(" stop\n") && !node.exists("run/stopping"));
    }
}

/// As a person or a shutdown asks it.
#[test]
fn systemd_ends_only_a_master_that_hangs() {
    let node = Node::active();
    // By this name no other test's process passes for one that works.
    node.set("STOP_WAIT=2 PROC=/proc MASTER_BIN=/no/such-master");
    let mut deaf = Command::new("sh").args(["-c", "trap '' TERM; echo; exec sleep 60"]).stdout(Stdio::piped()).spawn().unwrap();
    deaf.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let began = Instant::now();
    assert_eq!(node.status(&["end-master", &deaf.id().to_string()]), 0);
    assert!(!deaf.wait().unwrap().success() && began.elapsed() >= Duration::from_secs(2));
    assert!(node.read("log").contains("killing it"), "{}", node.read("log"));
    // Whoever asked watches it.
    node.write("run/stopping", "99999999 stop\n");
    let mut asleep = Running(Command::new("sleep").arg("60").spawn().unwrap());
    assert_eq!([node.status(&["end-master", &asleep.0.id().to_string()]), node.status(&["end-master"])], [0, 0]);
    assert!(asleep.0.try_wait().unwrap().is_none());
}

/// Its disk neither answers nor fails: nothing more can be done here, and the peer waits.
#[test]
fn a_master_that_outlives_its_kill_has_the_node_fenced_at_once() {
    let node = Node::active();
    node.write(&format!("{MASTER}/status"), "State:\tD (disk sleep)\nvoluntary_ctxt_switches:\t1\nnonvoluntary_ctxt_switches:\t3\n");
    node.write("run/hung", "1\n");
    node.notify("fault");
    let _service = node.service();
    logs(&node, "SELF-FENCE: cannot release the volume: mfsmaster waits for its disk");
    assert_eq!(calls(&node, "systemctl stop") + calls(&node, "umount"), 0, "{}", node.read("calls"));
}

/// The first would go on hanging. The second is on a file system that shut itself down, and would try to store the metadata for ever.
#[test]
fn a_master_that_cannot_stop_is_killed_first() {
    let causes: [fn(&Node); 2] = [|n| n.write("run/hung", "1\n"), |n| fs::remove_dir_all(n.path("data")).unwrap()];
    for cause in causes {
        let node = Node::active();
        cause(&node);
        does(&node, "demote");
        node.called_in_order(&["systemctl kill -s KILL moosefs-master", "systemctl stop"]);
        assert_eq!((state(&node), node.exists("run/hung")), (PASSIVE, false));
    }
}

#[test]
fn a_stop_on_purpose_notes_what_was_stored() {
    let whole = "MFSM 2.0\0\0\0\0\0\0\0\u{7}\0\0\0\0\0\0\0\u{1f}[MFS EOF MARKER]";
    for (metadata, reported, noted) in [
        (whole, 7, "whole 7 000000000000001f\n"),
        (whole, 8, "torn metadata.mfs has version 7, mfsmaster had reported 8\n"),
        (&whole[..30], 0, "torn metadata.mfs is missing or incomplete\n"),
    ] {
        let node = Node::active();
        node.write("data/mfs/metadata.mfs", metadata);
        node.write("var/down", &format!("1795342933 by hand\nroot@node1\n{reported}\n"));
        does(&node, "demote");
        assert_eq!(node.read("var/stored"), noted);
    }
}

//! mfsctl understands what the program answers, and the program what the first release's files say to it.

use mfsctl::fact::{ha_report, side};

use crate::sandbox::Node;

#[test]
fn a_report_names_a_hold_as_it_was_typed() {
    let node = Node::alone("node1");
    let hold = || ha_report::parse(&node.tells(&["report"])).unwrap().hold;
    // An account of Windows, and a path there.
    assert_eq!(node.status(&["hold", "600", r"from \\nas\new\cold", r"CORP\nina@desk"]), 0);
    let found = hold().unwrap();
    assert_eq!((found.why.as_str(), found.by.as_str()), (r"from \\nas\new\cold", r"CORP\nina@desk"));
    assert!((540..=600).contains(&found.left), "{}", found.left);
    assert_eq!((node.status(&["unhold"]), hold()), (0, None));
}

#[test]
fn a_side_is_read_or_says_why_not() {
    let node = Node::active();
    std::fs::write(node.path("data/mfs/metadata.mfs.back"), b"MFSM 2.0\0\0\0\0\0\0\0\x13\x6b\x03\x1f\xca\xfe\x27\xe6\x3d[MFS EOF MARKER]")
        .unwrap();
    node.write("data/mfs/changelog.1.mfs", "17: 1700000000|CREATE(1,a)\n");
    node.write("data/mfs/changelog.0.mfs", "18: 1700000001|CREATE(1,b)\n19: 17000");
    let found = side::parse(&node.tells(&["side"])).unwrap();
    assert_eq!((found.unread, found.metadata.len(), found.changes.len()), (None, 1, 2));
    assert_eq!((found.metadata[0].version, found.metadata[0].id.as_deref()), (Some(19), Some("6b031fcafe27e63d")));
    let standby = Node::alone("node2");
    standby.in_sync("Secondary/Primary");
    assert!(side::parse(&standby.tells(&["side"])).unwrap().unread.unwrap().contains("receives the peer's writes"));
}

/// `provision` lets keepalived start beside a standby that says this.
#[test]
fn a_standby_that_still_receives_says_so() {
    let node = Node::alone("node1");
    node.drbd("cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----");
    let _service = node.service();
    node.until("it says why", |node| node.read("run/why") == "the disk is Inconsistent\n");
    assert_eq!(node.says("why"), agent_status::legacy::INITIAL_SYNC_MESSAGE);
}

#[test]
fn a_report_carries_the_status_code_of_its_health_message() {
    let node = Node::alone("node1");
    assert_eq!(node.status(&["stay-down", "0", "new rack"]), 0);
    let report = node.tells(&["report"]).replace("stopped on purpose", "any other wording");
    assert_eq!(ha_report::parse(&report).unwrap().unhealthy_reason(), agent_status::UnhealthyReason::StoppedByOperator);
}

/// Files of keepalived, DRBD and systemd that are still the first release's call them: in the middle of `provision`.
#[test]
fn every_command_of_the_first_release_is_known() {
    let commands = include_str!("../fixtures/released/mfs-ha.txt").lines();
    std::thread::scope(|scope| {
        for command in commands.chain(["no-such-command"]) {
            scope.spawn(move || {
                let node = Node::alone("node1");
                let mut run = node.command("timeout");
                let said = run.args(["-s", "KILL", "3", "sh"]).arg(node.path("mfs-ha")).arg(command).output().unwrap().stderr;
                assert_eq!(said.starts_with(b"usage: mfs-ha COMMAND"), command == "no-such-command", "{command}");
            });
        }
    });
}

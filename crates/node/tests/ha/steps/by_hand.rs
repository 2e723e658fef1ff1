//! The commands for people, mfsctl and systemd.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use super::{ACTIVE, PASSIVE, calls, does, first, logs, remove, state};
use crate::sandbox::{Node, text};

#[test]
fn the_volume_is_opened_on_hold_only_and_without_address_and_master() {
    let node = Node::alone("node1");
    node.refuses(&["open-volume"], "open-volume: refused: only while the takeover is paused");
    assert_eq!(state(&node), PASSIVE);
    node.write("run/hold", "99999999 restore-meta\n");
    // Again is no harm, and demote ends it.
    for _ in 0..2 {
        assert_eq!(node.tells(&["open-volume"]), format!("mounted={}\n", node.path("data").display()));
        assert_eq!(state(&node), [true, true, false, false]);
    }
    does(&node, "demote");
    assert_eq!(state(&node), PASSIVE);
    // The votes decide as ever.
    node.write("primary-fails", "no majority");
    node.refuses(&["open-volume"], "no majority");
    remove(&node, "primary-fails");
    node.write("unit", "active\n");
    node.refuses(&["open-volume"], "mfsmaster runs here");
}

#[test]
fn a_command_waits_for_the_step_of_the_service() {
    let node = Node::alone("node1");
    node.write("mount-waits", "");
    let _service = node.service();
    node.notify("master");
    node.until("the volume is being mounted", |n| calls(n, "mount") > 0);
    let _demotion = node.spawn(&["demote"]);
    std::thread::sleep(Duration::from_secs(2));
    assert!(!node.read("log").contains("demote:"), "{}", node.read("log"));
    remove(&node, "mount-waits");
    logs(&node, "demote: done");
}

/// keepalived wants this node passive, and a person has it promoted.
#[test]
fn the_service_waits_for_a_command() {
    let node = Node::alone("node1");
    node.write("mount-waits", "");
    node.notify("fault");
    let mut promotion = node.spawn(&["promote"]);
    node.until("the volume is being mounted", |n| calls(n, "mount") > 0);
    let _service = node.service();
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!((state(&node), node.exists("run/busy")), ([true, false, true, false], true), "{}", node.read("log"));
    remove(&node, "mount-waits");
    assert!(promotion.0.wait().unwrap().success());
    logs(&node, "demote: done");
    assert_eq!(state(&node), PASSIVE);
}

#[test]
fn restarting_the_master_is_no_takeover() {
    let node = Node::active();
    first(&node, "systemctl", "cp \"$S/run/restarting\" \"$S/during-$1\"");
    assert_eq!(node.tells(&["restart-master"]), "mfsmaster restarted\n", "{}", node.read("log"));
    assert_eq!(["systemctl stop", "systemctl start", "umount"].map(|call| calls(&node, call)), [1, 1, 0]);
    assert!(["during-stop", "during-start"].iter().all(|note| node.read(note).ends_with(" restart of mfsmaster\n")));
    assert_eq!((state(&node), node.exists("run/restarting"), node.exists("run/timeline")), (ACTIVE, false, false));
    Node::alone("node2").refuses(&["restart-master"], "restart-master: this node is not active");
}

/// With large metadata a connection may be lost meanwhile. As a failure it would be done once more.
#[test]
fn a_restart_ends_well_also_when_nobody_listens_any_more() {
    let node = Node::active();
    node.sent("{ sleep 0.2; /usr/local/sbin/mfs-ha restart-master; echo $? >\"$S/ended\"; } | :", &[]);
    assert_eq!((node.read("ended").as_str(), node.exists("run/restarting")), ("0\n", false), "{}", node.read("log"));
}

/// Else nobody takes over for six minutes.
#[test]
fn a_restart_that_fails_when_nobody_listens_any_more_ends_its_pause() {
    let node = Node::active();
    node.write("start-fails", "");
    node.sent("{ sleep 0.2; /usr/local/sbin/mfs-ha restart-master; } 2>&1 | :", &[]);
    let log = node.read("log");
    assert!(log.contains("restart-master: systemctl start") && !node.exists("run/restarting"), "{log}");
}

#[test]
fn an_interrupted_restart_of_the_master_leaves_no_hold() {
    let node = Node::active();
    first(&node, "systemctl", "[ \"$1\" != stop ] || sleep 30");
    let mut restart = node.spawn(&["restart-master"]);
    node.until("it is stopping", |n| n.exists("run/stopping"));
    assert!(node.exists("run/restarting"));
    Command::new("kill").args(["-INT", &restart.0.id().to_string()]).status().unwrap();
    assert_eq!(restart.0.wait().unwrap().code(), Some(130));
    assert!(!node.exists("run/restarting") && !node.exists("run/busy"), "{}", node.read("log"));
}

#[test]
fn only_a_master_that_runs_reads_its_settings_again() {
    Node::alone("node2").refuses(&["reload-master"], "reload-master: mfsmaster does not run here");
    let node = Node::active();
    does(&node, "reload-master");
    assert_eq!(calls(&node, "systemctl reload moosefs-master"), 1);
}

/// One that runs with older settings is better than none.
#[test]
fn settings_that_mfsmaster_refuses_are_not_given_to_the_one_that_serves() {
    let node = Node::active();
    node.write("bin/mfsmaster", "#!/bin/sh\necho 'no exports defined !!!'; exit 1\n");
    for command in ["restart-master", "reload-master"] {
        node.refuses(&[command], &format!("{command}: refused, mfsmaster goes on as it is: mfsmaster would not start: no exports"));
    }
    assert_eq!(calls(&node, "systemctl stop") + calls(&node, "systemctl reload"), 0);
}

#[test]
fn it_serves_when_it_answers_not_when_it_listens() {
    let (node, listener) = (Node::active(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = listener.local_addr().unwrap().port();
    node.serves_at(port);
    std::thread::spawn(move || {
        // The first one gets no answer.
        for mut stream in listener.incoming().flatten().skip(1) {
            let _ = stream.read_exact(&mut [0; 8]).and_then(|()| stream.write_all(&[0, 0, 0, 11, 0, 0, 0, 4, 0, 4, 57, 0]));
        }
    });
    node.refuses(&["wait-serving", "0"], &format!("mfsmaster does not answer at 127.0.0.1:{port}\n"));
    assert_eq!(node.status(&["wait-serving", "20"]), 0);
}

#[test]
fn a_resource_is_brought_up_without_a_word_of_its_secret() {
    let fails = r#"[ "$(grep -c '^drbdadm' "$S/calls")" -gt "$(cat "$S/fails")" ] && exit
echo 'Local address(port) already in use.'; echo "Command 'drbdsetup connect mfs --shared-secret=s3cret-1 --x' terminated"; exit 1"#;
    for (times, status, tries) in [("0", 0, 1), ("2", 0, 3), ("9", 1, 3)] {
        let node = Node::alone("node1");
        node.fake("drbdadm", fails);
        node.write("fails", times);
        let out = node.ha(&["bring-up"]);
        assert_eq!((out.status.code(), calls(&node, "drbdadm adjust mfs")), (Some(status), tries), "{times}");
        let said = text(&out.stdout) + &text(&out.stderr) + &node.read("log");
        assert!(!said.contains("s3cret-1"), "{said}");
        assert_eq!(said.contains("drbdadm adjust: exit 1: Local address(port) already in use"), times != "0", "{said}");
    }
}

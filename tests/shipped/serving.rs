//! What mfsctl hears of the takeover while it waits for a master.

use crate::sandbox::{Node, text};

/// Exit status and first line, where a connection to the virtual address ends like this.
fn asked(node: &Node, address: &str, question: &[&str]) -> (i32, String) {
    node.write("bin/bash", &format!("#!/bin/sh\necho 'connect: {address}'\nexit 1\n"));
    node.executable("bin/bash");
    let out = node.sent(include_str!("../../playbooks/files/mfs-serving.sh"), question);
    assert!(out.stderr.is_empty(), "{}", text(&out.stderr));
    (out.status.code().unwrap(), text(&out.stdout).lines().next().unwrap().to_owned())
}

#[test]
fn a_master_on_its_way_is_named() {
    let node = Node::alone("node1");
    let coming = |node: &Node, address: &str| asked(node, address, &["wait-serving", "0"]);
    assert_eq!(coming(&node, "Connection refused"), (1, "the other master takes over, or loads the metadata".to_owned()));
    assert_eq!(coming(&node, "No route to host"), (4, "no takeover yet; node1: healthy, requested role none".to_owned()));
    assert_eq!(asked(&node, "Connection refused", &["await", "serving", "0"]).0, 4, "another one does not help");
    node.serving();
    for (unit, coming_now) in [("activating", "node1 checks the metadata"), ("active", "node1 loads the metadata")] {
        node.write("unit", &format!("{unit}\n"));
        assert_eq!(coming(&node, "Connection refused"), (1, coming_now.to_owned()));
    }
    node.write("unit", "inactive\n");
    assert_eq!(coming(&node, "Connection refused").0, 4, "nobody starts it");
    node.write("run/busy", "");
    assert_eq!(coming(&node, "Connection refused"), (1, "node1 takes over".to_owned()));
    // Its address was lost while it loads.
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.write("proc/net/tcp", "  sl\n");
    node.write("unit", "active\n");
    assert_eq!(coming(&node, "No route to host"), (1, "node1 loads the metadata".to_owned()));
}

#[test]
fn without_one_the_reason_is_told() {
    let node = Node::alone("node1");
    node.fake("journalctl", "echo 'no exports defined !!!'");
    node.write("run/fault", "99999999 promotion failed: mfsmaster stopped: see journalctl -u moosefs-master\n");
    let fault = "fault: promotion failed: mfsmaster stopped: see journalctl -u moosefs-master";
    let nobody = format!("no takeover yet; node1: not healthy: {fault}");
    assert_eq!(asked(&node, "No route to host", &["wait-serving", "0"]), (4, nobody));
    assert_eq!(asked(&node, "No route to host", &["await", "serving", "1"]), (3, fault.to_owned()));
    let all = node.sent(include_str!("../../playbooks/files/mfs-serving.sh"), &["wait-serving", "0"]);
    assert!(text(&all.stdout).ends_with("\nno exports defined !!!\n"), "{}", text(&all.stdout));
    assert_eq!(node.status(&["hold", "60", "new switch"]), 0);
    let paused = "no takeover yet; node1: the takeover is paused: new switch";
    assert_eq!(asked(&node, "No route to host", &["wait-serving", "0"]), (4, paused.to_owned()));
}

//! What a node tells of itself.

use super::{does, telling, told, uptime, value, values};
use crate::sandbox::{Node, text};
use crate::witnesses::Witnesses;

#[test]
fn the_report_has_every_key_in_its_order() {
    let node = Node::active();
    let status = "node=node1\nwish=none\nrole=Primary\npeer_role=Secondary\nconnection=Connected\ndisk=UpToDate\npeer_disk=UpToDate\n\
                  mounted=yes\nmaster=active\nlistening=yes\nvip=yes\nhealth=1\nwhy=\nfault=\nhold=\nyield=\nswitchover=\nspace=\n\
                  holding=no\nwitnesses=0\n";
    let more = "fault_left=\nhold_left=\nhold_by=\nrestarting_left=\nbusy=no\nkeepalived=active\nworker=active\nagent=active\n\
                lost_since=\nready_age=\nwitnesses_change=no\nwitness_lists=\n";
    assert_eq!(node.tells(&["status"]), status);
    assert_eq!(node.tells(&["report"]), format!("{status}{more}"));
    assert_eq!(node.tells(&["votes"]), "", "mfsctl takes no empty line");
}

#[test]
fn a_report_tells_what_the_service_would_not() {
    let node = Node::alone("node1");
    node.drbd("cs:Unconfigured");
    node.write("run/fault", "99999999 promotion failed\n");
    node.write("run/busy", "");
    node.write("run/ready", &format!("{}\nport 9421 is taken\n", uptime()));
    node.write("run/lost", &format!("{} {}\n", uptime() - 7, (uptime() - 7) * 100));
    node.write("unit-mfs-ha", "Warning: The unit file of mfs-ha.service changed on disk.\nfailed\n");
    node.write("proc/mounts", &format!("/dev/sdb {} xfs rw 0 0\n", node.path("data").display()));
    let report = node.tells(&["report"]);
    let keys = ["role", "peer_role", "peer_disk", "mounted", "fault", "busy", "keepalived", "worker", "agent", "lacks"];
    let expected = ["unknown", "Unknown", "DUnknown", "yes", "promotion failed", "yes", "active", "failed", "failed", "port 9421 is taken"];
    assert_eq!(keys.map(|key| value(&report, key)), expected);
    assert!((7..20).contains(&value(&report, "lost_since").parse::<u32>().unwrap()), "{report}");
}

#[test]
fn on_a_full_system_disk_the_state_is_told_as_it_is() {
    let node = Node::active();
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
    node.fake("drbdsetup", "echo 'exists resource name:mfs role:Primary suspended:no'");
    assert_eq!(value(&node.with_full("var", 64, "TMPDIR=$S/var $HA status"), "role"), "Primary");
    assert_eq!(value(&node.with_full_run(":", "$HA status"), "role"), "Primary");
}

#[test]
fn votes_names_every_holder() {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node1");
    witnesses.deafen(2, true);
    assert_eq!(node.tells(&["votes"]), "127.0.0.1: nobody\n127.0.0.2: no answer\n127.0.0.3: nobody\n");
    std::fs::create_dir_all(witnesses.path("w3")).unwrap();
    std::fs::write(witnesses.path("w3/mfs"), "node2 some-token\n").unwrap();
    assert_eq!(values(&node.tells(&["report"]), "vote"), ["127.0.0.1 -", "127.0.0.2 ?", "127.0.0.3 node2"]);
}

#[test]
fn while_the_witnesses_change_each_list_is_told() {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node1");
    for (now, earlier, lists, count) in [
        ("127.0.0.1 127.0.0.2", "127.0.0.2 127.0.0.3", "127.0.0.1 127.0.0.2;127.0.0.2 127.0.0.3", "3"),
        ("", "127.0.0.1", "none;127.0.0.1", "1"),
        ("127.0.0.1", "none", "127.0.0.1;none", "1"),
        ("127.0.0.1", "127.0.0.2;none", "127.0.0.1;127.0.0.2;none", "2"),
    ] {
        node.set(&format!("WITNESSES='{now}' EARLIER='{earlier}'"));
        let report = node.tells(&["report"]);
        assert_eq!(["witnesses_change", "witness_lists", "witnesses"].map(|key| value(&report, key)), ["yes", lists, count]);
    }
}

#[test]
fn drbds_handlers_tell_and_return_at_once() {
    let node = telling(Node::alone("node1"));
    node.drbd("cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----");
    for handler in ["split-brain", "initial-split-brain", "pri-lost-after-sb", "pri-on-incon-degr", "local-io-error"] {
        does(&node, &["drbd-event", handler]);
    }
    assert_eq!(node.status(&["drbd-event", "surprise"]), 64);
    let told = told(&node);
    assert_eq!(told.len(), 5);
    assert!(told[0].starts_with("critical split-brain: SPLIT BRAIN: ") && told[0].ends_with("(Primary, StandAlone, UpToDate/DUnknown)"));
    assert!(node.read("log").starts_with("drbd: SPLIT BRAIN"), "{}", node.read("log"));
}

#[test]
fn no_arguments_and_unknown_ones_explain_themselves() {
    let node = Node::alone("node1");
    let (none, unknown) = (node.ha(&[]), node.ha(&["frobnicate"]));
    assert_eq!((none.status.code(), unknown.status.code()), (Some(64), Some(64)));
    let usage = node.tells(&["help"]);
    assert!(usage.contains("\n  restart-master ") && usage.contains("\n  explain "), "{usage}");
    assert_eq!((text(&none.stdout), text(&unknown.stderr)), (usage.clone(), usage));
}

//! Tests the reports of a master (`status`, `report` and `votes`), DRBD's event handlers, and the
//! usage text.

use super::{
    assert_succeeds, raised_alerts, uptime_seconds, value_of_key, values_of_key, with_alert_inbox,
};
use crate::ha::sandbox::{MasterSandbox, lossy_text};
use crate::ha::witnesses::WitnessSandbox;

#[test]
fn the_report_has_every_key_in_its_order() {
    let node = MasterSandbox::active_master();
    let status = "node=node1\n\
                  wish=none\n\
                  role=Primary\n\
                  peer_role=Secondary\n\
                  connection=Connected\n\
                  disk=UpToDate\n\
                  peer_disk=UpToDate\n\
                  mounted=yes\n\
                  master=active\n\
                  listening=yes\n\
                  vip=yes\n\
                  health=1\n\
                  why=\n\
                  fault=\n\
                  hold=\n\
                  yield=\n\
                  switchover=\n\
                  space=\n\
                  holding=no\n\
                  witnesses=0\n";

    let more = "fault_left=\n\
                hold_left=\n\
                hold_by=\n\
                restarting_left=\n\
                busy=no\n\
                keepalived=active\n\
                worker=active\n\
                agent=active\n\
                lost_since=\n\
                ready_age=\n\
                witnesses_change=no\n\
                witness_lists=\n\
                rolled_back=no\n\
                witness_list_outdated=no\n\
                checkpoint_failure=\n";
    assert_eq!(node.ha_stdout(&["status"]), status);
    assert_eq!(node.ha_stdout(&["report"]), format!("{status}{more}"));
    assert_eq!(node.ha_stdout(&["votes"]), "", "mfsctl takes no empty line");
}

#[test]
fn report_shows_faults_and_failed_units_without_a_running_agent() {
    let node = MasterSandbox::without_witnesses("node1");
    node.set_drbd_state("cs:Unconfigured");
    node.write("run/fault", "99999999 promotion failed\n");
    node.write("run/busy", "");
    node.write("run/ready", &format!("{}\nport 9421 is taken\n", uptime_seconds()));
    node.write("run/lost", &format!("{} {}\n", uptime_seconds() - 7, (uptime_seconds() - 7) * 100));
    node.write(
        "unit-mfs-ha",
        "Warning: The unit file of mfs-ha.service changed on disk.\nfailed\n",
    );
    node.write("proc/mounts", &format!("/dev/sdb {} xfs rw 0 0\n", node.path("data").display()));

    let report = node.ha_stdout(&["report"]);
    let keys = [
        "role",
        "peer_role",
        "peer_disk",
        "mounted",
        "fault",
        "busy",
        "keepalived",
        "worker",
        "agent",
        "lacks",
    ];

    let expected = [
        "unknown",
        "Unknown",
        "DUnknown",
        "yes",
        "promotion failed",
        "yes",
        "active",
        "failed",
        "active",
        "port 9421 is taken",
    ];

    assert_eq!(keys.map(|key| value_of_key(&report, key)), expected);
    assert!(
        (7..20).contains(&value_of_key(&report, "lost_since").parse::<u32>().unwrap()),
        "{report}"
    );
}

#[test]
fn status_works_on_a_full_disk() {
    let node = MasterSandbox::active_master();
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
    node.fake_program("drbdsetup", "echo 'exists resource name:mfs role:Primary suspended:no'");
    assert_eq!(
        value_of_key(&node.run_with_full_dir("var", 64, "TMPDIR=$S/var $HA status"), "role"),
        "Primary"
    );
    assert_eq!(value_of_key(&node.run_with_full_run_dir(":", "$HA status"), "role"), "Primary");
}

#[test]
fn votes_names_every_holder() {
    let witnesses = WitnessSandbox::new(3);
    let node = witnesses.create_master("node1");
    witnesses.set_unreachable(2, true);
    assert_eq!(
        node.ha_stdout(&["votes"]),
        "127.0.0.1: nobody\n127.0.0.2: no answer\n127.0.0.3: nobody\n"
    );
    std::fs::create_dir_all(witnesses.path("w3")).unwrap();
    std::fs::write(witnesses.path("w3/mfs"), "node2 some-token\n").unwrap();
    assert_eq!(
        values_of_key(&node.ha_stdout(&["report"]), "vote"),
        ["127.0.0.1 -", "127.0.0.2 ?", "127.0.0.3 node2"]
    );
}

#[test]
fn report_shows_each_witness_set_during_a_change_of_witnesses() {
    let witnesses = WitnessSandbox::new(3);
    let node = witnesses.create_master("node1");
    for (now, earlier, lists, count) in [
        (
            "127.0.0.1 127.0.0.2",
            "127.0.0.2 127.0.0.3",
            "127.0.0.1 127.0.0.2;127.0.0.2 127.0.0.3",
            "3",
        ),
        ("", "127.0.0.1", "none;127.0.0.1", "1"),
        ("127.0.0.1", "none", "127.0.0.1;none", "1"),
        ("127.0.0.1", "127.0.0.2;none", "127.0.0.1;127.0.0.2;none", "2"),
    ] {
        node.add_settings(&format!("WITNESSES='{now}' EARLIER='{earlier}'"));
        let report = node.ha_stdout(&["report"]);
        assert_eq!(
            ["witnesses_change", "witness_lists", "witnesses"]
                .map(|key| value_of_key(&report, key)),
            ["yes", lists, count]
        );
    }
}

#[test]
fn drbd_event_handlers_raise_alerts() {
    let node = with_alert_inbox(MasterSandbox::without_witnesses("node1"));
    node.set_drbd_state("cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----");
    for handler in [
        "split-brain",
        "initial-split-brain",
        "pri-lost-after-sb",
        "pri-on-incon-degr",
        "local-io-error",
    ] {
        assert_succeeds(&node, &["drbd-event", handler]);
    }

    assert_eq!(node.ha_exit_status(&["drbd-event", "surprise"]), 64);
    let alerts = raised_alerts(&node);
    assert_eq!(alerts.len(), 5);
    assert!(alerts[0].starts_with("critical split-brain: SPLIT BRAIN: "));
    assert!(alerts[0].ends_with("(Primary, StandAlone, UpToDate/DUnknown)"));
    assert!(node.read("log").starts_with("drbd: SPLIT BRAIN"), "{}", node.read("log"));
}

#[test]
fn missing_or_unknown_command_prints_the_usage() {
    let node = MasterSandbox::without_witnesses("node1");
    let none = node.run_ha(&[]);
    let unknown = node.run_ha(&["frobnicate"]);
    assert_eq!((none.status.code(), unknown.status.code()), (Some(64), Some(64)));
    let usage = node.ha_stdout(&["help"]);
    assert!(usage.contains("\n  restart-master "), "{usage}");
    assert!(usage.contains("\n  explain "), "{usage}");
    assert_eq!((lossy_text(&none.stdout), lossy_text(&unknown.stderr)), (usage.clone(), usage));
}

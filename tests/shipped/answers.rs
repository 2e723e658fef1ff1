//! Tests that mfsctl parses the output of the node program, and that the node program accepts the
//! commands in the files of the first release.

use mfsctl::fact::{ha_report, volume_side};

use crate::shipped::sandbox::MasterSandbox;

#[test]
fn a_report_preserves_the_reason_and_the_operator_of_a_hold() {
    let node = MasterSandbox::without_witnesses("node1");
    let hold = || ha_report::parse_ha_report(&node.ha_stdout(&["report"])).unwrap().hold;
    // A Windows account name and a Windows path, both with backslashes.
    assert_eq!(node.ha_exit_status(&["hold", "600", r"from \\nas\new\cold", r"CORP\nina@desk"]), 0);
    let reported = hold().unwrap();
    assert_eq!(
        (reported.reason.as_str(), reported.set_by.as_str()),
        (r"from \\nas\new\cold", r"CORP\nina@desk")
    );
    assert!((540..=600).contains(&reported.seconds_left), "{}", reported.seconds_left);
    assert_eq!((node.ha_exit_status(&["unhold"]), hold()), (0, None));
}

#[test]
fn side_reports_the_metadata_or_why_they_cannot_be_read() {
    let node = MasterSandbox::active_master();
    std::fs::write(
        node.path("data/mfs/metadata.mfs.back"),
        b"MFSM 2.0\0\0\0\0\0\0\0\x13\x6b\x03\x1f\xca\xfe\x27\xe6\x3d[MFS EOF MARKER]",
    )
    .unwrap();
    node.write("data/mfs/changelog.1.mfs", "17: 1700000000|CREATE(1,a)\n");
    node.write("data/mfs/changelog.0.mfs", "18: 1700000001|CREATE(1,b)\n19: 17000");

    let reported = volume_side::parse_volume_side(&node.ha_stdout(&["side"])).unwrap();
    assert_eq!(
        (reported.read_error, reported.metadata.len(), reported.changes.len()),
        (None, 1, 2)
    );
    assert_eq!(
        (reported.metadata[0].version, reported.metadata[0].id.as_deref()),
        (Some(19), Some("6b031fcafe27e63d"))
    );

    let standby = MasterSandbox::without_witnesses("node2");
    standby.set_in_sync("Secondary/Primary");
    assert!(
        volume_side::parse_volume_side(&standby.ha_stdout(&["side"]))
            .unwrap()
            .read_error
            .unwrap()
            .contains("receives the peer's writes")
    );
}

/// `provision` starts keepalived on a standby that gives this reason.
#[test]
fn a_standby_that_resyncs_reports_an_inconsistent_disk() {
    let node = MasterSandbox::without_witnesses("node1");
    node.set_drbd_state("cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----");
    let _service = node.spawn_agent();
    node.wait_until("it says why", |node| node.read("run/why") == "the disk is Inconsistent\n");
    assert_eq!(node.status_value("why"), agent_status::legacy::INITIAL_SYNC_MESSAGE);
    node.wait_until("it gives the code", |node| {
        node.read("run/why.codes") == "disk-inconsistent the disk is Inconsistent\n"
    });
}

#[test]
fn a_report_carries_the_status_code_of_its_health_message() {
    let node = MasterSandbox::without_witnesses("node1");
    assert_eq!(node.ha_exit_status(&["stay-down", "0", "new rack"]), 0);
    let report = node.ha_stdout(&["report"]).replace("stopped on purpose", "any other wording");
    assert_eq!(
        ha_report::parse_ha_report(&report).unwrap().unhealthy_reason(),
        agent_status::UnhealthyReason::StoppedByOperator
    );
}

/// In the middle of `provision`, the first release's files for keepalived, DRBD and systemd still
/// call these commands.
#[test]
fn every_command_of_the_first_release_is_known() {
    let commands = include_str!("../fixtures/released/mfs-ha.txt").lines();
    std::thread::scope(|scope| {
        for command in commands.chain(["no-such-command"]) {
            scope.spawn(move || {
                let node = MasterSandbox::without_witnesses("node1");
                let mut run = node.command("timeout");
                let stderr = run
                    .args(["-s", "KILL", "3", "sh"])
                    .arg(node.path("mfs-ha"))
                    .arg(command)
                    .output()
                    .unwrap()
                    .stderr;
                assert_eq!(
                    stderr.starts_with(b"usage: mfs-ha COMMAND"),
                    command == "no-such-command",
                    "{command}"
                );
            });
        }
    });
}

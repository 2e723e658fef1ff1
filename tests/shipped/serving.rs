//! Tests `mfs-serving.sh`, which reports the progress of a failover while mfsctl waits for a
//! master.

use crate::shipped::sandbox::{MasterSandbox, lossy_text};

/// Runs `mfs-serving.sh` with `args` while connections to the virtual IP fail with `connect_error`.
/// Returns its exit status and the first line of its output.
fn run_serving_script(node: &MasterSandbox, connect_error: &str, args: &[&str]) -> (i32, String) {
    node.write("bin/bash", &format!("#!/bin/sh\necho 'connect: {connect_error}'\nexit 1\n"));
    node.make_executable("bin/bash");
    let out = node.run_mfsctl_script(include_str!("../../playbooks/files/mfs-serving.sh"), args);
    assert!(out.stderr.is_empty(), "{}", lossy_text(&out.stderr));
    (out.status.code().unwrap(), lossy_text(&out.stdout).lines().next().unwrap().to_owned())
}

#[test]
fn a_master_that_is_about_to_serve_is_reported() {
    let node = MasterSandbox::without_witnesses("node1");
    let wait_serving = |node: &MasterSandbox, connect_error: &str| {
        run_serving_script(node, connect_error, &["wait-serving", "0"])
    };
    assert_eq!(
        wait_serving(&node, "Connection refused"),
        (1, "the other master takes over, or loads the metadata".to_owned())
    );
    assert_eq!(
        wait_serving(&node, "No route to host"),
        (4, "no master is active yet; node1: healthy, not elected".to_owned())
    );
    assert_eq!(
        run_serving_script(&node, "Connection refused", &["await", "serving", "0"]).0,
        4,
        "another one does not help"
    );

    node.set_serving();
    for (unit, expected) in
        [("activating", "node1 checks the metadata"), ("active", "node1 loads the metadata")]
    {
        node.write("unit", &format!("{unit}\n"));
        assert_eq!(wait_serving(&node, "Connection refused"), (1, expected.to_owned()));
    }

    node.write("unit", "inactive\n");
    assert_eq!(wait_serving(&node, "Connection refused").0, 4, "nobody starts it");
    node.write("run/busy", "");
    assert_eq!(wait_serving(&node, "Connection refused"), (1, "node1 takes over".to_owned()));

    // The master has lost the virtual IP while it loads.
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.write("proc/net/tcp", "  sl\n");
    node.write("unit", "active\n");
    assert_eq!(wait_serving(&node, "No route to host"), (1, "node1 loads the metadata".to_owned()));
}

#[test]
fn the_reason_is_reported_if_no_master_is_about_to_serve() {
    let node = MasterSandbox::without_witnesses("node1");
    node.fake_program("journalctl", "echo 'no exports defined !!!'");
    node.write(
        "run/fault",
        "99999999 promotion failed: mfsmaster stopped: see journalctl -u moosefs-master\n",
    );

    let fault = "fault: promotion failed: mfsmaster stopped: see journalctl -u moosefs-master";
    let nobody = format!("no master is active yet; node1: not healthy: {fault}");
    assert_eq!(run_serving_script(&node, "No route to host", &["wait-serving", "0"]), (4, nobody));
    assert_eq!(
        run_serving_script(&node, "No route to host", &["await", "serving", "1"]),
        (3, fault.to_owned())
    );

    let all = node.run_mfsctl_script(
        include_str!("../../playbooks/files/mfs-serving.sh"),
        &["wait-serving", "0"],
    );
    assert!(
        lossy_text(&all.stdout).ends_with("\nno exports defined !!!\n"),
        "{}",
        lossy_text(&all.stdout)
    );
    assert_eq!(node.ha_exit_status(&["hold", "60", "new switch"]), 0);

    let paused = "no master is active yet; node1: automatic failover is paused: new switch";
    assert_eq!(
        run_serving_script(&node, "No route to host", &["wait-serving", "0"]),
        (4, paused.to_owned())
    );
}

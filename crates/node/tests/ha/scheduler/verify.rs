//! Tests the slices of the scheduled verification, and the timer's decision to start it, with a
//! fake DRBD.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use jobs::JobTask;
use rustix::fs::{FlockOperation, flock};

use super::{assert_jobs_command, configure_jobs, saved_state};
use crate::ha::sandbox::MasterSandbox;

const IN_SYNC: &str = "version: 8.4.11\n 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate \
                       C r-----\n    ns:0 oos:8\n";

/// Returns an active master with a verification job, and a volume of three slices.
fn master_with_verify_job() -> MasterSandbox {
    let node = MasterSandbox::without_witnesses("node1");
    configure_jobs(
        &node,
        &[("verify", JobTask::Verify { rate: 1 << 20, resync_rate: 1 << 20 })],
        |_| {},
    );
    fs::create_dir_all(node.path("sys/block/drbd0")).unwrap();
    node.write("sys/block/drbd0/size", "5000\n");
    node.write("proc/drbd", IN_SYNC);
    node
}

#[test]
fn a_verification_gives_way_keeps_its_rate_and_repeats_only_the_interrupted_slice() {
    let node = master_with_verify_job();
    let run = |args, status, message| {
        assert_jobs_command(&node, node.command("env"), args, status, message)
    };
    node.fake_program("systemctl", r#"echo "$3" >>"$S/started""#);
    node.fake_program(
        "drbdadm",
        r#"echo "$2 $3" >>"$S/slices"; [ "$(wc -l <"$S/slices")" != 2 ] || sed -i s/Connected/WFConnection/ "$S/proc/drbd""#,
    );
    let operator_lock = File::create(node.path("run/lock/mfsctl-operator.lock")).unwrap();
    flock(&operator_lock, FlockOperation::LockExclusive).unwrap();
    run("run verify", 75, "mfsctl is changing the cluster");
    flock(&operator_lock, FlockOperation::Unlock).unwrap();
    let started_at = Instant::now();
    run("run verify", 75, "WFConnection");

    node.write("run/mfs-jobs/state.json", "{");
    run("tick", 0, "state.json is ignored");
    assert_eq!(node.read("started"), "mfs-job@verify.service\n");
    node.write("proc/drbd", IN_SYNC);
    run("run verify", 0, "has succeeded");
    assert!(started_at.elapsed() >= Duration::from_secs(3));
    assert_eq!(
        node.read("slices"),
        [0, 2048, 2048, 4096]
            .map(|start| format!("--start={start}s --stop={}s\n", start + 2048 + 8))
            .concat()
    );
    assert_eq!(
        saved_state(&node).records["verify"].last_success.as_ref().unwrap().differing_kib,
        Some(8)
    );
    run("tick", 0, "");
    assert_eq!(node.read("started").lines().count(), 1);
}

#[test]
fn a_refused_slice_is_a_failure_only_if_drbd_is_still_idle() {
    for (connection, status, message, failures) in [
        ("VerifyT", 75, "another verification is running", 0),
        ("WFConnection", 75, "WFConnection", 0),
        ("Connected", 1, "State change failed", 1),
    ] {
        let node = master_with_verify_job();
        node.fake_program(
            "drbdadm",
            &format!(
                r#"sed -i s/Connected/{connection}/ "$S/proc/drbd"
                echo State change failed >&2; exit 11"#
            ),
        );

        assert_jobs_command(&node, node.command("env"), "run verify", status, message);
        assert_eq!(saved_state(&node).records["verify"].failures, failures, "{connection}");
    }
}

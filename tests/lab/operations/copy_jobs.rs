//! Tests the `after` command of a snapshot job under faults. Files in `/root` control the command.

use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use jobs::JobRecord;
use node_files::Removal;

use super::scheduled_jobs::{read_record, wait_for};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::server::WebhookServer;

const PASSWORD: &str = "hunter2-upload";
const JOBS: &str = r#"notify: {webhook: "http://172.16.1.254:2580/copy-hook-secret"}
jobs:
  external_backups: true
  snapshots:
    - path: /data
      schedule: every 1m
      keep: 1
      after: |
        export UPLOAD_PASSWORD=hunter2-upload
        echo "$MFS_SNAPSHOT_NAME" >>/root/started
        check() { dd if="$MFS_SNAPSHOT/numbers" iflag=nocache status=none | cmp - /root/numbers; }
        while [ -e /root/slow ]; do check; sleep 1; done
        check
        [ ! -e /root/fails ] || { echo "the server refuses $UPLOAD_PASSWORD"; exit 3; }
"#;
const PROVISION: &[&str] = &["provision", "--yes"];
const LIST_SNAPSHOTS: &str = "ls /mnt/mfs/.snapshots";

pub const SETUP: &[LabScenario] = &[("a_server_copies_each_snapshot", |w| {
    webhook(w);
    w.sh("cl", "cd /mnt/mfs && mkdir data && mfssetgoal 1 data && seq 100000 >data/numbers");
    for node in ["cs", "m1"] {
        w.sh(node, "seq 100000 >/root/numbers && sync");
    }
    w.edit_inventory("clients:", &format!("{JOBS}clients:"));
    let run = w.mfsctl(&["provision", "--yes", "--diff", "-v"], 600).assert_exit(0);
    assert!(!(run.stdout + &run.stderr).contains(PASSWORD));

    wait_for_copy(w, "cs", "/data", "-auto-", 180);
    w.mfsctl(PROVISION, 300).assert_exit(0).assert_nothing_to_do();
    assert_status(w, 0, &["Last file copy: 2", "on cs, /.snapshots/"]);

    let labels = format!(r#"cluster="small",name="{}",node="cs",path="/data""#, job_name());
    w.mfsctl(&["status", "--format", "prometheus"], 120)
        .assert_output(&[&format!("mfs_job_last_success_timestamp_seconds{{{labels}}} 1")]);
})];

pub const INTERRUPTION_SCENARIOS: &[LabScenario] = &[
    ("a_long_copy_keeps_its_snapshot_and_survives_a_failover", |w| {
        let snapshot = start_long_copy(w, "cs");
        let runs = w.sh("cs", "cat /root/started");
        assert_status(w, 0, &["current run started"]);
        w.mfsctl(&["jobs", "run", &job_name()], 60)
            .assert_exit(4)
            .assert_output(&["already running"]);

        w.lab().cut_power("m1").unwrap();
        w.wait_until("m2", "mfs-ha await serving 5", 120);
        w.lab().boot("m1").unwrap();
        assert_only_held_snapshot_stays(w, &snapshot);
        assert_eq!(w.sh("cs", "cat /root/started"), runs);

        w.sh("cs", "rm /root/slow");
        wait_for_copy(w, "cs", "/data", &snapshot, 60);
        wait_until_expired(w, &snapshot);
    }),
    ("a_silent_node_keeps_one_snapshot_and_starts_again_after_its_boot", |w| {
        let snapshot = start_long_copy(w, "cs");
        w.sh("cs", "sync");
        w.lab().cut_power("cs").unwrap();
        assert_only_held_snapshot_stays(w, &snapshot);

        w.lab().boot("cs").unwrap();
        w.sh("cs", "rm /root/slow");
        let interrupted = copy_record(w, "cs").last_success;
        wait_for("the copy is repeated", 180, || copy_record(w, "cs").last_success != interrupted);
        wait_until_expired(w, &snapshot);
    }),
    ("the_job_moves_to_a_master_and_survives_its_switchover", |w| {
        w.wait_until_healthy(180);
        w.mfsctl(&["node", "remove", "cs", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["the snapshots of /data are copied by cs", "after_node"]);

        start_long_copy(w, "cs");
        w.edit_inventory("      keep: 1\n", "      keep: 1\n      after_node: m1\n");
        w.mfsctl(PROVISION, 600).assert_exit(0);
        w.wait_until("cs", "! pidof mfsmount && ! grep -rs UPLOAD_PASSWORD /etc/mfs-jobs*", 30);

        // The metadata volume is mounted when the copy enters its mount namespace.
        if active_master(w) != "m1" {
            w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);
        }
        let snapshot = start_long_copy(w, "m1");
        w.wait_until_healthy(180);
        w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);
        assert_eq!(standby_master(w), "m1");

        w.sh("m1", "rm /root/slow");
        wait_for_copy(w, "m1", "/data", &snapshot, 60);
    }),
];

pub const FAILURE_SCENARIOS: &[LabScenario] = &[
    ("a_failure_is_reported_with_its_output_but_without_the_password", |w| {
        let output = "the server refuses ***";
        w.sh("cs", "touch /root/fails");
        wait_for("the alert", 300, || received_alerts(w).contains(output));
        assert!(received_alerts(w).contains("the copy of /data (last success 0."));
        assert_status(w, 1, &["job-failed", output]);

        assert!(!received_alerts(w).contains(PASSWORD));
        for node in ["m1", "m2", "cs"] {
            let readable = "find /etc /var/lib/mfs* /run/mfs* -type f -perm /044 -print0";
            w.sh(node, &format!("! {{ {readable} | xargs -0 cat; }} | grep -a 'hunter2-[u]'"));
            w.sh(node, "! { journalctl; cat /run/mfs-jobs/state.json; } | grep -a 'hunter2-[u]'");
        }
        assert_bundle_has_failure_without_password(w, output);

        w.sh("cs", "rm /root/fails");
        wait_for("the retry succeeds", 300, || copy_record(w, "cs").failures == 0);
        wait_for("the resolution", 120, || received_alerts(w).contains("job-failed-resolved"));
    }),
    ("a_hung_mount_ends_the_copy_and_blocks_nothing_else", |w| {
        start_long_copy(w, "cs");
        let mfsmount = w.sh("cs", "pidof mfsmount");
        w.sh("cs", &format!("kill -STOP {mfsmount}"));
        w.sh("cs", "timeout 10 df && rm /root/slow");
        w.mfsctl(&["status"], 120).assert_exit(0);

        wait_for("the failure", 200, || {
            copy_record(w, "cs").error.is_some_and(|error| error.contains("does not answer"))
        });
        w.wait_until("cs", &format!("[ ! -e /proc/{} ]", mfsmount.trim()), 30);
        wait_for("the retry succeeds", 120, || copy_record(w, "cs").failures == 0);
    }),
    ("the_cluster_is_removed_during_a_copy", |w| {
        start_long_copy(w, "cs");
        w.assert_files_are_declared();

        w.mfsctl(&["remove-cluster", "--yes"], 600).assert_exit(0);
        w.assert_files_are_removed(&[Removal::WithHa, Removal::WithCluster]);
        w.sh("cs", "! pidof mfsmount && ! grep -s mnt/mfs1 /proc/[0-9]*/mounts");
    }),
];

/// Returns the name of the job that copies `directory`.
pub fn copy_job_name(directory: &str) -> String {
    format!("copy-{:.8}", moosefs::metadata::sha256_hex(directory.as_bytes()))
}

/// Waits until `node` has copied a snapshot of `directory` whose name contains `name_part`.
#[track_caller]
pub fn wait_for_copy(w: &LabWorld, node: &str, directory: &str, name_part: &str, secs: u64) {
    let key = format!("{}@{node}", copy_job_name(directory));
    w.wait_until(node, &format!("grep {key} /var/lib/mfs-jobs/state.json"), 60);

    wait_for(&format!("{node} copies {directory}: {name_part}"), secs, || {
        let record = read_record(w, node, &key);
        assert_eq!(record.error, None);
        record.last_success.is_some_and(|result| result.path.unwrap().contains(name_part))
    });
}

fn job_name() -> String {
    copy_job_name("/data")
}

fn copy_record(w: &LabWorld, node: &str) -> JobRecord {
    read_record(w, node, &format!("{}@{node}", job_name()))
}

/// Asserts the exit status and parts of the verbose status, wherever its lines are wrapped.
#[track_caller]
fn assert_status(w: &LabWorld, exit_status: i32, parts: &[&str]) {
    let mut run = w.mfsctl(&["status", "-v"], 120).assert_exit(exit_status);
    run.stdout = Vec::from_iter(run.stdout.split_whitespace()).join(" ");
    run.assert_output(parts);
}

/// Makes the next copy on `node` last until `/root/slow` is removed, and returns the name of its
/// snapshot once it runs.
fn start_long_copy(w: &LabWorld, node: &str) -> String {
    w.sh(node, "touch /root/slow && : >/root/started && sync");
    w.wait_until(node, "[ -s /root/started ]", 180);
    w.sh(node, "cat /root/started").trim().to_owned()
}

/// Asserts that a later snapshot is taken and expires, while `held` stays.
#[track_caller]
fn assert_only_held_snapshot_stays(w: &LabWorld, held: &str) {
    let others = format!("{LIST_SNAPSHOTS} | grep -v {held}");
    w.wait_until("cl", &others, 120);
    let later = w.sh("cl", &format!("{others} | tail -n 1"));
    wait_until_expired(w, later.trim());

    // The client caches the directory.
    thread::sleep(Duration::from_secs(2));
    let listing = w.sh("cl", LIST_SNAPSHOTS);
    assert_eq!(listing.lines().next(), Some(held), "{listing}");
    assert_eq!(listing.lines().count(), 2, "{listing}");
}

#[track_caller]
fn wait_until_expired(w: &LabWorld, snapshot: &str) {
    w.wait_until(
        "cl",
        &format!("{LIST_SNAPSHOTS} >/root/list && ! grep {snapshot} /root/list"),
        180,
    );
}

#[track_caller]
fn assert_bundle_has_failure_without_password(w: &LabWorld, failure: &str) {
    let directory = w.state_dir().join("bundle");
    std::fs::create_dir_all(&directory).unwrap();
    w.mfsctl(&["support-bundle", "--to", directory.to_str().unwrap()], 300).assert_exit(0);
    let file = std::fs::read_dir(directory).unwrap().next().unwrap().unwrap().path();

    let output = std::process::Command::new("tar").arg("-xzOf").arg(&file).output().unwrap();
    let content = String::from_utf8_lossy(&output.stdout);
    assert!(content.contains(failure));
    assert!(!content.contains(PASSWORD));
}

/// Returns the server for alerts, which the first call starts in the lab's network.
fn webhook(w: &LabWorld) -> &'static WebhookServer {
    static SERVER: OnceLock<WebhookServer> = OnceLock::new();
    SERVER.get_or_init(|| WebhookServer::start_on(w.listen_at_gateway(2580), &["200 OK\r\n\r\nok"]))
}

fn received_alerts(w: &LabWorld) -> String {
    webhook(w).posts().iter().map(|post| post.json().to_string()).collect()
}

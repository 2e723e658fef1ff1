//! Runs each everyday command once on a healthy cluster, and checks its effect on the machines. The
//! groups of the individual commands test their refusals and interruptions.

use lab::overlay_path;

use crate::LabScenario;
use crate::chaos::runner::{READER_NODE, VIP, WRITER_NODE};
use crate::harness::{LabWorld, replace_in_file};
use crate::monitoring::doctor::active_master;

const TIMEOUT_SECS: u64 = 900;

pub const SCENARIOS: &[LabScenario] = &[
    ("a_file_is_written_and_the_metadata_is_backed_up", |w| {
        w.sh(WRITER_NODE, "seq 100000 >/mnt/mfs/numbers && sync /mnt/mfs/numbers");
        let directory = w.state_dir().join("backups").display().to_string();

        let backup = w
            .mfsctl(&["backup-meta", "--to", &directory, "--json"], TIMEOUT_SECS)
            .assert_exit(0)
            .json();
        let verified = w
            .mfsctl(
                &["backup-meta", "--verify", backup["backup"].as_str().unwrap(), "--json"],
                TIMEOUT_SECS,
            )
            .assert_exit(0);
        assert_eq!(verified.json()["restored"]["version"].as_u64().unwrap(), backup["version"]);
    }),
    ("switchover_failback_and_failover_move_the_service", |w| {
        for (command, expected) in
            [("switchover --yes", "m2"), ("failback --wait --yes", "m1"), ("failover --yes", "m2")]
        {
            run_and_read_back(w, command);
            assert_eq!(active_master(w), expected, "{command}");
        }
    }),
    ("maintenance_begins_and_ends", |w| {
        for state in ["on", "off"] {
            run_and_read_back(w, &format!("maintenance {state} cs1"));
            w.sh(
                "m1",
                &format!(
                    "mfscli -n -H {VIP} -SCS -s '|' | grep 172.16.2.43 | grep maintenance_{state}"
                ),
            );
        }
    }),
    ("doctor_fixes_a_readable_secret", |w| {
        w.sh("m1", "chmod 644 /etc/mfs/mfsmaster.cfg");

        run_and_read_back(w, "doctor --fix --yes");
        assert_eq!(w.sh("m1", "stat -c %a /etc/mfs/mfsmaster.cfg").trim(), "640");
    }),
    ("the_volume_grows", |w| {
        w.edit_inventory("size: 512MiB", "size: 640MiB");

        run_and_read_back(w, "grow --yes");
        w.sh(&active_master(w), "[ $(df -m --output=size /data/drbd | tail -n 1) -gt 512 ]");
    }),
    ("secrets_are_rotated", |w| {
        assert_changes(
            w,
            "rotate-secrets --yes",
            "cs3",
            "grep ^AUTH_CODE /etc/mfs/mfschunkserver.cfg",
        )
    }),
    ("a_chunkserver_is_restarted", |w| {
        assert_changes(w, "restart cs1 --yes", "cs1", "pgrep -x mfschunkserver")
    }),
    ("a_chunkserver_is_rebooted", |w| {
        assert_changes(w, "reboot cs2 --yes", "cs2", "cat /proc/sys/kernel/random/boot_id")
    }),
    ("the_cluster_stops_and_starts", |w| {
        w.mfsctl(&["stop", "--yes"], TIMEOUT_SECS).assert_exit(0);
        for node in &w.lab().spec().nodes {
            w.sh(
                &node.name,
                "! ps -eo comm= | grep -xE 'mfs(master|chunkserver|metalogger|mount)'",
            );
        }

        run_and_read_back(w, "start --yes");
    }),
    ("nothing_is_left_to_do", |w| {
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
        w.wait_until_healthy(120);
    }),
    // This comes last. The programs in the lab's next release still report the old version, about
    // which `status` rightly warns.
    ("moosefs_is_upgraded", |w| {
        replace_in_file(&overlay_path(&w.name), "components: [main]", "components: [main, next]");
        run_and_read_back(w, "provision --yes");

        run_and_read_back(w, "upgrade all --yes");
        for node in &w.lab().spec().nodes {
            assert_eq!(
                w.sh(&node.name, "dpkg-query -W -f '${Version}\\n' 'moosefs-*' | sort -u").trim(),
                "3.0.118-1",
                "{}",
                node.name
            );
        }
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
];

/// Runs an mfsctl command, and asserts that it succeeds and that the other client then reads the
/// file unchanged.
#[track_caller]
fn run_and_read_back(w: &LabWorld, command: &str) {
    w.mfsctl(&command.split(' ').collect::<Vec<_>>(), TIMEOUT_SECS).assert_exit(0);
    w.drop_page_cache(READER_NODE);
    w.sh(READER_NODE, "seq 100000 | cmp - /mnt/mfs/numbers");
}

/// Asserts that an mfsctl command changes the output of the shell command `probe` on `node`.
#[track_caller]
fn assert_changes(w: &LabWorld, command: &str, node: &str, probe: &str) {
    let before = w.sh(node, probe);
    run_and_read_back(w, command);
    assert_ne!(w.sh(node, probe), before, "{command}");
}

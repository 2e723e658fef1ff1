//! Tests that manually started daemons return to their systemd units and that the virtual IP can
//! change. Then the cluster is removed, provisioned again with its files, and finally removed with
//! its data.

use std::thread;
use std::time::{Duration, Instant};

use node_files::Removal;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, finding_ids, standby_master, wait_for_finding};
use crate::monitoring::remedies::apply_remedy;

const NODES: [&str; 4] = ["m1", "m2", "cs", "cl"];
/// Lists the files and links in the directories to which mfsctl or its packages may write.
const LIST_FILES: &str = "find /etc /usr/local /usr/libexec /var/lib /root -xdev '(' -type f -o \
                          -type l ')' 2>/dev/null | sort";
const DAEMON_OUTSIDE_UNIT: &str = "daemon-outside-unit";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_cluster_with_files", |w| {
        w.boot_lab();
        for node in NODES {
            w.sh(node, &format!("{LIST_FILES} >/root/before"));
        }
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        w.wait_until("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        w.sh(
            "cl",
            "mkdir /mnt/mfs/kept && seq 100000 >/mnt/mfs/kept/numbers && sync \
             /mnt/mfs/kept/numbers",
        );
    }),
    ("daemons_started_by_hand_come_back_into_their_units", |w| {
        w.sh("cs", "systemctl stop moosefs-chunkserver && mfschunkserver start");
        repair_stray_daemon(w, "cs", "mfschunkserver", "moosefs-chunkserver", "chunkservers");
        // systemd keeps retrying the unit next to the stray daemon.
        w.sh(
            "cs",
            "systemctl stop moosefs-chunkserver && mfschunkserver start; systemctl start \
             --no-block moosefs-chunkserver",
        );
        repair_stray_daemon(w, "cs", "mfschunkserver", "moosefs-chunkserver", "chunkservers");
        let standby = standby_master(w);
        w.sh(&standby, "systemctl stop moosefs-metalogger && mfsmetalogger start");
        repair_stray_daemon(w, &standby, "mfsmetalogger", "moosefs-metalogger", "metaloggers");
        w.sh(&standby, "systemctl stop keepalived && keepalived");
        repair_stray_daemon(w, &standby, "keepalived", "keepalived", "standby");
    }),
    ("manually_started_master_is_restarted_and_the_outage_announced", |w| {
        let active = active_master(w);
        w.sh(
            &active,
            "mfs-ha hold 300 test && systemctl stop moosefs-master && mfsmaster start; mfs-ha \
             unhold",
        );
        let plan = w
            .mfsctl(&["provision", "--limit", &active, "--only", "serving", "--dry-run"], 120)
            .assert_exit(0);
        plan.assert_output(&["restart mfsmaster", "started by hand", "clients wait about 5 s"]);
        repair_stray_daemon(w, &active, "mfsmaster", "moosefs-master", "serving");
        assert_eq!(self::active_master(w), active, "the service did not move");
    }),
    ("another_virtual_address_moves_every_connection", |w| {
        let active = active_master(w);
        let tick = "while :; do date +%s%N >/mnt/mfs/tick && date +%s%N; sleep 0.1; done";
        w.sh("cl", &format!("(setsid sh -c '{tick}' >/root/ticks 2>/root/errors </dev/null &)"));
        w.edit_inventory("vip: 172.16.1.47", "vip: 172.16.1.48");
        w.mfsctl(&["provision", "--yes"], 900)
            .assert_exit(0)
            .assert_output(&["remove the old virtual IP 172.16.1.47"]);
        w.wait_until("cs", "ss -Htn dst 172.16.1.48 | grep -q ':9420'", 60);
        w.wait_until("cl", "ss -Htn dst 172.16.1.48 | grep -q ':9421'", 60);
        w.sh("cl", "sleep 2; pkill -f '[m]nt/mfs/tick'");

        let gap = "awk 'NR > 1 && $1 - last > most { most = $1 - last } { last = $1 } END { print \
                   int(most / 1e6) }' /root/ticks";
        let longest: u32 = w.sh("cl", gap).trim().parse().unwrap();
        println!("  longest stall of a writer: {longest} ms");
        assert!(longest < 30_000);
        assert_eq!(w.sh("cl", "cat /root/errors"), "", "the writer saw errors");
        assert_eq!(w.sh(&active, "ip -o -4 addr show | grep -c '172.16.1.47/' || :").trim(), "0");
        assert_eq!(self::active_master(w), active, "the service did not move");
        assert!(!finding_ids(w, "status").contains("vip-earlier"));

        w.mfsctl(&["provision", "--yes"], 240).assert_exit(0).assert_nothing_to_do();
        // Add the old address again by hand.
        w.sh(
            &active,
            "ip addr add 172.16.1.47/32 dev $(ip -o -4 addr show | awk '$4 ~ /^172.16.1.48\\// { \
             print $2 }')",
        );
        apply_remedy(w, "vip-earlier");
        w.sh("cl", "rm /mnt/mfs/tick /root/ticks /root/errors");
    }),
    ("removal_is_refused_while_the_cluster_is_in_use", |w| {
        w.sh("cl", "cd /mnt/mfs && (setsid sleep 600 >/dev/null 2>&1 </dev/null &)");
        let ran = w.mfsctl(&["remove-cluster", "--yes"], 240).assert_exit(3);
        ran.assert_output(&[
            "refused, nothing was changed",
            "/mnt/mfs is in use: sleep",
            "`mfsctl remove-cluster --lazy`",
        ]);
        w.sh(
            "cl",
            "pkill -x sleep; umount /mnt/mfs && mkdir -p /srv/own && mfsmount /srv/own -H \
             mfsmaster -o mfsdelayedinit",
        );
        w.wait_until("cl", "stat -f /srv/own", 60);

        let ran = w.mfsctl(&["remove-cluster", "--yes"], 240).assert_exit(3);
        ran.assert_output(&["cl has the file system mounted at /srv/own", "--unsafe small"]);
        w.sh("cl", "umount /srv/own && rmdir /srv/own && mount /mnt/mfs");

        // The master remembers a mount for a few more seconds.
        let end = Instant::now() + Duration::from_secs(60);
        let asked = || w.mfsctl(&["remove-cluster"], 240).assert_exit(3);
        let mut ran = asked();
        while ran.stderr.contains("/srv/own") && Instant::now() < end {
            ran = asked();
        }

        ran.assert_output(&["no terminal to ask on"]);
        w.mfsctl(&["remove-cluster", "--delete-data", "--yes"], 240)
            .assert_exit(3)
            .assert_output(&["--yes is not enough", "--delete-data small"]);
        w.sh("cl", "grep -qx 100000 /mnt/mfs/kept/numbers");
    }),
    ("cluster_is_removed_although_mfsctl_is_killed_three_times", |w| {
        let shown = w.mfsctl(&["remove-cluster", "--dry-run"], 240).assert_exit(0);
        shown.assert_output(&[
            "data that is kept:",
            "m1: metadata on /dev/",
            "cs: chunks on /dev/ubdb",
        ]);
        for after in [3, 4, 4] {
            run_and_kill_when(w, &["remove-cluster", "--yes"], &|done| done.len() >= after);
        }

        w.mfsctl(&["remove-cluster", "--yes"], 600)
            .assert_exit(0)
            .assert_output(&["data that is kept:", "mfsctl provision"]);
        assert_cluster_removed(w);

        w.mfsctl(&["remove-cluster", "--yes"], 240)
            .assert_exit(0)
            .assert_output(&["nothing to do: all 4 hosts are already cleaned up"]);
    }),
    ("provision_brings_the_cluster_back_with_its_files", |w| {
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        w.sh("cl", "seq 100000 | cmp - /mnt/mfs/kept/numbers");
        w.mfsctl(&["provision", "--yes"], 240).assert_exit(0).assert_nothing_to_do();
    }),
    ("cluster_is_removed_although_a_chunk_disk_has_shut_down", |w| {
        w.sh("cs", "sync && xfs_io -x -c shutdown /mnt/mfs1");

        w.mfsctl(&["remove-cluster", "--yes"], 600).assert_exit(0);

        assert_cluster_removed(w);
        w.sh("cs", "! grep /mnt/mfs1 /proc/mounts");
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        w.sh("cl", "seq 100000 | cmp - /mnt/mfs/kept/numbers");
    }),
    ("delete_data_removes_the_cluster_permanently", |w| {
        let words = ["remove-cluster", "--delete-data", "small", "--yes"];
        run_and_kill_when(w, &words, &|done| {
            done.iter().any(|line| line.contains("DELETE volume"))
        });
        w.mfsctl(&words, 600).assert_exit(0).assert_output(&["no cluster data was found"]);
        assert_cluster_removed(w);

        for node in ["m1", "m2", "cs"] {
            let left = w.sh(
                node,
                "lvs --noheadings 2>/dev/null; blkid -p /dev/ubdb; wipefs /dev/ubdb; ls \
                 /var/lib/mfs | grep -E '_ml|chunkserverid'; :",
            );
            assert_eq!(left, "", "{node}: data stay");
        }

        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        w.sh("cl", "[ ! -e /mnt/mfs/kept ] && echo again >/mnt/mfs/file && sync /mnt/mfs/file");
    }),
];

/// Asserts that `status` reports a manually started daemon with the expected command, runs that
/// command, and checks that the daemon is back in its unit and the finding is gone.
#[track_caller]
fn repair_stray_daemon(w: &LabWorld, node: &str, process: &str, unit: &str, stage: &str) {
    wait_for_finding(w, DAEMON_OUTSIDE_UNIT, 60);
    let command = format!("mfsctl provision --limit {node} --only {stage}");
    w.mfsctl(&["status"], 120)
        .assert_output(&[&format!("{process} was started by hand"), &command]);

    let args: Vec<&str> = command.split(' ').skip(1).chain(["--yes"]).collect();
    w.mfsctl(&args, 600).assert_exit(0).assert_output(&["done: "]);
    w.sh(node, &format!("systemctl is-active {unit} && [ $(pgrep -cx {process}) -ge 1 ]"));
    w.sh(
        node,
        &format!(
            "for p in $(pgrep -x {process}); do grep -q /{unit}.service /proc/$p/cgroup || exit 1; \
             done"
        ),
    );

    let reported = finding_ids(w, "status");
    assert!(!reported.contains(DAEMON_OUTSIDE_UNIT), "{reported:?}");
}

/// Starts mfsctl and kills it as soon as `should_kill` accepts the output lines of its finished
/// actions. Panics if mfsctl ends before that.
pub fn run_and_kill_when(w: &LabWorld, args: &[&str], should_kill: &dyn Fn(&[String]) -> bool) {
    w.wait_until_unlocked(["m1", "m2"]);
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), args);
    let lines = crate::provisioning::interrupted::collect_stderr_lines(&mut child);
    let finished_actions = || -> Vec<String> {
        lines
            .lock()
            .unwrap()
            .iter()
            .filter(|line| line.trim_end().ends_with(" s)"))
            .cloned()
            .collect()
    };

    let begin = Instant::now();
    while !should_kill(&finished_actions()) {
        assert!(
            child.try_wait().unwrap().is_none(),
            "it ended before it was killed: {:?}",
            lines.lock().unwrap()
        );
        assert!(
            begin.elapsed() < Duration::from_secs(300),
            "it does not come so far: {:?}",
            lines.lock().unwrap()
        );
        thread::sleep(Duration::from_millis(20));
    }

    let _ = child.kill();
    println!("  killed after {} actions: {:?}", finished_actions().len(), child.wait().unwrap());
}

/// Asserts that nothing of the cluster is left on any node, except for data and the files of
/// packages.
#[track_caller]
fn assert_cluster_removed(w: &LabWorld) {
    w.assert_files_are_removed(&[Removal::WithHa, Removal::WithCluster]);

    let allowed = "/root/before|/var/lib/(mfs|dpkg|apt|systemd|ucf|pam|misc|logrotate|sgml-base|xml-core|private)/|/etc/(passwd|group|shadow|gshadow|subuid|subgid)-|/etc/(ld.so.cache|rc[0-9S].d/.*|systemd/.*\\.wants/.*|lvm/.*)";
    let packaged = "cat /var/lib/dpkg/info/*.list /var/lib/dpkg/info/*.conffiles | sort -u";
    let probes = [
        (
            "files",
            format!(
                "{LIST_FILES} | comm -13 /root/before - >/tmp/now; {packaged} | comm -13 - \
                 /tmp/now | grep -vE '^({allowed})' || :"
            ),
        ),
        (
            "traces",
            "grep -rl mfsctl /etc /usr/local /var/lib --exclude-dir=dpkg --exclude-dir=apt || :"
                .to_owned(),
        ),
    ];

    for node in NODES {
        for (what, probe) in &probes {
            assert_eq!(w.sh(node, probe), "", "{node}: {what} stay");
        }
        assert_services_removed(w, node);
    }
}

/// Asserts that a node has no unit, process or mount of a cluster.
#[track_caller]
pub fn assert_services_removed(w: &LabWorld, node: &str) {
    let probes = [
        (
            "units",
            "systemctl list-units --no-legend --plain 'moosefs*' 'mfs*' 'keepalived*' 'drbd*' || :",
        ),
        (
            "units at boot",
            "systemctl list-unit-files --no-legend --state=enabled 'moosefs*' 'mfs*' 'keepalived*' \
             'drbd*' || :",
        ),
        // An idle kernel worker keeps the name of its last work queue.
        ("processes", "pgrep -l 'mfs|keepalived' | grep -v ' kworker/' || :"),
        ("mounts", "grep -E '[/#]mfs|drbd' /proc/mounts || :"),
    ];

    for (what, probe) in probes {
        assert_eq!(w.sh(node, probe), "", "{node}: {what} stay");
    }
}

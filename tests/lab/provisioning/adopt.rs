//! Tests the adoption of an unmanaged cluster, built exactly as the runbook describes, while a
//! client writes. Afterwards it must pass the same checks as a provisioned cluster.
//!
//! In the group `adopt`, mfsctl is killed twice during the adoption. In `adopt-in-mount-point` it
//! is not killed, and the metadata is stored directly in the mount point, as on many sites.

use std::time::Duration;

use node_files::moosefs::CHUNKSERVER_DROP_IN;

use super::speed_notes::{assert_speed_is_forecast, assert_speed_is_measured};
use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};
use crate::provisioning::adopt_variants::{KEPT_VARIANTS, SHELL_FUNCTIONS, VARIANTS};
use crate::provisioning::unmanaged::{
    PREFAULT_MEMORY, adopted_inventory_path, assert_has_durable_writes, install_packages,
    on_nodes_in_parallel, run_as_operator, run_runbook_part, spawn_as_operator, start_writer,
};

macro_rules! runbook {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../naive/runbook/", $name)))),*] };
}

/// The longest that a write may stall while a chunkserver restarts.
const MAX_RESTART_STALL_SECS: f64 = 10.0;

/// The runbook's configuration files and scripts, by name.
const RUNBOOK_FILES: &[(&str, &str)] = runbook![
    "hosts",
    "global_common.conf",
    "mfs.res",
    "mfsmaster.cfg",
    "mfsmetalogger.cfg",
    "mfsexports.cfg",
    "mfschunkserver.cfg",
    "mfshdd.cfg",
    "keepalived.node1.conf",
    "keepalived.node2.conf",
    "check_drbd.sh",
    "master.node1.sh",
    "master.node2.sh",
    "backup.node2.sh",
    "fstab",
    "rc.local"
];
const MASTER_PACKAGES: &str = "moosefs-master moosefs-cli moosefs-cgi moosefs-cgiserv \
                               moosefs-metalogger drbd-utils keepalived lvm2 xfsprogs fdisk";
const NODES: [&str; 6] = ["node1", "node2", "node3", "node4", "node5", "node6"];
pub const ADDRESSES: [&str; 6] =
    ["172.16.0.41", "172.16.0.42", "172.16.0.43", "172.16.0.44", "172.16.0.45", "172.16.0.11"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1500;

/// The position of a mebibyte near the end of the volume, which neither XFS nor DRBD uses.
const UNUSED_MIB: &str = "$(($(blockdev --getsize64 $(drbdadm sh-ll-dev mfs)) / 1048576 - 8))";
const ONE_MIB: &str = "bs=1M count=1 iflag=fullblock status=none";

/// The variant of the group whose cluster stores the metadata directly in the mount point.
pub const METADATA_IN_MOUNT_POINT: &str = "metadata-in-mount-point";
/// The variant of the group whose cluster has MooseFS 4, but no `AUTH_CODE` and no web monitor.
pub const PLAIN_MOOSEFS_4: &str = "plain-moosefs-4";

/// Builds the unmanaged cluster, and runs the commands that change nothing.
pub const DISCOVERY_SCENARIOS: &[LabScenario] = &[
    ("unmanaged_cluster_is_built_from_the_runbook", |w| {
        let is_plain = w.variant == PLAIN_MOOSEFS_4;
        w.boot_lab_with(if is_plain { &["--suite", "trixie"] } else { &[] });
        on_nodes_in_parallel(&NODES, |node| install_packages_and_files(w, node));
        on_nodes_in_parallel(&NODES[..2], |node| drop(w.sh(node, PREFAULT_MEMORY)));
        on_nodes_in_parallel(&NODES[..2], |node| run_runbook_part(w, node, "volume", 120));
        run_runbook_part(w, "node1", "primary", 120);
        run_runbook_part(w, "node1", "master", 120);
        if is_plain {
            w.sh("node1", "mfscgiserv stop; ! ss -Hltn 'sport = :9425' | grep .");
        }
        run_runbook_part(w, "node2", "standby", 120);
        w.wait_until("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/'", 60);
        on_nodes_in_parallel(&NODES[2..5], |node| run_runbook_part(w, node, "chunkserver", 120));
        on_nodes_in_parallel(&NODES[..2], |node| run_runbook_part(w, node, "metalogger", 120));
        w.wait_until("node1", "[ $(grep -c ':24CC .* 01 ' /proc/net/tcp) -ge 3 ]", 90);
        run_runbook_part(w, "node6", "client", 180);
        w.wait_until("node1", "drbd | grep -q ' ds:UpToDate/UpToDate '", 600);
    }),
    ("client_starts_writing", |w| start_writer(w, "node6", "/data/upload")),
    ("inventory_is_generated_from_addresses", |w| {
        let before = w.sh(
            "node1",
            "cat /etc/mfs/* /etc/drbd.d/* /etc/keepalived/keepalived.conf | sha256sum",
        );
        let _ = std::fs::remove_file(adopted_inventory_path(w));
        let output = adopted_inventory_path(w);
        let run =
            run_as_operator(w, &[&["adopt"], &ADDRESSES[..], &["--output", &output]].concat(), 180)
                .assert_exit(0);
        println!("{}{}", run.stdout, run.stderr);

        let run = run.assert_output(&[
            "only node2 has a failover script",
            "/mfs/drbd, but the volume is mounted at /data/drbd",
        ]);
        assert_eq!(
            run.stdout.contains("moves it to /data/drbd/mfs"),
            has_metadata_in_mount_point(w)
        );
        assert!(
            !run.stdout.contains("9WpV9odJ") && !run.stdout.contains("bqrPnf9"),
            "a secret is printed"
        );

        run_as_operator(w, &["inventory", "check"], 60)
            .assert_exit(0)
            .assert_output(&["6 nodes (2 masters, 2 metaloggers, 3 chunkservers, 1 client)"]);
        assert_eq!(
            w.sh(
                "node1",
                "cat /etc/mfs/* /etc/drbd.d/* /etc/keepalived/keepalived.conf | sha256sum"
            ),
            before
        );
    }),
    ("dry_run_shows_the_outage_and_changes_nothing", |w| {
        // The file is not executable, so cron does not run it.
        w.sh("node2", "mkdir -p /etc/cron.hourly && echo 'mfsmaster start' >/etc/cron.hourly/mfs");
        run_as_operator(w, &["adopt", "--dry-run"], 180)
            .assert_exit(3)
            .assert_output(&["node2: /etc/cron.hourly/mfs starts mfsmaster"]);
        w.sh("node2", "rm /etc/cron.hourly/mfs");
        let run = run_as_operator(w, &["adopt", "--dry-run"], 180)
            .assert_exit(0)
            .assert_output(&["THE ONLY DOWNTIME"]);
        println!("{}", run.stdout);
        assert_speed_is_forecast(&run, "node1");
        w.sh("node2", "[ ! -e /var/lib/mfsctl/adopted ] && systemctl -q is-active keepalived");
    }),
];

pub const VARIANT_SCENARIOS: &[LabScenario] =
    &[("traits_of_other_hand_built_clusters_are_reported", |w| {
        let output = format!("{}.variant", adopted_inventory_path(w));
        let examine = |node: &str, change: &str| {
            w.sh(node, &format!("{SHELL_FUNCTIONS}{change}"));
            let _ = std::fs::remove_file(&output);
            let discovery = run_as_operator(
                w,
                &[&["adopt"], &ADDRESSES[..], &["--output", &output, "--format", "json"]].concat(),
                180,
            );
            let dry_run = run_as_operator(w, &["adopt", "--dry-run"], 180);
            w.sh(node, "sh -e /root/undo && rm /root/undo");
            (discovery, dry_run)
        };

        for variant in KEPT_VARIANTS {
            let (_, dry_run) = examine(variant.node, variant.change);
            assert!(std::fs::read_to_string(&output).unwrap().contains(variant.drafted));
            dry_run.assert_exit(3).assert_output(&[variant.difference]);
        }
        for variant in VARIANTS {
            let (discovery, dry_run) = examine(variant.node, variant.change);
            discovery.assert_output(&[variant.remark]);
            dry_run
                .assert_exit(if variant.blocks { 3 } else { 0 })
                .assert_output(&[if variant.blocks { variant.remark } else { "DOWNTIME" }]);
        }
    })];

pub const SCENARIOS: &[LabScenario] = &[
    ("interrupted_adoption_can_be_undone", |w| {
        let old =
            |w: &LabWorld, node: &str| w.sh(node, &format!("{PRINT_ORIGINAL_CONFIG} | sha256sum"));
        let chunkservers = || {
            ["node3", "node4", "node5"]
                .map(|node| w.sh(node, "sha256sum /etc/mfs/mfschunkserver.cfg"))
        };
        let before = (["node1", "node2"].map(|node| old(w, node)), chunkservers());
        let mut child = spawn_as_operator(w, &["adopt", "--yes"]);
        w.wait_until("node1", "systemctl -q is-active mfs-ha-agent", 300);
        child.kill().unwrap();
        wait_for_exit(child, Duration::from_secs(10), &["adopt"]);
        w.sh("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/' && pgrep -x mfsmaster");
        w.sh("node2", "! ip -o -4 addr | grep ' 172.16.0.47/'");
        w.wait_until_unlocked(["node1", "node2"]);
        run_as_operator(w, &["adopt", "--undo", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["the old failover setup is restored"]);
        assert_eq!((["node1", "node2"].map(|node| old(w, node)), chunkservers()), before);

        for node in ["node1", "node2"] {
            w.sh(
                node,
                "systemctl -q is-active keepalived && ! systemctl -q is-active mfs-ha && [ ! -e \
                 /var/lib/mfsctl/adopted ]",
            );
            w.sh(node, "[ ! -e /usr/local/lib/mfs-ha/program ]");
        }

        w.wait_until("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/32'", 30);
        assert_eq!(w.try_sh("node6", "cat /root/errors", 20).0, 1, "the client saw an error");
    }),
    ("unused_blocks_differ_as_after_a_skipped_first_sync", |w| {
        w.sh("node2", &format!("dd if=/dev/urandom of=$(drbdadm sh-ll-dev mfs) seek={UNUSED_MIB} {ONE_MIB} conv=notrunc,fsync"));
        assert_ne!(unused_blocks(w, "node1"), unused_blocks(w, "node2"));
    }),
    ("cluster_is_adopted_while_the_client_writes", |w| {
        w.sh("node6", "rm -f /root/longest /root/stalls");
        // The second kill comes while clients wait. The node polls by itself, because a login for
        // each check would take CPU time from the start of mfsmaster.
        let kills = [
            ("node1", "systemctl -q is-active mfs-ha-agent"),
            (
                "node2",
                "n=0; until [ -e /data/drbd/mfs/metadata.mfs.back ]; do [ $((n += 1)) -lt 50 ] || \
                 exit 1; sleep 0.3; done",
            ),
        ];

        for (node, sign) in kills.into_iter().filter(|_| !has_metadata_in_mount_point(w)) {
            let mut child = spawn_as_operator(w, &["adopt", "--yes"]);
            w.wait_until(node, sign, 600);
            child.kill().unwrap();
            wait_for_exit(child, Duration::from_secs(10), &["adopt"]);
            w.wait_until_unlocked(["node1", "node2"]);
        }

        let run = run_as_operator(w, &["adopt", "--yes"], TIMEOUT_SECS);
        println!("{}{}", run.stdout, run.stderr);
        let run = run.assert_exit(0);
        let status = run_as_operator(w, &["status", "--format", "json"], 180).stdout;
        assert!(!status.contains("chunks-endangered"), "the appended chunk has only one replica");
        // In the other variants, a run that was killed has done everything before the switchover.
        if has_metadata_in_mount_point(w) {
            assert_speed_is_measured(&run);
        }
        let (gap, restart_gap) = longest_writes_around_the_restarts(w);
        println!("  the longest write took {gap:.1} s, and {restart_gap:.1} s during the restarts");
        assert!(restart_gap <= MAX_RESTART_STALL_SECS);
        for node in ["node3", "node4", "node5"] {
            assert_has_durable_writes(w, node);
        }
        w.sh("node6", &format!("echo {gap} >/root/adopted"));

        // The hand-built masters have no arping, but the other nodes must still learn that the
        // virtual IP moved. Each message appears twice in the journal.
        let lost = "journalctl -q --no-pager --since -15min | grep -c 'mfschunkserver.*connection \
                    timed out' || :";
        let lost: u32 = w.sh("node3", lost).trim().parse().unwrap();
        assert!(lost <= 8, "a chunkserver went on asking the old master: {lost}");

        // A sequence number that is based on the time exceeds those of the adoption that was
        // undone.
        for node in ["node1", "node2"] {
            w.sh(
                node,
                "read -r sequence _ </var/lib/mfs-ha/checkpoint && [ \"$sequence\" -gt \
                 1000000000000 ]",
            );
        }

        assert_all_writes_present(w);
        w.sh(
            "node2",
            "ip -o -4 addr | grep -q ' 172.16.0.47/' && systemctl -q is-active moosefs-master",
        );
        w.sh(
            "node2",
            "[ -e /data/drbd/mfs/metadata.mfs.back ] && ! ls /data/drbd/metadata* \
             /data/drbd/changelog* 2>/dev/null",
        );
        w.sh("node1", "! pgrep -x mfsmaster && ! ip -o -4 addr | grep -q ' 172.16.0.47/'");
    }),
    ("replicas_are_identical", |w| {
        assert_eq!(unused_blocks(w, "node1"), unused_blocks(w, "node2"));
    }),
    ("provision_and_adopt_have_nothing_left_to_do", |w| {
        run_as_operator(w, &["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
        run_as_operator(w, &["adopt", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        let status = run_as_operator(w, &["status", "--format", "json"], 180).json();
        let of = |severity: &str| -> Vec<String> {
            let findings =
                status["findings"].as_array().unwrap().iter().filter(|f| f["severity"] == severity);
            findings.map(|f| format!("{} {}", f["id"], f["message"])).collect()
        };
        println!("  warnings that stay: {:#?}", of("warning"));
        assert_eq!(of("critical"), Vec::<String>::new());
    }),
    ("adopted_cluster_switches_over", |w| {
        w.sh("node6", "rm -f /root/longest /root/stalls");
        w.sh("node2", "grep -x mfsmaster /proc/$(systemctl show -P MainPID moosefs-master)/comm");
        run_as_operator(w, &["failover", "--yes"], 600).assert_exit(0);

        // Only the final save writes metadata.mfs. The start calls it complete unless it has to
        // release the lock of a write that was in progress.
        w.sh(
            "node1",
            "journalctl -t mfsmaster | grep -E 'metadata: metadata\\.mfs (is complete )?at version'",
        );

        let gap = longest_write_seconds(w);
        let adopted: f64 = w.sh("node6", "cat /root/adopted").trim().parse().unwrap();
        println!(
            "  failover: the longest write took {gap:.1} s, while it was adopted {adopted:.1} s"
        );
        // On a busy host, one outage may be 50 % longer than another.
        assert!(
            adopted <= gap * 1.5,
            "the adoption kept the client waiting longer than a failover"
        );
        w.sh("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/'");
        w.sh("node6", "touch /root/stop");
        assert_all_writes_present(w);
    }),
];

/// Waits for the write in progress to finish, then returns the duration of the client's longest
/// write.
fn longest_write_seconds(w: &LabWorld) -> f64 {
    w.sh("node6", "cp /root/written /root/before");
    w.wait_until("node6", "! cmp -s /root/written /root/before", 120);
    println!(
        "  slow writes, in hundredths of a second: {}",
        w.sh("node6", "cat /root/stalls 2>/dev/null; :").trim().replace('\n', ", ")
    );
    w.sh("node6", "cat /root/longest").trim().parse::<f64>().unwrap() / 100.0
}

/// Returns the longest write of an adoption before the chunkservers restart with durable writes, and
/// the longest stall from then on. The first chunkserver gets its unit shortly before its restart.
fn longest_writes_around_the_restarts(w: &LabWorld) -> (f64, f64) {
    let longest = longest_write_seconds(w);
    let restarts_at: u64 =
        w.sh("node3", &format!("stat -c %Y {CHUNKSERVER_DROP_IN}")).trim().parse().unwrap();

    // The writer records no write that is faster than this.
    let mut before = longest.min(2.0);
    let mut after = 0.0_f64;
    for stall in w.sh("node6", "cat /root/stalls 2>/dev/null; :").lines() {
        let (ended_at, hundredths) = stall.split_once(" after ").unwrap();
        let seconds = hundredths.parse::<f64>().unwrap() / 100.0;
        if ended_at.parse::<u64>().unwrap() <= restarts_at {
            before = before.max(seconds);
        } else {
            after = after.max(seconds);
        }
    }
    (before, after)
}

/// Prints the files and permissions that undoing an adoption must restore.
const PRINT_ORIGINAL_CONFIG: &str = "cat /etc/mfs/*.cfg /etc/drbd.d/* \
                                     /etc/keepalived/keepalived.conf /etc/keepalived/script/*; \
                                     stat -c '%a %n' / /etc /etc/mfs";

/// Returns whether this is the group that stores the metadata directly in the mount point.
fn has_metadata_in_mount_point(w: &LabWorld) -> bool {
    w.variant == METADATA_IN_MOUNT_POINT
}

/// Installs the node's packages and copies the runbook's files to it.
fn install_packages_and_files(w: &LabWorld, node: &str) {
    let packages = match node {
        "node1" | "node2" => MASTER_PACKAGES,
        "node6" => "moosefs-client fuse3",
        _ => "moosefs-chunkserver",
    };
    install_packages(w, node, packages);
    install_runbook_files(w, node);
}

/// Copies the runbook's files for this node to it.
pub fn install_runbook_files(w: &LabWorld, node: &str) {
    for (name, text) in RUNBOOK_FILES {
        if let Some(path) = runbook_file_path(node, name) {
            let put = format!(
                "mkdir -p {}; cat {}{path}",
                path.rsplit_once('/').unwrap().0,
                if *name == "fstab" { ">>" } else { ">" }
            );

            // The runbook names the network interface of the machine that it was written for.
            let text = text
                .replace("ens160", "INTERFACE")
                .replace("UUID=1f4c / ext4 errors=remount-ro 0 1\n", "");
            let text = match w.variant {
                METADATA_IN_MOUNT_POINT => {
                    text.replace("DATA_PATH = /data/drbd/mfs", "DATA_PATH = /data/drbd")
                }
                PLAIN_MOOSEFS_4 => text.replace("AUTH_CODE = mfspassword\n", ""),
                _ => text,
            };
            let (code, output) = w.try_sh_with_input(node, &put, text.as_bytes(), 30);
            assert_eq!(code, 0, "{node}: {path}: {output}");
        }
    }

    let interface = "ip -o -4 addr show | sed -n 's/^[0-9]*: \\([a-z0-9]*\\) *inet \
                     172.16.0.*/\\1/p' | head -n 1";
    w.sh(
        node,
        &format!(
            "[ ! -e /etc/keepalived/keepalived.conf ] || sed -i \"s/INTERFACE/$({interface})/\" \
             /etc/keepalived/keepalived.conf"
        ),
    );
}

/// Returns the path of a runbook file on `node`, or `None` if that node does not get the file.
fn runbook_file_path(node: &str, name: &str) -> Option<String> {
    let master = ["node1", "node2"].contains(&node);
    let is_for_node = name.contains(node);
    Some(match name {
        "hosts" => "/etc/hosts".to_owned(),
        "global_common.conf" | "mfs.res" if master => format!("/etc/drbd.d/{name}"),
        "mfsmaster.cfg" | "mfsmetalogger.cfg" | "mfsexports.cfg" if master => {
            format!("/etc/mfs/{name}")
        }
        "mfschunkserver.cfg" | "mfshdd.cfg" if !master && node != "node6" => {
            format!("/etc/mfs/{name}")
        }
        _ if name.starts_with("keepalived.") && is_for_node => {
            "/etc/keepalived/keepalived.conf".to_owned()
        }
        "check_drbd.sh" if node == "node1" => format!("/etc/keepalived/script/{name}"),
        _ if name.ends_with(".sh") && is_for_node => {
            format!("/etc/keepalived/script/{}.sh", name.split('.').next()?)
        }
        "fstab" | "rc.local" if node == "node6" => format!("/etc/{name}"),
        _ => return None,
    })
}

/// Asserts that the writer saw no error and that every number it counted as written is in the file.
pub fn assert_all_writes_present(w: &LabWorld) {
    assert_eq!(w.try_sh("node6", "cat /root/errors", 20).0, 1, "the client saw an error");
    let written: u64 = w.sh("node6", "cat /root/written").trim().parse().unwrap();
    let count = w.sh(
        "node6",
        &format!(
            "awk '$1 + 0 >= 1 && $1 + 0 <= {written}' /data/upload/numbers | sort -un | wc -l"
        ),
    );
    assert_eq!(count.trim().parse::<u64>().unwrap(), written, "acknowledged numbers are missing");
}

/// Returns the checksum of [`UNUSED_MIB`] on a master's own disk.
fn unused_blocks(w: &LabWorld, master: &str) -> String {
    // Not `iflag=direct`, which the dd of the Rust coreutils cannot do.
    w.sh(master, "blockdev --flushbufs $(drbdadm sh-ll-dev mfs)");
    let read = format!("dd if=$(drbdadm sh-ll-dev mfs) skip={UNUSED_MIB} {ONE_MIB}");
    w.sh(master, &format!("{read} of=/run/unused && sha256sum </run/unused"))
}

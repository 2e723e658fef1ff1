//! Tests the reference cluster: it is provisioned, used, reconfigured, and power-cycled node by
//! node.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};

const PROVISION: &[&str] = &["provision", "--yes"];
const NODES: &[&str] = &["node1", "node2", "node3", "node4", "node5", "node6", "node7", "node8"];
/// Prints the pid and start time of the process behind node8's mount of the second tenant.
const PRINT_TENANT_MOUNT_PROCESS: &str =
    "cut -d' ' -f1,22 /proc/$(pgrep -f 'mounted on: /mnt/busines[s]2')/stat";
/// Long enough for a slow host.
const TIMEOUT_SECS: u64 = 1200;

pub const SCENARIOS: &[LabScenario] = &[
    ("eight_nodes_come_up_and_a_second_up_takes_seconds", |w| {
        let first = w.boot_lab();
        let again = w.boot_lab().assert_output(&["are already running"]);
        assert!(
            again.elapsed < first.elapsed,
            "{:?}, and again {:?}",
            first.elapsed,
            again.elapsed
        );
    }),
    ("dry_run_is_repeatable_and_changes_nothing", |w| {
        let first =
            w.mfsctl(&["provision", "--dry-run", "--format", "json"], 120).assert_exit(0).json();
        assert!(first["actions"].as_u64().unwrap() > 150, "{}", first["actions"]);
        assert!(
            first["hosts"].as_array().unwrap().iter().all(|h| h["actions"].as_u64().unwrap() > 5)
        );
        let second =
            w.mfsctl(&["provision", "--dry-run", "--format", "json"], 120).assert_exit(0).json();
        assert_eq!(first, second);
        let diff = w
            .mfsctl(&["provision", "--dry-run", "--diff"], 120)
            .assert_exit(0)
            .assert_output(&["AUTH_CODE = ********", "+172.16.0.47 mfsmaster"]);
        assert_no_secret_in(&diff.stdout);
        assert_no_secret_in(&diff.stderr);
    }),
    ("provision_makes_the_cluster_while_a_second_operator_is_refused", |w| {
        let child = w.spawn_mfsctl(&w.inventory_arg(), PROVISION);
        w.wait_until("node1", "[ -s /run/lock/mfsctl-operator.lock.holder ]", 60);
        w.mfsctl(PROVISION, 120).assert_exit(5).assert_output(&[
            "another operator holds the lock",
            "provision, since",
            "nothing was changed",
        ]);
        let ran = wait_for_exit(child, Duration::from_secs(TIMEOUT_SECS), PROVISION)
            .assert_exit(0)
            .assert_output(&["Summary", "node8"]);
        println!("  provisioned in {:.0} s", ran.elapsed.as_secs_f64());
        assert_no_secret_in(&ran.stdout);
        assert_no_secret_in(&ran.stderr);
    }),
    ("second_provision_has_nothing_to_do_and_needs_at_most_two_commands_per_host", |w| {
        for node in NODES {
            w.sh(
                node,
                "mkdir -p /etc/ssh/sshd_config.d && echo 'LogLevel VERBOSE' \
                 >/etc/ssh/sshd_config.d/test.conf && systemctl reload ssh",
            );
        }

        let since: Vec<String> =
            NODES.iter().map(|n| w.sh(n, "date +%s -d '+2 seconds'").trim().to_owned()).collect();
        thread::sleep(Duration::from_secs(3));
        let ran =
            w.mfsctl(PROVISION, 120).assert_exit(0).assert_output(&["nothing to do: all 8 hosts"]);
        println!("  nothing to do in {:.1} s", ran.elapsed.as_secs_f64());
        for (node, since) in NODES.iter().zip(since) {
            let log = w.sh(node, &format!("journalctl -q --no-pager -t sshd --since=@{since}"));
            let ours = |what: &str| {
                log.lines().filter(|l| l.contains(what) && l.contains("172.16.0.254")).count()
            };
            // The test's own query accounts for one connection and one command.
            let connections = ours("Accepted publickey") - 1;
            let commands = ours("Starting session: command") - 1;
            assert_eq!(connections, 1, "{node}:\n{log}");
            assert!((1..=2).contains(&commands), "{node}: {commands} commands\n{log}");
        }
    }),
    ("clients_write_and_read", |w| {
        w.sh("node6", "echo written >/mnt/mfs/hello && sync /mnt/mfs/hello");
        assert_eq!(w.sh("node7", "cat /mnt/mfs/hello").trim(), "written");
        w.sh(
            "node6",
            "dd if=/dev/urandom of=/mnt/mfs/data bs=1M count=4 status=none && sync /mnt/mfs/data \
             && cd /mnt/mfs && sha256sum data >/root/data.sum && sync",
        );
        w.sh("node7", "echo a >/mnt/business1/a && echo b >/mnt/business2/b");
        assert_eq!(w.sh("node8", "ls /mnt/business2").trim(), "b");
        assert_eq!(w.sh("node8", "cat /mnt/mfs/business1/a").trim(), "a");

        // A tenant's export requires a password, which no world-readable file may contain.
        let leaks = w.sh(
            "node7",
            "grep -rls lab-busines[s] /etc /proc/*/cmdline 2>/dev/null | while read -r f; do find \
             \"$f\" -perm /o+r 2>/dev/null; done",
        );
        assert_eq!(leaks.trim(), "", "world-readable passwords");
    }),
    ("mfsmaster_cannot_start_on_the_standby_and_secrets_are_protected", |w| {
        assert_ne!(w.try_sh("node2", "systemctl is-enabled moosefs-master", 20).0, 0);
        let (code, text) = w.try_sh("node2", "systemctl start moosefs-master", 60);
        assert_ne!(code, 0, "the master started where the volume is not mounted: {text}");
        assert_eq!(w.try_sh("node2", "pgrep -x mfsmaster", 20).0, 1);

        w.mfsctl(PROVISION, 120).assert_exit(0);
        for node in ["node1", "node2"] {
            assert_eq!(
                w.sh(node, "stat -c %a /etc/drbd.d/mfs.res /etc/mfs-ha.conf | sort -u").trim(),
                "600"
            );
            assert_eq!(
                w.sh(node, "stat -c %a /etc/mfs/mfsmaster.cfg /etc/mfs/mfsexports.cfg | sort -u")
                    .trim(),
                "640"
            );
            assert!(
                w.sh(node, "journalctl -q --no-pager | grep -c lab-drbd-secret || :").trim() == "0"
            );
        }

        let page =
            w.sh("node1", "curl -fsL --max-time 30 http://172.16.0.47:9425/mfs.cgi").to_lowercase();
        assert!(page.contains("mfs") && page.contains("<html"), "{page}");
    }),
    ("status_is_healthy_as_text_and_json", |w| {
        let summary = w
            .mfsctl(&["status"], 120)
            .assert_exit(0)
            .assert_output(&["Active master:  node1", "Standby master: node2"])
            .stdout;
        assert!(
            summary.lines().count() <= 22 && summary.lines().all(|line| line.chars().count() <= 80),
            "{summary}"
        );
        assert!(summary.lines().last().unwrap().contains(": healthy"), "{summary}");

        w.mfsctl(&["status", "node4"], 120)
            .assert_exit(0)
            .assert_output(&["Disks", "node node4: healthy"]);
        w.mfsctl(&["node", "list"], 120).assert_exit(0).assert_output(&[
            "active master",
            "standby master",
            "witness",
        ]);

        let ran = w.mfsctl(&["status", "-v"], 120).assert_exit(0).assert_output(&[
            "node1",
            "Primary",
            "Secondary",
            "172.16.0.47",
            "node5",
            "/mnt/business2",
        ]);
        assert!(ran.stdout.lines().all(|l| l.chars().count() <= 80));

        let status = w.mfsctl(&["status", "--format", "json"], 120).assert_exit(0).json();
        assert!(status.to_string().contains("UpToDate"));
        assert_no_secret_in(&status.to_string());
    }),
    ("history_is_recorded_locally_and_on_the_masters", |w| {
        w.mfsctl(&["history"], 20).assert_exit(0).assert_output(&["provision --yes", "done"]);
        for master in ["node1", "node2"] {
            w.mfsctl(&["history", "--from", master], 60)
                .assert_exit(0)
                .assert_output(&["provision --yes", "done"]);
        }
    }),
    ("a_changed_export_password_reloads_only_that", |w| {
        let masters = pids_and_start_times(w, "node1", "mfsmaster");
        let mounts = w.sh("node8", PRINT_TENANT_MOUNT_PROCESS);
        w.edit_inventory("password: lab-business-2", "password: changed-word-2");
        let diff = w
            .mfsctl(&["provision", "--dry-run", "--diff"], 120)
            .assert_exit(0)
            .assert_output(&["mfsexports.cfg", "only a secret changes"]);
        for secret in ["changed-word-2", "lab-business-2"] {
            assert!(
                !format!("{}{}", diff.stdout, diff.stderr).contains(secret),
                "{secret} is shown"
            );
        }

        assert_eq!(nodes_with_planned_changes(w), ["node1", "node2", "node7", "node8"]);
        w.mfsctl(PROVISION, 240).assert_exit(0);
        assert_eq!(
            pids_and_start_times(w, "node1", "mfsmaster"),
            masters,
            "the master was reloaded, not restarted"
        );
        assert_ne!(w.sh("node8", PRINT_TENANT_MOUNT_PROCESS), mounts);

        w.sh("node8", "grep -q b /mnt/business2/b");
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_changed_config_key_reloads_only_that", |w| {
        let master = pids_and_start_times(w, "node1", "mfsmaster");
        let servers = pids_and_start_times(w, "node3", "mfschunkserver");
        w.edit_inventory(
            "  auth: lab-auth-code\n",
            "  auth: lab-auth-code\n  master: {CHUNKS_LOOP_MIN_TIME: 250}\n",
        );
        w.mfsctl(&["provision", "--dry-run", "--diff"], 120)
            .assert_exit(0)
            .assert_output(&["+CHUNKS_LOOP_MIN_TIME = 250"]);
        assert_eq!(nodes_with_planned_changes(w), ["node1", "node2"]);

        w.mfsctl(PROVISION, 240).assert_exit(0);
        assert_eq!(pids_and_start_times(w, "node1", "mfsmaster"), master);
        assert_eq!(pids_and_start_times(w, "node3", "mfschunkserver"), servers);
        w.edit_inventory(
            "    HDD_LEAVE_SPACE_DEFAULT: 128MiB",
            "    HDD_LEAVE_SPACE_DEFAULT: 96MiB",
        );
        assert_eq!(nodes_with_planned_changes(w), ["node3", "node4", "node5"]);

        w.mfsctl(PROVISION, 240).assert_exit(0);
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["status"], 120).assert_exit(0);
    }),
    ("one_more_chunkserver_and_one_more_mount", |w| {
        w.edit_inventory(
            "node8: {address: 172.16.0.13, roles: [client]}",
            "node8: {address: 172.16.0.13, roles: [client, chunkserver], disks: [/srv/mfs], \
             mounts: [/mnt/mfs, /mnt/second]}",
        );

        // It also becomes a witness, so the masters change too. The other clients do not.
        assert!(
            nodes_with_planned_changes(w)
                .iter()
                .all(|n| ["node1", "node2", "node3", "node4", "node5", "node8"]
                    .contains(&n.as_str()))
        );
        assert!(!nodes_with_planned_changes(w).contains(&"node6".to_owned()));

        w.mfsctl(PROVISION, 300).assert_exit(0);
        w.sh("node8", "mountpoint -q /mnt/second && cat /mnt/second/hello");
        w.mfsctl(&["status", "-v"], 120).assert_exit(0).assert_output(&["node8"]);
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("limit_restricts_provision_to_the_named_nodes", |w| {
        w.edit_inventory(
            "mounts: [/mnt/mfs, /mnt/second]",
            "mounts: [/mnt/mfs, {path: /mnt/second, present: false}]",
        );
        w.mfsctl(&["provision", "--yes", "--limit", "node7"], 120)
            .assert_exit(0)
            .assert_nothing_to_do();
        w.mfsctl(&["provision", "--yes", "--limit", "nodeX"], 60)
            .assert_exit(2)
            .assert_output(&["nodeX"]);
        w.mfsctl(&["provision", "--yes", "--only", "nonsense"], 60)
            .assert_exit(2)
            .assert_output(&["there is no stage nonsense", "clients"]);
        w.mfsctl(&["provision", "--yes", "--limit", "clients", "--only", "clients"], 120)
            .assert_exit(0);
        assert_ne!(
            w.try_sh("node8", "mountpoint -q /mnt/second || grep -q /mnt/second /etc/fstab", 20).0,
            0
        );
    }),
    ("dead_chunkserver_does_not_block_provisioning_of_other_nodes", |w| {
        w.lab().cut_power("node5").unwrap();
        w.edit_inventory("CHUNKS_LOOP_MIN_TIME: 250", "CHUNKS_LOOP_MIN_TIME: 260");
        let ran = w.mfsctl(PROVISION, 240).assert_exit(4).assert_output(&["node5", "unreachable"]);
        assert!(ran.stdout.contains("node1"));
        assert!(w.sh("node2", "grep CHUNKS_LOOP_MIN_TIME /etc/mfs/mfsmaster.cfg").contains("260"));
        w.mfsctl(&["status"], 120).assert_exit(1).assert_output(&["node5"]);
        w.lab().boot("node5").unwrap();
        w.wait_until_healthy(120);
        w.mfsctl(PROVISION, 240).assert_exit(0);
    }),
    ("every_node_comes_back_by_itself_from_a_power_cut", |w| {
        for node in ["node3", "node6", "node2", "node1"] {
            let begin = Instant::now();
            w.lab().cut_power(node).unwrap();
            if node == "node1" {
                // The standby takes over while the old active is gone.
                let took = w.wait_until(
                    "node2",
                    "ip -o -4 addr | grep -q '172.16.0.47/' && grep -q ':24CD 00000000:0000 0A' \
                     /proc/net/tcp",
                    120,
                );
                println!("  node2 serves {:.0} s after node1's power cut", took.as_secs_f64());
            }

            w.lab().boot(node).unwrap();
            w.wait_until_healthy(180);
            println!(
                "  {node} was cut off power and all is healthy {:.0} s later",
                begin.elapsed().as_secs_f64()
            );
            w.drop_page_cache("node6");
            w.wait_until("node6", "cd /mnt/mfs && sha256sum -c --quiet /root/data.sum", 180);

            let standby = if node == "node1" { "node1" } else { "node2" };
            assert_ne!(
                w.try_sh(standby, "pgrep -x mfsmaster || mountpoint -q /data/drbd", 20).0,
                0,
                "{standby} is the standby"
            );
        }

        w.sh("node6", "echo again >>/mnt/mfs/hello && sync /mnt/mfs/hello");
        w.mfsctl(PROVISION, 240).assert_exit(0);
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("down_leaves_nothing", |w| {
        let name = w.name.clone();
        w.mfsctl_with_inventory("lab", &["lab", "--name", &name, "down"], 60).assert_exit(0);
        w.lab = None;
        let listed = std::process::Command::new("sh")
            .arg("-c")
            .arg(format!(
                "ip netns list | grep -w mfslab-{name}; pgrep -af 'linux.um[l].*/{name}/uml'; \
                 mount | grep {name}"
            ))
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&listed.stdout), "");
    }),
];

/// Returns the nodes that `provision` would change, in order.
fn nodes_with_planned_changes(w: &LabWorld) -> Vec<String> {
    let plan = w.mfsctl(&["provision", "--dry-run", "--format", "json"], 120).assert_exit(0).json();
    let hosts =
        plan["hosts"].as_array().unwrap().iter().filter(|h| h["actions"].as_u64().unwrap() > 0);
    hosts.map(|h| h["node"].as_str().unwrap().to_owned()).collect()
}

/// Returns the pids and start times of a program on a node, to detect a restart.
fn pids_and_start_times(w: &LabWorld, node: &str, program: &str) -> String {
    w.sh(node, &format!("for p in $(pgrep -x {program}); do cut -d' ' -f1,22 /proc/$p/stat; done"))
}

/// Asserts that `text` contains none of the inventory's secrets.
fn assert_no_secret_in(text: &str) {
    for secret in [
        "lab-drbd-secret",
        "lab-auth-code",
        "lab-witness-secret",
        "lab-business-1",
        "lab-business-2",
    ] {
        assert!(!text.contains(secret), "{secret} is shown:\n{text}");
    }
}

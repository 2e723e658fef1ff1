//! Tests changing every server secret while a client writes: by editing the inventory, with
//! `rotate-secrets`, and with mfsctl killed and a switchover in between. An export password that is
//! in use changes once its mount is idle.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::chaos::client::{self, RecorderRun};
use crate::harness::{LabWorld, wait_for_exit};

const CHUNKSERVERS: [&str; 3] = ["cs1", "cs2", "cs3"];
/// The secrets of the lab's inventory, each with its replacement.
const MANUAL_REPLACEMENTS: [(&str, &str); 4] = [
    ("secrets-auth-code", "second-auth-code"),
    ("secrets-drbd-secret", "second-drbd-secret"),
    ("secvrrp1", "secvrrp2"),
    ("secrets-witness-secret", "second-witness-secret"),
];
/// The file with a chunkserver's `AUTH_CODE`.
const CHUNKSERVER_CONFIG: &str = "/etc/mfs/mfschunkserver.cfg";
/// The file with a master's `AUTH_CODE`.
const MASTER_CONFIG: &str = "/etc/mfs/mfsmaster.cfg";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 600;
/// The longest that a write may take.
const MAX_STALL_SECS: f64 = 5.0;

/// Counts the exports with a password, without mfsctl's own.
const COUNT_USER_PASSWORDS: &str =
    "sed '/own access/q' /etc/mfs/mfsexports.cfg | grep -c password=";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_provisioned_cluster_starts", |w| {
        w.start_cluster();
        client::install_recorder(w, &["cl"], "172.16.18.47", &["m1", "m2"]);
    }),
    ("secrets_edited_in_the_inventory_change_without_an_outage", |w| {
        let client = RecorderRun::start(w, "cl", "cl", "by-hand".to_owned());
        let before = restart_and_disconnect_fingerprint(w);
        MANUAL_REPLACEMENTS.iter().for_each(|(from, to)| w.edit_inventory(from, to));
        w.mfsctl(&["provision", "--limit", "m2", "--yes"], TIMEOUT_SECS)
            .assert_exit(3)
            .assert_output(&["could no longer communicate"]);

        let ran = w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        println!("  changed in {:.0} s", ran.elapsed.as_secs_f64());
        assert_eq!(
            restart_and_disconnect_fingerprint(w),
            before,
            "mfsmaster was restarted, or DRBD's connection was lost"
        );
        assert_client_undisturbed(&client, "by hand");
        assert_secrets_deployed(w, &MANUAL_REPLACEMENTS.map(|(_, new)| new));
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
    ("new_secrets_are_made_and_none_is_shown", |w| {
        let text = std::fs::read_to_string(w.inventory_path()).unwrap();
        w.mfsctl(&["rotate-secrets", "--dry-run"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["moosefs auth in ", "drbd secret in "]);
        w.mfsctl(&["rotate-secrets"], TIMEOUT_SECS)
            .assert_exit(3)
            .assert_output(&["no terminal to ask on"]);
        assert_eq!(
            std::fs::read_to_string(w.inventory_path()).unwrap(),
            text,
            "nothing was agreed to"
        );

        let client = RecorderRun::start(w, "cl", "cl", "rotated".to_owned());
        let before = restart_and_disconnect_fingerprint(w);
        let ran = w.mfsctl(&["rotate-secrets", "--yes"], TIMEOUT_SECS).assert_exit(0);
        println!("  changed in {:.0} s", ran.elapsed.as_secs_f64());
        assert_eq!(
            restart_and_disconnect_fingerprint(w),
            before,
            "mfsmaster was restarted, or DRBD's connection was lost"
        );
        assert_client_undisturbed(&client, "rotated");

        let new = inventory_secrets(w);
        assert!(
            MANUAL_REPLACEMENTS.iter().all(|(_, old)| !new.contains(&(*old).to_owned())),
            "{new:?}"
        );
        assert!(
            new.iter().all(|secret| !ran.stdout.contains(secret) && !ran.stderr.contains(secret)),
            "{}{}",
            ran.stdout,
            ran.stderr
        );
        assert_secrets_deployed(w, &new.iter().map(String::as_str).collect::<Vec<_>>());

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();

        let rotated = std::fs::read_to_string(w.inventory_path()).unwrap();
        std::fs::write(w.inventory_path(), text).unwrap();
        let with_outdated = w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS);
        std::fs::write(w.inventory_path(), rotated).unwrap();
        with_outdated.assert_exit(3).assert_output(&["this inventory is outdated"]);

        let told = w.mfsctl(&["status", "-v"], 120);
        assert!(!told.stdout.contains("AUTH_CODE"), "{}", told.stdout);
    }),
    ("killed_rotation_locks_nobody_out_and_the_next_run_finishes_it", |w| {
        let open = format!("! grep -q ^AUTH_CODE {MASTER_CONFIG}");
        let points = [
            ("m2", open),
            ("cs1", "NEW".to_owned()),
            ("cs2", "NEW".to_owned()),
            ("cs3", "NEW".to_owned()),
        ];
        for (number, (node, point)) in points.iter().enumerate() {
            let client = RecorderRun::start(w, "cl", "cl", format!("killed{number}"));
            let old = inventory_secrets(w)[0].clone();
            let mut child =
                w.spawn_mfsctl(&w.inventory_arg(), &["rotate-secrets", "auth", "--yes"]);
            let when = if point == "NEW" {
                format!("! grep -q {old} {CHUNKSERVER_CONFIG}")
            } else {
                point.clone()
            };
            let begin = Instant::now();

            while w.try_sh(node, &when, 20).0 != 0 {
                assert!(
                    begin.elapsed() < Duration::from_secs(TIMEOUT_SECS),
                    "{node}: {point}: never came"
                );
                thread::sleep(Duration::from_millis(100));
            }

            child.kill().unwrap();
            wait_for_exit(child, Duration::from_secs(10), &["rotate-secrets"]);
            assert!(client.wait_for_progress(Duration::from_secs(60)));
            w.wait_until_unlocked(["m1", "m2"]);

            // The other master also accepts every chunkserver, whichever code it has by now,
            // including one that is just starting.
            if number == 1 {
                assert!(client.finish().lost_count() == 0);
                w.mfsctl(&["status"], 120).assert_output(&["mfsmaster.cfg has no AUTH_CODE"]);
                w.sh("cs3", "systemctl restart moosefs-chunkserver");
                wait_until_chunkservers_connected(w);
                w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS).assert_exit(0);
                wait_until_chunkservers_connected(w);
                w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
            } else {
                let words: &[&str] = if number == 2 {
                    &["rotate-secrets", "auth", "--yes"]
                } else {
                    &["provision", "--yes"]
                };
                w.mfsctl(words, TIMEOUT_SECS).assert_exit(0);
                assert_client_undisturbed(&client, &format!("killed at {node}"));
            }

            assert_secrets_deployed(w, &[&inventory_secrets(w)[0]]);
            w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
        }
    }),
    ("a_password_in_use_changes_when_its_mount_is_free", |w| {
        let client = RecorderRun::start(w, "cl", "cl", "password".to_owned());
        w.mfsctl(&["rotate-secrets", "exports", "--yes"], TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["is in use", "`mfsctl provision` finishes the change"]);
        assert_eq!(w.sh("m1", COUNT_USER_PASSWORDS).trim(), "2", "the old one is valid too");
        assert_client_undisturbed(&client, "password");

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        for master in ["m1", "m2"] {
            assert_eq!(w.sh(master, COUNT_USER_PASSWORDS).trim(), "1");
            assert_eq!(
                w.sh(master, "grep -c secrets-export /etc/mfs/mfsexports.cfg || :").trim(),
                "0"
            );
        }

        w.sh("cl", "touch /mnt/mfs/written && sync -f /mnt/mfs/written");
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
];

/// Returns, for each master, the start time of mfsmaster and the number of lost DRBD connections.
/// Equal values before and after an operation show that neither was interrupted.
fn restart_and_disconnect_fingerprint(w: &LabWorld) -> Vec<String> {
    let line = "for p in $(pgrep -x mfsmaster); do cut -d' ' -f22 /proc/$p/stat; done; dmesg | \
                grep -c 'conn( Connected ->' || :";
    ["m1", "m2"].map(|master| w.sh(master, line)).to_vec()
}

/// Returns the server secrets that the inventory has now, with `AUTH_CODE` first.
fn inventory_secrets(w: &LabWorld) -> Vec<String> {
    let text = std::fs::read_to_string(w.inventory_path()).unwrap();
    let after = |key: &str| {
        text.split_once(key).unwrap().1.split(['}', ',']).next().unwrap().trim().to_owned()
    };
    ["moosefs: {auth:", "drbd: {secret:", "keepalived: {password:", "witness_secret:"]
        .map(after)
        .to_vec()
}

/// Asserts that the nodes have these secrets, with no leftovers of a rotation, and that all
/// chunkservers are connected. `AUTH_CODE` comes first.
fn assert_secrets_deployed(w: &LabWorld, secrets: &[&str]) {
    for server in CHUNKSERVERS {
        w.sh(server, &format!("grep -qx 'AUTH_CODE = {}' {CHUNKSERVER_CONFIG}", secrets[0]));
        w.sh(server, "! grep -q EARLIER_SECRETS /etc/mfs-witness.conf");
    }
    for master in ["m1", "m2"] {
        w.sh(master, &format!("grep -qx 'AUTH_CODE = {}' {MASTER_CONFIG}", secrets[0]));
        for secret in &secrets[1..] {
            w.sh(
                master,
                &format!(
                    "grep -qrF {secret} /etc/drbd.d /etc/keepalived/keepalived.conf \
                     /etc/mfs-ha.conf"
                ),
            );
        }
    }
    wait_until_chunkservers_connected(w);
}

/// Waits until the master lists all three chunkservers.
fn wait_until_chunkservers_connected(w: &LabWorld) {
    w.wait_until(
        "m1",
        "[ $(mfscli -n -H 172.16.18.47 -SCS -s '|' 2>/dev/null | grep -c '^chunk servers:') = 3 ]",
        120,
    );
}

/// Finishes the recorder's run and asserts that it saw no error, no loss and no slow write.
fn assert_client_undisturbed(client: &RecorderRun, label: &str) {
    let stall = client.finish_and_assert_no_loss(label);
    assert!(stall <= MAX_STALL_SECS, "a write took {stall:.1} s");
}

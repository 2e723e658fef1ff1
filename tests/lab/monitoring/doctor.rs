//! Injects faults into a serving cluster and checks that `doctor`, `status` and `status --check`
//! report each by its id until it is undone. If the remedy is a command, that command undoes the
//! fault.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::remedies::apply_remedy;

/// The findings that this small cluster always has: its single chunkserver is the only witness and
/// holds files with goal 2.
pub const PERMANENT_FINDINGS: &[&str] = &[
    "witnesses-few",
    "security-fixes-missing",
    "chunks-undergoal",
    "chunks-endangered",
    "chunks-single",
    "chunks-counting",
];
const VIP: &str = "172.16.1.47";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 240;

pub const SCENARIOS: &[LabScenario] = &[
    ("provisioned_cluster_has_only_permanent_findings", |w| {
        w.start_cluster();
        w.wait_until("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        let report = w.mfsctl(&["doctor", "--format", "json"], TIMEOUT_SECS).json();
        let ports = report["ports"].as_array().unwrap();
        let bad: Vec<_> = ports.iter().filter(|p| p["as_expected"] != true).collect();
        assert!(ports.len() >= 8 && bad.is_empty(), "{bad:#?}");
        assert!(
            ports.iter().any(|p| p["port"] == 7788 && p["expected"]["state"] == "inuse"),
            "{ports:#?}"
        );
        let nothing = w.mfsctl(&["doctor", "--fix", "--yes"], TIMEOUT_SECS).assert_exit(0);
        nothing.assert_output(&["nothing that mfsctl can repair automatically", "witnesses-few"]);
    }),
    ("doctor_fix_repairs_a_master_enabled_at_boot", |w| {
        let standby = standby_master(w);
        w.sh(&standby, "systemctl enable moosefs-master; chmod 644 /etc/mfs/mfsmaster.cfg");
        w.sh(&standby, "echo half >/etc/mfs/.mfsctl.aB3xYz");
        assert_all_commands_report(w, &["master-at-boot", "secret-readable"], 1);
        assert_reports(w, "doctor", &["leftovers"]);

        let report = w.mfsctl(&["doctor", "--fix", "--dry-run"], TIMEOUT_SECS).assert_exit(0);
        report.assert_output(&[
            "keep moosefs-master from starting at boot",
            "mfsmaster.cfg",
            ".mfsctl.aB3xYz",
        ]);
        w.mfsctl(&["doctor", "--fix"], TIMEOUT_SECS)
            .assert_exit(3)
            .assert_output(&["no terminal to ask on"]);
        w.sh(&standby, "systemctl is-enabled moosefs-master");
        w.mfsctl(&["doctor", "--fix", "--yes"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["done: keep moosefs-master from starting at boot"]);
        assert_ne!(
            w.try_sh(
                &standby,
                "systemctl is-enabled -q moosefs-master || test -e /etc/mfs/.mfsctl.aB3xYz",
                30
            )
            .0,
            0
        );
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("stale_metadata_under_the_standbys_mount_point", |w| {
        let standby = standby_master(w);
        w.sh(
            &standby,
            "mkdir -p /data/drbd/mfs && printf 'MFSM NEW' >/data/drbd/mfs/metadata.mfs.back",
        );
        assert_all_commands_report(w, &["stale-metadata"], 2);
        apply_remedy(w, "stale-metadata");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_chunkserver_with_another_auth_code", |w| {
        w.sh(
            "cs",
            "sed -i 's/^AUTH_CODE.*/AUTH_CODE = somebody-elses/' /etc/mfs/mfschunkserver.cfg",
        );

        // The chunkserver is still connected, but would be rejected after its next start.
        apply_remedy(w, "auth-code-unread");
        w.sh(
            "cs",
            "sed -i 's/^AUTH_CODE.*/AUTH_CODE = somebody-elses/' /etc/mfs/mfschunkserver.cfg",
        );
        w.sh("cs", "systemctl restart moosefs-chunkserver");
        wait_for_finding(w, "auth-code-differs", 120);
        assert_all_commands_report(w, &["auth-code-differs"], 2);

        let text = w.mfsctl(&["doctor", "-v"], TIMEOUT_SECS).assert_exit(1);
        assert!(
            !format!("{}{}", text.stdout, text.stderr).contains("somebody-elses"),
            "a secret is shown"
        );

        apply_remedy(w, "auth-code-differs");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_clock_a_minute_and_a_half_ahead", |w| {
        w.lab().shift_clock("cl", 90).unwrap();
        assert_all_commands_report(w, &["clock-skew"], 1);
        let report = w.mfsctl(&["doctor", "--format", "json"], TIMEOUT_SECS).assert_exit(1).json();
        let skew = report["findings"]
            .as_array()
            .unwrap()
            .iter()
            .find(|f| f["id"] == "clock-skew")
            .unwrap()
            .clone();

        assert!(
            skew["host"] == "cl" && skew["measured"].as_str().unwrap().contains("s ahead"),
            "{skew}"
        );

        w.lab().shift_clock("cl", -90).unwrap();
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_port_that_a_firewall_drops", |w| {
        apply_nft_rules(
            w,
            "add table bridge doctor; add chain bridge doctor forward { type filter hook forward \
             priority 0; policy accept; }; add rule bridge doctor forward ip protocol tcp tcp \
             dport 9422 drop",
        );
        assert_reports(w, "doctor", &["port-blocked"]);

        let report = w.mfsctl(&["doctor", "--format", "json"], TIMEOUT_SECS).assert_exit(1).json();
        let port =
            report["ports"].as_array().unwrap().iter().find(|p| p["port"] == 9422).unwrap().clone();
        assert!(
            port["from"] == "cl" && port["found"] == "timeout" && port["as_expected"] == false,
            "{port}"
        );

        apply_nft_rules(w, "delete table bridge doctor");
        // A refused connection is distinguished from a dropped one.
        w.sh("cs", "systemctl stop moosefs-chunkserver");
        let report = w.mfsctl(&["doctor", "--format", "json"], TIMEOUT_SECS).assert_exit(1).json();
        let port =
            report["ports"].as_array().unwrap().iter().find(|p| p["port"] == 9422).unwrap().clone();
        assert!(port["found"] == "refused" && port["expected"]["state"] == "closed", "{port}");

        w.sh("cs", "systemctl start moosefs-chunkserver");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_full_disk_of_a_node", |w| {
        w.lab().fill_file_system("cl", "/", false).unwrap();
        assert_all_commands_report(w, &["node-full"], 2);
        w.lab().fill_file_system("cl", "/", true).unwrap();
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("unreachable_node_does_not_block_doctor", |w| {
        w.lab().disconnect("cs", &[]).unwrap();
        let begin = Instant::now();
        let report = finding_ids(w, "doctor");
        assert!(begin.elapsed() < Duration::from_secs(120), "{:?}", begin.elapsed());
        assert!(
            report.contains("node-unreachable") && report.contains("witness-majority-lost"),
            "{report:?}"
        );
        assert_all_commands_report(w, &["node-unreachable"], 2);
        w.lab().reconnect(None).unwrap();
        w.lab().wait_for_ssh("cs", Duration::from_secs(60)).unwrap();
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("the_standby_lost_its_disk", |w| {
        let standby = standby_master(w);
        w.sh(&standby, "drbdadm detach --force mfs");
        assert_all_commands_report(w, &["drbd-diskless"], 2);
        apply_remedy(w, "drbd-diskless");
        w.wait_until(&standby, "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_metalogger_that_hangs", |w| {
        let standby = standby_master(w);
        w.sh(&standby, "pkill -STOP -x mfsmetalogger");
        wait_for_finding(w, "metalogger-away", 120);
        assert_all_commands_report(w, &["metalogger-away"], 1);
        apply_remedy(w, "metalogger-away");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("metalogger_on_a_full_disk", |w| {
        // The metalogger stays connected, but on the full disk it can only fill the last block of
        // its changelog.
        let standby = standby_master(w);
        w.lab().fill_file_system(&standby, "/", false).unwrap();
        w.sh(
            "cl",
            "mkdir -p /mnt/mfs/behind && cd /mnt/mfs/behind && seq 400 | xargs touch && sync",
        );
        wait_for_finding(w, "metalogger-behind", 150);
        assert_all_commands_report(w, &["metalogger-behind", "node-full"], 1);
        w.lab().fill_file_system(&standby, "/", true).unwrap();
        apply_remedy(w, "metalogger-behind");
        // These changes must not be appended to the line that the full disk truncated.
        w.sh("cl", "rm /mnt/mfs/behind/1 /mnt/mfs/behind/2 && sleep 2");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    // This remains if the changelogs are rotated while the disk is full.
    ("rotated_changelog_of_a_metalogger_ends_with_an_incomplete_line", |w| {
        w.sh(&standby_master(w), "printf '96: 1798837171|CRE' >>/var/lib/mfs/changelog_ml.1.mfs");
        apply_remedy(w, "changelog-torn");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("virtual_ip_and_mfsmaster_on_different_nodes", |w| {
        let active = active_master(w);
        let standby = standby_master(w);
        // The HA agents would repair these faults within seconds without a hold.
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "doctor"], 180).assert_exit(0);
        let own = format!(
            "ip -o -4 addr show | grep ' {VIP}/' | sed 's/^[0-9]*: *\\([^ ]*\\) *inet \\([^ \
             ]*\\).*/\\1 \\2/'"
        );
        let place = w.sh(&active, &own).trim().to_owned();
        let (interface, address) =
            place.split_once(' ').unwrap_or_else(|| panic!("no address in {place:?}"));
        w.sh(&standby, &format!("ip addr add {address} dev {interface}"));
        assert_all_commands_report(w, &["vip-two", "vip-not-on-primary", "vip-without-master"], 2);
        apply_remedy(w, "vip-two");
        w.sh(&standby, &format!("ip addr add {address} dev {interface}"));
        apply_remedy(w, "vip-not-on-primary");

        w.sh(&active, &format!("ip addr del {address} dev {interface}"));
        assert_all_commands_report(w, &["vip-nowhere", "master-without-vip"], 2);
        w.sh(&active, &format!("ip addr add {address} dev {interface}"));

        w.sh(&active, "pkill -KILL -x mfsmaster");
        w.wait_until(&active, "! pgrep -x mfsmaster", 30);
        assert_all_commands_report(
            w,
            &["vip-without-master", "master-not-running", "master-silent"],
            2,
        );
        w.mfsctl(&["ha", "release", "--yes"], 180).assert_exit(0);
        w.wait_until("m1", "mfs-ha wait-serving 5", TIMEOUT_SECS);
        // A metalogger misses the master's last changes before it died, and notices that at the
        // next change.
        w.sh("cl", "date >/mnt/mfs/changed && sync /mnt/mfs/changed");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
];

/// Runs `status` or `doctor`, as named by `command`, and returns the ids of its findings.
pub fn finding_ids(w: &LabWorld, command: &str) -> BTreeSet<String> {
    let report = w.mfsctl(&[command, "--format", "json"], TIMEOUT_SECS).json();
    let findings = report["findings"].as_array().unwrap_or_else(|| panic!("{report:#}"));
    findings.iter().filter_map(|f| f["id"].as_str().map(str::to_owned)).collect()
}

/// Asserts that `command` reports all of the expected finding ids.
#[track_caller]
fn assert_reports(w: &LabWorld, command: &str, expected: &[&str]) {
    let reported = finding_ids(w, command);
    for id in expected {
        assert!(reported.contains(*id), "{command} does not tell {id}: {reported:?}");
    }
}

/// Asserts that `doctor`, `status` (as JSON and as tables) and `status --check` report all of the
/// expected findings. The check must exit with `check_code`, or with 2 if that is 1.
#[track_caller]
pub fn assert_all_commands_report(w: &LabWorld, expected: &[&str], check_code: i32) {
    assert_reports(w, "doctor", expected);
    assert_reports(w, "status", expected);
    w.mfsctl(&["status"], TIMEOUT_SECS).assert_output(expected);
    let check = w.mfsctl(&["status", "--check"], TIMEOUT_SECS);
    assert!(
        check.code.is_some_and(|code| code == check_code || (check_code == 1 && code == 2)),
        "{:?}: {}",
        check.code,
        check.stdout
    );
    check.assert_output(expected);
}

/// Waits until `status` reports the finding `id`.
#[track_caller]
pub fn wait_for_finding(w: &LabWorld, id: &str, seconds: u64) {
    assert!(
        wait_for_finding_state(w, id, true, seconds),
        "status does not report {id} within {seconds} s"
    );
}

/// Waits until `status` does not report the finding `id`.
#[track_caller]
pub fn wait_until_finding_is_gone(w: &LabWorld, id: &str, seconds: u64) {
    assert!(
        wait_for_finding_state(w, id, false, seconds),
        "status still reports {id} after {seconds} s"
    );
}

/// Waits until the presence of the finding `id` matches `is_reported`. Returns false after a
/// timeout.
fn wait_for_finding_state(w: &LabWorld, id: &str, is_reported: bool, seconds: u64) -> bool {
    let deadline = Instant::now() + Duration::from_secs(seconds);
    while finding_ids(w, "status").contains(id) != is_reported {
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(Duration::from_secs(2));
    }
    true
}

/// Waits up to five minutes until `doctor` reports no findings other than `allowed`.
#[track_caller]
pub fn wait_until_only_findings(w: &LabWorld, allowed: &[&str]) {
    let begin = Instant::now();
    loop {
        let mut reported = finding_ids(w, "doctor");
        reported.retain(|id| !allowed.contains(&id.as_str()));
        if reported.is_empty() {
            return;
        }
        assert!(
            begin.elapsed() < Duration::from_secs(300),
            "still told: {reported:?}\n{}",
            w.mfsctl(&["doctor"], TIMEOUT_SECS).stdout
        );
        thread::sleep(Duration::from_secs(3));
    }
}

/// Waits until a master serves, and returns the one that has the volume mounted.
pub fn active_master(w: &LabWorld) -> String {
    w.wait_until("m1", "mfs-ha wait-serving 5", 300);
    let has_volume = |node: &str| w.try_sh(node, "mountpoint -q /data/drbd", 20).0 == 0;
    if has_volume("m1") { "m1".to_owned() } else { "m2".to_owned() }
}

/// Waits until a master serves, and returns the other one.
pub fn standby_master(w: &LabWorld) -> String {
    if active_master(w) == "m1" { "m2".to_owned() } else { "m1".to_owned() }
}

/// Runs nftables commands on the host in the lab's network namespace, to filter the traffic between
/// the machines.
#[track_caller]
pub fn apply_nft_rules(w: &LabWorld, rules: &str) {
    let namespace = w.lab().namespace_path();
    let name = namespace.file_name().unwrap().to_str().unwrap().to_owned();
    let out = Command::new("ip")
        .args(["netns", "exec", &name, "nft"])
        .arg(rules)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
}

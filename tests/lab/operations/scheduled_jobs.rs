//! Tests scheduled backups, verifications and snapshots, and the alerts about the health of the
//! data. mfsctl does not run during the faults.

use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use jobs::problems::ProblemKind;
use jobs::{JobRecord, JobsState};

use crate::LabScenario;
use crate::chaos::client::{RecorderRun, install_recorder};
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::monitoring::remedies::apply_remedy;
use crate::recovery::restore::lost_disk::replace_machine;
use crate::recovery::restore::{
    list_restore_sources, peer_of, restore_chosen_source, verify_files, write_files,
};
use crate::server::WebhookServer;

const PROVISION: &[&str] = &["provision", "--yes"];
const HAS_PARTIAL_BACKUP: &str = "ls -d /var/backups/mfs/.mfsctl-partial-*";
/// Starts the backup job, and freezes it before it has downloaded its last file. Metadata this
/// small are copied in an instant, so the script polls without starting a process, and starts the
/// job again if it was too late.
const FREEZE_DOWNLOAD: &str = r#"
    is_downloading() {
        set -- /var/backups/mfs/.mfsctl-partial-*
        [ -d "$1" ] && [ ! -e "$1/changelog.0.mfs" ]
    }
    for attempt in $(seq 10); do
        systemctl start mfs-job@backup
        pid=$(systemctl show -p MainPID --value mfs-job@backup)
        while [ -d /proc/$pid ] && ! is_downloading; do :; done
        [ -d /proc/$pid ] && kill -STOP $pid || continue

        if is_downloading; then sync; exit; fi
        kill -CONT $pid
    done
    exit 1"#;
/// An alert and its resolution must each arrive within this time.
const ALERT_DEADLINE_SECS: u64 = 120;

pub const SCENARIOS: &[LabScenario] = &[
    ("all_jobs_run_after_provision", |w| {
        w.boot_lab();
        let [_, heartbeats] = web_servers(w);
        w.mfsctl(PROVISION, 900).assert_exit(0);
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
        write_files(w, "shop");
        wait_for("every job succeeds", 300, || {
            read_state(w, "m1")
                .records
                .values()
                .filter(|record| record.last_success.is_some())
                .count()
                == 12
        });
        w.wait_until_healthy(120);
        w.mfsctl(&["status"], 120)
            .assert_output(&["Last runs:      metadata backup ", "verification"]);
        w.mfsctl(&["status", "-v"], 120).assert_output(&[
            "/var/backups/mfs/jobs-2",
            "Last test restore: 2",
            "Last verification: 2",
            "shop-auto-2",
        ]);

        let metric =
            r#"mfs_job_last_success_timestamp_seconds{cluster="jobs",name="backup",node="c2"}"#;
        w.mfsctl(&["status", "--format", "prometheus"], 120).assert_output(&[metric]);
        w.sh("c2", r#"cd "$(tail -n 1 /root/uploaded)" && sha256sum -c SHA256SUMS"#);
        assert!(heartbeats.posts()[0].head.starts_with("GET /jobs-heartbeat-secret "));
        assert_eq!(
            w.sh("cl", "bash -c 'cat </dev/tcp/172.16.29.44/9480'"),
            "",
            "only masters get the results"
        );
        assert_eq!(health_alerts(w), [""; 0]);
    }),
    ("a_dead_chunkserver_is_reported_by_each_active_master_and_resolved_once", |w| {
        let earlier = health_alerts(w).len();
        w.sh("c2", "sync");
        w.lab().cut_power("c2").unwrap();
        assert_alerts(w, earlier, &["chunkserver-away"]);

        let standby = standby_master(w);
        w.wait_until(&standby, r#"grep -q '"is_reported":true' /run/mfs-jobs/state.json"#, 30);
        w.sh(peer_of(&standby), "mfs-ha yield 60 test && sleep 6 && mfs-ha let-go");
        w.wait_until(&standby, "mfs-ha await serving 5", 60);
        w.sh(peer_of(&standby), "mfs-ha unyield");

        // Long enough for a third alert.
        thread::sleep(Duration::from_secs(65));
        w.lab().boot("c2").unwrap();
        assert_alerts(
            w,
            earlier,
            &["chunkserver-away", "chunkserver-away", "chunkserver-away-resolved"],
        );
    }),
    ("a_damaged_disk_and_a_failing_backup_each_give_one_alert_and_one_resolution", |w| {
        let earlier = health_alerts(w).len();
        w.sh("c1", "touch /root/upload-fails; ! mfs-jobs run backup");
        w.sh("c2", "sync && xfs_io -x -c shutdown /mnt/mfs1");
        // MooseFS notices the damage when it uses the disk.
        write_files(w, "damaged");
        assert_alerts(w, earlier, &["backup-failed", "disk-damaged"]);
        w.mfsctl(&["status"], 120).assert_output(&["backup-failed", "disk-damaged"]);
        w.wait_until("c1", "rm -f /root/upload-fails; mfs-jobs run backup", 30);
        w.lab().reboot("c2").unwrap();
        assert_alerts(
            w,
            earlier,
            &["backup-failed", "backup-failed-resolved", "disk-damaged", "disk-damaged-resolved"],
        );
    }),
    ("a_verification_survives_a_switchover_and_a_power_cut", |w| {
        // The cluster is only healthy while its heartbeats arrive, also if this scenario runs
        // alone.
        web_servers(w);
        w.wait_until_healthy(300);

        let first = active_master(w);
        let second = standby_master(w);
        install_recorder(w, &["cl"], "", &[]);
        let client = RecorderRun::start(w, "cl", "cl", "verify".to_owned());
        let previous = read_record(w, &first, "verify").last_success;
        w.sh(&first, "systemctl start mfs-job@verify");
        wait_for("the standby knows the progress", 60, || {
            read_record(w, &second, "verify").resume_at > 0
        });
        w.mfsctl(&["failover", "--yes"], 300).assert_exit(0);

        let (code, output) =
            w.try_sh(&second, "until drbd | grep -q cs:VerifyS; do sleep 0.05; done", 50);
        assert_eq!(code, 0, "the verification does not start: {output}");
        w.lab().cut_power(&second).unwrap();
        w.wait_until(&first, "mfs-ha await serving 5", 60);
        w.lab().boot(&second).unwrap();
        wait_for("the verification ends", 300, || {
            read_record(w, &first, "verify").last_success != previous
        });
        assert_eq!(read_record(w, &first, "verify").last_success.unwrap().differing_kib, Some(0));
        client.finish_and_assert_no_loss("verify");
    }),
    ("a_verification_finds_damage_on_the_standby", |w| {
        let active = active_master(w);
        let standby = standby_master(w);
        // The standby's own verification after its power cut would find and repair the damage.
        w.wait_until(&standby, "! test -e /var/lib/mfs-ha/unverified", 300);

        // These unused blocks lie on both sides of the border between two slices.
        w.sh(
            &standby,
            "dd if=/dev/urandom of=/dev/vgdrbr/mfs bs=4k seek=$((448 * 256 - 1)) count=2 \
             oflag=direct status=none",
        );
        w.sh(&active, "systemctl start mfs-job@verify");
        wait_for("the damage is found", 180, || {
            read_record(w, &active, "verify").last_success.unwrap().differing_kib == Some(8)
        });
        wait_for("it is reported", ALERT_DEADLINE_SECS, || {
            health_alerts(w).iter().any(|kind| kind == "drbd-verify-differs")
        });
        w.sh(&standby, "drbdadm disconnect mfs && drbdadm connect mfs");
        w.wait_until_healthy(300);
    }),
    ("a_backup_survives_a_power_cut_of_its_node_and_of_the_master", |w| {
        for lost in ["c2".to_owned(), active_master(w)] {
            w.sh("c2", FREEZE_DOWNLOAD);
            w.sh("c2", HAS_PARTIAL_BACKUP);
            let previous = read_record(w, "c2", "backup@c2").last_success;
            w.lab().cut_power(&lost).unwrap();
            if lost != "c2" {
                w.sh("c2", "systemctl kill -s CONT mfs-job@backup");
            }

            w.lab().boot(&lost).unwrap();
            wait_for("the backup is repeated", 120, || {
                read_record(w, "c2", "backup@c2").last_success != previous
            });
            w.wait_until(
                "c2",
                &format!(
                    "! {HAS_PARTIAL_BACKUP} && mfs-jobs run backup-check && [ $(ls \
                     /var/backups/mfs | wc -l) = 2 ]"
                ),
                30,
            );
        }
        w.wait_until("cl", "[ $(ls /mnt/mfs/.snapshots/shop-auto-*/f1 | wc -l) = 2 ]", 60);
    }),
    ("destroyed_masters_are_restored_from_the_scheduled_backups_alone", |w| {
        // The cluster is only healthy while its heartbeats arrive, also if this scenario runs
        // alone.
        web_servers(w);
        w.wait_until_healthy(300);
        write_files(w, "last");

        let written_at: i64 = w.sh("c2", "date +%s").trim().parse().unwrap();
        wait_for("the timer makes a backup", 120, || {
            read_record(w, "c2", "backup@c2").last_success.unwrap().time > written_at + 5
        });
        w.sh(&standby_master(w), "systemctl stop mfs-ha-agent mfs-ha keepalived");
        ["m1", "m2"].into_iter().for_each(|master| replace_machine(w, master));
        w.mfsctl(
            &[
                "provision",
                "--yes",
                "--limit",
                "masters",
                "--skip",
                "metadata,serving,standby,metaloggers,joined,in-sync",
            ],
            900,
        )
        .assert_exit(0);
        for master in ["m1", "m2"] {
            w.sh(
                master,
                "! ls /var/backups/mfs/jobs-* && systemctl start keepalived mfs-ha-agent mfs-ha",
            );
        }

        restore_chosen_source(w, &list_restore_sources(w), &[])
            .assert_output(&[":/var/backups/mfs/jobs-2"]);
        w.mfsctl(PROVISION, 900).assert_exit(0);
        ["shop", "last"].into_iter().for_each(|set| verify_files(w, set));
        w.wait_until_healthy(300);
    }),
    ("removing_the_jobs_keeps_only_the_backups", |w| {
        // The cluster is only healthy while its heartbeats arrive, also if this scenario runs
        // alone.
        web_servers(w);
        w.sh("c2", "systemctl stop mfs-jobs.timer");
        apply_remedy(w, "jobs-stopped");
        w.remove_from_inventory("notify:", "tenants:");
        w.edit_inventory("tenants:", "jobs: {backup: never, verify: never}\ntenants:");
        w.mfsctl(PROVISION, 300).assert_exit(0);
        for node in ["m1", "m2", "c1", "c2"] {
            assert_eq!(
                w.sh(
                    node,
                    "find /etc /usr/local /var/lib /run -maxdepth 4 -name 'mfs-job*' ! -path \
                     '/run/systemd/*'"
                ),
                "",
                "{node}"
            );
        }

        let oldest =
            format!("c2:{}", w.sh("c2", "ls -d /var/backups/mfs/jobs-*/ | head -n 1").trim());
        w.mfsctl(&["restore-meta", "--rehearse", "--from", &oldest], 300)
            .assert_exit(0)
            .assert_output(&["backup c2:", "can be restored"]);
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["status"], 120).assert_exit(0).assert_output(&["jobs-unscheduled"]);
    }),
];

/// Returns the servers for alerts and for heartbeats, which the first call starts in the lab's
/// network.
fn web_servers(w: &LabWorld) -> &'static [WebhookServer; 2] {
    static SERVERS: OnceLock<[WebhookServer; 2]> = OnceLock::new();
    SERVERS.get_or_init(|| {
        [2580, 2581]
            .map(|port| WebhookServer::start_on(w.listen_at_gateway(port), &["200 OK\r\n\r\nok"]))
    })
}

/// Returns the types of all alerts and resolutions about the health of the data that the webhook
/// has received, once for each occurrence.
fn health_alerts(w: &LabWorld) -> Vec<String> {
    let events = web_servers(w)[0]
        .posts()
        .into_iter()
        .flat_map(|post| post.json()["alerts"].as_array().unwrap().clone());
    let kinds = events.flat_map(|event| {
        (0..event["count"].as_u64().unwrap())
            .map(move |_| event["kind"].as_str().unwrap().to_owned())
    });
    kinds.filter(|kind| ProblemKind::ALL.iter().any(|known| kind.starts_with(known.id()))).collect()
}

/// Asserts that exactly the alerts `expected` follow the `earlier` ones, in time and in any order.
#[track_caller]
fn assert_alerts(w: &LabWorld, earlier: usize, expected: &[&str]) {
    wait_for(&format!("{expected:?}"), ALERT_DEADLINE_SECS, || {
        health_alerts(w).len() >= earlier + expected.len()
    });
    let mut received = health_alerts(w).split_off(earlier);
    received.sort();
    assert_eq!(received, expected);
}

fn read_state(w: &LabWorld, node: &str) -> JobsState {
    serde_json::from_str(&w.sh(node, "cat /var/lib/mfs-jobs/state.json")).unwrap()
}

pub fn read_record(w: &LabWorld, node: &str, key: &str) -> JobRecord {
    read_state(w, node).records.remove(key).unwrap()
}

#[track_caller]
pub fn wait_for(description: &str, timeout_secs: u64, condition: impl Fn() -> bool) {
    let begin = Instant::now();
    while !condition() {
        assert!(
            begin.elapsed().as_secs() < timeout_secs,
            "not within {timeout_secs} s: {description}"
        );
        thread::sleep(Duration::from_secs(1));
    }
    println!("  after {} s: {description}", begin.elapsed().as_secs());
}

//! Tests the findings whose remedy is a command. Each scenario injects a fault, runs the command
//! exactly as the finding gives it, and checks that the finding disappears. See [`apply_remedy`].

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{
    PERMANENT_FINDINGS, active_master, standby_master, wait_until_only_findings,
};

#[path = "../../docs/command.rs"]
mod command;

/// The time within which a finding must appear and then disappear after its remedy.
const REMEDY_TIMEOUT: Duration = Duration::from_secs(240);
pub const DRBD_CONNECTED_AND_IN_SYNC: &str = "drbd | grep -q 'cs:Connected.*ds:UpToDate/UpToDate'";

pub const SCENARIOS: &[LabScenario] = &[
    ("units_wrongly_enabled_or_disabled_at_boot", |w| {
        w.sh(
            &standby_master(w),
            "systemctl enable moosefs-master; systemctl disable keepalived; touch \
             /etc/systemd/system/mfs-ha.service",
        );
        apply_remedy(w, "units-stale");
        apply_remedy(w, "master-at-boot");
        apply_remedy(w, "not-at-boot");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_master_started_by_hand_on_the_standby", |w| {
        let node = standby_master(w);
        w.sh(
            &node,
            "mkdir /data/drbd/mfs && printf 'MFSM NEW' >/data/drbd/mfs/metadata.mfs && chown -R \
             mfs: /data/drbd/mfs",
        );
        w.sh(&node, "mfsmaster -c /etc/mfs/mfsmaster.cfg start");
        apply_remedy(w, "master-on-standby");
        w.sh(&node, "! pgrep -x mfsmaster");
        apply_remedy(w, "stale-metadata");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("settings_changed_by_hand", |w| {
        let node = standby_master(w);
        w.sh(
            &node,
            "sed -i 's/^CHANGELOG_SAVE_MODE.*/CHANGELOG_SAVE_MODE = 0/' /etc/mfs/mfsmaster.cfg",
        );
        apply_remedy(w, "changelog-mode");
        w.sh(&node, "rm /etc/mfs/mfsexports.cfg");
        apply_remedy(w, "exports-missing");
        w.sh(&node, "echo '# mine' >>/etc/mfs/mfstopology.cfg");
        apply_remedy(w, "standby-unready");
        w.sh(&node, "sed -i 's/^MASTER_HOST.*/MASTER_HOST = m1/' /etc/mfs/mfsmetalogger.cfg");
        apply_remedy(w, "master-host-differs");
        w.sh(
            &node,
            "mkdir -p /var/lib/mfsctl/pending && touch \
             /var/lib/mfsctl/pending/moosefs-metalogger:reload",
        );
        apply_remedy(w, "work-unfinished");
        w.sh("cs", ": >/etc/mfs/mfshdd.cfg");
        apply_remedy(w, "no-disks");
        w.sh("cs", "echo '# mine' >>/etc/mfs/mfschunkserver.cfg");
        apply_remedy(w, "drift");
        w.sh("cl", "sed -i 's/^172.16.1.47 .*/172.16.1.99 mfsmaster/' /etc/hosts");
        apply_remedy(w, "vip-name-wrong");
        w.sh(
            "cl",
            "sed -i '/ \\/mnt\\/mfs /s/_netdev/_netdev,mfspassword=x/' /etc/fstab && grep -q \
             mfspassword /etc/fstab",
        );
        apply_remedy(w, "password-in-fstab");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("ha_agent_files_changed_by_hand", |w| {
        let node = standby_master(w);
        w.sh(&node, "echo '# mine' >>/usr/local/sbin/mfs-ha");
        apply_remedy(w, "scripts-old");
        w.sh(&node, "rm /usr/local/sbin/mfs-ha");
        apply_remedy(w, "takeover-unasked");

        let drop_in = "/etc/systemd/system/moosefs-master.service.d/mfs-ha.conf";
        w.sh(&node, &format!("test -e {drop_in} && rm {drop_in} && systemctl daemon-reload"));
        apply_remedy(w, "master-unguarded");

        // As MooseFS's own packages have it.
        let unit = "/etc/systemd/system/moosefs-master.service";
        w.sh(
            &node,
            &format!(
                "sed 's/^Type=simple/Type=forking/' /lib/systemd/system/moosefs-master.service \
                 >{unit}"
            ),
        );
        w.sh(&node, &format!("grep -q forking {unit} && rm {drop_in} && systemctl daemon-reload"));
        apply_remedy(w, "unit-packaged");
        w.sh(&node, &format!("rm {unit} && systemctl daemon-reload"));
        w.sh(
            &node,
            &format!(
                "sed -i 's/^TimeoutStopSec=.*/TimeoutStopSec=1800/' {drop_in} && systemctl \
                 daemon-reload"
            ),
        );
        apply_remedy(w, "unit-timeouts");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("ha_agent_stopped_on_hold_or_without_quorum", |w| {
        w.sh(&standby_master(w), "systemctl stop mfs-ha");
        apply_remedy(w, "takeover-unit-down");
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "advice"], 180).assert_exit(0);
        apply_remedy(w, "takeover-hold");
        w.sh(&standby_master(w), "mfs-ha hold 1800 advice");
        apply_remedy(w, "hold-on-one");
        w.sh("cs", "systemctl stop mfs-witness.socket");
        apply_remedy(w, "witness-majority-lost");
        w.mfsctl(&["stop", &standby_master(w), "--yes"], 400).assert_exit(0);
        apply_remedy(w, "stopped-on-purpose");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("drbd_disconnected_by_hand", |w| {
        let node = standby_master(w);
        w.sh(&node, "drbdadm disconnect mfs");
        apply_remedy(w, "drbd-standalone");
        w.wait_until(&node, DRBD_CONNECTED_AND_IN_SYNC, 180);
        w.sh(
            &node,
            "sed -i 's/shared-secret .*/shared-secret \"another\";/' /etc/drbd.d/mfs.res; drbdadm \
             disconnect mfs; drbdadm adjust mfs",
        );
        w.wait_until(&node, "! drbd | grep -q cs:Connected", 60);
        apply_remedy(w, "drbd-secret-differs");
        w.wait_until(&node, DRBD_CONNECTED_AND_IN_SYNC, 180);
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("the_standbys_disk_is_replaced_by_an_empty_one", |w| {
        let node = standby_master(w);
        w.sh(
            &node,
            "drbdadm down mfs && vgremove -fq vgdrbr && wipefs -qa /dev/ubdb1 && sfdisk -q \
             --delete /dev/ubdb && blkdiscard -fz /dev/ubdb",
        );
        apply_remedy(w, "drbd-down");
        w.wait_until(&node, DRBD_CONNECTED_AND_IN_SYNC, 600);
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("masters_with_different_vrrp_router_ids", |w| {
        w.sh(
            &standby_master(w),
            "sed -i 's/virtual_router_id .*/virtual_router_id 99/' /etc/keepalived/keepalived.conf \
             && systemctl reload keepalived",
        );
        apply_remedy(w, "vrrp-two-masters");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("standby_elected_during_a_hold", |w| {
        let before = active_master(w);
        let other = standby_master(w);
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "advice"], 180).assert_exit(0);
        w.sh(&before, "systemctl stop keepalived");
        w.wait_until(&other, "grep -qx master /run/mfs-ha/wish", 60);
        apply_remedy(w, "wish-after-hold");
        w.sh(&before, "systemctl start keepalived");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        assert_eq!(active_master(w), other);
    }),
    ("resync_paused_by_hand", |w| {
        during_slow_resync(w, |standby| {
            w.sh(standby, "drbdadm pause-sync mfs");
            apply_remedy(w, "drbd-sync-paused");
        });
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("drbd_verify_finds_differing_blocks", |w| {
        let node = standby_master(w);
        // The block is near the end of the volume, which is unused.
        w.sh(
            &node,
            "drbdadm detach mfs && dd if=/dev/urandom of=/dev/vgdrbr/mfs bs=1M seek=480 count=1 \
             conv=fsync status=none; drbdadm attach mfs",
        );
        w.wait_until(&node, DRBD_CONNECTED_AND_IN_SYNC, 180);
        w.sh(&active_master(w), "drbdadm verify mfs");
        w.wait_until(
            &node,
            &format!("! drbd | grep -q cs:Verify && {DRBD_CONNECTED_AND_IN_SYNC}"),
            600,
        );
        apply_remedy(w, "drbd-verify-differs");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("something_else_mounted_on_the_standby", |w| {
        // Without a hold, the HA agent would unmount it by itself.
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "advice"], 180).assert_exit(0);
        w.sh(&standby_master(w), "mount -t tmpfs tmpfs /data/drbd");
        apply_remedy(w, "mounted-not-primary");
        w.mfsctl(&["ha", "release", "--yes"], 180).assert_exit(0);
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_metalogger_that_lost_its_directory_or_its_copy", |w| {
        let node = standby_master(w);
        w.sh(
            &node,
            "systemctl stop moosefs-metalogger; rm -r /var/lib/mfs; systemctl start \
             moosefs-metalogger || :",
        );
        apply_remedy(w, "metalogger-away");
        w.sh(&node, "rm /var/lib/mfs/metadata_ml.mfs.back*");
        apply_remedy(w, "metalogger-no-base");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_chunkserver_that_does_not_run", |w| {
        w.sh("cs", "systemctl stop moosefs-chunkserver");
        apply_remedy(w, "chunkserver-stopped");
        w.sh("cs", "systemctl stop moosefs-chunkserver");
        apply_remedy(w, "chunkserver-away-planned");
        // The unit is masked for a moment so that systemd does not restart it.
        w.sh(
            "cs",
            "systemctl mask --runtime moosefs-chunkserver; pkill -KILL -x mfschunkserver; sleep 8; \
             systemctl unmask --runtime moosefs-chunkserver",
        );
        apply_remedy(w, "chunkserver-away");
        w.mfsctl(&["maintenance", "on", "cs", "--for", "30m"], 120).assert_exit(0);
        apply_remedy(w, "chunkserver-maintenance");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_mount_that_is_missing_or_hangs", |w| {
        w.sh("cl", "umount /mnt/mfs");
        apply_remedy(w, "mount-missing");
        w.sh("cl", "pkill -STOP -x mfsmount");
        apply_remedy(w, "mount-hangs");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_mount_of_a_masters_own_address", |w| {
        let active = active_master(w);
        let address = w.lab().spec().nodes.iter().find(|n| n.name == active).unwrap().address;
        w.sh("cl", &format!("umount /mnt/mfs && mfsmount /mnt/mfs -H {address}"));
        apply_remedy(w, "mount-bypasses-vip");
        w.sh("cl", "grep 'mfsmaster:9421 /mnt/mfs ' /proc/mounts");
    }),
    ("standby_has_the_wrong_host_name", |w| {
        w.sh(&standby_master(w), "hostname other");
        apply_remedy(w, "hostname-differs");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_chunk_disk_is_replaced_by_an_empty_one", |w| {
        // With all files deleted, no chunk is missing afterwards.
        w.sh("cl", "mfssettrashtime -r 0 /mnt/mfs >/dev/null; rm -rf /mnt/mfs/*");
        w.sh(
            "cs",
            "systemctl stop moosefs-chunkserver; umount /mnt/mfs2 && wipefs -qa /dev/ubdc; \
             systemctl start moosefs-chunkserver",
        );
        apply_remedy(w, "disk-not-mounted");
        w.sh("cs", "findmnt /mnt/mfs2");
        w.sh("cs", "sed -i /mfs2/d /etc/mfs/mfshdd.cfg; systemctl reload moosefs-chunkserver");
        apply_remedy(w, "disk-unused");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("a_full_volume_grows", |w| {
        w.lab().fill_file_system(&active_master(w), "/data/drbd", false).unwrap();
        apply_remedy(w, "volume-full");
        w.lab().fill_file_system(&active_master(w), "/data/drbd", true).unwrap();
    }),
];

/// Starts a throttled DRBD resync and calls `action` with the standby's name while it runs.
/// Restores the normal rate afterwards.
pub fn during_slow_resync(w: &LabWorld, action: impl FnOnce(&str)) {
    let active = active_master(w);
    let standby = standby_master(w);
    for node in ["m1", "m2"] {
        w.sh(node, "drbdadm disk-options --c-plan-ahead=0 --resync-rate=100k mfs");
    }
    w.sh(&standby, "drbdadm disconnect mfs");
    w.sh(&active, "dd if=/dev/urandom of=/data/drbd/.filler bs=1M count=12 conv=fsync status=none");
    w.sh(&standby, "drbdadm connect mfs");
    w.wait_until(&active, "drbd | grep -q cs:SyncSource", 60);
    action(&standby);
    for node in ["m1", "m2"] {
        w.sh(node, "drbdadm adjust mfs");
    }
    w.sh(&active, "rm /data/drbd/.filler");
}

/// Waits for findings with this id, runs their remedy commands verbatim, and waits until the
/// findings are gone. Each command runs only once for each host.
#[track_caller]
pub fn apply_remedy(w: &LabWorld, id: &str) {
    let begin = Instant::now();
    let mut commands_run = BTreeSet::new();
    loop {
        let findings = find_remedies(w, id);
        if findings.is_empty() && !commands_run.is_empty() {
            return;
        }
        for (host, remedy) in findings {
            // A finding about the other master has no command of its own.
            let Some(command) = command::extract_remedy_command(&remedy) else { continue };
            if commands_run.insert((host.clone(), command.to_owned())) {
                println!("  {id}: {host}: {command}");
                run_remedy_command(w, &host, command);
            }
        }

        assert!(
            begin.elapsed() < REMEDY_TIMEOUT,
            "{id}: told and gone not within {REMEDY_TIMEOUT:?}, after {commands_run:?}"
        );
        thread::sleep(Duration::from_secs(2));
    }
}

/// Returns the host and the remedy of every finding with this id, from `status` or, if it has none,
/// from `doctor`.
fn find_remedies(w: &LabWorld, id: &str) -> Vec<(String, String)> {
    let remedies_from = |command: &str| -> Vec<(String, String)> {
        let report = w.mfsctl(&[command, "--format", "json"], 240).json();
        let findings = report["findings"].as_array().unwrap().iter().filter(|f| f["id"] == id);
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
        findings
            .map(|f| {
                (
                    text(if f["host"].is_string() { &f["host"] } else { &f["subject"] }),
                    text(&f["fix"]),
                )
            })
            .collect()
    };
    let from_status = remedies_from("status");
    if from_status.is_empty() { remedies_from("doctor") } else { from_status }
}

/// Runs a remedy as an operator would and asserts that it succeeds: mfsctl commands locally, with
/// `--yes` if they prompt, and all others on `host`.
#[track_caller]
fn run_remedy_command(w: &LabWorld, host: &str, command: &str) {
    if !command.starts_with("mfsctl ") {
        let (code, text) = w.try_sh(host, command, 120);
        assert!(code == 0, "{host}: {command}: exit {code}: {text}");
        return;
    }
    for part in command.split(" && ") {
        let argv = shlex::split(part).unwrap();
        let argv: Vec<&str> = argv[1..].iter().map(String::as_str).collect();
        if let ["node", "rebuild", node] = argv[..] {
            // On a terminal, the operator would type the node's name.
            w.mfsctl(&["node", "rebuild", node, "--erase", node, "--yes"], 900).assert_exit(0);
            continue;
        }

        let first_run = w.mfsctl(&argv, 900);
        let needs_confirmation =
            first_run.code == Some(3) && first_run.stderr.contains("no terminal to ask on");
        if needs_confirmation {
            w.mfsctl(&[&argv[..], &["--yes"]].concat(), 900)
        } else {
            first_run
        }
        .assert_exit(0);
    }
}

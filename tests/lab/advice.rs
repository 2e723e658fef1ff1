//! Faults whose cure is a command: it is taken from the finding, run as it stands there, and the finding is gone.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use crate::Scenario;
use crate::doctor::{ALWAYS, active, standby, until_only};
use crate::harness::World;

#[path = "../docs/command.rs"]
mod command;

/// Longest time from a fault, or from its cure, until it is told, or no longer told.
const SEEN_WITHIN: Duration = Duration::from_secs(240);
pub const SYNCED: &str = "drbd | grep -q 'cs:Connected.*ds:UpToDate/UpToDate'";

pub const SCENARIOS: &[Scenario] = &[
    ("units_that_start_at_boot_and_should_not_or_do_not", |w| {
        w.sh(&standby(w), "systemctl enable moosefs-master; systemctl disable keepalived; touch /etc/systemd/system/mfs-ha.service");
        follow(w, "units-stale");
        follow(w, "master-at-boot");
        follow(w, "not-at-boot");
        until_only(w, ALWAYS);
    }),
    ("a_master_started_by_hand_on_the_standby", |w| {
        let node = standby(w);
        w.sh(&node, "mkdir /data/drbd/mfs && printf 'MFSM NEW' >/data/drbd/mfs/metadata.mfs && chown -R mfs: /data/drbd/mfs");
        w.sh(&node, "mfsmaster -c /etc/mfs/mfsmaster.cfg start");
        follow(w, "master-on-standby");
        w.sh(&node, "! pgrep -x mfsmaster");
        follow(w, "stale-metadata");
        until_only(w, ALWAYS);
    }),
    ("settings_changed_by_hand", |w| {
        let node = standby(w);
        w.sh(&node, "sed -i 's/^CHANGELOG_SAVE_MODE.*/CHANGELOG_SAVE_MODE = 0/' /etc/mfs/mfsmaster.cfg");
        follow(w, "changelog-mode");
        w.sh(&node, "rm /etc/mfs/mfsexports.cfg");
        follow(w, "exports-missing");
        w.sh(&node, "echo '# mine' >>/etc/mfs/mfstopology.cfg");
        follow(w, "standby-unready");
        w.sh(&node, "sed -i 's/^MASTER_HOST.*/MASTER_HOST = m1/' /etc/mfs/mfsmetalogger.cfg");
        follow(w, "master-host-differs");
        w.sh(&node, "mkdir -p /var/lib/mfsctl/pending && touch /var/lib/mfsctl/pending/moosefs-metalogger:reload");
        follow(w, "work-unfinished");
        w.sh("cs", ": >/etc/mfs/mfshdd.cfg");
        follow(w, "no-disks");
        w.sh("cs", "echo '# mine' >>/etc/mfs/mfschunkserver.cfg");
        follow(w, "drift");
        w.sh("cl", "sed -i 's/^172.16.1.47 .*/172.16.1.99 mfsmaster/' /etc/hosts");
        follow(w, "vip-name-wrong");
        w.sh("cl", "sed -i '/ \\/mnt\\/mfs /s/_netdev/_netdev,mfspassword=x/' /etc/fstab && grep -q mfspassword /etc/fstab");
        follow(w, "password-in-fstab");
        until_only(w, ALWAYS);
    }),
    ("the_takeovers_own_files", |w| {
        let node = standby(w);
        w.sh(&node, "echo '# mine' >>/usr/local/sbin/mfs-ha");
        follow(w, "scripts-old");
        w.sh(&node, "rm /usr/local/sbin/mfs-ha");
        follow(w, "takeover-unasked");
        let drop_in = "/etc/systemd/system/moosefs-master.service.d/mfs-ha.conf";
        w.sh(&node, &format!("test -e {drop_in} && rm {drop_in} && systemctl daemon-reload"));
        follow(w, "master-unguarded");
        // As MooseFS's own packages have it.
        let unit = "/etc/systemd/system/moosefs-master.service";
        w.sh(&node, &format!("sed 's/^Type=simple/Type=forking/' /lib/systemd/system/moosefs-master.service >{unit}"));
        w.sh(&node, &format!("grep -q forking {unit} && rm {drop_in} && systemctl daemon-reload"));
        follow(w, "unit-packaged");
        w.sh(&node, &format!("rm {unit} && systemctl daemon-reload"));
        w.sh(&node, &format!("sed -i 's/^TimeoutStopSec=.*/TimeoutStopSec=1800/' {drop_in} && systemctl daemon-reload"));
        follow(w, "unit-timeouts");
        until_only(w, ALWAYS);
    }),
    ("the_takeover_paused_stopped_and_without_votes", |w| {
        w.sh(&standby(w), "systemctl stop mfs-ha");
        follow(w, "takeover-unit-down");
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "advice"], 180).ends(0);
        follow(w, "takeover-hold");
        w.sh(&standby(w), "mfs-ha hold 1800 advice");
        follow(w, "hold-on-one");
        w.sh("cs", "systemctl stop mfs-witness.socket");
        follow(w, "witness-majority-lost");
        w.mfsctl(&["stop", &standby(w), "--yes"], 400).ends(0);
        follow(w, "stopped-on-purpose");
        until_only(w, ALWAYS);
    }),
    ("replication_that_somebody_ended", |w| {
        let node = standby(w);
        w.sh(&node, "drbdadm disconnect mfs");
        follow(w, "drbd-standalone");
        w.wait(&node, SYNCED, 180);
        w.sh(
            &node,
            "sed -i 's/shared-secret .*/shared-secret \"another\";/' /etc/drbd.d/mfs.res; drbdadm disconnect mfs; drbdadm adjust mfs",
        );
        w.wait(&node, "! drbd | grep -q cs:Connected", 60);
        follow(w, "drbd-secret-differs");
        w.wait(&node, SYNCED, 180);
        until_only(w, ALWAYS);
    }),
    ("the_standbys_disk_is_replaced_by_an_empty_one", |w| {
        let node = standby(w);
        w.sh(
            &node,
            "drbdadm down mfs && vgremove -fq vgdrbr && wipefs -qa /dev/ubdb1 && sfdisk -q --delete /dev/ubdb && blkdiscard -fz /dev/ubdb",
        );
        follow(w, "drbd-down");
        w.wait(&node, SYNCED, 600);
        until_only(w, ALWAYS);
    }),
    ("masters_that_do_not_hear_each_other", |w| {
        w.sh(
            &standby(w),
            "sed -i 's/virtual_router_id .*/virtual_router_id 99/' /etc/keepalived/keepalived.conf && systemctl reload keepalived",
        );
        follow(w, "vrrp-two-masters");
        until_only(w, ALWAYS);
    }),
    ("the_other_master_was_elected_during_a_pause", |w| {
        let (before, other) = (active(w), standby(w));
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "advice"], 180).ends(0);
        w.sh(&before, "systemctl stop keepalived");
        w.wait(&other, "grep -qx master /run/mfs-ha/wish", 60);
        follow(w, "wish-after-hold");
        w.sh(&before, "systemctl start keepalived");
        until_only(w, ALWAYS);
        assert_eq!(active(w), other);
    }),
    ("a_resync_that_somebody_paused", |w| {
        while_resyncing(w, |standby| {
            w.sh(standby, "drbdadm pause-sync mfs");
            follow(w, "drbd-sync-paused");
        });
        until_only(w, ALWAYS);
    }),
    ("blocks_that_differ", |w| {
        let node = standby(w);
        // Near the end of the volume, where nothing lies.
        w.sh(
            &node,
            "drbdadm detach mfs && dd if=/dev/urandom of=/dev/vgdrbr/mfs bs=1M seek=480 count=1 conv=fsync status=none; drbdadm attach mfs",
        );
        w.wait(&node, SYNCED, 180);
        w.sh(&active(w), "drbdadm verify mfs");
        w.wait(&node, &format!("! drbd | grep -q cs:Verify && {SYNCED}"), 600);
        follow(w, "drbd-verify-differs");
        until_only(w, ALWAYS);
    }),
    ("something_else_mounted_on_the_standby", |w| {
        // Not on hold the takeover unmounts it by itself.
        w.mfsctl(&["ha", "hold", "--for", "30m", "--reason", "advice"], 180).ends(0);
        w.sh(&standby(w), "mount -t tmpfs tmpfs /data/drbd");
        follow(w, "mounted-not-primary");
        w.mfsctl(&["ha", "release", "--yes"], 180).ends(0);
        until_only(w, ALWAYS);
    }),
    ("a_metalogger_that_lost_its_directory_or_its_copy", |w| {
        let node = standby(w);
        w.sh(&node, "systemctl stop moosefs-metalogger; rm -r /var/lib/mfs; systemctl start moosefs-metalogger || :");
        follow(w, "metalogger-away");
        w.sh(&node, "rm /var/lib/mfs/metadata_ml.mfs.back*");
        follow(w, "metalogger-no-base");
        until_only(w, ALWAYS);
    }),
    ("a_chunkserver_that_does_not_run", |w| {
        w.sh("cs", "systemctl stop moosefs-chunkserver");
        follow(w, "chunkserver-stopped");
        w.sh("cs", "systemctl stop moosefs-chunkserver");
        follow(w, "chunkserver-away-planned");
        // Masked for a moment, systemd does not start it again.
        w.sh("cs", "systemctl mask --runtime moosefs-chunkserver; pkill -KILL -x mfschunkserver; sleep 8; systemctl unmask --runtime moosefs-chunkserver");
        follow(w, "chunkserver-away");
        w.mfsctl(&["maintenance", "on", "cs", "--for", "30m"], 120).ends(0);
        follow(w, "chunkserver-maintenance");
        until_only(w, ALWAYS);
    }),
    ("a_mount_that_is_missing_or_hangs", |w| {
        w.sh("cl", "umount /mnt/mfs");
        follow(w, "mount-missing");
        w.sh("cl", "pkill -STOP -x mfsmount");
        follow(w, "mount-hangs");
        until_only(w, ALWAYS);
    }),
    ("another_host_name", |w| {
        w.sh(&standby(w), "hostname other");
        follow(w, "hostname-differs");
        until_only(w, ALWAYS);
    }),
    ("a_chunk_disk_is_replaced_by_an_empty_one", |w| {
        // Without a file no chunk is missing afterwards.
        w.sh("cl", "mfssettrashtime -r 0 /mnt/mfs >/dev/null; rm -rf /mnt/mfs/*");
        w.sh("cs", "systemctl stop moosefs-chunkserver; umount /mnt/mfs2 && wipefs -qa /dev/ubdc; systemctl start moosefs-chunkserver");
        follow(w, "disk-not-mounted");
        w.sh("cs", "findmnt /mnt/mfs2");
        w.sh("cs", "sed -i /mfs2/d /etc/mfs/mfshdd.cfg; systemctl reload moosefs-chunkserver");
        follow(w, "disk-unused");
        until_only(w, ALWAYS);
    }),
    ("a_full_volume_grows", |w| {
        w.lab().fill(&active(w), "/data/drbd", false).unwrap();
        follow(w, "volume-full");
        w.lab().fill(&active(w), "/data/drbd", true).unwrap();
    }),
];

/// Does something while the standby, which it is given, resynchronises slowly enough for it.
pub fn while_resyncing(w: &World, meanwhile: impl FnOnce(&str)) {
    let (active, standby) = (active(w), standby(w));
    for node in ["m1", "m2"] {
        w.sh(node, "drbdadm disk-options --c-plan-ahead=0 --resync-rate=100k mfs");
    }
    w.sh(&standby, "drbdadm disconnect mfs");
    w.sh(&active, "dd if=/dev/urandom of=/data/drbd/.filler bs=1M count=12 conv=fsync status=none");
    w.sh(&standby, "drbdadm connect mfs");
    w.wait(&active, "drbd | grep -q cs:SyncSource", 60);
    meanwhile(&standby);
    for node in ["m1", "m2"] {
        w.sh(node, "drbdadm adjust mfs");
    }
    w.sh(&active, "rm /data/drbd/.filler");
}

/// Does what `status`, or else `doctor`, advises about each finding of that id, word for word, until none of them is told any more.
#[track_caller]
pub fn follow(w: &World, id: &str) {
    let begin = Instant::now();
    let mut ran = BTreeSet::new();
    loop {
        let told = told(w, id);
        if told.is_empty() && !ran.is_empty() {
            return;
        }
        for (host, fix) in told {
            // What is about the other master only says so.
            let Some(command) = command::command(&fix) else { continue };
            if ran.insert((host.clone(), command.to_owned())) {
                println!("  {id}: {host}: {command}");
                run(w, &host, command);
            }
        }
        assert!(begin.elapsed() < SEEN_WITHIN, "{id}: told and gone not within {SEEN_WITHIN:?}, after {ran:?}");
        thread::sleep(Duration::from_secs(2));
    }
}

/// Host and fix of every finding of that id.
fn told(w: &World, id: &str) -> Vec<(String, String)> {
    let of = |command: &str| -> Vec<(String, String)> {
        let told = w.mfsctl(&[command, "--format", "json"], 240).json();
        let findings = told["findings"].as_array().unwrap().iter().filter(|f| f["id"] == id);
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
        findings.map(|f| (text(if f["host"].is_string() { &f["host"] } else { &f["subject"] }), text(&f["fix"]))).collect()
    };
    let seen = of("status");
    if seen.is_empty() { of("doctor") } else { seen }
}

/// Runs a command where a person would: mfsctl's own here, with a yes to its question, all others on the node.
#[track_caller]
fn run(w: &World, host: &str, command: &str) {
    if !command.starts_with("mfsctl ") {
        let (code, text) = w.try_sh(host, command, 120);
        assert!(code == 0, "{host}: {command}: exit {code}: {text}");
        return;
    }
    for part in command.split(" && ") {
        let words = shlex::split(part).unwrap();
        let words: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        let ran = w.mfsctl(&words, 900);
        let asks = ran.code == Some(3) && ran.err.contains("no terminal to ask on");
        if asks { w.mfsctl(&[&words[..], &["--yes"]].concat(), 900) } else { ran }.ends(0);
    }
}

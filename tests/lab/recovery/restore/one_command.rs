//! Causes each disaster of `docs/disasters.md`, runs the command that `status` prints, and reads all
//! files back. [`STANDBY_SCENARIOS`] lose one volume, and [`VOLUME_SCENARIOS`] both.

use std::thread;
use std::time::Duration;

use super::lost_disk::{replace_disk, replace_machine, write_while_standby_is_down};
use super::{
    RESTORE_TIMEOUT_SECS, active_master, crash_service_under_hold, peer_of, run_on_mounted_volume,
    verify_files, wait_until_in_sync, write_files,
};
use crate::LabScenario;
use crate::chaos::client::{RecorderRun, install_recorder};
use crate::failover::disk_snapshot::{DATA_DISK, DiskSnapshot, SYSTEM_DISK};
use crate::harness::{LabWorld, MfsctlRun, wait_for_exit};
use crate::monitoring::remedies::apply_remedy;
use crate::server::WebhookServer;

const MASTERS: [&str; 2] = ["m1", "m2"];
const VOLUME: &str = "/dev/vgdrbr/mfs";
const STOP_STANDBY: &str = "systemctl stop keepalived mfs-ha-agent mfs-ha && drbdadm down mfs";
/// Replaces the inventory's `vip`, and adds what `adopt` could not recover. c1 keeps the backups.
const OPTIONAL_SECTIONS: &str = r#"vip: {address: 172.16.23.47, command: "echo rollback-token >/dev/null"}
notify: {webhook: "http://172.16.23.254:2580/rollback-hook"}
jobs: {backup: {schedule: daily, nodes: [c1]}, verify: monthly}
"#;

/// Starts a cluster that has a metalogger besides those of the masters.
pub const SETUP: &[LabScenario] = &[("a_cluster_with_a_separate_metalogger", |w| {
    w.edit_inventory("roles: [chunkserver]}", "roles: [chunkserver, metalogger]}");
    w.start_cluster();
    write_files(w, "a");
})];

/// Runs `node rebuild` and `remove-ha` once each, for the release check.
pub const COMMAND_SCENARIOS: &[LabScenario] = &[
    ("the_standby_is_rebuilt", |w| {
        // The cluster has one chunkserver, so files with the default goal would be endangered.
        w.sh("cl", "mfssetgoal 1 /mnt/mfs");
        write_files(w, "a");

        destroy_drbd_metadata(w, peer_of(&active_master(w)));
        recover_as_status_says(w, "volume-needs-rebuild", &["--erase"]);
    }),
    ("remove_ha_leaves_a_single_master_with_all_files", |w| {
        let active = active_master(w);
        w.mfsctl(&["remove-ha", "--yes"], 600).assert_exit(0);

        w.sh(&active, "systemctl -q is-active moosefs-master");
        for master in MASTERS {
            w.sh(master, "! ls -d /sys/block/drbd* && ! pgrep -a 'keepalived|mfs-'");
            w.sh(master, "[ ! -e /usr/local/lib/mfs-ha ]");
        }
        w.assert_files_are_removed(&[node_files::Removal::WithHa]);
        verify_files(w, "a");
        write_files(w, "b");
    }),
];

pub const STANDBY_SCENARIOS: &[LabScenario] = &[
    ("active_master_is_refused_and_a_healthy_standby_left_alone", |w| {
        wait_until_in_sync(w, 300);
        let active = active_master(w);
        w.mfsctl(&["node", "rebuild", &active, "--force", "--erase", &active], 300)
            .assert_exit(3)
            .assert_output(&["is the active master"]);

        // After a boot, each HA agent tests mfsmaster's configuration at the lowest priority.
        for master in MASTERS {
            w.wait_for_config_trial(master);
        }
        w.mfsctl(&["node", "rebuild", peer_of(&active), "--yes"], 300).assert_nothing_to_do();
    }),
    ("standby_has_invalid_drbd_metadata", |w| {
        let standby = peer_of(&active_master(w));
        destroy_drbd_metadata(w, standby);

        install_recorder(w, &["cl"], "", &[]);
        let busy_client = RecorderRun::start_with_load(w, "cl", "cl", "rebuild".into(), 16);

        run_command_of_finding(w, "volume-needs-rebuild", &["--erase"]);
        busy_client.finish_and_assert_no_loss("rebuild with 16 more writers");

        // These checks log in to the client, whose only CPU is taken by mfsmount during the load.
        assert_recovered(w);
        w.sh(standby, "ls /var/lib/mfsctl-restore/*/volume-erased/metadata.mfs.back");
    }),
    ("standby_has_another_size", |w| {
        let standby = peer_of(&active_master(w));
        w.sh(standby, &format!("{STOP_STANDBY} && lvreduce -q -f -L 400M {VOLUME}"));
        w.sh(standby, &format!("dd if=/dev/zero of={VOLUME} bs=1M count=1 conv=fsync"));
        w.sh(standby, "drbdadm -- --force create-md mfs && drbdadm up mfs");
        recover_as_status_says(w, "volume-needs-rebuild", &["--erase"]);
    }),
    ("standby_has_a_new_disk", |w| {
        replace_disk(w, peer_of(&active_master(w)));
        apply_remedy(w, "volume-needs-rebuild");
        assert_recovered(w);
    }),
    ("standby_is_a_new_machine", |w| {
        replace_machine(w, peer_of(&active_master(w)));
        recover_as_status_says(w, "volume-needs-rebuild", &[]);
    }),
    ("interrupted_rebuild_of_a_rolled_back_standby_continues", |w| {
        let restored = roll_back_lone_master_and_force_a_failover(w);

        let (command, _) =
            complete_confirmations(w, &command_of_finding(w, "master-rolled-back"), false);
        let command = Vec::from_iter(command.iter().map(String::as_str));
        assert_eq!(command, ["node", "rebuild", &restored, "--yes", "--discard", &restored]);

        kill_when(w, &command, &restored, &format!("[ ! -e {VOLUME} ]"));
        w.mfsctl(&command, RESTORE_TIMEOUT_SECS).assert_exit(0);
        assert_recovered(w);
        w.sh(
            &restored,
            "grep -q only-in-snapshot /var/lib/mfsctl-restore/*/volume-erased/changelog*",
        );
    }),
    ("rebuilt_standby_takes_over", |w| {
        w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);
        assert_recovered(w);
    }),
    ("lost_inventory_is_recovered_whole", |w| {
        let _alerts = WebhookServer::start_on(w.listen_at_gateway(2580), &["200 OK\r\n\r\nok"]);
        w.edit_inventory("vip: 172.16.23.47\n", OPTIONAL_SECTIONS);
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
        w.mfsctl(&["tenant", "add", "shop", "--no-password", "--yes"], 600).assert_exit(0);

        let home = w.state_dir().join("new-control-node");
        let path = home.join("inventory.yaml").display().to_string();
        let mfsctl = |args: &[&str]| {
            let child = w.spawn_mfsctl_in_lab_network(&home, "  User root\n", &path, args);
            wait_for_exit(child, Duration::from_secs(300), args).assert_exit(0)
        };

        mfsctl(&["inventory", "recover", "172.16.23.42"]).assert_output(&["secrets again", "drbd"]);
        let from_master = std::fs::read_to_string(&path).unwrap();
        std::fs::remove_file(&path).unwrap();

        mfsctl(&["inventory", "recover", "172.16.23.43"])
            .assert_output(&["vip command", "webhook"]);
        let copy = std::fs::read_to_string(&path).unwrap();
        assert!(copy == from_master && copy.contains("shop"), "{copy}\n{from_master}");
        assert!(!copy.contains("rollback-"), "a secret is in the copy:\n{copy}");

        let secrets = [
            (" secret:", "rollback-drbd-secret"),
            (" auth:", "rollback-auth-code"),
            (" witness_secret:", "rollback-witness-secret"),
            (" command:", "echo rollback-token >/dev/null"),
            (" webhook:", "http://172.16.23.254:2580/rollback-hook"),
        ];
        let enter_secret = |line: &str| match secrets.iter().find(|(key, _)| line.contains(key)) {
            Some((key, value)) => format!(" {key} {value}\n"),
            None => format!("{line}\n"),
        };
        std::fs::write(&path, String::from_iter(copy.lines().map(enter_secret))).unwrap();
        mfsctl(&["provision", "--dry-run"]).assert_nothing_to_do();
    }),
];

pub const VOLUME_SCENARIOS: &[LabScenario] = &[
    ("both_master_machines_are_lost", |w| {
        write_and_replicate(w, "machines");
        w.sh(peer_of(&active_master(w)), "systemctl stop mfs-ha-agent mfs-ha keepalived");
        MASTERS.iter().for_each(|master| replace_machine(w, master));

        recover_as_status_says(w, "volumes-lost", &["--accept-rollback-to"]);
        verify_files(w, "machines");
    }),
    ("both_volumes_are_lost_and_the_restore_is_interrupted", |w| {
        write_and_replicate(w, "volumes");
        w.sh(peer_of(&active_master(w)), "systemctl stop mfs-ha-agent mfs-ha keepalived");
        MASTERS.iter().for_each(|master| replace_disk(w, master));

        let (command, _) = complete_confirmations(w, &command_of_finding(w, "volumes-lost"), false);
        let command = Vec::from_iter(command.iter().map(String::as_str));
        kill_when(w, &command, "m1", "drbd | grep ro:Primary");
        recover_as_status_says(w, "volumes-lost", &["--accept-rollback-to"]);
        verify_files(w, "volumes");
    }),
    ("lost_disk_had_the_newest_metadata", |w| {
        let (lost, standby) = write_while_standby_is_down(w, "newest");
        replace_disk(w, &lost);
        w.mfsctl(&["restore-meta", "--rebuild-volumes", "--erase", "rollback", "--yes"], 300)
            .assert_exit(3)
            .assert_output(&["cannot be reached"]);

        w.lab().boot(standby).unwrap();
        w.wait_until(standby, "drbd | grep ds:Outdated", 240);
        w.mfsctl(&["node", "rebuild", &lost, "--yes"], 300).assert_exit(3);

        recover_as_status_says(w, "volumes-lost", &["--erase", "--accept-rollback-to"]);
        verify_files(w, "newest");
    }),
    ("rolled_back_master_has_the_only_copy_of_some_changes", |w| {
        for metalogger in ["m1", "m2", "cs"] {
            w.sh(metalogger, "systemctl stop moosefs-metalogger");
        }
        let (active, standby) = write_while_standby_is_down(w, "snapshot");
        w.sh(&active, "sync");
        let snapshot = DiskSnapshot::take(w, &active, &[DATA_DISK]);
        w.sh("cl", "for n in $(seq 50); do mkdir /mnt/mfs/later$n; sleep 1; done");

        w.sh(&active, "systemctl disable moosefs-metalogger && sync");
        snapshot.restore(w);
        w.lab().boot(standby).unwrap();
        w.wait_until(&active, "test -e /var/lib/mfs-ha/rolled-back", 120);
        w.wait_until(standby, "drbd | grep ds:Outdated", 240);

        recover_as_status_says(w, "volumes-lost", &["--erase", "--accept-rollback-to"]);
        verify_files(w, "snapshot");
    }),
    ("volume_is_too_full_for_the_restore", |w| {
        write_and_replicate(w, "full");
        let active = crash_service_under_hold(w);
        let fill = "rm -rf /data/drbd/mfs/* /data/drbd/.mfs-ha/reserve; echo kept >/data/drbd/notes; \
                    for size in 1M 4k; do dd if=/dev/zero bs=$size oflag=append conv=notrunc,fsync \
                    of=/data/drbd/filler; done; :";
        run_on_mounted_volume(w, &active, fill);

        let (_, run) = complete_confirmations(w, &restore_command_after_the_pause(w), true);
        run.unwrap().assert_exit(0).assert_output(&["the volume is too full"]);
        w.sh(&active, "for archive in /var/lib/mfsctl-restore/*/other-files.tar; do tar -xOf $archive ./notes; done | grep -x kept");
        assert_recovered(w);
        verify_files(w, "full");
    }),
    ("xfs_repair_fails", |w| {
        write_and_replicate(w, "wiped");
        let active = crash_service_under_hold(w);
        w.sh(&active, "drbdadm primary mfs && dd if=/dev/zero of=/dev/drbd0 bs=1M count=500 conv=fsync && udevadm settle; mfs-ha demote");

        let (_, run) = complete_confirmations(w, &restore_command_after_the_pause(w), true);
        run.unwrap().assert_exit(0).assert_output(&["xfs_repair cannot repair"]);
        assert_recovered(w);
        verify_files(w, "wiped");
    }),
];

/// Restores the active master from a snapshot that it has taken while it served alone, so that its
/// disk is not provably older than its peer's. Makes the peer serve, and returns the restored master.
fn roll_back_lone_master_and_force_a_failover(w: &LabWorld) -> String {
    wait_until_in_sync(w, 300);
    let restored = active_master(w);
    let peer = peer_of(&restored);
    w.lab().cut_power(peer).unwrap();

    w.wait_until("cl", "timeout 15 mkdir -p /mnt/mfs/only-in-snapshot", 120);
    let snapshot = DiskSnapshot::take(w, &restored, &[SYSTEM_DISK, DATA_DISK]);
    let write_past_a_checkpoint = "for n in $(seq 50); do mkdir /mnt/mfs/later$n; sleep 1; done";
    assert_eq!(w.try_sh("cl", write_past_a_checkpoint, 180).0, 0);

    snapshot.restore(w);
    w.lab().boot(peer).unwrap();
    w.wait_until(&restored, "test -e /var/lib/mfs-ha/rolled-back", 120);
    w.wait_until(peer, "drbd | grep cs:WFConnection", 120);

    w.mfsctl(&["failover", "--force", "--to", peer, "--dead", &restored], 300).assert_exit(0);
    restored
}

/// Writes a set of files, and gives the metaloggers time to learn of it.
fn write_and_replicate(w: &LabWorld, set: &str) {
    wait_until_in_sync(w, 300);
    write_files(w, set);
    thread::sleep(Duration::from_secs(3));
}

/// Returns the arguments of the first mfsctl command in the advice of a finding.
fn command_of_finding(w: &LabWorld, id: &str) -> String {
    command_in_status(w, |finding| finding["id"] == id)
}

/// Lets the HA agents try to serve a damaged volume, and returns the restore that `status` advises.
fn restore_command_after_the_pause(w: &LabWorld) -> String {
    for master in MASTERS {
        w.sh(master, "mfs-ha unhold");
    }
    command_in_status(w, |finding| {
        let first_command = finding["fix"].as_str().and_then(|fix| fix.split_once("`mfsctl "));
        first_command.is_some_and(|(_, command)| {
            command.starts_with("restore-meta") && !command.starts_with("restore-meta --list")
        })
    })
}

fn command_in_status(w: &LabWorld, is_wanted: impl Fn(&serde_json::Value) -> bool) -> String {
    for _ in 0..30 {
        let status = w.mfsctl(&["status", "--format", "json"], 120).json();
        let findings = status["findings"].as_array().unwrap();
        if let Some(finding) = findings.iter().find(|finding| is_wanted(finding)) {
            let (_, rest) = finding["fix"].as_str().unwrap().split_once("`mfsctl ").unwrap();
            return rest.split('`').next().unwrap().to_owned();
        }
        thread::sleep(Duration::from_secs(2));
    }
    panic!("status names no command:\n{}", w.mfsctl(&["status"], 120).stdout);
}

/// Adds `--yes` to `command`, and then each confirmation that mfsctl asks for. Returns the complete
/// arguments, and the last run if it `may_finish`. Otherwise it stops after one confirmation.
pub(super) fn complete_confirmations(
    w: &LabWorld,
    command: &str,
    may_finish: bool,
) -> (Vec<String>, Option<MfsctlRun>) {
    let mut args = Vec::from_iter(command.split(' ').chain(["--yes"]).map(str::to_owned));
    loop {
        let run = w.mfsctl(&Vec::from_iter(args.iter().map(String::as_str)), RESTORE_TIMEOUT_SECS);
        let Some((_, flag)) = run.stderr.split_once("--yes is not enough for this: add ") else {
            println!("{}{}", run.stdout, run.stderr);
            return (args, Some(run));
        };

        args.extend(flag.split_whitespace().take(2).map(str::to_owned));
        if !may_finish {
            return (args, None);
        }
    }
}

/// Stops the standby, and overwrites the end of its volume, where DRBD keeps its metadata.
fn destroy_drbd_metadata(w: &LabWorld, standby: &str) {
    let last_mib = format!("$(($(blockdev --getsize64 {VOLUME}) / 1048576 - 1))");
    let overwrite = format!("dd if=/dev/zero of={VOLUME} bs=1M seek={last_mib} count=1 conv=fsync");
    w.sh(standby, &format!("{STOP_STANDBY} && {overwrite}"));
}

/// Runs the command of the finding `id`, and asserts that the cluster has recovered.
fn recover_as_status_says(w: &LabWorld, id: &str, confirmations: &[&str]) {
    run_command_of_finding(w, id, confirmations);
    assert_recovered(w);
}

/// Runs the command of the finding `id`, and asserts that it has asked for the `confirmations` that
/// `--yes` must not give.
fn run_command_of_finding(w: &LabWorld, id: &str, confirmations: &[&str]) {
    let (args, run) = complete_confirmations(w, &command_of_finding(w, id), true);
    run.unwrap().assert_exit(0);
    for flag in confirmations {
        assert!(args.iter().any(|arg| arg == flag), "{flag} was not required: {args:?}");
    }
}

fn assert_recovered(w: &LabWorld) {
    w.wait_until_healthy(120);
    w.mfsctl(&["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
    verify_files(w, "a");
}

/// Starts mfsctl, and kills it as soon as `condition` holds on `node`.
fn kill_when(w: &LabWorld, args: &[&str], node: &str, condition: &str) {
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), args);
    w.wait_until(node, condition, 300);
    child.kill().unwrap();
    wait_for_exit(child, Duration::from_secs(10), args);
    w.wait_until_unlocked(MASTERS);
}

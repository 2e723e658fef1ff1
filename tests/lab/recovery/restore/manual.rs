//! Follows the manual procedures of `docs/disasters.md`. [`run_printed`] runs a command only if that
//! page prints it, so the page cannot change without these scenarios.

use std::process::Command;
use std::thread;
use std::time::Duration;

use super::one_command::complete_confirmations;
use super::{
    RESTORE_TIMEOUT_SECS, active_master, crash_service_under_hold, create_backup, peer_of,
    verify_files, wait_until_in_sync, write_files,
};
use crate::LabScenario;
use crate::failover::split_brain::{cut_replication_link, write_on_both_sides};
use crate::harness::LabWorld;

const PAGE: &str = include_str!("../../../../docs/disasters.md");
const MASTERS: [&str; 2] = ["m1", "m2"];
const SCRATCH: &str = "/var/tmp/restore";
/// The directory of the backup in the page's examples.
const BACKUP: &str = "/backup/mfs/prod-20261123T221500Z";
const BUILD: &str = "mfsmaster -c restore.cfg restore";
const COPY_VOLUME: &str = "cd /data/drbd/mfs && cp changelog.*.mfs /var/tmp/restore && \
                           cp $(ls metadata.mfs metadata.mfs.back | head -n 1) /var/tmp/restore/metadata.mfs.back";
const DELETION_LIMITS: &str = "CHUNKS_SOFT_DEL_LIMIT: 1, CHUNKS_HARD_DEL_LIMIT: 1";

pub const SCENARIOS: &[LabScenario] = &[
    ("crash_of_mfsmaster_is_worked_around_with_the_previous_metadata", |w| {
        w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);
        write_files(w, "previous");
        crash_service_under_hold(w);
        stop_service(w);
        create_scratch(w, "m1");
        w.sh("m1", &format!("{COPY_VOLUME} && cp /data/drbd/mfs/*.back.1 {SCRATCH}"));
        renumber(w, "m1");
        w.sh("m1", &format!("mv {SCRATCH}/metadata.mfs.back.1 /root"));
        assert_build_crashes(w, "m1");

        w.sh("m1", &format!("cp /root/metadata.mfs.back.1 {SCRATCH}/metadata.mfs.back"));
        build_metadata(w, "m1");
        resume_service(w, "previous");
    }),
    ("crash_of_mfsmaster_is_worked_around_in_a_backup", |w| {
        write_files(w, "crash");
        let standby = peer_of(&active_master(w));
        copy_backup_to_scratch(w, standby);
        renumber(w, standby);
        assert_build_crashes(w, standby);

        let newest = newest_change(w, standby);
        let script = PAGE.lines().skip_while(|line| line.trim() != "first=4994");
        let script = Vec::from_iter(script.take_while(|line| !line.is_empty())).join("\n");
        run_in_scratch(w, standby, &script);
        run_in_scratch(w, standby, &format!("chown -R mfs: {SCRATCH} && {BUILD}"));
        assert_built_version(w, standby, newest + 1);
    }),
    ("command_for_old_releases_builds_the_metadata", |w| {
        let standby = peer_of(&active_master(w));
        copy_backup_to_scratch(w, standby);
        let newest = newest_change(w, standby);
        prepare_build(w, standby);

        let setting = printed("MATOML_LISTEN_PORT = none");
        let start = printed("mfsmaster -n -f -a -c restore.cfg start");
        let script = format!("echo {setting} >>restore.cfg; {start} || :");
        let output = run_in_scratch(w, standby, &script);
        assert!(output.contains("none"), "{output}");
        assert_built_version(w, standby, newest + 1);
    }),
    ("metadata_is_restored_by_hand_from_the_volume", |w| {
        write_files(w, "volume");
        stop_service(w);
        create_scratch(w, "m1");
        w.sh("m1", COPY_VOLUME);

        build_metadata(w, "m1");
        install_and_serve(w, "volume");
    }),
    ("metadata_is_restored_by_hand_from_a_metalogger", |w| {
        write_files(w, "metalogger");
        w.wait_until("m1", "[ -s /var/lib/mfs/metadata_ml.mfs.back ]", 180);
        thread::sleep(Duration::from_secs(3));
        stop_service(w);
        w.sh("m1", "rm /data/drbd/mfs/*");

        create_scratch(w, "m1");
        w.sh("m1", &format!("cp /var/lib/mfs/metadata_ml.mfs.back {SCRATCH}/metadata.mfs.back"));
        w.sh("m1", &format!("cp /var/lib/mfs/changelog_ml*.mfs {SCRATCH}"));
        build_metadata(w, "m1");
        install_and_serve(w, "metalogger");
    }),
    ("metadata_is_restored_by_hand_from_a_backup", |w| {
        write_files(w, "backup");
        copy_backup_to_scratch(w, "m1");
        stop_service(w);
        w.sh("m1", "rm /data/drbd/mfs/*");

        build_metadata(w, "m1");
        install_and_serve(w, "backup");
    }),
    ("deleted_files_are_rescued_with_an_old_backup", |w| {
        w.sh("cl", "mkdir /mnt/mfs/rescued && mfssettrashtime 0 /mnt/mfs/rescued");
        write_files(w, "rescued");
        let backup = create_backup(w);
        write_files(w, "newer");
        w.sh("cl", "rm -r /mnt/mfs/rescued");

        let with_limits = format!("  master: {{{}, ", printed(DELETION_LIMITS));
        w.edit_inventory("  master: {", &with_limits);
        run_confirmed(w, printed("provision --only master-config,serving"));
        run_confirmed(w, printed("stop clients"));
        run_confirmed(w, &format!("restore-meta --from {}", backup.display()));
        run_confirmed(w, "start cl");
        w.wait_until("cl", "cp -r /mnt/mfs/rescued /root", 120);

        let master = active_master(w);
        let saved = w.sh(&master, "ls -dt /var/lib/mfsctl-restore/*/volume | head -n 1");
        run_confirmed(w, "stop clients");
        run_confirmed(w, &format!("restore-meta --from {master}:{}", saved.trim()));
        run_confirmed(w, printed("start clients"));

        w.sh("cl", "cp -r /root/rescued /mnt/mfs");
        w.edit_inventory(&with_limits, "  master: {");
        run_confirmed(w, "provision");
        w.wait_until_healthy(300);
        verify_files(w, "rescued");
        verify_files(w, "newer");
    }),
    ("split_brain_is_healed_by_hand", |w| {
        cut_replication_link(w);
        write_on_both_sides(w);
        let (discarded, kept) = ("m1", "m2");

        run_printed(w, &MASTERS, r#"mfs-ha hold 3600 "split brain""#);
        run_printed(w, &[discarded], "mfs-ha demote");
        for save in ["mfs-ha save-side", "mfs-ha save-image"] {
            assert!(run_printed(w, &[discarded], save).contains("saved=/"));
        }

        for master in [kept, discarded] {
            w.try_sh(master, printed("drbdadm disconnect mfs"), 60);
        }
        run_printed(w, &[discarded], "drbdadm secondary mfs");
        run_printed(w, &[discarded], "drbdadm connect --discard-my-data mfs");
        run_printed(w, &[kept], "drbdadm connect mfs");
        wait_until_in_sync(w, 300);

        run_printed(w, &MASTERS, "mfs-ha release");
        run_printed(w, &MASTERS, "mfs-ha unhold");
        run_printed(w, &[kept], "mfs-ha wait-serving 600");
        w.sh("cl", "grep -x two3 /mnt/mfs/two3");
        verify_files(w, "newer");
    }),
    ("metadata_is_taken_out_of_a_block_image", |w| {
        let steps = [
            "sha256sum -c SHA256SUMS",
            "cp --sparse=always volume.img work.img",
            "xfs_repair -f work.img",
            "mkdir mnt",
            "mount -t xfs -o loop,nouuid work.img mnt",
        ];
        let steps = steps.map(printed).join(" && ");
        let check = "mfsmetadump mnt/mfs/metadata.mfs* | grep -c version && grep -l one20 mnt/mfs/changelog*";

        let script =
            format!("cd /var/lib/mfs-ha/split-brain/images/*/ && {steps} && {check} && umount mnt");
        let (code, output) = w.try_sh("m1", &script, 600);
        assert_eq!(code, 0, "{output}");
    }),
    ("master_without_the_ha_agent_is_restored_from_a_backup", |w| {
        write_files(w, "single");
        let master = active_master(w);
        copy_backup_to_scratch(w, &master);
        run_confirmed(w, "remove-ha");

        w.sh(peer_of(&master), "systemctl stop moosefs-metalogger");
        w.sh(&master, "systemctl stop moosefs-metalogger moosefs-master");
        build_metadata(w, &master);
        let install = format!(
            "mkdir /root/old && mv DATA_PATH/metadata* DATA_PATH/changelog* /root/old && \
             cp {SCRATCH}/metadata.mfs DATA_PATH && {}",
            printed("chown mfs: DATA_PATH/metadata.mfs")
        );
        w.sh(&master, &install.replace("DATA_PATH", "/var/lib/mfs"));
        w.sh(&master, "systemctl start moosefs-master");
        verify_files(w, "single");
    }),
];

/// Returns `text`, after asserting that the page prints it.
#[track_caller]
fn printed(text: &str) -> &str {
    assert!(PAGE.contains(text), "docs/disasters.md does not print: {text}");
    text
}

/// Runs a command of the page on each of `nodes`, and returns the output.
#[track_caller]
fn run_printed(w: &LabWorld, nodes: &[&str], command: &str) -> String {
    let mut all_output = String::new();
    for node in nodes {
        let (code, output) = w.try_sh(node, printed(command), RESTORE_TIMEOUT_SECS);
        assert_eq!(code, 0, "{node}: {command}: {output}");
        all_output += &output;
    }
    all_output
}

/// Runs an mfsctl command with every confirmation that it asks for.
fn run_confirmed(w: &LabWorld, command: &str) {
    let (_, run) = complete_confirmations(w, command, true);
    run.unwrap().assert_exit(0);
}

#[track_caller]
fn run_in_scratch(w: &LabWorld, node: &str, command: &str) -> String {
    w.sh(node, &format!("{} || exit\n{command}", printed("cd /var/tmp/restore")))
}

fn create_scratch(w: &LabWorld, node: &str) {
    w.sh(node, &format!("rm -rf {SCRATCH}"));
    run_printed(w, &[node], "install -d /var/tmp/restore");
}

/// Makes a backup, uploads it to `node`, and copies it into a new scratch directory.
fn copy_backup_to_scratch(w: &LabWorld, node: &str) {
    let archive = Command::new("tar").arg("-C").arg(create_backup(w)).args(["-c", "."]).output();
    let unpack = format!("rm -rf {BACKUP} && mkdir -p {BACKUP} && tar -C {BACKUP} -x");
    assert_eq!(w.try_sh_with_input(node, &unpack, &archive.unwrap().stdout, 120).0, 0);

    create_scratch(w, node);
    let steps = [
        &format!("cd {BACKUP}"),
        "sha256sum -c SHA256SUMS",
        "cp metadata* changelog* /var/tmp/restore",
    ];
    w.sh(node, &steps.map(printed).join(" && "));
}

/// Gives the metadata in the scratch directory a version that makes mfsmaster crash.
fn renumber(w: &LabWorld, node: &str) {
    let command = format!("cd {SCRATCH} && python3 - metadata.mfs.back");
    let (code, output) = w.try_sh_with_input(node, &command, include_bytes!("renumber.py"), 60);
    assert_eq!(code, 0, "{output}");
}

fn assert_build_crashes(w: &LabWorld, node: &str) {
    prepare_build(w, node);
    let output = run_in_scratch(w, node, &format!("{BUILD}; echo status $?"));
    assert!(output.contains(printed("Floating point exception")), "{output}");
}

fn prepare_build(w: &LabWorld, node: &str) {
    run_printed(w, &[node], "chown -R mfs: /var/tmp/restore");
    let setting = printed("DATA_PATH = /var/tmp/restore");
    run_in_scratch(w, node, &format!("echo {setting} >restore.cfg"));
}

/// Follows part 2, from its third step.
fn build_metadata(w: &LabWorld, node: &str) {
    let newest = newest_change(w, node);
    prepare_build(w, node);
    run_in_scratch(w, node, printed(BUILD));
    assert_built_version(w, node, newest + 1);
}

fn newest_change(w: &LabWorld, node: &str) -> u64 {
    let print = "cat changelog* | cut -d: -f1 | sort -n | tail -n 1";
    run_in_scratch(w, node, print).trim().parse().unwrap()
}

#[track_caller]
fn assert_built_version(w: &LabWorld, node: &str, version: u64) {
    let header = run_in_scratch(w, node, printed("mfsmetadump metadata.mfs | head -n 2"));
    assert!(header.contains(&format!("version: {version} ")), "not {version}: {header}");
}

/// Follows part 1, and leaves the volume mounted on m1.
fn stop_service(w: &LabWorld) {
    wait_until_in_sync(w, 300);
    run_printed(w, &MASTERS, "mfs-ha hold 3600 by-hand");
    run_printed(w, &metaloggers(w), "systemctl stop moosefs-metalogger");
    run_printed(w, &MASTERS, "mfs-ha demote");

    let output = run_printed(w, &["m1"], "mfs-ha open-volume");
    assert!(output.contains(printed("mounted=/data/drbd")), "{output}");
}

/// Follows part 3, and asserts that the cluster is healthy and has the files of `set`.
fn install_and_serve(w: &LabWorld, set: &str) {
    w.sh(
        "m1",
        &format!(
            "cd /data/drbd && mv mfs before-{set} && mkdir mfs && cp {SCRATCH}/metadata.mfs mfs"
        ),
    );
    run_printed(w, &["m1"], "chown -R mfs: /data/drbd/mfs");
    resume_service(w, set);
}

/// Follows part 3, from its third step.
fn resume_service(w: &LabWorld, set: &str) {
    run_printed(w, &["m1"], "mfs-ha demote");
    run_printed(w, &MASTERS, "mfs-ha clear-fault restored; mfs-ha unhold");

    for node in metaloggers(w) {
        w.sh(node, "cd /var/lib/mfs && mv metadata_ml.* changelog_ml* $(mktemp -d)");
    }
    assert_eq!(run_printed(w, &["m1"], "mfs-ha wait-serving 600"), "");
    run_printed(w, &metaloggers(w), "systemctl start moosefs-metalogger");

    verify_files(w, set);
    w.wait_until_healthy(300);
}

fn metaloggers(w: &LabWorld) -> Vec<&str> {
    let nodes = w.lab().spec().nodes.iter().map(|node| node.name.as_str());
    nodes
        .filter(|node| w.try_sh(node, "systemctl is-enabled moosefs-metalogger", 60).0 == 0)
        .collect()
}

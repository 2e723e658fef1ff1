//! Damages the metadata files in every known way while a client writes. Each case must give a clear
//! message, lose nothing, and be finished by a second run.

use super::{
    METADATA_DIR, METALOGGER_DIR, RESTORE, RESTORE_TIMEOUT_SECS, active_master,
    assert_nothing_lost, assert_writes_resume, crash_service_under_hold, create_backup,
    find_source, hold_both_masters, last_change_id, list_restore_sources, peer_of,
    restore_chosen_source, run_on_mounted_volume, start_recorder, verify_files, write_files,
};
use crate::LabScenario;
use crate::harness::LabWorld;

/// The kinds of damage to the volume from which a restore recovers unaided, as name, shell command
/// and the text that `--list` prints about the volume.
const RECOVERABLE_DAMAGE: &[(&str, &str, &str)] = &[
    (
        "corrupt header",
        "for f in metadata.mfs*; do printf 'GIF89a..' | dd of=$f conv=notrunc status=none; done",
        "is damaged: it begins with \"GIF89a",
    ),
    (
        "truncated file",
        "for f in metadata.mfs*; do truncate -s -40 $f; done",
        "is truncated, or is not metadata",
    ),
    ("root-owned files", "chown root:root . ./*; chmod 0600 ./*", ""),
    ("empty directory", "rm -f ./*", "it has no metadata"),
    // The package installs a file of this name, which would be an EMPTY file system.
    (
        "only metadata.mfs.empty",
        "rm -f ./*; printf 'MFSM NEW' >metadata.mfs.empty",
        "is an EMPTY file system",
    ),
];
/// Overwrites the name of a metadata section. The file stays intact at both ends, so only mfsmaster
/// itself can detect the damage. A wrong section length would not do: 3.0.117 ignores it, and the
/// restore succeeded with 0xff… in its place.
///
/// The empty metadata file of a new file system is deleted, because with all changes since the
/// first it would be a valid source.
const CORRUPT_SECTION_NAME: &str = "find . -name 'metadata.mfs*' ! -size +99c -delete; for f in \
                                    $(find . -name 'metadata.mfs*' -size +99c); do printf \
                                    '\\377\\377\\377\\377\\377\\377\\377\\377' | dd of=$f bs=1 \
                                    seek=24 conv=notrunc status=none; done";

pub const SCENARIOS: &[LabScenario] = &[
    ("damaged_volume_is_restored_without_loss", |w| {
        let client = start_recorder(w, "mended");
        for (name, damage, why) in RECOVERABLE_DAMAGE {
            let active = crash_service_under_hold(w);
            run_on_mounted_volume(w, &active, &format!("cd {METADATA_DIR} && {damage}; cd /"));
            let listed = list_restore_sources(w);
            let volume = find_source(&listed, "volume");
            assert!(volume["reason"].as_str().unwrap().contains(why), "{name}: {volume:#}");
            let done = restore_chosen_source(w, &listed, &[]);
            println!(
                "  {name}: {}; restored in {:.1} s",
                volume["reason"],
                done.elapsed.as_secs_f64()
            );
            assert_writes_resume(&client);
        }
        assert_nothing_lost(&client.finish());
    }),
    ("internally_corrupt_metadata_is_rejected_and_another_source_is_used", |w| {
        let client = start_recorder(w, "inside");
        let active = crash_service_under_hold(w);
        run_on_mounted_volume(
            w,
            &active,
            &format!("cd {METADATA_DIR} && {CORRUPT_SECTION_NAME}; cd /"),
        );

        let before = volume_checksums(w, &active);
        let planned =
            w.mfsctl(&["restore-meta", "--dry-run", "--format", "json"], 300).assert_exit(0).json();
        let version = planned["choice"]["restores_to"].to_string();
        let words = [
            "unknown section found",
            "metadata.mfs.back: not used",
            "everything is as before",
            "--from",
        ];

        w.mfsctl(
            &[RESTORE, &["--from", "volume", "--accept-rollback-to", &version]].concat(),
            RESTORE_TIMEOUT_SECS,
        )
        .assert_exit(6)
        .assert_output(&words);

        // The restore took the test's hold for that of an interrupted restore, and released it.
        hold_both_masters(w);
        assert_eq!(volume_checksums(w, &active), before);

        // The metalogger is unaffected and runs again after the rollback.
        let logger = peer_of(&active);
        w.wait_until(logger, "systemctl is-active -q moosefs-metalogger", 60);
        let planned = w
            .mfsctl(&["restore-meta", "--dry-run", "--format", "json", "--from", logger], 300)
            .assert_exit(0)
            .json();
        let done = restore_chosen_source(w, &planned, &["--from", logger]);
        println!("  restored from {logger} in {:.1} s", done.elapsed.as_secs_f64());
        assert_writes_resume(&client);
        assert_nothing_lost(&client.finish());
    }),
    ("unfillable_gap_is_reported_before_any_change", |w| {
        write_files(w, "kept");
        let path = create_backup(w);
        let active = crash_service_under_hold(w);

        // Remove the same four changes from every copy.
        let last = last_change_id(w, &active);
        let cut = format!(
            "for f in changelog*[0-9].mfs; do awk -F: '$1 < {} || $1 > {}' $f >/tmp/cut && cat \
             /tmp/cut >$f; done",
            last - 9,
            last - 6
        );
        run_on_mounted_volume(w, &active, &format!("cd {METADATA_DIR} && {cut}; cd /"));
        for node in ["m1", "m2"] {
            w.sh(node, &format!("systemctl stop moosefs-metalogger; cd {METALOGGER_DIR} && {cut}"));
        }

        let before = volume_checksums(w, &active);
        w.mfsctl(RESTORE, 300).assert_exit(3).assert_output(&[
            "Lost:",
            "changes",
            "--accept-rollback-to",
        ]);
        assert_eq!(volume_checksums(w, &active), before);

        // The backup has these changes, so nothing that existed at its time is lost.
        let from = path.to_str().unwrap();
        let planned = w
            .mfsctl(&["restore-meta", "--dry-run", "--format", "json", "--from", from], 300)
            .assert_exit(0)
            .json();
        let version = planned["choice"]["restores_to"].to_string();
        w.mfsctl(
            &["restore-meta", "--yes", "--from", from, "--accept-rollback-to", &version],
            RESTORE_TIMEOUT_SECS,
        )
        .assert_exit(0);
        verify_files(w, "kept");
    }),
    ("full_disk_is_reported_and_restore_succeeds_with_free_space", |w| {
        let client = start_recorder(w, "full");
        let active = crash_service_under_hold(w);
        run_on_mounted_volume(
            w,
            &active,
            &format!("cd {METADATA_DIR} && rm -f metadata.mfs*; cd /"),
        );

        let before = volume_checksums(w, &active);
        // First fill the restore's working directory on both masters, then the volume itself.
        for node in ["m1", "m2"] {
            w.lab().fill_file_system(node, "/var/lib", false).unwrap();
        }

        let full = w.mfsctl(RESTORE, RESTORE_TIMEOUT_SECS);
        println!(
            "  {:?}: {}",
            full.code,
            full.stderr
                .lines()
                .find(|l| l.contains("MiB") || l.contains("No space"))
                .unwrap_or("?")
        );
        assert!(
            matches!(full.code, Some(3 | 4 | 6)),
            "{:?}\n{}\n{}",
            full.code,
            full.stdout,
            full.stderr
        );
        assert!(
            full.stderr.contains("MiB are needed") || full.stderr.contains("No space left"),
            "{}",
            full.stderr
        );

        for node in ["m1", "m2"] {
            w.lab().fill_file_system(node, "/var/lib", true).unwrap();
        }
        assert_eq!(volume_checksums(w, &active), before);

        run_on_mounted_volume(
            w,
            &active,
            "fallocate -l $(($(df -Pk /data/drbd | awk 'NR == 2 { print $4 }') - 20480))k \
             /data/drbd/filler",
        );
        w.mfsctl(RESTORE, RESTORE_TIMEOUT_SECS).assert_exit(6).assert_output(&[
            "/data/drbd has",
            "MiB are needed",
            "everything is as before",
        ]);

        // The restore took the test's hold for its own, and released it.
        hold_both_masters(w);
        run_on_mounted_volume(w, &active, "rm -f /data/drbd/filler");
        assert_eq!(volume_checksums(w, &active), before);

        restore_chosen_source(w, &list_restore_sources(w), &[]);
        assert_writes_resume(&client);
        assert_nothing_lost(&client.finish());
        assert_eq!(count_running_masters(w), 1);
    }),
];

/// Returns the checksums of the metadata files and changelogs on the volume, while nobody serves.
fn volume_checksums(w: &LabWorld, node: &str) -> String {
    w.sh(
        node,
        &format!(
            "mfs-ha open-volume >/dev/null && cd {METADATA_DIR} && sha256sum metadata* changelog* \
             2>/dev/null; cd /; mfs-ha demote >/dev/null"
        ),
    )
}

/// Waits until a master serves, then returns the number of masters on which mfsmaster runs.
fn count_running_masters(w: &LabWorld) -> usize {
    let _ = active_master(w);
    ["m1", "m2"].iter().filter(|node| w.try_sh(node, "pgrep -x mfsmaster", 30).0 == 0).count()
}

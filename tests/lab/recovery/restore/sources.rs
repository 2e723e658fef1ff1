//! Tests which source a restore uses when the volume is empty: the better metalogger, the only
//! metalogger, or a backup.

use std::collections::BTreeSet;

use super::{
    METADATA_DIR, METALOGGER_DIR, active_master, assert_nothing_lost, assert_writes_resume,
    crash_service_under_hold, create_backup, find_source, hold_both_masters, list_restore_sources,
    restore_chosen_source, run_on_mounted_volume, start_recorder, wait_until_in_sync,
};
use crate::LabScenario;
use crate::harness::LabWorld;

/// The kinds of damage to the metalogger of m1, as name, shell command and the text that `--list`
/// prints about it.
const METALOGGER_DAMAGE: &[(&str, &str, &str)] = &[
    // The gap is near the end, because changes older than the metadata file are not needed.
    (
        "gap",
        "f=changelog_ml.0.mfs; n=$(wc -l <$f); sed -i \"$((n - 15)),$((n - 6))d\" $f",
        "it lacks changes",
    ),
    (
        "foreign",
        "for f in metadata_ml.mfs.back*; do printf '\\1\\2\\3\\4\\5\\6\\7\\10' | dd of=$f bs=1 \
         seek=16 conv=notrunc status=none; done",
        "belongs to another file system",
    ),
    ("gone", "rm -rf ./*", "it has no metadata"),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("destroyed_volume_is_restored_from_the_undamaged_metalogger", |w| {
        let client = start_recorder(w, "ill");
        for (name, damage, why) in METALOGGER_DAMAGE {
            let active = crash_service_under_hold(w);
            run_on_mounted_volume(w, &active, &format!("rm -rf {METADATA_DIR}"));
            w.sh(
                "m1",
                &format!("systemctl stop moosefs-metalogger; cd {METALOGGER_DIR} && {damage}"),
            );

            let listed = list_restore_sources(w);
            let ill = find_source(&listed, "m1");
            assert!(ill["reason"].as_str().unwrap().contains(why), "{name}: {ill:#}");
            assert_eq!(listed["choice"]["from"], "m2", "{name}: {listed:#}");

            let done = restore_chosen_source(w, &listed, &[]);
            println!("  {name}: restored in {:.1} s", done.elapsed.as_secs_f64());
            assert_writes_resume(&client);

            // The metalogger runs again and downloads a fresh copy.
            w.wait_until(
                "m1",
                &format!(
                    "systemctl is-active -q moosefs-metalogger && test -s \
                     {METALOGGER_DIR}/metadata_ml.mfs.back"
                ),
                120,
            );
        }
        assert_nothing_lost(&client.finish());
    }),
    ("restore_from_backup_loses_exactly_the_reported_changes", |w| {
        w.sh("cl", "rm -f /root/stop /root/made; rm -rf /mnt/mfs/counted; mkdir /mnt/mfs/counted");
        // Write numbered files that contain the checksum of their number. A name is logged once its
        // file is synced.
        let load = "n=0; while [ ! -e /root/stop ]; do n=$((n + 1)); f=/mnt/mfs/counted/$n; echo \
                    $n | sha256sum >$f && sync $f && echo $n >>/root/made; sleep 0.1; done";
        w.sh("cl", &format!("setsid sh -c '{load}' >/dev/null 2>&1 </dev/null &"));
        w.wait_until("cl", "[ $(wc -l </root/made) -ge 20 ]", 120);
        let path = create_backup(w);
        w.wait_until(
            "cl",
            &format!("[ $(wc -l </root/made) -ge {} ]", acknowledged_files(w).len() + 20),
            120,
        );
        w.sh("cl", "touch /root/stop; sleep 3; sync");
        let made = acknowledged_files(w);
        let active = active_master(w);
        wait_until_in_sync(w, 300);
        hold_both_masters(w);
        w.sh(&active, "pkill -9 -x mfsmaster; sleep 2; mfs-ha demote");
        // Read the changes since the backup, only to compute the expected loss.
        let all = "mfs-ha open-volume >/dev/null && cat $(ls /data/drbd/mfs/changelog.*.mfs | sort \
                   -t. -k2nr) && mfs-ha demote >/dev/null";
        let changes = w.sh(&active, all);
        run_on_mounted_volume(
            w,
            &active,
            &format!("rm -rf {METADATA_DIR} /data/drbd/.mfs-ha /data/drbd/.mfsctl-restore"),
        );
        for node in ["m1", "m2"] {
            w.sh(
                node,
                &format!(
                    "systemctl stop moosefs-metalogger; rm -rf {METALOGGER_DIR}/* \
                     /var/lib/mfsctl-restore /var/lib/mfs-ha/split-brain"
                ),
            );
        }
        w.mfsctl(&["restore-meta", "--list"], 300)
            .assert_exit(1)
            .assert_output(&["there is nothing to restore from", "--backups"]);
        let from = path.to_str().unwrap();
        let planned = w
            .mfsctl(&["restore-meta", "--dry-run", "--format", "json", "--backups", from], 300)
            .assert_exit(0)
            .json();
        let version = planned["choice"]["restores_to"].as_u64().unwrap();
        assert_eq!(planned["choice"]["from"], from, "{planned:#}");
        let stated = planned["choice"]["loss"]["unknown"].as_str().unwrap();
        assert!(stated.contains("after the backup are missing"), "{stated}");
        // The restore is refused unless the loss is accepted, and for exactly this version.
        let backups = ["restore-meta", "--yes", "--backups", from];
        w.mfsctl(&backups, 300)
            .assert_exit(3)
            .assert_output(&["after the backup", "--accept-rollback-to"]);
        w.mfsctl(&[&backups[..], &["--accept-rollback-to", "1"]].concat(), 300).assert_exit(3);
        let accepted = version.to_string();
        let done = w
            .mfsctl(
                &[&backups[..], &["--accept-rollback-to", &accepted]].concat(),
                super::RESTORE_TIMEOUT_SECS,
            )
            .assert_exit(0);
        println!(
            "  restored from the backup in {:.1} s, to version {version}",
            done.elapsed.as_secs_f64()
        );

        // Exactly the changes from that version on are lost.
        let lost = changes.lines().filter_map(|line| {
            let (number, rest) = line.split_once(": ")?;
            let name = rest.split_once("|CREATE(")?.1.split(',').nth(1)?.parse::<u64>().ok()?;
            (number.parse::<u64>().ok()? >= version).then_some(name)
        });
        let lost: BTreeSet<u64> = lost.filter(|n| made.contains(n)).collect();
        let kept: BTreeSet<u64> =
            w.sh("cl", "ls /mnt/mfs/counted").lines().filter_map(|l| l.parse().ok()).collect();
        let missing: BTreeSet<u64> = made.difference(&kept).copied().collect();
        println!("  {} files are missing, {} are there", missing.len(), kept.len());
        assert!(!lost.is_empty() && kept.len() >= 20);
        assert_eq!(missing, lost, "what is stated as lost is what is missing");
        // Every remaining file is correct, except that the last one may have been created without
        // its content.
        let wrong = "cd /mnt/mfs/counted && for f in *; do echo $f | sha256sum | cmp -s - $f || \
                     echo $f; done";
        let (_, wrong) = w.try_sh("cl", wrong, 120);
        let last = kept.last().copied().unwrap();
        assert!(wrong.lines().all(|f| f.parse() == Ok(last)), "{wrong}");
        wait_until_in_sync(w, 120);
    }),
];

/// Returns the numbers of the files that the client has written and synced.
fn acknowledged_files(w: &LabWorld) -> BTreeSet<u64> {
    w.sh("cl", "cat /root/made").lines().filter_map(|l| l.parse().ok()).collect()
}

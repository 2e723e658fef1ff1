//! Runs each command that changes files once, and checks its effect on a client with MooseFS's own
//! tools. `tests/files/` tests the details without a lab.

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::wait_until_finding_is_gone;

pub const SCENARIOS: &[LabScenario] = &[
    ("files_are_created_and_the_trash_is_mounted", |w| {
        w.sh(
            "cl",
            "mkdir /mnt/mfs/data && cd /mnt/mfs/data && for name in first second third damaged; do \
             echo $name >$name; done && sync",
        );
        w.sh("cl", "mkdir /mnt/meta && mfsmount -m -H mfsmaster /mnt/meta");
    }),
    ("settings_of_files_change", |w| {
        assert_effect(
            w,
            "goal set 1 /data --recursive --yes",
            "mfsgetgoal data/first | grep ': 1$'",
        );
        assert_effect(w, "class create single 1", "mfsscadmin list | grep -w single");
        assert_effect(
            w,
            "class set single /data/first --yes",
            "mfsgetsclass data/first | grep -w single",
        );
        assert_effect(
            w,
            "trashtime set 2h /data --recursive --yes",
            "mfsgettrashtime data/first | grep ': 7200$'",
        );
        assert_effect(w, "eattr set noowner /data", "mfsgeteattr data | grep noowner");
        assert_effect(w, "eattr delete noowner /data", "! mfsgeteattr data | grep noowner");
        assert_effect(w, "quota set /data --inodes 4711", "mfsgetquota -n data | grep -w 4711");
        assert_effect(w, "quota delete /data", "! mfsgetquota -n data | grep -w 4711");
    }),
    ("files_share_their_chunks", |w| {
        assert_effect(w, "snapshot create /data --to /copy", "grep -x first copy/first");
        assert_effect(w, "snapshot remove /copy --yes", "! test -e copy");
        assert_effect(
            w,
            "append-chunks /data/first /data/second",
            "tail -c 7 data/first | grep -ax second",
        );
    }),
    ("deleted_files_are_restored_or_purged", |w| {
        w.sh("cl", "cd /mnt/mfs/data && rm first second third");

        assert_effect(w, "trash restore /data/third --yes", "grep -x third data/third");
        assert_effect(
            w,
            "trash purge /data/second --yes",
            "! ls /mnt/meta/trash/00? | grep second && ls /mnt/meta/trash/00? | grep first",
        );
        assert_effect(
            w,
            "trash empty --older-than 0 --yes",
            "! ls /mnt/meta/trash/00? | grep first",
        );
    }),
    ("a_file_without_its_chunk_is_repaired", |w| {
        w.sh(
            "cs",
            "systemctl stop moosefs-chunkserver && cd /mnt/mfs1 && rm $(grep -l damaged */chunk_*) \
             && rm -f .chunkdb",
        );
        w.sh("cs", "systemctl start moosefs-chunkserver");
        w.wait_until(
            "cl",
            "cd /mnt/mfs/data && mfsfileinfo third | grep VALID && mfsfileinfo damaged | grep 'no \
             valid copies'",
            120,
        );
        wait_until_finding_is_gone(w, "chunks-counting", 300);

        assert_effect(
            w,
            "file repair /data/damaged --yes",
            "mfsfileinfo data/damaged | grep -w empty && cmp -n 8 data/damaged /dev/zero",
        );
    }),
    ("a_chunk_with_a_stale_checksum_is_recovered", |w| {
        w.sh("cl", "seq 30000 >/mnt/mfs/stale && sync /mnt/mfs/stale");
        let damage = "printf xxxx | dd of=$(grep -l 29999 /mnt/mfs1/*/chunk_*) bs=1 seek=4100 \
                      conv=notrunc";
        w.sh(
            "cs",
            &format!(
                "systemctl stop moosefs-chunkserver && {damage} && systemctl start \
                 moosefs-chunkserver"
            ),
        );
        w.drop_page_cache("cl");
        w.sh("cl", "cat /mnt/mfs/stale >/dev/null 2>&1 </dev/null &");
        w.wait_until("cl", "mfsfileinfo /mnt/mfs/stale | grep INVALID", 120);
        wait_until_finding_is_gone(w, "chunks-counting", 300);

        w.mfsctl(&["file", "repair", "/stale", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["1 chunk was recovered"]);
        w.sh("cl", "seq 30000 | cmp - /mnt/mfs/stale");
        w.sh("cs", "[ $(stat -c %U /mnt/mfs1/mfsctl-saved/*) = mfs ]");
    }),
    ("a_replica_that_has_lost_a_write_is_set_aside", |w| {
        w.edit_inventory("roles: [client]}", "roles: [client, chunkserver], disks: [/srv/mfs]}");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
        w.wait_until(
            "cl",
            "cd /mnt/mfs && rm -f lost && echo before-the-cut >lost && sync lost && mfsfileinfo lost \
             | grep 'copy 2'",
            120,
        );

        let replica = |text: &str| format!("$(grep -l {text} /mnt/mfs1/??/chunk_*)");
        let before = replica("before-the-cut");
        w.wait_until("cs", &format!("mfschunktool {before} && cp {before} /root/replica"), 60);
        w.sh("cl", "echo behind-the-cut | dd of=/mnt/mfs/lost conv=notrunc,fsync status=none");
        w.sh(
            "cs",
            &format!(
                "systemctl stop moosefs-chunkserver && cat /root/replica >{} && systemctl start \
                 moosefs-chunkserver",
                replica("behind-the-cut")
            ),
        );
        let has_both_replicas = "[ $(mfsfileinfo /mnt/mfs/lost | grep -cw VALID) = 2 ]";
        w.wait_until("cl", has_both_replicas, 120);
        wait_until_finding_is_gone(w, "chunks-counting", 300);

        w.mfsctl(&["file", "check", "--compare"], 120)
            .assert_exit(1)
            .assert_output(&["/lost:", "cs, modified"]);
        w.mfsctl(&["file", "repair", "/lost", "--keep", "cl", "--yes"], 600).assert_exit(0);

        w.wait_until("cl", has_both_replicas, 900);
        w.sh("cs", "grep behind-the-cut /mnt/mfs1/??/chunk_*");
        w.sh("cs", "[ $(stat -c %U $(grep -l before-the-cut /mnt/mfs1/mfsctl-saved/*)) = mfs ]");
        w.mfsctl(&["file", "check", "--compare"], 120).assert_exit(0);
    }),
];

/// Asserts that an mfsctl command makes a shell condition true in the client's mount.
#[track_caller]
fn assert_effect(w: &LabWorld, command: &str, condition: &str) {
    let condition = format!("cd /mnt/mfs && {condition}");
    assert_ne!(w.try_sh("cl", &condition, 60).0, 0, "this holds before `{command}`: {condition}");

    w.mfsctl(&command.split(' ').collect::<Vec<_>>(), 120).assert_exit(0);
    // The mount caches attributes and names for a second.
    w.wait_until("cl", &condition, 10);
}

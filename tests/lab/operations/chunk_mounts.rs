//! Tests a chunk directory on a file system that neither the inventory nor `/etc/fstab` mounts,
//! such as a ZFS dataset.

use crate::LabScenario;
use crate::recovery::restore::{RESTORE_TIMEOUT_SECS, verify_files, write_files};

const PROVISION: &[&str] = &["provision", "--yes"];
const MOUNT_NEW_DISK: &str = "rm -f /var/tank.img && truncate -s 2G /var/tank.img && mkfs.xfs -q \
                              /var/tank.img && mount -o loop /var/tank.img /tank";

/// These scenarios need a provisioned cluster of `small.yaml`.
pub const SCENARIOS: &[LabScenario] = &[
    ("an_empty_mount_point_is_not_filled_after_a_boot", |w| {
        // The chunkserver's user can write to the bare mount point, so that permissions do not keep
        // it out.
        w.sh("cs", &format!("install -d -o mfs -g mfs /tank && {MOUNT_NEW_DISK}"));
        w.edit_inventory("fs: xfs}]", "fs: xfs}, {path: /tank}]");
        w.mfsctl(PROVISION, RESTORE_TIMEOUT_SECS).assert_exit(0);
        w.wait_until("cs", "[ -e /tank/.lock ] && [ -d /tank/00 ]", 120);
        write_files(w, "mounted");
        w.sh("cs", "systemctl stop moosefs-chunkserver && umount /tank && sync");
        w.lab().cut_power("cs").unwrap();
        w.lab().boot("cs").unwrap();

        // The other disk keeps working.
        write_files(w, "unmounted");
        w.mfsctl(&["status"], 240).assert_exit(1).assert_output(&["/tank"]);
        let refused =
            w.mfsctl(PROVISION, RESTORE_TIMEOUT_SECS).assert_output(&["/tank is not mounted"]);
        assert_ne!(refused.code, Some(0));
        assert_eq!(w.sh("cs", "ls -A /tank").trim(), "");

        w.sh("cs", "mount -o loop /var/tank.img /tank && systemctl restart moosefs-chunkserver");
        verify_files(w, "mounted");
        verify_files(w, "unmounted");
        w.mfsctl(PROVISION, RESTORE_TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_new_disk_in_its_place_is_used", |w| {
        w.sh(
            "cs",
            &format!("systemctl stop moosefs-chunkserver && umount /tank && {MOUNT_NEW_DISK}"),
        );
        w.mfsctl(&[PROVISION, &["--limit", "cs"]].concat(), RESTORE_TIMEOUT_SECS).assert_exit(0);
        w.wait_until("cs", "[ -d /tank/00 ] && systemctl is-active -q moosefs-chunkserver", 120);
        verify_files(w, "unmounted");
    }),
];

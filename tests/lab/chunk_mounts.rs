//! A chunk directory on a file system that neither the inventory nor /etc/fstab mounts, as a ZFS dataset is.

use crate::Scenario;
use crate::restore::{LONG, check_files, write_files};

const PROVISION: &[&str] = &["provision", "--yes"];
const NEW_DISK: &str =
    "rm -f /var/tank.img && truncate -s 2G /var/tank.img && mkfs.xfs -q /var/tank.img && mount -o loop /var/tank.img /tank";

/// On a provisioned cluster of `small.yaml`.
pub const SCENARIOS: &[Scenario] = &[
    ("an_empty_mount_point_is_not_filled_after_a_boot", |w| {
        // The chunkserver's user may write to the bare mount point, so that nothing else keeps it out.
        w.sh("cs", &format!("install -d -o mfs -g mfs /tank && {NEW_DISK}"));
        w.edit("fs: xfs}]", "fs: xfs}, {path: /tank}]");
        w.mfsctl(PROVISION, LONG).ends(0);
        w.wait("cs", "[ -e /tank/.lock ] && [ -d /tank/00 ]", 120);
        write_files(w, "mounted");
        w.sh("cs", "systemctl stop moosefs-chunkserver && umount /tank && sync");
        w.lab().crash("cs").unwrap();
        w.lab().boot("cs").unwrap();
        // The other disk serves.
        write_files(w, "unmounted");
        w.mfsctl(&["status"], 240).ends(1).says(&["/tank"]);
        let refused = w.mfsctl(PROVISION, LONG).says(&["/tank is not mounted"]);
        assert_ne!(refused.code, Some(0));
        assert_eq!(w.sh("cs", "ls -A /tank").trim(), "");
        w.sh("cs", "mount -o loop /var/tank.img /tank && systemctl restart moosefs-chunkserver");
        check_files(w, "mounted");
        check_files(w, "unmounted");
        w.mfsctl(PROVISION, LONG).ends(0).says(&["nothing to do"]);
    }),
    ("a_new_disk_in_its_place_is_used", |w| {
        w.sh("cs", &format!("systemctl stop moosefs-chunkserver && umount /tank && {NEW_DISK}"));
        w.mfsctl(&[PROVISION, &["--limit", "cs"]].concat(), LONG).ends(0);
        w.wait("cs", "[ -d /tank/00 ] && systemctl is-active -q moosefs-chunkserver", 120);
        check_files(w, "unmounted");
    }),
];

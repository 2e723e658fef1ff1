//! Tests with the real mfsmaster and mfsmount that a rewind refuses the mounts from before it, and no
//! others.

use std::process::Stdio;
use std::thread;

use rustix::process::Signal;

use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::{ChildGuard, lossy_text};
use crate::ha::warm::pair::WarmPair;

const CHANGELOG: &str = "data/mfs/changelog.0.mfs";
const REFUSAL: &str = "run/mounts/stale/172.31.0.1";

/// An mfsmaster that the node program starts.
struct Master(WarmPair);

impl Master {
    /// Starts it with a backup of its empty file system in `backup`.
    fn new(mfsmaster: &RealMfsmaster) -> Self {
        let mut pair = WarmPair::new(mfsmaster);
        pair.enable_group_commit(mfsmaster);
        pair.sh("umount mnt");
        pair.stop_active(Signal::TERM);
        pair.sh("cp -a data/mfs backup");

        let node = &pair.node;
        node.set_in_sync("Primary/Secondary");
        node.write("proc/mounts", &format!("/dev/drbd0 {} xfs rw\n", node.path("data").display()));

        let mut master = Self(pair);
        master.start();
        master
    }

    fn start(&mut self) {
        self.0.start_active_with("./mfs-ha before-master; exec ./mfs-ha exec-master");
    }

    fn restore_backup(&mut self) {
        self.0.stop_active(Signal::KILL);
        self.0.sh("rm -r data/mfs && cp -a backup data/mfs && : >var/rewound");
        self.start();
    }

    fn mount(&self, path: &str) {
        let options = "mfsattrcacheto=0,mfsentrycacheto=0,mfsdirentrycacheto=0,mfsioretries=8";
        self.0.sh(&format!("mkdir -p {path} && bin/mfsmount {path} -H 172.31.0.1 -o {options}"));
    }

    /// Keeps `mnt/file` open and locked, as descriptor 3 of the returned process.
    fn hold_file(&self) -> ChildGuard {
        let script = "rm -f held; exec 3>mnt/file; flock 3; : >held; exec sleep 600";
        let holder = self.0.command("sh").args(["-ec", script]).stdout(Stdio::null()).spawn();
        self.0.node.wait_until("the file is locked", |node| node.exists("held"));
        ChildGuard(holder.unwrap())
    }

    fn count_changes(&self, operation: &str) -> usize {
        self.0.node.read(CHANGELOG).matches(&format!("|{operation}(")).count()
    }

    /// Asserts that a descriptor from before a restore does not reach the file that has its inode now.
    fn assert_refuses_old_descriptor(&mut self) {
        self.mount("mnt");
        let holder = self.hold_file();
        let inode = self.0.sh("stat -c %i mnt/file");

        self.restore_backup();
        self.mount("new");
        assert_eq!(self.0.sh("umask 077; : >new/private; stat -c %i new/private"), inode);
        self.0.node.wait_until("the old mount is refused", |node| node.exists(REFUSAL));

        let descriptor = format!("/proc/{}/fd/3", holder.0.id());
        let chmod = self.0.command("chmod").args(["666", &descriptor]).output().unwrap();
        assert!(lossy_text(&chmod.stderr).contains("Input/output error"), "{chmod:?}");
        assert_eq!(self.0.sh("stat -c %a new/private"), "600\n");
        self.0.sh("umount new");
    }
}

/// Runs `test` with all versions at once, because mfsmaster removes no session in its first two minutes.
fn with_each_version(test: fn(&mut Master)) {
    thread::scope(|scope| {
        for mfsmaster in RealMfsmaster::find_all() {
            scope.spawn(move || test(&mut Master::new(&mfsmaster)));
        }
    });
}

#[test]
fn a_descriptor_from_before_a_rewind_reaches_no_other_file() {
    with_each_version(Master::assert_refuses_old_descriptor);
}

#[test]
fn stale_mounts_are_refused_without_group_commit() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let mut master = Master::new(&mfsmaster);
    master.0.node.add_settings("GROUP_COMMIT=no");

    master.assert_refuses_old_descriptor();
}

#[test]
fn a_rewind_releases_the_locks_of_stale_mounts_and_skips_chunk_ids() {
    with_each_version(|master| {
        master.mount("mnt");
        let _holder = master.hold_file();

        master.0.stop_active(Signal::KILL);
        master.0.node.write("var/rewound", "");
        master.start();
        assert_eq!(master.count_changes("NEXTCHUNKID"), 1);
        assert!(!master.0.node.exists("var/rewound"));
        assert!(!master.0.node.exists("data/.mfs-ha/rewound"));

        master.mount("new");
        master.0.sh("timeout 160 sh -c 'until flock -n new/file true; do sleep 1; done'");
        master.0.sh("umount new");
    });
}

#[test]
fn a_mount_from_after_a_rewind_keeps_its_session() {
    with_each_version(|master| {
        master.restore_backup();
        master.mount("mnt");
        let holder = master.hold_file();
        let sessions = master.count_changes("SESADD");

        for exports in ["* / rw,alldirs,admin,maproot=0:0\n", "* / rw,alldirs,maproot=0:0\n"] {
            master.0.stop_active(Signal::KILL);
            master.0.node.write("etc/mfsexports.cfg", exports);
            master.start();
            master.0.sh("touch mnt/other");
        }
        assert_eq!(master.count_changes("SESADD"), sessions);
        assert!(!master.0.node.exists(REFUSAL));

        // A session that is not closed stays for a day.
        let removals = master.count_changes("SESDEL");
        drop(holder);
        master.0.sh("until umount mnt; do sleep 1; done");
        master.0.wait_until("the session is removed", || master.count_changes("SESDEL") > removals);
    });
}

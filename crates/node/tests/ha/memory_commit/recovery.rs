//! Tests the start of mfsmaster on a volume that lacks changes which were acknowledged from memory.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use rustix::process::Signal;

use super::{CHANGELOG, CONTROL, MARKER, MemoryPair};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::lossy_text;

impl MemoryPair {
    /// Runs `script` without a background flush, and kills mfsmaster. Returns the changelog and its
    /// flushed length.
    fn crash_after(&mut self, script: &str) -> (String, u64) {
        self.freeze_session();
        let flushed_length = self.active.node.read(CHANGELOG).len() as u64;
        self.active.sh(&format!("{script}; kill -KILL {}", self.master_pid));
        self.session = None;
        self.active.stop_active(Signal::KILL);

        let node = &self.active.node;
        node.set_in_sync("Primary/Secondary");
        node.write("proc/mounts", &format!("/dev/drbd0 {} xfs rw\n", node.path("data").display()));
        (node.read(CHANGELOG), flushed_length)
    }

    fn changelog(&self) -> File {
        File::options().write(true).open(self.active.node.path(CHANGELOG)).unwrap()
    }

    /// Like [`Self::crash_after`], and the active master loses its memory and all unflushed lines.
    fn cut_power_after(&mut self, script: &str) -> String {
        let (changelog, flushed_length) = self.crash_after(script);
        self.changelog().set_len(flushed_length).unwrap();
        fs::remove_file(self.active.node.path(CONTROL)).unwrap();
        changelog
    }

    /// Restarts the standby as after a power cut at the moment of the crash.
    fn cut_standby_power(&mut self) {
        self.standby_agent = None;
        fs::remove_file(self.standby.path("run/received-tail")).unwrap();
        let _ = fs::remove_dir_all(self.standby.path("var/tails"));
        self.start_standby_agent();
    }

    fn prepare_start(&self) -> String {
        self.active.sh("./mfs-ha before-master 2>&1")
    }

    fn assert_recovers(&self, changelog: &str) {
        let log = self.prepare_start();
        assert!(log.contains("were acknowledged from memory, and are now on the volume"), "{log}");
        assert_eq!(self.active.node.read(CHANGELOG), changelog);
        assert!(!self.active.node.exists(MARKER));
    }
}

#[test]
fn a_master_that_returns_from_a_power_cut_gets_the_tail_from_its_peer() {
    let mut pair = MemoryPair::new();
    let changelog = pair.cut_power_after("mkdir mnt/a mnt/b mnt/c");

    pair.assert_recovers(&changelog);
}

#[test]
fn a_peer_that_has_rebooted_since_supplies_its_saved_tail() {
    let mut pair = MemoryPair::new();
    let changelog = pair.cut_power_after("mkdir mnt/a mnt/b");
    let saved = format!("var/tails/{}", pair.active.node.read(MARKER).trim());
    pair.standby.wait_until("it is saved", |node| node.exists(&saved));

    pair.standby_agent = None;
    fs::remove_file(pair.standby.path("run/received-tail")).unwrap();
    pair.start_standby_agent();

    pair.assert_recovers(&changelog);
}

#[test]
fn the_masters_own_tail_fills_a_hole_without_the_peer() {
    let mut pair = MemoryPair::new();
    let (changelog, flushed_length) = pair.crash_after("mkdir mnt/a mnt/b mnt/c mnt/d");
    pair.changelog().write_all_at(&[0; 70], flushed_length + 20).unwrap();
    pair.standby_agent = None;

    pair.assert_recovers(&changelog);
}

#[test]
fn a_tail_of_another_history_is_not_applied() {
    let mut pair = MemoryPair::new();
    let changelog = pair.cut_power_after("mkdir mnt/ours mnt/later");
    let (before_last_change, _) = changelog.trim_end().rsplit_once('\n').unwrap();
    let other_history = before_last_change.replace(",ours,", ",theirs,") + "\n";
    pair.active.node.write(CHANGELOG, &other_history);

    assert!(pair.prepare_start().contains("are lost"));

    let recovered = pair.active.node.read(CHANGELOG);
    assert!(recovered.starts_with(&other_history));
    assert!(!recovered.contains(",later,"));
}

#[test]
fn without_an_answer_of_the_peer_only_an_operator_gives_the_tail_up() {
    let mut pair = MemoryPair::new();
    pair.cut_power_after("mkdir mnt/a");
    pair.standby_agent = None;
    let node = &pair.active.node;
    let changelog = node.read(CHANGELOG);
    node.assert_refuses(&["give-up-tail", "I-ACCEPT-THE-LOSS"], "no start waits");

    let refusal = pair.active.command("./mfs-ha").arg("before-master").output().unwrap();
    assert!(lossy_text(&refusal.stderr).contains("only in the memory of node2"), "{refusal:?}");
    assert!(!refusal.status.success());
    assert_eq!(node.read(CHANGELOG), changelog);

    node.assert_refuses(&["give-up-tail"], "I-ACCEPT-THE-LOSS");
    assert!(node.run_ha(&["give-up-tail", "I-ACCEPT-THE-LOSS"]).status.success());
    assert!(pair.prepare_start().contains("are lost"));
    assert!(!node.exists(MARKER));
}

#[test]
fn a_lost_tail_is_a_rewind() {
    for mfsmaster in RealMfsmaster::find_all() {
        let mut pair = MemoryPair::with(mfsmaster);
        pair.cut_power_after("mkdir mnt/a mnt/b mnt/c");
        pair.cut_standby_power();

        assert!(pair.prepare_start().contains("check the files that were being written"));
        pair.active.start_active_with("exec ./mfs-ha exec-master");

        let node = &pair.active.node;
        node.wait_until("the mount is refused", |node| node.exists("run/mounts/stale/172.31.0.1"));
        assert!(node.read(CHANGELOG).contains("|NEXTCHUNKID("));
        let list = "mkdir new && bin/mfsmount new -H 172.31.0.1 >&2 && ls -A new && umount new";
        assert_eq!(pair.active.sh(list), "first\n");
    }
}

#[test]
fn the_volume_that_a_restore_opens_has_the_tail() {
    let mut pair = MemoryPair::new();
    let changelog = pair.cut_power_after("mkdir mnt/a mnt/b");

    pair.active.sh("./mfs-ha hold 60 && ./mfs-ha open-volume");
    assert_eq!(pair.active.node.read(CHANGELOG), changelog);
}

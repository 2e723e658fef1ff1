//! Tests when mfsmaster commits to the standby's memory, and when it flushes instead.

use group_commit::control::ControlField::{BackgroundFlushes, FlushError, Flushes};
use group_commit::tail::{SessionPhase, TailField};
use rustix::process::Signal;

use super::{CONTROL, MARKER, MemoryPair};
use crate::ha::group_commit::faults::attach_strace;
use crate::ha::group_commit::read_control;
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::warm::pair::{is_running, send_signal};

impl MemoryPair {
    /// Returns how often mfsmaster itself flushes while `script` runs.
    fn count_flushes(&self, script: &str) -> u64 {
        let before = read_control(&self.active.node, CONTROL, Flushes);
        self.active.sh(script);
        read_control(&self.active.node, CONTROL, Flushes) - before
    }

    /// Asserts that the session was closed, and that each change is flushed again.
    fn assert_flushes_again(&self) {
        assert_eq!(self.tail.session().phase, SessionPhase::Closed);
        assert!(!self.active.node.exists(MARKER));
        assert!(self.count_flushes("mkdir mnt/x && rmdir mnt/x") >= 2);
    }
}

#[test]
fn ordinary_changes_are_confirmed_by_the_standby_and_flushed_in_the_background() {
    for mfsmaster in RealMfsmaster::find_all() {
        let pair = MemoryPair::with(mfsmaster);

        let flushes = pair.count_flushes("for n in $(seq 100); do mkdir mnt/$n; done");

        assert!(flushes < 10, "{flushes}");
        assert!(pair.confirmed_changes() > 90);
        pair.active.wait_until("all is flushed", || pair.tail.flushed() == pair.tail.end());
        assert!(read_control(&pair.active.node, CONTROL, BackgroundFlushes) > 0);
    }
}

#[test]
fn a_snapshot_waits_for_the_disks_and_the_session_continues() {
    let pair = MemoryPair::new();

    assert!(pair.count_flushes("bin/mfsmakesnapshot mnt/first mnt/copy") > 0);

    let confirmed = pair.confirmed_changes();
    pair.active.sh("mkdir mnt/later");
    assert!(pair.confirmed_changes() > confirmed);
}

#[test]
fn a_frozen_standby_costs_one_timeout_and_a_new_session_follows() {
    let mut pair = MemoryPair::new();
    let agent = pair.standby_agent.as_ref().unwrap().0.id();

    send_signal(agent, Signal::STOP);
    pair.active.sh("mkdir mnt/unconfirmed");
    assert_eq!(pair.wait_for_end_of_session(), "node2 has not confirmed in time\n");
    pair.assert_flushes_again();

    send_signal(agent, Signal::CONT);
    pair.start_session();
}

#[test]
fn a_standby_that_loses_its_peer_saves_the_tail_and_confirms_nothing_more() {
    let mut pair = MemoryPair::new();
    let id = pair.active.node.read(MARKER);
    pair.active.sh("mkdir mnt/confirmed");

    pair.standby.set_peer_lost("Secondary");
    pair.wait_for_standby("the masters are not in sync");
    let confirmed = pair.confirmed_changes();
    pair.active.sh("mkdir mnt/flushed");

    assert_eq!(pair.confirmed_changes(), confirmed);
    let saved = format!("var/tails/{}", id.trim());
    pair.standby.wait_until("it is saved", |node| node.read(&saved).contains(",confirmed,"));
    pair.wait_for_end_of_session();
    pair.assert_flushes_again();

    pair.spawn_session();
    assert_eq!(pair.wait_for_end_of_session(), "node2 does not confirm changes at present\n");
}

#[test]
fn mfsmaster_flushes_a_tail_that_gets_old_and_the_next_process_closes_the_session() {
    let mut pair = MemoryPair::new();
    pair.freeze_session();
    pair.session = None;

    pair.active.sh("mkdir mnt/second");
    assert!(pair.confirmed_changes() > 0);
    pair.active.wait_until("all is flushed", || pair.tail.flushed() == pair.tail.end());

    pair.tail.set(TailField::AllowedUntil, 0);
    pair.spawn_session();
    pair.wait_for_end_of_session();
    pair.assert_flushes_again();
}

#[test]
fn a_failed_background_flush_ends_mfsmaster_and_leaves_the_session_open() {
    let mut pair = MemoryPair::new();
    let session = pair.session.as_ref().unwrap().0.id();
    let _strace = attach_strace(&pair.active, session, "-e inject=fsync:error=EIO:when=1");

    pair.active.sh("mkdir mnt/second");

    assert!(pair.wait_for_end_of_session().contains("(os error 5)"));
    pair.active.wait_until("mfsmaster exits", || !is_running(pair.master_pid));
    assert_eq!(read_control(&pair.active.node, CONTROL, FlushError), 5);
    assert!(pair.active.node.exists(MARKER));
}

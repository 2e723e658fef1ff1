//! Checks in a system call trace under load that nothing leaves mfsmaster between a write to the
//! changelog and its flush.

use std::fs;
use std::time::Duration;

use group_commit::control::ControlField::{BatchUntil, Changes, LacksFsync};
use rustix::process::Signal;

use super::{COLD_CONTROL, oldest_mfsmaster, read_control, write_control};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::{ChildGuard, unix_seconds};
use crate::ha::warm::pair::WarmPair;

/// Starts mfsmaster under strace, which slows each flush, and sends signals during the flushes and
/// between the lines. The file `clock` shifts mfsmaster's time.
const START_TRACED: &str = r#"mount -t tmpfs shm /dev/shm
    exec strace -y -o trace -e 'trace=/write|send|splice|sync|clone|fork|rename|exit' \
        -e inject=fsync:signal=CHLD:delay_exit=5ms -e inject=write:signal=CHLD:when=50+11 \
        -E "LD_PRELOAD=$PWD/library.so:/usr/\$LIB/faketime/libfaketime.so.1" -E "MFS_GROUP_COMMIT=$PWD/run/cold-master.control" \
        -E "FAKETIME_TIMESTAMP_FILE=$PWD/clock" -E FAKETIME_CACHE_DURATION=1 -E FAKETIME_DONT_FAKE_MONOTONIC=1 \
        real/mfsmaster -c etc/mfsmaster.cfg -f start"#;

/// Sixteen processes that create, rename and delete files.
const LOAD: &str = r#"for writer in $(seq 16); do
        mkdir mnt/$writer
        env -C mnt/$writer perl -e 'for (1 .. 100000) { open(F, ">", $_) && close(F) && rename($_, "kept") && unlink("kept") or exit }' &
    done; wait"#;

/// What a trace shows about the changelog.
#[derive(Debug, Default)]
struct TraceSummary {
    lines: u64,
    flushes: u64,
    sends: u64,
    signals: u64,
    /// The forks after the first change.
    forks: u64,
    /// The calls that make a change known, or leave it behind, before its flush.
    violations: Vec<String>,
}

fn summarize(trace: &str) -> TraceSummary {
    let mut summary = TraceSummary::default();
    let mut has_unflushed_line = false;

    for call in trace.lines() {
        let (name, arguments) = call.split_once('(').unwrap_or_default();
        let file = arguments.split([',', ')']).next().unwrap();
        let is_changelog = file.ends_with("/changelog.0.mfs>");
        let is_syslog = name == "sendto" && arguments.contains(">, \"<");
        let is_send = file.contains("<socket:") && !is_syslog;
        let is_fork = name.contains("clone") || name.contains("fork");

        summary.sends += u64::from(is_send);
        summary.signals += u64::from(call.starts_with("--- SIGCHLD"));
        summary.forks += u64::from(is_fork && summary.lines > 0);
        if is_changelog && name == "write" {
            summary.lines += 1;
            has_unflushed_line = true;
        } else if is_changelog && name == "fsync" {
            summary.flushes += 1;
            has_unflushed_line = false;
        } else if has_unflushed_line
            && (is_send || is_fork || name.starts_with("rename") || name.starts_with("exit"))
        {
            summary.violations.push(call.to_owned());
        }
    }
    summary
}

/// How the traced mfsmaster is set up.
struct TracedRun {
    /// Changes the library that the node program has installed.
    edit_library: fn(&mut [u8]),
    save_mode: u8,
    lacks_fsync: bool,
    batch_until: u64,
}

impl Default for TracedRun {
    fn default() -> Self {
        Self { edit_library: |_| (), save_mode: 2, lacks_fsync: false, batch_until: u64::MAX }
    }
}

impl TracedRun {
    /// Traces mfsmaster under load, through a full hour with its rotation and save, and through a
    /// clean exit. Also returns the number of changes that the library has counted.
    fn trace(&self, mfsmaster: &RealMfsmaster) -> (TraceSummary, u64) {
        let mut pair = WarmPair::new(mfsmaster);
        pair.enable_group_commit(mfsmaster);
        pair.stop_active(Signal::TERM);
        pair.sh(&format!(
            "sed -i '/^CHANGELOG_SAVE_MODE/s/2/{}/' etc/mfsmaster.cfg && echo +0 >clock",
            self.save_mode
        ));

        let mut library = fs::read(pair.node.path("group-commit.so")).unwrap();
        (self.edit_library)(&mut library);
        fs::write(pair.node.path("library.so"), library).unwrap();
        write_control(
            &pair.node,
            &[(LacksFsync, self.lacks_fsync.into()), (BatchUntil, self.batch_until)],
        );
        pair.start_active_with(START_TRACED);

        let _load = ChildGuard(pair.command("sh").args(["-c", LOAD]).spawn().unwrap());
        let current = || summarize(&pair.node.read("trace"));
        pair.wait_until("the load runs", || current().lines > 500);
        // mfsmaster skips an hourly task if it has been starved for five seconds at that time.
        for hour in (1..20).take_while(|_| current().forks == 0) {
            pair.node
                .write("clock", &format!("+{}\n", (hour + 1) * 3600 - unix_seconds() % 3600 - 3));
            std::thread::sleep(Duration::from_secs(4));
        }

        pair.sh("bin/mfsmaster -c etc/mfsmaster.cfg stop");
        pair.wait_until("the trace ends", || {
            pair.node.read("trace").ends_with("+++ exited with 0 +++\n")
        });
        let summary = current();
        assert!(summary.sends > 50, "{summary:?}");
        assert!(summary.signals > 20, "{summary:?}");
        assert!(summary.forks > 0, "{summary:?}");
        (summary, read_control(&pair.node, COLD_CONTROL, Changes))
    }
}

#[test]
fn nothing_is_sent_before_its_flush_despite_signals_a_rotation_a_fork_and_an_exit() {
    let masters = RealMfsmaster::find_all();

    for mfsmaster in &masters {
        let (summary, counted) = TracedRun::default().trace(mfsmaster);

        assert!(
            summary.violations.is_empty(),
            "MooseFS {}: {counted} {summary:?}",
            mfsmaster.version
        );
        assert!(counted >= summary.lines, "MooseFS {}: {counted} {summary:?}", mfsmaster.version);
        assert!(
            summary.lines > 2 * summary.flushes,
            "MooseFS {} does not batch: {summary:?}",
            mfsmaster.version
        );
    }
}

/// With `CHANGELOG_SAVE_MODE = 1`, mfsmaster makes the same calls as the releases before 3.0.104.
#[test]
fn the_library_flushes_for_an_mfsmaster_that_never_does() {
    let (summary, counted) = TracedRun { save_mode: 1, lacks_fsync: true, ..TracedRun::default() }
        .trace(&oldest_mfsmaster());

    assert!(summary.violations.is_empty(), "{counted} {summary:?}");
    assert!(counted == summary.lines, "{counted} {summary:?}");
    assert!(summary.lines > 2 * summary.flushes, "{summary:?}");
}

#[test]
fn an_operator_who_turns_the_flushes_off_gets_none() {
    let (summary, _) =
        TracedRun { save_mode: 1, ..TracedRun::default() }.trace(&oldest_mfsmaster());

    assert_eq!(summary.flushes, 0);
}

#[test]
fn each_line_is_flushed_once_the_lease_has_expired() {
    let (summary, _) =
        TracedRun { batch_until: 1, ..TracedRun::default() }.trace(&oldest_mfsmaster());

    // The library reads the clock at its first flush.
    assert!(summary.violations.is_empty(), "{summary:?}");
    assert!(summary.flushes + 2 >= summary.lines, "{summary:?}");
}

#[test]
fn the_trace_convicts_a_library_that_misses_writev() {
    let rename_writev = |library: &mut [u8]| {
        let symbol = library.windows(8).position(|bytes| bytes == b"\0writev\0").unwrap();
        library[symbol + 1] = b'W';
    };

    let (summary, _) = TracedRun { edit_library: rename_writev, ..TracedRun::default() }
        .trace(&oldest_mfsmaster());

    assert!(
        summary.violations.iter().filter(|call| call.starts_with("writev(")).count() > 20,
        "{summary:?}"
    );
}

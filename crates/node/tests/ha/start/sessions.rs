//! Tests that file locks survive a long load of the metadata. The real mfsmaster 3.0 runs in a
//! network namespace, with a clock that jumps forward during the load.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::metadata::run_start_check;
use crate::ha::real_mfsmaster::mfsmaster_3_path;
use crate::ha::sandbox::{ChildGuard, MasterSandbox, lossy_text, unix_seconds};

/// The C source of a preloaded library that advances `gettimeofday` by `LOAD_SECONDS`. mfsmaster
/// reads `time` before it loads its metadata, and `gettimeofday` in its main loop.
const CLOCK_JUMP_SOURCE: &str = r#"
#include <stdlib.h>
#include <sys/time.h>
#include <time.h>
int gettimeofday(struct timeval *now, void *zone) {
    struct timespec real;
    clock_gettime(CLOCK_REALTIME, &real);
    now->tv_sec = real.tv_sec + atoi(getenv("LOAD_SECONDS"));
    now->tv_usec = real.tv_nsec / 1000;
    return 0;
}
"#;
/// mfsmaster looks for expired sessions every 10 seconds.
const SESSION_CHECK_WAIT: Duration = Duration::from_secs(12);

/// Returns the changes by which the client `session` mounts, creates a file, opens it and locks it.
/// `lock` is `FLOCK` or `POSIXLOCK`.
fn lock_changes(session: u32, lock: &str) -> [String; 4] {
    let inode = session + 1;
    [
        format!(
            "SESADD(#1,1,0,0022,0,0,0,0,1,9,0,4294967295,0x00000000,2130706433,%2Fmnt):{session}"
        ),
        format!("CREATE(1,file{session},1,420,18,0,0,0):{inode}"),
        format!("ACQUIRE({session},{inode})"),
        if lock == "FLOCK" {
            format!("FLOCK({inode},{session},7,W)")
        } else {
            format!("POSIXLOCK({inode},{session},7,W,0,9,99)")
        },
    ]
}

/// Replaces `changelog.0.mfs` with `changes`, numbered from `first_id` and dated five seconds ago.
fn write_changelog(node: &MasterSandbox, first_id: u32, changes: &[String]) {
    let lines = (first_id..)
        .zip(changes)
        .map(|(id, change)| format!("{id}: {}|{change}\n", unix_seconds() - 5));
    node.write("data/mfs/changelog.0.mfs", &lines.collect::<String>());
}

/// Returns a node with the real mfsmaster at `master`, whose metadata file has a lock of session 1.
/// If it has `crashed`, its changelog also has a lock of session 2.
fn node_with_locks(master: &Path, lock: &str, crashed: bool) -> MasterSandbox {
    let node = MasterSandbox::active_master();
    node.write("bin/mfsmaster", &format!("#!/bin/sh\nexec {} \"$@\"\n", master.display()));
    let user = rustix::process::getuid().as_raw();
    let group = rustix::process::getgid().as_raw();
    let exports = node.path("etc/mfsexports.cfg");
    node.write_master_cfg(&format!(
        "WORKING_USER = #{user}\n\
         WORKING_GROUP = #{group}\n\
         NICE_LEVEL = 0\n\
         CHANGELOG_SAVE_MODE = 1\n\
         EXPORTS_FILENAME = {}\n",
        exports.display()
    ));
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    write_changelog(
        &node,
        1,
        &[&["SETMETAID(123456789012)".to_owned()][..], &lock_changes(1, lock)].concat(),
    );

    let out = Command::new(master)
        .arg("-c")
        .arg(node.path("etc/mfsmaster.cfg"))
        .arg("restore")
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", lossy_text(&out.stderr));

    fs::remove_file(node.path("data/mfs/changelog.0.mfs")).unwrap();
    if crashed {
        fs::rename(node.path("data/mfs/metadata.mfs"), node.path("data/mfs/metadata.mfs.back"))
            .unwrap();
        write_changelog(&node, 6, &lock_changes(2, lock));
    }
    node
}

/// Starts mfsmaster as its unit does, with a load that appears to take `seconds`, and waits until
/// it has loaded the metadata.
fn start_with_load_of(node: &MasterSandbox, seconds: u32, clock_jump: &Path) -> ChildGuard {
    let script = "exec sh \"$0\" exec-master 2>\"$1\"";
    let mut command = node.command("unshare");
    command
        .args(["--net", "sh", "-c", script])
        .arg(node.path("mfs-ha"))
        .arg(node.path("log"))
        .stdout(Stdio::null());

    let master = node.read("bin/mfsmaster").replace(
        "exec ",
        &format!("LOAD_SECONDS={seconds} LD_PRELOAD={} exec ", clock_jump.display()),
    );
    node.write("bin/mfsmaster", &master);

    let running = ChildGuard(command.spawn().unwrap());
    node.wait_until("mfsmaster has loaded its metadata", |n| {
        n.read("log").contains("initialized properly")
    });
    running
}

/// Compiles [`CLOCK_JUMP_SOURCE`] into a shared library in `dir`, and returns its path.
fn compile_clock_jump(dir: &Path) -> PathBuf {
    let source = dir.join("clock.c");
    let library = dir.join("clock.so");
    fs::write(&source, CLOCK_JUMP_SOURCE).unwrap();
    assert!(
        Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .arg(&library)
            .arg(source)
            .status()
            .unwrap()
            .success()
    );
    library
}

/// Returns the number of sessions whose removal is in the current changelog.
fn removed_sessions(node: &MasterSandbox) -> usize {
    node.read("data/mfs/changelog.0.mfs").matches("|SESDEL(").count()
}

#[test]
fn file_locks_survive_a_long_load_but_not_for_ever() {
    let master = mfsmaster_3_path();
    let dir = tempfile::tempdir().unwrap();
    let clock_jump = compile_clock_jump(dir.path());
    let start = |lock: &str, crashed: bool, seconds: u32| {
        let node = node_with_locks(&master, lock, crashed);
        assert_eq!(run_start_check(&node), Ok(if crashed { "-a" } else { "" }.to_owned()));
        let running = start_with_load_of(&node, seconds, &clock_jump);
        (running, node)
    };

    let mut kept =
        [start("FLOCK", false, 400), start("POSIXLOCK", false, 400), start("FLOCK", true, 400)];
    let (_running, abandoned) = start("POSIXLOCK", true, 900);
    std::thread::sleep(SESSION_CHECK_WAIT);
    abandoned.wait_until("the sessions of clients that stay away are removed", |n| {
        removed_sessions(n) == 2
    });
    for (running, node) in &mut kept {
        assert!(running.0.try_wait().unwrap().is_none(), "{}", node.read("log"));
        assert_eq!(removed_sessions(node), 0, "{}", node.read("data/mfs/changelog.0.mfs"));
    }
}

/// A change for a session that does not exist would keep mfsmaster from starting.
#[test]
fn only_live_sessions_of_a_file_system_with_locks_get_a_change_and_only_before_moosefs_4() {
    let [mount, create, open, lock] = lock_changes(1, "FLOCK");
    let second = lock_changes(2, "FLOCK")[0].clone();
    let with_lock =
        [mount.clone(), create.clone(), open.clone(), lock, second, "SESDEL(2)".to_owned()];
    for (version, changes, expected) in [
        ("3.0.117", &with_lock[..], &["SESDISCONNECTED(1)", "ACCESS(1)"][..]),
        ("3.0.117", &[mount, create, open], &[]),
        ("4.57.5", &with_lock, &[]),
    ] {
        let node = MasterSandbox::active_master();
        node.write("bin/mfsmaster", &format!("#!/bin/sh\necho 'version: {version}-1'\n"));
        node.write("data/mfs/metadata.mfs", "MFSM NEW");
        write_changelog(&node, 1, changes);
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
        let log = node.read("data/mfs/changelog.0.mfs");
        assert_eq!(
            log.lines()
                .skip(changes.len())
                .map(|line| line.split_once('|').unwrap().1)
                .collect::<Vec<_>>(),
            expected,
            "{version}"
        );
    }
}

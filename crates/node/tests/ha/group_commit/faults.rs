//! Tests a failed flush, a full volume and a replaced library, with an mfsmaster that `exec-master`
//! has started.

use std::os::unix::fs::MetadataExt;
use std::process::Stdio;

use group_commit::control::ControlField::{Changes, FlushError};
use group_commit::control::FLUSHED_LENGTH_ATTRIBUTE;
use rustix::process::Signal;

use super::{COLD_CONTROL, oldest_mfsmaster, read_control, write_control};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::{ChildGuard, MasterSandbox};
use crate::ha::warm::pair::{WarmPair, is_running};

const CHANGELOG: &str = "data/mfs/changelog.0.mfs";

/// Returns a pair whose active master has group commit and has served a request, and the pid of
/// that master.
fn serving_pair(mfsmaster: &RealMfsmaster) -> (WarmPair, u32) {
    let mut pair = WarmPair::new(mfsmaster);
    pair.enable_group_commit(mfsmaster);
    pair.stop_active(Signal::TERM);

    let pid = pair.start_active_with("exec ./mfs-ha exec-master");
    pair.sh("mkdir mnt/first");
    assert!(read_control(&pair.node, COLD_CONTROL, Changes) > 0);
    (pair, pid)
}

/// Attaches strace with `options` to the process `pid`. It writes the file `trace`.
pub fn attach_strace(pair: &WarmPair, pid: u32, options: &str) -> ChildGuard {
    let script = format!("exec strace -y -o trace -p {pid} {options} 2>attached");
    let strace = ChildGuard(pair.command("sh").args(["-c", &script]).spawn().unwrap());
    pair.wait_until("strace is attached", || pair.node.read("attached").contains("attached"));
    strace
}

#[test]
fn a_failed_flush_ends_mfsmaster_without_a_reply_or_a_retry() {
    let mfsmaster = oldest_mfsmaster();
    let (pair, pid) = serving_pair(&mfsmaster);
    let mut strace = attach_strace(&pair, pid, "-e inject=fsync:error=EIO:when=1");

    let mut client = pair.command("mkdir").arg("mnt/second").stderr(Stdio::null()).spawn().unwrap();
    pair.wait_until("mfsmaster exits", || !is_running(pid));
    strace.0.wait().unwrap();

    let trace = pair.node.read("trace");
    let (_, afterwards) = trace.split_once("(INJECTED)").unwrap();
    assert!(!afterwards.contains("socket:"), "{afterwards}");
    assert!(!afterwards.contains("fsync"), "{afterwards}");
    assert_eq!(read_control(&pair.node, COLD_CONTROL, FlushError), 5);

    drop(pair);
    assert!(!client.wait().unwrap().success());
}

#[test]
fn after_a_failed_flush_the_node_steps_down_and_starts_only_from_a_new_mount() {
    let node = MasterSandbox::active_master();
    write_control(&node, &[(FlushError, 5)]);
    node.assert_refuses(&["before-master"], "could not be flushed");

    node.write("run/wish", "master\n");
    let _agent = node.spawn_agent();
    node.wait_until("it is healthy", |node| node.read("run/health") == "0\n");
    node.write("unit", "failed\n");
    node.write("proc/net/tcp", "  sl\n");
    std::fs::remove_dir_all(node.path("proc/5000000")).unwrap();
    node.run_ha(&["master-exited"]);

    node.wait_until("it has a fault", |node| {
        let fault = node.read("run/fault");
        fault.contains("could not be flushed: ") && fault.contains("(os error 5)")
    });
    assert!(!node.read("calls").contains("systemctl start"), "{}", node.read("calls"));

    node.notify_and_reconcile("fault");
    node.run_ha(&["clear-fault"]);
    node.notify_and_reconcile("master");
    node.wait_until("the error is forgotten", |node| !node.exists(COLD_CONTROL));
    node.assert_call_order(&["umount", "mount -t xfs"]);
}

#[test]
fn a_full_volume_does_not_end_mfsmaster() {
    let mfsmaster = oldest_mfsmaster();
    let (pair, pid) = serving_pair(&mfsmaster);
    let strace = attach_strace(
        &pair,
        pid,
        &format!("-P $PWD/{CHANGELOG} -e inject=write,fsetxattr:error=ENOSPC"),
    );

    pair.sh("mkdir mnt/in-memory");
    assert!(!pair.node.read(CHANGELOG).contains("in-memory"));

    drop(strace);
    pair.sh("mkdir mnt/in-memory/later");
    pair.wait_until("the mark is current", || {
        read_mark(&pair.node) == Some(pair.node.read(CHANGELOG).len() as u64)
    });
}

fn read_mark(node: &MasterSandbox) -> Option<u64> {
    let mut value = [0; 8];
    rustix::fs::getxattr(node.path(CHANGELOG), FLUSHED_LENGTH_ATTRIBUTE, &mut value).ok()?;
    Some(u64::from_be_bytes(value))
}

#[test]
fn replacing_the_library_does_not_disturb_the_running_master() {
    let mfsmaster = oldest_mfsmaster();
    let (pair, _) = serving_pair(&mfsmaster);
    let inode = || std::fs::metadata(pair.node.path("group-commit.so")).unwrap().ino();
    let mapped_inode = inode();
    let changes = read_control(&pair.node, COLD_CONTROL, Changes);

    pair.sh("echo another version >>group-commit.so && ./mfs-ha trial group-commit && mkdir \
             mnt/second");

    assert_ne!(inode(), mapped_inode);
    assert!(read_control(&pair.node, COLD_CONTROL, Changes) > changes);
    assert_eq!(
        pair.sh("LD_PRELOAD=$PWD/group-commit.so MFS_GROUP_COMMIT=none printenv LD_PRELOAD \
                 MFS_GROUP_COMMIT || :"),
        ""
    );
}

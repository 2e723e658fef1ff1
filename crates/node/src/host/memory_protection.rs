//! Keeps a daemon running on a machine that is out of memory. The entry point is
//! [`protect_this_process`].

use std::fs;
use std::process::Child;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, getrlimit};

static IS_EXEMPT_FROM_OOM_KILLER: AtomicBool = AtomicBool::new(false);

/// Locks this process's memory and exempts it from the OOM killer, as far as the machine permits.
/// Call it before any thread is started.
pub fn protect_this_process() {
    IS_EXEMPT_FROM_OOM_KILLER
        .store(fs::write("/proc/self/oom_score_adj", "-1000\n").is_ok(), Ordering::Relaxed);
    // Under a limit, locked memory would make later allocations fail. The units set none.
    if getrlimit(Resource::Memlock).current.is_some() {
        return;
    }
    // This loads the whole program, so that code which has not run yet needs no disk later.
    let _ = mlockall(MlockAllFlags::CURRENT);
    // Later memory is locked only when it is used, because each thread reserves 2 MiB for its
    // stack. Linux before 4.4 refuses this.
    let _ = mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT);
}

/// Removes the exemption from the OOM killer that a child process has inherited. Memory locks are
/// not inherited.
///
/// A process that the child has already forked stays exempt. A program that is started through
/// another one, such as `timeout`, therefore needs [`oom_score_prefix`].
pub fn unprotect_child(child: &Child) {
    if IS_EXEMPT_FROM_OOM_KILLER.load(Ordering::Relaxed) {
        let _ = fs::write(format!("/proc/{}/oom_score_adj", child.id()), "0\n");
    }
}

/// Returns the words that go in front of a command line to run it with `score` as its
/// `oom_score_adj`, as far as the machine permits. The score is set before the program starts, so
/// all of its processes inherit it.
pub fn oom_score_prefix(score: i16) -> [String; 4] {
    let script = format!(r#"echo {score} 2>/dev/null >/proc/self/oom_score_adj; exec "$@""#);
    ["/bin/sh".to_owned(), "-c".to_owned(), script, "mfs-ha".to_owned()]
}

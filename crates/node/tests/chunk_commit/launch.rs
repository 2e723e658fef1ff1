//! Tests the trial, the preparation of a start, and the status.

use std::fs;

use rustix::process::Signal;

use super::cluster::{for_each_release, shell};
use super::wire::{BLOCK, pattern};

#[test]
fn a_passed_trial_holds_until_the_chunkserver_is_replaced() {
    for_each_release(|cluster| {
        let daemon = cluster.daemon.to_str().unwrap();
        let verdict = cluster.root.join("usr/local/lib/mfs-ha/chunk-commit-verdict");
        let trial = || {
            let output = cluster.run(&["trial", daemon]);
            assert_eq!(output.status.code(), Some(0), "{output:?}");
            verdict.metadata().unwrap().modified().unwrap()
        };

        let passed_at = trial();
        assert_eq!(trial(), passed_at);

        shell(&format!("cp {daemon} {daemon}.new; mv {daemon}.new {daemon}"));
        assert_ne!(trial(), passed_at);
    });
}

#[test]
fn a_chunkserver_that_could_bypass_the_library_starts_without_it() {
    for_each_release(|cluster| {
        let mut server = cluster.add_server(&["xfs"]);
        server.stop_with(Signal::TERM);
        let mut program = fs::read(&cluster.daemon).unwrap();
        let import = program.windows(10).position(|name| name == b"\0pwrite64\0").unwrap();
        program[import..import + 10].copy_from_slice(b"\0pwritev\0\0");
        fs::remove_file(&cluster.daemon).unwrap();
        fs::write(&cluster.daemon, program).unwrap();

        let daemon = cluster.daemon.to_str().unwrap();
        assert_eq!(cluster.run(&["trial", daemon]).status.code(), Some(1));
        assert!(cluster.run(&["prepare", "9500", daemon, "9421"]).status.success());

        assert!(!cluster.root.join("run/mfs-chunk-commit/9500.env").exists());
        assert_eq!(server.status("state"), "unsupported");
        assert!(server.status("reason").contains("pwritev"));
    });
}

#[test]
fn the_status_follows_the_process_and_a_regular_stop_leaves_no_intent() {
    for_each_release(|cluster| {
        let mut server = cluster.add_server(&["xfs"]);
        let flushes_before = server.counter("flushes");
        server.store(1, &pattern(1, BLOCK));

        assert_eq!(server.counter("acknowledgements"), 2);
        assert!(server.counter("flushes") >= flushes_before + 2);
        assert_eq!(server.counter("pid"), u64::from(server.pid()));
        assert_eq!(server.status("library"), "current");

        server.stop_with(Signal::TERM);
        assert_eq!(server.status("state"), "inactive");
        assert_eq!(server.disks[0].intents(), [""; 0]);
        assert!(server.disks[0].path.join(".chunkdb").exists());
    });
}

//! Tests the trial start, in which the real mfsmaster checks the node's configuration next to the
//! one that is serving.

use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::readiness::as_ready_standby;
use crate::ha::sandbox::{MasterSandbox, lossy_text};

/// Returns the path of the mfsmaster that `scripts/setup` unpacks. Panics if it is missing.
fn real_mfsmaster_path() -> PathBuf {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/moosefs/usr/sbin/mfsmaster");
    assert!(path.exists(), "{} is missing: run scripts/setup", path.display());
    path
}

/// Gives `node` the real mfsmaster and a valid configuration. Its `ip` changes addresses only
/// inside the trial's network namespace.
pub fn with_real_mfsmaster(node: MasterSandbox) -> MasterSandbox {
    let outside = std::fs::read_link("/proc/self/ns/net").unwrap();
    node.add_settings(&format!("MASTER_BIN={}", real_mfsmaster_path().display()));
    node.fake_program(
        "ip",
        &format!(
            "[ \"$1\" != -o ] || exec cat \"$S/addresses\"\n\
             [ \"$(readlink /proc/self/ns/net)\" = '{}' ] || PATH=/usr/sbin:/sbin exec ip \"$@\"",
            outside.display()
        ),
    );
    write_configuration(&node, "", "");
    node
}

/// Writes a valid `mfsmaster.cfg` and `mfsexports.cfg`, with the additional lines `setting` and
/// `export`.
fn write_configuration(node: &MasterSandbox, setting: &str, export: &str) {
    let etc = node.path("etc");
    let exports = etc.join("mfsexports.cfg");
    let topology = etc.join("mfstopology.cfg");
    node.write_master_cfg(&format!(
        "WORKING_USER = root\n\
         WORKING_GROUP = root\n\
         EXPORTS_FILENAME = {}\n\
         TOPOLOGY_FILENAME = {}\n\
         AUTH_CODE = s3cret\n\
         {setting}\n",
        exports.display(),
        topology.display()
    ));
    node.write("etc/mfstopology.cfg", "");
    node.write(
        "etc/mfsexports.cfg",
        &format!("# who may mount\n* / rw,alldirs,admin,maproot=0:0\n{export}\n"),
    );
}

/// Runs `mfs-ha trial`, asserts that it removes its directory, and returns its exit status and its
/// output.
fn run_trial(node: &MasterSandbox) -> (i32, String) {
    let out = node.run_ha(&["trial"]);
    assert!(!node.exists("run/trial"), "it leaves nothing");
    (out.status.code().unwrap(), lossy_text(&out.stdout))
}

#[test]
fn valid_configuration_is_accepted() {
    let node = with_real_mfsmaster(MasterSandbox::active_master());
    // These are the addresses that a master has while it serves.
    write_configuration(
        &node,
        "MATOCL_LISTEN_HOST = 127.0.0.9\n\
         MATOCS_LISTEN_HOST = localhost\n\
         MATOML_LISTEN_HOST = 10.0.0.1",
        "10.0.0.0/24 /shop rw,mapall=0",
    );

    let metadata = std::fs::read_dir(node.path("data/mfs")).unwrap().count();
    assert_eq!(
        run_trial(&node),
        (0, "mfsmaster would start with its configuration, and use all of it\n".to_owned())
    );
    assert_eq!(
        std::fs::read_dir(node.path("data/mfs")).unwrap().count(),
        metadata,
        "its own directory is left alone"
    );
    assert!(node.read("run/tried").trim_end().ends_with(" starts"), "{}", node.read("run/tried"));
}

#[test]
fn rejected_setting_or_export_is_reported_with_its_line() {
    let node = with_real_mfsmaster(as_ready_standby(MasterSandbox::without_witnesses("node2")));
    for (setting, export, expected) in [
        (
            "MATOCL_LISTEN_HOST = 10.0.0.1,127.0.0.9",
            "",
            "mfsmaster would not start: main master server module: can't listen on \
             10.0.0.1,127.0.0.9:9421",
        ),
        ("MATOCL_LISTEN_PORT = 9421,9431", "", "can't listen on *:9421,9431"),
        ("MATOCL_LISTEN_HOST = master.invalid", "", "can't listen on master.invalid:9421"),
        (
            "",
            "10.0.0.11 /shop rw,mapall=shop",
            "the export of /shop to 10.0.0.11 would be left out: can't find user named 'shop' \
             (line 3 of ",
        ),
        ("", "10.0.0.11 /shop rw,mapall=498", "can't find user with uid 498 (line 3 of "),
        ("", "10.0.0.11 /shop rw,umask=022", "incorrect umask definition (umask=022) (line 3 of "),
        (
            "",
            "10.0.0.11 /shop rw,mintrashtime=2weeks",
            "incorrect mintrashtime definition (mintrashtime=2WEEKS) (line 3 of ",
        ),
        (
            "",
            "10.0.0.11 /shop rw,minversion=v3.0",
            "incorrect minversion definition (minversion=v3.0) (line 3 of ",
        ),
        (
            "",
            "10.0.0.11 /shop rw,mingoal=3,maxgoal=2",
            "maxgoal<mingoal in definition (maxgoal=2) (line 3 of ",
        ),
        (
            "CHUNKS_WRITE_REP_LIMIT = 2,1",
            "",
            "mfsmaster would not start: write replication limit parse error !!!",
        ),
        ("CHUNKS_READ_REP_LIMIT = 2,1", "", "(because of the setting CHUNKS_READ_REP_LIMIT)"),
        (
            "CHUNKS_SOFT_DEL_LIMIT = 0\nCHUNKS_LOOP_MIN_TIME = 60",
            "",
            "delete limit is zero !!!; chunk init error (because of the setting CHUNKS_SOFT_DEL_LIMIT)",
        ),
        (
            "WORKING_USER = nobody-of-that-name",
            "",
            "mfsmaster would not start: nobody-of-that-name: no such user",
        ),
        ("", "10.0.0.11 /shop rw,md5pass=s3cret", "incorrect md5pass (line 3 of "),
    ] {
        write_configuration(&node, setting, export);
        let (status, output) = run_trial(&node);
        assert!(status == 1, "{status}: {expected}\n{output}");
        assert!(output.contains(expected), "{status}: {expected}\n{output}");
        assert!(output.lines().count() == 1, "{status}: {expected}\n{output}");
        assert!(!output.contains("s3cret"), "{status}: {expected}\n{output}");
    }

    let lacking = lossy_text(&node.run_ha(&["prove"]).stdout);
    assert!(
        lacking.starts_with("settings the export of /shop to 10.0.0.11 would be left out"),
        "{lacking}"
    );

    node.expect_code("run/tried", agent_status::ConfigProblem::ExportIgnored);
    node.write("etc/mfsexports.cfg", "");
    assert_eq!(
        run_trial(&node),
        (1, "mfsmaster would not start: no exports defined !!!\n".to_owned())
    );
    node.expect_code("run/tried", agent_status::ConfigProblem::StartFails);
}

/// An earlier result for the same configuration still counts, and the trial is repeated soon.
#[test]
fn trial_is_skipped_when_memory_is_short() {
    let node = with_real_mfsmaster(MasterSandbox::active_master());
    write_configuration(&node, "", "10.0.0.11 /shop rw,mapall=shop");
    assert_eq!(run_trial(&node).0, 1);
    node.write("proc/meminfo", "MemTotal: 900000 kB\nMemAvailable: 200000 kB\n");

    let earlier_result = node.read("run/tried");
    assert_eq!(
        run_trial(&node),
        (3, "not tried: 200000 KiB of memory are available, a trial needs 430000\n".to_owned())
    );
    assert!(node.exists("run/untried"), "{}", node.read("run/tried"));
    assert!(node.read("run/tried") == earlier_result, "{}", node.read("run/tried"));
    assert_ne!(node.ha_exit_status(&["restart-master"]), 0, "it would cut clients off");
    assert!(!node.read("calls").contains("systemctl stop"), "{}", node.read("calls"));

    std::thread::sleep(std::time::Duration::from_millis(20));
    write_configuration(&node, "", "");
    assert_eq!(run_trial(&node).0, 3);
    assert!(node.read("run/tried").contains(" untried 200000 KiB"), "{}", node.read("run/tried"));
}

/// Waits for the HA agent's next trial, and removes and returns its result.
///
/// The trial must begin soon. At the lowest priority, it may then take its full two minutes on a
/// busy machine.
fn wait_for_next_trial(node: &MasterSandbox) -> String {
    node.wait_until("a trial begins", |n| n.exists("run/trial") || n.exists("run/tried"));
    let lock = File::open(node.path("run/trial.lock")).unwrap();
    flock(&lock, FlockOperation::LockExclusive).unwrap();
    let result = node.read("run/tried");
    std::fs::remove_file(node.path("run/tried")).unwrap();
    result
}

#[test]
fn agent_repeats_the_trial_when_the_configuration_changes() {
    let node = with_real_mfsmaster(MasterSandbox::without_witnesses("node2"));
    let _service = node.spawn_agent();
    let result = wait_for_next_trial(&node);
    assert!(result.trim_end().ends_with(" starts"), "{result}");
    write_configuration(&node, "", "10.0.0.11 /shop rw,mapall=shop");
    let result = wait_for_next_trial(&node);
    assert!(result.contains("would be left out"), "{result}");
}

#[test]
fn trial_has_the_lowest_priority_is_the_first_oom_victim_and_has_private_files() {
    let node = MasterSandbox::active_master();
    let script = "echo error: $(nice) $(cat /proc/$$/oom_score_adj) $(stat -c %a cfg said)";
    node.write("bin/mfsmaster", &format!("#!/bin/sh\n{script}; exit 1\n"));
    // On a busy machine, `timeout` may fork before its parent can change its OOM score. This one
    // discards such a change, so that its child never inherits it.
    node.fake_program(
        "timeout",
        "sleep 0.5; echo 0 >/proc/self/oom_score_adj; PATH=/usr/bin:/bin exec timeout \"$@\"",
    );
    assert_eq!(
        run_trial(&node),
        (1, "mfsmaster would not start: error: 19 1000 600 600\n".to_owned())
    );

    node.fake_program("ip", "echo 'Operation not permitted'; exit 2");
    assert_eq!(
        run_trial(&node),
        (
            3,
            "not tried: a network of its own is not possible here: Operation not permitted\n"
                .to_owned()
        )
    );
}

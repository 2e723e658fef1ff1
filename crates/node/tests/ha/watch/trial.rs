//! The real mfsmaster tries the node's configuration, beside the one that serves.

use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::ready::as_standby;
use crate::sandbox::{Node, text};

/// What `scripts/setup` unpacks.
fn program() -> PathBuf {
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/moosefs/usr/sbin/mfsmaster");
    assert!(found.exists(), "{} is missing: run scripts/setup", found.display());
    found
}

/// A node with the real mfsmaster. Its addresses are made in the trial's network, and nowhere else.
fn with_program(node: Node) -> Node {
    let outside = std::fs::read_link("/proc/self/ns/net").unwrap();
    node.set(&format!("MASTER_BIN={}", program().display()));
    node.fake(
        "ip",
        &format!(
            "[ \"$1\" != -o ] || exec cat \"$S/addresses\"\n[ \"$(readlink /proc/self/ns/net)\" = '{}' ] || PATH=/usr/sbin:/sbin exec ip \"$@\"",
            outside.display()
        ),
    );
    configure(&node, "", "");
    node
}

/// Writes mfsmaster.cfg and mfsexports.cfg, each with one more line.
fn configure(node: &Node, setting: &str, export: &str) {
    let etc = node.path("etc");
    let (exports, topology) = (etc.join("mfsexports.cfg"), etc.join("mfstopology.cfg"));
    node.master_cfg(&format!(
        "WORKING_USER = root\nWORKING_GROUP = root\nEXPORTS_FILENAME = {}\nTOPOLOGY_FILENAME = {}\nAUTH_CODE = s3cret\n{setting}\n",
        exports.display(),
        topology.display()
    ));
    node.write("etc/mfstopology.cfg", "");
    node.write("etc/mfsexports.cfg", &format!("# who may mount\n* / rw,alldirs,admin,maproot=0:0\n{export}\n"));
}

/// The exit status of `mfs-ha trial`, and what it says.
fn tried(node: &Node) -> (i32, String) {
    let out = node.ha(&["trial"]);
    assert!(!node.exists("run/trial"), "it leaves nothing");
    (out.status.code().unwrap(), text(&out.stdout))
}

#[test]
fn a_right_configuration_is_accepted() {
    let node = with_program(Node::active());
    // The addresses that a master has when it serves.
    configure(
        &node,
        "MATOCL_LISTEN_HOST = 127.0.0.9\nMATOCS_LISTEN_HOST = localhost\nMATOML_LISTEN_HOST = 10.0.0.1",
        "10.0.0.0/24 /shop rw,mapall=0",
    );
    let metadata = std::fs::read_dir(node.path("data/mfs")).unwrap().count();
    assert_eq!(tried(&node), (0, "mfsmaster would start with its configuration, and use all of it\n".to_owned()));
    assert_eq!(std::fs::read_dir(node.path("data/mfs")).unwrap().count(), metadata, "its own directory is left alone");
    assert!(node.read("run/tried").trim_end().ends_with(" starts"), "{}", node.read("run/tried"));
}

#[test]
fn what_mfsmaster_refuses_is_told_with_its_line() {
    let node = with_program(as_standby(Node::alone("node2")));
    for (setting, export, told) in [
        (
            "MATOCL_LISTEN_HOST = 10.0.0.1,127.0.0.9",
            "",
            "mfsmaster would not start: main master server module: can't listen on 10.0.0.1,127.0.0.9:9421",
        ),
        ("MATOCL_LISTEN_PORT = 9421,9431", "", "can't listen on *:9421,9431"),
        ("MATOCL_LISTEN_HOST = master.invalid", "", "can't listen on master.invalid:9421"),
        (
            "",
            "10.0.0.11 /shop rw,mapall=shop",
            "the export of /shop to 10.0.0.11 would be left out: can't find user named 'shop' (line 3 of ",
        ),
        ("", "10.0.0.11 /shop rw,mapall=498", "can't find user with uid 498 (line 3 of "),
        ("", "10.0.0.11 /shop rw,umask=022", "incorrect umask definition (umask=022) (line 3 of "),
        ("", "10.0.0.11 /shop rw,mintrashtime=2weeks", "incorrect mintrashtime definition (mintrashtime=2WEEKS) (line 3 of "),
        ("", "10.0.0.11 /shop rw,minversion=v3.0", "incorrect minversion definition (minversion=v3.0) (line 3 of "),
        ("", "10.0.0.11 /shop rw,mingoal=3,maxgoal=2", "maxgoal<mingoal in definition (maxgoal=2) (line 3 of "),
        ("CHUNKS_WRITE_REP_LIMIT = 2,1", "", "mfsmaster would not start: write replication limit parse error !!!"),
        ("WORKING_USER = nobody-of-that-name", "", "mfsmaster would not start: nobody-of-that-name: no such user"),
        ("", "10.0.0.11 /shop rw,md5pass=s3cret", "incorrect md5pass (line 3 of "),
    ] {
        configure(&node, setting, export);
        let (status, said) = tried(&node);
        assert!(status == 1 && said.contains(told) && said.lines().count() == 1 && !said.contains("s3cret"), "{status}: {told}\n{said}");
    }
    let lacking = text(&node.ha(&["prove"]).stdout);
    assert!(lacking.starts_with("settings the export of /shop to 10.0.0.11 would be left out"), "{lacking}");
    node.expect_code("run/tried", agent_status::ConfigProblem::ExportIgnored);
    node.write("etc/mfsexports.cfg", "");
    assert_eq!(tried(&node), (1, "mfsmaster would not start: no exports defined !!!\n".to_owned()));
    node.expect_code("run/tried", agent_status::ConfigProblem::StartFails);
}

/// What was found of the same configuration still counts, and it is tried again soon.
#[test]
fn where_memory_is_short_nothing_is_proven() {
    let node = with_program(Node::active());
    configure(&node, "", "10.0.0.11 /shop rw,mapall=shop");
    assert_eq!(tried(&node).0, 1);
    node.write("proc/meminfo", "MemTotal: 900000 kB\nMemAvailable: 200000 kB\n");
    let found = node.read("run/tried");
    assert_eq!(tried(&node), (3, "not tried: 200000 KiB of memory are available, a trial needs 430000\n".to_owned()));
    assert!(node.exists("run/untried") && node.read("run/tried") == found, "{}", node.read("run/tried"));
    assert_ne!(node.status(&["restart-master"]), 0, "it would cut clients off");
    assert!(!node.read("calls").contains("systemctl stop"), "{}", node.read("calls"));
    std::thread::sleep(std::time::Duration::from_millis(20));
    configure(&node, "", "");
    assert_eq!(tried(&node).0, 3);
    assert!(node.read("run/tried").contains(" untried 200000 KiB"), "{}", node.read("run/tried"));
}

/// What the service's next trial finds. It must begin soon. With the lowest priority it may then take its two minutes on a busy machine.
fn next_trial(node: &Node) -> String {
    node.until("a trial begins", |n| n.exists("run/trial") || n.exists("run/tried"));
    let lock = File::open(node.path("run/trial.lock")).unwrap();
    flock(&lock, FlockOperation::LockExclusive).unwrap();
    let found = node.read("run/tried");
    std::fs::remove_file(node.path("run/tried")).unwrap();
    found
}

#[test]
fn the_service_has_it_tried_when_something_changes() {
    let node = with_program(Node::alone("node2"));
    let _service = node.service();
    let found = next_trial(&node);
    assert!(found.trim_end().ends_with(" starts"), "{found}");
    configure(&node, "", "10.0.0.11 /shop rw,mapall=shop");
    let found = next_trial(&node);
    assert!(found.contains("would be left out"), "{found}");
}

#[test]
fn a_trial_is_ended_first_and_shows_its_secrets_to_nobody() {
    let node = Node::active();
    let tells =
        "until [ \"$(cat /proc/$$/oom_score_adj)\" = 1000 ]; do sleep 0.1; done; echo \"error: $(nice) $(stat -c %a cfg said | xargs)\"";
    node.write("bin/mfsmaster", &format!("#!/bin/sh\n{tells}; exit 1\n"));
    assert_eq!(tried(&node), (1, "mfsmaster would not start: error: 19 600 600\n".to_owned()));
    node.fake("ip", "echo 'Operation not permitted'; exit 2");
    assert_eq!(tried(&node), (3, "not tried: a network of its own is not possible here: Operation not permitted\n".to_owned()));
}

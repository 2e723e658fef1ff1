//! keepalived's messages, its start and its reload.

use std::os::unix::fs::FileTypeExt;
use std::process::Command;
use std::time::{Duration, Instant};

use super::{does, served};
use crate::sandbox::{Node, Running};

#[test]
fn it_finds_an_unhealthy_node_until_the_service_has_looked() {
    let node = Node::alone("node1");
    does(&node, &["prepare"]);
    assert_eq!(["run/health", "run/serving"].map(|file| node.read(file)), ["1\n", "0\n"]);
    assert!(node.path("run/beat").metadata().unwrap().file_type().is_fifo());
    node.write("run/health", "0\n");
    does(&node, &["prepare"]);
    assert_eq!(node.read("run/health"), "0\n");
    node.set(&format!("VAR={}/below-a-file", node.path("conf").display()));
    node.refuses(&["prepare"], "cannot be made");
}

/// It begins as backup before anybody was elected.
#[test]
fn its_first_backup_is_no_order() {
    let node = Node::alone("node1");
    let words = [("BACKUP", "undecided"), ("backup", "undecided"), ("MASTER", "master"), ("backup", "backup"), ("fault", "fault")];
    for (word, wish) in words.into_iter().chain([("backup", "backup"), ("STOP", "stop"), ("backup", "undecided")]) {
        node.notify(word);
        assert_eq!(node.read("run/wish").trim(), wish, "{word}");
    }
    assert!(node.read("log").starts_with("notify backup: requested role none -> undecided\n"), "{}", node.read("log"));
    assert_eq!([node.status(&["notify", "sideways"]), node.status(&["notify"])], [64, 64]);
}

/// A message whose process is there, and gets no time before the file `go` is.
fn late(node: &Node, state: &str) -> Running {
    let script = "until [ -e \"$1\" ]; do sleep 0.05; done; exec sh \"$2\" notify \"$3\"";
    Running(node.command("sh").args(["-c", script, "late"]).args([node.path("go"), node.path("mfs-ha")]).arg(state).spawn().unwrap())
}

#[test]
fn a_word_that_was_overtaken_is_not_taken() {
    let node = Node::alone("node1");
    let mut first = late(&node, "backup");
    node.notify("master");
    node.write("go", "");
    assert!(first.0.wait().unwrap().success());
    assert_eq!(node.says("wish"), "master");
    assert!(node.read("log").contains("notify backup: older than the last one, ignored"), "{}", node.read("log"));
}

#[test]
fn what_systemd_says_when_keepalived_has_ended_comes_after_all_its_words() {
    let (node, _service) = served();
    let mut last = late(&node, "master");
    does(&node, &["stop-all"]);
    node.write("go", "");
    assert!(last.0.wait().unwrap().success());
    assert_eq!(node.says("wish"), "stop");
}

#[test]
fn with_a_full_run_its_word_still_counts() {
    let node = Node::active();
    assert_eq!(node.with_full_run("$HA notify master", "$HA notify fault; echo $?; cat \"$S/run/wish\""), "0\nfault\n");
}

#[test]
fn it_begins_when_the_nodes_address_is_there() {
    let node = Node::alone("node1");
    let addresses = node.read("addresses");
    node.write("addresses", "1: lo inet 127.0.0.1/8 scope host lo\n");
    let begin = Instant::now();
    let mut waiting = node.spawn(&["before-keepalived"]);
    std::thread::sleep(Duration::from_millis(700));
    assert!(waiting.0.try_wait().unwrap().is_none());
    node.write("addresses", &addresses);
    assert!(waiting.0.wait().unwrap().success());
    assert!(begin.elapsed() < Duration::from_secs(30), "after a minute it begins without one: {:?}", begin.elapsed());
}

/// With another router id keepalived says backup first, and elects the node again some seconds later.
#[test]
fn it_is_changed_under_the_one_that_serves_without_a_demotion() {
    let (node, _service) = served();
    node.fake(
        "systemctl",
        r#"[ "$1" != reload ] || { "$S/mfs-ha" notify fault; "$S/mfs-ha" notify backup; (sleep 2; "$S/mfs-ha" notify master) & }
case $* in *show*) echo ActiveState=active ;; esac"#,
    );
    does(&node, &["reload-keepalived"]);
    assert_eq!(["wish", "role", "vip"].map(|key| node.says(key)), ["master", "Primary", "yes"]);
    assert!(!node.read("log").contains("demote") && !node.exists("run/restarting"), "{}", node.read("log"));
}

#[test]
fn a_reload_that_fails_or_is_interrupted_leaves_no_pause() {
    let node = Node::active();
    let mut reload = node.spawn(&["reload-keepalived"]);
    node.until("it waits for an election", |n| n.read("calls").contains("systemctl reload keepalived"));
    assert_eq!(node.says("hold"), "keepalived reads its configuration");
    let asked = Instant::now();
    assert!(Command::new("kill").arg(reload.0.id().to_string()).status().unwrap().success());
    assert!(!reload.0.wait().unwrap().success() && asked.elapsed() < Duration::from_secs(20));
    assert!(!node.exists("run/restarting"));
    node.fake("systemctl", "exit 1");
    node.refuses(&["reload-keepalived"], "reload-keepalived: systemctl reload failed");
    assert!(!node.exists("run/restarting"));
}

/// Both masters reload at the same moment. Whoever is elected first stays, and that must be the one that serves.
#[test]
fn the_standby_gives_the_one_that_serves_a_head_start_when_it_is_reloaded() {
    let node = Node::alone("node2");
    node.fake("systemctl", r#"[ "$1" != reload ] || cut -d ' ' -f 1 /proc/uptime >"$S/reloaded""#);
    let uptime = |text: String| text.split_whitespace().next().unwrap().parse::<f64>().unwrap();
    let began = uptime(std::fs::read_to_string("/proc/uptime").unwrap());
    does(&node, &["reload-keepalived"]);
    assert!(uptime(node.read("reloaded")) - began > 0.98, "a second, as the kernel counts hundredths");
}

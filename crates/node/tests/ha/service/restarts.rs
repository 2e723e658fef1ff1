//! The service ends at any moment, and works on machines that lack room.

use std::os::unix::fs::MetadataExt;
use std::process::Command;

use super::roles::{dies, elected};
use super::*;

/// These files are not even written again.
fn stay(node: &Node, files: &[&str], meanwhile: impl FnOnce()) {
    let state = || {
        let written = |file: &&str| std::fs::metadata(node.path(file)).map(|file| (file.ino(), file.mtime_nsec())).unwrap();
        files.iter().map(|file| (node.read(file), written(file))).collect::<Vec<_>>()
    };
    let before = state();
    meanwhile();
    assert_eq!(state(), before, "{}", node.read("log"));
}

fn starts_and_moves_nothing(node: &Node) {
    node.write("calls", "");
    let _service = started(node);
    looks(node, 4);
    for call in ["systemctl stop", "systemctl start", "drbdadm primary", "drbdadm secondary", "ip addr", "mount", "umount"] {
        assert_eq!(calls(node, call), 0, "{call}: {}", node.read("log"));
    }
}

const HEARD: [&str; 3] = ["run/health", "run/serving", "run/wish"];

/// With no more than the scripts leave. A witness that is off holds up each question to all of them.
#[test]
fn it_takes_over_from_the_scripts_and_keepalived_hears_of_nothing() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for (wish, lost) in [("master", false), ("backup", false), ("master", true)] {
        let node = Node::new("node1", "127.0.0.1", silent.local_addr().unwrap().port());
        if wish == "master" {
            node.serving()
        } else {
            node.in_sync("Secondary/Primary")
        }
        if lost {
            node.lost("Primary");
            node.write("var/holding", "b00t.1.aa\n");
            node.write("run/lost", &format!("{0} {0}00\n", uptime(&node)));
        }
        for (file, text) in HEARD.into_iter().zip(["0", if wish == "master" { "1" } else { "0" }, wish]) {
            node.write(file, &format!("{text}\n"));
        }
        stay(&node, &HEARD, || starts_and_moves_nothing(&node));
    }
}

#[test]
fn a_restart_keeps_the_votes_and_a_planned_move() {
    let (_witnesses, one, service) = with_votes();
    has(&one, "run/serving", "1");
    drop(service);
    stay(&one, &[&HEARD[..], &["var/holding"]].concat(), || starts_and_moves_nothing(&one));
    let (node, service) = elected("");
    ends(&node, &["yield", "120", "run-1"], 0);
    node.wish("fault");
    logs(&node, "reconcile: keeps serving (run-1)");
    has(&node, "run/serving", "0");
    drop(service);
    stay(&node, &[&HEARD[..], &["run/yield", "run/switchover"]].concat(), || starts_and_moves_nothing(&node));
    let _service = started(&node);
    ends(&node, &["let-go"], 0);
    node.until("it steps down", |n| role(n) == "Secondary");
    node.in_sync("Secondary/Primary");
    logs(&node, "yield: node2 is primary");
    has(&node, "run/health", "0");
}

#[test]
fn a_restart_keeps_faults_and_that_mfsmaster_was_started_again() {
    let (node, service) = elected("");
    dies(&node);
    logs(&node, "promote: this node is active");
    node.write("run/faults", &format!("2 {}\n", uptime(&node)));
    drop(service);
    let _service = started(&node);
    dies(&node);
    logs(&node, "fault for 80 s: mfsmaster stopped unexpectedly");
}

#[test]
fn a_promotion_and_a_demotion_that_were_cut_go_on() {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    let service = started(&node);
    has(&node, "run/health", "0");
    node.notify("master");
    has(&node, "unit", "active");
    drop(service);
    let service = started(&node);
    looks(&node, 4);
    assert!(node.exists("run/busy") && node.read("run/health") == "0\n", "it loads: {}", node.read("log"));
    node.write("proc/net/tcp", "  sl\n0: 00000000:24CD 00000000:0000 0A x\n");
    logs(&node, "promote: this node is active");
    node.write("umount-fails", "");
    node.notify("backup");
    node.until("it unmounts", |n| calls(n, "umount") > 0);
    drop(service);
    std::fs::remove_file(node.path("umount-fails")).unwrap();
    // That was no first word of keepalived.
    node.set("SETTLE=600");
    let _service = started(&node);
    node.until("it is passive", |n| role(n) == "Secondary" && !n.exists("run/busy"));
}

#[test]
fn drbd_gets_its_answer_where_the_service_ends_or_hangs() {
    for signal in ["-KILL", "-STOP"] {
        let (witnesses, one) = without_its_peer("Primary");
        one.set("FENCE_WAIT=90");
        witnesses.deafen_all(true);
        let (service, mut fence) = (started(&one), one.spawn(&["fence"]));
        logs(&one, "fence: asked as Primary");
        assert!(Command::new("kill").args([signal, &service.0.id().to_string()]).status().unwrap().success());
        // A new one waits for who decides.
        one.until("the handler decides", |n| n.read("log").matches("fence: asked as").count() == 2);
        let _again = one.service();
        logs(&one, "waits for another mfs-ha");
        witnesses.deafen_all(false);
        assert_eq!(fence.0.wait().unwrap().code(), Some(4), "{}", one.read("log"));
        drop(service);
        one.until("the new one begins", |n| n.read("log").matches("begins\n").count() == 2);
        assert_eq!(one.says("holding"), "yes");
    }
}

/// Its own question is still open then, and its time is over.
#[test]
fn a_service_that_stood_still_does_not_reboot_a_master_that_got_the_votes_meanwhile() {
    let (witnesses, one) = without_its_peer("Primary");
    one.set("FENCE_WAIT=4");
    witnesses.deafen_all(true);
    let (service, mut fence) = (started(&one), one.spawn(&["fence"]));
    let signal = |signal: &str| assert!(Command::new("kill").args([signal, &service.0.id().to_string()]).status().unwrap().success());
    logs(&one, "fence: asked as Primary");
    signal("-STOP");
    witnesses.deafen_all(false);
    assert_eq!(fence.0.wait().unwrap().code(), Some(4), "{}", one.read("log"));
    // What keeps the agent of earlier scripts from releasing them.
    assert!(one.read("run/claiming").ends_with(&format!(" {}", one.read("var/holding"))));
    witnesses.deafen_all(true);
    std::thread::sleep(std::time::Duration::from_secs(5));
    signal("-CONT");
    looks(&one, 4);
    assert!(!one.read("log").contains("SELF-FENCE"), "{}", one.read("log"));
    assert_eq!(one.says("holding"), "yes");
}

/// As where drbdsetup fails once.
#[test]
fn a_master_that_serves_keeps_its_address_while_drbd_cannot_be_asked() {
    let (node, _service) = elected("");
    node.write("proc/drbd", "");
    looks(&node, 3);
    assert_eq!(calls(&node, "ip addr del"), 0, "{}", node.read("log"));
}

#[test]
fn a_person_waits_for_all_steps_of_a_demotion() {
    let (node, _service) = elected("");
    // The address goes without the lock.
    let ip =
        node.read("bin/ip").replace("case $1 in\n-o)", "while [ \"$2\" = del ] && [ ! -e \"$S/go\" ]; do sleep 0.1; done\ncase $1 in\n-o)");
    node.write("bin/ip", &ip);
    node.notify("backup");
    node.until("the address is being removed", |n| calls(n, "ip addr del") > 0);
    assert_eq!(node.status(&["hold", "600"]), 0);
    let mut open = node.spawn(&["open-volume"]);
    looks(&node, 1);
    node.write("go", "");
    assert!(open.0.wait().unwrap().success(), "{}", node.read("log"));
    logs(&node, "demote: done");
    assert_eq!((node.says("role"), node.says("mounted")), ("Primary".to_owned(), "yes".to_owned()));
}

/// Whoever promotes or demotes this node has the lock: one that was killed left only its mark.
#[test]
fn it_stands_back_for_a_person_until_that_one_ends() {
    let (node, _service) = elected("");
    let lock = std::fs::File::create(node.path("run/lock")).unwrap();
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive).unwrap();
    node.write("run/busy", "");
    dies(&node);
    looks(&node, 4);
    assert!(node.exists("run/busy") && calls(&node, "systemctl start") == 0 && node.read("run/health") == "0\n", "{}", node.read("log"));
    drop(lock);
    logs(&node, "promote: this node is active");
    node.until("the mark is gone", |n| !n.exists("run/busy"));
    assert_eq!(node.says("fault"), "");
}

#[test]
fn what_somebody_removed_of_its_files_is_made_again() {
    let (node, _service) = elected("");
    for file in ["socket", "wake", "health"] {
        std::fs::remove_file(node.path("run").join(file)).unwrap();
        node.until(file, |n| n.exists(&format!("run/{file}")));
    }
    has(&node, "run/health", "0");
}

/// No thread gets a stack of that size.
#[test]
fn without_threads_it_looks_and_gets_the_votes_all_the_same() {
    let (witnesses, one) = without_its_peer("Primary");
    one.set("export RUST_MIN_STACK=1000000000000000");
    let mut service = started(&one);
    has(&one, "run/health", "0");
    fences(&one, 4);
    assert!(witnesses.holders() == ["node1"; 3] && one.exists("var/holding"), "{}", one.read("log"));
    one.in_sync("Primary/Secondary");
    witnesses.until_all_name(&one, "-");
    assert!(service.0.try_wait().unwrap().is_none(), "{}", one.read("log"));
}

/// Waits in a script.
const UNTIL: &str = "until_() { n=0; until eval \"$1\"; do n=$((n + 1)); [ $n -lt 300 ] || { echo \"not $1\"; break; }; sleep 0.1; done; }
    serve() { $HA worker >/dev/null 2>>\"$S/log\" & until_ 'grep -q ^begins \"$S/log\"'; }";

#[test]
fn a_full_run_keeps_no_master_from_the_votes() {
    for (role, before, after) in [("Primary", "", ""), ("Secondary", "", "serve;"), ("Primary", "serve;", "")] {
        let (witnesses, one) = without_its_peer(role);
        let said =
            one.with_full_run(&format!("{UNTIL}; {before}"), &format!("{after} $HA fence; echo $?; until_ 'test -s \"$S/var/holding\"'"));
        assert_eq!(said, "4\n", "{role}: {}", one.read("log"));
        assert!(witnesses.agree_on("node1"));
    }
}

#[test]
fn a_fault_that_a_full_run_does_not_take_counts_all_the_same() {
    let node = Node::alone("node1");
    let healthy = format!("{UNTIL}; serve; until_ 'grep -q 0 \"$S/run/health\"'");
    let said = node.with_full_run(&healthy, "$HA decline; sleep 4; cat \"$S/run/health\"; $HA check; $HA clear-fault; $HA check; echo $?");
    assert_eq!(said, "1\nnot healthy: fault: declined: by hand\n0\n", "{}", node.read("log"));
}

#[test]
fn a_note_reaches_the_disk_when_that_has_room_again() {
    let (_witnesses, one) = without_its_peer("Primary");
    let script = [
        &format!("{UNTIL}; serve; $HA fence; echo $?"),
        "until_ '[ -s \"$S/run/holding\" ]'",
        // Without its door the service tries all again at once, not within a minute.
        "cp \"$S/run/holding\" \"$S/held\"; rm \"$S/var/filler\" \"$S/run/wake\"",
        "until_ '[ ! -e \"$S/run/holding\" ]'; cmp \"$S/held\" \"$S/var/holding\"; echo $?",
    ];
    assert_eq!(one.with_full("var", 64, &script.join("\n")), "4\n0\n", "{}", one.read("log"));
}

#[test]
fn votes_count_where_the_disk_takes_no_note_and_not_where_it_keeps_an_old_one() {
    let (witnesses, one) = without_its_peer("Primary");
    let holding = |word: &str| format!("until_ '$HA status | grep -q holding={word}'");
    let state = |to: &str| format!("sed -i 's|cs:.*|cs:{to} C r-----|' \"$S/proc/drbd\"");
    let script = [
        &format!("{UNTIL}; serve; $HA fence; echo $?"),
        &holding("yes"),
        "cp \"$S/run/holding\" \"$S/held\"; rm \"$S/var/filler\"; mv \"$S/held\" \"$S/var/holding\"; rm \"$S/run/holding\"",
        "until_ 'mount -o remount,ro \"$S/var\"'",
        &state("Connected ro:Primary/Secondary ds:UpToDate/UpToDate"),
        "$HA release; echo $?",
        &holding("no"),
        &state("WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown"),
        "$HA fence; echo $?",
        &holding("yes"),
    ];
    assert_eq!(one.with_full("var", 64, &script.join("\n")), "4\n0\n4\n", "{}", one.read("log"));
    assert_eq!(one.read("log").matches("votes released").count(), 1, "{}", one.read("log"));
    assert!(witnesses.agree_on("node1"), "{:?}", witnesses.holders());
}

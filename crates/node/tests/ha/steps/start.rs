//! mfsmaster starts, and loads its metadata.

use std::fs;
use std::time::Duration;

use super::{ACTIVE, LISTENS, MASTER, PASSIVE, calls, does, first, logs, remove, started_by_hand, state, timeline};
use crate::sandbox::Node;

fn dying() -> Node {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    node.write("dies-loading", "");
    fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
    node
}

#[test]
fn a_failure_names_why_mfsmaster_was_not_started() {
    let node = Node::alone("node1");
    node.write("run/refused", "no valid metadata in /data\n");
    node.write("start-fails", "");
    node.refuses(&["promote"], "promote: mfsmaster not started: no valid metadata in /data\n");
    assert_eq!(calls(&node, "systemctl start"), 1, "another check would say the same");
}

/// The second start corrects what mfsmaster writes and cannot read.
#[test]
fn a_master_that_dies_while_loading_is_started_once_more() {
    let node = dying();
    // It is asked after the first start.
    node.fake("journalctl", r#"[ ! -e "$S/data/.mfs-ha/unreadable" ] && rm "$S/never-listens" "$S/dies-loading""#);
    does(&node, "promote");
    assert_eq!((state(&node), calls(&node, "systemctl start moosefs-master")), (ACTIVE, 2));
    assert!(!node.exists("data/.mfs-ha/unreadable"), "the next start takes the changelogs as they are");
}

/// One refused change may hide the next.
#[test]
fn it_is_started_again_as_long_as_it_refuses_what_is_dispensable() {
    for (second, starts) in [("ARCHCHG(37,0,1):1,0,0", 3), ("TRUNC(37,0):7", 2)] {
        let node = dying();
        node.write("data/mfs/changelog.0.mfs", &format!("203: 1795342933|UNLOCK(18)\n204: 1795342933|{second}\n"));
        node.fake(
            "journalctl",
            r#"n=$(cat "$S/data/.mfs-ha/unreadable" 2>/dev/null | wc -l)
[ "$n" -ne 1 ] || rm "$S/never-listens" "$S/dies-loading"
echo "changelog.0.mfs:$((203 + n)): operation (x) error: 13 (No such chunk)""#,
        );
        assert_eq!(node.status(&["promote"]) == 0, starts == 3);
        assert_eq!(calls(&node, "systemctl start moosefs-master"), starts, "{second}: {}", node.read("log"));
    }
}

#[test]
fn a_wish_withdrawn_while_loading_is_obeyed() {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    let _service = node.service();
    node.notify("master");
    node.until("mfsmaster is started", |n| n.read("unit").trim() == "active");
    node.notify("fault");
    logs(&node, "demote: done [+");
    assert_eq!((state(&node), node.read("run/fault").as_str()), (PASSIVE, ""), "nobody failed");
    assert_eq!(timeline(&node).iter().filter(|line| *line == "demote: begin").count(), 1, "{:?}", timeline(&node));
    // The next start is wanted.
    remove(&node, "never-listens");
    node.notify("master");
    node.until("it serves", |n| state(n) == ACTIVE);
}

/// A pair that was built by hand runs `mfsmaster start`: outside its unit nobody stops it, and the unit cannot start beside it.
#[test]
fn a_master_that_was_started_by_hand_makes_way_for_its_unit() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "sed -i '/:24CD/d' \"$PROC/net/tcp\"");
    let start = "systemctl start moosefs-master";
    for (command, next, then) in [("promote", start, ACTIVE), ("restart-master", start, ACTIVE), ("demote", "umount", PASSIVE)] {
        started_by_hand(&node);
        node.write("calls", "");
        does(&node, command);
        node.called_in_order(&["mfsmaster -c", next]);
        assert_eq!(state(&node), then, "{command}");
    }
}

/// mfsmaster closes its port, then stores its metadata, which may take longer than a stop.
#[test]
fn a_master_started_by_hand_is_gone_before_the_next_start() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "case $* in *stop) sed -i '/:24CD/d' \"$PROC/net/tcp\"; exit 1 ;; esac");
    started_by_hand(&node);
    does(&node, "restart-master");
    let done = node.read("calls");
    let order = done.lines().filter(|l| l.starts_with("mfsmaster") || l.starts_with("systemctl start"));
    assert_eq!(order.filter_map(|l| l.rsplit(' ').next()).collect::<Vec<_>>(), ["stop", "kill", "moosefs-master"]);
}

#[test]
fn a_master_is_not_stopped_because_systemd_does_not_answer() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "");
    started_by_hand(&node);
    node.write("unit", "");
    does(&node, "promote");
    assert_eq!((calls(&node, "mfsmaster"), state(&node)), (0, ACTIVE), "{}", node.read("log"));
}

/// An update of systemd makes it start itself anew; what it was asked then fails.
#[test]
fn a_systemd_that_starts_itself_anew_ends_no_promotion() {
    let node = Node::alone("node1");
    first(&node, "systemctl", "[ ! -e \"$S/anew\" ] || exit 1");
    node.write("anew", "");
    node.write("never-listens", "");
    // It still checks the metadata.
    node.write("process/comm", "program\n");
    let mut promotion = node.spawn(&["promote"]);
    node.until("it asks again while it is started", |n| calls(n, "systemctl show") >= 3);
    remove(&node, "anew");
    node.until("it is started", |n| n.read("unit") == "active\n");
    node.write("anew", "");
    let asked = calls(&node, "systemctl show");
    node.until("it asks again while it loads", |n| calls(n, "systemctl show") >= asked + 3);
    remove(&node, "anew");
    node.write("proc/net/tcp", LISTENS);
    assert!(promotion.0.wait().unwrap().success(), "{}", node.read("log"));
    assert_eq!(calls(&node, "systemctl start"), 2);
}

/// The other master would only begin the same check again.
#[test]
fn a_start_that_still_checks_the_metadata_is_waited_for() {
    // The second has to be forgiven an earlier failure first.
    for (unit, starts) in [("activating\n", 1), ("failed\n", 2)] {
        let node = Node::alone("node1");
        node.write("unit", unit);
        first(&node, "systemctl", r#"case $1 in start) exit 1 ;; reset-failed) echo activating >"$S/unit" ;; esac"#);
        let mut promotion = node.spawn(&["promote"]);
        node.until("it watches the check", |n| calls(n, "systemctl show -p ControlPID") > 0);
        node.write("proc/net/tcp", LISTENS);
        assert!(promotion.0.wait().unwrap().success(), "{}", node.read("log"));
        assert_eq!(calls(&node, "systemctl start"), starts);
    }
}

/// As long as it does something it has all the time it wants. A disk that never answers would hold it for good, and the other master would never
/// take over.
fn is_given_up_when_it_hangs(node: &Node, process: &str, name: &str) {
    fs::create_dir_all(node.path(process)).unwrap();
    let computed = |seconds: u32| {
        let stat = format!("1 ({name}) S 1 5000001 5000001 0 -1 4194560 100 0 0 0 {seconds}00 7 0 0 20 0 1 0 5 999 9\n");
        node.write(&format!("{process}/stat"), &stat);
    };
    computed(1);
    node.set("LOADING_WAIT=3");
    let mut promotion = node.spawn(&["promote"]);
    node.until("it is started", |n| calls(n, "systemctl start") > 0);
    for seconds in 2..14 {
        std::thread::sleep(Duration::from_secs(1));
        computed(seconds);
        assert!(promotion.0.try_wait().unwrap().is_none(), "{}", node.read("log"));
    }
    logs(node, "promote: mfsmaster hangs while loading the metadata: no activity for 3 s");
    assert!(!promotion.0.wait().unwrap().success());
}

#[test]
fn a_master_that_hangs_while_loading_is_given_up() {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    is_given_up_when_it_hangs(&node, MASTER, "mfsmaster");
}

#[test]
fn a_check_of_the_metadata_that_hangs_is_given_up() {
    let node = Node::alone("node1");
    node.fake("systemctl", "case $* in *ActiveState*) echo ActiveState=activating ;; *ControlPID*) echo ControlPID=5000001 ;; esac");
    is_given_up_when_it_hangs(&node, "proc/5000002", "program");
}

/// Where programs must ask for huge pages, which mfsmaster does not.
#[test]
fn all_programs_get_huge_pages_only_while_mfsmaster_loads() {
    let pages = "sys/kernel/mm/transparent_hugepage/enabled";
    let never = "always madvise [never]\n";
    for (before, meanwhile, after) in [("always [madvise] never\n", "always\n", "madvise\n"), (never, never, never)] {
        let node = Node::alone("node1");
        fs::create_dir_all(node.path(pages).parent().unwrap()).unwrap();
        node.write(pages, before);
        node.write("start-fails", "");
        first(&node, "systemctl", &format!("cat \"$S/{pages}\" >\"$S/meanwhile\""));
        node.refuses(&["promote"], "Job failed");
        assert_eq!([node.read("meanwhile"), node.read(pages)], [meanwhile, after]);
        // One that was killed meanwhile.
        node.write("run/huge-pages", "");
        let _service = node.service();
        node.until("the usual pages are back", |n| n.read(pages) == "madvise\n" && !n.exists("run/huge-pages"));
    }
}

/// Its packages may have been replaced since: the program that runs is asked.
#[test]
fn a_master_that_an_earlier_version_started_is_noted() {
    let node = Node::active();
    node.write(&format!("{MASTER}/exe"), "#!/bin/sh\necho version: 3.0.117-1\n");
    node.executable(&format!("{MASTER}/exe"));
    node.notify("master");
    let _service = node.service();
    node.until("its start is noted", |n| n.exists("var/served") && n.read("data/.mfs-ha/release").starts_with("3.0.117"));
    assert_eq!(node.read("run/addresses"), "127.0.0.9/24\n");
}

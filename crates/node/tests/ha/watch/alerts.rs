//! What the takeover tells, and that telling costs it nothing.

use super::told::{kind, news, nth, of_kinds, told, told_in, told_to};
use crate::sandbox::{Node, Running};
use crate::witnesses::Witnesses;

const MOVES: &[&str] = &["active", "passive"];

fn telling() -> Node {
    told_to(Node::alone("node1"))
}

fn healthy(node: &Node) -> Running {
    let service = node.service();
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
    service
}

/// A node that serves, as keepalived wants it.
fn elected() -> (Node, Running) {
    let node = telling();
    node.serving();
    node.notify("master");
    let service = healthy(&node);
    (node, service)
}

#[test]
fn becoming_active_and_passive_with_the_reasons() {
    let node = telling();
    let _service = healthy(&node);
    let moves = |wish: &str, number| {
        node.wish(wish);
        nth(&node, MOVES, number)
    };
    let active = moves("master", 0);
    assert!(active.starts_with("notice active: became the active master in "), "{active}");
    assert!(active.ends_with("s: node2 is connected and does not serve"), "{active}");
    assert_eq!(moves("fault", 1), "notice passive: stepped down: keepalived requests the role fault");
    node.wish("fault");
    assert!(moves("master", 2).starts_with("notice active"), "nothing happened, nothing is told");
    node.write("run/switchover", "node2 run-7\n");
    assert_eq!(moves("stop", 3), "notice passive: stepped down: planned switchover to node2");
    // mfsctl was cut off from that one, and the service came back later.
    moves("master", 4);
    assert_eq!(moves("fault", 5), "notice passive: stepped down: keepalived requests the role fault");
}

/// keepalived may elect this node before DRBD has noticed that the peer is gone: it was not letting go.
#[test]
fn the_peer_that_died_is_named_by_the_one_that_lives() {
    for elected_first in [false, true] {
        let node = telling();
        node.in_sync("Secondary/Primary");
        let _service = healthy(&node);
        if elected_first {
            node.notify("master");
            node.until("it waits for the peer", |n| n.exists("run/busy"));
            node.lost("Secondary");
        } else {
            node.lost("Secondary");
            node.notify("master");
        }
        let active = nth(&node, MOVES, 0);
        assert!(
            active.starts_with("warning active") && active.contains("node2 cannot be seen (replication WFConnection, for "),
            "{active}"
        );
    }
}

/// A restarted network takes the virtual address away, and mfsmaster runs on.
#[test]
fn a_master_that_only_lost_its_address_had_not_stopped() {
    let node = telling();
    node.serving();
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.notify("master");
    let _service = node.service();
    assert!(nth(&node, MOVES, 0).ends_with("s: the address 127.0.0.9 was missing here"), "{:?}", told(&node));
}

#[test]
fn faults_and_torn_tails() {
    let node = telling();
    node.write("mount-fails", "");
    let _service = healthy(&node);
    node.notify("master");
    let fault = nth(&node, &["fault"], 0);
    let words = "critical fault: neither serves nor takes over for 20 s: promotion failed: mount /dev/drbd0: wrong fs type";
    assert!(fault.starts_with(words) && of_kinds(&node, &["active"]).is_empty(), "{:?}", told(&node));
    let node = telling();
    node.serving();
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    node.write("data/mfs/changelog.0.mfs", "1: 1700000000|CREATE(1,2)\n2: 17000000");
    assert_eq!(node.status(&["before-master"]), 0);
    let words = "warning torn-tail: metadata: an incomplete last line (11 bytes) was cut off from changelog.0.mfs at 26";
    assert!(told(&node)[0].starts_with(words), "{:?}", told(&node));
}

#[test]
fn health_and_replication_as_the_service_sees_them() {
    let node = telling();
    let service = healthy(&node);
    node.drbd("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    node.until("it is unhealthy", |n| n.read("run/health") == "1\n");
    node.drbd("cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----");
    node.until("it has seen that", |n| n.read("run/why").contains("Inconsistent"));
    node.in_sync("Secondary/Primary");
    nth(&node, &["healthy"], 1);
    drop(service);
    // A new service tells nothing twice.
    let _ = std::fs::remove_file(node.path("run/ready"));
    let _service = node.service();
    node.until("it has looked for a while", |n| n.exists("run/ready"));
    let told = told(&node);
    let kinds: Vec<&str> = told.iter().map(|alert| kind(alert)).collect();
    assert_eq!(kinds, ["healthy", "replication-lost", "unhealthy", "replication-synced", "healthy"], "{told:?}");
    assert!(told[2].contains("not healthy: replication is StandAlone"), "{told:?}");
}

#[test]
fn votes_won_and_lost() {
    let (witnesses, kinds) = (Witnesses::new(3), ["votes-won", "votes-lost"]);
    let node = told_to(witnesses.node("node1"));
    node.set("WITNESS_WAIT=2 FENCE_WAIT=2");
    let _service = healthy(&node);
    witnesses.deafen_all(true);
    node.lost("Secondary");
    assert_eq!([node.status(&["fence"]), node.status(&["fence"])], [1, 1]);
    assert!(nth(&node, &kinds, 0).starts_with("critical votes-lost: no majority of the witnesses"), "{:?}", told(&node));
    let names = |holder: Option<&str>| {
        for file in (1..=3).map(|n| witnesses.path(&format!("w{n}/mfs"))) {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            holder.map_or_else(|| std::fs::remove_file(&file), |holder| std::fs::write(&file, holder)).unwrap();
        }
    };
    names(Some("node2 token\n"));
    witnesses.deafen_all(false);
    node.until("it is refused", |n| n.status(&["fence"]) == 1 && of_kinds(n, &kinds).len() > 1);
    assert!(nth(&node, &kinds, 1).starts_with("critical votes-lost: this standby cannot see node2"), "{:?}", told(&node));
    names(None);
    node.until("it has the votes", |n| n.status(&["fence"]) == 4);
    assert!(nth(&node, &kinds, 2).starts_with("warning votes-won: "), "each answer is told once: {:?}", told(&node));
}

/// Damaged metadata: both masters try it every few minutes, all night.
#[test]
fn a_start_that_is_refused_again_and_again_is_told_once_an_hour() {
    let node = telling();
    node.serving();
    let refused = || {
        assert_ne!(node.status(&["before-master"]), 0);
        news(&node)
    };
    let told = refused();
    assert!(told.starts_with("critical start-refused: mfsmaster not started: no valid metadata in "), "{told}");
    assert_eq!(refused(), "");
    let note = node.read("run/told-start");
    let (at, what) = note.split_once(' ').unwrap();
    node.write("run/told-start", &format!("{} {what}", at.parse::<i64>().unwrap() - 3600));
    assert_eq!(refused(), told);
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    assert_eq!(node.status(&["before-master"]), 0);
    std::fs::remove_file(node.path("data/mfs/metadata.mfs")).unwrap();
    assert_eq!(refused(), told, "it had started meanwhile");
    node.write("proc/mounts", "");
    assert!(refused().contains("nothing is mounted on "), "another reason");
}

#[test]
fn holds_set_released_and_expired() {
    let (node, kinds) = (telling(), ["hold", "hold-released", "hold-expired"]);
    let _service = healthy(&node);
    assert_eq!(node.status(&["hold", "60", "new disks"]), 0);
    assert_eq!(node.status(&["unhold"]), 0);
    assert_eq!(nth(&node, &kinds, 0), "notice hold: takeover paused for 60 s: new disks");
    assert_eq!(nth(&node, &kinds, 1), "notice hold-released: the pause of the takeover has ended");
    node.write("run/hold", "1 long ago\n");
    assert_eq!(
        nth(&node, &kinds, 2),
        "warning hold-expired: the pause of the takeover has ended, this node acts by itself again (long ago)"
    );
    assert_eq!(node.status(&["hold", "tomorrow"]), 64);
    assert_eq!(of_kinds(&node, &kinds).len(), 3, "what was refused is not told");
}

/// mfsmaster ends, and systemd says how.
fn ends(node: &Node, result: &str) {
    node.write("unit", "failed\n");
    node.write("proc/net/tcp", "  sl\n");
    std::fs::remove_dir_all(node.path("proc/5000000")).unwrap();
    let mut exited = node.command("sh");
    exited.arg(node.path("mfs-ha")).arg("master-exited");
    assert!(exited.envs([("SERVICE_RESULT", result), ("EXIT_CODE", "killed"), ("EXIT_STATUS", "SEGV")]).status().unwrap().success());
}

#[test]
fn a_master_that_dies_is_told_with_its_signal() {
    let (node, _service) = elected();
    ends(&node, "signal");
    let words = "warning master-ended: mfsmaster stopped unexpectedly (signal killed/SEGV): starting it again on this node";
    assert_eq!(nth(&node, &["master-ended"], 0), words);
}

/// As with systemd 219. The next start of the unit resets its result.
#[test]
fn a_systemd_that_does_not_say_how_the_master_ended_is_asked_in_time() {
    let (node, _service) = elected();
    node.write("result", "Result=signal\n");
    ends(&node, "");
    node.write("result", "Result=success\n");
    let words = "mfsmaster stopped unexpectedly (signal): starting it again";
    assert_eq!(nth(&node, &["master-ended"], 0), format!("warning master-ended: {words} on this node"));
}

/// Nothing starts it again before the pause is over, and clients hang until then.
#[test]
fn a_master_that_dies_in_a_pause_is_told() {
    // Who stopped it knows; what ends in a restart is started once more.
    let quiet = [("success", ""), ("timeout", ""), ("exit-code", "99999999 restart of mfsmaster\n")];
    let nodes = quiet.into_iter().chain([("signal", "")]).map(|(result, restarting)| {
        let (node, service) = elected();
        node.write("run/hold", "99999999 new switch\n");
        node.write("run/restarting", restarting);
        ends(&node, result);
        (node, service)
    });
    let nodes: Vec<_> = nodes.collect();
    let (node, _) = &nodes[3];
    let told = nth(node, &["master-ended"], 0);
    assert!(told.starts_with("critical master-ended: mfsmaster stopped unexpectedly (signal killed/SEGV): nobody serves"), "{told}");
    assert!(told.contains("new switch") && !node.exists("run/fault") && !node.exists("run/restarted"), "{told}");
    assert_eq!(nodes.iter().map(|(node, _)| of_kinds(node, &["master-ended"]).len()).collect::<Vec<_>>(), [0, 0, 0, 1]);
}

#[test]
fn restarting_the_master_by_hand_is_not_told() {
    let (node, _service) = elected();
    assert_eq!(node.status(&["restart-master"]), 0, "{}", node.read("log"));
    node.wish("fault");
    nth(&node, &["passive"], 0);
    assert_eq!(told(&node).iter().map(|alert| kind(alert)).collect::<Vec<_>>(), ["healthy", "passive"], "{:?}", told(&node));
}

#[test]
fn a_node_that_fences_itself_leaves_word_on_its_disk() {
    let (node, _service) = elected();
    node.write("secondary-fails", "");
    node.notify("fault");
    node.until("it reboots", |n| n.read("proc/sysrq-trigger") == "b\n");
    node.until("the words are on the disk", |n| !told_in(n, "last-words").is_empty());
    let words = told_in(&node, "last-words");
    assert!(words[0].starts_with("critical self-fence: fenced itself and reboots: cannot release the volume"), "{words:?}");
}

#[test]
fn alerts_that_cannot_be_written_change_nothing() {
    // Not set up at all; a directory that takes no file; one that is a file.
    for broken in ["", "ALERTS=/proc/self/task LAST_WORDS=/proc/self/task\n", "ALERTS=/dev/null\n"] {
        let node = Node::alone("node1");
        node.set(broken);
        let _service = healthy(&node);
        node.wish("master");
        assert_eq!(node.says("role"), "Primary");
        node.wish("fault");
        assert_eq!(node.says("role"), "Secondary");
    }
}

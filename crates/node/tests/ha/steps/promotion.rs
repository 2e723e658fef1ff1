//! From the standby to the active node.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use super::{ACTIVE, PASSIVE, calls, does, first, logs, remove, started_by_hand, state, timeline};
use crate::sandbox::{Node, Running};
use crate::witnesses::Witnesses;

const STEPS: [&str; 5] =
    ["promote: begin", "promote: primary", "promote: 127.0.0.9 on eth0", "promote: /data mounted", "promote: mfsmaster listens"];

#[test]
fn a_promotion_takes_four_changes_and_tells_their_times() {
    let node = Node::alone("node1");
    for note in ["silence", "mute", "hung"] {
        node.write(&format!("run/{note}"), "1\n");
    }
    node.write("run/timeline", &"1 old\n".repeat(60));
    does(&node, "promote");
    assert_eq!(state(&node), ACTIVE);
    let mount = "mount -t xfs -o noatime,nodev,nosuid,noexec /dev/drbd0";
    node.called_in_order(&["drbdadm primary mfs", "ip addr add 127.0.0.9/24 dev eth0", mount, "systemctl start moosefs-master"]);
    assert_eq!(["drbdadm", "mount", "systemctl"].map(|program| calls(&node, program)), [1; 3], "each process makes clients wait");
    assert_eq!(timeline(&node), STEPS);
    assert!(node.read("log").starts_with("promote: begin [+0.") && node.read("log").contains("promote: mfsmaster listens [+"));
    assert!(["silence", "mute", "hung", "busy"].iter().all(|note| !node.exists(&format!("run/{note}"))));
    does(&node, "promote");
    assert_eq!(calls(&node, "systemctl start"), 1, "a second one changes nothing");
}

#[test]
fn a_wish_for_master_makes_the_node_active() {
    let node = Node::alone("node1");
    let _service = node.service();
    node.notify("master");
    logs(&node, "promote: mfsmaster listens [+");
    assert_eq!((state(&node), timeline(&node)), (ACTIVE, STEPS.map(str::to_owned).to_vec()));
}

#[test]
fn every_failing_step_ends_as_a_demoted_faulty_node() {
    for (fault, why) in [
        ("primary-fails", "drbdadm primary: Need access"),
        ("mount-fails", "mount /dev/drbd0: wrong fs type"),
        ("start-fails", "systemctl start moosefs-master: Job failed"),
        ("dies-loading", "it cannot read change 204. Run mfsctl restore-meta"),
    ] {
        let node = Node::alone("node1");
        node.write(fault, "Need access to UpToDate data\n");
        if fault == "dies-loading" {
            node.write("never-listens", "");
            fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
            let said = "changelog.0.mfs:204: operation (1795342933|UNLOCK(18)\n) error: 13 (No such chunk)";
            node.fake("journalctl", &format!("cat <<'END'\n{said}\nEND"));
        }
        let _service = node.service();
        node.notify("master");
        node.until(why, |n| n.read("run/fault").contains(why) && state(n) == PASSIVE && n.read("run/health") == "1\n");
        assert!(!node.exists("proc/sysrq-trigger"), "{fault}");
    }
}

/// Neither master can mount a damaged one, and nothing else says what to do.
#[test]
fn what_keeps_the_volume_from_its_place_is_told() {
    let node = Node::alone("node1");
    for said in ["mount(2) system call failed: Structure needs cleaning.", "wrong fs type, bad option, bad superblock on /dev/drbd0"] {
        node.fake("mount", &format!("echo 'mount: /data/drbd: {said}' >&2; exit 32"));
        node.refuses(&["promote"], "promote: the file system is damaged, run `mfsctl restore-meta --repair-volume`: mount ");
    }
    node.write("proc/mounts", &format!("tmpfs {} tmpfs rw 0 0\n", node.path("data").display()));
    node.refuses(&["promote"], "promote: tmpfs is mounted on ");
    node.drbd("cs:Unconfigured");
    node.refuses(&["promote"], "resource mfs is not up");
    assert_eq!(calls(&node, "systemctl start"), 0);
}

/// Its start reads and saves the metadata first, and cannot be ended half-way.
#[test]
fn a_wish_withdrawn_before_mfsmaster_starts_is_obeyed_at_once() {
    let node = Node::alone("node1");
    node.write("mount-waits", "");
    let _service = node.service();
    node.notify("master");
    node.until("the volume is being mounted", |n| calls(n, "mount") > 0);
    node.notify("fault");
    remove(&node, "mount-waits");
    logs(&node, "demote: done");
    assert_eq!((state(&node), calls(&node, "systemctl start moosefs-master")), (PASSIVE, 0));
}

#[test]
fn it_waits_for_a_peer_that_is_letting_go() {
    let node = Node::alone("node1");
    node.in_sync("Secondary/Primary");
    let mut promotion = node.spawn(&["promote"]);
    logs(&node, "promote: begin");
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(calls(&node, "drbdadm primary"), 0, "it would only be refused");
    node.in_sync("Secondary/Secondary");
    assert!(promotion.0.wait().unwrap().success() && state(&node) == ACTIVE);
}

/// Gigabytes that the other master stores arrive here, too.
#[test]
fn a_standby_waits_for_a_master_that_stores() {
    let node = Node::alone("node1");
    node.set("PROMOTE_WAIT=1 STOP_WAIT=1 MASTER_PORT=1");
    node.in_sync("Secondary/Primary");
    node.refuses(&["promote"], "the peer stays primary");
    node.write("log", "");
    let mut promotion = node.spawn(&["promote"]);
    logs(&node, "promote: begin");
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(5) {
        let state = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----";
        node.write("proc/drbd", &format!("version: 8.4.11 \n 0: {state}\n    ns:0 nr:{}\n", began.elapsed().as_millis()));
        std::thread::sleep(Duration::from_millis(200));
    }
    assert!(promotion.0.try_wait().unwrap().is_none(), "{}", node.read("log"));
}

/// DRBD asks for no votes beside a peer that it holds for outdated.
#[test]
fn a_person_does_not_promote_against_the_witnesses() {
    const OUTDATED: &str = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/Outdated C r-----";
    let witnesses = Witnesses::new(3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    two.drbd(OUTDATED);
    does(&two, "promote");
    two.until("all witnesses name it", |_| witnesses.holders().iter().filter(|holder| *holder == "node2").count() >= 2);
    assert!(!two.read("var/holding").is_empty());
    one.drbd(OUTDATED);
    one.refuses(&["promote"], "the witnesses name node2, which may serve already");
    assert_eq!((calls(&one, "drbdadm primary"), one.exists("var/holding")), (0, false));
    // A standby that was shut down is no reason to wait for witnesses.
    witnesses.deafen_all(true);
    does(&one, "promote");
    // Nor do they count where a person has just said that the peer is dead.
    witnesses.deafen_all(false);
    one.drbd(OUTDATED);
    one.write("var/holding", "token\n");
    one.refuses(&["promote"], "the witnesses name node2");
    one.write("run/alone", "99999999 confirmed by hand\n");
    does(&one, "promote");
}

#[test]
fn a_refusal_without_the_peer_says_so() {
    let node = Node::alone("node1");
    node.lost("Secondary");
    node.write("primary-fails", "Need access to UpToDate data\n");
    node.refuses(&["promote"], "promote: the peer is lost: drbdadm primary: Need access to UpToDate data");
}

/// Lets this process have mfsmaster's name and port.
fn listens_as_master(node: &Node, pid: u32) {
    fs::create_dir_all(node.path(&format!("proc/{pid}/fd"))).unwrap();
    std::os::unix::fs::symlink("socket:[4711]", node.path(&format!("proc/{pid}/fd/9"))).unwrap();
    node.write(&format!("proc/{pid}/comm"), "mfsmaster\n");
    node.write("proc/net/tcp", "  sl\n0: 00000000:24CD 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 4711 1\n");
}

/// Its lock is elsewhere, so `mfsmaster stop` does not find it: with the virtual address it would pass for the master.
#[test]
fn a_master_with_other_metadata_is_gone_before_the_address_comes() {
    let node = Node::alone("node1");
    let mut other = Command::new("sleep").arg("60").spawn().unwrap();
    let pid = other.id();
    listens_as_master(&node, pid);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            other.wait().unwrap();
            node.write("addresses-then", &node.read("addresses"));
            node.write("proc/net/tcp", "  sl\n");
        });
        does(&node, "promote");
    });
    assert!(node.read("log").contains(&format!("killing process {pid} ()")), "{}", node.read("log"));
    assert!(!node.read("addresses-then").contains("127.0.0.9"), "{}", node.read("addresses-then"));
    assert_eq!((state(&node), calls(&node, "systemctl start moosefs-master")), (ACTIVE, 1));
}

/// It has the right metadata, and stores them only when it is stopped.
#[test]
fn a_master_on_the_volume_mounted_elsewhere_is_not_killed() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "sed -i '/:24CD/d' \"$PROC/net/tcp\"");
    started_by_hand(&node);
    node.write("proc/mounts", "/dev/drbd0 /mnt xfs rw 0 0\n");
    let mut other = Running(Command::new("sleep").arg("60").spawn().unwrap());
    listens_as_master(&node, other.0.id());
    does(&node, "promote");
    node.called_in_order(&["mfsmaster -c", "systemctl start moosefs-master"]);
    assert!(other.0.try_wait().unwrap().is_none(), "{}", node.read("log"));
    assert_eq!(state(&node), ACTIVE);
}

/// `umount -l`: mfsmaster goes on there.
#[test]
fn a_volume_that_somebody_unmounted_under_its_master_is_mounted_again() {
    let node = Node::active();
    node.write("proc/mounts", "/dev/sda1 / ext4 rw 0 0\n");
    node.notify("master");
    let _service = node.service();
    logs(&node, "promote: mfsmaster listens");
    assert_eq!((state(&node), calls(&node, "systemctl start") + calls(&node, "systemctl stop")), (ACTIVE, 0), "{}", node.read("log"));
}

/// A journal that somebody stopped and started again leaves running services without standard error.
#[test]
fn who_cannot_say_what_it_does_goes_on() {
    let node = Node::active();
    first(&node, "logger", "exit 1");
    for (command, then) in [("demote", PASSIVE), ("promote", ACTIVE)] {
        let out = node.sent(&format!("/usr/local/sbin/mfs-ha {command} >/dev/full 2>&1"), &[]);
        assert!(out.status.success() && state(&node) == then, "{command}: {}", node.read("calls"));
    }
}

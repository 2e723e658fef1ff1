//! Wishes, promotion, demotion, health: what the worker and the agent do in every state.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::pulse::{Served, served};
use crate::sandbox::{Node, Running, text};

fn calls(node: &Node, program: &str) -> usize {
    node.read("calls").lines().filter(|l| l.starts_with(program)).count()
}

#[test]
fn a_wish_for_master_makes_the_node_active() {
    let node = Node::alone("node1");
    node.wish("master");
    assert_eq!(["role", "mounted", "vip", "listening"].map(|key| node.says(key)), ["Primary", "yes", "yes", "yes"]);
    assert!(node.read("calls").contains("mount -t xfs -o noatime,nodev,nosuid,noexec /dev/drbd0"));
    let before = calls(&node, "systemctl start");
    node.wish("master");
    assert_eq!(calls(&node, "systemctl start"), before, "a second wish changes nothing");
}

#[test]
fn an_earlier_virtual_address_goes_with_the_next_demotion() {
    let node = Node::alone("node1");
    node.wish("master");
    node.set("VIP=10.0.0.8 INTERFACE=eth1");
    assert_eq!(node.status(&["reconcile"]), 0);
    let has = |address: &str| node.read("addresses").contains(&format!(" {address}/"));
    assert!(has("10.0.0.8") && has("127.0.0.9"), "what is connected stays so: {}", node.read("log"));
    node.wish("fault");
    assert!(!has("10.0.0.8") && !has("127.0.0.9") && has("10.0.0.1"), "{}", node.read("log"));
    assert_eq!(calls(&node, "ip addr del 127.0.0.9/24 dev eth0"), 1, "the new one is on another interface");
}

/// In the middle of a change of the virtual address some nodes know the old one, some the new one.
#[test]
fn a_takeover_brings_the_next_virtual_address_too() {
    let node = Node::alone("node2");
    node.set("NEXT_VIP=10.0.0.8/24");
    node.wish("master");
    let has = |address: &str| node.read("addresses").contains(&format!(" {address}/24 "));
    assert!(has("10.0.0.8") && has("127.0.0.9"), "{}", node.read("log"));
    node.until("the neighbours are told", |n| n.read("calls").contains("arping -q -A -c 1 -w 1 -I eth0 10.0.0.8\n"));
    // Cut off from everybody: the peer may bring both.
    node.shell("withdraw_address");
    assert!(!has("10.0.0.8") && !has("127.0.0.9"), "{}", node.read("log"));
    node.shell("restore_address");
    assert!(has("10.0.0.8") && has("127.0.0.9"), "{}", node.read("log"));
    node.wish("fault");
    assert!(!has("10.0.0.8") && !has("127.0.0.9") && has("10.0.0.1"), "{}", node.read("log"));
}

#[test]
fn any_other_wish_makes_it_passive_master_first_then_the_address() {
    for state in ["fault", "stop"] {
        let node = Node::active();
        node.wish(state);
        assert_eq!(["role", "mounted", "vip"].map(|key| node.says(key)), ["Secondary", "no", "no"]);
        node.called_in_order(&["systemctl stop", "ip addr del", "umount", "drbdadm secondary"]);
    }
}

#[test]
fn whoever_serves_is_not_demoted_when_keepalived_begins() {
    let node = Node::active();
    node.set("SETTLE=60");
    node.notify("backup");
    assert_eq!(node.says("wish"), "undecided");
    let worker = node.spawn(&["reconcile"]);
    std::thread::sleep(Duration::from_millis(300));
    node.notify("master");
    drop(worker);
    node.wish("master");
    assert_eq!(calls(&node, "systemctl stop") + calls(&node, "umount"), 0);
    assert_eq!(node.says("role"), "Primary");
}

#[test]
fn undecided_ends_as_backup_when_nobody_confirms() {
    let node = Node::active();
    node.wish("backup");
    assert_eq!(node.says("wish"), "backup");
    assert_eq!(node.says("role"), "Secondary");
}

#[test]
fn backup_after_master_lets_go_at_once() {
    let node = Node::alone("node1");
    node.set("SETTLE=60");
    node.wish("master");
    let begin = Instant::now();
    node.wish("backup");
    assert_eq!(node.says("role"), "Secondary");
    assert!(begin.elapsed() < Duration::from_secs(30), "{:?}", begin.elapsed());
}

#[test]
fn no_wish_at_all_changes_nothing() {
    let node = Node::active();
    assert_eq!(node.status(&["reconcile"]), 0);
    assert_eq!(node.says("role"), "Primary");
    let boot = Node::alone("node2");
    assert_eq!(boot.status(&["reconcile"]), 0);
    assert_eq!(boot.says("role"), "Secondary");
    assert_eq!(calls(&boot, "mount") + calls(&boot, "systemctl start"), 0);
}

/// An unmount may not take as long as gigabytes of metadata on a slow disk or line.
#[test]
fn a_demotion_writes_the_stored_metadata_for_as_long_as_they_get_through() {
    for (moves, said) in [("echo \"147 0 drbd0 1 1 1 1 1 1 $steps 1 0 1 1\" >\"$PROC/diskstats\"", ""), (":", "do not get to the disk")] {
        let node = Node::active();
        node.write("data/mfs/metadata.mfs", "much");
        node.write("proc/diskstats", "147 0 drbd0 1 1 1 1 1 1 0 1 0 1 1\n");
        node.write("slow", "");
        node.fake("dd", "while [ -e \"$S/slow\" ]; do /bin/sleep 0.05; done");
        let wait = format!(
            "steps=0; seconds() {{ NOW=$((${{NOW:-0}} + 1)); }}
            sleep() {{ steps=$((steps + 1)); {moves}; [ $steps -lt 9 ] || rm -f \"$S/slow\"; command sleep 0.05; }}
            prepare; write_out; echo \"$steps\""
        );
        // What still writes then holds up nobody who waits for the end of the output.
        let steps: u32 = node.prints(&wait).trim().parse().unwrap();
        let _ = std::fs::remove_file(node.path("slow"));
        assert_eq!(steps >= 9, said.is_empty(), "{steps}");
        assert_eq!(node.read("log").contains("do not get to the disk"), !said.is_empty(), "{}", node.read("log"));
    }
}

/// Large metadata are not stored within `stop_wait`.
#[test]
fn half_stored_metadata_are_not_written_before_the_unmount() {
    let whole = "MFSM 2.0\0\0\0\0\0\0\0\u{7}\0\0\0\0\0\0\0\u{1}[MFS EOF MARKER]";
    for (stored, stays) in [("MFSM 2.0\0\0\0\0\0\0\0\u{7}\0\0\0\0\0\0\0\u{1}SESS 1.5", false), (whole, true)] {
        let node = Node::active();
        node.write("data/mfs/metadata.mfs.back.tmp", stored);
        node.wish("fault");
        assert_eq!(node.says("role"), "Secondary", "{}", node.read("log"));
        assert_eq!(node.exists("data/mfs/metadata.mfs.back.tmp"), stays);
    }
}

#[test]
fn every_failing_step_ends_as_a_demoted_faulty_node() {
    for (fault, why) in [
        ("primary-fails", "drbdadm primary"),
        ("mount-fails", "mount /dev/drbd0: wrong fs type"),
        ("start-fails", "systemctl start moosefs-master: Job failed"),
        ("dies-loading", "it cannot read change 204. Run mfsctl restore-meta"),
    ] {
        let node = Node::alone("node1");
        node.write(fault, "Need access to UpToDate data\n");
        if fault == "dies-loading" {
            node.write("never-listens", "");
            std::fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
            let said = "changelog.0.mfs:204: operation (1795342933|UNLOCK(18)\n) error: 13 (No such chunk)";
            node.fake("journalctl", &format!("cat <<'END'\n{said}\nEND"));
        }
        node.wish("master");
        assert_eq!(["role", "mounted", "vip"].map(|key| node.says(key)), ["Secondary", "no", "no"], "{fault}");
        assert_eq!(node.read("run/health"), "1\n", "{fault}");
        assert!(node.says("fault").contains(why), "{fault}: {}", node.says("fault"));
        assert!(!node.exists("proc/sysrq-trigger"), "{fault}");
    }
}

#[test]
fn a_fault_names_why_mfsmaster_was_not_started() {
    let node = Node::alone("node1");
    node.write("run/refused", "no valid metadata in /data\n");
    let systemd = "Job for moosefs-master.service failed because the control process exited with error code.\nSee \"systemctl status\".";
    node.fake("systemctl", &format!("case $1 in show) echo ActiveState=failed ;; start) echo '{systemd}' >&2; exit 1 ;; esac"));
    node.wish("master");
    assert_eq!(node.says("fault"), "promotion failed: mfsmaster not started: no valid metadata in /data");
}

/// The second start corrects what mfsmaster writes and cannot read.
#[test]
fn a_master_that_dies_while_loading_is_started_once_more() {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    node.write("dies-loading", "");
    std::fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
    // It is asked after the first start.
    node.fake("journalctl", r#"[ ! -e "$S/data/.mfs-ha/unreadable" ] && rm "$S/never-listens" "$S/dies-loading""#);
    node.wish("master");
    assert_eq!(["role", "listening"].map(|key| node.says(key)), ["Primary", "yes"], "{}", node.read("log"));
    assert_eq!(calls(&node, "systemctl start moosefs-master"), 2);
    assert!(!node.exists("data/.mfs-ha/unreadable"), "the next start takes the changelogs as they are");
}

/// One refused change may hide the next.
#[test]
fn it_is_started_again_as_long_as_it_refuses_what_is_dispensable() {
    for (second, starts) in [("ARCHCHG(37,0,1):1,0,0", 3), ("TRUNC(37,0):7", 2)] {
        let node = Node::alone("node1");
        node.write("never-listens", "");
        node.write("dies-loading", "");
        std::fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
        node.write("data/mfs/changelog.0.mfs", &format!("203: 1795342933|UNLOCK(18)\n204: 1795342933|{second}\n"));
        node.fake(
            "journalctl",
            r#"n=$(cat "$S/data/.mfs-ha/unreadable" 2>/dev/null | wc -l)
[ "$n" -ne 1 ] || rm "$S/never-listens" "$S/dies-loading"
echo "changelog.0.mfs:$((203 + n)): operation (x) error: 13 (No such chunk)""#,
        );
        node.wish("master");
        assert_eq!(calls(&node, "systemctl start moosefs-master"), starts, "{second}: {}", node.read("log"));
        assert_eq!(node.says("listening"), if starts == 3 { "yes" } else { "no" });
    }
}

#[test]
fn a_node_that_cannot_let_go_fences_itself() {
    let node = Node::active();
    node.write("secondary-fails", "");
    node.notify("fault");
    // The deadlines are those of the script; only the last one is long.
    node.set("let_go_until=0");
    assert_eq!(node.status(&["reconcile"]), 0);
    assert_eq!(node.read("proc/sysrq-trigger"), "b\n", "{}", node.read("log"));
    assert!(node.read("var/self-fence.log").contains("held open"));
}

#[test]
fn a_wish_withdrawn_while_loading_is_obeyed() {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    node.notify("master");
    let worker = node.spawn(&["reconcile"]);
    node.until("mfsmaster is started", |n| n.read("unit").trim() == "active");
    node.notify("fault");
    node.until("the volume is given up", |n| n.read("proc/drbd").contains("ro:Secondary/"));
    drop(worker);
    assert_eq!(node.says("fault"), "", "nobody failed");
}

/// Its start reads and saves the metadata first, and cannot be ended half-way.
#[test]
fn a_wish_withdrawn_before_mfsmaster_starts_is_obeyed_at_once() {
    let node = Node::alone("node1");
    node.write("mount-waits", "");
    node.notify("master");
    let worker = node.spawn(&["reconcile"]);
    node.until("the volume is being mounted", |n| calls(n, "mount") > 0);
    node.notify("fault");
    std::fs::remove_file(node.path("mount-waits")).unwrap();
    node.until("the volume is given up", |n| n.read("proc/drbd").contains("ro:Secondary/"));
    drop(worker);
    assert_eq!(calls(&node, "systemctl start moosefs-master"), 0);
}

/// In the moment that the worker needs to end the promotion.
#[test]
fn a_wish_that_is_back_at_once_is_obeyed() {
    let node = Node::alone("node1");
    let withdrawn = "promote() { tries=$((${tries:-0} + 1)); [ \"$tries\" -gt 1 ] || return 3; }";
    assert_eq!(node.prints(&format!("prepare; {withdrawn}; put \"$RUN/wish\" master; reconcile; echo \"$tries\"")), "2\n");
}

#[test]
fn it_waits_for_a_peer_that_is_letting_go() {
    let node = Node::alone("node1");
    node.in_sync("Secondary/Primary");
    node.notify("master");
    let _worker = node.spawn(&["reconcile"]);
    std::thread::sleep(Duration::from_millis(1000));
    assert_eq!(calls(&node, "drbdadm primary"), 0, "it would only be refused");
    node.in_sync("Secondary/Secondary");
    node.until("it is primary", |n| n.read("proc/net/tcp").contains(":24CD"));
}

#[test]
fn on_hold_nothing_happens_by_itself() {
    let node = Node::active();
    assert_eq!(node.status(&["hold", "60", "test"]), 0);
    node.wish("fault");
    assert_eq!(node.status(&["stop-all"]), 0);
    assert_eq!(node.status(&["master-exited"]), 0);
    assert_eq!(node.says("role"), "Primary");
    assert_eq!(node.says("hold"), "test");
    assert_eq!(node.says("fault"), "");
    assert_eq!(node.status(&["check"]), 0);
    assert_eq!(node.status(&["unhold"]), 0);
    node.wish("fault");
    assert_eq!(node.says("role"), "Secondary");
}

#[test]
fn a_master_that_ended_is_started_again_once_where_it_is() {
    let node = Node::active();
    node.notify("master");
    let die = || {
        node.write("unit", "failed\n");
        node.write("proc/net/tcp", "  sl\n");
        assert_eq!(node.status(&["master-exited"]), 0);
    };
    die();
    assert_eq!(node.says("fault"), "");
    assert_eq!(node.status(&["reconcile"]), 0);
    assert_eq!((node.says("listening").as_str(), node.says("role").as_str()), ("yes", "Primary"));
    assert_eq!((calls(&node, "systemctl start moosefs-master"), calls(&node, "drbdadm"), calls(&node, "mount")), (1, 0, 0));
    die();
    assert!(node.says("fault").contains("mfsmaster stopped unexpectedly"), "{}", node.read("log"));
    // Long enough ago it counts as new; a disk that is not up to date never does.
    node.shell("seconds; put \"$RUN/restarted\" $((NOW - 700))");
    assert_eq!(node.status(&["clear-fault"]), 0);
    die();
    assert_eq!(node.says("fault"), "");
    node.shell("rm \"$RUN/restarted\"");
    node.drbd("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----");
    die();
    assert!(node.says("fault").contains("mfsmaster stopped unexpectedly"), "{}", node.read("log"));
}

/// A pair that was built by hand runs `mfsmaster start`: outside its unit nobody stops it, and the unit cannot start beside it.
#[test]
fn a_master_that_was_started_by_hand_makes_way_for_its_unit() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "sed -i '/:24CD/d' \"$PROC/net/tcp\"");
    let started_by_hand = || {
        node.serving();
        node.write("unit", "inactive\n");
        node.write("calls", "");
    };
    started_by_hand();
    // The address was that of the keepalived before.
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.wish("master");
    node.called_in_order(&["mfsmaster -c", "systemctl start moosefs-master"]);
    assert_eq!((node.says("master").as_str(), node.says("listening").as_str(), node.says("vip").as_str()), ("active", "yes", "yes"));
    started_by_hand();
    assert_eq!(node.status(&["restart-master"]), 0);
    node.called_in_order(&["mfsmaster -c", "systemctl start moosefs-master"]);
    started_by_hand();
    node.wish("fault");
    node.called_in_order(&["mfsmaster -c", "umount"]);
    assert_eq!(node.says("role"), "Secondary");
}

/// mfsmaster closes its port, then stores its metadata, which may take longer than a stop.
#[test]
fn a_master_started_by_hand_is_gone_before_the_next_start() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "case $* in *stop) sed -i '/:24CD/d' \"$PROC/net/tcp\"; exit 1 ;; esac");
    node.serving();
    node.write("unit", "inactive\n");
    assert_eq!(node.status(&["restart-master"]), 0);
    let done = node.read("calls");
    let order =
        done.lines().filter(|l| l.starts_with("mfsmaster") || l.starts_with("systemctl start")).filter_map(|l| l.rsplit(' ').next());
    assert_eq!(order.collect::<Vec<_>>(), ["stop", "kill", "moosefs-master"]);
}

/// Lets this process have mfsmaster's name and port.
fn listens_as_master(node: &Node, pid: u32) {
    std::fs::create_dir_all(node.path(&format!("proc/{pid}/fd"))).unwrap();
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
        node.wish("master");
    });
    assert!(node.read("log").contains(&format!("killing process {pid} ()")), "{}", node.read("log"));
    assert!(!node.read("addresses-then").contains("127.0.0.9"), "{}", node.read("addresses-then"));
    assert_eq!(["role", "listening", "vip"].map(|key| node.says(key)), ["Primary", "yes", "yes"]);
    assert_eq!(calls(&node, "systemctl start moosefs-master"), 1);
}

/// It has the right metadata, and stores them only when it is stopped.
#[test]
fn a_master_on_the_volume_mounted_elsewhere_is_not_killed() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "sed -i '/:24CD/d' \"$PROC/net/tcp\"");
    node.serving();
    node.write("unit", "inactive\n");
    node.write("proc/mounts", "/dev/drbd0 /mnt xfs rw 0 0\n");
    let mut other = Running(Command::new("sleep").arg("60").spawn().unwrap());
    listens_as_master(&node, other.0.id());
    node.wish("master");
    node.called_in_order(&["mfsmaster -c", "systemctl start moosefs-master"]);
    assert!(other.0.try_wait().unwrap().is_none(), "{}", node.read("log"));
    assert_eq!(["mounted", "listening", "vip"].map(|key| node.says(key)), ["yes", "yes", "yes"]);
}

#[test]
fn a_master_is_not_stopped_because_systemd_does_not_answer() {
    let node = Node::alone("node1");
    node.fake("mfsmaster", "");
    node.serving();
    node.write("unit", "");
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.wish("master");
    assert_eq!((calls(&node, "mfsmaster"), node.says("vip").as_str()), (0, "yes"), "{}", node.read("log"));
}

/// An update of systemd makes it start itself anew; what it was asked then fails.
#[test]
fn a_systemd_that_starts_itself_anew_ends_no_promotion() {
    let node = Node::alone("node1");
    node.write("anew", "");
    node.write("start-fails", "");
    let begin = "prepare; CHECK_REQUESTED=no; unit_state() { [ -e \"$S/anew\" ] || echo active; }";
    let back = "(sleep 1.5; rm \"$S/start-fails\" \"$S/anew\") >/dev/null 2>&1 &";
    assert_eq!(node.prints(&format!("{begin}; {back} start_master; echo $?")), "0\n", "while it is started: {}", node.read("log"));
    node.write("anew", "");
    node.write("proc/net/tcp", "  sl\n");
    node.write("never-listens", "");
    let loaded = "(sleep 2; rm \"$S/anew\"; sleep 1; echo '0: 00000000:24CD 00000000:0000 0A x' >>\"$PROC/net/tcp\") >/dev/null 2>&1 &";
    assert_eq!(node.prints(&format!("{begin}; {loaded} start_master; echo $?")), "0\n", "while it loads: {}", node.read("log"));
}

#[test]
fn a_restart_that_fails_is_a_fault_and_the_node_lets_go() {
    let node = Node::active();
    node.notify("master");
    node.write("unit", "failed\n");
    node.write("proc/net/tcp", "  sl\n");
    node.write("start-fails", "");
    assert_eq!(node.status(&["master-exited"]), 0);
    assert_eq!(node.says("fault"), "");
    assert_eq!(node.status(&["reconcile"]), 0);
    assert!(node.says("fault").contains("promotion failed"), "{}", node.read("log"));
    assert_eq!((node.says("role").as_str(), node.says("mounted").as_str()), ("Secondary", "no"));
}

#[test]
fn the_masters_end_is_a_fault_only_when_nobody_asked_for_it() {
    let node = Node::alone("node1");
    assert_eq!(node.status(&["master-exited"]), 0);
    assert_eq!(node.says("fault"), "", "no wish: not our master");
    node.wish("master");
    node.shell("seconds; put \"$RUN/restarted\" $NOW");
    assert_eq!(node.status(&["master-exited"]), 0);
    assert!(node.says("fault").contains("mfsmaster stopped unexpectedly"));
    assert_eq!(node.read("run/health"), "1\n");
    let other = Node::alone("node1");
    other.wish("master");
    other.wish("fault");
    assert_eq!(other.says("fault"), "");
}

/// A fault would only keep the service off: nobody else could serve.
#[test]
fn without_a_peer_that_could_take_over_the_master_is_started_again_where_it_is() {
    let node = Node::active();
    let ago =
        |seconds: u32| node.shell(&format!("prepare; seconds; put \"$RUN/restarted\" $((NOW - {seconds})); may_restart")).status.success();
    assert!(!ago(60) && ago(700));
    for away in [
        "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----",
        "cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----",
    ] {
        node.drbd(away);
        assert!(ago(60) && !ago(5), "{away}");
    }
}

/// Its disk neither answers nor fails: nothing more can be done here, and the peer waits.
#[test]
fn a_master_that_outlives_its_kill_has_the_node_fenced_at_once() {
    let node = Node::active();
    node.write("main-pid", "4711\n");
    std::fs::create_dir(node.path("proc/4711")).unwrap();
    node.write("proc/4711/status", "State:\tD (disk sleep)\nvoluntary_ctxt_switches:\t1\nnonvoluntary_ctxt_switches:\t3\n");
    node.write("run/hung", "1\n");
    node.notify("fault");
    node.status(&["reconcile"]);
    assert!(node.read("log").contains("SELF-FENCE: cannot release the volume: mfsmaster waits for its disk"), "{}", node.read("log"));
    assert_eq!(calls(&node, "systemctl stop") + calls(&node, "umount"), 0, "{}", node.read("calls"));
}

#[test]
fn a_private_mount_of_the_volume_does_not_hold_the_device() {
    let node = Node::active();
    // No processes have these numbers; the second is in the worker's own namespace.
    for (pid, space) in [("999999999", "mnt:[2]"), ("999999998", "mnt:[1]"), ("self", "mnt:[1]")] {
        std::fs::create_dir_all(node.path(&format!("proc/{pid}/ns"))).unwrap();
        std::os::unix::fs::symlink(space, node.path(&format!("proc/{pid}/ns/mnt"))).unwrap();
        node.write(&format!("proc/{pid}/mountinfo"), "88 77 147:0 / /rootfs/data/drbd ro - xfs /dev/drbd0 ro\n");
        node.write(&format!("proc/{pid}/cmdline"), "cadvisor\0-logtostderr");
    }
    node.write("secondary-fails", "");
    node.notify("fault");
    let mut worker = node.spawn(&["reconcile"]);
    node.until("its process is killed", |n| n.read("log").contains("killing process 999999999 (cadvisor -logtostderr)"));
    std::fs::remove_file(node.path("secondary-fails")).unwrap();
    assert!(worker.0.wait().unwrap().success());
    assert_eq!(node.says("role"), "Secondary");
    assert!(!node.read("log").contains("999999998"), "{}", node.read("log"));
}

#[test]
fn a_second_mount_of_the_volume_goes_too() {
    let node = Node::active();
    node.fake("umount", "grep -v \" $1 \" \"$PROC/mounts\" >\"$S/left\"; cat \"$S/left\" >\"$PROC/mounts\"");
    node.write("proc/mounts", &(node.read("proc/mounts") + "/dev/drbd0 /mfs/old\\040place xfs rw 0 0\n"));
    node.wish("fault");
    assert!(node.read("calls").contains("umount /mfs/old place"), "{}", node.read("calls"));
}

#[test]
fn repeated_faults_last_longer_each_time() {
    let node = Node::alone("node1");
    let left = || {
        let seconds = |text: String| text.split_whitespace().next().unwrap().parse::<f64>().unwrap();
        seconds(node.read("run/fault")) - seconds(node.read("proc/uptime"))
    };
    let mut last = 0.0;
    for _ in 0..3 {
        node.shell("prepare; fault test");
        let now = left();
        assert!(now > last * 1.5, "{now} after {last}");
        last = now;
    }
    node.shell("prepare; n=0; while [ $n -lt 9 ]; do fault test; n=$((n+1)); done");
    assert!(left() <= 330.0);
}

#[test]
fn restarting_the_master_is_no_takeover() {
    let node = Node::alone("node1");
    node.wish("master");
    let out = node.ha(&["restart-master"]);
    assert!(out.status.success(), "{}", text(&out.stderr));
    assert_eq!(calls(&node, "systemctl stop"), 1);
    assert_eq!(calls(&node, "systemctl start"), 2);
    assert_eq!(calls(&node, "umount"), 0);
    assert_eq!(node.says("hold"), "");
    assert_eq!(node.says("listening"), "yes");
    let standby = Node::alone("node2");
    assert_eq!(standby.status(&["restart-master"]), 1);
}

/// With large metadata a connection may be lost meanwhile. As a failure it would be done once more.
#[test]
fn a_restart_ends_well_also_when_nobody_listens_any_more() {
    let node = Node::active();
    node.sent("{ sleep 0.2; /usr/local/sbin/mfs-ha restart-master; echo $? >\"$S/ended\"; } | :", &[]);
    assert_eq!((node.read("ended").as_str(), node.exists("run/restarting")), ("0\n", false), "{}", node.read("log"));
}

/// Else nobody takes over for six minutes.
#[test]
fn a_restart_that_fails_when_nobody_listens_any_more_ends_its_pause() {
    let node = Node::active();
    node.write("start-fails", "");
    node.sent("{ sleep 0.2; /usr/local/sbin/mfs-ha restart-master; } 2>&1 | :", &[]);
    let log = node.read("log");
    assert!(log.contains("restart-master: systemctl start") && !node.exists("run/restarting"), "{log}");
}

/// It is mounted still, and mfsmaster goes on as if its writes were kept.
#[test]
fn a_file_system_that_shut_itself_down_makes_the_active_node_unfit() {
    let node = Node::active();
    node.notify("master");
    assert_eq!(node.status(&["check"]), 0);
    std::fs::remove_dir_all(node.path("data")).unwrap();
    let told = node.tells(&["check"]);
    assert!(told.contains("is shut down"), "{told}");
    assert!(!node.shell("may_restart").status.success(), "nothing is gained where it is");
    node.wish("fault");
    assert_eq!(node.says("role"), "Secondary");
    // Its stop would try to store the metadata for ever.
    node.called_in_order(&["systemctl kill -s KILL", "systemctl stop"]);
}

#[test]
fn a_master_that_hangs_while_loading_is_given_up() {
    let node = Node::alone("node1");
    node.write("never-listens", "");
    node.write("main-pid", "4711\n");
    std::fs::create_dir(node.path("proc/4711")).unwrap();
    let computed = |seconds: u32| {
        node.write("proc/4711/stat", &format!("4711 (mfsmaster) S 1 1 1 0 -1 4194560 100 0 0 0 {seconds}00 7 0 0 20 0 1 0 5 999 9\n"));
    };
    computed(1);
    node.set("LOADING_WAIT=12");
    node.notify("master");
    let mut worker = node.spawn(&["reconcile"]);
    // As long as it does something it has all the time it wants.
    for n in 2..11 {
        std::thread::sleep(Duration::from_secs(2));
        computed(n);
        assert!(worker.0.try_wait().unwrap().is_none(), "{}", node.read("log"));
    }
    let end = Instant::now() + Duration::from_secs(40);
    while worker.0.try_wait().unwrap().is_none() {
        assert!(Instant::now() < end, "{}", node.read("log"));
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(node.says("fault").contains("hangs while loading"), "{}", node.says("fault"));
    assert_eq!(node.says("role"), "Secondary");
}

/// The other master would only begin the same check again.
#[test]
fn a_start_that_still_checks_the_metadata_is_waited_for() {
    // The second has to be forgiven an earlier failure first.
    for (unit, starts) in [("activating\n", "1\n"), ("failed\n", "2\n")] {
        let node = Node::alone("node1");
        node.write("unit", unit);
        let late = r#"bounded() { [ "$starts" -eq 0 ] || echo activating >"$S/unit"; starts=$((starts + 1)); return 124; }"#;
        let listens = r#"sleep() { [ "$n" -ne 7 ] || echo '0: 00000000:24CD 00000000:0000 0A x' >>"$PROC/net/tcp"; }"#;
        let said = node.prints(&format!("prepare; CHECK_REQUESTED=no starts=0; {late}; {listens}; start_master && echo \"$starts\""));
        assert_eq!(said, starts, "{}", node.read("log"));
    }
}

/// A disk that never answers would hold it for good, and the other master would never take over.
#[test]
fn a_check_of_the_metadata_that_hangs_is_given_up() {
    let node = Node::alone("node1");
    node.fake("systemctl", "case $* in *MainPID*) echo MainPID=0 ;; *ControlPID*) echo ControlPID=4711 ;; esac");
    std::fs::create_dir(node.path("proc/4712")).unwrap();
    let given_up = |processor: &str| {
        let stat =
            format!("echo \"4712 (tr) D 4711 4711 4711 0 -1 4194304 100 0 0 0 {processor} 7 0 0 20 0 1 0 5 9 9\" >\"$PROC/4712/stat\"");
        let looks = format!("NOW=0; begin_work; for NOW in 0 6 12 18; do {stat}; loading || echo \"$NOW\"; done");
        node.prints(&format!("prepare; LOADING_WAIT=12; seconds() {{ :; }}; {looks}"))
    };
    assert_eq!(given_up("${NOW}00"), "", "it is at work");
    assert_eq!(given_up("50"), "12\n18\n");
}

/// A large master has to fork, and replication to get through a network that loses large packets.
#[test]
fn settings_of_the_kernel_that_nobody_chose_are_changed() {
    for setting in ["vm/overcommit_memory", "net/ipv4/tcp_mtu_probing"] {
        for (found, left) in [("0\n", "1\n"), ("1\n", "1\n"), ("2\n", "2\n")] {
            let node = Node::alone("node1");
            let setting = format!("proc/sys/{setting}");
            std::fs::create_dir_all(node.path(&setting).parent().unwrap()).unwrap();
            node.write(&setting, found);
            let _worker = node.spawn(&["worker"]);
            node.until("it waits for a wish", |n| n.exists("run/wake") && n.read(&setting) == left);
        }
    }
}

#[test]
fn an_interrupted_restart_of_the_master_leaves_no_hold() {
    let node = Node::alone("node1");
    node.wish("master");
    node.fake("systemctl", "case $1 in show) echo ActiveState=active ;; stop) sleep 30 ;; esac");
    node.set("STOP_WAIT=30");
    let mut restart = node.spawn(&["restart-master"]);
    node.until("it is stopping", |n| n.exists("run/stopping"));
    assert!(node.exists("run/restarting"));
    Command::new("kill").args(["-INT", &restart.0.id().to_string()]).status().unwrap();
    let ended = restart.0.wait().unwrap();
    assert!(!ended.success());
    assert!(!node.exists("run/restarting"), "{}", node.read("log"));
}

#[test]
fn health_by_state() {
    let cases = [
        ("cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----", "", true),
        ("cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----", "disk is Inconsistent", false),
        ("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----", "StandAlone", false),
        ("cs:WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown C r-----", "disk is Outdated", false),
        ("cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----", "neither the peer nor a majority", false),
        ("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----", "disk is Diskless", false),
        ("cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----", "", true),
        ("cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated C r-----", "", true),
        ("cs:Unconfigured", "is not up", false),
    ];
    for (state, why, healthy) in cases {
        let node = Node::alone("node1");
        node.drbd(state);
        let out = node.ha(&["check"]);
        assert_eq!(out.status.success(), healthy, "{state}: {}", text(&out.stdout));
        assert!(text(&out.stdout).contains(why), "{state}: {}", text(&out.stdout));
    }
    // It took over while its peer was Primary too, was refused by that one, and had to let go later: without it nobody could serve.
    let node = Node::alone("node1");
    node.drbd("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    node.write("var/holding", "token\n");
    assert_eq!(node.status(&["check"]), 0, "it has the votes");
    let node = Node::alone("node1");
    std::fs::remove_file(node.path("proc/drbd")).unwrap();
    assert_eq!(node.status(&["check"]), 1);
    // No witness answers: a peer that was shut down cleanly cannot take over, one that was lost could have.
    let node = Node::new("node1", "127.0.0.1", 1);
    for (peer, healthy) in [("Outdated", true), ("DUnknown", false)] {
        node.drbd(&format!("cs:WFConnection ro:Primary/Unknown ds:UpToDate/{peer} C r-----"));
        assert_eq!(node.status(&["check"]) == 0, healthy, "{peer}");
    }
}

#[test]
fn an_active_node_whose_master_is_gone_is_unfit() {
    let node = Node::alone("node1");
    node.wish("master");
    assert_eq!(node.status(&["check"]), 0);
    node.write("proc/net/tcp", "  sl\n");
    assert!(node.tells(&["check"]).contains("does not listen"));
    node.write("proc/uptime", "1000.00 0\n");
    for (ended, status) in [(997, 0), (990, 1)] {
        node.write("run/restarted", &format!("{ended}\n"));
        assert_eq!(node.status(&["check"]), status, "the worker starts it again at once");
    }
    node.write("run/busy", "");
    assert_eq!(node.status(&["check"]), 0, "a promotion under way counts as healthy");
    // It steps down for a reason that is still there: keepalived would elect it again.
    node.write("run/wish", "fault\n");
    node.drbd("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----");
    assert!(node.tells(&["check"]).contains("the disk is Diskless"));
}

/// Where both called themselves master while they did not hear each other, the one that serves by right stays.
#[test]
fn the_one_that_serves_by_right_says_so_to_keepalived() {
    let node = Node::new("node1", "127.0.0.1", 1);
    let _agent = node.spawn(&["agent"]);
    let told = |node: &Node, wanted: &str, why: &str| {
        node.until(why, |n| n.read("run/serving") == format!("{wanted}\n"));
    };
    told(&node, "0", "a standby does not serve");
    node.serving();
    node.write("run/wish", "master\n");
    told(&node, "1", "the active one serves");
    node.drbd("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r---d-");
    told(&node, "0", "without peer and votes it has no right to");
    node.write("var/holding", "token\n");
    told(&node, "1", "the votes are the right to");
    node.write("run/wish", "backup\n");
    told(&node, "0", "one that is to let go does not");
}

#[test]
fn the_agent_needs_two_looks_either_way_and_keeps_what_was_known() {
    let node = Node::alone("node1");
    let agent = node.spawn(&["agent"]);
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
    node.drbd("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    node.until("it is unhealthy", |n| n.read("run/health") == "1\n");
    assert!(node.read("run/why").contains("StandAlone"));
    node.in_sync("Secondary/Primary");
    node.until("it is healthy again", |n| n.read("run/health") == "0\n");
    drop(agent);
    let _again = node.spawn(&["agent"]);
    std::thread::sleep(Duration::from_millis(400));
    assert_eq!(node.read("run/health"), "0\n", "a new agent does not begin with a fault");
}

#[test]
fn a_hold_and_a_fault_are_over_by_themselves() {
    let node = Node::alone("node1");
    node.ha(&["prepare"]);
    node.write("run/hold", "1 long ago\n");
    assert_eq!(node.says("hold"), "");
    node.write("run/fault", "1 long ago\n");
    assert_eq!(node.status(&["check"]), 0);
}

#[test]
fn the_worker_acts_on_a_wish_at_once_and_the_agent_nudges_a_sleeping_one() {
    let node = Node::alone("node1");
    let _worker = node.spawn(&["worker"]);
    node.until("it waits", |n| n.exists("run/wake"));
    node.notify("master");
    node.until("it serves", |n| n.read("proc/net/tcp").contains(":24CD"));
    // A wish that nobody was woken for.
    node.write("run/wish", "fault\n");
    let _agent = node.spawn(&["agent"]);
    node.until("it lets go", |n| n.read("proc/drbd").contains("ro:Secondary/"));
}

/// `umount -l`: mfsmaster goes on there.
#[test]
fn a_volume_that_somebody_unmounted_under_its_master_is_mounted_again() {
    // Its agent asks the master at the virtual address: that is on loopback.
    let Served { node, .. } = served();
    let _worker = node.spawn(&["worker"]);
    node.until("it waits", |n| n.exists("run/wake"));
    std::thread::sleep(Duration::from_secs(1));
    node.write("proc/mounts", "/dev/sda1 / ext4 rw 0 0\n");
    let _agent = node.spawn(&["agent"]);
    node.until("it is mounted again", |n| n.says("mounted") == "yes");
    assert_eq!(calls(&node, "systemctl start") + calls(&node, "systemctl stop"), 0, "{}", node.read("log"));
    assert_eq!(["role", "listening"].map(|key| node.says(key)), ["Primary", "yes"]);
}

#[test]
fn a_dead_master_is_left_to_the_election() {
    let node = Node::alone("node1");
    node.wish("master");
    let starts = calls(&node, "systemctl start");
    let _both = (node.spawn(&["worker"]), node.spawn(&["agent"]));
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
    node.write("proc/net/tcp", "  sl\n");
    node.until("it is unhealthy", |n| n.read("run/health") == "1\n");
    std::thread::sleep(Duration::from_secs(6));
    assert_eq!(calls(&node, "systemctl start"), starts, "nobody starts it again behind the election's back");
}

/// Kernels before 4.4 (Enterprise Linux 7) name it right behind its own listener, before the others.
#[test]
fn a_connection_that_is_being_opened_hides_no_listener() {
    let node = Node::active();
    let half_open = "0: 00000000:0016 00000000:0000 0A x\n1: 0100000A:0016 6300000A:C001 03 x\n";
    node.write("proc/net/tcp", &format!("  sl\n{half_open}2: 00000000:24CD 00000000:0000 0A x\n"));
    assert_eq!(node.says("listening"), "yes");
    node.write("proc/net/tcp", &format!("  sl\n{half_open}"));
    assert_eq!(node.says("listening"), "no");
}

/// A journal that somebody stopped and started again leaves running services without standard error.
#[test]
fn who_cannot_say_what_it_does_goes_on() {
    let node = Node::active();
    let ends = |what: &str| node.prints(&format!("prepare; LOG_TO=stderr CHECK_REQUESTED=no; exec 2>/dev/full; {what}; echo $?"));
    assert_eq!(ends("demote"), "0\n", "{}", node.read("calls"));
    assert_eq!(ends("promote"), "0\n", "{}", node.read("calls"));
    assert_eq!(["role", "listening"].map(|key| node.says(key)), ["Primary", "yes"]);
    // A word that is lost here would give the votes away.
    node.lost("Secondary");
    node.write("var/holding", "token\n");
    assert_eq!(ends("release_if_in_sync"), "1\n");
    assert_eq!(node.read("var/holding"), "token\n");
}

#[test]
fn a_program_stuck_in_the_kernel_does_not_stop_the_worker() {
    let node = Node::alone("node1");
    let begin = Instant::now();
    let out = node.shell("prepare; bounded 1 sh -c 'trap \"\" TERM; sleep 30'; echo $?");
    assert!(begin.elapsed() < Duration::from_secs(15));
    assert!(["124\n", "137\n"].contains(&text(&out.stdout).as_str()), "{}", text(&out.stdout));
    assert_eq!(node.prints("prepare; bounded 5 sh -c 'echo said; exit 7'; echo \"$? $OUT\""), "7 said\n");
}

#[test]
fn generation_nine_is_read_from_events() {
    let node = Node::alone("node1");
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
    let events = "exists resource name:mfs role:Primary suspended:no\n\
        exists connection name:mfs peer-node-id:1 conn-name:node2 connection:Connected role:Secondary\n\
        exists device name:mfs volume:0 minor:0 backing_dev:/dev/vgdrbr/mfs disk:UpToDate client:no quorum:yes\n\
        exists peer-device name:mfs peer-node-id:1 conn-name:node2 volume:0 replication:SyncSource peer-disk:Inconsistent peer-client:no\n\
        exists -\n";
    node.fake("drbdsetup", "cat \"$S/events\"");
    node.write("events", events);
    assert_eq!(
        node.prints("prepare; snapshot; echo $CS $ROLE/$PEER_ROLE $DISK/$PEER_DISK"),
        "SyncSource Primary/Secondary UpToDate/Inconsistent\n"
    );
    let seen = |text: &str| {
        node.write("events", text);
        node.prints("prepare; snapshot; echo $CS $PEER_ROLE $PEER_DISK")
    };
    assert_eq!(seen(&events.replace(":node2 ", ":node9 ")), "SyncSource Secondary Inconsistent\n", "the peer has a new name");
    let third = "exists connection name:mfs peer-node-id:2 conn-name:node3 connection:StandAlone role:Unknown\n";
    assert_eq!(seen(&format!("{events}{third}")), "SyncSource Secondary Inconsistent\n", "another peer does not count");
    node.write("events", &events.replace("connection:Connected", "connection:Connecting"));
    assert_eq!(node.prints("prepare; snapshot; echo $CS; connected || echo lost"), "WFConnection\nlost\n");
}

/// The other one can only take over when this one says that it is sick, and lets go.
#[test]
fn a_full_run_keeps_no_master_from_stepping_down() {
    let script = "mount -t tmpfs -o size=64k none \"$S/run\" && $SH \"$S/mfs-ha\" notify master && echo 0 >\"$S/run/health\"
        head -c 100000 /dev/zero >\"$S/run/filler\"
        MFS_HA_FUNCTIONS_ONLY=yes; . \"$S/mfs-ha\"; . \"$S/conf\"; put \"$RUN/health\" 1; cat \"$RUN/health\"
        $SH \"$S/mfs-ha\" notify fault; timeout 15 $SH \"$S/mfs-ha\" reconcile; echo $?";
    for shell in ["sh", "bash"] {
        let node = Node::active();
        // As on Enterprise Linux 7 and 8.
        node.set("BASH_COMPAT=5.0");
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "sh", "-c", script]).env("SH", shell).env("S", node.dir.path()).env("MFS_HA_CONF", node.path("conf"));
        let out = unshare.output().unwrap();
        assert_eq!(text(&out.stdout), "1\n0\n", "{shell}: {}{}", text(&out.stderr), node.read("log"));
        assert_eq!(["role", "mounted", "vip"].map(|key| node.says(key)), ["Secondary", "no", "no"], "{shell}");
    }
}

/// A bash before 5.1, the shell of Enterprise Linux 7 and 8, makes a file for each here-document.
#[test]
fn on_a_full_system_disk_the_state_is_told_as_it_is() {
    let node = Node::active();
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
    node.fake("drbdsetup", "echo 'exists resource name:mfs role:Primary suspended:no'");
    // A directory in which even root makes no file.
    node.set("BASH_COMPAT=5.0 TMPDIR=/sys/kernel");
    let mut status = Command::new("bash");
    let out = status.arg(node.path("mfs-ha")).arg("status").env("MFS_HA_CONF", node.path("conf")).output().unwrap();
    assert!(text(&out.stdout).contains("\nrole=Primary\n"), "{}{}", text(&out.stdout), text(&out.stderr));
}

#[test]
fn holders_of_the_volume_are_named_and_killed() {
    let node = Node::alone("node1");
    node.set("PROC=/proc");
    let mut holder = std::process::Command::new("sleep").arg("60").current_dir(node.path("data")).spawn().unwrap();
    node.shell("prepare; kill_holders \"$MOUNT_POINT\"");
    let status = holder.wait().unwrap();
    assert!(!status.success());
    assert!(node.read("log").contains(&format!("killing process {} (sleep 60 )", holder.id())), "{}", node.read("log"));
}

//! A master that hangs is told from one that is busy; the address is looked after.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use crate::sandbox::{Node, text};

/// A master on loopback that answers while it is told to; an active node in front of it.
pub struct Served {
    pub node: Node,
    answers: Arc<AtomicBool>,
    asked: Arc<AtomicU32>,
}

pub fn served() -> Served {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (answers, asked) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicU32::new(0)));
    let (yes, count) = (Arc::clone(&answers), Arc::clone(&asked));
    std::thread::spawn(move || {
        let mut silent = Vec::new();
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            count.fetch_add(1, Ordering::Relaxed);
            if yes.load(Ordering::Relaxed) {
                let mut question = [0; 8];
                stream.read_exact(&mut question).unwrap();
                assert_eq!(question, [0, 0, 0, 10, 0, 0, 0, 0]);
                let _ = stream.write_all(&[0, 0, 0, 11, 0, 0, 0, 4, 0, 3, 0, 234]);
            } else {
                silent.push(stream);
            }
        }
    });
    let node = Node::active();
    node.serves_at(port);
    node.write("main-pid", "4711\n");
    std::fs::create_dir(node.path("proc/4711")).unwrap();
    node.write("proc/4711/comm", "mfsmaster\n");
    node.write("proc/4711/cgroup", "0::/system.slice/moosefs-master.service\n");
    status(&node, "S (sleeping)", 100);
    node.notify("master");
    Served { node, answers, asked }
}

impl Served {
    /// It looks, and has asked the master.
    fn until_healthy(&self) {
        self.node.until("it is healthy", |n| n.read("run/health") == "0\n" && self.asked.load(Ordering::Relaxed) > 1);
    }
}

fn status(node: &Node, state: &str, switches: u32) {
    let text = format!("Name:\tmfsmaster\nState:\t{state}\nvoluntary_ctxt_switches:\t{switches}\nnonvoluntary_ctxt_switches:\t3\n");
    node.write("proc/4711/status", &text);
}

#[test]
fn a_hanging_master_is_killed_long_before_a_busy_one() {
    let s = served();
    let _agent = s.node.spawn(&["agent"]);
    s.until_healthy();
    status(&s.node, "T (stopped)", 250);
    s.answers.store(false, Ordering::Relaxed);
    s.node.until("it is killed", |n| n.read("calls").contains("systemctl kill -s KILL moosefs-master"));
    assert!(!s.node.exists("run/fault"), "its end decides, as of any mfsmaster: {}", s.node.read("log"));
}

#[test]
fn a_master_that_hangs_again_is_a_fault_and_killed() {
    for state in ["T (stopped)", "S (sleeping)"] {
        let s = served();
        s.node.shell("prepare; seconds; put \"$RUN/restarted\" $NOW");
        let agent = s.node.spawn(&["agent"]);
        s.until_healthy();
        status(&s.node, state, 250);
        s.answers.store(false, Ordering::Relaxed);
        s.node.until("it is unhealthy", |n| n.read("run/health") == "1\n");
        assert!(s.node.read("run/fault").contains("mfsmaster hangs"), "{}", s.node.read("run/fault"));
        drop(agent);
        s.node.wish("fault");
        s.node.called_in_order(&["systemctl kill -s KILL", "systemctl stop"]);
        assert!(!s.node.exists("run/hung"));
    }
}

/// Each question for the process finds it woken once more.
const WOKEN: &str = r#"case $* in *MainPID*)
  printf 'State:\tS (sleeping)\nvoluntary_ctxt_switches:\t%s\nnonvoluntary_ctxt_switches:\t3\n' $$ >"$S/status.$$"
  mv "$S/status.$$" "$PROC/4711/status"; echo MainPID=4711 ;;
*) echo ActiveState=active ;; esac"#;

#[test]
fn a_busy_master_gets_its_time() {
    for state in ["R (running)", "D (disk sleep)", "S (sleeping)"] {
        let s = served();
        let _agent = s.node.spawn(&["agent"]);
        s.until_healthy();
        status(&s.node, state, 300);
        if state.starts_with('S') {
            // One that sleeps is woken between two looks; one that runs or waits for its disk may not be.
            s.node.fake("systemctl", WOKEN);
        }
        s.answers.store(false, Ordering::Relaxed);
        s.node.until("it was looked at", |n| n.read("calls").matches("-p MainPID").count() > 4);
        assert_eq!(s.node.read("run/health"), "0\n", "{state}: {}", s.node.read("run/fault"));
        assert!(!s.node.read("calls").contains("systemctl kill"), "{state}: {}", s.node.read("log"));
        s.answers.store(true, Ordering::Relaxed);
        s.node.until("it is forgotten", |n| !n.exists("run/silence"));
    }
}

/// They are made aside, and systemctl may take longer than the second between them.
#[test]
fn two_looks_at_the_same_moment_show_no_hanging_master() {
    let s = served();
    let killed = |pause: u32| {
        let looks = format!("at=1000; judge_silence; at=$((at + {pause})); judge_silence");
        s.node.shell(&format!("prepare; silent_from=1; centis() {{ CENTIS=$at; }}; {looks}"));
        s.node.read("calls").contains("systemctl kill")
    };
    assert_eq!([killed(2), killed(100)], [false, true], "{}", s.node.read("log"));
}

/// An agent that has just begun, on a machine short of time, has not put its question yet.
#[test]
fn a_master_that_was_not_asked_yet_does_not_hang() {
    let s = served();
    // The agent itself is bash too.
    s.node.fake("bash", "case $1 in -c) exec sleep 12 ;; *) exec /bin/bash \"$@\" ;; esac");
    let _agent = s.node.spawn(&["agent"]);
    std::thread::sleep(Duration::from_secs(10));
    assert!(!s.node.read("calls").contains("systemctl kill") && !s.node.exists("run/fault"), "{}", s.node.read("log"));
}

/// One that took over with a full /run would step down as soon as a file there is removed, as when its peer is back.
#[test]
fn a_master_whose_answers_cannot_be_noted_is_not_silent() {
    let node = Node::active();
    node.notify("master");
    let looks = "prepare; keep_pulse() { :; }; seconds() { NOW=100; }; silent_from=1; watch_pulse; echo \"$silent_from\"";
    node.write("run/pulse", "");
    assert_eq!((node.prints(looks).as_str(), node.exists("run/mute")), ("100\n", false), "an answer came");
    assert_eq!((node.prints(looks).as_str(), node.exists("run/mute")), ("1\n", true), "none came since");
}

/// Suspended by its hypervisor, a machine has another time when it goes on. Its master would be killed for that, also where no standby is there.
#[test]
fn a_master_that_answers_after_its_machine_stood_still_is_not_mute() {
    let node = Node::active();
    node.notify("master");
    let looks = "prepare; keep_pulse() { :; }; judge_silence() { :; }; seconds() { NOW=$at; }; silent_from=''
        look() { watch_pulse; if [ -e \"$RUN/mute\" ]; then echo \"$at mute\"; else echo \"$at fine\"; fi; }
        for at in 100 101; do watch_pulse; done; at=200; look
        while [ \"$at\" -lt 250 ]; do at=$((at + 1)); watch_pulse; done; look
        echo 250 >\"$RUN/pulse\"; at=251; look";
    assert_eq!(node.prints(looks), "200 fine\n250 mute\n251 fine\n", "{}", node.read("log"));
}

/// To stop it would end in a reboot, and nobody else could serve meanwhile.
#[test]
fn without_a_standby_a_master_that_waits_for_its_disk_gets_longer() {
    for (state, votes, patience) in [
        ("cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----", "", "45\n"),
        ("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----", "", "180\n"),
        ("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----", "token\n", "180\n"),
        ("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r---d-", "", "45\n"),
    ] {
        let node = Node::active();
        node.set("WITNESSES=127.0.0.1");
        node.notify("master");
        node.drbd(state);
        node.write("var/holding", votes);
        let looks = "prepare; keep_pulse() { :; }; judge_silence() { :; }; seconds() { NOW=$at; }; at=100 silent_from=''
            while [ \"$at\" -lt 400 ] && [ ! -e \"$RUN/mute\" ]; do watch_pulse; at=$((at + 1)); done; echo $((NOW - 100))";
        assert_eq!(node.prints(looks), patience, "{state} {votes}");
    }
}

#[test]
fn nobody_else_is_asked() {
    let s = served();
    s.node.in_sync("Secondary/Primary");
    s.node.notify("backup");
    let _agent = s.node.spawn(&["agent"]);
    s.node.until("it looks", |n| n.read("run/health") == "0\n");
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(s.asked.load(Ordering::Relaxed), 0, "a standby asks no master");
}

#[test]
fn the_address_comes_back_to_the_active_node_and_leaves_the_standby() {
    let node = Node::active();
    node.notify("master");
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.shell("prepare; snapshot; watch_address");
    assert_eq!(node.says("vip"), "yes", "{}", node.read("log"));

    let node = Node::alone("node1");
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n2: eth0 inet 127.0.0.9/24 scope global eth0\n");
    node.shell("prepare; snapshot; : >\"$RUN/busy\"; watch_address");
    assert_eq!(node.says("vip"), "yes", "a promotion under way is left alone");
    let out = node.shell("prepare; snapshot; rm -f \"$RUN/busy\"; exec 7>\"$RUN/lock\"; flock 7; watch_address 7>&-");
    assert_eq!(node.says("vip"), "yes", "the worker is at it: {}", text(&out.stderr));
    node.shell("prepare; snapshot; watch_address");
    assert_eq!(node.says("vip"), "no", "{}", node.read("log"));
}

/// By hand it is mostly added without a prefix, and the kernel removes only the very same address.
#[test]
fn an_address_that_a_person_added_leaves_the_standby_wherever_it_is() {
    let node = Node::alone("node1");
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n3: eth1 inet 127.0.0.9/32 scope global eth1\n");
    node.shell("prepare; snapshot; watch_address");
    assert_eq!(node.says("vip"), "no", "{}", node.read("log"));
    assert!(node.read("calls").contains("ip addr del 127.0.0.9/32 dev eth1\n"), "{}", node.read("calls"));
    node.write("addresses", "2: eth0 inet 127.0.0.9/24 scope global eth0\n");
    node.fake("ip", "case $1 in -o) cat \"$S/addresses\" ;; *) exit 2 ;; esac");
    node.write("log", "");
    node.shell("prepare; snapshot; watch_address");
    assert!(!node.read("log").contains("removed"), "it is still there: {}", node.read("log"));
}

/// The worker runs for months. Where an interface became part of a bond, or has another name, the next takeover must know.
#[test]
fn the_virtual_address_goes_where_the_nodes_own_is_now() {
    let node = Node::alone("node1");
    let moved = "prepare; interface; sed -i 's/eth0/bond0/g' \"$S/addresses\"; vip_up; echo \"$? $INTERFACE\"";
    assert_eq!(node.prints(moved), "0 bond0\n");
    assert!(node.read("calls").contains("ip addr add 127.0.0.9/24 dev bond0\n"), "{}", node.read("calls"));
    // While the network is restarted.
    node.write("addresses", "");
    assert_eq!(node.prints("prepare; INTERFACE=bond0 found_interface=bond0; vip_up; echo $?"), "1\n");
    assert_eq!(node.read("addresses"), "");
}

/// A restarted network takes it away for a moment. A fault would keep a node without a peer from serving for much longer.
#[test]
fn a_promotion_waits_a_moment_for_the_nodes_own_address() {
    let node = Node::alone("node1");
    node.write("later", &node.read("addresses"));
    node.write("addresses", "");
    node.write("run/wish", "backup\n");
    assert_eq!(node.prints("prepare; take_vip; echo $?"), "3\n", "nobody wants it any more");
    node.fake("sleep", "");
    assert_eq!(node.prints("prepare; CHECK_REQUESTED=no; seconds() { NOW=$((${NOW:-0} + 1)); }; take_vip; echo $?"), "1\n", "it is gone");
    node.fake("sleep", "cp \"$S/later\" \"$S/addresses\"");
    assert_eq!(node.prints("prepare; CHECK_REQUESTED=no; take_vip; echo $?"), "0\n", "{}", node.read("log"));
}

/// Some ignore what they did not ask for.
#[test]
fn the_router_learns_where_the_address_is_now() {
    let node = Node::alone("node1");
    let asked = |route: &str| {
        node.fake("ip", &format!("echo '{route}'"));
        node.write("calls", "");
        node.shell("prepare; INTERFACE=eth0; garp 1; wait");
        node.read("calls").contains("arping -q -c 1 -w 1 -I eth0 -s 127.0.0.9 10.0.0.254\n")
    };
    assert!(asked("default via 10.0.0.254 proto static "), "{}", node.read("calls"));
    assert!(!asked("default scope link "));
    assert!(asked("10.1.0.0/16 via 10.0.0.254 proto static "), "clients may be behind another one than the default");
    assert!(asked("default via inet6 fe80::1 10.1.0.0/16 via 10.0.0.254 ") && !node.read("calls").contains("inet6"));
}

/// The active master does this once a minute, for months.
#[test]
fn the_neighbours_are_told_without_a_pause_after_the_last_time() {
    let node = Node::alone("node1");
    node.fake("sleep", "");
    for (times, pauses) in [(1, 0), (3, 2)] {
        node.write("calls", "");
        node.shell(&format!("prepare; INTERFACE=eth0; garp {times}; wait"));
        let calls = node.read("calls");
        assert_eq!((calls.matches("arping -q -U").count(), calls.matches("sleep").count()), (times, pauses), "{calls}");
    }
}

/// What it heard meanwhile may be wrong: a printer had the same address, say.
#[test]
fn the_router_is_told_again_each_minute() {
    let node = Node::active();
    let looks =
        "prepare; snapshot; garp() { echo \"$at\"; }; seconds() { NOW=$at; }; for at in 100 105 159 160 165 219 220; do announce; done";
    assert_eq!(node.prints(looks), "160\n220\n", "{}", node.read("log"));
}

/// An agent that has just started, with nothing to ask in its time.
const AGENT: &str = "prepare; was_connected=no waited=no tidy_at=99999999 quorum_at=99999999 hold_at=0 outlive_at=0 ask_at=99999999 \
    nudge_at=99999999 silent_from='' up_at='' up_tries=0";

/// There it would only say so, every five seconds for up to an hour.
#[test]
fn the_worker_is_not_woken_on_hold() {
    let node = Node::alone("node1");
    node.notify("master");
    let look = format!("{AGENT}; nudge_at=0; wake() {{ echo woken; }}; snapshot; keep_watch; end_pulse");
    assert_eq!(node.prints(&look), "woken\n");
    node.write("run/hold", "99999999 a person works\n");
    assert_eq!(node.prints(&look), "");
}

/// systemd ends one that takes longer than the stop of keepalived may. Nobody would serve until a person sees it.
#[test]
fn a_demotion_that_was_killed_is_gone_on_with() {
    let node = Node::active();
    node.notify("stop");
    node.write("run/busy", "");
    let look = format!("{AGENT}; nudge_at=0; wake() {{ echo woken; }}; snapshot; keep_watch");
    assert_eq!(node.prints(&format!("exec 9>\"$RUN/lock\"; flock 9; {look}")), "", "somebody is at it");
    assert!(node.exists("run/busy"));
    assert_eq!(node.prints(&look), "woken\n");
    assert!(!node.exists("run/busy"));
}

/// Not only when its time has come: what is sent to the wrong node is refused there.
#[test]
fn an_address_astray_is_seen_at_the_next_look() {
    let look = &format!("{AGENT}; bad=0 good=0 told=''; tick; end_pulse");
    let table = |here: bool| {
        let own = if here { "           |-- 127.0.0.9\n              /32 host LOCAL\n" } else { "" };
        format!(
            "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 10.0.0.0\n        /24 link UNICAST\n{own}           |-- 10.0.0.1\n              /32 host LOCAL\n"
        )
    };
    let (without, with) = (
        "2: eth0 inet 10.0.0.1/24 scope global eth0\n",
        "2: eth0 inet 10.0.0.1/24 scope global eth0\n2: eth0 inet 127.0.0.9/24 scope global eth0\n",
    );
    let node = Node::alone("node1");
    node.write("addresses", with);
    node.shell(look);
    assert_eq!(node.says("vip"), "yes", "a kernel that does not tell is asked in its time");
    node.write("proc/net/fib_trie", &table(true));
    node.write("run/hold", "99999999 a person works\n");
    node.shell(look);
    assert_eq!(node.says("vip"), "yes", "on hold");
    std::fs::remove_file(node.path("run/hold")).unwrap();
    node.shell(look);
    assert_eq!(node.says("vip"), "no", "{}", node.read("log"));

    let node = Node::active();
    node.notify("master");
    node.write("addresses", without);
    node.write("proc/net/fib_trie", &table(true));
    node.shell(look);
    assert_eq!(node.says("vip"), "no", "it is there, says the kernel");
    node.write("proc/net/fib_trie", &table(false).replace("10.0.0.1\n", "127.0.0.1\n"));
    node.shell(look);
    assert_eq!(node.says("vip"), "no", "its own address is not there yet");
    node.write("proc/net/fib_trie", &table(false));
    node.shell(look);
    assert_eq!(node.says("vip"), "yes", "{}", node.read("log"));
}

#[test]
fn a_resource_is_brought_up_without_a_word_of_its_secret() {
    let says = r#"n=$(cat "$S/tries" 2>/dev/null || echo 0); echo $((n + 1)) >"$S/tries"
[ "$n" -ge "$(cat "$S/fails")" ] || { echo "1: Failure: (102) Local address(port) already in use."
echo "Command 'drbdsetup new-peer mfs 0 --shared-secret=s3cret-1 --protocol=C' terminated with exit code 10" >&2; exit 1; }"#;
    for (fails, status) in [("0", 0), ("2", 0), ("9", 1)] {
        let node = Node::alone("node1");
        node.fake("drbdadm", says);
        node.fake("sleep", "exec /usr/bin/sleep 0.01");
        node.write("fails", fails);
        let out = node.ha(&["bring-up"]);
        assert_eq!(out.status.code(), Some(status), "{fails}");
        let said = text(&out.stdout) + &text(&out.stderr) + &node.read("log");
        assert!(!said.contains("s3cret-1"), "{said}");
        assert_eq!(said.contains("Local address(port) already in use"), fails != "0", "{said}");
        assert_eq!(node.read("tries").trim(), if fails == "0" { "1" } else { "3" });
    }
    let node = Node::alone("node1");
    node.fake("drbdadm", says);
    node.write("fails", "9");
    node.drbd("cs:Unconfigured");
    node.shell("prepare; up_at=0 up_tries=0; snapshot; seconds; come_up; wait");
    assert!(node.read("log").contains("exit 1") && !node.read("log").contains("s3cret-1"), "{}", node.read("log"));
}

#[test]
fn a_resource_that_did_not_come_up_at_boot_is_brought_up_but_not_one_taken_down() {
    let node = Node::alone("node1");
    node.drbd("cs:Unconfigured");
    node.shell("prepare; up_at=0 up_tries=0; snapshot; seconds; come_up; wait");
    assert!(node.read("calls").contains("drbdadm adjust mfs"), "{}", node.read("log"));
    let node = Node::alone("node1");
    node.shell(
        "prepare; seconds; snapshot; was_connected=no tidy_at=0 quorum_at=0 ask_at=9999999 nudge_at=9999999 up_at=0; keep_watch; wait",
    );
    node.drbd("cs:Unconfigured");
    node.shell("prepare; snapshot; seconds; up_at=0 up_tries=0; come_up; wait");
    assert!(!node.read("calls").contains("drbdadm adjust"), "somebody took it down");
    node.write("unit-failed", "");
    node.shell("prepare; snapshot; seconds; up_at=0 up_tries=0; come_up; wait");
    assert!(node.read("calls").contains("drbdadm adjust mfs"), "its own unit took it down, failing: {}", node.read("log"));
    node.write("calls", "");
    node.shell("prepare; snapshot; seconds; up_at=0 up_tries=0; come_up; wait");
    assert!(!node.read("calls").contains("drbdadm adjust"), "somebody took it down after the agent had brought it up");
}

/// On Enterprise Linux 7 one unit has all resources, and an update of its package restarts it.
#[test]
fn a_resource_that_the_unit_of_all_did_not_bring_up_again_is_brought_up() {
    let node = Node::alone("node1");
    node.fake("systemctl", r#"case "$* " in *"is-failed "*" drbd.service "*) ;; *) exit 1 ;; esac"#);
    node.write("run/was-up", "taken down\n");
    node.drbd("cs:Unconfigured");
    node.shell("prepare; snapshot; seconds; up_at=0 up_tries=0; come_up; wait");
    assert!(node.read("calls").contains("drbdadm adjust mfs"), "{}", node.read("log"));
}

#[test]
fn a_resource_that_a_package_took_down_is_brought_up() {
    // The version that was replaced, how long ago, and whether a person had taken the resource down before.
    let comes_up = |version: &str, ago: &str, by_hand: bool| {
        let node = Node::alone("node1");
        node.set(&format!("DPKG_LOG={}", node.path("dpkg.log").display()));
        node.write("run/was-up", "");
        node.drbd("cs:Unconfigured");
        let look = "prepare; snapshot; seconds; up_at=0 up_tries=0; come_up; wait";
        if by_hand {
            node.shell(look);
        }
        node.shell(&format!(
            "t=$(date -d '{ago} ago' '+%Y-%m-%d %H:%M:%S'); echo \"$t upgrade drbd-utils:amd64 {version} 9.35.0-1\" >\"$DPKG_LOG\"; \
             echo \"$t status half-configured drbd-utils:amd64 {version}\" >>\"$DPKG_LOG\""
        ));
        node.shell(look);
        assert!(!node.read("calls").contains("drbdadm adjust"), "dpkg is not ready yet");
        node.shell(look);
        node.read("calls").contains("drbdadm adjust mfs")
    };
    assert!(comes_up("9.34.3-1", "2 seconds", false));
    assert!(!comes_up("9.34.3-1", "2 seconds", true), "somebody took it down, then upgraded");
    assert!(!comes_up("9.34.3-1", "10 minutes", false), "somebody took it down later");
    assert!(!comes_up("9.22.0-1", "2 seconds", false), "that one takes nothing down");
}

/// On Enterprise Linux 7 DRBD may start before LVM has found its volume.
#[test]
fn a_disk_that_came_after_drbd_is_attached_once_but_not_one_that_was_dropped() {
    let node = Node::alone("node1");
    node.fake("drbdadm", r#"[ "$1" != sh-ll-dev ] || echo "$S/volume""#);
    node.drbd("cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----");
    let look = || {
        node.write("calls", "");
        node.shell(
            "prepare; run_in_background() { \"$2\"; }; watch_pulse() { :; }; watch_space() { :; }; watch_election() { :; }; \
             watch_ready() { :; }; snapshot; seconds; was_connected=no tidy_at=0 quorum_at=0 ask_at=9999999 nudge_at=9999999 late_at=1; \
             keep_watch",
        );
        node.read("calls").contains("drbdadm adjust mfs")
    };
    assert!(!look() && !node.exists("run/was-up"), "the volume is not there yet");
    node.write("volume", "");
    node.write("run/hold", "999999999 a person works\n");
    assert!(!look(), "on hold");
    std::fs::remove_file(node.path("run/hold")).unwrap();
    assert!(look(), "{}", node.read("log"));
    assert!(!look(), "one attempt");
    std::fs::remove_file(node.path("run/was-up")).unwrap();
    node.in_sync("Secondary/Secondary");
    assert!(!look());
    node.drbd("cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----");
    assert!(!look(), "DRBD dropped it after an error");
}

/// A line that came back while the peer, about to fence itself, was Primary too was refused by both.
#[test]
fn the_one_with_the_votes_connects_again_where_its_peer_waits() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let node = Node::alone("node1");
    node.set(&format!("PEER_ADDRESS=127.0.0.1 DRBD_PORT={port}"));
    node.write("run/was-up", "");
    node.drbd("cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----");
    let come_up = |waited: &str| {
        node.shell(&format!("prepare; snapshot; seconds; up_at=0 up_tries=0 waited={waited}; come_up; wait"));
        node.read("calls").contains("drbdadm adjust mfs")
    };
    assert!(!come_up("yes"), "it does not hold the votes");
    node.write("var/holding", "token\n");
    assert!(!come_up("no"), "somebody disconnected it");
    node.write("run/hold", "999999999 a person works\n");
    assert!(!come_up("yes"), "on hold");
    std::fs::remove_file(node.path("run/hold")).unwrap();
    assert!(come_up("yes"), "{}", node.read("log"));
    node.write("calls", "");
    node.drbd("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    assert!(come_up("yes"), "its peer needs its data, also when it cannot serve itself: {}", node.read("log"));
    node.write("calls", "");
    drop(listener);
    assert!(!come_up("yes"), "the peer does not wait: a split brain is a person's");
}

/// On some systems a switch that is off takes the addresses of both masters away, and DRBD 8 gives up on both.
#[test]
fn both_connect_again_when_their_addresses_are_back_however_late() {
    let node = Node::alone("node1");
    node.fake("dmesg", "cat \"$S/kernel\"");
    let given_up = "drbd mfs: conn( Unconnected -> WFConnection )\ndrbd mfs: bind before connect failed, err = -99\n\
        drbd mfs: conn( WFConnection -> Disconnecting )\n";
    node.write("kernel", given_up);
    node.write("run/was-up", "");
    node.drbd("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    let tries = || node.prints("prepare; snapshot; seconds; up_at=0 up_tries=0 waited=no; come_up; wait; echo \"$up_tries\"");
    let adjusted = || node.read("calls").contains("drbdadm adjust mfs");
    let addresses = node.read("addresses");
    node.write("addresses", "1: lo inet 127.0.0.1/8 scope host lo\n");
    assert_eq!((tries().as_str(), adjusted()), ("0\n", false), "its address is not there yet");
    node.write("proc/net/fib_trie", "Main:\n  |-- 127.0.0.1\n     /32 host LOCAL\n");
    node.write("calls", "");
    assert_eq!((tries().as_str(), node.read("calls").as_str()), ("0\n", ""), "it looks each second");
    node.write("proc/net/fib_trie", "Main:\n  |-- 10.0.0.1\n     /32 host LOCAL\n");
    node.write("addresses", &addresses);
    node.write("kernel", &format!("{given_up}drbd mfs: conn( WFReportParams -> Connected )\n"));
    assert_eq!((tries().as_str(), adjusted()), ("0\n", false), "somebody disconnected it later");
    node.write("kernel", "");
    assert_eq!((tries().as_str(), adjusted()), ("1\n", true), "the kernel has forgotten it meanwhile: {}", node.read("log"));
    node.write("calls", "");
    assert_eq!((tries().as_str(), adjusted()), ("0\n", false), "somebody disconnected it after that");
    node.write("kernel", given_up);
    assert_eq!((tries().as_str(), adjusted()), ("1\n", true), "{}", node.read("log"));
}

/// A network that comes and goes for hours uses up the first ones.
#[test]
fn after_five_attempts_to_connect_again_one_follows_every_ten_minutes() {
    let node = Node::alone("node1");
    node.fake("dmesg", "echo 'drbd mfs: bind before connect failed, err = -99'");
    node.write("run/was-up", "");
    node.drbd("cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----");
    // The last attempt was so many seconds ago.
    let tries = |ago: u32| {
        let look =
            format!("prepare; snapshot; seconds; up_at=$((NOW + 30 - {ago})) up_tries=5 waited=no; come_up; wait; echo \"$up_tries\"");
        node.prints(&look)
    };
    assert_eq!((tries(590).as_str(), node.read("calls").contains("drbdadm adjust mfs")), ("5\n", false));
    assert_eq!((tries(610).as_str(), node.read("calls").contains("drbdadm adjust mfs")), ("6\n", true), "{}", node.read("log"));
}

/// keepalived's words are processes: the later one may be first.
#[test]
fn a_word_of_keepalived_that_was_overtaken_is_put_right() {
    let node = Node::alone("node1");
    node.set("ELECTED=127.77.0.51");
    let look = || {
        node.shell("prepare; snapshot; watch_address");
        node.says("wish")
    };
    node.write("run/wish", "backup\n");
    let before = node.read("addresses");
    assert_eq!((look(), look()), ("backup".to_owned(), "backup".to_owned()), "nobody elected it");
    node.write("addresses", &format!("{before}1: lo inet 127.77.0.51/32 scope global lo\n"));
    assert_eq!(look(), "backup", "one look may fall between");
    node.write("addresses", &before);
    assert_eq!(look(), "backup");
    node.write("addresses", &format!("{before}1: lo inet 127.77.0.51/32 scope global lo\n"));
    assert_eq!(look(), "backup", "it counts anew");
    assert_eq!(look(), "master", "{}", node.read("log"));
    for other in ["undecided", "stop", "none"] {
        node.write("run/wish", &format!("{other}\n"));
        assert_eq!((look(), look()), (other.to_owned(), other.to_owned()));
    }
}

/// keepalived 1 removes its address neither when it is killed nor when it starts again.
#[test]
fn an_address_that_a_killed_keepalived_left_elects_nobody_while_the_peer_serves() {
    let node = Node::alone("node1");
    node.set("ELECTED=127.77.0.51");
    node.in_sync("Secondary/Primary");
    node.write("run/wish", "backup\n");
    let before = node.read("addresses");
    node.write("addresses", &format!("{before}2: eth0 inet 127.77.0.51/32 scope global eth0\n"));
    for left in [true, false, false] {
        node.shell("prepare; snapshot; watch_address");
        assert_eq!(node.says("wish"), "backup", "{}", node.read("log"));
        assert_eq!(node.read("addresses") != before, left, "{}", node.read("log"));
    }
}

/// What was tried for an earlier loss of the line does not count against this one.
#[test]
fn once_connected_the_attempts_to_reconnect_count_anew() {
    let node = Node::alone("node1");
    for (state, left) in
        [("cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate", "0"), ("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown", "5")]
    {
        node.drbd(&format!("{state} C r-----"));
        let out = node.shell(&format!("{AGENT}; up_tries=5; snapshot; keep_watch; end_pulse; echo \"$up_tries\""));
        assert_eq!(text(&out.stdout).trim(), left, "{state}: {}", text(&out.stderr));
    }
}

/// DRBD quotes its secret when it fails; the note of what a command said is for root.
#[test]
fn what_a_command_said_is_for_root_only_and_the_command_keeps_its_umask() {
    let node = Node::alone("node1");
    let out = node.shell(r#"prepare; umask 022; bounded 5 sh -c 'stat -c %a "$1"/bounded.*.out; umask' x "$RUN"; echo "$OUT"; umask"#);
    assert_eq!(text(&out.stdout).split_whitespace().collect::<Vec<_>>(), ["600", "0022", "0022"], "{}", text(&out.stderr));
}

/// A standby that was shut down cleanly has noted that its data are outdated: DRBD asks for no votes, and the active one serves by right.
#[test]
fn an_active_node_whose_standby_left_in_peace_gets_its_address_back() {
    for (peer, back) in [("Outdated", "yes"), ("DUnknown", "no")] {
        let node = Node::new("node1", "127.0.0.1", 1);
        node.serving();
        node.notify("master");
        node.drbd(&format!("cs:WFConnection ro:Primary/Unknown ds:UpToDate/{peer} C r-----"));
        node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
        node.shell("prepare; snapshot; watch_address");
        assert_eq!(node.says("vip"), back, "{peer}: {}", node.read("log"));
    }
}

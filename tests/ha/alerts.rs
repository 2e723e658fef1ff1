//! What the takeover tells, and that telling costs it nothing.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::sandbox::{Node, text};

/// A node whose alerts are taken by nobody: they stay to be read.
fn telling(name: &str) -> Node {
    told_to(Node::alone(name))
}

pub fn told_to(node: Node) -> Node {
    let dir = node.dir.path().display().to_string();
    std::fs::create_dir_all(node.path("alerts/in")).unwrap();
    std::fs::create_dir_all(node.path("last/in")).unwrap();
    node.set(&format!("ALERTS={dir}/alerts/in LAST_WORDS={dir}/last/in"));
    node
}

/// `severity kind: text` of each alert, in order.
pub fn told(node: &Node) -> Vec<String> {
    read(&files(node, "alerts/in"))
}

/// The same of those that came since it was asked last, a line each.
pub fn news(node: &Node) -> String {
    let files = files(node, "alerts/in");
    let all = read(&files).join("\n");
    files.iter().for_each(|file| std::fs::remove_file(file).unwrap());
    all
}

/// By uptime, then by number.
fn files(node: &Node, sub: &str) -> Vec<PathBuf> {
    let mut names = node.names(sub);
    names.sort_by_key(|name| name.split('.').map(|part| part.parse::<u64>().unwrap()).collect::<Vec<_>>());
    names.iter().map(|name| node.path(sub).join(name)).collect()
}

fn read(files: &[PathBuf]) -> Vec<String> {
    let line = |text: String| {
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!((lines.len(), lines[3]), (4, "."), "{text}");
        format!("{} {}: {}", lines[0], lines[1], lines[2])
    };
    // One that is just being written is empty.
    files.iter().map(|file| std::fs::read_to_string(file).unwrap()).filter(|text| !text.is_empty()).map(line).collect()
}

#[test]
fn becoming_active_and_passive_with_the_reasons() {
    let node = telling("node1");
    node.wish("master");
    node.wish("fault");
    let told = told(&node);
    assert_eq!(told.len(), 2, "{told:?}");
    assert!(told[0].starts_with("notice active: became the active master in "), "{told:?}");
    assert!(told[0].ends_with("s: node2 is connected and does not serve"), "{told:?}");
    assert_eq!(told[1], "notice passive: stepped down: keepalived requests the role fault");
    node.wish("fault");
    assert_eq!(self::told(&node).len(), 2, "nothing happened, nothing is told");
    node.serving();
    node.write("run/switchover", "node2 run-7\n");
    node.wish("stop");
    assert_eq!(self::told(&node)[2], "notice passive: stepped down: planned switchover to node2");
    // mfsctl was cut off from that one, and the service came back later.
    node.wish("master");
    node.wish("fault");
    assert_eq!(self::told(&node)[4], "notice passive: stepped down: keepalived requests the role fault");
}

#[test]
fn the_peer_that_died_is_named_by_the_one_that_lives() {
    let node = telling("node1");
    node.lost("Secondary");
    node.ha(&["prepare"]);
    node.shell("seconds; put \"$RUN/lost\" $((NOW - 4))");
    node.wish("master");
    let told = told(&node);
    let words = "node2 cannot be seen (replication WFConnection, for ";
    assert!(told.iter().any(|t| t.contains("became the active master") && t.contains(words)), "{told:?}");
}

/// A restarted network takes the virtual address away, and mfsmaster runs on.
#[test]
fn a_master_that_only_lost_its_address_had_not_stopped() {
    let node = telling("node1");
    node.serving();
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n");
    node.wish("master");
    let told = told(&node);
    assert!(told.len() == 1 && told[0].ends_with("s: the address 127.0.0.9 was missing here"), "{told:?}");
}

/// keepalived may elect this node before DRBD has noticed that the peer is gone.
#[test]
fn a_peer_that_died_was_not_letting_go() {
    let node = telling("node1");
    node.in_sync("Secondary/Primary");
    node.notify("master");
    let _worker = node.spawn(&["reconcile"]);
    node.until("it waits for the peer", |n| n.exists("run/busy"));
    node.lost("Secondary");
    node.until("it tells", |n| told(n).iter().any(|t| t.contains("became the active master")));
    assert!(told(&node).iter().any(|t| t.contains("node2 cannot be seen (replication WFConnection, for ")), "{:?}", told(&node));
}

#[test]
fn faults_refusals_and_torn_tails() {
    let node = telling("node1");
    node.write("mount-fails", "");
    node.wish("master");
    let all = told(&node);
    assert!(
        all[0].starts_with("critical fault: neither serves nor takes over for 20 s: promotion failed: mount /dev/drbd0: wrong fs type"),
        "{all:?}"
    );
    assert!(!all.iter().any(|t| t.contains("became the active")), "{all:?}");
    let node = telling("node1");
    node.serving();
    assert_ne!(node.status(&["before-master"]), 0);
    assert!(told(&node)[0].starts_with("critical start-refused: mfsmaster not started: no valid metadata in "), "{:?}", told(&node));
    let node = telling("node1");
    node.serving();
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    node.write("data/mfs/changelog.0.mfs", "1: 1700000000|CREATE(1,2)\n2: 17000000");
    assert_eq!(node.status(&["before-master"]), 0);
    assert!(
        told(&node)[0]
            .starts_with("warning torn-tail: metadata: an incomplete last line (11 bytes) was cut off from changelog.0.mfs at 26"),
        "{:?}",
        told(&node)
    );
}

#[test]
fn health_and_replication_as_the_agent_sees_them() {
    let node = telling("node1");
    let agent = node.spawn(&["agent"]);
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
    node.drbd("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    node.until("it is unhealthy", |n| n.read("run/health") == "1\n");
    node.drbd("cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----");
    std::thread::sleep(Duration::from_millis(1500));
    node.in_sync("Secondary/Primary");
    node.until("it is healthy again", |n| told(n).len() == 5);
    drop(agent);
    // A new agent tells nothing twice.
    let again = node.spawn(&["agent"]);
    std::thread::sleep(Duration::from_millis(2500));
    drop(again);
    let kinds: Vec<String> = told(&node).iter().map(|t| t.split([' ', ':']).nth(1).unwrap().to_owned()).collect();
    assert_eq!(kinds, ["healthy", "replication-lost", "unhealthy", "replication-synced", "healthy"], "{:?}", told(&node));
    assert!(told(&node)[2].contains("not healthy: replication is StandAlone"), "{:?}", told(&node));
}

#[test]
fn a_node_that_boots_gives_its_peer_a_minute() {
    let node = telling("node1");
    node.ha(&["prepare"]);
    node.lost("Secondary");
    node.shell("snapshot; seconds; put \"$RUN/lost\" $((NOW - 30)); watch_replication");
    assert_eq!(told(&node).len(), 0);
    node.shell("snapshot; seconds; put \"$RUN/lost\" $((NOW - 61)); watch_replication; watch_replication");
    assert_eq!(told(&node).len(), 1);
    assert!(told(&node)[0].contains("no replication since this node was started"), "{:?}", told(&node));
}

/// Planned work wakes nobody; a node that does not come back from it does.
#[test]
fn a_peer_that_was_shut_down_gets_a_quarter_of_an_hour() {
    let node = told_to(Node::new("node1", "127.0.0.1 127.0.0.2 127.0.0.3", 1));
    let look = |seconds: u32| {
        node.shell(&format!("prepare; snapshot; seconds; put \"$RUN/lost\" \"$((NOW - {seconds})) 0\"; watch_replication"));
        news(&node)
    };
    let outdated = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated C r-----";
    node.in_sync("Primary/Secondary");
    assert_eq!(look(0), "");
    node.drbd(outdated);
    assert!(look(1).starts_with("notice replication-lost: node2 was shut down"));
    assert_eq!(look(890), "");
    assert!(look(900).starts_with("warning replication-lost: node2 was shut down and is not back"));
    assert_eq!(look(901), "");
    // One that comes back and crashes, again and again, is never gone for so long.
    node.in_sync("Primary/Secondary");
    look(0);
    node.drbd(outdated);
    assert!(look(1).starts_with("notice"));
    node.drbd("cs:WFConnection ro:Primary/Unknown ds:UpToDate/Inconsistent C r-----");
    assert!(look(1).starts_with("warning replication-lost: replication lost: node2 cannot be seen"));
    node.in_sync("Primary/Secondary");
    assert!(look(0).starts_with("notice replication-synced"));
    // One that crashed is outdated by the votes.
    node.write("var/holding", "token\n");
    node.drbd(outdated);
    assert!(look(1).starts_with("warning replication-lost: replication lost: node2 cannot be seen"));
    node.in_sync("Secondary/Secondary");
    look(0);
    // Switched off after `mfsctl stop`.
    node.write("var/down", "1 new rack\nann@desk\n0\n");
    node.lost("Secondary");
    assert!(look(1).starts_with("notice replication-lost: replication lost: node2 cannot be seen (Secondary"));
}

/// Nobody else can tell it: the active node is gone, and this one was stopped for some work, lacks its data, or is paused.
#[test]
fn a_standby_that_does_not_take_over_says_so_when_the_active_node_is_gone() {
    let node = telling("node1");
    let lose = |health: u32| {
        node.in_sync("Secondary/Primary");
        let before = format!("prepare; put \"$RUN/health\" {health}; put \"$RUN/why\" 'new memory'; snapshot; seconds; watch_replication");
        node.shell(&format!("{before}; CS=WFConnection PEER_ROLE=Unknown; watch_replication"));
        news(&node)
    };
    let told = lose(0);
    assert!(told.starts_with("warning replication-lost: ") && told.contains("this standby takes over"), "{told}");
    let told = lose(1);
    assert!(told.contains("critical replication-lost: ") && told.contains("This standby does not take over: new memory"), "{told}");
    node.write("run/hold", "99999999 new switch\n");
    let conf = node.read("conf");
    node.set("answers() { :; }");
    assert!(!lose(0).contains("replication-lost"), "the other one serves, and tells it");
    node.write("conf", &conf);
    let told = lose(0);
    let words = ["critical replication-lost: ", "This standby does not take over: the takeover is paused for another ", " s (new switch)"];
    assert!(words.iter().all(|part| told.contains(part)), "{told}");
    std::fs::remove_file(node.path("run/hold")).unwrap();
    let unready = |lack: &str| node.write("run/ready", &format!("1\n{lack}\n"));
    unready("keepalived keepalived is inactive: nobody would elect this node");
    let told = lose(0);
    assert!(told.contains("critical replication-lost: ") && told.contains("does not take over: keepalived is inactive"), "{told}");
    unready("mount the kernel cannot load XFS");
    assert!(lose(0).contains("warning replication-lost: "), "it tries, and that is told next");
}

/// Work on it may take an hour, and the agent looks each second.
#[test]
fn a_paused_standby_asks_seldom_whether_the_other_master_serves() {
    let node = telling("node1");
    node.in_sync("Secondary/Primary");
    node.write("run/hold", "99999999 new switch\n");
    let looks = "prepare; answers() { echo \"$at\"; }; seconds() { NOW=$at; }; at=100 NOW=100; snapshot; watch_replication
        CS=WFConnection PEER_ROLE=Unknown; while [ \"$at\" -lt 125 ]; do at=$((at + 1)); NOW=$at; watch_replication; done";
    assert_eq!(node.prints(looks), "101\n111\n121\n", "{:?}", told(&node));
    assert_eq!(news(&node), "");
}

/// After an update the kernel may have no DRBD: the other master has told only that this one was gone, as at every boot.
#[test]
fn a_master_that_boots_without_its_volume_is_told() {
    let node = telling("node2");
    node.ha(&["prepare"]);
    std::fs::remove_file(node.path("proc/drbd")).unwrap();
    let looks =
        |seconds: u32| format!("snapshot; seconds; watch_replication; NOW=$((NOW + {seconds})); watch_replication; watch_replication");
    node.shell(&looks(59));
    assert_eq!(told(&node).len(), 0);
    node.shell(&looks(60));
    assert!(told(&node).len() == 1 && told(&node)[0].contains("resource mfs is not up"), "{:?}", told(&node));
}

#[test]
fn votes_won_and_lost() {
    let node = told_to(Node::new("node1", "127.0.0.1 127.0.0.2 127.0.0.3", 1));
    node.lost("Secondary");
    assert_eq!(node.status(&["fence"]), 1);
    assert!(told(&node)[0].starts_with("critical votes-lost: no majority of the witnesses"), "{:?}", told(&node));
    // Another promotion.
    let again = |answer: &str| {
        std::fs::remove_file(node.path("run/refusal")).unwrap();
        node.shell(&format!("prepare; {answer}; fence"))
    };
    again(":");
    assert_eq!(told(&node).len(), 1, "the same answer: {:?}", told(&node));
    again("claim() { return 2; }");
    assert!(told(&node)[1].starts_with("critical votes-lost: this standby cannot see node2"), "{:?}", told(&node));
    let out = again("claim() { return 0; }");
    assert_eq!(out.status.code(), Some(4), "{}", text(&out.stderr));
    assert!(told(&node)[2].starts_with("warning votes-won: "), "{:?}", told(&node));
}

/// A standby that is cut off from the active node is elected and refused every few minutes, for as long as that lasts.
#[test]
fn the_same_fault_again_and_again_is_told_less_often_and_so_is_its_end() {
    let node = telling("node1");
    let faults = |times: u32, why: &str| {
        let fault = format!("fault 'promotion failed: {why}'; health_alert 0");
        node.shell(&format!("prepare; snapshot; told=0; while [ $told -lt {times} ]; do told=$((told + 1)); {fault}; done"));
        news(&node)
    };
    let told = faults(21, "refused");
    let count = |what: &str| told.lines().filter(|line| line.starts_with(what)).count();
    assert_eq!((count("critical fault"), count("notice healthy")), (5, 5), "{told}");
    assert!(faults(1, "another reason").starts_with("critical fault"));
}

/// Damaged metadata: both masters try it every few minutes, all night.
#[test]
fn a_start_that_is_refused_again_and_again_is_told_once_an_hour() {
    let node = telling("node1");
    node.serving();
    let refused = || {
        assert_ne!(node.status(&["before-master"]), 0);
        news(&node)
    };
    let told = refused();
    assert!(told.starts_with("critical start-refused: mfsmaster not started: no valid metadata in "), "{told}");
    assert_eq!(refused(), "");
    node.shell("get \"$RUN/told-start\"; put \"$RUN/told-start\" \"$((${GOT%% *} - 3600)) ${GOT#* }\"");
    assert_eq!(refused(), told);
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    assert_eq!(node.status(&["before-master"]), 0);
    std::fs::remove_file(node.path("data/mfs/metadata.mfs")).unwrap();
    assert_eq!(refused(), told, "it had started meanwhile");
    node.write("proc/mounts", "");
    assert!(refused().contains("nothing is mounted on "), "another reason");
}

/// A mail of a Saturday is easily overlooked, and clients notice nothing until the other master is lost, too.
#[test]
fn what_keeps_the_takeover_from_working_is_told_again_each_day() {
    let node = telling("node1");
    let days = |look: &str| {
        let day = format!("NOW=$((NOW + 86400)); {look}; {look}; ");
        node.shell(&format!("prepare; snapshot; seconds; {look}; {}", day.repeat(2)));
        news(&node)
    };
    let count = |told: &str, what: &str| told.lines().filter(|line| line.starts_with(what)).count();
    node.lost("Primary");
    node.write("run/told-replication", "lost\n");
    let told = days("watch_replication");
    assert_eq!(count(&told, "warning replication-lost: there has been no standby for a day"), 2, "{told}");
    let told = days("LACKS=\"$NEWLINE\"'mount no XFS' LACKED='mount no XFS'; alert_ready");
    assert_eq!(count(&told, "warning standby-unready: this standby could not take over: no XFS"), 3, "{told}");
    node.write("run/minority", "once\n");
    let told = days("SEEN=1 TOTAL=3 QUORATE=''; alert_majority");
    assert_eq!(count(&told, "critical witnesses-lost: 1 of 3"), 3, "{told}");
    node.in_sync("Primary/Secondary");
    node.write("run/told-replication", "synced\n");
    assert_eq!(days("watch_replication"), "");
}

/// Nobody would hear of it before the peer is lost, too, and then it is too late.
#[test]
fn an_active_master_tells_that_the_majority_of_the_witnesses_is_gone_and_back() {
    let node = telling("node1");
    let looks = |role: &str, quorate: &[&str]| {
        let looks: String = quorate.iter().map(|answer| format!("QUORATE={answer}; tidy_votes; ")).collect();
        node.shell(&format!("prepare; ROLE={role}; ask_all() {{ SEEN=1 TOTAL=3; }}; {looks}"));
        news(&node)
    };
    assert_eq!(looks("Primary", &["yes", "", "yes", ""]), "", "one look may be a moment's silence");
    let told = looks("Primary", &["", "", ""]);
    assert!(told.starts_with("critical witnesses-lost: 1 of 3 witnesses answer, no majority") && told.lines().count() == 1, "{told}");
    assert_eq!(looks("Secondary", &["yes", "yes"]), "notice witnesses-back: a majority of the witnesses answers again (1 of 3)");
    assert_eq!(looks("Secondary", &["", "", ""]), "", "a standby tells what it lacks");
}

#[test]
fn holds_set_released_and_expired() {
    let node = telling("node1");
    assert_eq!(node.status(&["hold", "60", "new disks"]), 0);
    assert_eq!(node.status(&["unhold"]), 0);
    node.write("run/hold", "1 long ago\n");
    node.ha(&["check"]);
    let told = told(&node);
    assert_eq!(told[0], "notice hold: takeover paused for 60 s: new disks");
    assert_eq!(told[1], "notice hold-released: the pause of the takeover has ended");
    assert_eq!(told[2], "warning hold-expired: the pause of the takeover has ended, this node acts by itself again (long ago)");
    assert_eq!(node.status(&["hold", "tomorrow"]), 64);
    assert_eq!(self::told(&node).len(), 3, "what was refused is not told");
}

/// Nothing starts it again before the pause is over, and clients hang until then.
#[test]
fn a_master_that_dies_in_a_pause_is_told() {
    let node = telling("node1");
    node.serving();
    node.notify("master");
    node.write("run/hold", "99999999 new switch\n");
    let ended = |result: &str| {
        node.shell(&format!("prepare; SERVICE_RESULT={result} EXIT_CODE=killed EXIT_STATUS=SEGV; master_exited"));
        news(&node)
    };
    assert_eq!([ended("success"), ended("timeout")], ["", ""], "somebody stopped it, and knows");
    node.write("run/restarting", "99999999 restart of mfsmaster\n");
    assert_eq!(ended("exit-code"), "", "it is started once more");
    std::fs::remove_file(node.path("run/restarting")).unwrap();
    let told = ended("signal");
    assert!(told.starts_with("critical master-ended: mfsmaster stopped unexpectedly (signal killed/SEGV): nobody serves"), "{told}");
    assert!(told.contains("new switch") && !node.exists("run/fault") && !node.exists("run/restarted"), "{told}");
}

/// After the pause it is judged anew: it may still be killed and restarted in place.
#[test]
fn a_master_that_hangs_in_a_pause_is_told_and_left_alone() {
    let node = telling("node1");
    node.serving();
    node.notify("master");
    node.write("run/hold", "99999999 new switch\n");
    let looks = "prepare; keep_pulse() { pulse_pid=none; }; judge_silence() { echo judged; }; seconds() { NOW=$at; }; silent_from=''
        look() { end=$((at + $1)); while [ \"$at\" -lt \"$end\" ]; do watch_pulse; at=$((at + 1)); done; }
        at=100; look 45; for told in \"$ALERTS\"/*; do [ ! -e \"$told\" ] || echo early; done
        look 100; rm \"$RUN/hold\"; look 1; [ ! -e \"$RUN/mute\" ] || echo mute
        look 1; echo \"$at $silent_from\"";
    assert_eq!(node.prints(looks), "247 246\n", "{}", node.read("log"));
    let told = news(&node);
    assert!(told.starts_with("critical master-hangs: mfsmaster has not answered for 45 s: nobody serves"), "{told}");
    assert!(told.lines().count() == 1 && !node.exists("run/hung") && !node.exists("run/fault"), "{told}");
}

#[test]
fn restarting_the_master_by_hand_is_not_told_as_a_hold() {
    let node = telling("node1");
    node.wish("master");
    assert!(node.ha(&["restart-master"]).status.success());
    assert!(!told(&node).iter().any(|t| t.contains("hold")), "{:?}", told(&node));
}

#[test]
fn a_node_that_fences_itself_leaves_word_on_its_disk() {
    let node = telling("node1");
    node.serving();
    node.write("secondary-fails", "");
    node.wish("fault");
    assert_eq!(node.read("proc/sysrq-trigger"), "b\n", "{}", node.read("log"));
    node.until("the words are on the disk", |n| !read(&files(n, "last/in")).is_empty());
    assert!(read(&files(&node, "last/in"))[0].starts_with("critical self-fence: fenced itself and reboots: cannot release the volume"));
}

#[test]
fn drbds_handlers_tell_and_return_at_once() {
    let node = telling("node1");
    node.drbd("cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----");
    for handler in ["split-brain", "pri-lost-after-sb", "pri-on-incon-degr"] {
        assert_eq!(node.status(&["drbd-event", handler]), 0);
    }
    assert_eq!(node.status(&["drbd-event", "surprise"]), 64);
    let told = told(&node);
    assert_eq!(told.len(), 3);
    assert!(told[0].starts_with("critical split-brain: SPLIT BRAIN: ") && told[0].ends_with("(Primary, StandAlone, UpToDate/DUnknown)"));
    assert!(node.read("log").contains("SPLIT BRAIN"), "{}", node.read("log"));
}

#[test]
fn alerts_that_cannot_be_written_change_nothing() {
    // Not configured at all; a directory that takes no file; one that is a file.
    for broken in ["", "ALERTS=/proc/self/task LAST_WORDS=/proc/self/task\n", "ALERTS=/dev/null\n"] {
        let node = Node::alone("node1");
        node.set(broken);
        let begin = Instant::now();
        node.wish("master");
        assert_eq!(node.says("role"), "Primary");
        node.wish("fault");
        assert_eq!(node.says("role"), "Secondary");
        assert!(begin.elapsed() < Duration::from_secs(15));
        let out = node.shell("prepare; alert warning x y; echo $?");
        assert_eq!((text(&out.stdout).as_str(), text(&out.stderr).as_str()), ("0\n", ""), "{broken}");
    }
}

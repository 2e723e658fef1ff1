//! Claims, releases, and everything that may go wrong between two masters and three witnesses.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mfsctl::step::takeover::ha;

use crate::alerts::{told, told_to};
use crate::sandbox::{Node, Running, text};

/// Witnesses on 127.0.0.1, .2, .3…, one port, started once a connection as systemd does.
pub struct Witnesses {
    dir: tempfile::TempDir,
    port: u16,
    deaf: Vec<Arc<AtomicBool>>,
}

impl Witnesses {
    pub fn new(count: usize) -> Self {
        Self::running(ha::WITNESS_SCRIPT, count)
    }

    fn running(program: &str, count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("mfs-witness"), program).unwrap();
        let mut port = 0;
        let mut deaf = Vec::new();
        for n in 1..=count {
            let listener = TcpListener::bind((format!("127.0.0.{n}"), port)).unwrap();
            port = listener.local_addr().unwrap().port();
            let var = dir.path().join(format!("w{n}"));
            let conf = dir.path().join(format!("conf{n}"));
            let text = format!(
                "SECRET='s3cret $x' MASTERS=127.0.0.1 NODES='node1 node2' RESOURCE=mfs VAR={}\n\
                 HDD_CFG={1}/mfshdd{n}.cfg CHUNKSERVER_CFG={1}/mfschunkserver{n}.cfg UPTIME={1}/uptime{n}\n",
                var.display(),
                dir.path().display()
            );
            std::fs::write(&conf, text).unwrap();
            let script = dir.path().join("mfs-witness");
            let silent = Arc::new(AtomicBool::new(false));
            deaf.push(Arc::clone(&silent));
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    if silent.load(Ordering::SeqCst) {
                        continue;
                    }
                    let (input, output) = (OwnedFd::from(stream.try_clone().unwrap()), OwnedFd::from(stream));
                    let mut command = Command::new("sh");
                    command.arg(&script).env("MFS_WITNESS_CONF", &conf).env("REMOTE_ADDR", "127.0.0.1");
                    let child = command.stdin(Stdio::from(input)).stdout(Stdio::from(output)).stderr(Stdio::null()).spawn();
                    drop(command);
                    std::thread::spawn(move || child.map(|mut c| c.wait()));
                }
            });
        }
        Self { dir, port, deaf }
    }

    pub fn node(&self, name: &str) -> Node {
        let all: Vec<String> = (1..=self.deaf.len()).map(|n| format!("127.0.0.{n}")).collect();
        Node::new(name, &all.join(" "), self.port)
    }

    /// A file or directory of the witnesses' side.
    pub fn path(&self, sub: &str) -> std::path::PathBuf {
        self.dir.path().join(sub)
    }

    /// Takes a witness away, or gives it back.
    pub fn deafen(&self, witness: usize, deaf: bool) {
        self.deaf[witness - 1].store(deaf, Ordering::SeqCst);
    }

    pub fn deafen_all(&self, deaf: bool) {
        (1..=self.deaf.len()).for_each(|witness| self.deafen(witness, deaf));
    }

    /// They write everything down, and the line loses what they answer.
    pub fn lose_answers(&self, lost: bool) {
        let written = "dd() { command dd \"$@\"; case $* in *.new*) ;; *) exec >/dev/null ;; esac; }\n";
        for n in 1..=self.deaf.len() {
            let path = self.path(&format!("conf{n}"));
            let text = std::fs::read_to_string(&path).unwrap().replace(written, "");
            std::fs::write(&path, if lost { text + written } else { text }).unwrap();
        }
    }

    /// Who holds that witness's word.
    fn holder(&self, witness: usize) -> String {
        let word = std::fs::read_to_string(self.dir.path().join(format!("w{witness}/mfs"))).unwrap_or_default();
        word.split_whitespace().next().unwrap_or("-").to_owned()
    }

    fn holders(&self) -> Vec<String> {
        (1..=self.deaf.len()).map(|n| self.holder(n)).collect()
    }

    /// A node knows its votes at the first majority.
    fn until_all_name(&self, node: &Node, holder: &str) {
        node.until(&format!("every witness names {holder}"), |_| self.holders().iter().all(|h| h == holder));
    }

    /// Sends raw bytes after the nonce; what comes back before the end.
    fn raw(&self, send: impl Fn(&str) -> String) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut nonce = [0; 37];
        stream.read_exact(&mut nonce).unwrap();
        stream.write_all(send(text(&nonce).trim()).as_bytes()).unwrap();
        let mut rest = String::new();
        let _ = stream.read_to_string(&mut rest);
        rest
    }
}

/// Three witnesses, and node1, which had this role when its peer was lost.
fn without_its_peer(role: &str) -> (Witnesses, Node) {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node1");
    node.lost(role);
    (witnesses, node)
}

/// The same, when it served and all of them name it.
fn with_votes() -> (Witnesses, Node) {
    let (witnesses, node) = without_its_peer("Primary");
    assert_eq!(node.status(&["fence"]), 4, "{}", node.read("log"));
    witnesses.until_all_name(&node, "node1");
    (witnesses, node)
}

/// Whether it is fit to serve once the witnesses have told who has their votes, and why not.
fn fit(node: &Node) -> String {
    node.prints("prepare; with_votes 5 hold_all; snapshot; check; echo \"$? $WHY\"")
}

#[test]
fn the_first_to_claim_wins_and_the_other_loses() {
    let witnesses = Witnesses::new(3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    one.lost("Primary");
    two.lost("Secondary");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    assert!(one.exists("var/holding"));
    witnesses.until_all_name(&one, "node1");
    assert_eq!(two.status(&["fence"]), 1);
    assert!(!two.exists("var/holding"));
    assert_eq!(one.status(&["fence"]), 4, "claiming again is harmless");
}

/// `provision` changes masters and witnesses one after the other, and may be cut off in between.
#[test]
fn witnesses_of_the_first_release_understand_todays_masters() {
    let witnesses = Witnesses::running(include_str!("../fixtures/released/mfs-witness"), 3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    one.lost("Primary");
    two.lost("Secondary");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    witnesses.until_all_name(&one, "node1");
    assert_eq!(two.status(&["fence"]), 1);
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!(witnesses.holders(), ["node2"; 3]);
    two.in_sync("Primary/Secondary");
    two.status(&["release"]);
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

/// Gives primaries a head start of half a minute, which is over when the file `over` is there.
fn head_start(node: &Node) {
    node.set("FENCE_HANDICAP_CENTIS=3000 WITNESS_WAIT=60");
    node.fake(
        "sleep",
        r#"case $1 in
[1-9]*.??) while [ -d "$S" ] && [ ! -e "$S/over" ]; do /bin/sleep 0.05; done ;;
*) exec /bin/sleep "$1" ;; esac"#,
    );
}

/// Whether it waited for the head start of the other one, or does.
fn waited(node: &Node) -> bool {
    let calls = node.read("calls");
    let mut sleeps = calls.lines().filter_map(|l| l.strip_prefix("sleep ")?.parse::<f64>().ok());
    sleeps.any(|seconds| seconds > 10.0)
}

#[test]
fn a_secondary_asks_only_after_the_head_start_of_a_primary() {
    let witnesses = Witnesses::new(3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    for node in [&one, &two] {
        head_start(node);
    }
    one.lost("Primary");
    two.lost("Secondary");
    let mut second = two.spawn(&["fence"]);
    two.until("it waits", waited);
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    assert!(!waited(&one), "a primary waits for nobody: {}", one.read("calls"));
    witnesses.until_all_name(&one, "node1");
    two.write("over", "");
    assert_eq!(second.0.wait().unwrap().code(), Some(1), "{}", two.read("log"));
}

/// Connected ahead, its question would overtake that of a primary that has yet to connect to a slow witness.
#[test]
fn a_secondary_connects_only_after_the_head_start_too() {
    let witness = TcpListener::bind("127.0.0.1:0").unwrap();
    let node = Node::new("node2", "127.0.0.1", witness.local_addr().unwrap().port());
    head_start(&node);
    node.write("over", "");
    node.lost("Secondary");
    let mut fence = node.spawn(&["fence"]);
    let (line, _) = witness.accept().unwrap();
    assert!(waited(&node), "{}", node.read("calls"));
    drop((line, witness));
    assert_eq!(fence.0.wait().unwrap().code(), Some(1), "{}", node.read("log"));
}

/// A connection to a witness may take until the network is back. Lost again a moment later, the one that serves would find the votes taken,
/// and reboot.
#[test]
fn a_secondary_whose_peer_is_back_claims_nothing() {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node2");
    head_start(&node);
    node.lost("Secondary");
    let mut fence = node.spawn(&["fence"]);
    node.until("it waits", waited);
    node.in_sync("Secondary/Primary");
    // The agent does it at its next look.
    std::fs::remove_file(node.path("run/lost")).unwrap();
    node.write("over", "");
    assert_eq!(fence.0.wait().unwrap().code(), Some(1), "{}", node.read("log"));
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

/// The time since the link was lost counts, to the hundredth; a note without hundredths counts from now.
#[test]
fn the_head_start_is_over_some_time_after_the_loss() {
    for (lost_at, waits) in [("$((CENTIS / 100 - 40)) $((CENTIS - 4000))", false), ("$((CENTIS / 100 - 40))", true)] {
        let witnesses = Witnesses::new(3);
        let node = witnesses.node("node2");
        head_start(&node);
        node.lost("Secondary");
        node.write("over", "");
        node.shell(&format!("centis; put \"$RUN/lost\" \"{lost_at}\""));
        assert_eq!(node.status(&["fence"]), 4, "{}", node.read("log"));
        assert_eq!(waited(&node), waits, "{}", node.read("calls"));
    }
}

/// Lost with a crash before it was on the disk: the words on the witnesses' disks are what counts.
#[test]
fn an_empty_note_of_the_votes_is_none() {
    let (witnesses, one) = with_votes();
    one.write("var/holding", "");
    assert_eq!(one.says("holding"), "no");
    assert_eq!(one.status(&["fence"]), 4, "its own word stands: {}", one.read("log"));
    one.write("var/holding", "");
    one.shell("prepare; with_votes 5 tidy_votes");
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

/// While the secret changes one master has the old one for some seconds, or until the next run.
#[test]
fn a_witness_hears_a_master_with_an_earlier_secret_too() {
    let witnesses = Witnesses::new(3);
    let own = "SECRET='s3cret $x'";
    for n in 1..=3 {
        let path = witnesses.path(&format!("conf{n}"));
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace(own, "SECRET=new-secret EARLIER_SECRETS='older-secret old-secret'")).unwrap();
    }
    let with = |name: &str, secret: &str| {
        let node = witnesses.node(name);
        node.write("conf", &node.read("conf").replace(own, &format!("SECRET={secret}")));
        node.lost("Secondary");
        node
    };
    assert_eq!(with("node1", "stolen-secret").status(&["fence"]), 1);
    assert_eq!(witnesses.holders(), ["-"; 3]);
    assert_eq!(with("node1", "old-secret").status(&["fence"]), 4);
    assert_eq!(with("node2", "new-secret").status(&["fence"]), 1, "it hears that the other one has the votes");
    assert_eq!(with("node1", "new-secret").status(&["fence"]), 4);
}

#[test]
fn answers_to_earlier_questions_are_cleared_away() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.write("run/vote.0.token.get.127.0.0.1", "yes - -\n");
    one.write("run/vote.token.get.127.0.0.1", "yes - -\n");
    one.ha(&["votes"]);
    let answers = |n: &Node| n.names("run").iter().filter(|name| name.starts_with("vote.")).count();
    one.until("only the last answers are there", |n| answers(n) == 3);
    // Those of a question that may be under way stay.
    one.ha(&["votes"]);
    assert_eq!(answers(&one), 6);
}

#[test]
fn a_majority_is_enough_and_a_minority_is_not() {
    let (witnesses, one) = without_its_peer("Secondary");
    witnesses.deafen(3, true);
    assert_eq!(one.status(&["fence"]), 4);
    let two = witnesses.node("node2");
    two.lost("Secondary");
    witnesses.deafen(2, true);
    assert_eq!(two.status(&["fence"]), 1);
}

#[test]
fn a_minority_won_is_given_back() {
    let (witnesses, one) = without_its_peer("Secondary");
    witnesses.deafen(2, true);
    witnesses.deafen(3, true);
    assert_eq!(one.status(&["fence"]), 1);
    assert_eq!(witnesses.holder(1), "-", "log:\n{}", one.read("log"));
}

/// DRBD asks four times for one promotion.
#[test]
fn a_refusal_holds_for_the_times_drbd_asks_again_at_once() {
    let (witnesses, one) = without_its_peer("Secondary");
    witnesses.deafen_all(true);
    assert_eq!(one.status(&["fence"]), 1);
    witnesses.deafen_all(false);
    one.shell("centis; put \"$RUN/refusal\" $((CENTIS - 100))");
    assert_eq!(one.status(&["fence"]), 1, "still the same promotion");
    assert_eq!(witnesses.holders(), ["-"; 3]);
    one.shell("centis; put \"$RUN/refusal\" $((CENTIS - 300))");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    // A primary is never refused unasked.
    one.shell("centis; put \"$RUN/refusal\" $CENTIS");
    one.lost("Primary");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
}

#[test]
fn a_primary_whose_peer_has_the_votes_fences_itself_and_does_not_wait() {
    let witnesses = Witnesses::new(3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    two.lost("Secondary");
    assert_eq!(two.status(&["fence"]), 4);
    one.lost("Primary");
    one.set("FENCE_WAIT=60");
    let begin = Instant::now();
    assert_eq!(one.status(&["fence"]), 1);
    assert!(begin.elapsed() < Duration::from_secs(30), "{:?}", begin.elapsed());
    assert!(one.read("log").contains("SELF-FENCE"));
    assert_eq!(one.read("proc/sysrq-trigger"), "b\n");
    assert!(one.read("var/self-fence.log").contains("without a majority"));
}

/// Time in which the machine did not let it ask is not held against it, up to as long again.
#[test]
fn a_primary_without_processor_time_gets_longer_but_not_for_ever() {
    let witnesses = Witnesses::new(3);
    witnesses.deafen_all(true);
    // Every pause takes a second and a half, as on a machine that others have.
    let starve = |node: &Node| {
        node.fake("sleep", "exec /bin/sleep 1.5");
        node.set("FENCE_WAIT=8");
        node.lost("Primary");
    };
    let one = witnesses.node("node1");
    starve(&one);
    let begin = Instant::now();
    assert_eq!(one.status(&["fence"]), 1);
    assert!(begin.elapsed() > Duration::from_secs(14), "{:?}", begin.elapsed());
    assert!(begin.elapsed() < Duration::from_secs(40), "{:?}", begin.elapsed());
    assert_eq!(one.read("proc/sysrq-trigger"), "b\n");
    assert!(one.read("log").contains("without processor time"), "{}", one.read("log"));
    // The votes come late: it lives.
    let two = witnesses.node("node1");
    starve(&two);
    let mut fence = two.spawn(&["fence"]);
    std::thread::sleep(Duration::from_secs(9));
    witnesses.deafen_all(false);
    assert_eq!(fence.0.wait().unwrap().code(), Some(4), "{}", two.read("log"));
    assert!(!two.exists("proc/sysrq-trigger"));
    // The peer has the votes: no grace.
    let three = witnesses.node("node2");
    starve(&three);
    three.set("FENCE_WAIT=60");
    let begin = Instant::now();
    assert_eq!(three.status(&["fence"]), 1);
    assert!(begin.elapsed() < Duration::from_secs(30), "{:?}", begin.elapsed());
    assert_eq!(three.read("proc/sysrq-trigger"), "b\n");
}

/// Serves, its peer is lost and nobody answers: the fence handler has put the address aside, and goes on asking.
fn with_its_address_aside(node: &Node, witnesses: &Witnesses) -> Running {
    node.serving();
    node.write("run/wish", "master\n");
    node.set("FENCE_WAIT=60");
    witnesses.deafen_all(true);
    node.lost("Primary");
    let fence = node.spawn(&["fence"]);
    node.until("the address is aside", |n| !n.read("addresses").contains("127.0.0.9/"));
    fence
}

/// Nobody shall meet two nodes with the address when the line is back.
#[test]
fn a_primary_that_nobody_answers_puts_its_address_aside_until_it_has_the_votes() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    let mut fence = with_its_address_aside(&one, &witnesses);
    // The agent does not bring it back either: nothing gives it the right to.
    one.shell("correct_address");
    assert!(!one.read("addresses").contains("127.0.0.9/"));
    witnesses.deafen_all(false);
    assert_eq!(fence.0.wait().unwrap().code(), Some(4), "{}", one.read("log"));
    assert!(one.read("addresses").contains("127.0.0.9/"));
    assert!(!one.exists("proc/sysrq-trigger"));
}

/// The peer took over, and its disk failed a moment later: what clients wrote there is on that disk only.
#[test]
fn a_primary_does_not_serve_again_beside_a_missing_disk_until_it_has_the_votes() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    let mut fence = with_its_address_aside(&one, &witnesses);
    one.drbd("cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----");
    assert_eq!(fence.0.wait().unwrap().code(), Some(1), "{}", one.read("log"));
    let corrected = || {
        one.shell("correct_address");
        one.read("addresses").contains("127.0.0.9/")
    };
    assert!(!corrected(), "{}", one.read("log"));
    one.write("var/holding", "token\n");
    assert!(corrected());
}

#[test]
fn a_peer_that_comes_back_meanwhile_is_not_fenced() {
    let witnesses = Witnesses::new(3);
    witnesses.deafen_all(true);
    let one = witnesses.node("node1");
    one.in_sync("Primary/Secondary");
    assert_eq!(one.status(&["fence"]), 1);
    assert!(!one.exists("proc/sysrq-trigger"));
}

#[test]
fn votes_go_back_only_in_sync() {
    let (witnesses, one) = with_votes();
    assert_eq!(one.status(&["release"]), 1);
    one.drbd("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----");
    assert_eq!(one.status(&["release"]), 1);
    assert!(one.exists("var/holding"));
    one.in_sync("Primary/Secondary");
    witnesses.deafen(3, true);
    // Writes wait for the handler's end: it returns before anything can be given back.
    let lock = std::fs::File::create(one.path("run/votes.lock")).unwrap();
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::LockExclusive).unwrap();
    assert_eq!(one.status(&["unfence"]), 0);
    drop(lock);
    one.until("the votes are given back", |n| !n.exists("var/holding"));
    one.until("the others know", |_| witnesses.holders()[..2] == ["-", "-"]);
}

#[test]
fn an_old_release_cannot_take_a_new_claim_back() {
    let (witnesses, one) = with_votes();
    let old = one.read("var/holding");
    assert_eq!(one.status(&["fence"]), 4);
    witnesses.until_all_name(&one, "node1");
    assert_eq!(one.prints(&format!("prepare; ask_all release {} all; echo $YES $SEEN $TOTAL", old.trim())), "0 3 3\n");
    assert_eq!(witnesses.holders(), ["node1"; 3]);
}

/// The network, or a witness that is slow, may bring a claim when a newer one counts already.
#[test]
fn a_late_claim_does_not_take_the_place_of_a_newer_one() {
    let (witnesses, one) = with_votes();
    let late = one.read("var/holding").trim().to_owned();
    assert_eq!(one.status(&["fence"]), 4);
    let counts = one.read("var/holding").trim().to_owned();
    let all_have = |token: &str| (1..=3).all(|n| std::fs::read_to_string(witnesses.path(&format!("w{n}/mfs"))).unwrap().contains(token));
    one.until("every witness has the newer one", |_| all_have(&counts));
    let asked = |verb: &str| one.prints(&format!("prepare; ask_all {verb} {late} all; echo $YES $SEEN"));
    assert_eq!(asked("claim"), "3 3\n", "the vote is still this node's");
    assert_eq!(asked("release"), "0 3\n");
    assert_eq!(witnesses.holders(), ["node1"; 3]);
    // After a boot the uptime begins anew, and so do the claims.
    one.write("boot_id", "00000000-0000-0000-0000-000000000000\n");
    std::fs::remove_file(one.path("proc/sys/kernel/random/boot_id")).unwrap();
    std::os::unix::fs::symlink(one.path("boot_id"), one.path("proc/sys/kernel/random/boot_id")).unwrap();
    std::fs::remove_file(one.path("proc/uptime")).unwrap();
    one.write("proc/uptime", "70.00 1.00\n");
    assert_eq!(one.prints("prepare; claim; echo $?"), "0\n");
    one.until("every witness has the newest one", |n| all_have(n.read("var/holding").trim()));
}

#[test]
fn stray_words_of_a_crash_are_tidied_up_but_never_held_ones() {
    let (witnesses, one) = with_votes();
    one.shell("prepare; with_votes 5 tidy_votes");
    assert_eq!(witnesses.holders(), ["node1"; 3]);
    std::fs::remove_file(one.path("var/holding")).unwrap();
    one.shell("prepare; with_votes 5 tidy_votes");
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

/// Both masters were lost, one after the other, and came back under other names.
#[test]
fn the_votes_of_a_master_that_is_gone_are_deleted_when_nobody_needs_them() {
    let (witnesses, one) = with_votes();
    let tidy = |node: &Node| drop(node.shell("prepare; with_votes 5 tidy_votes"));
    let two = witnesses.node("node2");
    tidy(&two);
    assert_eq!(witnesses.holders(), ["node1"; 3], "its peer has them");
    for witness in 1..=3 {
        std::fs::write(witnesses.path(&format!("w{witness}/mfs")), "burnt 1-2\n").unwrap();
    }
    std::fs::remove_file(one.path("var/holding")).unwrap();
    tidy(&one);
    assert_eq!(witnesses.holders(), ["burnt"; 3], "its peer is away: that may have the newer data");
    one.in_sync("Secondary/Primary");
    tidy(&one);
    assert_eq!(witnesses.holders(), ["-"; 3], "{}", one.read("log"));
    std::fs::write(witnesses.path("w1/mfs"), "burnt 1-2\n").unwrap();
    tidy(&one);
    assert!(one.read("log").contains("votes of burnt, which is no master any more, were deleted (1)"), "{}", one.read("log"));
    one.lost("Secondary");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
}

#[test]
fn seizing_needs_the_words_and_a_lost_peer() {
    let (witnesses, _one) = with_votes();
    let two = witnesses.node("node2");
    two.lost("Secondary");
    assert_eq!(two.status(&["seize"]), 64);
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!(two.status(&["fence"]), 4);
    two.in_sync("Secondary/Primary");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 1);
}

/// When the masters hear each other again, the one that says to keepalived that it serves by right stays.
#[test]
fn one_whose_votes_were_taken_by_hand_does_not_win_the_election() {
    let (witnesses, one) = with_votes();
    let two = witnesses.node("node2");
    let serving = |node: &Node| {
        node.shell("prepare; with_votes 5 hold_all; snapshot; publish_serving");
        node.read("run/serving")
    };
    one.write("run/wish", "master\n");
    assert_eq!(serving(&one), "1\n");
    // Cut off from everybody, it cannot know.
    witnesses.deafen_all(true);
    assert_eq!(serving(&one), "0\n");
    witnesses.deafen_all(false);
    two.lost("Secondary");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!(serving(&one), "0\n", "{}", one.read("run/quorum"));
    two.lost("Primary");
    two.write("run/wish", "master\n");
    assert_eq!(serving(&two), "1\n");
}

/// A witness that is off, too, holds up the question to all of them; by then the votes must be confirmed.
#[test]
fn votes_that_were_just_won_are_not_doubted() {
    let node = Node::new("node1", "127.0.0.1", 1);
    node.lost("Primary");
    node.write("var/holding", "token\n");
    node.write("run/wish", "master\n");
    let look = "publish_serving; keep_watch; cat \"$RUN/serving\"";
    let script = format!(
        "prepare; run_in_background() {{ case $1 in votes) echo \"$2\" ;; esac; }}; seconds() {{ NOW=$now; }}; watch_pulse() {{ :; }}
        was_connected=yes tidy_at=0 tidied_at=0 quorum_at=0 hold_at=0 ask_at=99999999 nudge_at=99999999; snapshot
        for now in 1000 1012 1017; do {look}; [ $now != 1012 ] || put \"$RUN/quorum\" '1012 yes'; done"
    );
    assert_eq!(node.prints(&script), "1\nsample_quorum\n1\nhold_all\n1\n");
}

/// keepalived says backup when it begins again, which moves nothing on hold.
#[test]
fn on_hold_one_without_its_peer_goes_on_saying_that_it_serves() {
    let (_witnesses, one) = with_votes();
    one.write("run/wish", "backup\n");
    one.write("run/hold", "99999999 a person works\n");
    for serving in ["1\n", "0\n"] {
        one.write("run/serving", serving);
        one.shell("prepare; with_votes 5 hold_all; snapshot; publish_serving");
        assert_eq!(one.read("run/serving"), serving, "{}", one.read("log"));
    }
}

/// DRBD on the node that served before holds the data of the other for older, and asks nobody.
#[test]
fn one_that_comes_back_does_not_serve_beside_the_one_that_was_forced() {
    let (witnesses, one) = with_votes();
    let two = witnesses.node("node2");
    two.lost("Secondary");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    one.drbd("cs:WFConnection ro:Secondary/Unknown ds:UpToDate/Outdated C r-----");
    let promote = |node: &Node| node.prints("prepare; CHECK_REQUESTED=no; promote_primary; echo \"$? $WHY\"");
    assert_eq!(promote(&one), "1 the witnesses name node2, which may serve already\n");
    assert!(!one.read("calls").contains("drbdadm primary"));
    // A standby that was shut down is no reason to wait for witnesses.
    witnesses.deafen_all(true);
    promote(&one);
    assert!(one.read("calls").contains("drbdadm primary"));
    // Nor do they count where a person has just said that the peer is dead.
    witnesses.deafen_all(false);
    one.drbd("cs:WFConnection ro:Secondary/Unknown ds:UpToDate/Outdated C r-----");
    assert_eq!(one.status(&["seize", "THE-PEER-IS-DEAD", "WITHOUT-WITNESSES"]), 0);
    assert_eq!(promote(&one), "0 \n");
}

/// One served alone and lost its disk. The other was away meanwhile, and DRBD calls its old data the newest as soon as they are connected.
#[test]
fn old_data_are_not_served_because_the_peer_has_no_disk() {
    let (witnesses, one) = with_votes();
    let two = witnesses.node("node2");
    two.notify("master");
    let promote = |before: &str| {
        two.write("calls", "");
        two.drbd("cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----");
        let told = two.prints(&format!("prepare; {before}promote_primary; echo \"$? $WHY\""));
        assert_eq!(two.read("calls").contains("drbdadm primary"), told == "0 \n", "{told}");
        told
    };
    assert!(promote("").starts_with("1 the witnesses name node1, which has no disk now"), "{}", two.read("log"));
    // Whoever restores the metadata needs the volume, and then these count.
    assert_eq!(promote("CHECK_REQUESTED=no; "), "0 \n");
    assert_eq!(two.status(&["clear-fault"]), 0);
    assert_eq!(witnesses.holders(), ["node1"; 3]);
    two.drbd("cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----");
    assert_eq!(two.status(&["clear-fault", "restored"]), 0);
    assert_eq!(witnesses.holders(), ["node2"; 3]);
    assert_eq!(promote(""), "0 \n");
    // So do they where a person gives up what the other one had, unless that one serves.
    assert_eq!(one.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    two.drbd("cs:Connected ro:Secondary/Primary ds:UpToDate/Diskless C r-----");
    two.refuses(&["seize", "THE-PEER-IS-DEAD"], "the peer is connected");
    two.drbd("cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!(promote(""), "0 \n");
    // It lost its disk while both were in sync: nobody has votes.
    two.in_sync("Secondary/Secondary");
    assert_eq!(two.status(&["release"]), 0);
    assert_eq!(promote(""), "0 \n");
}

/// A master that was suspended goes on as it was, and keepalived gives way to it where its address is the higher one: the one with the votes
/// serves on, with its worker.
fn outlasting_a_rival() -> (Witnesses, Node, Running) {
    let (witnesses, one) = with_votes();
    one.serving();
    one.lost("Primary");
    one.write("run/wish", "master\n");
    one.notify("backup");
    let worker = one.spawn(&["reconcile"]);
    one.until("it serves on", |n| n.read("log").contains("which the witnesses do not name"));
    (witnesses, one, worker)
}

#[test]
fn the_one_with_the_votes_serves_on_until_it_is_elected_again() {
    let (witnesses, one, mut worker) = outlasting_a_rival();
    one.notify("master");
    assert!(worker.0.wait().unwrap().success());
    assert_eq!((one.says("role"), one.says("listening")), ("Primary".to_owned(), "yes".to_owned()), "{}", one.read("log"));
    // Not where it is the one that was suspended.
    let two = witnesses.node("node2");
    two.lost("Secondary");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    one.wish("backup");
    assert_eq!(one.says("role"), "Secondary");
    assert_eq!(one.read("log").matches("which the witnesses do not name").count(), 1);
}

#[test]
fn a_hold_counts_while_it_waits_to_be_elected_again() {
    let (_witnesses, one, mut worker) = outlasting_a_rival();
    assert_eq!(one.status(&["hold", "600", "a person looks"]), 0);
    assert!(worker.0.wait().unwrap().success());
    assert_eq!((one.says("role"), one.says("listening")), ("Primary".to_owned(), "yes".to_owned()), "{}", one.read("log"));
}

/// Its cable is out for a moment, or somebody restarts its network.
#[test]
fn the_only_master_outlasts_a_fault_that_only_keepalived_sees() {
    let one = Node::active();
    one.lost("Primary");
    one.notify("master");
    one.write("run/health", "0\n");
    one.notify("fault");
    let mut worker = one.spawn(&["reconcile"]);
    one.until("it serves on", |n| n.read("log").contains("node2 is away: serving on"));
    one.notify("backup");
    std::thread::sleep(Duration::from_secs(1));
    one.notify("master");
    assert!(worker.0.wait().unwrap().success());
    assert_eq!((one.says("role"), one.says("listening")), ("Primary".to_owned(), "yes".to_owned()), "{}", one.read("log"));
    assert!(!one.read("calls").contains("systemctl stop"), "{}", one.read("calls"));
    // Not with its peer, nor with a fault of its own.
    for (connected, health) in [(true, "0\n"), (false, "1\n")] {
        one.serving();
        if !connected {
            one.lost("Primary");
        }
        one.write("run/health", health);
        one.write("run/wish", "master\n");
        one.wish("fault");
        assert_eq!(one.says("role"), "Secondary", "{health}");
    }
    assert_eq!(one.read("log").matches("serving on for").count(), 1, "{}", one.read("log"));
}

/// A person may have let the other one take over since: both would be reachable as soon as the cable is back.
#[test]
fn a_master_long_cut_off_from_the_witnesses_outlasts_no_fault() {
    let (_witnesses, one) = with_votes();
    one.serving();
    one.lost("Primary");
    one.write("run/health", "0\n");
    one.write("run/wish", "master\n");
    one.shell("prepare; with_votes 5 hold_all");
    one.notify("fault");
    let mut worker = one.spawn(&["reconcile"]);
    one.until("it serves on", |n| n.read("log").contains("serving on for"));
    one.notify("master");
    assert!(worker.0.wait().unwrap().success());
    assert_eq!(one.says("role"), "Primary", "{}", one.read("log"));
    // Its peer was lost just now, and the witnesses were not asked yet.
    std::fs::remove_file(one.path("run/quorum")).unwrap();
    one.shell("note_lost");
    one.notify("fault");
    let mut worker = one.spawn(&["reconcile"]);
    one.until("it serves on again", |n| n.read("log").matches("serving on for").count() == 2);
    one.notify("master");
    assert!(worker.0.wait().unwrap().success());
    assert_eq!(one.says("role"), "Primary", "{}", one.read("log"));
    one.write("run/lost", "1 100\n");
    one.write("run/quorum", "1 yes\n");
    one.wish("fault");
    assert_eq!(one.says("role"), "Secondary");
    assert_eq!(one.read("log").matches("serving on for").count(), 2, "{}", one.read("log"));
}

#[test]
fn a_master_whose_votes_were_taken_steps_down() {
    let (witnesses, one) = with_votes();
    let two = witnesses.node("node2");
    assert_eq!(fit(&one), "0 \n");
    // The person's word was given where no witness answered: they hear it when they do.
    two.lost("Primary");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD", "WITHOUT-WITNESSES"]), 0);
    assert_eq!(witnesses.holder(1), "node1");
    assert_eq!(fit(&two), "0 \n");
    assert_eq!(witnesses.holder(1), "node2");
    assert_eq!(fit(&one), "1 the witnesses name node2: a person let it take over\n");
    // Votes that are won later count again.
    assert_eq!(one.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!((fit(&one).as_str(), fit(&two).as_str()), ("0 \n", "1 the witnesses name node1: a person let it take over\n"));
}

/// The disk took a note of the votes before, and takes none now.
#[test]
fn notes_of_earlier_votes_do_not_stand_for_those_taken_on_a_full_disk() {
    let (witnesses, one) = with_votes();
    let two = witnesses.node("node2");
    two.lost("Secondary");
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    one.shell("prepare; with_votes 5 hold_all");
    assert!(one.exists("run/taken"));
    one.write("var/forced", "earlier\n");
    let seized = one.prints("prepare; put_durable() { return 1; }; seize THE-PEER-IS-DEAD WITHOUT-WITNESSES");
    assert_eq!((seized.as_str(), fit(&one).as_str()), ("this node continues alone\n", "0 \n"));
    assert_eq!(witnesses.holder(1), "node1");
    one.shell("prepare; with_votes 5 claim");
    assert!(one.exists("var/holding") && !one.exists("run/holding"), "the disk takes them again");
}

/// The first release has no note `forced`: taken over by `provision`, the only master that serves must not step down.
#[test]
fn votes_that_the_first_release_took_without_witnesses_are_told_to_them() {
    let (witnesses, one) = with_votes();
    let two = witnesses.node("node2");
    two.lost("Primary");
    two.write("var/holding", "of-the-first-release\n");
    two.write("run/alone", "600 said by hand\n");
    assert_eq!(fit(&two), "0 \n", "{}", two.read("log"));
    assert_eq!(witnesses.holders(), ["node2"; 3]);
    // Once only: votes that a person gives to the other later are gone.
    assert_eq!(one.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!(fit(&two), "1 the witnesses name node1: a person let it take over\n");
}

/// keepalived elects the standby too where its adverts are blocked. When the active master dies then, nobody else is there.
#[test]
fn the_fault_of_a_peer_that_stays_primary_ends_with_the_peer() {
    let witnesses = Witnesses::new(3);
    let two = witnesses.node("node2");
    let fit = || two.prints("prepare; with_votes 5 sample_quorum; snapshot; check; echo $?");
    for (reason, ends) in [("the peer stays primary", true), ("mount /dev/drbd0: bad superblock", false)] {
        two.write("run/fault", &format!("99999999 promotion failed: {reason}\n"));
        two.in_sync("Secondary/Primary");
        assert_eq!(fit(), "1\n");
        two.lost("Secondary");
        assert_eq!(fit(), if ends { "0\n" } else { "1\n" }, "{reason}");
    }
}

/// Where the masters do not see each other for long, the standby is out for minutes at a time. The active one may die as soon as they do.
#[test]
fn the_fault_of_a_standby_that_was_refused_ends_when_it_is_in_sync() {
    let node = Node::alone("node2");
    node.lost("Secondary");
    node.write("primary-fails", "Refusing to be Primary while peer is not outdated\n");
    node.wish("master");
    let fault = node.read("run/fault");
    let refused = fault.trim_end().split_once(' ').unwrap().1;
    assert!(refused.starts_with("promotion failed: the peer is lost: drbdadm primary: Refusing"), "{refused}");
    let look = "prepare; seconds; was_connected=no tidy_at=99999999 tidied_at=$NOW ask_at=99999999 nudge_at=99999999; snapshot; keep_watch";
    let stays = |reason: &str, state: &str| {
        node.write("run/fault", &format!("99999999 {reason}\n"));
        node.drbd(state);
        node.shell(look);
        node.exists("run/fault")
    };
    let in_sync = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----";
    assert!(stays(refused, "cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----"));
    assert!(!stays(refused, in_sync), "{}", node.read("log"));
    assert!(!stays("promotion failed: the witnesses name node1, which may serve already", in_sync), "{}", node.read("log"));
    assert!(stays("promotion failed: mount /dev/drbd0: bad superblock", in_sync));
    // Gigabytes of metadata to store: it let go later than this one could wait.
    let slow_peer = "promotion failed: the peer stays primary";
    assert!(stays(slow_peer, in_sync));
    assert!(!stays(slow_peer, &in_sync.replace("/Primary", "/Secondary")), "{}", node.read("log"));
}

/// A repair of its file system may leave it so.
#[test]
fn an_empty_word_is_nobodys_until_a_person_takes_it() {
    let witnesses = Witnesses::new(1);
    std::fs::create_dir_all(witnesses.path("w1")).unwrap();
    std::fs::write(witnesses.path("w1/mfs"), "").unwrap();
    let two = witnesses.node("node2");
    // In sync, seize is refused; without the file it answers again.
    assert_ne!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!(two.tells(&["votes"]), "127.0.0.1: no answer\n");
    std::fs::remove_file(witnesses.path("w1/mfs")).unwrap();
    assert_eq!(two.tells(&["votes"]), "127.0.0.1: nobody\n");
    std::fs::write(witnesses.path("w1/mfs"), "").unwrap();
    two.lost("Secondary");
    assert_ne!(two.status(&["fence"]), 4);
    assert_eq!(two.status(&["seize", "THE-PEER-IS-DEAD"]), 0);
    assert_eq!((two.status(&["fence"]), witnesses.holder(1)), (4, "node2".to_owned()));
}

#[test]
fn votes_names_every_holder() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    witnesses.deafen(2, true);
    let out = one.tells(&["votes"]);
    assert_eq!(out, "127.0.0.1: nobody\n127.0.0.2: no answer\n127.0.0.3: nobody\n");
    // The report for `ha status` and `doctor` says the same, and names a holder.
    std::fs::create_dir_all(witnesses.path("w3")).unwrap();
    std::fs::write(witnesses.path("w3/mfs"), "node2 some-token\n").unwrap();
    let told = one.tells(&["report"]);
    let votes: Vec<&str> = told.lines().filter(|l| l.starts_with("vote=")).collect();
    assert_eq!(votes, ["vote=127.0.0.1 -", "vote=127.0.0.2 ?", "vote=127.0.0.3 node2"]);
    assert!(told.lines().any(|l| l == "lost_since="), "{told}");
    // Also while the peer is lost; the note has the time in seconds and in hundredths.
    one.shell("prepare; centis; put \"$RUN/lost\" \"$((CENTIS / 100 - 7)) $((CENTIS - 700))\"");
    let out = one.ha(&["report"]);
    let told = text(&out.stdout);
    assert!(out.status.success(), "{told}{}", text(&out.stderr));
    let lost = told.lines().find_map(|l| l.strip_prefix("lost_since=")?.parse::<u32>().ok());
    assert!(lost.is_some_and(|s| (7..20).contains(&s)), "{told}");
    assert_eq!(told.lines().filter(|l| l.starts_with("vote=")).count(), 3);
}

#[test]
fn questions_do_not_disturb_each_other() {
    let (_witnesses, one) = without_its_peer("Primary");
    let _agent = one.spawn(&["agent"]);
    for _ in 0..5 {
        assert!(!one.tells(&["votes"]).contains("no answer"));
    }
    assert_eq!(one.status(&["fence"]), 4);
}

/// It can still say who has its word; but it would keep no other one.
#[test]
fn witnesses_whose_disks_take_nothing_are_no_majority() {
    let witnesses = Witnesses::new(3);
    let two = witnesses.node("node2");
    let proof = || two.tells(&["prove"]);
    assert_eq!(proof(), "this standby could take over\n");
    for conf in ["conf1", "conf2"] {
        let text = std::fs::read_to_string(witnesses.path(conf)).unwrap();
        std::fs::write(witnesses.path(conf), format!("{text}VAR=/proc\n")).unwrap();
    }
    assert!(proof().starts_with("votes 1 of 3 witnesses answer"), "{}", proof());
    two.lost("Secondary");
    assert_eq!(two.status(&["fence"]), 1, "they keep no vote: {}", two.read("log"));
}

/// Connected as it is, nobody asks for votes; but it has data that look new when it comes back.
#[test]
fn a_primary_whose_peer_lost_its_disk_takes_the_votes() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    for peer in ["Diskless", "Failed"] {
        one.drbd(&format!("cs:Connected ro:Primary/Secondary ds:UpToDate/{peer} C r-----"));
        let agent = one.spawn(&["agent"]);
        witnesses.until_all_name(&one, "node1");
        // It waits on the other side, says its disk, for whoever has the votes.
        let two = witnesses.node("node2");
        two.drbd("cs:WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown C r-----");
        assert_eq!(two.status(&["fence"]), 1, "{}", two.read("log"));
        assert!(one.exists("var/holding"));
        one.drbd("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----");
        std::thread::sleep(Duration::from_secs(3));
        assert!(one.exists("var/holding"), "not before it is in sync");
        one.in_sync("Primary/Secondary");
        witnesses.until_all_name(&one, "-");
        drop(agent);
    }
    // One without data of its own takes none.
    for state in ["ro:Primary/Secondary ds:Diskless/Diskless", "ro:Primary/Secondary ds:Diskless/UpToDate"] {
        one.drbd(&format!("cs:Connected {state} C r-----"));
        one.shell("prepare; snapshot; with_votes 5 outlive_disk");
        assert_eq!(witnesses.holders(), ["-"; 3], "{state}");
    }
}

/// A standby that was shut down cleanly knows that its data are old, so nobody asks for votes. Beside one without a disk it forgets that.
#[test]
fn a_master_whose_disk_with_the_newest_data_fails_takes_the_votes() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.drbd("cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated C r-----");
    let agent = one.spawn(&["agent"]);
    one.until("it asks the witnesses", |n| n.exists("run/quorum"));
    assert_eq!(witnesses.holders(), ["-"; 3], "a reboot of the standby must not keep it from taking over afterwards");
    one.until("it is noted whose data are the newest", |n| n.exists("var/newest"));
    // It steps down then.
    one.drbd("cs:WFConnection ro:Secondary/Unknown ds:Diskless/Outdated C r-----");
    witnesses.until_all_name(&one, "node1");
    one.in_sync("Secondary/Secondary");
    witnesses.until_all_name(&one, "-");
    one.until("both have the newest", |n| !n.exists("var/newest"));
    drop(agent);
}

/// Each write of a note waits for the system's disk.
#[test]
fn it_is_noted_once_whose_data_are_the_newest_until_both_are_in_sync() {
    let one = Node::alone("node1");
    let looks = |state: &str| {
        one.drbd(&format!("cs:{state} C r-----"));
        let changes = "run_in_background() { echo \"$2\"; \"$2\"; }; for look in 1 2 3; do watch_newest; done";
        (one.prints(&format!("prepare; snapshot; {changes}")), one.exists("var/newest"), one.exists("var/older"))
    };
    let nothing = (String::new(), false, false);
    let in_sync = "Connected ro:Primary/Secondary ds:UpToDate/UpToDate";
    let alone = "WFConnection ro:Primary/Unknown ds:UpToDate/Outdated";
    assert_eq!(looks(&alone.replace("Primary", "Secondary")), nothing);
    assert_eq!(looks("WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown"), nothing);
    for disks in ["Diskless/DUnknown", "Diskless/Diskless"] {
        assert_eq!(looks(&format!("Connected ro:Secondary/Secondary ds:{disks}")), nothing, "the other one does not go on");
    }
    let goes_on = "Connected ro:Primary/Secondary ds:Diskless/UpToDate";
    for state in [alone, goes_on] {
        one.write("var/holding", "token\n");
        assert_eq!(looks(state), nothing, "the witnesses know it");
        std::fs::remove_file(one.path("var/holding")).unwrap();
    }
    assert_eq!(looks(alone), ("note_newest\n".to_owned(), true, false));
    // That disk fails, too, and DRBD 8 calls the peer's old data the newest.
    for state in ["SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent", goes_on] {
        assert_eq!(looks(state), (String::new(), true, false));
    }
    assert_eq!(looks(in_sync), ("forget_notes\n".to_owned(), false, false));
    for state in [goes_on, "WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown"] {
        assert_eq!(looks(state), ("note_older\n".to_owned(), false, true));
        assert_eq!(looks("SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate"), (String::new(), false, true));
        assert_eq!(looks(in_sync), ("forget_notes\n".to_owned(), false, false));
    }
    // The disk can only be read: what it keeps counts no more, and what it does not take counts until the next boot.
    assert!(looks(goes_on).2);
    one.fake("rm", "case $* in *var/older*) exit 1 ;; esac; exec /bin/rm \"$@\"");
    assert_eq!(looks(in_sync), ("forget_notes\n".to_owned(), false, true));
    assert_eq!(looks(in_sync).0, "");
    assert_eq!(one.prints("noted older || echo forgotten"), "forgotten\n");
    one.set("VAR=/sys/kernel");
    std::fs::remove_file(one.path("run/older")).unwrap();
    assert_eq!(looks(goes_on).0, "note_older\n");
    assert_eq!(one.prints("noted older && echo noted"), "noted\n");
}

/// The standby went on with its own disk, and lost power before it had the votes. The failed disk works again after a boot.
fn with_older_data() -> (Witnesses, Node) {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.drbd("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----");
    one.shell("prepare; snapshot; run_in_background() { \"$2\"; }; watch_newest");
    std::fs::remove_dir_all(one.path("run")).unwrap();
    one.notify("master");
    (witnesses, one)
}
const ALONE_AGAIN: &str = "cs:WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown C r-----";

/// Whether it would be elected, and becomes Primary, as it is now.
fn promotes(node: &Node, state: &str) -> String {
    node.drbd(state);
    node.prints(
        "prepare; put \"$RUN/quorum\" \"99999999 yes\"; snapshot; check; echo \"$? $WHY\"; WHY=''; promote_primary; echo \"$? $WHY\"",
    )
}

#[test]
fn older_data_are_not_served_after_a_disk_failed_and_came_back() {
    let (_witnesses, one) = with_older_data();
    let refused = "1 the disk of node2 has newer data than this one\n".repeat(2);
    assert_eq!(promotes(&one, ALONE_AGAIN), refused);
    // DRBD 8 takes any data for the newest beside a peer without a disk.
    let beside_none = "cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----";
    assert_eq!(promotes(&one, beside_none), refused);
    // Primary already, it steps down.
    one.drbd("cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----");
    assert!(one.tells(&["check"]).contains("the disk of node2 has newer data"));
    // Nor does it take the votes for them.
    one.shell("prepare; with_votes 5 outlive_disk");
    assert!(!one.exists("var/holding"));
    // Beside the newest data it may serve, and has them all when both are in sync.
    assert!(promotes(&one, "cs:Connected ro:Secondary/Secondary ds:Inconsistent/UpToDate C r-----").ends_with("\n0 \n"));
    one.in_sync("Secondary/Secondary");
    one.shell("prepare; snapshot; run_in_background() { \"$2\"; }; watch_newest");
    assert_eq!(promotes(&one, ALONE_AGAIN), "0 \n0 \n");
}

/// The disk with the newest data is lost for good.
#[test]
fn a_person_lets_older_data_count() {
    for (way, state) in [
        (&["seize", "THE-PEER-IS-DEAD"][..], ALONE_AGAIN),
        (&["seize", "THE-PEER-IS-DEAD", "WITHOUT-WITNESSES"], ALONE_AGAIN),
        (&["clear-fault", "restored"], "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----"),
        (&["clear-fault", "restored"], "cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----"),
    ] {
        let (_witnesses, one) = with_older_data();
        // Whoever restores the metadata needs the volume before that.
        one.drbd(state);
        assert_eq!(one.prints("prepare; CHECK_REQUESTED=no; promote_primary; echo $?"), "0\n");
        one.drbd(state);
        assert_eq!(one.status(way), 0, "{way:?}");
        assert_eq!(promotes(&one, state), "0 \n0 \n", "{way:?}");
    }
}

/// It was away when this node asked whether it may become Primary.
#[test]
fn old_data_are_not_served_where_a_peer_without_a_disk_connects_at_that_moment() {
    let (witnesses, _one) = with_votes();
    let two = witnesses.node("node2");
    two.notify("master");
    two.fake("drbdadm", "sed -i 's|ro:.*|ro:Primary/Secondary ds:UpToDate/Diskless C r-----|' \"$PROC/drbd\"");
    let told = promotes(&two, "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----");
    assert!(told.contains("\n1 the witnesses name node1, which has no disk now"), "{told}");
    assert!(!two.read("calls").contains("mount"), "{}", two.read("calls"));
}

/// Its last disk may have newer data than the peer's, through which it would serve.
#[test]
fn a_master_without_its_disk_is_not_promoted() {
    for disk in ["Diskless", "Failed"] {
        let node = Node::alone("node1");
        node.notify("master");
        let state = format!("cs:Connected ro:Secondary/Secondary ds:{disk}/UpToDate C r-----");
        assert_eq!(promotes(&node, &state), format!("1 the disk is {disk}\n").repeat(2));
        assert!(!node.read("calls").contains("drbdadm primary"), "{}", node.read("calls"));
        // Whoever restores the metadata needs the volume.
        node.drbd(&state);
        assert_eq!(node.prints("prepare; CHECK_REQUESTED=no; promote_primary; echo $?"), "0\n");
    }
    // It failed while this node became Primary.
    let node = Node::alone("node1");
    node.notify("master");
    let fails = "ro:Primary/Secondary ds:Diskless/UpToDate C r-----";
    node.fake(
        "drbdadm",
        &format!(
            "case $1 in primary) state='{fails}' ;; *) state='{}' ;; esac; sed -i \"s|ro:.*|$state|\" \"$PROC/drbd\"",
            fails.replace("Primary/", "Secondary/")
        ),
    );
    assert!(promotes(&node, "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----").ends_with("\n1 the disk is Diskless\n"));
    // In sync again it is there at once when the active one dies.
    node.wish("master");
    assert!(node.says("fault").contains("the disk is Diskless"), "{}", node.read("log"));
    node.in_sync("Secondary/Primary");
    node.shell("prepare; snapshot; end_refusal");
    assert_eq!(node.says("fault"), "");
}

/// Enterprise Linux 7 connects DRBD at boot even without its disk.
#[test]
fn a_master_that_boots_without_the_disk_with_the_newest_data_takes_the_votes() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.write("var/newest", "node2 has older data\n");
    for state in ["WFConnection ro:Secondary/Unknown ds:Diskless/DUnknown", "Connected ro:Secondary/Secondary ds:Diskless/UpToDate"] {
        one.drbd(&format!("cs:{state} C r-----"));
        let agent = one.spawn(&["agent"]);
        witnesses.until_all_name(&one, "node1");
        drop(agent);
        assert!(one.exists("var/newest") && !one.exists("var/older"), "{state}");
        one.in_sync("Secondary/Secondary");
        assert_eq!(one.status(&["release"]), 0);
    }
}

/// A Primary that lost its disk goes on, and what it writes is on the standby's alone. Both lose power: the one with the old data
/// must not find the votes free when it boots first.
#[test]
fn a_standby_whose_primary_lost_its_disk_takes_the_votes() {
    let witnesses = Witnesses::new(3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    two.drbd("cs:Connected ro:Secondary/Primary ds:UpToDate/Diskless C r-----");
    // Also on hold, when nobody takes over.
    two.write("run/hold", "999999999 a person works\n");
    let agent = two.spawn(&["agent"]);
    witnesses.until_all_name(&two, "node2");
    drop(agent);
    one.drbd("cs:WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown C r-----");
    assert_eq!(one.status(&["fence"]), 1, "{}", one.read("log"));
    two.lost("Secondary");
    assert_eq!(two.status(&["fence"]), 4, "{}", two.read("log"));
    two.in_sync("Primary/Secondary");
    assert_eq!(two.status(&["release"]), 0);
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

/// Where two witnesses of three named it and the third was away, the other could win that one and two new ones.
#[test]
fn a_holder_tells_every_witness_also_new_ones() {
    let witnesses = Witnesses::new(5);
    let one = witnesses.node("node1");
    let all = one.read("conf");
    one.write("conf", &all.replace(" 127.0.0.4 127.0.0.5", ""));
    witnesses.deafen(3, true);
    one.lost("Primary");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    witnesses.deafen(3, false);
    one.write("conf", &all);
    let agent = one.spawn(&["agent"]);
    witnesses.until_all_name(&one, "node1");
    drop(agent);
    let two = witnesses.node("node2");
    two.lost("Secondary");
    assert_eq!(two.status(&["fence"]), 1);
    // Still the word it can give back.
    one.in_sync("Primary/Secondary");
    assert_eq!(one.status(&["release"]), 0);
    assert_eq!(witnesses.holders(), ["-"; 5]);
}

#[test]
fn votes_won_count_also_where_the_disk_takes_no_note() {
    let (witnesses, one) = without_its_peer("Primary");
    // A directory in which even root makes no file.
    one.set("VAR=/sys/kernel");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    assert_eq!(one.says("holding"), "yes");
    witnesses.until_all_name(&one, "node1");
    one.in_sync("Primary/Secondary");
    assert_eq!(one.status(&["release"]), 0);
    assert_eq!((one.says("holding"), witnesses.holders()), ("no".to_owned(), vec!["-".to_owned(); 3]));
}

/// The agent would release them again each second, and every witness start a process for it.
#[test]
fn votes_are_released_once_where_the_disk_keeps_the_note() {
    let (witnesses, one) = with_votes();
    one.fake("rm", "case $* in *var/holding*) exit 1 ;; esac; exec /bin/rm \"$@\"");
    one.in_sync("Primary/Secondary");
    assert_eq!(one.status(&["release"]), 0, "{}", one.read("log"));
    assert_eq!((one.says("holding"), witnesses.holders()), ("no".to_owned(), vec!["-".to_owned(); 3]));
    one.lost("Primary");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    assert_eq!(one.says("holding"), "yes", "those are others");
}

/// A system disk that is stuck may keep the note of the votes; it keeps no lock, with which they could not be given back.
#[test]
fn votes_are_given_back_while_the_disk_is_stuck() {
    let (witnesses, one) = without_its_peer("Primary");
    one.fake("dd", "case $* in *var/holding) exec sleep 30 ;; esac\nexec /bin/dd \"$@\"\n");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    witnesses.until_all_name(&one, "node1");
    one.in_sync("Primary/Secondary");
    let begin = std::time::Instant::now();
    assert_eq!(one.status(&["release"]), 0, "{}", one.read("log"));
    assert!(begin.elapsed() < std::time::Duration::from_secs(15), "{:?}", begin.elapsed());
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

#[test]
fn a_question_does_not_wait_for_another_one() {
    let (_witnesses, one) = without_its_peer("Primary");
    one.fake("flock", "exec /usr/bin/flock \"$@\"");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
    assert!(!one.read("calls").contains("flock"), "a primary has its head start only: {}", one.read("calls"));
}

/// While the agent gives back what it held, the line is lost and the votes are won again: those stay.
#[test]
fn votes_won_while_the_ones_before_are_given_back_stay() {
    let (witnesses, one) = with_votes();
    let before = one.read("var/holding");
    let out = one.shell("prepare; snapshot() { claim; CS=Connected DISK=UpToDate PEER_DISK=UpToDate; }; release_if_in_sync");
    assert!(out.status.success(), "{}", text(&out.stderr));
    assert!(!one.read("var/holding").is_empty() && one.read("var/holding") != before, "{}", one.read("log"));
    witnesses.until_all_name(&one, "node1");
}

/// Words that are being won are in no note yet; whoever tidies up must not take them for stray ones.
#[test]
fn words_being_won_are_no_stray_ones() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.shell("prepare; new_token; seconds; put \"$RUN/claiming\" \"$NOW $TOKEN\"; ask_all claim \"$TOKEN\" all; tidy_votes");
    assert_eq!(witnesses.holders(), ["node1"; 3], "{}", one.read("log"));
    // After a minute nobody is at it any more.
    one.shell("read -r at token <\"$RUN/claiming\"; put \"$RUN/claiming\" \"$((at - 100)) $token\"; tidy_votes");
    assert_eq!(witnesses.holders(), ["-"; 3], "{}", one.read("log"));
}

/// What a primary won in the minority would stand in its peer's way until it is back.
#[test]
fn a_primary_that_fences_itself_leaves_no_words_behind() {
    let witnesses = Witnesses::new(3);
    let one = told_to(witnesses.node("node1"));
    one.set("FENCE_WAIT=2");
    // It gives the witness a second for it; on a busy machine that hears it later.
    one.fake("timeout", "case $2 in bash) shift ;; *) set -- /usr/bin/timeout \"$@\" ;; esac\nexec \"$@\"");
    one.lost("Primary");
    witnesses.deafen(2, true);
    witnesses.deafen(3, true);
    assert_eq!(one.status(&["fence"]), 1);
    assert_eq!(one.read("proc/sysrq-trigger"), "b\n");
    one.until("the word is given back", |_| witnesses.holder(1) == "-");
    let alerts = told(&one);
    assert!(alerts.iter().any(|a| a.starts_with("critical votes-lost") && a.ends_with("1 of 3, 1 answered")), "{alerts:?}");
}

/// Giving back what it won takes seconds, in which the line may come back.
#[test]
fn a_primary_whose_peer_is_back_at_the_last_moment_does_not_fence_itself() {
    let one = Node::new("node1", "127.0.0.1", 1);
    one.set("FENCE_WAIT=2");
    one.lost("Primary");
    let out = one.shell("prepare; give_up_claim() { sed -i 's/WFConnection/Connected/' \"$PROC/drbd\"; }; fence");
    assert_eq!(out.status.code(), Some(1), "{}", text(&out.stderr));
    assert!(one.read("log").contains("the peer is back") && !one.exists("proc/sysrq-trigger"), "{}", one.read("log"));
}

/// A witness whose disk is busy may write a word down after the time is over.
#[test]
fn a_word_that_came_too_late_is_given_back_too() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.set("FENCE_WAIT=2");
    one.lost("Primary");
    witnesses.deafen_all(true);
    assert_eq!(one.shell("prepare; self_fence() { exit 9; }; fence").status.code(), Some(9), "{}", one.read("log"));
    let asked = one.names("run");
    let tokens: BTreeSet<&str> = asked.iter().filter(|name| name.contains(".claim.")).filter_map(|name| name.split('.').nth(3)).collect();
    assert_eq!(tokens.len(), 1, "whichever try was heard: {tokens:?}");
    witnesses.deafen_all(false);
    let token = tokens.first().unwrap();
    one.shell(&format!("ask_all claim {token} all"));
    assert_eq!(witnesses.holders(), ["node1"; 3]);
    one.fake("timeout", "case $2 in bash) shift ;; *) set -- /usr/bin/timeout \"$@\" ;; esac\nexec \"$@\"");
    one.shell(&format!("TRY_TOKEN={token}; give_up_claim"));
    witnesses.until_all_name(&one, "-");
}

/// The witnesses write a claim down, and the peer is back before they were heard: it would be refused when this node is lost.
#[test]
fn votes_whose_answers_were_lost_are_given_back_when_the_peer_is_back() {
    for role in ["Primary", "Secondary"] {
        let (witnesses, one) = without_its_peer(role);
        witnesses.lose_answers(true);
        // A standby asks once, and is answered late.
        one.set("WITNESS_WAIT=3");
        let mut fence = one.spawn(&["fence"]);
        witnesses.until_all_name(&one, "node1");
        one.in_sync(&format!("{role}/Secondary"));
        assert_eq!(fence.0.wait().unwrap().code(), Some(1), "{}", one.read("log"));
        witnesses.until_all_name(&one, "-");
        assert!(!one.exists("proc/sysrq-trigger") && !one.exists("var/holding"), "{role}: {}", one.read("log"));
    }
}

/// A slow witness may write it down when it was given back already.
#[test]
fn votes_are_looked_for_soon_after_both_are_in_sync_again() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.in_sync("Primary/Secondary");
    let _agent = one.spawn(&["agent"]);
    one.until("it has looked", |n| n.exists("run/witnesses"));
    let lost_and_back = || {
        one.lost("Primary");
        one.until("the agent sees that", |n| n.exists("run/lost"));
        one.in_sync("Primary/Secondary");
    };
    let unseen_by_the_agent = || {
        witnesses.deafen_all(true);
        assert_eq!(one.status(&["fence"]), 1, "{}", one.read("log"));
        witnesses.deafen_all(false);
    };
    for cut in [&lost_and_back as &dyn Fn(), &unseen_by_the_agent] {
        cut();
        one.until("the agent sees the peer", |n| !n.exists("run/lost"));
        one.shell("ask_all claim late all");
        assert_eq!(witnesses.holders(), ["node1"; 3]);
        witnesses.until_all_name(&one, "-");
    }
}

/// A master that went on alone and fences itself when its peer is lost again has the newest data.
#[test]
fn votes_from_before_are_not_given_back_with_a_claim_that_failed() {
    let (witnesses, one) = with_votes();
    one.set("FENCE_WAIT=2");
    one.drbd("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----");
    witnesses.lose_answers(true);
    assert_eq!(one.status(&["fence"]), 1, "{}", one.read("log"));
    assert_eq!(one.read("proc/sysrq-trigger"), "b\n");
    witnesses.lose_answers(false);
    let two = witnesses.node("node2");
    two.lost("Secondary");
    assert_eq!(two.status(&["fence"]), 1, "{}", two.read("log"));
}

/// Some other program may have filled it.
#[test]
fn a_full_run_keeps_no_master_from_the_votes() {
    for role in ["Primary", "Secondary"] {
        let (witnesses, one) = without_its_peer(role);
        assert_eq!(one.with_full_run("", "$HA fence; echo $?"), "4\n", "{role}: {}", one.read("log"));
        witnesses.until_all_name(&one, "node1");
    }
}

/// A bash before 5.1 needs room for here-documents and here-strings; the votes do not depend on it.
#[test]
fn a_shell_without_room_for_temporary_files_wins_the_votes() {
    let (_witnesses, one) = without_its_peer("Primary");
    // A directory in which even root makes no file.
    one.set("BASH_COMPAT=5.0 TMPDIR=/sys/kernel\nexport BASH_COMPAT TMPDIR\nprepare() { :; }");
    assert_eq!(one.status(&["fence"]), 4, "{}", one.read("log"));
}

/// A release that a witness did not hear stands in the way of the peer no longer than some seconds.
#[test]
fn a_release_that_was_not_heard_is_told_again_soon() {
    let (witnesses, one) = with_votes();
    witnesses.deafen_all(true);
    one.in_sync("Primary/Secondary");
    let _agent = one.spawn(&["agent"]);
    one.until("it gave them back", |n| !n.exists("var/holding"));
    witnesses.deafen_all(false);
    witnesses.until_all_name(&one, "-");
}

/// A witness that was off when the votes were given back may name this node once it is on again.
#[test]
fn a_witness_that_was_silent_is_asked_again_within_a_minute() {
    let node = Node::new("node1", "127.0.0.1", 1);
    let asks = |heard: &str, ago: u32| {
        let vars = "was_connected=yes quorum_at=0 ask_at=99999999 nudge_at=99999999 tidy_at=99999999";
        let look = format!(
            "prepare; run_in_background() {{ :; }}; tidy_votes() {{ echo asked; }}; seconds; {vars} tidied_at=$((NOW - {ago}))
            put \"$RUN/witnesses\" \"1 {heard}\"; snapshot; keep_watch"
        );
        node.prints(&look).contains("asked")
    };
    assert_eq!([asks("1 3", 61), asks("1 3", 5), asks("3 3", 61)], [true, false, false]);
}

/// On hold nobody else puts the address back.
#[test]
fn the_address_is_back_when_the_peer_is() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.write("run/hold", "999999999 a person works\n");
    let mut fence = with_its_address_aside(&one, &witnesses);
    one.in_sync("Primary/Secondary");
    assert_eq!(fence.0.wait().unwrap().code(), Some(1), "{}", one.read("log"));
    assert!(one.read("addresses").contains("127.0.0.9/"), "{}", one.read("log"));
    assert!(!one.exists("proc/sysrq-trigger"));
}

/// A node that asks these witnesses, and needs a majority of each of the lists of before too.
fn changing(witnesses: &Witnesses, name: &str, now: &[usize], earlier: &str) -> Node {
    let node = witnesses.node(name);
    let addresses = |list: &[usize]| list.iter().map(|n| format!("127.0.0.{n}")).collect::<Vec<_>>().join(" ");
    let conf = node.read("conf");
    node.write("conf", &format!("{conf}WITNESSES='{}' EARLIER='{earlier}'\n", addresses(now)));
    node
}

const OLD: &str = "127.0.0.1 127.0.0.2 127.0.0.3";

#[test]
fn while_the_witnesses_change_two_masters_cannot_each_win_their_own() {
    for (first, second) in [("node1", "node2"), ("node2", "node1")] {
        let witnesses = Witnesses::new(6);
        // One is told of the change already, the other is not yet.
        let told = changing(&witnesses, "node1", &[4, 5, 6], OLD);
        let untold = changing(&witnesses, "node2", &[1, 2, 3], "");
        let order = if first == "node1" { [&told, &untold] } else { [&untold, &told] };
        order[0].lost("Primary");
        order[1].lost("Secondary");
        assert_eq!(order[0].status(&["fence"]), 4, "{first} first: {}", order[0].read("log"));
        assert_eq!(order[1].status(&["fence"]), 1, "{second} second: {}", order[1].read("log"));
        assert!(!order[1].exists("var/holding"));
    }
}

#[test]
fn every_list_has_to_agree_and_its_silence_is_no_majority() {
    // 3 and 4 stand in two lists.
    let earlier = format!("{OLD}; 127.0.0.3 127.0.0.4 127.0.0.7");
    for (deaf, won) in [(&[1, 6, 7][..], true), (&[1, 2], false), (&[5, 6], false), (&[4, 7], false)] {
        let witnesses = Witnesses::new(7);
        let node = changing(&witnesses, "node1", &[4, 5, 6], &earlier);
        node.lost("Secondary");
        deaf.iter().for_each(|witness| witnesses.deafen(*witness, true));
        assert_eq!(node.status(&["fence"]) == 4, won, "without {deaf:?}: {}", node.read("log"));
        assert_eq!(node.exists("var/holding"), won);
        assert_eq!(node.says("witnesses"), "7");
        let report = node.tells(&["report"]);
        assert!(report.contains("witnesses_change=yes\n") && report.matches("\nvote=").count() == 7, "{report}");
        assert!(report.contains(&format!("\nwitness_lists=127.0.0.4 127.0.0.5 127.0.0.6;{earlier}\n")), "{report}");
    }
}

#[test]
fn where_there_were_no_witnesses_only_the_one_that_serves_goes_on() {
    let witnesses = Witnesses::new(3);
    let standby = changing(&witnesses, "node2", &[1, 2, 3], "none");
    standby.lost("Secondary");
    assert_eq!(standby.status(&["fence"]), 1);
    assert!(!standby.exists("var/holding"));
    let active = changing(&witnesses, "node1", &[1, 2, 3], "none");
    active.lost("Primary");
    assert_eq!(active.status(&["fence"]), 4, "{}", active.read("log"));
    // And the other way: those of before still count.
    let leaving = changing(&witnesses, "node2", &[], OLD);
    leaving.lost("Primary");
    assert_ne!(leaving.status(&["fence"]), 4, "node1 has their votes: {}", leaving.read("log"));
}

#[test]
fn without_witnesses_the_serving_one_goes_on_and_the_other_never_takes_over() {
    let one = Node::alone("node1");
    one.lost("Primary");
    assert_eq!(one.status(&["fence"]), 4);
    one.lost("Secondary");
    assert_eq!(one.status(&["fence"]), 1);
}

#[test]
fn a_wrong_secret_a_strange_node_and_nonsense_get_no_answer() {
    let witnesses = Witnesses::new(1);
    assert_eq!(witnesses.raw(|_| "claim mfs node1 t deadbeef\n".into()), "");
    assert_eq!(witnesses.raw(|_| "\n".into()), "");
    assert_eq!(witnesses.raw(|_| "claim mfs ../../etc t x\n".into()), "");
    let seal = |secret: &str, text: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", "echo \"$1\" | sha256sum | cut -c1-64", "sh", &format!("{secret}|{text}|{secret}")]);
        crate::sandbox::text(&command.output().unwrap().stdout).trim().to_owned()
    };
    let with = |secret: &'static str, node: &'static str, resource: &'static str| {
        witnesses.raw(|nonce| format!("claim {resource} {node} t {}\n", seal(secret, &format!("{nonce}|claim|{resource}|{node}|t"))))
    };
    assert_eq!(with("wrong", "node1", "mfs"), "");
    assert_eq!(with("s3cret $x", "node9", "mfs"), "");
    assert_eq!(with("s3cret $x", "node1", "other"), "");
    assert!(with("s3cret $x", "node1", "mfs").starts_with("yes node1 t "));
    assert_eq!(witnesses.holder(1), "node1");
}

/// As by the default route of another network: ports and firewalls look well then.
#[test]
fn a_master_that_comes_from_another_address_is_named_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (script, conf) = (dir.path().join("mfs-witness"), dir.path().join("conf"));
    std::fs::write(&script, ha::WITNESS_SCRIPT).unwrap();
    std::fs::write(&conf, "SECRET=x MASTERS='10.1.0.1 10.1.0.2' NODES='node1 node2' RESOURCE=mfs\n").unwrap();
    let asked = |from: &str| {
        let mut command = Command::new("sh");
        command.arg(&script).env("MFS_WITNESS_CONF", &conf).env("REMOTE_ADDR", from).stdin(Stdio::null());
        text(&command.output().unwrap().stderr)
    };
    assert!(asked("10.9.0.1").contains("refused 10.9.0.1: a master must connect from its address in the inventory (10.1.0.1 10.1.0.2)"));
    assert_eq!([asked("10.1.0.2"), asked("::ffff:10.1.0.1")], ["", ""]);
}

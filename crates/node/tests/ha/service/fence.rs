//! DRBD's question: whether a node goes on, or becomes Primary, without its peer.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use super::*;

#[test]
fn the_first_to_claim_wins_and_the_other_loses() {
    // `provision` changes masters and witnesses one after the other, and may be cut off in between.
    let first_release = || Witnesses::running(include_str!("../../../../../tests/fixtures/released/mfs-witness"), 3);
    both_ways(|start| {
        for witnesses in [Witnesses::new(3), first_release()] {
            let (one, two) = (witnesses.node("node1"), other(&witnesses));
            one.lost("Primary");
            let _services = (start(&one), start(&two));
            fences(&one, 4);
            one.until("the votes are noted", |n| n.exists("var/holding"));
            fences(&two, 1);
            assert!(!two.exists("var/holding"));
            fences(&one, 4);
            logs(&one, "fence: asked as Primary, WFConnection, UpToDate\nfence: this node has the votes\n");
            logs(&two, "fence: no majority of the witnesses for this Secondary");
        }
    });
}

#[test]
fn a_majority_is_enough_and_a_minority_won_is_given_back() {
    both_ways(|start| {
        let (witnesses, one) = without_its_peer("Secondary");
        let _service = start(&one);
        witnesses.deafen(2, true);
        witnesses.deafen(3, true);
        fences(&one, 1);
        one.until("the vote is back", |_| witnesses.holder(1) == "-");
        witnesses.deafen(2, false);
        // DRBD asks four times for one promotion.
        one.write("run/refusal", &format!("{}\n", (uptime(&one) + 60) * 100));
        fences(&one, 1);
        assert_eq!(witnesses.holders(), ["-"; 3]);
        one.write("run/refusal", "1\n");
        one.until("it is asked again", |n| n.status(&["fence"]) == 4);
    });
}

/// Connected ahead, its question would overtake that of a Primary that has yet to connect to a slow witness.
#[test]
fn a_standby_connects_only_after_the_head_start_which_counts_from_the_loss() {
    for (role, lost_ago, waits) in [("Secondary", 0, true), ("Secondary", 57, true), ("Secondary", 61, false), ("Primary", 0, false)] {
        let witness = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = Node::new("node2", "127.0.0.1", witness.local_addr().unwrap().port());
        let head_start = if waits && lost_ago == 0 { 3 } else { 60 };
        node.set(&format!("FENCE_HANDICAP_CENTIS={head_start}00"));
        node.lost(role);
        let lost = uptime(&node) - lost_ago;
        node.write("run/lost", &format!("{lost} {lost}00\n"));
        let _fence = node.spawn(&["fence"]);
        let claim = witness.incoming().flatten().find(|mut line| {
            std::io::Write::write_all(&mut line, b"nonce\n").unwrap();
            let mut verb = [0; 5];
            std::io::Read::read_exact(&mut line, &mut verb).is_ok() && verb == *b"claim"
        });
        let (now, over) = (uptime(&node), lost + head_start);
        assert!(claim.is_some() && if waits { now >= over } else { now < lost + lost_ago + 30 }, "{role} {lost_ago}: {now} {over}");
    }
}

/// Lost again a moment later, the one that serves would find the votes taken, and reboot.
#[test]
fn a_standby_whose_peer_is_back_claims_nothing() {
    let witnesses = Witnesses::new(3);
    let node = other(&witnesses);
    node.set("FENCE_HANDICAP_CENTIS=600");
    let _service = started(&node);
    let mut fence = node.spawn(&["fence"]);
    logs(&node, "fence: asked as Secondary");
    node.in_sync("Secondary/Primary");
    assert_eq!(fence.0.wait().unwrap().code(), Some(1));
    logs(&node, "fence: the peer is back (Connected)");
    looks(&node, 7);
    assert!(!witnesses.path("w1/mfs").exists() && witnesses.holders() == ["-"; 3]);
}

#[test]
fn a_primary_whose_peer_has_the_votes_fences_itself_and_does_not_wait() {
    both_ways(|start| {
        let (witnesses, one) = without_its_peer("Primary");
        fences(&other(&witnesses), 4);
        one.set("FENCE_WAIT=90");
        let (_service, begin) = (start(&one), Instant::now());
        fences(&one, 1);
        assert!(begin.elapsed() < Duration::from_secs(60), "{:?}", begin.elapsed());
        logs(&one, "SELF-FENCE: primary without its peer and without a majority of the witnesses");
        assert_eq!(one.read("proc/sysrq-trigger"), "b\n");
        assert!(one.read("var/self-fence.log").contains("without a majority"));
        assert_eq!(calls(&one, "reboot -f -f"), 1, "this kernel has no such key");
    });
}

/// What it won in the minority would stand in its peer's way until it is back.
#[test]
fn a_primary_without_a_majority_gives_up_after_its_time_and_reboots_only_where_it_may() {
    let (witnesses, one) = without_its_peer("Primary");
    witnesses.deafen(2, true);
    witnesses.deafen(3, true);
    one.set("FENCE_WAIT=3 SELF_FENCE=no");
    let (_service, begin) = (started(&one), Instant::now());
    fences(&one, 1);
    assert!((3..10).contains(&begin.elapsed().as_secs()), "{:?}", begin.elapsed());
    logs(&one, "SELF-FENCE: switched off by the settings");
    assert!(!one.exists("proc/sysrq-trigger") && calls(&one, "reboot") == 0);
    witnesses.until_all_name(&one, "-");
}

/// It serves, its peer is lost and nobody answers: DRBD waits, and the address is put aside.
fn with_its_address_aside(start: Start) -> (Witnesses, Node, Option<Running>, Running) {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node1");
    node.serving();
    node.write("run/wish", "master\n");
    // Nobody else would put it back.
    node.write("run/hold", "999999999 a person works\n");
    node.set("FENCE_WAIT=90");
    witnesses.deafen_all(true);
    let service = start(&node);
    node.lost("Primary");
    let fence = node.spawn(&["fence"]);
    node.until("the address is aside", |n| !has_address(n));
    (witnesses, node, service, fence)
}

/// Nobody shall meet two nodes with the address when the line is back.
#[test]
fn a_primary_that_nobody_answers_puts_its_address_aside_until_it_has_the_votes_or_its_peer() {
    both_ways(|start| {
        for status in [4, 1] {
            let (witnesses, one, _service, mut fence) = with_its_address_aside(start);
            if status == 4 {
                witnesses.deafen_all(false)
            } else {
                one.in_sync("Primary/Secondary")
            }
            assert_eq!(fence.0.wait().unwrap().code(), Some(status), "{}", one.read("log"));
            one.until("the address is back", has_address);
            assert!(!one.exists("proc/sysrq-trigger"));
        }
    });
}

/// The peer took over, and its disk failed a moment later: what clients wrote there is on that disk only.
#[test]
fn a_primary_does_not_serve_again_beside_a_missing_disk_until_it_has_the_votes() {
    let (witnesses, one, _service, mut fence) = with_its_address_aside(&|node| Some(started(node)));
    one.drbd("cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----");
    assert_eq!(fence.0.wait().unwrap().code(), Some(1), "{}", one.read("log"));
    looks(&one, 2);
    assert!(!has_address(&one), "{}", one.read("log"));
    witnesses.deafen_all(false);
    one.until("the address is back", has_address);
    one.until("it has the votes", |n| n.exists("var/holding"));
}

#[test]
fn votes_go_back_only_in_sync() {
    let (witnesses, one, _service) = with_votes();
    for state in ["WFConnection ro:Primary/Unknown ds:UpToDate/Outdated", "SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent"] {
        one.drbd(&format!("cs:{state} C r-----"));
        ends(&one, &["release"], 1);
        ends(&one, &["unfence"], 0);
        looks(&one, 1);
        assert!(one.exists("var/holding"));
    }
    logs(&one, "votes kept: SyncSource UpToDate/Inconsistent");
    witnesses.deafen(3, true);
    one.in_sync("Primary/Secondary");
    ends(&one, &["unfence"], 0);
    one.until("the votes are given back", |n| !n.exists("var/holding") && witnesses.holders() == ["-", "-", "node1"]);
    logs(&one, "votes released (2 of 3)");
    // It would stand in the peer's way.
    witnesses.deafen(3, false);
    witnesses.until_all_name(&one, "-");
}

/// The witnesses write a claim down, and the peer is back before they were heard: it would be refused when this node is lost.
#[test]
fn votes_whose_answers_were_lost_are_given_back_when_the_peer_is_back() {
    let (witnesses, one) = without_its_peer("Primary");
    one.set("FENCE_WAIT=90");
    witnesses.lose_answers(true);
    let (_service, mut fence) = (started(&one), one.spawn(&["fence"]));
    witnesses.until_all_name(&one, "node1");
    one.in_sync("Primary/Secondary");
    assert_eq!(fence.0.wait().unwrap().code(), Some(1));
    witnesses.lose_answers(false);
    witnesses.until_all_name(&one, "-");
}

/// A crash may leave an empty note; and both masters may have been lost, and be back under other names.
#[test]
fn votes_that_nobody_needs_are_deleted_only_in_sync() {
    let (witnesses, one) = without_its_peer("Secondary");
    fences(&one, 4);
    witnesses.until_all_name(&one, "node1");
    one.write("var/holding", "");
    std::fs::write(witnesses.path("w3/mfs"), "burnt 1-2\n").unwrap();
    let _service = started(&one);
    looks(&one, 2);
    assert_eq!((one.says("holding").as_str(), witnesses.holders().join(" ").as_str()), ("no", "node1 node1 burnt"));
    one.in_sync("Secondary/Primary");
    witnesses.until_all_name(&one, "-");
    logs(&one, "votes of burnt, which is no master any more, were deleted (1)");
    logs(&one, "a left-over vote was released (");
}

/// Nobody would hear of it before the peer is lost, too, and then it is too late.
#[test]
fn an_active_master_tells_that_the_majority_of_the_witnesses_is_gone_and_back() {
    let witnesses = Witnesses::new(3);
    let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
    let told = |node: &Node| node.names("alerts").iter().map(|name| node.read(&format!("alerts/{name}"))).collect::<String>();
    one.serving();
    witnesses.deafen(2, true);
    witnesses.deafen(3, true);
    let _services = [&one, &two].map(|node| {
        std::fs::create_dir(node.path("alerts")).unwrap();
        started(node)
    });
    has(&one, "run/minority", "once");
    looks(&one, 7);
    assert!(!told(&one).contains("witnesses-lost"), "it may be a moment's silence");
    one.write("run/minority-grace", "1\n");
    one.until("it is told", |n| told(n).contains("critical\nwitnesses-lost\n1 of 3 witnesses answer, no majority"));
    looks(&one, 6);
    witnesses.deafen_all(false);
    one.until("they are back", |n| told(n).contains("notice\nwitnesses-back\na majority of the witnesses answers again"));
    assert_eq!(told(&one).matches("witnesses-lost").count(), 1);
    assert!(!told(&two).contains("\nwitnesses-"), "a standby tells what it lacks");
}

/// Where two witnesses of three named it and the third was away, the other could win that one and two new ones.
#[test]
fn a_holder_tells_every_witness_also_new_ones() {
    let witnesses = Witnesses::new(5);
    let one = changing(&witnesses, "node1", &[1, 2], "");
    one.lost("Primary");
    fences(&one, 4);
    one.set("WITNESSES='127.0.0.1 127.0.0.2 127.0.0.3 127.0.0.4 127.0.0.5'");
    let _service = started(&one);
    witnesses.until_all_name(&one, "node1");
}

/// A node that asks these witnesses, and needs a majority of each of the lists of before too.
fn changing(witnesses: &Witnesses, name: &str, now: &[usize], earlier: &str) -> Node {
    let node = witnesses.node(name);
    let addresses: Vec<String> = now.iter().map(|n| format!("127.0.0.{n}")).collect();
    node.set(&format!("WITNESSES='{}' EARLIER='{earlier}' SELF_FENCE=no", addresses.join(" ")));
    node
}

const OLD: &str = "127.0.0.1 127.0.0.2 127.0.0.3";

#[test]
fn while_the_witnesses_change_two_masters_cannot_each_win_their_own() {
    for told_first in [true, false] {
        let witnesses = Witnesses::new(6);
        let (told, untold) = (changing(&witnesses, "node1", &[4, 5, 6], OLD), changing(&witnesses, "node2", &[1, 2, 3], ""));
        let (first, second) = if told_first { (told, untold) } else { (untold, told) };
        first.lost("Primary");
        second.lost("Secondary");
        fences(&first, 4);
        fences(&second, 1);
        assert!(!second.exists("var/holding"));
    }
}

#[test]
fn every_list_has_to_agree_and_its_silence_is_no_majority() {
    // 3 and 4 stand in two lists.
    let earlier = format!("{OLD}; 127.0.0.3 127.0.0.4 127.0.0.7");
    for (deaf, status) in [(&[1, 6, 7][..], 4), (&[1, 2], 1), (&[5, 6], 1), (&[4, 7], 1)] {
        let witnesses = Witnesses::new(7);
        let node = changing(&witnesses, "node1", &[4, 5, 6], &earlier);
        node.lost("Secondary");
        deaf.iter().for_each(|witness| witnesses.deafen(*witness, true));
        fences(&node, status);
        assert_eq!(node.exists("var/holding"), status == 4, "without {deaf:?}");
    }
}

#[test]
fn a_witness_with_another_secret_gives_no_vote() {
    let witnesses = Witnesses::new(3);
    let node = other(&witnesses);
    node.set("WITNESS_SECRET=another");
    fences(&node, 1);
    assert_eq!(witnesses.holders(), ["-"; 3]);
}

/// Each chunkserver is one.
#[test]
fn of_many_witnesses_the_last_count_as_the_first() {
    let witnesses = Witnesses::new(35);
    let node = other(&witnesses);
    (1..=17).for_each(|witness| witnesses.deafen(witness, true));
    fences(&node, 4);
}

#[test]
fn without_witnesses_now_or_before_only_the_one_that_serves_goes_on() {
    let witnesses = Witnesses::new(3);
    for (now, earlier) in [(&[][..], ""), (&[1, 2, 3], "none")] {
        for (name, role, status) in [("node2", "Secondary", 1), ("node1", "Primary", 4)] {
            let node = changing(&witnesses, name, now, earlier);
            node.lost(role);
            fences(&node, status);
        }
    }
    // And the other way: those of before still count, and node1 has their votes.
    let leaving = changing(&witnesses, "node2", &[], OLD);
    leaving.lost("Primary");
    fences(&leaving, 1);
}

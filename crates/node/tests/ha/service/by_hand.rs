//! A person says that the peer is dead, or that this node shall stay out.

use super::*;

#[test]
fn seizing_needs_the_words_a_lost_peer_and_a_majority() {
    both_ways(|start| {
        let (witnesses, _one, _) = with_votes();
        let two = other(&witnesses);
        let _service = start(&two);
        ends(&two, &["seize"], 64);
        fences(&two, 1);
        witnesses.deafen_all(true);
        two.refuses(&SEIZE, "mfs-ha: seize: no majority of the witnesses answered");
        witnesses.deafen_all(false);
        assert_eq!(two.tells(&SEIZE), "this node has the votes\n");
        assert!(witnesses.holders() == ["node2"; 3] && two.exists("var/holding"));
        logs(&two, "votes forced by hand (3 of 3)");
        fences(&two, 4);
        two.in_sync("Secondary/Primary");
        two.refuses(&SEIZE, "seize: refused: the peer is connected");
        two.refuses(&ALONE, "seize: refused: the peer is connected");
        ends(&two, &["release"], 0);
        assert!(witnesses.holders() == ["-"; 3] && !two.exists("var/holding"), "{}", two.read("log"));
    });
}

/// When the masters hear each other again, the one that says to keepalived that it serves by right stays.
#[test]
fn a_persons_word_reaches_the_witnesses_later_and_the_earlier_master_gives_way() {
    let (witnesses, one, service) = with_votes();
    has(&one, "run/serving", "1");
    drop(service);
    let two = other(&witnesses);
    witnesses.deafen_all(true);
    assert_eq!(two.tells(&ALONE), "this node continues alone\n");
    assert_eq!(two.read("var/forced"), two.read("var/holding"));
    fences(&two, 4);
    logs(&two, "fence: a person has confirmed that the peer is dead");
    two.lost("Primary");
    let _two = started(&two);
    witnesses.deafen_all(false);
    witnesses.until_all_name(&two, "node2");
    two.until("the witnesses have it", |n| !n.exists("var/forced"));
    let service = started(&one);
    has(&one, "run/health", "1");
    has(&one, "run/serving", "0");
    // It knows that without them from now on.
    witnesses.deafen_all(true);
    drop(service);
    assert_eq!(one.tells(&["check"]), "not healthy: the witnesses name node2: a person let it take over\n");
    // Votes that it gets later count again.
    witnesses.deafen_all(false);
    ends(&one, &SEIZE, 0);
    ends(&one, &["check"], 0);
}

/// The other one may have served since.
#[test]
fn a_persons_word_lets_no_standby_past_the_witnesses_after_a_boot() {
    let (witnesses, one) = without_its_peer("Secondary");
    ends(&one, &ALONE, 0);
    std::fs::remove_dir_all(one.path("run")).unwrap();
    fences(&other(&witnesses), 4);
    fences(&one, 1);
    assert_eq!(witnesses.holders(), ["node2"; 3]);
}

/// The first release has no note `forced`: taken over by `provision`, the only master that serves must not step down.
#[test]
fn votes_that_the_first_release_took_without_witnesses_are_told_to_them_once() {
    let (witnesses, one, _) = with_votes();
    let two = witnesses.node("node2");
    two.lost("Primary");
    two.write("var/holding", "of-the-first-release\n");
    two.write("run/alone", "600 said by hand\n");
    let service = started(&two);
    witnesses.until_all_name(&two, "node2");
    two.until("the witnesses have it", |n| !n.exists("run/forced") && !n.exists("var/forced"));
    drop(service);
    ends(&one, &SEIZE, 0);
    let _service = started(&two);
    has(&two, "run/why", "the witnesses name node1: a person let it take over");
}

#[test]
fn older_data_become_the_only_data_only_with_the_words_and_the_votes() {
    const FORCE: [&str; 2] = ["force-primary", "I-ACCEPT-THE-LOSS"];
    let (_witnesses, one) = without_its_peer("Secondary");
    ends(&one, &["force-primary"], 64);
    one.refuses(&FORCE, "force-primary: refused: this node does not hold the votes (seize)");
    ends(&one, &SEIZE, 0);
    for (state, why) in [
        ("Unconfigured", "force-primary: resource mfs is not up"),
        ("Connected ro:Secondary/Secondary ds:Outdated/UpToDate", "force-primary: refused: the peer is connected"),
        ("WFConnection ro:Secondary/Unknown ds:Diskless/DUnknown", "force-primary: refused: the disk is Diskless"),
    ] {
        one.drbd(&format!("cs:{state} C r-----"));
        one.refuses(&FORCE, why);
    }
    assert_eq!(calls(&one, "drbdadm"), 0);
    one.drbd("cs:WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown C r-----");
    one.write("var/unsure", "yes\n");
    one.write("primary-fails", "State change failed\n");
    one.refuses(&FORCE, "force-primary: State change failed");
    std::fs::remove_file(one.path("primary-fails")).unwrap();
    ends(&one, &FORCE, 0);
    ends(&one, &FORCE, 0);
    assert_eq!((role(&one).as_str(), calls(&one, "drbdadm primary --force mfs"), one.exists("var/unsure")), ("Primary", 2, false));
}

#[test]
fn a_standby_declines_for_longer_each_time_until_its_faults_are_cleared() {
    both_ways(|start| {
        let node = Node::alone("node1");
        node.write("run/health", "0\n");
        let _service = start(&node);
        for seconds in [20, 40, 80, 160, 320, 320] {
            let before = node.read("log").len();
            ends(&node, &["decline", "switchover undone"], 0);
            assert!(
                node.read("log")[before..].contains(&format!("fault for {seconds} s: declined: switchover undone\n")),
                "{}",
                node.read("log")
            );
        }
        assert_eq!((node.read("run/health").as_str(), node.says("fault").as_str()), ("1\n", "declined: switchover undone"));
        assert_eq!(node.tells(&["check"]), "not healthy: fault: declined: switchover undone\n");
        ends(&node, &["clear-fault"], 0);
        ends(&node, &["check"], 0);
        ends(&node, &["decline"], 0);
        logs(&node, "fault for 20 s: declined: by hand");
        node.serving();
        node.refuses(&["decline"], "decline: refused: this node is Primary");
    });
}

#[test]
fn the_agent_of_an_earlier_unit_only_sleeps() {
    let node = Node::alone("node1");
    let (mut agent, _service) = (node.spawn(&["agent"]), started(&node));
    looks(&node, 2);
    assert!(agent.0.try_wait().unwrap().is_none());
}

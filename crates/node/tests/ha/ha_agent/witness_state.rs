//! Tests masters with witnesses that were wiped, restored from a snapshot or replaced, or that
//! belong to an earlier release.

use std::fs;

use super::*;

#[test]
fn a_wiped_witness_gives_no_vote_until_the_masters_are_in_sync() {
    let (witnesses, node) = master_with_lost_peer("Secondary");
    fs::remove_dir_all(witnesses.path("w1")).unwrap();
    witnesses.set_unreachable(2, true);
    assert_eq!(
        node.ha_stdout(&["votes"]),
        "127.0.0.1: ?\n127.0.0.2: no answer\n127.0.0.3: nobody\n"
    );
    assert!(node.ha_stdout(&["explain"]).contains("127.0.0.1 abstains"));
    assert!(node.ha_stdout(&["prove"]).contains("1 of 3 witnesses answer, no majority"));
    assert_fence_status(&node, 1);
    node.set_in_sync("Secondary/Primary");
    let _service = start_agent(&node);
    node.wait_until("it votes again", |n| n.ha_stdout(&["votes"]).starts_with("127.0.0.1: nobody"));
}

#[test]
fn a_restored_witness_gives_the_peer_no_vote_and_learns_the_holder_again() {
    let (witnesses, node, _service) = active_master_with_votes();
    node.wait_until("the revisions are saved", |n| {
        n.read("var/witness-revisions") == "127.0.0.1 1\n127.0.0.2 1\n127.0.0.3 1\n"
    });
    fs::write(witnesses.path("w1/mfs"), "- -\n0 votes\n").unwrap();
    // The peer has seen the same revisions, and reaches one witness that knows the holder.
    let peer = standby_with_lost_peer(&witnesses);
    peer.write("var/witness-revisions", &node.read("var/witness-revisions"));
    assert_fence_status(&peer, 1);
    assert_ne!(witnesses.vote_holder(1), "node2");
    witnesses.wait_until_all_vote_for(&node, "node1");
}

#[test]
fn a_wiped_witness_learns_the_holder_again_while_the_standby_has_no_disk() {
    let witnesses = WitnessSandbox::new(3);
    let node = witnesses.create_master("node1");
    node.set_drbd_state("cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----");
    let _service = start_agent(&node);
    witnesses.wait_until_all_vote_for(&node, "node1");
    fs::remove_dir_all(witnesses.path("w1")).unwrap();
    // The master notices the loss with its next checkpoint, within 35 seconds.
    wait_for_ticks(&node, 15);
    witnesses.wait_until_all_vote_for(&node, "node1");
}

#[test]
fn a_master_with_an_older_list_of_witnesses_gets_no_votes() {
    let (witnesses, node) = master_with_lost_peer("Secondary");
    node.add_settings("WITNESS_EPOCH=2");
    let service = start_agent(&node);
    let has_epoch = |number| {
        fs::read_to_string(witnesses.path(&format!("w{number}/mfs.node1.checkpoint")))
            .is_ok_and(|r| r.starts_with("2 "))
    };
    node.wait_until("the epoch is stored", |_| (1..=3).all(has_epoch));
    assert!(node.ha_stdout(&["report"]).contains("witness_list_outdated=no\n"));

    drop(service);
    node.add_settings("WITNESS_EPOCH=1");
    let _service = start_agent(&node);
    assert_fence_status(&node, 1);
    assert_eq!(witnesses.vote_holders(), ["-"; 3]);

    node.wait_until("it is reported", |n| {
        n.ha_stdout(&["report"]).contains("witness_list_outdated=yes\n")
    });
    node.set_peer_lost("Secondary");
    node.assert_refuses(&["seize", "THE-PEER-IS-DEAD"], "first run `mfsctl provision --limit ");
}

#[test]
fn witnesses_of_the_first_release_vote_and_confirm_checkpoints() {
    let witnesses = WitnessSandbox::with_script(
        include_str!("../../../../../tests/fixtures/released/mfs-witness"),
        3,
    );

    // This is the record that a newer witness leaves behind at a downgrade.
    fs::write(witnesses.path("w1/mfs"), "node2 token\n7 votes\n").unwrap();
    let node = witnesses.create_master("node1");
    node.set_peer_lost("Secondary");
    assert_eq!(
        node.ha_stdout(&["votes"]),
        "127.0.0.1: node2\n127.0.0.2: nobody\n127.0.0.3: nobody\n"
    );

    let _service = start_agent(&node);
    node.wait_until("a checkpoint is saved", |n| n.exists("var/checkpoint"));
    assert_fence_status(&node, 4);
    assert_eq!(witnesses.vote_holders(), ["node2", "node1", "node1"]);
}

#[test]
fn a_master_whose_votes_are_contested_stops_serving_and_raises_an_alert() {
    let (witnesses, node, _service) =
        active_master_with_votes_after(|node| fs::create_dir(node.path("alerts")).unwrap());
    witnesses.set_unreachable(2, true);
    fs::write(witnesses.path("w1/mfs"), "node2 token\n9 votes\n").unwrap();
    // The first check of the votes follows the loss of the peer after twelve seconds.
    wait_for_ticks(&node, 10);
    let has_alert = |n: &MasterSandbox| {
        n.list_dir("alerts")
            .iter()
            .any(|name| n.read(&format!("alerts/{name}")).contains("critical\nvotes-contested\n"))
    };
    node.wait_until("the alert is raised", has_alert);
    node.wait_until("it is unhealthy", |n| n.read("run/health") == "1\n");
}

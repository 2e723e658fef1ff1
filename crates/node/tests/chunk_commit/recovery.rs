//! Tests that replicas agree after a power cut, and that other damage stays detectable.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::cluster::{CREATE, TestCluster, TestServer, for_each_release, wait_until};
use super::wire::{self, BLOCK, Writer, pattern};

const STATUS_CRC_ERROR: u8 = 29;
const SIZE: usize = 4 * BLOCK;

/// Returns two chunkservers whose replicas of chunk 1 differ as after writes that have reached only
/// one of them. Both have the acknowledged first block, and the second replica is longer.
fn servers_with_differing_replicas(cluster: &TestCluster) -> ([TestServer<'_>; 2], Vec<Writer>) {
    let servers = [(); 2].map(|()| cluster.add_server(&["xfs"]));
    for server in &servers {
        assert_eq!(server.order(CREATE, 1, &[1]), 0);
    }

    let chain = servers.each_ref().map(|server| server.address);
    let writers = vec![
        Writer::open(&chain, 1, 1).write(0, &pattern(1, BLOCK)),
        servers[0].writer(1, 1).write(1, &pattern(2, 5000)),
        servers[1].writer(1, 1).write(2, &pattern(3, BLOCK + 70)),
    ];
    (servers, writers)
}

fn contents(server: &TestServer) -> Vec<u8> {
    wire::read(server.address, 1, 1, SIZE).unwrap()
}

#[test]
fn replicas_that_recover_together_agree() {
    for_each_release(|cluster| {
        let (mut servers, _writers) = servers_with_differing_replicas(cluster);
        let longer = contents(&servers[1]);
        servers.iter_mut().for_each(TestServer::cut_power);

        let hold = cluster.client_hold.lock();
        servers.iter_mut().for_each(TestServer::begin_start);
        for server in &servers {
            wait_until("it recovers", || server.counter("recovering") == 1);
            assert_eq!(server.holds(1, 1, &[0]), Err(wire::STATUS_NO_CHUNK));
        }
        drop(hold);

        for server in &servers {
            server.wait_for_scan();
            assert!(contents(server) == longer);
            assert_eq!(server.counter("recovering"), 0);
            server.wait_until_no_intent_is_left();
        }
    });
}

#[test]
fn a_replica_that_returns_later_copies_the_one_that_clients_may_have_read() {
    for_each_release(|cluster| {
        let ([mut early, mut late], _writers) = servers_with_differing_replicas(cluster);
        let shorter = contents(&early);
        early.cut_power();
        late.cut_power();

        // It remembers the comparison that is still due, also across a restart.
        early.start();
        early.stop_with(Signal::TERM);
        early.start();
        assert!(contents(&early) == shorter);

        late.start();
        assert!(contents(&late) == shorter);
        assert!(contents(&early) == shorter);
    });
}

#[test]
fn a_replica_copies_one_whose_chunkserver_has_kept_running() {
    for_each_release(|cluster| {
        let ([survivor, mut victim], writers) = servers_with_differing_replicas(cluster);
        victim.cut_power();
        drop(writers);
        let intent =
            survivor.disks[0].path.join(".write-intents").join(&survivor.disks[0].intents()[0]);
        wait_until("its checksums are flushed", || intent.metadata().unwrap().len() == 0);

        victim.start();

        assert!(contents(&victim) == contents(&survivor));
        assert_eq!(victim.holds(1, 1, &pattern(1, BLOCK)), Ok(true));
    });
}

#[test]
fn damage_to_a_chunk_that_was_not_being_written_is_still_detected() {
    for_each_release(|cluster| {
        let mut server = cluster.add_server(&["xfs"]);
        server.store(1, &pattern(1, SIZE));
        server.store(2, &pattern(2, SIZE));
        server.wait_until_no_intent_is_left();

        let _writer = server.writer(2, 1).write(0, &pattern(3, SIZE));
        server.cut_power();
        let damaged = File::options().write(true).open(server.disks[0].find(1, 1).unwrap());
        damaged.unwrap().write_all_at(b"rot", 20_000).unwrap();
        server.start();

        assert_eq!(server.holds(2, 1, &pattern(3, SIZE)), Ok(true));
        assert_eq!(server.holds(1, 1, &pattern(1, SIZE)), Err(STATUS_CRC_ERROR));
    });
}

#[test]
fn no_replica_changes_before_all_have_their_intent() {
    for_each_release(|cluster| {
        let servers = [(); 2].map(|()| cluster.add_server(&["xfs"]));
        let chain = servers.each_ref().map(|server| server.address);
        for server in &servers {
            server.store(1, &pattern(1, BLOCK));
        }
        servers.iter().for_each(TestServer::wait_until_no_intent_is_left);

        for (slow, other) in [(&servers[0], &servers[1]), (&servers[1], &servers[0])] {
            let before = wire::read(other.address, 1, 1, BLOCK).unwrap();
            let after = pattern(before[0], BLOCK);
            let injection = slow.inject("fsync", "delay_enter=2s");
            let mut writer = Writer::open(&chain, 1, 1);
            writer.send(0, &after);

            wait_until("both store it", || {
                servers.iter().all(|s| !s.disks[0].intents().is_empty())
            });
            thread::sleep(Duration::from_millis(300));
            assert_eq!(other.holds(1, 1, &before), Ok(true));

            assert_eq!(writer.wait(), Ok(()));
            assert_eq!(other.holds(1, 1, &after), Ok(true));
            writer.finish();
            drop(injection);
            servers.iter().for_each(TestServer::wait_until_no_intent_is_left);
        }
    });
}

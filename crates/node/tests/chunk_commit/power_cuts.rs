//! Cuts the power right after each kind of acknowledgement.

use rustix::process::Signal;

use super::cluster::{
    CREATE, DUPLICATE, LOCAL_SPLIT, REPLICATE, SET_VERSION, TRUNCATE, TestCluster, TestServer,
    for_each_release, shell, wait_until,
};
use super::wire::{self, BLOCK, STATUS_NO_CHUNK, pattern};

/// It ends within a block.
const SIZE: usize = 3 * BLOCK + 1000;

fn restart_after_power_cut(server: &mut TestServer) {
    server.cut_power();
    server.start();
}

fn check_every_operation(cluster: &TestCluster, file_system: &'static str) {
    let mut server = cluster.add_server(&[file_system]);
    let (first, second) = (pattern(1, SIZE), pattern(2, SIZE));

    assert_eq!(server.order(CREATE, 1, &[1]), 0);
    restart_after_power_cut(&mut server);
    assert_eq!(server.holds(1, 1, &[0; SIZE]), Ok(true), "created");

    for (content, step) in [(&first, "appended"), (&second, "overwritten")] {
        let _writer = server.writer(1, 1).write(0, content);
        restart_after_power_cut(&mut server);
        assert_eq!(server.holds(1, 1, content), Ok(true), "{step}");
    }

    assert_eq!(server.order(SET_VERSION, 1, &[2, 1]), 0);
    restart_after_power_cut(&mut server);
    assert_eq!(server.holds(1, 2, &second), Ok(true), "new version");

    assert_eq!(server.order(DUPLICATE, 2, &[1, 0, 1, 2]), 0);
    restart_after_power_cut(&mut server);
    assert_eq!(server.holds(2, 1, &second), Ok(true), "duplicated");

    assert_eq!(server.order(TRUNCATE, 1, &[100, 3, 2]), 0);
    restart_after_power_cut(&mut server);
    let truncated = [&second[..100], &[0; SIZE]].concat();
    assert_eq!(server.holds(1, 3, &truncated), Ok(true), "truncated");

    server.wait_until_no_intent_is_left();
}

#[test]
fn every_acknowledged_operation_survives_on_xfs() {
    for_each_release(|cluster| check_every_operation(cluster, "xfs"));
}

#[test]
fn every_acknowledged_operation_survives_on_ext4() {
    for_each_release(|cluster| check_every_operation(cluster, "ext4"));
}

#[test]
fn every_acknowledged_operation_survives_on_another_file_system() {
    for_each_release(|cluster| check_every_operation(cluster, "overlay"));
}

/// Shows that the power cut of these tests loses data.
#[test]
fn without_the_library_an_acknowledged_write_is_lost() {
    for_each_release(|cluster| {
        let mut server = cluster.add_server(&["xfs"]);
        server.store(1, &pattern(1, SIZE));
        server.wait_until_no_intent_is_left();
        server.stop_with(Signal::TERM);
        server.has_library = false;
        server.start();

        let _writer = server.writer(1, 1).write(0, &pattern(2, SIZE));
        restart_after_power_cut(&mut server);

        assert_eq!(server.holds(1, 1, &pattern(1, SIZE)), Ok(true));
    });
}

#[test]
fn every_replica_of_a_chain_and_a_replicated_one_survive() {
    for_each_release(|cluster| {
        let mut servers = [(); 3].map(|()| cluster.add_server(&["xfs"]));
        let content = pattern(1, 70 * BLOCK + 5);
        for server in &servers {
            assert_eq!(server.order(CREATE, 1, &[1]), 0);
        }
        servers[0].store(2, &content);

        let chain = servers.each_ref().map(|server| server.address);
        let _writer = wire::Writer::open(&chain, 1, 1).write(0, &content);
        let source = [&1_u32.to_be_bytes()[..], &wire::encode_address(chain[0])].concat();
        servers[2].send_order(REPLICATE, 2, &source);
        assert_eq!(servers[2].wait_for_packet(REPLICATE + 1).pop(), Some(0));
        servers.iter_mut().rev().for_each(TestServer::cut_power);

        // Each runs alone, so that it cannot copy what it has lost.
        for server in &mut servers {
            server.start();
            assert_eq!(server.holds(1, 1, &content), Ok(true));
            server.stop_with(Signal::KILL);
        }
        servers[2].start();
        assert_eq!(servers[2].holds(2, 1, &content), Ok(true));
    });
}

#[test]
fn the_parts_of_erasure_coding_survive() {
    for_each_release(|cluster| {
        if !cluster.is_version_4 {
            return;
        }
        let mut server = cluster.add_server(&["xfs"]);
        let content = pattern(1, 8 * BLOCK);
        server.store(1, &content);

        // The first two of eight data parts, each of which gets four blocks in turn.
        assert_eq!(server.order(LOCAL_SPLIT, 1, &[1, 0b11]), 0);
        restart_after_power_cut(&mut server);

        for (part, blocks) in (0x20_u64..).zip(content.chunks(4 * BLOCK)) {
            assert_eq!(server.holds(part << 56 | 1, 1, blocks), Ok(true), "part {part:x}");
        }
    });
}

#[test]
fn a_replica_that_has_moved_to_another_disk_survives_exactly_once() {
    for_each_release(|cluster| {
        let mut server = cluster.add_stopped_server(&["xfs", "xfs"]);
        server.configure(&["", "<"]);
        server.start();
        server.store(1, &pattern(1, SIZE));
        server.stop_with(Signal::TERM);

        server.configure(&["<", ""]);
        server.start();
        wait_until("the replica has moved", || server.disks[0].find(1, 1).is_none());
        let _writer = server.writer(1, 1).write(1, &pattern(2, BLOCK));
        restart_after_power_cut(&mut server);

        let mut expected = pattern(1, SIZE);
        expected[BLOCK..2 * BLOCK].copy_from_slice(&pattern(2, BLOCK));
        assert_eq!(server.holds(1, 1, &expected), Ok(true));
        assert_eq!(server.disks[0].find(1, 1), None);
    });
}

#[test]
fn a_duplicate_that_was_interrupted_is_deleted() {
    for_each_release(|cluster| {
        let mut server = cluster.add_server(&["xfs"]);
        server.store(1, &pattern(1, 100 * BLOCK));

        let injection = server.inject("pwrite64", "delay_enter=200ms");
        server.send_order(DUPLICATE, 2, &[1_u32, 0, 1, 1].map(u32::to_be_bytes).concat());
        wait_until("a part is copied", || {
            server.disks[0].find(2, 1).is_some_and(|file| file.metadata().unwrap().len() > 100_000)
        });
        shell(&format!("sync -f {}", server.disks[0].path.display()));
        server.cut_power();
        drop(injection);
        assert!(server.disks[0].find(2, 1).is_some());

        server.start();
        assert_eq!(server.holds(2, 1, &[0]), Err(STATUS_NO_CHUNK));
        assert_eq!(server.holds(1, 1, &pattern(1, 100 * BLOCK)), Ok(true));
    });
}

#[test]
fn a_change_of_the_version_that_was_interrupted_leaves_a_readable_replica() {
    for_each_release(|cluster| {
        let mut server = cluster.add_server(&["xfs"]);
        server.store(1, &pattern(1, SIZE));
        server.wait_until_no_intent_is_left();

        // A truncation renames the file before it writes the version into the header.
        let injection = server.inject("pwrite64", "delay_enter=3s");
        server.send_order(TRUNCATE, 1, &[100_u32, 2, 1].map(u32::to_be_bytes).concat());
        wait_until("it is renamed", || server.disks[0].find(1, 2).is_some());
        shell(&format!("sync -f {}", server.disks[0].path.display()));
        server.cut_power();
        drop(injection);

        server.start();
        assert_eq!(server.holds(1, 2, &pattern(1, 100)), Ok(true));
    });
}

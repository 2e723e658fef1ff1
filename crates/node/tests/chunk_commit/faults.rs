//! Tests disks that are slow, full or fail to flush.

use std::fs;
use std::time::{Duration, Instant};

use super::cluster::{CHUNK_DAMAGED, CREATE, SET_VERSION, for_each_release};
use super::wire::{self, BLOCK, STATUS_IO_ERROR, STATUS_NO_SPACE, pattern};

#[test]
fn a_failed_flush_is_an_error_and_is_never_repeated() {
    for_each_release(|cluster| {
        let server = cluster.add_server(&["xfs"]);
        assert_eq!(server.order(CREATE, 1, &[1]), 0);
        let mut writer = server.writer(1, 1).write(0, &pattern(1, BLOCK));

        let injection = server.inject("fdatasync", "error=EIO");
        writer.send(1, &pattern(2, BLOCK));
        assert_eq!(writer.wait(), Err(STATUS_IO_ERROR));
        drop(injection);

        assert_eq!(server.writer(1, 1).wait(), Err(STATUS_IO_ERROR));
        drop(writer);
        assert_eq!(server.wait_for_packet(CHUNK_DAMAGED)[..8], 1_u64.to_be_bytes());
        assert_eq!(server.counter("flush_errors"), 1);
    });
}

#[test]
fn the_master_learns_of_a_failed_flush() {
    for_each_release(|cluster| {
        let server = cluster.add_server(&["xfs"]);
        assert_eq!(server.order(CREATE, 1, &[1]), 0);

        let _injection = server.inject("fsync", "error=EIO");

        assert_eq!(server.order(SET_VERSION, 1, &[2, 1]), STATUS_IO_ERROR);
        assert_eq!(server.order(CREATE, 2, &[1]), STATUS_IO_ERROR);
    });
}

#[test]
fn a_disk_without_space_for_an_intent_keeps_its_replica() {
    for_each_release(|cluster| {
        let server = cluster.add_server(&["xfs"]);
        server.store(1, &pattern(1, BLOCK));
        server.wait_until_no_intent_is_left();

        let injection = server.inject("ftruncate", "error=ENOSPC");
        assert_eq!(server.writer(1, 1).wait(), Err(STATUS_NO_SPACE));
        assert_eq!(server.order(SET_VERSION, 1, &[2, 1]), 0);
        assert_eq!(server.writer(1, 2).wait(), Err(STATUS_NO_SPACE));
        drop(injection);

        // Nor does it matter if the directory could not be created.
        fs::remove_dir_all(server.disks[0].path.join(".write-intents")).unwrap();
        server.writer(1, 2).write(0, &pattern(2, BLOCK)).finish();
        assert_eq!(server.holds(1, 2, &pattern(2, BLOCK)), Ok(true));
    });
}

#[test]
fn a_slow_flush_covers_all_blocks_and_keeps_the_client_and_the_master_waiting() {
    for_each_release(|cluster| {
        let server = cluster.add_server(&["xfs"]);
        assert_eq!(server.order(CREATE, 1, &[1]), 0);
        let mut writer = server.writer(1, 1).write(0, &[]);
        let _injection = server.inject("fdatasync", "delay_exit=2500ms");
        let flushes_before = server.counter("flushes");

        writer.send(0, &pattern(1, 60 * BLOCK));
        let sent_at = Instant::now();
        assert_eq!(server.order(CREATE, 2, &[1]), 0, "another chunk does not wait");

        // A client of MooseFS 3.0 gives up after two seconds of silence.
        writer.stream.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
        wire::send(&writer.stream, 0, &[]).unwrap();
        assert_eq!(writer.wait(), Ok(()));

        assert!(sent_at.elapsed() > Duration::from_secs(2));
        let flushes = server.counter("flushes") - flushes_before;
        assert!(flushes <= 5, "{flushes} flushes for 60 blocks and a new chunk");
    });
}

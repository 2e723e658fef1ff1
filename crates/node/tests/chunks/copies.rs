//! Tests `chunks copied`, `chunks emptied` and `chunks whole`, which decide by the master's chunk
//! counters.

use std::fs;
use std::sync::atomic::Ordering;

use crate::chunks::sandbox::{
    CHUNKS_MATRIX, ChunksSandbox, chunk_counter_table, empty_counters_response,
    start_counting_daemon,
};

/// Starts a fake master and returns its port. It reports seven chunks for each pair of goal and
/// number of copies. Its second table does not count copies on disks that are marked for removal.
fn start_master_with_counters(
    all: &[(usize, usize)],
    without_marked_disks: &[(usize, usize)],
) -> u16 {
    let tables =
        [vec![0], chunk_counter_table(7, all), chunk_counter_table(7, without_marked_disks)]
            .concat();
    start_counting_daemon(CHUNKS_MATRIX, move |_| tables.clone()).0
}

#[test]
fn copied_succeeds_only_when_every_chunk_has_its_copies() {
    let node = ChunksSandbox::new();
    let copied = |port: u16| node.run_chunks("copied", port, &[]);
    // Deleted chunks have the goal 0.
    assert_eq!(
        copied(start_master_with_counters(
            &[(0, 0), (0, 3), (1, 1), (2, 2), (2, 5), (10, 10)],
            &[(2, 1)]
        )),
        Ok(())
    );

    for lacking in [(1, 0), (2, 1), (10, 9)] {
        assert!(
            copied(start_master_with_counters(&[(3, 3), lacking], &[(2, 1)]))
                .unwrap_err()
                .starts_with("chunks lack copies"),
            "{lacking:?}"
        );
    }

    assert!(copied(node.closed_port()).unwrap_err().contains("does not tell"));
    let (counts, request_count) =
        start_counting_daemon(CHUNKS_MATRIX, |before| empty_counters_response(before == 0));
    assert_eq!((copied(counts), request_count.load(Ordering::SeqCst)), (Ok(()), 2));
}

#[test]
fn emptied_succeeds_only_when_no_chunk_needs_the_marked_disk() {
    let node = ChunksSandbox::new();
    let disk = node.path_string("disk");
    let refused = |port: u16| {
        let stderr =
            node.run_chunks("emptied", port, &["node3", &node.path_string("none"), &disk]).err();
        stderr
            .inspect(|stderr| {
                assert!(stderr.contains(&format!("`mfsctl disk remove node3 {disk}`")), "{stderr}")
            })
            .is_some()
    };

    fs::create_dir_all(node.path("disk/0A")).unwrap();
    assert!(!refused(node.closed_port()), "there are no chunks");
    fs::write(node.path("disk/0A/chunk_000000000000000A_00000001.mfs"), "").unwrap();
    assert!(refused(node.closed_port()), "nobody can tell");
    assert!(
        !refused(start_master_with_counters(&[(2, 3), (3, 2)], &[(2, 2), (3, 2)])),
        "the chunks that lack copies have none there"
    );
    assert!(refused(start_master_with_counters(&[(1, 1)], &[(1, 0)])), "the only copy");
    assert!(refused(start_master_with_counters(&[(2, 2)], &[(2, 1)])));
    assert!(refused(start_master_with_counters(&[(4, 3)], &[(4, 2)])), "they would lack more");
}

/// Chunkservers scan their disks after a power cut, which may take longer than any fixed limit.
#[test]
fn missing_chunks_are_waited_for_as_long_as_some_come_back() {
    let node = ChunksSandbox::new();
    let waited = |missing: &'static [u8]| {
        let answer = move |before: usize| {
            [
                vec![0],
                chunk_counter_table(missing[before.min(missing.len() - 1)], &[(2, 0)]),
                chunk_counter_table(0, &[]),
            ]
            .concat()
        };
        let (port, request_count) = start_counting_daemon(CHUNKS_MATRIX, answer);
        node.run_chunks("whole", port, &["3"]).map(|()| request_count.load(Ordering::SeqCst))
    };

    assert_eq!(waited(&[5, 4, 3, 2, 1, 0]), Ok(7), "none is missing twice in a row");
    let stderr = waited(&[3]).unwrap_err();
    assert!(
        stderr.starts_with("3 chunks are still missing, and none came back for 3 s"),
        "{stderr}"
    );
    assert!(
        node.run_chunks("whole", node.closed_port(), &["0"])
            .unwrap_err()
            .contains("does not report its chunks after 0 s")
    );
}

#[test]
fn the_master_decides_about_a_marked_disk_that_cannot_be_read() {
    let node = ChunksSandbox::new();
    // Opening this link fails with an error other than "not found".
    std::os::unix::fs::symlink("disk", node.path("disk")).unwrap();
    let emptied =
        |port: u16| node.run_chunks("emptied", port, &["node3", &node.path_string("disk")]);
    assert!(
        emptied(start_master_with_counters(&[(1, 1)], &[(1, 0)]))
            .unwrap_err()
            .contains("lack copies elsewhere")
    );
    assert_eq!(
        emptied(start_master_with_counters(&[(2, 2)], &[(2, 2)])),
        Ok(()),
        "a dead disk can be given up"
    );
}

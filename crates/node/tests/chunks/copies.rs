//! What the master's counters of chunks tell.

use std::fs;
use std::sync::atomic::Ordering;

use crate::sandbox::{MATRIX, Node, answering, coming, table};

/// Chunks by wanted and present copies; those on marked disks do not count in the second table.
fn master(all: &[(usize, usize)], others: &[(usize, usize)]) -> u16 {
    let tables = [vec![0], table(7, all), table(7, others)].concat();
    answering(MATRIX, move |_| tables.clone()).0
}

#[test]
fn another_chunkserver_may_be_away_when_every_chunk_has_its_copies() {
    let node = Node::new();
    let copied = |port: u16| node.chunks("copied", port, &[]);
    // No copy is wanted of what was deleted.
    assert_eq!(copied(master(&[(0, 0), (0, 3), (1, 1), (2, 2), (2, 5), (10, 10)], &[(2, 1)])), Ok(()));
    for lacking in [(1, 0), (2, 1), (10, 9)] {
        assert!(copied(master(&[(3, 3), lacking], &[(2, 1)])).unwrap_err().starts_with("chunks lack copies"), "{lacking:?}");
    }
    assert!(copied(node.closed()).unwrap_err().contains("does not tell"));
    let (counts, asked) = answering(MATRIX, |before| coming(before == 0));
    assert_eq!((copied(counts), asked.load(Ordering::SeqCst)), (Ok(()), 2));
}

#[test]
fn a_marked_disk_is_given_up_only_when_no_chunk_needs_it() {
    let node = Node::new();
    let disk = node.text("disk");
    let refused = |port: u16| {
        let said = node.chunks("emptied", port, &["node3", &node.text("none"), &disk]).err();
        said.inspect(|said| assert!(said.contains(&format!("`mfsctl disk remove node3 {disk}`")), "{said}")).is_some()
    };
    fs::create_dir_all(node.path("disk/0A")).unwrap();
    assert!(!refused(node.closed()), "there are no chunks");
    fs::write(node.path("disk/0A/chunk_000000000000000A_00000001.mfs"), "").unwrap();
    assert!(refused(node.closed()), "nobody can tell");
    assert!(!refused(master(&[(2, 3), (3, 2)], &[(2, 2), (3, 2)])), "the chunks that lack copies have none there");
    assert!(refused(master(&[(1, 1)], &[(1, 0)])), "the only copy");
    assert!(refused(master(&[(2, 2)], &[(2, 1)])));
    assert!(refused(master(&[(4, 3)], &[(4, 2)])), "they would lack more");
}

/// Chunkservers read their disks after a power cut, which may take longer than any limit.
#[test]
fn missing_chunks_are_waited_for_as_long_as_some_come_back() {
    let node = Node::new();
    let waited = |missing: &'static [u8]| {
        let answer = move |before: usize| [vec![0], table(missing[before.min(missing.len() - 1)], &[(2, 0)]), table(0, &[])].concat();
        let (port, asked) = answering(MATRIX, answer);
        node.chunks("whole", port, &["3"]).map(|()| asked.load(Ordering::SeqCst))
    };
    assert_eq!(waited(&[5, 4, 3, 2, 1, 0]), Ok(7), "none is missing twice in a row");
    let said = waited(&[3]).unwrap_err();
    assert!(said.starts_with("3 chunks are still missing, and none came back for 3 s"), "{said}");
    assert!(node.chunks("whole", node.closed(), &["0"]).unwrap_err().contains("does not report its chunks after 0 s"));
}

#[test]
fn the_master_decides_about_a_marked_disk_that_cannot_be_read() {
    let node = Node::new();
    // Opening this link fails with an error other than "not found".
    std::os::unix::fs::symlink("disk", node.path("disk")).unwrap();
    let emptied = |port: u16| node.chunks("emptied", port, &["node3", &node.text("disk")]);
    assert!(emptied(master(&[(1, 1)], &[(1, 0)])).unwrap_err().contains("lack copies elsewhere"));
    assert_eq!(emptied(master(&[(2, 2)], &[(2, 2)])), Ok(()), "a dead disk can be given up");
}

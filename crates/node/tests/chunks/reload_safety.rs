//! Tests `chunks spared`, which refuses a reload that would delete chunks.
//!
//! On a reload, MooseFS before 3.0.104 takes the chunks of a disk that it only flagged as damaged
//! for duplicates of themselves.

use crate::chunks::sandbox::{
    ChunksSandbox, HDD_LIST, single_disk_response, start_counting_daemon,
};

/// Returns the error with which a reload of the chunkserver at `port` is refused, or `None` if the
/// reload is safe.
fn reload_refusal(node: &ChunksSandbox, port: u16) -> Option<String> {
    node.run_chunks("spared", port, &[]).err().inspect(|stderr| {
        assert!(stderr.contains("First run `systemctl restart moosefs-chunkserver`"), "{stderr}")
    })
}

#[test]
fn a_reload_that_would_delete_chunks_is_refused() {
    let node = ChunksSandbox::new();
    let existing = &node.path_string("");
    let gone = &node.path_string("no/such/disk/");
    for (path, flags, chunks, harmless) in [
        (existing, 2, 7, false),
        (existing, 3, 7, false),
        (existing, 1, 7, true),
        (existing, 2, 0, true),
        (gone, 2, 7, true),
    ] {
        let disk = single_disk_response(path, flags, chunks);
        let refused =
            reload_refusal(&node, start_counting_daemon(HDD_LIST, move |_| disk.clone()).0);
        assert_eq!(refused.is_none(), harmless, "{path} {flags} {chunks}: {refused:?}");
    }
}

/// Its configuration file may already have another port, or it may listen on an address other than
/// the node's.
#[test]
fn chunkserver_is_queried_at_the_socket_where_it_actually_listens() {
    let node = ChunksSandbox::new();
    assert_eq!(reload_refusal(&node, node.closed_port()), None, "it does not run");
    let disk = single_disk_response(&node.path_string(""), 2, 7);
    let (chunkserver_port, _) = start_counting_daemon(HDD_LIST, move |_| disk.clone());
    for (address, port, reason) in [
        ("127.0.0.1", chunkserver_port, "is out of use"),
        ("*", chunkserver_port, "is out of use"),
        ("127.0.0.1", node.closed_port(), "does not report the state"),
    ] {
        node.fake_program("ss", &format!(r#"echo 'LISTEN 0 100 {address}:{port} 0.0.0.0:* users:(("mfschunkserver",pid=7,fd=9))'"#));
        let refused = reload_refusal(&node, node.closed_port()).unwrap();
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn a_chunkserver_does_not_count_as_stopped_when_sockets_cannot_be_listed() {
    let node = ChunksSandbox::new();
    node.fake_program("ss", "exit 1");
    assert!(
        reload_refusal(&node, node.closed_port()).unwrap().contains("does not report the state")
    );
}

//! MooseFS before 3.0.104 takes the chunks of a disk that it only flagged as damaged for duplicates of themselves.

use crate::sandbox::{DISKS, Node, answering, one_disk};

/// What a reload of the chunkserver at that port is refused with.
fn spared(node: &Node, port: u16) -> Option<String> {
    node.chunks("spared", port, &[])
        .err()
        .inspect(|said| assert!(said.contains("First run `systemctl restart moosefs-chunkserver`"), "{said}"))
}

#[test]
fn a_reload_that_would_delete_chunks_is_refused() {
    let node = Node::new();
    let (there, gone) = (&node.text(""), &node.text("no/such/disk/"));
    for (path, flags, chunks, harmless) in
        [(there, 2, 7, false), (there, 3, 7, false), (there, 1, 7, true), (there, 2, 0, true), (gone, 2, 7, true)]
    {
        let disk = one_disk(path, flags, chunks);
        let refused = spared(&node, answering(DISKS, move |_| disk.clone()).0);
        assert_eq!(refused.is_none(), harmless, "{path} {flags} {chunks}: {refused:?}");
    }
}

/// Its file has another port already, or it listens on another address than the node's.
#[test]
fn a_chunkserver_is_asked_about_its_disks_where_it_listens() {
    let node = Node::new();
    assert_eq!(spared(&node, node.closed()), None, "it does not run");
    let disk = one_disk(&node.text(""), 2, 7);
    let (own, _) = answering(DISKS, move |_| disk.clone());
    for (address, port, why) in
        [("127.0.0.1", own, "is out of use"), ("*", own, "is out of use"), ("127.0.0.1", node.closed(), "does not report the state")]
    {
        node.program("ss", &format!(r#"echo 'LISTEN 0 100 {address}:{port} 0.0.0.0:* users:(("mfschunkserver",pid=7,fd=9))'"#));
        let refused = spared(&node, node.closed()).unwrap();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn a_chunkserver_does_not_count_as_stopped_when_sockets_cannot_be_listed() {
    let node = Node::new();
    node.program("ss", "exit 1");
    assert!(spared(&node, node.closed()).unwrap().contains("does not report the state"));
}

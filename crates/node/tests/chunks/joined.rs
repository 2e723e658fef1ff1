//! The wait for chunkservers.

use crate::sandbox::{HERE, Node, captured, serve};

fn joined(servers: &[&str], port: u16, log: &str) -> Result<(), String> {
    let node = Node::new();
    node.program("journalctl", &format!("echo '{log}'"));
    node.chunks("joined", port, &[&["0"], servers].concat())
}

#[test]
fn joined_chunkservers_are_told_from_missing_ones() {
    for version in ["3.0.117", "4.59.2"] {
        let port = serve(HERE, move |command, payload| captured(version, command, payload));
        assert_eq!(joined(&["cs1=10.45.0.2", "cs1=10.45.0.9,10.45.0.2"], port, ""), Ok(()), "{version}");
        // Two that are known and away, and one never seen.
        let text = joined(&["cs1=10.45.0.2", "cs2=10.45.0.3", "cs3=10.45.0.4", "cs9=10.45.0.20"], port, "nothing of note").unwrap_err();
        assert_eq!(text, "not connected after 0 s: cs2 (10.45.0.3) cs3 (10.45.0.4) cs9 (10.45.0.20)\n", "{version}");
        let text = joined(&["cs9=10.45.0.20"], port, "mfsmaster: access denied - check password").unwrap_err();
        assert!(text.ends_with("its AUTH_CODE is different\nmfsmaster: access denied - check password\n"), "{text}");
        assert!(text.contains("connected from other addresses: 10.45.0.2; if one of them is missing above"), "{version}: {text}");
    }
    let node = Node::new();
    let port = node.closed();
    assert!(joined(&["cs1=10.45.0.2"], port, "").unwrap_err().contains(&format!("the master does not answer on 127.0.0.1:{port}")));
}

#[test]
fn the_master_is_found_by_its_name() {
    let (node, port) = (Node::new(), serve(HERE, |command, payload| captured("3.0.117", command, payload)));
    node.program("getent", "[ \"$*\" = 'ahostsv4 mfsmaster' ] && echo '127.0.0.1 STREAM mfsmaster'");
    let finds = |name: &str| node.run("chunks", &["joined", name, &port.to_string(), "0", "cs1=10.45.0.2"]).status.success();
    assert!(finds("mfsmaster") && !finds("another"));
}

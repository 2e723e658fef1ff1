//! The trial of a backup tells what mfsmaster made of it; mfsctl judges that.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::sandbox::{Node, with_each};

fn verify(node: &Node, seconds: &str) -> Result<String, String> {
    fs::create_dir_all(node.path("trial/data")).unwrap();
    // The real one works as another user.
    fs::set_permissions(node.path(""), fs::Permissions::from_mode(0o755)).unwrap();
    node.with("metadata-dirs/m1.crash2", "trial/data");
    fs::remove_file(node.path("trial/data/metadata.mfs.back.1")).unwrap();
    node.ran(&["verify", &node.text("trial"), seconds])
}

#[test]
fn a_backup_restores_to_the_version_of_its_last_change() {
    with_each(|node| {
        let told = verify(node, "600").unwrap();
        let head = "head|4d46534d20322e3000000000000000cb6b02c020d883eb1c|sealed";
        assert!(told.starts_with("rc|0\nmfsmaster|3.0.") && told.contains(&format!("\n{head}\n@log\n")), "{told}");
    });
}

#[test]
fn how_mfsmaster_ended_is_told_with_its_last_words() {
    for (body, seconds, status, log) in [
        ("printf 'progress\\rhole in change files\\n' >&2; exit 1", "600", 1, "progress\nhole in change files\n"),
        ("kill -ABRT $$", "600", 134, ""),
        ("exec sleep 600", "1", 124, ""),
        (":", "600", 0, ""),
    ] {
        let node = Node::new();
        node.program("mfsmaster", &format!("#!/bin/sh\n[ \"$1\" != -v ] || {{ echo 'version: 3.0.117-1'; exit 0; }}\n{body}\n"));
        assert_eq!(verify(&node, seconds).unwrap(), format!("rc|{status}\nmfsmaster|3.0.117-1\n@log\n{log}"), "{body}");
    }
}

#[test]
fn a_node_without_a_mfsmaster_that_runs_says_nothing_of_the_backup() {
    let node = Node::new();
    node.program("mfsmaster", "#!/bin/sh\necho 'no libz'; exit 127\n");
    assert_eq!(verify(&node, "600").unwrap_err(), "mfsmaster does not report its version here (no libz)\n");
}

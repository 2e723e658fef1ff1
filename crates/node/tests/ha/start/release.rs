//! Another release of MooseFS, which nobody asked to start: its metadata are kept first where there is no way back.

use super::metadata::node_with;
use crate::sandbox::{Node, text};

/// A node whose mfsmaster is of this release, in front of metadata that another one left.
fn node(release: &str, before: &str) -> Node {
    let node = node_with("m1.crash2");
    installs(&node, release);
    std::fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
    node.write("data/.mfs-ha/release", &format!("{before}\n"));
    // Its changes are in the metadata.
    node.write("data/mfs/changelog.7.mfs", "1: 1795342400|ACCESS(1)\n");
    node
}

fn installs(node: &Node, release: &str) {
    node.write("bin/mfsmaster", &format!("#!/bin/sh\necho 'version: {release}-1 ; build: 1341'\n"));
}

/// What a start says.
fn start(node: &Node) -> String {
    let out = node.ha(&["before-master"]);
    assert!(out.status.success(), "{}", text(&out.stderr));
    text(&out.stderr)
}

#[test]
fn the_metadata_are_kept_before_a_release_without_a_way_back() {
    let node = node("4.59.2", "3.0.118");
    std::fs::create_dir_all(node.path("var/before-3.0.97")).unwrap();
    let said = start(&node);
    assert_eq!(node.names("var/before-3.0.118"), ["SHA256SUMS", "changelog.0.mfs", "metadata.mfs.back"]);
    assert!(!node.exists("var/before-3.0.97"), "one is enough");
    assert!(said.contains("4.59.2 starts, 3.0.118 served before and cannot read"), "{said}");
    assert_eq!(node.read("data/.mfs-ha/release"), "4.59.2\n");
    assert!(node.read("var/release").starts_with("4.59.2 "));
    // The next start finds what the new one stored.
    let kept = std::fs::read(node.path("var/before-3.0.118/changelog.0.mfs")).unwrap();
    node.write("data/mfs/changelog.0.mfs", &(node.read("data/mfs/changelog.0.mfs") + "203: 1795342933|ACCESS(1)\n"));
    assert!(!start(&node).contains("served before"));
    assert_eq!(std::fs::read(node.path("var/before-3.0.118/changelog.0.mfs")).unwrap(), kept);
}

/// mfsmaster cannot start from version 2497.
#[test]
fn earlier_metadata_are_kept_with_all_changes_since() {
    let node = node("4.59.2", "3.0.118");
    let whole = std::fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    for (name, number, from, to) in [("metadata.mfs.back.1", 1, 2400_u64, 2497), ("metadata.mfs.back", 0, 2497, 2500)] {
        std::fs::write(node.path("data/mfs").join(name), [&whole[..8], &from.to_be_bytes(), &whole[16..]].concat()).unwrap();
        let changes: String = (from..to).map(|id| format!("{id}: 1795342400|ACCESS(1)\n")).collect();
        node.write(&format!("data/mfs/changelog.{number}.mfs"), &changes);
    }
    start(&node);
    assert_eq!(node.names("var/before-3.0.118"), ["SHA256SUMS", "changelog.0.mfs", "changelog.1.mfs", "metadata.mfs.back.1"]);
}

#[test]
fn a_release_that_the_one_before_can_follow_is_only_told() {
    let node = node("3.0.118", "3.0.117");
    assert!(start(&node).contains("MooseFS 3.0.118 starts, 3.0.117 served before\n"));
    assert!(!node.exists("var/before-3.0.117"));
}

/// Somebody has to serve.
#[test]
fn without_room_it_starts_all_the_same() {
    let node = node("4.59.2", "3.0.118");
    let earlier = "mkdir \"$S/var/before-3.0.97\"; mv \"$S/var/filler\" \"$S/var/before-3.0.97\"";
    let said = node.with_full("var", 256, &format!("{earlier}; $HA before-master 2>&1; ls \"$S/var\""));
    assert!(said.contains("are not kept: ") && said.contains(" has 0 MiB free"), "{said}");
    assert!(said.contains("start option: -a"), "{said}");
    let copies: Vec<&str> = said.lines().filter(|line| line.starts_with("before-")).collect();
    assert_eq!(copies, ["before-3.0.97"], "it would not have made room");
}

/// Packages are replaced under a mfsmaster that runs on, for months.
#[test]
fn the_release_that_runs_is_noted_not_the_installed_one() {
    let node = Node::active();
    installs(&node, "4.59.2");
    node.write("main-pid", "5000000\n");
    node.write("proc/5000000/exe", "#!/bin/sh\necho 'version: 3.0.118-1 ; build: 1341'\n");
    node.executable("proc/5000000/exe");
    let _service = node.service();
    node.notify("master");
    node.until("it is noted", |n| n.exists("data/.mfs-ha/release"));
    assert_eq!(node.read("data/.mfs-ha/release"), "3.0.118\n", "{}", node.read("log"));
}

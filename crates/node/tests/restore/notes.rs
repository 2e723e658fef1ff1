//! What a node notes of restores. mfsctl reads these files by their names.

use std::fs;
use std::time::{Duration, SystemTime};

use crate::sandbox::Node;

fn begin(node: &Node, run: &str) {
    assert_eq!(node.ran(&["begin", &node.text("home"), run, "target=node1"]).unwrap(), "");
}

fn finish(node: &Node, run: &str, how: &str) {
    assert_eq!(node.ran(&["finish", &node.text("home"), run, how]).unwrap(), "");
}

fn note(node: &Node, name: &str) -> Option<String> {
    fs::read_to_string(node.path("home").join(name)).ok()
}

#[test]
fn a_restore_is_under_way_until_it_ends_and_one_that_ends_elsewhere_is_missed() {
    let node = Node::new();
    begin(&node, "first");
    assert_eq!((note(&node, "first/plan").unwrap(), note(&node, "under-way").unwrap()), ("target=node1\n".into(), "first\n".into()));
    for dir in ["scratch", "volume.new", "volume"] {
        fs::create_dir(node.path("home/first").join(dir)).unwrap();
    }
    finish(&node, "first", "ended");
    assert!(note(&node, "under-way").is_none() && note(&node, "first/ended").unwrap().ends_with(" ended\n"));
    assert_eq!(["scratch", "volume.new", "volume"].map(|dir| node.path("home/first").join(dir).exists()), [false, false, true]);
    // It is run again: what was heard since will be given up, too.
    fs::write(node.path("home/first/afresh"), "x").unwrap();
    begin(&node, "first");
    assert_eq!(["first/afresh", "first/ended", "missed"].map(|name| note(&node, name)), [None, None, None]);
    // It ends without this node, and so does the next one.
    begin(&node, "second");
    begin(&node, "third");
    assert_eq!(note(&node, "missed").unwrap(), "first\nsecond\n");
    fs::write(node.path("home/third/afresh"), "x").unwrap();
    begin(&node, "fourth");
    assert_eq!(note(&node, "missed").unwrap(), "first\nsecond\n");
}

#[test]
fn a_restore_that_was_cut_off_can_go_on_when_a_later_one_is_undone() {
    let node = Node::new();
    begin(&node, "first");
    let (mark, began) = (node.path("home/under-way"), SystemTime::now() - Duration::from_secs(90_000));
    fs::File::open(&mark).unwrap().set_modified(began).unwrap();
    for (how, left) in [("undone", Some(("first\n".to_owned(), began))), ("ended", None)] {
        begin(&node, "second");
        assert_eq!(note(&node, "under-way").unwrap(), "second\n");
        // Once as a master, once for its metalogger.
        finish(&node, "second", how);
        finish(&node, "second", how);
        assert_eq!(note(&node, "under-way").zip(fs::metadata(&mark).and_then(|about| about.modified()).ok()), left, "{how}");
    }
}

#[test]
fn words_that_are_no_command_change_nothing() {
    let node = Node::new();
    let work = node.text("new");
    for words in [&[][..], &["keep", &work], &["keep", &work, "/x", "volume", "somehow"], &["restore", &work]] {
        assert!(node.ran(words).is_err() && !node.path("new").exists(), "{words:?}");
    }
}

//! Tests the prediction of lost copies when chunkservers or storage classes change.

use moosefs::protocol::{ArchiveRule, ChunkPlacement, LabelMode};

use super::*;
use crate::health::testing::healthy_chunkserver;

fn labelled_chunkservers(labels: &[&str]) -> Vec<ChunkserverInfo> {
    let make_server = |(at, labels): (usize, &&str)| {
        let address = std::net::Ipv4Addr::new(10, 0, 0, u8::try_from(at).unwrap());
        ChunkserverInfo { labels: (*labels).to_owned(), ..healthy_chunkserver(address, 1) }
    };
    labels.iter().enumerate().map(make_server).collect()
}

fn storage_class(name: &str, labels: &str, files: u32) -> StorageClass {
    StorageClass { files, ..StorageClass::new(name, ChunkPlacement::parse(labels).unwrap()) }
}

fn format_losses(losses: &[CopyLoss]) -> Vec<String> {
    losses.iter().map(ToString::to_string).collect()
}

#[test]
fn removing_a_chunkserver_reduces_copies_of_classes_in_use() {
    let mut classes =
        [storage_class("rooms", "A,B", 7), storage_class("3", "3", 5), storage_class("2", "2", 9), storage_class("unused", "A,B", 0)];
    let lost = |classes: &[StorageClass]| {
        losses_from_chunkserver_change(classes, &labelled_chunkservers(&["A", "A", "B"]), &labelled_chunkservers(&["A", "A"]))
    };
    assert_eq!(
        format_losses(&lost(&classes)),
        ["rooms: 1 instead of 2 copies on chunkservers with its labels, missing: B (7 files)", "3: 2 instead of 3 copies (5 files)"]
    );
    assert!(
        losses_from_chunkserver_change(&classes, &labelled_chunkservers(&["A", "A", "B"]), &labelled_chunkservers(&["A", "B"]))
            .iter()
            .all(|loss| loss.class == "3")
    );
    classes[0].modes = [LabelMode::Strict; 4];
    assert!(lost(&classes)[0].reduces_copy_count() && !lost(&classes)[0].leaves_no_copies());
    classes[0].create_on = Some(ChunkPlacement::parse("B").unwrap());
    classes[0].keep_on = ChunkPlacement::parse("A").unwrap();
    assert_eq!(format_losses(&lost(&classes))[0], "new files of rooms: 0 instead of 1 copies, missing: B (7 files)");
    assert!(lost(&classes)[0].leaves_no_copies());
}

#[test]
fn changing_the_class_can_reduce_copies() {
    let there = labelled_chunkservers(&["A", "A", "B"]);
    let lost = |from: &str, files, to: &str| {
        format_losses(&losses_from_class_change(&[storage_class("old", from, files)], &storage_class("new", to, 0), &there))
    };
    assert_eq!(lost("3", 4, "2"), ["old: 2 instead of 3 copies (4 files)"]);
    assert_eq!(lost("2", 4, "SSD"), ["old: 1 instead of 2 copies, missing: SSD (4 files)"]);
    assert_eq!(lost("2", 4, "A,X"), ["old: 1 instead of 2 copies on chunkservers with its labels, missing: X (4 files)"]);
    for (from, files, to) in [("2", 4, "3"), ("9", 4, "3"), ("3", 0, "1"), ("2", 4, "A,B")] {
        assert!(lost(from, files, to).is_empty(), "{from} to {to}");
    }
    let mut away = labelled_chunkservers(&["A", "B"]);
    away[1].connected = false;
    assert_eq!(
        losses_from_class_change(&[storage_class("old", "2", 4)], &storage_class("new", "1", 0), &away).len(),
        1,
        "it comes back with its copies"
    );
    let mut archived = storage_class("cold", "3", 0);
    archived.archive = Some(ArchiveRule { placement: ChunkPlacement::parse("1").unwrap(), after_hours: 24 });
    assert_eq!(losses_from_class_change(&[storage_class("old", "2", 4)], &archived, &there).len(), 1, "old files would keep one copy");
    archived.archive = Some(ArchiveRule { placement: ChunkPlacement::parse("EC4+1").unwrap(), after_hours: 24 });
    assert!(
        losses_from_class_change(&[storage_class("old", "3", 4)], &archived, &there).is_empty(),
        "whole copies stay where there are too few for parts"
    );
}

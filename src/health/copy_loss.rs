//! Predicts which files would get fewer copies after a change of a storage class, of labels or of
//! the set of chunkservers. All such commands share this rule. Start with [`CopyLoss`].

use std::fmt;

use moosefs::protocol::{ChunkserverInfo, PlacementFit, StorageClass, StoragePhase};

use super::replicas::LABELS_REMEDY;
use crate::plural::format_count;

/// A predicted loss for the files of one storage class: fewer copies than now, or fewer on
/// chunkservers with the class's labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyLoss {
    class: String,
    part: StoragePhase,
    files: u64,
    before: PlacementFit,
    after: PlacementFit,
    /// Labels for which a chunkserver is missing.
    missing_labels: Vec<String>,
}

impl CopyLoss {
    /// Returns whether the number of copies drops, as opposed to copies only being stored on
    /// chunkservers without the right labels.
    pub fn reduces_copy_count(&self) -> bool {
        self.after.placed < self.before.placed
    }

    /// Returns whether the number of copies drops to zero, so that nothing can be written any more.
    pub fn leaves_no_copies(&self) -> bool {
        self.reduces_copy_count() && self.after.placed == 0
    }
}

impl fmt::Display for CopyLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.part {
            StoragePhase::Keep => "",
            StoragePhase::Create => "new files of ",
            StoragePhase::Archive => "old files of ",
            StoragePhase::Trash => "deleted files of ",
        })?;

        let (before, after, qualifier) = match self.reduces_copy_count() {
            true => (self.before.placed, self.after.placed, ""),
            false => {
                (self.before.matching, self.after.matching, " on chunkservers with its labels")
            }
        };
        write!(
            f,
            "{}: {after} instead of {}{qualifier}",
            self.class.replace(char::is_control, "?"),
            format_count(before, "replica")
        )?;
        if !self.missing_labels.is_empty() {
            write!(f, ", missing: {}", self.missing_labels.join(", "))?;
        }
        if self.files > 0 { write!(f, " ({})", format_count(self.files, "file")) } else { Ok(()) }
    }
}

/// Returns the losses of the storage classes in use if the chunkservers `before` are replaced by
/// `after`.
pub fn losses_from_chunkserver_change(
    classes: &[StorageClass],
    before: &[ChunkserverInfo],
    after: &[ChunkserverInfo],
) -> Vec<CopyLoss> {
    let used = classes.iter().filter(|class| class.is_used());
    used.filter_map(|class| first_loss(class, &class.fit_by_phase(before), after)).collect()
}

/// Returns the loss that a class's own labels cause, compared with the same number of copies on
/// arbitrary chunkservers.
pub fn loss_from_class_labels(
    class: &StorageClass,
    servers: &[ChunkserverInfo],
) -> Option<CopyLoss> {
    let available =
        u8::try_from(servers.iter().filter(|s| s.accepts_copies()).count()).unwrap_or(u8::MAX);
    let anywhere = |(part, fit): (StoragePhase, PlacementFit)| {
        (
            part,
            PlacementFit {
                matching: fit.required.min(available),
                placed: fit.required.min(available),
                ..fit
            },
        )
    };
    let unconstrained: Vec<(StoragePhase, PlacementFit)> =
        class.fit_by_phase(servers).into_iter().map(anywhere).collect();
    first_loss(class, &unconstrained, servers)
}

/// Returns the losses of the files in the classes `from` if they are given the class `to`. The
/// `files` field of each old class is the number of affected files.
pub fn losses_from_class_change(
    from: &[StorageClass],
    to: &StorageClass,
    servers: &[ChunkserverInfo],
) -> Vec<CopyLoss> {
    // Count a chunkserver that is temporarily disconnected, because its copies are deleted when it
    // returns.
    let servers = &servers.iter().map(ChunkserverInfo::as_connected_and_empty).collect::<Vec<_>>();

    // Files that are never modified keep the copies of the archive state permanently.
    let least = |class: &StorageClass| {
        let lasting = class
            .fit_by_phase(servers)
            .into_iter()
            .filter(|(part, _)| matches!(part, StoragePhase::Keep | StoragePhase::Archive))
            .map(|(_, fit)| fit);
        let least = |a: PlacementFit, b: PlacementFit| PlacementFit {
            required: a.required.min(b.required),
            matching: a.matching.min(b.matching),
            placed: a.placed.min(b.placed),
        };
        lasting.reduce(least).unwrap_or_default()
    };

    let after = least(to);
    let missing_labels = to.keep_on.unsatisfied_labels(servers);
    let lost = from
        .iter()
        .filter(|class| class.files > 0)
        .map(|class| (class, least(class)))
        .filter(|(_, before)| after.is_worse_than(*before));
    let loss = |(class, before): (&StorageClass, PlacementFit)| CopyLoss {
        class: class.name.clone(),
        part: StoragePhase::Keep,
        files: u64::from(class.files),
        before,
        after,
        missing_labels: missing_labels.clone(),
    };
    lost.map(loss).collect()
}

/// Returns the loss of the first state of the class (such as create or keep) that has fewer copies
/// on `servers` than it had `before`.
fn first_loss(
    class: &StorageClass,
    before: &[(StoragePhase, PlacementFit)],
    servers: &[ChunkserverInfo],
) -> Option<CopyLoss> {
    let after = class.fit_by_phase(servers);
    let ((part, before), (_, after)) =
        before.iter().zip(&after).find(|((_, before), (_, after))| after.is_worse_than(*before))?;
    let places = class.phases().find(|(other, ..)| other == part).map(|(_, places, _)| places);
    let missing_labels =
        places.map(|places| places.unsatisfied_labels(servers)).unwrap_or_default();
    Some(CopyLoss {
        class: class.name.clone(),
        part: *part,
        files: u64::from(class.files),
        before: *before,
        after: *after,
        missing_labels,
    })
}

/// Returns advice on how to avoid these losses.
pub fn remedy_for_losses(losses: &[CopyLoss]) -> &'static str {
    match losses.iter().any(|loss| !loss.missing_labels.is_empty()) {
        true => LABELS_REMEDY,
        false => "add a chunkserver, or choose a class with that number of replicas",
    }
}

#[cfg(test)]
mod tests {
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
        let mut classes = [
            storage_class("rooms", "A,B", 7),
            storage_class("3", "3", 5),
            storage_class("2", "2", 9),
            storage_class("unused", "A,B", 0),
        ];
        let lost = |classes: &[StorageClass]| {
            losses_from_chunkserver_change(
                classes,
                &labelled_chunkservers(&["A", "A", "B"]),
                &labelled_chunkservers(&["A", "A"]),
            )
        };

        assert_eq!(
            format_losses(&lost(&classes)),
            [
                "rooms: 1 instead of 2 replicas on chunkservers with its labels, missing: B (7 \
                 files)",
                "3: 2 instead of 3 replicas (5 files)"
            ]
        );
        assert!(
            losses_from_chunkserver_change(
                &classes,
                &labelled_chunkservers(&["A", "A", "B"]),
                &labelled_chunkservers(&["A", "B"])
            )
            .iter()
            .all(|loss| loss.class == "3")
        );

        classes[0].modes = [LabelMode::Strict; 4];
        assert!(lost(&classes)[0].reduces_copy_count() && !lost(&classes)[0].leaves_no_copies());
        classes[0].create_on = Some(ChunkPlacement::parse("B").unwrap());
        classes[0].keep_on = ChunkPlacement::parse("A").unwrap();
        assert_eq!(
            format_losses(&lost(&classes))[0],
            "new files of rooms: 0 instead of 1 replica, missing: B (7 files)"
        );
        assert!(lost(&classes)[0].leaves_no_copies());
    }

    #[test]
    fn changing_the_class_can_reduce_copies() {
        let there = labelled_chunkservers(&["A", "A", "B"]);
        let lost = |from: &str, files, to: &str| {
            format_losses(&losses_from_class_change(
                &[storage_class("old", from, files)],
                &storage_class("new", to, 0),
                &there,
            ))
        };
        assert_eq!(lost("3", 4, "2"), ["old: 2 instead of 3 replicas (4 files)"]);
        assert_eq!(lost("2", 4, "SSD"), ["old: 1 instead of 2 replicas, missing: SSD (4 files)"]);
        assert_eq!(
            lost("2", 4, "A,X"),
            ["old: 1 instead of 2 replicas on chunkservers with its labels, missing: X (4 files)"]
        );

        for (from, files, to) in [("2", 4, "3"), ("9", 4, "3"), ("3", 0, "1"), ("2", 4, "A,B")] {
            assert!(lost(from, files, to).is_empty(), "{from} to {to}");
        }
        let mut away = labelled_chunkservers(&["A", "B"]);
        away[1].connected = false;
        assert_eq!(
            losses_from_class_change(
                &[storage_class("old", "2", 4)],
                &storage_class("new", "1", 0),
                &away
            )
            .len(),
            1,
            "it comes back with its copies"
        );

        let mut archived = storage_class("cold", "3", 0);
        archived.archive =
            Some(ArchiveRule { placement: ChunkPlacement::parse("1").unwrap(), after_hours: 24 });
        assert_eq!(
            losses_from_class_change(&[storage_class("old", "2", 4)], &archived, &there).len(),
            1,
            "old files would keep one copy"
        );

        archived.archive = Some(ArchiveRule {
            placement: ChunkPlacement::parse("EC4+1").unwrap(),
            after_hours: 24,
        });
        assert!(
            losses_from_class_change(&[storage_class("old", "3", 4)], &archived, &there).is_empty(),
            "whole copies stay where there are too few for parts"
        );
    }
}

//! The preflight check for every change that can reduce the copies of files. The entry point is
//! [`check_no_copy_loss`].

use moosefs::protocol::{ChunkserverInfo, StorageClass};

use super::{CheckName, CheckResult};
use crate::health::copy_loss::{self, CopyLoss};

/// The name of this check, which `--accept` takes too.
pub const STORAGE_CLASSES_CHECK: CheckName = CheckName::StorageClasses;

/// Returns the result of the storage class check, which fails if there are any `losses`. The
/// operator can accept an intended loss.
pub fn check_no_copy_loss(losses: &[CopyLoss]) -> CheckResult {
    let lines: Vec<String> = losses.iter().map(ToString::to_string).collect();
    let fix = format!(
        "{}; if this is intended: --accept {STORAGE_CLASSES_CHECK}",
        copy_loss::remedy_for_losses(losses)
    );
    CheckResult::from_faults(
        &lines,
        "no file would have fewer replicas",
        "no file with fewer replicas than now",
        fix,
    )
    .with_name(STORAGE_CLASSES_CHECK)
}

/// Returns the failed check for a master whose storage classes could not be decoded.
pub fn unknown_classes(reason: &str) -> CheckResult {
    let measured = format!("the storage classes are not known: {reason}");
    let fix = "use a release of mfsctl that supports this MooseFS";
    CheckResult::new(false, measured, "the master's storage classes", fix)
        .with_name(STORAGE_CLASSES_CHECK)
}

/// Checks that chunkservers have the labels of a new storage class, and that no word such as `SSD`
/// was mistaken for a single label.
pub fn check_new_class_labels(class: &StorageClass, servers: &[ChunkserverInfo]) -> CheckResult {
    let loss = copy_loss::loss_from_class_labels(class, servers);
    let Some(word) = class
        .phases()
        .find_map(|(_, on, _)| on.find_label_word())
        .filter(|word| word.has_repeated_letter || loss.is_some())
    else {
        return check_no_copy_loss(loss.as_slice());
    };

    let text = &word.text;
    let labels = word.labels.join(" and ");
    let first = word.labels.first().map(String::as_str).unwrap_or_default();
    let fix = format!(
        "a label is one letter, and each replica has its own expression: for two replicas on \
         chunkservers with the label {first} write `2{first}`; if {text} is intended: --accept \
         {STORAGE_CLASSES_CHECK}"
    );
    let measured =
        format!("{text} is one replica, on a chunkserver that has all of the labels {labels}");
    CheckResult::new(false, measured, "labels, not a word", fix).with_name(STORAGE_CLASSES_CHECK)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use moosefs::protocol::ChunkPlacement;

    use super::*;
    use crate::health::testing::healthy_chunkserver;

    #[test]
    fn new_class_needs_existing_single_letter_labels() {
        let servers = ["A", "AB", "DS"].map(|labels| ChunkserverInfo {
            labels: labels.to_owned(),
            ..healthy_chunkserver(Ipv4Addr::LOCALHOST, 1)
        });
        let check = |labels: &str| {
            let result = check_new_class_labels(
                &StorageClass::new("new", ChunkPlacement::parse(labels).unwrap()),
                &servers,
            );
            (result.passed, result.measured)
        };

        for fine in ["2", "9", "A,B", "AB", "D,A"] {
            assert!(check(fine).0, "{fine}");
        }
        assert_eq!(
            check("SSD"),
            (
                false,
                "SSD is one replica, on a chunkserver that has all of the labels S and D"
                    .to_owned()
            ),
            "it says a letter twice"
        );
        assert_eq!(
            check("HD"),
            (
                false,
                "HD is one replica, on a chunkserver that has all of the labels H and D".to_owned()
            )
        );
        assert_eq!(
            check("A,X"),
            (
                false,
                "new: 1 instead of 2 replicas on chunkservers with its labels, missing: X"
                    .to_owned()
            )
        );

        let fix = check_new_class_labels(
            &StorageClass::new("new", ChunkPlacement::parse("SSD").unwrap()),
            &servers,
        )
        .fix;
        assert!(fix.contains("write `2S`") && fix.ends_with("--accept storage-classes"), "{fix}");
    }
}

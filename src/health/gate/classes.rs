//! The pre-check of whatever may take copies from files.

use super::{Answer, CheckName};
use crate::health::copies::{self, Loss};
use crate::protocol::{Chunkserver, StorageClass};

/// Its name, also for `--accept`.
pub const GATE: CheckName = CheckName::StorageClasses;

/// The pre-check: no file loses a copy unless that is meant.
pub fn answer(losses: &[Loss]) -> Answer {
    let lines: Vec<String> = losses.iter().map(ToString::to_string).collect();
    let fix = format!("{}; if it is meant: --accept {GATE}", copies::cure(losses));
    Answer::faultless(&lines, "no file has fewer copies then", "no file with fewer copies than now", fix).named(GATE)
}

/// The pre-check of a new class: its labels are there, and no word was taken for one of them.
pub fn of_new(class: &StorageClass, servers: &[Chunkserver]) -> Answer {
    let loss = copies::by_labels(class, servers);
    let Some(word) = class.parts().find_map(|(_, on, _)| on.spelled()).filter(|word| word.repeats || loss.is_some()) else {
        return answer(loss.as_slice());
    };
    let (text, labels) = (&word.text, word.labels.join(" and "));
    let first = word.labels.first().map(String::as_str).unwrap_or_default();
    let fix = format!(
        "a label is one letter, and each copy has a part of its own: for two copies on chunkservers with the label {first} write `2{first}`; \
         if {text} is meant: --accept {GATE}"
    );
    let measured = format!("{text} is one copy, on a chunkserver that has all of the labels {labels}");
    Answer::when(false, measured, "labels, not a word", fix).named(GATE)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::health::testing::chunkserver;
    use crate::protocol::Places;

    #[test]
    fn a_new_class_has_its_labels_and_no_word() {
        let there = ["A", "AB", "DS"].map(|labels| Chunkserver { labels: labels.to_owned(), ..chunkserver(Ipv4Addr::LOCALHOST, 1) });
        let asked = |labels: &str| {
            let answer = of_new(&StorageClass::new("new", Places::parse(labels).unwrap()), &there);
            (answer.passed, answer.measured)
        };
        for fine in ["2", "9", "A,B", "AB", "D,A"] {
            assert!(asked(fine).0, "{fine}");
        }
        assert_eq!(
            asked("SSD"),
            (false, "SSD is one copy, on a chunkserver that has all of the labels S and D".to_owned()),
            "it says a letter twice"
        );
        assert_eq!(asked("HD"), (false, "HD is one copy, on a chunkserver that has all of the labels H and D".to_owned()));
        assert_eq!(asked("A,X"), (false, "new: 1 instead of 2 copies on chunkservers with its labels, missing: X".to_owned()));
        let fix = of_new(&StorageClass::new("new", Places::parse("SSD").unwrap()), &there).fix;
        assert!(fix.contains("write `2S`") && fix.ends_with("--accept storage-classes"), "{fix}");
    }
}

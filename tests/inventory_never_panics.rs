//! Property tests: whatever a file contains, parsing returns a cluster or a list of errors, and
//! never panics. Start with [`check_parse_result`].

use std::path::Path;

use mfsctl::inventory::{self, LoadEnvironment, SourceText};
use proptest::prelude::*;

const VALID_INVENTORIES: [&str; 3] = [
    include_str!("../inventory/minimal.yaml"),
    include_str!("../inventory/reference.yaml"),
    include_str!("../inventory/lab.yaml"),
];

/// Parses `texts` as an inventory with overlays. If that fails, checks that there is an error, and
/// that the diagnostics are sorted and have line numbers.
fn check_parse_result(texts: &[&str]) -> Result<(), TestCaseError> {
    let texts: Vec<SourceText> = texts
        .iter()
        .enumerate()
        .map(|(i, t)| SourceText { name: format!("{i}.yaml"), text: (*t).to_owned() })
        .collect();
    let around = LoadEnvironment {
        base: Path::new(""),
        home: None,
        secret_resolver: None,
        readable_file: None,
    };

    if let Err(errors) = inventory::parse_inventory(&texts, &around) {
        prop_assert!(errors.iter().any(|e| !e.warning), "refused without an error");
        // A confusable character is reported before everything else on its line, so columns are not
        // compared.
        let places: Vec<_> = errors.iter().map(|e| (e.file.clone(), e.line)).collect();
        prop_assert!(places.is_sorted(), "not sorted: {places:?}");
        prop_assert!(errors.iter().all(|e| e.line > 0), "without a place: {errors:?}");
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn arbitrary_text_never_panics(text in any::<String>()) {
        check_parse_result(&[&text])?;
    }

    #[test]
    fn yaml_punctuation_never_panics(text in "[a-c:\\-\\[\\]{},&*!|>'\"#%@`?<~ \t\r\n0-9.=/]{0,80}") {
        check_parse_result(&[&text])?;
    }

    #[test]
    fn valid_inventories_with_changed_characters_never_panic(which in 0..3usize, edits in proptest::collection::vec((any::<prop::sample::Index>(), "[a-c:\\-\\[\\]{},&*!|>'\"#%~ \t\n0-9é]{0,3}", 0..4usize), 1..6)) {
        let mut text: Vec<char> = VALID_INVENTORIES[which].chars().collect();
        for (at, new, gone) in edits {
            let at = at.index(text.len());
            let end = (at + gone).min(text.len());
            text.splice(at..end, new.chars());
        }
        check_parse_result(&[&text.into_iter().collect::<String>()])?;
    }

    #[test]
    fn valid_inventories_with_moved_lines_never_panic(which in 0..3usize, moves in proptest::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), 0..4u8, 0..5usize), 1..8)) {
        let mut lines: Vec<String> = VALID_INVENTORIES[which].lines().map(str::to_owned).collect();
        for (a, b, how, indent) in moves {
            let a = a.index(lines.len());
            let b = b.index(lines.len());
            match how {
                0 => lines.swap(a, b),
                1 => { let copy = lines[a].clone(); lines.insert(b, copy); }
                2 if lines.len() > 1 => { lines.remove(a); }
                _ => lines[a] = format!("{}{}", " ".repeat(indent), lines[a].trim_start()),
            }
        }
        check_parse_result(&[&lines.join("\n")])?;
    }

    #[test]
    fn arbitrary_overlays_never_panic(which in 0..3usize, text in "(ssh|vip|nodes|name|drbd|repositories): ?[a-c:\\[\\]{},~ 0-9\n]{0,30}") {
        check_parse_result(&[VALID_INVENTORIES[which], &text])?;
    }
}

/// Aliases that expand exponentially must quickly end in an error.
#[test]
fn exponential_aliases_fail_quickly() {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for i in 1..12 {
        text += &format!("a{i}: &a{i} [{}]\n", vec![format!("*a{}", i - 1); 10].join(", "));
    }
    let started = std::time::Instant::now();
    check_parse_result(&[&text]).unwrap();
    assert!(started.elapsed() < std::time::Duration::from_secs(60));
}

/// This depth would exhaust the stack of a recursive parser.
#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for open in ["[", "{a: ", "- ", "? "] {
        check_parse_result(&[&open.repeat(100_000)]).unwrap();
    }
}

//! Feeds the values and lines that hints suggest back into mfsctl. Each must be accepted and mean
//! the same as the input, and no diagnostic may show a secret. Start with [`suggestions_in`].

mod command_line;
mod inventory;

use std::sync::LazyLock;

use regex::Regex;

/// Durations, sizes and rates that are wrong or ambiguous in many places.
const DOUBTFUL_QUANTITIES: [&str; 13] = [
    "0",
    "7",
    "60",
    "3599",
    "-1",
    "99999999999",
    "6m",
    "6M",
    "1:30",
    "9000d",
    "500GB",
    "100Mb/s",
    "lots",
];

/// Returns the values and lines that a hint suggests. Those with placeholders are left out.
fn suggestions_in(hint: &str) -> Vec<String> {
    static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"…|\.\.\.|\b(NAME|PATH|KEYID|ITEM|NODE|VG|BEGIN|END)\b|:$").unwrap()
    });
    static QUOTED: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"`([^`]+)`|(\{.*\})|did you mean "([^"]+)"|^from (\S+) to ([^\s,]+)"#).unwrap()
    });
    static UNQUOTED: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?:write|or|e\.g\.|such as|[:,]) (-?[0-9/][^\s,;]*)").unwrap()
    });

    // A hint that only states a rule has characters in backquotes, and not values.
    let advice = ["write", "e.g.", "such as", "did you mean", "give both"];
    let range_start = hint.starts_with("from ").then_some(0);
    let Some(start) = advice.iter().filter_map(|word| hint.find(word)).chain(range_start).min()
    else {
        return Vec::new();
    };
    let hint = hint[start..].split(", without").next().unwrap();

    let without_quoted = QUOTED.replace_all(hint, "_");
    let captures = QUOTED.captures_iter(hint).chain(UNQUOTED.captures_iter(&without_quoted));
    let texts = captures.flat_map(|found| found.iter().skip(1).flatten().collect::<Vec<_>>());
    let listed = hint.split_once("possible: ").into_iter().flat_map(|(_, list)| list.split(", "));

    let suggestions = texts.map(|text| text.as_str()).chain(listed);
    suggestions.filter(|text| !PLACEHOLDER.is_match(text)).map(str::to_owned).collect()
}

#[test]
fn suggestions_are_found_in_every_form_of_hint() {
    for (hint, expected) in [
        ("write 30s, 1m30s or 15m", &["30s", "1m30s", "15m"][..]),
        ("write 7d for days, 7h for hours or 7s for seconds", &["7d", "7h", "7s"]),
        ("from 1m to 1d", &["1m", "1d"]),
        ("write `every 6h` or `daily 02:30`", &["every 6h", "daily 02:30"]),
        ("use a dedicated directory, e.g. /mnt/mfs", &["/mnt/mfs"]),
        ("write {path: /mnt/a, port: 1}", &["{path: /mnt/a, port: 1}"]),
        ("write `NAME: …` lines", &[]),
    ] {
        assert_eq!(suggestions_in(hint), expected, "{hint}");
    }
}

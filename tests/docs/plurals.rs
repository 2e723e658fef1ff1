//! Tests that no message puts a number before a fixed plural, which would print `1 chunks`.

use regex::Regex;

use super::shown::user_visible_texts;

/// The nouns that messages count. Those that are mostly verbs, such as `runs`, are left out.
const COUNTED_NOUNS: &str = "accounts actions alerts attempts backups cells changelogs changes \
                             characters chunks chunkservers classes clients copies days \
                             directories disks entries errors failures files findings hosts hours \
                             inodes jobs keys lines machines masters metaloggers minutes months \
                             nodes notices operations others packages partitions paths problems \
                             receivers recipients records replicas requests seconds secrets \
                             services sessions snapshots stages steps switchovers tenants votes \
                             warnings witnesses words";

/// Parts of messages in which the number is never 1, or the value is no number.
const ACCEPTED_PHRASES: &[&str] = &[
    "{} secrets",
    "{} masters: ",
    "{} witnesses: an even number",
    "{} witnesses, including the old ones",
    "unavailable for {} seconds",
    "{} chunkservers have no disks",
    "{} mail recipients exceed",
    "{count} partitions",
    "{n} machines could not be examined",
    "snapshots of {files} files",
    "{} operations/s",
    "MooseFS {version} changelogs",
    "{} chunks={expected_chunks}",
];

#[test]
fn every_count_agrees_with_its_noun() {
    let nouns = COUNTED_NOUNS.split_whitespace().collect::<Vec<_>>().join("|");
    let adjective = "connected|damaged|deleted|earlier|finished|mail|missing|more|new|older|other|\
                     reachable|storage";
    // Constants are limits, which are larger than 1.
    let count =
        Regex::new(&format!(r"\{{[a-z_:.0-9]*\}} (?:(?:{adjective}) )*(?:{nouns})\b")).unwrap();

    let mut problems = Vec::new();
    for (file, line, text) in user_visible_texts() {
        let is_accepted = ACCEPTED_PHRASES.iter().any(|phrase| text.contains(phrase));
        if file.starts_with("src") && count.is_match(&text) && !is_accepted {
            problems.push(format!("{}:{line}: {text}", file.display()));
        }
    }
    super::assert_no_problems(&problems, "messages need `plural::format_count`");
}

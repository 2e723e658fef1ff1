//! Tests the Chinese pages: their commands, messages and links match the English pages, and each
//! records which English text it translates.

use std::fs;

use regex::Regex;
use sha2::{Digest, Sha256};

/// The pages that are translated line by line.
const TRANSLATED_PAGES: &[&str] = &["emergency", "first-cluster", "masters"];

/// Reads a page without the `also:` comments, which only `mfsctl docs` uses.
fn read_without_search_keywords(path: &str) -> String {
    Regex::new(r"(?m)^<!-- also: .* -->\n\n| <!-- also: .*? -->")
        .unwrap()
        .replace_all(&fs::read_to_string(path).unwrap(), "")
        .into_owned()
}

/// Returns the code spans, commands and links of each line of a page. Anchors into translated pages
/// are dropped, because the headings differ between the languages.
fn code_and_links_by_line(path: &str) -> Vec<Vec<String>> {
    let marked = Regex::new(r"`[^`]+`|\]\([^)]+\)|^    \S.*?(?:  +#|$)").unwrap();
    let translated =
        Regex::new(&format!(r"\((?:({})(?:-zh)?\.md)?#[^)]+\)", TRANSLATED_PAGES.join("|")))
            .unwrap();
    let of_line = |line: &str| {
        let matches = marked.find_iter(line).map(|m| m.as_str().trim_end_matches([' ', '#']));
        matches.map(|item| translated.replace(item, "($1)").into_owned()).collect()
    };
    let text = read_without_search_keywords(path);
    // The third line links to the other language.
    text.lines()
        .enumerate()
        .map(|(at, line)| if at == 2 { Vec::new() } else { of_line(line) })
        .collect()
}

/// A Chinese page may have more of them than the English one.
#[test]
fn chinese_pages_have_each_command_message_and_link() {
    let mut lacking = Vec::new();
    for page in TRANSLATED_PAGES {
        let [english, chinese] = [format!("docs/{page}.md"), format!("docs/{page}-zh.md")]
            .map(|path| code_and_links_by_line(&path));
        for (at, (line, other)) in english.iter().zip(&chinese).enumerate() {
            lacking.extend(
                line.iter()
                    .filter(|item| !other.contains(item))
                    .map(|item| format!("docs/{page}-zh.md:{}: {item}", at + 1)),
            );
        }
        assert_eq!(english.len(), chinese.len(), "lines of docs/{page}-zh.md");
    }
    super::assert_no_problems(&lacking, "commands, messages or links are missing");
}

/// After updating a translation, run this test with `TRANSLATED=1`. That records the digest of the
/// English text in the Chinese page.
#[test]
fn translations_follow_the_english_pages() {
    let pairs = TRANSLATED_PAGES
        .iter()
        .map(|page| (format!("docs/{page}.md"), format!("docs/{page}-zh.md")));
    let mark = Regex::new("<!-- [0-9a-f]{16} -->").unwrap();
    let mut outdated = Vec::new();
    for (english, chinese) in pairs.chain([("README.md".to_owned(), "README.zh-CN.md".to_owned())])
    {
        let digest = Sha256::digest(read_without_search_keywords(&english));
        let current_marker = format!(
            "<!-- {} -->",
            digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect::<String>()
        );
        let text = fs::read_to_string(&chinese).unwrap();
        if std::env::var_os("TRANSLATED").is_some() {
            fs::write(&chinese, mark.replace(&text, current_marker.as_str()).as_bytes()).unwrap();
        } else if !text.contains(&current_marker) {
            outdated.push(format!(
                "{chinese}: translate what `git log -p {english}` shows, then run `TRANSLATED=1 \
                 cargo test --test integration translations`"
            ));
        }
    }
    super::assert_no_problems(&outdated, "translations are older than their English pages");
}

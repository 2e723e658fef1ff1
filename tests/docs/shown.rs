//! Extracts the texts that users see from the source: messages, plans, help, and the output of the
//! scripts on the nodes. The entry point is [`user_visible_texts`].

use std::fs;
use std::path::{Path, PathBuf};

use mfsctl::command::Cli;
use regex::Regex;

use super::page;

/// Matches Rust's comments, raw strings, plain strings and character literals, the leftmost first.
/// Only plain strings are captured.
const RUST_LITERAL_PATTERN: &str =
    r####"(?s)//[^\n]*|/\*.*?\*/|r#".*?"#|r"[^"]*"|"((?:[^"\\]|\\.)*)"|'(?:\\[^']+|[^'\\])'"####;

/// Returns the file, the line number and the content of every text that users may see.
///
/// These are the Rust string literals with a space outside tests, the lines of other files that are
/// no comments, and the lines of all help pages. Raw strings are skipped, because they hold scripts
/// and samples.
pub fn user_visible_texts() -> Vec<(PathBuf, usize, String)> {
    let mut files = Vec::new();
    for root in [
        "src",
        "crates/lab",
        "crates/moosefs",
        "crates/node",
        "crates/remote",
        "crates/failover-core",
        "playbooks",
        "monitoring",
    ] {
        page::collect_files(Path::new(root), &mut files);
    }

    let rust = Regex::new(RUST_LITERAL_PATTERN).unwrap();
    let mut texts = Vec::new();
    for file in files {
        let name = file.to_string_lossy().into_owned();
        // Snapshots only repeat texts of the source.
        let Some(text) = fs::read_to_string(&file).ok().filter(|_| !name.ends_with(".snap")) else {
            continue;
        };
        if !name.ends_with(".rs") {
            let lines =
                text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with('#'));
            texts.extend(lines.map(|(at, line)| (file.clone(), at + 1, line.to_owned())));
        } else if !name.ends_with("testing.rs") && !name.contains("/tests/") {
            let product = text
                .split("#[cfg(test)]\n#[allow")
                .next()
                .unwrap()
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap();
            let literals = rust
                .captures_iter(product)
                .filter_map(|c| c.get(1))
                .filter(|l| l.as_str().contains(' '));
            texts.extend(literals.map(|l| {
                (
                    file.clone(),
                    product[..l.start()].matches('\n').count() + 1,
                    join_continued_lines(l.as_str()),
                )
            }));
        }
    }

    let mut open = vec![<Cli as clap::CommandFactory>::command()];
    while let Some(mut command) = open.pop() {
        let help = command.render_long_help().to_string();
        let from = PathBuf::from(format!("help of {}", command.get_name()));
        texts.extend(
            help.lines().enumerate().map(|(at, line)| (from.clone(), at + 1, line.to_owned())),
        );
        open.extend(command.get_subcommands().cloned());
    }
    texts
}

/// Removes each backslash at the end of a line and the whitespace after it, as the compiler does in
/// a string literal.
pub fn join_continued_lines(source: &str) -> String {
    let mut parts = source.split("\\\n");
    parts.next().into_iter().chain(parts.map(str::trim_start)).collect()
}

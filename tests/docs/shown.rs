//! What the program shows to people, taken from its source: messages, plans, help, and the words of the scripts on the nodes.

use std::fs;
use std::path::{Path, PathBuf};

use mfsctl::command::Cli;
use regex::Regex;

use super::page;

/// Comments, raw strings, plain strings (the only group) and characters of Rust, the leftmost first.
const RUST: &str = r####"(?s)//[^\n]*|/\*.*?\*/|r#".*?"#|r"[^"]*"|"((?:[^"\\]|\\.)*)"|'(?:\\[^']+|[^'\\])'"####;

/// Every text with a space in it: its file, its line and itself. Raw strings are scripts and samples.
pub fn texts() -> Vec<(PathBuf, usize, String)> {
    let mut files = Vec::new();
    for root in ["src", "crates/lab", "crates/moosefs", "crates/node", "crates/remote", "crates/takeover", "playbooks", "monitoring"] {
        page::files(Path::new(root), &mut files);
    }
    let rust = Regex::new(RUST).unwrap();
    let mut found = Vec::new();
    for file in files {
        let name = file.to_string_lossy().into_owned();
        // Snapshots follow from the source.
        let Some(text) = fs::read_to_string(&file).ok().filter(|_| !name.ends_with(".snap")) else { continue };
        if !name.ends_with(".rs") {
            let lines = text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with('#'));
            found.extend(lines.map(|(at, line)| (file.clone(), at + 1, line.to_owned())));
        } else if !name.ends_with("tests.rs") && !name.ends_with("testing.rs") && !name.contains("/tests/") {
            let product = text.split("#[cfg(test)]\n#[allow").next().unwrap().split("#[cfg(test)]\nmod tests {").next().unwrap();
            let literals = rust.captures_iter(product).filter_map(|c| c.get(1)).filter(|l| l.as_str().contains(' '));
            found.extend(literals.map(|l| (file.clone(), product[..l.start()].matches('\n').count() + 1, l.as_str().to_owned())));
        }
    }
    let mut open = vec![<Cli as clap::CommandFactory>::command()];
    while let Some(mut command) = open.pop() {
        let help = command.render_long_help().to_string();
        let from = PathBuf::from(format!("help of {}", command.get_name()));
        found.extend(help.lines().enumerate().map(|(at, line)| (from.clone(), at + 1, line.to_owned())));
        open.extend(command.get_subcommands().cloned());
    }
    found
}

//! Splits a Markdown page into links, headings, commands and inline code. The entry point is
//! [`ParsedPage::read`].

use std::fs;
use std::path::{Path, PathBuf};

use mfsctl::command::docs::heading_anchor;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// The parts of a Markdown page that the tests check.
#[derive(Default)]
pub struct ParsedPage {
    pub path: PathBuf,
    pub links: Vec<String>,
    /// The anchors of the headings, as GitHub generates them.
    pub anchors: Vec<String>,
    /// The command lines in code blocks, without prompt and comment.
    pub commands: Vec<String>,
    /// The inline code spans.
    pub inline: Vec<String>,
}

impl ParsedPage {
    /// Reads and parses the Markdown file at `path`.
    pub fn read(path: &Path) -> Self {
        let text = fs::read_to_string(path).unwrap();
        let mut page = Self { path: path.to_owned(), ..Self::default() };
        // The text since the start of the latest heading.
        let mut words = String::new();
        let mut block = None;

        for event in Parser::new_ext(&text, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Heading { .. }) => words.clear(),
                Event::Start(Tag::CodeBlock(_)) => block = Some(String::new()),
                Event::End(TagEnd::CodeBlock) => {
                    page.commands.extend(commands_in_code_block(&block.take().unwrap_or_default()))
                }
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push(dest_url.to_string())
                }
                Event::Text(text) => match &mut block {
                    Some(code) => code.push_str(&text),
                    None => words.push_str(&text),
                },
                Event::Code(code) => {
                    words.push_str(&code);
                    page.inline.push(code.to_string());
                }
                Event::SoftBreak | Event::HardBreak => words.push(' '),
                Event::End(TagEnd::Heading(_)) => page.anchors.push(heading_anchor(&words)),
                _ => {}
            }
        }
        page
    }
}

/// Returns the lines of a code block that begin with a known program. Continuation lines are
/// joined, and prompts and comments are removed.
fn commands_in_code_block(code: &str) -> Vec<String> {
    let joined = code.replace("\\\n", " ");
    let lines = joined.lines().map(|l| l.trim().trim_start_matches("$ "));
    let programs = ["mfsctl ", "make ", "sudo ", "apt-get ", "dnf ", "cargo "];
    lines
        .filter(|l| programs.iter().any(|p| l.starts_with(p)))
        .map(|l| {
            l.split(" #")
                .next()
                .unwrap_or_default()
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
        })
        .collect()
}

/// Returns the argv of each call of mfsctl in a shell command line.
pub fn mfsctl_invocations(line: &str) -> Vec<Vec<String>> {
    let Some(words) = shlex::split(line) else { return Vec::new() };
    let calls = words.split(|w| matches!(w.as_str(), "|" | ";" | "&&" | ">" | ">>"));
    let calls = calls.map(|c| if c.first().is_some_and(|w| w == "sudo") { &c[1..] } else { c });
    calls.filter(|c| c.len() > 1 && c[0] == "mfsctl").map(<[String]>::to_vec).collect()
}

/// Appends all files below `dir` to `paths`, recursively.
pub fn collect_files(dir: &Path, paths: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { collect_files(&path, paths) } else { paths.push(path) }
    }
}

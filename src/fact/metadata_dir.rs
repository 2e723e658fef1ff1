//! A metadata directory on its host: files, headers, changelogs with their gaps, tails and checksums.
//!
//! The question is not part of every survey: it reads whole changelogs, and
//! is asked only where metadata is backed up or restored.

use super::program::command;
use super::{FactError, Question};
use crate::metadata::{Block, Changelog, Content, Directory, File, Kind, Metadata, Range, Stamp, Tail};
use crate::remote::shell;

const NAME: &str = "metadata-dir";

/// Asks the program, which the node must have, for everything of a directory; of changelogs that end long before the newest whole metadata only for their ends.
pub fn ask(path: &str) -> Question {
    Question { name: NAME.to_owned(), script: shell::join(&command(&["gather", path])) }
}

/// Reads the answer to [`ask`] of the same path.
pub fn parse(path: &str, answer: &str) -> Result<Directory, FactError> {
    let mut directory = Directory { path: path.to_owned(), ..Directory::default() };
    let mut blocks = Vec::new();
    let mut missing = Vec::new();
    let mut hash = None;
    let mut ended = false;
    for line in answer.lines() {
        let wrong = |what: &str| FactError::new(NAME, what, line);
        let fields: Vec<&str> = line.split('|').collect();
        let number = |text: &str| text.parse::<u64>().map_err(|_| wrong("a number"));
        match fields[..] {
            ["dir", "absent"] => {}
            ["unlisted", why, ..] => return Err(FactError::new(NAME, "the directory", why)),
            ["dir", "present"] => directory.present = true,
            ["file", name, size, modified] => directory.files.push(File {
                name: name.to_owned(),
                kind: Kind::of(name),
                size: number(size)?,
                modified: modified.parse().map_err(|_| wrong("a time"))?,
                content: Content::Other,
            }),
            ["end"] => ended = true,
            ["gap", from, to] => missing.push(Range { from: number(from)?, to: number(to)? }),
            ["block", from, to, lines] => {
                let range = Range { from: number(from)?, to: number(to)? };
                let sha256 = hash.take().ok_or_else(|| wrong("a checksum before a block"))?;
                blocks.push(Block { range, lines: number(lines)?, sha256 });
            }
            _ => {
                if let Some(found) = checksum(line) {
                    hash = Some(found);
                    continue;
                }
                let content = content(&fields, &mut missing, &mut blocks).ok_or_else(|| wrong("a line of a metadata directory"))?;
                let file = directory.files.last_mut().ok_or_else(|| wrong("a file before what it holds"))?;
                // `metadata.crc` has no header.
                file.content = if file.kind == Kind::Checksums { Content::Other } else { content };
            }
        }
    }
    if !ended {
        return Err(FactError::new(NAME, "the end of the answer", answer.lines().last().unwrap_or_default()));
    }
    // A metalogger's directory is the account's home too, where a master stores its metadata in an emergency: no part of the copy.
    if directory.files.iter().any(|f| matches!(f.kind, Kind::LoggerBack(_) | Kind::LoggerChangelog(_))) {
        directory.files.retain(|f| f.kind != Kind::Emergency);
    }
    directory.files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(directory)
}

/// `HEX  -`, as sha256sum prints it.
fn checksum(line: &str) -> Option<String> {
    let hex = line.strip_suffix("  -")?;
    (hex.len() == 64 && hex.bytes().all(|b| b.is_ascii_hexdigit())).then(|| hex.to_owned())
}

fn content(fields: &[&str], missing: &mut Vec<Range>, blocks: &mut Vec<Block>) -> Option<Content> {
    let number = |text: &str| text.parse::<u64>().ok();
    match *fields {
        ["head", head, seal] => Metadata::from_script(head, seal).map(Content::Metadata),
        ["log", "ends", from, to] => Some(Content::Ends(Range { from: number(from)?, to: number(to)? })),
        ["unread", why] => {
            // What was printed before reading failed belongs to no whole answer.
            missing.clear();
            blocks.clear();
            Some(Content::Unread(why.to_owned()))
        }
        ["log", "whole", first, first_time, last, last_time, lines, damaged, disordered, gaps, whole, tail, meta_id] => {
            let stamp = |id: &str, time: &str| match id {
                "-" => Some(None),
                _ => Some(Some(Stamp { id: number(id)?, time: number(time)? })),
            };
            Some(Content::Changelog(Box::new(Changelog {
                first: stamp(first, first_time)?,
                last: stamp(last, last_time)?,
                lines: number(lines)?,
                damaged: number(damaged)?,
                disordered: number(disordered)?,
                gaps: number(gaps)?,
                missing: std::mem::take(missing),
                whole: number(whole)?,
                tail: match tail {
                    "clean" => Tail::Clean,
                    "torn" => Tail::Torn,
                    "nul" => Tail::Nul,
                    _ => return None,
                },
                meta_id: number(meta_id),
                blocks: std::mem::take(blocks),
            })))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_master_left_beside_a_metaloggers_copy_is_no_part_of_it() {
        let file = |name: &str, version: u64| format!("file|{name}|5807|1\nhead|4d46534d20322e30{version:016x}6b02c020d883eb1c|sealed\n");
        let best = |own: &str| {
            let text = format!("dir|present\n{}{}end\n", file(own, 125), file("metadata.mfs.emergency", 999));
            parse("/x", &text).unwrap().best().unwrap().version
        };
        assert_eq!((best("metadata_ml.mfs.back"), best("metadata.mfs.back")), (125, 999));
    }

    #[test]
    fn an_absent_directory_and_a_cut_answer() {
        assert!(!parse("/x", "dir|absent\nend\n").unwrap().present);
        let cut = parse("/x", "dir|present\nfile|metadata.mfs|8|1\n").unwrap_err();
        assert!(cut.to_string().contains("the end of the answer"), "{cut}");
        assert!(parse("/x", "block|1|2|2\nend\n").is_err());
        assert!(parse("/x", "head|00|open\nend\n").is_err());
    }

    #[test]
    fn a_file_that_could_not_be_read_keeps_nothing_of_its_half_answer() {
        let text = "dir|present\nfile|changelog.0.mfs|8|1\ngap|2|3\nunread|cannot be read\nfile|changelog.1.mfs|0|1\n\
                    log|whole|-|-|-|-|0|0|0|0|0|clean|-\nend\n";
        let read = parse("/x", text).unwrap();
        assert_eq!(read.files[0].content, Content::Unread("cannot be read".to_owned()));
        let (_, log) = read.changelogs().next().unwrap();
        assert!(log.missing.is_empty() && log.first.is_none());
    }

    proptest::proptest! {
        #[test]
        fn any_answer_is_read_or_refused(text in "((dir|file|head|log|gap|block|unread|end)(\\|[a-z0-9.-]{0,9}){0,14}\n){0,8}") {
            let _ = parse("/x", &text);
        }
    }
}

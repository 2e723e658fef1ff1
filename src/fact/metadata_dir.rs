//! Probes a metadata directory in depth: its files, their headers, and the changelogs with their
//! gaps, tails and checksums. The entry points are [`metadata_dir_probe`] and
//! [`parse_metadata_dir`].
//!
//! The probe reads whole changelogs, so it is not part of every survey. It runs only when metadata
//! is backed up or restored.

use moosefs::metadata::{
    BlockChecksum, ChangeRange, ChangeStamp, ChangelogSummary, ChangelogTail, FileSummary,
    MetadataDirectory, MetadataDirectoryEntry, MetadataFileKind, MetadataSummary,
};
use remote::shell;

use super::node_program::metadata_command;
use super::{FactError, ShellProbe, parse_sha256sum_line};

const NAME: &str = "metadata-dir";

/// Builds the probe in which the node program, which the node must have, describes every file in
/// the directory at `path`. Of changelogs that end long before the newest complete metadata, it
/// reads only the first and last change.
pub fn metadata_dir_probe(path: &str) -> ShellProbe {
    ShellProbe {
        name: NAME.to_owned(),
        script: shell::shell_join(&metadata_command(&["gather", path])),
    }
}

/// Parses the output of [`metadata_dir_probe`] for the same `path`. Fails if the directory could
/// not be listed or the output is truncated.
pub fn parse_metadata_dir(path: &str, output: &str) -> Result<MetadataDirectory, FactError> {
    let mut directory = MetadataDirectory { path: path.to_owned(), ..MetadataDirectory::default() };
    let mut blocks = Vec::new();
    let mut missing = Vec::new();
    let mut hash = None;
    let mut ended = false;
    for line in output.lines() {
        let error = |what: &str| FactError::new(NAME, what, line);
        let fields: Vec<&str> = line.split('|').collect();
        let number = |text: &str| text.parse::<u64>().map_err(|_| error("a number"));
        match fields[..] {
            ["dir", "absent"] => {}
            ["unlisted", reason, ..] => return Err(FactError::new(NAME, "the directory", reason)),
            ["dir", "present"] => directory.present = true,
            ["file", name, size, modified] => directory.files.push(MetadataDirectoryEntry {
                name: name.to_owned(),
                kind: MetadataFileKind::from_name(name),
                size: number(size)?,
                modified: modified.parse().map_err(|_| error("a time"))?,
                content: FileSummary::Other,
            }),
            ["end"] => ended = true,
            ["gap", from, to] => missing.push(ChangeRange { from: number(from)?, to: number(to)? }),
            ["block", from, to, lines] => {
                let range = ChangeRange { from: number(from)?, to: number(to)? };
                let sha256 = hash.take().ok_or_else(|| error("a checksum before a block"))?;
                blocks.push(BlockChecksum { range, lines: number(lines)?, sha256 });
            }
            _ => {
                if let Some(digest) = parse_sha256sum_line(line) {
                    hash = Some(digest);
                    continue;
                }

                let content = parse_file_content(&fields, &mut missing, &mut blocks)
                    .ok_or_else(|| error("a line of a metadata directory"))?;
                let file = directory
                    .files
                    .last_mut()
                    .ok_or_else(|| error("a file name before its contents"))?;

                // `metadata.crc` has no header.
                file.content = if file.kind == MetadataFileKind::Checksums {
                    FileSummary::Other
                } else {
                    content
                };
            }
        }
    }

    if !ended {
        return Err(FactError::new(
            NAME,
            "the end of the answer",
            output.lines().last().unwrap_or_default(),
        ));
    }

    // A metalogger's directory is also the account's home, where a master saves its metadata in an
    // emergency. Such files are not part of the metalogger's copy.
    if directory.files.iter().any(|f| {
        matches!(
            f.kind,
            MetadataFileKind::MetaloggerBack(_) | MetadataFileKind::MetaloggerChangelog(_)
        )
    }) {
        directory.files.retain(|f| f.kind != MetadataFileKind::Emergency);
    }

    directory.files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(directory)
}

/// Parses the fields of a line that describes a file's content. For a changelog it takes the gaps
/// and blocks collected so far out of `missing` and `blocks`. Returns `None` if the line is
/// malformed.
fn parse_file_content(
    fields: &[&str],
    missing: &mut Vec<ChangeRange>,
    blocks: &mut Vec<BlockChecksum>,
) -> Option<FileSummary> {
    let number = |text: &str| text.parse::<u64>().ok();
    match *fields {
        ["head", head, seal] => {
            MetadataSummary::from_probe_fields(head, seal).map(FileSummary::Metadata)
        }
        ["log", "ends", from, to] => {
            Some(FileSummary::EndsOnly(ChangeRange { from: number(from)?, to: number(to)? }))
        }
        ["unread", reason] => {
            // Discard the partial results that were printed before reading failed.
            missing.clear();
            blocks.clear();
            Some(FileSummary::Unread(reason.to_owned()))
        }
        [
            "log",
            "whole",
            first,
            first_time,
            last,
            last_time,
            lines,
            damaged,
            disordered,
            gaps,
            whole,
            tail,
            meta_id,
        ] => {
            let stamp = |id: &str, time: &str| match id {
                "-" => Some(None),
                _ => Some(Some(ChangeStamp { id: number(id)?, time: number(time)? })),
            };
            Some(FileSummary::Changelog(Box::new(ChangelogSummary {
                first: stamp(first, first_time)?,
                last: stamp(last, last_time)?,
                lines: number(lines)?,
                damaged: number(damaged)?,
                disordered: number(disordered)?,
                gaps: number(gaps)?,
                missing: std::mem::take(missing),
                valid_length: number(whole)?,
                tail: match tail {
                    "clean" => ChangelogTail::Clean,
                    "torn" => ChangelogTail::Torn,
                    "nul" => ChangelogTail::Nul,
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
    fn emergency_metadata_is_not_part_of_a_metalogger_copy() {
        let file = |name: &str, version: u64| {
            format!(
                "file|{name}|5807|1\n\
                 head|4d46534d20322e30{version:016x}6b02c020d883eb1c|sealed\n"
            )
        };
        let best = |own: &str| {
            let text = format!(
                "dir|present\n{}{}end\n",
                file(own, 125),
                file("metadata.mfs.emergency", 999)
            );
            parse_metadata_dir("/x", &text).unwrap().best_candidate().unwrap().version
        };
        assert_eq!((best("metadata_ml.mfs.back"), best("metadata.mfs.back")), (125, 999));
    }

    #[test]
    fn absent_directory_is_parsed_and_truncated_output_is_an_error() {
        assert!(!parse_metadata_dir("/x", "dir|absent\nend\n").unwrap().present);
        let cut = parse_metadata_dir("/x", "dir|present\nfile|metadata.mfs|8|1\n").unwrap_err();
        assert!(cut.to_string().contains("the end of the answer"), "{cut}");
        assert!(parse_metadata_dir("/x", "block|1|2|2\nend\n").is_err());
        assert!(parse_metadata_dir("/x", "head|00|open\nend\n").is_err());
    }

    #[test]
    fn partial_results_of_an_unreadable_file_are_discarded() {
        let text = "dir|present\n\
                    file|changelog.0.mfs|8|1\n\
                    gap|2|3\n\
                    unread|cannot be read\n\
                    file|changelog.1.mfs|0|1\n\
                    log|whole|-|-|-|-|0|0|0|0|0|clean|-\n\
                    end\n";
        let read = parse_metadata_dir("/x", text).unwrap();
        assert_eq!(read.files[0].content, FileSummary::Unread("cannot be read".to_owned()));
        let (_, log) = read.scanned_changelogs().next().unwrap();
        assert!(log.missing.is_empty() && log.first.is_none());
    }

    proptest::proptest! {
        #[test]
        fn parser_never_panics(text in "((dir|file|head|log|gap|block|unread|end)(\\|[a-z0-9.-]{0,9}){0,14}\n\
                                        ){0,8}") {
            let _ = parse_metadata_dir("/x", &text);
        }
    }
}

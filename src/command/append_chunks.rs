//! `mfsctl append-chunks`: appends files to another file by sharing their chunks, without copying
//! data. The entry point is [`run_append_chunks`].

use std::ffi::OsString;

use moosefs::protocol::files::{
    CHUNK_SIZE, CopyHistogram, FilesError, Inode, MasterStatus, SNAPSHOT_EATTR, SetMode,
};
use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::capability;
use crate::files::path;
use crate::report::{self, format};
use crate::workflow::files::{self, error_with_path, json_with_paths};

/// Append files to another file without copying: they share their chunks
///
/// Each appended file begins at a new chunk; the space before it is filled with
/// zeros. If the target does not exist, it is created.
///
/// Exit status: 0 done, 1 failed, 2 wrong path, 3 refused and nothing changed.
///
/// Examples:
///   mfsctl append-chunks /business1/all.log /business1/1.log /business1/2.log
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct AppendChunksArgs {
    /// File to append to
    target: OsString,
    /// Files to append, in this order
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<OsString>,
}

/// Runs `mfsctl append-chunks`: appends the chunks of each source to the target, in order. A target
/// that does not exist is created as a snapshot of the first source.
pub fn run_append_chunks(context: &CommandContext, args: &AppendChunksArgs) -> Result<()> {
    let target = files::parse_path(&args.target)?;
    let sources = files::parse_paths(&args.sources)?;
    let cluster = context.load_cluster()?;
    let grown = files::change_in_session(context, &cluster, |files| {
        let entries = files::lookup_paths(files, &sources)?;
        if let Some((path, _)) = sources.iter().zip(&entries).find(|(_, e)| !e.attr.is_file()) {
            return Err(
                Error::input(format!("{}: not a file", path::display_path(path))).nothing_changed()
            );
        }

        let chunk_counts: Vec<u64> =
            entries.iter().map(|e| e.attr.length.div_ceil(CHUNK_SIZE)).collect();
        if !capability::APPEND_UNWRITTEN.is_supported_by(files.version()) {
            let inodes: Vec<Inode> = entries.iter().map(|e| e.inode).collect();
            if let Some(index) =
                find_file_with_trailing_hole(&chunk_counts, &files.count_copies(&inodes)?)
            {
                let reason = format!(
                    "the file ends with a hole, and appending it may crash MooseFS before {}",
                    capability::APPEND_UNWRITTEN.since
                );
                return Err(Error::new(
                    ErrorKind::Refused,
                    format!("{}: {reason}", path::display_path(&sources[index])),
                )
                .nothing_changed()
                .hint("append a copy made by `cp --sparse=never`"));
            }
        }

        let (grown, first_pending) = match files.lookup_path(&target) {
            Ok(entry) if entry.attr.is_file() => (entry, 0),
            Ok(_) => {
                return Err(Error::input(format!("{}: not a file", path::display_path(&target)))
                    .nothing_changed());
            }
            Err(FilesError::Status(MasterStatus::ENOENT)) => {
                let (parent, name) =
                    path::split_parent(&target).ok_or_else(|| Error::input("/: not a file"))?;
                let parent = files.lookup_path(parent).map_err(|e| error_with_path(parent, e))?;
                files
                    .create_snapshot(entries[0].inode, parent.inode, name)
                    .map_err(|e| error_with_resume_hint(&target, &sources, 0, 0, e))?;

                let grown = files.lookup_path(&target).and_then(|grown| {
                    files.make_copy_writable(&grown)?;
                    files.set_eattrs(grown.inode, SNAPSHOT_EATTR, SetMode::Lower, false)?;
                    Ok(grown)
                });
                (
                    grown.map_err(|e| {
                        error_with_resume_hint(&target, &sources, 1, chunk_counts[0], e)
                    })?,
                    1,
                )
            }
            Err(error) => return Err(error_with_path(&target, error)),
        };

        let mut next_chunk = grown.attr.length.div_ceil(CHUNK_SIZE);
        for index in first_pending..sources.len() {
            files
                .append_chunks(grown.inode, entries[index].inode)
                .map_err(|e| error_with_resume_hint(&target, &sources, index, next_chunk, e))?;
            next_chunk += chunk_counts[index];
        }

        files
            .lookup_path(&target)
            .map_err(|e| error_with_resume_hint(&target, &sources, sources.len(), next_chunk, e))
    })?;

    if context.is_json() {
        report::print_json(&json_with_paths(
            &[("path", &target)],
            json!({ "length": grown.attr.length }),
        ));
    } else {
        report::print_message(&format!(
            "{} has {} now",
            path::display_path(&target),
            format::format_bytes(grown.attr.length)
        ));
    }
    Ok(())
}

/// Returns the index of the first file that ends in a hole, that is, whose length needs more chunks
/// than the master's chunk table has for it.
fn find_file_with_trailing_hole(
    chunks_by_length: &[u64],
    master_counts: &[Option<CopyHistogram>],
) -> Option<usize> {
    let entries =
        |counts: &CopyHistogram| u64::from(counts.total_chunks()) + u64::from(counts.holes);
    chunks_by_length.iter().zip(master_counts).position(|(chunks_by_length, master_counts)| {
        master_counts.as_ref().is_some_and(|counts| entries(counts) < *chunks_by_length)
    })
}

/// Builds the error for a failure at `sources[failed_index]`, with a hint on how to resume.
///
/// Repeating the original command would append the earlier sources twice, so the hint gives the
/// command for the remaining ones. `start_chunk` is the index in the target at which the chunks of
/// the failed source would begin; it lets the operator check an append whose outcome is unknown.
fn error_with_resume_hint(
    target: &[u8],
    sources: &[Vec<u8>],
    failed_index: usize,
    start_chunk: u64,
    error: FilesError,
) -> Error {
    let resume_hint = |from: usize| match &sources[from..] {
        [] => "nothing is left to do".to_owned(),
        rest => format!(
            "continue with `mfsctl append-chunks {} {}`",
            path::quote_path(target),
            path::quote_paths(rest)
        ),
    };
    let is_outcome_known = error.status().is_some();

    let Some(source) = sources.get(failed_index) else {
        return error_with_path(target, error)
            .with_hints(["all files are appended: do not run the command again".to_owned()]);
    };

    let error = error_with_path(source, error);
    if is_outcome_known {
        return if failed_index == 0 {
            error
        } else {
            error.hint(format!("the preceding files were appended: {}", resume_hint(failed_index)))
        };
    }

    let source = path::display_path(source);
    let info_command = format!("`mfsctl file info {}`", path::quote_path(target));
    let hint = format!(
        "{source} was appended if {info_command} lists a chunk at index {start_chunk}: if so, {}; \
         otherwise {}",
        resume_hint(failed_index + 1),
        resume_hint(failed_index)
    );
    error.with_hints([hint])
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::ProtocolError;

    use super::*;

    #[test]
    fn file_that_ends_in_a_hole_is_detected() {
        let counts = |copies: u32, holes: u32| {
            let mut counts = CopyHistogram { holes, ..CopyHistogram::default() };
            counts.by_copies[2] = copies;
            Some(counts)
        };
        assert_eq!(
            find_file_with_trailing_hole(&[0, 3, 3], &[counts(0, 0), counts(3, 0), counts(1, 2)]),
            None,
            "holes in the middle are known"
        );
        assert_eq!(find_file_with_trailing_hole(&[3, 3], &[counts(3, 0), counts(1, 0)]), Some(1));
        assert_eq!(find_file_with_trailing_hole(&[1, 1], &[None, counts(0, 0)]), Some(1));
    }

    #[test]
    fn resume_hint_never_appends_a_source_twice() {
        let sources = [b"/a b".to_vec(), b"/2".to_vec(), b"/3".to_vec()];
        let hints =
            |at, error| error_with_resume_hint(b"/all", &sources, at, 7, error).hints.join("\n");
        let cut = || FilesError::Protocol(ProtocolError::Closed { message: "FUSE_APPEND_SLICE" });
        assert_eq!(hints(0, FilesError::Status(MasterStatus::ENOENT)), "", "nothing was done");
        assert!(
            hints(1, FilesError::Status(MasterStatus::ENOENT))
                .ends_with("were appended: continue with `mfsctl append-chunks /all /2 /3`")
        );

        let unsure = hints(0, cut());
        assert!(
            unsure.contains(
                "`mfsctl file info /all` lists a chunk at index 7: if so, continue with `mfsctl \
                 append-chunks /all /2 /3`"
            ),
            "{unsure}"
        );
        assert!(
            unsure.ends_with("otherwise continue with `mfsctl append-chunks /all '/a b' /2 /3`"),
            "{unsure}"
        );
        assert!(hints(2, cut()).contains(
            "if so, nothing is left to do; otherwise continue with `mfsctl append-chunks /all /3`"
        ));
        assert!(hints(3, cut()).contains("do not run"));
    }
}

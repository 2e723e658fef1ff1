//! `mfsctl append-chunks`: a file grows by others without a copy of their data.

use std::ffi::OsString;

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::fact::capability;
use crate::files::access::Need;
use crate::files::path;
use crate::protocol::files::{CHUNK, Counts, FilesError, How, Inode, MARK, Status};
use crate::report::{self, format};
use crate::workflow::files::{self, about, object};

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
pub struct Args {
    /// The file that grows
    target: OsString,
    /// Files to append, in this order
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<OsString>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let (target, sources) = (files::parse(&args.target)?, files::paths(&args.sources)?);
    let cluster = context.cluster()?;
    let grown = files::change(context, &cluster, Need::Change, |files| {
        let entries = files::find_all(files, &sources)?;
        if let Some((path, _)) = sources.iter().zip(&entries).find(|(_, e)| !e.attr.is_file()) {
            return Err(Error::input(format!("{}: not a file", path::show(path))).nothing_changed());
        }
        let chunks: Vec<u64> = entries.iter().map(|e| e.attr.length.div_ceil(CHUNK)).collect();
        if !capability::APPEND_UNWRITTEN.is_in(files.version()) {
            let inodes: Vec<Inode> = entries.iter().map(|e| e.inode).collect();
            if let Some(at) = unwritten(&chunks, &files.counts(&inodes)?) {
                let why = format!("it ends with a hole, and appending it may crash MooseFS before {}", capability::APPEND_UNWRITTEN.since);
                return Err(Error::new(Kind::Refused, format!("{}: {why}", path::show(&sources[at])))
                    .nothing_changed()
                    .hint("append a copy made by `cp --sparse=never`"));
            }
        }
        let (grown, begun) = match files.find(&target) {
            Ok(entry) if entry.attr.is_file() => (entry, 0),
            Ok(_) => return Err(Error::input(format!("{}: not a file", path::show(&target))).nothing_changed()),
            Err(FilesError::Status(Status::ENOENT)) => {
                let (above, name) = path::split(&target).ok_or_else(|| Error::input("/: not a file"))?;
                let above = files.find(above).map_err(|e| about(above, e))?;
                files.snapshot(entries[0].inode, above.inode, name).map_err(|e| stopped(&target, &sources, 0, 0, e))?;
                let grown = files.find(&target).and_then(|grown| files.set_eattrs(grown.inode, MARK, How::Lower, false).map(|_| grown));
                (grown.map_err(|e| stopped(&target, &sources, 1, chunks[0], e))?, 1)
            }
            Err(error) => return Err(about(&target, error)),
        };
        let mut place = grown.attr.length.div_ceil(CHUNK);
        for at in begun..sources.len() {
            files.append(grown.inode, entries[at].inode).map_err(|e| stopped(&target, &sources, at, place, e))?;
            place += chunks[at];
        }
        files.find(&target).map_err(|e| stopped(&target, &sources, sources.len(), place, e))
    })?;
    if context.json() {
        report::json(&object(&[("path", &target)], json!({ "length": grown.attr.length })));
    } else {
        report::say(&format!("{} has {} now", path::show(&target), format::bytes(grown.attr.length)));
    }
    Ok(())
}

/// The first file that is longer than the master's table of its chunks.
fn unwritten(chunks: &[u64], known: &[Option<Counts>]) -> Option<usize> {
    let entries = |counts: &Counts| u64::from(counts.chunks()) + u64::from(counts.holes);
    chunks.iter().zip(known).position(|(chunks, known)| known.as_ref().is_some_and(|counts| entries(counts) < *chunks))
}

/// An error at one of the sources, whose chunks would begin at that place of the target. The same command run again would append
/// those before it twice, so the one for the rest is told.
fn stopped(target: &[u8], sources: &[Vec<u8>], at: usize, place: u64, error: FilesError) -> Error {
    let go_on = |from: usize| match &sources[from..] {
        [] => "nothing is left to do".to_owned(),
        rest => format!("go on with `mfsctl append-chunks {} {}`", path::word(target), path::words(rest)),
    };
    let is_known = error.status().is_some();
    let Some(source) = sources.get(at) else {
        return about(target, error).with_hints(["all files are appended: do not run the command again".to_owned()]);
    };
    let error = about(source, error);
    if is_known {
        return if at == 0 { error } else { error.hint(format!("the files before it are appended: {}", go_on(at))) };
    }
    let (source, look) = (path::show(source), format!("`mfsctl file info {}`", path::word(target)));
    let hint = format!("{source} is appended if {look} shows a place {place}: then {}, else {}", go_on(at + 1), go_on(at));
    error.with_hints([hint])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::ProtocolError;

    #[test]
    fn a_file_whose_end_nobody_wrote_is_noticed() {
        let counts = |copies: u32, holes: u32| {
            let mut counts = Counts { holes, ..Counts::default() };
            counts.by_copies[2] = copies;
            Some(counts)
        };
        assert_eq!(unwritten(&[0, 3, 3], &[counts(0, 0), counts(3, 0), counts(1, 2)]), None, "holes in the middle are known");
        assert_eq!(unwritten(&[3, 3], &[counts(3, 0), counts(1, 0)]), Some(1));
        assert_eq!(unwritten(&[1, 1], &[None, counts(0, 0)]), Some(1));
    }

    #[test]
    fn after_an_error_nothing_is_appended_twice() {
        let sources = [b"/a b".to_vec(), b"/2".to_vec(), b"/3".to_vec()];
        let hints = |at, error| stopped(b"/all", &sources, at, 7, error).hints.join("\n");
        let cut = || FilesError::Protocol(ProtocolError::Closed { message: "FUSE_APPEND_SLICE" });
        assert_eq!(hints(0, FilesError::Status(Status::ENOENT)), "", "nothing was done");
        assert!(hints(1, FilesError::Status(Status::ENOENT)).ends_with("are appended: go on with `mfsctl append-chunks /all /2 /3`"));
        let unsure = hints(0, cut());
        assert!(unsure.contains("`mfsctl file info /all` shows a place 7: then go on with `mfsctl append-chunks /all /2 /3`"), "{unsure}");
        assert!(unsure.ends_with("else go on with `mfsctl append-chunks /all '/a b' /2 /3`"), "{unsure}");
        assert!(hints(2, cut()).contains("then nothing is left to do, else go on with `mfsctl append-chunks /all /3`"));
        assert!(hints(3, cut()).contains("do not run"));
    }
}

//! `mfsctl file check`: files with missing chunks, by name.

use std::collections::BTreeSet;
use std::ffi::OsString;

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::files::access::Need;
use crate::files::path;
use crate::protocol::Place;
use crate::protocol::files::{Counts, Files, Inode};
use crate::report::{self, format};
use crate::workflow::files::{self, object};
use crate::workflow::operation::Operation;

/// List the files that have missing chunks
///
/// Changes nothing. Without a path it shows the master's own list, which is as old
/// as its last check of all files (an hour, in a large cluster some hours). With
/// paths it checks every file below them now, and counts chunks by their copies.
///
/// While a chunkserver is away, missing chunks are not lost: first bring it back.
///
/// Exit status: 0 all can be read, 1 some cannot, or the master could not be
/// reached, 2 wrong path, 3 no export allows it, 130 interrupted.
///
/// Examples:
///   mfsctl file check
///   mfsctl file check /business1 /business2
///   mfsctl file check / --format json | jq -r '.files[].path'
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct CheckArgs {
    /// Files and folders; default: the master's list
    #[arg(value_name = "PATH")]
    pub paths: Vec<OsString>,
}

const BACK_FIRST: &str = "`mfsctl status` shows which chunkservers are away: bring those back first, their chunks are not lost";

/// A file that cannot be read whole.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Damaged {
    path: Vec<u8>,
    /// Chunks that are missing.
    missing: u32,
    /// It is in the trash, or deleted and still open.
    deleted: bool,
}

pub fn check(context: &Context, args: &CheckArgs) -> Result<()> {
    let paths = files::paths(&args.paths)?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let (mut unlisted, mut elsewhere) = (0, 0);
    let Operation { fleet, monitor, interrupt, .. } = &mut operation;
    let (mut damaged, counts) = files::enter(&cluster, fleet, Need::Look, |files| {
        if paths.is_empty() {
            let (damaged, chunks) = listed(files)?;
            let missing = files.cluster()?.chunks.all.missing;
            unlisted = if damaged.is_empty() { missing } else { missing.saturating_sub(chunks) };
            return Ok((damaged, None));
        }
        let entries = files::find_all(files, &paths)?;
        let (mut damaged, mut sum, mut seen) = (Vec::new(), Counts::default(), 0_u64);
        let mut all = 0_u64;
        for folder in entries.iter().filter(|entry| entry.attr.is_folder()) {
            all += u64::from(files.stats(folder.inode)?.files);
        }
        for (path, entry) in paths.iter().zip(entries) {
            if !entry.attr.is_folder() {
                count(files, vec![(path.clone(), entry.inode)], &mut damaged, &mut sum)?;
                continue;
            }
            files.walk(entry.inode, &mut |files, found| {
                let found: Vec<_> =
                    found.into_iter().filter(|(_, e)| e.attr.is_file()).map(|(below, e)| (path::join(path, &below), e.inode)).collect();
                seen += found.len() as u64;
                count(files, found, &mut damaged, &mut sum)?;
                files::progress(monitor, "checking", seen as f64 / all.max(1) as f64, format!("{} files", format::grouped(seen)));
                if interrupt.requested() { Err(Error::new(Kind::Interrupted, "stopped by the operator")) } else { Ok(()) }
            })?;
        }
        if damaged.is_empty() && paths.iter().any(|path| path == b"/") {
            elsewhere = files.cluster()?.chunks.all.missing;
        }
        Ok((damaged, Some(sum)))
    })?;
    damaged.sort();
    show(context, &cluster.name, &damaged, counts.as_ref());
    if unlisted > 0 {
        let message = format!("{} missing chunks are in files that the master's list does not name yet", format::grouped(unlisted));
        return Err(Error::failed(message).hint("`mfsctl file check /` looks at every file now, and names them").hint(BACK_FIRST));
    }
    if damaged.is_empty() {
        if counts.is_none() {
            report::say("the master's last check of all files found no missing chunks; `mfsctl file check /` checks every file now");
        }
        if elsewhere > 0 {
            report::say(&format!("{} missing chunks are in deleted files: `mfsctl trash list`", format::grouped(elsewhere)));
        }
        return Ok(());
    }
    Err(Error::failed(format!("{} files have missing chunks", format::grouped(damaged.len() as u64)))
        .hint(BACK_FIRST)
        .hint("`mfsctl file info PATH` shows the chunks of a file; `mfsctl file repair PATH` gives up chunks that cannot come back"))
}

fn count(files: &mut Files, found: Vec<(Vec<u8>, Inode)>, damaged: &mut Vec<Damaged>, sum: &mut Counts) -> Result<()> {
    let inodes: Vec<Inode> = found.iter().map(|(_, inode)| *inode).collect();
    for ((path, _), counts) in found.into_iter().zip(files.counts(&inodes)?) {
        let Some(counts) = counts else { continue };
        *sum = sum.plus(&counts);
        if counts.missing() > 0 {
            damaged.push(Damaged { path, missing: counts.missing(), deleted: false });
        }
    }
    Ok(())
}

/// The master's list by name, without files that are readable again meanwhile; and how many chunks are on it.
fn listed(files: &mut Files) -> Result<(Vec<Damaged>, u64)> {
    let list = files.missing()?;
    let chunks: BTreeSet<u64> = list.iter().map(|c| c.chunk).collect();
    let inodes: Vec<u32> = list.iter().map(|c| c.inode).collect::<BTreeSet<_>>().into_iter().collect();
    let numbers: Vec<Inode> = inodes.iter().map(|i| Inode(*i)).collect();
    let now = files.counts(&numbers)?;
    let places = files.places(&inodes)?;
    let mut damaged = Vec::new();
    for (inode, counts) in inodes.iter().zip(now) {
        let Some(missing) = counts.map(|c| c.missing()).filter(|missing| *missing > 0) else { continue };
        for place in places.get(inode).into_iter().flatten() {
            let (Place::At(path) | Place::Trash(path) | Place::Sustained(path)) = place;
            damaged.push(Damaged { path: path.clone(), missing, deleted: !matches!(place, Place::At(_)) });
        }
    }
    Ok((damaged, chunks.len() as u64))
}

fn show(context: &Context, cluster: &str, damaged: &[Damaged], counts: Option<&Counts>) {
    if context.json() {
        let list = damaged.iter().map(|file| {
            let mut one = object(&[("path", &file.path)], json!({ "missing_chunks": file.missing }));
            if file.deleted {
                one["deleted"] = true.into();
            }
            one
        });
        report::json(&json!({ "cluster": cluster, "counts": counts, "files": list.collect::<Vec<_>>() }));
        return;
    }
    let state = |file: &Damaged| if file.deleted { " (deleted file)" } else { "" };
    let to_the_end = files::lines(damaged, |f| format!("{} chunks missing{}  {}", f.missing, state(f), path::show(&f.path)));
    if to_the_end && let Some(counts) = counts {
        report::data(&report::files::counts(counts, context.color));
    }
}

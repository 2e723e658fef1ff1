//! `mfsctl trash purge`, `mfsctl trash empty`: deleted files removed for good.

use std::ffi::OsString;

use jiff::Zoned;
use serde_json::json;

use super::{WindowArgs, by_master, bytes, look, nothing_found, patterns};
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::files::access::Need;
use crate::files::path;
use crate::files::trash::{Pattern, Pick, Window};
use crate::inventory::unit;
use crate::protocol::files::{Inode, Status};
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Files removed between two looks at whether to stop.
const PART: usize = 5000;

/// A master deletes chunks that no file has in its loop over all chunks, some at a time for each chunkserver.
const SPACE: &str = "the space becomes free in the background: the first of it within minutes, that of millions of files over hours; snapshots \
                     and open files keep theirs (`mfsctl snapshot list`, `mfsctl sustained list`)";

/// Remove deleted files for good, before their trash time is over
///
/// It shows how many files and bytes these are, and asks. This cannot be undone.
///
/// Exit status: 0 removed, 1 nothing matches or the master could not be reached, 2
/// wrong inventory or pattern, 3 refused and nothing changed, 4 not all are
/// removed: run it again, 130 interrupted.
///
/// Examples:
///   mfsctl trash purge /business1/tmp
///   mfsctl trash purge '*.iso' --until 1d --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct PurgeArgs {
    /// Paths, names, patterns, or id:NUMBER, as `trash list` takes them
    #[arg(required = true)]
    pub patterns: Vec<OsString>,
    #[command(flatten)]
    pub window: WindowArgs,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// Remove everything from the trash that was deleted long enough ago
///
/// It shows how many files and bytes these are, and asks. This cannot be undone.
///
/// Exit status: as for `mfsctl trash purge`; 0 also when nothing is that old.
///
/// Examples:
///   mfsctl trash empty --older-than 2h
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct EmptyArgs {
    /// Only what was deleted longer ago: 36h, 7d; 0 for all
    #[arg(long, value_name = "TIME", required = true)]
    pub older_than: String,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

pub fn purge(context: &Context, args: &PurgeArgs) -> Result<()> {
    let acted = act(context, &patterns(&args.patterns)?, &|now| args.window.window(now), args.yes)?;
    if acted { Ok(()) } else { Err(nothing_found(&args.window)) }
}

pub fn empty(context: &Context, args: &EmptyArgs) -> Result<()> {
    if unit::lacks_unit(&args.older_than) {
        let time = &args.older_than;
        return Err(Error::input(format!("--older-than {time}: the time has no unit"))
            .nothing_changed_as_hint()
            .hint(format!("write {time}d for days, {time}h for hours or {time}s for seconds")));
    }
    let age = unit::trashtime(&args.older_than)
        .ok_or_else(|| Error::input(format!("--older-than {}: not a time", args.older_than)).hint("write 36h, 7d or 2w"))?;
    if !act(context, &[], &|now| Ok(deleted_before(now, age)), args.yes)? {
        report::say(if age == 0 { "the trash is empty" } else { "nothing in the trash is that old; --older-than 0 removes everything" });
    }
    Ok(())
}

/// What was deleted at least so many seconds ago; with 0 everything.
fn deleted_before(now: &Zoned, age: u32) -> Window {
    Window { since: None, until: (age > 0).then(|| now.timestamp().as_second() - i64::from(age)) }
}

/// Whether there was something to remove. `window` gets the present time.
fn act(context: &Context, patterns: &[Pattern], window: &dyn Fn(&Zoned) -> Result<Window>, yes: bool) -> Result<bool> {
    // Wrong words are told before anybody is asked.
    let typed = window(&Zoned::now())?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let wanted = by_master(&mut operation, typed, window)?;
    let picks = look(&mut operation, patterns, wanted)?;
    if picks.is_empty() {
        if context.json() {
            report::json(&json!({ "cluster": cluster.name, "purged": 0, "bytes": 0, "failed": [] }));
        }
        return Ok(false);
    }
    for pick in picks.iter().take(10) {
        report::say(&format!("  {}", path::show(&pick.file.path)));
    }
    if picks.len() > 10 {
        report::say(&format!("  … and {} more", format::grouped(picks.len() as u64 - 10)));
    }
    files::confirm(&mut operation, yes, &format!("{} will be deleted for good", files::amount(picks.len(), bytes(&picks))))?;
    let result = remove(&mut operation, &picks);
    let (done, failed) = files::finish(&mut operation, result)?;
    if context.json() {
        let failed: Vec<_> =
            failed.iter().map(|(path, why)| files::object(&[("path", path)], json!({ "reason": why.to_string() }))).collect();
        report::json(&json!({ "cluster": cluster.name, "purged": done.0, "bytes": done.1, "failed": failed }));
    } else {
        report::say(&format!("{} removed for good", files::amount(done.0, done.1)));
        if done.1 > 0 {
            report::say(SPACE);
        }
    }
    if failed.is_empty() {
        return Ok(true);
    }
    let some: Vec<_> = failed.iter().take(10).map(|(path, status)| format!("{}: {status}", path::show(path))).collect();
    Err(Error::new(Kind::Incomplete, format!("{} files are still there:\n{}", failed.len(), some.join("\n")))
        .hint("run the same command again"))
}

type Removed = ((usize, u64), Vec<(Vec<u8>, Status)>);

fn remove(operation: &mut Operation, picks: &[Pick]) -> Result<Removed> {
    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    files::enter(cluster, fleet, Need::Trash, |files| {
        let (mut done, mut failed) = ((0, 0), Vec::new());
        for part in picks.chunks(PART) {
            if interrupt.requested() {
                let message = format!("stopped by the operator; {} are removed", files::amount(done.0, done.1));
                return Err(Error::new(Kind::Interrupted, message).hint("the rest is still in the trash"));
            }
            let inodes: Vec<Inode> = part.iter().map(|p| p.file.inode).collect();
            for (pick, answer) in part.iter().zip(files.purge(&inodes)?) {
                match answer {
                    Ok(()) => done = (done.0 + 1, done.1 + pick.file.attr.length),
                    // Restored, or gone by itself meanwhile.
                    Err(Status::ENOENT) => {}
                    Err(status) => failed.push((pick.file.path.clone(), status)),
                }
            }
            let so_far = done.0 + failed.len();
            files::progress(monitor, "removing", so_far as f64 / picks.len() as f64, files::amount(done.0, done.1));
        }
        Ok((done, failed))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_count_from_the_time_that_is_given() {
        let now: Zoned = "2026-12-21T12:00:00+00:00[UTC]".parse().unwrap();
        let noon = now.timestamp().as_second();
        assert_eq!(deleted_before(&now, 3600).until, Some(noon - 3600));
        assert_eq!(deleted_before(&now, 0).until, None, "also what is deleted in this second");
        let typed = WindowArgs { since: None, until: Some("1h".to_owned()) };
        assert_eq!(typed.window(&now).unwrap().until, Some(noon - 3600));
    }
}

//! `mfsctl trash` and `mfsctl sustained`: deleted files, seen, brought back, and removed for good.

mod list;
mod purge;
mod restore;
mod unfinished;

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::os::unix::ffi::OsStrExt;

use jiff::Zoned;

use crate::cli::when;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::files::access::Need;
use crate::files::trash::{self, Pattern, Pick, Window};
use crate::inventory::suggest::listed;
use crate::report::format;
use crate::report::monitor::Monitor;
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// List deleted files, bring them back, or remove them for good
///
/// Deleted files stay in the trash with their path until their trash time is over
/// (`mfsctl trashtime get`). A PATTERN is a path (a folder means everything that
/// was in it), a name without a slash (all files and folders with this name), one
/// of these with `*`, `?` or `[a-z]`, or `id:1234` from the list.
///
/// Examples:
///   mfsctl trash list /business1
///   mfsctl trash restore /business1/db
///   mfsctl trash restore '*.xlsx' --since 2h --to /rescued
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    List(list::ListArgs),
    Restore(restore::RestoreArgs),
    Purge(purge::PurgeArgs),
    Empty(purge::EmptyArgs),
}

/// List deleted files that are still open on a client
///
/// They use space until the last program closes them.
///
/// Examples:
///   mfsctl sustained list
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SustainedArgs {
    #[command(subcommand)]
    command: SustainedSub,
}

#[derive(Debug, clap::Subcommand)]
enum SustainedSub {
    /// List deleted files that are still open, and the clients that use them
    ///
    /// Changes nothing. A file is deleted for good when the last client closes it.
    ///
    /// Exit status: 0 shown, 1 the master could not be reached, 2 wrong inventory, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl sustained list
    ///   mfsctl sustained list --format json | jq '.files[].path'
    #[command(verbatim_doc_comment)]
    List,
}

/// When files were deleted.
#[derive(Debug, clap::Args)]
pub struct WindowArgs {
    /// Only files deleted after this time: 2h (two hours ago), yesterday, 19:30, 2026-11-24
    #[arg(long, value_name = "WHEN")]
    since: Option<String>,
    /// Only files deleted before this time: 1d (more than a day ago)
    #[arg(long, value_name = "WHEN")]
    until: Option<String>,
}

impl WindowArgs {
    fn window(&self, now: &Zoned) -> Result<Window> {
        let at = |flag: &str, text: &Option<String>| text.as_ref().map(|t| when::parse(flag, t, now).map(|t| t.as_second())).transpose();
        Ok(Window { since: at("--since", &self.since)?, until: at("--until", &self.until)? })
    }
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::List(args) => list::list(context, args),
        Sub::Restore(args) => restore::restore(context, args),
        Sub::Purge(args) => purge::purge(context, args),
        Sub::Empty(args) => purge::empty(context, args),
    }
}

pub fn sustained(context: &Context, args: &SustainedArgs) -> Result<()> {
    let SustainedSub::List = args.command;
    list::sustained(context)
}

fn patterns(typed: &[OsString]) -> Result<Vec<Pattern>> {
    if let Some(word) = typed.iter().filter_map(|word| word.to_str()).find(|word| is_pasted_option(word)) {
        return Err(Error::input(format!("{word} begins with a long dash, so it is no option"))
            .hint("type two hyphens: chat programs and Word make a long dash of them; for a file of that name write its path"));
    }
    typed.iter().map(|p| Pattern::parse(p.as_bytes()).map_err(Error::input)).collect()
}

/// Whether a word is an option as it comes out of a chat program or a document. As the name of deleted files, which any word can be,
/// `—until 1d` would leave a purge without its limit.
fn is_pasted_option(word: &str) -> bool {
    let name = word.trim_start_matches(|c: char| matches!(c, '-' | '‐'..='―' | '−'));
    let has_long_dash = !word[..word.len() - name.len()].is_ascii();
    let name = name.split('=').next().unwrap_or_default();
    has_long_dash && !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '-')
}

/// The window by the clock that deletions are dated by. `typed` was read by this computer's, which may be ahead or behind; `window` reads
/// it again, given the present time.
fn by_master(operation: &mut Operation, typed: Window, window: &dyn Fn(&Zoned) -> Result<Window>) -> Result<Window> {
    if typed.since.is_none() && typed.until.is_none() { Ok(typed) } else { window(&files::now(operation)?) }
}

/// Files whose attributes are asked at once: the first ones are shown after this many.
const PART: usize = 8000;

/// Gets the next files, and how much of all has come; it says whether to go on.
type Take<'a> = dyn FnMut(&Monitor, Vec<Pick>, f64) -> ControlFlow<()> + 'a;

/// Looks through the trash with a bar, and hands on what was named, in parts, by path.
fn read(operation: &mut Operation, patterns: &[Pattern], window: Window, take: &mut Take) -> Result<()> {
    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    let stopped = || Error::interrupted_before_change();
    let go_on = || if interrupt.requested() { Err(stopped()) } else { Ok(()) };
    let found = files::enter(cluster, fleet, Need::Trash, |files| {
        files.trash(&mut |count, fraction| {
            files::progress(monitor, "looking through the trash", fraction, format!("{} files", format::grouped(count as u64)));
            go_on()
        })
    })?;
    // Between two sessions: among millions of files this takes longer than a master waits for a client that says nothing.
    let named = trash::select(found, patterns);
    if named.cut > 0 {
        let count = format::grouped(named.cut as u64);
        monitor.note(&format!(
            "note: of {count} other deleted files MooseFS has only the end of the path, which was too long: name the file or its last \
             folder, without slashes; `restore` needs --to for them"
        ));
    }
    if named.files.is_empty() {
        return Ok(());
    }
    if !named.missed.is_empty() {
        let missed: Vec<&str> = named.missed.iter().map(String::as_str).collect();
        monitor.note(&format!("note: nothing in the trash matches {}", listed(&missed)));
    }
    files::enter(cluster, fleet, Need::Trash, |files| {
        let mut done = 0;
        while done < named.files.len() {
            go_on()?;
            let part = named.part(done, PART);
            let picks = named.picks(done, files.trash_files(part)?, window);
            done += part.len();
            if take(monitor, picks, done as f64 / named.files.len() as f64).is_break() {
                break;
            }
        }
        Ok(())
    })
}

fn look(operation: &mut Operation, patterns: &[Pattern], window: Window) -> Result<Vec<Pick>> {
    let mut all = Vec::new();
    read(operation, patterns, window, &mut |monitor, picks, fraction| {
        all.extend(picks);
        files::progress(monitor, "reading the trash", fraction, format!("{} files", format::grouped(all.len() as u64)));
        ControlFlow::Continue(())
    })?;
    Ok(all)
}

fn bytes(picks: &[Pick]) -> u64 {
    picks.iter().map(|p| p.file.attr.length).sum()
}

fn nothing_found(window: &WindowArgs) -> Error {
    let error = Error::failed("nothing in the trash matches");
    let error = if window.since.is_some() || window.until.is_some() { error.hint("try without --since and --until") } else { error };
    error
        .hint("`mfsctl trash list` shows all; small and capital letters are different")
        .hint("what is no longer in the trash may be in a snapshot: `mfsctl snapshot list`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::Export;
    use crate::remote::fake::{Call, FakeConnector};
    use crate::step::testing::cluster;
    use crate::workflow::testing::{answers, context, registration};

    /// A master with one file in its trash.
    fn master(command: u32, payload: &[u8]) -> Vec<u8> {
        let answer = |rest: &[u8]| [&payload[..4], rest].concat();
        match command {
            450 if payload[4..] == [0, 0, 0, 5] => answer(&[1, b'x', 0, 0, 0, 5]),
            450 => answer(&[]),
            536 => [&[0, 0, 0, 5, 0, 0, 0, 17, 0, 0, 0, 13][..], b"./TRASH (a/x)"].concat(),
            452 => answer(&[&[0, 0x11, 0xA4][..], &[0; 32]].concat()),
            442 => answer(&[[0, 0, 0, 1], [0; 4], [0, 0, 14, 16], [0, 0, 0, 1]].concat()),
            _ => registration(command, payload),
        }
    }

    /// A master hangs up on a client that has said nothing for ten seconds.
    #[test]
    fn no_session_is_open_while_the_wanted_files_are_picked_out() {
        let (mut cluster, fake) = (cluster(), FakeConnector::new());
        cluster.exports = vec![Export { network: "*".into(), path: ".".into(), options: vec!["rw".into()], password: None }];
        for node in &cluster.nodes {
            fake.host(&node.name).serve(9421, |asked| answers(asked, master));
        }
        let context = context(&fake);
        let mut operation = Operation::new(&context, &cluster).unwrap();
        let found = look(&mut operation, &[], Window::default()).unwrap();
        assert_eq!(found.iter().map(|pick| pick.file.path.as_slice()).collect::<Vec<_>>(), [b"/a/x"]);
        let sessions = |name: &str| fake.host(name).history().iter().filter(|call| matches!(call, Call::Tcp(..))).count();
        assert_eq!(cluster.nodes.iter().map(|node| sessions(&node.name)).sum::<usize>(), 2);
    }

    #[test]
    fn options_with_a_long_dash_are_told_from_names() {
        for option in ["—since", "–-until=1d", "–dry-run", "−y"] {
            assert!(is_pasted_option(option), "{option}");
        }
        for name in ["——报告.docx", "–Draft", "—", "--since", "-r", "a—b", ""] {
            assert!(!is_pasted_option(name), "{name}");
        }
    }
}

//! `mfsctl trash restore`: deleted files and whole folders back where they were, or elsewhere. Nothing that exists is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::IsTerminal;

use jiff::Zoned;
use serde_json::{Value, json};

use super::unfinished::Unfinished;
use super::{WindowArgs, by_master, look, nothing_found, patterns};
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::files::access::Need;
use crate::files::path;
use crate::files::trash::{self, Pick};
use crate::inventory::model::Tenant;
use crate::protocol::Place;
use crate::protocol::files::{Attr, Entry, Files, FilesError, Inode, LONGEST_PATH, ROOT, Status, TrashFile};
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Files put back between two looks at whether to stop.
const PART: usize = 2000;
/// Names tried beside one that is taken.
const ATTEMPTS: u32 = 99;
/// Why a file that was in the trash a moment ago cannot come back.
const GONE: &str = "its trash time ended, or somebody removed it";
/// What to do about a path that is too long.
const ELSEWHERE: &str = "name the file or its last folder, without slashes, and add --to PATH";

/// Bring deleted files back, or a folder with everything that was in it
///
/// Files return to their old place, with owner, permissions and times. Missing
/// folders are created again, with owner and permissions of the folder above them,
/// because MooseFS does not keep deleted folders, links and empty folders. An
/// existing file is never replaced: the deleted one comes back beside it as
/// NAME.restored. If a path was deleted several times, the newest file comes back;
/// the older ones stay in the trash, and `id:NUMBER` brings one of them back.
///
/// With a folder comes back what its users deleted there on purpose, as long as it
/// is in the trash. If more than an hour lies between the first deletion and the
/// last, it asks on a terminal; --since and --until choose by time.
///
/// It can be stopped at any time. The same command, run again within a day, brings
/// back the rest. With `--since 30m`, add the minutes that have passed.
///
/// Exit status: 0 all are back, 1 nothing matches or the master could not be
/// reached, 2 wrong inventory or pattern, 3 refused and nothing changed, 4 some are
/// not back, 130 interrupted.
///
/// Examples:
///   mfsctl trash restore /business1/db
///   mfsctl trash restore /business1 --since 30m
///   mfsctl trash restore /business1/db --to /rescued/db
///   mfsctl trash restore id:48213
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RestoreArgs {
    /// Paths, names, patterns, or id:NUMBER, as `trash list` takes them
    #[arg(required = true)]
    pub patterns: Vec<OsString>,
    /// Restore them to this path, like `cp -r`: into it, if it is an existing folder
    #[arg(long, value_name = "PATH")]
    pub to: Option<OsString>,
    #[command(flatten)]
    pub window: WindowArgs,
    /// Print what would come back, and where, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

struct Move<'a> {
    file: &'a TrashFile,
    to: Vec<u8>,
    /// Something was there: it stands beside it.
    beside: bool,
    failed: Option<Status>,
}

pub fn restore(context: &Context, args: &RestoreArgs) -> Result<()> {
    let (patterns, typed) = (patterns(&args.patterns)?, args.window.window(&Zoned::now())?);
    let to = args.to.as_ref().map(files::parse).transpose()?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    // Without --since: it counts from now, and is longer when the command is run again.
    let command = format!("{:?}", (&cluster.name, &args.patterns, &args.to, &args.window.until));
    let place = Unfinished::place(&command)?;
    let begun = Unfinished::read(&place);
    let window = by_master(&mut operation, typed, &|now| args.window.window(now))?;
    let found = look(&mut operation, &patterns, window)?;
    let (picks, older) = trash::newest(found, |file| begun.as_ref().is_some_and(|b| b.leaves(file)));
    if picks.is_empty() && older.is_empty() {
        return Err(nothing_found(&args.window));
    }
    let into = match (&to, begun.filter(|b| picks.iter().any(|p| p.file.attr.changed <= b.until))) {
        (None, _) => false,
        (Some(_), Some(begun)) => begun.into,
        (Some(to), None) => files::within(&mut operation, Need::Look, |files| goes_into(files, to, &picks))?,
    };
    let mut moves = plan(&picks, to.as_deref(), into);
    let spread = if typed.since.is_none() { spread(&picks, &Zoned::now()) } else { None };
    if args.dry_run {
        show_plan(context, &cluster.name, &moves, older.len());
        spread.iter().for_each(|what| report::say(&format!("note: {what}")));
        return Ok(());
    }
    if let Some(what) = spread {
        if args.yes || context.json() || !std::io::stdin().is_terminal() {
            report::say(&format!("note: {what}"));
        } else {
            operation.confirm(false, &what)?;
        }
    }
    operation.begin()?;
    let result = Unfinished::new(into, &picks, &older).write(&place).and_then(|()| act(&mut operation, &mut moves));
    // As long as something is not back, the same command would take the older versions of all else for the newest.
    if result.is_ok() && moves.iter().all(|one| one.failed.is_none()) {
        // Left there, it would mean something to the same command only, and for a day.
        let _ = std::fs::remove_file(&place);
    }
    let made = files::finish(&mut operation, result)?;
    let reported = report_restored_files(context, &cluster.name, &moves, made.len(), older.len());
    remade(&cluster.tenants, &made).iter().for_each(|note| report::say(note));
    reported
}

/// What to know before folders come back whose files were not deleted at once: nobody could tell afterwards which ones were deleted on
/// purpose. That may be the first of them as well as the last, while the accident was not yet noticed.
fn spread(picks: &[Pick], now: &Zoned) -> Option<String> {
    const AT_ONCE: u32 = 3600;
    let deleted = || picks.iter().filter(|pick| pick.reach < pick.file.path.len()).map(|pick| pick.file.attr.changed);
    let (first, last) = (deleted().min()?, deleted().max()?);
    let [from, to] = [first, last].map(|at| report::files::time(at, now));
    let what = format!("these files were deleted between {from} and {to}, some perhaps on purpose");
    (last - first > AT_ONCE).then(|| format!("{what}; --since and --until choose by time, `mfsctl trash list` shows it"))
}

/// What is left to do where a tenant's own folder was made again: it is like the one above it, and its mounts are of the deleted one.
fn remade(tenants: &[Tenant], made: &[Vec<u8>]) -> Vec<String> {
    let remade = tenants.iter().filter(|tenant| made.iter().any(|folder| folder.as_slice() == tenant.folder.as_bytes()));
    let note = |tenant: &Tenant| {
        let Tenant { name, folder, .. } = tenant;
        format!("{folder} is a new folder: `mfsctl tenant add {name}` gives it its owner, permissions and quota, and mounts it again")
    };
    remade.map(note).collect()
}

/// Whether they go into the folder `to`: it exists, or several things were named, which need one.
fn goes_into(files: &mut Files, to: &[u8], picks: &[Pick]) -> Result<bool> {
    match files.find(to) {
        Ok(entry) => Ok(entry.attr.is_folder() || !trash::is_one(picks)),
        Err(FilesError::Status(Status::ENOENT)) => Ok(!trash::is_one(picks)),
        Err(error) => Err(files::about(to, error)),
    }
}

fn plan<'a>(picks: &'a [Pick], to: Option<&[u8]>, into: bool) -> Vec<Move<'a>> {
    let one = |pick: &'a Pick| {
        let to = to.map_or_else(|| pick.file.path.clone(), |to| trash::target(pick, to, into));
        Move { file: &pick.file, beside: false, failed: (to.len() > LONGEST_PATH).then_some(Status::ENAMETOOLONG), to }
    };
    picks.iter().map(one).collect()
}

/// Makes the folders, then puts the files back. Gives the folders made.
fn act(operation: &mut Operation, moves: &mut [Move]) -> Result<Vec<Vec<u8>>> {
    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    let able = moves.iter().filter(|m| m.failed.is_none());
    let above = able.flat_map(|m| path::above(&m.to)).filter(|folder| *folder != b"/");
    let folders: BTreeSet<Vec<u8>> = above.map(<[u8]>::to_vec).collect();
    let made = files::enter(cluster, fleet, Need::Change, |files| make_folders(files, &folders))?;
    // Millions take minutes, and trash times may end meanwhile.
    moves.sort_by_key(|one| one.file.expires());
    files::enter(cluster, fleet, Need::Trash, |files| {
        let (all, mut done) = (moves.len(), 0);
        for part in moves.chunks_mut(PART) {
            if interrupt.requested() {
                let message = format!("stopped by the operator; {} of {all} files are back", format::grouped(done));
                return Err(Error::new(Kind::Interrupted, message).hint("run the same command again: the rest is still in the trash"));
            }
            put_back(files, part)?;
            find_again(files, part)?;
            done += part.iter().filter(|m| m.failed.is_none()).count() as u64;
            files::progress(monitor, "restoring", done as f64 / all as f64, format!("{} files", format::grouped(done)));
        }
        Ok(())
    })?;
    moves.sort_by(|a, b| a.file.path.cmp(&b.file.path));
    Ok(made)
}

/// Makes those of the folders that are missing, level by level, each like the one above it. One that cannot be
/// made is left to the files in it, which tell why.
fn make_folders(files: &mut Files, wanted: &BTreeSet<Vec<u8>>) -> Result<Vec<Vec<u8>>> {
    let root = files.find(b"/")?;
    let mut known: BTreeMap<&[u8], (Inode, Attr)> = BTreeMap::from([(&b"/"[..], (ROOT, root.attr))]);
    let mut levels: BTreeMap<usize, Vec<&[u8]>> = BTreeMap::new();
    for folder in wanted {
        levels.entry(folder.iter().filter(|b| **b == b'/').count()).or_default().push(folder);
    }
    let mut made = Vec::new();
    for level in levels.into_values() {
        let level: Vec<_> = level.into_iter().filter_map(|folder| parent(&known, folder).map(|place| (folder, place))).collect();
        let names: Vec<(Inode, &[u8])> = level.iter().map(|(_, (parent, _, name))| (*parent, *name)).collect();
        let found = files.children(&names)?;
        let mut missing = Vec::new();
        for ((folder, place), entry) in level.iter().zip(found) {
            match entry {
                Ok(Entry { inode, attr, .. }) if attr.is_folder() => {
                    known.insert(folder, (inode, attr));
                }
                Err(Status::ENOENT) => missing.push((*folder, *place)),
                _ => {}
            }
        }
        let orders: Vec<(Inode, &[u8], Attr)> = missing.iter().map(|(_, (parent, like, name))| (*parent, *name, *like)).collect();
        let mut of_others = Vec::new();
        for ((folder, place), entry) in missing.iter().zip(files.make_folders(&orders)?) {
            match entry {
                Ok(entry) => {
                    known.insert(folder, (entry.inode, entry.attr));
                    made.push(folder.to_vec());
                }
                // Somebody else restores too. Left out, the master would make those below it for root only.
                Err(Status::EEXIST) => of_others.push((*folder, *place)),
                Err(_) => {}
            }
        }
        let names: Vec<(Inode, &[u8])> = of_others.iter().map(|(_, (parent, _, name))| (*parent, *name)).collect();
        for ((folder, (_, like, _)), entry) in of_others.iter().zip(files.children(&names)?) {
            if let Ok(entry) = entry
                && entry.attr.is_folder()
            {
                known.insert(folder, (entry.inode, *like));
            }
        }
    }
    Ok(made)
}

/// The folder above, and the name in it.
fn parent<'a>(known: &BTreeMap<&[u8], (Inode, Attr)>, folder: &'a [u8]) -> Option<(Inode, Attr, &'a [u8])> {
    let (above, name) = path::split(folder)?;
    known.get(above).map(|(inode, attr)| (*inode, *attr, name))
}

/// Puts files back; those whose places are taken get names beside them. One that cannot come back keeps its path in the trash.
fn put_back(files: &mut Files, moves: &mut [Move]) -> Result<()> {
    let mut left: Vec<(Vec<u8>, &mut Move)> = moves.iter_mut().map(|one| (one.to.clone(), one)).collect();
    for attempt in 0..=ATTEMPTS {
        if attempt > 0 {
            left.iter_mut().for_each(|(wanted, one)| one.to = trash::beside(wanted, attempt));
        }
        let orders: Vec<_> = left.iter().map(|(_, one)| (one.file.inode, one.file.path.as_slice(), one.to.as_slice())).collect();
        let answers = files.undelete(&orders)?;
        for ((_, one), answer) in left.iter_mut().zip(answers) {
            one.beside = attempt > 0 && answer.is_ok();
            one.failed = answer.err();
        }
        left.retain(|(_, one)| one.failed == Some(Status::EEXIST));
        if left.is_empty() {
            break;
        }
    }
    Ok(())
}

/// What is not in the trash any more is back if somebody else restored it, and else gone for good.
fn find_again(files: &mut Files, moves: &mut [Move]) -> Result<()> {
    let left: Vec<&mut Move> = moves.iter_mut().filter(|one| one.failed == Some(Status::ENOENT)).collect();
    let places = files.places(&left.iter().map(|one| one.file.inode.0).collect::<Vec<_>>())?;
    for one in left {
        if let Some(Place::At(path)) = places.get(&one.file.inode.0).and_then(|places| places.first()) {
            one.beside = *path != one.to;
            one.to.clone_from(path);
            one.failed = None;
        }
    }
    Ok(())
}

fn show_plan(context: &Context, cluster: &str, moves: &[Move], older: usize) {
    if context.json() {
        report::json(&json!({ "cluster": cluster, "files": moves.iter().map(document).collect::<Vec<_>>(), "older_left": older }));
        return;
    }
    let (back, left): (Vec<&Move>, Vec<&Move>) = moves.iter().partition(|m| m.failed.is_none());
    if !files::lines(&back, |one| line(one)) {
        return;
    }
    let amount = |some: &[&Move]| files::amount(some.len(), some.iter().map(|m| m.file.attr.length).sum());
    report::say(&format!("{} would come back; nothing was changed", amount(&back)));
    if !left.is_empty() {
        report::say(&format!("{} would stay in the trash, because the path is too long: {ELSEWHERE}", amount(&left)));
    }
}

fn line(one: &Move) -> String {
    let from = path::show(&one.file.path);
    if one.to == one.file.path { from } else { format!("{from} -> {}", path::show(&one.to)) }
}

fn document(one: &Move) -> Value {
    let mut file = files::object(&[("path", &one.file.path), ("restored_to", &one.to)], json!({ "length": one.file.attr.length }));
    if let Some(status) = one.failed {
        file["failed"] = status.to_string().into();
    }
    file
}

/// Prints which files were restored, and returns an error that lists those that were not.
fn report_restored_files(context: &Context, cluster: &str, moves: &[Move], folders: usize, older: usize) -> Result<()> {
    let (back, failed): (Vec<&Move>, Vec<&Move>) = moves.iter().partition(|m| m.failed.is_none());
    let bytes: u64 = back.iter().map(|m| m.file.attr.length).sum();
    if context.json() {
        report::json(&json!({
            "cluster": cluster,
            "restored": back.len(),
            "bytes": bytes,
            "folders_made": folders,
            "older_left": older,
            "files": moves.iter().map(document).collect::<Vec<_>>(),
        }));
    } else {
        report::say(&format!("{} restored, {folders} folders made", files::amount(back.len(), bytes)));
        let beside: Vec<&Move> = moves.iter().filter(|m| m.beside).collect();
        beside.iter().take(20).for_each(|m| report::say(&format!("  {}", line(m))));
        if beside.len() > 20 {
            let more = format::grouped(beside.len() as u64 - 20);
            report::say(&format!("  … and {more} more: on a client, `find -name '*.restored*'` lists them"));
        }
        if older > 0 {
            report::say(&format!("{older} older files of the same paths are still in the trash: `mfsctl trash list` shows their numbers"));
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    let why = |status: Status| if status == Status::ENOENT { GONE.to_owned() } else { status.to_string() };
    let some: Vec<String> =
        failed.iter().take(20).filter_map(|m| m.failed.map(|s| format!("  {}: {}", path::show(&m.file.path), why(s)))).collect();
    let message = format!("{} files did not come back:\n{}", format::grouped(failed.len() as u64), some.join("\n"));
    let mut error = Error::new(Kind::Incomplete, message);
    let gone = failed.iter().filter(|m| m.failed == Some(Status::ENOENT)).count();
    if gone < failed.len() {
        error = error
            .hint("what is still in the trash: remove the cause and run the same command again")
            .hint("or restore it to another place with --to PATH");
    }
    if failed.iter().any(|m| m.failed == Some(Status::ENAMETOOLONG)) {
        error = error.hint(format!("where the path is too long: {ELSEWHERE}"));
    }
    if gone > 0 {
        let gone = format::grouped(gone as u64);
        error = error.hint(format!("{gone} files are not in the trash any more; they may be in a snapshot: `mfsctl snapshot list`"));
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::io::{self, Read, Write};

    use super::*;
    use crate::protocol::files::{Kind as FileKind, Part};

    /// A master with prepared answers, whatever it is asked.
    struct Peer(VecDeque<u8>);

    impl Read for Peer {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read(buffer)
        }
    }

    impl Write for Peer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn session(answers: &[(u32, Vec<u8>)]) -> Files<'static> {
        let opened: [(u32, Vec<u8>); 2] = [(11, vec![0, 3, 0, 234]), (401, vec![0; 43])];
        let mut gives: VecDeque<u8> = VecDeque::new();
        for (command, payload) in opened.iter().chain(answers) {
            gives.extend(command.to_be_bytes());
            gives.extend((payload.len() as u32).to_be_bytes());
            gives.extend(payload);
        }
        Files::open(Box::new(Peer(gives)), Part::Root, "/x", None).unwrap()
    }

    #[test]
    fn a_folder_that_another_restore_makes_first_is_used() {
        let folder = [&[0_u8, 0x21, 0xE8][..], &[0; 32]].concat();
        let answer = |number: u8, rest: &[u8]| [&[0, 0, 0, number][..], rest].concat();
        let entry = |inode: u8| [&[0, 0, 0, inode][..], &folder[..]].concat();
        let mut files = session(&[
            (409, answer(0, &folder)),
            // /a is not there, exists when it is made, and is looked up again.
            (407, answer(1, &[3])),
            (419, answer(2, &[5])),
            (407, answer(3, &entry(8))),
            // /a/b is made, and gets its owner.
            (407, answer(4, &[3])),
            (419, answer(5, &entry(9))),
            (411, answer(6, &folder)),
        ]);
        let wanted = BTreeSet::from([b"/a".to_vec(), b"/a/b".to_vec()]);
        assert_eq!(make_folders(&mut files, &wanted).unwrap(), [b"/a/b".to_vec()]);
    }

    fn pick(path: &[u8], changed: u32) -> Pick {
        let attr = Attr { kind: FileKind::File, mode: 0, uid: 0, gid: 0, accessed: 0, modified: 0, changed, links: 0, length: 0 };
        Pick { file: TrashFile { inode: Inode(5), path: path.to_vec(), attr, stays: 0 }, reach: 2 }
    }

    #[test]
    fn a_dry_run_knows_which_paths_are_too_long() {
        let path = b"/folder".repeat(150);
        let picks = [pick(b"/a/1", 0), Pick { reach: path.len(), ..pick(&path, 0) }];
        let stays = |to| plan(&picks, to, true).iter().map(|one| one.failed).collect::<Vec<_>>();
        assert_eq!(stays(None), [None, Some(Status::ENAMETOOLONG)]);
        assert_eq!(stays(Some(&b"/b"[..])), [None, None]);
    }

    #[test]
    fn files_that_were_not_deleted_at_once_are_told() {
        let now: Zoned = "2026-12-21T12:00:00+00:00[UTC]".parse().unwrap();
        let last = u32::try_from(now.timestamp().as_second()).unwrap();
        let told = |age: u32| spread(&[pick(b"/a/1", last), pick(b"/a/2", last - age), pick(b"/a", 0)], &now);
        assert_eq!(told(3600), None, "the third was named itself");
        assert!(told(3601).is_some_and(|what| what.contains("between 2026-12-21 10:59:59 and 2026-12-21 12:00:00")));
    }

    #[test]
    fn a_tenants_folder_that_was_made_again_is_not_yet_as_it_was() {
        let tenant = |name: &str| Tenant { name: name.to_owned(), folder: format!("/{name}"), ..Tenant::default() };
        let notes = remade(&[tenant("a"), tenant("b")], &[b"/b".to_vec(), b"/b/a".to_vec()]);
        assert!(notes.len() == 1 && notes[0].contains("`mfsctl tenant add b`"), "{notes:?}");
    }

    #[test]
    fn what_somebody_else_restored_is_back() {
        let place = [&[0_u8, 0, 0, 8, 0, 0, 0, 7, 0, 0, 0, 3][..], b"a/b"].concat();
        let mut files = session(&[(537, place)]);
        let [a, b, c] = [7, 8, 9].map(|inode| TrashFile { inode: Inode(inode), ..pick(b"/a/b", 0).file });
        let one = |(file, failed)| Move { file, to: b"/c/b".to_vec(), beside: false, failed: Some(failed) };
        let mut moves = [(&a, Status::EEXIST), (&b, Status::ENOENT), (&c, Status::ENOENT)].map(one);
        find_again(&mut files, &mut moves).unwrap();
        assert_eq!((moves[1].to.as_slice(), moves[1].beside), (&b"/a/b"[..], true));
        assert_eq!(moves.map(|one| one.failed), [Some(Status::EEXIST), None, Some(Status::ENOENT)]);
    }
}

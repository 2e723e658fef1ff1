//! `mfsctl snapshot`: copies of files and folders that share their chunks with the original until one changes.

use std::ffi::OsString;

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::fact::capability;
use crate::files::access::Need;
use crate::files::path;
use crate::protocol::files::{Entry, Files, FilesError, Inode, LONGEST_NAME, MARK, PROTECTION, Status};
use crate::report::{self, format, table};
use crate::workflow::files::{self, about, object};
use crate::workflow::operation::Operation;

/// Where snapshots are put when nothing else is said: beside the original, hidden from most programs.
const FOLDER: &[u8] = b".snapshots";
/// When it was made, at the end of a snapshot's name, by the operator's clock.
const STAMP: &str = "-%Y-%m-%d-%H%M%S";

/// Make snapshots: copies that need no space until something changes
///
/// Examples:
///   mfsctl snapshot create /business1/db
///   mfsctl snapshot list /business1
///   mfsctl snapshot remove /business1/.snapshots/db-2026-11-24-193000
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Make a snapshot of a file or folder
    ///
    /// The master makes it in one step. Programs that are writing at that moment may
    /// have written only a part of their data: stop a database first, or make it flush.
    /// Existing files are never replaced.
    ///
    /// A snapshot counts like any copy in the quotas of the folders above it, and each
    /// file in it takes memory in the master. With more than ten million files the step
    /// may last so long that the other master takes over: first pause the takeover with
    /// `mfsctl ha hold`.
    ///
    /// Exit status: 0 made, 1 failed, 2 wrong path, 3 refused and nothing changed.
    ///
    /// Examples:
    ///   mfsctl snapshot create /business1/db
    ///   mfsctl snapshot create /business1/db --to /business1/db-before-upgrade
    #[command(verbatim_doc_comment)]
    Create {
        /// File or folder
        path: OsString,
        /// Path of the snapshot; default: .snapshots/NAME-DATE-TIME in the same folder
        #[arg(long, value_name = "PATH")]
        to: Option<OsString>,
    },
    /// List the snapshots in a folder, in its .snapshots, and one level below
    ///
    /// When a snapshot was made is read from its name, if that ends as `snapshot
    /// create` makes it. That is the local time of the computer that made it.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl snapshot list
    ///   mfsctl snapshot list /business1
    #[command(verbatim_doc_comment)]
    List {
        /// Folders; default: /
        #[arg(value_name = "FOLDER")]
        folders: Vec<OsString>,
    },
    /// Remove snapshots with everything in them
    ///
    /// Refused for a folder that is not a snapshot, and for a snapshot that contains
    /// other files, or protected ones. It asks first. Nothing of a snapshot goes into
    /// the trash.
    ///
    /// The master removes each in one step. With more than ten million files that may
    /// last so long that the other master takes over: first pause the takeover with
    /// `mfsctl ha hold`.
    ///
    /// Exit status: 0 removed, 1 failed, 2 wrong path, 3 refused and nothing changed,
    /// 4 some are removed.
    ///
    /// Examples:
    ///   mfsctl snapshot remove /business1/.snapshots/db-2026-11-24-193000 --yes
    #[command(verbatim_doc_comment)]
    Remove {
        /// Snapshots
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<OsString>,
        /// Do not ask before acting
        #[arg(short, long)]
        yes: bool,
    },
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::Create { path, to } => create(context, path, to.as_ref()),
        Sub::List { folders } => list(context, folders),
        Sub::Remove { paths, yes } => remove(context, paths, *yes),
    }
}

fn create(context: &Context, typed: &OsString, to: Option<&OsString>) -> Result<()> {
    let source = files::parse(typed)?;
    let Some((folder, name)) = path::split(&source) else {
        return Err(Error::input("/: a snapshot of everything would contain itself").hint("make one of each folder in it"));
    };
    let (above, names) = match to {
        Some(to) => {
            let to = files::parse(to)?;
            let (above, name) = path::split(&to).ok_or_else(|| Error::input("--to /: that exists already"))?;
            (above.to_vec(), vec![name.to_vec()])
        }
        None => (path::join(folder, FOLDER), names(name, &jiff::Zoned::now())),
    };
    let cluster = context.cluster()?;
    let (target, limited) = files::change(context, &cluster, Need::Change, |files| {
        let source_entry = files::find_all(files, std::slice::from_ref(&source))?.remove(0);
        let into = match files.find(&above) {
            Err(FilesError::Status(Status::ENOENT)) if to.is_none() => {
                let parent = files.find(folder).map_err(|e| about(folder, e))?;
                let made = files.make_folders(&[(parent.inode, FOLDER, parent.attr)])?.remove(0);
                made.map_err(|s| about(&above, FilesError::Status(s)))?
            }
            found => found.map_err(|e| about(&above, e))?,
        };
        let (mut target, mut made) = (above.clone(), Err(FilesError::Status(Status::EEXIST)));
        for name in &names {
            target = path::join(&above, name);
            made = files.snapshot(source_entry.inode, into.inode, name);
            if !made.as_ref().is_err_and(|error| error.status() == Some(Status::EEXIST)) {
                break;
            }
        }
        made.map_err(|error| match error.status() {
            Some(Status::EEXIST) => Error::new(Kind::Refused, format!("{} exists already", path::show(&target))).nothing_changed(),
            Some(Status::EINVAL) => Error::input(format!("{} is inside the folder that is copied", path::show(&target))),
            _ => about(&target, error),
        })?;
        // The snapshot is made, whatever comes of this question.
        let limited = limited_above(files, &target).unwrap_or_default();
        Ok((target, limited))
    })?;
    if context.json() {
        report::json(&object(&[("path", &source), ("snapshot", &target)], json!({})));
    } else {
        report::say(&format!("made {}", path::show(&target)));
    }
    for folder in limited {
        report::say(&format!("it counts like any copy in a quota: `mfsctl quota get {}` shows what is left", path::word(&folder)));
    }
    Ok(())
}

/// Names for a snapshot that is made now; the first that is free is taken. There is one, except in the hour that comes twice when clocks
/// are set back: the second time, other seconds of the same minute follow.
fn names(name: &[u8], now: &jiff::Zoned) -> Vec<Vec<u8>> {
    let time = now.datetime();
    let is_second = time.to_zoned(now.time_zone().clone()).is_ok_and(|first| first.timestamp() != now.timestamp());
    let seconds = (0..if is_second { 60 } else { 1 }).map(|later| (time.second() + later) % 60);
    let stamps = seconds.filter_map(|second| Some(time.with().second(second).build().ok()?.strftime(STAMP).to_string()));
    let named = |stamp: String| [path::beginning(name, LONGEST_NAME - stamp.len()), stamp.as_bytes()].concat();
    stamps.map(named).collect()
}

/// Folders above a path that have a quota.
fn limited_above(files: &mut Files, path: &[u8]) -> std::result::Result<Vec<Vec<u8>>, FilesError> {
    let mut limited = Vec::new();
    for folder in path::above(path) {
        let inode = files.find(folder)?.inode;
        if files.quota(inode)?.is_set() {
            limited.push(folder.to_vec());
        }
    }
    Ok(limited)
}

fn list(context: &Context, typed: &[OsString]) -> Result<()> {
    let folders = if typed.is_empty() { vec![b"/".to_vec()] } else { files::paths(typed)? };
    let cluster = context.cluster()?;
    let now = jiff::Zoned::now();
    let mut found = files::look(context, &cluster, Need::Look, |files| {
        let entries = files::find_all(files, &folders)?;
        let mut at: Vec<(Vec<u8>, Inode)> = folders.iter().cloned().zip(entries.iter().map(|e| e.inode)).collect();
        let mut found = Vec::new();
        // The folders, what is in them, and the .snapshots of both.
        for below in [true, false, false] {
            let (marked, plain): (Vec<_>, Vec<_>) = inside(files, &at)?.into_iter().partition(|(_, _, marked)| *marked);
            found.extend(marked.into_iter().map(|(path, entry, _)| (path, entry)));
            let next = plain.into_iter().filter(|(_, e, _)| e.attr.is_folder() && (below || e.name == FOLDER));
            at = next.map(|(path, entry, _)| (path, entry.inode)).collect();
        }
        let of_its_own = !capability::SNAPSHOT_TIMES.is_in(files.version());
        let inodes: Vec<Inode> = found.iter().map(|(_, entry)| entry.inode).collect();
        let sums = files.all_stats(&inodes)?;
        // Another command may have removed some meanwhile.
        let there = found.into_iter().zip(sums).filter(|(_, sums)| *sums != Err(Status::ENOENT));
        let told = there.map(|((path, entry), sums)| {
            let made = made(&entry.name, &now).or(of_its_own.then_some(entry.attr.changed));
            (path, made, sums.unwrap_or_default())
        });
        Ok(told.collect::<Vec<_>>())
    })?;
    found.sort_by(|a, b| a.0.cmp(&b.0));
    if context.json() {
        let list = found.iter().map(|(path, made, stats)| (path, json!({ "made": made, "sums": stats })));
        files::json_list(&cluster.name, "snapshots", list);
        return Ok(());
    }
    let rows: Vec<_> = found
        .iter()
        .map(|(path, made, stats)| {
            let made = made.map_or_else(|| "-".to_owned(), |made| report::files::time(made, &now));
            [path::show(path), made, format::grouped(u64::from(stats.files)), format::bytes(stats.length)].map(table::plain).to_vec()
        })
        .collect();
    report::data(&table::render("Snapshots", &["path", "made", "files", "length"], &rows, context.color));
    Ok(())
}

/// When a snapshot of that name was made, seconds since 1970.
fn made(name: &[u8], here: &jiff::Zoned) -> Option<u32> {
    let stamp = name.len().checked_sub("-2026-11-24-193000".len()).and_then(|at| std::str::from_utf8(&name[at..]).ok())?;
    let time = jiff::civil::DateTime::strptime(STAMP, stamp).ok()?.to_zoned(here.time_zone().clone()).ok()?;
    time.timestamp().as_second().try_into().ok()
}

/// The folders in these folders, and all else that is marked as a snapshot; and whether it is.
fn inside(files: &mut Files, folders: &[(Vec<u8>, Inode)]) -> Result<Vec<(Vec<u8>, Entry, bool)>> {
    let inodes: Vec<Inode> = folders.iter().map(|(_, inode)| *inode).collect();
    let mut found = Vec::new();
    for part in files.parts(&inodes)? {
        let mut entries = Vec::new();
        for ((folder, _), list) in folders[part.clone()].iter().zip(files.list(&inodes[part])?) {
            entries.extend(list.into_iter().map(|entry| (folder, entry)));
        }
        let marks = files.marks(&entries.iter().map(|(_, entry)| entry.inode).collect::<Vec<_>>())?;
        let all = entries.into_iter().zip(marks).map(|((folder, entry), bits)| (folder, entry, bits & MARK != 0));
        let wanted = all.filter(|(_, entry, marked)| *marked || entry.attr.is_folder());
        found.extend(wanted.map(|(folder, entry, marked)| (path::join(folder, &entry.name), entry, marked)));
    }
    Ok(found)
}

fn touched(path: &[u8]) -> Error {
    let message = format!("{}: something in it was added or changed since it was made; it was not removed", path::show(path));
    Error::new(Kind::Refused, message)
}

/// Older masters mark what is added to a snapshot as a part of it, and would remove it for good. All of a snapshot is made in
/// one moment: a later time is somebody's change.
fn refuse_touched(files: &mut Files, path: &[u8], entry: &Entry) -> Result<()> {
    if capability::SNAPSHOT_MARKS.is_in(files.version()) || !entry.attr.is_folder() {
        return Ok(());
    }
    let mut same = true;
    files.walk::<Error>(entry.inode, &mut |_, found| {
        same &= found.iter().all(|(_, below)| below.attr.changed == entry.attr.changed);
        Ok(())
    })?;
    if same { Ok(()) } else { Err(touched(path)) }
}

fn remove(context: &Context, typed: &[OsString], yes: bool) -> Result<()> {
    let paths = files::paths(typed)?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let count = files::within(&mut operation, Need::Delete, |files| {
        let entries = files::find_all(files, &paths)?;
        let inodes: Vec<Inode> = entries.iter().map(|e| e.inode).collect();
        let marks = files.marks(&inodes)?;
        if let Some((path, _)) = paths.iter().zip(marks).find(|(_, bits)| bits & MARK == 0) {
            return Err(Error::new(Kind::Refused, format!("{} is not a snapshot", path::show(path))).nothing_changed());
        }
        for (path, entry) in paths.iter().zip(&entries) {
            refuse_touched(files, path, entry)?;
        }
        Ok(files.all_stats(&inodes)?.iter().flatten().map(|sums| u64::from(sums.files)).sum::<u64>())
    })?;
    let what = format!("{} snapshots with {} files will be deleted for good", paths.len(), format::grouped(count));
    files::confirm(&mut operation, yes, &what)?;
    let mut removed = 0;
    let result = files::within(&mut operation, Need::Delete, |files| {
        for path in &paths {
            remove_one(files, path)?;
            removed += 1;
        }
        Ok(())
    });
    let result = result.map_err(|error| if removed == 0 { error } else { partly_removed(error, paths.split_at(removed)) });
    files::finish(&mut operation, result)?;
    if context.json() {
        files::json_list(&cluster.name, "removed", paths.iter().map(|path| (path, json!({}))));
    } else {
        report::say(&format!("{} snapshots removed", paths.len()));
    }
    Ok(())
}

fn remove_one(files: &mut Files, path: &[u8]) -> Result<()> {
    let (folder, name) = path::split(path).ok_or_else(|| Error::input("/: not a snapshot"))?;
    let above = files.find(folder).map_err(|e| about(folder, e))?;
    let entry = files.child(above.inode, name).map_err(|e| about(path, e))?;
    refuse_touched(files, path, &entry)?;
    match files.remove_snapshot(above.inode, name) {
        Err(FilesError::Status(Status::EPERM)) => {
            let inside: Vec<u8> = files.eattrs(entry.inode, true)?.iter().map(|found| found.value).collect();
            let around = files.marks(&[above.inode])?.remove(0);
            Err(not_permitted(path, folder, &inside, around))
        }
        result => result.map_err(|e| about(path, e)),
    }
}

/// Why a master does not permit a removal, by the extra attributes in the snapshot and those of the folder it is in. A snapshot of
/// protected files is protected as they are.
fn not_permitted(path: &[u8], folder: &[u8], inside: &[u8], around: u8) -> Error {
    const APPENDONLY_OR_IMMUTABLE: u8 = 0xC0;
    if inside.iter().any(|bits| bits & MARK == 0) {
        return touched(path);
    }
    let (what, command) = if inside.iter().any(|bits| bits & PROTECTION != 0) {
        let command = format!("`mfsctl eattr delete undeletable,appendonly,immutable {} --recursive`", path::word(path));
        ("something in it is undeletable, appendonly or immutable", command)
    } else if around & APPENDONLY_OR_IMMUTABLE != 0 {
        ("its folder is appendonly or immutable", format!("`mfsctl eattr delete appendonly,immutable {}`", path::word(folder)))
    } else {
        return about(path, FilesError::Status(Status::EPERM));
    };
    Error::new(Kind::Refused, format!("{}: {what}; it was not removed", path::show(path))).hint(format!("{command} ends the protection"))
}

fn partly_removed(error: Error, (gone, rest): (&[Vec<u8>], &[Vec<u8>])) -> Error {
    let gone: Vec<String> = gone.iter().map(|path| path::show(path)).collect();
    error
        .with_kind(Kind::Incomplete)
        .with_details(&format!("\nremoved before that: {}", gone.join(", ")))
        .hint(format!("for the rest: `mfsctl snapshot remove {}`", path::words(rest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_stands_in_the_name_or_is_not_known() {
        let here: jiff::Zoned = "2026-12-24T00:00:00+01:00[Europe/Berlin]".parse().unwrap();
        assert_eq!(made(b"db-2026-11-24-193000", &here), Some(1_795_545_000));
        assert_eq!(made(b"\xC4\xE3-2026-11-24-193000", &here), Some(1_795_545_000));
        for name in [&b"db"[..], b"-2026-11-24", b"db-2026-13-24-193000", b"2026-11-24-193000", "\u{fc}2026-11-24-193000".as_bytes()] {
            assert_eq!(made(name, &here), None);
        }
    }

    #[test]
    fn in_the_hour_that_comes_twice_there_is_a_second_name() {
        let names = |time: &str| {
            let names = names(b"db", &format!("{time}[Europe/Berlin]").parse().unwrap());
            names.into_iter().map(|name| String::from_utf8(name).unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(names("2026-10-25T02:00:59.5+02:00"), ["db-2026-10-25-020059"]);
        let second = names("2026-10-25T02:00:59.5+01:00");
        assert_eq!((second.len(), &second[..2]), (60, &["db-2026-10-25-020059".to_owned(), "db-2026-10-25-020000".to_owned()][..]));
        assert_eq!(names("2026-10-25T03:00:00+01:00"), ["db-2026-10-25-030000"]);
    }

    #[test]
    fn a_long_name_is_cut_between_two_characters() {
        assert_eq!(names(&[b'x'; 255], &jiff::Zoned::now())[0].len(), LONGEST_NAME);
        let name = names(format!("a{}", "文".repeat(84)).as_bytes(), &jiff::Zoned::now()).remove(0);
        assert!(name.len() <= LONGEST_NAME && std::str::from_utf8(&name).is_ok(), "{}", path::show(&name));
    }

    #[test]
    fn a_removal_that_is_not_permitted_has_its_true_reason() {
        let why = |inside: &[u8], around| {
            let error = not_permitted(b"/s/a b", b"/s", inside, around);
            format!("{} {}", error.message(), error.hints.join(" "))
        };
        assert!(why(&[0x10, 0x90, 0], 0).contains("added or changed"));
        assert!(why(&[0x10, 0x90], 0).contains("undeletable,appendonly,immutable '/s/a b' --recursive`"));
        assert!(why(&[0x10], 0x40).contains("its folder is appendonly or immutable"));
        assert!(why(&[0x10], 0x20).contains("not permitted"));
    }
}

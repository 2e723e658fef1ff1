//! What `goal`, `trashtime`, `eattr` and `class` have in common: settings of files and folders, asked and set on paths.

use std::ffi::OsString;

use serde_json::{Value, json};

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::files::access::Need;
use crate::files::path;
use crate::protocol::files::{Changed, Entry, Files, FilesError, Inode, Settings};
use crate::report::{self, format, table};
use crate::workflow::files::{self, about_entry};
use crate::workflow::operation::Operation;

/// Paths, and whether all below them is meant.
#[derive(Debug, clap::Args)]
pub struct Targets {
    /// Paths in the file system, from its root: /business1/db
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<OsString>,
    /// Also everything below the folders
    #[arg(short, long)]
    pub recursive: bool,
}

pub fn get<T>(
    context: &Context,
    targets: &Targets,
    name: &str,
    ask: impl Fn(&mut Files, Inode, bool) -> std::result::Result<Vec<Settings<T>>, FilesError>,
    show: impl Fn(&T) -> (Value, String),
) -> Result<()> {
    let paths = files::paths(&targets.paths)?;
    let cluster = context.cluster()?;
    let all = files::look(context, &cluster, Need::Look, |files| {
        let entries = files::find_all(files, &paths)?;
        let asked =
            paths.iter().zip(&entries).map(|(path, e)| ask(files, e.inode, targets.recursive).map_err(|error| about_entry(path, e, error)));
        asked.collect::<Result<Vec<_>>>()
    })?;
    if context.json() {
        let one = |s: &Settings<T>| json!({ name: show(&s.value).0, "files": s.files, "folders": s.folders });
        let told = |settings: &Vec<Settings<T>>| json!({ "settings": settings.iter().map(one).collect::<Vec<_>>() });
        files::json_list(&cluster.name, "paths", paths.iter().zip(&all).map(|(path, settings)| (path, told(settings))));
        return Ok(());
    }
    let count = |n: u32| format::grouped(u64::from(n));
    let row =
        |path: &[u8], s: &Settings<T>| [path::show(path), show(&s.value).1, count(s.files), count(s.folders)].map(table::plain).to_vec();
    let rows: Vec<_> = paths.iter().zip(&all).flat_map(|(path, settings)| settings.iter().map(|s| row(path, s))).collect();
    report::data(&table::render(&format!("{name} of paths"), &["path", name, "files", "folders"], &rows, context.color));
    Ok(())
}

/// Sets something on paths; says what came of it.
pub fn change(
    context: &Context,
    targets: &Targets,
    need: Need,
    order: impl Fn(&mut Files, Inode, bool) -> std::result::Result<Changed, FilesError>,
) -> Result<()> {
    let paths = files::paths(&targets.paths)?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    set(&mut operation, need, &paths, |files, entry| order(files, entry.inode, targets.recursive))
}

/// Sets something on paths in an operation that was prepared; says what came of it.
pub fn set(
    operation: &mut Operation,
    need: Need,
    paths: &[Vec<u8>],
    set: impl Fn(&mut Files, &Entry) -> std::result::Result<Changed, FilesError>,
) -> Result<()> {
    operation.begin()?;
    let result = files::within(operation, need, |files| {
        let entries = files::find_all(files, paths)?;
        let changed = paths.iter().zip(&entries).map(|(path, entry)| set(files, entry).map_err(|e| about_entry(path, entry, e)));
        changed.collect::<Result<Vec<_>>>()
    });
    let changed = files::finish(operation, result)?;
    if operation.context.json() {
        let list = paths.iter().zip(&changed).map(|(path, changed)| (path, json!(changed)));
        files::json_list(&operation.cluster.name, "paths", list);
    } else {
        for (path, changed) in paths.iter().zip(&changed) {
            let so = match changed.unchanged {
                0 => String::new(),
                some => format!(", {} were so already", format::grouped(u64::from(some))),
            };
            report::say(&format!("{}: {} changed{so}", path::show(path), format::grouped(u64::from(changed.changed))));
        }
    }
    match changed.iter().map(|c| u64::from(c.refused)).sum::<u64>() {
        0 => Ok(()),
        refused => Err(Error::new(Kind::Incomplete, format!("the master refused it for {refused} files and folders"))),
    }
}

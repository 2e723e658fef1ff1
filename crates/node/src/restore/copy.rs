//! A copy of a metadata directory: its files with their checksums in `SHA256SUMS`. Nothing writes to it any more.

use std::fs;
use std::path::Path;

use super::Result;
use super::disk::{self, Failed, beside};

pub const SUMS: &str = "SHA256SUMS";
/// The answer where there is no copy.
pub const NONE: &str = "saved=\n";

/// Metadata and changelogs in a directory, metadata first and changelogs from the newest on. A running master's files copied in that order
/// belong together: what it writes meanwhile is in a changelog read later, or has not been when it began.
pub fn files_of(dir: &Path) -> Result<Vec<String>> {
    let mut names = disk::plain_files(dir)?;
    names.retain(|name| (name.starts_with("metadata") || name.starts_with("changelog")) && !name.ends_with(".tmp"));
    names.sort_by_key(|name| (name.starts_with("changelog"), name.split('.').nth(1).and_then(|n| n.parse().ok()).unwrap_or(0_u64)));
    Ok(names)
}

pub fn bytes_of(dir: &Path) -> Result<u64> {
    Ok(files_of(dir)?.iter().map(|name| disk::size(&dir.join(name))).sum())
}

/// Checksums and names, as `sha256sum` writes and reads them.
fn listed(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.lines().filter_map(|line| {
        let (sum, rest) = line.split_once(' ')?;
        let name = rest.strip_prefix([' ', '*'])?;
        (sum.len() == 64).then_some((sum, name))
    })
}

/// Whether it has a list, and is as that says.
pub fn whole(dir: &Path) -> bool {
    let list = disk::text(&dir.join(SUMS));
    listed(&list).next().is_some() && listed(&list).all(|(sum, name)| disk::sha256(&dir.join(name)).is_ok_and(|found| found == sum))
}

/// What it holds, as mfsctl reads it.
pub fn tell(dir: &Path) -> String {
    let list = disk::text(&dir.join(SUMS));
    let files: String = listed(&list).map(|(sum, name)| format!("file={sum} {} {name}\n", disk::size(&dir.join(name)))).collect();
    format!("saved={}\n{files}", dir.display())
}

/// `DIR.new` gets its sums, then its name.
pub fn seal(dir: &Path) -> Result<()> {
    let new = beside(dir, ".new");
    let line = |name: &String| Ok(format!("{}  {name}\n", disk::sha256(&new.join(name)).of(&new, "cannot be read back")?));
    let list = disk::names(&new)?.iter().map(line).collect::<Result<String>>()?;
    fs::write(new.join(SUMS), list).of(&new, "cannot be written")?;
    take_place(dir)
}

/// What has that name is not whole, or it would have been used.
fn take_place(dir: &Path) -> Result<()> {
    disk::flush_all(&beside(dir, ".new"))?;
    if dir.exists() {
        let damaged = beside(dir, ".damaged");
        disk::remove(&damaged)?;
        fs::rename(dir, &damaged).of(dir, "cannot be moved away")?;
    }
    disk::take_name(dir)
}

/// Before a copy made elsewhere is brought here in pieces. What is whole is not brought again.
pub fn receive(work: &Path, name: &str, bytes: u64) -> Result<String> {
    let dir = work.join(name);
    if whole(&dir) {
        return Ok(tell(&dir));
    }
    disk::make_empty(&beside(&dir, ".new"))?;
    disk::room(work, bytes)?;
    Ok(NONE.to_owned())
}

/// What was brought is as it was there; its list was brought with it.
pub fn arrived(dir: &Path) -> Result<()> {
    if whole(dir) {
        return Ok(());
    }
    let new = beside(dir, ".new");
    if !whole(&new) {
        return Err(format!("{} is incomplete", new.display()));
    }
    take_place(dir)
}

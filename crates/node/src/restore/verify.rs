//! The trial of a backup: restores `SCRATCH/data`, and tells what came of it. mfsctl judges that.

use std::path::Path;

use rustix::process::{getegid, geteuid};

use super::master::{Master, Scratch};
use super::system::{self, Programs};
use super::{Result, gather};

/// Characters of what mfsmaster said last.
const LAST_WORDS: usize = 2000;

/// `rc|STATUS`, `mfsmaster|VERSION`, `head|HEX|sealed` or `open`; then `@log` and the end of what it said.
///
/// # Errors
/// Why it could not be tried, which says nothing of the backup.
pub fn verify(place: &Path, seconds: u64) -> Result<String> {
    let programs = Programs::of_user();
    let master = Master::here(&programs)?;
    let (user, group) = if system::is_root() {
        let user = if programs.ask("id", &["mfs"]).is_ok() { "mfs" } else { "nobody" };
        (user.to_owned(), programs.ask("id", &["-gn", user])?)
    } else {
        // They may have no names, as in a container.
        (geteuid().as_raw().to_string(), getegid().as_raw().to_string())
    };
    programs.give(place, &format!("{user}:{group}"))?;
    let scratch = Scratch { dir: place.join("data"), log: place.join("log"), user, group };
    let status = master.restore(&scratch, seconds)?;
    let version = master.told.strip_prefix("version:").unwrap_or_default().trim_start();
    let head = gather::head(&scratch.dir.join("metadata.mfs")).map(|(line, _)| line).unwrap_or_default();
    let said = scratch.said();
    let last: String = said.chars().skip(said.chars().count().saturating_sub(LAST_WORDS)).collect();
    Ok(format!("rc|{status}\nmfsmaster|{version}\n{head}@log\n{}", last.replace('\r', "\n").replace('\0', "?")))
}

//! Copies of metadata and changelogs that only root reads, with their sums as sha256sum writes them.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use moosefs::metadata::checksum_of;

use crate::{files, signals};

const SUMS: &str = "SHA256SUMS";

/// Makes the new directory `to` a copy that is on the disk. Gives the sums of what was copied; `whole` compares them.
pub fn make(from: &Path, names: &[String], to: &Path) -> Result<String, String> {
    let unwritten = |e| format!("{} cannot be written: {e}", to.display());
    files::make_private(to).map_err(unwritten)?;
    let mut sums = String::new();
    for name in names {
        let sum = sum(&from.join(name)).map_err(|e| format!("{name} cannot be read: {e}"))?;
        copy(&from.join(name), &to.join(name)).map_err(|e| format!("{name} cannot be copied to {}: {e}", to.display()))?;
        sums += &format!("{sum}  {name}\n");
    }
    write_sums(to, &sums).map(|()| sums).map_err(unwritten)
}

/// Writes the checksum list of a copy, and flushes it and the directory.
pub fn write_sums(dir: &Path, sums: &str) -> io::Result<()> {
    let mut file = private_file(&dir.join(SUMS))?;
    file.write_all(sums.as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}

/// The sum and the name of each file, if each has its sum.
pub fn whole(dir: &Path) -> Option<Vec<(String, String)>> {
    let sums = fs::read_to_string(dir.join(SUMS)).ok().filter(|sums| !sums.is_empty())?;
    let checked = |(noted, name): (&str, &str)| Some((sum(&dir.join(name)).ok().filter(|sum| sum == noted)?, name.to_owned()));
    sums.lines().map(|line| line.split_once("  ").and_then(checked)).collect()
}

/// Creates a new file that only its owner can read.
pub fn private_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut copy = private_file(to)?;
    io::copy(&mut BufReader::with_capacity(1 << 20, Interruptible(File::open(from)?)), &mut copy)?;
    copy.set_modified(fs::metadata(from)?.modified()?)?;
    copy.sync_all()
}

fn sum(file: &Path) -> io::Result<String> {
    checksum_of(Interruptible(File::open(file)?), &mut || {})
}

/// Gigabytes take minutes, and while a view is open signals wait.
struct Interruptible(File);

impl Read for Interruptible {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if signals::interrupted() { Err(io::Error::other("interrupted")) } else { self.0.read(buffer) }
    }
}

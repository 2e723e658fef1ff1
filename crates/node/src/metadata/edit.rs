//! Changes within a changelog of any size, without holding it in memory.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;

use super::Aside;
use crate::files;

/// Text in place of so many bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    pub at: u64,
    pub length: u64,
    pub text: Vec<u8>,
}

/// Replaces a changelog by its edited self, with its owner and mode; the old one stays under that name aside. `edits` are in the order of the file.
pub fn replace(aside: &Aside, log: &Path, edits: &[Edit], old_name: &str) -> io::Result<()> {
    let name = log.file_name().unwrap_or_default().to_string_lossy();
    let new = log.with_file_name(format!(".{name}.new"));
    let done = write(log, edits.iter().cloned().map(Ok), &new).and_then(|()| {
        fs::set_permissions(&new, fs::metadata(log)?.permissions())?;
        files::own_like(&new, log)?;
        File::open(&new)?.sync_all()?;
        aside.make()?;
        fs::hard_link(log, aside.dir().join(old_name))?;
        fs::rename(&new, log)?;
        log.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
    });
    if done.is_err() {
        let _ = files::remove(&new);
    }
    done
}

/// Writes the edited changelog to another file.
pub fn write(from: &Path, edits: impl Iterator<Item = io::Result<Edit>>, to: &Path) -> io::Result<()> {
    let (mut source, mut out) = (File::open(from)?, BufWriter::new(File::create(to)?));
    let mut at = 0;
    for edit in edits {
        let edit = edit?;
        io::copy(&mut (&mut source).take(edit.at.saturating_sub(at)), &mut out)?;
        out.write_all(&edit.text)?;
        at = edit.at + edit.length;
        source.seek(SeekFrom::Start(at))?;
    }
    io::copy(&mut source, &mut out)?;
    out.flush()
}

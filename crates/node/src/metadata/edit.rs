//! Changes within a changelog of any size, without holding it in memory.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::Aside;
use super::changes::Log;
use crate::files;

/// Text in place of so many bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    pub at: u64,
    pub length: u64,
    pub text: Vec<u8>,
}

/// All edits of one changelog.
pub struct LogEdits {
    pub log: Log,
    /// Edits in front of the last readable change. With any, the changelog is replaced by an edited copy.
    pub body: Vec<Edit>,
    /// The edit of everything behind that change. Alone it is made in place, because the volume may have no space for a copy.
    pub tail: Option<Edit>,
    /// The name under which a replaced changelog is kept.
    pub backup_name: String,
}

/// Applies the edits of several changelogs. All steps that need space come first, and are undone if one fails. A new changelog gets the owner of
/// `owner_like`. The error names the changelog.
pub fn apply_all<'a>(all: &'a [LogEdits], aside: &Aside, owner_like: &Path) -> Result<(), (&'a Path, io::Error)> {
    let for_each = |step: &dyn Fn(&LogEdits) -> io::Result<()>| {
        all.iter().try_for_each(|edits| step(edits).map_err(|e| (edits.log.path.as_path(), e)))
    };
    // Only the last changes extend a changelog in place, so no other extension has to be undone.
    let prepared = for_each(&|edits| edits.prepare(aside)).and_then(|()| for_each(&|edits| edits.extend_in_place(owner_like)));
    let done = prepared.and_then(|()| for_each(&LogEdits::commit));
    if done.is_err() {
        all.iter().for_each(|edits| drop(files::remove(&edits.draft_path())));
    }
    done
}

impl LogEdits {
    fn draft_path(&self) -> PathBuf {
        self.log.path.with_file_name(format!(".{}.new", self.log.name()))
    }

    /// Writes the edited copy, and saves what will be removed. The changelog stays as it is.
    fn prepare(&self, aside: &Aside) -> io::Result<()> {
        let path = &self.log.path;
        if let Some(tail) = self.tail.as_ref().filter(|tail| tail.length > 0) {
            aside.make()?;
            let (mut source, mut copy) =
                (File::open(path)?, File::create(aside.dir().join(format!("{}.cut-at-{}", self.log.name(), tail.at)))?);
            source.seek(SeekFrom::Start(tail.at))?;
            io::copy(&mut source, &mut copy)?;
            copy.sync_all()?;
        }
        if self.body.is_empty() {
            return Ok(());
        }
        let mut edits: Vec<&Edit> = self.body.iter().chain(&self.tail).collect();
        edits.sort_by_key(|edit| (edit.at, edit.length));
        let draft = self.draft_path();
        write(path, edits.into_iter().cloned().map(Ok), &draft)?;
        fs::set_permissions(&draft, fs::metadata(path)?.permissions())?;
        files::own_like(&draft, path)?;
        File::open(&draft)?.sync_all()?;
        aside.make()?;
        let backup = aside.dir().join(&self.backup_name);
        // An attempt that failed within the same second has made this link already.
        if crate::machine::config::same_place(path, &backup) { Ok(()) } else { fs::hard_link(path, backup) }
    }

    /// Appends the part of a new tail that lies beyond the end of the file. The damage stays until then: it is what makes a later start look for the
    /// missing changes again.
    fn extend_in_place(&self, owner_like: &Path) -> io::Result<()> {
        let beyond_end = self.tail.as_ref().and_then(|tail| tail.text.get(usize::try_from(tail.length).ok()?..));
        match beyond_end {
            Some(text) if self.body.is_empty() && !text.is_empty() => append(&self.log.path, owner_like, text),
            _ => Ok(()),
        }
    }

    fn commit(&self) -> io::Result<()> {
        let path = &self.log.path;
        if !self.body.is_empty() {
            return fs::rename(self.draft_path(), path).and_then(|()| files::sync_name(path));
        }
        let Some(tail) = self.tail.as_ref().filter(|tail| tail.length > 0) else { return Ok(()) };
        let file = fs::OpenOptions::new().write(true).open(path)?;
        if !tail.text.is_empty() {
            file.write_all_at(&tail.text, tail.at)?;
            file.sync_all()?;
        }
        file.set_len(tail.at + tail.text.len() as u64)?;
        file.sync_all()
    }
}

/// Appends all of `text` or nothing. The file gets the owner of `owner_like`.
pub fn append(path: &Path, owner_like: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().append(true).create(true).open(path)?;
    let size = file.seek(SeekFrom::End(0))?;
    let done = files::own_like(path, owner_like).and_then(|()| file.write_all(text)).and_then(|()| file.sync_all());
    if done.is_err() {
        let _ = file.set_len(size);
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

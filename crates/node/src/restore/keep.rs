//! Saves a metadata directory before anything is done with it: a verified copy in the restore's directory, made once.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::Result;
use super::copy::{self, SUMS, files_of, whole};
use super::disk::{self, Failed, UpToFault, beside};

/// A copy of so many bytes is made within minutes: it is written once and read three times, and clients wait for its end.
const SOON: u64 = 20 << 30;
const TRIES: u32 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum How {
    /// Nothing writes there.
    Still,
    /// The same, and it may be empty.
    StillOrNone,
    /// The restore does not need it: it is passed over without room, or where it would take long.
    Spare,
    /// A master or a metalogger writes there.
    Live,
}

impl FromStr for How {
    type Err = String;

    fn from_str(word: &str) -> Result<Self> {
        match word {
            "still" => Ok(Self::Still),
            "still-or-none" => Ok(Self::StillOrNone),
            "spare" => Ok(Self::Spare),
            "live" => Ok(Self::Live),
            _ => Err(format!("{word} is no way to keep a copy")),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Kept {
    In(PathBuf),
    /// There is nothing to copy.
    Nothing,
    /// `WORK/passed` says why.
    PassedOver,
}

impl Kept {
    pub fn tell(&self) -> String {
        match self {
            Self::In(dir) => copy::tell(dir),
            Self::Nothing | Self::PassedOver => copy::NONE.to_owned(),
        }
    }
}

/// Copies a directory, or a file of metadata that stands alone, to `WORK/NAME`. A copy made when it held something else stays beside that.
pub fn keep(work: &Path, from: &Path, name: &str, how: How) -> Result<Kept> {
    let (to, passed) = (work.join(name), work.join("passed"));
    // An earlier part of the same restore may have passed this copy over.
    if how == How::Spare || name == "metalogger" {
        disk::remove(&passed)?;
    }
    let from = &as_directory(work, from)?;
    if files_of(from)?.is_empty() {
        return match how {
            How::Still | How::Live => Err(format!("{} has neither metadata nor changelogs", from.display())),
            _ if whole(&to) => Ok(Kept::In(to)),
            _ => Ok(Kept::Nothing),
        };
    }
    // A copy made earlier has a list.
    if disk::size(&from.join(SUMS)) > 0 && !whole(from) {
        return Err(format!("{} was changed after it was copied, its checksums differ: take another copy", from.display()));
    }
    if whole(&to) {
        if same_files(from, &to, how)? {
            return Ok(Kept::In(to));
        }
        let older = (1..u32::MAX).map(|number| beside(&to, &format!("-{number}"))).find(|older| !older.exists()).unwrap_or_default();
        fs::rename(&to, older).of(&to, "cannot be moved away")?;
    }
    let new = beside(&to, ".new");
    // Of a run that was cut off.
    disk::remove(&new)?;
    match fill(work, from, &new, how) {
        Ok(true) => copy::seal(&to).map(|()| Kept::In(to)),
        Ok(false) => Err(format!("{} keeps changing while it is copied", from.display())),
        Err(why) if how == How::Spare => {
            disk::remove(&new)?;
            disk::put(&passed, &why).map(|()| Kept::PassedOver)
        }
        Err(why) => Err(why),
    }
}

fn as_directory(work: &Path, from: &Path) -> Result<PathBuf> {
    let Some(name) = from.file_name().filter(|_| from.is_file()) else { return Ok(from.to_owned()) };
    let dir = work.join(".alone");
    disk::make_empty(&dir)?;
    symlink(from, dir.join(name)).of(&dir, "cannot be made")?;
    Ok(dir)
}

/// Whether a copy has the same files, by name, size and time; a copy keeps the time. One that cannot be read is in it only in part, which is no
/// copy where the file itself is to be deleted: a spare one.
fn same_files(dir: &Path, copy: &Path, how: How) -> Result<bool> {
    let about = |file: PathBuf| fs::metadata(file).ok().map(|about| (about.len(), about.mtime()));
    let same = |name: &String| about(dir.join(name)) == about(copy.join(name)) || (how != How::Spare && unreadable(&dir.join(name)));
    let names = files_of(dir)?;
    Ok(names == files_of(copy)? && names.iter().all(same))
}

/// Whether its disk does not give all of it, as with a bad block.
fn unreadable(file: &Path) -> bool {
    let mut source = UpToFault::open(file);
    let _ = io::copy(&mut source, &mut io::sink());
    source.failed() && disk::may_be_file(file)
}

/// Whether the files held still for one of the tries.
fn fill(work: &Path, from: &Path, new: &Path, how: How) -> Result<bool> {
    let bytes = copy::bytes_of(from)?;
    match how {
        How::Spare if bytes > SOON => return Err(format!("copying {} MiB would take too long", bytes >> 20)),
        How::Spare => disk::roomy(work, bytes)?,
        _ => disk::room(work, bytes)?,
    }
    // With the inode, so that a rotation shows.
    let listing = || -> Result<Vec<_>> {
        Ok(files_of(from)?.into_iter().map(|name| (fs::metadata(from.join(&name)).ok().map(|about| about.ino()), name)).collect())
    };
    for attempt in 1..=TRIES {
        disk::make_empty(new)?;
        let before = listing()?;
        match before.iter().try_for_each(|(_, name)| copy_file(&from.join(name), &new.join(name), how)) {
            Ok(()) if listing()? == before => return Ok(true),
            Ok(()) => {}
            Err(why) if how != How::Live => return Err(why),
            Err(why) if attempt == TRIES => return Err(format!("{} keeps changing while it is copied: {why}", from.display())),
            // A file of a running master may get another name meanwhile.
            Err(_) => {}
        }
    }
    Ok(false)
}

fn copy_file(from: &Path, to: &Path, how: How) -> Result<()> {
    let copied = disk::copy(from, to).and_then(|()| if how == How::Live { Ok(()) } else { compare(from, to) });
    let copied = match copied {
        // A bad block in an old changelog must not stop a restore: what comes before it counts.
        Err(_) if how != How::Spare && unreadable(from) => {
            File::create(to).and_then(|mut part| io::copy(&mut UpToFault::open(from), &mut part)).map(drop)
        }
        copied => copied,
    };
    copied.of(from, "cannot be copied")
}

fn compare(one: &Path, other: &Path) -> io::Result<()> {
    let open = |file| File::open(file).map(|file| BufReader::with_capacity(1 << 18, file));
    let (mut one, mut other) = (open(one)?, open(other)?);
    loop {
        let (here, there) = (one.fill_buf()?, other.fill_buf()?);
        if here.is_empty() && there.is_empty() {
            return Ok(());
        }
        let both = here.len().min(there.len());
        if both == 0 || here.get(..both) != there.get(..both) {
            return Err(io::Error::other("each read gives other data"));
        }
        one.consume(both);
        other.consume(both);
    }
}

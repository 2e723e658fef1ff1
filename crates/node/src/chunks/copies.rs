//! Whether chunks have their copies, by the master's counters.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use moosefs::protocol::{ChunkMatrix, Master};

use super::{Daemon, Result, SECOND};
use crate::files;
use crate::program::aside;

/// The counters, once the master has counted. `question` is what they are to tell.
fn counted(master: &Daemon, question: &str) -> Result<ChunkMatrix> {
    for _ in 0..20 {
        let chunks = master.ask(Master::chunks).map_err(|_| format!("the master does not tell whether {question}"))?;
        if chunks.progress.is_settled() {
            return Ok(chunks);
        }
        sleep(SECOND);
    }
    Err("the master is still counting chunks".to_owned())
}

/// Fails unless every chunk has all its copies: then a chunkserver can be away for a moment though another one is away already.
pub fn copied(master: &Daemon) -> Result<()> {
    match counted(master, "chunks lack copies")?.all.lacking() {
        0 => Ok(()),
        _ => Err("chunks lack copies: MooseFS makes new ones by itself, then this goes on".to_owned()),
    }
}

/// Fails where chunks still need their copies in directories that are marked for removal. These stay there when others are made, so the master
/// is asked.
pub fn emptied(master: &Daemon, node: &str, dirs: &[&str]) -> Result<()> {
    let Some(dir) = dirs.iter().find(|dir| may_have_chunks(dir.into())) else { return Ok(()) };
    let why = match counted(master, &format!("{dir} is still needed")) {
        Ok(chunks) if !chunks.needs_marked => return Ok(()),
        Ok(_) => "chunks on marked disks lack copies elsewhere".to_owned(),
        Err(why) => why,
    };
    Err(format!(
        "{why}\nput {dir} back into the disks of {node} in the inventory; `mfsctl disk remove {node} {dir}` moves its chunks elsewhere first"
    ))
}

/// False only if the directory was read to its end without a chunk in it, or does not exist. After an error or a timeout the master decides: the
/// disk may only be slow, and it does not count the copies on a dead one.
fn may_have_chunks(dir: PathBuf) -> bool {
    let search = move || -> io::Result<bool> {
        for folder in list_directory(&dir)? {
            for file in list_directory(&folder?.path())? {
                if file?.file_name().as_encoded_bytes().starts_with(b"chunk_") {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    };
    !matches!(aside(20 * SECOND, search), Some(Ok(false)))
}

/// The entries of a directory; none if there is no directory at that path.
fn list_directory(dir: &Path) -> io::Result<impl Iterator<Item = io::Result<fs::DirEntry>> + use<>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if files::means_absent(&error) => None,
        entries => Some(entries?),
    };
    Ok(entries.into_iter().flatten())
}

/// Waits until no chunk is missing, twice in a row: the master counts while chunkservers register. One that reads its disks tells of their
/// chunks little by little: the time begins again with each that comes back.
pub fn whole(master: &Daemon, limit: Duration) -> Result<()> {
    let (mut began, mut was_whole, mut last) = (Instant::now(), false, 0);
    loop {
        let missing = master.ask(Master::chunks).map(|chunks| chunks.all.missing);
        if missing == Ok(0) && was_whole {
            return Ok(());
        }
        was_whole = missing == Ok(0);
        if let Ok(missing) = missing {
            if missing < last {
                began = Instant::now();
            }
            last = missing;
        }
        if began.elapsed() >= limit {
            let limit = limit.as_secs();
            return Err(match missing {
                Ok(missing) => format!(
                    "{missing} chunks are still missing, and none came back for {limit} s: clients are mounted only when every chunk has a copy"
                ),
                Err(why) => format!("the master at {master} does not report its chunks after {limit} s: {why}"),
            });
        }
        sleep(SECOND);
    }
}

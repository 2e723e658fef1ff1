//! Finds all files that use some chunks, and makes the clients drop what they have cached of them.
//! The main type is [`ChunkUsers`].

use std::collections::{BTreeMap, BTreeSet};

use moosefs::protocol::files::{ChunkPosition, FileSystemSession, Inode, ROOT_INODE};

use super::compare::Comparison;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// The number of chunk positions that are queried at once.
const POSITIONS_PER_STEP: usize = 10_000;
const CACHE_ADVICE: &str = "drop the clients' caches with `sysctl vm.drop_caches=1`";

/// The files that use each of some chunks. Snapshots share their chunks with the original.
#[derive(Default)]
pub struct ChunkUsers {
    /// The positions of each chunk, with a path of their file.
    by_chunk: BTreeMap<u64, BTreeMap<ChunkPosition, Vec<u8>>>,
}

impl ChunkUsers {
    /// Adds the compared files as users of their differing chunks.
    pub fn add_compared_files(&mut self, comparison: &Comparison) {
        for file in comparison.differing_files() {
            for (&index, &chunk) in &file.chunks {
                if comparison.difference_of(chunk).is_some() {
                    let position = ChunkPosition { file: file.target.inode, index };
                    self.by_chunk
                        .entry(chunk)
                        .or_default()
                        .insert(position, file.target.path.clone());
                }
            }
        }
    }

    /// Adds all other files that use the known chunks, and returns their paths. The master has no
    /// index for that, so the whole file system is searched. No chunkserver is asked.
    pub fn search_file_system(&mut self, operation: &mut Operation) -> Result<BTreeSet<Vec<u8>>> {
        let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
        let mut found = BTreeSet::new();
        let searched = files::with_session(cluster, fleet, |session| {
            let total = f64::from(session.query_stats(ROOT_INODE)?.files.max(1));
            let mut done = 0;

            session.walk_tree(ROOT_INODE, &mut |session, batch| {
                let files = batch.into_iter().filter(|(_, entry)| entry.attr.is_file());
                let paths = BTreeMap::from_iter(files.map(|(path, entry)| (entry.inode, path)));
                found.extend(self.add_users_among(session, &paths)?);

                done += paths.len() as u64;
                let note = format_count(format::format_number(done), "file");
                files::show_file_progress(monitor, "finding snapshots", done as f64 / total, note);
                if interrupt.is_requested() {
                    Err(Error::interrupted_before_change())
                } else {
                    Ok(())
                }
            })
        });

        match searched {
            Err(error) if error.kind == ErrorKind::Interrupted => return Err(error),
            Err(error) => report::print_message(&format!(
                "warning: snapshots were not searched: {}; after the repair, {CACHE_ADVICE}",
                error.reason()
            )),
            Ok(()) => {}
        }
        Ok(found)
    }

    /// Adds those of the files at `paths` that use a known chunk. Returns the new ones.
    fn add_users_among(
        &mut self,
        session: &mut FileSystemSession,
        paths: &BTreeMap<Inode, Vec<u8>>,
    ) -> Result<Vec<Vec<u8>>> {
        let inodes = Vec::from_iter(paths.keys().copied());
        let counts = session.count_copies(&inodes)?;
        let mut positions = inodes
            .iter()
            .zip(counts)
            .flat_map(|(file, counts)| counts.unwrap_or_default().positions(*file));

        let mut found = Vec::new();
        while let step = Vec::from_iter(positions.by_ref().take(POSITIONS_PER_STEP))
            && !step.is_empty()
        {
            for (position, chunk) in step.iter().zip(session.query_chunks(&step)?) {
                let path = &paths[&position.file];
                if let Some(users) = chunk.and_then(|chunk| self.by_chunk.get_mut(&chunk.chunk))
                    && users.insert(*position, path.clone()).is_none()
                {
                    found.push(path.clone());
                }
            }
        }
        Ok(found)
    }

    /// Makes the clients drop what they have cached of some chunks, or warns that they may keep it.
    /// `versions` has each chunk's version from before the restart of one of its chunkservers.
    ///
    /// That releases the chunk's lock, so it is not done to a chunk that is being written. The first
    /// write after such a restart raises the version, which reveals that.
    pub fn invalidate_caches(&self, operation: &mut Operation, versions: &BTreeMap<u64, u32>) {
        let users = self.by_chunk.iter().filter(|(chunk, _)| versions.contains_key(chunk));
        let paths = BTreeMap::from_iter(users.flat_map(|(_, users)| users));
        let positions = Vec::from_iter(paths.keys().map(|position| **position));

        let written = files::with_operation_session(operation, |session| {
            let unlocked = session.wait_until_unlocked(&positions)?;
            let chunks = session.query_chunks(&positions)?;

            let mut idle = Vec::new();
            let mut written = BTreeSet::new();
            for ((position, is_unlocked), chunk) in positions.iter().zip(unlocked).zip(chunks) {
                let Some(chunk) = chunk else { continue };
                if is_unlocked && versions.get(&chunk.chunk) == Some(&chunk.version) {
                    idle.push((*position, chunk.chunk));
                } else {
                    written.insert(path::display_path(paths[position]));
                }
            }

            session.invalidate_client_caches(&idle)?;
            Ok(written)
        });

        let problems = match written {
            Ok(paths) => {
                Vec::from_iter(paths.iter().map(|path| format!("{path} is being written")))
            }
            Err(error) => vec![error.reason()],
        };
        for problem in problems {
            report::print_message(&format!("warning: {problem}: {CACHE_ADVICE}"));
        }
    }
}

//! Finds the files that `file repair` works on. The entry points are [`find_named_files`] and
//! [`find_all_damaged_files`].

use std::collections::BTreeMap;

use moosefs::protocol::InodeLocation;
use moosefs::protocol::files::{CHUNK_SIZE, ChunkCopies, FileSystemSession, Inode};

use crate::engine::interrupt::InterruptFlag;
use crate::error::{Error, Result};
use crate::files::path;
use crate::plural::format_count;
use crate::report::format;
use crate::workflow::files::{self, error_with_path};
use crate::workflow::operation::Operation;

/// A file to repair. It is addressed by its inode, because it may be deleted, or be renamed during
/// the repair.
#[derive(Clone)]
pub struct RepairTarget {
    pub path: Vec<u8>,
    pub inode: Inode,
}

/// A file with its unreadable chunks.
pub type DamagedFile = (RepairTarget, Vec<ChunkCopies>);

/// Looks `paths` up, and fails if one is not a file.
pub fn find_named_files(
    files: &mut FileSystemSession,
    paths: &[Vec<u8>],
) -> Result<Vec<RepairTarget>> {
    let mut targets = Vec::new();
    for (path, entry) in paths.iter().zip(files::lookup_paths(files, paths)?) {
        if !entry.attr.is_file() {
            return Err(Error::input(format!("{}: not a file", path::display_path(path)))
                .nothing_changed()
                .hint(
                    "`mfsctl file check PATH` lists the damaged files in a directory, and `mfsctl \
                     file repair --all` repairs all",
                ));
        }
        targets.push(RepairTarget { path: path.clone(), inode: entry.inode });
    }
    Ok(targets)
}

/// Returns every file with a missing chunk. That includes deleted files, whose chunks the master
/// counts as missing too.
pub fn find_all_damaged_files(operation: &mut Operation) -> Result<Vec<RepairTarget>> {
    let master_report =
        files::with_operation_session(operation, |files| Ok(files.query_master_report()?))?;
    if master_report.chunks.all.missing == 0 {
        return Ok(Vec::new());
    }
    let deleted = list_deleted_files(operation)?;

    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    files::with_session(cluster, fleet, |files| {
        let mut damaged = filter_damaged(files, &deleted)?;
        let root = files.lookup_path(b"/")?.inode;
        let total = files.query_stats(root)?.files.max(1);

        let mut checked = 0;
        files.walk_tree(root, &mut |files, batch| {
            let inodes: Vec<Inode> = batch
                .iter()
                .filter(|(_, entry)| entry.attr.is_file())
                .map(|(_, entry)| entry.inode)
                .collect();
            damaged.extend(filter_damaged(files, &inodes)?);

            checked += inodes.len() as u64;
            let note = format_count(format::format_number(checked), "file");
            files::show_file_progress(monitor, "checking", checked as f64 / f64::from(total), note);
            ensure_not_interrupted(interrupt)
        })?;

        Ok(name_targets(files.resolve_paths(&damaged)?))
    })
}

/// Returns the files that are in the trash, or deleted but still open.
fn list_deleted_files(operation: &mut Operation) -> Result<Vec<Inode>> {
    let Operation { cluster, fleet, interrupt, .. } = operation;
    files::with_trash_session(cluster, fleet, |files| {
        let trash = files
            .list_trash(&mut |_, _| ensure_not_interrupted(interrupt))?
            .into_iter()
            .map(|entry| entry.inode);
        Ok(trash.chain(files.list_sustained()?.into_iter().map(|(inode, _)| inode)).collect())
    })
}

fn ensure_not_interrupted(interrupt: &InterruptFlag) -> Result<()> {
    if interrupt.is_requested() { Err(Error::interrupted_before_change()) } else { Ok(()) }
}

/// Returns the numbers of those `inodes` that have a missing chunk.
fn filter_damaged(files: &mut FileSystemSession, inodes: &[Inode]) -> Result<Vec<u32>> {
    let counts = inodes.iter().zip(files.count_copies(inodes)?);
    Ok(counts.filter_map(|(inode, counts)| (counts?.missing() > 0).then_some(inode.0)).collect())
}

/// Gives each file one of its paths.
fn name_targets(locations: BTreeMap<u32, Vec<InodeLocation>>) -> Vec<RepairTarget> {
    let name = |(inode, mut locations): (u32, Vec<InodeLocation>)| {
        let path = match locations.pop()? {
            InodeLocation::Live(path) => path,
            InodeLocation::Trash(path) | InodeLocation::Sustained(path) => {
                [&path[..], b" (deleted)"].concat()
            }
        };
        Some(RepairTarget { path, inode: Inode(inode) })
    };
    locations.into_iter().filter_map(name).collect()
}

/// Returns those of `targets` that still exist and have unreadable chunks.
pub fn find_unreadable_chunks(
    files: &mut FileSystemSession,
    targets: &[RepairTarget],
) -> Result<Vec<DamagedFile>> {
    let inodes: Vec<Inode> = targets.iter().map(|target| target.inode).collect();

    let mut damaged = Vec::new();
    for (target, counts) in targets.iter().zip(files.count_copies(&inodes)?) {
        let Some(counts) = counts else { continue };
        let length = (u64::from(counts.total_chunks()) + u64::from(counts.holes)) * CHUNK_SIZE;

        let mut chunks = files
            .list_chunks(target.inode, length)
            .map_err(|error| error_with_path(&target.path, error))?;
        chunks.retain(|chunk| !chunk.is_readable());
        if !chunks.is_empty() {
            damaged.push((target.clone(), chunks));
        }
    }
    Ok(damaged)
}

//! Recreates the directories of restored files. MooseFS keeps nothing of a deleted directory, so
//! its owner and permissions are inferred. The entry point is [`create_missing_directories`].

use std::collections::{BTreeMap, BTreeSet};

use moosefs::protocol::files::{
    DirectoryEntry, FileSystemSession, Inode, InodeAttributes, MasterStatus, ROOT_INODE,
};

use crate::error::Result;
use crate::files::path;

const MAX_LISTED_DIRECTORIES: usize = 20;

/// The directories that a restore needs. Each has the users other than root who own files directly
/// in it, with the group of such a file.
pub type NeededDirectories = BTreeMap<Vec<u8>, BTreeMap<u32, u32>>;
/// The directories that a restore has created.
pub type CreatedDirectories = BTreeMap<Vec<u8>, InodeAttributes>;

/// Collects the directories above these destinations of files.
pub fn find_needed_directories<'a>(
    files: impl Iterator<Item = (&'a [u8], InodeAttributes)> + Clone,
) -> NeededDirectories {
    let ancestors: BTreeSet<&[u8]> =
        files.clone().flat_map(|(destination, _)| path::parent_directories(destination)).collect();
    let mut needed: NeededDirectories = ancestors
        .into_iter()
        .filter(|path| *path != b"/")
        .map(|path| (path.to_vec(), BTreeMap::new()))
        .collect();

    for (destination, file) in files.filter(|(_, file)| file.uid != 0) {
        if let Some(owners) =
            path::split_parent(destination).and_then(|(parent, _)| needed.get_mut(parent))
        {
            owners.insert(file.uid, file.gid);
        }
    }
    needed
}

/// Returns the attributes of a recreated directory: those of its parent, unless it holds the files
/// of one user who does not share that parent. It was then the user's own, like a home directory,
/// and becomes private.
fn infer_attributes(parent: InodeAttributes, file_owners: &BTreeMap<u32, u32>) -> InodeAttributes {
    let is_sticky = parent.mode & 0o1000 != 0;
    let is_shared = parent.mode & 0o022 != 0 && !is_sticky;

    match file_owners.first_key_value() {
        Some((&uid, &gid)) if file_owners.len() == 1 && uid != parent.uid && !is_shared => {
            InodeAttributes { uid, gid, mode: 0o700, ..parent }
        }
        _ => parent,
    }
}

/// Returns a warning with the permissions of the created directories. It omits those that only
/// repeat a created parent's.
pub fn describe_inferred_permissions(created: &CreatedDirectories) -> Option<String> {
    let parent_attributes = |directory: &[u8]| created.get(path::split_parent(directory)?.0);
    let mut distinct =
        created.iter().filter(|(directory, attr)| parent_attributes(directory) != Some(attr));

    let listed = distinct.by_ref().take(MAX_LISTED_DIRECTORIES);
    let mut lines: Vec<String> = listed
        .map(|(directory, attr)| {
            format!(
                "  {:04o} {}:{} {}",
                attr.mode,
                attr.uid,
                attr.gid,
                path::display_path(directory)
            )
        })
        .collect();
    if let more @ 1.. = distinct.count() {
        lines.push(format!("  … and {more} more"));
    }

    let warning = "warning: MooseFS does not keep the permissions of deleted directories, so the \
                   files may be readable by more or fewer users than before; check these \
                   directories and those below them";
    (!lines.is_empty()).then(|| format!("{warning}:\n{}", lines.join("\n")))
}

/// Creates those of `directories` that are missing, level by level.
///
/// A directory that cannot be created is skipped; the files in it then fail with the reason.
pub fn create_missing_directories(
    files: &mut FileSystemSession,
    directories: &NeededDirectories,
) -> Result<CreatedDirectories> {
    let root = files.lookup_path(b"/")?;
    let mut known: BTreeMap<&[u8], (Inode, InodeAttributes)> =
        BTreeMap::from([(&b"/"[..], (ROOT_INODE, root.attr))]);
    let mut levels: BTreeMap<usize, Vec<&[u8]>> = BTreeMap::new();
    for directory in directories.keys() {
        levels.entry(directory.iter().filter(|b| **b == b'/').count()).or_default().push(directory);
    }

    let mut created_dirs = CreatedDirectories::new();
    for level in levels.into_values() {
        let level: Vec<_> = level
            .into_iter()
            .filter_map(|directory| {
                find_known_parent(&known, directory).map(|place| (directory, place))
            })
            .collect();
        let names: Vec<(Inode, &[u8])> =
            level.iter().map(|(_, (parent, _, name))| (*parent, *name)).collect();
        let found = files.lookup_children(&names)?;
        let mut missing = Vec::new();

        for ((directory, place), entry) in level.iter().zip(found) {
            match entry {
                Ok(DirectoryEntry { inode, attr, .. }) if attr.is_directory() => {
                    known.insert(directory, (inode, attr));
                }
                Err(MasterStatus::ENOENT) => {
                    let (parent, parent_attr, name) = *place;
                    missing.push((
                        *directory,
                        (parent, infer_attributes(parent_attr, &directories[*directory]), name),
                    ));
                }
                _ => {}
            }
        }

        let requests: Vec<(Inode, &[u8], InodeAttributes)> = missing
            .iter()
            .map(|(_, (parent, template, name))| (*parent, *name, *template))
            .collect();
        let mut created_by_others = Vec::new();
        for ((directory, place), entry) in missing.iter().zip(files.create_directories(&requests)?)
        {
            match entry {
                Ok(entry) => {
                    known.insert(directory, (entry.inode, entry.attr));
                    created_dirs.insert(directory.to_vec(), entry.attr);
                }
                // A concurrent restore created it. It must still be recorded, or the master would
                // create the directories below it for root only.
                Err(MasterStatus::EEXIST) => created_by_others.push((*directory, *place)),
                Err(_) => {}
            }
        }

        let names: Vec<(Inode, &[u8])> =
            created_by_others.iter().map(|(_, (parent, _, name))| (*parent, *name)).collect();
        for ((directory, (_, template, _)), entry) in
            created_by_others.iter().zip(files.lookup_children(&names)?)
        {
            if let Ok(entry) = entry
                && entry.attr.is_directory()
            {
                known.insert(directory, (entry.inode, *template));
            }
        }
    }
    Ok(created_dirs)
}

/// Returns the inode and attributes of the parent of `directory` and the name within it, or `None`
/// if the parent is not in `known`.
fn find_known_parent<'a>(
    known: &BTreeMap<&[u8], (Inode, InodeAttributes)>,
    directory: &'a [u8],
) -> Option<(Inode, InodeAttributes, &'a [u8])> {
    let (parent_path, name) = path::split_parent(directory)?;
    known.get(parent_path).map(|(inode, attr)| (*inode, *attr, name))
}

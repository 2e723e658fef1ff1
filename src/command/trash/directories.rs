//! Recreates the directories of restored files. MooseFS keeps nothing of a deleted directory, so
//! a new one is private. The entry point is [`create_missing_directories`].

use std::collections::BTreeMap;

use moosefs::protocol::files::{
    DirectoryEntry, FileSystemSession, Inode, InodeAttributes, MasterStatus, ROOT_INODE,
};

use crate::error::Result;
use crate::files::path;

const MAX_LISTED_DIRECTORIES: usize = 20;

/// The directories that a restore needs, each with the user and the group that it is to get.
pub type NeededDirectories = BTreeMap<Vec<u8>, (u32, u32)>;
/// The directories that a restore has created.
pub type CreatedDirectories = BTreeMap<Vec<u8>, InodeAttributes>;
/// The directories that the master has refused to create, with its reasons.
pub type RefusedDirectories = BTreeMap<Vec<u8>, MasterStatus>;

/// Collects the directories above these destinations of files. Each goes to the user who owns all
/// files below it, or else to root.
pub fn find_needed_directories<'a>(
    files: impl Iterator<Item = (&'a [u8], InodeAttributes)>,
) -> NeededDirectories {
    let mut owners: BTreeMap<&[u8], (u32, u32)> = BTreeMap::new();
    for (destination, file) in files {
        for directory in path::parent_directories(destination) {
            let owner = owners.entry(directory).or_insert((file.uid, file.gid));
            if owner.0 != file.uid {
                *owner = (0, 0);
            }
        }
    }

    owners.remove(&b"/"[..]);
    owners.into_iter().map(|(directory, owner)| (directory.to_vec(), owner)).collect()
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

    let warning = "warning: MooseFS does not keep the permissions of deleted directories, so only \
                   their owners can enter these and those below them; open them with chown and \
                   chmod where others need the files";
    (!lines.is_empty()).then(|| format!("{warning}:\n{}", lines.join("\n")))
}

/// Creates those of `directories` that are missing, level by level.
///
/// No file may be restored below a refused one, because the master would create it for all to read.
pub fn create_missing_directories(
    files: &mut FileSystemSession,
    directories: &NeededDirectories,
) -> Result<(CreatedDirectories, RefusedDirectories)> {
    let root = files.lookup_path(b"/")?;
    let mut known: BTreeMap<&[u8], (Inode, InodeAttributes)> =
        BTreeMap::from([(&b"/"[..], (ROOT_INODE, root.attr))]);
    let mut levels: BTreeMap<usize, Vec<&[u8]>> = BTreeMap::new();
    for directory in directories.keys() {
        levels.entry(directory.iter().filter(|b| **b == b'/').count()).or_default().push(directory);
    }

    let mut created_dirs = CreatedDirectories::new();
    let mut refused = RefusedDirectories::new();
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
                    let (uid, gid) = directories[*directory];
                    let private = InodeAttributes { uid, gid, mode: 0o700, ..parent_attr };
                    missing.push((*directory, (parent, private, name)));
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
                // create the directories below it for all to read.
                Err(MasterStatus::EEXIST) => created_by_others.push((*directory, *place)),
                Err(status) => _ = refused.insert(directory.to_vec(), status),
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
    Ok((created_dirs, refused))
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

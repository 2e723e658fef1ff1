//! Creates a directory with its owner and storage settings, reads them, and deletes a whole tree.
//! Start with [`FileSystemSession::ensure_directory`].

use serde::{Deserialize, Serialize};

use super::protection::SNAPSHOT_DIRECTORY;
use super::settings::IMMUTABLE_EATTR;
use super::tree::{encode_rmdir, encode_unlink, ensure_done_or_gone};
use super::{
    DirectoryEntry, FileSystemSession, FilesError, Inode, InodeAttributes, MasterStatus,
    NewStorageClass, QuotaLimits, SetMode, StoragePolicy,
};

const PARENT_MODE: u16 = 0o755;
const DEFAULT_MODE: u16 = 0o770;

/// What a directory should be like. `None` leaves a value as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DirectorySettings {
    pub path: String,
    /// The permissions. A new directory gets 0770 without them.
    pub mode: Option<u16>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub goal: Option<u8>,
    pub class: Option<String>,
    /// Seconds.
    pub trashtime: Option<u32>,
    /// The hard limit of the size, in bytes.
    pub quota: Option<u64>,
}

/// The owner, the permissions and the storage settings that a directory has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryState {
    pub mode: u16,
    pub uid: u32,
    pub gid: u32,
    /// The storage class. A goal is a class too.
    pub class: String,
    /// Seconds.
    pub trashtime: u32,
    /// The hard limit of the size, in bytes.
    pub quota: Option<u64>,
}

impl DirectoryState {
    /// Returns the goal if the storage class stands for a number of copies. Such a class is called
    /// `2` in file systems that came from 3.0, and `2CP` in those created by 4.57 or later.
    pub fn goal(&self) -> Option<u8> {
        let number = self.class.strip_suffix("CP").unwrap_or(&self.class);
        number.parse().ok().filter(|goal| (1..=9).contains(goal))
    }

    /// Returns whether the directory has every value that `settings` gives.
    pub fn satisfies(&self, settings: &DirectorySettings) -> bool {
        settings.mode.is_none_or(|mode| self.mode == mode)
            && settings.uid.is_none_or(|uid| self.uid == uid)
            && settings.gid.is_none_or(|gid| self.gid == gid)
            && settings.goal.is_none_or(|goal| self.goal() == Some(goal))
            && settings.class.as_ref().is_none_or(|class| self.class == *class)
            && settings.trashtime.is_none_or(|seconds| self.trashtime == seconds)
            && settings.quota.is_none_or(|bytes| self.quota == Some(bytes))
    }
}

impl FileSystemSession<'_> {
    /// Returns the state of the directory at `path`, or `None` if there is no directory.
    pub fn query_directory(&mut self, path: &str) -> Result<Option<DirectoryState>, FilesError> {
        let DirectoryEntry { inode, attr, .. } = match self.lookup_path(path.as_bytes()) {
            Ok(entry) if entry.attr.is_directory() => entry,
            Ok(_) | Err(FilesError::Status(MasterStatus::ENOENT | MasterStatus::ENOTDIR)) => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };

        let class = match self.query_policies(inode, false)?.pop().map(|policy| policy.value) {
            Some(StoragePolicy::Goal(goal)) => goal.to_string(),
            Some(StoragePolicy::Class(name)) => name,
            None => String::new(),
        };
        let trashtime = self.query_trash_times(inode, false)?.pop().map_or(0, |time| time.value);
        let quota = self.query_quota(inode)?.size.hard;

        let InodeAttributes { mode, uid, gid, .. } = attr;
        Ok(Some(DirectoryState { mode, uid, gid, class, trashtime, quota }))
    }

    /// Creates a directory and its parents unless they exist, and gives it `settings`.
    pub fn ensure_directory(&mut self, settings: &DirectorySettings) -> Result<(), FilesError> {
        let DirectoryEntry { inode, attr, .. } =
            self.create_path(&settings.path, settings.mode.unwrap_or(DEFAULT_MODE))?;

        let wanted = InodeAttributes {
            mode: settings.mode.unwrap_or(attr.mode),
            uid: settings.uid.unwrap_or(attr.uid),
            gid: settings.gid.unwrap_or(attr.gid),
            ..attr
        };
        if wanted != attr {
            self.set_ownership(inode, &wanted)?;
        }

        if let Some(goal) = settings.goal {
            self.assign_goal(inode, goal)?;
        }
        if let Some(class) = &settings.class {
            self.assign_class(inode, class)?;
        }
        if let Some(seconds) = settings.trashtime {
            self.set_trash_time(inode, seconds, SetMode::Set, false)?;
        }
        if settings.quota.is_some() {
            let hard = QuotaLimits { size: settings.quota, ..QuotaLimits::default() };
            self.set_quota(inode, QuotaLimits::default(), hard, None)?;
        }
        Ok(())
    }

    /// Returns the directory at `path`, and creates it with `mode` if it is missing.
    fn create_path(&mut self, path: &str, mode: u16) -> Result<DirectoryEntry, FilesError> {
        let mut current = self.lookup_path(b"/")?;
        let mut names = path.split('/').filter(|name| !name.is_empty()).peekable();

        while let Some(name) = names.next() {
            let mode = if names.peek().is_some() { PARENT_MODE } else { mode };
            let template = InodeAttributes { mode, uid: 0, gid: 0, ..current.attr };
            current = match self.find_child(current.inode, name.as_bytes())? {
                Some(found) => found,
                None => self.create_directory(current.inode, name.as_bytes(), template)?,
            };
            if !current.attr.is_directory() {
                return Err(FilesError::Status(MasterStatus::ENOTDIR));
            }
        }
        Ok(current)
    }

    /// Sets a goal. MooseFS 4 has the classes `1` to `9` only in a file system that came from 3.0.
    fn assign_goal(&mut self, directory: Inode, goal: u8) -> Result<(), FilesError> {
        if self.version().major < 4 {
            return self.set_policy(directory, &StoragePolicy::Goal(goal), false).map(drop);
        }
        match self.set_policy(directory, &StoragePolicy::Class(goal.to_string()), false) {
            Err(FilesError::Status(MasterStatus::NOSUCHCLASS)) => {
                self.assign_class(directory, &format!("{goal}CP"))
            }
            result => result.map(drop),
        }
    }

    /// Sets a storage class, and first creates it if it is a missing class of MooseFS 4's own.
    fn assign_class(&mut self, directory: Inode, name: &str) -> Result<(), FilesError> {
        let policy = StoragePolicy::Class(name.to_owned());
        match self.set_policy(directory, &policy, false) {
            // MooseFS 3 calls an unknown class an invalid argument.
            Err(FilesError::Status(MasterStatus::NOSUCHCLASS | MasterStatus::EINVAL)) => {}
            result => return result.map(drop),
        }

        let Some(class) = NewStorageClass::built_in(name).filter(|_| self.version().major >= 4)
        else {
            return Err(FilesError::Impossible(format!(
                "there is no storage class {name}: set a goal, or create the class with `mfsctl \
                 class create`"
            )));
        };
        self.create_class(&class)?;
        self.set_policy(directory, &policy, false).map(drop)
    }

    /// Deletes the directory at `path` and everything in it, if it exists. The files go to the
    /// trash. Snapshots in it lose their protection first.
    pub fn delete_tree(&mut self, path: &str) -> Result<(), FilesError> {
        let (parent, _) = path.rsplit_once('/').unwrap_or_default();
        let top = match self.lookup_path(path.as_bytes()) {
            Err(FilesError::Status(MasterStatus::ENOENT)) => return Ok(()),
            found => found?,
        };
        if !top.attr.is_directory() || top.name.is_empty() {
            return Err(FilesError::Status(MasterStatus::ENOTDIR));
        }

        let mut directories = vec![(self.lookup_path(parent.as_bytes())?.inode, top.name)];
        let mut level = vec![top.inode];
        while !level.is_empty() {
            let mut subdirectories = Vec::new();
            for range in self.plan_listing_batches(&level)? {
                subdirectories.extend(self.delete_files_in(&level[range])?);
            }

            level.clear();
            for (parent, DirectoryEntry { name, inode, .. }) in subdirectories {
                if name == SNAPSHOT_DIRECTORY.as_bytes() && self.has_immutable_entries(inode)? {
                    self.set_eattrs(inode, IMMUTABLE_EATTR, SetMode::Lower, true)?;
                }
                level.push(inode);
                directories.push((parent, name));
            }
        }

        let removals = directories.iter().rev().map(|(parent, name)| encode_rmdir(*parent, name));
        ensure_done_or_gone(self.send_batch(removals.collect())?)
    }

    fn has_immutable_entries(&mut self, directory: Inode) -> Result<bool, FilesError> {
        let attributes = self.query_eattrs(directory, true)?;
        Ok(attributes.iter().any(|count| count.value & IMMUTABLE_EATTR != 0))
    }

    /// Deletes everything in `directories` but their subdirectories, and returns those with their
    /// parents.
    fn delete_files_in(
        &mut self,
        directories: &[Inode],
    ) -> Result<Vec<(Inode, DirectoryEntry)>, FilesError> {
        let mut deletions = Vec::new();
        let mut subdirectories = Vec::new();
        for (parent, entries) in directories.iter().zip(self.list_directories(directories)?) {
            for entry in entries {
                if entry.attr.is_directory() {
                    subdirectories.push((*parent, entry));
                } else {
                    deletions.push(encode_unlink(*parent, &entry.name));
                }
            }
        }

        ensure_done_or_gone(self.send_batch(deletions)?)?;
        Ok(subdirectories)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goals_are_storage_classes() {
        let goal =
            |class: &str| DirectoryState { class: class.into(), ..Default::default() }.goal();

        assert_eq!(
            ["2", "2CP", "9CP", "EC4+1", "10CP", "0", "CP", "fast"].map(goal),
            [Some(2), Some(2), Some(9), None, None, None, None, None]
        );
    }

    #[test]
    fn only_the_classes_of_moosefs_4_are_built_in() {
        let is_built_in = |name| NewStorageClass::built_in(name).is_some();

        assert!(["1CP", "9CP", "EC4+1", "EC8+1"].into_iter().all(is_built_in));
        assert!(!["0CP", "10CP", "02CP", "EC4+2", "fast"].into_iter().any(is_built_in));
    }
}

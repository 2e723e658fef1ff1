//! Keeps the snapshots in the directories named `.snapshots` read-only. Start with
//! [`FileSystemSession::create_protected_snapshot`].
//!
//! The snapshots and their directory have the attribute `immutable`. A snapshot lacks it only while
//! it is in a staging directory, which only root can enter. Whatever an interruption leaves there is
//! protected and moved back by the next operation. Masters without the attribute get a directory
//! that only root can enter instead.

use super::settings::{IMMUTABLE_EATTR, PROTECTION_EATTRS_SINCE, encode_set_eattrs};
use super::tree::{encode_mkdir, encode_rename, encode_rmdir, ensure_done_or_gone, is_valid_name};
use super::{
    DirectoryEntry, FileSystemSession, FilesError, Inode, InodeAttributes, MasterStatus,
    PROTECTION_EATTRS, SNAPSHOT_EATTR, SessionMessage, SessionResponse, SetMode, SetOutcome,
};

/// The name of the directory that holds the protected snapshots of its siblings.
pub const SNAPSHOT_DIRECTORY: &str = ".snapshots";
/// The name of the staging directory within it.
const STAGING_DIRECTORY: &[u8] = b".mfsctl-staging";
/// The bit of `noowner`, which gives every user the owner's permissions.
const NO_OWNER_EATTR: u8 = 0x01;
/// How often an operation is tried. Another session may empty the staging directory at any time.
const ATTEMPTS: usize = 3;

/// A protected snapshot, and the `.snapshots` that holds it.
struct ProtectedSnapshot {
    directory: Inode,
    entry: DirectoryEntry,
}

/// Changes a setting of an inode, and of everything below it if the flag is set.
type ChangeSetting<'a, 'session> =
    &'a dyn Fn(&mut FileSystemSession<'session>, Inode, bool) -> Result<SetOutcome, FilesError>;

impl<'session> FileSystemSession<'session> {
    /// Returns the `.snapshots` in `parent`, after protecting the snapshots in it. A new one gets the
    /// owner of `parent`, and lets the same users read.
    pub fn open_snapshot_directory(
        &mut self,
        parent: &DirectoryEntry,
    ) -> Result<Inode, FilesError> {
        let name = SNAPSHOT_DIRECTORY.as_bytes();
        let directory = match self.find_child(parent.inode, name)? {
            Some(existing) => existing,
            None => {
                let attributes = self.restrict_snapshot_directory(parent.attr);
                match self.create_directory(parent.inode, name, attributes) {
                    Err(FilesError::Status(MasterStatus::EEXIST)) => {
                        self.lookup_child(parent.inode, name)?
                    }
                    created => created?,
                }
            }
        };
        if !directory.attr.is_directory() {
            return Err(FilesError::Status(MasterStatus::ENOTDIR));
        }

        let snapshots = self.list_snapshots(directory.inode)?;
        self.protect_directory(&directory, &snapshots)?;
        Ok(directory.inode)
    }

    /// Protects the snapshots in the `.snapshots` at `path`. Changes nothing if that directory is
    /// missing or holds no snapshot, as when another program owns it.
    pub fn protect_existing_snapshots(&mut self, path: &[u8]) -> Result<(), FilesError> {
        let directory = match self.lookup_path(path) {
            Ok(entry) if entry.attr.is_directory() => entry,
            // The last error stands for a symbolic link on the way.
            Ok(_)
            | Err(
                FilesError::Status(MasterStatus::ENOENT | MasterStatus::ENOTDIR)
                | FilesError::Impossible(_),
            ) => return Ok(()),
            Err(error) => return Err(error),
        };

        self.finish_snapshot_changes(path)?;

        // A snapshot of an immutable directory has inherited the attribute only at its top.
        let mut snapshots = self.list_snapshots(directory.inode)?;
        snapshots.iter_mut().for_each(|(_, is_protected)| *is_protected = false);
        if !snapshots.is_empty() {
            self.protect_directory(&directory, &snapshots)?;
        }
        Ok(())
    }

    /// Protects and moves back what an interrupted operation has left in the staging directory of the
    /// `.snapshots` at `path`. Changes nothing if there is none.
    pub fn finish_snapshot_changes(&mut self, path: &[u8]) -> Result<(), FilesError> {
        let directory = self.lookup_path(path)?.inode;
        if self.has_immutable() && self.find_child(directory, STAGING_DIRECTORY)?.is_some() {
            self.close_staging(directory)?;
        }
        Ok(())
    }

    /// Creates a read-only snapshot of `source` as `name` in a directory that
    /// [`Self::open_snapshot_directory`] has returned.
    ///
    /// # Errors
    /// Those of [`Self::create_snapshot`].
    pub fn create_protected_snapshot(
        &mut self,
        source: Inode,
        directory: Inode,
        name: &[u8],
        keeps_hard_links: bool,
    ) -> Result<(), FilesError> {
        let create_in = |session: &mut Self, holder| {
            if keeps_hard_links {
                session.create_snapshot_with_hard_links(source, holder, name)
            } else {
                session.create_snapshot(source, holder, name)
            }
        };
        if !self.has_immutable() {
            return create_in(self, directory);
        }

        self.retry(|session| {
            if session.find_child(directory, name)?.is_some() {
                return Err(FilesError::Status(MasterStatus::EEXIST));
            }
            let created =
                session.open_staging(directory).and_then(|staging| create_in(session, staging));
            let closed = session.close_staging(directory);
            created.and(closed)
        })
    }

    /// Lifts the protection that a copy has inherited from its original, which was a protected
    /// snapshot, a part of one, or a directory with snapshots in it.
    pub fn make_copy_writable(&mut self, copy: &DirectoryEntry) -> Result<(), FilesError> {
        if self.is_immutable(copy.inode)? {
            return self.lift_tree(copy.inode);
        }
        let directories = self.find_snapshot_directories(copy)?;
        directories.into_iter().try_for_each(|directory| self.lift_tree(directory))
    }

    /// Returns whether `path` is a protected snapshot, or would lie in one.
    pub fn is_in_protected_snapshot(&mut self, path: &[u8]) -> Result<bool, FilesError> {
        Ok(self.find_protected_snapshot(path)?.is_some())
    }

    /// Removes the snapshot at `path`, or that part of one, whether or not it is protected.
    ///
    /// # Errors
    /// [`MasterStatus::EPERM`] if it is not a snapshot, contains other files, or has a protection
    /// that somebody else has set.
    pub fn remove_snapshot(&mut self, path: &[u8]) -> Result<(), FilesError> {
        let (parent, entry) = self.lookup_with_parent(path)?;
        self.retry(|session| {
            let Some(snapshot) = session.find_protected_snapshot(path)? else {
                return session.remove_writable_snapshot(parent, &entry.name);
            };

            // A snapshot that the master would not remove must stay protected all the time.
            let relevant = SNAPSHOT_EATTR | (PROTECTION_EATTRS & !IMMUTABLE_EATTR);
            let contents = session.query_eattrs(entry.inode, true)?;
            if contents.iter().any(|found| found.value & relevant != SNAPSHOT_EATTR) {
                return Err(FilesError::Status(MasterStatus::EPERM));
            }

            session.while_writable(&snapshot, |session, holder| {
                let parent = if parent == snapshot.directory { holder } else { parent };
                session.remove_writable_snapshot(parent, &entry.name)
            })
        })
    }

    /// Gives the snapshot at `path` another name in its directory.
    ///
    /// # Errors
    /// [`MasterStatus::EEXIST`] if that name exists, and [`MasterStatus::EPERM`] for a part of a
    /// protected snapshot.
    pub fn rename_snapshot(&mut self, path: &[u8], new_name: &[u8]) -> Result<(), FilesError> {
        if !is_valid_name(new_name) || new_name == STAGING_DIRECTORY {
            return Err(FilesError::InvalidName(new_name.to_vec()));
        }
        let (parent, entry) = self.lookup_with_parent(path)?;
        if self.find_child(parent, new_name)?.is_some() {
            return Err(FilesError::Status(MasterStatus::EEXIST));
        }

        let protected = self.find_protected_snapshot(path)?;
        let locked = match protected {
            Some(snapshot) if snapshot.directory == parent => vec![parent, entry.inode],
            Some(_) | None => Vec::new(),
        };
        let request = encode_rename((parent, &entry.name), (parent, new_name));
        self.send_unlocked(&locked, request)?.map(drop).map_err(FilesError::Status)
    }

    /// Changes a setting of `entry` at `path`, also where protected snapshots would refuse that.
    pub fn change_including_snapshots(
        &mut self,
        path: &[u8],
        entry: &DirectoryEntry,
        recursive: bool,
        change: ChangeSetting<'_, 'session>,
    ) -> Result<SetOutcome, FilesError> {
        if let Some(snapshot) = self.find_protected_snapshot(path)? {
            return self
                .while_writable(&snapshot, |session, _| change(session, entry.inode, recursive));
        }

        let mut outcome = change(self, entry.inode, recursive)?;
        if recursive && outcome.refused > 0 {
            for directory in self.find_snapshot_directories(entry)? {
                let repeated = self.change_snapshot_directory(directory, change)?;
                outcome.changed += repeated.changed;
                outcome.unchanged += repeated.unchanged;
                outcome.refused =
                    outcome.refused.saturating_sub(repeated.changed + repeated.unchanged);
            }
        }
        Ok(outcome)
    }

    /// Returns whether `inode` is immutable, and was made as part of a snapshot.
    pub(super) fn is_protected_copy(&mut self, inode: Inode) -> Result<bool, FilesError> {
        let both = SNAPSHOT_EATTR | IMMUTABLE_EATTR;
        Ok(self.query_eattrs_of_each(&[inode])?[0] & both == both)
    }

    /// Sends `request` while `inodes` lack the attribute `immutable`, and sets it afterwards. All
    /// requests travel in one batch, so an interruption of this program cannot separate them.
    pub(super) fn send_unlocked(
        &mut self,
        inodes: &[Inode],
        request: (SessionMessage, Vec<u8>),
    ) -> Result<SessionResponse, FilesError> {
        let set_each = |mode| {
            inodes.iter().map(move |inode| encode_set_eattrs(*inode, IMMUTABLE_EATTR, mode, false))
        };
        let requests = set_each(SetMode::Lower).chain([request]).chain(set_each(SetMode::Raise));

        let mut responses = self.send_batch(requests.collect())?;
        let response = responses.remove(inodes.len());
        ensure_done_or_gone(responses)?;
        Ok(response)
    }

    fn has_immutable(&self) -> bool {
        self.version() >= PROTECTION_EATTRS_SINCE
    }

    /// Returns the attributes that a `.snapshots` must have in place of `attributes`.
    fn restrict_snapshot_directory(&self, attributes: InodeAttributes) -> InodeAttributes {
        if self.has_immutable() {
            InodeAttributes { mode: attributes.mode & !0o022, ..attributes }
        } else {
            only_for_root(attributes)
        }
    }

    /// Protects a `.snapshots`, with these `snapshots` and those in its staging directory.
    fn protect_directory(
        &mut self,
        directory: &DirectoryEntry,
        snapshots: &[(DirectoryEntry, bool)],
    ) -> Result<(), FilesError> {
        let restricted = self.restrict_snapshot_directory(directory.attr);
        if restricted != directory.attr && !self.is_immutable(directory.inode)? {
            self.set_ownership(directory.inode, &restricted)?;
        }
        if !self.has_immutable() {
            return self.clear_no_owner(directory.inode);
        }

        for (snapshot, _) in snapshots.iter().filter(|(_, is_protected)| !is_protected) {
            self.protect_tree(snapshot.inode)?;
        }
        self.close_staging(directory.inode)
    }

    /// Returns the snapshots in a `.snapshots`, and whether each is protected.
    fn list_snapshots(
        &mut self,
        directory: Inode,
    ) -> Result<Vec<(DirectoryEntry, bool)>, FilesError> {
        let mut entries = self.list_directories(&[directory])?.remove(0);
        entries.retain(|entry| entry.name != STAGING_DIRECTORY);
        let marks = self.query_eattrs_of_each(&Vec::from_iter(entries.iter().map(|e| e.inode)))?;

        let mut snapshots = Vec::new();
        for (entry, bits) in entries.into_iter().zip(marks) {
            // A directory loses its own mark when somebody adds or removes an entry.
            let is_snapshot = bits & (SNAPSHOT_EATTR | IMMUTABLE_EATTR) != 0
                || !self.filter_trees_with_eattr(&[entry.inode], SNAPSHOT_EATTR)?.is_empty();
            if is_snapshot {
                snapshots.push((entry, bits & IMMUTABLE_EATTR != 0));
            }
        }
        Ok(snapshots)
    }

    /// Returns the outermost protected snapshot on `path`, if there is one.
    fn find_protected_snapshot(
        &mut self,
        path: &[u8],
    ) -> Result<Option<ProtectedSnapshot>, FilesError> {
        let names = Vec::from_iter(path.split(|byte| *byte == b'/').filter(|n| !n.is_empty()));
        for (at, pair) in names.windows(2).enumerate() {
            if pair[0] != SNAPSHOT_DIRECTORY.as_bytes() {
                continue;
            }
            let directory = match self.lookup_path(&names[..=at].join(&b'/')) {
                Err(FilesError::Status(MasterStatus::ENOENT)) => break,
                found => found?.inode,
            };
            if let Some(entry) = self.find_child(directory, pair[1])?
                && self.is_immutable(entry.inode)?
            {
                return Ok(Some(ProtectedSnapshot { directory, entry }));
            }
        }
        Ok(None)
    }

    /// Returns the outermost protected `.snapshots` at or below `top`. It lists only directories that
    /// lead to something immutable.
    fn find_snapshot_directories(
        &mut self,
        top: &DirectoryEntry,
    ) -> Result<Vec<Inode>, FilesError> {
        let mut found = Vec::new();
        let mut candidates = vec![top.clone()];
        while self.has_immutable() && !candidates.is_empty() {
            candidates.retain(|entry| entry.attr.is_directory());
            let inodes = Vec::from_iter(candidates.iter().map(|entry| entry.inode));
            let with_immutable = self.filter_trees_with_eattr(&inodes, IMMUTABLE_EATTR)?;

            for entry in std::mem::take(&mut candidates) {
                if !with_immutable.contains(&entry.inode) {
                    continue;
                }
                if entry.name == SNAPSHOT_DIRECTORY.as_bytes() {
                    found.push(entry.inode);
                } else {
                    candidates.extend(self.list_directories(&[entry.inode])?.remove(0));
                }
            }
        }
        Ok(found)
    }

    /// Changes a setting of a `.snapshots` and of its protected snapshots, one at a time.
    fn change_snapshot_directory(
        &mut self,
        directory: Inode,
        change: ChangeSetting<'_, 'session>,
    ) -> Result<SetOutcome, FilesError> {
        self.set_eattrs(directory, IMMUTABLE_EATTR, SetMode::Lower, false)?;
        let changed = change(self, directory, false);
        self.close_staging(directory)?;

        let mut sum = changed?;
        for (entry, is_protected) in self.list_snapshots(directory)? {
            if is_protected {
                let inode = entry.inode;
                let snapshot = ProtectedSnapshot { directory, entry };
                sum.add(self.while_writable(&snapshot, |session, _| change(session, inode, true))?);
            }
        }
        Ok(sum)
    }

    /// Runs `work` while `snapshot` is writable, and passes it the directory that holds it meanwhile.
    fn while_writable<T>(
        &mut self,
        snapshot: &ProtectedSnapshot,
        work: impl FnOnce(&mut Self, Inode) -> Result<T, FilesError>,
    ) -> Result<T, FilesError> {
        let result = self.withdraw(snapshot).and_then(|holder| {
            self.lift_tree(snapshot.entry.inode)?;
            work(self, holder)
        });

        let restored = self
            .protect_tree(snapshot.entry.inode)
            .and_then(|()| self.close_staging(snapshot.directory));
        result.and_then(|value| restored.map(|()| value))
    }

    /// Moves `snapshot` to the staging directory, and returns the directory that now holds it. It
    /// stays in place if a quota leaves no room for that directory, because its removal frees some.
    fn withdraw(&mut self, snapshot: &ProtectedSnapshot) -> Result<Inode, FilesError> {
        let ProtectedSnapshot { directory, entry } = snapshot;
        let staging = match self.open_staging(*directory) {
            Err(FilesError::Status(MasterStatus::QUOTA)) => {
                self.set_eattrs(*directory, IMMUTABLE_EATTR, SetMode::Lower, false)?;
                return Ok(*directory);
            }
            opened => opened?,
        };

        let request = encode_rename((*directory, &entry.name), (staging, &entry.name));
        self.send_unlocked(&[*directory, entry.inode], request)?.map_err(FilesError::Status)?;
        Ok(staging)
    }

    /// Returns the staging directory of a `.snapshots`, which is created if it is missing.
    fn open_staging(&mut self, directory: Inode) -> Result<Inode, FilesError> {
        match self.send_unlocked(&[directory], encode_mkdir(directory, STAGING_DIRECTORY, 0o700))? {
            Ok(_) | Err(MasterStatus::EEXIST) => {}
            Err(status) => return Err(FilesError::Status(status)),
        }

        let staging = self.lookup_child(directory, STAGING_DIRECTORY)?;
        if !staging.attr.is_directory() {
            return Err(FilesError::Status(MasterStatus::ENOTDIR));
        }
        self.set_ownership(staging.inode, &only_for_root(staging.attr))?;
        self.clear_no_owner(staging.inode)?;
        Ok(staging.inode)
    }

    /// Protects everything in the staging directory, moves it to the `.snapshots`, and removes the
    /// staging directory. An empty `.snapshots` is left unprotected, so that users can delete it.
    fn close_staging(&mut self, directory: Inode) -> Result<(), FilesError> {
        if let Some(staging) = self.find_child(directory, STAGING_DIRECTORY)? {
            for entry in self.list_directories(&[staging.inode])?.remove(0) {
                self.protect_tree(entry.inode)?;
                if self.find_child(directory, &entry.name)?.is_none() {
                    let request =
                        encode_rename((staging.inode, &entry.name), (directory, &entry.name));
                    ensure_done_or_gone([self.send_unlocked(&[directory, entry.inode], request)?])?;
                }
            }

            // This fails if another session has just put something there, or has removed it.
            let _ = self.send_unlocked(&[directory], encode_rmdir(directory, STAGING_DIRECTORY))?;
        }

        let is_empty = self.query_stats(directory)?.inodes <= 1;
        if self.is_immutable(directory)? == is_empty {
            let mode = if is_empty { SetMode::Lower } else { SetMode::Raise };
            self.set_eattrs(directory, IMMUTABLE_EATTR, mode, false)?;
        }
        Ok(())
    }

    /// Makes a tree immutable, unless it is gone. The top of a tree that takes several requests
    /// comes last, so that it shows whether the whole tree is protected.
    fn protect_tree(&mut self, top: Inode) -> Result<(), FilesError> {
        let raise =
            |inode, recursive| encode_set_eattrs(inode, IMMUTABLE_EATTR, SetMode::Raise, recursive);
        if self.filter_large_directories(&[top])?.is_empty() {
            return ensure_done_or_gone(self.send_batch(vec![raise(top, true)])?);
        }

        let (small, large) = self.partition_children(top)?;
        large.into_iter().try_for_each(|directory| self.protect_tree(directory))?;
        let requests = small.iter().map(|entry| raise(entry.inode, true));
        ensure_done_or_gone(self.send_batch(requests.chain([raise(top, false)]).collect())?)
    }

    fn lift_tree(&mut self, top: Inode) -> Result<(), FilesError> {
        self.set_eattrs(top, IMMUTABLE_EATTR, SetMode::Lower, true).map(drop)
    }

    /// Clears `noowner`, which a directory inherits, and which would open it to every user.
    fn clear_no_owner(&mut self, directory: Inode) -> Result<(), FilesError> {
        if self.query_eattrs_of_each(&[directory])?[0] & NO_OWNER_EATTR != 0 {
            self.set_eattrs(directory, NO_OWNER_EATTR, SetMode::Lower, false)?;
        }
        Ok(())
    }

    /// Repeats `operation` after the errors that another session's use of the staging directory can
    /// cause.
    fn retry(
        &mut self,
        operation: impl Fn(&mut Self) -> Result<(), FilesError>,
    ) -> Result<(), FilesError> {
        for _ in 1..ATTEMPTS {
            match operation(self) {
                Err(FilesError::Status(MasterStatus::ENOENT | MasterStatus::EPERM)) => {}
                result => return result,
            }
        }
        operation(self)
    }
}

fn only_for_root(attributes: InodeAttributes) -> InodeAttributes {
    InodeAttributes { uid: 0, gid: 0, mode: 0o700, ..attributes }
}

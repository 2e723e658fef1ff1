//! Reads and changes the settings of files and directories (goal or storage class, trash time,
//! extra attributes and quota), and creates storage classes. Start with
//! [`FileSystemSession::query_policies`] and [`FileSystemSession::set_policy`].

use std::collections::BTreeSet;

use serde::Serialize;

use super::tree::{DirectoryEntry, Inode, InodeKind};
use super::{FileSystemSession, FilesError, MasterStatus, SessionMessage, append_name};
use crate::protocol::wire::PayloadReader;
use crate::protocol::{
    ArchiveRule, ChunkPlacement, ErasureCode, ParsePlacementError, ProtocolError, QuotaState,
    ReleaseVersion, StorageClass,
};

pub(super) const GET_TRASH_TIME: SessionMessage =
    SessionMessage { name: "FUSE_GETTRASHTIME", command: 442 };
const SET_TRASH_TIME: SessionMessage = SessionMessage { name: "FUSE_SETTRASHTIME", command: 444 };
const GET_CLASS: SessionMessage = SessionMessage { name: "FUSE_GETSCLASS", command: 446 };
const SET_CLASS: SessionMessage = SessionMessage { name: "FUSE_SETSCLASS", command: 448 };
const GET_EATTR: SessionMessage = SessionMessage { name: "FUSE_GETEATTR", command: 472 };
const SET_EATTR: SessionMessage = SessionMessage { name: "FUSE_SETEATTR", command: 474 };
const QUOTA: SessionMessage = SessionMessage { name: "FUSE_QUOTACONTROL", command: 476 };
const CREATE_CLASS: SessionMessage = SessionMessage { name: "SCLASS_CREATE", command: 350 };

/// The seconds for which a soft limit may be exceeded if no period is given. This is the default of
/// `QUOTA_DEFAULT_GRACE_PERIOD`.
const DEFAULT_GRACE_SECONDS: u32 = 604_800;

/// The maximum number of files and directories that one recursive request covers. A master serves
/// no other client meanwhile, and the HA agent replaces a master that is unresponsive for 45
/// seconds.
const MAX_INODES_PER_REQUEST: u32 = 1_000_000;

/// MooseFS's names of the extra attributes, indexed by bit.
pub const EATTR_NAMES: [&str; 8] = [
    "noowner",
    "noattrcache",
    "noentrycache",
    "nodatacache",
    "snapshot",
    "undeletable",
    "appendonly",
    "immutable",
];
/// The bits of `undeletable`, `appendonly` and `immutable`, which exist since 3.0.113. Only an
/// export with `admin` may change them.
pub const PROTECTION_EATTRS: u8 = 0xE0;
/// The first version with those attributes.
pub(super) const PROTECTION_EATTRS_SINCE: ReleaseVersion = ReleaseVersion::new(3, 0, 113);
/// The bit of `immutable`.
pub(super) const IMMUTABLE_EATTR: u8 = 0x80;
/// The bit of `snapshot`, which marks everything that belongs to a snapshot.
pub const SNAPSHOT_EATTR: u8 = 0x10;

/// A goal or a storage class, which decides how many copies are stored and where.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StoragePolicy {
    /// This many copies on any chunkservers.
    Goal(u8),
    /// The storage class with this name.
    Class(String),
}

/// One value of a setting, and how many files and directories have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SettingCount<T> {
    pub value: T,
    pub files: u32,
    #[serde(rename = "folders")]
    pub directories: u32,
}

/// How a new value is combined with the current value of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetMode {
    /// Replaces the value.
    Set,
    /// Replaces only smaller values. For extra attributes, adds the given bits.
    Raise,
    /// Replaces only greater values. For extra attributes, clears the given bits.
    Lower,
}

impl SetMode {
    /// Encodes this mode and the `recursive` flag as the mode byte of a request.
    fn to_wire(self, recursive: bool) -> u8 {
        let mode = match self {
            Self::Set => 0,
            Self::Raise => 1,
            Self::Lower => 2,
        };
        mode | u8::from(recursive) << 2
    }
}

/// The numbers of files and directories by the outcome of changing a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct SetOutcome {
    pub changed: u32,
    /// Those that already had the value.
    pub unchanged: u32,
    /// Those for which the change was not permitted.
    pub refused: u32,
}

impl SetOutcome {
    /// Adds the counts of `other`, saturating on overflow.
    pub(super) fn add(&mut self, other: Self) {
        self.changed = self.changed.saturating_add(other.changed);
        self.unchanged = self.unchanged.saturating_add(other.unchanged);
        self.refused = self.refused.saturating_add(other.refused);
    }
}

/// Soft or hard quota limits to set. `None` leaves a limit unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuotaLimits {
    /// Files and folders.
    pub inodes: Option<u32>,
    /// Sum of the files' lengths.
    pub length: Option<u64>,
    /// Sum of their chunks.
    pub size: Option<u64>,
    /// Sum of all copies of their chunks.
    pub real_size: Option<u64>,
}

impl QuotaLimits {
    /// Returns a mask with one bit for each limit that is given, in field order.
    fn presence_mask(&self) -> u8 {
        let given = [
            self.inodes.is_some(),
            self.length.is_some(),
            self.size.is_some(),
            self.real_size.is_some(),
        ];
        given.iter().enumerate().map(|(bit, is)| u8::from(*is) << bit).sum()
    }

    /// Appends the four limits to a request, with 0 for those that are not given.
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.inodes.unwrap_or(0).to_be_bytes());
        [self.length, self.size, self.real_size]
            .iter()
            .for_each(|l| out.extend(l.unwrap_or(0).to_be_bytes()));
    }
}

impl QuotaState {
    /// Returns the current soft limits, in the form in which they can be set again.
    fn soft_limits(&self) -> QuotaLimits {
        let inodes = self.inodes.soft.and_then(|n| u32::try_from(n).ok());
        QuotaLimits {
            inodes,
            length: self.length.soft,
            size: self.size.soft,
            real_size: self.real_size.soft,
        }
    }
}

/// The definition of a storage class that is to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewStorageClass {
    pub name: String,
    /// Where new chunks are written first. `None` uses `keep_on`.
    pub create_on: Option<ChunkPlacement>,
    /// Where chunks are kept.
    pub keep_on: ChunkPlacement,
    /// Where and when the chunks of old files are archived.
    pub archive: Option<ArchiveRule>,
    /// The size below which a file is not archived. MooseFS 3 archives files of any size.
    pub archive_min_bytes: u64,
}

impl NewStorageClass {
    /// Defines a class of `copies` copies on any chunkservers, named like the built-in classes of
    /// 4.x (`2CP`). Fails unless `copies` is 1 to 9.
    pub fn with_copies(copies: u8) -> Result<Self, ParsePlacementError> {
        Ok(Self {
            name: format!("{copies}CP"),
            create_on: None,
            keep_on: ChunkPlacement::parse(&copies.to_string())?,
            archive: None,
            archive_min_bytes: 0,
        })
    }

    /// Returns the class of this name as MooseFS 4 defines it in a new file system, or `None` for
    /// other names. It includes `1CP` to `9CP`.
    pub fn built_in(name: &str) -> Option<Self> {
        if !["EC4+1", "EC8+1"].contains(&name) {
            let class = Self::with_copies(name.strip_suffix("CP")?.parse().ok()?).ok()?;
            return (class.name == name).then_some(class);
        }

        let placement = ChunkPlacement::parse(name).ok()?;
        Some(Self {
            name: name.to_owned(),
            archive: Some(ArchiveRule { placement, after_hours: 24 }),
            archive_min_bytes: 512 << 10,
            ..Self::with_copies(2).ok()?
        })
    }

    /// Encodes the `SCLASS_CREATE` payload for a master of this version. Fails with an explanation
    /// if that version cannot express the class.
    pub(super) fn encode_request(&self, master_version: ReleaseVersion) -> Result<Vec<u8>, String> {
        const NOT_ADMIN_ONLY: u8 = 0;
        const STANDARD_LABEL_MODE: u8 = 1;
        let mut request = Vec::new();
        append_name(&mut request, self.name.as_bytes());

        let hours = self.archive.as_ref().map_or(0, |a| a.after_hours);
        let archive = self.archive.as_ref().map(|a| &a.placement);
        let short = |number: u32| {
            u16::try_from(number)
                .map_err(|_| format!("an archive delay of {number} hours is too long"))
        };
        if master_version.major < 4 {
            // Format 0 counts days and requires all three placements. That also holds in 4.x, whose
            // format 1 can express more.
            if !hours.is_multiple_of(24) {
                return Err("MooseFS 3 needs an archive delay in whole days".to_owned());
            }

            request.extend([0, NOT_ADMIN_ONLY, STANDARD_LABEL_MODE]);
            request.extend(short(hours / 24)?.to_be_bytes());
            let all = [
                self.create_on.as_ref().unwrap_or(&self.keep_on),
                &self.keep_on,
                archive.unwrap_or(&self.keep_on),
            ];
            request.extend(all.map(ChunkPlacement::expression_count));
            for places in all {
                request.extend(places.encode_v3()?);
            }
            return Ok(request);
        }

        if self.archive_min_bytes == 0 {
            request.extend([1, NOT_ADMIN_ONLY, STANDARD_LABEL_MODE]);
            request.extend(short(hours)?.to_be_bytes());
        } else {
            const ARCHIVE_BY_CHANGE_TIME: u8 = 1;
            request.extend([4, NOT_ADMIN_ONLY, STANDARD_LABEL_MODE, ARCHIVE_BY_CHANGE_TIME]);
            request.extend(short(hours)?.to_be_bytes());
            request.extend(self.archive_min_bytes.to_be_bytes());
        }
        request.extend([0; 2]); // time in the trash
        request.extend([archive.and_then(|a| a.erasure_code).map_or(0, ErasureCode::to_wire), 0]);

        let all = [self.create_on.as_ref(), Some(&self.keep_on), archive, None];
        request.extend(
            all.iter()
                .flat_map(|places| places.map_or(0, ChunkPlacement::distinct_mask).to_be_bytes()),
        );
        request.extend(all.map(|places| places.map_or(0, ChunkPlacement::expression_count)));
        for places in all.into_iter().flatten() {
            request.extend(places.encode_v4()?);
        }
        Ok(request)
    }
}

impl From<NewStorageClass> for StorageClass {
    fn from(new: NewStorageClass) -> Self {
        Self { create_on: new.create_on, archive: new.archive, ..Self::new(new.name, new.keep_on) }
    }
}

impl FileSystemSession<'_> {
    /// Returns the goals and storage classes of a file or directory, with `recursive` including
    /// everything below it. Each value comes with the numbers of files and directories that have
    /// it.
    pub fn query_policies(
        &mut self,
        inode: Inode,
        recursive: bool,
    ) -> Result<Vec<SettingCount<StoragePolicy>>, FilesError> {
        self.query_setting(GET_CLASS, inode, recursive, false, |reader| {
            Ok(match reader.read_u8()? {
                0xFF => StoragePolicy::Class(reader.read_short_string()?),
                goal => StoragePolicy::Goal(goal),
            })
        })
    }

    /// Sets the goal or storage class of a file or directory, with `recursive` including everything
    /// below it.
    pub fn set_policy(
        &mut self,
        inode: Inode,
        policy: &StoragePolicy,
        recursive: bool,
    ) -> Result<SetOutcome, FilesError> {
        self.apply_setting(SET_CLASS, inode, recursive, &|recursive| match policy {
            StoragePolicy::Goal(goal) => vec![*goal, SetMode::Set.to_wire(recursive)],
            StoragePolicy::Class(name) => {
                let mut arguments = vec![0xFF, SetMode::Set.to_wire(recursive)];
                append_name(&mut arguments, name.as_bytes());
                arguments
            }
        })
    }

    /// Returns whether a file or directory has the attribute `immutable`.
    pub fn is_immutable(&mut self, inode: Inode) -> Result<bool, FilesError> {
        Ok(self.query_eattrs_of_each(&[inode])?.remove(0) & IMMUTABLE_EATTR != 0)
    }

    /// Returns the trash times, in seconds, of a file or directory, with `recursive` including
    /// everything below it. Each value comes with the numbers of files and directories that have
    /// it.
    pub fn query_trash_times(
        &mut self,
        inode: Inode,
        recursive: bool,
    ) -> Result<Vec<SettingCount<u32>>, FilesError> {
        self.query_setting(GET_TRASH_TIME, inode, recursive, true, |reader| reader.read_u32())
    }

    /// Sets the trash time of a file or directory, with `recursive` including everything below it.
    /// The master rounds the time up to whole hours.
    pub fn set_trash_time(
        &mut self,
        inode: Inode,
        seconds: u32,
        mode: SetMode,
        recursive: bool,
    ) -> Result<SetOutcome, FilesError> {
        self.apply_setting(SET_TRASH_TIME, inode, recursive, &|recursive| {
            [&seconds.to_be_bytes()[..], &[mode.to_wire(recursive)]].concat()
        })
    }

    /// Returns the extra attributes, as bits of [`EATTR_NAMES`], of a file or directory, with
    /// `recursive` including everything below it. Each value comes with the numbers of files and
    /// directories that have it.
    pub fn query_eattrs(
        &mut self,
        inode: Inode,
        recursive: bool,
    ) -> Result<Vec<SettingCount<u8>>, FilesError> {
        self.query_setting(GET_EATTR, inode, recursive, false, |reader| reader.read_u8())
    }

    /// Returns the extra attribute bits of each inode, in order. An inode that no longer exists
    /// yields 0.
    pub fn query_eattrs_of_each(&mut self, inodes: &[Inode]) -> Result<Vec<u8>, FilesError> {
        let responses = self.send_batch(
            inodes.iter().map(|i| (GET_EATTR, encode_inode_and_flags(*i, 0))).collect(),
        )?;
        let bits = |payload: Vec<u8>| {
            Ok(decode_setting_counts(GET_EATTR, &payload, false, |reader| reader.read_u8())?
                .first()
                .map_or(0, |s| s.value))
        };
        responses.into_iter().map(|response| response.map_or(Ok(0), bits)).collect()
    }

    /// Sets, adds or clears the extra attribute `bits` of a file or directory, with `recursive`
    /// including everything below it. Fails for protection attributes before 3.0.113.
    pub fn set_eattrs(
        &mut self,
        inode: Inode,
        bits: u8,
        mode: SetMode,
        recursive: bool,
    ) -> Result<SetOutcome, FilesError> {
        if bits & PROTECTION_EATTRS != 0 && self.version() < PROTECTION_EATTRS_SINCE {
            return Err(FilesError::Impossible(
                "undeletable, appendonly and immutable need MooseFS 3.0.113".to_owned(),
            ));
        }
        self.apply_setting(SET_EATTR, inode, recursive, &|recursive| {
            vec![bits, mode.to_wire(recursive)]
        })
    }

    /// Adds or clears [`SNAPSHOT_EATTR`] on a directory and everything below it. It uses a single
    /// request however large the tree is, so that all inodes get the same change time.
    pub(super) fn set_snapshot_eattr(
        &mut self,
        directory: Inode,
        mode: SetMode,
    ) -> Result<(), FilesError> {
        let (message, request) = encode_set_eattrs(directory, SNAPSHOT_EATTR, mode, true);
        self.send_request(message, &request).map(drop)
    }

    /// Returns those of `trees` in which something has the extra attribute `bit`.
    pub(super) fn filter_trees_with_eattr(
        &mut self,
        trees: &[Inode],
        bit: u8,
    ) -> Result<BTreeSet<Inode>, FilesError> {
        let has_bit = |counts: Vec<SettingCount<u8>>| counts.iter().any(|c| c.value & bit != 0);
        let large = self.filter_large_directories(trees)?;
        let small = Vec::from_iter(trees.iter().copied().filter(|tree| !large.contains(tree)));
        let requests = small.iter().map(|tree| (GET_EATTR, encode_inode_and_flags(*tree, 1)));

        let mut found = BTreeSet::new();
        for (tree, response) in small.iter().zip(self.send_batch(requests.collect())?) {
            let payload = match response {
                Err(MasterStatus::ENOENT) => continue,
                response => response.map_err(FilesError::Status)?,
            };
            if has_bit(decode_setting_counts(GET_EATTR, &payload, false, |r| r.read_u8())?) {
                found.insert(*tree);
            }
        }
        for tree in large {
            if has_bit(self.query_eattrs(tree, true)?) {
                found.insert(tree);
            }
        }
        Ok(found)
    }

    /// Queries one setting of a file or directory, with `recursive` including everything below it.
    /// A large tree is split into several requests.
    ///
    /// `wide_counts` and `read_value` describe the response, as in [`decode_setting_counts`].
    fn query_setting<T: PartialEq>(
        &mut self,
        message: SessionMessage,
        inode: Inode,
        recursive: bool,
        wide_counts: bool,
        mut read_value: impl FnMut(&mut PayloadReader) -> Result<T, ProtocolError>,
    ) -> Result<Vec<SettingCount<T>>, FilesError> {
        let mut large =
            if recursive { self.filter_large_directories(&[inode])? } else { BTreeSet::new() };
        if large.is_empty() {
            return decode_setting_counts(
                message,
                &self.send_request(message, &encode_inode_and_flags(inode, u8::from(recursive)))?,
                wide_counts,
                read_value,
            );
        }

        let mut sum = Vec::new();
        while let Some(directory) = large.pop_first() {
            let (entries, large_directories) = self.partition_children(directory)?;
            let requests =
                entries.iter().map(|entry| (message, encode_inode_and_flags(entry.inode, 1)));
            for response in self.send_batch(
                std::iter::once((message, encode_inode_and_flags(directory, 0)))
                    .chain(requests)
                    .collect(),
            )? {
                match response {
                    Ok(response) => {
                        decode_setting_counts(message, &response, wide_counts, &mut read_value)?
                            .into_iter()
                            .for_each(|more| merge_setting_count(&mut sum, more))
                    }
                    // The entry was deleted meanwhile, or it is a symbolic link, which has no goal
                    // and no trash time.
                    Err(MasterStatus::ENOENT | MasterStatus::EPERM) => {}
                    Err(status) => return Err(FilesError::Status(status)),
                }
            }
            large.extend(large_directories);
        }
        Ok(sum)
    }

    /// Lists a directory and splits its children into those that one recursive request can cover
    /// and the subdirectories that are too large for that.
    pub(super) fn partition_children(
        &mut self,
        directory: Inode,
    ) -> Result<(Vec<DirectoryEntry>, BTreeSet<Inode>), FilesError> {
        let mut children = self.list_directories(&[directory])?.remove(0);
        let directories: Vec<Inode> = children
            .iter()
            .filter(|entry| entry.attr.is_directory())
            .map(|entry| entry.inode)
            .collect();
        let large = self.filter_large_directories(&directories)?;
        children.retain(|entry| !large.contains(&entry.inode));
        Ok((children, large))
    }

    /// Changes one setting of a file or directory, with `recursive` including everything below it.
    /// A large tree is split into several requests.
    ///
    /// `encode_arguments` receives the recursion flag of a request and returns the bytes that
    /// follow the inode and the user.
    fn apply_setting(
        &mut self,
        message: SessionMessage,
        inode: Inode,
        recursive: bool,
        encode_arguments: &dyn Fn(bool) -> Vec<u8>,
    ) -> Result<SetOutcome, FilesError> {
        let request = |inode: Inode, recursive| {
            [&inode.0.to_be_bytes()[..], &[0; 4], &encode_arguments(recursive)].concat()
        };
        let mut large =
            if recursive { self.filter_large_directories(&[inode])? } else { BTreeSet::new() };
        if large.is_empty() {
            return decode_set_outcome(
                message,
                &self.send_request(message, &request(inode, recursive))?,
            );
        }

        let mut sum = SetOutcome::default();
        while let Some(directory) = large.pop_first() {
            // The directory itself comes first, so that files created in it from now on inherit the
            // new setting.
            match self.send_request(message, &request(directory, false)) {
                Ok(response) => sum.add(decode_set_outcome(message, &response)?),
                Err(FilesError::Status(MasterStatus::EPERM)) => sum.refused += 1,
                // Deleted since it was found.
                Err(FilesError::Status(MasterStatus::ENOENT)) if directory != inode => continue,
                Err(error) => return Err(error),
            }

            let (entries, large_directories) = self.partition_children(directory)?;
            let responses = self.send_batch(
                entries.iter().map(|entry| (message, request(entry.inode, true))).collect(),
            )?;
            for (entry, response) in entries.iter().zip(responses) {
                match response {
                    Ok(response) => sum.add(decode_set_outcome(message, &response)?),
                    // Deleted meanwhile.
                    Err(MasterStatus::ENOENT) => {}
                    // A symbolic link has no goal and no trash time. For files and directories,
                    // EPERM means that the export forbids the change altogether.
                    Err(MasterStatus::EPERM)
                        if matches!(entry.attr.kind, InodeKind::Symlink | InodeKind::Special) => {}
                    Err(status) => return Err(FilesError::Status(status)),
                }
            }
            large.extend(large_directories);
        }
        Ok(sum)
    }

    /// Returns those of `directories` that contain too many inodes for one recursive request.
    pub(super) fn filter_large_directories(
        &mut self,
        directories: &[Inode],
    ) -> Result<BTreeSet<Inode>, FilesError> {
        let all = directories.iter().zip(self.query_stats_of_each(directories)?);
        Ok(all
            .filter(|(_, stats)| stats.is_ok_and(|stats| stats.inodes > MAX_INODES_PER_REQUEST))
            .map(|(directory, _)| *directory)
            .collect())
    }

    /// Returns the quota limits and the usage of a directory.
    ///
    /// # Errors
    /// `EPERM` if the inode is not a directory.
    pub fn query_quota(&mut self, directory: Inode) -> Result<QuotaState, FilesError> {
        let response = self.send_request(QUOTA, &encode_inode_and_flags(directory, 0))?;
        Ok(decode_quota_state(&response)?)
    }

    /// Sets the given quota limits on a directory, leaves the others unchanged, and returns the new
    /// state. `grace` is in seconds, and 0 restores the default period.
    ///
    /// # Errors
    /// `EPERM` if the export lacks `admin`, and [`FilesError::Impossible`] for a grace period
    /// without a soft limit.
    pub fn set_quota(
        &mut self,
        directory: Inode,
        soft: QuotaLimits,
        hard: QuotaLimits,
        grace: Option<u32>,
    ) -> Result<QuotaState, FilesError> {
        let current = self.query_quota(directory)?;
        // 3.0 takes the grace period as sent, so the current one is sent again. Without a limit in
        // the same request, the period is not written to the changelog, and the next failover loses
        // it. Given 0, 4.x uses its default. 3.x keeps the period that it has, and if it has none,
        // it refuses writes one second after a soft limit is exceeded.
        let default_grace = if self.version().major < 4 { DEFAULT_GRACE_SECONDS } else { 0 };
        let grace = match grace {
            Some(0) => default_grace,
            Some(seconds) => seconds,
            None => {
                current.grace.unwrap_or(if soft.presence_mask() == 0 { 0 } else { default_grace })
            }
        };

        let soft = if soft.presence_mask() | hard.presence_mask() == 0 {
            current.soft_limits()
        } else {
            soft
        };
        if soft.presence_mask() | hard.presence_mask() == 0 {
            return Err(FilesError::Impossible(
                "a grace period needs a soft limit: add --soft-size".to_owned(),
            ));
        }

        let mut request =
            encode_inode_and_flags(directory, soft.presence_mask() | hard.presence_mask() << 4);
        request.extend(grace.to_be_bytes());
        soft.encode(&mut request);
        hard.encode(&mut request);

        let response = self.send_request(QUOTA, &request)?;
        Ok(decode_quota_state(&response)?)
    }

    /// Removes all quota limits from a directory and returns the new state.
    pub fn remove_quota(&mut self, directory: Inode) -> Result<QuotaState, FilesError> {
        let response = self.send_request(QUOTA, &encode_inode_and_flags(directory, 0xFF))?;
        Ok(decode_quota_state(&response)?)
    }

    /// Creates a storage class.
    ///
    /// # Errors
    /// `NOTADMIN` if the export lacks `admin`, `CLASSEXISTS` if the name is taken, and
    /// [`FilesError::Impossible`] if this version of MooseFS cannot express the class.
    pub fn create_class(&mut self, class: &NewStorageClass) -> Result<(), FilesError> {
        let request = class.encode_request(self.version()).map_err(FilesError::Impossible)?;
        self.send_request(CREATE_CLASS, &request).map(drop)
    }
}

/// Builds the request that adds or clears the extra attributes `bits`, however large the tree is.
pub(super) fn encode_set_eattrs(
    inode: Inode,
    bits: u8,
    mode: SetMode,
    recursive: bool,
) -> (SessionMessage, Vec<u8>) {
    (SET_EATTR, [&inode.0.to_be_bytes()[..], &[0; 4], &[bits, mode.to_wire(recursive)]].concat())
}

/// Encodes a request payload that consists of an inode and one byte of mode or flags.
pub(super) fn encode_inode_and_flags(inode: Inode, flags: u8) -> Vec<u8> {
    [&inode.0.to_be_bytes()[..], &[flags]].concat()
}

/// Decodes the trash time, in seconds, from the response for a single file.
pub(super) fn decode_trash_time(payload: &[u8]) -> Result<u32, FilesError> {
    Ok(decode_setting_counts(GET_TRASH_TIME, payload, true, |reader| reader.read_u32())?
        .first()
        .map_or(0, |s| s.value))
}

/// Decodes the response to a query for a setting into its values, each with the numbers of files
/// and directories that have it.
///
/// The response starts with the number of distinct values among files and among directories, in 32
/// bits if `wide_counts` and otherwise in 8. Each value then follows with its count, files first.
fn decode_setting_counts<T: PartialEq>(
    message: SessionMessage,
    payload: &[u8],
    wide_counts: bool,
    mut value: impl FnMut(&mut PayloadReader) -> Result<T, ProtocolError>,
) -> Result<Vec<SettingCount<T>>, FilesError> {
    let mut reader = PayloadReader::new(message.name, payload);
    let count = |reader: &mut PayloadReader| {
        if wide_counts { reader.read_u32() } else { reader.read_u8().map(u32::from) }
    };
    let file_values = count(&mut reader)?;
    let directory_values = count(&mut reader)?;
    let mut all: Vec<SettingCount<T>> = Vec::new();
    for at in 0..file_values.saturating_add(directory_values) {
        let value = value(&mut reader)?;
        let count = reader.read_u32()?;
        let (files, directories) = if at < file_values { (count, 0) } else { (0, count) };
        merge_setting_count(&mut all, SettingCount { value, files, directories });
    }
    reader.expect_end()?;
    Ok(all)
}

/// Adds `addition` to the entry of `counts` that has the same value, or appends it if there is
/// none.
fn merge_setting_count<T: PartialEq>(counts: &mut Vec<SettingCount<T>>, addition: SettingCount<T>) {
    match counts.iter_mut().find(|known| known.value == addition.value) {
        Some(known) => {
            known.files += addition.files;
            known.directories += addition.directories;
        }
        None => counts.push(addition),
    }
}

/// Decodes the response to a request that changes a setting.
fn decode_set_outcome(message: SessionMessage, payload: &[u8]) -> Result<SetOutcome, FilesError> {
    let mut reader = PayloadReader::new(message.name, payload);
    Ok(SetOutcome {
        changed: reader.read_u32()?,
        unchanged: reader.read_u32()?,
        refused: reader.read_u32()?,
    })
}

/// Decodes a `FUSE_QUOTACONTROL` response of 89 bytes. Since 4.51, one more byte before the grace
/// period shows whether that period is the master's default and not set on the directory.
fn decode_quota_state(payload: &[u8]) -> Result<QuotaState, ProtocolError> {
    let mut reader = PayloadReader::new(QUOTA.name, payload);
    let flags = reader.read_u8()?;
    let is_default = payload.len() > 89 && reader.read_u8()? != 0;
    let grace = reader.read_u32()?;
    QuotaState::read(&mut reader, flags, grace, is_default)
}

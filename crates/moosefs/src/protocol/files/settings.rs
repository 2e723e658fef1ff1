//! What is set on files and folders: goal or storage class, trash time, extra attributes, quota; and new storage classes.

use std::collections::BTreeSet;

use serde::Serialize;

use super::tree::{Entry, Inode, Kind};
use super::{Files, FilesError, Op, Status, Switch, named};
use crate::protocol::wire::Wire;
use crate::protocol::{Archive, ErasureCode, ParsePlacementError, Places, ProtocolError, QuotaState, StorageClass, Version};

pub(super) const GET_TIME: Op = Op { name: "FUSE_GETTRASHTIME", command: 442 };
const SET_TIME: Op = Op { name: "FUSE_SETTRASHTIME", command: 444 };
const GET_CLASS: Op = Op { name: "FUSE_GETSCLASS", command: 446 };
const SET_CLASS: Op = Op { name: "FUSE_SETSCLASS", command: 448 };
const GET_EATTR: Op = Op { name: "FUSE_GETEATTR", command: 472 };
const SET_EATTR: Op = Op { name: "FUSE_SETEATTR", command: 474 };
const QUOTA: Op = Op { name: "FUSE_QUOTACONTROL", command: 476 };
const NEW_CLASS: Op = Op { name: "SCLASS_CREATE", command: 350 };

/// Seconds a soft limit may be exceeded when nobody says how long: the default of QUOTA_DEFAULT_GRACE_PERIOD.
const WEEK: u32 = 604_800;

/// Files and folders that one order or question is about. A master answers nobody else meanwhile, and after 45 seconds of that the
/// takeover replaces it.
const AT_ONCE: u32 = 1_000_000;

/// Extra attributes by their bits, as MooseFS calls them.
pub const EATTRS: [&str; 8] =
    ["noowner", "noattrcache", "noentrycache", "nodatacache", "snapshot", "undeletable", "appendonly", "immutable"];
/// The last three, since 3.0.113; a master lets only an export with `admin` change them.
pub const PROTECTION: u8 = 0xE0;
/// `snapshot`: what belongs to a snapshot.
pub const MARK: u8 = 0x10;

/// How many copies are kept, and where.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Policy {
    /// That many copies anywhere.
    Goal(u8),
    /// As the storage class of that name says.
    Class(String),
}

/// A setting, and how many files and folders have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Settings<T> {
    pub value: T,
    pub files: u32,
    pub folders: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum How {
    /// To exactly that.
    Set,
    /// Only where it is less; of attributes: these too.
    Raise,
    /// Only where it is more; of attributes: these no longer.
    Lower,
}

impl How {
    fn mode(self, recursive: bool) -> u8 {
        let mode = match self {
            Self::Set => 0,
            Self::Raise => 1,
            Self::Lower => 2,
        };
        mode | u8::from(recursive) << 2
    }
}

/// What came of setting something, in files and folders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Changed {
    pub changed: u32,
    /// Were so already.
    pub unchanged: u32,
    /// Not permitted.
    pub refused: u32,
}

impl Changed {
    fn add(&mut self, more: Self) {
        self.changed = self.changed.saturating_add(more.changed);
        self.unchanged = self.unchanged.saturating_add(more.unchanged);
        self.refused = self.refused.saturating_add(more.refused);
    }
}

/// Limits to set; `None` leaves one as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limits {
    /// Files and folders.
    pub inodes: Option<u32>,
    /// Sum of the files' lengths.
    pub length: Option<u64>,
    /// Sum of their chunks.
    pub size: Option<u64>,
    /// Sum of all copies of their chunks.
    pub real_size: Option<u64>,
}

impl Limits {
    fn bits(&self) -> u8 {
        let given = [self.inodes.is_some(), self.length.is_some(), self.size.is_some(), self.real_size.is_some()];
        given.iter().enumerate().map(|(bit, is)| u8::from(*is) << bit).sum()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.inodes.unwrap_or(0).to_be_bytes());
        [self.length, self.size, self.real_size].iter().for_each(|l| out.extend(l.unwrap_or(0).to_be_bytes()));
    }
}

impl QuotaState {
    fn soft(&self) -> Limits {
        let inodes = self.inodes.soft.and_then(|n| u32::try_from(n).ok());
        Limits { inodes, length: self.length.soft, size: self.size.soft, real_size: self.real_size.soft }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewClass {
    pub name: String,
    /// Where new chunks are written first; `None`: where they are kept.
    pub create_on: Option<Places>,
    /// Where chunks are kept.
    pub keep_on: Places,
    /// Where those of old files are kept.
    pub archive: Option<Archive>,
}

impl NewClass {
    /// A class of that many copies anywhere, called as 4.x calls its own ones.
    pub fn of_copies(copies: u8) -> Result<Self, ParsePlacementError> {
        Ok(Self { name: format!("{copies}CP"), create_on: None, keep_on: Places::parse(&copies.to_string())?, archive: None })
    }

    /// What a master of that version is told.
    pub(super) fn request(&self, master: Version) -> Result<Vec<u8>, String> {
        const ANYBODY: u8 = 0;
        const OTHERS_WHEN_FULL: u8 = 1;
        let mut request = Vec::new();
        named(&mut request, self.name.as_bytes());
        let hours = self.archive.as_ref().map_or(0, |a| a.after_hours);
        let archive = self.archive.as_ref().map(|a| &a.on);
        let short = |number: u32| u16::try_from(number).map_err(|_| format!("{number} hours until the archive are too many"));
        if master.major < 4 {
            // Form 0 counts days and wants all three, in 4.x too, which knows more in form 1.
            if !hours.is_multiple_of(24) {
                return Err("MooseFS 3 counts whole days until files are archived".to_owned());
            }
            request.extend([0, ANYBODY, OTHERS_WHEN_FULL]);
            request.extend(short(hours / 24)?.to_be_bytes());
            let all = [self.create_on.as_ref().unwrap_or(&self.keep_on), &self.keep_on, archive.unwrap_or(&self.keep_on)];
            request.extend(all.map(Places::count));
            for places in all {
                request.extend(places.groups()?);
            }
            return Ok(request);
        }
        request.extend([1, ANYBODY, OTHERS_WHEN_FULL]);
        request.extend(short(hours)?.to_be_bytes());
        request.extend([0; 2]); // time in the trash
        request.extend([archive.and_then(|a| a.code).map_or(0, ErasureCode::byte), 0]);
        let all = [self.create_on.as_ref(), Some(&self.keep_on), archive, None];
        request.extend(all.iter().flat_map(|places| places.map_or(0, Places::apart).to_be_bytes()));
        request.extend(all.map(|places| places.map_or(0, Places::count)));
        for places in all.into_iter().flatten() {
            request.extend(places.expressions()?);
        }
        Ok(request)
    }
}

impl From<NewClass> for StorageClass {
    fn from(new: NewClass) -> Self {
        Self { create_on: new.create_on, archive: new.archive, ..Self::new(new.name, new.keep_on) }
    }
}

impl Files<'_> {
    /// Goals and storage classes of a file, or of a folder and, when `recursive`, of all below it.
    pub fn policies(&mut self, inode: Inode, recursive: bool) -> Result<Vec<Settings<Policy>>, FilesError> {
        self.get(GET_CLASS, inode, recursive, false, |wire| {
            Ok(match wire.u8()? {
                0xFF => Policy::Class(wire.short_text()?),
                goal => Policy::Goal(goal),
            })
        })
    }

    pub fn set_policy(&mut self, inode: Inode, policy: &Policy, recursive: bool) -> Result<Changed, FilesError> {
        self.needs(Switch::SETSCLASS)?;
        self.set(SET_CLASS, inode, recursive, &|recursive| match policy {
            Policy::Goal(goal) => vec![*goal, How::Set.mode(recursive)],
            Policy::Class(name) => {
                let mut order = vec![0xFF, How::Set.mode(recursive)];
                named(&mut order, name.as_bytes());
                order
            }
        })
    }

    /// Trash times in seconds, as [`Files::policies`].
    pub fn trash_times(&mut self, inode: Inode, recursive: bool) -> Result<Vec<Settings<u32>>, FilesError> {
        self.get(GET_TIME, inode, recursive, true, |wire| wire.u32())
    }

    /// Sets the trash time; the master rounds it up to whole hours.
    pub fn set_trash_time(&mut self, inode: Inode, seconds: u32, how: How, recursive: bool) -> Result<Changed, FilesError> {
        self.needs(Switch::SETTRASH)?;
        self.set(SET_TIME, inode, recursive, &|recursive| [&seconds.to_be_bytes()[..], &[how.mode(recursive)]].concat())
    }

    /// Extra attributes as bits of [`EATTRS`], as [`Files::policies`].
    pub fn eattrs(&mut self, inode: Inode, recursive: bool) -> Result<Vec<Settings<u8>>, FilesError> {
        self.get(GET_EATTR, inode, recursive, false, |wire| wire.u8())
    }

    /// Extra attributes of each of these; none of what is gone.
    pub fn marks(&mut self, inodes: &[Inode]) -> Result<Vec<u8>, FilesError> {
        let answers = self.all(inodes.iter().map(|i| (GET_EATTR, with(*i, 0))).collect())?;
        let bits = |payload: Vec<u8>| Ok(counted_values(GET_EATTR, &payload, false, |wire| wire.u8())?.first().map_or(0, |s| s.value));
        answers.into_iter().map(|answer| answer.map_or(Ok(0), bits)).collect()
    }

    pub fn set_eattrs(&mut self, inode: Inode, bits: u8, how: How, recursive: bool) -> Result<Changed, FilesError> {
        self.needs(Switch::SETEATTR)?;
        if bits & PROTECTION != 0 && self.version() < Version::new(3, 0, 113) {
            return Err(FilesError::Impossible("undeletable, appendonly and immutable need MooseFS 3.0.113".to_owned()));
        }
        self.set(SET_EATTR, inode, recursive, &|recursive| vec![bits, how.mode(recursive)])
    }

    /// Sets [`MARK`] on a folder and all below it in one order, however much that is: all of it gets the same time of change.
    pub(super) fn set_mark(&mut self, folder: Inode, how: How) -> Result<(), FilesError> {
        self.needs(Switch::SETEATTR)?;
        let request = [&folder.0.to_be_bytes()[..], &[0; 4], &[MARK, how.mode(true)]].concat();
        self.ask(SET_EATTR, &request).map(drop)
    }

    /// Asks what a file or folder has, and with `recursive` all below it: in parts, if that is much.
    fn get<T: PartialEq>(
        &mut self,
        op: Op,
        inode: Inode,
        recursive: bool,
        wide: bool,
        mut value: impl FnMut(&mut Wire) -> Result<T, ProtocolError>,
    ) -> Result<Vec<Settings<T>>, FilesError> {
        let mut large = if recursive { self.large(&[inode])? } else { BTreeSet::new() };
        if large.is_empty() {
            return counted_values(op, &self.ask(op, &with(inode, u8::from(recursive)))?, wide, value);
        }
        let mut sum = Vec::new();
        while let Some(folder) = large.pop_first() {
            let (now, later) = self.below(folder)?;
            let asks = now.iter().map(|entry| (op, with(entry.inode, 1)));
            for answer in self.all(std::iter::once((op, with(folder, 0))).chain(asks).collect())? {
                match answer {
                    Ok(answer) => counted_values(op, &answer, wide, &mut value)?.into_iter().for_each(|more| add(&mut sum, more)),
                    // Deleted meanwhile; or a link, which has no goal and no trash time.
                    Err(Status::ENOENT | Status::EPERM) => {}
                    Err(status) => return Err(FilesError::Status(status)),
                }
            }
            large.extend(later);
        }
        Ok(sum)
    }

    /// What is in a folder: what one order can be about, and folders that are too large for one.
    fn below(&mut self, folder: Inode) -> Result<(Vec<Entry>, BTreeSet<Inode>), FilesError> {
        let mut below = self.list(&[folder])?.remove(0);
        let folders: Vec<Inode> = below.iter().filter(|entry| entry.attr.is_folder()).map(|entry| entry.inode).collect();
        let large = self.large(&folders)?;
        below.retain(|entry| !large.contains(&entry.inode));
        Ok((below, large))
    }

    /// Gives an order about a file or folder, and with `recursive` about all below it: in parts, if that is much. `order` is what follows
    /// the inode and the user.
    fn set(&mut self, op: Op, inode: Inode, recursive: bool, order: &dyn Fn(bool) -> Vec<u8>) -> Result<Changed, FilesError> {
        let request = |inode: Inode, recursive| [&inode.0.to_be_bytes()[..], &[0; 4], &order(recursive)].concat();
        let mut large = if recursive { self.large(&[inode])? } else { BTreeSet::new() };
        if large.is_empty() {
            return changed(op, &self.ask(op, &request(inode, recursive))?);
        }
        let mut sum = Changed::default();
        while let Some(folder) = large.pop_first() {
            // Itself first: what is made in it from now on has the new setting.
            match self.ask(op, &request(folder, false)) {
                Ok(answer) => sum.add(changed(op, &answer)?),
                Err(FilesError::Status(Status::EPERM)) => sum.refused += 1,
                // Deleted since it was found.
                Err(FilesError::Status(Status::ENOENT)) if folder != inode => continue,
                Err(error) => return Err(error),
            }
            let (now, later) = self.below(folder)?;
            let answers = self.all(now.iter().map(|entry| (op, request(entry.inode, true))).collect())?;
            for (entry, answer) in now.iter().zip(answers) {
                match answer {
                    Ok(answer) => sum.add(changed(op, &answer)?),
                    // Deleted meanwhile.
                    Err(Status::ENOENT) => {}
                    // A link has no goal and no trash time. For files and folders the export does not allow it at all.
                    Err(Status::EPERM) if matches!(entry.attr.kind, Kind::Symlink | Kind::Special) => {}
                    Err(status) => return Err(FilesError::Status(status)),
                }
            }
            large.extend(later);
        }
        Ok(sum)
    }

    /// Those of the folders that are too large for one order.
    fn large(&mut self, folders: &[Inode]) -> Result<BTreeSet<Inode>, FilesError> {
        let all = folders.iter().zip(self.all_stats(folders)?);
        Ok(all.filter(|(_, stats)| stats.is_ok_and(|stats| stats.inodes > AT_ONCE)).map(|(folder, _)| *folder).collect())
    }

    /// The quota of a folder.
    ///
    /// # Errors
    /// [`super::Status::EPERM`] when it is no folder.
    pub fn quota(&mut self, folder: Inode) -> Result<QuotaState, FilesError> {
        let answer = self.ask(QUOTA, &with(folder, 0))?;
        Ok(quota(&answer)?)
    }

    /// Sets limits; the others stay. A period of 0 is the usual one again.
    ///
    /// # Errors
    /// [`super::Status::EPERM`] when the export is without `admin`, [`FilesError::Impossible`] for a period without a soft limit.
    pub fn set_quota(&mut self, folder: Inode, soft: Limits, hard: Limits, grace: Option<u32>) -> Result<QuotaState, FilesError> {
        let now = self.quota(folder)?;
        // 3.0 takes the period as it comes, so the present one is said again. Without a limit beside it, it is not written into the
        // changelog, and the next takeover loses it. With 0, 4.x takes its own. 3.x keeps what it has, and where that is nothing, it
        // refuses writes a second after a soft limit.
        let usual = if self.version().major < 4 { WEEK } else { 0 };
        let grace = match grace {
            Some(0) => usual,
            Some(seconds) => seconds,
            None => now.grace.unwrap_or(if soft.bits() == 0 { 0 } else { usual }),
        };
        let soft = if soft.bits() | hard.bits() == 0 { now.soft() } else { soft };
        if soft.bits() | hard.bits() == 0 {
            return Err(FilesError::Impossible("a grace period needs a soft limit: add --soft-size".to_owned()));
        }
        let mut request = with(folder, soft.bits() | hard.bits() << 4);
        request.extend(grace.to_be_bytes());
        soft.write(&mut request);
        hard.write(&mut request);
        let answer = self.ask(QUOTA, &request)?;
        Ok(quota(&answer)?)
    }

    pub fn remove_quota(&mut self, folder: Inode) -> Result<QuotaState, FilesError> {
        let answer = self.ask(QUOTA, &with(folder, 0xFF))?;
        Ok(quota(&answer)?)
    }

    /// Makes a storage class.
    ///
    /// # Errors
    /// [`super::Status::NOTADMIN`] when the export is without `admin`, [`super::Status::CLASSEXISTS`],
    /// [`FilesError::Impossible`] when this version has no such classes.
    pub fn create_class(&mut self, class: &NewClass) -> Result<(), FilesError> {
        let request = class.request(self.version()).map_err(FilesError::Impossible)?;
        self.ask(NEW_CLASS, &request).map(drop)
    }
}

pub(super) fn with(inode: Inode, last: u8) -> Vec<u8> {
    [&inode.0.to_be_bytes()[..], &[last]].concat()
}

/// The trash time of one file.
pub(super) fn only_time(payload: &[u8]) -> Result<u32, FilesError> {
    Ok(counted_values(GET_TIME, payload, true, |wire| wire.u32())?.first().map_or(0, |s| s.value))
}

/// How many values files have, how many folders have, then each value with its count: files first.
fn counted_values<T: PartialEq>(
    op: Op,
    payload: &[u8],
    wide: bool,
    mut value: impl FnMut(&mut Wire) -> Result<T, ProtocolError>,
) -> Result<Vec<Settings<T>>, FilesError> {
    let mut wire = Wire::new(op.name, payload);
    let count = |wire: &mut Wire| if wide { wire.u32() } else { wire.u8().map(u32::from) };
    let (of_files, of_folders) = (count(&mut wire)?, count(&mut wire)?);
    let mut all: Vec<Settings<T>> = Vec::new();
    for at in 0..of_files.saturating_add(of_folders) {
        let value = value(&mut wire)?;
        let count = wire.u32()?;
        let (files, folders) = if at < of_files { (count, 0) } else { (0, count) };
        add(&mut all, Settings { value, files, folders });
    }
    wire.end()?;
    Ok(all)
}

/// Counts files and folders of the same value together.
fn add<T: PartialEq>(all: &mut Vec<Settings<T>>, more: Settings<T>) {
    match all.iter_mut().find(|known| known.value == more.value) {
        Some(known) => {
            known.files += more.files;
            known.folders += more.folders;
        }
        None => all.push(more),
    }
}

fn changed(op: Op, payload: &[u8]) -> Result<Changed, FilesError> {
    let mut wire = Wire::new(op.name, payload);
    Ok(Changed { changed: wire.u32()?, unchanged: wire.u32()?, refused: wire.u32()? })
}

/// 89 bytes, and since 4.51 one more in front of the grace period: whether that is the master's own, which the folder does not have.
fn quota(payload: &[u8]) -> Result<QuotaState, ProtocolError> {
    let mut wire = Wire::new(QUOTA.name, payload);
    let flags = wire.u8()?;
    let is_default = payload.len() > 89 && wire.u8()? != 0;
    let grace = wire.u32()?;
    QuotaState::read(&mut wire, flags, grace, is_default)
}

//! Decides whether the changes that a warm standby has applied are a prefix of the volume's
//! history. The main type is [`AppliedChanges`].

use alloc::collections::VecDeque;
use core::fmt;

/// How many of the last changes are kept for the comparison with the volume.
const COMPARED_CHANGES: usize = 256;

/// The reason why a warm process must not be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryMismatch {
    /// A change does not directly follow the previous one.
    Gap { expected: u64, found: u64 },
    /// The volume has another change with this ID.
    DifferentChange(u64),
    /// The volume lacks the last applied change, which has this ID.
    NotOnVolume(u64),
    /// A cold start would reach another version.
    WrongVersion { reached: u64, on_volume: u64 },
}

impl fmt::Display for HistoryMismatch {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Gap { expected, found } => {
                write!(f, "change {expected} is missing: the next one is {found}")
            }
            Self::DifferentChange(id) => {
                write!(f, "change {id} on the volume differs from the one in memory")
            }
            Self::NotOnVolume(id) => {
                write!(f, "change {id}, the last one in memory, is not on the volume")
            }
            Self::WrongVersion { reached, on_volume } => {
                write!(
                    f,
                    "the changelogs lead to version {reached}, and the volume has version \
                     {on_volume}"
                )
            }
        }
    }
}

impl core::error::Error for HistoryMismatch {}

/// What a warm process has applied: saved metadata, and an unbroken sequence of changes after them.
/// A `Change` is a changelog line on a node, and a record number in the simulator.
pub struct AppliedChanges<Change> {
    next_id: u64,
    /// The last changes before `next_id`.
    recent: VecDeque<Change>,
    /// Whether the current comparison has found the last applied change on the volume.
    is_on_volume: bool,
}

impl<Change> AppliedChanges<Change> {
    /// Begins with saved metadata of `version`. If the last change in them is known, they can be
    /// verified without any later change.
    pub fn new(version: u64, last_saved_change: Option<Change>) -> Self {
        Self {
            next_id: version,
            recent: last_saved_change.into_iter().collect(),
            is_on_volume: false,
        }
    }

    /// Returns the ID of the next change, which is also the version of the metadata in memory.
    pub fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Returns whether a change is known by which this history can be recognised on the volume.
    pub fn is_verifiable(&self) -> bool {
        !self.recent.is_empty()
    }

    /// Adds a change, or fails if it is not the next one.
    pub fn append(&mut self, id: u64, change: Change) -> Result<(), HistoryMismatch> {
        if id != self.next_id {
            return Err(HistoryMismatch::Gap { expected: self.next_id, found: id });
        }

        self.recent.push_back(change);
        let excess = self.recent.len().saturating_sub(COMPARED_CHANGES);
        self.recent.drain(..excess);

        self.next_id += 1;
        Ok(())
    }

    /// Begins a comparison with the volume, and returns the ID of the first change that
    /// [`Self::compare`] needs.
    pub fn begin_comparison(&mut self) -> u64 {
        self.is_on_volume = false;
        self.next_id.saturating_sub(self.recent.len().max(1) as u64)
    }

    /// Compares the next change on the volume with those in memory. Returns whether it is a new
    /// one, which the caller must append.
    pub fn compare<Other: ?Sized>(
        &mut self,
        id: u64,
        change: &Other,
    ) -> Result<bool, HistoryMismatch>
    where
        Change: PartialEq<Other>,
    {
        if id >= self.next_id {
            self.check_is_on_volume()?;
            return Ok(true);
        }

        let age = usize::try_from(self.next_id - id).unwrap_or(usize::MAX);
        let index = self.recent.len().checked_sub(age);
        match index.and_then(|index| self.recent.get(index)) {
            Some(applied) if applied != change => return Err(HistoryMismatch::DifferentChange(id)),
            Some(_) => self.is_on_volume |= age == 1,
            None => {}
        }
        Ok(false)
    }

    /// Ends a comparison. Succeeds only if the volume has continued this history, to exactly the
    /// version that a cold start would reach.
    pub fn finish_comparison(&self, volume_version: u64) -> Result<(), HistoryMismatch> {
        self.check_is_on_volume()?;
        if self.next_id != volume_version {
            return Err(HistoryMismatch::WrongVersion {
                reached: self.next_id,
                on_volume: volume_version,
            });
        }
        Ok(())
    }

    fn check_is_on_volume(&self) -> Result<(), HistoryMismatch> {
        self.is_on_volume
            .then_some(())
            .ok_or(HistoryMismatch::NotOnVolume(self.next_id.saturating_sub(1)))
    }
}

//! Decodes `QUOTA_INFO`, the directories that have a quota. The entry point is [`decode_quotas`].
//!
//! An entry has its own grace period since 3.0.10, and the older layout is not supported. The
//! comment in MFSCommunication.h shows a leading field that no master sends: two quotas of 4.59.2,
//! on `/proj` and `/ec`, came in 212 bytes and began with an inode.

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

const REQUEST: ProtocolRequest = ProtocolRequest { name: "QUOTA_INFO", command: 518, payload: &[] };
const DEFAULTS_REQUEST: ProtocolRequest = ProtocolRequest { payload: &[1], ..REQUEST };

/// Grace period of a quota that has none of its own.
const DEFAULT_GRACE: u32 = 0;
/// The value of the time until writes are blocked while no soft limit is exceeded.
const NEVER_BLOCKED: u32 = u32::MAX;

/// A directory with a quota, as the master lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DirectoryQuota {
    pub path: String,
    /// The directory's inode, which [`super::MasterClient::resolve_paths`] resolves to the exact
    /// bytes of its path.
    #[serde(skip)]
    pub inode: u32,
    /// Whether a soft limit is exceeded.
    pub exceeded: bool,
    /// When the soft limit was exceeded, in seconds since 1970. It is known only while the grace
    /// period runs.
    pub since: Option<u32>,
    /// Seconds until nothing more can be written there; 0 when the grace period is over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_in: Option<u32>,
    #[serde(flatten)]
    pub state: QuotaState,
}

/// The usage and the quota limits of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct QuotaState {
    /// The seconds for which a soft limit may be exceeded. `None` means the master's default, which
    /// in 3.x is no grace at all.
    pub grace: Option<u32>,
    /// Files and folders.
    pub inodes: QuotaUsage,
    /// Sum of the files' lengths, bytes.
    pub length: QuotaUsage,
    /// Sum of their chunks, bytes.
    pub size: QuotaUsage,
    /// Sum of all copies of their chunks, bytes.
    pub real_size: QuotaUsage,
}

/// The usage of one resource, with its soft and hard limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct QuotaUsage {
    pub used: u64,
    /// May be exceeded for the grace period.
    pub soft: Option<u64>,
    /// May not be exceeded.
    pub hard: Option<u64>,
}

impl QuotaUsage {
    /// Returns the usage as a fraction of the lower limit, which is above 1 if that limit is
    /// exceeded. Returns `None` without a limit.
    pub fn used_fraction(&self) -> Option<f64> {
        let limit = self.soft.into_iter().chain(self.hard).min()?;
        Some(if limit == 0 {
            f64::from(u8::from(self.used > 0))
        } else {
            self.used as f64 / limit as f64
        })
    }
}

impl QuotaState {
    /// Returns the usage and limits of all four resources.
    fn resources(&self) -> [QuotaUsage; 4] {
        [self.inodes, self.length, self.size, self.real_size]
    }

    /// Returns whether any soft or hard limit is set.
    pub fn has_limits(&self) -> bool {
        self.resources().iter().any(|b| b.soft.or(b.hard).is_some())
    }

    /// Returns the highest fraction that is used of any limit, or `None` without limits.
    pub fn max_used_fraction(&self) -> Option<f64> {
        self.resources().iter().filter_map(QuotaUsage::used_fraction).max_by(f64::total_cmp)
    }

    /// Reads all soft limits, all hard limits and then the usage, each in the order inodes, length,
    /// size and real size.
    ///
    /// `flags` shows which limits are set: 1, 2, 4 and 8 for the soft limits in that order, and 16
    /// times these for the hard limits. `is_default_grace` means that `grace` is the master's
    /// default and not set on the directory.
    pub(super) fn read(
        reader: &mut PayloadReader,
        flags: u8,
        grace: u32,
        is_default_grace: bool,
    ) -> Result<Self, ProtocolError> {
        let mut read_four = || -> Result<[u64; 4], ProtocolError> {
            Ok([
                u64::from(reader.read_u32()?),
                reader.read_u64()?,
                reader.read_u64()?,
                reader.read_u64()?,
            ])
        };
        let soft = read_four()?;
        let hard = read_four()?;
        let used = read_four()?;
        let [inodes, length, size, real_size] = [0, 1, 2, 3].map(|at| QuotaUsage {
            used: used[at],
            soft: (flags & (1 << at) != 0).then_some(soft[at]),
            hard: (flags & (16 << at) != 0).then_some(hard[at]),
        });
        let grace =
            (!is_default_grace && grace != DEFAULT_GRACE && grace != u32::MAX).then_some(grace);
        Ok(Self { grace, inodes, length, size, real_size })
    }
}

/// Returns the `QUOTA_INFO` request for a master of this version, or `None` before 3.0.10.
///
/// Since 4.51, a master reports its default grace period for a quota without one, and flags this on
/// request.
pub(super) fn quotas_request_for(version: ReleaseVersion) -> Option<ProtocolRequest<'static>> {
    let request = if version >= ReleaseVersion::new(4, 51, 0) { DEFAULTS_REQUEST } else { REQUEST };
    (version >= ReleaseVersion::new(3, 0, 10)).then_some(request)
}

/// Decodes a `QUOTA_INFO` response and sorts the quotas by path. `now` is the master's clock in
/// seconds since 1970, if it reports one.
///
/// In an entry's state byte, 1 means that the grace period is over, which the remaining time shows
/// as well. 2 means that the grace period is the master's default.
pub(super) fn decode_quotas(
    payload: &[u8],
    now: Option<u32>,
) -> Result<Vec<DirectoryQuota>, ProtocolError> {
    let mut quotas = PayloadReader::new(REQUEST.name, payload).read_records(|reader| {
        let inode = reader.read_u32()?;
        let path = reader.read_string()?;
        let grace = reader.read_u32()?;
        let state_bits = reader.read_u8()?;
        let flags = reader.read_u8()?;
        let left = reader.read_u32()?;
        let state = QuotaState::read(reader, flags, grace, state_bits & 2 != 0)?;
        let blocked_in = (left != NEVER_BLOCKED).then_some(left);
        let passed = blocked_in.filter(|left| *left > 0).and_then(|left| grace.checked_sub(left));
        Ok(DirectoryQuota {
            path,
            inode,
            exceeded: blocked_in.is_some(),
            since: passed.zip(now).and_then(|(passed, now)| now.checked_sub(passed)),
            blocked_in,
            state,
        })
    })?;
    quotas.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(quotas)
}

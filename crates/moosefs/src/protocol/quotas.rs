//! Decodes `QUOTA_INFO`, the directories that have a quota. The entry point is [`decode_quotas`].
//!
//! An entry has its own grace period since 3.0.10, and the older layout is not supported. The
//! comment in MFSCommunication.h shows a leading field that no master sends: two quotas of 4.59.2,
//! on `/proj` and `/ec`, came in 212 bytes and began with an inode.

use serde::Serialize;

use super::files::WRITE_QUOTA_RESERVE;
use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

const REQUEST: ProtocolRequest = ProtocolRequest { name: "QUOTA_INFO", command: 518, payload: &[] };
const DEFAULTS_REQUEST: ProtocolRequest = ProtocolRequest { payload: &[1], ..REQUEST };

/// Grace period of a quota that has none of its own.
const DEFAULT_GRACE: u32 = 0;
/// The value of the time until writes are blocked while no soft limit is exceeded.
const NEVER_BLOCKED: u32 = u32::MAX;

/// The share of the usable amount from which a quota counts as nearly full.
const NEARLY_FULL_PERCENT: u128 = 90;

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

impl DirectoryQuota {
    /// Returns the limit that blocks writes or soon will. Unlike [`QuotaState::pressure`], it knows
    /// the grace period of the soft limits.
    pub fn pressure(&self) -> Option<(QuotaResource, QuotaPressure)> {
        let over_soft_limit = self.blocked_in.and_then(|seconds| {
            let is_over = |(_, usage): &(QuotaResource, QuotaUsage)| {
                usage.soft.is_some_and(|soft| usage.used > soft)
            };
            let (resource, _) = self.state.by_resource().into_iter().find(is_over)?;
            let pressure =
                if seconds == 0 { QuotaPressure::Full } else { QuotaPressure::InGrace(seconds) };
            Some((resource, pressure))
        });
        self.state.pressure().into_iter().chain(over_soft_limit).max_by_key(|(_, level)| *level)
    }
}

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuotaResource {
    Inodes,
    Length,
    Size,
    RealSize,
}

impl QuotaResource {
    /// Returns the name that the options of `mfsctl quota set` use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Inodes => "inodes",
            Self::Length => "length",
            Self::Size => "size",
            Self::RealSize => "real-size",
        }
    }
}

/// How close a quota is to blocking writes, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaPressure {
    /// Little of a hard limit is left.
    NearlyFull,
    /// A soft limit is exceeded, and blocks writes after this many seconds.
    InGrace(u32),
    /// Writes fail.
    Full,
}

/// The usage and the quota limits of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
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
    fn by_resource(&self) -> [(QuotaResource, QuotaUsage); 4] {
        [
            (QuotaResource::Inodes, self.inodes),
            (QuotaResource::Length, self.length),
            (QuotaResource::Size, self.size),
            (QuotaResource::RealSize, self.real_size),
        ]
    }

    /// Returns the hard limit that blocks writes or soon will.
    pub fn pressure(&self) -> Option<(QuotaResource, QuotaPressure)> {
        let resources = self.by_resource().into_iter();
        let levels =
            resources.filter_map(|(resource, _)| Some((resource, self.pressure_on(resource)?)));
        levels.max_by_key(|(_, level)| *level)
    }

    /// Returns whether the hard limit of `resource` blocks writes or soon will.
    ///
    /// Before a write, the master requires room for a whole chunk, with all its replicas
    /// (`fs_writechunk` in mfsmaster/filesystem.c). Their number is estimated from the usage.
    pub fn pressure_on(&self, resource: QuotaResource) -> Option<QuotaPressure> {
        let replicas = self.real_size.used.checked_div(self.size.used).unwrap_or(1).max(1);
        let (usage, needed) = match resource {
            QuotaResource::Inodes => (self.inodes, 1),
            QuotaResource::Length => (self.length, 1),
            QuotaResource::Size => (self.size, WRITE_QUOTA_RESERVE),
            QuotaResource::RealSize => {
                (self.real_size, WRITE_QUOTA_RESERVE.saturating_mul(replicas))
            }
        };

        match usage.hard?.checked_sub(needed).filter(|usable| usage.used <= *usable) {
            None => Some(QuotaPressure::Full),
            Some(usable) => (u128::from(usage.used) * 100
                >= u128::from(usable) * NEARLY_FULL_PERCENT)
                .then_some(QuotaPressure::NearlyFull),
        }
    }

    /// Returns whether any soft or hard limit is set.
    pub fn has_limits(&self) -> bool {
        self.by_resource().iter().any(|(_, usage)| usage.soft.or(usage.hard).is_some())
    }

    /// Returns the highest fraction that is used of any limit, or `None` without limits.
    pub fn max_used_fraction(&self) -> Option<f64> {
        let fractions = self.by_resource().map(|(_, usage)| usage.used_fraction());
        fractions.into_iter().flatten().max_by(f64::total_cmp)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_blocks_writes_when_no_whole_chunk_fits() {
        const MIB: u64 = 1 << 20;
        let with_size = |used_mib: u64, limit_mib: u64| {
            let size = QuotaUsage { used: used_mib * MIB, soft: None, hard: Some(limit_mib * MIB) };
            QuotaState { size, ..QuotaState::default() }
        };
        let level = |state: QuotaState| state.pressure().map(|(_, level)| level);

        assert_eq!(level(with_size(31, 40)), Some(QuotaPressure::Full));
        assert_eq!(level(with_size(936, 1000)), Some(QuotaPressure::Full));
        assert_eq!(level(with_size(935, 1000)), Some(QuotaPressure::NearlyFull));
        assert_eq!(level(with_size(840, 1000)), None);

        let real_size = QuotaUsage { used: 300 * MIB, soft: None, hard: Some(450 * MIB) };
        let three_replicas = QuotaState { real_size, ..with_size(100, 1000) };
        assert_eq!(three_replicas.pressure(), Some((QuotaResource::RealSize, QuotaPressure::Full)));
    }

    #[test]
    fn a_soft_limit_blocks_writes_after_its_grace_period() {
        let inodes = QuotaUsage { used: 11, soft: Some(10), hard: None };
        let level = |blocked_in: Option<u32>| {
            let state = QuotaState { inodes, ..QuotaState::default() };
            let path = "/a".to_owned();
            let quota =
                DirectoryQuota { path, inode: 2, exceeded: true, since: None, blocked_in, state };
            quota.pressure().map(|(_, level)| level)
        };

        assert_eq!(level(Some(60)), Some(QuotaPressure::InGrace(60)));
        assert_eq!(level(Some(0)), Some(QuotaPressure::Full));
    }
}

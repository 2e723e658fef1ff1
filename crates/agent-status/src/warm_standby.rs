//! The state of a master's warm standby, as `mfs-ha warm-standby` writes it to
//! `/run/mfs-ha/warm-standby`. The main type is [`WarmStandbyStatus`].
//!
//! The file has one line `KEY=VALUE` per field. Readers ignore keys that they do not know.

use std::fmt;

/// The age in seconds beyond which a status no longer counts, because its writer has died or is
/// frozen.
pub const WARM_STATUS_MAX_AGE_SECONDS: u64 = 30;

/// The MooseFS version with which a warm standby registers at the metalogger port. No release has
/// it, so the master's list of metaloggers tells warm standbys from real metaloggers.
pub const WARM_STANDBY_PROTOCOL_VERSION: (u16, u8, u8) = (2, 99, 0);

/// Whether a standby has the metadata in memory, or else why it has not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WarmStandbyState {
    /// The metadata are in memory, and a promotion can use them.
    Warm,
    /// The standby is testing its mfsmaster, or downloading or loading the metadata.
    Loading,
    /// `ha.warm_standby` is `no`.
    Disabled,
    /// This node is not a standby, or the cluster was stopped on purpose.
    NotStandby,
    /// `ha.warm_standby` is `auto`, and a cold start is fast enough.
    NotNeeded,
    /// The standby lacks the memory or the disk space.
    LacksResources,
    /// The system, the installed mfsmaster or its configuration does not allow a warm standby.
    Unsupported,
    /// The active master does not answer, or has not yet made a change that could be compared with
    /// the volume.
    WaitingForMaster,
    /// mfsmaster has refused to replay a change.
    ReplayFailed,
    /// The last attempt has failed for another reason, and will be repeated.
    Failed,
}

impl WarmStandbyState {
    /// Every state, for parsing and for listing the values of a metric.
    pub const ALL: [Self; 10] = [
        Self::Warm,
        Self::Loading,
        Self::Disabled,
        Self::NotStandby,
        Self::NotNeeded,
        Self::LacksResources,
        Self::Unsupported,
        Self::WaitingForMaster,
        Self::ReplayFailed,
        Self::Failed,
    ];

    /// Returns the keyword of this state in the status file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Warm => "warm",
            Self::Loading => "loading",
            Self::Disabled => "disabled",
            Self::NotStandby => "not-standby",
            Self::NotNeeded => "not-needed",
            Self::LacksResources => "lacks-resources",
            Self::Unsupported => "unsupported",
            Self::WaitingForMaster => "waiting-for-master",
            Self::ReplayFailed => "replay-failed",
            Self::Failed => "failed",
        }
    }
}

/// The content of the status file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WarmStandbyStatus {
    pub state: WarmStandbyState,
    /// One line that explains the state to an operator.
    pub reason: String,
    /// When the status was written, in seconds since the boot.
    pub updated_at: u64,
    /// How long mfsmaster took to load the metadata on this node, if that was measured. A cold
    /// start takes this much longer than a warm one.
    pub load_ms: Option<u64>,
    /// The ID of the next change that the warm process will get.
    pub next_change: Option<u64>,
    /// The pid of the warm mfsmaster, also while it loads.
    pub pid: Option<u32>,
}

impl WarmStandbyStatus {
    /// Parses the status file. Returns `None` without a known state and a time.
    pub fn parse(text: &str) -> Option<Self> {
        let value =
            |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let state = value("state")?;
        Some(Self {
            state: WarmStandbyState::ALL.into_iter().find(|known| known.as_str() == state)?,
            reason: value("reason").unwrap_or_default().to_owned(),
            updated_at: value("updated_at")?.parse().ok()?,
            load_ms: value("load_ms").and_then(|number| number.parse().ok()),
            next_change: value("next_change").and_then(|number| number.parse().ok()),
            pid: value("pid").and_then(|number| number.parse().ok()),
        })
    }

    /// Returns whether the status is recent at `uptime_seconds`.
    pub fn is_current(&self, uptime_seconds: u64) -> bool {
        uptime_seconds <= self.updated_at.saturating_add(WARM_STATUS_MAX_AGE_SECONDS)
    }
}

impl fmt::Display for WarmStandbyStatus {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(
            f,
            "state={}\nreason={}\nupdated_at={}",
            self.state.as_str(),
            self.reason.replace(['\n', '\r'], " "),
            self.updated_at
        )?;
        for (key, value) in [
            ("load_ms", self.load_ms),
            ("next_change", self.next_change),
            ("pid", self.pid.map(u64::from)),
        ] {
            if let Some(value) = value {
                write!(f, "\n{key}={value}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_is_read_back_as_written() {
        for state in WarmStandbyState::ALL {
            let status = WarmStandbyStatus {
                state,
                reason: "a=b".to_owned(),
                updated_at: 7,
                load_ms: Some(2100),
                next_change: None,
                pid: Some(9),
            };
            assert_eq!(WarmStandbyStatus::parse(&format!("{status}\nlater_key=1\n")), Some(status));
        }
        assert_eq!(WarmStandbyStatus::parse("state=lukewarm\nupdated_at=7"), None);
    }

    #[test]
    fn a_reason_cannot_add_a_field_and_a_status_expires() {
        let mut status = WarmStandbyStatus::parse("state=failed\nupdated_at=100").unwrap();
        status.reason = "x\npid=1".to_owned();
        assert_eq!(WarmStandbyStatus::parse(&status.to_string()).unwrap().pid, None);
        assert_eq!([130, 131].map(|now| status.is_current(now)), [true, false]);
    }
}

//! Progress of the adoption of an unmanaged master, derived from files on that master. The entry
//! point is [`adoption_stage`].

use std::fmt;

use super::HostFacts;
use crate::inventory::layout::{SIGNATURE, high_availability as ha_layout};

/// How far the adoption of one master has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdoptionStage {
    /// Nothing was begun, or everything was undone.
    NotStarted,
    /// Begun while this master was the active one.
    BegunActive,
    /// Begun while this master was the standby.
    BegunStandby,
    /// Finished.
    Done,
}

/// Returns the adoption stage recorded in the marker file that `mfs-adopt.sh` writes.
pub fn adoption_stage(facts: &HostFacts) -> AdoptionStage {
    match facts.files.content(ha_layout::ADOPTION_STATE_FILE).map(str::trim) {
        Some("active") => AdoptionStage::BegunActive,
        Some("standby") => AdoptionStage::BegunStandby,
        Some("done") => AdoptionStage::Done,
        _ => AdoptionStage::NotStarted,
    }
}

/// Returns whether the node has a keepalived configuration that mfsctl did not write, and which
/// therefore does not drive the HA agent. Only the signature in the file's first line is reliable,
/// because operators also name their own clusters and scripts `mfs-ha`.
pub fn has_unmanaged_keepalived(facts: &HostFacts) -> bool {
    facts.files.content(ha_layout::KEEPALIVED_CONF).is_some_and(|text| !text.contains(SIGNATURE))
}

/// A program other than keepalived that performs the failover of an unmanaged pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverManager {
    Pacemaker,
    Heartbeat,
    Ucarp,
}

impl FailoverManager {
    pub const ALL: [Self; 3] = [Self::Pacemaker, Self::Heartbeat, Self::Ucarp];

    /// Returns its name in records, scripts and the names of differences.
    pub fn key(self) -> &'static str {
        match self {
            Self::Pacemaker => "pacemaker",
            Self::Heartbeat => "heartbeat",
            Self::Ucarp => "ucarp",
        }
    }

    /// Returns the name of its main process.
    pub fn process(self) -> &'static str {
        match self {
            Self::Pacemaker => "pacemakerd",
            other => other.key(),
        }
    }

    /// Returns the name of its usual systemd unit.
    pub fn unit(self) -> String {
        format!("{}.service", self.key())
    }
}

impl fmt::Display for FailoverManager {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Pacemaker => "Pacemaker",
            Self::Heartbeat => "Heartbeat",
            Self::Ucarp => "UCARP",
        })
    }
}

/// How far an adoption has retired the [`FailoverManager`] of one master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManagerState {
    /// It may run, and start again.
    InControl,
    /// It may run, but cannot start again.
    Barred,
    /// It has ended, and cannot start again.
    Retired,
}

/// Returns the old failover manager of a master, unless that is keepalived.
///
/// A manager that runs on a provisioned master has other work, and does not count.
pub fn old_manager(facts: &HostFacts) -> Option<(FailoverManager, ManagerState)> {
    let runs = |manager: &FailoverManager| facts.moosefs.is_running(manager.process());
    let mut managers = FailoverManager::ALL.into_iter();

    let Some(record) = facts.files.content(ha_layout::ADOPTION_MANAGER_FILE) else {
        let is_unmanaged = facts.files.content(ha_layout::HA_CONF).is_none();
        let running = if is_unmanaged { managers.find(runs) } else { None };
        return running.map(|manager| (manager, ManagerState::InControl));
    };

    let (key, phase) = record.trim().split_once(' ')?;
    let manager = managers.find(|manager| manager.key() == key)?;
    let state = match phase {
        "ended" => ManagerState::Retired,
        "barred" => ManagerState::Barred,
        _ => ManagerState::InControl,
    };
    Some((manager, state))
}

/// Returns whether the old failover setup of a master has yet to be replaced.
pub fn has_unmanaged_failover(facts: &HostFacts) -> bool {
    has_unmanaged_keepalived(facts)
        || old_manager(facts).is_some_and(|(_, state)| state != ManagerState::Retired)
}

/// The file systems on the metadata volume that an adoption converts to XFS.
pub const CONVERTED_FILE_SYSTEMS: [&str; 3] = ["ext2", "ext3", "ext4"];

/// How far an adoption has converted the metadata volume to XFS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReformatPhase {
    /// mfsmaster may have stopped, but the old file system is intact.
    Begun,
    /// The volume may be incomplete, and this master's system disk has a verified copy of its files.
    Saved,
    /// The new file system is complete.
    Done,
}

/// Returns the phase that `mfs-reformat.sh` has recorded on this master, if any.
pub fn reformat_phase(facts: &HostFacts) -> Option<ReformatPhase> {
    Some(match facts.files.content(ha_layout::REFORMAT_PHASE_FILE)?.trim() {
        "begun" => ReformatPhase::Begun,
        "done" => ReformatPhase::Done,
        _ => ReformatPhase::Saved,
    })
}

/// Returns whether this master has to begin or to finish the conversion of the volume to XFS.
pub fn needs_reformat(facts: &HostFacts, mount_point: &str) -> bool {
    if let Some(phase) = reformat_phase(facts) {
        return phase != ReformatPhase::Done;
    }
    let volume = facts.mounts.mounted_at(mount_point);
    volume.is_some_and(|volume| CONVERTED_FILE_SYSTEMS.contains(&volume.fs.as_str()))
}

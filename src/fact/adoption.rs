//! Progress of the adoption of an unmanaged master, derived from files on that master. The entry
//! point is [`adoption_stage`].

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

//! Approximates a master that still runs the shell scripts of the previous version, by removing from its core what those scripts lack. The
//! entry point is [`strip_to_legacy_state`].

use failover_core::{FailoverCore, WitnessVerb};

/// Clears the state that the scripts do not have. They record neither that their data are outdated nor an epoch, and do not wait until the
/// peer has released its votes.
pub fn strip_to_legacy_state(core: &mut FailoverCore) {
    core.persistent.data_outdated = false;
    core.persistent.rolled_back = false;
    core.runtime.peer_may_hold_votes = false;
    core.runtime.epoch_queried = true;
    core.runtime.epoch_confirmed = true;
}

/// Maps a request to one of the fewer verbs that the scripts send to the witnesses.
pub fn to_legacy_verb(verb: WitnessVerb) -> WitnessVerb {
    match verb {
        WitnessVerb::Hold => WitnessVerb::Claim,
        WitnessVerb::ReportInSync | WitnessVerb::ReportEpoch => WitnessVerb::Get,
        other => other,
    }
}

//! Approximates a master of an older release. The entry point is [`strip_to_legacy_state`].
//!
//! Such a master sends the witnesses no context, has no disk position, and neither asks nor answers its peer. The releases before the node
//! program also lack part of the core's state.

use failover_core::FailoverCore;

/// Clears the state that the older release does not have. If it consists of shell scripts, it neither records that its data are outdated
/// nor waits until the peer has released its votes.
pub fn strip_to_legacy_state(core: &mut FailoverCore, is_shell: bool) {
    core.runtime.rollback_check.confirmed = true;
    if is_shell {
        (core.persistent.data_outdated, core.runtime.peer_may_hold_votes) = (false, false);
    }
}

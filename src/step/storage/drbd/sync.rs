//! Steps for DRBD's initial sync. A side is overwritten only if neither side has ever held data.
//! The entry point is [`plan_initial_sync`].
//!
//! The sync source can be written to while it sends, so only the standby has to wait for the end.

use std::time::Duration;

use super::{drbd_state_command, unequal_sizes_refusal};
use crate::fact::drbd_status::{DrbdDataState, DrbdResourceRole};
use crate::fact::ha_agent;
use crate::inventory::model::Cluster;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// Shell check that succeeds if both sides are connected, Secondary and Inconsistent, and this
/// side's DRBD metadata are newly created.
pub(super) const BOTH_EMPTY_CHECK: &str = r#"
case $(state "$1" "$2") in "cs:Connected ro:Secondary/Secondary ds:Inconsistent/Inconsistent "*) ;; *) exit 1 ;; esac
case $(drbdadm get-gi "$2") in 0000000000000004:0000000000000000:*) exit 0 ;; esac
exit 1"#;
/// Shell `case` patterns for the states in which both sides are UpToDate, or neither has data yet,
/// so that no resync can start.
pub(super) const IN_SYNC_STATES: &str =
    r"*ds:UpToDate/UpToDate*|cs:Connected\ ro:Secondary/Secondary\ ds:Inconsistent/Inconsistent*";
/// Patterns for the states in which this side is UpToDate, or neither side has data yet.
pub(super) const UP_TO_DATE_STATES: &str =
    r"*ds:UpToDate/*|cs:Connected\ ro:Secondary/Secondary\ ds:Inconsistent/Inconsistent*";
/// Patterns for the states in which this side, the sync target, has received all data.
pub(super) const RESYNC_DONE_STATES: &str = "*ds:UpToDate/UpToDate*";
/// Script that exits with 0 in one of the states that replace `WANTED`, and with 3 if the peer
/// stays disconnected for half a minute. Otherwise it prints the progress of the resync and exits
/// with 1.
const POLL_STATE_TEMPLATE: &str = include_str!("sync/poll-state.sh").trim_ascii_end();
/// Shell check that succeeds if neither side is Primary, this side is UpToDate, and the HA agent
/// does not control the roles (see [`ha_agent::is_ha_active`]).
///
/// The units are queried one at a time, because systemd 219 otherwise requires both to be active.
/// Only the statuses 3 (inactive) and 4 (no such unit) count as not running; 1 means that systemd
/// could not be queried.
pub(super) const MAY_PROMOTE_CHECK: &str = r#"
for unit in keepalived.service mfs-ha.service; do systemctl -q is-active $unit; case $? in 3 | 4) ;; *) exit 1 ;; esac; done
case $(state "$1" "$2") in *ro:Secondary/Secondary\ ds:UpToDate/*) exit 0 ;; esac
exit 1"#;

/// Returns a refusal if the peer could not be surveyed. The peer may have data, which DRBD would
/// copy to a new volume as soon as it is back. They would then be served, although newer data may
/// exist.
pub(super) fn unknown_peer_refusal(view: &StepView) -> Option<StepRefusal> {
    let peer = &view.cluster.peer(view.node).name;
    view.peer_facts().is_none().then(|| StepRefusal {
        found: format!("the state of {peer} is not known: it may have data"),
        fix: format!(
            "make {peer} reachable, then run again; until then `mfsctl provision --limit NODE` \
             sets up a node that is not a master"
        ),
    })
}

/// Plans the step `drbd-first-sync` on the active master. If neither side has ever had data, it
/// forces this side to be the sync source. Otherwise it waits until this side is UpToDate, and
/// promotes it if no side is Primary.
///
/// Refuses if the volumes differ in size, the peer's state is unknown, or both sides are
/// Inconsistent after an interrupted resync.
pub fn plan_initial_sync(view: &StepView) -> StepOutcome {
    if let Some(refusal) = unequal_sizes_refusal(view) {
        return StepOutcome::Refused(refusal);
    }
    let resource = view.facts.drbd.resource(view.cluster);

    // An UpToDate side can be written to while the other side is still receiving.
    if resource.is_some_and(|r| r.connection.is_connected() && r.disk == DrbdDataState::UpToDate) {
        return plan_primary(view);
    }
    if let Some(refusal) = unknown_peer_refusal(view) {
        return StepOutcome::Refused(refusal);
    }
    if view.facts.drbd.is_fresh() && view.peer_facts().is_some_and(|facts| facts.drbd.is_fresh()) {
        let title = format!("make {} the source of the first synchronisation", view.node.name);
        let force =
            HostAction::run(title, ["drbdadm", "primary", "--force", &view.cluster.drbd.resource]);
        let force = force.only_if(
            "both sides are connected and never had data",
            drbd_state_command(view.cluster, BOTH_EMPTY_CHECK),
        );
        return StepOutcome::Actions(vec![force, promote_action(view)]);
    }

    if resource.is_some_and(|r| {
        r.connection.is_connected()
            && r.disk == DrbdDataState::Inconsistent
            && r.peer_disk == DrbdDataState::Inconsistent
    }) {
        return StepOutcome::refused(
            "both sides are Inconsistent, although one of them had data: a resync was interrupted \
             and its source is gone",
            "mfsctl does not overwrite anything here: bring the newer side back; if it is lost, \
             `mfsctl docs lost disk` has the steps",
        );
    }

    StepOutcome::Actions(vec![
        wait_for_states(
            view.cluster,
            "wait until this side has the newest data",
            UP_TO_DATE_STATES,
        ),
        promote_action(view),
    ])
}

/// Returns an action that waits, showing its progress, until both sides of DRBD have the same data.
pub fn wait_until_in_sync(cluster: &Cluster, title: &str) -> HostAction {
    wait_for_states(cluster, title, IN_SYNC_STATES)
}

/// Returns an action that waits until DRBD's state matches the `case` patterns `states`, showing
/// the progress of the resync. The timeout is twelve hours; even a terabyte at 50 MB/s takes less
/// than six.
fn wait_for_states(cluster: &Cluster, title: &str, states: &str) -> HostAction {
    let argv = drbd_state_command(cluster, &poll_state_script(states));
    HostAction::poll(title, argv, Duration::from_secs(1), Duration::from_secs(12 * 3600))
        .with_resync_progress()
        .give_up_on(3)
}

/// Returns the shell script that succeeds if DRBD's state matches the `case` patterns `states`.
pub(super) fn poll_state_script(states: &str) -> String {
    POLL_STATE_TEMPLATE.replace("WANTED", states)
}

/// Returns an action that waits on the standby until it has all of the active master's data, or
/// `None` if it is in sync already.
pub fn wait_until_standby_synced(view: &StepView) -> Option<HostAction> {
    let is_in_sync = view.facts.drbd.resource(view.cluster).is_some_and(|r| r.is_in_sync());
    (!is_in_sync).then(|| {
        wait_for_states(
            view.cluster,
            "wait until this standby has all data: before that it cannot take over",
            RESYNC_DONE_STATES,
        )
    })
}

/// Plans the step `drbd-primary`, which promotes this node unless a side is Primary or the HA agent
/// controls the roles. One side must be Primary to create the file system before the HA agent runs.
pub fn plan_primary(view: &StepView) -> StepOutcome {
    let Some(resource) = view.facts.drbd.resource(view.cluster) else {
        return StepOutcome::Actions(vec![promote_action(view)]);
    };
    let state = format!("{}, {}/{}", resource.connection, resource.disk, resource.peer_disk);
    match (&resource.role, &resource.peer_role) {
        (DrbdResourceRole::Primary, _) => {
            StepOutcome::Unchanged(format!("{state}, this side is primary"))
        }
        (_, DrbdResourceRole::Primary) => {
            StepOutcome::Unchanged(format!("{state}, the other side is primary"))
        }
        _ if ha_agent::is_ha_active(view.facts) => {
            StepOutcome::Unchanged(format!("{state}; the HA agent decides which side is primary"))
        }
        _ => StepOutcome::Actions(vec![promote_action(view)]),
    }
}

/// Returns the action that runs `drbdadm primary`. It is skipped unless both sides are Secondary,
/// this one is UpToDate, and neither keepalived nor the HA agent runs.
fn promote_action(view: &StepView) -> HostAction {
    HostAction::run("make this side primary", ["drbdadm", "primary", &view.cluster.drbd.resource])
        .only_if(
            "no side is primary, and the HA agent is not running",
            drbd_state_command(view.cluster, MAY_PROMOTE_CHECK),
        )
}

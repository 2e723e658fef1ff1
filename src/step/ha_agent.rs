//! Steps that involve the HA agent: its installation, alerts, switchovers and the resolution of a
//! split brain. This file has the actions that they share. Start with [`installation::STEPS`].

pub mod alerts;
pub mod fence_test;
pub mod installation;
pub mod rewind;
pub mod split_brain;
pub mod switchover;

use std::time::Duration;

use crate::fact::capability::{can_read_metadata_of, parse_package_version};
use crate::fact::release::upstream_version;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::Cluster;
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepRefusal, StepView, is_primary};

const POLL_SERVING_SCRIPT: &str = include_str!("../../playbooks/files/mfs-serving.sh");
/// Exit status of that script and of `mfs-ha await` if this master will not reach the awaited
/// state.
const EXIT_NEVER: i32 = 3;
/// Exit status of the polling scripts while no master is working towards the awaited state.
const EXIT_NO_PROGRESS: i32 = 4;
/// Queries `mfs-ha` whether this node is in the state `$1`, such as `elected` or `primary`. Exits
/// with 4 if it is not and the HA agent is idle.
const POLL_STATE_SCRIPT: &str = r#"/usr/local/sbin/mfs-ha await "$1" 5
end=$?
[ "$end" -ne 1 ] || [ -e /run/mfs-ha/busy ] || exit 4
exit "$end""#;
/// Timeout for an election, a promotion and the loading or saving of the metadata together. With
/// hundreds of millions of files that takes most of an hour. The nodes themselves end operations
/// that hang.
pub const SERVING_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
/// Timeout for restarting mfsmaster in place. A failing restart ends by itself, whereas one that
/// timed out while loading the metadata would be repeated.
pub const MASTER_RESTART_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

/// Refuses to start this node's mfsmaster if it would save metadata that the release that served
/// last cannot read, unless the run allows a new release. Starting it would be an upgrade that the
/// operator did not request.
///
/// `format_remedy` receives the new version and returns the advice on how to proceed anyway.
pub(in crate::step) fn refuse_unrequested_upgrade(
    view: &StepView,
    format_remedy: impl FnOnce(&str) -> String,
) -> Result<(), StepRefusal> {
    let last_served = view
        .master_facts()
        .filter_map(|facts| facts.ha_agent.release)
        .max_by_key(|(_, since)| *since);
    let installed = view.facts.packages.version("moosefs-master");
    let Some(((last_served, _), installed)) =
        last_served.zip(installed).filter(|_| !view.options.allow_new_release)
    else {
        return Ok(());
    };

    if parse_package_version(installed)
        .is_none_or(|new_version| can_read_metadata_of(last_served, new_version))
    {
        return Ok(());
    }

    let new_version = upstream_version(installed);
    Err(StepRefusal {
        found: format!(
            "MooseFS {last_served} served last, {} would start {new_version}, and that upgrade \
             cannot be undone",
            view.node.name
        ),
        fix: format!(
            "{}; or install MooseFS {last_served} there again",
            format_remedy(new_version)
        ),
    })
}

/// Returns whether this master has anything that only the active master may have: the mounted
/// metadata volume, a running mfsmaster or DRBD's Primary role.
pub(in crate::step) fn holds_active_resources(view: &StepView) -> bool {
    let mounted = view.facts.mounts.mounted_at(&view.cluster.mount_point).is_some();
    mounted
        || view.facts.moosefs.is_running("mfsmaster")
        || is_primary(view.cluster, view.state, &view.node.name)
}

/// Returns the action that runs `mfs-ha demote`, which stops mfsmaster, unmounts the volume and
/// makes DRBD Secondary.
pub(in crate::step) fn demote_action(title: &str) -> HostAction {
    HostAction::run(title, [ha_layout::HA_SCRIPT, "demote"]).with_timeout(SERVING_TIMEOUT)
}

/// Returns an action that waits until the HA agent reports this node in `state`, such as `primary`.
/// Only the time in which the agent is idle counts towards `idle_timeout`.
pub(in crate::step) fn wait_for_agent_state(
    title: &str,
    state: &str,
    idle_timeout: Duration,
) -> HostAction {
    let wait = HostAction::poll(
        title,
        script_command(POLL_STATE_SCRIPT, &[state]),
        Duration::from_millis(200),
        SERVING_TIMEOUT,
    );
    wait.give_up_on(EXIT_NEVER).give_up_after(EXIT_NO_PROGRESS, idle_timeout)
}

/// Returns an action that waits until a master serves at the virtual IP, whichever one the HA
/// agents promote.
pub(in crate::step) fn wait_until_any_master_serves(cluster: &Cluster) -> HostAction {
    poll_serving_action(
        cluster,
        format!("wait until a master serves at {}", cluster.vip.address),
        &["wait-serving", "5"],
    )
}

/// Returns an action that runs `mfs-ha` with `ha_args` until a master serves, and shows what is
/// being waited for. Ctrl-C ends the wait. Each call waits some seconds on the node, because
/// starting a call is the costly part.
fn poll_serving_action(cluster: &Cluster, title: String, ha_args: &[&str]) -> HostAction {
    // Before a master visibly takes over, its peer may have to stop, and one or two faults may have
    // to expire.
    let idle_timeout = cluster.ha.stop_wait
        + cluster.ha.promote_wait
        + Duration::from_secs(2 * installation::election_seconds(cluster) + 120);
    let wait = HostAction::poll(
        title,
        script_command(POLL_SERVING_SCRIPT, ha_args),
        Duration::from_millis(200),
        SERVING_TIMEOUT,
    );
    wait.with_status_line().give_up_on(EXIT_NEVER).give_up_after(EXIT_NO_PROGRESS, idle_timeout)
}

/// Returns the action that pauses automatic failover on this master with `mfs-ha hold`, for the
/// maximum of one hour.
pub(in crate::step) fn pause_failover_action(view: &StepView, reason: &str) -> HostAction {
    HostAction::run(
        "pause automatic failover for up to an hour",
        [ha_layout::HA_SCRIPT, "hold", "3600", reason, &view.options.operator],
    )
}

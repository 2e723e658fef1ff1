//! The steps that stop and start a provisioned cluster: its mounts, its daemons and its masters. The entry point is [`STEPS`].
//!
//! Each master is kept from serving by a persistent flag (`mfs-ha stay-down`), so that keepalived never fights a planned stop.

use std::time::Duration;

use serde::Serialize;

use crate::fact::ha_agent::{master_client_port, stale_configured_address};
use crate::fact::{HostFacts, node_program};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Node, NodeRole};
use crate::step::ha_agent::{self, installation};
use crate::step::moosefs::daemon::{self, script_command};
use crate::step::moosefs::unmount::unmount_action;
use crate::step::moosefs::{chunkserver, client};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of};

const STOP_UNIT: &str = include_str!("../../../playbooks/files/mfs-stop-unit.sh");
/// How long to wait for all chunkservers to connect, and then each time for another missing chunk to reappear.
const CHUNKSERVER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);
/// How long chunkservers may take to scan their disks, as they do after a power cut.
const DISK_SCAN_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

pub const STEPS: &[StepDefinition] = &[
    StepDefinition { name: "client-left", description: "MooseFS is unmounted; programs that use it are listed", plan: plan_unmount_client },
    StepDefinition {
        name: "chunkserver-stopped",
        description: "The chunkserver has stopped cleanly",
        plan: |v| plan_stop_daemon(v, MooseFsDaemon::Chunkserver),
    },
    StepDefinition {
        name: "metalogger-stopped",
        description: "The metalogger has stopped cleanly",
        plan: |v| plan_stop_daemon(v, MooseFsDaemon::Metalogger),
    },
    StepDefinition {
        name: "takeover-down",
        description: "This master neither serves nor takes over, also after a boot",
        plan: plan_stay_down,
    },
    StepDefinition { name: "takeover-back", description: "This master may serve and take over again", plan: |v| plan_come_back(v).into() },
    StepDefinition { name: "master-serves", description: "The master answers at the virtual address", plan: plan_wait_for_master },
    StepDefinition {
        name: "chunkservers-whole",
        description: "Every chunkserver is connected and no chunk is missing",
        plan: plan_wait_for_chunkservers,
    },
    StepDefinition { name: "client-mounted", description: "MooseFS is mounted and answers", plan: plan_mount_client },
];

/// The options of a stop that the operator confirmed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StopOptions {
    /// Whether mounts that are in use are detached.
    pub lazy: bool,
    /// The reason for the stop, which is recorded for whoever inspects the cluster later.
    #[serde(rename = "why")]
    pub reason: String,
    /// The metadata version that the master reported before the stop.
    #[serde(rename = "version")]
    pub metadata_version: u64,
    /// Whether a start follows at once. A marker on the node passes this on to the next run, in case this one is killed first.
    #[serde(rename = "restarts")]
    pub is_restart: bool,
}

/// Returns the node's mount points from the inventory at which MooseFS is mounted. The deepest come first, because mounts may be nested.
pub fn mounted_inventory_paths<'a>(node: &'a Node, facts: &HostFacts) -> Vec<&'a str> {
    let mut paths: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).filter(|path| facts.client_mount(path).is_some()).collect();
    paths.sort_by_key(|path| std::cmp::Reverse(path.len()));
    paths
}

/// Plans `client-left`: unmounts the client's MooseFS mounts from the inventory.
fn plan_unmount_client(view: &StepView) -> StepOutcome {
    let lazy = view.options.stop.as_ref().is_some_and(|s| s.lazy);
    let paths = mounted_inventory_paths(view.node, view.facts);
    StepOutcome::from_actions(paths.into_iter().map(|path| unmount_action(path, lazy)).collect(), "nothing of MooseFS is mounted")
}

/// Plans a clean stop of `daemon`, and a check that its process has ended. For a restart, the action first sets the daemon's restart
/// marker.
fn plan_stop_daemon(view: &StepView, daemon: MooseFsDaemon) -> StepOutcome {
    let (name, unit, process) = (daemon.unit_name(), format!("{}.service", daemon.unit_name()), daemon.program());
    if !view.facts.units.get(&unit).is_active() && !view.facts.moosefs.is_running(process) {
        return StepOutcome::Unchanged(format!("{name} does not run"));
    }
    let (marker, is_restart) = (daemon.restart_marker(), view.options.stop.as_ref().is_some_and(|s| s.is_restart));
    let path = format!("{PENDING_DIR}/{marker}");
    let arguments: Vec<&str> = [unit.as_str(), process].into_iter().chain(is_restart.then_some(path.as_str())).collect();
    let mut action = HostAction::run(format!("stop {name} and check that it has ended"), script_command(STOP_UNIT, &arguments))
        .with_timeout(daemon::START_STOP_TIMEOUT);
    // A later `restart` must not start a daemon that was stopped on purpose.
    if !is_restart && view.pending_markers.contains(&marker) {
        action = action.clears_marker(marker);
    }
    StepOutcome::Actions(daemon::stop_stray_daemon_action(view, &unit).into_iter().chain([action]).collect())
}

/// Plans `takeover-down`: orders the HA agent to stop serving and not to take over, even after a reboot, and waits until it is down.
pub(in crate::step) fn plan_stay_down(view: &StepView) -> StepOutcome {
    let serves = ha_agent::holds_active_resources(view);
    if let Some((_, reason)) = view.facts.ha_agent.planned_stop.as_ref().filter(|_| !serves) {
        return StepOutcome::Unchanged(format!("stopped on purpose: {reason}"));
    }
    let stop_options = view.options.stop.clone().unwrap_or_default();
    let version = if serves { stop_options.metadata_version } else { 0 }.to_string();
    let argv = [ha_layout::HA_SCRIPT, "stay-down", &version, &stop_options.reason, &view.options.operator];
    let title = if serves { "stop mfsmaster, release address and volume, and stay stopped" } else { "do not take over" };
    let stay_down = HostAction::run(title, argv);
    let timeout = view.cluster.ha.stop_wait + Duration::from_secs(120);
    StepOutcome::Actions(vec![stay_down, ha_agent::wait_for_agent_state("wait until it is down", "down", timeout)])
}

/// Plans `takeover-back`: allows this master to serve and take over again, and starts the HA agent and keepalived if they are stopped.
fn plan_come_back(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let mut actions: Vec<HostAction> = installation::stop_stray_keepalived(view)?.into_iter().collect();
    let units = [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT];
    let ended = |unit: &str| unit == ha_layout::KEEPALIVED_UNIT && !actions.is_empty();
    let stopped_units: Vec<&str> = units.into_iter().filter(|unit| ended(unit) || !view.facts.units.get(unit).is_active()).collect();
    if view.facts.ha_agent.planned_stop.is_some() {
        ha_agent::refuse_unrequested_upgrade(view, |new| {
            format!("`mfsctl start --accept same-versions` keeps a copy of the metadata and goes on, then `mfsctl upgrade all --to {new}`")
        })?;
        actions.push(HostAction::run("allow it to serve and take over again", [ha_layout::HA_SCRIPT, "come-back"]));
    }
    if !stopped_units.is_empty() {
        let argv = ["systemctl", "start"].into_iter().chain(stopped_units.iter().copied());
        actions.push(HostAction::run(format!("start {}", stopped_units.join(", ")), argv));
    }
    Ok(StepOutcome::from_actions(actions, "it may serve and take over"))
}

/// Returns the master that has the virtual IP and on which mfsmaster is listening, if any. A master that is still loading its metadata does
/// not listen yet.
fn find_serving_master<'a>(view: &StepView<'a>) -> Option<&'a Node> {
    let port = master_client_port(view.cluster);
    let serves = |facts: &HostFacts| {
        let listens = facts.network.listeners.iter().any(|l| l.port == port);
        facts.network.has_address(view.cluster.vip.address) && facts.moosefs.is_running("mfsmaster") && listens
    };
    view.cluster.nodes_with_role(NodeRole::Master).find(|n| facts_of(view.state, &n.name).is_some_and(serves))
}

/// Returns whether this master waits on behalf of the whole cluster.
///
/// That is the active master, or the preferred one while none serves. If that master is not part of the run, its peer waits instead.
fn is_waiting_master(view: &StepView) -> bool {
    view.is_active() || facts_of(view.state, &view.active_master().name).is_none()
}

/// Plans `master-serves`: waits until a master serves at the virtual IP. Refuses if the HA agents are configured for addresses that the
/// masters no longer have.
fn plan_wait_for_master(view: &StepView) -> StepOutcome {
    if let Some(node) = find_serving_master(view) {
        let move_into_unit =
            (node.name == view.node.name && view.is_active()).then(|| installation::restart_stray_master_as_unit(view)).flatten();
        return StepOutcome::from_actions(move_into_unit.into_iter().collect(), format!("{} serves", node.name));
    }
    if !is_waiting_master(view) {
        return StepOutcome::Unchanged(format!("{} waits for it", view.active_master().name));
    }
    let masters = view.cluster.nodes_with_role(NodeRole::Master).filter_map(|n| Some((n, facts_of(view.state, &n.name)?)));
    if let Some(lost) =
        masters.map(|(n, facts)| stale_configured_address(n, facts)).collect::<Option<Vec<_>>>().filter(|lost| !lost.is_empty())
    {
        let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
        return StepOutcome::refused(
            format!("the masters have other addresses now, and the takeover still uses the earlier ones: {}", lost.join(", ")),
            "run `mfsctl provision`: it gives them the new addresses, and starts everything",
        );
    }
    StepOutcome::Actions(vec![ha_agent::wait_until_any_master_serves(view.cluster)])
}

/// Plans `chunkservers-whole`: waits until all chunkservers are connected and no chunk is missing.
///
/// If the facts show that all are already connected, nothing is planned. The health checks at the end of the command query the chunks.
fn plan_wait_for_chunkservers(view: &StepView) -> StepOutcome {
    if !is_waiting_master(view) {
        return StepOutcome::Unchanged(format!("{} waits for them", view.active_master().name));
    }
    let port = moosefs_layout::port_for_chunkservers(view.cluster);
    let peers = find_serving_master(view).and_then(|n| facts_of(view.state, &n.name)).and_then(|f| f.moosefs.peers.get(&port));
    // An unreachable chunkserver was excluded by the operator, or has already stopped the run.
    let servers = chunkserver::expected_chunkservers(view);
    if chunkserver::are_all_connected(view, peers, &servers) {
        return StepOutcome::Unchanged(format!("all {} chunkservers are connected", servers.len()));
    }
    let vip = view.cluster.vip.address.to_string();
    let (port, seconds) = (master_client_port(view.cluster).to_string(), CHUNKSERVER_JOIN_TIMEOUT.as_secs().to_string());
    StepOutcome::Actions(vec![
        HostAction::run(
            format!("wait until all {} chunkservers are connected", servers.len()),
            chunkserver::wait_for_chunkservers_command(view, &vip, CHUNKSERVER_JOIN_TIMEOUT, &servers),
        )
        .with_timeout(CHUNKSERVER_JOIN_TIMEOUT + Duration::from_secs(60)),
        HostAction::run("wait until no chunk is missing", node_program::node_program_call(["chunks", "whole", &vip, &port, &seconds]))
            .with_timeout(DISK_SCAN_TIMEOUT),
    ])
}

/// Plans `client-mounted`: mounts those of the client's mounts that are not mounted or do not respond.
fn plan_mount_client(view: &StepView) -> StepOutcome {
    let present = view.node.mounts.iter().filter(|m| m.present).count();
    StepOutcome::from_actions(client::start_mount_actions(view), format!("{present} mounted, and answering"))
}

#[cfg(test)]
#[path = "start_stop_tests.rs"]
mod tests;

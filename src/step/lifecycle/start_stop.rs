//! The steps that stop and start a provisioned cluster: its mounts, its daemons and its masters.
//! The entry point is [`STEPS`].
//!
//! Each master is kept from serving by a persistent flag (`mfs-ha stay-down`), so that keepalived
//! never fights a planned stop.

use std::time::Duration;

use serde::Serialize;

use crate::fact::ha_agent::{master_client_port, stale_configured_address};
use crate::fact::{HostFacts, node_program};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::{Node, NodeRole};
use crate::plural::format_all;
use crate::step::ha_agent::{self, installation};
use crate::step::moosefs::daemon::{self, script_command};
use crate::step::moosefs::unmount::unmount_action;
use crate::step::moosefs::{chunkserver, client};
use crate::step::rollback;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of};

const STOP_UNIT: &str = include_str!("../../../playbooks/files/mfs-stop-unit.sh");
/// How long to wait for all chunkservers to connect, and then each time for another missing chunk
/// to reappear.
const CHUNKSERVER_JOIN_TIMEOUT: Duration = Duration::from_secs(300);
/// How long chunkservers may take to scan their disks, as they do after a power cut.
const DISK_SCAN_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "client-left",
        description: "MooseFS is unmounted; processes that use it are listed",
        plan: plan_unmount_client,
    },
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
    StepDefinition {
        name: "takeover-back",
        description: "This master may serve and take over again",
        plan: |v| plan_come_back(v).into(),
    },
    StepDefinition {
        name: "master-serves",
        description: "The master answers at the virtual IP",
        plan: plan_wait_for_master,
    },
    StepDefinition {
        name: "chunkservers-whole",
        description: "Every chunkserver is connected and no chunk is missing",
        plan: plan_wait_for_chunkservers,
    },
    StepDefinition {
        name: "client-mounted",
        description: "MooseFS is mounted and answers",
        plan: plan_mount_client,
    },
];

/// The options of a stop that the operator confirmed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StopOptions {
    /// Whether mounts that are in use are detached.
    pub lazy: bool,
    /// The reason for the stop, which is recorded for an operator who inspects the cluster later.
    #[serde(rename = "why")]
    pub reason: String,
    /// The metadata version that the master reported before the stop.
    #[serde(rename = "version")]
    pub metadata_version: u64,
    /// Whether a start follows at once. A marker on the node passes this on to the next run, in
    /// case this one is killed first.
    #[serde(rename = "restarts")]
    pub is_restart: bool,
}

/// Returns the node's mount points from the inventory at which MooseFS is mounted. The deepest come
/// first, because mounts may be nested.
pub fn mounted_inventory_paths<'a>(node: &'a Node, facts: &HostFacts) -> Vec<&'a str> {
    let mut paths: Vec<&str> = node
        .mounts
        .iter()
        .map(|m| m.path.as_str())
        .filter(|path| facts.client_mount(path).is_some())
        .collect();
    paths.sort_by_key(|path| std::cmp::Reverse(path.len()));
    paths
}

/// Plans `client-left`: unmounts the client's MooseFS mounts from the inventory.
fn plan_unmount_client(view: &StepView) -> StepOutcome {
    let lazy = view.options.stop.as_ref().is_some_and(|s| s.lazy);
    let paths = mounted_inventory_paths(view.node, view.facts);
    StepOutcome::from_actions(
        paths.into_iter().map(|path| unmount_action(path, lazy)).collect(),
        "no MooseFS file system is mounted",
    )
}

/// Plans a clean stop of `daemon`, and a check that its process has ended. For a restart, the
/// action first sets the daemon's restart marker.
fn plan_stop_daemon(view: &StepView, daemon: MooseFsDaemon) -> StepOutcome {
    let names = match daemon {
        MooseFsDaemon::Chunkserver => {
            view.node.chunkservers().map(|server| server.files().unit_name()).collect()
        }
        _ => vec![daemon.unit_name()],
    };
    let units = Vec::from_iter(names.iter().map(|name| format!("{name}.service")));
    let process = daemon.program();
    let is_active = units.iter().any(|unit| view.facts.units.get(unit).is_active());
    let Some(last) = names.last().filter(|_| is_active || view.facts.moosefs.is_running(process))
    else {
        return StepOutcome::Unchanged(format!("{} does not run", daemon.unit_name()));
    };

    // The last unit is started last, so its marker stays until all run again.
    let marker = format!("{last}:restart");
    let is_restart = view.options.stop.as_ref().is_some_and(|s| s.is_restart);
    let mut arguments = vec![units.join(" "), process.to_owned()];
    arguments.extend(is_restart.then(|| format!("{PENDING_DIR}/{marker}")));
    let mut action = HostAction::run(
        format!("stop {} and check that it has exited", names.join(", ")),
        script_command(STOP_UNIT, &arguments),
    )
    .with_timeout(daemon::START_STOP_TIMEOUT);

    // A later `restart` must not start a daemon that was stopped on purpose.
    if !is_restart && view.pending_markers.contains(&marker) {
        action = action.clears_marker(marker);
    }

    let strays = units.iter().filter_map(|unit| daemon::stop_stray_daemon_action(view, unit));
    StepOutcome::Actions(strays.chain([action]).collect())
}

/// Plans `takeover-down`: orders the HA agent to stop serving and not to take over, even after a
/// reboot, and waits until it is down.
pub(in crate::step) fn plan_stay_down(view: &StepView) -> StepOutcome {
    let serves = ha_agent::holds_active_resources(view);
    if let Some((_, reason)) = view.facts.ha_agent.planned_stop.as_ref().filter(|_| !serves) {
        return StepOutcome::Unchanged(format!("stopped on purpose: {reason}"));
    }

    let stop_options = view.options.stop.clone().unwrap_or_default();
    let version = if serves { stop_options.metadata_version } else { 0 }.to_string();
    let argv =
        [ha_layout::HA_SCRIPT, "stay-down", &version, &stop_options.reason, &view.options.operator];
    let title = if serves {
        "stop mfsmaster, release the virtual IP and the volume, and stay stopped"
    } else {
        "do not take over"
    };
    let stay_down = HostAction::run(title, argv);
    let timeout = view.cluster.ha.stop_wait + Duration::from_secs(120);
    StepOutcome::Actions(vec![
        stay_down,
        ha_agent::wait_for_agent_state("wait until this master is down", "down", timeout),
    ])
}

/// Plans `takeover-back`: allows this master to serve and take over again, and starts the HA agent
/// and keepalived if they are stopped.
fn plan_come_back(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let mut actions: Vec<HostAction> =
        installation::stop_stray_keepalived(view)?.into_iter().collect();
    let units = [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT];
    let ended = |unit: &str| unit == ha_layout::KEEPALIVED_UNIT && !actions.is_empty();
    let stopped_units: Vec<&str> = units
        .into_iter()
        .filter(|unit| ended(unit) || !view.facts.units.get(unit).is_active())
        .collect();
    if view.facts.ha_agent.planned_stop.is_some() {
        ha_agent::refuse_unrequested_upgrade(view, |new| {
            format!(
                "`mfsctl start --accept same-versions` saves a copy of the metadata and continues; \
                 then run `mfsctl upgrade all --to-version {new}`"
            )
        })?;
        actions.push(HostAction::run(
            "allow this master to serve and take over again",
            [ha_layout::HA_SCRIPT, "come-back"],
        ));
    }

    if !stopped_units.is_empty() {
        let argv = ["systemctl", "start"].into_iter().chain(stopped_units.iter().copied());
        actions.push(HostAction::run(format!("start {}", stopped_units.join(", ")), argv));
    }
    Ok(StepOutcome::from_actions(actions, "this master may serve and take over"))
}

/// Returns the master that has the virtual IP and on which mfsmaster is listening, if any. A master
/// that is still loading its metadata does not listen yet.
fn find_serving_master<'a>(view: &StepView<'a>) -> Option<&'a Node> {
    let port = master_client_port(view.cluster);
    let serves = |facts: &HostFacts| {
        let listens = facts.network.listeners.iter().any(|l| l.port == port);
        facts.network.has_address(view.cluster.vip.address)
            && facts.moosefs.is_running("mfsmaster")
            && listens
    };
    view.cluster
        .nodes_with_role(NodeRole::Master)
        .find(|n| facts_of(view.state, &n.name).is_some_and(serves))
}

/// Returns whether this master waits on behalf of the whole cluster.
///
/// That is the active master, or the preferred one while none serves. If that master is not part of
/// the run, its peer waits instead.
fn is_waiting_master(view: &StepView) -> bool {
    view.is_active() || facts_of(view.state, &view.active_master().name).is_none()
}

/// Plans `master-serves`: waits until a master serves at the virtual IP. Refuses if the HA agents
/// are configured for addresses that the masters no longer have, or if the disks of all reachable
/// masters were rolled back.
fn plan_wait_for_master(view: &StepView) -> StepOutcome {
    if let Some(node) = find_serving_master(view) {
        let move_into_unit = (node.name == view.node.name && view.is_active())
            .then(|| installation::restart_stray_master_as_unit(view))
            .flatten();
        return StepOutcome::from_actions(
            move_into_unit.into_iter().collect(),
            format!("{} serves", node.name),
        );
    }

    if !is_waiting_master(view) {
        return StepOutcome::Unchanged(format!(
            "{} waits for the master",
            view.active_master().name
        ));
    }

    let masters = view
        .cluster
        .nodes_with_role(NodeRole::Master)
        .filter_map(|n| Some((n, facts_of(view.state, &n.name)?)));
    if let Some(lost) = masters
        .map(|(n, facts)| stale_configured_address(n, facts))
        .collect::<Option<Vec<_>>>()
        .filter(|lost| !lost.is_empty())
    {
        let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
        return StepOutcome::refused(
            format!(
                "the masters' addresses have changed, but the HA agent still uses the old ones: {}",
                lost.join(", ")
            ),
            "run `mfsctl provision`: it configures the new addresses, and starts everything",
        );
    }

    if view.master_facts().all(|facts| facts.ha_agent.is_disk_rolled_back)
        && let Err(refusal) = rollback::refuse_if_rolled_back(&view.node.name, view.facts)
    {
        return StepOutcome::Refused(refusal);
    }
    StepOutcome::Actions(vec![ha_agent::wait_until_any_master_serves(view.cluster)])
}

/// Plans `chunkservers-whole`: waits until all chunkservers are connected and no chunk is missing.
///
/// If the facts show that all are already connected, nothing is planned. The health checks at the
/// end of the command query the chunks.
fn plan_wait_for_chunkservers(view: &StepView) -> StepOutcome {
    if !is_waiting_master(view) {
        return StepOutcome::Unchanged(format!(
            "{} waits for the chunkservers",
            view.active_master().name
        ));
    }

    let master = find_serving_master(view).and_then(|n| facts_of(view.state, &n.name));

    // An unreachable chunkserver was excluded by the operator, or has already stopped the run.
    let servers = chunkserver::expected_chunkservers(view);
    if chunkserver::are_all_connected(view, master, &servers) {
        return StepOutcome::Unchanged(format!(
            "{} connected",
            format_all(servers.len(), "chunkserver is")
        ));
    }

    let vip = view.cluster.vip.address.to_string();
    let port = master_client_port(view.cluster).to_string();
    let seconds = CHUNKSERVER_JOIN_TIMEOUT.as_secs().to_string();
    StepOutcome::Actions(vec![
        HostAction::run(
            format!("wait until {} connected", format_all(servers.len(), "chunkserver is")),
            chunkserver::wait_for_chunkservers_command(
                view,
                &vip,
                CHUNKSERVER_JOIN_TIMEOUT,
                &servers,
            ),
        )
        .with_timeout(CHUNKSERVER_JOIN_TIMEOUT + Duration::from_secs(60)),
        HostAction::run(
            "wait until no chunk is missing",
            node_program::node_program_call(["chunks", "whole", &vip, &port, &seconds]),
        )
        .with_timeout(DISK_SCAN_TIMEOUT),
    ])
}

/// Plans `client-mounted`: mounts those of the client's mounts that are not mounted or do not
/// respond.
fn plan_mount_client(view: &StepView) -> StepOutcome {
    let present = view.node.mounts.iter().filter(|m| m.present).count();
    StepOutcome::from_actions(
        client::start_mount_actions(view),
        format!("{present} mounted, and answering"),
    )
}

#[cfg(test)]
mod tests {
    //! Tests the steps that stop and start a cluster.

    use moosefs::protocol::ReleaseVersion;

    use super::*;
    use crate::step::RunOptions;
    use crate::step::testing::{
        StepFixture, action_argv, action_titles, expect_refusal, planned_actions, run_locally,
        step_planner,
    };

    #[test]
    fn only_running_daemons_are_stopped() {
        let mut world = StepFixture::new();
        let chunkserver = step_planner("chunkserver-stopped");
        assert!(matches!(world.plan("node3", chunkserver), StepOutcome::Unchanged(_)));
        world.add_process("node3", "mfschunkserver");
        assert_eq!(
            action_titles(&world.plan("node3", chunkserver)),
            ["stop moosefs-chunkserver and check that it has exited"]
        );
        world.add_process("node1", "mfsmetalogger");
        let outcome = world.plan("node1", step_planner("metalogger-stopped"));
        assert_eq!(
            action_argv(&planned_actions(&outcome)[0])[4..],
            ["moosefs-metalogger.service", "mfsmetalogger"]
        );
    }

    #[test]
    fn restart_sets_the_restart_marker_and_stop_clears_it() {
        let mut world = StepFixture::new();
        let chunkserver = step_planner("chunkserver-stopped");
        let marker = "moosefs-chunkserver:restart";
        world.add_process("node3", "mfschunkserver");
        world.pending_markers.insert(marker.to_owned());
        assert_eq!(planned_actions(&world.plan("node3", chunkserver))[0].cleared_markers, [marker]);
        world.options.stop = Some(StopOptions { is_restart: true, ..StopOptions::default() });
        let outcome = world.plan("node3", chunkserver);
        let action = &planned_actions(&outcome)[0];
        assert!(action.cleared_markers.is_empty());
        assert_eq!(
            action_argv(action)[4..],
            [
                "moosefs-chunkserver.service",
                "mfschunkserver",
                "/var/lib/mfsctl/pending/moosefs-chunkserver:restart"
            ]
        );

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pending").join(marker);
        let mut command = action_argv(action).to_vec();
        command[2].insert_str(0, "systemctl() { return 1; }\n");
        command[6] = path.display().to_string();
        assert!(!run_locally(&command).status.success() && path.exists(), "it was cut off there");
    }

    #[test]
    fn unmount_is_lazy_only_on_request() {
        let mut world = StepFixture::new();
        assert!(matches!(world.plan("node6", plan_unmount_client), StepOutcome::Unchanged(_)));
        world.add_mount("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        assert_eq!(
            action_argv(&planned_actions(&world.plan("node6", plan_unmount_client))[0])[4..],
            ["/mnt/mfs", ""]
        );
        world.options.stop = Some(StopOptions { lazy: true, ..StopOptions::default() });
        assert_eq!(
            action_argv(&planned_actions(&world.plan("node6", plan_unmount_client))[0])[4..],
            ["/mnt/mfs", "lazy"]
        );
    }

    #[test]
    fn only_the_serving_master_is_given_the_metadata_version() {
        let mut world = StepFixture::new();
        world.add_process("node1", "mfsmaster");
        let stopping = StopOptions {
            reason: "new rack".into(),
            metadata_version: 4711,
            ..StopOptions::default()
        };
        world.options = RunOptions {
            stop: Some(stopping),
            operator: "ann@desk".into(),
            ..RunOptions::default()
        };

        let outcome = world.plan("node1", plan_stay_down);
        assert_eq!(
            action_argv(&planned_actions(&outcome)[0])[1..],
            ["stay-down", "4711", "new rack", "ann@desk"]
        );
        assert_eq!(action_argv(&planned_actions(&world.plan("node2", plan_stay_down))[0])[2], "0");

        world.facts_mut("node2").ha_agent.planned_stop = Some((1, "new rack".into()));
        assert_eq!(
            world.plan("node2", plan_stay_down),
            StepOutcome::Unchanged("stopped on purpose: new rack".into())
        );

        // The flag was set, but the run was interrupted before the master was down.
        world.facts_mut("node1").ha_agent.planned_stop = Some((1, "new rack".into()));
        assert_eq!(action_titles(&world.plan("node1", plan_stay_down)).len(), 2);
    }

    #[test]
    fn start_clears_the_stay_down_flag_and_starts_stopped_units() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").ha_agent.planned_stop = Some((1, "x".into()));
        assert_eq!(
            action_titles(&world.plan("node1", plan_come_back))[0],
            "allow this master to serve and take over again"
        );
        for unit in [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT] {
            world.set_unit("node1", unit, "active", "");
        }
        assert_eq!(
            action_titles(&world.plan("node1", plan_come_back)),
            ["allow this master to serve and take over again"]
        );
        world.facts_mut("node1").ha_agent.planned_stop = None;
        assert!(matches!(world.plan("node1", plan_come_back), StepOutcome::Unchanged(_)));
    }

    /// An unattended update has replaced the packages on both masters.
    #[test]
    fn release_without_a_downgrade_path_starts_only_when_accepted() {
        let mut world = StepFixture::new();
        for (node, since, served) in [("node1", 5, (3, 0, 97)), ("node2", 6, (3, 0, 117))] {
            world.facts_mut(node).ha_agent.planned_stop = Some((1, "x".into()));
            world.facts_mut(node).ha_agent.release =
                Some((ReleaseVersion::new(served.0, served.1, served.2), since));
        }

        let mut planned = |installed: &str| {
            world.install_package("node1", "moosefs-master", installed);
            let refused = world.plan("node1", plan_come_back);
            world.options.allow_new_release = true;
            let accepted = world.plan("node1", plan_come_back);
            world.options.allow_new_release = false;
            assert!(matches!(accepted, StepOutcome::Actions(_)));
            refused
        };

        assert!(matches!(planned("3.0.118-1"), StepOutcome::Actions(_)));
        let StepOutcome::Refused(refusal) = planned("4.59.2-1") else { panic!("it would start") };
        assert!(
            refusal.found.starts_with("MooseFS 3.0.117 served last, node1 would start 4.59.2"),
            "{refusal:?}"
        );
        assert!(
            refusal.fix.starts_with("`mfsctl start --accept same-versions`")
                && refusal.fix.contains("--to-version 4.59.2`"),
            "{refusal:?}"
        );
    }

    #[test]
    fn a_master_and_all_chunkservers_are_waited_for_at_the_virtual_address() {
        let mut world = StepFixture::new();
        assert_eq!(
            action_titles(&world.plan("node1", plan_wait_for_master)),
            ["wait until a master serves at 172.16.0.47"]
        );

        let outcome = world.plan("node1", plan_wait_for_chunkservers);
        assert_eq!(
            action_titles(&outcome),
            ["wait until all 3 chunkservers are connected", "wait until no chunk is missing"]
        );
        assert_eq!(
            action_argv(&planned_actions(&outcome)[0])[3..6],
            ["172.16.0.47", "9421", "300"]
        );

        world.add_vip("node2");
        world.add_process("node2", "mfsmaster");
        assert_eq!(
            action_titles(&world.plan("node2", plan_wait_for_master)).len(),
            1,
            "it loads its metadata"
        );
        assert_eq!(
            world.plan("node1", plan_wait_for_master),
            StepOutcome::Unchanged("node2 waits for the master".into())
        );

        world.add_listener("node2", 9421);
        assert_eq!(
            world.plan("node1", plan_wait_for_master),
            StepOutcome::Unchanged("node2 serves".into())
        );

        let all = world.cluster.nodes_with_role(NodeRole::Chunkserver).map(|n| n.address).collect();
        world.facts_mut("node2").moosefs.peers.insert(9420, all);
        assert!(matches!(
            world.plan("node2", plan_wait_for_chunkservers),
            StepOutcome::Unchanged(_)
        ));
    }

    /// Otherwise the start would wait for a quarter of an hour.
    #[test]
    fn start_is_refused_when_both_masters_have_new_addresses() {
        let mut world = StepFixture::new();
        world.set_file("node1", ha_layout::HA_CONF, "NODE=node1\nADDRESS=10.9.0.41\n", 0o600);
        world.set_file("node2", ha_layout::HA_CONF, "NODE=node2\nADDRESS=172.16.0.42\n", 0o600);
        assert_eq!(
            action_titles(&world.plan("node1", plan_wait_for_master)).len(),
            1,
            "node2 can serve"
        );
        world.set_file("node2", ha_layout::HA_CONF, "NODE=node2\nADDRESS=10.9.0.42\n", 0o600);
        let outcome = world.plan("node1", plan_wait_for_master);
        assert!(
            expect_refusal(&outcome).found.ends_with("10.9.0.41, 10.9.0.42")
                && expect_refusal(&outcome).fix.contains("mfsctl provision")
        );
    }

    #[test]
    fn a_provision_does_not_wait_for_what_was_stopped_on_purpose() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").ha_agent.planned_stop = Some((1, "new rack".into()));
        let outcome = world.plan("node1", step_planner("master-serving"));
        assert!(
            expect_refusal(&outcome).found.contains("new rack")
                && expect_refusal(&outcome).fix.contains("mfsctl start")
        );
    }
}

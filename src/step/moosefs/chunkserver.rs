//! The steps that configure and start chunkservers, and wait until the master sees them. The entry
//! point is [`STEPS`].

mod files;
mod library;

use std::collections::BTreeMap;
use std::time::Duration;

pub(in crate::step) use self::files::hdd_cfg_file;
use self::files::{plan_chunkserver_config, render_chunkserver_cfg};
pub use self::library::unit_loads_library;
use crate::fact::capability;
use crate::fact::ha_agent::master_client_port;
use crate::fact::{HostFacts, node_program};
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::Node;
use crate::plural::format_all;
use crate::step::action::UnitOperation;
use crate::step::config::file;
use crate::step::moosefs::daemon;
use crate::step::moosefs::{auth_code, departure};
use crate::step::{
    ActionImpact, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of,
};

/// How long a reconnecting chunkserver may make no progress with its disks and chunks.
const REJOIN_STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a chunkserver may take to scan all its disks after a crash. Tens of millions of chunks
/// on slow disks take hours.
const DISK_SCAN_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// How long to wait until all chunkservers are connected. They retry every second.
const JOIN_TIMEOUT: Duration = Duration::from_secs(90);

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "chunkserver-config",
        description: "mfschunkserver.cfg and mfshdd.cfg",
        plan: plan_chunkserver_config,
    },
    StepDefinition {
        name: "chunkserver-auth",
        description: "A chunkserver that is connected gets the new AUTH_CODE",
        plan: |v| plan_rotate_auth_code(v).into(),
    },
    StepDefinition {
        name: "chunkserver-running",
        description: "The chunkserver runs, at boot too",
        plan: plan_chunkserver_running,
    },
    StepDefinition {
        name: "chunkserver-rejoined",
        description: "The master sees the chunks of a restarted chunkserver again",
        plan: plan_wait_for_chunks,
    },
    StepDefinition {
        name: "chunkservers-joined",
        description: "The master sees every chunkserver",
        plan: plan_wait_for_chunkservers,
    },
];

/// Plans `chunkserver-auth`: gives a connected chunkserver the new `AUTH_CODE` and waits until it
/// has rejoined the master. Chunkservers do this one after the other: see [`auth_code`].
fn plan_rotate_auth_code(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let node = departure::node_after_departures(view);
    let view = &StepView { node: &node, ..*view };
    let Some(new_code) = view.cluster.moosefs.required_auth_code() else {
        return Ok(StepOutcome::Unchanged("the cluster requires no AUTH_CODE".to_owned()));
    };
    let current_code = |server| auth_code::chunkserver_auth_code(view, server);
    let outdated = Vec::from_iter(
        node.chunkservers().filter(|server| current_code(*server) != Some(new_code)),
    );
    if outdated.is_empty() {
        return Ok(StepOutcome::Unchanged(
            "the chunkserver has the cluster's AUTH_CODE".to_owned(),
        ));
    }
    if !auth_code::masters_accept_new_code(view) {
        return Ok(StepOutcome::Unchanged(
            "the chunkserver gets the new AUTH_CODE when both masters accept it".to_owned(),
        ));
    }

    let mut actions = Vec::new();
    for server in outdated {
        if file::ensure_file(view, render_chunkserver_cfg(view, server, current_code(server))?)?
            .is_some()
        {
            return Ok(StepOutcome::Unchanged(
                "the chunkserver gets the new AUTH_CODE after its other changes".to_owned(),
            ));
        }

        actions.extend(file::ensure_file(
            view,
            render_chunkserver_cfg(view, server, Some(new_code))?,
        )?);
        let title = format!(
            "reconnect the {} with the new AUTH_CODE, and wait until its chunks are available again",
            server.noun()
        );
        let rejoin =
            rejoin_action(view, server, &title, "reload", &[&server.files().marker("reload")]);
        actions.push(rejoin.with_impact(ActionImpact::Interrupts));
    }
    Ok(StepOutcome::Actions(actions))
}

/// Plans `chunkserver-running`: enables and starts each chunkserver, or reloads or restarts it as
/// its pending markers require. Chunkservers that serve clients and would disconnect do so one at a
/// time.
fn plan_chunkserver_running(view: &StepView) -> StepOutcome {
    if departure::stays_removed(view) {
        return StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned());
    }
    let node = departure::node_after_departures(view);
    let masked =
        node.chunkservers().find_map(|server| daemon::refusal_if_masked(view, &server.unit()));
    if let Some(refusal) = masked {
        return StepOutcome::Refused(refusal);
    }

    let ports = Vec::from_iter(node.chunkservers().map(|server| server.port().to_string()));
    let unchanged = match ports.as_slice() {
        [port] => format!("the chunkserver runs at boot and listens on port {port}"),
        _ => format!("the chunkservers run at boot and listen on ports {}", ports.join(", ")),
    };
    let actions = node.chunkservers().flat_map(|server| ensure_running_actions(view, server));
    StepOutcome::from_actions(actions.collect(), unchanged)
}

/// Returns the actions of `chunkserver-running` for one chunkserver.
fn ensure_running_actions(view: &StepView, server: Chunkserver) -> Vec<HostAction> {
    let unit = server.unit();
    let [reload_marker, restart_marker, reconnect_marker] =
        auth_code::unread_config_markers(server);

    // An undone conversion leaves the new configuration, which is still unread, but no marker.
    let reconnects =
        view.pending_markers.contains(&reconnect_marker) || view.options.conversion.is_some();
    let mut pending = view.pending_markers.clone();
    pending.extend(reconnects.then(|| reload_marker.clone()));

    // A running program that is older than the installed one may delete chunks at a reload.
    let is_replaced = view.facts.moosefs.chunkserver_binary_replaced;
    if (is_replaced || is_adopted_with_restart(view, server)) && pending.contains(&reload_marker) {
        pending.insert(restart_marker);
    }

    let mut actions =
        daemon::ensure_running_actions(&StepView { pending_markers: &pending, ..*view }, &unit);

    // If clients use this chunkserver and others are away at the same time, a chunk may have no
    // copy left. After a change of the master's port, the survey does not see its connection.
    let serves_clients = auth_code::is_chunkserver_connected(view, view.node)
        || (reconnects && auth_code::is_master_running(view));
    let reload_disconnects =
        reconnects || !view.facts.has_capability(&capability::RELOAD_KEEPS_CONNECTION);
    for action in &mut actions {
        if reconnects && action.cleared_markers.contains(&reload_marker) {
            action.cleared_markers.push(reconnect_marker.clone());
        }
        let (operation, verb) = match action.unit_operation() {
            Some(operation @ UnitOperation::Restart) => (operation, "restart"),
            Some(operation @ UnitOperation::Reload) => (operation, "reload"),
            Some(UnitOperation::Start) | None => continue,
        };
        if serves_clients && (operation == UnitOperation::Restart || reload_disconnects) {
            let title = format!("{}, and wait until its chunks are available again", action.title);
            let markers: Vec<&str> = action.cleared_markers.iter().map(String::as_str).collect();
            *action = serialized_rejoin_action(view, server, &title, verb, &markers)
                .with_impact(ActionImpact::Interrupts)
                .with_unit_operation(operation);
        } else if operation == UnitOperation::Reload {
            *action = guard_against_chunk_deletion(view, server, action.clone());
        }
    }

    if daemon::starts_unit(&actions) {
        actions.push(daemon::wait_for_unit_action(&unit, Some(server.port())));
    }

    // The machine's next chunkserver may hold the only other replicas.
    let replaces_process = daemon::stop_stray_daemon_action(view, &unit).is_some();
    if replaces_process && serves_clients && !server.node.instances.is_empty() {
        actions.push(wait_for_chunks_action(view, server));
    }
    actions
}

/// Returns whether an adoption restarts `server` for durable writes, in place of a reload.
fn is_adopted_with_restart(view: &StepView, server: Chunkserver) -> bool {
    view.options.adopting
        && view.options.restarting_nodes.contains(&view.node.name)
        && view.facts.chunk_commit_state(server).activity().is_none()
}

/// Plans `chunkserver-rejoined`: waits for the chunks of each of the node's chunkservers.
fn plan_wait_for_chunks(view: &StepView) -> StepOutcome {
    let waits = view.node.chunkservers().map(|server| wait_for_chunks_action(view, server));
    StepOutcome::from_actions(waits.collect(), "the node has no chunkserver")
}

fn wait_for_chunks_action(view: &StepView, server: Chunkserver) -> HostAction {
    let title = format!("wait until the chunks of the {} are available again", server.noun());
    rejoin_action(view, server, &title, "start", &[])
}

/// Adds a guard to the action `reload` that stops the run if the reload would delete chunks.
/// Versions that never do so get no guard.
pub(in crate::step) fn guard_against_chunk_deletion(
    view: &StepView,
    server: Chunkserver,
    reload: HostAction,
) -> HostAction {
    if view.facts.has_capability(&capability::RELOAD_KEEPS_CHUNKS) {
        return reload;
    }
    let (address, port) = (server.local_host(), server.port().to_string());
    reload.require(
        "no disk would lose its chunks in the reload",
        node_program::node_program_call(["chunks", "spared", &address, &port]),
    )
}

/// Returns an action that reloads or restarts a connected chunkserver (`verb` is `reload` or
/// `restart`), and waits until the master sees it with all its chunks.
///
/// The markers are cleared as soon as it is connected again, so that a chunkserver that is slow to
/// report its chunks is not restarted once more. A chunkserver whose program was replaced is always
/// restarted, never reloaded.
fn rejoin_action(
    view: &StepView,
    server: Chunkserver,
    title: &str,
    verb: &str,
    markers: &[&str],
) -> HostAction {
    let is_replaced = view.facts.moosefs.chunkserver_binary_replaced;
    let verb = if is_replaced && verb == "reload" { "restart" } else { verb };
    // The command may first have to wait for another chunkserver, so it checks the condition itself
    // and not in a guard.
    let condition =
        if verb == "reload" && !view.facts.has_capability(&capability::RELOAD_KEEPS_CHUNKS) {
            "spared"
        } else {
            ""
        };

    let arguments = [
        view.cluster.vip.name.clone(),
        master_client_port(view.cluster).to_string(),
        moosefs_layout::port_for_chunkservers(view.cluster).to_string(),
        REJOIN_STALL_TIMEOUT.as_secs().to_string(),
        server.unit(),
        verb.to_owned(),
        server.local_host(),
        server.port().to_string(),
        condition.to_owned(),
    ];

    let files = markers.iter().map(|marker| format!("{PENDING_DIR}/{marker}"));
    let argv = node_program::node_program_call(["chunks", "rejoin"])
        .into_iter()
        .chain(arguments)
        .chain(files);
    let action =
        HostAction::run(title, argv).with_timeout(daemon::START_STOP_TIMEOUT + DISK_SCAN_TIMEOUT);
    markers.iter().fold(action, |action, marker| action.clears_marker(*marker))
}

/// Like [`rejoin_action`], but for one chunkserver at a time. After one has failed, the others
/// proceed only if no chunk lacks copies.
pub(in crate::step) fn serialized_rejoin_action(
    view: &StepView,
    server: Chunkserver,
    title: &str,
    verb: &str,
    markers: &[&str],
) -> HostAction {
    let port = master_client_port(view.cluster).to_string();
    rejoin_action(view, server, title, verb, markers).serialized().continue_after_failure_if(
        node_program::node_program_call(["chunks", "copied", &view.cluster.vip.name, &port]),
    )
}

/// Plans `chunkservers-joined`: waits until the master sees every chunkserver, except those whose
/// plan is refused.
///
/// Nothing is planned if the facts show a connection from each of them to the master's chunkserver
/// port. Otherwise the action queries the master itself.
fn plan_wait_for_chunkservers(view: &StepView) -> StepOutcome {
    let mut servers = expected_chunkservers(view);
    servers.retain(|server| !view.refused_nodes.contains(&server.node.name));
    if are_all_connected(view, Some(view.facts), &servers) {
        return StepOutcome::Unchanged(format!(
            "{} connected",
            format_all(servers.len(), "chunkserver is")
        ));
    }

    let settings = &view.cluster.moosefs.master;
    let host = settings
        .get("MATOCL_LISTEN_HOST")
        .map(String::as_str)
        .filter(|h| *h != "*")
        .unwrap_or("127.0.0.1");
    let title = format!("wait until the master sees {}", format_all(servers.len(), "chunkserver"));
    StepOutcome::Actions(vec![
        HostAction::run(title, wait_for_chunkservers_command(view, host, JOIN_TIMEOUT, &servers))
            .with_timeout(JOIN_TIMEOUT * 2),
    ])
}

/// Returns the chunkservers that the master should see. Removed nodes are left out, and so are
/// unreachable ones, which are reported separately and not worth waiting for.
pub(in crate::step) fn expected_chunkservers<'a>(view: &StepView<'a>) -> Vec<Chunkserver<'a>> {
    let is_unreachable = |n: &Node| matches!(view.state.get(&n.name), Some(Err(_)));
    let has_left = |server: Chunkserver| {
        facts_of(view.state, &server.node.name)
            .is_some_and(|facts| departure::has_chunkserver_left(facts, server))
    };
    view.cluster
        .chunkservers()
        .filter(|server| !is_unreachable(server.node) && !has_left(*server))
        .collect()
}

/// Returns the call of the node program that waits up to `timeout` until the master at
/// `master_host` sees all of `servers`.
pub(in crate::step) fn wait_for_chunkservers_command(
    view: &StepView,
    master_host: &str,
    timeout: Duration,
    servers: &[Chunkserver],
) -> Vec<String> {
    let head = node_program::node_program_call(["chunks", "joined", master_host]).into_iter();
    let head =
        head.chain([master_client_port(view.cluster).to_string(), timeout.as_secs().to_string()]);
    let describe = |server: &Chunkserver| {
        let has_instances = !server.node.instances.is_empty();
        let port = if has_instances { format!(":{}", server.port()) } else { String::new() };
        let addresses =
            view.cluster.source_addresses(server.node).map(|address| format!("{address}{port}"));
        format!("{}={}", server.name(), Vec::from_iter(addresses).join(","))
    };
    head.chain(servers.iter().map(describe)).collect()
}

/// Returns whether the facts of the serving `master` show a connection for each of `servers`.
pub(in crate::step) fn are_all_connected(
    view: &StepView,
    master: Option<&HostFacts>,
    servers: &[Chunkserver],
) -> bool {
    let port = moosefs_layout::port_for_chunkservers(view.cluster);
    let mut expected: BTreeMap<&str, (&Node, usize)> = BTreeMap::new();
    for server in servers {
        expected.entry(&server.node.name).or_insert((server.node, 0)).1 += 1;
    }

    expected.into_values().all(|(node, count)| {
        let addresses = view.cluster.source_addresses(node);
        master.is_some_and(|master| master.moosefs.connection_count(port, addresses) >= count)
    })
}

#[cfg(test)]
mod tests {
    //! Tests the steps that configure, start and reload chunkservers.

    use std::net::Ipv4Addr;

    use super::files::render_hdd_cfg;
    use super::*;
    use crate::fact::network::InterfaceAddress;
    use crate::inventory::disk_line::DiskMarks;
    use crate::inventory::model::{ChunkDisk, MooseFsSource, NodeRole, VirtualIp};
    use crate::step::testing::{
        INSTANCE_NODE, STORAGE_NODE, StepFixture, action_argv, action_titles, cluster_with_node3,
        expect_refusal, planned_actions, render_outcome,
    };

    const RELOAD_MARKER: &str = "moosefs-chunkserver:reload";
    const RECONNECT_MARKER: &str = "moosefs-chunkserver:reconnect";

    fn disk_without_device(path: &str, mark: Option<char>, limit: Option<&str>) -> ChunkDisk {
        ChunkDisk {
            path: path.into(),
            limit: limit.map(str::to_owned),
            mark: DiskMarks::parse(&String::from_iter(mark)).unwrap(),
            device: None,
            lvm: None,
            fs: "xfs".into(),
        }
    }

    #[test]
    fn a_limit_that_the_installed_chunkserver_would_misread_is_refused() {
        let mut world = StepFixture::new();
        world.node_mut("node3").disks =
            vec![disk_without_device("/mnt/é", Some('~'), Some("=90%"))];

        world.install_package("node3", "moosefs-chunkserver", "3.0.117-1");
        assert!(render_hdd_cfg(&world.view("node3"), world.chunkserver("node3")).is_err());

        world.install_package("node3", "moosefs-chunkserver", "4.59.2-1");
        let content =
            render_hdd_cfg(&world.view("node3"), world.chunkserver("node3")).unwrap().content;
        assert!(content.ends_with("\n~/mnt/é =90%\n"), "{content}");
    }

    #[test]
    fn config_files_are_written_once() {
        let mut world = StepFixture::new();
        world.node_mut("node3").disks.push(disk_without_device(
            "/mnt/mfs2",
            Some('*'),
            Some("-5GiB"),
        ));
        world.node_mut("node3").chunkserver.insert("LABELS".into(), "A".into());
        world.cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
        insta::assert_snapshot!(render_outcome(
            &world.plan_and_apply("node3", plan_chunkserver_config)
        ));
        assert!(matches!(world.plan("node3", plan_chunkserver_config), StepOutcome::Unchanged(_)));
    }

    /// A chunkserver that is killed before it has written its list of chunks scans all its disks at
    /// the next start.
    #[test]
    fn upstream_packages_get_a_longer_stop_timeout() {
        let mut world = StepFixture::new();
        let text =
            |world: &StepFixture| render_outcome(&world.plan("node3", plan_chunkserver_config));
        assert!(!text(&world).contains("TimeoutStopSec"));
        world.cluster.repositories.moosefs = MooseFsSource::Official;
        assert!(text(&world).contains("TimeoutStopSec=10min"), "{}", text(&world));
        world.cluster.repositories.moosefs = MooseFsSource::Distribution;
        world.use_centos("7");
        world.node_mut("node3").disks = vec![disk_without_device("/mnt/mfs1", None, None)];
        assert!(text(&world).contains("TimeoutStopSec=10min"), "{}", text(&world));
    }

    #[test]
    fn chunk_tests_are_enabled_for_releases_that_skip_them() {
        let mut world = StepFixture::new();
        for (version, expected) in [("4.57.5-1", true), ("4.59.2-1", false)] {
            world.install_package("node3", "moosefs-chunkserver", version);
            assert_eq!(
                render_outcome(&world.apply_and_assert_converged("node3", plan_chunkserver_config))
                    .contains("| HDD_MIN_TEST_INTERVAL = 0\n"),
                expected,
                "{version}"
            );
        }

        world.install_package("node3", "moosefs-chunkserver", "4.57.5-1");
        world.node_mut("node3").chunkserver.insert("HDD_MIN_TEST_INTERVAL".into(), "7d".into());
        assert!(
            render_outcome(&world.plan("node3", plan_chunkserver_config))
                .contains("| HDD_MIN_TEST_INTERVAL = 7d\n"),
            "the operator's word counts"
        );
    }

    #[test]
    fn version_that_syncs_only_after_a_reload_is_reloaded_at_each_start() {
        let mut world = StepFixture::new();
        for (version, expected) in [
            ("3.0.97-1.rhsystemd", true),
            ("3.0.98-1.rhsystemd", false),
            ("3.0.118-1.rhsystemd", false),
        ] {
            world.install_package("node3", "moosefs-chunkserver", version);
            let text =
                render_outcome(&world.apply_and_assert_converged("node3", plan_chunkserver_config));
            assert_eq!(
                text.contains("[Service]\n") && text.contains("/usr/sbin/mfschunkserver reload"),
                expected,
                "{text}"
            );
            assert_eq!(
                text.contains(
                    "[\"moosefs-chunkserver:daemon-reload\", \"moosefs-chunkserver:reload\"]"
                ),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn disk_and_label_changes_need_only_a_reload() {
        let mut world = StepFixture::new();
        world.plan_and_apply("node3", plan_chunkserver_config);
        world.node_mut("node3").disks.push(disk_without_device("/mnt/mfs2", None, None));
        world.node_mut("node3").chunkserver.insert("LABELS".into(), "B".into());
        let text = render_outcome(&world.plan("node3", plan_chunkserver_config));
        assert_eq!(text.matches("moosefs-chunkserver:reload").count(), 2, "{text}");
        assert!(!text.contains(":restart"));
    }

    #[test]
    fn chunkserver_without_a_disk_is_refused() {
        let mut world = StepFixture::new();
        world.node_mut("node3").disks.clear();
        assert!(matches!(world.plan("node3", plan_chunkserver_config), StepOutcome::Refused(_)));
    }

    #[test]
    fn chunkserver_on_a_master_may_connect_from_the_virtual_ip() {
        let mut world = StepFixture::new();
        world.node_mut("node1").roles.insert(NodeRole::Chunkserver);
        let vip = world.cluster.vip.address;
        let others: Vec<_> = world
            .cluster
            .nodes_with_role(NodeRole::Chunkserver)
            .filter(|n| n.name != "node1")
            .map(|n| n.address)
            .collect();

        assert!(
            render_outcome(&world.plan("node1", plan_wait_for_chunkservers))
                .contains(&format!("node1=172.16.0.41,{vip}"))
        );

        world
            .facts_mut("node1")
            .moosefs
            .peers
            .insert(9420, others.into_iter().chain([vip]).collect());
        assert!(matches!(
            world.plan("node1", plan_wait_for_chunkservers),
            StepOutcome::Unchanged(_)
        ));
    }

    #[test]
    fn chunkserver_on_a_master_binds_to_its_own_address_if_needed() {
        let mut world = StepFixture::new();
        world.node_mut("node1").roles.insert(NodeRole::Chunkserver);
        world.node_mut("node1").disks.push(disk_without_device("/mnt/mfs1", None, None));
        world.resurvey();

        let text = |world: &StepFixture, node: &str| {
            render_outcome(&world.plan(node, plan_chunkserver_config))
        };
        assert!(!text(&world, "node1").contains("BIND_HOST"), "as the kernel does by itself");

        world.cluster.vip.prefix = 32;
        assert!(
            text(&world, "node1").contains("| BIND_HOST = 172.16.0.41\n"),
            "{}",
            text(&world, "node1")
        );
        assert!(!text(&world, "node3").contains("BIND_HOST"), "it never has the virtual address");

        // Clients have a network of their own.
        let address = Ipv4Addr::new(10, 0, 0, 40);
        let interface = Some("vec1".into());
        world.cluster.vip = VirtualIp {
            address,
            prefix: 24,
            has_prefix: true,
            command: None,
            interface,
            name: "mfsmaster".into(),
        };
        assert!(
            text(&world, "node1").contains("| BIND_HOST = 172.16.0.41\n"),
            "{}",
            text(&world, "node1")
        );

        world.facts_mut("node1").network.addresses.push(InterfaceAddress {
            interface: "vec1".into(),
            address: Ipv4Addr::new(10, 0, 0, 41),
            prefix: 24,
        });
        assert!(
            !text(&world, "node1").contains("BIND_HOST"),
            "it connects from 10.0.0.41 to either master"
        );

        world.node_mut("node1").chunkserver.insert("BIND_HOST".into(), "*".into());
        assert!(text(&world, "node1").contains("| BIND_HOST = *\n"), "the operator's word counts");
    }

    /// Returns a cluster in which the chunkserver of node3 is running and enabled.
    fn cluster_with_running_chunkserver() -> StepFixture {
        let mut world = StepFixture::new();
        world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
        world
    }

    /// Returns the first action that `chunkserver-running` plans for node3.
    fn first_running_action(world: &StepFixture) -> HostAction {
        planned_actions(&world.plan("node3", plan_chunkserver_running))[0].clone()
    }

    #[test]
    fn chunkserver_is_started_restarted_reloaded_or_left_alone() {
        let wait = "wait until moosefs-chunkserver listens on port 9422";
        assert_eq!(
            action_titles(&StepFixture::new().plan("node3", plan_chunkserver_running)),
            ["enable and start moosefs-chunkserver", wait]
        );

        let mut world = cluster_with_running_chunkserver();
        assert!(matches!(world.plan("node3", plan_chunkserver_running), StepOutcome::Unchanged(_)));
        world.pending_markers.insert(RELOAD_MARKER.into());
        assert_eq!(
            action_titles(&world.plan("node3", plan_chunkserver_running)),
            ["reload moosefs-chunkserver"]
        );

        world.pending_markers.insert("moosefs-chunkserver:restart".into());
        assert_eq!(
            action_titles(&world.plan("node3", plan_chunkserver_running)),
            ["restart moosefs-chunkserver", wait]
        );

        world.pending_markers.clear();
        world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "disabled");
        assert_eq!(
            action_titles(&world.plan("node3", plan_chunkserver_running)),
            ["start moosefs-chunkserver at boot"]
        );
    }

    #[test]
    fn restart_of_a_connected_chunkserver_is_serialized() {
        let mut world = cluster_with_running_chunkserver();
        world.pending_markers.insert("moosefs-chunkserver:restart".into());
        assert!(!first_running_action(&world).is_serialized(), "no master serves");
        world.connect_chunkservers(&["node3"]);
        assert!(first_running_action(&world).is_serialized());
        let text = render_outcome(&world.plan("node3", plan_chunkserver_running));
        assert!(
            text.contains("moosefs-chunkserver.service restart")
                && text.contains("clears [\"moosefs-chunkserver:restart\""),
            "{text}"
        );
    }

    #[test]
    fn restart_of_a_chunkserver_on_the_active_master_is_serialized() {
        let mut world = StepFixture::new();
        for name in ["node1", "node2"] {
            world.node_mut(name).roles.insert(NodeRole::Chunkserver);
            world.set_unit(name, moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
        }
        world.pending_markers.insert("moosefs-chunkserver:restart".into());
        world.add_process("node1", "mfsmaster");
        let vip = world.cluster.vip.address;
        world.facts_mut("node1").moosefs.peers.insert(9420, [vip].into());
        let serialized = ["node1", "node2"].map(|name| {
            planned_actions(&world.plan(name, plan_chunkserver_running))
                .iter()
                .any(HostAction::is_serialized)
        });
        assert_eq!(serialized, [true, false], "the standby's is not connected");
    }

    #[test]
    fn reload_that_reconnects_is_serialized() {
        let mut world = StepFixture::new();
        world.pending_markers.insert(RECONNECT_MARKER.into());
        let start = first_running_action(&world);
        assert!(
            start.title.starts_with("enable and start ")
                && start.cleared_markers.iter().any(|mark| mark == RECONNECT_MARKER),
            "{start:?}"
        );

        world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
        assert_eq!(
            first_running_action(&world).title,
            "reload moosefs-chunkserver",
            "no master serves"
        );

        world.add_process("node1", "mfsmaster");
        // The chunkserver is connected to the master's previous port.
        let action = first_running_action(&world);
        assert!(
            action.is_serialized()
                && action.title.ends_with("wait until its chunks are available again"),
            "{action:?}"
        );
        assert_eq!(action.cleared_markers, [RELOAD_MARKER, RECONNECT_MARKER]);

        let marks = [RELOAD_MARKER, RECONNECT_MARKER].map(|mark| format!("{PENDING_DIR}/{mark}"));
        assert_eq!(
            action_argv(&action)[8..],
            ["reload", "172.16.0.43", "9422", "", &marks[0], &marks[1]]
        );
    }

    #[test]
    fn an_adoption_restarts_for_durable_writes_in_place_of_the_reconnection() {
        let mut world = cluster_with_running_chunkserver();
        world.add_process("node1", "mfsmaster");
        world.set_directory("node3", moosefs_layout::DATA_DIR, 0o755);
        world.pending_markers.insert(RECONNECT_MARKER.into());
        world.options.adopting = true;
        assert_eq!(action_argv(&first_running_action(&world))[8], "reload");

        world.options.restarting_nodes.insert("node3".to_owned());
        let restart = first_running_action(&world);
        assert_eq!(action_argv(&restart)[8], "restart");
        assert!(restart.cleared_markers.iter().any(|marker| marker == RECONNECT_MARKER));

        world.pending_markers.clear();
        assert_eq!(world.plan("node3", plan_chunkserver_running).actions(), []);
    }

    #[test]
    fn every_reload_of_an_old_version_is_serialized() {
        let mut world = cluster_with_running_chunkserver();
        world.pending_markers.insert(RELOAD_MARKER.into());
        world.connect_chunkservers(&["node3"]);
        world.set_directory("node3", moosefs_layout::DATA_DIR, 0o755);
        for (version, serialized) in [
            ("3.0.97-1.rhsystemd", true),
            ("3.0.112-1", true),
            ("3.0.113-1", false),
            ("1:4.59.2-1+b1", false),
        ] {
            world.install_package("node3", "moosefs-chunkserver", version);
            let action = first_running_action(&world);
            assert!(
                action.title.starts_with("reload moosefs-chunkserver")
                    && action.cleared_markers == [RELOAD_MARKER],
                "{action:?}"
            );
            assert_eq!(action.is_serialized(), serialized, "{version}");
        }
    }

    /// The chunkserver's package was upgraded by hand.
    #[test]
    fn replaced_program_gets_a_serialized_restart_instead_of_a_reload() {
        let mut world = cluster_with_running_chunkserver();
        world.facts_mut("node3").moosefs.chunkserver_binary_replaced = true;
        assert!(
            matches!(world.plan("node3", plan_chunkserver_running), StepOutcome::Unchanged(_)),
            "nothing is to be read"
        );

        world.pending_markers.insert(RELOAD_MARKER.into());
        assert_eq!(first_running_action(&world).title, "restart moosefs-chunkserver");
        world.connect_chunkservers(&["node3"]);
        let action = first_running_action(&world);
        assert!(
            action.is_serialized()
                && action.cleared_markers.iter().any(|mark| mark == RELOAD_MARKER),
            "{action:?}"
        );

        for action in [
            action,
            rejoin_action(&world.view("node3"), world.chunkserver("node3"), "x", "reload", &[]),
        ] {
            assert_eq!(action_argv(&action)[8], "restart");
        }
    }

    #[test]
    fn reload_of_an_old_version_is_guarded_against_chunk_deletion() {
        let mut world = cluster_with_running_chunkserver();
        world.set_directory("node3", moosefs_layout::DATA_DIR, 0o755);
        for serves in [false, true] {
            if serves {
                world.connect_chunkservers(&["node3"]);
            }
            for (version, mark, guarded) in [
                ("3.0.103-1", RELOAD_MARKER, true),
                ("3.0.103-1", "moosefs-chunkserver:restart", false),
                ("3.0.104-1", RELOAD_MARKER, false),
            ] {
                world.install_package("node3", "moosefs-chunkserver", version);
                world.pending_markers = [mark.to_owned()].into();
                let action = first_running_action(&world);
                // A chunkserver that disconnects may have to wait first, so its command does the
                // check instead of a guard.
                assert_eq!(
                    action.is_guarded() || action_argv(&action).iter().any(|word| word == "spared"),
                    guarded,
                    "{serves}: {version} {mark}"
                );
            }
        }
    }

    #[test]
    fn wait_is_skipped_when_all_chunkservers_are_connected() {
        let mut world = StepFixture::new();
        let waits = |world: &StepFixture| {
            action_argv(&planned_actions(&world.plan("node1", plan_wait_for_chunkservers))[0])[3..]
                .to_vec()
        };
        assert_eq!(
            waits(&world),
            [
                "127.0.0.1",
                "9421",
                "90",
                "node3=172.16.0.43",
                "node4=172.16.0.44",
                "node5=172.16.0.45"
            ]
        );

        world.connect_chunkservers(&["node3", "node4", "node5"]);
        assert!(matches!(
            world.plan("node1", plan_wait_for_chunkservers),
            StepOutcome::Unchanged(_)
        ));

        world.facts_mut("node1").moosefs.peers.clear();
        world.state.insert("node4".to_owned(), Err("no route".to_owned()));
        assert_eq!(
            waits(&world)[3..],
            ["node3=172.16.0.43", "node5=172.16.0.45"],
            "the dead are not waited for"
        );

        world.cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
        assert_eq!(planned_actions(&world.plan("node1", plan_wait_for_chunkservers)).len(), 1);
    }

    #[test]
    fn each_instance_has_its_own_files_and_unit() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(INSTANCE_NODE));

        let outcome = world.apply_and_assert_converged("node3", plan_chunkserver_config);

        insta::assert_snapshot!(render_outcome(&outcome));
        let running = render_outcome(&world.plan("node3", plan_chunkserver_running));
        assert!(running.contains("moosefs-chunkserver.service"), "{running}");
        assert!(running.contains("moosefs-chunkserver@ssd.service"), "{running}");
    }

    #[test]
    fn a_storage_address_must_be_on_the_machine() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(STORAGE_NODE));
        let outcome = world.plan("node3", plan_chunkserver_config);
        assert!(expect_refusal(&outcome).found.contains("10.1.0.43, which this machine lacks"));

        let address = Ipv4Addr::new(10, 1, 0, 43);
        let added = InterfaceAddress { interface: "vec1".into(), address, prefix: 24 };
        world.facts_mut("node3").network.addresses.push(added);
        let plan = render_outcome(&world.plan("node3", plan_chunkserver_config));
        assert_eq!(plan.matches("| CSSERV_LISTEN_HOST = 10.1.0.43").count(), 2, "{plan}");
    }

    #[test]
    fn one_connection_does_not_stand_for_two_chunkservers() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(INSTANCE_NODE));
        world.connect_chunkservers(&["node3", "node4", "node5"]);
        let waits =
            |world: &StepFixture| world.plan("node1", plan_wait_for_chunkservers).actions().len();
        assert_eq!(waits(&world), 1);

        let second = (9420, Ipv4Addr::new(172, 16, 0, 43));
        world.facts_mut("node1").moosefs.further_connections.push(second);
        assert_eq!(waits(&world), 0);
    }
}

//! The steps that configure mfsmaster identically on both masters, and disable it at boot because
//! only the HA agent may start it. The entry point is [`STEPS`].

use moosefs::config::read_setting;
use serde_json::json;

use crate::fact::ha_agent::master_client_port;
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::high_availability::{HA_CONF, MASTER_RELOAD_MARKER, MASTER_UNIT};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::rule;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::auth_code;
use crate::step::moosefs::daemon_config::{self, MooseFsDaemon};
use crate::step::moosefs::exports::clear_markers_if_master_stopped;
use crate::step::{
    ClusterState, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of,
};

const TOPOLOGY_TEMPLATE: &str = include_str!("../../../playbooks/files/mfstopology.cfg.j2");
const IP_MAP_TEMPLATE: &str = include_str!("../../../playbooks/files/mfsipmap.cfg.j2");

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "master-unit",
        description: "The master never starts at boot by itself",
        plan: plan_disable_master_unit,
    },
    StepDefinition {
        name: "master-config",
        description: "mfsmaster.cfg and mfstopology.cfg",
        plan: |view| plan_master_config(view).into(),
    },
];

/// Plans `master-unit`: disables the master's unit at boot, because packages enable it and only the
/// HA agent may start it. Refuses a masked unit.
fn plan_disable_master_unit(view: &StepView) -> StepOutcome {
    let unit = view.facts.units.get(MASTER_UNIT);
    if unit.load == "masked" {
        return StepOutcome::refused(
            format!(
                "moosefs-master is masked on {}: the HA agent cannot start it either",
                view.node.name
            ),
            "run `systemctl unmask moosefs-master` on the node, then run this command again, which \
             keeps it from starting at boot",
        );
    }

    if unit.exists() && !unit.is_enabled() {
        return StepOutcome::Unchanged(
            "moosefs-master does not start at boot by itself".to_owned(),
        );
    }

    let disable = HostAction::run(
        "keep moosefs-master from starting at boot",
        ["systemctl", "disable", MASTER_UNIT],
    );

    // If this plan installs the packages, that step has already disabled the unit.
    StepOutcome::Actions(vec![
        disable.only_if("the unit is enabled", ["systemctl", "--quiet", "is-enabled", MASTER_UNIT]),
    ])
}

/// Renders `mfsmaster.cfg` from mfsctl's defaults and the inventory's settings.
fn render_master_cfg(view: &StepView) -> Result<ManagedFile, StepRefusal> {
    let moosefs = &view.cluster.moosefs;
    let data_path = view.cluster.data_path();
    // Mode 2 syncs every change before it is acknowledged. With the default, a power cut loses
    // changes that were confirmed to clients.
    let mut defaults = vec![
        ("DATA_PATH", data_path.as_str()),
        ("EXPORTS_FILENAME", moosefs_layout::EXPORTS_CFG),
        ("TOPOLOGY_FILENAME", moosefs_layout::TOPOLOGY_CFG),
        ("CHANGELOG_SAVE_MODE", "2"),
        ("BACK_LOGS", "50"),
    ];

    if let Some(auth) = auth_code::master_auth_code(view)? {
        defaults.insert(3, ("AUTH_CODE", auth));
    }
    if view.cluster.has_shared_machines() {
        // Replicas then go to different addresses, and not only to different chunkservers.
        defaults.push(("CHUNKS_UNIQUE_MODE", "1"));
    }

    Ok(daemon_config::render_daemon_config(
        view,
        MooseFsDaemon::Master,
        &defaults,
        &moosefs.master,
    )?
    .with_secret(&moosefs.auth))
}

/// Renders `mfstopology.cfg` from the inventory's topology.
fn render_topology_cfg(view: &StepView) -> Result<ManagedFile, StepRefusal> {
    let context = json!({ "cluster": view.cluster.name, "lines": view.cluster.topology });
    let content = template::render_template("mfstopology.cfg.j2", TOPOLOGY_TEMPLATE, context)?;
    Ok(ManagedFile::new(moosefs_layout::TOPOLOGY_CFG, content).with_marker(MASTER_RELOAD_MARKER))
}

/// Renders `mfsipmap.cfg`. Without an `ipmap` in the inventory, only a file that mfsctl has written
/// is emptied, because the operator may maintain that file by hand.
fn render_ip_map_cfg(view: &StepView) -> Result<Option<ManagedFile>, StepRefusal> {
    let current = view.facts.files.content(moosefs_layout::IP_MAP_CFG);
    if view.cluster.ipmap.is_empty() && !current.is_some_and(|text| text.contains(SIGNATURE)) {
        return Ok(None);
    }

    let sections = Vec::from_iter(view.cluster.ipmap.iter().map(|section| {
        let pairs = section.addresses.iter().map(|(from, to)| format!("{from} : {to}"));
        json!({ "clients": section.clients, "pairs": Vec::from_iter(pairs) })
    }));
    let context = json!({ "cluster": view.cluster.name, "sections": sections });
    let content = template::render_template("mfsipmap.cfg.j2", IP_MAP_TEMPLATE, context)?;
    Ok(Some(
        ManagedFile::new(moosefs_layout::IP_MAP_CFG, content).with_marker(MASTER_RELOAD_MARKER),
    ))
}

/// Returns the first master whose `DATA_PATH` differs from the inventory's, together with that
/// directory.
///
/// A stopped master counts only if its directory is on the metadata volume, which excludes the
/// packages' default.
fn find_data_path_mismatch<'a>(
    cluster: &'a Cluster,
    state: &'a ClusterState,
) -> Option<(&'a Node, &'a str)> {
    let expected = cluster.data_path();
    let volume = format!("{}/", cluster.mount_point);
    cluster.nodes_with_role(NodeRole::Master).find_map(|node| {
        let facts = facts_of(state, &node.name)?;
        let configured =
            read_setting(facts.files.content(moosefs_layout::MASTER_CFG)?, "DATA_PATH")
                .unwrap_or(moosefs_layout::DATA_DIR);
        let configured = configured.trim_end_matches('/');
        let is_in_use =
            facts.moosefs.is_running("mfsmaster") || format!("{configured}/").starts_with(&volume);
        (is_in_use && configured != expected).then_some((node, configured))
    })
}

/// Returns the mount point if a master keeps its metadata directly in it and not in a subdirectory.
/// An inventory cannot describe that layout.
pub fn data_path_if_mount_point<'a>(
    cluster: &'a Cluster,
    state: &'a ClusterState,
) -> Option<&'a str> {
    find_data_path_mismatch(cluster, state)
        .map(|(_, configured)| configured)
        .filter(|configured| *configured == cluster.mount_point)
}

/// Refuses to configure either master if one of them keeps its metadata in a different directory
/// than the inventory's, because mfsmaster would find no metadata at its next start. The exception
/// is an adoption or a conversion, which moves the metadata before that start.
fn check_data_path_unchanged(view: &StepView) -> Result<(), StepRefusal> {
    let adoption_moves_metadata = view.options.conversion.is_some()
        || (view.options.adopting && data_path_if_mount_point(view.cluster, view.state).is_some());
    let Some((node, configured)) =
        find_data_path_mismatch(view.cluster, view.state).filter(|_| !adoption_moves_metadata)
    else {
        return Ok(());
    };

    Err(StepRefusal {
        found: format!(
            "mfsmaster on {} keeps its metadata in {configured}, the inventory says {}",
            node.name,
            view.cluster.data_path()
        ),
        fix: match configured.strip_prefix(&format!("{}/", view.cluster.mount_point)) {
            Some(name) if rule::validate_relative_directory(name).is_ok() => {
                format!("set moosefs.data_dir to {name} in the inventory")
            }
            _ => "correct masters.mount_point and moosefs.data_dir in the inventory: mfsctl does \
                  not point a master at another directory"
                .to_owned(),
        },
    })
}

/// Refuses a setting with which mfsmaster does not start. The running master would continue, but no
/// failover would work.
fn check_settings_allow_start(view: &StepView) -> Result<(), StepRefusal> {
    let moosefs = &view.cluster.moosefs;
    let refusal_for = |(key, value): (&String, &String)| {
        let fix = MooseFsDaemon::fix_for_fatal_value(moosefs.version, key, value)?;
        Some(StepRefusal {
            found: format!("mfsmaster does not start with {key} = {value}"),
            fix: format!("{fix}, in the inventory"),
        })
    };
    moosefs.master.iter().find_map(refusal_for).map_or(Ok(()), Err)
}

/// Refuses to hand the changelog to the background writer of a promoted warm process. That writer's
/// working directory is not on the volume, so every change after the next reload would be missing
/// there.
fn check_changelog_stays_on_volume(view: &StepView) -> Result<(), StepRefusal> {
    let background_mode = view
        .cluster
        .moosefs
        .master
        .get("CHANGELOG_SAVE_MODE")
        .filter(|mode| !matches!(mode.as_str(), "1" | "2"));
    let is_promoted_warm = |node: &&Node| {
        facts_of(view.state, &node.name).is_some_and(|facts| facts.ha_agent.is_master_promoted_warm)
    };

    let Some((mode, node)) =
        background_mode.zip(view.cluster.nodes_with_role(NodeRole::Master).find(is_promoted_warm))
    else {
        return Ok(());
    };

    Err(StepRefusal {
        found: format!(
            "mfsmaster on {} was promoted from a warm standby, and would write no changelog with \
             CHANGELOG_SAVE_MODE = {mode}",
            node.name
        ),
        fix: "remove that setting from the inventory, or run `mfsctl restart masters` and then \
              this command again"
            .to_owned(),
    })
}

/// Refuses if another program listens on one of mfsmaster's ports, or on the port on which the HA
/// agent answers its peer.
///
/// The survey identifies a port's owner only where DRBD does not run yet. A master that already has
/// the HA agent is never refused, because a run may have to repair its replication.
fn check_ports_free(view: &StepView) -> Result<(), StepRefusal> {
    if view.facts.files.content(HA_CONF).is_some() {
        return Ok(());
    }
    let cluster = view.cluster;
    let name = &view.node.name;
    let ports = [
        ("MATOML_LISTEN_PORT", moosefs_layout::port_for_metaloggers(cluster)),
        ("MATOCS_LISTEN_PORT", moosefs_layout::port_for_chunkservers(cluster)),
        ("MATOCL_LISTEN_PORT", master_client_port(cluster)),
    ];
    let conflict = view.facts.network.listeners.iter().find_map(|listener| {
        let process =
            listener.process.as_deref().filter(|process| !process.starts_with("mfsmaster"))?;
        let (key, port) = ports.iter().find(|(_, port)| *port == listener.port)?;
        // mfsmaster uses only IPv4 and can be bound to one address, in which case another program
        // may use the port on a different address.
        let can_coexist = listener.address.is_ipv6()
            || cluster.moosefs.master.contains_key(&key.replace("_PORT", "_HOST"));
        (listener.address.is_unspecified() || !can_coexist).then(|| StepRefusal {
            found: format!("port {port} of {name} is used by {process}, and mfsmaster needs it"),
            fix: format!(
                "stop that process, or set another {key} under moosefs.master in the inventory"
            ),
        })
    });

    let witness_port = cluster.ha.witness_port;
    let agent_conflict = view
        .facts
        .network
        .listeners
        .iter()
        .filter(|listener| listener.port == witness_port)
        .find_map(|listener| {
            let process = listener.process.as_deref()?;
            (listener.address.is_unspecified() || listener.address == view.node.address).then(
                || StepRefusal {
                    found: format!(
                        "port {witness_port} of {name} is used by {process}, and the HA agent \
                         needs it"
                    ),
                    fix: "stop that process, or set another ha.witness_port in the inventory"
                        .to_owned(),
                },
            )
        });
    conflict.or(agent_conflict).map_or(Ok(()), Err)
}

/// Plans `master-config`: writes `mfsmaster.cfg` and `mfstopology.cfg`, after checking that
/// mfsmaster could start with them.
pub(in crate::step) fn plan_master_config(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    check_data_path_unchanged(view)?;
    check_settings_allow_start(view)?;
    check_changelog_stays_on_volume(view)?;
    check_ports_free(view)?;

    let mut files = vec![render_master_cfg(view)?, render_topology_cfg(view)?];
    files.extend(render_ip_map_cfg(view)?);
    let mut actions = file::ensure_files(view, files)?;

    let is_rotating_code =
        view.cluster.moosefs.require_auth && auth_code::master_auth_code(view)?.is_none();
    if let Some(action) = actions
        .first_mut()
        .filter(|action| is_rotating_code && action.writes_file(moosefs_layout::MASTER_CFG))
    {
        action.title.push_str(", without an AUTH_CODE until every chunkserver has the new one");
    }

    clear_markers_if_master_stopped(view, &mut actions);
    let unchanged = if is_rotating_code {
        "no AUTH_CODE until every chunkserver has the new one"
    } else {
        "mfsmaster.cfg and mfstopology.cfg are correct"
    };
    Ok(StepOutcome::from_actions(actions, unchanged))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::ListeningSocket;
    use crate::inventory::model::{Rack, TopologyEntry};
    use crate::step::testing::{StepFixture, expect_refusal, planned_actions, render_outcome};

    #[test]
    fn masked_master_unit_is_refused() {
        let mut world = StepFixture::new();
        world.set_unit("node1", MASTER_UNIT, "inactive", "masked");
        assert!(
            render_outcome(&world.plan("node1", plan_disable_master_unit))
                .contains("`systemctl unmask moosefs-master`")
        );
        assert!(matches!(world.plan("node2", plan_disable_master_unit), StepOutcome::Actions(_)));
    }

    #[test]
    fn both_masters_get_the_same_files_once() {
        let mut world = StepFixture::new();
        world.cluster.moosefs.master.insert("ATIME_MODE".into(), "2".into());
        world
            .cluster
            .topology
            .push(TopologyEntry { network: "172.16.0.43".into(), switch: Rack::Number(2) });
        let two = world.plan("node2", plan_master_config);
        let one = world.apply_and_assert_converged("node1", plan_master_config);
        assert_eq!(one, two);
        insta::assert_snapshot!(render_outcome(&one));
    }

    #[test]
    fn changed_setting_sets_a_reload_or_restart_marker() {
        let mut world = StepFixture::new();
        world.plan_and_apply("node1", plan_master_config);
        world.add_process("node1", "mfsmaster");
        world.cluster.moosefs.master.insert("BACK_LOGS".into(), "60".into());

        let outcome = world.plan("node1", plan_master_config);
        let [action] = planned_actions(&outcome) else { unreachable!("{outcome:?}") };
        assert!(
            render_outcome(&outcome).contains("marks [\"moosefs-master:reload\"]")
                && render_outcome(&outcome).contains("BACK_LOGS = 60")
        );
        assert_eq!(action.title, "change /etc/mfs/mfsmaster.cfg");

        world.cluster.moosefs.master.insert("NICE_LEVEL".into(), "-5".into());
        assert!(
            render_outcome(&world.plan("node1", plan_master_config))
                .contains("marks [\"moosefs-master:restart\"]")
        );
    }

    /// At a reload mfsmaster keeps the previous value, so the error would first show at the next
    /// failover.
    #[test]
    fn no_master_gets_a_setting_with_which_it_does_not_start() {
        let mut world = StepFixture::new();
        world.plan_and_apply("node1", plan_master_config);
        world.add_process("node1", "mfsmaster");
        world.cluster.moosefs.master.insert("CHUNKS_SOFT_DEL_LIMIT".into(), "0".into());
        for node in ["node1", "node2"] {
            let outcome = world.plan(node, plan_master_config);
            assert_eq!(
                expect_refusal(&outcome).found,
                "mfsmaster does not start with CHUNKS_SOFT_DEL_LIMIT = 0"
            );
        }
        world.cluster.moosefs.master.insert("CHUNKS_SOFT_DEL_LIMIT".into(), "1".into());
        assert!(matches!(world.plan("node1", plan_master_config), StepOutcome::Actions(_)));
    }

    #[test]
    fn a_promoted_warm_process_is_not_switched_to_its_background_writer() {
        for (mode, is_promoted_warm, is_refused) in
            [("0", true, true), ("3", true, true), ("1", true, false), ("0", false, false)]
        {
            let mut world = StepFixture::new();
            world.cluster.moosefs.master.insert("CHANGELOG_SAVE_MODE".into(), mode.into());
            world.facts_mut("node2").ha_agent.is_master_promoted_warm = is_promoted_warm;
            for node in ["node1", "node2"] {
                let outcome = render_outcome(&world.plan(node, plan_master_config));
                assert_eq!(
                    outcome.contains("mfsmaster on node2 was promoted from a warm standby"),
                    is_refused,
                    "{outcome}"
                );
            }
        }
    }

    #[test]
    fn port_used_by_another_program_is_refused() {
        let mut world = StepFixture::new();
        let any = std::net::Ipv4Addr::UNSPECIFIED.into();
        let listener = |process: &str, port| ListeningSocket {
            address: any,
            port,
            process: Some(process.into()),
            pid: Some(7),
        };
        world.facts_mut("node2").network.listeners = vec![
            listener("sshd", 22),
            listener("mfsmaster", 9421),
            listener("rabbitmq_export", 9419),
        ];

        let outcome = world.plan("node2", plan_master_config);
        assert_eq!(
            expect_refusal(&outcome).found,
            "port 9419 of node2 is used by rabbitmq_export, and mfsmaster needs it"
        );

        world.cluster.moosefs.master.insert("MATOML_LISTEN_PORT".into(), "9519".into());
        assert!(matches!(world.plan("node2", plan_master_config), StepOutcome::Actions(_)));
        world.cluster.moosefs.master.clear();
        world.set_file("node2", HA_CONF, "NODE=node2\n", 0o600);
        assert!(
            matches!(world.plan("node2", plan_master_config), StepOutcome::Actions(_)),
            "it has the takeover"
        );
    }

    #[test]
    fn mfsmaster_runs_beside_a_program_at_another_address() {
        let mut world = StepFixture::new();
        let mut refuses = |address: &str, host: Option<&str>| {
            let address = address.parse().unwrap();
            world.facts_mut("node2").network.listeners = vec![ListeningSocket {
                address,
                port: 9419,
                process: Some("exporter".into()),
                pid: Some(7),
            }];
            world.cluster.moosefs.master = host
                .map(|host| ("MATOML_LISTEN_HOST".to_owned(), host.to_owned()))
                .into_iter()
                .collect();
            matches!(world.plan("node2", plan_master_config), StepOutcome::Refused(_))
        };

        assert!(
            refuses("127.0.0.1", None)
                && refuses("::", None)
                && refuses("0.0.0.0", Some("172.16.0.42"))
        );
        assert!(!refuses("::1", None) && !refuses("127.0.0.1", Some("172.16.0.42")));
    }

    /// The master would find no metadata there at its next start.
    #[test]
    fn a_master_is_never_pointed_at_another_directory() {
        let refusal =
            |world: &StepFixture| expect_refusal(&world.plan("node2", plan_master_config)).clone();
        let mut world = StepFixture::new();
        world.set_file("node1", moosefs_layout::MASTER_CFG, "DATA_PATH = /data/drbd/\n", 0o640);
        assert_eq!(
            refusal(&world).found,
            "mfsmaster on node1 keeps its metadata in /data/drbd, the inventory says /data/drbd/mfs"
        );

        world.set_file("node1", moosefs_layout::MASTER_CFG, "DATA_PATH = /data/drbd/meta\n", 0o640);
        assert_eq!(refusal(&world).fix, "set moosefs.data_dir to meta in the inventory");
        // A package's default configuration does not count until a master runs with it.
        world.set_file("node1", moosefs_layout::MASTER_CFG, "# DATA_PATH = /var/lib/mfs\n", 0o640);
        assert!(matches!(world.plan("node2", plan_master_config), StepOutcome::Actions(_)));

        world.add_process("node1", "mfsmaster");
        assert!(refusal(&world).found.contains("in /var/lib/mfs"));
        world.set_file("node1", moosefs_layout::MASTER_CFG, "DATA_PATH = /data/drbd/mfs\n", 0o640);
        assert!(matches!(world.plan("node2", plan_master_config), StepOutcome::Actions(_)));
    }

    #[test]
    fn another_program_on_the_witness_port_is_refused() {
        let mut world = StepFixture::new();
        world.add_listener("node1", world.cluster.ha.witness_port);
        world.facts_mut("node1").network.listeners[0].process = Some("exporter".to_owned());
        assert!(
            check_ports_free(&world.view("node1")).unwrap_err().fix.contains("ha.witness_port")
        );
    }
}

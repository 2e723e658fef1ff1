//! The port filter, which closes a server's ports to every source that does not need them. The
//! entry points are [`wanted_rules`] and the steps in [`STEPS`].
//!
//! It works the same with and without a firewall, because it consists of XFRM policies. A packet
//! must pass both.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;

use crate::fact::HostFacts;
use crate::fact::conversion::is_old_master;
use crate::fact::port_filter::{PortRule, installed_rules};
use crate::inventory::layout::port_filter::{CONFIG_FILE, FILES, SCRIPT, UNIT, UNIT_FILE};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::ports::{NodePort, PortService, node_ports};
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon::{self, script_command};
use crate::step::moosefs::departure::{self, NODE_REMOVED_REASON};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const FILTER_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-ports.sh");
const UNIT_TEXT: &str = include_str!("../../../playbooks/files/mfs-ports.service");

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "port-filter",
        description: "The node's ports admit only who needs them",
        plan: |view| plan_port_filter(view).into(),
    },
    StepDefinition {
        name: "port-filter-admit",
        description: "An installed port filter admits who needs the ports, and loses no source",
        plan: |view| plan_admission(view).into(),
    },
    StepDefinition {
        name: "removal-port-filter",
        description: "The node has no port filter",
        plan: |view| plan_removal(view, "the node has no port filter"),
    },
    StepDefinition {
        name: "convert-port-filter",
        description: "The ports of a new master admit only who needs them",
        plan: plan_filter_of_new_master,
    },
    StepDefinition {
        name: "convert-port-filter-undo",
        description: "A new master whose conversion is undone has no port filter",
        plan: plan_removal_from_new_master,
    },
];

/// Returns the node's ports with all sources that need them.
///
/// That includes the network of a chunkserver's storage address, because the inventory does not
/// say which addresses the clients have there.
pub fn needed_ports(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<NodePort> {
    let storage_network = |port: u16| {
        let address = node.address_for_port(cluster, port);
        let assigned = facts.network.addresses.iter().find(|own| own.address == address)?;
        let network = Ipv4Net::new(address, assigned.prefix).ok()?.trunc();
        (!network.contains(&node.address)).then_some(network)
    };

    let mut ports = node_ports(cluster, node);
    for port in ports.iter_mut().filter(|port| port.service == PortService::Chunks) {
        if let Some(network) = storage_network(port.number) {
            port.admit(network);
        }
    }
    ports
}

/// Returns the rules that the node's filter should have. A port that has left the inventory keeps
/// its rule while a daemon of MooseFS still listens on it.
pub fn wanted_rules(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<PortRule> {
    if !cluster.firewall {
        return Vec::new();
    }

    let needed = needed_ports(cluster, node, facts)
        .into_iter()
        .filter(|port| !(port.service == PortService::WebMonitor && cluster.moosefs.cgi_unfiltered))
        .map(|port| PortRule { port: port.number, sources: port.sources });
    let lingering = installed_rules(facts)
        .into_iter()
        .flatten()
        .filter(|rule| facts.port_filter.lingering_ports.contains(&rule.port));
    merge_rules(needed.chain(lingering))
}

/// Returns the installed rules with the wanted ports and sources added, or `None` if none is
/// missing.
pub fn widened_rules(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Option<Vec<PortRule>> {
    let installed = merge_rules(installed_rules(facts)?);
    let widened =
        merge_rules(wanted_rules(cluster, node, facts).into_iter().chain(installed.clone()));
    (widened != installed).then_some(widened)
}

/// Returns one rule for each port, sorted by port, with the sources of all its `rules`.
fn merge_rules(rules: impl IntoIterator<Item = PortRule>) -> Vec<PortRule> {
    let mut by_port: BTreeMap<u16, Vec<Ipv4Net>> = BTreeMap::new();
    for rule in rules {
        by_port.entry(rule.port).or_default().extend(rule.sources);
    }
    let merge = |(port, sources)| PortRule { port, sources: Ipv4Net::aggregate(&sources) };
    by_port.into_iter().map(merge).collect()
}

/// Plans `port-filter`: installs the filter and loads it, or removes it if no port needs it.
fn plan_port_filter(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if departure::stays_removed(view) {
        return Ok(StepOutcome::Unchanged(NODE_REMOVED_REASON.to_owned()));
    }
    if !view.cluster.firewall {
        return Ok(plan_removal(view, "with `firewall: no` mfsctl filters no port"));
    }
    let rules = wanted_rules(view.cluster, view.node, view.facts);
    if rules.is_empty() {
        return Ok(plan_removal(view, "no daemon of the cluster listens here"));
    }
    ensure_filter_is_supported(view)?;

    let files = vec![
        ManagedFile::new(SCRIPT, FILTER_SCRIPT).with_mode(0o755),
        ManagedFile::new(UNIT_FILE, UNIT_TEXT),
        ManagedFile::new(CONFIG_FILE, format_config(view.cluster, &rules)),
    ];
    let mut actions = file::ensure_files(view, files)?;
    if !actions.is_empty() || !view.facts.port_filter.is_loaded {
        actions.push(load_action(&rules));
    }

    actions.extend(daemon::daemon_reload_if_needed(view, &[UNIT], &actions));
    if !view.facts.units.get(UNIT).is_enabled() {
        actions
            .push(HostAction::run("load the port filter at boot", ["systemctl", "enable", UNIT]));
    }
    Ok(StepOutcome::from_actions(actions, format!("the filter covers {}", format_ports(&rules))))
}

/// Plans `port-filter-admit`: adds the missing ports and sources to a filter that is installed.
fn plan_admission(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let Some(rules) = widened_rules(view.cluster, view.node, view.facts) else {
        return Ok(StepOutcome::Unchanged("no port filter lacks a source".to_owned()));
    };

    let config = ManagedFile::new(CONFIG_FILE, format_config(view.cluster, &rules));
    let write = file::ensure_file(view, config)?;
    Ok(StepOutcome::Actions(write.into_iter().chain([load_action(&rules)]).collect()))
}

/// Deletes the filter's policies and files. The files go last, because the probe looks for policies
/// only while they exist.
fn plan_removal(view: &StepView, unchanged_reason: &str) -> StepOutcome {
    let mut actions = Vec::new();
    if view.facts.units.get(UNIT).is_enabled() && file::path_exists(view.facts, UNIT_FILE) {
        let disable = daemon::disable_and_stop_command(&[UNIT]);
        actions.push(HostAction::run("do not load the port filter at boot", disable));
    }
    if view.facts.port_filter.has_policies {
        let unload = script_command(FILTER_SCRIPT, &["unload"]);
        actions.push(HostAction::run("unload the port filter", unload));
    }

    if FILES.iter().any(|path| file::path_exists(view.facts, path)) {
        let copies = FILES.map(|path| format!("{path}{}", node_files::PREVIOUS_SUFFIX));
        let paths = copies.iter().map(String::as_str).chain(FILES);
        let delete = ["rm", "-f", "--"].into_iter().chain(paths);
        actions.push(HostAction::run("delete the files of the port filter", delete));
        actions
            .push(HostAction::run("reload systemd's unit files", ["systemctl", "daemon-reload"]));
    }
    StepOutcome::from_actions(actions, unchanged_reason)
}

/// Returns whether the node is a master of a conversion other than the single one that serves.
fn is_new_master(view: &StepView) -> bool {
    view.node.has_role(NodeRole::Master)
        && !view.facts.moosefs.is_running("mfsmaster")
        && !is_old_master(view.state, view.node)
}

/// Plans `convert-port-filter`. The old master's ports stay as they are while the conversion can be
/// undone.
fn plan_filter_of_new_master(view: &StepView) -> StepOutcome {
    if !is_new_master(view) {
        return StepOutcome::Unchanged("its ports are filtered after the conversion".to_owned());
    }
    plan_port_filter(view).into()
}

/// Plans `convert-port-filter-undo`. `remove-ha` runs the same stage, but keeps the filter, because
/// it keeps the daemons.
fn plan_removal_from_new_master(view: &StepView) -> StepOutcome {
    let undoes_conversion = view.options.single_master_directory.is_none();
    if undoes_conversion && is_new_master(view) {
        return plan_removal(view, "the node has no port filter");
    }
    StepOutcome::Unchanged("the port filter stays as it is".to_owned())
}

/// Refuses a node whose policies cannot be listed, rather than starting daemons with open ports.
fn ensure_filter_is_supported(view: &StepView) -> Result<(), StepRefusal> {
    let Some(reason) = &view.facts.port_filter.failure else { return Ok(()) };
    Err(StepRefusal {
        found: format!(
            "the ports of {} cannot be filtered, because `ip xfrm policy` fails: {reason}",
            view.node.name
        ),
        fix: "install iproute2 and the kernel module xfrm_user; or set `firewall: no` in the \
              inventory, and close the ports yourself (`mfsctl docs ports`)"
            .to_owned(),
    })
}

fn load_action(rules: &[PortRule]) -> HostAction {
    HostAction::run(format!("load the port filter: {}", format_ports(rules)), [SCRIPT, "load"])
}

fn format_ports(rules: &[PortRule]) -> String {
    rules.iter().map(|rule| rule.port.to_string()).collect::<Vec<_>>().join(", ")
}

/// Returns the content of the filter's configuration file.
pub fn format_config(cluster: &Cluster, rules: &[PortRule]) -> String {
    let mut text = format!(
        "# The port filter of the cluster {}, written by mfsctl.\n\
         # Each line has a TCP port and the networks that it admits. `mfs-ports load` applies them.\n",
        cluster.name
    );
    for rule in rules {
        let sources: String = rule.sources.iter().map(|source| format!(" {source}")).collect();
        text += &format!("{}{sources}\n", rule.port);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::InterfaceAddress;
    use crate::playbook::plan::PlanScope;
    use crate::step::testing::{
        STORAGE_NODE, StepFixture, action_titles, cluster_with_node3, expect_refusal,
        planned_actions, step_planner,
    };

    /// Returns the rules in the configuration that `outcome` writes.
    fn written_rules(outcome: &StepOutcome) -> Vec<&str> {
        let write = planned_actions(outcome).iter().find(|action| action.writes_file(CONFIG_FILE));
        let content = &write.unwrap().file().unwrap().content;
        content.lines().filter(|line| !line.starts_with('#')).collect()
    }

    /// Returns a cluster whose servers have their filters, and the export 10.8.0.0/16.
    fn filtered_cluster() -> StepFixture {
        let mut world = StepFixture::without_jobs();
        world.cluster.exports[0].network = "10.8.0.0/16".into();
        for server in ["node1", "node2", "node3", "node4", "node5"] {
            world.plan_and_apply(server, plan_port_filter);
        }
        world.load_port_filters();
        world
    }

    fn add_export(world: &mut StepFixture, network: &str) {
        let mut export = world.cluster.exports[0].clone();
        export.network = network.to_owned();
        world.cluster.exports.push(export);
    }

    #[test]
    fn a_new_master_gets_a_filter_for_all_its_ports() {
        let outcome = StepFixture::without_jobs().plan("node1", plan_port_filter);

        let masters = "172.16.0.41/32 172.16.0.42/32 172.16.0.47/32";
        assert_eq!(
            written_rules(&outcome),
            [
                format!("7788 {masters}"),
                format!("7799 {masters}"),
                format!("9419 {masters}"),
                "9420 172.16.0.43/32 172.16.0.44/31".to_owned(),
                "9421 172.16.0.0/24".to_owned(),
                format!("9425 {masters}"),
            ]
        );
        assert_eq!(
            action_titles(&outcome)[3..],
            [
                "load the port filter: 7788, 7799, 9419, 9420, 9421, 9425",
                "reload systemd's unit files",
                "load the port filter at boot"
            ]
        );
    }

    #[test]
    fn the_filter_precedes_the_packages() {
        let playbook = crate::playbook::load_embedded_playbook("provision").unwrap();
        let steps = Vec::from_iter(playbook.stages.iter().flat_map(|stage| &stage.steps));
        crate::step::testing::assert_in_order(&steps, &["firewall", "port-filter", "packages"]);
    }

    #[test]
    fn a_client_gets_no_filter() {
        assert_eq!(action_titles(&StepFixture::new().plan("node6", plan_port_filter)), [""; 0]);
    }

    #[test]
    fn flushed_policies_are_loaded_again() {
        let mut world = filtered_cluster();
        assert_eq!(action_titles(&world.plan("node3", plan_port_filter)), [""; 0]);

        world.facts_mut("node3").port_filter.is_loaded = false;
        assert_eq!(
            action_titles(&world.plan("node3", plan_port_filter)),
            ["load the port filter: 7799, 9422"]
        );
    }

    #[test]
    fn firewall_no_removes_the_filter() {
        let mut world = filtered_cluster();
        world.cluster.firewall = false;

        assert_eq!(
            action_titles(&world.plan("node3", plan_port_filter))[..3],
            [
                "do not load the port filter at boot",
                "unload the port filter",
                "delete the files of the port filter"
            ]
        );
    }

    #[test]
    fn a_kernel_without_xfrm_is_refused_unless_the_filter_is_off() {
        let mut world = StepFixture::new();
        world.facts_mut("node3").port_filter.failure = Some("Protocol not supported".into());
        expect_refusal(&world.plan("node3", plan_port_filter));

        world.cluster.firewall = false;
        assert!(matches!(world.plan("node3", plan_port_filter), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn each_instance_admits_the_storage_network() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(STORAGE_NODE));
        let address = [10, 1, 0, 43].into();
        let storage = InterfaceAddress { interface: "eth1".into(), address, prefix: 24 };
        world.facts_mut("node3").network.addresses.push(storage);

        let outcome = world.plan("node3", plan_port_filter);
        for port in [9422, 9522] {
            let rule = format!("{port} 10.1.0.0/24 172.16.0.0/24");
            assert!(written_rules(&outcome).contains(&rule.as_str()), "{port}");
        }
    }

    #[test]
    fn a_former_port_stays_filtered_while_its_daemon_listens() {
        let mut world = filtered_cluster();
        world.node_mut("node3").chunkserver.insert("CSSERV_LISTEN_PORT".into(), "9522".into());
        let ports = |world: &StepFixture| {
            let view = world.view("node3");
            format_ports(&wanted_rules(view.cluster, view.node, view.facts))
        };
        assert_eq!(ports(&world), "7799, 9522");

        world.facts_mut("node3").port_filter.lingering_ports.push(9422);
        assert_eq!(ports(&world), "7799, 9422, 9522");
    }

    #[test]
    fn an_admission_adds_sources_and_removes_none() {
        let mut world = filtered_cluster();
        world.cluster.exports[0].network = "10.7.0.5".into();

        let outcome = world.plan("node3", plan_admission);
        assert!(written_rules(&outcome)[1].starts_with("9422 10.7.0.5/32 10.8.0.0/16 "));
    }

    #[test]
    fn an_admission_leaves_nothing_for_provision() {
        let mut world = filtered_cluster();
        add_export(&mut world, "10.9.0.0/16");

        world.apply_and_assert_converged("node3", plan_admission);
        assert_eq!(action_titles(&world.plan("node3", plan_port_filter)), [""; 0]);
    }

    #[test]
    fn an_admission_installs_no_filter() {
        assert_eq!(action_titles(&StepFixture::new().plan("node3", plan_admission)), [""; 0]);
    }

    #[test]
    fn a_limited_run_first_updates_the_other_servers() {
        let admitting = |world: &StepFixture, scope: &PlanScope| {
            Vec::from_iter(world.plan_playbook("provision", scope).admitting_servers)
        };
        let mut world = filtered_cluster();
        let limited = PlanScope::for_hosts(["node5".to_owned()], &[]);
        assert_eq!(admitting(&world, &limited), [""; 0]);

        world.node_mut("node5").address = [172, 16, 0, 99].into();
        assert_eq!(admitting(&world, &limited), ["node1", "node2", "node3", "node4"]);
        assert_eq!(admitting(&world, &PlanScope::default()), [""; 0]);

        let skipping = PlanScope { skip: vec!["firewall".to_owned()], ..limited };
        assert_eq!(admitting(&world, &skipping), [""; 0]);
    }

    #[test]
    fn a_conversion_filters_only_the_master_that_does_not_serve_yet() {
        let mut world = StepFixture::new();
        world.add_process("node1", "mfsmaster");

        let step = step_planner("convert-port-filter");
        assert!(planned_actions(&world.plan("node1", step)).is_empty());
        assert!(!planned_actions(&world.plan("node2", step)).is_empty());
    }

    #[test]
    fn remove_ha_keeps_the_filter_that_an_undone_conversion_removes() {
        let mut world = filtered_cluster();
        let step = step_planner("convert-port-filter-undo");
        assert!(action_titles(&world.plan("node2", step)).contains(&"unload the port filter"));

        world.options.single_master_directory = Some("/var/lib/mfs".to_owned());
        assert!(planned_actions(&world.plan("node2", step)).is_empty());
    }
}

//! Checks the nodes against the requirements in the manual. The entry points are [`check_node`] and
//! [`check_clocks`].
//!
//! The steps check the other requirements while they plan: host names, disks, the distribution and
//! the CPU architecture.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::Serialize;

use super::preflight::CheckName;
use crate::fact::package_offers::PackageOffers;
use crate::fact::reachability::{PortReachability, ReachabilityByTarget};
use crate::fact::requirements::{Interference, RequirementFacts};
use crate::fact::system::{SelinuxState, SystemFacts};
use crate::inventory::layout::high_availability::is_witness;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::ports::{NodePort, PortService, node_ports};
use crate::step::StepView;
use crate::step::os::package::{can_install, missing_moosefs_packages};
use crate::step::os::repository::package_source_name;

/// The checks that can refuse a new cluster, unless the operator accepts them.
pub const BLOCKING_CHECKS: [CheckName; 6] = [
    CheckName::Programs,
    CheckName::Kernel,
    CheckName::FreeSpace,
    CheckName::Addresses,
    CheckName::Ports,
    CheckName::Packages,
];
const MIN_FREE_MIB: u64 = 200;
/// mfsmaster allocates 210 MB for an empty file system, and so does the trial of its configuration.
const MIN_MASTER_MEMORY_MIB: u64 = 512;
/// What an mfschunkserver without any chunk occupies, and what the system needs beside them.
const CHUNKSERVER_MEMORY_MIB: u64 = 150;
const SYSTEM_MEMORY_MIB: u64 = 100;
/// What the kernel leaves of 768 MiB, with which semodule is known to work.
const MIN_SEMODULE_MEMORY_MIB: u64 = 700;
const MAX_CLOCK_DIFFERENCE_SECS: f64 = 2.0;
/// How many chunkservers are tried from a node that is not a master, so that the number of attempts
/// grows linearly with the cluster.
const CHUNKSERVERS_PER_NODE: usize = 3;

/// A requirement that a node does not meet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct UnmetRequirement {
    pub name: CheckName,
    pub node: String,
    pub found: String,
    pub fix: String,
    /// Whether it refuses the run. Otherwise it is a warning.
    pub blocks: bool,
}

impl UnmetRequirement {
    pub fn warning(
        name: CheckName,
        node: &str,
        found: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { name, node: node.to_owned(), found: found.into(), fix: fix.into(), blocks: false }
    }

    fn blocking_if(self, blocks: bool) -> Self {
        Self { blocks, ..self }
    }
}

/// Returns whether `node` may reach the masters only in the network of the virtual IP, where their
/// addresses are unknown.
fn uses_separate_network(cluster: &Cluster, node: &Node) -> bool {
    cluster.vip.interface.is_some() && !node.has_role(NodeRole::Master)
}

/// Returns the nodes that identify `node` by its address: the masters and, for a master, the
/// witnesses.
pub fn route_destinations<'a>(
    cluster: &'a Cluster,
    node: &'a Node,
) -> impl Iterator<Item = &'a Node> {
    let is_destination = |other: &&Node| {
        other.has_role(NodeRole::Master)
            || (node.has_role(NodeRole::Master) && is_witness(cluster, other))
    };
    cluster
        .nodes
        .iter()
        .filter(|other| other.name != node.name)
        .filter(|_| !uses_separate_network(cluster, node))
        .filter(is_destination)
}

/// Returns the nodes and TCP ports to which `node` must be able to connect.
pub fn port_destinations<'a>(cluster: &'a Cluster, node: &Node) -> Vec<(&'a Node, u16)> {
    let is_master = node.has_role(NodeRole::Master);
    let others = cluster
        .nodes
        .iter()
        .cycle()
        .skip_while(|other| other.name != node.name)
        .take(cluster.nodes.len())
        .skip(1);
    let mut destinations = Vec::new();

    for other in others.clone().filter(|other| {
        is_master || (other.has_role(NodeRole::Master) && !uses_separate_network(cluster, node))
    }) {
        let is_used = |port: &NodePort| match port.service {
            PortService::Clients | PortService::Chunks => {
                is_master || node.has_role(NodeRole::Client)
            }
            _ => port.admits(node.address),
        };
        let ports = node_ports(cluster, other).into_iter().filter(is_used).map(|port| port.number);
        // The cluster works without its web monitor. Only for alerts must the masters reach the
        // storage network.
        let is_required = |port: &u16| {
            *port != cluster.moosefs.cgi_port
                && (other.address_for_port(cluster, *port) == other.address
                    || !cluster.notify.is_empty())
        };
        destinations.extend(ports.filter(is_required).map(|port| (other, port)));
    }

    if node.has_role(NodeRole::Client) || node.has_role(NodeRole::Chunkserver) {
        let servers = others
            .filter(|other| other.has_role(NodeRole::Chunkserver))
            .take(CHUNKSERVERS_PER_NODE);
        destinations.extend(
            servers.flat_map(Node::chunkservers).map(|server| (server.node, server.port())),
        );
    }
    destinations
}

/// Returns the requirements that `node` does not meet.
pub fn check_node(
    cluster: &Cluster,
    node: &Node,
    system: &SystemFacts,
    facts: &RequirementFacts,
) -> Vec<UnmetRequirement> {
    let mut unmet = check_machine(node, system, facts);
    if cluster.ha.watchdog && node.has_role(NodeRole::Master) && !facts.has_watchdog_device {
        let fix = "load its driver or `softdog`, also at boot in /etc/modules-load.d, or remove \
                   `ha.watchdog`";
        unmet.push(UnmetRequirement::warning(
            CheckName::Kernel,
            &node.name,
            "`ha.watchdog` is set, but /dev/watchdog is missing",
            fix,
        ));
    }

    if !facts.missing_programs.iter().any(|program| program == "ip") {
        unmet.extend(check_addresses(cluster, node, facts));
    }
    if node.has_role(NodeRole::Master) || node.has_role(NodeRole::Chunkserver) {
        unmet.extend(
            facts
                .interference
                .iter()
                .map(|interference| describe_interference(node, *interference)),
        );
    }
    unmet
}

fn check_machine(
    node: &Node,
    system: &SystemFacts,
    facts: &RequirementFacts,
) -> Vec<UnmetRequirement> {
    let mut unmet = Vec::new();
    let is_master = node.has_role(NodeRole::Master);
    let mut add = |name, blocks, found: String, fix: &str| {
        unmet.push(UnmetRequirement::warning(name, &node.name, found, fix).blocking_if(blocks))
    };
    let needs_policy_module = system.selinux == SelinuxState::WithoutModule
        && (is_master || node.has_role(NodeRole::Client));
    if needs_policy_module && system.memory >> 20 < MIN_SEMODULE_MEMORY_MIB {
        add(
            CheckName::Memory,
            false,
            "the node may have too little memory to load the SELinux policy module".to_owned(),
            "add memory or swap",
        );
    }

    for program in facts
        .missing_programs
        .iter()
        .filter(|program| needs_policy_module || *program != "semodule")
    {
        add(
            CheckName::Programs,
            is_master || program != "ip",
            format!("`{program}` is not installed"),
            "install it",
        );
    }

    let no_modules = facts
        .container
        .as_ref()
        .map(|kind| format!("it is a container ({kind}), which cannot load kernel modules"));
    if let Some(reason) = no_modules.or_else(|| {
        (!facts.has_module_support).then(|| "its kernel cannot load modules".to_owned())
    }) {
        if is_master && !facts.has_drbd {
            add(
                CheckName::Kernel,
                true,
                format!("a master needs DRBD, but {reason}"),
                "use a physical or a virtual machine",
            );
        }
        if !node.mounts.is_empty() && !facts.has_fuse_device {
            let fix = "load the module fuse on its host, and pass /dev/fuse to the container";
            add(CheckName::Kernel, true, format!("a client needs /dev/fuse, but {reason}"), fix);
        }
    }

    let (free_bytes, path) = (system.free_root, "/").min((system.free_var, "/var"));
    if free_bytes >> 20 < MIN_FREE_MIB {
        add(
            CheckName::FreeSpace,
            true,
            format!("{path} has {} MiB free", free_bytes >> 20),
            &format!("free {MIN_FREE_MIB} MiB on that file system"),
        );
    }

    if is_master && system.memory >> 20 < MIN_MASTER_MEMORY_MIB {
        let fix = format!(
            "give a master {MIN_MASTER_MEMORY_MIB} MiB, and 350 MiB more for each million files"
        );
        add(
            CheckName::Memory,
            false,
            format!("the node has {} MiB of memory", system.memory >> 20),
            &fix,
        );
    }

    // The kernel would kill the chunkserver that runs already.
    let chunkservers = node.chunkservers().count() as u64;
    let needed_mib = SYSTEM_MEMORY_MIB + chunkservers * CHUNKSERVER_MEMORY_MIB;
    if chunkservers > 1 && system.memory >> 20 < needed_mib {
        add(
            CheckName::Memory,
            true,
            format!(
                "the node has {} MiB of memory for {}",
                system.memory >> 20,
                crate::plural::format_count(chunkservers, "chunkserver")
            ),
            &format!("give it at least {needed_mib} MiB, or fewer instances"),
        );
    }
    unmet
}

/// Checks the node's address and its routes. Only a master blocks the run, because other nodes may
/// be behind NAT.
fn check_addresses(
    cluster: &Cluster,
    node: &Node,
    facts: &RequirementFacts,
) -> Vec<UnmetRequirement> {
    let address = node.address;
    let is_master = node.has_role(NodeRole::Master);
    let warning = |found: String, fix: &str| {
        UnmetRequirement::warning(CheckName::Addresses, &node.name, found, fix)
    };
    let Some(is_dynamic) = facts.is_dynamic_by_address.get(&address) else {
        return vec![
            warning(
                format!("no interface has its address {address}"),
                "correct its `address` in the inventory",
            )
            .blocking_if(is_master),
        ];
    };

    let fix = "configure it as a static address, or reserve it on the DHCP server";
    let mut unmet = Vec::from_iter(
        is_dynamic.then(|| warning(format!("its address {address} comes from DHCP"), fix)),
    );
    for other in route_destinations(cluster, node) {
        let name = &other.name;
        unmet.extend(match facts.routes.get(&other.address) {
            None if facts.is_dynamic_by_address.contains_key(&other.address) => {
                let fix = format!(
                    "remove that address from this node, or correct the `address` of {name} in the \
                     inventory"
                );
                Some(
                    warning(
                        format!("the node also has the address of {name} ({})", other.address),
                        &fix,
                    )
                    .blocking_if(is_master),
                )
            }
            None => Some(
                warning(
                    format!("the node has no route to {name} ({})", other.address),
                    "add a route",
                )
                .blocking_if(is_master),
            ),
            Some(route) if route.source != address => {
                let fix = "give all nodes their addresses in one network, and put the management \
                           address into `ssh.host`";
                let found = format!(
                    "the node reaches {name} from {} instead of its address {address}",
                    route.source
                );
                Some(warning(found, fix).blocking_if(is_master && is_witness(cluster, other)))
            }
            Some(route)
                if route.has_gateway
                    && is_master
                    && other.has_role(NodeRole::Master)
                    && cluster.vip.command.is_none() =>
            {
                let fix = "put both masters into one subnet, or set `vip.command`";
                Some(warning(
                    format!(
                        "the node reaches {name} through a router, so ARP cannot move the virtual \
                         IP"
                    ),
                    fix,
                ))
            }
            Some(_) => None,
        });
    }
    unmet
}

fn describe_interference(node: &Node, interference: Interference) -> UnmetRequirement {
    let (found, fix) = match interference {
        Interference::Fapolicyd => (
            "fapolicyd has no rule for the node program",
            "put `allow perm=any uid=0 : dir=/usr/local/lib/mfs-ha/` into \
             /etc/fapolicyd/rules.d/80-mfsctl.rules, and restart fapolicyd",
        ),
        Interference::AutomaticReboot => (
            "automatic updates reboot the node, possibly together with other nodes",
            "disable automatic reboots, and use `mfsctl reboot --if-needed`",
        ),
        Interference::DnfAutomatic => (
            "dnf-automatic would update and restart the cluster's services",
            "add `excludepkgs = moosefs-* keepalived *drbd*` to the section [base] of \
             /etc/dnf/automatic.conf",
        ),
    };
    UnmetRequirement::warning(CheckName::OtherSoftware, &node.name, found, fix)
}

/// Reports the ports that `node` could not reach. A refused connection passes, because nothing
/// listens yet.
pub fn check_ports(node: &Node, attempts: &ReachabilityByTarget) -> Vec<UnmetRequirement> {
    const OPEN_PORTS: &str =
        "open these ports in the firewalls on both nodes and between them (`mfsctl docs ports`)";

    let report = |result: PortReachability, cause: &str, fix: String| {
        let targets = attempts.iter().filter(|(_, actual)| **actual == result);
        let targets =
            Vec::from_iter(targets.map(|((address, port), _)| format!("{address}:{port}")));
        let found = format!("the node cannot connect to {}: {cause}", targets.join(", "));
        let unmet = UnmetRequirement::warning(CheckName::Ports, &node.name, found, fix);
        (!targets.is_empty()).then(|| unmet.blocking_if(true))
    };

    let after_timeout =
        format!("if one of the machines is overloaded, try again later; otherwise {OPEN_PORTS}");
    let timed_out = report(PortReachability::Timeout, "timed out", after_timeout);
    let rejected =
        report(PortReachability::Unreachable, "rejected, or no route", OPEN_PORTS.into());
    timed_out.into_iter().chain(rejected).collect()
}

/// Reports if the node cannot get its missing MooseFS packages. `offers` is the answer of the
/// inventory's package source, or the reason why there is none.
pub fn check_package_offers(
    view: &StepView,
    offers: Result<PackageOffers, String>,
) -> Option<UnmetRequirement> {
    let found = match offers {
        Ok(offers) => describe_unoffered_packages(view, &offers)?,
        Err(reason) => reason,
    };

    let fix = "set `moosefs.version` and `repositories.moosefs` to what the node can install \
               (`mfsctl docs where packages come from`)";
    let unmet = UnmetRequirement::warning(CheckName::Packages, &view.node.name, found, fix);
    Some(unmet.blocking_if(true))
}

/// Names the missing packages that cannot be installed, and the releases that would be installed
/// instead. Returns `None` if there are none.
fn describe_unoffered_packages(view: &StepView, offers: &PackageOffers) -> Option<String> {
    let mut unoffered = missing_moosefs_packages(view);
    unoffered.retain(|choice| !choice.split('|').any(|name| can_install(view, offers, name)));
    if unoffered.is_empty() {
        return None;
    }

    let names = unoffered.iter().flat_map(|choice| choice.split('|'));
    let others = BTreeSet::from_iter(names.flat_map(|name| offers.eligible_releases(name)));
    let instead = if others.is_empty() {
        String::new()
    } else {
        format!("; it would get {}", Vec::from_iter(others).join(" or "))
    };
    Some(format!(
        "the node cannot get {} of MooseFS {} from {}{instead}",
        unoffered.join(", ").replace('|', " or "),
        view.cluster.moosefs.version.as_str(),
        package_source_name(&view.cluster.repositories.moosefs)
    ))
}

/// Warns if two clocks certainly differ too much. `offsets` holds the range in which each node's
/// offset from the operator's clock lies.
pub fn check_clocks(offsets: &BTreeMap<String, RangeInclusive<f64>>) -> Option<UnmetRequirement> {
    let (ahead, ahead_by) = offsets.iter().max_by(|a, b| a.1.start().total_cmp(b.1.start()))?;
    let (behind, behind_by) = offsets.iter().min_by(|a, b| a.1.end().total_cmp(b.1.end()))?;
    let difference = ahead_by.start() - behind_by.end();
    let found = format!("its clock is at least {difference:.0} s ahead of the clock of {behind}");
    (difference > MAX_CLOCK_DIFFERENCE_SECS).then(|| {
        UnmetRequirement::warning(
            CheckName::Clocks,
            ahead,
            found,
            "run an NTP service on all nodes",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::requirements::Route;
    use crate::inventory::parse_inventory_text;
    use crate::step::testing::{INSTANCE_NODE, inventory_with_node3, reference_cluster};

    type Change = fn(&mut SystemFacts, &mut RequirementFacts);

    #[test]
    fn a_missing_watchdog_device_is_reported_only_where_it_is_needed() {
        for (is_wanted, name, has_watchdog_device, expected) in [
            (true, "node1", false, true),
            (false, "node1", false, false),
            (true, "node3", false, false),
            (true, "node1", true, false),
        ] {
            let mut cluster = reference_cluster();
            cluster.ha.watchdog = is_wanted;
            let facts = RequirementFacts { has_watchdog_device, ..RequirementFacts::default() };
            let unmet =
                check_node(&cluster, cluster.node(name).unwrap(), &SystemFacts::default(), &facts);
            assert_eq!(
                unmet.iter().any(|requirement| requirement.found.contains("/dev/watchdog")),
                expected
            );
        }
    }

    #[test]
    fn a_second_chunkserver_needs_memory_of_its_own() {
        let text = inventory_with_node3(INSTANCE_NODE);
        let cluster = parse_inventory_text("instances", &text).unwrap().cluster;
        let is_blocked = |name: &str, memory_mib: u64| {
            let system = SystemFacts { memory: memory_mib << 20, ..SystemFacts::default() };
            let unmet = check_machine(cluster.node(name).unwrap(), &system, &Default::default());
            unmet.iter().any(|unmet| unmet.name == CheckName::Memory && unmet.blocks)
        };

        assert!(is_blocked("node3", 320));
        assert!(!is_blocked("node3", 500));
        assert!(!is_blocked("node4", 320));
    }

    #[test]
    fn each_requirement_is_checked_for_the_roles_that_need_it() {
        let cases: [(&str, &str, Change); 12] = [
            ("node1", "", |_, _| {}),
            ("node1", "kernel blocks", |_, facts| facts.container = Some("lxc".into())),
            ("node6", "kernel blocks", |_, facts| facts.container = Some("lxc".into())),
            ("node6", "", |_, facts| {
                facts.container = Some("lxc".into());
                facts.has_fuse_device = true;
            }),
            ("node3", "", |_, facts| facts.container = Some("lxc".into())),
            ("node3", "programs blocks", |_, facts| facts.missing_programs.push("flock".into())),
            ("node3", "free-space blocks", |system, _| system.free_var = 199 << 20),
            ("node1", "memory warns", |system, _| system.memory = 300 << 20),
            ("node1", "addresses warns", |_, facts| {
                facts.is_dynamic_by_address.values_mut().for_each(|is_dynamic| *is_dynamic = true)
            }),
            ("node1", "addresses warns", |_, facts| {
                facts.routes.values_mut().for_each(|route| route.has_gateway = true)
            }),
            ("node1", "addresses blocks", |_, facts| {
                facts.routes.last_entry().unwrap().get_mut().source = [10, 9, 9, 9].into()
            }),
            ("node6", "addresses warns", |_, facts| facts.is_dynamic_by_address.clear()),
        ];

        let cluster = reference_cluster();
        for (index, (name, expected, change)) in cases.into_iter().enumerate() {
            let node = cluster.node(name).unwrap();
            let mut system = SystemFacts {
                memory: 1 << 30,
                free_root: 1 << 30,
                free_var: 1 << 30,
                ..SystemFacts::default()
            };
            let mut facts = RequirementFacts {
                has_module_support: true,
                is_dynamic_by_address: [(node.address, false)].into(),
                routes: route_destinations(&cluster, node)
                    .map(|to| (to.address, Route { source: node.address, has_gateway: false }))
                    .collect(),
                ..RequirementFacts::default()
            };

            change(&mut system, &mut facts);
            let describe = |unmet: &UnmetRequirement| {
                format!("{} {}", unmet.name, if unmet.blocks { "blocks" } else { "warns" })
            };
            assert_eq!(
                check_node(&cluster, node, &system, &facts)
                    .iter()
                    .map(describe)
                    .collect::<String>(),
                expected,
                "case {index}"
            );
        }
    }

    #[test]
    fn another_nodes_address_on_this_node_is_not_reported_as_a_missing_route() {
        let cluster = reference_cluster();
        let [node, peer] = ["node1", "node2"].map(|name| cluster.node(name).unwrap());
        let is_dynamic_by_address = [(node.address, false), (peer.address, false)].into();
        let facts = RequirementFacts { is_dynamic_by_address, ..RequirementFacts::default() };
        let unmet = check_node(&cluster, node, &SystemFacts::default(), &facts);
        let about_peer = unmet.iter().find(|unmet| unmet.found.contains("node2")).unwrap();
        assert!(
            about_peer.blocks && about_peer.found.contains("also has the address of node2"),
            "{}",
            about_peer.found
        );
    }

    #[test]
    fn a_node_tries_only_the_ports_of_its_roles() {
        let cluster = reference_cluster();
        let ports = |name| {
            port_destinations(&cluster, cluster.node(name).unwrap())
                .iter()
                .map(|(_, port)| *port)
                .collect::<Vec<_>>()
        };
        assert_eq!(ports("node6"), [9421, 9421, 9422, 9422, 9422]);
        assert!(
            ports("node1").contains(&7788)
                && ports("node1").contains(&cluster.ha.witness_port)
                && !ports("node3").contains(&9421)
        );
    }

    #[test]
    fn neither_a_slow_answer_nor_the_operators_clock_is_a_clock_difference() {
        let check = |second| {
            check_clocks(&[("a".to_owned(), 60.0..=61.0), ("b".to_owned(), second)].into())
                .map(|unmet| unmet.node)
        };
        assert_eq!(
            [check(50.0..=70.0), check(64.0..=65.0), check(0.0..=1.0)],
            [None, Some("b".into()), Some("a".into())]
        );
    }

    #[test]
    fn only_clients_and_chunkservers_need_the_storage_network() {
        let cluster = crate::step::testing::cluster_with_node3(crate::step::testing::STORAGE_NODE);
        let connects_to_node3 = |source: &str| {
            let destinations = port_destinations(&cluster, cluster.node(source).unwrap());
            destinations.iter().any(|(node, port)| node.name == "node3" && *port == 9522)
        };

        assert_eq!(["node1", "node5", "node8"].map(connects_to_node3), [false, true, true]);
    }

    #[test]
    fn masters_that_send_alerts_need_the_storage_network() {
        let mut cluster =
            crate::step::testing::cluster_with_node3(crate::step::testing::STORAGE_NODE);
        cluster.notify.to.push("ops@example.com".to_owned());

        let destinations = port_destinations(&cluster, cluster.node("node1").unwrap());

        assert!(destinations.iter().any(|(node, port)| node.name == "node3" && *port == 9522));
    }
}

//! Checks the names, addresses, roles, priorities, witnesses and ports of the nodes. Start with
//! [`check_names_and_addresses`].

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::NodesByName;
use crate::inventory::diagnostic::{DiagnosticCollector, Located, SourcePosition};
use crate::inventory::document::InventoryDocument;
use crate::inventory::layout::chunkserver::DEFAULT_PORT;
use crate::inventory::layout::moosefs::CLIENT_PORT;
use crate::inventory::merge::{self, MergedNode};
use crate::inventory::model::{
    CHUNKSERVER_PORT_KEY, LocatedSettings, MAX_WITNESSES, NodeRole, SUGGESTED_WITNESSES, VirtualIp,
};
use crate::inventory::reader::did_you_mean;
use crate::inventory::suggest::format_word_list;
use crate::plural::format_count;

const ONE_NODE_PER_MACHINE: &str =
    "for several chunkservers on one machine, list them under `instances:` of one node";

/// Checks that node names and addresses are unique, and that the virtual IP is unused and lies in
/// the masters' network.
pub fn check_names_and_addresses(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    let by_address = check_unique_addresses(nodes, diagnostics);
    check_unique_names(nodes, diagnostics);

    let Some(vip) = &doc.vip else { return };
    check_vip_name(vip, nodes, diagnostics);
    if let Some((name, _)) = by_address.get(&vip.value.address) {
        diagnostics.error(
            vip.at,
            format!("the vip {} is the address of node {name:?}", vip.value.address),
            "use a free address of the masters' network",
        );
    }
    check_vip_network(vip, nodes, diagnostics);
}

/// Checks that no two nodes share an address. Returns the node's name and the position for each
/// address.
fn check_unique_addresses<'n>(
    nodes: &'n [MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) -> BTreeMap<Ipv4Addr, (&'n str, SourcePosition)> {
    let mut by_address: BTreeMap<Ipv4Addr, (&str, SourcePosition)> = BTreeMap::new();
    let mut chunkserver_addresses = HashSet::new();
    for node in nodes {
        let Some(address) = &node.written.address else { continue };
        let is_second_chunkserver =
            node.has_role(NodeRole::Chunkserver) && !chunkserver_addresses.insert(address.value);
        let hint = if is_second_chunkserver {
            format!("give each machine its own address; {ONE_NODE_PER_MACHINE}")
        } else {
            "give each node its own address".to_owned()
        };

        for address in [address].into_iter().chain(&node.written.storage_address) {
            if let Some((other, at)) = by_address.insert(address.value, (node.name(), address.at)) {
                let place = diagnostics.format_position(at, address.at);
                diagnostics.error(
                    address.at,
                    format!("{} is also the address of node {other:?} ({place})", address.value),
                    &hint,
                );
            }
        }
    }
    by_address
}

/// Checks that no two node names differ only in case.
fn check_unique_names(nodes: &[MergedNode<'_>], diagnostics: &mut DiagnosticCollector) {
    let mut by_lowercase_name: HashMap<String, &MergedNode<'_>> = HashMap::new();
    for node in nodes {
        let other = *by_lowercase_name.entry(node.name().to_lowercase()).or_insert(node);
        if other.name() != node.name() {
            diagnostics.error(
                node.position(),
                format!("node name {:?} differs from {:?} only in case", node.name(), other.name()),
                "host names are case-insensitive: use another name",
            );
        }
    }
}

/// Checks that no node has the name of the virtual IP.
fn check_vip_name(
    vip: &Located<VirtualIp>,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    if let Some(node) = nodes.iter().find(|n| n.name() == vip.value.name) {
        diagnostics.error(
            node.position(),
            format!("node {:?} has the name of the vip", node.name()),
            "rename the node, or set vip.name",
        );
    }

    // This is only a warning, because existing inventories may have it. The masters know the names
    // of all nodes and can confuse the two.
    if let Some(node) = nodes
        .iter()
        .find(|n| n.name() != vip.value.name && n.name().eq_ignore_ascii_case(&vip.value.name))
    {
        let message = format!(
            "node {:?} has the name of the vip, {:?}: host names are case-insensitive",
            node.name(),
            vip.value.name
        );
        diagnostics.warn(node.position(), message, "rename the node, or set vip.name");
    }
}

/// Checks that the virtual IP is a host address in the network of both masters.
fn check_vip_network(
    vip: &Located<VirtualIp>,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    let Ok(network) = Ipv4Net::new(vip.value.address, vip.value.prefix) else { return };
    if vip.value.prefix < 31
        && [network.network(), network.broadcast()].contains(&vip.value.address)
    {
        diagnostics.error(
            vip.at,
            format!(
                "the vip {} is the network or broadcast address of its /{}",
                vip.value.address, vip.value.prefix
            ),
            "use a host address, or correct vip.prefix",
        );
    }

    // A /32 address is a network of its own.
    for node in nodes.iter().filter(|n| n.has_role(NodeRole::Master) && vip.value.prefix < 32) {
        let Some(address) = &node.written.address else { continue };
        if !network.contains(&address.value) {
            let message = format!(
                "the vip {}/{} is outside the network of master {:?} ({})",
                vip.value.address,
                vip.value.prefix,
                node.name(),
                address.value
            );
            diagnostics.error(
                vip.at,
                message,
                "the vip and both masters must be in the same network: correct the address or \
                 vip.prefix, which is 32 for a routed address",
            );
        }
    }
}

/// Warns about nodes that share one SSH endpoint, because a change to one of them also changes the
/// other's machine. It is only a warning, because existing inventories may describe a chunkserver
/// and a client on one machine in this way.
pub fn check_distinct_machines(nodes: &[MergedNode<'_>], diagnostics: &mut DiagnosticCollector) {
    let mut by_endpoint: BTreeMap<_, Vec<&MergedNode<'_>>> = BTreeMap::new();
    for node in nodes {
        let ssh = &node.layer.ssh;
        let address = node.written.address.as_ref().map(|a| a.value.to_string());
        let Some(host) = ssh.host.as_ref().map(|host| host.to_lowercase()).or(address) else {
            continue;
        };
        // A gateway can tell its machines apart by the login name.
        by_endpoint
            .entry((host, ssh.port, &ssh.user, &ssh.jump, &ssh.netns))
            .or_default()
            .push(node);
    }

    for ((host, ..), same) in &by_endpoint {
        // Duplicate addresses have already been reported.
        if let [_, second, ..] = same.as_slice()
            && same.iter().any(|n| n.layer.ssh.host.is_some())
        {
            let names: Vec<&str> = same.iter().map(|n| n.name()).collect();
            let chunkservers = same.iter().filter(|n| n.has_role(NodeRole::Chunkserver)).count();
            let mut hint =
                "merge them into one node, or give each its own `ssh: {host: …}`; for a \
                            jump host, use `ssh: {jump: …}`"
                    .to_owned();
            if chunkservers > 1 {
                hint += &format!("; {ONE_NODE_PER_MACHINE}");
            }

            diagnostics.warn(
                second.position(),
                format!(
                    "mfsctl connects to one machine, {host}, for several nodes: {}",
                    format_word_list(&names)
                ),
                hint,
            );
        }
    }
}

/// Checks that each group lists only existing nodes, and each of them once.
pub fn check_groups(
    doc: &InventoryDocument,
    names: &NodesByName<'_>,
    diagnostics: &mut DiagnosticCollector,
) {
    for group in &doc.groups {
        check_node_references(&group.nodes, &format!("group {:?}", group.name), names, diagnostics);
    }
}

/// Checks that every name in a list refers to a node and occurs only once. `label` names the list
/// in messages.
pub fn check_node_references(
    references: &[Located<String>],
    label: &str,
    names: &NodesByName<'_>,
    diagnostics: &mut DiagnosticCollector,
) {
    let mut seen = HashSet::new();
    for name in references {
        if !names.contains_key(name.value.as_str()) {
            let hint = if diagnostics.has_many_errors() {
                String::new()
            } else {
                did_you_mean(&name.value, &names_in_file_order(names))
            };
            diagnostics.error(
                name.at,
                format!("{label} names an unknown node {:?}", name.value),
                hint,
            );
        } else if !seen.insert(&name.value) {
            diagnostics.error(
                name.at,
                format!("{label} names node {:?} twice", name.value),
                "keep one",
            );
        }
    }
}

/// Returns the node names in the order in which the inventory lists them.
fn names_in_file_order<'n>(names: &NodesByName<'n>) -> Vec<&'n str> {
    let mut all: Vec<&&MergedNode<'_>> = names.values().collect();
    all.sort_by_key(|n| n.position());
    all.into_iter().map(|n| n.name()).collect()
}

/// Checks that every node has a role, that there are exactly two masters and at least one
/// chunkserver, and that tenants have a client. Warns if there is no metalogger.
pub fn check_roles(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    let start = doc.nodes_at;
    for node in nodes.iter().filter(|n| n.roles.is_empty() && !n.layer.has_invalid_roles) {
        diagnostics.error(
            node.position(),
            format!("node {:?} has no roles", node.name()),
            "add `roles: [...]` with one or more of master, metalogger, chunkserver, client",
        );
    }

    if nodes.is_empty() && diagnostics.is_error_free() {
        diagnostics.error(start, "no nodes", "write `NAME: {address: …, roles: […]}` lines");
    }
    if nodes.is_empty() || nodes.iter().any(|n| n.layer.has_invalid_roles) {
        return;
    }

    let masters: Vec<&MergedNode<'_>> =
        nodes.iter().filter(|n| n.has_role(NodeRole::Master)).collect();
    let two = "give exactly two nodes the role master";
    if masters.len() < 2 {
        diagnostics.error(start, format!("{} of two masters", masters.len()), two);
    } else if let Some(third) = masters.get(2) {
        let names: Vec<&str> = masters.iter().map(|m| m.name()).collect();
        diagnostics.error(
            third.position(),
            format!("{} masters: {}", names.len(), names.join(", ")),
            two,
        );
    }

    match nodes.iter().filter(|n| n.has_role(NodeRole::Chunkserver)).count() {
        0 => diagnostics.error(
            start,
            "no chunkserver: there is no place to store data",
            "give at least one node the role chunkserver",
        ),
        1 => diagnostics.warn(
            start,
            "one chunkserver: every file has a single replica, which is lost with that machine",
            "give the masters the role chunkserver too, or add chunkservers",
        ),
        _ => {}
    }

    if !nodes.iter().any(|n| n.has_role(NodeRole::Metalogger)) {
        diagnostics.warn(
            start,
            "no metalogger: there is no continuous copy of the metadata outside the volume",
            "give the masters the role metalogger too",
        );
    }

    if !doc.tenants.is_empty() && !nodes.iter().any(|n| n.has_role(NodeRole::Client)) {
        diagnostics.error(
            start,
            "tenants need a client: mfsctl creates their directories through it",
            "give a node the role client",
        );
    }
}

/// Warns about a priority, mounts or disks on a node that lacks the role which uses them.
pub fn check_settings_without_role(
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    for node in nodes.iter().filter(|n| !n.roles.is_empty()) {
        let priority = node.layer.priority.as_ref().map(|p| p.at);
        let layer = &node.written.layer;
        let mounts = layer.mounts.iter().flatten().next().map(|m| m.at);
        let disks = layer.disks.iter().flatten().next().map(|d| d.at);
        let instances = layer.instances.iter().flatten().next().map(|instance| instance.name.at);
        for (role, written, key, have, fix) in [
            (NodeRole::Master, priority, "priority", "has", "remove it"),
            (NodeRole::Client, mounts, "mounts", "have", "remove them, or add the role"),
            (NodeRole::Chunkserver, disks, "disks", "have", "remove them, or add the role"),
            (NodeRole::Chunkserver, instances, "instances", "have", "remove them, or add the role"),
        ] {
            if let Some(at) = written.filter(|_| !node.has_role(role)) {
                diagnostics.warn(
                    at,
                    format!(
                        "{key} of node {:?} {have} no effect: it is not a {}",
                        node.name(),
                        role.as_str()
                    ),
                    fix,
                );
            }
        }
    }
}

/// Checks that the preferred master is a master and that the two masters have different priorities.
pub fn check_priorities(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    let masters: Vec<&str> =
        nodes.iter().filter(|n| n.has_role(NodeRole::Master)).map(MergedNode::name).collect();
    let broken = nodes.iter().any(|n| n.layer.has_invalid_roles);
    if let Some(preferred) =
        doc.preferred.as_ref().filter(|p| !broken && !masters.contains(&p.value.as_str()))
    {
        diagnostics.error(
            preferred.at,
            format!("masters.preferred names {:?}, which is not a master", preferred.value),
            format!("masters: {}", masters.join(", ")),
        );
    }

    let both: Vec<(&MergedNode<'_>, Option<u8>)> = nodes
        .iter()
        .zip(merge::effective_priorities(doc, nodes))
        .filter(|(_, p)| p.is_some())
        .collect();

    // Default priorities are equal only if `preferred` is wrong, which has already been reported.
    if let [(a, first), (b, second)] = both.as_slice()
        && first == second
        && [a, b].iter().any(|n| n.layer.priority.is_some())
    {
        let at =
            b.layer.priority.as_ref().or(a.layer.priority.as_ref()).map_or(b.position(), |p| p.at);
        diagnostics.error(
            at,
            format!("masters {:?} and {:?} have the same priority", a.name(), b.name()),
            "the higher priority is the preferred master: use different numbers",
        );
    }
}

/// Checks that the witnesses exist, are not masters, are not too many and have a secret. Warns if
/// there are none, or if an even number above two is listed.
pub fn check_witnesses(
    doc: &InventoryDocument,
    names: &NodesByName<'_>,
    witnesses: &[String],
    diagnostics: &mut DiagnosticCollector,
) {
    let written = doc.ha.witnesses.as_deref().unwrap_or_default();
    check_node_references(written, "ha.witnesses", names, diagnostics);
    for witness in written {
        if names.get(witness.value.as_str()).is_some_and(|n| n.has_role(NodeRole::Master)) {
            diagnostics.error(
                witness.at,
                format!("master {:?} cannot be a witness", witness.value),
                "witnesses decide between the masters: use chunkservers or metaloggers",
            );
        }
    }

    let at = written.first().map_or(doc.ha_at, |w| w.at);
    if !witnesses.is_empty() && !doc.ha.has_secret_key {
        diagnostics.error(
            doc.ha_at,
            "missing key \"witness_secret\" in ha",
            "the masters authenticate to the witnesses with it: any random text of 8 to 128 \
             characters",
        );
    }

    if names.is_empty() || names.values().any(|n| n.layer.has_invalid_roles) {
        return;
    }
    if witnesses.len() > MAX_WITNESSES {
        let message = format!(
            "{} the limit of {MAX_WITNESSES}",
            format_count(witnesses.len(), "witness exceeds")
        );
        let hint = format!(
            "name a few in different racks, as in `witnesses: [{}]` under ha",
            witnesses[..SUGGESTED_WITNESSES].join(", ")
        );
        diagnostics.error(at, message, hint);
    } else if witnesses.is_empty() {
        let message = "no witnesses: there is no automatic failover when the active master fails";
        diagnostics.warn(at, message, "add a chunkserver or a metalogger that is not a master");
    } else if !written.is_empty() && witnesses.len() > 2 && witnesses.len().is_multiple_of(2) {
        let message = format!(
            "{} witnesses: an even number is not safer than one witness fewer",
            witnesses.len()
        );
        diagnostics.warn(at, message, "name an odd number in ha.witnesses");
    }
}

/// Checks that no two services on a node listen on the same port.
pub fn check_ports(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    witnesses: &[String],
    diagnostics: &mut DiagnosticCollector,
) {
    let witnesses: HashSet<&str> = witnesses.iter().map(String::as_str).collect();
    let snapshots = doc.jobs.snapshots.iter();
    let copy_nodes = snapshots.filter_map(|snapshot| merge::effective_copy_node(snapshot, nodes));
    let mut job_nodes: HashSet<String> = copy_nodes.map(|node| node.name().to_owned()).collect();
    job_nodes.extend(merge::effective_backup_nodes(doc, nodes));

    for node in nodes {
        let mut used: Vec<(u16, String, SourcePosition)> = Vec::new();
        // If `ssh.host` is set, the SSH port may belong to a port forwarder.
        if node.layer.ssh.host.is_none() {
            used.push((node.layer.ssh.port.unwrap_or(22), "ssh".to_owned(), node.position()));
        }

        let mut take = |port: u16,
                        service: &str,
                        at: SourcePosition,
                        diagnostics: &mut DiagnosticCollector| {
            if let Some((_, other, _)) = used.iter().find(|(p, _, _)| *p == port) {
                let message = format!(
                    "port {port} is used twice on node {:?}: {other} and {service}",
                    node.name()
                );
                diagnostics.error(at, message, "give one of them another port");
            }
            used.push((port, service.to_owned(), at));
        };

        if node.has_role(NodeRole::Master) {
            let settings = doc.moosefs.as_ref().map(|m| &m.master);
            for (key, default_port, service) in [
                ("MATOML_LISTEN_PORT", 9419, "master (metaloggers)"),
                ("MATOCS_LISTEN_PORT", 9420, "master (chunkservers)"),
                ("MATOCL_LISTEN_PORT", CLIENT_PORT, "master (clients)"),
            ] {
                let (port, at) = listen_port(settings, key, default_port, node.position());
                take(port, service, at, diagnostics);
            }

            if let Some(moosefs) = &doc.moosefs {
                take(
                    moosefs.values.cgi_port,
                    "web monitor (cgi_port)",
                    moosefs.cgi_port_at,
                    diagnostics,
                );
            }

            if let Some(drbd) = &doc.drbd {
                take(drbd.value.port, "drbd", drbd.at, diagnostics);
            }
        }

        if node.has_default_chunkserver() {
            let settings = Some(&node.layer.chunkserver);
            let (port, at) =
                listen_port(settings, CHUNKSERVER_PORT_KEY, DEFAULT_PORT, node.position());
            take(port, "chunkserver", at, diagnostics);
        }
        for instance in node.instances() {
            if let Some(port) = instance.settings.get(CHUNKSERVER_PORT_KEY) {
                let service = format!("instance {}", instance.name.value);
                take(port.value.parse().unwrap_or(DEFAULT_PORT), &service, port.at, diagnostics);
            }
        }

        // The HA agent of a master answers its peer on the witness port.
        if witnesses.contains(node.name()) || node.has_role(NodeRole::Master) {
            take(doc.ha.values.witness_port, "witness", doc.ha.port_at, diagnostics);
        }
        if node.has_role(NodeRole::Master) || job_nodes.contains(node.name()) {
            take(doc.jobs.port, "jobs", doc.jobs_at, diagnostics);
        }
    }
}

/// Returns the port that the setting `key` configures and its position, or `default_port` and `at`
/// if it is not set.
fn listen_port(
    settings: Option<&LocatedSettings>,
    key: &str,
    default_port: u16,
    at: SourcePosition,
) -> (u16, SourcePosition) {
    match settings.and_then(|s| s.get(key)) {
        Some(set) => (set.value.parse().unwrap_or(default_port), set.at),
        None => (default_port, at),
    }
}

//! Names, addresses, roles, priorities, witnesses and ports.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::Names;
use crate::inventory::diagnostic::{Findings, Placed, Pos};
use crate::inventory::document::Document;
use crate::inventory::layout::moosefs::CLIENT_PORT;
use crate::inventory::merge::{self, MergedNode};
use crate::inventory::model::{PlacedSettings, Role};
use crate::inventory::reader::did_you_mean;
use crate::inventory::suggest::listed;

/// Addresses are unique, the VIP is free and inside the masters' network.
pub fn names_and_addresses(doc: &Document, nodes: &[MergedNode<'_>], findings: &mut Findings) {
    let mut seen: BTreeMap<Ipv4Addr, (&str, Pos)> = BTreeMap::new();
    for node in nodes {
        let Some(address) = &node.part.address else { continue };
        if let Some((other, at)) = seen.insert(address.value, (node.name(), address.at)) {
            let place = findings.place(at, address.at);
            findings.error(
                address.at,
                format!("{} is also the address of node {other:?} ({place})", address.value),
                "each node has an address of its own",
            );
        }
    }
    let mut lower: HashMap<String, &MergedNode<'_>> = HashMap::new();
    for node in nodes {
        let other = *lower.entry(node.name().to_lowercase()).or_insert(node);
        if other.name() != node.name() {
            findings.error(
                node.at(),
                format!("node name {:?} differs from {:?} only by capitals", node.name(), other.name()),
                "host names ignore capitals: use another name",
            );
        }
    }
    let Some(vip) = &doc.vip else { return };
    if let Some(node) = nodes.iter().find(|n| n.name() == vip.value.name) {
        findings.error(node.at(), format!("node {:?} has the name of the vip", node.name()), "rename the node, or set vip.name");
    }
    // Earlier inventories may have it: the masters, which know the names of all nodes, can take one for the other.
    if let Some(node) = nodes.iter().find(|n| n.name() != vip.value.name && n.name().eq_ignore_ascii_case(&vip.value.name)) {
        let message = format!("node {:?} has the name of the vip, {:?}: host names ignore capitals", node.name(), vip.value.name);
        findings.warn(node.at(), message, "rename the node, or set vip.name");
    }
    if let Some((name, _)) = seen.get(&vip.value.address) {
        findings.error(
            vip.at,
            format!("the vip {} is the address of node {name:?}", vip.value.address),
            "use a free address of the masters' network",
        );
    }
    let Ok(network) = Ipv4Net::new(vip.value.address, vip.value.prefix) else { return };
    if vip.value.prefix < 31 && [network.network(), network.broadcast()].contains(&vip.value.address) {
        findings.error(
            vip.at,
            format!("the vip {} is the network or broadcast address of its /{}", vip.value.address, vip.value.prefix),
            "use a host address, or correct vip.prefix",
        );
    }
    // One of 32 is a network of its own.
    for node in nodes.iter().filter(|n| n.is(Role::Master) && vip.value.prefix < 32) {
        let Some(address) = &node.part.address else { continue };
        if !network.contains(&address.value) {
            let message = format!(
                "the vip {}/{} is outside the network of master {:?} ({})",
                vip.value.address,
                vip.value.prefix,
                node.name(),
                address.value
            );
            findings.error(vip.at, message, "the vip and both masters share one network: correct the address or vip.prefix");
        }
    }
}

/// Warns of nodes that are reached at one place: whatever is done to one of them is done to the other's machine. Earlier inventories may
/// have it for a chunkserver and a client on one machine.
pub fn machines(nodes: &[MergedNode<'_>], findings: &mut Findings) {
    let mut reached: BTreeMap<_, Vec<&MergedNode<'_>>> = BTreeMap::new();
    for node in nodes {
        let ssh = &node.layer.ssh;
        let own = node.part.address.as_ref().map(|a| a.value.to_string());
        let Some(host) = ssh.host.as_ref().map(|host| host.to_lowercase()).or(own) else { continue };
        // A gateway can tell its machines apart by the login name.
        reached.entry((host, ssh.port, &ssh.user, &ssh.jump, &ssh.netns)).or_default().push(node);
    }
    for ((host, ..), same) in &reached {
        // Addresses that are there twice were told of.
        if let [_, second, ..] = same.as_slice()
            && same.iter().any(|n| n.layer.ssh.host.is_some())
        {
            let names: Vec<&str> = same.iter().map(|n| n.name()).collect();
            findings.warn(
                second.at(),
                format!("mfsctl connects to one machine, {host}, for several nodes: {}", listed(&names)),
                "make one node of them, or give each its own `ssh: {host: …}`; a machine on the way to the nodes is `ssh: {jump: …}`",
            );
        }
    }
}

/// Groups name existing nodes, each once.
pub fn groups(doc: &Document, names: &Names<'_>, findings: &mut Findings) {
    for group in &doc.groups {
        known_nodes(&group.nodes, &format!("group {:?}", group.name), names, findings);
    }
}

/// Every name is a node's; none is there twice.
pub fn known_nodes(written: &[Placed<String>], what: &str, names: &Names<'_>, findings: &mut Findings) {
    let mut seen = HashSet::new();
    for name in written {
        if !names.contains_key(name.value.as_str()) {
            let hint = if findings.full() { String::new() } else { did_you_mean(&name.value, &in_order(names)) };
            findings.error(name.at, format!("{what} names an unknown node {:?}", name.value), hint);
        } else if !seen.insert(&name.value) {
            findings.error(name.at, format!("{what} names node {:?} twice", name.value), "keep one");
        }
    }
}

fn in_order<'n>(names: &Names<'n>) -> Vec<&'n str> {
    let mut all: Vec<&&MergedNode<'_>> = names.values().collect();
    all.sort_by_key(|n| n.at());
    all.into_iter().map(|n| n.name()).collect()
}

/// Two masters exactly; something to store data on; roles for everybody.
pub fn roles(doc: &Document, nodes: &[MergedNode<'_>], findings: &mut Findings) {
    let start = doc.nodes_at;
    for node in nodes.iter().filter(|n| n.roles.is_empty() && !n.layer.roles_broken) {
        findings.error(
            node.at(),
            format!("node {:?} has no roles", node.name()),
            "add `roles: [...]` with one or more of master, metalogger, chunkserver, client",
        );
    }
    if nodes.is_empty() && findings.clean() {
        findings.error(start, "no nodes", "write `NAME: {address: …, roles: […]}` lines");
    }
    if nodes.is_empty() || nodes.iter().any(|n| n.layer.roles_broken) {
        return;
    }
    let masters: Vec<&MergedNode<'_>> = nodes.iter().filter(|n| n.is(Role::Master)).collect();
    let two = "give exactly two nodes the role master";
    if masters.len() < 2 {
        findings.error(start, format!("{} of two masters", masters.len()), two);
    } else if let Some(third) = masters.get(2) {
        let names: Vec<&str> = masters.iter().map(|m| m.name()).collect();
        findings.error(third.at(), format!("{} masters: {}", names.len(), names.join(", ")), two);
    }
    if !nodes.iter().any(|n| n.is(Role::Chunkserver)) {
        findings.error(start, "no chunkserver: there is no place to store data", "give at least one node the role chunkserver");
    }
    if !nodes.iter().any(|n| n.is(Role::Metalogger)) {
        findings.warn(
            start,
            "no metalogger: there is no continuous copy of the metadata outside the volume",
            "give the masters the role metalogger too",
        );
    }
    if !doc.tenants.is_empty() && !nodes.iter().any(|n| n.is(Role::Client)) {
        findings.error(start, "tenants need a client: mfsctl creates their folders through it", "give a node the role client");
    }
}

/// Warns of settings for a role that a node does not have.
pub fn without_role(nodes: &[MergedNode<'_>], findings: &mut Findings) {
    for node in nodes.iter().filter(|n| !n.roles.is_empty()) {
        let (priority, layer) = (node.layer.priority.as_ref().map(|p| p.at), &node.part.layer);
        let mounts = layer.mounts.iter().flatten().next().map(|m| m.at);
        let disks = layer.disks.iter().flatten().next().map(|d| d.at);
        for (role, written, what, have, fix) in [
            (Role::Master, priority, "priority", "has", "remove it"),
            (Role::Client, mounts, "mounts", "have", "remove them, or add the role"),
            (Role::Chunkserver, disks, "disks", "have", "remove them, or add the role"),
        ] {
            if let Some(at) = written.filter(|_| !node.is(role)) {
                findings.warn(at, format!("{what} of node {:?} {have} no effect: it is not a {}", node.name(), role.word()), fix);
            }
        }
    }
}

/// The preferred master exists, and the two priorities differ.
pub fn priorities(doc: &Document, nodes: &[MergedNode<'_>], findings: &mut Findings) {
    let masters: Vec<&str> = nodes.iter().filter(|n| n.is(Role::Master)).map(MergedNode::name).collect();
    let broken = nodes.iter().any(|n| n.layer.roles_broken);
    if let Some(preferred) = doc.preferred.as_ref().filter(|p| !broken && !masters.contains(&p.value.as_str())) {
        findings.error(
            preferred.at,
            format!("masters.preferred names {:?}, which is not a master", preferred.value),
            format!("masters: {}", masters.join(", ")),
        );
    }
    let both: Vec<(&MergedNode<'_>, Option<u8>)> = nodes.iter().zip(merge::priorities(doc, nodes)).filter(|(_, p)| p.is_some()).collect();
    // Where none is written, they are equal only because of a wrong `preferred`, which was told of.
    if let [(a, first), (b, second)] = both.as_slice()
        && first == second
        && [a, b].iter().any(|n| n.layer.priority.is_some())
    {
        let at = b.layer.priority.as_ref().or(a.layer.priority.as_ref()).map_or(b.at(), |p| p.at);
        findings.error(
            at,
            format!("masters {:?} and {:?} have the same priority", a.name(), b.name()),
            "the higher priority is the preferred master: use different numbers",
        );
    }
}

/// Witnesses exist, are not masters, share a secret, and are enough for a majority.
pub fn witnesses(doc: &Document, names: &Names<'_>, witnesses: &[String], findings: &mut Findings) {
    let written = doc.ha.witnesses.as_deref().unwrap_or_default();
    known_nodes(written, "ha.witnesses", names, findings);
    for witness in written {
        if names.get(witness.value.as_str()).is_some_and(|n| n.is(Role::Master)) {
            findings.error(
                witness.at,
                format!("master {:?} cannot be a witness", witness.value),
                "witnesses decide between the masters: use chunkservers or metaloggers",
            );
        }
    }
    let at = written.first().map_or(doc.ha_at, |w| w.at);
    if !witnesses.is_empty() && !doc.ha.secret_written {
        findings.error(
            doc.ha_at,
            "missing key \"witness_secret\" in ha",
            "the masters authenticate to the witnesses with it: any random text of 8 to 128 characters",
        );
    }
    if names.is_empty() || names.values().any(|n| n.layer.roles_broken) {
        return;
    }
    if witnesses.is_empty() {
        let message = "no witnesses: when the active master fails, the standby never takes over by itself";
        findings.warn(at, message, "add three chunkservers, or metaloggers that are not masters");
    } else if witnesses.len() < 3 {
        let found = if witnesses.len() == 1 { "1 witness" } else { "2 witnesses" };
        let message = format!("{found} for the takeover, three are needed to survive the loss of one");
        findings.warn(at, message, "add chunkservers, or metaloggers that are not masters");
    } else if !written.is_empty() && witnesses.len().is_multiple_of(2) {
        let message = format!("{} witnesses: an even number is not safer than one witness fewer", witnesses.len());
        findings.warn(at, message, "name an odd number in ha.witnesses");
    }
}

/// No two services of a node listen on one port.
pub fn ports(doc: &Document, nodes: &[MergedNode<'_>], witnesses: &[String], findings: &mut Findings) {
    let witnesses: HashSet<&str> = witnesses.iter().map(String::as_str).collect();
    for node in nodes {
        let mut used: Vec<(u16, String, Pos)> = Vec::new();
        // With a host of its own the port may be that of a forwarder.
        if node.layer.ssh.host.is_none() {
            used.push((node.layer.ssh.port.unwrap_or(22), "ssh".to_owned(), node.at()));
        }
        let mut take = |port: u16, service: &str, at: Pos, findings: &mut Findings| {
            if let Some((_, other, _)) = used.iter().find(|(p, _, _)| *p == port) {
                let message = format!("port {port} is used twice on node {:?}: {other} and {service}", node.name());
                findings.error(at, message, "give one of them another port");
            }
            used.push((port, service.to_owned(), at));
        };
        if node.is(Role::Master) {
            let settings = doc.moosefs.as_ref().map(|m| &m.master);
            for (key, usual, service) in [
                ("MATOML_LISTEN_PORT", 9419, "master (metaloggers)"),
                ("MATOCS_LISTEN_PORT", 9420, "master (chunkservers)"),
                ("MATOCL_LISTEN_PORT", CLIENT_PORT, "master (clients)"),
            ] {
                let (port, at) = listen(settings, key, usual, node.at());
                take(port, service, at, findings);
            }
            if let Some(moosefs) = &doc.moosefs {
                take(moosefs.values.cgi_port, "web monitor (cgi_port)", moosefs.cgi_port_at, findings);
            }
            if let Some(drbd) = &doc.drbd {
                take(drbd.value.port, "drbd", drbd.at, findings);
            }
        }
        if node.is(Role::Chunkserver) {
            let (port, at) = listen(Some(&node.layer.chunkserver), "CSSERV_LISTEN_PORT", 9422, node.at());
            take(port, "chunkserver", at, findings);
        }
        if witnesses.contains(node.name()) {
            take(doc.ha.values.witness_port, "witness", doc.ha.port_at, findings);
        }
    }
}

fn listen(settings: Option<&PlacedSettings>, key: &str, usual: u16, at: Pos) -> (u16, Pos) {
    match settings.and_then(|s| s.get(key)) {
        Some(set) => (set.value.parse().unwrap_or(usual), set.at),
        None => (usual, at),
    }
}

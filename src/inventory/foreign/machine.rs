//! The machines that an import finds, and how Ansible's hosts become such machines. The main type
//! is [`MachineList`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use remote::ConnectionTarget;

use super::ansible::AnsibleHost;
use super::roles::roles_by_group;
use crate::inventory::model::{NodeRole, NodeSshConfig};
use crate::inventory::rule;

/// The machines of a file, and a note for everything in it that was guessed or left out.
#[derive(Debug, Default)]
pub struct MachineList {
    pub machines: Vec<ImportedMachine>,
    pub notes: Vec<String>,
}

/// A machine in another program's file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportedMachine {
    pub name: String,
    pub address: Option<Ipv4Addr>,
    /// The prefix length that follows the address.
    pub prefix: Option<u8>,
    pub ssh: NodeSshConfig,
    /// The roles according to its groups or its row.
    pub roles: BTreeSet<NodeRole>,
    /// The Ansible connection variables that could not be imported.
    pub ignored_variables: Vec<String>,
}

impl MachineList {
    /// Converts the hosts of an Ansible inventory.
    pub fn from_ansible_hosts(hosts: Vec<AnsibleHost>) -> Self {
        let roles = roles_by_group(hosts.iter().flat_map(|host| &host.groups).collect());
        let describe = |(group, roles): (&String, &BTreeSet<NodeRole>)| match roles.is_empty() {
            true => {
                format!("left out: the group {group}, which seems to belong to another product")
            }
            false => {
                format!("guessed: the group {group} has the role {}", NodeRole::format_list(roles))
            }
        };
        Self {
            notes: roles.iter().map(describe).collect(),
            machines: hosts.into_iter().map(|host| import_ansible_host(host, &roles)).collect(),
        }
    }
}

/// Converts an Ansible host to a machine with its address, SSH settings and roles.
fn import_ansible_host(
    host: AnsibleHost,
    roles: &BTreeMap<String, BTreeSet<NodeRole>>,
) -> ImportedMachine {
    let mut machine = ImportedMachine::default();
    let mut variables = host.variables;
    // The name with `ssh` wins, as in Ansible. A template, which only a play can evaluate, stays
    // among the ignored variables.
    let mut take = |key: &str, fits: fn(&str) -> bool| {
        let name = [format!("ansible_ssh_{key}"), format!("ansible_{key}")]
            .into_iter()
            .find(|name| variables.contains_key(name))?;
        variables
            .get(&name)
            .filter(|value| !value.is_empty() && !value.contains('{') && fits(value))?;
        variables.remove(&name)
    };

    let named = rule::parse_ssh_destination(&host.name).ok();
    let written_host = take("host", |host| parse_destination(host).is_some());
    machine.prefix = written_host.as_deref().and_then(prefix_of);
    let destination = written_host.as_deref().and_then(parse_destination);
    if let Some(destination) = destination.or(named.clone()) {
        machine.address = destination.host.parse().ok();
        machine.ssh.host = (machine.address.is_none() && destination.host != host.name)
            .then(|| destination.host.clone());
        machine.ssh.port = take("port", |port| port.parse::<u16>().is_ok())
            .and_then(|port| port.parse().ok())
            .or(destination.port);
        machine.ssh.user =
            take("user", |user| rule::validate_login_name(user).is_ok()).or(destination.user);
    }

    let name = choose_node_name(
        &[named.as_ref().map_or(&host.name, |named| &named.host)],
        machine.address,
    );
    machine.name = name.unwrap_or(host.name);
    machine.ssh.identities =
        take("private_key_file", |_| true).map(Into::into).into_iter().collect();
    take("connection", |connection| matches!(connection, "ssh" | "smart"));
    variables.remove("ansible_python_interpreter");

    // After a typo such as `ansible_password:secret`, the name includes the value.
    let identifier = |name: String| {
        name.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect()
    };
    machine.ignored_variables = variables.into_keys().map(identifier).collect();
    machine.roles =
        host.groups.iter().filter_map(|group| roles.get(group)).flatten().copied().collect();
    machine
}

/// Parses an SSH destination, which may be an address with its prefix length.
fn parse_destination(text: &str) -> Option<ConnectionTarget> {
    let address = rule::parse_host_address(text).map(|(address, _)| address.to_string());
    rule::parse_ssh_destination(address.as_deref().unwrap_or(text)).ok()
}

/// Returns the prefix length of an address such as `10.0.0.11/24`.
pub(super) fn prefix_of(address: &str) -> Option<u8> {
    rule::parse_host_address(address)?.1
}

/// Returns the first valid node name, or its first label if that is listed too. Without any, it
/// derives a name from the address.
pub(super) fn choose_node_name(names: &[&str], address: Option<Ipv4Addr>) -> Option<String> {
    let first = names.iter().find(|name| rule::validate_node_name(name).is_ok());
    let best = first.map(|first| {
        names.iter().find(|name| first.split('.').next() == Some(**name)).unwrap_or(first)
    });
    best.map(|name| (*name).to_owned())
        .or_else(|| Some(format!("node-{}", address?.to_string().replace('.', "-"))))
}

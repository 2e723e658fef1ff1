//! Recognises files that are not mfsctl inventories, and extracts the machines that some of them list. The entry point is
//! [`recognise_foreign_file`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::ansible::{AnsibleHost, AnsibleInventory};
use super::diagnostic::DiagnosticCollector;
use super::document::inventory_keys;
use super::model::{NodeRole, NodeSshConfig};
use super::rule;
use super::tree::{self, YamlNode, YamlValue};

/// A file that is not an mfsctl inventory.
#[derive(Debug)]
pub struct ForeignFile {
    /// The kind of file, such as `an inventory of Ansible`.
    pub description: &'static str,
    /// The machines that it lists.
    pub machines: Vec<ImportedMachine>,
}

/// A machine that a [`ForeignFile`] lists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportedMachine {
    pub name: String,
    pub address: Option<Ipv4Addr>,
    pub ssh: NodeSshConfig,
    /// The roles suggested by the names of its Ansible groups.
    pub roles: BTreeSet<NodeRole>,
    /// The Ansible connection variables that could not be imported.
    pub ignored_variables: Vec<String>,
}

/// Identifies the kind of file that `text` is. Returns `None` if it may be an mfsctl inventory, whether valid or not.
pub fn recognise_foreign_file(text: &str) -> Option<ForeignFile> {
    let foreign = |description, machines| Some(ForeignFile { description, machines });
    let tree = tree::parse_yaml(text, 0, &mut DiagnosticCollector::default());
    if let Some(hosts) = tree.as_ref().and_then(AnsibleInventory::from_yaml) {
        return foreign("an inventory of Ansible", hosts.into_hosts().into_iter().map(import_ansible_host).collect());
    }
    let top = inventory_keys();
    let has_key = |key: &&str| {
        text.lines().any(|line| line.trim_start_matches(['-', ' ', '{', '"']).strip_prefix(*key).is_some_and(starts_with_separator))
    };
    // `name` is a key of many files.
    if text.trim().is_empty() || top.keys().iter().filter(|key| **key != "name").any(&has_key) {
        return None;
    }
    if let Some(map @ YamlNode { kind: YamlValue::Map(entries), .. }) = &tree {
        return match () {
            () if map.get("services").is_some() => foreign("a Compose file", Vec::new()),
            () if map.get("apiVersion").is_some() => foreign("a manifest of Kubernetes", Vec::new()),
            // An inventory in which every key is misspelled is still more likely than another kind of file.
            () if entries.iter().any(|(key, _)| top.closest_key(&key.value).is_some()) => None,
            () => foreign("a YAML file with other keys", Vec::new()),
        };
    }
    if matches!(&tree, Some(YamlNode { kind: YamlValue::List(items), .. }) if items.iter().any(|item| matches!(item.kind, YamlValue::Map(_))))
    {
        return if has_key(&"hosts") { foreign("a playbook of Ansible", Vec::new()) } else { None };
    }
    if text.starts_with("#!") {
        return foreign("a script", Vec::new());
    }
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])).collect();
    if let Some(machines) = parse_machine_list(&lines) {
        return foreign("a list of machines", machines);
    }
    if let Some(hosts) = AnsibleInventory::parse_ini(text) {
        return foreign("an inventory of Ansible in INI form", hosts.into_hosts().into_iter().map(import_ansible_host).collect());
    }
    let starts = |sign: char| lines.first().is_some_and(|line| line.starts_with(sign));
    match () {
        () if lines.is_empty() => None,
        () if lines.iter().all(|line| line.split_once('=').is_some_and(|(key, _)| rule::validate_setting_key(key.trim()).is_ok())) => {
            foreign("the configuration of a daemon", Vec::new())
        }
        () if starts('[') => foreign("a file in INI form", Vec::new()),
        () if starts('<') => foreign("a page in HTML or XML", Vec::new()),
        () if text.lines().any(|line| line.starts_with("Host ")) => foreign("the configuration of ssh", Vec::new()),
        // Any text with keys may be an inventory with mistakes.
        () if text.lines().any(|line| line.contains(": ") || line.trim_end().ends_with(':') || line.starts_with("```")) => None,
        () => foreign("some other text", Vec::new()),
    }
}

/// Returns whether the text after a key starts with a colon, or with a character that may have been typed instead of one.
fn starts_with_separator(rest: &str) -> bool {
    rest.trim_start_matches('"').starts_with(|c: char| !c.is_alphanumeric() && !" \t_-.,;|@[]".contains(c))
}

/// Converts an Ansible host to a machine with its address, SSH settings and probable roles.
fn import_ansible_host(host: AnsibleHost) -> ImportedMachine {
    let mut machine = ImportedMachine::default();
    // Older Ansible releases have `ssh` in these names. Templated values, which only Ansible can evaluate, are not imported.
    let mut variables = host.variables;
    let mut take = |key: &str, fits: fn(&str) -> bool| {
        let is_plain = |value: &String| !value.is_empty() && !value.contains("{{") && fits(value);
        let names = [format!("ansible_{key}"), format!("ansible_ssh_{key}")];
        let name = names.iter().find(|name| variables.get(*name).is_some_and(is_plain))?;
        variables.remove(name)
    };
    let named = rule::parse_ssh_destination(&host.name).ok();
    let destination = take("host", |destination| rule::parse_ssh_destination(destination).is_ok())
        .and_then(|destination| rule::parse_ssh_destination(&destination).ok());
    if let Some(destination) = destination.or(named.clone()) {
        machine.address = destination.host.parse().ok();
        machine.ssh.host = (machine.address.is_none() && destination.host != host.name).then(|| destination.host.clone());
        machine.ssh.port = take("port", |port| port.parse::<u16>().is_ok()).and_then(|port| port.parse().ok()).or(destination.port);
        machine.ssh.user = take("user", |user| rule::validate_login_name(user).is_ok()).or(destination.user);
    }
    machine.name = choose_node_name(&[named.map_or(host.name, |named| named.host).as_str()], machine.address);
    machine.ssh.identities = take("private_key_file", |_| true).map(Into::into).into_iter().collect();
    let is_relevant = |name: &String| name.strip_prefix("ansible_").is_some_and(|key| !matches!(key, "connection" | "python_interpreter"));
    machine.ignored_variables = variables.into_keys().filter(is_relevant).collect();
    machine.roles = host.groups.iter().filter_map(|group| role_for_group(group)).collect();
    machine
}

/// Guesses a role from the name of an Ansible group, such as `mfsmaster`, `moosefs_chunk_servers` or `mfs-clients`.
fn role_for_group(group: &str) -> Option<NodeRole> {
    let group = group.to_lowercase();
    let words =
        [("metalog", NodeRole::Metalogger), ("chunk", NodeRole::Chunkserver), ("master", NodeRole::Master), ("client", NodeRole::Client)];
    words.into_iter().find(|(word, _)| group.contains(word)).map(|(_, role)| role)
}

/// Returns the first valid node name, preferring one without dots. Without any, it derives a name from the address, or returns an empty
/// string.
fn choose_node_name(names: &[&str], address: Option<Ipv4Addr>) -> String {
    let best = names.iter().filter(|name| rule::validate_node_name(name).is_ok()).min_by_key(|name| name.contains('.'));
    let made = || address.map(|address| format!("node-{}", address.to_string().replace('.', "-")));
    best.map(|name| (*name).to_owned()).or_else(made).unwrap_or_default()
}

/// Parses one machine per line, as in `/etc/hosts`, a table or a plain list of addresses. Names may stand before or after the address.
/// Returns `None` for any other text.
fn parse_machine_list(lines: &[&str]) -> Option<Vec<ImportedMachine>> {
    let mut machines: Vec<ImportedMachine> = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let line = line.split(" #").next().unwrap_or(line);
        let words: Vec<&str> = line.split([' ', '\t', ',', ';', '|']).map(|word| word.trim_matches(['"', '\'', '-'])).collect();
        let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
        let destination =
            words.iter().find_map(|word| rule::parse_ssh_destination(word).ok().filter(|to| to.host.parse::<std::net::IpAddr>().is_ok()));
        let Some(destination) = destination else {
            // The first line may be the header of a table.
            if at == 0 && lines.len() > 1 && !line.contains(':') {
                continue;
            }
            return None;
        };
        // MooseFS supports only IPv4, and hosts files also contain loopback, broadcast and blocked entries.
        let Ok(address) = destination.host.parse::<Ipv4Addr>() else { continue };
        if address.is_loopback()
            || address.is_broadcast()
            || address.is_unspecified()
            || machines.iter().any(|known| known.address == Some(address))
        {
            continue;
        }
        let ssh = NodeSshConfig { port: destination.port, user: destination.user, ..NodeSshConfig::default() };
        machines.push(ImportedMachine {
            name: choose_node_name(&words, Some(address)),
            address: Some(address),
            ssh,
            ..ImportedMachine::default()
        });
    }
    (!machines.is_empty()).then_some(machines)
}

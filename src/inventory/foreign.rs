//! Files that are no inventories of mfsctl: what they are, and the machines that some of them list.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::ansible::{Ansible, Host};
use super::diagnostic::Findings;
use super::document::keys;
use super::model::{Role, Ssh};
use super::rule;
use super::tree::{self, Kind, Tree};

/// A file that is no inventory of mfsctl.
#[derive(Debug)]
pub struct Foreign {
    /// What it is: `an inventory of Ansible`.
    pub what: &'static str,
    /// The machines that it lists.
    pub machines: Vec<Machine>,
}

/// A machine of such a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Machine {
    pub name: String,
    pub address: Option<Ipv4Addr>,
    pub ssh: Ssh,
    /// What the names of its groups say.
    pub roles: BTreeSet<Role>,
    /// What is said of how it is reached, and cannot be taken over.
    pub left: Vec<String>,
}

/// What a text is, unless it is an inventory of mfsctl, a good one or a wrong one.
pub fn recognise(text: &str) -> Option<Foreign> {
    let found = |what, machines| Some(Foreign { what, machines });
    let tree = tree::parse(text, 0, &mut Findings::default());
    if let Some(hosts) = tree.as_ref().and_then(Ansible::yaml) {
        return found("an inventory of Ansible", hosts.hosts().into_iter().map(of_ansible).collect());
    }
    let top = keys();
    let begins =
        |key: &&str| text.lines().any(|line| line.trim_start_matches(['-', ' ', '{', '"']).strip_prefix(*key).is_some_and(is_value));
    // `name` is a key of many files.
    if text.trim().is_empty() || top.keys().iter().filter(|key| **key != "name").any(&begins) {
        return None;
    }
    if let Some(map @ Tree { kind: Kind::Map(entries), .. }) = &tree {
        return match () {
            () if map.get("services").is_some() => found("a Compose file", Vec::new()),
            () if map.get("apiVersion").is_some() => found("a manifest of Kubernetes", Vec::new()),
            // A slip in each of its keys is still more likely than another file.
            () if entries.iter().any(|(key, _)| top.closest(&key.value).is_some()) => None,
            () => found("a YAML file with other keys", Vec::new()),
        };
    }
    if matches!(&tree, Some(Tree { kind: Kind::List(items), .. }) if items.iter().any(|item| matches!(item.kind, Kind::Map(_)))) {
        return if begins(&"hosts") { found("a playbook of Ansible", Vec::new()) } else { None };
    }
    if text.starts_with("#!") {
        return found("a script", Vec::new());
    }
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])).collect();
    if let Some(machines) = listed(&lines) {
        return found("a list of machines", machines);
    }
    if let Some(hosts) = Ansible::ini(text) {
        return found("an inventory of Ansible in INI form", hosts.hosts().into_iter().map(of_ansible).collect());
    }
    let starts = |sign: char| lines.first().is_some_and(|line| line.starts_with(sign));
    match () {
        () if lines.is_empty() => None,
        () if lines.iter().all(|line| line.split_once('=').is_some_and(|(key, _)| rule::setting_key(key.trim()).is_ok())) => {
            found("the configuration of a daemon", Vec::new())
        }
        () if starts('[') => found("a file in INI form", Vec::new()),
        () if starts('<') => found("a page in HTML or XML", Vec::new()),
        () if text.lines().any(|line| line.starts_with("Host ")) => found("the configuration of ssh", Vec::new()),
        // Whatever has keys may be an inventory with slips.
        () if text.lines().any(|line| line.contains(": ") || line.trim_end().ends_with(':') || line.starts_with("```")) => None,
        () => found("some other text", Vec::new()),
    }
}

/// Whether a key ends here: with a colon, or what was typed for one.
fn is_value(rest: &str) -> bool {
    rest.trim_start_matches('"').starts_with(|c: char| !c.is_alphanumeric() && !" \t_-.,;|@[]".contains(c))
}

fn of_ansible(host: Host) -> Machine {
    let mut machine = Machine::default();
    // Older releases have `ssh` in these names. What only Ansible can work out is not taken.
    let mut variables = host.variables;
    let mut take = |key: &str, fits: fn(&str) -> bool| {
        let is_plain = |value: &String| !value.is_empty() && !value.contains("{{") && fits(value);
        let names = [format!("ansible_{key}"), format!("ansible_ssh_{key}")];
        let name = names.iter().find(|name| variables.get(*name).is_some_and(is_plain))?;
        variables.remove(name)
    };
    let named = rule::destination(&host.name).ok();
    let place = take("host", |place| rule::destination(place).is_ok()).and_then(|place| rule::destination(&place).ok());
    if let Some(place) = place.or(named.clone()) {
        machine.address = place.host.parse().ok();
        machine.ssh.host = (machine.address.is_none() && place.host != host.name).then(|| place.host.clone());
        machine.ssh.port = take("port", |port| port.parse::<u16>().is_ok()).and_then(|port| port.parse().ok()).or(place.port);
        machine.ssh.user = take("user", |user| rule::login(user).is_ok()).or(place.user);
    }
    machine.name = name(&[named.map_or(host.name, |named| named.host).as_str()], machine.address);
    machine.ssh.identities = take("private_key_file", |_| true).map(Into::into).into_iter().collect();
    let counts = |name: &String| name.strip_prefix("ansible_").is_some_and(|key| !matches!(key, "connection" | "python_interpreter"));
    machine.left = variables.into_keys().filter(counts).collect();
    machine.roles = host.groups.iter().filter_map(|group| role(group)).collect();
    machine
}

/// `mfsmaster`, `moosefs_chunk_servers`, `mfs-clients`…
fn role(group: &str) -> Option<Role> {
    let group = group.to_lowercase();
    let words = [("metalog", Role::Metalogger), ("chunk", Role::Chunkserver), ("master", Role::Master), ("client", Role::Client)];
    words.into_iter().find(|(word, _)| group.contains(word)).map(|(_, role)| role)
}

/// The first name that a node can have, a short one before a long one; else one made of its address.
fn name(names: &[&str], address: Option<Ipv4Addr>) -> String {
    let best = names.iter().filter(|name| rule::node_name(name).is_ok()).min_by_key(|name| name.contains('.'));
    let made = || address.map(|address| format!("node-{}", address.to_string().replace('.', "-")));
    best.map(|name| (*name).to_owned()).or_else(made).unwrap_or_default()
}

/// Machines with their address, one a line: /etc/hosts, a table, or addresses alone. Names stand on either side. `None` for other texts.
fn listed(lines: &[&str]) -> Option<Vec<Machine>> {
    let mut machines: Vec<Machine> = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let line = line.split(" #").next().unwrap_or(line);
        let words: Vec<&str> = line.split([' ', '\t', ',', ';', '|']).map(|word| word.trim_matches(['"', '\'', '-'])).collect();
        let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
        let place = words.iter().find_map(|word| rule::destination(word).ok().filter(|to| to.host.parse::<std::net::IpAddr>().is_ok()));
        let Some(place) = place else {
            // The titles of a table.
            if at == 0 && lines.len() > 1 && !line.contains(':') {
                continue;
            }
            return None;
        };
        // MooseFS knows IPv4 only, and hosts files have names for the machine itself, for all, and for those that are blocked.
        let Ok(address) = place.host.parse::<Ipv4Addr>() else { continue };
        if address.is_loopback()
            || address.is_broadcast()
            || address.is_unspecified()
            || machines.iter().any(|known| known.address == Some(address))
        {
            continue;
        }
        let ssh = Ssh { port: place.port, user: place.user, ..Ssh::default() };
        machines.push(Machine { name: name(&words, Some(address)), address: Some(address), ssh, ..Machine::default() });
    }
    (!machines.is_empty()).then_some(machines)
}

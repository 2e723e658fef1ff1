//! Parses Ansible inventories in INI and YAML format into hosts with their groups and effective variables. Start with [`AnsibleInventory`].

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use indexmap::IndexMap;

use super::rule;
use super::tree::{YamlNode, YamlValue};
use super::workstation::split_command_line;

/// Ansible variables by name.
type AnsibleVariables = BTreeMap<String, String>;

/// A group of an Ansible inventory: its direct hosts, child groups and variables.
#[derive(Debug, Default)]
struct AnsibleGroup {
    hosts: Vec<String>,
    children: Vec<String>,
    variables: AnsibleVariables,
}

/// A parsed Ansible inventory.
#[derive(Debug, Default)]
pub struct AnsibleInventory {
    groups: IndexMap<String, AnsibleGroup>,
    /// Every host, in the order written, with its own variables.
    hosts: IndexMap<String, AnsibleVariables>,
}

/// A host with all groups that contain it, directly or indirectly, and its effective variables.
#[derive(Debug, PartialEq, Eq)]
pub struct AnsibleHost {
    pub name: String,
    pub groups: Vec<String>,
    pub variables: AnsibleVariables,
}

impl AnsibleInventory {
    /// Parses the INI format. Returns `None` if a line is neither a host nor a variable, or if there are no hosts.
    pub fn parse_ini(text: &str) -> Option<Self> {
        let mut inventory = Self::default();
        let (mut group, mut kind) = ("ungrouped".to_owned(), "hosts".to_owned());
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])) {
            let line = line.split(" #").next().unwrap_or(line).trim();
            if let Some(head) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).filter(|head| !head.contains(' ')) {
                let (name, of) = head.split_once(':').unwrap_or((head, "hosts"));
                (group, kind) = (name.to_owned(), of.to_owned());
                inventory.groups.entry(group.clone()).or_default();
                continue;
            }
            let here = inventory.groups.entry(group.clone()).or_default();
            match kind.as_str() {
                "hosts" => {
                    let words = split_command_line(line)?;
                    let variables = words[1..].iter().map(|word| word.split_once('=').map(|(k, v)| (k.to_owned(), v.to_owned())));
                    let variables: AnsibleVariables = variables.collect::<Option<_>>()?;
                    for name in expand_host_range(&words[0]) {
                        if rule::validate_node_name(&name).is_err() && rule::parse_ssh_destination(&name).is_err() {
                            return None;
                        }
                        here.hosts.push(name.clone());
                        inventory.hosts.entry(name).or_default().extend(variables.clone());
                    }
                }
                "children" => here.children.push(line.to_owned()),
                "vars" => {
                    let (key, value) = line.split_once('=')?;
                    here.variables.insert(key.trim().to_owned(), value.trim().trim_matches(['"', '\'']).to_owned());
                }
                _ => return None,
            }
        }
        (!inventory.hosts.is_empty()).then_some(inventory)
    }

    /// Reads the YAML format. Returns `None` if a group has keys other than `hosts`, `children` and `vars`, or if there are no hosts.
    pub fn from_yaml(tree: &YamlNode) -> Option<Self> {
        let mut inventory = Self::default();
        for (name, group) in mapping_entries(tree)? {
            inventory.read_group(name, group)?;
        }
        (!inventory.hosts.is_empty()).then_some(inventory)
    }

    /// Adds a YAML group and, recursively, its children. Returns `None` if the group is malformed.
    fn read_group(&mut self, name: &str, tree: &YamlNode) -> Option<()> {
        let mut group = AnsibleGroup::default();
        for (key, part) in mapping_entries(tree)? {
            for (name, inner) in mapping_entries(part)? {
                match key {
                    "hosts" => {
                        for name in expand_host_range(name) {
                            group.hosts.push(name.clone());
                            self.hosts.entry(name).or_default().extend(read_variables(inner)?);
                        }
                    }
                    "children" => {
                        group.children.push(name.to_owned());
                        self.read_group(name, inner)?;
                    }
                    "vars" => group.variables.extend([read_variable((name, inner))]),
                    _ => return None,
                }
            }
        }
        let known = self.groups.entry(name.to_owned()).or_default();
        known.hosts.extend(group.hosts);
        known.children.extend(group.children);
        known.variables.extend(group.variables);
        Some(())
    }

    /// Returns all hosts with their effective variables. A host's own variables override those of its groups, which override those of the
    /// enclosing groups.
    pub fn into_hosts(self) -> Vec<AnsibleHost> {
        let host = |(name, host_variables): (&String, &AnsibleVariables)| {
            let mut groups: Vec<String> =
                self.groups.iter().filter(|(_, g)| g.hosts.contains(name)).map(|(name, _)| name.clone()).collect();
            let mut at = 0;
            while let Some(inner) = groups.get(at).cloned() {
                let parents = self.groups.iter().filter(|(name, g)| g.children.contains(&inner) && !groups.contains(name));
                let parents: Vec<String> = parents.map(|(name, _)| name.clone()).collect();
                groups.extend(parents);
                at += 1;
            }
            let groups_by_precedence =
                self.groups.get("all").into_iter().chain(groups.iter().rev().filter(|name| *name != "all").map(|name| &self.groups[name]));
            let mut variables: AnsibleVariables = groups_by_precedence.flat_map(|group| group.variables.clone()).collect();
            variables.extend(host_variables.clone());
            AnsibleHost { name: name.clone(), groups, variables }
        };
        self.hosts.iter().map(host).collect()
    }
}

/// Returns the entries of a YAML mapping, where null counts as empty. Returns `None` for any other value.
fn mapping_entries(tree: &YamlNode) -> Option<Vec<(&str, &YamlNode)>> {
    match &tree.kind {
        YamlValue::Map(entries) => Some(entries.iter().map(|(key, value)| (key.value.as_str(), value)).collect()),
        _ => tree.is_null().then(Vec::new),
    }
}

/// Reads a YAML mapping as variables. Returns `None` if the value is not a mapping.
fn read_variables(tree: &YamlNode) -> Option<AnsibleVariables> {
    Some(mapping_entries(tree)?.into_iter().map(read_variable).collect())
}

/// Converts a mapping entry to a variable. A value that is not plain text, such as `!vault`, becomes empty.
fn read_variable((name, value): (&str, &YamlNode)) -> (String, String) {
    (name.to_owned(), value.untagged_text().unwrap_or_default().to_owned())
}

/// Expands the ranges in a host pattern. `node[1:3]`, `node[01:03].lan`, `db-[a:c]` and `node[1:5:2]` each give three hosts.
fn expand_host_range(name: &str) -> Vec<String> {
    let parts = || {
        let (before, rest) = name.split_once('[')?;
        let (range, after) = rest.split_once(']')?;
        let (from, to) = range.split_once(':')?;
        let (to, step) = to.split_once(':').unwrap_or((to, "1"));
        Some((before, from, to, step.parse::<NonZeroUsize>().ok()?, after))
    };
    let Some((before, from, to, step, after)) = parts() else { return vec![name.to_owned()] };
    let middle: Vec<String> = match (from.parse::<u32>(), to.parse::<u32>(), from.as_bytes(), to.as_bytes()) {
        (Ok(first), Ok(last), ..) if last.saturating_sub(first) < 10_000 => {
            (first..=last).map(|number| format!("{number:0width$}", width = from.len())).collect()
        }
        (_, _, [first], [last]) if first.is_ascii_alphabetic() => (*first..=*last).map(|letter| char::from(letter).to_string()).collect(),
        _ => return vec![name.to_owned()],
    };
    middle.iter().step_by(step.get()).flat_map(|middle| expand_host_range(&format!("{before}{middle}{after}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::diagnostic::DiagnosticCollector;
    use crate::inventory::tree;

    fn format_hosts(hosts: &[AnsibleHost]) -> Vec<String> {
        let variables = |host: &AnsibleHost| host.variables.iter().map(|(key, value)| format!(" {key}={value}")).collect::<String>();
        hosts.iter().map(|host| format!("{} [{}]{}", host.name, host.groups.join(" "), variables(host))).collect()
    }

    #[test]
    fn ini_and_yaml_give_the_same_hosts() {
        let ini = "# all of them\n[masters]\nm[1:2] ansible_port=2222 ; no comment\n";
        assert!(AnsibleInventory::parse_ini(ini).is_none(), "a word without = is no variable");
        let ini = "[masters]\nm1 ansible_port=2222 # first\nm2\n\n[mfs:children]\nmasters\n\n[mfs:vars]\nansible_user = ops\nansible_port=22\n\
                   [all:vars]\nansible_user=root\n";
        let yaml = "all:\n  vars: {ansible_user: root}\n  children:\n    mfs:\n      vars: {ansible_user: ops, ansible_port: 22}\n      \
                    children:\n        masters:\n          hosts:\n            m1: {ansible_port: 2222}\n            m2:\n";
        let expected = ["m1 [masters mfs] ansible_port=2222 ansible_user=ops", "m2 [masters mfs] ansible_port=22 ansible_user=ops"];
        assert_eq!(format_hosts(&AnsibleInventory::parse_ini(ini).unwrap().into_hosts()), expected);
        let tree = tree::parse_yaml(yaml, 0, &mut DiagnosticCollector::default()).unwrap();
        let actual = format_hosts(&AnsibleInventory::from_yaml(&tree).unwrap().into_hosts());
        assert_eq!(actual.iter().map(|host| host.replace(" all]", "]")).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn host_ranges_are_expanded() {
        assert_eq!(expand_host_range("cs[08:10].lan"), ["cs08.lan", "cs09.lan", "cs10.lan"]);
        assert_eq!(expand_host_range("cs[01:06:2]"), ["cs01", "cs03", "cs05"]);
        assert_eq!(expand_host_range("r[1:2]-[a:b]"), ["r1-a", "r1-b", "r2-a", "r2-b"]);
        assert_eq!([expand_host_range("node"), expand_host_range("[fd00::13]")], [["node"], ["[fd00::13]"]]);
    }
}

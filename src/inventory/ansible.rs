//! Inventories of Ansible, in INI form and in YAML: their groups, and each host with the variables that count for it.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use indexmap::IndexMap;

use super::rule;
use super::tree::{Kind, Tree};
use super::workstation::words;

type Variables = BTreeMap<String, String>;

#[derive(Debug, Default)]
struct Group {
    hosts: Vec<String>,
    children: Vec<String>,
    variables: Variables,
}

/// What an inventory of Ansible says.
#[derive(Debug, Default)]
pub struct Ansible {
    groups: IndexMap<String, Group>,
    /// Every host, in the order written, with its own variables.
    hosts: IndexMap<String, Variables>,
}

/// A host, with all groups that it is in and the variables of them all.
#[derive(Debug, PartialEq, Eq)]
pub struct Host {
    pub name: String,
    pub groups: Vec<String>,
    pub variables: Variables,
}

impl Ansible {
    /// Reads the INI form; `None` where a line is neither a host nor a variable.
    pub fn ini(text: &str) -> Option<Self> {
        let mut all = Self::default();
        let (mut group, mut kind) = ("ungrouped".to_owned(), "hosts".to_owned());
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';'])) {
            let line = line.split(" #").next().unwrap_or(line).trim();
            if let Some(head) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).filter(|head| !head.contains(' ')) {
                let (name, of) = head.split_once(':').unwrap_or((head, "hosts"));
                (group, kind) = (name.to_owned(), of.to_owned());
                all.groups.entry(group.clone()).or_default();
                continue;
            }
            let here = all.groups.entry(group.clone()).or_default();
            match kind.as_str() {
                "hosts" => {
                    let words = words(line)?;
                    let variables = words[1..].iter().map(|word| word.split_once('=').map(|(k, v)| (k.to_owned(), v.to_owned())));
                    let variables: Variables = variables.collect::<Option<_>>()?;
                    for name in expanded(&words[0]) {
                        if rule::node_name(&name).is_err() && rule::destination(&name).is_err() {
                            return None;
                        }
                        here.hosts.push(name.clone());
                        all.hosts.entry(name).or_default().extend(variables.clone());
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
        (!all.hosts.is_empty()).then_some(all)
    }

    /// Reads the YAML form; `None` where a group has anything but hosts, groups and variables.
    pub fn yaml(tree: &Tree) -> Option<Self> {
        let mut all = Self::default();
        for (name, group) in entries(tree)? {
            all.group(name, group)?;
        }
        (!all.hosts.is_empty()).then_some(all)
    }

    fn group(&mut self, name: &str, tree: &Tree) -> Option<()> {
        let mut group = Group::default();
        for (key, part) in entries(tree)? {
            for (name, inner) in entries(part)? {
                match key {
                    "hosts" => {
                        for name in expanded(name) {
                            group.hosts.push(name.clone());
                            self.hosts.entry(name).or_default().extend(variables(inner)?);
                        }
                    }
                    "children" => {
                        group.children.push(name.to_owned());
                        self.group(name, inner)?;
                    }
                    "vars" => group.variables.extend([variable((name, inner))]),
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

    /// Every host. What is nearer to it counts more: its own variables, then those of its groups, then those of the groups around them.
    pub fn hosts(self) -> Vec<Host> {
        let host = |(name, own): (&String, &Variables)| {
            let mut groups: Vec<String> =
                self.groups.iter().filter(|(_, g)| g.hosts.contains(name)).map(|(name, _)| name.clone()).collect();
            let mut at = 0;
            while let Some(inner) = groups.get(at).cloned() {
                let around = self.groups.iter().filter(|(name, g)| g.children.contains(&inner) && !groups.contains(name));
                let around: Vec<String> = around.map(|(name, _)| name.clone()).collect();
                groups.extend(around);
                at += 1;
            }
            let all =
                self.groups.get("all").into_iter().chain(groups.iter().rev().filter(|name| *name != "all").map(|name| &self.groups[name]));
            let mut variables: Variables = all.flat_map(|group| group.variables.clone()).collect();
            variables.extend(own.clone());
            Host { name: name.clone(), groups, variables }
        };
        self.hosts.iter().map(host).collect()
    }
}

fn entries(tree: &Tree) -> Option<Vec<(&str, &Tree)>> {
    match &tree.kind {
        Kind::Map(entries) => Some(entries.iter().map(|(key, value)| (key.value.as_str(), value)).collect()),
        _ => tree.is_null().then(Vec::new),
    }
}

fn variables(tree: &Tree) -> Option<Variables> {
    Some(entries(tree)?.into_iter().map(variable).collect())
}

/// One that is no plain text, such as `!vault`, is empty.
fn variable((name, value): (&str, &Tree)) -> (String, String) {
    (name.to_owned(), value.plain_text().unwrap_or_default().to_owned())
}

/// `node[1:3]` and `node[01:03].lan` are three hosts each, `db-[a:c]` and `node[1:5:2]` too.
fn expanded(name: &str) -> Vec<String> {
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
    middle.iter().step_by(step.get()).flat_map(|middle| expanded(&format!("{before}{middle}{after}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::diagnostic::Findings;
    use crate::inventory::tree;

    fn shown(hosts: &[Host]) -> Vec<String> {
        let variables = |host: &Host| host.variables.iter().map(|(key, value)| format!(" {key}={value}")).collect::<String>();
        hosts.iter().map(|host| format!("{} [{}]{}", host.name, host.groups.join(" "), variables(host))).collect()
    }

    #[test]
    fn both_forms_say_the_same() {
        let ini = "# all of them\n[masters]\nm[1:2] ansible_port=2222 ; no comment\n";
        assert!(Ansible::ini(ini).is_none(), "a word without = is no variable");
        let ini = "[masters]\nm1 ansible_port=2222 # first\nm2\n\n[mfs:children]\nmasters\n\n[mfs:vars]\nansible_user = ops\nansible_port=22\n\
                   [all:vars]\nansible_user=root\n";
        let yaml = "all:\n  vars: {ansible_user: root}\n  children:\n    mfs:\n      vars: {ansible_user: ops, ansible_port: 22}\n      \
                    children:\n        masters:\n          hosts:\n            m1: {ansible_port: 2222}\n            m2:\n";
        let wanted = ["m1 [masters mfs] ansible_port=2222 ansible_user=ops", "m2 [masters mfs] ansible_port=22 ansible_user=ops"];
        assert_eq!(shown(&Ansible::ini(ini).unwrap().hosts()), wanted);
        let tree = tree::parse(yaml, 0, &mut Findings::default()).unwrap();
        let told = shown(&Ansible::yaml(&tree).unwrap().hosts());
        assert_eq!(told.iter().map(|host| host.replace(" all]", "]")).collect::<Vec<_>>(), wanted);
    }

    #[test]
    fn ranges_are_many_hosts() {
        assert_eq!(expanded("cs[08:10].lan"), ["cs08.lan", "cs09.lan", "cs10.lan"]);
        assert_eq!(expanded("cs[01:06:2]"), ["cs01", "cs03", "cs05"]);
        assert_eq!(expanded("r[1:2]-[a:b]"), ["r1-a", "r1-b", "r2-a", "r2-b"]);
        assert_eq!([expanded("node"), expanded("[fd00::13]")], [["node"], ["[fd00::13]"]]);
    }
}

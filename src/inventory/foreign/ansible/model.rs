//! The groups and hosts of an Ansible inventory, and the precedence of their variables. The main
//! type is [`AnsibleInventory`].

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use super::pattern::expand_host_pattern;
use crate::inventory::foreign::problem::{ImportError, MAX_MACHINES};

pub const VARIABLE_PREFIX: &str = "ansible_";
const PRIORITY_VARIABLE: &str = "ansible_group_priority";
/// The limit on all groups, memberships and variables, counted once for each host to which they
/// apply.
const MAX_EXPANDED_MIB: usize = 32;
/// What one of those counts in addition to its text.
const BYTES_PER_ENTRY: usize = 128;

/// Variables by name. A value that is not plain text, such as one from a vault, is empty.
pub type AnsibleVariables = BTreeMap<String, String>;

/// What a file of variables belongs to.
#[derive(Debug, Clone, Copy)]
pub enum VariableOwner {
    Group,
    Host,
}

/// A host or a group.
#[derive(Debug, Default)]
struct Member {
    parents: BTreeSet<String>,
    variables: AnsibleVariables,
    /// The variables from `group_vars` or `host_vars`.
    file_variables: AnsibleVariables,
}

/// A host with all groups that contain it, directly or indirectly, and its effective variables.
#[derive(Debug, PartialEq, Eq)]
pub struct AnsibleHost {
    pub name: String,
    pub groups: BTreeSet<String>,
    pub variables: AnsibleVariables,
}

/// An inventory as far as it could be read. Reading continues after an error, so that a limit is
/// noticed anywhere in the file.
#[derive(Debug, Default)]
pub struct AnsibleInventory {
    groups: BTreeMap<String, Member>,
    /// The hosts in the order in which they were written.
    hosts: IndexMap<String, Member>,
    expanded_bytes: usize,
    /// The exceeded limit, or else the first error.
    pub error: Option<ImportError>,
}

impl AnsibleInventory {
    pub fn report(&mut self, error: ImportError) {
        if self.error.is_none() || (error.exceeds_limit && !self.exceeds_limit()) {
            self.error = Some(error);
        }
    }

    pub fn exceeds_limit(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.exceeds_limit)
    }

    /// Returns the position of a host in the file.
    pub fn position_of(&self, host: &str) -> Option<usize> {
        self.hosts.get_index_of(host)
    }

    pub fn host_count(&self) -> usize {
        self.hosts.len()
    }

    pub fn has_hosts(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Adds a group, or adds a parent and variables to an existing one.
    pub fn add_group(
        &mut self,
        name: &str,
        parent: Option<&str>,
        mut variables: AnsibleVariables,
        line: usize,
    ) {
        variables.retain(|name, _| name.starts_with(VARIABLE_PREFIX));
        if self.reserve(
            8 * BYTES_PER_ENTRY
                + name.len()
                + parent.map_or(0, str::len)
                + size_of_variables(&variables),
            line,
        ) {
            let group = self.groups.entry(name.to_owned()).or_default();
            group.parents.extend(parent.map(str::to_owned));
            group.variables.extend(variables);
        }
    }

    /// Adds the hosts of a pattern to a group.
    pub fn add_hosts(
        &mut self,
        pattern: &str,
        group: &str,
        mut variables: AnsibleVariables,
        line: usize,
    ) {
        if self.exceeds_limit() {
            return;
        }
        variables.retain(|name, _| name.starts_with(VARIABLE_PREFIX));

        let (names, port) = match expand_host_pattern(pattern, line) {
            Ok(expanded) => expanded,
            Err(error) => {
                // An invalid pattern may have been expanded before it was rejected.
                self.reserve(
                    if pattern.contains('[') { MAX_MACHINES * BYTES_PER_ENTRY } else { 0 },
                    line,
                );
                return self.report(error);
            }
        };

        if !self.reserve(
            names.len() * (BYTES_PER_ENTRY + group.len() + size_of_variables(&variables)),
            line,
        ) {
            return;
        }

        for name in names {
            // Ansible takes the port of a pattern only where a host appears first.
            let port = port.map(|port| ("ansible_port".to_owned(), port.to_string()));
            let host = self.hosts.entry(name).or_insert_with(|| Member {
                variables: port.into_iter().collect(),
                ..Member::default()
            });
            host.parents.extend((!matches!(group, "all" | "ungrouped")).then(|| group.to_owned()));
            host.variables.extend(variables.clone());
        }

        if self.hosts.len() > MAX_MACHINES {
            self.report(ImportError::too_many_machines(line));
        }
    }

    /// Adds the variables that `read` finds for each group and host.
    pub fn load_variable_files<E>(
        &mut self,
        mut read: impl FnMut(VariableOwner, &str) -> Result<AnsibleVariables, E>,
    ) -> Result<(), E> {
        self.add_implicit_groups();
        let groups = self.groups.iter_mut().map(|group| (VariableOwner::Group, group));
        for (owner, (name, member)) in
            groups.chain(self.hosts.iter_mut().map(|host| (VariableOwner::Host, host)))
        {
            member.file_variables = read(owner, name)?;
            self.expanded_bytes += size_of_variables(&member.file_variables);
            if let Err(error) = ensure_within_limit(self.expanded_bytes, 0) {
                self.error = Some(error);
                break;
            }
        }
        Ok(())
    }

    /// Returns the hosts with their effective variables.
    ///
    /// From weakest to strongest, these come from the groups in the inventory, from `group_vars`,
    /// from the host in the inventory, and from `host_vars`. Groups are ordered by their depth,
    /// then their priority, then their name.
    pub fn into_hosts(mut self) -> Result<Vec<AnsibleHost>, ImportError> {
        self.error.take().map_or(Ok(()), Err)?;
        self.add_implicit_groups();
        let depths = self.group_depths()?;
        let mut hosts = Vec::new();
        let mut expanded_bytes = 0;
        for (name, host) in &self.hosts {
            let mut groups = self.ancestors_of(host);
            let priority = |group: &Member| {
                group
                    .variables
                    .get(PRIORITY_VARIABLE)
                    .and_then(|text| text.parse().ok())
                    .unwrap_or(1_i64)
            };
            groups.sort_by_key(|(name, group)| (depths.get(name.as_str()), priority(group), *name));

            let of_groups = groups
                .iter()
                .map(|(_, group)| &group.variables)
                .chain(groups.iter().map(|(_, group)| &group.file_variables));
            let layers = of_groups.chain([&host.variables, &host.file_variables]);
            expanded_bytes += groups
                .iter()
                .map(|(name, group)| name.len() + BYTES_PER_ENTRY * group.parents.len())
                .sum::<usize>();
            expanded_bytes += layers.clone().map(size_of_variables).sum::<usize>();
            ensure_within_limit(expanded_bytes, 0)?;

            let mut variables = AnsibleVariables::new();
            layers.for_each(|layer| variables.extend(layer.clone()));
            variables.remove(PRIORITY_VARIABLE);
            hosts.push(AnsibleHost {
                name: name.clone(),
                groups: groups.iter().map(|(name, _)| (*name).clone()).collect(),
                variables,
            });
        }
        Ok(hosts)
    }

    /// Counts `bytes` against the limit, and returns whether they fit.
    fn reserve(&mut self, bytes: usize, line: usize) -> bool {
        self.expanded_bytes += bytes;
        ensure_within_limit(self.expanded_bytes, line).map_err(|error| self.report(error)).is_ok()
    }

    /// Puts each host without a group into `ungrouped`, and each group without a parent into `all`.
    fn add_implicit_groups(&mut self) {
        for name in ["all", "ungrouped"] {
            self.groups.entry(name.to_owned()).or_default();
        }
        let groups = self
            .groups
            .iter_mut()
            .filter(|(name, _)| *name != "all")
            .map(|(_, group)| (group, "all"));
        for (member, parent) in
            groups.chain(self.hosts.values_mut().map(|host| (host, "ungrouped")))
        {
            if member.parents.is_empty() {
                member.parents.insert(parent.to_owned());
            }
        }
    }

    fn ancestors_of(&self, host: &Member) -> Vec<(&String, &Member)> {
        let mut found = BTreeMap::new();
        let mut pending = Vec::from_iter(&host.parents);
        while let Some(name) = pending.pop() {
            if let Some((name, group)) = self.groups.get_key_value(name)
                && found.insert(name, group).is_none()
            {
                pending.extend(&group.parents);
            }
        }
        found.into_iter().collect()
    }

    /// Returns the length of the longest path from `all` to each group. Fails if a group contains
    /// itself.
    fn group_depths(&self) -> Result<BTreeMap<&str, usize>, ImportError> {
        let mut children = BTreeMap::<&str, Vec<&str>>::new();
        let mut open_parents = BTreeMap::new();
        for (name, group) in &self.groups {
            group.parents.iter().for_each(|parent| children.entry(parent).or_default().push(name));
            open_parents.insert(name.as_str(), group.parents.len());
        }

        let mut level: Vec<&str> =
            open_parents.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect();
        let mut depths = BTreeMap::new();
        let mut depth = 0;
        while !level.is_empty() {
            depths.extend(level.iter().map(|name| (*name, depth)));
            for child in std::mem::take(&mut level)
                .into_iter()
                .filter_map(|name| children.get(name))
                .flatten()
            {
                let count = open_parents.entry(*child).and_modify(|count| *count -= 1).or_default();
                level.extend((*count == 0).then_some(*child));
            }
            depth += 1;
        }

        match self.groups.keys().find(|name| !depths.contains_key(name.as_str())) {
            Some(name) => Err(ImportError::new(
                0,
                format!("the groups around {name} contain each other"),
                "correct their `children`",
            )),
            None => Ok(depths),
        }
    }
}

fn size_of_variables(variables: &AnsibleVariables) -> usize {
    variables.iter().map(|(name, value)| BYTES_PER_ENTRY + name.len() + value.len()).sum()
}

fn ensure_within_limit(expanded_bytes: usize, line: usize) -> Result<(), ImportError> {
    if expanded_bytes > MAX_EXPANDED_MIB << 20 {
        return Err(ImportError::past_limit(
            line,
            &format!("{MAX_EXPANDED_MIB} MiB for the groups and variables of all hosts"),
        ));
    }
    Ok(())
}

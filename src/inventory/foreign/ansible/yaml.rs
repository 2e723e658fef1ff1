//! Reads Ansible's YAML format. The entry points are [`read_yaml`] and [`parse_variables_file`].

use super::model::{AnsibleInventory, AnsibleVariables, VARIABLE_PREFIX};
use crate::inventory::diagnostic::DiagnosticCollector;
use crate::inventory::foreign::problem::ImportError;
use crate::inventory::tree::{self, YamlKey, YamlNode, YamlValue};

const MAPPING_HINT: &str = "write `name: value` on each line, without dashes";

/// Returns whether a YAML document has a group of hosts at its top level.
pub fn is_yaml_inventory(tree: &YamlNode) -> bool {
    let is_group = |node: &YamlNode| node.get("hosts").or(node.get("children")).is_some();
    // An mfsctl inventory has a `vip`, and may have anything below its `x-` keys.
    tree.get("vip").is_none_or(is_group)
        && entries_of(tree)
            .unwrap_or_default()
            .iter()
            .any(|(key, node)| !key.value.starts_with("x-") && is_group(node))
}

/// Reads an inventory. Errors are recorded in the result.
pub fn read_yaml(tree: &YamlNode) -> AnsibleInventory {
    let mut inventory = AnsibleInventory::default();
    read_groups(&mut inventory, tree, None);
    inventory
}

/// Parses a file in `group_vars` or `host_vars`.
pub fn parse_variables_file(text: &str) -> Result<AnsibleVariables, ImportError> {
    if text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        return Ok(AnsibleVariables::new());
    }
    let mut diagnostics = DiagnosticCollector::new(vec![String::new()]);
    let tree = tree::parse_yaml(text, 0, &mut diagnostics);

    // In a file that could be parsed, a duplicate key or an unknown tag matters only in the line of
    // a login variable.
    let is_login_line = |line: usize| {
        text.lines().nth(line.saturating_sub(1)).is_some_and(|line| line.contains(VARIABLE_PREFIX))
    };
    match diagnostics.finish().into_iter().find(|found| tree.is_none() || is_login_line(found.line))
    {
        Some(found) => Err(ImportError {
            exceeds_limit: tree.is_none() && !found.is_syntax_error,
            ..ImportError::new(found.line, found.message, "correct the YAML")
        }),
        None => {
            tree.map_or(Ok(AnsibleVariables::new()), |tree| entries_of(&tree).map(variables_of))
        }
    }
}

fn read_groups(inventory: &mut AnsibleInventory, groups: &YamlNode, parent: Option<&str>) {
    for (name, group) in entries_or_report(inventory, groups) {
        inventory.add_group(&name.value, parent, AnsibleVariables::new(), name.at.line);
        for (key, part) in entries_or_report(inventory, group) {
            match key.value.as_str() {
                "children" => read_groups(inventory, part, Some(&name.value)),
                "vars" => {
                    let variables = variables_of(entries_or_report(inventory, part));
                    inventory.add_group(&name.value, None, variables, key.at.line);
                }
                "hosts" => read_hosts(inventory, part, &name.value),
                _ => inventory.report(ImportError::new(
                    key.at.line,
                    "a group cannot have this key",
                    "use hosts, children and vars",
                )),
            }
        }
    }
}

fn read_hosts(inventory: &mut AnsibleInventory, hosts: &YamlNode, group: &str) {
    if let Some(pattern) = hosts.untagged_text().filter(|_| !hosts.is_null()) {
        return inventory.add_hosts(pattern, group, AnsibleVariables::new(), hosts.at.line);
    }
    for (pattern, host) in entries_or_report(inventory, hosts) {
        let variables = variables_of(entries_or_report(inventory, host));
        inventory.add_hosts(&pattern.value, group, variables, pattern.at.line);
    }
}

/// Returns the entries of a mapping, where null counts as empty.
fn entries_of(tree: &YamlNode) -> Result<&[(YamlKey, YamlNode)], ImportError> {
    match &tree.kind {
        YamlValue::Map(entries) => Ok(entries),
        _ if tree.is_null() => Ok(&[]),
        _ => Err(ImportError::new(tree.at.line, "this is not a mapping", MAPPING_HINT)),
    }
}

fn entries_or_report<'a>(
    inventory: &mut AnsibleInventory,
    tree: &'a YamlNode,
) -> &'a [(YamlKey, YamlNode)] {
    entries_of(tree).map_err(|error| inventory.report(error)).unwrap_or_default()
}

fn variables_of(entries: &[(YamlKey, YamlNode)]) -> AnsibleVariables {
    let text_of = |value: &YamlNode| {
        value.untagged_text().filter(|_| !value.is_null()).unwrap_or_default().to_owned()
    };
    entries
        .iter()
        .filter(|(name, _)| name.value.starts_with(VARIABLE_PREFIX))
        .map(|(name, value)| (name.value.clone(), text_of(value)))
        .collect()
}

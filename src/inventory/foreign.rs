//! Recognises files that are not mfsctl inventories, and reads the machines that some of them list.
//! The entry point is [`recognise_foreign_file`].

pub mod ansible;
mod list;
mod machine;
mod problem;
mod roles;
mod table;

use ansible::AnsibleInventory;
pub use machine::{ImportedMachine, MachineList};
pub use problem::ImportError;

use super::diagnostic::DiagnosticCollector;
use super::document::inventory_keys;
use super::rule;
use super::tree::{self, YamlNode, YamlValue};

/// The largest file that is examined.
pub const MAX_FOREIGN_FILE_MIB: usize = 1;

/// A file that is not an mfsctl inventory.
#[derive(Debug)]
pub struct ForeignFile {
    /// The kind of file, such as `an inventory of Ansible`.
    pub description: &'static str,
    pub content: ForeignContent,
}

/// What can be imported from a [`ForeignFile`].
#[derive(Debug)]
pub enum ForeignContent {
    Nothing,
    Ansible(AnsibleInventory),
    List(MachineList),
    /// The file may be meant as a list of machines, but cannot be read as one.
    Invalid(ImportError),
}

/// Identifies the kind of file that `text` is. Returns `None` if it may be an mfsctl inventory,
/// whether valid or not, or is too large.
pub fn recognise_foreign_file(text: &str) -> Option<ForeignFile> {
    if text.len() > MAX_FOREIGN_FILE_MIB << 20 {
        return None;
    }
    let without_machines =
        |description| Some(ForeignFile { description, content: ForeignContent::Nothing });
    let mut diagnostics = DiagnosticCollector::new(vec![String::new()]);
    let tree = tree::parse_yaml(text, 0, &mut diagnostics);
    let top = inventory_keys();
    if let Some(tree) = tree.as_ref().filter(|tree| ansible::is_yaml_inventory(tree)) {
        let mut inventory = ansible::read_yaml(tree);
        // Of two equal keys, Ansible would take the last one.
        diagnostics.finish().into_iter().for_each(|found| {
            inventory.report(ImportError::new(found.line, found.message, "correct the YAML"))
        });
        return Some(ForeignFile {
            description: "an Ansible inventory",
            content: ForeignContent::Ansible(inventory),
        });
    }

    let has_key = |key: &&str| {
        text.lines().any(|line| {
            line.trim_start_matches(['-', ' ', '{', '"'])
                .strip_prefix(*key)
                .is_some_and(starts_with_separator)
        })
    };
    let has_sections = list::content_lines(text).any(|(line, _)| {
        line.starts_with('[') && line.trim_end().ends_with(']') && !line.contains(' ')
    }) && text.contains(ansible::VARIABLE_PREFIX);

    // `name` is a key of many files.
    if text.trim().is_empty()
        || (!has_sections && top.keys().iter().filter(|key| **key != "name").any(&has_key))
    {
        return None;
    }
    match &tree {
        Some(map) if map.get("services").is_some() => without_machines("a Compose file"),
        Some(map) if map.get("apiVersion").is_some() => without_machines("a Kubernetes manifest"),
        // An inventory in which every key is misspelled is still more likely than another kind of
        // file.
        Some(YamlNode { kind: YamlValue::Map(entries), .. }) => {
            without_machines("a YAML file with other keys")
                .filter(|_| entries.iter().all(|(key, _)| top.closest_key(&key.value).is_none()))
        }
        Some(YamlNode { kind: YamlValue::List(items), .. })
            if items.iter().any(|item| matches!(item.kind, YamlValue::Map(_))) =>
        {
            without_machines("an Ansible playbook").filter(|_| has_key(&"hosts"))
        }
        _ if text.starts_with("#!") => without_machines("a script"),
        _ => {
            let content = read_lines(text);
            let description = match content {
                ForeignContent::Ansible(_) => "an Ansible inventory in INI format",
                ForeignContent::List(_) => "a list of machines",
                ForeignContent::Nothing | ForeignContent::Invalid(_) => describe_other_text(text)?,
            };
            Some(ForeignFile { description, content })
        }
    }
}

/// Reads a text that is not YAML as an INI inventory, a table or a list.
fn read_lines(text: &str) -> ForeignContent {
    let mut lines = list::content_lines(text).map(|(line, _)| line.trim());
    let has_ini_syntax = lines.clone().any(|line| {
        line.starts_with('[') || (line.contains(ansible::VARIABLE_PREFIX) && line.contains('='))
    });
    let has_range = lines
        .clone()
        .any(|line| list::words_of(line).next().is_some_and(|word| word.contains('[')));
    if !has_ini_syntax && !has_range {
        let has_address =
            lines.any(|line| list::words_of(line).any(|word| list::parse_address(word).is_some()));
        if let Some(list) =
            table::parse_table(text).or_else(|| has_address.then(|| list::parse_list(text)))
        {
            return list.map_or_else(ForeignContent::Invalid, ForeignContent::List);
        }
    }

    let inventory = ansible::parse_ini(text);
    match inventory.error.clone() {
        error if inventory.has_hosts() && (has_ini_syntax || error.is_none()) => {
            ForeignContent::Ansible(inventory)
        }
        error => error.map_or(ForeignContent::Nothing, ForeignContent::Invalid),
    }
}

/// Names the kind of a text that lists no machines. Returns `None` if it may be an inventory with
/// mistakes.
fn describe_other_text(text: &str) -> Option<&'static str> {
    let mut lines = list::content_lines(text).map(|(line, _)| line.trim());
    let first = lines.clone().next()?;
    match () {
        () if lines.all(|line| {
            line.split_once('=')
                .is_some_and(|(key, _)| rule::validate_setting_key(key.trim()).is_ok())
        }) =>
        {
            Some("a daemon's configuration file")
        }
        () if first.starts_with('[') => Some("an INI file"),
        () if first.starts_with('<') => Some("an HTML or XML document"),
        () if text.lines().any(|line| line.starts_with("Host ")) => {
            Some("an ssh configuration file")
        }
        () if list::content_lines(text).any(|(line, _)| {
            line.contains(": ") || line.trim_end().ends_with(':') || line.starts_with("```")
        }) =>
        {
            None
        }
        () => Some("some other text"),
    }
}

/// Returns whether the text after a key starts with a colon, or with a character that may have been
/// typed instead of one.
fn starts_with_separator(rest: &str) -> bool {
    rest.trim_start_matches('"')
        .starts_with(|c: char| !c.is_alphanumeric() && !" \t_-.,;|@[]".contains(c))
}

//! Parses Ansible's INI format. The entry point is [`parse_ini`].

use std::collections::BTreeSet;

use super::model::{AnsibleInventory, AnsibleVariables};
use crate::inventory::foreign::problem::ImportError;

/// Parses an inventory. Errors are recorded in the result.
pub fn parse_ini(text: &str) -> AnsibleInventory {
    let mut inventory = AnsibleInventory::default();
    let mut group = "ungrouped";
    let mut kind = "hosts";
    let mut declared = BTreeSet::from(["all", "ungrouped"]);
    let mut referenced = Vec::new();
    for (line, number) in text
        .lines()
        .map(str::trim)
        .zip(1..)
        .filter(|(line, _)| !line.is_empty() && !line.starts_with(['#', ';']))
    {
        if inventory.exceeds_limit() {
            break;
        }
        let error = |message: &str, hint| ImportError::new(number, message, hint);
        let uncommented = line.split('#').next().unwrap_or_default().trim_end();
        if let Some(header) = uncommented.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'))
        {
            (group, kind) = header.split_once(':').unwrap_or((header, "hosts"));
            if !is_group_name(group) || !matches!(kind, "hosts" | "children" | "vars") {
                inventory.report(error(
                    "this is not a section",
                    "write [GROUP], [GROUP:children] or [GROUP:vars], without spaces",
                ));
            }
            declared.extend((kind != "vars").then_some(group));
            referenced.push((group, number));
            inventory.add_group(group, None, AnsibleVariables::new(), number);
            continue;
        }

        match (kind, parse_assignment(line)) {
            ("children", _) if is_group_name(uncommented) => {
                referenced.push((uncommented, number));
                inventory.add_group(uncommented, Some(group), AnsibleVariables::new(), number);
            }
            ("children", _) => inventory
                .report(error("this is not the name of a group", "write one group on each line")),
            ("vars", Some(variable)) => inventory.add_group(group, None, [variable].into(), number),
            ("vars", None) => inventory.report(error("this is not a variable", "write NAME=VALUE")),
            _ => match parse_host_line(line) {
                Some((pattern, variables)) => {
                    inventory.add_hosts(&pattern, group, variables, number)
                }
                None => inventory.report(error(
                    "this is not a host with variables",
                    "write HOST NAME=VALUE …, and close all quotes",
                )),
            },
        }
    }

    if let Some((group, number)) =
        referenced.into_iter().find(|(group, _)| !declared.contains(group))
    {
        inventory.report(ImportError::new(
            number,
            format!("the group {group} is not defined"),
            "add its section, or correct the name",
        ));
    }
    inventory
}

fn is_group_name(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c == ':' || c == ']')
}

fn parse_host_line(line: &str) -> Option<(String, AnsibleVariables)> {
    let mut words = split_words(line)?.into_iter();
    Some((words.next()?, words.map(|word| parse_assignment(&word)).collect::<Option<_>>()?))
}

/// Parses `NAME=VALUE`. Ansible evaluates the value as a Python literal if it is one, so only a
/// number or a quoted text can have a comment.
fn parse_assignment(text: &str) -> Option<(String, String)> {
    let (name, value) = text.split_once('=')?;
    let value = value.trim();
    let quoted =
        ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.split_once(quote));
    let number = value
        .find(|c: char| !c.is_ascii_digit())
        .filter(|end| *end > 0)
        .map(|end| value.split_at(end));
    let literal =
        quoted.or(number).filter(|(_, rest)| rest.is_empty() || rest.trim_start().starts_with('#'));
    let value = literal.map_or(value, |(text, _)| text);

    // Python's escape sequences are not evaluated here, so such a value is unknown.
    Some((
        name.trim().to_owned(),
        if value.contains('\\') { String::new() } else { value.to_owned() },
    ))
}

/// Splits a line as Python's `shlex` does. Unlike in a shell, `#` also begins a comment in the
/// middle of a word.
fn split_words(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        match (character, quote) {
            ('#', None) => break,
            (' ' | '\t', None) => words.extend(word.take()),
            ('"' | '\'', None) => {
                quote = Some(character);
                word = Some(word.unwrap_or_default());
            }
            _ if quote == Some(character) => quote = None,
            ('\\', None) => word.get_or_insert_default().push(characters.next()?),
            ('\\', Some('"')) => word
                .get_or_insert_default()
                .push(characters.next_if(|next| matches!(next, '"' | '\\')).unwrap_or('\\')),
            _ => word.get_or_insert_default().push(character),
        }
    }

    words.extend(word);
    quote.is_none().then_some(words)
}

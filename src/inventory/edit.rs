//! Edits a block list, such as `tenants`, in the text of an inventory, preserving all other bytes,
//! including comments. The entry points are [`add_item`] and [`remove_items`].
//!
//! The caller must load the result and compare it before writing it.

use std::ops::Range;

use super::value::yes_no::parse_yes_or_no;

/// The list of this name is not in a form that can be edited safely, or lacks the item to remove.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a list with one `- …` item per line")]
pub struct ListEditError(pub &'static str);

/// The location of a list: the line of its key, the line range of each item, and the indentation of
/// the dashes.
struct ListBlock {
    key: usize,
    items: Vec<Range<usize>>,
    indent: usize,
}

/// Returns the text with `item` appended to the list `key`, which is created if necessary.
/// `item` holds the lines of the new entry without indentation.
pub fn add_item(text: &str, key: &'static str, item: &[String]) -> Result<String, ListEditError> {
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    if let Some(last) = lines.last_mut().filter(|l| !l.ends_with('\n')) {
        last.push('\n');
    }

    let block = find_list(&lines, key)?.unwrap_or_else(|| {
        lines.extend(["\n".to_owned(), format!("{key}:\n")]);
        ListBlock { key: lines.len() - 1, items: Vec::new(), indent: 2 }
    });
    if block.items.is_empty() {
        lines[block.key] = lines[block.key].replacen(" []", "", 1);
    }

    let at = block.items.last().map_or(block.key + 1, |item| item.end);
    let indent = " ".repeat(block.indent);
    let new = item
        .iter()
        .enumerate()
        .map(|(number, line)| format!("{indent}{}{line}\n", if number == 0 { "- " } else { "  " }));
    lines.splice(at..at, new);
    Ok(lines.concat())
}

/// Returns the text without those items of the list `key` for which `is_selected` holds. A list
/// without items becomes `[]`.
pub fn remove_items(
    text: &str,
    key: &'static str,
    is_selected: impl Fn(&serde_yaml::Value) -> bool,
) -> Result<String, ListEditError> {
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    let block = find_list(&lines, key)?.ok_or(ListEditError(key))?;
    let mut selected = block.items.clone();
    selected
        .retain(|item| parse_item(&lines[item.clone()].concat()).is_some_and(|v| is_selected(&v)));
    if selected.is_empty() {
        return Err(ListEditError(key));
    }

    if selected.len() == block.items.len() {
        lines[block.key] = lines[block.key].replacen(':', ": []", 1);
    }
    for item in selected.into_iter().rev() {
        lines.drain(item);
    }
    Ok(lines.concat())
}

/// Returns the text with a tenant appended, as [`add_item`] does.
pub fn add_tenant(text: &str, item: &[String]) -> Result<String, ListEditError> {
    add_item(text, "tenants", item)
}

/// Returns the text without the named tenant. The key `tenants` is removed with the last one.
pub fn remove_tenant(text: &str, name: &str) -> Result<String, ListEditError> {
    let text = remove_items(text, "tenants", |tenant| tenant["name"].as_str() == Some(name))?;
    Ok(text.split_inclusive('\n').filter(|line| !line.starts_with("tenants: []")).collect())
}

/// Returns the text with `entry`, such as `mounts: []`, as the first key of a node. Returns `None` if
/// the node is not written as `NAME: {…}` or as a block.
pub fn add_node_key(text: &str, node: &str, entry: &str) -> Option<String> {
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    let section = lines.iter().position(|line| line.starts_with("nodes:"))?;
    let name = format!("{node}:");
    let at = (section + 1..lines.len()).find(|at| lines[*at].trim_start().starts_with(&name))?;

    let value = lines[at].trim_start()[name.len()..].trim();
    if value.starts_with('{') {
        lines[at] = lines[at].replacen('{', &format!("{{{entry}, "), 1);
    } else if is_blank_or_comment(value) {
        let first_key = lines[at + 1..].iter().find(|line| !is_blank_or_comment(line))?;
        lines.insert(at + 1, format!("{}{entry}\n", " ".repeat(depth(first_key))));
    } else {
        return None;
    }
    Some(lines.concat())
}

/// Formats `text` as a YAML scalar: plain if that is unambiguous, otherwise in double quotes.
pub fn format_yaml_scalar(text: &str) -> String {
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
        && parse_yes_or_no(text).is_none()
        && !text.eq_ignore_ascii_case("null");
    if plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

/// Parses a list item, whether it is written in block or in flow style.
fn parse_item(item: &str) -> Option<serde_yaml::Value> {
    let [only] = serde_yaml::from_str(item).ok()?;
    Some(only)
}

fn is_blank_or_comment(line: &str) -> bool {
    line.trim().is_empty() || line.trim_start().starts_with('#')
}

fn depth(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

/// Locates the list `name`. Returns `None` if the key is absent, and an error if its value is not a
/// block list or `[]`.
fn find_list(lines: &[String], name: &'static str) -> Result<Option<ListBlock>, ListEditError> {
    let prefix = format!("{name}:");
    let Some(key) = lines.iter().position(|l| l.starts_with(&prefix)) else { return Ok(None) };
    let rest = lines[key][prefix.len()..].trim();
    let empty = rest == "[]" || rest.starts_with("[] #");
    if !(rest.is_empty() || rest.starts_with('#') || empty) {
        return Err(ListEditError(name));
    }

    let is_dash = |line: &str| line.trim_start_matches(' ').starts_with("- ") || line.trim() == "-";
    let mut block = ListBlock { key, items: Vec::new(), indent: 2 };
    for (at, line) in lines.iter().enumerate().skip(key + 1) {
        if is_blank_or_comment(line) {
            continue;
        }
        let first = block.items.is_empty();
        match block.items.last_mut() {
            _ if is_dash(line) && (first || depth(line) == block.indent) => {
                block.indent = depth(line);
                block.items.push(at..at + 1);
            }
            Some(item) if depth(line) > block.indent => item.end = at + 1,
            _ if depth(line) == 0 => break,
            _ => return Err(ListEditError(name)),
        }
    }
    if empty && !block.items.is_empty() { Err(ListEditError(name)) } else { Ok(Some(block)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: x   # mine\n\n\
                        # businesses\n\
                        tenants:\n  # the first\n  - name: a\n    password: !file secrets/a  # \
                        kept\n\n  # the second\n  - {name: b}\n\n\
                        # after\n\
                        nodes:\n  n: {}\n";

    fn item_lines(lines: &[&str]) -> Vec<String> {
        lines.iter().map(|l| (*l).to_owned()).collect()
    }

    #[test]
    fn tenant_is_appended_and_removed() {
        let with = add_tenant(TEXT, &item_lines(&["name: c", "clients: [n]"])).unwrap();
        assert_eq!(
            with,
            TEXT.replace("  - {name: b}\n", "  - {name: b}\n  - name: c\n    clients: [n]\n")
        );
        assert_eq!(remove_tenant(&with, "c").unwrap(), TEXT);
        let without = remove_tenant(TEXT, "a").unwrap();
        assert_eq!(
            without,
            TEXT.replace("  - name: a\n    password: !file secrets/a  # kept\n", "")
        );
        assert_eq!(remove_tenant(TEXT, "z"), Err(ListEditError("tenants")));
    }

    #[test]
    fn tenants_key_is_created_and_removed_with_its_items() {
        for (text, with) in [
            ("name: x\n", "name: x\n\ntenants:\n  - name: c\n"),
            ("name: x", "name: x\n\ntenants:\n  - name: c\n"),
            ("tenants: []\nname: x\n", "tenants:\n  - name: c\nname: x\n"),
            ("tenants:\nname: x\n", "tenants:\n  - name: c\nname: x\n"),
            ("tenants:\n- name: a\nname: x\n", "tenants:\n- name: a\n- name: c\nname: x\n"),
        ] {
            assert_eq!(add_tenant(text, &item_lines(&["name: c"])).unwrap(), with);
        }
        assert_eq!(remove_tenant("name: x\ntenants:\n  - name: c\n", "c").unwrap(), "name: x\n");
    }

    #[test]
    fn unsupported_list_forms_are_rejected() {
        for text in [
            "tenants: [{name: a}]\n",
            "tenants: *all\n",
            "tenants:\n  a: {}\n",
            "tenants:\n  - name: a\n bad: 1\n",
        ] {
            assert_eq!(
                add_tenant(text, &item_lines(&["name: c"])),
                Err(ListEditError("tenants")),
                "{text}"
            );
        }
        assert_eq!(remove_tenant("name: x\n", "c"), Err(ListEditError("tenants")));
    }

    /// Without the key, the default exports would apply.
    #[test]
    fn a_list_stays_when_its_last_item_is_removed() {
        let text = "exports:  # mine\n  - {path: /}\n  - path: .\n    password: !file a\n";
        let without = |paths: &[&str]| {
            remove_items(text, "exports", |item| paths.iter().any(|path| item["path"] == *path))
        };

        assert_eq!(without(&["."]).unwrap(), "exports:  # mine\n  - {path: /}\n");
        assert_eq!(without(&[".", "/"]).unwrap(), "exports: []  # mine\n");
    }

    #[test]
    fn a_key_is_added_to_a_node_in_either_style() {
        let add =
            |node: &str| add_node_key(&format!("a: 1\nnodes:\n  ab: {{}}\n{node}"), "a", "x: []");

        assert!(add("  a: {y: 1}\n").unwrap().ends_with("  a: {x: [], y: 1}\n"));
        assert!(
            add("  a:\n# c\n     y: 1\n").unwrap().ends_with("  a:\n     x: []\n# c\n     y: 1\n")
        );
        assert_eq!(add("  a: *other\n"), None);
    }

    #[test]
    fn scalars_are_quoted_where_yaml_would_read_something_else() {
        assert_eq!(
            ["a-b", "/t/x", "no", "0770", "*", "1:2", "a b"].map(format_yaml_scalar),
            ["a-b", "/t/x", "\"no\"", "\"0770\"", "\"*\"", "\"1:2\"", "\"a b\""]
        );
    }

    proptest::proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "(tenants:\n|  - name: [a-c]\n|- x\n|    y: 1\n|# c\n|\n\
                                           |é: 1\n|[ -~]{0,12}\n){0,10}") {
            if let Ok(with) = add_tenant(&text, &item_lines(&["name: zz"])) {
                let _ = remove_tenant(&with, "zz");
            }
        }
    }
}

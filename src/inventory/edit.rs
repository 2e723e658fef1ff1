//! Edits the `tenants` block list in the text of an inventory, preserving all other bytes,
//! including comments. The entry points are [`add_tenant`] and [`remove_tenant`].
//!
//! The caller must load the result and compare it before writing it.

use std::ops::Range;

/// The `tenants` list is not in a form that can be edited safely, or the tenant to remove is not in
/// it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`tenants` is not a list with one `- …` item per line")]
pub struct TenantEditError;

/// The key of the list.
const TENANTS_KEY: &str = "tenants:";

/// The location of the `tenants` list: the line of its key, the line range of each item, and the
/// indentation of the dashes.
struct TenantsBlock {
    key: usize,
    items: Vec<Range<usize>>,
    indent: usize,
}

/// Returns the text with `item` appended to the `tenants` list, which is created if necessary.
/// `item` holds the lines of the new entry without indentation.
pub fn add_tenant(text: &str, item: &[String]) -> Result<String, TenantEditError> {
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    if let Some(last) = lines.last_mut().filter(|l| !l.ends_with('\n')) {
        last.push('\n');
    }

    let block = find_tenants_block(&lines)?.unwrap_or_else(|| {
        lines.extend(["\n".to_owned(), format!("{TENANTS_KEY}\n")]);
        TenantsBlock { key: lines.len() - 1, items: Vec::new(), indent: 2 }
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

/// Returns the text without the named tenant. The `tenants` key is removed together with the last
/// item.
pub fn remove_tenant(text: &str, name: &str) -> Result<String, TenantEditError> {
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    let block = find_tenants_block(&lines)?.ok_or(TenantEditError)?;
    let item = block
        .items
        .iter()
        .find(|item| tenant_name(&lines[(*item).clone()].concat()).as_deref() == Some(name))
        .ok_or(TenantEditError)?;
    lines.drain(item.clone());
    if block.items.len() == 1 {
        lines.remove(block.key);
    }
    Ok(lines.concat())
}

/// Returns the `name` of a list item, whether it is written in block or in flow style.
fn tenant_name(item: &str) -> Option<String> {
    let list: Vec<serde_yaml::Value> = serde_yaml::from_str(item).ok()?;
    let [only] = list.as_slice() else { return None };
    only.get("name")?.as_str().map(str::to_owned)
}

/// Locates the `tenants` list. Returns `None` if the key is absent, and an error if its value is
/// not a block list or `[]`.
fn find_tenants_block(lines: &[String]) -> Result<Option<TenantsBlock>, TenantEditError> {
    let Some(key) = lines.iter().position(|l| l.starts_with(TENANTS_KEY)) else { return Ok(None) };
    let rest = lines[key][TENANTS_KEY.len()..].trim();
    let empty = rest == "[]" || rest.starts_with("[] #");
    if !(rest.is_empty() || rest.starts_with('#') || empty) {
        return Err(TenantEditError);
    }

    let is_blank_or_comment =
        |line: &str| line.trim().is_empty() || line.trim_start().starts_with('#');
    let depth = |line: &str| line.len() - line.trim_start_matches(' ').len();
    let is_dash = |line: &str| line.trim_start_matches(' ').starts_with("- ") || line.trim() == "-";
    let mut block = TenantsBlock { key, items: Vec::new(), indent: 2 };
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
            _ => return Err(TenantEditError),
        }
    }
    if empty && !block.items.is_empty() { Err(TenantEditError) } else { Ok(Some(block)) }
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
        assert_eq!(remove_tenant(TEXT, "z"), Err(TenantEditError));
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
            assert_eq!(add_tenant(text, &item_lines(&["name: c"])), Err(TenantEditError), "{text}");
        }
        assert_eq!(remove_tenant("name: x\n", "c"), Err(TenantEditError));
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

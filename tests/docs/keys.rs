//! Generates the reference page of inventory keys from the keys that the inventory parser reads.
//! The entry point is [`render_keys_page`].

use std::collections::BTreeMap;
use std::fmt::Write;

use mfsctl::inventory;
use mfsctl::inventory::keys::{SectionSchema, ValueShape};

/// For each page of the manual, the inventory sections that it explains.
const SECTIONS_BY_PAGE: &[(&str, &str)] = &[
    ("files.md", "clients mount tenant"),
    ("inventory.md", "inventory group node export topology moosefs ssh"),
    ("jobs.md", "jobs backup verify snapshot keep"),
    ("masters.md", "drbd keepalived ha vip"),
    ("nodes-and-disks.md", "masters storage chunkservers chunk-disk"),
    ("systems.md", "repositories moosefs-mirror mirror"),
    ("watching.md", "notify smtp webhook"),
];

/// Renders one Markdown table of keys for each inventory section, in breadth-first order.
pub fn render_keys_page() -> String {
    let top = inventory::inventory_keys();
    let mut order = vec![&top];
    let mut used = BTreeMap::<&str, Vec<String>>::new();
    let mut at = 0;
    while let Some(section) = order.get(at).copied() {
        for field in &section.fields {
            for inner in nested_sections(&field.shape) {
                let whole = if at == 0 {
                    format!("`{}`", field.key)
                } else {
                    format!("`{}.{}`", section.name, field.key)
                };
                used.entry(inner.name).or_default().push(whole);
                if !order.iter().any(|known| known.name == inner.name) {
                    order.push(inner);
                }
            }
        }
        at += 1;
    }

    let mut text = String::new();
    for section in order {
        let title = if section.name == top.name { "The file itself" } else { section.name };
        write!(text, "\n## {title}\n\n").unwrap();
        if let Some(places) = used.get(section.name) {
            write!(text, "Used in {}. ", places.join(", ")).unwrap();
        }
        if let Some((page, _)) =
            SECTIONS_BY_PAGE.iter().find(|(_, names)| names.split(' ').any(|n| n == section.name))
        {
            write!(text, "Explained in [{page}]({page}).").unwrap();
        }

        text.push_str("\n\n| key | value | meaning |\n|---|---|---|\n");
        for field in &section.fields {
            let required_note = if field.required { " (required)" } else { "" };
            writeln!(
                text,
                "| `{}`{required_note} | {} | {} |",
                field.key,
                describe_shape(&field.shape),
                field.about.replace('|', "\\|")
            )
            .unwrap();
        }
    }
    text.replace(". \n", ".\n") + "\n"
}

/// Returns the sections that a value of this shape can directly contain.
fn nested_sections(shape: &ValueShape) -> Vec<&SectionSchema> {
    match shape {
        ValueShape::Section(inner) | ValueShape::NamedSections(inner) => vec![inner],
        ValueShape::List(item) => nested_sections(item),
        ValueShape::AnyOf(shapes) => shapes.iter().flat_map(nested_sections).collect(),
        _ => Vec::new(),
    }
}

/// Describes the form of a value in a few words of Markdown.
fn describe_shape(shape: &ValueShape) -> String {
    match shape {
        ValueShape::Text | ValueShape::Secret => "text".to_owned(),
        ValueShape::Bool => "yes or no".to_owned(),
        ValueShape::Int(low, high) => format!("{low} to {high}"),
        ValueShape::Number => "number".to_owned(),
        ValueShape::Seconds => "seconds".to_owned(),
        ValueShape::Duration => "duration".to_owned(),
        ValueShape::Size => "size".to_owned(),
        ValueShape::Rate => "rate".to_owned(),
        ValueShape::Schedule => "[schedule](jobs.md#schedules)".to_owned(),
        ValueShape::OneOf(words) => {
            words.iter().map(|w| format!("`{w}`")).collect::<Vec<_>>().join(", ")
        }
        ValueShape::List(item) => format!("list of {}", describe_shape(item)),
        ValueShape::Settings => "`KEY: value`".to_owned(),
        ValueShape::Section(inner) => format!("[{0}](#{0})", inner.name),
        ValueShape::NamedSections(inner) => format!("`NAME:` [{0}](#{0})", inner.name),
        ValueShape::AnyOf(shapes) => {
            shapes.iter().map(describe_shape).collect::<Vec<_>>().join(" or ")
        }
    }
}

//! `mfsctl doctor --explain`: explains a name that mfsctl prints. The entry point is
//! [`explain_name`].

use indexmap::IndexMap;
use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, Result, quote_if_needed};
use crate::health::catalogue;
use crate::health::preflight::CheckName;
use crate::health::rule_names::RULE_EXPLANATIONS;
use crate::report::format::wrap_paragraph;
use crate::report::{self, table};
use crate::{playbook, step};

/// Prints every meaning of `name`: as a finding, a check, a health rule, a stage and a step. The
/// JSON document has only the first one.
pub fn explain_name(context: &CommandContext, name: &str) -> Result<()> {
    let finding = catalogue::find_definition(name);
    let others = find_other_meanings(name)?;
    let document = match (finding, others.first()) {
        (Some(finding), _) => json!(finding),
        (None, Some((kind, explanation))) => {
            json!({ "id": name, "kind": kind, "title": explanation })
        }
        (None, None) => return Err(unknown_name_error(name)),
    };

    if context.is_json() {
        report::print_json(&document);
    } else {
        let width = usize::from(table::terminal_width().unwrap_or(80));
        let mut parts = Vec::from_iter(
            finding.map(|finding| report::doctor::render_finding_explanation(finding, width)),
        );
        parts.extend(others.iter().map(|(kind, explanation)| {
            format!("{name} ({kind})\n{}", wrap_paragraph("  ", explanation, width))
        }));
        report::print_data(&parts.join("\n"));
    }
    Ok(())
}

/// Returns the kind and the explanation of everything but a finding that has this name.
fn find_other_meanings(name: &str) -> Result<Vec<(&'static str, String)>> {
    let mut playbooks_by_title: IndexMap<String, Vec<&str>> = IndexMap::new();
    for (playbook_name, _) in playbook::EMBEDDED_PLAYBOOKS {
        for stage in playbook::load_embedded_playbook(playbook_name)?
            .stages
            .into_iter()
            .filter(|stage| stage.id == name)
        {
            playbooks_by_title.entry(stage.title).or_default().push(playbook_name);
        }
    }

    let check = CheckName::ALL
        .iter()
        .find(|check| check.as_str() == name)
        .map(|check| ("check", check.explanation().to_owned()));
    let rule = RULE_EXPLANATIONS
        .iter()
        .find(|(rule, _)| *rule == name)
        .map(|(_, explanation)| ("rule", (*explanation).to_owned()));
    let stages = playbooks_by_title.iter().map(|(title, playbooks)| {
        ("stage", format!("{title} (playbook: {})", playbooks.join(", ")))
    });
    let step = step::find_step(name).map(|step| ("step", step.description.to_owned()));
    Ok(check.into_iter().chain(rule).chain(stages).chain(step).collect())
}

fn unknown_name_error(name: &str) -> Error {
    let similar_ids = catalogue::similar_ids(name);
    let suggestion = if similar_ids.is_empty() {
        String::new()
    } else {
        format!("did you mean {}? ", similar_ids.join(", "))
    };
    Error::input(format!(
        "there is no finding {}, and no check, stage or step of that name",
        quote_if_needed(name)
    ))
    .hint(suggestion + "`mfsctl doctor --list` lists all findings")
}

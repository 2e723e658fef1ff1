//! Renders a plan and the results of running it, as text and as JSON. The entry points are
//! [`render_plan`] and [`render_run_summary`].

mod summary;

use remote::shell;
use serde_json::{Value, json};
use similar::TextDiff;

use super::format::sanitize_lines;
use super::mask::{SecretMasker, mask_values_after_keys};
use super::table::{self, CellTone, TableCell, plain_cell};
use crate::engine::run::{HostResult, StopKind};
use crate::playbook::plan::{ClusterPlan, HostPlan};
use crate::plural::format_count;
use crate::step::config::file::ManagedFile;
use crate::step::{ActionKind, GuardFailurePolicy, HostAction, StepOutcome, StepRefusal};

/// Renders the actions of a plan by host and stage, with secrets masked. `diff` adds the changes to
/// files; `verbose` adds commands, and steps that have nothing to do.
pub fn render_plan(plan: &ClusterPlan, diff: bool, verbose: bool, masker: &SecretMasker) -> String {
    finish_plan_text(
        plan,
        plan.hosts.iter().map(|host| render_host_plan(host, diff, verbose)).collect(),
        masker,
    )
}

/// Renders a plan as a summary by stage, and sets apart the actions that erase, format or
/// interrupt. It lists every action, like [`render_plan`], with `diff` or `verbose`, and if the
/// plan is short.
pub fn render_plan_summary(
    plan: &ClusterPlan,
    diff: bool,
    verbose: bool,
    masker: &SecretMasker,
) -> String {
    /// A summary of so few actions would be no easier to read than their list.
    const MAX_LISTED_ACTIONS: usize = 20;
    let actions = if diff || verbose || plan.len() <= MAX_LISTED_ACTIONS {
        plan.hosts.iter().map(|host| render_host_plan(host, diff, verbose)).collect()
    } else {
        summary::render_stages(plan)
    };
    finish_plan_text(plan, actions + &summary::render_impacts(plan), masker)
}

/// Appends the notes and the size of a plan to its rendered actions, and masks secrets.
fn finish_plan_text(plan: &ClusterPlan, mut out: String, masker: &SecretMasker) -> String {
    out.extend(plan.notes.iter().map(|note| format!("note: {note}\n")));
    let hosts = plan.hosts.iter().filter(|h| h.actions().next().is_some()).count();
    let unknown = plan.hosts.iter().filter(|h| h.unknown.is_some()).count();
    out.push_str(&match plan.len() {
        0 if unknown > 0 && unknown == plan.hosts.len() => {
            "no host could be reached: it is not known what there is to do\n".to_owned()
        }
        0 if unknown > 0 => {
            format!("nothing to do on the hosts that could be reached; {unknown} could not\n")
        }
        0 => "nothing to do\n".to_owned(),
        n => format!("{} on {}\n", format_count(n, "action"), format_count(hosts, "host")),
    });
    sanitize_lines(&masker.mask(&out))
}

/// Renders the actions and refusals of one host, or the reason why its state is not known.
fn render_host_plan(host: &HostPlan, diff: bool, verbose: bool) -> String {
    if let Some(reason) = &host.unknown {
        return format!("{}: not known: {reason}\n", host.node);
    }
    if host.actions().next().is_none() && host.first_refusal().is_none() && !verbose {
        return format!("{}: nothing to do\n", host.node);
    }

    let mut out = format!("{}:\n", host.node);
    for stage in &host.stages {
        for step in &stage.steps {
            match &step.outcome {
                StepOutcome::Unchanged(explanation) if verbose => {
                    out.push_str(&format!("  = {}: {}: {explanation}\n", stage.id, step.name))
                }
                StepOutcome::Unchanged(_) => {}
                StepOutcome::Refused(r) => out.push_str(&render_refusal(&stage.id, r)),
                StepOutcome::Actions(actions) => out.extend(
                    actions.iter().map(|action| render_action(&stage.id, action, diff, verbose)),
                ),
            }
        }
    }
    out
}

fn render_refusal(stage: &str, refusal: &StepRefusal) -> String {
    format!("  ! {stage}: refused: {}\n      fix: {}\n", refusal.found, refusal.fix)
}

/// Returns the title of an action, with the conditions without which it is skipped.
fn describe_action(action: &HostAction) -> String {
    let condition = describe_guards(action, GuardFailurePolicy::Skip)
        .map(|conditions| format!(" (only if {conditions})"));
    format!("{}{}", action.title, condition.unwrap_or_default())
}

/// Describes the guards of an action whose failure has this consequence; `None` if it has none.
fn describe_guards(action: &HostAction, otherwise: GuardFailurePolicy) -> Option<String> {
    let conditions: Vec<&str> = action
        .guards
        .iter()
        .filter(|guard| guard.on_failure == otherwise)
        .map(|guard| guard.description.as_str())
        .collect();
    (!conditions.is_empty()).then(|| conditions.join(", and "))
}

/// Renders one action with its condition, and with its command (if `verbose`) or its file diff (if
/// `diff`).
fn render_action(stage: &str, action: &HostAction, diff: bool, verbose: bool) -> String {
    let mut out = format!("  + {stage}: {}\n", describe_action(action));
    match &action.kind {
        ActionKind::Run(run) if verbose => {
            out.extend(shell::shell_join(&run.argv).lines().map(|line| format!("      $ {line}\n")))
        }
        ActionKind::Write(write) if diff => out.push_str(&render_file_diff(write)),
        _ => {}
    }
    out
}

/// Renders the change to a file as an indented unified diff with secrets masked. Returns an empty
/// string if the content does not change.
fn render_file_diff(file: &ManagedFile) -> String {
    let masker = SecretMasker::from_secrets(file.secrets.clone());
    let before = file.previous_content.as_deref().unwrap_or_default();
    if before == file.content {
        return String::new();
    }

    // If only a secret changes, the masked texts are equal, and that fact is reported instead of a
    // diff. The existing file may hold a secret that is not in the inventory. Scripts hold no
    // secrets, but contain many of the keys that precede one.
    let may_hold_secrets =
        !file.secrets.is_empty() || !(before.is_empty() || before.starts_with("#!"));
    let show = |text: &str| {
        crate::fact::to_display_text(&if may_hold_secrets {
            mask_values_after_keys(&masker.mask(text))
        } else {
            text.to_owned()
        })
    };

    let old = show(before);
    let new = show(&file.content);
    if old == new {
        return "      (only a secret changes)\n".to_owned();
    }

    let from = if file.previous_content.is_some() { file.path.as_str() } else { "/dev/null" };
    let diff = TextDiff::from_lines(old.as_str(), new.as_str())
        .unified_diff()
        .context_radius(2)
        .header(from, &file.path)
        .to_string();
    diff.lines().map(|line| format!("      {line}\n")).collect()
}

/// Builds the JSON document of a plan, with secrets masked. `diff` adds the changes to files.
pub fn plan_json(plan: &ClusterPlan, diff: bool, masker: &SecretMasker) -> Value {
    let action = |a: &HostAction| {
        let mut value = json!({ "title": masker.mask(&a.title) });
        match &a.kind {
            ActionKind::Run(run) => {
                value["run"] = json!(run.argv.iter().map(|w| masker.mask(w)).collect::<Vec<_>>())
            }
            ActionKind::Write(write) => {
                value["write"] = json!(write.path);
                if diff {
                    value["diff"] = json!(masker.mask(&render_file_diff(write)));
                }
            }
        }

        for (key, otherwise) in
            [("only_if", GuardFailurePolicy::Skip), ("requires", GuardFailurePolicy::Stop)]
        {
            if let Some(conditions) = describe_guards(a, otherwise) {
                value[key] = json!(conditions);
            }
        }
        value
    };

    let step = |s: &crate::playbook::plan::PlannedStep| match &s.outcome {
        StepOutcome::Actions(actions) => {
            json!({ "step": s.name, "actions": actions.iter().map(action).collect::<Vec<_>>() })
        }
        StepOutcome::Unchanged(explanation) => {
            json!({ "step": s.name, "unchanged": masker.mask(explanation) })
        }
        StepOutcome::Refused(r) => {
            json!({ "step": s.name, "refused": masker.mask(&r.found), "fix": r.fix })
        }
    };

    let hosts = plan.hosts.iter().map(|h| {
        let stages: Vec<Value> = h
            .stages
            .iter()
            .map(|s| {
                json!({
                    "stage": s.id,
                    "steps": s.steps.iter().map(step).collect::<Vec<_>>(),
                })
            })
            .collect();

        json!({
            "node": h.node,
            "unknown": h.unknown,
            "actions": h.actions().count(),
            "stages": stages,
        })
    });

    json!({
        "playbook": plan.playbook,
        "actions": plan.len(),
        "hosts": hosts.collect::<Vec<_>>(),
        "notes": plan.notes,
    })
}

/// Builds one JSON object for the result of each host. Each of `rows` is a node's name, its roles
/// and its result.
pub fn host_results_json(
    rows: &[(String, String, HostResult)],
    masker: &SecretMasker,
) -> Vec<Value> {
    let host = |(node, _, r): &(String, String, HostResult)| {
        let stopped = r.stopped.as_ref().map(
            |s| json!({ "stage": s.stage, "action": s.action, "reason": masker.mask(&s.reason) }),
        );
        json!({
            "node": node,
            "result": host_result_label(r).0,
            "done": r.done,
            "skipped": r.skipped,
            "stopped": stopped,
        })
    };
    rows.iter().map(host).collect()
}

/// Returns the label and the tone for how a run ended on one host.
fn host_result_label(result: &HostResult) -> (&'static str, CellTone) {
    match result.stopped.as_ref().map(|s| s.kind) {
        None if result.done.is_empty() => ("nothing to do", CellTone::Good),
        None => ("done", CellTone::Good),
        Some(StopKind::Failed) => ("FAILED", CellTone::Bad),
        Some(StopKind::Refused) => ("REFUSED", CellTone::Bad),
        Some(StopKind::Unknown) => ("UNREACHABLE", CellTone::Bad),
        Some(StopKind::Unclear) => ("UNCLEAR", CellTone::Bad),
        Some(StopKind::Blocked) => ("not done", CellTone::Warn),
        Some(StopKind::Interrupted) => ("interrupted", CellTone::Warn),
    }
}

/// Renders the table that ends a run: each host's roles, number of actions and result, and why it
/// stopped. Each of `rows` is a node's name, its roles and its result.
pub fn render_run_summary(
    rows: &[(String, String, HostResult)],
    color: bool,
    masker: &SecretMasker,
) -> String {
    let rows: Vec<Vec<TableCell>> = rows
        .iter()
        .map(|(node, roles, result)| {
            let (label, tone) = host_result_label(result);
            let explanation = result.stopped.as_ref().map_or_else(String::new, |s| {
                let first = s.reason.lines().next().unwrap_or_default();
                format!("{}: {first}", s.stage)
            });
            vec![
                plain_cell(node),
                plain_cell(roles),
                plain_cell(result.done.len().to_string()),
                (label.to_owned(), tone),
                plain_cell(masker.mask(&explanation)),
            ]
        })
        .collect();
    table::render_table("Summary", &["node", "roles", "actions", "result", "why"], &rows, color)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_nodes_cannot_inject_escape_sequences() {
        let host = HostPlan {
            node: "m1".to_owned(),
            unknown: Some("no\u{1b}[2J".to_owned()),
            stages: Vec::new(),
        };
        let plan = ClusterPlan {
            playbook: "p".to_owned(),
            stages: Vec::new(),
            hosts: vec![host],
            ..ClusterPlan::default()
        };
        assert!(
            render_plan(&plan, false, false, &SecretMasker::default())
                .starts_with("m1: not known: no?[2J\n")
        );
    }

    #[test]
    fn old_secrets_are_masked_even_if_the_new_file_has_none() {
        for (before, content) in [
            ("* / rw,password=old-secret\n", "* / rw\n"),
            ("auth_pass old-secret\nversion 2\n", "version 3\n"),
            (
                "mfsmount /a fuse mfspassword=old-secret 0 0\n",
                "mfsmount /a fuse mfspassword=old-secret 0 0\n# more\n",
            ),
        ] {
            let mut write = ManagedFile::new("/etc/x", content);
            write.previous_content = Some(before.to_owned());
            let shown = render_file_diff(&write);
            assert!(shown.contains("********") && !shown.contains("old-secret"), "{shown}");
        }
    }

    #[test]
    fn a_summary_hides_no_refusal_and_no_action_with_an_impact() {
        use crate::playbook::plan::{HostStage, PlannedStep};
        use crate::step::ActionImpact::{ErasesData, Formats};
        let action = |title: &str| HostAction::run(title, ["true"]);
        let host = |node: &str, outcome| {
            let stage = HostStage {
                id: "storage".to_owned(),
                steps: vec![PlannedStep { name: "lvm", outcome }],
                undo: Vec::new(),
            };
            HostPlan { node: node.to_owned(), unknown: None, stages: vec![stage] }
        };

        let routine =
            [vec![action("routine"); 10], vec![action("format /dev/sdb").with_impact(Formats)]]
                .concat();
        let restart =
            action("restart x").with_unit_operation(crate::step::action::UnitOperation::Restart);
        let hosts = vec![
            host(
                "a",
                StepOutcome::Actions(
                    [
                        vec![action("ERASE /dev/sdb").with_impact(ErasesData), restart],
                        routine.clone(),
                    ]
                    .concat(),
                ),
            ),
            host("b", StepOutcome::Actions(routine)),
            host("c", StepOutcome::refused("has data", "erase it")),
            HostPlan {
                node: "d".to_owned(),
                unknown: Some("no route".to_owned()),
                stages: Vec::new(),
            },
        ];

        let stages = crate::playbook::load_embedded_playbook("provision").unwrap().stages;
        let plan = ClusterPlan {
            playbook: "provision".to_owned(),
            stages,
            hosts,
            ..ClusterPlan::default()
        };
        insta::assert_snapshot!(
            "summary",
            render_plan_summary(&plan, false, false, &SecretMasker::default())
        );
        assert_eq!(
            render_plan_summary(&plan, false, true, &SecretMasker::default())
                .matches("routine")
                .count(),
            20
        );
    }
}

//! A plan and its results for people and for programs.

use serde_json::{Value, json};
use similar::TextDiff;

use super::format::{clean_lines, count};
use super::mask::{Masker, mask_keys};
use super::table::{self, Cell, Tone, plain};
use crate::engine::run::{HostResult, StopKind};
use crate::playbook::plan::{HostPlan, Plan};
use crate::remote::shell;
use crate::step::config::file::ManagedFile;
use crate::step::{Action, ActionKind, Otherwise, Outcome};

/// The plan as text: every host, stage and action; with `diff`, what changes in files; with `verbose`, commands and reasons.
pub fn text(plan: &Plan, diff: bool, verbose: bool, masker: &Masker) -> String {
    let mut out: String = plan.hosts.iter().map(|host| host_text(host, diff, verbose)).collect();
    out.extend(plan.notes.iter().map(|note| format!("note: {note}\n")));
    let hosts = plan.hosts.iter().filter(|h| h.actions().next().is_some()).count();
    let unknown = plan.hosts.iter().filter(|h| h.unknown.is_some()).count();
    out.push_str(&match plan.len() {
        0 if unknown > 0 && unknown == plan.hosts.len() => "no host could be reached: it is not known what there is to do\n".to_owned(),
        0 if unknown > 0 => format!("nothing to do on the hosts that could be reached; {unknown} could not\n"),
        0 => "nothing to do\n".to_owned(),
        n => format!("{} on {}\n", count(n, "action"), count(hosts, "host")),
    });
    clean_lines(&masker.mask(&out))
}

fn host_text(host: &HostPlan, diff: bool, verbose: bool) -> String {
    if let Some(reason) = &host.unknown {
        return format!("{}: not known: {reason}\n", host.node);
    }
    if host.actions().next().is_none() && host.refusal().is_none() && !verbose {
        return format!("{}: nothing to do\n", host.node);
    }
    let mut out = format!("{}:\n", host.node);
    for stage in &host.stages {
        for step in &stage.steps {
            match &step.outcome {
                Outcome::Unchanged(why) if verbose => out.push_str(&format!("  = {}: {}: {why}\n", stage.id, step.name)),
                Outcome::Unchanged(_) => {}
                Outcome::Refused(r) => out.push_str(&format!("  ! {}: refused: {}\n      fix: {}\n", stage.id, r.found, r.fix)),
                Outcome::Do(actions) => out.extend(actions.iter().map(|action| action_text(&stage.id, action, diff, verbose))),
            }
        }
    }
    out
}

/// Describes the guards of an action whose failure has this consequence; `None` if it has none.
fn describe_guards(action: &Action, otherwise: Otherwise) -> Option<String> {
    let conditions: Vec<&str> =
        action.guards.iter().filter(|guard| guard.otherwise == otherwise).map(|guard| guard.because.as_str()).collect();
    (!conditions.is_empty()).then(|| conditions.join(", and "))
}

fn action_text(stage: &str, action: &Action, diff: bool, verbose: bool) -> String {
    let condition = describe_guards(action, Otherwise::Skip).map(|conditions| format!(" (only if {conditions})")).unwrap_or_default();
    let mut out = format!("  + {stage}: {}{condition}\n", action.title);
    match &action.kind {
        ActionKind::Run(run) if verbose => out.extend(shell::join(&run.argv).lines().map(|line| format!("      $ {line}\n"))),
        ActionKind::Write(write) if diff => out.push_str(&unified(write)),
        _ => {}
    }
    out
}

/// The change of a file as a unified diff, its secrets masked.
fn unified(write: &ManagedFile) -> String {
    let masker = Masker::of(write.secrets.clone());
    let before = write.before.as_deref().unwrap_or_default();
    if before == write.content {
        return String::new();
    }
    // Masked texts may be equal where only a secret changed: then that is what is said.
    // What stands there may hold a secret that nobody here knows. Scripts hold none, but many of the words.
    let secret = !write.secrets.is_empty() || !(before.is_empty() || before.starts_with("#!"));
    let show = |text: &str| crate::fact::shown(&if secret { mask_keys(&masker.mask(text)) } else { text.to_owned() });
    let (old, new) = (show(before), show(&write.content));
    if old == new {
        return "      (only a secret changes)\n".to_owned();
    }
    let from = if write.before.is_some() { write.path.as_str() } else { "/dev/null" };
    let diff = TextDiff::from_lines(old.as_str(), new.as_str()).unified_diff().context_radius(2).header(from, &write.path).to_string();
    diff.lines().map(|line| format!("      {line}\n")).collect()
}

pub fn json(plan: &Plan, diff: bool, masker: &Masker) -> Value {
    let action = |a: &Action| {
        let mut value = json!({ "title": masker.mask(&a.title) });
        match &a.kind {
            ActionKind::Run(run) => value["run"] = json!(run.argv.iter().map(|w| masker.mask(w)).collect::<Vec<_>>()),
            ActionKind::Write(write) => {
                value["write"] = json!(write.path);
                if diff {
                    value["diff"] = json!(masker.mask(&unified(write)));
                }
            }
        }
        for (key, otherwise) in [("only_if", Otherwise::Skip), ("requires", Otherwise::Stop)] {
            if let Some(conditions) = describe_guards(a, otherwise) {
                value[key] = json!(conditions);
            }
        }
        value
    };
    let step = |s: &crate::playbook::plan::PlannedStep| match &s.outcome {
        Outcome::Do(actions) => json!({ "step": s.name, "actions": actions.iter().map(action).collect::<Vec<_>>() }),
        Outcome::Unchanged(why) => json!({ "step": s.name, "unchanged": masker.mask(why) }),
        Outcome::Refused(r) => json!({ "step": s.name, "refused": masker.mask(&r.found), "fix": r.fix }),
    };
    let hosts = plan.hosts.iter().map(|h| {
        let stages: Vec<Value> =
            h.stages.iter().map(|s| json!({ "stage": s.id, "steps": s.steps.iter().map(step).collect::<Vec<_>>() })).collect();
        json!({ "node": h.node, "unknown": h.unknown, "actions": h.actions().count(), "stages": stages })
    });
    json!({ "playbook": plan.playbook, "actions": plan.len(), "hosts": hosts.collect::<Vec<_>>(), "notes": plan.notes })
}

pub fn hosts(rows: &[(String, String, HostResult)], masker: &Masker) -> Vec<Value> {
    let host = |(node, _, r): &(String, String, HostResult)| {
        let stopped = r.stopped.as_ref().map(|s| json!({ "stage": s.stage, "action": s.action, "reason": masker.mask(&s.reason) }));
        json!({ "node": node, "result": verdict(r).0, "done": r.done, "skipped": r.skipped, "stopped": stopped })
    };
    rows.iter().map(host).collect()
}

fn verdict(result: &HostResult) -> (&'static str, Tone) {
    match result.stopped.as_ref().map(|s| s.kind) {
        None if result.done.is_empty() => ("nothing to do", Tone::Good),
        None => ("done", Tone::Good),
        Some(StopKind::Failed) => ("FAILED", Tone::Bad),
        Some(StopKind::Refused) => ("REFUSED", Tone::Bad),
        Some(StopKind::Unknown) => ("UNREACHABLE", Tone::Bad),
        Some(StopKind::Unclear) => ("UNCLEAR", Tone::Bad),
        Some(StopKind::Blocked) => ("not done", Tone::Warn),
        Some(StopKind::Interrupted) => ("interrupted", Tone::Warn),
    }
}

pub fn summary(rows: &[(String, String, HostResult)], color: bool, masker: &Masker) -> String {
    let rows: Vec<Vec<Cell>> = rows
        .iter()
        .map(|(node, roles, result)| {
            let (word, tone) = verdict(result);
            let why = result.stopped.as_ref().map_or_else(String::new, |s| {
                let first = s.reason.lines().next().unwrap_or_default();
                format!("{}: {first}", s.stage)
            });
            vec![plain(node), plain(roles), plain(result.done.len().to_string()), (word.to_owned(), tone), plain(masker.mask(&why))]
        })
        .collect();
    table::render("Summary", &["node", "roles", "actions", "result", "why"], &rows, color)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_from_nodes_cannot_steer_the_terminal() {
        let host = HostPlan { node: "m1".to_owned(), unknown: Some("no\u{1b}[2J".to_owned()), stages: Vec::new() };
        let plan = Plan { playbook: "p".to_owned(), stages: Vec::new(), hosts: vec![host], notes: Vec::new() };
        assert!(text(&plan, false, false, &Masker::default()).starts_with("m1: not known: no?[2J\n"));
    }

    #[test]
    fn secrets_that_go_are_masked_though_none_comes() {
        for (before, content) in [
            ("* / rw,password=old-secret\n", "* / rw\n"),
            ("auth_pass old-secret\nversion 2\n", "version 3\n"),
            ("mfsmount /a fuse mfspassword=old-secret 0 0\n", "mfsmount /a fuse mfspassword=old-secret 0 0\n# more\n"),
        ] {
            let mut write = ManagedFile::new("/etc/x", content);
            write.before = Some(before.to_owned());
            let shown = unified(&write);
            assert!(shown.contains("********") && !shown.contains("old-secret"), "{shown}");
        }
    }
}

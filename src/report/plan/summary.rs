//! The parts of a plan's summary: [`render_stages`], and the actions that [`render_impacts`] sets
//! apart.

use indexmap::{IndexMap, IndexSet};

use super::describe_action;
use crate::playbook::plan::{ClusterPlan, HostPlan};
use crate::plural::format_count;
use crate::step::{ActionImpact, StepOutcome};

/// A stage with more hosts than this shows their number instead of their names.
const MAX_NAMED_HOSTS: usize = 3;

/// Renders a line for each stage that has work, followed by every refusal and every host whose
/// state is unknown.
pub fn render_stages(plan: &ClusterPlan) -> String {
    let mut out = "Plan by stage (-v lists every action):\n".to_owned();
    for stage in &plan.stages {
        let hosts: Vec<&HostPlan> =
            plan.hosts.iter().filter(|host| host.has_work_in_stage(&stage.id)).collect();
        let steps = hosts
            .iter()
            .flat_map(|host| &host.stages)
            .filter(|planned| planned.id == stage.id)
            .flat_map(|planned| &planned.steps);
        let actions = format_count(steps.flat_map(|step| step.outcome.actions()).count(), "action");
        let names = match hosts.len() {
            0 => continue,
            1..=MAX_NAMED_HOSTS => {
                hosts.iter().map(|host| host.node.as_str()).collect::<Vec<_>>().join(", ")
            }
            count => format_count(count, "host"),
        };
        out += &format!("  {:<14} {}: {actions} on {names}\n", stage.id, stage.title);
    }

    for host in &plan.hosts {
        out.extend(
            host.unknown.iter().map(|reason| format!("{}: not known: {reason}\n", host.node)),
        );
        for (stage, step) in
            host.stages.iter().flat_map(|stage| stage.steps.iter().map(move |step| (stage, step)))
        {
            if let StepOutcome::Refused(refusal) = &step.outcome {
                out += &format!("{}:\n{}", host.node, super::render_refusal(&stage.id, refusal));
            }
        }
    }
    out
}

/// Lists the actions that have an impact, with all their hosts. The most dangerous ones come last,
/// next to the prompt.
pub fn render_impacts(plan: &ClusterPlan) -> String {
    let mut out = String::new();
    for (impact, heading) in [
        (ActionImpact::Interrupts, "Interruptions of service:"),
        (ActionImpact::Formats, "Disks to be partitioned or formatted:"),
        (ActionImpact::ErasesData, "DESTRUCTIVE: these actions erase data:"),
    ] {
        let mut hosts_by_action: IndexMap<String, IndexSet<&str>> = IndexMap::new();
        for host in &plan.hosts {
            for action in host.actions().filter(|action| action.impact() == Some(impact)) {
                hosts_by_action.entry(describe_action(action)).or_default().insert(&host.node);
            }
        }
        if !hosts_by_action.is_empty() {
            out += &format!("\n{heading}\n");
            out.extend(hosts_by_action.into_iter().map(|(action, hosts)| {
                format!("  {}: {action}\n", Vec::from_iter(hosts).join(", "))
            }));
        }
    }
    if out.is_empty() { out } else { out + "\n" }
}

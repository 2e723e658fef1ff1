//! A change before anything is touched: what speaks against it, the plan shown, and the question.

use serde_json::Value;

use crate::engine::converge::Job;
use crate::engine::run::Results;
use crate::error::{Error, Kind, Result, word};
use crate::health::gate::{Answer, CheckName};
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::moosefs::{MASTER_CFG, MOUNTS_DIR};
use crate::inventory::layout::takeover::{KEEPALIVED_CONF, WITNESS_CONF, drbd_resource};
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::{HostPlan, Plan};
use crate::report;
use crate::report::format::count;
use crate::step::config::file::ManagedFile;
use crate::step::lifecycle::removal;
use crate::step::takeover::ha;
use crate::step::{ClusterState, facts_of};
use crate::workflow::operation::Operation;

/// Prints the pre-checks and the plan of a dry run: for people, or as the document that has this plan in it.
pub fn preview(operation: &Operation, gates: &[Answer], plan: &Plan, diff: bool, document: impl FnOnce(Value) -> Value) {
    if operation.context.json() {
        return report::json(&document(report::plan::json(plan, diff, &operation.masker)));
    }
    if !gates.is_empty() {
        report::data(&report::gate::answers("Pre-checks", gates, operation.context.color));
    }
    report::data(&operation.text(plan, diff));
}

/// Prints a plan that is not to be run.
pub fn dry_run(operation: &Operation, plan: &Plan, diff: bool) -> Result<()> {
    preview(operation, &[], plan, diff, |plan| plan);
    let refused = plan.hosts.iter().filter(|h| h.refusal().is_some()).count();
    let unknown: Vec<&str> = plan.hosts.iter().filter(|h| h.unknown.is_some()).map(|h| h.node.as_str()).collect();
    let error = match (refused, unknown.len()) {
        (0, 0) => return Ok(()),
        (0, n) => Error::new(Kind::Incomplete, format!("{} could not be reached", count(n, "host"))),
        (n, _) => Error::new(Kind::Refused, format!("{} would be refused", count(n, "host"))).nothing_changed(),
    };
    Err(operation.monitor.advice(unknown.into_iter()).into_iter().fold(error, Error::hint))
}

/// Shows what will be done, asks, and begins; a plan without actions needs neither.
pub fn agree(operation: &mut Operation, plan: &Plan, diff: bool, yes: bool, question: &str) -> Result<()> {
    if plan.is_empty() {
        return Ok(());
    }
    confirm_plan(operation, plan, diff, yes, question)
}

/// Shows the plan, asks the operator to confirm it, and records the beginning of the run. It asks even if the plan is empty.
pub fn confirm_plan(operation: &mut Operation, plan: &Plan, diff: bool, yes: bool, question: &str) -> Result<()> {
    report::say(&operation.text(plan, diff));
    operation.confirm(yes, question)?;
    operation.begin()
}

/// Has the operator confirm the job's plan, unless it is empty, and applies it until the hosts have converged or can go no further.
pub fn confirm_and_apply(operation: &mut Operation, job: Job, diff: bool, yes: bool, question: &str) -> Result<Results> {
    agree(operation, &job.plan, diff, yes, question)?;
    operation.converge(job)
}

/// `12 actions on 3 hosts`.
pub fn size(plan: &Plan) -> String {
    let busy = plan.hosts.iter().filter(|h| h.actions().next().is_some()).count();
    format!("{} on {}", count(plan.len(), "action"), count(busy, "host"))
}

/// What a host refuses, and what to do about it.
pub fn refusal(host: &HostPlan) -> Option<String> {
    host.refusal().map(|(_, step, r)| format!("{}: {step}: {}\n  fix: {}", host.node, r.found, r.fix))
}

/// Ends everything before anything is touched when a host refuses, or is not known.
pub fn refuse_refused(operation: &Operation, plans: &[&Plan]) -> Result<()> {
    let line = |host: &HostPlan| match &host.unknown {
        Some(reason) => Some(format!("{}: not known: {reason}", host.node)),
        None => refusal(host),
    };
    refuse(operation, plans.iter().flat_map(|p| &p.hosts).filter_map(line).collect())
}

/// Ends everything before anything is touched when a master refuses, on which everything else depends, or when nothing is left to do.
pub fn refuse_before_harm(operation: &Operation, plan: &Plan) -> Result<()> {
    let masters = operation.cluster.names(Role::Master);
    let on_a_master = plan.hosts.iter().any(|host| host.refusal().is_some() && masters.contains(&host.node));
    if on_a_master || plan.is_empty() { refuse_any(operation, plan) } else { Ok(()) }
}

/// Ends everything before anything is touched when a host refuses.
pub fn refuse_any(operation: &Operation, plan: &Plan) -> Result<()> {
    refuse(operation, plan.hosts.iter().filter_map(refusal).collect())
}

/// Ends everything before anything is touched where a newer mfsctl provisioned the cluster: this one would bring older files back, with
/// faults that were corrected since.
pub fn refuse_older(operation: &Operation, state: &ClusterState, plans: &[&Plan]) -> Result<()> {
    let names = operation.cluster.nodes.iter().map(|node| node.name.as_str());
    let newer: Vec<&str> = names.filter(|name| facts_of(state, name).is_some_and(ha::is_newer)).collect();
    if newer.is_empty() || plans.iter().all(|plan| plan.is_empty()) {
        return Ok(());
    }
    let journal = operation.cluster.with_role(Role::Master).find(|master| facts_of(state, &master.name).is_some());
    let journal = journal.map_or("NODE", |master| master.name.as_str());
    Err(Error::refused(format!("this mfsctl is older than the one that provisioned {}", newer.join(", ")))
        .hint(format!("use that one, or a newer one: `mfsctl history --from {journal}` shows who ran it, and on which computer"))
        .hint("to go back to this one, with its older files: `mfsctl provision --accept-older`"))
}

/// The refusal for these reasons; none when there is none.
fn refuse(operation: &Operation, reasons: Vec<String>) -> Result<()> {
    if reasons.is_empty() {
        return Ok(());
    }
    Err(Error::refused(operation.masker.mask(&format!("\n{}", reasons.join("\n")))))
}

/// Parses the values of `--accept`. Refuses an unknown name, and a pre-check that must pass.
pub fn acceptable(accept: &[String], may_fail: &[CheckName]) -> Result<Vec<CheckName>> {
    let parse = |text: &String| {
        may_fail.iter().copied().find(|name| name.as_str() == text).ok_or_else(|| {
            let names: Vec<&str> = may_fail.iter().map(|name| name.as_str()).collect();
            Error::input(format!("--accept {}: this pre-check cannot be skipped", word(text))).hint(format!("only {}", names.join(", ")))
        })
    };
    accept.iter().map(parse).collect()
}

/// Shows people the pre-checks of a change.
pub fn show_gates(operation: &Operation, gates: &[Answer]) {
    if !operation.context.json() && !gates.is_empty() {
        report::say(report::gate::answers("Pre-checks", gates, operation.context.color).trim_end());
    }
}

/// Ends everything before anything is touched when a pre-check fails that is not accepted by name.
pub fn refuse_closed(operation: &Operation, gates: &[Answer], accept: &[CheckName]) -> Result<()> {
    let closed: Vec<&Answer> = gates.iter().filter(|g| !g.passed && !accept.contains(&g.name)).collect();
    if closed.is_empty() {
        return Ok(());
    }
    let mut message = format!("{} of {} pre-checks failed", closed.len(), gates.len());
    if operation.context.json() {
        message.push_str(&report::gate::failed(gates));
    }
    Err(closed.iter().fold(Error::refused(message), |error, g| error.hint(format!("{}: {}", g.name, g.fix))))
}

/// Where secrets on nodes would be replaced, in a sentence: an inventory that is older than the last change of them brings old ones back.
pub fn other_secrets(cluster: &Cluster, plan: &Plan) -> Option<String> {
    // What has none gets its first one, as masters do at the end of a change of moosefs.auth.
    const BEFORE_ONE: [&str; 5] = ["AUTH_CODE = ", "auth_pass ", "shared-secret ", "SECRET=", "mfspassword="];
    let resource = drbd_resource(cluster);
    // Other files get secrets also when something is added to them.
    let counts = |path: &str| [MASTER_CFG, KEEPALIVED_CONF, WITNESS_CONF, &resource].contains(&path) || path.starts_with(MOUNTS_DIR);
    let replaces = |write: &ManagedFile| {
        let has_one = |before: &str| before.contains(SIGNATURE) && BEFORE_ONE.iter().any(|word| before.contains(word));
        let before = write.before.as_deref().filter(|before| counts(&write.path) && has_one(before));
        before.is_some_and(|before| write.secrets.iter().any(|secret| !before.contains(secret.expose())))
    };
    let names: Vec<&str> = plan.hosts.iter().filter(|host| host.writes().any(replaces)).map(|host| host.node.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "{} have other secrets than this inventory: if somebody else changed them, stop here and get the inventory with the new ones",
            names.join(", ")
        )
    })
}

/// Masters that were set up for a cluster of another name, in a sentence: in a copied inventory their addresses may have been left.
pub fn other_name(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let is_master = |name: &str| cluster.node(name).is_some_and(|node| node.is(Role::Master));
    let (master, name) = removal::of_others(cluster, state).into_iter().find(|(node, _)| is_master(node))?;
    Some(format!(
        "{master} belongs to the cluster {name}, but this is the inventory of {}: unless somebody renamed the cluster, stop here and correct \
         the addresses in it",
        cluster.name
    ))
}

/// Who else was the last to bring an inventory to the nodes, in a sentence: the one here may be older.
pub fn others_inventory(cluster: &Cluster, state: &ClusterState, operator: &str) -> Option<String> {
    let runs = cluster.with_role(Role::Master).filter_map(|master| {
        let run = facts_of(state, &master.name)?.applied.as_ref()?;
        Some((run.time.parse::<jiff::Timestamp>().ok()?, run))
    });
    let (time, run) = runs.max_by_key(|(time, _)| *time).filter(|(_, run)| run.operator != operator)?;
    let (who, command) = (report::format::clean(&run.operator), report::format::clean(&run.command));
    let time = time.strftime("%Y-%m-%d %H:%M UTC");
    Some(format!(
        "{who} was the last to change this cluster, on {time} with `{command}`: if this inventory is older, stop here and get theirs"
    ))
}

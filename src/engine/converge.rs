//! Plan, act, observe, and plan again until nothing is left: a command succeeds only when the last plan is empty.

use std::collections::BTreeSet;

use super::event::Sink;
use super::fleet::Fleet;
use super::interrupt::Interrupt;
use super::run::{self, HostResult, Results, StopKind, Stopped};
use crate::error::Result;
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::{self, Plan, Scope};
use crate::playbook::{self, Playbook};
use crate::step::{ClusterState, RunOptions, facts_of, why_unknown};

/// Passes after which something that never holds is reported instead of tried again. A secret that two sides must know needs three:
/// both are accepted, the new one is used, the old one is forgotten.
const PASSES: usize = 5;
/// The stage that is named for what is found when all have run.
const VERIFY: &str = "verify";

/// What a playbook has to do with the nodes as they were seen.
pub struct Job<'a> {
    playbook: Playbook,
    cluster: &'a Cluster,
    scope: Scope,
    options: RunOptions,
    pub state: ClusterState,
    pub plan: Plan,
}

impl<'a> Job<'a> {
    /// Plans it, by mfsctl's own playbook of that name.
    pub fn new(playbook: &str, cluster: &'a Cluster, scope: Scope, options: RunOptions, state: ClusterState) -> Result<Self> {
        let playbook = playbook::embedded(playbook)?;
        let plan = plan::plan(&playbook, cluster, &state, &scope, &options)?;
        Ok(Self { playbook, cluster, scope, options, state, plan })
    }

    /// Plans again with what was seen since.
    pub fn see(&mut self, seen: ClusterState) -> Result<()> {
        self.state.extend(seen);
        self.plan = plan::plan(&self.playbook, self.cluster, &self.state, &self.scope, &self.options)?;
        Ok(())
    }
}

#[derive(Debug, Default)]
pub struct Converged {
    pub hosts: Results,
    /// Notes of the last plan that the operator has not seen: with the first plan, which is shown when there is something to do.
    pub notes: Vec<String>,
}

/// Runs the first plan, then observes and plans again until nothing is left or nothing more can be done.
pub fn converge(mut job: Job, fleet: &mut Fleet, interrupt: &Interrupt, sink: Sink) -> Result<Converged> {
    let mut total = Results::new();
    let shown = if job.plan.is_empty() { Vec::new() } else { job.plan.notes.clone() };
    for pass in 1..=PASSES {
        let results = run::run(&job.plan, fleet, interrupt, sink);
        let acted: BTreeSet<String> = results.iter().filter(|(_, r)| touched(r)).map(|(node, _)| node.clone()).collect();
        let progress = results.values().any(|r| !r.done.is_empty());
        run::add(&mut total, results);
        if acted.is_empty() || interrupt.requested() || (pass > 1 && !progress) {
            break;
        }
        // Only hosts that were touched can have changed, and the masters, which others act upon.
        let again: BTreeSet<String> = acted.into_iter().chain(job.cluster.names(Role::Master)).collect();
        let seen = fleet.observe(&again, sink);
        if is_unlocked(job.cluster, &job.state, &seen) {
            note_unlocked(&mut total, job.cluster, &seen);
            break;
        }
        job.see(seen)?;
        tracing::debug!(target: "check", pass, actions_left = job.plan.len(), "verified the result by planning again");
        forget_repaired(&mut total, &job.plan);
        if job.plan.is_empty() {
            note_unseen(&mut total, &job.plan);
            break;
        }
        if pass == PASSES {
            note_leftovers(&mut total, &job.plan);
        }
    }
    let notes = job.plan.notes.into_iter().filter(|note| !shown.contains(note)).collect();
    Ok(Converged { hosts: total, notes })
}

/// Whether the last master was lost, and the operator lock with it: on chunkservers and clients somebody else may be at work by now.
fn is_unlocked(cluster: &Cluster, before: &ClusterState, now: &ClusterState) -> bool {
    let any = |state: &ClusterState| cluster.with_role(Role::Master).any(|master| facts_of(state, &master.name).is_some());
    any(before) && !any(now)
}

fn note_unlocked(total: &mut Results, cluster: &Cluster, now: &ClusterState) {
    for master in cluster.with_role(Role::Master) {
        let result = total.entry(master.name.clone()).or_default();
        if result.stopped.as_ref().is_none_or(|s| s.kind == StopKind::Unclear) {
            result.stopped = Some(Stopped::at(VERIFY, StopKind::Unclear, why_unknown(now, &master.name)));
        }
    }
}

/// Whether a host may be different now.
fn touched(result: &HostResult) -> bool {
    let begun = |s: &Stopped| s.action.is_some() && !matches!(s.kind, StopKind::Interrupted);
    !result.done.is_empty() || result.stopped.as_ref().is_some_and(begun)
}

/// What failed, or was unclear, and is now as it should be, did not fail after all: a wait that was too short, an answer that was lost.
fn forget_repaired(total: &mut Results, plan: &Plan) {
    for (node, result) in total {
        let as_wanted = plan.host(node).is_some_and(|h| h.unknown.is_none() && h.refusal().is_none() && h.actions().next().is_none());
        if as_wanted && result.stopped.as_ref().is_some_and(|s| matches!(s.kind, StopKind::Failed | StopKind::Unclear)) {
            result.stopped = None;
        }
    }
}

/// A host that cannot be looked at after its change has no plan, and is not as wanted for that.
fn note_unseen(total: &mut Results, plan: &Plan) {
    for host in &plan.hosts {
        let changed = total.get_mut(&host.node).filter(|result| result.stopped.is_none() && !result.done.is_empty());
        if let (Some(reason), Some(result)) = (&host.unknown, changed) {
            let reason = format!("it was changed, but could not be examined afterwards: {reason}");
            result.stopped = Some(Stopped::at(VERIFY, StopKind::Unclear, reason));
        }
    }
}

/// What still is to be done after the last pass did not hold.
fn note_leftovers(total: &mut Results, plan: &Plan) {
    for host in &plan.hosts {
        let left: Vec<&str> = host.actions().map(|a| a.title.as_str()).collect();
        let result = total.entry(host.node.clone()).or_default();
        if !left.is_empty() && result.stopped.is_none() {
            let reason = format!("done {PASSES} times, but something undoes it: {}", left.join("; "));
            result.stopped = Some(Stopped::at(VERIFY, StopKind::Failed, reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playbook::Stage;
    use crate::playbook::plan::{HostPlan, HostStage, PlannedStep};
    use crate::remote::fake::FakeConnector;
    use crate::step::testing::World;
    use crate::step::{Action, Outcome};

    /// One step of node1.
    fn plan_of(unknown: Option<&str>, outcome: Outcome) -> Plan {
        let stages = vec![HostStage { id: "a".to_owned(), steps: vec![PlannedStep { name: "x", outcome }], undo: Vec::new() }];
        Plan {
            playbook: "test".to_owned(),
            stages: vec![Stage { id: "a".to_owned(), ..Stage::default() }],
            hosts: vec![HostPlan { node: "node1".to_owned(), unknown: unknown.map(str::to_owned), stages }],
            notes: Vec::new(),
        }
    }

    fn to_do() -> Outcome {
        Outcome::Do(vec![Action::run("do a", ["do", "a"])])
    }

    #[test]
    fn what_is_still_to_do_after_the_last_pass_is_a_failure() {
        let mut total = Results::new();
        note_leftovers(&mut total, &plan_of(None, to_do()));
        assert_eq!(total["node1"].stopped.as_ref().map(|s| s.kind), Some(StopKind::Failed));
    }

    #[test]
    fn a_failure_is_forgotten_only_where_nothing_is_left_to_do() {
        let stays = |kind: StopKind, unknown: Option<&str>, outcome: Outcome| {
            let result = HostResult { stopped: Some(Stopped::at("a", kind, "why".to_owned())), ..HostResult::default() };
            let mut total = Results::from([("node1".to_owned(), result)]);
            forget_repaired(&mut total, &plan_of(unknown, outcome));
            total["node1"].stopped.is_some()
        };
        let well = || Outcome::Unchanged("it is as wanted".to_owned());
        assert!(!stays(StopKind::Failed, None, well()) && !stays(StopKind::Unclear, None, well()));
        assert!(stays(StopKind::Interrupted, None, well()));
        assert!(stays(StopKind::Failed, Some("no route"), well()));
        assert!(stays(StopKind::Failed, None, to_do()));
        assert!(stays(StopKind::Failed, None, Outcome::refused("it is wrong", "mend it")));
    }

    #[test]
    fn nothing_more_is_done_without_the_operator_lock() {
        // None of these nodes answers a survey.
        let (world, fake) = (World::new(), FakeConnector::new());
        let mut job = Job::new("provision", &world.cluster, Scope::default(), RunOptions::default(), world.state.clone()).unwrap();
        job.plan = plan_of(None, to_do());
        let mut fleet = Fleet::new(&world.cluster, &fake, 8);
        let done = converge(job, &mut fleet, &Interrupt::default(), &|_| {}).unwrap();
        let stopped = |name: &str| done.hosts[name].stopped.as_ref().map(|s| s.kind);
        assert_eq!((stopped("node1"), stopped("node2")), (Some(StopKind::Unclear), Some(StopKind::Unclear)));
        assert!(done.hosts.len() == 2 && fake.host("node3").commands().is_empty(), "{:?}", done.hosts);
    }
}

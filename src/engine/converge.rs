//! Repeats plan, act and observe until the plan is empty; only then has a command succeeded. The
//! entry point is [`converge_cluster`].

use std::collections::BTreeSet;

use super::event::EventSink;
use super::fleet::Fleet;
use super::interrupt::InterruptFlag;
use super::run::{self, HostResult, HostResults, HostStop, StopKind};
use crate::error::Result;
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::{self, ClusterPlan, HostPlan, PlanScope};
use crate::playbook::{self, Playbook};
use crate::step::{ClusterState, RunOptions, facts_of, survey_failure_reason};

/// The number of passes after which a change that does not persist is reported instead of retried.
/// Rotating a shared secret needs three passes: accept both secrets, use the new one, and forget
/// the old one.
const MAX_PASSES: usize = 5;
/// The stage name under which problems are reported that are found after all stages have run.
const VERIFY_STAGE: &str = "verify";

/// A playbook together with the observed cluster state and the plan that results from both.
pub struct PlaybookJob<'a> {
    playbook: Playbook,
    cluster: &'a Cluster,
    scope: PlanScope,
    options: RunOptions,
    pub state: ClusterState,
    pub plan: ClusterPlan,
}

impl<'a> PlaybookJob<'a> {
    /// Creates a job for the embedded playbook of that name and computes its first plan.
    pub fn new(
        playbook: &str,
        cluster: &'a Cluster,
        scope: PlanScope,
        options: RunOptions,
        state: ClusterState,
    ) -> Result<Self> {
        let playbook = playbook::load_embedded_playbook(playbook)?;
        let plan = plan::build_plan(&playbook, cluster, &state, &scope, &options)?;
        Ok(Self { playbook, cluster, scope, options, state, plan })
    }

    pub fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    /// Changes the options of the run and computes the plan again.
    pub fn change_options(&mut self, change: impl FnOnce(&mut RunOptions)) -> Result<()> {
        change(&mut self.options);
        self.replan(ClusterState::new())
    }

    /// Merges newly observed hosts into the state and computes the plan again.
    pub fn replan(&mut self, observed: ClusterState) -> Result<()> {
        self.state.extend(observed);
        self.plan = plan::build_plan(
            &self.playbook,
            self.cluster,
            &self.state,
            &self.scope,
            &self.options,
        )?;
        Ok(())
    }
}

/// The result of [`converge_cluster`], accumulated over all passes.
#[derive(Debug, Default)]
pub struct ConvergeResult {
    pub hosts: HostResults,
    /// The notes of the last plan that the operator has not seen yet. Those of the first plan were
    /// printed with it, unless it was empty.
    pub notes: Vec<String>,
}

/// Executes the job's plan, then observes and plans again until the plan is empty or no progress is
/// made. Failures on hosts are part of the result; an error means that planning failed.
pub fn converge_cluster(
    mut job: PlaybookJob,
    fleet: &mut Fleet,
    interrupt: &InterruptFlag,
    sink: EventSink,
) -> Result<ConvergeResult> {
    let mut total = HostResults::new();
    let shown_notes = if job.plan.is_empty() { Vec::new() } else { job.plan.notes.clone() };

    for pass in 1..=MAX_PASSES {
        let results = run::execute_plan(&job.plan, fleet, interrupt, sink);
        let acted: BTreeSet<String> = results
            .iter()
            .filter(|(_, r)| may_have_changed(r))
            .map(|(node, _)| node.clone())
            .collect();
        let has_progressed = results.values().any(|r| !r.done.is_empty());
        run::merge_results(&mut total, results);

        let is_stuck = pass > 1 && !has_progressed;
        if acted.is_empty() || interrupt.is_requested() || is_stuck {
            break;
        }

        // Only the hosts that were acted on can have changed, and the masters, which are affected
        // by actions on other hosts.
        let to_observe: BTreeSet<String> =
            acted.into_iter().chain(job.cluster.names_with_role(NodeRole::Master)).collect();
        let observed = fleet.observe(&to_observe, sink);
        if has_lost_operator_lock(job.cluster, &job.state, &observed) {
            record_lost_lock(&mut total, job.cluster, &observed);
            break;
        }

        let executed = job.plan.clone();
        job.replan(observed)?;
        tracing::debug!(
            target: "check",
            pass,
            actions_left = job.plan.len(),
            "verified the result by planning again"
        );

        clear_resolved_failures(&mut total, &job.plan);
        if job.plan.is_empty() {
            record_unverified_hosts(&mut total, &job.plan);
            break;
        }
        if waits_for_unreachable_host(&executed, &job.plan, &total) {
            break;
        }
        if pass == MAX_PASSES {
            record_unconverged_hosts(&mut total, &job.plan);
        }
    }

    let notes = job.plan.notes.into_iter().filter(|note| !shown_notes.contains(note)).collect();
    Ok(ConvergeResult { hosts: total, notes })
}

/// Returns whether the `next` plan would only repeat the `executed` one, on hosts that are blocked
/// while another host is unreachable. Each such pass costs a connection timeout.
fn waits_for_unreachable_host(
    executed: &ClusterPlan,
    next: &ClusterPlan,
    results: &HostResults,
) -> bool {
    let has_nothing_new = |host: &HostPlan| {
        let stop = results.get(&host.node).and_then(|result| result.stopped.as_ref());
        let is_blocked = stop.is_some_and(|stop| stop.kind == StopKind::Blocked);
        let has_actions = host.actions().next().is_some();

        let is_unchanged = executed.host(&host.node).is_some_and(|before| {
            before.unknown.is_some() == host.unknown.is_some()
                && before.actions().eq(host.actions())
        });
        is_unchanged && (is_blocked || !has_actions)
    };
    next.hosts.iter().any(|host| host.unknown.is_some()) && next.hosts.iter().all(has_nothing_new)
}

/// Returns whether the last reachable master was lost, and with it the operator lock. Another
/// operator may then be working on the chunkservers and clients.
fn has_lost_operator_lock(cluster: &Cluster, before: &ClusterState, now: &ClusterState) -> bool {
    let reaches_a_master = |state: &ClusterState| {
        cluster
            .nodes_with_role(NodeRole::Master)
            .any(|master| facts_of(state, &master.name).is_some())
    };
    reaches_a_master(before) && !reaches_a_master(now)
}

/// Records an unclear result for each master, with the reason why it cannot be observed. A more
/// definite stop reason is kept.
fn record_lost_lock(total: &mut HostResults, cluster: &Cluster, now: &ClusterState) {
    for master in cluster.nodes_with_role(NodeRole::Master) {
        let result = total.entry(master.name.clone()).or_default();
        if result.stopped.as_ref().is_none_or(|s| s.kind == StopKind::Unclear) {
            result.stopped = Some(HostStop::in_stage(
                VERIFY_STAGE,
                StopKind::Unclear,
                survey_failure_reason(now, &master.name),
            ));
        }
    }
}

/// Returns whether the host may have changed: an action completed, or one was started and then
/// failed.
fn may_have_changed(result: &HostResult) -> bool {
    let begun = |s: &HostStop| s.action.is_some() && !matches!(s.kind, StopKind::Interrupted);
    !result.done.is_empty() || result.stopped.as_ref().is_some_and(begun)
}

/// Clears the failed or unclear result of each host that the new plan finds in the desired state.
/// The cause was then only a wait that was too short or a lost response.
fn clear_resolved_failures(total: &mut HostResults, plan: &ClusterPlan) {
    for (node, result) in total {
        let is_converged = plan.host(node).is_some_and(|h| {
            h.unknown.is_none() && h.first_refusal().is_none() && h.actions().next().is_none()
        });
        let has_failed = result
            .stopped
            .as_ref()
            .is_some_and(|stop| matches!(stop.kind, StopKind::Failed | StopKind::Unclear));
        if is_converged && has_failed {
            result.stopped = None;
        }
    }
}

/// Records an unclear result for each host that was changed but could not be observed afterwards.
/// Its plan is empty, but that does not prove that it is in the desired state.
fn record_unverified_hosts(total: &mut HostResults, plan: &ClusterPlan) {
    for host in &plan.hosts {
        let Some(reason) = &host.unknown else { continue };
        let Some(result) = total.get_mut(&host.node) else { continue };

        let was_changed = !result.done.is_empty();
        if was_changed && result.stopped.is_none() {
            let reason =
                format!("the node was changed, but could not be checked afterwards: {reason}");
            result.stopped = Some(HostStop::in_stage(VERIFY_STAGE, StopKind::Unclear, reason));
        }
    }
}

/// Records a failure for each host that still has actions after the last pass, which means that its
/// changes did not persist.
fn record_unconverged_hosts(total: &mut HostResults, plan: &ClusterPlan) {
    for host in &plan.hosts {
        let left: Vec<&str> = host.actions().map(|a| a.title.as_str()).collect();
        let result = total.entry(host.node.clone()).or_default();
        if !left.is_empty() && result.stopped.is_none() {
            let reason = format!(
                "applied {MAX_PASSES} times, but something keeps reverting the change: {}",
                left.join("; ")
            );
            result.stopped = Some(HostStop::in_stage(VERIFY_STAGE, StopKind::Failed, reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::playbook::PlaybookStage;
    use crate::playbook::plan::{HostStage, PlannedStep};
    use crate::step::testing::StepFixture;
    use crate::step::{HostAction, StepOutcome};

    /// Returns a plan with one step on node1.
    fn single_step_plan(unknown: Option<&str>, outcome: StepOutcome) -> ClusterPlan {
        let stages = vec![HostStage {
            id: "a".to_owned(),
            steps: vec![PlannedStep { name: "x", outcome }],
            undo: Vec::new(),
        }];
        ClusterPlan {
            playbook: "test".to_owned(),
            stages: vec![PlaybookStage { id: "a".to_owned(), ..PlaybookStage::default() }],
            hosts: vec![HostPlan {
                node: "node1".to_owned(),
                unknown: unknown.map(str::to_owned),
                stages,
            }],
            ..ClusterPlan::default()
        }
    }

    fn pending_outcome() -> StepOutcome {
        StepOutcome::Actions(vec![HostAction::run("do a", ["do", "a"])])
    }

    #[test]
    fn actions_left_after_the_last_pass_are_a_failure() {
        let mut total = HostResults::new();
        record_unconverged_hosts(&mut total, &single_step_plan(None, pending_outcome()));
        assert_eq!(total["node1"].stopped.as_ref().map(|s| s.kind), Some(StopKind::Failed));
    }

    #[test]
    fn failure_is_cleared_only_on_a_converged_host() {
        let stays = |kind: StopKind, unknown: Option<&str>, outcome: StepOutcome| {
            let result = HostResult {
                stopped: Some(HostStop::in_stage("a", kind, "why".to_owned())),
                ..HostResult::default()
            };
            let mut total = HostResults::from([("node1".to_owned(), result)]);
            clear_resolved_failures(&mut total, &single_step_plan(unknown, outcome));
            total["node1"].stopped.is_some()
        };

        let unchanged = || StepOutcome::Unchanged("it is as wanted".to_owned());
        assert!(
            !stays(StopKind::Failed, None, unchanged())
                && !stays(StopKind::Unclear, None, unchanged())
        );
        assert!(stays(StopKind::Interrupted, None, unchanged()));
        assert!(stays(StopKind::Failed, Some("no route"), unchanged()));
        assert!(stays(StopKind::Failed, None, pending_outcome()));
        assert!(stays(StopKind::Failed, None, StepOutcome::refused("it is wrong", "mend it")));
    }

    #[test]
    fn a_pass_is_not_repeated_while_its_hosts_wait_for_an_unreachable_one() {
        let plan = |peer_error: Option<&str>, outcome| {
            let mut plan = single_step_plan(None, outcome);
            let unknown = peer_error.map(str::to_owned);
            plan.hosts.push(HostPlan { node: "node2".to_owned(), unknown, stages: Vec::new() });
            plan
        };
        let executed = plan(Some("timeout"), pending_outcome());
        let waits = |next: ClusterPlan, stop: Option<StopKind>| {
            let stopped = stop.map(|kind| HostStop::in_stage("a", kind, "why".to_owned()));
            let result = HostResult { stopped, ..HostResult::default() };
            waits_for_unreachable_host(&executed, &next, &[("node1".to_owned(), result)].into())
        };

        let blocked = Some(StopKind::Blocked);
        assert!(waits(plan(Some("no route"), pending_outcome()), blocked));
        assert!(!waits(plan(None, pending_outcome()), blocked), "the peer is back");
        assert!(!waits(executed.clone(), Some(StopKind::Failed)), "a failure is retried");
        assert!(!waits(executed.clone(), None), "a change that does not persist is reported");

        let next_action = StepOutcome::Actions(vec![HostAction::run("do a", ["do", "b"])]);
        assert!(!waits(plan(Some("timeout"), next_action), blocked));
    }

    #[test]
    fn nothing_more_is_done_without_the_operator_lock() {
        // None of these nodes answers a survey.
        let world = StepFixture::new();
        let fake = FakeConnector::new();
        let mut job = PlaybookJob::new(
            "provision",
            &world.cluster,
            PlanScope::default(),
            RunOptions::default(),
            world.state.clone(),
        )
        .unwrap();

        job.plan = single_step_plan(None, pending_outcome());
        let mut fleet = Fleet::new(&world.cluster, &fake, 8);
        let done = converge_cluster(job, &mut fleet, &InterruptFlag::default(), &|_| {}).unwrap();
        let stopped = |name: &str| done.hosts[name].stopped.as_ref().map(|s| s.kind);
        assert_eq!(
            (stopped("node1"), stopped("node2")),
            (Some(StopKind::Unclear), Some(StopKind::Unclear))
        );
        assert!(
            done.hosts.len() == 2 && fake.host("node3").commands().is_empty(),
            "{:?}",
            done.hosts
        );
    }
}

//! The failover test at the end of the first `provision`. Start with [`FailoverTest::decide`].
//!
//! On each master in turn, the kernel calls the fence handler, the witnesses vote, and the service
//! moves to the other master. A marker on the first active master records that the test is due, so
//! an interrupted or failed run is continued by the next one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults, HostStop, StopKind};
use crate::error::{Error, Result};
use crate::inventory::layout::{FAILOVER_TEST_MARKER, PENDING_DIR};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::{self, Playbook};
use crate::plural::format_count;
use crate::step::ha_agent::fence_test;
use crate::step::moosefs::daemon::script_command;
use crate::step::moosefs::first_metadata::creates_first_metadata;
use crate::step::{HostAction, facts_of};
use crate::workflow::observe::{ClusterSnapshot, require_master_report, take_snapshot_quietly};
use crate::workflow::operation::Operation;
use crate::workflow::resync_source::query_witness_votes;
use crate::workflow::single_action::capture_output;
use crate::workflow::switchover::{
    SwitchoverDirection, execute_switchover, settle_earlier_switchover,
};

/// The name of the stage in the results.
const NAME: &str = "failover-test";
/// How long the cluster may take to become ready for the next part of the test.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
const DRILL_ADVICE: &str = "`mfsctl drill` tests a cluster that is in use";

/// A failover test that is due.
pub struct FailoverTest<'a> {
    /// The master that serves before and after the test, and has the marker.
    home: &'a Node,
    skip_reason: Option<&'static str>,
}

impl<'a> FailoverTest<'a> {
    /// Returns the test if the job creates the file system, or if an earlier run has left the test
    /// unfinished. A partial run leaves an unfinished test to a complete one.
    pub fn decide(
        cluster: &'a Cluster,
        job: &PlaybookJob,
        is_partial_run: bool,
        is_declined: bool,
    ) -> Option<Self> {
        let find_master = |matches: &dyn Fn(&str) -> bool| {
            cluster.nodes_with_role(NodeRole::Master).find(|master| matches(&master.name))
        };
        let creator = find_master(&|name| {
            job.plan.host(name).is_some_and(|host| host.actions().any(creates_first_metadata))
        });
        let marked = find_master(&|name| {
            facts_of(&job.state, name)
                .is_some_and(|facts| facts.pending.contains(FAILOVER_TEST_MARKER))
        });

        if marked.is_some() && is_partial_run && !is_declined {
            return None;
        }
        let skip_reasons = [
            (is_declined, "--no-failover-test was given"),
            (is_partial_run, "this run skips hosts or stages"),
            (cluster.ha.witnesses.is_empty(), "the cluster has no witnesses"),
        ];
        let skip_reason =
            skip_reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason));
        Some(Self { home: marked.or(creator)?, skip_reason })
    }

    /// Describes the test for the plan.
    pub fn describe(&self) -> String {
        match self.skip_reason {
            Some(reason) => {
                format!("the failover test is skipped, because {reason}; {DRILL_ADVICE}")
            }
            None => "the run ends with a failover test, which switches over to the standby and \
                     back; --no-failover-test skips it"
                .to_owned(),
        }
    }

    /// Records on the cluster whether the test is due. Called before the first change.
    pub fn record_decision(&self, operation: &mut Operation) -> Result<()> {
        self.set_marker(operation, self.skip_reason.is_none())
    }

    /// Runs the test if all hosts have converged, and adds its actions and its failure to
    /// `results`.
    pub fn run(&self, operation: &mut Operation, results: &mut HostResults) {
        if self.skip_reason.is_some()
            || !run::all_succeeded(results)
            || operation.interrupt.is_requested()
        {
            return;
        }

        let outcome = self
            .run_unless_in_use(operation, results)
            .and_then(|()| self.set_marker(operation, false));
        if let Err(error) = outcome {
            let kind = if operation.interrupt.is_requested() {
                StopKind::Interrupted
            } else {
                StopKind::Failed
            };
            let reason = [vec![error.message()], error.hints].concat().join("\n  fix: ");
            results.entry(self.home.name.clone()).or_default().stopped =
                Some(HostStop::in_stage(NAME, kind, reason));
        }
    }

    fn run_unless_in_use(
        &self,
        operation: &mut Operation,
        results: &mut HostResults,
    ) -> Result<()> {
        let started_at = Instant::now();
        let playbook = playbook::load_embedded_playbook("failover")?;

        let settled = settle_earlier_switchover(operation);
        let is_in_use = require_master_report(&settled.report)?.info.files > 0;
        if is_in_use {
            operation.monitor.print_note(&format!(
                "note: the failover test is skipped, because the cluster already contains files; \
                 {DRILL_ADVICE}"
            ));
            return Ok(());
        }

        let mut tested = BTreeSet::new();
        loop {
            let snapshot = wait_until_ready(operation, &playbook)?;
            let direction = SwitchoverDirection::from_active(operation.cluster, &snapshot.state);
            let active = &direction.from.name;

            let is_first_visit = tested.insert(active);
            let title = if is_first_visit {
                test_fence_handler(operation, direction)?;
                "DRBD called the fence handler, and the witnesses voted".to_owned()
            } else if tested.len() < 2 || *active != self.home.name {
                execute_switchover(operation, &playbook, direction, &snapshot)?
                    .to_result(direction)?;
                format!("the service moved to {}", direction.to.name)
            } else {
                operation.monitor.print_note(&format!(
                    "the failover test passed in {} s",
                    started_at.elapsed().as_secs()
                ));
                return Ok(());
            };

            operation.monitor.print_note(&format!("{active}: failover test: {title}"));
            results.entry(active.clone()).or_default().done.push((NAME.to_owned(), title));
        }
    }

    fn set_marker(&self, operation: &mut Operation, is_due: bool) -> Result<()> {
        let script = if is_due { r#"mkdir -p "${1%/*}" && : >"$1""# } else { r#"rm -f "$1""# };
        let action = HostAction::run(
            "record the state of the failover test",
            script_command(script, &[format!("{PENDING_DIR}/{FAILOVER_TEST_MARKER}")]),
        );
        capture_output(operation, self.home, &action).map(drop)
    }
}

/// Waits until a switchover would pass its preflight checks and no master holds the votes, and
/// returns that state.
fn wait_until_ready(operation: &mut Operation, switchover: &Playbook) -> Result<ClusterSnapshot> {
    let mut ready = None;
    let mut hints = Vec::new();
    let waited =
        operation.wait_until("the standby is ready to take over", READY_TIMEOUT, |operation, _| {
            let snapshot = take_snapshot_quietly(operation);
            let checks = SwitchoverDirection::from_active(operation.cluster, &snapshot.state)
                .run_preflight_checks(&switchover.gates, &snapshot);
            let failed = checks.into_iter().find(|check| !check.passed);
            hints = failed.iter().map(|check| check.fix.clone()).collect();
            if let Some(check) = failed {
                return Err(check.to_string());
            }

            if snapshot.state.values().flatten().any(|facts| facts.ha_agent.holds_votes) {
                return Err("the votes have not been released yet".to_owned());
            }
            ready = Some(snapshot);
            Ok(())
        });

    waited.map_err(|reason| Error::failed(reason).with_hints(hints))?;
    ready
        .filter(|_| !operation.interrupt.is_requested())
        .ok_or_else(|| Error::failed("stopped by the operator"))
}

/// Lets the active master lose its peer for a moment, and checks that it continues with the votes
/// of the witnesses.
fn test_fence_handler(operation: &mut Operation, direction: SwitchoverDirection) -> Result<()> {
    let SwitchoverDirection { cluster, from: active, to: standby } = direction;
    // Without a quorum, the test would make the active master stop serving.
    let votes = query_witness_votes(operation, active)?;
    let available = votes.answered.saturating_sub(votes.held_by_peer);
    let has_quorum = 2 * available > votes.total;
    if !has_quorum {
        let message = format!(
            "only {available} of {} would vote for {}, which is not a quorum",
            format_count(votes.total, "witness"),
            active.name
        );
        let port = cluster.ha.witness_port;
        return Err(Error::failed(message).hint(format!(
            "`mfs-ha votes` on that master shows each response; check that the master can reach \
             the witnesses on port {port}"
        )));
    }

    let earlier_calls =
        capture_output(operation, active, &fence_test::note_earlier_calls(cluster))?;
    let hint = format!(
        "on {}, check that /sys/module/drbd/parameters/usermode_helper names drbdadm, that the \
         witnesses answer `mfs-ha votes`, and that SELinux denies nothing (`mfsctl doctor`)",
        active.name
    );
    let disconnected = capture_output(operation, standby, &fence_test::disconnect(cluster));
    let fenced = disconnected.and_then(|_| {
        let await_handler = fence_test::await_handler(cluster, &earlier_calls);
        capture_output(operation, active, &await_handler).map_err(|error| error.hint(hint))
    });

    // The standby is reconnected even if the test has failed.
    let reconnected = capture_output(operation, standby, &fence_test::reconnect());
    fenced.and(reconnected).map(drop)
}

//! Moves the service from the old master to the first master of the pair. The entry point is
//! [`ConversionRun::cut_over`].

use std::time::Instant;

use super::inspect::parse_value;
use super::staging::StagedMetadata;
use super::{ConversionRun, LATER_STAGES, PLAYBOOK};
use crate::engine::converge::PlaybookJob;
use crate::engine::interrupt::InterruptFlag;
use crate::engine::run;
use crate::error::{Error, Result};
use crate::health::conversion::ConversionRoute;
use crate::inventory::model::Node;
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::step::lifecycle::conversion::{new_master_action, retire_old_master_action};
use crate::step::{ClusterState, RunOptions};
use crate::workflow::change;
use crate::workflow::single_action::capture_output;

impl ConversionRun<'_, '_> {
    /// Stops the old master and starts the first master. After a failure, it brings the old master
    /// back if that is safe. An interrupt takes effect only afterwards, because clients are waiting.
    pub(super) fn cut_over(
        &mut self,
        route: ConversionRoute,
        staged: StagedMetadata,
    ) -> Result<()> {
        let (state, status) = self.check_ready_for_cutover(route)?;
        let plan = self.plan_start(state, self.run_options(Some(&status)))?;
        change::ensure_no_refused_or_unknown_hosts(self.operation, &[&plan])?;

        let staged = self.copy_new_changes(route, staged)?;
        self.ensure_no_failures(&[])?;

        let stopped_at = Instant::now();
        if let Err(failure) = self.move_service(route, staged, &plan) {
            return Err(self.recover_from_failed_cutover(Some(route.old), failure));
        }

        let downtime = *self.downtime.insert(stopped_at.elapsed());
        self.operation.monitor.print_note(&format!(
            "{} serves, {:.1} s after the old master was told to stop",
            route.first.name,
            downtime.as_secs_f64()
        ));
        Ok(())
    }

    /// Starts a first master whose metadata an interrupted run has installed.
    pub(super) fn resume_start(
        &mut self,
        old: Option<&Node>,
        first: &Node,
        state: ClusterState,
    ) -> Result<()> {
        let plan = self.plan_start(state, self.run_options(None))?;
        let cluster = self.operation.cluster;
        let complete = new_master_action(cluster, "install the metadata", &["complete"]);

        capture_output(self.operation, first, &complete)
            .and_then(|_| self.start_first_master(first, &plan))
            .map_err(|failure| self.recover_from_failed_cutover(old, failure))
    }

    fn plan_start(&self, state: ClusterState, options: RunOptions) -> Result<ClusterPlan> {
        let scope = PlanScope::for_stages(&LATER_STAGES[..2]);
        Ok(PlaybookJob::new(PLAYBOOK, self.operation.cluster, scope, options, state)?.plan)
    }

    fn move_service(
        &mut self,
        route: ConversionRoute,
        staged: StagedMetadata,
        plan: &ClusterPlan,
    ) -> Result<()> {
        let cluster = self.operation.cluster;
        let old = &route.old.name;
        self.operation.monitor.print_note(&format!("stopping the old master on {old}"));
        let retired =
            capture_output(self.operation, route.old, &retire_old_master_action(cluster))?;
        let version: String = parse_value(&retired, "version")?;

        self.copy_new_changes(route, staged)?;
        let install = new_master_action(cluster, "install the metadata", &["install", &version]);
        capture_output(self.operation, route.first, &install)?;
        self.start_first_master(route.first, plan)?;

        let kept: String = parse_value(&retired, "kept")?;
        self.operation.monitor.print_note(&format!("the old metadata is kept in {old}:{kept}"));
        Ok(())
    }

    /// Runs `plan`, and fails unless the first master serves. Chunkservers that have failed are
    /// left to the final provisioning.
    fn start_first_master(&mut self, first: &Node, plan: &ClusterPlan) -> Result<()> {
        let operation = &mut *self.operation;
        let mut results =
            run::execute_plan(plan, &mut operation.fleet, &InterruptFlag::default(), &|event| {
                operation.monitor.show_event(&event)
            });

        for (_, result) in results.iter_mut().filter(|(node, _)| **node != first.name) {
            result.stopped = None;
        }
        let failures = run::format_stop_reasons(&results);
        run::merge_results(&mut self.results, results);

        if failures.is_empty() {
            return Ok(());
        }
        Err(Error::failed(operation.masker.mask(&failures.join("\n"))))
    }
}

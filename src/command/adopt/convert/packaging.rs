//! Restarts the daemons of a single master's cluster after their move from a source build to the
//! packages. Start with [`ConversionRun::restart_packaged_master`].

use super::inspect::OldMasterStatus;
use super::{ConversionRun, PLAYBOOK};
use crate::command::adopt::source_builds::{SourceBuildPlan, run_plan_once};
use crate::engine::converge::PlaybookJob;
use crate::error::{Error, Result};
use crate::fact::capability::parse_package_version;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::plan::PlanScope;
use crate::step::lifecycle::source_build::{PackageMove, restart_master_action};
use crate::step::{ClusterState, RunOptions};
use crate::workflow::single_action::capture_output;

/// The stage that restarts the chunkservers of one node.
pub const CHUNKSERVER_STAGE: &str = "packaged";

/// Returns the move of the `old` master's node, if mfsmaster is a part of it.
fn master_move<'p>(plan: &'p SourceBuildPlan, old: &Node) -> Option<&'p PackageMove> {
    plan.moves.get(&old.name).filter(|package_move| package_move.program("mfsmaster").is_some())
}

/// Gives `state` and `status` the packages and the release that the preparation will find.
pub fn assume_moved(
    plan: &SourceBuildPlan,
    cluster: &Cluster,
    old: &Node,
    state: &mut ClusterState,
    status: &mut OldMasterStatus,
) -> Result<()> {
    plan.assume_installed(cluster, state);
    if let Some(PackageMove { version, .. }) = master_move(plan, old) {
        status.report.version = parse_package_version(version).ok_or_else(|| {
            Error::refused(format!("the package version {version} is no release of MooseFS"))
        })?;
    }
    Ok(())
}

/// Returns what the plan says about the restarts, and how it then calls the cutover.
pub fn describe_restarts(plan: &SourceBuildPlan, old: &Node) -> (&'static str, &'static str) {
    match master_move(plan, old) {
        Some(_) => (
            "The daemons restart one at a time, mfsmaster first; CLIENTS WAIT for its restart",
            "THE SECOND DOWNTIME",
        ),
        None => ("The daemons restart one at a time", "THE ONLY DOWNTIME"),
    }
}

impl ConversionRun<'_, '_> {
    /// Restarts the `old` master if it was built from source. Its metadata can be handed over only
    /// between equal releases.
    pub(super) fn restart_packaged_master(
        &mut self,
        plan: &SourceBuildPlan,
        old: &Node,
    ) -> Result<()> {
        let program = plan.moves.get(&old.name).and_then(|m| m.program("mfsmaster"));
        let Some(program) = program else { return Ok(()) };

        self.operation.monitor.print_note(&format!("restarting mfsmaster on {}", old.name));
        let restart = restart_master_action(self.operation.cluster, program);
        capture_output(self.operation, old, &restart)?;

        self.wait_for_chunkservers(old);
        self.ensure_no_failures(&[])
    }

    /// Restarts the chunkservers that were built from source. Each node waits for the chunks of the
    /// previous one.
    pub(super) fn restart_packaged_chunkservers(
        &mut self,
        plan: &SourceBuildPlan,
        options: RunOptions,
    ) -> Result<()> {
        let cluster = self.operation.cluster;
        for (name, _) in plan.moves.iter().filter(|(_, m)| m.program("mfschunkserver").is_some()) {
            let scope = PlanScope::for_hosts([name.clone()], &[CHUNKSERVER_STAGE]);
            let state = self.operation.observe_hosts(&scope.hosts_to_observe(cluster));
            let job = PlaybookJob::new(PLAYBOOK, cluster, scope, options.clone(), state)?;
            run_plan_once(self.operation, &job.plan, &mut self.results)?;
        }
        Ok(())
    }
}

//! `mfsctl node remove` and `mfsctl disk remove`: run the preflight checks, mark the disks for
//! removal, drain them, stop the daemons, and unregister the chunkserver. The entry point is
//! [`remove_node_or_disk`].
//!
//! Draining may take days and must not block other work, least of all a switchover. So the operator
//! lock is held only before and after it.

mod drain;
mod finish;

use serde_json::json;

use remote::shell::shell_quote;

use super::{ScaleRequest, find_requested_node, print_scale_result, unregister};
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::port_filter::installed_rules;
use crate::health::preflight::CheckResult;
use crate::health::preflight::removal::{self, DrainProgress, RemovalContext};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::playbook::{self, Playbook};
use crate::report::{self, format};
use crate::step::ha_agent::installation::witness;
use crate::step::lifecycle::scheduler;
use crate::step::moosefs::departure::{self, DepartureRequest, DepartureStage};
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::change::{
    ensure_no_downgrade, ensure_no_refused_or_unknown_hosts, ensure_preflight_passed,
    print_preflight_results,
};
use crate::workflow::observe::{
    ClusterSnapshot, start_operation_with_snapshot, take_snapshot_quietly,
};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished_error;
use crate::workflow::vip_probe::ensure_changed_vip_is_free;

/// Stages of `provision` that change the set of witnesses.
const WITNESS_STAGES: &[&str] = &["witnesses", "takeover", "election", "serving", "standby"];

/// The state of the removal of a node, or of one of its data directories.
struct NodeRemoval<'a> {
    cluster: &'a Cluster,
    node: &'a Node,
    request: &'a ScaleRequest<'a>,
    playbook: Playbook,
    /// Whether the node's chunkserver is not connected to the master. It may be unable to start
    /// because of a dead disk, so nothing is marked or drained.
    is_disconnected: bool,
    results: HostResults,
}

/// Removes the requested node or data directory from the cluster. Alternates between changes under
/// the operator lock and waiting for the drain without it, until the removal is complete.
pub fn remove_node_or_disk(context: &CommandContext, request: &ScaleRequest) -> Result<()> {
    let mut cluster = context.load_cluster()?;
    let mut is_drained = false;
    loop {
        if let Some(address) = unregister::unknown_chunkserver_address(&cluster, request) {
            return unregister::unregister_chunkserver_at(context, &cluster, address, request);
        }
        let mut removal = NodeRemoval::new(&cluster, request)?;
        let lock_holder = match removal.run_locked_phase(context, is_drained) {
            Ok(true) => return Ok(()),
            Ok(false) => None,
            Err(error) if is_drained && error.kind == ErrorKind::Locked => Some(error.reason()),
            Err(error) => return Err(error),
        };

        removal.wait_until_drained(context, lock_holder.as_deref())?;
        is_drained = true;
        // Reload the inventory, which others may have changed. Keep the old one if that fails, as
        // for a pipe that can be read only once, or if the node was deleted from it, which does not
        // end the removal.
        if let Some(reloaded) = context
            .load_cluster()
            .ok()
            .filter(|reloaded| find_requested_node(reloaded, request).is_ok())
        {
            cluster = reloaded;
        }
    }
}

/// Refuses if the removal of `node` would end the copies of a directory.
fn ensure_copies_no_snapshots(cluster: &Cluster, node: &Node) -> Result<()> {
    let Some(snapshot) = cluster.snapshots_copied_by(&node.name).next() else { return Ok(()) };
    Err(Error::refused(format!("the snapshots of {} are copied by {}", snapshot.path, node.name))
        .hint(
            "name another node in `after_node` under `jobs.snapshots`, and run `mfsctl provision`",
        ))
}

impl<'a> NodeRemoval<'a> {
    fn new(cluster: &'a Cluster, request: &'a ScaleRequest<'a>) -> Result<Self> {
        let node = find_requested_node(cluster, request)?;
        if request.disk.is_none() {
            ensure_copies_no_snapshots(cluster, node)?;
        }

        let playbook = playbook::load_embedded_playbook("leave")?;
        Ok(Self {
            cluster,
            node,
            request,
            playbook,
            is_disconnected: false,
            results: HostResults::new(),
        })
    }

    /// Takes the operator lock and performs as much of the removal as is possible now. `is_drained`
    /// means that the caller has seen the drain complete.
    ///
    /// Returns `true` if the command is finished, and `false` if the data must be drained first.
    fn run_locked_phase(&mut self, context: &CommandContext, is_drained: bool) -> Result<bool> {
        let node = self.node;
        let request = self.request;
        let (mut operation, snapshot) = start_operation_with_snapshot(
            context,
            self.cluster,
            request.command_name,
            request.change.dry_run,
        )?;
        if is_drained && self.drain_progress(&snapshot)? != DrainProgress::Done {
            return Ok(false);
        }

        self.is_disconnected =
            node.has_role(NodeRole::Chunkserver) && self.check_context(&snapshot).is_disconnected();
        let Some(facts) = step::facts_of(&snapshot.state, &node.name) else {
            self.remove_unreachable_chunkserver(&mut operation, &snapshot)?;
            return Ok(true);
        };
        let recorded_stage = departure::recorded_departures(facts).stage(request.disk);

        // Disregard a completed removal if the chunks are still served: an earlier run was
        // interrupted at that point, or the chunkserver was started again. Other copies of its
        // chunks may have been deleted since.
        let recorded_stage = recorded_stage.filter(|stage| {
            *stage != DepartureStage::Left || !self.check_context(&snapshot).may_serve_chunks()
        });
        let has_left = recorded_stage == Some(DepartureStage::Left);
        let preflight = if is_drained || has_left {
            Vec::new()
        } else {
            removal::run_removal_checks(&self.check_context(&snapshot))
        };

        let mark_plan =
            self.plan_stages(&snapshot.state, self.marking_stages(), DepartureStage::Leaving)?;
        let final_plan =
            self.plan_stages(&snapshot.state, self.final_stages(), DepartureStage::Left)?;
        let witness_job = self.plan_witness_removal(&snapshot.state)?;
        if has_left && final_plan.is_empty() && self.is_cleanup_complete(&snapshot) {
            return self.print_result(&operation, "nothing to do").map(|()| true);
        }

        if is_drained && recorded_stage == Some(DepartureStage::Leaving) {
            self.ensure_no_unconfirmed_writes(&operation, &mark_plan)?;
        }
        if let Some(job) = &witness_job {
            ensure_no_downgrade(&operation, &snapshot.state, &[&job.plan])?;
            ensure_changed_vip_is_free(&mut operation, &snapshot.state, &[&job.plan])?;
        }

        let next_plan = if has_left { &final_plan } else { &mark_plan };
        print_preflight_results(&operation, &preflight);
        if request.change.dry_run {
            let plans: Vec<&ClusterPlan> = [&mark_plan, &final_plan]
                .into_iter()
                .chain(witness_job.iter().map(|job| &job.plan))
                .collect();
            self.print_dry_run(&operation, &snapshot, &preflight, &plans);
        }

        ensure_preflight_passed(&operation, &preflight, request.accepted_checks)?;
        ensure_no_refused_or_unknown_hosts(&operation, &[next_plan])?;
        if request.change.dry_run {
            return Ok(true);
        }

        if !next_plan.is_empty() {
            report::print_message(operation.render_plan(next_plan, false).trim_end());
        }
        if !is_drained {
            self.confirm_removal(&mut operation, &snapshot)?;
        }
        self.apply_and_report(&mut operation, snapshot.state, recorded_stage, is_drained)
    }

    /// Returns whether no chunk is missing, and the master, the witnesses and the jobs no longer
    /// refer to what was removed.
    fn is_cleanup_complete(&self, snapshot: &ClusterSnapshot) -> bool {
        let has_all_chunks = !self.node.has_role(NodeRole::Chunkserver)
            || snapshot
                .report
                .master_report()
                .is_some_and(|master_report| master_report.chunks.all.missing == 0);

        has_all_chunks
            && self.is_confirmed_unlisted(snapshot)
            && !self.has_witness_to_remove(&snapshot.state)
            && self.nodes_with_affected_jobs(&snapshot.state).is_empty()
            && !self.has_port_filter_to_remove(&snapshot.state)
    }

    /// Prints the later steps of the removal, and asks for confirmation.
    fn confirm_removal(&self, operation: &mut Operation, snapshot: &ClusterSnapshot) -> Result<()> {
        for line in self.describe_later_steps(snapshot) {
            report::print_message(&line);
        }
        let prompt = format!("remove {} from the cluster", self.display_name());
        operation.confirm(self.request.change.yes, &prompt)
    }

    /// Applies and journals the next part of the removal. Returns whether the removal is complete,
    /// and prints the result if it is.
    fn apply_and_report(
        &mut self,
        operation: &mut Operation,
        state: ClusterState,
        recorded_stage: Option<DepartureStage>,
        is_drained: bool,
    ) -> Result<bool> {
        operation.journal_start()?;
        let outcome = self.apply_removal(operation, state, recorded_stage, is_drained);
        operation.journal_end_as(operation.run_result(matches!(outcome, Ok(true))), &self.results);

        let lines = run::format_stop_reasons(&self.results);
        if !lines.is_empty() || operation.interrupt.is_requested() {
            return Err(unfinished_error(operation, &lines.join("\n")).hint(self.cancel_hint()));
        }
        if !outcome? {
            return Ok(false);
        }
        self.print_result(operation, "done").map(|()| true)
    }

    /// Returns an error if `mark_plan` would still write files after the drain.
    ///
    /// The marking stage has already written them, so the node or the inventory must have changed
    /// since. The operator has not confirmed such changes, and an outdated inventory would remove
    /// what was added in the meantime.
    fn ensure_no_unconfirmed_writes(
        &self,
        operation: &Operation,
        mark_plan: &ClusterPlan,
    ) -> Result<()> {
        if mark_plan.hosts.iter().all(|host| host.files_to_write().next().is_none()) {
            return Ok(());
        }
        report::print_message(operation.render_plan(mark_plan, false).trim_end());
        let reason = format!(
            "its data has been moved, but the configuration of {} differs from this inventory",
            self.node.name
        );
        Err(unfinished_error(operation, &format!("{}: {reason}", self.display_name()))
            .hint("if somebody else has changed the node, get the latest inventory first"))
    }

    /// Returns the context in which the preflight checks and the drain progress of this removal are
    /// evaluated.
    fn check_context<'b>(&'b self, snapshot: &'b ClusterSnapshot) -> RemovalContext<'b> {
        RemovalContext {
            cluster: self.cluster,
            report: &snapshot.report,
            state: &snapshot.state,
            node: self.node,
            disk: self.request.disk,
        }
    }

    /// Returns the node's name, or `NODE:PATH` for a data directory.
    fn display_name(&self) -> String {
        match self.request.disk {
            Some(path) => format!("{}:{path}", self.node.name),
            None => self.node.name.clone(),
        }
    }

    /// Returns the stages that run before the drain: they unmount the node's mounts and mark its
    /// disks for removal, as far as applicable.
    fn marking_stages(&self) -> &'static [&'static str] {
        match (self.request.disk, self.is_disconnected) {
            (Some(_), _) => &["mark"],
            (None, false) => &["unmount", "mark"],
            (None, true) => &["unmount"],
        }
    }

    /// Returns the stages that run after the drain: they detach the data directory, or stop the
    /// node's daemons.
    fn final_stages(&self) -> &'static [&'static str] {
        if self.request.disk.is_some() { &["detach"] } else { &["stop"] }
    }

    /// Returns a hint with the command that cancels this removal.
    fn cancel_hint(&self) -> String {
        match self.request.disk {
            Some(path) => {
                format!(
                    "to cancel the removal: mfsctl disk add {} {}",
                    self.node.name,
                    shell_quote(path)
                )
            }
            None => format!("to cancel the removal: mfsctl node add {}", self.node.name),
        }
    }

    /// Plans the given stages of the `leave` playbook for the node. The plan writes
    /// `stage_to_record` to the node's removal marker.
    fn plan_stages(
        &self,
        state: &ClusterState,
        stages: &[&str],
        stage_to_record: DepartureStage,
    ) -> Result<ClusterPlan> {
        let scope = PlanScope::for_hosts([self.node.name.clone()], stages);
        let leave = DepartureRequest {
            node: self.node.name.clone(),
            disk: self.request.disk.map(str::to_owned),
            target_stage: Some(stage_to_record),
        };
        let options = RunOptions { departure: Some(leave), ..RunOptions::default() };
        plan::build_plan(&self.playbook, self.cluster, state, &scope, &options)
    }

    /// Returns descriptions of the steps that follow the marking: the drain and the removal of the
    /// witness, where they apply.
    fn describe_later_steps(&self, snapshot: &ClusterSnapshot) -> Vec<String> {
        let data = self.node.has_role(NodeRole::Chunkserver).then(|| self.describe_drain(snapshot));
        let witness_step = || {
            "finally the masters stop using this witness, and its witness service and its copy of \
             the masters' secret are deleted"
                .to_owned()
        };
        data.into_iter()
            .chain(self.has_witness_to_remove(&snapshot.state).then(witness_step))
            .collect()
    }

    /// Describes how much data is moved off the chunkserver or data directory, and what happens
    /// afterwards.
    fn describe_drain(&self, snapshot: &ClusterSnapshot) -> String {
        if self.is_disconnected {
            return "its chunkserver is not running, and every chunk is replicated elsewhere: it is \
                    removed from the master's list"
                .to_owned();
        }

        let bytes = self
            .check_context(snapshot)
            .bytes_to_move()
            .map_or_else(|| "its data".to_owned(), format::format_bytes);
        match self.request.disk {
            None => {
                format!(
                    "first {bytes} will move to other chunkservers, then the chunkserver is \
                     stopped and removed from the master's list"
                )
            }
            Some(_) => format!(
                "first {bytes} will move to other disks or chunkservers, then the chunkserver \
                 stops using the disk"
            ),
        }
    }

    /// Prints the removal for `--dry-run`: all `plans` as JSON, or the first plan and a description
    /// of the later steps as text.
    fn print_dry_run(
        &self,
        operation: &Operation,
        snapshot: &ClusterSnapshot,
        preflight: &[CheckResult],
        plans: &[&ClusterPlan],
    ) {
        if operation.context.is_json() {
            let plans: Vec<_> = plans
                .iter()
                .map(|p| report::plan::plan_json(p, false, &operation.masker))
                .collect();
            let value = json!({
                "node": self.node.name,
                "disk": self.request.disk,
                "gates": preflight,
                "plans": plans,
            });
            return report::print_json(&value);
        }
        report::print_data(&operation.render_plan(plans[0], false));
        self.describe_later_steps(snapshot).iter().for_each(|line| report::print_data(line));
    }

    /// Plans and runs the given stages on the node. Returns `false` if the host has stopped.
    fn apply_stages(
        &mut self,
        operation: &mut Operation,
        state: &ClusterState,
        stages: &[&str],
        stage_to_record: DepartureStage,
    ) -> Result<bool> {
        let plan = self.plan_stages(state, stages, stage_to_record)?;
        run::merge_results(&mut self.results, operation.run_plan(&plan));
        Ok(run::all_succeeded(&self.results))
    }

    /// Runs the remaining stages of the removal, starting from the stage recorded on the node.
    /// Returns `true` when it is complete, and `false` if the data must be drained first or a host
    /// has stopped.
    fn apply_removal(
        &mut self,
        operation: &mut Operation,
        state: ClusterState,
        recorded_stage: Option<DepartureStage>,
        is_drained: bool,
    ) -> Result<bool> {
        if recorded_stage != Some(DepartureStage::Left) {
            if !self.apply_stages(
                operation,
                &state,
                self.marking_stages(),
                DepartureStage::Leaving,
            )? {
                return Ok(false);
            }

            if self.is_disconnected {
                // If the chunkserver has reconnected, the master may have deleted other copies of
                // its chunks.
                if self.check_context(&take_snapshot_quietly(operation)).is_any_connected() {
                    let reason = format!(
                        "the chunkserver of {} is connected again: its data must move elsewhere \
                         first",
                        self.node.name
                    );
                    return Err(unfinished_error(operation, &reason));
                }
            } else if self.node.has_role(NodeRole::Chunkserver) && !is_drained {
                return Ok(false);
            }
        }

        let state = take_snapshot_quietly(operation).state;
        if !self.apply_stages(operation, &state, self.final_stages(), DepartureStage::Left)? {
            return Ok(false);
        }

        self.wait_until_unlisted(operation)?;
        Ok(self.remove_witness(operation)?
            && self.remove_jobs(operation)?
            && self.remove_port_filter(operation)?)
    }

    fn has_port_filter_to_remove(&self, state: &ClusterState) -> bool {
        self.request.disk.is_none()
            && step::facts_of(state, &self.node.name).and_then(installed_rules).is_some()
    }

    /// Removes the port filter and the firewall rules of a node on which nothing listens any more.
    /// Returns `false` if the host has stopped.
    fn remove_port_filter(&mut self, operation: &mut Operation) -> Result<bool> {
        let state = operation.observe_hosts(&[self.node.name.clone()].into());
        if !self.has_port_filter_to_remove(&state) {
            return Ok(true);
        }
        self.apply_stages(operation, &state, &["ports"], DepartureStage::Left)
    }

    /// Returns the nodes whose scheduled jobs must change if the whole node is removed: the node
    /// itself, and the masters that monitor it.
    fn nodes_with_affected_jobs(&self, state: &ClusterState) -> Vec<String> {
        let is_affected = |name: &&String| {
            step::facts_of(state, name)
                .is_some_and(|facts| scheduler::involves_node(facts, &self.node.name))
        };
        state.keys().filter(|_| self.request.disk.is_none()).filter(is_affected).cloned().collect()
    }

    /// Ends the node's scheduled jobs, and the masters' alerts about it. Returns `false` if a host
    /// stopped.
    fn remove_jobs(&mut self, operation: &mut Operation) -> Result<bool> {
        let state = take_snapshot_quietly(operation).state;
        let nodes = self.nodes_with_affected_jobs(&state);
        if !nodes.is_empty() {
            let job = PlaybookJob::new(
                "provision",
                self.cluster,
                PlanScope::for_hosts(nodes, &["jobs"]),
                RunOptions::default(),
                state,
            )?;
            run::merge_results(&mut self.results, operation.converge(job)?);
        }
        Ok(run::all_succeeded(&self.results))
    }

    /// Returns whether the whole node is being removed and still has the witness service, which
    /// holds the masters' secret.
    fn has_witness_to_remove(&self, state: &ClusterState) -> bool {
        self.request.disk.is_none()
            && step::facts_of(state, &self.node.name).is_some_and(witness::is_installed)
    }

    /// Plans the job that removes the node from the masters' witnesses and then deletes its witness
    /// service. Returns `None` if there is no witness to remove.
    fn plan_witness_removal(&self, state: &ClusterState) -> Result<Option<PlaybookJob<'a>>> {
        if !self.has_witness_to_remove(state) {
            return Ok(None);
        }
        let mut state = state.clone();
        if let Some(Ok(facts)) = state.get_mut(&self.node.name) {
            departure::apply_request_to_facts(
                facts,
                &DepartureRequest {
                    node: self.node.name.clone(),
                    disk: None,
                    target_stage: Some(DepartureStage::Left),
                },
            );
        }

        let nodes = self
            .cluster
            .names_with_role(NodeRole::Master)
            .into_iter()
            .chain([self.node.name.clone()]);
        PlaybookJob::new(
            "provision",
            self.cluster,
            PlanScope::for_hosts(nodes, WITNESS_STAGES),
            RunOptions::default(),
            state,
        )
        .map(Some)
    }

    /// Removes the node from the masters' witnesses and deletes its witness service, if it has one.
    /// Returns `false` if a host stopped, and an error if the service is still installed
    /// afterwards.
    fn remove_witness(&mut self, operation: &mut Operation) -> Result<bool> {
        let Some(job) = self.plan_witness_removal(&take_snapshot_quietly(operation).state)? else {
            return Ok(true);
        };
        report::print_message(operation.render_plan(&job.plan, false).trim_end());
        run::merge_results(&mut self.results, operation.converge(job)?);
        if run::all_succeeded(&self.results)
            && self.has_witness_to_remove(&take_snapshot_quietly(operation).state)
        {
            let reason = format!(
                "{} was removed, but keeps its witness service and the masters' secret, because \
                 the masters may still need its vote",
                self.node.name
            );
            return Err(unfinished_error(operation, &reason)
                .hint("`mfsctl ha status` shows whether both masters are up to date"));
        }
        Ok(run::all_succeeded(&self.results))
    }

    /// Prints the result of the removal, and what the operator must delete from the inventory.
    fn print_result(&self, operation: &Operation, result: &str) -> Result<()> {
        let name = &self.node.name;
        let inventory_hint = match self.request.disk {
            Some(path) => format!(
                "delete {path} from the disks of {name} in the inventory: until then `mfsctl \
                 provision` refuses {name}"
            ),
            None => format!(
                "delete {name} from the inventory, then run `mfsctl provision` to remove its name \
                 from the other nodes, and close their ports to it"
            ),
        };

        print_scale_result(
            operation,
            self.request,
            result,
            &format!("{} has left the cluster", self.display_name()),
            Some(&inventory_hint),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use remote::fake::FakeConnector;

    use super::*;
    use crate::cli::ChangeOptions;
    use crate::inventory::layout::moosefs::{FSTAB, HDD_CFG, LEAVING_FILE};
    use crate::step::testing::{StepFixture, assert_in_order, reference_cluster, step_planner};
    use crate::workflow::testing::fake_operation;

    /// Returns the removal of a whole node of the reference cluster.
    pub(super) fn removal_of(node: &'static str) -> NodeRemoval<'static> {
        let request = ScaleRequest {
            command_name: "node remove",
            node,
            disk: None,
            accepted_checks: &[],
            change: ChangeOptions::default(),
            started_at: Instant::now(),
        };
        NodeRemoval::new(Box::leak(Box::new(reference_cluster())), Box::leak(Box::new(request)))
            .unwrap()
    }

    /// The first phase ends after the disks are marked, which releases the operator lock.
    #[test]
    fn locked_phase_ends_before_the_drain() {
        let fake = FakeConnector::new();
        let mut removal = removal_of("node3");
        let is_complete = removal
            .apply_removal(&mut fake_operation(&fake), StepFixture::new().state, None, false)
            .unwrap();
        assert!(!is_complete && run::all_succeeded(&removal.results), "{:?}", removal.results);
        let stops = |command: &String| command.contains("systemctl disable");
        assert!(!fake.host("node3").commands().iter().any(stops), "its chunks are still needed");
    }

    /// The removal may be abandoned at the unmount. With a marker, the next `provision` would
    /// unmount anyway and drain the disks of a chunkserver.
    #[test]
    fn removal_marker_is_written_after_unmounting() {
        let mut world = StepFixture::new();
        world.set_file("node6", FSTAB, "UUID=1f4c / ext4 errors=remount-ro 0 1\n", 0o644);
        world.add_mount("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        let removal = removal_of("node6");
        let plan = removal
            .plan_stages(&world.state, removal.marking_stages(), DepartureStage::Leaving)
            .unwrap();
        let titles: Vec<&str> =
            plan.hosts[0].actions().map(|action| action.title.as_str()).collect();
        assert_in_order(&titles, &["unmount /mnt/mfs", LEAVING_FILE]);
    }

    /// During the drain, the chunkserver got a second disk that this inventory does not have.
    #[test]
    fn final_phase_refuses_unconfirmed_configuration_changes() {
        let mut world = StepFixture::new();
        let operation = fake_operation(&FakeConnector::new());
        let removal = removal_of("node3");
        world.options.departure = Some(DepartureRequest {
            node: "node3".to_owned(),
            disk: None,
            target_stage: Some(DepartureStage::Leaving),
        });
        for name in ["leaving-noted", "chunkserver-config"] {
            world.plan_and_apply("node3", step_planner(name));
        }

        let may_end = |world: &StepFixture| {
            let mark_plan = removal
                .plan_stages(&world.state, removal.marking_stages(), DepartureStage::Leaving)
                .unwrap();
            removal.ensure_no_unconfirmed_writes(&operation, &mark_plan).is_ok()
        };
        assert!(may_end(&world), "it is as the marks have left it");

        world.set_file("node3", HDD_CFG, "*/mnt/mfs1\n/mnt/mfs2\n", 0o640);
        assert!(!may_end(&world));
    }
}

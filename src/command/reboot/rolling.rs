//! Takes the nodes through the phases of their reboots, one node at a time. The entry point is
//! [`RollingReboot::run`].

use std::time::{Duration, Instant};

use moosefs::protocol::{ChunkserverInfo, MaintenanceMode};

use super::node_access::query_boot_facts;
use super::progress::{RebootPhase, RebootProgress};
use super::{COMMAND_NAME, RebootArgs};
use crate::engine::run::{HostResults, HostStop, StopKind};
use crate::error::{Error, Result};
use crate::health::preflight::{CheckContext, CheckName, CheckResult};
use crate::health::reboot::{
    check_before_reboot, check_cluster_recovered, check_next_kernel, check_node_returned,
};
use crate::inventory::model::{Node, NodeRole};
use crate::step;
use crate::step::lifecycle::reboot::{request_reboot, run_hook};
use crate::workflow::maintenance::{
    end_maintenance, install_maintenance_expiry, start_maintenance,
};
use crate::workflow::observe::{ClusterSnapshot, lock_and_take_snapshot, take_snapshot_quietly};
use crate::workflow::open_files::mark_idle_clients;
use crate::workflow::operation::Operation;
use crate::workflow::outcome::interrupted_error;
use crate::workflow::shared_chunks::count_shared_chunks;
use crate::workflow::single_action::capture_output;
use crate::workflow::switchover::verify::StallTimer;
use crate::workflow::switchover::{SwitchoverDirection, perform_nested_switchover};

/// The note that distinguishes this command's maintenance mode from an operator's.
const MAINTENANCE_NOTE: &str = "rolling reboot";
/// When the maintenance mode ends by itself, unless `--wait-timeout` is longer. It has to cover the
/// scan of the disks too.
const MAINTENANCE_DURATION: Duration = Duration::from_secs(3600);

/// A confirmed rolling reboot.
pub struct RollingReboot<'a> {
    pub operation: Operation<'a>,
    pub args: &'a RebootArgs,
    /// The checks that may fail.
    pub accepted: Vec<CheckName>,
    pub progress: RebootProgress,
    /// The latest observation of the cluster.
    pub snapshot: ClusterSnapshot,
    pub results: HostResults,
}

impl RollingReboot<'_> {
    /// Processes the remaining nodes, and stops at the first failure.
    pub fn run(&mut self) -> Result<()> {
        while let Some(node) =
            self.progress.remaining(self.operation.cluster, &self.snapshot.state).first().copied()
        {
            let outcome = self.advance(node);
            let kind = if self.operation.interrupt.is_requested() {
                StopKind::Interrupted
            } else {
                StopKind::Failed
            };
            self.results.entry(node.name.clone()).or_default().stopped = outcome
                .as_ref()
                .err()
                .map(|error| HostStop::in_stage(COMMAND_NAME, kind, error.message()));
            outcome?;
        }
        RebootProgress::remove(&mut self.operation)
    }

    /// Performs the current phase of `node`, and records the next one. Every phase can be repeated
    /// after an interruption.
    fn advance(&mut self, node: &Node) -> Result<()> {
        self.ensure_not_interrupted()?;
        let next = match self.progress.phase_of(node) {
            None => self.begin(node)?,
            Some(RebootPhase::Prepare) => Some(self.prepare(node)?),
            Some(RebootPhase::Reboot(boot_id)) => {
                self.reboot(node, &boot_id).map(|()| Some(RebootPhase::Rejoin))?
            }
            Some(RebootPhase::Rejoin) => self.rejoin(node).map(|()| Some(RebootPhase::Verify))?,
            Some(RebootPhase::Verify) => self.verify(node).map(|()| None)?,
        };
        if next.is_none() {
            self.progress.finished.insert(node.name.clone());
        }
        self.progress.current = next.map(|phase| (node.name.clone(), phase));
        self.progress.save(&mut self.operation)
    }

    /// Returns the first phase of `node` once it may stop, or `None` if there is nothing to do
    /// there.
    fn begin(&mut self, node: &Node) -> Result<Option<RebootPhase>> {
        if self.args.before.is_none() && self.plan_reboot(node)?.is_none() {
            return Ok(None);
        }
        self.wait_until_safe_to_stop(node).map(|()| Some(RebootPhase::Prepare))
    }

    /// Runs the `--before` command, and returns the next phase. An update may restart services, so
    /// it needs the same safety as a reboot.
    fn prepare(&mut self, node: &Node) -> Result<RebootPhase> {
        if let Some(command) = &self.args.before {
            self.make_safe_to_stop(node)?;
            self.run_hook(node, "before", command)?;
        }
        Ok(self.plan_reboot(node)?.unwrap_or(RebootPhase::Rejoin))
    }

    /// Returns the phase that reboots `node`, or `None` if `--if-needed` skips its reboot.
    fn plan_reboot(&mut self, node: &Node) -> Result<Option<RebootPhase>> {
        let boot = query_boot_facts(&mut self.operation, node, self.args.if_needed)?;
        if self.args.if_needed && boot.reboot_reason.is_none() {
            self.print_note(node, "needs no reboot");
            return Ok(None);
        }
        Ok(Some(RebootPhase::Reboot(boot.boot_id)))
    }

    /// Reboots `node` unless an interrupted run has done so, and waits until its boot id differs
    /// from `old_boot_id`.
    fn reboot(&mut self, node: &Node, old_boot_id: &str) -> Result<()> {
        if self.wait_for_boot_id(node, "answers", |_| true)? == old_boot_id {
            self.make_safe_to_stop(node)?;
            // The node may have been shutting down already, and have booted during that wait.
            let boot = query_boot_facts(&mut self.operation, node, false)?;
            if boot.boot_id == old_boot_id {
                if let Some(failed) = check_next_kernel(&self.snapshot.report, node, &boot)
                    .filter(|check| !check.passed)
                {
                    return Err(Error::failed(failed.to_string()).hint(failed.fix));
                }
                self.request_reboot(node)?;
                self.wait_for_boot_id(node, "has booted", |boot_id| boot_id != old_boot_id)?;
            }
        }

        self.record_action(node, "reboot");
        Ok(())
    }

    /// Puts the node's chunkservers into maintenance mode, and asks systemd to reboot the node.
    fn request_reboot(&mut self, node: &Node) -> Result<()> {
        self.ensure_not_interrupted()?;
        for server in self.chunkservers_for_maintenance(node) {
            install_maintenance_expiry(&mut self.operation, &self.snapshot)
                .map_err(Error::failed)?;
            start_maintenance(
                &mut self.operation,
                &server,
                MAINTENANCE_DURATION.max(self.args.wait_timeout),
                MAINTENANCE_NOTE,
            )
            .map_err(Error::failed)?;
        }

        let action = request_reboot(self.operation.cluster, node);
        capture_output(&mut self.operation, node, &action)?;
        self.print_note(node, "rebooting");
        Ok(())
    }

    /// Waits for the node's services, ends its maintenance mode, and runs the `--after` command.
    fn rejoin(&mut self, node: &Node) -> Result<()> {
        self.wait_for_checks(node, &format!("the services of {} are up", node.name), |context| {
            check_node_returned(context.report, node)
        })?;
        for server in self.chunkservers_for_maintenance(node) {
            end_maintenance(&mut self.operation, &server).map_err(Error::failed)?;
        }
        self.args.after.as_ref().map_or(Ok(()), |command| self.run_hook(node, "after", command))
    }

    /// Waits until the cluster is as healthy as before the first reboot.
    fn verify(&mut self, node: &Node) -> Result<()> {
        let known_problems = self.progress.known_problems.clone();
        self.wait_for_checks(node, "the cluster has recovered", |context| {
            check_cluster_recovered(context, node, &known_problems)
        })?;
        self.print_note(node, "finished, and the cluster has recovered");
        Ok(())
    }

    /// Waits until `node` may stop, and moves the service away if it is the active master. Also
    /// completes an interrupted switchover.
    fn make_safe_to_stop(&mut self, node: &Node) -> Result<()> {
        let cluster = self.operation.cluster;
        let is_moving_away = node.has_role(NodeRole::Master)
            && self.snapshot.report.nodes.iter().any(|view| {
                view.facts.ha_agent.switchover_target.as_ref() == Some(&cluster.peer(node).name)
            });
        if !is_moving_away {
            self.wait_until_safe_to_stop(node)?;
        }
        if is_moving_away || step::is_primary(cluster, &self.snapshot.state, &node.name) {
            self.switch_over_from(node)?;
            self.wait_until_safe_to_stop(node)?;
        }
        Ok(())
    }

    /// Moves the service to the peer of `master`. The switchover takes the operator lock itself.
    fn switch_over_from(&mut self, master: &Node) -> Result<()> {
        self.ensure_not_interrupted()?;
        let peer = self.operation.cluster.peer(master);
        self.print_note(master, &format!("switching over to {}", peer.name));
        self.operation.release_lock();

        let moved = perform_nested_switchover(
            self.operation.context,
            COMMAND_NAME,
            peer,
            &[],
            self.args.warm_wait,
        );

        // The lock is needed after a failure too, to record the end of this run on the masters.
        self.snapshot =
            moved.and(lock_and_take_snapshot(&mut self.operation, COMMAND_NAME, false))?;
        self.record_action(master, &format!("switch over to {}", peer.name));
        if RebootProgress::load(&mut self.operation, &self.snapshot.state)?.as_ref()
            != Some(&self.progress)
        {
            return Err(Error::failed(
                "another operator has continued or abandoned this rolling reboot during the \
                 switchover",
            ));
        }
        Ok(())
    }

    fn wait_until_safe_to_stop(&mut self, node: &Node) -> Result<()> {
        self.wait_for_checks(node, &format!("{} can be stopped safely", node.name), |context| {
            check_before_reboot(context, node)
        })
    }

    /// Observes the cluster until all checks of `evaluate` pass or are accepted. The timeout
    /// restarts while chunks are being replicated or DRBD is resynchronising.
    fn wait_for_checks(
        &mut self,
        node: &Node,
        condition: &str,
        evaluate: impl Fn(&CheckContext) -> Vec<CheckResult>,
    ) -> Result<()> {
        let mut replication = StallTimer::default();
        let mut last_resync_percent = None;
        let mut failed = Vec::new();
        let waited = self.operation.wait_until(
            condition,
            self.args.wait_timeout,
            |operation, last_progress| {
                self.snapshot = take_snapshot_quietly(operation);
                let nodes = [node.name.clone()].into();
                mark_idle_clients(&mut operation.fleet, &mut self.snapshot.report, &nodes);
                count_shared_chunks(&mut operation.fleet, &mut self.snapshot.report, &nodes);

                let report = &self.snapshot.report;
                replication.update_and_elapsed(
                    report
                        .master_report()
                        .map(|master| master.chunks.all.below_goal())
                        .filter(|count| *count > 0),
                );
                *last_progress = replication.last_progress.max(*last_progress);

                let resync_percent = report
                    .nodes
                    .iter()
                    .find_map(|view| Some(view.drbd.as_ref()?.sync.as_ref()?.percent));
                if resync_percent > last_resync_percent {
                    last_resync_percent = resync_percent;
                    *last_progress = Instant::now();
                }

                failed = evaluate(
                    &SwitchoverDirection::from_active(operation.cluster, &self.snapshot.state)
                        .check_context(&self.snapshot),
                );
                failed.retain(|check| !check.passed && !self.accepted.contains(&check.name));
                if failed.is_empty() {
                    Ok(())
                } else {
                    Err(failed.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
                }
            },
        );
        let hints = failed.iter().map(|check| format!("{}: {}", check.name, check.fix));
        waited
            .map_err(|reason| Error::failed(self.operation.masker.mask(&reason)).with_hints(hints))
    }

    /// Polls `node` until it answers with a boot id that `is_awaited`, and returns that id. `event`
    /// completes "waiting until NODE …".
    fn wait_for_boot_id(
        &mut self,
        node: &Node,
        event: &str,
        is_awaited: impl Fn(&str) -> bool,
    ) -> Result<String> {
        let mut boot_id = String::new();
        let waited = self.operation.wait_until(
            &format!("{} {event}", node.name),
            self.args.wait_timeout,
            |operation, _| {
                let answer = query_boot_facts(operation, node, false)
                    .map_err(|error| error.message())
                    .and_then(|boot| {
                        boot_id = boot.boot_id;
                        if is_awaited(&boot_id) {
                            Ok(())
                        } else {
                            Err("it has not shut down yet".to_owned())
                        }
                    });
                // A master's connection that broke later would count as a lost operator lock. The
                // other master keeps the lock meanwhile.
                answer.inspect_err(|_| operation.fleet.slot(&node.name).close())
            },
        );
        waited.map(|()| boot_id).map_err(|reason| {
            Error::failed(reason).hint(format!("check the console of {}", node.name))
        })
    }

    /// Returns the node's chunkservers, except those that an operator has put into maintenance mode.
    /// That maintenance is left as it is.
    fn chunkservers_for_maintenance(&self, node: &Node) -> Vec<ChunkserverInfo> {
        let report = &self.snapshot.report;
        let is_ours = |server: &ChunkserverInfo| {
            report.maintenance_expiry(server).is_some_and(|expiry| expiry.note == MAINTENANCE_NOTE)
        };

        let servers = report.chunkservers().filter(|server| server.node.name == node.name);
        let entries = servers.filter_map(|server| server.entry);
        entries
            .filter(|entry| entry.maintenance != MaintenanceMode::On || is_ours(entry))
            .cloned()
            .collect()
    }

    fn run_hook(&mut self, node: &Node, option: &str, command: &str) -> Result<()> {
        self.ensure_not_interrupted()?;
        self.print_note(node, &format!("running the --{option} command"));
        let action = run_hook(option, command, self.args.timeout);
        capture_output(&mut self.operation, node, &action)?;
        self.record_action(node, &action.title);
        Ok(())
    }

    fn ensure_not_interrupted(&self) -> Result<()> {
        if self.operation.interrupt.is_requested() { Err(interrupted_error()) } else { Ok(()) }
    }

    fn record_action(&mut self, node: &Node, title: &str) {
        self.results
            .entry(node.name.clone())
            .or_default()
            .done
            .push((COMMAND_NAME.to_owned(), title.to_owned()));
    }

    fn print_note(&self, node: &Node, text: &str) {
        self.operation.monitor.print_note(&format!("{}: {text}", node.name));
    }
}

//! Runs the stages that resolve a split brain. The entry point is
//! [`SplitBrainResolution::save_and_discard`].

use std::path::PathBuf;

use super::{backup, probe_both_sides};
use crate::engine::run::{self, HostResults, HostStop, StopKind};
use crate::error::Result;
use crate::health::discard::assess_discard;
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::Playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::report::format;
use crate::step::ha_agent::split_brain::side_backup_kind;
use crate::step::{ClusterState, RunOptions, SideBackup};
use crate::workflow::operation::{self, Operation};
use crate::workflow::{rewind, saved_copy};

/// Stages that demote and save the discarded side. They run before its copy is downloaded.
const SAVE_STAGES: &[&str] = &["hold", "let-go", "save"];
/// Stages that run once the backup is secured: they discard the changes, resync and resume the
/// service.
const DISCARD_STAGES: &[&str] =
    &["hold", "part", "discard", "connect", "synchronise", "release", "serving"];
/// Stages that remain once the two sides are connected.
pub const POST_CONNECT_STAGES: &[&str] = &["synchronise", "release", "serving"];

/// The state of a split-brain resolution while it runs.
pub struct SplitBrainResolution {
    playbook: Playbook,
    pub options: RunOptions,
    pub results: HostResults,
    /// Whether the kept side must refuse the present mounts, because some may be the other side's.
    pub is_rewind: bool,
    /// The saved files of the discarded side: `NODE:DIRECTORY`, the local directory, and their size
    /// in bytes.
    pub copy: Option<(String, PathBuf, u64)>,
    /// The block image that was saved instead of a copy: `NODE:DIRECTORY`, and its size in bytes.
    pub image: Option<(String, u64)>,
}

impl SplitBrainResolution {
    /// Prepares a resolution that keeps the data of the master `keep`.
    pub fn new(playbook: Playbook, keep: &str) -> Self {
        let options = RunOptions {
            surviving_master: Some(keep.to_owned()),
            operator: operation::operator_identity(),
            ..RunOptions::default()
        };
        Self {
            playbook,
            options,
            results: HostResults::new(),
            is_rewind: false,
            copy: None,
            image: None,
        }
    }

    /// Plans the given stages of the `split-brain` playbook, or all if `stages` is empty, for both
    /// masters.
    pub fn plan_stages(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        stages: &[&str],
    ) -> Result<ClusterPlan> {
        plan::build_plan(
            &self.playbook,
            cluster,
            state,
            &PlanScope::for_hosts(cluster.names_with_role(NodeRole::Master), stages),
            &self.options,
        )
    }

    /// Plans the given stages for `state` and runs them. Returns `false` if a host has stopped.
    pub fn apply_stages(
        &mut self,
        operation: &mut Operation,
        state: &ClusterState,
        stages: &[&str],
    ) -> Result<bool> {
        let plan = self.plan_stages(operation.cluster, state, stages)?;
        run::merge_results(&mut self.results, operation.run_plan(&plan));
        Ok(run::all_succeeded(&self.results))
    }

    /// Saves the discarded side, secures that backup, and then discards its changes and resyncs it.
    /// Rolls back if the backup fails, or if changes would be lost that the operator has not given
    /// up. Returns whether every step succeeded.
    pub fn save_and_discard(
        &mut self,
        operation: &mut Operation,
        state: &ClusterState,
        discarded_node: &str,
        is_loss_accepted: bool,
    ) -> Result<bool> {
        let mut succeeded = self.apply_stages(operation, state, SAVE_STAGES)?;

        // Until failover was paused, the discarded side may have begun to serve.
        let compared = if succeeded && !is_loss_accepted {
            ensure_nothing_is_lost(operation, discarded_node)
        } else {
            Ok(())
        };
        let (action, secured) = match side_backup_kind(&self.options) {
            _ if compared.is_err() => ("compare both sides again", Some(compared)),
            SideBackup::Files => (
                "download the copy",
                succeeded.then(|| self.download_copy(operation, discarded_node)),
            ),
            SideBackup::Image => (
                "verify the image",
                succeeded.then(|| self.locate_image(operation, discarded_node)),
            ),
        };

        if let Some(Err(reason)) = secured {
            let stopped = HostStop {
                action: Some(action.to_owned()),
                ..HostStop::in_stage("save", StopKind::Failed, reason)
            };
            self.results.entry(discarded_node.to_owned()).or_default().stopped = Some(stopped);
            succeeded = false;
        }

        if !succeeded {
            // Nothing is discarded yet, so the master that was serving can serve again.
            self.roll_back(operation, state)?;
            return Ok(false);
        }

        let state = operation.observe_hosts(&operation.cluster.names_with_role(NodeRole::Master));
        let kept = self.options.surviving_master.clone().unwrap_or_default();
        if self.is_rewind
            && !rewind::refuse_present_mounts(operation, &state, &kept, &mut self.results)?
        {
            return Ok(false);
        }

        let succeeded = self.apply_stages(operation, &state, DISCARD_STAGES)?;
        if succeeded && is_loss_accepted {
            rewind::report_stale_mounts(operation);
        }
        Ok(succeeded)
    }

    /// Releases the hold that this run set, so that the master pair continues as before.
    fn roll_back(&mut self, operation: &mut Operation, state: &ClusterState) -> Result<()> {
        let plan = self.plan_stages(operation.cluster, state, SAVE_STAGES)?;
        operation.monitor.print_note("nothing is discarded yet: rolling back");
        for (node, undo_result) in operation.undo_plan(&plan, &self.results) {
            self.results.entry(node).or_default().done.extend(undo_result.done);
        }
        Ok(())
    }

    /// Downloads the saved metadata of the discarded side from `node` to this machine, and records
    /// both locations.
    fn download_copy(
        &mut self,
        operation: &mut Operation,
        node: &str,
    ) -> std::result::Result<(), String> {
        let interrupt = &operation.interrupt;
        let monitor = &operation.monitor;
        let cluster = &operation.cluster.name;
        let downloaded = operation.fleet.with_slot(node, |slot| {
            let transport =
                slot.transport().ok_or_else(|| format!("{node}: the connection is lost"))?;
            let saved = saved_copy::find_saved_copy(transport)?;
            let local_dir = saved_copy::local_copy_directory(cluster, node, &saved)?;
            monitor.print_note(&format!(
                "{node}: downloading {} of its metadata to {}",
                format::format_bytes(saved.total_bytes()),
                local_dir.display()
            ));

            let check_interrupt = |_| {
                if interrupt.is_requested() {
                    Err("stopped by the operator".to_owned())
                } else {
                    Ok(())
                }
            };
            saved_copy::download_saved_copy(transport, &saved, &local_dir, &mut {
                check_interrupt
            })?;
            Ok((format!("{node}:{}", saved.dir), local_dir, saved.total_bytes()))
        });
        self.copy =
            Some(downloaded.unwrap_or_else(|| Err(format!("{node}: it is not in the inventory")))?);
        Ok(())
    }

    /// Has `node` verify the block image that it saved, and records its location. The image stays
    /// on the node, because it may be as large as a disk.
    fn locate_image(
        &mut self,
        operation: &mut Operation,
        node: &str,
    ) -> std::result::Result<(), String> {
        let found = operation.fleet.with_slot(node, |slot| {
            backup::find_saved_image(
                slot.transport().ok_or_else(|| format!("{node}: the connection is lost"))?,
            )
        });
        let saved = found.unwrap_or_else(|| Err(format!("{node}: it is not in the inventory")))?;
        self.image = Some((format!("{node}:{}", saved.dir), saved.total_bytes()));
        Ok(())
    }
}

/// Reads both sides, and fails unless the other one has every change of `discarded_node`.
fn ensure_nothing_is_lost(
    operation: &mut Operation,
    discarded_node: &str,
) -> std::result::Result<(), String> {
    let mut sides = probe_both_sides(operation.cluster, &mut operation.fleet)
        .map_err(|error| error.message())?;
    sides.sort_by_key(|side| side.node == discarded_node);

    match assess_discard(&sides[0], &sides[1]).doubt() {
        Some(doubt) => Err(format!("{doubt}: to accept the loss, add --discard {discarded_node}")),
        None => Ok(()),
    }
}

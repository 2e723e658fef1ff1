//! Brings the old master back, after a failed cutover or for `mfsctl adopt --undo`. The entry
//! points are [`ConversionRun::recover_from_failed_cutover`] and [`ConversionRun::undo`].

use super::ConversionRun;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::conversion::{ConversionPhase, conversion_phase};
use crate::inventory::model::Node;
use crate::playbook::plan::PlanScope;
use crate::report;
use crate::step::ClusterState;
use crate::step::lifecycle::conversion::{new_master_action, serve_old_master_action};
use crate::step::lifecycle::removal::ha_removal_options;
use crate::workflow::operation::operator_identity;
use crate::workflow::single_action::capture_output;

/// The stages of the playbook `remove-ha` that remove a prepared pair.
const CLEANUP_STAGES: [&str; 4] = ["units", "replication", "files", "finished"];

impl ConversionRun<'_, '_> {
    /// Brings the old master back after the `failure` of a cutover, and returns the error with which
    /// the run ends.
    pub(super) fn recover_from_failed_cutover(
        &mut self,
        old: Option<&Node>,
        failure: Error,
    ) -> Error {
        let reason = failure.message();
        self.operation.monitor.print_note("the cutover has failed; bringing the old master back");

        let recovery = match old {
            Some(old) => self.bring_back_old_master(old, true),
            None => Err(Error::failed("its machine cannot be reached")),
        };
        match recovery {
            Ok(()) => {
                let message =
                    format!("{reason}\nthe old master serves again, and no change was lost");
                Error::new(ErrorKind::RolledBack, message)
                    .hint("fix what is shown above, then run the same command again")
            }
            Err(error) => {
                let message =
                    format!("{reason}\nthe old master stays stopped: {}", error.message());
                Error::new(ErrorKind::Incomplete, message).hint(
                    "do not start it by hand: fix what is shown above, then run the same command \
                     again",
                )
            }
        }
    }

    /// Makes the old master serve. One that `is_retired` starts only after both new masters have
    /// confirmed that they are stopped and disabled, and have changed nothing.
    pub(super) fn bring_back_old_master(&mut self, old: &Node, is_retired: bool) -> Result<()> {
        let cluster = self.operation.cluster;
        for node in &cluster.nodes {
            // This drops lost connections, so that they are opened again.
            let _ = self.operation.fleet.slot(&node.name).keep_alive();
        }

        if is_retired {
            let vip = cluster.vip.address.to_string();
            let withdraw =
                new_master_action(cluster, "stop and disable the new master", &["withdraw", &vip]);
            for master in cluster.masters() {
                if capture_output(self.operation, master, &withdraw)?.contains("served") {
                    return Err(Error::failed(format!("{} has newer metadata", master.name)));
                }
            }
        }
        let serve = serve_old_master_action(cluster, old, self.old_master_recovery);
        capture_output(self.operation, old, &serve).map(drop)
    }

    /// Removes the prepared pair, and leaves the old master serving. It keeps the virtual IP,
    /// because clients may have begun to use that.
    /// Refuses if there is no `old` master that could serve any more.
    pub(super) fn undo(&mut self, old: Option<&Node>, state: &ClusterState) -> Result<()> {
        let cluster = self.operation.cluster;
        let Some(old) = old else {
            return Err(Error::refused("the pair has the current metadata").hint(
                "finish the conversion with `mfsctl adopt`; `mfsctl remove-ha` then returns to a \
                 single master",
            ));
        };
        if cluster.nodes.iter().all(|node| conversion_phase(state, node).is_none()) {
            self.operation.context.record_nothing_to_do();
            report::print_message("nothing to undo: no conversion was started");
            return Ok(());
        }

        let steps = format!("the prepared pair will be removed, and {} will serve alone", old.name);
        if !self.confirm_resumption(&steps)? {
            return Ok(());
        }

        if let Some(phase) = conversion_phase(state, old) {
            self.bring_back_old_master(old, phase == ConversionPhase::OldRetired)?;
        }
        let scope = PlanScope::for_stages(&CLEANUP_STAGES);
        self.apply_stages("remove-ha", scope, ha_removal_options(operator_identity()))
    }
}

//! `mfsctl upgrade drbd`: upgrades both masters from DRBD 8.4 to 9. The entry point is
//! [`run_upgrade_drbd`].
//!
//! The standby goes first: it gets a new copy of the volume, which is verified, and takes over. The
//! other master then follows.

use serde_json::json;

use super::masters::back_up_before_upgrade;
use super::{UpgradeArgs, halted_upgrade_error, reword_after_partial_upgrade};
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run;
use crate::error::{Error, Result};
use crate::fact::drbd_versions::{INCOMPATIBILITY_REMEDY, describe_incompatibility};
use crate::inventory::model::{Cluster, Node};
use crate::playbook;
use crate::playbook::plan::PlanScope;
use crate::report;
use crate::step::storage::drbd;
use crate::step::{ClusterState, RunOptions, facts_of, survey_failure_reason};
use crate::workflow::change::{
    ensure_no_refused_or_unknown_hosts, ensure_preflight_passed, print_preflight_results,
    report_partial_dry_run,
};
use crate::workflow::observe::lock_and_take_snapshot;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::{self, SwitchoverDirection};

const DRBD_UPGRADE_PLAYBOOK: &str = "upgrade-drbd";
/// Maximum number of rounds: backup, standby, switchover, the other master and a final check,
/// doubled to allow for changes in the meantime.
const MAX_ROUNDS: usize = 10;

/// Runs `mfsctl upgrade drbd`: switches both masters to the installed DRBD 9 module, with one
/// switchover in between. Rejects `--to-version`.
pub fn run_upgrade_drbd(context: &CommandContext, args: &UpgradeArgs) -> Result<()> {
    if args.to_version.is_some() {
        return Err(Error::input(
            "--to-version: the version of DRBD is determined by the packages that you installed on \
             the masters",
        ));
    }
    let mut changed = false;
    run_drbd_upgrade_rounds(context, args, &mut changed)
        .map_err(|e| if changed { reword_after_partial_upgrade(e) } else { e })
}

/// Repeatedly observes the masters and performs the next step of the DRBD upgrade, so that an
/// interrupted upgrade resumes at any point. Sets `changed` before the first change.
fn run_drbd_upgrade_rounds(
    context: &CommandContext,
    args: &UpgradeArgs,
    changed: &mut bool,
) -> Result<()> {
    let cluster = &context.load_cluster()?;
    let preflight_checks = playbook::load_embedded_playbook(DRBD_UPGRADE_PLAYBOOK)?.gates;
    let mut confirmed = false;
    let mut backed_up = false;
    for _ in 0..MAX_ROUNDS {
        let mut operation = Operation::new(context, cluster)?;
        let snapshot = lock_and_take_snapshot(&mut operation, "upgrade drbd", args.dry_run)?;
        let direction = SwitchoverDirection::from_active(cluster, &snapshot.state);
        let versions = check_drbd_module_versions(direction, &snapshot.state)?;
        let is_due = |node: &Node| {
            facts_of(&snapshot.state, &node.name)
                .is_some_and(|facts| drbd::is_conversion_due(cluster, facts))
        };
        if !is_due(direction.to) && !is_due(direction.from) {
            context.record_nothing_to_do();
            let result = if *changed { "done" } else { "nothing to do" };
            return print_drbd_upgrade_result(context, cluster, &versions, result);
        }

        let preflight = direction.run_preflight_checks(&preflight_checks, &snapshot);
        let job = if is_due(direction.to) {
            Some(plan_standby_conversion(direction, snapshot.state.clone())?)
        } else {
            None
        };

        if !confirmed {
            print_preflight_results(&operation, &preflight);
        }
        ensure_preflight_passed(&operation, &preflight, &[])?;
        if let Some(job) = &job {
            ensure_no_refused_or_unknown_hosts(&operation, &[&job.plan])?;
        }
        if args.dry_run {
            let steps = &format_drbd_upgrade_prompt(direction);
            report::print_message(steps);
            report::record_planned_steps(steps);
            return job.map_or(Ok(()), |job| report_partial_dry_run(&operation, &job.plan, false));
        }

        if !confirmed {
            operation.confirm(args.yes, &format_drbd_upgrade_prompt(direction))?;
            confirmed = true;
        }
        if !backed_up {
            back_up_before_upgrade(operation, args, None, "")?;
            backed_up = true;
            continue;
        }

        *changed = true;
        let Some(job) = job else {
            // The switchover takes the operator lock for itself.
            drop(operation);
            switchover::perform_nested_switchover(
                context,
                "upgrade drbd",
                direction.to,
                &[],
                args.warm_wait,
            )?;
            continue;
        };

        convert_standby(&mut operation, direction, job)?;
    }

    Err(halted_upgrade_error(
        "DRBD is not upgraded, although every step was done: `mfsctl status` shows what is wrong"
            .to_owned(),
    ))
}

/// Plans the conversion of the standby's DRBD.
fn plan_standby_conversion<'a>(
    direction: SwitchoverDirection<'a>,
    state: ClusterState,
) -> Result<PlaybookJob<'a>> {
    let scope = PlanScope::for_hosts([direction.to.name.clone()], &[]);
    PlaybookJob::new(DRBD_UPGRADE_PLAYBOOK, direction.cluster, scope, RunOptions::default(), state)
}

/// Applies and journals the conversion of the standby, and fails if it has stopped.
fn convert_standby(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    job: PlaybookJob,
) -> Result<()> {
    operation.journal_start()?;
    let results = operation.converge(job)?;
    operation.journal_end(&results);

    let stopped = run::format_stop_reasons(&results);
    if !stopped.is_empty() {
        let message = format!("{}\n  {} still serves", stopped.join("\n"), direction.from.name);
        return Err(halted_upgrade_error(operation.masker.mask(&message)));
    }
    Ok(())
}

/// Returns the version of the loaded DRBD module on each master, the active one first. Refuses
/// unless both are reachable, have DRBD 9 installed, and can replicate with each other.
///
/// A master that was rebooted during the upgrade without DRBD 9 on disk would come back with 8.4,
/// and lack what was written since.
fn check_drbd_module_versions(
    direction: SwitchoverDirection,
    state: &ClusterState,
) -> Result<[String; 2]> {
    let versions_of = |node: &Node| {
        let facts = facts_of(state, &node.name).ok_or_else(|| {
            Error::refused(format!("{}: {}", node.name, survey_failure_reason(state, &node.name)))
                .hint("both masters must be reachable")
        })?;
        let version = facts.drbd.installed_version().unwrap_or("none");
        if !version.starts_with("9.") {
            return Err(Error::refused(format!(
                "the DRBD module installed on {} is {version}, not 9",
                node.name
            ))
            .hint(
                "install the module of DRBD 9 and its drbd-utils on both masters, and reboot \
                 neither: see `mfsctl docs drbd 8.4 to 9`",
            ));
        }
        Ok([facts.drbd.module_version(), Some(version)])
    };

    let both = [
        (direction.from.name.as_str(), versions_of(direction.from)?),
        (direction.to.name.as_str(), versions_of(direction.to)?),
    ];
    if let Some(message) = describe_incompatibility(both) {
        return Err(Error::refused(message).hint(INCOMPATIBILITY_REMEDY));
    }
    Ok(both.map(|(_, [loaded, _])| loaded.unwrap_or_default().to_owned()))
}

/// Formats the confirmation prompt, which explains the order of the upgrade and that no failover is
/// possible during each resync.
fn format_drbd_upgrade_prompt(direction: SwitchoverDirection) -> String {
    format!(
        "each master, {} first, discards its copy of the metadata volume and resyncs it for DRBD 9 \
         (at most {} per second): no failover is possible during a resync. In between, {0} takes \
         over from {2}",
        direction.to.name, direction.cluster.drbd.resync_rate, direction.from.name
    )
}

/// Prints the result of the DRBD upgrade and the version that the masters run.
fn print_drbd_upgrade_result(
    context: &CommandContext,
    cluster: &Cluster,
    versions: &[String; 2],
    result_name: &str,
) -> Result<()> {
    if context.is_json() {
        report::print_json(&json!({ "result": result_name, "drbd": versions }));
    }
    let names: Vec<&str> = cluster.masters().iter().map(|node| node.name.as_str()).collect();
    report::print_message(&format!(
        "{result_name}: DRBD {} runs on {}",
        versions[0],
        names.join(" and ")
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::StepFixture;

    #[test]
    fn upgrade_is_refused_with_an_incompatible_module() {
        let check_with = |installed: &str| {
            let mut world = StepFixture::new();
            for node in ["node1", "node2"] {
                let drbd = &mut world.facts_mut(node).drbd;
                drbd.status.version = Some("8.4.11".to_owned());
                drbd.module_on_disk = Some(installed.to_owned());
            }
            check_drbd_module_versions(
                SwitchoverDirection::from_active(&world.cluster, &world.state),
                &world.state,
            )
            .map_err(|error| error.message())
        };

        assert!(check_with("9.1.8").is_ok());
        assert!(
            check_with("9.1.7")
                .unwrap_err()
                .contains("DRBD 8.4.11 on node1 and 9.1.7 on node2 do not replicate")
        );
        assert!(check_with("8.4.11").unwrap_err().contains("is 8.4.11, not 9"));
    }
}

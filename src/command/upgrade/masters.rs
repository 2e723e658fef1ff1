//! Upgrades the master pair: downloads the packages, backs up the metadata, upgrades the standby,
//! switches over, and upgrades the other master. The entry point is [`upgrade_masters`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::state::{RoleUpgrade, UpgradeState, apply_plan_to_node};
use super::{UpgradeArgs, UpgradeJob, halted_upgrade_error, reword_after_partial_upgrade};
use crate::engine::history;
use crate::engine::interrupt::InterruptFlag;
use crate::engine::run::HostResult;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::fact::{capability, release};
use crate::health::preflight::{CheckResult, PreflightCheck};
use crate::health::upgrade::{self, UpgradePart};
use crate::inventory::model::Node;
use crate::playbook::{self, Playbook, PlaybookStage, StageSelector};
use crate::report;
use crate::report::backup::render_backup_summary;
use crate::workflow::backup;
use crate::workflow::change::ensure_preflight_passed;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::{self, SwitchoverDirection};

/// Preflight checks that the switchover of an upgrade skips, because the masters' versions differ
/// on purpose.
const SKIPPED_SWITCHOVER_CHECKS: &[PreflightCheck] = &[PreflightCheck::SameVersions];
/// Maximum number of rounds: download, backup, standby, switchover and the other master, doubled to
/// allow for changes in the meantime.
const MAX_ROUNDS: usize = 10;

/// Upgrades both masters, the standby first, with a switchover in between. After a partial upgrade,
/// the error states whether the cluster is left without a usable standby.
pub fn upgrade_masters(job: UpgradeJob) -> Result<()> {
    let mut changed = false;
    let mut outdated_standby = None;
    let result = run_master_upgrade_rounds(job, &mut changed, &mut outdated_standby)
        .map_err(|e| if changed { reword_after_partial_upgrade(e) } else { e });
    result.map_err(|e| match &outdated_standby {
        Some((node, version)) => add_no_standby_warning(e, node, version),
        None => e,
    })
}

/// Adds to `error` that `node` cannot take over until it has `version`, and how to continue. It
/// applies when the upgrade halts while only the other master can read the metadata.
fn add_no_standby_warning(error: Error, node: &str, version: &str) -> Error {
    let version = release::upstream_version(version);
    error
        .with_details(&format!("\n  {node} cannot take over until it has MooseFS {version} too"))
        .hint(format!(
            "there is no standby until then: continue with `mfsctl upgrade masters --to-version \
             {version}`"
        ))
}

/// Repeatedly observes the masters and performs the next step of their upgrade, so that an
/// interrupted upgrade resumes at any point.
///
/// Sets `changed` once a master has been changed. While one master can no longer read the metadata,
/// `outdated_standby` holds its name and the version that it needs.
fn run_master_upgrade_rounds(
    job: UpgradeJob,
    changed: &mut bool,
    outdated_standby: &mut Option<(String, String)>,
) -> Result<()> {
    let UpgradeJob { args, playbook, confirmed_version, operation, .. } = job;
    let context = operation.context;
    let cluster = operation.cluster;
    drop(operation);

    let mut downloaded = false;
    let mut backed_up = false;
    let mut had_work = false;
    for _ in 0..MAX_ROUNDS {
        // An operation holds the operator lock only once, so each round creates a new one.
        let mut operation = Operation::new(context, cluster)?;
        let state = UpgradeState::observe(&mut operation, Some("upgrade masters"), false)?;
        let role_upgrade = state.remaining_upgrade(
            cluster,
            UpgradePart::Masters,
            confirmed_version,
            args.stop_within,
        )?;

        if role_upgrade.is_done() {
            if had_work {
                upgrade_web_monitor(&mut operation, playbook, &state, &role_upgrade)?;
                run_site_hooks(&mut operation, playbook, &state, &role_upgrade)?;
            }
            return Ok(());
        }

        let preflight = state.evaluate_preflight(cluster, &role_upgrade, false, args.accept_goal_1);
        ensure_preflight_passed(&operation, &preflight, &[])?;
        had_work = true;

        let direction = SwitchoverDirection::from_active(cluster, &state.snapshot.state);
        let active = direction.from;
        let standby = direction.to;
        let needs_switchover = role_upgrade.replaces_master(&active.name);
        if needs_switchover {
            let switchover_preflight = evaluate_switchover_preflight(direction, &state)?;
            ensure_preflight_passed(&operation, &switchover_preflight, &[])?;
        }

        if needs_switchover && !downloaded && role_upgrade.needs_packages() {
            download_master_packages(&mut operation, playbook, &state, &role_upgrade, active)?;
            downloaded = true;
            ensure_not_interrupted(&operation.interrupt)?;
            // Observe again, because the next plan must reflect the current state of the
            // repositories.
            continue;
        }

        if needs_switchover && !backed_up {
            let incompatible_version =
                state.version_without_rollback(cluster, &role_upgrade.version);
            back_up_before_upgrade(
                operation,
                args,
                incompatible_version.as_deref(),
                &role_upgrade.version,
            )?;
            backed_up = true;
            continue;
        }

        let old_cannot_take_over = upgrade::find_incompatible_master_version(
            capability::can_take_over_from,
            cluster,
            &state.releases,
            &role_upgrade.version,
        )
        .is_some();
        if old_cannot_take_over && !needs_switchover {
            *outdated_standby = Some((standby.name.clone(), role_upgrade.version.clone()));
        }

        let is_remaining = |node: &Node| role_upgrade.remaining_nodes.contains(&node.name);
        let node = if is_remaining(standby) {
            standby
        } else if !needs_switchover && is_remaining(active) {
            active
        } else {
            ensure_not_interrupted(&operation.interrupt)?;
            let result = switch_to_upgraded_standby(operation, args, standby);
            // `Incomplete` means that the standby has taken over, but with problems.
            let has_moved =
                matches!(&result, Ok(()) | Err(Error { kind: ErrorKind::Incomplete, .. }));
            if old_cannot_take_over && has_moved {
                *outdated_standby = Some((active.name.clone(), role_upgrade.version.clone()));
            }
            result?;
            *changed = true;
            continue;
        };

        operation.journal_start()?;
        *changed = true;
        install_master_packages(&mut operation, playbook, &state, &role_upgrade, node, active)?;
        *outdated_standby = None;
        if needs_switchover {
            ensure_not_interrupted(&operation.interrupt)?;
        }
    }

    Err(halted_upgrade_error(
        "not all masters are upgraded, although every step was done: `mfsctl upgrade masters \
         --dry-run` shows what is left"
            .to_owned(),
    ))
}

/// Upgrades the packages on `node`, and journals the end of the run that the caller has begun.
fn install_master_packages(
    operation: &mut Operation,
    playbook: &Playbook,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
    node: &Node,
    active: &Node,
) -> Result<()> {
    let plan = role_upgrade.plan_for_nodes(
        playbook,
        operation.cluster,
        &state.snapshot.state,
        std::slice::from_ref(&node.name),
        |s| !s.steps.is_empty(),
    )?;

    let outcome = apply_plan_to_node(operation, &plan, &node.name);
    let done = outcome.clone().unwrap_or_default();
    let results = BTreeMap::from([(node.name.clone(), HostResult::done(done))]);
    operation.journal_end_as(RunResult::from_success(outcome.is_ok()), &results);

    outcome.map_err(|e| {
        halted_upgrade_error(format!("{}: {e}\n  {} still serves", node.name, active.name))
    })?;
    operation
        .monitor
        .print_note(&format!("{}: installed the packages of {}", node.name, role_upgrade.version));
    Ok(())
}

/// Releases the operator lock and moves the service to `standby`.
fn switch_to_upgraded_standby(
    operation: Operation,
    args: &UpgradeArgs,
    standby: &Node,
) -> Result<()> {
    let context = operation.context;
    operation.monitor.print_note(&format!("{} takes over with the new version", standby.name));

    // The switchover takes the operator lock for itself.
    drop(operation);
    switchover::perform_nested_switchover(
        context,
        "upgrade masters",
        standby,
        SKIPPED_SWITCHOVER_CHECKS,
        args.warm_wait,
    )
}

/// Returns an error if the operator has interrupted. It must be called before an operation is
/// dropped on the way to the switchover, because the next operation does not see an earlier Ctrl-C.
fn ensure_not_interrupted(interrupt: &InterruptFlag) -> Result<()> {
    if interrupt.is_requested() {
        Err(halted_upgrade_error("stopped by the operator before the switchover".to_owned()))
    } else {
        Ok(())
    }
}

/// Drops `operation` to release the operator lock, and runs `task`, which takes minutes during
/// which nothing would keep the lock alive. The next round takes the lock again.
///
/// Fails if the operator interrupts before or during the task.
fn run_without_lock(operation: Operation, task: impl FnOnce() -> Result<()>) -> Result<()> {
    let interrupt = operation.interrupt.clone();
    ensure_not_interrupted(&interrupt)?;
    drop(operation);
    task()?;
    // A Ctrl-C that came too late to stop the task must stop what follows.
    ensure_not_interrupted(&interrupt)
}

/// Returns a copy of `playbook` whose only stage runs `step` on the masters.
fn single_step_playbook(playbook: &Playbook, id: &str, title: &str, step: &str) -> Playbook {
    let id = id.to_owned();
    let title = title.to_owned();
    let steps = vec![step.to_owned()];
    Playbook {
        stages: vec![PlaybookStage {
            id,
            title,
            on: StageSelector::Masters,
            steps,
            ..PlaybookStage::default()
        }],
        ..playbook.clone()
    }
}

/// Downloads the new packages into the package cache of each remaining master, before any is
/// installed. Once MooseFS 4 has saved the metadata, a master that cannot get them is useless as a
/// standby.
fn download_master_packages(
    operation: &mut Operation,
    playbook: &Playbook,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
    active: &Node,
) -> Result<()> {
    let step_playbook = single_step_playbook(
        playbook,
        "download",
        "The new packages are downloaded",
        "upgrade-master-download",
    );
    let plan = role_upgrade.plan_for_nodes(
        &step_playbook,
        operation.cluster,
        &state.snapshot.state,
        &role_upgrade.remaining_nodes,
        |_| true,
    )?;

    operation.journal_start()?;
    let mut results = BTreeMap::new();
    let outcome: std::result::Result<(), String> =
        role_upgrade.remaining_nodes.iter().try_for_each(|name| {
            let done =
                apply_plan_to_node(operation, &plan, name).map_err(|e| format!("{name}: {e}"))?;
            results.insert(name.clone(), HostResult::done(done));
            Ok(())
        });

    operation.journal_end_as(RunResult::from_success(outcome.is_ok()), &results);
    outcome.map_err(|e| {
        halted_upgrade_error(format!(
            "{e}\n  nothing was installed, {} serves as before",
            active.name
        ))
    })
}

/// Evaluates the preflight checks of the switchover that the upgrade will need, so that it can be
/// refused before the first package is installed.
fn evaluate_switchover_preflight(
    direction: SwitchoverDirection,
    state: &UpgradeState,
) -> Result<Vec<CheckResult>> {
    let mut checks = playbook::load_embedded_playbook("failover")?.gates;
    checks.retain(|name| !SKIPPED_SWITCHOVER_CHECKS.contains(name));
    Ok(direction.run_preflight_checks(&checks, &state.snapshot))
}

/// Returns the directory for the metadata backup before an upgrade: `base_dir`, or by default one
/// in mfsctl's state directory.
///
/// `incompatible_version` is set if the current release cannot read the metadata after the upgrade.
/// The backup then gets its own `before-moosefs-VERSION` directory, so that no `--keep-last` prunes
/// it. A new release line is named by its major version only.
fn upgrade_backup_directory(
    base_dir: Option<&Path>,
    incompatible_version: Option<&str>,
    new_version: &str,
) -> Result<PathBuf> {
    let new_version = release::upstream_version(new_version);
    let dedicated_name = incompatible_version.map(|incompatible_version| {
        let name = if upgrade::release_line_of(incompatible_version)
            == upgrade::release_line_of(new_version)
        {
            new_version
        } else {
            new_version.split('.').next().unwrap_or(new_version)
        };
        format!("before-moosefs-{name}")
    });

    Ok(match (base_dir, dedicated_name) {
        (Some(dir), Some(dedicated_name)) => dir.join(dedicated_name),
        (Some(dir), None) => dir.to_owned(),
        (None, dedicated_name) => history::state_dir()
            .map_err(Error::failed)?
            .join(dedicated_name.as_deref().unwrap_or("backups")),
    })
}

/// Releases the operator lock by dropping `operation`, and backs up the metadata to this machine.
/// The versions select the directory, as in [`upgrade_backup_directory`].
pub(super) fn back_up_before_upgrade(
    operation: Operation,
    args: &UpgradeArgs,
    incompatible_version: Option<&str>,
    new_version: &str,
) -> Result<()> {
    let context = operation.context;
    operation.monitor.print_note("the metadata is backed up first");
    let request = backup::BackupRequest {
        to: upgrade_backup_directory(args.backup_to.as_deref(), incompatible_version, new_version)?,
        from: None,
        keep: None,
        quiet: false,
    };
    run_without_lock(operation, || {
        let cluster = context.load_cluster()?;
        let outcome = backup::create_backup(context, &cluster, &request).and_then(|backup| {
            if !context.is_json() {
                report::print_data(&render_backup_summary(&backup.summary()));
            }
            backup.ensure_sound()
        });
        outcome.map_err(|e| {
            let hint = "this backup may be the only way back, so nothing starts without it; choose \
                        another directory with --backup-to";
            Error::new(e.kind, "nothing was upgraded").with_cause(e).hint(hint)
        })
    })
}

/// Makes the web monitor run the new program on both masters; a failure on a node is only reported.
/// `state` must be from after the installation, because the monitor's package may have a new name.
fn upgrade_web_monitor(
    operation: &mut Operation,
    playbook: &Playbook,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
) -> Result<()> {
    let cluster = operation.cluster;
    let step_playbook = single_step_playbook(
        playbook,
        "monitor",
        "The web monitor runs the new version",
        "upgrade-monitor",
    );
    let names: Vec<String> =
        cluster.nodes_with_role(UpgradePart::Masters.role()).map(|n| n.name.clone()).collect();
    let plan = role_upgrade.plan_for_nodes(
        &step_playbook,
        cluster,
        &state.snapshot.state,
        &names,
        |_| true,
    )?;

    for name in &names {
        // The file system works without the web monitor.
        if let Err(reason) = apply_plan_to_node(operation, &plan, name) {
            operation.monitor.print_note(&format!(
                "{name}: the web monitor does not run yet, `mfsctl provision` repairs it: {reason}"
            ));
        }
    }
    Ok(())
}

/// Runs the stages that the site added to the upgrade playbook, on both masters.
fn run_site_hooks(
    operation: &mut Operation,
    playbook: &Playbook,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
) -> Result<()> {
    let cluster = operation.cluster;
    if playbook.stages.iter().all(|s| !s.steps.is_empty()) {
        return Ok(());
    }
    let names: Vec<String> =
        cluster.nodes_with_role(UpgradePart::Masters.role()).map(|n| n.name.clone()).collect();
    let plan =
        role_upgrade.plan_for_nodes(playbook, cluster, &state.snapshot.state, &names, |s| {
            s.steps.is_empty()
        })?;
    for name in &names {
        apply_plan_to_node(operation, &plan, name)
            .map_err(|e| halted_upgrade_error(format!("{name}: {e}")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::workflow::testing::fake_operation;

    #[test]
    fn a_ctrl_c_at_the_end_of_the_backup_ends_the_upgrade() {
        for pressed in [false, true] {
            let operation = fake_operation(&FakeConnector::new());
            let interrupt = operation.interrupt.clone();
            let ended = run_without_lock(operation, || {
                if pressed {
                    interrupt.request();
                }
                Ok(())
            });
            assert_eq!(ended.is_err(), pressed);
        }
    }

    #[test]
    fn halt_after_the_switchover_warns_of_the_missing_standby() {
        let error = add_no_standby_warning(
            halted_upgrade_error("node1: no mirror\n  node2 still serves".to_owned()),
            "node1",
            "4.59.2-1",
        );
        assert_eq!(
            error.message(),
            "node1: no mirror\n  node2 still serves\n  node1 cannot take over until it has MooseFS \
             4.59.2 too"
        );
        assert!(
            error.hints[1].ends_with("`mfsctl upgrade masters --to-version 4.59.2`"),
            "{:?}",
            error.hints
        );
    }

    #[test]
    fn backup_before_an_irreversible_upgrade_has_its_own_directory() {
        let to = Path::new("/backup/mfs");
        let dir = |old, new| upgrade_backup_directory(Some(to), old, new).unwrap();
        assert_eq!(dir(Some("3.0.117"), "4.59.2-1"), to.join("before-moosefs-4"));
        assert_eq!(dir(Some("3.0.97"), "3.0.118-1.rhsystemd"), to.join("before-moosefs-3.0.118"));
        assert_eq!(dir(None, "3.0.118-1"), to);
    }
}

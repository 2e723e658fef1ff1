//! Enables and starts the HA agent and keepalived in an order that does not move the service: a
//! master that already serves is confirmed in its role, not demoted. The entry point is
//! [`plan_ha_units`].

use std::time::Duration;

use agent_status::legacy::INITIAL_SYNC_MESSAGE;
use agent_status::{StatusCode, UnhealthyReason};
use node_files::ha;

use super::settings::election_seconds;
use crate::fact::{HostFacts, adoption};
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::Cluster;
use crate::step::moosefs::daemon;
use crate::step::rollback;
use crate::step::storage::drbd;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView, is_primary};

/// Enables DRBD and further units at boot, in one command because each `systemctl enable` makes
/// systemd reload all unit files. `$1` is DRBD's target, `$2` is the unit that activates the
/// volume, and the other units follow.
///
/// drbd-utils 9 provides `drbd@RESOURCE.target`, while older versions have only `drbd.service`. The
/// script distinguishes them on the node, which may get the package in this very run.
/// `drbd.service` started every resource, so other resources get their targets too when it is
/// disabled. From 9.31 on the target is part of `drbd-configured.target`, which the packages for
/// Enterprise Linux leave disabled.
///
/// DRBD's units are also started, because only active units are stopped at shutdown. DRBD then
/// disconnects cleanly, and the peer needs no votes to continue. `drbd.service` brings up all
/// resources at once, so if there are others, its start is left to the next boot.
///
/// Links for SysV scripts are skipped. On Debian they take longer than all the rest, and systemd
/// ignores them where units exist.
const ENABLE_UNITS_SCRIPT: &str = include_str!("units/enable.sh").trim_ascii_end();
/// Shell check that succeeds if the HA agent's health file `$1` reports this node as healthy, and
/// otherwise prints the reason. `$2` is the status code of a reason to tolerate, and `$3` is the
/// message by which released nodes, which write no codes, report that reason.
///
/// A code counts only together with the current message, because after a downgrade the file of
/// codes is stale.
const HEALTHY_CHECK: &str = include_str!("units/check-healthy.sh").trim_ascii_end();
/// Timeout for the standby to see the active master serve. It is short, because the previous stage
/// has already seen that master serve.
const ACTIVE_VISIBLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Plans the step `ha-units`, which enables DRBD, the HA agent and keepalived at boot, and starts,
/// restarts or reloads the latter two as needed. It first stops daemons that were started outside
/// their units.
pub fn plan_ha_units(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let facts = view.facts;
    let cluster = view.cluster;
    daemon::refusal_if_masked(view, ha_layout::KEEPALIVED_UNIT).map_or(Ok(()), Err)?;

    let needs_reformat = |facts| adoption::needs_reformat(facts, &cluster.mount_point);
    if view.options.adopting && view.master_facts().any(needs_reformat) {
        return Ok(StepOutcome::Unchanged(
            "the HA agent starts when the volume has XFS".to_owned(),
        ));
    }

    // During an adoption, an earlier step stops the existing keepalived, however it was started.
    let stopped_by_adoption =
        view.options.adopting && adoption::has_unmanaged_keepalived(view.facts);
    let stop_stray = if stopped_by_adoption { None } else { stop_stray_keepalived(view)? };
    let mut actions: Vec<HostAction> = stop_stray_master(view).into_iter().collect();
    if !is_drbd_enabled_at_boot(cluster, facts) {
        // Enabling DRBD's units also starts them.
        rollback::refuse_if_rolled_back(&view.node.name, facts)?;
    }

    actions.extend(enable_at_boot_action(cluster, facts));
    let needs_restart = |unit: &&str| {
        !facts.units.get(unit).is_active()
            || view.pending_markers.contains(ha_layout::HA_RESTART_MARKER)
    };
    let to_restart: Vec<&str> =
        [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT].into_iter().filter(needs_restart).collect();

    // The HA agent learns a new client port here, before mfsmaster opens it. Until then it waits as
    // during a start, which counts as healthy. In the opposite order the old agent would miss the
    // old port, and the service would move.
    if !to_restart.is_empty() {
        let unit_labels: Vec<&str> = to_restart
            .iter()
            .map(|unit| if *unit == ha_layout::HA_UNIT { "worker" } else { "agent" })
            .collect();
        let argv = ["systemctl", "restart"].into_iter().chain(to_restart);
        actions.push(HostAction::run(format!("start the HA {}", unit_labels.join(" and ")), argv));
    }

    if view.pending_markers.contains(ha_layout::HA_RESTART_MARKER)
        && let Some(last) = actions.last_mut()
    {
        last.cleared_markers.push(ha_layout::HA_RESTART_MARKER.to_owned());
    }

    push_keepalived_actions(view, stopped_by_adoption, stop_stray, &mut actions);
    Ok(StepOutcome::from_actions(actions, "all running and enabled at boot"))
}

/// Plans the step `keepalived-reload`, which reloads a running keepalived whose configuration has
/// changed.
///
/// The step has its own stage, so that both masters reload at the same moment. With different
/// passwords or intervals they ignore each other's adverts, and the standby elects itself after
/// three intervals.
pub fn plan_keepalived_reload(view: &StepView) -> StepOutcome {
    if view.facts.units.get(ha_layout::KEEPALIVED_UNIT).is_active()
        && view.pending_markers.contains(ha_layout::KEEPALIVED_RELOAD_MARKER)
    {
        return StepOutcome::Actions(vec![reload_keepalived_action(view)]);
    }
    StepOutcome::Unchanged("keepalived has read its configuration".to_owned())
}

/// Returns the action that reloads keepalived through `mfs-ha`, so that the active master keeps
/// serving meanwhile.
fn reload_keepalived_action(view: &StepView) -> HostAction {
    let serving_note = if view.is_active() { ", and keep serving meanwhile" } else { "" };
    let reload = HostAction::run(
        format!("reload keepalived's configuration{serving_note}"),
        [ha_layout::HA_SCRIPT, "reload-keepalived"],
    );
    // On the active master the command waits until the node is elected again.
    reload
        .with_timeout(Duration::from_secs((election_seconds(view.cluster) + 60).max(120)))
        .clears_marker(ha_layout::KEEPALIVED_RELOAD_MARKER)
}

/// Returns the action that enables DRBD, the HA agent and keepalived at boot, or `None` if all are
/// enabled.
fn enable_at_boot_action(cluster: &Cluster, facts: &HostFacts) -> Option<HostAction> {
    let is_disabled = |unit: &&str| !facts.units.get(unit).is_enabled();
    let units: Vec<&str> =
        [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT]
            .into_iter()
            .filter(is_disabled)
            .collect();
    if is_drbd_enabled_at_boot(cluster, facts) {
        let enable = || {
            HostAction::run(
                format!("start {} at boot", units.join(", ")),
                ["systemctl", "enable"].into_iter().chain(units.clone()),
            )
        };
        return (!units.is_empty()).then(enable);
    }

    let drbd = [ha_layout::drbd_target_unit(cluster), ha_layout::drbd_lvchange_unit(cluster)];
    let argv = ["sh", "-c", ENABLE_UNITS_SCRIPT, "mfsctl"]
        .into_iter()
        .chain(drbd.iter().map(String::as_str))
        .chain(units.iter().copied());
    let title = ["DRBD"].into_iter().chain(units.iter().copied()).collect::<Vec<_>>().join(", ");
    Some(
        rollback::unless_rolled_back(HostAction::run(format!("start {title} at boot"), argv))
            .with_timeout(Duration::from_secs(180)),
    )
}

/// Returns whether DRBD starts at boot as intended: through the resource's target, with
/// `drbd.service` disabled, or through `drbd.service` where there is no such target.
fn is_drbd_enabled_at_boot(cluster: &Cluster, facts: &HostFacts) -> bool {
    let target = facts.units.get(&ha_layout::drbd_target_unit(cluster));
    let lvchange = facts.units.get(&ha_layout::drbd_lvchange_unit(cluster));
    let legacy_service = facts.units.get(ha_layout::DRBD_UNIT);
    let parent_target = facts.units.get(ha_layout::DRBD_CONFIGURED);
    let is_pulled_in = !parent_target.exists() || parent_target.is_enabled();
    if target.exists() {
        target.is_enabled() && is_pulled_in && lvchange.is_enabled() && !legacy_service.is_enabled()
    } else {
        legacy_service.is_enabled()
    }
}

/// Returns the action that stops a manually started mfsmaster on the standby, or `None` if there is
/// none or this node is Primary. Such a process has no volume, and occupies the ports that a
/// promotion needs.
fn stop_stray_master(view: &StepView) -> Option<HostAction> {
    if is_primary(view.cluster, view.state, &view.node.name) {
        return None;
    }
    let not_mounted = ["sh", "-c", r#"! mountpoint -q "$1""#, "mfsctl", &view.cluster.mount_point];
    daemon::stop_stray_daemon_action(view, ha_layout::MASTER_UNIT)
        .map(|action| action.only_if("the metadata volume is not mounted here", not_mounted))
}

/// Returns the action that stops a keepalived that was started outside its unit, or `None` if there
/// is none.
///
/// # Errors
/// Refuses on the serving master, which would step down when its keepalived ends. It needs a
/// switchover first.
pub fn stop_stray_keepalived(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let Some(process) = view.facts.moosefs.process_blocking_unit(
        ha_layout::KEEPALIVED_UNIT,
        &view.facts.units.get(ha_layout::KEEPALIVED_UNIT),
    ) else {
        return Ok(None);
    };

    if is_primary(view.cluster, view.state, &view.node.name)
        && view.facts.moosefs.is_running("mfsmaster")
    {
        return Err(StepRefusal {
            found: format!(
                "keepalived on {} was started by hand (process {}), outside its unit: when it \
                 stops, the cluster fails over to the other master",
                view.node.name, process.pid
            ),
            fix: "run `mfsctl switchover` first: then nothing depends on that process, and it can \
                  be replaced"
                .to_owned(),
        });
    }
    Ok(daemon::stop_stray_daemon_action(view, ha_layout::KEEPALIVED_UNIT))
}

/// Appends the actions that start keepalived once the node is healthy, or that reload it if it is
/// running and its configuration has changed. `stop_stray` is run before the start.
fn push_keepalived_actions(
    view: &StepView,
    stopped_by_adoption: bool,
    stop_stray: Option<HostAction>,
    actions: &mut Vec<HostAction>,
) {
    let unit = view.facts.units.get(ha_layout::KEEPALIVED_UNIT);
    let changed = view.pending_markers.contains(ha_layout::KEEPALIVED_RELOAD_MARKER);
    if stopped_by_adoption || !unit.is_active() || stop_stray.is_some() {
        actions.extend(stop_stray);
        // keepalived always starts as backup. The master with the mounted volume starts first, and
        // is elected because it is alone. The standby joins once the service answers.
        if !view.is_active() {
            let serving = [ha_layout::HA_SCRIPT, "wait-serving", "5"];
            actions.push(HostAction::poll(
                "wait until the active master serves",
                serving,
                Duration::from_millis(100),
                ACTIVE_VISIBLE_TIMEOUT,
            ));
        }

        actions.push(wait_until_healthy(!view.is_active()));
        actions.push(
            HostAction::run("start keepalived", ["systemctl", "start", ha_layout::KEEPALIVED_UNIT])
                .clears_marker(ha_layout::KEEPALIVED_RELOAD_MARKER),
        );
    } else if changed {
        actions.push(reload_keepalived_action(view));
    }
}

/// Returns an action that waits until the HA agent reports this node as healthy. With
/// `tolerate_resync`, a node that is unhealthy only because its disk is inconsistent passes too.
///
/// On an unhealthy node keepalived would start in the fault state, which makes the node step down.
/// A standby has nothing to release, and one that is still resyncing leaves the fault state by
/// itself when it has all data, even if mfsctl no longer waits.
fn wait_until_healthy(tolerate_resync: bool) -> HostAction {
    let (code, legacy_message) = if tolerate_resync {
        (UnhealthyReason::DiskInconsistent.token(), INITIAL_SYNC_MESSAGE)
    } else {
        ("", "")
    };
    let check = ["sh", "-c", HEALTHY_CHECK, "mfsctl", ha::HEALTH.path, code, legacy_message];
    HostAction::poll(
        "wait until the HA agent reports this node as healthy",
        check,
        Duration::from_secs(1),
        Duration::from_secs(120),
    )
}

/// Plans the step `standby-ready`, which waits until a resyncing standby has all data and is
/// reported as healthy.
pub fn plan_standby_ready(view: &StepView) -> StepOutcome {
    let waits = drbd::wait_until_standby_synced(view)
        .map(|wait_for_resync| vec![wait_for_resync, wait_until_healthy(false)]);
    StepOutcome::from_actions(waits.unwrap_or_default(), "this node has all data")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::FakeNodeDir;
    use crate::step::testing::{action_argv, run_locally};

    #[test]
    fn a_resync_is_recognized_by_its_code_and_by_its_message_only_without_one() {
        for (why, codes, is_resync) in [
            ("any other wording", Some("disk-inconsistent any other wording\n"), true),
            (INITIAL_SYNC_MESSAGE, Some("no-quorum the disk is Inconsistent\n"), false),
            (INITIAL_SYNC_MESSAGE, None, true),
            (INITIAL_SYNC_MESSAGE, Some("no-quorum an earlier message\n"), true),
            ("replication is StandAlone", Some("disk-inconsistent an earlier message\n"), false),
            ("replication is StandAlone", None, false),
            ("", Some("\n"), false),
        ] {
            let dir = FakeNodeDir::with_files(&[("health", "1\n"), ("why", &format!("{why}\n"))]);
            codes.into_iter().for_each(|codes| dir.write("why.codes", codes));
            let passes = |tolerate_resync| {
                let redirect =
                    |word: &String| word.replace(ha::HEALTH.path, &dir.path_of("health"));
                run_locally(
                    &action_argv(&wait_until_healthy(tolerate_resync))
                        .iter()
                        .map(redirect)
                        .collect::<Vec<_>>(),
                )
                .status
                .success()
            };
            assert_eq!((passes(true), passes(false)), (is_resync, false), "{why}, {codes:?}");

            dir.write("health", "0\n");
            assert!(passes(true) && passes(false));
        }
    }
}

//! Ensures that the active master serves at the virtual IP with the configuration that is on its
//! disk. The entry point is [`plan_master_serving`].

use moosefs::metadata::estimate_restart_seconds;

use crate::fact::{capability, ha_agent};
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs::{EXPORTS_CFG, port_for_chunkservers};
use crate::step::ha_agent::{
    MASTER_RESTART_TIMEOUT, refuse_unrequested_upgrade, wait_until_any_master_serves,
};
use crate::step::moosefs::daemon::script_command;
use crate::step::{ActionImpact, HostAction, StepOutcome, StepRefusal, StepView};

const RELOAD_EXPORTS_SCRIPT: &str = concat!(
    include_str!("../../../../playbooks/files/replace.sh"),
    include_str!("../../../../playbooks/files/mfs-reload-exports.sh")
);
/// Shell check that waits for a restart in progress, and then succeeds if the marker file `$1`
/// still exists.
///
/// A restart continues after the connection is lost, for as long as the metadata take to load, and
/// removes its marker at the end. Until then it is unknown whether another restart is needed.
const RESTART_STILL_NEEDED_CHECK: &str = r#"
while read -r until _ 2>/dev/null </run/mfs-ha/restarting && read -r now _ </proc/uptime && [ "${now%.*}" -lt "$until" ]; do sleep 2; done
[ -e "$1" ]"#;

/// Plans the step `master-serving`, which waits until the master serves at the virtual IP, and
/// restarts or reloads mfsmaster if its configuration has changed. Refuses if the master was
/// stopped on purpose, or if the restart would be an unrequested upgrade.
pub fn plan_master_serving(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let facts = view.facts;
    let vip = view.cluster.vip.address;
    refuse_planned_stop(view)?;

    let has_vip = facts.network.has_address(vip);
    let running = facts.units.get(ha_layout::MASTER_UNIT).is_active();
    let serves = has_vip
        && running
        && facts.network.listener(vip, ha_agent::master_client_port(view.cluster)).is_some()
        && facts.ha_agent.requested_role.as_deref() == Some("master");
    let needs_restart = view.pending_markers.contains(ha_layout::MASTER_RESTART_MARKER);
    let reload = view.pending_markers.contains(ha_layout::MASTER_RELOAD_MARKER);
    let mut actions = Vec::new();

    if !serves {
        let wait = wait_until_any_master_serves(view.cluster);
        // mfsmaster was not running at the survey, so it starts during this run, after its
        // configuration was written.
        if !running {
            let wait = wait
                .clears_marker(ha_layout::MASTER_RESTART_MARKER)
                .clears_marker(ha_layout::MASTER_RELOAD_MARKER);
            return Ok(StepOutcome::Actions(
                std::iter::once(wait).chain(restart_stray_master_as_unit(view)).collect(),
            ));
        }
        actions.push(wait);
    }

    if needs_restart {
        refuse_unrequested_upgrade(view, |new| {
            format!(
                "`mfsctl upgrade masters --to-version {new}` backs up the metadata and continues"
            )
        })?;
        actions.push(restart_master_action(view));
    } else if reload {
        actions.push(reload_master_action(view));
    }

    // An mfsmaster that listens for chunkservers has loaded its metadata. If it does not listen for
    // clients, their port has changed, and it opens the new one only on a reload. So the reload
    // must come before the wait.
    let listens = |port| facts.network.listener(vip, port).is_some();
    if running
        && listens(port_for_chunkservers(view.cluster))
        && !listens(ha_agent::master_client_port(view.cluster))
    {
        if needs_restart {
            // The HA agent waits for that port as it does during a start, and allows no restart
            // meanwhile.
            actions.insert(
                0,
                HostAction::run(
                    "make mfsmaster open its new port",
                    [ha_layout::HA_SCRIPT, "reload-master"],
                ),
            );
        } else {
            actions.rotate_left(1);
        }
    }
    Ok(StepOutcome::from_actions(actions, format!("serves at {vip}")))
}

/// Refuses if an operator has stopped this master.
fn refuse_planned_stop(view: &StepView) -> Result<(), StepRefusal> {
    if let Some((_, reason)) = &view.facts.ha_agent.planned_stop {
        let fix = if reason == ha_layout::CLUSTER_REMOVAL_REASON {
            "finish the removal with `mfsctl remove-cluster`, then provision again; to keep the \
             cluster, run `mfsctl start`"
        } else {
            "run `mfsctl start` first: until then no master serves"
        };
        return Err(StepRefusal {
            found: format!("this master is stopped on purpose: {reason}"),
            fix: fix.to_owned(),
        });
    }
    Ok(())
}

/// Returns the action that restarts mfsmaster in place, unless an earlier run has just done so.
fn restart_master_action(view: &StepView) -> HostAction {
    let title = format!(
        "restart mfsmaster in place: clients wait about {} s",
        estimated_restart_seconds(view)
    );
    let action = HostAction::run(title, [ha_layout::HA_SCRIPT, "restart-master"])
        .with_impact(ActionImpact::Interrupts)
        .with_timeout(MASTER_RESTART_TIMEOUT);

    let still_needed = script_command(
        RESTART_STILL_NEEDED_CHECK,
        &[format!("{PENDING_DIR}/{}", ha_layout::MASTER_RESTART_MARKER)],
    );
    let action = action.only_if("no earlier run has restarted it meanwhile", still_needed);

    action
        .clears_marker(ha_layout::MASTER_RESTART_MARKER)
        .clears_marker(ha_layout::MASTER_RELOAD_MARKER)
}

/// Returns the action that makes mfsmaster reload its settings and exports.
fn reload_master_action(view: &StepView) -> HostAction {
    let reload = if view.facts.has_capability(&capability::EXPORTS_RELOAD) {
        vec![ha_layout::HA_SCRIPT.to_owned(), "reload-master".to_owned()]
    } else {
        script_command(RELOAD_EXPORTS_SCRIPT, &[EXPORTS_CFG, ha_layout::HA_SCRIPT, "reload-master"])
    };

    HostAction::run("reload mfsmaster's settings", reload)
        .clears_marker(ha_layout::MASTER_RELOAD_MARKER)
}

/// Estimates how many seconds clients wait during a restart of mfsmaster, from the size of the
/// metadata at about 100 bytes per inode.
fn estimated_restart_seconds(view: &StepView) -> u64 {
    estimate_restart_seconds(
        view.facts.moosefs.data.files.values().map(|file| file.size).max().unwrap_or_default()
            / 100,
    )
}

/// Returns the action that restarts a manually started mfsmaster under its systemd unit, or `None`
/// if there is no such process. Outside the unit, nothing restarts it when it exits.
pub fn restart_stray_master_as_unit(view: &StepView) -> Option<HostAction> {
    let process = view.facts.moosefs.process_blocking_unit(
        ha_layout::MASTER_UNIT,
        &view.facts.units.get(ha_layout::MASTER_UNIT),
    )?;
    let title = format!(
        "restart mfsmaster (process {}), which was started by hand, as moosefs-master: clients \
         wait about {} s",
        process.pid,
        estimated_restart_seconds(view)
    );

    let unit_inactive =
        ["sh", "-c", r#"! systemctl -q is-active "$1""#, "mfsctl", ha_layout::MASTER_UNIT];
    let action = HostAction::run(title, [ha_layout::HA_SCRIPT, "restart-master"])
        .with_impact(ActionImpact::Interrupts)
        .with_timeout(MASTER_RESTART_TIMEOUT);
    Some(action.only_if("moosefs-master does not run", unit_inactive))
}

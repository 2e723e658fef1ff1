//! The preflight checks of a switchover, except for those in [`super::compatibility`]. They are
//! called through [`super::run_preflight_checks`].

use super::super::node_view::{join_obstacle_reasons, standby_firewall_obstacle};
use super::super::rejected_config;
use super::super::rules::failover::{outage_recovery_fix, unready_standby_fix};
use super::{CheckContext, CheckResult, MasterQueryResult, NodeView};
use crate::fact::drbd_status::DrbdConnectionState;
use crate::fact::ha_report::{MasterTrialResult, SpaceState};
use crate::fact::moosefs::MetadataHeader;
use crate::fact::unit::UnitFacts;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Node, NodeRole};
use crate::step::facts_of;
use crate::step::storage::disk::format_size;

/// Checks that the MooseFS master answers.
pub(super) fn check_master_answers(context: &CheckContext) -> CheckResult {
    let expected = "an answer";
    match &context.report.master {
        MasterQueryResult::Answered { report, .. } => CheckResult::new(
            true,
            format!(
                "MooseFS {}, metadata version {}",
                report.version_text, report.info.metadata_version
            ),
            expected,
            "",
        ),
        MasterQueryResult::Silent { reason } => {
            let fix = outage_recovery_fix(context.report)
                .unwrap_or_else(|| "see `mfsctl status`".to_owned());
            CheckResult::new(false, format!("no answer: {reason}"), expected, fix)
        }
    }
}

/// Checks that both masters are reachable, and that only the switchover's source is Primary, holds
/// the virtual IP and runs mfsmaster.
pub(super) fn check_single_active_master(context: &CheckContext) -> CheckResult {
    let expected =
        format!("{} alone is Primary, holds {} and serves", context.from.name, context.report.vip);
    let masters: Vec<_> = context.report.with_role(NodeRole::Master).collect();
    let names_where = |test: &dyn Fn(&&&NodeView) -> bool| -> Vec<&str> {
        masters.iter().filter(test).map(|n| n.name.as_str()).collect()
    };
    let primary = names_where(&|n| n.is_primary() == Some(true));
    let vip = names_where(&|n| n.vip_present == Some(true));
    let running = names_where(&|n| n.master_running == Some(true));

    let measured = format!(
        "Primary: {}; virtual IP: {}; mfsmaster: {}",
        join_or_nobody(&primary),
        join_or_nobody(&vip),
        join_or_nobody(&running)
    );

    let from = [context.from.name.as_str()];
    let is_only_active = primary == from && vip == from && running == from;
    let passed = is_only_active && masters.iter().all(|node| node.reachable);
    let fix = context.report.pending_vip_change_fix().unwrap_or_else(|| {
        "see `mfsctl status`; all three must first be on the same node".to_owned()
    });
    CheckResult::new(passed, measured, expected, fix)
}

/// Joins names with `and`, or returns `nobody` if there are none.
fn join_or_nobody(names: &[&str]) -> String {
    if names.is_empty() { "nobody".to_owned() } else { names.join(" and ") }
}

/// Checks that the standby is reachable, that its HA agent is healthy, and that nothing prevents a
/// planned promotion.
pub(super) fn check_standby_ready(context: &CheckContext) -> CheckResult {
    let name = &context.to.name;
    let expected = "ready to take over";
    let Some(view) = context.node_view(context.to) else {
        return CheckResult::unknown(name, expected, "see `mfsctl status`");
    };
    if !view.reachable {
        let reason = view.unreachable_reason.as_deref().unwrap_or_default();
        return CheckResult::new(
            false,
            format!("{name} cannot be reached: {reason}"),
            expected,
            "fix the connection to it first",
        );
    }

    let reported = view.agent.iter().flat_map(|agent| &agent.obstacles);
    let mut obstacles: Vec<_> =
        reported.filter(|obstacle| obstacle.blocks_switchover()).cloned().collect();
    if let Some(active) = context.node_view(context.from) {
        obstacles.extend(standby_firewall_obstacle(context.report, active, view));
    }

    let healthy = view.agent.as_ref().is_some_and(|a| a.healthy);
    if healthy && !obstacles.is_empty() {
        return CheckResult::new(
            false,
            format!("{name} could not take over: {}", join_obstacle_reasons(&obstacles)),
            expected,
            unready_standby_fix(name, &obstacles),
        );
    }

    let state = view.agent.as_ref().map_or("no agent", |a| a.summary.as_str());
    let fix = format!("a fault expires within minutes; `mfs-ha status` on {name} shows details");
    CheckResult::new(healthy, format!("{name}: {state}"), expected, fix)
}

/// Checks that both masters report DRBD as connected and up to date, without a resync or suspended
/// I/O. A verification may be running, unless it has found a difference.
pub(super) fn check_replication_in_sync(context: &CheckContext) -> CheckResult {
    let expected = "Connected, UpToDate on both, no resync";
    let describe = |node: &Node| {
        let drbd = context.node_view(node)?.drbd.as_ref()?;
        let is_finding_differences =
            drbd.connection != DrbdConnectionState::Connected && drbd.out_of_sync_kib > 0;
        let in_sync = drbd.is_in_sync() && !is_finding_differences && !drbd.suspended;

        let sync = drbd
            .sync
            .as_ref()
            .map(|s| format!(", resync at {:.0} %", s.percent))
            .unwrap_or_default();
        Some((
            in_sync,
            format!("{}: {} {}/{}{sync}", node.name, drbd.connection, drbd.disk, drbd.peer_disk),
        ))
    };

    match (describe(context.from), describe(context.to)) {
        (Some((from_in_sync, from)), Some((to_in_sync, to))) => CheckResult::new(
            from_in_sync && to_in_sync,
            format!("{from}; {to}"),
            expected,
            "wait for the resync (`mfsctl status` shows it), then run this again; or see `mfsctl \
             docs drbd states`",
        ),
        _ => CheckResult::unknown("replication", expected, "see `mfsctl status`"),
    }
}

/// Checks that keepalived, the HA agent and its worker run on both masters, and that failover is
/// not paused.
pub(super) fn check_ha_agents_running(context: &CheckContext) -> CheckResult {
    let expected = "running on both, not paused";
    let mut missing = Vec::new();
    for node in [context.from, context.to] {
        let Some(facts) = context.facts(node) else {
            return CheckResult::unreachable(&node.name, expected);
        };

        // A keepalived that was started by hand takes part in elections like the unit's, and it can
        // only be replaced after a switchover.
        let runs = |unit: &str, fact: &UnitFacts| {
            fact.is_active()
                || (unit == ha_layout::KEEPALIVED_UNIT
                    && facts.moosefs.process_blocking_unit(unit, fact).is_some())
        };
        let stopped = [ha_layout::KEEPALIVED_UNIT, ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT]
            .into_iter()
            .filter(|unit| !runs(unit, &facts.units.get(unit)));
        missing.extend(stopped.map(|unit| format!("{unit} on {}", node.name)));

        if let Some(hold) = &facts.ha_agent.hold {
            return CheckResult::new(
                false,
                format!(
                    "automatic failover on {} is paused for another {} s ({})",
                    node.name, hold.seconds_left, hold.reason
                ),
                expected,
                "`mfsctl ha resume` ends the pause; first check why it was set",
            );
        }
    }

    CheckResult::fail_if_any(
        "not running",
        &missing,
        "all running",
        expected,
        "`mfsctl provision` starts them; journalctl -u UNIT shows why they stopped",
    )
}

/// Checks that the standby's mount point for the metadata volume is an empty directory with nothing
/// mounted on it.
pub(super) fn check_standby_mount_point_empty(context: &CheckContext) -> CheckResult {
    let expected = "an empty directory, nothing mounted";
    let Some(facts) = context.facts(context.to) else {
        return CheckResult::unreachable(&context.to.name, expected);
    };

    let mount_point = &context.cluster.mount_point;
    if let Some(mount) = facts.mounts.mounted_at(mount_point) {
        return CheckResult::new(
            false,
            format!("{} is mounted at {mount_point} of {}", mount.source, context.to.name),
            expected,
            "unmount it on that node",
        );
    }

    let entries = facts.mounts.dir_entries.get(mount_point).cloned().unwrap_or_default();
    let measured = if entries.is_empty() {
        format!("{mount_point} of {} is empty", context.to.name)
    } else {
        format!("{} under {mount_point}", entries.join(", "))
    };
    CheckResult::new(
        entries.is_empty(),
        measured,
        expected,
        format!(
            "on {}: check these files, then move them away: a master that is started there by \
             mistake would use them",
            context.to.name
        ),
    )
}

/// Checks that mfsmaster on the standby did not reject its configuration in the last trial start.
/// It also passes if there was no trial, or the trial could not run.
pub(super) fn check_standby_configuration_accepted(context: &CheckContext) -> CheckResult {
    let expected = "mfsmaster starts and accepts its whole configuration";
    let Some(to) = context.facts(context.to) else {
        return CheckResult::unreachable(&context.to.name, expected);
    };

    let name = &context.to.name;
    match &to.ha_agent.trial {
        Some(tried) if !tried.rejections.is_empty() => {
            let other = context.facts(context.from).map(|from| &from.ha_agent.accounts);
            let mut fixes: Vec<String> = tried
                .rejections
                .iter()
                .map(|refused| rejected_config::rejected_config_fix(refused, name, other))
                .collect();
            fixes.dedup();
            CheckResult::new(
                false,
                format!("{name}: {}", tried.rejections.join("; ")),
                expected,
                fixes.join("; "),
            )
        }
        Some(MasterTrialResult { skipped_reason: Some(reason), .. }) => {
            CheckResult::passed_with_caveat(
                format!("{name} could not test the configuration: {reason}"),
                expected,
            )
        }
        Some(_) => {
            CheckResult::new(true, format!("{name} accepts the configuration"), expected, "")
        }
        None => CheckResult::passed_with_caveat(
            format!("{name} has not tested the configuration yet"),
            expected,
        ),
    }
}

/// Checks that the metadata volume is not full and has free space for twice the size of the
/// metadata.
pub(super) fn check_volume_space(context: &CheckContext) -> CheckResult {
    let Some(facts) = context.facts(context.from) else {
        return CheckResult::unreachable(&context.from.name, "twice the size of the metadata");
    };

    // The next master writes a whole new file while it keeps the old one.
    let files = &facts.moosefs.data.files;
    let metadata_size = files
        .iter()
        .filter(|(name, _)| name.starts_with("metadata.mfs"))
        .map(|(_, f)| f.size)
        .max()
        .unwrap_or(0);

    // The file that mfsmaster is saving soon replaces an older one, so its size counts as free.
    // With large metadata, saving takes many minutes of each hour.
    let partial_save_size = files.get("metadata.mfs.back.tmp").map_or(0, |file| file.size);
    let required_bytes = metadata_size * 2;
    let expected = format!("at least {} free", format_size(required_bytes));

    if let Some(space) = facts.ha_agent.space.as_ref().filter(|s| s.state == SpaceState::Full) {
        let fix = format!(
            "free or add space on {} first (`mfsctl grow --size all`): the reserve is used up",
            context.cluster.mount_point
        );
        return CheckResult::new(
            false,
            format!("the volume is full: {}", space.describe()),
            expected,
            fix,
        );
    }

    let Some(free) = facts.system.free.get(&context.cluster.mount_point) else {
        let fix = "check whether it is mounted (`mfsctl status`)";
        return CheckResult::unknown("free space of the volume", expected, fix);
    };

    let free = free + partial_save_size;
    let measured = format!("{} free, metadata {}", format_size(free), format_size(metadata_size));
    let fix = format!(
        "`mfsctl grow --size all` adds space to {0}; or delete old directories {0}/{1}/RUN and \
         {0}/{2}/TIME, and backups that are stored there",
        context.cluster.mount_point,
        moosefs_layout::VOLUME_REPLACED_DIR,
        moosefs_layout::VOLUME_STATE_DIR
    );
    CheckResult::new(free >= required_bytes, measured, expected, fix)
}

/// Checks that the master's last hourly save of the metadata succeeded, or that there was none yet.
pub(super) fn check_last_metadata_save(context: &CheckContext) -> CheckResult {
    let expected = "the last hourly metadata save succeeded, or there was none yet";
    let Some(info) = context.master_report().map(|t| &t.info) else {
        return CheckResult::unknown("the last metadata save", expected, "see master-answers");
    };

    let failed = info.last_save_status == moosefs::protocol::MetadataSaveStatus::Checksum;
    let measured = match (failed, info.last_save_time) {
        (true, _) => "saving failed: the master has only a checksum".to_owned(),
        (false, None) => "none since the master started".to_owned(),
        (false, Some(_)) => format!("took {:.1} s", f64::from(info.last_save_duration_ms) / 1000.0),
    };
    CheckResult::new(
        !failed,
        measured,
        expected,
        "check for a full disk or too little memory on the active node (journalctl -u \
         moosefs-master)",
    )
}

/// Checks that all chunkservers of the inventory are connected to the master.
pub(super) fn check_chunkservers_connected(context: &CheckContext) -> CheckResult {
    let expected = "all connected";
    if context.master_report().is_none() {
        return CheckResult::unknown("the chunkservers' state", expected, "see master-answers");
    }
    let count = context.report.with_role(NodeRole::Chunkserver).count();
    let disconnected: Vec<&str> =
        context.report.disconnected_chunkservers().map(|n| n.name.as_str()).collect();
    CheckResult::fail_if_any(
        "not connected",
        &disconnected,
        format!("{count} of {count}"),
        expected,
        "bring them back first",
    )
}

/// Checks that every metalogger is connected and has a full copy of this file system's metadata.
pub(super) fn check_metaloggers_current(context: &CheckContext) -> CheckResult {
    let expected = "all connected, with metadata of the same file system";
    if context.master_report().is_none() {
        return CheckResult::unknown("the metaloggers' state", expected, "see master-answers");
    }

    let id = context.metadata_id(context.from);
    let mut faults = Vec::new();
    for view in context.report.with_role(NodeRole::Metalogger) {
        if context.report.metalogger(view).is_none() {
            faults.push(format!("{} is not connected", view.name));
        }
        let copy = facts_of(context.state, &view.name)
            .and_then(|f| f.moosefs.metalogger.headers.get("metadata_ml.mfs.back"));
        match (copy, id) {
            (Some(MetadataHeader::Saved { id: copy_id, .. }), Some(id)) if *copy_id != id => faults
                .push(format!(
                    "{} has metadata of another file system ({copy_id:016X})",
                    view.name
                )),
            (Some(MetadataHeader::Saved { .. }), _) => {}
            _ => faults.push(format!("{} has no full copy yet", view.name)),
        }
    }

    let count = context.report.with_role(NodeRole::Metalogger).count();
    let fix = "restart the metalogger (`systemctl restart moosefs-metalogger`): it downloads a \
               full copy when it starts";
    CheckResult::from_faults(&faults, format!("{count} of {count}"), expected, fix)
}

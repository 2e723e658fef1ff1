//! Reports changes of the node's role, health, faults and fencing to operators, each once and with its reason. Nothing waits for these
//! reports. The entry points are [`RoleChangeReporter`] and the `report_` functions.

mod master;
mod replication;

use failover_core::{DrbdRole, FailoverCore, HealthProblem, Millis, RequestedRole};

pub use self::master::{MasterFailureReporter, record_master_exit};
pub use self::replication::ReplicationReporter;
use crate::alert::{AlertSeverity, raise_alert};
use crate::log_message;
use crate::machine::drbd::DrbdResourceState;
use crate::machine::uptime_ms;
use crate::monitors::vote_counts::VoteCount;
use crate::settings::HaSettings;
use crate::state_files::StateFiles;
use crate::tick::TickContext;

/// Raises an alert when this node has become active or passive.
#[derive(Default)]
pub struct RoleChangeReporter {
    /// When the current promotion began, with the severity and the reason for its alert. The severity is low if the peer is connected,
    /// because that peer reports its own problems.
    promotion: Option<(Millis, AlertSeverity, String)>,
    active: bool,
}

impl RoleChangeReporter {
    /// Tracks a promotion from its request, and raises the alert `active` with its duration when the node serves. Raises `passive` once a
    /// node that was active has been demoted.
    pub fn report_changes(&mut self, tick: &TickContext, paused: bool) {
        let (observed, now) = (tick.observation, uptime_ms());
        let is_active = observed.is_primary() && observed.mounted && observed.has_vip && observed.master_listening && !tick.busy;
        let should_be_active = tick.requested_role == RequestedRole::Master && !tick.stopped_on_purpose && !paused;
        if is_active {
            if let Some((started_at, severity, reason)) = self.promotion.take() {
                let tenths = now.saturating_sub(started_at) / 100;
                raise_alert(severity, "active", &format!("became the active master in {}.{} s: {reason}", tenths / 10, tenths % 10));
                // A later demotion has another cause than this switchover.
                if tick.files.active_timer("yield", tick.now).is_none() {
                    tick.files.remove("switchover");
                }
            }
            self.active = true;
        } else if should_be_active && tick.files.active_timer("fault", tick.now).is_none() {
            // If keepalived noticed the loss of the peer before DRBD did, the peer seemed to be demoting itself, so the reason is updated.
            if self.promotion.is_none() || (!observed.is_primary() && !observed.is_connected()) {
                let since = self.promotion.take().map_or(now, |(since, ..)| since);
                let (severity, reason) = describe_promotion_cause(tick);
                self.promotion = Some((since, severity, reason));
            }
        } else {
            self.promotion = None;
        }
        if self.active && !tick.busy && !observed.is_primary() && !observed.mounted && !observed.master_running {
            self.active = false;
            raise_alert(AlertSeverity::Notice, "passive", &format!("stepped down: {}", self.describe_demotion_cause(tick)));
        }
    }

    /// Returns why this node was demoted: a stop on purpose, a fault, a switchover or keepalived's request.
    fn describe_demotion_cause(&self, tick: &TickContext) -> String {
        if tick.stopped_on_purpose {
            tick.problem.to_owned()
        } else if let Some(fault) = tick.files.read_value("fault") {
            fault.split_once(' ').map_or(fault.clone(), |(_, reason)| reason.to_owned())
        } else if let Some(peer) = tick.files.read_value("switchover") {
            format!("planned switchover to {}", peer.split(' ').next().unwrap_or_default())
        } else {
            format!("keepalived requests the role {}", tick.files.read_value("wish").unwrap_or_default())
        }
    }
}

/// Returns the severity and the reason for the alert about a promotion, as far as this node can know them. A peer that has died reports
/// nothing itself.
fn describe_promotion_cause(tick: &TickContext) -> (AlertSeverity, String) {
    let (observed, peer) = (tick.observation, &tick.settings.peer);
    if observed.is_primary() {
        let reason = if !observed.mounted {
            "the volume was not mounted here".to_owned()
        } else if observed.master_listening {
            format!("the address {} was missing here", tick.settings.vip)
        } else {
            "mfsmaster had stopped here".to_owned()
        };
        (AlertSeverity::Warning, reason)
    } else if !observed.is_connected() {
        let connection = if tick.volume.connection.is_empty() { "down" } else { &tick.volume.connection };
        let since = tick.peer_lost_for.map(|seconds| format!(", for {seconds} s")).unwrap_or_default();
        (AlertSeverity::Warning, format!("{peer} cannot be seen (replication {connection}{since}). Clients are served, without a standby"))
    } else if tick.volume.peer_role == "Primary" {
        (AlertSeverity::Notice, format!("{peer} steps down"))
    } else {
        (AlertSeverity::Notice, format!("{peer} is connected and does not serve"))
    }
}

/// Logs the `count`th recent fault, which lasts `seconds`, and raises an alert. A standby that is cut off from the active master is elected
/// and refused every few minutes, so the same reason is alerted three times, and then about once an hour.
pub fn report_fault(tick: &TickContext, count: u32, seconds: u64, reason: &str) {
    log_message(&format!("fault for {seconds} s: {reason}"));
    let first_line = reason.lines().next().unwrap_or_default();
    if tick.files.read_value("told-fault").as_deref() == Some(first_line) && count > 3 && count % 10 != 1 {
        return tick.files.write_value("untold-fault", "");
    }
    tick.files.write_value("told-fault", first_line);
    tick.files.remove("untold-fault");
    raise_alert(AlertSeverity::Critical, "fault", &format!("neither serves nor takes over for {seconds} s: {reason}"));
}

/// Logs a change of the node's health, and raises an alert unless the node was stopped on purpose.
pub fn report_health_change(tick: &TickContext) {
    let state = tick.format_drbd_state();
    log_message(&format!("health {}{}{} {state}", u8::from(!tick.healthy), if tick.problem.is_empty() { "" } else { ": " }, tick.problem));
    if tick.stopped_on_purpose {
        return;
    }
    if !tick.healthy {
        let planned = tick.settings.run_dir.join("yield").exists();
        let severity = if planned { AlertSeverity::Notice } else { AlertSeverity::Warning };
        raise_alert(severity, "unhealthy", &format!("not healthy: {} {state}", tick.problem));
    } else if tick.settings.run_dir.join("untold-fault").exists() {
        // The end of a fault is alerted only if the fault itself was.
        tick.files.remove("untold-fault");
    } else {
        raise_alert(AlertSeverity::Notice, "healthy", &format!("healthy again {state}"));
    }
}

/// Reports a state file that cannot be read, once for each error, and in `state-error` for `mfsctl status`. On the
/// active master nothing else would show it.
#[derive(Default)]
pub struct StateFileErrorReporter {
    reported: Option<String>,
}

impl StateFileErrorReporter {
    /// Updates the file `state-error`, and reports a new error or its end.
    pub fn on_tick(&mut self, tick: &TickContext) {
        let error = tick.files.unreadable_state_error();
        tick.files.update_value("state-error", error.as_deref());
        if error == self.reported {
            return;
        }
        match &error {
            Some(error) => {
                let message = format!("this node cannot be promoted: {error}");
                log_message(&message);
                raise_alert(AlertSeverity::Critical, "state-unreadable", &message);
            }
            None => log_message("the state files can be read again"),
        }
        self.reported = error;
    }
}

/// Raises an alert for the answer to DRBD's fence request, unless there is no `count` of the witnesses' replies. A standby reports the same
/// refusal only once for each loss of its peer.
pub fn report_fence_result(tick: &TickContext, may_continue: bool, count: Option<&VoteCount>) {
    let (peer, role, connection) = (&tick.settings.peer, &tick.volume.role, &tick.volume.connection);
    let Some(count) = count else { return };
    if may_continue {
        let message = format!("this node has the witnesses' votes and continues without {peer} ({role}, {connection})");
        return raise_alert(AlertSeverity::Warning, "votes-won", &message);
    }
    let refused = count.tally.refused;
    if !tick.observation.is_primary() {
        let key = format!("{} {refused}", tick.files.read_value("lost").unwrap_or_default());
        if tick.files.read_value("told-refused").as_ref() == Some(&key) {
            return;
        }
        tick.files.write_value("told-refused", &key);
        if refused {
            let advice = "If clients are served, this can wait; if they hang: mfsctl failover --force --dry-run";
            let message = format!("this standby cannot see {peer} and does not take over: the witnesses name {peer}. {advice}");
            return raise_alert(AlertSeverity::Critical, "votes-lost", &message);
        }
    }
    let VoteCount { granted, answered, total, .. } = count;
    let message = format!("no majority of the witnesses for this node ({role}, {connection}): {granted} of {total}, {answered} answered");
    raise_alert(AlertSeverity::Critical, "votes-lost", &message);
}

/// Returns the core's health problem as a message for operators, with the author and the reason if an operator or a fault has caused it.
/// Returns an empty string if there is no problem.
pub fn explain_health_problem(
    core: &FailoverCore,
    settings: &HaSettings,
    files: &StateFiles,
    drbd_state: &DrbdResourceState,
    now: u64,
) -> String {
    let Some(problem) = core.health_problem() else { return String::new() };
    let timer_reason = |name: &str| files.active_timer(name, now).map(|(_, text)| text);
    if let Some(error) = overriding_state_error(files, drbd_state) {
        return error;
    }
    match problem {
        HealthProblem::StoppedByOperator => describe_planned_stop(settings),
        HealthProblem::FaultActive => format!("fault: {}", timer_reason("fault").unwrap_or_default()),
        HealthProblem::Switchover => format!("planned switchover to {} ({})", settings.peer, timer_reason("yield").unwrap_or_default()),
        HealthProblem::ReplicaNotPromotable if drbd_state.connection == "StandAlone" => "replication is StandAlone".to_owned(),
        HealthProblem::DiskMissing | HealthProblem::ReplicaNotPromotable => format!("the disk is {}", drbd_state.disk),
        HealthProblem::DrbdDown => format!("resource {} is not up", settings.resource),
        _ => problem.message().to_owned(),
    }
}

/// Returns the error of an unreadable state file if this node is a standby. [`explain_health_problem`] reports it in place of the health problem, which may only be
/// a consequence of it.
pub fn overriding_state_error(files: &StateFiles, volume: &DrbdResourceState) -> Option<String> {
    files.unreadable_state_error().filter(|_| volume.role() == DrbdRole::Secondary)
}

/// Returns a message that says since when, by whom and why this node is stopped on purpose, from the file `down`.
pub fn describe_planned_stop(settings: &HaSettings) -> String {
    let text = std::fs::read_to_string(settings.var_dir.join("down")).unwrap_or_default();
    let mut lines = text.lines();
    let (since, reason) = lines.next().and_then(|line| line.split_once(' ')).unwrap_or_default();
    let author = lines.next().filter(|author| !author.is_empty()).unwrap_or("nobody known");
    let time = since.parse().ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    let since = time.map_or_else(|| since.to_owned(), |time| time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string());
    format!("stopped on purpose since {since} by {author}: {reason}")
}

#[cfg(test)]
mod tests;

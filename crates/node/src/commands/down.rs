//! Stops a master on purpose and allows it to run again: [`run_stay_down`] and [`run_come_back`].
//!
//! The file `down` is durable, so the node stays stopped after a boot, whatever keepalived requests, until `come-back`. Its three lines
//! hold the time (seconds since 1970) and the reason, the operator, and the version that mfsmaster reported before it was stopped.

use agent_status::{UnhealthyReason, code_line};
use jiff::Timestamp;

use super::local_state::is_stopped_on_purpose;
use super::{CommandArguments, CommandResult, pause, refuse_command, usage_error};
use crate::alert::{AlertSeverity, raise_alert};
use crate::monitors::transitions;
use crate::settings::HaSettings;
use crate::state_files::codes::{HEALTH_CODES, write_codes};
use crate::state_files::wake_agent;
use crate::{files, log_message};

/// Runs `stay-down VERSION [WHY [WHO]]`, which durably marks this node as stopped and unhealthy, and wakes the HA agent to demote it. It is
/// refused while failover is paused.
pub(super) fn run_stay_down(settings: &HaSettings, arguments: CommandArguments) -> CommandResult {
    let Some(version) = arguments.number_at(0) else {
        return usage_error("stay-down: give the metadata version that mfsmaster reports, or 0");
    };
    pause::require_not_paused(settings, "stay-down")?;
    let marker = settings.var_dir.join("down");
    let stopped =
        files::read_optional(&marker).or_else(|e| refuse_command(format!("stay-down: refused: cannot read {}: {e}", marker.display())))?;
    if stopped.is_some() {
        // Keep the operator and the version of the first stop.
        wake_agent(settings);
        return Ok(());
    }
    let (HaSettings { run_dir: run, var_dir: var, .. }, (reason, operator)) = (settings, arguments.reason_and_operator(settings));
    let _ = files::remove_if_exists(&var.join("stored"));
    if files::write_durably(&var.join("down"), &format!("{} {reason}\n{operator}\n{version}", Timestamp::now().as_second())).is_err() {
        let _ = files::remove_if_exists(&var.join("down"));
        return refuse_command(format!(
            "stay-down: refused: {} cannot be written, so a boot would start it again: is the disk full?",
            var.display()
        ));
    }
    let message = transitions::describe_planned_stop(settings);
    let _ = files::write_atomically(&run.join("why"), &message);
    let _ = files::write_atomically(&run.join("health"), "1");
    write_codes(settings, HEALTH_CODES, &[code_line(UnhealthyReason::StoppedByOperator, &message)]);
    // Log this before the HA agent logs the consequences.
    log_message(&format!("stay-down: {message}"));
    raise_alert(AlertSeverity::Notice, "stopped", &message);
    wake_agent(settings);
    Ok(())
}

/// Runs `come-back`, which ends a `stay-down` and clears the node's faults, so that it may become active again. It does nothing if the node
/// is not stopped.
pub(super) fn run_come_back(settings: &HaSettings) -> CommandResult {
    if !is_stopped_on_purpose(settings) {
        return Ok(());
    }
    let HaSettings { run_dir: run, var_dir: var, .. } = settings;
    for file in [run.join("fault"), run.join("faults"), var.join("down")] {
        let _ = files::remove_if_exists(&file);
    }
    if is_stopped_on_purpose(settings) {
        return refuse_command(format!(
            "come-back: {}/down cannot be removed, so this node stays stopped: is the disk read-only?",
            var.display()
        ));
    }
    // A durable write to the same directory also makes the removal durable.
    let _ = files::write_durably(&var.join("came-back"), &Timestamp::now().as_second().to_string());
    log_message("come-back: this node may serve and take over again");
    raise_alert(AlertSeverity::Notice, "come-back", "no longer stopped: this node may serve and take over again");
    wake_agent(settings);
    Ok(())
}

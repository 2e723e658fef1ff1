//! An operator's pause of failover, which [`run_hold`] begins and [`run_unhold`] ends.
//!
//! The first line of the file `hold` has the uptime at which the pause ends and its reason. The second line names the operator.

use super::local_state::is_stopped_on_purpose;
use super::{CommandArguments, CommandResult, refuse_command, uptime_seconds, write_run_file};
use crate::alert::{AlertSeverity, raise_alert};
use crate::settings::HaSettings;
use crate::state_files::{StateFiles, wake_agent};
use crate::{files, log_message};

/// Runs `hold SECONDS [WHY [WHO]]`, which pauses all promotions and demotions on this node for at most an hour.
pub(super) fn run_hold(settings: &HaSettings, arguments: CommandArguments) -> CommandResult {
    let seconds = arguments.duration_seconds("hold", 3600)?;
    let (reason, operator) = arguments.reason_and_operator(settings);
    write_run_file(settings, "hold", "hold", &format!("{} {reason}\n{operator}", uptime_seconds() + seconds))?;
    wake_agent(settings);
    log_message(&format!("takeover paused for {seconds} s: {reason} ({operator})"));
    raise_alert(AlertSeverity::Notice, "hold", &format!("takeover paused for {seconds} s: {reason}"));
    Ok(())
}

/// Runs `unhold`, which ends an operator's pause. A pause for a restart of mfsmaster stays in force.
pub(super) fn run_unhold(settings: &HaSettings) -> CommandResult {
    let held = StateFiles::new(settings).active_timer("hold", uptime_seconds());
    let _ = files::remove_if_exists(&settings.run_dir.join("hold"));
    wake_agent(settings);
    if let Some((left, _)) = held {
        log_message(&format!("pause of the takeover ended, {left} s before its time"));
    }
    raise_alert(AlertSeverity::Notice, "hold-released", "the pause of the takeover has ended");
    Ok(())
}

/// Runs `stand`, which reports this node as healthy so that keepalived can elect it.
///
/// It is allowed only while failover is paused, because only then does the HA agent leave the reported health unchanged.
pub(super) fn run_stand(settings: &HaSettings) -> CommandResult {
    if StateFiles::new(settings).active_pause(uptime_seconds()).is_none() {
        return refuse_command("stand: refused: only while the takeover is paused");
    }
    if is_stopped_on_purpose(settings) {
        return refuse_command("stand: refused: this node is stopped on purpose (mfsctl start, or mfs-ha come-back, ends that)");
    }
    write_run_file(settings, "stand", "health", "0")?;
    wake_agent(settings);
    log_message("stand: reported as healthy to keepalived, by hand");
    Ok(())
}

/// Refuses `command` if failover is paused.
pub(super) fn require_not_paused(settings: &HaSettings, command: &str) -> CommandResult {
    StateFiles::new(settings)
        .active_pause(uptime_seconds())
        .map_or(Ok(()), |(_, reason)| refuse_command(format!("{command}: refused: the takeover is paused ({reason})")))
}

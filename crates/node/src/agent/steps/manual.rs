//! The `mfs-ha` commands with which an operator, mfsctl or systemd runs steps directly. They run in
//! the caller's process, even if the HA agent is not running. The entry point is
//! [`run_step_command`].

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use failover_core::FailoverStep;
use node_files::ha;

use super::context::{StepContext, poll_until};
use super::lock::StepLock;
use super::{
    RoleChangeDirection, execute_step, master_start, master_stop, master_unit, repair, replication,
    run_step_with_deadline, volume,
};
use crate::command_line::StepCommand;
use crate::data::corruption;
use crate::data::memory_commit::completion;
use crate::data::start::trial;
use crate::host::machine::{liveness, uptime_ms};
use crate::host::signals;
use crate::settings::HaSettings;
use crate::state::state_files::wake_agent;
use crate::{exit_code_for, log_failure};

/// How long a command waits for the agent to become idle, and then for the role lock.
const BUSY_WAIT_SECS: u64 = 60;

const RELOAD_TIMEOUT_SECS: u64 = 120;

/// Runs `command` with the arguments that follow its name. An error message begins with `name`.
pub fn run_step_command(
    settings: &HaSettings,
    command: StepCommand,
    name: &str,
    args: &[String],
) -> ExitCode {
    let argument = args.first();
    let mut context = StepContext::new(Arc::new(settings.clone()), None);
    context.manual = true;

    let result = match command {
        StepCommand::Promote => run_exclusively(context, promote_manually),
        StepCommand::Demote => run_exclusively(context, demote_manually),
        StepCommand::OpenVolume => run_as_paused_primary(context, open_volume),
        StepCommand::RepairVolume => run_as_paused_primary(context, repair::repair_file_system),
        StepCommand::ForgetCorruption => corruption::clear_local_record(settings),
        StepCommand::RestartMaster => require_valid_master_config(&context)
            .and_then(|()| run_exclusively(context, restart_master)),
        StepCommand::ReloadMaster => {
            require_valid_master_config(&context).and_then(|()| reload_master(&context))
        }
        StepCommand::EndMaster => {
            // systemd passes no pid if mfsmaster has already exited.
            if let Some(pid) =
                argument.and_then(|number| number.parse().ok()).filter(|pid| *pid > 1)
            {
                master_stop::supervise_systemd_stop(&context, pid);
            }
            Ok(())
        }
        StepCommand::WaitServing => {
            return run_wait_serving(&context, argument.map_or("60", String::as_str));
        }
    };
    exit_code_for(result, name)
}

/// Runs `work` with the role lock and the marker `busy`, so that the HA agent runs no step
/// meanwhile. Cleans up and wakes the agent afterwards, even after an interruption. Fails if the
/// agent stays busy for a minute.
fn run_exclusively(
    context: StepContext,
    work: impl FnOnce(StepContext) -> Result<(), String>,
) -> Result<(), String> {
    // This process's working directory must not keep the volume busy.
    let _ = std::env::set_current_dir("/");

    // The agent holds the lock for one step at a time, and the marker for the whole sequence. When
    // woken, it removes the marker of a killed command.
    let idle = !context.has_marker(ha::BUSY)
        || !wake_agent(&context.settings)
        || poll_until(BUSY_WAIT_SECS, || !context.has_marker(ha::BUSY));
    let lock = idle
        .then(|| StepLock::acquire_within(&context.settings, ha::ROLE_LOCK, BUSY_WAIT_SECS))
        .flatten()
        .ok_or("the worker is busy")?;

    let cleanup_context = context.clone();
    let signal_context = context.clone();
    signals::clean_up_on_signal(move || {
        clean_up_manual_step(&signal_context);
        wake_agent(&signal_context.settings);
    });

    let _ = File::create(context.settings.path_of(ha::BUSY));
    let result = work(context);

    clean_up_manual_step(&cleanup_context);
    drop(lock);
    wake_agent(&cleanup_context.settings);
    result
}

const MANUAL_RESTART_REASON: &str = "restart of mfsmaster";

/// Removes the marker `busy` and the pause of a manual restart, and restores the huge page setting.
/// If that pause remained, no failover could happen for six minutes.
fn clean_up_manual_step(context: &StepContext) {
    if context
        .state_files()
        .read_value(ha::RESTARTING)
        .is_some_and(|timer| timer.ends_with(MANUAL_RESTART_REASON))
    {
        context.remove_marker(ha::RESTARTING);
    }
    master_start::restore_huge_pages_setting(&context.settings);
    context.remove_marker(ha::BUSY);
}

/// Prints a line to stdout and ignores errors. The caller may have disconnected, and mfsctl would
/// repeat a command that reported a failure.
fn print_line_ignoring_errors(message: &str) {
    let _ = writeln!(std::io::stdout(), "{message}");
}

/// Runs all steps of a promotion in order, each only if the failover core allows it.
fn promote_manually(mut context: StepContext) -> Result<(), String> {
    context.begin_role_change(uptime_ms(), RoleChangeDirection::Promotion);
    replication::promote_drbd_manually(&context, replication::require_newest_data)?;

    for step in [FailoverStep::AddVip, FailoverStep::MountVolume, FailoverStep::StartMaster] {
        replication::require_newest_data(&context)?;
        execute_step(step, &context).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Runs all steps of a demotion in order, each under the demotion's deadline. The virtual IP is
/// removed after mfsmaster has stopped, because traffic in flight to the chunkservers still needs
/// it.
fn demote_manually(mut context: StepContext) -> Result<(), String> {
    context.begin_role_change(uptime_ms(), RoleChangeDirection::Demotion);
    [
        FailoverStep::StopMaster,
        FailoverStep::RemoveVip,
        FailoverStep::UnmountVolume,
        FailoverStep::DemoteDrbd,
    ]
    .into_iter()
    .try_for_each(|step| run_step_with_deadline(step, &context, execute_step))
    .map_err(|error| error.to_string())
}

/// Makes this node Primary, with the usual votes but without the virtual IP and mfsmaster, and then
/// runs `work` on the volume. This is allowed only while failover is paused, so that neither node
/// acts by itself. `mfs-ha demote` ends this state.
fn run_as_paused_primary(
    context: StepContext,
    work: fn(&StepContext) -> Result<(), String>,
) -> Result<(), String> {
    context
        .state_files()
        .active_pause(uptime_ms() / 1000)
        .ok_or("refused: only while automatic failover is paused")?;
    run_exclusively(context, |context| {
        if master_unit::is_running(&context) {
            return Err("refused: mfsmaster runs here".to_owned());
        }
        // A restore needs the volume even if its data are the older ones.
        replication::promote_drbd_manually(&context, |_| Ok(()))?;
        work(&context)
    })
}

/// Mounts the volume for a restore of the metadata, and adds the tail of memory commit.
fn open_volume(context: &StepContext) -> Result<(), String> {
    let settings = &context.settings;
    volume::mount_volume(context)?;

    let data = &settings.data_path;
    completion::find_open_session(Path::new(&settings.mount_point), data)
        .and_then(|session| {
            session.map(|id| completion::complete_changelog(settings, data, id)).transpose()
        })
        .map_err(|error| format!("the last changes of memory commit cannot be added: {error}"))?;

    print_line_ignoring_errors(&format!("mounted={}", context.settings.mount_point));
    Ok(())
}

/// Tests mfsmaster's configuration and fails if it is refused. An mfsmaster that keeps running with
/// its old settings is better than none, and better than clients that lose their exports.
fn require_valid_master_config(context: &StepContext) -> Result<(), String> {
    let refused = trial::run_config_trial(&context.settings, true).problems;
    if refused.is_empty() {
        Ok(())
    } else {
        Err(format!("refused, mfsmaster goes on as it is: {}", refused.join(";")))
    }
}

/// Stops and starts mfsmaster on the active master, and pauses failover meanwhile.
fn restart_master(mut context: StepContext) -> Result<(), String> {
    if !context.is_primary() {
        return Err("this node is not active".to_owned());
    }

    context.in_place = true;
    context.set_timer(ha::RESTARTING, context.settings.stop_timeout + 330, MANUAL_RESTART_REASON);
    master_stop::stop_master(&context)?;
    master_start::start_master(&context, drop)?;
    print_line_ignoring_errors("mfsmaster restarted");
    Ok(())
}

/// Makes the running mfsmaster reload its configuration through systemd.
fn reload_master(context: &StepContext) -> Result<(), String> {
    if !master_unit::is_running(context) {
        return Err("mfsmaster does not run here".to_owned());
    }
    master_unit::run_systemctl(context, RELOAD_TIMEOUT_SECS, &["reload"])
        .map_err(|output| format!("systemctl reload failed: {output}"))
}

/// Brings the DRBD resource up for its systemd unit, and logs the reason for a failure.
pub fn adjust_resource_for_unit(settings: &HaSettings) -> Result<(), String> {
    let mut context = StepContext::new(Arc::new(settings.clone()), None);
    context.manual = true;
    replication::adjust_resource_with_retries(&context).map_err(|error| {
        context.log(&error);
        "failed; the agent tries again".to_owned()
    })
}

/// Runs `mfs-ha wait-serving`: waits up to `seconds` for mfsmaster to answer at the virtual IP, and
/// fails if it does not.
fn run_wait_serving(context: &StepContext, seconds: &str) -> ExitCode {
    let Ok(seconds) = seconds.parse::<u32>() else {
        return log_failure("wait-serving: give a number of seconds", 64);
    };
    if poll_until(seconds.into(), || {
        context.master_address().is_some_and(liveness::is_master_responding)
    }) {
        return ExitCode::SUCCESS;
    }
    let _ = writeln!(
        std::io::stderr(),
        "mfsmaster does not answer at {}:{}",
        context.settings.vip,
        context.settings.master_port
    );
    ExitCode::FAILURE
}

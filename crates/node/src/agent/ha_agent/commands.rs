//! The `mfs-ha` commands that need a decision of the failover core. The entry points are
//! [`run_agent_command`] and [`submit_operator_request`].
//!
//! They send a request to the HA agent, so that only one process decides. If no agent answers, they
//! run the same core themselves.

use std::io::{IsTerminal, Write};
use std::process::{Command, ExitCode};
use std::thread;
use std::time::Duration;

use drbd_state::DrbdDataState;
use failover_core::{DrbdRole, RequestedRole};
use node_files::ha;
use rustix::process::{Pid, Signal, kill_process};

use super::control_socket::{
    self, ControlRequest, ControlRequestError, ControlResponse, RollbackRequest,
};
use super::{AgentMode, HaAgent, OperatorRequest, core_lock, startup};
use crate::agent::monitors::transitions;
use crate::agent::steps;
use crate::command_line::AgentCommand;
use crate::data::memory_commit::recovery;
use crate::data::rewind;
use crate::host::machine::{LocalMachine, uptime_ms};
use crate::host::subprocess::ProgramError;
use crate::host::{files, subprocess};
use crate::quorum::crash_record;
use crate::settings::HaSettings;
use crate::state::state_files::{StateFiles, process_start_stamp, wake_agent};
use crate::supervision::lease_guard;
use crate::{log_failure, log_message, print_with_status};

/// How long `reconcile` waits in addition to the configured timeouts, because large metadata take
/// minutes to load.
const RECONCILE_EXTRA_WAIT_SECS: u64 = 900;
/// How long an [`OperatorRequest`] waits for a silent agent. It is short because clients may be
/// waiting for a switchover.
const OPERATOR_SILENCE_TIMEOUT_SECS: u32 = 3;
/// How long a fence request waits for a silent agent.
const FENCE_SILENCE_TIMEOUT_SECS: u32 = 4;
/// How long other requests wait for a silent agent.
const SILENCE_TIMEOUT_SECS: u32 = 30;
/// How often a request tries to reach an agent that holds the lock but does not listen.
const CONNECT_ATTEMPTS: u32 = 250;
const FENCE_CONNECT_ATTEMPTS: u32 = 10;
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How long an undecided fence request leaves the lock of the core to an agent that is starting.
const AGENT_START_PAUSE: Duration = Duration::from_millis(500);

const FORCE_PRIMARY_TIMEOUT: Duration = Duration::from_secs(40);
const SYSTEM_STATE_TIMEOUT: Duration = Duration::from_secs(5);
const ROLE_LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const ALERT_SAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs `command` with the arguments that follow its name.
pub fn run_agent_command(
    settings: &HaSettings,
    command: AgentCommand,
    args: &[String],
) -> ExitCode {
    let arg = |index: usize| args.get(index).map_or("", String::as_str);
    let submit = |request| submit_request(settings, request);

    match command {
        AgentCommand::Worker => startup::run_daemon(settings),
        AgentCommand::Agent => lease_guard::run_lease_guard(settings),
        AgentCommand::Fence => submit(ControlRequest::Fence).0.into(),
        // mfsmaster's writes wait for this command, and a witness that is down takes seconds. So
        // the agent releases the votes, and nothing waits for it here.
        AgentCommand::Unfence => {
            wake_agent(settings);
            ExitCode::SUCCESS
        }
        AgentCommand::Seize => match arg(0) {
            "THE-PEER-IS-DEAD" => {
                let has_word = |word: &str| args.iter().any(|argument| argument == word);
                let request = if has_word("WITHOUT-WITNESSES") {
                    ControlRequest::ForceWithoutWitnesses
                } else {
                    ControlRequest::SeizeVotes
                };
                print_response(if has_word("KEEP-MOUNTS") {
                    submit(request)
                } else {
                    submit_rewind(settings, request)
                })
            }
            _ => log_failure(
                "seize: add THE-PEER-IS-DEAD, and be sure: two primaries destroy data",
                64,
            ),
        },
        AgentCommand::ForcePrimary if arg(0) == "I-ACCEPT-THE-LOSS" => {
            crate::exit_code_for(force_drbd_primary(settings), "force-primary")
        }
        AgentCommand::ForcePrimary => log_failure(
            "force-primary: add I-ACCEPT-THE-LOSS: changes that only the peer has are lost",
            64,
        ),
        AgentCommand::Rollback => match (arg(0), arg(1)) {
            ("discard", "I-ACCEPT-THE-LOSS") => {
                print_response(submit(ControlRequest::Rollback(RollbackRequest::Discard)))
            }
            ("keep", "I-ACCEPT-THE-LOSS") => print_response(submit_rewind(
                settings,
                ControlRequest::Rollback(RollbackRequest::Keep),
            )),
            _ => log_failure(
                "rollback: give discard or keep, and add I-ACCEPT-THE-LOSS: either choice can \
                 lose changes",
                64,
            ),
        },
        AgentCommand::BeforeDrbd => {
            crate::exit_code_for(check_before_drbd_starts(settings), "before-drbd")
        }
        AgentCommand::BeforeAttach => {
            crate::exit_code_for(check_before_disk_is_attached(settings), "before-attach")
        }
        AgentCommand::BringUp => crate::exit_code_for(run_bring_up(settings), "bring-up"),
        AgentCommand::Release => print_response(submit(ControlRequest::ReleaseVotes)),
        AgentCommand::ClearFault if arg(0) == "restored" => {
            print_response(submit(ControlRequest::MetadataRestored))
        }
        AgentCommand::ClearFault => print_response(submit(ControlRequest::ClearFault)),
        AgentCommand::GiveUpTail if arg(0) == "I-ACCEPT-THE-LOSS" => {
            match recovery::give_up_awaited_tail(settings) {
                Ok(()) => print_response(submit(ControlRequest::ClearFault)),
                Err(reason) => log_failure(&format!("give-up-tail: refused: {reason}"), 1),
            }
        }
        AgentCommand::GiveUpTail => log_failure(
            "give-up-tail: add I-ACCEPT-THE-LOSS: the last acknowledged changes may be lost",
            64,
        ),
        AgentCommand::Decline => {
            let reason = if arg(0).is_empty() { "by hand" } else { arg(0) };
            print_response(submit(ControlRequest::DeclineElection(reason.to_owned())))
        }
        AgentCommand::Check => match submit(ControlRequest::CheckHealth) {
            (0, _) => ExitCode::SUCCESS,
            (status, reason) => print_with_status((format!("not healthy: {reason}"), status)),
        },
        AgentCommand::Reconcile => print_response(submit(ControlRequest::Reconcile)),
        AgentCommand::StopAll => run_stop_all(settings),
        AgentCommand::MasterExited => run_master_exited(settings),
    }
}

/// Submits a request with which this node's data take the place of a history that may be longer.
///
/// An mfsmaster that has been waiting for a quorum is killed, because only a start replaces the mount
/// token. The HA agent restarts it.
fn submit_rewind(settings: &HaSettings, request: ControlRequest) -> ControlResponse {
    let was_marked = rewind::is_node_marked(settings);
    if let Err(reason) = rewind::mark_node(settings) {
        return (1, reason);
    }
    let waiting_master = LocalMachine::new(&settings.proc).find_master_pid();
    let waiting_master = waiting_master.and_then(|pid| Pid::from_raw(pid.cast_signed()));

    let response = submit_request(settings, request);
    match (response.0, waiting_master) {
        (0, Some(pid)) => _ = kill_process(pid, Signal::KILL),
        (1.., _) if !was_marked => rewind::unmark_node(settings),
        _ => {}
    }
    response
}

/// Runs `mfs-ha bring-up`, which replaces the start command of `drbd@RESOURCE.service` and brings
/// the DRBD resource up. It leaves that to the HA agent, and succeeds all the same, if the rollback
/// check has not passed.
fn run_bring_up(settings: &HaSettings) -> Result<(), String> {
    if let Err(reason) = check_before_drbd_starts(settings) {
        log_message(&format!("bring-up: {reason}: the agent will bring DRBD up when that is safe"));
        return Ok(());
    }
    steps::adjust_resource_for_unit(settings)
}

/// Decides whether systemd may bring DRBD up. At the first start after a boot, that takes one round
/// of the rollback check, because a resync would hide the evidence of a rollback. Also records an
/// outdated disk.
///
/// # Errors
/// The disk is rolled back, or the check has not passed within a few seconds. The HA agent
/// continues with it.
fn check_before_drbd_starts(settings: &HaSettings) -> Result<(), String> {
    let files = StateFiles::new(settings);
    files.require_disk_not_rolled_back()?;
    steps::record_outdated_disk(settings);

    let needs_check = !files.exists(ha::DRBD_WAS_UP)
        && files::may_exist(&settings.path_of(ha::CHECKPOINT))
        && LocalMachine::new(&settings.proc).read_drbd_state(settings).role() == DrbdRole::Unknown;
    if !needs_check {
        return Ok(());
    }

    match submit_request(settings, ControlRequest::Rollback(RollbackRequest::Check)) {
        // A slow witness may have revealed a rollback after the response.
        (0, _) => files.require_disk_not_rolled_back(),
        (_, reason) => Err(reason),
    }
}

/// Runs `mfs-ha before-attach`, which decides whether mfsctl may attach the backing disk. A disk
/// that has appeared after the boot is first compared with the latest checkpoint. Also records an
/// outdated disk.
///
/// # Errors
/// The disk is rolled back, or cannot be read.
fn check_before_disk_is_attached(settings: &HaSettings) -> Result<(), String> {
    let files = StateFiles::new(settings);
    files.require_disk_not_rolled_back()?;
    steps::record_outdated_disk(settings);
    if !files.is_disk_comparison_pending() {
        return Ok(());
    }
    match submit_request(settings, ControlRequest::Rollback(RollbackRequest::CompareDisk)) {
        (0, _) => Ok(()),
        (_, reason) => Err(reason),
    }
}

/// Prints the message of a response, as output on success and as an error otherwise, and returns
/// its exit code.
fn print_response((status, message): ControlResponse) -> ExitCode {
    match status {
        _ if message.is_empty() => status.into(),
        0 => print_with_status((message, 0)),
        _ => log_failure(&message, status),
    }
}

/// Sends `request` to the HA agent and returns its response. Handles the request in this process if
/// no agent is running or the agent hangs.
///
/// An agent that exits meanwhile gets the request again when it is back. A fence request does not
/// wait long for that, because the peer claims the votes half a second later. A reconcile request
/// that exceeds its time limit returns status 1 while the agent continues with it.
fn submit_request(settings: &HaSettings, request: ControlRequest) -> ControlResponse {
    loop {
        if let Some(response) = try_request(settings, request.clone()) {
            return response;
        }
        thread::sleep(AGENT_START_PAUSE);
    }
}

/// Makes one attempt of [`submit_request`]. Returns `None` if a fence request is still undecided.
fn try_request(settings: &HaSettings, request: ControlRequest) -> Option<ControlResponse> {
    let is_fence = request == ControlRequest::Fence;
    let silence_timeout = if is_fence { FENCE_SILENCE_TIMEOUT_SECS } else { SILENCE_TIMEOUT_SECS };
    let attempts = if is_fence { FENCE_CONNECT_ATTEMPTS } else { CONNECT_ATTEMPTS };
    let max_seconds = if request == ControlRequest::Reconcile {
        settings.promote_timeout + settings.stop_timeout + RECONCILE_EXTRA_WAIT_SECS
    } else {
        u64::MAX
    };

    let mut lock = None;
    for _ in 0..attempts {
        match control_socket::send_request(settings, &request, silence_timeout, max_seconds) {
            Ok(response) => return Some(response),
            Err(ControlRequestError::TimedOut) => {
                return Some((
                    1,
                    format!(
                        "reconcile: not done within {max_seconds} s: the service goes on with it"
                    ),
                ));
            }
            Err(ControlRequestError::Unresponsive) => break,
            Err(ControlRequestError::NotRunning) => {}
        }

        if let Ok(acquired) = core_lock::try_lock_core(settings) {
            lock = acquired;
            break;
        }

        // The holder of the lock is just starting, or accepts no requests.
        thread::sleep(CONNECT_RETRY_INTERVAL);
    }

    let response = startup::handle_request_locally(settings, request);
    drop(lock);
    response
}

/// Has the failover core decide on a hold, a switchover or a planned stop: in the HA agent, or in
/// this process if the agent is not running, hangs, or belongs to a release that does not know the
/// request.
///
/// This process then only stores the decision in the state files, from which the agent of every
/// release takes it up. So it needs neither a second attempt nor the lock of the core.
///
/// # Errors
/// The message for the operator if the core refuses the request, or its result cannot be stored.
pub fn submit_operator_request(
    settings: &HaSettings,
    request: &OperatorRequest,
) -> Result<(), String> {
    let control_request = ControlRequest::Operator(request.clone());
    match control_socket::send_request(
        settings,
        &control_request,
        OPERATOR_SILENCE_TIMEOUT_SECS,
        u64::MAX,
    ) {
        // The agent has written this line to the journal, and an operator at a terminal sees it
        // too.
        Ok((0, line)) if !line.is_empty() && std::io::stderr().is_terminal() => {
            drop(writeln!(std::io::stderr(), "{line}"))
        }
        Ok((0, _)) => {}
        Ok((_, refusal)) => return Err(refusal),
        Err(_) => HaAgent::new(settings, AgentMode::StateCommand)
            .handle_operator_request_locally(request)?,
    }

    wake_agent(settings);
    Ok(())
}

/// Runs `drbdadm primary --force`, which makes data that are not up to date the only valid data,
/// and tells the core to accept the loss.
///
/// # Errors
/// The resource is down, its disk is missing or rolled back, the peer is connected, this node does
/// not hold the votes, or `drbdadm` fails.
fn force_drbd_primary(settings: &HaSettings) -> Result<(), String> {
    StateFiles::new(settings).require_disk_not_rolled_back()?;
    let mut machine = LocalMachine::new(&settings.proc);
    let drbd_state = machine.read_drbd_state(settings);
    if !drbd_state.is_up() {
        return Err(format!("resource {} is not up", settings.resource));
    }
    if drbd_state.is_primary() {
        return Ok(());
    }

    if machine.observe(settings, &drbd_state).is_connected() {
        return Err("refused: the peer is connected".to_owned());
    }
    if drbd_state.may_be_connected() {
        return Err(format!("refused: the peer may be connected ({})", drbd_state.connection));
    }
    if StateFiles::new(settings).held_votes().is_none() {
        return Err("refused: this node does not hold the votes (seize)".to_owned());
    }
    let disk = &drbd_state.disk;
    if matches!(
        disk,
        DrbdDataState::Diskless
            | DrbdDataState::Failed
            | DrbdDataState::Detaching
            | DrbdDataState::Attaching
    ) {
        return Err(format!("refused: the disk is {disk}"));
    }

    rewind::mark_node(settings)?;
    log_message(&format!("force-primary: by hand, with the disk {disk}"));
    subprocess::run_with_timeout(
        FORCE_PRIMARY_TIMEOUT,
        Command::new("drbdadm").args(["primary", "--force", &settings.resource]),
    )?;
    if !machine.read_drbd_state(settings).is_primary() {
        return Err("still not Primary".to_owned());
    }

    submit_request(settings, ControlRequest::AcceptDataLoss);
    Ok(())
}

/// Runs `mfs-ha stop-all`, which follows the end of keepalived. At a shutdown, DRBD and the network
/// are still up then.
fn run_stop_all(settings: &HaSettings) -> ExitCode {
    end_pause_if_it_blocks_shutdown(settings);
    demote_unless_paused(settings);

    if is_shutting_down() {
        match record_final_checkpoint(settings) {
            Ok(()) => log_message("stop-all: the final checkpoint is recorded"),
            Err(reason) => {
                log_message(&format!("stop-all: the final checkpoint is not recorded: {reason}"))
            }
        }
    }
    ExitCode::SUCCESS
}

/// Ends a pause at a shutdown while writes are suspended. Only a forced demotion can then stop
/// mfsmaster and unmount the volume.
fn end_pause_if_it_blocks_shutdown(settings: &HaSettings) {
    let files = StateFiles::new(settings);
    if files.active_pause(uptime_ms() / 1000).is_none() {
        return;
    }

    let mut machine = LocalMachine::new(&settings.proc);
    let drbd_state = machine.read_drbd_state(settings);
    if machine.observe(settings, &drbd_state).are_writes_suspended() && is_shutting_down() {
        files.remove(ha::HOLD);
        files.remove(ha::RESTARTING);
    }
}

fn is_shutting_down() -> bool {
    let result = subprocess::run_with_typed_error(
        SYSTEM_STATE_TIMEOUT,
        Command::new("systemctl").arg("is-system-running"),
    );
    match result {
        Ok(state) | Err(ProgramError::Failed { output: state }) => state == "stopping",
        Err(_) => false,
    }
}

/// Has the HA agent record the checkpoint that reveals a rollback to any earlier snapshot.
fn record_final_checkpoint(settings: &HaSettings) -> Result<(), String> {
    let request = ControlRequest::Rollback(RollbackRequest::FinalCheckpoint);

    match control_socket::send_request(settings, &request, OPERATOR_SILENCE_TIMEOUT_SECS, u64::MAX)
    {
        Ok((0, _)) => crash_record::record_clean_stop(settings).map_err(|error| error.to_string()),
        Ok((_, reason)) => Err(reason),
        Err(_) => Err("the HA agent does not answer".to_owned()),
    }
}

/// Demotes this node and returns once it is passive, however long saving the metadata takes. Does
/// nothing while failover is paused.
fn demote_unless_paused(settings: &HaSettings) {
    let files = StateFiles::new(settings);
    if let Some((_, reason)) = files.active_pause(uptime_ms() / 1000) {
        log_message(&format!(
            "stop-all: automatic failover is paused ({reason}): nothing is stopped"
        ));
        return;
    }

    let lock =
        files::acquire_lock_file(&settings.path_of(ha::REQUESTED_ROLE_LOCK), ROLE_LOCK_TIMEOUT);
    files.write_value(ha::REQUESTED_ROLE, "stop");

    // An earlier notification from keepalived may still arrive, and must not override this one.
    files.write_value(ha::REQUESTED_ROLE_STAMP, &process_start_stamp());
    drop(lock);
    submit_request(settings, ControlRequest::StopAll);

    // `/run` is lost at a shutdown, so unsent alerts are saved to the disk.
    if settings.alert_inbox.is_dir() {
        let _ = subprocess::run_with_timeout(
            ALERT_SAVE_TIMEOUT,
            Command::new(&settings.program).args(["alert", "save"]),
        );
    }
}

/// Runs `mfs-ha master-exited`: records how mfsmaster exited, and notifies the HA agent unless the
/// exit was requested. systemd runs this after each exit of mfsmaster, and starts no new one before
/// it returns. An agent that is not running finds mfsmaster missing when it starts.
fn run_master_exited(settings: &HaSettings) -> ExitCode {
    let exit_description = transitions::record_master_exit(settings);
    let files = StateFiles::new(settings);
    let now = uptime_ms() / 1000;
    let was_requested = files.requested_role() != RequestedRole::Master
        || files.exists(ha::BUSY)
        || files.active_timer(ha::STOPPING, now).is_some();
    if was_requested {
        return ExitCode::SUCCESS;
    }

    // At a shutdown, the end of keepalived demotes this node.
    if is_shutting_down() {
        files.write_value(ha::STOPPING, &format!("{} shutdown", now + settings.stop_timeout + 30));
    }

    let _ = control_socket::send_request(
        settings,
        &ControlRequest::MasterExited(exit_description),
        5,
        5,
    );
    ExitCode::SUCCESS
}

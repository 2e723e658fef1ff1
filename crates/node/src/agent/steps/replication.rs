//! The steps that act on the DRBD resource: promoting it, demoting it and bringing it up. The entry
//! points are [`try_promote_drbd`], [`demote_drbd`] and [`bring_resource_up`].

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use failover_core::{DrbdDiskState, DrbdRole, WitnessMask, WitnessReply, WitnessVerb};
use node_files::ha;

use super::context::{
    StepContext, UptimeStopwatch, poll_until, redact_shared_secret, run_with_timeout,
    sleep_before_retry,
};
use super::{StepError, blocking_processes, record_outdated_disk, volume};
use crate::data::volume_view;
use crate::host::machine::{liveness, uptime_ms};
use crate::host::subprocess;
use crate::quorum::witness_client::{self, TokenRegistry, WitnessRequest};
use crate::state::state_files::CoreUse;

/// How much longer a promotion waits each time that it finds the peer saving its metadata.
const PEER_SAVE_EXTENSION_MS: u64 = 10_000;
/// How long a demotion that DRBD refuses is retried.
const DEMOTE_RETRY_SECS: u64 = 15;
const ADJUST_TIMEOUT_SECS: u64 = 60;

const SECONDARY_TIMEOUT_SECS: u64 = 10;
const ADJUST_RETRY_DELAY: Duration = Duration::from_secs(2);
const MARKER_REMOVAL_TIMEOUT_SECS: u64 = 5;
const RESET_FAILED_TIMEOUT_SECS: u64 = 10;

/// Makes one attempt to become Primary. Without its peer, DRBD calls its fence-peer handler, which
/// queries the witnesses.
pub fn try_promote_drbd(context: &StepContext) -> Result<(), StepError> {
    require_readable_state(context)?;
    context.state_files().require_disk_not_rolled_back()?;
    let result = context.run_drbdadm(context.settings.fence_timeout + 25, "primary");
    result.map_err(|error| {
        if context.read_drbd_state().is_connected() {
            StepError::Failed(error)
        } else {
            StepError::PeerLost(error)
        }
    })
}

/// Refuses a promotion while a state file cannot be read: it may say that the data here are older,
/// or that this node must stay down.
pub fn require_readable_state(context: &StepContext) -> Result<(), String> {
    context.state_files().unreadable_state_error().map_or(Ok(()), Err)
}

/// Asks the failover core whether this node may serve its data. Beside a diskless peer, it claims the
/// votes first.
pub fn require_newest_data(context: &StepContext) -> Result<(), String> {
    let settings = &context.settings;
    let observed = context.machine().observe(settings, &context.read_drbd_state());
    if observed.has_diskless_peer() && context.state_files().held_votes().is_none() {
        is_claim_refused_by_witnesses(context);
    }

    let mut files = context.state_files();
    let mut core = files.restore_core(settings, CoreUse::Command);
    files.load_core_state(&mut core, &TokenRegistry::default());
    core.check_manual_promotion(uptime_ms(), &observed).map_err(|problem| {
        format!("refused, because {}: see `mfsctl failover --force --dry-run`", problem.message())
    })
}

/// Becomes Primary for an operator's command. Waits for the peer's demotion, and retries until
/// `promote_wait` has passed. Each attempt needs the consent of `check`.
pub fn promote_drbd_manually(
    context: &StepContext,
    check: fn(&StepContext) -> Result<(), String>,
) -> Result<(), String> {
    require_readable_state(context)?;
    context.state_files().require_disk_not_rolled_back()?;

    let settings = &context.settings;
    let stopwatch = UptimeStopwatch::start();
    let mut peer_timeout = (settings.promote_timeout + settings.stop_timeout) * 1000;
    let mut received_before = None;
    loop {
        let drbd_state = context.read_drbd_state();
        match drbd_state.role() {
            DrbdRole::Unknown => return Err(format!("resource {} is not up", settings.resource)),
            DrbdRole::Primary => break,
            DrbdRole::Secondary => {}
        }

        if drbd_state.is_connected() && drbd_state.peer_role() == DrbdRole::Primary {
            // The peer is demoting itself. It gets the time that this may take, and more while it
            // no longer serves but is saving its metadata.
            let before =
                received_before.get_or_insert_with(|| volume_view::received_counter(settings));
            if stopwatch.elapsed_ms() >= peer_timeout {
                let received = volume_view::received_counter(settings);
                let is_peer_saving = received != *before
                    && !context.master_address().is_some_and(liveness::is_master_responding);
                if !is_peer_saving {
                    return Err("the peer stays primary".to_owned());
                }
                *before = received;
                peer_timeout = stopwatch.elapsed_ms() + PEER_SAVE_EXTENSION_MS;
            }

            stopwatch.sleep_before_next_poll();
            continue;
        }

        if !drbd_state.is_connected()
            && drbd_state.peer_disk() == DrbdDiskState::Outdated
            && is_claim_refused_by_witnesses(context)
        {
            return Err(format!("the witnesses name {}, which may serve already", settings.peer));
        }

        check(context)?;
        match try_promote_drbd(context) {
            Ok(()) => break,
            Err(error) if stopwatch.has_elapsed(settings.promote_timeout) => {
                return Err(error.to_string());
            }
            Err(_) => sleep_before_retry(),
        }
    }

    context.log_promotion("primary");
    Ok(())
}

/// Claims the votes, records them if a majority grants them, and returns true only if a majority
/// votes for the peer.
///
/// DRBD sends no fence request if it considers the peer outdated. An operator may have let that
/// peer take over since, and while the masters cannot reach each other only the witnesses know.
/// Without their answer the promotion proceeds, because no witnesses are needed after a clean
/// shutdown of the standby. They are not queried if an operator has just confirmed that the peer is
/// dead.
fn is_claim_refused_by_witnesses(context: &StepContext) -> bool {
    let settings = &context.settings;
    let state_files = context.state_files();
    let (witness_set, witnesses) = witness_client::configured_witnesses(settings);
    let is_peer_confirmed_dead = || {
        state_files.held_votes().is_some()
            && state_files.active_timer(ha::FORCED_VOTES_TIMER, uptime_ms() / 1000).is_some()
    };
    if witnesses.is_empty() || is_peer_confirmed_dead() {
        return false;
    }

    let tokens = Arc::new(TokenRegistry::default());
    let (sender, replies) = channel();
    let token_text = tokens.text_for(MANUAL_CLAIM_TOKEN);
    for (bit, witness) in
        (0..WitnessMask::BITS).map(|number| -> WitnessMask { 1 << number }).zip(witnesses)
    {
        let context = context.clone();
        let tokens = Arc::clone(&tokens);
        let sender = sender.clone();
        subprocess::spawn_detached(move || {
            let _ = sender.send((bit, request_vote(&context, witness, &tokens)));
        });
    }

    drop(sender);
    let mut granted = 0;
    let mut refused = 0;
    for (bit, reply) in replies {
        match reply {
            WitnessReply::Answered { granted: true, .. } => granted |= bit,
            WitnessReply::Answered { .. } => refused |= bit,
            WitnessReply::Silent | WitnessReply::Abstained { .. } => {}
        }

        let tally = witness_set.tally(granted, refused, false);
        if tally.refused {
            return true;
        }
        if tally.granted {
            context.state_files().record_held_votes(&token_text);
            break;
        }
    }
    false
}

/// The token number of a command's claim. A command makes only one claim at a time.
const MANUAL_CLAIM_TOKEN: u64 = 1;

/// Asks one witness for its vote, and returns the reply.
fn request_vote(
    context: &StepContext,
    witness: SocketAddr,
    tokens: &TokenRegistry,
) -> WitnessReply {
    let settings = &context.settings;
    let request = WitnessRequest {
        resource: &settings.resource,
        node: &settings.node,
        secret: &settings.witness_secret,
        verb: WitnessVerb::Claim,
        token: MANUAL_CLAIM_TOKEN,
        context: Some(context.state_files().checkpoints.request_context(witness.ip())),
    };
    witness_client::query_witness(
        witness,
        Duration::from_secs(settings.witness_timeout),
        &request,
        tokens,
    )
}

/// Makes the resource Secondary. While DRBD refuses, releases whatever still holds the device and
/// retries for 15 seconds.
pub fn demote_drbd(context: &StepContext) -> Result<(), String> {
    let stopwatch = UptimeStopwatch::start();
    while context.is_primary() {
        let Err(error) = context.run_drbdadm(SECONDARY_TIMEOUT_SECS, "secondary") else { break };
        if stopwatch.has_elapsed(DEMOTE_RETRY_SECS) {
            return context.fail_demotion(error);
        }
        // A mount that had timed out may have completed since.
        volume::release_mount_point(context)?;
        blocking_processes::kill_private_mount_holders(context);
        sleep_before_retry();
    }
    context.log_demotion("secondary");
    Ok(())
}

/// Runs `drbdadm adjust`, which brings the resource in line with its configuration. Changes made
/// before a failure stay in effect.
fn adjust_resource(context: &StepContext) -> Result<(), String> {
    let stopwatch = UptimeStopwatch::start();
    let outcome = subprocess::run_while(
        Command::new("drbdadm").args(["adjust", &context.settings.resource]),
        || !stopwatch.has_elapsed(ADJUST_TIMEOUT_SECS),
    );

    // The exit statuses are those that a shell would report.
    let (status, output) = match outcome {
        Ok(outcome) => {
            (outcome.status.map_or(124, |status| status.code().unwrap_or(128)), outcome.output)
        }
        Err(error) => (127, error.to_string()),
    };
    let message = format!(
        "drbdadm adjust: exit {status}: {}",
        redact_shared_secret(&output).replace('\n', " ")
    );

    if status != 0 {
        return Err(message);
    }
    if !output.is_empty() {
        context.log(&message);
    }
    Ok(())
}

/// Runs `drbdadm adjust` up to three times. A slow machine exceeds the 5 s that `drbdadm` gives
/// each command, and a resource that is left before it connects would look as if an operator had
/// disconnected it.
pub fn adjust_resource_with_retries(context: &StepContext) -> Result<(), String> {
    for _ in 0..2 {
        let Err(error) = adjust_resource(context) else { return Ok(()) };
        context.log(&error);
        std::thread::sleep(ADJUST_RETRY_DELAY);
    }
    adjust_resource(context)
}

/// Brings the DRBD resource up or reconnects it, and clears the failed state of its systemd units.
/// Refuses a rolled-back disk.
pub fn bring_resource_up(context: &StepContext) -> Result<(), String> {
    // Just after a repair, the marker is still being removed in the background.
    poll_until(MARKER_REMOVAL_TIMEOUT_SECS, || {
        context.state_files().rolled_back_offset().is_none()
    });
    context.state_files().require_disk_not_rolled_back()?;

    record_outdated_disk(&context.settings);
    adjust_resource_with_retries(context)?;
    context.remove_marker(ha::STANDALONE_CAUSE);

    // If a unit stayed failed, the resource would be brought up again after an operator has taken
    // it down.
    let _ = run_with_timeout(
        RESET_FAILED_TIMEOUT_SECS,
        "systemctl",
        &["reset-failed", &format!("drbd@{}.service", context.settings.resource), "drbd.service"],
    );
    Ok(())
}

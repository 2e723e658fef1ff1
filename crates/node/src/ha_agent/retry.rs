//! Decides whether a retry or a longer wait that the core wants makes sense, in the cases in which only another program or the peer can
//! tell. The entry points are [`HaAgent::is_step_due`] and [`HaAgent::guard_reconnect`].

use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use failover_core::{CoreEvent, FailoverStep, Millis, Notification};

use super::step_runner::StepFn;
use super::{AgentMessage, HaAgent};
use crate::machine::{liveness, uptime_ms};
use crate::settings::HaSettings;
use crate::steps::StepError;
use crate::tick::BackgroundTask;
use crate::{files, log_message, subprocess, volume_view};

/// The timers and background tasks of the checks in this module.
#[derive(Default)]
pub struct RetryState {
    keepalived_backoff: RestartBackoff,
    /// When the kernel log is read next while DRBD is `StandAlone`.
    next_kernel_log_check_at: Millis,
    kernel_log_task: BackgroundTask,
    /// When the peer's progress is checked next.
    next_peer_save_check_at: Millis,
    peer_save_task: BackgroundTask,
    /// DRBD's counter of the data received from the peer, as of the last check.
    last_received: Arc<Mutex<Option<String>>>,
}

/// An exponential backoff that starts at one minute and doubles up to an hour. It starts over after 15 quiet minutes, so that an old
/// network fault does not count against a new one.
#[derive(Default)]
struct RestartBackoff {
    next_attempt_at: Millis,
    delay: Millis,
}

impl RestartBackoff {
    /// Returns whether an attempt is allowed at `now` and, if so, starts the next delay.
    fn try_begin_attempt(&mut self, now: Millis) -> bool {
        if now < self.next_attempt_at {
            return false;
        }
        self.delay = if now >= self.next_attempt_at + 900_000 { 60_000 } else { (self.delay * 2).clamp(60_000, 3_600_000) };
        // The core requests this once a minute, and a tick may come slightly early.
        self.next_attempt_at = now + self.delay - 1_000;
        true
    }
}

impl HaAgent {
    /// Returns whether the agent should run a step that the core has requested. A restart of keepalived needs the node's address and is
    /// subject to a backoff.
    pub(super) fn is_step_due(&mut self, step: FailoverStep) -> bool {
        match step {
            // Without the node's address a restart would be useless, and the backoff would be long by the time the address is back.
            FailoverStep::RestartKeepalived => {
                self.machine.has_address(&self.settings.address) && self.retries.keepalived_backoff.try_begin_attempt(uptime_ms())
            }
            _ => true,
        }
    }

    /// Wraps the steps `DrbdUp` and `ReconnectDrbd` with logging, and the latter with a check that reconnecting is appropriate. Returns any
    /// other step unchanged. A skipped reconnect fails with an empty message.
    ///
    /// If the network returned while the peer was still Primary and about to self-fence, both sides refused the connection. The node with
    /// the votes then reconnects once the peer accepts connections. Both nodes reconnect after their addresses were missing. A split brain,
    /// and a resource that an operator has disconnected, are left to the operator.
    pub(super) fn guard_reconnect(&self, step: FailoverStep, run_step: StepFn) -> StepFn {
        if !matches!(step, FailoverStep::DrbdUp | FailoverStep::ReconnectDrbd) {
            return run_step;
        }
        let (settings, holds_votes) = (Arc::clone(&self.settings), self.core.persistent.held_votes.is_some());
        let connection =
            if self.drbd_state.connection.is_empty() { "not configured".to_owned() } else { self.drbd_state.connection.clone() };
        Box::new(move || {
            if step == FailoverStep::ReconnectDrbd
                && !(holds_votes && is_peer_accepting_connections(&settings))
                && !did_drbd_fail_to_bind(&settings)
            {
                return Err(StepError::Skipped);
            }
            log_message(&format!("resource {} is {connection}: trying again", settings.resource));
            match run_step() {
                Ok(()) => drop(files::remove_if_exists(&settings.run_dir.join("gave-up"))),
                Err(error) => log_message(&error.to_string()),
            }
            Ok(())
        })
    }

    /// While DRBD is `StandAlone`, checks in the background whether it failed to bind to the node's address, and notifies the core if so.
    /// The cause is recorded at once, because the kernel log may have lost it by the time the address is back.
    pub(super) fn check_standalone_cause(&mut self) {
        let now = uptime_ms();
        if self.drbd_state.connection != "StandAlone" {
            self.retries.next_kernel_log_check_at = 0;
            if self.observed.is_connected() {
                self.files.remove("gave-up");
            }
        } else if now >= self.retries.next_kernel_log_check_at {
            self.retries.next_kernel_log_check_at = now + 600_000;
            let (settings, sender) = (Arc::clone(&self.settings), self.sender.clone());
            self.retries.kernel_log_task.spawn_if_idle(move || {
                if did_drbd_fail_to_bind(&settings) {
                    let _ = files::write_atomically(&settings.run_dir.join("gave-up"), "bind before connect failed");
                    let _ = sender.send(AgentMessage::ForCore(CoreEvent::Notified(Notification::DrbdBindFailed)));
                }
            });
        }
    }

    /// While a promotion waits for the peer's demotion, checks in the background whether the peer is saving its metadata, and notifies the
    /// core if so. That is the case if it no longer serves but still sends data, and it may take any time.
    pub(super) fn check_peer_save_progress(&mut self) {
        let now = uptime_ms();
        if !self.core.is_waiting_for_peer_demotion() {
            self.retries.next_peer_save_check_at = now + 2_000;
            self.retries.last_received.lock().into_iter().for_each(|mut received| *received = None);
        } else if now >= self.retries.next_peer_save_check_at {
            self.retries.next_peer_save_check_at = now + 5_000;
            let (settings, sender, last_received) =
                (Arc::clone(&self.settings), self.sender.clone(), Arc::clone(&self.retries.last_received));
            self.retries.peer_save_task.spawn_if_idle(move || {
                let received = volume_view::received_counter(&settings);
                let previous = last_received.lock().ok().and_then(|mut last_received| last_received.replace(received.clone()));
                let peer_serves =
                    || settings.vip.parse().is_ok_and(|vip| liveness::is_master_responding(SocketAddr::new(vip, settings.master_port)));
                if previous.is_some_and(|previous| previous != received) && !peer_serves() {
                    let _ = sender.send(AgentMessage::ForCore(CoreEvent::Notified(Notification::PeerSavingMetadata)));
                }
            });
        }
    }
}

/// Returns whether the peer's DRBD port accepts a connection, which it does not after a split brain.
fn is_peer_accepting_connections(settings: &HaSettings) -> bool {
    let peer = settings.peer_address.parse().ok().zip(settings.drbd_port).map(|(address, port)| SocketAddr::new(address, port));
    peer.is_some_and(|peer| TcpStream::connect_timeout(&peer, Duration::from_secs(2)).is_ok())
}

/// Returns whether DRBD became `StandAlone` because it could not bind to the node's address, according to the kernel log or the saved
/// cause. DRBD then gives up for good, and that is its last message. A disconnection by hand, or a refusal after a split brain, would be
/// logged after it.
fn did_drbd_fail_to_bind(settings: &HaSettings) -> bool {
    let kernel_log = subprocess::run_with_timeout(Duration::from_secs(10), &mut Command::new("dmesg")).unwrap_or_default();
    let is_relevant = |line: &&str| {
        let is_connection_state =
            |arrow: &str| ["Connected ", "WFConnection ", "Connecting "].iter().any(|state| arrow.trim_start().starts_with(state));
        let patterns = ["bind before connect failed", "bind before listen failed", "Split-Brain detected", "nrelated data"];
        line.contains("drbd")
            && (patterns.iter().any(|pattern| line.contains(pattern)) || line.split("->").skip(1).any(is_connection_state))
    };
    let last =
        kernel_log.lines().rfind(is_relevant).map(str::to_owned).or_else(|| files::read_first_line(&settings.run_dir.join("gave-up")));
    last.is_some_and(|last| last.contains("bind before "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A switch that restarts occasionally over months must not make the delays longer and longer.
    #[test]
    fn the_backoff_starts_over_after_a_quiet_period() {
        let mut backoff = RestartBackoff::default();
        let seconds = [1015, 1073, 1075, 1135, 1195, 3000, 3058, 3060];
        assert_eq!(Vec::from_iter(seconds.into_iter().filter(|now| backoff.try_begin_attempt(now * 1000))), [1015, 1075, 1195, 3000, 3060]);
    }
}

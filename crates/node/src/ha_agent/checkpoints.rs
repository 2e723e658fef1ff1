//! Executes the core's actions for checkpoints: reads the disk's position, reports to the peer, and answers the peer's reports. The entry
//! points are [`HaAgent::start_disk_read`], [`HaAgent::send_peer_report`] and [`HaAgent::ensure_peer_listener`].

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use failover_core::{Checkpoint, CoreEvent, DiskPosition, DrbdRole, MasterReport, Millis, Notification};

use super::{AgentMessage, AgentMode, HaAgent};
use crate::machine::{uptime_ms, xfs_log};
use crate::monitors::drbd_resource::query_backing_disk;
use crate::peer_channel;
use crate::settings::HaSettings;
use crate::state_files::WITNESS_LIST_OUTDATED_MARKER;
use crate::subprocess::{run_in_thread_with_timeout, try_spawn_thread};

const DISK_READ_TIMEOUT: Duration = Duration::from_secs(20);
const BACKING_DISK_QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the listener offers this node as the source of a resync after the core has last confirmed that. The event loop may hang.
const SERVING_CHECKPOINT_VALIDITY_MS: Millis = 3_000;

/// What the event loop shares with the threads that read the disk and answer the peer.
#[derive(Default)]
pub struct CheckpointTasks {
    /// The path of DRBD's backing disk, if it is known. It is locked during a read.
    backing_disk: Arc<Mutex<Option<PathBuf>>>,
    /// This node's checkpoint while it is a safe source for a resync, and the time until which that holds.
    serving_checkpoint: Arc<Mutex<Option<(Checkpoint, Millis)>>>,
    has_started_listener: bool,
}

impl HaAgent {
    /// Reads the position of the backing disk in the background, and passes the result to the core.
    ///
    /// Every result after the first of a boot becomes a checkpoint, which only the HA agent itself may create. So a command leaves those
    /// requests pending until it exits.
    pub(super) fn start_disk_read(&mut self) {
        if self.mode != AgentMode::Daemon && self.core.runtime.rollback_check.trusted_position.is_some() {
            return;
        }
        let (settings, backing_disk) = (Arc::clone(&self.settings), Arc::clone(&self.checkpoint_tasks.backing_disk));
        let is_in_use = self.observed.role != DrbdRole::Unknown;
        self.answer_in_background(CoreEvent::DiskPositionRead, move || {
            run_in_thread_with_timeout(DISK_READ_TIMEOUT, move || read_backing_disk(&settings, &backing_disk, is_in_use)).flatten()
        });
    }

    /// Sends `report` to the peer in the background, and passes the reply to the core.
    pub(super) fn send_peer_report(&mut self, report: MasterReport, timeout: Millis) {
        let settings = Arc::clone(&self.settings);
        self.answer_in_background(CoreEvent::PeerReplied, move || {
            peer_channel::query_peer(&settings, report, Duration::from_millis(timeout))
        });
    }

    /// Runs `work` in a new thread, and passes exactly one event with its result to the core. That is `None` if no thread can be started.
    fn answer_in_background<T: 'static>(&mut self, event: fn(Option<T>) -> CoreEvent, work: impl FnOnce() -> Option<T> + Send + 'static) {
        let sender = self.sender.clone();
        if try_spawn_thread(move || drop(sender.send(AgentMessage::ForCore(event(work()))))).is_err() {
            self.queued_events.push_back(event(None));
        }
    }

    /// Starts the thread that answers the peer's reports, unless it has been started.
    pub(super) fn ensure_peer_listener(&mut self) {
        if self.checkpoint_tasks.has_started_listener {
            return;
        }
        let (settings, serving) = (Arc::clone(&self.settings), Arc::clone(&self.checkpoint_tasks.serving_checkpoint));
        let current_checkpoint = move || {
            let serving = *serving.lock().unwrap_or_else(PoisonError::into_inner);
            serving.filter(|(_, valid_until)| uptime_ms() < *valid_until).map(|(checkpoint, _)| checkpoint)
        };
        self.checkpoint_tasks.has_started_listener =
            try_spawn_thread(move || peer_channel::serve_peer(&settings, current_checkpoint)).is_ok();
    }

    /// Passes on what the core has concluded from the last event, for the peer and for `mfs-ha report`.
    pub(super) fn publish_checkpoint_state(&self) {
        if self.mode == AgentMode::Daemon {
            let report = self.core.own_report().filter(|_| self.core.is_safe_resync_source());
            *self.checkpoint_tasks.serving_checkpoint.lock().unwrap_or_else(PoisonError::into_inner) =
                report.map(|report| (report.checkpoint, uptime_ms() + SERVING_CHECKPOINT_VALIDITY_MS));
            self.files.update_value(WITNESS_LIST_OUTDATED_MARKER, self.core.is_witness_list_outdated().then_some(""));
        }
    }

    /// Queues the notification for a checkpoint that has become durable.
    pub(super) fn queue_saved_checkpoint(&mut self) {
        let sequence = self.files.checkpoints.take_newly_saved();
        self.queued_events.extend(sequence.map(|sequence| CoreEvent::Notified(Notification::CheckpointSaved(sequence))));
    }

    /// Lets a command's core take over a checkpoint that the HA agent has saved since the command began. The agent may be running although
    /// it did not respond, and a witness that knows its new checkpoint must not be taken for evidence of a rollback.
    pub(super) fn follow_checkpoint_of_agent(&mut self) {
        if self.mode != AgentMode::Daemon
            && let Ok(checkpoint) = self.files.checkpoints.read_checkpoint()
            && checkpoint.sequence > self.core.persistent.checkpoint.sequence
        {
            self.core.persistent.checkpoint = checkpoint;
            self.queued_events.push_back(CoreEvent::Notified(Notification::CheckpointSaved(checkpoint.sequence)));
        }
    }
}

/// Reads the position of the backing disk, whose path `cached_path` keeps until an error occurs. Returns `None` after an error, or while an
/// earlier read still hangs.
fn read_backing_disk(settings: &HaSettings, cached_path: &Mutex<Option<PathBuf>>, is_in_use: bool) -> Option<DiskPosition> {
    let mut cached_path = cached_path.try_lock().ok()?;
    let path = cached_path.take().or_else(|| query_backing_disk(settings, BACKING_DISK_QUERY_TIMEOUT).ok().map(PathBuf::from))?;
    let position = xfs_log::read_disk_position(&path, is_in_use).ok()?;
    *cached_path = Some(path);
    Some(position)
}

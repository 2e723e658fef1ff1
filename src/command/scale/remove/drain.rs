//! Waits, without the operator lock, until the chunks of a node or data directory that is being
//! removed have been replicated elsewhere. The entry point is [`NodeRemoval::wait_until_drained`].

use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::MasterReport;
use remote::RemoteError;

use super::NodeRemoval;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::health::MasterQueryResult;
use crate::health::preflight::removal::DrainProgress;
use crate::health::replication::find_replication_obstacle;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;
use crate::report::format;
use crate::step;
use crate::step::moosefs::departure::{self, DepartureStage};
use crate::workflow::observe::{ClusterSnapshot, take_snapshot_quietly};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::{interrupted_error, unfinished_error};

/// Time between two queries of the drain's progress.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum time without any moved chunk after which the drain is reported as stalled.
const MIN_DRAIN_STALL_TIMEOUT: Duration = Duration::from_secs(45 * 60);
/// The time without any moved chunk after which the obstacle is shown, if one is known.
const OBSTACLE_DELAY: Duration = Duration::from_secs(60);
/// Number of consecutive polls that must report a complete drain, because a chunkserver's counters
/// lag behind the master's.
const REQUIRED_DRAINED_POLLS: u32 = 3;
/// Time between attempts to take the operator lock from another operator. It is long, so that work
/// that takes hours does not fill the screen with retries.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_secs(300);
/// How long a node may refuse a login that it accepted before. A booting node admits only root.
const LOGIN_REFUSAL_GRACE: Duration = Duration::from_secs(300);

impl NodeRemoval<'_> {
    /// Returns the progress of the drain in `snapshot`. Fails if the removal was cancelled since
    /// the disks were marked, and returns [`DrainProgress::Done`] if another run has completed it.
    pub(super) fn drain_progress(&self, snapshot: &ClusterSnapshot) -> Result<DrainProgress> {
        let check_context = self.check_context(snapshot);
        let Some(facts) = step::facts_of(&snapshot.state, &self.node.name) else {
            return Ok(DrainProgress::Unmarked);
        };
        match departure::recorded_departures(facts).stage(self.request.disk) {
            None => Err(Error::new(
                ErrorKind::Incomplete,
                format!("{}: somebody has cancelled its removal", self.display_name()),
            )
            .hint("to remove it anyway, run the same command again")),
            Some(DepartureStage::Left) if !check_context.may_serve_chunks() => {
                Ok(DrainProgress::Done)
            }
            Some(_) => Ok(check_context.drain_progress()),
        }
    }

    /// Waits without the operator lock until every chunk has its copies elsewhere, and shows the
    /// progress.
    ///
    /// `lock_holder` describes another operator who holds the lock, and since when. If it is set,
    /// polling starts only after [`LOCK_RETRY_INTERVAL`].
    pub(super) fn wait_until_drained(
        &self,
        context: &CommandContext,
        lock_holder: Option<&str>,
    ) -> Result<()> {
        let mut operation = Operation::new(context, self.cluster)?;
        operation.monitor.print_note(&format!(
            "{}: {}",
            self.display_name(),
            describe_wait(lock_holder)
        ));
        sleep_with_keep_alive(
            &mut operation,
            if lock_holder.is_some() { LOCK_RETRY_INTERVAL } else { Duration::ZERO },
        )?;
        self.poll_until_drained(&mut operation)
    }

    /// Polls the drain and shows its progress until it is complete. Fails on an interrupt, a stall,
    /// a cancelled removal, or a refused login to the node.
    fn poll_until_drained(&self, operation: &mut Operation) -> Result<()> {
        self.exclude_unrelated_nodes(operation);
        let started_at = Instant::now();
        let mut max_remaining = 0_u64;
        let mut min_remaining = u64::MAX;
        let mut last_progress_at = Instant::now();
        let mut drained_polls = 0;
        let mut last_response_at: Option<Instant> = None;
        loop {
            if operation.interrupt.is_requested() {
                return Err(interrupted_error().hint(self.cancel_hint()));
            }
            let snapshot = take_snapshot_quietly(operation);
            if step::facts_of(&snapshot.state, &self.node.name).is_some() {
                // Restart the stall timer at the first response: the operator may have been
                // prompted for a one-time code and returned hours later.
                if last_response_at.replace(Instant::now()).is_none() {
                    last_progress_at = Instant::now();
                }
            } else if last_response_at.is_none_or(|at| at.elapsed() > LOGIN_REFUSAL_GRACE)
                && !operation.interrupt.is_requested()
                && let Some(error) = self.probe_login_refusal(operation)
            {
                let message = format!(
                    "{}: its data is still being moved, but mfsctl cannot log in again to monitor \
                     the progress: {error}",
                    self.display_name()
                );
                return Err(error
                    .hint()
                    .into_iter()
                    .fold(unfinished_error(operation, &message), Error::hint)
                    .hint(self.cancel_hint()));
            }

            let drain = self.drain_progress(&snapshot)?;
            let (note, fraction) = match drain {
                DrainProgress::Remaining(remaining) => {
                    max_remaining = max_remaining.max(remaining);
                    if remaining < min_remaining {
                        min_remaining = remaining;
                        last_progress_at = Instant::now();
                    }
                    (
                        format_drain_progress(remaining, max_remaining, started_at.elapsed()),
                        (max_remaining - remaining) as f64 / max_remaining.max(1) as f64,
                    )
                }
                DrainProgress::Done => ("every chunk is replicated elsewhere".to_owned(), 1.0),
                DrainProgress::Counting => (
                    "the master is counting chunks".to_owned(),
                    if max_remaining > 0 { 0.99 } else { 0.0 },
                ),
                DrainProgress::Unmarked => (self.describe_unknown_progress(&snapshot), 0.0),
            };

            drained_polls = if drain == DrainProgress::Done { drained_polls + 1 } else { 0 };
            if drained_polls >= REQUIRED_DRAINED_POLLS {
                return Ok(());
            }

            let obstacle = snapshot
                .report
                .master_report()
                .filter(|_| matches!(drain, DrainProgress::Remaining(_)))
                .filter(|_| last_progress_at.elapsed() > OBSTACLE_DELAY)
                .and_then(|master_report| {
                    find_replication_obstacle(&snapshot.report, master_report)
                });
            let is_hopeless = obstacle.as_ref().is_some_and(|obstacle| obstacle.is_permanent);
            let note = obstacle.map_or(note, |obstacle| obstacle.explanation);

            operation.monitor.show_progress(
                &self.node.name,
                &format!("move the data of {}", self.display_name()),
                fraction,
                note.clone(),
            );
            let stall_timeout = drain_stall_timeout(snapshot.report.master_report());
            if is_hopeless || last_progress_at.elapsed() > stall_timeout {
                let minutes = last_progress_at.elapsed().as_secs() / 60;
                let message = format!("no chunk movement was observed for {minutes} min: {note}");
                return Err(unfinished_error(
                    operation,
                    &format!("{}: {message}", self.display_name()),
                )
                .hint(self.cancel_hint()));
            }
            sleep_with_keep_alive(operation, DRAIN_POLL_INTERVAL)?;
        }
    }

    /// Excludes all nodes except the masters and the draining node from further observation,
    /// because only these know the progress.
    ///
    /// The others, possibly hundreds, would otherwise be surveyed repeatedly for days, and libssh2
    /// keeps every reply to a keep-alive in memory.
    fn exclude_unrelated_nodes(&self, operation: &mut Operation) {
        for node in self
            .cluster
            .nodes
            .iter()
            .filter(|node| !node.has_role(NodeRole::Master) && node.name != self.node.name)
        {
            operation.fleet.slot(&node.name).abandon("not queried while data is being moved");
        }
    }

    /// Connects to the node, and returns the error if the login or sudo is refused.
    ///
    /// Only the operator can fix that, for example when a new one-time code is required or the SSH
    /// agent is gone. Repeated attempts may lock the account.
    fn probe_login_refusal(&self, operation: &mut Operation) -> Option<RemoteError> {
        let node = self.node;
        let connector = operation.fleet.connector();
        let error =
            operation.fleet.with_slot(&node.name, |slot| slot.connect(connector, node).err())??;
        matches!(error, RemoteError::Auth { .. } | RemoteError::Sudo { .. }).then_some(error)
    }

    /// Returns the reason why the progress of the drain cannot be determined.
    fn describe_unknown_progress(&self, snapshot: &ClusterSnapshot) -> String {
        let Some(view) = snapshot.report.node(&self.node.name) else {
            return "the node is not known".to_owned();
        };
        match (&view.unreachable_reason, &snapshot.report.master, &view.disks_unknown_reason) {
            (Some(reason), ..) => format!("{} cannot be reached: {reason}", self.node.name),
            (_, MasterQueryResult::Silent { reason }, _) => {
                format!("the master does not answer: {reason}")
            }
            _ if !snapshot.report.is_chunkserver_connected(view) => {
                "its chunkserver is not connected to the master".to_owned()
            }
            (.., Some(reason)) => format!("its chunkserver does not answer: {reason}"),
            _ => "the chunkserver is reading the removal mark".to_owned(),
        }
    }
}

/// Describes what the removal waits for: the drain, or the operator lock if `lock_holder` is set.
fn describe_wait(lock_holder: Option<&str>) -> String {
    let Some(lock_holder) = lock_holder else {
        return "waiting until its data is replicated elsewhere, which may take days: Ctrl-C only \
                stops waiting, and the same command resumes the removal"
            .to_owned();
    };
    let minutes = LOCK_RETRY_INTERVAL.as_secs() / 60;
    format!(
        "its data has been moved; the remaining steps are retried every {}: \
         {lock_holder}",
        format_count(minutes, "minute")
    )
}

/// Sleeps for `duration` while keeping the connections alive. Returns early if the operator
/// interrupts.
fn sleep_with_keep_alive(operation: &mut Operation, duration: Duration) -> Result<()> {
    let deadline = Instant::now() + duration;
    while Instant::now() < deadline && !operation.interrupt.is_requested() {
        operation.keep_alive()?;
        thread::sleep(Duration::from_millis(500));
    }
    Ok(())
}

/// Returns how long the drain may show no progress: three loops of the master over all chunks, and
/// at least [`MIN_DRAIN_STALL_TIMEOUT`]. The master reports a disk as empty only two loops after
/// the last copy was made.
fn drain_stall_timeout(master_report: Option<&MasterReport>) -> Duration {
    master_report.map_or(MIN_DRAIN_STALL_TIMEOUT, |master_report| {
        MIN_DRAIN_STALL_TIMEOUT.max(3 * master_report.chunk_loop_duration())
    })
}

/// Formats the number of remaining chunks and, once some have moved, the estimated remaining time
/// at the average rate so far.
fn format_drain_progress(remaining: u64, total: u64, elapsed: Duration) -> String {
    let moved = total - remaining;
    if moved == 0 {
        return format!("{} left", format_count(remaining, "chunk"));
    }
    let seconds = elapsed.as_secs_f64() * remaining as f64 / moved as f64;
    format!(
        "{remaining} of {} left, {}",
        format_count(total, "chunk"),
        format::format_duration(seconds as u64)
    )
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::ChunkLoop;
    use remote::fake::FakeConnector;

    use super::super::tests::removal_of;
    use super::*;
    use crate::health::testing::healthy_report;
    use crate::inventory::layout::moosefs::LEAVING_FILE;
    use crate::step::ClusterState;
    use crate::step::testing::StepFixture;
    use crate::workflow::testing::fake_operation;

    /// The lock may be held only because another operator left a prompt unanswered.
    #[test]
    fn wait_message_names_the_lock_holder() {
        let message = describe_wait(Some(
            "node1: another operator holds the lock: ann@desk, failover, since 10:00, pid 7",
        ));
        assert!(
            message.contains("every 5 minutes: node1")
                && message.ends_with("ann@desk, failover, since 10:00, pid 7"),
            "{message}"
        );
        assert!(describe_wait(None).contains("Ctrl-C only stops waiting"));
    }

    #[test]
    fn cancelled_removal_is_not_completed() {
        let mut world = StepFixture::new();
        let removal = removal_of("node3");
        let drain = |world: &StepFixture| {
            removal
                .drain_progress(&ClusterSnapshot {
                    report: healthy_report(),
                    state: world.state.clone(),
                })
                .ok()
        };
        assert_eq!(drain(&world), None);
        world.set_file("node3", LEAVING_FILE, "leaving node\n", 0o644);
        assert_eq!(drain(&world), Some(DrainProgress::Unmarked));
        world.set_file("node3", LEAVING_FILE, "left node\n", 0o644);
        assert_eq!(drain(&world), Some(DrainProgress::Done), "another run has finished it");
    }

    /// This happens when each new connection needs another one-time code, or the SSH agent ended
    /// with the session.
    #[test]
    fn refused_login_ends_the_wait_at_once() {
        let fake = FakeConnector::new();
        let refusal = RemoteError::Auth {
            node: "node3".to_owned(),
            user: "ann".to_owned(),
            tried: "agent (does not answer)".to_owned(),
            cause: remote::AuthFailure::CredentialsRejected,
            is_jump_host: false,
        };
        fake.host("node3").set_down(Some(refusal));

        let mut operation = fake_operation(&fake);
        // Without this interrupt, a failing test would wait for most of an hour.
        let interrupt = operation.interrupt.clone();
        thread::spawn(move || {
            thread::sleep(Duration::from_secs(20));
            interrupt.request();
        });

        let error = removal_of("node3").poll_until_drained(&mut operation).unwrap_err();
        assert!(
            error.kind == ErrorKind::Incomplete && error.message().contains("login as ann refused"),
            "{error}"
        );
        assert!(error.hints.iter().any(|hint| hint.contains("`ssh-add FILE`")), "{error}");

        let contacted = operation
            .cluster
            .nodes
            .iter()
            .filter(|node| fake.host(&node.name).connection_count() > 0);
        assert_eq!(
            contacted.map(|node| node.name.as_str()).collect::<Vec<_>>(),
            ["node1", "node2", "node3"],
            "nobody else knows of it"
        );
    }

    #[test]
    fn unknown_progress_is_reported_with_its_cause() {
        let removal = removal_of("node3");
        let mut snapshot = ClusterSnapshot { report: healthy_report(), state: ClusterState::new() };
        assert_eq!(
            removal.describe_unknown_progress(&snapshot),
            "the chunkserver is reading the removal mark"
        );

        snapshot.report.master_report_mut().chunkservers[0].connected = false;
        assert_eq!(
            removal.describe_unknown_progress(&snapshot),
            "its chunkserver is not connected to the master"
        );

        snapshot.report.master = MasterQueryResult::silent("no route");
        assert_eq!(
            removal.describe_unknown_progress(&snapshot),
            "the master does not answer: no route"
        );

        snapshot.report.node_mut("node3").unreachable_reason = Some("connection lost".to_owned());
        assert_eq!(
            removal.describe_unknown_progress(&snapshot),
            "node3 cannot be reached: connection lost"
        );
    }

    #[test]
    fn stall_timeout_grows_with_the_chunk_loop_duration() {
        let mut master_report = crate::health::testing::healthy_master_report();
        assert_eq!(
            (drain_stall_timeout(None), drain_stall_timeout(Some(&master_report))),
            (MIN_DRAIN_STALL_TIMEOUT, MIN_DRAIN_STALL_TIMEOUT)
        );

        master_report.optional_stats.chunk_loop = None;
        master_report.chunks.all.stable = 2_000_000_000;
        assert_eq!(
            drain_stall_timeout(Some(&master_report)),
            Duration::from_secs(60_000),
            "it has just started"
        );

        let mut timeout_for_loop = |seconds: u32| {
            let started = Some(1_795_000_000);
            let ended = Some(1_795_000_000 + seconds);
            master_report.optional_stats.chunk_loop = Some(ChunkLoop {
                started,
                ended,
                copied: 0,
                moved: 0,
                deleted: 0,
                left_undone: None,
            });
            drain_stall_timeout(Some(&master_report))
        };
        assert_eq!(
            (timeout_for_loop(300), timeout_for_loop(5000)),
            (MIN_DRAIN_STALL_TIMEOUT, Duration::from_secs(15_000))
        );
    }

    #[test]
    fn remaining_time_is_estimated_from_the_rate_so_far() {
        assert_eq!(format_drain_progress(80, 80, Duration::from_secs(5)), "80 chunks left");
        assert!(
            format_drain_progress(40, 80, Duration::from_secs(60))
                .starts_with("40 of 80 chunks left, 1")
        );
    }
}

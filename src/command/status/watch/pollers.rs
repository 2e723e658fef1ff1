//! The polling threads of the dashboard: one per node, each with a persistent connection and its
//! own pace. The entry point is [`PollerPool::start`].
//!
//! A dead node delays only its own thread. The threads are never joined, so that a thread that
//! waits for a dead node does not keep the operator waiting.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use remote::Connector;
use remote::semaphore::Semaphore;

use crate::engine::fleet::{ConnectionSlot, strip_node_prefix};
use crate::health::{MasterReply, NodeView};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report::watch::{DashboardMessage, NodePollResult};
use crate::survey;
use crate::workflow::daemons::query_master;
use crate::workflow::observe::{observe_node, unix_time_now};
use crate::workflow::screen::POLL_THREAD_PREFIX;

/// Minimum time between two attempts to poll a node after a failure.
const MIN_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Time between keep-alives on the connection of an idle thread.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Time beyond two polling intervals for which a query of mfsmaster still counts as recent.
const RESPONSE_GRACE: Duration = Duration::from_secs(3);

/// The shared state that controls the polling threads.
#[derive(Default)]
struct PollerControl {
    paused: bool,
    shutting_down: bool,
    /// Incremented to make every thread poll immediately.
    refresh_count: u64,
    /// When mfsmaster last responded to a query from a master node. Until then, the time of the
    /// first check of this field.
    master_responded_at: Option<Instant>,
    /// The node that queries the virtual IP while no master node can, and when it last did so.
    fallback_poller: Option<(String, Instant)>,
}

/// The handle that controls the threads that poll the nodes.
pub struct PollerPool {
    control: Mutex<PollerControl>,
    changed: Condvar,
    semaphore: Semaphore,
    interval: Duration,
}

impl PollerPool {
    /// Creates the shared state for at most `jobs` concurrent polls, without starting any thread.
    fn new(jobs: usize, interval_seconds: u16) -> Self {
        let interval = Duration::from_secs(u64::from(interval_seconds));
        Self {
            control: Mutex::default(),
            changed: Condvar::new(),
            semaphore: Semaphore::new(jobs.max(1)),
            interval,
        }
    }

    /// Locks the control state, even if a panicking thread has poisoned the mutex.
    fn lock_control(&self) -> MutexGuard<'_, PollerControl> {
        self.control.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts one polling thread per node, which sends its observations to `sender`. At most `jobs`
    /// threads poll at the same time.
    pub fn start(
        cluster: &Arc<Cluster>,
        connector: Arc<dyn Connector>,
        jobs: usize,
        interval_seconds: u16,
        sender: &Sender<DashboardMessage>,
    ) -> Arc<Self> {
        let pool = Arc::new(Self::new(jobs, interval_seconds));
        for index in 0..cluster.nodes.len() {
            let cluster = Arc::clone(cluster);
            let connector = Arc::clone(&connector);
            let pool = Arc::clone(&pool);
            let thread_sender = sender.clone();
            let name = cluster.nodes[index].name.clone();
            let work = move || {
                poll_node_until_shutdown(
                    &cluster,
                    &cluster.nodes[index],
                    connector.as_ref(),
                    &pool,
                    &thread_sender,
                )
            };

            let builder = thread::Builder::new().name(format!("{POLL_THREAD_PREFIX}{name}"));
            if let Err(error) = builder.spawn(work) {
                let view = Err(format!("no thread to ask it: {error}"));
                let failure =
                    NodePollResult { node: name, at: unix_time_now(), view, master_reply: None };
                let _ = sender.send(DashboardMessage::PollFinished(Box::new(failure)));
            }
        }
        pool
    }

    /// Makes every thread poll its node immediately, even while polling is paused.
    pub fn refresh(&self) {
        self.lock_control().refresh_count += 1;
        self.changed.notify_all();
    }

    /// Pauses or resumes the periodic polling.
    pub fn set_paused(&self, paused: bool) {
        self.lock_control().paused = paused;
        self.changed.notify_all();
    }

    /// Signals all threads to exit, without waiting for them.
    pub fn shut_down(&self) {
        self.lock_control().shutting_down = true;
        self.changed.notify_all();
    }
}

/// Polls `node` repeatedly and sends each observation to `sender`, until the pool shuts down or the
/// receiver is dropped. A panic during a poll is reported as a failed observation.
fn poll_node_until_shutdown(
    cluster: &Cluster,
    node: &Node,
    connector: &dyn Connector,
    pool: &PollerPool,
    sender: &Sender<DashboardMessage>,
) {
    let mut slot = ConnectionSlot::default();
    loop {
        let refresh_count = pool.lock_control().refresh_count;
        let started_at = Instant::now();
        let result = pool.semaphore.with_permit(|| {
            let _ = sender.send(DashboardMessage::PollStarted(node.name.clone(), unix_time_now()));
            catch_unwind(AssertUnwindSafe(|| {
                poll_node_once(cluster, node, connector, &mut slot, pool)
            }))
        });
        let (view, master_reply) =
            result.unwrap_or_else(|_| (Err("internal error: asking it panicked".to_owned()), None));
        let failed = view.is_err();

        if failed {
            slot.close();
        }
        let observation =
            NodePollResult { node: node.name.clone(), at: unix_time_now(), view, master_reply };
        if sender.send(DashboardMessage::PollFinished(Box::new(observation))).is_err() {
            return;
        }

        let pause = if failed { pool.interval.max(MIN_RETRY_INTERVAL) } else { pool.interval };
        if !wait_for_next_poll(pool, &mut slot, started_at + pause, refresh_count) {
            return;
        }
    }
}

/// Keeps the connection alive until the time `until` has come and polling is not paused, or until a
/// refresh is requested. Returns `false` if the pool is shutting down.
fn wait_for_next_poll(
    pool: &PollerPool,
    slot: &mut ConnectionSlot,
    until: Instant,
    refresh_count: u64,
) -> bool {
    let mut control = pool.lock_control();
    loop {
        if control.shutting_down {
            return false;
        }

        let remaining = until.saturating_duration_since(Instant::now());
        let is_refresh_requested = control.refresh_count != refresh_count;
        let is_poll_due = remaining.is_zero() && !control.paused;
        if is_refresh_requested || is_poll_due {
            return true;
        }

        let pause =
            if control.paused { KEEP_ALIVE_INTERVAL } else { remaining.min(KEEP_ALIVE_INTERVAL) };
        control =
            pool.changed.wait_timeout(control, pause).unwrap_or_else(PoisonError::into_inner).0;
        drop(control);

        // A dead connection is detected by the next poll.
        let _ = slot.transport().map(|transport| transport.keep_alive());
        control = pool.lock_control();
    }
}

/// Connects to `node` if necessary and observes it. Returns the observation, and mfsmaster's reply
/// if this node queried it as a master node or as the fallback poller.
fn poll_node_once(
    cluster: &Cluster,
    node: &Node,
    connector: &dyn Connector,
    slot: &mut ConnectionSlot,
    pool: &PollerPool,
) -> (Result<NodeView, String>, Option<MasterReply>) {
    let transport = match slot.connect(connector, node) {
        Ok(transport) => transport,
        Err(error) => return (Err(strip_node_prefix(node, &error.to_string())), None),
    };
    let (view, mut master_reply, facts) =
        observe_node(cluster, node, transport, &survey::survey_for_live_view);
    if facts.is_err() {
        return (Err(view.unreachable_reason.unwrap_or_default()), None);
    }

    if node.has_role(NodeRole::Master) {
        if matches!(master_reply, Some(Ok(_))) {
            pool.lock_control().master_responded_at = Some(Instant::now());
        }
    } else if try_become_fallback_poller(pool, node) {
        master_reply = Some(query_master(cluster, &[cluster.vip.address], transport));
    }
    (Ok(view), master_reply)
}

/// Makes `node` the one that queries the virtual IP, if no master node had a recent response and no
/// other node has that task. Returns whether `node` has the task.
fn try_become_fallback_poller(pool: &PollerPool, node: &Node) -> bool {
    let max_age = pool.interval * 2 + RESPONSE_GRACE;
    let mut control = pool.lock_control();

    // At startup, the master nodes get time to respond first.
    let responded_at = control.master_responded_at.get_or_insert_with(Instant::now);
    if responded_at.elapsed() < max_age {
        control.fallback_poller = None;
        return false;
    }

    match &control.fallback_poller {
        Some((name, at)) if *name != node.name && at.elapsed() < max_age => false,
        _ => {
            control.fallback_poller = Some((node.name.clone(), Instant::now()));
            true
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::mpsc::{self, Receiver};

    use remote::local::LocalTransport;
    use remote::{ConnectionTarget, RemoteError, Transport};

    use super::*;

    /// A connector that maps every node to this machine, except that node4 hangs, node5 refuses the
    /// connection, and node6 panics.
    struct LocalTestConnector;

    impl Connector for LocalTestConnector {
        fn connect(&self, target: &ConnectionTarget) -> Result<Box<dyn Transport>, RemoteError> {
            match target.name.as_str() {
                "node4" => loop {
                    thread::sleep(Duration::from_secs(60));
                },
                "node5" => Err(RemoteError::Refused {
                    node: "node5".into(),
                    address: "172.16.0.45:22".into(),
                }),
                "node6" => std::panic::panic_any("a fault of the program"),
                name => Ok(Box::new(LocalTransport::new(name))),
            }
        }
    }

    /// For each node, the number of successful polls and the last failure.
    type PollCounts = BTreeMap<String, (usize, Option<String>)>;

    /// Counts the observations in `messages` until the condition `until` holds or the timeout
    /// passes.
    fn collect_poll_counts(
        messages: &Receiver<DashboardMessage>,
        timeout: Duration,
        until: impl Fn(&PollCounts) -> bool,
    ) -> PollCounts {
        let mut counts = PollCounts::new();
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline && !until(&counts) {
            if let Ok(DashboardMessage::PollFinished(look)) =
                messages.recv_timeout(Duration::from_millis(100))
            {
                let node_counts = counts.entry(look.node.clone()).or_default();
                match look.view {
                    Ok(_) => node_counts.0 += 1,
                    Err(reason) => node_counts.1 = Some(reason),
                }
            }
        }
        counts
    }

    #[test]
    fn hanging_or_panicking_node_does_not_delay_the_others() {
        let cluster = Arc::new(crate::step::testing::reference_cluster());
        let (sender, messages) = mpsc::channel();
        let pollers = PollerPool::start(&cluster, Arc::new(LocalTestConnector), 32, 1, &sender);
        let healthy_nodes = ["node1", "node2", "node3", "node7", "node8"];
        let all_polled = |counts: &PollCounts, min_polls| {
            healthy_nodes.iter().all(|n| counts.get(*n).is_some_and(|s| s.0 >= min_polls))
        };
        let failed =
            |counts: &PollCounts| counts.contains_key("node5") && counts.contains_key("node6");
        let counts = collect_poll_counts(&messages, Duration::from_secs(90), |counts| {
            all_polled(counts, 2) && failed(counts)
        });
        assert!(all_polled(&counts, 2) && failed(&counts), "{counts:?}");
        assert!(!counts.contains_key("node4"), "{counts:?}");
        assert_eq!(counts["node5"], (0, Some("connection refused by 172.16.0.45:22".to_owned())));
        assert_eq!(counts["node6"], (0, Some("internal error: asking it panicked".to_owned())));

        // No poll starts during a pause, but those in progress still report. A refresh then polls
        // every node.
        pollers.set_paused(true);
        let quiet = (0..20).any(|_| {
            collect_poll_counts(&messages, Duration::from_secs(3), |counts| all_polled(counts, 1))
                .is_empty()
        });
        assert!(quiet, "somebody is asked in a pause");
        pollers.refresh();
        let counts =
            collect_poll_counts(&messages, Duration::from_secs(60), |counts| all_polled(counts, 1));
        assert!(all_polled(&counts, 1), "{counts:?}");
        pollers.shut_down();
    }

    #[test]
    fn only_one_node_becomes_the_fallback_poller() {
        let cluster = crate::step::testing::reference_cluster();
        let long_ago = Instant::now().checked_sub(Duration::from_secs(60)).unwrap();
        let pool = PollerPool::new(1, 1);
        pool.lock_control().master_responded_at = Some(long_ago);

        let node = |name: &str| cluster.node(name).unwrap();
        assert!(
            try_become_fallback_poller(&pool, node("node3"))
                && !try_become_fallback_poller(&pool, node("node4"))
                && try_become_fallback_poller(&pool, node("node3"))
        );

        // The fallback poller has been silent for too long, so another node replaces it.
        pool.lock_control().fallback_poller = Some(("node3".to_owned(), long_ago));
        assert!(try_become_fallback_poller(&pool, node("node4")));
        pool.lock_control().master_responded_at = Some(Instant::now());
        assert!(
            !try_become_fallback_poller(&pool, node("node4"))
                && pool.lock_control().fallback_poller.is_none()
        );
    }
}

//! Collects the cluster's metrics on a background thread, one collection at a time, and keeps the
//! latest result. The entry point is [`MetricsCollector`].

use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use remote::Connector;
use remote::threads::{self, ThreadStartError};

use super::server::HttpResponse;
use crate::engine::fleet::Fleet;
use crate::engine::interrupt::InterruptFlag;
use crate::health;
use crate::inventory::model::Cluster;
use crate::report::metrics::{self, exporter::ExporterStats};
use crate::workflow::observe;

/// The longest time that a collection is expected to take: a node's survey may take a minute, and a
/// connection half a minute.
const MAX_COLLECTION_TIME: Duration = Duration::from_secs(120);
/// Age at which connections are replaced. libssh2 keeps every reply to a keepalive, and scans all
/// of them on each read.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(6 * 3600);

/// A point in time according to two clocks: the monotonic clock stops while the machine is
/// suspended, and the wall clock may be set back.
#[derive(Clone, Copy)]
struct DualTimestamp {
    monotonic: Instant,
    unix_time: f64,
}

impl DualTimestamp {
    fn now() -> Self {
        Self { monotonic: Instant::now(), unix_time: observe::unix_time_now() }
    }

    /// Returns the time elapsed since this point, according to the clock that shows more.
    fn age(self) -> Duration {
        let wall_clock_age = Duration::try_from_secs_f64(observe::unix_time_now() - self.unix_time)
            .unwrap_or_default();
        self.monotonic.elapsed().max(wall_clock_age)
    }

    /// Returns whether connections opened at this time must be replaced, because they are too old
    /// or the machine was suspended since.
    ///
    /// It would take a while to find out which connections have survived a suspend.
    fn needs_reconnect(self) -> bool {
        let age = self.age();
        age >= MAX_CONNECTION_AGE || age > self.monotonic.elapsed() + Duration::from_secs(10)
    }
}

/// The rendered metrics of one collection, and when it finished.
struct MetricsSnapshot {
    text: String,
    finished_at: DualTimestamp,
    duration_seconds: f64,
    collections: u64,
}

/// A background thread that collects the cluster's metrics periodically, together with its latest
/// result.
pub struct MetricsCollector {
    pub cluster: String,
    interval: Duration,
    latest: Arc<Mutex<Option<MetricsSnapshot>>>,
    worker: JoinHandle<()>,
}

impl MetricsCollector {
    /// Starts the background thread, which collects at once and then every `interval` until `stop`
    /// is requested.
    ///
    /// The thread is not joined at a signal, because a node that hangs must not delay the exit.
    pub fn start(
        cluster: Cluster,
        connector: Arc<dyn Connector>,
        jobs: usize,
        interval: Duration,
        stop: InterruptFlag,
    ) -> Self {
        let name = cluster.name.clone();
        let latest = Arc::new(Mutex::new(None));
        let worker_latest = Arc::clone(&latest);
        let worker = threads::spawn(move || {
            run_collection_loop(&cluster, &*connector, jobs, interval, &worker_latest, &stop)
        });
        Self { cluster: name, interval, latest, worker }
    }

    /// Returns whether the background thread has ended.
    pub fn has_stopped(&self) -> bool {
        self.worker.is_finished()
    }

    /// Waits for the background thread, which must have stopped. Fails if it could not start a
    /// thread of its own.
    pub fn join(self) -> std::result::Result<(), ThreadStartError> {
        threads::join(self.worker)
    }

    /// Returns the response to a GET request for `/metrics` or `/healthz`, or `None` for any other
    /// path.
    pub fn handle_get(&self, path: &str) -> Option<HttpResponse> {
        match path {
            "/metrics" => Some(HttpResponse::metrics(self.render_metrics())),
            "/healthz" => Some(self.health_response()),
            _ => None,
        }
    }

    /// Renders the latest cluster metrics, if there are any, followed by the exporter's own
    /// metrics.
    fn render_metrics(&self) -> String {
        let latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let snapshot = latest.as_ref();
        let exporter_metrics = ExporterStats {
            cluster: self.cluster.clone(),
            snapshot_age: snapshot.map(|s| s.finished_at.age().as_secs_f64()),
            snapshot_time: snapshot.map(|s| s.finished_at.unix_time),
            collection_duration: snapshot.map(|s| s.duration_seconds),
            collections: snapshot.map_or(0, |s| s.collections),
            interval: self.interval.as_secs_f64(),
        };
        format!(
            "{}{}",
            snapshot.map_or("", |s| s.text.as_str()),
            metrics::exporter::render_exporter_metrics(&exporter_metrics)
        )
    }

    /// Returns the response for `/healthz`: 200 while the latest collection is recent,
    /// otherwise 503.
    fn health_response(&self) -> HttpResponse {
        let age = self
            .latest
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_ref()
            .map(|s| s.finished_at.age());
        match age {
            Some(age) if age <= 2 * self.interval + MAX_COLLECTION_TIME => {
                HttpResponse::text(200, "ok\n")
            }
            Some(age) => HttpResponse::text(
                503,
                &format!("the last collection is {} s old\n", age.as_secs()),
            ),
            None => HttpResponse::text(503, "no metrics have been collected yet\n"),
        }
    }
}

/// Collects the metrics every `interval` and stores them in `latest`, until `stop` is requested.
fn run_collection_loop(
    cluster: &Cluster,
    connector: &dyn Connector,
    jobs: usize,
    interval: Duration,
    latest: &Mutex<Option<MetricsSnapshot>>,
    stop: &InterruptFlag,
) {
    let mut fleet = Fleet::new(cluster, connector, jobs);
    let mut connected_at = DualTimestamp::now();
    let mut collections = 0;
    while !stop.is_requested() {
        let started_at = DualTimestamp::now();
        let (report, _) = observe::observe_cluster(
            cluster,
            &mut fleet,
            &observe::survey_for_health,
            None,
            &|_| {},
        );
        let text = metrics::render_metrics(&report, &health::evaluate_health(&report));
        collections += 1;

        let snapshot = MetricsSnapshot {
            text,
            finished_at: DualTimestamp::now(),
            duration_seconds: started_at.monotonic.elapsed().as_secs_f64(),
            collections,
        };
        *latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(snapshot);
        wait_for_next_collection(cluster, &mut fleet, started_at, interval, stop);
        if connected_at.needs_reconnect() {
            fleet = Fleet::new(cluster, connector, jobs);
            connected_at = DualTimestamp::now();
        }
    }
}

/// Waits until `interval` has passed since `started_at`, and keeps the connections alive meanwhile.
///
/// A connection that is found dead here is reopened by the next collection, which would otherwise
/// consider the node dead.
fn wait_for_next_collection(
    cluster: &Cluster,
    fleet: &mut Fleet,
    started_at: DualTimestamp,
    interval: Duration,
    stop: &InterruptFlag,
) {
    loop {
        for node in &cluster.nodes {
            let _ = fleet.slot(&node.name).keep_alive();
        }
        let remaining = interval.saturating_sub(started_at.age());
        if stop.is_requested() || remaining.is_zero() {
            return;
        }
        thread::sleep(remaining.min(Duration::from_secs(1)));
    }
}

#[cfg(test)]
mod tests {
    use remote::RemoteError;
    use remote::fake::FakeConnector;

    use super::*;
    use crate::step::testing::reference_cluster;

    /// Starts a collector for a cluster whose nodes are all unreachable.
    fn start_collector(interval: Duration) -> (MetricsCollector, FakeConnector, InterruptFlag) {
        let fake = FakeConnector::new();
        let stop = InterruptFlag::default();
        for node in reference_cluster().nodes {
            fake.host(&node.name).set_down(Some(RemoteError::Unreachable {
                node: node.name.clone(),
                reason: "down".into(),
            }));
        }

        (
            MetricsCollector::start(
                reference_cluster(),
                Arc::new(fake.clone()),
                4,
                interval,
                stop.clone(),
            ),
            fake,
            stop,
        )
    }

    /// Polls `condition`, and panics with `failure_message` if it is still false after 20 seconds.
    fn wait_until(failure_message: &str, mut condition: impl FnMut() -> bool) {
        let begin = Instant::now();
        while !condition() {
            assert!(begin.elapsed() < Duration::from_secs(20), "{failure_message}");
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the value of the first sample whose line starts with `metric`.
    fn metric_value(collector: &MetricsCollector, metric: &str) -> f64 {
        let page = collector.render_metrics();
        page.lines()
            .find_map(|line| line.strip_prefix(metric)?.rsplit_once(' ')?.1.parse().ok())
            .unwrap()
    }

    #[test]
    fn collects_repeatedly_without_overlap_until_stopped() {
        let (collector, fake, stop) = start_collector(Duration::from_millis(300));
        wait_until("no snapshot", || collector.render_metrics().contains("mfs_node_reachable"));
        assert!(
            collector.render_metrics().contains("mfs_cluster_healthy{cluster=\"reference\"} 0"),
            "{}",
            collector.render_metrics()
        );
        let collections = || metric_value(&collector, "mfs_exporter_gathers_total{") as usize;
        wait_until("no second gathering", || collections() >= 2);
        assert_eq!(collector.handle_get("/healthz").unwrap().status, 200);
        assert!(collector.handle_get("/").is_none() && !collector.has_stopped());
        stop.request();
        wait_until("it goes on", || collector.has_stopped());
        assert_eq!(fake.host("node1").connection_count(), collections(), "one try a gathering");
    }

    #[test]
    fn connections_are_replaced_when_old_or_after_a_suspend() {
        let before = |seconds: f64| DualTimestamp {
            monotonic: Instant::now(),
            unix_time: observe::unix_time_now() - seconds,
        };
        assert!(!before(0.0).needs_reconnect() && before(60.0).needs_reconnect());
        // A wall clock that was set back is ignored.
        assert!(!before(-3600.0).needs_reconnect());
        if let Some(at) = Instant::now().checked_sub(MAX_CONNECTION_AGE) {
            assert!(
                DualTimestamp { monotonic: at, unix_time: observe::unix_time_now() }
                    .needs_reconnect()
            );
        }
    }

    #[test]
    fn an_old_snapshot_is_served_with_its_age_and_is_not_healthy() {
        let (collector, _fake, stop) = start_collector(Duration::from_secs(3600));
        wait_until("no snapshot", || collector.render_metrics().contains("mfs_node_reachable"));
        stop.request();
        wait_until("it goes on", || collector.has_stopped());

        let age = |collector: &MetricsCollector| {
            metric_value(collector, "mfs_exporter_snapshot_age_seconds{")
        };
        let first = age(&collector);
        thread::sleep(Duration::from_millis(50));
        assert!(age(&collector) >= first + 0.05, "the age is of the scrape, not of the gathering");

        let old = MetricsCollector { interval: Duration::ZERO, ..collector };
        let ended =
            |end: DualTimestamp| old.latest.lock().unwrap().as_mut().unwrap().finished_at = end;
        ended(DualTimestamp {
            monotonic: Instant::now()
                .checked_sub(MAX_COLLECTION_TIME + Duration::from_secs(5))
                .unwrap(),
            unix_time: observe::unix_time_now(),
        });

        let health = old.handle_get("/healthz").unwrap();
        assert!(
            health.status == 503 && health.body.contains("125 s old"),
            "{} {}",
            health.status,
            health.body
        );
        assert!(
            old.render_metrics().contains("mfs_node_reachable"),
            "what is old is served, and says so"
        );

        // The machine slept for a night.
        ended(DualTimestamp {
            monotonic: Instant::now(),
            unix_time: observe::unix_time_now() - 28_800.0,
        });
        assert!(age(&old) >= 28_799.0 && old.handle_get("/healthz").unwrap().status == 503);

        *old.latest.lock().unwrap() = None;
        assert_eq!(
            old.handle_get("/healthz").unwrap().body,
            "no metrics have been collected yet\n"
        );
        assert!(
            old.render_metrics().contains("mfs_exporter_info")
                && !old.render_metrics().contains("mfs_exporter_snapshot_age")
        );
    }
}

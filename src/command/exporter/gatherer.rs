//! Gathers in the background, one gathering at a time, and keeps the last.

use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::server::Answer;
use crate::engine::fleet::Fleet;
use crate::engine::interrupt::Interrupt;
use crate::health;
use crate::inventory::model::Cluster;
use crate::remote::Connect;
use crate::report::metrics::{self, exporter::Own};
use crate::workflow::observe;

/// Longest time a gathering may take: a node's survey has a minute, a connection half of one.
const LONGEST: Duration = Duration::from_secs(120);
/// Longest life of the connections: libssh2 keeps every answer to a keepalive, and looks through all of them at each read.
const LIFE: Duration = Duration::from_secs(6 * 3600);

/// A moment by two clocks: one stands still while the machine sleeps, the other may be set back.
#[derive(Clone, Copy)]
struct Moment {
    at: Instant,
    time: f64,
}

impl Moment {
    fn now() -> Self {
        Self { at: Instant::now(), time: observe::now() }
    }

    /// Time since then, the longer one.
    fn age(self) -> Duration {
        let by_the_clock = Duration::try_from_secs_f64(observe::now() - self.time).unwrap_or_default();
        self.at.elapsed().max(by_the_clock)
    }

    /// Whether connections made then are to be made again. Which of them outlived a sleep of the machine shows only after a while.
    fn is_long_ago(self) -> bool {
        let age = self.age();
        age >= LIFE || age > self.at.elapsed() + Duration::from_secs(10)
    }
}

struct Snapshot {
    text: String,
    end: Moment,
    took: f64,
    gathers: u64,
}

/// What gathers, and what it gathered.
pub struct Gatherer {
    pub cluster: String,
    interval: Duration,
    last: Arc<Mutex<Option<Snapshot>>>,
    worker: JoinHandle<()>,
}

impl Gatherer {
    /// Begins to gather at once. The thread is not waited for at the end: a node that hangs must not hold it up.
    pub fn start(cluster: Cluster, connector: Arc<dyn Connect>, jobs: usize, interval: Duration, stop: Interrupt) -> Self {
        let (name, last) = (cluster.name.clone(), Arc::new(Mutex::new(None)));
        let keep = Arc::clone(&last);
        let worker = thread::spawn(move || work(&cluster, &*connector, jobs, interval, &keep, &stop));
        Self { cluster: name, interval, last, worker }
    }

    pub fn ended(&self) -> bool {
        self.worker.is_finished()
    }

    /// The answer to a GET, `None` where there is nothing.
    pub fn answer(&self, path: &str) -> Option<Answer> {
        match path {
            "/metrics" => Some(Answer::metrics(self.page())),
            "/healthz" => Some(self.health()),
            _ => None,
        }
    }

    fn page(&self) -> String {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let snapshot = last.as_ref();
        let own = Own {
            cluster: self.cluster.clone(),
            age: snapshot.map(|s| s.end.age().as_secs_f64()),
            time: snapshot.map(|s| s.end.time),
            took: snapshot.map(|s| s.took),
            gathers: snapshot.map_or(0, |s| s.gathers),
            interval: self.interval.as_secs_f64(),
        };
        format!("{}{}", snapshot.map_or("", |s| s.text.as_str()), metrics::exporter::render(&own))
    }

    fn health(&self) -> Answer {
        let age = self.last.lock().unwrap_or_else(PoisonError::into_inner).as_ref().map(|s| s.end.age());
        match age {
            Some(age) if age <= 2 * self.interval + LONGEST => Answer::text(200, "ok\n"),
            Some(age) => Answer::text(503, &format!("the last gathering is {} s old\n", age.as_secs())),
            None => Answer::text(503, "nothing was gathered yet\n"),
        }
    }
}

fn work(cluster: &Cluster, connector: &dyn Connect, jobs: usize, interval: Duration, last: &Mutex<Option<Snapshot>>, stop: &Interrupt) {
    let (mut fleet, mut connected) = (Fleet::new(cluster, connector, jobs), Moment::now());
    let mut gathers = 0;
    while !stop.requested() {
        let begin = Moment::now();
        let (report, _) = observe::observe_cluster(cluster, &mut fleet, &observe::judged, None, &|_| {});
        let text = metrics::render(&report, &health::judge(&report));
        gathers += 1;
        let snapshot = Snapshot { text, end: Moment::now(), took: begin.at.elapsed().as_secs_f64(), gathers };
        *last.lock().unwrap_or_else(PoisonError::into_inner) = Some(snapshot);
        rest(cluster, &mut fleet, begin, interval, stop);
        if connected.is_long_ago() {
            (fleet, connected) = (Fleet::new(cluster, connector, jobs), Moment::now());
        }
    }
}

/// Waits until the interval since `begin` is over, and keeps the connections alive meanwhile; one that died is made again by
/// the next gathering, which would otherwise take the node for dead.
fn rest(cluster: &Cluster, fleet: &mut Fleet, begin: Moment, interval: Duration, stop: &Interrupt) {
    loop {
        for node in &cluster.nodes {
            let _ = fleet.slot(&node.name).keep_alive();
        }
        let left = interval.saturating_sub(begin.age());
        if stop.requested() || left.is_zero() {
            return;
        }
        thread::sleep(left.min(Duration::from_secs(1)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::RemoteError;
    use crate::remote::fake::FakeConnector;
    use crate::step::testing::cluster;

    fn started(interval: Duration) -> (Gatherer, FakeConnector, Interrupt) {
        let (fake, stop) = (FakeConnector::new(), Interrupt::default());
        for node in cluster().nodes {
            fake.host(&node.name).down(Some(RemoteError::Unreachable { node: node.name.clone(), reason: "down".into() }));
        }
        (Gatherer::start(cluster(), Arc::new(fake.clone()), 4, interval, stop.clone()), fake, stop)
    }

    fn wait(what: &str, mut until: impl FnMut() -> bool) {
        let begin = Instant::now();
        while !until() {
            assert!(begin.elapsed() < Duration::from_secs(20), "{what}");
            thread::sleep(Duration::from_millis(10));
        }
    }

    fn value(gatherer: &Gatherer, metric: &str) -> f64 {
        let page = gatherer.page();
        page.lines().find_map(|line| line.strip_prefix(metric)?.rsplit_once(' ')?.1.parse().ok()).unwrap()
    }

    #[test]
    fn it_gathers_again_and_again_never_two_at_once_and_ends_when_told() {
        let (gatherer, fake, stop) = started(Duration::from_millis(300));
        wait("no snapshot", || gatherer.page().contains("mfs_node_reachable"));
        assert!(gatherer.page().contains("mfs_cluster_healthy{cluster=\"reference\"} 0"), "{}", gatherer.page());
        let gathers = || value(&gatherer, "mfs_exporter_gathers_total{") as usize;
        wait("no second gathering", || gathers() >= 2);
        assert_eq!(gatherer.answer("/healthz").unwrap().status, 200);
        assert!(gatherer.answer("/").is_none() && !gatherer.ended());
        stop.request();
        wait("it goes on", || gatherer.ended());
        assert_eq!(fake.host("node1").connections(), gathers(), "one try a gathering");
    }

    #[test]
    fn connections_are_made_anew_after_hours_and_after_a_sleep() {
        let before = |seconds: f64| Moment { at: Instant::now(), time: observe::now() - seconds };
        assert!(!before(0.0).is_long_ago() && before(60.0).is_long_ago());
        // Set back, the clock says nothing.
        assert!(!before(-3600.0).is_long_ago());
        if let Some(at) = Instant::now().checked_sub(LIFE) {
            assert!(Moment { at, time: observe::now() }.is_long_ago());
        }
    }

    #[test]
    fn an_old_snapshot_is_served_with_its_age_and_is_not_healthy() {
        let (gatherer, _fake, stop) = started(Duration::from_secs(3600));
        wait("no snapshot", || gatherer.page().contains("mfs_node_reachable"));
        stop.request();
        wait("it goes on", || gatherer.ended());
        let age = |gatherer: &Gatherer| value(gatherer, "mfs_exporter_snapshot_age_seconds{");
        let first = age(&gatherer);
        thread::sleep(Duration::from_millis(50));
        assert!(age(&gatherer) >= first + 0.05, "the age is of the scrape, not of the gathering");
        let old = Gatherer { interval: Duration::ZERO, ..gatherer };
        let ended = |end: Moment| old.last.lock().unwrap().as_mut().unwrap().end = end;
        ended(Moment { at: Instant::now().checked_sub(LONGEST + Duration::from_secs(5)).unwrap(), time: observe::now() });
        let health = old.answer("/healthz").unwrap();
        assert!(health.status == 503 && health.body.contains("125 s old"), "{} {}", health.status, health.body);
        assert!(old.page().contains("mfs_node_reachable"), "what is old is served, and says so");
        // The machine slept for a night.
        ended(Moment { at: Instant::now(), time: observe::now() - 28_800.0 });
        assert!(age(&old) >= 28_799.0 && old.answer("/healthz").unwrap().status == 503);
        *old.last.lock().unwrap() = None;
        assert_eq!(old.answer("/healthz").unwrap().body, "nothing was gathered yet\n");
        assert!(old.page().contains("mfs_exporter_info") && !old.page().contains("mfs_exporter_snapshot_age"));
    }
}

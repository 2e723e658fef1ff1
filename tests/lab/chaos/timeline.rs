//! Tracks over time the state that each master reports about itself. The samples are read from the
//! consoles, which survive power cuts and network faults. Start with [`PairTimeline`] and
//! [`measure_overlaps`].

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The age at which a sample is no longer meaningful. The recorder takes one every 0.4 s.
const MAX_SAMPLE_AGE: Duration = Duration::from_millis(2500);

/// One observation of a master's DRBD state, virtual IP, mfsmaster and mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterSample {
    pub at: Instant,
    pub role: String,
    pub connection: String,
    pub disks: String,
    pub frozen: bool,
    pub vip: bool,
    pub listens: bool,
    pub mounted: bool,
}

impl MasterSample {
    pub fn is_primary(&self) -> bool {
        self.role == "Primary"
    }

    /// Returns whether the node is Primary, has the volume mounted and the virtual IP, and
    /// mfsmaster listens.
    pub fn is_serving(&self) -> bool {
        self.is_primary() && self.vip && self.listens && self.mounted
    }

    /// Returns false if I/O is frozen, or if DRBD has neither a disk nor a connection.
    fn can_write(&self) -> bool {
        let has_no_storage = self.connection == "StandAlone" && self.disks.starts_with("Diskless/");
        !self.frozen && !has_no_storage
    }

    /// Returns whether the node waits for the quorum: it is Primary with suspended I/O and a
    /// running mfsmaster, but without the virtual IP.
    pub fn is_waiting(&self) -> bool {
        self.is_primary() && self.frozen && self.listens && !self.vip
    }

    /// Returns whether the node is a connected, up-to-date Secondary that runs no part of the
    /// service.
    pub fn is_healthy_standby(&self) -> bool {
        let idle = !self.vip && !self.listens && !self.mounted;
        let is_connected = matches!(self.connection.as_str(), "Connected" | "VerifyS");
        self.role == "Secondary" && is_connected && self.disks == "UpToDate/UpToDate" && idle
    }

    /// Parses a console line of `recorder watch`. Returns `None` for other lines and for torn ones.
    pub fn parse(line: &str, at: Instant) -> Option<Self> {
        let rest = line.trim_end().strip_prefix("chaos-watch ")?.strip_suffix(" .")?;
        let field =
            |key: &str| rest.split(' ').find_map(|w| w.strip_prefix(key)?.strip_prefix('='));
        let flag = |key: &str| field(key).map(|v| v == "1");
        Some(Self {
            at,
            role: field("role")?.to_owned(),
            connection: field("cs")?.to_owned(),
            disks: field("ds")?.to_owned(),
            frozen: flag("frozen")?,
            vip: flag("vip")?,
            listens: flag("listens")?,
            mounted: flag("mounted")?,
        })
    }
}

/// The samples of one master, oldest first, and the periods in which it was unreachable.
#[derive(Debug, Default, Clone)]
pub struct MasterHistory {
    pub samples: Vec<MasterSample>,
    /// The start and end of each period in which the node was off the network.
    pub unreachable_periods: Vec<(Instant, Option<Instant>)>,
}

impl MasterHistory {
    /// Returns the intervals after `from` in which `condition` certainly held, because it was true
    /// in two consecutive samples.
    fn intervals_where(
        &self,
        from: Instant,
        condition: impl Fn(&MasterSample) -> bool,
    ) -> Vec<(Instant, Instant)> {
        let samples = self.samples.iter().filter(|l| l.at >= from).collect::<Vec<_>>();
        let pairs = samples
            .windows(2)
            .filter(|w| condition(w[0]) && condition(w[1]) && w[1].at - w[0].at < MAX_SAMPLE_AGE);
        pairs.map(|w| (w[0].at, w[1].at)).collect()
    }

    /// Returns whether other nodes could reach this one at the given time.
    fn was_reachable_at(&self, at: Instant) -> bool {
        !self
            .unreachable_periods
            .iter()
            .any(|(begin, end)| *begin <= at && end.is_none_or(|end| at < end))
    }
}

/// The seconds for which both masters held something that only one may hold.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub struct RoleOverlaps {
    /// Both were Primary with I/O running.
    pub two_primaries: f64,
    /// Both were Primary, but at least one could not write.
    pub frozen_primary: f64,
    /// Both had a listening, reachable mfsmaster. A node with frozen I/O and without the virtual IP
    /// does not count, because all other nodes know the master only by that address.
    pub two_masters: f64,
    /// Both had the virtual IP and were reachable.
    pub two_addresses: f64,
}

/// Returns the total time for which the intervals of `a` and `b` overlap.
fn overlap_seconds(a: &[(Instant, Instant)], b: &[(Instant, Instant)]) -> f64 {
    let both = |x: &(Instant, Instant), y: &(Instant, Instant)| {
        x.1.min(y.1).saturating_duration_since(x.0.max(y.0)).as_secs_f64()
    };
    a.iter().flat_map(|x| b.iter().map(|y| both(x, y))).fold(0.0, |all, one| all + one)
}

/// Measures for how long after `from` both masters held the same exclusive role.
pub fn measure_overlaps(a: &MasterHistory, b: &MasterHistory, from: Instant) -> RoleOverlaps {
    let both = |condition: &dyn Fn(&MasterHistory, &MasterSample) -> bool| {
        overlap_seconds(
            &a.intervals_where(from, |l| condition(a, l)),
            &b.intervals_where(from, |l| condition(b, l)),
        )
    };
    let running = both(&|_, l| l.is_primary() && l.can_write());
    RoleOverlaps {
        two_primaries: running,
        frozen_primary: both(&|_, l| l.is_primary()) - running,
        two_masters: both(&|h, l| l.listens && (l.vip || !l.frozen) && h.was_reachable_at(l.at)),
        two_addresses: both(&|h, l| l.vip && h.was_reachable_at(l.at)),
    }
}

/// The histories of both masters, which background threads keep extending.
pub struct PairTimeline {
    nodes: Vec<(String, Mutex<MasterHistory>)>,
    stopped: Arc<AtomicBool>,
}

impl PairTimeline {
    /// Starts a thread for each node that follows its console log. Returns the timeline and the
    /// threads.
    pub fn follow_consoles(consoles: Vec<(String, PathBuf)>) -> (Arc<Self>, Vec<JoinHandle<()>>) {
        let nodes = consoles.iter().map(|(name, _)| (name.clone(), Mutex::default())).collect();
        let timeline = Arc::new(Self { nodes, stopped: Arc::default() });
        let follow = |(index, (_, path)): (usize, (String, PathBuf))| {
            let timeline = Arc::clone(&timeline);
            thread::spawn(move || timeline.tail_console(index, &path))
        };
        let threads = consoles.into_iter().enumerate().map(follow).collect();
        (timeline, threads)
    }

    /// Signals the threads that follow the consoles to exit.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Appends the samples from one console log to the history of node `index` until the timeline
    /// is stopped.
    fn tail_console(&self, index: usize, path: &Path) {
        // Skip what the log already contains.
        let mut position = path.metadata().map_or((0, 0), |m| (m.ino(), m.len()));
        let mut pending = String::new();
        while !self.is_stopped() {
            thread::sleep(Duration::from_millis(60));
            let Ok(mut file) = File::open(path) else { continue };
            let inode = file.metadata().map_or(0, |m| m.ino());

            // Powering a node on creates a new console log.
            if inode != position.0 {
                position = (inode, 0);
                pending.clear();
            }

            let mut bytes = Vec::new();
            if file
                .seek(SeekFrom::Start(position.1))
                .and_then(|_| file.read_to_end(&mut bytes))
                .is_err()
                || bytes.is_empty()
            {
                continue;
            }

            position.1 += bytes.len() as u64;
            pending.push_str(&String::from_utf8_lossy(&bytes));
            let now = Instant::now();
            while let Some(end) = pending.find('\n') {
                if let Some(sample) =
                    MasterSample::parse(pending[..end].trim_end_matches('\r'), now)
                {
                    self.update_history(index, |history| history.samples.push(sample));
                }
                pending.drain(..=end);
            }
        }
    }

    fn update_history(&self, index: usize, edit: impl FnOnce(&mut MasterHistory)) {
        edit(&mut self.nodes[index].1.lock().unwrap());
    }

    fn node_index(&self, node: &str) -> usize {
        self.nodes.iter().position(|(name, _)| name == node).unwrap()
    }

    /// Returns a copy of a node's history.
    pub fn history(&self, node: &str) -> MasterHistory {
        self.nodes[self.node_index(node)].1.lock().unwrap().clone()
    }

    /// Records that a node is off the network from now on, or is back on it.
    pub fn set_unreachable(&self, node: &str, away: bool) {
        self.update_history(self.node_index(node), |history| {
            match (away, history.unreachable_periods.last_mut()) {
                (true, _) => history.unreachable_periods.push((Instant::now(), None)),
                (false, Some(last)) => last.1 = last.1.or(Some(Instant::now())),
                (false, None) => {}
            }
        });
    }

    /// Returns a node's last sample, or `None` if it is too old.
    pub fn latest_sample(&self, node: &str) -> Option<MasterSample> {
        let history = self.nodes[self.node_index(node)].1.lock().unwrap();
        history.samples.last().filter(|l| l.at.elapsed() < MAX_SAMPLE_AGE).cloned()
    }

    /// Returns the node that currently serves and is reachable, if any.
    pub fn serving_node(&self) -> Option<String> {
        let serves = |name: &String| {
            self.latest_sample(name)
                .is_some_and(|l| l.is_serving() && self.history(name).was_reachable_at(l.at))
        };
        self.nodes.iter().map(|(name, _)| name).find(|name| serves(name)).cloned()
    }

    /// Returns the serving node, provided that the other one is a healthy standby.
    pub fn stable_active_node(&self) -> Option<String> {
        let serving = self.serving_node()?;
        let standby = self.nodes.iter().find(|(name, _)| *name != serving)?;
        self.latest_sample(&standby.0)?.is_healthy_standby().then_some(serving)
    }
}

//! Chooses the changes of the 16 writers, has the client execute them, and records them in the
//! ledger. Start with [`Writers::run`].

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rand::seq::IteratorRandom;

use super::contents::Change;
use super::fault::{accept, wait_for};
use super::ledger::{FileRecord, Ledger};
use super::{CLIENT, MOVING_CLASS, PINNED_CLASS, TIMEOUT_SECS};
use crate::harness::LabWorld;

// The subdirectories of the ledger's root.
const NEW: &str = "new";
pub const MOVED: &str = "moved";
const APPENDED: &str = "appended";
const OVERWRITTEN: &str = "overwritten";
/// The files of which a snapshot is taken before each cut.
const SHARED: &str = "shared";
/// The files whose chunks change only by truncation.
pub const TRUNCATED: &str = "truncated";
/// The files that no writer changes.
pub const IDLE: &str = "idle";

/// The directories with files from before the first cut, and the number of files in each.
const OLD_FILES: [(&str, usize); 5] =
    [(APPENDED, 40), (OVERWRITTEN, 40), (SHARED, 24), (TRUNCATED, 24), (IDLE, 1)];
const KIB: u64 = 1024;
/// The number of changes that each writer completes before a cut.
const CHANGES_BEFORE_CUT: u64 = 2;
/// How much longer the pauses are after the cut. This limits the data that the judge has to read.
const PAUSE_FACTOR_AFTER_CUT: u32 = 30;
const PORT: u16 = 7128;

#[derive(Clone, Copy)]
enum Workload {
    CreateSmall,
    CreateLarge,
    CreateMoving,
    Append,
    Overwrite(&'static str),
    Truncate(&'static str),
}

const WORKLOADS: [Workload; 16] = {
    use Workload::{Append, CreateLarge, CreateMoving, CreateSmall, Overwrite, Truncate};
    [
        CreateSmall,
        CreateSmall,
        CreateSmall,
        CreateSmall,
        CreateLarge,
        CreateLarge,
        CreateMoving,
        Append,
        Append,
        Append,
        Overwrite(OVERWRITTEN),
        Overwrite(OVERWRITTEN),
        Overwrite(SHARED),
        Truncate(SHARED),
        Truncate(TRUNCATED),
        Truncate(TRUNCATED),
    ]
};

impl Workload {
    /// Returns the path of a file without a change in flight, and its next change.
    ///
    /// After the cut, every second old file is left alone. A change would give its chunk a new
    /// version, and MooseFS would then discard the victim's replica before the judge has seen it.
    fn choose_change(self, ledger: &mut Ledger, is_after_cut: bool) -> (String, Change) {
        let number = ledger.next_number();
        let write = |start, sizes| Change::Write { number, start, end: start + aligned(sizes) };
        let create =
            |directory, sizes| (format!("{}/{directory}/{number}", ledger.root), write(0, sizes));
        let change_old = |directory, change_for_length: &dyn Fn(u64) -> Change| {
            let files = ledger.files_in(directory).step_by(if is_after_cut { 2 } else { 1 });
            let idle = files.filter(|(_, file)| file.in_flight.is_none());
            let (path, file) = idle.choose(&mut rand::rng()).unwrap();
            (path.clone(), change_for_length(file.length))
        };

        match self {
            Self::CreateSmall => create(NEW, 8..8 * KIB),
            Self::CreateLarge => create(NEW, 1024 * KIB..4608 * KIB),
            Self::CreateMoving => create(MOVED, 192 * KIB..512 * KIB),
            Self::Append => change_old(APPENDED, &|length| write(length, 8..24 * KIB)),
            Self::Overwrite(directory) => {
                change_old(directory, &|length| write(aligned(0..length), 8..160 * KIB))
            }
            Self::Truncate(directory) => change_old(directory, &choose_truncation),
        }
    }

    /// Returns the pause between two changes. It leaves the machines enough CPU time for their
    /// timeouts.
    fn pause(self) -> Duration {
        match self {
            Self::CreateLarge => Duration::from_millis(600),
            Self::CreateMoving => Duration::from_millis(200),
            _ => Duration::from_millis(50),
        }
    }
}

/// Returns a random multiple of eight, rounded down from the range.
fn aligned(range: Range<u64>) -> u64 {
    rand::random_range(range) & !7
}

/// Returns a truncation that usually shortens a file, and never empties it.
fn choose_truncation(length: u64) -> Change {
    let difference = aligned(8..40 * KIB);
    let shortens = difference < length && rand::random_ratio(2, 3);
    Change::Truncate { length: if shortens { length - difference } else { length + difference } }
}

/// Creates a new directory with the files that the writers will change, and returns its ledger.
pub fn create_old_files(w: &LabWorld) -> Ledger {
    let root = format!("/mnt/mfs/{}", jiff::Timestamp::now().as_second());
    let old_directories = OLD_FILES.map(|(directory, _)| directory).join(" ");
    w.sh(
        CLIENT,
        &format!(
            "mkdir {root} && cd {root} && mkdir {NEW} {MOVED} {old_directories} && mfssetsclass \
             {MOVING_CLASS} {MOVED} && mfssetsclass {PINNED_CLASS} {old_directories}"
        ),
    );

    let mut ledger = Ledger::new(root);
    let [connection] = connect_writers(w);
    for (directory, count) in OLD_FILES {
        for _ in 0..count {
            let number = ledger.next_number();
            let path = format!("{}/{directory}/{number}", ledger.root);
            let change = Change::Write { number, start: 0, end: aligned(100 * KIB..300 * KIB) };

            ledger.begin(&path, change);
            assert_eq!(execute(&connection, &path, change).as_deref(), Some("ok"), "{path}");
            ledger.acknowledge(&path);
        }
    }
    ledger
}

/// Takes a snapshot of the shared files, so that the next change of each duplicates its chunk.
pub fn take_snapshot(w: &LabWorld, ledger: &mut Ledger) {
    let source = format!("{}/{SHARED}", ledger.root);
    let snapshot = format!("{source}-{}", ledger.next_number());
    w.sh(CLIENT, &format!("mfsmakesnapshot {source} {snapshot}"));

    let copies: Vec<(String, FileRecord)> = ledger
        .files_in(SHARED)
        .map(|(path, file)| (path.replace(&source, &snapshot), file.clone()))
        .collect();
    ledger.files.extend(copies);
}

/// Starts `recorder change` on the client, and returns one connection for each writer.
fn connect_writers<const COUNT: usize>(w: &LabWorld) -> [TcpStream; COUNT] {
    let listener = w.listen_at_gateway(PORT);
    let address = listener.local_addr().unwrap();

    w.sh(CLIENT, &format!("systemd-run -q --collect recorder change {address} {COUNT}"));
    std::array::from_fn(|_| accept(&listener))
}

/// Has the client make a change. Returns its reply, or `None` if the connection was closed.
fn execute(mut connection: &TcpStream, path: &str, change: Change) -> Option<String> {
    connection.write_all(format!("{path} {change}\n").as_bytes()).ok()?;
    BufReader::new(connection).lines().next()?.ok()
}

/// The running writers. Dropping them abandons the changes in flight.
pub struct Writers<'a, 'ledger>(&'a SharedState<'ledger>);

struct SharedState<'ledger> {
    ledger: Mutex<&'ledger mut Ledger>,
    writers: [Writer; WORKLOADS.len()],
    is_after_cut: AtomicBool,
    should_stop: AtomicBool,
}

struct Writer {
    connection: TcpStream,
    completed_changes: AtomicU64,
    has_stopped: AtomicBool,
}

impl<'ledger> Writers<'_, 'ledger> {
    /// Runs the writers for as long as `scenario` takes. Returns the duration of the longest change.
    pub fn run(w: &LabWorld, ledger: &mut Ledger, scenario: impl FnOnce(&Writers)) -> Duration {
        let state = SharedState {
            ledger: Mutex::new(ledger),
            writers: connect_writers(w).map(|connection| Writer {
                connection,
                completed_changes: AtomicU64::new(0),
                has_stopped: AtomicBool::new(false),
            }),
            is_after_cut: AtomicBool::new(false),
            should_stop: AtomicBool::new(false),
        };

        thread::scope(|scope| {
            let state = &state;
            let threads: Vec<_> = std::iter::zip(&state.writers, WORKLOADS)
                .map(|(writer, workload)| scope.spawn(move || state.write(writer, workload)))
                .collect();

            scenario(&Writers(state));
            threads.into_iter().map(|thread| thread.join().unwrap()).max().unwrap()
        })
    }

    pub fn ledger(&self) -> MutexGuard<'_, &'ledger mut Ledger> {
        self.0.lock_ledger()
    }

    /// Waits until every writer has completed a few changes.
    pub fn wait_for_progress(&self) {
        let has_progressed = |writer: &Writer| {
            writer.completed_changes.load(Ordering::Relaxed) >= CHANGES_BEFORE_CUT
        };
        wait_for("the first changes", TIMEOUT_SECS, || self.0.writers.iter().all(has_progressed));
    }

    /// Switches to the lighter load that follows the cut.
    pub fn slow_down(&self) {
        self.0.is_after_cut.store(true, Ordering::Relaxed);
    }

    /// Stops the writers, and waits for the changes in flight.
    pub fn finish(&self) {
        self.0.should_stop.store(true, Ordering::Relaxed);

        let has_stopped = |writer: &Writer| writer.has_stopped.load(Ordering::Relaxed);
        wait_for("the last changes", TIMEOUT_SECS, || self.0.writers.iter().all(has_stopped));
    }
}

impl Drop for Writers<'_, '_> {
    fn drop(&mut self) {
        self.0.should_stop.store(true, Ordering::Relaxed);
        for writer in &self.0.writers {
            let _ = writer.connection.shutdown(Shutdown::Both);
        }
    }
}

impl<'ledger> SharedState<'ledger> {
    fn lock_ledger(&self) -> MutexGuard<'_, &'ledger mut Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes changes until the writers stop or the client is gone. Returns the duration of the
    /// longest.
    fn write(&self, writer: &Writer, workload: Workload) -> Duration {
        let mut longest = Duration::ZERO;
        while !self.should_stop.load(Ordering::Relaxed) {
            let (path, change) = self.begin_change(workload);
            let begin = Instant::now();
            let Some(reply) = execute(&writer.connection, &path, change) else { break };
            longest = longest.max(begin.elapsed());

            if reply == "ok" {
                self.lock_ledger().acknowledge(&path);
            } else {
                self.lock_ledger().errors.push((path, format!("{change}: {reply}")));
            }
            writer.completed_changes.fetch_add(1, Ordering::Relaxed);
            self.pause(workload);
        }

        writer.has_stopped.store(true, Ordering::Relaxed);
        longest
    }

    fn pause(&self, workload: Workload) {
        let is_after_cut = self.is_after_cut.load(Ordering::Relaxed);
        let factor = if is_after_cut { PAUSE_FACTOR_AFTER_CUT } else { 1 };

        for _ in (0..factor).take_while(|_| !self.should_stop.load(Ordering::Relaxed)) {
            thread::sleep(workload.pause());
        }
    }

    fn begin_change(&self, workload: Workload) -> (String, Change) {
        let mut ledger = self.lock_ledger();
        let is_after_cut = self.is_after_cut.load(Ordering::Relaxed);
        let (path, change) = workload.choose_change(&mut ledger, is_after_cut);
        ledger.begin(&path, change);
        (path, change)
    }
}

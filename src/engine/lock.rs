//! The operator lock, which lets only one operator change a cluster at a time. Start with
//! [`OperatorLocks`].
//!
//! The lock is a `flock` that a process on each master holds for as long as our connection lives.
//! The process ends when its input is closed, or after half a minute without a keep-alive.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use remote::{CommandRequest, RemoteError, Transport};

use super::slot::ConnectionSlot;
use crate::inventory::layout::{JOURNAL_FILE, LOCK_FILE};

/// The longest time until the lock of a lost connection has expired: half a minute without a
/// keep-alive, plus a margin for a busy node.
const STALE_LOCK_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the lock script may take to answer. It waits up to 15 seconds for its locks.
const LOCK_ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The script that holds the lock on a master. It needs bash, because only bash's `read` has a
/// timeout. Its arguments are the lock file, the holder and the journal file.
///
/// When it obtains the lock, it prints for how many seconds nobody else has held it. Every run
/// records the time of its end, except a run that changed nothing; other versions of mfsctl leave
/// the time of their last journal line, and a run that was killed leaves the name of its holder.
///
/// With `again` as the fourth argument, the lock is refused if another operator held it last. The
/// state that the holder confirmed may have changed since then, for example while the holder's
/// computer slept overnight.
///
/// A restore or a split-brain repair may take longer than the longest hold of the HA agent, which
/// is one hour. The script therefore renews that operation's hold on all masters, whichever of them
/// does the work, and the hold expires by itself when the operator is gone. A repair also renews
/// the hold that the operator was advised to set on the second of two active masters
/// (`two-masters`), which the repair leaves in place.
///
/// An administrator on the master can end the script with SIGUSR1, after which the run does not get
/// the lock back. The marker for finding the process is on the second line, because old versions of
/// `pkill` see only the beginning of a command line.
const LOCK_SCRIPT: &str = include_str!("lock/hold_lock.sh");

/// The reason why the operator lock could not be taken. A `holder` states who holds the lock, for
/// which command, and since when.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another operator holds the lock.
    #[error("{node}: another operator holds the lock: {holder}")]
    Busy { node: String, holder: String },
    /// Another operator has held the lock since this run lost it.
    #[error("{node}: another operator has held the lock in the meantime: {holder}")]
    TakenMeanwhile { node: String, holder: String },
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// The lock script printed something unexpected.
    #[error("{node}: the operator lock cannot be taken: {answer}")]
    UnexpectedResponse { node: String, answer: String },
}

/// Takes the operator lock on one master for as long as the connection lives, and returns for how
/// long nobody else has held it. With `is_reacquire`, it fails if another operator held the lock
/// last.
pub fn acquire_lock(
    node: &str,
    transport: &mut dyn Transport,
    holder: &str,
    is_reacquire: bool,
) -> Result<Duration, LockError> {
    let holder = holder.replace('\n', " ");
    let argv = ["bash", "-c", LOCK_SCRIPT, "mfsctl-lock", LOCK_FILE, &holder, JOURNAL_FILE]
        .into_iter()
        .chain(is_reacquire.then_some("again"));
    let request = CommandRequest::new(argv).with_timeout(LOCK_ANSWER_TIMEOUT);
    let answer = transport.start_held_command(&request)?;
    tracing::debug!(target: "lock", node, is_reacquire, answer, "requested the operator lock");

    let line = answer.trim_end();
    match line.split_once(' ').unwrap_or((line, "")) {
        ("held", idle_seconds) => {
            let idle_seconds: u64 = idle_seconds.parse().unwrap_or_default();
            // The value is a difference of two whole seconds, so only one second less is certain.
            Ok(Duration::from_secs(idle_seconds.saturating_sub(1)))
        }
        ("busy", holder) => {
            let holder = if holder.is_empty() { "somebody who has just started" } else { holder };
            Err(LockError::Busy { node: node.to_owned(), holder: holder.to_owned() })
        }
        ("passed", holder) => {
            Err(LockError::TakenMeanwhile { node: node.to_owned(), holder: holder.to_owned() })
        }
        _ => Err(LockError::UnexpectedResponse { node: node.to_owned(), answer }),
    }
}

/// Takes the operator lock on a connection that replaces a lost one, waiting for the old
/// connection's lock to expire. Fails if another operator has held the lock in between.
fn reacquire_lock(
    node: &str,
    transport: &mut dyn Transport,
    holder: &str,
) -> Result<(), RemoteError> {
    let stale_lock_expiry = Instant::now() + STALE_LOCK_TIMEOUT;
    loop {
        match acquire_lock(node, transport, holder, true) {
            Ok(_) => return Ok(()),
            Err(LockError::Remote(error)) => return Err(error),
            Err(LockError::Busy { holder: current, .. })
                if current == holder && Instant::now() < stale_lock_expiry => {}
            Err(error) => {
                return Err(RemoteError::Lost {
                    node: node.to_owned(),
                    reason: format!("the operator lock was lost with the connection: {error}"),
                });
            }
        }
    }
}

/// Coordinates the threads that take the operator lock on the masters, so that the locks are always
/// taken one after the other in the same order. Two operators who start at once thus meet at the
/// first master, and only one continues.
pub struct OperatorLocks<'a> {
    began: Instant,
    holder: &'a str,
    order: Vec<&'a str>,
    progress: Mutex<LockProgress>,
    advanced: Condvar,
}

/// The results of the lock attempts so far.
#[derive(Default)]
pub struct LockProgress {
    /// How many masters have had their turn.
    attempted: usize,
    /// The masters on which the lock is held.
    pub held: Vec<String>,
    /// Whether another operator may have held one of the locks since locking began.
    pub contended: bool,
    /// The errors of the masters that could not be reached. Nothing depends on their lock then.
    pub unreachable: Vec<RemoteError>,
    /// The refusal after which no further lock was taken.
    pub refused: Option<LockError>,
}

impl<'a> OperatorLocks<'a> {
    /// Prepares locking without taking any lock. [`OperatorLocks::acquire_in_order`] must be called
    /// for every node in `order`, or the nodes after it wait forever.
    pub fn new(holder: &'a str, order: Vec<&'a str>) -> Self {
        Self {
            began: Instant::now(),
            holder,
            order,
            progress: Mutex::default(),
            advanced: Condvar::new(),
        }
    }

    /// Waits for a master's turn and takes its lock; a master without a connection is skipped. Any
    /// other node only waits for the first master, which decides between operators, and must not be
    /// observed before that. Fails if this or an earlier lock was refused.
    pub fn acquire_in_order(&self, node: &str, slot: &mut ConnectionSlot) -> Result<(), String> {
        let position = self.order.iter().position(|n| *n == node);
        let turns_ahead = position.unwrap_or(1).min(self.order.len());
        let progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        let mut progress = self
            .advanced
            .wait_while(progress, |progress| progress.attempted < turns_ahead)
            .unwrap_or_else(PoisonError::into_inner);

        let earlier_result = match &progress.refused {
            Some(refused) => Err(refused.to_string()),
            None => Ok(()),
        };
        if position.is_none() {
            return earlier_result;
        }

        let result =
            earlier_result.and_then(|()| self.acquire_and_record(node, slot, &mut progress));
        progress.attempted += 1;
        self.advanced.notify_all();
        result
    }

    /// Takes the lock on one master if it is connected, and records the result in `progress`.
    /// Closes the connection of a master that turns out to be unreachable.
    fn acquire_and_record(
        &self,
        node: &str,
        slot: &mut ConnectionSlot,
        progress: &mut LockProgress,
    ) -> Result<(), String> {
        let Some(transport) = slot.transport() else { return Ok(()) };

        match acquire_lock(node, transport, self.holder, false) {
            Ok(idle_time) => {
                let holder = self.holder.to_owned();
                slot.set_relock(Box::new(move |node, transport| {
                    reacquire_lock(node, transport, &holder)
                }));
                progress.held.push(node.to_owned());
                progress.contended |= idle_time <= self.began.elapsed();
                Ok(())
            }
            // An unreachable master is skipped. If only the lock is refused, the master would
            // otherwise be changed without it.
            Err(LockError::Remote(error)) if !matches!(error, RemoteError::Settings { .. }) => {
                let reason = error.to_string();
                slot.close();
                progress.unreachable.push(error);
                Err(reason)
            }
            Err(refusal) => {
                let reason = refusal.to_string();
                progress.refused = Some(refusal);
                Err(reason)
            }
        }
    }

    /// Returns whether another operator may have held one of the locks since locking began.
    pub fn is_contended(&self) -> bool {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner).contended
    }

    /// Returns whether `node` is one of the masters to lock.
    pub fn includes(&self, node: &str) -> bool {
        self.order.contains(&node)
    }

    /// Returns the final results of the lock attempts.
    pub fn into_progress(self) -> LockProgress {
        self.progress.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Appends a JSON line to the journal on a master, through the process that holds the lock on this
/// connection.
pub fn append_to_master_journal(
    transport: &mut dyn Transport,
    line: &str,
) -> Result<(), RemoteError> {
    transport.send_line(&format!("journal {line}"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use remote::local::LocalTransport;

    use super::*;
    use crate::inventory::layout::high_availability::HA_SCRIPT;
    use crate::step::ha_agent::split_brain::{
        HOLD_REASON as REPAIR_HOLD_REASON, TWO_MASTERS_HOLD_REASON,
    };
    use crate::step::lifecycle::restore::HOLD_REASON;

    /// Starts a lock script with its files in `dir` and returns its first line.
    fn start_lock_script(
        transport: &mut LocalTransport,
        script: &str,
        dir: &Path,
        holder: &str,
        again: &str,
    ) -> String {
        let [lock, log] = ["lock", "history"].map(|name| dir.join(name).display().to_string());
        let words = ["bash", "-c", script, "test", &lock, holder, &log, again];
        transport
            .start_held_command(&CommandRequest::new(words).with_timeout(Duration::from_secs(20)))
            .unwrap()
    }

    /// Sends the final command to the lock script and waits until it has ended.
    fn release_lock(transport: &mut LocalTransport, command: &str) {
        let _ = transport.send_line(command);
        while transport.keep_alive().is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn lock_is_free_after_release_and_reports_its_idle_time() {
        let dir = tempfile::tempdir().unwrap();
        let age = |transport: &mut LocalTransport, holder: &str| {
            start_lock_script(transport, LOCK_SCRIPT, dir.path(), holder, "")
                .strip_prefix("held ")
                .unwrap()
                .parse::<u64>()
                .unwrap()
        };
        let mut idle = LocalTransport::new("a");
        assert!(age(&mut idle, "anna") > 1_000_000, "nobody had it before");

        release_lock(&mut idle, "unchanged");
        let mut first = LocalTransport::new("a");
        assert!(age(&mut first, "anna") > 1_000_000, "nothing has changed");
        append_to_master_journal(&mut first, "{}").unwrap();
        release_lock(&mut first, "end");
        assert!(age(&mut LocalTransport::new("b"), "ben") < 60, "anna had it just now");
        assert_eq!(std::fs::read_to_string(dir.path().join("history")).unwrap(), "{}\n");
    }

    #[test]
    fn lost_lock_is_not_reacquired_after_another_operator_held_it() {
        let dir = tempfile::tempdir().unwrap();
        // Each holder takes the lock and releases it at once.
        let take = |holder: &str, again: &str, command: &str| {
            let mut transport = LocalTransport::new("a");
            let answer = start_lock_script(&mut transport, LOCK_SCRIPT, dir.path(), holder, again);
            release_lock(&mut transport, command);
            answer
        };
        for (holder, again, command, expected) in [
            ("ann@desk, provision", "", "end", "held "),
            ("ann@desk, provision", "again", "end", "held "),
            ("ben@desk, provision", "", "unchanged", "held "),
            ("ann@desk, provision", "again", "end", "held "),
            ("ben@desk, provision", "", "end", "held "),
            ("ann@desk, provision", "again", "end", "passed ben@desk, provision"),
        ] {
            let answer = take(holder, again, command);
            assert!(answer.starts_with(expected), "{holder} {again}: {answer}");
        }

        std::fs::write(dir.path().join("lock.holder"), "eve@desk, grow\n").unwrap();
        assert_eq!(
            take("ben@desk, provision", "again", "end"),
            "passed eve@desk, grow",
            "killed, and so without an end"
        );
    }

    /// The operator's computer may be out of reach while the run continues for hours.
    #[test]
    fn run_ended_by_sigusr1_cannot_reacquire_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let pid = dir.path().join("pid");
        let script = format!("echo $$ >{}\n{LOCK_SCRIPT}", pid.display());
        let mut transport = LocalTransport::new("a");
        assert!(
            start_lock_script(&mut transport, &script, dir.path(), "ben@desk, upgrade", "")
                .starts_with("held ")
        );

        let pid = std::fs::read_to_string(pid).unwrap();
        assert!(
            std::process::Command::new("sh")
                .args(["-c", &format!("kill -USR1 {pid}")])
                .status()
                .unwrap()
                .success()
        );

        while transport.keep_alive().is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
        let answer = |again: &str| {
            start_lock_script(
                &mut LocalTransport::new("a"),
                LOCK_SCRIPT,
                dir.path(),
                "ben@desk, upgrade",
                again,
            )
        };
        assert!(answer("again").starts_with("passed "));
        assert!(answer("").starts_with("held "), "a new run may");
        assert_eq!(LOCK_SCRIPT.lines().nth(1), Some("# mfsctl-lock"), "for `pkill -f`");
    }

    #[test]
    fn hold_of_a_restore_or_repair_is_renewed_while_it_runs() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join(name).display().to_string();
        std::fs::write(file("mfs-ha"), format!("echo \"$*\" >>{}\n", file("asked"))).unwrap();
        let script = LOCK_SCRIPT
            .replace("/run/mfs-ha/hold", &file("hold"))
            .replace(HA_SCRIPT, &format!("sh {}", file("mfs-ha")));
        let up = std::fs::read_to_string("/proc/uptime").unwrap();
        let up: u64 = up.split('.').next().unwrap().parse().unwrap();
        let renewed = |holder: &str, left: u64, hold: &str| {
            let _ = std::fs::remove_file(file("asked"));
            std::fs::write(file("hold"), format!("{} {hold}\n", up + left)).unwrap();
            let mut transport = LocalTransport::new("a");
            start_lock_script(&mut transport, &script, dir.path(), holder, "");
            transport.send_line("").unwrap();
            release_lock(&mut transport, "end");
            std::fs::read_to_string(file("asked")).unwrap_or_default()
        };

        let restore = "ann@desk, restore-meta, since 2026";
        let own = format!("{HOLD_REASON}\nann@desk");
        assert_eq!(renewed(restore, 1800, &own), "hold 3600 restore-meta ann@desk\n");
        let repair = "ann@desk, split-brain resolve, since 2026";
        let its = format!("{REPAIR_HOLD_REASON}\nann@desk");
        assert_eq!(renewed(repair, 1800, &its), "hold 3600 split-brain resolve ann@desk\n");

        let advised = format!("{TWO_MASTERS_HOLD_REASON}\nroot@node2");
        assert_eq!(renewed(repair, 1800, &advised), "hold 3600 two-masters root@node2\n");
        for (holder, other) in [(repair, &own), (restore, &its), (restore, &advised)] {
            assert_eq!(renewed(holder, 1800, other), "");
        }

        assert_eq!(renewed(restore, 3500, &own), "", "there is time");
        assert_eq!(renewed(restore, 1800, "new switch\nann@desk"), "");
        assert_eq!(
            renewed(restore, 1800, "restore-meta\nbob@desk"),
            "",
            "left behind by another one"
        );
        assert_eq!(renewed("ann@desk, provision, since 2026", 1800, &own), "");
    }
}

//! What every command that changes hosts has in common: connections, the operator lock, the question; `journal.rs` has the journal.

mod journal;

use std::collections::BTreeSet;
use std::io::{BufRead, IsTerminal};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::context::Context;
use crate::engine::converge::{self, Job};
use crate::engine::event::Sink;
use crate::engine::fleet::Fleet;
use crate::engine::history;
use crate::engine::interrupt::Interrupt;
use crate::engine::lock::{LockError, Locks};
use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result};
use crate::inventory::model::{Cluster, Role};
use crate::inventory::secret::Secret;
use crate::playbook::plan::Plan;
use crate::report;
use crate::report::mask::Masker;
use crate::report::monitor::Monitor;
use crate::step::ClusterState;
pub use journal::RunRecord;

/// Longest time a question stays open under the operator lock: whoever went home would keep others from all work, also from a failover.
const ANSWERED_WITHIN: Duration = Duration::from_secs(15 * 60);

/// One run of a command that changes hosts.
pub struct Operation<'a> {
    pub context: &'a Context,
    pub cluster: &'a Cluster,
    pub fleet: Fleet<'a>,
    pub monitor: Monitor,
    pub masker: Masker,
    pub interrupt: Interrupt,
    pub run_id: String,
    /// Whether a run that waited for the operator lock must look again: set by [`Operation::begin`], and by what changes a node without
    /// it.
    pub changed: bool,
    began: Instant,
    journal: PathBuf,
    begun: bool,
    ended: bool,
    locked: Vec<String>,
}

impl<'a> Operation<'a> {
    /// Prepares a run; nothing is contacted yet.
    pub fn new(context: &'a Context, cluster: &'a Cluster) -> Result<Self> {
        Self::replacing(context, cluster, Vec::new())
    }

    /// The same for a run that replaces secrets: nodes have the `old` ones until then, and may quote them.
    pub fn replacing(context: &'a Context, cluster: &'a Cluster, old: Vec<Secret>) -> Result<Self> {
        report::owe_document();
        let secrets = [cluster.secrets(), old].concat();
        report::debug_log::register_secrets(&secrets);
        let masker = Masker::of(secrets);
        let names = cluster.nodes.iter().map(|n| n.name.as_str());
        Ok(Self {
            context,
            cluster,
            fleet: context.fleet(cluster),
            monitor: Monitor::new(context.interactive && !context.json(), context.global.verbose, masker.clone(), names),
            masker,
            interrupt: Interrupt::listen().map_err(|e| Error::failed(format!("signals: {e}")))?,
            run_id: history::new_id(&jiff::Zoned::now()),
            changed: false,
            began: Instant::now(),
            journal: history::path().map_err(Error::failed)?,
            begun: false,
            ended: false,
            locked: Vec::new(),
        })
    }

    /// Writes the local journal to `path` instead of the operator's state directory.
    #[cfg(test)]
    pub fn use_journal(&mut self, path: PathBuf) {
        self.journal = path;
    }

    pub fn seconds(&self) -> u64 {
        self.began.elapsed().as_secs()
    }

    /// Observes all these hosts at once, changing nothing.
    pub fn observe(&mut self, hosts: &BTreeSet<String>) -> ClusterState {
        self.fleet.observe(hosts, &|event| self.monitor.show(&event))
    }

    /// Observes all these hosts at once before a change, and takes the operator lock on the masters; a dry run takes none.
    pub fn observe_first(&mut self, what: &str, dry_run: bool, hosts: &BTreeSet<String>) -> Result<ClusterState> {
        if dry_run {
            return Ok(self.observe(hosts));
        }
        let all = hosts.iter().cloned().chain(self.cluster.names(Role::Master)).collect();
        self.locked(what, |fleet, locks, sink| fleet.observe_locking(&all, locks, sink))
    }

    /// Does something that visits every master and takes the operator lock there on the way. A master that cannot be
    /// reached is passed over with a warning; that none can is no refusal: nothing depends on the lock then.
    pub fn locked<T>(&mut self, what: &str, work: impl FnOnce(&mut Fleet, &Locks, Sink) -> T) -> Result<T> {
        let since = jiff::Zoned::now().strftime("%Y-%m-%d %H:%M:%S %Z").to_string();
        let holder = format!("{}, {what}, since {since}, pid {}", operator(), std::process::id());
        let locks = Locks::new(&holder, self.cluster.with_role(Role::Master).map(|n| n.name.as_str()).collect());
        let result = work(&mut self.fleet, &locks, &|event| self.monitor.show(&event));
        let turn = locks.into_turn();
        self.locked = turn.held;
        for error in &turn.passed {
            self.monitor.note(&format!("{error}: the operator lock cannot be taken there"));
        }
        match turn.refused {
            None => Ok(result),
            Some(error @ LockError::Busy { .. }) => {
                let hint = "wait until that run has ended; `mfsctl history --from NODE` shows it. If it lost its connection, the lock ends \
                            within half a minute";
                // An upgrade or a first synchronisation may take hours.
                let way = "if you cannot wait: end it there with Ctrl-C, or with `kill PID` on that computer; the same command continues \
                           it later";
                let from_here = "if that computer is out of reach: `mfsctl exec masters -- pkill -USR1 -f '[m]fsctl-lock'` ends it after its \
                                 present step";
                Err(Error::new(Kind::Locked, format!("{error}")).nothing_changed().hint(hint).hint(way).hint(from_here))
            }
            Some(error) => Err(Error::failed(error.to_string())),
        }
    }

    /// Asks the operator; connections and locks are kept alive meanwhile.
    pub fn confirm(&mut self, yes: bool, what: &str) -> Result<()> {
        if yes {
            return Ok(());
        }
        match self.ask(what, "Go on? [y/N]", "add --yes to go on without being asked")?.to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Error::aborted(Kind::Refused, "not confirmed")),
        }
    }

    /// The question. Nodes of a test cluster often have the names of the real one's: only the cluster's own tells which inventory is used.
    /// It stands before all the rest, as programs that answer wait for the words at the end.
    fn question(&self, what: &str, how: &str) -> String {
        format!("In the cluster {}:\n{what}. {how}", self.cluster.name)
    }

    /// Asks for a word to be typed, for what `--yes` does not cover; `given` is the flag for scripts that says it, unless it is empty.
    pub fn confirm_typed(&mut self, word: &str, given: Option<&str>, flag: &str, what: &str) -> Result<()> {
        let typed = match given.filter(|given| !given.is_empty()) {
            Some(given) => given.to_owned(),
            None => self.ask(what, &format!("Type {word} to go on:"), &format!("--yes is not enough for this: add {flag} {word}"))?,
        };
        if typed == word { Ok(()) } else { Err(Error::new(Kind::Refused, format!("{typed:?} is not {word}")).nothing_changed()) }
    }

    /// One line from the terminal; `otherwise` is the way for those who have none.
    fn ask(&mut self, what: &str, how: &str, otherwise: &str) -> Result<String> {
        if !std::io::stdin().is_terminal() {
            return Err(Error::aborted(Kind::Refused, format!("{what}: no terminal to ask on")).hint(otherwise));
        }
        report::say(&self.question(what, how));
        let within = if self.locked.is_empty() { Duration::MAX } else { ANSWERED_WITHIN };
        let read = || {
            let mut line = String::new();
            let _ = std::io::stdin().lock().read_line(&mut line);
            line.trim().to_owned()
        };
        let line = self.meanwhile(move || in_time(within, read));
        let line = line.map_err(|e| Error::aborted(e.kind, e.message()).with_hints(e.hints))?;
        line.ok_or_else(|| {
            let minutes = within.as_secs() / 60;
            Error::aborted(Kind::Refused, format!("no answer for {minutes} minutes"))
                .hint("others can work on the cluster again; run the command again when you are back")
        })
    }

    /// Does something here that takes long, while connections and locks are kept alive.
    pub fn meanwhile<T: Send + 'static>(&mut self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let receiver = aside(work);
        loop {
            match receiver.recv_timeout(Duration::from_secs(1)) {
                Ok(done) => return Ok(done),
                Err(RecvTimeoutError::Disconnected) => return Err(Error::failed("internal error: it was not done to its end")),
                Err(RecvTimeoutError::Timeout) if self.interrupt.requested() => {
                    return Err(Error::new(Kind::Interrupted, "stopped by the operator"));
                }
                Err(RecvTimeoutError::Timeout) => self.keep_alive()?,
            }
        }
    }

    /// Keeps connections and locks alive while something else is done.
    pub fn keep_alive(&mut self) -> Result<()> {
        for node in &self.cluster.nodes {
            if let Err(error) = self.fleet.slot(&node.name).keep_alive()
                && self.locked.contains(&node.name)
            {
                return Err(Error::failed(format!("{error}: the operator lock is lost")).hint("run the command again"));
            }
        }
        Ok(())
    }

    /// Waits until `ready` is true, asking every second, and shows what that says; else gives what it said last. It may let the time begin
    /// again.
    pub fn wait(
        &mut self,
        what: &str,
        within: Duration,
        mut ready: impl FnMut(&mut Self, &mut Instant) -> std::result::Result<(), String>,
    ) -> std::result::Result<(), String> {
        let begun = Instant::now();
        let mut since = begun;
        let ended = loop {
            let Err(reason) = ready(self, &mut since) else { break Ok(()) };
            if self.interrupt.requested() {
                break Err(format!("stopped by the operator while waiting until {what}: {reason}"));
            }
            if since.elapsed() >= within {
                let seconds = within.as_secs();
                break Err(match since > begun {
                    true => format!("no progress for {seconds} s while waiting until {what}: {reason}"),
                    false => format!("not within {seconds} s: {what}: {reason}"),
                });
            }
            tracing::debug!(target: "check", until = what, state = reason, "waiting");
            self.monitor.waits(what, &reason);
            if let Err(error) = self.keep_alive() {
                break Err(error.to_string());
            }
            std::thread::sleep(Duration::from_secs(1));
        };
        report::monitor::clear();
        ended
    }

    pub fn run(&mut self, plan: &Plan) -> Results {
        run::run(plan, &mut self.fleet, &self.interrupt, &|event| self.monitor.show(&event))
    }

    /// Undoes what a plan has done, the last stage first.
    pub fn undo(&mut self, plan: &Plan, results: &Results) -> Results {
        run::undo(plan, results, &mut self.fleet, &|event| self.monitor.show(&event))
    }

    /// A plan as people read it; with `diff` how files change.
    pub fn text(&self, plan: &Plan, diff: bool) -> String {
        report::plan::text(plan, diff, self.context.global.verbose > 0, &self.masker)
    }

    /// Carries a job out, observing and planning again until nothing is left of it or nothing more can be done.
    pub fn converge(&mut self, job: Job) -> Result<Results> {
        let done = converge::converge(job, &mut self.fleet, &self.interrupt, &|event| self.monitor.show(&event))?;
        done.notes.iter().for_each(|note| self.monitor.note(&format!("note: {note}")));
        Ok(done.hosts)
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        self.fleet.release(&self.locked, self.changed);
    }
}

/// What `work` gives, unless that takes longer.
fn in_time<T: Send + 'static>(within: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    aside(work).recv_timeout(within).ok()
}

/// Does `work` on a thread that nobody has to wait for.
fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || drop(sender.send(work())));
    receiver
}

/// Who works here: `user@host`.
pub fn operator() -> String {
    let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER")).or_else(|_| std::env::var("LOGNAME"));
    let uname = rustix::system::uname();
    format!("{}@{}", user.unwrap_or_else(|_| "root".to_owned()), uname.nodename().to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::journal::{Receipt, RunResult};
    use crate::remote::fake::FakeConnector;
    use crate::workflow::testing::{connected, operation};

    /// Takes the operator lock on one of the masters.
    fn take_lock(operation: &mut Operation) -> Result<std::result::Result<(), String>> {
        operation.locked("test", |fleet, locks, _| locks.take("node1", fleet.slot("node1")))
    }

    #[test]
    fn a_run_that_a_master_has_noted_needs_no_journal_here() {
        let fake = FakeConnector::new();
        fake.host("node1").hold_answers(Ok("held 4000".to_owned()));
        let mut operation = connected(&fake);
        operation.journal = PathBuf::from("/dev/null/history.jsonl");
        assert!(operation.begin().is_err(), "it would be noted nowhere");
        operation.begin_backup().unwrap();
        assert_eq!(take_lock(&mut operation).unwrap(), Ok(()));
        operation.begin().unwrap();
    }

    #[test]
    fn only_moves_that_were_done_count_for_a_forecast() {
        let dir = tempfile::tempdir().unwrap();
        for (result, total_ms) in [(RunResult::Done, 1), (RunResult::RolledBack, 2)] {
            let mut operation = operation(&FakeConnector::new());
            (operation.journal, operation.run_id) = (dir.path().join("history.jsonl"), result.as_str().to_owned());
            operation.begin().unwrap();
            let receipt = Receipt { total_ms, ..Receipt::default() };
            operation.record_end(&RunRecord { receipt: Some(&receipt), ..RunRecord::new(result, &Results::new()) });
            assert_eq!(operation.receipts().iter().map(|receipt| receipt.total_ms).collect::<Vec<_>>(), [1], "{result:?}");
        }
    }

    #[test]
    fn whoever_cannot_wait_is_told_how_another_run_is_ended() {
        let fake = FakeConnector::new();
        fake.host("node1").hold_answers(Ok("busy anna@desk, provision, since 10:00, pid 7".to_owned()));
        let error = take_lock(&mut connected(&fake)).unwrap_err();
        assert!(error.message().contains("anna@desk, provision") && error.hints[1].contains("`kill PID`"), "{error}");
        assert!(error.hints[2].contains("`mfsctl exec masters -- pkill -USR1"), "{error}");
    }

    #[test]
    fn a_question_names_the_cluster() {
        let question = operation(&FakeConnector::new()).question("node2 takes over from node1", "Go on? [y/N]");
        assert_eq!(question, "In the cluster reference:\nnode2 takes over from node1. Go on? [y/N]");
    }

    /// In a log too; after hours it did not lack the time that it was given at first.
    #[test]
    fn a_wait_shows_how_it_is_and_tells_why_it_ended() {
        let mut operation = operation(&FakeConnector::new());
        // Of the looks, a second apart, so many see progress; the third finds it ready.
        let mut ended = |progress: usize| {
            let mut looks = 0;
            operation.wait("all are copied", Duration::from_millis(500), |_, since| {
                looks += 1;
                if looks <= progress {
                    *since = Instant::now();
                }
                if looks == 3 { Ok(()) } else { Err("9 under goal".to_owned()) }
            })
        };
        assert_eq!(ended(3), Ok(()));
        assert_eq!(ended(0).unwrap_err(), "not within 0 s: all are copied: 9 under goal");
        assert_eq!(ended(1).unwrap_err(), "no progress for 0 s while waiting until all are copied: 9 under goal");
        assert!(operation.monitor.has_line("waiting until all are copied"));
    }

    #[test]
    fn a_question_is_not_left_open_for_ever() {
        let (open, answer) = std::sync::mpsc::channel::<()>();
        assert_eq!(in_time(Duration::from_millis(10), move || answer.recv().is_ok()), None);
        drop(open);
        assert_eq!(in_time(Duration::MAX, || "y"), Some("y"));
    }
}

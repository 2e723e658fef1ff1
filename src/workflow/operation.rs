//! What every command that changes hosts needs: connections, the operator lock, prompts and, in the
//! submodule `journal`, the journal. Start with [`Operation`].

mod admission;
mod journal;

use std::collections::BTreeSet;
use std::io::{BufRead, IsTerminal};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

pub use journal::RunRecord;

use crate::context::CommandContext;
use crate::engine::converge::{self, PlaybookJob};
use crate::engine::event::EventSink;
use crate::engine::fleet::Fleet;
use crate::engine::history;
use crate::engine::interrupt::InterruptFlag;
use crate::engine::lock::{LockError, OperatorLocks};
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::conversion::ConversionPhase;
use crate::inventory::model::{Cluster, NodeRole};
use crate::inventory::secret::Secret;
use crate::playbook::plan::ClusterPlan;
use crate::plural::format_count;
use crate::report;
use crate::report::mask::SecretMasker;
use crate::report::monitor::ProgressMonitor;
use crate::step::ClusterState;

/// Timeout of a prompt while the operator lock is held. An operator who has left would otherwise
/// block all work by others, including a failover.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Time between two keep-alives, and between two checks for an interrupt, during a wait.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// One run of a command that changes hosts. It releases the operator lock on drop.
pub struct Operation<'a> {
    pub context: &'a CommandContext,
    pub cluster: &'a Cluster,
    pub fleet: Fleet<'a>,
    pub monitor: ProgressMonitor,
    pub masker: SecretMasker,
    pub interrupt: InterruptFlag,
    pub run_id: String,
    /// Whether this run may have changed a node, so that a run that waited for the operator lock
    /// must observe again. It is set by [`Operation::journal_start`], and by code that changes a
    /// node without calling that.
    pub changed: bool,
    /// Whether plans are shown as a summary by stage.
    pub summarizes_plans: bool,
    started_at: Instant,
    journal_path: PathBuf,
    start_journaled: bool,
    end_journaled: bool,
    locked_masters: Vec<String>,
}

impl<'a> Operation<'a> {
    /// Prepares a run and installs its signal handlers. No node is contacted yet.
    pub fn new(context: &'a CommandContext, cluster: &'a Cluster) -> Result<Self> {
        Self::with_old_secrets(context, cluster, Vec::new())
    }

    /// Prepares a run that replaces secrets. `old_secrets` are masked too, because the nodes still
    /// have them and may quote them.
    pub fn with_old_secrets(
        context: &'a CommandContext,
        cluster: &'a Cluster,
        old_secrets: Vec<Secret>,
    ) -> Result<Self> {
        let secrets = [cluster.secrets(), old_secrets].concat();
        report::debug_log::register_secrets(&secrets);
        let masker = SecretMasker::from_secrets(secrets);

        let fleet = context.fleet(cluster);
        let is_interactive = context.interactive && !context.is_json();
        let names = cluster.nodes.iter().map(|node| node.name.as_str());
        let monitor =
            ProgressMonitor::new(is_interactive, context.global.verbose, masker.clone(), names);
        let interrupt =
            InterruptFlag::listen().map_err(|e| Error::failed(format!("signals: {e}")))?;

        Ok(Self {
            context,
            cluster,
            fleet,
            monitor,
            masker,
            interrupt,
            run_id: history::new_run_id(&jiff::ZonedDateTime::now()),
            changed: false,
            summarizes_plans: false,
            started_at: Instant::now(),
            journal_path: history::history_path().map_err(Error::failed)?,
            start_journaled: false,
            end_journaled: false,
            locked_masters: Vec::new(),
        })
    }

    /// Writes the local journal to `path` instead of the operator's state directory.
    #[cfg(test)]
    pub fn use_journal(&mut self, path: PathBuf) {
        self.journal_path = path;
    }

    pub fn elapsed_seconds(&self) -> u64 {
        self.started_at.elapsed().as_secs()
    }

    /// Collects the facts of `hosts` in parallel, without changing anything.
    pub fn observe_hosts(&mut self, hosts: &BTreeSet<String>) -> ClusterState {
        self.fleet.observe(hosts, &|event| self.monitor.show_event(&event))
    }

    /// Collects the facts of `hosts` and of the masters before a change, and takes the operator
    /// lock on the masters. A dry run observes only `hosts` and takes no lock.
    pub fn lock_and_observe(
        &mut self,
        command_name: &str,
        dry_run: bool,
        hosts: &BTreeSet<String>,
    ) -> Result<ClusterState> {
        let state = if dry_run {
            self.observe_hosts(hosts)
        } else {
            let masters = self.cluster.names_with_role(NodeRole::Master);
            let all = hosts.iter().cloned().chain(masters).collect();
            self.acquire_lock_during(command_name, |fleet, locks, sink| {
                fleet.observe_and_lock(&all, locks, sink)
            })?
        };

        ensure_no_unfinished_conversion(command_name, &state)?;
        Ok(state)
    }

    /// Runs `work`, which must take the operator lock on each master as it visits it, and keeps the
    /// lock until the operation is dropped. Fails if another run holds it.
    ///
    /// An unreachable master is skipped with a warning. Even if no master is reachable the run is
    /// not refused, because nothing depends on the lock then.
    pub fn acquire_lock_during<T>(
        &mut self,
        command_name: &str,
        work: impl FnOnce(&mut Fleet, &OperatorLocks, EventSink) -> T,
    ) -> Result<T> {
        let holder = describe_lock_holder(command_name);
        let masters = self.cluster.nodes_with_role(NodeRole::Master);
        let locks = OperatorLocks::new(&holder, masters.map(|node| node.name.as_str()).collect());
        let result = work(&mut self.fleet, &locks, &|event| self.monitor.show_event(&event));

        let acquisition = locks.into_progress();
        self.locked_masters = acquisition.held;
        for error in &acquisition.unreachable {
            self.monitor
                .print_note(&format!("{error}: the operator lock cannot be acquired on that node"));
        }

        match acquisition.refused {
            None => Ok(result),
            Some(error @ LockError::Busy { .. }) => Err(busy_lock_error(&error)),
            Some(error) => Err(Error::failed(error.to_string())),
        }
    }

    /// Releases the operator lock and closes all connections, so that a nested operation can take
    /// the lock.
    pub fn release_lock(&mut self) {
        self.fleet.release_locks(&std::mem::take(&mut self.locked_masters), self.changed);
        self.fleet = self.context.fleet(self.cluster);
    }

    /// Prompts the operator to confirm `description`, unless `yes` is set. Any reply but "y" or
    /// "yes" is a refusal. Connections and locks are kept alive meanwhile.
    pub fn confirm(&mut self, yes: bool, description: &str) -> Result<()> {
        if yes {
            return Ok(());
        }

        let answer =
            self.prompt_line(description, "Continue? [y/N]", "add --yes to skip the confirmation")?;
        match answer.to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Error::aborted(ErrorKind::Refused, "not confirmed")),
        }
    }

    /// Formats a prompt that begins with the cluster's name.
    ///
    /// The nodes of a test cluster often have the same names as those in production, so only the
    /// cluster's name shows which inventory is in use. It comes first because programs that answer
    /// prompts wait for the text at the end.
    fn format_prompt(&self, description: &str, instruction: &str) -> String {
        format!("In the cluster {}:\n{description}. {instruction}", self.cluster.name)
    }

    /// Requires the operator to type `expected`, for changes that `--yes` does not cover. Scripts
    /// pass it as `flag_value`, the value of the option `flag`; an empty value counts as absent.
    pub fn confirm_by_typing(
        &mut self,
        expected: &str,
        flag_value: Option<&str>,
        flag: &str,
        description: &str,
    ) -> Result<()> {
        let typed = match flag_value.filter(|flag_value| !flag_value.is_empty()) {
            Some(flag_value) => flag_value.to_owned(),
            None => self.prompt_line(
                description,
                &format!("Type {expected} to continue:"),
                &format!("--yes is not enough for this: add {flag} {expected}"),
            )?,
        };

        if typed != expected {
            let message = format!("{typed:?} is not {expected}");
            return Err(Error::new(ErrorKind::Refused, message).nothing_changed());
        }
        Ok(())
    }

    /// Prints a prompt and reads one trimmed line from the terminal.
    ///
    /// Refuses with `no_terminal_hint` if there is no terminal. While the operator lock is held, it
    /// also refuses after [`PROMPT_TIMEOUT`].
    fn prompt_line(
        &mut self,
        description: &str,
        instruction: &str,
        no_terminal_hint: &str,
    ) -> Result<String> {
        if !std::io::stdin().is_terminal() {
            let message = format!("{description}: no terminal to ask on");
            return Err(Error::aborted(ErrorKind::Refused, message).hint(no_terminal_hint));
        }

        report::print_message(&self.format_prompt(description, instruction));
        let holds_lock = !self.locked_masters.is_empty();
        let timeout = if holds_lock { PROMPT_TIMEOUT } else { Duration::MAX };
        let line = self.run_with_keepalive(move || run_with_timeout(timeout, read_trimmed_line));

        let line = line.map_err(|e| Error::aborted(e.kind, e.message()).with_hints(e.hints))?;
        line.ok_or_else(|| {
            let minutes = timeout.as_secs() / 60;
            Error::aborted(
                ErrorKind::Refused,
                format!("no answer for {}", format_count(minutes, "minute")),
            )
            .hint(
                "other operators can work on the cluster again; run the command again when you are \
                 back",
            )
        })
    }

    /// Runs slow local `work` on another thread, and keeps connections and locks alive until it
    /// returns. Fails if the operator interrupts or the lock is lost.
    pub fn run_with_keepalive<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let receiver = spawn_detached(work);
        loop {
            match receiver.recv_timeout(POLL_INTERVAL) {
                Ok(result) => return Ok(result),
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::failed(
                        "internal error: a background task ended without a result",
                    ));
                }
                Err(RecvTimeoutError::Timeout) if self.interrupt.is_requested() => {
                    return Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"));
                }
                Err(RecvTimeoutError::Timeout) => self.keep_alive()?,
            }
        }
    }

    /// Sends a keep-alive on all connections. Fails only if one that holds the operator lock is
    /// lost.
    pub fn keep_alive(&mut self) -> Result<()> {
        for node in &self.cluster.nodes {
            if let Err(error) = self.fleet.slot(&node.name).keep_alive()
                && self.locked_masters.contains(&node.name)
            {
                return Err(Error::failed(format!("{error}: the operator lock is lost"))
                    .hint("run the command again"));
            }
        }
        Ok(())
    }

    /// Calls `ready` every second until it returns `Ok`, and shows its error as the current state.
    /// Connections and locks are kept alive.
    ///
    /// Fails with the last state on a timeout or an interrupt, and fails if the operator lock is
    /// lost. `ready` can restart the timeout by resetting the `Instant` that it gets. `condition`
    /// describes what is awaited.
    pub fn wait_until(
        &mut self,
        condition: &str,
        timeout: Duration,
        mut ready: impl FnMut(&mut Self, &mut Instant) -> std::result::Result<(), String>,
    ) -> std::result::Result<(), String> {
        let started = Instant::now();
        let mut last_progress = started;

        let result = loop {
            let Err(reason) = ready(self, &mut last_progress) else { break Ok(()) };
            if self.interrupt.is_requested() {
                break Err(format!(
                    "stopped by the operator while waiting until {condition}: {reason}"
                ));
            }

            if last_progress.elapsed() >= timeout {
                let seconds = timeout.as_secs();
                let has_made_progress = last_progress > started;
                break Err(if has_made_progress {
                    format!("no progress for {seconds} s while waiting until {condition}: {reason}")
                } else {
                    format!("timed out after {seconds} s waiting until {condition}: {reason}")
                });
            }

            tracing::debug!(target: "check", until = condition, state = reason, "waiting");
            self.monitor.show_waiting(condition, &reason);
            if let Err(error) = self.keep_alive() {
                break Err(error.to_string());
            }
            std::thread::sleep(POLL_INTERVAL);
        };

        self.monitor.reset_waiting();
        report::monitor::clear_progress_bars();
        result
    }

    /// Runs a plan once and shows its progress. Returns the result of each host.
    pub fn run_plan(&mut self, plan: &ClusterPlan) -> HostResults {
        run::execute_plan(plan, &mut self.fleet, &self.interrupt, &|event| {
            self.monitor.show_event(&event)
        })
    }

    /// Undoes what a plan has done according to `results`, the last stage first.
    pub fn undo_plan(&mut self, plan: &ClusterPlan, results: &HostResults) -> HostResults {
        run::roll_back_plan(plan, results, &mut self.fleet, &|event| {
            self.monitor.show_event(&event)
        })
    }

    /// Renders a plan for the operator, with secrets masked. `diff` adds the changes to files.
    pub fn render_plan(&self, plan: &ClusterPlan, diff: bool) -> String {
        let render = if self.summarizes_plans {
            report::plan::render_plan_summary
        } else {
            report::plan::render_plan
        };
        render(plan, diff, self.context.is_verbose(), &self.masker)
    }

    /// Runs a job, observing and planning again until nothing is left to do or no more progress is
    /// possible. Returns the result of each host.
    ///
    /// The servers that the job leaves out first admit the inventory's new nodes and networks.
    pub fn converge(&mut self, job: PlaybookJob) -> Result<HostResults> {
        let mut results = self.admit_newcomers(&job)?;
        if run::all_succeeded(&results) {
            run::merge_results(&mut results, self.converge_alone(job)?);
        }
        Ok(results)
    }

    fn converge_alone(&mut self, job: PlaybookJob) -> Result<HostResults> {
        let outcome =
            converge::converge_cluster(job, &mut self.fleet, &self.interrupt, &|event| {
                self.monitor.show_event(&event)
            })?;
        outcome.notes.iter().for_each(|note| self.monitor.print_note(&format!("note: {note}")));
        Ok(outcome.hosts)
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        self.fleet.release_locks(&self.locked_masters, self.changed);
    }
}

/// Refuses a command during a conversion that another command must finish. It could serve the
/// volume while the current metadata is elsewhere.
pub fn ensure_no_unfinished_conversion(command_name: &str, state: &ClusterState) -> Result<()> {
    let mut phases = state.values().flatten().filter_map(|facts| facts.conversion);
    match phases.find_map(ConversionPhase::exclusive_command) {
        Some(command) if command != command_name => {
            Err(Error::refused(format!("`mfsctl {command}` has not finished"))
                .hint(format!("run `mfsctl {command}` again first")))
        }
        _ => Ok(()),
    }
}

/// Describes this run for other operators who find the lock taken.
fn describe_lock_holder(command_name: &str) -> String {
    let since = jiff::ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S %Z").to_string();
    format!("{}, {command_name}, since {since}, pid {}", operator_identity(), std::process::id())
}

/// Builds the error for a lock that another run holds, with the ways to end that run.
fn busy_lock_error(error: &LockError) -> Error {
    let wait_hint = "wait until that run has ended; `mfsctl history --from NODE` shows it. If it \
                     lost its connection, the lock expires within 30 seconds";
    // An upgrade or a first synchronisation may take hours.
    let interrupt_hint = "if you cannot wait: stop that run with Ctrl-C, or with `kill PID` on its \
                          control node; the same command can be run again later";
    let remote_hint = "if that control node is unreachable: `mfsctl exec masters -- pkill -USR1 -f \
                       '[m]fsctl-lock'` stops the run after its current step";

    Error::new(ErrorKind::Locked, error.to_string())
        .nothing_changed()
        .hint(wait_hint)
        .hint(interrupt_hint)
        .hint(remote_hint)
}

/// Reads one line from standard input and trims it. A read error is ignored.
fn read_trimmed_line() -> String {
    let mut line = String::new();
    let _ = std::io::stdin().lock().read_line(&mut line);
    line.trim().to_owned()
}

/// Runs `work` on another thread and returns its result, or `None` after `timeout`. The thread is
/// not stopped.
fn run_with_timeout<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    spawn_detached(work).recv_timeout(timeout).ok()
}

/// Runs `work` on a detached thread, and returns a receiver for its result.
pub(super) fn spawn_detached<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Receiver<T> {
    let (sender, receiver) = std::sync::mpsc::channel();
    remote::threads::spawn(move || drop(sender.send(work())));
    receiver
}

/// Returns the local operator as `user@host`. Under sudo, that is the invoking user.
pub fn operator_identity() -> String {
    let user = std::env::var("SUDO_USER")
        .or_else(|_| std::env::var("USER"))
        .or_else(|_| std::env::var("LOGNAME"))
        .unwrap_or_else(|_| "root".to_owned());
    let uname = rustix::system::uname();
    format!("{user}@{}", uname.nodename().to_string_lossy())
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::fact::journal::{RunResult, SwitchoverTimings};
    use crate::workflow::testing::{connected_fake_operation, fake_operation};

    /// Takes the operator lock on one of the masters.
    fn take_lock(operation: &mut Operation) -> Result<std::result::Result<(), String>> {
        operation.acquire_lock_during("test", |fleet, locks, _| {
            locks.acquire_in_order("node1", fleet.slot("node1"))
        })
    }

    #[test]
    fn run_journaled_on_a_master_needs_no_local_journal() {
        let fake = FakeConnector::new();
        fake.host("node1").set_hold_result(Ok("held 4000".to_owned()));
        let mut operation = connected_fake_operation(&fake);
        operation.journal_path = PathBuf::from("/dev/null/history.jsonl");
        assert!(operation.journal_start().is_err(), "it would be noted nowhere");
        operation.journal_start_best_effort().unwrap();
        assert_eq!(take_lock(&mut operation).unwrap(), Ok(()));
        operation.journal_start().unwrap();
    }

    #[test]
    fn only_completed_switchovers_count_for_a_forecast() {
        let dir = tempfile::tempdir().unwrap();
        for (result, total_ms) in [(RunResult::Done, 1), (RunResult::RolledBack, 2)] {
            let mut operation = fake_operation(&FakeConnector::new());
            operation.journal_path = dir.path().join("history.jsonl");
            operation.run_id = result.as_str().to_owned();
            operation.journal_start().unwrap();

            let receipt = SwitchoverTimings { total_ms, ..SwitchoverTimings::default() };
            operation.record_end(&RunRecord {
                receipt: Some(&receipt),
                ..RunRecord::new(result, &HostResults::new())
            });
            assert_eq!(
                operation
                    .past_switchover_timings()
                    .iter()
                    .map(|receipt| receipt.total_ms)
                    .collect::<Vec<_>>(),
                [1],
                "{result:?}"
            );
        }
    }

    #[test]
    fn busy_lock_error_explains_how_to_end_the_other_run() {
        let fake = FakeConnector::new();
        fake.host("node1")
            .set_hold_result(Ok("busy anna@desk, provision, since 10:00, pid 7".to_owned()));
        let error = take_lock(&mut connected_fake_operation(&fake)).unwrap_err();
        assert!(
            error.message().contains("anna@desk, provision")
                && error.hints[1].contains("`kill PID`"),
            "{error}"
        );
        assert!(error.hints[2].contains("`mfsctl exec masters -- pkill -USR1"), "{error}");
    }

    #[test]
    fn prompt_names_the_cluster() {
        let prompt = fake_operation(&FakeConnector::new())
            .format_prompt("node2 takes over from node1", "Continue? [y/N]");
        assert_eq!(
            prompt,
            "In the cluster reference:\nnode2 takes over from node1. Continue? [y/N]"
        );
    }

    /// The state is also shown in plain logs. A wait that made progress for hours must not be
    /// reported as having exceeded its initial timeout.
    #[test]
    fn wait_shows_its_state_and_reports_why_it_ended() {
        let mut operation = fake_operation(&FakeConnector::new());
        // The first `progress` polls, a second apart, see progress. The third poll succeeds.
        let mut ended = |progress: usize| {
            let mut polls = 0;
            operation.wait_until("all are copied", Duration::from_millis(500), |_, since| {
                polls += 1;
                if polls <= progress {
                    *since = Instant::now();
                }
                if polls == 3 { Ok(()) } else { Err("9 under goal".to_owned()) }
            })
        };

        assert_eq!(ended(3), Ok(()));
        assert_eq!(
            ended(0).unwrap_err(),
            "timed out after 0 s waiting until all are copied: 9 under goal"
        );
        assert_eq!(
            ended(1).unwrap_err(),
            "no progress for 0 s while waiting until all are copied: 9 under goal"
        );
        assert!(operation.monitor.has_line("waiting until all are copied"));
    }

    #[test]
    fn unanswered_prompt_times_out() {
        let (open, answer) = std::sync::mpsc::channel::<()>();
        assert_eq!(
            run_with_timeout(Duration::from_millis(10), move || answer.recv().is_ok()),
            None
        );
        drop(open);
        assert_eq!(run_with_timeout(Duration::MAX, || "y"), Some("y"));
    }
}

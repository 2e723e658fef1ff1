//! Records the start and the end of a run in the journals, locally and on the masters. Start with
//! [`Operation::journal_start`] and [`Operation::journal_end`].

use super::{Operation, operator_identity};
use crate::engine::run::{self, HostResult, HostResults};
use crate::engine::{history, lock};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::{
    DrillRecord, HostRunRecord, JournalEntry, RunBegin, RunEnd, RunResult, SwitchoverTimings,
};

/// What the journals record of a run when it ends.
#[derive(Clone, Copy)]
pub struct RunRecord<'a> {
    pub result: RunResult,
    /// What was done on each host, and why it stopped.
    pub hosts: &'a HostResults,
    /// The timings of a switchover. Later runs base their forecast on them.
    pub receipt: Option<&'a SwitchoverTimings>,
    pub drill: Option<&'a DrillRecord>,
}

impl<'a> RunRecord<'a> {
    /// Creates the record of a run without a switchover or a drill.
    pub fn new(result: RunResult, hosts: &'a HostResults) -> Self {
        Self { result, hosts, receipt: None, drill: None }
    }
}

impl Operation<'_> {
    /// Writes the start of the run to the journals, and marks the run as changing nodes. Fails if
    /// the operator has interrupted it or no journal can be written.
    pub fn journal_start(&mut self) -> Result<()> {
        if self.interrupt.is_requested() && !self.changed {
            return Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"));
        }

        crate::engine::interrupt::keep_result_after_interrupt();
        if self.interrupt.is_requested() {
            return Err(Error::interrupted_before_change());
        }

        let command: Vec<String> =
            std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
        let begin = RunBegin {
            run: self.run_id.clone(),
            time: timestamp_now(),
            operator: operator_identity(),
            cluster: self.cluster.name.clone(),
            command: self.masker.mask(&remote::shell::shell_join(&command)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };

        self.start_journaled = true;
        self.changed = true;
        self.write_journal_entry(&JournalEntry::Begin(begin))
    }

    /// Writes the start of the run like [`Operation::journal_start`], but only warns if no journal
    /// can be written. A full disk must not prevent a backup or its test.
    pub fn journal_start_best_effort(&mut self) -> Result<()> {
        match self.journal_start() {
            Err(error) if error.kind == ErrorKind::Failed => {
                self.start_journaled = false;
                self.monitor.print_note(&format!(
                    "warning: `mfsctl history` will not show this run: {}",
                    error.message()
                ));
                Ok(())
            }
            result => result,
        }
    }

    /// Writes the end of the run to the journals, with a result that is derived from `results`.
    /// Does nothing if the start was not written.
    pub fn journal_end(&mut self, results: &HostResults) {
        self.journal_end_as(self.run_result(run::all_succeeded(results)), results);
    }

    /// Returns whether the end of the run has been written to the journals.
    pub fn is_end_journaled(&self) -> bool {
        self.end_journaled
    }

    /// Returns the result to record: [`RunResult::Interrupted`] if the operator has interrupted the
    /// run, whether or not it `succeeded`.
    pub fn run_result(&self, succeeded: bool) -> RunResult {
        if self.interrupt.is_requested() {
            RunResult::Interrupted
        } else {
            RunResult::from_success(succeeded)
        }
    }

    /// Writes the end of the run with the label `result` and, for a switchover, its timings. Does
    /// nothing if the start was not written.
    pub fn journal_end_as(&mut self, result: RunResult, results: &HostResults) {
        self.record_end(&RunRecord::new(result, results));
    }

    /// Writes the end of the run to the journals, if its beginning was written. A failure to write
    /// it is only a warning.
    pub fn record_end(&mut self, record: &RunRecord) {
        if !self.start_journaled {
            return;
        }
        self.end_journaled = true;

        let hosts =
            record.hosts.iter().map(|(node, result)| (node.clone(), self.host_record(result)));
        let end = RunEnd {
            run: self.run_id.clone(),
            time: timestamp_now(),
            result: record.result.as_str().to_owned(),
            seconds: self.elapsed_seconds(),
            hosts: hosts.collect(),
            timings: record.receipt.cloned(),
            drill: record.drill.cloned().map(Box::new),
        };

        if let Err(error) = self.write_journal_entry(&JournalEntry::End(end)) {
            self.monitor.print_note(&format!("warning: {error}"));
        }
    }

    /// Converts the result of a host to its form in the journal, with secrets masked.
    fn host_record(&self, result: &HostResult) -> HostRunRecord {
        let done = result
            .done
            .iter()
            .map(|(stage, title)| self.masker.mask(&format!("{stage}: {title}")))
            .collect();
        let stopped = result
            .stopped
            .as_ref()
            .map(|s| self.masker.mask(&format!("{}: {}", s.stage, s.reason)));
        HostRunRecord { done, stopped }
    }

    /// Returns the timings of this cluster's completed switchovers from the local journal, oldest
    /// first.
    pub fn past_switchover_timings(&self) -> Vec<SwitchoverTimings> {
        let runs = history::read_runs(&self.journal_path).map(|(runs, _)| runs).unwrap_or_default();
        let of_cluster = runs.into_iter().filter(|r| r.begin.cluster == self.cluster.name);
        of_cluster
            .filter_map(|r| r.end)
            .filter(|end| end.result == RunResult::Done.as_str())
            .filter_map(|end| end.timings)
            .collect()
    }

    /// Appends an entry to the journal of each locked master and to the local one. One master is
    /// enough for success, because a full local disk must not prevent a failover.
    fn write_journal_entry(&mut self, entry: &JournalEntry) -> Result<()> {
        let line = serde_json::to_string(entry).map_err(|e| Error::failed(e.to_string()))?;
        let mut written_on_master = false;
        for node in &self.locked_masters {
            let Some(transport) = self.fleet.slot(node).transport() else { continue };
            match lock::append_to_master_journal(transport, &line) {
                Ok(_) => written_on_master = true,
                Err(error) => self.monitor.print_note(&format!(
                    "warning: {node}: not written to this node's journal: {error}"
                )),
            }
        }

        let Err(error) = history::append_entry(&self.journal_path, entry) else { return Ok(()) };
        let message = format!("{}: {error}", self.journal_path.display());
        if written_on_master {
            self.monitor.print_note(&format!(
                "warning: {message}: only the masters' journals have this run"
            ));
            return Ok(());
        }
        Err(Error::failed(message).hint("set XDG_STATE_HOME to a writable directory"))
    }
}

/// Returns the current time in RFC 3339 format.
fn timestamp_now() -> String {
    jiff::Timestamp::now().to_string()
}

//! What the journals, here and on the masters, know of a run: its beginning and its end.

use super::{Operation, operator};
use crate::engine::run::{self, Results};
use crate::engine::{history, lock};
use crate::error::{Error, Kind, Result};
use crate::fact::journal::{Begin, Drill, End, Entry, HostEnd, Receipt, RunResult};

/// What the journals record of a run when it ends.
#[derive(Clone, Copy)]
pub struct RunRecord<'a> {
    pub result: RunResult,
    /// What was done on each host, and why it stopped.
    pub hosts: &'a Results,
    /// The timings of a switchover. Later runs base their forecast on them.
    pub receipt: Option<&'a Receipt>,
    pub drill: Option<&'a Drill>,
}

impl<'a> RunRecord<'a> {
    /// Creates the record of a run without a switchover or a drill.
    pub fn new(result: RunResult, hosts: &'a Results) -> Self {
        Self { result, hosts, receipt: None, drill: None }
    }
}

impl Operation<'_> {
    /// Writes the run's beginning into the journals.
    pub fn begin(&mut self) -> Result<()> {
        if self.interrupt.requested() {
            return Err(Error::interrupted_before_change());
        }
        let command: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
        let begin = Begin {
            run: self.run_id.clone(),
            time: now(),
            operator: operator(),
            cluster: self.cluster.name.clone(),
            command: self.masker.mask(&crate::remote::shell::join(&command)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        (self.begun, self.changed) = (true, true);
        self.write(&Entry::Begin(begin))
    }

    /// The same for backups and their tests: that a journal cannot be written, on a full disk, is to hold up none.
    pub fn begin_backup(&mut self) -> Result<()> {
        match self.begin() {
            Err(error) if error.kind == Kind::Failed => {
                self.begun = false;
                self.monitor.note(&format!("warning: `mfsctl history` will not know of this run: {}", error.message()));
                Ok(())
            }
            begun => begun,
        }
    }

    /// Writes the run's end into the journals, if its beginning was.
    pub fn end(&mut self, results: &Results) {
        self.end_as(self.run_result(run::well(results)), results);
    }

    /// Whether the run's end has been written.
    pub fn has_ended(&self) -> bool {
        self.ended
    }

    /// Returns the result to record: [`RunResult::Interrupted`] if the operator has interrupted the run, whether or not it `succeeded`.
    pub fn run_result(&self, succeeded: bool) -> RunResult {
        if self.interrupt.requested() { RunResult::Interrupted } else { RunResult::from_success(succeeded) }
    }

    /// Writes the run's end with that result, if its beginning was written.
    pub fn end_as(&mut self, result: RunResult, results: &Results) {
        self.record_end(&RunRecord::new(result, results));
    }

    /// Writes the end of the run to the journals, if its beginning was written. A failure to write it is only a warning.
    pub fn record_end(&mut self, record: &RunRecord) {
        if !self.begun {
            return;
        }
        self.ended = true;
        let hosts = record
            .hosts
            .iter()
            .map(|(node, result)| {
                let done = result.done.iter().map(|(stage, title)| self.masker.mask(&format!("{stage}: {title}"))).collect();
                let stopped = result.stopped.as_ref().map(|s| self.masker.mask(&format!("{}: {}", s.stage, s.reason)));
                (node.clone(), HostEnd { done, stopped })
            })
            .collect();
        let (result, receipt, drill) = (record.result.as_str(), record.receipt.cloned(), record.drill.cloned().map(Box::new));
        let end = End { run: self.run_id.clone(), time: now(), result: result.to_owned(), seconds: self.seconds(), hosts, receipt, drill };
        if let Err(error) = self.write(&Entry::End(end)) {
            self.monitor.note(&format!("warning: {error}"));
        }
    }

    /// What earlier switchovers of this cluster took, oldest first, from the local journal.
    pub fn receipts(&self) -> Vec<Receipt> {
        let runs = history::read(&self.journal).map(|(runs, _)| runs).unwrap_or_default();
        let mine = runs.into_iter().filter(|r| r.begin.cluster == self.cluster.name);
        mine.filter_map(|r| r.end).filter(|end| end.result == RunResult::Done.as_str()).filter_map(|end| end.receipt).collect()
    }

    /// Writes a line into the journals. One on a master is enough: a full disk here is to hold up no takeover.
    fn write(&mut self, entry: &Entry) -> Result<()> {
        let line = serde_json::to_string(entry).map_err(|e| Error::failed(e.to_string()))?;
        let mut noted = false;
        for node in &self.locked {
            match self.fleet.slot(node).open().map(|t| lock::journal(t, &line)) {
                Some(Err(error)) => self.monitor.note(&format!("warning: {node}: not written to the journal there: {error}")),
                told => noted |= told.is_some(),
            }
        }
        let Err(error) = history::append(&self.journal, entry) else { return Ok(()) };
        let what = format!("{}: {error}", self.journal.display());
        if noted {
            self.monitor.note(&format!("warning: {what}: only the masters' journals have this run"));
            return Ok(());
        }
        Err(Error::failed(what).hint("set XDG_STATE_HOME to a directory that can be written"))
    }
}

fn now() -> String {
    jiff::Timestamp::now().to_string()
}

//! One change on one host: a command or a file, with its guard.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::fact::{drbd_status, program};
use crate::step::config::file::ManagedFile;

/// One change on one host.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct Action {
    /// One line for people, imperative: `create volume group vgdrbr on /dev/sdb1`.
    pub title: String,
    pub kind: ActionKind,
    /// Conditions that are checked on the node in this order, in the same command as the change. The first one that fails decides.
    pub guards: Vec<Guard>,
    /// Pending marks removed in the same command after success.
    pub clears: Vec<String>,
}

/// What an action does; there are only these two.
#[derive(Debug, Clone, PartialEq)]
pub enum ActionKind {
    Run(Run),
    /// Puts a file in place, atomically.
    Write(ManagedFile),
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Run {
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Standard input; never shown (it may hold a secret).
    pub stdin: Vec<u8>,
    /// Longest time it may take, all repeats included.
    pub deadline: Duration,
    /// Exit statuses that count as done.
    pub ok: Vec<i32>,
    /// Run again every so often until it succeeds (then it must be read-only or idempotent).
    pub every: Option<Duration>,
    /// Exit statuses with which a repeated command says that waiting is of no use, and for how long in all it has to say so.
    pub hopeless: BTreeMap<i32, Duration>,
    /// Whether the first line that a repeated command prints is what it waits for.
    pub tells: bool,
    /// Whether the output of a repeated command tells how far a resync of DRBD is: `/proc/drbd` (8.4) or `drbdsetup status --json` (9).
    pub shows_resync: bool,
    /// Not on several hosts at the same time: they do it one after the other, when all others have done what they have to do in its stage.
    pub in_turn: bool,
    /// What must succeed before its turn where another host has failed in its stage; without this it is left out then.
    pub despite: Vec<String>,
    /// What the command does to a daemon's unit, for the steps that plan further actions around it.
    pub unit_operation: Option<UnitOperation>,
}

/// An operation on the systemd unit of a daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnitOperation {
    /// Enables and starts a unit that does not run.
    Start,
    /// Restarts a running unit.
    Restart,
    /// Makes a running unit reload its configuration.
    Reload,
}

/// How far something is.
#[derive(Debug, Clone, PartialEq)]
pub struct Progress {
    /// 0.0–1.0; `None` where nobody can tell.
    pub fraction: Option<f64>,
    /// For people: `12.4 of 20.0 GiB, 0:40 left`.
    pub note: String,
}

impl Progress {
    /// How far the resync is that DRBD's status shows; `None` when it shows none.
    pub fn of_resync(text: &str) -> Option<Self> {
        // Of 9 /proc/drbd has the version alone, and drbdsetup's JSON follows it.
        let (proc, setup) = text.split_at(text.find("\n[").map_or(text.len(), |end| end + 1));
        let status = drbd_status::parse(proc, setup).ok()?;
        let sync = status.resources.iter().find_map(|r| r.sync.as_ref())?;
        let left = sync.finish_seconds.map(|s| format!(", {}:{:02} left", s / 60, s % 60)).unwrap_or_default();
        Some(Self { fraction: Some(sync.percent / 100.0), note: format!("{:.0} %{left}", sync.percent) })
    }
}

/// A cheap read-only condition, checked on the node right before the change, because facts age.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guard {
    /// The condition: exit 0 means "go on".
    pub argv: Vec<String>,
    /// What a failing condition means.
    pub otherwise: Otherwise,
    /// What the condition is, for people: `/dev/drbd0 is empty`.
    pub because: String,
}

/// What happens when a guard's condition does not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Otherwise {
    /// The change is not needed: skip it.
    Skip,
    /// The host is not as planned for: stop this host, change nothing.
    Stop,
}

impl Action {
    /// A plain command with a deadline of two minutes.
    pub fn run<S: Into<String>>(title: impl Into<String>, argv: impl IntoIterator<Item = S>) -> Self {
        let argv = argv.into_iter().map(Into::into).collect();
        let run = Run { argv, deadline: Duration::from_secs(120), ok: vec![0], ..Run::default() };
        Self { title: title.into(), kind: ActionKind::Run(run), guards: Vec::new(), clears: Vec::new() }
    }

    /// Repeats a read-only or idempotent command every `every` until it succeeds or `deadline` passes.
    pub fn wait<S: Into<String>>(title: impl Into<String>, argv: impl IntoIterator<Item = S>, every: Duration, deadline: Duration) -> Self {
        Self::run(title, argv).within(deadline).change(|run| run.every = Some(every))
    }

    /// Changes the command, where it is one.
    fn change(mut self, how: impl FnOnce(&mut Run)) -> Self {
        if let ActionKind::Run(run) = &mut self.kind {
            how(run);
        }
        self
    }

    /// Marks a command as this operation on a daemon's unit.
    pub fn with_unit_operation(self, operation: UnitOperation) -> Self {
        self.change(|run| run.unit_operation = Some(operation))
    }

    /// Returns what the action does to a daemon's unit, if it was marked with [`Self::with_unit_operation`].
    pub fn unit_operation(&self) -> Option<UnitOperation> {
        match &self.kind {
            ActionKind::Run(run) => run.unit_operation,
            ActionKind::Write(_) => None,
        }
    }

    /// Whether the action writes the file at this path.
    pub fn writes_file(&self, path: &str) -> bool {
        self.file().is_some_and(|file| file.path == path)
    }

    /// Replaces the deadline of a command.
    pub fn within(self, deadline: Duration) -> Self {
        self.change(|run| run.deadline = deadline)
    }

    /// Ends the waiting of a repeated command at once when it exits with this status.
    pub fn hopeless(self, status: i32) -> Self {
        self.hopeless_after(status, Duration::ZERO)
    }

    /// Ends the waiting of a repeated command when it has exited with this status for so long, all such times together.
    pub fn hopeless_after(self, status: i32, patience: Duration) -> Self {
        self.change(|run| {
            run.hopeless.insert(status, patience);
        })
    }

    /// Shows the first line that a repeated command prints, whenever it changes.
    pub fn tells(self) -> Self {
        self.change(|run| run.tells = true)
    }

    pub fn input(self, stdin: impl Into<Vec<u8>>) -> Self {
        self.change(|run| run.stdin = stdin.into())
    }

    /// Shows the progress of a resync from the output of a repeated command.
    pub fn shows_resync(self) -> Self {
        self.change(|run| run.shows_resync = true)
    }

    /// Keeps a command from running on several hosts at the same time.
    pub fn in_turn(self) -> Self {
        self.change(|run| run.in_turn = true)
    }

    /// Lets a command have its turn though another host has failed, where this succeeds.
    pub fn despite_others<S: Into<String>>(self, condition: impl IntoIterator<Item = S>) -> Self {
        self.change(|run| run.despite = condition.into_iter().map(Into::into).collect())
    }

    /// Whether it must not run on several hosts at the same time.
    pub fn takes_turns(&self) -> bool {
        self.command().is_some_and(|run| run.in_turn)
    }

    /// Whether its command or one of its guards is a [`program::call`].
    pub fn calls_program(&self) -> bool {
        self.command().is_some_and(|run| program::is_call(&run.argv)) || self.guards.iter().any(|g| program::is_call(&g.argv))
    }

    /// The command that it runs; none for a file.
    pub fn command(&self) -> Option<&Run> {
        if let ActionKind::Run(run) = &self.kind { Some(run) } else { None }
    }

    /// The file that it writes; none for a command.
    pub fn file(&self) -> Option<&ManagedFile> {
        if let ActionKind::Write(file) = &self.kind { Some(file) } else { None }
    }

    /// Does it only if the condition holds, else skips it.
    pub fn only_if<S: Into<String>>(self, because: impl Into<String>, argv: impl IntoIterator<Item = S>) -> Self {
        self.guarded(because, argv, Otherwise::Skip)
    }

    /// Stops the host if the condition does not hold.
    pub fn require<S: Into<String>>(self, because: impl Into<String>, argv: impl IntoIterator<Item = S>) -> Self {
        self.guarded(because, argv, Otherwise::Stop)
    }

    /// Whether the action has at least one guard.
    pub fn is_guarded(&self) -> bool {
        !self.guards.is_empty()
    }

    /// Adds a guard around the action: it is checked before the guards that the action already has, which stay in force.
    fn guarded<S: Into<String>>(mut self, because: impl Into<String>, argv: impl IntoIterator<Item = S>, otherwise: Otherwise) -> Self {
        self.guards.insert(0, Guard { argv: argv.into_iter().map(Into::into).collect(), otherwise, because: because.into() });
        self
    }

    /// Removes a pending mark after success.
    pub fn clears(mut self, mark: impl Into<String>) -> Self {
        self.clears.push(mark.into());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resync_shows_its_progress_with_either_generation_of_drbd() {
        let nine = "version: 9.2.8 (api:2/proto:86-122)\nGIT-hash: 0 build by x\nTransports (api:20): tcp (9.2.8)\n";
        let status = include_str!("../../tests/fixtures/drbd/json/sync-with-tiebreaker.json");
        let eight = include_str!("../../tests/fixtures/drbd/proc/initial-sync.node1.txt");
        for text in [format!("{nine}{status}"), eight.to_owned()] {
            assert!(Progress::of_resync(&text).is_some_and(|progress| progress.fraction > Some(0.0)), "{text}");
        }
    }
}

//! The unit of change in a plan: a command to run or a file to write on one host, with an optional
//! guard. Start with [`HostAction`].

use std::collections::BTreeMap;
use std::time::Duration;

use crate::fact::{drbd_status, node_program};
use crate::step::config::file::ManagedFile;

/// One change on one host: a command to run or a file to write.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct HostAction {
    /// A one-line imperative description for the operator, such as
    /// `create volume group vgdrbr on /dev/sdb1`.
    pub title: String,
    pub kind: ActionKind,
    /// Conditions that are checked on the node in this order, in the same command as the change.
    /// The first one that fails decides.
    pub guards: Vec<ActionGuard>,
    /// The pending markers that the same command removes after success.
    pub cleared_markers: Vec<String>,
}

/// What an action does: it either runs a command or writes a file.
#[derive(Debug, Clone, PartialEq)]
pub enum ActionKind {
    Run(ActionCommand),
    /// Writes a file atomically.
    Write(ManagedFile),
}

/// The command of an action, with its timeout and the rules for repeating and scheduling it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ActionCommand {
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Standard input; never shown (it may hold a secret).
    pub stdin: Vec<u8>,
    /// Whether standard input is compressed in transit. The command must verify its checksum,
    /// because a failed decompression truncates it.
    pub compresses_stdin: bool,
    /// The longest time that the command may take, including all repetitions.
    pub timeout: Duration,
    /// The exit statuses that count as success.
    pub success_codes: Vec<i32>,
    /// If set, the command is repeated at this interval until it succeeds. It must then be
    /// read-only or idempotent.
    pub retry_interval: Option<Duration>,
    /// The exit statuses with which a repeated command reports that waiting is pointless. Each maps
    /// to the total time for which it must be reported before the wait fails.
    pub fatal_codes: BTreeMap<i32, Duration>,
    /// Whether the first output line of a repeated command describes what it is waiting for, and is
    /// shown to the operator.
    pub shows_status_line: bool,
    /// Whether the output of a repeated command is DRBD's status, from which resync progress is
    /// shown: `/proc/drbd` (8.4) or `drbdsetup status --json` (9).
    pub shows_resync: bool,
    /// Whether the command must not run on several hosts at once. Such hosts run it one after the
    /// other, after all other hosts have finished the stage.
    pub serialized: bool,
    /// For a serialized command, a check that must succeed before it runs if another host has
    /// failed in the same stage. If this is empty, the command is skipped after such a failure.
    pub continue_condition: Vec<String>,
    /// What the command does to a daemon's unit, for the steps that plan further actions around it.
    pub unit_operation: Option<UnitOperation>,
    /// What the operator must know about the command before confirming a plan.
    pub impact: Option<ActionImpact>,
}

/// A consequence of an action that the summary of a `provision` plan must not hide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActionImpact {
    /// A service, a mount or a directory becomes unavailable to its users, briefly or permanently.
    Interrupts,
    /// A device without data is partitioned or formatted.
    Formats,
    /// Existing data is destroyed.
    ErasesData,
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

/// The progress of a running action.
#[derive(Debug, Clone, PartialEq)]
pub struct ActionProgress {
    /// The completed fraction from 0.0 to 1.0, or `None` if it is unknown.
    pub fraction: Option<f64>,
    /// Text for the operator, such as `12.4 of 20.0 GiB, 40 s left`.
    pub note: String,
}

impl ActionProgress {
    /// Parses the progress of a resync from DRBD's status. Returns `None` if the text shows no
    /// resync or cannot be parsed.
    pub fn from_drbd_status(text: &str) -> Option<Self> {
        // With DRBD 9, /proc/drbd holds only the version, and the JSON of drbdsetup follows it.
        let (proc, setup) = text.split_at(text.find("\n[").map_or(text.len(), |end| end + 1));
        let status = drbd_status::parse_drbd_status(proc, setup).ok()?;
        let sync = status.resources.iter().find_map(|r| r.sync.as_ref())?;
        let left = sync
            .finish_seconds
            .map(|s| format!(", {} left", crate::fact::format_duration(s)))
            .unwrap_or_default();
        Some(Self {
            fraction: Some(sync.percent / 100.0),
            note: format!("{:.0} %{left}", sync.percent),
        })
    }
}

/// A cheap read-only condition that is checked on the node right before a change, because the facts
/// may be outdated by then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionGuard {
    /// The command that checks the condition. Exit status 0 means that it holds.
    pub argv: Vec<String>,
    /// What happens if the condition does not hold.
    pub on_failure: GuardFailurePolicy,
    /// The condition in words for the operator, such as `/dev/drbd0 is empty`.
    pub description: String,
}

/// What happens when a guard's condition does not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuardFailurePolicy {
    /// The change is not needed, so the action is skipped.
    Skip,
    /// The host is not in the state that the plan assumed, so the change is not made and the run
    /// stops on this host.
    Stop,
}

impl HostAction {
    /// Creates an action that runs a command once, with a timeout of two minutes.
    pub fn run<S: Into<String>>(
        title: impl Into<String>,
        argv: impl IntoIterator<Item = S>,
    ) -> Self {
        let argv = argv.into_iter().map(Into::into).collect();
        let run = ActionCommand {
            argv,
            timeout: Duration::from_secs(120),
            success_codes: vec![0],
            ..ActionCommand::default()
        };
        Self {
            title: title.into(),
            kind: ActionKind::Run(run),
            guards: Vec::new(),
            cleared_markers: Vec::new(),
        }
    }

    /// Creates an action that repeats a read-only or idempotent command at `interval` until it
    /// succeeds or `timeout` expires.
    pub fn poll<S: Into<String>>(
        title: impl Into<String>,
        argv: impl IntoIterator<Item = S>,
        interval: Duration,
        timeout: Duration,
    ) -> Self {
        Self::run(title, argv)
            .with_timeout(timeout)
            .modify_command(|run| run.retry_interval = Some(interval))
    }

    /// Applies `modify` to the action's command. An action that writes a file is returned
    /// unchanged.
    fn modify_command(mut self, modify: impl FnOnce(&mut ActionCommand)) -> Self {
        if let ActionKind::Run(run) = &mut self.kind {
            modify(run);
        }
        self
    }

    /// Marks a command as this operation on a daemon's unit.
    pub fn with_unit_operation(self, operation: UnitOperation) -> Self {
        self.modify_command(|run| run.unit_operation = Some(operation))
    }

    /// Returns what the action does to a daemon's unit, if it was marked with
    /// [`Self::with_unit_operation`].
    pub fn unit_operation(&self) -> Option<UnitOperation> {
        match &self.kind {
            ActionKind::Run(run) => run.unit_operation,
            ActionKind::Write(_) => None,
        }
    }

    /// Marks a command as having this impact.
    pub fn with_impact(self, impact: ActionImpact) -> Self {
        self.modify_command(|run| run.impact = Some(impact))
    }

    /// Returns the impact with which the action was marked. Every restart of a unit is an
    /// interruption.
    pub fn impact(&self) -> Option<ActionImpact> {
        let ActionKind::Run(run) = &self.kind else { return None };
        run.impact.or((run.unit_operation == Some(UnitOperation::Restart))
            .then_some(ActionImpact::Interrupts))
    }

    /// Returns whether the action writes the file at this path.
    pub fn writes_file(&self, path: &str) -> bool {
        self.file().is_some_and(|file| file.path == path)
    }

    /// Returns whether the action writes a file and sets `marker` before it does.
    pub fn sets_marker(&self, marker: &str) -> bool {
        self.file().is_some_and(|file| file.markers.iter().any(|name| name == marker))
    }

    /// Sets the timeout of the command.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        self.modify_command(|run| run.timeout = timeout)
    }

    /// Makes a repeated command fail as soon as it exits with `status`.
    pub fn give_up_on(self, status: i32) -> Self {
        self.give_up_after(status, Duration::ZERO)
    }

    /// Makes a repeated command fail once it has exited with `status` for `grace_period`, adding up
    /// all such periods.
    pub fn give_up_after(self, status: i32, grace_period: Duration) -> Self {
        self.modify_command(|run| {
            run.fatal_codes.insert(status, grace_period);
        })
    }

    /// Shows the first output line of a repeated command to the operator whenever it changes.
    pub fn with_status_line(self) -> Self {
        self.modify_command(|run| run.shows_status_line = true)
    }

    /// Sets the standard input of the command. It is never shown, so it may hold a secret.
    pub fn with_stdin(self, stdin: impl Into<Vec<u8>>) -> Self {
        self.modify_command(|run| run.stdin = stdin.into())
    }

    /// Sets a large standard input, which is compressed in transit. See
    /// [`ActionCommand::compresses_stdin`].
    pub fn with_compressed_stdin(self, stdin: impl Into<Vec<u8>>) -> Self {
        self.with_stdin(stdin).modify_command(|run| run.compresses_stdin = true)
    }

    /// Shows the progress of a DRBD resync, parsed from the output of a repeated command.
    pub fn with_resync_progress(self) -> Self {
        self.modify_command(|run| run.shows_resync = true)
    }

    /// Makes the command run on one host at a time.
    pub fn serialized(self) -> Self {
        self.modify_command(|run| run.serialized = true)
    }

    /// Lets a serialized command run even though another host has failed in its stage, provided
    /// that the command `condition` succeeds.
    pub fn continue_after_failure_if<S: Into<String>>(
        self,
        condition: impl IntoIterator<Item = S>,
    ) -> Self {
        self.modify_command(|run| {
            run.continue_condition = condition.into_iter().map(Into::into).collect()
        })
    }

    /// Returns whether the action must run on one host at a time.
    pub fn is_serialized(&self) -> bool {
        self.command().is_some_and(|run| run.serialized)
    }

    /// Returns whether the action's command or one of its guards is a
    /// [`node_program::node_program_call`].
    pub fn calls_node_program(&self) -> bool {
        self.command().is_some_and(|run| node_program::is_node_program_call(&run.argv))
            || self.guards.iter().any(|g| node_program::is_node_program_call(&g.argv))
    }

    /// Returns the command that the action runs, or `None` if it writes a file.
    pub fn command(&self) -> Option<&ActionCommand> {
        if let ActionKind::Run(run) = &self.kind { Some(run) } else { None }
    }

    /// Returns the file that the action writes, or `None` if it runs a command.
    pub fn file(&self) -> Option<&ManagedFile> {
        if let ActionKind::Write(file) = &self.kind { Some(file) } else { None }
    }

    /// Adds a guard that skips the action unless the command `argv` succeeds.
    pub fn only_if<S: Into<String>>(
        self,
        description: impl Into<String>,
        argv: impl IntoIterator<Item = S>,
    ) -> Self {
        self.with_guard(description, argv, GuardFailurePolicy::Skip)
    }

    /// Adds a guard that stops the run on this host unless the command `argv` succeeds.
    pub fn require<S: Into<String>>(
        self,
        description: impl Into<String>,
        argv: impl IntoIterator<Item = S>,
    ) -> Self {
        self.with_guard(description, argv, GuardFailurePolicy::Stop)
    }

    /// Returns whether the action has at least one guard.
    pub fn is_guarded(&self) -> bool {
        !self.guards.is_empty()
    }

    /// Adds a guard around the action: it is checked before the guards that the action already has,
    /// which stay in force.
    fn with_guard<S: Into<String>>(
        mut self,
        description: impl Into<String>,
        argv: impl IntoIterator<Item = S>,
        on_failure: GuardFailurePolicy,
    ) -> Self {
        self.guards.insert(
            0,
            ActionGuard {
                argv: argv.into_iter().map(Into::into).collect(),
                on_failure,
                description: description.into(),
            },
        );
        self
    }

    /// Makes the action remove a pending marker after it has succeeded.
    pub fn clears_marker(mut self, marker: impl Into<String>) -> Self {
        self.cleared_markers.push(marker.into());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resync_progress_is_parsed_for_drbd_8_and_9() {
        let nine = "version: 9.2.8 (api:2/proto:86-122)\n\
                    GIT-hash: 0 build by x\n\
                    Transports (api:20): tcp (9.2.8)\n";
        let status = include_str!("../../tests/fixtures/drbd/json/sync-with-tiebreaker.json");
        let eight = include_str!("../../tests/fixtures/drbd/proc/initial-sync.node1.txt");
        for text in [format!("{nine}{status}"), eight.to_owned()] {
            assert!(
                ActionProgress::from_drbd_status(&text)
                    .is_some_and(|progress| progress.fraction > Some(0.0)),
                "{text}"
            );
        }
    }
}

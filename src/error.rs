//! The one error commands end with: what happened, what to do about it, and the exit status.
//!
//! With `--format json` it stands on standard output too, as the key `error` of the command's
//! document, or of a document of its own where the command had nothing else to say:
//!
//! ```json
//! {"format": 1, "error": {"kind": "refused", "message": "…", "hints": ["…"], "node": "node1"}}
//! ```
//!
//! `kind` is one of the words of [`ErrorKind::as_str`]; `node` is null where it is about no node,
//! or about several.
//!
//! That a command changed nothing is a property of its error, and only this module words it: see
//! [`Error::refused`], [`Error::aborted`] and [`Error::nothing_changed`].

use std::fmt;

use remote::RemoteError;
use remote::threads::ThreadStartError;
use serde_json::{Value, json};

/// The exit status of a dry run with `--detailed-exitcode` that has found something to change.
pub const CHANGES_PENDING: u8 = 8;

/// The category of an error, which determines the exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// Something went wrong (1).
    Failed,
    /// The inventory, a file or a flag is invalid; nothing was changed (2).
    Input,
    /// The command was refused; nothing was changed (3).
    Refused,
    /// The work is partly done, and running the command again continues it (4).
    Incomplete,
    /// Another operator holds the lock; nothing was changed (5).
    Locked,
    /// The command failed before the point of no return and was rolled back (6).
    RolledBack,
    /// The outcome could not be observed, and the operation may still be in progress (7).
    Unknown,
    /// The output is already complete and only this exit status remains: the result of a monitoring
    /// check (0–3), the status of a command on a node, or [`CHANGES_PENDING`].
    ExitStatus(u8),
    /// Stopped by the operator (130).
    Interrupted,
}

impl ErrorKind {
    /// Returns the name of this kind in JSON.
    pub fn as_str(self) -> &'static str {
        self.name_and_exit_code().0
    }

    /// Returns the kind that corresponds to the exit status of another mfsctl process, assuming
    /// that it was not a monitoring check. Any other status maps to `Failed`.
    pub fn from_exit_code(status: Option<i32>) -> Self {
        let kinds = [
            Self::Input,
            Self::Refused,
            Self::Incomplete,
            Self::Locked,
            Self::RolledBack,
            Self::Unknown,
            Self::Interrupted,
        ];
        kinds
            .into_iter()
            .find(|kind| status == Some(kind.name_and_exit_code().1.into()))
            .unwrap_or(Self::Failed)
    }

    /// Returns the JSON name and the exit status.
    fn name_and_exit_code(self) -> (&'static str, u8) {
        match self {
            Self::Failed => ("failed", 1),
            Self::Input => ("input", 2),
            Self::Refused => ("refused", 3),
            Self::Incomplete => ("incomplete", 4),
            Self::Locked => ("locked", 5),
            Self::RolledBack => ("rolled-back", 6),
            Self::Unknown => ("unknown", 7),
            Self::ExitStatus(status) => ("verdict", status),
            Self::Interrupted => ("interrupted", 130),
        }
    }
}

/// How an error states that nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UnchangedNotice {
    /// `refused, nothing was changed: DETAILS`
    Refused,
    /// `SUMMARY, nothing was changed`
    Aborted,
    /// `SUMMARY; nothing was changed`, or on a line of its own after a summary of several lines.
    Appended,
    /// As the last hint.
    Hint,
}

/// The error with which a command ends, with hints for the operator.
#[derive(Debug)]
#[must_use]
pub struct Error {
    pub kind: ErrorKind,
    /// What happened, in one or more lines, beginning with where it happened.
    summary: String,
    /// Set if the step that failed has changed nothing.
    unchanged: Option<UnchangedNotice>,
    /// What earlier steps of the command have changed. The message states this instead of "nothing
    /// was changed".
    earlier_changes: Option<&'static str>,
    /// The end of the message, after the notice, with its own leading separator.
    details: String,
    /// What the operator can do, one line each.
    pub hints: Vec<String>,
    /// The node that the error concerns, if it concerns exactly one.
    pub node: Option<String>,
}

/// The result of a command or of one of its parts.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            summary: message.into(),
            unchanged: None,
            earlier_changes: None,
            details: String::new(),
            hints: Vec::new(),
            node: None,
        }
    }

    /// Creates a general failure (exit status 1).
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Failed, message)
    }

    /// Creates an error for invalid input (exit status 2).
    pub fn input(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Input, message)
    }

    /// Creates a refusal (exit status 3) whose message states that nothing was changed. A list of
    /// several reasons should begin with a newline.
    pub fn refused(reason: impl AsRef<str>) -> Self {
        let reason = reason.as_ref();
        let colon = if reason.starts_with('\n') { "" } else { ": " };
        Self {
            unchanged: Some(UnchangedNotice::Refused),
            details: format!("{colon}{reason}"),
            ..Self::new(ErrorKind::Refused, "")
        }
    }

    /// Creates the error of a command that ends before its first change because it lacks the
    /// operator's consent.
    pub fn aborted(kind: ErrorKind, reason: impl Into<String>) -> Self {
        Self { unchanged: Some(UnchangedNotice::Aborted), ..Self::new(kind, reason) }
    }

    /// Creates the error of a command that the operator interrupted before its first change.
    pub fn interrupted_before_change() -> Self {
        Self::aborted(ErrorKind::Interrupted, "stopped by the operator")
    }

    /// Records that the command has changed nothing, which the message then states.
    pub fn nothing_changed(mut self) -> Self {
        self.unchanged.get_or_insert(UnchangedNotice::Appended);
        self
    }

    /// Records that the command has changed nothing, and states it after the hints, which say how
    /// to correct a flag.
    pub fn nothing_changed_as_hint(mut self) -> Self {
        self.unchanged.get_or_insert(UnchangedNotice::Hint);
        self
    }

    /// Records that earlier steps of the command have made changes, for a command of several steps.
    ///
    /// A refusal becomes [`ErrorKind::Incomplete`], and the message states `changes` where it would
    /// state that nothing was changed.
    pub fn after_changes(mut self, changes: &'static str) -> Self {
        if self.kind == ErrorKind::Refused {
            self.kind = ErrorKind::Incomplete;
        }
        self.earlier_changes = Some(changes);
        self
    }

    /// Appends text to the end of the message. The text begins with its own separator, usually a
    /// line break.
    pub fn with_details(mut self, details: &str) -> Self {
        self.details.push_str(details);
        self
    }

    /// Appends the message of `cause` after a colon, and takes over whether it changed nothing. Its
    /// kind, hints and node are dropped.
    pub fn with_cause(self, cause: Self) -> Self {
        Self {
            summary: format!("{}: {}", self.message(), cause.summary),
            kind: self.kind,
            hints: self.hints,
            node: self.node,
            ..cause
        }
    }

    /// Replaces the whole message, including a notice that nothing was changed. Kind, hints and
    /// node stay.
    pub fn with_message(self, message: impl Into<String>) -> Self {
        Self { hints: self.hints, node: self.node, ..Self::new(self.kind, message) }
    }

    /// Replaces all hints.
    pub fn with_hints(self, hints: impl IntoIterator<Item = String>) -> Self {
        Self { hints: hints.into_iter().collect(), ..self }
    }

    /// Replaces the kind, and with it the exit status.
    pub fn with_kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    /// Returns the message as it is printed, without the hints.
    pub fn message(&self) -> String {
        let lead = match self.unchanged {
            None | Some(UnchangedNotice::Hint) => return self.reason(),
            Some(UnchangedNotice::Refused) if self.earlier_changes.is_some() => "stopped, ",
            Some(UnchangedNotice::Refused) => "refused, ",
            Some(UnchangedNotice::Aborted) => ", ",
            Some(UnchangedNotice::Appended) if self.summary.contains('\n') => "\n",
            Some(UnchangedNotice::Appended) => "; ",
        };
        format!("{}{lead}{}{}", self.summary, self.change_notice(), self.details)
    }

    /// Returns what the command has changed, for an error whose failed step changed nothing.
    fn change_notice(&self) -> &'static str {
        self.earlier_changes.unwrap_or("nothing was changed")
    }

    /// Returns the hints as they are printed.
    fn printed_hints(&self) -> Vec<&str> {
        let notice = (self.unchanged == Some(UnchangedNotice::Hint)).then(|| self.change_notice());
        self.hints.iter().map(String::as_str).chain(notice).collect()
    }

    /// Returns the message without the notice that nothing was changed, for a caller that continues
    /// after this error.
    pub fn reason(&self) -> String {
        let verb = if self.unchanged == Some(UnchangedNotice::Refused) { "refused" } else { "" };
        format!("{}{verb}{}", self.summary, self.details)
    }

    /// Adds a hint about what the operator can do.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Sets the node that the error concerns.
    pub fn with_node(mut self, name: impl Into<String>) -> Self {
        self.node = Some(name.into());
        self
    }

    /// Returns the error as JSON, in the form that [the module documentation](self) describes.
    pub fn to_json(&self) -> Value {
        json!({
            "kind": self.kind.as_str(),
            "message": self.message(),
            "hints": self.printed_hints(),
            "node": self.node,
        })
    }

    /// Returns the exit status with which the process ends.
    pub fn exit_code(&self) -> u8 {
        self.kind.name_and_exit_code().1
    }
}

/// Formats user input for a message. It is quoted if it is empty or contains whitespace or control
/// characters.
pub fn quote_if_needed(text: &str) -> String {
    let plain = !text.is_empty()
        && !text.chars().any(|c| c.is_whitespace() || remote::shell::is_display_control(c));
    if plain { text.to_owned() } else { format!("{text:?}") }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.message())?;
        for hint in self.printed_hints() {
            write!(f, "\nhint: {hint}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

impl From<ThreadStartError> for Error {
    fn from(error: ThreadStartError) -> Self {
        Self::failed(error.to_string()).hint(
            "mfsctl needs a thread for each node: raise the limit on processes (`ulimit -u`, \
             systemd's TasksMax) or on memory (`ulimit -v`), then run the command again",
        )
    }
}

impl From<RemoteError> for Error {
    fn from(error: RemoteError) -> Self {
        error
            .hint()
            .into_iter()
            .fold(Self::failed(error.to_string()).with_node(error.node()), Self::hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_and_whitespace_input_is_quoted() {
        assert_eq!(
            ["node1", "", "a b", "a\tb"].map(quote_if_needed),
            ["node1", "\"\"", "\"a b\"", "\"a\\tb\""]
        );
    }

    /// Errors with each form of the notice, and one without it.
    fn examples() -> [Error; 7] {
        [
            Error::refused("m1 serves"),
            Error::refused("\nm1: busy\nm2: busy"),
            Error::interrupted_before_change(),
            Error::new(ErrorKind::Locked, "m1: busy").nothing_changed(),
            Error::failed("/a: missing\n/b: missing").nothing_changed(),
            Error::new(ErrorKind::Refused, "no master answers")
                .nothing_changed()
                .with_details("\nm1: no route"),
            Error::failed("m1 printed: nothing was changed"),
        ]
    }

    #[test]
    fn the_message_states_that_nothing_was_changed() {
        let expected = [
            "refused, nothing was changed: m1 serves",
            "refused, nothing was changed\nm1: busy\nm2: busy",
            "stopped by the operator, nothing was changed",
            "m1: busy; nothing was changed",
            "/a: missing\n/b: missing\nnothing was changed",
            "no master answers; nothing was changed\nm1: no route",
            "m1 printed: nothing was changed",
        ];

        assert_eq!(examples().map(|error| error.to_string()), expected);
        assert_eq!(examples().map(|error| error.to_json()["message"].clone()), expected);
        assert_eq!(
            examples().map(|error| error.nothing_changed().message())[..6],
            expected[..6],
            "it is stated once"
        );
    }

    #[test]
    fn earlier_changes_replace_the_notice_and_end_a_refusal() {
        let expected = [
            (4, "stopped, m2 is upgraded: m1 serves"),
            (4, "stopped, m2 is upgraded\nm1: busy\nm2: busy"),
            (130, "stopped by the operator, m2 is upgraded"),
            (5, "m1: busy; m2 is upgraded"),
            (1, "/a: missing\n/b: missing\nm2 is upgraded"),
            (4, "no master answers; m2 is upgraded\nm1: no route"),
            (1, "m1 printed: nothing was changed"),
        ];
        let found = examples()
            .map(|error| error.after_changes("m2 is upgraded"))
            .map(|error| (error.exit_code(), error.message()));
        assert_eq!(found, expected.map(|(code, message)| (code, message.to_owned())));
    }

    #[test]
    fn the_notice_of_a_cause_can_still_be_replaced() {
        let error = Error::failed("no backup")
            .hint("outer")
            .with_cause(Error::refused("the disk is full").hint("inner"));
        assert_eq!(
            error.to_string(),
            "no backup: refused, nothing was changed: the disk is full\nhint: outer"
        );
        let error = error.after_changes("m2 is upgraded");
        assert_eq!(
            (error.kind, error.message().as_str()),
            (ErrorKind::Failed, "no backup: stopped, m2 is upgraded: the disk is full")
        );
    }

    #[test]
    fn the_reason_leaves_the_notice_out() {
        assert_eq!(
            Error::new(ErrorKind::Locked, "m1: busy").nothing_changed().reason(),
            "m1: busy"
        );
        assert_eq!(Error::refused("m1 serves").reason(), "refused: m1 serves");
    }

    #[test]
    fn the_notice_can_be_the_last_hint() {
        let error =
            Error::input("--goal 99: out of range").nothing_changed_as_hint().hint("from 1 to 9");
        assert_eq!(
            error.to_string(),
            "--goal 99: out of range\nhint: from 1 to 9\nhint: nothing was changed"
        );
        assert_eq!(error.to_json()["hints"], json!(["from 1 to 9", "nothing was changed"]));
    }
}

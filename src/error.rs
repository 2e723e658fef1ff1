//! The one error commands end with: what happened, what to do about it, and the exit status.
//!
//! With `--format json` it stands on standard output too, as the key `error` of the command's document, or of a document of its
//! own where the command had nothing else to say:
//!
//! ```json
//! {"error": {"kind": "refused", "message": "…", "hints": ["…"], "node": "node1"}}
//! ```
//!
//! `kind` is one of the words of [`Kind::word`]; `node` is null where it is about no node, or about several.
//!
//! That a command changed nothing is a property of its error, and only this module words it: see [`Error::refused`], [`Error::aborted`]
//! and [`Error::nothing_changed`].

use std::fmt;

use serde_json::{Value, json};

use crate::remote::RemoteError;

/// What kind of end it is; decides the exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Something went wrong (1).
    Failed,
    /// The inventory, a file or a flag is wrong; nothing was touched (2).
    Input,
    /// Refused, nothing was changed (3).
    Refused,
    /// Part of it was done, running again continues (4).
    Incomplete,
    /// Another operator is at work; nothing was changed (5).
    Locked,
    /// It failed before the point of no return, and everything is as it was (6).
    RolledBack,
    /// How it ended could not be seen: it may still go on by itself (7).
    Unknown,
    /// All was said on standard output already: the verdict of a monitoring check (0–3), or the end of a command on a node.
    Verdict(u8),
    /// Stopped by the operator (130).
    Interrupted,
}

impl Kind {
    /// The word that stands for it in JSON.
    pub fn word(self) -> &'static str {
        self.meaning().0
    }

    /// How another mfsctl ended with this exit status, if it gave no verdict.
    pub fn of_status(status: Option<i32>) -> Self {
        let kinds = [Self::Input, Self::Refused, Self::Incomplete, Self::Locked, Self::RolledBack, Self::Unknown, Self::Interrupted];
        kinds.into_iter().find(|kind| status == Some(kind.meaning().1.into())).unwrap_or(Self::Failed)
    }

    /// That word, and the exit status.
    fn meaning(self) -> (&'static str, u8) {
        match self {
            Self::Failed => ("failed", 1),
            Self::Input => ("input", 2),
            Self::Refused => ("refused", 3),
            Self::Incomplete => ("incomplete", 4),
            Self::Locked => ("locked", 5),
            Self::RolledBack => ("rolled-back", 6),
            Self::Unknown => ("unknown", 7),
            Self::Verdict(status) => ("verdict", status),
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

#[derive(Debug)]
#[must_use]
pub struct Error {
    pub kind: Kind,
    /// What happened, one or more lines, the place first.
    summary: String,
    /// Set if the step that failed has changed nothing.
    unchanged: Option<UnchangedNotice>,
    /// What earlier steps of the command have changed. The message states this instead of "nothing was changed".
    earlier_changes: Option<&'static str>,
    /// The end of the message, after the notice, with its own leading separator.
    details: String,
    /// What a person can do, one line each.
    pub hints: Vec<String>,
    /// The node it is about, when it is one.
    pub node: Option<String>,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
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

    /// Something went wrong.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Kind::Failed, message)
    }

    /// The input is wrong.
    pub fn input(message: impl Into<String>) -> Self {
        Self::new(Kind::Input, message)
    }

    /// A refusal before anything was touched; several reasons begin on a new line.
    pub fn refused(why: impl AsRef<str>) -> Self {
        let why = why.as_ref();
        let colon = if why.starts_with('\n') { "" } else { ": " };
        Self { unchanged: Some(UnchangedNotice::Refused), details: format!("{colon}{why}"), ..Self::new(Kind::Refused, "") }
    }

    /// Creates the error of a command that ends before its first change because it lacks the operator's consent.
    pub fn aborted(kind: Kind, reason: impl Into<String>) -> Self {
        Self { unchanged: Some(UnchangedNotice::Aborted), ..Self::new(kind, reason) }
    }

    /// Creates the error of a command that the operator interrupted before its first change.
    pub fn interrupted_before_change() -> Self {
        Self::aborted(Kind::Interrupted, "stopped by the operator")
    }

    /// Records that the command has changed nothing, which the message then states.
    pub fn nothing_changed(mut self) -> Self {
        self.unchanged.get_or_insert(UnchangedNotice::Appended);
        self
    }

    /// Records that the command has changed nothing, and states it after the hints, which say how to correct a flag.
    pub fn nothing_changed_as_hint(mut self) -> Self {
        self.unchanged.get_or_insert(UnchangedNotice::Hint);
        self
    }

    /// Records that earlier steps of the command have made changes, for a command of several steps.
    ///
    /// A refusal becomes [`Kind::Incomplete`], and the message states `changes` where it would state that nothing was changed.
    pub fn after_changes(mut self, changes: &'static str) -> Self {
        if self.kind == Kind::Refused {
            self.kind = Kind::Incomplete;
        }
        self.earlier_changes = Some(changes);
        self
    }

    /// Appends text to the end of the message. The text begins with its own separator, usually a line break.
    pub fn with_details(mut self, details: &str) -> Self {
        self.details.push_str(details);
        self
    }

    /// Appends the message of `cause` after a colon, and takes over whether it changed nothing. Its kind, hints and node are dropped.
    pub fn with_cause(self, cause: Self) -> Self {
        Self { summary: format!("{}: {}", self.message(), cause.summary), kind: self.kind, hints: self.hints, node: self.node, ..cause }
    }

    /// Replaces the whole message, including a notice that nothing was changed. Kind, hints and node stay.
    pub fn with_message(self, message: impl Into<String>) -> Self {
        Self { hints: self.hints, node: self.node, ..Self::new(self.kind, message) }
    }

    /// Replaces all hints.
    pub fn with_hints(self, hints: impl IntoIterator<Item = String>) -> Self {
        Self { hints: hints.into_iter().collect(), ..self }
    }

    /// Replaces the kind, and with it the exit status.
    pub fn with_kind(self, kind: Kind) -> Self {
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

    /// Returns the message without the notice that nothing was changed, for a caller that continues after this error.
    pub fn reason(&self) -> String {
        let verb = if self.unchanged == Some(UnchangedNotice::Refused) { "refused" } else { "" };
        format!("{}{verb}{}", self.summary, self.details)
    }

    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Says which node it is about.
    pub fn node(mut self, name: impl Into<String>) -> Self {
        self.node = Some(name.into());
        self
    }

    /// The error for programs; [the module's page](self) describes it.
    pub fn document(&self) -> Value {
        json!({ "kind": self.kind.word(), "message": self.message(), "hints": self.printed_hints(), "node": self.node })
    }

    /// The exit status of the process.
    pub fn exit_code(&self) -> u8 {
        self.kind.meaning().1
    }
}

/// A word somebody typed, as messages show it: in quotes where it could not be seen otherwise.
pub fn word(text: &str) -> String {
    let plain = !text.is_empty() && !text.chars().any(|c| c.is_whitespace() || c.is_control());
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

impl From<RemoteError> for Error {
    fn from(error: RemoteError) -> Self {
        error.hint().into_iter().fold(Self::failed(error.to_string()).node(error.node()), Self::hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_could_not_be_seen_are_quoted() {
        assert_eq!(["node1", "", "a b", "a\tb"].map(word), ["node1", "\"\"", "\"a b\"", "\"a\\tb\""]);
    }

    /// Errors with each form of the notice, and one without it.
    fn examples() -> [Error; 7] {
        [
            Error::refused("m1 serves"),
            Error::refused("\nm1: busy\nm2: busy"),
            Error::interrupted_before_change(),
            Error::new(Kind::Locked, "m1: busy").nothing_changed(),
            Error::failed("/a: missing\n/b: missing").nothing_changed(),
            Error::new(Kind::Refused, "no master answers").nothing_changed().with_details("\nm1: no route"),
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
        assert_eq!(examples().map(|error| error.document()["message"].clone()), expected);
        assert_eq!(examples().map(|error| error.nothing_changed().message())[..6], expected[..6], "it is stated once");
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
        let found = examples().map(|error| error.after_changes("m2 is upgraded")).map(|error| (error.exit_code(), error.message()));
        assert_eq!(found, expected.map(|(code, message)| (code, message.to_owned())));
    }

    #[test]
    fn the_notice_of_a_cause_can_still_be_replaced() {
        let error = Error::failed("no backup").hint("outer").with_cause(Error::refused("the disk is full").hint("inner"));
        assert_eq!(error.to_string(), "no backup: refused, nothing was changed: the disk is full\nhint: outer");
        let error = error.after_changes("m2 is upgraded");
        assert_eq!((error.kind, error.message().as_str()), (Kind::Failed, "no backup: stopped, m2 is upgraded: the disk is full"));
    }

    #[test]
    fn the_reason_leaves_the_notice_out() {
        assert_eq!(Error::new(Kind::Locked, "m1: busy").nothing_changed().reason(), "m1: busy");
        assert_eq!(Error::refused("m1 serves").reason(), "refused: m1 serves");
    }

    #[test]
    fn the_notice_can_be_the_last_hint() {
        let error = Error::input("--goal 99: out of range").nothing_changed_as_hint().hint("from 1 to 9");
        assert_eq!(error.to_string(), "--goal 99: out of range\nhint: from 1 to 9\nhint: nothing was changed");
        assert_eq!(error.document()["hints"], json!(["from 1 to 9", "nothing was changed"]));
    }
}

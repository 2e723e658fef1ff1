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

#[derive(Debug)]
#[must_use]
pub struct Error {
    pub kind: Kind,
    /// What happened, one or more lines, the place first.
    pub message: String,
    /// What a person can do, one line each.
    pub hints: Vec<String>,
    /// The node it is about, when it is one.
    pub node: Option<String>,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), hints: Vec::new(), node: None }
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
        Self::new(Kind::Refused, format!("refused, nothing was changed{colon}{why}"))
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
        json!({ "kind": self.kind.word(), "message": self.message, "hints": self.hints, "node": self.node })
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
        write!(f, "{}", self.message)?;
        for hint in &self.hints {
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
}

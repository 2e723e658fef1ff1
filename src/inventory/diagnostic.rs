//! The errors and warnings of an inventory, each with its position and a hint. Start with
//! [`Diagnostic`] and [`DiagnosticCollector`].

use std::collections::HashSet;
use std::fmt;

use super::confusables::ConfusableChar;

/// A position in the inventory or in one of its overlays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SourcePosition {
    /// Index of the text: 0 is the inventory, further ones are overlays.
    pub file: usize,
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
}

impl SourcePosition {
    /// Returns the byte offset of this position in `text`, or `None` if it lies outside the text.
    pub fn byte_offset(self, text: &str) -> Option<usize> {
        let start: usize =
            text.split_inclusive('\n').take(self.line.checked_sub(1)?).map(str::len).sum();
        let (inside, _) = text.get(start..)?.char_indices().nth(self.column.checked_sub(1)?)?;
        Some(start + inside)
    }
}

/// A value together with the position at which it was written.
#[derive(Debug, Clone, PartialEq)]
pub struct Located<T> {
    pub value: T,
    /// The position of its first character.
    pub at: SourcePosition,
}

impl<T> Located<T> {
    /// Pairs a value with its position.
    pub fn new(value: T, at: SourcePosition) -> Self {
        Self { value, at }
    }
}

/// An error or warning about an inventory. It is displayed as
/// `inventory.yaml:12:5: unknown key "adress"`, with a hint on the next line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// File as the operator named it.
    pub file: String,
    /// Line, from 1; 0 when the file as a whole is meant.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
    /// What is wrong. Never contains a secret.
    pub message: String,
    /// What to do about it.
    pub hint: Option<String>,
    /// Whether this is only a warning, so that the inventory can still be used.
    pub warning: bool,
    /// Whether the text is not valid YAML at this place.
    pub is_syntax_error: bool,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.warning { "warning: " } else { "" };
        match self.line {
            0 => write!(f, "{}: {kind}{}", self.file, self.message)?,
            _ => write!(f, "{}:{}:{}: {kind}{}", self.file, self.line, self.column, self.message)?,
        }
        match &self.hint {
            Some(hint) => write!(f, "\n  hint: {hint}"),
            None => Ok(()),
        }
    }
}

/// The maximum number of errors, and separately of warnings, that are listed. Nobody reads more,
/// and a program that generates inventories repeats its mistakes.
pub const MAX_DIAGNOSTICS: usize = 300;
/// The number of errors after which suggestions are no longer searched among all names in the
/// inventory.
const MAX_SUGGESTED_ERRORS: usize = 50;
/// The maximum length of a message or hint, in characters. A longer one would contain a value that
/// nobody can read.
const MAX_MESSAGE_CHARS: usize = 600;

/// Collects the errors and warnings while an inventory is read, so that reading does not stop at
/// the first.
#[derive(Debug, Default)]
pub struct DiagnosticCollector {
    /// The names of the texts, indexed by [`SourcePosition::file`].
    files: Vec<String>,
    diagnostics: Vec<(SourcePosition, Diagnostic)>,
    /// The positions and messages recorded so far, for dropping duplicates.
    seen: HashSet<(SourcePosition, String)>,
    errors: usize,
    warnings: usize,
}

impl DiagnosticCollector {
    /// Creates an empty collector for the texts with these names.
    pub fn new(files: Vec<String>) -> Self {
        Self { files, ..Self::default() }
    }

    /// Records an error. An empty `hint` means that there is none.
    pub fn error(
        &mut self,
        at: SourcePosition,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) {
        self.record(at, message.into(), hint.into(), false);
    }

    /// Records that the text is not valid YAML at `at`, for this `reason`.
    pub fn syntax_error(&mut self, at: SourcePosition, reason: &str, hint: impl Into<String>) {
        let diagnostic = self.build_diagnostic(
            at,
            truncate_message(format!("not valid YAML: {reason}")),
            truncate_message(hint.into()),
            false,
        );
        self.insert(at, Diagnostic { is_syntax_error: true, ..diagnostic });
    }

    /// Records a warning. An empty `hint` means that there is none.
    pub fn warn(
        &mut self,
        at: SourcePosition,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) {
        self.record(at, message.into(), hint.into(), true);
    }

    /// Returns the number of errors recorded so far.
    pub fn error_count(&self) -> usize {
        self.errors
    }

    /// Returns whether no error has been recorded so far.
    pub fn is_error_free(&self) -> bool {
        self.errors == 0
    }

    /// Returns whether there are so many errors that expensive suggestions are no longer worth
    /// computing.
    pub fn has_many_errors(&self) -> bool {
        self.errors >= MAX_SUGGESTED_ERRORS
    }

    /// Formats `at` for a message that is reported at `from`: `line 12`, or `overlay.yaml line 3`
    /// if they are in different files.
    pub fn format_position(&self, at: SourcePosition, from: SourcePosition) -> String {
        match self.files.get(at.file) {
            Some(name) if at.file != from.file => format!("{name} line {}", at.line),
            _ => format!("line {}", at.line),
        }
    }

    /// Adds an error for each confusable character that is on a line which already has an error.
    pub fn report_confusables(&mut self, file: usize, confusables: &[ConfusableChar]) {
        let lines: HashSet<usize> = self
            .diagnostics
            .iter()
            .filter(|(at, d)| at.file == file && !d.warning)
            .map(|(at, _)| at.line)
            .collect();
        for confusable in confusables.iter().filter(|s| lines.contains(&s.line)) {
            self.report_confusable(file, confusable);
        }
    }

    /// Records an error for a confusable character. It sorts before all other diagnostics of its
    /// line.
    pub fn report_confusable(&mut self, file: usize, confusable: &ConfusableChar) {
        let diagnostic = self.build_diagnostic(
            SourcePosition { file, line: confusable.line, column: confusable.column },
            confusable.description.clone(),
            confusable.fix.clone(),
            false,
        );
        self.insert(SourcePosition { file, line: confusable.line, column: 0 }, diagnostic);
    }

    /// Returns all diagnostics sorted by position, followed by a note if some were omitted.
    pub fn finish(mut self) -> Vec<Diagnostic> {
        self.diagnostics.sort_by_key(|(at, _)| *at);
        let last = self.diagnostics.last().map(|(at, _)| *at).unwrap_or_default();
        for (count, warning, noun) in
            [(self.errors, false, "error"), (self.warnings, true, "warning")]
        {
            if count > MAX_DIAGNOSTICS {
                let message = format!("{} more {noun}s are not listed", count - MAX_DIAGNOSTICS);
                let diagnostic = self.build_diagnostic(
                    last,
                    message,
                    "correct these first: one mistake can cause many errors".to_owned(),
                    warning,
                );
                self.diagnostics.push((last, diagnostic));
            }
        }
        self.diagnostics.into_iter().map(|(_, diagnostic)| diagnostic).collect()
    }

    /// Records an error or warning after masking and truncating its message and hint.
    fn record(&mut self, at: SourcePosition, message: String, hint: String, warning: bool) {
        let [message, hint] = [message, hint].map(mask_password_option).map(truncate_message);
        let diagnostic = self.build_diagnostic(at, message, hint, warning);
        self.insert(at, diagnostic);
    }

    /// Builds a diagnostic with the name of the file that `at` refers to.
    fn build_diagnostic(
        &self,
        at: SourcePosition,
        message: String,
        hint: String,
        warning: bool,
    ) -> Diagnostic {
        let file = self.files.get(at.file).cloned().unwrap_or_default();
        Diagnostic {
            file,
            line: at.line,
            column: at.column,
            message,
            hint: (!hint.is_empty()).then_some(hint),
            warning,
            is_syntax_error: false,
        }
    }

    /// Counts and stores a diagnostic unless it is a duplicate. Beyond [`MAX_DIAGNOSTICS`] it is
    /// only counted.
    fn insert(&mut self, at: SourcePosition, diagnostic: Diagnostic) {
        if !self.seen.insert((at, diagnostic.message.clone())) {
            return;
        }
        let count = if diagnostic.warning { &mut self.warnings } else { &mut self.errors };
        *count += 1;
        if *count <= MAX_DIAGNOSTICS {
            self.diagnostics.push((at, diagnostic));
        }
    }
}

/// Returns where the value of the first export or mount option with a password begins in `text`.
pub fn find_password_value(text: &str) -> Option<usize> {
    let options = ["password=", "md5pass="];
    options.iter().filter_map(|option| Some(text.find(option)? + option.len())).min()
}

/// Cuts a text off at the value of an option such as `mfspassword=`. A line from fstab or
/// mfsexports.cfg may be pasted anywhere, and a message then quotes it as an invalid value.
fn mask_password_option(text: String) -> String {
    match find_password_value(&text) {
        Some(start) => format!("{}…", &text[..start]),
        None => text,
    }
}

/// Truncates a text to [`MAX_MESSAGE_CHARS`] characters and appends an ellipsis if it was longer.
fn truncate_message(text: String) -> String {
    match text.char_indices().nth(MAX_MESSAGE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

//! What is wrong with an inventory, where, and what to do about it.

use std::collections::HashSet;
use std::fmt;

use super::sign::Sign;

/// A place in one of the texts an inventory is read from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Pos {
    /// Index of the text: 0 is the inventory, further ones are overlays.
    pub file: usize,
    /// Line, from 1.
    pub line: usize,
    /// Column in characters, from 1.
    pub column: usize,
}

impl Pos {
    /// How many bytes of its text stand before it.
    pub fn offset(self, text: &str) -> Option<usize> {
        let start: usize = text.split_inclusive('\n').take(self.line.checked_sub(1)?).map(str::len).sum();
        let (inside, _) = text.get(start..)?.char_indices().nth(self.column.checked_sub(1)?)?;
        Some(start + inside)
    }
}

/// A value and where it was written.
#[derive(Debug, Clone, PartialEq)]
pub struct Placed<T> {
    pub value: T,
    /// Where it starts.
    pub at: Pos,
}

impl<T> Placed<T> {
    /// Pairs a value with its place.
    pub fn new(value: T, at: Pos) -> Self {
        Self { value, at }
    }
}

/// One error or warning, shown as `inventory.yaml:12:5: unknown key "adress"` and a hint below.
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
    /// Whether the inventory can be used all the same.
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

/// So many errors, and as many warnings, are listed: nobody reads more, and a program that makes inventories repeats itself.
pub const MOST: usize = 300;
/// So many errors get a hint that is looked for among all names of the inventory.
const HINTED: usize = 50;
/// Longest message or hint, in characters; what is longer holds a value that nobody can read.
const LONGEST: usize = 600;

/// Errors and warnings gathered while reading; nothing stops at the first.
#[derive(Debug, Default)]
pub struct Findings {
    /// Names of the texts, by [`Pos::file`].
    files: Vec<String>,
    found: Vec<(Pos, Diagnostic)>,
    /// The same said of the same place is one finding.
    known: HashSet<(Pos, String)>,
    errors: usize,
    warnings: usize,
}

impl Findings {
    /// Starts with the names of the texts that will be read.
    pub fn new(files: Vec<String>) -> Self {
        Self { files, ..Self::default() }
    }

    pub fn error(&mut self, at: Pos, message: impl Into<String>, hint: impl Into<String>) {
        self.record(at, message.into(), hint.into(), false);
    }

    /// Records that the text is not valid YAML at `at`, for this `reason`.
    pub fn syntax_error(&mut self, at: Pos, reason: &str, hint: impl Into<String>) {
        let diagnostic = self.diagnostic(at, cut(format!("not valid YAML: {reason}")), cut(hint.into()), false);
        self.keep(at, Diagnostic { is_syntax_error: true, ..diagnostic });
    }

    pub fn warn(&mut self, at: Pos, message: impl Into<String>, hint: impl Into<String>) {
        self.record(at, message.into(), hint.into(), true);
    }

    /// How many errors were recorded so far.
    pub fn errors(&self) -> usize {
        self.errors
    }

    /// Whether no error was recorded so far.
    pub fn clean(&self) -> bool {
        self.errors == 0
    }

    /// Whether there are so many errors that hints which take long to find are not worth it any more.
    pub fn full(&self) -> bool {
        self.errors >= HINTED
    }

    /// `line 12`, or `overlay.yaml line 3` when the place is not in the file of `from`.
    pub fn place(&self, at: Pos, from: Pos) -> String {
        match self.files.get(at.file) {
            Some(name) if at.file != from.file => format!("{name} line {}", at.line),
            _ => format!("line {}", at.line),
        }
    }

    /// Names the sign that is not what it looks like first on each line with an error.
    pub fn explain(&mut self, file: usize, signs: &[Sign]) {
        let lines: HashSet<usize> = self.found.iter().filter(|(at, d)| at.file == file && !d.warning).map(|(at, _)| at.line).collect();
        for sign in signs.iter().filter(|s| lines.contains(&s.line)) {
            self.misread(file, sign);
        }
    }

    /// Records a sign that is not what it looks like, before all else on its line.
    pub fn misread(&mut self, file: usize, sign: &Sign) {
        let diagnostic = self.diagnostic(Pos { file, line: sign.line, column: sign.column }, sign.name.clone(), sign.fix.clone(), false);
        self.keep(Pos { file, line: sign.line, column: 0 }, diagnostic);
    }

    /// All errors and warnings, sorted by place and without repetitions.
    pub fn finish(mut self) -> Vec<Diagnostic> {
        self.found.sort_by_key(|(at, _)| *at);
        let last = self.found.last().map(|(at, _)| *at).unwrap_or_default();
        for (count, warning, word) in [(self.errors, false, "error"), (self.warnings, true, "warning")] {
            if count > MOST {
                let message = format!("{} more {word}s are not listed", count - MOST);
                let diagnostic =
                    self.diagnostic(last, message, "correct these first: one mistake can cause many errors".to_owned(), warning);
                self.found.push((last, diagnostic));
            }
        }
        self.found.into_iter().map(|(_, diagnostic)| diagnostic).collect()
    }

    fn record(&mut self, at: Pos, message: String, hint: String, warning: bool) {
        let diagnostic = self.diagnostic(at, cut(message), cut(hint), warning);
        self.keep(at, diagnostic);
    }

    fn diagnostic(&self, at: Pos, message: String, hint: String, warning: bool) -> Diagnostic {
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

    fn keep(&mut self, at: Pos, diagnostic: Diagnostic) {
        if !self.known.insert((at, diagnostic.message.clone())) {
            return;
        }
        let count = if diagnostic.warning { &mut self.warnings } else { &mut self.errors };
        *count += 1;
        if *count <= MOST {
            self.found.push((at, diagnostic));
        }
    }
}

fn cut(text: String) -> String {
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

//! Renders the report of `make test-hosts`, which is safe to publish. See [`HostsReport`].

use std::cmp::Reverse;
use std::fmt::Write;

use mfsctl::report::mask::{SecretMasker, mask_values_after_keys};
use regex::{Captures, Regex};

/// The number of lines that the report quotes from the beginning of a failure's message.
const HEAD_LINES: usize = 5;
/// The same for its end, where mfsctl prints its error.
const TAIL_LINES: usize = 20;
const MAX_LINE_CHARS: usize = 300;

/// What ran on which machines, and with what result.
pub struct HostsReport {
    program: String,
    /// The node name and the description of each machine.
    pub machines: Vec<(String, String)>,
    pub steps: Vec<StepResult>,
}

pub struct StepResult {
    pub name: &'static str,
    pub outcome: StepOutcome,
    pub seconds: u64,
}

pub enum StepOutcome {
    /// Has what the step has measured or found, in one line.
    Passed(String),
    /// Has the reasons why the machines must not be used.
    Refused(String),
    /// Has the message of the failure.
    Failed(String),
    NotRun,
}

/// Removes secrets, host names and addresses from messages.
#[derive(Default)]
pub struct ReportRedactor {
    pub secrets: SecretMasker,
    /// Private words with their replacements, the longest first.
    replacements: Vec<(String, String)>,
}

impl HostsReport {
    pub fn new(program: String) -> Self {
        Self { program, machines: Vec::new(), steps: Vec::new() }
    }

    /// Returns whether every step so far has passed.
    pub fn has_passed(&self) -> bool {
        self.steps.iter().all(|step| matches!(step.outcome, StepOutcome::Passed(_)))
    }

    pub fn is_refused(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.outcome, StepOutcome::Refused(_)))
    }

    /// Renders the report as Markdown.
    pub fn render(&self, redactor: &ReportRedactor) -> String {
        let verdict = match (self.has_passed(), self.is_refused()) {
            (true, _) => "passed",
            (false, true) => "refused, nothing was changed",
            (false, false) => "FAILED",
        };
        let mut text = format!("### make test-hosts: {verdict}\n\n{}\n\n", self.program);

        for machines in self.machines.chunk_by(|a, b| a.1 == b.1) {
            let nodes: Vec<&str> = machines.iter().map(|(node, _)| node.as_str()).collect();
            writeln!(text, "- {}: {}", nodes.join(", "), machines[0].1).unwrap();
        }

        text += "\n| step | result | seconds | notes |\n|---|---|---|---|\n";
        for StepResult { name, outcome, seconds } in &self.steps {
            let cells = match outcome {
                StepOutcome::Passed(note) => format!("passed | {seconds} | {note}"),
                StepOutcome::Refused(_) => format!("refused | {seconds} |"),
                StepOutcome::Failed(_) => format!("FAILED | {seconds} |"),
                StepOutcome::NotRun => "not run | |".to_owned(),
            };
            writeln!(text, "| {name} | {cells} |").unwrap();
        }

        for step in &self.steps {
            if let StepOutcome::Refused(message) | StepOutcome::Failed(message) = &step.outcome {
                // A secret that is cut in half would no longer be recognised.
                writeln!(text, "\n```\n{}\n```", shorten(&redactor.redact(message))).unwrap();
            }
        }
        text
    }
}

impl ReportRedactor {
    /// Replaces `word` with `replacement` wherever it is not part of a longer word.
    pub fn hide(&mut self, word: &str, replacement: &str) {
        self.replacements.push((word.to_owned(), replacement.to_owned()));
        self.replacements.sort_by_key(|(word, _)| Reverse(word.len()));
    }

    fn redact(&self, message: &str) -> String {
        let text = mask_values_after_keys(&self.secrets.mask(message));
        let url_credentials = Regex::new(r"://[^/\s]+@").unwrap();
        let text = url_credentials.replace_all(&text, "://");

        let text = self.replace_private_words(&text);
        let address = Regex::new(r"\b\d{1,3}(\.\d{1,3}){3}\b").unwrap();
        address.replace_all(&text, "ADDRESS").into_owned()
    }

    /// Replaces all words in one pass, because one machine's replacement may be another's name.
    fn replace_private_words(&self, text: &str) -> String {
        if self.replacements.is_empty() {
            return text.to_owned();
        }
        let words: Vec<String> =
            self.replacements.iter().map(|(word, _)| regex::escape(word)).collect();
        let pattern = format!(r"\b{{start-half}}(?:{})\b{{end-half}}", words.join("|"));

        let replacement = |found: &Captures| {
            self.replacements.iter().find(|(word, _)| *word == found[0]).unwrap().1.clone()
        };
        Regex::new(&pattern).unwrap().replace_all(text, replacement).into_owned()
    }
}

/// Returns the first and the last lines of a message, each of limited length.
fn shorten(message: &str) -> String {
    let lines = message.lines().filter(|line| !line.trim().is_empty());
    let mut lines: Vec<String> =
        lines.map(|line| line.chars().take(MAX_LINE_CHARS).collect()).collect();

    if lines.len() > HEAD_LINES + TAIL_LINES {
        lines.splice(HEAD_LINES..lines.len() - TAIL_LINES, ["…".to_owned()]);
    }
    lines.join("\n")
}

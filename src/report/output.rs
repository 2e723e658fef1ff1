//! Writes to standard output and standard error. Start with [`print_data`] and [`print_message`].
//!
//! A failed write to standard output is remembered and reported by [`finish_output`]. Progress bars
//! are cleared before any write.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;

use super::monitor;

/// The process-wide state of standard output.
struct StdoutState {
    /// In JSON mode, the last document. It is held back because an error may still have to be
    /// merged into it.
    buffered: Option<String>,
    json_mode: bool,
    /// Whether an operation has begun in JSON mode and has not printed anything yet.
    document_required: bool,
    /// The lines of a dry run that has no structured plan.
    described_steps: Vec<String>,
    first_error: Option<io::Error>,
}

static STDOUT_STATE: Mutex<StdoutState> = Mutex::new(StdoutState {
    buffered: None,
    json_mode: false,
    document_required: false,
    described_steps: Vec::new(),
    first_error: None,
});

/// Clears the progress bars and locks the state of standard output.
fn lock_stdout_state() -> MutexGuard<'static, StdoutState> {
    monitor::clear_progress_bars();
    STDOUT_STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StdoutState {
    /// Writes and flushes `bytes`, and returns whether that succeeded. The first error is
    /// remembered.
    fn write(&mut self, bytes: &[u8]) -> bool {
        self.document_required = false;
        let mut stdout = io::stdout().lock();
        let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
        let succeeded = written.is_ok();
        if let Err(error) = written {
            self.first_error.get_or_insert(error);
        }
        succeeded
    }

    /// Writes the buffered document, if there is one.
    fn write_buffered(&mut self) {
        if let Some(text) = self.buffered.take() {
            self.write(text.as_bytes());
        }
    }

    /// Merges the command's final error into the buffered document. Without an error, supplies `{}`
    /// if an operation has produced no document.
    fn complete_document(&mut self, error: Option<Value>) {
        if !self.described_steps.is_empty() {
            self.buffered = Some(merge_into_document(
                self.buffered.take(),
                "would_do",
                std::mem::take(&mut self.described_steps).into(),
            ));
        }
        if let Some(error) = error {
            self.buffered = Some(merge_into_document(self.buffered.take(), "error", error));
        } else if self.document_required && self.buffered.is_none() {
            self.buffered = Some("{}\n".to_owned());
        }
    }
}

/// Makes [`print_data`] hold back its last text until [`finish_output`], so that a command's error
/// becomes part of the same JSON document.
pub fn enable_json_mode() {
    lock_stdout_state().json_mode = true;
}

/// Marks the start of an operation. In JSON mode it guarantees that a document is printed, even if
/// there is nothing to do.
pub fn require_json_document() {
    let mut state = lock_stdout_state();
    state.document_required = state.json_mode;
}

/// Prints a line or a block of text on standard output, with a final newline. In JSON mode it is
/// held back until the next output or the end of the command.
pub fn print_data(text: &str) {
    let mut state = lock_stdout_state();
    state.write_buffered();
    let text = if text.ends_with('\n') { text.to_owned() } else { format!("{text}\n") };
    if state.json_mode {
        state.buffered = Some(text);
    } else {
        state.write(text.as_bytes());
    }
}

/// Prints text that has no JSON form: on standard output normally, but on standard error in JSON
/// mode.
pub fn print_human_text(text: &str) {
    let json_mode = lock_stdout_state().json_mode;
    if json_mode { print_message(text) } else { print_data(text) }
}

/// Adds the lines of `text` to the field `would_do` of the JSON document. A dry run calls this for
/// whatever it describes only in words.
pub fn record_planned_steps(text: &str) {
    let mut state = lock_stdout_state();
    if state.json_mode {
        state
            .described_steps
            .extend(text.lines().filter(|line| !line.is_empty()).map(str::to_owned));
    }
}

/// Prints what a dry run would do, and records it for the JSON document.
pub fn print_planned_steps(text: &str) {
    record_planned_steps(text);
    print_human_text(text);
}

/// Prints an indented JSON document on standard output.
pub fn print_json(document: &Value) {
    print_data(&format!("{document:#}"));
}

/// Writes part of a longer output to standard output immediately. Returns `false` if the write
/// failed, as when the reader has closed the pipe.
pub fn stream_text(text: &str) -> bool {
    stream_bytes(text.as_bytes())
}

/// Writes raw bytes to standard output immediately. Returns `false` if the write failed, as when
/// the reader has closed the pipe.
pub fn stream_bytes(bytes: &[u8]) -> bool {
    let mut state = lock_stdout_state();
    state.write_buffered();
    state.write(bytes)
}

/// Prints the held-back JSON document, merged with the `error` with which the command ended.
///
/// # Errors
/// Fails if this or any earlier write failed, for example on a full disk. A closed pipe is not an
/// error, since its reader has all it wanted.
pub fn finish_output(error: Option<Value>) -> io::Result<()> {
    let mut state = lock_stdout_state();
    state.complete_document(error);
    state.write_buffered();
    match state.first_error.take() {
        Some(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Returns the JSON `document` with `value` under `key`, unless it has that key already.
///
/// An array is returned unchanged, because programs expect the same keys in each of its entries.
/// Any other text is followed by the value as a separate document.
fn merge_into_document(document: Option<String>, key: &str, value: Value) -> String {
    let own_document = |value: Value| format!("{:#}\n", serde_json::json!({ key: value }));
    let Some(text) = document else { return own_document(value) };
    match serde_json::from_str(&text) {
        Ok(Value::Object(mut keys)) => {
            keys.entry(key).or_insert(value);
            format!("{:#}\n", Value::Object(keys))
        }
        Ok(Value::Array(_)) => text,
        _ => text + &own_document(value),
    }
}

/// Prints a message for the operator on standard error. Control characters other than newlines,
/// tabs and colour sequences are replaced.
pub fn print_message(text: &str) {
    monitor::clear_progress_bars();
    let mut err = io::stderr().lock();
    let _ = err.write_all(format!("{}\n", super::format::sanitize_keeping_colors(text)).as_bytes());
}

/// Forwards the standard error of a command on a node to the local standard error, unchanged.
pub fn print_raw_stderr(bytes: &[u8]) {
    monitor::clear_progress_bars();
    let _ = io::stderr().lock().write_all(bytes);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn error_is_merged_into_the_json_document() {
        let with = |document: Option<&str>| {
            serde_json::from_str::<Value>(&merge_into_document(
                document.map(str::to_owned),
                "error",
                json!({"kind": "refused"}),
            ))
        };
        assert_eq!(with(None).unwrap(), json!({"error": {"kind": "refused"}}));
        assert_eq!(
            with(Some("{\"run\": 1}\n")).unwrap(),
            json!({"run": 1, "error": {"kind": "refused"}})
        );
        assert_eq!(with(Some("{\"error\": \"own\"}\n")).unwrap(), json!({"error": "own"}));
        assert_eq!(with(Some("[1]\n")).unwrap(), json!([1]));
        assert!(
            merge_into_document(Some("text\n".to_owned()), "error", json!(1))
                .starts_with("text\n{")
        );
    }

    #[test]
    fn operation_without_output_prints_an_empty_document() {
        let last = |held: Option<&str>, owes| {
            let mut state = StdoutState {
                buffered: held.map(str::to_owned),
                json_mode: true,
                document_required: owes,
                described_steps: Vec::new(),
                first_error: None,
            };
            state.complete_document(None);
            state.buffered
        };
        assert_eq!(last(None, true).as_deref(), Some("{}\n"));
        assert_eq!(last(Some("[]\n"), true).as_deref(), Some("[]\n"));
        assert_eq!(last(None, false), None);
    }
}

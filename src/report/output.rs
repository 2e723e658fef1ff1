//! Writes to standard output and standard error. Start with [`print_data`] and [`print_message`].
//!
//! A failed write to standard output is remembered and reported by [`finish_output`]. Progress bars
//! are cleared before any write.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::{Map, Value, json};

use super::monitor;

/// The field `format` of JSON documents. It increases when a field is removed or changes its
/// meaning.
pub const JSON_FORMAT_VERSION: u32 = 1;

/// The process-wide state of standard output.
struct StdoutState {
    json_mode: bool,
    /// In JSON mode, the last document. It is held back because the next two fields and an error
    /// may still have to be added to it.
    document: Option<Value>,
    /// In JSON mode, the output that has no structured form.
    text: String,
    /// The lines of a dry run that has no structured plan.
    described_steps: Vec<String>,
    /// Whether a document must be printed even if the command has nothing to say.
    is_document_due: bool,
    first_error: Option<io::Error>,
}

static STDOUT_STATE: Mutex<StdoutState> = Mutex::new(StdoutState::new());

/// Clears the progress bars and locks the state of standard output.
fn lock_stdout_state() -> MutexGuard<'static, StdoutState> {
    monitor::clear_progress_bars();
    STDOUT_STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StdoutState {
    const fn new() -> Self {
        Self {
            json_mode: false,
            document: None,
            text: String::new(),
            described_steps: Vec::new(),
            is_document_due: false,
            first_error: None,
        }
    }

    /// Writes and flushes `bytes`, and returns whether that succeeded. The first error is
    /// remembered.
    fn write(&mut self, bytes: &[u8]) -> bool {
        self.is_document_due = false;
        let mut stdout = io::stdout().lock();
        let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
        let succeeded = written.is_ok();
        if let Err(error) = written {
            self.first_error.get_or_insert(error);
        }
        succeeded
    }

    /// Writes the held-back document, if there is one.
    fn write_document(&mut self) {
        if let Some(document) = self.document.take() {
            self.write(format!("{:#}\n", with_format_version(document)).as_bytes());
        }
    }

    /// Adds the collected text, the steps of a dry run and the command's final error to the
    /// document, or makes one of them.
    ///
    /// An array stays unchanged, because programs expect the same keys in each of its entries.
    fn complete_document(&mut self, error: Option<Value>) {
        let mut additions = Map::new();
        if !self.text.is_empty() {
            additions.insert("text".to_owned(), std::mem::take(&mut self.text).into());
        }
        if !self.described_steps.is_empty() {
            additions
                .insert("would_do".to_owned(), std::mem::take(&mut self.described_steps).into());
        }
        additions.extend(error.map(|error| ("error".to_owned(), error)));

        if additions.is_empty() && !self.is_document_due {
            return;
        }
        if let Value::Object(fields) = self.document.get_or_insert_with(|| json!({})) {
            for (key, value) in additions {
                fields.entry(key).or_insert(value);
            }
        }
    }
}

/// Gives an object the field `format`, as its first one, unless it has that field already.
fn with_format_version(mut document: Value) -> Value {
    if let Value::Object(fields) = &mut document
        && !fields.contains_key("format")
    {
        fields.shift_insert(0, "format".to_owned(), JSON_FORMAT_VERSION.into());
    }
    document
}

/// Makes the output of the command one JSON document, which [`finish_output`] completes and prints.
pub fn enable_json_mode() {
    let mut state = lock_stdout_state();
    state.json_mode = true;
    state.is_document_due = true;
}

/// Prevents an empty document in JSON mode, for a command whose output goes to a file or comes from
/// another program.
pub fn omit_empty_json_document() {
    lock_stdout_state().is_document_due = false;
}

/// Discards the held-back document if it is an array, which has no place for an error.
pub fn discard_json_array() {
    lock_stdout_state().document.take_if(|document| document.is_array());
}

/// Prints a line or a block of text on standard output, with a final newline. In JSON mode it is
/// added to the field `text` of the document.
pub fn print_data(text: &str) {
    let mut state = lock_stdout_state();
    let text = if text.ends_with('\n') { text.to_owned() } else { format!("{text}\n") };
    if state.json_mode {
        state.text += &text;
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

/// Prints an indented JSON document on standard output. It is held back until the next output or
/// the end of the command.
pub fn print_json(document: &Value) {
    let mut state = lock_stdout_state();
    state.write_document();
    state.document = Some(document.clone());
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
    state.write_document();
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
    state.write_document();
    match state.first_error.take() {
        Some(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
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
    use super::*;

    fn complete(mut state: StdoutState, error: Option<Value>) -> Option<Value> {
        state.complete_document(error);
        state.document.map(with_format_version)
    }

    #[test]
    fn error_is_merged_into_the_json_document() {
        let error = json!({"kind": "refused"});
        for (document, expected) in [
            (None, json!({"format": 1, "error": error})),
            (Some(json!({"run": 1})), json!({"format": 1, "run": 1, "error": error})),
            (Some(json!({"error": "own"})), json!({"format": 1, "error": "own"})),
            (Some(json!([1])), json!([1])),
        ] {
            let state = StdoutState { document, ..StdoutState::new() };
            assert_eq!(complete(state, Some(error.clone())), Some(expected));
        }
    }

    #[test]
    fn command_without_output_prints_an_empty_document() {
        let due = |document| StdoutState { document, is_document_due: true, ..StdoutState::new() };
        assert_eq!(complete(due(None), None), Some(json!({"format": 1})));
        assert_eq!(complete(due(Some(json!([]))), None), Some(json!([])));
        assert_eq!(complete(StdoutState::new(), None), None);
    }

    #[test]
    fn text_becomes_a_field_of_the_document() {
        let state = StdoutState { text: "ok\n".to_owned(), ..StdoutState::new() };
        assert_eq!(complete(state, None), Some(json!({"format": 1, "text": "ok\n"})));
    }
}

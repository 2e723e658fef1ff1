//! The prompt for settings that cannot be discovered.

use std::io::BufRead;

use crate::error::{Error, Result};
use crate::report;

/// Prompts the operator for one line. Returns `default` if the reply is empty or `interactive` is
/// false, and `None` if `default` is empty too.
pub fn prompt_with_default(
    interactive: bool,
    prompt: &str,
    default: &str,
) -> Result<Option<String>> {
    let mut line = String::new();
    if interactive {
        report::print_message(&format!(
            "{prompt} [{}]:",
            if default.is_empty() { "none" } else { default }
        ));
        std::io::stdin()
            .lock()
            .read_line(&mut line)
            .map_err(|e| Error::failed(format!("cannot read the answer: {e}")))?;
    }
    let reply = if line.trim().is_empty() { default } else { line.trim() };
    Ok((!reply.is_empty()).then(|| reply.to_owned()))
}

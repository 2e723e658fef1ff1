//! Shows long texts through the operator's pager. The entry point is [`show_in_pager`].

use std::io::{IsTerminal, Write};
use std::process::{Command, Stdio};

/// Shows `text` in `$PAGER` (by default `less`) if standard output is a terminal that is too short
/// for it. Returns `false` if the caller has to print it instead.
pub fn show_in_pager(text: &str) -> bool {
    let stdout = std::io::stdout();
    let rows = rustix::termios::tcgetwinsize(&stdout).map_or(0, |size| usize::from(size.ws_row));
    if !stdout.is_terminal() || rows == 0 || text.lines().count() < rows {
        return false;
    }

    let pager = std::env::var("PAGER")
        .ok()
        .filter(|pager| !pager.trim().is_empty())
        .unwrap_or_else(|| "less".to_owned());
    if pager.trim() == "cat" {
        return false;
    }

    let mut command = Command::new("sh");
    command.args(["-c", &pager]).stdin(Stdio::piped());
    // Pass colours through and leave the text on the screen afterwards. git sets the same options.
    if std::env::var_os("LESS").is_none() {
        command.env("LESS", "FRX");
    }

    let Ok(mut child) = command.spawn() else { return false };
    // The write fails if the operator quits the pager early, which is not an error.
    let _ = child.stdin.take().map(|mut input| input.write_all(text.as_bytes()));

    // The shell exits with 127 if the pager does not exist.
    child.wait().is_ok_and(|status| status.code() != Some(127))
}

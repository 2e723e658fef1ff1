//! Runs a command through a login shell of any kind, whose startup files may print greetings. The
//! entry points are [`OutputMarkers`] and [`wrap_for_login_shell`].
//!
//! The command line starts `sh` in a syntax that every shell parses alike. A marker on both outputs
//! shows where the command's own output begins. Another marker on standard error carries the exit
//! status, because libssh2 reads a missing exit status as 0, and sshd sends none when it closes an
//! idle channel (`ChannelTimeout`, sshd_config(5)).

use std::fmt::Write as _;

use crate::{CommandExit, local, shell};

/// The length at which a word of the command line is split. Old versions of csh accept no words
/// longer than 1,024 bytes.
const MAX_WORD_LENGTH: usize = 900;
/// The longest command line that is sent directly. libssh2 rejects packets of 34,744 bytes without
/// explanation (transport.c, `MAX_SSH_PACKET_LEN` less 256), and sshd passes the line to the login
/// shell as one argument.
const MAX_COMMAND_LINE_LENGTH: usize = 32_000;
/// The number of bytes that are retained of what a login shell prints before the command.
const MAX_GREETING_LENGTH: usize = 64 * 1024;
/// Shell code that puts the standard directories first in `PATH`, and unsets variables that change
/// the output or the parsing of programs.
///
/// `SHLVL` is raised because a bash that sshd started reads .bashrc, even for a script, unless it
/// appears to be nested (shell.c, `SSH_SOURCE_BASHRC`).
const ENVIRONMENT_SETUP: &str = "umask 022; unset BASH_ENV ENV CDPATH GREP_OPTIONS GREP_COLORS \
                                 POSIXLY_CORRECT BLOCKSIZE BLOCK_SIZE DF_BLOCK_SIZE DU_BLOCK_SIZE \
                                 LS_BLOCK_SIZE TIME_STYLE QUOTING_STYLE TMOUT SYSTEMD_PAGER \
                                 SYSTEMD_COLORS; \
                                 PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH \
                                 LC_ALL=C SHLVL=2; export PATH LC_ALL SHLVL";

/// The random markers that delimit the output of commands on one connection. Their full text
/// appears in no command, so a shell that traces its commands cannot produce them by accident.
#[derive(Clone)]
pub(super) struct OutputMarkers(String);

impl OutputMarkers {
    /// Creates markers with a new random token.
    pub fn new() -> Self {
        Self(format!("{:016x}", rand::random::<u64>()))
    }

    /// Returns the line that precedes a command's own output.
    fn begin_marker(&self) -> String {
        format!("mfsctl-{}-begins\n", self.0)
    }

    /// Returns the text that precedes the exit status on standard error.
    fn end_marker(&self) -> String {
        format!("mfsctl-{}-ends ", self.0)
    }

    /// Returns an `sh` script that prints the begin marker, runs its arguments, and prints the end
    /// marker with their exit status.
    pub fn script_with_exit_marker(&self) -> String {
        let marker = &self.0;
        // The shell's own message about a killed command is discarded, because it is not the
        // command's output.
        format!(
            "{ENVIRONMENT_SETUP}; printf 'mfsctl-%s-begins\\n' {marker}; printf \
             'mfsctl-%s-begins\\n' {marker} >&2; exec 3>&2 2>/dev/null; (exec \"$@\" 2>&3 3>&-); \
             s=$?; printf 'mfsctl-%s-ends %s\\n' {marker} $s >&3; exit $s"
        )
    }

    /// Returns an `sh` script that prints the begin marker and then replaces itself with its
    /// arguments. No end marker is printed.
    pub fn script_with_exec(&self) -> String {
        let marker = &self.0;
        format!(
            "{ENVIRONMENT_SETUP}; printf 'mfsctl-%s-begins\\n' {marker}; printf \
             'mfsctl-%s-begins\\n' {marker} >&2; exec \"$@\""
        )
    }

    /// Removes the last end marker from `stderr` and returns the exit status in it, or `None` if
    /// there is no such marker.
    pub fn take_exit_status(&self, stderr: &mut Vec<u8>) -> Option<CommandExit> {
        let marker = self.end_marker().into_bytes();
        let at = stderr.windows(marker.len()).rposition(|w| w == marker)?;
        let rest = stderr.get(at + marker.len()..)?;
        let length = rest.iter().position(|b| *b == b'\n')?;
        let status: i32 = std::str::from_utf8(rest.get(..length)?).ok()?.parse().ok()?;
        stderr.drain(at..=at + marker.len() + length);
        // A shell reports a killed command as 128 plus the signal number (POSIX, 2.8.2).
        Some(
            status
                .checked_sub(128)
                .and_then(local::signal_name)
                .map_or(CommandExit::Code(status), |name| CommandExit::Signal(name.to_owned())),
        )
    }
}

/// Splits one output stream of a command at the begin marker, into the login shell's greeting and
/// the command's own output.
pub(super) struct OutputReader {
    marker: Vec<u8>,
    /// The end of what the login shell printed before the marker.
    pub greeting: Vec<u8>,
    pub saw_marker: bool,
}

impl OutputReader {
    pub fn new(markers: &OutputMarkers) -> Self {
        Self {
            marker: markers.begin_marker().into_bytes(),
            greeting: Vec::new(),
            saw_marker: false,
        }
    }

    /// Consumes received bytes, and appends those that follow the begin marker to `output`.
    pub fn feed(&mut self, bytes: &[u8], output: &mut Vec<u8>) {
        if self.saw_marker {
            output.extend_from_slice(bytes);
            return;
        }

        let from = self.greeting.len().saturating_sub(self.marker.len());
        self.greeting.extend_from_slice(bytes);
        let found = self
            .greeting
            .get(from..)
            .and_then(|new| new.windows(self.marker.len()).position(|w| w == self.marker));
        if let Some(at) = found {
            output.extend(self.greeting.drain(from + at..).skip(self.marker.len()));
            self.saw_marker = true;
        }

        let over = self.greeting.len().saturating_sub(MAX_GREETING_LENGTH);
        self.greeting.drain(..over);
    }
}

/// Returns the command line that makes any login shell run `script` with `sh`, and the bytes for
/// its standard input. A script that is too long for the command line is sent ahead of `input`.
pub(super) fn wrap_for_login_shell(script: &str, input: Vec<u8>) -> (String, Vec<u8>) {
    let line = encode_portable_command_line(script);
    if line.len() <= MAX_COMMAND_LINE_LENGTH {
        return (line, input);
    }
    (
        format!("exec /bin/sh -c 'eval \"$(head -c {})\"'", script.len()),
        [script.as_bytes(), &input].concat(),
    )
}

/// Encodes `script` as a command line that runs it with `sh` and that every login shell parses
/// alike.
///
/// Quotes, backslashes, `!` and newlines are escaped in octal, because shells differ in how they
/// treat them inside single quotes. So are non-ASCII bytes, some of which fish interprets in its
/// own way.
fn encode_portable_command_line(script: &str) -> String {
    let mut line = "exec /bin/sh -c 'eval \"$(printf %b \"$@\")\"' sh '".to_owned();
    let mut length = 0;
    for byte in script.bytes() {
        if length >= MAX_WORD_LENGTH {
            line.push_str("' '");
            length = 0;
        }
        if matches!(byte, b' '..=b'~') && !matches!(byte, b'\'' | b'\\' | b'!') {
            line.push(char::from(byte));
            length += 1;
        } else {
            let _ = write!(line, "\\0{byte:03o}");
            length += 5;
        }
    }

    line.push('\'');
    line
}

/// Returns a script that sets the positional parameters to `argv` and then runs `wrapper`, which is
/// one of the scripts of [`OutputMarkers`].
pub(super) fn script_with_arguments(wrapper: &str, argv: &[&str]) -> String {
    format!("set -- {}; {wrapper}", shell::shell_join(argv))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Feeds `pieces` to a new reader, and returns the command's own output and the reader.
    fn feed_pieces(markers: &OutputMarkers, pieces: &[&[u8]]) -> (Vec<u8>, OutputReader) {
        let mut reader = OutputReader::new(markers);
        let mut command_output = Vec::new();
        for piece in pieces {
            reader.feed(piece, &mut command_output);
        }
        (command_output, reader)
    }

    #[test]
    fn greeting_is_skipped_wherever_the_input_is_split() {
        let markers = OutputMarkers::new();
        let whole =
            [b"Welcome to \xffweb1\n$ ", markers.begin_marker().as_bytes(), b"answer\n"].concat();
        for at in 0..whole.len() {
            let (command_output, reader) = feed_pieces(&markers, &[&whole[..at], &whole[at..]]);
            assert_eq!(
                (command_output.as_slice(), reader.greeting.as_slice()),
                (&b"answer\n"[..], &b"Welcome to \xffweb1\n$ "[..]),
                "{at}"
            );
        }

        let (command_output, reader) =
            feed_pieces(&markers, &[&[b'x'; 3 * MAX_GREETING_LENGTH], b"end"]);
        assert!(
            command_output.is_empty()
                && !reader.saw_marker
                && reader.greeting.len() == MAX_GREETING_LENGTH
                && reader.greeting.ends_with(b"xend")
        );
    }

    #[test]
    fn end_marker_carries_exit_codes_and_signals() {
        let markers = OutputMarkers::new();
        for (command, exit) in [
            ("exit 0", CommandExit::Code(0)),
            ("exit 255", CommandExit::Code(255)),
            ("kill -9 $$", CommandExit::Signal("KILL".into())),
        ] {
            let script = script_with_arguments(
                &markers.script_with_exit_marker(),
                &["sh", "-c", &format!("printf err >&2; {command}")],
            );
            // A shell that traces its commands does not produce a marker by accident.
            let out = Command::new("sh").args(["-vxc", &script]).output().unwrap();
            let (mut command_output, _) = feed_pieces(&markers, &[&out.stderr]);
            assert_eq!(markers.take_exit_status(&mut command_output), Some(exit));
            assert!(
                String::from_utf8_lossy(&command_output).contains("err")
                    && markers.take_exit_status(&mut command_output).is_none(),
                "{command_output:?}"
            );
        }
    }

    proptest::proptest! {
        #![proptest_config(proptest::prelude::ProptestConfig::with_cases(24))]
        #[test]
        fn every_shell_passes_the_same_arguments(
            word in "([ -~]|[^\0]|\n|'|!){0,60}",
            again in 1_usize..40,
        ) {
            let word = word.repeat(again);
            let command = format!("printf %s {}", shell::shell_quote(&word));
            let (line, input) = wrap_for_login_shell(&command, Vec::new());
            for name in ["sh", "bash", "zsh", "fish", "tcsh", "bsd-csh", "busybox"] {
                let is_installed = which::which(name).is_ok();
                proptest::prop_assert!(is_installed, "{} is missing: run scripts/setup", name);
                let mut login = Command::new(name);
                if name == "busybox" {
                    login.arg("sh");
                }
                let mut child = login.arg("-c").arg(&line)
                    .stdin(std::process::Stdio::piped())
                    .stdout(std::process::Stdio::piped())
                    .spawn()
                    .unwrap();
                std::io::Write::write_all(&mut child.stdin.take().unwrap(), &input).unwrap();
                let out = child.wait_with_output().unwrap().stdout;
                proptest::prop_assert_eq!(String::from_utf8_lossy(&out), word.as_str(), "{}", name);
            }
        }
    }
}

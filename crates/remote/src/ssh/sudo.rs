//! Runs commands as root when the login user is not root. The entry point is
//! [`RootAccess::wrap_command`].
//!
//! The method is detected once per connection. Every command is then wrapped accordingly, so that
//! it needs no further round trip. A password goes to sudo's standard input and never into an
//! argument. sudo may not need the password after all, in which case it would become the command's
//! input. Root's shell therefore first discards all input up to a marker line.

use std::time::Duration;

use super::login_shell::{self, OutputMarkers};
use crate::{CommandRequest, SudoFailure, shell};

/// The line that precedes the command's own input.
const INPUT_MARKER: &str = "mfsctl-input-begins";
/// Shell code that discards input up to the marker. POSIX requires `read` to consume it byte by
/// byte.
const SKIP_TO_MARKER_SCRIPT: &str = "line=; until [ \"$line\" = mfsctl-input-begins ]; do IFS= \
                                     read -r line || exit 125; done";
/// A script that prints one word for how root can be obtained. `$1` is [`EXEC_TEST_SCRIPT`]. `-k`
/// ignores cached credentials, because a password that was just entered on the node is valid for
/// only a few minutes.
const PROBE_SCRIPT: &str = "[ \"$(id -u)\" = 0 ] && echo root && exit; command -v sudo >/dev/null \
                            || { echo missing; exit; }; if sudo -k -n -- sh -c \"$1\"; then echo \
                            free; else echo asks; fi";
/// The test that root's shell runs. With `noexec` (sudoers(5)), the shell starts but cannot run any
/// program.
const EXEC_TEST_SCRIPT: &str = "sh -c true || { echo mfsctl-noexec >&2; exit 1; }";
/// The line that the test prints under `noexec`. It must be matched as a whole line, because a
/// refusing sudo quotes the whole command.
const NOEXEC_MARKER: &str = "mfsctl-noexec";

/// The timeout for detecting how root is obtained. A sudo that consults a directory service can be
/// slow.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// How commands obtain root privileges on a connection.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum RootAccess {
    /// The login user is root.
    RootLogin,
    /// sudo needs no password.
    PasswordlessSudo,
    /// sudo needs this password.
    SudoWithPassword(String),
}

/// Returns the request that detects how root can be obtained. It must be run as the login user.
pub(super) fn root_access_probe() -> CommandRequest {
    CommandRequest::new(["sh", "-c", PROBE_SCRIPT, "sh", EXEC_TEST_SCRIPT])
        .with_timeout(PROBE_TIMEOUT)
}

/// Returns a request that tests whether sudo accepts `password`. Nothing follows the password on
/// its input, because sudo would take another line as the next attempt.
pub(super) fn password_check_request(password: &str) -> CommandRequest {
    let argv = ["sudo", "-k", "-S", "-p", "", "--", "sh", "-c", EXEC_TEST_SCRIPT];
    CommandRequest {
        stdin: format!("{password}\n").into_bytes(),
        ..CommandRequest::new(argv).with_timeout(PROBE_TIMEOUT)
    }
}

/// Parses the output of [`root_access_probe`]. Returns `None` if sudo requires a password, and an
/// error with the reason if root cannot be obtained.
pub(super) fn parse_root_access_probe(
    stdout: &str,
    stderr: &str,
) -> Result<Option<RootAccess>, SudoFailure> {
    match stdout.trim() {
        "root" => Ok(Some(RootAccess::RootLogin)),
        "free" => Ok(Some(RootAccess::PasswordlessSudo)),
        "missing" => Err(SudoFailure::NotInstalled),
        "asks" => parse_sudo_refusal(stderr).map_or(Ok(None), Err),
        other => Err(SudoFailure::BrokenShell(last_line(&format!("{other}\n{stderr}")))),
    }
}

/// Returns the failure if `stderr` shows that sudo refuses regardless of the password.
///
/// Anything else yields `None` and is treated as a request for a password, because each
/// implementation of sudo has its own messages.
pub(super) fn parse_sudo_refusal(stderr: &str) -> Option<SudoFailure> {
    let contains = |part: &str| stderr.contains(part);
    if stderr.lines().any(|line| line.trim() == NOEXEC_MARKER) {
        return Some(SudoFailure::NoExec);
    }
    if contains("must have a tty")
        || contains("no tty present and no askpass") && !contains("password")
    {
        return Some(SudoFailure::RequiresTerminal(last_line(stderr)));
    }
    // "I'm sorry x. I'm afraid I can't do that" is sudo-rs.
    let denied = contains("not in the sudoers")
        || contains("is not allowed to")
        || contains("may not run sudo")
        || contains("afraid I can't do that");
    denied.then(|| SudoFailure::Denied(last_line(stderr)))
}

/// Returns whether sudo's `stderr` reports a wrong password. sudo also fails when there is no
/// memory for a process, which implies nothing about the password.
pub(super) fn is_wrong_password(stderr: &str) -> bool {
    stderr.contains("try again") || stderr.contains("incorrect")
}

/// Returns the last nonblank line of sudo's output, or a note that there was none.
fn last_line(text: &str) -> String {
    text.lines()
        .map(str::trim)
        .rfind(|line| !line.is_empty())
        .unwrap_or("sudo printed nothing")
        .to_owned()
}

impl RootAccess {
    /// Returns the command line for the login shell that runs `argv` as root, and the complete
    /// input for it, including any sudo password.
    ///
    /// With `timeout_seconds`, the command is terminated after that time and reports its exit
    /// status in a marker. Without it, the command may run as long as the connection, and reports
    /// no status.
    pub fn wrap_command(
        &self,
        markers: &OutputMarkers,
        argv: &[String],
        timeout_seconds: Option<u64>,
        stdin: &[u8],
    ) -> (String, Vec<u8>) {
        let limit = timeout_seconds.map(|s| s.to_string());
        let mut command: Vec<&str> =
            limit.iter().flat_map(|limit| ["timeout", "-k", "5", limit]).collect();
        command.extend(argv.iter().map(String::as_str));

        let wrapper = if timeout_seconds.is_some() {
            markers.script_with_exit_marker()
        } else {
            markers.script_with_exec()
        };
        let sudo = |options: &[&str], wrapper: &str| {
            let line: [&[&str]; 4] =
                [&["sudo"], options, &["--", "sh", "-c", wrapper, "sh"], &command];
            // `LC_ALL=C` makes sudo print the English messages that this module matches.
            format!("LC_ALL=C; export LC_ALL; exec {}", shell::shell_join(&line.concat()))
        };

        let script = match self {
            Self::RootLogin => login_shell::script_with_arguments(&wrapper, &command),
            Self::PasswordlessSudo => sudo(&["-n"], &wrapper),
            // -k: without it sudo would sometimes not read the password.
            Self::SudoWithPassword(_) => {
                sudo(&["-k", "-S", "-p", ""], &format!("{SKIP_TO_MARKER_SCRIPT}; {wrapper}"))
            }
        };
        let input = match self {
            Self::RootLogin | Self::PasswordlessSudo => stdin.to_vec(),
            Self::SudoWithPassword(password) => {
                [password.as_bytes(), b"\n", INPUT_MARKER.as_bytes(), b"\n", stdin].concat()
            }
        };
        login_shell::wrap_for_login_shell(&script, input)
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn password_is_never_an_argument() {
        let root = RootAccess::SudoWithPassword("geheim".into());
        let (line, input) =
            root.wrap_command(&OutputMarkers::new(), &["id".into()], Some(60), b"data");
        assert!(!line.contains("geheim") && line.contains("timeout -k 5 60 id"), "{line}");
        assert_eq!(input, b"geheim\nmfsctl-input-begins\ndata");
        assert!(
            SKIP_TO_MARKER_SCRIPT.contains(INPUT_MARKER)
                && !format!("{:?}", password_check_request("geheim")).contains("geheim")
        );
    }

    #[test]
    fn input_before_the_marker_never_reaches_the_command() {
        for before in ["", "geheim\n", "geheim\nmore\n"] {
            let script = format!("{SKIP_TO_MARKER_SCRIPT}; exec cat");
            let mut child = Command::new("sh")
                .args(["-c", &script])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let text = format!("{before}{INPUT_MARKER}\nline\\one\n\ntail");
            std::io::Write::write_all(&mut child.stdin.take().unwrap(), text.as_bytes()).unwrap();
            assert_eq!(child.wait_with_output().unwrap().stdout, b"line\\one\n\ntail");
        }
    }

    #[test]
    fn noexec_shell_is_detected() {
        let try_with = |path: &str| {
            Command::new("/bin/sh")
                .args(["-c", EXEC_TEST_SCRIPT])
                .env("PATH", path)
                .output()
                .unwrap()
        };
        assert!(try_with("/usr/bin:/bin").status.success());

        let none = try_with("/nowhere");
        assert!(
            !none.status.success()
                && parse_sudo_refusal(&String::from_utf8_lossy(&none.stderr))
                    == Some(SudoFailure::NoExec)
        );

        let quoted = format!(
            "Sorry, user x is not allowed to execute '/bin/sh -c {EXEC_TEST_SCRIPT}' as root on \
             y.\n"
        );
        assert_eq!(
            parse_sudo_refusal(&quoted),
            Some(SudoFailure::Denied(quoted.trim().to_owned()))
        );
    }

    #[test]
    fn sudo_messages_are_classified() {
        assert!(parse_root_access_probe("root\n", "") == Ok(Some(RootAccess::RootLogin)));
        assert!(
            parse_root_access_probe("free\n", "sudo: unable to resolve host x\n")
                == Ok(Some(RootAccess::PasswordlessSudo))
        );

        for asks in
            ["sudo: a password is required\n", "sudo: interactive authentication is required\n"]
        {
            assert!(parse_root_access_probe("asks\n", asks) == Ok(None), "{asks}");
        }
        for (stdout, stderr, reason) in [
            ("asks\n", "sudo: sorry, you must have a tty to run sudo\n", "requiretty"),
            ("asks\n", "mfsctl-noexec\n", "noexec"),
            ("missing\n", "", "not installed"),
            ("", "This account is currently not available.\n", "not available"),
        ] {
            assert!(
                parse_root_access_probe(stdout, stderr)
                    .is_err_and(|why| why.to_string().contains(reason)),
                "{reason}"
            );
        }

        let wrong = "Sorry, try again.\nsudo: no password was provided\n";
        assert!(
            parse_sudo_refusal(wrong).is_none()
                && is_wrong_password(wrong)
                && is_wrong_password("sudo: 1 incorrect password attempt\n")
        );
        assert!(!is_wrong_password("sudo: unable to fork: Cannot allocate memory\n"));
        assert_eq!(
            parse_sudo_refusal("x is not in the sudoers file.\n"),
            Some(SudoFailure::Denied("x is not in the sudoers file.".to_owned()))
        );
    }
}

//! Becoming root where the login is not.
//!
//! How is found out once per connection; then every command is wrapped so that it costs no
//! further round trip. A password goes to sudo's standard input, never into an argument. sudo
//! may find that it needs none after all, and the password would become the command's input:
//! so root's shell throws away all input up to a marker line first.

use std::time::Duration;

use super::answer::{self, Marks};
use crate::{Request, SudoFailure, shell};

/// The line before the command's own input.
const MARKER: &str = "mfsctl-input-begins";
/// Reads up to the marker, byte by byte as POSIX has `read` do.
const SKIP: &str = "line=; until [ \"$line\" = mfsctl-input-begins ]; do IFS= read -r line || exit 125; done";
/// Tells how root can be had: prints one word. -k: that somebody gave the password there just now opens sudo for minutes only.
/// `$1` is [`TRY`].
const PROBE: &str = "[ \"$(id -u)\" = 0 ] && echo root && exit; \
    command -v sudo >/dev/null || { echo missing; exit; }; \
    if sudo -k -n -- sh -c \"$1\"; then echo free; else echo asks; fi";
/// What root's shell tries. With `noexec` (sudoers(5)) it starts, but no program in it.
const TRY: &str = "sh -c true || { echo mfsctl-noexec >&2; exit 1; }";
/// The line that it prints then. A sudo that refuses quotes the whole command.
const NOEXEC: &str = "mfsctl-noexec";

/// Longest time to find out how root is had; a sudo that asks a directory service takes its time.
const LIMIT: Duration = Duration::from_secs(30);

/// How commands become root's.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Root {
    /// The login is root already.
    Login,
    /// sudo asks for nothing.
    Free,
    /// sudo wants this password.
    Password(String),
}

/// The probe, to be run as the login user.
pub(super) fn probe() -> Request {
    Request::new(["sh", "-c", PROBE, "sh", TRY]).within(LIMIT)
}

/// Asks sudo whether a password is right, and nothing after it: sudo would take a further line for the next attempt.
pub(super) fn trial(password: &str) -> Request {
    let argv = ["sudo", "-k", "-S", "-p", "", "--", "sh", "-c", TRY];
    Request { stdin: format!("{password}\n").into_bytes(), ..Request::new(argv).within(LIMIT) }
}

/// Reads the probe's answer: nothing where sudo asks for a password, an error where root cannot be had.
pub(super) fn read_probe(stdout: &str, stderr: &str) -> Result<Option<Root>, SudoFailure> {
    match stdout.trim() {
        "root" => Ok(Some(Root::Login)),
        "free" => Ok(Some(Root::Free)),
        "missing" => Err(SudoFailure::NotInstalled),
        "asks" => refusal(stderr).map_or(Ok(None), Err),
        other => Err(SudoFailure::BrokenShell(last_line(&format!("{other}\n{stderr}")))),
    }
}

/// Why sudo refuses whatever the password. All else counts as a wish for a password: there is more than one sudo,
/// each with words of its own.
pub(super) fn refusal(stderr: &str) -> Option<SudoFailure> {
    let says = |part: &str| stderr.contains(part);
    if stderr.lines().any(|line| line.trim() == NOEXEC) {
        return Some(SudoFailure::NoExec);
    }
    if says("must have a tty") || says("no tty present and no askpass") && !says("password") {
        return Some(SudoFailure::RequiresTerminal(last_line(stderr)));
    }
    // "I'm sorry x. I'm afraid I can't do that" is sudo-rs.
    let denied = says("not in the sudoers") || says("is not allowed to") || says("may not run sudo") || says("afraid I can't do that");
    denied.then(|| SudoFailure::Denied(last_line(stderr)))
}

/// Whether sudo says that the password was wrong. Without memory for a process it fails too, and says nothing of the password.
pub(super) fn is_wrong(stderr: &str) -> bool {
    stderr.contains("try again") || stderr.contains("incorrect")
}

fn last_line(text: &str) -> String {
    text.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or("sudo printed nothing").to_owned()
}

impl Root {
    /// The line for the login shell and the whole input. The command is ended after `seconds`; without them it runs as long as the
    /// connection, and nobody asks how it ended.
    pub fn carry(&self, marks: &Marks, argv: &[String], seconds: Option<u64>, stdin: &[u8]) -> (String, Vec<u8>) {
        let limit = seconds.map(|s| s.to_string());
        let mut words: Vec<&str> = limit.iter().flat_map(|limit| ["timeout", "-k", "5", limit]).collect();
        words.extend(argv.iter().map(String::as_str));
        let how = if seconds.is_some() { marks.between() } else { marks.after() };
        let sudo = |options: &[&str], how: &str| {
            let line: [&[&str]; 4] = [&["sudo"], options, &["--", "sh", "-c", how, "sh"], &words];
            // In the words that are looked for here.
            format!("LC_ALL=C; export LC_ALL; exec {}", shell::join(&line.concat()))
        };
        let script = match self {
            Self::Login => answer::here(&how, &words),
            Self::Free => sudo(&["-n"], &how),
            // -k: without it sudo would sometimes not read the password.
            Self::Password(_) => sudo(&["-k", "-S", "-p", ""], &format!("{SKIP}; {how}")),
        };
        let input = match self {
            Self::Login | Self::Free => stdin.to_vec(),
            Self::Password(password) => [password.as_bytes(), b"\n", MARKER.as_bytes(), b"\n", stdin].concat(),
        };
        answer::carried(&script, input)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn the_password_never_is_an_argument() {
        let root = Root::Password("geheim".into());
        let (line, input) = root.carry(&Marks::new(), &["id".into()], Some(60), b"data");
        assert!(!line.contains("geheim") && line.contains("timeout -k 5 60 id"), "{line}");
        assert_eq!(input, b"geheim\nmfsctl-input-begins\ndata");
        assert!(SKIP.contains(MARKER) && !format!("{:?}", trial("geheim")).contains("geheim"));
    }

    #[test]
    fn input_before_the_marker_never_reaches_the_command() {
        for before in ["", "geheim\n", "geheim\nmore\n"] {
            let script = format!("{SKIP}; exec cat");
            let mut child = Command::new("sh").args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            let text = format!("{before}{MARKER}\nline\\one\n\ntail");
            std::io::Write::write_all(&mut child.stdin.take().unwrap(), text.as_bytes()).unwrap();
            assert_eq!(child.wait_with_output().unwrap().stdout, b"line\\one\n\ntail");
        }
    }

    #[test]
    fn a_shell_that_starts_no_program_says_so() {
        let try_with = |path: &str| Command::new("/bin/sh").args(["-c", TRY]).env("PATH", path).output().unwrap();
        assert!(try_with("/usr/bin:/bin").status.success());
        let none = try_with("/nowhere");
        assert!(!none.status.success() && refusal(&String::from_utf8_lossy(&none.stderr)) == Some(SudoFailure::NoExec));
        let quoted = format!("Sorry, user x is not allowed to execute '/bin/sh -c {TRY}' as root on y.\n");
        assert_eq!(refusal(&quoted), Some(SudoFailure::Denied(quoted.trim().to_owned())));
    }

    #[test]
    fn sudos_words_are_told_apart() {
        assert!(read_probe("root\n", "") == Ok(Some(Root::Login)));
        assert!(read_probe("free\n", "sudo: unable to resolve host x\n") == Ok(Some(Root::Free)));
        for asks in ["sudo: a password is required\n", "sudo: interactive authentication is required\n"] {
            assert!(read_probe("asks\n", asks) == Ok(None), "{asks}");
        }
        for (printed, said, reason) in [
            ("asks\n", "sudo: sorry, you must have a tty to run sudo\n", "requiretty"),
            ("asks\n", "mfsctl-noexec\n", "noexec"),
            ("missing\n", "", "not installed"),
            ("", "This account is currently not available.\n", "not available"),
        ] {
            assert!(read_probe(printed, said).is_err_and(|why| why.to_string().contains(reason)), "{reason}");
        }
        let wrong = "Sorry, try again.\nsudo: no password was provided\n";
        assert!(refusal(wrong).is_none() && is_wrong(wrong) && is_wrong("sudo: 1 incorrect password attempt\n"));
        assert!(!is_wrong("sudo: unable to fork: Cannot allocate memory\n"));
        assert_eq!(refusal("x is not in the sudoers file.\n"), Some(SudoFailure::Denied("x is not in the sudoers file.".to_owned())));
    }
}

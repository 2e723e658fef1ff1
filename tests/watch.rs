//! Tests `status --watch` on a real terminal: it draws although no node responds, and restores the
//! terminal however it ends. The fixture is [`WatchSession`].
//!
//! The terminal comes from `script` (in Debian's `bsdutils`, which is always installed). All nodes
//! point to a closed port on loopback.

use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

const INVENTORY: &str = "name: nobody
vip: 172.16.0.47
masters: {disk: /dev/sdb}
drbd: {secret: !file secret}
moosefs: {auth: !file secret}
ha: {witness_secret: !file secret}
ssh: {user: root, port: 1}
chunkservers: {disks: [/mnt/mfs1]}
exports: [{network: 172.16.0.0/24, path: /, options: [rw]}]
nodes:
  node1: {address: 172.16.0.41, roles: [master, metalogger], ssh: {host: 127.0.0.9}}
  node2: {address: 172.16.0.42, roles: [master, metalogger], ssh: {host: 127.0.0.9}}
  node3: {address: 172.16.0.43, roles: [chunkserver], ssh: {host: 127.0.0.9}}
";
/// The xterm control sequences that leave the alternate screen and show the cursor.
const RESTORE_SEQUENCES: [&str; 2] = ["\u{1b}[?1049l", "\u{1b}[?25h"];

/// A running `mfsctl status --watch` on a pseudo-terminal, with everything that it has printed.
struct WatchSession {
    child: Child,
    stdin: ChildStdin,
    output: Arc<Mutex<String>>,
    reader: Option<thread::JoinHandle<()>>,
    home: tempfile::TempDir,
}

/// Creates a home directory with the inventory `i.yaml` and its secret.
fn create_home() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("i.yaml"), INVENTORY).unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, "0123456789abcdef").unwrap();
    std::fs::set_permissions(&secret, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    home
}

/// Builds a command that runs the shell command `line` on a pseudo-terminal of the type `term`.
fn terminal_command(home: &Path, term: &str, line: &str) -> Command {
    let mut command = Command::new("script");
    command.args(["-q", "-e", "-c", line, "/dev/null"]).current_dir(home).env_clear();
    command
        .env("HOME", home)
        .env("TERM", term)
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("SHELL", "/bin/sh");
    command
}

impl WatchSession {
    /// Starts the dashboard in place of the terminal's shell, and waits for its first frame.
    fn start() -> Self {
        Self::start_wrapped("exec", "")
    }

    /// Starts the dashboard with `prefix` and `suffix` around its shell command, and waits for its
    /// first frame.
    fn start_wrapped(prefix: &str, suffix: &str) -> Self {
        let home = create_home();
        let binary = env!("CARGO_BIN_EXE_mfsctl");
        let line = format!(
            "stty rows 24 cols 80; echo pid $$; {prefix} {binary} -i i.yaml status --watch \
             1{suffix}"
        );
        let mut command = terminal_command(home.path(), "xterm", &line);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();

        let stdin = child.stdin.take().unwrap();
        let mut stdout = child.stdout.take().unwrap();
        let output = Arc::new(Mutex::new(String::new()));
        let sink = Arc::clone(&output);
        let reader = thread::spawn(move || {
            let mut piece = [0; 4096];
            while let Ok(count @ 1..) = stdout.read(&mut piece) {
                sink.lock().unwrap().push_str(&String::from_utf8_lossy(&piece[..count]));
            }
        });
        let session = Self { child, stdin, output, reader: Some(reader), home };
        session.wait_for("HA pair");
        session
    }

    fn output_text(&self) -> String {
        self.output.lock().unwrap().clone()
    }

    /// Waits until the terminal has shown `expected`. Panics after 60 seconds.
    fn wait_for(&self, expected: &str) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !self.output_text().contains(expected) {
            assert!(Instant::now() < deadline, "{expected:?} never came:\n{}", self.output_text());
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns the pid of the terminal's shell, which is that of mfsctl after [`Self::start`].
    fn pid(&self) -> String {
        let text = self.output_text();
        text.split_once("pid ").unwrap().1.split_whitespace().next().unwrap().to_owned()
    }

    fn press_keys(&mut self, keys: &[u8]) {
        self.stdin.write_all(keys).unwrap();
        self.stdin.flush().unwrap();
    }

    /// Waits up to 30 seconds for the session to end, and returns its exit status and all its
    /// output.
    fn wait_for_exit(mut self) -> (Option<i32>, String) {
        let end = Instant::now() + Duration::from_secs(30);
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                self.reader.take().unwrap().join().unwrap();
                return (status.code(), self.output_text());
            }
            if Instant::now() > end {
                let _ = self.child.kill();
                panic!("it did not end:\n{}", self.output_text());
            }
            thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Asserts that the output restores the terminal, and that nothing is drawn afterwards.
fn assert_restored(text: &str) {
    for sequence in RESTORE_SEQUENCES {
        assert!(text.contains(sequence), "{sequence:?} is missing in {text:?}");
    }
    let (_, after) = text.rsplit_once(RESTORE_SEQUENCES[0]).unwrap();
    assert!(!after.contains("HA pair"), "drawn after the end: {after:?}");
}

#[test]
fn keys_work_and_q_quits() {
    let mut session = WatchSession::start();
    session.wait_for("SILENT");
    session.press_keys(b"?");
    session.wait_for("Shift-Tab");
    session.press_keys(b"\x1b");
    session.press_keys(b"p");
    session.wait_for("PAUSED");
    session.press_keys(b"q");
    let (code, text) = session.wait_for_exit();
    assert_eq!(code, Some(0), "{text}");
    assert_restored(&text);
}

#[test]
fn the_debug_log_does_not_draw_over_the_dashboard() {
    let mut session = WatchSession::start_wrapped("exec", " -vv");
    // A node that is down is tried again after five seconds, which is logged.
    thread::sleep(Duration::from_secs(12));
    session.press_keys(b"q");
    let (_, text) = session.wait_for_exit();
    let (before, rest) = text.split_once("\u{1b}[?1049h").unwrap();
    let (on_screen, after) = rest.rsplit_once(RESTORE_SEQUENCES[0]).unwrap();
    assert!(
        before.contains("DEBUG ssh: connection failed") && !on_screen.contains("DEBUG"),
        "{text}"
    );
    assert!(after.contains("the debug log lost "), "{after}");
}

#[test]
fn signals_and_ctrl_c_restore_the_terminal() {
    for signal in ["TERM", "HUP", "INT"] {
        let session = WatchSession::start();
        let pid = session.pid();
        assert!(
            Command::new("kill").args([&format!("-{signal}"), &pid]).status().unwrap().success()
        );
        let (code, text) = session.wait_for_exit();
        assert_eq!(code, Some(130), "{signal}: {text}");
        assert_restored(&text);
        assert!(text.contains("stopped by a signal"), "{signal}: {text}");
    }

    let mut session = WatchSession::start();
    session.press_keys(b"\x03");
    let (code, text) = session.wait_for_exit();
    assert_eq!(code, Some(0), "{text}");
    assert_restored(&text);
}

/// When a connection is lost, the shell gets the SIGHUP and may not forward it.
#[test]
fn watch_exits_when_its_terminal_closes() {
    let mut session = WatchSession::start_wrapped(
        "trap '' HUP; timeout --foreground -s KILL 60",
        "; echo $? >ended",
    );
    session.child.kill().unwrap();
    session.child.wait().unwrap();

    let ended = session.home.path().join("ended");
    let end = Instant::now() + Duration::from_secs(90);
    let status = loop {
        match std::fs::read_to_string(&ended) {
            Ok(text) if text.ends_with('\n') => break text,
            _ => assert!(Instant::now() < end, "its shell never went on"),
        }
        thread::sleep(Duration::from_millis(50));
    };
    assert_eq!(status, "1\n", "137: it had to be killed; 101 and 134: it panicked");
}

#[test]
fn watch_without_a_terminal_is_refused_with_a_hint() {
    let home = create_home();
    let run = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mfsctl"));
        command.env_clear().env("HOME", home.path()).current_dir(Path::new(home.path()));
        let output = command
            .args(["-i", "i.yaml", "status", "--watch"])
            .args(args)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };

    let (code, out, err) = run(&[]);
    assert_eq!((code, out.as_str()), (Some(2), ""));
    assert!(err.contains("needs a terminal") && err.contains("hint:"), "{err}");
    for args in [&["--check"][..], &["0"], &["--to", "x"], &["--format", "json"]] {
        let (code, _, err) = run(args);
        assert_eq!(code, Some(2), "{args:?}: {err}");
    }
}

#[test]
fn a_dumb_terminal_gets_no_control_sequences() {
    let home = create_home();
    let line = format!("{} -i i.yaml status --watch", env!("CARGO_BIN_EXE_mfsctl"));
    let output =
        terminal_command(home.path(), "dumb", &line).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(2) && text.contains("TERM=dumb"), "{text}");
    assert!(!text.contains('\u{1b}'), "{text:?}");
}

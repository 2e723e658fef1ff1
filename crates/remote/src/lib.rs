//! The one door to the nodes.
//!
//! Everything above speaks to a node through [`Transport`]; only `ssh` knows
//! ssh2. A transport belongs to one thread and runs one command at a time.

pub mod fake;
mod hint;
pub mod local;
pub mod pieces;
pub mod semaphore;
pub mod shell;
pub mod ssh;

use std::fmt;
use std::io::{Read, Write};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Where and how to connect. Unset fields fall back to `~/.ssh/config`, then to ssh's defaults.
#[derive(Clone, Default)]
pub struct Target {
    /// Inventory name, for messages and known_hosts.
    pub name: String,
    /// Host name or address.
    pub host: String,
    /// Port; 22 when set nowhere.
    pub port: Option<u16>,
    pub user: Option<String>,
    /// Private keys to try, in order.
    pub identities: Vec<PathBuf>,
    /// Jump host as `[user@]host[:port]`.
    pub jump: Option<String>,
    /// Password for login (secret).
    pub password: Option<String>,
    /// Password for sudo (secret).
    pub sudo_password: Option<String>,
    /// A known_hosts file used instead of the user's.
    pub known_hosts: Option<PathBuf>,
    /// Network namespace the connecting thread enters first.
    pub netns: Option<PathBuf>,
}

/// One command to run as root on a node (through sudo where the login is not root), with `LC_ALL=C`.
///
/// It has ended when both its outputs are closed: a daemon it starts must not keep them.
#[derive(Clone, PartialEq, Eq)]
#[must_use]
pub struct Request {
    /// Program and arguments; quoted by the transport.
    pub argv: Vec<String>,
    /// Bytes for its standard input; closed after them.
    pub stdin: Vec<u8>,
    /// Longest time it may take; the node's own `timeout -k` enforces it, ours follows a little later.
    pub deadline: Duration,
    /// How much of it the debug log may show.
    pub log_detail: LogDetail,
}

/// How much of a command the debug log may show. Standard input is never shown.
///
/// Masking cannot be relied on for a secret that mfsctl does not know, so text that may hold one is logged by its size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LogDetail {
    /// Only sizes and the exit status. For a command that the operator wrote, whose arguments and output can be anything.
    SizesOnly,
    /// The arguments and standard error, but not standard output, which may be the content of a file.
    #[default]
    WithoutStdout,
    /// Standard output too. For a command that prints only messages or states.
    Full,
}

/// Shows how long the input is, never the input: it may hold secrets.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stdin = format_args!("{} bytes", self.stdin.len()).to_string();
        f.debug_struct("Request").field("argv", &self.argv).field("stdin", &stdin).field("deadline", &self.deadline).finish()
    }
}

impl Request {
    /// A command without input and with the usual deadline of a minute.
    pub fn new<S: Into<String>>(argv: impl IntoIterator<Item = S>) -> Self {
        let argv = argv.into_iter().map(Into::into).collect();
        Self { argv, stdin: Vec::new(), deadline: Duration::from_secs(60), log_detail: LogDetail::default() }
    }

    /// A script for `sh`, sent as standard input so that no quoting is involved.
    pub fn script(script: &str) -> Self {
        Self { stdin: script.as_bytes().to_vec(), ..Self::new(["sh", "-s"]) }
    }

    pub fn within(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets how much of it the debug log may show.
    pub fn with_log_detail(self, log_detail: LogDetail) -> Self {
        Self { log_detail, ..self }
    }

    /// The error when its deadline has passed.
    fn late(&self, node: &str, printed: Vec<u8>) -> RemoteError {
        let (node, command) = (node.to_owned(), shell::join(&self.argv));
        RemoteError::Timeout { node, command, deadline: self.deadline, printed: Printed(printed) }
    }
}

/// How a command ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exit {
    Code(i32),
    /// Killed by a signal, named without `SIG`.
    Signal(String),
}

/// What a command gave back.
#[derive(Debug, Clone)]
pub struct Output {
    pub exit: Exit,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
    /// Wall time from sending to the end.
    pub elapsed: Duration,
}

impl Output {
    /// Whether it exited with 0.
    pub fn success(&self) -> bool {
        self.exit == Exit::Code(0)
    }

    /// Standard output as text, undecodable bytes replaced.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Standard error as text, undecodable bytes replaced.
    pub fn error_text(&self) -> String {
        String::from_utf8_lossy(&self.stderr).into_owned()
    }
}

/// Standard output of a command that was cut off. It is never shown: it may hold secrets.
#[derive(Clone, Default)]
pub struct Printed(pub Vec<u8>);

impl fmt::Debug for Printed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// Why a node could not be spoken to. Kinds a person acts on differently are variants of their own.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// No route, no answer, name unknown.
    #[error("{node}: unreachable: {reason}")]
    Unreachable { node: String, reason: String },
    /// Nothing listens there.
    #[error("{node}: connection refused by {address}")]
    Refused { node: String, address: String },
    /// No method of login was accepted.
    #[error("{node}: login as {user} refused (tried {tried})")]
    Auth {
        node: String,
        user: String,
        /// What was tried, e.g. `agent, /root/.ssh/id_ed25519`.
        tried: String,
        cause: AuthFailure,
        /// Whether the login was to a jump host on the way to the node.
        is_jump_host: bool,
    },
    #[error("{node}: host key of {address} is not known ({fingerprint})")]
    HostKeyUnknown { node: String, address: String, fingerprint: String },
    /// The host key differs from the known one. Always fatal.
    #[error("{node}: HOST KEY CHANGED: {address} shows {fingerprint}, {known_hosts} has another one")]
    HostKeyChanged {
        node: String,
        /// `host:port`, or the name chosen for its key.
        address: String,
        /// `SHA256:…` of the key shown.
        fingerprint: String,
        known_hosts: String,
    },
    /// The host shows a key of another type than the known one.
    #[error("{node}: {address} shows a new host key ({fingerprint}); {known_hosts} has its {known} key, which it did not show")]
    HostKeyOther {
        node: String,
        /// `host:port`, or the name chosen for its key.
        address: String,
        /// `SHA256:…` of the key shown.
        fingerprint: String,
        known_hosts: String,
        known: String,
    },
    #[error("{node}: {user} may not become root: {reason}")]
    Sudo { node: String, user: String, reason: SudoFailure },
    /// The login shell did not come to the command.
    #[error("{node}: its login shell does not run commands: {said}")]
    Shell { node: String, said: String },
    /// The command did not end within its deadline. Whether it took effect is unknown.
    #[error("{node}: not finished within {} s: {command}", .deadline.as_secs())]
    Timeout {
        node: String,
        /// The command, shortened, no input shown.
        command: String,
        deadline: Duration,
        printed: Printed,
    },
    /// The connection died in mid-command. Whether it took effect is unknown.
    #[error("{node}: connection lost: {reason}")]
    Lost { node: String, reason: String },
    /// The command printed more than is kept. It was cut off; whether it took effect is unknown.
    #[error("{node}: more than {} MiB of output: {command}", .limit >> 20)]
    TooMuchOutput {
        node: String,
        /// The command, shortened, no input shown.
        command: String,
        /// Most bytes kept of each output.
        limit: usize,
    },
    /// Local ssh settings are wrong: a key file, ~/.ssh/config, a passphrase.
    #[error("{node}: ssh settings: {reason}")]
    Settings { node: String, reason: String },
    /// The node opens no TCP connection for mfsctl: its sshd forbids forwarding, and the fallback through `bash` failed for `reason`.
    #[error(
        "{node}: ssh settings: its sshd forbids forwarding (AllowTcpForwarding in sshd_config), and bash there cannot connect: {reason}"
    )]
    ForwardingForbidden { node: String, reason: String },
}

/// The likely cause of a refused SSH login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthFailure {
    /// The server accepted none of the keys and passwords.
    CredentialsRejected,
    /// The server disconnected after one or two attempts, as it does when PAM rejects the account.
    AccountRejected,
    /// The server disconnected after many attempts, of which several used keys of the SSH agent.
    TooManyAgentKeys,
}

/// Why the login user cannot become root through sudo.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SudoFailure {
    #[error("sudo is not installed there")]
    NotInstalled,
    /// Holds the last line that sudo printed.
    #[error("sudo requires a terminal (`Defaults requiretty` in sudoers): {0}")]
    RequiresTerminal(String),
    #[error("sudo lets `sh` start no other program (`Defaults noexec` in sudoers)")]
    NoExec,
    #[error("wrong sudo password")]
    WrongPassword,
    #[error("sudo requires a password; no right one is known, and there is no terminal to ask on")]
    PasswordUnavailable,
    /// The login shell did not run the probe. Holds the last line that it printed.
    #[error("its shell does not work: {0}")]
    BrokenShell(String),
    /// sudo refused for another reason. Holds what it printed.
    #[error("{0}")]
    Denied(String),
}

/// How a streamed command came to its end.
#[derive(Debug, Clone)]
pub enum Streamed {
    /// It ended by itself; its standard output was handed over already and is empty here.
    Ended(Output),
    /// Whoever took its output wanted no more.
    Stopped,
}

/// Longest time between two calls of whoever takes a streamed output.
pub const BEAT: Duration = Duration::from_millis(250);

/// What a streaming command gets to end by itself, once its input is closed.
const STOP_TIME: Duration = Duration::from_secs(3);

/// A byte stream to a TCP port reached through a node.
pub trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// Who takes a streamed output, and says whether it goes on.
pub type Take<'a> = &'a mut dyn FnMut(&[u8]) -> ControlFlow<()>;

/// An open connection to one node.
pub trait Transport: Send {
    /// Runs one command and drains both its outputs.
    ///
    /// # Errors
    /// Only when the command could not be run to its end; a non-zero exit is an [`Output`].
    fn run(&mut self, request: &Request) -> Result<Output, RemoteError>;

    /// Sends a command ahead: it works while the connection is used for something else, and [`Transport::run`] with the same request
    /// waits for its end. A connection that cannot do that runs it then.
    fn begin(&mut self, _request: &Request) -> Result<(), RemoteError> {
        Ok(())
    }

    /// Runs one command and hands over its standard output as it comes. `take` gets each piece, and an empty one
    /// at least every [`BEAT`] while nothing comes; with its `Break` the command is to end.
    ///
    /// The command's input stays open until then, and closes when the connection dies: a command that prints for ever
    /// must watch its input and end with it, or an operator who went away leaves it behind until its deadline.
    ///
    /// # Errors
    /// When it could not be run; [`RemoteError::Timeout`] when its deadline ended it.
    fn stream(&mut self, request: &Request, take: Take) -> Result<Streamed, RemoteError>;

    /// Starts a command that stays for the life of the connection (the operator lock) and returns the
    /// first line it prints. The transport sends it a line `alive` every few seconds, also while other
    /// commands run, so that it can tell a dead operator from a busy one; it ends when its input closes.
    fn hold(&mut self, request: &Request) -> Result<String, RemoteError>;

    /// Sends one line to the held command.
    fn send_line(&mut self, line: &str) -> Result<(), RemoteError>;

    /// Keeps an idle connection alive: sends the held command its `alive` line when one is due, and sees
    /// whether the connection and the held command still live. Whoever waits for something else while
    /// holding a transport calls this about every second; it returns at once.
    ///
    /// # Errors
    /// When the connection or the held command is gone (then the operator lock is gone too).
    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        Ok(())
    }

    /// Gives this process's terminal to the login's own shell, or to a command line, until it ends.
    fn terminal(&mut self, _command: Option<&str>) -> Result<Exit, RemoteError> {
        Err(RemoteError::Settings { node: String::new(), reason: "this connection carries no terminal".to_owned() })
    }

    /// Opens a TCP connection from the node to `host:port`; connecting, each read and each write fail after `deadline`.
    fn tcp<'a>(&'a mut self, _host: &str, _port: u16, _deadline: Duration) -> Result<Box<dyn Stream + 'a>, RemoteError> {
        Err(RemoteError::Settings { node: String::new(), reason: "this connection carries no others".to_owned() })
    }
}

/// Opens transports; shared by all worker threads.
pub trait Connect: Send + Sync {
    /// Connects, verifies the host key, logs in, makes sure of root.
    fn connect(&self, target: &Target) -> Result<Box<dyn Transport>, RemoteError>;

    /// Connects for [`Transport::terminal`] alone, where nobody has to be root.
    fn log_in(&self, target: &Target) -> Result<Box<dyn Transport>, RemoteError> {
        self.connect(target)
    }
}

/// A thread that panicked leaves everything here in order.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

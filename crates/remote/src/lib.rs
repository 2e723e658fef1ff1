//! Runs commands on nodes: over SSH, on this machine, or in memory for tests. This crate is the
//! only way in which mfsctl reaches a node.
//!
//! The entry points are [`Connector`], which opens connections, and [`Transport`], which is one
//! open connection. Only the [`ssh`] module uses the ssh2 crate. A transport belongs to one thread
//! and runs one command at a time.

pub mod fake;
mod hint;
pub mod local;
pub mod semaphore;
pub mod shell;
pub mod ssh;
pub mod threads;
pub mod transfer;

use std::fmt;
use std::io::{Read, Write};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The address and the credentials for connecting to a node. Unset fields fall back to
/// `~/.ssh/config`, and then to ssh's defaults.
#[derive(Clone, Default)]
pub struct ConnectionTarget {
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

/// A command to run as root on a node, with `LC_ALL=C`. sudo is used if the login user is not root.
///
/// The command counts as ended when both its outputs are closed, so a daemon that it starts must
/// not keep them open.
#[derive(Clone, PartialEq, Eq)]
#[must_use]
pub struct CommandRequest {
    /// Program and arguments; quoted by the transport.
    pub argv: Vec<String>,
    /// The bytes for its standard input, which is closed after them.
    pub stdin: Vec<u8>,
    /// The maximum run time. `timeout -k` enforces it on the node, and the local timeout follows a
    /// little later.
    pub timeout: Duration,
    /// How much of the command the debug log may show.
    pub log_detail: LogDetail,
}

/// How much of a command the debug log may show. Standard input is never shown.
///
/// Masking cannot be relied on for a secret that mfsctl does not know, so text that may hold one is
/// logged by its size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LogDetail {
    /// Only sizes and the exit status. For a command that the operator wrote, whose arguments and
    /// output can be anything.
    SizesOnly,
    /// The arguments and standard error, but not standard output, which may be the content of a
    /// file.
    #[default]
    WithoutStdout,
    /// Standard output too. For a command that prints only messages or states.
    Full,
}

/// Shows only the length of the input, because the input may hold secrets.
impl fmt::Debug for CommandRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stdin = format_args!("{} bytes", self.stdin.len()).to_string();
        f.debug_struct("CommandRequest")
            .field("argv", &self.argv)
            .field("stdin", &stdin)
            .field("timeout", &self.timeout)
            .finish()
    }
}

impl CommandRequest {
    /// Creates a request without input and with the default timeout of one minute.
    pub fn new<S: Into<String>>(argv: impl IntoIterator<Item = S>) -> Self {
        let argv = argv.into_iter().map(Into::into).collect();
        Self {
            argv,
            stdin: Vec::new(),
            timeout: Duration::from_secs(60),
            log_detail: LogDetail::default(),
        }
    }

    /// Creates a request that runs `script` with `sh`. The script is sent as standard input, so it
    /// needs no quoting.
    pub fn script(script: &str) -> Self {
        Self { stdin: script.as_bytes().to_vec(), ..Self::new(["sh", "-s"]) }
    }

    /// Replaces the timeout of the request.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets how much of the command the debug log may show.
    pub fn with_log_detail(self, log_detail: LogDetail) -> Self {
        Self { log_detail, ..self }
    }

    /// Builds the [`RemoteError::Timeout`] for this request, with the standard output that was
    /// received so far.
    fn timeout_error(&self, node: &str, partial_stdout: Vec<u8>) -> RemoteError {
        let node = node.to_owned();
        let command = shell::shell_join(&self.argv);
        RemoteError::Timeout {
            node,
            command,
            timeout: self.timeout,
            partial_stdout: PartialStdout(partial_stdout),
        }
    }
}

/// The exit code of a command, or the signal that killed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandExit {
    Code(i32),
    /// Killed by a signal, named without `SIG`.
    Signal(String),
}

/// The exit status and the output of a finished command.
#[derive(Debug, Clone)]
pub struct CommandOutput {
    pub exit: CommandExit,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
    /// Wall time from sending to the end.
    pub elapsed: Duration,
}

impl CommandOutput {
    /// Returns whether the command exited with code 0.
    pub fn success(&self) -> bool {
        self.exit == CommandExit::Code(0)
    }

    /// Returns standard output as text, with invalid UTF-8 replaced.
    pub fn stdout_text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Returns standard error as text, with invalid UTF-8 replaced.
    pub fn stderr_text(&self) -> String {
        String::from_utf8_lossy(&self.stderr).into_owned()
    }
}

/// The standard output of a command that timed out. It is never displayed, because it may hold
/// secrets.
#[derive(Clone, Default)]
pub struct PartialStdout(pub Vec<u8>);

impl fmt::Debug for PartialStdout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The reason why communication with a node failed. Failures that need different actions from the
/// operator are separate variants.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// There is no route, the host does not respond, or its name does not resolve.
    #[error("{node}: unreachable: {reason}")]
    Unreachable { node: String, reason: String },
    /// Nothing listens on the port.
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
    /// No known_hosts file has a key for the host.
    #[error("{node}: host key of {address} is not known ({fingerprint})")]
    HostKeyUnknown { node: String, address: String, fingerprint: String },
    /// The host key differs from the known one. Always fatal.
    #[error(
        "{node}: HOST KEY CHANGED: {address} shows {fingerprint}, {known_hosts} has another one"
    )]
    HostKeyChanged {
        node: String,
        /// `host:port`, or the name chosen for its key.
        address: String,
        /// `SHA256:…` of the key shown.
        fingerprint: String,
        known_hosts: String,
    },
    /// The host presents a key of a different type than the known key.
    #[error(
        "{node}: {address} shows a new host key ({fingerprint}); {known_hosts} has its {known} \
         key, which it did not show"
    )]
    HostKeyTypeChanged {
        node: String,
        /// `host:port`, or the name chosen for its key.
        address: String,
        /// `SHA256:…` of the key shown.
        fingerprint: String,
        known_hosts: String,
        known: String,
    },
    /// The login user cannot become root with sudo.
    #[error("{node}: {user} may not become root: {reason}")]
    Sudo { node: String, user: String, reason: SudoFailure },
    /// The login shell ended without running the command.
    #[error("{node}: its login shell does not run commands: {output}")]
    Shell { node: String, output: String },
    /// The command did not end within its timeout. Whether it took effect is unknown.
    #[error("{node}: not finished within {} s: {command}", .timeout.as_secs())]
    Timeout {
        node: String,
        /// The command, shortened, no input shown.
        command: String,
        timeout: Duration,
        partial_stdout: PartialStdout,
    },
    /// The connection died in mid-command. Whether it took effect is unknown.
    #[error("{node}: connection lost: {reason}")]
    Lost { node: String, reason: String },
    /// The command exceeded the output limit and was cut off. Whether it took effect is unknown.
    #[error("{node}: more than {} MiB of output: {command}", .limit >> 20)]
    TooMuchOutput {
        node: String,
        /// The command, shortened, no input shown.
        command: String,
        /// The maximum number of bytes that are retained of each output.
        limit: usize,
    },
    /// Local ssh settings are wrong: a key file, ~/.ssh/config, a passphrase.
    #[error("{node}: ssh settings: {reason}")]
    Settings { node: String, reason: String },
    /// The node opens no TCP connection for mfsctl: its sshd forbids forwarding, and the fallback
    /// through `bash` failed for `reason`.
    #[error(
        "{node}: ssh settings: its sshd forbids forwarding (AllowTcpForwarding in sshd_config), \
         and bash on the node cannot connect: {reason}"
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
    #[error("sudo is not installed")]
    NotInstalled,
    /// Holds the last line that sudo printed.
    #[error("sudo requires a terminal (`Defaults requiretty` in sudoers): {0}")]
    RequiresTerminal(String),
    #[error("sudo does not let `sh` run other programs (`Defaults noexec` in sudoers)")]
    NoExec,
    #[error("wrong sudo password")]
    WrongPassword,
    #[error(
        "sudo requires a password, but no valid password is known and there is no terminal to ask \
         on"
    )]
    PasswordUnavailable,
    /// The login shell did not run the probe. Holds the last line that it printed.
    #[error("its shell does not work: {0}")]
    BrokenShell(String),
    /// sudo refused for another reason. Holds what it printed.
    #[error("{0}")]
    Denied(String),
}

/// How a streamed command ended.
#[derive(Debug, Clone)]
pub enum StreamOutcome {
    /// The command ended by itself. Its standard output was already passed to the sink and is empty
    /// here.
    Ended(CommandOutput),
    /// The sink asked to stop the command.
    Stopped,
}

/// The longest time between two calls of the sink of a streamed command.
pub const STREAM_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a streamed command may take to end by itself after its input is closed.
const STREAM_STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// A byte stream to a TCP port reached through a node.
pub trait TunnelStream: Read + Write {}
impl<T: Read + Write> TunnelStream for T {}

/// A callback that receives streamed output, and returns `Break` to stop the command.
pub type OutputSink<'a> = &'a mut dyn FnMut(&[u8]) -> ControlFlow<()>;

/// An open connection to one node.
pub trait Transport: Send {
    /// Runs one command to its end and collects both its outputs.
    ///
    /// # Errors
    /// Fails only if the command could not be run to its end. A nonzero exit code is a normal
    /// [`CommandOutput`].
    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError>;

    /// Starts a command without waiting for it, so that it runs while the connection is used for
    /// something else.
    ///
    /// A later [`Transport::run`] with an equal request waits for its end. A transport that cannot
    /// do this does nothing here, and runs the command at that point.
    fn start_in_background(&mut self, _request: &CommandRequest) -> Result<(), RemoteError> {
        Ok(())
    }

    /// Runs one command and passes its standard output to `sink` as it arrives. While nothing
    /// arrives, `sink` gets an empty slice at least every [`STREAM_POLL_INTERVAL`]. It stops the
    /// command by returning `Break`.
    ///
    /// The command's input stays open until then, and it also closes when the connection is lost. A
    /// command that prints forever must watch its input and end with it. Otherwise it keeps running
    /// until its timeout after the operator has disconnected.
    ///
    /// # Errors
    /// Fails if the command could not be run, and with [`RemoteError::Timeout`] if its timeout
    /// ended it.
    fn stream(
        &mut self,
        request: &CommandRequest,
        sink: OutputSink,
    ) -> Result<StreamOutcome, RemoteError>;

    /// Starts a held command, which runs for the lifetime of the connection (the operator lock),
    /// and returns the first line that it prints.
    ///
    /// The transport sends it a line `alive` every few seconds, even while other commands run, so
    /// that it can distinguish a dead operator from a busy one. The command ends when its input
    /// closes.
    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError>;

    /// Sends one line to the standard input of the held command.
    fn send_line(&mut self, line: &str) -> Result<(), RemoteError>;

    /// Keeps an idle connection alive, and checks that the connection and the held command still
    /// exist. Sends the held command its `alive` line if one is due.
    ///
    /// It returns immediately. Call it about once a second while holding a transport and waiting
    /// for something else.
    ///
    /// # Errors
    /// Fails if the connection or the held command is gone, in which case the operator lock is lost
    /// too.
    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        Ok(())
    }

    /// Attaches this process's terminal to the login shell, or to a command line if one is given,
    /// and returns when that ends.
    fn attach_terminal(&mut self, _command: Option<&str>) -> Result<CommandExit, RemoteError> {
        Err(RemoteError::Settings {
            node: String::new(),
            reason: "this connection does not support a terminal".to_owned(),
        })
    }

    /// Opens a TCP connection from the node to `host:port`. The timeout applies to connecting, and
    /// to each read and write.
    fn open_tcp<'a>(
        &'a mut self,
        _host: &str,
        _port: u16,
        _timeout: Duration,
    ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        Err(RemoteError::Settings {
            node: String::new(),
            reason: "this connection does not support forwarding".to_owned(),
        })
    }

    /// Opens up to `count` TCP connections like [`Transport::open_tcp`], which can be used side by
    /// side. Returns at least one.
    fn open_tcp_pool<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        timeout: Duration,
        _count: usize,
    ) -> Result<Vec<Box<dyn TunnelStream + 'a>>, RemoteError> {
        Ok(vec![self.open_tcp(host, port, timeout)?])
    }

    /// Returns the path on which this machine reaches the node's other ports, if it is known.
    fn direct_route(&mut self) -> Option<ssh::DirectRoute> {
        None
    }

    /// Returns whether this transport is unusable because [`Transport::open_tcp`] timed out. The
    /// node itself may be healthy.
    fn needs_reconnect(&self) -> bool {
        false
    }
}

/// Opens transports to nodes. All worker threads share one connector.
pub trait Connector: Send + Sync {
    /// Connects to the target, verifies its host key, logs in, and ensures that commands can run as
    /// root.
    fn connect(&self, target: &ConnectionTarget) -> Result<Box<dyn Transport>, RemoteError>;

    /// Connects for use with [`Transport::attach_terminal`] only, which does not require root.
    fn connect_for_terminal(
        &self,
        target: &ConnectionTarget,
    ) -> Result<Box<dyn Transport>, RemoteError> {
        self.connect(target)
    }
}

/// Locks a mutex even if it is poisoned. A panicking thread leaves all data of this crate
/// consistent.
fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

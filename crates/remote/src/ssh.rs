//! Nodes over ssh: the only user of ssh2.
//!
//! One session belongs to one thread and never blocks inside libssh2 once it is logged in.

mod answer;
mod auth;
mod code;
mod config;
mod dialog;
mod jump;
mod known_hosts;
mod link;
mod netns;
mod openssh;
mod prompt;
mod proxy;
mod revoked;
mod settings;
mod sudo;
mod terminal;
#[cfg(test)]
mod testing;
mod transport;

use std::collections::HashMap;
use std::convert::Infallible;
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use ssh2::{MethodType, Session};
use tracing::debug;

use self::auth::LoginError;
use self::code::{disagree, disconnected, timed_out, words};
use self::link::Link;
use self::prompt::{Asked, Asker};
use self::proxy::Proxy;
use self::settings::Settings;
use self::sudo::Root;
use self::transport::SshTransport;
use super::semaphore::{Permit, Semaphore};
use super::{Connect, RemoteError, SudoFailure, Target, Transport, lock};

pub use self::config::wildcard;
pub use self::jump::destination;
pub use self::prompt::{NoPrompt, Prompt, TerminalPrompt};

/// How often a server that hangs up before the login is tried.
const HELLO_TRIES: u32 = 6;
/// So many logins at once are let in even by a careful sshd.
const FEW_LOGINS: usize = 3;
/// Longest chain of jump hosts, so that a circle ends.
const MOST_HOPS: usize = 8;
/// A server that hangs up during a login this long waited for a person (`LoginGraceTime`, sshd_config(5)).
const PERSON_TIME: Duration = Duration::from_secs(20);
/// How long somebody's shell outlives a line that is away: what runs in it would end with it. TCP tries again after one minute, and then
/// after two.
const SHELL_SILENCE: Duration = Duration::from_secs(180);
/// How long a refused login is not tried again: since 9.8 sshd shuts out an address that keeps failing, and everybody on it
/// (`PerSourcePenalties`, sshd_config(5)).
const REFUSED_TIME: Duration = Duration::from_secs(30);
/// How long a wrong sudo password is not tried again, as by what looks at the nodes for days: many accounts are locked after three within a
/// quarter of an hour (`fail_interval`, pam_faillock(8)), and sudo, which asks twice, counts each as two.
const WRONG_TIME: Duration = Duration::from_secs(16 * 60);
/// What sshd says instead of a greeting to an address that it does not serve now, for that reason or for `MaxStartups` (sshd.c).
const NOT_NOW: [&[u8]; 2] = [b"Not allowed at this time", b"Exceeded MaxStartups"];

/// Settings of all connections.
#[derive(Clone)]
pub struct SshOptions {
    /// Remember host keys never seen before instead of refusing them.
    pub accept_new_host_keys: bool,
    /// Longest time for name resolution and TCP; an ssh handshake may take three times as long: a node that has
    /// just booted accepts connections long before its sshd has time for them.
    pub connect_timeout: Duration,
    /// Time between keepalives (two seconds at least), and between `alive` lines to a held command.
    pub keepalive: Duration,
    /// Time a peer may leave keepalives unanswered before the connection counts as lost.
    pub silence: Duration,
    /// Where passphrases and passwords are asked for.
    pub prompts: Arc<dyn Prompt>,
    /// The home directory with `.ssh`; the user's own when `None`.
    pub home: Option<PathBuf>,
    /// Directory of `ssh_config` and `ssh_known_hosts`.
    pub system_dir: PathBuf,
    /// Socket of the ssh agent.
    pub agent: Option<PathBuf>,
    /// Most logins in progress against one sshd; must stay below its `MaxStartups` (10 by default). Those that are done do not count.
    pub logins_per_host: usize,
    /// Most bytes kept of each output of a command.
    pub output_limit: usize,
}

impl Default for SshOptions {
    fn default() -> Self {
        Self {
            accept_new_host_keys: false,
            connect_timeout: Duration::from_secs(10),
            keepalive: Duration::from_secs(5),
            silence: Duration::from_secs(20),
            prompts: Arc::new(TerminalPrompt),
            home: None,
            system_dir: PathBuf::from("/etc/ssh"),
            agent: std::env::var_os("SSH_AUTH_SOCK").filter(|s| !s.is_empty()).map(PathBuf::from),
            logins_per_host: 8,
            output_limit: 64 << 20,
        }
    }
}

/// Connects over ssh; one for the whole process, shared by all workers.
pub struct SshConnector {
    options: SshOptions,
    asker: Asker,
    /// By address.
    endpoints: Mutex<HashMap<String, Arc<Endpoint>>>,
    /// Room for logins through a `ProxyCommand`: mostly it is an ssh to one jump host, whose sshd counts them together.
    proxies: Semaphore,
    /// Logins that were refused, and when.
    refused: Mutex<HashMap<String, (Instant, RemoteError)>>,
    /// Logins with sudo passwords that were wrong there, and when.
    wrong: Mutex<HashMap<(String, String), Instant>>,
}

/// The way into one sshd, which may be the jump host of many nodes.
struct Endpoint {
    /// Room for logins.
    places: Semaphore,
    /// How many of these places may go. One does each time that the server hangs up: with a lower `MaxStartups` than usual it would
    /// do so again, until tries are used up.
    spare: Mutex<usize>,
    /// Whether the last login was not refused. Otherwise the next one goes alone: refusals at once add up, to ten minutes at most, for
    /// which sshd shuts this address out.
    is_open: Mutex<bool>,
}

impl Endpoint {
    fn new(places: usize) -> Self {
        let spare = Mutex::new(places.saturating_sub(FEW_LOGINS));
        Self { places: Semaphore::new(places), spare, is_open: Mutex::default() }
    }

    /// Takes away the place of a login that the server hung up on, while there are more than a few.
    fn narrow(&self, place: Permit<'_>) {
        let mut spare = lock(&self.spare);
        if *spare > 0 {
            *spare -= 1;
            place.remove();
        }
    }
}

/// Why one try did not connect.
enum Attempt {
    /// The server hung up where a busy one does; worth another try.
    Busy(RemoteError),
    /// The same, and it said why.
    NotNow(RemoteError),
    Failed(RemoteError),
}

impl From<RemoteError> for Attempt {
    fn from(error: RemoteError) -> Self {
        Self::Failed(error)
    }
}

impl SshConnector {
    pub fn new(options: SshOptions) -> Self {
        let asker = Asker::new(Arc::clone(&options.prompts));
        let proxies = Semaphore::new(options.logins_per_host);
        Self { options, asker, endpoints: Mutex::default(), proxies, refused: Mutex::default(), wrong: Mutex::default() }
    }

    /// The error of the same login when it was refused just now.
    fn refusal(&self, settings: &Settings) -> Option<RemoteError> {
        let refused = lock(&self.refused);
        let (_, error) = refused.get(&login_name(settings)).filter(|(since, _)| since.elapsed() < REFUSED_TIME)?;
        let mut error = error.clone();
        if let RemoteError::Auth { node, is_jump_host, .. } = &mut error {
            settings.node.clone_into(node);
            *is_jump_host = settings.is_hop;
        }
        Some(error)
    }

    /// A session that is logged in, through jump hosts where there are any.
    fn open(&self, settings: &Settings, target: &Target, hops: usize) -> Result<Link, RemoteError> {
        if hops > MOST_HOPS {
            return Err(wrong(settings, format!("more than {MOST_HOPS} jump hosts in a row: is there a loop?")));
        }
        if let Some(error) = self.refusal(settings) {
            debug!(target: "ssh", node = settings.node, %error, "not connecting: the same login was refused a moment ago");
            return Err(error);
        }
        let mut tries = 0;
        loop {
            tries += 1;
            match self.attempt_with_logging(settings, target, hops, tries) {
                Ok(link) => return Ok(link),
                Err(Attempt::Failed(error)) => return Err(error),
                Err(Attempt::Busy(error) | Attempt::NotNow(error)) if tries >= HELLO_TRIES => return Err(error),
                Err(Attempt::Busy(_) | Attempt::NotNow(_)) => {
                    // 0.15 s doubling to 2.4 s, each ±50 %, so that many workers do not come back together.
                    let pause = 0.15 * f64::from(1 << (tries - 1)) * rand::random_range(0.5..1.5);
                    debug!(target: "ssh", node = settings.node, delay_ms = Duration::from_secs_f64(pause).as_millis(), "retrying");
                    thread::sleep(Duration::from_secs_f64(pause));
                }
            }
        }
    }

    /// Makes one attempt to connect, and logs its start and its result.
    fn attempt_with_logging(&self, settings: &Settings, target: &Target, hops: usize, attempt: u32) -> Result<Link, Attempt> {
        let (node, address, started) = (settings.node.as_str(), settings.address(), Instant::now());
        // The text of a ProxyCommand may hold a password.
        let (jump_host, proxy_command) = (settings.jump.as_deref(), settings.proxy.is_some().then_some(true));
        debug!(target: "ssh", node, address, user = settings.user, jump_host, proxy_command, attempt, "connecting");
        let result = self.attempt(settings, target, hops);
        let elapsed_ms = started.elapsed().as_millis();
        match &result {
            Ok(_) => debug!(target: "ssh", node, address, elapsed_ms, "connected"),
            Err(Attempt::Busy(error) | Attempt::NotNow(error) | Attempt::Failed(error)) => {
                debug!(target: "ssh", node, address, elapsed_ms, %error, "connection failed");
            }
        }
        result
    }

    fn attempt(&self, settings: &Settings, target: &Target, hops: usize) -> Result<Link, Attempt> {
        let options = &self.options;
        let session = Session::new().map_err(|e| unreachable(settings, format!("libssh2: {}", words(&e))))?;
        known_hosts::prefer_known_types(&session, settings)?;
        // The way through jump hosts is made before a place is taken here, so that no two threads wait for each other's.
        let jump = match jump::last_hop(settings, target)? {
            Some(hop) => Some(self.open(&Settings::of_hop(&hop, options)?, &hop, hops + 1)?),
            None => None,
        };
        let address = format!("{:?} {}", settings.jump, settings.address());
        let mut endpoints = lock(&self.endpoints);
        let new = || Arc::new(Endpoint::new(options.logins_per_host));
        let endpoint = Arc::clone(endpoints.entry(address).or_insert_with(new));
        drop(endpoints);
        let Ok(place) = endpoint.places.enter(|| Ok::<(), Infallible>(()));
        let _way = settings.proxy.as_ref().map(|_| self.proxies.enter(|| Ok::<(), Infallible>(())));
        // Refused meanwhile: sshd also adds up a second for each connection that does not log in (`noauth`).
        if let Some(error) = self.refusal(settings) {
            return Err(Attempt::Failed(error));
        }
        let mut proxy = None;
        let socket = match (jump, &settings.proxy) {
            (Some(jump), _) => jump::through(jump, settings, options.connect_timeout)?,
            (None, Some(line)) => {
                let (program, socket) = Proxy::start(settings, line)?;
                proxy = Some(program);
                socket
            }
            (None, None) => OwnedFd::from(netns::dial(settings, options.connect_timeout, options.silence)?),
        };
        let outcome = self.login(session, Arc::new(socket), settings, &endpoint);
        if matches!(outcome, Err(Attempt::Busy(_) | Attempt::NotNow(_))) {
            endpoint.narrow(place);
        }
        match (outcome, proxy) {
            (Err(Attempt::Busy(RemoteError::Unreachable { node, reason })), Some(proxy)) => {
                let said = proxy.said().unwrap_or_else(|| "nothing".to_owned());
                Err(Attempt::Failed(RemoteError::Unreachable { node, reason: format!("{reason}; its ProxyCommand says: {said}") }))
            }
            (outcome, _) => outcome,
        }
    }

    fn login(&self, mut session: Session, socket: Arc<OwnedFd>, settings: &Settings, endpoint: &Endpoint) -> Result<Link, Attempt> {
        let options = &self.options;
        session.set_tcp_stream(Arc::clone(&socket));
        session.set_timeout(u32::try_from(3 * options.connect_timeout.as_millis()).unwrap_or(u32::MAX));
        session.handshake().map_err(|e| {
            let address = settings.address();
            // libssh2 passes over lines before the greeting, and keeps the last one.
            let said = session.banner_bytes().unwrap_or_default();
            if disconnected(&e) && NOT_NOW.iter().any(|words| said.starts_with(words)) {
                let reason = format!(
                    "{address} temporarily refuses this machine: sshd does that after failed logins (PerSourcePenalties in its \
                     sshd_config), or when many log in at once"
                );
                return Attempt::NotNow(unreachable(settings, reason));
            }
            if disconnected(&e) {
                let reason = format!("{address} closed the connection at once ({})", words(&e));
                return Attempt::Busy(unreachable(settings, reason));
            }
            if disagree(&e) {
                let reason = format!(
                    "{address} ended the key exchange: its sshd and mfsctl probably have no algorithm in common; `mfsctl docs inventory` lists \
                     those of mfsctl"
                );
                return Attempt::Failed(wrong(settings, reason));
            }
            let why = if timed_out(&e) { "no ssh greeting in time".to_owned() } else { format!("ssh handshake failed: {}", words(&e)) };
            Attempt::Failed(unreachable(settings, format!("{address}: {why}")))
        })?;
        known_hosts::verify(&session, settings, options.accept_new_host_keys)?;
        // A server that itself signs with SHA-1 takes nothing newer of an RSA key.
        if session.methods(MethodType::HostKey) == Some("ssh-rsa") {
            let _ = session.method_pref(MethodType::SignAlgo, "ssh-rsa");
        }
        let begun = Instant::now();
        let is_open = || lock(&endpoint.is_open);
        let alone = {
            let open = is_open();
            if *open { None } else { Some(open) }
        };
        if let Some(error) = self.refusal(settings) {
            return Err(Attempt::Failed(error));
        }
        let outcome = auth::login(&session, socket.as_fd(), settings, &self.asker).map_err(|error| match error {
            LoginError::Again(error) => Attempt::Busy(error),
            LoginError::HungUp(error) if begun.elapsed() >= PERSON_TIME => Attempt::Busy(error),
            LoginError::HungUp(error) | LoginError::Failed(error) => Attempt::Failed(error),
        });
        let mut is_refused = false;
        if let Err(Attempt::Failed(error @ RemoteError::Auth { .. })) = &outcome {
            let mut refused = lock(&self.refused);
            refused.insert(login_name(settings), (Instant::now(), error.clone()));
            is_refused = true;
        }
        *alone.unwrap_or_else(is_open) = !is_refused;
        outcome?;
        Ok(Link::new(&settings.node, session, socket, options))
    }

    /// Finds out how commands become root's.
    fn root(&self, node: &mut SshTransport, settings: &Settings) -> Result<Root, RemoteError> {
        if settings.user == "root" {
            return Ok(Root::Login);
        }
        let output = node.run(&sudo::probe())?;
        let denied = |reason: SudoFailure| RemoteError::Sudo { node: settings.node.clone(), user: settings.user.clone(), reason };
        if let Some(root) = sudo::read_probe(&output.text(), &output.error_text()).map_err(denied)? {
            return Ok(root);
        }
        let mut attempt = |password: &str| -> Result<Option<Root>, RemoteError> {
            let tried = (login_name(settings), password.to_owned());
            if lock(&self.wrong).get(&tried).is_some_and(|since| since.elapsed() < WRONG_TIME) {
                return Ok(None);
            }
            let output = node.run(&sudo::trial(password))?;
            if output.success() {
                return Ok(Some(Root::Password(password.to_owned())));
            }
            let said = output.error_text();
            if let Some(reason) = sudo::refusal(&said) {
                return Err(denied(reason));
            }
            if sudo::is_wrong(&said) {
                lock(&self.wrong).insert(tried, Instant::now());
            }
            Ok(None)
        };
        let mistyped = || denied(SudoFailure::WrongPassword);
        if let Some(password) = &settings.sudo_password {
            return attempt(password)?.ok_or_else(mistyped);
        }
        // Mostly it is that of the login.
        if let Some(password) = &settings.password
            && let Some(root) = attempt(password)?
        {
            return Ok(root);
        }
        match self.asker.ask(&format!("sudo password of {}", settings.user), &settings.node, attempt)? {
            Asked::Right(root) => Ok(root),
            Asked::Wrong => Err(mistyped()),
            Asked::Nobody => Err(denied(SudoFailure::PasswordUnavailable)),
        }
    }
}

/// What makes two logins the same.
fn login_name(settings: &Settings) -> String {
    format!("{}@{} {:?} {:?} {:?}", settings.user, settings.address(), settings.jump, settings.proxy, settings.identities)
}

fn unreachable(settings: &Settings, reason: String) -> RemoteError {
    RemoteError::Unreachable { node: settings.node.clone(), reason }
}

fn wrong(settings: &Settings, reason: String) -> RemoteError {
    RemoteError::Settings { node: settings.node.clone(), reason }
}

fn no_answer(node: &str, address: &str, within: Duration) -> RemoteError {
    RemoteError::Unreachable { node: node.to_owned(), reason: format!("no answer from {address} within {} s", within.as_secs_f32()) }
}

impl Connect for SshConnector {
    fn connect(&self, target: &Target) -> Result<Box<dyn Transport>, RemoteError> {
        let settings = Settings::resolve(target, &self.options)?;
        let link = self.open(&settings, target, 0)?;
        let mut node = SshTransport::new(link, self.options.output_limit);
        let root =
            self.root(&mut node, &settings).inspect_err(|error| debug!(target: "ssh", node = settings.node, %error, "sudo failed"))?;
        let method = match root {
            Root::Login => "login",
            Root::Free => "sudo",
            Root::Password(_) => "sudo with a password",
        };
        debug!(target: "ssh", node = settings.node, method, "became root");
        node.become_root(root, &settings.user);
        Ok(Box::new(node))
    }

    fn log_in(&self, target: &Target) -> Result<Box<dyn Transport>, RemoteError> {
        let patient = Self::new(SshOptions { silence: self.options.silence.max(SHELL_SILENCE), ..self.options.clone() });
        let link = patient.open(&Settings::resolve(target, &patient.options)?, target, 0)?;
        Ok(Box::new(SshTransport::new(link, self.options.output_limit)))
    }
}

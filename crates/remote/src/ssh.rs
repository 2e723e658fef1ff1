//! Connects to nodes over SSH, and is the only user of the ssh2 crate. The entry point is
//! [`SshConnector`].
//!
//! Each session belongs to one thread, and never blocks inside libssh2 once it is logged in.

mod auth;
mod config;
mod dialog;
mod direct;
mod error_code;
mod jump;
mod known_hosts;
mod link;
mod login_shell;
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
pub use self::config::matches_wildcard;
pub use self::direct::{DirectAttempt, DirectRoute};
use self::error_code::{is_disconnected, is_key_exchange_failure, is_timeout, ssh_error_message};
pub use self::jump::parse_destination;
use self::link::SshLink;
pub use self::prompt::{NoPrompt, SecretPrompt, TerminalPrompt};
use self::prompt::{SecretCache, SecretOutcome};
use self::proxy::ProxyProcess;
use self::settings::ResolvedSshSettings;
use self::sudo::RootAccess;
use self::transport::SshTransport;
use super::semaphore::{Semaphore, SemaphorePermit};
use super::{
    ConnectionTarget, Connector, RemoteError, SudoFailure, Transport, lock_ignoring_poison,
};

/// The number of attempts to connect to a server that disconnects before the login.
const MAX_CONNECT_ATTEMPTS: u32 = 6;
/// The number of concurrent logins that even a restrictive sshd accepts.
const MIN_CONCURRENT_LOGINS: usize = 3;
/// The longest chain of jump hosts, which makes a cycle end.
const MAX_JUMP_HOPS: usize = 8;
/// A server that disconnects after a login has lasted this long is assumed to have timed out while
/// the operator typed (`LoginGraceTime`, sshd_config(5)).
const LOGIN_GRACE_THRESHOLD: Duration = Duration::from_secs(20);
/// How long an interactive shell survives a network outage, because whatever runs in the shell
/// would end with it. TCP retransmits after one minute, and then after two.
const INTERACTIVE_SILENCE_TIMEOUT: Duration = Duration::from_secs(180);
/// How long a refused login is not retried. Since 9.8, sshd blocks an address that keeps failing,
/// and with it all users of that address (`PerSourcePenalties`, sshd_config(5)).
const REFUSED_LOGIN_BACKOFF: Duration = Duration::from_secs(30);
/// How long a wrong sudo password is not retried, which matters for commands that poll the nodes
/// for days. Many accounts are locked after three failures within a quarter of an hour
/// (`fail_interval`, pam_faillock(8)), and sudo prompts twice, so each attempt counts as two.
const WRONG_SUDO_PASSWORD_BACKOFF: Duration = Duration::from_secs(16 * 60);
/// The messages that sshd sends instead of its banner to an address that it temporarily refuses,
/// because of `PerSourcePenalties` or `MaxStartups` (sshd.c).
const THROTTLING_BANNERS: [&[u8]; 2] = [b"Not allowed at this time", b"Exceeded MaxStartups"];

/// The options that apply to all SSH connections.
#[derive(Clone)]
pub struct SshOptions {
    /// Remember host keys never seen before instead of refusing them.
    pub accept_new_host_keys: bool,
    /// The timeout for name resolution and the TCP connection. The SSH handshake may take three
    /// times as long, because a node that has just booted accepts connections long before its sshd
    /// has time for them.
    pub connect_timeout: Duration,
    /// Time between keepalives (two seconds at least), and between `alive` lines to a held command.
    pub keepalive_interval: Duration,
    /// Time a peer may leave keepalives unanswered before the connection counts as lost.
    pub silence_timeout: Duration,
    /// The source of passphrases and passwords that the operator must enter.
    pub prompts: Arc<dyn SecretPrompt>,
    /// The home directory with `.ssh`; the user's own when `None`.
    pub home: Option<PathBuf>,
    /// Directory of `ssh_config` and `ssh_known_hosts`.
    pub system_dir: PathBuf,
    /// Socket of the ssh agent.
    pub agent: Option<PathBuf>,
    /// The maximum number of logins in progress to one sshd, which must stay below its
    /// `MaxStartups` (10 by default). Completed logins do not count.
    pub logins_per_host: usize,
    /// The maximum number of bytes that are retained of each output of a command.
    pub output_limit: usize,
}

impl Default for SshOptions {
    fn default() -> Self {
        Self {
            accept_new_host_keys: false,
            connect_timeout: Duration::from_secs(10),
            keepalive_interval: Duration::from_secs(5),
            silence_timeout: Duration::from_secs(20),
            prompts: Arc::new(TerminalPrompt),
            home: None,
            system_dir: PathBuf::from("/etc/ssh"),
            agent: std::env::var_os("SSH_AUTH_SOCK").filter(|s| !s.is_empty()).map(PathBuf::from),
            logins_per_host: 8,
            output_limit: 64 << 20,
        }
    }
}

/// Opens SSH connections. The process has one connector, which all workers share.
pub struct SshConnector {
    options: SshOptions,
    secrets: SecretCache,
    /// The login throttle of each sshd, by jump host and address.
    endpoints: Mutex<HashMap<String, Arc<LoginThrottle>>>,
    /// Limits concurrent logins through a `ProxyCommand`. That is usually an ssh to a single jump
    /// host, whose sshd counts them together.
    proxy_logins: Semaphore,
    /// The time and the error of each refused login, by login key.
    refused_logins: Mutex<HashMap<String, (Instant, RemoteError)>>,
    /// The time at which a sudo password was rejected, by login key and password.
    wrong_sudo_passwords: Mutex<HashMap<(String, String), Instant>>,
}

/// Limits the logins to one sshd, which may be the jump host of many nodes.
struct LoginThrottle {
    /// The permits for concurrent logins.
    permits: Semaphore,
    /// How many permits may still be withdrawn. One is withdrawn each time that the server
    /// disconnects. With an unusually low `MaxStartups`, the server would otherwise keep
    /// disconnecting until the attempts are used up.
    removable_permits: Mutex<usize>,
    /// Whether a login has happened and the last one was not refused. Otherwise the next login runs
    /// alone, because the penalties of concurrent refusals add up, and sshd blocks this address for
    /// up to ten minutes.
    allows_parallel_logins: Mutex<bool>,
}

impl LoginThrottle {
    fn new(permits: usize) -> Self {
        let spare = Mutex::new(permits.saturating_sub(MIN_CONCURRENT_LOGINS));
        Self {
            permits: Semaphore::new(permits),
            removable_permits: spare,
            allows_parallel_logins: Mutex::default(),
        }
    }

    /// Permanently withdraws the permit of a login that the server disconnected, unless only
    /// [`MIN_CONCURRENT_LOGINS`] remain.
    fn reduce_concurrency(&self, permit: SemaphorePermit<'_>) {
        let mut spare = lock_ignoring_poison(&self.removable_permits);
        if *spare > 0 {
            *spare -= 1;
            permit.forget();
        }
    }
}

/// The reason why one connection attempt failed, which decides whether it is retried.
enum ConnectFailure {
    /// The server disconnected at a point where a busy server does. The attempt is retried.
    Busy(RemoteError),
    /// The server stated that it refuses this address temporarily. The attempt is retried.
    Throttled(RemoteError),
    /// The attempt is not retried.
    Fatal(RemoteError),
}

impl From<RemoteError> for ConnectFailure {
    fn from(error: RemoteError) -> Self {
        Self::Fatal(error)
    }
}

impl SshConnector {
    pub fn new(options: SshOptions) -> Self {
        let secrets = SecretCache::new(Arc::clone(&options.prompts));
        let proxies = Semaphore::new(options.logins_per_host);
        Self {
            options,
            secrets,
            endpoints: Mutex::default(),
            proxy_logins: proxies,
            refused_logins: Mutex::default(),
            wrong_sudo_passwords: Mutex::default(),
        }
    }

    /// Returns the error of an identical login that was refused within [`REFUSED_LOGIN_BACKOFF`],
    /// if there was one.
    fn recent_refusal(&self, settings: &ResolvedSshSettings) -> Option<RemoteError> {
        let refused = lock_ignoring_poison(&self.refused_logins);
        let (_, error) = refused
            .get(&login_cache_key(settings))
            .filter(|(since, _)| since.elapsed() < REFUSED_LOGIN_BACKOFF)?;
        let mut error = error.clone();
        if let RemoteError::Auth { node, is_jump_host, .. } = &mut error {
            settings.node.clone_into(node);
            *is_jump_host = settings.is_jump_host;
        }
        Some(error)
    }

    /// Opens an authenticated session, through jump hosts if there are any, and retries with
    /// backoff while the server is busy. `hops` is the depth in the chain of jump hosts.
    fn open_link(
        &self,
        settings: &ResolvedSshSettings,
        target: &ConnectionTarget,
        hops: usize,
    ) -> Result<SshLink, RemoteError> {
        if hops > MAX_JUMP_HOPS {
            return Err(settings_error(
                settings,
                format!("more than {MAX_JUMP_HOPS} jump hosts in a row: is there a loop?"),
            ));
        }

        if let Some(error) = self.recent_refusal(settings) {
            debug!(
                target: "ssh",
                node = settings.node,
                %error,
                "not connecting: the same login was refused a moment ago"
            );
            return Err(error);
        }

        let mut tries = 0;
        loop {
            tries += 1;
            match self.attempt_with_logging(settings, target, hops, tries) {
                Ok(link) => return Ok(link),
                Err(ConnectFailure::Fatal(error)) => return Err(error),
                Err(ConnectFailure::Busy(error) | ConnectFailure::Throttled(error))
                    if tries >= MAX_CONNECT_ATTEMPTS =>
                {
                    return Err(error);
                }
                Err(ConnectFailure::Busy(_) | ConnectFailure::Throttled(_)) => {
                    // 0.15 s doubling to 2.4 s, each ±50 %, so that many workers do not come back
                    // together.
                    let pause = 0.15 * f64::from(1 << (tries - 1)) * rand::random_range(0.5..1.5);
                    debug!(
                        target: "ssh",
                        node = settings.node,
                        delay_ms = Duration::from_secs_f64(pause).as_millis(),
                        "retrying"
                    );
                    thread::sleep(Duration::from_secs_f64(pause));
                }
            }
        }
    }

    /// Makes one attempt to connect, and logs its start and its result.
    fn attempt_with_logging(
        &self,
        settings: &ResolvedSshSettings,
        target: &ConnectionTarget,
        hops: usize,
        attempt: u32,
    ) -> Result<SshLink, ConnectFailure> {
        let node = settings.node.as_str();
        let address = settings.address();
        let started = Instant::now();

        // The text of a ProxyCommand may hold a password.
        let jump_host = settings.jump.as_deref();
        let proxy_command = settings.proxy_command.is_some().then_some(true);
        debug!(
            target: "ssh",
            node,
            address,
            user = settings.user,
            jump_host,
            proxy_command,
            attempt,
            "connecting"
        );

        let result = self.try_open_link(settings, target, hops);
        let elapsed_ms = started.elapsed().as_millis();
        match &result {
            Ok(_) => debug!(target: "ssh", node, address, elapsed_ms, "connected"),
            Err(
                ConnectFailure::Busy(error)
                | ConnectFailure::Throttled(error)
                | ConnectFailure::Fatal(error),
            ) => {
                debug!(target: "ssh", node, address, elapsed_ms, %error, "connection failed");
            }
        }
        result
    }

    /// Makes one attempt to open an authenticated session: directly, through a jump host, or
    /// through a `ProxyCommand`.
    fn try_open_link(
        &self,
        settings: &ResolvedSshSettings,
        target: &ConnectionTarget,
        hops: usize,
    ) -> Result<SshLink, ConnectFailure> {
        let options = &self.options;
        let session = Session::new().map_err(|e| {
            unreachable_error(settings, format!("libssh2: {}", ssh_error_message(&e)))
        })?;
        known_hosts::prefer_known_key_types(&session, settings)?;

        // The jump hosts are connected before a permit is taken here, so that no two threads wait
        // for each other's permits.
        let jump = match jump::last_jump_host(settings, target)? {
            Some(hop) => Some(self.open_link(
                &ResolvedSshSettings::resolve_jump_host(&hop, options)?,
                &hop,
                hops + 1,
            )?),
            None => None,
        };

        let address = format!("{:?} {}", settings.jump, settings.address());
        let mut endpoints = lock_ignoring_poison(&self.endpoints);
        let new = || Arc::new(LoginThrottle::new(options.logins_per_host));
        let throttle = Arc::clone(endpoints.entry(address).or_insert_with(new));
        drop(endpoints);

        let Ok(permit) = throttle.permits.acquire(|| Ok::<(), Infallible>(()));
        let _proxy_permit = settings
            .proxy_command
            .as_ref()
            .map(|_| self.proxy_logins.acquire(|| Ok::<(), Infallible>(())));

        // The login may have been refused meanwhile. sshd also adds a penalty of one second for
        // each connection that does not log in (`noauth`).
        if let Some(error) = self.recent_refusal(settings) {
            return Err(ConnectFailure::Fatal(error));
        }

        let mut proxy = None;
        let socket = match (jump, &settings.proxy_command) {
            (Some(jump), _) => jump::open_tunnel(jump, settings, options.connect_timeout)?,
            (None, Some(line)) => {
                let (program, socket) = ProxyProcess::start(settings, line)?;
                proxy = Some(program);
                socket
            }
            (None, None) => OwnedFd::from(netns::dial_host(
                settings,
                options.connect_timeout,
                options.silence_timeout,
            )?),
        };

        let outcome =
            self.handshake_and_authenticate(session, Arc::new(socket), settings, &throttle);
        if matches!(outcome, Err(ConnectFailure::Busy(_) | ConnectFailure::Throttled(_))) {
            throttle.reduce_concurrency(permit);
        }
        match (outcome, proxy) {
            (Err(ConnectFailure::Busy(RemoteError::Unreachable { node, reason })), Some(proxy)) => {
                let stderr = proxy.last_error_line().unwrap_or_else(|| "nothing".to_owned());
                Err(ConnectFailure::Fatal(RemoteError::Unreachable {
                    node,
                    reason: format!("{reason}; its ProxyCommand says: {stderr}"),
                }))
            }
            (outcome, _) => outcome,
        }
    }

    /// Performs the SSH handshake on `socket`, verifies the host key and authenticates. A refusal
    /// is recorded, so that the login is not retried soon.
    fn handshake_and_authenticate(
        &self,
        mut session: Session,
        socket: Arc<OwnedFd>,
        settings: &ResolvedSshSettings,
        throttle: &LoginThrottle,
    ) -> Result<SshLink, ConnectFailure> {
        let options = &self.options;
        session.set_tcp_stream(Arc::clone(&socket));
        session.set_timeout(
            u32::try_from(3 * options.connect_timeout.as_millis()).unwrap_or(u32::MAX),
        );
        session.handshake().map_err(|e| {
            let address = settings.address();
            // libssh2 skips any lines before the banner, and retains the last one.
            let banner = session.banner_bytes().unwrap_or_default();
            if is_disconnected(&e)
                && THROTTLING_BANNERS.iter().any(|prefix| banner.starts_with(prefix))
            {
                let reason = format!(
                    "{address} temporarily refuses the control node: sshd does this after failed \
                     logins (PerSourcePenalties in its sshd_config), or during many simultaneous \
                     logins"
                );
                return ConnectFailure::Throttled(unreachable_error(settings, reason));
            }

            if is_disconnected(&e) {
                let reason =
                    format!("{address} closed the connection at once ({})", ssh_error_message(&e));
                return ConnectFailure::Busy(unreachable_error(settings, reason));
            }
            if is_key_exchange_failure(&e) {
                let reason = format!(
                    "{address} ended the key exchange: its sshd and mfsctl probably have no \
                     algorithm in common; `mfsctl docs inventory` lists those of mfsctl"
                );
                return ConnectFailure::Fatal(settings_error(settings, reason));
            }

            let detail = if is_timeout(&e) {
                "timed out waiting for the ssh banner".to_owned()
            } else {
                format!("ssh handshake failed: {}", ssh_error_message(&e))
            };
            ConnectFailure::Fatal(unreachable_error(settings, format!("{address}: {detail}")))
        })?;
        known_hosts::verify_host_key(&session, settings, options.accept_new_host_keys)?;

        // A server that signs with SHA-1 itself accepts no newer signature from an RSA key.
        if session.methods(MethodType::HostKey) == Some("ssh-rsa") {
            let _ = session.method_pref(MethodType::SignAlgo, "ssh-rsa");
        }

        let started = Instant::now();
        let lock_parallel_flag = || lock_ignoring_poison(&throttle.allows_parallel_logins);
        let exclusive_guard = {
            let guard = lock_parallel_flag();
            if *guard { None } else { Some(guard) }
        };
        if let Some(error) = self.recent_refusal(settings) {
            return Err(ConnectFailure::Fatal(error));
        }

        let outcome = auth::authenticate_session(&session, socket.as_fd(), settings, &self.secrets)
            .map_err(|error| match error {
                LoginError::Retry(error) => ConnectFailure::Busy(error),
                LoginError::Disconnected(error) if started.elapsed() >= LOGIN_GRACE_THRESHOLD => {
                    ConnectFailure::Busy(error)
                }
                LoginError::Disconnected(error) | LoginError::Failed(error) => {
                    ConnectFailure::Fatal(error)
                }
            });

        let mut is_refused = false;
        if let Err(ConnectFailure::Fatal(error @ RemoteError::Auth { .. })) = &outcome {
            let mut refused = lock_ignoring_poison(&self.refused_logins);
            refused.insert(login_cache_key(settings), (Instant::now(), error.clone()));
            is_refused = true;
        }

        *exclusive_guard.unwrap_or_else(lock_parallel_flag) = !is_refused;
        outcome?;
        Ok(SshLink::new(&settings.node, session, socket, options))
    }

    /// Determines how commands can run as root on this connection: directly, with passwordless
    /// sudo, or with a sudo password.
    ///
    /// A configured sudo password is the only one tried. Without one, the login password is tried,
    /// and then the operator is prompted.
    fn detect_root_access(
        &self,
        transport: &mut SshTransport,
        settings: &ResolvedSshSettings,
    ) -> Result<RootAccess, RemoteError> {
        if settings.user == "root" {
            return Ok(RootAccess::RootLogin);
        }
        let output = transport.run(&sudo::root_access_probe())?;
        let denied = |reason: SudoFailure| RemoteError::Sudo {
            node: settings.node.clone(),
            user: settings.user.clone(),
            reason,
        };

        if let Some(root) =
            sudo::parse_root_access_probe(&output.stdout_text(), &output.stderr_text())
                .map_err(denied)?
        {
            return Ok(root);
        }

        let mut attempt = |password: &str| -> Result<Option<RootAccess>, RemoteError> {
            let tried = (login_cache_key(settings), password.to_owned());
            if lock_ignoring_poison(&self.wrong_sudo_passwords)
                .get(&tried)
                .is_some_and(|since| since.elapsed() < WRONG_SUDO_PASSWORD_BACKOFF)
            {
                return Ok(None);
            }

            let output = transport.run(&sudo::password_check_request(password))?;
            if output.success() {
                return Ok(Some(RootAccess::SudoWithPassword(password.to_owned())));
            }

            let stderr = output.stderr_text();
            if let Some(reason) = sudo::parse_sudo_refusal(&stderr) {
                return Err(denied(reason));
            }
            if sudo::is_wrong_password(&stderr) {
                lock_ignoring_poison(&self.wrong_sudo_passwords).insert(tried, Instant::now());
            }
            Ok(None)
        };

        let mistyped = || denied(SudoFailure::WrongPassword);
        if let Some(password) = &settings.sudo_password {
            return attempt(password)?.ok_or_else(mistyped);
        }

        // The sudo password is usually the login password.
        if let Some(password) = &settings.password
            && let Some(root) = attempt(password)?
        {
            return Ok(root);
        }
        match self.secrets.find_secret(
            &format!("sudo password of {}", settings.user),
            &settings.node,
            attempt,
        )? {
            SecretOutcome::Accepted(root) => Ok(root),
            SecretOutcome::Rejected => Err(mistyped()),
            SecretOutcome::Unavailable => Err(denied(SudoFailure::PasswordUnavailable)),
        }
    }
}

/// Returns a key that is equal for identical logins: the same user, address, jump host, proxy and
/// identities.
fn login_cache_key(settings: &ResolvedSshSettings) -> String {
    format!(
        "{}@{} {:?} {:?} {:?}",
        settings.user,
        settings.address(),
        settings.jump,
        settings.proxy_command,
        settings.identities
    )
}

/// Builds a [`RemoteError::Unreachable`] for the node of `settings`.
fn unreachable_error(settings: &ResolvedSshSettings, reason: String) -> RemoteError {
    RemoteError::Unreachable { node: settings.node.clone(), reason }
}

/// Builds a [`RemoteError::Settings`] for the node of `settings`.
fn settings_error(settings: &ResolvedSshSettings, reason: String) -> RemoteError {
    RemoteError::Settings { node: settings.node.clone(), reason }
}

/// Builds the [`RemoteError::Unreachable`] for an address that did not respond within `timeout`.
fn connect_timeout_error(node: &str, address: &str, timeout: Duration) -> RemoteError {
    RemoteError::Unreachable {
        node: node.to_owned(),
        reason: format!("no answer from {address} within {} s", timeout.as_secs_f32()),
    }
}

impl Connector for SshConnector {
    fn connect(&self, target: &ConnectionTarget) -> Result<Box<dyn Transport>, RemoteError> {
        let settings = ResolvedSshSettings::resolve(target, &self.options)?;
        let link = self.open_link(&settings, target, 0)?;
        let mut transport = SshTransport::new(link, self.options.output_limit);
        let root = self.detect_root_access(&mut transport, &settings).inspect_err(
            |error| debug!(target: "ssh", node = settings.node, %error, "sudo failed"),
        )?;
        let method = match root {
            RootAccess::RootLogin => "login",
            RootAccess::PasswordlessSudo => "sudo",
            RootAccess::SudoWithPassword(_) => "sudo with a password",
        };
        debug!(target: "ssh", node = settings.node, method, "became root");
        transport.set_root_access(root, &settings.user);
        if settings.jump.is_none() && settings.proxy_command.is_none() {
            transport.direct_settings = Some(settings);
        }
        Ok(Box::new(transport))
    }

    fn connect_for_terminal(
        &self,
        target: &ConnectionTarget,
    ) -> Result<Box<dyn Transport>, RemoteError> {
        let connector = Self::new(SshOptions {
            silence_timeout: self.options.silence_timeout.max(INTERACTIVE_SILENCE_TIMEOUT),
            ..self.options.clone()
        });
        let link = connector.open_link(
            &ResolvedSshSettings::resolve(target, &connector.options)?,
            target,
            0,
        )?;
        Ok(Box::new(SshTransport::new(link, self.options.output_limit)))
    }
}

//! Authenticates an SSH session. Methods that need no prompt are tried first, and those that prompt
//! the operator last. The entry point is [`authenticate_session`].
//!
//! The agent's identities are tried one by one, because libssh2's own agent login tries only the
//! first. Those that belong to a configured key come first, because sshd gives up after six
//! attempts.

use std::fs;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::getuid;
use ssh2::{Error, Session};

use super::dialog::KeyboardDialog;
use super::error_code::{
    is_auth_refused, is_auth_unanswered, is_disconnected, is_partial_key_success, is_timeout,
    is_unreadable_key, ssh_error_message,
};
use super::prompt::{SecretCache, SecretOutcome};
use super::settings::ResolvedSshSettings;
use super::{LOGIN_GRACE_THRESHOLD, unreachable_error};
use crate::{AuthFailure, RemoteError};

/// How long a server may take to close the connection after its last message.
const DISCONNECT_WAIT: Duration = Duration::from_millis(200);
/// The maximum number of attempts with passwords and one-time codes. sshd allows six attempts in
/// total (`MaxAuthTries`, sshd_config(5)).
const MAX_PASSWORD_ATTEMPTS: usize = 5;

/// The reason why authentication failed.
pub(super) enum LoginError {
    /// The server closed the connection.
    Disconnected(RemoteError),
    /// The server disconnected after a password that is valid on another node. The login is retried
    /// without that password.
    Retry(RemoteError),
    Failed(RemoteError),
}

impl From<RemoteError> for LoginError {
    fn from(error: RemoteError) -> Self {
        Self::Failed(error)
    }
}

/// Authenticates the session with keys, the agent and passwords. If all fail, the error lists
/// everything that was tried.
pub(super) fn authenticate_session(
    session: &Session,
    socket: BorrowedFd<'_>,
    settings: &ResolvedSshSettings,
    secrets: &SecretCache,
) -> Result<(), LoginError> {
    let configured = settings.identities.iter().filter_map(|path| read_public_key(path)).collect();
    let mut authenticator = SshAuthenticator {
        session,
        socket,
        settings,
        secrets,
        tried: Vec::new(),
        agent_attempts: 0,
        has_partial_success: false,
        methods: Vec::new(),
        configured_public_keys: configured,
    };

    let done = authenticator.refresh_methods()? || authenticator.try_all_methods()?;
    if done {
        // A server may need several methods; the last one that was tried completed the login.
        let method = authenticator.tried.last().map_or("none", String::as_str);
        let tried = authenticator.tried.join(", ");
        tracing::debug!(
            target: "ssh",
            node = settings.node,
            user = settings.user,
            method,
            tried,
            "authenticated"
        );
    }

    if done {
        Ok(())
    } else {
        Err(LoginError::Failed(authenticator.auth_error(AuthFailure::CredentialsRejected, None)))
    }
}

/// The state of the authentication of one session. Its methods return `Ok(true)` once the session
/// is authenticated.
struct SshAuthenticator<'a> {
    session: &'a Session,
    socket: BorrowedFd<'a>,
    settings: &'a ResolvedSshSettings,
    secrets: &'a SecretCache,
    /// Descriptions of the attempts so far, for the error message.
    tried: Vec<String>,
    /// How many entries of `tried` concern the SSH agent.
    agent_attempts: usize,
    /// Whether the server has accepted a key, and requires a further method.
    has_partial_success: bool,
    /// The authentication methods that the server currently accepts.
    methods: Vec<String>,
    /// The public keys of the configured identities, in the form in which the agent lists them.
    configured_public_keys: Vec<Vec<u8>>,
}

impl SshAuthenticator<'_> {
    /// Tries the agent, key files and passwords, with everything that prompts the operator last.
    /// Returns whether the session is authenticated.
    fn try_all_methods(&mut self) -> Result<bool, LoginError> {
        let keys = if self.server_offers("publickey") { self.load_keys() } else { Vec::new() };
        let has_explicit_keys = self.settings.has_explicit_identities;
        let has_password = self.settings.password.is_some();

        // Explicitly configured keys come before the agent's other keys, which may use up the
        // server's limit of attempts.
        if self.try_agent(true)? || (!has_explicit_keys && self.try_agent(false)?) {
            return Ok(true);
        }

        let (locked, unlocked): (Vec<PrivateKeyFile>, Vec<PrivateKeyFile>) =
            keys.into_iter().partition(|k| {
                k.encrypted && !self.secrets.has_accepted_secret(&k.passphrase_prompt())
            });
        Ok(self.try_keys(&unlocked)?
            || (has_explicit_keys && self.try_agent(false)?)
            || (has_password && self.try_password()?)
            || self.try_keys(&locked)?
            || (!has_password && self.try_password()?))
    }

    /// Tries each key in turn while the server accepts public keys. Returns whether the session is
    /// authenticated.
    fn try_keys(&mut self, keys: &[PrivateKeyFile]) -> Result<bool, LoginError> {
        for key in keys {
            if self.server_offers("publickey") && self.try_key(key)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Queries the authentication methods that the server currently accepts. Returns `true` if the
    /// session is authenticated and needs none.
    fn refresh_methods(&mut self) -> Result<bool, LoginError> {
        let methods = self.session.auth_methods(&self.settings.user);
        // A server that requires no authentication returns neither a list nor an error.
        if self.session.authenticated() {
            return Ok(true);
        }
        self.methods = methods
            .map_err(|e| self.classify_fatal_error(&e))?
            .split(',')
            .map(str::to_owned)
            .collect();
        Ok(false)
    }

    /// Returns whether the server currently accepts this authentication method.
    fn server_offers(&self, method: &str) -> bool {
        self.methods.iter().any(|m| m == method)
    }

    /// Notes an attempt with the SSH agent for the error message.
    fn record_agent_attempt(&mut self, description: &str) {
        self.tried.push(format!("agent {description}"));
        self.agent_attempts += 1;
    }

    /// Builds the [`RemoteError::Auth`] that lists all attempts, followed by `note` or else by the
    /// server's methods.
    fn auth_error(&self, cause: AuthFailure, note: Option<&str>) -> RemoteError {
        let mut tried = if self.tried.is_empty() {
            "nothing: no key, no agent, no password".to_owned()
        } else {
            self.tried.join(", ")
        };
        tried += &note.map_or_else(
            || format!("; the server accepts {}", self.methods.join(", ")),
            |note| format!("; {note}"),
        );
        if !self.settings.skipped.is_empty() {
            tried = format!(
                "{tried}; unknown settings in ssh's configuration: {}",
                self.settings.skipped.join(", ")
            );
        }

        RemoteError::Auth {
            node: self.settings.node.clone(),
            user: self.settings.user.clone(),
            tried,
            cause,
            is_jump_host: self.settings.is_jump_host,
        }
    }

    /// Converts a libssh2 error that ends the authentication into a disconnection, a timeout or a
    /// refusal.
    fn classify_fatal_error(&self, error: &Error) -> LoginError {
        if is_disconnected(error) || self.is_closed_within(DISCONNECT_WAIT) {
            // Few servers give up after two attempts (`MaxAuthTries`). They do disconnect after a
            // valid key if PAM rejects the user (auth2.c).
            let (cause, why) = match self.tried.len() {
                1 | 2 => (
                    AuthFailure::AccountRejected,
                    "because PAM rejects this user, or after too many attempts",
                ),
                _ if self.agent_attempts > 1 => {
                    (AuthFailure::TooManyAgentKeys, "probably after too many attempts")
                }
                _ => (AuthFailure::CredentialsRejected, "probably after too many attempts"),
            };
            return LoginError::Disconnected(self.auth_error(
                cause,
                Some(&format!("then the server closed the connection, {why}")),
            ));
        }

        if is_timeout(error) || is_auth_unanswered(error) {
            return LoginError::Failed(unreachable_error(
                self.settings,
                "no answer while logging in".to_owned(),
            ));
        }

        LoginError::Failed(
            self.auth_error(AuthFailure::CredentialsRejected, Some(&ssh_error_message(error))),
        )
    }

    /// Returns whether an authentication attempt completed the login. Fails if the connection is no
    /// longer usable.
    fn evaluate_attempt(&mut self, outcome: Result<(), Error>) -> Result<bool, LoginError> {
        match outcome {
            Ok(()) => Ok(self.session.authenticated()),
            Err(e)
                if is_disconnected(&e)
                    || is_timeout(&e)
                    || is_auth_unanswered(&e)
                    || self.is_closed_within(Duration::ZERO) =>
            {
                Err(self.classify_fatal_error(&e))
            }
            // The server may require a password in addition (`AuthenticationMethods`,
            // sshd_config(5)).
            Err(e) if is_partial_key_success(&e) => {
                self.has_partial_success = true;
                self.refresh_methods()
            }
            Err(_) => Ok(false),
        }
    }

    /// Returns whether the server has closed the connection, or does so within `timeout`.
    fn is_closed_within(&self, timeout: Duration) -> bool {
        let ends = PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR;
        let mut fds = [PollFd::from_borrowed_fd(self.socket, ends)];
        let ready = poll(&mut fds, Timespec::try_from(timeout).ok().as_ref());
        ready.is_ok_and(|n| n > 0) && fds.iter().any(|fd| fd.revents().intersects(ends))
    }

    /// Tries the agent's identities: those that belong to configured keys if `configured` is true,
    /// and otherwise all others. Returns whether the session is authenticated.
    fn try_agent(&mut self, configured: bool) -> Result<bool, LoginError> {
        if !self.server_offers("publickey") || (!configured && self.settings.identities_only) {
            return Ok(false);
        }
        let Some(socket) = self.settings.agent.clone() else { return Ok(false) };
        let identities = self.session.agent().and_then(|mut agent| {
            agent.set_identity_path(&socket)?;
            agent.connect()?;
            agent.list_identities()?;
            let identities = agent.identities()?;
            Ok((agent, identities))
        });

        let Ok((agent, identities)) = identities else {
            if configured {
                self.record_agent_attempt(&format!("at {} (does not answer)", socket.display()));
            }
            return Ok(false);
        };

        for identity in &identities {
            if !self.server_offers("publickey")
                || self
                    .configured_public_keys
                    .iter()
                    .any(|key| is_key_or_its_certificate(identity.blob(), key))
                    != configured
            {
                continue;
            }

            if is_security_key(identity.blob()) {
                self.record_agent_attempt(&format!("{} ({NO_SECURITY_KEYS})", identity.comment()));
                continue;
            }

            self.record_agent_attempt(identity.comment());
            if self.evaluate_attempt(agent.userauth(&self.settings.user, identity))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Loads the private keys of the configured identities with their certificates. Unusable keys
    /// are noted for the error message, except for absent default keys.
    fn load_keys(&mut self) -> Vec<PrivateKeyFile> {
        let mut keys = Vec::new();
        for path in &self.settings.identities {
            match PrivateKeyFile::read(path) {
                Ok(_) if read_public_key(path).is_some_and(|key| is_security_key(&key)) => {
                    self.tried.push(format!("{} ({NO_SECURITY_KEYS})", path.display()));
                }
                Ok(mut key) => {
                    key.find_certificate(&self.settings.certificates);
                    keys.push(key);
                }
                Err(_) if !self.settings.has_explicit_identities && !path.exists() => {}
                Err(reason) => self.tried.push(format!("{} ({reason})", path.display())),
            }
        }
        keys
    }

    /// Tries one private key, first with its certificate if it has one, and prompts for the
    /// passphrase if necessary. Returns whether the session is authenticated.
    fn try_key(&mut self, key: &PrivateKeyFile) -> Result<bool, LoginError> {
        let name = key.path.display().to_string();
        let plain = |passphrase: Option<&str>| {
            self.session.userauth_pubkey_memory(&self.settings.user, None, &key.text, passphrase)
        };
        let attempt = |passphrase: Option<&str>| {
            let certified = key.certificate.as_deref();
            let with = certified.map(|c| {
                self.session.userauth_pubkey_memory(
                    &self.settings.user,
                    Some(c),
                    &key.text,
                    passphrase,
                )
            });

            match with {
                Some(Ok(())) => Ok(()),
                Some(Err(e))
                    if is_unreadable_key(&e)
                        || is_disconnected(&e)
                        || is_timeout(&e)
                        || is_auth_unanswered(&e) =>
                {
                    Err(e)
                }
                _ => plain(passphrase),
            }
        };

        if !key.encrypted {
            let outcome = attempt(None);
            let unreadable = outcome
                .as_ref()
                .err()
                .filter(|e| !is_auth_refused(e) && !is_disconnected(e) && !is_timeout(e))
                .map(ssh_error_message);
            self.tried.push(unreadable.map_or(name.clone(), |reason| format!("{name} ({reason})")));
            return self.evaluate_attempt(outcome);
        }

        let lookup = self.secrets.find_secret(&key.passphrase_prompt(), "", |passphrase| {
            let outcome = attempt(Some(passphrase));
            // Only libssh2's own decryption of the key fails this way. Any response from the server
            // means that the passphrase was right.
            Ok(if outcome.as_ref().is_err_and(is_unreadable_key) { None } else { Some(outcome) })
        })?;
        let reason = match lookup {
            SecretOutcome::Accepted(outcome) => {
                self.tried.push(name);
                return self.evaluate_attempt(outcome);
            }
            SecretOutcome::Rejected => "wrong passphrase",
            SecretOutcome::Unavailable => "encrypted; no terminal to ask for the passphrase",
        };
        self.tried.push(format!("{name} ({reason})"));
        Ok(false)
    }

    /// Tries passwords, and answers any further prompts of the server. Returns whether the session
    /// is authenticated.
    fn try_password(&mut self) -> Result<bool, LoginError> {
        if !(self.server_offers("password") || self.server_offers("keyboard-interactive")) {
            return Ok(false);
        }
        let settings = self.settings;
        let secrets = self.secrets;

        // A jump host has the same password for all nodes behind it.
        let (place, node) = if settings.is_jump_host {
            (format!(" on {}", settings.host), "")
        } else {
            (String::new(), settings.node.as_str())
        };
        let secret_name = format!("login password of {}{place}", settings.user);
        let slot = secrets.slot(&secret_name);
        let mut dialog = KeyboardDialog::new(
            secrets,
            &settings.node,
            secrets.start_search(&slot, &secret_name, node, settings.password.clone()),
        );
        let started = Instant::now();

        // After a key, PAM may ask nothing at all, so the dialog is worth one attempt without a
        // password.
        let is_second_factor =
            self.has_partial_success && self.server_offers("keyboard-interactive");
        for attempt in 0..MAX_PASSWORD_ATTEMPTS {
            if !(dialog.password.has_candidates() || (is_second_factor && attempt == 0)) {
                break;
            }
            match self.try_password_once(&mut dialog) {
                Ok(true) => {
                    dialog.password.mark_accepted();
                    return Ok(true);
                }
                Ok(false) if dialog.prepare_retry() => {}
                Ok(false) => break,
                // The login timed out while the operator was typing, so the password may still be
                // right.
                Err(LoginError::Disconnected(error))
                    if started.elapsed() >= LOGIN_GRACE_THRESHOLD =>
                {
                    dialog.password.save_for_next_connection();
                    return Err(LoginError::Disconnected(error));
                }
                Err(LoginError::Disconnected(error)) if dialog.password.is_borrowed() => {
                    dialog.password.mark_rejected();
                    return Err(LoginError::Retry(error));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Makes one attempt with the current password. Returns whether the session is authenticated.
    ///
    /// As in ssh, keyboard-interactive comes before `password`, because a server that requires more
    /// than a password reveals that only in a dialog.
    fn try_password_once(&mut self, dialog: &mut KeyboardDialog) -> Result<bool, LoginError> {
        let user = &self.settings.user;
        dialog.password_sent = false;
        dialog.operator_answered = false;
        if self.server_offers("keyboard-interactive") {
            let mut outcome = self.session.userauth_keyboard_interactive(user, dialog);
            // The timeout expired while the operator was typing. Repeating the call resumes the
            // exchange.
            while outcome.as_ref().is_err_and(is_timeout)
                && std::mem::take(&mut dialog.waited_for_operator)
            {
                outcome = self.session.userauth_keyboard_interactive(user, dialog);
            }

            let unanswered_note = dialog
                .unanswered_prompt
                .take()
                .map(|question| format!(" (nobody answered `{question}`)"));
            self.tried.push(format!("keyboard-interactive{}", unanswered_note.unwrap_or_default()));
            if self.evaluate_attempt(outcome)? {
                return Ok(true);
            }

            // After a refused `password` attempt, sshd disconnects even when a later dialog
            // succeeds, because PAM still holds the refusal (pam_setcred). That method is therefore
            // tried last.
            if dialog.password_sent && !dialog.password.is_last_candidate() {
                return Ok(false);
            }
        }

        if !self.server_offers("password") || dialog.operator_answered {
            return Ok(false);
        }
        let Some(password) = dialog.password.current_secret() else { return Ok(false) };
        dialog.password_sent = true;
        self.tried.push("password".to_owned());
        if self.evaluate_attempt(self.session.userauth_password(user, &password))? {
            return Ok(true);
        }

        // The password may have been right, with a one-time code required after it
        // (`AuthenticationMethods`, sshd_config(5)).
        let is_only_method = self.methods == ["password"];
        if is_only_method && self.refresh_methods()? {
            return Ok(true);
        }
        if is_only_method && !self.server_offers("password") {
            self.try_password_once(dialog)
        } else {
            Ok(false)
        }
    }
}

/// The reason that is reported for skipping a FIDO key.
const NO_SECURITY_KEYS: &str = "a FIDO key, which mfsctl cannot use";

/// The first bytes of a private key in OpenSSH's own format.
const OPENSSH_KEY_MAGIC: &[u8] = b"openssh-key-v1\0";

/// A private key that was loaded from a file.
struct PrivateKeyFile {
    path: PathBuf,
    text: String,
    encrypted: bool,
    /// The line of a certificate for this key.
    certificate: Option<String>,
}

/// Decodes the blob of a public key or certificate from a line of the form `TYPE BASE64 COMMENT`.
pub(super) fn decode_public_key_line(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.split_ascii_whitespace().nth(1)?).ok()
}

/// Appends `suffix` to the file name of `path`.
fn path_with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Returns the public key blob of an identity file. It comes from the file itself if that is a
/// `.pub` file, from the `.pub` file beside it, or from the unencrypted part of an OpenSSH private
/// key.
fn read_public_key(path: &Path) -> Option<Vec<u8>> {
    let beside = if path.extension().is_some_and(|e| e == "pub") {
        path.to_owned()
    } else {
        path_with_suffix(path, ".pub")
    };
    let beside = fs::read_to_string(beside).ok().and_then(|text| decode_public_key_line(&text));
    beside.or_else(|| extract_public_key(&fs::read_to_string(path).ok()?))
}

/// Extracts the public key blob from a private key in OpenSSH's format. After the magic bytes come
/// the cipher, the key derivation and its options, the number of keys, and the public key (openssh
/// PROTOCOL.key).
fn extract_public_key(text: &str) -> Option<Vec<u8>> {
    let bytes = decode_pem_body(text)?;
    let mut rest = bytes.strip_prefix(OPENSSH_KEY_MAGIC)?;
    for _ in 0..3 {
        rest = split_ssh_string(rest)?.1;
    }
    Some(split_ssh_string(rest.get(4..)?)?.0.to_vec())
}

/// Splits a length-prefixed string (RFC 4251, section 5) from `bytes`, and returns it and the
/// remainder.
pub(super) fn split_ssh_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}

/// Returns whether `blob` is the public key `key` or a certificate for it. A certificate holds the
/// key's own fields after a type and a nonce (openssh PROTOCOL.certkeys).
fn is_key_or_its_certificate(blob: &[u8], key: &[u8]) -> bool {
    split_ssh_string(key)
        .is_some_and(|(_, fields)| blob.windows(fields.len().max(1)).any(|w| w == fields))
}

/// Returns whether a public key belongs to a FIDO device (openssh PROTOCOL.u2f).
///
/// libssh2 omits the flags and the counter from an agent's signature with such a key (agent.c,
/// `agent_sign`). The operator would touch the device, and the server would still refuse the login.
fn is_security_key(public: &[u8]) -> bool {
    split_ssh_string(public).is_some_and(|(kind, _)| kind.starts_with(b"sk-"))
}

impl PrivateKeyFile {
    /// Loads a private key file. Fails if it holds no private key, or if the current user owns it
    /// and others can access it.
    fn read(path: &Path) -> Result<Self, String> {
        let metadata = fs::metadata(path).map_err(|e| e.to_string())?;
        let text = fs::read_to_string(path).map_err(|e| e.to_string())?;
        if !text.contains("PRIVATE KEY-----") || text.contains('\0') {
            return Err("no private key".into());
        }
        // As in ssh, the permissions of a key that another user owns are up to that user.
        if metadata.uid() == getuid().as_raw() && metadata.mode() & 0o077 != 0 {
            return Err(format!(
                "mode {:04o} lets others read it; chmod 600",
                metadata.mode() & 0o7777
            ));
        }
        Ok(Self { path: path.to_owned(), encrypted: is_encrypted(&text), text, certificate: None })
    }

    /// Finds and stores the certificate for this key: the `-cert.pub` file beside it, or else one
    /// of `configured`.
    fn find_certificate(&mut self, configured: &[PathBuf]) {
        let Some(key) = read_public_key(&self.path) else { return };
        let fits = |text: &String| {
            decode_public_key_line(text)
                .is_some_and(|certificate| is_key_or_its_certificate(&certificate, &key))
        };
        let beside = path_with_suffix(&self.path, "-cert.pub");
        self.certificate = std::iter::once(&beside)
            .chain(configured)
            .filter_map(|path| fs::read_to_string(path).ok())
            .find(fits);
    }

    /// Returns the prompt for this key's passphrase, which is also the passphrase's name in the
    /// cache.
    fn passphrase_prompt(&self) -> String {
        format!("passphrase of {}", self.path.display())
    }
}

/// Returns whether a private key needs a passphrase. OpenSSH's format names its cipher after the
/// magic bytes (openssh PROTOCOL.key), and PEM and PKCS#8 show it in their headers.
fn is_encrypted(text: &str) -> bool {
    if !text.contains("BEGIN OPENSSH PRIVATE KEY") {
        return text.contains("BEGIN ENCRYPTED PRIVATE KEY")
            || text.contains("Proc-Type: 4,ENCRYPTED");
    }
    decode_pem_body(text).is_some_and(|bytes| {
        bytes
            .strip_prefix(OPENSSH_KEY_MAGIC)
            .is_some_and(|rest| !rest.starts_with(b"\0\0\0\x04none"))
    })
}

/// Decodes the base64 text between the `BEGIN` and `END` lines of a private key.
fn decode_pem_body(text: &str) -> Option<Vec<u8>> {
    let body: String =
        text.lines().map(str::trim).filter(|line| !line.starts_with("-----")).collect();
    STANDARD.decode(body).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::fake_public_key;

    #[test]
    fn encryption_is_read_from_the_key_itself() {
        let openssh = |cipher: &[u8]| {
            let mut body = b"openssh-key-v1\0\0\0\0".to_vec();
            body.push(u8::try_from(cipher.len()).unwrap());
            body.extend(cipher);
            format!(
                "-----BEGIN OPENSSH PRIVATE KEY-----\n\
                 {}\n\
                 -----END OPENSSH PRIVATE KEY-----\n",
                STANDARD.encode(body)
            )
        };

        assert!(!is_encrypted(&openssh(b"none")));
        assert!(is_encrypted(&openssh(b"aes256-ctr")));
        assert!(is_encrypted("-----BEGIN ENCRYPTED PRIVATE KEY-----\n"));
        assert!(is_encrypted("-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n"));
        assert!(!is_encrypted("-----BEGIN RSA PRIVATE KEY-----\n"));
    }

    #[test]
    fn fido_keys_are_recognized_by_their_type() {
        for kind in [
            "sk-ssh-ed25519@openssh.com",
            "sk-ecdsa-sha2-nistp256@openssh.com",
            "sk-ssh-ed25519-cert-v01@openssh.com",
        ] {
            assert!(is_security_key(&fake_public_key(kind, 0)), "{kind}");
        }
        assert!(!is_security_key(&fake_public_key("ssh-ed25519", 0)) && !is_security_key(b"sk-"));
    }
}

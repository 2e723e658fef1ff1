//! Logging in: what asks nobody first, questions to the operator last.
//!
//! Agent identities are walked one by one (libssh2's own agent login tries only the first).
//! Those that belong to a configured key go first, because sshd gives up after six attempts.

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

use super::code::{bad_key, disconnected, known_key, refused, timed_out, unanswered, words};
use super::dialog::Dialog;
use super::prompt::{Asked, Asker};
use super::settings::Settings;
use super::{PERSON_TIME, unreachable};
use crate::{AuthFailure, RemoteError};

/// How long after its last word a server may take to close the connection.
const HANG_UP_TIME: Duration = Duration::from_millis(200);
/// Most attempts with passwords and codes; sshd listens to six in all (`MaxAuthTries`, sshd_config(5)).
const ROUNDS: usize = 5;

pub(super) enum LoginError {
    HungUp(RemoteError),
    /// It hung up on a password that is right elsewhere, which is not tried there again.
    Again(RemoteError),
    Failed(RemoteError),
}

impl From<RemoteError> for LoginError {
    fn from(error: RemoteError) -> Self {
        Self::Failed(error)
    }
}

/// Logs in, or says everything that was tried.
pub(super) fn login(session: &Session, socket: BorrowedFd<'_>, settings: &Settings, asker: &Asker) -> Result<(), LoginError> {
    let configured = settings.identities.iter().filter_map(|path| public_key(path)).collect();
    let mut login = Login { session, socket, settings, asker, tried: Vec::new(), agent_attempts: 0, methods: Vec::new(), configured };
    let done = login.ask_methods()? || login.all()?;
    if done {
        // A server may need several methods; the last one that was tried completed the login.
        let (method, tried) = (login.tried.last().map_or("none", String::as_str), login.tried.join(", "));
        tracing::debug!(target: "ssh", node = settings.node, user = settings.user, method, tried, "authenticated");
    }
    if done { Ok(()) } else { Err(LoginError::Failed(login.refusal(AuthFailure::CredentialsRejected, None))) }
}

struct Login<'a> {
    session: &'a Session,
    socket: BorrowedFd<'a>,
    settings: &'a Settings,
    asker: &'a Asker,
    tried: Vec<String>,
    /// How many entries of `tried` concern the SSH agent.
    agent_attempts: usize,
    methods: Vec<String>,
    /// Public keys of the configured identities, as the agent names them.
    configured: Vec<Vec<u8>>,
}

impl Login<'_> {
    fn all(&mut self) -> Result<bool, LoginError> {
        let keys = if self.offers("publickey") { self.keys() } else { Vec::new() };
        let (chosen, given) = (self.settings.chosen, self.settings.password.is_some());
        // Keys somebody named go before the rest of the agent's, which may use up the server's patience.
        if self.agent(true)? || (!chosen && self.agent(false)?) {
            return Ok(true);
        }
        let (locked, open): (Vec<Key>, Vec<Key>) = keys.into_iter().partition(|k| k.encrypted && !self.asker.knows(&k.question()));
        Ok(self.any_key(&open)?
            || (chosen && self.agent(false)?)
            || (given && self.password()?)
            || self.any_key(&locked)?
            || (!given && self.password()?))
    }

    fn any_key(&mut self, keys: &[Key]) -> Result<bool, LoginError> {
        for key in keys {
            if self.offers("publickey") && self.key(key)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Asks which methods the server takes now; whether it wants none.
    fn ask_methods(&mut self) -> Result<bool, LoginError> {
        let methods = self.session.auth_methods(&self.settings.user);
        // One that lets everybody in gives neither a list nor an error.
        if self.session.authenticated() {
            return Ok(true);
        }
        self.methods = methods.map_err(|e| self.broken(&e))?.split(',').map(str::to_owned).collect();
        Ok(false)
    }

    fn offers(&self, method: &str) -> bool {
        self.methods.iter().any(|m| m == method)
    }

    /// Notes an attempt with the SSH agent for the error message.
    fn record_agent_attempt(&mut self, description: &str) {
        self.tried.push(format!("agent {description}"));
        self.agent_attempts += 1;
    }

    fn refusal(&self, cause: AuthFailure, note: Option<&str>) -> RemoteError {
        let mut tried = if self.tried.is_empty() { "nothing: no key, no agent, no password".to_owned() } else { self.tried.join(", ") };
        tried += &note.map_or_else(|| format!("; the server takes {}", self.methods.join(", ")), |note| format!("; {note}"));
        if !self.settings.skipped.is_empty() {
            tried = format!("{tried}; unknown settings in ssh's configuration: {}", self.settings.skipped.join(", "));
        }
        RemoteError::Auth {
            node: self.settings.node.clone(),
            user: self.settings.user.clone(),
            tried,
            cause,
            is_jump_host: self.settings.is_hop,
        }
    }

    /// An error that ends the login altogether.
    fn broken(&self, error: &Error) -> LoginError {
        if disconnected(error) || self.hung_up(HANG_UP_TIME) {
            // Few servers have enough of two (`MaxAuthTries`). After a right key they hang up where PAM turns the user away (auth2.c).
            let (cause, why) = match self.tried.len() {
                1 | 2 => (AuthFailure::AccountRejected, "because PAM turns this user away, or after too many attempts"),
                _ if self.agent_attempts > 1 => (AuthFailure::TooManyAgentKeys, "probably after too many attempts"),
                _ => (AuthFailure::CredentialsRejected, "probably after too many attempts"),
            };
            return LoginError::HungUp(self.refusal(cause, Some(&format!("then the server closed the connection, {why}"))));
        }
        if timed_out(error) || unanswered(error) {
            return LoginError::Failed(unreachable(self.settings, "no answer while logging in".to_owned()));
        }
        LoginError::Failed(self.refusal(AuthFailure::CredentialsRejected, Some(&words(error))))
    }

    /// Whether an attempt succeeded; an error if the connection is of no more use.
    fn settle(&mut self, outcome: Result<(), Error>) -> Result<bool, LoginError> {
        match outcome {
            Ok(()) => Ok(self.session.authenticated()),
            Err(e) if disconnected(&e) || timed_out(&e) || unanswered(&e) || self.hung_up(Duration::ZERO) => Err(self.broken(&e)),
            // It may want a password too (`AuthenticationMethods`, sshd_config(5)).
            Err(e) if known_key(&e) => self.ask_methods(),
            Err(_) => Ok(false),
        }
    }

    /// Whether the server closed the connection, or does so within `patience`.
    fn hung_up(&self, patience: Duration) -> bool {
        let ends = PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR;
        let mut fds = [PollFd::from_borrowed_fd(self.socket, ends)];
        let seen = poll(&mut fds, Timespec::try_from(patience).ok().as_ref());
        seen.is_ok_and(|n| n > 0) && fds.iter().any(|fd| fd.revents().intersects(ends))
    }

    /// Walks the agent's identities: those of configured keys, or all others.
    fn agent(&mut self, configured: bool) -> Result<bool, LoginError> {
        if !self.offers("publickey") || (!configured && self.settings.identities_only) {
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
            if !self.offers("publickey") || self.configured.iter().any(|key| belongs(identity.blob(), key)) != configured {
                continue;
            }
            if is_security_key(identity.blob()) {
                self.record_agent_attempt(&format!("{} ({NO_SECURITY_KEYS})", identity.comment()));
                continue;
            }
            self.record_agent_attempt(identity.comment());
            if self.settle(agent.userauth(&self.settings.user, identity))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn keys(&mut self) -> Vec<Key> {
        let mut keys = Vec::new();
        for path in &self.settings.identities {
            match Key::read(path) {
                Ok(_) if public_key(path).is_some_and(|key| is_security_key(&key)) => {
                    self.tried.push(format!("{} ({NO_SECURITY_KEYS})", path.display()));
                }
                Ok(mut key) => {
                    key.certify(&self.settings.certificates);
                    keys.push(key);
                }
                Err(_) if !self.settings.chosen && !path.exists() => {}
                Err(why) => self.tried.push(format!("{} ({why})", path.display())),
            }
        }
        keys
    }

    fn key(&mut self, key: &Key) -> Result<bool, LoginError> {
        let name = key.path.display().to_string();
        let plain = |passphrase: Option<&str>| self.session.userauth_pubkey_memory(&self.settings.user, None, &key.text, passphrase);
        let attempt = |passphrase: Option<&str>| {
            let certified = key.certificate.as_deref();
            let with = certified.map(|c| self.session.userauth_pubkey_memory(&self.settings.user, Some(c), &key.text, passphrase));
            match with {
                Some(Ok(())) => Ok(()),
                Some(Err(e)) if bad_key(&e) || disconnected(&e) || timed_out(&e) || unanswered(&e) => Err(e),
                _ => plain(passphrase),
            }
        };
        if !key.encrypted {
            let outcome = attempt(None);
            let unreadable = outcome.as_ref().err().filter(|e| !refused(e) && !disconnected(e) && !timed_out(e)).map(words);
            self.tried.push(unreadable.map_or(name.clone(), |why| format!("{name} ({why})")));
            return self.settle(outcome);
        }
        let asked = self.asker.ask(&key.question(), "", |passphrase| {
            let outcome = attempt(Some(passphrase));
            // Only libssh2's own reading of the key fails this way; any word from the server means the key was opened.
            Ok(if outcome.as_ref().is_err_and(bad_key) { None } else { Some(outcome) })
        })?;
        let why = match asked {
            Asked::Right(outcome) => {
                self.tried.push(name);
                return self.settle(outcome);
            }
            Asked::Wrong => "wrong passphrase",
            Asked::Nobody => "encrypted; no terminal to ask for the passphrase",
        };
        self.tried.push(format!("{name} ({why})"));
        Ok(false)
    }

    /// Logs in with the password, and with what else the server asks for.
    fn password(&mut self) -> Result<bool, LoginError> {
        if !(self.offers("password") || self.offers("keyboard-interactive")) {
            return Ok(false);
        }
        let (settings, asker) = (self.settings, self.asker);
        // A jump host is the same one for all nodes behind it.
        let (place, node) = if settings.is_hop { (format!(" on {}", settings.host), "") } else { (String::new(), settings.node.as_str()) };
        let what = format!("login password of {}{place}", settings.user);
        let slot = asker.slot(&what);
        let mut dialog = Dialog::new(asker, &settings.node, asker.search(&slot, &what, node, settings.password.clone()));
        let begun = Instant::now();
        for _ in 0..ROUNDS {
            if !dialog.password.may_find() {
                break;
            }
            match self.round(&mut dialog) {
                Ok(true) => {
                    dialog.password.right();
                    return Ok(true);
                }
                Ok(false) if dialog.goes_on() => {}
                Ok(false) => break,
                // Its time was over while a person was waited for, which says nothing of the password.
                Err(LoginError::HungUp(error)) if begun.elapsed() >= PERSON_TIME => {
                    dialog.password.keep();
                    return Err(LoginError::HungUp(error));
                }
                Err(LoginError::HungUp(error)) if dialog.password.is_borrowed() => {
                    dialog.password.wrong();
                    return Err(LoginError::Again(error));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// One attempt; in ssh's order, since a server that wants more than a password says so only in a dialog.
    fn round(&mut self, dialog: &mut Dialog) -> Result<bool, LoginError> {
        let user = &self.settings.user;
        (dialog.told, dialog.typed) = (false, false);
        if self.offers("keyboard-interactive") {
            let mut outcome = self.session.userauth_keyboard_interactive(user, dialog);
            // The server's time ran while a person typed; the same call goes on where it was.
            while outcome.as_ref().is_err_and(timed_out) && std::mem::take(&mut dialog.waited) {
                outcome = self.session.userauth_keyboard_interactive(user, dialog);
            }
            let open = dialog.open.take().map(|question| format!(" (nobody answered `{question}`)"));
            self.tried.push(format!("keyboard-interactive{}", open.unwrap_or_default()));
            if self.settle(outcome)? {
                return Ok(true);
            }
            // After a refused `password`, sshd hangs up on a dialog that lets us in: PAM still holds the refusal (pam_setcred). So that
            // method goes last.
            if dialog.told && !dialog.password.is_last() {
                return Ok(false);
            }
        }
        if !self.offers("password") || dialog.typed {
            return Ok(false);
        }
        let Some(password) = dialog.password.secret() else { return Ok(false) };
        dialog.told = true;
        self.tried.push("password".to_owned());
        if self.settle(self.session.userauth_password(user, &password))? {
            return Ok(true);
        }
        // It may have been right, and a code is wanted after it (`AuthenticationMethods`, sshd_config(5)).
        let only = self.methods == ["password"];
        if only && self.ask_methods()? {
            return Ok(true);
        }
        if only && !self.offers("password") { self.round(dialog) } else { Ok(false) }
    }
}

/// Why a key was passed over.
const NO_SECURITY_KEYS: &str = "a FIDO key, which mfsctl cannot use";

/// Begins OpenSSH's own form of private keys.
const MAGIC: &[u8] = b"openssh-key-v1\0";

struct Key {
    path: PathBuf,
    text: String,
    encrypted: bool,
    /// A certificate for it, as a line.
    certificate: Option<String>,
}

/// A public key or certificate from a file of one line.
pub(super) fn public_line(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.split_ascii_whitespace().nth(1)?).ok()
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The public half of an identity: the file itself, the one beside it, or what OpenSSH's form of private keys holds in clear.
fn public_key(path: &Path) -> Option<Vec<u8>> {
    let beside = if path.extension().is_some_and(|e| e == "pub") { path.to_owned() } else { with_suffix(path, ".pub") };
    let beside = fs::read_to_string(beside).ok().and_then(|text| public_line(&text));
    beside.or_else(|| public_half(&fs::read_to_string(path).ok()?))
}

/// After the magic word stand cipher, key derivation and its options, the number of keys, and the public one (openssh PROTOCOL.key).
fn public_half(text: &str) -> Option<Vec<u8>> {
    let bytes = openssh_body(text)?;
    let mut rest = bytes.strip_prefix(MAGIC)?;
    for _ in 0..3 {
        rest = counted(rest)?.1;
    }
    Some(counted(rest.get(4..)?)?.0.to_vec())
}

/// A counted string (RFC 4251, 5), and what follows.
pub(super) fn counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}

/// Whether something is this public key, or a certificate for it: that holds the key's own fields after a type and a nonce
/// (openssh PROTOCOL.certkeys).
fn belongs(blob: &[u8], key: &[u8]) -> bool {
    counted(key).is_some_and(|(_, fields)| blob.windows(fields.len().max(1)).any(|w| w == fields))
}

/// Whether a public key belongs to a FIDO device (openssh PROTOCOL.u2f). libssh2 leaves flags and counter out of what an agent signs with
/// one (agent.c, `agent_sign`): somebody would touch the device, and the server would refuse the login.
fn is_security_key(public: &[u8]) -> bool {
    counted(public).is_some_and(|(kind, _)| kind.starts_with(b"sk-"))
}

impl Key {
    fn read(path: &Path) -> Result<Self, String> {
        let metadata = fs::metadata(path).map_err(|e| e.to_string())?;
        let text = fs::read_to_string(path).map_err(|e| e.to_string())?;
        if !text.contains("PRIVATE KEY-----") || text.contains('\0') {
            return Err("no private key".into());
        }
        // As in ssh, whoever owns a key that is shared decides who may read it.
        if metadata.uid() == getuid().as_raw() && metadata.mode() & 0o077 != 0 {
            return Err(format!("mode {:04o} lets others read it; chmod 600", metadata.mode() & 0o7777));
        }
        Ok(Self { path: path.to_owned(), encrypted: is_encrypted(&text), text, certificate: None })
    }

    /// Finds the certificate made for this key: the one beside it, else among those configured.
    fn certify(&mut self, configured: &[PathBuf]) {
        let Some(key) = public_key(&self.path) else { return };
        let fits = |text: &String| public_line(text).is_some_and(|certificate| belongs(&certificate, &key));
        let beside = with_suffix(&self.path, "-cert.pub");
        self.certificate = std::iter::once(&beside).chain(configured).filter_map(|path| fs::read_to_string(path).ok()).find(fits);
    }

    fn question(&self) -> String {
        format!("passphrase of {}", self.path.display())
    }
}

/// Whether a private key needs a passphrase: OpenSSH's own form names its cipher after the magic word
/// (openssh PROTOCOL.key); PEM and PKCS#8 say so in their headers.
fn is_encrypted(text: &str) -> bool {
    if !text.contains("BEGIN OPENSSH PRIVATE KEY") {
        return text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED");
    }
    openssh_body(text).is_some_and(|bytes| bytes.strip_prefix(MAGIC).is_some_and(|rest| !rest.starts_with(b"\0\0\0\x04none")))
}

fn openssh_body(text: &str) -> Option<Vec<u8>> {
    let body: String = text.lines().map(str::trim).filter(|line| !line.starts_with("-----")).collect();
    STANDARD.decode(body).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::blob;

    #[test]
    fn encryption_is_read_from_the_key_itself() {
        let openssh = |cipher: &[u8]| {
            let mut body = b"openssh-key-v1\0\0\0\0".to_vec();
            body.push(u8::try_from(cipher.len()).unwrap());
            body.extend(cipher);
            format!("-----BEGIN OPENSSH PRIVATE KEY-----\n{}\n-----END OPENSSH PRIVATE KEY-----\n", STANDARD.encode(body))
        };
        assert!(!is_encrypted(&openssh(b"none")));
        assert!(is_encrypted(&openssh(b"aes256-ctr")));
        assert!(is_encrypted("-----BEGIN ENCRYPTED PRIVATE KEY-----\n"));
        assert!(is_encrypted("-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n"));
        assert!(!is_encrypted("-----BEGIN RSA PRIVATE KEY-----\n"));
    }

    #[test]
    fn fido_keys_are_told_by_their_type() {
        for kind in ["sk-ssh-ed25519@openssh.com", "sk-ecdsa-sha2-nistp256@openssh.com", "sk-ssh-ed25519-cert-v01@openssh.com"] {
            assert!(is_security_key(&blob(kind, 0)), "{kind}");
        }
        assert!(!is_security_key(&blob("ssh-ed25519", 0)) && !is_security_key(b"sk-"));
    }
}

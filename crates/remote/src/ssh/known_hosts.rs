//! Verifies host keys, and trusts only what a known_hosts file lists. The entry point is
//! [`verify_host_key`].
//!
//! libssh2 matches names, including hashed ones, but it supports neither patterns nor markers,
//! applies the entry for port 22 to every port, and rejects a whole file for one odd line. The
//! lines are therefore parsed here, and libssh2 only decides whether a hashed line matches a name.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use rustix::fs::{FlockOperation, flock};
use ssh2::{CheckResult, HashType, KnownHostFileKind, MethodType, Session};

use super::auth::split_ssh_string;
use super::config::matches_host_patterns;
use super::error_code::ssh_error_message;
use super::settings::ResolvedSshSettings;
use super::{revoked, settings_error};
use crate::{RemoteError, lock_ignoring_poison};

/// One line of a known_hosts file (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT).
struct KnownHostsEntry {
    file: PathBuf,
    revoked: bool,
    key_type: String,
    key: Vec<u8>,
}

/// The result of comparing a server's host key with the known_hosts files.
#[derive(Debug, PartialEq, Eq)]
enum HostKeyMatch {
    Known,
    Unknown,
    Changed(PathBuf),
    Revoked(PathBuf),
    /// The server is known only by keys of another type, which it did not present although that
    /// type was preferred.
    OtherType(PathBuf, String),
}

/// Returns the name under which the host key is looked up and, for ports other than 22, a fallback
/// name. An entry for the fallback name can confirm a key, but never counts as a mismatch.
fn lookup_names(settings: &ResolvedSshSettings) -> (String, Option<String>) {
    let plain = settings.key_name.clone();
    let with_port = format!("[{plain}]:{}", settings.port);
    match settings.port {
        22 => (plain, None),
        // ssh does not append the port to an alias.
        _ if settings.has_key_alias => (plain, Some(with_port)),
        _ => (with_port, Some(plain)),
    }
}

/// Orders the session's host key algorithms so that the server presents a key type that is already
/// known for it, as ssh does. A server with several keys might otherwise present an unknown one.
pub(super) fn prefer_known_key_types(
    session: &Session,
    settings: &ResolvedSshSettings,
) -> Result<(), RemoteError> {
    let (name, plain) = lookup_names(settings);
    let mut entries = read_entries_for(session, settings, &name)?;
    if let (true, Some(plain)) = (entries.is_empty(), &plain) {
        entries = read_entries_for(session, settings, plain)?;
    }

    let failed = |e: ssh2::Error| {
        settings_error(settings, format!("host key algorithms: {}", ssh_error_message(&e)))
    };
    let supported = session.supported_algs(MethodType::HostKey).map_err(failed)?;
    let known = |algorithm: &str| {
        entries.iter().any(|e| !e.revoked && key_type_for_algorithm(algorithm) == e.key_type)
    };

    // A certificate would be mistaken for the key, and it changes with each renewal.
    let mut preferred: Vec<&str> =
        supported.iter().copied().filter(|a| !a.contains("-cert-")).collect();

    // SHA-1 signatures come last, for servers that support nothing better.
    preferred.sort_by_key(|a| (!known(a), a.starts_with("ssh-rsa")));
    session.method_pref(MethodType::HostKey, &preferred.join(",")).map_err(failed)
}

/// Returns the key type that a signature algorithm uses. RSA keys sign with SHA-2 under other names
/// (RFC 8332).
fn key_type_for_algorithm(algorithm: &str) -> &str {
    if algorithm.starts_with("rsa-sha2-") { "ssh-rsa" } else { algorithm }
}

/// Verifies the server's host key against the revocation files and the known_hosts files.
///
/// An unknown key is accepted and recorded if `accept_new` or the user's ssh configuration allows
/// it. A changed or revoked key is always an error.
pub(super) fn verify_host_key(
    session: &Session,
    settings: &ResolvedSshSettings,
    accept_new: bool,
) -> Result<(), RemoteError> {
    let missing = || settings_error(settings, format!("{} showed no host key", settings.address()));
    let key = session.host_key().map(|(key, _)| key.to_vec()).ok_or_else(missing)?;
    let hash = session.host_key_hash(HashType::Sha256).ok_or_else(missing)?;
    let fingerprint = format!("SHA256:{}", STANDARD_NO_PAD.encode(hash));
    let revoked_error = |file: &Path| {
        let reason = format!(
            "the host key of {} ({fingerprint}) is revoked in {}",
            settings.address(),
            file.display()
        );
        settings_error(settings, reason)
    };

    for file in &settings.revocation_files {
        let unreadable_error = |cause| {
            settings_error(
                settings,
                format!(
                    "no host key is accepted while RevokedHostKeys {} cannot be read: {cause}",
                    file.display()
                ),
            )
        };
        if revoked::is_key_revoked(file, key_type_of_blob(&key).unwrap_or_default(), &key)
            .map_err(unreadable_error)?
        {
            return Err(revoked_error(file));
        }
    }

    let mut key_match = match_host_key(session, settings, &key)?;
    if key_match == HostKeyMatch::Unknown && (accept_new || settings.accepts_new_keys) {
        key_match = if settings.skips_recording_keys {
            HostKeyMatch::Known
        } else {
            record_host_key(session, settings, &key)?
        };
    }

    let node = settings.node.clone();
    // The name by which `ssh-keygen -R` finds the known key.
    let known_as =
        if settings.has_key_alias { settings.key_name.clone() } else { settings.address() };
    Err(match key_match {
        HostKeyMatch::Known => return Ok(()),
        HostKeyMatch::Unknown => {
            RemoteError::HostKeyUnknown { node, address: settings.address(), fingerprint }
        }
        HostKeyMatch::Revoked(file) => revoked_error(&file),
        HostKeyMatch::Changed(file) => RemoteError::HostKeyChanged {
            node,
            address: known_as,
            fingerprint,
            known_hosts: file.display().to_string(),
        },
        HostKeyMatch::OtherType(file, known) => RemoteError::HostKeyTypeChanged {
            node,
            address: known_as,
            fingerprint,
            known_hosts: file.display().to_string(),
            known,
        },
    })
}

/// Compares `key` with the host's entries in the known_hosts files.
fn match_host_key(
    session: &Session,
    settings: &ResolvedSshSettings,
    key: &[u8],
) -> Result<HostKeyMatch, RemoteError> {
    let (name, plain) = lookup_names(settings);
    let primary = read_entries_for(session, settings, &name)?;
    let plain = plain
        .map(|plain| read_entries_for(session, settings, &plain))
        .transpose()?
        .unwrap_or_default();
    if let Some(entry) = primary.iter().chain(&plain).find(|e| e.revoked && e.key == key) {
        return Ok(HostKeyMatch::Revoked(entry.file.clone()));
    }

    let holds = |entries: &[KnownHostsEntry]| entries.iter().any(|e| !e.revoked && e.key == key);
    if holds(&primary) {
        return Ok(HostKeyMatch::Known);
    }

    let presented_type = key_type_of_blob(key).unwrap_or_default();
    if let Some(entry) = primary.iter().find(|e| !e.revoked && e.key_type == presented_type) {
        return Ok(HostKeyMatch::Changed(entry.file.clone()));
    }

    // A key of another type is never accepted automatically. Otherwise an attacker would only have
    // to present such a key.
    if let Some(entry) = primary.iter().find(|e| !e.revoked) {
        return Ok(HostKeyMatch::OtherType(entry.file.clone(), entry.key_type.clone()));
    }
    Ok(if holds(&plain) { HostKeyMatch::Known } else { HostKeyMatch::Unknown })
}

/// Returns the entries of all known_hosts files that match the host `name`.
fn read_entries_for(
    session: &Session,
    settings: &ResolvedSshSettings,
    name: &str,
) -> Result<Vec<KnownHostsEntry>, RemoteError> {
    let mut entries = Vec::new();
    for file in &settings.known_hosts {
        match fs::read(file) {
            Ok(text) => entries.extend(
                String::from_utf8_lossy(&text)
                    .lines()
                    .filter_map(|line| parse_matching_entry(session, file, line, name)),
            ),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            // ssh skips every file that it cannot read. Only the first one must be readable here,
            // because new keys are recorded in it.
            Err(_) if settings.known_hosts.first() != Some(file) => {}
            Err(e) => {
                return Err(settings_error(
                    settings,
                    format!("cannot read {}: {e}", file.display()),
                ));
            }
        }
    }
    Ok(entries)
}

/// Parses a known_hosts line, and returns its entry if it matches the host `name`. Malformed lines
/// are skipped, as in ssh.
fn parse_matching_entry(
    session: &Session,
    file: &Path,
    line: &str,
    name: &str,
) -> Option<KnownHostsEntry> {
    let line = line.trim();
    let mut fields = line.split_ascii_whitespace().peekable();
    let revoked = fields.next_if_eq(&"@revoked").is_some();
    // The line of a certificate authority does not apply to a plain key.
    let hosts = fields.next().filter(|hosts| revoked || !hosts.starts_with(['#', '@']))?;
    let key_type = fields.next()?.to_owned();
    let text = fields.next()?;
    let key = STANDARD.decode(text).ok()?;
    let is_match = if hosts.starts_with("|1|") {
        matches_hashed_name(session, hosts, &key_type, text, name)
    } else {
        matches_host_patterns(name, hosts.to_ascii_lowercase().split(','))
    };
    is_match.then(|| KnownHostsEntry { file: file.to_owned(), revoked, key_type, key })
}

/// Returns whether the hashed host field `hosts` of a known_hosts line is the hash of `name`.
fn matches_hashed_name(
    session: &Session,
    hosts: &str,
    key_type: &str,
    key: &str,
    name: &str,
) -> bool {
    let line = format!("{hosts} {key_type} {key}\n");
    let Ok(mut known_hosts) = session.known_hosts() else { return false };
    // libssh2 reports a mismatch for the dummy key, which still shows that the name matches.
    let result = known_hosts
        .read_str(&line, KnownHostFileKind::OpenSSH)
        .map(|()| known_hosts.check(name, b"mfsctl"));
    matches!(result, Ok(CheckResult::Match | CheckResult::Mismatch))
}

/// Appends `key` to the first known_hosts file, under a lock, and returns [`HostKeyMatch::Known`].
/// If another thread or process has recorded a key for the host meanwhile, it only returns the
/// result of the comparison.
fn record_host_key(
    session: &Session,
    settings: &ResolvedSshSettings,
    key: &[u8],
) -> Result<HostKeyMatch, RemoteError> {
    static ONE_WRITER: Mutex<()> = Mutex::new(());
    let _writer = lock_ignoring_poison(&ONE_WRITER);
    let path = settings.known_hosts.first().ok_or_else(|| {
        settings_error(settings, "no known_hosts file to save host keys in".to_owned())
    })?;
    let failed = |e: io::Error| {
        settings_error(settings, format!("cannot save the host key in {}: {e}", path.display()))
    };
    if let Some(directory) = path.parent().filter(|d| !d.exists()) {
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
    }

    let mut file = OpenOptions::new()
        .read(true)
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
        .map_err(failed)?;
    flock(&file, FlockOperation::LockExclusive).map_err(|e| failed(e.into()))?;

    let key_match = match_host_key(session, settings, key)?;
    if key_match != HostKeyMatch::Unknown {
        return Ok(key_match);
    }

    let kind = key_type_of_blob(key).ok_or_else(|| {
        settings_error(settings, format!("{} sent an invalid host key", settings.address()))
    })?;
    let line = format!("{} {kind} {}\n", lookup_names(settings).0, STANDARD.encode(key));
    let line = if is_empty_or_ends_with_newline(&mut file).map_err(failed)? {
        line
    } else {
        format!("\n{line}")
    };
    file.write_all(line.as_bytes()).and_then(|()| file.sync_data()).map_err(failed)?;
    Ok(HostKeyMatch::Known)
}

fn is_empty_or_ends_with_newline(file: &mut fs::File) -> io::Result<bool> {
    if file.metadata()?.len() == 0 {
        return Ok(true);
    }
    let mut last = [0];
    file.seek(SeekFrom::End(-1))?;
    file.read_exact(&mut last)?;
    Ok(last == *b"\n")
}

/// Returns the type of a key blob, which starts with it as a length-prefixed string (RFC 4253,
/// section 6.6). Returns `None` if it is malformed.
fn key_type_of_blob(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(split_ssh_string(key)?.0)
        .ok()
        .filter(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_graphic()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnectionTarget;
    use crate::ssh::testing::{fake_public_key, temp_home};

    fn known_hosts_line(hosts: &str, kind: &str, body: u8) -> String {
        format!("{hosts} {kind} {}\n", STANDARD.encode(fake_public_key(kind, body)))
    }

    /// Compares `key` for the host `Node1` with a known_hosts file that contains `text`. The path
    /// in a changed or revoked result is cleared.
    fn match_against_file(text: &str, port: u16, key: &[u8]) -> HostKeyMatch {
        let (home, options) = temp_home(&[("kh", text)]);
        let target = ConnectionTarget {
            host: "Node1".into(),
            port: Some(port),
            known_hosts: Some(home.path().join("kh")),
            ..ConnectionTarget::default()
        };
        let settings = ResolvedSshSettings::resolve(&target, &options).unwrap();
        match match_host_key(&Session::new().unwrap(), &settings, key).unwrap() {
            HostKeyMatch::Changed(_) => HostKeyMatch::Changed(PathBuf::new()),
            HostKeyMatch::Revoked(_) => HostKeyMatch::Revoked(PathBuf::new()),
            key_match => key_match,
        }
    }

    const ED25519: &str = "ssh-ed25519";

    #[test]
    fn plain_lists_and_patterns_match() {
        let changed = HostKeyMatch::Changed(PathBuf::new());
        for hosts in ["node1", "other,NODE1", "node?", "*,!node2"] {
            assert_eq!(
                match_against_file(
                    &known_hosts_line(hosts, ED25519, 1),
                    22,
                    &fake_public_key(ED25519, 1)
                ),
                HostKeyMatch::Known,
                "{hosts}"
            );
            assert_eq!(
                match_against_file(
                    &known_hosts_line(hosts, ED25519, 1),
                    22,
                    &fake_public_key(ED25519, 2)
                ),
                changed,
                "{hosts}"
            );
        }

        for hosts in ["node10", "*,!node1", "[node1]:2222", "|1|bad|bad", "# node1"] {
            assert_eq!(
                match_against_file(
                    &known_hosts_line(hosts, ED25519, 1),
                    22,
                    &fake_public_key(ED25519, 1)
                ),
                HostKeyMatch::Unknown,
                "{hosts}"
            );
        }
    }

    #[test]
    fn other_key_type_is_reported_and_any_known_key_suffices() {
        let ecdsa = "ecdsa-sha2-nistp256";
        let both = known_hosts_line("node1", ED25519, 1)
            + "rubbish\n\n"
            + &known_hosts_line("node1", ecdsa, 2);
        assert_eq!(match_against_file(&both, 22, &fake_public_key(ecdsa, 2)), HostKeyMatch::Known);
        assert!(
            matches!(match_against_file(&known_hosts_line("node1", ED25519, 1), 22, &fake_public_key(ecdsa, 2)), HostKeyMatch::OtherType(_, known) if known == ED25519)
        );
    }

    #[test]
    fn entry_without_port_confirms_other_ports_but_never_conflicts() {
        assert_eq!(
            match_against_file(
                &known_hosts_line("node1", ED25519, 1),
                2222,
                &fake_public_key(ED25519, 1)
            ),
            HostKeyMatch::Known
        );
        assert_eq!(
            match_against_file(
                &known_hosts_line("node1", ED25519, 1),
                2222,
                &fake_public_key(ED25519, 2)
            ),
            HostKeyMatch::Unknown
        );
        assert_eq!(
            match_against_file(
                &known_hosts_line("[node1]:2222", ED25519, 1),
                2222,
                &fake_public_key(ED25519, 2)
            ),
            HostKeyMatch::Changed(PathBuf::new())
        );
    }

    #[test]
    fn revoked_keys_are_refused_and_authorities_ignored() {
        let revoked = known_hosts_line("node1", ED25519, 1)
            + "@revoked * "
            + known_hosts_line("", ED25519, 1).trim_start();
        assert_eq!(
            match_against_file(&revoked, 22, &fake_public_key(ED25519, 1)),
            HostKeyMatch::Revoked(PathBuf::new())
        );
        assert_eq!(
            match_against_file(
                &format!("@cert-authority {}", known_hosts_line("node1", ED25519, 1)),
                22,
                &fake_public_key(ED25519, 1)
            ),
            HostKeyMatch::Unknown
        );
    }
}

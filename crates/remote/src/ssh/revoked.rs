//! Checks host keys against `RevokedHostKeys` files (ssh_config(5)). The entry point is
//! [`is_key_revoked`].

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::auth::decode_public_key_line;
use crate::local::LocalTransport;
use crate::{CommandRequest, Transport};

/// The first bytes of a key revocation list (openssh PROTOCOL.krl).
const KRL_MAGIC: &[u8] = b"SSHKRL\n\0";
/// The timeout for `ssh-keygen`.
const SSH_KEYGEN_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns whether `file`, a list of public keys or a key revocation list, revokes `key`. An error
/// explains why that cannot be determined, in which case no key may be trusted, as in ssh.
pub(super) fn is_key_revoked(file: &Path, key_type: &str, key: &[u8]) -> Result<bool, String> {
    let bytes = fs::read(file).map_err(|e| e.to_string())?;
    if bytes.starts_with(KRL_MAGIC) {
        return query_revocation_list(file, key_type, key);
    }
    for (index, line) in String::from_utf8_lossy(&bytes).lines().enumerate() {
        let is_key = !line.trim().is_empty() && !line.trim_start().starts_with('#');
        if is_key
            && decode_public_key_line(line)
                .ok_or_else(|| format!("line {} is not a public key", index + 1))?
                == key
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether the key revocation list `file` revokes `key`. It runs `ssh-keygen -Q`, because
/// only OpenSSH can read that format.
fn query_revocation_list(file: &Path, key_type: &str, key: &[u8]) -> Result<bool, String> {
    let mut key_file = tempfile::NamedTempFile::new().map_err(|e| e.to_string())?;
    writeln!(key_file, "{key_type} {}", STANDARD.encode(key)).map_err(|e| e.to_string())?;
    let [file, path] = [file, key_file.path()].map(|path| path.display().to_string());
    let request = CommandRequest::new(["ssh-keygen", "-Q", "-f", &file, &path])
        .with_timeout(SSH_KEYGEN_TIMEOUT);
    let output = LocalTransport::new("this machine")
        .run(&request)
        .map_err(|e| format!("it is a revocation list: {e}"))?;
    match output.stdout_text().trim_end() {
        _ if output.success() => Ok(false),
        stdout if stdout.ends_with(": REVOKED") => Ok(true),
        _ => Err(output.stderr_text().trim().to_owned()),
    }
}

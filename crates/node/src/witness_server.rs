//! `mfs-witness`: the witness, which records which master holds its vote. The entry point is [`run_witness`]. See docs/develop/takeover.md.
//!
//! systemd starts one process per connection, with the socket as standard input and output. The witness sends a nonce, reads one line `VERB
//! RESOURCE NODE TOKEN SEAL`, and answers `yes|no HOLDER TOKEN SEAL`. The seal is a hash that proves knowledge of the secret, which itself
//! is never sent.

mod chunks;
mod record;

use std::collections::BTreeMap;
use std::io::{BufRead, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use crate::settings::parse_shell_assignments;
use crate::witness_client::compute_seal;
use crate::{files, log_message, resolve_config_path};

// The exit statuses follow sysexits.h.
const EXIT_FAILED: u8 = 1;
const EXIT_BAD_REQUEST: u8 = 65;
const EXIT_BUSY: u8 = 75;
const EXIT_REFUSED: u8 = 77;
const EXIT_NOT_CONFIGURED: u8 = 78;

/// No valid request is longer.
const MAX_REQUEST_BYTES: u64 = 4096;
/// Stands for no holder, no token or no chunk in a response.
const EMPTY_FIELD: &str = "-";

/// The assignments in `/etc/mfs-witness.conf`.
struct WitnessConfig(BTreeMap<String, String>);

impl WitnessConfig {
    /// Returns the value of a setting, or an empty string if it is missing.
    fn value(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns whether the space-separated list in the setting `name` contains `item`.
    fn list_contains(&self, name: &str, item: &str) -> bool {
        self.value(name).split_whitespace().any(|listed| listed == item)
    }

    /// Returns the setting `name` as a path, or `default` if it is missing.
    fn path_or(&self, name: &str, default: &str) -> PathBuf {
        self.0.get(name).map_or(default, String::as_str).into()
    }
}

/// A master's request whose seal, resource and node have been verified.
struct AuthenticatedRequest<'a> {
    verb: &'a str,
    resource: &'a str,
    node: &'a str,
    token: &'a str,
}

/// The witness's response to one request, before it is sealed.
struct WitnessResponse {
    granted: bool,
    holder: String,
    token: String,
    /// A message for the journal. It is logged after the response is sent, so that the master does not wait for it.
    log_entry: Option<String>,
}

/// Serves one request on standard input and output, and returns the exit code.
pub fn run_witness(_args: &[String]) -> ExitCode {
    serve_request().map_or_else(ExitCode::from, |()| ExitCode::SUCCESS)
}

/// Sends the nonce, reads and authenticates one request, and sends the sealed response. The error is the exit status, and means that the
/// master gets no response.
fn serve_request() -> Result<(), u8> {
    let text =
        std::fs::read_to_string(resolve_config_path("/etc/mfs-witness.conf", "MFS_WITNESS_CONF")).map_err(|_| EXIT_NOT_CONFIGURED)?;
    let settings = WitnessConfig(parse_shell_assignments(&text));
    if settings.value("SECRET").is_empty() {
        return Err(EXIT_NOT_CONFIGURED);
    }
    check_remote_address(&settings)?;
    let nonce = files::read_first_line(&settings.path_or("PROC", "/proc").join("sys/kernel/random/uuid")).ok_or(EXIT_FAILED)?;
    send_line(&nonce)?;
    let mut line = String::new();
    std::io::stdin().lock().take(MAX_REQUEST_BYTES).read_line(&mut line).map_err(|_| EXIT_BAD_REQUEST)?;
    let fields: Vec<&str> = line.strip_suffix('\n').ok_or(EXIT_FAILED)?.split_ascii_whitespace().collect();
    let is_well_formed = fields.iter().flat_map(|field| field.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let (&[verb, resource, node, token, sealed], true) = (fields.as_slice(), is_well_formed) else { return Err(EXIT_BAD_REQUEST) };
    let signed_text = format!("{nonce}|{verb}|{resource}|{node}|{token}");
    // While the secret is being changed, a master may still use an earlier one. The response is sealed with the secret that it used.
    let mut secrets = [settings.value("SECRET")].into_iter().chain(settings.value("EARLIER_SECRETS").split_whitespace());
    let secret = secrets.find(|secret| compute_seal(secret, &signed_text) == sealed).ok_or(EXIT_REFUSED)?;
    if resource != settings.value("RESOURCE") || !settings.list_contains("NODES", node) {
        return Err(EXIT_BAD_REQUEST);
    }
    let request = AuthenticatedRequest { verb, resource, node, token };
    let WitnessResponse { granted: yes, holder, token, log_entry } =
        if verb == "chunks" { chunks::answer_chunk_query(&settings, &request) } else { record::answer_vote_request(&settings, &request)? };
    let yes = if yes { "yes" } else { "no" };
    let sent = send_line(&format!("{yes} {holder} {token} {}", compute_seal(secret, &format!("{signed_text}|{yes}|{holder}|{token}"))));
    log_entry.inspect(|log_entry| log_message(log_entry));
    sent
}

/// Refuses a connection that does not come from a master's address. This is only a first filter: older systemd does not report the address,
/// and the seal decides anyway.
fn check_remote_address(settings: &WitnessConfig) -> Result<(), u8> {
    let from = std::env::var("REMOTE_ADDR").unwrap_or_default();
    let from = from.trim_start_matches("::ffff:");
    if from.is_empty() || settings.list_contains("MASTERS", from) {
        return Ok(());
    }
    // A master with several addresses may connect from another one. Log that, because its network and the firewalls then appear to be fine.
    let masters = settings.value("MASTERS");
    log_message(&format!(
        "refused {from}: a master must connect from its address in the inventory ({masters}); a route with src makes it do so"
    ));
    Err(EXIT_REFUSED)
}

/// Sends one line to the master through standard output.
fn send_line(line: &str) -> Result<(), u8> {
    std::io::stdout().write_all(format!("{line}\n").as_bytes()).map_err(|_| EXIT_FAILED)
}

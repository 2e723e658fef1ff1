//! Keeps this witness's vote as `HOLDER TOKEN` in a file. The entry point is [`answer_vote_request`]. A response that promises anything is
//! sent only after the record is on disk.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use super::{AuthenticatedRequest, EMPTY_FIELD, EXIT_BUSY, EXIT_FAILED, WitnessConfig, WitnessResponse};
use crate::{files, log_message};

const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// Applies a `get`, `claim`, `seize`, `release` or `forget` request to the vote, saves any change durably, and returns the response.
///
/// The error is the exit status if the record is locked, damaged or cannot be written. Only `seize` overwrites a damaged record.
pub(super) fn answer_vote_request(settings: &WitnessConfig, request: &AuthenticatedRequest) -> Result<WitnessResponse, u8> {
    let AuthenticatedRequest { verb, resource, node, token } = *request;
    let dir = settings.path_or("VAR", "/var/lib/mfs-witness");
    if !dir.is_dir() {
        files::create_private_directory(&dir).map_err(|_| EXIT_FAILED)?;
    }
    // The record is replaced atomically, so only writers need the lock.
    let _lock = if verb == "get" { None } else { Some(lock_vote_record(&dir.join(format!("{resource}.lock")))?) };
    let file = dir.join(resource);
    let record = files::read_optional(&file);
    // A damaged file system leaves zeros.
    let line = record.iter().flatten().flat_map(|text| text.lines().next()).collect::<String>().replace('\0', "");
    let mut fields = line.split_whitespace();
    let (holder, held_token) = (fields.next(), fields.next().unwrap_or(EMPTY_FIELD));
    if holder.is_none() && !matches!(record, Ok(None)) {
        // The record may have named either master, and only an operator can tell. As long as both masters are in sync, nobody needs it.
        let file = file.display();
        log_message(&format!("{file} is empty or cannot be read, so this witness gives no vote: delete it while the masters are in sync"));
        if verb != "seize" {
            return Err(EXIT_FAILED);
        }
    }
    let holder = holder.unwrap_or(EMPTY_FIELD);
    // A request that a slow network delivers late must not replace the token of a newer claim.
    let updated_record = (holder != node || !is_newer_token(held_token, token)).then_some((node, token));
    let (granted, new_record) = match verb {
        "get" => (check_record_is_writable(&dir, resource, token)?, None),
        "claim" if holder == EMPTY_FIELD || holder == node => (true, updated_record),
        "seize" => (true, updated_record),
        "release" if (holder, held_token) == (node, token) => (true, Some((EMPTY_FIELD, EMPTY_FIELD))),
        "release" => (holder != node, None),
        // The holder is no longer a master. The requester is in sync with its peer, so nobody needs this vote.
        "forget" if holder != EMPTY_FIELD && !settings.list_contains("NODES", holder) => (true, Some((EMPTY_FIELD, EMPTY_FIELD))),
        _ => (false, None),
    };
    let (new_holder, token) = new_record.unwrap_or((holder, held_token));
    if new_record.is_some() {
        files::write_durably(&file, &format!("{new_holder} {token}")).map_err(|_| EXIT_FAILED)?;
    }
    let log_entry = ((new_holder, token) != (holder, held_token))
        .then(|| format!("{verb} by {node}: votes of {resource}: holder was {holder}, now {new_holder}"));
    Ok(WitnessResponse { granted, holder: new_holder.to_owned(), token: token.to_owned(), log_entry })
}

/// Creates and locks the lock file at `path`, waiting up to [`LOCK_TIMEOUT`]. The error is the exit status.
fn lock_vote_record(path: &Path) -> Result<File, u8> {
    let file = File::create(path).map_err(|_| EXIT_FAILED)?;
    files::try_lock_within(&file, LOCK_TIMEOUT).then_some(file).ok_or(EXIT_BUSY)
}

/// Writes and removes a test file in `dir`. Returns true, or the exit status if that fails.
///
/// A claim gets no response if the disk accepts no record, so a `get` must not get one either.
fn check_record_is_writable(dir: &Path, resource: &str, token: &str) -> Result<bool, u8> {
    let test_file = dir.join(format!("{resource}.try.{}", std::process::id()));
    let written = fs::write(&test_file, token);
    let _ = fs::remove_file(&test_file);
    if written.is_err() {
        log_message(&format!("no vote can be kept in {}: see whether the disk is full or read-only", dir.display()));
    }
    written.map(|()| true).map_err(|_| EXIT_FAILED)
}

/// Returns whether the token `candidate` was created after `other`. Each claim has a new token, `BOOT.UPTIME.RANDOM`. Only tokens of the
/// same boot are ordered, and all others give false.
fn is_newer_token(candidate: &str, other: &str) -> bool {
    fn parse_boot_and_uptime(token: &str) -> Option<(&str, u64)> {
        let (boot, rest) = token.split_once('.')?;
        Some((boot, rest.split_once('.')?.0.parse().ok()?))
    }
    parse_boot_and_uptime(candidate)
        .zip(parse_boot_and_uptime(other))
        .is_some_and(|(candidate, other)| candidate.0 == other.0 && candidate.1 > other.1)
}

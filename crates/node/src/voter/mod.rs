//! `mfs-witness`: keeps which master holds the votes. See docs/develop/takeover.md.
//!
//! systemd starts it once a connection, the socket as standard input and output. It sends a nonce, reads one line
//! `VERB RESOURCE NODE TOKEN SEAL` and answers `yes|no HOLDER TOKEN SEAL`. The secret itself is never sent.

mod chunks;
mod record;

use std::collections::BTreeMap;
use std::io::{BufRead, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use crate::settings::assignments;
use crate::witness::seal;
use crate::{conf, files, log};

// Exit statuses, as sysexits.h has them.
const FAILED: u8 = 1;
const BAD_QUESTION: u8 = 65;
const BUSY: u8 = 75;
const REFUSED: u8 = 77;
const NOT_SET_UP: u8 = 78;

/// No question is longer.
const LONGEST: u64 = 4096;
/// In an answer: no holder, no token, no chunk.
const NONE: &str = "-";

/// `/etc/mfs-witness.conf`.
struct Settings(BTreeMap<String, String>);

impl Settings {
    fn word(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn lists(&self, name: &str, word: &str) -> bool {
        self.word(name).split_whitespace().any(|listed| listed == word)
    }

    fn path(&self, name: &str, usual: &str) -> PathBuf {
        self.0.get(name).map_or(usual, String::as_str).into()
    }
}

struct Question<'a> {
    verb: &'a str,
    resource: &'a str,
    node: &'a str,
    token: &'a str,
}

struct Answer {
    yes: bool,
    holder: String,
    token: String,
    /// For the journal, after the answer: whoever asks does not wait for that.
    note: Option<String>,
}

pub fn main(_words: &[String]) -> ExitCode {
    converse().map_or_else(ExitCode::from, |()| ExitCode::SUCCESS)
}

fn converse() -> Result<(), u8> {
    let text = std::fs::read_to_string(conf("/etc/mfs-witness.conf", "MFS_WITNESS_CONF")).map_err(|_| NOT_SET_UP)?;
    let settings = Settings(assignments(&text));
    if settings.word("SECRET").is_empty() {
        return Err(NOT_SET_UP);
    }
    admit(&settings)?;
    let nonce = files::first_line(&settings.path("PROC", "/proc").join("sys/kernel/random/uuid")).ok_or(FAILED)?;
    send(&nonce)?;
    let mut line = String::new();
    std::io::stdin().lock().take(LONGEST).read_line(&mut line).map_err(|_| BAD_QUESTION)?;
    let words: Vec<&str> = line.strip_suffix('\n').ok_or(FAILED)?.split_ascii_whitespace().collect();
    let plain = words.iter().flat_map(|word| word.bytes()).all(|sign| sign.is_ascii_alphanumeric() || b"._-".contains(&sign));
    let (&[verb, resource, node, token, sealed], true) = (words.as_slice(), plain) else { return Err(BAD_QUESTION) };
    let asked = format!("{nonce}|{verb}|{resource}|{node}|{token}");
    // While the secret changes a master may still use an earlier one. It is answered with the one that it used.
    let mut secrets = [settings.word("SECRET")].into_iter().chain(settings.word("EARLIER_SECRETS").split_whitespace());
    let secret = secrets.find(|secret| seal(secret, &asked) == sealed).ok_or(REFUSED)?;
    if resource != settings.word("RESOURCE") || !settings.lists("NODES", node) {
        return Err(BAD_QUESTION);
    }
    let question = Question { verb, resource, node, token };
    let Answer { yes, holder, token, note } =
        if verb == "chunks" { chunks::answer(&settings, &question) } else { record::answer(&settings, &question)? };
    let yes = if yes { "yes" } else { "no" };
    let sent = send(&format!("{yes} {holder} {token} {}", seal(secret, &format!("{asked}|{yes}|{holder}|{token}"))));
    note.inspect(|note| log(note));
    sent
}

/// The address is a first fence; older systemd does not tell it, and the seal decides anyway.
fn admit(settings: &Settings) -> Result<(), u8> {
    let from = std::env::var("REMOTE_ADDR").unwrap_or_default();
    let from = from.trim_start_matches("::ffff:");
    if from.is_empty() || settings.lists("MASTERS", from) {
        return Ok(());
    }
    // A master with several addresses may come from another one. Its network and the firewalls look well then.
    let masters = settings.word("MASTERS");
    log(&format!("refused {from}: a master must connect from its address in the inventory ({masters}); a route with src makes it do so"));
    Err(REFUSED)
}

fn send(line: &str) -> Result<(), u8> {
    std::io::stdout().write_all(format!("{line}\n").as_bytes()).map_err(|_| FAILED)
}

//! The requests of memory commit on the peer channel. The entry points are [`request_session`],
//! [`request_tail`] and [`answer_tail_request`].
//!
//! | request | response |
//! |---|---|
//! | `open-session RESOURCE NODE ID` | `true` or `false` |
//! | `tail RESOURCE NODE ID` | `lost`, or `found LENGTH SHA256` followed by the lines |
//!
//! The listener handles one connection at a time, and each request covers that connection's nonce.
//! So a delayed request to open a session cannot replace a later session.
//!
//! mfsmaster's library then connects with the line `stream ID`, and sends its batches. It must not
//! know the secret, so the seal of that line covers no nonce. Each ID is accepted only once.

use std::fmt;
use std::io;
use std::net::TcpStream;
use std::time::Duration;

use group_commit::tail::{MAX_SESSION_ID, TAIL_CAPACITY};
use moosefs::metadata::sha256_hex;

use super::open_channel;
use crate::quorum::sealed_channel::{LineChannel, Transcript};
use crate::settings::HaSettings;

const OPEN_VERB: &str = "open-session";
const TAIL_VERB: &str = "tail";
const STREAM_VERB: &str = "stream";

/// The random ID of a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionId(pub u64);

impl SessionId {
    /// An ID that no session has.
    pub const UNKNOWN: Self = Self(u64::MAX);

    pub fn random() -> io::Result<Self> {
        Ok(Self((crate::host::files::random_number()? & MAX_SESSION_ID).max(1)))
    }

    pub fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().filter(|id| *id != 0).map(Self)
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What the listener needs for the requests of memory commit.
pub trait TailKeeper {
    /// Prepares to confirm the changes of the session `id`. Returns false if this master must not.
    fn open_session(&self, id: SessionId) -> bool;
    /// Confirms the batches on `stream` in the background, if the session `id` awaits them.
    fn receive(&self, id: SessionId, stream: TcpStream);
    /// Seals the session `id`, and returns its tail. `None` means that there certainly is none.
    fn find_tail(&self, id: SessionId) -> io::Result<Option<Vec<u8>>>;
}

/// Sends a request about the session `id`, and returns the channel with the authentic response.
fn request(
    settings: &HaSettings,
    verb: &str,
    id: SessionId,
    timeout: Duration,
) -> Option<(LineChannel, Vec<String>)> {
    let (mut channel, nonce) = open_channel(settings, timeout)?;
    let fields = format!("{verb} {} {} {id}", settings.resource, settings.node);
    let response = channel.request(&settings.witness_secret, &nonce, &fields)?;
    Some((channel, response))
}

/// Returns whether the peer will confirm the changes of the session `id`, or `None` if it does not
/// answer.
pub fn request_session(settings: &HaSettings, id: SessionId, timeout: Duration) -> Option<bool> {
    request(settings, OPEN_VERB, id, timeout)?.1.first()?.parse().ok()
}

/// Makes the peer seal the session `id`, and returns its tail. The result is `None` if the peer
/// does not answer, and `Some(None)` if it has no such tail.
pub fn request_tail(
    settings: &HaSettings,
    id: SessionId,
    timeout: Duration,
) -> Option<Option<Vec<u8>>> {
    let (mut channel, response) = request(settings, TAIL_VERB, id, timeout)?;
    match Vec::from_iter(response.iter().map(String::as_str))[..] {
        ["lost"] => Some(None),
        ["found", length, hash] => {
            let length = length.parse().ok().filter(|length| *length <= TAIL_CAPACITY)?;
            channel.receive_bytes(length).filter(|lines| sha256_hex(lines) == hash).map(Some)
        }
        _ => None,
    }
}

/// Returns the line with which the library opens the connection of the session `id`.
pub fn stream_greeting(settings: &HaSettings, id: SessionId) -> String {
    Transcript::new(&settings.witness_secret, STREAM_VERB).seal(&format!("{STREAM_VERB} {id}"))
        + "\n"
}

/// Returns the session whose authentic greeting `line` is.
pub(super) fn parse_stream_greeting(settings: &HaSettings, line: &str) -> Option<SessionId> {
    match Transcript::new(&settings.witness_secret, STREAM_VERB).open(line)?[..] {
        [STREAM_VERB, id] => SessionId::parse(id),
        _ => None,
    }
}

/// Answers an authentic request about the session `id`. An unknown verb gets no answer, and neither
/// does a request for a tail that cannot be read.
pub(super) fn answer_tail_request(
    keeper: &impl TailKeeper,
    verb: &str,
    id: SessionId,
    channel: &mut LineChannel,
    transcript: &mut Transcript,
) -> Option<()> {
    let (response, lines) = match verb {
        OPEN_VERB => (keeper.open_session(id).to_string(), Vec::new()),
        TAIL_VERB => match keeper.find_tail(id).ok()? {
            Some(lines) => (format!("found {} {}", lines.len(), sha256_hex(&lines)), lines),
            None => ("lost".to_owned(), Vec::new()),
        },
        _ => return None,
    };

    channel.send(&transcript.seal(&response))?;
    channel.send_bytes(&lines)
}

//! Sends and receives frames: a big-endian `u32` command and `u32` length, then the payload. Empty
//! NOP frames may arrive at any time. The entry point is [`ProtocolRequest::exchange`].

use std::io::ErrorKind;
use std::ops::RangeInclusive;

use super::{ProtocolError, ProtocolStream};

/// Sent by either side to keep a connection alive.
pub(super) const NOP: u32 = 0;
/// A complete NOP frame.
pub(super) const NOP_FRAME: &[u8] = &[0; 8];
/// The commands that a master sends to registered clients unsolicited: changed files, and
/// chunkservers that connected or disconnected.
const NOTIFICATIONS: RangeInclusive<u32> = 702..=707;
/// The longest accepted payload, which suffices for a directory of millions of files. Other
/// services send letters, which decode to a greater length.
const MAX_PAYLOAD_LENGTH: u32 = (512 << 20) - 1;
/// The maximum number of NOPs and notifications that are skipped before one response. A peer that
/// sends more is not going to respond.
const MAX_SKIPPED_FRAMES: u32 = 1000;

/// A request to a MooseFS daemon.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProtocolRequest<'a> {
    /// MooseFS's name, for errors.
    pub name: &'static str,
    /// The command number. The response has the next number.
    pub command: u32,
    pub payload: &'a [u8],
}

impl ProtocolRequest<'_> {
    /// Appends the frame of this request to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.command.to_be_bytes());
        // Request payloads are far smaller than 4 GiB.
        out.extend_from_slice(&u32::try_from(self.payload.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.extend_from_slice(self.payload);
    }

    /// Sends the request and returns the payload of its response.
    pub fn exchange<S: ProtocolStream + ?Sized>(
        &self,
        stream: &mut S,
    ) -> Result<Vec<u8>, ProtocolError> {
        let mut frame = Vec::new();
        self.encode(&mut frame);
        send_frames(stream, self.name, &frame)?;
        self.receive_response(stream)
    }

    /// Receives the response to this request, which must have been sent already, and returns its
    /// payload. NOPs and notifications are skipped; any other frame is an error.
    pub fn receive_response<S: ProtocolStream + ?Sized>(
        &self,
        stream: &mut S,
    ) -> Result<Vec<u8>, ProtocolError> {
        let expected = self.command + 1;
        for _ in 0..MAX_SKIPPED_FRAMES {
            let (actual, payload) = receive_frame(stream, self.name)?;
            if actual == expected {
                return Ok(payload);
            }
            if actual != NOP && !NOTIFICATIONS.contains(&actual) {
                return Err(ProtocolError::Unexpected { message: self.name, expected, actual });
            }
        }
        Err(ProtocolError::Unexpected { message: self.name, expected, actual: NOP })
    }
}

/// Receives the next frame and returns its command and payload. `message` names the request in
/// errors.
pub(super) fn receive_frame<S: ProtocolStream + ?Sized>(
    stream: &mut S,
    message: &'static str,
) -> Result<(u32, Vec<u8>), ProtocolError> {
    let mut head = [0; 8];
    receive_exact(stream, message, &mut head)?;
    let [c0, c1, c2, c3, l0, l1, l2, l3] = head;
    let command = u32::from_be_bytes([c0, c1, c2, c3]);
    let length = u32::from_be_bytes([l0, l1, l2, l3]);
    if length > MAX_PAYLOAD_LENGTH {
        return Err(ProtocolError::TooLarge { message, length, limit: MAX_PAYLOAD_LENGTH });
    }
    Ok((command, receive_payload(stream, message, length)?))
}

/// Receives `length` bytes. The buffer grows as they arrive, so that a bogus length allocates no
/// memory.
fn receive_payload<S: ProtocolStream + ?Sized>(
    stream: &mut S,
    message: &'static str,
    length: u32,
) -> Result<Vec<u8>, ProtocolError> {
    let mut payload = Vec::new();
    let mut left = length as usize;
    let mut piece = [0; 16 << 10];
    while left > 0 {
        let size = left.min(piece.len());
        receive_exact(stream, message, &mut piece[..size])?;
        payload.extend_from_slice(&piece[..size]);
        left -= size;
    }
    Ok(payload)
}

/// Fills `buffer` from the stream, and reports a premature end as [`ProtocolError::Closed`].
fn receive_exact<S: ProtocolStream + ?Sized>(
    stream: &mut S,
    message: &'static str,
    buffer: &mut [u8],
) -> Result<(), ProtocolError> {
    stream.read_exact(buffer).map_err(|source| match source.kind() {
        ErrorKind::UnexpectedEof => ProtocolError::Closed { message },
        _ => ProtocolError::Io { message, source },
    })
}

/// Writes encoded frames to the stream and flushes it. `message` names the request in errors.
pub(super) fn send_frames<S: ProtocolStream + ?Sized>(
    stream: &mut S,
    message: &'static str,
    bytes: &[u8],
) -> Result<(), ProtocolError> {
    stream
        .write_all(bytes)
        .and_then(|()| stream.flush())
        .map_err(|source| ProtocolError::Io { message, source })
}

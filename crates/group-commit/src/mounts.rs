//! Examines the packets between mfsmaster and its mounts. Start with [`on_received`], and see
//! `docs/develop/mounts.md`.
//!
//! mfsmount stores the metadata ID that it gets with its session, and presents it whenever it
//! reconnects. The library hands out the *mount token* in place of that ID, and refuses a mount that
//! presents anything else. A rewind changes the token.

use core::ffi::c_int;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicU32, AtomicU64};

use crate::control::STALE_MOUNT_REPLY;
use crate::system::{self, mounts_directory, socket};

const CLTOMA_FUSE_REGISTER: u32 = 400;
const MATOCL_FUSE_REGISTER: u32 = 401;
const MATOCL_FUSE_WRITE_CHUNK: u32 = 435;

const REGISTER_BLOB: &[u8] = b"DjI1GAQDULI5d2YjA26ypc3ovkhjvhciTQVx3CS4nYgtBoUcsljiVpsErJENHaw0";
const REGISTER_NEWSESSION: u8 = 2;
const REGISTER_RECONNECT: u8 = 3;
const REGISTER_NEWMETASESSION: u8 = 5;
const REGISTER_CLOSESESSION: u8 = 6;
/// The header, the blob, the code, the session and the metadata ID.
const CLOSE_REQUEST_BYTES: usize = 8 + 64 + 1 + 4 + 8;

const STATUS_NOSPACE: u8 = 21;
const STATUS_EAGAIN: u8 = 45;
/// How long a mount must have got no new chunk before it learns that there is no space.
const NO_SPACE_PATIENCE_SECONDS: u32 = 30;

/// For each connection, the uptime in seconds since which it has been refused new chunks, or 0.
static REFUSED_SINCE: [AtomicU32; 1 << 15] = [const { AtomicU32::new(0) }; _];
static HIGHEST_CHUNK: AtomicU64 = AtomicU64::new(0);

/// Examines the result of one `read`, and replaces a valid token by the metadata ID. Returns false
/// if the connection must be closed instead.
///
/// A mount waits for the reply to each registration, so that is the whole of `data`. Its request to
/// close the session may follow other packets.
pub fn on_received(fd: c_int, data: &mut [u8]) -> bool {
    if let Some((code, fields)) = parse_registration(data) {
        refused_since(fd).inspect(|since| since.store(0, Relaxed));
        return admit(fd, code, fields);
    }

    if let Some(last) = data.last_chunk_mut::<CLOSE_REQUEST_BYTES>()
        && let Some((REGISTER_CLOSESESSION, fields)) = parse_registration(last)
    {
        admit(fd, REGISTER_CLOSESESSION, fields);
    }
    true
}

/// Examines one packet before it is sent. It may see the same packet again.
pub fn on_sending(fd: c_int, packet: &mut [u8]) {
    match parse_packet(packet) {
        Some((MATOCL_FUSE_REGISTER, fields)) => hand_out_token(fields),
        Some((MATOCL_FUSE_WRITE_CHUNK, fields)) => postpone_lack_of_space(fd, fields),
        _ => {}
    }
}

/// Returns the type and the fields, if `packet` is exactly one packet.
fn parse_packet(packet: &mut [u8]) -> Option<(u32, &mut [u8])> {
    let (kind, rest) = packet.split_first_chunk_mut()?;
    let (length, fields) = rest.split_first_chunk_mut()?;
    (u32::from_be_bytes(*length) as usize == fields.len())
        .then_some((u32::from_be_bytes(*kind), fields))
}

/// Returns the code of a registration, and the fields after it.
fn parse_registration(packet: &mut [u8]) -> Option<(u8, &mut [u8])> {
    let (CLTOMA_FUSE_REGISTER, fields) = parse_packet(packet)? else { return None };
    let (blob, rest) = fields.split_at_mut_checked(REGISTER_BLOB.len())?;
    let (code, rest) = rest.split_first_mut()?;
    (blob == REGISTER_BLOB).then_some((*code, rest))
}

/// Returns whether a registration may reach mfsmaster.
fn admit(fd: c_int, code: u8, fields: &mut [u8]) -> bool {
    let presented = find_presented_token(code, fields);
    if presented.is_none() && code != REGISTER_RECONNECT {
        return true;
    }
    let (metadata_id, token) = match mounts_directory::read_token() {
        Ok(Some(pair)) => pair,
        Ok(None) => return true,
        Err(_) => return false,
    };

    let is_current = match presented {
        Some(presented) if *presented == token => {
            *presented = metadata_id;
            true
        }
        Some(_) => code == REGISTER_CLOSESESSION,
        // Before 3.0.11, mfsmount presents nothing.
        None => token == metadata_id,
    };
    if !is_current {
        refuse(fd);
    }
    is_current
}

/// Returns the field with the metadata ID that a mount has stored.
fn find_presented_token(code: u8, fields: &mut [u8]) -> Option<&mut [u8; 8]> {
    let text_count = match code {
        // The session comes first, and in a reconnection the version too.
        REGISTER_CLOSESESSION => return fields.get_mut(4..)?.first_chunk_mut(),
        REGISTER_RECONNECT => return fields.get_mut(8..)?.first_chunk_mut(),
        REGISTER_NEWMETASESSION => 1,
        REGISTER_NEWSESSION => 2,
        _ => return None,
    };

    // After a change of the exports, a mount registers anew and names its session. That follows the
    // version and the texts, and precedes the 16 bytes of any password.
    let mut rest = fields.get_mut(4..)?;
    for _ in 0..text_count {
        let (length, text) = rest.split_first_chunk_mut()?;
        rest = text.get_mut(u32::from_be_bytes(*length) as usize..)?;
    }
    let token = matches!(rest.len(), 12 | 28).then_some(rest)?.get_mut(4..)?.first_chunk_mut()?;

    // The file commands and the jobs send zeros for "no former session".
    (*token != [0; 8]).then_some(token)
}

/// Sends a reply that mfsmount does not know. After an error status, it would ask for a new session
/// and carry on with its old inode numbers.
fn refuse(fd: c_int) {
    let header = [STALE_MOUNT_REPLY.to_be_bytes(), [0; 4]];
    let _ = socket::send_some(fd, header.as_flattened());

    if let Ok(address) = socket::peer_address(fd) {
        mounts_directory::record_stale_mount(address);
    }
}

/// Replaces the metadata ID in the reply to a new session. It follows the version and the session.
fn hand_out_token(fields: &mut [u8]) {
    if let Some(id) = fields.get_mut(8..).and_then(<[u8]>::first_chunk_mut)
        && let Ok(Some((metadata_id, token))) = mounts_directory::read_token()
        && *id == metadata_id
    {
        *id = token;
    }
}

/// Turns "no space" into "try again" for as long as a mount still gets new chunks.
///
/// mfsmaster sets 640 MiB of a chunkserver aside for each write in progress. Concurrent writers
/// therefore find a small cluster full while it is empty, and `mfserroronnospace` would fail them.
fn postpone_lack_of_space(fd: c_int, fields: &mut [u8]) {
    let Some(since) = refused_since(fd) else { return };

    if let [_, _, _, _, status @ STATUS_NOSPACE] = fields {
        let now = (system::uptime_ms() / 1000).max(1) as u32;
        let first_refusal = since.compare_exchange(0, now, Relaxed, Relaxed).err().unwrap_or(now);
        if now - first_refusal < NO_SPACE_PATIENCE_SECONDS {
            *status = STATUS_EAGAIN;
        }
        return;
    }

    // The chunk follows the message's ID, the protocol and the file's length.
    let chunk = fields.get(13..).and_then(<[u8]>::first_chunk).map(|id| u64::from_be_bytes(*id));
    if chunk.is_some_and(|chunk| HIGHEST_CHUNK.fetch_max(chunk, Relaxed) < chunk) {
        since.store(0, Relaxed);
    }
}

fn refused_since(fd: c_int) -> Option<&'static AtomicU32> {
    REFUSED_SINCE.get(usize::try_from(fd).ok()?)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn packet(kind: u32, fields: &[&[u8]]) -> Vec<u8> {
        let fields = fields.concat();
        [&kind.to_be_bytes()[..], &(fields.len() as u32).to_be_bytes(), &fields].concat()
    }

    /// Returns the status that a mount gets when mfsmaster has no space for it.
    fn status_without_space(fd: c_int) -> u8 {
        let mut reply = packet(MATOCL_FUSE_WRITE_CHUNK, &[&[0; 4], &[STATUS_NOSPACE]]);
        on_sending(fd, &mut reply);
        reply[12]
    }

    fn grant_chunk(fd: c_int, chunk: u64) {
        let fields: [&[u8]; 3] = [&[0; 13], &chunk.to_be_bytes(), &[0; 4]];
        on_sending(fd, &mut packet(MATOCL_FUSE_WRITE_CHUNK, &fields));
    }

    #[test]
    fn only_a_mount_that_gets_no_new_chunk_learns_that_there_is_no_space() {
        grant_chunk(7, 100);
        assert_eq!(status_without_space(7), STATUS_EAGAIN);

        REFUSED_SINCE[7].fetch_sub(NO_SPACE_PATIENCE_SECONDS, Relaxed);
        grant_chunk(7, 100);
        grant_chunk(8, 101);
        assert_eq!(status_without_space(7), STATUS_NOSPACE);
        assert_eq!(status_without_space(8), STATUS_EAGAIN);

        grant_chunk(7, 102);
        assert_eq!(status_without_space(7), STATUS_EAGAIN);
    }

    #[test]
    fn a_new_session_presents_a_token_only_with_its_former_session() {
        let texts: &[u8] = b"\0\0\0\0\0\0\0\x02a\0\0\0\0\x02/\0";
        let find = |rest: &[u8]| {
            find_presented_token(REGISTER_NEWSESSION, &mut [texts, rest].concat()).copied()
        };

        assert_eq!(find(b""), None);
        assert_eq!(find(b"sixteen password"), None);
        assert_eq!(find(&[0; 12]), None);
        assert_eq!(find(b"sesstoken123"), Some(*b"token123"));
        assert_eq!(find(b"sesstoken123sixteen password"), Some(*b"token123"));
    }
}

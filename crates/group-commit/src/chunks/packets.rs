//! Follows the packets of mfschunkserver, and holds its acknowledgements back. The entry point is
//! [`send`].
//!
//! mfschunkserver sends each packet with its own call or vector, and reads each header with its own
//! call. A packet has a type and a length of 32 bits each.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ffi::c_int;
use core::sync::atomic::Ordering::SeqCst;

use super::connection::{Connection, HeldReply, Peer, STATUS_IO_ERROR};
use super::descriptors::{self, Descriptor};
use super::replica::Replica;
use super::{node_program, registry};
use crate::system::Errno;
use crate::system::file::means_full;

const CSTOMA_REGISTER: u32 = 100;
const CLTOCS_WRITE: u32 = 210;
const CSTOCL_WRITE_STATUS: u32 = 211;
/// The header of `CLTOCS_WRITE_FINISH`, which a writer sends when it has all its acknowledgements.
pub const WRITE_FINISH_HEADER: [u8; 8] = [0, 0, 0, 213, 0, 0, 0, 12];
/// The results that the master gets for: creation, duplicate, new version, replication, the general
/// operation, three replications of parts, truncation, truncated duplicate, and split into parts.
/// Each begins with the chunk and ends with the status.
const OPERATION_RESULTS: [u32; 11] = [111, 131, 141, 151, 153, 155, 157, 159, 161, 171, 181];
const CSTOMA_CHUNKOP: u32 = 153;

const STATUS_OK: u8 = 0;
const STATUS_NO_SPACE: u8 = 21;

/// Returns the type and the payload, if `bytes` are one whole packet.
fn parse_packet(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (kind, rest) = bytes.split_first_chunk()?;
    let (length, payload) = rest.split_first_chunk()?;
    (u32::from_be_bytes(*length) as usize == payload.len())
        .then_some((u32::from_be_bytes(*kind), payload))
}

fn chunk_at(payload: &[u8], offset: usize) -> Option<u64> {
    payload.get(offset..)?.first_chunk().copied().map(u64::from_be_bytes)
}

/// Returns whether `bytes` are the packet with which mfschunkserver begins to talk to the master.
pub fn is_registration(bytes: &[u8]) -> bool {
    matches!(parse_packet(bytes), Some((CSTOMA_REGISTER, _)))
}

/// Begins to follow the connection to the master.
pub fn add_master(fd: c_int) -> Arc<Connection> {
    node_program::remember_master(fd);
    add_connection(fd, Peer::Master)
}

fn add_connection(fd: c_int, peer: Peer) -> Arc<Connection> {
    let connection = Connection::new(fd, peer);
    descriptors::insert(fd, Descriptor::Connection(Arc::clone(&connection)));
    connection
}

/// Sends `bytes` on a socket, or holds them back. Returns `None` if the library has no part in it.
pub fn send(
    fd: c_int,
    connection: Option<Arc<Connection>>,
    bytes: &[u8],
) -> Option<Result<usize, Errno>> {
    let is_continuation = connection.as_ref().is_some_and(|known| known.is_within_packet());
    let packet = if is_continuation { None } else { parse_packet(bytes) };

    match (packet, connection) {
        (Some((CSTOCL_WRITE_STATUS, payload)), connection) if payload.len() == 13 => {
            send_write_status(fd, connection, bytes)
        }
        (Some((CLTOCS_WRITE, payload)), None) => {
            // An odd length means that the version of the protocol comes first.
            let chunk = chunk_at(payload, payload.len() % 2)?;
            descriptors::insert(fd, Descriptor::Forwarding(chunk));
            None
        }
        (Some((kind, payload @ [.., STATUS_OK])), Some(connection))
            if connection.peer == Peer::Master && OPERATION_RESULTS.contains(&kind) =>
        {
            let mut replicas = registry::replicas_and_parts_of(chunk_at(payload, 0)?);
            if kind == CSTOMA_CHUNKOP {
                replicas.extend(registry::replicas_of(chunk_at(payload, 16)?));
            }
            Some(hold(connection, bytes, &replicas))
        }
        (_, connection) => Some(connection?.pass(fd, bytes)),
    }
}

/// Sends several packets until the socket is full, and returns the number of bytes.
pub fn send_each<'a>(
    fd: c_int,
    connection: &Arc<Connection>,
    packets: impl Iterator<Item = &'a [u8]>,
) -> Result<usize, Errno> {
    let mut total = 0;
    for packet in packets {
        let result = send(fd, Some(Arc::clone(connection)), packet);
        match result.unwrap_or_else(|| connection.pass(fd, packet)) {
            Ok(count) if count == packet.len() => total += count,
            Ok(count) => return Ok(total + count),
            Err(errno) if total == 0 => return Err(errno),
            Err(_) => break,
        }
    }
    Ok(total)
}

/// Takes a reply from mfschunkserver, and sends it when `replicas` are flushed.
fn hold(
    connection: Arc<Connection>,
    packet: &[u8],
    replicas: &[Arc<Replica>],
) -> Result<usize, Errno> {
    let reply = HeldReply::new(connection, packet);
    replicas.iter().for_each(|replica| replica.request_flush(Some(&reply)));
    Ok(packet.len())
}

/// Handles a packet with the chunk, the number of the write, and the status. The number 0 tells the
/// writer that this chunkserver and all further ones are ready.
fn send_write_status(
    fd: c_int,
    connection: Option<Arc<Connection>>,
    packet: &[u8],
) -> Option<Result<usize, Errno>> {
    let chunk = chunk_at(packet, 8)?;
    if packet.last() != Some(&STATUS_OK) {
        return Some(connection?.pass(fd, packet));
    }

    let connection = match connection {
        Some(known) if known.peer == (Peer::Writer { chunk }) => known,
        _ => add_connection(fd, Peer::Writer { chunk }),
    };
    if packet[16..20] != [0; 4] {
        return Some(hold(connection, packet, &registry::replicas_of(chunk)));
    }

    let mut packet = Vec::from(packet);
    match begin_writing(chunk) {
        Ok(()) => connection.awaits_chain.store(false, SeqCst),
        Err(errno) if means_full(errno) => packet[20] = STATUS_NO_SPACE,
        Err(_) => packet[20] = STATUS_IO_ERROR,
    }
    Some(connection.pass(fd, &packet))
}

fn begin_writing(chunk: u64) -> Result<(), Errno> {
    registry::replicas_of(chunk).iter().try_for_each(|replica| replica.begin_writing())
}

/// Returns the writer's connection, if the sockets `previous` and `next` are those between which
/// this chunkserver forwards writes.
///
/// The first call stores the intent, at the same time as the further chunkservers do. No data may
/// flow until all have done that, because a recovery compares only the replicas that have an intent.
pub fn find_chain(previous: c_int, next: c_int) -> Option<Arc<Connection>> {
    if let Some(Descriptor::Connection(connection)) = descriptors::find(previous) {
        return (connection.peer != Peer::Master).then_some(connection);
    }
    let Some(Descriptor::Forwarding(chunk)) = descriptors::find(next) else { return None };
    descriptors::remove(next);

    let connection = add_connection(previous, Peer::Writer { chunk });
    connection.awaits_chain.store(true, SeqCst);
    // The attempt is repeated when the further chunkservers are ready, and reports its error then.
    let _ = begin_writing(chunk);
    Some(connection)
}

/// Begins to flush what a writer has written, so that all replicas are flushed at the same time.
pub fn flush_ahead(connection: &Connection) {
    if let Peer::Writer { chunk } = connection.peer {
        registry::replicas_of(chunk).iter().for_each(|replica| replica.request_flush(None));
    }
}

/// Handles a [`WRITE_FINISH_HEADER`] that mfschunkserver has read from `fd`.
pub fn finish_writing(fd: c_int) {
    if let Some(Descriptor::Connection(connection)) = descriptors::find(fd)
        && let Peer::Writer { chunk } = connection.peer
    {
        descriptors::remove(fd);
        connection.end();
        registry::replicas_of(chunk).iter().for_each(|replica| replica.settle(true));
    }
}

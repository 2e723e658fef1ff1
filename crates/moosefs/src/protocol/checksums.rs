//! Asks a chunkserver for the checksums of its replicas, which it answers without reading their
//! data. The entry points are [`ChunkserverClient::query_digests`] and
//! [`ChunkserverClient::query_checksums`].
//!
//! A connection must never have two of these requests in flight. mfschunkserver links a
//! connection's pending requests incorrectly, and writes to freed memory if the older one ends first
//! (`idlejobs` in mfschunkserver/csserv.c, 3.0.117 and 4.59.3). So the requests are spread over
//! several connections instead.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use super::files::MasterStatus;
use super::frame::{self, ProtocolRequest};
use super::wire::PayloadReader;
use super::{ChunkserverClient, ProtocolError, ProtocolStream};

const BLOCKS: ReplicaQuery = ReplicaQuery { name: "GET_CHUNK_BLOCKS", command: 250 };
const DIGEST: ReplicaQuery = ReplicaQuery { name: "GET_CHUNK_CHECKSUM", command: 300 };
const TABLE: ReplicaQuery = ReplicaQuery { name: "GET_CHUNK_CHECKSUM_TAB", command: 302 };

/// The size of the blocks of a chunk, each of which has a checksum.
pub const BLOCK_SIZE: u64 = 64 << 10;
const BLOCKS_PER_CHUNK: usize = 1024;
/// The CRC-32 of a block of zeros.
const EMPTY_BLOCK_CHECKSUM: u32 = 0xD797_8EEB;

/// How often the connections get a NOP. A chunkserver closes one that is silent for five seconds,
/// even while it works on a request.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for one response. A chunkserver whose disk hangs sends NOPs for ever.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The name and the command number of a request about one replica.
#[derive(Clone, Copy)]
struct ReplicaQuery {
    name: &'static str,
    command: u32,
}

/// A replica on a chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaId {
    pub chunk: u64,
    pub version: u32,
}

/// What a chunkserver tells about a replica, or its error status. It numbers errors like a master.
pub type ReplicaAnswer<T> = Result<T, MasterStatus>;

/// The length of a replica and a hash of its checksums. Replicas with equal digests are identical,
/// but identical replicas can have different digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaDigest {
    blocks: u16,
    hash: u32,
}

/// The checksums of the blocks that a client reads from a replica. Replicas that read the same have
/// equal values, whatever their lengths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockChecksums(Vec<u32>);

impl BlockChecksums {
    /// Normalizes the checksum `table` of a replica that has `blocks` blocks.
    ///
    /// Blocks past the end read as zeros, whatever the table says. For a block that was never
    /// written, the table has either 0 or the checksum of zeros.
    pub fn new(table: &[u32], blocks: u16) -> Self {
        let normalize = |&checksum| if checksum == 0 { EMPTY_BLOCK_CHECKSUM } else { checksum };
        let mut checksums = Vec::from_iter(table.iter().take(blocks.into()).map(normalize));
        while checksums.pop_if(|last| *last == EMPTY_BLOCK_CHECKSUM).is_some() {}
        Self(checksums)
    }

    /// Returns the number of blocks up to the last one that has anything but zeros.
    pub fn used_blocks(&self) -> usize {
        self.0.len()
    }

    pub fn of_block(&self, block: usize) -> u32 {
        self.0.get(block).copied().unwrap_or(EMPTY_BLOCK_CHECKSUM)
    }
}

impl ChunkserverClient {
    /// Returns the digest of each of `replicas`, in order. `connections` lead to one chunkserver,
    /// and must not be used again after an error.
    pub fn query_digests<S: ProtocolStream>(
        connections: &mut [S],
        replicas: &[ReplicaId],
    ) -> Result<Vec<ReplicaAnswer<ReplicaDigest>>, ProtocolError> {
        query_with_length(connections, DIGEST, replicas, |reader, blocks| {
            Ok(ReplicaDigest { blocks, hash: reader.read_u32()? })
        })
    }

    /// Returns the checksums of each of `replicas`, in the manner of [`Self::query_digests`]. That
    /// transfers 4 KiB for each.
    pub fn query_checksums<S: ProtocolStream>(
        connections: &mut [S],
        replicas: &[ReplicaId],
    ) -> Result<Vec<ReplicaAnswer<BlockChecksums>>, ProtocolError> {
        query_with_length(connections, TABLE, replicas, |reader, blocks| {
            let table = (0..BLOCKS_PER_CHUNK).map(|_| reader.read_u32());
            Ok(BlockChecksums::new(&table.collect::<Result<Vec<_>, _>>()?, blocks))
        })
    }
}

/// Asks for the number of blocks of each replica and for `query`, and combines both with `decode`.
fn query_with_length<S: ProtocolStream, T>(
    connections: &mut [S],
    query: ReplicaQuery,
    replicas: &[ReplicaId],
    decode: impl Fn(&mut PayloadReader, u16) -> Result<T, ProtocolError>,
) -> Result<Vec<ReplicaAnswer<T>>, ProtocolError> {
    let requests = replicas.iter().flat_map(|replica| [(BLOCKS, *replica), (query, *replica)]);
    let responses = exchange_all(connections, &Vec::from_iter(requests))?;

    let combine = |[length, checksums]: &[Vec<u8>; 2]| {
        let mut reader = PayloadReader::new(BLOCKS.name, length);
        let blocks = reader.read_u16()?;
        let length_status = reader.read_u8()?;
        match (length_status, checksums.as_slice()) {
            (status @ 1.., _) | (_, &[status]) => Ok(Err(MasterStatus(status))),
            _ => {
                let mut reader = PayloadReader::new(query.name, checksums);
                let value = decode(&mut reader, blocks)?;
                reader.expect_end()?;
                Ok(Ok(value))
            }
        }
    };
    responses.as_chunks().0.iter().map(combine).collect()
}

/// Sends `requests` on the connections in turn, with one in flight on each. Returns the responses in
/// order, without the replica's id with which they begin.
fn exchange_all<S: ProtocolStream>(
    connections: &mut [S],
    requests: &[(ReplicaQuery, ReplicaId)],
) -> Result<Vec<Vec<u8>>, ProtocolError> {
    for (connection, request) in connections.iter_mut().zip(requests) {
        send_request(connection, *request)?;
    }

    let mut last_keepalive = Instant::now();
    let mut responses = Vec::with_capacity(requests.len());
    for (number, request) in requests.iter().enumerate() {
        let turn = number % connections.len();
        responses.push(receive_response(connections, turn, *request, &mut last_keepalive)?);
        if let Some(next) = requests.get(number + connections.len()) {
            send_request(&mut connections[turn], *next)?;
        }
    }
    Ok(responses)
}

fn encode_replica(replica: ReplicaId) -> Vec<u8> {
    [&replica.chunk.to_be_bytes()[..], &replica.version.to_be_bytes()].concat()
}

fn send_request<S: ProtocolStream>(
    connection: &mut S,
    (ReplicaQuery { name, command }, replica): (ReplicaQuery, ReplicaId),
) -> Result<(), ProtocolError> {
    let mut bytes = Vec::new();
    ProtocolRequest { name, command, payload: &encode_replica(replica) }.encode(&mut bytes);
    frame::send_frames(connection, name, &bytes)
}

/// Receives the response to a request on the connection `turn`, and keeps all connections alive
/// meanwhile. The chunkserver's own NOPs end each read in time for that.
fn receive_response<S: ProtocolStream>(
    connections: &mut [S],
    turn: usize,
    (query, replica): (ReplicaQuery, ReplicaId),
    last_keepalive: &mut Instant,
) -> Result<Vec<u8>, ProtocolError> {
    let message = query.name;
    let expected = query.command + 1;
    let started = Instant::now();

    while started.elapsed() < RESPONSE_TIMEOUT {
        if last_keepalive.elapsed() >= KEEPALIVE_INTERVAL {
            for connection in connections.iter_mut() {
                frame::send_frames(connection, message, frame::NOP_FRAME)?;
            }
            *last_keepalive = Instant::now();
        }

        let (actual, payload) = frame::receive_frame(&mut connections[turn], message)?;
        if actual == frame::NOP {
            continue;
        }
        if actual != expected {
            return Err(ProtocolError::Unexpected { message, expected, actual });
        }
        return match payload.strip_prefix(encode_replica(replica).as_slice()) {
            Some(rest) => Ok(rest.to_vec()),
            None => Err(PayloadReader::new(message, &payload).malformed_error("wrong chunk")),
        };
    }
    Err(ProtocolError::Io { message, source: ErrorKind::TimedOut.into() })
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::io::{self, Read, Write};

    use super::*;
    use crate::protocol::testing::ScriptedPeer;

    const EMPTY: u32 = EMPTY_BLOCK_CHECKSUM;
    const NO_CHUNK: u8 = 13;

    /// A connection to a chunkserver on which chunk N has N blocks and the hash N. It lacks chunk 3.
    #[derive(Default)]
    struct FakeConnection {
        response: VecDeque<u8>,
        requests: usize,
    }

    impl Write for FakeConnection {
        fn write(&mut self, request: &[u8]) -> io::Result<usize> {
            if request == frame::NOP_FRAME {
                return Ok(request.len());
            }
            assert!(self.response.is_empty(), "two requests are in flight");
            self.requests += 1;

            let command = u32::from_be_bytes(request[..4].try_into().unwrap());
            let answer = match (command == BLOCKS.command, request[15]) {
                (true, 3) => vec![0, 0, NO_CHUNK],
                (false, 3) => vec![NO_CHUNK],
                (true, chunk) => vec![0, chunk, 0],
                (false, chunk) => vec![0, 0, 0, chunk],
            };
            let payload = [&request[8..], &answer].concat();
            self.response =
                ScriptedPeer::from_frames(&[(frame::NOP, &[]), (command + 1, &payload)]).pending;
            Ok(request.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Read for FakeConnection {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.response.read(buffer)
        }
    }

    #[test]
    fn each_connection_has_one_request_in_flight() {
        let mut connections: [FakeConnection; 3] = Default::default();
        let replicas = [1, 2, 3, 4].map(|chunk| ReplicaId { chunk, version: 1 });

        let digests = ChunkserverClient::query_digests(&mut connections, &replicas).unwrap();

        let digest = |chunk: u16| Ok(ReplicaDigest { blocks: chunk, hash: chunk.into() });
        assert_eq!(digests, [digest(1), digest(2), Err(MasterStatus(NO_CHUNK)), digest(4)]);
        assert_eq!(connections.map(|connection| connection.requests), [3, 3, 2]);
    }

    #[test]
    fn an_answer_about_another_chunk_is_an_error() {
        let other = encode_replica(ReplicaId { chunk: 2, version: 1 });
        let peer = ScriptedPeer::from_frames(&[(251, &[&other[..], &[0, 1, 0]].concat())]);

        let result =
            ChunkserverClient::query_digests(&mut [peer], &[ReplicaId { chunk: 1, version: 1 }]);

        assert!(matches!(result, Err(ProtocolError::Malformed { .. })), "{result:?}");
    }

    #[test]
    fn replicas_that_read_the_same_have_equal_checksums() {
        let created = BlockChecksums::new(&[7, EMPTY, 8, EMPTY, EMPTY], 3);

        assert_eq!(created, BlockChecksums::new(&[7, EMPTY, 8, 0, 0], 3));
        assert_eq!(created, BlockChecksums::new(&[7, EMPTY, 8, EMPTY, 0], 4));
        assert_eq!(created, BlockChecksums::new(&[7, EMPTY, 8, 9, 9], 3));
    }

    #[test]
    fn a_replica_that_has_lost_its_last_block_differs_despite_its_table() {
        assert_ne!(BlockChecksums::new(&[7, 8], 2), BlockChecksums::new(&[7, 8], 1));
    }
}

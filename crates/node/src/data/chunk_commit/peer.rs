//! Asks another chunkserver about the replicas on its disks. Start with [`find_replicas`].
//!
//! A connection to the chunkserver's port begins with the [`GREETING`] in both directions. One line
//! of JSON with a [`Request`] follows, and one with a `Result`. Other releases speak this protocol
//! too, so it may only be extended.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::time::Duration;

use group_commit::chunks::format::{BLOCK_BYTES, GREETING};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::replica_file::Checksums;

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The chunkserver's main loop answers the greeting, and never waits for a disk.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// An answer may have to read all replicas that were being written.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// Enough for the checksums of 20,000 full chunks.
const MAX_LINE_BYTES: u64 = 256 << 20;

/// The ID and the version of a chunk.
pub type ChunkVersion = (u64, u32);

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Which of these are on a disk? The answer is a list of them.
    Find(Vec<ChunkVersion>),
    /// Which of these have a write intent? The answer is a [`MarkedReplicas`].
    Describe(Vec<ChunkVersion>),
    /// The contents of these blocks of a replica that has a write intent. They follow an empty answer.
    Read(ChunkVersion, Vec<usize>),
}

/// The replicas of one chunkserver that may differ from others.
#[derive(Serialize, Deserialize)]
pub struct MarkedReplicas {
    pub replicas: Vec<ReplicaDescription>,
    /// Whether all disks and replicas could be read.
    pub is_complete: bool,
}

#[derive(Serialize, Deserialize)]
pub struct ReplicaDescription {
    pub chunk: ChunkVersion,
    /// Whether its recovery has ended, so that clients may have read it.
    pub is_served: bool,
    pub checksums: Checksums,
}

/// A connection to the node program on another chunkserver, for one request.
pub struct PeerConnection(BufReader<TcpStream>);

impl PeerConnection {
    /// Connects. Returns `None` if the chunkserver runs without the library.
    pub fn open(server: SocketAddrV4, timeout: Duration) -> io::Result<Option<Self>> {
        let mut stream = TcpStream::connect_timeout(&server.into(), timeout)?;
        stream.set_read_timeout(Some(GREETING_TIMEOUT))?;
        stream.set_write_timeout(Some(ANSWER_TIMEOUT))?;
        stream.write_all(&GREETING)?;

        let mut greeting = [0; GREETING.len()];
        match stream.read_exact(&mut greeting) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            result => result?,
        }
        if greeting != GREETING {
            return Err(io::Error::new(ErrorKind::InvalidData, "this is no chunkserver"));
        }

        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        Ok(Some(Self(BufReader::new(stream))))
    }

    fn ask<T: DeserializeOwned>(&mut self, request: &Request) -> io::Result<T> {
        write_line(self.0.get_mut(), request)?;
        read_line::<Result<T, String>>(&mut self.0)?.map_err(io::Error::other)
    }

    pub fn describe(mut self, chunks: Vec<ChunkVersion>) -> io::Result<MarkedReplicas> {
        self.ask(&Request::Describe(chunks))
    }

    pub fn read_blocks(
        mut self,
        chunk: ChunkVersion,
        blocks: &[usize],
    ) -> io::Result<Vec<Vec<u8>>> {
        self.ask::<()>(&Request::Read(chunk, blocks.to_vec()))?;

        let read_block = |_| {
            let mut content = vec![0; BLOCK_BYTES as usize];
            self.0.read_exact(&mut content).map(|()| content)
        };
        blocks.iter().map(read_block).collect()
    }
}

/// Returns those of `wanted` that a chunkserver has on its disks, even before it has scanned them. A
/// file that its recovery will delete does not count. Returns `None` if it runs without the library.
///
/// # Errors
/// The chunkserver is unreachable, or one of its disks is missing or unreadable.
pub fn find_replicas(
    server: SocketAddrV4,
    wanted: &[ChunkVersion],
    connect_timeout: Duration,
) -> io::Result<Option<Vec<ChunkVersion>>> {
    PeerConnection::open(server, connect_timeout)?
        .map(|mut peer| peer.ask(&Request::Find(wanted.to_vec())))
        .transpose()
}

pub fn write_line(stream: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    stream.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

pub fn read_line<T: DeserializeOwned>(stream: &mut impl BufRead) -> io::Result<T> {
    let mut line = String::new();
    stream.take(MAX_LINE_BYTES).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

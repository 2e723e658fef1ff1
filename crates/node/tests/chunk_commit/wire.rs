//! The packets that a master and a client exchange with a chunkserver. Start with [`Writer`].

use std::io::{self, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::time::Duration;

pub const BLOCK: usize = 65_536;
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const STATUS_IO_ERROR: u8 = 22;
pub const STATUS_NO_CHUNK: u8 = 13;
pub const STATUS_NO_SPACE: u8 = 21;

const NOP: u32 = 0;

pub fn send(mut stream: &TcpStream, kind: u32, fields: &[&[u8]]) -> io::Result<()> {
    let payload = fields.concat();
    let header = [kind, u32::try_from(payload.len()).unwrap()].map(u32::to_be_bytes).concat();
    stream.write_all(&[header, payload].concat())
}

/// Returns the type and the payload of the next packet.
pub fn receive(mut stream: &TcpStream) -> io::Result<(u32, Vec<u8>)> {
    let mut header = [[0; 4]; 2];
    stream.read_exact(header.as_flattened_mut())?;
    let [kind, length] = header.map(u32::from_be_bytes);

    let mut payload = vec![0; length as usize];
    stream.read_exact(&mut payload).map(|()| (kind, payload))
}

fn connect(server: SocketAddrV4) -> TcpStream {
    let stream = TcpStream::connect(server).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

pub fn encode_address(server: SocketAddrV4) -> Vec<u8> {
    [&server.ip().octets()[..], &server.port().to_be_bytes()].concat()
}

/// Reads the first `size` bytes of a chunk, whose checksums the chunkserver verifies. The error is
/// its status.
pub fn read(server: SocketAddrV4, chunk: u64, version: u32, size: usize) -> Result<Vec<u8>, u8> {
    let stream = connect(server);
    let range = [version, 0, u32::try_from(size).unwrap()].map(u32::to_be_bytes).concat();
    send(&stream, 200, &[&chunk.to_be_bytes(), &range]).unwrap();

    let mut content = Vec::new();
    loop {
        match receive(&stream).unwrap() {
            (202, payload) => content.extend(&payload[20..]),
            (201, payload) if payload[8] == 0 => return Ok(content),
            (201, payload) => return Err(payload[8]),
            (kind, _) => assert_eq!(kind, NOP),
        }
    }
}

/// A client that writes to one chunk through a chain of chunkservers.
pub struct Writer {
    pub stream: TcpStream,
    chunk: u64,
    version: u32,
    sent: u32,
    /// The number of the next acknowledgement. The first says that the chain is ready.
    acknowledged: u32,
}

impl Writer {
    pub fn open(chain: &[SocketAddrV4], chunk: u64, version: u32) -> Self {
        let stream = connect(chain[0]);
        let further: Vec<u8> = chain[1..].iter().copied().flat_map(encode_address).collect();
        send(&stream, 210, &[&[1], &chunk.to_be_bytes(), &version.to_be_bytes(), &further])
            .unwrap();
        Self { stream, chunk, version, sent: 0, acknowledged: 0 }
    }

    /// Sends `content`, which begins at the start of a block, without waiting.
    pub fn send(&mut self, first_block: u16, content: &[u8]) {
        for (block, data) in (first_block..).zip(content.chunks(BLOCK)) {
            self.sent += 1;
            let size = u32::try_from(data.len()).unwrap();
            let numbers = [self.sent, u32::from(block) << 16, size, crc32fast::hash(data)];
            let numbers = numbers.map(u32::to_be_bytes).concat();
            send(&self.stream, 212, &[&self.chunk.to_be_bytes(), &numbers, data]).unwrap();
        }
    }

    /// Waits until everything is acknowledged, in order. The error is the first other status.
    pub fn wait(&mut self) -> Result<(), u8> {
        while self.acknowledged <= self.sent {
            match receive(&self.stream).unwrap() {
                (211, payload) if payload[12] != 0 => return Err(payload[12]),
                (211, payload) => {
                    assert_eq!(payload[8..12], self.acknowledged.to_be_bytes());
                    self.acknowledged += 1;
                }
                (kind, _) => assert_eq!(kind, NOP),
            }
        }
        Ok(())
    }

    /// Writes, and keeps the connection open, so that the checksums are not written yet.
    pub fn write(mut self, first_block: u16, content: &[u8]) -> Self {
        self.send(first_block, content);
        assert_eq!(self.wait(), Ok(()));
        self
    }

    /// Says that all writes were acknowledged.
    pub fn finish(self) {
        send(&self.stream, 213, &[&self.chunk.to_be_bytes(), &self.version.to_be_bytes()]).unwrap();
    }
}

/// Returns contents without zeros, which differ for each seed and in each block.
pub fn pattern(seed: u8, size: usize) -> Vec<u8> {
    (0..size).map(|offset| ((offset + usize::from(seed) * 7) % 251 + 1) as u8).collect()
}

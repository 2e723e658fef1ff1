//! Logs the messages of the MooseFS protocol on a TCP connection: their names and sizes, never
//! their payload.
//!
//! The messages are read off the byte stream here, because the crate that speaks the protocol is
//! also part of the static program on the nodes, which has no log. A message is a big-endian `u32`
//! command, a `u32` length and that many bytes.

use std::io::{self, Read, Write};
use std::time::Instant;

use remote::TunnelStream;
use tracing::debug;

/// The command of the empty message that keeps a connection alive.
const KEEPALIVE: u32 = 0;
const HEADER_LENGTH: usize = 8;

/// The commands that mfsctl sends, with their names in MooseFS. The command of a response is that
/// of its request plus one.
const REQUEST_NAMES: &[(u32, &str)] = &[
    (10, "GET_VERSION"),
    (250, "GET_CHUNK_BLOCKS"),
    (300, "GET_CHUNK_CHECKSUM"),
    (302, "GET_CHUNK_CHECKSUM_TAB"),
    (350, "SCLASS_CREATE"),
    (400, "FUSE_REGISTER"),
    (406, "FUSE_LOOKUP"),
    (408, "FUSE_GETATTR"),
    (410, "FUSE_SETATTR"),
    (418, "FUSE_MKDIR"),
    (420, "FUSE_UNLINK"),
    (422, "FUSE_RMDIR"),
    (424, "FUSE_RENAME"),
    (428, "FUSE_READDIR"),
    (432, "FUSE_READ_CHUNK"),
    (436, "FUSE_WRITE_CHUNK_END"),
    (438, "FUSE_APPEND_SLICE"),
    (440, "FUSE_CHECK"),
    (442, "FUSE_GETTRASHTIME"),
    (444, "FUSE_SETTRASHTIME"),
    (446, "FUSE_GETSCLASS"),
    (448, "FUSE_SETSCLASS"),
    (450, "FUSE_GETTRASH"),
    (452, "FUSE_GETDETACHEDATTR"),
    (456, "FUSE_SETTRASHPATH"),
    (458, "FUSE_UNDEL"),
    (460, "FUSE_PURGE"),
    (462, "FUSE_GETDIRSTATS"),
    (466, "FUSE_REPAIR"),
    (468, "FUSE_SNAPSHOT"),
    (470, "FUSE_GETSUSTAINED"),
    (472, "FUSE_GETEATTR"),
    (474, "FUSE_SETEATTR"),
    (476, "FUSE_QUOTACONTROL"),
    (486, "FUSE_PATHS"),
    (500, "CSERV_LIST"),
    (506, "CHART_DATA"),
    (508, "SESSION_LIST"),
    (510, "INFO"),
    (512, "FSTEST_INFO"),
    (514, "CHUNKSTEST_INFO"),
    (516, "CHUNKS_MATRIX"),
    (518, "QUOTA_INFO"),
    (520, "EXPORTS_INFO"),
    (522, "MLOG_LIST"),
    (524, "CSSERV_COMMAND"),
    (532, "LIST_OPEN_FILES"),
    (536, "MASS_RESOLVE_PATHS"),
    (542, "SCLASS_INFO"),
    (544, "MISSING_CHUNKS"),
    (600, "HDD_LIST"),
];

/// A connection to a MooseFS daemon that logs each request and response.
pub(super) struct LoggedStream<'a> {
    /// The node through which the connection was made.
    node: &'a str,
    inner: Box<dyn TunnelStream + 'a>,
    sent: HeaderScanner,
    received: HeaderScanner,
    last_write: Instant,
}

impl<'a> LoggedStream<'a> {
    pub(super) fn new(node: &'a str, inner: Box<dyn TunnelStream + 'a>) -> Self {
        Self {
            node,
            inner,
            sent: HeaderScanner::default(),
            received: HeaderScanner::default(),
            last_write: Instant::now(),
        }
    }
}

impl Write for LoggedStream<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let node = self.node;
        let count = self
            .inner
            .write(bytes)
            .inspect_err(|error| debug!(target: "protocol", node, %error, "sending failed"))?;
        self.last_write = Instant::now();
        self.sent.scan(&bytes[..count], |code, bytes| {
            debug!(
                target: "protocol",
                node,
                name = request_name(code),
                code,
                bytes,
                "request"
            )
        });
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl Read for LoggedStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let node = self.node;
        let last_write = self.last_write;
        let count = self
            .inner
            .read(buffer)
            .inspect_err(|error| debug!(target: "protocol", node, %error, "receiving failed"))?;
        if count == 0 && !buffer.is_empty() {
            debug!(target: "protocol", node, "connection closed by the daemon");
        }

        self.received.scan(&buffer[..count], |code, bytes| {
            let elapsed_ms = last_write.elapsed().as_millis();
            debug!(
                target: "protocol",
                node,
                name = request_name(code - 1),
                code,
                bytes,
                elapsed_ms,
                "response"
            );
        });
        Ok(count)
    }
}

fn request_name(command: u32) -> Option<&'static str> {
    REQUEST_NAMES.iter().find(|(known, _)| *known == command).map(|(_, name)| *name)
}

/// Finds the message headers in one direction of a stream, however its bytes are split.
#[derive(Default)]
struct HeaderScanner {
    /// The bytes of an incomplete header.
    header: Vec<u8>,
    /// How many bytes of the current payload are still to come.
    payload_left: usize,
}

impl HeaderScanner {
    /// Calls `found` with the command and the payload length of each header that these bytes
    /// complete, except keepalives.
    fn scan(&mut self, mut bytes: &[u8], mut found: impl FnMut(u32, u32)) {
        while !bytes.is_empty() {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            let (header, rest) = bytes[skipped..]
                .split_at((HEADER_LENGTH - self.header.len()).min(bytes.len() - skipped));
            self.header.extend_from_slice(header);
            bytes = rest;
            if let [c0, c1, c2, c3, l0, l1, l2, l3] = self.header[..] {
                let command = u32::from_be_bytes([c0, c1, c2, c3]);
                let length = u32::from_be_bytes([l0, l1, l2, l3]);
                self.header.clear();
                self.payload_left = length as usize;
                if command != KEEPALIVE {
                    found(command, length);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn headers_are_found_however_the_stream_is_split() {
        let stream = b"\0\0\x01\xfe\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\0\0\x0a\0\0\0\0";
        for size in 1..=stream.len() {
            let mut scanner = HeaderScanner::default();
            let mut headers = Vec::new();
            stream.chunks(size).for_each(|piece| {
                scanner.scan(piece, |command, length| headers.push((command, length)))
            });
            assert_eq!(headers, [(510, 3), (10, 0)], "pieces of {size}");
        }
    }

    #[test]
    fn the_names_are_those_of_the_protocol_crate() {
        let definition = regex::Regex::new(r#"\w+: "([A-Z_]+)",\s+\w+: (\d+)"#).unwrap();
        let mut paths = vec![PathBuf::from("crates/moosefs/src")];
        let mut defined = BTreeSet::new();
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            } else if !path.to_string_lossy().contains("test") {
                let source = std::fs::read_to_string(&path).unwrap();
                let shipped = source.split("#[cfg(test)]\nmod tests").next().unwrap();
                defined.extend(
                    definition
                        .captures_iter(shipped)
                        .map(|found| (found[2].parse::<u32>().unwrap(), found[1].to_owned())),
                );
            }
        }

        assert_eq!(
            Vec::from_iter(defined.iter().map(|(command, name)| (*command, name.as_str()))),
            REQUEST_NAMES
        );
    }
}

//! The protocol of the master's metalogger port (9419), with which a client downloads the master's
//! files and then receives each change. Start with [`MasterDownload`] and [`subscribe_to_changes`].

use std::io::{self, Read, Seek, SeekFrom};

use super::frame::{NOP_FRAME, ProtocolRequest, send_frames};
use super::wire::PayloadReader;
use super::{ProtocolError, ProtocolStream, ReleaseVersion};
use crate::metadata::MAX_LINE_LENGTH;

const REGISTER: u32 = 50;
const METACHANGES_LOG: u32 = 51;
const DOWNLOAD_START: u32 = 60;
const DOWNLOAD_REQUEST: u32 = 62;
const DOWNLOAD_END: u32 = 64;
/// The first byte of a `METACHANGES_LOG` that carries a change. Others announce the rotation of the
/// changelogs.
const CHANGE_MARKER: u8 = 0xFF;
/// The most bytes to request at once. The master serves no client while it reads them.
const MAX_BLOCK_LENGTH: usize = 256 << 10;
/// The master closes a connection on which nothing has arrived for this many seconds.
const TIMEOUT_SECONDS: u16 = 60;

/// A file that the master offers for download.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MasterFile {
    /// `metadata.mfs.back`. The master opens both changelogs together with it, and each of them can
    /// then be downloaded once.
    Metadata = 1,
    /// `changelog.0.mfs`. It is empty if the master has no such file.
    CurrentChangelog = 11,
    /// `changelog.1.mfs`. It is empty if the master has no such file.
    PreviousChangelog = 12,
}

/// A file of the master, which is read over the connection. Each read is one request, whose
/// checksum is verified.
pub struct MasterDownload<'a, S: ProtocolStream> {
    stream: &'a mut S,
    size: u64,
    position: u64,
}

impl<'a, S: ProtocolStream> MasterDownload<'a, S> {
    /// Makes the master open `file`.
    pub fn open(stream: &'a mut S, file: MasterFile) -> Result<Self, ProtocolError> {
        let request = ProtocolRequest {
            name: "DOWNLOAD_START",
            command: DOWNLOAD_START,
            payload: &[file as u8],
        };
        let response = request.exchange(stream)?;
        let mut reader = PayloadReader::new(request.name, &response);
        if response.len() == 1 {
            return Err(reader.malformed_error("the master cannot open metadata.mfs.back"));
        }
        Ok(Self { stream, size: reader.read_u64()?, position: 0 })
    }

    /// Returns the size that the file had when it was opened.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Fills `block` with the bytes at the current position.
    fn request_block(&mut self, block: &mut [u8]) -> Result<(), ProtocolError> {
        let length = u32::try_from(block.len()).unwrap_or(u32::MAX);
        let payload = [&self.position.to_be_bytes()[..], &length.to_be_bytes()].concat();
        let request = ProtocolRequest {
            name: "DOWNLOAD_REQUEST",
            command: DOWNLOAD_REQUEST,
            payload: &payload,
        };
        let response = request.exchange(self.stream)?;
        let mut reader = PayloadReader::new(request.name, &response);
        let header = (reader.read_u64()?, reader.read_u32()?, reader.read_u32()?);
        let data = reader.read_bytes(block.len())?;

        if header != (self.position, length, crc32fast::hash(data)) {
            return Err(reader.malformed_error("wrong offset, length or checksum"));
        }
        block.copy_from_slice(data);
        Ok(())
    }
}

impl<S: ProtocolStream> Read for MasterDownload<'_, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.size.saturating_sub(self.position)).unwrap_or(usize::MAX);
        let length = buffer.len().min(left).min(MAX_BLOCK_LENGTH);
        if length > 0 {
            self.request_block(&mut buffer[..length]).map_err(io::Error::other)?;
            self.position += length as u64;
        }
        Ok(length)
    }
}

impl<S: ProtocolStream> Seek for MasterDownload<'_, S> {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.size.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// Ends the download, so that the master closes its file. Then registers as a metalogger of
/// `version`, and asks for all changes from ID `first_change` on. Decode them with
/// [`ChangeDecoder`].
///
/// A master that no longer remembers that change silently begins with its next one, so the caller
/// must check the IDs.
pub fn subscribe_to_changes<S: ProtocolStream>(
    stream: &mut S,
    version: ReleaseVersion,
    first_change: u64,
) -> Result<(), ProtocolError> {
    let payload =
        [&[2][..], &version.to_wire(), &TIMEOUT_SECONDS.to_be_bytes(), &first_change.to_be_bytes()]
            .concat();
    let mut frame = Vec::new();
    ProtocolRequest { name: "DOWNLOAD_END", command: DOWNLOAD_END, payload: &[] }
        .encode(&mut frame);
    ProtocolRequest { name: "REGISTER", command: REGISTER, payload: &payload }.encode(&mut frame);
    send_frames(stream, "REGISTER", &frame)
}

/// Keeps the connection open. Before a subscription, the master closes it after ten seconds of
/// silence.
pub fn send_keepalive<S: ProtocolStream>(stream: &mut S) -> Result<(), ProtocolError> {
    send_frames(stream, "NOP", NOP_FRAME)
}

/// Turns the bytes that a subscriber receives, in pieces of any size, into changelog lines.
#[derive(Default)]
pub struct ChangeDecoder {
    /// The beginning of a frame that is not complete yet.
    pending: Vec<u8>,
}

impl ChangeDecoder {
    /// Returns the changes that `received` completes, each as the line that the master has written
    /// to its changelog, without the newline.
    pub fn decode(&mut self, received: &[u8]) -> Result<Vec<Vec<u8>>, ProtocolError> {
        const MESSAGE: &str = "METACHANGES_LOG";
        self.pending.extend_from_slice(received);
        let mut lines = Vec::new();
        let mut rest = &self.pending[..];
        while let Some((header, body)) = rest.split_first_chunk::<8>() {
            let mut header = PayloadReader::new(MESSAGE, header);
            let command = header.read_u32()?;
            let length = header.read_u32()?;
            if length as usize > MAX_LINE_LENGTH {
                return Err(ProtocolError::TooLarge {
                    message: MESSAGE,
                    length,
                    limit: MAX_LINE_LENGTH as u32,
                });
            }

            let Some((payload, after)) = body.split_at_checked(length as usize) else { break };
            if let (METACHANGES_LOG, [CHANGE_MARKER, change @ ..]) = (command, payload) {
                let mut reader = PayloadReader::new(MESSAGE, change);
                let id = reader.read_u64()?;
                let text = change.get(8..).and_then(|text| text.strip_suffix(&[0]));
                lines.push(
                    [
                        format!("{id}: ").as_bytes(),
                        text.ok_or_else(|| reader.malformed_error("no final NUL byte"))?,
                    ]
                    .concat(),
                );
            }
            rest = after;
        }

        self.pending = rest.to_vec();
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Write};

    use super::*;

    fn frame(command: u32, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        ProtocolRequest { name: "test", command, payload }.encode(&mut bytes);
        bytes
    }

    /// A master that sends prepared responses, and ignores the requests.
    struct ScriptedMaster(Cursor<Vec<u8>>);

    impl Read for ScriptedMaster {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read(buffer)
        }
    }

    impl Write for ScriptedMaster {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn changes_are_decoded_wherever_the_bytes_are_split() {
        let change = |id: u64, text: &str| {
            frame(
                METACHANGES_LOG,
                &[&[CHANGE_MARKER][..], &id.to_be_bytes(), text.as_bytes(), &[0]].concat(),
            )
        };
        let bytes = [
            change(7, "100|ACCESS(1)"),
            frame(0, &[]),
            frame(METACHANGES_LOG, &[0x55]),
            change(8, "101|ACCESS(2)"),
        ]
        .concat();

        for size in 1..=bytes.len() {
            let mut decoder = ChangeDecoder::default();
            let lines: Vec<Vec<u8>> =
                bytes.chunks(size).flat_map(|piece| decoder.decode(piece).unwrap()).collect();
            assert_eq!(lines, [b"7: 100|ACCESS(1)", b"8: 101|ACCESS(2)"]);
        }
        assert!(ChangeDecoder::default().decode(b"HTTP/1.1 400").is_err());
    }

    #[test]
    fn a_download_with_a_wrong_checksum_fails() {
        let download = |checksum: u32| {
            let block = [
                &0_u64.to_be_bytes()[..],
                &9_u32.to_be_bytes(),
                &checksum.to_be_bytes(),
                b"123456789",
            ]
            .concat();
            let mut master = ScriptedMaster(Cursor::new(
                [frame(61, &9_u64.to_be_bytes()), frame(63, &block)].concat(),
            ));
            io::read_to_string(MasterDownload::open(&mut master, MasterFile::Metadata).unwrap())
                .ok()
        };
        assert_eq!([download(0xCBF4_3926), download(1)], [Some("123456789".to_owned()), None]);
    }
}

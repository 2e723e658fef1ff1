//! Reads big-endian numbers and strings from a payload. A payload that is too short is an error and
//! never a panic. See [`PayloadReader`].

use std::net::Ipv4Addr;

use super::{ProtocolError, ReleaseVersion};

/// A cursor that reads the fields of a payload from front to back.
pub(super) struct PayloadReader<'a> {
    message: &'static str,
    length: usize,
    rest: &'a [u8],
}

impl<'a> PayloadReader<'a> {
    /// Creates a reader for `payload`. `message` is MooseFS's name for the message, which appears
    /// in errors.
    pub fn new(message: &'static str, payload: &'a [u8]) -> Self {
        Self { message, length: payload.len(), rest: payload }
    }

    /// Returns whether the whole payload has been read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Builds a [`ProtocolError::Malformed`] for this payload.
    pub fn malformed_error(&self, reason: impl Into<String>) -> ProtocolError {
        ProtocolError::Malformed {
            message: self.message,
            length: self.length,
            reason: reason.into(),
        }
    }

    /// Reads the next `count` bytes.
    pub fn read_bytes(&mut self, count: usize) -> Result<&'a [u8], ProtocolError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or_else(|| {
            self.malformed_error(format!(
                "{count} more bytes expected at byte {}, {} left",
                self.length - self.rest.len(),
                self.rest.len()
            ))
        })?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads the next `N` bytes as an array.
    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], ProtocolError> {
        let mut out = [0; N];
        out.copy_from_slice(self.read_bytes(N)?);
        Ok(out)
    }

    pub fn read_u8(&mut self) -> Result<u8, ProtocolError> {
        Ok(u8::from_be_bytes(self.read_array()?))
    }

    pub fn read_u16(&mut self) -> Result<u16, ProtocolError> {
        Ok(u16::from_be_bytes(self.read_array()?))
    }

    pub fn read_u32(&mut self) -> Result<u32, ProtocolError> {
        Ok(u32::from_be_bytes(self.read_array()?))
    }

    pub fn read_u64(&mut self) -> Result<u64, ProtocolError> {
        Ok(u64::from_be_bytes(self.read_array()?))
    }

    pub fn read_ipv4(&mut self) -> Result<Ipv4Addr, ProtocolError> {
        Ok(Ipv4Addr::from(self.read_array::<4>()?))
    }

    /// Reads a MooseFS version in its four-byte wire format.
    pub fn read_version(&mut self) -> Result<ReleaseVersion, ProtocolError> {
        Ok(ReleaseVersion::from_wire(self.read_u16()?, self.read_u8()?, self.read_u8()?))
    }

    /// Reads a string that is preceded by its length in 32 bits. Invalid UTF-8 is replaced.
    pub fn read_string(&mut self) -> Result<String, ProtocolError> {
        let length = self.read_u32()? as usize;
        Ok(String::from_utf8_lossy(self.read_bytes(length)?).into_owned())
    }

    /// Reads bytes that are preceded by their count in 8 bits.
    pub fn read_short_bytes(&mut self) -> Result<&'a [u8], ProtocolError> {
        let length = usize::from(self.read_u8()?);
        self.read_bytes(length)
    }

    /// Reads a string that is preceded by its length in 8 bits. Invalid UTF-8 is replaced.
    pub fn read_short_string(&mut self) -> Result<String, ProtocolError> {
        Ok(String::from_utf8_lossy(self.read_short_bytes()?).into_owned())
    }

    /// Calls `read` repeatedly until the payload is exhausted, and collects the results.
    pub fn read_records<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, ProtocolError>,
    ) -> Result<Vec<T>, ProtocolError> {
        let mut records = Vec::new();
        while !self.is_empty() {
            records.push(read(self)?);
        }
        Ok(records)
    }

    /// Fails if any bytes of the payload are left unread.
    pub fn expect_end(&self) -> Result<(), ProtocolError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(self.malformed_error(format!("{} bytes too many", self.rest.len())))
        }
    }
}

//! A fake MooseFS daemon for tests. See [`ScriptedPeer`].

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::rc::Rc;

/// A stream that returns prepared bytes one at a time, regardless of the requests, and records what
/// is written to it.
#[derive(Default)]
pub struct ScriptedPeer {
    pub pending: VecDeque<u8>,
    pub received: Rc<RefCell<Vec<u8>>>,
}

impl ScriptedPeer {
    /// Creates a peer that returns these bytes.
    pub fn from_bytes(bytes: impl Into<VecDeque<u8>>) -> Self {
        Self { pending: bytes.into(), ..Self::default() }
    }

    /// Creates a peer that returns these frames, each given as a command and a payload.
    pub fn from_frames(frames: &[(u32, &[u8])]) -> Box<Self> {
        let frame = |(command, payload): &(u32, &[u8])| {
            [
                &command.to_be_bytes()[..],
                &u32::try_from(payload.len()).unwrap_or_default().to_be_bytes(),
                *payload,
            ]
            .concat()
        };
        Box::new(Self::from_bytes(frames.iter().flat_map(frame).collect::<Vec<u8>>()))
    }
}

impl Read for ScriptedPeer {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(1);
        self.pending.read(&mut buffer[..length])
    }
}

impl Write for ScriptedPeer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.received.borrow_mut().extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

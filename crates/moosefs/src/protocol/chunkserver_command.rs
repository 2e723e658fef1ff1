//! Sends `CSSERV_COMMAND`, an operator's command to the master about one of its chunkservers. The
//! entry point is [`MasterClient::send_chunkserver_command`].
//!
//! These messages change the cluster. The master requires no password, so anyone who reaches its
//! client port can send them. The layout is `command:8 ip:32 port:16` → `status:8` (MooseFS ≥
//! 1.6.28; maintenance ≥ 2.0.11).

use std::net::Ipv4Addr;

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{MasterClient, ProtocolError, ProtocolStream};

const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "CSSERV_COMMAND", command: 524, payload: &[] };

/// A command to the master about one chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChunkserverCommand {
    /// Removes a disconnected chunkserver from the master's list. Chunks that were only there are
    /// lost to the file system.
    Remove,
    /// Switches maintenance mode on, so that the chunkserver's absence starts no replication.
    MaintenanceOn,
    /// Switches maintenance mode off, so that the chunkserver's absence starts replication again.
    MaintenanceOff,
}

impl ChunkserverCommand {
    /// Returns MooseFS's number for the command.
    fn to_wire(self) -> u8 {
        match self {
            Self::Remove => 0,
            Self::MaintenanceOn => 2,
            Self::MaintenanceOff => 3,
        }
    }

    /// Returns a short description of the command for the operator.
    pub fn description(self) -> &'static str {
        match self {
            Self::Remove => "remove from the master",
            Self::MaintenanceOn => "maintenance on",
            Self::MaintenanceOff => "maintenance off",
        }
    }
}

/// The master's response to a [`ChunkserverCommand`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChunkserverCommandStatus {
    /// The command succeeded, or the chunkserver was already in that state.
    Done,
    /// The master knows no chunkserver with that address and port (status 41).
    NotFound,
    /// The chunkserver is connected, and cannot be removed (42).
    Active,
    Other(u8),
}

impl ChunkserverCommandStatus {
    /// Returns a description of the status for the operator.
    pub fn description(self) -> String {
        match self {
            Self::Done => "done".to_owned(),
            Self::NotFound => "the master has no chunkserver with this address and port".to_owned(),
            Self::Active => "the chunkserver is connected".to_owned(),
            Self::Other(status) => format!("the master answered with status {status}"),
        }
    }
}

impl MasterClient {
    /// Sends the master a command about the chunkserver with this address and port, as they appear
    /// in the master's list. The effect can be verified in that list.
    ///
    /// # Errors
    /// After any [`ProtocolError`], it is unknown whether the master executed the command.
    pub fn send_chunkserver_command<S: ProtocolStream + ?Sized>(
        stream: &mut S,
        command: ChunkserverCommand,
        address: Ipv4Addr,
        port: u16,
    ) -> Result<ChunkserverCommandStatus, ProtocolError> {
        let mut payload = vec![command.to_wire()];
        payload.extend(address.octets());
        payload.extend(port.to_be_bytes());
        decode_command_status(&ProtocolRequest { payload: &payload, ..REQUEST }.exchange(stream)?)
    }
}

/// Decodes the one-byte response to a `CSSERV_COMMAND`.
fn decode_command_status(payload: &[u8]) -> Result<ChunkserverCommandStatus, ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    let status = reader.read_u8()?;
    reader.expect_end()?;
    Ok(match status {
        0 => ChunkserverCommandStatus::Done,
        41 => ChunkserverCommandStatus::NotFound,
        42 => ChunkserverCommandStatus::Active,
        other => ChunkserverCommandStatus::Other(other),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::ScriptedPeer;

    /// Sends a command to a peer that replies with `response`, and returns the bytes sent and the
    /// result.
    fn exchange_command(
        command: ChunkserverCommand,
        response: &[u8],
    ) -> (Vec<u8>, Result<ChunkserverCommandStatus, ProtocolError>) {
        let mut peer = ScriptedPeer::from_bytes(response.to_vec());
        let result = MasterClient::send_chunkserver_command(
            &mut peer,
            command,
            Ipv4Addr::new(172, 16, 0, 43),
            9422,
        );
        (peer.received.take(), result)
    }

    fn status_response(status: u8) -> Vec<u8> {
        // a NOP may come first
        [&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 13, 0, 0, 0, 1][..], &[status]].concat()
    }

    #[test]
    fn the_frame_is_as_mfscli_packs_it() {
        for (order, number) in [
            (ChunkserverCommand::Remove, 0),
            (ChunkserverCommand::MaintenanceOn, 2),
            (ChunkserverCommand::MaintenanceOff, 3),
        ] {
            let (sent, answer) = exchange_command(order, &status_response(0));
            assert_eq!(sent, [0, 0, 2, 12, 0, 0, 0, 7, number, 172, 16, 0, 43, 0x24, 0xCE]);
            assert_eq!(answer.unwrap(), ChunkserverCommandStatus::Done);
        }
    }

    #[test]
    fn each_status_is_distinguished() {
        let answer =
            |s| exchange_command(ChunkserverCommand::Remove, &status_response(s)).1.unwrap();
        assert_eq!(
            (answer(41), answer(42), answer(1)),
            (
                ChunkserverCommandStatus::NotFound,
                ChunkserverCommandStatus::Active,
                ChunkserverCommandStatus::Other(1)
            )
        );
        assert!(
            answer(41).description().contains("no chunkserver")
                && answer(9).description().contains("status 9")
        );
    }

    #[test]
    fn malformed_response_is_an_error() {
        let long = [&[0, 0, 2, 13, 0, 0, 0, 2, 0, 0][..]].concat();
        assert!(matches!(
            exchange_command(ChunkserverCommand::Remove, &long).1,
            Err(ProtocolError::Malformed { .. })
        ));
        assert!(matches!(
            exchange_command(ChunkserverCommand::Remove, &[]).1,
            Err(ProtocolError::Closed { .. })
        ));
    }
}

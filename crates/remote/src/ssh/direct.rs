//! Connections from this machine to other ports of a node, along the path of its SSH connection.
//! The main type is [`DirectRoute`].

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::netns;
use super::settings::ResolvedSshSettings;

/// The path to a node that this machine reaches without a jump host, a proxy or a forwarded port.
#[derive(Clone)]
pub struct DirectRoute {
    /// This machine's address, as the node sees it.
    pub source: Ipv4Addr,
    pub destination: Ipv4Addr,
    settings: ResolvedSshSettings,
}

/// The result of [`DirectRoute::connect`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectAttempt {
    Accepted,
    Refused,
    TimedOut,
    /// A firewall or a router has answered that the node is unreachable.
    Rejected,
    /// The attempt has failed on this machine.
    Failed,
}

impl DirectRoute {
    /// Returns the route of a connection that was made to `peer`, and that the node describes with
    /// this value of `SSH_CONNECTION`. Returns `None` if the node has another address than `peer`,
    /// whose other ports may then belong to a different machine.
    pub(super) fn new(
        settings: &ResolvedSshSettings,
        peer: SocketAddr,
        ssh_connection: &str,
    ) -> Option<Self> {
        let [source, _, destination, _] = ssh_connection.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let (source, destination): (Ipv4Addr, Ipv4Addr) =
            (source.parse().ok()?, destination.parse().ok()?);

        (peer.ip() == destination).then(|| Self { source, destination, settings: settings.clone() })
    }

    /// Connects to `port` of the node, and closes the connection at once.
    pub fn connect(&self, port: u16, timeout: Duration) -> DirectAttempt {
        let address = SocketAddr::from((self.destination, port));
        match netns::connect_once(&self.settings, address, timeout).map_err(|error| error.kind()) {
            Ok(()) => DirectAttempt::Accepted,
            Err(ErrorKind::ConnectionRefused) => DirectAttempt::Refused,
            Err(ErrorKind::TimedOut) => DirectAttempt::TimedOut,
            Err(ErrorKind::HostUnreachable) => DirectAttempt::Rejected,
            Err(_) => DirectAttempt::Failed,
        }
    }
}

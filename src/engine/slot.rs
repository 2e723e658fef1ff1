//! The connection to one host, which is opened on demand. Start with [`ConnectionSlot`].

use std::time::Duration;

use remote::{ConnectionTarget, Connector, RemoteError, Transport};

use super::logged_transport::LoggedTransport;
use crate::inventory::model::Node;

/// How often a waiting host uses its connection, so that the operator lock does not expire.
pub(super) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// A callback that takes the operator lock on a connection that replaces a lost one. It receives
/// the node's name.
pub type RelockFn = Box<dyn Fn(&str, &mut dyn Transport) -> Result<(), RemoteError> + Send>;

/// Holds the connection to one host, if there is one, and what is needed to replace it.
#[derive(Default)]
pub struct ConnectionSlot {
    transport: Option<Box<dyn Transport>>,
    /// The reason why no new connection may be opened, if any.
    abandoned: Option<String>,
    /// Takes the operator lock again, because the lock ends with the connection on which it was
    /// taken.
    relock: Option<RelockFn>,
}

impl ConnectionSlot {
    /// Returns the connection, opening one if there is none or if a tunnel has broken it. If the
    /// lost connection held the operator lock, the new one must obtain it too, or the call fails.
    pub fn connect(
        &mut self,
        connector: &dyn Connector,
        node: &Node,
    ) -> Result<&mut (dyn Transport + 'static), RemoteError> {
        let usable = self.transport.take().filter(|open| !open.needs_reconnect());
        let transport = match usable {
            Some(open) => open,
            None => self.open_and_relock(connector, node)?,
        };
        Ok(self.transport.insert(transport).as_mut())
    }

    /// Opens a new connection, and takes the operator lock on it if an earlier one held it.
    fn open_and_relock(
        &self,
        connector: &dyn Connector,
        node: &Node,
    ) -> Result<Box<dyn Transport>, RemoteError> {
        if let Some(reason) = &self.abandoned {
            return Err(RemoteError::Unreachable {
                node: node.name.clone(),
                reason: reason.clone(),
            });
        }

        let connection = connector.connect(&ssh_target(node))?;
        let mut transport = LoggedTransport::new(&node.name, connection);
        if let Some(relock) = &self.relock {
            relock(&node.name, &mut transport)?;
        }
        Ok(Box::new(transport))
    }

    /// Replaces a connection that a timed-out tunnel has broken, so that its next user does not
    /// take the node for unreachable. The slot is left empty if that fails.
    pub(super) fn reconnect_if_needed(&mut self, connector: &dyn Connector, node: &Node) {
        let is_broken = self.transport.as_ref().is_some_and(|open| open.needs_reconnect());
        if is_broken && let Err(error) = self.connect(connector, node) {
            tracing::debug!(
                target: "ssh",
                node = node.name,
                %error,
                "cannot reconnect after a tunnel timed out"
            );
        }
    }

    /// Returns the current connection without opening one.
    pub fn transport(&mut self) -> Option<&mut (dyn Transport + 'static)> {
        self.transport.as_deref_mut()
    }

    /// Records that this connection holds the operator lock. `relock` takes it on any later
    /// connection.
    pub fn set_relock(&mut self, relock: RelockFn) {
        self.relock = Some(relock);
    }

    /// Makes all further connection attempts fail at once with `reason`. A host that is switched
    /// off would otherwise delay every observation by the connection timeout.
    pub fn abandon(&mut self, reason: &str) {
        self.abandoned = Some(reason.to_owned());
    }

    /// Sends a keep-alive if there is a connection, and drops the connection if that fails.
    pub fn keep_alive(&mut self) -> Result<(), RemoteError> {
        let result = self.transport().map_or(Ok(()), |transport| transport.keep_alive());
        if result.is_err() {
            self.close();
        }
        result
    }

    /// Drops the connection.
    pub fn close(&mut self) {
        self.transport = None;
    }
}

/// Builds the SSH connection parameters for a node from its inventory settings.
pub fn ssh_target(node: &Node) -> ConnectionTarget {
    let ssh = &node.ssh;
    ConnectionTarget {
        name: node.name.clone(),
        host: ssh.host.clone().unwrap_or_else(|| node.address.to_string()),
        port: ssh.port,
        user: ssh.user.clone(),
        identities: ssh.identities.clone(),
        jump: ssh.jump.clone(),
        password: ssh.password.as_ref().map(|s| s.expose().to_owned()),
        sudo_password: ssh.sudo_password.as_ref().map(|s| s.expose().to_owned()),
        known_hosts: ssh.known_hosts.clone(),
        netns: ssh.netns.clone(),
    }
}

/// Removes the leading `NODE: ` from a message, for places that already show the node's name.
pub fn strip_node_prefix(node: &Node, reason: &str) -> String {
    reason.strip_prefix(&format!("{}: ", node.name)).unwrap_or(reason).to_owned()
}

//! The connection of one host.

use super::logged_transport::LoggedTransport;
use crate::inventory::model::Node;
use crate::remote::{Connect, RemoteError, Target, Transport};

/// What has to be done on a connection that follows a lost one.
pub type Renew = Box<dyn Fn(&str, &mut dyn Transport) -> Result<(), RemoteError> + Send>;

#[derive(Default)]
pub struct Slot {
    transport: Option<Box<dyn Transport>>,
    /// Why no connection is to be made any more.
    left_alone: Option<String>,
    /// Takes the operator lock again: it ended with the connection that it was taken on.
    lock_again: Option<Renew>,
}

impl Slot {
    /// The connection, made when there is none. One that follows a lost one has the operator lock too, or is none.
    pub fn connect(&mut self, connector: &dyn Connect, node: &Node) -> Result<&mut (dyn Transport + 'static), RemoteError> {
        let transport = match (self.transport.take(), &self.left_alone) {
            (Some(open), _) => open,
            (None, Some(reason)) => return Err(RemoteError::Unreachable { node: node.name.clone(), reason: reason.clone() }),
            (None, None) => {
                let mut new: Box<dyn Transport> = Box::new(LoggedTransport::new(&node.name, connector.connect(&target(node))?));
                if let Some(lock) = &self.lock_again {
                    lock(&node.name, new.as_mut())?;
                }
                new
            }
        };
        Ok(self.transport.insert(transport).as_mut())
    }

    pub fn open(&mut self) -> Option<&mut (dyn Transport + 'static)> {
        self.transport.as_deref_mut()
    }

    /// The operator lock was taken on this connection; `again` takes it on the next one.
    pub fn locked(&mut self, again: Renew) {
        self.lock_again = Some(again);
    }

    /// Makes no new connection from now on: a host that is off takes every look as long as an attempt to connect does.
    pub fn leave_alone(&mut self, reason: &str) {
        self.left_alone = Some(reason.to_owned());
    }

    /// Tells the other side that the connection, if there is one, is still wanted, and forgets one that is dead.
    pub fn keep_alive(&mut self) -> Result<(), RemoteError> {
        let kept = self.open().map_or(Ok(()), |transport| transport.keep_alive());
        if kept.is_err() {
            self.close();
        }
        kept
    }

    /// Forgets a connection that is dead.
    pub fn close(&mut self) {
        self.transport = None;
    }
}

pub fn target(node: &Node) -> Target {
    let ssh = &node.ssh;
    Target {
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

/// A reason without the node's name in front, which stands next to it anyway.
pub fn without_name(node: &Node, reason: &str) -> String {
    reason.strip_prefix(&format!("{}: ", node.name)).unwrap_or(reason).to_owned()
}

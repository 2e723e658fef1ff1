//! Asking MooseFS's daemons in their own protocol, over the nodes' ssh connections, so that nothing is exposed.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::engine::fleet::{Fleet, without_name};
use crate::fact::takeover::master_port;
use crate::health::{MasterQueryError, MasterReply};
use crate::inventory::layout::moosefs::chunkserver_port;
use crate::inventory::model::{Cluster, Node, Role};
use crate::protocol::{Disk, Disks, Master};
use crate::remote::{RemoteError, Transport};

/// Longest wait for a byte from a MooseFS daemon; they answer within milliseconds.
const DEADLINE: Duration = Duration::from_secs(5);

/// Asks the master at the first of these addresses that answers, from the node of this connection.
pub fn ask_master(cluster: &Cluster, addresses: &[Ipv4Addr], transport: &mut dyn Transport) -> MasterReply {
    let port = master_port(cluster);
    let (mut reasons, mut is_forwarding_forbidden) = (Vec::new(), false);
    for address in addresses {
        let answer = transport
            .tcp(&address.to_string(), port, DEADLINE)
            .inspect_err(|error| is_forwarding_forbidden |= matches!(error, RemoteError::ForwardingForbidden { .. }))
            .map_err(|e| e.to_string())
            .and_then(|mut stream| Master::ask(stream.as_mut()).map_err(|e| e.to_string()));
        match answer {
            Ok(report) => return Ok((*address, Box::new(report))),
            Err(reason) => reasons.push(format!("{address}:{port}: {reason}")),
        }
    }
    let message = reasons.join("; ");
    Err(if is_forwarding_forbidden { MasterQueryError::ForwardingForbidden(message) } else { MasterQueryError::Failed(message) })
}

/// Asks the chunkserver of a node for its disks, from that node.
pub fn ask_disks(node: &Node, transport: &mut dyn Transport) -> Result<Vec<Disk>, String> {
    let mut stream =
        transport.tcp(&node.address.to_string(), chunkserver_port(node), DEADLINE).map_err(|e| without_name(node, &e.to_string()))?;
    Disks::ask(stream.as_mut()).map_err(|e| e.to_string())
}

/// Asks a chunkserver that the inventory does not have for its disks, through any node that reaches it.
pub fn ask_unknown_disks(fleet: &mut Fleet, cluster: &Cluster, address: Ipv4Addr, port: u16) -> Result<Vec<Disk>, String> {
    let connector = fleet.connector();
    let mut reason = String::new();
    // A connection that fails may cost the ssh connection, and a master's holds the operator lock.
    let (masters, others): (Vec<&Node>, Vec<&Node>) = cluster.nodes.iter().partition(|node| node.is(Role::Master));
    for node in others.into_iter().chain(masters) {
        let asked = fleet.slot(&node.name).connect(connector, node).map_err(|e| e.to_string()).and_then(|transport| {
            let mut stream = transport.tcp(&address.to_string(), port, DEADLINE).map_err(|e| e.to_string())?;
            Disks::ask(stream.as_mut()).map_err(|e| e.to_string())
        });
        match asked {
            Ok(disks) => return Ok(disks),
            Err(error) => reason = error,
        }
    }
    Err(reason)
}

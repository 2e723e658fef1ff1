//! Telling the master about its chunkservers, and asking for their list, over the ssh connections that are open.
//! What was told is believed only when the list shows it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use crate::engine::fleet::Fleet;
use crate::fact::takeover::master_port;
use crate::inventory::model::{Cluster, Node, Role};
use crate::protocol::{Activity, Chunkserver, Master, MasterReport, Place, ProtocolError, ServerAnswer, ServerOrder};
use crate::remote::{Stream, Transport};
use crate::workflow::daemons::ask_master;

/// Longest wait for a byte of the master's.
const DEADLINE: Duration = Duration::from_secs(10);

/// The node's chunkserver in the master's list: the connected one, where an old entry stands beside it.
pub fn of_node<'a>(told: &'a MasterReport, node: &Node, cluster: &Cluster) -> Option<&'a Chunkserver> {
    let mine = |s: &&Chunkserver| cluster.seen_at(node).any(|address| address == s.address);
    let all = || told.chunkservers.iter().filter(mine);
    all().find(|s| s.connected).or_else(|| all().next())
}

/// Everything the master tells, through the first node that reaches it: masters first, which may hold its address.
pub fn report(cluster: &Cluster, fleet: &mut Fleet) -> Result<Box<MasterReport>, String> {
    through(cluster, fleet, |transport| match ask_master(cluster, &[cluster.vip.address], transport) {
        Ok((_, report)) => Break(Ok(report)),
        Err(error) => Continue(error.to_string()),
    })
}

/// Tells the master something about the chunkserver of that address and port.
///
/// # Errors
/// When no node reaches the master, or it was reached and does not answer. Whether it acted is unknown then: look at the list.
pub fn order(cluster: &Cluster, fleet: &mut Fleet, order: ServerOrder, address: Ipv4Addr, port: u16) -> Result<ServerAnswer, String> {
    exchange(cluster, fleet, |stream| Master::order(stream, order, address, port))
}

/// Who asks the master for what at present.
pub fn activity(cluster: &Cluster, fleet: &mut Fleet) -> Result<Activity, String> {
    exchange(cluster, fleet, |stream| Master::activity(stream))
}

/// Where files of given numbers are.
pub fn places(cluster: &Cluster, fleet: &mut Fleet, inodes: &[u32]) -> Result<BTreeMap<u32, Vec<Place>>, String> {
    exchange(cluster, fleet, |stream| Master::places(stream, inodes))
}

fn exchange<T>(cluster: &Cluster, fleet: &mut Fleet, with: impl Fn(&mut dyn Stream) -> Result<T, ProtocolError>) -> Result<T, String> {
    let vip = cluster.vip.address.to_string();
    through(cluster, fleet, |transport| match transport.tcp(&vip, master_port(cluster), DEADLINE) {
        Ok(mut stream) => Break(with(stream.as_mut()).map_err(|e| e.to_string())),
        Err(error) => Continue(error.to_string()),
    })
}

/// By how many bytes a day its memory grew, where it can tell.
pub fn memory_growth(cluster: &Cluster, fleet: &mut Fleet) -> Option<u64> {
    exchange(cluster, fleet, |stream| Master::memory_growth(stream)).ok().flatten()
}

/// Tries the nodes that are connected, masters first, until one of them has reached the master. A master that is reached and silent is
/// not asked through the others: each would wait as long, while the operator lock on the idle connections runs out.
fn through<T>(
    cluster: &Cluster,
    fleet: &mut Fleet,
    ask: impl Fn(&mut dyn Transport) -> ControlFlow<Result<T, String>, String>,
) -> Result<T, String> {
    let (masters, others): (Vec<&Node>, Vec<&Node>) = cluster.nodes.iter().partition(|n| n.is(Role::Master));
    let mut reasons = Vec::new();
    for node in masters.into_iter().chain(others) {
        let Some(transport) = fleet.slot(&node.name).open() else { continue };
        match ask(transport) {
            Break(Ok(answer)) => return Ok(answer),
            Break(Err(reason)) => return Err(format!("through {}: {reason}", node.name)),
            Continue(reason) => reasons.push(format!("through {}: {reason}", node.name)),
        }
    }
    if reasons.is_empty() { Err("no node is connected".to_owned()) } else { Err(reasons.join("; ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::fake::{Call, FakeConnector};
    use crate::workflow::testing::{connected, operation};

    const SERVER: Ipv4Addr = Ipv4Addr::new(172, 16, 0, 43);

    #[test]
    fn the_order_goes_through_whoever_reaches_the_master() {
        let fake = FakeConnector::new();
        fake.host("node2").serve(9421, |asked| {
            assert_eq!(asked, [0, 0, 2, 12, 0, 0, 0, 7, 2, 172, 16, 0, 43, 0x24, 0xCE]);
            vec![0, 0, 2, 13, 0, 0, 0, 1, 0]
        });
        let mut operation = connected(&fake);
        assert_eq!(order(operation.cluster, &mut operation.fleet, ServerOrder::MaintenanceOn, SERVER, 9422).unwrap(), ServerAnswer::Done);
        let tcp = fake.host("node2").history().iter().filter(|c| matches!(c, Call::Tcp(..))).count();
        assert_eq!(tcp, 1);
    }

    #[test]
    fn a_master_that_is_reached_and_silent_is_asked_once() {
        let fake = FakeConnector::new();
        for name in ["node1", "node2"] {
            fake.host(name).serve(9421, |_| Vec::new());
        }
        let mut operation = connected(&fake);
        assert!(
            order(operation.cluster, &mut operation.fleet, ServerOrder::Remove, SERVER, 9422).unwrap_err().starts_with("through node1: ")
        );
        assert_eq!(fake.host("node2").history().iter().filter(|c| matches!(c, Call::Tcp(..))).count(), 0);
    }

    #[test]
    fn nobody_connected_is_said() {
        let mut operation = operation(&FakeConnector::new());
        assert_eq!(report(operation.cluster, &mut operation.fleet).unwrap_err(), "no node is connected");
    }
}

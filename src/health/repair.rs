//! Decides whether missing chunks are permanently lost. Only then may a file be repaired, which
//! gives them up. Start with [`reasons_chunks_may_return`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use moosefs::protocol::{ChunkserverDisk, MaintenanceMode, MasterReport};

use crate::inventory::model::Cluster;

/// Returns the reasons why missing chunks may still reappear. It is empty if every chunkserver is
/// connected and has reported all its chunks. `given_up_nodes` names the chunkservers that will
/// never return.
pub fn reasons_chunks_may_return(
    cluster: &Cluster,
    master_report: &MasterReport,
    given_up_nodes: &[String],
) -> Vec<String> {
    let mut reasons = Vec::new();
    for (server, node) in master_report.chunkservers.iter().map(|s| (s, cluster.name_at(s.address)))
    {
        let is_given_up = given_up_nodes.contains(&node);
        if server.connected && is_given_up {
            reasons.push(format!("the chunkserver {node} is connected: it cannot be given up"));
        } else if server.connected && server.maintenance != MaintenanceMode::Off {
            reasons.push(format!("the chunkserver {node} is in maintenance"));
        } else if !server.connected && !is_given_up {
            reasons.push(format!("the chunkserver {node} is offline"));
        }
    }

    for server in
        cluster.chunkservers().filter(|server| !given_up_nodes.contains(&server.node.name))
    {
        if server.find_entry(cluster, &master_report.chunkservers).is_none() {
            reasons.push(format!(
                "the chunkserver {} is in the inventory, but the master does not know it",
                server.name()
            ));
        }
    }

    let progress = master_report.chunks.progress;
    if progress.connecting || progress.disconnecting {
        reasons.push(
            "the master is still counting the chunks of a chunkserver that connected or \
             disconnected"
                .to_owned(),
        );
    }
    reasons
}

/// Returns the address and port of each connected chunkserver that is not in the inventory. Chunks
/// may be on their disks too.
pub fn unlisted_chunkservers(
    cluster: &Cluster,
    master_report: &MasterReport,
) -> Vec<(Ipv4Addr, u16)> {
    let all = &master_report.chunkservers;
    let listed = cluster.chunkservers().filter_map(|server| server.find_entry(cluster, all));
    let known = BTreeSet::from_iter(listed.map(|s| (s.address, s.port)));

    let connected = all.iter().filter(|s| s.connected).map(|s| (s.address, s.port));
    connected.filter(|endpoint| !known.contains(endpoint)).collect()
}

/// The disks of each chunkserver, or the reason why they are unknown. The key is the node's name,
/// or the address of a chunkserver outside the inventory.
pub type DisksByChunkserver = BTreeMap<String, Result<Vec<ChunkserverDisk>, String>>;

/// Describes each disk that may hold chunks but is not in use. `given_up_disks` names the disks
/// that will never return, such as `node5:/mnt/mfs2`.
///
/// A chunkserver connects before it has scanned its disks, and also without those that are not
/// mounted.
pub fn describe_unavailable_disks(
    cluster: &Cluster,
    reported: &DisksByChunkserver,
    given_up_disks: &[String],
) -> Vec<String> {
    let mut reasons = Vec::new();
    for (name, disks) in reported {
        let disks = match disks {
            Ok(disks) => disks,
            Err(reason) => {
                reasons.push(format!("the disks of {name} are not known: {reason}"));
                continue;
            }
        };
        let expected =
            cluster.node(name).into_iter().flat_map(|n| &n.disks).map(|d| d.path.as_str());
        let paths: BTreeSet<&str> = expected
            .chain(disks.iter().map(|d| d.path.as_str()))
            .map(|p| p.trim_end_matches('/'))
            .collect();

        for path in
            paths.into_iter().filter(|path| !given_up_disks.contains(&format!("{name}:{path}")))
        {
            let state = match disks.iter().find(|d| d.is_at(path)) {
                None => "is not used by the chunkserver",
                Some(disk) if disk.scanning => "is still being scanned",
                Some(disk) if disk.damaged || disk.invalid => "is out of use after errors",
                Some(_) => continue,
            };
            reasons.push(format!("the disk {name}:{path} {state}"));
        }
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{healthy_chunkserver, healthy_disk, healthy_master_report};
    use crate::step::testing::reference_cluster;

    fn to_strings(list: &[&str]) -> Vec<String> {
        list.iter().map(|w| (*w).to_owned()).collect()
    }

    #[test]
    fn chunks_may_come_back_until_every_chunkserver_is_there() {
        let reasons_for = |change: &dyn Fn(&mut MasterReport), without: &[&str]| {
            let mut report = healthy_master_report();
            change(&mut report);
            reasons_chunks_may_return(&reference_cluster(), &report, &to_strings(without))
                .join("; ")
        };
        assert_eq!(reasons_for(&|_| {}, &[]), "");
        assert_eq!(
            reasons_for(&|t| t.chunkservers[2].connected = false, &[]),
            "the chunkserver node5 is offline"
        );
        assert_eq!(reasons_for(&|t| t.chunkservers[2].connected = false, &["node5"]), "");
        assert_eq!(
            reasons_for(&|_| {}, &["node5"]),
            "the chunkserver node5 is connected: it cannot be given up"
        );
        assert_eq!(
            reasons_for(&|t| t.chunkservers[0].maintenance = MaintenanceMode::On, &[]),
            "the chunkserver node3 is in maintenance"
        );
        assert!(
            reasons_for(&|t| t.chunkservers.truncate(2), &[]).contains("node5 is in the inventory")
        );
        assert_eq!(reasons_for(&|t| t.chunkservers.truncate(2), &["node5"]), "");
        assert!(
            reasons_for(&|t| t.chunks.progress.connecting = true, &[]).contains("still counting")
        );
    }

    #[test]
    fn chunkservers_outside_the_inventory_are_queried_too() {
        let mut report = healthy_master_report();
        assert!(unlisted_chunkservers(&reference_cluster(), &report).is_empty());
        let address = Ipv4Addr::new(172, 16, 0, 99);
        report.chunkservers.push(healthy_chunkserver(address, 9));
        assert_eq!(unlisted_chunkservers(&reference_cluster(), &report), [(address, 9422)]);
        let scanning = ChunkserverDisk { scanning: true, ..healthy_disk("/mnt/mfs1/") };
        let reasons = describe_unavailable_disks(
            &reference_cluster(),
            &DisksByChunkserver::from([(address.to_string(), Ok(vec![scanning]))]),
            &[],
        );
        assert_eq!(reasons, ["the disk 172.16.0.99:/mnt/mfs1 is still being scanned"]);
    }

    #[test]
    fn chunks_may_be_on_disks_that_are_not_in_use() {
        let reasons_for = |disks: Result<Vec<ChunkserverDisk>, String>, without: &[&str]| {
            describe_unavailable_disks(
                &reference_cluster(),
                &DisksByChunkserver::from([("node3".to_owned(), disks)]),
                &to_strings(without),
            )
            .join("; ")
        };
        assert_eq!(reasons_for(Ok(vec![healthy_disk("/mnt/mfs1/")]), &[]), "");
        assert_eq!(
            reasons_for(Ok(Vec::new()), &[]),
            "the disk node3:/mnt/mfs1 is not used by the chunkserver"
        );
        assert_eq!(reasons_for(Ok(Vec::new()), &["node3:/mnt/mfs1"]), "");

        let scanning = ChunkserverDisk { scanning: true, ..healthy_disk("/mnt/mfs1/") };
        assert_eq!(
            reasons_for(Ok(vec![scanning]), &[]),
            "the disk node3:/mnt/mfs1 is still being scanned"
        );

        let damaged = ChunkserverDisk { damaged: true, ..healthy_disk("/mnt/mfs1/") };
        assert_eq!(
            reasons_for(Ok(vec![damaged]), &[]),
            "the disk node3:/mnt/mfs1 is out of use after errors"
        );
        assert!(reasons_for(Err("refused".to_owned()), &[]).contains("not known: refused"));
    }
}

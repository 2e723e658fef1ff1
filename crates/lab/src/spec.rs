//! What a lab is made of, in plain values of its own: no inventory is known here.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::error::{LabError, Result};

/// Memory of a metadata master, MiB: mfsmaster preallocates 210 MB and is OOM-killed at 320.
pub const MASTER_MEMORY: u32 = 1024;
/// Memory of any other node, MiB.
pub const NODE_MEMORY: u32 = 320;
/// Size of a master's data disk: small, so that a first DRBD sync takes seconds.
pub const MASTER_DISK: u64 = 1 << 30;
/// Size of a chunkserver's disk; sparse on the host.
pub const CHUNK_DISK: u64 = 2 << 30;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabSpec {
    /// Name: part of the namespace's name and of paths.
    pub name: String,
    pub prefix: u8,
    /// Address of the host's end of the bridge; the package repository answers there.
    pub gateway: Ipv4Addr,
    pub nodes: Vec<NodeSpec>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// Host name, also `uname -n`.
    pub name: String,
    pub address: Ipv4Addr,
    pub memory_mb: u32,
    pub disks: Vec<DiskSpec>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpec {
    /// Path on the node: `/dev/ubdb` is the real name of the first one; others, such as `/dev/sdb` or `/dev/disk/by-id/…`, become a
    /// symbolic link to it (and `/dev/sdb1` to its partitions). `/dev/mapper/NAME` is a mapping of it, on lived-in machines.
    pub device: String,
    /// Bytes; sparse on the host.
    pub size: u64,
}

impl LabSpec {
    pub fn node(&self, name: &str) -> Option<&NodeSpec> {
        self.nodes.iter().find(|n| n.name == name)
    }

    /// Finds every fault at once that a good inventory can lead to.
    pub fn check(&self) -> Result<()> {
        let mut faults = Vec::from_iter(check_name(&self.name).err().map(|error| error.to_string()));
        if !(8..=30).contains(&self.prefix) {
            faults.push(format!("prefix /{} is not between /8 and /30", self.prefix));
        }
        let network = Ipv4Net::new(self.gateway, self.prefix).ok();
        for node in &self.nodes {
            faults.extend(node.faults());
            if network.is_some_and(|network| !network.contains(&node.address)) {
                faults.push(format!("{}: {} is not in the bridge's network {}/{}", node.name, node.address, self.gateway, self.prefix));
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(LabError::Spec { name: self.name.clone(), faults }) }
    }
}

impl NodeSpec {
    /// No other node has so much memory.
    pub fn is_master(&self) -> bool {
        self.memory_mb >= MASTER_MEMORY
    }

    fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        if self.name.is_empty() || self.name.len() > 63 || self.name.starts_with(['-', '.']) || !self.name.chars().all(plain) {
            faults.push(format!("{:?} is not a host name (letters, digits, - and .)", self.name));
        }
        if self.disks.len() > 14 {
            faults.push(format!("{}: {} disks, 14 are possible", self.name, self.disks.len()));
        }
        for disk in &self.disks {
            let link = disk.device.strip_prefix("/dev/").unwrap_or_default();
            let possible = match link.strip_prefix("mapper/") {
                Some(name) => !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit()),
                None => !link.is_empty() && link.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+:@=".contains(c)),
            };
            if !possible || link == "ubda" {
                faults.push(format!("{}: {:?} is not a disk a lab can make, e.g. /dev/ubdb or /dev/sdb", self.name, disk.device));
            }
        }
        faults
    }
}

/// A name that cannot be used for a lab.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a lab's name (1–32 of a–z, 0–9 and -)")]
pub struct InvalidLabName(String);

/// Whether a name may stand in paths and namespaces.
pub fn check_name(name: &str) -> std::result::Result<(), InvalidLabName> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.is_empty() || name.len() > 32 || !name.chars().all(plain) || name.starts_with('-') {
        return Err(InvalidLabName(name.to_owned()));
    }
    Ok(())
}

pub fn up_command(name: &str) -> String {
    if name == "lab" { "mfsctl lab up".to_owned() } else { format!("mfsctl lab up --name {name}") }
}

/// How `--inventory` names the lab. Its inventory's file alone may be that of real machines.
pub fn inventory_option(name: &str) -> String {
    if name == "lab" { "-i lab".to_owned() } else { format!("-i lab:{name}") }
}

/// The highest address of a network that nobody uses, for the bridge.
pub fn free_address(inside: Ipv4Addr, prefix: u8, used: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
    Ipv4Net::new(inside, prefix).ok()?.hosts().rev().find(|a| !used.contains(a))
}

#[cfg(test)]
mod tests {
    use super::*;

    impl LabSpec {
        /// Two masters, three chunkservers and three clients.
        pub fn reference(name: &str) -> Self {
            let node = |(number, last): (usize, u8)| {
                let disk = |size| vec![DiskSpec { device: "/dev/ubdb".into(), size }];
                let (memory_mb, disks) = match number {
                    1 | 2 => (MASTER_MEMORY, disk(MASTER_DISK)),
                    3..=5 => (NODE_MEMORY, disk(CHUNK_DISK)),
                    _ => (NODE_MEMORY, Vec::new()),
                };
                NodeSpec { name: format!("node{number}"), address: Ipv4Addr::new(172, 16, 0, last), memory_mb, disks }
            };
            let nodes = (1..).zip([41, 42, 43, 44, 45, 11, 12, 13]).map(node).collect();
            Self { name: name.into(), prefix: 24, gateway: Ipv4Addr::new(172, 16, 0, 254), nodes }
        }
    }

    #[test]
    fn all_faults_are_named_at_once() {
        let mut spec = LabSpec::reference("Bad Name");
        spec.prefix = 4;
        spec.nodes[0].name = "node_1".into();
        spec.nodes[2].address = Ipv4Addr::new(10, 0, 0, 1);
        spec.nodes[3].disks[0].device = "/dev/ubda".into();
        let said = spec.check().unwrap_err().to_string();
        for part in ["\"Bad Name\"", "prefix /4", "\"node_1\"", "10.0.0.1 is not in", "/dev/ubda"] {
            assert!(said.contains(part), "{part} is not in: {said}");
        }
    }

    #[test]
    fn the_bridge_takes_a_free_address() {
        let used = BTreeSet::from([Ipv4Addr::new(10, 1, 2, 6), Ipv4Addr::new(10, 1, 2, 5)]);
        assert_eq!(free_address(Ipv4Addr::new(10, 1, 2, 5), 29, &used), Some(Ipv4Addr::new(10, 1, 2, 4)));
        let full = BTreeSet::from([Ipv4Addr::new(10, 1, 2, 6), Ipv4Addr::new(10, 1, 2, 5)]);
        assert_eq!(free_address(Ipv4Addr::new(10, 1, 2, 5), 30, &full), None);
    }
}

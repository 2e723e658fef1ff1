//! The machines that `mfsctl inventory init` has examined.

use std::net::{IpAddr, Ipv4Addr};

use crate::inventory::model::NodeSshConfig;
use crate::inventory::rule;
use crate::survey::discover::{DiscoveredMachine, InspectedDisk};

/// A machine as the operator specified it, together with the facts discovered on it.
pub struct DiscoveredHost {
    pub host_arg: String,
    pub ssh: NodeSshConfig,
    pub machine: DiscoveredMachine,
}

/// A machine that has been assigned a role, with its name in the new inventory.
#[derive(Clone)]
pub struct AssignedHost<'h> {
    pub host: &'h DiscoveredHost,
    pub name: String,
    /// The machine's address, if the operator gave one.
    pub address: Option<Ipv4Addr>,
}

impl DiscoveredHost {
    /// Returns the host name that the operator typed if it is a valid node name, otherwise the
    /// machine's own host name.
    pub fn name(&self) -> &str {
        self.ssh
            .host
            .as_deref()
            .filter(|host| is_valid_node_name(host))
            .unwrap_or(&self.machine.hostname)
    }

    /// Returns whether `name` refers to this machine, by its full or short host name or as it was
    /// given on the command line.
    pub fn matches_name(&self, name: &str) -> bool {
        let host = self.ssh.host.as_deref();
        self.machine.hostname == name
            || self.host_arg == name
            || host == Some(name)
            || self.machine.hostname.split('.').next() == Some(name)
    }

    /// Returns the disks that hold no data, smallest first.
    pub fn empty_disks(&self) -> Vec<&InspectedDisk> {
        let mut disks: Vec<&InspectedDisk> =
            self.machine.disks.iter().filter(|d| d.usage.is_empty()).collect();
        disks.sort_by_key(|d| d.disk.size);
        disks
    }
}

/// Returns whether `text` is a valid node name and not an IP address.
pub fn is_valid_node_name(text: &str) -> bool {
    text.parse::<IpAddr>().is_err() && rule::validate_node_name(text).is_ok()
}

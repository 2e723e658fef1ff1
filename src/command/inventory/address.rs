//! Chooses which of a machine's addresses goes into a new inventory. The entry point is
//! [`choose_address`].

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::error::{Error, Result};
use crate::fact::network::InterfaceAddress;
use crate::survey::discover::DiscoveredMachine;

/// The reason why an address was chosen, in order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressReason {
    /// The operator gave it on the command line.
    Explicit,
    /// The machine has no other usable address.
    OnlyAddress,
    /// It is in the network of the virtual IP.
    InVipNetwork,
    /// The SSH connection arrived at this address.
    SshDestination,
    /// It is the first of the machine's usable addresses.
    FirstAddress,
}

impl AddressReason {
    /// Returns the explanation to show to the operator, or `None` if the address was not a guess.
    pub fn guess_explanation(self) -> Option<&'static str> {
        match self {
            Self::Explicit | Self::OnlyAddress => None,
            Self::InVipNetwork => Some("in the network of the virtual IP"),
            Self::SshDestination => Some("where mfsctl reached the machine"),
            Self::FirstAddress => Some("the first of the machine's addresses"),
        }
    }
}

/// Returns whether `other` lies in the network of `interface_address`.
pub fn is_in_same_network(interface_address: &InterfaceAddress, other: Ipv4Addr) -> bool {
    Ipv4Net::new(interface_address.address, interface_address.prefix)
        .is_ok_and(|network| network.contains(&other))
}

/// Formats all addresses of a machine as a comma-separated list of `interface address/prefix`.
pub fn format_addresses(machine: &DiscoveredMachine) -> String {
    machine
        .addresses
        .iter()
        .map(|a| format!("{} {}/{}", a.interface, a.address, a.prefix))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Chooses a machine's address for the inventory and returns it with the reason: `explicit` if it
/// is given, otherwise one that other machines can reach.
///
/// The virtual IP is never guessed, because it belongs to whichever master is active. Fails if the
/// machine does not have `explicit`, or has no usable address.
pub fn choose_address(
    machine: &DiscoveredMachine,
    explicit: Option<Ipv4Addr>,
    vip: Option<Ipv4Addr>,
) -> Result<(&InterfaceAddress, AddressReason)> {
    let DiscoveredMachine { hostname, addresses, place, .. } = machine;
    let input_error = |message: String| {
        let address_list = if addresses.is_empty() {
            "no IPv4 address".to_owned()
        } else {
            format_addresses(machine)
        };
        Error::input(message).with_node(hostname).hint(format!("it has {address_list}"))
    };

    if let Some(explicit) = explicit {
        let candidate = addresses.iter().find(|candidate| candidate.address == explicit);
        return candidate
            .map(|candidate| (candidate, AddressReason::Explicit))
            .ok_or_else(|| input_error(format!("{hostname} has no address {explicit}")));
    }

    let mut external: Vec<&InterfaceAddress> = addresses
        .iter()
        .filter(|candidate| {
            !place.host_only_bridges.contains(&candidate.interface)
                && Some(candidate.address) != vip
        })
        .collect();

    // Of two addresses in one network, the first may be the virtual IP of another service.
    external.sort_by_key(|candidate| place.ssh_address != Some(candidate.address));
    let in_vip_network = || {
        external
            .iter()
            .find(|candidate| vip.is_some_and(|vip| is_in_same_network(candidate, vip)))
            .map(|candidate| (*candidate, AddressReason::InVipNetwork))
    };
    let ssh_destination = || {
        external
            .iter()
            .find(|candidate| place.ssh_address == Some(candidate.address))
            .map(|candidate| (*candidate, AddressReason::SshDestination))
    };

    match external.as_slice() {
        [] => Err(input_error(format!(
            "{hostname} has no IPv4 address that other machines can reach"
        ))),
        [only] => Ok((*only, AddressReason::OnlyAddress)),
        [first, ..] => Ok(in_vip_network()
            .or_else(ssh_destination)
            .unwrap_or((*first, AddressReason::FirstAddress))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network_location::NetworkLocation;

    #[test]
    fn explicit_address_wins_and_internal_interfaces_are_never_guessed() {
        let address = |interface: &str, address: [u8; 4], prefix: u8| InterfaceAddress {
            interface: interface.to_owned(),
            address: address.into(),
            prefix,
        };
        let mut machine = DiscoveredMachine {
            hostname: "a".to_owned(),
            os: Default::default(),
            packages: Default::default(),
            addresses: vec![
                address("docker0", [172, 17, 0, 1], 16),
                address("eth0", [10, 0, 0, 10], 24),
                address("eth0", [10, 0, 0, 11], 24),
                address("eth1", [10, 1, 0, 11], 24),
                address("eth2", [192, 0, 2, 11], 32),
            ],
            place: NetworkLocation {
                ssh_address: Some([10, 1, 0, 11].into()),
                host_only_bridges: ["docker0".to_owned()].into(),
            },
            disks: Vec::new(),
        };

        let vip = Some([10, 0, 0, 10].into());
        let of = |machine: &DiscoveredMachine, typed: Option<[u8; 4]>, vip| {
            choose_address(machine, typed.map(Ipv4Addr::from), vip)
                .map(|(candidate, reason)| (candidate.address.octets(), reason))
                .map_err(|e| e.to_string())
        };
        assert_eq!(
            of(&machine, Some([192, 0, 2, 11]), vip),
            Ok(([192, 0, 2, 11], AddressReason::Explicit))
        );
        assert_eq!(
            of(&machine, Some([172, 17, 0, 1]), vip),
            Ok(([172, 17, 0, 1], AddressReason::Explicit)),
            "whoever types it has a reason"
        );
        assert_eq!(
            of(&machine, None, vip),
            Ok(([10, 0, 0, 11], AddressReason::InVipNetwork)),
            "not the virtual IP itself"
        );
        assert_eq!(
            of(&machine, None, Some([172, 17, 0, 9].into())),
            Ok(([10, 1, 0, 11], AddressReason::SshDestination))
        );

        machine.place.ssh_address = Some([10, 0, 0, 11].into());
        assert_eq!(
            of(&machine, None, Some([10, 0, 0, 9].into())),
            Ok(([10, 0, 0, 11], AddressReason::InVipNetwork)),
            "nor that of another service"
        );

        machine.place.ssh_address = None;
        assert_eq!(of(&machine, None, None), Ok(([10, 0, 0, 10], AddressReason::FirstAddress)));
        let message = of(&machine, Some([10, 0, 0, 12]), vip).unwrap_err();
        assert!(
            message.contains("a has no address 10.0.0.12")
                && message.contains("it has docker0 172.17.0.1/16, eth0 10.0.0.10/24"),
            "{message}"
        );

        machine.addresses.truncate(1);
        assert!(
            of(&machine, None, vip)
                .unwrap_err()
                .contains("no IPv4 address that other machines can reach")
        );
    }
}

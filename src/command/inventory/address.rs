//! Which of its addresses a machine gets in a new inventory.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::error::{Error, Result};
use crate::fact::network::Address;
use crate::survey::discover::Machine;

/// Why it is that address, in the order in which they count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Typed,
    /// It has no other.
    Only,
    /// In the network of the virtual IP.
    Near,
    /// The connection arrived there.
    Reached,
    First,
}

impl Reason {
    /// For people; nothing where nothing was guessed.
    pub fn text(self) -> Option<&'static str> {
        match self {
            Self::Typed | Self::Only => None,
            Self::Near => Some("in the network of the virtual IP"),
            Self::Reached => Some("where mfsctl reached the machine"),
            Self::First => Some("the first of the machine's addresses"),
        }
    }
}

/// Whether an address lies in the network of another one.
pub fn is_near(own: &Address, other: Ipv4Addr) -> bool {
    Ipv4Net::new(own.address, own.prefix).is_ok_and(|network| network.contains(&other))
}

/// All addresses of a machine, for people.
pub fn all(machine: &Machine) -> String {
    machine.addresses.iter().map(|a| format!("{} {}/{}", a.interface, a.address, a.prefix)).collect::<Vec<_>>().join(", ")
}

/// The address that was typed, else one that others can reach. The virtual IP, which the active master has, is nobody's own.
pub fn choose(machine: &Machine, typed: Option<Ipv4Addr>, vip: Option<Ipv4Addr>) -> Result<(&Address, Reason)> {
    let Machine { hostname, addresses, place, .. } = machine;
    let fault = |message: String| {
        let all = if addresses.is_empty() { "no IPv4 address".to_owned() } else { all(machine) };
        Error::input(message).node(hostname).hint(format!("it has {all}"))
    };
    if let Some(typed) = typed {
        let own = addresses.iter().find(|own| own.address == typed);
        return own.map(|own| (own, Reason::Typed)).ok_or_else(|| fault(format!("{hostname} has no address {typed}")));
    }
    let mut outer: Vec<&Address> =
        addresses.iter().filter(|own| !place.inner.contains(&own.interface) && Some(own.address) != vip).collect();
    // Of two in one network the first may be somebody else's virtual IP.
    outer.sort_by_key(|own| place.reached != Some(own.address));
    let near = || outer.iter().find(|own| vip.is_some_and(|vip| is_near(own, vip))).map(|own| (*own, Reason::Near));
    let reached = || outer.iter().find(|own| place.reached == Some(own.address)).map(|own| (*own, Reason::Reached));
    match outer.as_slice() {
        [] => Err(fault(format!("{hostname} has no IPv4 address that other machines can reach"))),
        [only] => Ok((*only, Reason::Only)),
        [first, ..] => Ok(near().or_else(reached).unwrap_or((*first, Reason::First))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::place::Place;

    #[test]
    fn what_was_typed_counts_first_and_the_inside_of_a_machine_never() {
        let address =
            |interface: &str, address: [u8; 4], prefix: u8| Address { interface: interface.to_owned(), address: address.into(), prefix };
        let mut machine = Machine {
            hostname: "a".to_owned(),
            system: String::new(),
            addresses: vec![
                address("docker0", [172, 17, 0, 1], 16),
                address("eth0", [10, 0, 0, 10], 24),
                address("eth0", [10, 0, 0, 11], 24),
                address("eth1", [10, 1, 0, 11], 24),
                address("eth2", [192, 0, 2, 11], 32),
            ],
            place: Place { reached: Some([10, 1, 0, 11].into()), inner: ["docker0".to_owned()].into() },
            disks: Vec::new(),
        };
        let vip = Some([10, 0, 0, 10].into());
        let of = |machine: &Machine, typed: Option<[u8; 4]>, vip| {
            choose(machine, typed.map(Ipv4Addr::from), vip).map(|(own, reason)| (own.address.octets(), reason)).map_err(|e| e.to_string())
        };
        assert_eq!(of(&machine, Some([192, 0, 2, 11]), vip), Ok(([192, 0, 2, 11], Reason::Typed)));
        assert_eq!(of(&machine, Some([172, 17, 0, 1]), vip), Ok(([172, 17, 0, 1], Reason::Typed)), "whoever types it has a reason");
        assert_eq!(of(&machine, None, vip), Ok(([10, 0, 0, 11], Reason::Near)), "not the virtual IP itself");
        assert_eq!(of(&machine, None, Some([172, 17, 0, 9].into())), Ok(([10, 1, 0, 11], Reason::Reached)));
        machine.place.reached = Some([10, 0, 0, 11].into());
        assert_eq!(of(&machine, None, Some([10, 0, 0, 9].into())), Ok(([10, 0, 0, 11], Reason::Near)), "nor that of another service");
        machine.place.reached = None;
        assert_eq!(of(&machine, None, None), Ok(([10, 0, 0, 10], Reason::First)));
        let told = of(&machine, Some([10, 0, 0, 12]), vip).unwrap_err();
        assert!(told.contains("a has no address 10.0.0.12") && told.contains("it has docker0 172.17.0.1/16, eth0 10.0.0.10/24"), "{told}");
        machine.addresses.truncate(1);
        assert!(of(&machine, None, vip).unwrap_err().contains("no IPv4 address that other machines can reach"));
    }
}

//! Who has to know where the virtual address is. A neighbour that heard the wrong one must hear the right one again, so the active master tells it
//! every few seconds, in packets of its own making: no process is started for it.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::Command;
use std::time::Duration;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::sys::socket::{LinkAddr, MsgFlags, sendto};
use rustix::net::{AddressFamily, SocketType, socket};

use crate::look::Look;
use crate::machine::Machine;
use crate::program;
use crate::settings::Settings;

const EVERY: u64 = 5;
/// Some routers take no such news. Whoever is asked something notes who asks.
const ROUTERS_EVERY: u64 = 60;
const EVERYBODY: [u8; 6] = [0xff; 6];

#[derive(Clone, Copy)]
enum Word {
    Asks = 1,
    Answers = 2,
}

#[derive(Default)]
pub struct Neighbours {
    at: u64,
    routers_at: Option<u64>,
}

impl Neighbours {
    pub fn look(&mut self, at: &Look) {
        if !at.seen.primary() || !at.seen.address || at.busy || at.now < self.at {
            return;
        }
        self.at = at.now + EVERY;
        let routers = at.now >= *self.routers_at.get_or_insert(at.now + ROUTERS_EVERY);
        if routers {
            self.routers_at = Some(at.now + ROUTERS_EVERY);
        }
        // What cannot be sent is sent the next time.
        let _ = tell(at.settings, &at.settings.vip, routers);
    }
}

/// Tells that an address has come here. Where no packet of its own can be made, as for a card that is no Ethernet, arping does it.
pub fn announce(settings: &Settings, interface: &str, address: &str) {
    // It may be gone again.
    if tell(settings, address, true).is_some() || !Machine::new(&settings.proc).has_address(address) {
        return;
    }
    let arping = |words: &[&str]| drop(program::run(Duration::from_secs(5), Command::new("arping").arg("-q").args(words)));
    for kind in ["-A", "-U"] {
        arping(&[kind, "-c", "1", "-w", "1", "-I", interface, address]);
    }
    for router in routers_of(settings, interface) {
        arping(&["-c", "1", "-w", "1", "-I", interface, "-s", address, &router.to_string()]);
    }
}

/// Only of an address that the kernel has.
fn tell(settings: &Settings, address: &str, routers: bool) -> Option<()> {
    let places = places();
    places.iter().find(|place| place.address == address)?;
    let own = || places.iter().find(|place| place.address == settings.address);
    let name = settings.interface.as_ref().or_else(|| own().map(|place| &place.interface))?;
    let link = getifaddrs().ok()?.filter(|one| one.interface_name == *name).find_map(|one| one.address?.as_link_addr().copied())?;
    let (vip, card) = (address.parse::<Ipv4Addr>().ok()?, link.addr().filter(|_| link.halen() == EVERYBODY.len())?);
    // One that is made for no protocol receives nothing.
    let line = socket(AddressFamily::PACKET, SocketType::RAW, None).ok()?;
    send(&line, &link, &packet(Word::Answers, card, vip, vip));
    if routers {
        for asked in std::iter::once(vip).chain(routers_of(settings, name)) {
            send(&line, &link, &packet(Word::Asks, card, vip, asked));
        }
    }
    Some(())
}

fn routers_of(settings: &Settings, interface: &str) -> BTreeSet<Ipv4Addr> {
    gateways(&fs::read_to_string(settings.proc.join("net/route")).unwrap_or_default(), interface).collect()
}

fn send(line: &OwnedFd, link: &LinkAddr, packet: &[u8]) {
    let _ = sendto(line.as_raw_fd(), packet, link, MsgFlags::MSG_DONTWAIT);
}

/// An address of this machine, and where it is.
pub struct Place {
    pub interface: String,
    pub address: String,
    pub prefix: u32,
}

/// All IPv4 addresses of this machine.
pub fn places() -> Vec<Place> {
    let place = |one: InterfaceAddress| {
        Some(Place {
            address: one.address?.as_sockaddr_in()?.ip().to_string(),
            prefix: one.netmask?.as_sockaddr_in()?.ip().to_bits().count_ones(),
            // An address may have a label: eth0:1.
            interface: one.interface_name.split(':').next()?.to_owned(),
        })
    };
    getifaddrs().into_iter().flatten().filter_map(place).collect()
}

pub fn own() -> Vec<String> {
    places().into_iter().map(|place| place.address).collect()
}

/// The name of the interface that the settings name, or that has the node's own address.
pub fn interface_name(settings: &Settings) -> Option<String> {
    settings.interface.clone().or_else(|| places().into_iter().find(|place| place.address == settings.address).map(|own| own.interface))
}

/// An Ethernet frame with a word of ARP to everybody: `vip` is at this card, and asks for, or tells, the other address.
fn packet(word: Word, card: [u8; 6], vip: Ipv4Addr, other: Ipv4Addr) -> Vec<u8> {
    let kinds = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, word as u8];
    [&EVERYBODY[..], &card, &kinds, &card, &vip.octets(), &EVERYBODY, &other.octets()].concat()
}

/// The routers behind that interface, by `/proc/net/route`.
fn gateways<'a>(table: &'a str, interface: &'a str) -> impl Iterator<Item = Ipv4Addr> + 'a {
    let of = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let routes = of.filter(move |words| words.first() == Some(&interface));
    routes.filter_map(|words| crate::machine::address(words.get(2)?)).filter(|gateway| !gateway.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_of_arp() {
        let (vip, router) = (Ipv4Addr::new(10, 0, 0, 9), Ipv4Addr::new(10, 0, 0, 254));
        let card = [2, 0, 0, 0, 0, 1];
        let sent = packet(Word::Asks, card, vip, router);
        assert_eq!((sent.len(), &sent[..6], &sent[12..14], sent[21]), (42, &EVERYBODY[..], &[8, 6][..], 1));
        assert_eq!((&sent[22..28], &sent[28..32], &sent[38..]), (&card[..], &[10, 0, 0, 9][..], &[10, 0, 0, 254][..]));
    }

    #[test]
    fn the_routers_of_an_interface() {
        let table = "Iface\tDestination\tGateway \tFlags\tRefCnt\n\
                     eth0\t00000000\tFE00000A\t0003\t0\neth0\t0000000A\t00000000\t0001\t0\neth1\t00000000\t0100A8C0\t0003\t0\n";
        assert_eq!(gateways(table, "eth0").collect::<Vec<_>>(), [Ipv4Addr::new(10, 0, 0, 254)]);
    }

    #[test]
    fn the_kernel_names_interface_and_prefix() {
        assert!(places().iter().any(|place| (&*place.interface, &*place.address, place.prefix) == ("lo", "127.0.0.1", 8)));
    }
}

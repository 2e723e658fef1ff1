//! Which network cards answer for an address.

use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{MsgFlags, sendto};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, eth, recv, socket_with};

use crate::program::run;

const LISTENS: Duration = Duration::from_secs(1);
const EVERYBODY: [u8; 6] = [0xff; 6];
/// ARP for IPv4 on Ethernet, up to the last byte of the operation.
const ARP: [u8; 9] = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0];

/// Whether at most one card answers, by a packet of this program's own: the question of each minute starts no process. False where it cannot be asked.
pub fn surely_one(interface: &str, own: &str, address: &str) -> bool {
    let asked = || ask(interface, own.parse().ok()?, address.parse().ok()?);
    asked().is_some_and(|cards| cards <= 1)
}

fn ask(interface: &str, own: Ipv4Addr, address: Ipv4Addr) -> Option<usize> {
    let places: Vec<_> = getifaddrs().ok()?.filter(|one| one.interface_name == interface).filter_map(|one| one.address).collect();
    places.iter().find(|place| place.as_sockaddr_in().is_some_and(|place| place.ip() == own))?;
    let link = places.iter().find_map(|place| place.as_link_addr()).filter(|link| link.halen() == 6)?;
    let card = link.addr()?;
    let line = socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, Some(eth::ARP)).ok()?;
    let question = [&EVERYBODY[..], &card, &ARP, &[1], &card, &own.octets(), &EVERYBODY, &address.octets()].concat();
    sendto(line.as_raw_fd(), &question, link, MsgFlags::MSG_DONTWAIT).ok()?;
    let (began, mut cards, mut frame) = (Instant::now(), Vec::new(), [0; 42]);
    while let Some(left) = LISTENS.checked_sub(began.elapsed()).filter(|left| !left.is_zero()) {
        set_socket_timeout(&line, Timeout::Recv, Some(left)).ok()?;
        if let Ok((42, _)) = recv(&line, &mut frame, RecvFlags::empty())
            && let Some(card) = answers_for(&frame, address).filter(|card| !cards.contains(card))
        {
            cards.push(card);
        }
    }
    Some(cards.len())
}

/// The card that says in this frame that it has the address.
fn answers_for(frame: &[u8], address: Ipv4Addr) -> Option<[u8; 6]> {
    let (card, rest) = frame.get(12..)?.strip_prefix(&ARP)?.strip_prefix(&[2])?.split_first_chunk::<6>()?;
    rest.starts_with(&address.octets()).then_some(*card)
}

/// Their hardware addresses. With -w, arping ends after as many answers as -c says: the two of one machine must not hide another's.
pub fn owners(interface: &str, address: &str) -> Vec<String> {
    let mut arping = Command::new("arping");
    let said = run(super::PATIENCE, arping.args(["-c", "9", "-w", "2", "-I", interface, address])).unwrap_or_else(|said| said);
    let cards = said.split(|sign: char| sign.is_whitespace() || "[]".contains(sign)).map(str::to_uppercase);
    let mut owners: Vec<String> = cards.filter(|word| word.len() == 17 && word.matches(':').count() == 5).collect();
    owners.sort();
    owners.dedup();
    owners
}

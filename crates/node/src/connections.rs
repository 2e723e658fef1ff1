//! The connections to the virtual address. After a power cut their other ends notice nothing until they repeat a packet, in ever longer pauses, or
//! give up after ten seconds. So the active master keeps a list of them on the volume, and the next one tells each that it is gone.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::Arc;

use rustix::net::{AddressFamily, SendFlags, SocketType, bind, ipproto, sendto, socket};

use crate::look::{Look, Task};
use crate::settings::Settings;
use crate::{files, machine};

/// Seconds between two looks. They double from the first, for everybody connects soon after a start, and stays.
const FIRST_PAUSE: u64 = 2;
const LONGEST_PAUSE: u64 = 60;

/// This end, and the other one.
pub type Connection = (SocketAddrV4, SocketAddrV4);

#[derive(Default)]
pub struct Connections {
    /// When the next look is, and the pause before it.
    next: Option<(u64, u64)>,
    notes: Task,
}

impl Connections {
    pub fn look(&mut self, at: &Look) {
        if !at.seen.primary() || !at.seen.mounted || !at.seen.listens || at.busy {
            self.next = None;
            return;
        }
        let (due, pause) = *self.next.get_or_insert((at.now + FIRST_PAUSE, FIRST_PAUSE));
        if at.now >= due {
            let (pause, settings) = ((pause * 2).min(LONGEST_PAUSE), Arc::clone(at.settings));
            self.next = Some((at.now + pause, pause));
            self.notes.run(move || note(&settings));
        }
    }
}

/// A line for each: `ADDRESS:PORT ADDRESS:PORT`.
fn list(settings: &Settings) -> PathBuf {
    settings.notes().join("connections")
}

/// Who is missing in a list that is old, or could not be written, only waits longer.
fn note(settings: &Settings) {
    let (Ok(vip), Ok(table)) = (settings.vip.parse(), fs::read_to_string(settings.proc.join("net/tcp"))) else { return };
    let now = established(&table, vip);
    if now != noted(settings) {
        let lines: Vec<String> = now.iter().map(|(here, there)| format!("{here} {there}")).collect();
        let _ = files::put_durable(&list(settings), &lines.join("\n"));
    }
}

/// What the master before this one had.
pub fn noted(settings: &Settings) -> BTreeSet<Connection> {
    let ends = |line: &str| line.split_once(' ').and_then(|(here, there)| here.parse().ok().zip(there.parse().ok()));
    fs::read_to_string(list(settings)).unwrap_or_default().lines().filter_map(ends).collect()
}

/// Those of other machines, by `/proc/net/tcp`.
fn established(table: &str, vip: Ipv4Addr) -> BTreeSet<Connection> {
    let end = |word: &str| {
        let (address, port) = word.split_once(':')?;
        Some(SocketAddrV4::new(machine::address(address)?, u16::from_str_radix(port, 16).ok()?))
    };
    let ends = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, here, there, "01", ..] => end(here).zip(end(there)),
        _ => None,
    };
    table.lines().filter_map(ends).filter(|(here, there)| *here.ip() == vip && *there.ip() != vip).collect()
}

/// The other end answers a SYN with the numbers that it expects, and this kernel answers those with a reset (RFC 9293, 3.5.1). A connection that
/// both ends know is not harmed. Unlike the ACK that is usual for this, a SYN passes firewalls that follow connections.
pub fn end(connections: &BTreeSet<Connection>) {
    let tell = |(here, there): &Connection| {
        // One for each: a machine that is gone holds on to what was sent to it, and would use up the room of a shared one.
        let line = socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::TCP))?;
        // Refused where this node does not have that address.
        bind(&line, here)?;
        sendto(&line, &syn(*here, *there), SendFlags::DONTWAIT, there)
    };
    for connection in connections {
        let _ = tell(connection);
    }
}

fn syn(from: SocketAddrV4, to: SocketAddrV4) -> Vec<u8> {
    // Sequence and acknowledgement 0, five words long, SYN, a window of 1.
    let mut header = [&from.port().to_be_bytes()[..], &to.port().to_be_bytes(), &[0; 8], &[0x50, 0x02, 0, 1], &[0; 4]].concat();
    let summed = [&from.ip().octets()[..], &to.ip().octets(), &[0, 6, 0, 20], &header].concat();
    let sum: u32 = summed.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1])).sum();
    let fold = |sum: u32| (sum >> 16) + (sum & 0xffff);
    header[16..18].copy_from_slice(&(!fold(fold(sum))).to_be_bytes()[2..]);
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_other_machines_have_open_to_the_virtual_address_counts() {
        let end = |last: u8, port: u16| format!("{:08X}:{port:04X}", u32::from_ne_bytes([10, 0, 0, last]));
        let line = |here: u8, there: u8, state: &str| format!("   1: {} {} {state} 00000000:00000000\n", end(here, 9421), end(there, 700));
        let table = ["  sl  local_address rem_address   st\n", &line(9, 0, "0A"), &line(9, 3, "01"), &line(9, 4, "06")].concat();
        let table = table + &line(1, 5, "01") + &line(9, 9, "01");
        let wanted = ("10.0.0.9:9421".parse().unwrap(), "10.0.0.3:700".parse().unwrap());
        assert_eq!(established(&table, Ipv4Addr::new(10, 0, 0, 9)), BTreeSet::from([wanted]));
    }
}

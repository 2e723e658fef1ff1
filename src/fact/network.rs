//! Probes a host's addresses and listening TCP ports, with the processes that own them. The entry
//! points are [`network_probe`] and [`parse_network`].

use std::net::{IpAddr, Ipv4Addr};

use super::{FactError, ShellProbe};

const NAME: &str = "network";

/// An IPv4 address on a network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// `eth0`, `vec0`.
    pub interface: String,
    pub address: Ipv4Addr,
    /// Prefix length; 32 for a VIP added on top.
    pub prefix: u8,
}

/// One listening TCP socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListeningSocket {
    /// Address it is bound to; unspecified when all.
    pub address: IpAddr,
    pub port: u16,
    /// The name of a process that owns the socket. `None` for the kernel's own sockets (DRBD), or
    /// if `ss` was not used.
    pub process: Option<String>,
    pub pid: Option<u32>,
}

/// A host's IPv4 addresses and listening TCP sockets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkFacts {
    /// All IPv4 addresses, loopback included.
    pub addresses: Vec<InterfaceAddress>,
    /// All listening TCP sockets.
    pub listeners: Vec<ListeningSocket>,
}

impl NetworkFacts {
    /// Returns the name of the interface that has `address`.
    pub fn interface_of(&self, address: Ipv4Addr) -> Option<&str> {
        self.addresses.iter().find(|a| a.address == address).map(|a| a.interface.as_str())
    }

    /// Returns whether any interface has `address`.
    pub fn has_address(&self, address: Ipv4Addr) -> bool {
        self.interface_of(address).is_some()
    }

    /// Returns the socket that listens on `port`, either at `address` or at all addresses.
    pub fn listener(&self, address: Ipv4Addr, port: u16) -> Option<&ListeningSocket> {
        self.listeners.iter().find(|l| {
            l.port == port && (l.address.is_unspecified() || l.address == IpAddr::V4(address))
        })
    }
}

/// Builds the probe for addresses and listening ports, which starts at most two processes. The
/// survey of a managed cluster runs it only on masters, and on chunkservers that listen on one
/// address or use a storage network.
///
/// Finding a port's owner means examining every process, so that is done only while DRBD is not up
/// and may not own its port; for DRBD 9 only its device shows that. Otherwise, and without `ss`,
/// /proc/net/tcp gives the ports without owners.
pub fn network_probe() -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: SCRIPT.to_owned() }
}

const SCRIPT: &str = r#"ip -o -4 addr show 2>/dev/null
echo ---
up=no; [ ! -r /proc/drbd ] || while read -r _ state _; do case $state in cs:*) up=yes ;; esac; done </proc/drbd
for device in /sys/block/drbd*; do [ ! -e "$device" ] || up=yes; done
if [ $up = no ] && command -v ss >/dev/null 2>&1; then echo ss; ss -ltnp; else echo proc; cat /proc/net/tcp /proc/net/tcp6 2>/dev/null; fi
:
"#;

/// Parses the output of [`network_probe`].
pub fn parse_network(output: &str) -> Result<NetworkFacts, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [ip, tcp] = super::split_parts(NAME, output)?;
    let mut network = NetworkFacts::default();
    for line in ip.lines() {
        // "2: eth0    inet 172.16.0.41/24 brd 172.16.0.255 scope global eth0\       valid_lft …"
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (Some(interface), Some(at)) = (fields.get(1), fields.iter().position(|f| *f == "inet"))
        else {
            return Err(error("a line of ip -o addr", line));
        };

        let value = fields.get(at + 1).ok_or_else(|| error("an address", line))?;
        let (address, prefix) = value.split_once('/').unwrap_or((value, "32"));
        let address = address.parse().map_err(|_| error("an address", line))?;

        // A point-to-point address names its peer's prefix: "10.0.0.1 peer 10.0.0.2/32".
        let prefix = prefix.parse().map_err(|_| error("a prefix length", line))?;
        network.addresses.push(InterfaceAddress {
            interface: (*interface).to_owned(),
            address,
            prefix,
        });
    }

    let (source, lines) = tcp.split_once('\n').unwrap_or((tcp, ""));
    for line in lines.lines() {
        let listener = if source == "ss" { parse_ss_line(line) } else { parse_proc_tcp_line(line) };
        network.listeners.extend(listener);
    }
    Ok(network)
}

/// Parses a line of `ss -ltnp`, such as `LISTEN 0 128 0.0.0.0:22 0.0.0.0:*
/// users:(("sshd",pid=1,fd=3))`. Returns `None` for the header and for other states.
fn parse_ss_line(line: &str) -> Option<ListeningSocket> {
    let mut fields = line.split_whitespace();
    if fields.next() != Some("LISTEN") {
        return None;
    }

    let (address, port) = fields.nth(2)?.rsplit_once(':')?;
    let address = address.trim_start_matches('[').trim_end_matches(']');
    // An interface may follow: "127.0.0.53%lo".
    let address = address.split('%').next().unwrap_or(address);
    let address =
        if address == "*" { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { address.parse().ok()? };
    let process = line
        .split_once("((\"")
        .and_then(|(_, rest)| rest.split_once('"'))
        .map(|(name, _)| name.to_owned());

    // iproute 3.10 prints the process id without `pid=`: `(("sshd",1,3))`.
    let pid = line.split_once("pid=").or_else(|| line.split_once("\","));
    let pid =
        pid.and_then(|(_, rest)| rest.split([',', ')']).next()).and_then(|pid| pid.parse().ok());
    Some(ListeningSocket { address, port: port.parse().ok()?, process, pid })
}

/// Parses a line of /proc/net/tcp or tcp6, such as `0: 0100007F:1F40 00000000:0000 0A …`. Returns
/// `None` unless the state is 0A (`TCP_LISTEN`). The 32-bit words of an address are in host byte
/// order, and all supported hosts are little-endian.
fn parse_proc_tcp_line(line: &str) -> Option<ListeningSocket> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    if fields.get(3) != Some(&"0A") {
        return None;
    }

    let (address, port) = fields.get(1)?.split_once(':')?;
    let word =
        |at: usize| u32::from_str_radix(address.get(at..at + 8)?, 16).ok().map(u32::swap_bytes);
    let address = if address.len() == 8 {
        IpAddr::V4(Ipv4Addr::from(word(0)?))
    } else {
        let bits =
            (0..4).try_fold(0_u128, |bits, i| Some((bits << 32) | u128::from(word(i * 8)?)))?;
        IpAddr::V6(bits.into())
    };

    Some(ListeningSocket {
        address,
        port: u16::from_str_radix(port, 16).ok()?,
        process: None,
        pid: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::run_shell;

    const IP: &str = "1: lo    inet 127.0.0.1/8 scope host lo\\       valid_lft forever \
                      preferred_lft forever\n\
                      2: vec0    inet 172.16.0.41/24 brd 172.16.0.255 scope global vec0\\       \
                      valid_lft forever preferred_lft forever\n\
                      2: vec0    inet 172.16.0.47/32 scope global vec0\\       valid_lft forever \
                      preferred_lft forever\n";

    fn parse_with_listeners(tcp: &str) -> NetworkFacts {
        parse_network(&format!("{IP}---\n{tcp}")).unwrap()
    }

    #[test]
    fn parses_addresses_and_listeners() {
        let network = parse_with_listeners(
            "ss\n\
             State  Recv-Q Send-Q Local Address:Port  Peer Address:Port Process\n\
             LISTEN 0      128    0.0.0.0:22     0.0.0.0:*    users:((\"sshd\",pid=412,fd=3))\n\
             LISTEN 0      5      172.16.0.41:7788  0.0.0.0:*  \
             users:((\"python3\",pid=77,fd=4),(\"x\",pid=78,fd=4))\n\
             LISTEN 0      5      127.0.0.53%lo:53  0.0.0.0:*\n\
             LISTEN 0      128    [::]:9425  [::]:*\n",
        );
        assert_eq!(network.interface_of([172, 16, 0, 47].into()), Some("vec0"));
        let taken = network.listener([172, 16, 0, 41].into(), 7788).unwrap();
        assert_eq!((taken.process.as_deref(), taken.pid), (Some("python3"), Some(77)));
        assert_eq!(network.listener([172, 16, 0, 42].into(), 7788), None);
        assert!(network.listener([172, 16, 0, 41].into(), 9425).is_some());
        assert_eq!(network.listeners.len(), 4);
    }

    #[test]
    fn el7_prints_a_star_for_all_addresses() {
        for user in ["\"nc\",pid=5,fd=3", "\"nc\",5,3"] {
            let network = parse_with_listeners(&format!(
                "ss\n\
                 LISTEN     0      128          *:7788                     *:*      \
                 users:(({user}))\n"
            ));
            let taken = network.listener([172, 16, 0, 41].into(), 7788).unwrap();
            assert_eq!((taken.process.as_deref(), taken.pid), (Some("nc"), Some(5)), "{user}");
        }
    }

    #[test]
    fn without_ss_ports_come_from_proc() {
        let network = parse_with_listeners(
            "proc\n  sl  local_address rem_address   st tx_queue\n\
             0: 0100007F:1E6C 00000000:0000 0A 00000000:00000000\n\
             1: 290010AC:0016 0B0010AC:C350 01 00000000:00000000\n\
             0: 00000000000000000000000001000000:1E6D 00000000000000000000000000000000:0000 0A 0\n",
        );
        assert_eq!(network.listeners.len(), 2);
        assert_eq!(
            (network.listeners[0].address.to_string().as_str(), network.listeners[0].port),
            ("127.0.0.1", 7788)
        );
        assert_eq!(
            (network.listeners[1].address.to_string().as_str(), network.listeners[1].port),
            ("::1", 7789)
        );
    }

    #[test]
    fn probe_runs_on_this_machine() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let network = parse_network(&run_shell(SCRIPT)).unwrap();
        assert!(network.listener(Ipv4Addr::LOCALHOST, port).is_some());
    }
}

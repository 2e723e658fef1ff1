//! The ARP probe for the virtual IP, which the node program sends from a master. The entry point is
//! [`ArpProbeRequest`], which builds the arguments and parses the output.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::FactError;

const NAME: &str = "ARP probe";

/// What one master probes, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArpProbeRequest {
    /// The interface of the virtual IP: its name, or the master's own address on it.
    pub interface: String,
    pub vip: Ipv4Addr,
    /// The other master's address. It is probed too, to recognize that master when it cannot be
    /// reached over SSH.
    pub peer: Ipv4Addr,
}

/// What one master's probe found. All values are hardware addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArpProbeResult {
    /// The master's own interfaces.
    pub own: BTreeSet<String>,
    /// The hosts that claim the virtual IP.
    pub vip_owners: BTreeSet<String>,
    /// The hosts that claim the other master's address.
    pub peer_owners: BTreeSet<String>,
}

impl ArpProbeRequest {
    /// Returns the arguments with which the node program sends this probe.
    pub fn arguments(&self) -> Vec<String> {
        vec![
            "probe-address".to_owned(),
            self.interface.clone(),
            self.vip.to_string(),
            self.peer.to_string(),
        ]
    }

    /// Parses the program's output. Output that stops before `done` is an error: it would look like
    /// an address that nobody uses.
    pub fn parse_output(&self, output: &str) -> Result<ArpProbeResult, FactError> {
        let mut result = ArpProbeResult::default();
        for line in output.lines() {
            let (set, mac) = match line.split(' ').collect::<Vec<_>>()[..] {
                ["done"] => return Ok(result),
                ["own", mac] => (&mut result.own, mac),
                ["answer", address, mac] if address.parse() == Ok(self.vip) => {
                    (&mut result.vip_owners, mac)
                }
                ["answer", address, mac] if address.parse() == Ok(self.peer) => {
                    (&mut result.peer_owners, mac)
                }
                _ => return Err(FactError::new(NAME, "a hardware address", line)),
            };
            set.insert(mac.to_owned());
        }
        Err(FactError::new(NAME, "the line `done`", output))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_output_is_not_a_free_address() {
        let request = ArpProbeRequest {
            interface: "eth0".to_owned(),
            vip: [10, 0, 0, 10].into(),
            peer: [10, 0, 0, 12].into(),
        };
        let result =
            request.parse_output("own a\nanswer 10.0.0.10 b\nanswer 10.0.0.12 c\ndone\n").unwrap();
        assert_eq!(
            [result.own, result.vip_owners, result.peer_owners],
            ["a", "b", "c"].map(|mac| BTreeSet::from([mac.to_owned()]))
        );
        for output in ["", "own a\n", "answer 10.0.0.99 b\ndone\n", "usage\ndone\n"] {
            assert!(request.parse_output(output).is_err(), "{output}");
        }
    }
}

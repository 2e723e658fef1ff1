//! Probes a machine's position in the network: the address at which SSH reached it, and its
//! host-only bridges. The entry points are [`network_location_probe`] and
//! [`parse_network_location`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{FactError, ShellProbe};

const NAME: &str = "place";

/// The address at which a machine was reached, and which of its networks are internal to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkLocation {
    /// The machine's own address at which the SSH connection arrived, after any NAT. `None` for
    /// IPv6, or if it is unknown.
    pub ssh_address: Option<Ipv4Addr>,
    /// Bridges that only containers and virtual machines of this machine are connected to:
    /// `docker0`, `virbr0`.
    pub host_only_bridges: BTreeSet<String>,
}

/// Builds the probe for the [`NetworkLocation`] of a machine that no inventory describes yet.
pub fn network_location_probe() -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: SCRIPT.to_owned() }
}

/// The probe's script. sshd passes the connection's addresses in `SSH_CONNECTION` (ssh(1)). sudo
/// removes that variable for its command but keeps it in its own environment, so the parent
/// processes are searched.
///
/// A bridge leads outside if one of its ports is a physical device or is built on one, like a VLAN,
/// bond or tunnel. Such ports have a `DEVTYPE`.
const SCRIPT: &str = include_str!("network_location/probe.sh");

/// Parses the output of [`network_location_probe`].
pub fn parse_network_location(output: &str) -> Result<NetworkLocation, FactError> {
    let mut location = NetworkLocation::default();
    for line in output.lines() {
        match line.split_once(' ') {
            Some(("reached", address)) => location.ssh_address = address.parse().ok(),
            Some(("inner", name)) => location.host_only_bridges.extend([name.to_owned()]),
            _ => return Err(FactError::new(NAME, "reached or inner", line)),
        }
    }
    Ok(location)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn ssh_address_is_found_under_sudo_too() {
        let login = "env SSH_CONNECTION='10.0.0.1 50000 10.0.0.11 22' sh -c";
        let of = |shell: &str| {
            parse_network_location(&run_shell(&format!(
                "{login} '{shell} -s; :' <<'END'\n{SCRIPT}\nEND"
            )))
            .unwrap()
            .ssh_address
        };
        let arrived = Some([10, 0, 0, 11].into());
        assert_eq!((of("sh"), of("env -i PATH=\"$PATH\" sh")), (arrived, arrived));
        assert_eq!(parse_network_location("reached fd00::11\n").unwrap().ssh_address, None);
    }

    #[test]
    fn bridge_with_a_physical_or_derived_port_is_not_host_only() {
        let dir = FakeNodeDir::with_files(&[]);
        let port = |bridge: &str, port: &str, file: &str, text: &str| {
            std::fs::create_dir_all(format!("{dir}/{bridge}/brif/{port}")).unwrap();
            dir.write(&format!("{port}/{file}"), text);
        };
        std::fs::create_dir_all(dir.path_of("docker0/brif")).unwrap();
        port("virbr0", "vnet0", "uevent", "INTERFACE=vnet0\n");
        port("br0", "vnet1", "uevent", "INTERFACE=vnet1\n");
        port("br0", "eth0", "device", "");
        port("br1", "bond0", "uevent", "DEVTYPE=bond\n");

        let location =
            parse_network_location(&run_shell(&SCRIPT.replace("/sys/class/net", &dir.to_string())))
                .unwrap();
        assert_eq!(
            location.host_only_bridges.iter().map(String::as_str).collect::<Vec<_>>(),
            ["docker0", "virbr0"]
        );
    }
}

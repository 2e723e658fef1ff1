//! Where a machine stands in the network: the address at which it was reached, and its networks that end inside it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{FactError, Question};

const NAME: &str = "place";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Place {
    /// The machine's own address at which this connection arrived, behind all translation of addresses on the way. `None` for IPv6, and
    /// where it is not known.
    pub reached: Option<Ipv4Addr>,
    /// Bridges that only containers and virtual machines of this machine are connected to: `docker0`, `virbr0`.
    pub inner: BTreeSet<String>,
}

/// Asks a machine that no inventory describes yet.
pub fn ask() -> Question {
    Question { name: NAME.to_owned(), script: SCRIPT.to_owned() }
}

/// sshd tells a login where it arrived (ssh(1), `SSH_CONNECTION`). sudo takes that from its command, but keeps it itself.
/// Ports of a bridge lead out when they are a device, or built on one: a VLAN, a bond, a tunnel. These have a type.
const SCRIPT: &str = r#"at=${SSH_CONNECTION-} pid=$$
while [ -z "$at" ] && [ "${pid:-0}" -gt 1 ] && read -r stat <"/proc/$pid/stat"; do
	at=$(tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^SSH_CONNECTION=//p')
	set -- ${stat##*") "}
	pid=$2
done 2>/dev/null
set -- $at
echo "reached ${3-}"
for ports in /sys/class/net/*/brif; do
	[ -d "$ports" ] || continue
	for port in "$ports"/*; do
		port=/sys/class/net/${port##*/}
		if [ -e "$port/device" ] || grep -qs '^DEVTYPE=' "$port/uevent"; then continue 2; fi
	done
	name=${ports%/brif}
	echo "inner ${name##*/}"
done
"#;

pub fn parse(answer: &str) -> Result<Place, FactError> {
    let mut place = Place::default();
    for line in answer.lines() {
        match line.split_once(' ') {
            Some(("reached", address)) => place.reached = address.parse().ok(),
            Some(("inner", name)) => place.inner.extend([name.to_owned()]),
            _ => return Err(FactError::new(NAME, "reached or inner", line)),
        }
    }
    Ok(place)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    #[test]
    fn the_address_of_a_login_is_found_behind_sudo_too() {
        let login = "env SSH_CONNECTION='10.0.0.1 50000 10.0.0.11 22' sh -c";
        let of = |shell: &str| parse(&printed(&format!("{login} '{shell} -s; :' <<'END'\n{SCRIPT}\nEND"))).unwrap().reached;
        let arrived = Some([10, 0, 0, 11].into());
        assert_eq!((of("sh"), of("env -i PATH=\"$PATH\" sh")), (arrived, arrived));
        assert_eq!(parse("reached fd00::11\n").unwrap().reached, None);
    }

    #[test]
    fn a_bridge_leads_out_by_a_port_that_is_a_device_or_built_on_one() {
        let dir = Folder::with(&[]);
        let port = |bridge: &str, port: &str, file: &str, text: &str| {
            std::fs::create_dir_all(format!("{dir}/{bridge}/brif/{port}")).unwrap();
            dir.put(&format!("{port}/{file}"), text);
        };
        std::fs::create_dir_all(dir.at("docker0/brif")).unwrap();
        port("virbr0", "vnet0", "uevent", "INTERFACE=vnet0\n");
        port("br0", "vnet1", "uevent", "INTERFACE=vnet1\n");
        port("br0", "eth0", "device", "");
        port("br1", "bond0", "uevent", "DEVTYPE=bond\n");
        let place = parse(&printed(&SCRIPT.replace("/sys/class/net", &dir.to_string()))).unwrap();
        assert_eq!(place.inner.iter().map(String::as_str).collect::<Vec<_>>(), ["docker0", "virbr0"]);
    }
}

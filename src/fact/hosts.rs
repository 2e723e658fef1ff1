//! Looks names up in the text of `/etc/hosts`. The entry point is [`resolve_in_hosts_file`].

use std::net::Ipv4Addr;

/// The name of the master that mfsmount takes when none is given.
pub const DEFAULT_MASTER_HOST: &str = "mfsmaster";

/// Returns the IPv4 addresses that the hosts file `text` gives to `name`, in order.
pub fn resolve_in_hosts_file(text: &str, name: &str) -> Vec<Ipv4Addr> {
    let address_in = |line: &str| {
        let mut words = line.split('#').next()?.split_whitespace();
        let address = words.next()?.parse().ok()?;
        words.any(|word| word.eq_ignore_ascii_case(name)).then_some(address)
    };
    text.lines().filter_map(address_in).collect()
}

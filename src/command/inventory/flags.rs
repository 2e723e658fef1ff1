//! The flags of `mfsctl inventory init`: see [`InventoryInitArgs`].

use std::net::Ipv4Addr;
use std::path::PathBuf;

use crate::cli::value_args::{AddressArg, parse_address_arg};

/// Arguments of `init`.
#[derive(Debug, clap::Args)]
#[allow(rustdoc::broken_intra_doc_links, reason = "help text, not Markdown")]
pub struct InventoryInitArgs {
    /// Machines to log in to and examine: [user@]host[:port], as for ssh
    #[arg(value_name = "MACHINE")]
    pub machines: Vec<String>,
    /// Read the machines from a file: an Ansible inventory, a hosts file, a table with a header, or
    /// a list of addresses
    #[arg(long, value_name = "FILE", conflicts_with = "machines")]
    pub from: Option<PathBuf>,
    /// Print the inventory that would be written, secrets masked, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Name of the cluster
    #[arg(long)]
    pub name: Option<String>,
    /// The virtual IP: an address that no machine has
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address_arg)]
    pub vip: Option<AddressArg>,
    /// Disk for the metadata on both masters
    #[arg(long, value_name = "DEVICE")]
    pub disk: Option<String>,
    /// The two masters; only the names if you also name machines
    #[arg(
        long,
        value_name = "NAME=ADDRESS,…",
        value_delimiter = ',',
        value_parser = parse_machine_arg
    )]
    pub masters: Vec<MachineArg>,
    /// Chunkservers; the masters may be among them
    #[arg(
        long,
        value_name = "NAME=ADDRESS,…",
        value_delimiter = ',',
        value_parser = parse_machine_arg
    )]
    pub chunkservers: Vec<MachineArg>,
    /// Clients
    #[arg(
        long,
        value_name = "NAME=ADDRESS,…",
        value_delimiter = ',',
        value_parser = parse_machine_arg
    )]
    pub clients: Vec<MachineArg>,
    /// A preflight check that may fail: virtual-ip, on a network with proxy ARP
    #[arg(long, value_name = "CHECK", requires = "machines")]
    pub accept: Vec<String>,
}

/// A machine as given to `--masters`, `--chunkservers` or `--clients`: `NAME` or `NAME=ADDRESS`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineArg {
    pub name: String,
    /// The machine's address, if one was given.
    pub address: Option<Ipv4Addr>,
}

/// Parses `NAME` or `NAME=ADDRESS`, ignoring whitespace around both parts.
pub fn parse_machine_arg(text: &str) -> std::result::Result<MachineArg, String> {
    let (name, address) =
        text.split_once('=').map_or((text, None), |(name, address)| (name, Some(address.trim())));
    let address = address.map(parse_address_arg).transpose()?.map(|arg| arg.address);
    match name.trim() {
        "" => Err("write NAME=ADDRESS".to_owned()),
        name => Ok(MachineArg { name: name.to_owned(), address }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whitespace_around_names_and_addresses_is_ignored() {
        let a = MachineArg { name: "a".to_owned(), address: Some(Ipv4Addr::new(10, 0, 0, 11)) };
        assert_eq!(parse_machine_arg(" a = 10.0.0.11 ").unwrap(), a);
        assert_eq!(parse_machine_arg("a=10.0.0.11/24").unwrap(), a);
        assert_eq!(parse_machine_arg("a").unwrap().address, None);
        assert!(
            parse_machine_arg("=10.0.0.11").is_err()
                && parse_machine_arg("a=b").is_err()
                && parse_machine_arg("").is_err()
        );
    }
}

//! `mfsctl inventory init MACHINE...`: derives a new inventory from the machines themselves, and
//! prompts for what cannot be discovered. The entry point is [`discover_inventory`].

mod host;
mod overview;
mod packages;
mod roles;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use self::host::{AssignedHost, DiscoveredHost, is_valid_node_name};
use self::overview::print_discovered_hosts;
use self::packages::choose_packages;
use self::roles::assign_roles;
use super::address::{self, AddressReason, is_in_same_network};
use super::flags::InventoryInitArgs;
use crate::cli::value_args::parse_address_arg;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::fact::arp::ArpProbeRequest;
use crate::health::preflight::CheckName;
use crate::health::vip_conflict::VipUsage;
use crate::inventory::rule;
use crate::inventory::starter::{StarterInventory, StarterNode};
use crate::report;
use crate::survey::discover::{InspectedDisk, discover_machine};
use crate::workflow::change::parse_accepted_checks;
use crate::workflow::copies::ensure_passed_or_accepted;
use crate::workflow::new_inventory::{examine_machines, ssh_inventory_entries};
use crate::workflow::prompt::prompt_with_default;
use crate::workflow::vip_probe::run_arp_probe;

/// Inspects the machines named in `args`, chooses their roles, addresses, disks and packages, and
/// returns the description from which a new inventory is rendered.
///
/// On a terminal it prompts for what the flags leave open. Refuses if another host already uses the
/// virtual IP.
pub fn discover_inventory(
    context: &CommandContext,
    args: &InventoryInitArgs,
) -> Result<StarterInventory> {
    let accepted = parse_accepted_checks(&args.accept, &[CheckName::VirtualIp])?;
    let hosts = examine_machines(context, &args.machines, |host_arg, ssh, node, transport| {
        Ok(DiscoveredHost {
            host_arg: host_arg.to_owned(),
            ssh: ssh.clone(),
            machine: discover_machine(node, transport)?,
        })
    })?;
    print_discovered_hosts(context, &hosts);
    check_unique_host_names(hosts.iter().map(|host| (host.name(), host)))?;

    let interactive = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
    let roles = assign_roles(args, &hosts, interactive)?;
    let [masters, chunkservers, clients] = &roles;
    check_unique_host_names(masters.iter().map(|master| (master.name.as_str(), master.host)))?;

    let vip = match args.vip.map(|vip| vip.address) {
        Some(vip) => vip,
        None => prompt_for_vip(&masters[0], interactive)?,
    };

    let prefix = vip_prefix_length(masters, vip)?;
    ensure_passed_or_accepted(
        &probe_vip(context, masters, vip)?.to_check_result(vip, "inventory init"),
        &accepted,
    )?;

    let (storing_masters, chunkservers): (Vec<AssignedHost>, Vec<AssignedHost>) =
        chunkservers.iter().cloned().partition(|chunkserver| {
            masters.iter().any(|master| std::ptr::eq(master.host, chunkserver.host))
        });
    let mut guessed = BTreeMap::new();
    let mut members = |assigned: &[AssignedHost], is_chunkserver: bool| {
        assigned
            .iter()
            .map(|assigned_host| build_member(assigned_host, vip, is_chunkserver, &mut guessed))
            .collect::<Result<Vec<_>>>()
    };

    let mut master_members = members(masters, false)?;
    let chunkservers = members(&chunkservers, true)?;
    let clients = members(clients, false)?;
    for (member, master) in master_members.iter_mut().zip(masters) {
        let metadata_disk = choose_metadata_disk(master.host, args, interactive)?;
        if args.disk.is_none() {
            member.extra_keys.push(format!("storage: {{disk: {metadata_disk}}}"));
        }
        if storing_masters.iter().any(|chunkserver| std::ptr::eq(master.host, chunkserver.host)) {
            add_chunkserver_role(member, master.host, &metadata_disk);
        }
    }

    for (reason, assigned) in guessed
        .iter()
        .filter_map(|(reason, assigned)| Some((reason.guess_explanation()?, assigned)))
    {
        report::print_message(&format!("guessed: {}, {reason}", assigned.join(", ")));
    }

    Ok(StarterInventory {
        name: args.name.clone().unwrap_or_else(|| "mfs".to_owned()),
        vip: Some(vip),
        prefix,
        user: None,
        disk: args.disk.clone(),
        packages: choose_packages(context, &roles)?,
        masters: master_members,
        chunkservers,
        clients,
    })
}

/// Asks the operator for a virtual IP in the network of `master`.
fn prompt_for_vip(master: &AssignedHost, interactive: bool) -> Result<Ipv4Addr> {
    let master_address = address::choose_address(&master.host.machine, master.address, None)?.0;
    let network = Ipv4Net::new(master_address.address, master_address.prefix)
        .map(|network| network.trunc().to_string())
        .unwrap_or_default();

    let prompt = format!("Virtual IP, a free address of {network}");
    let text = prompt_with_default(interactive, &prompt, "")?.ok_or_else(|| {
        Error::input(format!(
            "the virtual IP is missing: {prompt}; it moves with the active master"
        ))
        .hint("add --vip ADDRESS")
    })?;
    parse_address_arg(&text).map(|vip| vip.address).map_err(Error::input)
}

/// Sends ARP probes for the virtual IP from both masters, to find out whether another host uses it.
fn probe_vip(
    context: &CommandContext,
    masters: &[AssignedHost],
    vip: Ipv4Addr,
) -> Result<VipUsage> {
    let own_address = |master: &AssignedHost| {
        Ok(address::choose_address(&master.host.machine, master.address, Some(vip))?.0.address)
    };
    let addresses = masters.iter().map(own_address).collect::<Result<Vec<_>>>()?;
    let mut requests = BTreeMap::new();
    for ((master, master_address), peer) in
        masters.iter().zip(&addresses).zip(addresses.iter().rev())
    {
        requests.insert(
            master.host.host_arg.clone(),
            ArpProbeRequest { interface: master_address.to_string(), vip, peer: *peer },
        );
    }

    let machines: Vec<String> = requests.keys().cloned().collect();
    let probes = examine_machines(context, &machines, |host_arg, _, _, transport| {
        Ok((host_arg.to_owned(), run_arp_probe(host_arg, transport, &requests[host_arg])))
    })?;
    Ok(VipUsage::from_probes(&probes.into_iter().collect()))
}

/// Fails if two machines have the same name, or if one is named `localhost` or has an invalid name.
///
/// Newly installed and cloned machines often share a name, but roles are assigned by name and the
/// masters need their own.
fn check_unique_host_names<'h>(
    hosts: impl Iterator<Item = (&'h str, &'h DiscoveredHost)>,
) -> Result<()> {
    let mut by_name: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, host) in hosts {
        by_name.entry(name).or_default().push(&host.host_arg);
    }

    let is_unusable = |name: &str| name.starts_with("localhost") || !is_valid_node_name(name);
    let Some((name, machines)) =
        by_name.iter().find(|(name, machines)| machines.len() > 1 || is_unusable(name))
    else {
        return Ok(());
    };

    Err(Error::input(format!(
        "the host name of {} is {name}: each machine needs its own",
        machines.join(" and of ")
    ))
    .hint(
        "run `hostnamectl set-hostname NAME` on these machines, then run this command again; name \
         a machine with several addresses only once",
    ))
}

/// Returns the prefix length for the virtual IP, derived from the masters' addresses. Fails if the
/// virtual IP is outside a master's network.
fn vip_prefix_length(masters: &[AssignedHost], vip: Ipv4Addr) -> Result<u8> {
    let mut prefix = 32;
    for AssignedHost { host, name, address } in masters {
        let master_address = address::choose_address(&host.machine, *address, Some(vip))?.0;
        // Many hosting providers assign addresses without a network (/31 or /32), and other hosts
        // are reached through a router.
        if master_address.prefix < 31 && !is_in_same_network(master_address, vip) {
            return Err(Error::input(format!(
                "the virtual IP {vip} is not in the network of {name}, {}/{}",
                master_address.address, master_address.prefix
            ))
            .hint(
                "choose a free address of the network that both masters are in; --masters \
                 NAME=ADDRESS selects the network",
            ));
        }
        prefix = prefix.min(master_address.prefix);
    }

    if prefix < 31 {
        return Ok(prefix);
    }
    report::print_message(&format!(
        "guessed: {vip}/32, as the masters' addresses have no network; your provider must let it \
         move between them"
    ));
    Ok(32)
}

/// Builds a machine's inventory entry: its address, the SSH settings that differ from the defaults
/// and, for a chunkserver, its empty disks. The reason for the address is recorded in `guessed`.
fn build_member(
    assigned: &AssignedHost,
    vip: Ipv4Addr,
    is_chunkserver: bool,
    guessed: &mut BTreeMap<AddressReason, Vec<String>>,
) -> Result<StarterNode> {
    let AssignedHost { host, name, address } = assigned;
    let (chosen_address, reason) = address::choose_address(&host.machine, *address, Some(vip))?;
    guessed.entry(reason).or_default().push(format!("{name} is {}", chosen_address.address));
    let mut member = StarterNode::new(name, chosen_address.address);
    member.prefix = Some(chosen_address.prefix);
    let ssh_settings = ssh_inventory_entries(&host.ssh, Some(chosen_address.address));
    if !ssh_settings.is_empty() {
        member.extra_keys.push(format!("ssh: {{{}}}", ssh_settings.join(", ")));
    }
    if is_chunkserver {
        member.extra_keys.extend(format_chunk_disks(&host.empty_disks()));
    }
    Ok(member)
}

/// Returns the `disks:` entry that uses each of these disks for chunks, or `None` if there are
/// none.
fn format_chunk_disks(disks: &[&InspectedDisk]) -> Option<String> {
    let format_disk = |(index, found): (usize, &&InspectedDisk)| {
        format!("{{path: /mnt/mfs{}, device: {}}}", index + 1, found.disk.stable_path())
    };
    let entries: Vec<String> = disks.iter().enumerate().map(format_disk).collect();
    (!entries.is_empty()).then(|| format!("disks: [{}]", entries.join(", ")))
}

/// Makes a master a chunkserver too, with its empty disks other than `metadata_disk`.
///
/// If `metadata_disk` is no known name of an empty disk, it may be another name of any of them, so
/// none is used.
fn add_chunkserver_role(member: &mut StarterNode, host: &DiscoveredHost, metadata_disk: &str) {
    member.make_master_a_chunkserver();
    let (metadata, others): (Vec<&InspectedDisk>, Vec<&InspectedDisk>) =
        host.empty_disks().into_iter().partition(|found| {
            found.disk.path == metadata_disk || found.disk.stable_path() == metadata_disk
        });
    match format_chunk_disks(&others).filter(|_| !metadata.is_empty()) {
        Some(disks) => member.extra_keys.push(disks),
        None => report::print_message(&format!(
            "guessed: {} has no other empty disk, so its chunks go to the directory /mnt/mfs1",
            member.name
        )),
    }
}

/// Returns a master's metadata disk: the one that `--disk` names, or else the operator's choice, by
/// default its smallest empty one.
fn choose_metadata_disk(
    host: &DiscoveredHost,
    args: &InventoryInitArgs,
    interactive: bool,
) -> Result<String> {
    if let Some(disk) = &args.disk {
        return Ok(disk.clone());
    }
    let empty_disks = host.empty_disks();
    let names: Vec<&str> = empty_disks.iter().map(|d| d.disk.stable_path()).collect();
    let name = &host.machine.hostname;
    let Some(first) = names.first() else {
        return Err(Error::input(format!("{name} has no empty disk for the metadata"))
            .with_node(name)
            .hint(
                "add a disk, or name one with --disk; for an existing cluster, use `mfsctl adopt`",
            ));
    };

    let prompt = format!("Disk of {name} for the metadata ({})", names.join(", "));
    let disk =
        prompt_with_default(interactive && names.len() > 1, &prompt, first)?.unwrap_or_default();
    rule::validate_device_path(&disk)
        .map_err(|rule| Error::input(format!("{disk:?} is not a disk")).hint(rule))?;
    if names.len() > 1 && !interactive {
        report::print_message(&format!(
            "guessed: the metadata of {name} are on {disk}, its smallest empty disk"
        ));
    }
    Ok(disk)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::disk::DiscoveredDisk;
    use crate::fact::network::InterfaceAddress;
    use crate::fact::network_location::NetworkLocation;
    use crate::survey::discover::DiscoveredMachine;
    use crate::workflow::new_inventory::parse_ssh_destination;

    /// Builds a machine with the addresses `10.0.0.<last_octet>` and `10.1.0.<last_octet>`. Each
    /// disk is a path, a size and its contents.
    fn discovered_host(
        host_arg: &str,
        name: &str,
        last_octet: u8,
        disks: &[(&str, u64, &str)],
    ) -> DiscoveredHost {
        let address = |interface: &str, net: u8| InterfaceAddress {
            interface: interface.to_owned(),
            address: Ipv4Addr::new(10, net, 0, last_octet),
            prefix: 24,
        };
        let disk = |(path, size, holds): &(&str, u64, &str)| InspectedDisk {
            disk: DiscoveredDisk {
                path: (*path).to_owned(),
                id: None,
                size: *size,
                model: String::new(),
                origin: Default::default(),
            },
            usage: if holds.is_empty() { Vec::new() } else { vec![(*holds).to_owned()] },
        };

        DiscoveredHost {
            host_arg: host_arg.to_owned(),
            ssh: parse_ssh_destination(host_arg).unwrap(),
            machine: DiscoveredMachine {
                hostname: name.to_owned(),
                os: Default::default(),
                packages: Default::default(),
                addresses: vec![address("eth0", 0), address("eth1", 1)],
                place: NetworkLocation {
                    ssh_address: Some(Ipv4Addr::new(10, 1, 0, last_octet)),
                    ..NetworkLocation::default()
                },
                disks: disks.iter().map(disk).collect(),
            },
        }
    }

    fn parse_init_args(command_line: &str) -> InventoryInitArgs {
        let command = <InventoryInitArgs as clap::Args>::augment_args(
            clap::Command::new("init").no_binary_name(true),
        );
        clap::FromArgMatches::from_arg_matches(
            &command.get_matches_from(command_line.split_whitespace()),
        )
        .unwrap()
    }

    fn joined_names(all: &[AssignedHost]) -> String {
        all.iter().map(|one| one.name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn vip_prefix_comes_from_the_masters_network() {
        let hosts = [
            discovered_host("10.1.0.11", "a", 11, &[]),
            discovered_host("10.1.0.12", "b", 12, &[]),
        ];
        let masters = |words: &str| {
            assign_roles(&parse_init_args(words), &hosts, false)
                .unwrap()
                .into_iter()
                .next()
                .unwrap()
        };

        for (words, vip, expected) in [
            ("x", [10, 0, 0, 9], Some(24)),
            ("x", [10, 1, 0, 9], Some(24)),
            ("x", [10, 2, 0, 9], None),
            ("x --masters a=10.0.0.11,b=10.0.0.12", [10, 1, 0, 9], None),
        ] {
            assert_eq!(
                vip_prefix_length(&masters(words), vip.into()).ok(),
                expected,
                "{words} {vip:?}"
            );
        }

        let mut hosts = hosts;
        hosts
            .iter_mut()
            .flat_map(|host| &mut host.machine.addresses)
            .for_each(|address| address.prefix = 32);

        let masters =
            assign_roles(&parse_init_args("x"), &hosts, false).unwrap().into_iter().next().unwrap();
        assert_eq!(
            vip_prefix_length(&masters, [10, 2, 0, 9].into()).ok(),
            Some(32),
            "addresses without a network"
        );
    }

    #[test]
    fn duplicate_and_invalid_host_names_are_rejected() {
        let check = |names: [&str; 2]| {
            let hosts = [
                discovered_host("10.1.0.11", names[0], 11, &[]),
                discovered_host("10.1.0.12", names[1], 12, &[]),
            ];
            check_unique_host_names(hosts.iter().map(|host| (host.name(), host)))
                .map_err(|error| error.to_string())
        };
        assert!(check(["a", "b"]).is_ok());
        assert!(
            check(["debian", "debian"])
                .unwrap_err()
                .contains("the host name of 10.1.0.11 and of 10.1.0.12 is debian")
        );
        assert!(
            check(["a", "localhost.localdomain"])
                .unwrap_err()
                .contains("of 10.1.0.12 is localhost.localdomain")
        );
        assert!(
            check(["a", "10.1.0.12"]).unwrap_err().contains("hostnamectl"),
            "an address is no name"
        );
    }

    #[test]
    fn typed_name_is_used_except_for_masters() {
        let hosts = [
            discovered_host("server1", "a", 11, &[]),
            discovered_host("server2", "b", 12, &[]),
            discovered_host("ops@server3:22", "c", 13, &[]),
            discovered_host("10.1.0.14", "d", 14, &[]),
        ];
        let all = assign_roles(&parse_init_args("x"), &hosts, false).unwrap();
        assert_eq!(all.each_ref().map(|all| joined_names(all)), ["a b", "server3 d", ""]);

        let all =
            assign_roles(&parse_init_args("x --chunkservers store=10.0.0.14,c"), &hosts, false)
                .unwrap();
        assert_eq!(joined_names(&all[1]), "store c");

        let member =
            build_member(&all[1][0], [10, 1, 0, 9].into(), true, &mut BTreeMap::new()).unwrap();
        assert_eq!(
            (member.address, member.extra_keys),
            (Some([10, 0, 0, 14].into()), vec!["ssh: {host: 10.1.0.14}".to_owned()])
        );
    }

    #[test]
    fn without_a_terminal_the_first_two_are_masters_and_empty_disks_are_used() {
        let system = ("/dev/sda", 9, "in use: /");
        let hosts = [
            discovered_host(
                "10.1.0.11",
                "a",
                11,
                &[system, ("/dev/sdc", 8, ""), ("/dev/sdb", 5, "")],
            ),
            discovered_host("10.1.0.12", "b", 12, &[system, ("/dev/sdb", 5, "")]),
            discovered_host(
                "10.1.0.13",
                "c",
                13,
                &[system, ("/dev/sdb", 5, ""), ("/dev/sdc", 5, "")],
            ),
            discovered_host("10.1.0.14", "d", 14, &[system]),
        ];

        let roles = |words: &str| assign_roles(&parse_init_args(words), &hosts, false);
        let found = |words: &str| roles(words).unwrap().each_ref().map(|all| joined_names(all));
        assert_eq!(found("x"), ["a b", "c d", ""]);
        assert_eq!(found("x --masters c,10.1.0.11 --clients d"), ["c a", "b c a", "d"]);
        assert_eq!(found("x --clients d --chunkservers c"), ["a b", "c", "d"]);
        assert!(roles("x --masters a,z").is_err());
        assert_eq!(
            choose_metadata_disk(&hosts[0], &parse_init_args("x"), false).unwrap(),
            "/dev/sdb"
        );
        assert!(choose_metadata_disk(&hosts[3], &parse_init_args("x"), false).is_err());

        let [_, chunkservers, _] = roles("x").unwrap();
        assert_eq!(
            build_member(&chunkservers[0], [10, 1, 0, 9].into(), true, &mut BTreeMap::new())
                .unwrap()
                .extra_keys,
            ["disks: [{path: /mnt/mfs1, device: /dev/sdb}, {path: /mnt/mfs2, device: /dev/sdc}]"]
        );
    }

    #[test]
    fn a_master_never_stores_chunks_on_its_metadata_disk() {
        let host = discovered_host(
            "10.1.0.11",
            "a",
            11,
            &[("/dev/sda", 9, "in use: /"), ("/dev/sdc", 8, ""), ("/dev/sdb", 5, "")],
        );
        let keys = |metadata_disk: &str| {
            let mut member = StarterNode::new("a", [10, 1, 0, 11].into());
            add_chunkserver_role(&mut member, &host, metadata_disk);
            assert_eq!(member.roles.len(), 3);
            member.extra_keys
        };
        assert_eq!(keys("/dev/sdb"), ["disks: [{path: /mnt/mfs1, device: /dev/sdc}]"]);
        assert!(keys("/dev/disk/by-path/unknown").is_empty());
    }
}

//! An inventory from the machines themselves: logs in, looks, shows, asks what cannot be seen.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, IsTerminal};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use serde_json::json;

use super::address::{self, Reason, is_near};
use super::flags::{self, Args, Named};
use crate::context::Context;
use crate::error::{Error, Result};
use crate::fact::arp::ArpProbeRequest;
use crate::fact::network::Address;
use crate::health::gate::CheckName;
use crate::health::vip_conflict::VipUsage;
use crate::inventory::model::Ssh;
use crate::inventory::rule;
use crate::inventory::starter::{Member, Starter};
use crate::inventory::suggest::listed;
use crate::report;
use crate::report::format::{bytes, clean};
use crate::report::table::{self, plain};
use crate::survey::discover::{Found, Machine, look};
use crate::workflow::change::acceptable;
use crate::workflow::copies::refuse;
use crate::workflow::new_inventory::{each, ways};
use crate::workflow::vip_probe::run_probe;

/// A machine, as it was named and as it was found.
struct Host {
    asked: String,
    ssh: Ssh,
    machine: Machine,
}

/// A machine with its part in the cluster.
struct Chosen<'h> {
    host: &'h Host,
    name: String,
    /// Its address, when written.
    address: Option<Ipv4Addr>,
}

impl Host {
    /// The name that was typed, else what the machine calls itself.
    fn name(&self) -> &str {
        self.ssh.host.as_deref().filter(|host| is_name(host)).unwrap_or(&self.machine.hostname)
    }

    fn is(&self, name: &str) -> bool {
        let host = self.ssh.host.as_deref();
        self.machine.hostname == name || self.asked == name || host == Some(name) || self.machine.hostname.split('.').next() == Some(name)
    }

    /// Disks with nothing on them, the smallest first.
    fn empty(&self) -> Vec<&Found> {
        let mut all: Vec<&Found> = self.machine.disks.iter().filter(|d| d.holds.is_empty()).collect();
        all.sort_by_key(|d| d.disk.size);
        all
    }
}

fn is_name(text: &str) -> bool {
    text.parse::<IpAddr>().is_err() && rule::node_name(text).is_ok()
}

/// Looks at the machines and makes of them what a new inventory is written from.
pub fn starter(context: &Context, args: &Args) -> Result<Starter> {
    let accepted = acceptable(&args.accept, &[CheckName::VirtualIp])?;
    let hosts = each(context, &args.machines, |asked, ssh, node, transport| {
        Ok(Host { asked: asked.to_owned(), ssh: ssh.clone(), machine: look(node, transport)? })
    })?;
    show(context, &hosts);
    named_apart(hosts.iter().map(|host| (host.name(), host)))?;
    let person = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
    let [masters, chunkservers, clients] = roles(args, &hosts, person)?;
    named_apart(masters.iter().map(|master| (master.name.as_str(), master.host)))?;
    let vip = match args.vip {
        Some(vip) => vip,
        None => {
            let own = address::choose(&masters[0].host.machine, masters[0].address, None)?.0;
            let network = Ipv4Net::new(own.address, own.prefix).map(|network| network.trunc().to_string()).unwrap_or_default();
            let question = format!("Virtual IP, a free address of {network}");
            let text = ask(person, &question, "")?.ok_or_else(|| {
                Error::input(format!("the virtual IP is missing: {question}; it moves with the active master")).hint("add --vip ADDRESS")
            })?;
            text.parse().map_err(|_| Error::input(format!("{text:?} is not an IPv4 address")))?
        }
    };
    let prefix = prefix(&masters, vip)?;
    refuse(&probe_vip(context, &masters, vip)?.to_answer(vip, "inventory init"), &accepted)?;
    let mut guessed = BTreeMap::new();
    let mut members =
        |all: &[Chosen], chunks: bool| all.iter().map(|one| member(one, vip, chunks, &mut guessed)).collect::<Result<Vec<_>>>();
    let (mut masters_found, chunkservers, clients) = (members(&masters, false)?, members(&chunkservers, true)?, members(&clients, false)?);
    for (member, master) in masters_found.iter_mut().zip(&masters) {
        member.more.extend(metadata_disk(master.host, args, person)?);
    }
    for (reason, all) in guessed.iter().filter_map(|(reason, all)| Some((reason.text()?, all))) {
        report::say(&format!("guessed: {}, {reason}", all.join(", ")));
    }
    Ok(Starter {
        name: args.name.clone().unwrap_or_else(|| "mfs".to_owned()),
        vip: Some(vip),
        prefix,
        user: None,
        disk: args.disk.clone(),
        masters: masters_found,
        chunkservers,
        clients,
    })
}

/// Probes the virtual IP from both masters.
fn probe_vip(context: &Context, masters: &[Chosen], vip: Ipv4Addr) -> Result<VipUsage> {
    let own_address = |master: &Chosen| Ok(address::choose(&master.host.machine, master.address, Some(vip))?.0.address);
    let addresses = masters.iter().map(own_address).collect::<Result<Vec<_>>>()?;
    let mut requests = BTreeMap::new();
    for ((master, own), peer) in masters.iter().zip(&addresses).zip(addresses.iter().rev()) {
        requests.insert(master.host.asked.clone(), ArpProbeRequest { interface: own.to_string(), vip, peer: *peer });
    }
    let machines: Vec<String> = requests.keys().cloned().collect();
    let probes = each(context, &machines, |asked, _, _, transport| Ok((asked.to_owned(), run_probe(asked, transport, &requests[asked]))))?;
    Ok(VipUsage::from_probes(&probes.into_iter().collect()))
}

/// New machines and copies of one have the same name. Roles are given by name, and the masters need theirs.
fn named_apart<'h>(hosts: impl Iterator<Item = (&'h str, &'h Host)>) -> Result<()> {
    let mut named: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, host) in hosts {
        named.entry(name).or_default().push(&host.asked);
    }
    let is_none = |name: &str| name.starts_with("localhost") || !is_name(name);
    let Some((name, machines)) = named.iter().find(|(name, machines)| machines.len() > 1 || is_none(name)) else {
        return Ok(());
    };
    Err(Error::input(format!("the host name of {} is {name}: each machine needs its own", machines.join(" and of ")))
        .hint("run `hostnamectl set-hostname NAME` there, then this command again; a machine with several addresses is named only once"))
}

/// The length of the prefix of the virtual IP, which both masters must be able to have.
fn prefix(masters: &[Chosen], vip: Ipv4Addr) -> Result<u8> {
    let mut prefix = 32;
    for Chosen { host, name, address } in masters {
        let own = address::choose(&host.machine, *address, Some(vip))?.0;
        // An address without a network, as many hosting companies give them: others are reached through a router.
        if own.prefix < 31 && !is_near(own, vip) {
            return Err(Error::input(format!("the virtual IP {vip} is not in the network of {name}, {}/{}", own.address, own.prefix))
                .hint("choose a free address of the network that both masters are in; --masters NAME=ADDRESS says which one"));
        }
        prefix = prefix.min(own.prefix);
    }
    if prefix < 31 {
        return Ok(prefix);
    }
    report::say(&format!("guessed: {vip}/32, as the masters' addresses have no network; your provider must let it move between them"));
    Ok(32)
}

/// Shows what was found: for people on standard error, for programs on standard output.
fn show(context: &Context, hosts: &[Host]) {
    if context.json() {
        let disk = |d: &Found| json!({ "device": d.disk.lasting(), "bytes": d.disk.size, "model": d.disk.model, "holds": d.holds });
        let address = |a: &Address| json!({ "interface": a.interface, "address": a.address, "prefix": a.prefix });
        let host = |Host { asked, machine, .. }: &Host| {
            let addresses: Vec<_> = machine.addresses.iter().map(address).collect();
            let disks: Vec<_> = machine.disks.iter().map(disk).collect();
            json!({ "machine": asked, "hostname": machine.hostname, "system": machine.system, "addresses": addresses, "disks": disks })
        };
        return report::json(&json!({ "machines": hosts.iter().map(host).collect::<Vec<_>>() }));
    }
    let mut rows = Vec::new();
    for Host { machine, .. } in hosts {
        rows.push([clean(&machine.hostname), clean(&machine.system), String::new(), clean(&address::all(machine))].map(plain).to_vec());
        for found in &machine.disks {
            let holds = if found.holds.is_empty() { "empty".to_owned() } else { clean(&found.holds.join("; ")) };
            rows.push([String::new(), clean(found.disk.lasting()), bytes(found.disk.size), holds].map(plain).to_vec());
        }
    }
    report::say(table::render("Machines", &["name", "system, disks", "size", "addresses, what is on it"], &rows, false).trim_end());
    let inner = |host: &Host| -> Vec<String> {
        let inner = host.machine.addresses.iter().filter(|a| host.machine.place.inner.contains(&a.interface));
        inner.map(|a| format!("{} ({})", a.address, a.interface)).collect()
    };
    let inner: BTreeSet<String> = hosts.iter().flat_map(inner).collect();
    if !inner.is_empty() {
        let inner: Vec<&str> = inner.iter().map(String::as_str).collect();
        report::say(&format!(
            "left out: {}; only containers and virtual machines of the same machine are in these networks",
            listed(&inner)
        ));
    }
}

/// Masters, chunkservers and clients. The flags' words first, then a person's, else: the first two are masters, the others chunkservers.
fn roles<'h>(args: &Args, hosts: &'h [Host], person: bool) -> Result<[Vec<Chosen<'h>>; 3]> {
    let find = |Named { name, address }: &Named| {
        let known: Vec<&str> = hosts.iter().map(Host::name).collect();
        let has = |host: &&Host| address.is_some_and(|address| host.machine.addresses.iter().any(|own| own.address == address));
        let found = hosts.iter().find(|host| host.is(name)).or_else(|| hosts.iter().find(has));
        found.ok_or_else(|| {
            Error::input(format!("{name:?} is not one of the machines examined")).hint(format!("they are {}", listed(&known)))
        })
    };
    let mut left: Vec<&Host> = hosts.iter().collect();
    let mut take = |flag: &[Named], question: &str, usual: usize| -> Result<Vec<Chosen<'h>>> {
        let named: Vec<Named> = match flag {
            [] if left.is_empty() => Vec::new(),
            [] => {
                let usual: Vec<&str> = left.iter().take(usual).map(|host| host.name()).collect();
                let text = ask(person, question, &usual.join(","))?.unwrap_or_default();
                let words = text.split(',').map(str::trim).filter(|w| !w.is_empty() && *w != "none");
                words.map(|word| flags::named(word).map_err(Error::input)).collect::<Result<_>>()?
            }
            flag => flag.to_vec(),
        };
        let chosen = |one: &Named| {
            let host = find(one)?;
            let name = if is_name(&one.name) { one.name.as_str() } else { host.name() };
            Ok(Chosen { host, name: name.to_owned(), address: one.address })
        };
        let found = named.iter().map(chosen).collect::<Result<Vec<_>>>()?;
        left.retain(|host| !found.iter().any(|one| std::ptr::eq(one.host, *host)));
        Ok(found)
    };
    let mut masters = take(&args.masters, "The two masters", 2)?;
    if args.masters.is_empty() && !person {
        report::say("guessed: the first two machines are the masters; see --masters");
    }
    for Chosen { host, name, .. } in &mut masters {
        let own = &host.machine.hostname;
        if name != own {
            report::say(&format!("{name} is called {own}, as `uname -n` says there: DRBD needs that name of a master"));
            name.clone_from(own);
        }
    }
    // Who names the clients leaves the others to be chunkservers.
    let clients = if args.clients.is_empty() { Vec::new() } else { take(&args.clients, "", 0)? };
    let chunkservers = take(&args.chunkservers, "Chunkservers", usize::MAX)?;
    let clients = if clients.is_empty() { take(&[], "Clients", 0)? } else { clients };
    if masters.len() != 2 {
        return Err(Error::input(format!("{} of two masters", masters.len())).hint("name two machines: --masters a,b"));
    }
    Ok([masters, chunkservers, clients])
}

/// A machine with its address, and how it is reached where that differs.
fn member(chosen: &Chosen, vip: Ipv4Addr, chunks: bool, guessed: &mut BTreeMap<Reason, Vec<String>>) -> Result<Member> {
    let Chosen { host, name, address } = chosen;
    let (own, reason) = address::choose(&host.machine, *address, Some(vip))?;
    guessed.entry(reason).or_default().push(format!("{name} is {}", own.address));
    let mut member = Member::new(name, own.address);
    let ways = ways(&host.ssh, Some(own.address));
    if !ways.is_empty() {
        member.more.push(format!("ssh: {{{}}}", ways.join(", ")));
    }
    let empty = if chunks { host.empty() } else { Vec::new() };
    if !empty.is_empty() {
        let disk = |(at, found): (usize, &&Found)| format!("{{path: /mnt/mfs{}, device: {}}}", at + 1, found.disk.lasting());
        let disks: Vec<String> = empty.iter().enumerate().map(disk).collect();
        member.more.push(format!("disks: [{}]", disks.join(", ")));
    }
    Ok(member)
}

/// The key for a master's disk, where not one flag names it for both.
fn metadata_disk(host: &Host, args: &Args, person: bool) -> Result<Option<String>> {
    if args.disk.is_some() {
        return Ok(None);
    }
    let empty = host.empty();
    let names: Vec<&str> = empty.iter().map(|d| d.disk.lasting()).collect();
    let name = &host.machine.hostname;
    let Some(first) = names.first() else {
        return Err(Error::input(format!("{name} has no empty disk for the metadata"))
            .node(name)
            .hint("add a disk, or name one with --disk; for a cluster that runs already, use `mfsctl adopt`"));
    };
    let question = format!("Disk of {name} for the metadata ({})", names.join(", "));
    let disk = ask(person && names.len() > 1, &question, first)?.unwrap_or_default();
    rule::device(&disk).map_err(|rule| Error::input(format!("{disk:?} is not a disk")).hint(rule))?;
    if names.len() > 1 && !person {
        report::say(&format!("guessed: the metadata of {name} are on {disk}, its smallest empty disk"));
    }
    Ok(Some(format!("storage: {{disk: {disk}}}")))
}

/// A person's answer, or the usual one when it is empty or nobody is there; `None` when there is none either.
fn ask(person: bool, question: &str, usual: &str) -> Result<Option<String>> {
    let mut line = String::new();
    if person {
        report::say(&format!("{question} [{}]:", if usual.is_empty() { "none" } else { usual }));
        std::io::stdin().lock().read_line(&mut line).map_err(|e| Error::failed(format!("cannot read the answer: {e}")))?;
    }
    let answer = if line.trim().is_empty() { usual } else { line.trim() };
    Ok((!answer.is_empty()).then(|| answer.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::disk::Disk;
    use crate::fact::place::Place;
    use crate::workflow::new_inventory::reach;

    fn host(asked: &str, name: &str, last: u8, disks: &[(&str, u64, &str)]) -> Host {
        let address =
            |interface: &str, net: u8| Address { interface: interface.to_owned(), address: Ipv4Addr::new(10, net, 0, last), prefix: 24 };
        let disk = |(path, size, holds): &(&str, u64, &str)| Found {
            disk: Disk { path: (*path).to_owned(), id: None, size: *size, model: String::new(), origin: Default::default() },
            holds: if holds.is_empty() { Vec::new() } else { vec![(*holds).to_owned()] },
        };
        Host {
            asked: asked.to_owned(),
            ssh: reach(asked).unwrap(),
            machine: Machine {
                hostname: name.to_owned(),
                system: "Debian".to_owned(),
                addresses: vec![address("eth0", 0), address("eth1", 1)],
                place: Place { reached: Some(Ipv4Addr::new(10, 1, 0, last)), ..Place::default() },
                disks: disks.iter().map(disk).collect(),
            },
        }
    }

    fn args(words: &str) -> Args {
        let command = <Args as clap::Args>::augment_args(clap::Command::new("init").no_binary_name(true));
        clap::FromArgMatches::from_arg_matches(&command.get_matches_from(words.split_whitespace())).unwrap()
    }

    fn names(all: &[Chosen]) -> String {
        all.iter().map(|one| one.name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_masters_say_the_network_of_the_virtual_ip() {
        let hosts = [host("10.1.0.11", "a", 11, &[]), host("10.1.0.12", "b", 12, &[])];
        let masters = |words: &str| roles(&args(words), &hosts, false).unwrap().into_iter().next().unwrap();
        for (words, vip, wanted) in [
            ("x", [10, 0, 0, 9], Some(24)),
            ("x", [10, 1, 0, 9], Some(24)),
            ("x", [10, 2, 0, 9], None),
            ("x --masters a=10.0.0.11,b=10.0.0.12", [10, 1, 0, 9], None),
        ] {
            assert_eq!(prefix(&masters(words), vip.into()).ok(), wanted, "{words} {vip:?}");
        }
        let mut hosts = hosts;
        hosts.iter_mut().flat_map(|host| &mut host.machine.addresses).for_each(|address| address.prefix = 32);
        let masters = roles(&args("x"), &hosts, false).unwrap().into_iter().next().unwrap();
        assert_eq!(prefix(&masters, [10, 2, 0, 9].into()).ok(), Some(32), "addresses without a network");
    }

    #[test]
    fn machines_with_one_name_are_told_apart_first() {
        let told = |names: [&str; 2]| {
            let hosts = [host("10.1.0.11", names[0], 11, &[]), host("10.1.0.12", names[1], 12, &[])];
            named_apart(hosts.iter().map(|host| (host.name(), host))).map_err(|error| error.to_string())
        };
        assert!(told(["a", "b"]).is_ok());
        assert!(told(["debian", "debian"]).unwrap_err().contains("the host name of 10.1.0.11 and of 10.1.0.12 is debian"));
        assert!(told(["a", "localhost.localdomain"]).unwrap_err().contains("of 10.1.0.12 is localhost.localdomain"));
        assert!(told(["a", "10.1.0.12"]).unwrap_err().contains("hostnamectl"), "an address is no name");
    }

    #[test]
    fn a_typed_name_counts_but_for_masters() {
        let hosts = [
            host("server1", "a", 11, &[]),
            host("server2", "b", 12, &[]),
            host("ops@server3:22", "c", 13, &[]),
            host("10.1.0.14", "d", 14, &[]),
        ];
        let all = roles(&args("x"), &hosts, false).unwrap();
        assert_eq!(all.each_ref().map(|all| names(all)), ["a b", "server3 d", ""]);
        let all = roles(&args("x --chunkservers store=10.0.0.14,c"), &hosts, false).unwrap();
        assert_eq!(names(&all[1]), "store c");
        let member = member(&all[1][0], [10, 1, 0, 9].into(), true, &mut BTreeMap::new()).unwrap();
        assert_eq!((member.address, member.more), (Some([10, 0, 0, 14].into()), vec!["ssh: {host: 10.1.0.14}".to_owned()]));
    }

    #[test]
    fn without_a_person_the_first_two_are_masters_and_empty_disks_are_taken() {
        let system = ("/dev/sda", 9, "in use: /");
        let hosts = [
            host("10.1.0.11", "a", 11, &[system, ("/dev/sdc", 8, ""), ("/dev/sdb", 5, "")]),
            host("10.1.0.12", "b", 12, &[system, ("/dev/sdb", 5, "")]),
            host("10.1.0.13", "c", 13, &[system, ("/dev/sdb", 5, ""), ("/dev/sdc", 5, "")]),
            host("10.1.0.14", "d", 14, &[system]),
        ];
        let roles = |words: &str| roles(&args(words), &hosts, false);
        let found = |words: &str| roles(words).unwrap().each_ref().map(|all| names(all));
        assert_eq!(found("x"), ["a b", "c d", ""]);
        assert_eq!(found("x --masters c,10.1.0.11 --clients d"), ["c a", "b", "d"]);
        assert!(roles("x --masters a,z").is_err());
        assert_eq!(metadata_disk(&hosts[0], &args("x"), false).unwrap().unwrap(), "storage: {disk: /dev/sdb}");
        assert!(metadata_disk(&hosts[3], &args("x"), false).is_err());
        let [_, chunkservers, _] = roles("x").unwrap();
        assert_eq!(
            member(&chunkservers[0], [10, 1, 0, 9].into(), true, &mut BTreeMap::new()).unwrap().more,
            ["disks: [{path: /mnt/mfs1, device: /dev/sdb}, {path: /mnt/mfs2, device: /dev/sdc}]"]
        );
    }
}

//! An inventory from a file of another program that lists machines, and what that file does not tell.

use std::collections::BTreeSet;
use std::path::Path;

use super::flags::{Args, Named};
use crate::context::inventory_error;
use crate::error::{Error, Result};
use crate::inventory::foreign::{self, Machine};
use crate::inventory::model::{Role, Ssh};
use crate::inventory::parse_text;
use crate::inventory::starter::{Member, Starter};
use crate::inventory::suggest::listed;
use crate::inventory::workstation::read_text;
use crate::report;
use crate::workflow::new_inventory::ways;

/// What /etc/hosts calls the virtual IP.
const MASTER: &str = "mfsmaster";

pub fn starter(args: &Args, file: &Path) -> Result<Starter> {
    let text = read_text(file).map_err(|diagnostic| inventory_error(&[*diagnostic]))?;
    let show = file.display();
    let takes = "--from takes an inventory of Ansible, a hosts file, or a list of addresses";
    let foreign = foreign::recognise(&text).ok_or_else(|| match parse_text(&show.to_string(), &text) {
        // A tab or the like keeps a good list from being one.
        Err(errors) if errors.iter().any(|error| error.is_syntax_error) => inventory_error(&errors),
        _ => Error::input(format!("{show} is no list of machines that mfsctl knows")).hint(takes),
    })?;
    if foreign.machines.is_empty() {
        return Err(Error::input(format!("{show} is {}, which lists no machines", foreign.what)).hint(takes));
    }
    let (virtuals, mut machines): (Vec<Machine>, _) = foreign.machines.into_iter().partition(|machine| machine.name == MASTER);
    report::say(&format!("{show} is {}: {} machines", foreign.what, machines.len()));
    roles(args, &mut machines)?;
    unread(&machines);
    let shared = machines.first().and_then(|first| first.ssh.user.clone());
    let user = shared.filter(|user| machines.iter().all(|machine| machine.ssh.user.as_ref() == Some(user)));
    let members = |is_one: fn(&BTreeSet<Role>) -> bool| -> Vec<Member> {
        machines.iter().filter(|machine| is_one(&machine.roles)).map(|machine| member(machine, user.is_some())).collect()
    };
    Ok(Starter {
        name: args.name.clone().unwrap_or_else(|| "mfs".to_owned()),
        vip: args.vip.or_else(|| virtuals.first()?.address),
        prefix: 24,
        disk: args.disk.clone(),
        masters: members(|roles| roles.contains(&Role::Master)),
        chunkservers: members(|roles| !roles.contains(&Role::Master) && (roles.len() > 1 || !roles.contains(&Role::Client))),
        clients: members(|roles| roles.len() == 1 && roles.contains(&Role::Client)),
        user,
    })
}

/// Gives each machine its roles: the flags' first, then those of its groups; where no group tells any, the first two are masters and the
/// others chunkservers. Machines without one are not the cluster's.
fn roles(args: &Args, machines: &mut Vec<Machine>) -> Result<()> {
    let is_told = machines.iter().any(|machine| !machine.roles.is_empty());
    for (role, named) in [(Role::Master, &args.masters), (Role::Chunkserver, &args.chunkservers), (Role::Client, &args.clients)] {
        if !named.is_empty() {
            for machine in machines.iter_mut() {
                machine.roles.remove(&role);
            }
        }
        for Named { name, address } in named {
            let known: Vec<String> = machines.iter().map(|machine| machine.name.clone()).collect();
            let is_it = |machine: &&mut Machine| machine.name == *name || machine.address.is_some_and(|own| own.to_string() == *name);
            let machine = machines.iter_mut().find(is_it).ok_or_else(|| {
                let known: Vec<&str> = known.iter().map(String::as_str).collect();
                Error::input(format!("{name:?} is not one of the machines in the file")).hint(format!("they are {}", listed(&known)))
            })?;
            machine.address = address.or(machine.address);
            machine.roles.insert(role);
        }
    }
    if !is_told {
        let (masters, guess) = match args.masters.is_empty() {
            true => (2, "the first two machines are masters, and the others chunkservers; see --masters"),
            false => (0, "the machines that no option names are chunkservers"),
        };
        let free = machines.iter_mut().filter(|machine| machine.roles.is_empty()).enumerate();
        for (at, machine) in free {
            machine.roles.insert(if at < masters { Role::Master } else { Role::Chunkserver });
        }
        report::say(&format!("guessed: the file tells no roles, so {guess}"));
    }
    let others: Vec<&str> = machines.iter().filter(|machine| machine.roles.is_empty()).map(|machine| machine.name.as_str()).collect();
    if !others.is_empty() {
        let others = listed(&others);
        report::say(&format!("left out: {others}; no group of theirs is named after masters, chunkservers, metaloggers or clients"));
    }
    machines.retain(|machine| !machine.roles.is_empty());
    Ok(())
}

/// Says which words of the file have no counterpart, and which names it does not have.
fn unread(machines: &[Machine]) {
    let left: BTreeSet<&str> = machines.iter().flat_map(|machine| &machine.left).map(String::as_str).collect();
    if !left.is_empty() {
        let left: Vec<&str> = left.into_iter().collect();
        report::say(&format!("left out: {}; `mfsctl docs ssh` has the keys for passwords and jump hosts", listed(&left)));
    }
    let made = |machine: &&Machine| machine.name.starts_with("node-") && machine.address.is_some();
    let made: Vec<&str> = machines.iter().filter(made).map(|machine| machine.name.as_str()).collect();
    if !made.is_empty() {
        report::say(&format!("made up: the names {}; a master's must be what `uname -n` says on it", listed(&made)));
    }
}

fn member(machine: &Machine, has_shared_user: bool) -> Member {
    let mut ssh: Ssh = machine.ssh.clone();
    ssh.user = ssh.user.filter(|_| !has_shared_user);
    let mut keys = ways(&ssh, machine.address);
    keys.extend(ssh.identities.first().map(|path| format!("identity: {:?}", path.display().to_string())));
    let mut roles = machine.roles.clone();
    if roles.contains(&Role::Master) {
        roles.insert(Role::Metalogger);
    }
    let more = if keys.is_empty() { Vec::new() } else { vec![format!("ssh: {{{}}}", keys.join(", "))] };
    Member { name: machine.name.clone(), address: machine.address, roles, more }
}

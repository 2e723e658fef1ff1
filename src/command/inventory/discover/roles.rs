//! Decides which machines are masters, chunkservers and clients. The entry point is
//! [`assign_roles`].

use super::host::{AssignedHost, DiscoveredHost, is_valid_node_name};
use crate::command::inventory::MASTERS_STORE_CHUNKS_NOTE;
use crate::command::inventory::flags::{self, InventoryInitArgs, MachineArg};
use crate::error::{Error, Result};
use crate::inventory::suggest::format_word_list;
use crate::report;
use crate::workflow::prompt::prompt_with_default;

/// Assigns the machines to roles, and returns the masters, the chunkservers and the clients.
///
/// The flags take precedence, then the operator's replies to prompts. By default the first two
/// machines are masters and the others are chunkservers. If that leaves only one chunkserver, the
/// masters are chunkservers too.
pub fn assign_roles<'h>(
    args: &InventoryInitArgs,
    hosts: &'h [DiscoveredHost],
    interactive: bool,
) -> Result<[Vec<AssignedHost<'h>>; 3]> {
    let mut pool = HostPool { hosts, unassigned: hosts.iter().collect(), interactive };

    let mut masters = pool.take(&args.masters, "The two masters", 2, &[])?;
    if args.masters.is_empty() && !interactive {
        report::print_message("guessed: the first two machines are the masters; see --masters");
    }
    rename_masters_to_host_names(&mut masters);

    // If the flags name the clients, the remaining machines are the default chunkservers.
    let clients =
        if args.clients.is_empty() { Vec::new() } else { pool.take(&args.clients, "", 0, &[])? };
    let chunkservers = pool.take(&args.chunkservers, "Chunkservers", usize::MAX, &masters)?;
    let clients = if clients.is_empty() { pool.take(&[], "Clients", 0, &[])? } else { clients };
    if masters.len() != 2 {
        return Err(Error::input(format!("two masters are needed, not {}", masters.len()))
            .hint("name two machines: --masters a,b"));
    }
    Ok([masters, chunkservers, clients])
}

/// Gives each master the host name of its machine, as DRBD requires.
fn rename_masters_to_host_names(masters: &mut [AssignedHost]) {
    for AssignedHost { host, name, .. } in masters {
        let candidate = &host.machine.hostname;
        if name != candidate {
            report::print_message(&format!(
                "{name} is named {candidate} in the inventory: DRBD requires a master's name to \
                 match `uname -n`"
            ));
            name.clone_from(candidate);
        }
    }
}

/// The examined machines, and those among them that have no role yet.
struct HostPool<'h> {
    hosts: &'h [DiscoveredHost],
    unassigned: Vec<&'h DiscoveredHost>,
    interactive: bool,
}

impl<'h> HostPool<'h> {
    /// Takes the machines for one role: those in `flag`, or else those that the operator names. The
    /// prompt proposes the first `default_count` unassigned machines.
    fn take(
        &mut self,
        flag: &[MachineArg],
        prompt: &str,
        default_count: usize,
        companions: &[AssignedHost],
    ) -> Result<Vec<AssignedHost<'h>>> {
        let named: Vec<MachineArg> = match flag {
            [] if self.unassigned.is_empty() => Vec::new(),
            [] => self.prompt_for_machines(prompt, default_count, companions)?,
            flag => flag.to_vec(),
        };

        let chosen = |named_host: &MachineArg| {
            let host = find_host(self.hosts, named_host)?;
            let name = if is_valid_node_name(&named_host.name) {
                named_host.name.as_str()
            } else {
                host.name()
            };
            Ok(AssignedHost { host, name: name.to_owned(), address: named_host.address })
        };
        let found = named.iter().map(chosen).collect::<Result<Vec<_>>>()?;
        self.unassigned
            .retain(|host| !found.iter().any(|named_host| std::ptr::eq(named_host.host, *host)));
        Ok(found)
    }

    /// Asks the operator which machines get a role.
    fn prompt_for_machines(
        &self,
        prompt: &str,
        default_count: usize,
        companions: &[AssignedHost],
    ) -> Result<Vec<MachineArg>> {
        let mut defaults: Vec<&str> =
            self.unassigned.iter().take(default_count).map(|host| host.name()).collect();
        // The companions are proposed only if a single machine would have the role
        // otherwise.
        if defaults.len() == 1 && !companions.is_empty() {
            defaults.extend(companions.iter().map(|companion| companion.host.name()));
            report::print_message(MASTERS_STORE_CHUNKS_NOTE);
        }

        let text =
            prompt_with_default(self.interactive, prompt, &defaults.join(","))?.unwrap_or_default();
        let words = text.split(',').map(str::trim).filter(|w| !w.is_empty() && *w != "none");
        words.map(|word| flags::parse_machine_arg(word).map_err(Error::input)).collect()
    }
}

/// Finds the machine with the given name, or else with the given address.
fn find_host<'h>(
    hosts: &'h [DiscoveredHost],
    MachineArg { name, address }: &MachineArg,
) -> Result<&'h DiscoveredHost> {
    let known: Vec<&str> = hosts.iter().map(DiscoveredHost::name).collect();
    let has_address = |host: &&DiscoveredHost| {
        address.is_some_and(|address| {
            host.machine.addresses.iter().any(|candidate| candidate.address == address)
        })
    };
    let found = hosts
        .iter()
        .find(|host| host.matches_name(name))
        .or_else(|| hosts.iter().find(has_address));
    found.ok_or_else(|| {
        Error::input(format!("{name:?} is not one of the machines examined"))
            .hint(format!("the machines are {}", format_word_list(&known)))
    })
}

//! `mfsctl inventory init --from FILE`: derives a new inventory from another program's list of
//! machines, and reports what had to be guessed or omitted. The entry point is
//! [`import_inventory`].

use std::collections::BTreeSet;
use std::path::Path;

use super::ansible_hosts::resolve_ansible_hosts;
use super::flags::{InventoryInitArgs, MachineArg};
use super::variable_files::{has_variable_files, import_error, print_unread_ansible_settings};
use crate::context::inventory_error;
use crate::error::{Error, Result};
use crate::inventory::foreign::{
    self, ForeignContent, ImportError, ImportedMachine, MAX_FOREIGN_FILE_MIB, MachineList,
};
use crate::inventory::model::{NodeRole, NodeSshConfig};
use crate::inventory::parse_inventory_text;
use crate::inventory::starter::{DEFAULT_VIP_NAME, PackageChoice, StarterInventory, StarterNode};
use crate::inventory::suggest::format_word_list;
use crate::inventory::workstation::read_inventory_file;
use crate::plural::format_count;
use crate::report;
use crate::workflow::new_inventory::ssh_inventory_entries;

const FORMATS_HINT: &str = "--from takes an Ansible inventory, a hosts file, a table, or a list of \
                            addresses";

/// Reads an Ansible inventory, a hosts file or a list of addresses, and returns the description
/// from which a new inventory is rendered.
pub fn import_inventory(args: &InventoryInitArgs, file: &Path) -> Result<StarterInventory> {
    let (description, MachineList { mut machines, notes }) = read_machine_list(file)?;
    let display_path = file.display();
    if machines.is_empty() {
        let message = format!("{display_path} is {description}, which lists no machines");
        return Err(Error::input(message).hint(FORMATS_HINT));
    }

    let listed_vip = machines
        .iter()
        .position(|machine| is_vip_entry(args, machine))
        .and_then(|index| machines.remove(index).address);
    report::print_message(&format!(
        "{display_path} is {description}: {}",
        format_count(machines.len(), "machine")
    ));

    let vip_note = listed_vip.map(|vip| {
        format!("guessed: {DEFAULT_VIP_NAME} ({vip}) is the virtual IP, not a machine; see --vip")
    });
    notes.iter().chain(&vip_note).for_each(|note| report::print_message(note));
    assign_imported_roles(args, &mut machines)?;
    print_import_notes(&machines);

    let first_user = machines.first().and_then(|first| first.ssh.user.clone());
    let user = first_user
        .filter(|user| machines.iter().all(|machine| machine.ssh.user.as_ref() == Some(user)));
    let members = |has_role: fn(&BTreeSet<NodeRole>) -> bool| -> Vec<StarterNode> {
        machines
            .iter()
            .filter(|machine| has_role(&machine.roles))
            .map(|machine| build_imported_member(machine, user.is_some()))
            .collect()
    };

    let first_master = machines.iter().find(|machine| machine.roles.contains(&NodeRole::Master));
    let prefix =
        args.vip.and_then(|vip| vip.prefix).or(first_master.and_then(|master| master.prefix));

    Ok(StarterInventory {
        name: args.name.clone().unwrap_or_else(|| "mfs".to_owned()),
        vip: args.vip.map(|vip| vip.address).or(listed_vip),
        prefix: prefix.unwrap_or(24),
        disk: args.disk.clone(),
        packages: PackageChoice::default(),
        masters: members(|roles| roles.contains(&NodeRole::Master)),
        chunkservers: members(|roles| {
            !roles.contains(&NodeRole::Master)
                && (roles.len() > 1 || !roles.contains(&NodeRole::Client))
        }),
        clients: members(|roles| roles.len() == 1 && roles.contains(&NodeRole::Client)),
        user,
    })
}

/// Reads a file in any supported format. Returns a description of the format, and the machines.
fn read_machine_list(file: &Path) -> Result<(&'static str, MachineList)> {
    let text = read_inventory_file(file).map_err(|diagnostic| inventory_error(&[*diagnostic]))?;
    if text.len() > MAX_FOREIGN_FILE_MIB << 20 {
        return Err(import_error(
            file,
            ImportError::past_limit(0, &format!("{MAX_FOREIGN_FILE_MIB} MiB")),
        ));
    }

    let display_path = file.display();
    let mut foreign = foreign::recognise_foreign_file(&text).ok_or_else(|| {
        match parse_inventory_text(&display_path.to_string(), &text) {
            // A tab or a similar YAML error can keep an otherwise valid list from being recognised.
            Err(errors) if errors.iter().any(|error| error.is_syntax_error) => {
                inventory_error(&errors)
            }
            _ => Error::input(format!(
                "{display_path} is not a list of machines in a supported format"
            ))
            .hint(FORMATS_HINT),
        }
    })?;

    // A plain list of addresses is also a valid Ansible inventory.
    if matches!(foreign.content, ForeignContent::List(_)) && has_variable_files(file) {
        foreign.content = Some(foreign::ansible::parse_ini(&text))
            .filter(|inventory| inventory.error.is_none())
            .map_or(foreign.content, ForeignContent::Ansible);
    }

    let list = match foreign.content {
        ForeignContent::Ansible(inventory) => {
            print_unread_ansible_settings(file);
            MachineList::from_ansible_hosts(resolve_ansible_hosts(file, &text, inventory)?)
        }
        ForeignContent::List(list) => list,
        ForeignContent::Invalid(error) => return Err(import_error(file, error).hint(FORMATS_HINT)),
        ForeignContent::Nothing => MachineList::default(),
    };
    Ok((foreign.description, list))
}

/// Returns whether an entry is the name of the virtual IP. It is a machine if it has a role, or if
/// `--vip` gives another address.
fn is_vip_entry(args: &InventoryInitArgs, entry: &ImportedMachine) -> bool {
    let Some(address) = entry.address.filter(|_| {
        entry.name.split('.').next() == Some(DEFAULT_VIP_NAME) && entry.roles.is_empty()
    }) else {
        return false;
    };
    let mut named = [&args.masters, &args.chunkservers, &args.clients].into_iter().flatten();
    args.vip.is_none_or(|vip| vip.address == address)
        && !named.any(|flag| flag.name == entry.name || flag.name == address.to_string())
}

/// Assigns roles to the machines, and removes those that get none, because they do not belong to
/// the cluster.
///
/// The flags take precedence over the file's groups. If no group indicates a role, the first two
/// machines become masters and the others chunkservers.
fn assign_imported_roles(
    args: &InventoryInitArgs,
    machines: &mut Vec<ImportedMachine>,
) -> Result<()> {
    let file_has_roles = machines.iter().any(|machine| !machine.roles.is_empty());
    for (role, named) in [
        (NodeRole::Master, &args.masters),
        (NodeRole::Chunkserver, &args.chunkservers),
        (NodeRole::Client, &args.clients),
    ] {
        if !named.is_empty() {
            for machine in machines.iter_mut() {
                machine.roles.remove(&role);
            }
        }
        for MachineArg { name, address } in named {
            let named_address = name.parse().ok();
            let is_named = |machine: &ImportedMachine| {
                machine.name == *name
                    || (named_address.is_some() && machine.address == named_address)
            };
            let index = machines.iter().position(is_named).ok_or_else(|| {
                let known: Vec<&str> =
                    machines.iter().map(|machine| machine.name.as_str()).collect();
                Error::input(format!("{name:?} is not one of the machines in the file"))
                    .hint(format!("the machines are {}", format_word_list(&known)))
            })?;

            let machine = &mut machines[index];
            machine.address = address.or(machine.address);
            machine.roles.insert(role);
        }
    }

    if !file_has_roles {
        let (masters, guess) = match args.masters.is_empty() {
            true => (
                2,
                "the first two machines are masters, and the others chunkservers; see --masters",
            ),
            false => (0, "the machines that no option names are chunkservers"),
        };
        let unassigned = machines.iter_mut().filter(|machine| machine.roles.is_empty()).enumerate();
        for (index, machine) in unassigned {
            machine.roles.insert(if index < masters {
                NodeRole::Master
            } else {
                NodeRole::Chunkserver
            });
        }

        report::print_message(&format!("guessed: the file specifies no roles, so {guess}"));
        let chunkservers = machines
            .iter()
            .filter(|machine| machine.roles.contains(&NodeRole::Chunkserver))
            .count();
        if args.chunkservers.is_empty() && chunkservers == 1 {
            for master in
                machines.iter_mut().filter(|machine| machine.roles.contains(&NodeRole::Master))
            {
                master.roles.insert(NodeRole::Chunkserver);
            }
            report::print_message(super::MASTERS_STORE_CHUNKS_NOTE);
        }
    }

    let omitted: Vec<&str> = machines
        .iter()
        .filter(|machine| machine.roles.is_empty())
        .map(|machine| machine.name.as_str())
        .collect();
    if !omitted.is_empty() {
        let omitted = omitted.join(", ");
        report::print_message(&format!(
            "left out: {omitted}; the file gives them no role in MooseFS. To use one, name it with \
             --masters, --chunkservers or --clients"
        ));
    }

    machines.retain(|machine| !machine.roles.is_empty());
    Ok(())
}

/// Prints the settings of the file that were not imported, and the node names that were generated
/// because the file has none.
fn print_import_notes(machines: &[ImportedMachine]) {
    let ignored: BTreeSet<&str> = machines
        .iter()
        .flat_map(|machine| &machine.ignored_variables)
        .map(String::as_str)
        .collect();
    if !ignored.is_empty() {
        let ignored: Vec<&str> = ignored.into_iter().collect();
        report::print_message(&format!(
            "left out: {}; `mfsctl docs ssh` has the keys for passwords and jump hosts",
            ignored.join(", ")
        ));
    }

    let generated =
        |machine: &&ImportedMachine| machine.name.starts_with("node-") && machine.address.is_some();
    let generated: Vec<&str> =
        machines.iter().filter(generated).map(|machine| machine.name.as_str()).collect();
    if !generated.is_empty() {
        report::print_message(&format!(
            "generated: the names {}; a master's name must match its `uname -n`",
            format_word_list(&generated)
        ));
    }
}

/// Builds the inventory entry of an imported machine. A master is also made a metalogger, and the
/// SSH user is omitted if all machines share it.
fn build_imported_member(machine: &ImportedMachine, has_shared_user: bool) -> StarterNode {
    let mut ssh: NodeSshConfig = machine.ssh.clone();
    ssh.user = ssh.user.filter(|_| !has_shared_user);
    let mut keys = ssh_inventory_entries(&ssh, machine.address);
    keys.extend(
        ssh.identities.first().map(|path| format!("identity: {:?}", path.display().to_string())),
    );
    let mut roles = machine.roles.clone();
    if roles.contains(&NodeRole::Master) {
        roles.insert(NodeRole::Metalogger);
    }
    let more =
        if keys.is_empty() { Vec::new() } else { vec![format!("ssh: {{{}}}", keys.join(", "))] };
    StarterNode {
        name: machine.name.clone(),
        address: machine.address,
        prefix: machine.prefix,
        roles,
        extra_keys: more,
    }
}

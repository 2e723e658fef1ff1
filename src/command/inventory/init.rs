//! `mfsctl inventory init`: writes a new inventory, based on flags, on another file or on the
//! machines themselves. The entry point is [`run_inventory_init`].

use std::path::Path;

use remote::shell::shell_quote;

use super::flags::{InventoryInitArgs, MachineArg};
use super::{discover, format_node_summary, import};
use crate::cli::DEFAULT_INVENTORY;
use crate::context::{CommandContext, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::parse_inventory_text;
use crate::inventory::secret::Secret;
use crate::inventory::starter::{
    DEFAULT_VIP_NAME, StarterInventory, StarterNode, generate_starter_secrets,
};
use crate::inventory::workstation::STDIN;
use crate::report;
use crate::report::mask::SecretMasker;
use crate::workflow::new_inventory::{file_exists_error, write_new_inventory};

/// Runs `mfsctl inventory init`: builds an inventory from flags, an imported file or the named
/// machines, adds fresh secrets, and writes or prints it. Only an inventory discovered from
/// machines must be complete. Never overwrites an existing file.
pub fn run_inventory_init(context: &CommandContext, args: &InventoryInitArgs) -> Result<()> {
    let path = &context.global.inventory;
    if path != Path::new(STDIN) && path.exists() {
        return Err(file_exists_error(path));
    }

    let starter = match &args.from {
        Some(file) => import::import_inventory(args, file)?,
        None if args.machines.is_empty() => inventory_from_flags(args)?,
        None => discover::discover_inventory(context, args)?,
    };
    if let Some(fault) = starter.find_problem() {
        return Err(Error::input(format!("{fault}; nothing was written")).hint(
            if args.from.is_some() { "correct the file or the flags" } else { "correct the flags" },
        ));
    }
    if starter.vip_name() != DEFAULT_VIP_NAME {
        report::print_message(&format!(
            "generated: the name {} for the virtual IP, because a node is called \
             {DEFAULT_VIP_NAME}",
            starter.vip_name()
        ));
    }

    let secrets = generate_starter_secrets();
    let text = starter.render(&secrets);
    let name = path.display().to_string();
    let parsed = parse_inventory_text(&name, &text);

    // An inventory discovered from machines must be complete. One from flags may be partial, for
    // the operator to edit.
    if let Err(errors) = &parsed
        && (!args.machines.is_empty() || errors.iter().any(|e| e.is_syntax_error))
    {
        return Err(inventory_error(errors).hint("nothing was written: correct the flags"));
    }
    if args.dry_run {
        report::print_planned_steps(
            &SecretMasker::from_secrets(secrets.map(Secret::new).into()).mask(&text),
        );
    } else if path == Path::new(STDIN) {
        report::print_data(&text);
        return Ok(());
    } else {
        write_new_inventory(path, &text)?;
        report::print_message(&format!("wrote {name} (mode 0600, it contains new secrets)"));
    }

    match parsed {
        Ok(_) if args.dry_run => {}
        Ok(loaded) => {
            let is_default_path = path == Path::new(DEFAULT_INVENTORY);
            let mfsctl = if is_default_path {
                "mfsctl".to_owned()
            } else {
                format!("mfsctl -i {}", shell_quote(&name))
            };
            report::print_message(&format!(
                "the inventory has {}",
                format_node_summary(&loaded.cluster)
            ));
            report::print_message(&format!(
                "next: read and edit it, then `{mfsctl} provision --dry-run` shows what would be \
                 done"
            ));
        }
        Err(errors) => report::print_message(&format!(
            "still missing in the inventory:\n{}",
            errors.iter().map(|e| format!("{e}\n")).collect::<String>().trim_end()
        )),
    }
    Ok(())
}

/// Builds the description of a new inventory from the flags alone. Without `--masters` and `--vip`,
/// it describes the example cluster.
fn inventory_from_flags(args: &InventoryInitArgs) -> Result<StarterInventory> {
    let mut starter = StarterInventory::default();
    let example = "e.g. --vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.12";
    let members = |machines: &[MachineArg]| -> Result<Vec<StarterNode>> {
        let member = |n: &MachineArg| {
            let address = n.address.ok_or_else(|| {
                Error::input(format!("{}: write NAME=ADDRESS", n.name)).hint(example)
            })?;
            Ok(StarterNode::new(&n.name, address))
        };
        machines.iter().map(member).collect()
    };

    if !args.masters.is_empty() || args.vip.is_some() {
        if args.masters.len() != 2 || args.vip.is_none() {
            return Err(Error::input(
                "--masters and --vip must be given together: two masters and their virtual IP",
            )
            .hint(example));
        }

        starter.masters = members(&args.masters)?;
        starter.chunkservers = members(&args.chunkservers)?;
        for master in &mut starter.masters {
            if let Some(index) =
                starter.chunkservers.iter().position(|chunkserver| chunkserver == master)
            {
                starter.chunkservers.remove(index);
                master.make_master_a_chunkserver();
            }
        }
        starter.clients = members(&args.clients)?;
    } else if !args.chunkservers.is_empty() || !args.clients.is_empty() {
        return Err(Error::input("--chunkservers and --clients need --masters and --vip"));
    }

    starter.vip = args.vip.map(|vip| vip.address).or(starter.vip);
    starter.prefix = args.vip.and_then(|vip| vip.prefix).unwrap_or(starter.prefix);
    starter.name = args.name.clone().unwrap_or(starter.name);
    starter.disk = args.disk.clone().or(starter.disk);
    Ok(starter)
}

//! `mfsctl inventory init`: a new inventory, from flags, from another file or from the machines themselves.

use std::path::Path;

use super::flags::{Args, Named};
use super::{discover, import, summary};
use crate::cli::DEFAULT_INVENTORY;
use crate::context::{Context, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::parse_text;
use crate::inventory::secret::Secret;
use crate::inventory::starter::{Member, Starter, secret};
use crate::inventory::workstation::STDIN;
use crate::remote::shell::quote;
use crate::report;
use crate::report::mask::Masker;
use crate::workflow::new_inventory::{exists, write_new};

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let path = &context.global.inventory;
    if path != Path::new(STDIN) && path.exists() {
        return Err(exists(path));
    }
    let starter = match &args.from {
        Some(file) => import::starter(args, file)?,
        None if args.machines.is_empty() => from_flags(args)?,
        None => discover::starter(context, args)?,
    };
    if let Some(fault) = starter.fault() {
        return Err(Error::input(format!("{fault}; nothing was written")).hint("correct the flags"));
    }
    let secrets = [secret(), secret(), secret()];
    let text = starter.render(&secrets);
    let name = path.display().to_string();
    let checked = parse_text(&name, &text);
    // What was looked at is complete; flags may describe a part, to be edited.
    if let Err(errors) = &checked
        && (!args.machines.is_empty() || errors.iter().any(|e| e.is_syntax_error))
    {
        return Err(inventory_error(errors).hint("nothing was written: correct the flags"));
    }
    if args.dry_run {
        report::text(&Masker::of(secrets.map(Secret::new).into()).mask(&text));
    } else if path == Path::new(STDIN) {
        report::data(&text);
        return Ok(());
    } else {
        write_new(path, &text)?;
        report::say(&format!("wrote {name} (mode 0600, it holds fresh secrets)"));
    }
    match checked {
        Ok(_) if args.dry_run => {}
        Ok(loaded) => {
            let usual = path == Path::new(DEFAULT_INVENTORY);
            let mfsctl = if usual { "mfsctl".to_owned() } else { format!("mfsctl -i {}", quote(&name)) };
            report::say(&format!("it has {}", summary(&loaded.cluster)));
            report::say(&format!("next: read and edit it, then `{mfsctl} provision --dry-run` shows what would be done"));
        }
        Err(errors) => {
            report::say(&format!("still missing in it:\n{}", errors.iter().map(|e| format!("{e}\n")).collect::<String>().trim_end()))
        }
    }
    Ok(())
}

fn from_flags(args: &Args) -> Result<Starter> {
    let mut starter = Starter::default();
    let example = "e.g. --vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.12";
    let members = |all: &[Named]| -> Result<Vec<Member>> {
        let member = |n: &Named| {
            let address = n.address.ok_or_else(|| Error::input(format!("{}: write NAME=ADDRESS", n.name)).hint(example))?;
            Ok(Member::new(&n.name, address))
        };
        all.iter().map(member).collect()
    };
    if !args.masters.is_empty() || args.vip.is_some() {
        if args.masters.len() != 2 || args.vip.is_none() {
            return Err(Error::input("--masters and --vip belong together: two masters and their virtual IP").hint(example));
        }
        starter.masters = members(&args.masters)?;
        starter.chunkservers = members(&args.chunkservers)?;
        starter.clients = members(&args.clients)?;
    } else if !args.chunkservers.is_empty() || !args.clients.is_empty() {
        return Err(Error::input("--chunkservers and --clients need --masters and --vip"));
    }
    starter.vip = args.vip.or(starter.vip);
    starter.name = args.name.clone().unwrap_or(starter.name);
    starter.disk = args.disk.clone().or(starter.disk);
    Ok(starter)
}

//! From host names to an inventory: looks at every machine, tells what was found, writes the file.

use std::path::Path;

use crate::context::{Context, inventory_error};
use crate::error::{Error, Result};
use crate::fact::handmade::remark::{Remark, Remarks, Weight};
use crate::fact::handmade::{draft, render};
use crate::health::handmade;
use crate::inventory::starter::secret;
use crate::inventory::{parse_text, rule};
use crate::remote::shell::quote;
use crate::report;
use crate::survey;
use crate::workflow::new_inventory::{each, ways, write_new};

pub fn write(context: &Context, hosts: &[String], name: &str, path: &Path) -> Result<()> {
    rule::plain_name(name).map_err(|rule| Error::input(format!("--name {name:?}: {rule}")))?;
    if path.exists() {
        return Err(Error::input(format!("{} exists already and was not changed", path.display())).hint("name another file with --output"));
    }
    let machines = each(context, hosts, |asked, ssh, node, transport| {
        let mut machine = survey::handmade::look(node, transport)?;
        asked.clone_into(&mut machine.asked);
        machine.ssh = ways(ssh, None);
        Ok(machine)
    })?;
    let mut remarks = Remarks::default();
    let draft = draft::draft(&machines, name, &mut remarks).map_err(|fault| {
        Error::input(format!("{fault}; nothing was written"))
            .hint("name every machine of the cluster; `mfsctl docs built by hand` says what is needed")
    })?;
    handmade::judge(&draft, &machines, &mut remarks);
    let text = render::inventory(&draft, [&secret(), &secret()]);
    let shown = path.display().to_string();
    let stops: Vec<Remark> = remarks.0.iter().filter(|r| r.weight == Weight::Stops).cloned().collect();
    // What cannot stand in an inventory is named with its place there.
    let loaded = parse_text(&shown, &text).map_err(|errors| {
        // They often say what the errors come from.
        if !stops.is_empty() {
            report::say(report::adopt::remarks(&stops).trim_end());
        }
        inventory_error(&errors).hint("nothing was written: correct that on the machines")
    })?;
    write_new(path, &text)?;
    if context.json() {
        report::json(&report::adopt::json(&draft, &remarks.0, &shown));
    } else {
        report::data(report::adopt::machines(&draft, context.color).trim_end());
        report::data(report::adopt::remarks(&remarks.0).trim_end());
    }
    loaded.warnings.iter().for_each(|warning| report::say(&warning.to_string()));
    report::say(&format!("\nwrote {shown} (mode 0600, it has the cluster's secrets); nothing on the machines was changed"));
    report::say(&match stops.len() {
        0 => format!("next: `mfsctl -i {} adopt --dry-run` shows how it is taken over", quote(&shown)),
        _ => "next: correct what is listed first, then run this again with a new file".to_owned(),
    });
    Ok(())
}

//! `mfsctl inventory recover`: writes a lost inventory from the copy on a node. The entry point is
//! [`run_inventory_recover`].

use std::path::PathBuf;

use remote::{CommandRequest, Transport};
use serde_json::json;

use crate::context::CommandContext;
use crate::error::Result;
use crate::inventory::copy::REMOVED_SECRET_COMMENT;
use crate::inventory::layout::INVENTORY_COPY;
use crate::report;
use crate::workflow::new_inventory::{examine_machines, file_exists_error, write_new_inventory};

/// Arguments of `recover`.
#[derive(Debug, clap::Args)]
pub struct InventoryRecoverArgs {
    /// A master, or a node with scheduled backups: [user@]host[:port], as for ssh
    #[allow(rustdoc::broken_intra_doc_links, reason = "help text, not Markdown")]
    host: String,
    /// The new file [default: the inventory, as -i names it]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Runs `mfsctl inventory recover`. It never overwrites a file.
pub fn run_inventory_recover(context: &CommandContext, args: &InventoryRecoverArgs) -> Result<()> {
    let path = args.output.clone().unwrap_or_else(|| context.inventory_argument());
    if path.exists() {
        return Err(file_exists_error(&path));
    }

    let hosts = std::slice::from_ref(&args.host);
    let text = examine_machines(context, hosts, |_, _, _, node| read_copy(node))?.concat();
    write_new_inventory(&path, &text)?;

    let secrets = list_removed_secrets(&text);
    if context.is_json() {
        let secrets = secrets.iter().map(|(line, name)| json!({ "line": line, "name": name }));
        report::print_json(&json!({ "file": path, "enter_again": Vec::from_iter(secrets) }));
        return Ok(());
    }

    let file = path.display();
    report::print_message(&format!(
        "wrote {file}, from the copy saved by the last `mfsctl provision`"
    ));
    if !secrets.is_empty() {
        let lines = secrets.iter().map(|(line, name)| format!("\n  {file}:{line}: {name}"));
        report::print_data(&format!("Enter these secrets again:{}", String::from_iter(lines)));
        report::print_message("`mfsctl docs lost inventory` says where their current values are");
    }
    report::print_message(&format!("next: `mfsctl -i {file} provision --dry-run --diff`"));
    Ok(())
}

fn read_copy(node: &mut dyn Transport) -> std::result::Result<String, String> {
    let request = CommandRequest::new(["cat", INVENTORY_COPY]);
    let output = node.run(&request).map_err(|error| error.to_string())?;
    if output.success() {
        return Ok(output.stdout_text());
    }
    Err(format!(
        "{}; name a master or a node with scheduled backups, or see `mfsctl docs lost inventory`",
        output.stderr_text().trim()
    ))
}

/// Returns the line number and the name of each secret that the copy lacks.
fn list_removed_secrets(text: &str) -> Vec<(usize, &str)> {
    let lines = (1..).zip(text.lines());
    lines
        .filter_map(|(number, line)| Some((number, line.rsplit_once(REMOVED_SECRET_COMMENT)?.1)))
        .collect()
}

//! Creation of a new inventory: examines machines that no inventory describes yet, and writes the
//! file completely or not at all. Start with [`examine_machines`].

use std::io::Write;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use remote::Transport;
use remote::semaphore::Semaphore;
use remote::threads;

use crate::context::CommandContext;
use crate::engine::fleet::ssh_target;
use crate::error::{Error, Result};
use crate::inventory::model::{Node, NodeSshConfig};
use crate::inventory::rule;
use crate::survey::discover::bare_node;

/// Connects to `machines` (each `[user@]host[:port]`) in parallel and calls `examine` for each.
/// Returns the results in order, or one error that combines all failures.
pub fn examine_machines<T: Send>(
    context: &CommandContext,
    machines: &[String],
    examine: impl Fn(&str, &NodeSshConfig, &Node, &mut dyn Transport) -> std::result::Result<T, String>
    + Sync,
) -> Result<Vec<T>> {
    let connector = context.connector();
    let semaphore = Semaphore::new(usize::from(context.global.jobs));
    let targets = machines
        .iter()
        .map(|text| Ok((text, parse_ssh_destination(text)?)))
        .collect::<Result<Vec<_>>>()?;
    let connect_and_examine = |text: &String, ssh: &NodeSshConfig| -> Result<T> {
        let node = bare_node(text, ssh.clone());
        let mut transport = connector.connect(&ssh_target(&node))?;
        examine(text, ssh, &node, transport.as_mut()).map_err(|e| Error::failed(e).with_node(text))
    };
    let semaphore = &semaphore;
    let connect_and_examine = &connect_and_examine;
    let outcome: Vec<Result<T>> = std::thread::scope(|scope| {
        let workers: Vec<_> = targets
            .iter()
            .map(|(text, ssh)| {
                threads::spawn_scoped(scope, move || {
                    semaphore.with_permit(|| connect_and_examine(text, ssh))
                })
            })
            .collect();
        workers
            .into_iter()
            .map(|w| w.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });

    let mut results = Vec::new();
    let mut errors = Vec::new();
    for result in outcome {
        match result {
            Ok(outcome) => results.push(outcome),
            Err(error) => errors.push(error),
        }
    }

    match errors.len() {
        0 => Ok(results),
        1 => Err(errors.remove(0)),
        n => {
            let lines: Vec<String> = errors.iter().map(Error::message).collect();
            let mut hints: Vec<String> = errors.into_iter().flat_map(|e| e.hints).collect();
            hints.dedup();
            let message = format!(
                "{n} machines could not be examined; nothing was written\n{}",
                lines.join("\n")
            );
            Err(Error::failed(message).with_hints(hints))
        }
    }
}

/// Returns the `key: value` entries of a node's `ssh` section for these settings. The host is
/// omitted if it equals the node's `address`.
pub fn ssh_inventory_entries(ssh: &NodeSshConfig, address: Option<Ipv4Addr>) -> Vec<String> {
    let host_entry = ssh
        .host
        .as_ref()
        .filter(|h| address.is_none_or(|a| **h != a.to_string()))
        .map(|h| format!("host: {h}"));
    [
        host_entry,
        ssh.port.map(|p| format!("port: {p}")),
        ssh.user.as_ref().map(|u| format!("user: {u}")),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Parses `[user@]host[:port]` into SSH settings. Everything else is left to `~/.ssh/config`.
pub fn parse_ssh_destination(text: &str) -> Result<NodeSshConfig> {
    let destination = rule::parse_ssh_destination(text)
        .map_err(|rule| Error::input(format!("{text:?} is not a machine")).hint(rule))?;
    Ok(NodeSshConfig {
        host: Some(destination.host),
        port: destination.port,
        user: destination.user,
        ..NodeSshConfig::default()
    })
}

/// Returns the error for refusing to overwrite an existing inventory file.
pub fn file_exists_error(path: &Path) -> Error {
    Error::input(format!("{} already exists and was not changed", path.display()))
        .hint("name another file: mfsctl -i other.yaml inventory init")
}

/// Creates a file with mode 0600 and syncs it. Fails if it exists. If writing fails, as on a full
/// disk, the file is removed again.
pub fn write_new_inventory(path: &Path, text: &str) -> Result<()> {
    let show = path.display();
    let mut file =
        std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(
            |e| match e.kind() {
                std::io::ErrorKind::AlreadyExists => file_exists_error(path),
                _ => Error::failed(format!("cannot write {show}: {e}")).hint(
                    "its directory must exist and be writable; -i FILE names another location",
                ),
            },
        )?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|e| {
        let _ = std::fs::remove_file(path);
        Error::failed(format!("cannot write {show}: {e}"))
    })
}

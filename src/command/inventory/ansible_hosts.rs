//! Determines the hosts of an Ansible inventory: with `ansible-inventory` where it is installed,
//! and otherwise from the files. The entry point is [`resolve_ansible_hosts`].

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use remote::local::LocalTransport;
use remote::{CommandRequest, Transport};
use serde_json::Value;

use super::variable_files::{VariableFiles, import_error};
use crate::error::Result;
use crate::inventory::foreign::ImportError;
use crate::inventory::foreign::ansible::{AnsibleHost, AnsibleInventory, AnsibleVariables};
use crate::plural::format_count;
use crate::report::print_message;

const PROGRAM: &str = "ansible-inventory";
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(120);
/// Ansible needs seconds for each thousand hosts. A larger inventory is given to it only if mfsctl
/// cannot read all of it.
const MAX_HOSTS_FOR_PROGRAM: usize = 1000;
/// Makes Ansible fail instead of returning no hosts, and never execute the file.
const ENVIRONMENT: [&str; 4] = [
    "LC_ALL=C.UTF-8",
    "ANSIBLE_INVENTORY_ENABLED=yaml,ini",
    "ANSIBLE_INVENTORY_UNPARSED_FAILED=1",
    "ANSIBLE_ASK_VAULT_PASS=0",
];
/// Runs a program and cuts its output off at 16 MiB. A failure shows as invalid JSON.
const BOUNDED_OUTPUT_SCRIPT: &str = r#"env "$@" | head -c 16777216"#;

/// Returns the hosts in the order of the file. `inventory` is what mfsctl itself has read from
/// `text`, the content of `file`.
pub fn resolve_ansible_hosts(
    file: &Path,
    text: &str,
    mut inventory: AnsibleInventory,
) -> Result<Vec<AnsibleHost>> {
    // The files are read in any case, so that their limits also protect Ansible.
    let mut variable_files = VariableFiles::beside(file);
    let loaded = inventory.load_variable_files(|owner, name| variable_files.read(owner, name));

    // Ansible reads neither a pipe that has been read already, nor UTF-16, nor a byte-order mark.
    let is_plain_file =
        file.is_file() && fs::read(file).is_ok_and(|bytes| bytes == text.as_bytes());
    let is_within_limits = !inventory.exceeds_limit() && !variable_files.exceeds_limit;
    let is_fully_read =
        loaded.is_ok() && inventory.error.is_none() && !variable_files.has_skipped();
    let is_large = inventory.host_count() > MAX_HOSTS_FOR_PROGRAM;
    let is_worth_asking = is_plain_file && is_within_limits && !(is_large && is_fully_read);

    if let Some(program) = find_program().filter(|_| is_worth_asking) {
        if is_large {
            let hosts = format_count(inventory.host_count(), "host");
            print_message(&format!("waiting for {PROGRAM}, which is slow for {hosts}"));
        }
        if let Some(answer) = ask_ansible(&program, file) {
            print_message(&format!("read with {PROGRAM}"));
            if let Some(ImportError { line, message, .. }) = &inventory.error {
                print_message(&format!(
                    "warning: line {line}: {message}; Ansible may have left it out"
                ));
            }
            let mut hosts = answer.into_hosts().map_err(|error| import_error(file, error))?;
            hosts.sort_by_key(|host| inventory.position_of(&host.name).unwrap_or(usize::MAX));
            return Ok(hosts);
        }

        // Its message is not repeated here, because it may quote a line with a password.
        print_message(&format!(
            "warning: `{PROGRAM} --list -i {}` failed, so mfsctl reads the file itself",
            file.display()
        ));
    }

    loaded?;
    variable_files.print_skipped();
    inventory.into_hosts().map_err(|error| import_error(file, error))
}

fn find_program() -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|dir| dir.join(PROGRAM))
        .find(|path| path.is_absolute() && path.is_file())
}

/// Runs `ansible-inventory`, whose hosts have their effective variables. Returns `None` if it
/// fails.
fn ask_ansible(program: &Path, file: &Path) -> Option<AnsibleInventory> {
    let file = std::path::absolute(file).ok()?;
    let argv =
        ["sh", "-c", BOUNDED_OUTPUT_SCRIPT, "mfsctl"].into_iter().chain(ENVIRONMENT).chain([
            program.to_str()?,
            "--list",
            "--playbook-dir",
            file.parent()?.to_str()?,
            "-i",
            file.to_str()?,
        ]);

    let output = LocalTransport::new("localhost")
        .run(&CommandRequest::new(argv).with_timeout(PROGRAM_TIMEOUT))
        .ok()?;
    let document: Value = serde_json::from_slice(&output.stdout).ok()?;
    let mut inventory = AnsibleInventory::default();
    for (name, group) in document.as_object()?.iter().filter(|(name, _)| *name != "_meta") {
        let members = |key: &str| group[key].as_array().into_iter().flatten().map(plain_text);
        members("children")
            .for_each(|child| inventory.add_group(&child, Some(name), AnsibleVariables::new(), 0));
        for host in members("hosts") {
            let variables = document["_meta"]["hostvars"][&host].as_object().into_iter().flatten();
            inventory.add_hosts(
                &host,
                name,
                variables.map(|(name, value)| (name.clone(), plain_text(value))).collect(),
                0,
            );
        }
    }
    Some(inventory)
}

/// Returns a text or a number from Ansible's JSON, and an empty text for anything else. Ansible
/// wraps texts that it must not evaluate.
fn plain_text(value: &Value) -> String {
    match value.get("__ansible_unsafe").unwrap_or(value) {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

//! `mfs-ha tenants`: shows, creates and deletes the tenants' directories for mfsctl. The entry
//! point is [`run_tenants_command`].

use std::collections::BTreeMap;
use std::process::ExitCode;

use moosefs::protocol::files::{DirectorySettings, FileSystemSession};

use crate::data::own_access::with_session;
use crate::settings::HaSettings;

const USAGE: &str = "usage: mfs-ha tenants show PATH... | apply SETTINGS... | delete PATH...";

type Subcommand = fn(&mut FileSystemSession, &[String]) -> Result<(), String>;

/// Runs the subcommand that `args` name. The exit code is 64 for wrong usage, and 1 for other
/// failures.
pub fn run_tenants_command(settings: &HaSettings, args: &[String]) -> ExitCode {
    let subcommand: Subcommand = match args.first().map(String::as_str) {
        Some("show") => show,
        Some("apply") => apply,
        Some("delete") => delete,
        _ => return crate::log_failure(USAGE, 64),
    };

    let result = with_session(settings, |session| subcommand(session, &args[1..]))
        .unwrap_or_else(|error| Err(format!("the master: {error}")));
    crate::exit_code_for(result, "tenants")
}

/// Prints the state of each directory that exists, as a JSON object by path.
fn show(session: &mut FileSystemSession, paths: &[String]) -> Result<(), String> {
    let mut directories = BTreeMap::new();
    for path in paths {
        let state = session.query_directory(path).map_err(|error| format!("{path}: {error}"))?;
        directories.extend(state.map(|state| (path, state)));
    }

    crate::print_output(&serde_json::json!(directories).to_string());
    Ok(())
}

/// Creates or updates a directory for each argument, which has its settings in JSON.
fn apply(session: &mut FileSystemSession, arguments: &[String]) -> Result<(), String> {
    arguments.iter().try_for_each(|argument| {
        let settings: DirectorySettings =
            serde_json::from_str(argument).map_err(|error| format!("{argument}: {error}"))?;
        session.ensure_directory(&settings).map_err(|error| format!("{}: {error}", settings.path))
    })
}

fn delete(session: &mut FileSystemSession, paths: &[String]) -> Result<(), String> {
    paths
        .iter()
        .try_for_each(|path| session.delete_tree(path).map_err(|error| format!("{path}: {error}")))
}

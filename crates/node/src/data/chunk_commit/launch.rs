//! Makes the next start of a chunkserver load the library, and reports whether it has. The entry
//! points are [`prepare_start`] and [`read_status`].
//!
//! Each chunkserver has three files in the run directory: `NAME.env` with the unit's environment,
//! `NAME.control`, and after a failed trial `NAME.reason`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, io};

use group_commit::control::ControlField;
use node_files::moosefs::CHUNK_COMMIT_RUN_DIR;

use super::trial::{self, LIBRARY_CHECKSUM};
use crate::data::preload::control_file::ControlFile;
use crate::data::preload::verdict::TrialError;
use crate::host::{files, subprocess};
use crate::{log_message, system_path};

const CHOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The counters that `status` prints, with their keys.
const COUNTERS: [(&str, ControlField); 5] = [
    ("recovering", ControlField::RecoveringDisks),
    ("acknowledgements", ControlField::Changes),
    ("flushes", ControlField::Flushes),
    ("flush_microseconds", ControlField::FlushMicroseconds),
    ("flush_errors", ControlField::FailedFlushes),
];

fn run_file(name: &str, extension: &str) -> PathBuf {
    system_path(CHUNK_COMMIT_RUN_DIR).join(format!("{name}.{extension}"))
}

/// Returns the value of [`ControlField::LibraryId`] for the embedded library.
fn library_id() -> u64 {
    u64::from_str_radix(&LIBRARY_CHECKSUM[..16], 16).unwrap_or_default()
}

/// Writes the environment of the chunkserver `name`, which is `program`. Only a failed trial leaves
/// the library out: one that could not run is no reason to give up durability.
pub fn prepare_start(name: &str, program: &Path, client_port: u16) -> io::Result<()> {
    fs::create_dir_all(system_path(CHUNK_COMMIT_RUN_DIR))?;
    match trial::test_if_needed(program) {
        Ok(()) => {}
        Err(TrialError::NotRun(reason)) => {
            log_message(&format!("chunk commit is used without a trial: {reason}"));
        }
        Err(TrialError::Failed(reason)) => {
            log_message(&format!("writes are not durable: {reason}"));
            files::remove_if_exists(&run_file(name, "env"))?;
            return files::write_atomically(
                &run_file(name, "reason"),
                &files::to_single_line(&reason),
            );
        }
    }

    let control_path = run_file(name, "control");
    ControlFile::create_without_tail(&control_path)?
        .write(ControlField::LibraryId, library_id())?;
    // systemd sets this variable for a unit that does not start as root.
    if let Some(user) = env::var_os("USER").filter(|user| user != "root") {
        let mut chown = Command::new("chown");
        subprocess::run_with_timeout(CHOWN_TIMEOUT, chown.arg("--").arg(user).arg(&control_path))
            .map_err(io::Error::other)?;
    }

    let variables = trial::library_environment(&control_path, client_port)?;
    let lines = Vec::from_iter(variables.iter().map(|(key, value)| format!("{key}={value}")));
    files::remove_if_exists(&run_file(name, "reason"))?;
    files::write_atomically(&run_file(name, "env"), &lines.join("\n"))
}

/// Returns `KEY=VALUE` lines about the chunkserver `name`.
pub fn read_status(name: &str) -> String {
    describe_running_library(name).unwrap_or_else(|| {
        match files::read_first_line(&run_file(name, "reason")) {
            Some(reason) => format!("state=unsupported\nreason={reason}"),
            None => "state=inactive".to_owned(),
        }
    })
}

fn describe_running_library(name: &str) -> Option<String> {
    let control = ControlFile::open(&run_file(name, "control")).ok()?;
    let pid = control.attached_pid()?;
    let is_current = control.read(ControlField::LibraryId).ok()? == library_id();

    let library = if is_current { "current" } else { "outdated" };
    let mut lines = vec![format!("state=active\npid={pid}\nlibrary={library}")];
    for (key, field) in COUNTERS {
        lines.push(format!("{key}={}", control.read(field).ok()?));
    }
    Some(lines.join("\n"))
}

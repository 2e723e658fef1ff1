//! `program chunk-commit COMMAND…`: the node program's part in making a chunkserver's writes durable.
//! The entry point is [`run_chunk_commit_command`].
//!
//! `docs/develop/chunk-commit.md` describes the design. The unit and mfsctl run `trial`, `prepare` and
//! `status` as root. The library runs `recover` and `answer` as the chunkserver's user.

mod answer;
mod launch;
pub mod peer;
mod recovery;
mod replica_file;
mod trial;

use std::fs;
use std::net::SocketAddrV4;
use std::os::fd::RawFd;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::Ordering;

use nix::sys::signal::SigSet;
use rustix::process::{Signal, set_parent_process_death_signal};

use super::preload::verdict::TrialError;
use crate::{LOG_VIA_LOGGER, exit_code_for, log_failure, print_output, print_with_status};

const USAGE: &str = "usage: chunk-commit trial PROGRAM | prepare NAME PROGRAM CLIENT_PORT | \
                     status NAME | recover DISK MASTER CLIENT_PORT | answer [STATE DISK]...";

/// Runs the `chunk-commit` command that `args` name.
pub fn run_chunk_commit_command(args: &[String]) -> ExitCode {
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match words[..] {
        ["trial", program] => print_with_status(match trial::test_if_needed(Path::new(program)) {
            Ok(()) => (format!("chunk commit works with {program}"), 0),
            Err(TrialError::Failed(reason)) => (reason, 1),
            Err(TrialError::NotRun(reason)) => (format!("not tried: {reason}"), 3),
        }),
        ["prepare", name, program, port] if let Ok(port) = port.parse() => {
            let result = launch::prepare_start(name, Path::new(program), port);
            exit_code_for(result.map_err(|error| error.to_string()), "chunk commit is not prepared")
        }
        ["status", name] => print_with_status((launch::read_status(name), 0)),
        ["recover", disk, master, port] if let Ok(master) = format!("{master}:{port}").parse() => {
            run_recovery(Path::new(disk), master)
        }
        ["answer", ref disks @ ..] => {
            detach_from_chunkserver();
            let result = answer::answer_request(disks).map_err(|error| error.to_string());
            exit_code_for(result, "a request about chunks was not answered")
        }
        _ => log_failure(USAGE, 64),
    }
}

/// Recovers a disk. The library waits for any output, and tries again if there is none.
fn run_recovery(disk: &Path, master: SocketAddrV4) -> ExitCode {
    detach_from_chunkserver();

    let result = recovery::recover_disk(disk, master).map(|()| print_output("recovered"));
    exit_code_for(result, &format!("{} is not recovered yet", disk.display()))
}

/// Drops what this process has inherited from mfschunkserver, and makes it end with that. An inherited
/// socket would keep a connection open, or the port in use.
fn detach_from_chunkserver() {
    LOG_VIA_LOGGER.store(true, Ordering::Relaxed);
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    let _ = SigSet::all().thread_unblock();

    let entries = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let descriptors: Vec<RawFd> =
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for fd in descriptors.into_iter().filter(|fd| *fd > 2) {
        let _ = nix::unistd::close(fd);
    }
}

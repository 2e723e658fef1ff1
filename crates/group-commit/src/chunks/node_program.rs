//! Runs the node program for the work that needs the other chunkservers. The entry points are
//! [`recover`] and [`answer`].

use alloc::ffi::CString;
use alloc::string::ToString;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ffi::{CStr, c_int};
use core::net::Ipv4Addr;
use core::sync::atomic::Ordering::SeqCst;

use super::disk::Disk;
use super::format::{GREETING, INTENTS_DIRECTORY};
use crate::control::{CLIENT_PORT_VARIABLE, ControlField, PROGRAM_VARIABLE};
use crate::system::file::{self, File, O_RDONLY};
use crate::system::thread::{self, Mutex};
use crate::system::{self, process, socket};

const MASTER_POLL_MS: u32 = 50;
const RETRY_MS: u32 = 1000;

#[derive(Clone)]
struct Settings {
    /// A path in `/proc`, which still leads to the matching program after an update or a removal.
    program: CString,
    client_port: CString,
}

static SETTINGS: Mutex<Option<Settings>> = Mutex::new(None);
/// The address of the master to which mfschunkserver last connected.
static MASTER: Mutex<Option<Ipv4Addr>> = Mutex::new(None);

/// Reads the environment, and opens the node program.
pub fn load_settings() {
    let load = || {
        let program = File::open(system::environment_variable(PROGRAM_VARIABLE)?, O_RDONLY).ok()?;
        Some(Settings {
            client_port: system::environment_variable(CLIENT_PORT_VARIABLE)?.into(),
            program: to_argument(format!("/proc/self/fd/{}", program.into_fd())),
        })
    };
    let settings = load();
    *SETTINGS.lock() = settings;
}

/// Returns the settings. Without them no crash could be recovered, so the process ends.
fn settings() -> Settings {
    let settings = SETTINGS.lock().clone();
    settings.unwrap_or_else(|| system::exit_with_message(c"chunk commit: no node program"))
}

/// Ends the process unless the node program is available.
pub fn require_settings() {
    settings();
}

pub fn remember_master(fd: c_int) {
    if let Ok(address) = socket::peer_address(fd) {
        *MASTER.lock() = Some(address);
    }
}

fn to_argument(text: impl Into<Vec<u8>>) -> CString {
    CString::new(text).unwrap_or_default()
}

fn command_line(command: &CStr) -> Vec<CString> {
    vec![c"mfs-ha".into(), c"chunk-commit".into(), command.into()]
}

/// Waits until the node program has recovered the replicas that have an intent, if there are any.
pub fn recover(disk: &Disk) {
    let intents = disk.join(INTENTS_DIRECTORY);
    if file::has_entries(&intents) != Ok(false) {
        disk.is_recovered.store(false, SeqCst);
        system::increase_counter(ControlField::RecoveringDisks, 1);
        while !try_recovery(disk) {
            thread::sleep_ms(RETRY_MS);
        }
        system::increase_counter(ControlField::RecoveringDisks, 1_u64.wrapping_neg());
    }
    disk.is_recovered.store(true, SeqCst);
}

/// Waits for the master, and runs the recovery once. Returns whether it has succeeded.
fn try_recovery(disk: &Disk) -> bool {
    let master = loop {
        if let Some(address) = *MASTER.lock() {
            break address;
        }
        thread::sleep_ms(MASTER_POLL_MS);
    };

    let Settings { program, client_port } = settings();
    let mut arguments = command_line(c"recover");
    arguments.extend([disk.join(""), to_argument(master.to_string()), client_port]);

    process::wait_for_output(&program, &arguments)
        .inspect_err(|errno| process::log_error(c"cannot recover", &disk.join(""), *errno))
        .unwrap_or(false)
}

/// Hands a connection that has sent the [`GREETING`] to the node program, together with the state of
/// each disk.
pub fn answer(fd: c_int) {
    let mut arguments = command_line(c"answer");
    for disk in Disk::all() {
        let state = if disk.open_locks.load(SeqCst) == 0 {
            if !disk.is_missing.load(SeqCst) {
                continue;
            }
            c"missing"
        } else if disk.is_recovered.load(SeqCst) {
            c"serving"
        } else {
            c"recovering"
        };
        arguments.extend([state.into(), disk.join("")]);
    }

    // The greeting comes first, so that a failure differs from a chunkserver without the library.
    // mfschunkserver must lose the socket, because it would shut it down.
    let program = settings().program;
    let result = socket::send_some(fd, &GREETING)
        .and_then(|_| process::spawn(&program, &arguments, fd))
        .and_then(|()| file::replace_with_null(fd));
    if let Err(errno) = result {
        process::log_error(c"cannot answer with", &program, errno);
    }
}

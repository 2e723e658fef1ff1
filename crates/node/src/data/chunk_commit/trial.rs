//! Installs the chunkserver's library, and tests it with the installed mfschunkserver. The entry point
//! is [`test_if_needed`].
//!
//! mfschunkserver runs in a network of its own, with a disk in the run directory. The trial is its
//! master and its client: it has a chunk created, written and given a new version. The library must
//! have held back every acknowledgement, and flushed for it.

use std::ffi::CStr;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, thread};

use group_commit::CHUNK_LIBRARY;
use group_commit::chunks::format::INTENTS_DIRECTORY;
use group_commit::control::{
    CLIENT_PORT_VARIABLE, CONTROL_FILE_VARIABLE, ControlField, PROGRAM_VARIABLE,
};
use moosefs::metadata::sha256_hex;
use node_files::moosefs::{CHUNK_COMMIT_LIBRARY, CHUNK_COMMIT_RUN_DIR, CHUNK_COMMIT_VERDICT};
use rustix::process::{Pid, Signal, kill_process_group};

use super::peer;
use crate::data::preload::control_file::ControlFile;
use crate::data::preload::verdict::{self, TrialError};
use crate::data::preload::{self, imports};
use crate::host::isolation::enter_isolated_network;
use crate::host::memory_protection::oom_score_prefix;
use crate::host::{files, wait};
use crate::system_path;

pub static LIBRARY_CHECKSUM: LazyLock<String> = LazyLock::new(|| sha256_hex(CHUNK_LIBRARY));

/// Before glibc 2.34, the library needs these two, which not every program of the unit loads.
const SYSTEM_LIBRARIES: [&str; 2] = ["libdl.so.2", "libpthread.so.0"];

/// mfschunkserver refuses a master on the loopback network.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const MASTER: SocketAddrV4 = SocketAddrV4::new(ADDRESS, 9420);
const CHUNKSERVER: SocketAddrV4 = SocketAddrV4::new(ADDRESS, 9422);
const CHUNK: u64 = 1;
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

const MATOCS_CREATE: u32 = 110;
const MATOCS_SET_VERSION: u32 = 140;
const CLTOCS_WRITE: u32 = 210;
const CSTOCL_WRITE_STATUS: u32 = 211;
const CLTOCS_WRITE_DATA: u32 = 212;

/// Returns the variables with which mfschunkserver loads the library, beside any of the unit's own.
pub fn library_environment(
    control_path: &Path,
    client_port: u16,
) -> io::Result<[(String, String); 4]> {
    let library = system_path(CHUNK_COMMIT_LIBRARY).display().to_string();
    let needed = [&[library.as_str()][..], &SYSTEM_LIBRARIES].concat();
    let inherited = env::var("LD_PRELOAD").unwrap_or_default();
    let others =
        inherited.split([':', ' ']).filter(|name| !name.is_empty() && !needed.contains(name));

    let name = |variable: &CStr| variable.to_string_lossy().into_owned();
    Ok([
        ("LD_PRELOAD".to_owned(), Vec::from_iter(needed.iter().copied().chain(others)).join(":")),
        (name(CONTROL_FILE_VARIABLE), control_path.display().to_string()),
        (name(PROGRAM_VARIABLE), env::current_exe()?.display().to_string()),
        (name(CLIENT_PORT_VARIABLE), client_port.to_string()),
    ])
}

/// Installs the library, and tests it with `program` unless these two have passed before.
pub fn test_if_needed(program: &Path) -> Result<(), TrialError> {
    let library = system_path(CHUNK_COMMIT_LIBRARY);
    install_library(&library).map_err(|error| {
        TrialError::Failed(format!("cannot write {}: {error}", library.display()))
    })?;

    let unreadable = |error| format!("cannot read {}: {error}", program.display());
    let identity = verdict::identify(program, &LIBRARY_CHECKSUM).map_err(unreadable)?;
    let verdict_path = system_path(CHUNK_COMMIT_VERDICT);
    let has_passed = || files::read_first_line(&verdict_path).as_ref() == Some(&identity);
    if has_passed() {
        return Ok(());
    }
    imports::check_imports(&fs::read(program).map_err(unreadable)?, imports::UNSAFE_IN_CHUNKSERVER)
        .map_err(|problem| TrialError::Failed(format!("mfschunkserver {problem}")))?;

    // The instances of a machine start at the same time.
    let run_directory = system_path(CHUNK_COMMIT_RUN_DIR);
    fs::create_dir_all(&run_directory)?;
    let _lock = files::acquire_lock_file(&run_directory.join("trial.lock"), LOCK_TIMEOUT)
        .ok_or("another trial is under way")?;
    if has_passed() {
        return Ok(());
    }

    // Only the new thread, with the processes that it starts, leaves the node's network namespace.
    let directory = run_directory.join("trial");
    let result = thread::scope(|scope| scope.spawn(|| run_trial(program, &directory)).join());
    let _ = fs::remove_dir_all(&directory);
    result.map_err(|_| "it has crashed")??;

    // Without a stored verdict, the next start repeats the trial.
    let _ = files::write_durably(&verdict_path, &identity);
    Ok(())
}

/// Installs the library so that a unit with another user can load it too.
fn install_library(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    preload::install_library(path, CHUNK_LIBRARY)?;

    if fs::metadata(path)?.permissions().mode() & 0o004 == 0 {
        fs::set_permissions(path, PermissionsExt::from_mode(0o644))?;
    }
    Ok(())
}

fn run_trial(program: &Path, directory: &Path) -> Result<(), TrialError> {
    enter_isolated_network(&[ADDRESS.to_string()])?;
    let listener = TcpListener::bind(MASTER)?;
    listener.set_nonblocking(true)?;

    let disk = prepare_directory(program, directory)?;
    let control = ControlFile::create_without_tail(&directory.join("control"))?;
    let mut chunkserver = spawn_chunkserver(directory)?;

    let connected = wait::for_value(STEP_TIMEOUT, POLL_INTERVAL, || match listener.accept() {
        Ok((master, _)) => Some(Some(master)),
        Err(_) => chunkserver.try_wait().ok()?.map(|_| None),
    });
    let result = match connected.flatten() {
        Some(master) => check_running_chunkserver(master, &control, &disk),
        None => Err("mfschunkserver did not start in time".into()),
    };

    let early_exit = chunkserver.try_wait()?;
    if early_exit.is_none() {
        let _ = kill_process_group(Pid::from_child(&chunkserver), Signal::KILL);
        chunkserver.wait()?;
    }
    match early_exit {
        Some(status) if result.is_err() && !was_killed(status) => Err(TrialError::Failed(format!(
            "mfschunkserver ends when it is started with the library ({status}): {}",
            fs::read_to_string(directory.join("output"))?.lines().last().unwrap_or_default()
        ))),
        _ => result,
    }
}

/// Returns whether the process got SIGKILL, as when memory is short. `timeout` may report it as 137.
fn was_killed(status: ExitStatus) -> bool {
    status.signal() == Some(Signal::KILL.as_raw()) || status.code() == Some(137)
}

/// Creates the configuration, and a link that gives the process another name. Returns the disk.
fn prepare_directory(program: &Path, directory: &Path) -> io::Result<PathBuf> {
    let _ = fs::remove_dir_all(directory);
    let disk = directory.join("disk");
    files::create_private_directory(directory)?;
    fs::create_dir(&disk)?;

    let path = directory.display();
    let config = format!(
        "WORKING_USER = #0\nWORKING_GROUP = #0\nSYSLOG_IDENT = mfs-trial\nNICE_LEVEL = 0\n\
         DISABLE_OOM_KILLER = 0\nDATA_PATH = {path}\nHDD_CONF_FILENAME = {path}/disks\n\
         HDD_LEAVE_SPACE_DEFAULT = 0\nMASTER_HOST = {ADDRESS}\n"
    );
    fs::write(directory.join("cfg"), config)?;
    fs::write(directory.join("disks"), format!("{}\n", disk.display()))?;
    symlink(program, directory.join("mfs-trial"))?;
    Ok(disk)
}

fn spawn_chunkserver(directory: &Path) -> io::Result<Child> {
    let output = File::create(directory.join("output"))?;
    // `timeout` ends it even if this program dies first.
    Command::new("timeout")
        .args(["-s", "KILL", "120"])
        .args(oom_score_prefix(1000))
        .args(["./mfs-trial", "-c"])
        .arg(directory.join("cfg"))
        .args(["-f", "start"])
        .envs(library_environment(&directory.join("control"), 0)?)
        .current_dir(directory)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()
}

fn check_running_chunkserver(
    mut master: TcpStream,
    control: &ControlFile,
    disk: &Path,
) -> Result<(), TrialError> {
    let failed = |reason: &str| Err(TrialError::Failed(format!("mfschunkserver {reason}")));
    if control.attached_pid().is_none() {
        return failed(
            "has not loaded the library: a noexec mount or a security policy may prevent that",
        );
    }
    let progress = || -> io::Result<_> {
        Ok((control.read(ControlField::Changes)?, control.read(ControlField::Flushes)?))
    };
    let check_step = |action: &str, step: &mut dyn FnMut() -> io::Result<()>| {
        let (acknowledgements_before, flushes_before) = progress()?;
        step().map_err(|error| format!("mfschunkserver cannot {action}: {error}"))?;

        let (acknowledgements, flushes) = progress()?;
        if acknowledgements > acknowledgements_before && flushes > flushes_before {
            Ok(())
        } else {
            failed(&format!("can {action} in a way that the library does not see"))
        }
    };

    // It has no space until it has scanned its disk.
    let chunk = CHUNK.to_be_bytes();
    check_step("create a chunk", &mut || {
        wait::retry(STEP_TIMEOUT, POLL_INTERVAL, Result::is_ok, || {
            send_packet(&mut master, MATOCS_CREATE, &[&chunk, &1_u32.to_be_bytes()])?;
            expect_success(&mut master, MATOCS_CREATE + 1)
        })
    })?;
    check_step("write a block", &mut write_block)?;
    check_step("change a version", &mut || {
        let versions = [2_u32, 1].map(u32::to_be_bytes).concat();
        send_packet(&mut master, MATOCS_SET_VERSION, &[&chunk, &versions])?;
        expect_success(&mut master, MATOCS_SET_VERSION + 1)
    })?;

    if !disk.join(INTENTS_DIRECTORY).is_dir() {
        return failed("scans its disks in a way that the library does not see");
    }
    match peer::find_replicas(CHUNKSERVER, &[(CHUNK, 1), (CHUNK, 2)], STEP_TIMEOUT)? {
        Some(found) if found == [(CHUNK, 2)] => Ok(()),
        _ => failed("reads requests or names chunks in a way that the library does not know"),
    }
}

/// Writes one byte as a client, through a chain that has the chunkserver twice.
fn write_block() -> io::Result<()> {
    let mut client = TcpStream::connect(CHUNKSERVER)?;
    let (chunk, one) = (CHUNK.to_be_bytes(), 1_u32.to_be_bytes());
    let next = [&ADDRESS.octets()[..], &CHUNKSERVER.port().to_be_bytes()].concat();
    send_packet(&mut client, CLTOCS_WRITE, &[&[1], &chunk, &one, &next])?;
    expect_success(&mut client, CSTOCL_WRITE_STATUS)?;

    // The write's number, the block and the offset, the size, the checksum, and the data.
    let checksum = crc32fast::hash(b"x").to_be_bytes();
    send_packet(&mut client, CLTOCS_WRITE_DATA, &[&chunk, &one, &[0; 4], &one, &checksum, b"x"])?;
    expect_success(&mut client, CSTOCL_WRITE_STATUS)
}

fn send_packet(stream: &mut TcpStream, kind: u32, fields: &[&[u8]]) -> io::Result<()> {
    let payload = fields.concat();
    let header = [kind, payload.len() as u32].map(u32::to_be_bytes).concat();
    stream.write_all(&[header, payload].concat())
}

/// Waits for a packet of this type, and fails unless the status at its end is 0.
fn expect_success(stream: &mut TcpStream, kind: u32) -> io::Result<()> {
    stream.set_read_timeout(Some(STEP_TIMEOUT))?;
    let receive = || -> io::Result<Option<u8>> {
        let mut header = [[0; 4]; 2];
        (&*stream).read_exact(header.as_flattened_mut())?;
        let [received_kind, length] = header.map(u32::from_be_bytes);

        let mut payload = Vec::new();
        (&*stream).take(length.into()).read_to_end(&mut payload)?;
        Ok(payload.pop().filter(|_| received_kind == kind))
    };

    match wait::for_value(STEP_TIMEOUT, Duration::ZERO, || receive().transpose()) {
        Some(Ok(0)) => Ok(()),
        Some(Ok(status)) => Err(io::Error::other(format!("status {status}"))),
        Some(Err(error)) => Err(error),
        None => Err(io::ErrorKind::TimedOut.into()),
    }
}

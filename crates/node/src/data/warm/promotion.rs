//! The part of a promotion that runs in mfsmaster's unit: it requests the warm process from the
//! feeder, and makes it the unit's main process. The entry point is [`promote_warm_master`].

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGUSR1};
use signal_hook::iterator::Signals;

use super::handover::{HandoverReply, peer_pid, socket_path, warm_config_path};
use super::{master_link, status};
use crate::data::{preload, rewind, start};
use crate::host::machine::{self, LocalMachine};
use crate::host::{files, no_follow, wait};
use crate::log_message;
use crate::settings::HaSettings;
use crate::supervision::SystemdNotifier;

/// The cold start begins when neither the feeder nor the warm process has run for this long.
const IDLE_TIMEOUT: Duration = Duration::from_millis(300);
/// The limit for the whole handover, even while it makes progress.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How often this process checks whether the promoted mfsmaster still runs.
const EXIT_POLL_INTERVAL: Duration = Duration::from_secs(1);
const LOCK_FILE: &str = ".mfsmaster.lock";

type PromotionResult<T> = Result<T, Box<dyn std::error::Error>>;

/// Promotes the warm process if there is one, and returns true after the promoted mfsmaster has
/// exited. Returns false if the caller must start mfsmaster cold. The warm process is then dead,
/// and the volume is prepared for that start.
///
/// # Errors
/// A failed promotion has changed the volume, and the start check now refuses it.
pub fn promote_warm_master(settings: &HaSettings) -> Result<bool, String> {
    let reported_pid = status::read_status(settings).and_then(|status| status.pid);
    let Some(pid) = reported_pid.filter(|pid| is_warm_process(settings, *pid)) else {
        return Ok(false);
    };

    let volume_before = list_data_files(settings);
    match take_over(settings, pid) {
        Ok((_lock, signals)) => {
            forward_signals_until_exit(pid, signals);
            Ok(true)
        }
        Err(reason) => {
            send_signal(pid, Signal::KILL);
            log_message(&format!("warm standby: not used, mfsmaster loads the metadata: {reason}"));

            // A process that was released holds the ports until it is gone. One that was not may
            // take its time to free its memory.
            let was_released = fs::read_link(warm_config_path(settings)).is_ok();
            if was_released {
                wait_for_exit(pid);
            }

            if list_data_files(settings) != volume_before {
                start::run_before_master(settings)?;
            }
            Ok(false)
        }
    }
}

/// Gets the warm process from the feeder, and waits until it serves the volume's version. Returns
/// the locked lock file, and the signals that this process must forward.
fn take_over(settings: &HaSettings, pid: u32) -> PromotionResult<(File, Signals)> {
    let target_version = start::read_start_version(settings)
        .ok_or("the start uses emergency metadata, or its version is unknown")?;
    if rewind::has_mount_token(settings) && !preload::has_warm_process_library(settings, pid) {
        return Err("it runs without the library that refuses stale mounts".into());
    }
    let systemd = SystemdNotifier::from_environment()
        .ok_or("mfsmaster's unit lacks NotifyAccess=main: run mfsctl provision")?;
    let lock = lock_data_directory(settings)?;

    let mut feeder = UnixStream::connect(socket_path(settings)).map_err(|_| "it is not ready")?;
    let version = request_release(&mut feeder, pid, target_version)?;

    wait_while_active(&[pid], || machine::is_port_listening(&settings.proc, settings.master_port))
        .map_err(|reason| format!("it does not listen: {reason}"))?;
    let served = query_served_version(settings, pid)?;
    if served < version {
        return Err(format!("it serves version {served} instead of {version}").into());
    }

    systemd.send(&format!("MAINPID={pid}"))?;
    let signals = Signals::new([SIGHUP, SIGINT, SIGTERM, SIGUSR1])?;
    // It still has the settings for its wait.
    send_signal(pid, Signal::HUP);
    log_message(&format!(
        "warm standby: promoted at version {version}; the \"garbage\" that mfsmaster reports was \
         the signal for that"
    ));
    Ok((lock, signals))
}

/// Asks the feeder to bring the warm process to `target_version` and release it. Returns the
/// version at which it was released. A feeder that does not answer is killed.
fn request_release(feeder: &mut UnixStream, pid: u32, target_version: u64) -> PromotionResult<u64> {
    let feeder_pid = peer_pid(feeder)?;
    writeln!(feeder, "{target_version}")?;
    feeder.set_nonblocking(true)?;

    let mut reply = Vec::new();
    let has_replied = || {
        let read = feeder.read_to_end(&mut reply);
        let is_open = read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        !is_open || reply.ends_with(b"\n")
    };
    if let Err(reason) = wait_while_active(&[feeder_pid, pid], has_replied) {
        // It must not write to the volume if it wakes up later. systemd starts a new one.
        send_signal(feeder_pid, Signal::KILL);
        wait_for_exit(feeder_pid);
        return Err(format!("the feeder does not answer: {reason}").into());
    }

    match HandoverReply::parse(&String::from_utf8_lossy(&reply)) {
        HandoverReply::Released(version) => Ok(version),
        HandoverReply::Refused(reason) => Err(reason.into()),
    }
}

/// Returns the metadata version of the released process. It may be too busy with its chunkservers
/// to answer the first query.
fn query_served_version(settings: &HaSettings, pid: u32) -> io::Result<u64> {
    let is_final = |result: &io::Result<u64>| match result {
        Ok(_) => true,
        Err(error) => error.kind() == io::ErrorKind::ConnectionRefused || !is_running(pid),
    };

    wait::retry(HANDOVER_TIMEOUT, POLL_INTERVAL, is_final, || {
        master_link::query_master_info(settings).map(|info| info.metadata_version)
    })
}

/// Takes the lock by which `mfsmaster test`, `stop` and `reload` find a running master, and which
/// keeps a second one from starting. The warm process has its own lock in the staging directory.
fn lock_data_directory(settings: &HaSettings) -> io::Result<File> {
    let path = settings.data_path.join(LOCK_FILE);
    let lock = no_follow::options().write(true).create(true).truncate(false).open(&path)?;
    files::copy_ownership(&path, &settings.data_path)?;
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive)?;
    Ok(lock)
}

/// Returns the names and sizes of mfsmaster's files on the volume, by which a change is noticed.
fn list_data_files(settings: &HaSettings) -> Vec<(std::ffi::OsString, Option<u64>)> {
    let entries = fs::read_dir(&settings.data_path)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.file_name() != LOCK_FILE);
    entries.map(|entry| (entry.file_name(), entry.metadata().ok().map(|meta| meta.len()))).collect()
}

/// Polls `is_done` for as long as one of `pids` is running or waiting for a disk.
fn wait_while_active(pids: &[u32], mut is_done: impl FnMut() -> bool) -> Result<(), &'static str> {
    let machine = LocalMachine::new("/proc");
    let is_working = |pid: &u32| matches!(machine.scheduler_state(*pid), Some(('R' | 'D', _)));

    let started = Instant::now();
    let mut active_at = started;
    while !is_done() {
        if pids.iter().any(is_working) {
            active_at = Instant::now();
        }

        if active_at.elapsed() > IDLE_TIMEOUT {
            return Err("it is frozen or has died");
        }
        if started.elapsed() > HANDOVER_TIMEOUT {
            return Err("it takes too long");
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Passes the signals for the owner of the lock file on to mfsmaster, until that has exited.
fn forward_signals_until_exit(pid: u32, mut signals: Signals) {
    // SIGKILL, as from `mfsmaster kill`, cannot be caught. This shell passes it on when its input
    // closes, so that mfsmaster never runs without the lock on the volume.
    let mut shell = Command::new("sh");
    let relay =
        shell.args(["-c", &format!("read -r _; kill -KILL {pid}")]).stdin(Stdio::piped()).spawn();

    crate::host::subprocess::spawn_detached(move || {
        signals
            .forever()
            .filter_map(Signal::from_named_raw)
            .for_each(|signal| send_signal(pid, signal));
    });

    // systemd ends this process together with mfsmaster, so the interval delays nothing.
    while is_running(pid) {
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    if let Ok(mut relay) = relay {
        let _ = relay.kill().and_then(|()| relay.wait());
    }
}

/// Returns whether `pid` is a warm mfsmaster, and not another process that has got the pid of a
/// dead one.
fn is_warm_process(settings: &HaSettings, pid: u32) -> bool {
    let config_path = warm_config_path(settings);
    let command_line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    command_line
        .split(|byte| *byte == 0)
        .any(|argument| argument == config_path.as_os_str().as_encoded_bytes())
}

/// Waits until a killed process is gone, for [`HANDOVER_TIMEOUT`] at most.
fn wait_for_exit(pid: u32) {
    wait::until(HANDOVER_TIMEOUT, POLL_INTERVAL, || !is_running(pid));
}

fn is_running(pid: u32) -> bool {
    LocalMachine::new("/proc").scheduler_state(pid).is_some_and(|(state, _)| state != 'Z')
}

fn send_signal(pid: u32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid.cast_signed()) {
        let _ = kill_process(pid, signal);
    }
}

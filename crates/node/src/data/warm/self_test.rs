//! Tests that the installed mfsmaster works as a warm standby, which MooseFS does not promise. The
//! entry point is [`run_self_test`].
//!
//! Like the trial of the configuration, the test runs on an empty file system and in a network
//! namespace of its own.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::chown;
use std::path::Path;
use std::thread;
use std::time::Duration;

use moosefs::protocol::MasterClient;
use node_files::ha;
use rustix::process::{Pid, Signal, kill_process};

use super::process::{ProcessError, STAGED_METADATA, StagingDirectory, WarmProcess};
use crate::data::metadata::base;
use crate::data::metadata::corrections::NO_OP_CHANGE;
use crate::data::start::trial;
use crate::host::isolation;
use crate::host::machine::config;
use crate::host::wait;
use crate::settings::HaSettings;

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often the caller can report that the test is still running.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// The ID of the last change that the test feeds. The first one sets the ID of the file system.
const LAST_CHANGE: u64 = 4;

type TestResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Loads an empty file system into a warm process, feeds it some changes, promotes it into another
/// directory, and stops it. `while_waiting` is called several times a second.
///
/// # Errors
/// Where mfsmaster has behaved differently than a warm standby needs.
pub fn run_self_test(settings: &HaSettings, mut while_waiting: impl FnMut()) -> Result<(), String> {
    thread::scope(|scope| {
        // Only the new thread, with the processes that it starts, leaves the node's network
        // namespace.
        let test = thread::Builder::new()
            .spawn_scoped(scope, || test_in_isolation(settings))
            .map_err(|error| error.to_string())?;

        while !test.is_finished() {
            while_waiting();
            thread::sleep(REPORT_INTERVAL);
        }
        test.join().map_err(|_| "it has panicked")?.map_err(|error| error.to_string())
    })
}

fn test_in_isolation(settings: &HaSettings) -> TestResult<()> {
    let config_text = trial::render_trial_config(settings) + "SYSLOG_IDENT = mfs-trial\n";
    isolation::enter_isolated_network(&trial::trial_addresses(settings))?;

    let staging = StagingDirectory::create(settings.path_of(ha::WARM_STAGING))?;
    let volume = StagingDirectory::create(settings.path_of(ha::WARM_TEST_VOLUME))?;
    let (user, group, _) = config::resolve_master_account(&settings.master_cfg, &settings.passwd)?;
    chown(&volume.0, Some(user), Some(group))?;
    fs::write(staging.0.join(STAGED_METADATA), "MFSM NEW")?;

    let config_path = staging.0.join("trial.cfg");
    let mut process =
        WarmProcess::start(settings, staging, 1, &config_path, config_text.as_bytes(), &[])?;
    wait_for("load its metadata", || Ok(process.poll_loaded()?))?;

    let address = SocketAddr::new(settings.vip.parse()?, settings.master_port);
    feed_changes(&mut process, address)?;
    let version = promote(&mut process, &volume.0, address)?;
    stop_and_check_save(&mut process, &volume.0, version)
}

/// Feeds the changes up to [`LAST_CHANGE`], and fails if mfsmaster listens at `address` meanwhile.
fn feed_changes(process: &mut WarmProcess, address: SocketAddr) -> TestResult<()> {
    for id in 1..=LAST_CHANGE {
        let change = if id == 1 { "SETMETAID(1)" } else { NO_OP_CHANGE };
        let now = jiff::Timestamp::now().as_second();
        process.queue_change(format!("{id}: {now}|{change}").as_bytes());

        wait_for("apply a change", || Ok(process.poll_applied()?))?;
        if TcpStream::connect(address).is_ok() {
            return Err("mfsmaster began to serve before its promotion".into());
        }
    }
    Ok(())
}

/// Releases the process into `volume`, and returns the metadata version that it then serves.
fn promote(process: &mut WarmProcess, volume: &Path, address: SocketAddr) -> TestResult<u64> {
    process.release(volume)?;
    wait_for("listen after its promotion", || {
        process.check_alive()?;
        Ok(TcpStream::connect(address).is_ok())
    })?;

    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let version = MasterClient::query_info(&mut stream)?.metadata_version;
    if version <= LAST_CHANGE {
        return Err(format!("mfsmaster serves version {version} after change {LAST_CHANGE}").into());
    }
    Ok(version)
}

/// Stops the process, and fails unless it has saved `version` or a later one in `volume`.
fn stop_and_check_save(process: &mut WarmProcess, volume: &Path, version: u64) -> TestResult<()> {
    let pid = Pid::from_raw(process.pid().cast_signed()).ok_or("invalid pid")?;
    kill_process(pid, Signal::TERM)?;
    wait_for("stop", || Ok(matches!(process.check_alive(), Err(ProcessError::Exited(_)))))?;

    if base::read_base(volume, "metadata.mfs").is_none_or(|saved| saved.version < version) {
        return Err(
            "mfsmaster did not save its metadata in the directory to which it was moved".into()
        );
    }
    Ok(())
}

/// Polls `is_done` until it returns true or fails. `action` names what mfsmaster has to do, for the
/// error after the timeout.
fn wait_for(action: &str, is_done: impl FnMut() -> TestResult<bool>) -> TestResult<()> {
    if wait::retry(TIMEOUT, POLL_INTERVAL, |result| !matches!(result, Ok(false)), is_done)? {
        return Ok(());
    }
    Err(format!("mfsmaster did not {action} within {} s", TIMEOUT.as_secs()).into())
}

//! DRBD's online verification, in slices of about a second. The entry point is [`verify_volume`].
//!
//! DRBD can neither cancel a verification without disconnecting, nor limit its rate without also slowing a resync down. Slices with pauses
//! between them do both, and leave no setting behind when the job is killed.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use jobs::{Job, JobResult};

use super::context::{JobContext, JobError, failed_at};
use crate::files;
use crate::machine::{LocalMachine, drbd};
use crate::settings::HaSettings;
use crate::subprocess::run_with_timeout;

const SECTOR_BYTES: u64 = 512;
/// DRBD compares blocks of this size.
const BLOCK_BYTES: u64 = 4096;
const MAX_SLICE_BYTES: u64 = 64 << 20;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
const SLICE_TIMEOUT: Duration = Duration::from_secs(600);
/// The lock that is held during each slice. After mfsctl has taken the operator lock, it waits for this one.
const SLICE_LOCK: &str = "verify.lock";

/// Compares both copies of the metadata volume at an average of `rate` bytes per second, from where the last run on either master stopped.
pub fn verify_volume(context: &JobContext, job: &Job, rate: u64, resync_rate: u64) -> Result<JobResult, JobError> {
    let (settings, lock_file) = (context.ha_settings()?, context.run_dir.join(SLICE_LOCK));
    let slice_bytes = resync_rate.clamp(BLOCK_BYTES, MAX_SLICE_BYTES).next_multiple_of(BLOCK_BYTES);
    let slice_interval = Duration::from_secs_f64(slice_bytes as f64 / rate.max(1) as f64);
    let mut offset = context.read_record(job).resume_at;
    loop {
        let started_at = Instant::now();
        // The lock comes before the check for an operator, so that one of the two always sees the other.
        let lock = files::acquire_lock_file(&lock_file, COMMAND_TIMEOUT).ok_or("it cannot be locked").map_err(failed_at(&lock_file))?;
        context.give_way_to_operator()?;
        if read_state(&settings)? == ComparisonState::Running {
            return Err(JobError::Postponed("another verification is running".to_owned()));
        }
        if offset >= read_volume_bytes(&settings)? {
            let differing_kib =
                read_differing_kib(&settings).ok_or_else(|| JobError::Failed("DRBD does not report the result".to_owned()))?;
            return Ok(JobResult { differing_kib: Some(differing_kib), ..JobResult::default() });
        }
        verify_slice(&settings, offset, offset + slice_bytes)?;
        // The time tells mfsctl that its survey may have seen the slice. The standby needs a moment to learn of its end.
        thread::sleep(Duration::from_millis(200));
        lock.set_modified(std::time::SystemTime::now())?;
        drop(lock);
        offset += slice_bytes;
        context.update_record(job, |record| (record.resume_at, record.failures, record.error) = (offset, 0, None))?;
        thread::sleep(slice_interval.saturating_sub(started_at.elapsed()));
    }
}

#[derive(PartialEq, Eq)]
enum ComparisonState {
    Idle,
    Running,
}

/// Returns whether DRBD is comparing the copies. Postpones the job unless this node is Primary and in sync with its peer.
fn read_state(settings: &HaSettings) -> Result<ComparisonState, JobError> {
    let state = LocalMachine::new(&settings.proc).read_drbd_state(settings);
    match [&state.role, &state.connection, &state.disk, &state.peer_disk].map(String::as_str) {
        ["Primary", "Connected", "UpToDate", "UpToDate"] => Ok(ComparisonState::Idle),
        ["Primary", "VerifyS" | "VerifyT", "UpToDate", "UpToDate"] => Ok(ComparisonState::Running),
        [role, connection, disk, peer_disk] => Err(JobError::Postponed(format!("DRBD is {role}, {connection}, {disk}/{peer_disk}"))),
    }
}

fn read_volume_bytes(settings: &HaSettings) -> Result<u64, JobError> {
    let file = settings.sys.join(format!("block/drbd{}/size", settings.minor));
    let sectors: u64 = fs::read_to_string(&file).map_err(failed_at(&file))?.trim().parse().map_err(failed_at(&file))?;
    Ok(sectors * SECTOR_BYTES)
}

/// Compares the bytes from `start` to `stop`, and waits for the end.
fn verify_slice(settings: &HaSettings, start: u64, stop: u64) -> Result<(), JobError> {
    let range = [format!("--start={}s", start / SECTOR_BYTES), format!("--stop={}s", stop / SECTOR_BYTES)];
    run_with_timeout(COMMAND_TIMEOUT, Command::new("drbdadm").arg("--").args(range).args(["verify", &settings.resource]))
        .map_err(failed_at(Path::new("drbdadm")))?;
    let started_at = Instant::now();
    while started_at.elapsed() < SLICE_TIMEOUT {
        thread::sleep(Duration::from_millis(100));
        if read_state(settings)? == ComparisonState::Idle {
            return Ok(());
        }
    }
    Err(JobError::Failed(format!("DRBD has stalled at {} MiB", start >> 20)))
}

/// Returns how many KiB a verification has found to differ. That is only known while the masters are in sync, and no slice is running.
pub fn read_differing_kib(settings: &HaSettings) -> Option<u64> {
    let is_idle = || read_state(settings).is_ok_and(|state| state == ComparisonState::Idle);
    let table = fs::read_to_string(settings.proc.join("drbd")).ok()?;
    let number_after = |text: &str, key: &str| text.split_whitespace().find_map(|word| word.strip_prefix(key))?.parse().ok();
    let kib = if drbd::is_drbd9(&table) {
        let arguments = ["status", &settings.resource, "--verbose", "--statistics"];
        number_after(&run_with_timeout(Duration::from_secs(5), Command::new("drbdsetup").args(arguments)).ok()?, "out-of-sync:")
    } else {
        let heading = format!("{}:", settings.minor);
        number_after(table.lines().skip_while(|line| !line.trim_start().starts_with(&heading)).nth(1)?, "oos:")
    };
    kib.filter(|_| is_idle())
}

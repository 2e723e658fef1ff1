//! Repairs the file system on the metadata volume with `xfs_repair`. The entry point is [`repair_file_system`].

use std::process::Command;
use std::time::{Duration, Instant};

use super::job::Job;
use super::volume;
use crate::alert::{Severity, alert};
use crate::{corruption, program};

/// The longest run of `xfs_repair`. It needs seconds for the few files of this volume, but reads all of it to find a lost superblock.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(1800);
/// The exit status of `xfs_repair` when the log holds changes that no mount has replayed.
const DIRTY_LOG: i32 = 2;

/// Makes the file system sound, checks that, and removes this node's and the volume's record of corruption. The node must be Primary, and
/// the caller has saved what was on the volume. The volume stays mounted.
pub fn repair_file_system(job: &Job) -> Result<(), String> {
    corruption::record_repair_start(&job.settings);
    volume::unmount(job)?;
    let mut result = run_xfs_repair(job, &[])?;
    if result.0 == DIRTY_LOG {
        let options: &[&str] = if replay_log(job)? { &[] } else { &["-L"] };
        result = run_xfs_repair(job, options)?;
    }
    require_success("xfs_repair failed", result)?;
    require_success("the file system is still corrupt after xfs_repair", run_xfs_repair(job, &["-n"])?)?;
    volume::mount(job)?;
    corruption::clear_volume_record(&job.settings)?;
    corruption::clear_own_record(&job.settings)?;
    let message = "the file system on the metadata volume was repaired, and xfs_repair finds no more damage";
    job.log(message);
    alert(Severity::Notice, "volume-repaired", message);
    Ok(())
}

/// Replays the log with a mount, which `xfs_repair` cannot do. Returns false if damage prevents that, so that the log has to be discarded.
///
/// # Errors
/// The mount failed for another reason, and may succeed later.
fn replay_log(job: &Job) -> Result<bool, String> {
    match volume::run_mount(job) {
        Ok(_) => volume::release_mount_point(job).map(|()| true),
        Err(output) if volume::is_damage(&output) => {
            job.log(&format!("repair: the log of the file system cannot be replayed, and is discarded: {output}"));
            Ok(false)
        }
        Err(output) => Err(format!("the log of the file system cannot be replayed: mount {}: {output}", job.settings.device)),
    }
}

/// Returns the exit status and the output.
fn run_xfs_repair(job: &Job, options: &[&str]) -> Result<(i32, String), String> {
    let began = Instant::now();
    let ran = program::run_while(Command::new("xfs_repair").args(options).arg(&job.settings.device), || began.elapsed() < REPAIR_TIMEOUT);
    let ran = ran.map_err(|error| format!("xfs_repair cannot be started: {error}"))?;
    let status = ran.status.ok_or_else(|| format!("xfs_repair did not end within {} s", REPAIR_TIMEOUT.as_secs()))?;
    Ok((status.code().ok_or_else(|| format!("xfs_repair: {status}"))?, ran.said))
}

fn require_success(otherwise: &str, (status, output): (i32, String)) -> Result<(), String> {
    if status == 0 {
        return Ok(());
    }
    // The search for a superblock prints a line of dots that can be megabytes long.
    let mut last: Vec<&str> = output.lines().rev().map(|line| line.trim_matches('.')).filter(|line| !line.is_empty()).take(5).collect();
    last.reverse();
    Err(format!("{otherwise} (exit status {status}): {}", last.join("; ")))
}

//! Remembers that XFS has reported corruption of the metadata file system, until it is repaired. The agent's entry point is
//! [`CorruptionWatch::look`].
//!
//! XFS reports corruption only in the kernel log, and the next mount usually succeeds. So the first report is kept as a record,
//! `SECONDS NODE MESSAGE`, in two places: on the master that saw it, where `mfsctl status` reads it, and on the volume, from which the other
//! master copies it when it takes over. Only a repair removes the records.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::OFlags;

use crate::alert::{Severity, alert};
use crate::look::{self, Look, Task};
use crate::machine::uptime;
use crate::settings::Settings;
use crate::{files, log, program};

/// The name of the record, in `/var/lib/mfs-ha`, in `/run/mfs-ha` when that disk takes none, and on the volume.
const RECORD: &str = "corruption";
/// In `/run/mfs-ha`: the sequence number of the last report in this boot's kernel log that a repair has dealt with.
const REPAIRED_UP_TO: &str = "corruption-repaired";
/// In `/run/mfs-ha`: when the last alert was sent.
const ALERTED: &str = "corruption-alerted";
/// Seconds between two comparisons of the records, and between two alerts.
const COMPARE_INTERVAL: u64 = 60;
const ALERT_INTERVAL: u64 = 24 * 3600;

/// A line of the kernel log in which XFS reports corruption of the volume.
#[derive(Debug, PartialEq, Eq)]
struct KernelReport {
    sequence: u64,
    message: String,
}

impl KernelReport {
    /// Parses `PRIORITY,SEQUENCE,TIME,FLAGS;MESSAGE`. A shutdown after an I/O error, and a torn write that log recovery discards, are no
    /// corruption.
    fn parse(line: &str, minor: &str) -> Option<Self> {
        let (header, message) = line.split_once(';')?;
        let mut numbers = header.split(',').map(str::parse::<u64>);
        // Higher priorities have a facility, and come from programs.
        let (Ok(0..8), Ok(sequence)) = (numbers.next()?, numbers.next()?) else { return None };
        let text = message.strip_prefix(&format!("XFS (drbd{minor}): "))?.to_lowercase();
        let is_corruption = ["corruption", "xfs_repair", "metadata crc error"].iter().any(|word| text.contains(word));
        is_corruption.then(|| Self { sequence, message: message.to_owned() })
    }
}

/// `/dev/kmsg`, from its oldest line on. Reading never blocks.
struct KernelLog(File);

impl KernelLog {
    fn open(settings: &Settings) -> io::Result<Self> {
        let path = settings.proc.with_file_name("dev").join("kmsg");
        File::options().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path).map(Self)
    }

    /// The reports since the last call.
    fn read_reports(&mut self, settings: &Settings) -> Vec<KernelReport> {
        // More lines than this are left for the next call, so that a flood does not hold up the agent.
        const MOST_READS: usize = 100_000;
        let (mut reports, mut buffer) = (Vec::new(), [0; 8192]);
        for _ in 0..MOST_READS {
            match self.0.read(&mut buffer) {
                Ok(count @ 1..) => {
                    let text = String::from_utf8_lossy(&buffer[..count]);
                    reports.extend(text.lines().filter_map(|line| KernelReport::parse(line, &settings.minor)));
                }
                // The kernel has overwritten lines that were not read yet, and continues with the oldest one that it has.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
                Ok(0) | Err(_) => break,
            }
        }
        reports
    }
}

/// The agent's watch of the kernel log and of the records.
#[derive(Default)]
pub struct CorruptionWatch {
    kernel_log: Option<KernelLog>,
    had_volume: bool,
    compare_at: u64,
    comparison: Task,
}

impl CorruptionWatch {
    /// Called each second. Whatever may wait for a disk runs in the background.
    pub fn look(&mut self, at: &Look) {
        let has_volume = at.seen.primary() && at.seen.writable && !at.busy;
        let is_due = std::mem::replace(&mut self.had_volume, has_volume) != has_volume || at.now >= self.compare_at;
        if self.kernel_log.is_none() && is_due {
            self.kernel_log = KernelLog::open(at.settings).ok();
        }
        let reports = self.kernel_log.as_mut().map(|log| log.read_reports(at.settings)).unwrap_or_default();
        let settings = Arc::clone(at.settings);
        if !reports.is_empty() {
            self.compare_at = at.now + 1;
            program::background(move || record_reports(&settings, &reports));
        } else if is_due {
            self.compare_at = at.now + COMPARE_INTERVAL;
            self.comparison.run(move || {
                if has_volume {
                    exchange_records(&settings);
                }
                alert_when_due(&settings);
            });
        }
    }
}

/// Reads the whole kernel log now, and returns whether this node has a record then.
pub fn check_kernel_log(settings: &Settings) -> bool {
    if let Ok(mut log) = KernelLog::open(settings) {
        record_reports(settings, &log.read_reports(settings));
    }
    own_record(settings).is_some()
}

/// Keeps the first of these reports that no repair has dealt with, unless there is a record already.
fn record_reports(settings: &Settings, reports: &[KernelReport]) {
    let repaired = files::first_line(&settings.run.join(REPAIRED_UP_TO)).and_then(|number| number.parse::<u64>().ok());
    if let Some(report) = reports.iter().find(|report| Some(report.sequence) > repaired)
        && own_record(settings).is_none()
    {
        write_own_record(settings, &new_record(settings, &report.message));
        alert_when_due(settings);
    }
}

/// Makes sure that there is a record while a repair runs, so that one that is interrupted or fails is repeated.
pub fn record_repair_start(settings: &Settings) {
    if own_record(settings).is_none() {
        write_own_record(settings, &new_record(settings, "a repair with xfs_repair has not finished"));
    }
}

fn new_record(settings: &Settings, message: &str) -> String {
    format!("{} {} {message}", jiff::Timestamp::now().as_second(), settings.node)
}

fn own_places(settings: &Settings) -> [PathBuf; 2] {
    [settings.var.join(RECORD), settings.run.join(RECORD)]
}

/// The record at `path`. One that cannot be read counts too.
fn read_record(path: &Path) -> Option<String> {
    match fs::read(path) {
        Ok(text) => Some(files::one_line(String::from_utf8_lossy(&text).trim())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => fs::symlink_metadata(path).is_ok().then(|| format!("{} cannot be read: {error}", path.display())),
    }
}

fn own_record(settings: &Settings) -> Option<String> {
    own_places(settings).iter().find_map(|path| read_record(path))
}

fn write_own_record(settings: &Settings, record: &str) {
    let [on_disk, in_memory] = own_places(settings);
    if let Err(error) = files::put_durable(&on_disk, record).or_else(|_| files::put(&in_memory, record)) {
        log(&format!("the report of corruption cannot be recorded: {error}: {record}"));
    }
}

/// Copies the record from this node to the mounted volume, or the other way, where only one of them has it.
pub fn exchange_records(settings: &Settings) {
    let on_volume = settings.notes().join(RECORD);
    match (own_record(settings), read_record(&on_volume)) {
        // If the damaged file system refuses it, the next comparison tries again.
        (Some(record), None) => drop(files::make_private(&settings.notes()).and_then(|()| files::put_durable(&on_volume, &record))),
        (None, Some(record)) => write_own_record(settings, &record),
        _ => {}
    }
}

/// Sends the alert once a day for as long as this node has a record.
fn alert_when_due(settings: &Settings) {
    if let Some(record) = own_record(settings)
        && look::due(&settings.run.join(ALERTED), uptime() / 1000, ALERT_INTERVAL, RECORD)
    {
        let report = record.trim_start_matches(|sign: char| sign.is_ascii_digit() || sign == ' ');
        let message = format!("the file system on the metadata volume is corrupt ({report}): run mfsctl restore-meta --repair-volume");
        log(&message);
        alert(Severity::Critical, "volume-corrupt", &message);
    }
}

/// Removes this node's record after a repair, and disregards the reports that are in its kernel log by now.
///
/// # Errors
/// The file that cannot be written or removed.
pub fn clear_own_record(settings: &Settings) -> Result<(), String> {
    let failed = |path: &Path, error: io::Error| format!("{}: {error}", path.display());
    if let Some(last) = KernelLog::open(settings).ok().and_then(|mut log| log.read_reports(settings).pop()) {
        let path = settings.run.join(REPAIRED_UP_TO);
        files::put(&path, &last.sequence.to_string()).map_err(|error| failed(&path, error))?;
    }
    let mut paths = own_places(settings).into_iter().chain([settings.run.join(ALERTED)]);
    paths.try_for_each(|path| remove_durably(&path).map_err(|error| failed(&path, error)))
}

/// Removes the record from the mounted volume after a repair.
///
/// # Errors
/// It cannot be removed.
pub fn clear_volume_record(settings: &Settings) -> Result<(), String> {
    let path = settings.notes().join(RECORD);
    remove_durably(&path).map_err(|error| format!("{}: {error}", path.display()))
}

fn remove_durably(path: &Path) -> io::Result<()> {
    if path.try_exists()? { files::remove(path).and_then(|()| files::sync_name(path)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_kernels_reports_of_corruption_on_this_volume_count() {
        for (line, counts) in [
            ("1,7,9,-;XFS (drbd0): Metadata corruption detected at xfs_dinode_verify+0x2a0/0x6f0 [xfs], inode 0x83 dinode", true),
            ("1,7,9,-;XFS (drbd0): Metadata CRC error detected at xfs_agi_read_verify+0xd0/0xf0 [xfs], xfs_agi block 0x2", true),
            ("1,7,9,-,caller=T5;XFS (drbd0): Unmount and run xfs_repair", true),
            ("1,7,9,-;XFS (drbd0): Corruption of in-memory data (0x8) detected at xfs_trans_cancel+0x146/0x150", true),
            ("1,7,9,-;XFS (drbd0): Log I/O Error Detected.  Shutting down filesystem", false),
            ("4,7,9,-;XFS (drbd0): Torn write (CRC failure) detected at log block 0x2a0. Truncating head block from 0x2b0.", false),
            ("1,7,9,-;XFS (drbd0): User initiated shutdown received.", false),
            ("1,7,9,-;XFS (drbd01): Unmount and run xfs_repair", false),
            ("1,7,9,-;XFS (sdb): Unmount and run xfs_repair", false),
            ("12,7,9,-;XFS (drbd0): Unmount and run xfs_repair", false),
            (" SUBSYSTEM=block", false),
        ] {
            assert_eq!(KernelReport::parse(line, "0").map(|report| report.sequence), counts.then_some(7), "{line}");
        }
    }
}

//! The file system on the replicated volume.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use super::deadline::record_progress;
use super::holders;
use super::job::{Clock, Job, call, pause};
use crate::metadata::base;
use crate::{corruption, program, readers};

/// What mfsmaster stores into, until that is complete.
pub const HALF: &str = "metadata.mfs.back.tmp";

/// Reads the version from the header of a metadata file, which need not be complete.
pub fn read_header_version(path: &Path) -> io::Result<u64> {
    let (mut file, mut format, mut version) = (File::open(path)?, [0; 8], [0; 8]);
    file.read_exact(&mut format)?;
    file.read_exact(&mut version)?;
    Ok(u64::from_be_bytes(version))
}

/// Whether XFS has shut itself down, as it does after corruption or an I/O error of its log. It stays mounted then, but every call fails.
/// The check does not wait for the disk.
pub fn is_shut_down(job: &Job) -> bool {
    job.mounted() && !Path::new(&job.settings.mount_point).join(".").exists()
}

pub fn mount(job: &Job) -> Result<(), String> {
    let (device, point) = (&job.settings.device, &job.settings.mount_point);
    if !job.mounted() {
        run_mount(job).map_err(|said| {
            // On both masters: DRBD copies that, too.
            let advice = if is_damage(&said) { "the file system is damaged, run `mfsctl restore-meta --repair-volume`: " } else { "" };
            format!("{advice}mount {device}: {said}")
        })?;
    }
    let from = job.mounted_from();
    if from.as_ref() != Some(device) {
        return Err(format!("{} is mounted on {point}, not {device}", from.as_deref().unwrap_or("nothing")));
    }
    job.log_promotion(&format!("{point} mounted"));
    Ok(())
}

/// Whether the output of `mount` names an error with which XFS refuses a damaged file system: `EUCLEAN`, `EBADMSG` or `EINVAL`.
pub fn is_damage(mount_output: &str) -> bool {
    ["needs cleaning", "Bad message", "bad superblock"].iter().any(|error| mount_output.contains(error))
}

/// Mounts the volume, which replays the log of its file system.
pub fn run_mount(job: &Job) -> Result<String, String> {
    call(60, "mount", &["-t", "xfs", "-o", "noatime,nodev,nosuid,noexec", &job.settings.device, &job.settings.mount_point])
}

/// Mounts a file system once more that has shut down because of corruption, to leave the record on it. The other master finds it there, even
/// if this one never comes back. That costs little time, because this mount replays the log in place of the other master's.
fn record_corruption_on_volume(job: &Job) -> Result<(), String> {
    if corruption::check_kernel_log(&job.settings) && job.primary() && run_mount(job).is_ok() {
        let settings = Arc::clone(&job.settings);
        program::aside(Duration::from_secs(5), move || corruption::exchange_records(&settings));
    }
    release_mount_point(job)
}

/// Unmounts whatever is at the mount point. Processes that keep it busy are killed, and this process's own readers interrupted.
pub fn release_mount_point(job: &Job) -> Result<(), String> {
    let (point, clock) = (&job.settings.mount_point, Clock::start());
    while job.mounted() {
        readers::interrupt_all();
        let unmounted = umount(10, Path::new(point));
        if !job.mounted() {
            break;
        }
        if clock.past(20) {
            return job.cannot_demote(format!("umount {point}: {}", unmounted.err().unwrap_or_default()));
        }
        // Else another mount was below it.
        if unmounted.is_err() {
            holders::kill_users(job, Path::new(point));
            pause();
        }
    }
    Ok(())
}

pub fn unmount(job: &Job) -> Result<(), String> {
    let was_shut_down = is_shut_down(job);
    if job.mounted() {
        write_out(job);
    }
    release_mount_point(job)?;
    if was_shut_down {
        record_progress();
        record_corruption_on_volume(job)?;
    }
    job.log_demotion(&format!("{} unmounted", job.settings.mount_point));
    // Somebody may have mounted or bound the volume at another place, too: each of these mounts holds the device.
    for place in mounts(job) {
        job.log_demotion(&format!("{} is mounted at {}, too: unmounting it", job.settings.device, place.display()));
        let unmounted = umount(5, &place).or_else(|_| {
            holders::kill_users(job, &place);
            pause();
            umount(5, &place)
        });
        if let Err(said) = unmounted {
            job.log_demotion(&format!("umount {}: {said}", place.display()));
        }
    }
    Ok(())
}

fn umount(seconds: u64, point: &Path) -> Result<String, String> {
    program::run(Duration::from_secs(seconds), Command::new("umount").arg(point))
}

/// Where the volume is mounted.
pub fn mounts(job: &Job) -> Vec<PathBuf> {
    let place = |line: &str| Some(unescaped(line.strip_prefix(&job.settings.device)?.strip_prefix(' ')?.split(' ').next()?));
    job.machine().mounts().lines().filter_map(place).collect()
}

/// The kernel writes blanks and backslashes as `\040` and `\134`.
fn unescaped(name: &str) -> PathBuf {
    let mut parts = name.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (number, rest) = part.split_at_checked(3).unwrap_or(("", part));
        bytes.extend(u8::from_str_radix(number, 8));
        bytes.extend(rest.as_bytes());
    }
    OsString::from_vec(bytes).into()
}

/// What mfsmaster has just stored, but did not flush. Gigabytes on a slow disk or line take longer than an unmount may, so they go first, as long as
/// some get through. Only the thread in the background touches the volume: on a disk that hangs even a look at a name may never end.
fn write_out(job: &Job) {
    let (data, (writes, written)) = (job.settings.data_path.clone(), channel::<()>());
    program::background(move || {
        // What it was storing when its time was over nobody can read: gigabytes that need not be written.
        if matches!(base::try_read(&data, HALF), Ok(None)) {
            let _ = fs::remove_file(data.join(HALF));
        }
        for name in [HALF, "metadata.mfs"] {
            let _ = File::open(data.join(name)).and_then(|file| file.sync_all());
        }
        drop(writes);
    });
    let (mut last, mut since) = (None, Clock::start());
    while written.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
        let now = progress(job);
        if now != last {
            (last, since) = (now, Clock::start());
            record_progress();
        } else if since.past(5) {
            // A disk that empties its cache hangs for some seconds, too.
            return job.log_demotion("the stored metadata do not get to the disk");
        }
    }
}

/// Sectors that were written, and requests under way: some kernels count the first when they begin, others when they are done.
fn progress(job: &Job) -> Option<[String; 2]> {
    let table = fs::read_to_string(job.settings.proc.join("diskstats")).ok()?;
    table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["147", minor, _, _, _, _, _, _, _, sectors, _, flying, ..] if minor == job.settings.minor => {
            Some([sectors, flying].map(str::to_owned))
        }
        _ => None,
    })
}

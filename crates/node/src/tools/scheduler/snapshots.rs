//! Scheduled snapshots of a directory, which the active master makes in a client session. The entry
//! point is [`make_snapshot`].

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use jobs::{CLOCK_TOLERANCE_SECONDS, CopyTime, Job, JobResult, Retention};
use moosefs::protocol::ReleaseVersion;
use moosefs::protocol::files::{FileSystemSession, Inode, SNAPSHOT_DIRECTORY, SessionKind};

use super::context::{JobContext, JobError, failed_at, utc_offset};
use super::exchange::fetch_states;
use crate::data::warm;
use crate::host::files;
use crate::host::machine::unix_time;

/// The format of the time is that of `mfsctl snapshot create`, so that `mfsctl snapshot list` shows
/// both kinds.
const TIME_FORMAT: &str = "%Y-%m-%d-%H%M%S";
/// The length of the time at the end of a snapshot's name.
const TIME_BYTES: usize = "2026-11-24-192000Z".len();
/// The master serves nobody while it makes a snapshot. With twice this many inodes, that may last
/// long enough to cause a failover.
const MAX_INODES: u32 = 5_000_000;
const MEMORY_BYTES_PER_INODE: u64 = 400;
/// Older masters would also delete the files that users have added to a snapshot.
const OLDEST_SAFE_VERSION: ReleaseVersion = ReleaseVersion::new(3, 0, 103);

/// Makes a snapshot of `path`. A scheduled run also removes those that the retention does not keep,
/// unless expiry is paused or they are being copied.
pub fn make_snapshot(
    context: &JobContext,
    job: &Job,
    path: &Path,
    keep: Retention,
) -> Result<JobResult, JobError> {
    // One at a time, so that the pauses of the master do not add up, and each memory check includes
    // the previous snapshot.
    let lock =
        files::acquire_lock_file(&context.run_dir.join("snapshots.lock"), Duration::from_secs(60));
    let _lock =
        lock.ok_or_else(|| JobError::Postponed("another snapshot is being made".to_owned()))?;
    context.give_way_to_operator()?;
    if context.query_serving_master()?.version < OLDEST_SAFE_VERSION {
        return Err(JobError::Failed(format!(
            "scheduled snapshots need MooseFS {OLDEST_SAFE_VERSION} or later"
        )));
    }

    // This master may have been down when a pause or a copy began. It asks before it opens the
    // session, which mfsmaster would close during a long wait for another node.
    let other_states = fetch_states(&context.config);
    context.update_state(|state| other_states.into_iter().for_each(|other| state.merge(other)))?;

    let stream = context.connect_to_master(context.config.client_port)?;
    let password = context.config.export_password.as_deref();
    let mut session = FileSystemSession::open(
        stream,
        SessionKind::Root,
        node_files::moosefs::ADMIN_MOUNT,
        password,
    )?;
    let created = SnapshotSeries::open(context, &mut session, path).and_then(|mut series| {
        if context.is_scheduled_run()? {
            series.create_and_prune(job, keep)
        } else {
            series.create_manual(job)
        }
    });
    session.close();

    let path = path.with_file_name(SNAPSHOT_DIRECTORY).join(created?);
    Ok(JobResult { path: Some(path.display().to_string()), ..JobResult::default() })
}

/// Who has started the run that made a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SnapshotOrigin {
    Schedule,
    Operator,
}

impl SnapshotOrigin {
    /// Returns the origin of `snapshot`, or `None` if it is not the path of a job's snapshot of the
    /// directory `source`.
    pub fn of(snapshot: &Path, source: &Path) -> Option<Self> {
        let name =
            snapshot.strip_prefix(source.with_file_name(SNAPSHOT_DIRECTORY)).ok()?.to_str()?;
        [Self::Schedule, Self::Operator].into_iter().find(|origin| {
            name.strip_prefix(&origin.name_prefix(source)).and_then(parse_time).is_some()
        })
    }

    /// Returns what precedes the time in the name of a snapshot of `source`.
    fn name_prefix(self, source: &Path) -> String {
        let word = match self {
            Self::Schedule => "auto",
            Self::Operator => "kept",
        };
        format!("{}-{word}-", source.file_name().unwrap_or_default().display())
    }
}

/// The snapshots of one directory.
struct SnapshotSeries<'a, 'session> {
    context: &'a JobContext,
    session: &'a mut FileSystemSession<'session>,
    source_path: &'a Path,
    source: Inode,
    directory_path: PathBuf,
    directory: Inode,
}

impl<'a, 'session> SnapshotSeries<'a, 'session> {
    fn open(
        context: &'a JobContext,
        session: &'a mut FileSystemSession<'session>,
        source_path: &'a Path,
    ) -> Result<Self, JobError> {
        let source = session
            .lookup_path(source_path.as_os_str().as_bytes())
            .map_err(failed_at(source_path))?
            .inode;

        let directory_path = source_path.with_file_name(SNAPSHOT_DIRECTORY);
        let directory = session
            .lookup_path(backup::parent_directory(source_path).as_os_str().as_bytes())
            .and_then(|parent| session.open_snapshot_directory(&parent))
            .map_err(failed_at(&directory_path))?;
        Ok(Self { context, session, source_path, source, directory_path, directory })
    }

    /// Makes a snapshot with a name that the retention ignores, and returns that name.
    fn create_manual(&mut self, job: &Job) -> Result<String, JobError> {
        let prefix = SnapshotOrigin::Operator.name_prefix(self.source_path);
        let name = format!("{prefix}{}Z", format_time(unix_time()));
        self.create(&name)?;
        self.record_newest(job, &name).map(|()| name)
    }

    /// Makes a snapshot unless there is one for the latest scheduled time, applies the retention,
    /// and returns the snapshot's name.
    fn create_and_prune(&mut self, job: &Job, keep: Retention) -> Result<String, JobError> {
        let now = unix_time();
        let prefix = SnapshotOrigin::Schedule.name_prefix(self.source_path);
        let (future, mut past): (Vec<_>, Vec<_>) = self
            .list(&prefix)?
            .into_iter()
            .partition(|(_, time)| time.utc > now + CLOCK_TOLERANCE_SECONDS);

        // The other master may have made the snapshot just before a failover. But while a clock
        // that was set back passes the snapshots from the future, they only seem to be current.
        let are_times_reliable = self.context.read_record(job).future_copies == future.len();
        let due_at = job.schedule.latest_due_time(now, utc_offset(now));
        let current = past
            .iter()
            .rfind(|(_, time)| are_times_reliable && time.has_zone && time.utc >= due_at);
        let created = match current {
            Some((name, _)) => Ok(name.clone()),
            None => {
                let name = format!("{prefix}{}Z", format_time(now));
                self.create(&name)
                    .inspect(|()| past.push((name.clone(), CopyTime::exact(now, utc_offset(now)))))
                    .map(|()| name)
            }
        };

        // Its copy must not depend on the success of the pruning.
        let created = created.and_then(|name| self.record_newest(job, &name).map(|()| name));

        // Pruning also follows a failure, so that a shorter retention frees a quota.
        let pruned = self.prune(&past, keep);
        let name = created?;
        self.context.update_record(job, |record| record.future_copies = future.len())?;
        pruned.map(|()| name)
    }

    /// Tells the copy job that `name` is the newest snapshot. A retry that has only found its
    /// snapshot leaves a later one of the operator in place.
    fn record_newest(&self, job: &Job, name: &str) -> Result<(), JobError> {
        let time_of = |path: &str| parse_time(path.get(path.len().checked_sub(TIME_BYTES)?..)?);
        let path = self.path_of(name);
        let later_times = time_of(&path).map_or(0, |time| time.utc) + 1..=unix_time();

        self.context.update_record(job, |record| {
            let recorded_time = record.newest_snapshot.as_deref().and_then(time_of);
            if !recorded_time.is_some_and(|time| later_times.contains(&time.utc)) {
                record.newest_snapshot = Some(path);
            }
        })
    }

    fn path_of(&self, name: &str) -> String {
        self.directory_path.join(name).display().to_string()
    }

    /// Returns the scheduled snapshots with their times, the oldest first.
    fn list(&mut self, prefix: &str) -> Result<Vec<(String, CopyTime)>, JobError> {
        let entries = self.session.list_directories(&[self.directory])?.into_iter().flatten();
        let names = entries.filter_map(|entry| String::from_utf8(entry.name).ok());

        let mut snapshots: Vec<_> = names
            .filter_map(|name| parse_time(name.strip_prefix(prefix)?).map(|time| (name, time)))
            .collect();
        snapshots.sort_by_key(|(_, time)| time.utc);
        Ok(snapshots)
    }

    fn create(&mut self, name: &str) -> Result<(), JobError> {
        check_size(
            self.context,
            self.session.query_stats(self.source).map_err(failed_at(self.source_path))?.inodes,
        )?;
        self.session
            .create_protected_snapshot(self.source, self.directory, name.as_bytes(), true)
            .map_err(failed_at(&self.directory_path))
    }

    /// Removes those of `snapshots` that the retention does not keep. Each may take seconds, so a
    /// pause or the start of a copy takes effect between two.
    fn prune(&mut self, snapshots: &[(String, CopyTime)], keep: Retention) -> Result<(), JobError> {
        let kept =
            keep.select(&snapshots.iter().map(|(name, time)| (name, *time)).collect::<Vec<_>>());
        let expired = snapshots.iter().map(|(name, _)| name).filter(|name| !kept.contains(name));

        let mut result = Ok(());
        for name in expired {
            let state = self.context.read_state();
            if state.pause.is_paused() {
                break;
            }
            if state.is_being_copied(&self.context.config.jobs, &self.path_of(name)) {
                continue;
            }
            if let Err(error) = self.session.remove_snapshot(self.path_of(name).as_bytes()) {
                let advice =
                    "`mfsctl snapshot remove` tells why, and `mfsctl snapshot rename` keeps it";
                result = Err(failed_at(&self.directory_path.join(name))(format!(
                    "this expired snapshot cannot be removed ({error}): {advice}"
                )));
            }
        }
        result
    }
}

/// Fails if a snapshot of this many inodes would stall the master or exhaust its memory.
fn check_size(context: &JobContext, inodes: u32) -> Result<(), JobError> {
    if inodes > MAX_INODES {
        return Err(JobError::Failed(format!(
            "it has {inodes} files, and the limit is {MAX_INODES}: schedule its subdirectories \
             instead"
        )));
    }
    warm::check_memory(&context.ha_settings()?, u64::from(inodes) * MEMORY_BYTES_PER_INODE)
        .map_err(|reason| JobError::Failed(reason.text))
}

fn format_time(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap_or_default().strftime(TIME_FORMAT).to_string()
}

/// Parses the end of a scheduled snapshot's name: a time in UTC with `Z`, or in format version 1 a
/// local time without it.
fn parse_time(suffix: &str) -> Option<CopyTime> {
    let digits = suffix.strip_suffix('Z').unwrap_or(suffix);
    let seconds =
        Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, digits).ok()?).ok()?.as_second();

    let to_copy_time = if suffix.ends_with('Z') { CopyTime::exact } else { CopyTime::without_zone };
    (format_time(seconds) == digits).then(|| to_copy_time(seconds, utc_offset(seconds)))
}

//! The health rules that both `mfsctl status` and the alerts of the active master apply. Each
//! returns a [`DataHealthProblem`].

use moosefs::protocol::{
    ChunkHealthSummary, ChunkserverDisk, ChunkserverInfo, DirectoryQuota, MaintenanceMode,
    MasterInfo, QuotaPressure,
};
use serde::{Deserialize, Serialize};

use crate::calendar::DAY;
use crate::config::{Job, JobTask};
use crate::pause::ExpiryPause;
use crate::record::{JobRecord, RunningCopy};

/// The subject of problems that concern the whole cluster instead of one node.
pub const CLUSTER: &str = "cluster";
/// The share of used space at which a warning starts. Chunkservers refuse new chunks shortly before
/// they are full.
pub const SPACE_WARNING_PERCENT: u32 = 90;
/// The share of used space at which the problem becomes critical.
pub const SPACE_CRITICAL_PERCENT: u32 = 95;
/// A job is overdue when it is late by a quarter of its period, and by at least this many seconds.
const MIN_LATENESS_SECONDS: i64 = 1800;
/// A single failure is not reported, because a failover breaks a running job, and the retry follows
/// within seconds.
const MIN_REPORTED_FAILURES: u32 = 2;

macro_rules! problem_kinds {
    ($($name:ident $id:literal,)*) => {
        /// The findings that are also alerts.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum ProblemKind {
            $(#[serde(rename = $id)] $name,)*
        }

        impl ProblemKind {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the id of the finding, which is also the type of the alert.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$name => $id,)*
                }
            }
        }
    };
}

problem_kinds! {
    ChunkserverAway "chunkserver-away",
    ChunkserverNeverSeen "chunkserver-never-seen",
    MetaloggerAway "metalogger-away",
    DiskDamaged "disk-damaged",
    DisksUnknown "disks-unknown",
    ChunksMissing "chunks-missing",
    ChunksEndangered "chunks-endangered",
    SpaceLow "space-low",
    SpaceFull "space-full",
    ChunkserverFull "chunkserver-full",
    QuotaLow "quota-low",
    QuotaFull "quota-full",
    VolumeCopiesDiffer "drbd-verify-differs",
    BackupFailed "backup-failed",
    BackupOverdue "backup-overdue",
    JobFailed "job-failed",
    JobOverdue "job-overdue",
    BackupDiskFull "backup-disk-full",
    CopiesInFuture "copies-in-future",
    ExpiryPaused "expiry-paused",
}

impl ProblemKind {
    /// Returns whether the problem is critical. All others are warnings.
    pub fn is_critical(self) -> bool {
        matches!(
            self,
            Self::ChunkserverAway
                | Self::ChunkserverNeverSeen
                | Self::DiskDamaged
                | Self::ChunksMissing
                | Self::SpaceFull
        )
    }

    fn with(self, message: impl Into<String>) -> DataHealthProblem {
        self.for_item("", message)
    }

    fn for_item(self, item: &str, message: impl Into<String>) -> DataHealthProblem {
        DataHealthProblem {
            kind: self,
            item: item.to_owned(),
            message: message.into(),
            magnitude: 0,
        }
    }
}

/// Something that is wrong with a node or with the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataHealthProblem {
    pub kind: ProblemKind,
    /// The disk, the directory or the job, which distinguishes problems of one kind on one node. Otherwise it is
    /// empty.
    pub item: String,
    pub message: String,
    /// A number that is proportional to the seriousness of the problem, or 0 if there is none.
    #[serde(default)]
    pub magnitude: u64,
}

/// Reports a chunkserver that is disconnected, although it is not in maintenance mode.
pub fn check_chunkserver(server: &ChunkserverInfo) -> Option<DataHealthProblem> {
    let is_lost = !server.connected && server.maintenance == MaintenanceMode::Off;
    is_lost
        .then(|| ProblemKind::ChunkserverAway.with(format!("chunkserver {} is offline", server.id)))
}

/// Describes a chunkserver of the inventory that is not in the master's list.
pub fn chunkserver_never_seen() -> DataHealthProblem {
    ProblemKind::ChunkserverNeverSeen.with("the master does not know a chunkserver at this address")
}

/// Describes a metalogger that is not in the master's list.
pub fn metalogger_away() -> DataHealthProblem {
    ProblemKind::MetaloggerAway
        .with("its metalogger is not connected: its copy of the metadata is falling behind")
}

/// Describes a connected chunkserver that does not answer the query for its disks.
pub fn disks_unknown(reason: &str) -> DataHealthProblem {
    ProblemKind::DisksUnknown.with(format!("the state of its disks is not known: {reason}"))
}

/// Reports a disk that its chunkserver cannot use.
pub fn check_disk(disk: &ChunkserverDisk) -> Option<DataHealthProblem> {
    let message = format!("disk {} is {}", disk.path, disk.state_label());
    (disk.invalid || disk.damaged).then(|| ProblemKind::DiskDamaged.for_item(&disk.path, message))
}

pub fn check_missing_chunks(chunks: &ChunkHealthSummary) -> Option<DataHealthProblem> {
    let count = chunks.missing;
    let chunks_are = format_chunks_are(count);
    let problem = ProblemKind::ChunksMissing
        .with(format!("{chunks_are} missing: the affected files cannot be read"));
    (count > 0).then_some(DataHealthProblem { magnitude: count, ..problem })
}

pub fn check_endangered_chunks(chunks: &ChunkHealthSummary) -> Option<DataHealthProblem> {
    let count = chunks.endangered;
    let chunks_are = format_chunks_are(count);
    (count > 0).then(|| {
        ProblemKind::ChunksEndangered
            .with(format!("{chunks_are} endangered: only one replica of each is left"))
    })
}

/// Formats `1 chunk is` or `12 chunks are`.
fn format_chunks_are(count: u64) -> String {
    if count == 1 { "1 chunk is".to_owned() } else { format!("{count} chunks are") }
}

/// Returns the used share of the connected chunkservers' space, or `None` if they have no space.
pub fn used_space_percent(master: &MasterInfo) -> Option<f64> {
    let total = master.total_space;
    (total > 0).then(|| 100.0 * (1.0 - master.free_bytes().min(total) as f64 / total as f64))
}

/// Reports that the space of the whole cluster is nearly used up.
pub fn check_space(used_percent: f64) -> Option<DataHealthProblem> {
    let limits = [
        (SPACE_CRITICAL_PERCENT, ProblemKind::SpaceFull),
        (SPACE_WARNING_PERCENT, ProblemKind::SpaceLow),
    ];
    let (_, kind) = limits.into_iter().find(|(limit, _)| used_percent >= f64::from(*limit))?;
    let total_per_free_space = (100.0 / (100.0 - used_percent).max(0.01)) as u64;
    Some(DataHealthProblem {
        magnitude: total_per_free_space,
        ..kind.with(format!("{used_percent:.0} % of the space is used"))
    })
}

/// Reports a full chunkserver, unless the whole cluster is full, which [`check_space`] reports.
pub fn check_chunkserver_space(
    server: &ChunkserverInfo,
    cluster_used_percent: f64,
) -> Option<DataHealthProblem> {
    let is_full = server.connected && server.total > 0 && !server.accepts_copies();
    (is_full && cluster_used_percent < f64::from(SPACE_CRITICAL_PERCENT))
        .then(|| ProblemKind::ChunkserverFull.with("its chunkserver is full, others are not"))
}

/// Reports a quota that blocks writes, or soon will.
pub fn check_quota(quota: &DirectoryQuota) -> Option<DataHealthProblem> {
    let (resource, pressure) = quota.pressure()?;
    let (kind, state) = match pressure {
        QuotaPressure::Full => (ProblemKind::QuotaFull, "is used up: writes fail".to_owned()),
        QuotaPressure::NearlyFull => (ProblemKind::QuotaLow, "is nearly used up".to_owned()),
        QuotaPressure::InGrace(seconds) => {
            let time = format_hours(seconds.into());
            (ProblemKind::QuotaLow, format!("exceeds its soft limit: writes fail in {time}"))
        }
    };

    let path = quota.path.replace(char::is_control, "?");
    Some(kind.for_item(&path, format!("the {} quota of {path} {state}", resource.as_str())))
}

/// Reports the blocks that DRBD counts as out of sync although it is connected and both disks are
/// up to date.
pub fn check_volume_copies(out_of_sync_kib: u64) -> Option<DataHealthProblem> {
    let message = format!(
        "both copies are marked UpToDate, but {out_of_sync_kib} KiB differ (found by `drbdadm \
         verify`)"
    );
    (out_of_sync_kib > 0).then(|| ProblemKind::VolumeCopiesDiffer.with(message))
}

/// Reports a job that keeps failing, or else one that is overdue.
pub fn check_job(job: &Job, record: &JobRecord, now: i64) -> Option<DataHealthProblem> {
    let (failed, overdue) = match job.task {
        JobTask::Backup(_) => (ProblemKind::BackupFailed, ProblemKind::BackupOverdue),
        _ => (ProblemKind::JobFailed, ProblemKind::JobOverdue),
    };
    let problem = |kind: ProblemKind, predicate: String| {
        kind.for_item(&job.name, format!("the {} {predicate}", job.description()))
    };
    let last_success = record.last_success.as_ref();
    let age = now.saturating_sub(last_success.map_or(record.scheduled_since, |result| result.time));
    let running_copy = record.confirmed_copy(now);

    // The second failure of a copy may be days away.
    let is_retry_slow =
        running_copy.is_some_and(|copy| now.saturating_sub(copy.started_at) > MIN_LATENESS_SECONDS);
    if let Some(error) = &record.error
        && (record.failures >= MIN_REPORTED_FAILURES || is_retry_slow)
    {
        let history = match (&job.task, last_success) {
            (JobTask::Copy(_), Some(_)) => format!("(last success {} ago) ", format_hours(age)),
            (JobTask::Copy(_), None) => "(no success yet) ".to_owned(),
            _ => String::new(),
        };
        return Some(problem(failed, format!("{history}has failed: {error}")));
    }

    // A copy may take longer than its period, and is expected to take as long as the last one.
    let expected_ms = running_copy.and(last_success).map_or(0, |result| result.duration_ms);
    let lateness = age.saturating_sub_unsigned(expected_ms / 1000);
    let period = job.schedule.period();
    let is_late = lateness > period + (period / 4).max(MIN_LATENESS_SECONDS);

    is_late.then(|| {
        let mut text = format!("({}) has not succeeded for {}", job.schedule, format_hours(age));
        text.extend(record.running_copy.as_ref().map(|copy| describe_running_copy(copy, now)));
        problem(overdue, text)
    })
}

/// Describes what an overdue copy is doing, as a clause that begins with a semicolon.
fn describe_running_copy(copy: &RunningCopy, now: i64) -> String {
    let since = |time| format_hours(now.saturating_sub(time));
    if copy.is_confirmed(now) {
        format!("; the current run has taken {}", since(copy.started_at))
    } else {
        let silence = since(copy.confirmed_at);
        format!("; its node has not reported for {silence}, and {} is kept for it", copy.snapshot)
    }
}

fn format_hours(seconds: i64) -> String {
    format!("{:.1} hours", seconds as f64 / 3600.0)
}

/// Reports that a job's retention does not work as configured, because the disk is full or copies
/// are dated in the future.
pub fn check_retention(job: &Job, record: &JobRecord, now: i64) -> Vec<DataHealthProblem> {
    let mut problems = Vec::new();
    if record
        .made_room_at
        .is_some_and(|time| now.saturating_sub(time) < DAY + job.schedule.period())
    {
        problems.push(ProblemKind::BackupDiskFull.for_item(
            &job.name,
            "the backup disk is full, so the oldest backups were removed early",
        ));
    }

    if record.future_copies > 0 {
        let message = format!(
            "the {} has copies that are dated in the future: {}",
            job.description(),
            record.future_copies
        );
        problems.push(ProblemKind::CopiesInFuture.for_item(&job.name, message));
    }
    problems
}

/// Reports a pause of expiry, so that it is not forgotten.
pub fn check_pause(pause: &ExpiryPause) -> Option<DataHealthProblem> {
    let since =
        jiff::Timestamp::from_second(pause.since?).unwrap_or_default().strftime("%F %R UTC");
    let reason =
        if pause.reason.is_empty() { String::new() } else { format!(": {}", pause.reason) };
    Some(
        ProblemKind::ExpiryPaused.with(format!(
            "the expiry of backups and snapshots has been paused since {since}{reason}"
        )),
    )
}

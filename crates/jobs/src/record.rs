//! The history of one job, which decides when it runs next. The main type is [`JobRecord`]. Times
//! are in seconds since 1970.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::calendar::{HOUR, MINUTE};

/// The delay before the first retry. It doubles with each further attempt, up to an hour.
const FIRST_RETRY_SECONDS: i64 = 10;
/// A result or a copy counts as dated in the future only beyond this difference, because the
/// masters' clocks are never exactly equal.
pub const CLOCK_TOLERANCE_SECONDS: i64 = 60;

/// The history of one job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRecord {
    /// The time of the last change, raised if necessary so that it always grows. Of two copies the
    /// one with the higher revision is valid.
    pub revision: i64,
    /// When the job was first seen in the configuration.
    pub scheduled_since: i64,
    pub last_attempt_at: i64,
    /// The runs since the last success that have failed, were killed or are still running.
    pub attempts: u32,
    /// The runs that have failed since the last success.
    pub failures: u32,
    /// Why the last run has failed, or `None` if it has succeeded.
    pub error: Option<String>,
    pub last_success: Option<JobResult>,
    /// The offset in bytes at which an unfinished verification continues.
    pub resume_at: u64,
    /// How many of the job's backups or snapshots were dated in the future at its last run.
    pub future_copies: usize,
    /// When a backup was last removed because the disk was full.
    pub made_room_at: Option<i64>,
    /// The newest backup at that time.
    pub made_room_after: Option<PathBuf>,
    /// The path of a snapshot job's newest snapshot, even if the run has failed afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_snapshot: Option<String>,
    /// The current run of a copy job. After an interruption, it stays until the next attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running_copy: Option<RunningCopy>,
}

/// The result of a successful run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobResult {
    /// When the run has ended.
    pub time: i64,
    pub node: String,
    pub duration_ms: u64,
    /// The backup or snapshot that was made, tested or copied.
    pub path: Option<String>,
    pub metadata_version: Option<u64>,
    /// By how much the two copies of the volume differed at the end of a verification.
    pub differing_kib: Option<u64>,
    /// Whether a copy job has found its snapshot empty, and has therefore not run its command.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_empty: bool,
}

/// A copy that has started, and has not reported its end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunningCopy {
    /// The path of its snapshot, which does not expire.
    pub snapshot: String,
    pub started_at: i64,
    /// When its node has last confirmed that it runs.
    pub confirmed_at: i64,
}

impl RunningCopy {
    /// How often the node renews [`Self::confirmed_at`].
    pub const CONFIRMATION_SECONDS: i64 = MINUTE;

    /// Returns whether the copy is known to run. Otherwise it was interrupted, or its node is
    /// unreachable.
    pub fn is_confirmed(&self, now: i64) -> bool {
        now.saturating_sub(self.confirmed_at) <= 5 * Self::CONFIRMATION_SECONDS
    }
}

impl JobRecord {
    /// Returns the current run of a copy job, if it is known to run.
    pub fn confirmed_copy(&self, now: i64) -> Option<&RunningCopy> {
        self.running_copy.as_ref().filter(|copy| copy.is_confirmed(now))
    }

    /// Returns whether the job should start now, given its latest scheduled time. A run that was
    /// missed, interrupted or failed is made up.
    pub fn is_due(&self, scheduled_at: i64, now: i64) -> bool {
        let is_current = |time: i64| (scheduled_at..=now + CLOCK_TOLERANCE_SECONDS).contains(&time);
        if self.attempts > 0 && is_current(self.last_attempt_at) {
            return self.is_retry_due(now);
        }
        self.resume_at > 0
            || self.failures > 0
            || !self.last_success.as_ref().is_some_and(|result| is_current(result.time))
    }

    /// Returns whether the delay after the last unsuccessful attempt has passed.
    pub(crate) fn is_retry_due(&self, now: i64) -> bool {
        let doublings = self.attempts.saturating_sub(1).min(10);
        now - self.last_attempt_at >= (FIRST_RETRY_SECONDS << doublings).min(HOUR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_due_until_it_has_succeeded_since_its_scheduled_time() {
        let succeeded_at = |time| JobRecord {
            last_success: Some(JobResult { time, ..JobResult::default() }),
            ..JobRecord::default()
        };
        assert!(JobRecord::default().is_due(1000, 1500));
        assert!(succeeded_at(999).is_due(1000, 1500));
        assert!(!succeeded_at(1000).is_due(1000, 1500));
        assert!(
            succeeded_at(900_000).is_due(1000, 1500),
            "a clock that was ahead must not suspend the job"
        );
        assert!(JobRecord { resume_at: 4096, ..succeeded_at(1000) }.is_due(1000, 1500));
    }

    #[test]
    fn retries_slow_down_but_never_skip_a_scheduled_time() {
        for (attempts, delay) in [(1, 10), (3, 40), (u32::MAX, HOUR)] {
            let record = JobRecord { attempts, last_attempt_at: 1000, ..JobRecord::default() };
            assert_eq!(
                [delay - 1, delay].map(|elapsed| record.is_due(1000, 1000 + elapsed)),
                [false, true]
            );
            assert!(record.is_due(1001, 1001));
        }
    }
}

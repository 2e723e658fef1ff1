//! When a copy job runs, and which snapshot it keeps from expiring. Start with
//! [`JobsState::is_copy_due`].

use crate::config::{CopyTask, Job};
use crate::record::CLOCK_TOLERANCE_SECONDS;
use crate::state::JobsState;

impl JobsState {
    /// Returns the path of the snapshot that the next run of a copy job reads.
    pub fn snapshot_to_copy(&self, task: &CopyTask) -> Option<&str> {
        let record = self.records.get(&task.snapshot_job)?;
        // Releases without copy jobs record only the snapshot of a successful run.
        record.newest_snapshot.as_deref().or_else(|| record.last_success.as_ref()?.path.as_deref())
    }

    /// Returns whether a copy job should start now. It follows the snapshots instead of the clock,
    /// so a snapshot that was made during a long copy is copied next.
    pub fn is_copy_due(&self, job: &Job, task: &CopyTask, now: i64) -> bool {
        let Some(snapshot) = self.snapshot_to_copy(task) else { return false };
        let Some(record) = self.records.get(&job.key()) else { return true };

        if record.attempts > 0 {
            let was_clock_set_back = record.last_attempt_at > now + CLOCK_TOLERANCE_SECONDS;
            return was_clock_set_back || record.is_retry_due(now);
        }
        record.last_success.as_ref().and_then(|result| result.path.as_deref()) != Some(snapshot)
    }

    /// Returns whether one of `jobs` may be copying the snapshot at `path`. This has no time limit,
    /// because a node that the masters cannot ask may still read.
    pub fn is_being_copied(&self, jobs: &[Job], path: &str) -> bool {
        let records = jobs.iter().filter_map(|job| self.records.get(&job.key()));
        records.flat_map(|record| &record.running_copy).any(|copy| copy.snapshot == path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calendar::{DAY, HOUR, MINUTE};
    use crate::problems::check_job;
    use crate::{JobRecord, JobResult, JobRunner, JobTask, RunningCopy, Schedule};

    const NOW: i64 = 100 * DAY;

    fn task() -> CopyTask {
        CopyTask { path: "/data".to_owned(), snapshot_job: "snapshot".to_owned() }
    }

    fn job() -> Job {
        Job {
            name: "copy".to_owned(),
            schedule: Schedule::HOURLY,
            runner: JobRunner::Node("node3".to_owned()),
            task: JobTask::Copy(task()),
        }
    }

    /// Returns the record of a run on the snapshot `old` that has ended `age` seconds ago.
    fn succeeded(age: i64, duration: i64) -> JobRecord {
        let result = JobResult {
            time: NOW - age,
            duration_ms: duration.unsigned_abs() * 1000,
            path: Some("old".to_owned()),
            ..JobResult::default()
        };
        JobRecord { last_success: Some(result), ..JobRecord::default() }
    }

    /// Adds a run on the snapshot `held` to a record. The numbers are ages in seconds.
    fn running(record: JobRecord, started: i64, confirmed: i64) -> JobRecord {
        let copy = RunningCopy {
            snapshot: "held".to_owned(),
            started_at: NOW - started,
            confirmed_at: NOW - confirmed,
        };
        JobRecord { last_attempt_at: copy.started_at, running_copy: Some(copy), ..record }
    }

    fn state(snapshot: JobRecord, copy: JobRecord) -> JobsState {
        let records = [("snapshot".to_owned(), snapshot), (job().key(), copy)].into();
        JobsState { records, ..JobsState::default() }
    }

    fn is_due(newest: Option<&str>, copy: JobRecord) -> bool {
        let snapshot = JobRecord { newest_snapshot: newest.map(Into::into), ..Default::default() };
        state(snapshot, copy).is_copy_due(&job(), &task(), NOW)
    }

    fn problem(record: &JobRecord) -> Option<String> {
        check_job(&job(), record, NOW)
            .map(|found| format!("{}: {}", found.kind.id(), found.message))
    }

    #[test]
    fn a_copy_is_due_until_it_has_copied_the_newest_snapshot() {
        assert!(!is_due(None, JobRecord::default()));
        assert!(is_due(Some("old"), JobRecord::default()));
        assert!(!is_due(Some("old"), succeeded(DAY, 1)));
        assert!(is_due(Some("new"), succeeded(0, DAY)));
    }

    #[test]
    fn a_retry_waits_unless_the_clock_was_set_back() {
        let attempted =
            |age| JobRecord { attempts: 2, last_attempt_at: NOW - age, ..succeeded(DAY, 1) };

        assert!(!is_due(Some("new"), attempted(19)));
        assert!(is_due(Some("old"), attempted(20)));
        assert!(is_due(Some("new"), attempted(-DAY)));
    }

    #[test]
    fn the_last_snapshot_of_an_earlier_release_is_copied() {
        let state = state(succeeded(DAY, 1), JobRecord::default());
        assert_eq!(state.snapshot_to_copy(&task()), Some("old"));
    }

    #[test]
    fn a_silent_node_keeps_one_snapshot_for_as_long_as_it_has_the_job() {
        let state = state(JobRecord::default(), running(succeeded(DAY, 1), 30 * DAY, 30 * DAY));

        assert!(state.is_being_copied(&[job()], "held"));
        assert!(!state.is_being_copied(&[job()], "old"));
        assert!(!state.is_being_copied(&[], "held"));
    }

    #[test]
    fn a_copy_is_overdue_only_if_it_takes_longer_than_the_last_one() {
        let running_for = |seconds| running(succeeded(seconds, 2 * DAY), seconds, 0);

        assert_eq!(problem(&running_for(2 * DAY)), None);
        assert_eq!(
            problem(&running_for(3 * DAY)).unwrap(),
            "job-overdue: the copy of /data (hourly) has not succeeded for 72.0 hours; the current \
             run has taken 72.0 hours"
        );
    }

    #[test]
    fn a_silent_node_is_reported_with_the_snapshot_that_it_keeps() {
        assert_eq!(
            problem(&running(succeeded(2 * HOUR, 2 * DAY), 2 * HOUR, HOUR)).unwrap(),
            "job-overdue: the copy of /data (hourly) has not succeeded for 2.0 hours; its node has \
             not reported for 1.0 hours, and held is kept for it"
        );
    }

    #[test]
    fn a_single_failure_is_reported_if_the_retry_takes_long() {
        let failed =
            JobRecord { failures: 1, error: Some("full".to_owned()), ..succeeded(HOUR, 1) };

        assert_eq!(problem(&running(failed.clone(), 30 * MINUTE, 0)), None);
        assert_eq!(
            problem(&running(failed, 31 * MINUTE, 0)).unwrap(),
            "job-failed: the copy of /data (last success 1.0 hours ago) has failed: full"
        );
    }
}

//! The results of the jobs, which the masters copy from all nodes. The main type is [`JobsState`].
//! Times are in seconds since 1970.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::alert_tracker::AlertTracker;
use crate::config::Job;
use crate::pause::ExpiryPause;
use crate::record::JobRecord;

/// What a node knows about the jobs and the alerts of its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobsState {
    /// The records by [`Job::key`].
    pub records: BTreeMap<String, JobRecord>,
    pub alerts: AlertTracker,
    /// The alerts about quotas. They have their own field, because a peer with 1.1.0 would discard
    /// the whole state for an unknown kind in `alerts`.
    pub quota_alerts: AlertTracker,
    pub pause: ExpiryPause,
}

impl JobsState {
    /// Takes over everything of which another node has a newer copy.
    pub fn merge(&mut self, other: Self) {
        for (key, record) in other.records {
            if self.records.get(&key).is_none_or(|own| own.revision < record.revision) {
                self.records.insert(key, record);
            }
        }
        if self.alerts.revision < other.alerts.revision {
            self.alerts = other.alerts;
        }
        if self.quota_alerts.revision < other.quota_alerts.revision {
            self.quota_alerts = other.quota_alerts;
        }
        self.pause.merge(other.pause);
    }

    /// Gives each of `jobs` a record, and drops all other records. A job whose node never answers
    /// can then become overdue too.
    pub fn register_jobs(&mut self, jobs: &[Job], now: i64) {
        let mut known = std::mem::take(&mut self.records);
        for key in jobs.iter().map(Job::key) {
            let record = known
                .remove(&key)
                .unwrap_or(JobRecord { scheduled_since: now, ..JobRecord::default() });
            self.records.insert(key, record);
        }
    }

    /// Returns the record of `job` for a change, and raises its revision.
    pub fn edit_record(&mut self, job: &Job, now: i64) -> &mut JobRecord {
        let record = self
            .records
            .entry(job.key())
            .or_insert(JobRecord { scheduled_since: now, ..JobRecord::default() });
        record.revision = now.max(record.revision.saturating_add(1));
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{JobRunner, JobTask, Schedule};

    #[test]
    fn the_later_change_wins_even_if_its_clock_is_behind() {
        let job = Job {
            name: "heartbeat".into(),
            schedule: Schedule::HOURLY,
            runner: JobRunner::ActiveMaster,
            task: JobTask::Heartbeat,
        };
        let mut first = JobsState::default();
        let mut second = JobsState::default();
        first.edit_record(&job, 5000).failures = 1;
        second.register_jobs(std::slice::from_ref(&job), 9000);
        second.merge(first.clone());
        second.edit_record(&job, 100).failures += 1;
        second.merge(first.clone());
        first.merge(second.clone());
        assert_eq!([&first, &second].map(|state| state.records["heartbeat"].failures), [2, 2]);
    }
}

//! The state of one scheduled job, as `status` reports it: [`JobStatus`].

use jobs::{Job, JobRecord, JobResult, Schedule};
use serde::{Serialize, Serializer};

/// A job of the inventory with its newest record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobStatus {
    pub job: Job,
    /// `None` if no reachable node knows the job.
    pub record: Option<JobRecord>,
}

impl JobStatus {
    pub fn last_success(&self) -> Option<&JobResult> {
        self.record.as_ref()?.last_success.as_ref()
    }

    /// Returns why the last run has failed, if it has.
    pub fn error(&self) -> Option<&str> {
        self.record.as_ref()?.error.as_deref()
    }
}

/// Serializes only the fields that scripts can rely on.
impl Serialize for JobStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct JobStatusJson<'a> {
            name: &'a str,
            description: String,
            node: Option<&'a str>,
            schedule: Schedule,
            last_success: Option<&'a JobResult>,
            error: Option<&'a str>,
        }

        let job = &self.job;
        let last_success = self.last_success();
        let error = self.error();
        JobStatusJson {
            name: &job.name,
            description: job.description(),
            node: job.fixed_node(),
            schedule: job.schedule,
            last_success,
            error,
        }
        .serialize(serializer)
    }
}

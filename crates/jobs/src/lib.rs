//! What mfsctl and the nodes share about scheduled jobs and the health of the data. Nothing here
//! reads a clock or a file.
//!
//! mfsctl writes a [`JobsConfig`], and the nodes keep a [`JobsState`]. Both `mfsctl status` and the
//! alerts use the rules in [`problems`].

mod alert_tracker;
pub mod calendar;
mod config;
mod copy;
mod pause;
pub mod problems;
mod record;
mod retention;
mod schedule;
mod state;

pub use alert_tracker::{AlertTracker, HealthNotification, HealthObservation};
pub use config::{
    BackupTask, ClusterMember, CopyCommand, CopyTask, Job, JobRunner, JobTask, JobsConfig,
};
pub use pause::ExpiryPause;
pub use record::{CLOCK_TOLERANCE_SECONDS, JobRecord, JobResult, RunningCopy};
pub use retention::{CopyTime, Retention};
pub use schedule::{DEFAULT_MINUTE, DEFAULT_TIME, DEFAULT_WEEKDAY, Schedule};
pub use state::JobsState;

/// The name of the file with the [`JobsState`].
pub const STATE_FILE: &str = "state.json";

//! Progress events of lab operations. The caller decides how they are displayed. See [`LabEvent`]
//! and [`run_with_progress`].

use std::time::{Duration, Instant};

use super::error::Result;

/// A progress report from a lab operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LabEvent<'a> {
    StepStarted(&'a str),
    StepProgress {
        step: &'a str,
        done: usize,
        total: usize,
    },
    StepFinished(&'a str, Duration),
    /// The step failed. The operation returns the error.
    StepFailed(&'a str),
    Note(&'a str),
}

/// The callback that receives progress events. It may be called from several threads.
pub type ProgressCallback<'a> = &'a (dyn Fn(LabEvent<'_>) + Sync);

/// A progress callback that discards every event.
pub fn ignore_progress(_: LabEvent<'_>) {}

/// Runs `work` as a named step, and reports its start and then its duration or its failure.
pub fn run_with_progress<T>(
    progress: ProgressCallback<'_>,
    title: &str,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let started = Instant::now();
    progress(LabEvent::StepStarted(title));
    let result = work();
    progress(if result.is_ok() {
        LabEvent::StepFinished(title, started.elapsed())
    } else {
        LabEvent::StepFailed(title)
    });
    result
}

//! The lines of `mfsctl status` about the last backup, rehearsal, switchover and drill. The entry
//! point is [`describe_records`].

use jobs::{JobResult, JobTask};

use super::format_time_ago;
use crate::fact::journal::RunResult;
use crate::health::OperationRecords;
use crate::health::job_status::JobStatus;
use crate::report::format::{format_bytes, format_ms_as_seconds, format_number, sanitize_line};

/// Returns a label and a description for the last backup, rehearsal, switchover and drill. If one
/// is unknown, its description states where it was searched for or how to run one.
pub fn describe_records(records: &OperationRecords, now: i64) -> Vec<(&'static str, String)> {
    let backup = describe_last_backup(records, now);
    let rehearsal = describe_last_rehearsal(records, now);
    let has_backup_job =
        records.jobs.iter().any(|status| matches!(status.job.task, JobTask::Backup(_)));

    let mut lines = describe_scheduled_jobs(&records.jobs, now);
    if has_backup_job {
        if records.backup.is_some() {
            lines.push(("Last backup from this machine: ", backup));
        }
        if records.rehearsal.is_some() {
            lines.push(("Last test restore from this machine: ", rehearsal));
        }
    } else {
        lines.extend([("Last backup: ", backup), ("Last test restore: ", rehearsal)]);
    }

    lines.push(("Last switchover: ", describe_last_switchover(records, now)));
    lines.push(("Last drill: ", describe_last_drill(records, now)));
    lines
}

fn describe_last_backup(records: &OperationRecords, now: i64) -> String {
    let backups = sanitize_line(&records.backup_location);
    match &records.backup {
        None => format!("none known (only backups made on this machine are known: {backups})"),
        Some(last) => {
            let degraded = if last.degraded.is_empty() {
                String::new()
            } else {
                format!("; DEGRADED: {}", last.degraded.join("; "))
            };
            let path = last.path.display();
            sanitize_line(&format!(
                "{}, metadata version {} of {} in {path}{degraded}",
                format_record_time(&last.time, now),
                format_number(last.version),
                last.node
            ))
        }
    }
}

fn describe_last_rehearsal(records: &OperationRecords, now: i64) -> String {
    let backups = sanitize_line(&records.backup_location);
    match &records.rehearsal {
        None => format!(
            "none known on this machine ({backups}); `mfsctl restore-meta --rehearse` runs one"
        ),
        Some(last) => {
            let took = last
                .took_ms
                .map_or_else(String::new, |ms| format!(", took {}", format_ms_as_seconds(ms)));
            sanitize_line(&format!(
                "{}, version {} from {} restored on {}{took}",
                format_record_time(&last.time, now),
                format_number(last.version),
                last.source,
                last.node
            ))
        }
    }
}

fn describe_last_switchover(records: &OperationRecords, now: i64) -> String {
    match &records.switchover {
        None => format!(
            "none known in the history of {}",
            sanitize_line(&records.switchover_sources.join(", "))
        ),
        Some(last) => sanitize_line(&format!(
            "{}, {} → {}, {}",
            format_record_time(&last.time, now),
            last.from,
            last.to,
            describe_gap_and_result(last.gap_ms, &last.result)
        )),
    }
}

fn describe_last_drill(records: &OperationRecords, now: i64) -> String {
    match &records.drill {
        None => "none known; `mfsctl drill` tests that the standby takes over".to_owned(),
        Some(last) => {
            let kind = if last.crash { ", with a crash" } else { "" };
            sanitize_line(&format!(
                "{}{kind}, {}",
                format_record_time(&last.time, now),
                describe_gap_and_result(last.gap_ms, &last.result)
            ))
        }
    }
}

/// Returns the age of the last successful run of each kind in one line, or `None` if there has been
/// none.
pub fn summarize_records(records: &OperationRecords, now: i64) -> Option<String> {
    let manual = |time: Option<&String>| Some(time?.parse::<jiff::Timestamp>().ok()?.as_second());
    let scheduled = |is_kind: fn(&JobTask) -> bool| {
        records
            .jobs
            .iter()
            .filter(|status| is_kind(&status.job.task))
            .filter_map(|status| Some(status.last_success()?.time))
            .max()
    };

    let complete_backup = records.backup.as_ref().filter(|last| last.degraded.is_empty());
    let backup = manual(complete_backup.map(|last| &last.time));
    let test_restore = manual(records.rehearsal.as_ref().map(|last| &last.time));
    let passed_drill =
        records.drill.as_ref().filter(|last| last.result == RunResult::Done.as_str());
    let times = [
        ("metadata backup", backup.max(scheduled(|task| matches!(task, JobTask::Backup(_))))),
        (
            "test restore",
            test_restore.max(scheduled(|task| matches!(task, JobTask::TestRestore(_)))),
        ),
        ("verification", scheduled(|task| matches!(task, JobTask::Verify { .. }))),
        ("file copy", oldest_copy_time(&records.jobs)),
        ("drill", manual(passed_drill.map(|last| &last.time))),
    ];

    let parts: Vec<String> = times
        .into_iter()
        .filter_map(|(kind, time)| Some(format!("{kind} {}", format_time_ago(now, time?)?)))
        .collect();
    (!parts.is_empty()).then(|| parts.join(" · "))
}

/// Returns the last success of the copy job that has gone longest without one. Returns `None` until
/// all have succeeded, and ignores those that had nothing to copy.
fn oldest_copy_time(jobs: &[JobStatus]) -> Option<i64> {
    let copies = jobs.iter().filter(|status| matches!(status.job.task, JobTask::Copy(_)));
    let results: Option<Vec<_>> = copies.map(JobStatus::last_success).collect();
    results?.into_iter().filter(|result| !result.was_empty).map(|result| result.time).min()
}

/// Returns a line for each kind of scheduled job with its newest result, and one for each copy job.
/// Jobs that fail or are overdue appear as findings.
fn describe_scheduled_jobs(jobs: &[JobStatus], now: i64) -> Vec<(&'static str, String)> {
    let label = |status: &JobStatus| match status.job.task {
        JobTask::Backup(_) => Some("Last backup: "),
        JobTask::TestRestore(_) => Some("Last test restore: "),
        JobTask::Verify { .. } => Some("Last verification: "),
        JobTask::Snapshot { .. } => Some("Last snapshot: "),
        JobTask::Copy(_) | JobTask::BackupCheck(_) | JobTask::Heartbeat => None,
    };
    let describe_group = |group: &[JobStatus]| {
        let newest =
            group.iter().max_by_key(|status| status.last_success().map(|result| result.time))?;
        let mut text = newest
            .last_success()
            .map_or_else(|| "none yet".to_owned(), |result| describe_job_result(result, now));
        if let Some(offset @ 1..) = newest.record.as_ref().map(|record| record.resume_at) {
            text += &format!("; the current run has compared {}", format_bytes(offset));
        }
        Some((label(newest)?, sanitize_line(&format!("{text} ({})", newest.job.schedule))))
    };
    jobs.chunk_by(|first, second| label(first) == label(second))
        .filter_map(describe_group)
        .chain(jobs.iter().filter_map(|status| describe_copy(status, now)))
        .collect()
}

/// Returns the line of a copy job, or `None` for any other job.
fn describe_copy(status: &JobStatus, now: i64) -> Option<(&'static str, String)> {
    let JobTask::Copy(task) = &status.job.task else { return None };
    let mut text = status.last_success().map_or_else(
        || format!("none yet of {}", task.path),
        |result| describe_job_result(result, now),
    );

    if let Some(copy) = status.record.as_ref().and_then(|record| record.confirmed_copy(now)) {
        let age = format_time_ago(now, copy.started_at).unwrap_or_else(|| "just now".to_owned());
        text += &format!("; the current run started {age}");
    }
    Some(("Last file copy: ", sanitize_line(&format!("{text} ({})", status.job.schedule))))
}

fn describe_job_result(result: &JobResult, now: i64) -> String {
    let time = jiff::Timestamp::from_second(result.time).unwrap_or_default().to_string();
    let mut parts = vec![format_record_time(&time, now), format!("on {}", result.node)];
    parts.extend(
        result
            .metadata_version
            .map(|version| format!("metadata version {}", format_number(version))),
    );
    parts.extend(result.differing_kib.map(|kib| {
        if kib == 0 { "no differences".to_owned() } else { format!("{kib} KiB differed") }
    }));
    parts.extend(result.path.clone());
    parts.extend(result.was_empty.then(|| "which was empty".to_owned()));
    parts.join(", ")
}

/// Formats the service gap of a switchover or drill, followed by its result unless that is `done`.
fn describe_gap_and_result(gap_ms: Option<u64>, result: &str) -> String {
    let gap = gap_ms.map_or_else(
        || "gap not measured".to_owned(),
        |ms| format!("gap {}", format_ms_as_seconds(ms)),
    );
    if result == RunResult::Done.as_str() { gap } else { format!("{gap} ({result})") }
}

/// Formats an RFC 3339 time with its age: `2026-11-22 13:10 UTC, 2 d 4 h ago`. Text that cannot be
/// parsed is returned unchanged.
fn format_record_time(time: &str, now: i64) -> String {
    let Ok(at) = time.parse::<jiff::Timestamp>() else { return time.to_owned() };
    let written = at.strftime("%Y-%m-%d %H:%M UTC").to_string();
    match format_time_ago(now, at.as_second()) {
        Some(age) => format!("{written}, {age}"),
        None => written,
    }
}

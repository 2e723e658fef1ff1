//! Records and reports the end of a restore. The entry point is [`finish_restore`].

use serde_json::json;

use super::execute::{RestoreOutcome, RestoreRun};
use crate::engine::run::{self, StopKind};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::health::preflight::CheckResult;
use crate::report;
use crate::step::lifecycle::restore::restore_work_dir;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RERUN_HINT, RunReport, finish_run};
use crate::workflow::rewind;

const OTHER_SOURCE_HINT: &str = "to use another source, name it with --from";

/// Records and reports the end of the restore. An error in `outcome` is recorded as incomplete,
/// and returned without a report.
pub fn finish_restore(
    operation: &mut Operation,
    restore: &RestoreRun,
    outcome: Result<RestoreOutcome>,
) -> Result<()> {
    let result = match &outcome {
        Ok(RestoreOutcome::Serving(checks)) if checks.iter().all(|check| check.passed) => {
            RunResult::Done
        }
        Ok(RestoreOutcome::RolledBack(failures)) if failures.is_empty() => RunResult::RolledBack,
        _ => RunResult::Incomplete,
    };

    finish_run(operation, &RunRecord::new(result, &restore.results), |operation| {
        let outcome = outcome?;
        let restoring = &restore.restoring;
        if restoring.is_rewind && matches!(outcome, RestoreOutcome::Serving(_)) {
            rewind::report_stale_mounts(operation);
        }
        let copies = restore_work_dir(&restoring.run_id);
        let stopped = run::format_stop_reasons(&restore.results).join("\n");
        let checks =
            if let RestoreOutcome::Serving(checks) = &outcome { checks.as_slice() } else { &[] };

        let document = json!({
            "run": operation.run_id,
            "result": result,
            "seconds": operation.elapsed_seconds(),
            "restore": restoring.run_id,
            "on": restoring.target,
            "version": restoring.build.version,
            "checks": checks,
            "stopped": stopped,
            "copies": copies,
        });
        let verdict = restore_verdict(operation, restore, outcome, &copies, &stopped);
        Ok(RunReport { document: Some(document), text: Vec::new(), verdict })
    })
}

/// Returns the closing lines of a restore that succeeded, or the error that says in which state
/// it has left the metadata.
///
/// `copies` is the directory with the old metadata, and `stopped` says where hosts have
/// stopped.
fn restore_verdict(
    operation: &Operation,
    restore: &RestoreRun,
    outcome: RestoreOutcome,
    copies: &str,
    stopped: &str,
) -> Result<Vec<String>> {
    let copies = describe_saved_copies(restore, copies);
    let interrupted_or =
        |kind| if operation.interrupt.is_requested() { ErrorKind::Interrupted } else { kind };

    match outcome {
        RestoreOutcome::Serving(checks) => serving_verdict(operation, restore, &checks, &copies),
        RestoreOutcome::RolledBack(failures) if failures.is_empty() => {
            let kind = interrupted_or(ErrorKind::RolledBack);
            let message = operation.masker.mask(&format!(
                "{stopped}\n\
                 the metadata was not replaced, everything is as before; {copies}"
            ));
            Err(Error::new(kind, message.trim().to_owned())
                .hint(RERUN_HINT)
                .hint(OTHER_SOURCE_HINT))
        }
        RestoreOutcome::RolledBack(failures) => {
            let message = format!(
                "{stopped}\n\
                 the metadata was not replaced, but not everything could be undone:\n\
                 {}",
                failures.join("\n")
            );
            Err(Error::new(ErrorKind::Incomplete, operation.masker.mask(message.trim()))
                .hint(RERUN_HINT)
                .hint("automatic failover resumes within an hour"))
        }
        RestoreOutcome::Paused => {
            let kind = interrupted_or(ErrorKind::Incomplete);
            let state = "the metadata on the repaired volume is not verified yet: no master is \
                         active, and automatic failover is paused for up to an hour";
            let error =
                Error::new(kind, operation.masker.mask(format!("{stopped}\n{state}").trim()));
            Err(error.hint(RERUN_HINT).hint(OTHER_SOURCE_HINT))
        }
        RestoreOutcome::Incomplete => Err(incomplete_restore_error(operation, restore, stopped)),
    }
}

/// Describes where the old metadata is saved. `copies` is its directory on the nodes.
fn describe_saved_copies(restore: &RestoreRun, copies: &str) -> String {
    let without = if restore.unsaved_metaloggers.is_empty() {
        String::new()
    } else {
        format!(" (not on {})", restore.unsaved_metaloggers.join(", "))
    };
    format!(
        "the old metadata is saved in {copies} on masters and metaloggers{without}, and on the \
         volume"
    )
}

/// Returns the verdict for restored metadata that is being served: an error if a check failed.
fn serving_verdict(
    operation: &Operation,
    restore: &RestoreRun,
    checks: &[CheckResult],
    copies: &str,
) -> Result<Vec<String>> {
    if checks.iter().all(|check| check.passed) {
        let summary = format!(
            "done: the metadata is restored and served ({} s); {copies}",
            operation.elapsed_seconds()
        );
        return Ok([summary].into_iter().chain(restore.metalogger_hints.clone()).collect());
    }

    let message = format!(
        "the metadata is restored and served, but there are problems{}; {copies}",
        report::preflight::format_failed_checks(checks)
    );
    let failed = checks.iter().filter(|check| !check.passed);
    let fixes = failed.map(|check| format!("{}: {}", check.name, check.fix));
    let hints = fixes.chain(restore.metalogger_hints.clone());
    Err(Error::new(ErrorKind::Incomplete, message).with_hints(hints))
}

/// Builds the error for a restore that failed after its metadata was or may have been installed.
fn incomplete_restore_error(operation: &Operation, restore: &RestoreRun, stopped: &str) -> Error {
    let mut stops = restore.results.values().filter_map(|result| result.stopped.as_ref());
    let is_unclear = stops.any(|stop| stop.kind == StopKind::Unclear);
    let kind = if is_unclear { ErrorKind::Unknown } else { ErrorKind::Incomplete };
    let place = if is_unclear {
        "it is not known whether the restored metadata is in place"
    } else {
        "the restored metadata is in place"
    };

    let message = format!("{stopped}\n{place}, and the restore is not finished");
    let error = Error::new(kind, operation.masker.mask(message.trim())).hint(RERUN_HINT);
    let instead = "to restore from the copies again instead, add --start-over";
    if restore.restoring.is_resumed { error.hint(instead) } else { error }
}

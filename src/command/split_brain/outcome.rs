//! Verifies and reports the end of a split-brain resolution. The entry point is
//! [`finish_resolution`].

use serde_json::json;

use super::probe_both_sides;
use super::resolution::SplitBrainResolution;
use crate::engine::run;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::volume_side::VolumeSide;
use crate::health::split_brain::{ReplicationDiagnosis, diagnose_split_brain};
use crate::report::{self, format};
use crate::step::SideBackup;
use crate::step::ha_agent::split_brain::side_backup_kind;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};

/// Records the end of the run, then verifies and reports it. `outcome` is whether every step
/// succeeded.
pub fn finish_resolution(
    operation: &mut Operation,
    resolution: &SplitBrainResolution,
    outcome: Result<bool>,
) -> Result<()> {
    let result = operation.run_result(run::all_succeeded(&resolution.results));
    let record = RunRecord::new(result, &resolution.results);
    finish_run(operation, &record, |operation| verify_resolution(operation, resolution, outcome))
}

/// Prints where the discarded side is saved, also after an error. Then observes both sides
/// again and builds the report.
fn verify_resolution(
    operation: &mut Operation,
    resolution: &SplitBrainResolution,
    outcome: Result<bool>,
) -> Result<RunReport> {
    let copy = resolution.copy.as_ref().map(|(there, here, bytes)| {
        json!({
            "node": there,
            "here": here.display().to_string(),
            "bytes": bytes,
        })
    });
    if let Some((there, here, bytes)) = &resolution.copy {
        report::print_message(&format!(
            "the discarded side's metadata ({}) is saved:\n  {there}\n  {}",
            format::format_bytes(*bytes),
            here.display()
        ));
    }

    let image =
        resolution.image.as_ref().map(|(there, bytes)| json!({ "node": there, "bytes": bytes }));
    if let Some((there, bytes)) = &resolution.image {
        report::print_message(&format!(
            "a block image of the discarded side's volume ({}) is saved:\n  {there}\n\
             `mfsctl docs block image` says how to get the metadata out of it",
            format::format_bytes(*bytes)
        ));
    }

    let steps_succeeded = outcome?;
    let observed = probe_both_sides(operation.cluster, &mut operation.fleet);
    let state = observed.as_ref().map_or(ReplicationDiagnosis::Unknown, |sides| {
        diagnose_split_brain(&sides[0], &sides[1]).state
    });
    let stopped: Vec<String> = run::format_stop_reasons(&resolution.results)
        .iter()
        .map(|line| operation.masker.mask(line))
        .collect();
    let document = json!({
        "run": operation.run_id,
        "seconds": operation.elapsed_seconds(),
        "state": state,
        "copy": copy,
        "image": image,
        "stopped": stopped,
    });
    let verdict =
        resolution_verdict(operation, resolution, observed, state, steps_succeeded, &stopped);
    Ok(RunReport { document: Some(document), text: Vec::new(), verdict })
}

/// Returns the closing line if every step succeeded and both sides are in sync, and otherwise
/// the error that says how to continue.
fn resolution_verdict(
    operation: &Operation,
    resolution: &SplitBrainResolution,
    observed: Result<[VolumeSide; 2]>,
    state: ReplicationDiagnosis,
    steps_succeeded: bool,
    stopped: &[String],
) -> Result<Vec<String>> {
    let with_stop_reasons =
        |text: String| operation.masker.mask(format!("{text}\n{}", stopped.join("\n")).trim_end());
    let again = "run the same command again: completed steps are kept";
    let sides = match observed {
        Ok(sides) => sides,
        Err(error) => {
            return Err(Error::new(
                ErrorKind::Unknown,
                with_stop_reasons(format!("the result is not known: {}", error.message())),
            )
            .hint(format!("once both masters can be reached, {again}")));
        }
    };

    if steps_succeeded && state == ReplicationDiagnosis::InSync {
        let kept = resolution.options.surviving_master.as_deref().unwrap_or_default();
        return Ok(vec![format!(
            "healed: {kept} is kept, both sides are connected and in sync ({} s)",
            operation.elapsed_seconds()
        )]);
    }

    let error = match operation.interrupt.is_requested() {
        true => Error::new(ErrorKind::Interrupted, "stopped by the operator").hint(again),
        false => Error::new(
            ErrorKind::Incomplete,
            with_stop_reasons(format!("not finished: {}", state.description_and_fix().0)),
        )
        .hint(format!("fix what is shown above, then {again}")),
    };
    let files_not_saved = side_backup_kind(&resolution.options) == SideBackup::Files
        && resolution.copy.is_none()
        && state != ReplicationDiagnosis::InSync;
    let error = match files_not_saved && !operation.interrupt.is_requested() {
        true => error.hint(
            "if files of the discarded side cannot be read, add `--image` to save its volume as a \
             block image",
        ),
        false => error,
    };

    let is_serving = sides.iter().any(|side| side.listening && side.vip);
    match sides.iter().find(|side| !side.hold.is_empty()) {
        Some(held) if !is_serving => Err(error.hint(format!(
            "no master is active, and automatic failover on {} is paused for up to an hour: \
             `mfsctl ha resume` lets the masters serve as before",
            held.node
        ))),
        _ => Err(error),
    }
}

//! `mfsctl file check --compare`: lists the files whose replicas differ. The entry point is
//! [`run_comparison`].

use serde_json::json;

use super::check::{FileCheckArgs, missing_chunks_error};
use super::compare::{ComparedFile, Comparison, ComparisonTotals, FileQueue, compare_replicas};
use super::differences::DifferenceReport;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::files::path;
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::files::{self, json_with_paths};
use crate::workflow::operation::Operation;

/// Compares the replicas of every file below the paths, or in the whole file system, and prints the
/// result. Fails unless every chunk is readable, and known to have identical replicas.
pub fn run_comparison(context: &CommandContext, args: &FileCheckArgs) -> Result<()> {
    let mut paths = files::parse_paths(&args.paths)?;
    if paths.is_empty() {
        paths.push(b"/".to_vec());
    }
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;

    let queue = files::with_operation_session(&mut operation, |files| {
        FileQueue::below_paths(files, &paths)
    })?;
    let comparison = compare_replicas(&mut operation, queue, &[])?;
    let differences = DifferenceReport::new(&mut operation, comparison);

    if context.is_json() {
        print_json(&cluster.name, &differences);
    } else {
        print_text(context, &differences);
    }
    conclude(&differences.comparison)
}

fn print_json(cluster_name: &str, differences: &DifferenceReport) {
    let comparison = &differences.comparison;
    let files = comparison.files.iter().map(|file| {
        json_with_paths(&[("path", &file.target.path)], differences.chunks_to_json(file))
    });

    report::print_json(&json!({
        "cluster": cluster_name,
        "counts": comparison.counts,
        "comparison": comparison.totals,
        "unavailable": comparison.unavailable,
        "files": Vec::from_iter(files),
    }));
}

fn print_text(context: &CommandContext, differences: &DifferenceReport) {
    let describe_file = |file: &ComparedFile| {
        let mut lines = vec![format!("{}:", path::display_path(&file.target.path))];
        if file.missing_chunks > 0 {
            lines.push(format!("  {} missing", format_count(file.missing_chunks, "chunk")));
        }
        lines.extend(differences.describe_chunks(file, |_, _| ""));
        lines.join("\n")
    };

    let comparison = &differences.comparison;
    if files::stream_lines(&comparison.files, describe_file) {
        report::print_data(&report::files::render_copy_counts(&comparison.counts, context.color));
        report::print_data(&describe_totals(&comparison.totals));
    }
}

/// Returns a line such as `1,200 chunks have identical replicas, 1 has differing ones`.
fn describe_totals(totals: &ComparisonTotals) -> String {
    let count = |number, phrase| format_count(format::format_number(number), phrase);
    let mut parts = vec![
        format!("{} identical replicas", count(totals.identical, "chunk has")),
        format!("{} differing ones", count(totals.different, "has")),
    ];

    for (number, verb, rest) in [
        (totals.not_compared, "was", "not compared"),
        (totals.single_replica, "has", "only one"),
        (totals.erasure_coded, "is", "erasure-coded"),
    ] {
        if number > 0 {
            parts.push(format!("{} {rest}", count(number, verb)));
        }
    }
    parts.join(", ") + "\n"
}

/// Returns the error for the worst result, and warns of the others.
fn conclude(comparison: &Comparison) -> Result<()> {
    let mut errors = Vec::new();

    let differing = comparison.differing_files().count() as u64;
    if differing > 0 {
        let message =
            format_count(format::format_number(differing), "file has") + " replicas that differ";
        errors.push(Error::failed(message).hint(
            "`mfsctl file repair PATH --keep NODE` keeps the replica on that node, and sets the \
             others aside",
        ));
    }

    let unreadable = comparison.files.iter().filter(|file| file.missing_chunks > 0).count();
    if unreadable > 0 {
        errors.push(missing_chunks_error(unreadable));
    }
    errors.extend(comparison.ensure_complete().err());

    let mut errors = errors.into_iter();
    let worst = errors.next();
    for error in errors {
        report::print_message(&format!("warning: {}", error.message()));
    }
    worst.map_or(Ok(()), Err)
}

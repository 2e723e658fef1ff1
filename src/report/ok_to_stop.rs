//! Renders whether it is safe to stop some nodes. The entry point is [`render_stop_assessment`].

use super::preflight::{render_check_results, render_results_table};
use crate::health::ok_to_stop::{CountBounds, StopAssessment, StopSafety};
use crate::plural::format_count;

/// Renders the reasons for and against stopping the nodes, the remedies, the expected impact and
/// the conclusion. The checks of a safe stop share one line, unless `verbose` is set.
pub fn render_stop_assessment(assessment: &StopAssessment, verbose: bool, color: bool) -> String {
    let title = format!("Checks for stopping {}", assessment.nodes.join(", "));
    let reasons = if assessment.safety == StopSafety::Safe && !verbose {
        render_check_results(&title, &assessment.checks, verbose, color)
    } else {
        render_results_table(&title, "reason", &assessment.checks, color)
    };
    format!("{reasons}{}{}\n", render_stop_impact(assessment), stop_assessment_headline(assessment))
}

/// Returns one line that states whether stopping the nodes is safe, unsafe or not known.
pub fn stop_assessment_headline(assessment: &StopAssessment) -> String {
    let nodes = assessment.nodes.join(", ");
    match assessment.safety {
        StopSafety::Safe => format!("{nodes}: safe to stop now"),
        StopSafety::Unknown => format!("{nodes}: it is not known whether it is safe to stop"),
        StopSafety::Unsafe => format!("{nodes}: NOT safe to stop now"),
    }
}

/// Renders the impact of the stop: affected chunks, when replication would begin, and which mounts
/// would disappear.
fn render_stop_impact(assessment: &StopAssessment) -> String {
    let impact = &assessment.impact;
    let mut lines = Vec::new();
    let format_range = |b: CountBounds| {
        if b.min == b.max { b.max.to_string() } else { format!("{} to {}", b.min, b.max) }
    };
    if let Some(chunks) = impact.chunks {
        lines.push(format!(
            "chunks while stopped: {} missing, up to {} endangered, up to {} under goal",
            format_range(chunks.missing),
            chunks.max_endangered,
            chunks.max_undergoal
        ));
        lines.push(match impact.replication_held_seconds {
            _ if impact.in_maintenance => {
                "new replicas: none until the maintenance ends".to_owned()
            }
            Some(seconds) => {
                format!(
                    "new replicas: replication starts {seconds} s after a clean stop, but \
                     immediately after a crash or power loss"
                )
            }
            None => "new replicas: replication starts immediately (MooseFS before 3.0.75, or \
                     another chunkserver is offline without maintenance mode)"
                .to_owned(),
        });
    }

    if !impact.mounts.is_empty() {
        lines.push(format!(
            "mounts that become unavailable: {} ({} open)",
            impact.mounts.join(", "),
            format_count(impact.open_files, "file")
        ));
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use moosefs::protocol::{MaintenanceMode, ReleaseVersion};

    use super::*;
    use crate::health::ClusterReport;
    use crate::health::ok_to_stop::{StopRequest, assess_stop};

    /// `maintenance on` refers the operator to this output.
    #[test]
    fn no_replication_is_promised_during_maintenance() {
        let cluster = crate::step::testing::reference_cluster();
        let mut report = crate::health::testing::healthy_report();
        let nodes = BTreeSet::from(["node3".to_owned()]);
        let output = |report: &ClusterReport| {
            render_stop_assessment(
                &assess_stop(&cluster, report, &StopRequest::machines(&nodes)),
                false,
                false,
            )
        };

        assert!(
            output(&report).contains("new replicas: replication starts 1800 s after a clean stop")
        );
        report.master_report_mut().chunkservers[0].maintenance = MaintenanceMode::On;
        assert!(output(&report).contains("new replicas: none until the maintenance ends"));

        report.master_report_mut().version = ReleaseVersion::new(3, 0, 72);
        assert!(
            output(&report).contains("new replicas: none until the maintenance ends"),
            "only a clean stop does not hold them there"
        );

        report.master_report_mut().chunkservers[1].connected = false;
        assert!(
            output(&report).contains("new replicas: replication starts immediately"),
            "another one is away without maintenance"
        );
    }
}

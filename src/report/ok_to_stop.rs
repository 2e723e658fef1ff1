//! The answer to "may these stop?", for people.

use crate::health::ok_to_stop::{Between, Judgement, Verdict};

/// Reasons as a table, what to do about those against it, and what would suffer.
pub fn render(judgement: &Judgement, color: bool) -> String {
    let nodes = judgement.nodes.join(", ");
    let reasons = super::gate::judged(&format!("May {nodes} stop"), "reason", &judgement.reasons, color);
    format!("{reasons}{}{}\n", suffers(judgement), headline(judgement))
}

pub fn headline(judgement: &Judgement) -> String {
    let nodes = judgement.nodes.join(", ");
    match judgement.verdict {
        Verdict::Safe => format!("{nodes}: safe to stop now"),
        Verdict::Unknown => format!("{nodes}: it is not known whether it is safe to stop"),
        Verdict::Unsafe => format!("{nodes}: NOT safe to stop now"),
    }
}

fn suffers(judgement: &Judgement) -> String {
    let suffers = &judgement.suffers;
    let mut lines = Vec::new();
    let between = |b: Between| if b.least == b.most { b.most.to_string() } else { format!("{} to {}", b.least, b.most) };
    if let Some(chunks) = suffers.chunks {
        lines.push(format!(
            "chunks meanwhile: {} missing, up to {} endangered, up to {} under goal",
            between(chunks.missing),
            chunks.endangered_most,
            chunks.undergoal_most
        ));
        lines.push(match suffers.replication_held_seconds {
            _ if suffers.in_maintenance => "new copies: none until the maintenance ends".to_owned(),
            Some(seconds) => {
                format!("new copies: begin {seconds} s after a clean stop, but at once after a crash or power loss")
            }
            None => "new copies: begin at once (MooseFS before 3.0.75, or another chunkserver away without maintenance)".to_owned(),
        });
    }
    if !suffers.mounts.is_empty() {
        lines.push(format!("mounts that disappear: {} ({} files open)", suffers.mounts.join(", "), suffers.open_files));
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::health::ClusterReport;
    use crate::health::ok_to_stop::{StopRequest, judge};
    use crate::protocol::{Maintenance, Version};

    /// `maintenance on` sends its reader here.
    #[test]
    fn nobody_counts_on_copies_that_a_maintenance_prevents() {
        let (cluster, mut report) = (crate::step::testing::cluster(), crate::health::testing::healthy());
        let nodes = BTreeSet::from(["node3".to_owned()]);
        let said = |report: &ClusterReport| render(&judge(&cluster, report, &StopRequest::machines(&nodes)), false);
        assert!(said(&report).contains("new copies: begin 1800 s after a clean stop"));
        report.master_report_mut().chunkservers[0].maintenance = Maintenance::On;
        assert!(said(&report).contains("new copies: none until the maintenance ends"));
        report.master_report_mut().version = Version::new(3, 0, 72);
        assert!(said(&report).contains("new copies: none until the maintenance ends"), "only a clean stop does not hold them there");
        report.master_report_mut().chunkservers[1].connected = false;
        assert!(said(&report).contains("new copies: begin at once"), "another one is away without maintenance");
    }
}

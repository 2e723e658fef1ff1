//! The health rule for corruption of the file system on the metadata volume,
//! [`check_volume_corruption`].

use super::super::catalogue::ha_agent;
use super::super::{CLUSTER, ClusterReport, Findings};
use super::failover::reachable_masters;

/// Reports the earliest corruption that a master has recorded. The volume is replicated, so it
/// concerns both.
pub fn check_volume_corruption(report: &ClusterReport, findings: &mut Findings) {
    let records =
        reachable_masters(report).filter_map(|node| node.facts.ha_agent.corruption.as_ref());
    let expected = "no corruption since the last repair";
    let Some(record) = records.min_by_key(|record| (record.origin.is_none(), &record.origin))
    else {
        if reachable_masters(report).next().is_some() {
            findings.add_ok(CLUSTER, "no corruption of the metadata volume is recorded", expected);
        }
        return;
    };

    let origin = match &record.origin {
        Some((time, node)) => format!("{node} recorded on {}", time.strftime("%Y-%m-%d %H:%M UTC")),
        None => "a master has recorded".to_owned(),
    };
    let message =
        format!("the file system on the metadata volume is corrupt; {origin}: {}", record.message);
    findings.add(&ha_agent::VOLUME_CORRUPT, CLUSTER, message, expected);
}

//! The rule about corruption of the file system on the metadata volume.

use super::super::catalogue::takeover;
use super::super::{CLUSTER, ClusterReport, Found};
use super::takeover::masters;

/// Reports the earliest corruption that a master has recorded. The volume is replicated, so it concerns both.
pub fn volume_corruption(report: &ClusterReport, found: &mut Found) {
    let records = masters(report).filter_map(|node| node.facts.takeover.corruption.as_ref());
    let wanted = "no corruption since the last repair";
    let Some(record) = records.min_by_key(|record| (record.origin.is_none(), &record.origin)) else {
        if masters(report).next().is_some() {
            found.ok(CLUSTER, "no corruption of the metadata volume is recorded", wanted);
        }
        return;
    };
    let origin = match &record.origin {
        Some((time, node)) => format!("{node} recorded on {}", time.strftime("%Y-%m-%d %H:%M UTC")),
        None => "a master has recorded".to_owned(),
    };
    let message = format!("the file system on the metadata volume is corrupt; {origin}: {}", record.message);
    found.say(&takeover::VOLUME_CORRUPT, CLUSTER, message, wanted);
}

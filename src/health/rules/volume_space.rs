//! The health rule for the free space on the metadata volume: [`check_metadata_volume_space`].

use super::super::catalogue::ha_agent;
use super::super::{ClusterReport, Findings};
use super::failover::reachable_masters;
use crate::fact::drbd_status::DrbdResource;
use crate::fact::ha_report::{MetadataVolumeSpace, SpaceState};

/// Reports if the metadata volume on the active master is nearly or completely full.
pub fn check_metadata_volume_space(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        if let Some(space) = node.agent.as_ref().and_then(|a| a.space.as_ref()) {
            let in_sync = node.drbd.as_ref().is_some_and(DrbdResource::is_in_sync);
            add_volume_space_finding(findings, &node.name, space, in_sync);
        }
    }
}

/// Adds the finding for the free space that the active master's HA agent reports. The advice
/// depends on `in_sync`, because the volume can only grow while both masters are in sync.
pub fn add_volume_space_finding(
    findings: &mut Findings,
    node: &str,
    space: &MetadataVolumeSpace,
    in_sync: bool,
) {
    let expected = "free space, and a reserve";
    let usage = space.describe();
    let (definition, message) = match (space.state, space.needed_mib) {
        (SpaceState::Ok, _) => {
            return findings.add_ok(node, format!("metadata volume: {usage}"), expected);
        }
        (SpaceState::Low, Some(needed)) => {
            let consequence = format!(
                "mfsmaster needs {needed} MiB to save its metadata at the top of the next hour, \
                 and exits if it cannot"
            );
            (
                &ha_agent::VOLUME_FULL,
                format!("the metadata volume has too little free space: {usage}; {consequence}"),
            )
        }
        (SpaceState::Low, None) => {
            (&ha_agent::VOLUME_LOW, format!("the metadata volume is nearly full: {usage}"))
        }
        (SpaceState::Full, _) => (
            &ha_agent::VOLUME_FULL,
            format!("the metadata volume is FULL: {usage}; writing changes will soon fail"),
        ),
    };

    if in_sync {
        return findings.add(definition, node, message, expected);
    }
    let fix = "do not stop or kill mfsmaster; delete old directories under .mfsctl-restore and \
               .mfs-ha and any backups on the volume; the volume can grow only when both masters \
               are in sync again";
    findings.add_with_fix(definition, node, message, expected, fix);
}

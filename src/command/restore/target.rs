//! Selects the master that performs a restore, and plans for it and for the other participating
//! nodes. The entry point is [`select_target_master`].

use std::cmp::Reverse;

use super::sources::RestoreSnapshot;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::drbd::BackingContent;
use crate::fact::drbd_status::DrbdDataState;
use crate::health::preflight::CheckContext;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::Playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::step::lifecycle::restore::{MetadataRestore, takes_part_in_restore};
use crate::step::storage::drbd::volume::is_disk_attached;
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::operation;

/// Returns the reachable master that is best suited to perform the restore; see
/// [`preferred_master`]. Refuses if no master is reachable.
pub fn select_target_master<'a>(
    cluster: &'a Cluster,
    snapshot: &RestoreSnapshot,
) -> Result<&'a Node> {
    let reachable =
        cluster.masters().into_iter().filter(|n| snapshot.restore_facts.contains_key(&n.name));
    preferred_master(cluster, &snapshot.state, reachable).ok_or_else(|| {
        let lines: Vec<String> =
            snapshot.unreachable.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
        Error::new(ErrorKind::Refused, "no master can be reached")
            .nothing_changed()
            .with_details(&format!("\n{}", lines.join("\n")))
            .hint("bring a master back online; `mfsctl status` shows why they cannot be reached")
    })
}

/// Returns the DRBD Primary among `masters`, else one whose disk is UpToDate, else one with an
/// attached disk, else one whose backing device has DRBD metadata, else the first. A master whose
/// disk was rolled back cannot perform a restore, so it comes last unless it is Primary or
/// UpToDate.
fn preferred_master<'a>(
    cluster: &Cluster,
    state: &ClusterState,
    masters: impl Iterator<Item = &'a Node>,
) -> Option<&'a Node> {
    masters.min_by_key(|master| {
        let facts = step::facts_of(state, &master.name);
        let is_up_to_date = facts
            .and_then(|f| f.drbd.resource(cluster))
            .is_some_and(|r| r.disk == DrbdDataState::UpToDate);
        Reverse((
            step::is_primary(cluster, state, &master.name),
            is_up_to_date,
            !facts.is_some_and(|f| f.ha_agent.is_disk_rolled_back),
            facts.is_some_and(|f| is_disk_attached(cluster, f)),
            facts.is_some_and(|f| f.drbd.backing == BackingContent::Drbd),
        ))
    })
}

/// Returns the context for the checks of a restore, with `target` as the destination and its peer
/// as the origin.
pub fn restore_check_context<'a>(
    cluster: &'a Cluster,
    snapshot: &'a RestoreSnapshot,
    target: &'a Node,
) -> CheckContext<'a> {
    let from = cluster.peer(target);
    CheckContext { cluster, report: &snapshot.report, state: &snapshot.state, from, to: target }
}

/// Plans the given stages, or all if `stages` is empty, for the masters and metaloggers that
/// responded to the restore probe.
pub fn plan_on_reachable_nodes(
    playbook: &Playbook,
    cluster: &Cluster,
    snapshot: &RestoreSnapshot,
    restoring: &MetadataRestore,
    stages: &[&str],
) -> Result<ClusterPlan> {
    let is_participant =
        |n: &&Node| takes_part_in_restore(n) && snapshot.restore_facts.contains_key(&n.name);
    let scope = PlanScope::for_hosts(
        cluster.nodes.iter().filter(is_participant).map(|n| n.name.clone()),
        stages,
    );
    let options = RunOptions {
        restore: Some(restoring.clone()),
        operator: operation::operator_identity(),
        ..RunOptions::default()
    };
    plan::build_plan(playbook, cluster, &snapshot.state, &scope, &options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::StepFixture;

    /// A master's line in `/proc/drbd`, the content of its backing device, and whether its disk was
    /// rolled back.
    type MasterDisk = (&'static str, BackingContent, bool);

    const DOWN: &str = "cs:Unconfigured";
    const DISKLESS: &str = "cs:WFConnection ro:Secondary/Unknown ds:Diskless/DUnknown C r-----";
    const OUTDATED: &str = "cs:WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown C r-----";
    const UP_TO_DATE: &str = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----";
    const PRIMARY: &str = "cs:WFConnection ro:Primary/Unknown ds:Diskless/DUnknown C r-----";

    fn chosen_master(node1: &MasterDisk, node2: &MasterDisk) -> String {
        let mut world = StepFixture::new();
        for (node, (status, backing, is_rolled_back)) in [("node1", node1), ("node2", node2)] {
            let minor = world.cluster.drbd.minor();
            world.set_proc_drbd(
                node,
                &format!("version: 8.4.11 (api:1/proto:86-101)\n {minor}: {status}\n"),
            );
            let facts = world.facts_mut(node);
            facts.drbd.backing = backing.clone();
            facts.ha_agent.is_disk_rolled_back = *is_rolled_back;
        }
        preferred_master(&world.cluster, &world.state, world.cluster.masters().into_iter())
            .unwrap()
            .name
            .clone()
    }

    #[test]
    fn the_master_with_the_better_disk_is_chosen_in_both_orders() {
        let best_first: [MasterDisk; 6] = [
            (PRIMARY, BackingContent::Drbd, false),
            (UP_TO_DATE, BackingContent::Drbd, false),
            (OUTDATED, BackingContent::Drbd, false),
            (DISKLESS, BackingContent::Drbd, false),
            (DOWN, BackingContent::Absent, false),
            (OUTDATED, BackingContent::Drbd, true),
        ];
        for (rank, better) in best_first.iter().enumerate() {
            assert_eq!(chosen_master(better, better), "node1", "{better:?} on both");
            for worse in &best_first[rank + 1..] {
                assert_eq!(
                    [chosen_master(better, worse), chosen_master(worse, better)],
                    ["node1", "node2"],
                    "{better:?}, {worse:?}"
                );
            }
        }
    }
}

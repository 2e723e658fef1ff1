//! Selects the master that performs a restore, and plans for it and for the other participating nodes. The entry point is
//! [`select_target_master`].

use super::sources::RestoreSnapshot;
use crate::error::{Error, ErrorKind, Result};
use crate::health::preflight::CheckContext;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::Playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::step::lifecycle::restore::{MetadataRestore, takes_part_in_restore};
use crate::step::{self, RunOptions};
use crate::workflow::operation;

/// Returns the reachable master that performs the restore: the DRBD Primary, else one whose disk is UpToDate, else any, in order of
/// preference. Refuses if no master is reachable.
pub fn select_target_master<'a>(cluster: &'a Cluster, snapshot: &RestoreSnapshot) -> Result<&'a Node> {
    let masters = cluster.masters();
    let mut reachable: Vec<&&Node> = masters.iter().filter(|n| snapshot.restore_facts.contains_key(&n.name)).collect();
    // A master whose disk was rolled back cannot perform a restore, so it comes last.
    reachable.sort_by_key(|n| step::facts_of(&snapshot.state, &n.name).is_some_and(|facts| facts.ha_agent.is_disk_rolled_back));
    let up_to_date = |n: &&&&Node| {
        let resource = step::facts_of(&snapshot.state, &n.name).and_then(|f| f.drbd.resource(cluster));
        resource.is_some_and(|r| r.disk == crate::fact::drbd_status::DrbdDataState::UpToDate)
    };
    let primary = reachable.iter().find(|n| step::is_primary(cluster, &snapshot.state, &n.name));
    let best = primary.or_else(|| reachable.iter().find(up_to_date)).or_else(|| reachable.first());
    best.map(|n| **n).ok_or_else(|| {
        let lines: Vec<String> = snapshot.unreachable.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
        Error::new(ErrorKind::Refused, "no master can be reached")
            .nothing_changed()
            .with_details(&format!("\n{}", lines.join("\n")))
            .hint("bring one of them back; `mfsctl status` shows why they cannot be reached")
    })
}

/// Returns the context for the checks of a restore, with `target` as the destination and its peer as the origin.
pub fn restore_check_context<'a>(cluster: &'a Cluster, snapshot: &'a RestoreSnapshot, target: &'a Node) -> CheckContext<'a> {
    let from = cluster.peer(target);
    CheckContext { cluster, report: &snapshot.report, state: &snapshot.state, from, to: target }
}

/// Plans the given stages, or all if `stages` is empty, for the masters and metaloggers that responded to the restore probe.
pub fn plan_on_reachable_nodes(
    playbook: &Playbook,
    cluster: &Cluster,
    snapshot: &RestoreSnapshot,
    restoring: &MetadataRestore,
    stages: &[&str],
) -> Result<ClusterPlan> {
    let is_participant = |n: &&Node| takes_part_in_restore(n) && snapshot.restore_facts.contains_key(&n.name);
    let scope = PlanScope::for_hosts(cluster.nodes.iter().filter(is_participant).map(|n| n.name.clone()), stages);
    let options = RunOptions { restore: Some(restoring.clone()), operator: operation::operator_identity(), ..RunOptions::default() };
    plan::build_plan(playbook, cluster, &snapshot.state, &scope, &options)
}

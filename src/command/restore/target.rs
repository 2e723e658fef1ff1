//! Chooses the master that does a restore, and plans for it and for the other nodes that take part.

use super::look::RestoreSnapshot;
use crate::error::{Error, Kind, Result};
use crate::health::gate::GateContext;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::Playbook;
use crate::playbook::plan::{self, Plan, Scope};
use crate::step::lifecycle::restore::{Restoring, takes_part};
use crate::step::{self, RunOptions};
use crate::workflow::operation;

/// The master that restores: the Primary, else the preferred one whose data is up to date.
pub fn target<'a>(cluster: &'a Cluster, seen: &RestoreSnapshot) -> Result<&'a Node> {
    let masters = cluster.masters();
    let reachable: Vec<&&Node> = masters.iter().filter(|n| seen.sites.contains_key(&n.name)).collect();
    let up_to_date = |n: &&&&Node| {
        let resource = step::facts_of(&seen.state, &n.name).and_then(|f| f.drbd.resource(cluster));
        resource.is_some_and(|r| r.disk == crate::fact::drbd_status::Disk::UpToDate)
    };
    let primary = reachable.iter().find(|n| step::is_primary(cluster, &seen.state, &n.name));
    let best = primary.or_else(|| reachable.iter().find(up_to_date)).or_else(|| reachable.first());
    best.map(|n| **n).ok_or_else(|| {
        let lines: Vec<String> = seen.unreachable.iter().map(|(node, why)| format!("{node}: {why}")).collect();
        Error::new(Kind::Refused, "no master can be reached")
            .nothing_changed()
            .with_details(&format!("\n{}", lines.join("\n")))
            .hint("bring one of them back; `mfsctl status` shows why they cannot be reached")
    })
}

pub fn gate_context<'a>(cluster: &'a Cluster, seen: &'a RestoreSnapshot, target: &'a Node) -> GateContext<'a> {
    let from = cluster.peer(target);
    GateContext { cluster, report: &seen.report, state: &seen.state, from, to: target }
}

/// Plans these stages, or all if none is named, for the masters and metaloggers that answered.
pub fn plan_on_reachable_nodes(
    playbook: &Playbook,
    cluster: &Cluster,
    seen: &RestoreSnapshot,
    restoring: &Restoring,
    only: &[&str],
) -> Result<Plan> {
    let asked = |n: &&Node| takes_part(n) && seen.sites.contains_key(&n.name);
    let scope = Scope::of(cluster.nodes.iter().filter(asked).map(|n| n.name.clone()), only);
    let options = RunOptions { restore: Some(restoring.clone()), operator: operation::operator(), ..RunOptions::default() };
    plan::plan(playbook, cluster, &seen.state, &scope, &options)
}

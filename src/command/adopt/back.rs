//! The way back from an adoption, open until the service was moved.

use super::{Args, options};
use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result};
use crate::fact::adoption::{Stage, stage};
use crate::health::adoption::Left;
use crate::inventory::model::{Node, Role};
use crate::playbook;
use crate::playbook::plan::{self, Plan, Scope};
use crate::report;
use crate::step::{ClusterState, facts_of};
use crate::workflow::operation::Operation;

pub fn undo(operation: &mut Operation, args: &Args, left: Left, state: &ClusterState) -> Result<()> {
    let Left::All(from, to) = left else {
        let message = "the service has moved, so the old takeover cannot come back";
        return Err(Error::refused(message).hint("`mfsctl adopt` finishes what is left"));
    };
    if [from, to].iter().all(|n| facts_of(state, &n.name).is_some_and(|facts| stage(facts) == Stage::Before)) {
        report::say("nothing to undo: no adoption was begun");
        return Ok(());
    }
    let scope = Scope::only(&["standby", "serving", "retry"]);
    let plan = plan::plan(&playbook::embedded("adopt")?, operation.cluster, state, &scope, &options())?;
    let what = format!("the kept files and the old keepalived come back on {} and {}; {} serves on", from.name, to.name, from.name);
    if args.dry_run {
        report::text(&what);
        return Ok(());
    }
    operation.confirm(args.yes, &what)?;
    operation.begin()?;
    let undone = put_back(operation, &plan, from, to);
    let stopped = run::stopped(&undone);
    operation.end(&undone);
    if stopped.is_empty() {
        report::say("done: the old takeover is back");
        return Ok(());
    }
    Err(Error::new(Kind::Incomplete, operation.masker.mask(&stopped.join("\n"))).hint("fix what is shown above, then run this again"))
}

/// Undoes the preparation, whichever run began it: of the masters first where the service is, so that it is elected again.
pub fn put_back(operation: &mut Operation, plan: &Plan, from: &Node, to: &Node) -> Results {
    let chunkservers = operation.cluster.with_role(Role::Chunkserver).map(|node| (node, "retry"));
    let mut results = Results::new();
    for (node, stage) in chunkservers.chain([(from, "serving"), (to, "standby")]) {
        results.entry(node.name.clone()).or_default().done.push((stage.to_owned(), String::new()));
    }
    operation.undo(plan, &results)
}

//! `mfsctl start`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::StartArgs;
use super::run::{self, Command, finish_service_command};
use super::selection::Selection;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run::{Results, StopKind, Stopped, well};
use crate::error::{Error, Result};
use crate::health::gate::Answer;
use crate::health::started;
use crate::inventory::model::{Cluster, Role};
use crate::playbook;
use crate::step::moosefs::leaving;
use crate::step::{ClusterState, RunOptions};
use crate::workflow::change::{self, acceptable};
use crate::workflow::observe::{begin, look_until};
use crate::workflow::operation::Operation;
use crate::workflow::switchover::{Direction, SAME_VERSIONS};

/// Longest time until what has been started is seen where it belongs.
const SEEN_WITHIN: Duration = Duration::from_secs(180);

pub fn stages(role: Role) -> &'static [&'static str] {
    match role {
        Role::Master => &["takeover", "serving"],
        Role::Metalogger => &["metaloggers"],
        Role::Chunkserver => &["chunkservers"],
        Role::Client => &["clients"],
    }
}

pub fn start(context: &Context, args: &StartArgs) -> Result<()> {
    acceptable(&args.accept, &[SAME_VERSIONS])?;
    let cluster = context.cluster()?;
    let what = Selection::parse(&cluster, &args.what)?;
    let (mut operation, seen) = begin(context, &cluster, "start", args.change.dry_run)?;
    let mut without = run::left_out(Command::Start, &what, &cluster, &seen.state, args.skip_unreachable)?;
    without.extend(removed(&cluster, &what, &seen.state)?);
    let options = RunOptions { new_release: !args.accept.is_empty(), ..RunOptions::default() };
    let job = Job::new("start", &cluster, what.scope(stages, &without), options, seen.state)?;
    if args.change.dry_run {
        return change::dry_run(&operation, &job.plan, false);
    }
    let question = format!("start {}: {} actions", what.name, job.plan.len());
    let results = change::confirm_and_apply(&mut operation, job, false, args.change.yes, &question)?;
    let checks = if well(&results) { until_up(&mut operation, &what)? } else { Vec::new() };
    let ended = finish_service_command(&mut operation, ("start", &what.name), &results, &checks, None);
    ended.map_err(|error| if what.whole && lack_chunkservers(&results) { error.hint(WITHOUT) } else { error })
}

/// Nodes that were removed and are still in the inventory: their daemons stay stopped. Refused where nothing else is to be started.
fn removed(cluster: &Cluster, what: &Selection, state: &ClusterState) -> Result<BTreeSet<String>> {
    let gone: BTreeSet<String> = cluster.nodes.iter().filter(|node| leaving::has_left(state, node)).map(|node| node.name.clone()).collect();
    match what.nodes.first() {
        Some(name) if what.nodes.is_subset(&gone) => {
            Err(Error::refused(format!("{name} was removed from the cluster")).hint(format!("`mfsctl node add {name}` takes it back")))
        }
        _ => Ok(gone),
    }
}

/// What to do when a chunkserver does not come back soon.
const WITHOUT: &str = "clients wait for every chunkserver and chunk; to mount them now: `mfsctl start metaloggers clients` (files whose \
                       chunks are missing cannot be read)";

/// Whether the master serves, and chunkservers or chunks are what the rest waits for.
fn lack_chunkservers(results: &Results) -> bool {
    let stops = |stopped: &Stopped| ["chunkservers", "connected"].contains(&stopped.stage.as_str());
    let own = |stopped: &Stopped| matches!(stopped.kind, StopKind::Failed | StopKind::Unclear | StopKind::Refused);
    results.values().filter_map(|r| r.stopped.as_ref()).any(|stopped| stops(stopped) && own(stopped))
}

/// Looks until what was started is seen where it belongs.
pub fn until_up(operation: &mut Operation, what: &Selection) -> Result<Vec<Answer>> {
    let (cluster, whole) = (operation.cluster, playbook::embedded("start")?.verify);
    Ok(look_until(operation, SEEN_WITHIN, |now| {
        let mut checks = if what.whole { Direction::away(cluster, &now.state).verify(&whole, now, now) } else { Vec::new() };
        checks.extend(started::judge(&now.report, &what.nodes, &what.roles));
        (checks.iter().all(|c| c.passed), checks)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::run::HostResult;
    use crate::inventory::layout::moosefs::LEAVING_FILE;
    use crate::step::testing::World;

    #[test]
    fn nodes_that_were_removed_stay_stopped() {
        let mut world = World::new();
        world.file("node3", LEAVING_FILE, "left node\n", 0o644);
        let left_out = |words: &str| {
            let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
            removed(&world.cluster, &Selection::parse(&world.cluster, &words).unwrap(), &world.state)
        };
        for words in ["", "chunkservers", "node3 node4"] {
            assert_eq!(left_out(words).unwrap(), BTreeSet::from(["node3".to_owned()]), "{words}");
        }
        assert!(left_out("node3").unwrap_err().hints[0].contains("`mfsctl node add node3`"));
    }

    #[test]
    fn clients_may_go_without_a_chunkserver_but_not_without_a_master() {
        let stops = |stage: &str, kind| {
            let stopped = Stopped { stage: stage.to_owned(), action: None, reason: String::new(), kind };
            lack_chunkservers(&[("node3".to_owned(), HostResult { stopped: Some(stopped), ..HostResult::default() })].into())
        };
        assert!(stops("chunkservers", StopKind::Failed) && stops("connected", StopKind::Failed));
        assert!(!stops("serving", StopKind::Failed) && !stops("chunkservers", StopKind::Blocked));
    }
}

//! Both masters from DRBD 8.4 to 9, the standby first: it gets a new copy, which is compared, and takes over; then the other one.

use serde_json::json;

use super::masters::back_up;
use super::{Args, halfway, halted};
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run;
use crate::error::{Error, Result};
use crate::fact::drbd_versions::{BRIDGE, apart};
use crate::inventory::model::{Cluster, Node};
use crate::playbook;
use crate::playbook::plan::Scope;
use crate::report;
use crate::step::storage::drbd;
use crate::step::{ClusterState, RunOptions, facts_of, why_unknown};
use crate::workflow::change::{dry_run, refuse_closed, refuse_refused, show_gates};
use crate::workflow::observe::first_look;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::{self, Direction};

const PLAYBOOK: &str = "upgrade-drbd";
/// Backup, standby, switchover, the other one, and twice as much for what changes meanwhile.
const ROUNDS: usize = 10;

pub fn run(context: &Context, args: &Args) -> Result<()> {
    if args.to.is_some() {
        return Err(Error::input("--to: the version of DRBD is that of the packages that you installed on the masters"));
    }
    let mut changed = false;
    rounds(context, args, &mut changed).map_err(|e| if changed { halfway(e) } else { e })
}

/// Each round looks again and does the one thing that is next, so that it goes on wherever it was cut off.
fn rounds(context: &Context, args: &Args, changed: &mut bool) -> Result<()> {
    let cluster = &context.cluster()?;
    let gates = playbook::embedded(PLAYBOOK)?.gates;
    let (mut agreed, mut backed_up) = (false, false);
    for _ in 0..ROUNDS {
        let mut operation = Operation::new(context, cluster)?;
        let seen = first_look(&mut operation, "upgrade drbd", args.dry_run)?;
        let way = Direction::away(cluster, &seen.state);
        let versions = modules(way, &seen.state)?;
        let is_due = |node: &Node| facts_of(&seen.state, &node.name).is_some_and(|facts| drbd::is_due(cluster, facts));
        if !is_due(way.to) && !is_due(way.from) {
            return done(context, cluster, &versions, if *changed { "done" } else { "nothing to do" });
        }
        let answers = way.ask(&gates, &seen);
        let scope = Scope::of([way.to.name.clone()], &[]);
        let job = is_due(way.to).then(|| Job::new(PLAYBOOK, cluster, scope, RunOptions::default(), seen.state.clone())).transpose()?;
        if !agreed {
            show_gates(&operation, &answers);
        }
        refuse_closed(&operation, &answers, &[])?;
        if let Some(job) = &job {
            refuse_refused(&operation, &[&job.plan])?;
        }
        if args.dry_run {
            report::say(&question(way));
            return job.map_or(Ok(()), |job| dry_run(&operation, &job.plan, false));
        }
        if !agreed {
            operation.confirm(args.yes, &question(way))?;
            agreed = true;
        }
        if !backed_up {
            back_up(operation, args, None, "")?;
            backed_up = true;
            continue;
        }
        *changed = true;
        let Some(job) = job else {
            // The switchover takes the operator lock for itself.
            drop(operation);
            switchover::part_of(context, "upgrade drbd", way.to, &[])?;
            continue;
        };
        operation.begin()?;
        let results = operation.converge(job)?;
        operation.end(&results);
        let stopped = run::stopped(&results);
        if !stopped.is_empty() {
            return Err(halted(operation.masker.mask(&format!("{}\n  {} still serves", stopped.join("\n"), way.from.name))));
        }
    }
    Err(halted("DRBD is not upgraded, although every step was done: `mfsctl status` shows what is wrong".to_owned()))
}

/// The module that each master runs, the one that serves first. Nothing is begun before both have 9 on disk: one that is rebooted in
/// between would come back with 8.4, and lack what was written since.
fn modules(way: Direction, state: &ClusterState) -> Result<[String; 2]> {
    let of = |node: &Node| {
        let facts = facts_of(state, &node.name).ok_or_else(|| {
            Error::refused(format!("{}: {}", node.name, why_unknown(state, &node.name))).hint("both masters must be reached")
        })?;
        let version = facts.drbd.installed().unwrap_or("none");
        if !version.starts_with("9.") {
            return Err(Error::refused(format!("the DRBD module installed on {} is {version}, not 9", node.name)).hint(
                "install the module of DRBD 9 and its drbd-utils on both masters, and reboot neither: see `mfsctl docs drbd 8.4 to 9`",
            ));
        }
        Ok([facts.drbd.module(), Some(version)])
    };
    let both = [(way.from.name.as_str(), of(way.from)?), (way.to.name.as_str(), of(way.to)?)];
    if let Some(message) = apart(both) {
        return Err(Error::refused(message).hint(BRIDGE));
    }
    Ok(both.map(|(_, [runs, _])| runs.unwrap_or_default().to_owned()))
}

fn question(way: Direction) -> String {
    format!(
        "each master, {} first, gives up its copy of the metadata volume and gets a new one for DRBD 9 (at most {} a second): until it has \
         that, nobody can take over. In between, {0} takes over from {2}",
        way.to.name, way.cluster.drbd.resync_rate, way.from.name
    )
}

fn done(context: &Context, cluster: &Cluster, versions: &[String; 2], word: &str) -> Result<()> {
    if context.json() {
        report::json(&json!({ "result": word, "drbd": versions }));
    }
    let names: Vec<&str> = cluster.masters().iter().map(|node| node.name.as_str()).collect();
    report::say(&format!("{word}: DRBD {} runs on {}", versions[0], names.join(" and ")));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::World;

    #[test]
    fn nothing_is_begun_with_a_module_that_the_other_master_would_refuse() {
        let with = |installed: &str| {
            let mut world = World::new();
            for node in ["node1", "node2"] {
                let drbd = &mut world.facts(node).drbd;
                (drbd.status.version, drbd.available) = (Some("8.4.11".to_owned()), Some(installed.to_owned()));
            }
            modules(Direction::away(&world.cluster, &world.state), &world.state).map_err(|error| error.message())
        };
        assert!(with("9.1.8").is_ok());
        assert!(with("9.1.7").unwrap_err().contains("DRBD 8.4.11 on node1 and 9.1.7 on node2 do not replicate"));
        assert!(with("8.4.11").unwrap_err().contains("is 8.4.11, not 9"));
    }
}

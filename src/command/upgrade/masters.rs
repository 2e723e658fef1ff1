//! Both masters: the packages downloaded, the metadata backed up, the standby first, the switchover, then the other one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::state::{UpgradeState, Work, act};
use super::{Args, Job, halfway, halted};
use crate::engine::history;
use crate::engine::interrupt::Interrupt;
use crate::engine::run::HostResult;
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::fact::{capability, release};
use crate::health::gate::{Answer, Gate};
use crate::health::upgrade::{self, Part};
use crate::inventory::model::Node;
use crate::playbook::{self, Playbook, Selector, Stage};
use crate::report;
use crate::report::backup::made;
use crate::workflow::backup;
use crate::workflow::change::refuse_closed;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::{self, Direction};

/// The gate of a switchover that an upgrade is the reason of.
const BESIDES: &[Gate] = &[Gate::SameVersions];
/// Download, backup, standby, switchover, the other one, and twice as much for what changes meanwhile.
const ROUNDS: usize = 10;

pub fn run(job: Job) -> Result<()> {
    let (mut changed, mut behind) = (false, None);
    let ended = rounds(job, &mut changed, &mut behind).map_err(|e| if changed { halfway(e) } else { e });
    ended.map_err(|e| match &behind {
        Some((node, version)) => no_standby(e, node, version),
        None => e,
    })
}

/// A halt while one master alone can read the metadata: what that means, and the way on.
fn no_standby(error: Error, node: &str, version: &str) -> Error {
    let version = release::upstream(version);
    error
        .with_details(&format!("\n  {node} cannot take over until it has MooseFS {version} too"))
        .hint(format!("there is no standby until then: go on with `mfsctl upgrade masters --to {version}`"))
}

/// Each round looks again and does the one thing that is next, so that it goes on wherever it was cut off.
/// `behind` is the master that cannot read the metadata any more, and the version it lacks.
fn rounds(job: Job, changed: &mut bool, behind: &mut Option<(String, String)>) -> Result<()> {
    let Job { args, playbook, to, operation, .. } = job;
    let (context, cluster) = (operation.context, operation.cluster);
    drop(operation);
    let (mut downloaded, mut backed_up, mut worked) = (false, false, false);
    for _ in 0..ROUNDS {
        // One operation holds one lock; each round takes it again.
        let mut operation = Operation::new(context, cluster)?;
        let state = UpgradeState::look(&mut operation, Some("upgrade masters"), false)?;
        let work = state.work(cluster, Part::Masters, to, args.stop_within)?;
        if work.is_done() {
            if worked {
                monitor(&mut operation, playbook, &state, &work)?;
                hooks(&mut operation, playbook, &state, &work)?;
            }
            return Ok(());
        }
        let gates = state.gates(cluster, &work, false, args.accept_goal_1);
        refuse_closed(&operation, &gates, &[])?;
        worked = true;
        let way = Direction::away(cluster, &state.seen.state);
        let (active, standby) = (way.from, way.to);
        let moves = work.replaces_master(&active.name);
        if moves {
            refuse_closed(&operation, &movable(way, &state)?, &[])?;
        }
        let old = state.one_way(cluster, &work.version);
        let alone = upgrade::too_old(capability::takes_over, cluster, &state.releases, &work.version).is_some();
        if moves && !downloaded && work.installs() {
            download(&mut operation, playbook, &state, &work, active)?;
            downloaded = true;
            go_on(&operation.interrupt)?;
            // What is planned next must know the repositories as they are now.
            continue;
        }
        if moves && !backed_up {
            back_up(operation, args, old.as_deref(), &work.version)?;
            backed_up = true;
            continue;
        }
        if alone && !moves {
            *behind = Some((standby.name.clone(), work.version.clone()));
        }
        let next = [(standby, true), (active, !moves)].into_iter().find(|(node, now)| *now && work.left.contains(&node.name));
        if let Some((node, _)) = next {
            operation.begin()?;
            *changed = true;
            let plan = work.plan_of(playbook, cluster, &state.seen.state, std::slice::from_ref(&node.name), |s| !s.steps.is_empty())?;
            let outcome = act(&mut operation, &plan, &node.name);
            let done = outcome.clone().unwrap_or_default();
            let results = BTreeMap::from([(node.name.clone(), HostResult::done(done))]);
            operation.end_as(RunResult::from_success(outcome.is_ok()), &results);
            outcome.map_err(|e| halted(format!("{}: {e}\n  {} still serves", node.name, active.name)))?;
            *behind = None;
            operation.monitor.note(&format!("{}: has the packages of {}", node.name, work.version));
            if moves {
                go_on(&operation.interrupt)?;
            }
        } else {
            go_on(&operation.interrupt)?;
            operation.monitor.note(&format!("{} takes over with the new program", standby.name));
            // The switchover takes the operator lock for itself.
            drop(operation);
            let moved = switchover::part_of(context, "upgrade masters", standby, BESIDES);
            // Incomplete: it has taken over, with problems.
            if alone && matches!(&moved, Ok(()) | Err(Error { kind: Kind::Incomplete, .. })) {
                *behind = Some((active.name.clone(), work.version.clone()));
            }
            moved?;
            *changed = true;
        }
    }
    Err(halted(
        "not all masters are upgraded, although every step was done: `mfsctl upgrade masters --dry-run` shows what is left".to_owned(),
    ))
}

/// Asked before an operation is dropped on the way to the switchover: the next one knows nothing of a Ctrl-C that came before it.
fn go_on(interrupt: &Interrupt) -> Result<()> {
    if interrupt.requested() { Err(halted("stopped by the operator before the switchover".to_owned())) } else { Ok(()) }
}

/// Does what takes minutes, in which nobody would keep the operator lock: it is released, and the next round takes it again.
fn unlocked(operation: Operation, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let interrupt = operation.interrupt.clone();
    go_on(&interrupt)?;
    drop(operation);
    work()?;
    // A Ctrl-C that came too late for that work is for what follows.
    go_on(&interrupt)
}

/// The playbook with one stage of one step instead of its own.
fn only(playbook: &Playbook, id: &str, title: &str, step: &str) -> Playbook {
    let (id, title, steps) = (id.to_owned(), title.to_owned(), vec![step.to_owned()]);
    Playbook { stages: vec![Stage { id, title, on: Selector::Masters, steps, ..Stage::default() }], ..playbook.clone() }
}

/// The new packages of both into their own caches, before the first is installed: once MooseFS 4 has stored the metadata, a master that
/// cannot get them is no standby.
fn download(operation: &mut Operation, playbook: &Playbook, state: &UpgradeState, work: &Work, active: &Node) -> Result<()> {
    let own = only(playbook, "download", "The new packages are downloaded", "upgrade-master-download");
    let plan = work.plan_of(&own, operation.cluster, &state.seen.state, &work.left, |_| true)?;
    operation.begin()?;
    let mut results = BTreeMap::new();
    let outcome: std::result::Result<(), String> = work.left.iter().try_for_each(|name| {
        let done = act(operation, &plan, name).map_err(|e| format!("{name}: {e}"))?;
        results.insert(name.clone(), HostResult::done(done));
        Ok(())
    });
    operation.end_as(RunResult::from_success(outcome.is_ok()), &results);
    outcome.map_err(|e| halted(format!("{e}\n  nothing was installed, {} serves as before", active.name)))
}

/// Gates of the switchover that will be needed, asked before the first package.
fn movable(way: Direction, state: &UpgradeState) -> Result<Vec<Answer>> {
    let mut names = playbook::embedded("failover")?.gates;
    names.retain(|name| !BESIDES.contains(name));
    Ok(way.ask(&names, &state.seen))
}

/// Where the backup goes; `old` is the version that cannot read the metadata any more after this. Nothing else is kept where its last
/// metadata lie, so that no `--keep` gives them up. A new line of versions goes by its first number.
fn backup_dir(to: Option<&Path>, old: Option<&str>, new: &str) -> Result<PathBuf> {
    let new = release::upstream(new);
    let apart = old.map(|old| {
        let name = if upgrade::line(old) == upgrade::line(new) { new } else { new.split('.').next().unwrap_or(new) };
        format!("before-moosefs-{name}")
    });
    Ok(match (to, apart) {
        (Some(dir), Some(apart)) => dir.join(apart),
        (Some(dir), None) => dir.to_owned(),
        (None, apart) => history::state_dir().map_err(Error::failed)?.join(apart.as_deref().unwrap_or("backups")),
    })
}

/// Ends the operation, and backs the metadata up; `old` and `new` as for [`backup_dir`].
pub(super) fn back_up(operation: Operation, args: &Args, old: Option<&str>, new: &str) -> Result<()> {
    let context = operation.context;
    operation.monitor.note("the metadata is backed up first");
    let request = backup::Request { to: backup_dir(args.backup_to.as_deref(), old, new)?, from: None, keep: None, quiet: false };
    unlocked(operation, || {
        let cluster = context.cluster()?;
        let outcome = backup::back_up(context, &cluster, &request).and_then(|backup| {
            if !context.json() {
                report::data(&made(&backup.made()));
            }
            backup.judged()
        });
        outcome.map_err(|e| {
            let hint = "this backup may be the only way back, so nothing starts without it; choose another directory with --backup-to";
            Error::new(e.kind, "nothing was upgraded").with_cause(e).hint(hint)
        })
    })
}

/// The web monitor, whose package may have another name now: on both, from facts seen after the packages came.
fn monitor(operation: &mut Operation, playbook: &Playbook, state: &UpgradeState, work: &Work) -> Result<()> {
    let cluster = operation.cluster;
    let own = only(playbook, "monitor", "The web monitor runs the new program", "upgrade-monitor");
    let names: Vec<String> = cluster.with_role(Part::Masters.role()).map(|n| n.name.clone()).collect();
    let plan = work.plan_of(&own, cluster, &state.seen.state, &names, |_| true)?;
    for name in &names {
        // Files are served without it.
        if let Err(reason) = act(operation, &plan, name) {
            operation.monitor.note(&format!("{name}: the web monitor does not run yet, `mfsctl provision` repairs it: {reason}"));
        }
    }
    Ok(())
}

/// The site's own commands, on both.
fn hooks(operation: &mut Operation, playbook: &Playbook, state: &UpgradeState, work: &Work) -> Result<()> {
    let cluster = operation.cluster;
    if playbook.stages.iter().all(|s| !s.steps.is_empty()) {
        return Ok(());
    }
    let names: Vec<String> = cluster.with_role(Part::Masters.role()).map(|n| n.name.clone()).collect();
    let plan = work.plan_of(playbook, cluster, &state.seen.state, &names, |s| s.steps.is_empty())?;
    for name in &names {
        act(operation, &plan, name).map_err(|e| halted(format!("{name}: {e}")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::fake::FakeConnector;
    use crate::workflow::testing::operation;

    #[test]
    fn a_ctrl_c_at_the_end_of_the_backup_ends_the_upgrade() {
        for pressed in [false, true] {
            let operation = operation(&FakeConnector::new());
            let interrupt = operation.interrupt.clone();
            let ended = unlocked(operation, || {
                if pressed {
                    interrupt.request();
                }
                Ok(())
            });
            assert_eq!(ended.is_err(), pressed);
        }
    }

    #[test]
    fn a_halt_after_the_switchover_says_that_there_is_no_standby() {
        let error = no_standby(halted("node1: no mirror\n  node2 still serves".to_owned()), "node1", "4.59.2-1");
        assert_eq!(error.message(), "node1: no mirror\n  node2 still serves\n  node1 cannot take over until it has MooseFS 4.59.2 too");
        assert!(error.hints[1].ends_with("`mfsctl upgrade masters --to 4.59.2`"), "{:?}", error.hints);
    }

    #[test]
    fn the_way_back_has_a_directory_of_its_own() {
        let to = Path::new("/backup/mfs");
        let dir = |old, new| backup_dir(Some(to), old, new).unwrap();
        assert_eq!(dir(Some("3.0.117"), "4.59.2-1"), to.join("before-moosefs-4"));
        assert_eq!(dir(Some("3.0.97"), "3.0.118-1.rhsystemd"), to.join("before-moosefs-3.0.118"));
        assert_eq!(dir(None, "3.0.118-1"), to);
    }
}

//! What start, stop and restart have in common: who is left out, and how it ended.

use std::collections::BTreeSet;

use serde_json::json;

use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result, word};
use crate::fact::journal::RunResult;
use crate::health::gate::{self, Answer};
use crate::inventory::model::{Cluster, Role};
use crate::report;
use crate::step::ClusterState;
use crate::workflow::change::refuse_closed;
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{AGAIN, RunReport, finish_run, hosts_json, hosts_table, interrupted};
use crate::workflow::switchover::Direction;

use super::selection::Selection;

/// Which of the three was asked for: hints name flags that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    Stop,
    Start,
    Restart,
}

/// Nodes that are left out (`skip`); refused when they may not be. A master is left out of a start only.
pub fn left_out(asked: Command, what: &Selection, cluster: &Cluster, state: &ClusterState, skip: bool) -> Result<BTreeSet<String>> {
    let lost: Vec<(&String, &String)> = what.nodes.iter().filter_map(|name| Some((name, state.get(name)?.as_ref().err()?))).collect();
    let master = |name: &str| what.roles.contains(&Role::Master) && cluster.node(name).is_some_and(|n| n.is(Role::Master));
    let barred = lost.iter().filter(|(name, _)| !skip || (asked != Command::Start && master(name)));
    let barred: Vec<String> = barred.map(|(name, reason)| format!("{name}: {reason}")).collect();
    if barred.is_empty() {
        return Ok(lost.into_iter().map(|(name, _)| name.clone()).collect());
    }
    Err(Error::refused(format!("not all nodes can be reached\n{}", barred.join("\n"))).hint(match asked {
        Command::Start => "bring them back, or leave them out with --skip-unreachable",
        Command::Stop => {
            "bring them back, or leave them out with --skip-unreachable (except masters: one that cannot be reached may still serve)"
        }
        Command::Restart => "bring them back, or restart the other nodes by name",
    }))
}

/// Refuses a restart that would be an upgrade without a way back.
pub fn same_release(operation: &Operation, what: &Selection, seen: &ClusterSnapshot) -> Result<()> {
    let way = Direction::away(operation.cluster, &seen.state);
    let restarts = what.roles.contains(&Role::Master) && what.nodes.contains(&way.from.name);
    let answer = gate::no_way_back(&way.gate_context(seen), way.from).filter(|_| restarts);
    refuse_closed(operation, answer.as_slice(), &[])
}

/// `--unsafe` names what was asked for, so that a line from the shell's history fits nothing else.
pub fn accepted(what: &Selection, accept: Option<&str>) -> Result<()> {
    match accept.filter(|name| *name != what.name) {
        Some(name) => Err(Error::input(format!("--unsafe {}: you asked for something else: {}", word(name), what.name))
            .hint(format!("write --unsafe {}", what.name))),
        None => Ok(()),
    }
}

/// Records and reports the end of a start, stop or restart. It has succeeded if no host stopped and all `checks` passed.
///
/// `rest` is the hint on how to continue, where the same command would repeat what is done.
pub fn finish_service_command(
    operation: &mut Operation,
    (command, name): (&str, &str),
    results: &Results,
    checks: &[Answer],
    rest: Option<String>,
) -> Result<()> {
    let result = operation.run_result(run::well(results) && checks.iter().all(|c| c.passed));
    finish_run(operation, &RunRecord::new(result, results), |operation| {
        let hosts = hosts_json(operation, results);
        let document =
            json!({ "run": operation.run_id, "result": result, "seconds": operation.seconds(), "hosts": hosts, "checks": checks });
        let mut text = vec![hosts_table(operation, results)];
        text.extend((!checks.is_empty()).then(|| report::gate::answers("Checks", checks, operation.context.color)));
        let verdict = service_command_verdict(operation, &format!("{command} {name}"), result, results, checks, rest);
        Ok(RunReport { document: Some(document), text, verdict })
    })
}

/// Returns the closing line of a start, stop or restart that succeeded, or its error. `title` is the command and what it was applied to.
fn service_command_verdict(
    operation: &Operation,
    title: &str,
    result: RunResult,
    results: &Results,
    checks: &[Answer],
    rest: Option<String>,
) -> Result<Vec<String>> {
    if operation.interrupt.requested() {
        let stopped = interrupted();
        return Err(match rest {
            Some(rest) => stopped.with_hints([rest]),
            None => stopped,
        });
    }
    if result == RunResult::Done {
        let done: usize = results.values().map(|r| r.done.len()).sum();
        let seconds = operation.seconds();
        return Ok(vec![match done {
            0 => format!("{title}: nothing to do ({seconds} s)"),
            n => format!("done: {title}: {n} actions in {seconds} s"),
        }]);
    }
    let lines = [vec![format!("{title}: not finished")], run::stopped(results)].concat();
    let message = lines.join("\n") + &report::gate::failed(checks);
    let error = Error::new(Kind::Incomplete, operation.masker.mask(&message));
    let error = checks.iter().filter(|c| !c.passed).fold(error, |e, c| e.hint(format!("{}: {}", c.name, c.fix)));
    Err(error.hint(rest.unwrap_or_else(|| AGAIN.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::run::HostResult;
    use crate::remote::fake::FakeConnector;
    use crate::workflow::testing::operation;

    #[test]
    fn a_restart_that_halted_is_not_said_to_continue() {
        let results = Results::from([("node3".to_owned(), HostResult::failed("x", "it does not start".to_owned()))]);
        let hints = |rest: Option<&str>, interrupted: bool| {
            let mut operation = operation(&FakeConnector::new());
            if interrupted {
                operation.interrupt.request();
            }
            finish_service_command(&mut operation, ("restart", "chunkservers"), &results, &[], rest.map(str::to_owned)).unwrap_err().hints
        };
        assert!(hints(Some("the rest"), false) == ["the rest"] && hints(Some("the rest"), true) == ["the rest"]);
        assert!(hints(None, false) == [AGAIN] && hints(None, true)[0].contains("it continues"));
    }

    #[test]
    fn what_cannot_be_asked_is_left_out_with_a_flag_the_command_has_and_masters_of_a_start_only() {
        let cluster = crate::step::testing::cluster();
        let what = Selection::parse(&cluster, &[]).unwrap();
        let left = |asked, name: &str, skip| {
            let state = ClusterState::from([(name.to_owned(), Err("no route".to_owned()))]);
            left_out(asked, &what, &cluster, &state, skip).map_err(|error| (error.kind, error.hints[0].contains("--skip-unreachable")))
        };
        assert_eq!(left(Command::Stop, "node3", true), Ok(["node3".to_owned()].into()));
        assert_eq!(left(Command::Start, "node1", true), Ok(["node1".to_owned()].into()));
        assert_eq!(left(Command::Stop, "node1", true), Err((Kind::Refused, true)));
        assert_eq!(left(Command::Start, "node3", false), Err((Kind::Refused, true)));
        assert_eq!(left(Command::Restart, "node3", false), Err((Kind::Refused, false)));
    }

    #[test]
    fn unsafe_names_what_was_asked_for() {
        let cluster = crate::step::testing::cluster();
        let what = Selection::parse(&cluster, &["node3".to_owned()]).unwrap();
        assert!(accepted(&what, Some("node3")).is_ok() && accepted(&what, None).is_ok());
        assert_eq!(accepted(&what, Some("node4")).unwrap_err().kind, Kind::Input);
    }
}

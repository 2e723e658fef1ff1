//! Checks and reporting that `start`, `stop` and `restart` share. Read [`find_skipped_nodes`] and
//! [`finish_service_command`] first.

use std::collections::BTreeSet;

use serde_json::json;

use super::selection::ServiceSelection;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::fact::journal::RunResult;
use crate::health::preflight::{self, CheckResult};
use crate::inventory::model::{Cluster, NodeRole};
use crate::plural::format_count;
use crate::report;
use crate::step::ClusterState;
use crate::workflow::change::ensure_preflight_passed;
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{
    RERUN_HINT, RunReport, finish_run, hosts_json, hosts_table, interrupted_error,
};
use crate::workflow::switchover::SwitchoverDirection;

/// The command that the operator ran. Hints depend on it, so that they name only flags that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceCommand {
    Stop,
    Start,
    Restart,
}

/// Returns the selected nodes that are unreachable and are skipped. Refuses if there is one and
/// `skip_unreachable` is not set. An unreachable master can be skipped only by `start`.
pub fn find_skipped_nodes(
    command: ServiceCommand,
    selection: &ServiceSelection,
    cluster: &Cluster,
    state: &ClusterState,
    skip_unreachable: bool,
) -> Result<BTreeSet<String>> {
    let unreachable: Vec<(&String, &String)> = selection
        .nodes
        .iter()
        .filter_map(|name| Some((name, state.get(name)?.as_ref().err()?)))
        .collect();
    let is_selected_master = |name: &str| {
        selection.roles.contains(&NodeRole::Master)
            && cluster.node(name).is_some_and(|n| n.has_role(NodeRole::Master))
    };
    let required = unreachable.iter().filter(|(name, _)| {
        !skip_unreachable || (command != ServiceCommand::Start && is_selected_master(name))
    });
    let required: Vec<String> =
        required.map(|(name, reason)| format!("{name}: {reason}")).collect();

    if required.is_empty() {
        return Ok(unreachable.into_iter().map(|(name, _)| name.clone()).collect());
    }
    Err(Error::refused(format!("not all nodes can be reached\n{}", required.join("\n"))).hint(
        match command {
            ServiceCommand::Start => "bring them back online, or skip them with --skip-unreachable",
            ServiceCommand::Stop => {
                "bring them back online, or skip them with --skip-unreachable (except masters: an \
                 unreachable master may still be active)"
            }
            ServiceCommand::Restart => "bring them back online, or restart the other nodes by name",
        },
    ))
}

/// Refuses to restart the active master if that would start a newer MooseFS release from which
/// there is no way back.
pub fn ensure_restart_is_not_an_upgrade(
    operation: &Operation,
    selection: &ServiceSelection,
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    let direction = SwitchoverDirection::from_active(operation.cluster, &snapshot.state);
    let restarts_active_master = selection.roles.contains(&NodeRole::Master)
        && selection.nodes.contains(&direction.from.name);
    let check = preflight::check_metadata_format_reversible(
        &direction.check_context(snapshot),
        direction.from,
    )
    .filter(|_| restarts_active_master);
    ensure_preflight_passed(operation, check.as_slice(), &[])
}

/// Returns an input error if the value of `--unsafe` differs from the selection, so that a command
/// from the shell's history cannot be reused for another target.
pub fn validate_unsafe_flag(
    selection: &ServiceSelection,
    unsafe_value: Option<&str>,
) -> Result<()> {
    match unsafe_value.filter(|name| *name != selection.name) {
        Some(name) => Err(Error::input(format!(
            "--unsafe {}: does not match the target: {}",
            quote_if_needed(name),
            selection.name
        ))
        .hint(format!("write --unsafe {}", selection.name))),
        None => Ok(()),
    }
}

/// Records and reports the end of a start, stop or restart. It has succeeded if no host stopped and
/// all `checks` passed.
///
/// `rest` replaces the usual hint to run the command again, for cases where that would repeat
/// finished work.
pub fn finish_service_command(
    operation: &mut Operation,
    (command, name): (&str, &str),
    results: &HostResults,
    checks: &[CheckResult],
    rest: Option<String>,
) -> Result<()> {
    let result =
        operation.run_result(run::all_succeeded(results) && checks.iter().all(|c| c.passed));
    finish_run(operation, &RunRecord::new(result, results), |operation| {
        let hosts = hosts_json(operation, results);
        let document = json!({
            "run": operation.run_id,
            "result": result,
            "seconds": operation.elapsed_seconds(),
            "hosts": hosts,
            "checks": checks,
        });
        let mut text = vec![hosts_table(operation, results)];
        text.extend((!checks.is_empty()).then(|| {
            let context = operation.context;
            report::preflight::render_check_results(
                "Checks",
                checks,
                context.is_verbose(),
                context.color,
            )
        }));

        let verdict = service_command_verdict(
            operation,
            &format!("{command} {name}"),
            result,
            results,
            checks,
            rest,
        );
        Ok(RunReport { document: Some(document), text, verdict })
    })
}

/// Returns the closing line of a start, stop or restart that succeeded, or its error. `title` is
/// the command and what it was applied to.
fn service_command_verdict(
    operation: &Operation,
    title: &str,
    result: RunResult,
    results: &HostResults,
    checks: &[CheckResult],
    rest: Option<String>,
) -> Result<Vec<String>> {
    if operation.interrupt.is_requested() {
        let stopped = interrupted_error();
        return Err(match rest {
            Some(rest) => stopped.with_hints([rest]),
            None => stopped,
        });
    }

    if result == RunResult::Done {
        let done: usize = results.values().map(|r| r.done.len()).sum();
        let seconds = operation.elapsed_seconds();
        return Ok(vec![match done {
            0 => format!("{title}: nothing to do ({seconds} s)"),
            n => format!("done: {title}: {} in {seconds} s", format_count(n, "action")),
        }]);
    }

    let lines =
        [vec![format!("{title}: not finished")], run::format_stop_reasons(results)].concat();
    let message = lines.join("\n") + &report::preflight::format_failed_checks(checks);
    let error = Error::new(ErrorKind::Incomplete, operation.masker.mask(&message));
    let error = checks
        .iter()
        .filter(|c| !c.passed)
        .fold(error, |e, c| e.hint(format!("{}: {}", c.name, c.fix)));
    Err(error.hint(rest.unwrap_or_else(|| RERUN_HINT.to_owned())))
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::engine::run::HostResult;
    use crate::workflow::testing::fake_operation;

    #[test]
    fn halted_restart_shows_its_own_resume_hint() {
        let results = HostResults::from([(
            "node3".to_owned(),
            HostResult::failed("x", "it does not start".to_owned()),
        )]);
        let hints = |rest: Option<&str>, interrupted: bool| {
            let mut operation = fake_operation(&FakeConnector::new());
            if interrupted {
                operation.interrupt.request();
            }
            finish_service_command(
                &mut operation,
                ("restart", "chunkservers"),
                &results,
                &[],
                rest.map(str::to_owned),
            )
            .unwrap_err()
            .hints
        };

        assert!(
            hints(Some("the rest"), false) == ["the rest"]
                && hints(Some("the rest"), true) == ["the rest"]
        );
        assert!(
            hints(None, false) == [RERUN_HINT] && hints(None, true)[0].contains("it continues")
        );
    }

    #[test]
    fn unreachable_nodes_need_the_skip_flag_and_only_start_skips_masters() {
        let cluster = crate::step::testing::reference_cluster();
        let selection = ServiceSelection::parse(&cluster, &[]).unwrap();
        let skipped = |command, name: &str, skip| {
            let state = ClusterState::from([(name.to_owned(), Err("no route".to_owned()))]);
            find_skipped_nodes(command, &selection, &cluster, &state, skip)
                .map_err(|error| (error.kind, error.hints[0].contains("--skip-unreachable")))
        };
        assert_eq!(skipped(ServiceCommand::Stop, "node3", true), Ok(["node3".to_owned()].into()));
        assert_eq!(skipped(ServiceCommand::Start, "node1", true), Ok(["node1".to_owned()].into()));
        assert_eq!(skipped(ServiceCommand::Stop, "node1", true), Err((ErrorKind::Refused, true)));
        assert_eq!(skipped(ServiceCommand::Start, "node3", false), Err((ErrorKind::Refused, true)));
        assert_eq!(
            skipped(ServiceCommand::Restart, "node3", false),
            Err((ErrorKind::Refused, false))
        );
    }

    #[test]
    fn unsafe_flag_must_repeat_the_selection() {
        let cluster = crate::step::testing::reference_cluster();
        let selection = ServiceSelection::parse(&cluster, &["node3".to_owned()]).unwrap();
        assert!(
            validate_unsafe_flag(&selection, Some("node3")).is_ok()
                && validate_unsafe_flag(&selection, None).is_ok()
        );
        assert_eq!(
            validate_unsafe_flag(&selection, Some("node4")).unwrap_err().kind,
            ErrorKind::Input
        );
    }
}

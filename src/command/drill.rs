//! `mfsctl drill`: moves the service to the standby and back while a client writes and reads, to
//! test the cluster's availability. The entry point is [`run_drill`].

mod crash;
mod lab;
mod progress;
mod writer;

use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use remote::threads;
use serde_json::json;

use self::progress::{FinishedBatch, WriteProgress};
use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::{ClientWriteStats, ConfirmedWrites, DrillRecord, RunResult};
use crate::health::ClusterReport;
use crate::health::node_view::join_obstacle_reasons;
use crate::health::preflight::CheckResult;
use crate::health::replication::incomplete_chunks_fix;
use crate::inventory::model::NodeRole;
use crate::playbook::{self, Playbook};
use crate::plural::format_count;
use crate::report;
use crate::workflow::change::ensure_preflight_passed;
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot, take_snapshot};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::switchover::timings::describe_expected_pause;
use crate::workflow::switchover::{
    StopOnDrop, SwitchoverDirection, SwitchoverOutcome, WarmWaitOptions, execute_switchover,
    wait_for_warm_standby,
};

/// Maximum time for the former active master to become a ready standby again. It allows for a
/// reboot and a resync.
const STANDBY_READY_TIMEOUT: Duration = Duration::from_secs(1800);
/// Maximum time for the client to complete writes through the active master. It allows for one
/// batch that hangs until it is abandoned.
const CLIENT_WRITES_TIMEOUT: Duration =
    writer::SCRIPT_TIMEOUT.saturating_add(Duration::from_secs(40));

/// Test failover: switch to the standby and back while a client writes
///
/// Runs the preflight checks of `failover`, then switches over to the standby and
/// back. Meanwhile a client writes numbered records and reads them back, and
/// another node queries the master continuously. The report shows the downtime that
/// each saw, and whether any acknowledged record is missing. The result is saved on
/// the masters and shown by `mfsctl status`.
///
/// At the start and after each change of master, the drill waits up to 4 minutes
/// for the client to complete new writes through the active master.
///
/// With --crash the active master is reset immediately (sysrq), as in a power cut,
/// and the standby must take over automatically. This needs witnesses.
///
/// With --lab the real cluster is not touched: mfsctl creates a virtual twin of the
/// inventory on this machine, provisions it, runs the drill on it and removes it.
/// To run another command on the twin, put it after `--`.
///
/// Exit status: as for `mfsctl switchover`; 4 also when the service could not be
/// moved back, 1 also when the client cannot write through one of the masters,
/// or when a record is missing or cannot be read back.
///
/// Examples:
///   mfsctl drill --dry-run
///   mfsctl drill --yes
///   mfsctl drill --crash
///   mfsctl drill --lab -i prod.yaml
///   mfsctl drill --lab -i prod.yaml -- upgrade all --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct DrillArgs {
    #[command(flatten)]
    change: ChangeOptions,
    /// Reset the active master, as in a power cut, instead of a switchover
    #[arg(long)]
    crash: bool,
    #[command(flatten)]
    warm_wait: WarmWaitOptions,
    /// Run on a temporary virtual twin of the inventory
    #[arg(long)]
    lab: bool,
    /// With --lab: the mfsctl command to run instead of the drill
    #[arg(last = true, requires = "lab", value_name = "COMMAND")]
    operation: Vec<String>,
}

/// The results that a drill has collected so far.
#[derive(Default)]
struct DrillState {
    drill: DrillRecord,
    warm_wait: WarmWaitOptions,
    checks: Vec<CheckResult>,
    hosts: HostResults,
    /// The batches that the client finishes. `None` if no client writes.
    client_batches: Option<Receiver<FinishedBatch>>,
    confirmed_writes: Vec<ConfirmedWrites>,
}

/// Runs `mfsctl drill`: after the preflight checks and confirmation, moves the service to the
/// standby and back while a client writes records, and reports the pauses and any lost records.
pub fn run_drill(context: &CommandContext, args: &DrillArgs) -> Result<()> {
    if args.lab {
        return lab::run_drill_in_lab(context, args);
    }
    let cluster = context.load_cluster()?;
    if args.crash && cluster.ha.witnesses.is_empty() {
        return Err(Error::input("--crash: automatic failover needs witnesses")
            .hint("name three nodes under ha.witnesses, or run the drill without --crash"));
    }
    let playbook = playbook::load_embedded_playbook("failover")?;
    let connector = context.connector();
    let (mut operation, mut snapshot) =
        start_operation_with_snapshot(context, &cluster, "drill", args.change.dry_run)?;
    if !args.change.dry_run && !args.warm_wait.cold {
        wait_for_warm_standby(&mut operation, &mut snapshot)?;
    }

    let direction = SwitchoverDirection::from_active(&cluster, &snapshot.state);
    let preflight = direction.run_preflight_checks(&playbook.gates, &snapshot);
    let writer = writer::choose_writer_mount(
        &cluster,
        &snapshot.state,
        args.crash.then_some(direction.from.name.as_str()),
    );
    let prompt = format_drill_prompt(&operation, direction, &snapshot, args.crash, writer.as_ref());
    if args.change.dry_run && context.is_json() {
        let client = writer.as_ref().map(|w| json!({ "node": w.node.name, "mount": w.mount }));
        let document = json!({
            "from": direction.from.name,
            "to": direction.to.name,
            "crash": args.crash,
            "gates": preflight,
            "client": client,
        });
        report::print_json(&document);
    } else if !context.is_json() {
        report::print_data(&report::preflight::render_check_results(
            "Preflight checks",
            &preflight,
            context.is_verbose(),
            context.color,
        ));
    }
    ensure_preflight_passed(&operation, &preflight, &[])?;
    if args.crash {
        check_standby_can_fail_over(&snapshot.report, &direction.to.name)?;
        check_crash_risks_no_chunks(&snapshot.report, &direction.from.name)?;
    }
    if args.change.dry_run {
        report::print_message(&prompt);
        return Ok(());
    }
    operation.confirm(args.change.yes, &prompt)?;
    operation.journal_start()?;
    let stop = AtomicBool::new(false);
    let drill = DrillRecord { crash: args.crash, ..DrillRecord::default() };
    let mut state = DrillState { drill, warm_wait: args.warm_wait, ..DrillState::default() };
    let (outcome, client) = thread::scope(|scope| {
        let (batch_sender, batch_receiver) = mpsc::channel();
        let stop = &stop;
        state.client_batches = writer.is_some().then_some(batch_receiver);
        let client = writer.map(move |mount| {
            threads::spawn_scoped(scope, move || {
                writer::write_and_verify_records(connector, mount, batch_sender, stop)
            })
        });
        let stop_guard = StopOnDrop(stop);
        let outcome =
            state.move_service_and_return(&mut operation, &playbook, direction, &snapshot);
        drop(stop_guard);
        (outcome, client.and_then(|c| c.join().ok()))
    });
    state.drill.client = client.map(|stats| ClientWriteStats {
        confirmed: std::mem::take(&mut state.confirmed_writes),
        ..stats
    });
    conclude_drill(&mut operation, &state, outcome)
}

/// Refuses if the standby's HA agent reports that it could not take over by itself.
///
/// The preflight checks do not cover this: they are those of a switchover, which needs no votes,
/// whereas a standby whose peer is gone does.
fn check_standby_can_fail_over(report: &ClusterReport, standby: &str) -> Result<()> {
    let agent = report.node(standby).and_then(|n| n.agent.as_ref());
    let Some(agent) = agent.filter(|a| !a.obstacles.is_empty()) else { return Ok(()) };
    let message = format!(
        "{standby} could not take over automatically: {}",
        join_obstacle_reasons(&agent.obstacles)
    );
    Err(Error::refused(message)
        .hint(format!("fix that first; `mfs-ha prove` on {standby} checks again at once")))
}

/// Refuses to crash an active master that is also a chunkserver while chunks are endangered.
///
/// A crash loses whatever its disks have not written yet, which may include the last copy of a
/// chunk.
fn check_crash_risks_no_chunks(report: &ClusterReport, active: &str) -> Result<()> {
    let has_chunks = report.node(active).is_some_and(|node| node.has_role(NodeRole::Chunkserver));
    let Some(master_report) = report
        .master_report()
        .filter(|master_report| has_chunks && master_report.chunks.all.endangered > 0)
    else {
        return Ok(());
    };
    let message = format!(
        "{active} is a chunkserver too, and may have the only replica of {}",
        format_count(master_report.chunks.all.endangered, "chunk")
    );
    Err(Error::refused(message).hint(incomplete_chunks_fix(report)))
}

/// Describes what the drill will do and how long clients will wait, for the confirmation prompt and
/// the dry run.
fn format_drill_prompt(
    operation: &Operation,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
    crash: bool,
    writer: Option<&writer::WriterMount>,
) -> String {
    let from = &direction.from.name;
    let to = &direction.to.name;
    let single_copy_chunks = snapshot
        .report
        .master_report()
        .filter(|_| direction.from.has_role(NodeRole::Chunkserver))
        .map_or(0, |master_report| master_report.chunks.all.single_copy);
    let first_move = if crash {
        let unreadable_note = match single_copy_chunks {
            0 => String::new(),
            _ => format!(
                "; until {from} is back, {} with goal 1 may be unreadable",
                format_count(single_copy_chunks, "chunk")
            ),
        };
        format!(
            "{from} is reset immediately, as in a power cut, and {to} takes over{unreadable_note}"
        )
    } else {
        format!("{to} takes over from {from}")
    };

    let writer_note = match writer {
        Some(mount) => format!("{} writes to {} meanwhile", mount.node.name, mount.mount),
        None => {
            "no client has a mount to write to: only the master's answers are measured".to_owned()
        }
    };
    format!(
        "{first_move}; then the service moves back to {from}. Each time {}. {writer_note}",
        describe_expected_pause(&operation.past_switchover_timings(), Some(&snapshot.report))
    )
}

impl DrillState {
    /// Moves the service to the standby, by a switchover or a crash, and then switches back. The
    /// second move is skipped if the first one does not succeed. The client must complete writes
    /// before the first move and after each move.
    fn move_service_and_return(
        &mut self,
        operation: &mut Operation,
        playbook: &Playbook,
        direction: SwitchoverDirection,
        snapshot: &ClusterSnapshot,
    ) -> Result<()> {
        if let Some(failure) =
            self.confirm_client_writes(operation, &direction.from.name, Instant::now())?
        {
            return Err(failure.hint("the service was not moved"));
        }

        let first = if self.drill.crash {
            crash::crash_active_master(operation, direction, snapshot)
        } else {
            execute_switchover(operation, playbook, direction, snapshot)
        };
        self.record_move(first?, direction)?;

        let return_direction = direction.reversed();
        let moved_at = Instant::now();
        // The client's timeout starts only when the former active master is back, because it may
        // also be the client's chunkserver.
        let mut snapshot = wait_for_switchback_ready(operation, playbook, return_direction)?;

        // If the client cannot write through the standby, the service still returns to the master
        // through which it could.
        let standby_failure =
            self.confirm_client_writes(operation, &direction.to.name, moved_at)?;
        if standby_failure.is_none() && !self.warm_wait.cold {
            wait_for_warm_standby(operation, &mut snapshot)
                .map_err(|error| error.after_changes("the service was not moved back"))?;
        }

        let snapshot = wait_for_switchback_ready(operation, playbook, return_direction)?;
        let second = execute_switchover(operation, playbook, return_direction, &snapshot)?;
        self.record_move(second, return_direction)?;
        let return_failure =
            self.confirm_client_writes(operation, &direction.from.name, Instant::now())?;
        standby_failure.or(return_failure).map_or(Ok(()), |failure| {
            Err(failure.hint(format!("{} serves again", direction.from.name)))
        })
    }

    /// Waits until the client has completed new writes through `master`, which has been active
    /// since `since`. Returns the failure of the drill if it has not. Does nothing if no client
    /// writes.
    ///
    /// # Errors
    /// Fails if the drill must end at once, because it was interrupted or has lost the operator
    /// lock.
    fn confirm_client_writes(
        &mut self,
        operation: &mut Operation,
        master: &str,
        since: Instant,
    ) -> Result<Option<Error>> {
        let Some(batches) = &self.client_batches else { return Ok(None) };
        operation.monitor.print_note(&format!("waiting for the client to write through {master}"));
        let keep_alive = || {
            if operation.interrupt.is_requested() {
                return Err(Error::new(
                    ErrorKind::Interrupted,
                    format!("stopped by the operator; {master} serves"),
                ));
            }
            operation.keep_alive()
        };

        let reason = match progress::wait_for_new_records(
            batches,
            since,
            CLIENT_WRITES_TIMEOUT,
            keep_alive,
        )? {
            WriteProgress::Confirmed(records) => {
                self.confirmed_writes.push(ConfirmedWrites { master: master.to_owned(), records });
                return Ok(None);
            }
            WriteProgress::TimedOut => {
                format!("its writes failed or hung for {} s", CLIENT_WRITES_TIMEOUT.as_secs())
            }
            WriteProgress::WriterStopped => "it stopped writing".to_owned(),
        };

        let failure =
            Error::failed(format!("the client could not write through {master}: {reason}"));
        Ok(Some(failure.hint(
            "check the client and the chunkservers with `mfsctl status`, then run the drill again",
        )))
    }

    /// Records the timings, checks and host results of one move of the service. Returns an error if
    /// the move did not succeed.
    fn record_move(
        &mut self,
        move_outcome: SwitchoverOutcome,
        direction: SwitchoverDirection,
    ) -> Result<()> {
        let result = move_outcome.to_result(direction);
        if let Some(timings) = move_outcome.timings {
            self.drill.gap_ms = self.drill.gap_ms.max(timings.gap_ms);
            self.drill.moves.push(timings);
        }
        self.checks = move_outcome.checks;
        run::merge_results(&mut self.hosts, move_outcome.results);
        result
    }
}

/// Waits until every preflight check passes for the switchover back to the original master, and
/// returns the last snapshot. Fails on a timeout or an interrupt.
fn wait_for_switchback_ready(
    operation: &mut Operation,
    playbook: &Playbook,
    direction: SwitchoverDirection,
) -> Result<ClusterSnapshot> {
    let deadline = Instant::now() + STANDBY_READY_TIMEOUT;
    let mut last_reported = None;
    loop {
        let snapshot = take_snapshot(operation);
        let preflight = direction.run_preflight_checks(&playbook.gates, &snapshot);
        let Some(failed_check) = preflight.iter().find(|g| !g.passed) else { return Ok(snapshot) };
        let reason = format!("{}: {}", failed_check.name, failed_check.measured);
        if operation.interrupt.is_requested() || Instant::now() > deadline {
            let message = format!(
                "{} serves; {} cannot take the service back yet: {reason}",
                direction.from.name, direction.to.name
            );
            let kind = if operation.interrupt.is_requested() {
                ErrorKind::Interrupted
            } else {
                ErrorKind::Incomplete
            };
            return Err(Error::new(kind, message)
                .hint(failed_check.fix.clone())
                .hint("then `mfsctl switchover` moves the service back"));
        }

        if Some(failed_check.name) != last_reported {
            operation.monitor.print_note(&format!("waiting for {}: {reason}", direction.to.name));
            last_reported = Some(failed_check.name);
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Fails unless the client has read back every record that was acknowledged.
fn verify_records(client: &ClientWriteStats) -> Result<()> {
    if let Some(reason) = &client.read_back_error {
        let message = format!(
            "{} could not read its records back, so it is unknown whether any are missing: \
             {reason}",
            client.node
        );
        return Err(Error::failed(message).hint(format!(
            "check {} on that client (`mfsctl status`), then run the drill again",
            client.mount
        )));
    }

    if client.missing > 0 {
        return Err(Error::failed(format!(
            "{} missing",
            format_count(client.missing, "acknowledged record is")
        ))
        .hint(
            "change nothing; `mfsctl support-bundle` collects the data needed to find the cause",
        ));
    }
    Ok(())
}

/// Records the result of the drill in the history and prints it. Returns `outcome`, or an error if
/// acknowledged records are missing.
fn conclude_drill(
    operation: &mut Operation,
    state: &DrillState,
    outcome: Result<()>,
) -> Result<()> {
    let DrillState { drill, checks, hosts, .. } = state;
    let outcome = match outcome {
        Ok(()) => drill.client.as_ref().map_or(Ok(()), verify_records),
        other => other,
    };
    let result = outcome.as_ref().err().map_or(RunResult::Done, |error| error.kind.into());

    // The last move of a drill counts as a switchover, too.
    finish_run(
        operation,
        &RunRecord { result, hosts, receipt: drill.moves.last(), drill: Some(drill) },
        |operation| {
            let seconds = operation.elapsed_seconds();
            Ok(RunReport {
                document: Some(json!({
                    "run": operation.run_id,
                    "result": result,
                    "seconds": seconds,
                    "checks": checks,
                    "drill": drill,
                })),
                text: vec![report::drill::render_drill_result(
                    drill,
                    checks,
                    operation.context.is_verbose(),
                    operation.context.color,
                )],
                verdict: outcome.map(|()| Vec::new()),
            })
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drill_succeeds_only_if_every_record_was_read_back() {
        let complete = ClientWriteStats { records: 5, ..ClientWriteStats::default() };
        assert!(verify_records(&complete).is_ok());
        let failure =
            |writes: ClientWriteStats| verify_records(&writes).unwrap_err().to_json().to_string();
        assert!(
            failure(ClientWriteStats { missing: 2, ..complete.clone() })
                .contains("2 acknowledged records are missing")
        );
        assert!(
            failure(ClientWriteStats { read_back_error: Some("timeout".into()), ..complete })
                .contains("unknown whether any are missing: timeout")
        );
    }

    #[test]
    fn a_client_that_cannot_write_through_a_master_fails_the_drill() {
        let mut operation =
            crate::workflow::testing::fake_operation(&remote::fake::FakeConnector::new());
        let (sender, batches) = mpsc::channel();
        let since = Instant::now();
        let mut state = DrillState { client_batches: Some(batches), ..DrillState::default() };
        sender.send(FinishedBatch { began: since, records: 7 }).unwrap();
        drop(sender);
        assert!(state.confirm_client_writes(&mut operation, "node1", since).unwrap().is_none());

        let failure = state.confirm_client_writes(&mut operation, "node2", since).unwrap().unwrap();
        assert_eq!(
            (failure.kind, failure.message().as_str()),
            (ErrorKind::Failed, "the client could not write through node2: it stopped writing")
        );
        assert_eq!(
            state.confirmed_writes,
            [ConfirmedWrites { master: "node1".to_owned(), records: 7 }]
        );
    }

    #[test]
    fn crash_drill_is_refused_if_the_standby_has_no_quorum() {
        let mut report = crate::health::testing::healthy_report();
        assert!(check_standby_can_fail_over(&report, "node2").is_ok());
        let lack = crate::fact::ha_report::PromotionObstacle::parse(
            "votes 1 of 3 witnesses answer, no majority",
            &Default::default(),
        )
        .unwrap();
        report.node_mut("node2").agent.as_mut().unwrap().obstacles.push(lack);
        let refused = check_standby_can_fail_over(&report, "node2").unwrap_err();
        assert!(
            matches!(refused.kind, ErrorKind::Refused)
                && refused.message().contains("1 of 3 witnesses"),
            "{}",
            refused.message()
        );
    }

    #[test]
    fn crash_drill_is_refused_if_it_risks_the_last_copy_of_a_chunk() {
        let mut report = crate::health::testing::healthy_report();
        report.master_report_mut().chunks.all.endangered = 4;
        assert!(check_crash_risks_no_chunks(&report, "node1").is_ok(), "it has no chunks");
        report.node_mut("node1").roles.insert(NodeRole::Chunkserver);
        let refused = check_crash_risks_no_chunks(&report, "node1").unwrap_err();
        assert!(
            matches!(refused.kind, ErrorKind::Refused)
                && refused.message().contains("only replica of 4 chunks"),
            "{}",
            refused.message()
        );
        report.master_report_mut().chunks.all.endangered = 0;
        assert!(check_crash_risks_no_chunks(&report, "node1").is_ok());
    }
}

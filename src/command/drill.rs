//! `mfsctl drill`: the takeover is tried for real, there and back, while a client writes and reads.

mod crash;
mod lab;
mod writer;

use std::sync::atomic::AtomicBool;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cli::Change;
use crate::context::Context;
use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result};
use crate::fact::journal::{Drill, RunResult};
use crate::health::ClusterReport;
use crate::health::gate::Answer;
use crate::health::repair::way_to_whole;
use crate::health::view::whys;
use crate::inventory::model::Role;
use crate::playbook::{self, Playbook};
use crate::report;
use crate::workflow::change::refuse_closed;
use crate::workflow::observe::{ClusterSnapshot, begin, look};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::switchover::receipt::forecast;
use crate::workflow::switchover::{Direction, Moved, StopOnDrop, perform_switchover};

/// Longest time the node that gave the service away gets to be a standby again: a server's restart and a resync.
const READY_WITHIN: Duration = Duration::from_secs(1800);

/// Test the takeover: move the master to the standby and back while a client writes
///
/// Runs the pre-checks of `failover`, then moves the service to the standby and
/// back. Meanwhile a client writes numbered records and reads them back, and
/// another node queries the master all the time. The report shows how long both had
/// to wait, and whether any acknowledged record is missing. The result is stored
/// on the masters and shown by `mfsctl status`.
///
/// With --crash the active master restarts at once, as after a power cut (sysrq),
/// and the standby must take over by itself. This needs witnesses.
///
/// With --lab this cluster is not touched: mfsctl creates a virtual twin of the
/// inventory on this computer, provisions it, runs the drill there and removes it.
/// To run any other command on the twin, write it behind `--`.
///
/// Exit status: as for `mfsctl failover`; 4 also when the service could not be
/// moved back, 1 also when a record is missing or cannot be read back.
///
/// Examples:
///   mfsctl drill --dry-run
///   mfsctl drill --yes
///   mfsctl drill --crash
///   mfsctl drill --lab -i prod.yaml
///   mfsctl drill --lab -i prod.yaml -- upgrade all --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(flatten)]
    change: Change,
    /// Restart the active master at once, like a power cut, instead of a planned switchover
    #[arg(long)]
    crash: bool,
    /// On a virtual twin of the inventory, which is created and removed again
    #[arg(long)]
    lab: bool,
    /// With --lab: the mfsctl command to try there instead of the drill
    #[arg(last = true, requires = "lab", value_name = "COMMAND")]
    operation: Vec<String>,
}

/// What is known so far.
#[derive(Default)]
struct DrillState {
    drill: Drill,
    checks: Vec<Answer>,
    hosts: Results,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    if args.lab {
        return lab::run(context, args);
    }
    let cluster = context.cluster()?;
    if args.crash && cluster.ha.witnesses.is_empty() {
        return Err(Error::input("--crash: without witnesses the standby never takes over by itself")
            .hint("name three nodes under ha.witnesses, or run the drill without --crash"));
    }
    let playbook = playbook::embedded("failover")?;
    let connector = context.connector();
    let (mut operation, seen) = begin(context, &cluster, "drill", args.change.dry_run)?;
    let way = Direction::away(&cluster, &seen.state);
    let gates = way.ask(&playbook.gates, &seen);
    let writer = writer::place(&cluster, &seen.state);
    let words = question(&operation, way, &seen, args.crash, writer.as_ref());
    if args.change.dry_run && context.json() {
        let client = writer.as_ref().map(|w| json!({ "node": w.node.name, "mount": w.mount }));
        let all = json!({ "from": way.from.name, "to": way.to.name, "crash": args.crash, "gates": gates, "client": client });
        report::json(&all);
    } else if !context.json() {
        report::data(&report::gate::answers("Pre-checks", &gates, context.color));
    }
    refuse_closed(&operation, &gates, &[])?;
    if args.crash {
        refuse_unready(&seen.report, &way.to.name)?;
        refuse_last_copies(&seen.report, &way.from.name)?;
    }
    if args.change.dry_run {
        report::say(&words);
        return Ok(());
    }
    operation.confirm(args.change.yes, &words)?;
    operation.begin()?;
    let stop = AtomicBool::new(false);
    let mut state = DrillState { drill: Drill { crash: args.crash, ..Drill::default() }, ..DrillState::default() };
    let (ended, client) = thread::scope(|scope| {
        let ((begun, writes), stop) = (mpsc::channel(), &stop);
        let client = writer.map(move |place| scope.spawn(move || writer::write(connector, place, &begun, stop)));
        let until_done = StopOnDrop(stop);
        // A client that still logs in when the master goes sees only the end of the gap.
        let _ = writes.recv();
        let ended = state.there_and_back(&mut operation, &playbook, way, &seen);
        drop(until_done);
        (ended, client.and_then(|c| c.join().ok()))
    });
    state.drill.client = client;
    end(&mut operation, &state, ended)
}

/// The pre-checks are those of a planned move, which needs no votes; a standby whose peer is gone does.
fn refuse_unready(report: &ClusterReport, standby: &str) -> Result<()> {
    let agent = report.node(standby).and_then(|n| n.agent.as_ref());
    let Some(agent) = agent.filter(|a| !a.lacks.is_empty()) else { return Ok(()) };
    let message = format!("{standby} could not take over by itself: {}", whys(&agent.lacks));
    Err(Error::refused(message).hint(format!("fix that first; `mfs-ha prove` on {standby} checks again at once")))
}

/// The active master may be a chunkserver too. What its disks have not written yet is lost, and perhaps the last copy of a chunk with it.
fn refuse_last_copies(report: &ClusterReport, active: &str) -> Result<()> {
    let has_chunks = report.node(active).is_some_and(|node| node.is(Role::Chunkserver));
    let Some(told) = report.master_report().filter(|told| has_chunks && told.chunks.all.endangered > 0) else { return Ok(()) };
    let message = format!("{active} is a chunkserver too, and may have the only copy of {} chunks", told.chunks.all.endangered);
    Err(Error::refused(message).hint(way_to_whole(&told.chunks)))
}

fn question(operation: &Operation, way: Direction, seen: &ClusterSnapshot, crash: bool, writer: Option<&writer::Place>) -> String {
    let (from, to) = (&way.from.name, &way.to.name);
    let single = seen.report.master_report().filter(|_| way.from.is(Role::Chunkserver)).map_or(0, |told| told.chunks.all.single_copy);
    let first = if crash {
        let unread = match single {
            0 => String::new(),
            _ => format!("; until {from} is back, {single} chunks with goal 1 may be unreadable"),
        };
        format!("{from} restarts at once, as after a power cut, and {to} takes over{unread}")
    } else {
        format!("{to} takes over from {from}")
    };
    let probe = match writer {
        Some(place) => format!("{} writes to {} meanwhile", place.node.name, place.mount),
        None => "no client has a mount to write to: only the master's answers are measured".to_owned(),
    };
    format!(
        "{first}; then the service moves back to {from}. Each time {}. {probe}",
        forecast(&operation.receipts(), seen.report.master_report())
    )
}

impl DrillState {
    /// The two moves; where the first does not end as wanted there is no second.
    fn there_and_back(&mut self, operation: &mut Operation, playbook: &Playbook, way: Direction, seen: &ClusterSnapshot) -> Result<()> {
        let first = if self.drill.crash { crash::fall(operation, way, seen) } else { perform_switchover(operation, playbook, way, seen) };
        self.add(first?, way)?;
        let back = way.back();
        let seen = ready(operation, playbook, back)?;
        let second = perform_switchover(operation, playbook, back, &seen)?;
        self.add(second, back)
    }

    /// Adds a move; an error where it did not end as wanted.
    fn add(&mut self, moved: Moved, way: Direction) -> Result<()> {
        let judged = moved.judged(way);
        if let Some(receipt) = moved.receipt {
            self.drill.gap_ms = self.drill.gap_ms.max(receipt.gap_ms);
            self.drill.moves.push(receipt);
        }
        self.checks = moved.checks;
        run::add(&mut self.hosts, moved.results);
        judged
    }
}

/// Waits until the service may go home: every gate passes in that direction.
fn ready(operation: &mut Operation, playbook: &Playbook, back: Direction) -> Result<ClusterSnapshot> {
    let end = Instant::now() + READY_WITHIN;
    let mut said = None;
    loop {
        let seen = look(operation);
        let gates = back.ask(&playbook.gates, &seen);
        let Some(closed) = gates.iter().find(|g| !g.passed) else { return Ok(seen) };
        let why = format!("{}: {}", closed.name, closed.measured);
        if operation.interrupt.requested() || Instant::now() > end {
            let message = format!("{} serves; {} cannot take the service back yet: {why}", back.from.name, back.to.name);
            let kind = if operation.interrupt.requested() { Kind::Interrupted } else { Kind::Incomplete };
            return Err(Error::new(kind, message).hint(closed.fix.clone()).hint("then `mfsctl failover` moves the service back"));
        }
        if Some(closed.name) != said {
            operation.monitor.note(&format!("waiting for {}: {why}", back.to.name));
            said = Some(closed.name);
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Fails unless the client has read back every record that was acknowledged.
fn verify_records(client: &crate::fact::journal::Writes) -> Result<()> {
    if let Some(reason) = &client.read_back_error {
        let message = format!("{} could not read its records back, so it is unknown whether any is missing: {reason}", client.node);
        return Err(Error::failed(message).hint(format!("check {} there (`mfsctl status`), then run the drill again", client.mount)));
    }
    if client.missing > 0 {
        return Err(Error::failed(format!("{} records are missing, although they were acknowledged", client.missing))
            .hint("change nothing; `mfsctl support-bundle` collects what is needed to find out why"));
    }
    Ok(())
}

/// Keeps the result, tells it, and judges what the client saw.
fn end(operation: &mut Operation, state: &DrillState, ended: Result<()>) -> Result<()> {
    let DrillState { drill, checks, hosts } = state;
    let ended = match ended {
        Ok(()) => drill.client.as_ref().map_or(Ok(()), verify_records),
        other => other,
    };
    let result = ended.as_ref().err().map_or(RunResult::Done, |error| error.kind.into());
    // The last move of a drill counts as a switchover, too.
    finish_run(operation, &RunRecord { result, hosts, receipt: drill.moves.last(), drill: Some(drill) }, |operation| {
        let seconds = operation.seconds();
        Ok(RunReport {
            document: Some(json!({ "run": operation.run_id, "result": result, "seconds": seconds, "checks": checks, "drill": drill })),
            text: vec![report::drill::text(drill, checks, operation.context.color)],
            verdict: ended.map(|()| Vec::new()),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drill_succeeds_only_if_every_record_was_read_back() {
        use crate::fact::journal::Writes;
        let complete = Writes { records: 5, ..Writes::default() };
        assert!(verify_records(&complete).is_ok());
        let failure = |writes: Writes| verify_records(&writes).unwrap_err().document().to_string();
        assert!(failure(Writes { missing: 2, ..complete.clone() }).contains("2 records are missing"));
        assert!(
            failure(Writes { read_back_error: Some("timeout".into()), ..complete }).contains("unknown whether any is missing: timeout")
        );
    }

    #[test]
    fn a_standby_without_votes_is_not_left_alone() {
        let mut report = crate::health::testing::healthy();
        assert!(refuse_unready(&report, "node2").is_ok());
        let lack = crate::fact::ha_report::Lack::read("votes 1 of 3 witnesses answer, no majority", &Default::default()).unwrap();
        report.node_mut("node2").agent.as_mut().unwrap().lacks.push(lack);
        let refused = refuse_unready(&report, "node2").unwrap_err();
        assert!(matches!(refused.kind, Kind::Refused) && refused.message().contains("1 of 3 witnesses"), "{}", refused.message());
    }

    #[test]
    fn the_last_copy_of_a_chunk_is_not_risked() {
        let mut report = crate::health::testing::healthy();
        report.master_report_mut().chunks.all.endangered = 4;
        assert!(refuse_last_copies(&report, "node1").is_ok(), "it has no chunks");
        report.node_mut("node1").roles.insert(Role::Chunkserver);
        let refused = refuse_last_copies(&report, "node1").unwrap_err();
        assert!(matches!(refused.kind, Kind::Refused) && refused.message().contains("only copy of 4 chunks"), "{}", refused.message());
        report.master_report_mut().chunks.all.endangered = 0;
        assert!(refuse_last_copies(&report, "node1").is_ok());
    }
}

//! Maintenance switched on and off, with its end kept on the masters first: a mfsctl that dies in between leaves none
//! that nobody ends.

use std::time::{Duration, Instant};

use crate::engine::converge::Job;
use crate::engine::run::StopKind;
use crate::fact::takeover::master_port;
use crate::inventory::layout::maintenance::SCRIPT;
use crate::inventory::model::Role;
use crate::playbook::plan::Scope;
use crate::protocol::{Chunkserver, Maintenance, ServerAnswer, ServerOrder};
use crate::remote::{LogDetail, Request};
use crate::step::RunOptions;
use crate::workflow::master;
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::{self, Operation};

/// Longest time until the master's list shows what it was told.
const SHOWN_WITHIN: Duration = Duration::from_secs(20);

/// Puts what ends a maintenance in time onto the masters that can be reached.
pub fn prepare(operation: &mut Operation, seen: &ClusterSnapshot) -> Result<(), String> {
    let scope = Scope::of(operation.cluster.names(Role::Master), &[]);
    let job = Job::new("maintenance", operation.cluster, scope, RunOptions::default(), seen.state.clone()).map_err(|e| e.message())?;
    let results = operation.run(&job.plan);
    let mut reasons = Vec::new();
    for (node, stopped) in results.iter().filter_map(|(n, r)| r.stopped.as_ref().map(|s| (n, s))) {
        if stopped.kind != StopKind::Unknown {
            operation.monitor.note(&format!("{node}: {}", stopped.reason));
        }
        reasons.push(format!("{node}: {}", stopped.reason));
    }
    if reasons.len() < results.len() {
        Ok(())
    } else {
        Err(format!("no master can store when the maintenance ends: {}", reasons.join("; ")))
    }
}

/// Runs the script on every master that is connected; what failed, by node.
fn on_masters(operation: &mut Operation, words: &[&str]) -> (usize, Vec<String>) {
    let (mut done, mut failed) = (0, Vec::new());
    let request = Request::new(words.iter().copied()).within(Duration::from_secs(30)).with_log_detail(LogDetail::Full);
    for node in operation.cluster.with_role(Role::Master) {
        match operation.fleet.run(&node.name, &request) {
            Some(Ok(output)) if output.success() => done += 1,
            Some(Ok(output)) => failed.push(format!("{}: {}", node.name, output.error_text().trim())),
            Some(Err(error)) => failed.push(error.to_string()),
            None => failed.push(format!("{}: not connected", node.name)),
        }
    }
    (done, failed)
}

fn key(server: &Chunkserver) -> String {
    format!("{}:{}", server.registered, server.port)
}

/// Begins it, or gives it a new end.
///
/// # Errors
/// When no master keeps the end (then it was not begun), or the master's list does not show it.
pub fn on(operation: &mut Operation, server: &Chunkserver, time: Duration, note: &str) -> Result<(), String> {
    let (key, seconds) = (key(server), time.as_secs().to_string());
    let (vip, port) = (operation.cluster.vip.address.to_string(), master_port(operation.cluster).to_string());
    let (done, failed) = on_masters(operation, &[SCRIPT, "limit", &key, &seconds, &vip, &port, &operation::operator(), note]);
    if done == 0 {
        return Err(format!("no master can store when it ends, so it was not begun: {}", failed.join("; ")));
    }
    if failed.is_empty() && done > 1 {
        // Where this fails, that master ends it also if it was off meanwhile: harmless.
        on_masters(operation, &[SCRIPT, "both", &key]);
    }
    for reason in failed {
        operation.monitor.note(&format!("warning: {reason}: this master does not know when the maintenance ends"));
    }
    order_until_shown(operation, server, true)
}

/// Ends it; its end is forgotten only when the master's list shows that it is over.
pub fn off(operation: &mut Operation, server: &Chunkserver) -> Result<(), String> {
    order_until_shown(operation, server, false)?;
    // What stays there ends what has ended: harmless.
    let script = format!("[ ! -e {SCRIPT} ] || exec {SCRIPT} clear \"$1\"");
    on_masters(operation, &["sh", "-c", &script, "mfsctl", &key(server)]);
    Ok(())
}

/// Sends the master the order until its list shows the effect. A server that has stopped cleanly is in a temporary maintenance of its own,
/// which ends after half an hour; the master says "done" and leaves it at that, until it is switched off.
fn order_until_shown(operation: &mut Operation, server: &Chunkserver, on: bool) -> Result<(), String> {
    let order = if on { ServerOrder::MaintenanceOn } else { ServerOrder::MaintenanceOff };
    let cluster = operation.cluster;
    let end = Instant::now() + SHOWN_WITHIN;
    let mut temporary = false;
    loop {
        if temporary {
            // The list shows what came of it.
            let _ = master::order(cluster, &mut operation.fleet, ServerOrder::MaintenanceOff, server.registered, server.port);
        }
        let answer = master::order(cluster, &mut operation.fleet, order, server.registered, server.port);
        let shown = master::report(cluster, &mut operation.fleet).map(|told| {
            let found = told.chunkservers.iter().find(|s| (s.address, s.port) == (server.address, server.port)).map(|s| s.maintenance);
            temporary = on && matches!(found, Some(Maintenance::Temporary(_)));
            found.is_some_and(|state| (state == Maintenance::On) == on)
        });
        let reason = match (&answer, &shown) {
            (_, Ok(true)) => return Ok(()),
            (Ok(ServerAnswer::NotFound), _) => return Err(ServerAnswer::NotFound.words()),
            (Ok(ServerAnswer::Done), Ok(false)) => format!("the master reported success, but its list does not show \"{}\"", order.words()),
            (Ok(answer), _) => answer.words(),
            (Err(reason), _) => reason.clone(),
        };
        if Instant::now() >= end || operation.interrupt.requested() {
            return Err(format!("{}: {reason}", order.words()));
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

#[cfg(test)]
#[path = "maintenance_tests.rs"]
mod tests;

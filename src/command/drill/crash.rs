//! The unplanned half of a drill: the active master restarts without a word to anybody, and the standby takes over by itself.

use std::time::{Duration, Instant};

use crate::engine::run::{HostResult, Results};
use crate::error::{Error, Result};
use crate::health::gate::{Answer, Check};
use crate::remote::Request;
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::verdict::{BACK_WITHIN, End, until_passed};
use crate::workflow::switchover::{Direction, Moved, measured, receipt};

/// Restarts the machine without syncing or stopping anything. The second of delay lets the answer out.
const FALL: &str = "echo 1 >/proc/sys/kernel/sysrq || exit 1
setsid sh -c 'sleep 1; echo b >/proc/sysrq-trigger' </dev/null >/dev/null 2>&1 &";
/// What must hold as soon as the standby serves; the fallen node comes back later.
const CHECKS: [Check; 6] = [
    Check::OneMasterAnswers,
    Check::TargetIsActive,
    Check::MetadataIdSame,
    Check::MetadataVersionNotLower,
    Check::ChunkserversBack,
    Check::SessionsBack,
];

pub fn fall(operation: &mut Operation, way: Direction, before: &ClusterSnapshot) -> Result<Moved> {
    let began = Instant::now();
    let node = &way.from.name;
    let told = operation.fleet.run(node, &Request::new(["sh", "-c", FALL]).within(Duration::from_secs(20)));
    let told = told.ok_or_else(|| Error::failed(format!("{node}: no connection")))??;
    if !told.success() {
        return Err(Error::failed(format!("{node}: it cannot restart itself by sysrq: {}", told.error_text().trim())));
    }
    operation.fleet.slot(node).close();
    operation.monitor.note(&format!("{node} restarts at once; waiting for {}", way.to.name));
    let ((end, why, checks), gap) = measured(operation, before, |operation| taken_over(operation, way, before));
    let receipt = (end == End::Done).then(|| receipt::receipt(&mut operation.fleet, way, began, gap, &before.report));
    let done = HostResult::done(vec![("drill".to_owned(), "restart at once, as after a power cut".to_owned())]);
    Ok(Moved { end, why, checks, receipt, results: Results::from([(node.clone(), done)]) })
}

fn taken_over(operation: &mut Operation, way: Direction, before: &ClusterSnapshot) -> (End, String, Vec<Answer>) {
    let within = way.cluster.ha.promote_wait + BACK_WITHIN;
    let checks = until_passed(operation, way, before, &CHECKS, within);
    if checks.iter().all(|c| c.passed) {
        return (End::Done, String::new(), checks);
    }
    // The first two say whether it serves at all.
    let end = if checks.iter().take(2).all(|c| c.passed) { End::Incomplete } else { End::Unknown };
    (end, crate::report::gate::failed(&checks), checks)
}

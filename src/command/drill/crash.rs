//! `mfsctl drill --crash`: reboots the active master without warning, so that the standby has to
//! fail over by itself. The entry point is [`crash_active_master`].

use std::time::{Duration, Instant};

use remote::CommandRequest;

use crate::engine::run::{HostResult, HostResults};
use crate::error::{Error, Result};
use crate::health::preflight::{CheckResult, PostChangeCheck};
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::verify::{RECONNECT_TIMEOUT, SwitchoverStatus, wait_for_checks};
use crate::workflow::switchover::{
    SwitchoverDirection, SwitchoverOutcome, timings, with_gap_measurement,
};

/// Reboots the machine without syncing or stopping anything. The delay of one second lets the
/// command return first.
const CRASH_SCRIPT: &str = "echo 1 >/proc/sys/kernel/sysrq || exit 1
setsid sh -c 'sleep 1; echo b >/proc/sysrq-trigger' </dev/null >/dev/null 2>&1 &";
/// Checks that must pass as soon as the standby serves. The crashed node only returns later.
const FAILOVER_CHECKS: [PostChangeCheck; 6] = [
    PostChangeCheck::OneMasterAnswers,
    PostChangeCheck::TargetIsActive,
    PostChangeCheck::MetadataIdSame,
    PostChangeCheck::MetadataVersionNotLower,
    PostChangeCheck::ChunkserversBack,
    PostChangeCheck::SessionsBack,
];

/// Reboots the active master through sysrq, waits for the standby to take over, and returns the
/// outcome with the measured client pause.
pub fn crash_active_master(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    before: &ClusterSnapshot,
) -> Result<SwitchoverOutcome> {
    let began = Instant::now();
    let node = &direction.from.name;
    let output = operation.fleet.run_if_connected(
        node,
        &CommandRequest::new(["sh", "-c", CRASH_SCRIPT]).with_timeout(Duration::from_secs(20)),
    );
    let output = output.ok_or_else(|| Error::failed(format!("{node}: no connection")))??;
    if !output.success() {
        return Err(Error::failed(format!(
            "{node}: cannot be reset through sysrq: {}",
            output.stderr_text().trim()
        )));
    }

    operation.fleet.slot(node).close();
    operation
        .monitor
        .print_note(&format!("{node} is being reset; waiting for {}", direction.to.name));

    let ((end, reason, checks), gap) = with_gap_measurement(operation, before, |operation| {
        wait_for_failover(operation, direction, before)
    });
    let timings = (end == SwitchoverStatus::Done).then(|| {
        timings::collect_switchover_timings(
            &mut operation.fleet,
            direction,
            began,
            gap,
            &before.report,
        )
    });

    let host_result = HostResult::done(vec![(
        "drill".to_owned(),
        "restart at once, as after a power cut".to_owned(),
    )]);
    Ok(SwitchoverOutcome {
        status: end,
        reason,
        checks,
        timings,
        results: HostResults::from([(node.clone(), host_result)]),
    })
}

/// Waits until the [`FAILOVER_CHECKS`] pass or time out. Returns how the failover ended, a
/// description of the failed checks, and the results of all checks.
fn wait_for_failover(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    before: &ClusterSnapshot,
) -> (SwitchoverStatus, String, Vec<CheckResult>) {
    let ha = &direction.cluster.ha;
    let timeout = 2 * ha.extra_tolerance() + ha.promote_wait + RECONNECT_TIMEOUT;
    let checks = wait_for_checks(operation, direction, before, &FAILOVER_CHECKS, timeout);
    if checks.iter().all(|c| c.passed) {
        return (SwitchoverStatus::Done, String::new(), checks);
    }
    // The first two checks show whether the standby serves at all.
    let end = if checks.iter().take(2).all(|c| c.passed) {
        SwitchoverStatus::Incomplete
    } else {
        SwitchoverStatus::Unknown
    };
    (end, crate::report::preflight::format_failed_checks(&checks), checks)
}

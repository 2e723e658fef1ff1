//! Upgrades the chunkservers one at a time. Each must be back with its chunks, and every chunk must
//! have its copies, before the next one is changed. The entry point is [`upgrade_chunkservers`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use moosefs::protocol::{ChunkMatrix, ChunkserverInfo, MaintenanceMode};

use super::state::{
    MAINTENANCE_NOTE_PREFIX, RoleUpgrade, UpgradeState, apply_plan_to_node, probe_node_releases,
};
use super::{UpgradeJob, halted_upgrade_error};
use crate::engine::run::HostResult;
use crate::error::Result;
use crate::health::ClusterReport;
use crate::health::preflight::{CheckName, CheckResult};
use crate::health::upgrade::describe_unsafe_chunks;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::PlaybookStage;
use crate::plural::format_count;
use crate::workflow::daemons;
use crate::workflow::maintenance;
use crate::workflow::master;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::verify::StallTimer;

/// Time without an increase after which a chunkserver's chunk count is considered final.
const CHUNK_COUNT_SETTLE_TIME: Duration = Duration::from_secs(15);
/// Maximum wait for the chunk counters to settle before the preflight checks run.
const COUNTER_SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Time between the two chunk counts that must both be healthy.
const HEALTHY_RECOUNT_INTERVAL: Duration = Duration::from_secs(4);

/// Upgrades the remaining chunkservers one at a time, starting with one that an interrupted run
/// left in maintenance. Halts at the first failure.
pub fn upgrade_chunkservers(mut job: UpgradeJob) -> Result<()> {
    let cluster = job.operation.cluster;
    let (mut state, mut role_upgrade) = job.observe(Some("upgrade chunkservers"))?;
    if role_upgrade.is_done() {
        return Ok(());
    }

    // The master recounts chunks after a recent switchover, so wait for that. The preflight checks
    // refuse any problem that persists.
    if state.chunkserver_in_progress(cluster).is_none() {
        let _ = wait_for_full_replication(
            &mut job.operation,
            job.args.wait_timeout.min(COUNTER_SETTLE_TIMEOUT),
        );
        (state, role_upgrade) = job.observe(None)?;
    }

    job.check_and_begin(&state, &role_upgrade)?;
    let duration_note = "upgrading one chunkserver at a time, which may take hours: Ctrl-C stops \
                         at any time, and the same command resumes";
    job.operation.monitor.print_note(duration_note);

    let mut results = BTreeMap::new();
    loop {
        let in_progress = state.chunkserver_in_progress(cluster);
        let next = in_progress.clone().or_else(|| role_upgrade.remaining_nodes.first().cloned());
        let Some(node) = next.and_then(|name| cluster.node(&name)) else { break };
        let failed = if in_progress.is_some() {
            failed_preflight_checks(&job, &state, &role_upgrade)
        } else {
            wait_for_preflight(&mut job, node, &mut state, &mut role_upgrade)
        };
        let outcome = if let Some(first) = failed.first() {
            Err(format!("not started: {first}; {}", first.fix))
        } else {
            upgrade_one_chunkserver(&mut job, &state, &role_upgrade, node)
        };

        match outcome {
            Ok(done) => {
                let seconds = job.operation.elapsed_seconds();
                job.operation.monitor.print_note(&format!(
                    "{}: upgraded to {}, the cluster is healthy ({seconds} s after the start)",
                    node.name, role_upgrade.version
                ));
                results.insert(node.name.clone(), HostResult::done(done));
            }
            Err(reason) => {
                let message = describe_halted_state(&mut job, &role_upgrade, node, &reason);
                results.insert(node.name.clone(), HostResult::failed("chunkserver", reason));
                job.operation.journal_end(&results);
                return Err(halted_upgrade_error(message));
            }
        }

        (state, role_upgrade) = match job.observe(None) {
            Ok(observed) => observed,
            Err(error) => {
                job.operation.journal_end_as(job.operation.run_result(false), &results);
                return Err(halted_upgrade_error(format!(
                    "{} is upgraded, and the next node was not started",
                    node.name
                ))
                .with_cause(error));
            }
        };
    }

    job.operation.journal_end(&results);
    Ok(())
}

/// Waits up to `timeout` without progress for every chunk to have its copies, if an earlier upgrade
/// stopped between two chunkservers. Returns whether that was the case.
///
/// If that run was interrupted just after a node came back, chunks are still being replicated, and
/// it would have waited for them.
pub fn settle_after_interrupted_upgrade(
    operation: &mut Operation,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
    timeout: Duration,
) -> bool {
    let cluster = operation.cluster;
    let is_partly_upgraded = !role_upgrade.is_done()
        && role_upgrade.remaining_nodes.len()
            < cluster.nodes_with_role(NodeRole::Chunkserver).count();
    let must_wait = is_partly_upgraded && state.chunkserver_in_progress(cluster).is_none();
    if must_wait {
        let _ = wait_for_full_replication(operation, timeout);
    }
    must_wait
}

/// Evaluates the preflight checks of the chunkserver upgrade, and returns those that fail.
fn failed_preflight_checks(
    job: &UpgradeJob,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
) -> Vec<CheckResult> {
    let preflight = state.evaluate_preflight(
        job.operation.cluster,
        role_upgrade,
        false,
        job.args.accept_goal_1,
    );
    preflight.into_iter().filter(|a| !a.passed).collect()
}

/// Returns whether `failed` is not empty and contains only checks that may pass again without
/// intervention.
fn are_all_transient(failed: &[CheckResult]) -> bool {
    let transient_checks = [
        CheckName::NodesReachable,
        CheckName::MasterAnswers,
        CheckName::ChunkserversConnected,
        CheckName::ChunksSafe,
        CheckName::NoRemoval,
    ];
    !failed.is_empty() && failed.iter().all(|check| transient_checks.contains(&check.name))
}

/// Waits up to `--wait-timeout` for transient preflight failures to clear, refreshing `state` and
/// `role_upgrade`, and returns the checks that still fail.
///
/// A rebooting machine or a raised goal should not end an upgrade that runs all night.
fn wait_for_preflight(
    job: &mut UpgradeJob,
    node: &Node,
    state: &mut UpgradeState,
    role_upgrade: &mut RoleUpgrade,
) -> Vec<CheckResult> {
    let deadline = Instant::now() + job.args.wait_timeout;
    let mut failed = failed_preflight_checks(job, state, role_upgrade);
    if let Some(first) = failed.first().filter(|_| are_all_transient(&failed)) {
        job.operation
            .monitor
            .print_note(&format!("{} is waiting: {}: {}", node.name, first.name, first.measured));
    }
    while are_all_transient(&failed)
        && Instant::now() < deadline
        && !job.operation.interrupt.is_requested()
    {
        let _ = wait_for_full_replication(
            &mut job.operation,
            deadline.saturating_duration_since(Instant::now()),
        );
        // The nodes may be briefly unreachable too.
        if let Ok(observed) = job.observe(None) {
            (*state, *role_upgrade) = observed;
            failed = failed_preflight_checks(job, state, role_upgrade);
        }
    }
    failed
}

/// Upgrades one node: installs the packages, restarts each of its chunkservers in maintenance mode,
/// waits until the cluster is healthy after each, and runs the site's hooks. Work of an earlier run
/// is not repeated.
///
/// Returns the stage and title of each completed action.
fn upgrade_one_chunkserver(
    job: &mut UpgradeJob,
    state: &UpgradeState,
    role_upgrade: &RoleUpgrade,
    node: &Node,
) -> std::result::Result<Vec<(String, String)>, String> {
    let cluster = job.operation.cluster;
    if job.operation.interrupt.is_requested() {
        return Err("stopped by the operator before it was changed".to_owned());
    }

    let restarts = list_restarts(cluster, &state.snapshot.report, node)?;
    let nodes = [node.name.clone()];
    let plan = |upgrade: &RoleUpgrade, includes_stage: &dyn Fn(&PlaybookStage) -> bool| {
        upgrade
            .plan_for_nodes(job.playbook, cluster, &state.snapshot.state, &nodes, includes_stage)
            .map_err(|e| e.to_string())
    };
    let packages = plan(role_upgrade, &|s| s.id == "chunkserver-packages")?;
    let site_hooks = plan(role_upgrade, &|s| s.steps.is_empty())?;

    let operation = &mut job.operation;
    let mut done = apply_plan_to_node(operation, &packages, &node.name)?;
    maintenance::install_maintenance_expiry(operation, &state.snapshot)?;

    for (index, restart) in restarts.iter().enumerate() {
        let upgrade = role_upgrade.for_chunkserver_unit(restart.server.unit());
        let replace = plan(&upgrade, &|s| s.id == "chunkserver")?;
        let (version, expected) = (&upgrade.version, restart.expected_chunks);
        let note = format!("{MAINTENANCE_NOTE_PREFIX}{version}{CHUNK_COUNT_FIELD}{expected}");

        maintenance::start_maintenance(operation, restart.entry, job.args.time, &note)?;
        done.extend(apply_plan_to_node(operation, &replace, &node.name)?);
        wait_for_chunkserver_return(
            operation,
            restart,
            index + 1 == restarts.len(),
            job.args.wait_timeout,
        )?;
        maintenance::end_maintenance(operation, restart.entry)?;
        wait_for_full_replication(operation, job.args.wait_timeout)?;
    }

    done.extend(apply_plan_to_node(operation, &site_hooks, &node.name)?);
    Ok(done)
}

/// Precedes the number of a chunkserver's chunks in the note of its maintenance.
const CHUNK_COUNT_FIELD: &str = " chunks=";

/// A chunkserver that is to be restarted with the new program.
struct ChunkserverRestart<'a> {
    server: Chunkserver<'a>,
    entry: &'a ChunkserverInfo,
    /// The number of its chunks before the upgrade.
    expected_chunks: u32,
    /// Whether an interrupted run has left it in maintenance.
    is_in_progress: bool,
}

/// Returns the chunkservers of `node`. One that an interrupted run has left in maintenance comes
/// first, because it may be stopped.
fn list_restarts<'a>(
    cluster: &Cluster,
    report: &'a ClusterReport,
    node: &'a Node,
) -> std::result::Result<Vec<ChunkserverRestart<'a>>, String> {
    let master_report = report.master_report().ok_or("the master does not answer")?;
    let mut restarts = Vec::new();
    for server in node.chunkservers() {
        let entry = server
            .find_entry(cluster, &master_report.chunkservers)
            .ok_or("the master does not list it")?;
        let expiry = report.maintenance_expiry(entry).filter(|expiry| {
            entry.maintenance != MaintenanceMode::Off
                && expiry.note.starts_with(MAINTENANCE_NOTE_PREFIX)
        });
        let recorded_chunks =
            expiry.and_then(|expiry| expiry.note.rsplit_once(CHUNK_COUNT_FIELD)?.1.parse().ok());

        let expected_chunks = recorded_chunks.unwrap_or(entry.chunks);
        restarts.push(ChunkserverRestart {
            server,
            entry,
            expected_chunks,
            is_in_progress: expiry.is_some(),
        });
    }

    restarts.sort_by_key(|restart| !restart.is_in_progress);
    Ok(restarts)
}

/// Waits until the chunkserver is connected, has scanned its disks and found them usable, and has
/// registered its chunks. If it `is_last` on its node, all of them must run the new program.
///
/// The timeout restarts whenever the disk scan makes progress.
fn wait_for_chunkserver_return(
    operation: &mut Operation,
    restart: &ChunkserverRestart,
    is_last: bool,
    timeout: Duration,
) -> std::result::Result<(), String> {
    let cluster = operation.cluster;
    let node = restart.server.node;
    let mut registration = ChunkRegistration::new(restart.expected_chunks, Instant::now());
    let mut last_scan_progress: Vec<(String, Option<u8>, u32)> = Vec::new();
    operation.wait_until(
        &format!("{} is back", restart.server.name()),
        timeout,
        |operation, since| {
            let master_report = master::fetch_master_report(cluster, &mut operation.fleet)?;
            let server = restart
                .server
                .find_entry(cluster, &master_report.chunkservers)
                .ok_or("the master does not list it")?;
            if !server.connected {
                return Err("it is not connected to the master".to_owned());
            }
            match probe_node_releases(operation, node)?.all_run_installed_binary("mfschunkserver") {
                Some(false) if is_last => return Err("the old version is still running".to_owned()),
                Some(_) => {}
                None => return Err("its daemon is not running".to_owned()),
            }

            let disks = operation.fleet.with_connection(&node.name, |transport| {
                daemons::query_disks_of([restart.server], transport)
            })?;
            let scan_progress: Vec<_> = disks
                .iter()
                .filter(|d| d.scanning)
                .map(|d| (d.path.clone(), d.scanned_percent, d.chunks))
                .collect();
            if scan_progress != last_scan_progress {
                last_scan_progress = scan_progress;
                *since = Instant::now();
            }
            if let Some(bad) = disks.iter().find(|d| d.damaged || d.invalid || d.scanning) {
                let percent = bad
                    .scanned_percent
                    .filter(|_| bad.scanning)
                    .map(|percent| format!(", {percent} %"))
                    .unwrap_or_default();
                return Err(format!("disk {} is {}{percent}", bad.path, bad.state_label()));
            }

            registration.check_complete(server.chunks, &master_report.chunks, Instant::now())
        },
    )
}

/// Tracks how many chunks a restarted chunkserver has registered with the master.
struct ChunkRegistration {
    expected: u32,
    highest: u32,
    last_increase: Instant,
}

impl ChunkRegistration {
    fn new(expected: u32, now: Instant) -> Self {
        Self { expected, highest: 0, last_increase: now }
    }

    /// Records the current count, and succeeds if the chunkserver has all the chunks it should have.
    ///
    /// The expected count is only an estimate, because the master keeps deleting and moving chunks.
    /// A lower count is therefore accepted once it has stopped rising. If at least half of the
    /// chunks are gone, no chunk of the cluster may lack a replica either.
    fn check_complete(
        &mut self,
        registered: u32,
        cluster_chunks: &ChunkMatrix,
        now: Instant,
    ) -> std::result::Result<(), String> {
        if registered > self.highest {
            self.highest = registered;
            self.last_increase = now;
        }

        let has_settled = now.duration_since(self.last_increase) > CHUNK_COUNT_SETTLE_TIME;
        let has_most_chunks = self.highest > self.expected / 2;
        let is_fully_replicated = describe_unsafe_chunks(None, cluster_chunks).is_empty();
        if registered >= self.expected || has_settled && (has_most_chunks || is_fully_replicated) {
            return Ok(());
        }
        Err(format!("{registered} of its {} registered", format_count(self.expected, "chunk is")))
    }
}

/// Waits until every chunk has its copies in two counts that are [`HEALTHY_RECOUNT_INTERVAL`]
/// apart.
///
/// The timeout restarts whenever replication makes progress, because copying what was written while
/// a chunkserver was down may take hours.
fn wait_for_full_replication(
    operation: &mut Operation,
    timeout: Duration,
) -> std::result::Result<(), String> {
    let cluster = operation.cluster;
    let mut first_healthy_count = None::<(ChunkMatrix, Instant)>;
    let mut stall = StallTimer::default();
    operation.wait_until("every chunk is fully replicated again", timeout, |operation, since| {
        let chunks = master::fetch_master_report(cluster, &mut operation.fleet)?.chunks;
        stall.update_and_elapsed(Some(chunks.all.below_goal()));
        *since = stall.last_progress;
        let problems = describe_unsafe_chunks(None, &chunks);
        if !problems.is_empty() {
            first_healthy_count = None;
            return Err(problems.join(", "));
        }
        let (_, counted) = first_healthy_count.get_or_insert((chunks, Instant::now()));
        if counted.elapsed() >= HEALTHY_RECOUNT_INTERVAL {
            Ok(())
        } else {
            Err("waiting for a second chunk count".to_owned())
        }
    })
}

/// Observes the cluster after the upgrade halted at `node`, and describes the reason, that node's
/// package, daemon and maintenance state, and the nodes that are not upgraded.
fn describe_halted_state(
    job: &mut UpgradeJob,
    role_upgrade: &RoleUpgrade,
    node: &Node,
    reason: &str,
) -> String {
    let cluster = job.operation.cluster;
    let mut lines = vec![format!("{}: {reason}", node.name)];
    match UpgradeState::observe(&mut job.operation, None, false) {
        Err(error) => lines.push(format!("its state is not known: {error}")),
        Ok(state) => {
            if let Some(Ok(releases)) = state.releases.get(&node.name) {
                let package = releases
                    .installed
                    .get("moosefs-chunkserver")
                    .map_or("not installed", String::as_str);
                let runs = match releases.all_run_installed_binary("mfschunkserver") {
                    Some(true) => "the installed version is running",
                    Some(false) => "the old version is still running",
                    None => "its daemon is not running",
                };
                lines.push(format!("  {}: package {package}; {runs}", node.name));
            }

            let report = &state.snapshot.report;
            let entries =
                report.master_report().map(|t| master::find_chunkservers_of_node(t, node, cluster));
            let entries = entries.unwrap_or_default();
            if entries.is_empty() {
                lines.push("  the master does not list it".to_owned());
            }
            for server in entries {
                let link = if server.connected { "connected" } else { "disconnected" };
                let maintenance = match (server.maintenance, report.maintenance_expiry(server)) {
                    (MaintenanceMode::On, Some(limit)) => {
                        format!(
                            "in maintenance, which expires {}: until then its chunks are not \
                                 replicated",
                            limit.format_remaining()
                        )
                    }
                    (MaintenanceMode::On, None) => {
                        format!(
                            "in maintenance with no expiry: `mfsctl maintenance off {}` ends \
                                 it",
                            node.name
                        )
                    }
                    (MaintenanceMode::Off, _) => "not in maintenance".to_owned(),
                    (MaintenanceMode::Temporary(_), _) => {
                        "in temporary maintenance after a clean stop, which expires \
                             automatically"
                            .to_owned()
                    }
                };
                let subject = if node.instances.is_empty() {
                    "it".to_owned()
                } else {
                    report.chunkserver_name(server)
                };
                lines.push(format!("  the master sees {subject} {link}, {maintenance}"));
            }
        }
    }

    let others: Vec<&str> = role_upgrade
        .remaining_nodes
        .iter()
        .filter(|n| **n != node.name)
        .map(String::as_str)
        .collect();
    lines.push(if others.is_empty() {
        "  all others are done".to_owned()
    } else {
        format!("  not upgraded: {}", others.join(", "))
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_master_report;

    /// Feeds `(seconds since the restart, registered chunks)` to a new registration, and returns
    /// the verdict on the last count.
    fn check_counts(
        expected: u32,
        counts: &[(u64, u32)],
        cluster_chunks: &ChunkMatrix,
    ) -> std::result::Result<(), String> {
        let restart = Instant::now();
        let mut registration = ChunkRegistration::new(expected, restart);
        let verdicts = counts.iter().map(|&(seconds, count)| {
            let now = restart + Duration::from_secs(seconds);
            registration.check_complete(count, cluster_chunks, now)
        });
        verdicts.collect::<Vec<_>>().pop().unwrap()
    }

    #[test]
    fn chunks_that_the_master_deleted_or_moved_are_not_waited_for() {
        let healthy = healthy_master_report().chunks;

        assert_eq!(check_counts(1, &[(5, 0), (20, 0)], &healthy), Ok(()));
        assert_eq!(check_counts(1000, &[(5, 10), (21, 10)], &healthy), Ok(()));
    }

    #[test]
    fn a_rising_chunk_count_is_waited_for_until_it_is_complete() {
        let healthy = healthy_master_report().chunks;

        assert!(check_counts(1000, &[(5, 10), (21, 900), (30, 900)], &healthy).is_err());
        assert_eq!(check_counts(1000, &[(5, 10), (6, 1000)], &healthy), Ok(()));
    }

    #[test]
    fn a_low_chunk_count_is_not_accepted_while_replicas_may_be_missing() {
        let faults: [fn(&mut ChunkMatrix); 4] = [
            |chunks| chunks.all.missing = 1,
            |chunks| chunks.all.endangered = 1,
            |chunks| chunks.all.undergoal = 1,
            |chunks| chunks.progress.connecting = true,
        ];

        for add_fault in faults {
            let mut chunks = healthy_master_report().chunks;
            add_fault(&mut chunks);

            let verdict = check_counts(1000, &[(5, 500), (600, 500)], &chunks);
            assert_eq!(verdict, Err("500 of its 1000 chunks are registered".to_owned()));
            assert_eq!(check_counts(1000, &[(5, 501), (21, 501)], &chunks), Ok(()));
        }
    }

    #[test]
    fn only_transient_preflight_failures_are_waited_for() {
        let check = |name| CheckResult { name, ..CheckResult::default() };
        assert!(are_all_transient(&[
            check(CheckName::ChunkserversConnected),
            check(CheckName::ChunksSafe),
            check(CheckName::NoRemoval)
        ]));
        assert!(
            !are_all_transient(&[check(CheckName::ChunksSafe), check(CheckName::NoMaintenance)]),
            "a person has to end that"
        );
        assert!(!are_all_transient(&[]));
    }
}

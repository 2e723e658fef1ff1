//! Injects faults into a running cluster and evaluates each one. The entry point is
//! [`ChaosRunner::run_batch`].

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use mfsctl::inventory::model::NodeRole;

use super::client::{self, RecorderReport, RecorderRun};
use super::remote_watch::follow_remote_masters;
use super::timeline::{PairTimeline, RoleOverlaps, measure_overlaps};
use crate::harness::LabWorld;
use crate::harness::remote_hosts::RemoteHosts;

pub const MASTERS: [&str; 2] = ["m1", "m2"];
pub const WITNESSES: [&str; 3] = ["cs1", "cs2", "cs3"];
pub const WRITER_NODE: &str = "cl1";
pub const READER_NODE: &str = "cl2";
pub const VIP: &str = "172.16.2.47";
/// A shell condition that holds if mfsmaster listens for clients.
pub const MASTER_LISTENS: &str = "grep -q ':24CD 00000000:0000 0A' /proc/net/tcp";
/// The time for which both masters may seem to hold an exclusive role before it counts. Samples are
/// 0.4 s apart and arrive late on a busy host.
pub const OVERLAP_TOLERANCE_SECS: f64 = 0.5;
/// The time by which a client operation may exceed the outage.
const OPERATION_SLACK_SECS: f64 = 5.0;
/// Additional slack after an outage of more than a minute, when mfsmount waits up to 10 s between
/// retries.
const RETRY_SLACK_SECS: f64 = 10.0;
/// The time that a write may take if a chunkserver is silent for a minute. The other chunkservers
/// forward data over their cached connections to it, which are dead, and mfsmount gives up each
/// attempt after at most 30 s. TCP resets those connections within a minute of the return, which
/// leaves time for three attempts.
const SILENT_CHUNKSERVER_WRITE_LIMIT_SECS: f64 = 90.0;
/// The time within which `mfsctl status` must report a healthy cluster.
const HEALTHY_TIMEOUT_SECS: u64 = 90;
/// The longest wait for a healthy cluster, so that the next load starts on one. mfsmaster corrects
/// a wrong chunk version, or replicates a chunk again, only when its scan of all chunks reaches it,
/// every 300 s.
const RECOVERY_TIMEOUT_SECS: u64 = 420;
/// The findings that mfsmaster resolves by itself within that time, while all files stay readable.
const SELF_HEALING_FINDINGS: [&str; 2] = ["chunks-endangered", "chunks-undergoal"];

/// A function that injects a fault into the cluster and returns when the fault is over.
pub type FaultInjector = fn(&ChaosRunner, &RolesBeforeFault) -> Result<(), String>;

/// A fault and the expected reaction of the cluster.
#[derive(Clone, Copy)]
pub struct FaultScenario {
    pub name: &'static str,
    pub description: &'static str,
    /// Whether the standby must take over.
    pub failover: FailoverExpectation,
    /// The time from the end of the injection until one node must serve and the other must be a
    /// healthy standby.
    pub settle_timeout_secs: u64,
    /// The time for which the virtual IP may be on both nodes. If that is the injected fault, this
    /// is the time allowed for the repair.
    pub max_duplicate_vip_secs: f64,
    /// The time that an operation may take in addition to the outage and [`OPERATION_SLACK_SECS`],
    /// for reasons unrelated to the masters.
    pub extra_slack_secs: f64,
    /// Returns whether the fault silences a chunkserver of this layout for a minute. Writes may
    /// then take [`SILENT_CHUNKSERVER_WRITE_LIMIT_SECS`], but other operations get no more time.
    pub silences_chunkserver: fn(&ClusterLayout) -> bool,
    /// Whether the replicas of the volume are compared after the batch that contains this fault.
    pub compares_replicas: bool,
    pub inject: FaultInjector,
}

/// Whether a fault must move the service to the standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverExpectation {
    Required,
    Forbidden,
    Allowed,
}

/// The names of the active master and the standby when the fault was injected.
pub struct RolesBeforeFault {
    pub active: String,
    pub standby: String,
}

/// The measurements and the verdict of one injected fault.
#[derive(Debug, Clone, Default)]
pub struct FaultOutcome {
    pub scenario: &'static str,
    /// The longest time without any acknowledged record.
    pub outage_secs: f64,
    /// The duration of the longest single client operation.
    pub longest_operation_secs: f64,
    pub lost: u64,
    pub records: u64,
    pub errors: String,
    pub overlaps: RoleOverlaps,
    /// The time from the start of the fault until the master pair was healthy again.
    pub recovery_secs: f64,
    /// The violated expectations. It is empty if the run passed.
    pub violations: Vec<String>,
    /// Status and logs that were collected from the nodes after a violation.
    pub diagnostics: String,
    /// The log lines about its metadata from the node that served after the fault. They are saved
    /// early because a later fault may erase its journal.
    pub metadata_log: String,
}

/// The names and the address that differ between the clusters on which faults run.
pub struct ClusterLayout {
    pub writer: &'static str,
    pub reader: &'static str,
    pub chunkservers: Vec<String>,
    pub vip: String,
}

impl ClusterLayout {
    pub fn masters_are_chunkservers(&self) -> bool {
        MASTERS.iter().all(|master| self.chunkservers.iter().any(|node| node == master))
    }

    fn of(world: &LabWorld) -> Self {
        match &world.remote_hosts {
            Some(hosts) => Self::of_remote_hosts(world, hosts),
            None if world.nodes().contains(&WRITER_NODE) => Self::seven_nodes(),
            None => Self::three_machines("172.16.24.47"),
        }
    }

    fn of_remote_hosts(world: &LabWorld, hosts: &RemoteHosts) -> Self {
        let cluster = world.load_cluster();
        let is_chunkserver =
            |node: &&str| cluster.nodes[hosts.position(node)].has_role(NodeRole::Chunkserver);
        let chunkservers = hosts.nodes().into_iter().filter(is_chunkserver).map(str::to_owned);

        let vip = cluster.vip.address.to_string();
        Self { writer: "cl", reader: "cl", chunkservers: chunkservers.collect(), vip }
    }

    fn seven_nodes() -> Self {
        Self {
            writer: WRITER_NODE,
            reader: READER_NODE,
            chunkservers: WITNESSES.map(str::to_owned).into(),
            vip: VIP.into(),
        }
    }

    /// Returns the layout of `three-machines.yaml`, which suits only faults that name no other node
    /// than the masters.
    fn three_machines(vip: &str) -> Self {
        Self {
            writer: "cl",
            reader: "cl",
            chunkservers: ["m1", "m2", "cs"].map(str::to_owned).into(),
            vip: vip.into(),
        }
    }
}

/// A provisioned lab whose masters are monitored continuously while faults are injected.
pub struct ChaosRunner<'a> {
    pub world: &'a LabWorld,
    pub layout: ClusterLayout,
    pub timeline: Arc<PairTimeline>,
    /// Whether the inventory asks for a warm standby. Each fault then waits for it.
    pub has_warm_standby: bool,
    /// The number of additional writers that keep the master busy.
    pub load_writers: u64,
    /// Brings the cluster into the state in which each fault is to hit it.
    pub before_fault: fn(&LabWorld),
    threads: Vec<JoinHandle<()>>,
}

impl<'a> ChaosRunner<'a> {
    /// Installs the recorder on the clients and masters of a provisioned lab, starts monitoring,
    /// and waits until the master pair is stable.
    pub fn new(world: &'a LabWorld) -> Self {
        let layout = ClusterLayout::of(world);
        let (timeline, threads) = Self::start_monitoring(world, &layout);

        let has_warm_standby =
            world.try_sh(MASTERS[0], "grep -Eqx \"WARM_STANDBY='?yes'?\" /etc/mfs-ha.conf", 20).0
                == 0;
        let runner = Self {
            world,
            layout,
            timeline,
            has_warm_standby,
            load_writers: 0,
            before_fault: |_| (),
            threads,
        };
        runner.wait_until_stable(120).unwrap();
        runner
    }

    /// Installs the recorder, and follows what it reports from both masters.
    fn start_monitoring(
        world: &LabWorld,
        layout: &ClusterLayout,
    ) -> (Arc<PairTimeline>, Vec<JoinHandle<()>>) {
        let clients = [layout.writer, layout.reader];
        if let Some(hosts) = &world.remote_hosts {
            client::install_recorder(world, &[&clients[..], &MASTERS].concat(), "", &[]);
            return follow_remote_masters(hosts, MASTERS, &layout.vip, &world.state_dir());
        }

        client::install_recorder(world, &clients, &layout.vip, &MASTERS);
        let console =
            |master: &str| (master.to_owned(), world.lab().console_log_path(master).unwrap());
        PairTimeline::follow_consoles(MASTERS.map(console).into())
    }

    /// Returns the name of the other master.
    pub fn peer_of(node: &str) -> &'static str {
        if node == MASTERS[0] { MASTERS[1] } else { MASTERS[0] }
    }

    /// Runs a shell command on a node and returns its output. A non-zero exit status is an error.
    pub fn sh(&self, node: &str, line: &str) -> Result<String, String> {
        let (code, text) = self.world.try_sh(node, line, 60);
        if code == 0 { Ok(text) } else { Err(format!("{node}: {line}: exit {code}: {text}")) }
    }

    /// Polls `condition` until it holds. After `seconds`, fails with `description`.
    pub fn wait_until(
        &self,
        description: &str,
        seconds: u64,
        condition: impl Fn() -> bool,
    ) -> Result<(), String> {
        let begin = Instant::now();
        while !condition() {
            if begin.elapsed() > Duration::from_secs(seconds) {
                return Err(format!("not within {seconds} s: {description}"));
            }
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    pub fn sleep_secs(&self, seconds: u64) {
        thread::sleep(Duration::from_secs(seconds));
    }

    /// Waits until `node` serves clients.
    pub fn wait_until_serving(&self, node: &str, seconds: u64) -> Result<(), String> {
        self.wait_until(&format!("{node} serves"), seconds, || {
            self.timeline.serving_node().as_deref() == Some(node)
        })
    }

    /// Waits until `node` is seen to stop serving, and then until it serves again.
    pub fn wait_for_restart(&self, node: &str, seconds: u64) -> Result<(), String> {
        self.wait_until(&format!("mfsmaster ends on {node}"), 20, || {
            self.timeline.serving_node().as_deref() != Some(node)
        })?;
        self.wait_until_serving(node, seconds)
    }

    /// Waits until `standby` is warm.
    pub fn wait_until_warm(&self, standby: &str) -> Result<(), String> {
        // One command, because each new SSH session would take the processor from the load.
        let wait = "until grep -qx state=warm /run/mfs-ha/warm-standby; do sleep 2; done";
        match self.world.try_sh(
            standby,
            &format!("timeout 400 sh -c '{wait}' || ! journalctl -t mfs-warm -n 20 --no-pager"),
            420,
        ) {
            (0, _) => Ok(()),
            (_, journal) => Err(format!("{standby} does not become warm: {journal}")),
        }
    }

    /// Waits until one master has served, with the other a healthy standby, for three seconds in a
    /// row. Returns the active master.
    pub fn wait_until_stable(&self, seconds: u64) -> Result<String, String> {
        let begin = Instant::now();
        let mut since: Option<(String, Instant)> = None;
        loop {
            match (self.timeline.stable_active_node(), &since) {
                (Some(node), Some((before, at))) if node == *before => {
                    if at.elapsed() > Duration::from_secs(3) {
                        return Ok(node);
                    }
                }
                (Some(node), _) => since = Some((node, Instant::now())),
                (None, _) => since = None,
            }
            if begin.elapsed() > Duration::from_secs(seconds) {
                let samples = MASTERS.map(|m| format!("{m}: {:?}", self.timeline.latest_sample(m)));
                return Err(format!("not settled within {seconds} s: {}", samples.join("; ")));
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Injects the faults one after another under one client load, and returns an outcome for each.
    /// Stops early after a fault that could not be injected or from which the pair did not recover.
    pub fn run_batch(&self, scenarios: &[FaultScenario]) -> Vec<FaultOutcome> {
        let mut outcomes_with_times = Vec::new();
        if let Err(violation) = self.try_run_batch(scenarios, &mut outcomes_with_times) {
            let name = scenarios
                .get(outcomes_with_times.len())
                .or(scenarios.last())
                .map_or("", |s| s.name);
            match outcomes_with_times.last_mut() {
                Some((outcome, _)) => outcome.violations.push(violation),
                None => outcomes_with_times.push((
                    FaultOutcome {
                        scenario: name,
                        violations: vec![violation],
                        ..FaultOutcome::default()
                    },
                    (0, 0),
                )),
            }
        }

        let mut outcomes: Vec<FaultOutcome> =
            outcomes_with_times.into_iter().map(|(outcome, _)| outcome).collect();
        if let Some(last) =
            outcomes.iter_mut().rev().find(|o| !o.violations.is_empty() && o.diagnostics.is_empty())
        {
            last.diagnostics = self.collect_diagnostics();
        }
        for outcome in
            outcomes.iter_mut().filter(|o| !o.violations.is_empty() && !o.metadata_log.is_empty())
        {
            outcome.diagnostics = format!(
                "---- after {}\n{}\n{}",
                outcome.scenario, outcome.metadata_log, outcome.diagnostics
            );
        }
        outcomes
    }

    /// Does the work of [`Self::run_batch`], and appends each outcome with its start and end in
    /// milliseconds since 1970. An error is a failure of the batch as a whole.
    fn try_run_batch(
        &self,
        scenarios: &[FaultScenario],
        outcomes_with_times: &mut Vec<(FaultOutcome, (u64, u64))>,
    ) -> Result<(), String> {
        if self.load_writers > 0 {
            self.wait_for_chunkserver_uptime();
        }

        self.wait_until_stable(180).map_err(|e| format!("before the fault: {e}"))?;
        let name = format!("chaos-{}", unix_time_ms());
        let client = RecorderRun::start_with_load(
            self.world,
            self.layout.writer,
            self.layout.reader,
            name,
            self.load_writers,
        );

        for (at, scenario) in scenarios.iter().enumerate() {
            let mut outcome = FaultOutcome { scenario: scenario.name, ..FaultOutcome::default() };
            let from = unix_time_ms();
            let result = self.inject_and_observe(scenario, &client, &mut outcome);
            let to = unix_time_ms();

            // If the next fault requires a failover, it tests the standby itself. The outage of
            // this switchover is not attributed to the fault.
            if result.is_ok()
                && scenarios
                    .get(at + 1)
                    .is_none_or(|next| next.failover != FailoverExpectation::Required)
                && let Err(violation) = self.verify_healthy_standby_takes_over()
            {
                outcome.violations.push(violation);
            }

            outcome.violations.extend(result.clone().err());
            outcomes_with_times.push((outcome, (from, to)));
            if result.is_ok() {
                continue;
            }
            if client.wait_for_progress(Duration::from_secs(10)) {
                break;
            }

            outcomes_with_times.drain(..outcomes_with_times.len() - 1);
            return Err("what was written cannot be read back now: the faults before this one do \
                        not count"
                .into());
        }

        let report = client.finish();
        self.check_client_report(scenarios, &report, outcomes_with_times);
        self.wait_until_healthy().map_err(|e| format!("status after the fault: {e}"))?;

        if scenarios.iter().any(|scenario| scenario.compares_replicas) {
            self.compare_replicas()?;
        }
        Ok(())
    }

    /// Waits until the chunkservers have run for three minutes. Until then, they deliberately do
    /// not say whether they have a new chunk, so a write that a crash interrupts may fail.
    fn wait_for_chunkserver_uptime(&self) {
        for node in &self.layout.chunkservers {
            let is_old_enough = "[ $(ps -o etimes= -p $(pgrep -xn mfschunkserver)) -ge 180 ]";
            self.world.wait_until(node, is_old_enough, 240);
        }
    }

    /// Compares the whole volume with DRBD's online verification, and fails if a block differs.
    fn compare_replicas(&self) -> Result<(), String> {
        let run = |node: &str, script: &str| match self.world.try_sh(node, script, 600) {
            (0, _) => Ok(()),
            (code, output) => Err(format!("online verification: {node}: exit {code}: {output}")),
        };
        let active = self.wait_until_stable(60)?;
        let begin = Instant::now();

        // After a crash, the standby runs its own verification.
        run(Self::peer_of(&active), "while [ -e /var/lib/mfs-ha/unverified ]; do sleep 1; done")?;
        run(
            &active,
            "dmesg -C && drbdadm -- --start=0s verify mfs || exit
            until dmesg | grep 'Online verify *done'; do sleep 1; done
            ! dmesg | grep -i 'out of sync' && { drbd; cat /proc/drbd; } | grep -w oos:0",
        )?;

        println!("  the replicas are identical; the comparison took {:.1?}", begin.elapsed());
        Ok(())
    }

    /// Injects one fault, waits until the pair is stable, and records the measurements and
    /// violations in `outcome`. Fails if the injection failed or the pair did not stabilize.
    fn inject_and_observe(
        &self,
        scenario: &FaultScenario,
        client: &RecorderRun,
        outcome: &mut FaultOutcome,
    ) -> Result<(), String> {
        let active = self.wait_until_stable(60)?;
        let roles = RolesBeforeFault { standby: Self::peer_of(&active).to_owned(), active };
        if self.has_warm_standby {
            self.wait_until_warm(&roles.standby)?;
        }

        let standby_was_healthy = scenario.failover == FailoverExpectation::Required
            && self.is_reported_healthy(&roles.standby);
        (self.before_fault)(self.world);
        println!("injecting {} while {} is active", scenario.name, roles.active);
        let begin = Instant::now();
        let injected = (scenario.inject)(self, &roles);
        let settled = self.wait_until_stable(scenario.settle_timeout_secs);
        if standby_was_healthy && self.timeline.serving_node().as_ref() != Some(&roles.standby) {
            outcome.violations.push(format!(
                "`mfsctl status` was green, and {} did not take over",
                roles.standby
            ));
        }

        outcome.recovery_secs = (begin.elapsed().as_secs_f64() - 3.0).max(0.0);
        let writes_continue =
            client.wait_for_progress(Duration::from_secs(if settled.is_ok() { 60 } else { 5 }));
        outcome.overlaps = measure_overlaps(
            &self.timeline.history(MASTERS[0]),
            &self.timeline.history(MASTERS[1]),
            begin,
        );
        self.check_overlaps(scenario, outcome);
        injected.map_err(|e| format!("the fault did not take its way: {e}"))?;

        let serving = settled?;
        let command = "journalctl -u moosefs-master --since -3min --no-pager -o short-monotonic | \
                       grep 'metadata: ' | tail -n 8";
        outcome.metadata_log = self.world.try_sh(&serving, command, 20).1;
        match scenario.failover {
            FailoverExpectation::Required if serving != roles.standby => {
                outcome.violations.push(format!("{serving} serves, not {}", roles.standby))
            }
            FailoverExpectation::Forbidden if serving != roles.active => {
                outcome.violations.push(format!("{serving} serves, not {}", roles.active))
            }
            _ => {}
        }

        if !writes_continue {
            outcome.violations.push("the client's writes do not go on".into());
        }
        if !outcome.violations.is_empty() {
            // Later faults reboot the nodes, which erases their journals.
            outcome.diagnostics = self.collect_diagnostics();
        }
        Ok(())
    }

    /// Performs a switchover if `mfsctl status` reports no problem with the standby, and fails if
    /// the standby does not take over.
    ///
    /// After each fault, the status is verified in this way or by the failover of the next fault.
    fn verify_healthy_standby_takes_over(&self) -> Result<(), String> {
        let standby = Self::peer_of(&self.wait_until_stable(60)?);
        if !self.is_reported_healthy(standby) {
            return Ok(());
        }

        let run = self.world.mfsctl(&["failover", "--yes"], 300);
        let serving = self.wait_until_stable(60)?;
        // A refusal for an unrelated reason, such as a chunkserver that is still away, proves
        // nothing about the standby.
        let master_checks =
            ["one-active", "standby-", "replication-in-sync", "takeover-runs", "same-"];
        let refused_for_other_reason = run.code == Some(3)
            && !master_checks.iter().any(|check| run.stderr.contains(&format!("hint: {check}")));
        if serving == standby || refused_for_other_reason {
            return Ok(());
        }

        Err(format!(
            "`mfsctl status` was green, and {standby} did not take over by `failover`: {:?} {}",
            run.code, run.stderr
        ))
    }

    /// Returns whether `mfsctl status` has no warning or critical finding about the standby, which
    /// must then be able to take over.
    fn is_reported_healthy(&self, standby: &str) -> bool {
        let run = self.world.mfsctl(&["status", "--format", "json"], 120);
        let Ok(status) = serde_json::from_str::<serde_json::Value>(&run.stdout) else {
            return false;
        };
        let standby = self.world.inventory_name(standby);
        let concerns_standby = |f: &serde_json::Value| {
            f["subject"] == standby
                && matches!(f["severity"].as_str(), Some("warning" | "critical"))
        };
        status["findings"].as_array().is_some_and(|all| !all.iter().any(concerns_standby))
    }

    /// Adds a violation for each exclusive role that both masters held for longer than the scenario
    /// allows.
    fn check_overlaps(&self, scenario: &FaultScenario, outcome: &mut FaultOutcome) {
        let overlaps = outcome.overlaps;
        for (seconds, bound, what) in [
            (overlaps.two_primaries, OVERLAP_TOLERANCE_SECS, "two Primaries"),
            (overlaps.two_masters, OVERLAP_TOLERANCE_SECS, "two masters within reach"),
            (
                overlaps.two_addresses,
                scenario.max_duplicate_vip_secs,
                "the address on two nodes within reach",
            ),
        ] {
            if seconds > bound {
                outcome.violations.push(format!("{what} for {seconds:.1} s"));
            }
        }
    }

    /// Fills in the outage and the longest operation of each fault from the recorder's report, and
    /// adds violations for slow or failed operations and lost data.
    fn check_client_report(
        &self,
        scenarios: &[FaultScenario],
        report: &RecorderReport,
        outcomes_with_times: &mut [(FaultOutcome, (u64, u64))],
    ) {
        let mut has_reported_failure = false;
        for (scenario, (outcome, (from, to))) in scenarios.iter().zip(&mut *outcomes_with_times) {
            outcome.outage_secs = report.longest_span_secs("gaps", *from, *to);
            outcome.longest_operation_secs = report.longest_span_secs("long", *from, *to);
            let longest_metadata_secs = report.longest_span_secs("long_metadata", *from, *to);
            if let Some(seconds) = self.excessive_duration(scenario, outcome, longest_metadata_secs)
            {
                outcome.violations.push(format!(
                    "an operation took {seconds:.1} s, the gap {:.1} s",
                    outcome.outage_secs
                ));
                if outcome.diagnostics.is_empty() {
                    outcome.diagnostics = self.collect_diagnostics();
                }
                outcome.diagnostics += &self.describe_client_delays(report, *from, *to);
            }

            let failed = report.failed_operations(*from, *to);
            has_reported_failure |= !failed.is_empty();
            outcome.violations.extend(failed);
        }

        // Losses are only known at the end of a load, so they are attributed to its last fault.
        let Some((last, _)) = outcomes_with_times.last_mut() else { return };
        last.records = report.number("records") + report.number("files");
        last.lost = report.lost_count();
        last.errors = report.text("errors").to_owned();
        if !report.text("unreadable").is_empty() {
            last.violations.push(format!(
                "could not be read for a time (file:s): {}",
                report.text("unreadable")
            ));
        }

        if last.lost > 0 {
            last.violations.push(format!(
                "{} acknowledged were lost or damaged: {}",
                last.lost,
                report.problems.join("; ")
            ));
        }

        if report.number("hanging") > 0 {
            last.violations
                .push(format!("{} client threads hang for good", report.number("hanging")));
        }
        if !last.errors.is_empty() && !has_reported_failure {
            last.violations
                .push(format!("errors at the client (operation:errno): {}", last.errors));
        }
    }

    /// Returns the duration of an operation that took longer than the fault allows, if any did.
    fn excessive_duration(
        &self,
        scenario: &FaultScenario,
        outcome: &FaultOutcome,
        longest_metadata_secs: f64,
    ) -> Option<f64> {
        let retry_slack = if outcome.outage_secs > 60.0 { RETRY_SLACK_SECS } else { 0.0 };
        let limit =
            outcome.outage_secs + OPERATION_SLACK_SECS + retry_slack + scenario.extra_slack_secs;
        let write_limit = if (scenario.silences_chunkserver)(&self.layout) {
            limit.max(SILENT_CHUNKSERVER_WRITE_LIMIT_SECS)
        } else {
            limit
        };

        [(outcome.longest_operation_secs, write_limit), (longest_metadata_secs, limit)]
            .into_iter()
            .find_map(|(seconds, limit)| (seconds > limit).then_some(seconds))
    }

    /// Returns the client's outages, slow operations and log between two times in milliseconds
    /// since 1970. They show whether an operation was delayed by a failover, or by a lost
    /// connection before it.
    fn describe_client_delays(&self, report: &RecorderReport, from: u64, to: u64) -> String {
        let [outages, operations] =
            ["gaps", "long"].map(|key| report.describe_spans(key, from, to));
        let since = from / 1000;
        let until = to.div_ceil(1000);
        let command = format!(
            "journalctl --since @{since} --until @{until} --no-pager -o short-unix | grep -v ' \
             sshd' | head -n 100"
        );
        let writer = self.layout.writer;
        let log = self.world.try_sh(writer, &command, 60).1;
        format!(
            "---- outages since {since}\n\
             {outages}---- slow operations\n\
             {operations}---- {writer}\n\
             {log}"
        )
    }

    /// Waits until `mfsctl status` reports a healthy cluster. Fails if that takes longer than
    /// [`HEALTHY_TIMEOUT_SECS`], or than [`RECOVERY_TIMEOUT_SECS`] for findings that mfsmaster
    /// resolves by itself.
    fn wait_until_healthy(&self) -> Result<(), String> {
        let begin = Instant::now();
        let mut late = None;
        loop {
            let run = self.world.mfsctl(&["status", "--format", "json"], 120);
            let problems = warnings_and_criticals(&run.stdout);
            if run.code == Some(0) || problems.is_empty() {
                let took = begin.elapsed().as_secs();
                return late.map_or(Ok(()), |what| {
                    Err(format!(
                        "healthy only after {took} s; after {HEALTHY_TIMEOUT_SECS} s it had {what}"
                    ))
                });
            }

            if begin.elapsed() > Duration::from_secs(RECOVERY_TIMEOUT_SECS) {
                return Err(format!("{}\n{}", problems.join("\n"), run.stderr));
            }
            let others = problems
                .iter()
                .filter(|line| !SELF_HEALING_FINDINGS.iter().any(|id| line.starts_with(id)))
                .cloned()
                .collect::<Vec<_>>();
            if begin.elapsed() > Duration::from_secs(HEALTHY_TIMEOUT_SECS) && !others.is_empty() {
                late = late.or(Some(others.join("; ")));
            }
            thread::sleep(Duration::from_secs(1));
        }
    }

    /// Returns the HA status, the votes, the DRBD state and the recent journal of both masters, and
    /// details on any missing chunks.
    pub fn collect_diagnostics(&self) -> String {
        let command = "mfs-ha status; mfs-ha votes; drbd; journalctl -t mfs-ha -n 80 --no-pager -o \
                       short-monotonic";
        let nodes = MASTERS
            .map(|m| format!("---- {m}\n{}\n", self.world.try_sh(m, command, 60).1))
            .concat();
        nodes + &self.describe_missing_chunks()
    }

    /// Describes up to five chunks that mfsmaster reports as missing, with its log, their changelog
    /// entries and the copies on the chunkservers. Returns an empty string if there are none.
    fn describe_missing_chunks(&self) -> String {
        let Some(active) = self.timeline.serving_node() else { return String::new() };
        let vip = &self.layout.vip;
        let command =
            format!("mfscli -H {vip} -SMF | grep -o '[0-9A-F]\\{{16\\}}' | sort -u | head -5");
        let (code, ids) = self.world.try_sh(&active, &command, 60);
        let ids: Vec<(&str, u64)> = ids
            .split_whitespace()
            .filter_map(|id| Some((id, u64::from_str_radix(id, 16).ok()?)))
            .collect();
        if code != 0 || ids.is_empty() {
            return String::new();
        }

        let numbers: Vec<String> = ids.iter().map(|(_, id)| id.to_string()).collect();
        let changes = format!(
            "journalctl -t mfsmaster -n 2000 --no-pager -o short-monotonic | grep -v \
             'mfsmaster\\[[0-9]*\\]: mfsmaster\\|register\\|csdb' | tail -n 60; grep -wE '{}' \
             /data/drbd/mfs/changelog.?.mfs | tail -n 40",
            numbers.join("|")
        );
        let mut text = format!(
            "---- missing {ids:?}, {active}\n{}\n",
            self.world.try_sh(&active, &changes, 60).1
        );

        for node in &self.layout.chunkservers {
            let names: Vec<String> =
                ids.iter().map(|(id, _)| format!("-name 'chunk_{id}_*'")).collect();
            let command =
                format!("find /mnt/mfs1 \\( {} \\) -printf '%p %s %t\\n'", names.join(" -o "));
            text += &format!("---- {node}\n{}\n", self.world.try_sh(node, &command, 60).1);
        }
        text
    }
}

/// Returns the milliseconds since 1970, the time base of the recorder.
pub fn unix_time_ms() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    u64::try_from(now.as_millis()).unwrap()
}

impl Drop for ChaosRunner<'_> {
    fn drop(&mut self) {
        self.timeline.stop();
        self.threads.drain(..).for_each(|t| drop(t.join()));
    }
}

/// Returns the warnings and critical findings of a JSON status as `ID: message`. Input that is not
/// JSON is returned unchanged as the only item.
pub fn warnings_and_criticals(status: &str) -> Vec<String> {
    let Ok(status) = serde_json::from_str::<serde_json::Value>(status) else {
        return vec![status.to_owned()];
    };
    let findings = status["findings"].as_array().cloned().unwrap_or_default();
    let field = |f: &serde_json::Value, key: &str| f[key].as_str().unwrap_or_default().to_owned();
    let serious =
        findings.iter().filter(|f| matches!(f["severity"].as_str(), Some("warning" | "critical")));
    serious.map(|f| format!("{}: {}", field(f, "id"), field(f, "message"))).collect()
}

//! Preflight checks, which run before a change touches anything, and post-change checks, which must
//! pass afterwards. The entry points are [`run_preflight_checks`] and [`run_post_change_checks`].
//!
//! Each [`CheckResult`] states what was measured, what is expected and how to correct the
//! difference.

mod after_switchover;
mod before_switchover;
pub mod classes;
mod compatibility;
mod name;
pub mod removal;
mod restore;
mod stop;

use std::borrow::Borrow;
use std::fmt;

pub use compatibility::{
    check_metadata_format_reversible, target_can_take_over, version_differences,
};
use moosefs::protocol::{ChunkserverInfo, MaintenanceMode, MasterReport};
pub use name::CheckName;
use serde::{Deserialize, Serialize};

use super::{ClusterReport, MasterQueryResult, NodeView};
use crate::error::quote_if_needed;
use crate::fact::HostFacts;
use crate::inventory::model::{Cluster, Node};
use crate::step::{self, ClusterState};

/// The input of a check: a snapshot of the cluster, and the direction in which the service moves.
#[derive(Clone, Copy)]
pub struct CheckContext<'a> {
    pub cluster: &'a Cluster,
    /// The cluster's state, derived from the facts and the master's report.
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    /// The master that is active before the change.
    pub from: &'a Node,
    /// The master that is active after the change.
    pub to: &'a Node,
}

/// The result of a preflight check, a post-change check, or a check of whether nodes may be
/// stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CheckResult {
    pub name: CheckName,
    /// Whether it lets the operation pass.
    pub passed: bool,
    /// Whether the check failed because the relevant state could not be determined.
    #[serde(skip)]
    pub inconclusive: bool,
    /// Whether the operator should read the measurement even though the check passed.
    #[serde(skip)]
    pub has_caveat: bool,
    pub measured: String,
    /// `measured` without the figures that change with every write, if it has any. Results from
    /// different times are compared by this.
    #[serde(skip)]
    pub stable_measurement: Option<String>,
    /// The expected state or threshold.
    #[serde(rename = "wanted")]
    pub expected: String,
    /// The suggested remedy. Empty if the check passed.
    pub fix: String,
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}: {} (wanted: {})", self.name, self.measured, self.expected)
    }
}

impl CheckResult {
    /// Creates a result that has no name yet. `fix` is discarded if the check passed.
    pub(super) fn new(
        passed: bool,
        measured: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        let fix = if passed { String::new() } else { fix.into() };
        Self {
            name: CheckName::Unnamed,
            passed,
            inconclusive: false,
            has_caveat: false,
            measured: measured.into(),
            stable_measurement: None,
            expected: expected.into(),
            fix,
        }
    }

    /// Creates a passed result that is displayed even without `-v`.
    pub(super) fn passed_with_caveat(
        measured: impl Into<String>,
        expected: impl Into<String>,
    ) -> Self {
        Self { has_caveat: true, ..Self::new(true, measured, expected, "") }
    }

    /// Creates a failed result that is flagged as inconclusive, because the relevant state could
    /// not be determined.
    pub(super) fn inconclusive(
        measured: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { inconclusive: true, ..Self::new(false, measured, expected, fix) }
    }

    /// Creates a result that passes with `ok_message` if there are no `offenders`. Otherwise it
    /// fails and lists them after `label`.
    pub(super) fn fail_if_any(
        label: &str,
        offenders: &[impl Borrow<str>],
        ok_message: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        let measured = if offenders.is_empty() {
            ok_message.into()
        } else {
            format!("{label}: {}", offenders.join(", "))
        };
        Self::new(offenders.is_empty(), measured, expected, fix)
    }

    /// Creates a result that passes with `ok_message` if there are no `faults`. Otherwise it fails
    /// and lists them; each fault is a complete clause.
    pub(super) fn from_faults(
        faults: &[String],
        ok_message: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self::new(
            faults.is_empty(),
            if faults.is_empty() { ok_message.into() } else { faults.join("; ") },
            expected,
            fix,
        )
    }

    /// Checks that none of these chunkservers was put into maintenance mode.
    pub(super) fn check_none_in_maintenance<'a>(
        report: &ClusterReport,
        others: impl Iterator<Item = &'a ChunkserverInfo>,
    ) -> Self {
        let in_maintenance: Vec<String> = others
            .filter(|s| s.maintenance == MaintenanceMode::On)
            .map(|s| report.describe_maintenance(s))
            .collect();
        let fix = "wait until that work is done, then `mfsctl maintenance off NODE`";
        Self::new(
            in_maintenance.is_empty(),
            join_or_none(&in_maintenance),
            "no other chunkserver in maintenance",
            fix,
        )
    }

    /// Creates the failed result for a node that could not be surveyed.
    fn unreachable(name: &str, expected: &str) -> Self {
        Self::unknown(name, expected, "fix the connection to it first")
    }

    /// Creates a failed result with the message that `what` is not known.
    fn unknown(what: &str, expected: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(false, format!("{what} is not known"), expected, fix)
    }

    /// Completes the result of a check with its name, and writes it to the debug log.
    pub(super) fn with_name(self, name: CheckName) -> Self {
        tracing::debug!(
            target: "check",
            %name,
            passed = self.passed,
            measured = self.measured,
            wanted = self.expected,
            "evaluated"
        );
        Self { name, ..self }
    }
}

/// Joins names with commas for display, or returns `none` if there are none.
pub(super) fn join_or_none(names: &[impl Borrow<str>]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// Declares an enum of the checks that playbooks can name. Each variant has the [`CheckName`] of
/// the same identifier and a function that evaluates it. Deserializing any other name fails.
macro_rules! playbook_checks {
    (
        $(#[$doc:meta])*
        $kind:ident, $noun:literal, $function:ty { $($variant:ident => $evaluate:path,)* }
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(into = "CheckName", try_from = "String")]
        pub enum $kind {
            $($variant,)*
        }

        impl $kind {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            fn evaluator(self) -> $function {
                match self {
                    $(Self::$variant => $evaluate,)*
                }
            }
        }

        impl From<$kind> for CheckName {
            fn from(check: $kind) -> Self {
                match check {
                    $($kind::$variant => Self::$variant,)*
                }
            }
        }

        impl TryFrom<String> for $kind {
            type Error = String;

            fn try_from(name: String) -> Result<Self, String> {
                let has_name = |check: &Self| CheckName::from(*check).as_str() == name;
                let known = Self::ALL.iter().copied().find(has_name);
                known.ok_or_else(|| format!("there is no {} {}", $noun, quote_if_needed(&name)))
            }
        }
    };
}

playbook_checks! {
    /// A preflight check that a playbook can list under `gates`.
    PreflightCheck, "preflight check", fn(&CheckContext) -> CheckResult {
        MasterAnswers => before_switchover::check_master_answers,
        OneActive => before_switchover::check_single_active_master,
        StandbyReady => before_switchover::check_standby_ready,
        ReplicationInSync => before_switchover::check_replication_in_sync,
        TakeoverRuns => before_switchover::check_ha_agents_running,
        StandbyClean => before_switchover::check_standby_mount_point_empty,
        SameVersions => compatibility::check_compatible_versions,
        SameConfiguration => compatibility::check_same_configuration,
        ConfigurationTried => before_switchover::check_standby_configuration_accepted,
        VolumeSpace => before_switchover::check_volume_space,
        MetadataStored => before_switchover::check_last_metadata_save,
        ChunkserversConnected => before_switchover::check_chunkservers_connected,
        MetaloggersCurrent => before_switchover::check_metaloggers_current,
        RestoreTargetUsable => restore::check_restore_target_usable,
        RestoreNoSplitBrain => restore::check_no_split_brain,
        RestoreTakeoverRuns => restore::check_target_ha_agent_running,
    }
}

playbook_checks! {
    /// A check that a playbook can list under `verify`. It compares the state before the change
    /// with the current one.
    PostChangeCheck, "check", fn(&CheckContext, &CheckContext) -> CheckResult {
        OneMasterAnswers => after_switchover::check_master_answers_at_vip,
        TargetIsActive => after_switchover::check_target_is_active,
        OldMasterInactive => after_switchover::check_old_master_is_standby,
        MetadataIdSame => after_switchover::check_metadata_id_unchanged,
        MetadataVersionNotLower => after_switchover::check_metadata_version_not_lower,
        ChunkserversBack => after_switchover::check_chunkservers_reconnected,
        SessionsBack => after_switchover::check_sessions_reconnected,
        ChunksNotWorse => after_switchover::check_missing_chunks_not_increased,
        ReplicationInSyncAgain => after_switchover::check_replication_in_sync_again,
        EveryChunkserverConnected => restore::check_reachable_chunkservers_connected,
        NoChunkMissing => restore::check_no_chunk_missing,
        MetadataStoredWhole => stop::check_metadata_saved_completely,
    }
}

/// Evaluates the preflight checks and returns one result for each.
pub fn run_preflight_checks(checks: &[PreflightCheck], context: &CheckContext) -> Vec<CheckResult> {
    checks.iter().map(|&check| check.evaluator()(context).with_name(check.into())).collect()
}

/// Evaluates the post-change checks, which compare the state `before` a change with the state
/// `now`, and returns one result for each.
pub fn run_post_change_checks(
    checks: &[PostChangeCheck],
    before: &CheckContext,
    now: &CheckContext,
) -> Vec<CheckResult> {
    checks.iter().map(|&check| check.evaluator()(before, now).with_name(check.into())).collect()
}

impl CheckContext<'_> {
    /// Returns the snapshot of this node.
    fn node_view(&self, node: &Node) -> Option<&NodeView> {
        self.report.node(&node.name)
    }

    /// Returns the node's facts, or `None` if it could not be surveyed.
    fn facts(&self, node: &Node) -> Option<&HostFacts> {
        step::facts_of(self.state, &node.name)
    }

    /// Returns the MooseFS master's report, or `None` if it did not answer.
    fn master_report(&self) -> Option<&MasterReport> {
        self.report.master_report()
    }

    /// Returns the id of the file system. MooseFS 4 reports it; otherwise it comes from the header
    /// of the metadata on the volume that `node` has mounted.
    fn metadata_id(&self, node: &Node) -> Option<u64> {
        let on_volume = || self.facts(node).and_then(|f| f.moosefs.data.filesystem_id());
        self.master_report().and_then(|t| t.info.metadata_id).or_else(on_volume)
    }
}

#[cfg(test)]
mod tests {
    //! Tests that each preflight check and post-change check passes and fails when it should.

    use moosefs::protocol::MetadataSaveStatus;

    use super::*;
    use crate::fact::ha_report::{
        MasterTrialResult, MetadataVolumeSpace, PromotionObstacle, TimedSuspension,
    };
    use crate::fact::moosefs::MetadataFileStat;
    use crate::health::testing::{self, saved_header};
    use crate::inventory::layout::high_availability as ha_layout;
    use crate::step::testing::StepFixture;

    const ID: u64 = 0x5B0E_11D0_0000_0001;

    /// A snapshot of the healthy reference cluster with node1 active, which each test modifies.
    struct SwitchoverFixture {
        world: StepFixture,
        report: ClusterReport,
    }

    impl SwitchoverFixture {
        fn healthy() -> Self {
            let mut world = StepFixture::new();
            for node in ["node1", "node2"] {
                for unit in
                    [ha_layout::KEEPALIVED_UNIT, ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT]
                {
                    world.set_unit(node, unit, "active", "");
                }
                world
                    .facts_mut(node)
                    .moosefs
                    .metalogger
                    .headers
                    .insert("metadata_ml.mfs.back".to_owned(), saved_header(ID));
                world.set_file(node, "/etc/mfs/mfsmaster.cfg", "AUTH_CODE = x\n", 0o640);
            }

            let active = world.facts_mut("node1");
            active.moosefs.data.headers.insert("metadata.mfs.back".to_owned(), saved_header(ID));
            active.moosefs.data.files.insert(
                "metadata.mfs.back".to_owned(),
                MetadataFileStat { size: 100 << 20, ..MetadataFileStat::default() },
            );
            active.system.free.insert("/data/drbd".to_owned(), 300 << 20);
            Self { world, report: testing::healthy_report() }
        }

        /// Returns the healthy cluster after a switchover to node2.
        fn after_switchover() -> Self {
            let mut fixture = Self::healthy();
            let [one, two, ..] = &mut fixture.report.nodes[..] else { panic!("two masters") };
            std::mem::swap(one, two);
            std::mem::swap(&mut one.name, &mut two.name);
            std::mem::swap(&mut one.address, &mut two.address);
            let data = std::mem::take(&mut fixture.world.facts_mut("node1").moosefs.data);
            fixture.world.facts_mut("node2").moosefs.data = data;
            fixture
        }

        fn context(&self) -> CheckContext<'_> {
            let node = |name: &str| self.world.cluster.node(name).unwrap();
            CheckContext {
                cluster: &self.world.cluster,
                report: &self.report,
                state: &self.world.state,
                from: node("node1"),
                to: node("node2"),
            }
        }

        fn preflight_result(&self, name: &str) -> CheckResult {
            run_preflight_checks(&[name.to_owned().try_into().unwrap()], &self.context()).remove(0)
        }

        /// Evaluates one post-change check against a cluster that was healthy before.
        fn post_change_result(&self, name: &str) -> CheckResult {
            run_post_change_checks(
                &[name.to_owned().try_into().unwrap()],
                &SwitchoverFixture::healthy().context(),
                &self.context(),
            )
            .remove(0)
        }

        /// Returns the names and messages of the failing preflight checks of a switchover.
        fn failed_preflight_checks(&self) -> (Vec<&'static str>, String) {
            let names = crate::playbook::load_embedded_playbook("failover").unwrap().gates;
            summarize_failures(run_preflight_checks(&names, &self.context()))
        }

        /// Returns the names and messages of the failing checks after a switchover from a healthy
        /// cluster.
        fn failed_post_change_checks(&self) -> (Vec<&'static str>, String) {
            let names = crate::playbook::load_embedded_playbook("failover").unwrap().verify;
            summarize_failures(run_post_change_checks(
                &names,
                &SwitchoverFixture::healthy().context(),
                &self.context(),
            ))
        }
    }

    #[test]
    fn a_misspelt_check_is_an_error_and_every_other_has_a_result() {
        assert!(PreflightCheck::try_from("replication-in-snyc".to_owned()).is_err());
        assert!(PostChangeCheck::try_from("sessions-bakc".to_owned()).is_err());
        let fixture = SwitchoverFixture::healthy();
        let context = fixture.context();
        assert_eq!(
            run_preflight_checks(PreflightCheck::ALL, &context).len(),
            PreflightCheck::ALL.len()
        );
        assert_eq!(
            run_post_change_checks(PostChangeCheck::ALL, &context, &context).len(),
            PostChangeCheck::ALL.len()
        );
    }

    /// Returns the names and messages of the failed results, and asserts that each of them is fully
    /// described.
    fn summarize_failures(results: Vec<CheckResult>) -> (Vec<&'static str>, String) {
        let failed: Vec<CheckResult> = results.into_iter().filter(|a| !a.passed).collect();
        assert!(
            failed
                .iter()
                .all(|a| !a.fix.is_empty() && !a.expected.is_empty() && !a.measured.is_empty())
        );
        (
            failed.iter().map(|a| a.name.as_str()).collect(),
            failed.iter().map(|a| format!("{}\n", a.measured)).collect(),
        )
    }

    /// The checks that must fail, a part of their messages, and the function that injects the
    /// fault.
    type FailureCase = (&'static [&'static str], &'static str, fn(&mut SwitchoverFixture));

    fn assert_failure_cases(
        cases: &[FailureCase],
        start: fn() -> SwitchoverFixture,
        evaluate: fn(&SwitchoverFixture) -> (Vec<&'static str>, String),
    ) {
        for (names, text, inject_fault) in cases {
            let mut fixture = start();
            inject_fault(&mut fixture);
            let (failed, messages) = evaluate(&fixture);
            assert!(
                failed == *names && messages.contains(text),
                "{names:?}, {text:?}: {failed:?}, {messages}"
            );
        }
    }

    const VERIFYING: &str = "cs:VerifyT ro:Primary/Secondary ds:UpToDate/UpToDate C r-----";

    #[test]
    fn each_preflight_check_fails_for_its_own_reason() {
        let cases: &[FailureCase] = &[
            (&[], "", |_| {}),
            (&[], "", |s| s.report.set_drbd_state("node1", VERIFYING)),
            (&["replication-in-sync"], "VerifyT", |s| {
                s.report.set_drbd_state("node1", VERIFYING);
                s.report.node_mut("node1").drbd.as_mut().unwrap().out_of_sync_kib = 4;
            }),
            (&["replication-in-sync"], "SyncSource", |s| {
                s.report.set_drbd_state(
                    "node1",
                    "cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----",
                )
            }),
            (&["one-active"], "virtual IP: node1 and node2", |s| {
                s.report.node_mut("node2").vip_present = Some(true)
            }),
            (&["one-active"], "Primary: nobody", |s| {
                s.report.set_drbd_state(
                    "node1",
                    "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----",
                )
            }),
            (&["standby-ready"], "neither the peer", |s| {
                let agent = s.report.agent_mut("node2");
                agent.healthy = false;
                agent.summary =
                    "neither the peer nor a majority of the witnesses can be reached".to_owned();
                agent.unhealthy_reason = Some(agent_status::UnhealthyReason::NoQuorum);
            }),
            (&["standby-ready"], "node2 could not take over: there is no user mfs", |s| {
                s.report.agent_mut("node2").obstacles.extend(PromotionObstacle::parse(
                    "account there is no user mfs",
                    &Default::default(),
                ));
            }),
            (&["standby-ready"], "its firewall blocks 9421/tcp, that of node1 does not", |s| {
                s.report.block_client_port("node2")
            }),
            (&["takeover-runs"], "keepalived.service on node2", |s| {
                s.world.facts_mut("node2").units.0.remove(ha_layout::KEEPALIVED_UNIT);
            }),
            (
                &["takeover-runs"],
                "automatic failover on node1 is paused for another 90 s (patching)",
                |s| {
                    s.world.facts_mut("node1").ha_agent.hold = Some(TimedSuspension {
                        seconds_left: 90,
                        reason: "patching".to_owned(),
                        set_by: String::new(),
                    });
                },
            ),
            (&["standby-clean"], "metadata.mfs", |s| {
                s.world
                    .facts_mut("node2")
                    .mounts
                    .dir_entries
                    .insert("/data/drbd".to_owned(), vec!["metadata.mfs".to_owned()]);
            }),
            (&["same-configuration"], "/etc/mfs/mfsmaster.cfg", |s| {
                s.world.set_file("node2", "/etc/mfs/mfsmaster.cfg", "AUTH_CODE = y\n", 0o640)
            }),
            // The standby was away when `vip` changed.
            (&["same-configuration"], "/etc/mfs-ha.conf", |s| {
                s.world.set_file("node1", ha_layout::HA_CONF, "VIP=172.16.0.47\n", 0o600);
                s.world.set_file("node2", ha_layout::HA_CONF, "VIP=172.16.0.46\n", 0o600);
            }),
            (
                &["configuration-tried"],
                "node2: mfsmaster would not start: no exports defined !!!",
                |s| {
                    let refused =
                        vec!["mfsmaster would not start: no exports defined !!!".to_owned()];
                    s.world.facts_mut("node2").ha_agent.trial =
                        Some(MasterTrialResult { skipped_reason: None, rejections: refused });
                },
            ),
            (&["volume-space"], "199.0 MiB free", |s| {
                s.world.facts_mut("node1").system.free.insert("/data/drbd".to_owned(), 199 << 20);
            }),
            (&["volume-space"], "the volume is full: 20 of 505 MiB free, no reserve", |s| {
                s.world.facts_mut("node1").ha_agent.space =
                    MetadataVolumeSpace::parse("full 20 505 0");
            }),
            (&["volume-space"], "not known", |s| {
                s.world.facts_mut("node1").system.free.clear();
            }),
            (&["metadata-stored"], "saving failed", |s| {
                s.report.master_report_mut().info.last_save_status = MetadataSaveStatus::Checksum
            }),
            (&["chunkservers-connected"], "node4", |s| {
                s.report.master_report_mut().chunkservers[1].connected = false
            }),
            (&["metaloggers-current"], "node2 is not connected", |s| {
                s.report.master_report_mut().metaloggers.pop();
            }),
            (&["metaloggers-current"], "another file system", |s| {
                s.world
                    .facts_mut("node2")
                    .moosefs
                    .metalogger
                    .headers
                    .insert("metadata_ml.mfs.back".to_owned(), saved_header(7));
            }),
            (&["metaloggers-current"], "no full copy", |s| {
                s.world.facts_mut("node1").moosefs.metalogger.headers.clear()
            }),
        ];

        assert_failure_cases(
            cases,
            SwitchoverFixture::healthy,
            SwitchoverFixture::failed_preflight_checks,
        );
    }

    /// With hundreds of millions of files, saving takes a quarter of each hour.
    #[test]
    fn running_metadata_save_does_not_block_switchover() {
        let mut fixture = SwitchoverFixture::healthy();
        let facts = fixture.world.facts_mut("node1");
        facts.system.free.insert("/data/drbd".to_owned(), 150 << 20);
        facts.moosefs.data.files.insert(
            "metadata.mfs.back.tmp".to_owned(),
            MetadataFileStat { size: 60 << 20, ..MetadataFileStat::default() },
        );
        assert_eq!(fixture.failed_preflight_checks(), (Vec::new(), String::new()));

        fixture.world.facts_mut("node1").moosefs.data.files.remove("metadata.mfs.back.tmp");
        let result = fixture.preflight_result("volume-space");
        assert!(
            !result.passed
                && result
                    .fix
                    .contains("/data/drbd/.mfsctl-restore/RUN and /data/drbd/.mfs-ha/TIME"),
            "{}",
            result.fix
        );
    }

    /// A system update is applied to the standby first and to the other master after a switchover.
    #[test]
    fn masters_may_differ_as_long_as_each_can_take_over() {
        let fixture = |one: [&str; 2], two: [&str; 2]| {
            let mut fixture = SwitchoverFixture::healthy();
            for (node, [moosefs, keepalived]) in [("node1", one), ("node2", two)] {
                fixture.world.install_package(node, "moosefs-master", moosefs);
                fixture.world.install_package(node, "keepalived", keepalived);
            }
            fixture
        };
        let old = ["3.0.117-1", "1:2.2.7-1"];
        let patched = ["3.0.118-1", "1:2.2.7-1+b2"];
        let four = ["4.57.6-1", "1:2.3.3-1"];
        assert_eq!(fixture(old, patched).failed_preflight_checks().0, Vec::<&str>::new());
        assert_eq!(fixture(patched, old).failed_preflight_checks().0, Vec::<&str>::new());
        assert_eq!(
            fixture(old, four).failed_preflight_checks().0,
            ["same-versions"],
            "there is no way back: only where a person accepts that"
        );
        assert_eq!(fixture(four, old).failed_preflight_checks().0, ["same-versions"]);
        assert!(
            target_can_take_over(&fixture(old, four).context())
                && !target_can_take_over(&fixture(four, old).context()),
            "nobody can accept that"
        );
        assert!(
            !target_can_take_over(&SwitchoverFixture::healthy().context()),
            "without a version nothing is known"
        );

        let fix = fixture(old, four).preflight_result("same-versions").fix;
        assert!(
            fix.starts_with("`mfsctl upgrade masters --to-version 4.57.6` switches over")
                && fix.contains("node1 too: it cannot read what node2"),
            "{fix}"
        );

        let fix = fixture(four, old).preflight_result("same-versions").fix;
        assert!(
            fix.starts_with("`mfsctl upgrade masters --to-version 4.57.6` upgrades node2 first"),
            "{fix}"
        );
    }

    /// A nightly update has replaced the packages on both masters, and the old mfsmaster is still
    /// running.
    #[test]
    fn irreversible_version_change_must_be_accepted_by_operator() {
        let mut fixture = SwitchoverFixture::healthy();
        let mut installed = |one: &str, two: &str| {
            fixture.world.install_package("node1", "moosefs-master", one);
            fixture.world.install_package("node2", "moosefs-master", two);
            fixture.failed_preflight_checks().0
        };
        assert_eq!(installed("3.0.118-1", "3.0.118-1"), Vec::<&str>::new());
        assert_eq!(installed("4.57.6-1", "4.59.2-1"), ["same-versions"]);
        assert_eq!(installed("4.57.6-1", "4.57.6-1"), ["same-versions"]);
        assert!(target_can_take_over(&fixture.context()));

        let restart = check_metadata_format_reversible(&fixture.context(), fixture.context().from);
        assert!(restart.is_some_and(
            |result| result.measured == "MooseFS 3.0.117 runs, node1 would start 4.57.6"
        ));

        // Masters that were built by hand may have run so for years, and could not be upgraded
        // before they are adopted.
        let adoption = crate::playbook::load_embedded_playbook("adopt").unwrap().gates;
        assert_eq!(
            summarize_failures(run_preflight_checks(&adoption, &fixture.context())).0,
            Vec::<&str>::new()
        );

        let fix = fixture.preflight_result("same-versions").fix;
        assert!(
            fix.starts_with("`mfsctl upgrade masters --to-version 4.57.6` backs up")
                && fix.contains("MooseFS 3.0.117 cannot read"),
            "{fix}"
        );

        fixture.report.master_report_mut().version =
            moosefs::protocol::ReleaseVersion::new(4, 57, 6);
        assert_eq!(fixture.failed_preflight_checks().0, Vec::<&str>::new(), "it runs already");
    }

    #[test]
    fn a_master_that_is_a_chunkserver_too_has_disks_of_its_own() {
        let mut fixture = SwitchoverFixture::healthy();
        fixture
            .world
            .node_mut("node2")
            .roles
            .insert(crate::inventory::model::NodeRole::Chunkserver);
        for node in ["node1", "node2"] {
            fixture.world.set_file(
                node,
                "/etc/mfs/mfshdd.cfg",
                &format!("# mfshdd.cfg of {node}\n/mnt/mfs1\n"),
                0o640,
            );
        }
        assert_eq!(fixture.failed_preflight_checks(), (Vec::new(), String::new()));
    }

    #[test]
    fn a_secret_that_other_resources_have_on_one_master_is_no_difference() {
        let mut fixture = SwitchoverFixture::healthy();
        let common =
            |more: &str| format!("common {{\n    net {{\n        protocol C;\n{more}    }}\n}}\n");
        fixture.world.set_file(
            "node1",
            ha_layout::DRBD_COMMON,
            &common("        # For others.\n        shared-secret \"theirs\";\n"),
            0o600,
        );
        fixture.world.set_file("node2", ha_layout::DRBD_COMMON, &common(""), 0o644);
        assert_eq!(fixture.failed_preflight_checks(), (Vec::new(), String::new()));

        fixture.world.set_file(
            "node2",
            ha_layout::DRBD_COMMON,
            &common("        timeout 30;\n"),
            0o644,
        );
        assert_eq!(fixture.failed_preflight_checks().0, ["same-configuration"]);
    }

    /// `provision` updates one master after the other, and the updated one may have to take over
    /// before the run ends.
    #[test]
    fn ha_script_may_differ_in_version_but_not_by_edits() {
        let mut fixture = SwitchoverFixture::healthy();
        let present = "#!/bin/sh\n# Generation of these scripts: 7\n";
        fixture.world.set_file("node1", ha_layout::HA_SCRIPT, "#!/bin/sh\n", 0o755);
        fixture.world.set_file("node2", ha_layout::HA_SCRIPT, present, 0o755);
        assert_eq!(fixture.failed_preflight_checks(), (Vec::new(), String::new()));
        fixture.world.set_file("node1", ha_layout::HA_SCRIPT, &format!("{present}exit\n"), 0o755);
        assert_eq!(fixture.failed_preflight_checks().0, ["same-configuration"]);
    }

    #[test]
    fn resource_files_may_have_different_comments() {
        let mut fixture = SwitchoverFixture::healthy();
        let path = ha_layout::drbd_resource_file(&fixture.world.cluster);
        fixture.world.set_file("node1", &path, "resource mfs {\n    # Old.\n}\n", 0o600);
        fixture.world.set_file("node2", &path, "# New.\nresource mfs {\n}\n", 0o600);

        assert!(fixture.failed_preflight_checks().0.is_empty());
    }

    /// On the way from DRBD 8.4 to 9 the service moves once between them.
    #[test]
    fn resource_file_may_differ_between_drbd_8_and_9() {
        let mut fixture = SwitchoverFixture::healthy();
        let path = ha_layout::drbd_resource_file(&fixture.world.cluster);
        fixture.world.set_file("node1", &path, "resource mfs {\n}\n", 0o600);
        fixture.world.set_file(
            "node2",
            &path,
            "resource mfs {\n    options {\n        auto-promote no;\n    }\n}\n",
            0o600,
        );
        for (version, failed) in [("8.4.11", vec!["same-configuration"]), ("9.2.8", vec![])] {
            fixture.world.facts_mut("node1").drbd.status.version = Some("8.4.11".to_owned());
            fixture.world.facts_mut("node2").drbd.status.version = Some(version.to_owned());
            assert_eq!(fixture.failed_preflight_checks().0, failed, "{version}");
        }
    }

    #[test]
    fn changed_virtual_ip_is_reported_with_its_remedy() {
        let mut fixture = SwitchoverFixture::healthy();
        let active = fixture.report.node_mut("node1");
        active.vip_present = Some(false);
        active.local.as_mut().unwrap().previous_vips =
            vec![std::net::Ipv4Addr::new(172, 16, 0, 46)];
        let fix = fixture.preflight_result("one-active").fix;
        assert!(
            fix.starts_with("172.16.0.46 is still in use")
                && fix.contains("run `mfsctl provision`"),
            "{fix}"
        );
    }

    #[test]
    fn unknown_state_fails_preflight_checks() {
        let mut fixture = SwitchoverFixture::healthy();
        fixture.report.master = MasterQueryResult::silent("connection refused");
        let (failed, messages) = fixture.failed_preflight_checks();
        assert_eq!(
            failed,
            ["master-answers", "metadata-stored", "chunkservers-connected", "metaloggers-current"],
            "{messages}"
        );

        let mut fixture = SwitchoverFixture::healthy();
        fixture.report.make_unreachable("node2");
        fixture.world.state.insert("node2".to_owned(), Err("no route to host".to_owned()));
        let (failed, messages) = fixture.failed_preflight_checks();
        for check in [
            "one-active",
            "standby-ready",
            "replication-in-sync",
            "takeover-runs",
            "standby-clean",
            "same-versions",
            "same-configuration",
        ] {
            assert!(failed.contains(&check), "{check}: {messages}");
        }
    }

    #[test]
    fn each_post_change_check_fails_for_its_own_reason() {
        let cases: &[FailureCase] = &[
            (&[], "", |_| {}),
            (&["target-is-active", "old-master-inactive", "metadata-id-same"], "", |s| {
                *s = SwitchoverFixture::healthy()
            }),
            (&["old-master-inactive"], "still: mounted", |s| {
                s.report.node_mut("node1").volume_mounted = Some(true)
            }),
            (&["target-is-active"], "not: address", |s| {
                s.report.node_mut("node2").vip_present = Some(false)
            }),
            (&["metadata-id-same"], "0000000000000007", |s| {
                s.world
                    .facts_mut("node2")
                    .moosefs
                    .data
                    .headers
                    .insert("metadata.mfs.back".to_owned(), saved_header(7));
            }),
            (&["metadata-version-not-lower"], "10412", |s| {
                s.report.master_report_mut().info.metadata_version = 10_412
            }),
            (&["chunkservers-back"], "node3", |s| {
                s.report.master_report_mut().chunkservers[0].connected = false
            }),
            (&["sessions-back"], "/mnt/mfs on node7", |s| {
                s.report.master_report_mut().sessions[1].connections = 0
            }),
            (&["chunks-not-worse"], "5 missing", |s| {
                s.report.master_report_mut().chunks.all.missing = 5
            }),
            (&[], "", |s| s.report.set_drbd_state("node2", VERIFYING)),
            (&["replication-in-sync-again"], "WFConnection", |s| {
                s.report.set_drbd_state(
                    "node2",
                    "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----",
                )
            }),
        ];

        assert_failure_cases(
            cases,
            SwitchoverFixture::after_switchover,
            SwitchoverFixture::failed_post_change_checks,
        );
    }

    /// The message "another file system" makes operators stop everything, so it appears only if
    /// another id was actually read.
    #[test]
    fn unreadable_metadata_id_is_not_reported_as_another_file_system() {
        let mut now = SwitchoverFixture::after_switchover();
        now.world.facts_mut("node2").moosefs.data.headers.clear();
        assert!(!now.post_change_result("metadata-id-same").fix.contains("another file system"));
        now.world
            .facts_mut("node2")
            .moosefs
            .data
            .headers
            .insert("metadata.mfs.back".to_owned(), saved_header(7));
        assert!(
            now.post_change_result("metadata-id-same")
                .fix
                .starts_with("STOP: this is another file system")
        );
    }

    #[test]
    fn older_metadata_is_advised_only_when_every_chunkserver_is_there() {
        let mut now = SwitchoverFixture::healthy();
        now.report.master_report_mut().chunks.all.missing = 5;
        let fix = |now: &SwitchoverFixture| now.post_change_result("no-chunk-missing").fix;
        assert!(fix(&now).contains("an older copy of the metadata"));
        now.report.master_report_mut().chunkservers[0].connected = false;
        assert!(fix(&now).starts_with("bring node3 back"), "{}", fix(&now));
    }

    #[test]
    fn stopped_master_must_have_saved_its_last_reported_version() {
        let failure_message = |stored: Option<&str>| {
            let mut now = SwitchoverFixture::healthy();
            now.world.facts_mut("node1").ha_agent.saved_metadata = stored.map(str::to_owned);
            summarize_failures(vec![now.post_change_result("metadata-stored-whole")]).1
        };
        let whole = format!("whole 10413 {ID:016x}");
        assert_eq!(failure_message(Some(&whole)), "");
        assert_eq!(
            failure_message(Some(&whole.replace("10413", "10500"))),
            "",
            "a later version is what the last changes made"
        );
        assert!(failure_message(Some(&whole.replace("10413", "10412"))).contains("10412"));
        assert!(
            failure_message(Some(&whole.replace("5b0e", "6b0e"))).contains("6B0E"),
            "another file system"
        );
        assert!(
            failure_message(Some("torn metadata.mfs is missing or incomplete"))
                .contains("metadata.mfs is missing or incomplete")
        );
        assert!(failure_message(None).contains("not known"));
    }

    #[test]
    fn a_split_brain_blocks_a_restore_while_the_masters_reconnect() {
        use crate::fact::drbd::BackingContent::{Blank, Drbd};
        const SPLIT_BRAIN: &[&str] =
            &["block drbd0: Split-Brain detected but unresolved, dropping connection!"];
        for (connection, log, peer_backing, passes) in [
            ("StandAlone", &[][..], Drbd, false),
            ("WFConnection", SPLIT_BRAIN, Drbd, false),
            ("WFConnection", &["block drbd0: Unrelated data, aborting!"], Drbd, false),
            ("WFConnection", &[], Drbd, true),
            ("WFConnection", SPLIT_BRAIN, Blank, true),
            ("Connected", SPLIT_BRAIN, Drbd, true),
        ] {
            let mut fixture = SwitchoverFixture::healthy();
            let state =
                format!("cs:{connection} ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----");
            for (node, backing) in [("node1", peer_backing), ("node2", Drbd)] {
                fixture.world.set_proc_drbd(
                    node,
                    &format!("version: 8.4.11 (api:1/proto:86-101)\n 0: {state}\n"),
                );
                fixture.world.facts_mut(node).drbd.backing = backing;
            }

            fixture.world.facts_mut("node2").drbd.kernel_log =
                log.iter().map(|line| (*line).to_owned()).collect();
            assert_eq!(
                fixture.preflight_result("restore-no-split-brain").passed,
                passes,
                "{connection}, {log:?}"
            );
        }
    }
}

//! Health rules: pure functions that turn the facts of a [`ClusterReport`] into findings. The entry
//! point is [`evaluate_health`].
//!
//! A finding states what was measured, what is expected and how to correct the difference. A rule
//! reports nothing about state that is unknown, such as that of an unreachable node, because the
//! rule for unreachable nodes already covers it.
//!
//! The submodules also hold the preflight checks and the other diagnoses that commands derive from
//! the same facts.

pub mod access;
pub mod adoption;
pub mod catalogue;
pub mod chunkserver_view;
pub mod clients;
pub mod cluster;
pub mod commit_speed;
mod consequences;
pub mod conversion;
pub mod copy_loss;
pub mod discard;
pub mod doctor;
pub mod drbd;
pub mod forced_failover;
pub mod ha_agent;
pub mod job_status;
pub mod local;
pub mod node_view;
pub mod ok_to_stop;
pub mod older_data;
pub mod ports;
pub mod post_start;
pub mod preflight;
pub mod quorum_wait;
pub mod reboot;
pub mod rebuild;
pub mod rejected_config;
pub mod repair;
pub mod replicas;
pub mod replication;
pub mod requirements;
pub mod restore;
mod rollback;
pub mod rule_names;
mod rules;
pub mod slow;
pub mod split_brain;
pub mod tenants;
pub mod unknown_users;
pub mod unmanaged;
pub mod upgrade;
pub mod usage;
pub mod vip_conflict;
pub mod warm_standby;

use catalogue::FindingDefinition;
pub use chunkserver_view::ChunkserverView;
pub use cluster::{
    ClusterReport, HaAgentView, MasterQueryError, MasterQueryResult, MasterReply,
    MetaloggerCopyView, MountView, NodeView, OperationRecords,
};
pub use jobs::problems::{CLUSTER, SPACE_CRITICAL_PERCENT, SPACE_WARNING_PERCENT};
use serde::Serialize;

/// How serious a [`Finding`] is, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The state is as expected.
    Ok,
    /// Worth knowing; the cluster is healthy.
    Notice,
    /// Safety or redundancy is reduced; the cluster is not healthy.
    Warning,
    /// Data or service is lost, or the next fault loses it.
    Critical,
}

impl Severity {
    /// Returns the lowercase name that is used in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Ok => "ok",
            Severity::Notice => "notice",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

/// The result of one health rule for one subject, which is a node or the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The id of its definition in the [`catalogue`], which is stable for programs. `None` if the
    /// severity is [`Severity::Ok`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<&'static str>,
    pub severity: Severity,
    /// A node's name, or `cluster`.
    pub subject: String,
    /// Name of the rule, stable for programs.
    pub rule: &'static str,
    /// What was measured, in a sentence.
    pub message: String,
    /// The expected state or threshold.
    #[serde(rename = "wanted")]
    pub expected: String,
    /// The suggested remedy. Empty if the severity is [`Severity::Ok`].
    pub fix: String,
}

/// A health rule: its name, as in [`Finding::rule`], and the function that evaluates it.
type HealthRule = (&'static str, fn(&ClusterReport, &mut Findings));

/// Collects the findings of one health rule.
struct Findings {
    rule: &'static str,
    items: Vec<Finding>,
}

impl Findings {
    /// Adds a finding with the id and severity of `definition`, and a `fix` that replaces the
    /// catalogue's general advice.
    fn add_with_fix(
        &mut self,
        definition: &FindingDefinition,
        subject: &str,
        message: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) {
        let finding = Finding {
            id: Some(definition.id),
            severity: definition.severity,
            subject: subject.to_owned(),
            rule: self.rule,
            message: message.into(),
            expected: expected.into(),
            fix: fix.into(),
        };
        self.items.push(finding);
    }

    /// Adds a finding with the id, severity and advice of `definition`.
    fn add(
        &mut self,
        definition: &FindingDefinition,
        subject: &str,
        message: impl Into<String>,
        expected: impl Into<String>,
    ) {
        self.add_with_fix(definition, subject, message, expected, definition.fix_for_node(subject));
    }

    /// Lowers the severity of the most recent finding to at most `max_severity`. Rules use it when
    /// they know that the circumstances are less serious than the catalogue assumes.
    fn cap_last_severity(&mut self, max_severity: Severity) {
        if let Some(last) = self.items.last_mut() {
            last.severity = last.severity.min(max_severity);
        }
    }

    /// Adds a finding that `subject` is in the expected state.
    fn add_ok(&mut self, subject: &str, message: impl Into<String>, expected: impl Into<String>) {
        self.items.push(Finding {
            id: None,
            severity: Severity::Ok,
            subject: subject.to_owned(),
            rule: self.rule,
            message: message.into(),
            expected: expected.into(),
            fix: String::new(),
        });
    }

    /// Adds a finding that `subject` is in the expected state, unless this rule already has a
    /// finding about it.
    fn add_ok_if_none(
        &mut self,
        subject: &str,
        message: impl Into<String>,
        expected: impl Into<String>,
    ) {
        if !self.items.iter().any(|f| f.subject == subject) {
            self.add_ok(subject, message, expected);
        }
    }
}

/// Applies every health rule and returns the findings, the most severe first. Findings of equal
/// severity keep the order of the rules.
pub fn evaluate_health(report: &ClusterReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &(rule, check) in RULES {
        let mut rule_findings = Findings { rule, items: Vec::new() };
        check(report, &mut rule_findings);
        findings.append(&mut rule_findings.items);
    }

    consequences::share_remedy_of_unreachable_nodes(&mut findings);
    for node in report.nodes.iter().filter(|node| node.is_waiting_for_quorum()) {
        quorum_wait::redirect_remedies_to_quorum_wait(&mut findings, &node.name);
    }
    rollback::redirect_remedies_to_rollback(&mut findings);
    findings.sort_by_key(|f| std::cmp::Reverse(f.severity));
    findings
}

/// Returns whether no finding is more severe than a notice.
pub fn is_healthy(findings: &[Finding]) -> bool {
    findings.iter().all(|f| f.severity <= Severity::Notice)
}

/// All health rules, in the order in which an operator would investigate.
const RULES: &[HealthRule] = &[
    ("node-reachable", rules::nodes::check_nodes_reachable),
    ("hostname", rules::nodes::check_master_hostnames),
    ("clock", rules::nodes::check_clock_skew),
    ("vip-holder", rules::pair::check_vip_holder),
    ("drbd-primary", rules::pair::check_single_primary),
    ("drbd-connection", rules::pair::check_drbd_connection),
    ("drbd-disk", rules::pair::check_drbd_disk),
    ("drbd-io", rules::pair::check_drbd_io),
    ("volume-mounted", rules::pair::check_volume_mounted_on_primary),
    ("volume-space", rules::volume_space::check_metadata_volume_space),
    ("volume-corruption", rules::corruption::check_volume_corruption),
    ("vip-on-primary", rules::pair::check_vip_on_primary),
    ("master-and-vip", rules::pair::check_vip_with_running_master),
    ("master-running", rules::pair::check_master_runs_on_primary),
    ("master-at-boot", rules::pair::check_master_not_enabled_at_boot),
    ("takeover-agent", rules::failover::check_ha_agents),
    ("takeover-hold", rules::failover::check_failover_not_paused),
    ("witnesses", rules::witnesses::check_witnesses),
    ("warm-standby", rules::warm_standby::check_warm_standby),
    ("group-commit", rules::group_commit::check_group_commit),
    ("memory-commit", rules::memory_commit::check_memory_commit),
    ("stale-mounts", rules::stale_mounts::check_stale_mounts),
    ("master-answers", rules::master::check_master_answers),
    ("master-version", rules::master::check_master_release_line),
    ("security-fixes", rules::security_fixes::check_security_fixes),
    ("chunkserver-connected", rules::chunkservers::check_chunkservers_connected),
    ("chunkserver-version", rules::chunkservers::check_chunkserver_versions),
    ("chunkserver-maintenance", rules::chunkservers::check_chunkserver_maintenance),
    ("chunkserver-load", rules::chunkservers::check_chunkserver_load),
    ("sync-writes", rules::chunk_commit::check_chunk_commit),
    ("disks", rules::disks::check_chunkserver_disks),
    ("space", rules::disks::check_cluster_space),
    ("quotas", rules::quotas::check_quotas),
    ("storage-classes", rules::classes::check_storage_classes),
    ("chunks", rules::chunks::check_chunks),
    ("metalogger-connected", rules::metaloggers::check_metaloggers_connected),
    ("metalogger-copy", rules::metaloggers::check_metalogger_copies),
    ("client-mounts", rules::mounts::check_client_mounts),
    ("mount-addresses", rules::mounts::check_mounts_use_vip),
    ("under-the-volume", rules::storage::check_stray_metadata),
    ("volume-usable", rebuild::check_volumes_usable),
    ("volume-sizes", rules::storage::check_volume_sizes),
    ("settings", rules::settings::check_settings),
    ("configuration", rejected_config::check_configuration_accepted),
    ("chunk-disks", rules::storage::check_chunk_directories),
    ("node-space", rules::resources::check_node_resources),
    ("open-exports", rules::exports::check_open_exports),
    ("secret-files", rules::settings::check_secret_files),
    ("port-filter", rules::port_filter::check_port_filters),
    ("boot", rules::boot::check_boot_readiness),
    ("scripts", rules::versions::check_script_versions),
    ("packages", rules::versions::check_package_versions),
    ("jobs", rules::scheduler::check_scheduled_jobs),
];

#[cfg(test)]
pub mod testing;

#[cfg(test)]
mod tests {
    //! Tests the health rules: each fault of the reference cluster produces exactly the expected
    //! findings, with suitable advice.

    use std::net::Ipv4Addr;

    use ::moosefs::protocol::{
        ChunkLoop, ChunkserverDisk, ChunkserverInfo, ChunkserverLoad, DiskError, DiskReadStats,
        MaintenanceMode, MasterReport, ReleaseVersion,
    };

    use super::local::NodeLocalState;
    use super::testing::{
        drbd_resource, healthy_chunkserver, healthy_disk, healthy_report, saved_header,
    };
    use super::*;
    use crate::fact::drbd::BackingContent;
    use crate::fact::ha_agent::CorruptionRecord;
    use crate::fact::ha_report::{
        MetadataVolumeSpace, PromotionObstacle, SpaceState, TimedSuspension,
    };
    use crate::fact::identity::ChunkserverIdentity;
    use crate::fact::moosefs;
    use crate::fact::mount::MountEntry;
    use crate::inventory::layout::alerts::PATH_UNIT;
    use crate::inventory::layout::high_availability::{HA_CONF, WITNESS_SOCKET};
    use crate::inventory::layout::moosefs::{
        CHUNKSERVER_CFG, EXPORTS_CFG, HDD_CFG, MASTER_CFG, RESTORE_IN_PROGRESS_FILE,
    };

    /// DRBD states that several cases use.
    const STANDALONE_PRIMARY: &str =
        "cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----";
    const STANDALONE_SECONDARY: &str =
        "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----";
    const DISKLESS: &str = "cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----";
    const BOTH_SECONDARY: &str =
        "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----";

    /// Returns each finding that is not ok as `SEVERITY SUBJECT RULE`.
    fn problem_labels(report: &ClusterReport) -> Vec<String> {
        testing::evaluate_without_release_notice(report)
            .iter()
            .filter(|f| f.severity > Severity::Ok)
            .map(|f| format!("{} {} {}", f.severity.as_str(), f.subject, f.rule))
            .collect()
    }

    #[test]
    fn the_reference_cluster_is_healthy_by_every_rule() {
        let report = healthy_report();
        let findings = evaluate_health(&report);
        assert_eq!(problem_labels(&report), Vec::<String>::new());
        assert!(is_healthy(&findings));
        for (rule, _) in RULES.iter().filter(|(rule, _)| *rule != "chunkserver-maintenance") {
            assert!(findings.iter().any(|f| f.rule == *rule), "{rule} says nothing");
        }
        assert!(
            RULES
                .iter()
                .all(|(rule, _)| RULES.iter().filter(|(other, _)| other == rule).count() == 1),
            "a name stands twice"
        );
    }

    #[test]
    fn nothing_is_said_to_hold_on_both_masters_while_one_is_unreachable() {
        let mut report = healthy_report();
        report.make_unreachable("node2");

        let findings = evaluate_health(&report);
        let rules = Vec::from_iter(findings.iter().map(|finding| finding.rule));
        assert!(!rules.contains(&"packages") && !rules.contains(&"memory-commit"), "{rules:?}");
    }

    #[test]
    fn one_or_two_witnesses_are_healthy_and_the_second_failure_is_described() {
        for count in [1, 2] {
            let findings = evaluate_health(&ClusterReport { witnesses: count, ..healthy_report() });
            assert!(is_healthy(&findings));
            assert_eq!(findings[0].id, Some("witnesses-few"));
            assert!(
                findings[0].message.contains("are down together, the other master may stop"),
                "{}",
                findings[0].message
            );
        }
    }

    /// The name of a fault, the findings that it must produce, and a cluster that has it.
    type FaultCase = (&'static str, Vec<&'static str>, ClusterReport);

    fn fault_case<R>(
        name: &'static str,
        expected: &[&'static str],
        change: impl FnOnce(&mut ClusterReport) -> R,
    ) -> FaultCase {
        let mut report = healthy_report();
        change(&mut report);
        (name, expected.to_vec(), report)
    }

    fn pair_cases() -> Vec<FaultCase> {
        vec![
            fault_case("a chunkserver's node is gone", &["warning node4 node-reachable"], |r| {
                r.make_unreachable("node4")
            }),
            fault_case(
                "the standby is gone",
                &[
                    "critical node2 node-reachable",
                    "warning node1 drbd-connection",
                    "warning node2 metalogger-connected",
                ],
                |r| {
                    r.make_unreachable("node2");
                    r.master_report_mut().metaloggers.remove(1);
                    r.set_drbd_state(
                        "node1",
                        "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----",
                    );
                },
            ),
            fault_case(
                "the active cannot be asked",
                &[
                    "critical node1 node-reachable",
                    "warning cluster drbd-primary",
                    "warning cluster vip-holder",
                ],
                |r| r.make_unreachable("node1"),
            ),
            fault_case(
                "only the standby remembers corruption of the volume",
                &["critical cluster volume-corruption"],
                |r| {
                    let record = CorruptionRecord::parse(
                        "1795342933 node2 XFS (drbd0): Unmount and run xfs_repair",
                    );
                    r.facts_mut("node2").ha_agent.corruption = Some(record);
                },
            ),
            fault_case(
                "the active master cannot read a state file",
                &["critical node1 takeover-agent"],
                |r| {
                    r.facts_mut("node1").ha_agent.state_error =
                        Some("cannot read /var/lib/mfs-ha/older".to_owned());
                },
            ),
            fault_case("hostname", &["critical node2 hostname"], |r| {
                r.node_mut("node2").uname = Some("localhost".to_owned())
            }),
            fault_case("clock", &["warning node7 clock"], |r| {
                r.node_mut("node7").clock_offset_ms = Some(-2500)
            }),
            fault_case("the operator's clock is wrong, the nodes agree", &[], |r| {
                for node in &mut r.nodes {
                    node.clock_offset_ms = node.clock_offset_ms.map(|o| o + 3_600_000);
                }
            }),
            fault_case(
                "nobody holds the address",
                &[
                    "critical cluster vip-holder",
                    "critical node1 master-and-vip",
                    "warning node1 metalogger-connected",
                ],
                |r| r.node_mut("node1").vip_present = Some(false),
            ),
            fault_case(
                "both hold the address",
                &[
                    "critical cluster vip-holder",
                    "critical node2 vip-on-primary",
                    "critical node2 master-and-vip",
                ],
                |r| r.node_mut("node2").vip_present = Some(true),
            ),
            fault_case(
                "split brain",
                &[
                    "critical cluster drbd-primary",
                    "critical node1 drbd-connection",
                    "critical node2 drbd-connection",
                    "critical node2 volume-mounted",
                    "critical node2 master-running",
                ],
                |r| set_drbd_on_both(r, STANDALONE_PRIMARY),
            ),
            fault_case(
                "neither is primary",
                &[
                    "critical cluster drbd-primary",
                    "critical node1 volume-mounted",
                    "critical node1 vip-on-primary",
                    "critical node1 master-running",
                ],
                |r| set_drbd_on_both(r, BOTH_SECONDARY),
            ),
            fault_case(
                "a resync runs",
                &[
                    "warning node1 drbd-connection",
                    "warning node2 drbd-connection",
                    "warning node2 drbd-disk",
                ],
                |r| {
                    r.set_drbd_state(
                        "node1",
                        "cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----",
                    );
                    r.set_drbd_state(
                        "node2",
                        "cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----",
                    );
                },
            ),
            fault_case("the active lost its disk", &["critical node1 drbd-disk"], |r| {
                r.set_drbd_state("node1", DISKLESS)
            }),
            fault_case("verification found a difference", &["warning node1 drbd-disk"], |r| {
                r.node_mut("node1").drbd.as_mut().unwrap().out_of_sync_kib = 8;
            }),
            fault_case("a verification that still runs", &[], |r| {
                let mut running =
                    drbd_resource("cs:VerifyS ro:Primary/Secondary ds:UpToDate/UpToDate C r-----");
                running.out_of_sync_kib = 8;
                r.node_mut("node1").drbd = Some(running);
            }),
            fault_case("no resource", &["critical node2 drbd-connection"], |r| {
                r.node_mut("node2").drbd = None
            }),
            // Any other finding would advise demoting the node or unmounting the volume, which
            // stops the service.
            fault_case(
                "DRBD does not answer on the active master",
                &["warning node1 drbd-connection"],
                |r| r.node_mut("node1").drbd = None,
            ),
            fault_case("frozen", &["critical node1 drbd-io"], |r| {
                r.set_drbd_state(
                    "node1",
                    "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C s-----",
                )
            }),
            fault_case("no quorum", &["critical node1 drbd-io"], |r| {
                r.node_mut("node1").drbd.as_mut().unwrap().quorum = Some(false)
            }),
            fault_case(
                "something is mounted on the standby",
                &["critical node2 volume-mounted"],
                |r| r.node_mut("node2").volume_mounted = Some(true),
            ),
            fault_case("the volume is not mounted", &["critical node1 volume-mounted"], |r| {
                r.node_mut("node1").volume_mounted = Some(false)
            }),
            fault_case("a master runs on the standby", &["critical node2 master-running"], |r| {
                r.node_mut("node2").master_running = Some(true)
            }),
            fault_case("the master starts at boot", &["warning node2 master-at-boot"], |r| {
                r.node_mut("node2").master_enabled = Some(true)
            }),
            fault_case("an agent's fault", &["warning node2 takeover-agent"], |r| {
                r.agent_mut("node2").healthy = false
            }),
            fault_case("a planned switchover has begun", &["notice node1 takeover-agent"], |r| {
                set_agent_note(
                    r.agent_mut("node1"),
                    "NOT healthy: planned switchover to node2 (mfsctl), requested role fault",
                )
            }),
            fault_case("a volume nearly full", &["warning node1 volume-space"], |r| {
                set_volume_space(r, SpaceState::Low)
            }),
            fault_case("a full volume", &["critical node1 volume-space"], |r| {
                set_volume_space(r, SpaceState::Full)
            }),
            fault_case(
                "a volume without room for the next metadata",
                &["critical node1 volume-space"],
                leave_no_space_for_next_save,
            ),
            fault_case("no witness", &["warning cluster witnesses"], |r| r.witnesses = 0),
            fault_case("one witness", &["notice cluster witnesses"], |r| r.witnesses = 1),
            fault_case("two witnesses", &["notice cluster witnesses"], |r| r.witnesses = 2),
        ]
    }

    /// Sets the same DRBD state on both masters.
    fn set_drbd_on_both(report: &mut ClusterReport, status_line: &str) {
        ["node1", "node2"].iter().for_each(|node| report.set_drbd_state(node, status_line));
    }

    /// Sets an HA agent's note, and its health to match.
    fn set_agent_note(agent: &mut HaAgentView, note: &str) {
        agent.healthy = note.starts_with("healthy");
        agent.note = note.to_owned();
        agent.summary = note.replace("NOT healthy", "not ready");
        agent.unhealthy_reason = note
            .strip_prefix("NOT healthy: ")
            .map(|why| agent_status::MessageCodes::default().classify(why));
        agent.restore_advice = agent_status::MessageCodes::default().classify(note);
        agent.holds_votes = note.ends_with(", holds the votes");
    }

    /// Sets the installed version of `moosefs-PACKAGE` on a node.
    fn set_installed(report: &mut ClusterReport, node: &str, package: &str, version: &str) {
        local_state_mut(report, node)
            .installed
            .insert(format!("moosefs-{package}"), version.to_owned());
    }

    /// Sets the installed version of moosefs-master on the active master and on the standby.
    fn set_master_versions(report: &mut ClusterReport, active: &str, standby: &str) {
        set_installed(report, "node1", "master", active);
        set_installed(report, "node2", "master", standby);
    }

    fn set_volume_space(report: &mut ClusterReport, state: SpaceState) {
        let space = MetadataVolumeSpace {
            state,
            free_mib: 12,
            total_mib: 505,
            reserve_mib: 0,
            needed_mib: None,
        };
        report.agent_mut("node1").space = Some(space);
    }

    fn leave_no_space_for_next_save(report: &mut ClusterReport) {
        set_volume_space(report, SpaceState::Low);
        report.agent_mut("node1").space.as_mut().unwrap().needed_mib = Some(20);
    }

    fn local_state_mut<'a>(report: &'a mut ClusterReport, node: &str) -> &'a mut NodeLocalState {
        report.node_mut(node).local.as_mut().unwrap()
    }

    /// Makes a chunkserver find the master by name, with this content of /etc/hosts.
    fn set_hosts_file(report: &mut ClusterReport, node: &str, text: &str) {
        report.set_file(node, CHUNKSERVER_CFG, "MASTER_HOST = mfsmaster\n");
        report.set_file(node, "/etc/hosts", text);
    }

    /// Sets the content of one file on the active master and on the standby.
    fn set_file_on_masters(report: &mut ClusterReport, path: &str, active: &str, standby: &str) {
        report.set_file("node1", path, active);
        report.set_file("node2", path, standby);
    }

    fn local_cases() -> Vec<FaultCase> {
        let to_strings = |list: &[&str]| list.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>();
        vec![
            fault_case("stale metadata", &["critical node2 under-the-volume"], |r| {
                let local = local_state_mut(r, "node2");
                (local.stale_metadata, local.under_mount_point) =
                    (to_strings(&["metadata.mfs"]), to_strings(&["mfs"]));
            }),
            fault_case(
                "something under the mount point",
                &["warning node2 under-the-volume"],
                |r| local_state_mut(r, "node2").under_mount_point = to_strings(&["x"]),
            ),
            fault_case("the packages' template", &["warning node1 under-the-volume"], |r| {
                local_state_mut(r, "node1").has_metadata_template = true
            }),
            fault_case("metadata elsewhere", &["notice node1 under-the-volume"], |r| {
                local_state_mut(r, "node1").metadata_in_package_dir =
                    to_strings(&["/var/lib/mfs/metadata.mfs"])
            }),
            fault_case("sizes", &["warning cluster volume-sizes"], |r| {
                local_state_mut(r, "node2").volume_bytes = Some(4 << 30)
            }),
            fault_case("another secret", &["critical node2 settings"], |r| {
                local_state_mut(r, "node2").drbd_secret_matches = Some(false)
            }),
            fault_case("changes are not synced", &["critical node1 settings"], |r| {
                local_state_mut(r, "node1").changelog_mode = Some("0".to_owned())
            }),
            fault_case("changes that the version cannot sync", &["notice node1 settings"], |r| {
                local_state_mut(r, "node1").unsynced_changes_reason =
                    Some("MooseFS 3.0.97 cannot flush".to_owned());
            }),
            fault_case("changelogs that grow without end", &["warning node1 settings"], |r| {
                local_state_mut(r, "node1").non_rotating_version = Some("4.57.0".to_owned());
            }),
            fault_case("a standby with other exports", &["warning node2 settings"], |r| {
                set_file_on_masters(r, EXPORTS_CFG, "* / rw\n", "* / ro\n")
            }),
            fault_case("a standby with other settings", &["warning node2 settings"], |r| {
                set_file_on_masters(r, MASTER_CFG, "AUTH_CODE = x", "AUTH_CODE = y")
            }),
            fault_case(
                "a standby that would bring an earlier virtual IP",
                &["warning node2 settings"],
                |r| {
                    set_file_on_masters(r, HA_CONF, "VIP=172.16.0.47\n", "VIP=172.16.0.46\n");
                },
            ),
            fault_case("one that would bring both: the change was cut off", &[], |r| {
                r.set_file("node2", HA_CONF, "VIP=172.16.0.46\nNEXT_VIP=172.16.0.47/24")
            }),
            fault_case("an inventory with an earlier virtual IP", &[], |r| {
                set_file_on_masters(r, HA_CONF, "VIP=172.16.0.48\n", "VIP=172.16.0.48\n")
            }),
            fault_case("a standby that nobody could reach", &["warning node2 settings"], |r| {
                r.block_client_port("node2")
            }),
            fault_case("firewalls with rules made by hand", &[], |r| {
                ["node1", "node2"].map(|node| r.block_client_port(node))
            }),
            fault_case("a standby too small", &["warning node2 settings"], |r| {
                r.facts_mut("node2").system.memory = 100 << 20
            }),
            fault_case(
                "a standby's metalogger of another cluster",
                &["warning node2 settings"],
                |r| {
                    add_mount(r, "node1", "/dev/drbd0", "/data/drbd", "xfs");
                    r.facts_mut("node1")
                        .moosefs
                        .data
                        .headers
                        .insert("metadata.mfs.back".into(), saved_header(7));
                    r.facts_mut("node2")
                        .moosefs
                        .metalogger
                        .headers
                        .insert("metadata_ml.mfs.back".into(), saved_header(8));
                },
            ),
            fault_case("no exports", &["critical node1 settings"], |r| {
                local_state_mut(r, "node1").exports_missing = true
            }),
            fault_case(
                "another AUTH_CODE, refused",
                &["critical node4 settings", "critical node4 chunkserver-connected"],
                |r| {
                    local_state_mut(r, "node4").auth_matches = Some(false);
                    r.master_report_mut().chunkservers[1].connected = false;
                    r.master_report_mut().chunkservers[1].version = None;
                },
            ),
            fault_case(
                "a change of the AUTH_CODE was interrupted",
                &["warning node2 settings"],
                |r| r.set_file("node2", MASTER_CFG, "# AUTH_CODE = x\n"),
            ),
            fault_case("the cluster requires no AUTH_CODE", &["notice node2 settings"], |r| {
                r.inventory.moosefs.require_auth = false;
                r.set_file("node2", MASTER_CFG, "# AUTH_CODE = x\n")
            }),
            fault_case("another AUTH_CODE, not read yet", &["warning node4 settings"], |r| {
                local_state_mut(r, "node4").auth_matches = Some(false)
            }),
            fault_case("another master", &["warning node4 settings"], |r| {
                local_state_mut(r, "node4")
                    .wrong_master_hosts
                    .insert("/etc/mfs/mfschunkserver.cfg".to_owned(), "node1".to_owned());
            }),
            fault_case("no directory named", &["critical node3 chunk-disks"], |r| {
                local_state_mut(r, "node3").directory_count = Some(0)
            }),
            fault_case("a disk is not mounted", &["critical node3 chunk-disks"], |r| {
                local_state_mut(r, "node3").unmounted_disks = to_strings(&["/mnt/mfs1"])
            }),
            fault_case("a full system disk", &["critical node6 node-space"], |r| {
                local_state_mut(r, "node6").free_bytes.insert("/".to_owned(), 0)
            }),
            fault_case("a system disk nearly full", &["warning node6 node-space"], |r| {
                local_state_mut(r, "node6").free_bytes.insert("/var".to_owned(), 100 << 20)
            }),
            fault_case("a full /run", &["critical node1 node-space"], |r| {
                local_state_mut(r, "node1").free_bytes.insert("/run".to_owned(), 0)
            }),
            fault_case("a /run nearly full", &["warning node2 node-space"], |r| {
                local_state_mut(r, "node2").free_bytes.insert("/run".to_owned(), 2 << 20)
            }),
            fault_case("a /run as small as it is", &[], |r| {
                local_state_mut(r, "node1").free_bytes.insert("/run".to_owned(), 40 << 20)
            }),
            fault_case(
                "a system disk that became read-only",
                &["critical node1 node-space"],
                |r| local_state_mut(r, "node1").read_only = to_strings(&["/"]),
            ),
            fault_case(
                "a master whose memory is nearly used up",
                &["warning node1 node-space"],
                |r| r.facts_mut("node1").system.memory = 220 << 20,
            ),
            fault_case("a client with as little", &[], |r| {
                r.facts_mut("node6").system.memory = 220 << 20
            }),
            fault_case("a readable secret", &["warning node1 secret-files"], |r| {
                local_state_mut(r, "node1").readable_secrets = to_strings(&["/etc/mfs-ha.conf"])
            }),
            fault_case("a password in fstab", &["warning node6 secret-files"], |r| {
                local_state_mut(r, "node6").fstab_passwords = vec![7]
            }),
            fault_case("not at boot", &["warning node1 boot"], |r| {
                local_state_mut(r, "node1").not_at_boot = to_strings(&["keepalived.service"])
            }),
            fault_case(
                "/etc/hosts was rewritten",
                &["critical node3 settings", "notice node4 settings"],
                |r| {
                    set_hosts_file(r, "node3", "10.0.0.1 a MFSmaster # old\n");
                    set_hosts_file(r, "node4", "127.0.0.1 localhost\n#172.16.0.47 mfsmaster\n");
                },
            ),
            fault_case("/etc/hosts names the master, or need not", &[], |r| {
                set_hosts_file(r, "node3", "127.0.0.1 localhost\n172.16.0.47 mfsmaster\n");
                set_hosts_file(r, "node4", "127.0.0.1 localhost\n");
                r.set_file("node4", CHUNKSERVER_CFG, "MASTER_HOST = 172.16.0.47\n");
            }),
            fault_case("the worker was stopped", &["warning node1 takeover-agent"], |r| {
                local_state_mut(r, "node1").stopped_units = to_strings(&["mfs-ha.service"])
            }),
            fault_case(
                "a witness without its vote service; node5 has none yet, node6 is no witness",
                &["warning node3 witnesses"],
                |r| {
                    [("node3", "failed"), ("node4", "active"), ("node6", "inactive")]
                        .map(|(node, active)| r.set_unit(node, WITNESS_SOCKET, active))
                },
            ),
            fault_case(
                "a restore that is not finished",
                &["warning node2 metalogger-connected"],
                mark_restore_unfinished,
            ),
            fault_case("a kernel without DRBD", &["warning node2 boot"], |r| {
                _ = add_kernel_without_drbd(r)
            }),
            fault_case("DRBD 9 beside a running 8.4", &["warning node2 boot"], |r| {
                let drbd = &mut r.facts_mut("node2").drbd;
                (drbd.status.version, drbd.module_on_disk) =
                    (Some("8.4.11".to_owned()), Some("9.2.16".to_owned()));
            }),
            fault_case("units not read", &["notice node1 boot"], |r| {
                local_state_mut(r, "node1").stale_units = to_strings(&["keepalived.service"])
            }),
            fault_case("work begun", &["notice node1 boot"], |r| {
                local_state_mut(r, "node1").pending_markers.extend(to_strings(&["drbd:adjust"]))
            }),
            fault_case("an unfinished rolling reboot", &["notice node1 boot"], |r| {
                r.facts_mut("node1").pending.extend(to_strings(&["reboot"]))
            }),
            fault_case("a temporary file", &["notice node1 boot"], |r| {
                local_state_mut(r, "node1")
                    .leftovers
                    .extend(to_strings(&["/etc/mfs/.mfsctl.aB3xYz"]))
            }),
            fault_case("old scripts", &["warning node3 scripts"], |r| {
                local_state_mut(r, "node3").old_scripts =
                    to_strings(&["/usr/local/sbin/mfs-witness"])
            }),
            fault_case("scripts of a newer mfsctl", &["warning node3 scripts"], |r| {
                local_state_mut(r, "node3").newer_scripts =
                    to_strings(&["/usr/local/sbin/mfs-witness"]);
            }),
            fault_case("masters of two versions", &["warning cluster packages"], |r| {
                set_master_versions(r, "3.0.117-1", "3.0.116-1")
            }),
            fault_case("the same version as two systems have it", &[], |r| {
                set_master_versions(r, "3.0.117-1", "3.0.117-1build2");
                local_state_mut(r, "node2").drbd_version = Some("8.4.11-1".to_owned());
            }),
            fault_case("two modules", &["warning cluster packages"], |r| {
                local_state_mut(r, "node2").drbd_version = Some("9.2.16".to_owned())
            }),
            fault_case("an old process", &["warning node3 packages"], |r| {
                set_installed(r, "node3", "chunkserver", "3.0.118-1")
            }),
        ]
    }

    fn add_mount(report: &mut ClusterReport, node: &str, source: &str, target: &str, fs: &str) {
        let mounted = MountEntry {
            source: source.into(),
            target: target.into(),
            fs: fs.into(),
            options: Vec::new(),
        };
        report.facts_mut(node).mounts.mounted.push(mounted);
    }

    fn mark_restore_unfinished(report: &mut ClusterReport) {
        report.set_file("node2", RESTORE_IN_PROGRESS_FILE, "20261222T061200\n");
    }

    /// Gives the standby a next kernel without a DRBD module, and returns its facts.
    fn add_kernel_without_drbd(report: &mut ClusterReport) -> &mut crate::fact::HostFacts {
        let facts = report.facts_mut("node2");
        facts.system.os.id = "debian".to_owned();
        facts.drbd.next_kernel_without_drbd = Some("6.1.0-40-amd64".to_owned());
        facts
    }

    /// Returns the first finding with this id.
    fn finding_with_id(report: &ClusterReport, id: &str) -> Finding {
        evaluate_health(report).into_iter().find(|f| f.id == Some(id)).unwrap()
    }

    /// Such a master does not reject the chunkserver, so the disconnection has another cause.
    #[test]
    fn findings_name_the_ports_of_the_inventory() {
        let mut report = healthy_report();
        for (key, port) in [("MATOCL_LISTEN_PORT", "9521"), ("MATOML_LISTEN_PORT", "9519")] {
            report.inventory.moosefs.master.insert(key.to_owned(), port.to_owned());
        }

        report
            .inventory
            .nodes
            .iter_mut()
            .flat_map(|node| &mut node.mounts)
            .for_each(|mount| mount.port = 9621);
        report.master_report_mut().metaloggers.pop();
        report.master_report_mut().sessions.remove(0);

        let findings = format!("{:?}", evaluate_health(&report));
        for expected in ["an answer on port 9521", "on port 9519; if it hangs", "on port 9621, run"]
        {
            assert!(findings.contains(expected), "{expected}: {findings}");
        }
    }

    #[test]
    fn wrong_auth_code_is_not_blamed_if_master_ignores_it() {
        let mut report = healthy_report();
        local_state_mut(&mut report, "node4").auth_matches = Some(false);
        report.master_report_mut().chunkservers[1].connected = false;
        assert_eq!(finding_with_id(&report, "auth-code-differs").subject, "node4");
        report.master_report_mut().version = ReleaseVersion::new(3, 0, 64);
        assert!(
            finding_with_id(&report, "auth-code-unread")
                .message
                .contains("MooseFS 3.0.65 and later reject")
        );
        assert!(!evaluate_health(&report).iter().any(|f| f.id == Some("auth-code-differs")));
    }

    /// Returns the first disk of a chunkserver for modification.
    fn first_disk_mut<'a>(report: &'a mut ClusterReport, node: &str) -> &'a mut ChunkserverDisk {
        &mut report.node_mut(node).disks.as_mut().unwrap()[0]
    }

    type InjectFault = fn(&mut ClusterReport);

    /// Each case is a finding's id, text that its fix must contain, text that it must not contain,
    /// and the fault.
    #[test]
    fn advice_fits_the_circumstances() {
        fn add_undergoal_chunks(report: &mut ClusterReport) -> &mut MasterReport {
            let master_report = report.master_report_mut();
            master_report.chunks.all.undergoal = 9;
            master_report.chunks.table[3][2] = 9;
            master_report
        }
        fn set_copies_made(copied: u64, report: &mut ClusterReport) {
            let work = ChunkLoop {
                started: Some(1),
                ended: Some(2),
                copied,
                moved: 0,
                deleted: 0,
                left_undone: None,
            };
            add_undergoal_chunks(report).optional_stats.chunk_loop = Some(work);
        }
        fn unused_disk(report: &mut ClusterReport) {
            report.node_mut("node3").expected_disks.push("/mnt/mfs2".to_owned());
            report.set_file("node3", HDD_CFG, "/mnt/mfs1\n/mnt/mfs2\n");
        }
        fn change_vip_in_inventory(report: &mut ClusterReport) {
            let earlier = Ipv4Addr::new(172, 16, 0, 46);
            report.node_mut("node1").vip_present = Some(false);
            local_state_mut(report, "node1").previous_vips = vec![earlier];
            set_hosts_file(report, "node3", "172.16.0.46 mfsmaster\n");
        }

        /// Makes the active master unreachable so that no master serves, and returns the standby's
        /// HA agent.
        fn lose_active_master(report: &mut ClusterReport) -> &mut HaAgentView {
            report.make_unreachable("node1");
            report.master = MasterQueryResult::silent("no route to host");
            report.agent_mut("node2")
        }

        /// Sets the state after a reboot of the active master while failover is paused.
        fn restart_active_during_pause(report: &mut ClusterReport) {
            let node = report.node_mut("node1");
            node.vip_present = Some(false);
            node.volume_mounted = Some(false);
            node.master_running = Some(false);
            set_drbd_on_both(report, BOTH_SECONDARY);
            report.agent_mut("node2").hold = pause_with_reason("new switch");
        }

        /// Sets the state in which the master that served alone has lost its disk, and its peer has
        /// older data.
        fn lose_disk_with_newest_data(report: &mut ClusterReport) {
            let node = report.node_mut("node1");
            node.drbd = Some(drbd_resource(
                "cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----",
            ));
            node.agent.as_mut().unwrap().holds_votes = true;
            let note = "NOT healthy: fault: promotion failed: the witnesses name node1, which has \
                        no disk now: the data here may be older";
            set_agent_note(report.agent_mut("node2"), note);
        }

        /// Sets the state in which that master has booted without the disk.
        fn boot_without_newest_disk(report: &mut ClusterReport) {
            let node = report.node_mut("node1");
            node.drbd = Some(drbd_resource("cs:Unconfigured"));
            node.volume_mounted = Some(false);
            node.master_running = Some(false);
            report.facts_mut("node1").ha_agent.has_newest_data = true;
        }
        fn pause_with_reason(reason: &str) -> Option<TimedSuspension> {
            Some(TimedSuspension {
                seconds_left: 3000,
                reason: reason.to_owned(),
                set_by: "ann@desk".to_owned(),
            })
        }

        let cases: &[(&str, &str, &str, InjectFault)] = &[
            ("master-silent", "`mfsctl failover --force --dry-run`", "ha resume", |r| {
                _ = lose_active_master(r)
            }),
            (
                "master-silent",
                "paused on node2, so no master takes over: `mfsctl ha resume`",
                "--force",
                |r| lose_active_master(r).hold = pause_with_reason("new switch"),
            ),
            (
                "vip-nowhere",
                "paused on node2, so no master takes over: `mfsctl ha resume`",
                "logs",
                restart_active_during_pause,
            ),
            (
                "drbd-no-primary",
                "paused on node2, so no master takes over: `mfsctl ha resume`",
                "logs",
                restart_active_during_pause,
            ),
            ("master-silent", "run `mfsctl restore-meta` again", "ha resume", |r| {
                lose_active_master(r).hold = pause_with_reason("restore-meta")
            }),
            (
                "master-silent",
                "bring node1 back, or see what `mfsctl failover --force",
                "resolve",
                |r| lose_active_master(r).hold = pause_with_reason("two-masters"),
            ),
            ("master-silent", "run `mfsctl start node2`", "--force", |r| {
                set_agent_note(lose_active_master(r), "NOT healthy: stopped on purpose since 2026")
            }),
            ("drbd-no-primary", "run `mfsctl start node2`", "logs", |r| {
                restart_active_during_pause(r);
                let agent = r.agent_mut("node2");
                agent.hold = None;
                set_agent_note(agent, "NOT healthy: stopped on purpose since 2026");
            }),
            ("master-silent", "it loads the metadata", "ha resume", |r| {
                r.master = MasterQueryResult::silent("refused");
                r.agent_mut("node1").hold = pause_with_reason("new switch");
            }),
            ("drbd-secret-differs", "--only drbd`", "new ones", |r| {
                local_state_mut(r, "node2").drbd_secret_matches = Some(false)
            }),
            // The advice would bring old secrets back.
            ("drbd-secret-differs", "get the inventory with the new ones", "NODE", |r| {
                ["node1", "node2"]
                    .iter()
                    .for_each(|node| local_state_mut(r, node).drbd_secret_matches = Some(false));
            }),
            // A system update on the standby may have installed another release line than the
            // inventory's, in which an upgrade without `--to-version` stays.
            (
                "master-packages-differ",
                "`mfsctl upgrade masters --to-version 4.57.6`",
                "3.0",
                |r| set_master_versions(r, "3.0.117-1", "4.57.6-1"),
            ),
            ("agent-unfit", "protocol 112", "NODE", |r| {
                set_agent_note(
                    r.agent_mut("node2"),
                    "NOT healthy: fault: promotion failed: the peer stays primary",
                )
            }),
            (
                "agent-unfit",
                "`mfsctl restore-meta --list`",
                "the reason",
                lose_disk_with_newest_data,
            ),
            // Its disk failed while the other one's went on, and that master is off.
            ("master-silent", "bring back the other master with its disk", "automatically", |r| {
                set_agent_note(
                    lose_active_master(r),
                    "NOT healthy: the disk of node1 has newer data than this one",
                )
            }),
            ("drbd-diskless", "even if the other master cannot take over", "is ready", |r| {
                r.set_drbd_state("node1", DISKLESS)
            }),
            // The newest data would be overwritten by the older data, even while the other master
            // is about to be refused again.
            ("drbd-diskless", "`mfsctl restore-meta --list`", "provision", |r| {
                lose_disk_with_newest_data(r);
                set_agent_note(r.agent_mut("node2"), "healthy");
            }),
            (
                "drbd-unconfigured",
                "`mfsctl restore-meta --list`",
                "provision",
                boot_without_newest_disk,
            ),
            (
                "drbd-diskless",
                "`mfsctl restore-meta --list`",
                "provision",
                boot_without_newest_disk,
            ),
            ("drbd-diskless", "`mfsctl restore-meta --list`", "provision", |r| {
                boot_without_newest_disk(r);
                let takeover = &mut r.facts_mut("node1").ha_agent;
                takeover.has_newest_data = false;
                takeover.holds_votes = true;
            }),
            // Its disk is there.
            ("drbd-diskless", "`mfsctl provision --limit node1", "restore-meta", |r| {
                boot_without_newest_disk(r);
                r.facts_mut("node1").drbd.backing = BackingContent::Drbd;
            }),
            ("drbd-next-boot", "before rebooting", "apt-get", |r| _ = add_kernel_without_drbd(r)),
            ("drbd-next-boot", "linux-modules-extra-6.1.0-40-amd64", "dkms", |r| {
                add_kernel_without_drbd(r).system.os.id = "ubuntu".to_owned()
            }),
            ("drbd-next-boot", "linux-modules-6.1.0-40-amd64", "extra", |r| {
                let os = &mut add_kernel_without_drbd(r).system.os;
                os.id = "ubuntu".to_owned();
                os.version = "26.04".to_owned();
            }),
            (
                "drbd-next-boot",
                "`apt-get install linux-headers-6.1.0-40-amd64 && dkms ",
                "extra",
                |r| {
                    let facts = add_kernel_without_drbd(r);
                    facts.system.os.id = "ubuntu".to_owned();
                    facts.drbd.status.version = Some("9.2.8".to_owned());
                },
            ),
            ("drbd-down", "`mfsctl restore-meta --list`", "provision", |r| {
                boot_without_newest_disk(r);
                r.node_mut("node1").drbd = None;
            }),
            // Its disk failed, and can still be read.
            ("drbd-down", "`mfsctl restore-meta --list`", "provision", |r| {
                lose_disk_with_newest_data(r);
                let node = r.node_mut("node1");
                node.drbd = None;
                node.volume_mounted = Some(false);
                node.master_running = Some(false);
            }),
            (
                "drbd-down",
                "`mfsctl provision --limit node2 --only storage,drbd`",
                "restore-meta",
                |r| r.node_mut("node2").drbd = None,
            ),
            // The metadata was restored on the other master. This one keeps its old record of the
            // votes until both are in sync.
            (
                "drbd-diskless",
                "`mfsctl provision --limit node1 --only storage,drbd`",
                "restore-meta",
                |r| {
                    lose_disk_with_newest_data(r);
                    set_agent_note(
                        r.agent_mut("node2"),
                        "healthy, requested role master, holds the votes",
                    );
                },
            ),
            ("agent-unfit", "the network between node2 and them", "the reason", |r| {
                set_agent_note(
                    lose_active_master(r),
                    "NOT healthy: neither the peer nor a majority of the witnesses can be reached",
                )
            }),
            (
                "standby-unready",
                "`mfsctl provision --only witnesses`",
                "fix the reported cause",
                |r| {
                    let reason = "1 of 3 witnesses answer, no majority: without its peer it could \
                                  not continue"
                        .to_owned();
                    r.agent_mut("node2").obstacles = vec![PromotionObstacle::new("votes", reason)];
                },
            ),
            ("volume-full", "`mfsctl grow --size all`", "in sync", |r| {
                set_volume_space(r, SpaceState::Full)
            }),
            (
                "volume-full",
                "do not stop or kill mfsmaster",
                "in sync",
                leave_no_space_for_next_save,
            ),
            ("volume-full", "delete old directories", "`mfsctl grow", |r| {
                set_volume_space(r, SpaceState::Full);
                r.set_drbd_state(
                    "node1",
                    "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----",
                );
            }),
            ("disk-damaged", "replace the disk", "does not start", |r| {
                first_disk_mut(r, "node3").damaged = true
            }),
            ("disk-damaged", "does not start", "its size", |r| {
                first_disk_mut(r, "node3").damaged = true;
                r.inventory.nodes[2].disks.extend_from_within(..);
                r.facts_mut("node3")
                    .packages
                    .installed
                    .insert("moosefs-chunkserver".to_owned(), "3.0.97-1".to_owned());
            }),
            (
                "disk-damaged",
                "only its size changed: run `systemctl restart moosefs-chunkserver` on the node",
                "replace",
                |r| {
                    let disk = first_disk_mut(r, "node3");
                    disk.damaged = true;
                    let path = disk.path.trim_end_matches('/').to_owned();
                    let size = disk.total * 2;
                    r.facts_mut("node3").moosefs.disks.entry(path).or_default().space =
                        Some(moosefs::FilesystemSpace { total: size, available: 0 });
                },
            ),
            ("disk-error", "clears the error", "endangered", |r| {
                first_disk_mut(r, "node3").last_error = Some(DiskError { chunk: 5, time: 1 })
            }),
            // Another chunkserver is dead: the last copies would go, too.
            ("disk-error", "not while chunks are endangered", "NODE", |r| {
                r.master_report_mut().chunks.all.endangered = 4;
                first_disk_mut(r, "node3").last_error = Some(DiskError { chunk: 5, time: 1 });
            }),
            ("old-process", "`mfsctl switchover`", "upgrade", |r| {
                set_master_versions(r, "3.0.118-1", "3.0.118-1")
            }),
            // The standby would start with the old one, or there would be no way back and no
            // backup.
            ("old-process", "`mfsctl upgrade masters --to-version 3.0.118`", "switchover", |r| {
                set_master_versions(r, "3.0.118-1", "3.0.117-1")
            }),
            ("old-process", "`mfsctl upgrade masters --to-version 4.57.6`", "switchover", |r| {
                set_master_versions(r, "4.57.6-1", "4.57.6-1")
            }),
            // Nothing prevents a failover from starting the new version too.
            ("old-process", "after a crash 4.57.6 starts without that backup", "switchover", |r| {
                set_master_versions(r, "4.57.6-1", "4.57.6-1")
            }),
            ("old-process", "`mfsctl upgrade all --to-version 3.0.118`", "restart", |r| {
                set_installed(r, "node3", "chunkserver", "3.0.118-1")
            }),
            ("old-process", "`mfsctl upgrade chunkservers --to-version 4.57.6`", "first", |r| {
                r.master_report_mut().version = ReleaseVersion::new(4, 57, 6);
                set_installed(r, "node3", "chunkserver", "4.57.6-1");
            }),
            ("old-process", "not while chunks are endangered", "NODE", |r| {
                r.master_report_mut().version = ReleaseVersion::new(3, 0, 118);
                r.master_report_mut().chunks.all.endangered = 4;
                set_installed(r, "node3", "chunkserver", "3.0.118-1");
            }),
            ("disk-busy", "`mfsctl node remove node3` finishes", "mfsctl disk", |r| {
                first_disk_mut(r, "node3").marked_for_removal = true
            }),
            ("disk-busy", "`mfsctl disk remove node3 /mnt/mfs1` finishes", "mfsctl node", |r| {
                first_disk_mut(r, "node3").marked_for_removal = true;
                r.node_mut("node3").disks.as_mut().unwrap().push(healthy_disk("/mnt/mfs2/"));
            }),
            ("disk-unused", "`systemctl reload moosefs-chunkserver`", "delete", unused_disk),
            (
                "disk-unused",
                "restart the chunkserver: a reload may delete",
                "`systemctl reload",
                |r| {
                    unused_disk(r);
                    first_disk_mut(r, "node3").damaged = true;
                },
            ),
            ("hostname-differs", "`hostnamectl set-hostname node1`", "swap", |r| {
                r.node_mut("node1").uname = Some("node2".to_owned())
            }),
            (
                "hostname-differs",
                "swap the names of node1 and node2 in the inventory",
                "hostnamectl",
                |r| {
                    r.node_mut("node1").uname = Some("node2".to_owned());
                    r.node_mut("node2").uname = Some("node1".to_owned());
                },
            ),
            ("volume-sizes-differ", "run `mfsctl grow --size 8GiB`", "docs", |r| {
                local_state_mut(r, "node2").volume_bytes = Some(4 << 30)
            }),
            ("volume-sizes-differ", "see `mfsctl docs rebuild standby`", "--size", |r| {
                local_state_mut(r, "node2").volume_bytes = Some(4 << 30);
                r.set_drbd_state("node2", STANDALONE_SECONDARY);
            }),
            ("metalogger-away", "run `mfsctl restore-meta` again", "provision", |r| {
                r.master_report_mut().metaloggers.pop();
                r.node_mut("node2").metalogger_running = Some(false);
                mark_restore_unfinished(r);
            }),
            // No command reaches a machine that is off.
            ("metalogger-away", "is powered on", "provision", |r| {
                r.master_report_mut().metaloggers.pop();
                r.make_unreachable("node2");
            }),
            (
                "metalogger-behind",
                "run `mfsctl restore-meta` again",
                "systemctl",
                mark_restore_unfinished,
            ),
            ("takeover-hold", "run `mfsctl restore-meta` again", "ha resume", |r| {
                r.agent_mut("node1").hold = pause_with_reason("restore-meta");
            }),
            // It would serve beside the other one again.
            ("takeover-hold", "`mfsctl split-brain resolve --keep MASTER`", "ha resume", |r| {
                r.agent_mut("node2").hold = pause_with_reason("two-masters");
            }),
            // `vip` was changed in the inventory, and nobody has provisioned yet, or somebody with
            // another copy of it has.
            (
                "vip-nowhere",
                "172.16.0.46 is still in use: if `vip` was changed in the inventory, run `mfsctl \
                 provision`",
                "logs",
                change_vip_in_inventory,
            ),
            ("vip-nowhere", "run `mfsctl provision` when node2 is back", "logs", |r| {
                change_vip_in_inventory(r);
                r.make_unreachable("node2");
            }),
            ("master-without-vip", "run `mfsctl provision`", "logs", change_vip_in_inventory),
            (
                "vip-name-wrong",
                "get the updated inventory",
                "--only names",
                change_vip_in_inventory,
            ),
            // Cut off between the masters and the other nodes.
            ("vip-name-wrong", "`mfsctl provision` finishes the change", "--only names", |r| {
                change_vip_in_inventory(r);
                r.node_mut("node1").vip_present = Some(true);
            }),
            (
                "witness-silent",
                "`mfsctl provision --limit node3 --only witnesses`",
                "firewalls",
                |r| r.set_unit("node3", WITNESS_SOCKET, "failed"),
            ),
            ("scripts-old", "`mfsctl provision --limit node3 --only witnesses,", "NODE", |r| {
                local_state_mut(r, "node3").old_scripts =
                    vec!["/usr/local/sbin/mfs-witness".to_owned()];
            }),
            // Whether it is mounted there is not known.
            ("mount-no-session", "check that the node is up", "umount", |r| {
                r.master_report_mut().sessions.remove(0);
                r.node_mut("node6").mounts[0].mounted = None;
            }),
            ("chunks-missing", "all chunkservers are connected", "bring", |r| {
                r.master_report_mut().chunks.all.missing = 3
            }),
            ("chunks-missing", "not all of their chunks are counted yet", "version", |r| {
                r.master_report_mut().chunks.all.missing = 3;
                r.master_report_mut().chunks.progress.connecting = true;
            }),
            ("chunks-missing", "not all of their chunks are counted yet", "version", |r| {
                r.master_report_mut().chunks.all.missing = 3;
                first_disk_mut(r, "node3").scanning = true;
            }),
            ("chunks-missing", "bring the missing chunkservers back", "version", |r| {
                r.master_report_mut().chunks.all.missing = 3;
                r.master_report_mut().chunkservers[0].connected = false;
            }),
            ("chunks-undergoal", "`mfsctl maintenance off node3`", "bring", |r| {
                add_undergoal_chunks(r).chunkservers[0].maintenance = MaintenanceMode::On
            }),
            // `mfsctl maintenance off` would not start it.
            ("chunks-endangered", "`mfsctl start node3`", "maintenance", |r| {
                let master_report = r.master_report_mut();
                master_report.chunks.all.endangered = 3;
                master_report.chunkservers[0].connected = false;
                master_report.chunkservers[0].maintenance = MaintenanceMode::Temporary(Some(1792));
            }),
            // Another chunkserver that is disconnected without maintenance makes mfsmaster
            // replicate anyway. Nearly full chunkservers still take copies.
            (
                "chunks-undergoal",
                "but node3, node4 are offline: bring node3, node4 back",
                "maintenance",
                |r| {
                    let master_report = add_undergoal_chunks(r);
                    master_report
                        .chunkservers
                        .push(healthy_chunkserver(Ipv4Addr::new(172, 16, 0, 99), 4));
                    master_report
                        .chunkservers
                        .iter_mut()
                        .for_each(|server| server.used = server.total / 100 * 97);
                    master_report.chunkservers[..2]
                        .iter_mut()
                        .for_each(|server| server.connected = false);
                    master_report.chunkservers[0].maintenance = MaintenanceMode::On;
                },
            ),
            ("chunkserver-away", "`mfsctl doctor`", "AUTH_CODE", |r| {
                r.master_report_mut().chunkservers[0].connected = false;
            }),
            ("chunkserver-away", "is powered on", "provision", |r| {
                r.master_report_mut().chunkservers[0].connected = false;
                r.node_mut("node3").reachable = false;
            }),
            (
                "chunkserver-full",
                "`du -xah -d1 /mnt/mfs1 | sort -h | tail` on node3",
                "moves chunks",
                |r| {
                    let server = &mut r.master_report_mut().chunkservers[0];
                    (server.used, server.chunks) = (server.total, 1);
                },
            ),
            ("disk-error", "check the disk", "file repair", |r| {
                let error = ::moosefs::protocol::DiskError { chunk: 1, time: 1_795_346_800 };
                first_disk_mut(r, "node3").last_error = Some(error);
            }),
            ("witness-majority-lost", "the network between node2 and them", "provision", |r| {
                r.facts_mut("node2").ha_agent.witnesses = Some((1, 3));
            }),
            ("master-answer-unread", "supports this MooseFS", "NODE", |r| {
                r.master_report_mut().optional_stats.decode_errors.push("SCLASS_INFO: ?".into());
            }),
            ("chunks-undergoal", "created no replica", "files need", |r| set_copies_made(0, r)),
            ("chunks-undergoal", "created 9 replicas in the last", "files need", |r| {
                set_copies_made(9, r)
            }),
            // These chunks have all the copies that their goal requires.
            ("chunks-undergoal", "all chunkservers are connected", "files need", |r| {
                add_undergoal_chunks(r).chunks.table[4][4] = 1
            }),
            (
                "chunks-undergoal",
                "need 4 replicas, each on a different chunkserver, but the cluster has 3",
                "regular",
                |r| add_undergoal_chunks(r).chunks.table[4][3] = 9,
            ),
        ];

        for (id, required, forbidden, inject_fault) in cases {
            let mut report = healthy_report();
            inject_fault(&mut report);
            let fix = finding_with_id(&report, id).fix;
            assert!(
                fix.contains(required) && !fix.contains(forbidden),
                "{id}: {required:?}, not {forbidden:?}: {fix}"
            );
        }
    }

    /// Returns the ids of all problems in a report.
    fn finding_ids(report: &ClusterReport) -> Vec<&'static str> {
        evaluate_health(report).iter().filter_map(|f| f.id).collect()
    }

    #[test]
    fn each_contradiction_and_refusal_has_its_finding_id() {
        fn refuse_drbd_connection(report: &mut ClusterReport, log: &str) {
            report.set_drbd_state("node1", STANDALONE_PRIMARY);
            report.node_mut("node1").drbd_log = Some(log.to_owned());
        }

        let cases: &[(&[&str], InjectFault)] = &[
            (&["vip-nowhere", "master-without-vip"], |r| {
                r.node_mut("node1").vip_present = Some(false)
            }),
            (&["vip-without-master", "master-not-running"], |r| {
                r.node_mut("node1").master_running = Some(false)
            }),
            (&["vip-two", "vip-not-on-primary"], |r| r.node_mut("node2").vip_present = Some(true)),
            (&["vip-not-on-primary", "master-without-vip"], |r| {
                r.node_mut("node1").vip_present = Some(false);
                r.node_mut("node2").vip_present = Some(true);
            }),
            (&["drbd-diskless"], |r| r.set_drbd_state("node1", DISKLESS)),
            (&["drbd-standalone"], |r| r.set_drbd_state("node1", STANDALONE_PRIMARY)),
            (&["drbd-secret-differs"], |r| {
                refuse_drbd_connection(r, "drbd mfs: Authentication of peer failed")
            }),
            (&["drbd-peer-too-small"], |r| {
                refuse_drbd_connection(r, "block drbd0: The peer's disk size is too small!")
            }),
            (&["drbd-versions-refuse"], |r| {
                refuse_drbd_connection(
                    r,
                    "drbd mfs node2: incompatible DRBD 9 dialects: I support 118-124, peer \
                     supports 86-117",
                )
            }),
            (&["split-brain"], |r| {
                refuse_drbd_connection(
                    r,
                    "block drbd0: Split-Brain detected but unresolved, dropping connection!",
                )
            }),
            // Beside 8.4.11.
            (&["drbd-versions-refuse"], |r| {
                local_state_mut(r, "node2").drbd_version = Some("9.1.7".to_owned())
            }),
            (&["drbd-versions-differ"], |r| {
                local_state_mut(r, "node2").drbd_version = Some("9.3.3".to_owned())
            }),
        ];

        for (expected, inject_fault) in cases {
            let mut report = healthy_report();
            inject_fault(&mut report);
            assert!(
                expected.iter().all(|id| finding_ids(&report).contains(id)),
                "{expected:?}: {:?}",
                finding_ids(&report)
            );
        }
    }

    /// Clients still find the master at the previous address.
    #[test]
    fn pending_vip_change_is_not_critical() {
        let mut report = healthy_report();
        report.node_mut("node1").vip_present = Some(false);
        local_state_mut(&mut report, "node1").previous_vips = vec![Ipv4Addr::new(172, 16, 0, 46)];
        let findings = evaluate_health(&report);
        assert!(
            findings.iter().any(|f| f.id == Some("vip-nowhere"))
                && findings.iter().all(|f| f.severity < Severity::Critical),
            "{findings:#?}"
        );
    }

    #[test]
    fn removed_chunkserver_is_not_reported_as_missing() {
        let mut report = healthy_report();
        report.node_mut("node5").removed = true;
        report.master_report_mut().chunkservers[2].connected = false;
        let cut_off = finding_with_id(&report, "chunkserver-strange").fix;
        assert!(cut_off.starts_with("`mfsctl node remove node5`"), "{cut_off}");
        report.master_report_mut().chunkservers.remove(2);
        let ids = finding_ids(&report);
        assert!(!ids.iter().any(|id| id.starts_with("chunkserver-")), "{ids:?}");
    }

    /// If an elected master is only stopped, its HA agent restarts it within seconds.
    #[test]
    fn two_primaries_advice_pauses_failover_before_demoting() {
        let mut report = healthy_report();
        set_drbd_on_both(&mut report, STANDALONE_PRIMARY);
        let one = finding_with_id(&report, "drbd-two-primaries").fix;
        assert!(
            one.contains("the master without")
                && one.find("mfs-ha hold").unwrap() < one.find("mfs-ha demote").unwrap(),
            "{one}"
        );

        // `split-brain resolve` ends a pause with this reason.
        let advised = format!(
            "`mfs-ha hold 3600 {}`",
            crate::step::ha_agent::split_brain::TWO_MASTERS_HOLD_REASON
        );

        // The virtual IP does not identify the master to stop, so the sides are compared first.
        report.node_mut("node2").vip_present = Some(true);
        let both = finding_with_id(&report, "drbd-two-primaries").fix;
        assert!(
            both.find("split-brain show").unwrap() < both.find("mfs-ha hold").unwrap(),
            "{both}"
        );
        assert!(one.contains(&advised) && both.contains(&advised));
    }

    /// DRBD 9 leaves one side waiting after a split brain: no firewall is in the way.
    #[test]
    fn waiting_master_refers_to_finding_of_refusing_peer() {
        let mut report = healthy_report();
        report.set_drbd_state("node1", STANDALONE_PRIMARY);
        report.set_drbd_state(
            "node2",
            "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----",
        );
        assert_eq!(finding_with_id(&report, "drbd-waiting").fix, "see the finding about node1");
    }

    #[test]
    fn incompatible_drbd_module_is_reported_before_it_is_loaded() {
        let mut report = healthy_report();
        for node in ["node1", "node2"] {
            local_state_mut(&mut report, node).drbd_version = Some("9.2.2".to_owned());
        }
        report.facts_mut("node2").drbd.module_on_disk = Some("9.2.16".to_owned());
        assert_eq!(problem_labels(&report), [] as [&str; 0]);
        report.facts_mut("node2").drbd.module_on_disk = Some("9.3.3".to_owned());
        assert_eq!(problem_labels(&report), ["warning cluster packages"]);
        assert!(
            finding_with_id(&report, "drbd-versions-refuse")
                .message
                .starts_with("DRBD 9.2.2 on node1 and 9.3.3 on node2 do not")
        );
    }

    /// A password that changed is noticed before the alert that would matter.
    #[test]
    fn master_that_cannot_send_alerts_is_reported() {
        let mut report = healthy_report();
        report.facts_mut("node2").ha_agent.failing_alert_recipients =
            ["gone@example.com", "ops@example.com", "webhook"].map(str::to_owned).to_vec();
        report.set_unit("node1", PATH_UNIT, "active");
        report.set_unit("node2", PATH_UNIT, "failed");
        assert_eq!(problem_labels(&report), [] as [&str; 0], "nobody is to be told");

        report.inventory.notify.to = vec!["ops@example.com".into()];
        let fixes: Vec<String> = evaluate_health(&report)
            .into_iter()
            .filter(|f| f.id == Some("alerts-unsent"))
            .map(|f| f.fix)
            .collect();
        assert!(
            fixes.len() == 1
                && fixes[0].starts_with("`systemctl start mfs-alert.path` on the node"),
            "{fixes:?}"
        );

        report.set_unit("node2", PATH_UNIT, "active");
        let finding = finding_with_id(&report, "alerts-unsent");
        assert!(
            finding.message == "cannot send alerts to ops@example.com"
                && finding.fix.contains("`mfsctl notify test`"),
            "{finding:?}"
        );
    }

    /// Without a split brain: DRBD gives up where it cannot bind to its address.
    #[test]
    fn changed_master_addresses_advise_provision() {
        let mut report = healthy_report();
        for (node, last) in [("node1", 41), ("node2", 42)] {
            report.set_drbd_state(node, STANDALONE_SECONDARY);
            report.set_file(node, HA_CONF, &format!("ADDRESS=10.9.0.{last}\n"));
        }

        let findings: Vec<Finding> =
            evaluate_health(&report).into_iter().filter(|f| f.rule == "drbd-connection").collect();
        assert!(
            findings.len() == 2 && findings.iter().all(|f| f.id == Some("drbd-standalone")),
            "{findings:?}"
        );
        assert!(
            findings
                .iter()
                .all(|f| f.message.contains("10.9.0.4")
                    && f.fix.starts_with("run `mfsctl provision`")),
            "{findings:?}"
        );

        report.set_drbd_state(
            "node2",
            "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----",
        );
        assert!(
            !evaluate_health(&report)
                .iter()
                .any(|f| f.subject == "node2" && f.id == Some("drbd-standalone")),
            "that one listens"
        );
    }

    /// Nobody would notice before the peer is lost, and then it is too late.
    #[test]
    fn a_master_without_witness_majority_is_reported() {
        for (node, answering, is_reported) in
            [("node1", 1, true), ("node1", 2, false), ("node2", 1, true)]
        {
            let mut report = healthy_report();
            report.facts_mut(node).ha_agent.witnesses = Some((answering, 3));
            assert_eq!(
                finding_ids(&report).contains(&"witness-majority-lost"),
                is_reported,
                "{node} {answering}"
            );

            // `ha status` reports the first miss too.
            report.facts_mut(node).ha_agent.majority_in_doubt = true;
            assert_eq!(finding_ids(&report).contains(&"witness-majority-lost"), is_reported);
        }
    }

    #[test]
    fn forbidden_ssh_forwarding_is_not_reported_as_dead_master() {
        let mut report = healthy_report();
        let reason = "172.16.0.47:9421: node1: ssh settings: its sshd forbids forwarding \
                      (AllowTcpForwarding in sshd_config), and bash on the node cannot connect: \
                      failed to run command 'bash'"
            .to_owned();
        report.master = MasterQueryResult::Silent {
            reason: super::MasterQueryError::ForwardingForbidden(reason.clone()),
        };
        assert_eq!(
            serde_json::json!(report.master),
            serde_json::json!({ "answer": "silent", "reason": reason })
        );

        let silent = finding_with_id(&report, "master-silent");
        assert!(
            silent.message.starts_with("mfsctl cannot query")
                && silent.fix.starts_with("install `bash`"),
            "{silent:?}"
        );

        // Where nobody serves, that comes first.
        report.make_unreachable("node1");
        assert!(
            finding_with_id(&report, "master-silent")
                .fix
                .contains("`mfsctl failover --force --dry-run`")
        );
    }

    #[test]
    fn advice_restores_deleted_directory_before_remounting() {
        let mut report = healthy_report();
        let mount = &mut report.node_mut("node6").mounts[0];
        mount.responds = Some(false);
        mount.directory = "/business1".to_owned();
        assert!(!finding_with_id(&report, "mount-hangs").fix.contains("trash"));
        report.master_report_mut().sessions[0].directory = "(not found)".to_owned();
        let fix = finding_with_id(&report, "mount-hangs").fix;
        assert!(
            fix.contains("run `mfsctl trash restore /business1`; then `mfsctl client mount node6`"),
            "{fix}"
        );
    }

    fn moosefs_cases() -> Vec<FaultCase> {
        vec![
            fault_case("silent master", &["critical cluster master-answers"], |r| {
                r.master = MasterQueryResult::silent("refused")
            }),
            fault_case("not serving", &["critical cluster master-answers"], |r| {
                r.master_report_mut().info.serving = false
            }),
            fault_case("another release line", &["warning cluster master-version"], |r| {
                let master_report = r.master_report_mut();
                master_report.version = ReleaseVersion::new(4, 59, 2);
                for server in &mut master_report.chunkservers {
                    server.version = Some(master_report.version);
                }
            }),
            fault_case("a chunkserver is away", &["critical node4 chunkserver-connected"], |r| {
                let server = &mut r.master_report_mut().chunkservers[1];
                (server.connected, server.version) = (false, None);
            }),
            fault_case(
                "a chunkserver stopped cleanly",
                &["warning node4 chunkserver-connected", "notice node4 chunkserver-maintenance"],
                |r| {
                    let server = &mut r.master_report_mut().chunkservers[1];
                    (server.connected, server.version, server.maintenance) =
                        (false, None, MaintenanceMode::Temporary(Some(1792)));
                },
            ),
            fault_case(
                "a chunkserver was never seen",
                &["critical node5 chunkserver-connected"],
                |r| r.master_report_mut().chunkservers.pop(),
            ),
            fault_case(
                "an unknown chunkserver",
                &["notice 172.16.0.99 chunkserver-connected"],
                |r| {
                    let mut server = r.master_report_mut().chunkservers[0].clone();
                    server.address = Ipv4Addr::new(172, 16, 0, 99);
                    r.master_report_mut().chunkservers.push(server);
                },
            ),
            fault_case("an old chunkserver", &["warning node3 chunkserver-version"], |r| {
                r.master_report_mut().chunkservers[0].version =
                    Some(ReleaseVersion::new(3, 0, 116));
            }),
            fault_case("a new chunkserver", &["warning node3 chunkserver-version"], |r| {
                r.master_report_mut().chunkservers[0].version = Some(ReleaseVersion::new(4, 59, 2));
            }),
            fault_case("overloaded", &["warning node3 chunkserver-load"], |r| {
                r.master_report_mut().chunkservers[0].load = ChunkserverLoad::Overloaded
            }),
            fault_case("in grace", &["notice node3 chunkserver-load"], |r| {
                r.master_report_mut().chunkservers[0].load = ChunkserverLoad::Grace(30)
            }),
            fault_case("in maintenance", &["notice node3 chunkserver-maintenance"], |r| {
                r.master_report_mut().chunkservers[0].maintenance = MaintenanceMode::On
            }),
            fault_case("a damaged disk", &["critical node3 disks"], |r| {
                first_disk_mut(r, "node3").damaged = true
            }),
            fault_case(
                "cloned, and of another cluster",
                &["critical node3 chunkserver-connected", "critical node4 chunkserver-connected"],
                |r| {
                    for (name, server, metadata) in
                        [("node3", 2, 7), ("node4", 1, 8), ("node5", 2, 7)]
                    {
                        let identity = ChunkserverIdentity {
                            server_id: Some(server),
                            metadata_id: Some(metadata),
                            ..ChunkserverIdentity::default()
                        };
                        r.facts_mut(name).identity = identity;
                    }
                    for server in &mut r.master_report_mut().chunkservers[..2] {
                        server.connected = false;
                    }
                },
            ),
            fault_case("an I/O error", &["warning node3 disks"], |r| {
                first_disk_mut(r, "node3").last_error =
                    Some(DiskError { chunk: 5, time: 1_700_000_000 });
            }),
            fault_case("a disk is not used", &["critical node3 disks"], |r| {
                r.node_mut("node3").expected_disks.push("/mnt/mfs2".to_owned())
            }),
            fault_case("state of its disks is not known", &["warning node3 disks"], |r| {
                let node = r.node_mut("node3");
                (node.disks, node.disks_unknown_reason) = (None, Some("refused".to_owned()));
            }),
            fault_case("nearly full", &["warning cluster space"], |r| {
                r.master_report_mut().info.free_space = Some(150_000_000)
            }),
            fault_case("full", &["critical cluster space"], |r| {
                r.master_report_mut().info.free_space = Some(1_000_000)
            }),
            fault_case("one chunkserver is full", &["warning node4 space"], |r| {
                let server = &mut r.master_report_mut().chunkservers[1];
                server.used = server.total / 1000 * 995;
            }),
            fault_case("all chunkservers are full", &["critical cluster space"], |r| {
                r.master_report_mut().info.free_space = Some(1_000_000);
                for server in &mut r.master_report_mut().chunkservers {
                    server.used = server.total;
                }
            }),
            fault_case(
                "missing and endangered",
                &["critical cluster chunks", "warning cluster chunks"],
                |r| {
                    let sum = &mut r.master_report_mut().chunks.all;
                    (sum.missing, sum.endangered) = (3, 4);
                },
            ),
            fault_case("under goal", &["warning cluster chunks"], |r| {
                r.master_report_mut().chunks.all.undergoal = 1
            }),
            fault_case("goal 1", &["notice cluster chunks"], |r| {
                r.master_report_mut().chunks.all.single_copy = 1
            }),
            fault_case("counters move", &["notice cluster chunks"], |r| {
                r.master_report_mut().chunks.progress.connecting = true
            }),
            fault_case("a metalogger is away", &["warning node2 metalogger-connected"], |r| {
                r.master_report_mut().metaloggers.remove(1);
                r.node_mut("node2").metalogger_running = Some(false);
            }),
            fault_case("a change after a quiet time, made while everybody is asked", &[], |r| {
                set_metalogger_lag(r, 3, 700)
            }),
            fault_case(
                "a metalogger that receives no changes",
                &["warning node2 metalogger-copy"],
                |r| set_metalogger_lag(r, 413, 70),
            ),
            fault_case(
                "one that has received a few too little for long",
                &["warning node2 metalogger-copy"],
                |r| set_metalogger_lag(r, 3, 3700),
            ),
            fault_case(
                "one that gets every change, and no full copy any more",
                &["warning node2 metalogger-copy"],
                |r| set_old_full_copy(r, 50),
            ),
            fault_case(
                "one that has no newer full copy yet after a stop of three days",
                &[],
                |r| set_old_full_copy(r, 5 * 24),
            ),
            fault_case("not mounted", &["warning node6 client-mounts"], |r| {
                r.node_mut("node6").mounts[0].mounted = Some(false)
            }),
            fault_case("a mount hangs", &["critical node6 client-mounts"], |r| {
                r.node_mut("node6").mounts[0].responds = Some(false)
            }),
            fault_case("mounted, no session", &["warning node6 client-mounts"], |r| {
                r.master_report_mut().sessions.remove(0)
            }),
            fault_case("mounted and served, seen at another address", &[], |r| {
                r.master_report_mut().sessions.remove(0);
                r.node_mut("node6").mounts[0].served = true;
            }),
            fault_case(
                "mounted and served, by a master that was cut off",
                &["warning node6 client-mounts"],
                |r| {
                    r.master_report_mut().sessions[0].connections = 0;
                    r.node_mut("node6").mounts[0].served = true;
                },
            ),
            fault_case("mounted as soon as somebody looks", &[], |r| {
                r.master_report_mut().sessions.remove(0);
                r.node_mut("node6").mounts[0].responds = None;
                add_mount(r, "node6", "systemd-1", "/mnt/mfs", "autofs");
            }),
            fault_case("mounted, its client hangs", &["warning node6 client-mounts"], |r| {
                r.master_report_mut().sessions[0].connections = 0
            }),
            fault_case(
                "the client cannot be asked, its session lives",
                &["warning node6 node-reachable"],
                |r| r.make_unreachable("node6"),
            ),
        ]
    }

    fn set_metalogger_lag(report: &mut ClusterReport, changes: u64, seconds: i64) {
        let version = report.master_report_mut().info.metadata_version;
        let copy = report.node_mut("node2").metalogger_copy.as_mut().unwrap();
        copy.next_change = Some(version - changes);
        copy.change_age = Some(seconds);
    }

    /// Gives node2's metalogger a full copy from three days ago. `hours` is the age of the last
    /// change in its oldest changelog.
    fn set_old_full_copy(report: &mut ClusterReport, hours: i64) {
        let copy = report.node_mut("node2").metalogger_copy.as_mut().unwrap();
        copy.saved_age = Some(75 * 3600);
        copy.oldest_age = Some(hours * 3600);
    }

    #[test]
    fn each_fault_yields_exactly_its_findings_with_advice() {
        for (name, mut expected, report) in
            [pair_cases(), moosefs_cases(), local_cases()].into_iter().flatten()
        {
            let mut actual = problem_labels(&report);
            actual.sort();
            expected.sort_unstable();
            assert_eq!(actual, expected, "{name}");

            for f in evaluate_health(&report) {
                assert_eq!(f.fix.is_empty(), f.severity == Severity::Ok, "{f:?}");
                assert!(
                    !["NODE", "UNIT", "FILE", "PACKAGE"].iter().any(|word| f.fix.contains(word)),
                    "the rule knows it: {f:?}"
                );
                assert!(!f.message.is_empty() && !f.expected.is_empty(), "{f:?}");
                let definition = f.id.map(|id| catalogue::find_definition(id).unwrap());
                assert!(
                    definition.map_or(f.severity == Severity::Ok, |e| f.severity > Severity::Ok
                        && f.severity <= e.severity),
                    "{f:?}"
                );
            }
        }
    }

    #[test]
    fn only_a_disk_far_slower_than_all_others_is_reported() {
        // How many reads each disk had in an hour, and their average in milliseconds; then that of
        // the last minute.
        let slow_disk_finding = |hour: [(u32, u64); 3], minute: u64| {
            let mut report = healthy_report();
            for (name, (count, average)) in ["node3", "node4", "node5"].into_iter().zip(hour) {
                let disk = first_disk_mut(&mut report, name);
                disk.earlier_reads =
                    DiskReadStats { count, micros: u64::from(count) * average * 1000 };
                disk.last_minute_reads = DiskReadStats { count: 20, micros: 20 * minute * 1000 };
            }
            evaluate_health(&report).into_iter().find(|f| f.id == Some("disk-slow"))
        };

        let finding = slow_disk_finding([(5000, 12), (4000, 2300), (6000, 15)], 2000).unwrap();
        assert!(
            finding.subject == "node4"
                && finding.message.contains("2300 ms")
                && finding.message.contains("15 ms"),
            "{finding:?}"
        );
        assert!(finding.fix.contains("`mfsctl disk remove node4 /mnt/mfs1`"), "{finding:?}");
        assert!(
            slow_disk_finding([(5000, 12), (4000, 2300), (6000, 15)], 400).is_some(),
            "a better minute is no end"
        );

        for (what, hour, minute) in [
            ("nobody reads", [(0, 0), (9, 9000), (0, 0)], 9000),
            ("it was asleep", [(5000, 12), (900, 2300), (6000, 15)], 2300),
            ("all are busy", [(5000, 1200), (5000, 2300), (5000, 900)], 2300),
            ("two of another kind", [(5000, 1), (5000, 1500), (5000, 1400)], 1500),
            ("a hard disk beside flash", [(5000, 0), (5000, 90), (5000, 0)], 90),
            ("everybody reads from it", [(5000, 12), (90_000, 2300), (5000, 15)], 2300),
            ("it stood still an hour ago", [(5000, 12), (4000, 2300), (6000, 15)], 12),
            ("it stood still just now", [(5000, 12), (4000, 12), (6000, 15)], 9000),
        ] {
            assert_eq!(slow_disk_finding(hour, minute), None, "{what}");
        }
    }

    #[test]
    fn resync_is_reported_with_its_progress() {
        let mut report = healthy_report();
        let text =
            include_str!("../tests/fixtures/drbd/proc/connected-secondary-primary.node2.txt");
        report.node_mut("node2").drbd = Some(
            crate::fact::drbd_status::parse_drbd_status(text, "").unwrap().resources.remove(0),
        );

        let finding = evaluate_health(&report)
            .into_iter()
            .find(|f| f.rule == "drbd-connection" && f.subject == "node2")
            .unwrap();
        assert!(
            finding.message.starts_with("DRBD is SyncSource, 46.9 % done, 47 s left: "),
            "{}",
            finding.message
        );
        assert!(finding.message.ends_with("; 282124 KiB differ"), "{}", finding.message);
    }

    #[test]
    fn advice_for_unready_standby_matches_the_obstacle() {
        let fix = |kind: &str, why: &str| {
            rules::failover::unready_standby_fix(
                "m2",
                &[PromotionObstacle::parse(&format!("{kind} {why}"), &Default::default()).unwrap()],
            )
        };

        // `provision` refuses a mount point that is in use.
        assert!(
            fix("volume", "tmpfs is mounted at /data/drbd")
                .starts_with("run `mfs-ha demote` on m2")
        );
        assert!(
            fix("volume", "Diskless")
                .starts_with("run `mfsctl provision --limit m2 --only drbd,filesystem`")
        );

        let disk =
            fix("volume", "no file system can be read on /dev/vgdrbr/mfs, the disk under DRBD");
        assert!(
            disk.starts_with("if `dmesg` on m2 shows disk errors, replace the disk")
                && !disk.contains("provision"),
            "{disk}"
        );

        // As after a boot that renamed the interfaces of both. A standby may be the preferred
        // master.
        assert!(
            fix("keepalived", "keepalived would not elect this node")
                .contains(" --limit m2 --only election,serving,standby,takeover`")
        );
    }

    #[test]
    fn stale_readiness_check_is_attributed_to_stopped_agent() {
        let mut report = healthy_report();
        local_state_mut(&mut report, "node2").stopped_units =
            vec!["mfs-ha-agent.service".to_owned()];
        let look = PromotionObstacle::new(
            "look",
            "the node has not checked for 7 min whether it could take over".into(),
        );
        report.agent_mut("node2").obstacles = vec![look];

        let findings: Vec<Finding> = evaluate_health(&report)
            .into_iter()
            .filter(|f| f.rule == "takeover-agent" && f.id.is_some())
            .collect();
        assert_eq!(
            findings.iter().filter_map(|f| f.id).collect::<Vec<_>>(),
            ["takeover-unit-down", "standby-unready"]
        );
        assert!(
            findings.iter().all(|f| f.fix.contains("mfs-ha-agent") && !f.fix.contains("prove")),
            "{findings:?}"
        );
    }

    #[test]
    fn a_master_without_keepalived_serves_until_the_pause_ends() {
        let mut report = healthy_report();
        local_state_mut(&mut report, "node1").stopped_units = vec!["keepalived.service".to_owned()];
        let message = finding_with_id(&report, "takeover-unit-down").message;
        assert!(
            message.ends_with(
                "unless automatic failover is paused, this node neither serves nor takes over"
            ),
            "{message}"
        );
    }

    #[test]
    fn a_chunkserver_beside_the_active_master_has_the_name_of_its_node() {
        let mut report = healthy_report();
        let vip = report.vip;
        report.master_report_mut().chunkservers[0].address = vip;
        report.master_report_mut().chunkservers[0].maintenance = MaintenanceMode::On;
        let finding = finding_with_id(&report, "chunkserver-maintenance");
        assert!(
            finding.subject == "node1" && finding.fix.contains("`mfsctl maintenance off node1`"),
            "{finding:?}"
        );
        report.node_mut("node1").vip_present = Some(false);
        assert_eq!(report.name_of(vip), "172.16.0.47");
    }

    /// `mfsctl maintenance off` takes only nodes.
    #[test]
    fn the_maintenance_of_a_chunkserver_that_the_inventory_does_not_have_can_be_ended() {
        let mut report = healthy_report();
        let stranger = ChunkserverInfo {
            maintenance: MaintenanceMode::On,
            connected: false,
            ..healthy_chunkserver(Ipv4Addr::new(172, 16, 0, 99), 4)
        };
        report.master_report_mut().chunkservers.push(stranger);
        report.master_report_mut().chunks.all.undergoal = 1;

        let advised: Vec<Finding> =
            evaluate_health(&report).into_iter().filter(|f| f.fix.contains("-CM0/")).collect();
        assert_eq!(
            advised.iter().filter_map(|f| f.id).collect::<Vec<_>>(),
            ["chunks-undergoal", "chunkserver-maintenance"]
        );
        assert!(
            advised.iter().all(|f| f
                .fix
                .contains("`mfscli -H 172.16.0.47 -CM0/172.16.0.99/9422` on a master")),
            "{advised:?}"
        );
    }
}

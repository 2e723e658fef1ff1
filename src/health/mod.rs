//! Health rules: pure functions that turn the facts of a [`ClusterReport`] into findings. The entry point is [`evaluate_health`].
//!
//! A finding states what was measured, what is expected and how to correct the difference. A rule reports nothing about state that is
//! unknown, such as that of an unreachable node, because the rule for unreachable nodes already covers it.
//!
//! The submodules also hold the preflight checks and the other diagnoses that commands derive from the same facts.

pub mod adoption;
pub mod catalogue;
pub mod clients;
pub mod cluster;
pub mod copy_loss;
pub mod doctor;
pub mod drbd;
pub mod forced_failover;
pub mod ha_agent;
pub mod local;
pub mod node_view;
pub mod ok_to_stop;
pub mod older_data;
pub mod ports;
pub mod post_start;
pub mod preflight;
pub mod rejected_config;
pub mod repair;
pub mod restore;
mod rules;
pub mod slow;
pub mod split_brain;
pub mod tenants;
pub mod unknown_users;
pub mod unmanaged;
pub mod upgrade;
pub mod usage;
pub mod vip_conflict;

use catalogue::FindingDefinition;
pub use cluster::{
    ClusterReport, HaAgentView, MasterQueryError, MasterQueryResult, MasterReply, MetaloggerCopyView, MountView, NodeView, OperationRecords,
};
pub use rules::moosefs::{SPACE_CRITICAL_PERCENT, SPACE_WARNING_PERCENT};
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
    /// The id of its definition in the [`catalogue`], which is stable for programs. `None` if the severity is [`Severity::Ok`].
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
    /// Adds a finding with the id and severity of `definition`, and a `fix` that replaces the catalogue's general advice.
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
    fn add(&mut self, definition: &FindingDefinition, subject: &str, message: impl Into<String>, expected: impl Into<String>) {
        self.add_with_fix(definition, subject, message, expected, definition.fix_for_node(subject));
    }

    /// Lowers the severity of the most recent finding to at most `max_severity`. Rules use it when they know that the circumstances are
    /// less serious than the catalogue assumes.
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

    /// Adds a finding that `subject` is in the expected state, unless this rule already has a finding about it.
    fn add_ok_if_none(&mut self, subject: &str, message: impl Into<String>, expected: impl Into<String>) {
        if !self.items.iter().any(|f| f.subject == subject) {
            self.add_ok(subject, message, expected);
        }
    }
}

/// The subject of findings that concern the whole cluster instead of one node.
pub const CLUSTER: &str = "cluster";

/// Applies every health rule and returns the findings, the most severe first. Findings of equal severity keep the order of the rules.
pub fn evaluate_health(report: &ClusterReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &(rule, check) in RULES {
        let mut rule_findings = Findings { rule, items: Vec::new() };
        check(report, &mut rule_findings);
        findings.append(&mut rule_findings.items);
    }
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
    ("volume-space", rules::failover::check_metadata_volume_space),
    ("volume-corruption", rules::corruption::check_volume_corruption),
    ("vip-on-primary", rules::pair::check_vip_on_primary),
    ("master-and-vip", rules::pair::check_vip_with_running_master),
    ("master-running", rules::pair::check_master_runs_on_primary),
    ("master-at-boot", rules::pair::check_master_not_enabled_at_boot),
    ("takeover-agent", rules::failover::check_ha_agents),
    ("takeover-hold", rules::failover::check_failover_not_paused),
    ("witnesses", rules::failover::check_witnesses),
    ("master-answers", rules::moosefs::check_master_answers),
    ("master-version", rules::moosefs::check_master_release_line),
    ("chunkserver-connected", rules::moosefs::check_chunkservers_connected),
    ("chunkserver-version", rules::moosefs::check_chunkserver_versions),
    ("chunkserver-maintenance", rules::moosefs::check_chunkserver_maintenance),
    ("chunkserver-load", rules::moosefs::check_chunkserver_load),
    ("disks", rules::moosefs::check_chunkserver_disks),
    ("space", rules::moosefs::check_cluster_space),
    ("storage-classes", rules::classes::check_storage_classes),
    ("chunks", rules::moosefs::check_chunks),
    ("metalogger-connected", rules::members::check_metaloggers_connected),
    ("metalogger-copy", rules::members::check_metalogger_copies),
    ("client-mounts", rules::members::check_client_mounts),
    ("under-the-volume", rules::local::check_stray_metadata),
    ("volume-sizes", rules::local::check_volume_sizes),
    ("settings", rules::local::check_settings),
    ("configuration", rejected_config::check_configuration_accepted),
    ("chunk-disks", rules::local::check_chunk_directories),
    ("node-space", rules::local::check_node_resources),
    ("secret-files", rules::local::check_secret_files),
    ("boot", rules::local::check_boot_readiness),
    ("scripts", rules::versions::check_script_versions),
    ("packages", rules::versions::check_package_versions),
];

#[cfg(test)]
mod drbd_tests;
#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;

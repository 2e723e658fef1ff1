//! Facts → findings: every rule one small pure function over a [`ClusterReport`].
//!
//! A rule says what it measured, what is wanted and what to do about the difference.
//! What is not known (a node that could not be asked) is no finding of a rule: the rule
//! about unreachable nodes has said it already.

pub mod adoption;
pub mod catalogue;
pub mod clients;
pub mod cluster;
pub mod copies;
pub mod doctor;
pub mod drbd;
pub mod forced;
pub mod gate;
pub mod handmade;
pub mod local;
pub mod ok_to_stop;
pub mod older_data;
pub mod ports;
pub mod refused;
pub mod repair;
pub mod restore;
mod rules;
pub mod slow;
pub mod split_brain;
pub mod started;
pub mod takeover;
pub mod tenants;
pub mod unknown_users;
pub mod upgrade;
pub mod usage;
pub mod view;
pub mod vip_conflict;

use serde::Serialize;

use catalogue::Entry;

pub use cluster::{AgentView, ClusterReport, CopyView, MasterAnswer, MasterQueryError, MasterReply, MountView, NodeView, Records};
pub use rules::moosefs::{SPACE_CRITICAL, SPACE_WARNING};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// As it should be.
    Ok,
    /// Worth knowing; the cluster is healthy.
    Notice,
    /// Safety or redundancy is reduced; the cluster is not healthy.
    Warning,
    /// Data or service is lost, or the next fault loses it.
    Critical,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Severity::Ok => "ok",
            Severity::Notice => "notice",
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

/// What a rule found about one subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Its entry of the [`catalogue`], stable for programs; absent when the severity is [`Severity::Ok`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<&'static str>,
    pub severity: Severity,
    /// A node's name, or `cluster`.
    pub subject: String,
    /// Name of the rule, stable for programs.
    pub rule: &'static str,
    /// What was measured, in a sentence.
    pub message: String,
    /// What is wanted: the threshold.
    pub wanted: String,
    /// What to do; empty when the severity is [`Severity::Ok`].
    pub fix: String,
}

/// A rule: its name, as in [`Finding::rule`], and what it does.
type Rule = (&'static str, fn(&ClusterReport, &mut Found));

/// Collects a rule's findings.
struct Found {
    rule: &'static str,
    findings: Vec<Finding>,
}

impl Found {
    /// Adds what is wrong, as bad as the catalogue says.
    fn tell(&mut self, entry: &Entry, subject: &str, message: impl Into<String>, wanted: impl Into<String>, fix: impl Into<String>) {
        let finding = Finding {
            id: Some(entry.id),
            severity: entry.severity,
            subject: subject.to_owned(),
            rule: self.rule,
            message: message.into(),
            wanted: wanted.into(),
            fix: fix.into(),
        };
        self.findings.push(finding);
    }

    /// Adds what is wrong, where the catalogue's advice says all.
    fn say(&mut self, entry: &Entry, subject: &str, message: impl Into<String>, wanted: impl Into<String>) {
        self.tell(entry, subject, message, wanted, entry.fix_on(subject));
    }

    /// Makes the last one milder than the catalogue says: the circumstances are known.
    fn milder(&mut self, severity: Severity) {
        if let Some(last) = self.findings.last_mut() {
            last.severity = last.severity.min(severity);
        }
    }

    fn ok(&mut self, subject: &str, message: impl Into<String>, wanted: impl Into<String>) {
        self.findings.push(Finding {
            id: None,
            severity: Severity::Ok,
            subject: subject.to_owned(),
            rule: self.rule,
            message: message.into(),
            wanted: wanted.into(),
            fix: String::new(),
        });
    }

    /// Adds that all is well with a subject of which the rule has told nothing.
    fn else_ok(&mut self, subject: &str, message: impl Into<String>, wanted: impl Into<String>) {
        if !self.findings.iter().any(|f| f.subject == subject) {
            self.ok(subject, message, wanted);
        }
    }
}

/// The subject of findings about no single node.
pub const CLUSTER: &str = "cluster";

/// Applies every rule; the worst findings come first, else in the order of the rules.
pub fn judge(report: &ClusterReport) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &(rule, check) in RULES {
        let mut found = Found { rule, findings: Vec::new() };
        check(report, &mut found);
        findings.append(&mut found.findings);
    }
    findings.sort_by_key(|f| std::cmp::Reverse(f.severity));
    findings
}

/// Whether nothing is worse than a notice.
pub fn is_healthy(findings: &[Finding]) -> bool {
    findings.iter().all(|f| f.severity <= Severity::Notice)
}

/// Every rule, in the order a person would look.
const RULES: &[Rule] = &[
    ("node-reachable", rules::nodes::reachable),
    ("hostname", rules::nodes::hostname),
    ("clock", rules::nodes::clock),
    ("vip-holder", rules::pair::vip_holder),
    ("drbd-primary", rules::pair::primary),
    ("drbd-connection", rules::pair::connection),
    ("drbd-disk", rules::pair::disk),
    ("drbd-io", rules::pair::io),
    ("volume-mounted", rules::pair::mounted),
    ("volume-space", rules::takeover::volume_space),
    ("volume-corruption", rules::corruption::volume_corruption),
    ("vip-on-primary", rules::pair::vip_on_primary),
    ("master-and-vip", rules::pair::vip_and_master),
    ("master-running", rules::pair::master_running),
    ("master-at-boot", rules::pair::master_at_boot),
    ("takeover-agent", rules::takeover::agent),
    ("takeover-hold", rules::takeover::hold),
    ("witnesses", rules::takeover::witnesses),
    ("master-answers", rules::moosefs::answers),
    ("master-version", rules::moosefs::version),
    ("chunkserver-connected", rules::moosefs::connected),
    ("chunkserver-version", rules::moosefs::chunkserver_version),
    ("chunkserver-maintenance", rules::moosefs::maintenance),
    ("chunkserver-load", rules::moosefs::load),
    ("disks", rules::moosefs::disks),
    ("space", rules::moosefs::space),
    ("storage-classes", rules::classes::fulfilled),
    ("chunks", rules::moosefs::chunks),
    ("metalogger-connected", rules::members::metaloggers),
    ("metalogger-copy", rules::members::copies),
    ("client-mounts", rules::members::clients),
    ("under-the-volume", rules::local::under_the_volume),
    ("volume-sizes", rules::local::volume_sizes),
    ("settings", rules::local::settings),
    ("configuration", refused::judge),
    ("chunk-disks", rules::local::chunk_disks),
    ("node-space", rules::local::node_space),
    ("secret-files", rules::local::secrets),
    ("boot", rules::local::boot),
    ("scripts", rules::versions::scripts),
    ("packages", rules::versions::packages),
];

#[cfg(test)]
mod drbd_tests;
#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;

//! Writes the files of a support bundle, and masks secrets in each as it is added. The entry point is [`write_support_bundle`].

use std::path::Path;

use jiff::Zoned;
use jiff::tz::TimeZone;

use super::collect::{ClusterSupportData, NodeSupportData};
use crate::archive::{ArchiveError, BundleManifest, SupportBundle};
use crate::engine::history;
use crate::fact::file::FileFact;
use crate::fact::log::NodeLogLine;
use crate::fact::support;
use crate::health;
use crate::inventory::model::Cluster;
use crate::report::logs::LogFormatter;
use crate::report::mask::SecretMasker;
use crate::report::redact;
use crate::report::status::{render_status, status_json};

/// Width of the status report as text, in columns.
const STATUS_TEXT_WIDTH: u16 = 120;
/// Name of the survey probe that returns whole files. Its output is left out, because files are added individually, each with its own
/// masking.
const RAW_FILES_PROBE: &str = "files";

/// Adds files to a support bundle after masking the cluster's secrets in them.
struct SupportBundleWriter<'a> {
    bundle: SupportBundle,
    cluster: &'a Cluster,
    masker: SecretMasker,
}

/// Writes the collected data to a new archive at `path`, under the top-level directory `root`. Returns the list of included and missing
/// items.
pub fn write_support_bundle(
    path: &Path,
    root: &str,
    now: &Zoned,
    cluster: &Cluster,
    collected: &ClusterSupportData,
) -> Result<BundleManifest, ArchiveError> {
    let bundle = SupportBundle::create(path, root, &cluster.name, now.timestamp())?;
    let mut writer = SupportBundleWriter { bundle, cluster, masker: redact::masker_with_escaped_forms(cluster) };
    writer.add_cluster_status(collected)?;
    writer.add_local_history()?;
    for node in &cluster.nodes {
        match collected.nodes.get(&node.name) {
            Some(node_data) => writer.add_node_data(&node.name, node_data)?,
            None => {
                let view = collected.report.node(&node.name);
                let reason = view.and_then(|v| v.unreachable_reason.as_deref()).unwrap_or("not reached");
                writer.record_missing(&node.name, "everything", reason);
            }
        }
    }
    writer.add_logs(collected)?;
    writer.bundle.finish()
}

impl SupportBundleWriter<'_> {
    /// Adds a file with arbitrary text, after masking the known secrets and redacting anything that looks like a secret setting.
    fn add_redacted_text(&mut self, path: &str, text: &str) -> Result<(), ArchiveError> {
        self.add_masked_text(path, &redact::redact_config_file(&self.masker.mask(text)))
    }

    /// Adds a file and masks only the known secrets. This is for structured text that is already redacted, and that would break if words in
    /// it were mistaken for setting names.
    fn add_masked_text(&mut self, path: &str, text: &str) -> Result<(), ArchiveError> {
        self.bundle.add_file(path, &self.masker.mask(text))
    }

    /// Records in the manifest that an item of `node` could not be collected, with secrets masked in the reason.
    fn record_missing(&mut self, node: &str, item: &str, reason: &str) {
        self.bundle.record_missing(node, item, &redact::redact_message(&self.masker.mask(reason)));
    }

    /// Serializes `value` to JSON and redacts the secrets in it.
    fn to_redacted_json(&self, value: impl serde::Serialize) -> serde_json::Value {
        let mut value = serde_json::to_value(value).unwrap_or_default();
        redact::redact_json_value(&mut value, &self.masker);
        value
    }

    /// Adds the status, the findings, the resolved inventory and the version of mfsctl.
    fn add_cluster_status(&mut self, collected: &ClusterSupportData) -> Result<(), ArchiveError> {
        let findings = health::evaluate_health(&collected.report);
        let document = self.to_redacted_json(status_json(&collected.report, &findings));
        self.add_masked_text("status.json", &format!("{document:#}\n"))?;
        let findings_json = self.to_redacted_json(&findings);
        self.add_masked_text("findings.json", &format!("{findings_json:#}\n"))?;
        self.add_redacted_text("status.txt", &render_status(&collected.report, &findings, false, Some(STATUS_TEXT_WIDTH), true))?;
        let inventory = self.to_redacted_json(self.cluster);
        let note = "# The inventory as mfsctl understands it, defaults filled in, secrets masked.\n";
        self.add_masked_text("inventory.yaml", &format!("{note}{}", serde_yaml::to_string(&inventory).unwrap_or_default()))?;
        let about = format!(
            "mfsctl {}\n{} on {}\n",
            env!("CARGO_PKG_VERSION"),
            crate::workflow::operation::operator_identity(),
            std::env::consts::ARCH
        );
        self.add_redacted_text("mfsctl.txt", &about)
    }

    /// Adds this machine's history of runs on the cluster, or records it as missing.
    fn add_local_history(&mut self) -> Result<(), ArchiveError> {
        let read = history::history_path().and_then(|path| history::read_runs(&path).map_err(|e| e.to_string()));
        match read {
            Ok((runs, _)) => {
                let cluster_runs = runs.iter().filter(|r| r.begin.cluster == self.cluster.name);
                let text: String = cluster_runs.map(|run| format!("{}\n", self.to_redacted_json(run))).collect();
                self.add_masked_text("history.jsonl", &text)
            }
            Err(reason) => {
                self.bundle.record_missing("this machine", "history", &reason);
                Ok(())
            }
        }
    }

    /// Adds the probe outputs and configuration files of one node, and records its missing items.
    fn add_node_data(&mut self, name: &str, node_data: &NodeSupportData) -> Result<(), ArchiveError> {
        let node_dir = format!("nodes/{name}");
        for (probe_name, output) in node_data.survey.iter().filter(|(probe_name, _)| *probe_name != RAW_FILES_PROBE) {
            self.add_redacted_text(
                &format!("{node_dir}/facts/{probe_name}.txt"),
                &format!("{}\n# exit status {}\n", output.text, output.status),
            )?;
        }
        let mut written = Vec::new();
        let configuration = node_data
            .details
            .get(support::CONFIG_FILES_PROBE_NAME)
            .map(|output| support::parse_config_files(&output.text))
            .unwrap_or_default();
        for (path, content) in configuration {
            self.add_node_file(&node_dir, &path, &content)?;
            written.push(path);
        }
        let managed = node_data.facts.iter().flat_map(|f| f.files.iter());
        for (path, fact) in managed.filter(|(path, _)| !written.contains(path)) {
            if let FileFact::Regular { content, .. } = fact {
                self.add_node_file(&node_dir, path, content)?;
            }
        }
        for (probe_name, output) in node_data.details.iter().filter(|(probe_name, _)| *probe_name != support::CONFIG_FILES_PROBE_NAME) {
            self.add_redacted_text(&format!("{node_dir}/{probe_name}.txt"), &output.text)?;
        }
        for (item, reason) in &node_data.missing {
            self.record_missing(name, item, reason);
        }
        Ok(())
    }

    /// Adds a file from a node under `node_dir`. Skips it silently if `path` is not absolute or contains `..`.
    fn add_node_file(&mut self, node_dir: &str, path: &str, content: &str) -> Result<(), ArchiveError> {
        // An invalid path from a node must not spoil the rest of the bundle.
        if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
            return Ok(());
        }
        self.add_redacted_text(&format!("{node_dir}/files{path}"), content)
    }

    /// Adds each node's log as JSON lines, and one merged text log of all nodes in time order.
    fn add_logs(&mut self, collected: &ClusterSupportData) -> Result<(), ArchiveError> {
        let names: Vec<&str> = self.cluster.nodes.iter().map(|n| n.name.as_str()).collect();
        let style = |json| LogFormatter::new(names.clone(), false, json, TimeZone::UTC, self.masker.clone());
        let (plain, objects) = (style(false), style(true));
        let mut all: Vec<(&str, &NodeLogLine)> = Vec::new();
        for (name, log) in collected.nodes.iter().filter_map(|(name, node_data)| Some((name, node_data.log.as_ref()?))) {
            let text: String = log.lines.iter().map(|line| objects.format_line(name, line)).collect();
            self.add_masked_text(&format!("nodes/{name}/log.jsonl"), &text)?;
            all.extend(log.lines.iter().map(|line| (name.as_str(), line)));
        }
        all.sort_by_key(|(_, line)| line.time);
        let text: String = all.iter().map(|(name, line)| plain.format_line(name, line)).collect();
        self.add_masked_text("logs.txt", &format!("# By each node's own clock, shown in UTC.\n{text}"))
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;

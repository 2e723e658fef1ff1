//! Writes the files of a support bundle, and masks secrets in each as it is added. The entry point
//! is [`write_support_bundle`].

use std::path::Path;

use jiff::ZonedDateTime;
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
/// Name of the survey probe that returns whole files. Its output is left out, because files are
/// added individually, each with its own masking.
const RAW_FILES_PROBE: &str = "files";

/// Adds files to a support bundle after masking the cluster's secrets in them.
struct SupportBundleWriter<'a> {
    bundle: SupportBundle,
    cluster: &'a Cluster,
    masker: SecretMasker,
}

/// Writes the collected data to a new archive at `path`, under the top-level directory `root`.
/// Returns the list of included and missing items.
pub fn write_support_bundle(
    path: &Path,
    root: &str,
    now: &ZonedDateTime,
    cluster: &Cluster,
    collected: &ClusterSupportData,
) -> Result<BundleManifest, ArchiveError> {
    let bundle = SupportBundle::create(path, root, &cluster.name, now.timestamp())?;
    let mut writer =
        SupportBundleWriter { bundle, cluster, masker: redact::masker_with_escaped_forms(cluster) };
    writer.add_cluster_status(collected)?;
    writer.add_local_history()?;
    for node in &cluster.nodes {
        match collected.nodes.get(&node.name) {
            Some(node_data) => writer.add_node_data(&node.name, node_data)?,
            None => {
                let view = collected.report.node(&node.name);
                let reason =
                    view.and_then(|v| v.unreachable_reason.as_deref()).unwrap_or("not reached");
                writer.record_missing(&node.name, "everything", reason);
            }
        }
    }

    writer.add_logs(collected)?;
    writer.bundle.finish()
}

impl SupportBundleWriter<'_> {
    /// Adds a file with arbitrary text, after masking the known secrets and redacting anything that
    /// looks like a secret setting.
    fn add_redacted_text(&mut self, path: &str, text: &str) -> Result<(), ArchiveError> {
        self.add_masked_text(path, &redact::redact_config_file(&self.masker.mask(text)))
    }

    /// Adds a file and masks only the known secrets. This is for structured text that is already
    /// redacted, and that would break if words in it were mistaken for setting names.
    fn add_masked_text(&mut self, path: &str, text: &str) -> Result<(), ArchiveError> {
        self.bundle.add_file(path, &self.masker.mask(text))
    }

    /// Records in the manifest that an item of `node` could not be collected, with secrets masked
    /// in the reason.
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
        self.add_redacted_text(
            "status.txt",
            &render_status(&collected.report, &findings, false, Some(STATUS_TEXT_WIDTH), true),
        )?;

        let inventory = self.to_redacted_json(self.cluster);
        let note = "# The inventory as mfsctl understands it, defaults filled in, secrets \
                    masked.\n";
        self.add_masked_text(
            "inventory.yaml",
            &format!("{note}{}", serde_yaml::to_string(&inventory).unwrap_or_default()),
        )?;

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
        let read = history::history_path()
            .and_then(|path| history::read_runs(&path).map_err(|e| e.to_string()));
        match read {
            Ok((runs, _)) => {
                let cluster_runs = runs.iter().filter(|r| r.begin.cluster == self.cluster.name);
                let text: String =
                    cluster_runs.map(|run| format!("{}\n", self.to_redacted_json(run))).collect();
                self.add_masked_text("history.jsonl", &text)
            }
            Err(reason) => {
                self.bundle.record_missing("this machine", "history", &reason);
                Ok(())
            }
        }
    }

    /// Adds the probe outputs and configuration files of one node, and records its missing items.
    fn add_node_data(
        &mut self,
        name: &str,
        node_data: &NodeSupportData,
    ) -> Result<(), ArchiveError> {
        let node_dir = format!("nodes/{name}");
        for (probe_name, output) in
            node_data.survey.iter().filter(|(probe_name, _)| *probe_name != RAW_FILES_PROBE)
        {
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
        for (probe_name, output) in node_data
            .details
            .iter()
            .filter(|(probe_name, _)| *probe_name != support::CONFIG_FILES_PROBE_NAME)
        {
            self.add_redacted_text(&format!("{node_dir}/{probe_name}.txt"), &output.text)?;
        }

        for (item, reason) in &node_data.missing {
            self.record_missing(name, item, reason);
        }
        Ok(())
    }

    /// Adds a file from a node under `node_dir`. Skips it silently if `path` is not absolute or
    /// contains `..`.
    fn add_node_file(
        &mut self,
        node_dir: &str,
        path: &str,
        content: &str,
    ) -> Result<(), ArchiveError> {
        // The operator's command may have credentials in any form, which no rule could recognise.
        if path == crate::inventory::layout::high_availability::VIP_COMMAND_FILE {
            return Ok(());
        }
        // An invalid path from a node must not spoil the rest of the bundle.
        if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
            return Ok(());
        }
        self.add_redacted_text(&format!("{node_dir}/files{path}"), content)
    }

    /// Adds each node's log as JSON lines, and one merged text log of all nodes in time order.
    fn add_logs(&mut self, collected: &ClusterSupportData) -> Result<(), ArchiveError> {
        let names: Vec<&str> = self.cluster.nodes.iter().map(|n| n.name.as_str()).collect();
        let style = |json| {
            LogFormatter::new(names.clone(), false, json, TimeZone::UTC, self.masker.clone())
        };
        let plain = style(false);
        let objects = style(true);
        let mut all: Vec<(&str, &NodeLogLine)> = Vec::new();
        for (name, log) in collected
            .nodes
            .iter()
            .filter_map(|(name, node_data)| Some((name, node_data.log.as_ref()?)))
        {
            let text: String =
                log.lines.iter().map(|line| objects.format_line(name, line)).collect();
            self.add_masked_text(&format!("nodes/{name}/log.jsonl"), &text)?;
            all.extend(log.lines.iter().map(|line| (name.as_str(), line)));
        }

        all.sort_by_key(|(_, line)| line.time);
        let text: String = all.iter().map(|(name, line)| plain.format_line(name, line)).collect();
        self.add_masked_text(
            "logs.txt",
            &format!("# By each node's own clock, shown in UTC.\n{text}"),
        )
    }
}

#[cfg(test)]
mod tests {
    //! Tests that a support bundle is complete, records unreachable nodes, and contains no secret.

    use remote::fake::{FakeConnector, FakeReply, fake_output};
    use remote::{CommandExit, RemoteError};

    use super::super::collect::collect_support_data;
    use super::*;
    use crate::archive::testing::unpack_bundle;
    use crate::engine::fleet::Fleet;
    use crate::inventory::model::{NotifyConfig, SmtpAccount, WebhookConfig};
    use crate::inventory::secret::Secret;
    use crate::step::testing;

    /// Returns the reference cluster with every kind of secret, each containing characters that
    /// some file format quotes.
    fn cluster_with_all_secrets() -> Cluster {
        let mut cluster = testing::reference_cluster();
        cluster.drbd.secret = Secret::new("drbd's \"own\" secret");
        cluster.moosefs.auth = Secret::new("auth code with spaces");
        cluster.keepalived.password = Some(Secret::new("vrrp-pw8"));
        cluster.ha.witness_secret = Secret::new("witness/secret+42");
        cluster.nodes[0].ssh.password = Some(Secret::new("ssh-login-pw"));
        cluster.nodes[0].ssh.sudo_password = Some(Secret::new("sudo \\ pw"));

        let text = |t: &str| t.to_owned();
        cluster.notify = NotifyConfig {
            heartbeat: Some(Secret::new("https://monitor.example.com/heartbeat-key")),
            smtp: vec![SmtpAccount {
                host: text("mail.example.com"),
                port: 587,
                security: text("starttls"),
                user: Some(text("mfs")),
                password: Some(Secret::new("mail 'pass' word")),
                from: text("mfs@example.com"),
            }],
            webhook: Some(WebhookConfig {
                url: Secret::new("https://hook:pw99@hooks.example.com/T0/hook-path"),
                token: Some(Secret::new("bearer-token-1")),
                headers: vec![Secret::new("X-Key: header-value-7")],
            }),
            ..NotifyConfig::default()
        };
        cluster
    }

    /// Returns a fake reply that includes every secret in the output of every probe, as files,
    /// daemons and journals write them, along with secrets that the inventory does not have.
    fn reply_leaking_secrets(secrets: &[String]) -> FakeReply {
        let mut all: String = secrets
            .iter()
            .map(|s| format!("plain {s} and shell '{}'\n", s.replace('\'', r"'\''")))
            .collect();
        all.push_str(
            "shared-secret \"an old one\";\n\
             AUTH_CODE = older code\n\
             HOOK_SECRET='https://u:p@old.example.com/oldpath'\n",
        );
        all.push_str("EARLIER_SECRETS='sealed-1 sealed-2'\n");

        let message: String = secrets.join(" / ")
            + " drbdsetup net-options --shared-secret=unknown1 auth_pass unknown2";
        let lines = serde_json::json!({
            "__REALTIME_TIMESTAMP": "1795550098951861",
            "SYSLOG_IDENTIFIER": "mfs-ha",
            "MESSAGE": message,
        });
        FakeReply::from_fn(move |request| {
            let script = String::from_utf8_lossy(&request.stdin).into_owned();
            let mut text = String::new();
            for part in script.split("echo '@").skip(1) {
                // A probe may print a marker of its own.
                let Some((nonce, rest)) = part.split_once(" begin '") else { continue };
                let name = rest.lines().next().unwrap();
                let body = match name {
                    "logs" => format!(
                        "clock 1795550100.5 +0000 2026\n\
                         journal\n\
                         {lines}\n\n\
                         @kernel\n\n\
                         @end 1795550100.75\n"
                    ),
                    support::CONFIG_FILES_PROBE_NAME => {
                        use base64::Engine;
                        format!(
                            "/etc/mfs/mfsmaster.cfg {}\n",
                            base64::engine::general_purpose::STANDARD.encode(&all)
                        )
                    }
                    _ => all.clone(),
                };
                text.push_str(&format!("@{nonce} begin {name}\n{body}\n@{nonce} end {name} 0\n"));
            }
            fake_output(CommandExit::Code(0), text.into_bytes(), Vec::new())
        })
    }

    #[test]
    fn bundle_has_no_secret_and_records_an_unreachable_node() {
        let cluster = cluster_with_all_secrets();
        let fake = FakeConnector::new();
        let secrets: Vec<String> =
            cluster.secrets().iter().map(|s| s.expose().to_owned()).collect();
        assert!(secrets.len() >= 10, "{}", secrets.len());

        for node in &cluster.nodes {
            fake.host(&node.name).set_default_reply(reply_leaking_secrets(&secrets));
        }
        fake.host("node5").set_down(Some(RemoteError::Unreachable {
            node: "node5".into(),
            reason: "no route to host".into(),
        }));

        let collected = collect_support_data(&cluster, Fleet::new(&cluster, &fake, 4), 0, 100);
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("b.tar.gz");
        let contents =
            write_support_bundle(&path, "root", &ZonedDateTime::now(), &cluster, &collected)
                .unwrap();
        let files = unpack_bundle(&path);
        let unknown = [
            "an old one",
            "older code",
            "oldpath",
            "u:p@",
            "unknown1",
            "unknown2",
            "pw99",
            "hook-path",
            "header-value-7",
        ];

        for (name, text) in &files {
            for secret in
                secrets.iter().map(String::as_str).chain(unknown).chain(["sealed-1", "sealed-2"])
            {
                let quoted = serde_json::to_string(secret).unwrap();
                let inner = quoted.trim_matches('"');
                assert!(
                    !text.contains(secret) && !text.contains(inner),
                    "{name} holds {secret:?}:\n{text}"
                );
            }
        }

        for expected in [
            "root/status.json",
            "root/findings.json",
            "root/status.txt",
            "root/inventory.yaml",
            "root/logs.txt",
            "root/MANIFEST.json",
            "root/nodes/node1/facts/system.txt",
            "root/nodes/node1/files/etc/mfs/mfsmaster.cfg",
            "root/nodes/node1/history.txt",
            "root/nodes/node7/unit-files.txt",
            "root/nodes/node3/log.jsonl",
        ] {
            assert!(
                files.contains_key(expected),
                "{expected} is missing: {:?}",
                files.keys().collect::<Vec<_>>()
            );
        }

        assert!(
            !files.contains_key("root/nodes/node1/facts/files.txt"),
            "whole files, secrets and all"
        );
        assert!(!files.keys().any(|f| f.starts_with("root/nodes/node5/")));

        let dead: Vec<_> = contents.missing.iter().filter(|m| m.node == "node5").collect();
        assert!(
            dead.len() == 1
                && dead[0].item == "everything"
                && dead[0].reason.contains("no route to host"),
            "{dead:?}"
        );
        assert!(
            contents.missing.iter().any(|m| m.node == "node1" && m.item == "facts"),
            "answers that make no sense are there, and told"
        );

        // The structured files can be parsed, and the manifest matches the content.
        for name in ["root/status.json", "root/findings.json", "root/MANIFEST.json"] {
            serde_json::from_str::<serde_json::Value>(&files[name]).unwrap();
        }
        for line in files["root/nodes/node3/log.jsonl"].lines() {
            assert_eq!(serde_json::from_str::<serde_json::Value>(line).unwrap()["node"], "node3");
        }

        let inventory: serde_yaml::Value =
            serde_yaml::from_str(&files["root/inventory.yaml"]).unwrap();
        assert_eq!(inventory["name"], "reference");
        assert_eq!(inventory["notify"]["smtp"][0]["host"], "mail.example.com");

        for entry in &contents.files {
            assert_eq!(
                files[&format!("root/{}", entry.path)].len() as u64,
                entry.size,
                "{}",
                entry.path
            );
        }
    }
}

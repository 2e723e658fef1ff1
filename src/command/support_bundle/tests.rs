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

/// Returns the reference cluster with every kind of secret, each containing characters that some file format quotes.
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

/// Returns a fake reply that includes every secret in the output of every probe, as files, daemons and journals write them, along with
/// secrets that the inventory does not have.
fn reply_leaking_secrets(secrets: &[String]) -> FakeReply {
    let mut all: String = secrets.iter().map(|s| format!("plain {s} and shell '{}'\n", s.replace('\'', r"'\''"))).collect();
    all.push_str("shared-secret \"an old one\";\nAUTH_CODE = older code\nHOOK_SECRET='https://u:p@old.example.com/oldpath'\n");
    all.push_str("EARLIER_SECRETS='sealed-1 sealed-2'\n");
    let message: String = secrets.join(" / ") + " drbdsetup net-options --shared-secret=unknown1 auth_pass unknown2";
    let lines = serde_json::json!({ "__REALTIME_TIMESTAMP": "1795550098951861", "SYSLOG_IDENTIFIER": "mfs-ha", "MESSAGE": message });
    FakeReply::from_fn(move |request| {
        let script = String::from_utf8_lossy(&request.stdin).into_owned();
        let mut text = String::new();
        for part in script.split("echo '@").skip(1) {
            // A probe may print a marker of its own.
            let Some((nonce, rest)) = part.split_once(" begin '") else { continue };
            let name = rest.lines().next().unwrap();
            let body = match name {
                "logs" => format!("clock 1795550100.5 +0000 2026\njournal\n{lines}\n\n@kernel\n\n@end 1795550100.75\n"),
                support::CONFIG_FILES_PROBE_NAME => {
                    use base64::Engine;
                    format!("/etc/mfs/mfsmaster.cfg {}\n", base64::engine::general_purpose::STANDARD.encode(&all))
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
    let (cluster, fake) = (cluster_with_all_secrets(), FakeConnector::new());
    let secrets: Vec<String> = cluster.secrets().iter().map(|s| s.expose().to_owned()).collect();
    assert!(secrets.len() >= 10, "{}", secrets.len());
    for node in &cluster.nodes {
        fake.host(&node.name).set_default_reply(reply_leaking_secrets(&secrets));
    }
    fake.host("node5").set_down(Some(RemoteError::Unreachable { node: "node5".into(), reason: "no route to host".into() }));
    let collected = collect_support_data(&cluster, Fleet::new(&cluster, &fake, 4), 0, 100);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("b.tar.gz");
    let contents = write_support_bundle(&path, "root", &Zoned::now(), &cluster, &collected).unwrap();
    let files = unpack_bundle(&path);
    let unknown = ["an old one", "older code", "oldpath", "u:p@", "unknown1", "unknown2", "pw99", "hook-path", "header-value-7"];
    for (name, text) in &files {
        for secret in secrets.iter().map(String::as_str).chain(unknown).chain(["sealed-1", "sealed-2"]) {
            let quoted = serde_json::to_string(secret).unwrap();
            let inner = quoted.trim_matches('"');
            assert!(!text.contains(secret) && !text.contains(inner), "{name} holds {secret:?}:\n{text}");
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
        assert!(files.contains_key(expected), "{expected} is missing: {:?}", files.keys().collect::<Vec<_>>());
    }
    assert!(!files.contains_key("root/nodes/node1/facts/files.txt"), "whole files, secrets and all");
    assert!(!files.keys().any(|f| f.starts_with("root/nodes/node5/")));
    let dead: Vec<_> = contents.missing.iter().filter(|m| m.node == "node5").collect();
    assert!(dead.len() == 1 && dead[0].item == "everything" && dead[0].reason.contains("no route to host"), "{dead:?}");
    assert!(contents.missing.iter().any(|m| m.node == "node1" && m.item == "facts"), "answers that make no sense are there, and told");
    // The structured files can be parsed, and the manifest matches the content.
    for name in ["root/status.json", "root/findings.json", "root/MANIFEST.json"] {
        serde_json::from_str::<serde_json::Value>(&files[name]).unwrap();
    }
    for line in files["root/nodes/node3/log.jsonl"].lines() {
        assert_eq!(serde_json::from_str::<serde_json::Value>(line).unwrap()["node"], "node3");
    }
    let inventory: serde_yaml::Value = serde_yaml::from_str(&files["root/inventory.yaml"]).unwrap();
    assert_eq!(inventory["name"], "reference");
    assert_eq!(inventory["notify"]["smtp"][0]["host"], "mail.example.com");
    for entry in &contents.files {
        assert_eq!(files[&format!("root/{}", entry.path)].len() as u64, entry.size, "{}", entry.path);
    }
}

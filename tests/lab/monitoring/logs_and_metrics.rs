//! Tests the observability commands: the merged and followed logs of all nodes, a support bundle
//! without secrets while a node is down, and the exporter's agreement with `status`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::{stream_lines, wait_for_exit};
use crate::monitoring::alerts::start_cluster_with_alerts;

const NODES: [&str; 5] = ["m1", "m2", "cs1", "cs2", "cl"];
const SECRETS: [&str; 6] = [
    "seeing-drbd-secret",
    "seeing-auth-code",
    "seeing-witness-secret",
    "seeing \"mail\" pass'word",
    "seeing-hook-path",
    "mail\" pass",
];
/// The exporter's address, which is on the host and not in the lab's network.
const EXPORTER_ADDRESS: &str = "127.0.0.1:19426";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_provisioned_cluster_starts", |w| {
        start_cluster_with_alerts(w);
        w.wait_until("m1", "/usr/local/sbin/mfs-ha check", 180);
    }),
    ("logs_of_a_keepalived_restart_are_in_time_order", |w| {
        let since = w.sh("m2", "date +@%s").trim().trim_start_matches('@').to_owned();
        let since = jiff::Timestamp::from_second(since.parse().unwrap()).unwrap().to_string();
        w.sh(
            "m2",
            "logger -t mfs-ha 'seeing: before'; systemctl restart keepalived; logger -t mfs-ha \
             'seeing: after'",
        );
        w.wait_until("m2", "systemctl is-active keepalived", 60);
        w.wait_until("m2", "journalctl -t mfs-ha | grep 'seeing: after'", 10);

        let ran = w.mfsctl(&["logs", "--since", &since, "--format", "json"], 120).assert_exit(0);
        let lines: Vec<serde_json::Value> =
            ran.stdout.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
        let times: Vec<&str> = lines.iter().map(|l| l["time"].as_str().unwrap()).collect();
        assert!(times.is_sorted(), "not in the order of time: {times:?}");

        let at = |node: &str, part: &str| {
            let fits = |l: &serde_json::Value| {
                l["node"] == node && l["message"].as_str().is_some_and(|m| m.contains(part))
            };
            lines
                .iter()
                .position(fits)
                .unwrap_or_else(|| panic!("nothing of {node} says {part:?}:\n{}", ran.stdout))
        };

        let before = at("m2", "seeing: before");
        let after = at("m2", "seeing: after");
        let stopped = lines
            .iter()
            .position(|l| l["node"] == "m2" && l["unit"] == "keepalived.service")
            .expect("keepalived's lines are there");
        assert!(
            before < stopped && before < after && stopped < after,
            "{before} {stopped} {after}"
        );

        // The text format names the node and shows only the matching lines.
        let text = w
            .mfsctl(&["logs", "m2", "--since", &since, "--unit", "ha", "--grep", "seeing:"], 120)
            .assert_exit(0);
        assert!(
            text.stdout.lines().count() == 2
                && text.stdout.lines().all(|l| l.contains(" m2 mfs-ha: seeing: ")),
            "{}",
            text.stdout
        );
    }),
    ("logs_include_kernel_drbd_messages_but_no_secret", |w| {
        w.sh("m2", "drbdadm disconnect mfs; sleep 1; drbdadm adjust mfs");
        w.wait_until("m2", "drbd | grep -q 'cs:Connected'", 60);
        let ran =
            w.mfsctl(&["logs", "masters", "--since", "5m", "--unit", "drbd"], 120).assert_exit(0);
        assert!(ran.stdout.contains(" kernel: ") && ran.stdout.contains("drbd"), "{}", ran.stdout);
        SECRETS
            .iter()
            .for_each(|secret| assert!(!ran.stdout.contains(secret), "{secret}:\n{}", ran.stdout));
    }),
    ("a_new_line_is_followed_within_seconds_and_nothing_is_left_behind", |w| {
        let mut follow =
            w.spawn_mfsctl(&w.inventory_arg(), &["logs", "masters", "cs1", "--follow"]);
        let lines = stream_lines(follow.stdout.take().unwrap());
        for node in ["m1", "cs1", "m2"] {
            w.wait_until(node, "pgrep -f 'journalctl.*--no-tai[l]'", 20);
        }
        for node in ["m1", "cs1", "m2"] {
            let begin = Instant::now();
            w.sh(
                node,
                &format!(
                    "logger -t {} 'seeing: new on {node}'",
                    if node == "cs1" { "mfschunkserver" } else { "mfs-ha" }
                ),
            );
            wait_for_line(&lines, &format!("seeing: new on {node}"), Duration::from_secs(20));
            assert!(begin.elapsed() < Duration::from_secs(20), "{node}: {:?}", begin.elapsed());
        }

        w.wait_until("m1", "pgrep -f 'journalctl.*--no-tai[l]'", 10);
        send_signal(&follow, "INT");
        wait_for_exit(follow, Duration::from_secs(20), &["logs", "--follow"]).assert_exit(0);
        for node in ["m1", "m2", "cs1"] {
            w.wait_until(node, "! pgrep -f 'journalctl.*--no-tai[l]'", 20);
        }
    }),
    ("the_exporters_values_are_those_of_the_status", |w| {
        let exporter = w.spawn_mfsctl(
            &w.inventory_arg(),
            &["exporter", "--listen", EXPORTER_ADDRESS, "--interval", "5"],
        );
        let begin = Instant::now();
        let page = loop {
            let page = http_get("/metrics");
            if page.contains("mfs_node_reachable{") {
                break page;
            }
            assert!(begin.elapsed() < Duration::from_secs(90), "nothing was gathered:\n{page}");
            thread::sleep(Duration::from_millis(500));
        };

        assert!(
            http_get("/healthz").starts_with("HTTP/1.1 200 ")
                && http_get("/").starts_with("HTTP/1.1 404 ")
        );

        let status =
            w.mfsctl(&["status", "--format", "json", "--exit-zero"], 120).assert_exit(0).json();
        let metrics = parse_metrics(&page);
        let value = |name: &str| *metrics.get(name).unwrap_or_else(|| panic!("no {name}:\n{page}"));
        for (at, node) in NODES.iter().enumerate() {
            assert_eq!(status["report"]["nodes"][at]["name"], *node);
            let reachable = f64::from(u8::from(status["report"]["nodes"][at]["reachable"] == true));
            assert_eq!(
                value(&format!("mfs_node_reachable{{cluster=\"seeing\",node=\"{node}\"}}")),
                reachable
            );
        }

        let told = &status["report"]["master"]["report"];
        assert_eq!(value("mfs_master_up{cluster=\"seeing\"}"), 1.0);
        assert_eq!(
            Some(value("mfs_space_total_bytes{cluster=\"seeing\"}")),
            told["info"]["total_space"].as_f64()
        );
        assert_eq!(
            value("mfs_cluster_healthy{cluster=\"seeing\"}"),
            f64::from(u8::from(status["healthy"] == true))
        );

        let connected = told["chunkservers"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|s| s["connected"] == true)
            .count();
        let shown = metrics
            .iter()
            .filter(|(name, v)| name.starts_with("mfs_chunkserver_connected{") && **v == 1.0)
            .count();
        assert_eq!(shown, connected);
        assert!(value("mfs_exporter_snapshot_age_seconds{cluster=\"seeing\"}") < 60.0);

        send_signal(&exporter, "TERM");
        wait_for_exit(exporter, Duration::from_secs(20), &["exporter"]).assert_exit(0);
        assert!(TcpStream::connect(EXPORTER_ADDRESS).is_err(), "it still listens");
    }),
    ("a_bundle_is_made_while_a_node_is_down_and_holds_no_secret", |w| {
        w.lab().cut_power("cs2").unwrap();
        let dir = w.state_dir().join("bundle");
        fs::create_dir_all(&dir).unwrap();
        let path = dir.join("b.tar.gz").display().to_string();
        let ran =
            w.mfsctl(&["support-bundle", "--to", &path, "--format", "json"], 300).assert_exit(0);
        let missing = ran.json()["missing"].clone();
        assert!(
            missing
                .as_array()
                .unwrap()
                .iter()
                .any(|m| m["node"] == "cs2" && m["what"] == "everything"),
            "{missing}"
        );

        let unpacked = Command::new("tar")
            .args(["-xzf", &path, "-C", &dir.display().to_string()])
            .status()
            .unwrap();
        assert!(unpacked.success());

        let mut files = BTreeMap::new();
        read_files_recursively(&dir, &mut files);
        for part in [
            "status.json",
            "inventory.yaml",
            "logs.txt",
            "MANIFEST.json",
            "m1/files/etc/mfs/mfsmaster.cfg",
            "m2/files/etc/drbd.d/mfs.res",
            "cl/fstab.txt",
        ] {
            assert!(
                files.keys().any(|f| f.ends_with(part)),
                "{part} is missing: {:?}",
                files.keys()
            );
        }

        for (name, text) in files.iter().filter(|(name, _)| !name.ends_with(".gz")) {
            SECRETS
                .iter()
                .for_each(|secret| assert!(!text.contains(secret), "{name} holds {secret}"));
        }

        w.mfsctl(&["support-bundle", "--to", &path], 60).assert_exit(2).assert_output(&["already"]);
        // The logs of the other nodes are still available too.
        let ran = w
            .mfsctl(&["logs", "--lines", "5"], 120)
            .assert_exit(4)
            .assert_output(&["cs2: not reached"]);
        assert!(
            NODES
                .iter()
                .filter(|n| **n != "cs2")
                .filter(|n| ran.stdout.contains(&format!(" {n} ")))
                .count()
                >= 3,
            "{}",
            ran.stdout
        );
        w.lab().boot("cs2").unwrap();
    }),
];

/// Sends the named signal to a child process.
fn send_signal(child: &Child, signal: &str) {
    assert!(
        Command::new("kill")
            .args([&format!("-{signal}"), &child.id().to_string()])
            .stdin(Stdio::null())
            .status()
            .unwrap()
            .success()
    );
}

/// Reads lines until one contains `part`. Panics after the timeout.
#[track_caller]
fn wait_for_line(lines: &Receiver<String>, part: &str, timeout: Duration) {
    let deadline = Instant::now() + timeout;
    let mut other_lines = Vec::new();
    while let Ok(line) = lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        if line.contains(part) {
            return;
        }
        other_lines.push(line);
    }
    panic!("no line says {part:?} within {timeout:?}: {other_lines:#?}");
}

/// Returns the exporter's whole HTTP response for `path`, or an empty string if it is not listening
/// yet.
fn http_get(path: &str) -> String {
    let mut text = String::new();
    if let Ok(mut stream) = TcpStream::connect(EXPORTER_ADDRESS) {
        let _ = stream.set_read_timeout(Some(Duration::from_secs(10)));
        let _ = stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes());
        let _ = stream.read_to_string(&mut text);
    }
    text
}

/// Parses the `mfs_` samples of a Prometheus page into a map from series to value.
fn parse_metrics(page: &str) -> BTreeMap<String, f64> {
    let samples = page.lines().filter(|l| l.starts_with("mfs_")).filter_map(|l| l.rsplit_once(' '));
    samples.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
}

/// Adds the text of every file below `dir` to `files`, by path.
fn read_files_recursively(dir: &std::path::Path, files: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(dir).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            read_files_recursively(&path, files);
        } else {
            files.insert(
                path.display().to_string(),
                String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned(),
            );
        }
    }
}

//! Causes faults of files and logins, and fixes each with the command that its finding prints.
//! Faults of daemons are tested in the lab. Start with [`apply_remedy`].

use std::fs;

use crate::docs::command;
use crate::nodes::node::{NamespaceCluster, combined_output, run_tool};

/// Runs `mfsctl status`, and returns the host and the remedy of the finding `id`, or `None` if it
/// is not reported.
fn find_reported_finding(cluster: &NamespaceCluster, id: &str) -> Option<(String, String)> {
    // The remedy for a changed host key ends with this flag.
    let output = cluster.run_mfsctl(&["status", "--accept-new-host-keys", "--format", "json"]);
    let status: serde_json::Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|e| panic!("{e}: {}", combined_output(&output)));
    let finding = status["findings"].as_array().unwrap().iter().find(|f| f["id"] == id)?;
    Some((
        finding["subject"].as_str().unwrap().to_owned(),
        finding["fix"].as_str().unwrap().to_owned(),
    ))
}

/// Runs the remedy command of the finding `id` verbatim, and asserts that the finding is gone
/// afterwards. `tests/docs/advice.rs` finds the calls of this function by its name.
#[track_caller]
fn apply_remedy(cluster: &NamespaceCluster, id: &str) {
    let (host, remedy) =
        find_reported_finding(cluster, id).unwrap_or_else(|| panic!("{id} is not told"));
    let command = command::extract_remedy_command(&remedy)
        .unwrap_or_else(|| panic!("{id}: no command in {remedy:?}"));
    let output = match command.starts_with("ssh-keygen ") {
        true => run_tool(&["sh", "-c", command]),
        false => cluster.run_on_node(
            cluster.nodes.iter().position(|n| n.name == host).unwrap(),
            &format!("{{ {command}; }} 2>&1"),
        ),
    };
    let remaining = find_reported_finding(cluster, id);
    assert!(remaining.is_none(), "{id} is still told after {command}: {output}\n{remaining:?}");
}

#[test]
fn remedies_fix_the_files_of_a_master() {
    let files = "mkdir -p /etc/mfs /data/drbd/mfs; echo 'AUTH_CODE = x' >/etc/mfs/mfsmaster.cfg; chmod 644 /etc/mfs/mfsmaster.cfg
echo half >/etc/mfs/.mfsctl.aB3xYz; printf 'MFSM NEW' | tee /data/drbd/mfs/metadata.mfs.empty >/data/drbd/mfs/metadata.mfs.back";
    let cluster = NamespaceCluster::boot(&[("", ""), (files, ""), ("", "")], "/dev/sdb");
    apply_remedy(&cluster, "secret-readable");
    apply_remedy(&cluster, "leftovers");
    apply_remedy(&cluster, "metadata-template");
    apply_remedy(&cluster, "stale-metadata");
    cluster.run_on_node(1, "echo notes >/data/drbd/notes");
    apply_remedy(&cluster, "mount-point-not-empty");

    // If the volume has been mounted meanwhile, the same command moves nothing.
    cluster.run_on_node(1, "echo notes >/data/drbd/notes");
    let (_, remedy) = find_reported_finding(&cluster, "mount-point-not-empty").unwrap();
    let late = format!(
        "mount -t tmpfs tmpfs /data/drbd; echo live >/data/drbd/metadata; {{ {}; }} 2>&1; cat \
         /data/drbd/metadata",
        command::extract_remedy_command(&remedy).unwrap()
    );
    assert!(cluster.run_on_node(1, &late).ends_with("live\n"));
}

#[test]
fn the_remedy_accepts_the_host_key_of_a_reinstalled_machine() {
    let cluster = NamespaceCluster::boot(&[("", ""); 3], "/dev/sdb");
    let read = |name: &str| fs::read_to_string(cluster.home.path().join(name)).unwrap();
    let key = read("host.pub");
    let old = read("client.pub");
    let known = format!("172.16.0.41 {key}172.16.0.42 {old}172.16.0.43 {old}");
    fs::write(cluster.home.path().join(".ssh/known_hosts"), known).unwrap();
    apply_remedy(&cluster, "master-unreachable");
    apply_remedy(&cluster, "node-unreachable");
}

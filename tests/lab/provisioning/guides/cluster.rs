//! Builds a guide's cluster, and acts as its operator. Start with [`build_cluster`].

use crate::harness::{LabWorld, MfsctlRun};
use crate::provisioning::convert::cluster::{
    ADDRESSES, CHUNKSERVERS, NODES, VIP, assert_is_pair, mfsctl, serving_master, wait_until_healthy,
};
use crate::provisioning::unmanaged::{
    adopted_inventory_path, install_packages, on_nodes_in_parallel, start_writer,
};

/// The guides' clusters have one client.
const NODE_COUNT: usize = 5;
/// Prints what a refusal must leave unchanged.
const PRINT_STATE: &str = "find /etc/mfs /etc/keepalived /etc/fstab /etc/hosts /etc/systemd/system \
                           -type f -exec sha256sum {} + 2>/dev/null | sort; ip -o -4 addr | cut -d ' ' \
                           -f 2-7; ls /var/lib/mfsctl/conversion /var/lib/mfsctl/before-adoption \
                           2>/dev/null; pgrep -x 'mfschunkserver|mfsmetalogger|mfsmount|ucarp'; \
                           pgrep -o -x mfsmaster; dpkg -l | wc -l";

/// A problem that the discovery lists as one to fix or to accept.
#[derive(Debug, PartialEq, Eq)]
pub struct ReportedBlocker {
    pub node: String,
    pub found: String,
    pub advice: String,
}

/// Builds the cluster of `guide` with m1 as its master, writes files, and starts a writer.
pub fn build_cluster(w: &mut LabWorld, guide: &str) {
    w.boot_lab_with(&["--suite", if guide == "readme" { "trixie" } else { "bookworm" }]);
    let w = &*w;
    let mover = if guide == "keepalived" { "keepalived" } else { "" };
    on_nodes_in_parallel(&NODES[..NODE_COUNT], |node| {
        let packages = match node {
            "m1" => format!("moosefs-master {mover}"),
            "m2" if ["readme", "debian"].contains(&guide) => String::new(),
            "m2" => format!("moosefs-metalogger {mover}"),
            "cl1" => "moosefs-client fuse3".to_owned(),
            _ => "moosefs-chunkserver".to_owned(),
        };
        install_packages(w, node, &packages);
    });

    let build = |node: &str, role: &str| {
        let line = format!("sh -s {guide} {role}");
        let (code, output) = w.try_sh_with_input(node, &line, include_bytes!("build.sh"), 240);
        assert_eq!(code, 0, "{node}: {line}: {output}");
    };
    build("m1", "master");
    build("m2", "spare");
    on_nodes_in_parallel(&CHUNKSERVERS, |node| build(node, "chunkserver"));
    wait_for_chunkservers(w, 2);
    build("cl1", "client");

    write_archive(w, "archive");
    start_writer(w, "cl1", "/mnt/mfs");
}

/// Waits until `count` chunkservers are connected to m1.
pub fn wait_for_chunkservers(w: &LabWorld, count: usize) {
    let connected = "$(ss -Htn state established '( sport = :9420 )' | wc -l)";
    w.wait_until("m1", &format!("[ {connected} = {count} ] && sleep 3"), 90);
}

/// Writes files to a new directory, and records their checksums.
pub fn write_archive(w: &LabWorld, directory: &str) {
    w.sh(
        "cl1",
        &format!(
            "mkdir /mnt/mfs/{directory} && cd /mnt/mfs/{directory} && for n in $(seq 8); do head -c \
             100k /dev/urandom >$n; done && sha256sum $PWD/* >>/root/archive.sha256"
        ),
    );
}

/// Writes a new inventory, and returns the blockers in the report.
pub fn discover(w: &LabWorld) -> Vec<ReportedBlocker> {
    let output = adopted_inventory_path(w);
    let _ = std::fs::remove_file(&output);
    let flags = ["--output", &output, "--masters", "m2", "--vip", VIP, "--format", "json"];
    let report = mfsctl(w, &[&["adopt"], &ADDRESSES[..NODE_COUNT], &flags].concat());

    let report = report.assert_exit(0).json();
    let remarks = report["remarks"].as_array().unwrap().iter();
    let blockers =
        remarks.filter(|remark| remark["weight"] == "stops" || remark["accept"].is_string());
    let to_blocker = |remark: &serde_json::Value| {
        let text = |key: &str| remark[key].as_str().unwrap_or_default().to_owned();
        ReportedBlocker { node: text("node"), found: text("found"), advice: text("then") }
    };
    blockers.map(to_blocker).collect()
}

/// Runs the last command in the advice, exactly as it is printed.
pub fn follow_advice(w: &LabWorld, blocker: &ReportedBlocker) {
    println!("  {}: {}\n    {}", blocker.node, blocker.found, blocker.advice);
    let (_, rest) = blocker.advice.rsplit_once("run `").expect("the advice has no command");
    let (command, _) = rest.split_once('`').unwrap();

    let (code, output) = w.try_sh(&blocker.node, command, 120);
    assert_eq!(code, 0, "{command}: {output}");
}

pub fn adopt(w: &LabWorld, flags: &[&str]) -> MfsctlRun {
    let run = mfsctl(w, &[&["adopt", "--yes"], flags].concat());
    println!("{}{}", run.stdout, run.stderr);
    run
}

/// Asserts that the adoption is refused for `reason`, and that no machine changes.
pub fn assert_refused_without_changes(w: &LabWorld, reason: &str) {
    let state = || Vec::from_iter(NODES[..NODE_COUNT].iter().map(|node| w.sh(node, PRINT_STATE)));
    let before = state();

    adopt(w, &[]).assert_exit(3).assert_output(&[reason]);
    assert_eq!(state(), before);
}

/// Cuts the power of the active master, waits until the client writes again, and boots that master.
pub fn assert_survives_power_cut(w: &LabWorld) {
    wait_until_healthy(w);
    let lost = serving_master(w);
    w.lab().cut_power(lost).unwrap();

    let written = w.sh("cl1", "sleep 1; cat /root/written");
    w.wait_until("cl1", &format!("[ $(cat /root/written) -gt $(({} + 5)) ]", written.trim()), 180);

    w.lab().boot(lost).unwrap();
    w.wait_for_config_trial(lost);
    wait_until_healthy(w);
}

/// Asserts that the cluster is a healthy pair with all files, and that no write has failed.
pub fn assert_nothing_is_lost(w: &LabWorld) {
    w.drop_page_cache("cl1");
    assert_is_pair(w);

    w.sh("cl1", "touch /root/stop; while pgrep -f '^sh -c n=0' >/dev/null; do sleep 1; done");
    w.sh("cl1", "[ ! -e /root/errors ] && seq $(cat /root/written) | cmp - /mnt/mfs/numbers");
    println!("  the longest write took {} cs", w.sh("cl1", "cat /root/longest").trim());
    w.sh("m1", "[ ! -e /var/lib/mfsctl/before-adoption ]");
}

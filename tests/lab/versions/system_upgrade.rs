//! Upgrades a cluster from Debian 12 to 13 with apt while a client writes. It follows
//! `docs/upgrade.md`, and runs a command only if that page prints it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use lab::{DebianSuite, LabDirs, PACKAGE_SERVER_PORT, overlay_path};
use serde_json::Value;

use crate::LabScenario;
use crate::chaos::client::{RecorderRun, install_recorder};
use crate::failover::group_commit::assert_group_commit_active;
use crate::harness::{LabWorld, MfsctlRun};
use crate::monitoring::doctor::active_master;
use crate::recovery::restore::{verify_files, wait_until_in_sync, write_files};

const PAGE: &str = include_str!("../../../docs/upgrade.md");
const VIP: &str = "172.16.31.47";
const NODES: [&str; 4] = ["m1", "m2", "cs", "cl"];
/// The port at the lab's gateway that serves the packages of Debian 13.
const UPGRADE_PORT: u16 = PACKAGE_SERVER_PORT + 1;
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1800;
/// The time that the cluster may take to settle after a step.
const SETTLE_TIME: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The findings that only say that the nodes have different versions.
const VERSION_FINDINGS: [&str; 2] = ["master-packages-differ", "chunkserver-newer"];

pub const SCENARIOS: &[LabScenario] = &[
    ("a_cluster_is_installed_from_debian_12", |w| {
        w.boot_lab();
        install_from_distribution(w);
        w.mfsctl(&["provision", "--yes", "--no-failover-test"], TIMEOUT_SECS).assert_exit(0);
        assert_eq!(active_master(w), "m1");

        install_recorder(w, &["cl"], VIP, &[]);
        write_files(w, "old");

        let backups = w.state_dir().join("backups");
        run_printed_with(w, "mfsctl backup-meta --to DIR", "DIR", backups.to_str().unwrap())
            .assert_exit(0);
    }),
    ("the_standby_is_upgraded", |w| {
        while_client_writes(w, "standby", || upgrade_server(w, "m2"));
    }),
    ("the_upgraded_standby_takes_over", |w| {
        wait_until_in_sync(w, 300);
        wait_for_findings(w, |findings| findings.iter().all(is_expected_during_upgrade));

        while_client_writes(w, "switchover", || {
            run_printed(w, "mfsctl switchover --accept same-versions", "--yes").assert_exit(0);
        });
        assert_eq!(active_master(w), "m2");
    }),
    ("the_other_master_is_upgraded", |w| {
        while_client_writes(w, "master", || upgrade_server(w, "m1"));
    }),
    ("the_chunkserver_is_upgraded", |w| {
        while_client_writes(w, "chunkserver", || upgrade_server(w, "cs"));
    }),
    ("the_client_is_upgraded", |w| {
        wait_until_safe_to_stop(w, "cl");
        while_client_writes(w, "client", || upgrade_packages(w, "cl"));
        w.lab().reboot("cl").unwrap();
        verify_files(w, "old");
    }),
    ("provision_completes_the_upgrade", |w| {
        w.edit_inventory("moosefs:\n", &format!("moosefs:\n  {}\n", printed("version: 4")));
        run_printed(w, "mfsctl provision", "--yes").assert_exit(0);

        w.wait_until_healthy(300);
        w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        assert_group_commit_active(w, "cl");
    }),
    ("the_other_master_can_serve", |w| {
        w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);

        assert_eq!(active_master(w), "m1");
        verify_files(w, "old");
    }),
];

/// Returns `text`, after asserting that the page prints it.
#[track_caller]
fn printed(text: &str) -> &str {
    assert!(PAGE.contains(text), "docs/upgrade.md does not print: {text}");
    text
}

/// Runs an mfsctl command of the page, followed by `options`.
#[track_caller]
fn run_printed(w: &LabWorld, command: &str, options: &str) -> MfsctlRun {
    printed(&format!("`{command}`"));
    let words = command.split(' ').skip(1).chain(options.split_whitespace());
    w.mfsctl(&Vec::from_iter(words), TIMEOUT_SECS)
}

/// Runs an mfsctl command of the page, with `value` in place of `placeholder`.
#[track_caller]
fn run_printed_with(w: &LabWorld, command: &str, placeholder: &str, value: &str) -> MfsctlRun {
    let command = printed(command).replace(placeholder, value);
    w.mfsctl(&Vec::from_iter(command.split(' ').skip(1)), TIMEOUT_SECS)
}

/// Runs `work`, and asserts that the client meanwhile sees no error and loses nothing.
fn while_client_writes(w: &LabWorld, name: &str, work: impl FnOnce()) {
    let client = RecorderRun::start(w, "cl", "cl", name.to_owned());
    work();
    assert!(client.wait_for_progress(Duration::from_secs(120)), "the client no longer writes");
    client.finish_and_assert_no_loss(name);
}

/// Makes the lab's repository the nodes' own package source, in place of the inventory's mirror.
fn install_from_distribution(w: &LabWorld) {
    let overlay = fs::read_to_string(overlay_path(&w.name)).unwrap();
    let (login, _) = overlay.split_once("repositories:").unwrap();
    let overlay = format!("{login}repositories: {{moosefs: distribution}}\n");
    fs::write(overlay_path(&w.name), overlay).unwrap();

    w.use_distribution_repository();
}

/// Replaces the apt sources of `node` with those of Debian 13.
fn switch_apt_sources(w: &LabWorld, node: &str) {
    let key = serve_debian_13(w).join("key.asc");
    let gateway = w.lab().spec().gateway;
    let script = format!(
        "cat >/etc/apt/trusted.gpg.d/trixie.asc && \
         echo 'deb http://{gateway}:{UPGRADE_PORT}/debian trixie main' >/etc/apt/sources.list"
    );

    let (code, output) = w.try_sh_with_input(node, &script, &fs::read(key).unwrap(), 60);
    assert_eq!(code, 0, "{node}: {output}");
}

/// Serves the packages of Debian 13 until the tests end, and returns the served directory.
fn serve_debian_13(w: &LabWorld) -> &'static Path {
    static REPOSITORY: OnceLock<PathBuf> = OnceLock::new();
    REPOSITORY.get_or_init(|| {
        let statuses = NODES.map(|node| w.sh(node, "cat /var/lib/dpkg/status"));
        let repository = lab::ensure_upgrade_repository(
            &LabDirs::from_env(),
            DebianSuite::Trixie,
            &statuses.each_ref().map(String::as_str),
            &lab::ignore_progress,
        )
        .unwrap();

        let listener = w.listen_at_gateway(UPGRADE_PORT);
        let root = repository.clone();
        thread::spawn(move || lab::serve_directory(&listener, &root).unwrap());
        repository
    })
}

/// Upgrades and reboots a node that has a chunkserver.
fn upgrade_server(w: &LabWorld, node: &str) {
    wait_until_safe_to_stop(w, node);
    run_printed_with(w, "mfsctl maintenance on NODE --for 2h", "NODE", node).assert_exit(0);

    upgrade_packages(w, node);
    w.lab().reboot(node).unwrap();

    wait_for_findings(w, |findings| has_connected_chunkserver(findings, node));
    run_printed_with(w, "mfsctl maintenance off NODE", "NODE", node).assert_exit(0);
}

/// Runs the page's apt commands on `node`, and asserts that it then has Debian 13 and MooseFS 4.
fn upgrade_packages(w: &LabWorld, node: &str) {
    switch_apt_sources(w, node);

    let commands = PAGE.lines().skip_while(|line| !line.trim().starts_with("keep="));
    let commands = Vec::from_iter(commands.take_while(|line| !line.is_empty())).join("\n");
    let begin = Instant::now();
    let (code, output) = w.try_sh(node, &commands, TIMEOUT_SECS);
    assert_eq!(code, 0, "{node}: {output}");
    println!("  {node}: apt took {:.0} s", begin.elapsed().as_secs_f64());

    w.sh(node, "grep -x VERSION_CODENAME=trixie /etc/os-release");
    let packages = w.sh(node, "dpkg-query -W 'moosefs-*'");
    assert!(packages.contains("\t4."), "{node}: {packages}");
    assert!(!packages.contains("\t3."), "{node}: {packages}");
}

fn wait_until_safe_to_stop(w: &LabWorld, node: &str) {
    let deadline = Instant::now() + SETTLE_TIME;
    loop {
        let run = run_printed_with(w, "mfsctl ok-to-stop NODE", "NODE", node);
        if run.code == Some(0) {
            return;
        }
        assert!(Instant::now() < deadline, "{}\n{}", run.stdout, run.stderr);
        thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until the findings of `status` meet `condition`.
#[track_caller]
fn wait_for_findings(w: &LabWorld, condition: impl Fn(&[Value]) -> bool) {
    let deadline = Instant::now() + SETTLE_TIME;
    loop {
        let status = run_printed(w, "mfsctl status", "--format json").json();
        if condition(status["findings"].as_array().unwrap()) {
            return;
        }
        assert!(Instant::now() < deadline, "{:#}", status["findings"]);
        thread::sleep(POLL_INTERVAL);
    }
}

fn has_connected_chunkserver(findings: &[Value], node: &str) -> bool {
    let mut of_node = findings.iter().filter(|finding| finding["subject"] == node);
    of_node.any(|finding| finding["rule"] == "chunkserver-connected" && finding["severity"] == "ok")
}

fn is_expected_during_upgrade(finding: &Value) -> bool {
    let is_problem = matches!(finding["severity"].as_str(), Some("warning" | "critical"));
    !is_problem || VERSION_FINDINGS.iter().any(|id| finding["id"] == *id)
}

//! Tests compatibility with earlier releases. Such a release provisions a cluster, and the current
//! mfsctl takes it over while a client writes. The group's variant is the commit of that release.

pub mod durable_writes;
pub mod firewalls;
pub mod running_services;

use std::path::{Path, PathBuf};
use std::process::Command;

use mfsctl::inventory::model::NodeRole;

use crate::LabScenario;
use crate::chaos::client::{self, RecorderRun};
use crate::chaos::memory_commit::{enable_memory_commit, wait_for_state};
use crate::failover::switchover::serving_master;
use crate::harness::LabWorld;
use crate::monitoring::doctor::wait_until_finding_is_gone;

/// The commit of the first release, which wrote format version 1 of all stored data.
const FIRST_RELEASE: &str = "4ddd1b8";
/// The releases whose HA agent consists of shell scripts instead of the node program.
const SHELL_AGENT_RELEASES: [&str; 2] = [FIRST_RELEASE, "83ec65d4"];
const VIP: &str = "172.16.1.47";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1200;
/// The archive on both masters that keeps the release's HA agent and the units that run it.
const SAVED_SCRIPTS_ARCHIVE: &str = "/root/released.tar";
const NODE_PROGRAM: &str = "/usr/local/lib/mfs-ha/program";
/// The longest that a client operation may take during the update. Any failover would take longer.
const MAX_STALL_SECS: f64 = 4.5;
/// The same for an update that restarts the chunkservers, as its plan announces.
const MAX_STALL_WITH_RESTARTS_SECS: f64 = 10.0;

/// The consent that an update needs, because an omitted `exports` admitted every address.
const CLOSE_EXPORTS: &[&str] = &["--accept", "narrower-exports"];

pub const SCENARIOS: &[LabScenario] = &[
    ("earlier_release_provisions_the_cluster", |w| {
        let earlier = build_earlier_release(w);
        let today = std::mem::replace(&mut w.program, earlier);
        w.boot_lab();
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["backup-meta", "--to", backup_dir(w).to_str().unwrap()], 300).assert_exit(0);
        w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        w.program = today;
        for node in ["m1", "m2"] {
            let program = if has_node_program(w.variant) { NODE_PROGRAM } else { "" };
            w.sh(
                node,
                &format!(
                    "tar -cPf {SAVED_SCRIPTS_ARCHIVE} /usr/local/sbin/mfs-ha {program} \
                     /etc/systemd/system/mfs-ha*.service"
                ),
            );
        }
    }),
    ("current_commands_work_before_any_provision", |w| {
        w.mfsctl(&["status", "--format", "json"], 120)
            .assert_exit(1)
            .assert_output(&["scripts-old"]);
        let serves = serving_master(w);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        assert_ne!(serving_master(w), serves);
        w.mfsctl(&["restore-meta", "--list"], 200).assert_exit(0);
        w.mfsctl(&["stop", "--yes"], 500).assert_exit(0);
        w.mfsctl(&["start", "--yes"], 500).assert_exit(0);
    }),
    ("current_provision_updates_the_cluster_without_an_outage", |w| {
        // mfsmaster clears a hash table of 128 MiB each for its first file and its first chunk.
        // That takes seconds on the lab, and would count as a stall during the update.
        w.sh("cl", "dd if=/etc/hostname of=/mnt/mfs/first conv=fsync status=none");
        client::install_recorder(w, &["cl"], VIP, &["m1", "m2"]);
        assert_provision_without_outage(w, CLOSE_EXPORTS);
    }),
    ("earlier_release_reinstalls_its_scripts_without_an_outage", |w| {
        keep_mount_options(w);
        w.sh("cl", "mkdir /mnt/mfs/saved && echo kept >/mnt/mfs/saved/file");
        w.mfsctl(&["snapshot", "create", "/saved"], 120).assert_exit(0);
        lift_snapshot_protection(w);
        remove_port_filter(w);
        let earlier = build_earlier_release(w);
        let today = std::mem::replace(&mut w.program, earlier);
        assert_provision_without_outage(
            w,
            if w.variant == FIRST_RELEASE { &[] } else { &["--accept-older"] },
        );
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        w.sh("cl", "mfsrmsnapshot /mnt/mfs/.snapshots/saved-* && rmdir /mnt/mfs/.snapshots");
        w.program = today;
    }),
    // The earlier release's HA agent is still running, while DRBD and keepalived already call the
    // current node program.
    ("partial_update_survives_the_loss_of_the_active_master", |w| {
        w.mfsctl(&["provision", "--yes", "--only", "witnesses,takeover"], TIMEOUT_SECS)
            .assert_exit(0);
        let serves = serving_master(w);
        let other = if serves == "m1" { "m2" } else { "m1" };
        let runs_earlier_agent = if has_node_program(w.variant) {
            format!(
                "! cmp -s {NODE_PROGRAM} /proc/$(systemctl show -p MainPID --value mfs-ha)/exe && \
                 systemctl is-active mfs-ha"
            )
        } else {
            "pgrep -f 'sbin/mfs-ha [a]gent'".to_owned()
        };

        w.sh(
            other,
            &format!("grep -q '^exec .*/program' /usr/local/sbin/mfs-ha && {runs_earlier_agent}"),
        );
        w.wait_until(other, "mfs-ha check", 120);
        w.lab().cut_power(&serves).unwrap();
        w.wait_until(other, "mfs-ha await serving 5", 120);
        w.lab().boot(&serves).unwrap();
        w.wait_until(other, "drbd | grep -q 'cs:Connected .*ds:UpToDate/UpToDate'", 300);
        assert_provision_without_outage(w, CLOSE_EXPORTS);
    }),
    ("data_of_the_earlier_release_is_read_and_switchover_works", |w| {
        assert_only_expected_findings(w);
        w.mfsctl(&["history"], 60).assert_exit(0).assert_output(&["provision", "backup-meta"]);
        w.mfsctl(&["restore-meta", "--list", "--backups", backup_dir(w).to_str().unwrap()], 200)
            .assert_exit(0);

        let serves = serving_master(w);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        assert_ne!(serving_master(w), serves);
        wait_until_finding_is_gone(w, "group-commit-off", 60);
    }),
    // This is the state in the middle of `provision`.
    ("the_service_moves_between_masters_of_both_versions", |w| {
        let serves = serving_master(w);
        let other = if serves == "m1" { "m2" } else { "m1" };
        w.sh(
            other,
            &format!(
                "tar -xPf {SAVED_SCRIPTS_ARCHIVE} && systemctl daemon-reload && systemctl restart \
                 mfs-ha-agent mfs-ha"
            ),
        );
        for _ in 0..2 {
            w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        }
        assert_eq!(serving_master(w), serves);
        w.mfsctl(&["provision", "--yes"], 400).assert_exit(0);
    }),
];

/// Turns memory commit on in a cluster of 1.0.0, and downgrades that during a session.
pub const MEMORY_COMMIT_SCENARIOS: &[LabScenario] = &[
    SCENARIOS[0],
    ("memory_commit_waits_for_the_next_switchover", |w| {
        w.sh("cl", "dd if=/etc/hostname of=/mnt/mfs/first conv=fsync status=none");
        client::install_recorder(w, &["cl"], VIP, &[]);
        enable_memory_commit(w);

        assert_provision_without_outage(w, CLOSE_EXPORTS);
        wait_for_state(w, &serving_master(w), "restart-pending");
        w.mfsctl(&["status"], 120).assert_output(&["memory-commit-off", "next switchover"]);

        w.mfsctl(&["switchover", "--yes"], 400).assert_exit(0);
        wait_for_state(w, &serving_master(w), "active");
    }),
    ("a_downgrade_closes_the_session", |w| {
        w.edit_inventory("durability: memory, ", "");
        keep_mount_options(w);
        w.program = build_earlier_release(w);

        assert_provision_without_outage(w, &["--accept-older"]);

        w.wait_until(&serving_master(w), "test ! -e /data/drbd/.mfs-ha/memory-session", 15);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
    }),
];

/// Writes the mount's default options into the inventory, as the manual says for a downgrade.
fn keep_mount_options(w: &LabWorld) {
    let options =
        "options: [mfsioretries=1000000000, mfserroronnospace, mfserroronlostchunk, nosuid, nodev]";
    assert!(include_str!("../../../docs/install.md").contains(options));
    w.edit_inventory("mounts: [/mnt/mfs]", &format!("mounts: [{{path: /mnt/mfs, {options}}}]"));
}

/// Removes the port filter, as the manual says for a downgrade.
fn remove_port_filter(w: &LabWorld) {
    let provision = ["provision", "--yes", "--only", "firewall"];
    w.mfsctl_with_inventory_edit("name: small", "name: small\nfirewall: no", &provision, 120)
        .assert_exit(0);
}

/// Makes the snapshots writable, as the manual says for a downgrade.
fn lift_snapshot_protection(w: &LabWorld) {
    let command = "eattr delete immutable /.snapshots --recursive";
    assert!(include_str!("../../../docs/install.md").contains(command));
    w.mfsctl(&Vec::from_iter(command.split(' ')), 120).assert_exit(0);
}

/// Runs `provision` while a client writes. Asserts that the client is not disturbed, that the
/// service does not move, and that a second run has nothing to do.
fn assert_provision_without_outage(w: &mut LabWorld, extra_args: &[&str]) {
    let active = serving_master(w);
    let chunkserver_pids = list_chunkserver_pids(w);
    let client = RecorderRun::start(
        w,
        "cl",
        "cl",
        format!("released-{}", jiff::Timestamp::now().as_second()),
    );
    let run =
        w.mfsctl(&[&["provision", "--yes"], extra_args].concat(), TIMEOUT_SECS).assert_exit(0);
    println!("  {:.0} s", run.elapsed.as_secs_f64());
    let stall = client.finish_and_assert_no_loss("provision");

    let has_restarted = list_chunkserver_pids(w) != chunkserver_pids;
    assert!(!has_restarted || chunkserver_pids.len() > 1, "the only chunkserver was restarted");
    let limit = if has_restarted { MAX_STALL_WITH_RESTARTS_SECS } else { MAX_STALL_SECS };
    assert!(stall < limit, "an operation took {stall:.1} s");
    assert_eq!(serving_master(w), active, "nobody asked for a move");
    w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
}

/// Asserts that `status` reports only what follows from the inventory.
fn assert_only_expected_findings(w: &LabWorld) {
    let status = w.mfsctl(&["status"], 120).assert_output(&["missing 0"]);
    let mut notices = vec!["security-fixes-missing"];
    // This lasts until the next switchover, if the earlier HA agent has started mfsmaster.
    if status.stdout.contains("group-commit-off") {
        notices.push("group-commit-off");
    }

    if list_chunkservers(w).len() > 1 {
        let summary = format!("({})", ["1 notice", "2 notices"][notices.len() - 1]);
        status.assert_exit(0).assert_output(&notices).assert_output(&[&summary]);
    } else {
        // A single chunkserver cannot hold two copies, and may not restart to load the library.
        notices.push("witnesses-few");
        let summary = format!("(2 warnings, {} notices)", notices.len());
        status.assert_exit(1).assert_output(&notices).assert_output(&[&summary, "sync-writes-off"]);
    }
}

fn list_chunkservers(w: &LabWorld) -> Vec<String> {
    let cluster = w.load_cluster();
    cluster.nodes_with_role(NodeRole::Chunkserver).map(|node| node.name.clone()).collect()
}

fn list_chunkserver_pids(w: &LabWorld) -> Vec<String> {
    list_chunkservers(w).iter().map(|node| w.sh(node, "pgrep -x mfschunkserver")).collect()
}

fn has_node_program(release: &str) -> bool {
    !SHELL_AGENT_RELEASES.contains(&release)
}

fn backup_dir(w: &LabWorld) -> PathBuf {
    w.state_dir().join("shelf")
}

/// Installs the group's release from the project's git history unless it is installed already, and
/// returns the executable.
fn build_earlier_release(w: &LabWorld) -> PathBuf {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = checkout.join("target/releases").join(w.variant);
    let program = root.join("bin/mfsctl");
    if program.exists() {
        return program;
    }

    let mut install = Command::new(checkout.join("scripts/install-from-git"));
    install.arg(&root).args(["--rev", w.variant]);
    install.env("RUSTC", checkout.join("scripts/rustc-cap-lints"));
    assert!(
        install.status().unwrap().success(),
        "{} does not build: is this a clone with its whole history?",
        w.variant
    );
    program
}

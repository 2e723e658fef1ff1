//! The steps of `make test-hosts` after the inspection, [`STEPS`]. They are built from the lab's
//! scenarios, and are judged by the same rules.

use std::time::{Duration, Instant};

use mfsctl::inventory::model::{MooseFsSource, NodeRole};

use super::inspection::inspect_machine;
use crate::chaos::runner::ChaosRunner;
use crate::chaos::scenarios::find_fault;
use crate::chaos::{assert_runner_loses_nothing, env_number};
use crate::harness::LabWorld;
use crate::harness::remote_hosts::{PRINT_BOOT_ID, RemoteHosts};
use crate::provisioning::cluster_removal::assert_services_removed;
use crate::recovery::restore::{
    RESTORE_TIMEOUT_SECS, create_backup, start_recorder, verify_files, wait_until_in_sync,
    write_files,
};

/// A step panics if it fails. Otherwise it returns a note for the report, which must contain no
/// host name or address.
pub type Step = fn(&LabWorld) -> String;

pub const STEPS: &[(&str, Step)] = &[
    ("inventory init", write_inventory),
    ("provision", provision),
    ("mount and write", mount_and_write),
    ("switchover", switch_over),
    ("hard reset of the active master", reset_active_master),
    ("reboot of each machine", reboot_each_machine),
    ("backup and restore", back_up_and_restore),
    ("remove-cluster", remove_cluster),
];

/// The time for a command that installs packages, syncs a large disk or waits for reboots.
const LONG_TIMEOUT_SECS: u64 = 2 * 3600;
/// mfsmaster replicates no chunk in its first five minutes, and then needs as long for its scan.
const HEALTHY_TIMEOUT_SECS: u64 = 720;
/// The number of writers that create, rename and delete files during the hard reset, unless `LOAD`
/// is set.
const DEFAULT_LOAD_WRITERS: u64 = 4;
/// The set of files that is written first, and must survive all steps.
const FIRST_FILES: &str = "first";

const INSTALL_CLIENT: &str = "if command -v apt-get >/dev/null; then
  DEBIAN_FRONTEND=noninteractive apt-get -q -y -o DPkg::Lock::Timeout=300 install moosefs-client fuse3
else
  yum -y install moosefs-client fuse
fi";
const PRINT_VERSIONS: &str = r#"set -e
moosefs=$(mfsmaster -v | grep -Eo -m 1 '[0-9]+\.[0-9]+\.[0-9]+' | head -n 1)
drbd=$(awk '$1 == "version:" { print $2 }' /proc/drbd)
keepalived=$(keepalived -v 2>&1 | sed -n 's/^Keepalived v\([0-9.]*\).*/\1/p')
echo "MooseFS $moosefs, DRBD $drbd, keepalived $keepalived""#;
/// Removes what the test itself has put on a machine, and the scheduled backups of its cluster.
const REMOVE_TEST_FILES: &str = "rm -rf /usr/local/bin/recorder /root/chaos-*.log* \
                                 /root/reboot.log* /root/sums.first /var/backups/mfs";

pub fn remote_hosts(world: &LabWorld) -> &RemoteHosts {
    world.remote_hosts.as_ref().expect("the machines are not a lab")
}

/// Writes the inventory, which no later step changes.
fn write_inventory(w: &LabWorld) -> String {
    let hosts = remote_hosts(w);
    let mut args = vec!["inventory", "init", "--vip", &hosts.vip];
    args.extend(hosts.nodes().into_iter().map(|node| hosts.destination(node)));
    if hosts.has_separate_client() {
        args.extend(["--clients", hosts.destination("cl")]);
    }
    w.mfsctl(&args, 600).assert_exit(0);

    let cluster = w.load_cluster();
    for (node, master) in ["m1", "m2"].into_iter().zip(cluster.masters()) {
        assert_eq!(w.sh(node, "uname -n").trim(), master.name, "{node} is not a master");
    }
    let count = |role| cluster.nodes_with_role(role).count();
    let source = match cluster.repositories.moosefs {
        MooseFsSource::Official => "official",
        MooseFsSource::Distribution => "distribution",
        MooseFsSource::Mirror(_) => "mirror",
    };
    format!(
        "chunkservers: {}, clients: {}, packages: {source}",
        count(NodeRole::Chunkserver),
        count(NodeRole::Client)
    )
}

fn provision(w: &LabWorld) -> String {
    w.mfsctl(&["provision", "--yes"], LONG_TIMEOUT_SECS).assert_exit(0);
    wait_until_in_sync(w, LONG_TIMEOUT_SECS);
    w.wait_until_healthy(HEALTHY_TIMEOUT_SECS);
    w.mfsctl(&["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();

    w.sh("m1", PRINT_VERSIONS).trim().to_owned()
}

/// Writes the first files. The inventory of three machines has no client, so the third one mounts
/// the file system as the manual describes for a machine outside the inventory.
fn mount_and_write(w: &LabWorld) -> String {
    let hosts = remote_hosts(w);
    if !hosts.has_separate_client() {
        let (code, output) = w.try_sh("cl", INSTALL_CLIENT, 1800);
        assert_eq!(code, 0, "the client cannot be installed: {output}");

        let vip = w.load_cluster().vip.address;
        let entry = format!("mfsmount /mnt/mfs fuse rw,_netdev,mfsmaster={vip} 0 0");
        w.sh("cl", &format!("echo '{entry}' >>/etc/fstab && mkdir -p /mnt/mfs && mount /mnt/mfs"));
    }

    w.sh("cl", "mountpoint /mnt/mfs");
    write_files(w, FIRST_FILES);
    verify_files(w, FIRST_FILES);

    let mounted_by = if hosts.has_separate_client() { "provision" } else { "hand, on cs" };
    format!("mounted by {mounted_by}")
}

fn switch_over(w: &LabWorld) -> String {
    inject_fault(w, "planned-switchover", 0)
}

fn reset_active_master(w: &LabWorld) -> String {
    let load_writers = env_number("LOAD", DEFAULT_LOAD_WRITERS);
    format!("load writers: {load_writers}; {}", inject_fault(w, "active-power-cut", load_writers))
}

/// Injects one of the lab's faults while the recorder writes.
fn inject_fault(w: &LabWorld, fault: &str, load_writers: u64) -> String {
    let mut runner = ChaosRunner::new(w);
    runner.load_writers = load_writers;
    let outcome = assert_runner_loses_nothing(&runner, &[find_fault(fault)]).remove(0);

    format!(
        "outage {:.1} s, {} of {} acknowledged writes lost",
        outcome.outage_secs, outcome.lost, outcome.records
    )
}

/// Reboots the other machines while the client writes, and then the client's machine.
fn reboot_each_machine(w: &LabWorld) -> String {
    let nodes = w.nodes();
    let old_boot_ids: Vec<String> = nodes.iter().map(|node| w.sh(node, PRINT_BOOT_ID)).collect();
    let names: Vec<String> = nodes.iter().map(|node| w.inventory_name(node)).collect();
    let (client_machine, others) = names.split_last().unwrap();

    let recorder = start_recorder(w, "reboot");
    w.mfsctl(&["reboot", "--yes", &others.join(",")], LONG_TIMEOUT_SECS).assert_exit(0);
    let longest_secs = recorder.finish_and_assert_no_loss("reboot");
    w.mfsctl(&["reboot", "--yes", client_machine], LONG_TIMEOUT_SECS).assert_exit(0);

    for (node, old_boot_id) in nodes.iter().zip(old_boot_ids) {
        assert_ne!(w.sh(node, PRINT_BOOT_ID), old_boot_id, "{node} has not rebooted");
    }
    verify_files(w, FIRST_FILES);
    w.wait_until_healthy(HEALTHY_TIMEOUT_SECS);

    format!("longest client operation {longest_secs:.1} s, no write lost")
}

/// Makes and verifies a backup, and returns the cluster to it as the manual describes.
fn back_up_and_restore(w: &LabWorld) -> String {
    let backup = create_backup(w);
    let backup = backup.to_str().unwrap();
    w.mfsctl(&["backup-meta", "--verify", backup], RESTORE_TIMEOUT_SECS).assert_exit(0);
    w.sh("cl", &format!("mv /mnt/mfs/{FIRST_FILES} /mnt/mfs/renamed && umount /mnt/mfs"));

    let restore = ["restore-meta", "--from", backup];
    let dry_run = [&restore[..], &["--dry-run", "--format", "json"]].concat();
    let plan = w.mfsctl(&dry_run, RESTORE_TIMEOUT_SECS).assert_exit(0).json();
    let version = plan["choice"]["restores_to"].to_string();
    let confirmed = [&restore[..], &["--yes", "--accept-rollback-to", &version]].concat();
    w.mfsctl(&confirmed, RESTORE_TIMEOUT_SECS).assert_exit(0);

    w.wait_until("cl", "mountpoint -q /mnt/mfs || mount /mnt/mfs", 120);
    verify_files(w, FIRST_FILES);
    w.sh("cl", "[ ! -e /mnt/mfs/renamed ]");
    w.wait_until_healthy(HEALTHY_TIMEOUT_SECS);

    "the files are back as they were at the backup".to_owned()
}

/// Removes the cluster with its data. The machines must then be fit for another run.
fn remove_cluster(w: &LabWorld) -> String {
    let hosts = remote_hosts(w);
    if !hosts.has_separate_client() {
        let remove_entry = r"sed -i '\|^mfsmount /mnt/mfs |d' /etc/fstab";
        w.sh("cl", &format!("umount /mnt/mfs && {remove_entry} && systemctl daemon-reload"));
    }

    let name = w.load_cluster().name;
    let remove =
        || w.mfsctl(&["remove-cluster", "--yes", "--delete-data", &name], LONG_TIMEOUT_SECS);
    // The removal is refused for as long as the master remembers the mount.
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut run = remove();
    while run.code == Some(3) && Instant::now() < deadline {
        run = remove();
    }
    run.assert_exit(0);

    for node in hosts.nodes() {
        assert_services_removed(w, node);
        w.sh(node, REMOVE_TEST_FILES);
        let obstacles = inspect_machine(hosts, node).unwrap().obstacles;
        assert!(obstacles.is_empty(), "{node} after the removal: {}", obstacles.join("; "));
    }
    "no service and no data are left".to_owned()
}

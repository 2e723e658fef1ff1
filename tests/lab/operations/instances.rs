//! Tests machines with several chunkservers in a storage network, from bare servers to an upgrade.

use std::collections::BTreeSet;

use crate::LabScenario;
use crate::failover::three_machines::{assert_survives_power_cut, write_files};
use crate::harness::LabWorld;

const MASTERS: [&str; 2] = ["m1", "m2"];
const MACHINES: [&str; 2] = ["cs1", "cs2"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 900;
const LIST_CHUNKSERVERS: &str = "mfscli -n -H 172.16.12.47 -SCS -s '|'";

pub const SCENARIOS: &[LabScenario] = &[
    ("every_chunkserver_serves_in_the_storage_network", |w| {
        MASTERS.iter().for_each(|master| w.wait_for_config_trial(master));
        w.mfsctl(&["provision", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["status", "-v"], 120)
            .assert_exit(0)
            .assert_output(&["cs1@ssd", "cs2@hdd", "cs2@ssd"]);
        w.mfsctl(&["status", "cs1"], 120).assert_exit(0).assert_output(&["cs1@ssd"]);
        w.assert_files_are_declared();

        let listed = w.sh("m1", LIST_CHUNKSERVERS);
        for endpoint in ["43|9422", "43|9522", "44|9422", "44|9522"] {
            assert!(listed.contains(&format!("172.17.12.{endpoint}")), "{listed}");
        }
        w.sh("cs2", "! systemctl -q is-enabled moosefs-chunkserver");
    }),
    ("replicas_are_on_different_machines", |w| {
        write_files(w, "first");

        let [first, second] = MACHINES.map(|machine| list_chunks(w, machine));
        assert_eq!((BTreeSet::from_iter(&first).len(), &first), (first.len(), &second));
        assert!(first.len() >= 10);
        w.mfsctl(&["ok-to-stop", "cs1"], 120).assert_exit(0);
        w.mfsctl(&["ok-to-stop", "cs1", "cs2"], 120).assert_exit(3);
    }),
    ("unusual_mounts_return_after_a_reboot", |w| {
        w.lab().cut_power("cl").unwrap();
        w.lab().boot("cl").unwrap();

        w.wait_until("cl", "mountpoint -q /mnt/数据 && [ -d /mnt/trash/trash ]", 120);
        w.wait_until("cl", "echo text >/mnt/数据/file && grep -x text /mnt/mfs/données/file", 60);
        w.sh("m1", "! journalctl -q -u moosefs-master | grep -E 'mfs(topology|exports): '");
        w.wait_until_healthy(120);
    }),
    ("a_machine_with_two_replicas_of_a_chunk_may_not_stop", |w| {
        let copy = "'/mnt/fast ssd'/00/chunk_00000000000000FF_00000001.mfs /mnt/mfs1/00/chunk_00000000000000FF_00000001.mfs";
        w.sh("cs1", &format!("touch {copy}"));
        w.mfsctl(&["ok-to-stop", "cs1"], 120)
            .assert_exit(3)
            .assert_output(&["1 chunk is on several chunkservers of cs1"]);
        w.sh("cs1", &format!("rm {copy}"));
    }),
    ("maintenance_covers_the_whole_machine", |w| {
        let count = || w.sh("m1", LIST_CHUNKSERVERS).matches("maintenance_on").count();

        w.mfsctl(&["maintenance", "on", "cs1"], 180).assert_exit(0);
        assert_eq!(count(), 2);
        w.mfsctl(&["maintenance", "off", "cs1"], 180).assert_exit(0);
        assert_eq!(count(), 0);
    }),
    ("a_stopped_instance_is_reported_and_started", |w| {
        w.sh("cs1", "systemctl stop moosefs-chunkserver@ssd");
        let status = w.mfsctl(&["status"], 120).assert_output(&["ssd: "]);
        assert_ne!(status.code, Some(0));

        w.mfsctl(&["start", "cs1", "--yes"], 300).assert_exit(0);
        w.wait_until_healthy(300);
    }),
    ("the_cluster_survives_a_power_cut_of_the_active_master", |w| {
        assert_survives_power_cut(w, "m1", "m2");
    }),
    ("a_machine_is_rebooted_as_a_whole", |w| {
        w.mfsctl(&["reboot", "cs2", "--yes"], TIMEOUT_SECS).assert_exit(0);

        assert_eq!(w.sh("cs2", "pgrep -cx mfschunkserver").trim(), "2");
        w.wait_until_healthy(300);
        assert_cluster_is_whole(w, 4);
    }),
];

pub const CHANGE_SCENARIOS: &[LabScenario] = &[
    ("every_instance_is_upgraded", |w| {
        write_files(w, "before-upgrade");
        set_components(w, "main next");

        w.mfsctl(&["upgrade", "all", "--yes"], 1500).assert_exit(0);

        for machine in MACHINES {
            let programs = w.sh(
                machine,
                "for pid in $(pidof mfschunkserver); do readlink /proc/$pid/exe; done",
            );
            assert_eq!(programs, "/usr/sbin/mfschunkserver\n".repeat(2));
            w.sh(machine, "dpkg-query -W moosefs-chunkserver | grep 3.0.118");
        }
        w.mfsctl(&["upgrade", "all", "--yes"], 400).assert_exit(0).assert_nothing_to_do();

        set_components(w, "main");
        assert_cluster_is_whole(w, 4);
    }),
    ("an_instance_with_chunks_cannot_be_dropped_from_the_inventory", |w| {
        w.edit_inventory("43, roles: [chunkserver]", "43, instances: {}, roles: [chunkserver]");
        let run =
            w.mfsctl(&["provision", "--yes"], 300).assert_output(&["stop using /mnt/fast ssd"]);
        w.edit_inventory(" instances: {},", "");

        assert_ne!(run.code, Some(0));
        w.sh("cs1", "systemctl -q is-active moosefs-chunkserver@ssd");
    }),
    ("removing_its_last_disk_retires_an_instance", |w| {
        w.mfsctl(&["disk", "remove", "cs1", "/mnt/fast ssd", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.edit_inventory("43, roles: [chunkserver]", "43, instances: {}, roles: [chunkserver]");

        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        w.sh(
            "cs1",
            "[ $(pgrep -cx mfschunkserver) = 1 ] && [ ! -e /etc/mfs/ssd/mfschunkserver.cfg ]",
        );
        assert!(!w.sh("m1", LIST_CHUNKSERVERS).contains("172.17.12.43|9522"));
        assert_cluster_is_whole(w, 3);
    }),
];

/// Selects components of the lab's repository on every node. The inventory has only `main`.
fn set_components(w: &LabWorld, components: &str) {
    let list = "/etc/apt/sources.list.d/mfsctl-moosefs.list";
    for node in ["m1", "m2", "cs1", "cs2", "cl"] {
        w.sh(node, &format!("sed -i -E 's/ main( next)?$/ {components}/' {list}"));
    }
}

/// Returns the sorted names of all chunk files of a machine.
fn list_chunks(w: &LabWorld, machine: &str) -> Vec<String> {
    let names = w.sh(machine, "find /mnt -name 'chunk_*.mfs' -printf '%f\\n' | sort");
    names.lines().map(str::to_owned).collect()
}

/// Asserts that the cluster has all files and `count` chunkservers, and matches its inventory.
///
/// `status` warns after an upgrade, because the lab's next release has the old programs.
fn assert_cluster_is_whole(w: &LabWorld, count: usize) {
    let chunkservers = format!("Chunkservers:   {count} of {count} connected");
    w.mfsctl(&["status"], 120).assert_output(&[&chunkservers, "missing 0 · endangered 0"]);

    let other_problems = || {
        let status = w.mfsctl(&["status", "--format", "json"], 120).json();
        let mut findings = status["findings"].as_array().unwrap().clone();
        findings.retain(|finding| {
            matches!(finding["severity"].as_str(), Some("warning" | "critical"))
                && finding["id"] != "old-process"
        });
        findings
    };
    let is_healthy = (0..60).any(|_| other_problems().is_empty());
    assert!(is_healthy, "{:#?}", other_problems());

    w.drop_page_cache("cl");
    w.sh("cl", "sha256sum -c --quiet /root/checksums");
    MASTERS.iter().for_each(|master| w.wait_for_config_trial(master));
    w.mfsctl(&["provision", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
}

//! Builds a cluster with a single master, and checks what mfsctl has made of it. Start with
//! [`build_single_master_cluster`].

use std::time::{Duration, Instant};

use super::ledger::CLIENTS;
use crate::harness::{LabWorld, MfsctlRun};
use crate::provisioning::unmanaged::{
    adopted_inventory_path, install_packages, on_nodes_in_parallel, run_as_operator,
};

pub const MASTERS: [&str; 2] = ["m1", "m2"];
pub const CHUNKSERVERS: [&str; 2] = ["cs1", "cs2"];
pub const NODES: [&str; 6] = ["m1", "m2", "cs1", "cs2", "cl1", "cl2"];
/// The addresses of [`NODES`].
pub const ADDRESSES: [&str; 6] =
    ["172.16.7.41", "172.16.7.42", "172.16.7.43", "172.16.7.44", "172.16.7.11", "172.16.7.12"];
pub const VIP: &str = "172.16.7.47";
pub const DEFAULT_DATA_DIR: &str = "/var/lib/mfs";
pub const HAS_VIP: &str = "ip -o -4 addr | grep -q ' 172.16.7.47/'";
/// Long enough for a heavily loaded host.
pub const TIMEOUT_SECS: u64 = 1500;

/// Installs MooseFS with m1 as the only master, and m2 as its metalogger. cl2 finds the master in
/// DNS, cs2 by its address, and the others in `/etc/hosts`.
pub fn build_single_master_cluster(w: &LabWorld, master_settings: &[&str]) {
    on_nodes_in_parallel(&NODES, |node| {
        let packages = match node {
            "m1" => "moosefs-master",
            "m2" => "moosefs-metalogger",
            "cs1" | "cs2" => "moosefs-chunkserver",
            _ => "moosefs-client fuse3",
        };
        install_packages(w, node, packages);
        if node != "cl2" {
            w.sh(node, "echo '172.16.7.41 mfsmaster' >>/etc/hosts");
        }
    });

    let server = include_bytes!("name_server.py");
    assert_eq!(w.try_sh_with_input("cs1", "cat >/root/name_server.py", server, 30).0, 0);
    w.sh("cs1", "systemd-run python3 /root/name_server.py 172.16.7.43 172.16.7.41");
    w.sh("cl2", "rm -f /etc/resolv.conf && echo 'nameserver 172.16.7.43' >/etc/resolv.conf");

    install_role(w, "m1", &[&["master"], master_settings].concat());
    install_role(w, "m2", &["metalogger", "mfsmaster"]);
    install_role(w, "cs1", &["chunkserver", "mfsmaster"]);
    install_role(w, "cs2", &["chunkserver", "172.16.7.41"]);
    install_role(w, "cl1", &["mount", "mfsmaster", "/mnt/mfs"]);
    install_role(w, "cl2", &["mount", "files.example", "/mnt/mfs"]);
    write_archive(w, "m1");
}

/// Runs `install.sh` on a node.
pub fn install_role(w: &LabWorld, node: &str, arguments: &[&str]) {
    let line = format!("sh -s {}", arguments.join(" "));
    let (code, output) = w.try_sh_with_input(node, &line, include_bytes!("install.sh"), 180);
    assert_eq!(code, 0, "{node}: {line}: {output}");
}

/// Waits for both chunkservers to reach `master`, and writes files that nobody changes afterwards.
pub fn write_archive(w: &LabWorld, master: &str) {
    w.wait_until(master, "[ $(ss -Htn state established '( sport = :9420 )' | wc -l) -ge 2 ]", 90);
    w.sh(
        "cl1",
        "mkdir /mnt/mfs/archive && cd /mnt/mfs/archive && for n in $(seq 8); do head -c 300k \
         /dev/urandom >$n; done && sha256sum $PWD/* >/root/archive.sha256",
    );
    for chunkserver in CHUNKSERVERS {
        w.wait_until(chunkserver, "[ $(find /srv/chunks -size +299k | wc -l) = 8 ]", 300);
    }
}

/// Returns what would differ if a chunk of the archive had been copied, or a mount restarted.
pub fn identify_chunks_and_processes(w: &LabWorld) -> Vec<String> {
    let chunks =
        "find /srv/chunks -name 'chunk_000000000000000[1-8]_*' -printf '%p %i %T@\\n' | sort";
    let chunkservers = CHUNKSERVERS.map(|node| w.sh(node, chunks));
    let mounts = CLIENTS.map(|node| w.sh(node, "pgrep -o mfsmount"));
    [chunkservers, mounts].concat()
}

/// Runs mfsctl on the inventory that `adopt` has written.
pub fn mfsctl(w: &LabWorld, args: &[&str]) -> MfsctlRun {
    run_as_operator(w, args, TIMEOUT_SECS)
}

/// Lets `adopt` examine all nodes and write a new inventory.
pub fn write_inventory(w: &LabWorld, flags: &[&str]) -> MfsctlRun {
    let output = adopted_inventory_path(w);
    let _ = std::fs::remove_file(&output);
    mfsctl(w, &[&["adopt"], &ADDRESSES[..], &["--output", &output], flags].concat())
}

/// Runs the conversion to its end.
pub fn convert(w: &LabWorld, flags: &[&str]) {
    let run = mfsctl(w, &[&["adopt", "--yes"], flags].concat());
    println!("{}{}", run.stdout, run.stderr);
    run.assert_exit(0);
}

/// Runs the way back to its end.
pub fn remove_ha(w: &LabWorld) {
    let run = mfsctl(w, &["remove-ha", "--yes"]);
    println!("{}{}", run.stdout, run.stderr);
    run.assert_exit(0);
}

/// Returns the one master that has the virtual IP.
pub fn serving_master(w: &LabWorld) -> &'static str {
    let holders = Vec::from_iter(MASTERS.into_iter().filter(|m| w.try_sh(m, HAS_VIP, 30).0 == 0));
    assert_eq!(holders.len(), 1, "the virtual IP is on {holders:?}");
    holders[0]
}

/// Waits until `mfsctl status` has neither a warning nor a critical finding.
pub fn wait_until_healthy(w: &LabWorld) {
    let deadline = Instant::now() + Duration::from_secs(240);
    loop {
        let run = mfsctl(w, &["status"]);
        if run.code == Some(0) {
            return;
        }
        assert!(Instant::now() < deadline, "not healthy:\n{}{}", run.stdout, run.stderr);
        std::thread::sleep(Duration::from_secs(5));
    }
}

/// Asserts that the cluster is as healthy and complete as a provisioned one, and has all files.
pub fn assert_is_pair(w: &LabWorld) {
    mfsctl(w, &["adopt", "--yes"]).assert_exit(0).assert_nothing_to_do();
    mfsctl(w, &["provision", "--yes"]).assert_exit(0).assert_nothing_to_do();
    wait_until_healthy(w);
    w.sh("cl1", "sha256sum -c --quiet /root/archive.sha256");
}

/// Asserts that the old metadata is kept on `node`, where mfsmaster does not find it.
pub fn assert_old_master_cannot_start(w: &LabWorld, node: &str) {
    w.sh(
        node,
        "[ -s /var/lib/mfs/before-mfsctl-*/metadata.mfs ] && [ ! -e /var/lib/mfs/metadata.mfs ]",
    );
    w.sh(node, "! systemctl -q is-enabled moosefs-master");
    if w.try_sh(node, HAS_VIP, 30).0 != 0 {
        w.sh(node, "! mfsmaster -a start </dev/null");
    }
}

/// Asserts that `master` serves alone from `directory`, and that nothing of the high availability is left.
pub fn assert_is_ordinary_master(w: &LabWorld, master: &str, directory: &str) {
    assert_eq!(serving_master(w), master);
    w.sh(master, &format!("[ $(readlink /proc/$(pgrep -o -x mfsmaster)/cwd) = {directory} ]"));
    w.sh(master, "systemctl -q is-enabled moosefs-master && systemctl -q is-active moosefs-master");
    w.sh("cl1", "sha256sum -c --quiet /root/archive.sha256");

    for node in NODES {
        let remains = w.sh(
            node,
            "ls -d /usr/local/*/mfs* /etc/mfs-ha* /etc/systemd/system/mfs* /sys/block/drbd* \
             2>/dev/null; pgrep -a 'keepalived|mfs-'; systemctl --failed --no-legend",
        );
        // This script keeps a chunkserver from filling a directory whose disk is not mounted.
        let remains = remains.replace("/usr/local/sbin/mfs-protect-mount-points\n", "");
        assert_eq!(remains, "", "{node}");
    }
}

/// Restarts a machine with enough memory for mfsmaster, which the lab gives only to
/// the masters of its inventory.
pub fn raise_memory(w: &mut LabWorld, name: &str) {
    w.power_off(&[name]);

    let path = w.lab().dir().join("lab.json");
    let mut record: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    let nodes = record["spec"]["nodes"].as_array_mut().unwrap();
    nodes.iter_mut().find(|node| node["name"] == name).unwrap()["memory_mb"] = 900.into();
    std::fs::write(&path, record.to_string()).unwrap();

    w.lab = Some(lab::Lab::open(&lab::LabDirs::from_env(), &w.name).unwrap());
    w.lab().boot(name).unwrap();
}

//! Gives a test a copy of a provisioned cluster. The entry point is [`LabWorld::start_cluster`].

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use sha2::{Digest, Sha256};

use super::lab_cache::LabCache;
use super::{KERNEL_ENV_VAR, LabWorld};

/// The environment variable with the size limit of the cache.
const BUDGET_ENV_VAR: &str = "MFSCTL_TEST_CACHE_GIB";
const DEFAULT_BUDGET_GIB: u64 = 10;
const POWER_OFF_TIMEOUT: Duration = Duration::from_secs(180);
const PRINT_MOUNT_IN_FSTAB: &str = r#"awk '$2 == "/mnt/mfs"' /etc/fstab"#;
const CREATE_AND_REMOVE_DIRECTORY: &str =
    "mountpoint -q /mnt/mfs && mkdir -p /mnt/mfs/first && rmdir /mnt/mfs/first";

/// How a saved cluster differs from the plain result of `lab up` and `provision`.
#[derive(Debug, Default)]
pub struct ClusterOptions<'a> {
    /// Further arguments of `lab up`.
    pub lab_args: &'a [&'a str],
    /// Text that is deleted from the inventory once the machines exist, so that a test can add that
    /// node later.
    pub unprovisioned_node: Option<&'a str>,
}

impl LabWorld {
    /// Boots a copy of the inventory's cluster, and waits until it is healthy with m1 as the active
    /// master.
    ///
    /// Only the first test with this mfsctl and this inventory provisions the cluster. It too
    /// continues after a shutdown and a boot, so that a test finds the same state whether or not
    /// the cluster was cached.
    pub fn start_cluster(&mut self) {
        self.start_cluster_with(&ClusterOptions::default());
    }

    /// Works like [`Self::start_cluster`], for a cluster with these options.
    pub fn start_cluster_with(&mut self, options: &ClusterOptions) {
        assert!(self.lab.is_none(), "the lab is running already");
        let budget_gib = std::env::var(BUDGET_ENV_VAR)
            .map_or(DEFAULT_BUDGET_GIB, |value| value.parse().expect(BUDGET_ENV_VAR));
        let cache =
            LabCache { dir: self.dirs.cache.join("provisioned"), budget_bytes: budget_gib << 30 };
        let lab_dir = self.dirs.lab_dir(&self.name);
        let inventory = fs::read_to_string(self.inventory_path()).unwrap();

        let entry = cache.lock_entry(&self.cache_key(&inventory, options));
        if entry.is_usable() {
            entry.restore(&lab_dir);
        } else {
            self.boot_machines(options);
            // The tests of provisioning cover the failover test.
            self.mfsctl(&["provision", "--yes", "--no-failover-test"], 1200).assert_exit(0);
            self.shut_down_cluster();
            entry.save(&lab_dir);
            fs::write(self.inventory_path(), inventory).unwrap();
        }
        drop(entry);
        cache.evict();

        self.boot_machines(options);
        self.wait_until("m1", "drbd | grep ro:Primary/", 180);
        self.sh("m2", "systemctl unmask keepalived && systemctl start keepalived && sync");
        self.wait_until("m1", "mfs-ha await serving 10", 180);
        self.allocate_directory_table();
        self.wait_until_healthy(180);
    }

    /// Creates and removes a directory, if the cluster has a client.
    ///
    /// mfsmaster clears a hash table of 128 MiB for its first directory entry. On a busy lab, the
    /// page faults can outlast the client's timeout, and the repeated request then gets `EEXIST`.
    fn allocate_directory_table(&self) {
        let is_client = |node: &&str| !self.sh(node, PRINT_MOUNT_IN_FSTAB).is_empty();
        let mut nodes = self.lab().spec().nodes.iter().map(|node| node.name.as_str());

        if let Some(client) = nodes.find(is_client) {
            self.wait_until(client, CREATE_AND_REMOVE_DIRECTORY, 180);
        }
    }

    /// Returns a digest of everything that determines the saved disks, including this file.
    fn cache_key(&self, inventory: &str, options: &ClusterOptions) -> String {
        let settings = format!(
            "{:?}",
            (inventory, options, std::env::var_os(KERNEL_ENV_VAR), include_str!("cluster.rs"))
        );
        let digest = Sha256::new()
            .chain_update(fs::read(&self.program).unwrap())
            .chain_update(settings)
            .finalize();

        digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
    }

    fn boot_machines(&mut self, options: &ClusterOptions) {
        self.boot_lab_with(options.lab_args);
        if let Some(text) = options.unprovisioned_node {
            self.edit_inventory(text, "");
        }
    }

    /// Shuts all machines down cleanly. keepalived stays masked on m2, so that m1 wins the election
    /// after the next boot.
    fn shut_down_cluster(&self) {
        let nodes = self.lab().spec().nodes.iter().map(|node| node.name.as_str());
        let others: Vec<&str> = nodes.filter(|node| !["m1", "m2"].contains(node)).collect();
        self.wait_until("m1", "drbd | grep 'ro:Primary/Secondary ds:UpToDate/UpToDate'", 180);
        // After a reload, the unit would lack the command that records the final checkpoint.
        self.sh("m2", "systemctl mask --no-reload keepalived");

        // A mount that outlived the master would leave its session in the metadata.
        for node in &others {
            self.sh(node, "awk '$1 ~ /^mfs#/ { print $2 }' /proc/mounts | xargs -r umount");
        }
        for nodes in [&["m2"], &["m1"], &others[..]] {
            self.power_off(nodes);
        }
    }

    /// Shuts these machines down, and waits until they are off.
    pub fn power_off(&self, nodes: &[&str]) {
        for node in nodes {
            // The connection may close before the command returns.
            self.try_sh(node, "systemctl start --no-block poweroff.target", 20);
        }

        let begin = Instant::now();
        while let Some(node) = self
            .lab()
            .node_statuses()
            .iter()
            .find(|node| node.pid.is_some() && nodes.contains(&node.name.as_str()))
        {
            assert!(begin.elapsed() < POWER_OFF_TIMEOUT, "{} does not power off", node.name);
            thread::sleep(Duration::from_millis(100));
        }
    }
}

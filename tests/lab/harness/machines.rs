//! The operations that scenarios can use both on a lab and on [`RemoteHosts`]. Start with
//! [`LabWorld::on_remote_hosts`].

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime};

use lab::LabDirs;
use mfsctl::inventory::model::Cluster;
use mfsctl::inventory::{LoadOptions, load_inventory};

use super::remote_hosts::RemoteHosts;
use super::{LabWorld, MfsctlRun, mfsctl_under_test};

impl LabWorld {
    /// Prepares scenarios on machines that are not a lab. `dir` gets the inventory, which does not
    /// exist yet, and the output of mfsctl. It is kept afterwards.
    pub fn on_remote_hosts(hosts: RemoteHosts, dir: &Path) -> Self {
        Self {
            name: "hosts".to_owned(),
            variant: "",
            lab: None,
            remote_hosts: Some(Arc::new(hosts)),
            dirs: LabDirs::from_env(),
            dir: dir.to_owned(),
            inventory_file: dir.join("inventory.yaml").display().to_string(),
            program: mfsctl_under_test(),
            is_attached: true,
            has_failed: false,
            last_clock_sync: Mutex::new((SystemTime::now(), Instant::now())),
        }
    }

    /// Returns the name by which scenarios address each machine.
    pub fn nodes(&self) -> Vec<&str> {
        match (&self.remote_hosts, &self.lab) {
            (Some(hosts), _) => hosts.nodes(),
            (None, Some(lab)) => lab.spec().nodes.iter().map(|node| node.name.as_str()).collect(),
            (None, None) => Vec::new(),
        }
    }

    /// Returns the name under which mfsctl knows a node.
    pub fn inventory_name(&self, node: &str) -> String {
        match &self.remote_hosts {
            Some(hosts) => self.load_cluster().nodes[hosts.position(node)].name.clone(),
            None => node.to_owned(),
        }
    }

    /// Loads the inventory. Panics if it is missing or invalid.
    pub fn load_cluster(&self) -> Cluster {
        load_inventory(&self.inventory_path(), &LoadOptions::default()).unwrap().cluster
    }

    /// Stops a machine without any warning. A lab's machine loses power, and a remote one is reset.
    pub fn crash(&self, node: &str) -> Result<(), String> {
        match &self.remote_hosts {
            Some(hosts) => hosts.reset(node),
            None => self.lab().cut_power(node).map(drop).map_err(|error| error.to_string()),
        }
    }

    /// Waits until a machine accepts logins after a [crash](Self::crash). A lab's machine is
    /// powered on first.
    pub fn boot_after_crash(&self, node: &str) -> Result<(), String> {
        match &self.remote_hosts {
            Some(hosts) => hosts.wait_for_boot(node),
            None => self.lab().boot(node).map(drop).map_err(|error| error.to_string()),
        }
    }

    /// Appends the output of a run to `mfsctl.log`. A run on remote machines is hard to repeat.
    pub(super) fn save_output(&self, args: &[&str], run: &MfsctlRun) {
        let path = self.dir.join("mfsctl.log");
        let mut log = OpenOptions::new().create(true).append(true).open(path).unwrap();
        let MfsctlRun { code, stdout, stderr, elapsed } = run;

        writeln!(log, "$ mfsctl {}\n{stdout}{stderr}", args.join(" ")).unwrap();
        writeln!(log, "exit {code:?} after {elapsed:.1?}\n").unwrap();
    }
}

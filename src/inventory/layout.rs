//! Says which files and units each node has, so that the survey reads exactly the files that steps
//! write. The crate `node-files` declares the paths. Start with [`managed_files`] and
//! [`managed_units`].

pub mod alerts;
pub mod chunkserver;
pub mod high_availability;
pub mod logs;
pub mod maintenance;
pub mod moosefs;
pub mod port_filter;
pub mod scheduler;
pub mod storage;

use std::collections::BTreeSet;

pub use node_files::operations::{
    INVENTORY_COPY, JOURNAL_FILE, LOCK_FILE, PENDING_DIR, RETIRED_SECRETS,
};
pub use node_files::system::{NFTABLES_CONF, NFTABLES_CONF_EL};

use self::{high_availability::*, moosefs::*, storage::*};
pub use super::model::relative_path;
use super::model::{Cluster, Node, NodeRole, VersionLine};

/// The marker in [`PENDING_DIR`] on the masters that holds the progress of an unfinished rolling
/// reboot.
pub const REBOOT_MARKER: &str = "reboot";
/// Pending on a master of a new cluster until the failover test has passed or was skipped.
pub const FAILOVER_TEST_MARKER: &str = "failover-test";
/// The text that appears in every file that mfsctl writes, if the format allows comments. It omits
/// the first letter so that it matches in either case.
pub const SIGNATURE: &str = "ritten by mfsctl";

/// Returns the managed files of a node that contain a secret. Only their owner and group may read
/// them.
pub fn secret_files(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut files = Vec::new();
    if node.has_role(NodeRole::Master) {
        files.extend([MASTER_CFG, EXPORTS_CFG, HA_CONF, alerts::CONF].map(str::to_owned));
        files.push(drbd_resource_file(cluster));
        files.extend(
            cluster.vip.command.as_ref().map(|_| high_availability::VIP_COMMAND_FILE.to_owned()),
        );
        if cluster.keepalived.password.is_some() {
            files.push(KEEPALIVED_CONF.to_owned());
        }
    }

    files.extend(node.chunkservers().map(|server| server.files().config()));
    if is_witness(cluster, node) {
        files.push(WITNESS_CONF.to_owned());
    }
    if cluster.runs_jobs(node) {
        files.push(scheduler::CONFIG_FILE.to_owned());
    }

    files.extend(node.mounts.iter().map(mount_options_path));
    files
}

/// Returns the systemd units that must start at boot for the roles of a node.
pub fn boot_units(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut units = Vec::new();
    if node.has_role(NodeRole::Master) {
        units.extend([HA_UNIT, HA_AGENT_UNIT, KEEPALIVED_UNIT, WARM_UNIT].map(str::to_owned));
    }
    if node.has_role(NodeRole::Metalogger) {
        units.push(METALOGGER_UNIT.to_owned());
    }
    units.extend(node.chunkservers().map(chunkserver::Chunkserver::unit));
    if is_witness(cluster, node) {
        units.push(WITNESS_SOCKET.to_owned());
    }
    if cluster.runs_jobs(node) {
        units.extend(scheduler::UNITS.map(str::to_owned));
    }
    units
}

/// Returns the parent directories of the managed files, where an interrupted run may have left a
/// temporary file.
pub fn managed_directories(cluster: &Cluster, node: &Node) -> Vec<String> {
    let parent = |path: &String| path.rsplit_once('/').map(|(dir, _)| dir.to_owned());
    let dirs: BTreeSet<String> =
        managed_files(cluster, node).iter().filter_map(parent).filter(|d| !d.is_empty()).collect();
    dirs.into_iter().collect()
}

/// Returns every file that any step manages on a node, and the directories that a removal searches
/// for more. The survey fetches all of them.
pub fn managed_files(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut files: BTreeSet<String> =
        high_availability::high_availability_files(cluster, node).into_iter().collect();
    let mut add = |paths: &[&str]| files.extend(paths.iter().map(|path| (*path).to_owned()));
    add(&[
        HOSTS,
        APT_LIST,
        APT_KEY,
        NEEDRESTART_CONF,
        storage::UNATTENDED_UPGRADES_CONF,
        YUM_BASE,
        YUM_REPO,
        YUM_OFFICIAL,
        YUM_KEY,
    ]);
    add(&HOSTS_TEMPLATES);
    add(&scheduler::FILES);
    add(&port_filter::FILES);
    add(&[
        NFTABLES_CONF,
        NFTABLES_CONF_EL,
        PENDING_DIR,
        RESTORE_DIR,
        LEAVING_FILE,
        moosefs::CONVERSION_PHASE_FILE,
        high_availability::SELINUX_MODULE,
    ]);
    if node.has_role(NodeRole::Master) {
        add(&[ELREPO_REPO, ELREPO_KEY, RETIRED_SECRETS, &cluster.mount_point]);
        add(&[MASTER_CFG, EXPORTS_CFG, TOPOLOGY_CFG]);
        add(if cluster.moosefs.version == VersionLine::V4 {
            &[GUI_CFG, CGI_DROP_IN, IP_MAP_CFG]
        } else {
            &[CGI_DROP_IN]
        });
        add(&alerts::FILES);
        add(&[maintenance::SCRIPT, maintenance::SERVICE_UNIT_FILE, maintenance::TIMER_UNIT_FILE]);
    }

    if node.has_role(NodeRole::Metalogger) {
        add(&[METALOGGER_CFG, METALOGGER_DROP_IN, metalogger_dir(node), RESTORE_IN_PROGRESS_FILE]);
    }
    if node.has_role(NodeRole::Chunkserver) {
        add(&[
            CHUNKSERVER_CFG,
            HDD_CFG,
            CHUNK_MOUNTS,
            PROTECT_SCRIPT,
            CHUNKSERVER_DROP_IN,
            DATA_DIR,
        ]);
    }
    for server in node.chunkservers() {
        server.files().all().iter().chain([&server.data_dir()]).for_each(|path| add(&[path]));
    }

    if node.has_role(NodeRole::Client) || !node.mounts.is_empty() {
        add(&[FSTAB]);
    }
    node.disks.iter().for_each(|disk| add(&[FSTAB, &disk.path]));
    if node.has_role(NodeRole::Client) {
        add(&[FUSE_MODULE]);
        add(&[MOUNT_GUARD_SCRIPT, MOUNT_GUARD_UNIT_FILE, GUARDED_MOUNTS]);
        node.mounts.iter().for_each(|mount| add(&[&mount_options_path(mount)]));
    }
    files.into_iter().collect()
}

/// Returns every systemd unit that any step inspects on a node.
pub fn managed_units(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut units = BTreeSet::from_iter(boot_units(cluster, node));
    units.insert(port_filter::UNIT.to_owned());
    if node.has_role(NodeRole::Chunkserver) {
        units.insert(CHUNKSERVER_UNIT.to_owned());
    }
    if node.has_role(NodeRole::Client) {
        units.insert(MOUNT_GUARD_UNIT.to_owned());
    }
    if node.has_role(NodeRole::Master) {
        let mut add = |names: &[&str]| units.extend(names.iter().map(|name| (*name).to_owned()));
        add(&[
            DRBD_UNIT,
            DRBD_CONFIGURED,
            &drbd_target_unit(cluster),
            &drbd_instance_unit(cluster),
            &drbd_lvchange_unit(cluster),
        ]);
        add(&[
            MASTER_UNIT,
            alerts::PATH_UNIT,
            alerts::SERVICE_UNIT,
            maintenance::TIMER_UNIT,
            maintenance::SERVICE_UNIT,
        ]);
        add(monitor_units(cluster.moosefs.version));
    }
    units.into_iter().collect()
}

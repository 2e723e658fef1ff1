//! Where things live on a node: one place for every path and unit name, so that
//! facts ask for exactly the files that steps write.

// Most names say with their values what they are.

pub mod alerts;
pub mod logs;
pub mod maintenance;
pub mod moosefs;
pub mod storage;
pub mod takeover;

use std::collections::BTreeSet;

use self::{moosefs::*, storage::*, takeover::*};
pub use super::model::below;
use super::model::{Cluster, Node, Role, VersionLine};

/// Directory of pending-work marks: written before a file changes, removed after its daemon took it.
pub const PENDING_DIR: &str = "/var/lib/mfsctl/pending";
/// What stands in every file that mfsctl writes and that allows a comment.
pub const SIGNATURE: &str = "ritten by mfsctl";
/// What nftables loads at boot, on Debian.
pub const NFTABLES_CONF: &str = "/etc/nftables.conf";
/// The same on Enterprise Linux.
pub const NFTABLES_CONF_EL: &str = "/etc/sysconfig/nftables.conf";
/// The operator lock on masters.
pub const LOCK_FILE: &str = "/run/lock/mfsctl-operator.lock";
/// The journal of runs kept on masters.
pub const JOURNAL_FILE: &str = "/var/log/mfsctl/history.jsonl";

/// Files managed on this node that hold a secret: nobody but their owner and group may read them.
pub fn secrets(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut files = Vec::new();
    if node.is(Role::Master) {
        files.extend([MASTER_CFG, EXPORTS_CFG, HA_CONF, alerts::CONF].map(str::to_owned));
        files.push(drbd_resource(cluster));
        if cluster.keepalived.password.is_some() {
            files.push(KEEPALIVED_CONF.to_owned());
        }
    }
    if node.is(Role::Chunkserver) {
        files.push(CHUNKSERVER_CFG.to_owned());
    }
    if is_witness(cluster, node) {
        files.push(WITNESS_CONF.to_owned());
    }
    files.extend(node.mounts.iter().map(mount_cfg));
    files
}

/// Units of this node's roles that start at boot by themselves.
pub fn boot_units(cluster: &Cluster, node: &Node) -> Vec<&'static str> {
    let mut units = Vec::new();
    if node.is(Role::Master) {
        units.extend([HA_UNIT, HA_AGENT_UNIT, KEEPALIVED_UNIT]);
    }
    if node.is(Role::Metalogger) {
        units.push(METALOGGER_UNIT);
    }
    if node.is(Role::Chunkserver) {
        units.push(CHUNKSERVER_UNIT);
    }
    if is_witness(cluster, node) {
        units.push(WITNESS_SOCKET);
    }
    units
}

/// Directories in which a run interrupted while it wrote may have left its temporary file.
pub fn written_dirs(cluster: &Cluster, node: &Node) -> Vec<String> {
    let parent = |path: &String| path.rsplit_once('/').map(|(dir, _)| dir.to_owned());
    let dirs: BTreeSet<String> = files(cluster, node).iter().filter_map(parent).filter(|d| !d.is_empty()).collect();
    dirs.into_iter().collect()
}

/// Every file any step manages on this node, and the directories in which a removal looks for more; surveys fetch them all.
pub fn files(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut files: BTreeSet<String> = takeover::files(cluster, node).into_iter().collect();
    let mut add = |paths: &[&str]| files.extend(paths.iter().map(|path| (*path).to_owned()));
    add(&[HOSTS, APT_LIST, APT_KEY, NEEDRESTART_CONF, YUM_BASE, YUM_REPO, YUM_OFFICIAL, YUM_KEY]);
    add(&HOSTS_TEMPLATES);
    add(&[NFTABLES_CONF, NFTABLES_CONF_EL, PENDING_DIR, RESTORE_DIR, LEAVING_FILE]);
    if node.is(Role::Master) {
        add(&[ELREPO_REPO, ELREPO_KEY, &cluster.mount_point]);
        add(&[MASTER_CFG, EXPORTS_CFG, TOPOLOGY_CFG]);
        add(if cluster.moosefs.version == VersionLine::V4 { &[GUI_CFG, CGI_DROP_IN] } else { &[CGI_DROP_IN] });
        add(&alerts::FILES);
        add(&[maintenance::SCRIPT, maintenance::SERVICE_UNIT_FILE, maintenance::TIMER_UNIT_FILE]);
    }
    if node.is(Role::Metalogger) {
        add(&[METALOGGER_CFG, METALOGGER_DROP_IN, metalogger_dir(node), RESTORE_UNDER_WAY]);
    }
    if node.is(Role::Chunkserver) {
        add(&[CHUNKSERVER_CFG, HDD_CFG, CHUNK_MOUNTS, PROTECT_SCRIPT, CHUNKSERVER_DROP_IN, DATA_DIR]);
    }
    if node.is(Role::Client) || !node.mounts.is_empty() {
        add(&[FSTAB]);
    }
    node.disks.iter().for_each(|disk| add(&[FSTAB, &disk.path]));
    if node.is(Role::Client) {
        add(if makes_tenants(cluster, node) { &[FUSE_MODULE, TENANTS_STAMP] } else { &[FUSE_MODULE] });
        node.mounts.iter().for_each(|mount| add(&[&mount_cfg(mount)]));
    }
    files.into_iter().collect()
}

/// Every unit any step looks at on this node.
pub fn units(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut units: BTreeSet<String> = boot_units(cluster, node).into_iter().map(str::to_owned).collect();
    if node.is(Role::Master) {
        let mut add = |names: &[&str]| units.extend(names.iter().map(|name| (*name).to_owned()));
        add(&[DRBD_UNIT, DRBD_CONFIGURED, &drbd_target(cluster), &drbd_instance(cluster), &drbd_lvchange(cluster)]);
        add(&[MASTER_UNIT, alerts::PATH_UNIT, alerts::SERVICE_UNIT, maintenance::TIMER_UNIT, maintenance::SERVICE_UNIT]);
        add(monitor_units(cluster.moosefs.version));
    }
    units.into_iter().collect()
}

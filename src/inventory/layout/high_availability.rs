//! The paths, units and markers of DRBD, keepalived, the HA agent and the witnesses.
//! [`high_availability_files`] lists the files of a node.

use node_files::ha;
pub use node_files::high_availability::*;
pub use node_files::operations::{
    ADOPTED_DIR, ADOPTION_MANAGER_FILE, ADOPTION_STATE_FILE, REFORMAT_PHASE_FILE,
};

use super::super::model::{Cluster, Node, NodeRole};
pub use super::moosefs::MASTER_UNIT;

/// The directories with metadata that a master has quarantined: the discarded side of a split
/// brain, and whatever was cut off or moved away before a start.
pub const HA_QUARANTINE_DIRS: [&str; 2] = [ha::SAVED_SIDES.path, ha::SET_ASIDE.path];
/// The reason for which the masters are stopped while a cluster is being removed. It shows a later
/// run that the first run was allowed to begin.
pub const CLUSTER_REMOVAL_REASON: &str = "the cluster is being removed (mfsctl remove-cluster)";
pub const HA_UNIT: &str = "mfs-ha.service";
/// The unit that reports the health on nodes where shell scripts perform the failover. With the
/// node program it guards the health lease.
pub const HA_AGENT_UNIT: &str = "mfs-ha-agent.service";
/// The unit that keeps the metadata in memory on the standby. A process in its cgroup is not a
/// running master, whatever its name.
pub const WARM_UNIT: &str = "mfs-warm.service";
pub const KEEPALIVED_UNIT: &str = "keepalived.service";
pub const WITNESS_SOCKET: &str = "mfs-witness.socket";

/// DRBD's configuration has changed and has not been applied to the kernel yet.
pub const DRBD_ADJUST_MARKER: &str = "drbd:adjust";
/// The copy that a master received for DRBD 9 has not been compared with its peer's yet.
pub const DRBD_COMPARE_MARKER: &str = "drbd:compare";
/// multipathd has not read its new configuration yet.
pub const MULTIPATH_RELOAD_MARKER: &str = "multipathd:reload";
/// The program or the settings of the HA agent have changed, and the service still runs with the
/// old ones.
pub const HA_RESTART_MARKER: &str = "mfs-ha:restart";
/// The unit file of the warm standby has changed, and the service still runs with the old one.
pub const WARM_RESTART_MARKER: &str = "mfs-warm:restart";
/// keepalived's configuration has changed and must be reloaded.
pub const KEEPALIVED_RELOAD_MARKER: &str = "keepalived:reload";
/// The witness's socket unit has changed and must be restarted.
pub const WITNESS_RESTART_MARKER: &str = "mfs-witness:restart";
/// mfsmaster must read its configuration again.
pub const MASTER_RELOAD_MARKER: &str = "moosefs-master:reload";
/// mfsmaster must be restarted.
pub const MASTER_RESTART_MARKER: &str = "moosefs-master:restart";
/// Pending while `restore-meta` rebuilds both volumes.
pub const VOLUME_REBUILD_MARKER: &str = "volume:rebuild";
/// Pending until such a rebuild has erased this master's old volume.
pub const VOLUME_ERASE_MARKER: &str = "volume:erase";

/// Returns the path of the DRBD resource file.
pub fn drbd_resource_file(cluster: &Cluster) -> String {
    DRBD_RESOURCE.replace('*', &cluster.drbd.resource)
}

/// Returns the name of the target that keeps the resource configured, in drbd-utils 9 and later.
pub fn drbd_target_unit(cluster: &Cluster) -> String {
    format!("drbd@{}.target", cluster.drbd.resource)
}

/// Returns the name of the service that configures the resource at boot, in drbd-utils 9 and later.
pub fn drbd_instance_unit(cluster: &Cluster) -> String {
    format!("drbd@{}.service", cluster.drbd.resource)
}

/// Returns the path of mfsctl's drop-in for [`drbd_instance_unit`].
pub fn drbd_instance_drop_in(cluster: &Cluster) -> String {
    DRBD_INSTANCE_DROP_IN.replace('*', &cluster.drbd.resource)
}

/// Returns the name of the service that activates the logical volume at boot, in drbd-utils 9 and
/// later.
pub fn drbd_lvchange_unit(cluster: &Cluster) -> String {
    format!("drbd-lvchange@{}.service", cluster.drbd.resource)
}

/// The target that starts the resources' units at boot since drbd-utils 9.31. Before that, the
/// system's own target did.
pub const DRBD_CONFIGURED: &str = "drbd-configured.target";
/// The old unit that brings up all resources; used only where there is no `drbd@.target`.
pub const DRBD_UNIT: &str = "drbd.service";

/// Returns the path of the file in which a witness keeps its vote.
pub fn witness_vote_file(cluster: &Cluster) -> String {
    format!("{WITNESS_DIR}/{}", cluster.drbd.resource)
}

/// Returns whether the node is one of the cluster's witnesses.
pub fn is_witness(cluster: &Cluster, node: &Node) -> bool {
    cluster.ha.witnesses.contains(&node.name)
}

/// Returns the managed files and directories of DRBD, keepalived, the HA agent and the witness on a
/// node.
pub fn high_availability_files(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut files: Vec<String> = Vec::new();
    if node.has_role(NodeRole::Master) {
        files.extend(
            [
                DRBD_MODULES_LOAD,
                MULTIPATH_CONF,
                DRBD_CONF,
                DRBD_COMMON,
                HA_SCRIPT,
                HA_VRRP,
                VIP_COMMAND_FILE,
                HA_CONF,
                ADOPTED_DIR,
                ADOPTION_STATE_FILE,
                ADOPTION_MANAGER_FILE,
                REFORMAT_PHASE_FILE,
                HA_UNIT_FILE,
                HA_AGENT_UNIT_FILE,
                WARM_UNIT_FILE,
                KEEPALIVED_CONF,
                KEEPALIVED_DROP_IN,
                MASTER_DROP_IN,
            ]
            .map(str::to_owned),
        );
        files.push(drbd_resource_file(cluster));
        files.extend([DRBD_DROP_IN.to_owned(), drbd_instance_drop_in(cluster)]);
        files.extend(HA_QUARANTINE_DIRS.map(str::to_owned));
    }

    if is_witness(cluster, node) {
        files.extend(
            [WITNESS_SCRIPT, WITNESS_CONF, WITNESS_DIR, WITNESS_SOCKET_FILE, WITNESS_SERVICE_FILE]
                .map(str::to_owned),
        );
    }
    files
}

//! Paths, units and marks of DRBD, keepalived, the takeover scripts and the witnesses.

use super::super::model::{Cluster, Node, Role};
pub use super::moosefs::MASTER_UNIT;

/// Loads the module at boot.
pub const DRBD_MODULES_LOAD: &str = "/etc/modules-load.d/drbd.conf";
/// Keeps multipathd away from DRBD's devices.
pub const MULTIPATH_CONF: &str = "/etc/multipath/conf.d/mfs-ha.conf";
/// DRBD's main configuration: includes the other two.
pub const DRBD_CONF: &str = "/etc/drbd.conf";
/// Settings common to all resources.
pub const DRBD_COMMON: &str = "/etc/drbd.d/global_common.conf";
pub const HA_SCRIPT: &str = "/usr/local/sbin/mfs-ha";
pub const PROGRAM_DIR: &str = "/usr/local/lib/mfs-ha";
/// `crates/node`: what that script calls, as do those of the witnesses and of the alerts.
pub const HA_PROGRAM: &str = "/usr/local/lib/mfs-ha/program";
/// What keepalived calls.
pub const HA_VRRP: &str = "/usr/libexec/keepalived/mfs-ha-vrrp";
/// Settings of the takeover script; holds the witness secret, 0600.
pub const HA_CONF: &str = "/etc/mfs-ha.conf";
/// Where the agent publishes this node's health: 0 is healthy.
pub const HA_HEALTH: &str = "/run/mfs-ha/health";
/// Metadata that masters set aside: sides of a split brain that were discarded, and what was cut off or moved away before a start.
pub const HA_KEPT: [&str; 2] = ["/var/lib/mfs-ha/split-brain", "/var/lib/mfs-ha/set-aside"];
/// Why the masters are stopped while a cluster is being removed: a later run sees by it that the first one was allowed to begin.
pub const BEING_REMOVED: &str = "the cluster is being removed (mfsctl remove-cluster)";
/// Virtual addresses that the active master has added since its boot.
pub const HA_ADDRESSES: &str = "/run/mfs-ha/addresses";
pub const HA_UNIT: &str = "mfs-ha.service";
/// Where scripts do the takeover it reports the health; beside the program it runs nothing.
pub const HA_AGENT_UNIT: &str = "mfs-ha-agent.service";
pub const HA_UNIT_FILE: &str = "/etc/systemd/system/mfs-ha.service";
pub const HA_AGENT_UNIT_FILE: &str = "/etc/systemd/system/mfs-ha-agent.service";
pub const KEEPALIVED_CONF: &str = "/etc/keepalived/keepalived.conf";
pub const KEEPALIVED_UNIT: &str = "keepalived.service";
pub const KEEPALIVED_DROP_IN: &str = "/etc/systemd/system/keepalived.service.d/mfs-ha.conf";
pub const MASTER_DROP_IN: &str = "/etc/systemd/system/moosefs-master.service.d/mfs-ha.conf";
/// Drop-in of the old unit that brings up all resources.
pub const DRBD_DROP_IN: &str = "/etc/systemd/system/drbd.service.d/mfs-ha.conf";
/// What was on a master that was built by hand, before its adoption.
pub const ADOPTED_DIR: &str = "/var/lib/mfsctl/adopted";
/// How far that adoption is.
pub const ADOPTED: &str = "/var/lib/mfsctl/adopted/state";
pub const WITNESS_SCRIPT: &str = "/usr/local/sbin/mfs-witness";
/// Settings of the vote service; holds the witness secret, 0600.
pub const WITNESS_CONF: &str = "/etc/mfs-witness.conf";
/// What the witness remembers: who holds the votes.
pub const WITNESS_DIR: &str = "/var/lib/mfs-witness";
pub const WITNESS_SOCKET: &str = "mfs-witness.socket";
pub const WITNESS_SOCKET_FILE: &str = "/etc/systemd/system/mfs-witness.socket";
/// File of the unit started once a connection.
pub const WITNESS_SERVICE_FILE: &str = "/etc/systemd/system/mfs-witness@.service";

/// DRBD's configuration changed and the kernel has not been told.
pub const MARK_ADJUST: &str = "drbd:adjust";
/// The copy that a master got for DRBD 9 has not been compared with the other one.
pub const MARK_COMPARE: &str = "drbd:compare";
/// multipathd has not read its configuration.
pub const MARK_MULTIPATH: &str = "multipathd:reload";
/// The takeover's program or settings changed, and its service still runs the old ones.
pub const MARK_HA: &str = "mfs-ha:restart";
/// keepalived's configuration changed.
pub const MARK_KEEPALIVED: &str = "keepalived:reload";
/// The vote service's socket changed.
pub const MARK_WITNESS: &str = "mfs-witness:restart";
/// mfsmaster must read its configuration again.
pub const MARK_MASTER_RELOAD: &str = "moosefs-master:reload";
/// mfsmaster must be restarted.
pub const MARK_MASTER_RESTART: &str = "moosefs-master:restart";

pub fn drbd_resource(cluster: &Cluster) -> String {
    format!("/etc/drbd.d/{}.res", cluster.drbd.resource)
}

/// The unit that keeps the resource configured, from drbd-utils 9.
pub fn drbd_target(cluster: &Cluster) -> String {
    format!("drbd@{}.target", cluster.drbd.resource)
}

/// The unit that configures the resource at boot, from drbd-utils 9.
pub fn drbd_instance(cluster: &Cluster) -> String {
    format!("drbd@{}.service", cluster.drbd.resource)
}

pub fn drbd_instance_drop_in(cluster: &Cluster) -> String {
    format!("/etc/systemd/system/{}.d/mfs-ha.conf", drbd_instance(cluster))
}

/// The unit that activates the logical volume at boot, from drbd-utils 9.
pub fn drbd_lvchange(cluster: &Cluster) -> String {
    format!("drbd-lvchange@{}.service", cluster.drbd.resource)
}

/// What starts the resources' units at boot, from drbd-utils 9.31; before that the system's own target did.
pub const DRBD_CONFIGURED: &str = "drbd-configured.target";
/// The old unit that brings up all resources; used only where there is no `drbd@.target`.
pub const DRBD_UNIT: &str = "drbd.service";

/// Whether the node holds votes.
pub fn is_witness(cluster: &Cluster, node: &Node) -> bool {
    cluster.ha.witnesses.contains(&node.name)
}

pub fn files(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut files: Vec<String> = Vec::new();
    if node.is(Role::Master) {
        files.extend(
            [
                DRBD_MODULES_LOAD,
                MULTIPATH_CONF,
                DRBD_CONF,
                DRBD_COMMON,
                HA_SCRIPT,
                HA_VRRP,
                HA_CONF,
                ADOPTED_DIR,
                ADOPTED,
                HA_UNIT_FILE,
                HA_AGENT_UNIT_FILE,
                KEEPALIVED_CONF,
                KEEPALIVED_DROP_IN,
                MASTER_DROP_IN,
            ]
            .map(str::to_owned),
        );
        files.push(drbd_resource(cluster));
        files.extend([DRBD_DROP_IN.to_owned(), drbd_instance_drop_in(cluster)]);
        files.extend(HA_KEPT.map(str::to_owned));
    }
    if is_witness(cluster, node) {
        files.extend([WITNESS_SCRIPT, WITNESS_CONF, WITNESS_DIR, WITNESS_SOCKET_FILE, WITNESS_SERVICE_FILE].map(str::to_owned));
    }
    files
}

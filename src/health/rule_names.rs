//! [`RULE_EXPLANATIONS`], the descriptions of the health rules that `mfsctl doctor --explain`
//! prints.

/// Every value of [`Finding::rule`](super::Finding::rule), with a sentence that says what the rule
/// checks.
pub const RULE_EXPLANATIONS: &[(&str, &str)] = &[
    ("node-reachable", "Checks that every node is reachable over SSH."),
    (
        "hostname",
        "Checks that each master's host name matches its name in the inventory, which DRBD's \
         configuration uses.",
    ),
    (
        "port-filter",
        "Checks that each installed port filter is loaded, starts at boot, and admits every node \
         and network that needs a port.",
    ),
    ("clock", "Checks that each node's clock is within 2 seconds of the median of all nodes."),
    ("open-exports", "Checks that no export admits every address."),
    ("vip-holder", "Checks that exactly one master holds the virtual IP."),
    ("drbd-primary", "Checks that exactly one master is DRBD Primary."),
    ("drbd-connection", "Checks that DRBD is up and connected on both masters."),
    (
        "drbd-disk",
        "Checks that both DRBD disks are UpToDate and that verification found no differing blocks.",
    ),
    (
        "drbd-io",
        "Checks that I/O on the metadata volume is neither suspended nor failing, and that DRBD \
         has quorum.",
    ),
    (
        "volume-mounted",
        "Checks that the metadata volume is mounted on the DRBD Primary and not on the other \
         master.",
    ),
    ("volume-usable", "Checks that neither master's metadata volume has to be rebuilt."),
    ("mount-addresses", "Checks that no mount uses a master's own address."),
    ("volume-space", "Checks that the metadata volume is not full or nearly full."),
    (
        "volume-corruption",
        "Checks that neither master has recorded corruption of the metadata volume since the last \
         repair.",
    ),
    ("vip-on-primary", "Checks that the master that holds the virtual IP is the DRBD Primary."),
    ("master-and-vip", "Checks that mfsmaster and the virtual IP are on the same node."),
    (
        "master-running",
        "Checks that mfsmaster runs on the DRBD Primary and not on the other master.",
    ),
    (
        "master-at-boot",
        "Checks that the moosefs-master unit is not enabled at boot, because only the HA agent may \
         start it.",
    ),
    (
        "takeover-agent",
        "Checks that both HA agents are running and healthy, and that the standby could take over.",
    ),
    ("takeover-hold", "Checks that automatic failover is not paused."),
    (
        "witnesses",
        "Checks that there are enough witnesses, their vote services run, and each master \
         reaches a quorum.",
    ),
    (
        "warm-standby",
        "Checks that the standby is warm if `ha.warm_standby` calls for it, and that no changelog \
         replay has failed.",
    ),
    (
        "group-commit",
        "Checks that each master uses group commit, or would after a promotion, unless \
         `ha.group_commit` is `no`.",
    ),
    (
        "memory-commit",
        "Checks that memory commit works if `ha.durability` is `memory`, and that no master waits \
         for the last changes from its peer.",
    ),
    ("stale-mounts", "Checks that the master refuses no mount from before changes were given up."),
    ("master-answers", "Checks that the MooseFS master answers queries and serves clients."),
    (
        "security-fixes",
        "Checks that the master and the chunkservers run a MooseFS release with all known \
         security fixes.",
    ),
    (
        "master-version",
        "Checks that the master runs the MooseFS release line that the inventory specifies.",
    ),
    (
        "chunkserver-connected",
        "Checks that every chunkserver in the inventory is connected and that the master knows no \
         others.",
    ),
    (
        "chunkserver-version",
        "Checks that every chunkserver runs the same MooseFS version as the master.",
    ),
    (
        "chunkserver-maintenance",
        "Checks that no chunkserver is in maintenance mode, including the temporary mode after a \
         clean stop.",
    ),
    (
        "chunkserver-load",
        "Checks that no chunkserver is overloaded, recovering from an overload or rebalancing its \
         disks.",
    ),
    (
        "sync-writes",
        "Checks that each running chunkserver has durable writes, unless \
         `chunkservers.sync_writes` is `no`, and that none of its flushes has failed.",
    ),
    (
        "disks",
        "Checks that no chunkserver disk is damaged, reporting I/O errors, very slow, unused, or \
         being scanned or emptied.",
    ),
    ("space", "Checks that the cluster has enough free space and that no chunkserver is full."),
    ("quotas", "Checks that no quota blocks writes, or soon will."),
    (
        "storage-classes",
        "Checks that every storage class in use has enough chunkservers with the required labels.",
    ),
    (
        "chunks",
        "Checks that no chunk is missing, endangered, under goal or stored with only one replica.",
    ),
    (
        "metalogger-connected",
        "Checks that every metalogger is connected to the master and has no unfinished metadata \
         restore.",
    ),
    (
        "metalogger-copy",
        "Checks that each connected metalogger has a full copy of the metadata and all later \
         changes.",
    ),
    (
        "client-mounts",
        "Checks that every client mount in the inventory is mounted, responds and has a session on \
         the master.",
    ),
    (
        "under-the-volume",
        "Checks that the masters have no stray metadata and no files in the metadata volume's \
         unmounted mount point.",
    ),
    (
        "volume-sizes",
        "Checks that the logical volumes under DRBD have the same size on both masters.",
    ),
    (
        "settings",
        "Checks that settings such as secrets, exports, alerts and the master's address are safe \
         and match the inventory.",
    ),
    (
        "configuration",
        "Checks that mfsmaster accepted its whole configuration in the last test start on each \
         master.",
    ),
    (
        "chunk-disks",
        "Checks that every chunkserver lists data directories in mfshdd.cfg and that they are \
         mounted.",
    ),
    (
        "node-space",
        "Checks that system disks are writable, that they and /run have free space, and that the \
         masters have enough memory.",
    ),
    (
        "secret-files",
        "Checks that files with secrets are not world-readable and that /etc/fstab contains no \
         passwords.",
    ),
    (
        "boot",
        "Checks that each node's services would start again after a reboot and that no operation \
         was left unfinished.",
    ),
    (
        "scripts",
        "Checks that the HA agent and witness scripts on the nodes come from this version of \
         mfsctl.",
    ),
    (
        "packages",
        "Checks that both masters have the same MooseFS and DRBD versions and that daemons run the \
         installed version.",
    ),
    (
        "jobs",
        "Checks that the nodes run their scheduled jobs and that no job has failed or is overdue.",
    ),
    // The rules that are not in `RULES`.
    (
        "doctor",
        "Checks that there are no problems in the areas that only `mfsctl doctor` examines, such \
         as name resolution, MTU, unit settings, security, drift from the inventory and the \
         capacity forecast.",
    ),
    (
        "slow",
        "Checks that the cluster is not slowed by swapping, CPU load, packet loss, slow disks, \
         background work or busy clients.",
    ),
    (
        "takeover",
        "Checks that the reports of the two HA agents show no faults and do not contradict each \
         other.",
    ),
    (
        "ports",
        "Checks that each node can reach the TCP ports that its roles need, including those needed \
         after a failover.",
    ),
];

#[cfg(test)]
mod tests {
    //! Tests that the explanations cover all health rules.

    use super::RULE_EXPLANATIONS;
    use crate::health::RULES;

    #[test]
    fn every_rule_has_exactly_one_explanation() {
        for (rule, _) in RULES {
            assert_eq!(
                RULE_EXPLANATIONS.iter().filter(|(name, _)| name == rule).count(),
                1,
                "{rule}"
            );
        }
    }
}

//! The configuration and the programs of DRBD, keepalived, the HA agent and the witnesses. The HA
//! agent's state files are in [`crate::ha`].

declare_files! {
    /// Loads DRBD and XFS at boot.
    DRBD_MODULES_LOAD = "/etc/modules-load.d/drbd.conf", Masters, Text, WithHa;
    /// Keeps multipathd away from DRBD's devices.
    MULTIPATH_CONF = "/etc/multipath/conf.d/mfs-ha.conf", Masters, Text, WithHa;
    /// Includes DRBD's other files.
    DRBD_CONF = "/etc/drbd.conf", Masters, Text, WithHa;
    /// DRBD's common settings. Only root may read them while they hold a secret.
    DRBD_COMMON = "/etc/drbd.d/global_common.conf", Masters, Text, WithHa;
    /// The DRBD resource, with its secret.
    DRBD_RESOURCE = "/etc/drbd.d/*.res", Masters, Secret, WithHa;
    /// Runs the rollback check before the old unit starts DRBD.
    DRBD_DROP_IN = "/etc/systemd/system/drbd.service.d/mfs-ha.conf", Masters, Text, WithHa;
    /// Lets the HA agent bring the resource up.
    DRBD_INSTANCE_DROP_IN = "/etc/systemd/system/drbd@*.service.d/mfs-ha.conf",
        Masters, Text, WithHa;
    /// The election of a master. Only root may read it if it has a password.
    KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf", Masters, Text, WithHa;
    /// Ties keepalived's unit to the HA agent.
    KEEPALIVED_DROP_IN = "/etc/systemd/system/keepalived.service.d/mfs-ha.conf",
        Masters, Text, WithHa;
    /// Lets the HA agent check, start and stop mfsmaster.
    MASTER_DROP_IN = "/etc/systemd/system/moosefs-master.service.d/mfs-ha.conf",
        Masters, Text, WithHa;
    /// The script that keepalived calls.
    HA_VRRP = "/usr/libexec/keepalived/mfs-ha-vrrp", Masters, Program, WithHa;
    /// Its predecessor in the first release.
    OLD_HEALTH_SCRIPT = "/usr/local/sbin/mfs-ha-healthy", Masters, Program, WithHa;
    /// The HA agent's settings as shell assignments, with the witness secret.
    HA_CONF = "/etc/mfs-ha.conf", Masters, Secret, WithHa;
    /// The script in `vip.command`, which may contain credentials.
    VIP_COMMAND_FILE = "/etc/mfs-ha-vip-command", Masters, Secret, WithHa;
    /// Runs the node program.
    HA_SCRIPT = "/usr/local/sbin/mfs-ha", Masters, Program, WithHa;
    /// The unit of the HA agent.
    HA_UNIT_FILE = "/etc/systemd/system/mfs-ha.service", Masters, Text, WithHa;
    /// The unit that guards the agent's health lease.
    HA_AGENT_UNIT_FILE = "/etc/systemd/system/mfs-ha-agent.service", Masters, Text, WithHa;
    /// The unit of the warm standby.
    WARM_UNIT_FILE = "/etc/systemd/system/mfs-warm.service", Masters, Text, WithHa;
    /// The directory of the node program.
    PROGRAM_DIR = "/usr/local/lib/mfs-ha", All, Directory, WithCluster;
    /// The node program, on masters, witnesses, chunkservers and the nodes with backups.
    /// `remove-ha` leaves it only on chunkservers.
    HA_PROGRAM = "/usr/local/lib/mfs-ha/program", All, Program, WithCluster;
    /// The library that gives mfsmaster group commit.
    GROUP_COMMIT_LIBRARY = "/usr/local/lib/mfs-ha/group-commit.so", Masters, Program, WithHa;
    /// The source of the SELinux policy module.
    SELINUX_MODULE = "/usr/local/lib/mfs-ha/mfsctl.cil", All, Text, WithHa;
    /// The HA agent's state since the boot.
    HA_RUN_DIR = "/run/mfs-ha", Masters, Directory, WithHa;
    /// The HA agent's persistent state. Only saved metadata outlasts `remove-ha`.
    HA_VAR_DIR = "/var/lib/mfs-ha", Masters, PrivateDirectory, WithData;
    /// The HA agent's files on the metadata volume.
    HA_VOLUME_DIR = "**/.mfs-ha", Masters, PrivateDirectory, WithData;
    /// Runs the witness for one request.
    WITNESS_SCRIPT = "/usr/local/sbin/mfs-witness", Witnesses, Program, WithHa;
    /// The witness's settings as shell assignments, with the witness secret.
    WITNESS_CONF = "/etc/mfs-witness.conf", Witnesses, Secret, WithHa;
    /// The witness's port.
    WITNESS_SOCKET_FILE = "/etc/systemd/system/mfs-witness.socket", Witnesses, Text, WithHa;
    /// The unit that is started for each connection.
    WITNESS_SERVICE_FILE = "/etc/systemd/system/mfs-witness@.service", Witnesses, Text, WithHa;
    /// The vote. The file `RESOURCE` has the lines `HOLDER TOKEN`, and `REVISION votes` or
    /// `REVISION abstains`. `RESOURCE.NODE.checkpoint` has a master's witness epoch and checkpoint.
    WITNESS_DIR = "/var/lib/mfs-witness", Witnesses, Tree, WithHa;
}

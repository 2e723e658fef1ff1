//! The files of MooseFS's daemons and mounts.

declare_files! {
    /// The settings of mfsmaster, with the `AUTH_CODE`.
    MASTER_CFG = "/etc/mfs/mfsmaster.cfg", Masters, DaemonConfig, WithCluster;
    /// Who may mount what, with passwords.
    EXPORTS_CFG = "/etc/mfs/mfsexports.cfg", Masters, DaemonConfig, WithCluster;
    /// Which address belongs to which rack.
    TOPOLOGY_CFG = "/etc/mfs/mfstopology.cfg", Masters, Text, WithCluster;
    /// The addresses at which clients in other networks reach the chunkservers.
    IP_MAP_CFG = "/etc/mfs/mfsipmap.cfg", Masters, Text, WithCluster;
    /// The settings of the web monitor after MooseFS 4.57.6.
    GUI_CFG = "/etc/mfs/mfsgui.cfg", Masters, Text, WithCluster;
    /// The address and the port of the older web monitor.
    CGI_DROP_IN = "/etc/systemd/system/moosefs-cgiserv.service.d/mfsctl.conf",
        Masters, Text, WithCluster;
    /// The settings of mfsmetalogger.
    METALOGGER_CFG = "/etc/mfs/mfsmetalogger.cfg", Metaloggers, Text, WithCluster;
    /// Additions to the metalogger's unit.
    METALOGGER_DROP_IN = "/etc/systemd/system/moosefs-metalogger.service.d/mfsctl.conf",
        Metaloggers, Text, WithCluster;
    /// The settings of mfschunkserver, with the `AUTH_CODE`. A chunkserver's files have its group.
    CHUNKSERVER_CFG = "/etc/mfs/mfschunkserver.cfg", Chunkservers, DaemonConfig, WithCluster;
    /// The data directories, one per line.
    HDD_CFG = "/etc/mfs/mfshdd.cfg", Chunkservers, DaemonConfig, WithCluster;
    /// The mount point on which each data directory belongs. With instances, comments name each unit
    /// with its directories.
    CHUNK_MOUNTS = "/etc/mfs/chunk-mounts", Chunkservers, Text, WithCluster;
    /// Keeps the chunkserver out of data directories that are not mounted.
    PROTECT_SCRIPT = "/usr/local/sbin/mfs-protect-mount-points", Chunkservers, Program, WithCluster;
    /// Additions to the chunkserver's unit.
    CHUNKSERVER_DROP_IN = "/etc/systemd/system/moosefs-chunkserver.service.d/mfsctl.conf",
        Chunkservers, Text, WithCluster;
    /// The settings of a chunkserver instance, with the `AUTH_CODE`.
    INSTANCE_CFG = "/etc/mfs/*/mfschunkserver.cfg", Chunkservers, DaemonConfig, WithCluster;
    /// The data directories of an instance.
    INSTANCE_HDD_CFG = "/etc/mfs/*/mfshdd.cfg", Chunkservers, DaemonConfig, WithCluster;
    /// The unit of an instance.
    INSTANCE_UNIT_FILE = "/etc/systemd/system/moosefs-chunkserver@*.service",
        Chunkservers, Text, WithCluster;
    /// The settings of an instance that MooseFS's own template unit starts. `adopt` only reads them.
    TEMPLATE_INSTANCE_CFG = "/etc/mfs-*/mfschunkserver.cfg", Chunkservers, Shared, Operator;
    /// The library that makes mfschunkserver acknowledge only what is on its disks.
    CHUNK_COMMIT_LIBRARY = "/usr/local/lib/mfs-ha/chunk-commit.so",
        Chunkservers, Program, WithCluster;
    /// The result of the trial of that library with the installed mfschunkserver.
    CHUNK_COMMIT_VERDICT = "/usr/local/lib/mfs-ha/chunk-commit-verdict",
        Chunkservers, Text, WithCluster;
    /// For each chunkserver, the environment that loads that library, and its counters.
    CHUNK_COMMIT_RUN_DIR = "/run/mfs-chunk-commit", Chunkservers, Tree, Reboot;
    /// One empty file for each chunk that is being written on a disk. They belong to the owner of
    /// the disk.
    WRITE_INTENTS = "**/.write-intents", Chunkservers, DaemonTree, WithData;
    /// The disk errors that `file repair --all` has dismissed, one id per line.
    DISMISSED_DISK_ERRORS = "/run/mfsctl-dismissed-disk-errors", Chunkservers, Text, Reboot;
    /// The replicas that `file repair` has saved on a disk. They belong to the owner of the disk.
    SAVED_REPLICAS = "**/mfsctl-saved", Chunkservers, Tree, Operator;
    /// The options of the mounts.
    MOUNTS_DIR = "/etc/mfs/mounts", Clients, Directory, WithCluster;
    /// The options of one mount, with its password.
    MOUNT_OPTIONS = "/etc/mfs/mounts/*.cfg", Clients, Secret, WithCluster;
    /// Loads FUSE at boot, because not every system creates its device in time.
    FUSE_MODULE = "/etc/modules-load.d/mfsctl-fuse.conf", Clients, Text, WithCluster;
    /// Protects unmounted mount points, and replaces stale mounts.
    MOUNT_GUARD_SCRIPT = "/usr/local/sbin/mfs-mount-guard", Clients, Program, WithCluster;
    /// Runs that script.
    MOUNT_GUARD_UNIT_FILE = "/etc/systemd/system/mfs-mount-guard.service", Clients, Text, WithCluster;
    /// The mount points that it guards, one per line.
    GUARDED_MOUNTS = "/etc/mfs/guarded-mounts", Clients, Text, WithCluster;
    /// Holds the temporary mount through which mfsctl 1 creates the tenants' directories.
    ADMIN_DIR = "/run/mfsctl-admin", Clients, Tree, WithHa;
    /// That mount, whose name marks a session as mfsctl's own.
    ADMIN_MOUNT = "/run/mfsctl-admin/mnt", Clients, Special, WithHa;
    /// The tenants' directories that mfsctl 1 has created, one per line. It is no longer read.
    TENANTS_STAMP = "/var/lib/mfsctl/tenants", Clients, Secret, WithCluster;
}

/// The line of [`EXPORTS_CFG`] that mfsctl's own exports follow.
pub const OWN_EXPORTS_HEADING: &str =
    "# mfsctl's own access, for the file commands, the jobs and the tenants.\n";

/// Splits the text of [`EXPORTS_CFG`] into the users' exports and mfsctl's own.
pub fn split_exports(text: &str) -> (&str, &str) {
    text.split_once(OWN_EXPORTS_HEADING).unwrap_or((text, ""))
}

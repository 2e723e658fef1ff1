//! [`CheckName`], the names of all preflight and post-change checks. Code refers to them by type,
//! so a misspelled name does not compile.

use std::fmt;

use serde::{Serialize, Serializer};

macro_rules! check_names {
    ($($variant:ident = $text:literal: $explanation:literal,)*) => {
        /// The name of a pre-check or check. Its text is a released interface: it appears in
        /// playbooks, in JSON and after `--accept`.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub enum CheckName {
            /// Placeholder in an answer that its caller has yet to name.
            #[default]
            Unnamed,
            $($variant,)*
        }

        impl CheckName {
            /// All names except [`Self::Unnamed`].
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            pub const fn as_str(self) -> &'static str {
                match self {
                    Self::Unnamed => "",
                    $(Self::$variant => $text,)*
                }
            }

            /// Returns what the check requires, for `mfsctl doctor --explain`. The text is empty
            /// for [`Self::Unnamed`].
            pub const fn explanation(self) -> &'static str {
                match self {
                    Self::Unnamed => "",
                    $(Self::$variant => $explanation,)*
                }
            }
        }
    };
}

check_names! {
    // Before a switchover or a restore.
    MasterAnswers = "master-answers":
        "The active MooseFS master must answer queries, because other checks depend on the state \
         that it reports.",
    OneActive = "one-active":
        "Both masters must be reachable. The active master, and only that master, must be DRBD \
         Primary, hold the virtual IP and run mfsmaster.",
    StandbyReady = "standby-ready":
        "The standby must be reachable, its HA agent must report it as healthy, and nothing may \
         prevent its promotion.",
    ReplicationInSync = "replication-in-sync":
        "DRBD must be Connected and UpToDate on both masters, with no resync and no suspended I/O, \
         so that the standby has the current metadata.",
    TakeoverRuns = "takeover-runs":
        "Both masters must run keepalived, the HA agent and its worker, and automatic failover \
         must not be paused.",
    StandbyClean = "standby-clean":
        "The standby's mount point for the metadata volume must be an empty directory with nothing \
         mounted on it. An mfsmaster started by mistake would use any files left in that \
         directory.",
    SameVersions = "same-versions":
        "The masters must have the same MooseFS version, or versions that let each take over from \
         the other. The running version must also be able to read the metadata that the next \
         mfsmaster will save, or the change cannot be reversed.",
    SameConfiguration = "same-configuration":
        "Both masters must have the same mfsmaster configuration, exports, topology, DRBD \
         configuration, HA script and virtual IP. Differences due to different versions of the HA \
         agent or DRBD are allowed.",
    ConfigurationTried = "configuration-tried":
        "The standby's mfsmaster must not have rejected any of its configuration in the last test \
         start. The check also passes if no test could run yet.",
    VolumeSpace = "volume-space":
        "The metadata volume must not be full and must have free space for twice the size of the \
         metadata, because the next master writes a new metadata file while it keeps the old one.",
    MetadataStored = "metadata-stored":
        "The master's last hourly metadata save must have succeeded. The check also passes if \
         there has been no save since the master started.",
    ChunkserversConnected = "chunkservers-connected":
        "All chunkservers must be connected to the master, because an offline chunkserver may hold \
         the only replica of a chunk. The chunkserver affected by a removal or an interrupted \
         upgrade is exempt.",
    MetaloggersCurrent = "metaloggers-current":
        "Every metalogger must be connected to the master and have a full copy of this file \
         system's metadata.",
    RestoreTargetUsable = "restore-target-usable":
        "The master that receives the restored metadata must have an UpToDate DRBD disk and must \
         not have been rolled back. If the other master is the DRBD Primary, mfsctl must be able \
         to reach it.",
    RestoreNoSplitBrain = "restore-no-split-brain":
        "If both masters are reachable, neither may be StandAlone, and DRBD must not have refused \
         to connect them because their data diverged. After a split brain, compare both sides \
         before restoring anything.",
    RestoreTakeoverRuns = "restore-takeover-runs":
        "The master that receives the restored metadata must run keepalived, the HA agent and its \
         worker, and must not be stopped on purpose. Otherwise nothing would start mfsmaster after \
         the restore.",
    // After a switchover, a restore or a stop.
    OneMasterAnswers = "one-master-answers":
        "After the change, the MooseFS master must answer at the virtual IP.",
    TargetIsActive = "target-is-active":
        "After the change, the target master must be DRBD Primary, have the metadata volume \
         mounted, hold the virtual IP and run mfsmaster.",
    OldMasterInactive = "old-master-inactive":
        "The previously active master must have left the DRBD Primary role, unmounted the metadata \
         volume, released the virtual IP and stopped mfsmaster. Its HA agent must report it as \
         healthy.",
    MetadataIdSame = "metadata-id-same":
        "The metadata id must be the same as before the change. A different id means that the \
         master serves another file system.",
    MetadataVersionNotLower = "metadata-version-not-lower":
        "The metadata version must be at least as high as before. A lower version means that \
         metadata changes were lost.",
    ChunkserversBack = "chunkservers-back": "Every chunkserver that was connected before the \
                                             change must have reconnected to the master.",
    SessionsBack = "sessions-back": "Every client session that was connected before the change \
                                     must have reconnected to the master.",
    ChunksNotWorse = "chunks-not-worse":
        "The number of missing chunks must not be higher than before the change.",
    ReplicationInSyncAgain = "replication-in-sync-again":
        "After the change, the active master must report DRBD as Connected and UpToDate on both \
         sides.",
    EveryChunkserverConnected = "every-chunkserver-connected":
        "After a restore, every reachable chunkserver must be connected to the master. A \
         chunkserver stops if the restored metadata belongs to another file system.",
    NoChunkMissing = "no-chunk-missing":
        "After a restore, the master must report no missing chunks. Chunks can be missing because \
         a chunkserver is offline or because the restored metadata does not match the stored \
         chunks.",
    MetadataStoredWhole = "metadata-stored-whole":
        "The stopped master must have saved a complete metadata file of the same file system, with \
         at least the metadata version that it last reported.",
    // Before a node or a disk is removed, or labels change.
    ChunksWhole = "chunks-whole":
        "Before a chunkserver or disk is removed, the master must have finished counting chunks, \
         and no chunk may be missing, endangered or under goal.",
    DisksListed = "disks-listed":
        "Every directory in the node's mfshdd.cfg must be in the inventory. A removal rewrites \
         that file, so the chunks in an unlisted directory would become unavailable at once.",
    NoMaintenance = "no-maintenance":
        "No other chunkserver may be in maintenance mode during a removal or an upgrade. Such a \
         chunkserver receives no replicas from disks marked for removal, and replication pauses \
         while it is offline.",
    EnoughChunkservers = "enough-chunkservers":
        "Enough other chunkservers must accept chunks to satisfy the highest goal in use, erasure \
         coding and strict storage classes.",
    StorageClasses = "storage-classes":
        "The change must not leave files with fewer replicas, or with replicas on chunkservers \
         that lack the labels of their storage class. A new class must not use a word such as SSD \
         as a label, because each letter is a separate label.",
    SpaceElsewhere = "space-elsewhere":
        "The chunks to be moved, including those of removals in progress, must fit into 90 % of \
         the free space on the other chunkservers.",
    AnotherDisk = "another-disk":
        "The chunkserver must keep at least one data directory that is not being removed. To \
         remove the whole chunkserver, use `mfsctl node remove`.",
    Witnesses = "witnesses":
        "A removal must leave at least three witnesses, and a stop must leave a quorum, which a \
         master needs to serve without its peer. In a cluster with one or two witnesses, one may \
         stop if both masters stay in sync and no other witness is offline.",
    MetaloggersLeft = "metaloggers-left":
        "When a metalogger is stopped or removed, another must stay in service, so that metadata \
         changes are still recorded outside the metadata volume.",
    // Before and after a reboot.
    NextKernel = "next-kernel":
        "The kernel that a master boots next must have a DRBD module of the major version that \
         runs now, because the metadata formats of DRBD 8 and 9 are incompatible.",
    DisksScanned = "disks-scanned": "After a reboot, the node's chunkserver must have finished \
                                     scanning all its disks.",
    NoNewProblems = "no-new-problems":
        "After a reboot, the cluster must have no new warnings or critical findings. Version \
         differences between the masters are ignored, because they last until both are updated.",
    // Before a conversion stops the single master.
    OutsideClients = "outside-clients":
        "Every client outside the inventory must be connected to the virtual IP. One that was \
         mounted by a name follows too once that name resolves to the virtual IP, but mfsctl cannot \
         see that.",
    // Before the exports change.
    NarrowerExports = "narrower-exports":
        "The new exports must admit every address that the present ones admit, because a client that \
         is not mounted right now leaves no trace on the master.",
    // Before the masters get a virtual IP.
    VirtualIp = "virtual-ip":
        "No host other than the masters may answer ARP requests for the virtual IP, and at least \
         one master must be able to test this. A router with proxy ARP can fail the check even if \
         the address is free.",
    // Before an upgrade.
    NodesReachable = "nodes-reachable":
        "For an upgrade, both masters and all nodes to be upgraded, except clients, must be \
         reachable over SSH. For a reboot, the node must be reachable before and afterwards.",
    NotOlder = "not-older":
        "The target version must not be older than the version installed on any node to be \
         upgraded, because mfsctl never downgrades.",
    PackagesOffered = "packages-offered":
        "Every node to be upgraded must already have the MooseFS package for its role. The target \
         version of each required package must be installed or available from the node's \
         repositories.",
    PackagesNotHeld = "packages-not-held":
        "None of the packages to be upgraded may be held, version-locked or excluded in the \
         package manager.",
    DiskSpace = "disk-space": "Every node with packages to install must have at least 100 MiB of \
                               free space under both / and /var.",
    Order = "order":
        "Roles must be upgraded in this order: masters, metaloggers, chunkservers, clients. An \
         older master may not understand a newer chunkserver or client.",
    ChunksSafe = "chunks-safe":
        "Before a chunkserver is upgraded, the master must have finished counting chunks, and two \
         consecutive readings must show no chunk missing, endangered or under goal.",
    NoGoal1 = "no-goal-1":
        "No chunk may have goal 1, because such a chunk cannot be read or written while its \
         chunkserver restarts. Files in the trash and deleted files that are still open count too.",
    NoRemoval = "no-removal":
        "Before a chunkserver is upgraded, all chunks on disks marked for removal must have been \
         replicated elsewhere.",
    // Before a node is stopped.
    Master = "master":
        "A master may stop only if the other master is active, keeps running and has an UpToDate \
         DRBD disk. To stop the active master, switch over first.",
    Clients = "clients":
        "No file may be open on the MooseFS mounts of a client that is to stop, because processes \
         would lose access to their open files.",
    Chunks = "chunks":
        "Before a chunkserver stops and after it reboots, the master must have finished counting \
         chunks, and no chunk may be missing, endangered or under goal. If the chunkserver is \
         already stopped, only missing chunks count.",
    OtherChunkservers = "other-chunkservers":
        "Before a chunkserver stops, all other chunkservers must be connected, including any that \
         the master knows but the inventory does not list.",
    Maintenance = "maintenance":
        "No chunkserver that keeps running may be in maintenance mode, because an administrator \
         may stop such a chunkserver at any moment.",
    ChunksLost = "chunks-lost":
        "Every chunk must have a replica on a chunkserver that keeps running, or it is unreadable \
         during the stop. The master's counters do not show where each chunk is stored, so the \
         check assumes the worst case.",
    ChunkserversLeft = "chunkservers-left":
        "At least one connected chunkserver must keep running, and each strict storage class must \
         keep a chunkserver with the required labels, so that clients can still write.",
    Removal = "removal": "Before a chunkserver stops, all chunks on disks marked for removal must \
                          have been replicated elsewhere.",
    // The requirements of the nodes.
    Programs = "programs":
        "The system programs that mfsctl needs must be installed on the node. The check also fails \
         if the node's requirements could not be examined.",
    Kernel = "kernel":
        "A master needs DRBD, and a client needs /dev/fuse. On a node that cannot load kernel \
         modules, such as a container, they must already be available.",
    Memory = "memory":
        "A master should have at least 512 MiB of memory, and a node that has yet to load the \
         SELinux policy module should have 700 MiB. This check only warns.",
    FreeSpace = "free-space":
        "Every node must have at least 200 MiB of free space under both / and /var.",
    Addresses = "addresses":
        "Each node should have its inventory address as a static address and connect from it, \
         because masters and witnesses identify nodes by address. The masters should share a \
         subnet unless `vip.command` is set, so that ARP can move the virtual IP.",
    Ports = "ports":
        "Each node must be able to reach the TCP ports that its roles use on other nodes. A \
         refused connection passes, because the service may not be listening yet.",
    Packages = "packages":
        "The inventory's package source must offer the missing MooseFS packages of each node, in \
         the inventory's version line.",
    Clocks = "clocks": "The clocks of any two nodes should differ by at most 2 seconds. This check \
                        only warns.",
    OtherSoftware = "other-software":
        "On masters and chunkservers, fapolicyd should allow the node program, and automatic \
         updates should not reboot the node or restart the cluster's services. This check only \
         warns.",
    // After a start.
    MastersFit = "masters-fit":
        "Each started master must either run mfsmaster and hold the virtual IP, or be reported as \
         healthy by its HA agent.",
    ChunkserversSeen = "chunkservers-seen":
        "Each started chunkserver must be connected to the master.",
    MetaloggersSeen = "metaloggers-seen":
        "Each started metalogger must be connected to the master.",
    MountsAnswer = "mounts-answer": "On each started client, every MooseFS mount must be mounted, \
                                     respond and be accepted by the master.",
}

impl fmt::Display for CheckName {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for CheckName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

//! Finding definitions for the master pair: the virtual IP, DRBD, the metadata volume and which
//! master is active. [`ALL`] lists them.

super::entries! {
    VIP_EARLIER: Warning "vip-earlier", "a master still has a previous virtual IP",
        "Clients and chunkservers that know only this address are cut off when the service moves.",
        "`mfsctl provision` removes the old address once every node knows the new one; --verbose \
         shows which nodes still need it. Configure the new address on machines outside the \
         inventory first; `mfsctl switchover` then moves them to it.";
    VIP_TWO: Critical "vip-two", "both masters hold the virtual IP",
        "Clients and chunkservers reach either master at random. One of the masters does not \
         serve, or serves different metadata.",
        "Remove the address from the master that is not serving (`ip address del`): `mfsctl \
         status` shows the command. Then find out why that master kept the address.";
    VIP_CONFLICT: Critical "vip-conflict", "another host answers ARP for the virtual IP",
        "Clients and chunkservers reach that host or the master at random, and the master diverts \
         that host's traffic. This is only a notice if the host also answers for a master's own \
         address, as a router with proxy ARP does.",
        "Find the host by its MAC address and give it another IP address. If the host must keep \
         its address, change the virtual IP in the inventory.";
    VIP_NOT_PROBED: Notice "vip-not-probed", "the virtual IP could not be probed with ARP",
        "An address conflict with another host would go unnoticed.",
        "Fix the reported cause. On a network without ARP over Ethernet, verify manually that the \
         address is reserved.";
    VIP_NOWHERE: Critical "vip-nowhere", "no master holds the virtual IP",
        "Clients, chunkservers and metaloggers cannot reach the master: the file system hangs.",
        "Find out why neither master took over: `mfsctl ha status`, then `mfsctl logs masters \
         --unit ha`.";
    VIP_UNSEEN: Warning "vip-unseen", "no reachable master holds the virtual IP",
        "The address is either on the unreachable master or unassigned. mfsctl cannot tell which.",
        "Make the other master reachable, or check at its console whether it still serves, before \
         you move anything.";
    VIP_NOT_ON_PRIMARY: Critical "vip-not-on-primary",
        "the virtual IP is on a node that is not Primary",
        "Clients connect to a node that has no metadata.",
        "If no failover is in progress (`mfsctl ha status`), remove the address from the node (`ip \
         address del`): `mfsctl status` shows the command.";
    VIP_WITHOUT_MASTER: Critical "vip-without-master",
        "the virtual IP is on a node where no MooseFS master runs",
        "Clients reach the right machine, but get no response. The file system hangs, and after \
         about two minutes applications get EIO.",
        "See `mfsctl logs masters --unit master --unit ha`. The other master takes over if it is \
         healthy and automatic failover is not paused.";
    MASTER_WITHOUT_VIP: Critical "master-without-vip",
        "the Primary runs the MooseFS master, but does not hold the virtual IP",
        "The master is running, but clients cannot reach it.",
        "See `mfsctl logs masters --unit ha`: normally the HA agent adds the address again. \
         `mfsctl ha status` shows the requested role.";
    MASTER_ON_STANDBY: Critical "master-on-standby",
        "a MooseFS master runs where the metadata volume is not mounted",
        "This mfsmaster serves the wrong metadata, or none. Metaloggers that connect to it delete \
         their copies within seconds, and chunkservers shut down.",
        "Run `mfs-ha demote` on the node immediately to stop mfsmaster. Copy the metaloggers' \
         directories before anybody uses them.";
    MASTER_NOT_RUNNING: Critical "master-not-running", "the Primary has no running MooseFS master",
        "Nothing serves metadata: the file system hangs.",
        "See `mfsctl logs masters --unit master --unit ha`.";
    MASTER_AT_BOOT: Warning "master-at-boot", "moosefs-master is enabled at boot",
        "At the next boot, mfsmaster starts outside the HA agent's control, even if the metadata \
         volume is not mounted.",
        "Run `systemctl disable moosefs-master` on the node: only the HA agent may start \
         mfsmaster. `mfsctl doctor --fix` does it.";
    MASTER_AT_BOOT_OTHERWISE: Warning "master-at-boot-otherwise",
        "something other than its unit starts mfsmaster at boot or on a schedule",
        "A start from SysV links, rc.local or cron bypasses the HA agent: after a boot, a second \
         master may serve.",
        "Remove the entry from the reported file. Only the HA agent may start mfsmaster.";
    MASTER_UNGUARDED: Warning "master-unguarded",
        "moosefs-master can start where the metadata volume is not mounted",
        "`systemctl start moosefs-master`, by hand or by a package, then starts an empty file \
         system in the empty mount point.",
        "`mfsctl provision --only takeover` writes the unit's drop-in again.";
    UNIT_PACKAGED: Warning "unit-packaged", "moosefs-master runs with the package's own unit",
        "The unit's PIDFile is not in the DATA_PATH, so systemd considers a running master failed. \
         Its timeouts (1800 s) are longer than any failover.",
        "Run `mfsctl provision --only takeover`: it writes the drop-in that corrects this.";
    UNIT_TIMEOUTS: Warning "unit-timeouts",
        "a unit's timeouts are unsuitable for automatic failover",
        "A timeout can kill mfsmaster while it loads or saves large metadata.",
        "Run `mfsctl provision --only takeover`: it writes the drop-in again.";
    DRBD_TWO_PRIMARIES: Critical "drbd-two-primaries", "both masters are Primary",
        "The two masters make conflicting changes to the same file system. One master's changes \
         will be lost.",
        "On the master without the virtual IP, run `mfs-ha hold 3600 two-masters` and `mfs-ha \
         demote` immediately. Then run `mfsctl split-brain show`. If both or neither have the \
         address, run that command first: it shows which side to keep.";
    DRBD_NO_PRIMARY: Critical "drbd-no-primary", "neither master is Primary",
        "Nothing serves metadata: the file system hangs.",
        "`mfsctl ha status` and `mfsctl logs masters --unit ha` show why neither is promoted.";
    DRBD_PRIMARY_UNSEEN: Warning "drbd-primary-unseen", "no reachable master is Primary",
        "The unreachable master may be serving, or may be down. If you promote the reachable \
         master manually, both may change data.",
        "Make the other master reachable. Do not promote this master until you are certain that \
         the other one is down.";
    DRBD_DOWN: Critical "drbd-down", "the DRBD resource is not up",
        "This master has no replicated volume and cannot take over.",
        "`mfsctl provision --limit NODE --only storage,drbd`, which also sets up a new, empty \
         disk.";
    SPLIT_BRAIN: Critical "split-brain", "the masters' data has diverged (split brain)",
        "Replication does not resume automatically. The changes of one side must be discarded.",
        "`mfsctl split-brain show` compares both sides, `mfsctl split-brain resolve --keep MASTER` \
         repairs it.";
    DRBD_UNRELATED: Critical "drbd-unrelated", "the masters' volumes hold unrelated data",
        "One volume was recreated, or belongs to another cluster. Nothing is replicated, and that \
         master cannot take over.",
        "`mfsctl split-brain show` shows which master has this cluster's metadata. `mfsctl \
         split-brain resolve --keep MASTER` copies its volume to the other master.";
    DRBD_STANDALONE: Critical "drbd-standalone", "DRBD does not try to connect",
        "New metadata is on one disk only. Somebody disconnected DRBD, the peer was refused, or \
         the data diverged.",
        "`mfsctl split-brain show` shows the cause. If it is not a split brain: `drbdadm connect \
         mfs` on the node.";
    DRBD_SECRET_DIFFERS: Critical "drbd-secret-differs", "the masters' DRBD secrets differ",
        "The masters reject each other: replication stops at the next disconnect.",
        "`mfsctl provision --limit masters --only drbd` writes the inventory's secret on both \
         masters and connects them.";
    DRBD_PEER_TOO_SMALL: Critical "drbd-peer-too-small",
        "DRBD refuses the peer because its disk is too small",
        "Nothing is replicated.",
        "See `mfsctl docs rebuild standby`: growing the volumes is not possible while the masters \
         refuse each other.";
    VOLUME_SIZES_DIFFER: Warning "volume-sizes-differ",
        "the logical volumes under DRBD differ in size",
        "DRBD uses the size of the smaller volume. If the larger volume is recreated, DRBD rejects \
         the smaller one.",
        "`mfsctl grow --size SIZE`, with the size of the larger volume, extends and compares both \
         volumes. If the masters are not connected: `mfsctl docs rebuild standby`.";
    VOLUME_NEEDS_REBUILD: Critical "volume-needs-rebuild",
        "the standby's metadata volume cannot be used",
        "Only one copy of the metadata is left, and the standby cannot take over.",
        "`mfsctl node rebuild NODE` saves what is readable, and copies the active master's volume.";
    VOLUMES_LOST: Critical "volumes-lost", "neither master has a volume that it could serve",
        "The cluster stays down until the metadata is restored.",
        "If a lost disk can be reattached, do that. Otherwise `mfsctl restore-meta` creates new \
         volumes, and restores the best copy of the metadata.";
    DRBD_WAITING: Warning "drbd-waiting", "DRBD is waiting for the peer",
        "Changes are on one machine only until the peer is back.",
        "Check that the other master is running, and that no firewall blocks the port. See also \
         the findings for that master.";
    DRBD_SYNCING: Warning "drbd-syncing", "a resync is running",
        "Until the resync finishes, the master with the older data cannot take over.",
        "Wait for the resync to finish. `mfsctl status` shows the remaining time. If it stalls, \
         `mfsctl doctor` tests the network.";
    DRBD_SYNC_PAUSED: Warning "drbd-sync-paused", "a resync is paused",
        "The master with the older data cannot take over, and a manually paused resync does not \
         resume automatically.",
        "`drbdadm resume-sync mfs` on the master that paused the resync, which the finding names.";
    DRBD_CONGESTED: Warning "drbd-congested",
        "the peer falls behind because the network is congested",
        "If the Primary dies now, the changes that the peer does not have yet are lost.",
        "Find out what slows down the replication network. DRBD resyncs automatically afterwards.";
    DRBD_UNCONFIGURED: Critical "drbd-unconfigured",
        "the DRBD device has neither a disk nor a connection",
        "This master has no copy of the metadata.",
        "`mfsctl provision --limit NODE --only storage,drbd`, which also sets up a new, empty \
         disk.";
    DRBD_CHANGING: Warning "drbd-changing", "DRBD is changing its state",
        "This is normal for a few seconds, but indicates a fault if it persists.",
        "Check again in a few seconds. If the state persists, check the replication network and \
         the kernel log.";
    DRBD_STATE_UNKNOWN: Notice "drbd-state-unknown", "DRBD is in a state that mfsctl does not know",
        "mfsctl cannot tell whether this state is healthy.",
        "See drbdsetup(8).";
    DRBD_DISKLESS: Critical "drbd-diskless", "DRBD has no backing disk on a master",
        "Only one copy of the metadata is left. A diskless Primary steps down automatically, even \
         if the other master cannot take over, which causes an outage. While automatic failover is \
         paused, it uses the peer's disk over the network, and stops when the peer stops.",
        "Check the disk and the kernel log. If the disk is healthy or new: `mfsctl provision \
         --limit NODE --only storage,drbd`. If DRBD still does not attach it: `mfsctl node \
         rebuild NODE`.";
    DRBD_DISK_FAILED: Critical "drbd-disk-failed", "DRBD's backing disk failed",
        "Only one copy of the metadata is left.",
        "Replace the disk (`mfsctl docs replace master disk`), then run `mfsctl node rebuild \
         NODE`: it recreates the volume and starts a resync.";
    DRBD_INCONSISTENT: Critical "drbd-inconsistent", "a copy of the metadata volume is not usable",
        "The copy was never synchronised, or a resync was interrupted: this master cannot take \
         over.",
        "Wait for the resync to finish. If none is running, connect this master to the peer that \
         is UpToDate.";
    DRBD_OUTDATED: Critical "drbd-outdated",
        "a copy of the metadata volume is older than the peer's",
        "This master must not take over: acknowledged changes would be lost.",
        "Connect this master to the peer that is UpToDate; the resync starts automatically.";
    DRBD_UNSURE: Warning "drbd-unsure", "a copy of the metadata volume may be outdated",
        "DRBD cannot tell whether this copy is the newest until the peer is connected.",
        "Connect this master to its peer.";
    DRBD_VERIFY_DIFFERS: Warning "drbd-verify-differs",
        "both copies are marked up to date, but blocks differ",
        "`drbdadm verify` found differences: one of the disks stored or returned wrong data.",
        "On the Secondary: `drbdadm disconnect mfs && drbdadm connect mfs`. The different blocks \
         are then copied again. Check the disks.";
    DRBD_FROZEN: Critical "drbd-frozen", "I/O on the metadata volume is frozen",
        "All clients are blocked. Usually the peer is lost, and this master waits for a \
         quorum. DRBD 9 also reports other causes.",
        "Bring back the network, the other master or the witnesses. The master then continues or \
         becomes the standby automatically. If they are gone for good, see `mfsctl failover \
         --force --dry-run`.";
    DRBD_NO_QUORUM: Critical "drbd-no-quorum", "DRBD has no quorum",
        "DRBD does not allow writes on this node.",
        "Make the other master or the tiebreaker reachable.";
    DRBD_VERSIONS_DIFFER: Warning "drbd-versions-differ",
        "the masters run different versions of the DRBD module",
        "Versions 8.4 and 9 replicate with each other, but their tools, states and fencing differ. \
         What works on one may not work on the other.",
        "Install the same package on both masters, the standby first. From 8.4 to 9: `mfsctl docs \
         drbd 8.4 to 9`.";
    DRBD_VERSIONS_REFUSE: Critical "drbd-versions-refuse",
        "the masters' DRBD modules do not replicate with each other",
        "Releases 9.1.0 to 9.1.7 reject 8.4. Releases since 9.1.23, 9.2.12 and 9.3.0 reject 9.0.0 \
         to 9.0.25. Releases since 9.2.17 and 9.3.1 also reject 9.2.0 to 9.2.2. This is a warning \
         while such a module is installed but not loaded.",
        "Install a release that is compatible with the older module, and reboot, the standby \
         first. Use 9.1.8 or later after 8.4, 9.0.32 after an earlier 9.0, 9.2.16 after 9.2.0 to \
         9.2.2.";
    DRBD_UPGRADE_DUE: Warning "drbd-upgrade-due",
        "DRBD 9 is installed on a master, but not in use yet",
        "The next boot loads DRBD 9, which cannot read the on-disk format of 8.4. This master then \
         has no copy of the metadata and cannot take over.",
        "`mfsctl upgrade drbd`, once DRBD 9 is installed on both masters.";
    DRBD_NEXT_BOOT: Warning "drbd-next-boot", "the newest kernel has no DRBD module",
        "After a system update, the next boot starts that kernel. This master then has no copy of \
         the metadata and cannot take over.",
        "Install the module for that kernel before rebooting, or make the running kernel the \
         default. Reboot the other master only when this master is back.";
    MOUNTED_NOT_PRIMARY: Critical "mounted-not-primary",
        "something is mounted at the mount point of the metadata volume on a node that is not \
         Primary",
        "The mounted file system is not the replicated volume: data written to it is lost at the \
         next failover.",
        "Check what is mounted (`findmnt`), then unmount it on the node: `umount /data/drbd`.";
    PRIMARY_NOT_MOUNTED: Critical "primary-not-mounted",
        "the Primary has not mounted the metadata volume",
        "mfsmaster cannot start on this node.",
        "See `mfsctl logs masters --unit ha`: the mount failed, or a failover is in progress.";
    STALE_METADATA: Critical "stale-metadata",
        "metadata is hidden under the mount point of the volume",
        "If mfsmaster starts while the volume is not mounted, it serves this stale metadata. \
         Metaloggers then delete their copies, and chunkservers shut down.",
        "Rename the directory on the node: `mv /data/drbd /data/drbd.old && mkdir /data/drbd`. The \
         command fails if the volume is mounted.";
    MOUNT_POINT_NOT_EMPTY: Warning "mount-point-not-empty",
        "files are hidden under the mount point of the volume",
        "Something wrote to the directory while the volume was not mounted. A failover hides these \
         files.",
        "Rename the directory on the node: `mv /data/drbd /data/drbd.old && mkdir /data/drbd`. The \
         command fails if the volume is mounted.";
    METADATA_TEMPLATE: Warning "metadata-template", "metadata.mfs.empty is in the DATA_PATH",
        "If there is no other metadata, `mfsmaster -a` loads this file and silently starts an \
         empty file system with a new id.",
        "Remove the file on the node: `rm /data/drbd/mfs/metadata.mfs.empty`.";
    METADATA_ELSEWHERE: Notice "metadata-elsewhere",
        "saved metadata is in the package's default directory",
        "If mfsmaster is started with the package's configuration, it serves this metadata.",
        "If you are sure that this metadata is not needed, move it out of /var/lib/mfs.";
    CHANGELOG_MODE: Critical "changelog-mode",
        "the master acknowledges changes before writing them to disk",
        "CHANGELOG_SAVE_MODE is not 2: if the active master loses power, the last acknowledged \
         changes are lost.",
        "`mfsctl provision --limit NODE --only master-config,serving` sets CHANGELOG_SAVE_MODE = \
         2.";
    CHANGELOG_TORN: Warning "changelog-torn", "a finished changelog ends with an incomplete line",
        "mfsmaster silently ignores the whole file at a restart or restore: all later changes are \
         lost.",
        "Run `mfsctl backup-meta --to DIR` before any restart of the master. `mfsctl restore-meta \
         --list` shows the newest version that each copy can restore. To repair a metalogger's \
         changelog, run `systemctl restart moosefs-metalogger`.";
    CHANGELOG_ENDLESS: Warning "changelog-endless", "changelogs are not rotated",
        "MooseFS 4.56.5 to 4.57.0 rotates the changelog only when the master stops, and \
         metaloggers up to 4.57.4 never do. The changelogs fill the disks. After a crash, the \
         master must read the whole changelog before it serves.",
        "`mfsctl upgrade all` installs 4.57.5 or later. Until then, `mfsctl switchover` rotates \
         the changelog on the masters.";
    EXPORTS_MISSING: Critical "exports-missing", "mfsexports.cfg is missing on a master",
        "Without this file, the master does not start, and a reload removes all exports.",
        "`mfsctl provision --limit NODE --only master-config,serving` writes the file. Do not \
         reload the master until then.";
    MASTER_PACKAGES_DIFFER: Warning "master-packages-differ",
        "the masters have different versions of MooseFS installed",
        "After a failover the older version may refuse the newer version's metadata.",
        "`mfsctl upgrade masters`.";
}

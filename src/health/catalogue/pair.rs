//! Finding definitions for the master pair: the virtual IP, DRBD, the metadata volume and which master is active. [`ALL`] lists them.

super::entries! {
    VIP_EARLIER: Warning "vip-earlier", "a master still has an earlier virtual address",
        "Clients and chunkservers that know only this address are cut off when the service moves.",
        "`mfsctl provision` removes it when every node knows the new one; with --verbose it says who needs it. Machines outside the \
         inventory must be told the new one first; then `mfsctl failover` moves them.";
    VIP_TWO: Critical "vip-two", "both masters hold the virtual address",
        "Clients and chunkservers reach one or the other by chance. One of them does not serve, or serves other metadata.",
        "Remove the address from the one that does not serve (`ip address del`): `mfsctl status` names the command. Then find out why it \
         kept it.";
    VIP_CONFLICT: Critical "vip-conflict", "another host answers ARP for the virtual IP",
        "Clients and chunkservers reach that host or the master by chance, and the master takes traffic away from that host. It is only a \
         notice if the host also answers for a master's own address, as a router with proxy ARP does.",
        "Find the host by its hardware address and give it another IP address. If it must keep this one, change the virtual IP in the \
         inventory.";
    VIP_NOT_PROBED: Notice "vip-not-probed", "the virtual IP could not be probed with ARP",
        "If another host uses the same address, that goes unnoticed.",
        "Fix what the message names. On a network without ARP over Ethernet, make sure yourself that the address is reserved.";
    VIP_NOWHERE: Critical "vip-nowhere", "nobody holds the virtual address",
        "No client, chunkserver or metalogger finds the master: the file system hangs.",
        "Find out why neither master took over: `mfsctl ha status`, then `mfsctl logs masters --unit ha`.";
    VIP_UNSEEN: Warning "vip-unseen", "no reachable master holds the virtual address",
        "The address is on the master that cannot be reached, or nowhere. From here both look the same.",
        "Make the other master reachable, or check at its console whether it still serves, before you move anything.";
    VIP_NOT_ON_PRIMARY: Critical "vip-not-on-primary", "the virtual address is on a node that is not Primary",
        "Clients connect to a node that has no metadata.",
        "If no takeover is in progress (`mfsctl ha status`), remove it there (`ip address del`): `mfsctl status` names the command.";
    VIP_WITHOUT_MASTER: Critical "vip-without-master", "the virtual address is on a node where no MooseFS master runs",
        "Clients reach the right machine, but nothing answers there. The file system hangs, and after about two minutes programs get EIO.",
        "See `mfsctl logs masters --unit master --unit ha`. The service moves by itself if the other master is healthy \
         and the takeover is not paused.";
    MASTER_WITHOUT_VIP: Critical "master-without-vip", "the MooseFS master runs on the Primary, but the virtual address is not there",
        "The master serves, but nobody finds it.",
        "See `mfsctl logs masters --unit ha`: normally the takeover agent adds the address again. `mfsctl ha status` shows the requested \
         role.";
    MASTER_ON_STANDBY: Critical "master-on-standby", "a MooseFS master runs where the metadata volume is not mounted",
        "It serves other metadata, or none. Metaloggers that connect to it delete their copies within seconds, and chunkservers shut down.",
        "Run `mfs-ha demote` there at once: it stops the master. Copy the metaloggers' directories before anybody uses them.";
    MASTER_NOT_RUNNING: Critical "master-not-running", "the Primary has no running MooseFS master",
        "Nothing serves metadata: the file system hangs.",
        "See `mfsctl logs masters --unit master --unit ha`.";
    MASTER_AT_BOOT: Warning "master-at-boot", "moosefs-master starts at boot by itself",
        "At the next boot it starts without the takeover, even if the metadata volume is not mounted.",
        "Run `systemctl disable moosefs-master` there: only the takeover may start it. `mfsctl doctor --fix` does it.";
    MASTER_AT_BOOT_OTHERWISE: Warning "master-at-boot-otherwise", "something other than its unit starts mfsmaster at boot or on a schedule",
        "A start from SysV links, rc.local or cron ignores the takeover: after a boot a second master may serve.",
        "Remove the entry from the file that is named. Only the takeover may start mfsmaster.";
    MASTER_UNGUARDED: Warning "master-unguarded", "moosefs-master can start where the metadata volume is not mounted",
        "`systemctl start moosefs-master`, by hand or by a package, then starts an empty file system in the empty mount point.",
        "`mfsctl provision --only takeover` writes the unit's drop-in again.";
    UNIT_PACKAGED: Warning "unit-packaged", "moosefs-master runs with the package's own unit",
        "Its PIDFile is not in the DATA_PATH, so systemd takes a running master for a failed one. Its timeouts (1800 s) are longer than \
         any takeover.",
        "Run `mfsctl provision --only takeover`: it writes the drop-in that corrects this.";
    UNIT_TIMEOUTS: Warning "unit-timeouts", "a unit's time limits do not match the takeover",
        "A time limit kills a master that loads or stores much metadata.",
        "Run `mfsctl provision --only takeover`: it writes the drop-in again.";
    DRBD_TWO_PRIMARIES: Critical "drbd-two-primaries", "both masters are Primary",
        "Two masters change the same file system in different ways. The changes of one of them will be lost.",
        "On the one without the virtual address, run `mfs-ha hold 3600 two-masters` and `mfs-ha demote` at once. Then run `mfsctl \
         split-brain show`. If both have the address, or neither, run that first: it says which side to keep.";
    DRBD_NO_PRIMARY: Critical "drbd-no-primary", "neither master is Primary",
        "Nothing serves metadata: the file system hangs.",
        "`mfsctl ha status` and `mfsctl logs masters --unit ha` show why neither is promoted.";
    DRBD_PRIMARY_UNSEEN: Warning "drbd-primary-unseen", "no reachable master is Primary",
        "The other one may serve, or be dead. If you promote this one by hand, both may change data.",
        "Make the other master reachable. Do not promote this one before you are certain that the other one is down.";
    DRBD_DOWN: Critical "drbd-down", "the DRBD resource is not up",
        "This master has no replicated volume and cannot take over.",
        "`mfsctl provision --limit NODE --only storage,drbd`, also for a new, empty disk.";
    SPLIT_BRAIN: Critical "split-brain", "both masters have changes the other has not (split brain)",
        "They do not replicate again by themselves. The changes of one side must be given up.",
        "`mfsctl split-brain show` compares both sides, `mfsctl split-brain resolve --keep MASTER` repairs it.";
    DRBD_UNRELATED: Critical "drbd-unrelated", "the masters' volumes never belonged together",
        "One was recreated, or belongs to another cluster. Nothing is replicated, and that master cannot take over.",
        "`mfsctl split-brain show` shows which one has this cluster's metadata. `mfsctl split-brain resolve --keep MASTER` copies that one \
         to the other.";
    DRBD_STANDALONE: Critical "drbd-standalone", "DRBD does not try to connect",
        "New metadata is on one disk only. Somebody disconnected DRBD, the peer was refused, or the data diverged.",
        "`mfsctl split-brain show` shows which of these it is. If it is not a split brain: `drbdadm connect mfs` there.";
    DRBD_SECRET_DIFFERS: Critical "drbd-secret-differs", "the masters' DRBD secrets differ",
        "They refuse each other: after the next lost connection nothing is replicated.",
        "`mfsctl provision --limit masters --only drbd` writes the inventory's secret on both and connects them.";
    DRBD_PEER_TOO_SMALL: Critical "drbd-peer-too-small", "DRBD refuses the peer because its disk is too small",
        "Nothing is replicated.",
        "See `mfsctl docs volumes differ`: growing the volumes is not possible while the masters refuse each other.";
    VOLUME_SIZES_DIFFER: Warning "volume-sizes-differ", "the logical volumes under DRBD differ in size",
        "DRBD uses the size of the smaller one. If the larger one is recreated, it refuses the smaller one.",
        "`mfsctl grow --size SIZE`, with the size of the larger one: it extends and compares both. If the masters are not connected: \
         `mfsctl docs volumes differ`.";
    DRBD_WAITING: Warning "drbd-waiting", "DRBD waits for the peer",
        "Changes are on one machine only until the peer is back.",
        "Check that the other master runs, and that no firewall blocks the port. Its own findings say what is wrong there.";
    DRBD_SYNCING: Warning "drbd-syncing", "a resync is running",
        "Until it ends, the side with the older data cannot take over.",
        "Wait: it ends by itself. `mfsctl status` shows how long it takes. Without progress, `mfsctl doctor` tests the network.";
    DRBD_SYNC_PAUSED: Warning "drbd-sync-paused", "a resync is paused",
        "The side with the older data cannot take over, and a resync that somebody paused does not continue by itself.",
        "`drbdadm resume-sync mfs` on the master that paused it: the finding names it.";
    DRBD_CONGESTED: Warning "drbd-congested", "the peer falls behind because the network is congested",
        "If the Primary dies now, the changes that the peer does not have yet are lost.",
        "Find out what slows down the replication network. DRBD resyncs by itself afterwards.";
    DRBD_UNCONFIGURED: Critical "drbd-unconfigured", "the DRBD device has neither a disk nor a connection",
        "This master has no copy of the metadata.",
        "`mfsctl provision --limit NODE --only storage,drbd`, also for a new, empty disk.";
    DRBD_CHANGING: Warning "drbd-changing", "DRBD is changing its state",
        "This is normal for some seconds. If it stays so, it is a fault.",
        "Look again in some seconds. If it stays so, check the replication network and the kernel log.";
    DRBD_STATE_UNKNOWN: Notice "drbd-state-unknown", "DRBD is in a state that mfsctl does not know",
        "mfsctl cannot judge it.",
        "See drbdsetup(8).";
    DRBD_DISKLESS: Critical "drbd-diskless", "a master has no disk under DRBD",
        "Only one copy of the metadata is left. A Primary steps down by itself, even if the other master cannot take over: then nobody \
         serves. While the takeover is paused it works over the network, and stops when the peer stops.",
        "Check the disk and the kernel log. If the disk is good, or new: `mfsctl provision --limit NODE --only storage,drbd`.";
    DRBD_DISK_FAILED: Critical "drbd-disk-failed", "the disk under DRBD failed",
        "Only one copy of the metadata is left.",
        "Replace the disk (`mfsctl docs replace master disk`), then run `mfsctl provision --limit NODE --only storage,drbd`: it recreates the volume \
         and starts a resync.";
    DRBD_INCONSISTENT: Critical "drbd-inconsistent", "a copy of the metadata volume is not usable",
        "It was never synchronised, or a resync was interrupted: this master cannot take over.",
        "Wait until the resync ends. If none is running, connect it to the peer that is UpToDate.";
    DRBD_OUTDATED: Critical "drbd-outdated", "a copy of the metadata volume is older than the peer's",
        "This master must not take over: acknowledged changes would be lost.",
        "Connect it to the peer that is UpToDate; it resyncs by itself.";
    DRBD_UNSURE: Warning "drbd-unsure", "it is not known whether a copy is the newest",
        "That is known only when the peer is connected.",
        "Connect it to the peer.";
    DRBD_VERIFY_DIFFERS: Warning "drbd-verify-differs", "both copies are marked up to date, but blocks differ",
        "`drbdadm verify` found it: one of the disks stored or returned wrong data.",
        "On the Secondary: `drbdadm disconnect mfs && drbdadm connect mfs`. The different blocks are then copied again. Check the disks.";
    DRBD_FROZEN: Critical "drbd-frozen", "I/O on the metadata volume is frozen",
        "All clients wait. Mostly the peer is lost, and this node is not allowed to continue alone; DRBD 9 also tells other causes.",
        "Check that the witnesses answer and that the other master is really down. It continues by itself when it gets the votes.";
    DRBD_NO_QUORUM: Critical "drbd-no-quorum", "DRBD has no quorum",
        "It is not allowed to write.",
        "Make the other master or the tiebreaker reachable.";
    DRBD_VERSIONS_DIFFER: Warning "drbd-versions-differ", "the masters run different versions of the DRBD module",
        "Versions 8.4 and 9 replicate with each other, but their tools, states and fencing differ. What works on one may not work on the \
         other.",
        "Install the same package on both, on the standby first. From 8.4 to 9: `mfsctl docs drbd 8.4 to 9`.";
    DRBD_VERSIONS_REFUSE: Critical "drbd-versions-refuse", "the masters' DRBD modules do not replicate with each other",
        "Releases 9.1.0 to 9.1.7 refuse 8.4. From 9.1.23, 9.2.12 and 9.3.0 on, 9.0.0 to 9.0.25 are refused; from 9.2.17 and 9.3.1 on, also \
         9.2.0 to 9.2.2. It is a warning while such a module is only installed.",
        "Install a release that replicates with the older one, and boot it, the standby first: 9.1.8 or later after 8.4, 9.0.32 after an \
         earlier 9.0, 9.2.16 after 9.2.0 to 9.2.2.";
    DRBD_UPGRADE_DUE: Warning "drbd-upgrade-due", "DRBD 9 is installed on a master, but not in use yet",
        "The next boot loads it, and it cannot read what 8.4 has left: this master then has no copy of the metadata and cannot take over.",
        "`mfsctl upgrade drbd`, when it is installed on both masters.";
    DRBD_NEXT_BOOT: Warning "drbd-next-boot", "the newest kernel has no DRBD module",
        "After an update of the system the next boot starts that kernel: this master then has no copy of the metadata and cannot take \
         over.",
        "Install the module for that kernel before the master boots, or let it boot the running kernel. Boot the other master only when \
         this one is back.";
    MOUNTED_NOT_PRIMARY: Critical "mounted-not-primary", "something is mounted at the mount point of the metadata volume on a node that is \
                                                          not Primary",
        "It is not the replicated volume: what is written there is lost at the next takeover.",
        "Check what it is (`findmnt`), then unmount it there: `umount /data/drbd`.";
    PRIMARY_NOT_MOUNTED: Critical "primary-not-mounted", "the Primary has not mounted the metadata volume",
        "No master can start there.",
        "See `mfsctl logs masters --unit ha`: the mount failed, or a takeover is in progress.";
    STALE_METADATA: Critical "stale-metadata", "metadata is in the mount point's own directory, hidden under the volume",
        "If a master starts there while the volume is not mounted, it serves this old file system. Metaloggers then delete their copies, \
         and chunkservers shut down.",
        "Rename the directory there: `mv /data/drbd /data/drbd.old && mkdir /data/drbd`. That fails where the volume is mounted.";
    MOUNT_POINT_NOT_EMPTY: Warning "mount-point-not-empty", "files are in the mount point's own directory, hidden under the volume",
        "Something wrote there while the volume was not mounted. A takeover hides these files.",
        "Rename the directory there: `mv /data/drbd /data/drbd.old && mkdir /data/drbd`. That fails where the volume is mounted.";
    METADATA_TEMPLATE: Warning "metadata-template", "metadata.mfs.empty is in the DATA_PATH",
        "If nothing else is there, `mfsmaster -a` starts with it: an empty file system with a new id, and no error.",
        "Remove it there: `rm /data/drbd/mfs/metadata.mfs.empty`.";
    METADATA_ELSEWHERE: Notice "metadata-elsewhere", "saved metadata is in the package's own directory",
        "If mfsmaster is started with the package's configuration, it serves this metadata.",
        "If you are sure that nobody needs it, move it out of /var/lib/mfs.";
    CHANGELOG_MODE: Critical "changelog-mode", "the master does not write changes to the disk before it confirms them",
        "CHANGELOG_SAVE_MODE is not 2: if the active master loses power, the last acknowledged changes are lost.",
        "`mfsctl provision --limit NODE --only master-config,serving` sets CHANGELOG_SAVE_MODE = 2.";
    CHANGELOG_TORN: Warning "changelog-torn", "a finished changelog ends with an incomplete line",
        "mfsmaster silently ignores the whole file at a restart or restore: all later changes are lost.",
        "Before any restart of the master run `mfsctl backup-meta`. `mfsctl restore-meta --list` shows how far each copy reaches.";
    CHANGELOG_ENDLESS: Warning "changelog-endless", "changelogs grow without end",
        "MooseFS 4.56.5 to 4.57.0 begins a new one only when the master stops, and up to 4.57.4 metaloggers never do. They fill the disks. \
         After a crash the master reads all of a long one before it serves.",
        "`mfsctl upgrade all` installs 4.57.5 or later. Until then, `mfsctl failover` begins a new one on the masters.";
    EXPORTS_MISSING: Critical "exports-missing", "mfsexports.cfg is missing on a master",
        "The master does not start without it. A reload without it removes all exports.",
        "`mfsctl provision --limit NODE --only master-config,serving` writes it. Do not reload the master before that.";
    MASTER_PACKAGES_DIFFER: Warning "master-packages-differ", "the masters have different versions of MooseFS installed",
        "After a takeover the older version may refuse the newer version's metadata.",
        "`mfsctl upgrade masters`.";
}

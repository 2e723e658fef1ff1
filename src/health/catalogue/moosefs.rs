//! Finding definitions for MooseFS itself: the master, chunkservers, disks, chunks, metaloggers and
//! clients. [`ALL`] lists them.

super::entries! {
    MASTER_SILENT: Critical "master-silent", "the MooseFS master does not answer",
        "The file system hangs. After about two minutes, applications get EIO.",
        "Check whether mfsmaster is running on the Primary. After a crash it loads the metadata \
         first, which can take a while.";
    MASTER_NOT_SERVING: Critical "master-not-serving",
        "the MooseFS master answers, but does not serve",
        "The file system hangs.",
        "See `mfsctl logs masters --unit master`.";
    MASTER_ANSWER_UNREAD: Notice "master-answer-unread",
        "a part of the master's answer could not be decoded",
        "The storage classes, the quotas or the results of the master's checks are not known, so \
         problems with them are not reported.",
        "Use a release of mfsctl that supports this MooseFS.";
    MASTER_LINE: Warning "master-line",
        "the master's MooseFS version line differs from the inventory",
        "mfsctl selects packages, settings and repositories from the inventory, so the next \
         `mfsctl provision` would install the wrong ones.",
        "Set `moosefs.version` in the inventory to the running version, or upgrade the cluster: \
         `mfsctl upgrade all --to-version 4`.";
    SECURITY_FIXES_MISSING: Notice "security-fixes-missing",
        "the MooseFS release lacks known security fixes",
        "Whoever can reach MooseFS's ports may be able to exploit known faults, unless your \
         distribution has backported the fixes.",
        "Upgrade to MooseFS 4.59.3 or later, or allow its ports only from trusted machines \
         (`mfsctl docs systems#security-fixes`).";
    CHUNKSERVER_AWAY: Critical "chunkserver-away", "a chunkserver is offline",
        "Its chunks have one replica fewer. Chunks with goal 1 are missing.",
        "If the node is up: `mfsctl provision --limit NODE --only chunkservers` starts its daemon. \
         If the daemon exits again, read its log.";
    CHUNKSERVER_AWAY_PLANNED: Warning "chunkserver-away-planned",
        "a chunkserver in maintenance is offline",
        "Its chunks have one replica fewer, and are not replicated during the maintenance.",
        "Run `mfsctl start NODE` when the work is done. If nobody has stopped it, first see `mfsctl \
         logs NODE`.";
    CHUNKSERVER_NEVER_SEEN: Critical "chunkserver-never-seen",
        "a chunkserver in the inventory is unknown to the master",
        "Its space is not used. It never connected, or the master refuses it.",
        "Run `mfsctl doctor`: it tests the network between the chunkserver and the master, and the \
         chunkserver's settings.";
    CHUNKSERVER_STRANGE: Notice "chunkserver-strange", "a chunkserver is not in the inventory",
        "mfsctl does not provision, upgrade or monitor it.",
        "If the chunkserver is permanently gone, or its address has changed: `mfsctl node remove \
         ADDRESS`. Otherwise, add it to the inventory.";
    CHUNKSERVER_NEWER: Warning "chunkserver-newer", "a chunkserver is newer than the master",
        "MooseFS requires that the master is upgraded first. The other order is not tested.",
        "`mfsctl upgrade masters`.";
    CHUNKSERVER_OLDER: Warning "chunkserver-older", "a chunkserver is older than the master",
        "The chunkserver works, but features of the new version stay disabled.",
        "`mfsctl upgrade chunkservers`. This also restarts daemons that still run the old version \
         after a package upgrade.";
    OLD_PROCESS: Warning "old-process",
        "a daemon still runs an older version than the installed package",
        "Package upgrades do not restart a running daemon. The new version would start at the next \
         crash or reboot.",
        "`systemctl restart PACKAGE` on the node, one chunkserver at a time. For the master, \
         specify its new version: `mfsctl upgrade masters --to-version 3.0.118`.";
    CHUNKS_OF_ANOTHER: Critical "foreign-chunks",
        "a chunkserver, or one of its disks, belongs to another MooseFS cluster",
        "The daemon stops with exit status 0, or the master refuses it. None of its chunks can be \
         read.",
        "`mfsctl provision --limit NODE --only chunkservers --dry-run` shows what would be \
         deleted. Or use other directories.";
    CHUNKSERVER_CLONED: Critical "chunkserver-cloned",
        "a cloned chunkserver has a duplicate server id",
        "The master accepts only one of the chunkservers with this id.",
        "Run `mfsctl provision --limit NODE --only chunkservers`: the master then assigns a new id \
         to the clone.";
    CHUNKSERVER_MAINTENANCE: Notice "chunkserver-maintenance", "a chunkserver is in maintenance",
        "Its chunks are not replicated while it is offline.",
        "`mfsctl maintenance off NODE` when the work is done.";
    CHUNKSERVER_STOPPED: Notice "chunkserver-stopped", "a chunkserver was stopped cleanly",
        "Its chunks are not replicated for 30 minutes.",
        "`mfsctl start NODE` within that time. Otherwise the master replicates its chunks to other \
         chunkservers.";
    CHUNKSERVER_OVERLOADED: Warning "chunkserver-overloaded", "a chunkserver is overloaded",
        "It gets no new chunks, and access to its chunks is slow.",
        "Check the chunkserver for a slow disk or a load spike.";
    CHUNKSERVER_GRACE: Notice "chunkserver-grace", "a chunkserver is recovering from an overload",
        "It gets no new chunks for a while.",
        "Wait.";
    CHUNKSERVER_REBALANCING: Notice "chunkserver-rebalancing",
        "a chunkserver is rebalancing its disks",
        "The chunkserver is slower while it moves chunks between its disks.",
        "Wait.";
    AUTH_CODE_DIFFERS: Critical "auth-code-differs",
        "the master rejects a chunkserver because its AUTH_CODE is wrong",
        "Its daemon runs and `mfschunkserver test` reports no error, but none of its chunks can be \
         read.",
        "Run `mfsctl provision --limit NODE --only chunkservers`: it writes the right AUTH_CODE \
         and reloads the daemon.";
    AUTH_CODE_UNREAD: Warning "auth-code-unread",
        "a chunkserver's configuration file has the wrong AUTH_CODE",
        "After the next restart of the chunkserver, a master with MooseFS 3.0.65 or later refuses \
         it.",
        "`mfsctl provision`.";
    AUTH_CODE_NOT_ASKED: Warning "auth-code-not-asked",
        "a master accepts chunkservers without an AUTH_CODE",
        "A change of the AUTH_CODE was interrupted. Until it is finished, any chunkserver that \
         reaches the master can connect.",
        "`mfsctl provision` finishes the change.";
    AUTH_CODE_OFF: Notice "auth-code-off", "the cluster works without an AUTH_CODE",
        "Any machine that reaches the master can join as a chunkserver, and gets copies of chunks.",
        "Remove `require_auth: no` from the inventory, and run `mfsctl provision`. It gives the \
         code to one chunkserver at a time, and then to the masters.";
    NO_DISKS: Critical "no-disks", "a chunkserver's mfshdd.cfg lists no directory",
        "The daemon then stops with exit status 0, so systemd does not restart it.",
        "`mfsctl provision --limit NODE --only chunkservers`.";
    DISK_NOT_MOUNTED: Critical "disk-not-mounted", "the device of a chunk directory is not mounted",
        "The chunkserver fills the system disk, or stops using the directory.",
        "`mfsctl provision --limit NODE --only chunkservers` mounts the device, or explains how \
         to. A new, empty disk is formatted first.";
    DISKS_UNKNOWN: Warning "disks-unknown", "the state of a chunkserver's disks is not known",
        "Damaged disks are not noticed.",
        "Check that the chunkserver is running and that its port is reachable from the node \
         itself.";
    DISK_DAMAGED: Critical "disk-damaged", "a chunkserver stopped using a damaged disk",
        "The chunks on the disk have one replica fewer.",
        "See the chunkserver's log. Replace or repair the disk. If the disk is healthy, or was \
         only resized: `systemctl restart moosefs-chunkserver` on the node.";
    DISK_ERROR: Warning "disk-error", "a disk had an I/O error",
        "After a few more errors, the chunkserver stops using the disk.",
        "Check the disk (kernel log, SMART). If it is failing, replace it (`mfsctl docs A disk of a \
         chunkserver is failing or dead`). If it is healthy, `systemctl restart moosefs-chunkserver` on the node clears the \
         error.";
    DISK_BUSY: Notice "disk-busy", "a disk is being scanned or emptied",
        "Not all of its chunks are available yet, or they are being moved.",
        "Wait until the scan has ended, or the disk is empty.";
    SYNC_WRITES_OFF: Warning "sync-writes-off", "a chunkserver runs without durable writes",
        "If it loses power, its replicas can silently differ from the others, and readers can get \
         old data.",
        "Run `mfsctl provision`: it restarts the chunkservers one at a time, or says what prevents \
         that.";
    FLUSH_ERRORS: Warning "flush-errors", "a chunkserver could not flush a disk",
        "The affected writes were not acknowledged. The disk may be failing.",
        "Check the disks of NODE (kernel log, SMART). If they are healthy, `mfsctl restart NODE` \
         clears the count.";
    DISK_RECOVERING: Notice "disk-recovering", "a chunkserver is recovering disks after a crash",
        "It repairs the chunks that were being written. Meanwhile those disks are shown as \
         scanning, and their replicas are unavailable.",
        "Wait. The recovery needs the master and the other chunkservers, so bring back any that \
         are down.";
    DISK_SLOW: Warning "disk-slow", "a disk is far slower than all others",
        "Access to files on this disk is slow. The disk may fail soon.",
        "Check the disk (kernel log, SMART). If it is failing, `mfsctl disk remove NODE PATH` \
         moves its chunks elsewhere.";
    DISK_UNUSED: Critical "disk-unused", "a disk in the inventory is not used by its chunkserver",
        "Its space is not used, and its chunks cannot be read.",
        "`mfsctl provision --limit NODE --only chunkservers`. If mfshdd.cfg already lists the \
         disk: `systemctl reload moosefs-chunkserver` on the node. Do not reload while another \
         disk of the node is damaged: before MooseFS 3.0.104, a reload may delete that disk's \
         chunks.";
    SPACE_FULL: Critical "space-full", "almost no space is left",
        "Writes will soon fail.",
        "Add disks or chunkservers, purge the trash, or delete files.";
    SPACE_LOW: Warning "space-low", "space is running out",
        "Chunkservers stop accepting new chunks shortly before they are full.",
        "Add disks or chunkservers, purge the trash, or delete files.";
    CHUNKSERVER_FULL: Warning "chunkserver-full", "a chunkserver is full, and others are not",
        "The chunkserver accepts no more replicas. If a storage class requires it, new files \
         cannot be written, or get too few replicas.",
        "If other files than chunks fill its disks (`du -xah -d1 DISK` on NODE), remove them. \
         Otherwise the master moves chunks away. If the chunkserver stays full, add a disk to it, \
         or add a chunkserver with the same labels.";
    QUOTA_FULL: Warning "quota-full", "a quota blocks writes",
        "Programs that write below the directory get EDQUOT. Every write needs room for a whole \
         chunk, so a limit on the size is reached 64 MiB early.",
        "Delete files there, or raise the limit with `mfsctl quota set`. For a tenant, raise its \
         `quota` in the inventory, and run `mfsctl tenant add NAME`.";
    QUOTA_LOW: Warning "quota-low", "a quota will soon block writes",
        "Less than a tenth of a hard limit is left, or the grace period of a soft limit runs.",
        "Delete files there, or raise the limit with `mfsctl quota set`. For a tenant, raise its \
         `quota` in the inventory, and run `mfsctl tenant add NAME`.";
    CLASS_UNFULFILLED: Warning "class-unfulfilled",
        "the chunkservers do not fit a storage class",
        "Replicas are not separated as the class requires. In strict mode they are not created at \
         all, and new files cannot be written. With too few chunkservers for erasure coding, files \
         keep their full replicas.",
        "Assign these labels to chunkservers (LABELS under their `chunkserver` in the inventory, \
         then `mfsctl provision`). Or change the class of the files: `mfsctl class set CLASS PATH \
         --recursive`.";
    CHUNKS_COUNTING: Notice "chunks-counting", "the master is still counting chunks",
        "Chunkservers are connecting or disconnecting: the numbers are not final.",
        "Check again in a few seconds.";
    CHUNKS_MISSING: Critical "chunks-missing", "chunks are missing",
        "Files with missing chunks cannot be read.",
        "Bring the missing chunkservers back. Do not repair or delete any file until all \
         chunkservers are connected. If they are, an interrupted write may just have left the \
         chunks with an unexpected version. mfsmaster repairs that during its periodic check of \
         all chunks (CHUNKS_LOOP_MIN_TIME, 300 s). `mfsctl file repair --all` waits for that \
         check, and recovers damaged replicas.";
    CHUNKS_ENDANGERED: Warning "chunks-endangered", "some chunks have only one replica left",
        "One more disk failure can destroy these chunks.",
        "Bring missing chunkservers back, and do not stop any others. The finding says whether \
         the master can create new replicas.";
    CHUNKS_UNDERGOAL: Warning "chunks-undergoal", "some chunks have fewer replicas than their goal",
        "These chunks have less redundancy than configured.",
        "Bring missing chunkservers back. The finding says whether the master can create new \
         replicas.";
    CHUNKS_SINGLE: Notice "chunks-single", "some files have only one replica",
        "These files cannot be read while their chunkserver is down, even for planned maintenance.",
        "If these files matter, give them a goal of 2 or more (`mfsctl goal set 2 PATH \
         --recursive`).";
    METALOGGER_AWAY: Warning "metalogger-away", "a metalogger is not connected",
        "Its copy of the metadata is falling behind.",
        "`mfsctl provision --limit NODE --only metaloggers` starts its daemon. If the daemon exits \
         again, see its log. If it is running, check that it can reach the virtual IP.";
    METALOGGER_NO_BASE: Notice "metalogger-no-base",
        "a metalogger has no full copy of the metadata",
        "Changelogs alone are not enough for a restore. A metalogger downloads the full metadata \
         only at startup and on a schedule.",
        "Run `mfsctl provision --limit NODE --only metaloggers`. If there is nothing to do, wait \
         until the master has saved its metadata, which it does every hour.";
    METALOGGER_BEHIND: Warning "metalogger-behind",
        "a metalogger's copy no longer follows the master",
        "A restore from this copy loses all later changes. `status` checks only the last change; \
         `doctor` also finds earlier damage.",
        "Check the free space on the node, then run `systemctl restart moosefs-metalogger`: the \
         metalogger downloads everything again.";
    MOUNT_HANGS: Critical "mount-hangs", "a mount does not answer",
        "Processes that use the mount hang.",
        "If the MooseFS master answers, run `mfsctl client mount NODE` to remount.";
    MOUNT_MISSING: Warning "mount-missing", "a mount in the inventory is missing",
        "Applications write into the empty mount point on the system disk.",
        "Run `mfsctl client mount NODE`.";
    MOUNT_NO_SESSION: Warning "mount-no-session", "the master sees no connection from a mount",
        "The mount hangs, or belongs to another cluster.",
        "Check that the node can reach the virtual IP on the client port. If it can: `mfsctl \
         client umount NODE`, then `mfsctl client mount NODE`.";
    MOUNT_BYPASSES_VIP: Warning "mount-bypasses-vip", "a mount uses a master's own address",
        "The mount hangs after the next failover or switchover.",
        "Remount it from the virtual IP or its name. For a client in the inventory, `mfsctl client \
         mount NODE` does that.";
    PROTOCOL_OPEN: Notice "protocol-open",
        "ports that need no password are open to everybody",
        "Anyone who can reach the client port can read everything, put chunkservers into \
         maintenance, and remove them. MooseFS relies on the network alone for protection. The \
         metalogger port hands out all metadata, a chunkserver's port reads and overwrites chunks, \
         and the web monitor shows paths and clients.",
        "Remove `firewall: no`, `moosefs.cgi_public: yes` and exports to `*` from the inventory, \
         then run `mfsctl provision`. Or close the ports in your own firewall.";
    GUI_OPEN: Notice "gui-open", "the web monitor can change the cluster without a password",
        "Anyone who can open the web monitor of MooseFS 4 can change settings.",
        "Name who may see it in `moosefs.cgi_networks`, or close its port in your own firewall.";
    ROOT_EXPORT_OPEN: Notice "root-export-open",
        "anyone can mount the whole file system without a password",
        "Any machine that reaches the master can mount all files.",
        "Give the export a network in the inventory, or remove `network` to admit only the \
         inventory's machines. Then run `mfsctl provision --accept narrower-exports`.";
    META_EXPORT_OPEN: Notice "meta-export-open",
        "anyone can mount the trash (meta file system) without a password",
        "A meta mount checks no permissions: anyone who can reach the master can read and delete \
         every user's files in the trash.",
        "Give the export a network in the inventory, or remove `network` to admit only the \
         inventory's machines. Then run `mfsctl provision --accept narrower-exports`.";
    EXPORT_OPEN: Notice "export-open", "an export admits every address",
        "The clients' ports are then open to everybody. Without any password, a machine that reaches \
         them can read and overwrite chunks, and send administrative commands.",
        "Give the export a network in the inventory, or remove `network` to admit only the \
         inventory's machines. Then run `mfsctl provision --accept narrower-exports`.";
}

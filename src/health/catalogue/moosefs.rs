//! Finding definitions for MooseFS itself: the master, chunkservers, disks, chunks, metaloggers and clients. [`ALL`] lists them.

super::entries! {
    MASTER_SILENT: Critical "master-silent", "the MooseFS master does not answer",
        "The file system hangs. After about two minutes programs get EIO.",
        "Check whether it runs on the Primary. After a crash it loads the metadata first, which can take a while.";
    MASTER_NOT_SERVING: Critical "master-not-serving", "the MooseFS master answers, but does not serve",
        "The file system hangs.",
        "See `mfsctl logs masters --unit master`.";
    MASTER_LINE: Warning "master-line", "the master runs another MooseFS version line than the inventory says",
        "mfsctl chooses packages, settings and repositories by the inventory: the next `mfsctl provision` would install wrong ones.",
        "Set `moosefs.version` in the inventory to what runs, or upgrade the cluster: `mfsctl upgrade all --to 4`.";
    CHUNKSERVER_AWAY: Critical "chunkserver-away", "a chunkserver is away",
        "Its chunks have one copy less. Chunks with goal 1 are missing.",
        "If the node is up: `mfsctl provision --limit NODE --only chunkservers` starts its daemon. If it ends again, read its log.";
    CHUNKSERVER_AWAY_PLANNED: Warning "chunkserver-away-planned", "a chunkserver in maintenance is away",
        "Its chunks have one copy less, and no new copies are made meanwhile.",
        "Run `mfsctl start NODE` when the work is done.";
    CHUNKSERVER_NEVER_SEEN: Critical "chunkserver-never-seen", "the master does not know a chunkserver of the inventory",
        "Its space is not used. It never connected, or the master refuses it.",
        "See its log. See also the log of the master for `access denied` (AUTH_CODE) or another metadata id.";
    CHUNKSERVER_STRANGE: Notice "chunkserver-strange", "a chunkserver is not in the inventory",
        "mfsctl does not provision, upgrade or watch it.",
        "If it is gone for good, or has another address now: `mfsctl node remove ADDRESS`. If not, add it to the inventory.";
    CHUNKSERVER_NEWER: Warning "chunkserver-newer", "a chunkserver is newer than the master",
        "MooseFS requires that the master is upgraded first. The other order is not tested.",
        "`mfsctl upgrade masters`.";
    CHUNKSERVER_OLDER: Warning "chunkserver-older", "a chunkserver is older than the master",
        "It works, but features of the new version stay off.",
        "`mfsctl upgrade chunkservers`. It also restarts old processes of a new package.";
    OLD_PROCESS: Warning "old-process", "a daemon still runs an older version than the installed package",
        "Package upgrades do not restart a running daemon. The new version would start at the next crash or reboot.",
        "`systemctl restart PACKAGE` there, one chunkserver at a time. For the master, with its new version: `mfsctl upgrade masters --to \
         3.0.118`.";
    CHUNKS_OF_ANOTHER: Critical "foreign-chunks", "a chunkserver, or one of its disks, belongs to another MooseFS",
        "The daemon stops with exit status 0, or the master refuses it. None of its chunks can be read.",
        "`mfsctl provision --limit NODE --only chunkservers --dry-run` shows what would be deleted. Or use other directories.";
    CHUNKSERVER_CLONED: Critical "chunkserver-cloned", "a chunkserver was cloned and has the server id of another one",
        "The master accepts only one of them.",
        "Run `mfsctl provision --limit NODE --only chunkservers`: the master then gives it an id of its own.";
    CHUNKSERVER_MAINTENANCE: Notice "chunkserver-maintenance", "a chunkserver is in maintenance",
        "No new copies of its chunks are made while it is away.",
        "`mfsctl maintenance off NODE` when the work is done.";
    CHUNKSERVER_STOPPED: Notice "chunkserver-stopped", "a chunkserver was stopped cleanly",
        "For half an hour no new copies of its chunks are made.",
        "`mfsctl start NODE` in time. Otherwise the master copies its chunks to others.";
    CHUNKSERVER_OVERLOADED: Warning "chunkserver-overloaded", "a chunkserver is overloaded",
        "It gets no new chunks, and access to its chunks is slow.",
        "Check it for a slow disk or a sudden load.";
    CHUNKSERVER_GRACE: Notice "chunkserver-grace", "a chunkserver recovers from an overload",
        "It gets no new chunks for a while.",
        "Wait.";
    CHUNKSERVER_REBALANCING: Notice "chunkserver-rebalancing", "a chunkserver moves chunks between its own disks",
        "It is slower meanwhile.",
        "Wait.";
    AUTH_CODE_DIFFERS: Critical "auth-code-differs", "a chunkserver's AUTH_CODE is not the cluster's, and the master refuses it",
        "Its daemon runs and `mfschunkserver test` reports no error, but none of its chunks can be read.",
        "Run `mfsctl provision --limit NODE --only chunkservers`: it writes the right AUTH_CODE and reloads the daemon.";
    AUTH_CODE_UNREAD: Warning "auth-code-unread", "a chunkserver's file has another AUTH_CODE than the cluster",
        "After the next restart of the chunkserver, a master with MooseFS 3.0.65 or later refuses it.",
        "`mfsctl provision`.";
    AUTH_CODE_NOT_ASKED: Warning "auth-code-not-asked", "a master accepts chunkservers without an AUTH_CODE",
        "A change of the AUTH_CODE was interrupted. Until it is finished, any chunkserver that reaches the master can connect.",
        "`mfsctl provision` finishes the change.";
    NO_DISKS: Critical "no-disks", "a chunkserver's mfshdd.cfg names no directory",
        "The daemon then stops with exit status 0, so systemd does not restart it.",
        "`mfsctl provision --limit NODE --only chunkservers`.";
    DISK_NOT_MOUNTED: Critical "disk-not-mounted", "the device of a chunk directory is not mounted",
        "The chunkserver fills the system disk, or stops using the directory.",
        "`mfsctl provision --limit NODE --only chunkservers` mounts it, or says how. A new, empty disk gets a file system first.";
    DISKS_UNKNOWN: Warning "disks-unknown", "the state of a chunkserver's disks is not known",
        "Damaged disks are not noticed.",
        "Check that its daemon runs and that its port can be reached from the node itself.";
    DISK_DAMAGED: Critical "disk-damaged", "a chunkserver stopped using a damaged disk",
        "Its chunks have one copy less.",
        "See the chunkserver's log. Replace the disk, or repair it. If it is good, or only its size changed: `systemctl restart \
         moosefs-chunkserver` there.";
    DISK_ERROR: Warning "disk-error", "a disk had an I/O error",
        "After some more errors the chunkserver stops using the disk.",
        "Check the disk (kernel log, SMART). If it is good, `systemctl restart moosefs-chunkserver` there clears the error.";
    DISK_BUSY: Notice "disk-busy", "a disk is being scanned or emptied",
        "Not all of its chunks are available yet, or they are being moved.",
        "Wait until the scan has ended, or the disk is empty.";
    DISK_SLOW: Warning "disk-slow", "a disk is far slower than all others",
        "Programs wait for files on it. It may fail soon.",
        "Check it (kernel log, SMART). If it is failing, `mfsctl disk remove NODE PATH` moves its chunks elsewhere.";
    DISK_UNUSED: Critical "disk-unused", "a disk of the inventory is not used by its chunkserver",
        "Its space is not used, and its chunks cannot be read.",
        "`mfsctl provision --limit NODE --only chunkservers`. If mfshdd.cfg names it already: `systemctl reload moosefs-chunkserver` \
         there, but not while another disk there is damaged: before MooseFS 3.0.104 that may delete its chunks.";
    SPACE_FULL: Critical "space-full", "almost no space is left",
        "Soon no file can be written.",
        "Add disks or chunkservers, purge the trash, or delete files.";
    SPACE_LOW: Warning "space-low", "space is running out",
        "Shortly before they are full, chunkservers accept no new chunks.",
        "Add disks or chunkservers, purge the trash, or delete files.";
    CHUNKSERVER_FULL: Warning "chunkserver-full", "a chunkserver is full, and others are not",
        "It takes no more copies. If a storage class needs it, new files cannot be written, or get fewer copies than wanted.",
        "Wait while the master moves chunks to others. If it stays full, add a disk there, or a chunkserver with the same labels.";
    CLASS_UNFULFILLED: Warning "class-unfulfilled", "chunkservers with the labels of a storage class are missing",
        "Copies lie together where they should lie apart. In strict mode they are not made at all, and new files cannot be written.",
        "Give chunkservers these labels (LABELS under their `chunkserver` in the inventory, then `mfsctl provision`), or the files another \
         class: `mfsctl class set CLASS PATH --recursive`.";
    CHUNKS_COUNTING: Notice "chunks-counting", "the master is still counting chunks",
        "Chunkservers are connecting or disconnecting: the numbers are not final.",
        "Ask again in some seconds.";
    CHUNKS_MISSING: Critical "chunks-missing", "chunks are missing",
        "Files with missing chunks cannot be read.",
        "Bring the missing chunkservers back. Do not repair or delete any file before all of them are connected. If all are connected, the \
         chunks may only have an unexpected version because a write was interrupted. mfsmaster repairs that within its check of all chunks \
         (CHUNKS_LOOP_MIN_TIME, 300 s).";
    CHUNKS_ENDANGERED: Warning "chunks-endangered", "some chunks have only one copy left",
        "If the next disk fails, they are lost.",
        "Bring missing chunkservers back, and stop no other one. New copies are made automatically.";
    CHUNKS_UNDERGOAL: Warning "chunks-undergoal", "some chunks have fewer copies than wanted",
        "They are less safe than you asked for.",
        "Bring missing chunkservers back, or wait: new copies are made automatically.";
    CHUNKS_SINGLE: Notice "chunks-single", "some files are kept in one copy only",
        "When their chunkserver stops, also for planned work, they cannot be read.",
        "If these files matter, give them a goal of 2 or more (`mfsctl goal set 2 PATH --recursive`).";
    METALOGGER_AWAY: Warning "metalogger-away", "a metalogger is not connected",
        "Its copy of the metadata gets older and older.",
        "`mfsctl provision --limit NODE --only metaloggers` starts its daemon. If that ends again, see its log. If it runs, check that it \
         reaches the virtual address.";
    METALOGGER_NO_BASE: Notice "metalogger-no-base", "a metalogger has no full copy of the metadata",
        "Changes alone cannot be restored. It downloads the full metadata only at its start, and on a schedule.",
        "Run `mfsctl provision --limit NODE --only metaloggers`. If there is nothing to do, wait until the master has stored its metadata \
         once (every hour).";
    METALOGGER_BEHIND: Warning "metalogger-behind", "a metalogger's copy no longer follows the master",
        "If you restore from it, all later changes are lost. `status` looks at the last change; `doctor` also finds damage before it.",
        "Check the free space there, then run `systemctl restart moosefs-metalogger`: it downloads everything again.";
    MOUNT_HANGS: Critical "mount-hangs", "a mount does not answer",
        "Programs that use it hang.",
        "If the MooseFS master answers, run `mfsctl client mount NODE`: it mounts it again.";
    MOUNT_MISSING: Warning "mount-missing", "a mount of the inventory is missing",
        "Programs write into the empty directory on the system disk.",
        "Run `mfsctl client mount NODE`.";
    MOUNT_NO_SESSION: Warning "mount-no-session", "the master sees no connection of a mount",
        "The mount hangs, or belongs to another cluster.",
        "Check that the node reaches the virtual address on the client port. If it does: `mfsctl client umount NODE`, then `mfsctl client \
         mount NODE`.";
    PROTOCOL_OPEN: Notice "protocol-open", "the master's client port accepts commands without a password",
        "Everybody who can reach it can read everything, put chunkservers into maintenance, and remove them. MooseFS has no other \
         protection than the network.",
        "Allow this port only inside the cluster's network (firewall).";
    GUI_OPEN: Notice "gui-open", "the web monitor can change the cluster without a password",
        "Everybody who can open MooseFS 4's monitor can change settings with it.",
        "Allow its port only inside the cluster's network (firewall).";
    META_EXPORT_OPEN: Notice "meta-export-open", "everybody can mount the trash (meta file system) without a password",
        "A meta mount checks no permissions: everybody who reaches the master can read and delete the files in everybody's trash.",
        "Give the `.` export a network and a password in the inventory, then run `mfsctl provision --only master-config,serving`.";
}

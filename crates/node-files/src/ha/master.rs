//! The state files about mfsmaster, its metadata and their volume.

declare_state_files! {
    PERSISTENT in "/var/lib/mfs-ha" as Persistent:

    /// A random token of the last start here. It equals the one on the volume unless the peer has
    /// served since.
    START_TOKEN = "served", Text, WithHa;
    /// `VERSION TIME` of the MooseFS that started here last.
    LAST_RELEASE = "release", Text, WithHa;
    /// The metadata from before an upgrade from that version.
    RELEASE_COPY = "before-*", Tree, WithHa;
    /// That copy while it is being made.
    RELEASE_COPY_DRAFT = "before-new", Tree, WithHa;
    /// `whole VERSION ID` or `torn REASON`: the saved metadata after a planned stop.
    STOP_RESULT = "stored", Text, WithHa;
    /// `TIME` at which the last planned stop ended.
    CAME_BACK = "came-back", Text, WithHa;
    /// The metadata and the images of a side that was discarded or repaired.
    SAVED_SIDES = "split-brain", Tree, WithData;
    /// What a start has cut off or moved away while the volume was full.
    SET_ASIDE = "set-aside", Tree, WithData;
    /// The changed blocks of the snapshot through which a standby reads the volume.
    VIEW_CHANGES = "view.cow", Special, WithHa;
    /// The metadata that the warm standby has downloaded.
    WARM_STAGING = "warm", DaemonTree, WithHa;
    /// The stand-in for the volume in the warm standby's self-test.
    WARM_TEST_VOLUME = "warm-trial", Tree, WithHa;
    /// The identity of mfsmaster and the library, and on a second line whether they work together.
    GROUP_COMMIT_VERDICT = "group-commit-verdict", Text, WithHa;
    /// Its modification time is that of the last test.
    GROUP_COMMIT_TESTED = "group-commit-tested", Text, WithHa;
    /// Exists once the peer has confirmed that it can recover a torn batch of group commit.
    PEER_RECOVERS_BATCHES = "peer-recovers-batches", Text, WithHa;
    /// The changelog lines of the last sessions of memory commit that may not have been flushed,
    /// each in a file with the session's ID as its name.
    SAVED_TAILS = "tails", Tree, WithHa;
    /// Exists from an operator's decision to give up changes until the volume has this marker.
    REWOUND = "rewound", Text, WithHa;
}

declare_state_files! {
    VOLUME in "**/.mfs-ha" as Volume:

    /// The token of the last start on either master.
    VOLUME_START_TOKEN = "served", Text, WithData;
    /// `VERSION` of the MooseFS that has used the metadata last.
    VOLUME_RELEASE = "release", Text, WithData;
    /// The copy of the corruption record that reaches the peer.
    VOLUME_CORRUPTION = "corruption", Text, WithData;
    /// One line `ADDRESS:PORT ADDRESS:PORT` for each connection to the virtual IP.
    CONNECTIONS = "connections", Text, WithData;
    /// Reserves space, and is deleted when the volume is full.
    RESERVE = "reserve", Text, WithData;
    /// Exists while the HA agent tests whether the volume accepts writes.
    SPACE_PROBE = "space-probe", Text, WithData;
    /// The changes at which mfsmaster has refused to start.
    REFUSED_CHANGES = "unreadable", Text, WithData;
    /// The metadata version at the last start that has corrected the changelogs.
    LAST_CORRECTION = "last-correction", Text, WithData;
    /// A line `CHANGE TIME CHUNK VERSION OLD_CHUNK OLD_VERSION INODE INDEX` for each chunk operation
    /// that a start could not undo, because a chunkserver did not answer.
    POSTPONED_OPERATIONS = "postponed-operations", Text, WithData;
    /// The ID of the session of memory commit whose last changes may be missing on the volume.
    MEMORY_SESSION = "memory-session", Text, WithData;
    /// Exists from the loss of changes until a start has replaced the mount token.
    VOLUME_REWOUND = "rewound", Text, WithData;
    /// The number that mounts must present, in hexadecimal. Absent before the first rewind.
    MOUNT_TOKEN = "mount-token", Text, WithData;
    /// One line for each `.snapshots` whose existing snapshots `provision` has protected. While it
    /// exists, the mode of the root directory is left alone.
    PROTECTED = "protected", Text, WithData;
    /// What the start at that time has cut off or moved away.
    QUARANTINE = "2*", Tree, WithData;
}

declare_state_files! {
    RUNTIME in "/run/mfs-ha" as Runtime:

    /// The option with which mfsmaster is started: `-a`, or none.
    START_OPTION = "start-option", Text, WithHa;
    /// An empty file that stands for `-a` while `/run` is full.
    START_OPTION_FALLBACK = "start-option=-a", Text, WithHa;
    /// The metadata version that the prepared start reaches.
    START_VERSION = "start-version", Text, WithHa;
    /// Why the last start was refused.
    START_REFUSAL = "refused", Text, WithHa;
    /// The status code of `refused`.
    START_REFUSAL_CODES = "refused.codes", Text, WithHa;
    /// The pipe with the output of mfsmaster's start.
    START_OUTPUT = "start-output", Special, WithHa;
    /// `UPTIME DESCRIPTION` of mfsmaster's last exit.
    MASTER_EXIT = "ended", Text, WithHa;
    /// The uptime since which an mfsmaster that is to be stopped has been idle.
    MASTER_HUNG = "hung", Text, WithHa;
    /// A record of the first releases, which a start removes.
    OLD_SILENCE_RECORD = "silence", Text, WithHa;
    /// Exists while a start has changed the setting of transparent huge pages.
    HUGE_PAGES_CHANGED = "huge-pages", Text, WithHa;
    /// The virtual IPs that this master has added since its boot, separated by spaces.
    ADDRESSES = "addresses", Text, WithHa;
    /// Exists from the first `gain` of `vip.command` until `lose` has succeeded.
    VIP_GAINED = "vip-gained", Text, WithHa;
    /// `LEVEL FREE_MIB TOTAL_MIB RESERVE_MIB` of the volume.
    SPACE = "space", Text, WithHa;
    /// Exists while the volume lacks the space for the next save.
    SPACE_TIGHT = "tight", Text, WithHa;
    /// Exists from a full volume until the changelog is known to be complete.
    VOLUME_WAS_FULL = "was-full", Text, WithHa;
    /// `STAGE REASON` of the repair of a gap in the changelog.
    CHANGELOG_GAP = "holed", Text, WithHa;
    /// Asks the HA agent to restart mfsmaster in order to close that gap.
    GAP_REPAIR_REQUEST = "mend", Text, WithHa;
    /// Exists during that restart.
    GAP_REPAIR_RUNNING = "mending", Text, WithHa;
    /// `UPTIME` of the last such request.
    LAST_GAP_REPAIR = "mended", Text, WithHa;
    /// The sequence number of the last report in the kernel's log that has been dealt with.
    CORRUPTION_REPAIRED = "corruption-repaired", Text, WithHa;
    /// The directory of the trial start that tests mfsmaster's configuration.
    TRIAL_DIRECTORY = "trial", Tree, WithHa;
    /// Locked during a trial.
    TRIAL_LOCK = "trial.lock", Special, WithHa;
    /// Its modification time is the start of the last trial.
    TRIAL_BEGAN = "trial-began", Text, WithHa;
    /// `UPTIME VERDICT`, followed by one line for each problem.
    TRIAL_RESULT = "tried", Text, WithHa;
    /// The status codes of `tried`.
    TRIAL_CODES = "tried.codes", Text, WithHa;
    /// Exists while a trial has to be repeated.
    TRIAL_PENDING = "untried", Text, WithHa;
    /// The mount point at which a standby reads the volume.
    VIEW_MOUNT = "view", Tree, WithHa;
    /// Locked while it does.
    VIEW_LOCK = "view.lock", Special, WithHa;
    /// Locked while an image of the volume is made.
    IMAGE_LOCK = "image.lock", Special, WithHa;
    /// The socket of the warm standby's feeder.
    WARM_SOCKET = "warm-standby.sock", Special, WithHa;
    /// The settings of a warm mfsmaster. After its promotion, a link to the real ones.
    WARM_MASTER_CFG = "warm-master.cfg", Special, WithHa;
    /// The memory that an mfsmaster with group commit shares with the HA agent.
    COLD_CONTROL = "cold-master.control", Special, WithHa;
    /// The same for a warm mfsmaster.
    WARM_CONTROL = "warm-master.control", Special, WithHa;
    /// The control file of an earlier mfsmaster whose session of memory commit was not closed.
    RETIRED_CONTROL = "*-master.retired", Special, WithHa;
    /// The memory in which the standby keeps the changes that it has confirmed.
    RECEIVED_TAIL = "received-tail", Special, WithHa;
    /// Locked by the process that runs a session of memory commit.
    MEMORY_SESSION_LOCK = "memory-session.lock", Special, WithHa;
    /// `ID REASON` of the session for whose last changes a start was refused.
    TAIL_AWAITED = "tail-awaited", Text, WithHa;
    /// The ID of the session whose last changes an operator has given up.
    TAIL_GIVEN_UP = "tail-given-up", Text, WithHa;
    /// Replaces the persistent file while the system disk cannot be written.
    RUNTIME_REWOUND = "rewound", Text, WithHa;
    /// The mount token for mfsmaster's library, and in `stale` the addresses of the mounts that it
    /// has refused.
    MOUNTS_DIRECTORY = "mounts", Tree, WithHa;
    /// `PID REASON` for which that mfsmaster may lack group commit.
    COLD_PRELOAD_NOTE = "cold-master.preload", Text, WithHa;
    /// The same for a warm mfsmaster.
    WARM_PRELOAD_NOTE = "warm-master.preload", Text, WithHa;
}

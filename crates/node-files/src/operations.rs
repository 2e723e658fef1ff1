//! The records and working files of mfsctl's commands.

declare_files! {
    /// The state of mfsctl's commands.
    STATE_DIR = "/var/lib/mfsctl", All, Directory, WithData;
    /// The inventory without its secrets, on the masters and the nodes with backups.
    INVENTORY_COPY = "/var/lib/mfsctl/inventory.yaml", All, Secret, WithHa;
    /// `SALT DIGEST` for each secret that `rotate-secrets` has replaced.
    RETIRED_SECRETS = "/var/lib/mfsctl/retired-secrets", Masters, Secret, WithHa;
    /// One marker for each piece of pending work, such as a reload.
    PENDING_DIR = "/var/lib/mfsctl/pending", All, Tree, WithHa;
    /// The progress of a rolling reboot.
    REBOOT_RECORD = "/var/lib/mfsctl/pending/reboot", Masters, Text, WithHa;
    /// One file for each device whose formatting is unfinished.
    FORMATTING_DIR = "/var/lib/mfsctl/formatting", All, Tree, WithHa;
    /// Which disks or roles of this node are leaving the cluster, or have left it.
    LEAVING_FILE = "/var/lib/mfsctl/leaving", All, Text, WithCluster;
    /// The node program for restores and waits, where `provision` has not installed this version.
    UPLOADED_PROGRAM = "/var/lib/mfsctl/program", All, Tree, WithHa;
    /// The second choice for it, if programs cannot be stored or run there.
    UPLOADED_PROGRAM_IN_MEMORY = "/dev/shm/mfsctl-program-*", All, Tree, WithHa;
    /// The third choice.
    UPLOADED_PROGRAM_IN_USR = "/usr/local/lib/mfsctl", All, Tree, WithHa;
    /// The fourth choice.
    UPLOADED_PROGRAM_IN_TMP = "/var/tmp/mfsctl-program-*", All, Tree, WithHa;
    /// The node program for a single command that must leave nothing behind.
    TEMPORARY_PROGRAM = "**/mfsctl-program.*", All, Tree, ByCommand;
    /// The operator lock.
    LOCK_FILE = "/run/lock/mfsctl-operator.lock", Masters, Special, Reboot;
    /// Who holds that lock.
    LOCK_HOLDER = "/run/lock/mfsctl-operator.lock.holder", Masters, Text, Reboot;
    /// Who held it last. The modification time is the end of that run.
    LAST_LOCK_HOLDER = "/run/lock/mfsctl-operator.lock.ended", Masters, Text, Reboot;
    /// The directory of the history.
    LOG_DIR = "/var/log/mfsctl", Masters, Directory, WithHa;
    /// All runs that changed something, with one JSON object per line.
    JOURNAL_FILE = "/var/log/mfsctl/history.jsonl", Masters, Text, WithHa;
    /// Locked while a command of `reboot --before` or `--after` runs.
    REBOOT_HOOK_LOCK = "/run/mfsctl-reboot.lock", All, Special, Reboot;
    /// The output of the last `--before` command.
    BEFORE_REBOOT_LOG = "/var/log/mfsctl-reboot-before.log", All, Secret, WithHa;
    /// The output of the last `--after` command.
    AFTER_REBOOT_LOG = "/var/log/mfsctl-reboot-after.log", All, Secret, WithHa;
    /// One directory for each restore, with the metadata that it has replaced.
    RESTORE_DIR = "/var/lib/mfsctl-restore", All, Tree, WithData;
    /// The name of a restore that has not finished.
    RESTORE_IN_PROGRESS_FILE = "/var/lib/mfsctl-restore/under-way", All, Text, WithData;
    /// The files that each restore has replaced on the metadata volume.
    VOLUME_RESTORE_DIR = "**/.mfsctl-restore", Masters, Tree, WithData;
    /// The configuration from before the adoption.
    ADOPTED_DIR = "/var/lib/mfsctl/adopted", Masters, Tree, WithData;
    /// How far the adoption has progressed.
    ADOPTION_STATE_FILE = "/var/lib/mfsctl/adopted/state", Masters, Text, WithData;
    /// `MANAGER PHASE`: how far the adoption has retired Pacemaker, Heartbeat or UCARP.
    ADOPTION_MANAGER_FILE = "/var/lib/mfsctl/adopted/manager", Masters, Text, WithData;
    /// Keeps the unit of that manager from starting.
    RETIRED_MANAGER_DROP_IN = "/etc/systemd/system/*.service.d/zz-retired.conf",
        Masters, Text, Operator;
    /// Replaces UCARP's program, and does nothing.
    RETIRED_UCARP = "**/ucarp", Masters, Program, Operator;
    /// How far the adoption has converted the metadata volume to XFS. The directory `files` beside it
    /// holds the volume's content from before.
    REFORMAT_PHASE_FILE = "/var/lib/mfsctl/adopted/reformat/phase", Masters, Text, WithData;
    /// Moves the metadata into its directory during an adoption.
    ADOPTION_MOVE_SCRIPT = "/var/lib/mfsctl/adopted/move", Masters, Program, ByCommand;
    /// Runs that script. Its name sorts after that of mfsctl's own drop-in.
    ADOPTION_DROP_IN = "/etc/systemd/system/moosefs-master.service.d/zz-adopt.conf",
        Masters, Text, ByCommand;
    /// mfsmaster's settings with that directory, until the metadata is there.
    ADOPTED_MASTER_CFG = "/etc/mfs/mfsmaster.cfg.adopted", Masters, Shared, ByCommand;
    /// What an adoption has moved aside: a file for the DRBD resource, the content of the mount
    /// point, UCARP's program, or the unit of a source build.
    MOVED_BY_ADOPTION = "**/*.before-mfsctl", All, Tree, Operator;
    /// The programs that were built from source, and the metadata that they last saved.
    SOURCE_BUILD_COPIES = "**/before-mfsctl", All, Tree, Operator;
    /// The link that is about to replace such a program.
    SOURCE_BUILD_LINK = "**/.mfsctl-link", All, Special, ByCommand;
    /// The package lists of a query that must change nothing.
    OFFERS_DIR = "/var/tmp/mfsctl-offers.*", All, Tree, ByCommand;
    /// What worked before an adoption, and the daemons' original files.
    ADOPTION_BASELINE_DIR = "/var/lib/mfsctl/before-adoption", All, Tree, ByCommand;
    /// The records of a conversion between a single master and a pair.
    CONVERSION_DIR = "/var/lib/mfsctl/conversion", Masters, Tree, ByCommand;
    /// How far the conversion has progressed.
    CONVERSION_PHASE_FILE = "/var/lib/mfsctl/conversion/phase", Masters, Text, ByCommand;
    /// The changelog lines on their way from the old master to the new one.
    CONVERSION_CHANGES_FILE = "/var/lib/mfsctl/conversion/changes", Masters, Text, ByCommand;
    /// The metadata that a conversion or a reformat stages on the volume.
    CONVERSION_STAGING_DIR = "**/.mfsctl-conversion", Masters, Tree, ByCommand;
    /// Locked while a step of a conversion runs.
    CONVERSION_LOCK = "/run/lock/mfsctl-conversion.lock", All, Special, Reboot;
    /// mfsmaster's settings while it replays a single master's changelogs.
    RECOVERY_SETTINGS = "/run/mfsctl-recovery.*", Masters, Secret, ByCommand;
    /// The metadata that a conversion or `remove-ha` has moved out of a data directory.
    DISPLACED_METADATA = "**/before-mfsctl-*", Masters, Tree, Operator;
    /// Gives a single master the former virtual IP, after `remove-ha` or `adopt --undo`.
    ADDRESS_UNIT_FILE = "/etc/systemd/system/moosefs-address.service", Masters, Text, Operator;
    /// Tells systemd where that master, or one that was built from source, has its files.
    DATA_PATH_DROP_IN = "/etc/systemd/system/moosefs-master.service.d/data-path.conf",
        Masters, Text, Operator;
}

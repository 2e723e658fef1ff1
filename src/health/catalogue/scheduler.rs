//! Findings about scheduled backups, checks and snapshots. [`ALL`] lists them.

super::entries! {
    BACKUP_FAILED: Warning "backup-failed", "a scheduled backup has failed twice in a row",
        "The newest metadata backup on that node, or off-site, is becoming outdated.",
        "Fix the reported cause; `mfsctl logs NODE --unit jobs` has the details. The node retries \
         automatically within an hour.";
    BACKUP_OVERDUE: Warning "backup-overdue", "a scheduled backup is overdue",
        "A restore from that node would lose more changes than the schedule allows.",
        "Check that the node is up and reaches the master, and that the masters reach its \
         `jobs.port`. `mfsctl logs NODE --unit jobs` shows why a backup was postponed.";
    JOB_FAILED: Warning "job-failed",
        "a scheduled check, snapshot, copy or heartbeat keeps failing",
        "A backup may be unusable, a snapshot is missing, the copy of the files is becoming \
         outdated, or damage stays unnoticed.",
        "Fix the reported cause; `mfsctl logs --unit jobs` has the details. The job is retried \
         within an hour.";
    JOB_OVERDUE: Warning "job-overdue", "a scheduled check, snapshot, copy or heartbeat is overdue",
        "Jobs wait while no master serves, or mfsctl changes the cluster. The test restore and the \
         verification also need the standby. A copy may be slow, or its node may be unreachable.",
        "`mfsctl logs --unit jobs` shows why the job was postponed.";
    BACKUP_DISK_FULL: Warning "backup-disk-full",
        "old backups were removed early, because their disk is full",
        "The backups on that node reach back less far than the retention promises.",
        "Free some space on the node, or change `jobs.backup.keep` or `jobs.backup.directory`. The \
         finding ends a day after the first backup that needed no removal.";
    COPIES_IN_FUTURE: Warning "copies-in-future", "backups or snapshots are dated in the future",
        "A clock or a time zone has changed. These copies do not expire until their time has \
         passed.",
        "Check the node's clock with `timedatectl`. If it is right, wait, or delete the copies \
         that you do not need.";
    EXPIRY_PAUSED: Warning "expiry-paused", "the expiry of backups and snapshots is paused",
        "They accumulate, and new ones fail when the disk or the master's memory is full.",
        "Save the copies that you still need, and then run `mfsctl jobs resume`.";
    JOBS_STOPPED: Warning "jobs-stopped",
        "a node does not run its scheduled jobs, or cannot report their results",
        "The node creates no backups. If it is the active master, it sends no alerts about \
         chunkservers, disks and chunks.",
        "Run `mfsctl provision`. If the finding persists, see `mfsctl logs NODE --unit jobs`.";
    JOBS_UNSCHEDULED: Notice "jobs-unscheduled", "the inventory schedules no backups",
        "DRBD copies every mistake to both masters. Only a backup has an earlier state of the \
         metadata.",
        "Set `jobs: {backup: hourly}` in the inventory, and run `mfsctl \
         provision`. If you create backups in another way, set `jobs: {external_backups: true}`.";
}

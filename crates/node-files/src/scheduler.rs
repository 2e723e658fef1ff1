//! The files of the scheduled jobs.

declare_files! {
    /// Runs the scheduled jobs.
    SCRIPT = "/usr/local/sbin/mfs-jobs", WithJobs, Program, WithHa;
    /// The jobs and their schedules in JSON, with passwords.
    CONFIG_FILE = "/etc/mfs-jobs.json", WithJobs, Secret, WithHa;
    /// The timer of the scheduler.
    TIMER_UNIT_FILE = "/etc/systemd/system/mfs-jobs.timer", WithJobs, Text, WithHa;
    /// Starts the jobs that are due.
    TICK_UNIT_FILE = "/etc/systemd/system/mfs-jobs.service", WithJobs, Text, WithHa;
    /// The unit of one job.
    JOB_UNIT_FILE = "/etc/systemd/system/mfs-job@.service", WithJobs, Text, WithHa;
    /// The port from which the masters read the results.
    SOCKET_UNIT_FILE = "/etc/systemd/system/mfs-jobs-state.socket", WithJobs, Text, WithHa;
    /// The unit that is started for each connection.
    STATE_UNIT_FILE = "/etc/systemd/system/mfs-jobs-state@.service", WithJobs, Text, WithHa;
    /// The results of the jobs in `state.json`, and their locks.
    RUN_DIR = "/run/mfs-jobs", WithJobs, Tree, WithHa;
    /// Where a copy job mounts the file system. Only that job sees the mount.
    COPY_MOUNT = "/run/mfs-jobs/mnt", WithJobs, Special, WithHa;
    /// Where the command of a copy job sees its snapshot, below the path of the original directory.
    COPY_ROOT = "/run/mfs-jobs/snapshot", WithJobs, Special, WithHa;
    /// The copy of `state.json` that survives a reboot, and the jobs' working files.
    VAR_DIR = "/var/lib/mfs-jobs", WithJobs, Tree, WithHa;
    /// The default directory of the scheduled backups.
    BACKUP_DIR = "/var/backups/mfs", WithJobs, Tree, Operator;
}

//! Derives from the inventory which jobs run where. Start with [`Cluster::scheduled_jobs`].

use jobs::{BackupTask, CopyTask, Job, JobRunner, JobTask, Schedule};
use moosefs::metadata::sha256_hex;

use super::model::{BackupSchedule, Cluster, Node, NodeRole, SnapshotSchedule};

impl SnapshotSchedule {
    pub fn snapshot_job_name(&self) -> String {
        format!("snapshot-{}", self.job_id())
    }

    pub fn copy_job_name(&self) -> String {
        format!("copy-{}", self.job_id())
    }

    /// Returns a digest of the path, which may have characters that the name of a unit cannot have.
    fn job_id(&self) -> String {
        format!("{:.8}", sha256_hex(self.path.as_bytes()))
    }
}

impl Cluster {
    /// Returns the jobs of all nodes.
    pub fn scheduled_jobs(&self) -> Vec<Job> {
        let mut jobs = Vec::new();
        let mut add = |name: &str, schedule, runner, task| {
            jobs.push(Job { name: name.to_owned(), schedule, runner, task })
        };
        if let Some(backup) = self.backup_schedule() {
            let directory = || backup.directory.clone().into();
            let runners = || backup.nodes.iter().cloned().map(JobRunner::Node);
            for runner in runners() {
                add(
                    "backup",
                    backup.schedule,
                    runner,
                    JobTask::Backup(BackupTask { directory: directory(), keep: backup.keep }),
                );
            }

            if let Some(schedule) = backup.test_restore {
                runners().for_each(|runner| {
                    add("backup-check", schedule, runner, JobTask::BackupCheck(directory()))
                });
                add(
                    "test-restore",
                    schedule,
                    JobRunner::Standby,
                    JobTask::TestRestore(directory()),
                );
            }
        }

        if let Some(verify) = &self.jobs.verify {
            let rate = verify.rate.bytes_per_second();
            let resync_rate = self.drbd.resync_rate.bytes_per_second();
            add(
                "verify",
                verify.schedule,
                JobRunner::ActiveMaster,
                JobTask::Verify { rate, resync_rate },
            );
        }

        for snapshot in self.snapshot_schedules() {
            add(
                &snapshot.snapshot_job_name(),
                snapshot.schedule,
                JobRunner::ActiveMaster,
                JobTask::Snapshot { path: snapshot.path.clone(), keep: snapshot.keep },
            );
        }

        for snapshot in self.snapshot_schedules() {
            let Some(node) = snapshot.after_node.clone() else { continue };
            let task = CopyTask {
                path: snapshot.path.clone(),
                snapshot_job: snapshot.snapshot_job_name(),
            };
            add(
                &snapshot.copy_job_name(),
                snapshot.schedule,
                JobRunner::Node(node),
                JobTask::Copy(task),
            );
        }

        if self.notify.heartbeat.is_some() {
            add("heartbeat", Schedule::EVERY_MINUTE, JobRunner::ActiveMaster, JobTask::Heartbeat);
        }
        jobs
    }

    pub fn backup_schedule(&self) -> Option<&BackupSchedule> {
        self.jobs.backup.as_ref()
    }

    pub fn stores_backups(&self, node: &Node) -> bool {
        self.backup_schedule().is_some_and(|backup| backup.nodes.contains(&node.name))
    }

    /// Returns the snapshot schedules whose `after` command runs on the node `name`.
    pub fn snapshots_copied_by(&self, name: &str) -> impl Iterator<Item = &SnapshotSchedule> {
        self.snapshot_schedules()
            .filter(move |schedule| schedule.after_node.as_deref() == Some(name))
    }

    pub fn copies_snapshots(&self, node: &Node) -> bool {
        self.snapshots_copied_by(&node.name).next().is_some()
    }

    /// Returns whether `node` needs mfsmount: for its own mounts, or to copy snapshots.
    pub fn needs_client_package(&self, node: &Node) -> bool {
        node.has_role(NodeRole::Client) || self.copies_snapshots(node)
    }

    /// Returns whether `node` keeps a copy of the inventory, as the masters and backup nodes do.
    pub fn stores_inventory_copy(&self, node: &Node) -> bool {
        node.has_role(NodeRole::Master) || self.stores_backups(node)
    }

    /// Returns whether `node` needs the timer, for jobs or for the alerts about the health of the
    /// data.
    pub fn runs_jobs(&self, node: &Node) -> bool {
        self.stores_backups(node)
            || self.copies_snapshots(node)
            || (node.has_role(NodeRole::Master)
                && !(self.notify.is_empty() && self.scheduled_jobs().is_empty()))
    }

    /// Returns the port on which the masters read the results of jobs.
    pub fn jobs_port(&self) -> u16 {
        self.jobs.port
    }
}

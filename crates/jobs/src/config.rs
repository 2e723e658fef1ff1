//! The configuration that mfsctl writes for the jobs of a node. The main type is [`JobsConfig`].

use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::retention::Retention;
use crate::schedule::Schedule;

/// Everything that a node needs to run its jobs. It does not implement `Debug`, because it holds
/// secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct JobsConfig {
    /// Says who has written the file. JSON has no comments.
    pub comment: String,
    pub cluster: String,
    pub node: String,
    pub vip: Ipv4Addr,
    pub client_port: u16,
    pub metalogger_port: u16,
    /// The port on which each node with jobs sends its state to the masters.
    pub state_port: u16,
    /// Whether the active master sends alerts about the health of the data.
    pub sends_alerts: bool,
    /// The masters. On a master also all other servers, and the nodes with jobs.
    pub members: Vec<ClusterMember>,
    /// The nodes that were removed from the cluster, but are still in the inventory.
    pub removed_nodes: Vec<String>,
    /// The jobs of this node. On a master also those of all other nodes.
    pub jobs: Vec<Job>,
    /// The shell command that runs after each backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_backup_secret: Option<String>,
    /// The password of the export through which snapshots are made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export_password: Option<String>,
    /// The commands of this node's copy jobs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copy_commands: Vec<CopyCommand>,
    /// The password of the export through which this node reads the snapshots that it copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_export_password: Option<String>,
}

/// The shell command of a copy job. It is not part of the job, which the masters know too.
#[derive(Clone, Serialize, Deserialize)]
pub struct CopyCommand {
    /// The name of the job.
    pub job: String,
    pub command_secret: String,
}

impl JobsConfig {
    pub fn is_master(&self) -> bool {
        self.members.iter().any(|member| member.is_master && member.name == self.node)
    }
}

/// A node of the cluster, and the daemons that are expected there.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterMember {
    pub name: String,
    pub address: Ipv4Addr,
    /// The other addresses under which the master may list its daemons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_addresses: Vec<Ipv4Addr>,
    /// The ports of its chunkservers. The list is empty if it has only the default one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chunkserver_ports: Vec<u16>,
    pub is_master: bool,
    pub is_metalogger: bool,
    pub is_chunkserver: bool,
}

/// A task, with the time and the place at which it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The instance name of its systemd unit, which is unique on each node.
    pub name: String,
    pub schedule: Schedule,
    pub runner: JobRunner,
    pub task: JobTask,
}

/// The node that runs a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobRunner {
    Node(String),
    ActiveMaster,
    Standby,
}

/// What a job does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobTask {
    Backup(BackupTask),
    /// Verifies the checksums of all backups in this directory.
    BackupCheck(PathBuf),
    /// Restores the newest backup in this directory, or a temporary backup if the node keeps none.
    TestRestore(PathBuf),
    /// Runs DRBD's online verification. `rate` is the limit of its average, and `resync_rate` is
    /// DRBD's own rate, both in bytes per second.
    Verify {
        rate: u64,
        resync_rate: u64,
    },
    Snapshot {
        path: String,
        keep: Retention,
    },
    Copy(CopyTask),
    Heartbeat,
}

/// Runs the operator's command on the newest snapshot of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyTask {
    /// The directory in the file system.
    pub path: String,
    /// The name of the job that makes its snapshots.
    pub snapshot_job: String,
}

/// Where backups are stored, and for how long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTask {
    pub directory: PathBuf,
    pub keep: Retention,
}

impl Job {
    /// Returns the node to which the job is bound, or `None` if it moves between the masters.
    pub fn fixed_node(&self) -> Option<&str> {
        if let JobRunner::Node(node) = &self.runner { Some(node) } else { None }
    }

    /// Returns the key of the job's record, which is unique in the cluster.
    pub fn key(&self) -> String {
        self.fixed_node().map_or_else(|| self.name.clone(), |node| format!("{}@{node}", self.name))
    }

    /// Describes the job as a noun without an article.
    pub fn description(&self) -> String {
        match &self.task {
            JobTask::Backup(_) => "metadata backup".to_owned(),
            JobTask::BackupCheck(_) => "check of the stored backups".to_owned(),
            JobTask::TestRestore(_) => "test restore".to_owned(),
            JobTask::Verify { .. } => "DRBD verification".to_owned(),
            JobTask::Snapshot { path, .. } => format!("snapshot of {path}"),
            JobTask::Copy(task) => format!("copy of {}", task.path),
            JobTask::Heartbeat => "heartbeat".to_owned(),
        }
    }

    /// Returns the directory in the file system that the job snapshots or copies.
    pub fn directory(&self) -> Option<&str> {
        match &self.task {
            JobTask::Snapshot { path, .. } | JobTask::Copy(CopyTask { path, .. }) => Some(path),
            _ => None,
        }
    }
}

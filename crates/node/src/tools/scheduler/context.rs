//! What all jobs need: the configuration, the node's role, the stored state and access to the
//! master. The main type is [`JobContext`].

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use jobs::{Job, JobRecord, JobRunner, JobsConfig, JobsState, STATE_FILE};
use moosefs::protocol::{MasterClient, MasterInfo};
use node_files::scheduler;

use crate::host::files;
use crate::host::machine::unix_time;
use crate::host::operator_lock::is_operator_at_work;
use crate::log_message;
use crate::settings::HaSettings;
use crate::system_path;
use crate::vip::neighbours;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A busy master still sends a keep-alive message every second.
const MASTER_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a job has not succeeded.
#[derive(Debug)]
pub enum JobError {
    /// The job cannot run now. That is only reported if the job becomes overdue.
    Postponed(String),
    Failed(String),
}

impl<E: std::error::Error> From<E> for JobError {
    fn from(error: E) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Returns a closure for `map_err` that makes a failure from an error with `path`.
pub fn failed_at<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> JobError {
    move |error| JobError::Failed(format!("{}: {error}", path.display()))
}

/// The configuration and the directories of `mfs-jobs`.
pub struct JobContext {
    pub config: JobsConfig,
    pub run_dir: PathBuf,
    pub var_dir: PathBuf,
}

impl JobContext {
    /// Reads the configuration, and creates the run directory.
    pub fn load() -> Result<Self, JobError> {
        let [file, run_dir, var_dir] =
            [scheduler::CONFIG_FILE, scheduler::RUN_DIR, scheduler::VAR_DIR].map(system_path);
        // The parser's own message could quote a secret.
        let config = serde_json::from_slice(&fs::read(&file).map_err(failed_at(&file))?).map_err(
            |error| {
                failed_at(&file)(format!(
                    "line {} is invalid: run `mfsctl provision`",
                    error.line()
                ))
            },
        )?;
        fs::create_dir_all(&run_dir).map_err(failed_at(&run_dir))?;
        Ok(Self { config, run_dir, var_dir })
    }

    /// Reads the settings of the HA agent, which only masters have.
    pub fn ha_settings(&self) -> Result<HaSettings, JobError> {
        let file = system_path(node_files::high_availability::HA_CONF);
        HaSettings::parse(&fs::read_to_string(&file).map_err(failed_at(&file))?)
            .map_err(failed_at(&file))
    }

    pub fn is_active_master(&self) -> bool {
        self.config.is_master()
            && neighbours::local_address_strings().contains(&self.config.vip.to_string())
    }

    /// Returns the jobs that this node runs in its current role.
    pub fn own_jobs(&self) -> impl Iterator<Item = &Job> {
        let is_active = self.is_active_master();
        self.config.jobs.iter().filter(move |job| match &job.runner {
            JobRunner::Node(node) => *node == self.config.node,
            JobRunner::ActiveMaster => is_active,
            JobRunner::Standby => self.config.is_master() && !is_active,
        })
    }

    /// Returns whether this process runs in a job's unit. Otherwise an operator has started it. A
    /// flag would be lost while `provision` has replaced the program, but not yet the unit.
    pub fn is_scheduled_run(&self) -> Result<bool, JobError> {
        let file = system_path("/proc/self/cgroup");
        Ok(fs::read_to_string(&file).map_err(failed_at(&file))?.contains("/mfs-job@"))
    }

    /// Postpones the job while mfsctl changes the cluster.
    pub fn give_way_to_operator(&self) -> Result<(), JobError> {
        if is_operator_at_work() {
            Err(JobError::Postponed("mfsctl is changing the cluster".to_owned()))
        } else {
            Ok(())
        }
    }

    pub fn connect_to_master(&self, port: u16) -> io::Result<TcpStream> {
        connect(self.config.vip, port, MASTER_TIMEOUT)
    }

    /// Returns the status of the master. Without one the job is postponed, because the HA agent
    /// reports outages.
    pub fn query_serving_master(&self) -> Result<MasterInfo, JobError> {
        let stream = self.connect_to_master(self.config.client_port);
        match stream
            .and_then(|mut stream| MasterClient::query_info(&mut stream).map_err(io::Error::other))
        {
            Ok(info) if info.serving => Ok(info),
            Ok(_) => Err(JobError::Postponed("the master does not serve".to_owned())),
            Err(error) => Err(JobError::Postponed(format!("the master does not answer: {error}"))),
        }
    }

    /// Reads the state. A damaged file is skipped: that repeats some jobs and alerts, while a
    /// refusal would end all backups.
    pub fn read_state(&self) -> JobsState {
        let read = |file: &Path| -> io::Result<Option<JobsState>> {
            Ok(files::read_optional(file)?.map(|text| serde_json::from_str(&text)).transpose()?)
        };
        let mut copies = [&self.run_dir, &self.var_dir].into_iter().map(|dir| dir.join(STATE_FILE));
        let state = copies.find_map(|file| {
            read(&file)
                .inspect_err(|error| {
                    log_message(&format!("{} is ignored: {error}", file.display()))
                })
                .ok()?
        });
        state.unwrap_or_default()
    }

    /// Changes the state under a lock. The current copy is in memory, so that jobs and alerts
    /// continue when the system disk is full.
    pub fn update_state<T>(&self, change: impl FnOnce(&mut JobsState) -> T) -> Result<T, JobError> {
        let lock_file = self.run_dir.join("state.lock");
        let file = self.run_dir.join(STATE_FILE);
        let _lock = files::acquire_lock_file(&lock_file, Duration::from_secs(60))
            .ok_or("it cannot be locked")
            .map_err(failed_at(&lock_file))?;
        let before = self.read_state();
        let mut state = before.clone();
        let result = change(&mut state);
        if state != before {
            let text = serde_json::to_string(&state)?;
            files::write_atomically(&file, &text).map_err(failed_at(&file))?;
            if let Err(error) = fs::create_dir_all(&self.var_dir)
                .and_then(|()| files::write_durably(&self.var_dir.join(STATE_FILE), &text))
            {
                log_message(&format!(
                    "the state cannot be saved in {}: {error}",
                    self.var_dir.display()
                ));
            }
        }
        Ok(result)
    }

    pub fn read_record(&self, job: &Job) -> JobRecord {
        self.read_state().records.remove(&job.key()).unwrap_or_default()
    }

    pub fn update_record(
        &self,
        job: &Job,
        change: impl FnOnce(&mut JobRecord),
    ) -> Result<(), JobError> {
        self.update_state(|state| change(state.edit_record(job, unix_time())))
    }
}

/// Returns the name of the systemd unit in which the timer runs `job`.
pub fn unit_of(job: &Job) -> String {
    format!("mfs-job@{}.service", job.name)
}

/// Opens a connection on which each read and write has the given timeout.
pub fn connect(address: Ipv4Addr, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&(address, port).into(), CONNECT_TIMEOUT)
        .map_err(|error| io::Error::new(error.kind(), format!("{address}:{port}: {error}")))?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns by how many seconds the local time is ahead of UTC at `time`.
pub fn utc_offset(time: i64) -> i64 {
    crate::tools::alerts::local_time_zone()
        .to_offset(Timestamp::from_second(time).unwrap_or_default())
        .seconds()
        .into()
}

//! Tests `mfs-jobs`. Start with [`configure_jobs`], which prepares a sandbox for it.

mod backups;
mod copy;
mod data_health;
mod snapshots;
mod verify;

use std::fs;
use std::process::Command;

use jobs::{ClusterMember, Job, JobRunner, JobTask, JobsConfig, JobsState, Schedule};

use crate::ha::sandbox::{MasterSandbox, lossy_text};
use crate::node_binary::program_path;

const JOB_CGROUP: &str = "0::/system.slice/system-mfs\\x2djob.slice/mfs-job@backup.service\n";

/// Writes a configuration for the master `node1` with these jobs, after `edit` has changed it. The
/// virtual IP is the loopback address.
fn configure_jobs(
    node: &MasterSandbox,
    jobs: &[(&str, JobTask)],
    edit: impl FnOnce(&mut JobsConfig),
) {
    let job = |(name, task): &(&str, JobTask)| Job {
        name: (*name).to_owned(),
        schedule: Schedule::WEEKLY,
        runner: JobRunner::ActiveMaster,
        task: task.clone(),
    };
    let vip = [127, 0, 0, 1].into();
    let mut config = JobsConfig {
        comment: String::new(),
        cluster: "prod".to_owned(),
        node: "node1".to_owned(),
        vip,
        client_port: 9421,
        metalogger_port: 9419,
        state_port: 9480,
        sends_alerts: false,
        members: vec![ClusterMember {
            name: "node1".to_owned(),
            address: vip,
            storage_addresses: Vec::new(),
            chunkserver_ports: Vec::new(),
            is_master: true,
            is_metalogger: false,
            is_chunkserver: false,
        }],
        removed_nodes: Vec::new(),
        jobs: jobs.iter().map(job).collect(),
        after_backup_secret: None,
        export_password: None,
        copy_commands: Vec::new(),
        copy_export_password: None,
    };

    edit(&mut config);
    ["etc", "run/lock", "alerts", "proc/self"]
        .into_iter()
        .for_each(|directory| fs::create_dir_all(node.path(directory)).unwrap());
    node.write("etc/mfs-jobs.json", &serde_json::to_string(&config).unwrap());
    node.write("etc/mfs-ha.conf", &node.read("conf"));
    node.write("proc/self/cgroup", JOB_CGROUP);
}

/// Calls `run` while `mfs-jobs` seems to run in a login session instead of a job's unit.
fn as_operator(node: &MasterSandbox, run: impl FnOnce()) {
    node.write("proc/self/cgroup", "0::/user.slice/user-0.slice/session-1.scope\n");
    run();
    node.write("proc/self/cgroup", JOB_CGROUP);
}

/// Calls `run` during a pause of expiry that has survived a reboot.
fn while_paused(node: &MasterSandbox, run: impl FnOnce()) {
    let revision = saved_state(node).pause.revision;
    let set_pause = |revision: i64, since: &str, status| {
        assert_jobs_command(
            node,
            node.command("env"),
            &format!(r#"set-pause {{"revision":{revision},"since":{since}}}"#),
            status,
            "",
        );
    };

    set_pause(revision + 1, "1", 0);
    set_pause(revision, "null", 1);
    fs::remove_dir_all(node.path("run/mfs-jobs")).unwrap();
    run();
    set_pause(revision + 2, "null", 0);
}

/// Runs `mfs-jobs ARGS` through `env`, which is a command for env(1). Asserts its exit status and a
/// part of its messages.
#[track_caller]
fn assert_jobs_command(
    node: &MasterSandbox,
    mut env: Command,
    args: &str,
    status: i32,
    message: &str,
) {
    env.arg(format!("PATH={}:/usr/bin:/bin", node.path("bin").display()))
        .arg(program_path())
        .arg("jobs")
        .args(args.split(' '));
    let output =
        env.env("MFS_JOBS_ROOT", node.dir.path()).env("S", node.dir.path()).output().unwrap();
    let text = lossy_text(&output.stderr);
    assert!(output.status.code() == Some(status), "{args}: {}: {text}", output.status);
    assert!(text.contains(message), "{args}: {}: {text}", output.status);
}

/// Reads the copy of the state that survives a reboot.
fn saved_state(node: &MasterSandbox) -> JobsState {
    serde_json::from_str(&node.read("var/lib/mfs-jobs/state.json")).unwrap()
}

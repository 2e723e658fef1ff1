//! Tests copy jobs with the real mfsmaster and the real mfsmount.

use jobs::{CopyCommand, CopyTask, JobRecord, JobTask, Retention};

use super::{as_operator, assert_jobs_command, configure_jobs, saved_state, while_paused};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::warm::pair::WarmPair;

const DIRECTORY: &str = "/top/项 目";
/// Creates the files `first` and `second`, which are one inode.
const CREATE_FILES: &str = "cd mnt/top/项* && touch first .stats && ln first second";

/// A master that takes and copies the snapshots of [`DIRECTORY`], and keeps one.
struct CopyingMaster(WarmPair);

impl CopyingMaster {
    fn new(mfsmaster: &RealMfsmaster) -> Self {
        let master = Self(WarmPair::new(mfsmaster));
        master
            .0
            .sh(&format!("mkdir -p 'mnt{DIRECTORY}' && chown 7:8 mnt/top && chmod 2751 mnt/top"));
        master.set_command("true");
        master
    }

    /// Makes `script` the command. `$S` is the sandbox, in which `mnt` is a writable mount.
    fn set_command(&self, script: &str) {
        let path = DIRECTORY.to_owned();
        let keep = Retention { last: 1, ..Retention::default() };
        let copy = CopyTask { path: path.clone(), snapshot_job: "snapshot".to_owned() };
        let jobs = [("snapshot", JobTask::Snapshot { path, keep }), ("copy", JobTask::Copy(copy))];

        configure_jobs(&self.0.node, &jobs, |config| {
            let command = CopyCommand { job: "copy".to_owned(), command_secret: script.to_owned() };
            config.copy_commands = vec![command];
        });
    }

    #[track_caller]
    fn run(&self, job: &str, status: i32, message: &str) {
        let env = self.0.command("env");
        assert_jobs_command(&self.0.node, env, &format!("run {job}"), status, message);
    }

    /// Makes the snapshots writable, as an operator can.
    fn lift_protection(&self) {
        self.0.sh("bin/mfsdeleattr -r -f immutable mnt/top/.snapshots");
    }

    fn copy_record(&self) -> JobRecord {
        saved_state(&self.0.node).records["copy"].clone()
    }

    /// Returns a master with one snapshot that has files.
    fn with_snapshot(mfsmaster: &RealMfsmaster) -> Self {
        let master = Self::new(mfsmaster);
        master.0.sh(CREATE_FILES);
        master.run("snapshot", 0, "-auto-");
        master
    }
}

#[test]
fn the_command_sees_the_newest_snapshot_read_only_at_the_same_path() {
    for mfsmaster in RealMfsmaster::find_all() {
        let master = CopyingMaster::with_snapshot(&mfsmaster);
        master.set_command(
            r#"exec >"$S/seen"
            echo "${MFS_SNAPSHOT#$S} ${MFS_SNAPSHOT_NAME%%-2*} $MFS_EXPIRE ${MFS_COMMAND-}"
            stat -c '%u:%g %a' top
            cd ".$MFS_PATH" && stat -c '%n %h' .stats *
            if touch new || touch ../new; then exit 1; fi"#,
        );
        let copy = || {
            master.run("copy", 0, "has succeeded");
            master.0.node.read("seen").trim_end().to_owned()
        };
        let path = format!("/run/mfs-jobs/snapshot{DIRECTORY}");
        let files = "7:8 2751\n.stats 1\nfirst 2\nsecond 2";

        master.0.sh("cd mnt/top/项* && touch third");
        assert_eq!(copy(), format!("{path} 项 目-auto yes \n{files}"));
        while_paused(&master.0.node, || assert!(copy().contains("-auto no ")));

        master.0.sh("sleep 1");
        as_operator(&master.0.node, || master.run("snapshot", 0, "-kept-"));
        master.run("snapshot", 0, "-auto-");
        assert_eq!(copy(), format!("{path} 项 目-kept no \n{files}\nthird 1"));

        assert_eq!(master.copy_record().running_copy, None);
        assert_eq!(master.0.sh("grep -c mfs-jobs /proc/mounts || :").trim(), "0");
    }
}

#[test]
fn a_snapshot_expires_only_after_its_copy() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let master = CopyingMaster::new(&mfsmaster);
    master.0.sh(CREATE_FILES);
    master.run("snapshot", 0, "-auto-");

    // The snapshot becomes an old one, which the next run would remove.
    master.lift_protection();
    master.0.sh("cd mnt/top/.snapshots && mv 项* '项 目-auto-2001-01-01-120000Z' && cd - && \
         sed -i 's/auto-[0-9-]*Z/auto-2001-01-01-120000Z/g' run/mfs-jobs/state.json");
    master.set_command(r#"touch "$S/started"; until [ -e "$S/end" ]; do sleep 0.1; done"#);
    let count_snapshots = || master.0.sh("sleep 1; ls mnt/top/.snapshots").lines().count();

    let during_copy = std::thread::scope(|scope| {
        scope.spawn(|| master.run("copy", 0, "-auto-2001-"));
        master.0.node.wait_until("the copy starts", |node| node.exists("started"));
        let count = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            master.run("copy", 75, "already running");
            master.run("snapshot", 0, "-auto-");
            count_snapshots()
        }));
        master.0.node.write("end", "");
        count
    });
    assert_eq!(during_copy.unwrap(), 2);

    master.run("snapshot", 0, "-auto-");
    assert_eq!(count_snapshots(), 1);
}

#[test]
fn a_failure_has_the_end_of_the_output_without_the_password() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let master = CopyingMaster::with_snapshot(&mfsmaster);
    master.set_command(
        "export PASSWORD=hunter2; seq 100000; set -x; echo \"$PASSWORD is wrong\" >&2; exit 3",
    );

    master.run("copy", 1, "100000 | *** is wrong");

    let error = master.copy_record().error.unwrap();
    assert!(error.starts_with("the `after` command ended with exit status: 3"), "{error}");
    assert!(error.ends_with("*** is wrong"), "{error}");
    assert_eq!(master.0.sh("stat -c %a var/lib/mfs-jobs/copy.log").trim(), "600");
}

#[test]
fn a_snapshot_that_is_removed_under_the_command_is_no_success() {
    for mfsmaster in RealMfsmaster::find_all() {
        let master = CopyingMaster::with_snapshot(&mfsmaster);
        master.lift_protection();
        master
            .set_command(r#"ls "$MFS_SNAPSHOT"; rm -r "$S/mnt/top/.snapshots/$MFS_SNAPSHOT_NAME""#);

        master.run("copy", 1, "removed during the copy");
        master.run("copy", 1, "was removed or renamed");
    }
}

#[test]
fn the_command_gets_neither_an_empty_snapshot_nor_a_link() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let master = CopyingMaster::new(&mfsmaster);
    master.set_command(r#"touch "$S/started""#);
    master.run("copy", 75, "no snapshot yet");

    master.run("snapshot", 0, "-auto-");
    master.run("copy", 0, "has succeeded");
    assert!(master.copy_record().last_success.unwrap().was_empty);

    master.lift_protection();
    master.0.sh(r#"name=$(echo mnt/top/.snapshots/*); rmdir "$name"; ln -s "$PWD/etc" "$name""#);
    master.run("copy", 1, "symbolic link");
    assert!(!master.0.node.exists("started"));
}

#[test]
fn a_copy_ends_when_the_node_loses_the_job() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let master = CopyingMaster::with_snapshot(&mfsmaster);
    master.set_command(
        r#"sed -i 's/"name":"copy"/"name":"other"/' "$S/etc/mfs-jobs.json"; sleep 99"#,
    );

    master.run("copy", 75, "no longer has the job");
    assert_eq!(master.copy_record().running_copy, None);
}

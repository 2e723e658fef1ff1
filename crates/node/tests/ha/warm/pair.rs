//! An active mfsmaster and a warm standby in a network namespace of their own. The main type is
//! [`WarmPair`].
//!
//! Both use the sandbox's data directory as the volume. The standby's view of the machine is the
//! sandbox's fake `/proc`, so it does not see the active master's address and ports as its own.

use std::fs::{self, File};
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use agent_status::{WarmStandbyState, WarmStandbyStatus};
use rustix::process::{Pid, Signal, kill_process};

use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::{ChildGuard, MasterSandbox, lossy_text, unix_seconds};

const VIP: &str = "172.31.0.1";
/// The client port in the notation of `/proc/net/tcp`, while mfsmaster listens.
const LISTENING: &str = ":24CD 00000000:0000 0A";

pub struct WarmPair {
    pub node: MasterSandbox,
    /// The process that keeps the namespaces alive.
    namespace: ChildGuard,
    active: Option<ChildGuard>,
    feeder: Option<ChildGuard>,
    /// The process of `exec-master`, once it was started.
    pub unit: Option<ChildGuard>,
    /// What systemd would receive.
    notifications: UnixDatagram,
}

impl WarmPair {
    /// Starts an active master on a new file system, and mounts it. The feeder does not run yet.
    pub fn new(mfsmaster: &RealMfsmaster) -> Self {
        avoid_the_full_hour();

        let node = MasterSandbox::without_witnesses("node1");
        for program in [
            "mfsmaster",
            "mfsmount",
            "mfsmakesnapshot",
            "mfsdeleattr",
            "mfssetquota",
            "mfssettrashtime",
        ] {
            let command = mfsmaster.command(program);
            let wrapper = format!("bin/{program}");
            let words: Vec<_> = [command.get_program()]
                .into_iter()
                .chain(command.get_args())
                .map(|word| word.to_string_lossy())
                .collect();
            node.write(&wrapper, &format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" ")));
            node.make_executable(&wrapper);
        }

        node.fake_program("ip", "PATH=/usr/sbin:/sbin exec ip \"$@\"");
        node.add_settings(&format!("VIP={VIP} WARM_STANDBY=yes"));
        let etc = node.path("etc").display().to_string();
        node.write_master_cfg(&format!(
            "WORKING_USER = root\n\
             WORKING_GROUP = root\n\
             EXPORTS_FILENAME = {etc}/mfsexports.cfg\n\
             TOPOLOGY_FILENAME = {etc}/mfstopology.cfg\n\
             NICE_LEVEL = 0\n\
             CHANGELOG_SAVE_MODE = 2\n"
        ));
        node.write("etc/mfstopology.cfg", "");
        node.write("etc/mfsexports.cfg", "* / rw,alldirs,admin,maproot=0:0\n");
        node.write("data/mfs/metadata.mfs", "MFSM NEW");

        let own_cgroup = fs::read_to_string("/proc/self/cgroup")
            .unwrap()
            .lines()
            .find_map(|line| Some(line.strip_prefix("0::/")?.to_owned()));
        for directory in ["mnt", "data/.mfs-ha", &format!("sys/fs/cgroup/{}", own_cgroup.unwrap())]
        {
            fs::create_dir_all(node.path(directory)).unwrap();
        }

        node.write("sys/fs/cgroup/cgroup.controllers", "");
        node.write("proc/meminfo", "MemTotal: 8000000 kB\nMemAvailable: 6000000 kB\n");
        let setup = format!(
            "ip link set lo up && ip address add {VIP}/24 dev lo && : >{} && exec sleep 900",
            node.path("isolated").display()
        );
        let namespace = ChildGuard(
            Command::new("unshare").args(["--net", "--mount", "sh", "-c", &setup]).spawn().unwrap(),
        );
        node.wait_until("the namespaces exist", |node| node.exists("isolated"));

        let notifications = UnixDatagram::bind(node.path("notify")).unwrap();
        notifications.set_nonblocking(true).unwrap();
        let mut pair =
            Self { node, namespace, active: None, feeder: None, unit: None, notifications };

        // The first stop saves metadata with the ID of the file system.
        pair.start_active(&[]);
        pair.stop_active(Signal::TERM);
        pair.start_active(&[]);
        pair.sh(&format!(
            "bin/mfsmount mnt -H {VIP} -o mfsattrcacheto=0,mfsentrycacheto=0,mfsdirentrycacheto=0"
        ));
        pair
    }

    /// Like [`Self::new`] with the oldest available version, and with a file `mnt/first` and a warm
    /// standby.
    pub fn warm() -> (Self, RealMfsmaster) {
        let mfsmaster = RealMfsmaster::find_all().remove(0);
        let mut pair = Self::new(&mfsmaster);
        pair.start_feeder();
        pair.sh("touch mnt/first");
        pair.wait_until_caught_up();
        (pair, mfsmaster)
    }

    /// Returns a command that runs in the namespaces and in the sandbox's directory.
    pub fn command(&self, program: &str) -> Command {
        let mut command = self.node.command("nsenter");
        let directory = self.node.dir.path();
        command
            .args(["--net", "--mount", "--target", &self.namespace.0.id().to_string(), "env", "-C"])
            .arg(directory)
            .arg(program);
        command.env("MFS_HA_SANDBOX", directory);
        command
    }

    /// Runs a shell script like [`Self::command`], asserts that it succeeds, and returns its
    /// output.
    pub fn sh(&self, script: &str) -> String {
        let out = self.command("sh").args(["-ec", script]).output().unwrap();
        assert!(
            out.status.success(),
            "{script}: {}\n{}",
            lossy_text(&out.stderr),
            self.node.read("log")
        );
        lossy_text(&out.stdout)
    }

    fn spawn_logged(&self, command: &mut Command) -> ChildGuard {
        let log = File::options().append(true).create(true).open(self.node.path("log")).unwrap();
        ChildGuard(command.stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }

    fn tcp_table(&self) -> String {
        format!("/proc/{}/net/tcp", self.namespace.0.id())
    }

    fn wait_until_listening(&self) {
        self.wait_until("mfsmaster listens", || {
            fs::read_to_string(self.tcp_table()).unwrap().contains(LISTENING)
        });
    }

    /// Polls `condition` for as long as several mfsmasters may need to start on a busy machine.
    pub fn wait_until(&self, description: &str, condition: impl Fn() -> bool) {
        let end = Instant::now() + Duration::from_secs(180);
        while !condition() {
            assert!(
                Instant::now() < end,
                "{description} did not happen; log:\n{}",
                self.node.read("log")
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn start_active(&mut self, options: &[&str]) {
        self.active = Some(
            self.spawn_logged(
                self.command("bin/mfsmaster")
                    .args(["-c", "etc/mfsmaster.cfg", "-f"])
                    .args(options)
                    .arg("start"),
            ),
        );
        self.wait_until_listening();
    }

    /// Starts the active master with a shell script, and returns the pid of that.
    pub fn start_active_with(&mut self, script: &str) -> u32 {
        let active = self.spawn_logged(self.command("sh").args(["-ec", script]));
        self.wait_until_listening();
        self.active.insert(active).0.id()
    }

    /// Lets every mfsmaster that the node program starts from now on use group commit.
    pub fn enable_group_commit(&self, mfsmaster: &RealMfsmaster) {
        self.node.enable_group_commit(&mfsmaster.copy_executable(&self.node.path("real")));
        self.sh("./mfs-ha trial group-commit >&2 && touch var/peer-recovers-batches");
    }

    /// Ends the active master with `signal`, and waits until it is gone.
    pub fn stop_active(&mut self, signal: Signal) {
        let mut active = self.active.take().unwrap();
        send_signal(active.0.id(), signal);
        active.0.wait().unwrap();
        // Its background writer has a lock of its own.
        self.wait_until("its writer exits", || {
            let lock = File::options()
                .write(true)
                .open(self.node.path("data/mfs/.bgwriter.lock"))
                .unwrap();
            rustix::fs::fcntl_lock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive)
                .is_ok()
        });
    }

    pub fn start_feeder(&mut self) {
        self.feeder = Some(self.spawn_logged(self.command("./mfs-ha").arg("warm-standby")));
    }

    pub fn feeder_pid(&self) -> u32 {
        self.feeder.as_ref().unwrap().0.id()
    }

    pub fn status(&self) -> Option<WarmStandbyStatus> {
        WarmStandbyStatus::parse(&self.node.read("run/warm-standby"))
    }

    /// Waits until the standby has `state` for a reason that contains `reason`, and returns its
    /// status.
    pub fn wait_for_state(&self, state: WarmStandbyState, reason: &str) -> WarmStandbyStatus {
        let matches =
            |status: &WarmStandbyStatus| status.state == state && status.reason.contains(reason);
        let found = std::cell::RefCell::new(None);
        self.wait_until(&format!("{state:?} {reason}"), || {
            found.replace(self.status().filter(matches));
            found.borrow().is_some()
        });
        found.into_inner().unwrap()
    }

    /// Waits until the standby is warm and has every change of the active master, and returns the
    /// pid of the warm process.
    pub fn wait_until_caught_up(&self) -> u32 {
        let next_change = || {
            Some(
                self.node
                    .read("data/mfs/changelog.0.mfs")
                    .lines()
                    .last()?
                    .split(':')
                    .next()?
                    .parse::<u64>()
                    .ok()?
                    + 1,
            )
        };

        let is_caught_up = |status: WarmStandbyStatus| {
            status.state == WarmStandbyState::Warm && status.next_change == next_change()
        };
        self.wait_until("the standby catches up", || self.status().is_some_and(is_caught_up));
        self.status().unwrap().pid.unwrap()
    }

    /// Makes the standby the Primary and runs the commands of mfsmaster's unit. Returns the pid of
    /// the warm process if that serves, and `None` after a cold start.
    pub fn promote(&mut self) -> Option<u32> {
        self.node.set_in_sync("Primary/Secondary");
        self.node.write(
            "proc/mounts",
            &format!("/dev/drbd0 {} xfs rw 0 0\n", self.node.path("data").display()),
        );
        self.node.write("addresses", &format!("2: eth0 inet {VIP}/24 scope global eth0\n"));
        std::os::unix::fs::symlink(self.tcp_table(), self.node.path("tcp")).unwrap();
        fs::rename(self.node.path("tcp"), self.node.path("proc/net/tcp")).unwrap();
        self.sh("./mfs-ha before-master 2>>log");

        let unit = self.spawn_logged(
            self.command("./mfs-ha")
                .arg("exec-master")
                .env("NOTIFY_SOCKET", self.node.path("notify")),
        );
        let is_cold = || {
            fs::read(format!("/proc/{}/cmdline", unit.0.id()))
                .is_ok_and(|line| lossy_text(&line).contains("mfsmaster.cfg"))
        };
        self.wait_until("the start is decided", || {
            is_cold() || self.node.read("log").contains("warm standby: promoted")
        });
        self.unit = Some(unit);
        self.wait_until_listening();

        let mut buffer = [0; 64];
        let length = self.notifications.recv(&mut buffer).ok()?;
        Some(lossy_text(&buffer[..length]).strip_prefix("MAINPID=").unwrap().parse().unwrap())
    }
}

impl Drop for WarmPair {
    /// Kills every process in the pair's network namespace. mfsmount overwrites its environment, by
    /// which the sandbox finds processes.
    fn drop(&mut self) {
        // mfsmount examines its own mount point. Killed during that request, it would wait for
        // itself for ever, and so would its clients. A forced unmount aborts all requests.
        let mut umount = self.command("umount");
        let _ = umount.args(["--force", "--no-canonicalize"]).arg(self.node.path("mnt")).output();

        let _ = Command::new("pkill")
            .args(["-KILL", "--nslist", "net", "--ns", &self.namespace.0.id().to_string()])
            .status();
    }
}

/// Waits until the full hour has passed, if a test that starts now could run into it. mfsmaster then
/// rotates its changelogs and saves, which no setting prevents. Tests of that cause it themselves.
fn avoid_the_full_hour() {
    const LONGEST_TEST_SECONDS: u64 = 300;

    let seconds_left = 3600 - unix_seconds() % 3600;
    if seconds_left <= LONGEST_TEST_SECONDS {
        std::thread::sleep(Duration::from_secs(seconds_left + 1));
    }
}

pub fn send_signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), signal).unwrap();
}

/// Returns whether process `pid` exists and has not exited.
pub fn is_running(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/status"))
        .is_ok_and(|status| !status.contains("State:\tZ"))
}

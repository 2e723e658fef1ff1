//! Real chunkservers on disks whose power can be cut, and a fake master. The entry point is
//! [`for_each_release`].

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::ChunkserverClient;
use nix::sched::{CloneFlags, unshare};
use rustix::process::{Pid, Signal, kill_process};

use super::wire::{self, STATUS_NO_SPACE, TIMEOUT, Writer};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::node_binary::program_path;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const CLIENT_PORT: u16 = 9421;
/// MooseFS 3.0.117 in the format of the protocol.
const MASTER_VERSION: [u8; 4] = [0, 3, 0, 234];
/// The user `nobody`.
const USER: u32 = 65_534;

pub const CREATE: u32 = 110;
pub const DUPLICATE: u32 = 130;
pub const SET_VERSION: u32 = 140;
pub const REPLICATE: u32 = 150;
pub const TRUNCATE: u32 = 160;
pub const LOCAL_SPLIT: u32 = 180;
pub const CHUNK_DAMAGED: u32 = 102;

/// Runs `test` for each major version of MooseFS, with its own network and mounts.
pub fn for_each_release(test: impl Fn(&TestCluster) + Sync) {
    static RELEASES: LazyLock<Vec<RealMfsmaster>> = LazyLock::new(RealMfsmaster::find_all);

    for release in &*RELEASES {
        println!("MooseFS {}", release.version);
        let directory = tempfile::tempdir_in("/var/tmp").unwrap();
        let isolated = || test(&TestCluster::new(release, directory.path()));
        thread::scope(|scope| scope.spawn(isolated).join().unwrap());
    }
}

/// Runs a shell script, which must succeed.
pub fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// The machines of one test.
pub struct TestCluster {
    pub root: PathBuf,
    pub daemon: PathBuf,
    pub is_version_4: bool,
    /// The port of each chunkserver that the master lists, and whether it is connected.
    listed: Arc<Mutex<BTreeMap<u16, bool>>>,
    /// While this is locked, the master answers no client.
    pub client_hold: Arc<Mutex<()>>,
}

impl TestCluster {
    fn new(release: &RealMfsmaster, root: &Path) -> Self {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("this test needs root");
        shell(&format!(
            "mount --make-rprivate /; ip link set lo up; ip address add {ADDRESS} dev lo"
        ));
        fs::set_permissions(root, PermissionsExt::from_mode(0o755)).unwrap();

        let cluster = Self {
            root: root.to_owned(),
            daemon: release.copy_daemon("mfschunkserver", root),
            is_version_4: release.version.starts_with("4."),
            listed: Arc::default(),
            client_hold: Arc::default(),
        };
        cluster.serve_chunkserver_list();
        cluster
    }

    fn serve_chunkserver_list(&self) {
        let listener = TcpListener::bind((ADDRESS, CLIENT_PORT)).unwrap();
        let listed = Arc::clone(&self.listed);
        let client_hold = Arc::clone(&self.client_hold);
        let encode = |(port, is_connected): (&u16, &bool)| {
            let address = wire::encode_address(SocketAddrV4::new(ADDRESS, *port));
            [&[u8::from(!is_connected), 3, 0, 234][..], &address, &[0; 59]].concat()
        };

        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                while let Ok((kind, _)) = wire::receive(&stream) {
                    drop(client_hold.lock());
                    let list: Vec<u8> = listed.lock().unwrap().iter().flat_map(encode).collect();
                    let answer = if kind == 500 { &list[..] } else { &MASTER_VERSION };
                    let _ = wire::send(&stream, kind + 1, &[answer]);
                }
            }
        });
    }

    /// Runs `program chunk-commit ARGS` with the files of the machine below the cluster's root.
    pub fn run(&self, args: &[&str]) -> Output {
        let mut command = Command::new(program_path());
        command.arg("chunk-commit").args(args).env("MFS_JOBS_ROOT", &self.root);
        command.env_remove("USER").output().unwrap()
    }

    /// Adds a chunkserver with a disk of each given file system, and starts it.
    pub fn add_server(&self, file_systems: &[&'static str]) -> TestServer<'_> {
        let mut server = self.add_stopped_server(file_systems);
        server.start();
        server
    }

    pub fn add_stopped_server(&self, file_systems: &[&'static str]) -> TestServer<'_> {
        let port = {
            let mut listed = self.listed.lock().unwrap();
            let port = 9500 + u16::try_from(listed.len()).unwrap();
            listed.insert(port, false);
            port
        };
        let directory = self.root.join(port.to_string());
        let disks = (0..).zip(file_systems).map(|(number, file_system)| {
            TestDisk::create(directory.join(format!("disk{number}")), file_system)
        });

        let server = TestServer {
            cluster: self,
            address: SocketAddrV4::new(ADDRESS, port),
            disks: disks.collect(),
            listener: TcpListener::bind((ADDRESS, 0)).unwrap(),
            directory,
            has_library: true,
            running: None,
        };
        server.configure(&vec![""; file_systems.len()]);
        server
    }
}

/// A file system in a file. `overlay` lies on XFS, and stands for those that the library does not know.
pub struct TestDisk {
    directory: PathBuf,
    is_overlay: bool,
    /// The data directory.
    pub path: PathBuf,
}

impl TestDisk {
    fn create(directory: PathBuf, file_system: &str) -> Self {
        let format = if file_system == "ext4" { "mkfs.ext4" } else { "mkfs.xfs" };
        let path = directory.join("chunks");
        let name = directory.display();
        shell(&format!("mkdir -p {name}/chunks {name}/lower; truncate -s 512M {name}/image"));
        shell(&format!("{format} -q {name}/image"));

        let disk = Self { directory, is_overlay: file_system == "overlay", path };
        disk.mount();
        shell(&format!("chown {USER}:{USER} {0}; sync -f {0}", disk.path.display()));
        disk
    }

    fn mount(&self) {
        let overlay = "mkdir -p real; mount -o loop image real; mkdir -p real/upper real/work; \
                       mount -t overlay -o lowerdir=lower,upperdir=real/upper,workdir=real/work x chunks";
        let script = if self.is_overlay { overlay } else { "mount -o loop image chunks" };
        shell(&format!("cd {}; {script}", self.directory.display()));
    }

    fn cut_power(&self) {
        let (real, mounts) =
            if self.is_overlay { ("real", "chunks real") } else { ("chunks", "chunks") };
        shell(&format!("cd {}; xfs_io -x -c shutdown {real}", self.directory.display()));

        // A process of the library may still be ending.
        let mut unmount = Command::new("umount");
        unmount.args(mounts.split(' ')).current_dir(&self.directory);
        wait_until("the disk is unmounted", || unmount.output().unwrap().status.success());
        self.mount();
    }

    /// Returns the names of the write intents.
    pub fn intents(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path.join(".write-intents")).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    /// Returns the file of a replica, if it exists.
    pub fn find(&self, chunk: u64, version: u32) -> Option<PathBuf> {
        let path = |directory| format!("{directory:02X}/chunk_{chunk:016X}_{version:08X}.mfs");
        (0..=u8::MAX).map(|directory| self.path.join(path(directory))).find(|file| file.exists())
    }
}

/// A chunkserver with its disks.
pub struct TestServer<'a> {
    cluster: &'a TestCluster,
    pub address: SocketAddrV4,
    pub disks: Vec<TestDisk>,
    pub has_library: bool,
    /// The master's port for this chunkserver.
    listener: TcpListener,
    directory: PathBuf,
    running: Option<RunningServer>,
}

struct RunningServer {
    process: Child,
    master: TcpStream,
    packets: Receiver<(u32, Vec<u8>)>,
}

impl TestServer<'_> {
    fn name(&self) -> String {
        self.address.port().to_string()
    }

    /// Writes the configuration, with a mark of `mfshdd.cfg` for each disk.
    pub fn configure(&self, marks: &[&str]) {
        let lines = self.disks.iter().zip(marks);
        let lines = lines.map(|(disk, mark)| format!("{mark}{}\n", disk.path.display()));
        fs::write(self.directory.join("disks"), String::from_iter(lines)).unwrap();

        let directory = self.directory.display();
        let config = format!(
            "WORKING_USER = #{USER}\nWORKING_GROUP = #{USER}\nDATA_PATH = {directory}\n\
             HDD_CONF_FILENAME = {directory}/disks\nHDD_LEAVE_SPACE_DEFAULT = 0\nHDD_TEST_SPEED = 0\n\
             HDD_FSYNC_BEFORE_CLOSE = 1\nMASTER_HOST = {ADDRESS}\nMASTER_PORT = {}\n\
             MASTER_TIMEOUT = 600\nCSSERV_LISTEN_PORT = {}\nNICE_LEVEL = 0\nDISABLE_OOM_KILLER = 0\n",
            self.listener.local_addr().unwrap().port(),
            self.address.port(),
        );
        fs::write(self.directory.join("cfg"), config).unwrap();
        std::os::unix::fs::chown(&self.directory, Some(USER), Some(USER)).unwrap();
    }

    /// Starts the chunkserver as its unit would, and waits until it has scanned its disks.
    pub fn start(&mut self) {
        self.begin_start();
        self.wait_for_scan();
    }

    /// Starts the chunkserver, and waits only until it has connected to the master.
    pub fn begin_start(&mut self) {
        let mut command = Command::new(&self.cluster.daemon);
        command.arg("-c").arg(self.directory.join("cfg")).args(["-f", "start"]);
        if self.has_library {
            command.envs(self.prepare());
        }
        let log = File::create(self.directory.join("log")).unwrap();
        let process = command.stdin(Stdio::null()).stderr(log).spawn().unwrap();

        self.listener.set_nonblocking(true).unwrap();
        let mut accepted = None;
        wait_until("the chunkserver connects", || {
            accepted = self.listener.accept().ok();
            accepted.is_some()
        });
        let (master, _) = accepted.unwrap();
        let packets = accept_registration(master.try_clone().unwrap());

        self.cluster.listed.lock().unwrap().insert(self.address.port(), true);
        self.running = Some(RunningServer { process, master, packets });
    }

    /// Returns the environment that `prepare` gives the unit.
    fn prepare(&self) -> Vec<(String, String)> {
        let (name, daemon) = (self.name(), self.cluster.daemon.to_str().unwrap());
        let output = self.cluster.run(&["prepare", &name, daemon, &CLIENT_PORT.to_string()]);
        assert!(output.status.success(), "{output:?}");

        let path = self.cluster.root.join(format!("run/mfs-chunk-commit/{name}.env"));
        let text = fs::read_to_string(path).unwrap_or_else(|_| panic!("{output:?}"));
        let pairs = text.lines().map(|line| line.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    pub fn wait_for_scan(&self) {
        wait_until("the disks are scanned", || {
            let mut stream = TcpStream::connect(self.address).unwrap();
            let disks = ChunkserverClient::query_disks(&mut stream).unwrap();
            disks.iter().all(|disk| !disk.scanning && disk.total > 0)
        });
    }

    pub fn pid(&self) -> u32 {
        self.running.as_ref().unwrap().process.id()
    }

    /// Sends a signal, and waits until the process has ended.
    pub fn stop_with(&mut self, signal: Signal) {
        let Some(mut running) = self.running.take() else { return };
        self.cluster.listed.lock().unwrap().insert(self.address.port(), false);

        kill_process(Pid::from_child(&running.process), signal).unwrap();
        running.process.wait().unwrap();
    }

    pub fn cut_power(&mut self) {
        self.stop_with(Signal::KILL);
        self.disks.iter().for_each(TestDisk::cut_power);
    }

    /// Sends an order of the master, which begins with `chunk`.
    pub fn send_order(&self, kind: u32, chunk: u64, rest: &[u8]) {
        let master = &self.running.as_ref().unwrap().master;
        wire::send(master, kind, &[&chunk.to_be_bytes(), rest]).unwrap();
    }

    /// Waits for the next packet of this type to the master, and returns its payload.
    pub fn wait_for_packet(&self, kind: u32) -> Vec<u8> {
        let packets = &self.running.as_ref().unwrap().packets;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (received, payload) = packets.recv_timeout(deadline - Instant::now()).unwrap();
            if received == kind {
                return payload;
            }
        }
    }

    /// Sends an order with numbers of 32 bits after the chunk, and returns its status. A disk offers
    /// its space only a moment after its scan.
    pub fn order(&self, kind: u32, chunk: u64, numbers: &[u32]) -> u8 {
        let numbers = Vec::from_iter(numbers.iter().flat_map(|number| number.to_be_bytes()));
        let mut status = STATUS_NO_SPACE;
        wait_until("the disks have space", || {
            self.send_order(kind, chunk, &numbers);
            status = self.wait_for_packet(kind + 1).pop().unwrap();
            status != STATUS_NO_SPACE
        });
        status
    }

    /// Creates version 1 of a chunk with these contents.
    pub fn store(&self, chunk: u64, content: &[u8]) {
        assert_eq!(self.order(CREATE, chunk, &[1]), 0);
        self.writer(chunk, 1).write(0, content).finish();
    }

    pub fn writer(&self, chunk: u64, version: u32) -> Writer {
        Writer::open(&[self.address], chunk, version)
    }

    /// Returns whether the chunk begins with `content`. The error is the chunkserver's status.
    pub fn holds(&self, chunk: u64, version: u32, content: &[u8]) -> Result<bool, u8> {
        wire::read(self.address, chunk, version, content.len()).map(|read| read == content)
    }

    /// Waits until all checksums are flushed, and no replica is unsettled.
    #[track_caller]
    pub fn wait_until_no_intent_is_left(&self) {
        wait_until("no intent is left", || self.disks.iter().all(|disk| disk.intents().is_empty()));
    }

    /// Returns a value of `chunk-commit status`.
    pub fn status(&self, key: &str) -> String {
        let output = String::from_utf8(self.cluster.run(&["status", &self.name()]).stdout).unwrap();
        let value = output.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        value.unwrap_or_else(|| panic!("no {key} in {output}")).to_owned()
    }

    pub fn counter(&self, key: &str) -> u64 {
        self.status(key).parse().unwrap()
    }

    /// Injects a fault of strace into some system calls, until the result is dropped.
    pub fn inject(&self, calls: &str, fault: &str) -> Injection {
        let mut strace = Command::new("strace");
        strace.args(["-qq", "-f", "-o", "/dev/null", "-p", &self.pid().to_string()]);
        strace.args([format!("--trace={calls}"), format!("--inject={calls}:{fault}")]);
        let injection = Injection(strace.spawn().unwrap());

        wait_until("strace has attached", || {
            let mut threads = fs::read_dir(format!("/proc/{}/task", self.pid())).unwrap();
            threads.all(|thread| {
                let status = fs::read_to_string(thread.unwrap().path().join("status"));
                !status.unwrap_or_default().contains("TracerPid:\t0\n")
            })
        });
        injection
    }
}

impl Drop for TestServer<'_> {
    fn drop(&mut self) {
        self.stop_with(Signal::KILL);
        if thread::panicking() {
            println!("{}", fs::read_to_string(self.directory.join("log")).unwrap_or_default());
        }
        for disk in &self.disks {
            let mut unmount = Command::new("umount");
            let _ = unmount.args(["-lq", "chunks", "real"]).current_dir(&disk.directory).output();
        }
    }
}

/// A running strace.
pub struct Injection(Child);

impl Drop for Injection {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Confirms each step of a chunkserver's registration, and passes its other packets on.
fn accept_registration(master: TcpStream) -> Receiver<(u32, Vec<u8>)> {
    let (sender, packets) = channel();
    thread::spawn(move || {
        while let Ok((kind, payload)) = wire::receive(&master) {
            if kind == 100 && matches!(payload[0], 60 | 61) {
                let _ = wire::send(&master, 104, &[&[0], &MASTER_VERSION]);
            } else if kind == 100 && payload[0] == 63 {
                // The chunkserver wants to stop, and waits until the master hangs up.
                let _ = master.shutdown(std::net::Shutdown::Both);
            } else {
                let _ = sender.send((kind, payload));
            }
        }
    });
    packets
}

//! Runs a real MooseFS cluster in its own namespaces, and mfsctl against it. The entry point is
//! [`MooseFsSandbox::start`].

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use mfsctl::inventory::parse_inventory_text;
use mfsctl::inventory::password::format_export_option;
use node_files::moosefs::OWN_EXPORTS_HEADING;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;
use tempfile::TempDir;

const CLUSTER_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/files/world.sh");

/// Returns the directory into which `scripts/setup` unpacks MooseFS. `MFSCTL_TEST_MOOSEFS` selects
/// another version with the same layout.
pub fn moosefs_install_dir() -> PathBuf {
    let default_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/moosefs");
    let programs = std::env::var_os("MFSCTL_TEST_MOOSEFS").map_or(default_dir, PathBuf::from);
    assert!(
        programs.join("usr/sbin/mfsmaster").exists(),
        "{} has no MooseFS: run scripts/setup",
        programs.display()
    );
    programs
}

/// A running MooseFS cluster in its own namespaces. All its processes end when it is dropped, or
/// when the test process ends.
pub struct MooseFsSandbox {
    dir: TempDir,
    unshare: Child,
    /// The pid of the first process in the cluster's namespaces.
    init_pid: u32,
}

impl MooseFsSandbox {
    /// Starts a cluster that exports the root and the trash. The tests' own mount has `admin`.
    pub fn start() -> Self {
        Self::with_exports("* / rw,alldirs,admin,maproot=0:0\n* . rw\n")
    }

    /// Starts a cluster whose `mfsexports.cfg` has `exports`, followed by mfsctl's own.
    pub fn with_exports(exports: &str) -> Self {
        let dir = TempDir::new().unwrap();
        for key in ["host", "id"] {
            let file = dir.path().join(key);
            let status = Command::new("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-f"])
                .arg(file)
                .status()
                .unwrap();
            assert!(status.success());
        }

        fs::copy(dir.path().join("id.pub"), dir.path().join("authorized")).unwrap();
        let own = render_own_exports(&inventory_text(dir.path(), 1));
        fs::write(dir.path().join("mfsexports.cfg"), [exports, &own].concat()).unwrap();
        let mut unshare = Command::new("unshare")
            .args(["--net", "--mount", "--pid", "--fork", "--kill-child", CLUSTER_SCRIPT])
            .args([dir.path(), &moosefs_install_dir()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();

        let mut line = String::new();
        BufReader::new(unshare.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n", "the cluster does not start");
        let pid = unshare.id();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
        let init_pid = children.split_whitespace().next().unwrap().parse().unwrap();
        let cluster = Self { dir, unshare, init_pid };
        cluster.write_inventory();
        cluster
    }

    /// Writes the inventory and the `known_hosts` file for this cluster.
    fn write_inventory(&self) {
        let host = fs::read_to_string(self.dir.path().join("host.pub")).unwrap();
        let known: String =
            [11, 41, 42, 43, 44].map(|last| format!("172.31.0.{last} {host}")).concat();
        fs::write(self.dir.path().join("known_hosts"), known).unwrap();

        let text = inventory_text(self.dir.path(), self.init_pid);
        fs::write(self.dir.path().join("inventory.yaml"), text).unwrap();
    }

    /// Builds an mfsctl command that runs against this cluster.
    pub fn mfsctl_command<S: AsRef<OsStr>>(&self, args: &[S]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mfsctl"));
        command
            .arg("-i")
            .arg(self.dir.path().join("inventory.yaml"))
            .args(args)
            .stdin(Stdio::null());
        command
            .env("HOME", self.dir.path())
            .env("XDG_STATE_HOME", self.dir.path().join("state"))
            .env("NO_COLOR", "1")
            .env_remove("SSH_AUTH_SOCK");
        command
    }

    /// Runs mfsctl, and returns its exit status, stdout and stderr.
    pub fn run_mfsctl<S: AsRef<OsStr>>(&self, args: &[S]) -> (i32, String, String) {
        let Output { status, stdout, stderr } = self.mfsctl_command(args).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (status.code().unwrap_or(-1), text(stdout), text(stderr))
    }

    /// Builds a command that runs mfsctl on a terminal, and records the screen in the file `screen`.
    pub fn terminal_command(&self, args: &[&str]) -> Command {
        let mfsctl = self.mfsctl_command(args);
        let words = std::iter::once(mfsctl.get_program()).chain(mfsctl.get_args());
        let line = Vec::from_iter(words.map(|word| word.display().to_string())).join(" ");

        let mut terminal = Command::new("script");
        terminal
            .args(["-qec", &format!("stty rows 40 cols 160; {line}")])
            .arg(self.dir().join("screen"))
            .env("TERM", "xterm")
            .env("SHELL", "/bin/sh")
            .envs(mfsctl.get_envs().filter_map(|(name, value)| Some((name, value?))))
            .stdin(Stdio::piped());
        terminal
    }

    /// Runs mfsctl on a terminal, on which `keys` are typed. Returns its exit status and the screen.
    pub fn run_in_terminal(&self, arguments: &str, keys: &str) -> (i32, String) {
        let args = Vec::from_iter(arguments.split_whitespace());
        let mut terminal = self.terminal_command(&args).stdout(Stdio::piped()).spawn().unwrap();
        terminal.stdin.take().unwrap().write_all(keys.as_bytes()).unwrap();

        let Output { status, stdout, .. } = terminal.wait_with_output().unwrap();
        (status.code().unwrap_or(-1), String::from_utf8_lossy(&stdout).into_owned())
    }

    /// Runs mfsctl, asserts that it succeeds, and returns its stdout.
    pub fn run_ok<S: AsRef<OsStr> + std::fmt::Debug>(&self, args: &[S]) -> String {
        let (status, out, err) = self.run_mfsctl(args);
        assert_eq!(status, 0, "{args:?}\n{out}\n{err}");
        out
    }

    /// Runs mfsctl with `--format json`, and returns its exit status and the JSON document.
    pub fn run_json<S: AsRef<OsStr> + std::fmt::Debug>(&self, args: &[S]) -> (i32, Value) {
        let all: Vec<OsString> = ["--format", "json"]
            .iter()
            .map(OsString::from)
            .chain(args.iter().map(|a| a.as_ref().to_owned()))
            .collect();
        let (status, out, err) = self.run_mfsctl(&all);
        let document: Value =
            serde_json::from_str(&out).unwrap_or_else(|e| panic!("{args:?}: {e}\n{out}\n{err}"));
        assert_eq!(document["format"], 1, "{args:?}: {out}");
        (status, document)
    }

    /// Runs a script as [`Self::try_run_shell`] does, asserts that it succeeds, and returns its
    /// stdout.
    pub fn run_shell(&self, script: &str) -> String {
        let Output { status, stdout, stderr } = self.try_run_shell(script);
        assert!(status.success(), "{script}\n{}", String::from_utf8_lossy(&stderr));
        String::from_utf8_lossy(&stdout).into_owned()
    }

    /// Runs a bash script as root in the cluster's namespaces. Its working directory is the mount
    /// of the whole file system.
    pub fn try_run_shell(&self, script: &str) -> Output {
        let path = format!(
            "{0}/usr/bin:{0}/usr/sbin:{1}",
            moosefs_install_dir().display(),
            std::env::var("PATH").unwrap()
        );
        let script = format!("cd '{}'; {script}", self.mount_point().display());
        Command::new("nsenter")
            .args([
                "-t",
                &self.init_pid.to_string(),
                "--net",
                "--mount",
                "--pid",
                "bash",
                "-euc",
                &script,
            ])
            .env("PATH", path)
            .env("LC_ALL", "C")
            .output()
            .unwrap()
    }

    /// Connects to a port on the loopback interface of the cluster's network.
    pub fn connect(&self, port: u16) -> TcpStream {
        let namespace = fs::File::open(format!("/proc/{}/ns/net", self.init_pid)).unwrap();
        let connect = move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            TcpStream::connect(("127.0.0.1", port)).unwrap()
        };
        std::thread::spawn(connect).join().unwrap()
    }

    /// Returns whether the cluster runs MooseFS 4.
    pub fn is_moosefs_4(&self) -> bool {
        self.run_shell("mfsmaster -v 2>&1").contains("version: 4.")
    }

    /// Returns the mount point of the file system. The mount is visible only inside the namespaces.
    pub fn mount_point(&self) -> PathBuf {
        self.dir.path().join("mnt")
    }

    /// Returns the directory with the cluster's configuration, data and pid files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }
}

/// Returns the inventory of the cluster in `dir`, whose first process is `pid`.
fn inventory_text(dir: &Path, pid: u32) -> String {
    let dir = dir.display();
    format!(
        "name: files\n\
             vip: 172.31.0.47\n\
             masters: {{disk: /dev/vdb}}\n\
             drbd: {{secret: some-drbd-secret}}\n\
             moosefs: {{auth: test}}\n\
             ha: {{witness_secret: some-witness-secret}}\n\
             chunkservers: {{disks: [/mnt/mfs1]}}\n\
             clients: {{mounts: [/mnt/mfs]}}\n\
             ssh: {{user: root, identity: {dir}/id, known_hosts: {dir}/known_hosts, netns: \
             /proc/{pid}/ns/net}}\n\
             nodes:\n  node1: {{address: 172.31.0.41, roles: [master, metalogger]}}\n  node2: \
             {{address: 172.31.0.42, roles: [master, metalogger]}}\n\u{20} node3: {{address: \
             172.31.0.43, roles: [chunkserver], disks: [{dir}/disk43]}}\n\u{20} node4: {{address: \
             172.31.0.44, roles: [chunkserver], disks: [{dir}/disk44]}}\n\u{20} node6: {{address: \
             172.31.0.11, roles: [client]}}\n"
    )
}

/// Returns the lines that `provision` writes for mfsctl's own access, but for all nodes, because they
/// share one source address here.
fn render_own_exports(inventory: &str) -> String {
    let cluster = parse_inventory_text("inventory.yaml", inventory).unwrap().cluster;
    let lines = cluster.own_exports().into_iter().map(|export| {
        let password = format_export_option(&export.password.unwrap());
        format!("172.31.0.0/24\t{}\t{},{password}\n", export.path, export.options.join(","))
    });
    OWN_EXPORTS_HEADING.to_owned() + &String::from_iter(lines)
}

impl Drop for MooseFsSandbox {
    fn drop(&mut self) {
        // `--kill-child` kills the first process of the namespace, and that ends all the others.
        let _ = self.unshare.kill();
        let _ = self.unshare.wait();
    }
}

/// Converts byte strings, which need not be UTF-8, to command line arguments.
pub fn args_from_bytes(words: &[&[u8]]) -> Vec<OsString> {
    words.iter().map(|w| OsString::from_vec(w.to_vec())).collect()
}

/// Quotes arbitrary bytes as one bash word of octal escapes.
pub fn quote_for_bash(bytes: &[u8]) -> String {
    format!("$'{}'", bytes.iter().map(|b| format!("\\{b:03o}")).collect::<String>())
}

/// Polls `condition`, and returns whether it becomes true within about a minute, which a busy
/// machine may need.
pub fn holds_eventually(condition: impl Fn() -> bool) -> bool {
    (0..600).any(|_| {
        let holds = condition();
        if !holds {
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        holds
    })
}

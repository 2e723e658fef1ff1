//! Real witnesses for sandboxed masters. The entry point is [`WitnessSandbox`].

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use crate::ha::sandbox::MasterSandbox;
use crate::node_binary::program_path;

/// Witnesses that listen on 127.0.0.1, 127.0.0.2 and so on, all on one port, and are numbered
/// from 1. Each connection starts one process, as under systemd.
pub struct WitnessSandbox {
    dir: tempfile::TempDir,
    port: u16,
    unreachable: Vec<Arc<AtomicBool>>,
    responses_lost: Arc<AtomicBool>,
}

/// Listens on one port of `count` loopback addresses, and returns that port with the listeners.
///
/// The port is below the ephemeral range. An ephemeral port that is free on one address may be the
/// source of a connection on another, where a witness or a master has to listen.
fn listen_on_common_port(count: usize) -> (u16, Vec<TcpListener>) {
    const PORTS: std::ops::Range<u32> = 10_000..20_000;
    static ATTEMPTS: AtomicU32 = AtomicU32::new(0);
    let try_next_port = |_| {
        let number = std::process::id() * 500 + ATTEMPTS.fetch_add(1, Ordering::SeqCst);
        let port = u16::try_from(PORTS.start + number % (PORTS.end - PORTS.start)).unwrap();
        let listeners: Result<Vec<_>, _> =
            (1..=count).map(|n| TcpListener::bind((format!("127.0.0.{n}"), port))).collect();
        Some((port, listeners.ok()?))
    };
    PORTS.into_iter().find_map(try_next_port).expect("a free port")
}

impl WitnessSandbox {
    /// Starts `count` witnesses that run the node program.
    pub fn new(count: usize) -> Self {
        Self::with_script(&format!("exec {} witness", program_path().display()), count)
    }

    /// Starts `count` witnesses that run the shell script `source`, such as the witness of an
    /// earlier release.
    pub fn with_script(source: &str, count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("mfs-witness"), source).unwrap();
        let (port, listeners) = listen_on_common_port(count);
        let mut unreachable = Vec::new();
        let responses_lost = Arc::new(AtomicBool::new(false));
        for (n, listener) in (1..).zip(listeners) {
            let var = dir.path().join(format!("w{n}"));
            // A witness without a record would abstain.
            std::fs::create_dir(&var).unwrap();
            std::fs::write(var.join("mfs"), "- -\n").unwrap();

            let conf = dir.path().join(format!("conf{n}"));
            let text = format!(
                "SECRET='s3cret $x' MASTERS=127.0.0.1 NODES='node1 node2' RESOURCE=mfs VAR={}\n\
                 HDD_CFG={1}/mfshdd{n}.cfg CHUNKSERVER_CFG={1}/mfschunkserver{n}.cfg \
                 UPTIME={1}/uptime{n}\n",
                var.display(),
                dir.path().display()
            );
            std::fs::write(&conf, text).unwrap();

            let script = dir.path().join("mfs-witness");
            let is_unreachable = Arc::new(AtomicBool::new(false));
            unreachable.push(Arc::clone(&is_unreachable));
            let responses_lost = Arc::clone(&responses_lost);
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    if is_unreachable.load(Ordering::SeqCst) {
                        continue;
                    }
                    let input = OwnedFd::from(stream.try_clone().unwrap());
                    let output = OwnedFd::from(stream);
                    let mut command = Command::new("sh");
                    if responses_lost.load(Ordering::SeqCst) {
                        command.args(["-c", "sh \"$0\" | sed -n -u 1p"]);
                    }

                    command
                        .arg(&script)
                        .env("MFS_WITNESS_CONF", &conf)
                        .env("REMOTE_ADDR", "127.0.0.1");

                    let child = command
                        .stdin(Stdio::from(input))
                        .stdout(Stdio::from(output))
                        .stderr(Stdio::null())
                        .spawn();
                    drop(command);
                    std::thread::spawn(move || child.map(|mut c| c.wait()));
                }
            });
        }
        Self { dir, port, unreachable, responses_lost }
    }

    /// Creates a connected standby called `name` that uses all of these witnesses.
    pub fn create_master(&self, name: &str) -> MasterSandbox {
        let all: Vec<String> =
            (1..=self.unreachable.len()).map(|n| format!("127.0.0.{n}")).collect();
        MasterSandbox::new(name, &all.join(" "), self.port)
    }

    /// Returns the absolute path of a file in the witnesses' directory. Witness N has its settings
    /// in `confN` and its vote in `wN/mfs`.
    pub fn path(&self, relative_path: &str) -> std::path::PathBuf {
        self.dir.path().join(relative_path)
    }

    /// Sets whether one witness closes every connection without responding.
    pub fn set_unreachable(&self, witness: usize, is_unreachable: bool) {
        self.unreachable[witness - 1].store(is_unreachable, Ordering::SeqCst);
    }

    /// Sets whether all witnesses close every connection without responding.
    pub fn set_all_unreachable(&self, is_unreachable: bool) {
        (1..=self.unreachable.len())
            .for_each(|witness| self.set_unreachable(witness, is_unreachable));
    }

    /// Sets whether responses are lost on the network. The witnesses still receive and record each
    /// request.
    pub fn set_responses_lost(&self, lost: bool) {
        self.responses_lost.store(lost, Ordering::SeqCst);
    }

    /// Returns the master that holds the vote of `witness`, or `-` if none does.
    pub fn vote_holder(&self, witness: usize) -> String {
        let record = std::fs::read_to_string(self.dir.path().join(format!("w{witness}/mfs")))
            .unwrap_or_default();
        record.split_whitespace().next().unwrap_or("-").to_owned()
    }

    /// Returns the holder of each witness's vote, with `-` for none.
    pub fn vote_holders(&self) -> Vec<String> {
        (1..=self.unreachable.len()).map(|n| self.vote_holder(n)).collect()
    }

    /// Returns whether `node` holds the votes of a majority. A command that exits at the first
    /// majority may not have reached the other witnesses.
    pub fn has_majority_for(&self, node: &str) -> bool {
        2 * self.vote_holders().iter().filter(|holder| *holder == node).count()
            > self.unreachable.len()
    }

    /// Waits until `holder` holds every vote, where `-` means that all are released. A node already
    /// acts at the first majority.
    pub fn wait_until_all_vote_for(&self, node: &MasterSandbox, holder: &str) {
        node.wait_until(&format!("every witness names {holder}"), |_| {
            self.vote_holders().iter().all(|h| h == holder)
        });
    }

    /// Connects to the first witness, sends what `build_request` makes of its nonce, and returns
    /// everything received until the connection closes.
    pub fn exchange_raw(&self, build_request: impl Fn(&str) -> String) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut nonce = String::new();
        BufReader::new(&stream).read_line(&mut nonce).unwrap();
        stream.write_all(build_request(nonce.trim()).as_bytes()).unwrap();
        let mut rest = String::new();
        let _ = stream.read_to_string(&mut rest);
        rest
    }
}

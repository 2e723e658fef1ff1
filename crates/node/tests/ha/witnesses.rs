//! Real witnesses for the masters of a sandbox.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::built::program;
use crate::sandbox::{Node, text};

/// Witnesses on 127.0.0.1, .2, .3…, one port, started once a connection as systemd does.
pub struct Witnesses {
    dir: tempfile::TempDir,
    port: u16,
    deaf: Vec<Arc<AtomicBool>>,
    mute: Arc<AtomicBool>,
}

impl Witnesses {
    pub fn new(count: usize) -> Self {
        Self::running(&format!("exec {} witness", program().display()), count)
    }

    /// Each is this script.
    pub fn running(program: &str, count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("mfs-witness"), program).unwrap();
        let mut port = 0;
        let (mut deaf, mute) = (Vec::new(), Arc::new(AtomicBool::new(false)));
        for n in 1..=count {
            let listener = TcpListener::bind((format!("127.0.0.{n}"), port)).unwrap();
            port = listener.local_addr().unwrap().port();
            let var = dir.path().join(format!("w{n}"));
            let conf = dir.path().join(format!("conf{n}"));
            let text = format!(
                "SECRET='s3cret $x' MASTERS=127.0.0.1 NODES='node1 node2' RESOURCE=mfs VAR={}\n\
                 HDD_CFG={1}/mfshdd{n}.cfg CHUNKSERVER_CFG={1}/mfschunkserver{n}.cfg UPTIME={1}/uptime{n}\n",
                var.display(),
                dir.path().display()
            );
            std::fs::write(&conf, text).unwrap();
            let script = dir.path().join("mfs-witness");
            let silent = Arc::new(AtomicBool::new(false));
            deaf.push(Arc::clone(&silent));
            let mute = Arc::clone(&mute);
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    if silent.load(Ordering::SeqCst) {
                        continue;
                    }
                    let (input, output) = (OwnedFd::from(stream.try_clone().unwrap()), OwnedFd::from(stream));
                    let mut command = Command::new("sh");
                    if mute.load(Ordering::SeqCst) {
                        command.args(["-c", "sh \"$0\" | sed -n -u 1p"]);
                    }
                    command.arg(&script).env("MFS_WITNESS_CONF", &conf).env("REMOTE_ADDR", "127.0.0.1");
                    let child = command.stdin(Stdio::from(input)).stdout(Stdio::from(output)).stderr(Stdio::null()).spawn();
                    drop(command);
                    std::thread::spawn(move || child.map(|mut c| c.wait()));
                }
            });
        }
        Self { dir, port, deaf, mute }
    }

    pub fn node(&self, name: &str) -> Node {
        let all: Vec<String> = (1..=self.deaf.len()).map(|n| format!("127.0.0.{n}")).collect();
        Node::new(name, &all.join(" "), self.port)
    }

    /// A file or directory of the witnesses' side.
    pub fn path(&self, sub: &str) -> std::path::PathBuf {
        self.dir.path().join(sub)
    }

    /// Takes a witness away, or gives it back.
    pub fn deafen(&self, witness: usize, deaf: bool) {
        self.deaf[witness - 1].store(deaf, Ordering::SeqCst);
    }

    pub fn deafen_all(&self, deaf: bool) {
        (1..=self.deaf.len()).for_each(|witness| self.deafen(witness, deaf));
    }

    /// They write everything down, and the line loses what they answer.
    pub fn lose_answers(&self, lost: bool) {
        self.mute.store(lost, Ordering::SeqCst);
    }

    /// Who holds that witness's word.
    pub fn holder(&self, witness: usize) -> String {
        let word = std::fs::read_to_string(self.dir.path().join(format!("w{witness}/mfs"))).unwrap_or_default();
        word.split_whitespace().next().unwrap_or("-").to_owned()
    }

    pub fn holders(&self) -> Vec<String> {
        (1..=self.deaf.len()).map(|n| self.holder(n)).collect()
    }

    /// Whether a majority names that node. A command that ends with the first majority may not have reached the rest.
    pub fn agree_on(&self, node: &str) -> bool {
        2 * self.holders().iter().filter(|holder| *holder == node).count() > self.deaf.len()
    }

    /// A node knows its votes at the first majority.
    pub fn until_all_name(&self, node: &Node, holder: &str) {
        node.until(&format!("every witness names {holder}"), |_| self.holders().iter().all(|h| h == holder));
    }

    /// Sends raw bytes after the nonce; what comes back before the end.
    pub fn raw(&self, send: impl Fn(&str) -> String) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut nonce = [0; 37];
        stream.read_exact(&mut nonce).unwrap();
        stream.write_all(send(text(&nonce).trim()).as_bytes()).unwrap();
        let mut rest = String::new();
        let _ = stream.read_to_string(&mut rest);
        rest
    }
}
